//! Plans shared by all sessions of an instance, found by statement text.

use crate::access::Authority;
use crate::context::ExprSettings;
use crate::session::prepared::Prepared;
use parking_lot::RwLock;
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};
use sha2::{Digest, Sha256};
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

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
    kept: RwLock<Kept>,
    hasher: FxBuildHasher,
    made: AtomicU64,
}

#[derive(Default)]
struct Kept {
    plans: FxHashMap<u64, Entry>,
    /// The addresses of the catalogs that plans were made with. An outdated plan keeps its catalog alive.
    catalogs: FxHashSet<usize>,
    /// What both take at most.
    bytes: usize,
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
            kept: RwLock::default(),
            hasher: FxBuildHasher,
            made: AtomicU64::new(0),
        }
    }

    /// Statements mean the same in sessions with the same of these.
    ///
    /// Literals of dates and their like are read when a plan is made, hence the zone and the styles. So are rules applied, hence the replication role.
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
            settings.is_replica,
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
        let kept = self.kept.read();
        let entry = kept.plans.get(&self.hash(key))?;
        // Two keys may share a hash: then the later one has replaced the earlier.
        let same = entry.space == key.space && *entry.text == *key.text;
        same.then(|| Arc::clone(&entry.plan))
    }

    pub fn put(&self, key: PlanKey<'_>, plan: Arc<Prepared>) {
        if key.text.len() > MAX_TEXT_BYTES {
            return;
        }
        self.made.fetch_add(1, Ordering::Relaxed);
        let mut kept = self.kept.write();
        if kept.plans.len() >= MAX_PLANS || kept.bytes >= self.limit_bytes {
            types::long_work::discard(std::mem::take(&mut *kept));
        }
        // The first one stands for the current catalog, which is there without plans, too.
        let catalog = plan.catalog();
        if kept.catalogs.insert(std::ptr::from_ref(catalog).addr()) && kept.catalogs.len() > 1 {
            kept.bytes += catalog.copy_bytes();
        }
        let entry = Entry {
            space: key.space,
            text: key.text.into(),
            plan,
        };
        if kept.plans.insert(self.hash(key), entry).is_none() {
            kept.bytes += key.text.len() * BYTES_PER_TEXT_BYTE;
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
