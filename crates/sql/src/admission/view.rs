//! `phantom.admission`: the gates of all nodes.

use crate::context::StatementContext;
use crate::pg_catalog::VirtualTable;
use crate::pg_catalog::value::text;
use serde::{Deserialize, Serialize};
use types::{Datum, Result, Row, SqlType};

const SCHEMA: &str = "phantom";
const NAME: &str = "admission";
const OID: u32 = 13_965;

/// One class of statements at one node.
#[derive(Serialize, Deserialize)]
pub struct Line {
    pub node: u64,
    pub class: String,
    pub running: u64,
    pub queued: u64,
    pub longest_wait_millis: u64,
    /// Since the node's start.
    pub delayed: u64,
    pub refused: u64,
    /// Of the whole node.
    pub busy_threads: u64,
    pub pressure: f64,
}

/// The view as a table.
pub fn table() -> VirtualTable {
    use SqlType::{Float8, Int8, Text};
    VirtualTable {
        oid: OID,
        schema: SCHEMA,
        name: NAME,
        columns: vec![
            ("node", Int8),
            ("class", Text),
            ("running", Int8),
            ("queued", Int8),
            ("longest_wait_millis", Int8),
            ("delayed", Int8),
            ("refused", Int8),
            ("busy_threads", Int8),
            ("pressure", Float8),
        ],
        rows: |_| Ok(Vec::new()),
    }
}

/// `None`: the table is another one.
pub async fn rows_of(table: &VirtualTable, ctx: &StatementContext) -> Option<Result<Vec<Row>>> {
    if (table.schema, table.name) != (SCHEMA, NAME) {
        return None;
    }
    let (instance, _) = ctx.effects.session().ok()?;
    let lines = instance.survey(false).await.admission;
    Some(Ok(lines.iter().map(shown).collect()))
}

fn shown(line: &Line) -> Row {
    let number = |number: u64| Datum::Int8(number as i64);
    vec![
        number(line.node),
        text(&line.class),
        number(line.running),
        number(line.queued),
        number(line.longest_wait_millis),
        number(line.delayed),
        number(line.refused),
        number(line.busy_threads),
        Datum::Float8((line.pressure * 100.0).round() / 100.0),
    ]
}
