//! Where recent commits have written, for change streams: with it a stream reads the changed keys, not whole tables.
//!
//! A lease holder keeps it only while streams ask, and only for its lease. It is a hint that may name too much and never
//! too little: for a time that it does not cover the answer is "unknown", and the spans are scanned.
//!
//! Unlike [`crate::table_changes`] it notes a commit over several shards with its outcome, under its real timestamp. So it
//! is complete up to a timestamp only once a read at that timestamp would not have to wait.

use std::collections::BTreeMap;
use std::sync::Arc;
use txn::Footprint;
use txn::kv::{Key, Span};
use types::Timestamp;

/// Memory of one shard's notes, in bytes: some 70,000 keys.
const MAX_BYTES: usize = 8 << 20;
/// The same of a store. Its shards that have notes get equal parts.
const STORE_BYTES: usize = 64 << 20;
/// What a note takes beside its keys, in bytes.
const NOTE_BYTES: usize = 96;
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
    commits: BTreeMap<Timestamp, Vec<Span>>,
    bytes: usize,
    shards: NotingShards,
}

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

    /// Spans that hold all keys written above `after` and not above `upto`, in no order; `None`: that is not known. Notes are
    /// made from now on. `newest`: no commit so far is above it.
    pub fn between(
        &mut self,
        (after, upto): (Timestamp, Timestamp),
        newest: Timestamp,
        now: Timestamp,
        shards: &NotingShards,
    ) -> Option<impl Iterator<Item = &Span>> {
        let notes = self.0.get_or_insert_with(|| {
            Box::new(Notes {
                since: newest,
                asked_at: now,
                commits: BTreeMap::new(),
                bytes: 0,
                shards: shards.clone(),
            })
        });
        notes.asked_at = now;
        if after < notes.since {
            return None;
        }
        let commits = notes.commits.range(after.next()..);
        let commits = commits.take_while(move |(at, _)| **at <= upto);
        Some(commits.flat_map(|(_, spans)| spans))
    }

    /// `ranges`: first and last keys.
    fn note<'k>(&mut self, ranges: impl Iterator<Item = (&'k Key, &'k Key)>, at: Timestamp) {
        self.expire(at);
        let Some(notes) = &mut self.0 else { return };
        let spans = notes.commits.entry(at).or_default();
        for (first, last) in ranges {
            // Copies, so that the writes' own memory is not kept.
            let end = Key::from([last, &[0][..]].concat());
            let start = match first == last {
                true => end.slice(..last.len()),
                false => Key::copy_from_slice(first),
            };
            let span = Span { start, end };
            notes.bytes += bytes(&span);
            spans.push(span);
        }
        let most_bytes = MAX_BYTES.min(STORE_BYTES / Arc::strong_count(&notes.shards.0));
        while let Some(oldest) = notes.commits.first_entry()
            && (notes.bytes > most_bytes || oldest.key().plus_millis(KEPT_MILLIS) < at)
        {
            notes.since = notes.since.max(*oldest.key());
            notes.bytes -= oldest.remove().iter().map(bytes).sum::<usize>();
        }
    }
}

fn bytes(span: &Span) -> usize {
    NOTE_BYTES + span.start.len() + span.end.len()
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
        let spans = written.between((at(after), at(upto)), at(upto), at(upto), &shards)?;
        Some(spans.map(|span| span.start.clone()).collect())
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
