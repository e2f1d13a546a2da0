//! Queries over several nodes. Three gateways stand over one store, and believe a map of shards that the test draws; their calls
//! pass a network that the test can break. Real shards and processes are in `crates/server/tests/process/spread.rs`.

mod answers;
mod broadcast;
mod costs;
mod faults;
mod joins;
mod replicas;
mod samples;
mod slow_clock;
mod snapshots;

use crate::gateways::Client;
use bytes::Bytes;
use parking_lot::Mutex;
use slow_clock::SlowClock;
use sql::instance::{Instance, InstanceOptions};
use sql::peers::Peers;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use txn::Coordinator;
use txn::history::{HistoryPage, HistoryRequest};
use txn::kv::{
    Changes, CommitRequest, Committed, Key, Location, LockMode, ReadScope, ScanPage, ScanRequest,
    Shards, Span, TxnId, Value, WaitPolicy,
};
use types::env::{BoxFuture, CallError, Env, Transport};
use types::key::{is_user_key, table_prefix};
use types::{MaybeReady, Result, StoreId, Timestamp};

const NODES: u64 = 3;
/// So that slices are short, and joins go to disk early.
const MEMORY_BYTES: usize = 32 << 20;
/// Less than the time after which a node breaks a slice off by itself.
const DEADLINE: Duration = Duration::from_secs(15);

/// What becomes of a call.
#[derive(Clone, Copy)]
enum Fate {
    Answered,
    Unsent,
    /// The node runs it.
    AnswerLost,
    /// The node takes the request for one of another release.
    OtherVersion,
    /// It knows no joins.
    NoJoins,
}

/// Is asked before each call, and may change the map.
type Script = Box<dyn FnMut(&mut Map) -> Fate + Send>;

#[derive(Default)]
struct Map {
    /// In order.
    borders: Vec<Key>,
    /// The shards are dealt to these nodes in turn.
    holders: Vec<u64>,
    /// The same for their scans. With any, only lease holders know of changes.
    scanners: Vec<u64>,
}

/// What the nodes share.
#[derive(Default)]
struct Cluster {
    map: Mutex<Map>,
    script: Mutex<Option<Script>>,
    nodes: Mutex<Vec<Weak<Instance>>>,
    /// Scans of users' tables at other nodes than the first never end.
    hangs: Mutex<bool>,
    /// From this key on, shards give no snapshots.
    lost: Mutex<Option<Key>>,
    calls: Mutex<usize>,
    /// Calls to it never end.
    hanging: Mutex<Option<StoreId>>,
    /// Pages of users' tables that any node has read from the store for queries. Those of samples are shorter.
    pages: Mutex<usize>,
}

struct World {
    store: Arc<node::Store>,
    cluster: Arc<Cluster>,
    nodes: Vec<Arc<Instance>>,
    /// At the first node.
    client: Client,
}

impl World {
    async fn new() -> World {
        World::with_env(node::testing::real_env()).await
    }

    /// No stall of the machine makes a node cut a slice short or give its joins up.
    async fn unhurried() -> World {
        let mut env = node::testing::real_env();
        env.clock = Arc::new(SlowClock(env.clock));
        World::with_env(env).await
    }

    async fn with_env(env: Env) -> World {
        let store = node::testing::memory_store().expect("a store");
        let cluster = Arc::new(Cluster::default());
        cluster.map.lock().holders = vec![1];
        let mut nodes = Vec::new();
        for number in 1..=NODES {
            let options = InstanceOptions {
                query_memory_bytes: MEMORY_BYTES,
                ..InstanceOptions::default()
            };
            let (env, limits) = (env.clone(), options.transaction_limits());
            let node = Arc::new(Node {
                number,
                shards: store.coordinator(limits).shards().clone(),
                cluster: cluster.clone(),
            });
            let coordinator = Coordinator::new(node.clone(), env.clone(), limits);
            let instance = Instance::open(coordinator, env, options).await;
            let instance = instance.expect("the catalog is readable");
            cluster.nodes.lock().push(Arc::downgrade(&instance));
            instance.join_peers(node);
            nodes.push(instance);
        }
        let mut client = Client::new(&nodes[0], "phantom").await.expect("a session");
        client.ok("SET phantom.executor = datafusion").await;
        World {
            store,
            cluster,
            nodes,
            client,
        }
    }

    /// Makes tables, and analyses them after the commit: only then are the statistics stored. Without those an analysis would begin
    /// in the background, change plans, and have its pages and calls counted as a query's.
    async fn load(&mut self, tables: &str) {
        self.client.ok(tables).await;
        self.client.ok("ANALYZE").await;
    }

    /// The keys of a table's rows.
    async fn keys(&mut self, table: &str) -> Vec<Key> {
        let oid = format!("SELECT '{table}'::regclass::oid");
        let oid = self.client.ok(&oid).await[0].parse().expect("a number");
        let catalog = self.nodes[0].catalog.current();
        let data_id = catalog.table(oid).expect("a table").data_id;
        let shards = self.nodes[0].coordinator.shards();
        let mut span = Span {
            start: table_prefix(data_id).to_vec().into(),
            end: table_prefix(data_id + 1).to_vec().into(),
        };
        let at = shards.read_timestamp(ReadScope::All).await.expect("a time");
        let mut keys = Vec::new();
        loop {
            let request = ScanRequest {
                span: span.clone(),
                at,
                reverse: false,
                limit: 1 << 20,
                limit_bytes: 1 << 30,
            };
            let page = shards.scan(request).await.expect("rows");
            keys.extend(page.rows.into_iter().map(|(key, ..)| key));
            match page.resume {
                Some(resume) => span.start = resume,
                None => return keys,
            }
        }
    }

    /// Cuts a table into shards of so many rows, which all nodes hold in turn.
    async fn split(&mut self, table: &str, rows: usize) {
        let keys = self.keys(table).await;
        let mut map = self.cluster.map.lock();
        map.borders.extend(keys.into_iter().step_by(rows).skip(1));
        map.borders.sort();
        map.holders = vec![2, 3, 1];
    }

    /// The sorted rows of a query, or the state of its error, with `phantom.spread` set so.
    async fn rows(&mut self, spread: &str, sql: &str) -> Vec<String> {
        let setting = format!("SET phantom.spread = '{spread}'");
        self.client.ok(&setting).await;
        let mut rows = match self.client.run(sql).await {
            Ok(rows) => rows,
            Err(error) => vec![format!("{}: {}", error.state.as_str(), error.message)],
        };
        rows.sort();
        rows
    }

    /// EXPLAIN ANALYZE.
    async fn measured(&mut self, sql: &str) -> String {
        let explain = format!("EXPLAIN ANALYZE {sql}");
        self.client.ok(&explain).await.join("\n")
    }

    fn calls(&self) -> usize {
        *self.cluster.calls.lock()
    }

    /// No node holds anything of a query.
    async fn end(self) {
        let is_idle = |node: &Arc<Instance>| {
            node.slice_count() == 0 && node.runtime.memory_used() == node.runtime.columns().bytes()
        };
        until("all nodes are idle", || self.nodes.iter().all(is_idle)).await;
        self.store.shutdown().await;
    }
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    within(DEADLINE, what, holds).await;
}

async fn within(deadline: Duration, what: &str, holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < deadline, "never: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// One node's shards and network.
struct Node {
    number: u64,
    shards: Arc<dyn Shards>,
    cluster: Arc<Cluster>,
}

impl Node {
    fn peer(&self, node: StoreId) -> Option<Arc<Instance>> {
        self.cluster
            .nodes
            .lock()
            .get(node.0 as usize - 1)?
            .upgrade()
    }
}

impl Shards for Node {
    fn locate(&self, span: &Span, _: Timestamp) -> Location {
        let map = self.cluster.map.lock();
        let shard = map.borders.partition_point(|border| *border <= span.start);
        let holder = map.holders[shard % map.holders.len()];
        let end = map.borders.get(shard).unwrap_or(&span.end);
        Location {
            end: end.min(&span.end).clone(),
            holder: (holder != self.number).then_some(StoreId(holder)),
            is_near: holder == self.number,
        }
    }

    fn scan(&self, request: ScanRequest) -> MaybeReady<Result<ScanPage>> {
        if is_user_key(&request.span.start) {
            *self.cluster.pages.lock() += usize::from(request.limit >= 8192);
            if self.number > 1 && *self.cluster.hangs.lock() {
                return MaybeReady::pending(std::future::pending());
            }
        }
        self.shards.scan(request)
    }

    fn scanners(&self, rows: &Span) -> Vec<(Key, Option<StoreId>)> {
        let map = self.cluster.map.lock();
        let ends = map.borders.iter().chain([&rows.end]).cloned();
        ends.zip(map.scanners.iter().cycle().map(|it| Some(StoreId(*it))))
            .collect()
    }

    fn changes(&self, span: &Span, after: Timestamp, upto: Timestamp) -> Changes {
        let is_holder = self.locate(span, upto).is_near;
        match is_holder || self.cluster.map.lock().scanners.is_empty() {
            true => self.shards.changes(span, after, upto),
            false => Changes::Unknown,
        }
    }

    fn ask_changes(&self, span: &Span, after: Timestamp, upto: Timestamp) -> MaybeReady<Changes> {
        self.shards.ask_changes(span, after, upto)
    }

    fn history(&self, request: &HistoryRequest) -> MaybeReady<Result<HistoryPage>> {
        self.shards.history(request)
    }

    fn read_timestamp(&self, scope: ReadScope<'_>) -> MaybeReady<Result<Timestamp>> {
        if let (Some(lost), ReadScope::Spans(spans)) = (&*self.cluster.lost.lock(), scope)
            && spans.iter().any(|span| span.end > *lost)
        {
            return MaybeReady::ready(Err(types::Error::internal("no lease holder")));
        }
        self.shards.read_timestamp(scope)
    }

    fn asks_for_points(&self, _: &Span) -> bool {
        self.cluster.lost.lock().is_some()
    }

    fn catalog_changed(&self) -> Timestamp {
        self.shards.catalog_changed()
    }

    fn get(&self, key: &[u8], at: Timestamp) -> MaybeReady<Result<Option<(Value, Timestamp)>>> {
        self.shards.get(key, at)
    }

    fn newest_version(&self, key: &[u8]) -> MaybeReady<Result<Option<Timestamp>>> {
        self.shards.newest_version(key)
    }

    fn lock(
        &self,
        txn: TxnId,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> MaybeReady<Result<bool>> {
        self.shards.lock(txn, key, mode, policy)
    }

    fn lock_fresh(&self, txn: TxnId, keys: &Arc<[Key]>) -> MaybeReady<Result<bool>> {
        self.shards.lock_fresh(txn, keys)
    }

    fn unlock(&self, txn: TxnId, keys: &[Key]) {
        self.shards.unlock(txn, keys);
    }

    fn unlock_all(&self, txn: TxnId) {
        self.shards.unlock_all(txn);
    }

    fn commit(&self, request: CommitRequest) -> MaybeReady<Result<Committed>> {
        self.shards.commit(request)
    }
}

/// With another byte behind `mark`.
fn garbled(request: &[u8], mark: &[u8]) -> Bytes {
    let mut bytes = request.to_vec();
    if let Some(place) = request.windows(mark.len()).position(|it| it == mark) {
        bytes[place + mark.len()] = b'?';
    }
    bytes.into()
}

impl Transport for Node {
    fn send(&self, to: StoreId, message: Bytes) {
        if let Some(peer) = self.peer(to) {
            peer.hear(&message);
        }
    }

    fn call(&self, to: StoreId, request: Bytes) -> BoxFuture<Result<Bytes, CallError>> {
        if *self.cluster.hanging.lock() == Some(to) {
            return Box::pin(std::future::pending());
        }
        // Whether it still answers: asked only on a slow machine, so no part of a script.
        if request.len() == 1 {
            return Box::pin(std::future::ready(Ok(Bytes::new())));
        }
        *self.cluster.calls.lock() += 1;
        let fate = match self.cluster.script.lock().as_mut() {
            Some(script) => script(&mut self.cluster.map.lock()),
            None => Fate::Answered,
        };
        let request = match fate {
            Fate::OtherVersion => garbled(&request, b"\"version\":\""),
            Fate::NoJoins => garbled(&request, b"{\"Joi"),
            _ => request,
        };
        let peer = self.peer(to).filter(|_| !matches!(fate, Fate::Unsent));
        // As at a real node, the call goes on when its caller has gone.
        let answer = peer.map(|peer| tokio::spawn(peer.answer_peer(request)));
        Box::pin(async move {
            let answer = answer.ok_or(CallError::Unsent("out of reach".into()))?;
            match (answer.await, fate) {
                (Ok(answer), Fate::Answered | Fate::OtherVersion | Fate::NoJoins) => Ok(answer),
                _ => Err(CallError::Broken("the connection broke".into())),
            }
        })
    }

    fn call_address(&self, _: &str, _: Bytes) -> BoxFuture<Result<Bytes, CallError>> {
        unreachable!("all nodes know each other")
    }

    fn learn(&self, _: StoreId, _: &str) {}
}

impl Peers for Node {
    fn own_node(&self) -> StoreId {
        StoreId(self.number)
    }

    fn other_nodes(&self) -> Vec<StoreId> {
        let others = (1..=NODES).filter(|number| *number != self.number);
        others.map(StoreId).collect()
    }
}
