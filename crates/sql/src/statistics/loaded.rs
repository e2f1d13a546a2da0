//! The sample of a table that a load has just filled (`dml::writer::load_keys`), picked while its rows were written.
//!
//! ANALYZE follows a load, and to read all rows again takes it as long as the load took. Rows are picked in the order of their keys,
//! so this is the sample that such a pass would give. It is used if the table's last row is the load's last, and nothing was written since.

use super::picking::{Pick, Picker};
use super::sample::picker_for;
use crate::catalog::descriptor::Table;
use crate::context::ReadView;
use crate::table_codec::{Access, TableCodec};
use txn::FreshRows;
use txn::kv::Key;
use types::Result;
use types::packed::xid::Xid;

/// A sample of larger rows is given up.
const MOST_BYTES: usize = 4 << 20;

/// See the module.
pub struct LoadSample {
    writer: Xid,
    pub(super) picker: Picker,
    pub(super) picks: Vec<Pick>,
    /// Of the picked rows.
    bytes: usize,
    last_key: Key,
}

impl LoadSample {
    pub fn new(table: &Table, writer: Xid) -> Self {
        LoadSample {
            writer,
            picker: picker_for(table),
            picks: Vec::new(),
            bytes: 0,
            last_key: Key::new(),
        }
    }

    /// With the load's next rows. `None`: it has become too large.
    pub fn with(mut self, rows: &FreshRows) -> Option<Self> {
        for (_, row) in rows.rows() {
            if let Some(pick) = self.picker.pick(row) {
                self.bytes += pick.row.len();
                let place = pick.place as usize;
                self.picks.push(pick);
                if self.picks.len() > self.picker.size() {
                    self.bytes -= self.picks.swap_remove(place).row.len();
                }
            }
        }
        self.last_key = Key::copy_from_slice(rows.keys().last()?);
        (self.bytes <= MOST_BYTES).then_some(self)
    }

    /// Whether the view shows the rows that it has seen, and no others.
    pub(super) async fn is_of(&self, codec: &TableCodec, view: &ReadView) -> Result<bool> {
        let [rows] = &codec.spans(Access::Primary)[..] else {
            return Ok(false);
        };
        if view.has_own_writes(rows) {
            return Ok(false);
        }
        let [(key, row, at)] = &view.scan(rows.clone(), true, 1, 1).await?.rows[..] else {
            return Ok(false);
        };
        Ok(*key == self.last_key
            && codec.view(row)?.writer() == self.writer
            && view.shards.is_unchanged(rows, *at, view.at).await)
    }
}
