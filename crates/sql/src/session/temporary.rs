//! The life of a session's temporary schema.
//!
//! Temporary objects are stored and replicated like others, so all that works on tables works on them. Their schema
//! ([`crate::catalog::temporary`]) is dropped in the background when its session ends.
//!
//! A node that dies drops nothing. So each schema has a row that its node writes every few seconds, and the node that holds the
//! lease of those rows drops a schema whose row it has seen unchanged for `LOST_AFTER`. No clocks are compared. A session that
//! was only cut off for that long is ended when it finds its schema gone: its statements must not fall through to permanent
//! tables of the same names.

use super::Session;
use crate::catalog::descriptor::{ObjectId, OnCommit};
use crate::catalog::temporary_ids::Claim;
use crate::catalog::{Relation, store};
use crate::ddl::{DdlContext, temporary};
use crate::instance::Instance;
use crate::table_codec::writer_lock_key;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use txn::Isolation;
use txn::kv::ReadScope;
use types::{Error, Result, SqlState, Timestamp, key};

/// How often a node says that its sessions live. Each time is one commit for all of them.
const BEAT_EVERY: Duration = Duration::from_secs(3);
/// Rounds of [`BEAT_EVERY`] without a sign of life after which a schema is dropped: much longer than a failover.
const LOST_AFTER: u32 = 10;

/// A session's claim on its temporary schema, which is dropped with it.
pub(super) struct TemporarySchema {
    instance: Arc<Instance>,
    pub(super) oid: ObjectId,
    _claim: Claim,
    /// It has been in the committed catalog.
    was_committed: bool,
}

impl TemporarySchema {
    /// Notes whether the schema is committed. `false`: it was, and is gone.
    pub fn look(&mut self) -> bool {
        let exists = self.instance.catalog.current().schema(self.oid).is_some();
        self.was_committed |= exists;
        exists || !self.was_committed
    }
}

impl Drop for TemporarySchema {
    fn drop(&mut self) {
        self.instance.temporary_schemas.lock().remove(&self.oid);
        self.instance.drop_temporary_schema(self.oid);
    }
}

impl Session {
    /// Puts a temporary schema on the search path, for the rest of the session.
    pub(super) async fn begin_temporary(&mut self) -> Result<()> {
        let claim = Claim::default();
        let oid = self.instance.temporary_id(&claim).await?;
        self.instance.temporary_schemas.lock().insert(oid);
        self.temporary = Some(TemporarySchema {
            instance: Arc::clone(&self.instance),
            oid,
            _claim: claim,
            was_committed: false,
        });
        self.shared
            .with_settings(|settings| settings.temporary_schema = Some(oid));
        self.refresh_settings();
        Ok(())
    }

    /// Ends a session whose temporary schema was taken for lost. To be asked before names are looked up.
    pub(super) fn check_temporary(&mut self) -> Result<()> {
        if self.temporary.as_mut().is_none_or(TemporarySchema::look) {
            return Ok(());
        }
        self.shared.end.cancel();
        Err(Error::new(
            SqlState::ADMIN_SHUTDOWN,
            "terminating connection because its temporary schema was dropped",
        ))
    }

    /// For a statement that writes or locks rows of the tables with these lock keys. A read-only transaction may do so in temporary
    /// tables, and gets 25006 for others.
    pub(super) fn admit_writes<'k>(
        &mut self,
        command: &str,
        lock_keys: impl Iterator<Item = &'k [u8]>,
    ) -> Result<()> {
        let hiding = (self.active.as_ref()).and_then(|it| it.snapshot_catalog.as_ref());
        if let Some(table) = hiding.and_then(|it| it.lacks_key.as_ref())
            && !self.is_read_only()
        {
            return Err(self.defined_since(table));
        }
        let Some(schema) = self.temporary.as_ref().filter(|_| self.is_read_only()) else {
            return self.refuse_if_read_only(command);
        };
        let (catalog, region) = (self.catalog(), self.instance.region.as_deref());
        let own: BTreeMap<Vec<u8>, u32> = (catalog.relation_names(schema.oid))
            .filter_map(|(_, oid)| catalog.table(oid))
            .map(|table| (writer_lock_key(table, region), table.data_id))
            .collect();
        let txn = &mut self.active_mut()?.txn;
        txn.set_private_tables(own.values().copied().collect());
        let is_open = |id: &u32| txn.may_write_at(&key::table_prefix(*id));
        let mut tables = lock_keys.map(|key| own.get(key)).peekable();
        match tables.peek().is_some() && tables.all(|id| id.is_some_and(is_open)) {
            true => Ok(()),
            false => self.refuse_if_read_only(command),
        }
    }

    /// Does what temporary tables say ON COMMIT.
    pub(super) async fn temporary_on_commit(&mut self) -> Result<()> {
        let (Some(written), Some(schema)) = (self.active_mut()?.txn.overlay(), &self.temporary)
        else {
            return Ok(());
        };
        let catalog = self.catalog();
        let due = catalog.relation_names(schema.oid).filter_map(|(_, oid)| {
            let Relation::Table(table) = catalog.relation(oid)? else {
                return None;
            };
            let is_due = table.on_commit? == OnCommit::Drop
                || written.touches(&store::span_of(&key::table_prefix(table.data_id)));
            is_due.then_some(table)
        });
        let due: Vec<_> = due.collect();
        drop(written);
        if due.is_empty() {
            return Ok(());
        }
        self.active_mut()?.txn.set_read_only(false);
        self.with_ddl(async |d: &mut DdlContext<'_>| temporary::before_commit(d, &due).await)
            .await
    }

    /// DISCARD TEMP.
    pub(super) async fn discard_temporary(&mut self) -> Result<()> {
        let schema = self.temporary.as_ref().map(|schema| schema.oid);
        // Poolers say so after each client, and a definition takes a commit.
        let Some(oid) =
            schema.filter(|oid| !self.catalog().is_empty_schema(self.database_oid, *oid))
        else {
            return Ok(());
        };
        self.ensure_active();
        let read_only = self.active_mut()?.txn.is_read_only();
        self.active_mut()?.txn.set_read_only(false);
        let done = self
            .with_ddl(async |d: &mut DdlContext<'_>| temporary::discard(d, oid).await)
            .await;
        self.active_mut()?.txn.set_read_only(read_only);
        done
    }
}

impl Instance {
    /// Gives signs of life and looks for lost schemas as long as the instance lives.
    pub(crate) fn watch_temporary_schemas(self: &Arc<Self>) {
        self.every(BEAT_EVERY, "temporary", |instance, silences| {
            Box::pin(async move {
                if let Err(error) = instance.temporary_round(silences).await {
                    // Other nodes may be unable to write, too.
                    *silences = Silences::default();
                    tracing::debug!("temporary schemas are not looked after: {error}");
                }
            })
        });
    }

    async fn temporary_round(self: &Arc<Self>, silences: &mut Silences) -> Result<()> {
        let shards = self.coordinator.shards();
        let own = self.temporary_schemas.lock().clone();
        let judges = !shards.is_elsewhere(&store::temporary_key(0));
        let mut others = Vec::new();
        if judges || !own.is_empty() {
            let mut txn = self.coordinator.begin(Isolation::ReadCommitted, false);
            let at = txn.begin_statement(ReadScope::system()).await?;
            for (oid, beat) in store::temporary_schemas(shards, at).await? {
                if own.contains(&oid) {
                    txn.put(store::temporary_key(oid), Vec::new())?;
                } else if judges {
                    others.push((oid, beat));
                }
            }
            if !own.is_empty() {
                txn.commit().await?;
            }
        }
        for oid in silences.round(&others) {
            self.drop_temporary_schema(oid);
        }
        Ok(())
    }

    /// In the background. If that fails, the schema is found lost later.
    fn drop_temporary_schema(self: &Arc<Self>, oid: ObjectId) {
        let instance = Arc::clone(self);
        let removal = async move {
            instance.see_definitions().await?;
            let database = instance
                .catalog
                .current()
                .schema(oid)
                .map_or(0, |schema| schema.database);
            let mut session = Session::of_job(&instance, database);
            session.begin_statement_clock();
            session.ensure_active();
            session
                .with_ddl(async |d: &mut DdlContext<'_>| {
                    temporary::remove(d, oid).await?;
                    d.txn.delete(store::temporary_key(oid))
                })
                .await?;
            session.commit_active().await
        };
        let task = async move {
            if let Err(error) = removal.await {
                tracing::debug!("temporary schema {oid} is left for later: {error}");
            }
        };
        self.env.spawn.spawn("temporary", Box::pin(task));
    }
}

/// The last sign of life of each schema, and for how many rounds it has been the last.
#[derive(Default)]
struct Silences(BTreeMap<(ObjectId, Timestamp), u32>);

impl Silences {
    /// Returns the schemas that are lost. Their count begins again.
    fn round(&mut self, beats: &[(ObjectId, Timestamp)]) -> Vec<ObjectId> {
        let counted = beats
            .iter()
            .map(|beat| (*beat, self.0.get(beat).map_or(0, |rounds| rounds + 1)));
        let (lost, silent): (BTreeMap<_, _>, _) =
            counted.partition(|(_, rounds)| *rounds >= LOST_AFTER);
        self.0 = silent;
        lost.into_keys().map(|(oid, _)| oid).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_schema_without_signs_of_life_is_lost() {
        let mut silences = Silences::default();
        let mut round = |number: u32| {
            silences.round(&[(1, Timestamp(7)), (2, Timestamp(u64::from(number / 3)))])
        };
        assert!((0..LOST_AFTER).all(|number| round(number).is_empty()));
        assert_eq!(round(LOST_AFTER), [1]);
    }
}
