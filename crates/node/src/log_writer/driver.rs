//! Drives the loop until the store closes or fails.

use super::{LogWriter, Outcome};
use crate::inbox::Work;
use crate::registry::Registry;
use futures::future::{Either, select};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

/// How long the loop waits before it tries again to apply on a full disk.
const FULL_DISK_PAUSE: Duration = Duration::from_millis(200);
/// After so many refused turns in a row it waits as long for work: a vote, or that a change of members is committed, is to be written
/// again and again, which would take a whole core.
const REFUSED_TURNS: u32 = 8;

pub(crate) async fn run(mut writer: LogWriter, registry: Arc<Registry>) {
    let end = End(Arc::clone(&registry));
    writer.recovering = false;
    while let Some(work) = next_work(&mut writer, &registry).await {
        let mut turned = turn(&mut writer, work, &registry).await;
        while turned == Turned::Blocked && !registry.inbox.is_closing() {
            writer.env.clock.sleep(FULL_DISK_PAUSE).await;
            let work = registry.inbox.take_work();
            turned = turn(&mut writer, work, &registry).await;
        }
        // Still blocked: the store closes on a full disk, and its next start applies what is left.
        if turned != Turned::Done {
            break;
        }
    }
    // Nothing new was acknowledged since the last sync, but a clean stop saves the replay.
    if let Err(error) = writer.engine.sync() {
        tracing::warn!(%error, "the last sync of the store failed");
    }
    // The engine first: who waits for the end may want to open it again.
    drop(writer);
    drop(end);
}

/// Work, or nothing when it is time to look at the clock. `None`: the store closes and all is done.
async fn next_work(writer: &mut LogWriter, registry: &Registry) -> Option<Work> {
    let inbox = &registry.inbox;
    if inbox.has_failed() {
        // Whoever has failed says nothing more: it may be a copy, whose votes must not count.
        return None;
    }
    let is_stuck = writer.refused_turns >= REFUSED_TURNS;
    if writer.is_busy() && !is_stuck {
        return Some(inbox.take_work());
    }
    if !is_stuck {
        let work = inbox.take_work();
        if !work.is_empty() {
            return Some(work);
        }
        if writer.engine.has_work_ahead() {
            // The clients of the last turn first, also on a thread that they share with the loop.
            breathe().await;
            writer.engine.work_ahead();
        }
    }
    let Some(pause) = is_stuck
        .then_some(FULL_DISK_PAUSE)
        .or_else(|| writer.pause())
    else {
        return poll_fn(|context| inbox.poll_work(context)).await;
    };
    let work = pin!(poll_fn(|context| inbox.poll_work(context)));
    match select(work, writer.env.clock.sleep(pause)).await {
        Either::Left((work, _)) => work,
        Either::Right(((), _)) => Some(inbox.take_work()),
    }
}

/// Says that the loop is gone, also if a broken assertion ends it: nobody may wait for ever.
struct End(Arc<Registry>);

impl Drop for End {
    fn drop(&mut self) {
        self.0.loop_ended();
    }
}

/// What a turn came to.
#[derive(PartialEq)]
enum Turned {
    Done,
    /// See [`Outcome::blocked`].
    Blocked,
    /// There must not be another one: what is on the disk of what was in hand is unknown.
    Failed,
}

async fn turn(writer: &mut LogWriter, work: Work, registry: &Registry) -> Turned {
    let mut outcome = Outcome::default();
    writer.write(work, &mut outcome);
    if writer.awaits_siblings() {
        await_siblings(writer, registry, &mut outcome).await;
    }
    let may_rest = writer.answer_committed_prepares(&outcome);
    writer.show();
    if may_rest {
        let work = pin!(poll_fn(|context| registry.inbox.poll_arrival(context)));
        select(work, writer.env.clock.sleep(super::prepares::MOST_REST)).await;
    }
    breathe().await;
    writer.apply(&mut outcome);
    writer.show();
    breathe().await;
    match (outcome.failure, outcome.blocked) {
        (Some(error), _) => {
            registry.replicas.fail(&error);
            Turned::Failed
        }
        (None, true) => Turned::Blocked,
        (None, false) => Turned::Done,
    }
}

/// Ends the first half of a turn whose sync waits: see [`super::siblings`].
async fn await_siblings(writer: &mut LogWriter, registry: &Registry, outcome: &mut Outcome) {
    let mut over = writer.env.clock.sleep(super::siblings::MOST_WAIT);
    while writer.awaits_siblings() {
        // Borrowed as a whole, for the writer is not `Sync`.
        let (waiting, over) = (&mut *writer, &mut over);
        let more = poll_fn(move |context| {
            let is_wanted = |shard| waiting.can_share_sync(shard);
            match registry.inbox.poll_siblings(context, is_wanted) {
                Poll::Pending => over.as_mut().poll(context).map(|()| None),
                more => more,
            }
        });
        let more = more.await;
        writer.write_more(more, outcome);
    }
}

/// Lets others run between the parts of a turn, where there is one thread for all; on a thread of its
/// own it costs some nanoseconds. The sessions of a real node run there, too, so the simulator must.
async fn breathe() {
    let mut yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
