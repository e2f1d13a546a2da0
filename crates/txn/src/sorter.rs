//! Sorts more pairs than memory holds, in the way in which a large transaction keeps its writes.

use crate::kv::{Isolation, Key, ScanPage, Span, Value};
use crate::{Coordinator, Transaction};
use types::Result;

/// Pairs in one page.
const PAGE_PAIRS: usize = 1024;
const PAGE_BYTES: usize = 256 << 10;
/// So many bytes of pairs that come in their order are only lined up, and count for no transaction.
const LINED_UP_BYTES: usize = 512 << 10;

/// Takes pairs in any order, then gives them by key. Its memory counts as a transaction's, and what is beyond that goes to the
/// gateway's scratch file.
pub struct Sorter {
    /// All pairs, as long as they are few and ascend.
    lined_up: Option<Vec<(Key, Value)>>,
    lined_up_bytes: usize,
    /// Never committed: the shards do not hear of it.
    buffer: Transaction,
    /// The keys that were not given yet; `None`: all were.
    left: Option<Span>,
}

impl Sorter {
    pub fn new(coordinator: &Coordinator) -> Sorter {
        Sorter {
            lined_up: Some(Vec::new()),
            lined_up_bytes: 0,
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
        let (key, value): (Key, Value) = (key.into(), value.into());
        if let Some(pairs) = &mut self.lined_up {
            self.lined_up_bytes += size_of::<(Key, Value)>() + key.len() + value.len();
            if self.lined_up_bytes <= LINED_UP_BYTES && pairs.last().is_none_or(|it| it.0 < key) {
                pairs.push((key, value));
                return Ok(());
            }
        }
        for (key, value) in self.lined_up.take().unwrap_or_default() {
            self.buffer.put(key, value)?;
        }
        self.buffer.put(key, value)
    }

    /// The next pairs; `None` at the end.
    pub fn next_page(&mut self) -> Result<Option<Vec<(Key, Value)>>> {
        if let Some(pairs) = &mut self.lined_up {
            let count = PAGE_PAIRS.min(pairs.len());
            let page = Vec::from_iter(pairs.drain(..count));
            return Ok((!page.is_empty()).then_some(page));
        }
        let Some((span, pairs)) = self.left.take().zip(self.buffer.overlay()) else {
            return Ok(None);
        };
        let page = pairs.merge(ScanPage::default(), &span, false, PAGE_PAIRS, PAGE_BYTES)?;
        self.left = page.resume.map(|start| Span { start, ..span });
        let rows = page.rows.into_iter();
        Ok(Some(rows.map(|(key, value, _)| (key, value)).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Limits;
    use crate::testing::{MapShards, still_env};
    use std::collections::BTreeMap;
    use std::sync::Arc;

    #[test]
    fn pairs_come_by_key_whether_or_not_they_were_in_order() {
        let shards = Arc::new(MapShards::default());
        let coordinator = Coordinator::new(shards, still_env(0, 7), Limits::default());
        for (count, last) in [
            (0u32, None),
            (1500, None),
            (9000, None),
            (9, Some(8)),
            (9, Some(3)),
        ] {
            let (mut sorter, mut model) = (Sorter::new(&coordinator), BTreeMap::new());
            for (turn, number) in (0..count).chain(last).enumerate() {
                let (key, value) = (number.to_be_bytes().to_vec(), turn.to_be_bytes().to_vec());
                sorter.push(key.clone(), value.clone()).unwrap();
                model.insert(Key::from(key), Value::from(value));
            }
            let pages = std::iter::from_fn(|| sorter.next_page().unwrap());
            assert!(pages.flatten().eq(model));
        }
    }
}
