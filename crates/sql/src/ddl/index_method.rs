//! Access methods and operator classes of CREATE INDEX.
//!
//! An ordered index serves for `btree` and `hash`, an inverted one for `gin` and for `gist` where values have terms. Else `gist`, `spgist`
//! and `brin` make an index of extents or an ordered one ([`crate::overlap`]). Any other index is a definition without entries: it is shown
//! and dumped, writers and queries pass it by, and a notice says so. No such index can be unique, so only speed depends on it.

use super::DdlContext;
use super::names::ident;
use crate::catalog::descriptor::{Index, IndexColumn, IndexKind, IndexTuning, Table};
use crate::inverted::Class;
use crate::overlap;
use crate::pg_catalog::operator_classes;
use crate::query::names::object_name;
use sqlparser::ast::{self, Expr, IndexType};
use std::sync::Arc;
use types::packed::ltree::LTREE;
use types::{Error, Result, SqlState, SqlType};

/// A text of up to so many characters leaves room in a key for other columns.
const SHORT_TEXT_CHARS: u32 = 2048;

pub(super) struct Method {
    pub name: String,
    oid: u32,
}

impl Method {
    /// The statement's method, if it can do what the statement asks.
    pub fn of(d: &DdlContext<'_>, create: &ast::CreateIndex) -> Result<Method> {
        let name = match &create.using {
            None => "btree".to_string(),
            Some(IndexType::Custom(name)) => ident(name),
            Some(known) => known.to_string().to_lowercase(),
        };
        let is_there = |_: &u32| {
            !super::vector_index::is_method(&name)
                || d.catalog.extension_by_name(d.database, "vector").is_some()
        };
        let oid = operator_classes::method_oid(&name)
            .filter(is_there)
            .ok_or_else(|| {
                Error::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("access method \"{name}\" does not exist"),
                )
            })?;
        let orders = || create.columns.iter().map(|column| &column.column.options);
        let missing = match name.as_str() {
            "btree" => return Ok(Method { name, oid }),
            _ if create.unique => "unique indexes",
            "hash" | "gin" | "brin" | "hnsw" | "ivfflat" if !create.include.is_empty() => {
                "included columns"
            }
            "hash" | "spgist" | "hnsw" | "ivfflat" if create.columns.len() > 1 => {
                "multicolumn indexes"
            }
            _ if orders().any(|order| order.asc.is_some()) => "ASC/DESC options",
            _ if orders().any(|order| order.nulls_first.is_some()) => "NULLS FIRST/LAST options",
            _ => return Ok(Method { name, oid }),
        };
        Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("access method \"{name}\" does not support {missing}"),
        ))
    }

    /// Tells the client what it gets in place of the method.
    pub fn announce(&self, d: &mut DdlContext<'_>, index: &Index) {
        let instead = match self.name.as_str() {
            "hash" => "is built as a btree index",
            "brin" if index.ready => "is built with an entry for each row",
            _ if index.ready => return,
            _ => "is recorded, and queries do not use it",
        };
        let missing = match index.tuning.classes.get(&0) {
            Some(class) if super::vector_index::is_method(&self.name) => {
                format!("operator class \"{class}\"")
            }
            _ => format!("access method \"{}\"", self.name),
        };
        d.notice(format!(
            "{missing} is not implemented: index \"{}\" {instead}",
            index.name
        ));
    }

    /// Checks the types and operator classes of an index's columns.
    pub fn tuning(
        &self,
        d: &DdlContext<'_>,
        create: &ast::CreateIndex,
        table: &Table,
        columns: &[IndexColumn],
    ) -> Result<IndexTuning> {
        let mut tuning = IndexTuning {
            options: create.with.iter().map(option).collect(),
            ..IndexTuning::default()
        };
        for (at, (given, column)) in create.columns.iter().zip(columns).enumerate() {
            let sql_type = column.sql_type(table);
            if let Some(class) = &given.operator_class
                && let Some(class) = self.class(d, class, sql_type)?
            {
                tuning.classes.insert(at, class);
            }
            self.check_key(d, tuning.classes.get(&at), sql_type)?;
        }
        Ok(tuning)
    }

    /// Checks the keys of an index that exists, for the types that they have now.
    pub fn check_keys(d: &DdlContext<'_>, table: &Table, index: &Index) -> Result<()> {
        let Some(oid) = operator_classes::method_oid(&index.method) else {
            return Ok(());
        };
        let method = Method {
            name: index.method.clone(),
            oid,
        };
        for (at, column) in index.columns.iter().enumerate() {
            method.check_key(d, index.tuning.classes.get(&at), column.sql_type(table))?;
        }
        Ok(())
    }

    fn check_key(
        &self,
        d: &DdlContext<'_>,
        class: Option<&String>,
        sql_type: &SqlType,
    ) -> Result<()> {
        if is_ordered(&self.name) || *sql_type == SqlType::Json {
            super::constraints::must_have_class(sql_type, &self.name)?;
        }
        let is_extended = class.is_none() && self.plain_class(d, sql_type).is_some();
        if self.name == "gin" && !is_extended {
            self.must_accept(class, sql_type)?;
        }
        Ok(())
    }

    /// The default class that `btree_gin` or `btree_gist`, if it is installed, has for a plain type.
    fn plain_class(&self, d: &DdlContext<'_>, sql_type: &SqlType) -> Option<String> {
        d.catalog
            .extension_by_name(d.database, &format!("btree_{}", self.name))?;
        let name = match sql_type.uncollated() {
            SqlType::Enum(_) => "enum".to_string(),
            SqlType::Varchar(_) => "text".to_string(),
            SqlType::Jsonb => return None,
            other if !other.is_orderable() || "ACPR".contains(other.category()) => return None,
            other => other.internal_name().to_string(),
        };
        Some(match self.name.as_str() {
            "gist" => format!("gist_{name}_ops"),
            _ => format!("{name}_ops"),
        })
    }

    /// Whether a class that is built in, or else the default one, takes the type.
    fn must_accept(&self, class: Option<&String>, sql_type: &SqlType) -> Result<()> {
        let Some(name) = class else {
            return match Class::of(&self.name, None, sql_type) {
                Some(_) => Ok(()),
                None => Err(super::constraints::no_default_class(sql_type, &self.name)),
            };
        };
        match operator_classes::by_name(self.oid, name) {
            Some(class) if class.input != sql_type.oid() => Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!(
                    "operator class \"{name}\" does not accept data type {}",
                    sql_type.bare_name()
                ),
            )),
            _ => Ok(()),
        }
    }

    /// An operator class as it is shown; `None` for the type's default. All of a type order alike here.
    fn class(
        &self,
        d: &DdlContext<'_>,
        given: &ast::ObjectName,
        sql_type: &SqlType,
    ) -> Result<Option<String>> {
        let parts = object_name(given);
        let name = parts.last().map_or("", String::as_str);
        if let Some(class) = operator_classes::by_name(self.oid, name) {
            let default = operator_classes::default_for(self.oid, sql_type);
            return Ok(default
                .is_none_or(|default| default.oid != class.oid)
                .then(|| name.to_string()));
        }
        let schema = parts.iter().rev().nth(1).map(String::as_str);
        if let Some(extension) = d.catalog.extension_of_class(d.database, &self.name, name)
            && d.catalog
                .reaches(extension, &d.statement.settings.search_path, schema)
        {
            return Ok(Some(name.to_string()));
        }
        if self
            .plain_class(d, sql_type)
            .is_some_and(|plain| plain == name)
        {
            return Ok(None);
        }
        Err(Error::new(
            SqlState::UNDEFINED_OBJECT,
            format!(
                "operator class \"{}\" does not exist for access method \"{}\"",
                parts.join("."),
                self.name
            ),
        ))
    }
}

/// The kind that serves for an index's method and operator classes. `None`: it is only recorded.
pub(crate) fn kind_of(table: &Table, index: &Index) -> Option<IndexKind> {
    if index.exclusion().is_some() {
        return Some(IndexKind::Ordered);
    }
    if Class::of_columns(table, index).iter().any(Option::is_some) {
        return Some(IndexKind::Inverted);
    }
    if overlap::is_method(&index.method) {
        for (at, column) in index.columns.iter().enumerate() {
            let sql_type = column.sql_type(table);
            if overlap::has_extent(sql_type) {
                return Some(IndexKind::Extents);
            } else if !fits_key(&index.method, index.tuning.classes.get(&at), sql_type) {
                return None;
            }
        }
        return Some(IndexKind::Ordered);
    }
    // The key of a unique entry can have nothing but what is to be unique.
    let is_unique = index.unique || index.constraint_oid.is_some();
    is_ordered(&index.method).then_some(match is_unique || index.include.is_empty() {
        true => IndexKind::Ordered,
        false => IndexKind::Covering,
    })
}

/// Whether a column of a `gist`, `spgist` or `brin` index can stand in keys, whose length is limited. PostgreSQL keeps only signatures,
/// summaries or pieces of many values, and takes them at any length. An index must not refuse such rows.
fn fits_key(method: &str, class: Option<&String>, sql_type: &SqlType) -> bool {
    const SHORT_TYPES: [&str; 6] = ["char", "name", "uuid", "macaddr", "macaddr8", "pg_lsn"];
    match (sql_type.uncollated(), sql_type.category()) {
        _ if class.is_some_and(|it| it == "gist_trgm_ops") => false,
        (SqlType::Varchar(Some(1..=SHORT_TEXT_CHARS)) | SqlType::Char(1..=SHORT_TEXT_CHARS), _) => {
            true
        }
        // Booleans, dates and times, enums, networks, numbers, intervals.
        (_, 'B' | 'D' | 'E' | 'I' | 'N' | 'T') => true,
        (plain, _) if SHORT_TYPES.contains(&plain.internal_name().as_str()) => true,
        // Under `gist`, PostgreSQL has a limit for strings and paths, too.
        (SqlType::Bytea, _) | (_, 'S' | 'V') => method == "gist",
        _ => LTREE.is(sql_type),
    }
}

/// Gives the `gist`, `spgist` and `brin` indexes that have entries the kind that suits the types in `changed`, or takes their entries away.
/// The caller builds them anew.
pub(super) async fn follow_types(
    d: &mut DdlContext<'_>,
    before: &Arc<Table>,
    changed: &mut Table,
) -> Result<()> {
    for (at, index) in before.indexes.iter().enumerate() {
        let kind = kind_of(changed, &changed.indexes[at]);
        if !index.ready || !overlap::is_method(&index.method) || kind == kind_of(before, index) {
            continue;
        }
        let new = &mut changed.indexes[at];
        match kind {
            Some(kind) if !awaits_upgrade(d, &kind).await? => new.kind = kind,
            _ => {
                super::rows::delete_index_entries(d, before, index).await?;
                (new.kind, new.ready) = (IndexKind::Ordered, false);
                d.notice(format!(
                    "index \"{}\" is now only recorded, and queries do not use it",
                    index.name
                ));
            }
        }
    }
    Ok(())
}

/// Whether an index of this kind has to stay without entries for now: nodes of release 0.1 may run, which could not read its definition.
pub(super) async fn awaits_upgrade(d: &DdlContext<'_>, kind: &IndexKind) -> Result<bool> {
    Ok(*kind == IndexKind::Extents && d.may_meet_release_0_1().await?)
}

fn is_ordered(method: &str) -> bool {
    matches!(method, "btree" | "hash")
}

fn option(given: &Expr) -> (String, String) {
    let text = |expr: &Expr| match expr {
        Expr::Identifier(name) => ident(name),
        Expr::Value(value) => value
            .value
            .clone()
            .into_string()
            .unwrap_or_else(|| value.to_string()),
        other => other.to_string(),
    };
    match given {
        Expr::BinaryOp { left, right, .. } => (text(left), text(right)),
        flag => (text(flag), "true".into()),
    }
}
