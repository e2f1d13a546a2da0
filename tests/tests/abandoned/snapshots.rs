//! Snapshots of all shards while most replicas of one are cut off, and go on serving it among themselves.

use super::{World, key, machine, tell};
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
        let rest = Vec::from_iter(rest.into_iter().map(machine));
        world.network.cut_groups(&island.map(machine), &rest);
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
