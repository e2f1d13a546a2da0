//! Opens a store: its parts are put together, its logs recovered, and its loops started.
//!
//! Opening recovers: the groups' logs are read; replicas that are alone win their election, and entries that
//! were committed but not applied when the process died are applied, before anybody can read. So a store
//! that is open and alone holds everything it ever acknowledged. Replicas in larger groups find their
//! leader once peers can be reached.

use super::{Options, Store};
use crate::gc::Collector;
use crate::identity::Identity;
use crate::inbox::{Ended, Work};
use crate::liveness_record;
use crate::log_writer::{self, LogWriter, Parts, WriterOptions};
use crate::manager::{self, Manager};
use crate::peer::StorePeer;
use crate::registry::Registry;
use crate::replica_record::{Presence, ReplicaRecord};
use crate::scrub::Scrub;
use crate::snapshots::Snapshots;
use crate::unfinished;
use consensus::{GroupId, LogStore, Membership, ReplicaId};
use membership::liveness::{self, Liveness};
use shard::{LocalShards, LockManager, Metrics};
use sharding::{Replica, ShardMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::{Engine, WriteBatch};
use txn::gateway::{Connect, Gateway};
use txn::node_clock::NodeClock;
use txn::rpc::RemoteShards;
use txn::shard_server::ShardServer;
use txn::{Coordinator, Limits, Shards};
use types::env::{Env, Transport};
use types::{Error, Release, Result, StoreId};

/// After a quick restart a store waits a second or two for the end of its old support. So long a wait is logged.
const LONG_WAIT_SECONDS: u64 = 10;

/// The first replica of the first shard.
const FIRST_REPLICA: ReplicaId = ReplicaId(1);

/// Turns that opening a store takes, at most: one to win the elections, one to apply, and the same again for shards
/// that are split off by what is applied; twice, to be sure.
const RECOVERY_TURNS: usize = 8;

/// Says that all loops have ended, once nobody has it any more.
struct Last(Arc<Registry>);

impl Drop for Last {
    fn drop(&mut self) {
        self.0.inbox.set_ended(Ended::All);
    }
}

impl Store {
    /// Opens the store on this engine; on an empty one, founds a new cluster. Returns once all that
    /// was ever acknowledged by replicas that are alone can be read.
    pub fn open(
        engine: Arc<dyn Engine>,
        env: Env,
        transport: Arc<dyn Transport>,
        options: Options,
    ) -> Result<Arc<Self>> {
        if Identity::load(&*engine)?.is_none() {
            found(&*engine, &env)?;
        }
        Self::open_known(engine, env, transport, options)
    }

    /// Makes an empty engine the store of `identity`, in a cluster that exists already.
    pub fn join(engine: &dyn Engine, identity: Identity) -> Result<()> {
        let mut batch = WriteBatch::default();
        identity.put(Release::PREVIOUS, &mut batch);
        engine.write(batch)?;
        engine.sync()?;
        Ok(())
    }

    fn open_known(
        engine: Arc<dyn Engine>,
        env: Env,
        transport: Arc<dyn Transport>,
        options: Options,
    ) -> Result<Arc<Self>> {
        let (identity, version) = Identity::load(&*engine)?
            .ok_or_else(|| Error::corrupt("the store does not know which one it is"))?;
        crate::identity::check_version(version)?;
        crate::recovery::check_ended(&*engine)?;
        let metrics = Arc::new(Metrics::new());
        let promises = liveness_record::load(&*engine)?;
        let wakes_at = promises.clock_floor();
        let offset = options.max_clock_offset.as_millis();
        let offset_millis = u64::try_from(offset).unwrap_or(u64::MAX);
        // Snapshots below the last sweep are refused, so the clock begins there if the wall clock was set back.
        let swept = crate::gc::swept(&*engine)?;
        let time = NodeClock::new(Arc::clone(&env.clock), swept);
        let time = Arc::new(time.with_bounds(offset_millis, options.longest_lease_millis()));
        let begins_at = time.now().max(wakes_at);
        let seconds = begins_at.millis().saturating_sub(time.wall_millis()) / 1000;
        if seconds >= LONG_WAIT_SECONDS {
            tracing::error!(
                seconds,
                "this store has run with a later clock, and is silent to other stores until then: correct the clock, wait, or replace the node"
            );
        }
        let asking = liveness::Options {
            offset_millis,
            ..options.liveness
        };
        let liveness = Liveness::new(identity.store, promises, asking, begins_at);
        let locks = Arc::new(LockManager::new(
            options.locks,
            Arc::clone(&env.clock),
            Arc::clone(&metrics),
        ));
        let registry = Arc::new(Registry::new(
            identity.store,
            Arc::clone(&locks),
            Arc::clone(&metrics),
            Arc::clone(&time),
            offset_millis,
            env.clone(),
        ));
        let snapshots = Snapshots::new(
            Arc::clone(&engine),
            env.clone(),
            Arc::clone(&transport),
            &registry,
        );
        registry.recovery_point.load(&*engine, time.peek())?;
        registry.fence.load(&*engine)?;
        let lives = &registry.lives;
        lives.begin(&*engine, &*env.rng, liveness.asked())?;
        if options.broken_trust_copies {
            lives.trust_all();
        }
        let mut writer = LogWriter::open(Parts {
            engine: Arc::clone(&engine),
            store: identity.store,
            liveness,
            wakes_at,
            clock: Arc::clone(&time),
            env: env.clone(),
            transport: Arc::clone(&transport),
            registry: Arc::clone(&registry),
            snapshots: Arc::clone(&snapshots),
            options: WriterOptions {
                log: options.log,
                batch_writes: options.batch_writes.max(1),
                patience: options.unavailable_after,
                offset_millis: match options.broken_skip_offset {
                    true => 0,
                    false => offset_millis,
                },
                read_lease_millis: options.read_leases.life.as_millis() as u64,
                support_millis: options.liveness.support_millis,
                skip_sync: options.broken_skip_sync,
                skip_readers: options.broken_skip_readers,
            },
            metrics: Arc::clone(&metrics),
        })?;
        recover(&mut writer)?;

        let impatient: Arc<dyn Transport> = Arc::new(crate::deposed::Impatient {
            transport: Arc::clone(&transport),
            deposed: Arc::clone(&registry.deposed),
            fence: Arc::clone(&registry.fence),
        });
        let shards = Arc::new(LocalShards {
            engine: Arc::clone(&engine),
            store: identity.store,
            gateway: identity.store,
            replicas: Arc::clone(&registry.replicas),
            locks,
            clock: Arc::clone(&env.clock),
            time: Arc::clone(&time),
            gc_threshold: Arc::new(swept.0.into()),
            swept: Arc::new(swept.0.into()),
            gc_ttl: options.gc_ttl,
            read_leases: options.read_leases,
            peers: Arc::new(shard::Peers {
                connect: connect(&env, &time, &impatient),
                env: env.clone(),
            }),
            skip_promises: options.broken_skip_promises,
            skip_announcements: options.broken_skip_announcements,
        });
        let scrub_paused = Arc::new(AtomicBool::new(false));
        let scrub = Scrub {
            engine,
            registry: Arc::clone(&registry),
            snapshots: Arc::clone(&snapshots),
            clock: Arc::clone(&env.clock),
            options: options.scrub,
            paused: Arc::clone(&scrub_paused),
            metrics: Arc::clone(&metrics),
        };
        let collector = Arc::new(Collector {
            registry: Arc::clone(&registry),
            shards: Arc::clone(&shards),
            metrics,
            spawn: Arc::clone(&env.spawn),
            last_bound: Default::default(),
        });
        let gateway = open_gateway(&env, &shards, &impatient, &options);
        let last = Arc::new(Last(Arc::clone(&registry)));
        let spawn = &env.spawn;
        // `last` stands last in the parts of a loop, so that it is dropped after all that keeps the engine open.
        let parts = (Arc::clone(&shards), Arc::clone(&gateway), Arc::clone(&last));
        spawn.keep_running("unfinished", parts, |(shards, gateway, last)| async move {
            unfinished::run(shards, gateway, Arc::clone(&last.0)).await;
            drop(last);
        });
        let own: Arc<dyn Shards> = Arc::clone(&gateway) as Arc<dyn Shards>;
        let manager = Arc::new(Manager::new(manager::Parts {
            identity,
            version,
            options: options.manager,
            lease_horizon: Duration::from_millis(options.longest_lease_millis())
                + options.max_clock_offset * 2,
            registry: Arc::clone(&registry),
            shards: Arc::clone(&shards),
            gateway: Arc::clone(&gateway),
            coordinator: Coordinator::new(own, env.clone(), Limits::default()),
            transport,
            env: env.clone(),
        }));
        if options.keeps_recovery_point {
            let manager = Arc::clone(&manager);
            spawn.keep_running("recovery-point", manager, Manager::keep_recovery_point);
        }
        gateway.read_map_from({
            let manager = Arc::downgrade(&manager);
            Box::new(move || {
                let manager = Weak::clone(&manager);
                Box::pin(async move {
                    match manager.upgrade() {
                        Some(manager) => manager.ask_for_map().await,
                        None => Vec::new(),
                    }
                })
            })
        });
        let peer = Arc::new(StorePeer::new(
            identity,
            Arc::clone(&shards),
            Arc::clone(&registry),
            snapshots,
            Arc::clone(&manager),
            env.clone(),
        ));
        env.spawn.spawn_thread(
            "log-writer",
            Box::pin(log_writer::run(writer, Arc::clone(&registry))),
        );
        env.spawn.spawn_thread("scrub", {
            let (ended, last) = (registry.inbox.ended(), Arc::clone(&last));
            Box::pin(async move {
                scrub.run(ended).await;
                drop(last);
            })
        });
        let parts = (Arc::clone(&collector), last);
        spawn.keep_running("gc", parts, |(collector, last)| async move {
            collector.run(collector.registry.inbox.ended()).await;
            drop(collector);
            drop(last);
        });
        Ok(Arc::new(Store {
            identity,
            registry,
            shards,
            gateway,
            peer,
            manager,
            collector,
            scrub_paused,
            env,
        }))
    }
}

/// The gateway, with the map that this store's replicas make if they make one.
fn open_gateway(
    env: &Env,
    shards: &Arc<LocalShards>,
    transport: &Arc<dyn Transport>,
    options: &Options,
) -> Arc<Gateway> {
    let replicas = shards.replicas.all();
    let descriptors = replicas
        .iter()
        .map(|replica| (*replica.descriptor()).clone());
    let map = ShardMap::new(descriptors.collect()).unwrap_or_else(|_| ShardMap::unknown());
    let connect = connect(env, &shards.time, transport);
    let local = Arc::clone(shards) as Arc<dyn ShardServer>;
    let time = Arc::clone(&shards.time);
    Arc::new(
        Gateway::new(
            shards.store,
            local,
            map,
            connect,
            time,
            env.clone(),
            options.unavailable_after,
        )
        .with_parts(options.parts),
    )
}

fn connect(env: &Env, time: &Arc<NodeClock>, transport: &Arc<dyn Transport>) -> Connect {
    let (transport, time) = (Arc::clone(transport), Arc::clone(time));
    let clock = Arc::clone(&env.clock);
    Box::new(move |to: StoreId| {
        let (transport, time) = (Arc::clone(&transport), Arc::clone(&time));
        Arc::new(RemoteShards::new(transport, to, time, Arc::clone(&clock)))
    })
}

/// A new cluster: one store, and on it the one replica of the one shard.
fn found(engine: &dyn Engine, env: &Env) -> Result<()> {
    let identity = Identity::found(&*env.rng);
    let map = ShardMap::single(Replica::voter(identity.store, FIRST_REPLICA.0));
    let mut batch = WriteBatch::default();
    identity.put(Release::OWN, &mut batch);
    for shard in map.shards() {
        let membership = Membership::of_voters([FIRST_REPLICA]);
        LogStore::create(GroupId(shard.id.0), membership, &mut batch);
        ReplicaRecord {
            id: FIRST_REPLICA,
            presence: Presence::Whole,
            descriptor: shard.clone(),
        }
        .put(&mut batch);
    }
    engine.write(batch)?;
    engine.sync()?;
    Ok(())
}

/// The elections of replicas that are alone, and the entries that were not applied. A full disk delays neither:
/// a store that cannot finish its recovery cannot serve reads either, so it says so and does not open.
fn recover(writer: &mut LogWriter) -> Result<()> {
    for _ in 0..RECOVERY_TURNS {
        let outcome = writer.turn(Work::default());
        if let Some(error) = outcome.failure {
            return Err(error);
        }
        if outcome.blocked {
            let error = storage::Error::DiskFull("no space to finish the recovery".to_owned());
            return Err(error.into());
        }
        if writer.is_recovered() {
            return Ok(());
        }
    }
    Err(storage::Error::DiskFull("no space to open the log".to_owned()).into())
}
