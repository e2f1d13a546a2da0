//! What can be chosen about the real disk, and how each keyspace is laid out.

use crate::disk_space::{DiskSpace, FreeBytes};
use fjall::CompressionType;
use fjall::KeyspaceCreateOptions;
use fjall::compaction::Leveled;
use fjall::config::{
    BlockSizePolicy, BloomConstructionPolicy, CompressionPolicy, FilterPolicy, FilterPolicyEntry,
    HashRatioPolicy, PartitioningPolicy, PinningPolicy, RestartIntervalPolicy,
};
use std::sync::Arc;

const MIB: u64 = 1 << 20;

/// Decompressed blocks kept in memory unless the node is told otherwise. A point read that misses costs a
/// system call and a copy, twice one that hits. It fills with what is read, so an idle node stays far
/// below 150 MiB.
pub const CACHE_DEFAULT_BYTES: u64 = 64 * MIB;
/// Journals kept at most: what a restart replays. A keyspace that is seldom written is flushed once
/// they reach this, so that the oldest can go.
const JOURNALS_DEFAULT_BYTES: u64 = 128 * MIB;
/// One for flushes and three for compactions: a load fills three keyspaces at once. While all of those compact, the flushing
/// worker burns a core (fjall 3.1.13, `findings/fjall-flush-worker-spins.sh`). Idle workers sleep.
const WORKERS_DEFAULT: usize = 4;
/// Half of the lowest limit of open files that is common.
const OPEN_TABLES_DEFAULT: usize = 128;

/// Memtable sizes, in bytes, entry overhead included. An idle store keeps what is in the active ones.
/// Up to four full ones may wait for their flush beside each, so the worst case under load is five
/// times their sum.
const DATA_MEMTABLE_BYTES: u64 = 16 * MIB;
const HISTORY_MEMTABLE_BYTES: u64 = 8 * MIB;
const INTENTS_MEMTABLE_BYTES: u64 = 4 * MIB;
const RAFT_MEMTABLE_BYTES: u64 = 8 * MIB;
/// From here on, the worst case of memtables of twice these sizes is less than a tenth of the memory.
const AMPLE_MEMORY_BYTES: u64 = 4096 * MIB;

/// Of the tables that compactions write, compressed. An eighth of fjall's: compactions are shorter, and the filter of one that
/// is being written takes eight bytes a row. Memtables span all tables that are written, so each compaction of the first level
/// writes the whole second one again: with 16 MiB, appended rows cost the background threads 1.4 times as much.
pub(super) const TABLE_BYTES: u64 = 8 * MIB;
/// fjall keeps the size with which a store was made, and that was once this.
pub(super) const MOST_TABLE_BYTES: u64 = 16 * MIB;
/// Tables in the first level from which it is compacted; the level below has room for as many full ones.
pub(super) const L0_TABLES: u8 = 4;
/// Each further level has room for so many times the bytes: lsm-tree's default.
pub(super) const LEVEL_RATIO: u64 = 10;

/// Point reads want small blocks.
const POINT_BLOCK_BYTES: u32 = 4 << 10;
/// Sequential reads and old versions want large ones: fewer index entries, better compression.
const SCAN_BLOCK_BYTES: u32 = 16 << 10;
/// About 1 % of lookups of absent keys read a block in vain.
const BLOOM_BITS_PER_KEY: f32 = 10.0;

/// Keys between two that are stored whole. A lookup walks through half of them; scans and size want
/// more.
const POINT_RESTART_INTERVAL: u8 = 8;

/// A hash index in each block of `data`. Measured: a get that misses the block cache takes a quarter
/// less time; the file grows by about a percent.
const HASH_BUCKETS_PER_KEY: f32 = 1.33;

#[derive(Clone)]
pub struct FjallOptions {
    /// Decompressed blocks kept in memory, in bytes.
    pub cache_bytes: u64,
    /// Rows kept sorted in memory, in bytes; 0: none.
    pub row_cache_bytes: u64,
    /// Size of all journals, in bytes; at least 64 MiB.
    pub journals_bytes: u64,
    /// Background threads; the reason for their number is at the default.
    pub workers: usize,
    /// Most files of tables that stay open between reads.
    pub open_tables: usize,
    /// Runs on the thread that syncs, when it starts. That thread should get a core as soon as it wakes.
    pub on_sync_thread: fn(),
    /// Runs a part of a read that turns out to take long, on the reader's thread. Work that waits for that thread should get another.
    pub run_long: fn(&mut dyn FnMut()),
    /// Asked by a thread that writes a batch: whether it has a client to answer, and no other client is likely to read meanwhile.
    pub may_defer: fn() -> bool,
    /// Free bytes that writes leave; `None` is a sixteenth of the disk, at most 512 MiB.
    pub reserve_bytes: Option<u64>,
    /// What the whole node may take of memory, in bytes; 0: not known.
    pub memory_limit_bytes: u64,
    /// Full size of the memtables in thousandths: tests that want many small tables lower it.
    pub memtable_permille: u64,
    /// Asked for free space instead of the disk, in tests.
    pub free_bytes: Option<FreeBytes>,
}

impl Default for FjallOptions {
    fn default() -> Self {
        FjallOptions {
            cache_bytes: CACHE_DEFAULT_BYTES,
            row_cache_bytes: CACHE_DEFAULT_BYTES,
            journals_bytes: JOURNALS_DEFAULT_BYTES,
            workers: WORKERS_DEFAULT,
            open_tables: OPEN_TABLES_DEFAULT,
            on_sync_thread: || {},
            run_long: |work| work(),
            may_defer: || false,
            reserve_bytes: None,
            memory_limit_bytes: 0,
            memtable_permille: 1000,
            free_bytes: None,
        }
    }
}

impl FjallOptions {
    /// Memtables of twice the size spare compactions (decision 75). They must fit into the memory and into the disk's reserve.
    /// A store keeps the size that it was made with.
    pub(super) fn with_memtables_for(mut self, space: &DiskSpace) -> Self {
        if self.memory_limit_bytes >= AMPLE_MEMORY_BYTES && space.has_largest_reserve() {
            self.memtable_permille *= 2;
        }
        self
    }

    /// Bytes of batches between two looks at the backlog: a fraction of the smallest memtable, so that
    /// at most one memtable fills up in between.
    pub(super) fn backlog_check_bytes(&self) -> u64 {
        INTENTS_MEMTABLE_BYTES * self.memtable_permille / 1000 / 8
    }

    fn common(&self, memtable_bytes: u64) -> KeyspaceCreateOptions {
        KeyspaceCreateOptions::default()
            .manual_journal_persist(true)
            .compaction_strategy(compaction())
            // An index in one piece keeps a compaction's source blocks in memory until its table is finished: some hundred MiB
            // (lsm-tree 3.1.10, `findings/lsm-tree-compaction-keeps-blocks.sh`).
            .index_block_partitioning_policy(PartitioningPolicy::new([false, true]))
            .max_memtable_size(memtable_bytes * self.memtable_permille / 1000)
    }

    /// Point reads first: bloom filters on all levels (a new key is looked up before it is
    /// inserted), always in memory, as are the directories of indexes. Filters take ten bits a row; those
    /// of the second level, and from the fourth on, are cut in pieces of which only the directory stays.
    ///
    /// Only flushed memtables are not compressed. Sorted batches count as the second level, and a load waits for the disk.
    pub(super) fn data(&self) -> KeyspaceCreateOptions {
        self.common(DATA_MEMTABLE_BYTES)
            .data_block_compression_policy(CompressionPolicy::new([
                CompressionType::None,
                CompressionType::Lz4,
            ]))
            .data_block_size_policy(BlockSizePolicy::all(POINT_BLOCK_BYTES))
            .filter_policy(FilterPolicy::all(FilterPolicyEntry::Bloom(
                BloomConstructionPolicy::BitsPerKey(BLOOM_BITS_PER_KEY),
            )))
            .data_block_hash_ratio_policy(HashRatioPolicy::all(HASH_BUCKETS_PER_KEY))
            // An ingested table's filter is not pinned. In one piece it may be too large for the block cache, and be read for each
            // lookup (lsm-tree 3.1.10, `findings/lsm-tree-ingested-filters-not-pinned.sh`).
            .filter_block_partitioning_policy(PartitioningPolicy::new([false, true, false, true]))
            .filter_block_pinning_policy(PinningPolicy::all(true))
            .index_block_pinning_policy(PinningPolicy::all(true))
            .data_block_restart_interval_policy(RestartIntervalPolicy::all(POINT_RESTART_INTERVAL))
    }

    /// Only ever read by range, so filters would be dead weight; compressed, since seldom read.
    pub(super) fn history(&self) -> KeyspaceCreateOptions {
        self.common(HISTORY_MEMTABLE_BYTES)
            .data_block_size_policy(BlockSizePolicy::all(SCAN_BLOCK_BYTES))
            .data_block_compression_policy(CompressionPolicy::all(CompressionType::Lz4))
            .filter_policy(FilterPolicy::disabled())
    }

    /// Large values that are compressed already.
    pub(super) fn intents(&self) -> KeyspaceCreateOptions {
        self.common(INTENTS_MEMTABLE_BYTES)
            .data_block_compression_policy(CompressionPolicy::disabled())
    }

    /// Written once, read seldom, deleted soon: not worth compressing.
    pub(super) fn raft(&self) -> KeyspaceCreateOptions {
        self.common(RAFT_MEMTABLE_BYTES)
            .data_block_size_policy(BlockSizePolicy::all(SCAN_BLOCK_BYTES))
            .data_block_compression_policy(CompressionPolicy::disabled())
    }
}

pub(super) fn compaction() -> Arc<Leveled> {
    Arc::new(
        Leveled::default()
            .with_l0_threshold(L0_TABLES)
            .with_table_target_size(TABLE_BYTES),
    )
}
