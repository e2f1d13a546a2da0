//! Plans shared by all sessions of an instance, found by statement text.

use crate::access::Authority;
use crate::context::ExprSettings;
use crate::session::prepared::Prepared;
use parking_lot::RwLock;
use rustc_hash::{FxBuildHasher, FxHashMap};
use sha2::{Digest, Sha256};
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Plans kept. An application has some hundreds of
/// statements. When full, the cache starts anew rather than keep track of uses on every hit.
const MAX_PLANS: usize = 2048;

/// Longer texts are planned each time: they are generated, and seldom come twice.
pub(crate) const MAX_TEXT_BYTES: usize = 16 << 10;

/// Bytes that the syntax tree and the plan take for each byte of a text that is all short values.
const BYTES_PER_TEXT_BYTE: usize = 256;

/// What a plan is found by.
#[derive(Clone, Copy)]
pub struct PlanKey<'a> {
    /// Database, role and search path, as [`PlanCache::space`] of them.
    pub space: u64,
    pub text: &'a str,
}

pub struct PlanCache {
    limit_bytes: usize,
    /// What the plans take at most. Changed under their lock.
    bytes: AtomicUsize,
    plans: RwLock<FxHashMap<u64, Entry>>,
    hasher: FxBuildHasher,
    made: AtomicU64,
}

struct Entry {
    space: u64,
    text: Box<str>,
    plan: Arc<Prepared>,
}

impl PlanCache {
    pub fn new(limit_bytes: usize) -> Self {
        PlanCache {
            limit_bytes,
            bytes: AtomicUsize::new(0),
            plans: RwLock::default(),
            hasher: FxBuildHasher,
            made: AtomicU64::new(0),
        }
    }

    /// Statements mean the same in sessions with the same of these.
    ///
    /// Literals of dates and their like are read when a plan is made, hence the zone and the styles.
    pub fn space(&self, settings: &ExprSettings) -> u64 {
        let Authority {
            role,
            database,
            row_security,
        } = settings.authority;
        let rest = (
            &settings.search_path,
            &settings.time_zone.name,
            settings.style,
        );
        // Privileges are checked when a plan is made, so no choice of settings may lead to the space of another role.
        let digest = Sha256::new()
            .chain_update(role.to_be_bytes())
            .chain_update(database.to_be_bytes())
            .chain_update([u8::from(row_security)])
            .chain_update(self.hasher.hash_one(rest).to_be_bytes())
            .finalize();
        u64::from_be_bytes(std::array::from_fn(|at| digest[at]))
    }

    pub fn get(&self, key: PlanKey<'_>) -> Option<Arc<Prepared>> {
        if key.text.len() > MAX_TEXT_BYTES {
            return None;
        }
        let plans = self.plans.read();
        let entry = plans.get(&self.hash(key))?;
        // Two keys may share a hash: then the later one has replaced the earlier.
        let same = entry.space == key.space && *entry.text == *key.text;
        same.then(|| Arc::clone(&entry.plan))
    }

    pub fn put(&self, key: PlanKey<'_>, plan: Arc<Prepared>) {
        if key.text.len() > MAX_TEXT_BYTES {
            return;
        }
        self.made.fetch_add(1, Ordering::Relaxed);
        let mut plans = self.plans.write();
        if plans.len() >= MAX_PLANS || self.bytes.load(Ordering::Relaxed) >= self.limit_bytes {
            types::long_work::discard(std::mem::take(&mut *plans));
            self.bytes.store(0, Ordering::Relaxed);
        }
        let entry = Entry {
            space: key.space,
            text: key.text.into(),
            plan,
        };
        if plans.insert(self.hash(key), entry).is_none() {
            self.bytes
                .fetch_add(key.text.len() * BYTES_PER_TEXT_BYTE, Ordering::Relaxed);
        }
    }

    /// How many plans were put so far. It stands still while the same statements run on the same catalog.
    pub fn made(&self) -> u64 {
        self.made.load(Ordering::Relaxed)
    }

    fn hash(&self, key: PlanKey<'_>) -> u64 {
        self.hasher.hash_one((key.space, key.text))
    }
}
