//! Counts the rows that a statement writes, after enough of which statistics are stale.

use crate::catalog::descriptor::Table;
use crate::context::{SessionEffects, StatementContext};
use std::sync::Arc;

/// The rows of the table that was written last. They are counted when another one is written, and when this is dropped.
pub(crate) struct Changes {
    effects: Arc<dyn SessionEffects>,
    last: Option<(Arc<Table>, u64)>,
}

impl Changes {
    pub fn new(ctx: &StatementContext) -> Changes {
        Changes {
            effects: Arc::clone(&ctx.effects),
            last: None,
        }
    }

    pub fn add(&mut self, table: &Arc<Table>, rows: u64) {
        match &mut self.last {
            Some((last, sum)) if last.data_id == table.data_id => *sum += rows,
            _ => {
                self.count();
                self.last = Some((Arc::clone(table), rows));
            }
        }
    }

    fn count(&mut self) {
        if let Some((table, rows)) = self.last.take()
            && let Ok((instance, _)) = self.effects.session()
        {
            instance.note_changes(&table, rows);
        }
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        self.count();
    }
}
