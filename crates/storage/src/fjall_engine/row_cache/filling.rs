//! Leaves are read from the tree.

use crate::leaf::{Leaf, MAX_BYTES, MAX_PAIRS};
use fjall::{UserKey, UserValue};
use std::iter::Peekable;
use std::ops::Bound::{Excluded, Included};

/// Half of a new leaf, which has room to grow. Reading it takes about as long as a seek.
const HALF_PAIRS: usize = MAX_PAIRS / 4;
const HALF_BYTES: usize = MAX_BYTES / 4;

type Pair = (UserKey, UserValue);

/// The leaf around `key`, and those that follow it, `most` in all, within `lower..upper`. They end before a pair that is too large
/// or damaged: a read that needs it will tell.
pub fn read(tree: &fjall::Keyspace, [lower, key, upper]: [&[u8]; 3], most: usize) -> Vec<Leaf> {
    let between = |start, end| {
        let range = (start < end).then(|| tree.range::<&[u8], _>((Included(start), Excluded(end))));
        range.into_iter().flatten().map(|it| it.into_inner().ok())
    };
    let (mut leaves, mut pairs) = (Vec::new(), Vec::with_capacity(2 * HALF_PAIRS));
    let mut start = match take(&mut between(lower, key).rev().peekable(), 1, &mut pairs) {
        None => return leaves,
        Some(None) => UserKey::from(lower),
        Some(Some(_)) => pairs.last().map_or(key, |(first, _)| first).into(),
    };
    pairs.reverse();
    let mut above = between(key, upper).peekable();
    while leaves.len() < most
        && let Some(next) = take(
            &mut above,
            if leaves.is_empty() { 1 } else { 2 },
            &mut pairs,
        )
        && let end = next.unwrap_or_else(|| upper.into())
        && start < end
        && let Some(leaf) = Leaf::of(&start, &end, &pairs)
    {
        leaves.push(leaf);
        pairs.clear();
        start = end;
    }
    leaves
}

/// Takes the pairs for so many halves of a leaf. Returns the key of the next one, if there is one; `None` if it cannot be read.
fn take(
    from: &mut Peekable<impl Iterator<Item = Option<Pair>>>,
    halves: usize,
    pairs: &mut Vec<Pair>,
) -> Option<Option<UserKey>> {
    let (most, mut bytes) = (pairs.len() + halves * HALF_PAIRS, 0);
    while let Some(next) = from.peek() {
        let (key, value) = next.as_ref()?;
        bytes += key.len() + value.len();
        if pairs.len() == most || bytes > halves * HALF_BYTES {
            return Some(Some(key.clone()));
        }
        pairs.push(from.next()??);
    }
    Some(None)
}
