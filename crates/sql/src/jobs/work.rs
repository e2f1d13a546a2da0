//! What jobs do, and how far they are. How it is done is in `ddl::online`.

use crate::catalog::descriptor::{Index, ObjectId, Table};
use crate::catalog::sharding::Sharding;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;
use std::time::Duration;
use txn::kv::Key;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Work {
    Index(IndexBuild),
    Constraint(ConstraintCheck),
    Copy(TableCopy),
    Tree(TreeBuild),
    Deletion(OldEntries),
    /// A standing job: all that becomes due in this partition of sagas (`sagas::runner`).
    Sagas(usize),
    /// A backup or a restore, which has a row of its own ([`crate::backup`]).
    Backup,
    /// That of this name in the job's database, until it is altered ([`crate::subscriptions`]).
    Subscription(String),
    /// The launcher of pg_cron in the job's database.
    Cron(CronPosition),
    /// What a job is left with that cannot even be undone.
    Nothing,
}

/// What a launcher leaves for the next one.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct CronPosition {
    /// No moment of a pattern up to this one may start a run any more. Unix microseconds.
    pub through_micros: i64,
    /// A launcher has begun and not handed over: who finds it so follows one that was lost.
    pub is_held: bool,
}

/// Entries for the rows that a table had when it got an index.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IndexBuild {
    pub table: ObjectId,
    pub index: ObjectId,
    /// What its keys have. REINDEX gives it another id, and the build is then that of another job.
    #[serde(default)]
    pub index_id: Option<u16>,
    /// CONCURRENTLY: if the build fails, the index stays, and is not valid.
    pub concurrently: bool,
    /// The object id of the constraint, if it is to become the primary key's index.
    pub primary_key: Option<ObjectId>,
    pub phase: BuildPhase,
    pub rows: LockedRead,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BuildPhase {
    /// Of a vector index: finds its centroids.
    Training,
    /// Of a vector index: waits for writers who do not know them.
    Joining,
    Entries,
    /// Of a deferrable constraint: waits for those who have written before all entries were there.
    Writers,
    /// Of a deferrable constraint: looks for rows with the same key.
    Duplicates,
    Definition,
}

/// Another place for the rows of a table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TableCopy {
    pub table: ObjectId,
    pub change: Change,
    /// Of the table's successor, once there is one.
    pub data_id: Option<u32>,
    pub rows: LockedRead,
    /// The rows that were found to have their new keys already. `None`: some have not, and all are copied.
    #[serde(default)]
    pub in_place: Option<TableRead>,
}

/// Why rows are to have other keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Change {
    /// This index becomes the primary key's.
    PrimaryKey {
        index: ObjectId,
        constraint: ObjectId,
    },
    Sharding(Sharding),
}

/// Whether the rows that a table had when it got a constraint keep to it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConstraintCheck {
    pub table: ObjectId,
    /// A check or a foreign key.
    pub constraint: ObjectId,
    /// It was added by the statement, and goes if they do not.
    pub added: bool,
    pub read: TableRead,
    /// Rows of one step; 0: it has not been said.
    #[serde(default)]
    step_rows: usize,
}

/// An index or a constraint of a partitioned table, one partition after the other.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TreeBuild {
    pub table: ObjectId,
    /// The table's index or constraint.
    pub part: ObjectId,
    /// It was added by the statement, and goes if the job fails.
    pub added: bool,
    /// The work on one partition.
    pub current: Option<Box<Work>>,
    /// For a primary key: the partitions whose rows have their new keys.
    pub copied: BTreeMap<ObjectId, Copied>,
    pub partitions: usize,
    pub partitions_done: usize,
}

/// A [`TableCopy`] that has only its last step left.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Copied {
    /// Of the table's successor.
    pub data_id: u32,
    /// The rows had their new keys already.
    pub is_in_place: bool,
}

/// Entries of an index that is gone.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OldEntries {
    /// Until they are gone, there may be new ones.
    pub writers_of: Option<ObjectId>,
    pub data_id: u32,
    pub index_id: u16,
    /// Of the table.
    pub buckets: u16,
    pub next: Option<StoredKey>,
}

/// How far a table has been read.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TableRead {
    /// What is read. A table whose rows have got another place meanwhile is read again.
    pub data_id: u32,
    /// The first key that has not been read; `None`: all of them.
    pub next: Option<StoredKey>,
    /// The first and the last row when it began.
    pub ends: Option<(StoredKey, StoredKey)>,
    pub rows: u64,
    pub bytes: u64,
    pub is_over: bool,
}

/// The same for rows that are locked one after the other.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LockedRead {
    pub read: TableRead,
    /// Rows that were read and are not done, because others had locked them.
    pub late: Vec<StoredKey>,
    /// What the first of them waits for.
    pub behind: Option<StoredKey>,
    /// Rows of one step; 0: it has not been said.
    #[serde(default)]
    pub step_rows: usize,
    /// Steps of an index that lock their rows, before one without locks is tried again.
    #[serde(default)]
    pub locking_steps: u32,
    /// Steps without locks since then: each is longer than the one before.
    #[serde(default)]
    pub bulk_steps: u32,
    /// A step has met a writer.
    #[serde(default)]
    pub was_disturbed: bool,
}

/// Rows of the first step, and of any.
const FIRST_ROWS: usize = 500;
const LEAST_ROWS: usize = 50;
const MOST_ROWS: usize = 4000;
/// Rows that are held against a constraint together. The more there are, the closer their parents lie to each other.
const LEAST_CHECKED_ROWS: usize = 1000;
pub const MOST_CHECKED_ROWS: usize = 32 << 10;
/// Steps that lock their rows after one was disturbed: the work that was in vain is small beside theirs.
const LOCKING_STEPS: u32 = 25;
/// About a second of work. Few large commits make less work for the storage engine than many small ones.
const MOST_BATCHES: usize = 32;
/// A GiB of rows. The entries of each step lie between those of all earlier ones, so the engine sorts less the fewer steps there are.
const MOST_QUIET_BATCHES: usize = 512;
/// How long a step is to take before its commit: a writer may have to wait for all of it.
const STEP_TIME: Duration = Duration::from_millis(100);

impl IndexBuild {
    /// Of an index that is not valid yet.
    pub fn of(table: ObjectId, index: &Index, concurrently: bool) -> Self {
        IndexBuild {
            table,
            index: index.oid,
            // The build of a vector index gives it another one itself.
            index_id: index.vector().is_none().then_some(index.id),
            concurrently,
            primary_key: None,
            phase: match index.vector() {
                Some(_) => BuildPhase::Training,
                None => BuildPhase::Entries,
            },
            rows: LockedRead::default(),
        }
    }

    /// Whether REINDEX has begun the index anew since.
    pub fn is_superseded(&self, table: &Table) -> bool {
        let mut own = table.indexes.iter().filter(|index| index.oid == self.index);
        own.any(|index| self.index_id.is_some_and(|id| id != index.id))
    }
}

impl TableRead {
    /// How much of the table has been read, from 0 to 1: by the rows of its last analysis, unless it has more.
    pub fn share_of(&self, analysed_rows: Option<u64>) -> f64 {
        match analysed_rows.filter(|rows| *rows > self.rows && !self.is_over) {
            Some(rows) => self.rows as f64 / rows as f64,
            None => self.share(),
        }
    }

    /// The same as far as keys tell, which is little unless they are spread evenly.
    fn share(&self) -> f64 {
        let (Some(next), Some((first, last))) = (&self.next, &self.ends) else {
            return 0.0;
        };
        let (first, last) = (&first.0, &last.0);
        let common = first.iter().zip(last).take_while(|(a, b)| a == b).count();
        let number = |key: &Key| {
            let mut bytes = [0; 8];
            for (to, from) in bytes.iter_mut().zip(key.iter().skip(common)) {
                *to = *from;
            }
            u64::from_be_bytes(bytes) as f64
        };
        let way = number(last) - number(first);
        match self.is_over || next.0 > *last || way <= 0.0 {
            true => 1.0,
            false => ((number(&next.0) - number(first)) / way).clamp(0.0, 1.0),
        }
    }
}

impl LockedRead {
    /// A step has met a writer, or has failed.
    pub fn disturb(&mut self) {
        (self.locking_steps, self.bulk_steps) = (LOCKING_STEPS, 0);
        self.was_disturbed = true;
    }

    /// Counts a step without locks, and says how many batches it takes.
    pub fn next_bulk_step(&mut self) -> usize {
        self.bulk_steps += 1;
        8usize.saturating_pow(self.bulk_steps - 1).min(MOST_BATCHES)
    }

    /// The same of a step that locks nothing at all, and so may be far longer until one has been in vain.
    pub fn next_quiet_step(&mut self) -> usize {
        let usual = self.next_bulk_step();
        match self.was_disturbed {
            true => usual,
            false => (8usize.saturating_pow(self.bulk_steps - 1)).min(MOST_QUIET_BATCHES),
        }
    }

    pub fn is_over(&self) -> bool {
        self.read.is_over && self.late.is_empty()
    }

    pub fn step_rows(&self) -> usize {
        match self.step_rows {
            0 => FIRST_ROWS,
            rows => rows,
        }
    }

    /// Makes the next step longer or shorter, after one that took so long.
    fn pace(&mut self, taken: Duration) {
        let rows = self.step_rows();
        let rows = match taken {
            taken if taken > STEP_TIME => rows * 2 / 3,
            taken if taken < STEP_TIME / 2 => rows * 3 / 2,
            _ => rows,
        };
        self.step_rows = rows.clamp(LEAST_ROWS, MOST_ROWS);
    }
}

impl TableCopy {
    pub fn new(table: ObjectId, change: Change) -> Self {
        TableCopy {
            table,
            change,
            data_id: None,
            rows: LockedRead::default(),
            in_place: None,
        }
    }

    /// `None`: there are rows left to copy.
    pub fn copied(&self) -> Option<Copied> {
        let is_in_place = self.in_place.as_ref().is_some_and(|read| read.is_over);
        let data_id = self
            .data_id
            .filter(|_| is_in_place || self.rows.is_over())?;
        Some(Copied {
            data_id,
            is_in_place,
        })
    }

    /// How far it has read the table.
    pub fn read(&self) -> &TableRead {
        self.in_place.as_ref().unwrap_or(&self.rows.read)
    }
}

impl ConstraintCheck {
    pub fn new(table: ObjectId, constraint: ObjectId, added: bool) -> Self {
        ConstraintCheck {
            table,
            constraint,
            added,
            read: TableRead::default(),
            step_rows: 0,
        }
    }

    pub fn step_rows(&self) -> usize {
        self.step_rows.max(LEAST_CHECKED_ROWS)
    }

    /// Makes the next step longer or shorter, after one that took so long. No writer waits for it, but a definition may.
    fn pace(&mut self, taken: Duration) {
        self.step_rows = match taken {
            taken if taken > 4 * STEP_TIME => self.step_rows() / 2,
            taken if taken < 2 * STEP_TIME => MOST_CHECKED_ROWS.min(2 * self.step_rows()),
            _ => self.step_rows(),
        };
    }
}

impl TreeBuild {
    pub fn new(table: ObjectId, part: ObjectId, added: bool) -> Self {
        TreeBuild {
            table,
            part,
            added,
            current: None,
            copied: BTreeMap::new(),
            partitions: 0,
            partitions_done: 0,
        }
    }
}

impl Work {
    /// The work on one partition, if there is one; else this.
    pub fn current(&self) -> &Work {
        match self {
            Work::Tree(TreeBuild {
                current: Some(work),
                ..
            }) => work,
            work => work,
        }
    }

    pub fn current_mut(&mut self) -> &mut Work {
        match self {
            Work::Tree(TreeBuild {
                current: Some(work),
                ..
            }) => work,
            work => work,
        }
    }

    /// The table whose definition or rows its next step is about.
    pub fn table(&self) -> Option<ObjectId> {
        match self.current() {
            Work::Index(build) => Some(build.table),
            Work::Copy(copy) => Some(copy.table),
            Work::Constraint(check) => Some(check.table),
            Work::Tree(build) => Some(build.table),
            _ => None,
        }
    }

    /// Whether it is the build of this index.
    pub fn builds(&self, index: ObjectId) -> bool {
        matches!(self, Work::Tree(build) if build.part == index)
            || matches!(self.current(), Work::Index(build) if build.index == index)
    }

    /// To be told how long each step took before its commit.
    pub fn pace(&mut self, taken: Duration) {
        match self.current_mut() {
            Work::Index(build) => build.rows.pace(taken),
            Work::Copy(copy) => copy.rows.pace(taken),
            Work::Constraint(check) => check.pace(taken),
            _ => {}
        }
    }

    /// How far it has read a table.
    pub fn read(&self) -> Option<&TableRead> {
        match self.current() {
            Work::Index(build) => Some(&build.rows.read),
            Work::Copy(copy) => Some(copy.read()),
            Work::Constraint(check) => Some(&check.read),
            _ => None,
        }
    }
}

/// A key in a row of JSON: hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredKey(pub Key);

impl Serialize for StoredKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let digits: String = self.0.iter().map(|byte| format!("{byte:02x}")).collect();
        serializer.serialize_str(&digits)
    }
}

impl<'de> Deserialize<'de> for StoredKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let digits = String::deserialize(deserializer)?;
        let byte = |at: usize| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
        let bytes: Option<Vec<u8>> = (0..digits.len()).step_by(2).map(byte).collect();
        let bytes = bytes.ok_or_else(|| serde::de::Error::custom("a key is not readable"))?;
        Ok(StoredKey(bytes.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_tell_how_far_a_table_is_read() {
        let key = |number: u64| StoredKey([b"table", &number.to_be_bytes()[..]].concat().into());
        let share = |next| {
            let read = TableRead {
                next,
                ends: Some((key(1000), key(3000))),
                ..TableRead::default()
            };
            (read.share() * 100.0).round()
        };
        let next = |number| Some(key(number));
        let shares = [None, next(1000), next(1500), next(3000), next(4000)];
        assert_eq!(shares.map(share), [0.0, 0.0, 25.0, 100.0, 100.0]);
    }

    #[test]
    fn an_analysis_tells_better_unless_the_table_has_grown() {
        let read = TableRead {
            rows: 50,
            ..TableRead::default()
        };
        let shares = [Some(200), Some(10), None].map(|rows| read.share_of(rows));
        assert_eq!(shares, [0.25, 0.0, 0.0]);
    }

    #[test]
    fn keys_survive_their_row() {
        for key in [&b""[..], b"\0", b"\x01\xff\x7f"] {
            let key = StoredKey(Key::copy_from_slice(key));
            let text = serde_json::to_string(&key).expect("text");
            assert_eq!(
                serde_json::from_str::<StoredKey>(&text).expect("a key"),
                key
            );
        }
        for broken in ["\"0\"", "\"zz\"", "\"0é\"", "1"] {
            assert!(
                serde_json::from_str::<StoredKey>(broken).is_err(),
                "{broken}"
            );
        }
    }
}
