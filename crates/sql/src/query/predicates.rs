//! Binding of predicates with a syntax of their own: IS, BETWEEN, IN (list), LIKE.

use super::binder::{Binder, literal, unnested};
use super::char_arrays::element_length;
use super::coerce::{common_type, wider_numeric};
use super::expressions::{Site, balanced, binary_expr};
use super::names::object_name;
use super::overload::undefined_operator;
use super::scope::Typed;
use super::subexpressions::check_repeatable;
use datafusion::logical_expr::expr::{InList, Like};
use datafusion::logical_expr::{Expr, Operator};
use datafusion::scalar::ScalarValue;
use sqlparser::ast;
use syntax::SYMMETRIC;
use types::{Datum, Error, Result, SqlState, SqlType};

impl Binder<'_> {
    pub fn null_test(
        &mut self,
        inner: &ast::Expr,
        negated: bool,
        site: &Site<'_>,
    ) -> Result<Typed> {
        if let Some(items) = row_items(unnested(inner)) {
            let mut tests = Vec::new();
            for item in items {
                tests.push(self.null_test(item, negated, site)?.expr);
            }
            return Ok(Typed::new(balanced(tests, Operator::And), SqlType::Bool));
        }
        let value = self.expr(inner, site)?;
        if let Some(number) = self.undeclared(&value) {
            return Err(Error::new(
                SqlState::AMBIGUOUS_PARAMETER,
                format!("could not determine data type of parameter ${number}"),
            ));
        }
        // Elsewhere the row may be a key of GROUP BY, and its columns not.
        if matches!(site.clause, "WHERE" | "JOIN conditions")
            && let Some(row) = self.as_whole_row(&value.expr)
        {
            return Ok(Typed::new(row.null_test(negated), SqlType::Bool));
        }
        if value.ty.is_record() {
            let test = if negated {
                "record is not null"
            } else {
                "record is null"
            };
            return self.internal_call(test, vec![value], SqlType::Bool);
        }
        let value = self.settle(value)?.expr;
        let expr = if negated {
            Expr::IsNotNull(Box::new(value))
        } else {
            Expr::IsNull(Box::new(value))
        };
        Ok(Typed::new(expr, SqlType::Bool))
    }

    pub fn truth_test(
        &mut self,
        inner: &ast::Expr,
        site: &Site<'_>,
        test: fn(Box<Expr>) -> Expr,
    ) -> Result<Typed> {
        let value = self.expr(inner, site)?;
        let value = self.boolean(value, "IS")?;
        Ok(Typed::new(test(Box::new(value)), SqlType::Bool))
    }

    pub fn between(
        &mut self,
        value: &ast::Expr,
        negated: bool,
        low: &ast::Expr,
        high: &ast::Expr,
        site: &Site<'_>,
    ) -> Result<Typed> {
        self.betweens += 1;
        let number = self.betweens;
        let symmetric = symmetric_bound(low);
        let operands = [value, symmetric.unwrap_or(low), high];
        // Three rows are compared field by field; other values count as rows of one field.
        let rows = operands.map(|it| row_items(unnested(it)));
        let are_rows = rows.iter().all(Option::is_some);
        let bind = |binder: &mut Self, at: usize| match &rows[at] {
            Some(items) if are_rows => binder.row_values(items, site),
            _ => binder.expr(operands[at], site).map(|it| vec![it]),
        };
        let (mut value, mut low) = (bind(self, 0)?, bind(self, 1)?);
        for (value, low) in value.iter_mut().zip(&mut low) {
            self.type_by_low_bound(value, low, high)?;
        }
        let high = bind(self, 2)?;
        if value.len() != low.len() || value.len() != high.len() {
            return Err(Error::syntax(
                "unequal number of entries in row expressions",
            ));
        }
        for ((value, low), high) in value.iter().zip(&low).zip(&high) {
            self.require_one_reading(value, [low, high])?;
        }
        let width = value.len();
        let operands = Vec::from_iter(value.into_iter().chain(low).chain(high));
        let copied = if symmetric.is_some() || are_rows {
            operands.len()
        } else {
            width
        };
        let build = |binder: &mut Self, mut value: Vec<Typed>| {
            let (high, low) = (value.split_off(2 * width), value.split_off(width));
            let [low, high] =
                [low, high].map(|bound| Vec::from_iter(value.iter().cloned().zip(bound)));
            let mut expr = binder.within(negated, &low, &high)?;
            if symmetric.is_some() {
                let turned = binder.within(negated, &high, &low)?;
                let joint = if negated { Operator::And } else { Operator::Or };
                expr = binary_expr(expr, joint, turned);
            }
            Ok(Typed::new(expr, SqlType::Bool))
        };
        // The innermost stays two comparisons: indexes know those, and the first may spare the second.
        let fits = |it: &Typed| check_repeatable(&it.expr).is_ok();
        if self.betweens == number && operands[..copied].iter().all(fits) {
            return build(self, operands);
        }
        let name = if negated { "not between" } else { "between" };
        self.repeating(name, operands, copied, &build)
    }

    /// The first comparison of a BETWEEN types its parameters before the second is looked at: `at BETWEEN $1 AND $1 + interval '1 day'`.
    fn type_by_low_bound(
        &mut self,
        value: &mut Typed,
        low: &mut Typed,
        high: &ast::Expr,
    ) -> Result<()> {
        // Only while it has no type does a parameter mean a position.
        if self.is_ctid(value) || self.is_ctid(low) {
            return Ok(());
        }
        let numbers = [self.undeclared(value), self.undeclared(low)];
        let may_name_low = !matches!(high, ast::Expr::Value(_));
        if numbers[0].is_some() || numbers[1].is_some() && may_name_low {
            self.compare(value.clone(), Operator::GtEq, low.clone())?;
            for (operand, number) in [value, low].into_iter().zip(numbers) {
                if let Some(number) = number {
                    *operand = self.parameter(&format!("${number}"))?;
                }
            }
        }
        Ok(())
    }

    /// `low` and `high` pair each field of the value with that of a bound.
    fn within(
        &mut self,
        negated: bool,
        low: &[(Typed, Typed)],
        high: &[(Typed, Typed)],
    ) -> Result<Expr> {
        let (with_low, joint, with_high) = match negated {
            true => (Operator::Lt, Operator::Or, Operator::Gt),
            false => (Operator::GtEq, Operator::And, Operator::LtEq),
        };
        let from = self.row_comparison(low, with_low)?;
        let to = self.row_comparison(high, with_high)?;
        Ok(binary_expr(from, joint, to))
    }

    pub fn in_list(
        &mut self,
        value: &ast::Expr,
        list: &[ast::Expr],
        negated: bool,
        site: &Site<'_>,
    ) -> Result<Typed> {
        if row_items(unnested(value)).is_some() {
            let (test, joint) = operators_of_in(negated);
            let mut tests = Vec::new();
            for item in list {
                tests.push(self.row_or_scalar_comparison(value, test, item, site)?.expr);
            }
            return Ok(Typed::new(balanced(tests, joint), SqlType::Bool));
        }
        let mut value = self.expr(value, site)?;
        let mut items = Vec::with_capacity(list.len());
        for item in list {
            let item = self.expr(item, site)?;
            items.push(self.beside_ctid(&value, item, |it| it)?);
        }
        self.collate_alike(std::iter::once(&mut value).chain(&mut items))?;
        // DataFusion would make `IN (SELECT …)` of it, which is not NULL where there is no row.
        if matches!(&items[..], [only] if super::nested::contains_subquery(&only.expr)) {
            return self.in_list_one_by_one(value, items, negated);
        }
        // Beside a `char(n)` a `varchar` is compared without its blanks, unless several constants take the type of the list.
        let is_apart = |it: &Typed| items.len() == 1 || it.expr.any_column_refs();
        if matches!(value.ty, SqlType::Varchar(_))
            && items
                .iter()
                .any(|it| matches!(it.ty, SqlType::Char(_)) && is_apart(it))
        {
            return self.in_list_one_by_one(value, items, negated);
        }
        if self.reads_strings_by_item(&value, &items) {
            let items = self.constants_as_one_type(&value, items)?;
            return self.in_list_one_by_one(value, items, negated);
        }
        let types = || std::iter::once(&value.ty).chain(items.iter().map(|i| &i.ty));
        let common = match common_type(types(), "IN") {
            // Only worth counts here, so numerics of several scales take the widest. A string or a parameter may have any.
            Ok(SqlType::Numeric(_)) => types()
                .cloned()
                .reduce(|a, b| wider_numeric(&a, &b))
                .unwrap_or(SqlType::Numeric(None)),
            // Literals are padded to the value's own length; what else there may be, item by item.
            Ok(common @ SqlType::Char(_)) => match &value.ty {
                own @ SqlType::Char(_) if !too_long(own, &items) => own.clone(),
                _ => {
                    let items = self.texts_as(&common, items)?;
                    return self.in_list_one_by_one(value, items, negated);
                }
            },
            Ok(common) if common.is_orderable() && element_length(&common).is_none() => common,
            // No one type: compare item by item, as PostgreSQL does.
            _ => return self.in_list_one_by_one(value, items, negated),
        };
        super::collations::check_determined(&common)?;
        let value = self.coerce_exactly(value, &common)?;
        let mut bound = Vec::with_capacity(items.len());
        for item in items {
            bound.push(self.coerce_exactly(item, &common)?);
        }
        let expr = Expr::InList(InList {
            expr: Box::new(value),
            list: bound,
            negated,
        });
        Ok(Typed::new(expr, SqlType::Bool))
    }

    /// Whether the type of the whole list could be the wrong one for a string: PostgreSQL compares each item that reads a column by itself.
    fn reads_strings_by_item(&self, value: &Typed, items: &[Typed]) -> bool {
        let is_string = |it: &Typed| it.is_unknown() && self.undeclared(it).is_none();
        let mut columns = items.iter().filter(|it| it.expr.any_column_refs());
        match is_string(value) {
            true => {
                columns.next().is_some() && items.iter().any(|it| !it.ty.same_base(&items[0].ty))
            }
            false => {
                !value.is_unknown()
                    && items.iter().any(is_string)
                    && columns.any(|it| !it.ty.same_base(&value.ty))
            }
        }
    }

    /// The items that read no column have one type with the value, if they are several and there is one.
    fn constants_as_one_type(&mut self, value: &Typed, items: Vec<Typed>) -> Result<Vec<Typed>> {
        let is_constant = |it: &Typed| !it.expr.any_column_refs();
        let constants = || items.iter().filter(|it| is_constant(it)).map(|it| &it.ty);
        let common = match common_type(std::iter::once(&value.ty).chain(constants()), "IN") {
            Ok(common) if constants().count() > 1 => common.without_typmod(),
            _ => return Ok(items),
        };
        let convert = |it: Typed| match is_constant(&it) {
            true => self.coerce(it, &common, false),
            false => Ok(it),
        };
        items.into_iter().map(convert).collect()
    }

    /// PostgreSQL gives the items that read no column the type of the list, if they are several. A single `text` is compared as one.
    fn texts_as(&mut self, common: &SqlType, items: Vec<Typed>) -> Result<Vec<Typed>> {
        let is_constant = |it: &Typed| !it.expr.any_column_refs();
        let are_several = items.iter().filter(|it| is_constant(it)).count() > 1;
        let convert = |it: Typed| match are_several && it.ty == SqlType::Text && is_constant(&it) {
            true => self.coerce(it, common, false),
            false => Ok(it),
        };
        items.into_iter().map(convert).collect()
    }

    fn in_list_one_by_one(
        &mut self,
        value: Typed,
        items: Vec<Typed>,
        negated: bool,
    ) -> Result<Typed> {
        let (test, joint) = operators_of_in(negated);
        self.require_one_reading(&value, &items)?;
        let operands = std::iter::once(value).chain(items).collect();
        let name = if negated { "not in" } else { "in" };
        self.repeating(name, operands, 1, &|binder, mut items| {
            let value = items.remove(0);
            let mut tests = Vec::with_capacity(items.len());
            for item in items {
                tests.push(binder.compare(value.clone(), test, item)?.expr);
            }
            Ok(Typed::new(balanced(tests, joint), SqlType::Bool))
        })
    }

    pub fn like(
        &mut self,
        value: &ast::Expr,
        pattern: &ast::Expr,
        escape: Option<&ast::ValueWithSpan>,
        negated: bool,
        case_insensitive: bool,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let value = self.expr(value, site)?;
        let pattern = self.expr(pattern, site)?;
        self.like_typed(value, pattern, escape, negated, case_insensitive)
    }

    /// A text beside each element of an array of patterns.
    pub(super) fn matches_elements(
        &mut self,
        value: Typed,
        patterns: Typed,
        symbol: &str,
        all: bool,
    ) -> Result<Typed> {
        self.check_search(symbol, [&value, &patterns])?;
        if types::packed::citext::CITEXT.is(&value.ty) {
            let value = self.coerce(value, &SqlType::Text, false)?;
            return self.matches_elements(
                value,
                patterns,
                &format!("{}*", symbol.trim_end_matches('*')),
                all,
            );
        }
        if !value.ty.uncollated().is_string() {
            return Err(undefined_operator(symbol, Some(&value.ty), &SqlType::Text));
        }
        if !patterns.is_unknown() && !patterns.ty.is_array() {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                "op ANY/ALL (array) requires array on right side",
            ));
        }
        let texts = SqlType::Array(Box::new(SqlType::Text));
        let types = vec![SqlType::Text, SqlType::Text, texts.clone(), SqlType::Bool];
        let arguments = vec![
            literal(&Datum::Text(symbol.into()), &SqlType::Text)?,
            self.coerce(value, &SqlType::Text, false)?.expr,
            self.coerce(patterns, &texts, false)?.expr,
            literal(&Datum::Bool(all), &SqlType::Bool)?,
        ];
        let function = super::comparisons::pattern_comparison();
        let call = super::functions::FunctionUdf::new(function.into(), types, SqlType::Bool);
        Ok(Typed::new(call.call(arguments), SqlType::Bool))
    }

    pub fn like_typed(
        &mut self,
        value: Typed,
        mut pattern: Typed,
        escape: Option<&ast::ValueWithSpan>,
        negated: bool,
        case_insensitive: bool,
    ) -> Result<Typed> {
        let symbol = like_symbol(negated, case_insensitive);
        let collation = self.nondeterministic([&value, &pattern])?;
        if case_insensitive {
            self.check_search(symbol, [&value, &pattern])?;
        }
        let value = self.uncollated(value)?;
        pattern = self.uncollated(pattern)?;
        if let Some(escape) = escape {
            let text = super::literals::string_value(&escape.value);
            if text.is_some_and(|text| text.chars().count() > 1) {
                return Err(
                    Error::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid escape string")
                        .hint("Escape string must be empty or one character."),
                );
            }
            let escape = self.value(&escape.value)?;
            let default_escape = matches!(&escape.expr,
                Expr::Literal(ScalarValue::Utf8(Some(text)), _) if text == "\\");
            if !default_escape {
                pattern = self.call("like_escape", vec![pattern, escape])?;
            }
        }
        let text = |t: &SqlType| t.is_string() || matches!(t, SqlType::Unknown);
        if let Some(collation) = collation.filter(|_| text(&value.ty) && text(&pattern.ty)) {
            return self.like_by(collation, value, pattern, negated);
        }
        if text(&value.ty) && text(&pattern.ty) {
            // LIKE sees the blanks of a char(n).
            let value = match value.ty {
                SqlType::Char(_) => value,
                _ => self.coerce(value, &SqlType::Text, false)?,
            };
            let pattern = self.coerce(pattern, &SqlType::Text, false)?;
            let expr = Expr::Like(Like {
                negated,
                expr: Box::new(value.expr),
                pattern: Box::new(pattern.expr),
                escape_char: None,
                case_insensitive,
            });
            return Ok(Typed::new(expr, SqlType::Bool));
        }
        self.operator(symbol, value, pattern)
    }
}

/// The operator that LIKE is.
pub(crate) fn like_symbol(negated: bool, case_insensitive: bool) -> &'static str {
    match (negated, case_insensitive) {
        (false, false) => "~~",
        (true, false) => "!~~",
        (false, true) => "~~*",
        (true, true) => "!~~*",
    }
}

/// The parts of `(a, b)` or `ROW(a)`.
pub(crate) fn row_items(expr: &ast::Expr) -> Option<Vec<&ast::Expr>> {
    match expr {
        ast::Expr::Tuple(items) => Some(items.iter().collect()),
        ast::Expr::Function(call) => arguments_of(call, "row"),
        _ => None,
    }
}

/// Writes those stars of `ROW(…)` or `(…, …)` out for which `columns` knows the columns.
pub(crate) fn spread_stars(
    row: &mut ast::Expr,
    columns: impl Fn(&ast::ObjectName) -> Option<Vec<ast::Expr>>,
) {
    let of_star = |item: &ast::Expr| match item {
        ast::Expr::QualifiedWildcard(name, _) => columns(name),
        _ => None,
    };
    let Some(items) = row_items(row).filter(|all| all.iter().any(|it| of_star(it).is_some()))
    else {
        return;
    };
    let spread = |it: &ast::Expr| of_star(it).unwrap_or_else(|| vec![it.clone()]);
    let items = Vec::from_iter(items.into_iter().flat_map(spread));
    match row {
        ast::Expr::Function(ast::Function {
            args: ast::FunctionArguments::List(list),
            ..
        }) => {
            let argument = |it| ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(it));
            list.args = items.into_iter().map(argument).collect();
        }
        tuple => *tuple = ast::Expr::Tuple(items),
    }
}

/// The parts of a row that is compared part by part: `(a, b)` or `ROW(a)`, but not `ROW(t.*)`.
pub(super) fn compared_row(expr: &ast::Expr) -> Option<&[ast::Expr]> {
    use ast::Expr as E;
    let is_star = |step: &ast::AccessExpr| matches!(step, ast::AccessExpr::Dot(E::Wildcard(_)));
    match unnested(expr) {
        E::Tuple(items) => Some(items),
        E::Function(call) => match arguments_of(call, "row")?[..] {
            [E::QualifiedWildcard(..)] => None,
            [E::CompoundFieldAccess { access_chain, .. }] if access_chain.iter().any(is_star) => {
                None
            }
            [only] => Some(std::slice::from_ref(only)),
            _ => None,
        },
        _ => None,
    }
}

/// The arguments of a call of this name.
fn arguments_of<'e>(call: &'e ast::Function, name: &str) -> Option<Vec<&'e ast::Expr>> {
    let ast::FunctionArguments::List(list) = &call.args else {
        return None;
    };
    if object_name(&call.name) != [name] {
        return None;
    }
    super::from_functions::plain_arguments(&list.args).ok()
}

/// Whether an item of an IN list is longer than the `char(n)` it is compared with.
fn too_long(common: &SqlType, items: &[Typed]) -> bool {
    let SqlType::Char(n) = common else {
        return false;
    };
    items
        .iter()
        .any(|item| match super::binder::constant(item) {
            Some(Datum::Text(text)) => text.trim_end_matches(' ').chars().count() > *n as usize,
            Some(_) => false,
            None => true,
        })
}

/// The lower bound of BETWEEN SYMMETRIC.
pub(crate) fn symmetric_bound(low: &ast::Expr) -> Option<&ast::Expr> {
    let ast::Expr::Function(call) = low else {
        return None;
    };
    let ast::FunctionArguments::List(list) = &call.args else {
        return None;
    };
    match (object_name(&call.name).as_slice(), list.args.as_slice()) {
        ([name], [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(bound))])
            if name == SYMMETRIC =>
        {
            Some(bound)
        }
        _ => None,
    }
}

/// What compares with an item of a list, and what joins the answers. A user's `<>` need not be the opposite of `=`.
pub(super) fn operators_of_in(negated: bool) -> (Operator, Operator) {
    match negated {
        true => (Operator::NotEq, Operator::And),
        false => (Operator::Eq, Operator::Or),
    }
}
