//! Row filters of publications: which changes of a table they let through.
//!
//! A row is sent if any publication of its kind of change wants it. An update that takes a row into the filter is an insertion for
//! the subscriber, and one that takes it out a deletion.

use crate::cancel::CancelToken;
use crate::catalog::Catalog;
use crate::catalog::descriptor::Table;
use crate::catalog::publications::{Actions, RowFilter};
use crate::context::{ExprSettings, StatementContext};
use crate::ddl::analysis::{Analyser, RowExpression};
use crate::instance::Instance;
use crate::session::analyser::SessionAnalyser;
use crate::table_codec::TableCodec;
use std::collections::BTreeSet;
use std::sync::Arc;
use txn::history::KeyChange;
use types::{Datum, Result, SqlType, Timestamp};

/// What filters and the expressions of indexes are compiled and evaluated with. They are immutable, so it has no session.
pub(crate) struct Evaluator {
    pub analyser: Box<dyn Analyser>,
    pub context: StatementContext,
}

impl Evaluator {
    pub fn new(instance: &Arc<Instance>, settings: &ExprSettings) -> Evaluator {
        let settings = Arc::new(settings.without_search_path());
        Evaluator {
            analyser: Box::new(SessionAnalyser {
                instance: Arc::clone(instance),
                database: settings.authority.database,
                settings: Arc::clone(&settings),
            }),
            context: instance.context_without_session(
                settings,
                Timestamp::ZERO,
                CancelToken::default(),
            ),
        }
    }
}

/// What each publication of a table says.
pub(super) type Wishes = Vec<(Actions, Option<RowFilter>)>;

/// Those of one table with rows.
pub(super) struct Filters {
    evaluator: Arc<Evaluator>,
    /// `None`: that publication wants all rows.
    conditions: Vec<(Actions, Option<Box<dyn RowExpression>>)>,
    /// The columns that they read: in the table as which rows are shown, and in the stored rows.
    shown_at: Vec<usize>,
    stored_at: Vec<usize>,
    width: usize,
}

impl Filters {
    /// `None`: no publication has one.
    pub fn new(
        evaluator: &Arc<Evaluator>,
        catalog: &Arc<Catalog>,
        (leaf, shown): (&Table, &Arc<Table>),
        wishes: &Wishes,
    ) -> Result<Option<Filters>> {
        if wishes.iter().all(|(_, filter)| filter.is_none()) {
            return Ok(None);
        }
        let (mut conditions, mut read) = (Vec::new(), BTreeSet::new());
        for (actions, filter) in wishes {
            let compiled = filter.as_ref().map(|filter| {
                read.extend(filter.named.iter().map(|(at, _)| *at));
                let (condition, truth) = (filter.condition_on(shown)?, Some(&SqlType::Bool));
                (evaluator.analyser).expression(catalog, Some(shown), &condition, truth)
            });
            conditions.push((*actions, compiled.transpose()?.map(|it| it.expression)));
        }
        let shown_at = Vec::from_iter(read);
        Ok(Some(Filters {
            evaluator: Arc::clone(evaluator),
            conditions,
            stored_at: leaf.positions_of(shown, &shown_at),
            shown_at,
            width: shown.columns.len(),
        }))
    }

    /// Takes from a change the rows that the subscriber is not to have.
    pub fn apply(&self, codec: &TableCodec, change: &mut KeyChange) -> Result<()> {
        let publishes: fn(&Actions) -> bool = match (&change.before, &change.after) {
            (_, None) => |it| it.delete,
            (Some(_), _) => |it| it.update,
            (None, _) => |it| it.insert,
        };
        for side in [&mut change.before, &mut change.after] {
            if let Some(stored) = side
                && !self.passes(codec, stored, publishes)?
            {
                *side = None;
            }
        }
        Ok(())
    }

    fn passes(
        &self,
        codec: &TableCodec,
        stored: &[u8],
        publishes: fn(&Actions) -> bool,
    ) -> Result<bool> {
        let mut row = vec![Datum::Null; self.width];
        let values = codec.decode_row(stored, &self.stored_at)?;
        for (at, value) in self.shown_at.iter().zip(values) {
            row[*at] = value;
        }
        let mut is_asked = false;
        for (_, condition) in self.conditions.iter().filter(|(it, _)| publishes(it)) {
            let Some(condition) = condition else {
                return Ok(true);
            };
            if matches!(
                condition.evaluate(&row, &self.evaluator.context)?,
                Datum::Bool(true)
            ) {
                return Ok(true);
            }
            is_asked = true;
        }
        // Only a publication of the partition itself has this kind of change, and its filter does not count.
        Ok(!is_asked)
    }
}
