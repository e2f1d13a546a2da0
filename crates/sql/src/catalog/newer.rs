//! Definitions that the previous release would not understand, and that therefore wait for the cluster version.

use super::descriptor::{Descriptor, Index, IndexKind};
use super::polymorphic::{Shape, shape_of};
use super::publications::Member;
use super::routines::pseudo;
use super::row_types::holds_rows;
use types::SqlType;
use types::packed::cube::CUBE;
use types::packed::id_snapshot::{PG_SNAPSHOT, TXID_SNAPSHOT};
use types::packed::lquery::LQUERY;
use types::packed::query_int::QUERY_INT;
use types::packed::tid::TID;
use types::packed::vector::{HALFVEC, SPARSEVEC};
use types::packed::xid::{CID, XID8};
use types::packed::xml::XML;

const ROWS: &str = "a table's row type within another type";

impl Descriptor {
    /// What it has that came with release 0.2, as an error names it. An older node would ignore that, or fail to read the catalog.
    pub fn part_of_release_0_2(&self) -> Option<&'static str> {
        match self {
            Descriptor::Table(table) if !table.inheritance.is_empty() => Some("table inheritance"),
            Descriptor::Table(table) if !table.rules.is_empty() => Some("a rule"),
            Descriptor::Table(table)
                if (table.foreign_keys.iter()).any(|key| !key.set_on_delete.is_empty()) =>
            {
                Some("ON DELETE SET with a list of columns")
            }
            Descriptor::Table(table) if table.of_type.is_some() => Some("a typed table"),
            Descriptor::Table(table)
                if table.checks.iter().any(|it| it.not_enforced)
                    || table.foreign_keys.iter().any(|it| it.not_enforced) =>
            {
                Some("a constraint that is NOT ENFORCED")
            }
            Descriptor::Table(table) if table.indexes.iter().any(Index::is_temporal_key) => {
                Some("a key WITHOUT OVERLAPS")
            }
            Descriptor::View(view) if view.rule_comment.is_some() => Some("a comment on a rule"),
            Descriptor::Table(table) if table.searched_key().is_some() => {
                Some("a DEFERRABLE primary key")
            }
            Descriptor::Table(table)
                if table.indexes.iter().any(|it| it.kind == IndexKind::Extents) =>
            {
                Some("an index of ranges or shapes")
            }
            Descriptor::Table(table)
                if table
                    .triggers
                    .iter()
                    .any(|it| it.referenced_table.is_some()) =>
            {
                Some("a constraint trigger with FROM")
            }
            Descriptor::Role(role) if !role.system_settings.is_empty() => Some("ALTER SYSTEM"),
            Descriptor::View(view) if !view.rules.is_empty() => Some("a rule"),
            Descriptor::Database(database)
                if database.lesser.iter().any(|it| it.wrapper().is_some()) =>
            {
                Some("the extension postgres_fdw or dblink")
            }
            Descriptor::Database(database) if !database.lesser.is_empty() => {
                Some("an operator, cast, event trigger, statistics object or text search object")
            }
            Descriptor::Database(database)
                if (database.extensions.installed.iter()).any(|it| it.name == CUBE.name) =>
            {
                Some("the extension cube")
            }
            Descriptor::Database(database)
                if (database.publications.iter()).any(|it| {
                    it.comment.is_some() || it.members.iter().any(Member::is_partial)
                }) =>
            {
                Some("a row filter, column list or comment of a publication")
            }
            Descriptor::Database(database) if !database.locale.order.is_bytes() => {
                Some("the locale of a language")
            }
            Descriptor::Database(database)
                if (database.extensions.installed.iter()).any(|it| !it.members.is_empty()) =>
            {
                Some("the extension pg_cron")
            }
            Descriptor::Database(database) if database.refuses_connections => {
                Some("ALLOW_CONNECTIONS false")
            }
            Descriptor::Routine(routine) if routine.returns == pseudo::EVENT_TRIGGER => {
                Some("the type event_trigger")
            }
            Descriptor::Routine(routine) if routine.types().any(is_any_range) => {
                Some("a polymorphic range type")
            }
            Descriptor::View(view) if !view.defaults.is_empty() => {
                Some("a default of a view's column")
            }
            Descriptor::Routine(routine)
                if routine.aggregate.is_some() && routine.parameters.is_empty() =>
            {
                Some("an aggregate without arguments")
            }
            Descriptor::Table(table) if table.types().any(holds_rows) => Some(ROWS),
            Descriptor::Type(named) if holds_rows(&named.sql_type) => Some(ROWS),
            Descriptor::Table(table) => table.types().find_map(newer_type),
            Descriptor::View(view) => view.columns.iter().find_map(|(_, it)| newer_type(it)),
            Descriptor::Type(named) => newer_type(&named.sql_type),
            Descriptor::Routine(routine) => {
                (routine.types()).find_map(|oid| newer_type(&SqlType::from_oid(oid)?))
            }
            _ => None,
        }
    }
}

fn is_any_range(oid: u32) -> bool {
    matches!(shape_of(oid), Some(Shape::Range | Shape::Multirange))
}

fn newer_type(sql_type: &SqlType) -> Option<&'static str> {
    match sql_type.without_array() {
        SqlType::Composite(row) if super::row_types::built_in_row_type(row.oid()).is_some() => {
            Some("the row type of a system catalog")
        }
        SqlType::Composite(row) => row.field_types().find_map(newer_type),
        SqlType::Interval(Some(modifier)) => {
            modifier.fields().map(|_| "an interval type with fields")
        }
        own if own.as_made_range().is_some() => Some("a range type"),
        own if CID.is(own) => Some("the type cid"),
        own if XID8.is(own) => Some("the type xid8"),
        own if PG_SNAPSHOT.is(own) => Some("the type pg_snapshot"),
        own if TXID_SNAPSHOT.is(own) => Some("the type txid_snapshot"),
        own if TID.is(own) => Some("the type tid"),
        own if HALFVEC.is(own) => Some("the type halfvec"),
        own if SPARSEVEC.is(own) => Some("the type sparsevec"),
        own if QUERY_INT.is(own) => Some("the type query_int"),
        own if LQUERY.is(own) => Some("the type lquery"),
        own => (*own == XML.sql_type()).then_some("the type xml"),
    }
}
