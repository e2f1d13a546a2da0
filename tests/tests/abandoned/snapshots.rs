//! Snapshots of all shards while most replicas of one are cut off, and go on serving it among themselves.

use super::{World, key, machine, tell, tell_from};
use txn::kv::{Isolation, ReadScope};
use txn::{Limits, Transaction};
use types::{SqlState, StoreId};

/// Longer than a store counts as a contact.
const FORGOTTEN_MILLIS: u64 = 8000;

impl World {
    /// With the milliseconds that its snapshot has taken.
    async fn begin(&self, gateway: StoreId) -> (Transaction, u64) {
        let coordinator = self.stores[&gateway].coordinator(Limits::default());
        let mut txn = coordinator.begin(Isolation::Serializable, false);
        let began = self.machines.now_nanos();
        txn.begin_statement(ReadScope::All).await.unwrap();
        (txn, (self.machines.now_nanos() - began) / 1_000_000)
    }

    fn cut_off(&self, island: [StoreId; 2]) {
        let rest = (1..=5).map(StoreId).filter(|it| !island.contains(it));
        let rest = Vec::from_iter(rest.map(machine));
        self.network.cut_groups(&island.map(machine), &rest);
    }

    async fn waits(&self, gateway: StoreId) -> bool {
        self.begin(gateway).await.1 > 100
    }
}

#[test]
fn a_shard_is_waited_for_only_while_it_may_be_committing() {
    tell(|mut world| async move {
        let (border, island, gateway) = world.victims().await;
        let rest = Vec::from_iter((1..=5).map(StoreId).filter(|it| !island.contains(it)));
        let witness = *rest.iter().find(|it| **it != gateway).unwrap();
        world.write(&[border], 1).await.unwrap();
        let (mut late, _) = world.begin(island[0]).await;
        world.cut_off(island);
        world.pass(3000).await;
        assert!(world.waits(gateway).await, "their horizons lie ahead");
        world.pass(FORGOTTEN_MILLIS).await;
        assert!(!world.waits(gateway).await);

        // The shard has a lease holder there, and yet commits nothing.
        assert!(late.get(&key(border)).await.unwrap().is_some());
        late.put(key(border), vec![2]).unwrap();
        let refused = late.commit().await.unwrap_err();
        assert_eq!(refused.state, SqlState::CANNOT_CONNECT_NOW);
        let (mut reader, _) = world.begin(gateway).await;

        world.kill(witness);
        world.start(witness);
        world.pass(4000).await;
        assert!(world.waits(gateway).await, "one has forgotten its contacts");
        world.pass(FORGOTTEN_MILLIS).await;
        assert!(!world.waits(gateway).await);

        for store in island {
            world.network.heal(machine(store), machine(witness));
            world.network.heal(machine(witness), machine(store));
        }
        world.pass(FORGOTTEN_MILLIS).await;
        assert!(world.waits(gateway).await, "another node hears them");

        world.network.heal_all();
        while world.write(&[border], 3).await.is_err() {}
        world.expect(&[border], 3).await;
        assert_eq!(reader.get(&key(border)).await.unwrap().unwrap()[0], 1);
    });
}

#[test]
fn horizons_do_not_pass_while_clocks_stand_still() {
    // With this seed, nothing but its contacts makes the gateway wait.
    tell_from(13, |world| async move {
        let (_, island, gateway) = world.victims().await;
        world.cut_off(island);
        world.pass(3000).await;
        for store in (1..=5).map(StoreId) {
            world.machines.set_clock(machine(store), |clock, now| {
                clock.set_wall_error(now, -8_000_000);
            });
        }
        world.pass(FORGOTTEN_MILLIS).await;
        assert!(world.waits(gateway).await);
    });
}

#[test]
fn a_commit_over_shards_outlasts_a_wait_for_its_horizon() {
    tell(|world| async move {
        let (border, island, _) = world.victims().await;
        let keys = [border, border + 5];
        world.any().split_at(key(keys[1]), "a test").await.unwrap();
        world.pass(300).await;
        let (mut txn, _) = world.begin(island[0]).await;
        world.cut_off(island);
        world.pass(3000).await;
        for number in keys {
            assert!(txn.get(&key(number + 1)).await.unwrap().is_none());
            txn.put(key(number), vec![1]).unwrap();
        }
        let healing = async {
            world.pass(1000).await;
            world.network.heal_all();
        };
        futures::future::join(txn.commit(), healing)
            .await
            .0
            .unwrap();
        world.expect(&keys, 1).await;
    });
}
