//! Pulled WITH queries and recursions. They make no more rows than their readers take.

use super::Pulling;
use super::cursors::{Cursor, Want};
use crate::query::KeptRows;
use crate::query::common_rows::{Begun, CommonRows, Key, Whole};
use crate::rows::plan::{Output, Source};
use crate::rows::run::kept::{Rows, Table};
use crate::rows::run::sources::forget;
use crate::rows::run::{Flow, Stop};
use crate::rows::value::Slot;
use std::sync::Arc;
use types::Datum;

/// A query that runs once for all its readers.
pub(super) struct Common<'p> {
    /// `None` after its last row.
    cursor: Option<Cursor<'p>>,
    rows: Rows,
    memory: KeptRows,
    /// The values that it is [kept for](Output::kept_for).
    outer_values: Vec<Datum>,
}

pub(super) struct Recursion<'p> {
    /// The term of the present round, and that of all later ones.
    term: &'p Output,
    step: &'p Output,
    columns: &'p [Slot],
    kept: &'p [usize],
    want: Want,
    cursor: Cursor<'p>,
    seen: Option<Seen>,
    added: Rows,
    /// Of the last round's rows, and of the present one's.
    memory: [KeptRows; 2],
}

/// Distinct rows.
pub(super) struct Seen(Table, KeptRows);

impl<'p> Pulling<'_, 'p> {
    /// Puts the row that follows `number` others into `columns`. Returns whether there is one.
    pub(super) async fn common_row(
        &mut self,
        (output, key): (&'p Output, Option<&Key>),
        number: usize,
        columns: &[Slot],
        want: Want,
    ) -> Flow<bool> {
        let known = self.common.remove(&output.node.id);
        let slots = &self.carried.slots;
        let mut common = match known.filter(|it| output.is_kept_for(&it.outer_values, slots)) {
            Some(common) => common,
            None => self.begin_common(output, key, want)?,
        };
        if let Some(cursor) = (common.cursor.as_mut()).filter(|_| number == common.rows.count) {
            if cursor.next(self).await? {
                self.hold(&mut common.memory, self.values(&output.columns))?;
                common.rows.push(self.values(&output.columns));
            } else {
                common.cursor = None;
                self.share(key, &common.rows)?;
            }
        }
        let has_row = number < common.rows.count;
        if has_row {
            self.restore(columns, common.rows.get(number));
        }
        self.common.insert(output.node.id, common);
        Ok(self.ctx.pace().await.map(|()| has_row)?)
    }

    /// With the rows that another part of the statement has made, if any has.
    fn begin_common(&self, output: &'p Output, key: Option<&Key>, want: Want) -> Flow<Common<'p>> {
        let mut common = Common {
            cursor: None,
            rows: Rows::new(output.columns.len()),
            memory: self.ctx.large_values.kept_rows(),
            outer_values: output.outer_values(&self.carried.slots),
        };
        match self.shared().zip(key).and_then(|(all, key)| all.find(key)) {
            None => common.cursor = Some(Cursor::new(&output.node, want)),
            Some(Begun::Whole(whole)) => {
                for row in &whole.rows {
                    self.hold(&mut common.memory, row.iter())?;
                    common.rows.push(row);
                }
            }
            Some(Begun::InBatches(_)) => return Err(Stop::BegunInBatches),
        }
        Ok(common)
    }

    /// Leaves all rows of a query for the other parts of the statement.
    fn share(&self, key: Option<&Key>, rows: &Rows) -> Flow {
        if let Some((all, key)) = self.shared().zip(key) {
            let rows = rows.iter().map(<[Datum]>::to_vec).collect();
            let whole = Whole::new(rows, self.ctx).map_err(|_| Stop::TooMuchMemory)?;
            all.add(key, Begun::Whole(Arc::new(whole)));
        }
        Ok(())
    }

    fn shared(&self) -> Option<Arc<CommonRows>> {
        self.ctx.parts.as_ref()?.common_rows()
    }
}

impl<'p> Recursion<'p> {
    pub fn new(source: &'p Source, want: Want, run: &Pulling<'_, 'p>) -> Self {
        let Source::Recursion {
            start,
            step,
            is_distinct,
            columns,
            kept,
        } = source
        else {
            unreachable!("other sources are not pulled");
        };
        Recursion {
            term: start,
            step,
            columns,
            kept,
            want,
            cursor: Cursor::new(&start.node, want),
            seen: is_distinct.then(|| Seen::new(columns.len(), run)),
            added: Rows::new(columns.len()),
            memory: [(); 2].map(|()| run.ctx.large_values.kept_rows()),
        }
    }

    pub async fn next(&mut self, run: &mut Pulling<'_, 'p>) -> Flow<bool> {
        let columns = self.columns;
        loop {
            while self.cursor.next(run).await? {
                run.copy(&self.term.columns, columns);
                if self
                    .seen
                    .as_mut()
                    .map_or(Ok(true), |it| it.add(columns, run))?
                {
                    run.hold(&mut self.memory[1], run.values(columns))?;
                    self.added.push(run.values(columns));
                    return Ok(true);
                }
            }
            if self.added.count == 0 {
                return Ok(false);
            }
            let added = std::mem::replace(&mut self.added, Rows::new(columns.len()));
            run.carried.working.insert(columns[0], Arc::new(added));
            forget(self.kept, &mut run.carried.states, &mut run.carried.results);
            run.common.retain(|id, _| !self.kept.contains(id));
            run.pulled.rows.retain(|id, _| !self.kept.contains(id));
            self.memory[0] =
                std::mem::replace(&mut self.memory[1], run.ctx.large_values.kept_rows());
            (self.term, self.cursor) = (self.step, Cursor::new(&self.step.node, self.want));
        }
    }
}

impl Seen {
    pub fn new(width: usize, run: &Pulling<'_, '_>) -> Seen {
        Seen(Table::new(width), run.ctx.large_values.kept_rows())
    }

    /// Whether the row of these slots is new.
    pub fn add(&mut self, slots: &[Slot], run: &Pulling<'_, '_>) -> Flow<bool> {
        let Err(hash) = self.0.find(slots, &run.carried.slots, &run.plan.types) else {
            return Ok(false);
        };
        run.hold(&mut self.1, run.values(slots))?;
        self.0.note_next(hash);
        self.0.rows.push(run.values(slots));
        Ok(true)
    }
}
