//! Where recent commits have written, for change streams: with it a stream reads the changed keys, not whole tables.
//!
//! A lease holder keeps it only while streams ask, and only for its lease. It is a hint that may name too much and never
//! too little: for a time that it does not cover the answer is "unknown", and the spans are scanned.
//!
//! Unlike [`crate::table_changes`] it notes a commit over several shards with its outcome, under its real timestamp. So it
//! is complete up to a timestamp only once the outcomes up to there are applied.

use std::collections::VecDeque;
use std::sync::Arc;
use txn::Footprint;
use txn::history::common_parts;
use txn::kv::{Key, Span};
use types::Timestamp;

/// Memory of one shard's notes, in bytes: some 70,000 keys.
const MAX_BYTES: usize = 4 << 20;
/// The same of a store. Its shards that have notes get equal parts.
const STORE_BYTES: usize = 64 << 20;
/// What a note takes beside its keys, in bytes.
const NOTE_BYTES: usize = size_of::<Note>();
/// Notes are kept and forgotten in chunks of about so many bytes, so that a commit seldom allocates or frees anything.
const CHUNK_BYTES: usize = 4 << 10;
/// How long notes are kept, and how long after the last question new ones are made. A stream that takes longer to scan its tables
/// would never find notes.
const KEPT_MILLIS: u64 = 600_000;

/// See the module.
#[derive(Default)]
pub struct WrittenKeys(Option<Box<Notes>>);

/// Counts the shards of a store that have notes: each holds a copy.
#[derive(Clone, Default)]
pub struct NotingShards(Arc<()>);

struct Notes {
    /// All commits above it are noted.
    since: Timestamp,
    /// When the last question came.
    asked_at: Timestamp,
    /// In the order in which they were made, which is nearly that of their timestamps.
    chunks: VecDeque<Chunk>,
    bytes: usize,
    shards: NotingShards,
}

struct Chunk {
    newest: Timestamp,
    notes: Vec<Note>,
    /// The starts and ends of the notes' spans, in turn.
    keys: Vec<u8>,
}

/// A commit's timestamp, and the lengths of the start and the end of a span that it wrote.
type Note = (Timestamp, usize, usize);

impl WrittenKeys {
    /// A commit at `at` writes these keys.
    pub fn note_keys<'k>(&mut self, keys: impl Iterator<Item = &'k Key>, at: Timestamp) {
        self.note(keys.map(|key| (key, key)), at);
    }

    /// The same for a commit whose keys may be known by ranges only.
    pub fn note_footprint(&mut self, footprint: &Footprint, at: Timestamp) {
        match footprint {
            Footprint::Keys(keys) => self.note_keys(keys.iter(), at),
            Footprint::Ranges(ranges) => self.note(ranges.iter().map(|(a, b)| (a, b)), at),
        }
    }

    /// Frees the memory if no stream has asked for long.
    pub fn expire(&mut self, now: Timestamp) {
        self.0
            .take_if(|notes| notes.asked_at.plus_millis(KEPT_MILLIS) < now);
    }

    /// Parts of `spans` that hold all their keys written above `after` and not above `upto`, in no order; `None`: that is not known. Notes are
    /// made from now on. `newest`: no commit so far is above it.
    pub fn between(
        &mut self,
        (after, upto): (Timestamp, Timestamp),
        spans: &[Span],
        newest: Timestamp,
        now: Timestamp,
        shards: &NotingShards,
    ) -> Option<Vec<Span>> {
        let notes = self.0.get_or_insert_with(|| {
            Box::new(Notes {
                since: newest,
                asked_at: now,
                chunks: VecDeque::new(),
                bytes: 0,
                shards: shards.clone(),
            })
        });
        notes.asked_at = now;
        if after < notes.since {
            return None;
        }
        let mut found = Vec::new();
        for chunk in notes.chunks.iter().filter(|chunk| chunk.newest > after) {
            let (keys, mut next) = (Key::copy_from_slice(&chunk.keys), 0);
            for &(at, start_bytes, end_bytes) in &chunk.notes {
                let (start, end) = (next, next + start_bytes);
                next = end + end_bytes;
                if after < at && at <= upto {
                    let span = Span {
                        start: keys.slice(start..end),
                        end: keys.slice(end..next),
                    };
                    found.extend(common_parts(&span, spans));
                }
            }
        }
        Some(found)
    }

    /// `ranges`: first and last keys.
    fn note<'k>(&mut self, ranges: impl Iterator<Item = (&'k Key, &'k Key)>, at: Timestamp) {
        self.expire(at);
        let Some(notes) = &mut self.0 else { return };
        for (first, last) in ranges {
            if notes
                .chunks
                .back()
                .is_none_or(|it| it.bytes() >= CHUNK_BYTES)
            {
                notes.begin_chunk(at);
            }
            let chunk = notes.chunks.back_mut().expect("there is one with room");
            notes.bytes -= chunk.bytes();
            chunk.newest = chunk.newest.max(at);
            chunk.notes.push((at, first.len(), last.len() + 1));
            chunk.keys.extend_from_slice(first);
            chunk.keys.extend_from_slice(last);
            chunk.keys.push(0);
            notes.bytes += chunk.bytes();
        }
    }
}

impl Notes {
    /// And forgets those that are too many, or too old for a commit at `at`.
    fn begin_chunk(&mut self, at: Timestamp) {
        let most_bytes = MAX_BYTES.min(STORE_BYTES / Arc::strong_count(&self.shards.0));
        while let Some(oldest) = self.chunks.front()
            && (self.bytes > most_bytes || oldest.newest.plus_millis(KEPT_MILLIS) < at)
        {
            self.since = self.since.max(oldest.newest);
            self.bytes -= oldest.bytes();
            self.chunks.pop_front();
        }
        if let Some(full) = self.chunks.back_mut() {
            full.notes.shrink_to_fit();
            full.keys.shrink_to_fit();
        }
        self.chunks.push_back(Chunk {
            newest: at,
            notes: Vec::new(),
            keys: Vec::new(),
        });
    }
}

impl Chunk {
    fn bytes(&self) -> usize {
        self.notes.len() * NOTE_BYTES + self.keys.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_millis(millis)
    }

    fn note(written: &mut WrittenKeys, key: &'static str, millis: u64) {
        written.note_keys([Key::from(key)].iter(), at(millis));
    }

    fn ask(written: &mut WrittenKeys, after: u64, upto: u64) -> Option<Vec<Key>> {
        let shards = NotingShards::default();
        let all = [Span {
            start: "a".into(),
            end: "z".into(),
        }];
        let spans = written.between((at(after), at(upto)), &all, at(upto), at(upto), &shards)?;
        Some(spans.into_iter().map(|span| span.start).collect())
    }

    #[test]
    fn knows_only_what_was_written_while_streams_asked() {
        let mut written = WrittenKeys::default();
        note(&mut written, "a", 5);
        assert_eq!(ask(&mut written, 0, 10), None);
        note(&mut written, "b", 20);
        // The outcome of a commit over several shards comes late.
        note(&mut written, "c", 15);
        assert_eq!(ask(&mut written, 10, 15), Some(vec!["c".into()]));
        assert_eq!(ask(&mut written, 15, 20), Some(vec!["b".into()]));
        note(&mut written, "d", 21 + KEPT_MILLIS);
        assert_eq!(ask(&mut written, 20, 22 + KEPT_MILLIS), None);
    }

    #[test]
    fn what_does_not_fit_is_unknown() {
        let mut written = WrittenKeys::default();
        ask(&mut written, 0, 0);
        let many = vec![Key::from("k"); MAX_BYTES / NOTE_BYTES];
        written.note_keys(many.iter(), at(1));
        note(&mut written, "a", 2);
        assert_eq!(ask(&mut written, 0, 2), None);
        assert_eq!(ask(&mut written, 1, 2), Some(vec!["a".into()]));
    }
}
