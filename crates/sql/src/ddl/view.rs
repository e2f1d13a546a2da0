//! CREATE VIEW.
//!
//! A view keeps its query as text, in which every relation is qualified by its schema: later changes
//! of the search path do not change what it means. `*` stands there as the columns that the relations
//! have now, but for a join by USING. Columns that are added later are hidden from the query ([`View::known_columns`]).

use super::common_names::CommonNames;
use super::context::{DdlContext, is_built_in_schema, wrong_kind};
use super::names::{ident, object_name, quote_ident};
use crate::catalog::Relation;
use crate::catalog::descriptor::*;
use crate::catalog::store::{self, NameKind};
use crate::query::later::OpenedRows;
use crate::query::names::function_label;
use crate::query::type_names::kept_id;
use sqlparser::ast::{
    self, Ident, ObjectName, ObjectNamePart, Query, SelectItem, SelectItemQualifiedWildcardKind,
    VisitMut, VisitorMut,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use types::{Error, Result, SqlState, SqlType};

pub(super) async fn create_view(
    d: &mut DdlContext<'_>,
    create: &ast::CreateView,
) -> Result<&'static str> {
    let (schema, name) = object_name(d, &create.name)?;
    let (mut query, depends_on) = bind_relations(d, &*create.query)?;
    let found = match d.analyser.query(d.catalog, &query) {
        Err(error) if error.state == SqlState::FEATURE_NOT_SUPPORTED => {
            super::routine::kept_calls::write_out_calls(d, &mut query)?;
            d.analyser.query(d.catalog, &query)?
        }
        found => found?,
    };
    let (used_columns, opened) = d.analyser.columns_of_query(d.catalog, &query)?;
    if !opened.calls.is_empty() {
        visited(d, &mut query, &opened, false)?;
    }
    let mut query = super::time_literals::fixed(d, &query, |it| d.analyser.query(d.catalog, it));
    crate::cancel::check()?;
    let mut read = depends_on.iter().filter_map(|oid| d.catalog.relation(*oid));
    let reads_temporary = read.any(|relation| d.catalog.is_temporary_schema(relation.schema()));
    if reads_temporary && create.materialized {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "materialized views must not use temporary tables or views",
        ));
    }
    if reads_temporary && !create.temporary {
        d.notice(format!("view \"{name}\" will be a temporary view"));
    }
    let schema = d
        .relation_schema(schema.as_deref(), create.temporary || reads_temporary)
        .await?;
    let own_names: Vec<String> = found.iter().map(|column| column.name.clone()).collect();
    if create.columns.len() > found.len() {
        return Err(Error::syntax(
            "CREATE VIEW specifies more column names than columns",
        ));
    }
    let domains = found
        .iter()
        .enumerate()
        .filter_map(|(at, column)| Some((at, column.domain?)))
        .collect();
    if create.materialized && found.iter().any(|it| it.domain.is_some()) {
        d.notice("domains are not kept in a materialized view: its columns have the base types");
    }
    let origins = (found.iter().enumerate())
        .filter(|(_, column)| column.table != 0)
        .map(|(at, column)| (at, (column.table, column.attribute)))
        .collect();
    let mut columns: Vec<(String, SqlType)> = Vec::with_capacity(found.len());
    for (at, column) in found.into_iter().enumerate() {
        let name = match create.columns.get(at) {
            Some(given) => ident(&given.name),
            None => column.name,
        };
        let sql_type = match column.sql_type {
            SqlType::Unknown => SqlType::Text,
            known => known,
        };
        if columns.iter().any(|(other, _)| *other == name) {
            return Err(Error::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{name}\" specified more than once"),
            ));
        }
        columns.push((name, sql_type));
    }
    let names: Vec<String> = columns.iter().map(|(name, _)| name.clone()).collect();
    super::view_text::name_columns(&mut query, &own_names, &names)?;
    let mut known = opened.relations;
    known.extend(&depends_on);
    let columns_of = |oid: &ObjectId| match d.catalog.table(*oid) {
        Some(table) => Some((*oid, table.columns.len())),
        None => Some((*oid, d.catalog.view(*oid)?.columns.len())),
    };
    let known_columns = known.iter().filter_map(columns_of).collect();
    for oid in &known {
        if d.catalog.table(*oid).is_some() {
            d.hold_table(*oid).await?;
        }
    }
    let grouped_by_keys = keys_needed(d, &query, &depends_on);
    let old = match d.catalog.relation_in(schema.oid, &name) {
        None => None,
        Some(_) if create.if_not_exists => {
            d.notice_of(
                SqlState::DUPLICATE_TABLE,
                format!("relation \"{name}\" already exists, skipping"),
            );
            return Ok("CREATE VIEW");
        }
        Some(_) if !create.or_replace => {
            return Err(store::name_taken(NameKind::Relation, &name));
        }
        Some(Relation::View(old)) => Some(d.lock_view(old.oid).await?),
        Some(_) => return Err(wrong_kind(&name, "a view")),
    };
    let mut view = match old {
        Some(old) => {
            d.must_own(old.owner, "view", &name)?;
            check_replacement(d, &old, &columns)?;
            let mut changed = (*old).clone();
            changed.version += 1;
            changed.columns = columns;
            changed.domains = domains;
            changed.origins = origins;
            changed.query = query.to_string();
            changed.depends_on = depends_on;
            changed.grouped_by_keys = grouped_by_keys;
            changed.used_columns = used_columns;
            changed.known_columns = known_columns;
            changed
        }
        None => {
            let oid = d.object_id_in(schema.oid).await?;
            d.claim_name(NameKind::Relation, schema.oid, &name, oid)
                .await?;
            View {
                oid,
                database: d.database,
                schema: schema.oid,
                name,
                owner: d.owner(),
                grants: Default::default(),
                options: Vec::new(),
                version: 1,
                columns,
                domains,
                defaults: BTreeMap::new(),
                origins,
                query: query.to_string(),
                depends_on,
                known_columns,
                grouped_by_keys,
                used_columns,
                comment: None,
                rule_comment: None,
                column_comments: BTreeMap::new(),
                triggers: Vec::new(),
                rules: Vec::new(),
            }
        }
    };
    match create.materialized {
        true => super::materialized::create(d, create, view).await?,
        false => {
            view.options = super::create_table::table_options(&create.options)?;
            check_options(d, &view)?;
            d.put(Descriptor::View(view))?;
        }
    }
    Ok("CREATE VIEW")
}

/// SET DEFAULT, or without a value DROP DEFAULT.
pub(super) async fn set_default(
    d: &mut DdlContext<'_>,
    view: ObjectId,
    column: &str,
    value: Option<&ast::Expr>,
) -> Result<()> {
    let mut view = (*d.lock_view(view).await?).clone();
    let position = view.columns.iter().position(|(name, _)| name == column);
    let position = position.ok_or_else(|| super::names::no_column(&view.name, column))?;
    let text = value.map(|it| super::create_table::default_text(d, &view.column(position), it));
    match text.transpose()?.flatten() {
        Some(text) => view.defaults.insert(position, text),
        None => view.defaults.remove(&position),
    };
    view.version += 1;
    d.put(Descriptor::View(view))
}

pub(super) fn check_options(d: &DdlContext<'_>, view: &View) -> Result<()> {
    for (name, value) in &view.options {
        let message = match name.as_str() {
            "check_option"
                if !matches!(view.check_option().as_deref(), Some("LOCAL" | "CASCADED")) =>
            {
                format!("invalid value for enum option \"{name}\": {value}")
            }
            "check_option"
                if crate::dml::updatable::updatable_columns(d.catalog, view).contains(&true) =>
            {
                continue;
            }
            "check_option" => {
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "WITH CHECK OPTION is supported only on automatically updatable views",
                ));
            }
            "security_invoker" | "security_barrier" => {
                match crate::session::settings_units::boolean(&value.to_lowercase()) {
                    Some(_) => continue,
                    None => format!("invalid value for boolean option \"{name}\": {value}"),
                }
            }
            _ => format!("unrecognized parameter \"{name}\""),
        };
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(())
}

/// A view may only grow at its end (42P16).
fn check_replacement(d: &DdlContext<'_>, old: &View, columns: &[(String, SqlType)]) -> Result<()> {
    let refuse = |message: String| Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
    if columns.len() < old.columns.len() {
        return refuse("cannot drop columns from view".into());
    }
    // An earlier version may have stored other modifiers for the same query.
    let present = std::cell::LazyCell::new(|| {
        let query = crate::query::select::parse_query(&old.query);
        (query.and_then(|it| d.analyser.query(d.catalog, &it))).unwrap_or_default()
    });
    for (at, ((old_name, old_type), (name, sql_type))) in
        old.columns.iter().zip(columns).enumerate()
    {
        if old_name != name {
            return refuse(format!(
                "cannot change name of view column \"{old_name}\" to \"{name}\""
            ));
        }
        let is_as_before = || {
            old_type.same_base(sql_type)
                && present.get(at).is_some_and(|it| it.sql_type == *sql_type)
        };
        if old_type != sql_type && !is_as_before() {
            return refuse(format!(
                "cannot change data type of view column \"{name}\" from {} to {}",
                old_type.name(),
                sql_type.name()
            ));
        }
    }
    Ok(())
}

/// Qualifies every relation by its schema, and tells which there are.
struct Binder<'a, 'b> {
    d: &'a DdlContext<'b>,
    /// Names of common table expressions: they hide relations.
    hidden: CommonNames,
    /// The next relation is that which a statement changes, which nothing hides.
    is_at_target: bool,
    found: BTreeSet<ObjectId>,
    /// Tells the columns of functions, once the query has been analysed.
    opened: &'a OpenedRows,
    /// The query is run once, or is in a routine's body.
    may_change_rows: bool,
}

impl VisitorMut for Binder<'_, '_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.hidden.enter(query);
        if syntax::changes_rows(query) && !self.may_change_rows {
            return ControlFlow::Break(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "views must not contain data-modifying statements in WITH",
            ));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.hidden.leave();
        ControlFlow::Continue(())
    }

    fn pre_visit_statement(&mut self, statement: &mut ast::Statement) -> ControlFlow<Error> {
        use ast::Statement as S;
        self.is_at_target = matches!(
            statement,
            S::Insert(_) | S::Update(_) | S::Delete(_) | S::Merge(_)
        );
        ControlFlow::Continue(())
    }

    /// A relation that is renamed gets an alias, so `schema.table.column` loses its schema. A table or sequence that a constant names gets its own.
    fn pre_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Error> {
        syntax::qualifiers::replace(expr, |path| match *path {
            [schema, table] => {
                let found = self.d.resolve(Some(&ident(schema)), &ident(table));
                found.map(|_| table.clone())
            }
            _ => None,
        });
        if let ast::Expr::Function(call) = expr
            && let ast::FunctionArguments::List(list) = &mut call.args
        {
            super::sequence::cast_relation_argument(self.d, &call.name, &mut list.args);
        }
        super::sequence::rename_in_constant(expr, |schema, name| {
            let found = self.d.resolve(schema, name)?;
            if !matches!(found, Relation::Sequence(_) | Relation::Table(_)) {
                return None;
            }
            self.found.insert(found.oid());
            let schema = self.d.catalog.schema(found.schema())?;
            Some([schema.name.clone(), name.to_owned()])
        });
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Error> {
        let star = |item: &SelectItem| {
            matches!(
                item,
                SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)
            )
        };
        if select.projection.iter().any(star)
            && let Some(sources) = self.sources(&select.from)
        {
            select.projection = std::mem::take(&mut select.projection)
                .into_iter()
                .flat_map(|item| expanded(item, &sources))
                .collect();
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<Error> {
        match factor {
            ast::TableFactor::Table {
                name,
                args: Some(ast::TableFunctionArgs { args, .. }),
                ..
            }
            | ast::TableFactor::Function { name, args, .. } => {
                super::sequence::cast_relation_argument(self.d, name, args)
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, relation: &mut ObjectName) -> ControlFlow<Error> {
        let (schema, name) = match object_name(self.d, relation) {
            Ok(found) => found,
            Err(error) => return ControlFlow::Break(error),
        };
        let is_target = std::mem::take(&mut self.is_at_target);
        if schema.is_none() && !is_target && self.hidden.contains(&name) {
            return ControlFlow::Continue(());
        }
        if schema.as_deref().is_some_and(is_built_in_schema) {
            return ControlFlow::Continue(());
        }
        let Some(found) = self.d.resolve(schema.as_deref(), &name) else {
            // A built-in relation, or one that the analyser will miss.
            return ControlFlow::Continue(());
        };
        self.found.insert(found.oid());
        if let Some(schema) = self.d.catalog.schema(found.schema()) {
            let parts = [quoted_ident(&schema.name), quoted_ident(&name)];
            *relation = syntax::relation_name(parts, syntax::is_only(relation));
        }
        ControlFlow::Continue(())
    }
}

pub(super) fn quoted_ident(name: &str) -> Ident {
    if quote_ident(name) == name {
        Ident::new(name)
    } else {
        Ident::with_quote('"', name)
    }
}

/// An item of FROM: the name it goes by, and the columns of a relation that may grow.
struct FromSource {
    name: Ident,
    columns: Option<Vec<Ident>>,
}

impl Binder<'_, '_> {
    /// `None` if `*` means something else than the items' columns one after another.
    fn sources(&self, from: &[ast::TableWithJoins]) -> Option<Vec<FromSource>> {
        let mut sources = Vec::new();
        for item in from {
            sources.push(self.source(&item.relation)?);
            for join in &item.joins {
                if joins_by_name(&join.join_operator) {
                    return None;
                }
                sources.push(self.source(&join.relation)?);
            }
        }
        Some(sources)
    }

    fn source(&self, factor: &ast::TableFactor) -> Option<FromSource> {
        let (name, alias, columns) = match factor {
            ast::TableFactor::Table {
                name, alias, args, ..
            } => {
                let columns = match args {
                    None => self.columns(name),
                    Some(_) => self.columns_of_call(factor),
                };
                let last = match name.0.last() {
                    // In a body it has its routine's id already.
                    Some(ObjectNamePart::Identifier(last)) if kept_id(&last.value).is_some() => {
                        Some(quoted_ident(&function_label(name)))
                    }
                    Some(ObjectNamePart::Identifier(last)) => Some(last.clone()),
                    _ => None,
                };
                (last, alias, columns)
            }
            ast::TableFactor::Derived { alias, .. } => (None, alias, None),
            ast::TableFactor::Function { alias, .. } | ast::TableFactor::UNNEST { alias, .. } => {
                (None, alias, Some(self.columns_of_call(factor)?))
            }
            _ => return None,
        };
        let Some(alias) = alias else {
            // JSON_TABLE and its kin have a name that no text can use, and so has ROWS FROM.
            let name = name.filter(|it| {
                !it.value.starts_with(syntax::MARK) && it.value != syntax::ROWS_FROM
            })?;
            return Some(FromSource { name, columns });
        };
        let columns = columns.map(|mut columns| {
            for (column, given) in columns.iter_mut().zip(&alias.columns) {
                *column = given.name.clone();
            }
            columns
        });
        Some(FromSource {
            name: alias.name.clone(),
            columns,
        })
    }

    /// Those of a function that gives rows of a relation, if their names tell them apart.
    fn columns_of_call(&self, factor: &ast::TableFactor) -> Option<Vec<Ident>> {
        let calls = Some(&self.opened.calls).filter(|it| !it.is_empty())?;
        let names = &calls.get(&factor.to_string())?.as_ref()?.columns;
        let are_distinct = BTreeSet::from_iter(names).len() == names.len();
        are_distinct.then(|| names.iter().map(|it| quoted_ident(it)).collect())
    }

    /// The columns of a table or view; those of other relations never change.
    fn columns(&self, name: &ObjectName) -> Option<Vec<Ident>> {
        let (schema, name) = object_name(self.d, name).ok()?;
        if schema.is_none() && self.hidden.contains(&name) {
            return None;
        }
        match self.d.resolve(schema.as_deref(), &name)? {
            Relation::Table(table) => Some(
                table
                    .shown_columns()
                    .map(|(_, column)| quoted_ident(&column.name))
                    .collect(),
            ),
            Relation::View(view) => Some(
                view.columns
                    .iter()
                    .map(|(name, _)| quoted_ident(name))
                    .collect(),
            ),
            _ => None,
        }
    }
}

/// Joins that show a column of both sides once.
fn joins_by_name(operator: &ast::JoinOperator) -> bool {
    !matches!(
        constraint_of(operator),
        Some(ast::JoinConstraint::On(_) | ast::JoinConstraint::None)
    )
}

pub(super) fn constraint_of(operator: &ast::JoinOperator) -> Option<&ast::JoinConstraint> {
    use ast::JoinOperator as J;
    match operator {
        J::Join(on)
        | J::Inner(on)
        | J::Left(on)
        | J::LeftOuter(on)
        | J::Right(on)
        | J::RightOuter(on)
        | J::FullOuter(on)
        | J::CrossJoin(on) => Some(on),
        _ => None,
    }
}

fn expanded(item: SelectItem, sources: &[FromSource]) -> Vec<SelectItem> {
    match &item {
        SelectItem::Wildcard(_) => sources.iter().flat_map(all_columns).collect(),
        SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
            let wanted = match name.0.last() {
                Some(ObjectNamePart::Identifier(last)) => ident(last),
                _ => return vec![item],
            };
            match sources.iter().find(|source| ident(&source.name) == wanted) {
                Some(source) => all_columns(source),
                None => vec![item],
            }
        }
        _ => vec![item],
    }
}

fn all_columns(source: &FromSource) -> Vec<SelectItem> {
    let Some(columns) = &source.columns else {
        let name = ObjectName(vec![ObjectNamePart::Identifier(source.name.clone())]);
        return vec![SelectItem::QualifiedWildcard(
            SelectItemQualifiedWildcardKind::ObjectName(name),
            Default::default(),
        )];
    };
    columns
        .iter()
        .map(|column| {
            let path = vec![source.name.clone(), column.clone()];
            SelectItem::UnnamedExpr(ast::Expr::CompoundIdentifier(path))
        })
        .collect()
}

pub(super) fn bind_relations<T: VisitMut + Clone>(
    d: &DdlContext<'_>,
    query: &T,
) -> Result<(T, Vec<ObjectId>)> {
    bound(d, query, false)
}

/// [`bind_relations`] that may take changes with WITH.
pub(super) fn bound<T: VisitMut + Clone>(
    d: &DdlContext<'_>,
    query: &T,
    may_change_rows: bool,
) -> Result<(T, Vec<ObjectId>)> {
    let mut bound = query.clone();
    syntax::alias_hidden(&mut bound, &|name| {
        let schema = d.catalog.schema(d.resolve(None, name)?.schema())?;
        Some(schema.name.clone())
    });
    let found = visited(d, &mut bound, &OpenedRows::default(), may_change_rows)?;
    Ok((bound, found))
}

/// Returns the relations that it names.
fn visited<T: VisitMut>(
    d: &DdlContext<'_>,
    query: &mut T,
    opened: &OpenedRows,
    may_change_rows: bool,
) -> Result<Vec<ObjectId>> {
    let mut binder = Binder {
        d,
        hidden: CommonNames::default(),
        is_at_target: false,
        found: BTreeSet::new(),
        opened,
        may_change_rows,
    };
    match syntax::walk::visit_mut(query, &mut binder) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(binder.found.into_iter().collect()),
    }
}

/// The query with the schemas of its relations, so that it means the same after another relation has got one of their names.
pub(crate) fn qualified(d: &DdlContext<'_>, query: &Query) -> Result<Query> {
    Ok(bound(d, query, true)?.0)
}

/// The tables without whose primary key the query would be refused.
fn keys_needed(d: &DdlContext<'_>, query: &Query, relations: &[ObjectId]) -> Vec<ObjectId> {
    let fails_without = |relations: &[ObjectId]| {
        let mut catalog = Arc::clone(d.catalog);
        let tables = relations.iter().filter_map(|oid| d.catalog.table(*oid));
        for table in tables.filter(|table| table.primary_key.is_some()) {
            Arc::make_mut(&mut catalog).put(Descriptor::Table(Table {
                primary_key: None,
                ..(**table).clone()
            }));
        }
        !Arc::ptr_eq(&catalog, d.catalog) && d.analyser.query(&catalog, query).is_err()
    };
    match fails_without(relations) {
        true => relations
            .iter()
            .copied()
            .filter(|oid| fails_without(&[*oid]))
            .collect(),
        false => Vec::new(),
    }
}
