//! Functions in FROM, with ordinality, over columns of the items to their left.

use super::array_forms::to_unnest;
use super::binder::{Binder, Bound, OutputColumn};
use super::common_rows::{self, Key, reads_working_table};
use super::errors::from_datafusion;
use super::expressions::Site;
use super::from::{Factor, Left};
use super::from_tables::column_aliases;
use super::functions::FunctionUdf;
use super::in_order::{ONCE, calls_volatile_routine, for_copies, has_kept_call};
use super::later::later_name;
use super::names::fold;
use super::scope::{Relation, Scope, Typed, Visible};
use super::set_functions::SetColumns;
use crate::arrow_bridge::sql_type_of;
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, LogicalPlanBuilder};
use sqlparser::ast;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlType};

/// The name of the function of [`unless_empty`].
const UNLESS_EMPTY: &str = "unless_empty";
/// The name of the function of [`ordinals`].
const ORDINALITY: &str = "ordinality";
/// The clause that arguments stand in.
pub(super) const CLAUSE: &str = "functions in FROM";

impl Binder<'_> {
    #[expect(clippy::too_many_arguments, reason = "the parts of one FROM item")]
    pub(super) fn function_factor(
        &mut self,
        function: &ast::ObjectName,
        arguments: &[ast::FunctionArg],
        ordinality: bool,
        alias: Option<&ast::TableAlias>,
        parent: Option<&Scope<'_>>,
        left: Option<Left<'_>>,
        kind: JoinType,
    ) -> Result<Factor> {
        let empty = Scope::nested_in(parent);
        let scope = left.as_ref().map_or(&empty, |l| l.scope);
        let site = Site::plain(scope, CLAUSE);
        let is_rows_from = function.to_string() == syntax::ROWS_FROM;
        // `trim(… FROM …)`, CAST and their kin stand alone in ROWS FROM.
        let form = match arguments {
            [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(form))]
                if is_rows_from
                    && !matches!(form, ast::Expr::Function(_))
                    && syntax::defined_call(form).is_none() =>
            {
                Some(form)
            }
            _ => None,
        };
        let name = &match (form, arguments.first()) {
            (Some(form), _) => super::names::output_name(form),
            (_, Some(first)) if is_rows_from => {
                super::names::function_label(&call_in_rows_from(first)?.0.name)
            }
            _ => super::names::function_label(function),
        };
        let (mut values, returns_set) = match form {
            Some(form) => (vec![(None, self.settled_expr(form, &site)?)], false),
            None if is_rows_from => (self.rows_from(arguments, &site)?, true),
            None => self.function_columns(function, arguments, alias, &site)?,
        };
        let uses_left = values.iter().any(|(_, value)| {
            left.as_ref()
                .is_some_and(|l| super::nested::names_any(&value.expr, l.plan.schema()))
        });
        // No join follows then, which would keep the rows whose set is empty.
        let keep = returns_set && uses_left && kind == JoinType::Left;
        if keep {
            for (_, value) in &mut values {
                *value = unless_empty(value.clone());
            }
        }
        if ordinality && returns_set {
            // Their numbers are made of copies.
            for (_, value) in &mut values {
                *value = for_copies(value.clone());
            }
        }
        let shown = alias.map_or_else(|| name.to_string(), |a| fold(&a.name));
        let qualifier = self.qualifier(&shown);
        let internal = |n: usize| format!("{qualifier}.{n}");
        let mut columns = Vec::with_capacity(values.len() + 1);
        let mut exprs = Vec::with_capacity(values.len() + 1);
        for (column, value) in &values {
            let element = match returns_set {
                true => value
                    .ty
                    .element_type()
                    .ok_or_else(|| Error::internal("a set that is no array"))?,
                false => value.ty.clone(),
            };
            let expr = match returns_set {
                true => to_unnest(value.expr.clone(), &value.ty),
                false => value.expr.clone(),
            };
            exprs.push(expr.alias(internal(columns.len())));
            // A column without a name of its own is called like the function's alias.
            columns.push((column.clone().unwrap_or_else(|| shown.clone()), element));
        }
        let scalar = columns.len() == 1;
        if ordinality {
            let numbers = match values.as_slice() {
                [(_, value), ..]
                    if returns_set && (scalar || name != "unnest" && !is_rows_from) =>
                {
                    ordinals(std::slice::from_ref(value))
                }
                several if returns_set => {
                    let arrays: Vec<Typed> = several.iter().map(|(_, v)| v.clone()).collect();
                    ordinals(&arrays)
                }
                _ => super::binder::literal(&Datum::Int8(1), &SqlType::Int8)?,
            };
            exprs.push(numbers.alias(internal(columns.len())));
            columns.push(("ordinality".into(), SqlType::Int8));
        }
        let base = match (&left, uses_left) {
            (Some(left), true) => {
                let mut all: Vec<Expr> = left
                    .plan
                    .schema()
                    .columns()
                    .into_iter()
                    .map(Expr::Column)
                    .collect();
                all.append(&mut exprs);
                exprs = all;
                LogicalPlanBuilder::from(left.plan.clone())
            }
            _ => LogicalPlanBuilder::empty(true),
        };
        let mut builder = base.project(exprs).map_err(from_datafusion)?;
        // Such calls are made also if nothing reads their values.
        let is_kept = !returns_set && values.iter().any(|(_, value)| has_kept_call(&value.expr));
        if is_kept || uses_left && super::in_order::has_effects(builder.plan()) {
            builder = super::in_order::all_columns_needed(Arc::new(builder.plan().clone()))
                .map_err(from_datafusion)?
                .into();
        }
        if returns_set {
            let sets = (0..columns.len())
                .map(|n| Column::new_unqualified(internal(n)))
                .collect();
            builder = super::maybe_null::unnested(builder, sets, keep).map_err(from_datafusion)?;
        }
        let returned = match columns.as_slice() {
            [(_, SqlType::Composite(own))] if !own.is_anonymous() => Some(own.clone()),
            _ => None,
        };
        let has_records = columns
            .iter()
            .any(|(_, ty)| matches!(ty, SqlType::Composite(_)));
        let first = if has_records { columns.len() } else { 0 };
        let internal = |n: usize| internal(first + n);
        if has_records {
            builder = self.spread_records(builder, &mut columns, internal)?;
        }
        let relation = TableReference::bare(qualifier.clone());
        if !uses_left {
            let in_recursion =
                || (self.common_tables.iter()).any(|it| reads_working_table(&it.bound.plan));
            if self.acts.is_none()
                && calls_volatile_routine(builder.plan())
                && (parent.is_some() || in_recursion())
            {
                builder = self.called_once(builder, &columns, internal)?;
            }
            builder = builder.alias(relation.clone()).map_err(from_datafusion)?;
        }
        let plan = builder.build().map_err(from_datafusion)?;
        let known = columns.iter().filter(|it| later_name(&it.0).is_none());
        let aliases = column_aliases(alias, &shown, known.count())?;
        let mut given = aliases.iter().cloned();
        let is_defined = returned.is_some()
            || alias.is_some_and(|it| it.columns.iter().any(|it| it.data_type.is_some()));
        let has_fields = has_records || name != "unnest";
        let columns = columns
            .into_iter()
            .enumerate()
            .map(|(i, (name, ty))| {
                let column = if uses_left {
                    Column::new_unqualified(internal(i))
                } else {
                    Column::new(Some(relation.clone()), internal(i))
                };
                let hidden = later_name(&name).is_some();
                Visible {
                    hidden,
                    name: if hidden {
                        name
                    } else {
                        given.next().unwrap_or(name)
                    },
                    declared_modifier: is_defined
                        || has_fields && !super::modifiers::may_be_derived(&ty),
                    value: Typed::new(Expr::Column(column), ty),
                    table: 0,
                    attribute: 0,
                    domain: None,
                }
            })
            .collect();
        let mut names = Scope::default();
        names.add(Relation {
            alias: shown,
            schema: None,
            columns,
            source: None,
            catalog_key: &[],
            scalar: scalar && !has_records && !ordinality,
            row: super::scope::WholeRow {
                // `(row).name` must find a column by its alias.
                returned: returned.filter(|_| aliases.is_empty()),
                ..Default::default()
            },
        })?;
        Ok(Factor {
            plan,
            names,
            absorbed_left: uses_left,
        })
    }
}

impl Binder<'_> {
    /// Keeps the rows of a call for all runs of its subquery or recursion, unless it takes values from outside of that.
    fn called_once(
        &mut self,
        builder: LogicalPlanBuilder,
        columns: &[(String, SqlType)],
        internal: impl Fn(usize) -> String,
    ) -> Result<LogicalPlanBuilder> {
        if !super::nested::free_references(builder.plan()).is_empty()
            || reads_working_table(builder.plan())
        {
            return Ok(builder);
        }
        let columns = columns
            .iter()
            .enumerate()
            .map(|(at, (name, ty))| OutputColumn {
                name: name.clone(),
                internal: internal(at),
                ty: ty.clone(),
                declared_modifier: false,
                table: 0,
                attribute: 0,
                domain: None,
            });
        let call = Bound {
            plan: builder.build().map_err(from_datafusion)?,
            columns: columns.collect(),
        };
        let (qualifier, key) = (self.qualifier("called rows"), Key::Call(Arc::new(())));
        let kept = common_rows::kept(qualifier, call, key, &mut self.ctid_columns)?.plan;
        let named = (kept.schema().columns().into_iter().enumerate())
            .map(|(at, column)| Expr::Column(column).alias(internal(at)));
        LogicalPlanBuilder::from(kept)
            .project(named)
            .map_err(from_datafusion)
    }

    /// The same for any plan that takes no values from outside. Its columns keep their names.
    pub(super) fn run_once(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let schema = Arc::clone(plan.schema());
        let internal = |at: usize| format!("once#{at}");
        let fields = schema.fields().iter();
        let columns = Vec::from_iter(fields.map(|it| (String::new(), sql_type_of(it))));
        let numbered = (schema.columns().into_iter().enumerate())
            .map(|(at, column)| Expr::Column(column).alias(internal(at)));
        let builder = LogicalPlanBuilder::from(plan).project(numbered);
        let kept = self.called_once(builder.map_err(from_datafusion)?, &columns, internal)?;
        let named = (kept.schema().columns().into_iter().zip(schema.columns()))
            .map(|(kept, own)| Expr::Column(kept).alias_qualified(own.relation, own.name));
        (kept.project(named).and_then(|it| it.build())).map_err(from_datafusion)
    }

    /// The columns of a function of any kind, and whether they are sets.
    fn function_columns(
        &mut self,
        function: &ast::ObjectName,
        arguments: &[ast::FunctionArg],
        alias: Option<&ast::TableAlias>,
        site: &Site<'_>,
    ) -> Result<(SetColumns, bool)> {
        if let Some(form) = syntax::sql_json::Form::in_from(function, arguments) {
            return Ok(match form.kind {
                syntax::sql_json::Kind::Table => {
                    (vec![(None, self.json_table(&form, site)?)], true)
                }
                _ => (vec![(None, self.json_form(None, &form, site)?)], false),
            });
        }
        if let Some(table) = syntax::xml_table::XmlTable::of(function, arguments) {
            return Ok((vec![(None, self.xml_table(&table, site)?)], true));
        }
        if let Some(query) = super::locking_calls::subquery_of(function, arguments) {
            return Ok((self.locking_call(query, site)?, true));
        }
        if let Some(found) = self.routine_in_from(function, arguments, alias, site)? {
            return Ok(found);
        }
        if let Some((value, is_set)) = self.variadic_value(function, arguments, site)? {
            return Ok((vec![(None, value)], is_set));
        }
        if super::names::object_name(function) == ["phantom", "changes"] {
            return self.built_in_columns("phantom.changes", arguments, alias, site);
        }
        match self.extension_call(function, arguments, site)? {
            Some((value, is_set)) => Ok((vec![(None, value)], is_set)),
            None => {
                let ordered = self.arguments_in_order(function, arguments, site)?;
                let name = super::names::function_label(function);
                self.built_in_columns(&name, ordered.as_deref().unwrap_or(arguments), alias, site)
            }
        }
    }

    /// The columns of several functions side by side, all as sets.
    fn rows_from(&mut self, calls: &[ast::FunctionArg], site: &Site<'_>) -> Result<SetColumns> {
        let mut all = SetColumns::new();
        for call in calls {
            let (call, definitions) = call_in_rows_from(call)?;
            let (function, arguments) = (&call.name, super::routine_calls::arguments_of(call));
            let (columns, is_set) =
                self.function_columns(function, arguments, definitions.as_ref(), site)?;
            let is_alone = calls.len() == 1 && columns.len() == 1;
            for (name, mut value) in columns {
                if !is_set {
                    value = self.settle(value)?;
                    if value.ty.is_array() {
                        return Err(Error::unsupported(
                            "a function that returns one array within ROWS FROM",
                        ));
                    }
                    let element = value.ty.clone();
                    value = self.make_array(vec![value], element)?;
                }
                let label = (!is_alone).then(|| super::names::function_label(function));
                all.push((name.or(label), value));
            }
        }
        Ok(all)
    }

    /// The columns of a built-in function, and whether they are sets.
    fn built_in_columns(
        &mut self,
        name: &str,
        arguments: &[ast::FunctionArg],
        alias: Option<&ast::TableAlias>,
        site: &Site<'_>,
    ) -> Result<(SetColumns, bool)> {
        let mut bound = Vec::new();
        for argument in plain_arguments(arguments)? {
            bound.extend(Some(self.expr(argument, site)?).filter(|it| !it.stands_for_output()));
        }
        let returns_set = super::set_functions::is_set_returning(name)
            || matches!(name, "json_to_recordset" | "jsonb_to_recordset");
        let values = match self.record_columns(name, &mut bound, alias)? {
            Some(values) => values,
            None if returns_set => self.set_columns(name, bound)?,
            None => vec![(None, self.special_or_call(name, bound)?)],
        };
        Ok((values, returns_set))
    }

    /// The columns of `json_to_recordset` and its kin, which the alias defines: `AS t (a int, b text)`.
    fn record_columns(
        &mut self,
        name: &str,
        arguments: &mut Vec<Typed>,
        alias: Option<&ast::TableAlias>,
    ) -> Result<Option<SetColumns>> {
        let is_untyped = match &arguments[..] {
            [_] => super::set_functions::is_record_function(name),
            [base, _] if base.ty == SqlType::Record => {
                matches!(
                    name,
                    "json_populate_record"
                        | "jsonb_populate_record"
                        | "json_populate_recordset"
                        | "jsonb_populate_recordset"
                ) && super::binder::constant(base) == Some(Datum::Null)
            }
            _ => false,
        };
        if !is_untyped {
            return Ok(None);
        }
        let definitions = alias.map_or(&[][..], |alias| alias.columns.as_slice());
        if definitions.is_empty() || definitions.iter().any(|c| c.data_type.is_none()) {
            return Err(Error::syntax(
                "a column definition list is required for functions returning \"record\"",
            ));
        }
        let mut fields = Vec::with_capacity(definitions.len());
        for definition in definitions {
            if let Some(data_type) = &definition.data_type {
                fields.push((fold(&definition.name), self.planner.sql_type(data_type)?));
            }
        }
        let ty = SqlType::Composite(types::CompositeType::anonymous(fields));
        let base = Typed::new(super::binder::literal(&Datum::Null, &ty)?, ty);
        let filled = self.populate(name, vec![base, arguments.remove(arguments.len() - 1)])?;
        let declared = Vec::from_iter(definitions.iter().filter_map(|it| it.data_type.as_ref()));
        Ok(Some(vec![(
            None,
            self.with_declared_fields(filled, &declared)?,
        )]))
    }

    /// Replaces those of a function's columns that are records by their fields. They are the plan's last columns.
    fn spread_records(
        &mut self,
        builder: LogicalPlanBuilder,
        columns: &mut Vec<(String, SqlType)>,
        internal: impl Fn(usize) -> String,
    ) -> Result<LogicalPlanBuilder> {
        let mut exprs: Vec<Expr> = builder
            .schema()
            .columns()
            .into_iter()
            .map(Expr::Column)
            .collect();
        let own = exprs.split_off(exprs.len() - columns.len());
        for (expr, (name, ty)) in own.into_iter().zip(std::mem::take(columns)) {
            let value = Typed::new(expr, ty);
            let fields = match &value.ty {
                SqlType::Composite(row) => {
                    self.note_opened(row, true);
                    self.fields(&value)?
                }
                _ => vec![(name, value)],
            };
            for (name, field) in fields {
                exprs.push(field.expr.alias(internal(columns.len())));
                columns.push((name, field.ty));
            }
        }
        builder.project(exprs).map_err(from_datafusion)
    }
}

/// With its column definition list as an alias, where a function outside of ROWS FROM has it.
fn call_in_rows_from(item: &ast::FunctionArg) -> Result<(&ast::Function, Option<ast::TableAlias>)> {
    let refusal = || Error::unsupported(format!("{item} within ROWS FROM"));
    let ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(whole)) = item else {
        return Err(refusal());
    };
    let (call, columns) = syntax::defined_call(whole).unzip();
    let ast::Expr::Function(call) = call.unwrap_or(whole) else {
        return Err(refusal());
    };
    let alias = columns.map(|columns| ast::TableAlias {
        explicit: true,
        name: ast::Ident::new("record"),
        columns,
        at: None,
    });
    Ok((call, alias))
}

/// What an Unnest step takes apart, without the calls that only DataFusion needs around it.
pub(crate) fn bare_set(set: &Expr) -> &Expr {
    let is_around = |it: &FunctionUdf| {
        it.function.callee.is_none() && [UNLESS_EMPTY, ONCE].contains(&it.function.name)
    };
    match set {
        Expr::Alias(alias) => bare_set(&alias.expr),
        Expr::ScalarFunction(call)
            if call.name() == super::array_forms::NAME
                || FunctionUdf::of(&call.func).is_some_and(is_around) =>
        {
            bare_set(&call.args[0])
        }
        _ => set,
    }
}

/// NULL for an array without elements, which Unnest keeps as a row when it is told to.
fn unless_empty(array: Typed) -> Typed {
    use crate::functions::{ArgType, ReturnType, ScalarFunction, Volatility};
    let function = ScalarFunction {
        name: UNLESS_EMPTY,
        arguments: vec![ArgType::AnyArray],
        variadic: false,
        returns: ReturnType::SameAs(0),
        volatility: Volatility::Immutable,
        strict: true,
        evaluate: |_, arguments| match arguments {
            [Datum::Array(array)] if array.elements.is_empty() => Ok(Datum::Null),
            [array] => Ok(array.clone()),
            _ => Ok(Datum::Null),
        },
        kernel: None,
        formula: None,
        callee: None,
    };
    let ty = array.ty;
    let call = FunctionUdf::new(Arc::new(function), vec![ty.clone()], ty.clone());
    Typed::new(call.call(vec![array.expr]), ty)
}

/// Whether it is the function of [`ordinals`].
pub(crate) fn is_ordinality(function: &crate::functions::ScalarFunction) -> bool {
    function.name == ORDINALITY && function.callee.is_none()
}

/// `{1, …, n}` for arrays of which the longest has n elements.
fn ordinals(arrays: &[Typed]) -> Expr {
    use crate::functions::{ArgType, ReturnType, ScalarFunction, Volatility};
    let function = ScalarFunction {
        name: ORDINALITY,
        arguments: vec![ArgType::AnyArray; arrays.len()],
        variadic: false,
        returns: ReturnType::Exact(SqlType::Array(Box::new(SqlType::Int8))),
        volatility: Volatility::Immutable,
        // A NULL is as an array without elements.
        strict: false,
        evaluate: |_, arguments| {
            let length = |argument: &Datum| match argument {
                Datum::Array(array) => array.elements.len() as i64,
                _ => 0,
            };
            let longest = arguments.iter().map(length).max().unwrap_or(0);
            let numbers = (1..=longest).map(Datum::Int8).collect();
            Ok(Datum::Array(Arc::new(types::Array::from_elements(
                SqlType::Int8,
                numbers,
            ))))
        },
        kernel: None,
        formula: None,
        callee: None,
    };
    let ty = SqlType::Array(Box::new(SqlType::Int8));
    let types = arrays.iter().map(|array| array.ty.clone()).collect();
    let values = arrays.iter().map(|array| array.expr.clone()).collect();
    to_unnest(
        FunctionUdf::new(Arc::new(function), types, ty.clone()).call(values),
        &ty,
    )
}

pub(super) fn plain_arguments(arguments: &[ast::FunctionArg]) -> Result<Vec<&ast::Expr>> {
    arguments
        .iter()
        .map(|argument| match argument {
            ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr)) => Ok(expr),
            _ => Err(Error::unsupported("named arguments")),
        })
        .collect()
}
