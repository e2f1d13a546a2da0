//! All that a transaction has written up to some moment: the latest writes in memory, earlier ones on disk.

use crate::kv::{Key, ScanPage, Span, Value, Write};
use crate::merge::merge;
use crate::spill::{Scan, Spilled};
use crate::writes::Writes;
use std::sync::Arc;
use types::Result;

/// A transaction's uncommitted writes as one statement sees them. Cheap to clone. Errors are those of its scratch file.
#[derive(Clone, Debug, Default)]
pub struct Overlay {
    pub(crate) memory: Arc<Writes>,
    pub(crate) spilled: Option<Arc<Spilled>>,
}

impl Overlay {
    /// `Some(None)`: deleted.
    pub fn get(&self, key: &[u8]) -> Result<Option<Option<Value>>> {
        match (self.memory.get(key), &self.spilled) {
            (None, Some(spilled)) => spilled.get(key),
            (found, _) => Ok(found.map(|value| value.cloned())),
        }
    }

    /// Whether a key of the span may have been written.
    pub fn touches(&self, span: &Span) -> bool {
        !self.memory.page(span, false, 1, usize::MAX).0.is_empty()
            || self
                .spilled
                .as_ref()
                .is_some_and(|spilled| spilled.meets(span))
    }

    /// The page with the writes merged in, within the same limits: it may reach less far than the
    /// committed page, and may be empty with a `resume`.
    pub fn merge(
        &self,
        page: ScanPage,
        span: &Span,
        reverse: bool,
        limit: usize,
        limit_bytes: usize,
    ) -> Result<ScanPage> {
        let (own, own_last) = self.page(span, reverse, limit, limit_bytes)?;
        Ok(merge(own, own_last, page, reverse, limit, limit_bytes))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.memory.is_empty() && self.spilled.is_none()
    }

    /// `false` only if the key is known not to be written.
    pub(crate) fn may_hold(&self, key: &[u8]) -> bool {
        !matches!(self.get(key), Ok(None))
    }

    /// `keys` ascend.
    pub(crate) fn holds_any(&self, keys: &[Key]) -> Result<bool> {
        match (self.memory.holds_any(keys), &self.spilled) {
            (false, Some(spilled)) => spilled.holds_any(keys),
            (held, _) => Ok(held),
        }
    }

    /// The first writes of the span in scan order, as many as one page can need, and the key of the
    /// last of them if there may be more.
    pub(crate) fn page(
        &self,
        span: &Span,
        reverse: bool,
        limit: usize,
        limit_bytes: usize,
    ) -> Result<(Vec<Write>, Option<Key>)> {
        let (mut latest, last) = self.memory.page(span, reverse, limit, limit_bytes);
        let Some(spilled) = self
            .spilled
            .as_deref()
            .filter(|spilled| spilled.meets(span))
        else {
            return Ok((latest, last));
        };
        if reverse {
            latest.reverse();
        }
        // If memory has more than `latest`, those alone fill the page: it never reaches beyond them.
        let mut scan = Scan::new(latest, Some(spilled), Some(span), reverse);
        let (mut page, mut bytes) = (Vec::new(), 0);
        while let Some((key, value)) = scan.next(Write::clone)? {
            bytes += key.len() + value.as_ref().map_or(0, Value::len);
            let last = (page.len() + 1 >= limit || bytes >= limit_bytes).then(|| key.clone());
            page.push((key, value));
            if last.is_some() {
                return Ok((page, last));
            }
        }
        Ok((page, None))
    }

    /// All writes in ascending order.
    pub(crate) fn scan(&self) -> Scan {
        Scan::new(self.memory.sorted(), self.spilled.as_deref(), None, false)
    }
}
