//! Sorts more pairs than memory holds, in the way in which a large transaction keeps its writes.

use crate::kv::{Isolation, Key, ScanPage, Span, Value};
use crate::{Coordinator, Transaction};
use types::Result;

/// Pairs in one page.
const PAGE_PAIRS: usize = 1024;
const PAGE_BYTES: usize = 256 << 10;

/// Takes pairs in any order, then gives them by key. Its memory counts as a transaction's, and what is beyond that goes to the
/// gateway's scratch file.
pub struct Sorter {
    /// Never committed: the shards do not hear of it.
    buffer: Transaction,
    /// The keys that were not given yet; `None`: all were.
    left: Option<Span>,
}

impl Sorter {
    pub fn new(coordinator: &Coordinator) -> Sorter {
        Sorter {
            buffer: coordinator.begin(Isolation::ReadCommitted, false),
            left: Some(Span {
                start: Key::new(),
                end: Key::from_static(&[0xff]),
            }),
        }
    }

    /// It takes the place of an earlier pair with that key. No key begins with the byte 0xff.
    pub fn push(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<()> {
        assert_ne!(key.first(), Some(&0xff));
        self.buffer.put(key, value)
    }

    /// The next pairs; `None` at the end.
    pub fn next_page(&mut self) -> Result<Option<Vec<(Key, Value)>>> {
        let Some((span, pairs)) = self.left.take().zip(self.buffer.overlay()) else {
            return Ok(None);
        };
        let page = pairs.merge(ScanPage::default(), &span, false, PAGE_PAIRS, PAGE_BYTES)?;
        self.left = page.resume.map(|start| Span { start, ..span });
        let rows = page.rows.into_iter();
        Ok(Some(rows.map(|(key, value, _)| (key, value)).collect()))
    }
}
