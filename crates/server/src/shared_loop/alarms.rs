//! Timers that a loop's own thread keeps (decision 84).
//!
//! A loop sets one whenever it waits, and drops it when work comes. One of the runtime's would wake a worker twice if it is the next to
//! end: to tell it so, and at that end, even if it was dropped.

use futures::task::AtomicWaker;
use std::cell::RefCell;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

/// It is set as long as its [`Sleep`] lives.
struct Alarm {
    end: Instant,
    waker: AtomicWaker,
}

thread_local! {
    /// `None` on other threads. A loop waits for one or two at a time.
    static ALARMS: RefCell<Option<Vec<Weak<Alarm>>>> = const { RefCell::new(None) };
}

/// From now on this thread calls [`ring`] before each poll, and sleeps no longer than [`until_next`].
pub(super) fn adopt_thread() {
    ALARMS.set(Some(Vec::new()));
}

/// `None`: this thread keeps no timers, or the time never ends.
pub fn sleep(duration: Duration) -> Option<Sleep> {
    ALARMS.with_borrow_mut(|alarms| {
        let alarms = alarms.as_mut()?;
        let alarm = Arc::new(Alarm {
            end: Instant::now().checked_add(duration)?,
            waker: AtomicWaker::new(),
        });
        alarms.push(Arc::downgrade(&alarm));
        Some(Sleep { alarm, timer: None })
    })
}

pub(super) fn until_next() -> Option<Duration> {
    ALARMS.with_borrow(|alarms| {
        let set = alarms.iter().flatten().filter_map(Weak::upgrade);
        let next = set.map(|alarm| alarm.end).min()?;
        Some(next.saturating_duration_since(Instant::now()))
    })
}

/// Wakes the tasks whose time is over, and forgets the alarms that were dropped.
pub(super) fn ring() {
    let now = Instant::now();
    let stays = |alarm: &Weak<Alarm>| match alarm.upgrade() {
        Some(alarm) if alarm.end <= now => {
            alarm.waker.wake();
            false
        }
        alarm => alarm.is_some(),
    };
    ALARMS.with_borrow_mut(|alarms| alarms.iter_mut().for_each(|it| it.retain(stays)));
}

/// See the module.
pub struct Sleep {
    alarm: Arc<Alarm>,
    /// The runtime's, once a task of the runtime waits: the loop's thread may block or end meanwhile.
    timer: Option<Pin<Box<tokio::time::Sleep>>>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let end = self.alarm.end;
        if Instant::now() >= end {
            return Poll::Ready(());
        }
        if ALARMS.with_borrow(Option::is_some) {
            self.alarm.waker.register(context.waker());
            return Poll::Pending;
        }
        let timer = || Box::pin(tokio::time::sleep_until(end.into()));
        self.timer.get_or_insert_with(timer).as_mut().poll(context)
    }
}
