//! Which keys and parts of a staged transaction lie where. A shard may be split until the transaction is prepared in it, so the gateway
//! must be able to tell for any border.

use crate::kv::{Key, Span, Staged};
use crate::overlay::Overlay;
use crate::part::Part;
use crate::read_set::successor;
use std::sync::Arc;
use types::{Error, Result};

/// Cheap to clone. A shard gets an empty one.
#[derive(Clone, Debug, Default)]
pub struct Layout(Arc<Whole>);

#[derive(Debug, Default)]
struct Whole {
    writes: Overlay,
    /// Of all parts, in ascending order.
    headers: Vec<Part>,
}

/// It is not part of what a shard is told.
impl PartialEq for Layout {
    fn eq(&self, _: &Layout) -> bool {
        true
    }
}

impl Eq for Layout {}

impl Layout {
    pub(crate) fn new(writes: Overlay, mut headers: Vec<Part>) -> Layout {
        headers.sort_unstable_by(|a, b| a.first.cmp(&b.first));
        Layout(Arc::new(Whole { writes, headers }))
    }

    /// Of all keys. `None`: there are none.
    pub(crate) fn span(&self) -> Option<Span> {
        Some(Span {
            start: self.0.headers.first()?.first.clone(),
            end: successor(&self.0.headers.last()?.last),
        })
    }

    /// What a shard with these keys has. A split cuts the part that it meets in two.
    pub(crate) fn within(&self, span: &Span) -> Result<Option<Staged>> {
        let outermost = |reverse| -> Result<Option<Key>> {
            let (page, _) = self.0.writes.page(span, reverse, 1, usize::MAX)?;
            Ok(page.first().map(|(key, _)| Key::copy_from_slice(key)))
        };
        let (Some(first), Some(last)) = (outermost(false)?, outermost(true)?) else {
            return Ok(None);
        };
        let before = self.0.headers.partition_point(|part| part.last < first);
        let parts = self.0.headers.partition_point(|part| part.first <= last) - before;
        Ok(Some(Staged {
            first,
            last,
            parts: parts as u64,
            layout: self.clone(),
        }))
    }
}

impl Staged {
    /// Takes away what lies at `border` and behind it, which is above the first key and not above the last.
    pub(crate) fn split_off(&mut self, border: &Key) -> Result<Staged> {
        let within = |start: &Key, end: Key| {
            let start = start.clone();
            let found = self.layout.within(&Span { start, end })?;
            found.ok_or_else(|| {
                Error::internal("a staged share has no keys on one side of a border")
            })
        };
        let behind = within(border, successor(&self.last))?;
        *self = within(&self.first, border.clone())?;
        Ok(behind)
    }
}
