//! Tables in a database with regions. A gateway of each region stands over one store, and notes which keys it asks for; the
//! tables' rules say in which regions those would be.

mod alike;
mod near;
mod races;
mod xmin;

use crate::gateways::Client;
use parking_lot::Mutex;
use sql::catalog::Catalog;
use sql::cluster::{ClusterStatus, View};
use sql::instance::{Instance, InstanceOptions};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread::ThreadId;
use txn::history::{HistoryPage, HistoryRequest};
use txn::kv::{
    CommitRequest, Committed, Key, LockMode, ReadScope, ScanPage, ScanRequest, Shards, Span, TxnId,
    Value, WaitPolicy,
};
use txn::{Coordinator, ListedLock};
use types::env::BoxFuture;
use types::{Datum, MaybeReady, Result, Row, Timestamp, key};

/// Of the database, the primary one first.
pub const REGIONS: [&str; 3] = ["eu", "us", "asia"];

/// A cluster with three nodes in each of [`REGIONS`] and in `africa`, and one in `moon`.
pub struct Nodes;

impl ClusterStatus for Nodes {
    fn rows(&self, view: View) -> BoxFuture<Result<Vec<Row>>> {
        let large = REGIONS.into_iter().chain(["africa"]);
        let regions = large.flat_map(|region| [region; 3]).chain(["moon"]);
        let node = |region: &str| -> Row {
            let value = |(name, _)| match name {
                "locality" => Datum::Text(format!("region={region}").into()),
                "wanted" => Datum::Text("serve".into()),
                _ => Datum::Null,
            };
            view.columns().into_iter().map(value).collect()
        };
        let rows = regions.filter(|_| view == View::Nodes).map(node).collect();
        Box::pin(std::future::ready(Ok(rows)))
    }
}

pub struct World {
    pub store: Arc<node::Store>,
    /// In the order of [`REGIONS`].
    pub gateways: Vec<Arc<Instance>>,
    asked: Arc<Mutex<Vec<Span>>>,
}

impl World {
    pub async fn new() -> World {
        let store = node::testing::memory_store().expect("a store");
        let (mut gateways, asked) = (Vec::new(), Arc::default());
        for region in REGIONS {
            let options = InstanceOptions {
                region: Some(region.into()),
                ..InstanceOptions::default()
            };
            let (env, limits) = (node::testing::real_env(), options.transaction_limits());
            let shards = Arc::new(Noting {
                shards: store.coordinator(limits).shards().clone(),
                asked: Arc::clone(&asked),
                thread: std::thread::current().id(),
            });
            let coordinator = Coordinator::new(shards, env.clone(), limits);
            let instance = Instance::open(coordinator, env, options).await;
            let instance = instance.expect("the catalog is readable");
            assert!(instance.cluster.set(Arc::new(Nodes)).is_ok());
            gateways.push(instance);
        }
        let world = World {
            store,
            gateways,
            asked,
        };
        let regions = "ALTER DATABASE phantom SET (phantom.regions = 'eu, us, asia')";
        world.client("eu").await.ok(regions).await;
        world
    }

    pub async fn client(&self, region: &str) -> Client {
        let at = REGIONS.iter().position(|it| *it == region);
        let client = Client::new(&self.gateways[at.expect("a region")], "phantom");
        client.await.expect("the role exists")
    }

    /// What a statement answers, and the regions that it asks. The system shard counts as one, but for its read timestamp.
    async fn trace(&self, client: &mut Client, sql: &str) -> (Vec<String>, String) {
        // The session's catalog is brought up to date first.
        client.ok("SELECT 1").await;
        self.asked.lock().clear();
        let answer = client.ok(sql).await;
        let catalog = self.gateways[0].catalog.current();
        let asked = std::mem::take(&mut *self.asked.lock());
        let regions: BTreeSet<String> = asked.iter().flat_map(|it| homes(&catalog, it)).collect();
        (answer, Vec::from_iter(regions).join(" "))
    }

    pub async fn end(self) {
        self.store.shutdown().await;
    }
}

fn homes(catalog: &Catalog, span: &Span) -> Vec<String> {
    let mut homes = Vec::from_iter((!key::is_user_key(&span.start)).then(|| "system".to_owned()));
    let database = catalog.database_by_name("phantom").expect("it is built in");
    for table in catalog.tables(database.oid) {
        let rule = table.region_rule().expect("the database has regions");
        let overlaps = |prefix: &[u8]| {
            let end = key::prefix_end(prefix).expect("no table is the last");
            span.start < end && *prefix < span.end[..]
        };
        let buckets = (0..).zip(&rule.bucket_homes);
        let buckets = buckets.filter(|(at, _)| overlaps(&key::bucket_prefix(table.data_id, *at)));
        let before = homes.len();
        homes.extend(buckets.map(|(_, home)| home.clone()));
        if homes.len() == before && overlaps(&key::table_prefix(table.data_id)) {
            homes.push(rule.primary);
        }
    }
    homes
}

/// Shards that note what the test's own thread asks of them, and not what the instances do in the background.
struct Noting {
    shards: Arc<dyn Shards>,
    asked: Arc<Mutex<Vec<Span>>>,
    thread: ThreadId,
}

impl Noting {
    fn note(&self, start: &[u8], end: &[u8]) {
        if std::thread::current().id() == self.thread {
            let [start, end] = [start, end].map(Key::copy_from_slice);
            self.asked.lock().push(Span { start, end });
        }
    }

    fn note_key(&self, key: &[u8]) {
        self.note(key, &[key, &[0]].concat());
    }
}

impl Shards for Noting {
    fn read_timestamp(&self, scope: ReadScope<'_>) -> MaybeReady<Result<Timestamp>> {
        match scope {
            ReadScope::All => self.note(&[], &[0xff; 5]),
            ReadScope::Spans(spans) => spans.iter().for_each(|it| self.note(&it.start, &it.end)),
        }
        self.shards.read_timestamp(scope)
    }

    fn asks_for_points(&self, _: &Span) -> bool {
        true
    }

    fn is_elsewhere(&self, key: &[u8]) -> bool {
        !key::is_user_key(key)
    }

    fn holds_lease(&self, key: &[u8]) -> bool {
        self.shards.holds_lease(key)
    }

    fn catalog_changed(&self) -> Timestamp {
        self.shards.catalog_changed()
    }

    fn get(&self, key: &[u8], at: Timestamp) -> MaybeReady<Result<Option<(Value, Timestamp)>>> {
        self.note_key(key);
        self.shards.get(key, at)
    }

    fn newest_version(&self, key: &[u8]) -> MaybeReady<Result<Option<Timestamp>>> {
        self.note_key(key);
        self.shards.newest_version(key)
    }

    fn scan(&self, request: ScanRequest) -> MaybeReady<Result<ScanPage>> {
        self.note(&request.span.start, &request.span.end);
        self.shards.scan(request)
    }

    fn history(&self, request: &HistoryRequest) -> MaybeReady<Result<HistoryPage>> {
        self.shards.history(request)
    }

    fn lock(
        &self,
        txn: TxnId,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> MaybeReady<Result<bool>> {
        self.note_key(key);
        self.shards.lock(txn, key, mode, policy)
    }

    fn lock_fresh(&self, txn: TxnId, keys: &Arc<[Key]>) -> MaybeReady<Result<bool>> {
        keys.iter().for_each(|key| self.note_key(key));
        self.shards.lock_fresh(txn, keys)
    }

    fn listed_locks(&self, with_held: bool) -> Vec<ListedLock> {
        self.shards.listed_locks(with_held)
    }

    fn unlock(&self, txn: TxnId, keys: &[Key]) {
        self.shards.unlock(txn, keys);
    }

    fn unlock_all(&self, txn: TxnId) {
        self.shards.unlock_all(txn);
    }

    fn commit(&self, request: CommitRequest) -> MaybeReady<Result<Committed>> {
        (request.writes.iter()).for_each(|(key, _)| self.note_key(key));
        self.shards.commit(request)
    }
}
