//! Builds at a gateway whose transactions fail at any moment, perhaps after they have committed, and which others take for lost
//! while it only stands still.

use crate::gateways::random::Dice;
use crate::gateways::{Client, World};
use parking_lot::Mutex;
use sql::instance::{Instance, InstanceOptions};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};
use txn::Coordinator;
use txn::kv::*;
use types::{Error, MaybeReady, Result, SqlState, Timestamp};

const DEADLINE: Duration = Duration::from_secs(90);
/// An owner that stands still has lost its job after this, unless it stands with the job's row locked.
const TAKEOVER: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(5);

struct Shaken {
    shards: Arc<dyn Shards>,
    dice: Mutex<Dice>,
    /// Nothing is locked meanwhile.
    stands: Arc<AtomicBool>,
    failures: AtomicU32,
}

impl Shaken {
    /// Whether this call, of a hundred such calls, is one of the first `percent`.
    fn strikes(&self, percent: u64) -> bool {
        let strikes = self.dice.lock().below(100) < percent;
        self.failures
            .fetch_add(u32::from(strikes), Ordering::Relaxed);
        strikes
    }
}

fn lost(state: SqlState) -> Error {
    Error::new(state, "the lease has moved")
}

impl Shards for Shaken {
    fn read_timestamp(&self, scope: ReadScope<'_>) -> MaybeReady<Result<Timestamp>> {
        self.shards.read_timestamp(scope)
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

    fn scan(&self, request: ScanRequest) -> MaybeReady<Result<ScanPage>> {
        self.shards.scan(request)
    }

    fn lock(
        &self,
        txn: TxnId,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> MaybeReady<Result<bool>> {
        if !self.stands.load(Ordering::SeqCst) {
            return self.shards.lock(txn, key, mode, policy);
        }
        let (shards, stands) = (Arc::clone(&self.shards), Arc::clone(&self.stands));
        let key = key.to_vec();
        MaybeReady::pending(async move {
            while stands.load(Ordering::SeqCst) {
                tokio::time::sleep(POLL).await;
            }
            shards.lock(txn, &key, mode, policy).await
        })
    }

    fn unlock(&self, txn: TxnId, keys: &[Key]) {
        self.shards.unlock(txn, keys);
    }

    fn unlock_all(&self, txn: TxnId) {
        self.shards.unlock_all(txn);
    }

    fn commit(&self, request: CommitRequest) -> MaybeReady<Result<Committed>> {
        if self.strikes(25) {
            self.shards.unlock_all(request.txn);
            return MaybeReady::ready(Err(lost(SqlState::SERIALIZATION_FAILURE)));
        }
        let committed = self.shards.commit(request);
        if !self.strikes(15) {
            return committed;
        }
        MaybeReady::pending(async move {
            committed.await?;
            Err(lost(SqlState::STATEMENT_COMPLETION_UNKNOWN))
        })
    }
}

async fn until(client: &mut Client, query: &str, wanted: &str) {
    let began = Instant::now();
    while client.ok(query).await != [wanted] {
        assert!(began.elapsed() < DEADLINE, "never {wanted}: {query}");
        tokio::time::sleep(POLL).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_is_right_whatever_fails_and_whoever_does_it() {
    let world = World::new().await;
    let mut client = world.client(1).await;
    client
        .ok("CREATE TABLE t (id int PRIMARY KEY, a int, u int)")
        .await;
    client
        .ok("INSERT INTO t SELECT g, g % 50, g FROM generate_series(1, 8000) g")
        .await;
    let env = node::testing::real_env();
    let options = InstanceOptions::default();
    let shaken = Arc::new(Shaken {
        shards: Arc::clone(world.gateways[0].coordinator.shards()),
        dice: Mutex::new(Dice(11)),
        stands: Arc::default(),
        failures: AtomicU32::new(0),
    });
    let shards = Arc::clone(&shaken) as Arc<dyn Shards>;
    let coordinator = Coordinator::new(shards, env.clone(), options.transaction_limits());
    // It may fail to begin.
    let gateway = loop {
        let opened = Instance::open(coordinator.clone(), env.clone(), options.clone());
        if let Ok(gateway) = opened.await {
            break gateway;
        }
    };
    let kinds = [("", "a", false), ("UNIQUE", "u", true), ("", "a, u", false)];
    let (began, mut taken_over) = (Instant::now(), false);
    for (number, (unique, columns, stands)) in kinds.into_iter().cycle().enumerate() {
        // A build may be over before anything has struck it.
        if number >= kinds.len() && taken_over && shaken.failures.load(Ordering::Relaxed) > 5 {
            break;
        }
        assert!(began.elapsed() < 4 * DEADLINE, "no build is taken over");
        let name = format!("t_{number}");
        let sql = format!("CREATE {unique} INDEX IF NOT EXISTS {name} ON t ({columns})");
        let valid = format!(
            "SELECT count(*) FROM pg_index JOIN pg_class c ON c.oid = indexrelid WHERE indisvalid AND relname = '{name}'"
        );
        let builder = Client::new(&gateway, "phantom").await;
        let mut builder = builder.expect("the role exists");
        let build = tokio::spawn(async move {
            // The outcome of its first commit may be unknown.
            while let Err(error) = builder.run(&sql).await {
                assert!(
                    ["40001", "40003"].contains(&error.state.as_str()),
                    "{error}"
                );
            }
        });
        let under_way = "SELECT count(*) FROM pg_stat_progress_create_index WHERE tuples_done > 0";
        until(
            &mut client,
            &format!("SELECT ({under_way}) + ({valid}) > 0"),
            "t",
        )
        .await;
        shaken.stands.store(stands, Ordering::SeqCst);
        for n in 0..50 {
            let changes = format!(
                "UPDATE t SET a = -a, u = -u WHERE id % 8000 = {n} * 157 % 8000; DELETE FROM t WHERE id = {n} * 31 + 7000"
            );
            // Rows that the one who stands still has locked stay so.
            client.ok("SET lock_timeout = 20").await;
            let _ = client.run(&changes).await;
        }
        let taken =
            format!("SELECT max(owners) > 1 FROM phantom.jobs WHERE command LIKE '%{name}'");
        let stood = Instant::now();
        while stands && !taken_over && stood.elapsed() < TAKEOVER {
            taken_over = client.ok(&taken).await == ["t"];
            tokio::time::sleep(POLL).await;
        }
        shaken.stands.store(false, Ordering::SeqCst);
        until(&mut client, &valid, "1").await;
        build.await.expect("no panic");
    }
    world.end().await;
}
