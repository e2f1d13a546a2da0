//! The stream of one replication connection: a slot's changes as messages, and what the client confirms of them.
//!
//! Messages are given in *pieces* that end with a transaction, unless that is large. Behind each stands a keepalive that asks for a
//! reply: `pg_recvlogical` goes on from the position that it last reported, so it writes nothing twice after it has lost its node.

use super::slots::{Slots, require_history};
use super::{Event, Feed, Selection, present};
use crate::context::ExprSettings;
use crate::query::object_names::CatalogNames;
use crate::session::shared::SessionShared;
use futures::StreamExt;
use futures::stream::BoxStream;
use logical::{Encoder, Feedback, Format, Messages, Plugin, StartReplication, position};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use txn::ReadScope;
use types::{Error, FormatContext, Result, SqlState, Timestamp};

/// A piece ends with the first transaction that reaches so many bytes, or within one that has four times as many.
const PIECE_BYTES: usize = 64 << 10;
/// Between two looks for new commits: after some were found, and at most.
const BUSY_PAUSE: Duration = Duration::from_millis(10);
const IDLE_PAUSE: Duration = Duration::from_millis(100);
/// Between two writes of the slot: while the client confirms transactions, and while only time passes.
const BUSY_SAVE: Duration = Duration::from_secs(1);
const IDLE_SAVE: Duration = Duration::from_secs(10);
/// By how much a position that another node has given may be ahead of this node's present.
const AHEAD_MILLIS: u64 = 10_000;

/// See the module. [`ChangeStream::close`] is to be called however it ends.
pub struct ChangeStream {
    slots: Slots,
    slot: String,
    pieces: BoxStream<'static, Result<(Messages, Timestamp)>>,
    /// The commits up to here were given whole.
    sent: Timestamp,
    confirmed: Arc<AtomicU64>,
    session: Arc<SessionShared>,
    /// The present when it began.
    began: Timestamp,
}

/// What `pg_stat_replication` shows of a stream.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Progress {
    /// It has sent all that was committed before it began.
    pub has_caught_up: bool,
    pub sent: u64,
    /// The positions that the client has written, flushed and applied; 0 where it has named none.
    pub reported: [u64; 3],
    /// When it was last heard, in Unix microseconds.
    pub reply_micros: Option<i64>,
}

/// Makes the pieces, and saves the slot's position meanwhile.
struct Producer {
    slots: Slots,
    slot: String,
    publications: Vec<String>,
    feed: Feed,
    /// How far the feed is to read.
    upto: Timestamp,
    pause: Duration,
    events: VecDeque<Event>,
    encoder: Encoder,
    settings: Arc<ExprSettings>,
    /// The newest commit that has had a message.
    newest: Timestamp,
    /// The commits up to here are encoded whole.
    passed: Timestamp,
    confirmed: Arc<AtomicU64>,
    /// The position that was saved last, and when (monotonic nanoseconds).
    saved: (Timestamp, u64),
}

impl ChangeStream {
    /// Takes the slot. The stream begins at its position, or at the client's if that is later.
    pub(crate) async fn open(
        slots: Slots,
        session: Arc<SessionShared>,
        start: &StartReplication,
        style: Arc<FormatContext>,
        settings: Arc<ExprSettings>,
    ) -> Result<ChangeStream> {
        let slot = slots.take(&start.slot).await?;
        let saved = Timestamp(slot.confirmed);
        let opened = async {
            let format = Plugin::named(&slot.plugin)?.format(&start.options)?;
            Producer::open(slots.clone(), start, saved, format, style, settings).await
        };
        let producer = match opened.await {
            Ok(producer) => producer,
            Err(error) => {
                release(&slots, &slot.name, saved).await;
                return Err(error);
            }
        };
        let stream = ChangeStream {
            session,
            began: producer.upto,
            slots,
            slot: slot.name,
            sent: producer.passed,
            confirmed: Arc::clone(&producer.confirmed),
            pieces: Box::pin(futures::stream::unfold(producer, |mut it| async move {
                let piece = it.next().await;
                Some((piece, it))
            })),
        };
        stream.show(|_| {});
        Ok(stream)
    }

    /// The next piece, once there are changes. The future may be dropped at any time; an error ends the stream.
    pub async fn next(&mut self) -> Result<Messages> {
        loop {
            let piece = self.pieces.next().await;
            let (mut messages, passed) = piece.expect("the producer never ends")?;
            let has_ended_one = std::mem::replace(&mut self.sent, passed) < passed;
            self.show(|_| {});
            if messages.bytes() > 0 {
                messages.keepalive(position::after(passed), self.now_micros(), has_ended_one);
                return Ok(messages);
            }
        }
    }

    /// Tells the client how far the stream has come.
    pub fn keepalive(&self, wants_reply: bool) -> Messages {
        let mut messages = Messages::default();
        messages.keepalive(position::after(self.sent), self.now_micros(), wants_reply);
        messages
    }

    /// Takes in a message of the client. Returns whether it asks for a keepalive.
    pub fn hear(&mut self, message: &[u8]) -> Result<bool> {
        let feedback = Feedback::decode(message)?;
        let flushed = position::passed(feedback.flushed).min(self.sent);
        self.confirmed.fetch_max(flushed.0, Ordering::Relaxed);
        self.show(|progress| {
            let named = [feedback.written, feedback.flushed, feedback.applied];
            for (known, named) in progress.reported.iter_mut().zip(named) {
                *known = named.0.max(*known);
            }
            progress.reply_micros = Some(self.now_micros());
        });
        Ok(feedback.wants_reply)
    }

    /// Saves what the client has confirmed, and lets go of the slot.
    pub async fn close(self) {
        drop(self.pieces);
        self.session.activity.lock().stream = None;
        let confirmed = Timestamp(self.confirmed.load(Ordering::Relaxed));
        release(&self.slots, &self.slot, confirmed).await;
    }

    /// Brings what other sessions see of it up to date.
    fn show(&self, change: impl FnOnce(&mut Progress)) {
        let mut activity = self.session.activity.lock();
        let progress = activity.stream.get_or_insert_default();
        progress.has_caught_up = self.began <= self.sent;
        progress.sent = position::after(self.sent).0;
        change(progress);
    }

    fn now_micros(&self) -> i64 {
        self.slots.instance.env.clock.wall_micros()
    }
}

/// If it fails, the slot is free when the session ends, and the next stream sends more again.
async fn release(slots: &Slots, slot: &str, confirmed: Timestamp) {
    if let Err(error) = slots.save(slot, confirmed, true).await {
        tracing::debug!("slot {slot} keeps its earlier position: {error}");
    }
}

impl Producer {
    async fn open(
        slots: Slots,
        start: &StartReplication,
        saved: Timestamp,
        format: Format,
        style: Arc<FormatContext>,
        settings: Arc<ExprSettings>,
    ) -> Result<Producer> {
        let instance = Arc::clone(&slots.instance);
        // Also where the client names a later position: a slot that is lost has not kept the rows of truncated tables.
        require_history(instance.coordinator.shards(), saved).await?;
        let after = saved.max(position::passed(start.position));
        let mut now = present(&instance, ReadScope::All).await?;
        if after > now.plus_millis(AHEAD_MILLIS) {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("position {} is in the future", start.position),
            )
            .hint("Positions of another cluster mean nothing here. 0/0 is the slot's own."));
        }
        while now < after {
            instance.env.clock.sleep(IDLE_PAUSE).await;
            now = present(&instance, ReadScope::All).await?;
        }
        let (selection, publications) = Selection::of(&format, &instance, &settings);
        let now_nanos = instance.env.clock.monotonic_nanos();
        let producer = Producer {
            feed: Feed::open(instance, slots.database, selection, after).await?,
            slots,
            slot: start.slot.clone(),
            publications,
            upto: now,
            pause: BUSY_PAUSE,
            events: VecDeque::new(),
            encoder: Encoder::new(format, style),
            settings,
            newest: Timestamp::ZERO,
            passed: after,
            confirmed: Arc::new(AtomicU64::new(saved.0)),
            saved: (saved, now_nanos),
        };
        producer.require_definitions().await?;
        Ok(producer)
    }

    /// A piece, which may be empty, and up to where all commits are in it or in those before.
    async fn next(&mut self) -> Result<(Messages, Timestamp)> {
        self.save().await?;
        while self.events.is_empty() {
            match self.feed.next(self.upto).await? {
                Some(events) => self.events = events.into(),
                None => self.look_again().await?,
            }
        }
        // Values of `regclass` and its like may name objects that are newer than the stream.
        Arc::make_mut(&mut self.encoder.style).object_names = Some(Arc::new(CatalogNames {
            catalog: self.slots.instance.catalog.current(),
            settings: Arc::clone(&self.settings),
        }));
        loop {
            self.encoder.now_micros = self.slots.instance.env.clock.wall_micros();
            if self.encode()? {
                return Ok((std::mem::take(&mut self.encoder.messages), self.passed));
            }
            self.slots.instance.env.spawn.make_way().await;
            // The window has more, if only its end.
            self.events = self.feed.next(self.upto).await?.unwrap_or_default().into();
        }
    }

    /// `true`: the piece is complete; else the events are used up.
    fn encode(&mut self) -> Result<bool> {
        while let Some(event) = self.events.pop_front() {
            let at = event.at();
            if matches!(event, Event::Passed(_)) {
                self.encoder.commit();
                self.passed = at;
                return Ok(true);
            }
            let most_bytes = match at > self.newest && self.encoder.commit() {
                true => {
                    self.passed = self.newest;
                    PIECE_BYTES
                }
                false => 4 * PIECE_BYTES,
            };
            if self.encoder.messages.bytes() >= most_bytes {
                self.events.push_front(event);
                return Ok(true);
            }
            (self.newest, self.pause) = (at, BUSY_PAUSE);
            event.encode(&mut self.encoder)?;
        }
        Ok(false)
    }

    async fn look_again(&mut self) -> Result<()> {
        let instance = &self.slots.instance;
        instance.env.clock.sleep(self.pause).await;
        self.pause = (2 * self.pause).min(IDLE_PAUSE);
        let now = present(instance, ReadScope::Spans(&self.feed.spans())).await?;
        self.upto = self.upto.max(now);
        self.require_definitions().await?;
        self.save().await
    }

    /// A stream without its database or one of its publications would be silent for ever.
    async fn require_definitions(&self) -> Result<()> {
        let (instance, database) = (&self.slots.instance, self.slots.database);
        let names = &self.publications;
        instance.catch_up().await?;
        let catalog = instance.catalog.current();
        if catalog.database(database).is_none() {
            let message = "the database of the stream was dropped";
            return Err(Error::new(SqlState::INVALID_CATALOG_NAME, message));
        }
        (names.iter()).try_for_each(|name| catalog.publication(database, name).map(drop))
    }

    async fn save(&mut self) -> Result<()> {
        let (saved, saved_nanos) = self.saved;
        let confirmed = Timestamp(self.confirmed.load(Ordering::Relaxed));
        let now_nanos = self.slots.instance.env.clock.monotonic_nanos();
        let due = match saved < confirmed && saved < self.newest {
            true => BUSY_SAVE,
            false => IDLE_SAVE,
        };
        if Duration::from_nanos(now_nanos.saturating_sub(saved_nanos)) < due {
            return Ok(());
        }
        self.saved.1 = now_nanos;
        match self.slots.save(&self.slot, confirmed, false).await {
            Ok(()) => self.saved.0 = confirmed,
            Err(error) if error.state == SqlState::OBJECT_IN_USE => return Err(error),
            Err(error) => tracing::debug!("slot {} is saved later: {error}", self.slot),
        }
        Ok(())
    }
}
