//! Composite types: `CREATE TYPE … AS (…)`, and the changes of their attributes.
//!
//! Stored records name their fields by attribute number, so no change rewrites a row. Keys and the texts of definitions have
//! fields by position or name; a change that would break one of those is refused.

use super::DdlContext;
use super::constraints::parse_expression;
use super::context::wrong_kind;
use super::create_table::column_type;
use super::names::{ident, no_column};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{Column, Descriptor, IndexKey, NamedType, ObjectId, Table};
use crate::catalog::row_types::of_columns;
use crate::query::type_names::mentions;
use sqlparser::ast::{ColumnDef, ObjectName};
use std::sync::Arc;
use syntax::AttributeChange;
use types::row::MAX_COLUMNS;
use types::{Error, Result, SqlState, SqlType};

/// Levels of types within a type, and its parts on all of them. Descriptors hold a copy of each part, as nested JSON.
const MAX_LEVELS: usize = 12;
const MAX_PARTS: usize = 10_000;

pub(super) async fn create(
    d: &mut DdlContext<'_>,
    name: &ObjectName,
    attributes: &[ColumnDef],
) -> Result<&'static str> {
    let mut named = super::named_type::begin(d, name).await?;
    for definition in attributes {
        let name = ident(&definition.name);
        if position(&named, &name).is_ok() {
            return Err(Error::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{name}\" specified more than once"),
            ));
        }
        named.attributes.push(part(d, &named, definition).await?);
    }
    check_size(d.catalog, &named)?;
    named.sql_type = type_of(&named, d.ids.object_id().await?);
    d.put(Descriptor::Type(named))?;
    Ok("CREATE TYPE")
}

/// The type that a descriptor's name and attributes make.
pub(super) fn type_of(named: &NamedType, array_oid: ObjectId) -> SqlType {
    SqlType::Composite(of_columns(
        named.oid,
        array_oid,
        &named.name,
        &named.attributes,
    ))
}

/// An attribute of a composite type, or the value of a domain.
pub(super) async fn part(
    d: &mut DdlContext<'_>,
    of: &NamedType,
    definition: &ColumnDef,
) -> Result<Column> {
    if of.attributes.len() >= MAX_COLUMNS {
        return Err(Error::new(
            SqlState::TOO_MANY_COLUMNS,
            format!("tables can have at most {MAX_COLUMNS} columns"),
        ));
    }
    let name = ident(&definition.name);
    let mut column = Column::new(&name, column_type(d, &name, &definition.data_type).await?);
    column.domain = d.domain(&definition.data_type).await?;
    super::row_type_columns::check_attribute(d.catalog, of, &column.sql_type)?;
    if column.sql_type.contains(of.oid) {
        let message = format!(
            "composite type {} cannot be made a member of itself",
            of.name
        );
        return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    column.sql_type = super::collation::of_column(d, column.sql_type, &definition.options)?;
    Ok(column)
}

/// 54000 for a type with too many others within it.
pub(super) fn check_size(catalog: &Catalog, named: &NamedType) -> Result<()> {
    let (mut todo, mut parts) = (vec![(named, 1)], 0);
    while let Some((own, level)) = todo.pop() {
        if level > MAX_LEVELS || parts > MAX_PARTS {
            return Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("type {} has too many nested types", named.name),
            ));
        }
        for part in own.parts() {
            parts += 1;
            todo.extend(
                catalog
                    .type_descriptor(&part.sql_type, part.domain)
                    .map(|inner| (inner, level + 1)),
            );
        }
    }
    Ok(())
}

/// Locks the tables that hold values of a type, and gives them a new version, so that writers plan again. Returns each such
/// column as its table and position.
pub(super) async fn lock_columns_of(
    d: &mut DdlContext<'_>,
    oid: ObjectId,
) -> Result<Vec<(Arc<Table>, usize)>> {
    let holding = |catalog: &Catalog, table: &Table| -> Vec<usize> {
        let columns = table
            .live_columns()
            .filter(|(_, column)| catalog.holds_type(column, oid));
        columns.map(|(position, _)| position).collect()
    };
    let (before, mut found) = (Arc::clone(d.catalog), Vec::new());
    for table in before.tables(d.database) {
        if !holding(&before, table).is_empty() {
            let table = d.lock_table(table.oid).await?;
            let table = d.put_table((*table).clone())?;
            found.extend(
                holding(d.catalog, &table)
                    .into_iter()
                    .map(|at| (Arc::clone(&table), at)),
            );
        }
    }
    Ok(found)
}

pub(super) async fn alter(
    d: &mut DdlContext<'_>,
    mut named: NamedType,
    changes: &[(AttributeChange, bool)],
) -> Result<&'static str> {
    if named.class_oid().is_none() {
        return Err(wrong_kind(&named.name, "a composite type"));
    }
    let columns = lock_columns_of(d, named.oid).await?;
    for (change, cascade) in changes {
        if !matches!(change, AttributeChange::Rename { .. }) {
            super::replicated::refuse_other_texts(d, named.oid, "a change of the attributes")?;
        }
        let in_the_way = columns.iter().find(|(table, at)| match change {
            AttributeChange::SetType(_) => true,
            AttributeChange::Rename { .. } => false,
            _ => has_fields_by_position(table, *at, named.oid),
        });
        if let Some((table, at)) = in_the_way {
            return Err(in_use(
                &named.name,
                &format!("column \"{}.{}\"", table.name, table.columns[*at].name),
            ));
        }
        apply(d, &mut named, change).await?;
        Box::pin(super::typed_table::follow(d, &named, change, *cascade)).await?;
    }
    named.sql_type = type_of(&named, named.sql_type.array_oid());
    let (before, name, oid) = (Arc::clone(d.catalog), named.name.clone(), named.oid);
    d.put(Descriptor::Type(named))?;
    for other in d.catalog.named_types(d.database) {
        check_size(d.catalog, other)?;
    }
    match broken_definition(d, &before, oid, &columns)? {
        Some(what) => Err(in_use(&name, &what)),
        None => Ok("ALTER TYPE"),
    }
}

async fn apply(
    d: &mut DdlContext<'_>,
    named: &mut NamedType,
    change: &AttributeChange,
) -> Result<()> {
    match change {
        AttributeChange::Add(definition) => {
            check_free(named, &ident(&definition.name))?;
            named.attributes.push(part(d, named, definition).await?);
        }
        AttributeChange::Drop { name, if_exists } => match position(named, &ident(name)) {
            Ok(at) => drop_attribute(named, at),
            Err(missing) if *if_exists => d.notice(format!("{}, skipping", missing.message)),
            Err(missing) => return Err(missing),
        },
        AttributeChange::SetType(definition) => {
            let at = position(named, &ident(&definition.name))?;
            let comment = named.attributes[at].comment.take();
            named.attributes[at] = Column {
                comment,
                ..part(d, named, definition).await?
            };
        }
        AttributeChange::Rename { old, new } => {
            let at = position(named, &ident(old))?;
            check_free(named, &ident(new))?;
            named.attributes[at].name = ident(new);
        }
    }
    Ok(())
}

fn drop_attribute(named: &mut NamedType, at: usize) {
    let name = format!("........pg.dropped.{}........", at + 1);
    named.attributes[at] = Column {
        dropped: true,
        ..Column::new(name, SqlType::Int4)
    };
}

pub(super) async fn comment_on_attribute(
    d: &mut DdlContext<'_>,
    named: &NamedType,
    attribute: &str,
    comment: Option<String>,
) -> Result<()> {
    d.must_own(named.owner, "type", &named.name)?;
    let mut named = (*d.lock_type(named.oid).await?).clone();
    let at = position(&named, attribute)?;
    named.attributes[at].comment = comment;
    d.put(Descriptor::Type(named))
}

/// Whether values of the type are in a key, or stand as text for the rows from before the column was added.
pub(super) fn has_fields_by_position(table: &Table, at: usize, oid: ObjectId) -> bool {
    let mut keys = table.indexes.iter().flat_map(|index| &index.columns);
    table.columns[at].missing.is_some()
        || table
            .primary_key
            .iter()
            .any(|key| key.columns.contains(&at))
        || keys.any(|column| match &column.key {
            IndexKey::Column(own) => *own == at,
            IndexKey::Expression(_, sql_type) => sql_type.contains(oid),
        })
}

/// A view, a domain, or a table that names the type or has one of these columns, whose definition does not mean what it meant `before`.
pub(super) fn broken_definition(
    d: &DdlContext<'_>,
    before: &Arc<Catalog>,
    changed: ObjectId,
    columns: &[(Arc<Table>, usize)],
) -> Result<Option<String>> {
    for view in before.views(d.database) {
        if super::sources::has_other_meaning(d, before, view) {
            return Ok(Some(format!("view \"{}\"", view.name)));
        }
    }
    for named in d
        .catalog
        .named_types(d.database)
        .filter(|named| named.domain.is_some())
    {
        let compiles = |catalog| {
            d.analyser
                .domain_rules(catalog, &super::domain::column_of(named))
                .is_ok()
        };
        if compiles(before) && !compiles(d.catalog) {
            return Ok(Some(format!("domain \"{}\"", named.name)));
        }
    }
    for table in d.catalog.tables(d.database) {
        let is_holder = columns.iter().any(|(it, _)| it.oid == table.oid);
        let mut holds = true;
        let expressions = table.expressions().into_iter();
        for (text, target) in expressions.filter(|(text, _)| is_holder || mentions(text, changed)) {
            holds &= d
                .analyser
                .expression(
                    d.catalog,
                    Some(table),
                    &parse_expression(text)?,
                    Some(target),
                )
                .is_ok();
        }
        if !holds {
            return Ok(Some(format!("an expression of table \"{}\"", table.name)));
        }
    }
    Ok(None)
}

fn position(named: &NamedType, name: &str) -> Result<usize> {
    let found = named
        .attributes
        .iter()
        .position(|own| !own.dropped && own.name == name);
    found.ok_or_else(|| no_column(&named.name, name))
}

fn check_free(named: &NamedType, name: &str) -> Result<()> {
    if position(named, name).is_err() {
        return Ok(());
    }
    Err(Error::new(
        SqlState::DUPLICATE_COLUMN,
        format!(
            "column \"{name}\" of relation \"{}\" already exists",
            named.name
        ),
    ))
}

fn in_use(name: &str, by: &str) -> Error {
    Error::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        format!("cannot alter type \"{name}\" because {by} uses it"),
    )
}
