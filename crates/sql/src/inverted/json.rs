//! The terms of `jsonb`: one for each scalar, with the way to it.
//!
//! ```text
//! {"a": [{"b": 7}]}      v · a · b · end of keys · 7 · arrays: one behind 1 key
//! ```
//!
//! Places in arrays do not count, as in `@>`. Which steps are arrays comes last, so that a prefix finds a value whether arrays lie on the
//! way to it or not.

use super::class::Show;
use super::keys::MAX_TERM_BYTES;
use super::query::{Builder, Query};
use types::{Datum, Jsonb, Result, key};

/// Tells these terms from those of keys.
const VALUE: u8 = b'v';
/// Neither is part of any text in UTF-8.
const KEY_END: u8 = 0xfe;
const KEYS_END: u8 = 0xff;

/// The way from the top of a document to one of its values.
#[derive(Clone, Default)]
pub(super) struct Way {
    keys: Vec<u8>,
    /// How many keys there are, and how many come before each array. Long before they are too many to count, terms are cut.
    depth: u8,
    arrays: Vec<u8>,
}

impl Way {
    pub fn enter(&mut self, key: &str) {
        let room = MAX_TERM_BYTES.saturating_sub(self.keys.len());
        self.keys
            .extend_from_slice(&key.as_bytes()[..key.len().min(room)]);
        self.keys.push(KEY_END);
        self.depth = self.depth.saturating_add(1);
    }

    /// Writes the term of a scalar at its end.
    pub fn term(&self, scalar: &Jsonb, out: &mut Vec<u8>) {
        out.clear();
        out.push(VALUE);
        out.extend_from_slice(&self.keys);
        out.push(KEYS_END);
        key::encode(out, &Datum::Jsonb(scalar.clone()), false, false);
        out.extend_from_slice(&self.arrays);
    }

    /// Shows the scalars in a value. Documents have a bounded depth.
    fn walk(&mut self, value: &Jsonb, term: &mut Vec<u8>, show: Show<'_>) -> Result<()> {
        match value {
            Jsonb::Array(items) => {
                self.arrays.push(self.depth);
                items
                    .iter()
                    .try_for_each(|item| self.walk(item, term, show))?;
                self.arrays.pop();
                Ok(())
            }
            Jsonb::Object(members) => members.iter().try_for_each(|(key, member)| {
                let (length, depth) = (self.keys.len(), self.depth);
                self.enter(key);
                self.walk(member, term, show)?;
                self.keys.truncate(length);
                self.depth = depth;
                Ok(())
            }),
            scalar => {
                self.term(scalar, term);
                show(term)
            }
        }
    }
}

pub(super) fn terms(document: &Jsonb, show: Show<'_>) -> Result<()> {
    Way::default().walk(document, &mut Vec::new(), show)
}

/// Shows the texts that `?` finds in a document.
pub(super) fn keys(document: &Jsonb, show: &mut dyn FnMut(&str) -> Result<()>) -> Result<()> {
    let strings = match document {
        Jsonb::Object(members) => return members.iter().try_for_each(|(key, _)| show(key)),
        Jsonb::Array(items) => &items[..],
        scalar => std::slice::from_ref(scalar),
    };
    strings.iter().try_for_each(|item| match item {
        Jsonb::String(text) => show(text),
        _ => Ok(()),
    })
}

/// `document @> part`.
pub(super) fn containing(part: &Jsonb, builder: &mut Builder) -> Result<Query> {
    builder.is_exact &= scalars_if_exact(part).is_some();
    let mut found = Vec::new();
    let mut add = |term: &[u8]| {
        found.push(builder.term(term));
        Ok(())
    };
    terms(part, &mut add)?;
    if !part.is_scalar() {
        return Ok(builder.all(found));
    }
    // At the top, an array contains a bare scalar.
    terms(&Jsonb::array(vec![part.clone()]), &mut add)?;
    Ok(builder.any(found))
}

/// How many scalars it has. `None`: terms do not tell whether a document contains it, because an empty array or object has none, and
/// two terms may come from different elements of an array.
fn scalars_if_exact(part: &Jsonb) -> Option<usize> {
    let count = match part {
        Jsonb::Array(items) => {
            let is_one = |item| scalars_if_exact(item) == Some(1);
            items.iter().all(is_one).then_some(items.len())
        }
        Jsonb::Object(members) => members.iter().map(|(_, it)| scalars_if_exact(it)).sum(),
        _ => Some(1),
    };
    count.filter(|count| *count > 0)
}
