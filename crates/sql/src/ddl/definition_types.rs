//! Types that users made, in the expressions and queries that definitions keep as text.
//!
//! They are given their object ids there ([`crate::query::type_names`]), so that ALTER TYPE and another search path
//! leave the texts alone. Only a label's new name has to be put into them ([`Relabel`]).

use super::DdlContext;
use crate::catalog::descriptor::ObjectId;
use crate::query::names::object_name;
use crate::query::type_calls::called_type;
use crate::query::type_names::{kept_name, sql_type};
use sqlparser::ast::{
    ArrayElemTypeDef, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments,
    Ident, ObjectName, ObjectNamePart, Statement, TableFactor, TypedString, VisitMut, VisitorMut,
};
use std::convert::Infallible;
use std::ops::ControlFlow;
use syntax::{ColumnChange, TableChange};
use types::enumeration::PROBE;
use types::packed::regconfig::REGCONFIG;
use types::{Datum, FormatContext, Result, SqlType};

/// A statement whose expressions may be kept, with its types bound; `None` if there is nothing to bind.
pub(super) fn bound(d: &DdlContext<'_>, statement: &Statement) -> Option<Statement> {
    let keeps = matches!(
        statement,
        Statement::CreateTable(_)
            | Statement::AlterTable(_)
            | Statement::CreateIndex(_)
            | Statement::CreateView(_)
    );
    if !keeps {
        return None;
    }
    let mut bound = statement.clone();
    let _ = syntax::walk::visit_mut(&mut bound, &mut Binder { d });
    Some(bound)
}

/// The same for the actions of an ALTER.
pub(super) fn bound_changes(d: &DdlContext<'_>, changes: &[TableChange]) -> Vec<TableChange> {
    let mut bound = changes.to_vec();
    for change in &mut bound {
        let _ = match change {
            TableChange::Known(operation) => syntax::walk::visit_mut(operation, &mut Binder { d }),
            TableChange::Column(_, ColumnChange::SetExpression(expr)) => {
                syntax::walk::visit_mut(expr, &mut Binder { d })
            }
            _ => continue,
        };
    }
    bound
}

/// The same for a condition, a default or a body.
pub(super) fn bind_expression(d: &DdlContext<'_>, expr: &mut impl VisitMut) {
    let _ = syntax::walk::visit_mut(expr, &mut Binder { d });
}

/// An expression that a definition keeps, with its types bound.
pub(super) fn bound_expression(d: &DdlContext<'_>, expr: &Expr) -> Expr {
    let mut bound = expr.clone();
    bind_expression(d, &mut bound);
    bound
}

/// The same for a literal that is assigned to this type.
pub(super) fn bind_literal(d: &DdlContext<'_>, literal: &mut Expr, to: &SqlType) {
    Binder { d }.bind_literal(literal, to);
}

struct Binder<'a, 'b> {
    d: &'a DdlContext<'b>,
}

impl VisitorMut for Binder<'_, '_> {
    type Break = Infallible;

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Infallible> {
        if let TableFactor::Table {
            name,
            args: Some(sqlparser::ast::TableFunctionArgs { args, .. }),
            alias,
            ..
        }
        | TableFactor::Function {
            name, args, alias, ..
        } = factor
        {
            alias
                .iter_mut()
                .for_each(|it| self.bind_columns(&mut it.columns));
            syntax::xml_table::change_types(name, args, |it| self.bind(it));
            self.bind_function(name);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        if let Some((call, mut columns)) = syntax::defined_call(expr) {
            self.bind_columns(&mut columns);
            *expr = syntax::with_definitions(call.clone(), &columns);
        }
        match expr {
            Expr::Cast {
                expr, data_type, ..
            } => {
                if let Ok(to) = sql_type(data_type) {
                    self.bind_literal(expr, &to);
                }
                self.bind(data_type)
            }
            Expr::Function(call) => {
                self.bind_configuration(call);
                self.bind_function(&mut call.name);
                self.bind_called_type(call)
            }
            Expr::TypedString(typed) => self.bind(&mut typed.data_type),
            Expr::Collate { collation, .. } => {
                if let Some(own) = super::collation::resolve(self.d, collation)
                    .ok()
                    .filter(|own| !own.is_built_in() && collation.0.len() < 3)
                {
                    let kept = kept_name(&own.name, own.oid);
                    *collation = vec![Ident::with_quote('"', kept.trim_matches('"'))].into();
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

impl Binder<'_, '_> {
    /// The types in a function's column definition list.
    fn bind_columns(&self, columns: &mut [sqlparser::ast::TableAliasColumnDef]) {
        let types = columns.iter_mut().flat_map(|it| &mut it.data_type);
        types.for_each(|it| self.bind(it));
    }

    /// The functions of text search that take a configuration have it first.
    fn bind_configuration(&self, call: &mut Function) {
        let least = match object_name(&call.name).last().map(String::as_str) {
            Some("json_to_tsvector" | "jsonb_to_tsvector" | "ts_headline") => 3,
            Some(
                "to_tsvector"
                | "to_tsquery"
                | "plainto_tsquery"
                | "phraseto_tsquery"
                | "websearch_to_tsquery",
            ) => 2,
            _ => return,
        };
        if let FunctionArguments::List(list) = &mut call.args
            && list.args.len() >= least
            && let FunctionArg::Unnamed(FunctionArgExpr::Expr(first)) = &mut list.args[0]
        {
            self.bind_literal(first, &REGCONFIG.sql_type());
        }
    }

    /// A literal that names a configuration or a dictionary which is not built in gets its object id.
    fn bind_literal(&self, literal: &mut Expr, to: &SqlType) {
        let (catalog, settings) = (&self.d.catalog, &self.d.statement.settings);
        let Expr::Value(value) = literal else {
            return;
        };
        let found = crate::query::literals::string_value(&value.value).and_then(|text| match to {
            SqlType::Regdictionary => catalog.resolve_dictionary(settings, text).ok(),
            _ if REGCONFIG.is(to) => catalog.resolve_config(settings, text).ok(),
            _ => None,
        });
        let name = found.and_then(|oid| {
            let own = catalog.lesser(oid).map(|it| &it.name);
            let name = own.or_else(|| Some(&catalog.extension(oid)?.name))?;
            Some(kept_name(&name.replace(['\'', '\\'], "_"), oid))
        });
        if let Some(name) = name {
            value.value = syntax::string_constant(name);
        }
    }

    /// A function of an extension gets the extension's object id, and the constructor of a range its type's, unless the name may mean a user's.
    fn bind_function(&self, name: &mut ObjectName) {
        let (d, path) = (self.d, &self.d.statement.settings.search_path);
        if let Some(found) = crate::query::extension_calls::find(d.catalog, d.database, path, name)
            && (name.0.len() > 1 || !found.is_overload())
            && !d.catalog.routines(d.database).any(|own| {
                own.name == found.name && (own.schema == found.schema || name.0.len() == 1)
            })
        {
            let kept = kept_name(&found.name, found.extension);
            *name = vec![Ident::with_quote('"', kept.trim_matches('"'))].into();
        } else if let Some(range) =
            crate::query::made_ranges::constructed(d.catalog, d.database, path, name)
            && d.catalog
                .routines(d.database)
                .all(|own| own.name != range.name)
        {
            let kept = kept_name(&range.name, range.oid);
            *name = vec![Ident::with_quote('"', kept.trim_matches('"'))].into();
        }
    }

    /// The same for a cast that is written as a call.
    fn bind_called_type(&self, call: &mut Function) {
        let (d, path) = (self.d, &self.d.statement.settings.search_path);
        if let Some((found, _)) = called_type(d.catalog, d.database, path, call)
            && d.catalog
                .routines_named(d.database, &found.name)
                .next()
                .is_none()
        {
            let kept = kept_name(&found.name, found.oid);
            call.name = vec![Ident::with_quote('"', kept.trim_matches('"'))].into();
        }
    }

    fn bind(&self, data_type: &mut DataType) {
        use ArrayElemTypeDef as E;
        if sql_type(data_type).is_ok() {
            return;
        }
        match data_type {
            DataType::Array(
                E::SquareBracket(inner, _) | E::AngleBracket(inner) | E::Parenthesis(inner),
            ) => self.bind(inner),
            DataType::Custom(name, modifiers) => {
                let parts = object_name(name);
                let (schema, name) = match parts.as_slice() {
                    [.., schema, name] => (Some(schema.as_str()), name),
                    [name] => (None, name),
                    [] => return,
                };
                let (catalog, path) = (&self.d.catalog, &self.d.statement.settings.search_path);
                let find = |name: &str| {
                    let found = catalog.resolve_type(self.d.database, path, schema, name)?;
                    let kept = kept_name(&found.name, found.oid);
                    let ident = Ident::with_quote('"', kept.trim_matches('"'));
                    let name = ObjectName(vec![ObjectNamePart::Identifier(ident)]);
                    Some(DataType::Custom(name, modifiers.clone()))
                };
                let array = |name: &str| {
                    let element = Box::new(find(name.strip_prefix('_')?)?);
                    Some(DataType::Array(E::SquareBracket(element, None)))
                };
                if let Some(found) = find(name).or_else(|| array(name)) {
                    *data_type = found;
                }
            }
            _ => {}
        }
    }
}

/// A new name for a label of an enum type.
#[derive(Clone, Copy)]
pub(super) struct Relabel<'a> {
    pub of: ObjectId,
    pub old: &'a str,
    pub new: &'a str,
}

impl Relabel<'_> {
    /// A definition's expression or query with the new name. Which of its string constants are values of the type, or arrays of
    /// them, the analyser tells: it refuses one that has [`PROBE`].
    pub fn within<T: VisitMut + Clone>(
        self,
        definition: &T,
        analyse: impl Fn(&T) -> Result<()>,
    ) -> Option<T> {
        self.in_parts(definition, |it, constant| constant.replace_in(it), analyse)
    }

    /// The same for a definition of several trees. `replace` shows each of them to the constant, in turn.
    pub fn in_parts<T: Clone>(
        self,
        definition: &T,
        replace: impl Fn(&mut T, &mut NthConstant<'_>),
        analyse: impl Fn(&T) -> Result<()>,
    ) -> Option<T> {
        let replace = |definition: &mut T, number, new| {
            let mut constant = NthConstant {
                before: Some(number),
                old: self.old,
                new,
            };
            replace(definition, &mut constant);
            constant.before.is_none()
        };
        let mut renamed = None;
        for number in 0.. {
            let mut probe = definition.clone();
            if !replace(&mut probe, number, PROBE) {
                break;
            }
            if analyse(&probe)
                .is_err_and(|error| error.fields.data_type == Some(self.of.to_string()))
            {
                renamed.get_or_insert_with(Vec::new).push(number);
            }
        }
        let mut changed = definition.clone();
        // From the last on, for each one that is replaced counts no more.
        for number in renamed?.into_iter().rev() {
            replace(&mut changed, number, self.new);
        }
        Some(changed)
    }

    /// The same for the text of an expression.
    pub fn in_text(self, text: &mut String, analyse: impl Fn(&Expr) -> Result<()>) -> Result<()> {
        if let Some(renamed) = self.within(&super::parse_expression(text)?, analyse) {
            *text = renamed.to_string();
        }
        Ok(())
    }

    /// Whether SQL text could have the label. Quotes and backslashes are written otherwise there.
    pub fn may_be_in(self, text: &str) -> bool {
        (self.old.split(['\'', '"', '\\'])).all(|part| text.contains(part))
    }
}

/// One of the string constants that have `old`, in which that is to be replaced.
pub(super) struct NthConstant<'a> {
    /// How many come before it in the trees that are left. `None`: it was found.
    before: Option<usize>,
    old: &'a str,
    new: &'a str,
}

impl NthConstant<'_> {
    pub fn replace_in<T: VisitMut>(&mut self, tree: &mut T) {
        let _ = syntax::walk::expressions_mut(tree, |part| {
            let Some(before) = self.before else {
                return ControlFlow::Break(());
            };
            if let Expr::Value(value) | Expr::TypedString(TypedString { value, .. }) = part
                && let Some(text) = crate::query::literals::string_value(&value.value)
                && let Some(text) = replaced(text, self.old, self.new)
            {
                self.before = before.checked_sub(1);
                if before == 0 {
                    value.value = syntax::string_constant(text);
                }
            }
            ControlFlow::Continue(())
        });
    }
}

/// `None`: the text is neither `old` nor an array with that element.
fn replaced(text: &str, old: &str, new: &str) -> Option<String> {
    if text == old {
        return Some(new.into());
    }
    let (texts, format) = (SqlType::array_of(SqlType::Text), FormatContext::default());
    let Datum::Array(array) = Datum::parse_text(text, &texts, &format).ok()? else {
        return None;
    };
    let (old, new) = (Datum::Text(old.into()), Datum::Text(new.into()));
    let renamed = || Datum::Array(array.replace(&old, &new).into()).to_text(&texts, &format);
    array.elements.contains(&old).then(renamed)
}
