//! `CREATE TABLE … (LIKE source INCLUDING …)`: the clause spelt out as columns and constraints.

use super::DdlContext;
use super::context::wrong_kind;
use super::names::{object_name, quote_ident};
use crate::access::Privileges;
use crate::catalog::Relation;
use crate::catalog::descriptor::*;
use crate::pg_catalog::definitions::definition;
use crate::pg_catalog::virtual_tables;
use sqlparser::ast;
use std::sync::Arc;
use syntax::{LikeClause, MARK, Statement};
use types::{Error, Result, SqlState};

/// What stands after LIKE and its table.
#[derive(Clone, Copy, Default)]
struct Including {
    comments: bool,
    constraints: bool,
    defaults: bool,
    generated: bool,
    identity: bool,
    indexes: bool,
    statistics: bool,
}

/// What is left to do once the table is there.
#[derive(Default)]
pub(super) struct Afterwards {
    /// Indexes that belong to no constraint, with their comments.
    pub indexes: Vec<(ast::CreateIndex, Option<String>)>,
    /// So many of the statement's last constraints are copies. Each stays one of its own, also if another has the same columns.
    pub copied_constraints: usize,
    /// Statistics objects were asked for, and are not copied.
    pub lacks_statistics: bool,
    /// The tables whose comments are copied, and what else is.
    commented: Vec<(Arc<Table>, Including)>,
}

/// The statement with its LIKE clauses spelt out; `None` if it has none.
pub(super) fn expand(
    d: &DdlContext<'_>,
    create: &ast::CreateTable,
) -> Result<Option<(ast::CreateTable, Afterwards)>> {
    let clause = |column: &ast::ColumnDef| {
        let found = column.name.value.strip_prefix(MARK).map(str::to_string);
        found.filter(|_| column.name.quote_style.is_some())
    };
    if !create.columns.iter().any(|c| clause(c).is_some()) {
        return Ok(None);
    }
    let mut whole = create.clone();
    let mut after = Afterwards::default();
    let columns = std::mem::take(&mut whole.columns);
    for column in columns {
        let Some(clause) = clause(&column) else {
            whole.columns.push(column);
            continue;
        };
        let (source, including) = read(&clause)?;
        let (schema, name) = object_name(d, &source)?;
        let mut texts = Vec::new();
        let source = d.require(schema.as_deref(), &name);
        if let Ok(relation) = &source {
            d.rights().require_on(relation.oid(), Privileges::SELECT)?;
        }
        match source {
            Ok(Relation::Table(table)) => {
                for (_, column) in table.shown_columns() {
                    texts.push(column_text(d, column, including)?);
                }
                let mut statistics = d
                    .catalog
                    .lesser_objects(d.database)
                    .iter()
                    .filter_map(|it| it.statistics());
                after.lacks_statistics |=
                    including.statistics && statistics.any(|it| it.of_table == table.oid);
                constraint_texts(d.catalog, &table, including, &mut texts);
                if including.indexes {
                    indexes(d.catalog, &table, &create.name, including, &mut after)?;
                }
                after
                    .commented
                    .extend(including.comments.then_some((table, including)));
            }
            Ok(Relation::View(view)) => {
                for position in 0..view.columns.len() {
                    texts.push(column_text(d, &view.column(position), including)?);
                }
            }
            Ok(_) => return Err(wrong_kind(&name, "a table or view")),
            Err(denied) if denied.state == SqlState::INSUFFICIENT_PRIVILEGE => return Err(denied),
            Err(missing) => {
                for column in other_columns(d, schema.as_deref(), &name)?.ok_or(missing)? {
                    texts.push(column_text(d, &column, including)?);
                }
            }
        }
        let text = format!("CREATE TABLE x ({})", texts.join(", "));
        if let ast::Statement::CreateTable(spelt) = parsed(&text)? {
            whole.columns.extend(spelt.columns);
            after.copied_constraints += spelt.constraints.len();
            whole.constraints.extend(spelt.constraints);
        }
    }
    Ok(Some((whole, after)))
}

pub(super) fn parsed(text: &str) -> Result<ast::Statement> {
    let broken = |error: &str| Error::internal(format!("{text}: {error}"));
    match Statement::parse(text) {
        Ok(Statement::Define(definition)) => Ok(*definition),
        Ok(_) => Err(broken("no definition")),
        Err(error) => Err(broken(&error.message)),
    }
}

/// Those of a system catalog or of a composite type; `None` if the name is neither.
fn other_columns(
    d: &DdlContext<'_>,
    schema: Option<&str>,
    name: &str,
) -> Result<Option<Vec<Column>>> {
    let system = schema.unwrap_or("pg_catalog");
    if let Some(table) = virtual_tables().lookup(system, name) {
        let defined = definition(system, name).map_or(&[][..], |it| &it.columns);
        let columns = table.columns.iter().map(|(name, sql_type)| Column {
            not_null: defined.iter().any(|it| it.name == *name && it.not_null),
            ..Column::new(name.to_string(), sql_type.clone())
        });
        return Ok(Some(columns.collect()));
    }
    let path = &d.statement.settings.search_path;
    let named = d.catalog.resolve_type(d.database, path, schema, name);
    let Some(named) = named.filter(|it| it.class_oid().is_some()) else {
        return Ok(None);
    };
    d.rights().require(named.object(), Privileges::USAGE)?;
    let attributes = named.attributes.iter().filter(|it| !it.dropped);
    Ok(Some(attributes.cloned().collect()))
}

/// `LIKE name [INCLUDING | EXCLUDING what]…`.
fn read(clause: &str) -> Result<(ast::ObjectName, Including)> {
    let clause = LikeClause::parse(clause)?;
    let mut including = Including::default();
    for (part, with) in clause.parts {
        match part.as_str() {
            "all" => {
                including = Including {
                    comments: with,
                    constraints: with,
                    defaults: with,
                    generated: with,
                    identity: with,
                    indexes: with,
                    statistics: with,
                }
            }
            "comments" => including.comments = with,
            "constraints" => including.constraints = with,
            "defaults" => including.defaults = with,
            "generated" => including.generated = with,
            "identity" => including.identity = with,
            "indexes" => including.indexes = with,
            "statistics" => including.statistics = with,
            // Compression and storage change nothing here.
            _ => {}
        }
    }
    Ok((clause.source, including))
}

fn column_text(d: &DdlContext<'_>, column: &Column, including: Including) -> Result<String> {
    let declared = d.catalog.modified_type_name(
        &d.statement.settings,
        column.type_oid(),
        column.sql_type.typmod(),
    );
    let declared = declared.unwrap_or_else(|| column.sql_type.name());
    let mut text = format!(
        "{} {declared}{}",
        quote_ident(&column.name),
        collate(
            column
                .sql_type
                .collation()
                .map(|it| it.oid)
                .or(column.written.collation)
        )
    );
    if let Some(name) = &column.not_null_name {
        text.push_str(&format!(" CONSTRAINT {}", quote_ident(name)));
    }
    if column.not_null {
        text.push_str(" NOT NULL");
    }
    if let Some(default) = column.default.as_ref().filter(|_| including.defaults) {
        text.push_str(&format!(" DEFAULT {default}"));
    }
    if let Some(value) = column.generated.as_ref().filter(|_| including.generated) {
        text.push_str(&format!(" GENERATED ALWAYS AS ({value}) STORED"));
    }
    if let Some(identity) = column.identity.filter(|_| including.identity) {
        let kind = match identity {
            Identity::Always => "ALWAYS",
            Identity::ByDefault => "BY DEFAULT",
        };
        text.push_str(&format!(" GENERATED {kind} AS IDENTITY"));
        let sequence = column
            .owned_sequence
            .and_then(|oid| d.catalog.sequence(oid).cloned());
        if let Some(s) = sequence {
            let cycle = if s.cycle { " CYCLE" } else { "" };
            text.push_str(&format!(
                " (INCREMENT BY {} MINVALUE {} MAXVALUE {} START WITH {} CACHE {}{cycle})",
                s.increment, s.min, s.max, s.start, s.cache
            ));
        }
    }
    Ok(text)
}

fn collate(collation: Option<u32>) -> String {
    let named = collation.map(|oid| crate::query::type_names::kept_name("collation", oid));
    named.map_or_else(String::new, |name| format!(" COLLATE {name}"))
}

fn column_list(table: &Table, positions: &[usize]) -> String {
    let names = positions
        .iter()
        .map(|p| quote_ident(&table.columns[*p].name));
    names.collect::<Vec<_>>().join(", ")
}

fn constraint_texts(
    catalog: &crate::catalog::Catalog,
    table: &Table,
    including: Including,
    texts: &mut Vec<String>,
) {
    if including.constraints {
        for check in &table.checks {
            let name = quote_ident(&check.name);
            let is_withheld = table.inheritance.withheld.contains(&check.oid);
            let end = if is_withheld { " NO INHERIT" } else { "" };
            let enforcement = if check.not_enforced {
                " NOT ENFORCED"
            } else {
                ""
            };
            texts.push(format!(
                "CONSTRAINT {name} CHECK ({}){end}{enforcement}",
                check.expression
            ));
        }
    }
    if !including.indexes {
        return;
    }
    if let Some(key) = &table.primary_key {
        texts.push(format!(
            "PRIMARY KEY ({})",
            column_list(table, &key.columns)
        ));
    }
    let valid = table.indexes.iter().filter(|index| index.valid);
    for index in valid.filter(|i| i.constraint_oid.is_some()) {
        if let Some(text) =
            crate::pg_catalog::deparse::exclusion_definition(catalog, &[], table, index, false)
        {
            texts.push(text);
            continue;
        }
        let positions = index.columns.iter().filter_map(|column| match column.key {
            IndexKey::Column(position) => Some(position),
            IndexKey::Expression(..) => None,
        });
        let nulls = if index.nulls_not_distinct {
            " NULLS NOT DISTINCT"
        } else {
            ""
        };
        let columns = column_list(table, &positions.collect::<Vec<_>>());
        let included = crate::pg_catalog::deparse::included(table, index);
        let deferral = crate::pg_catalog::deparse::deferral(index);
        let kind = index.constraint_kind();
        texts.push(format!("{kind}{nulls} ({columns}){included}{deferral}"));
    }
}

fn indexes(
    catalog: &crate::catalog::Catalog,
    table: &Arc<Table>,
    target: &ast::ObjectName,
    including: Including,
    after: &mut Afterwards,
) -> Result<()> {
    let valid = table.indexes.iter().filter(|index| index.valid);
    for index in valid.filter(|i| i.constraint_oid.is_none()) {
        let keys = index.columns.iter().enumerate().map(|(at, column)| {
            let key = match &column.key {
                IndexKey::Column(position) => quote_ident(&table.columns[*position].name),
                IndexKey::Expression(text, _) => format!("({text})"),
            };
            format!(
                "{key}{}",
                crate::pg_catalog::deparse::key_options(catalog, &[], table, index, at)
            )
        });
        let keys = keys.collect::<Vec<_>>().join(", ");
        let unique = if index.unique { "UNIQUE " } else { "" };
        let mut text = format!(
            "CREATE {unique}INDEX ON {target} USING {} ({keys})",
            index.method
        );
        text.push_str(&crate::pg_catalog::deparse::after_keys(table, index));
        if let Some(predicate) = &index.predicate {
            text.push_str(&format!(" WHERE {predicate}"));
        }
        if let ast::Statement::CreateIndex(create) = parsed(&text)? {
            let comment = index.comment.clone().filter(|_| including.comments);
            after.indexes.push((create, comment));
        }
    }
    Ok(())
}

/// Gives columns, checks and keys the comments of those they were made like.
pub(super) fn set_comments(table: &mut Table, after: &Afterwards) {
    for (source, including) in &after.commented {
        for (_, column) in source.shown_columns() {
            if let Some(position) = table.column_position(&column.name) {
                table.columns[position].comment.clone_from(&column.comment);
            }
        }
        let mut copies = Vec::new();
        for check in source.checks.iter().filter(|_| including.constraints) {
            let copy = table.checks.iter().find(|it| it.name == check.name);
            copies.extend(copy.map(|copy| (check.oid, copy.oid)));
        }
        if let (Some(key), Some(copy), true) =
            (&source.primary_key, &table.primary_key, including.indexes)
        {
            copies.push((key.oid, copy.oid));
        }
        for (part, copy) in copies {
            let comment = source.part_comments.get(&part).cloned();
            table.part_comments.extend(comment.map(|it| (copy, it)));
        }
    }
}
