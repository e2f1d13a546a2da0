//! What the files of a backup hold.
//!
//! ```text
//! <name>/manifest.json       a Manifest, in plain text: all that a listing needs
//! <name>/<random>.index      an Index as JSON
//! <name>/<n>-<random>.data   records
//! <name>.deleted             empty; it is there while the backup is being deleted
//!
//! record = key · timestamp · value, or none for a deletion          as `types::codec` writes them
//! ```
//!
//! All but the manifest are sealed ([`super::archive::Seal`]). Records ascend by key. Those of a snapshot have the timestamp 0; of
//! the changes of one key the newest comes first. No name is used twice, so a job's former owner cannot overwrite a file.

use crate::jobs::work::StoredKey;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use txn::kv::{Key, Value};
use types::codec::{Reader, put_bytes, put_optional_bytes, put_varint};
use types::{Datum, FormatContext, SqlType, Timestamp, key};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Of all that is described here. A build reads its own and the earlier ones.
pub(super) const FORMAT: u64 = 1;
pub(super) const MANIFEST: &str = "manifest.json";
pub(super) const DELETED: &str = ".deleted";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub format: u64,
    pub summary: Summary,
    pub index: Stored,
}

/// What a backup is. Timestamps are the store's.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Summary {
    /// Of its folder.
    pub name: String,
    /// `None`: the cluster.
    pub database: Option<String>,
    /// The one that has made it, and may delete it.
    #[serde(default)]
    pub schedule: Option<String>,
    /// It can be restored to any moment from the one to the other.
    pub since: u64,
    pub upto: u64,
    /// The backup that ends where this one begins, and without which it is nothing.
    pub parent: Option<String>,
    /// How many incremental ones the chain has up to here, and when its full one ended.
    pub depth: u32,
    pub base: u64,
    /// The same in a whole chain.
    pub encryption: Option<Encryption>,
    /// Of its data files.
    pub bytes: u64,
    pub records: u64,
}

/// How the key is made of the passphrase: PBKDF2 with HMAC-SHA-256 (RFC 8018).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Encryption {
    pub salt: StoredKey,
    pub rounds: u32,
}

/// A sealed file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Stored {
    /// Within the backup's folder.
    pub name: String,
    pub bytes: u64,
    /// Before compression.
    pub plain_bytes: u64,
    /// XXH3 of the bytes as they are stored.
    pub checksum: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Index {
    /// Once more, where a change would be noticed.
    pub summary: Summary,
    /// The prefixes of the keys that the chain has all of.
    pub covered: Vec<StoredKey>,
    /// In the order in which they are applied: snapshots, then changes.
    pub files: Vec<DataFile>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct DataFile {
    pub stored: Stored,
    pub has_changes: bool,
    /// Each index that it has records of, and what they add to the sum of the [`digest`]s of that index's entries.
    pub parts: Vec<(Part, u64)>,
}

/// A data id and an index id.
pub(super) type Part = (u32, u16);

pub(super) struct Record {
    pub key: Key,
    pub at: u64,
    pub value: Option<Value>,
}

/// The records of a file, before it is sealed.
#[derive(Default)]
pub(super) struct Records {
    pub bytes: Vec<u8>,
    pub count: u64,
    pub parts: Vec<(Part, u64)>,
}

impl Records {
    pub fn push(&mut self, key: &[u8], at: u64, before: Option<&[u8]>, after: Option<&[u8]>) {
        put_bytes(&mut self.bytes, key);
        put_varint(&mut self.bytes, at);
        put_optional_bytes(&mut self.bytes, after);
        self.count += 1;
        let of = |value: Option<&[u8]>| value.map_or(0, |value| digest(key, value));
        let (part, added) = (part_of(key), of(after).wrapping_sub(of(before)));
        match self.parts.last_mut() {
            Some((last, sum)) if *last == part => *sum = sum.wrapping_add(added),
            _ => self.parts.push((part, added)),
        }
    }
}

/// `None` if these are no records.
pub(super) fn records(bytes: Bytes) -> Option<Vec<Record>> {
    let (mut reader, mut all) = (Reader::new(bytes), Vec::new());
    while reader.left() > 0 {
        let key = reader.bytes();
        all.push(Record {
            key: key.filter(|key| key.len() >= key::INDEX_PREFIX_LEN)?,
            at: reader.varint()?,
            value: reader.optional_bytes()?,
        });
    }
    Some(all)
}

/// Of an entry, whatever data id it has.
pub(super) fn digest(key: &[u8], value: &[u8]) -> u64 {
    let rest = key.get(size_of::<u32>()..).unwrap_or_default();
    xxh3_64_with_seed(value, xxh3_64(rest))
}

pub(super) fn part_of(key: &[u8]) -> Part {
    match key::split_index_prefix(key) {
        Some((data_id, key::BUCKETS_INDEX_ID, [_, _, high, low, ..])) => {
            (data_id, u16::from_be_bytes([*high, *low]))
        }
        Some((data_id, index, _)) => (data_id, index),
        None => (0, 0),
    }
}

/// The time of a timestamp.
pub(super) fn time(at: u64) -> Datum {
    Datum::TimestampTz(Timestamp(at).millis() as i64 * 1000)
}

/// The same as text, in UTC.
pub(super) fn time_text(at: u64) -> String {
    time(at).to_text(&SqlType::TimestampTz(None), &FormatContext::default())
}
