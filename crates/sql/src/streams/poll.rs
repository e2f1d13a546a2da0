//! `pg_logical_slot_get_changes` and its kin: the messages of a slot's plugin as rows.
//!
//! The slot is not held meanwhile. It is moved once the answer is complete, and only if nobody else has moved it.

use super::changes::{MAX_BYTES, ROW_BYTES};
use super::slots::{Slot, Slots};
use super::{Event, Feed, Selection, present};
use crate::context::StatementContext;
use crate::pg_catalog::value::{array, text};
use crate::query::casts::format_with_names;
use bytes::Bytes;
use logical::{Encoder, Plugin};
use std::sync::Arc;
use txn::ReadScope;
use types::packed::Value;
use types::packed::lsn::{Lsn, PG_LSN};
use types::packed::xid::{XID, Xid};
use types::{CompositeType, Datum, Error, Result, SqlState, SqlType, Timestamp};

/// The arguments of a call.
pub(crate) struct Poll {
    pub slot: String,
    pub upto: Timestamp,
    /// It ends with the transaction that reaches so many rows.
    pub limit: usize,
    pub options: Vec<(String, Option<String>)>,
    pub is_binary: bool,
    /// The slot is moved behind the answer.
    pub consumes: bool,
}

struct Answer {
    is_binary: bool,
    columns: CompositeType,
    rows: Vec<Datum>,
    bytes: usize,
    /// Of the last message that had one.
    position: Lsn,
}

pub(crate) fn columns(is_binary: bool) -> CompositeType {
    let data = if is_binary {
        SqlType::Bytea
    } else {
        SqlType::Text
    };
    CompositeType::anonymous(vec![
        ("lsn".into(), PG_LSN.sql_type()),
        ("xid".into(), XID.sql_type()),
        ("data".into(), data),
    ])
}

impl Poll {
    /// The rows as an array.
    pub async fn read(mut self, ctx: StatementContext, slots: Slots) -> Result<Datum> {
        let (_, session) = ctx.effects.session()?;
        let mut slot = slots.find(&self.slot).await?;
        if self.consumes
            && let Some(due) = session.taken.next_due(&self.slot)
        {
            (slot.confirmed, self.upto) = (due.start.0, due.end);
            (self.consumes, self.limit) = (false, usize::MAX);
        }
        let (mut feed, mut encoder) = self.open(&ctx, &slots, &slot).await?;
        let upto = self
            .upto
            .min(present(&slots.instance, ReadScope::All).await?);
        let mut answer = Answer {
            is_binary: self.is_binary,
            columns: columns(self.is_binary),
            rows: Vec::new(),
            bytes: 0,
            position: Lsn(0),
        };
        let mut last = Timestamp::ZERO;
        'events: while let Some(events) = feed.next(upto).await? {
            ctx.pause().await?;
            for event in events {
                let (at, id) = (event.at(), encoder.transaction_id());
                if (last < at || matches!(event, Event::Passed(_))) && encoder.commit() {
                    answer.take(&mut encoder, id)?;
                    if answer.rows.len() >= self.limit {
                        break 'events;
                    }
                }
                last = at;
                event.encode(&mut encoder)?;
                let id = encoder.transaction_id();
                answer.take(&mut encoder, id)?;
            }
        }
        if self.consumes {
            let after = Timestamp(slot.confirmed);
            if after < last {
                // After an error it is not known where the slot stands.
                let moved = slots.consume(&slot, last).await;
                moved.inspect_err(|_| session.note_unrepeatable())?;
            }
            session.taken.note(self.slot, after..last);
        }
        Ok(array(SqlType::Composite(answer.columns), answer.rows))
    }

    async fn open(
        &self,
        ctx: &StatementContext,
        slots: &Slots,
        slot: &Slot,
    ) -> Result<(Feed, Encoder)> {
        let plugin = Plugin::named(&slot.plugin)?;
        let format = plugin.format(&self.options)?;
        if plugin == Plugin::Pgoutput && !self.is_binary {
            let message = "logical decoding output plugin \"pgoutput\" produces binary output";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).hint(
                "Use pg_logical_slot_get_binary_changes or pg_logical_slot_peek_binary_changes.",
            ));
        }
        let instance = Arc::clone(&slots.instance);
        let (selection, publications) = Selection::of(&format, &instance, &ctx.settings);
        for name in &publications {
            ctx.catalog.publication(slots.database, name)?;
        }
        let after = Timestamp(slot.confirmed);
        let feed = Feed::open(instance, slots.database, selection, after).await?;
        Ok((feed, Encoder::new(format, Arc::new(format_with_names(ctx)))))
    }
}

impl Answer {
    /// Takes the encoder's messages, which are of the transaction with this id.
    fn take(&mut self, encoder: &mut Encoder, id: u32) -> Result<()> {
        for (own, data) in std::mem::take(&mut encoder.messages).of_plugin() {
            self.bytes += ROW_BYTES + data.len();
            if self.bytes > MAX_BYTES {
                let message = format!("the changes take more than {} MiB", MAX_BYTES >> 20);
                return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).hint(
                    "Give a number of rows as the third argument, or use START_REPLICATION.",
                ));
            }
            if own != Lsn(0) {
                self.position = own;
            }
            let data = match self.is_binary {
                true => Datum::Bytea(Bytes::copy_from_slice(data)),
                false => text(&String::from_utf8_lossy(data).replace('\0', "\u{fffd}")),
            };
            let values = vec![self.position.pack(), Xid(id).pack(), data];
            self.rows.push(self.columns.record(values));
        }
        Ok(())
    }
}
