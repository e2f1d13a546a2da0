//! Column lists and row filters of publications (PostgreSQL's manual, sections 29.4 and 29.5).

use crate::catalog::Catalog;
use crate::catalog::descriptor::{Descriptor, FIRST_USER_OBJECT_ID, ObjectId, Table};
use crate::catalog::publications::{Member, Publication, RowFilter};
use crate::catalog::xmin::refuse_system_name;
use crate::ddl::definition_types::bound_expression;
use crate::ddl::drop::Plan;
use crate::ddl::kept_expression::kept_text;
use crate::ddl::names::{ident, no_column};
use crate::ddl::routine::kept_calls::bound_over;
use crate::ddl::{DdlContext, has_subquery};
use crate::functions::Volatility;
use crate::pg_catalog::relations::schema_name;
use crate::query::Planner;
use crate::query::type_names::kept_id;
use sqlparser::ast::{Expr, Ident};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::lexer::{TokenKind, tokenize};
use syntax::publication as said;
use types::{Error, Result, SqlState, SqlType};

const NO_TYPES: &str = "User-defined types are not allowed.";
const NO_FUNCTIONS: &str = "User-defined or built-in mutable functions are not allowed.";

/// Gives a member what was written behind its table.
pub(super) fn define(
    d: &DdlContext<'_>,
    table: &Arc<Table>,
    member: &mut Member,
    columns: &[Ident],
    filter: Option<&Expr>,
) -> Result<()> {
    member.filter = filter.map(|it| row_filter(d, table, it)).transpose()?;
    member.columns = column_list(table, columns)?;
    Ok(())
}

/// Whether a member is to be added: not if its statement has named it already. `before`: the publication without that statement.
pub(super) fn admits(
    catalog: &Catalog,
    publication: &Publication,
    before: &Publication,
    new: &Member,
) -> Result<bool> {
    let has_list = |member: &&Member| !member.columns.is_empty();
    let Some(table) = catalog.table(new.object) else {
        if before.members.iter().any(|it| has_list(&it)) {
            let message = format!("cannot add schema to publication \"{}\"", publication.name);
            return Err(invalid(message).detail(
                "Schemas cannot be added if any tables that specify a column list are already part of the publication.",
            ));
        }
        let mut listed = publication.members.iter().filter(has_list);
        return match listed.find_map(|it| catalog.table(it.object)) {
            Some(table) => Err(list_beside_schema(catalog, publication, table)),
            None => Ok(!publication.names(new.object)),
        };
    };
    if let Some(first) = (publication.members.iter()).find(|it| it.object == new.object) {
        let what = match (&first.filter, &new.filter) {
            _ if !first.is_partial() && !new.is_partial() => return Ok(false),
            (None, None) => "column lists",
            _ => "WHERE clauses",
        };
        let message = format!(
            "conflicting or redundant {what} for table \"{}\"",
            table.name
        );
        return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
    }
    let is_schema = |member: &Member| catalog.schema(member.object).is_some();
    let hides_root = table.partitioning.is_some() && !publication.via_root;
    if new.filter.is_some() && hides_root {
        let message = format!(
            "cannot use publication WHERE clause for relation \"{}\"",
            table.name
        );
        return Err(invalid(message).detail(
            "WHERE clause cannot be used for a partitioned table when publish_via_partition_root is false.",
        ));
    }
    if has_list(&new) && publication.members.iter().any(is_schema) {
        return Err(list_beside_schema(catalog, publication, table));
    }
    if has_list(&new) && hides_root {
        return Err(no_list(catalog, publication, table).detail(
            "Column lists cannot be specified for partitioned tables when publish_via_partition_root is false.",
        ));
    }
    Ok(true)
}

/// Of a publication whose options were changed.
pub(super) fn check_options(catalog: &Catalog, publication: &Publication) -> Result<()> {
    let partial = publication.members.iter().filter(|it| it.is_partial());
    let mut tables = partial.filter_map(|it| Some((it, catalog.table(it.object)?)));
    let found = tables.find(|(_, table)| table.partitioning.is_some() && !publication.via_root);
    let Some((member, table)) = found else {
        return Ok(());
    };
    let what = match member.filter {
        Some(_) => "a WHERE clause",
        None => "a column list",
    };
    Err(invalid(format!(
        "cannot set parameter \"publish_via_partition_root\" to false for publication \"{}\"",
        publication.name
    ))
    .detail(format!(
        "The publication contains {what} for partitioned table \"{}\", which is not allowed when \"publish_via_partition_root\" is false.",
        table.name
    )))
}

pub(super) fn refuse_in_drop(member: &said::Member) -> Result<()> {
    match member {
        said::Member::Table { columns, .. } if !columns.is_empty() => Err(Error::syntax(
            "column list must not be specified in ALTER PUBLICATION ... DROP",
        )),
        said::Member::Table {
            filter: Some(_), ..
        } => Err(Error::syntax(
            "cannot use a WHERE clause when removing a table from a publication",
        )),
        _ => Ok(()),
    }
}

/// Before a column is dropped. With CASCADE its table leaves the publications that use it.
pub(in crate::ddl) async fn drop_column(
    d: &mut DdlContext<'_>,
    table: &Table,
    position: usize,
    what: &str,
    cascade: bool,
) -> Result<()> {
    let (mut plan, mut leaving) = (Plan::default(), Vec::<ObjectId>::new());
    for (publication, member) in users(d.catalog, table, position) {
        plan.add_dependent(described(publication, table), what);
        leaving.push(member.oid);
    }
    if leaving.is_empty() {
        return Ok(());
    }
    plan.execute(d, what, cascade).await?;
    let mut database = (*d.lock_lists().await?).clone();
    for publication in &mut database.publications {
        publication.members.retain(|it| !leaving.contains(&it.oid));
    }
    d.put(Descriptor::Database(database))
}

/// Before a column gets another type.
pub(in crate::ddl) fn refuse_new_type(
    catalog: &Catalog,
    table: &Table,
    position: usize,
) -> Result<()> {
    let Some((publication, _)) = users(catalog, table, position).next() else {
        return Ok(());
    };
    Err(Error::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        "cannot alter type of a column used by a publication WHERE clause",
    )
    .detail(format!(
        "{} depends on column \"{}\"",
        described(publication, table),
        table.columns[position].name
    )))
}

fn users<'c>(
    catalog: &'c Catalog,
    table: &'c Table,
    position: usize,
) -> impl Iterator<Item = (&'c Publication, &'c Member)> {
    let all = catalog.publications(table.database).iter();
    let members = all.flat_map(|own| own.members.iter().map(move |it| (own, it)));
    members.filter(move |(_, it)| it.object == table.oid && it.columns_used().contains(&position))
}

fn described(publication: &Publication, table: &Table) -> String {
    format!(
        "publication of table {} in publication {}",
        table.name, publication.name
    )
}

fn column_list(table: &Table, columns: &[Ident]) -> Result<Vec<usize>> {
    let mut positions = BTreeSet::new();
    for name in columns.iter().map(ident) {
        let refusal = |state, what: &str| {
            Error::new(
                state,
                format!("{what} column \"{name}\" in publication column list"),
            )
        };
        let unfit = SqlState::INVALID_COLUMN_REFERENCE;
        refuse_system_name(&name).map_err(|_| refusal(unfit, "cannot use system"))?;
        let position = table.column_position(&name);
        let position = position.ok_or_else(|| no_column(&table.name, &name))?;
        // As in PostgreSQL 15. A subscriber takes this server for one, and would leave the column out of its first copy.
        if table.columns[position].generated.is_some() {
            return Err(refusal(unfit, "cannot use generated"));
        }
        if !positions.insert(position) {
            return Err(refusal(SqlState::DUPLICATE_OBJECT, "duplicate"));
        }
    }
    Ok(Vec::from_iter(positions))
}

/// A stream evaluates it long after, in another role's session. So it must need nothing but the row.
fn row_filter(d: &DdlContext<'_>, table: &Arc<Table>, given: &Expr) -> Result<RowFilter> {
    if has_subquery(given) {
        return Err(unfit_filter(
            "Only columns, constants, built-in operators, built-in data types, built-in collations, and immutable built-in functions are allowed.",
        ));
    }
    let found = d.analyser.expression(d.catalog, Some(table), given, None)?;
    if !matches!(found.sql_type, SqlType::Bool | SqlType::Unknown) {
        let own = found.sql_type.bare_name();
        let message = format!("argument of PUBLICATION WHERE must be type boolean, not type {own}");
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let condition = kept_text(d, Some(table), &bound_expression(d, given), None);
    let tree = syntax::expression(&condition)?;
    let named = named_columns(d, table, &tree)?;
    if has_kept_id(&condition)? {
        return Err(unfit_filter(NO_TYPES));
    }
    let mut planner = d.analyser.planner_for(d.catalog)?;
    let settings = Arc::new(planner.settings.without_search_path());
    planner.settings = &settings;
    let schema = Planner::table_schema(table, &table.name)?;
    if found.volatility != Volatility::Immutable
        || bound_over(d, table, condition.clone())? != condition
        || (planner.scalar(&tree, &schema, None, &mut Vec::new())).is_err()
    {
        return Err(unfit_filter(NO_FUNCTIONS));
    }
    Ok(RowFilter { condition, named })
}

fn named_columns(d: &DdlContext<'_>, table: &Table, tree: &Expr) -> Result<Vec<(usize, String)>> {
    let mut named = BTreeSet::new();
    let walked = syntax::walk::expressions(tree, |part| {
        let name = match part {
            Expr::Identifier(name) => ident(name),
            Expr::CompoundIdentifier(_) => return ControlFlow::Break(NO_TYPES),
            _ => return ControlFlow::Continue(()),
        };
        // Else it is the whole row.
        let Some(position) = table.column_position(&name) else {
            return ControlFlow::Break(NO_TYPES);
        };
        let column = &table.columns[position];
        let extension = d
            .catalog
            .extension_of_type(d.database, column.sql_type.oid());
        if column.type_oid() >= FIRST_USER_OBJECT_ID || extension.is_some() {
            return ControlFlow::Break(NO_TYPES);
        }
        named.insert((position, name));
        ControlFlow::Continue(())
    });
    match walked {
        ControlFlow::Break(why) => Err(unfit_filter(why)),
        ControlFlow::Continue(()) => Ok(Vec::from_iter(named)),
    }
}

/// Whether a bound text names a type or a collation that a user made.
fn has_kept_id(text: &str) -> Result<bool> {
    let tokens = tokenize(text)?;
    let names = tokens.iter().filter(|it| it.kind == TokenKind::QuotedName);
    let mut ids = names.filter_map(|it| kept_id(it.text(text).trim_matches('"')));
    Ok(ids.any(|id| id >= FIRST_USER_OBJECT_ID))
}

fn unfit_filter(why: &str) -> Error {
    let message = "invalid publication WHERE expression";
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).detail(why)
}

fn no_list(catalog: &Catalog, publication: &Publication, table: &Table) -> Error {
    invalid(format!(
        "cannot use column list for relation \"{}.{}\" in publication \"{}\"",
        schema_name(catalog, table.schema),
        table.name,
        publication.name
    ))
}

fn list_beside_schema(catalog: &Catalog, publication: &Publication, table: &Table) -> Error {
    no_list(catalog, publication, table).detail(
        "Column lists cannot be specified in publications containing FOR TABLES IN SCHEMA elements.",
    )
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
