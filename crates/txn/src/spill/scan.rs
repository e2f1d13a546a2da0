//! The writes in memory and those of all segments, merged in the order of their keys.

use super::{File, Segment, Spilled};
use crate::kv::{Key, Span, Write};
use crate::part::Part;
use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::Range;
use std::sync::Arc;
use types::Result;

/// Gives the latest write of each key. Holds one block of each segment that it has reached and not passed.
pub(crate) struct Scan {
    span: Option<Span>,
    cursors: BinaryHeap<Box<Cursor>>,
    /// The key that was given last.
    given: Vec<u8>,
}

/// Has a write or a block left.
struct Cursor {
    /// Later writes have higher ones.
    rank: usize,
    reverse: bool,
    writes: Arc<Vec<Write>>,
    /// What is left of `writes`, and of the segment's blocks.
    left: Range<usize>,
    blocks: Range<usize>,
    segment: Option<(Arc<File>, Arc<Segment>)>,
}

impl Scan {
    /// `latest`: within the span, in ascending order. No span: all keys.
    pub(crate) fn new(
        latest: Vec<Write>,
        spilled: Option<&Spilled>,
        span: Option<&Span>,
        reverse: bool,
    ) -> Self {
        let mut cursors = vec![Cursor {
            rank: usize::MAX,
            reverse,
            left: 0..latest.len(),
            writes: Arc::new(latest),
            blocks: 0..0,
            segment: None,
        }];
        if let Some(Spilled { file, segments }) = spilled {
            for (rank, segment) in segments.iter().enumerate() {
                let all = &segment.blocks;
                let blocks = span.map_or(0..all.len(), |span| {
                    all.partition_point(|block| *block.last < *span.start)
                        ..all.partition_point(|block| *block.first < *span.end)
                });
                cursors.extend((!blocks.is_empty()).then(|| Cursor {
                    rank,
                    reverse,
                    writes: Arc::default(),
                    left: 0..0,
                    blocks,
                    segment: Some((Arc::clone(file), Arc::clone(segment))),
                }));
            }
        }
        cursors.retain(|cursor| !cursor.is_over());
        Scan {
            span: span.cloned(),
            cursors: cursors.into_iter().map(Box::new).collect(),
            given: Vec::new(),
        }
    }

    /// Shows the next write to `take`. `None`: there is none.
    pub(crate) fn next<T>(&mut self, mut take: impl FnMut(&Write) -> T) -> Result<Option<T>> {
        let mut taken = None;
        while taken.is_none()
            && let Some(mut cursor) = self.cursors.peek_mut()
        {
            let reverse = cursor.reverse;
            match step(&mut cursor.left, reverse) {
                None => cursor.read_block(self.span.as_ref())?,
                // An earlier write of the same key.
                Some(at) if !self.given.is_empty() && cursor.writes[at].0 == self.given => {}
                Some(at) => {
                    self.given.clear();
                    self.given.extend_from_slice(&cursor.writes[at].0);
                    taken = Some(take(&cursor.writes[at]));
                }
            }
            if cursor.is_over() {
                PeekMut::pop(cursor);
            }
        }
        Ok(taken)
    }

    /// The same for a scan of all keys in ascending order. It shows a whole block at once where no other write lies among its keys,
    /// as in a load of sorted rows. `false`: there is none.
    pub(crate) fn next_some(&mut self, mut take: impl FnMut(&[u8], Option<&[u8]>)) -> Result<bool> {
        let Some(block) = self.take_block()? else {
            let taken = self.next(|(key, value)| take(key, value.as_deref()))?;
            return Ok(taken.is_some());
        };
        block
            .unpack()?
            .iter()
            .for_each(|(key, value)| take(key, value));
        self.given = block.last.to_vec();
        Ok(true)
    }

    fn take_block(&mut self) -> Result<Option<Part>> {
        let begins_block = |it: &Cursor| it.left.is_empty() && *it.key() > self.given[..];
        let first = self.cursors.peek_mut().filter(|it| begins_block(it));
        let Some(mut cursor) = first.map(PeekMut::pop) else {
            return Ok(None);
        };
        assert!(self.span.is_none() && !cursor.reverse);
        let (file, segment) = cursor.segment.as_ref().expect("it has a block left");
        let block = &segment.blocks[cursor.blocks.start];
        let is_alone = (self.cursors.peek()).is_none_or(|next| *block.last < *next.key());
        let part = is_alone.then(|| file.part(block)).transpose()?;
        cursor.blocks.start += usize::from(is_alone);
        self.cursors.extend((!cursor.is_over()).then_some(cursor));
        Ok(part)
    }
}

fn step(range: &mut Range<usize>, reverse: bool) -> Option<usize> {
    match reverse {
        true => range.next_back(),
        false => range.next(),
    }
}

impl Cursor {
    fn is_over(&self) -> bool {
        self.left.is_empty() && self.blocks.is_empty()
    }

    fn read_block(&mut self, span: Option<&Span>) -> Result<()> {
        let mut blocks = self.blocks.clone();
        if let Some((at, (file, segment))) =
            step(&mut blocks, self.reverse).zip(self.segment.as_ref())
        {
            self.writes = file.read(&segment.blocks[at])?;
            let place = |bound: &Key| self.writes.partition_point(|(key, _)| key < bound);
            self.left = span.map_or(0..self.writes.len(), |span| {
                place(&span.start)..place(&span.end)
            });
        }
        self.blocks = blocks;
        Ok(())
    }

    /// Its next key; of a block that is not read yet, where that begins.
    fn key(&self) -> &[u8] {
        if let Some(at) = step(&mut self.left.clone(), self.reverse) {
            return &self.writes[at].0;
        }
        match (step(&mut self.blocks.clone(), self.reverse), &self.segment) {
            (Some(at), Some((_, segment))) if self.reverse => &segment.blocks[at].last,
            (Some(at), Some((_, segment))) => &segment.blocks[at].first,
            _ => &[],
        }
    }
}

/// The greatest comes next.
impl Ord for Cursor {
    fn cmp(&self, other: &Self) -> Ordering {
        let keys = self.key().cmp(other.key());
        let keys = if self.reverse { keys } else { keys.reverse() };
        keys.then(self.rank.cmp(&other.rank))
    }
}

impl PartialOrd for Cursor {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Cursor {
    fn eq(&self, other: &Self) -> bool {
        self.rank == other.rank
    }
}

impl Eq for Cursor {}
