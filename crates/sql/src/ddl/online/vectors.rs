//! Centroids for a vector index while others write.
//!
//! They take seconds to find, and writers must know them before they can write an entry. So the job begins with two more steps:
//!
//! ```text
//!  training                          joining              entries …    last step
//!  ├─ no lock ─────┤ definition      ├─ table locked ─┤                ├─ table locked ─┤
//!  centroids for an index that       writers maintain it               it is valid, or takes
//!  nobody maintains                                                    the old one's place
//! ```
//!
//! An index that is valid keeps its centroids and serves all along. The new ones go to a *replacement* beside it, which has `_ccnew`
//! behind its name as with PostgreSQL's REINDEX CONCURRENTLY. In the last step the index gets the replacement's id and centroids,
//! and its old entries are left to be deleted.

use super::super::constraints::take_index_id;
use super::super::context::gone;
use super::super::names::choose_relation_name;
use super::super::{DdlContext, rows, vector_index};
use super::index::place_of;
use crate::catalog::descriptor::{Index, IndexKind, ObjectId, Table};
use crate::catalog::store::NameKind;
use crate::instance::Instance;
use crate::jobs::work::{BuildPhase, IndexBuild, LockedRead, Work};
use crate::jobs::{self, Job};
use crate::statistics::TableStatistics;
use std::sync::Arc;
use txn::Isolation;
use txn::kv::Shards;
use types::Result;

/// The first step.
pub(super) async fn train(d: &mut DdlContext<'_>, build: &mut IndexBuild) -> Result<()> {
    let missing = || gone(build.table);
    let read = d.catalog.table(build.table).cloned().ok_or_else(missing)?;
    let mut trained = read.indexes[place_of(&read, build.index)?].clone();
    vector_index::train(d, &read, &mut trained).await?;
    let table = d.lock_definition(build.table).await?.ok_or_else(missing)?;
    let (at, mut changed) = (place_of(&table, build.index)?, Table::clone(&table));
    let index = &table.indexes[at];
    if !index.ready {
        changed.indexes[at].kind = trained.kind;
        return d.put_table(changed).map(drop);
    }
    if let IndexKind::Vector(vectors) = &mut trained.kind {
        vectors.replaces = Some(index.oid);
    }
    let oid = d.ids.object_id().await?;
    let name = choose_relation_name(
        d,
        table.schema,
        &index.name,
        None,
        "ccnew",
        &Default::default(),
    );
    d.claim_name(NameKind::Relation, table.schema, &name, oid)
        .await?;
    let replacement = Index {
        oid,
        id: take_index_id(&mut changed)?,
        name,
        kind: trained.kind,
        valid: false,
        ready: false,
        comment: None,
        ..index.clone()
    };
    changed.indexes.push(replacement);
    (build.index, build.concurrently) = (oid, false);
    d.put_table(changed).map(drop)
}

/// The second step: those who write from now on know the centroids.
pub(super) async fn join(d: &mut DdlContext<'_>, build: &IndexBuild) -> Result<()> {
    let mut table = Table::clone(&*d.lock_table(build.table).await?);
    let at = place_of(&table, build.index)?;
    table.indexes[at].ready = true;
    d.put_table(table).map(drop)
}

/// What the last step of a replacement begins with: checks that writers have deferred know indexes by their places.
pub(super) async fn keep_writers_out(d: &mut DdlContext<'_>, build: &IndexBuild) -> Result<()> {
    let indexes = d
        .catalog
        .table(build.table)
        .map_or(&[][..], |it| &it.indexes);
    if indexes
        .iter()
        .any(|it| it.oid == build.index && is_replacement(it))
    {
        d.lock_table(build.table).await?;
    }
    Ok(())
}

/// What the last step does beside making the index at this place valid. The table's definition is locked.
pub(super) async fn complete(d: &mut DdlContext<'_>, table: &mut Table, at: usize) -> Result<()> {
    let IndexKind::Vector(vectors) = &mut table.indexes[at].kind else {
        return Ok(());
    };
    vectors.complete_since = Some(d.newest_view().await?.at.0);
    let Some(replaced) = vectors.replaces.take() else {
        return Ok(());
    };
    let before = d.hold_table(table.oid).await?;
    let new = table.indexes.remove(at);
    let place = place_of(table, replaced)?;
    let old = &mut table.indexes[place];
    super::delete_later(d, &before, old).await?;
    (old.id, old.kind) = (new.id, new.kind);
    d.free_name(NameKind::Relation, table.schema, &new.name)
        .await
}

/// REINDEX of a vector index of a table that is locked. Returns the table as it is then.
pub(in crate::ddl) async fn rebuild(
    d: &mut DdlContext<'_>,
    table: Arc<Table>,
    at: usize,
    by_job: bool,
) -> Result<Arc<Table>> {
    let (old, mut changed) = (&table.indexes[at], Table::clone(&table));
    if is_replacement(old) || !old.valid && has_job(&d.statement.view.shards, table.oid).await? {
        return Ok(table);
    }
    if by_job && old.valid {
        let command = format!("REINDEX INDEX {}", old.name);
        super::begin(d, command, training(&table, old)).await?;
        return Ok(table);
    }
    if old.valid {
        rows::delete_index_entries(d, &table, old).await?;
    }
    changed.indexes[at].id = take_index_id(&mut changed)?;
    build(d, changed, at, by_job, true).await
}

/// Writes a locked table whose vector index at this place has no entries, and builds that.
pub(in crate::ddl) async fn build(
    d: &mut DdlContext<'_>,
    mut table: Table,
    at: usize,
    by_job: bool,
    concurrently: bool,
) -> Result<Arc<Table>> {
    if !by_job {
        let read = Arc::new(table.clone());
        vector_index::train(d, &read, &mut table.indexes[at]).await?;
    }
    (table.indexes[at].valid, table.indexes[at].ready) = (!by_job, !by_job);
    let table = d.put_table(table)?;
    match by_job {
        true => super::build_index(d, &table, at, concurrently).await?,
        false => rows::build_index(d, &table, at).await?,
    }
    Ok(table)
}

/// The first vector index of a table that needs other centroids.
pub(crate) fn outgrown<'t>(table: &'t Table, statistics: &TableStatistics) -> Option<&'t Index> {
    table.indexes.iter().find(|index| {
        let column = index.counted_column();
        let column = column.and_then(|at| statistics.columns.get(at)?.as_ref());
        let rows = statistics.rows * (1.0 - column.map_or(0.0, |it| it.null_share));
        let vectors = index.vector().filter(|_| index.is_usable());
        vectors.is_some_and(|it| it.is_outgrown(table.data_id, rows as u64))
    })
}

impl Instance {
    /// Wants a job for an index that is [`outgrown`] by new statistics, unless the table has one.
    pub(crate) async fn retrain(&self, table: &Table, statistics: &TableStatistics) -> Result<()> {
        let Some(index) = outgrown(table, statistics) else {
            return Ok(());
        };
        if has_job(self.coordinator.shards(), table.oid).await? {
            return Ok(());
        }
        let job = Job {
            id: self.ids.object_id().await?,
            work: training(table, index),
            command: format!("REINDEX INDEX {}", index.name),
            database: table.database,
            pid: 0,
            token: 0,
            beats: 0,
            canceled: false,
            begun_micros: self.env.clock.wall_micros(),
            settings: Default::default(),
            end: None,
        };
        let mut txn = self.coordinator.begin(Isolation::ReadCommitted, false);
        jobs::write(&mut txn, &job)?;
        txn.commit().await.map(drop)
    }
}

fn is_replacement(index: &Index) -> bool {
    index.vector().is_some_and(|it| it.replaces.is_some())
}

fn training(table: &Table, index: &Index) -> Work {
    Work::Index(IndexBuild {
        table: table.oid,
        index: index.oid,
        index_id: None,
        concurrently: false,
        primary_key: None,
        phase: BuildPhase::Training,
        rows: LockedRead::default(),
    })
}

/// Whether an index of the table is being built, or its rows are being copied.
async fn has_job(shards: &Arc<dyn Shards>, table: ObjectId) -> Result<bool> {
    let jobs = jobs::all(shards).await?;
    let mut running = jobs.iter().filter(|job| job.end.is_none());
    Ok(running.any(|job| match job.work.current() {
        Work::Index(build) => build.table == table,
        Work::Copy(copy) => copy.table == table,
        _ => false,
    }))
}
