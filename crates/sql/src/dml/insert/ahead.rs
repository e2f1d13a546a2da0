//! What can be told of the rows of an INSERT before their turn: see [`crate::dml::writer::ahead`].

use super::{Given, Insert, Source};
use crate::context::StatementContext;
use crate::dml::DmlPlan;
use crate::dml::prepared::{ColumnDefault, Prepared};
use crate::dml::returning::Returning;
use crate::dml::writer::Writer;
use types::routine::{Event, Timing};
use types::{Datum, Row};

impl Insert {
    /// Whether each row is to be written before the next one is computed.
    ///
    /// `RETURNING currval(…)` is about the row before it, and volatile routines see the rows before theirs. For a trigger it is enough that
    /// those are written when it needs the session. One that fires before DO UPDATE must also come before the next row's defaults and
    /// triggers.
    pub(super) fn is_one_by_one(&self, plan: &DmlPlan, writer: &Writer<'_>) -> bool {
        let gathers = || {
            self.may_gather
                && plan.guard.is_none()
                && writer.should_look_ahead(&plan.target)
                && !(self.updates() && may_fire_before_update(&plan.target))
        };
        writer.ctx.queue.is_some() && !gathers()
            || plan.returned.as_ref().is_some_and(Returning::is_volatile)
    }

    /// The first row of its VALUES, with NULL for what cannot be told. `None`: a part of the primary key cannot.
    pub(in crate::dml) fn foreseen(
        &self,
        target: &Prepared,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Option<Row> {
        let Source::Values(rows) = &self.source else {
            return None;
        };
        let mut row = vec![Datum::Null; target.table.columns.len()];
        let default = Given::Default;
        let missing = self.missing.iter().map(|position| (position, &default));
        for (position, given) in self.columns.iter().zip(rows.first()?).chain(missing) {
            let value = match (given, &target.defaults[*position]) {
                (Given::Value(value), _) | (Given::Default, ColumnDefault::Value(value)) => {
                    value.foreseen(&[], params, ctx)
                }
                _ => None,
            };
            row[*position] = value.unwrap_or(Datum::Null);
        }
        let mut key = target.table.primary_key.iter().flat_map(|it| &it.columns);
        key.all(|position| !row[*position].is_null()).then_some(row)
    }
}

fn may_fire_before_update(target: &Prepared) -> bool {
    let mut triggers = target.triggers.iter().map(|it| &it.trigger);
    target.routing.as_ref().is_some_and(|it| it.has_triggers)
        || triggers.any(|it| {
            it.for_each_row && it.timing == Timing::Before && it.events.contains(&Event::Update)
        })
}
