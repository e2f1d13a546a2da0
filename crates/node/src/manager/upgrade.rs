//! The cluster version: how it is raised, and how stores learn of it.
//!
//! It is a row of the system shard; a cluster without that row is of version 0.1. Each store also has it in its identity, so that a
//! program that is too old neither opens the store nor is talked to by it. Both only grow, and each follows the other: the
//! founder's store has the version first, all others have it from the row.

use super::Manager;
use super::system::NodeRow;
use membership::service::Intent;
use std::sync::Arc;
use std::time::Duration;
use storage::WriteBatch;
use types::{Error, Release, Result, SqlState};

/// Between two looks at the row, while an upgrade is not finalized.
const LOOK: Duration = Duration::from_secs(1);

/// How far an upgrade is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upgrade {
    pub cluster_version: Release,
    /// Nodes that last ran an older release than this one, and have not left.
    pub behind: Vec<NodeRow>,
}

impl Upgrade {
    /// What an operator does next, in a sentence.
    pub fn next_step(&self) -> String {
        let own = Release::OWN;
        if self.cluster_version >= own {
            return format!("None: the cluster uses all of release {own}.");
        }
        let behind = self.behind.iter();
        let behind = behind.map(|node| format!("{} ({})", node.store, node.addresses.version));
        match &behind.collect::<Vec<_>>()[..] {
            [] => format!(
                "Run SELECT phantom.finalize_upgrade(). Until then nodes may go back to release {}.",
                self.cluster_version
            ),
            nodes => format!(
                "Start these nodes with release {own}, or decommission them: {}.",
                nodes.join(", ")
            ),
        }
    }
}

impl Manager {
    /// Asked now. The row and this store's identity are equal afterwards.
    pub(crate) async fn cluster_version(&self) -> Result<Release> {
        let here = *self.version.borrow();
        let version = self.rows.raise_cluster_version(here).await?;
        if version > here {
            let mut batch = WriteBatch::default();
            self.identity.put(version, &mut batch);
            self.shards.engine.write(batch)?;
            self.shards.engine.sync()?;
            self.gateway.set_cluster_version(version);
            self.shards.replicas.shared.set_cluster_version(version);
            self.version.send_replace(version);
        }
        Ok(version)
    }

    /// Until this store has the newest version that it knows of, or closes.
    pub(crate) async fn follow_cluster_version(self: Arc<Self>) {
        while self.is_open() {
            match self.cluster_version().await {
                Ok(version) if version >= Release::OWN => return,
                Ok(_) => {}
                Err(error) => tracing::debug!(%error, "the cluster version cannot be read yet"),
            }
            self.env.clock.sleep_about(LOOK).await;
        }
    }

    pub(crate) async fn upgrade(&self) -> Result<Upgrade> {
        let cluster_version = self.cluster_version().await?;
        let mut behind = self.rows.nodes().await?;
        behind.retain(|node| {
            node.intent != Intent::Gone && !runs_at_least(&node.addresses.version, Release::OWN)
        });
        Ok(Upgrade {
            cluster_version,
            behind,
        })
    }

    /// Raises the cluster version to this program's. 55000 while a node is behind.
    pub(crate) async fn finalize_upgrade(&self) -> Result<Release> {
        let upgrade = self.upgrade().await?;
        if upgrade.cluster_version < Release::OWN && !upgrade.behind.is_empty() {
            let message = "the upgrade cannot be finalized while nodes run an older release";
            let error = Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
            return Err(error.hint(upgrade.next_step()));
        }
        self.rows.raise_cluster_version(Release::OWN).await?;
        self.cluster_version().await
    }
}

/// `version`: as a node says it, such as `0.2.1`. Stores in tests say none.
pub(super) fn runs_at_least(version: &str, least: Release) -> bool {
    !version.parse().is_ok_and(|own: Release| own < least)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{open_alone, real_env};
    use crate::{Addresses, Options, Store};
    use storage::{Engine, SimDisk};
    use types::StoreId;

    fn open(disk: &SimDisk) -> Result<Arc<Store>> {
        open_alone(Arc::new(disk.clone()), real_env(), Options::default())
    }

    /// Closes the store, and leaves it as that release would have.
    async fn leave_at(store: Arc<Store>, disk: &SimDisk, version: Release) {
        store.shutdown().await;
        let mut batch = WriteBatch::default();
        store.identity().put(version, &mut batch);
        disk.write(batch).expect("a sound disk");
    }

    #[tokio::test]
    async fn an_upgrade_is_finalized_once_no_node_is_behind_and_then_for_good() {
        let disk = SimDisk::new();
        leave_at(open(&disk).unwrap(), &disk, Release::PREVIOUS).await;
        let store = open(&disk).unwrap();
        let second_runs = async |release: Release| {
            let addresses = Addresses {
                version: format!("{release}.7"),
                ..Addresses::default()
            };
            let rows = &store.manager.rows;
            rows.register(StoreId(2), &addresses).await.unwrap();
        };
        second_runs(Release::PREVIOUS).await;
        let refused = store.finalize_upgrade().await.unwrap_err();
        assert!(refused.fields.hint.clone().unwrap().contains(": 2 ("));
        assert_eq!(*store.known_version().borrow(), Release::PREVIOUS);

        second_runs(Release::OWN).await;
        let upgrade = store.upgrade_state().await.unwrap();
        assert_eq!(upgrade.cluster_version, Release::PREVIOUS, "not by itself");
        assert_eq!(store.finalize_upgrade().await.unwrap(), Release::OWN);

        // A store that was away learns it from the row.
        leave_at(store, &disk, Release::PREVIOUS).await;
        let store = open(&disk).unwrap();
        Arc::clone(&store.manager).follow_cluster_version().await;
        store.shutdown().await;
        let store = open(&disk).unwrap();
        assert_eq!(*store.known_version().borrow(), Release::OWN);

        let minor = Release::OWN.minor + 1;
        leave_at(
            store,
            &disk,
            Release {
                minor,
                ..Release::OWN
            },
        )
        .await;
        let refused = open(&disk).err().expect("the data is too new");
        assert!(
            refused
                .fields
                .hint
                .clone()
                .unwrap()
                .contains("was finalized")
        );
    }
}
