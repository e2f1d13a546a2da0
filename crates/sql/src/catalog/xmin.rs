//! The system column `xmin`: the transaction that wrote a row (decision 41).
//!
//! Every stored row ends with that number ([`types::row`]). No descriptor in the catalog has a column for it. A statement that names
//! `xmin` is planned for copies of its tables' descriptors that have one more column, hidden and last. All executors treat that
//! like any other, and only the table's codec knows where its values are. Other statements never see it.

use super::Catalog;
use super::descriptor::{Column, Table};
use std::sync::Arc;
use types::packed::xid::XID;
use types::{Error, Result, SqlState};

/// The column's name.
pub const XMIN: &str = "xmin";

/// Its `attnum`.
pub const XMIN_ATTRIBUTE: i16 = -2;

/// Whether the text of a view or routine may name it.
pub fn mentions_xmin(text: &str) -> bool {
    let mut pieces = text.as_bytes().windows(XMIN.len());
    pieces.any(|piece| piece.eq_ignore_ascii_case(XMIN.as_bytes()))
}

/// 42701 for a name that no column of a table may get.
pub fn refuse_system_name(name: &str) -> Result<()> {
    match name {
        "ctid" | "xmin" | "xmax" | "cmin" | "cmax" | "tableoid" => Err(Error::new(
            SqlState::DUPLICATE_COLUMN,
            format!("column name \"{name}\" conflicts with a system column name"),
        )),
        _ => Ok(()),
    }
}

impl Table {
    /// The table with the column `xmin`, if that is `wanted`. One from an earlier release may have an ordinary column of that name.
    pub fn with_xmin(self: &Arc<Table>, wanted: bool) -> Arc<Table> {
        if !wanted || self.foreign.is_some() || self.column_position(XMIN).is_some() {
            return Arc::clone(self);
        }
        let mut table = Table::clone(self);
        table.columns.push(Column {
            is_xmin: true,
            ..Column::new(XMIN, XID.sql_type())
        });
        Arc::new(table)
    }

    /// Whether it is from [`Table::with_xmin`].
    pub fn has_xmin(&self) -> bool {
        self.xmin_column().is_some()
    }

    /// Where `xmin` is then.
    pub fn xmin_column(&self) -> Option<usize> {
        let last = self.columns.last()?;
        last.is_xmin.then(|| self.columns.len() - 1)
    }
}

impl Catalog {
    /// Whether a trigger of the table or of one below it may ask for `OLD.xmin` or `NEW.xmin`.
    pub fn triggers_read_xmin(&self, table: &Arc<Table>) -> bool {
        self.with_descendants(table).iter().any(|member| {
            let triggers = member.triggers.iter();
            let mut routines = triggers.filter_map(|it| self.routine(it.function));
            routines.any(|routine| mentions_xmin(&routine.body))
        })
    }
}
