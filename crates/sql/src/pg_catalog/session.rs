//! What the session has open: pg_prepared_statements and pg_cursors.

use super::definitions::RowBuilder;
use super::value::{array, bool, oid, text};
use crate::context::StatementContext;
use types::{Datum, Result, Row, SqlType};

pub fn pg_prepared_statements(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_prepared_statements")?;
    for statement in ctx.effects.prepared_statements() {
        let types = statement.parameter_types.iter().copied().map(oid).collect();
        out.push(&[
            ("name", text(&statement.name)),
            ("statement", text(&statement.text)),
            ("prepare_time", Datum::TimestampTz(statement.prepared_at)),
            ("parameter_types", array(SqlType::Regtype, types)),
            ("from_sql", bool(statement.from_sql)),
            ("generic_plans", Datum::Int8(0)),
            ("custom_plans", Datum::Int8(0)),
        ])?;
    }
    Ok(out.rows)
}

pub fn pg_cursors(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_cursors")?;
    for cursor in ctx.effects.cursors() {
        out.push(&[
            ("name", text(&cursor.name)),
            ("statement", text(&cursor.text)),
            ("is_holdable", bool(cursor.hold)),
            ("is_binary", bool(cursor.binary)),
            ("is_scrollable", bool(cursor.scroll)),
            ("creation_time", Datum::TimestampTz(cursor.declared_at)),
        ])?;
    }
    Ok(out.rows)
}
