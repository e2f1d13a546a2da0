//! The rows of subscriptions. They lie under a data id of their own, away from the system's. Values are JSON.
//!
//! | index | key | value |
//! | --- | --- | --- |
//! | 1 | database, name | a [`Subscription`] |
//! | 2 | subscription, table | a [`SubscribedTable`] |

use crate::catalog::descriptor::ObjectId;
use crate::catalog::store::span_of;
use crate::context::ReadView;
use crate::json_rows;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use txn::kv::{Key, Span};
use types::{Result, key};

/// Just below that of streams between clusters.
pub(crate) const DATA_ID: u32 = key::FIRST_SEPARATE_TABLE_ID - 10;
const SUBSCRIPTIONS: u16 = 1;
const TABLES: u16 = 2;

/// Positions are the publisher's log sequence numbers.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Subscription {
    pub oid: ObjectId,
    pub database: ObjectId,
    pub name: String,
    pub owner: ObjectId,
    /// With its password.
    pub connection: String,
    pub publications: Vec<String>,
    pub slot: Option<String>,
    pub disables_on_error: bool,
    /// `None`: it is disabled.
    pub job: Option<ObjectId>,
    /// All that committed before it is applied. Zero: it begins wherever its slot is.
    pub position: u64,
    /// The commit of a transaction that is to be left out.
    pub skip: Option<u64>,
    pub report: Report,
}

/// What the worker tells the views. Times are Unix microseconds.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    pub phase: Phase,
    /// When the position was stored.
    pub stored_micros: Option<i64>,
    /// When the publisher committed the last transaction that is applied.
    pub commit_micros: Option<i64>,
    /// Updates and deletions that found no row.
    pub missing_rows: i64,
    /// Those whose changes were left out since the last refresh, as they are not the subscription's.
    #[serde(default)]
    pub ignored_tables: BTreeSet<ObjectId>,
    pub copy_errors: i64,
    pub apply_errors: i64,
    pub last_error: Option<(String, i64)>,
}

#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) enum Phase {
    #[default]
    Starting,
    Copying {
        table: ObjectId,
        rows: i64,
    },
    Streaming,
    Retrying,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct SubscribedTable {
    pub oid: ObjectId,
    /// Its copy has the transactions that committed before this position. `None`: it is still to be copied.
    pub copied_at: Option<u64>,
}

impl Subscription {
    pub fn key(&self) -> Key {
        key_of(self.database, &self.name)
    }

    pub fn table_key(&self, table: ObjectId) -> Key {
        let parts = [self.oid, table].map(u32::to_be_bytes);
        json_rows::key(DATA_ID, TABLES, &[&parts.concat()])
    }

    /// Also those that were dropped since the last refresh.
    pub async fn tables(&self, view: &ReadView) -> Result<Vec<SubscribedTable>> {
        let prefix = json_rows::key(DATA_ID, TABLES, &[&self.oid.to_be_bytes()]);
        let rows = json_rows::all(view, span_of(&prefix)).await?;
        Ok(rows.into_iter().map(|(_, table, _)| table).collect())
    }
}

pub(crate) fn key_of(database: ObjectId, name: &str) -> Key {
    json_rows::key(
        DATA_ID,
        SUBSCRIPTIONS,
        &[&database.to_be_bytes(), name.as_bytes()],
    )
}

pub(super) fn span() -> Span {
    span_of(&json_rows::key(DATA_ID, SUBSCRIPTIONS, &[]))
}

/// Of all databases.
pub(crate) async fn all(view: &ReadView) -> Result<Vec<Subscription>> {
    let rows = json_rows::all(view, span()).await?;
    Ok(rows.into_iter().map(|(_, it, _)| it).collect())
}
