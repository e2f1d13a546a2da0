//! Binding of operators and comparisons.

use super::binder::{Binder, unnested};
use super::char_arrays::element_length;
use super::coerce::{comparison_type, numeric_of, numeric_shape};
use super::expressions::{Site, balanced, binary_expr, is_comparison};
use super::overload::undefined_operator;
use super::predicates::row_items;
use super::scope::Typed;
use crate::catalog::locale::TextOrder;
use crate::functions::{ScalarFunction, operator_function};
use datafusion::logical_expr::{Expr, Operator};
use sqlparser::ast;
use std::borrow::Cow;
use types::packed::inet::{CIDR, INET};
use types::{Error, Result, SqlState, SqlType};

/// Rows of up to so many fields are ordered by a chain of comparisons, which an index can serve. Longer ones are halved: the
/// chain would be too deep for the stack.
const MAX_CHAINED_FIELDS: usize = 32;

impl<'p> Binder<'p> {
    pub fn binary(
        &mut self,
        left: &ast::Expr,
        op: &ast::BinaryOperator,
        right: &ast::Expr,
        site: &Site<'_>,
    ) -> Result<Typed> {
        if syntax::words_of(left).is_some() {
            let value = self.expr(right, site)?;
            return self.prefix_operator(op, right, value, site);
        }
        if let Some(negated) = syntax::xml::document_test(right) {
            return self.document_test(left, negated, site);
        }
        if let (Some(operator), Some(_)) = (is_comparison(op), row_items(unnested(left))) {
            return self.row_or_scalar_comparison(left, operator, right, site);
        }
        if let (ast::Expr::Tuple(left), ast::BinaryOperator::Overlaps, ast::Expr::Tuple(right)) =
            (left, op, right)
        {
            return self.overlaps(left, right, site);
        }
        if let Some(links) = super::concatenation::long_chain(left, op, right) {
            return self.joined_by_halves(&links, site);
        }
        // COLLATE binds to the path, which stays without a type, and the result takes it over.
        if let ast::Expr::Collate { expr, collation } = right
            && matches!(**expr, ast::Expr::Value(_))
        {
            match op {
                ast::BinaryOperator::HashArrow => return self.binary(left, op, expr, site),
                ast::BinaryOperator::HashLongArrow => {
                    let (left, op, right) = (Box::new(left.clone()), op.clone(), expr.clone());
                    return self.collate(&ast::Expr::BinaryOp { left, op, right }, collation, site);
                }
                _ => {}
            }
        }
        let written = (Some(left), op, right);
        let (left, right) = (self.expr(left, site)?, self.expr(right, site)?);
        if let Some(found) = self.written_operator(written, &[&left.ty, &right.ty], site.scope)? {
            return self.apply_operator(found, vec![left, right]);
        }
        // With a schema, it is no operator of a user's in another one.
        let lesser = self.lesser;
        if matches!(op, ast::BinaryOperator::PGCustomBinaryOperator(parts) if parts.len() > 1) {
            self.lesser = &[];
        }
        let value = self.built_in_binary(left, op, right);
        self.lesser = lesser;
        value
    }

    fn built_in_binary(
        &mut self,
        mut left: Typed,
        op: &ast::BinaryOperator,
        mut right: Typed,
    ) -> Result<Typed> {
        if let Some(operator) = is_comparison(op) {
            // `~<~` and its like compare bytes.
            if matches!(
                op,
                ast::BinaryOperator::Custom(_) | ast::BinaryOperator::PGCustomBinaryOperator(_)
            ) && operator_symbol(op)?.starts_with('~')
            {
                (left, right) = (self.uncollated(left)?, self.uncollated(right)?);
                return self.compare_in(TextOrder::default(), left, operator, right);
            }
            return self.compare(left, operator, right);
        }
        let symbol = operator_symbol(op)?;
        match symbol.as_str() {
            "~~" => self.like_typed(left, right, None, false, false),
            "!~~" => self.like_typed(left, right, None, true, false),
            "~~*" => self.like_typed(left, right, None, false, true),
            "!~~*" => self.like_typed(left, right, None, true, true),
            _ => self.operator(&symbol, left, right),
        }
    }

    /// `(start, end) OVERLAPS (start, length)`.
    fn overlaps(
        &mut self,
        left: &[ast::Expr],
        right: &[ast::Expr],
        site: &Site<'_>,
    ) -> Result<Typed> {
        let mut ends = Vec::with_capacity(4);
        for (period, side) in [(left, "left"), (right, "right")] {
            let [start, end] = period else {
                return Err(Error::syntax(format!(
                    "wrong number of parameters on {side} side of OVERLAPS expression"
                )));
            };
            let (start, mut end) = (self.expr(start, site)?, self.expr(end, site)?);
            if matches!(end.ty, SqlType::Interval(_)) {
                end = self.operator("+", start.clone(), end)?;
            }
            ends.extend([start, end]);
        }
        self.call("overlaps", ends)
    }

    /// `left op right`, where both sides may be row values.
    pub fn row_or_scalar_comparison(
        &mut self,
        left: &ast::Expr,
        operator: Operator,
        right: &ast::Expr,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let [own, other] = [left, right].map(|it| row_items(unnested(it)));
        let (left, right) = match (own, other, unnested(right)) {
            (Some(left), Some(right), _) => (
                self.row_values(&left, site)?,
                self.row_values(&right, site)?,
            ),
            (Some(left), _, ast::Expr::Subquery(query)) => {
                let left = self.row_values(&left, site)?;
                let right = self.row_of_subquery(query, left.len(), site)?;
                (left, right)
            }
            _ => {
                let (left, right) = (self.expr(left, site)?, self.expr(right, site)?);
                return self.compare(left, operator, right);
            }
        };
        if left.len() != right.len() {
            return Err(Error::syntax(
                "unequal number of entries in row expressions",
            ));
        }
        if left.is_empty() {
            let message = "cannot compare rows of zero length";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let mut pairs = Vec::from_iter(left.into_iter().zip(right));
        let mut operator = operator;
        // `($1, $2) > (a, b)`: indexes look for the columns on the left.
        if let Some(swapped) = operator.swap()
            && matches!(&pairs[0], (value, Typed { expr: Expr::Column(_), .. }) if !value.expr.any_column_refs())
            && pairs
                .iter()
                .all(|(l, r)| !l.expr.is_volatile() && !r.expr.is_volatile())
        {
            // An error names the sides as they were written.
            self.row_comparison(&pairs, operator)?;
            pairs.iter_mut().for_each(|(l, r)| std::mem::swap(l, r));
            operator = swapped;
        }
        let expr = self.row_comparison(&pairs, operator)?;
        Ok(Typed::new(expr, SqlType::Bool))
    }

    pub(super) fn row_comparison(
        &mut self,
        pairs: &[(Typed, Typed)],
        operator: Operator,
    ) -> Result<Expr> {
        let each = |binder: &mut Self, operator| {
            pairs
                .iter()
                .map(|(l, r)| Ok(binder.compare(l.clone(), operator, r.clone())?.expr))
                .collect::<Result<Vec<_>>>()
        };
        Ok(match operator {
            Operator::Eq => balanced(each(self, Operator::Eq)?, Operator::And),
            Operator::NotEq => balanced(each(self, Operator::NotEq)?, Operator::Or),
            _ => {
                // Lexicographic: the first pair decides unless it is equal.
                let strict = match operator {
                    Operator::LtEq => Operator::Lt,
                    Operator::GtEq => Operator::Gt,
                    other => other,
                };
                if pairs.len() > MAX_CHAINED_FIELDS {
                    let (front, back) = pairs.split_at(pairs.len() / 2);
                    let less = self.row_comparison(front, strict)?;
                    let equal = self.row_comparison(front, Operator::Eq)?;
                    let rest =
                        binary_expr(equal, Operator::And, self.row_comparison(back, operator)?);
                    return Ok(binary_expr(less, Operator::Or, rest));
                }
                let (last, earlier) = pairs
                    .split_last()
                    .ok_or_else(|| Error::syntax("an empty row"))?;
                let mut expr = self.compare(last.0.clone(), operator, last.1.clone())?.expr;
                for (l, r) in earlier.iter().rev() {
                    let less = self.compare(l.clone(), strict, r.clone())?.expr;
                    let equal = self.compare(l.clone(), Operator::Eq, r.clone())?.expr;
                    expr = binary_expr(less, Operator::Or, binary_expr(equal, Operator::And, expr));
                }
                expr
            }
        })
    }

    /// A comparison whose sides get one type.
    pub fn compare(&mut self, left: Typed, operator: Operator, right: Typed) -> Result<Typed> {
        // A `name` has the collation C, which goes before the default.
        let texts = match [&left.ty, &right.ty].contains(&&SqlType::Name) {
            true => TextOrder::default(),
            false => self.text_order_of(operator),
        };
        self.compare_in(texts, left, operator, right)
    }

    /// A parameter without a type that is compared with a `varchar` is `text`, or an array of that. Under a collation the
    /// comparison itself is one of `varchar`, for the sake of indexes.
    pub(super) fn beside_varchar(
        &mut self,
        value: Typed,
        other: &SqlType,
        text: &SqlType,
    ) -> Result<Typed> {
        match self.undeclared(&value).is_some()
            && other.collation().is_some()
            && matches!(other.uncollated(), SqlType::Varchar(_))
        {
            true => self.coerce(value, text, false),
            false => Ok(value),
        }
    }

    fn compare_in(
        &mut self,
        texts: TextOrder,
        mut left: Typed,
        operator: Operator,
        mut right: Typed,
    ) -> Result<Typed> {
        if let Some(test) = self.compare_ctid(&left, operator, &right)? {
            return Ok(test);
        }
        left = self.refusing_xmin_order(operator, left)?;
        right = self.refusing_xmin_order(operator, right)?;
        left = self.before_comparison(left, &right)?;
        right = self.before_comparison(right, &left)?;
        left = self.beside_varchar(left, &right.ty, &SqlType::Text)?;
        right = self.beside_varchar(right, &left.ty, &SqlType::Text)?;
        self.collate_alike([&mut left, &mut right])?;
        // Beside a char(n) a varchar loses its blanks at the end too; a text does not.
        let (left, right) = match (&left.ty, &right.ty) {
            (SqlType::Char(_), SqlType::Varchar(_)) => (left, self.padded(right)?),
            (SqlType::Varchar(_), SqlType::Char(_)) => (self.padded(left)?, right),
            _ => (left, right),
        };
        let symbol = || match operator {
            Operator::NotEq => "<>".to_string(),
            Operator::IsDistinctFrom | Operator::IsNotDistinctFrom => "=".to_string(),
            other => other.to_string(),
        };
        // Shapes have no order: theirs are operators like any other, which compare areas or lengths.
        let is_distinct_test = matches!(
            operator,
            Operator::IsDistinctFrom | Operator::IsNotDistinctFrom
        );
        if [&left, &right].iter().any(|side| side.ty.category() == 'G') {
            return match is_distinct_test {
                true => Err(Error::unsupported("IS DISTINCT FROM of a geometric type")),
                false => self.operator(&symbol(), left, right),
            };
        }
        let Some(mut common) = comparison_type(&left.ty, &right.ty) else {
            return match self.made_comparable([&left, &right])? {
                Some([left, right]) => self.compare(left, operator, right),
                None if is_distinct_test => Err(undefined_operator("=", Some(&left.ty), &right.ty)),
                None => {
                    let value = self.last_resort(&symbol(), vec![left, right])?;
                    Ok(Typed::new(self.boolean(value, &symbol())?, SqlType::Bool))
                }
            };
        };
        // PostgreSQL compares all of them as `inet`. A constant that is a `cidr` stays one here, for indexes and partitions.
        if CIDR.is(&common)
            && [&left, &right]
                .into_iter()
                .any(|it| self.coerce(it.clone(), &common, false).is_err())
        {
            common = INET.sql_type();
        }
        super::collations::check_determined(&common)?;
        if common == SqlType::Record {
            super::records::check_comparable(&left.ty, &right.ty)?;
        }
        let [left, right] = match common.without_array() {
            SqlType::Record => super::text_order::ordered_records(texts, [left, right]),
            _ => [left, right],
        };
        let (left, right) = match common {
            SqlType::Char(_) => {
                // Blanks at the end do not count, so both sides are padded to the longer one's length.
                let length = char_length(&left).max(char_length(&right)).unwrap_or(0);
                let left = self.beside_char(left, length)?;
                (left, self.beside_char(right, length)?)
            }
            common if element_length(&common).is_some() => self.padded_alike(left, right)?,
            common => {
                let left = self.coerce(left, &common, false)?;
                (left, self.coerce(right, &common, false)?)
            }
        };
        let (left, right) = self.same_decimal(left, right);
        let (left, right) = (
            self.operand_in(texts, left)?,
            self.operand_in(texts, right)?,
        );
        Ok(Typed::new(
            binary_expr(left.expr, operator, right.expr),
            SqlType::Bool,
        ))
    }

    /// A side of a comparison of `char(n)`, of at least this length.
    fn beside_char(&mut self, side: Typed, length: u32) -> Result<Typed> {
        let wanted = SqlType::Char(length);
        if char_length(&side).is_some() {
            return self.coerce(side, &wanted, false);
        }
        // Nobody knows how long a parameter is.
        let side = self.coerce(side, &SqlType::BPCHAR, false)?;
        let digits = types::Datum::Int4(length as i32);
        let digits = super::binder::literal(&digits, &SqlType::Int4)?;
        let function = super::comparisons::beside_char();
        let types = vec![side.ty, SqlType::Int4];
        let call = super::functions::FunctionUdf::new(function.into(), types, wanted.clone());
        Ok(Typed::new(call.call(vec![side.expr, digits]), wanted))
    }

    fn padded(&mut self, varchar: Typed) -> Result<Typed> {
        let blanks = SqlType::BPCHAR;
        let expr = super::casts::cast_expr(varchar.expr, &varchar.ty, &blanks, false);
        self.coerce(Typed::new(expr, blanks), &SqlType::Text, false)
    }

    /// Arrow compares decimals of one precision and scale only.
    fn same_decimal(&mut self, left: Typed, right: Typed) -> (Typed, Typed) {
        if left.ty == right.ty || !matches!(left.ty, SqlType::Numeric(_)) {
            return (left, right);
        }
        let wide = super::coerce::wider_numeric(&left.ty, &right.ty);
        let widen = |typed: Typed| {
            let expr = match super::binder::constant(&typed)
                .and_then(|value| super::binder::literal(&value, &wide).ok())
            {
                Some(expr) => expr,
                None => super::casts::cast_expr(typed.expr, &typed.ty, &wide, false),
            };
            Typed::new(expr, wide.clone())
        };
        (widen(left), widen(right))
    }

    pub fn unary(
        &mut self,
        op: &ast::UnaryOperator,
        expr: &ast::Expr,
        site: &Site<'_>,
    ) -> Result<Typed> {
        use ast::UnaryOperator as U;
        let symbol = match op {
            U::Not => {
                let value = self.expr(expr, site)?;
                let value = self.boolean(value, "NOT")?;
                return Ok(Typed::new(Expr::Not(Box::new(value)), SqlType::Bool));
            }
            U::Minus => {
                // The least integers are written as a minus and a number too big without it.
                if let ast::Expr::Value(value) = unnested(expr)
                    && let ast::Value::Number(text, long) = &value.value
                {
                    let negative = ast::Value::Number(format!("-{text}"), *long);
                    if let Ok(typed) = self.negative_number(&negative) {
                        return Ok(typed);
                    }
                }
                // PostgreSQL's minus binds tighter than `^`, the parser's does not.
                if let Some(moved) = minus_into_power(expr) {
                    return self.expr(&moved, site);
                }
                "-"
            }
            U::Plus => "+",
            U::BitwiseNot => "~",
            U::PGAbs => "@",
            U::PGPrefixFactorial => "!!",
            U::PGSquareRoot => "|/",
            U::PGCubeRoot => "||/",
            U::Hash => "#",
            U::AtDashAt => "@-@",
            U::DoubleAt => "@@",
            U::QuestionDash => "?-",
            U::QuestionPipe => "?|",
            other => return Err(Error::unsupported(format!("operator {other}"))),
        };
        let value = self.expr(expr, site)?;
        self.prefix_operator(
            &ast::BinaryOperator::Custom(symbol.into()),
            expr,
            value,
            site,
        )
    }

    /// `operand` is what `value` was bound from.
    fn prefix_operator(
        &mut self,
        op: &ast::BinaryOperator,
        operand: &ast::Expr,
        value: Typed,
        site: &Site<'_>,
    ) -> Result<Typed> {
        if let Some(found) = self.written_operator((None, op, operand), &[&value.ty], site.scope)? {
            return self.apply_operator(found, vec![value]);
        }
        let symbol = operator_symbol(op)?;
        let overloads = self.overloads_called(&format!("op {symbol}u"));
        let Some(chosen) = self.choose(&overloads, std::slice::from_ref(&value.ty), true)? else {
            return self.last_resort(&symbol, vec![value]);
        };
        let returns = match (&chosen.returns, chosen.arguments.first()) {
            (SqlType::Numeric(None), Some(argument)) => argument.clone(),
            (other, _) => other.clone(),
        };
        let typed = self.invoke(
            chosen.function,
            chosen.arguments.clone(),
            returns,
            vec![value],
        )?;
        Ok(typed)
    }

    /// A negative literal; errors where the number without its sign would be of another type.
    fn negative_number(&mut self, value: &ast::Value) -> Result<Typed> {
        let ast::Value::Number(text, _) = value else {
            return Err(Error::internal("not a number"));
        };
        use types::{Datum, Numeric};
        let text: String = text.chars().filter(|c| *c != '_').collect();
        let make =
            |datum: Datum, ty: SqlType| Ok(Typed::new(super::binder::literal(&datum, &ty)?, ty));
        let digits = text.trim_start_matches('-');
        if digits.bytes().all(|b| b.is_ascii_digit()) {
            if let Ok(v) = text.parse::<i32>() {
                return make(Datum::Int4(v), SqlType::Int4);
            }
            if let Ok(v) = text.parse::<i64>() {
                return make(Datum::Int8(v), SqlType::Int8);
            }
        }
        let number = Numeric::parse(&text).ok_or_else(|| Error::syntax("a bad number"))?;
        let ty = super::binder::numeric_literal_type(&number).unwrap_or(SqlType::Numeric(None));
        make(Datum::Numeric(number), ty)
    }

    /// `anynonarray || text` and the reverse: the other side is taken by its text form.
    fn texts_for_concatenation(&mut self, left: Typed, right: Typed) -> Result<(Typed, Typed)> {
        // Beside these a literal is one of them.
        let own = |t: &SqlType| match t {
            SqlType::Packed(own) => matches!(
                own.kind().name,
                "bit"
                    | "varbit"
                    | "hstore"
                    | "ltree"
                    | "tsvector"
                    | "tsquery"
                    | "vector"
                    | "halfvec"
            ),
            other => matches!(other, SqlType::Jsonb | SqlType::Bytea),
        };
        let text = |t: &SqlType| t.uncollated().is_string();
        let unknown = left.is_unknown() || right.is_unknown();
        let other = |t: &SqlType| {
            !(types::packed::ltree::LTREE.is(t) || text(t) || t.is_array() || own(t) && unknown)
        };
        let is_citext = |t: &SqlType| types::packed::citext::CITEXT.is(t);
        if (is_citext(&left.ty) || is_citext(&right.ty)) && other(&left.ty) && other(&right.ty) {
            let left = self.coerce(left, &SqlType::Text, true)?;
            return Ok((left, self.coerce(right, &SqlType::Text, true)?));
        }
        Ok(if text(&left.ty) && other(&right.ty) {
            (left, self.coerce(right, &SqlType::Text, true)?)
        } else if other(&left.ty) && text(&right.ty) {
            (self.coerce(left, &SqlType::Text, true)?, right)
        } else {
            (left, right)
        })
    }

    /// Those of the registry and of the installed extensions.
    pub(super) fn operator_overloads(&self, symbol: &str) -> Cow<'p, [ScalarFunction]> {
        self.overloads_called(&operator_function(symbol))
    }

    fn overloads_called(&self, name: &str) -> Cow<'p, [ScalarFunction]> {
        let planner = self.planner;
        let installed = planner.catalog.extensions(planner.database).iter();
        let installed =
            installed.flat_map(|own| crate::functions::extensions::Available::named(&own.name));
        let mut overloads = Cow::Borrowed(planner.registry.overloads(name));
        for more in installed.flat_map(|own| own.functions().overloads(name)) {
            overloads.to_mut().push(more.clone());
        }
        overloads
    }

    /// An operator of the registry.
    pub fn operator(&mut self, symbol: &str, left: Typed, right: Typed) -> Result<Typed> {
        let (left, right) = if symbol == "||" {
            self.texts_for_concatenation(left, right)?
        } else if symbol == "#=" {
            (self.with_fields(left)?, right)
        } else if super::comparisons::is_pattern_operator(symbol) {
            (with_blanks(left), right)
        } else {
            (self.before_operator(symbol, left, &right), right)
        };
        let types = [left.ty.clone(), right.ty.clone()];
        let overloads =
            super::made_ranges::with_made_range(self.operator_overloads(symbol), &types);
        let Some(chosen) = self.choose(&overloads, &types, true)? else {
            return self.last_resort(symbol, vec![left, right]);
        };
        let returns = match (&chosen.returns, chosen.arguments.as_slice()) {
            (SqlType::Numeric(None), [l, r]) => numeric_result(symbol, l, r),
            (other, _) => other.clone(),
        };
        self.invoke(
            chosen.function,
            chosen.arguments.clone(),
            returns,
            vec![left, right],
        )
    }
}

/// What is matched with a pattern. A `char(n)` is a text with its blanks there, which a cast would cut off.
pub(super) fn with_blanks(mut value: Typed) -> Typed {
    if matches!(value.ty, SqlType::Char(_)) {
        value.ty = SqlType::Text;
    }
    value
}

/// How many characters a side of a comparison of `char(n)` has at most, if that is known before it runs.
fn char_length(typed: &Typed) -> Option<u32> {
    match (&typed.ty, super::binder::constant(typed)) {
        (SqlType::Char(n), _) if *n > 0 => Some(*n),
        (_, Some(types::Datum::Text(text))) => {
            Some(text.trim_end_matches(' ').chars().count() as u32)
        }
        (_, Some(types::Datum::Null)) => Some(0),
        _ => None,
    }
}

/// The bounds of an arithmetic result over numerics, which follow from those of the operands.
fn numeric_result(symbol: &str, left: &SqlType, right: &SqlType) -> SqlType {
    let (Some((lp, ls)), Some((rp, rs))) = (numeric_shape(left), numeric_shape(right)) else {
        return SqlType::Numeric(None);
    };
    match symbol {
        "+" | "-" => {
            let scale = ls.max(rs);
            numeric_of((lp - ls).max(rp - rs) + 1 + scale, scale)
        }
        "*" => numeric_of(lp + rp, ls + rs),
        "%" => {
            let scale = ls.max(rs);
            numeric_of((lp - ls).max(rp - rs) + scale, scale)
        }
        _ => SqlType::Numeric(None),
    }
}

pub(crate) fn operator_symbol(op: &ast::BinaryOperator) -> Result<String> {
    use ast::BinaryOperator as B;
    Ok(match op {
        // `^` is exclusive or elsewhere, and so the parser calls it.
        B::BitwiseXor | B::PGExp => "^".into(),
        B::PGBitwiseXor => "#".into(),
        B::StringConcat => "||".into(),
        B::PGCustomBinaryOperator(parts) => match parts.as_slice() {
            // Those of extensions are told by their types, in whichever schema.
            [_, symbol] => symbol.clone(),
            [symbol] => symbol.clone(),
            _ => {
                return Err(Error::new(
                    SqlState::UNDEFINED_FUNCTION,
                    format!("operator does not exist: {op}"),
                ));
            }
        },
        other => other.to_string(),
    })
}

/// `-(a ^ b)` written without parentheses means `(-a) ^ b`, also when `a` is itself a power.
fn minus_into_power(expr: &ast::Expr) -> Option<ast::Expr> {
    let ast::Expr::BinaryOp { left, op, right } = expr else {
        return None;
    };
    if !matches!(
        op,
        ast::BinaryOperator::PGExp | ast::BinaryOperator::BitwiseXor
    ) {
        return None;
    }
    let left = minus_into_power(left).unwrap_or_else(|| ast::Expr::UnaryOp {
        op: ast::UnaryOperator::Minus,
        expr: left.clone(),
    });
    Some(ast::Expr::BinaryOp {
        left: Box::new(left),
        op: op.clone(),
        right: right.clone(),
    })
}
