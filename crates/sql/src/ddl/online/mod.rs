//! Indexes and constraints on filled tables while others write.
//!
//! A definition that has much to do with the rows of a table, and is a transaction of its own, does only its first part in that
//! transaction, and leaves the rest to a job ([`crate::jobs`]):
//!
//! ```text
//!  definition                 job, step by step                         job's last step
//!  ├─ table locked ─┤         ├─ page ─┤├─ page ─┤ … ├─ page ─┤          ├─ definition locked ─┤
//!  the index is there,        entries for the rows that were there       the index is valid:
//!  writers maintain it        before, each under its row's lock          queries look into it
//! ```
//!
//! # Why an index is complete and right when it becomes valid
//! The first part holds the table's lock against all writers. So whoever writes to the table later has got the lock later, and
//! knows the definition, at whatever gateway (`catalog::shared`): all changes from then on are made in the index, too. A row
//! from before gets its entry from the job under the row's lock, from the row as it is then. A change of it comes before or
//! after that, and leaves the right entry either way.
//!
//! A unique entry is written under its own lock, as writers do it, so of two rows with one key the later is refused, be it a
//! writer's (23505 for the writer) or one that the job reads (the build fails). A writer removes a unique entry only if it is
//! that of its own row (`dml::writer`), for another row may have got the key before the job came to its own.
//!
//! A new primary key, or another way to spread rows over shards, is another place for every row: `copy`, `bulk`. The partitions of a table
//! take these ways one after the other: `partition::job`.
//!
//! A constraint is there for all writers in the same way, as NOT VALID ones are, and the job looks at the rows from before. A
//! batch of them and the rows that they refer to are read at one snapshot: what is missing then, is missing.
//!
//! # Who waits for whom
//! Writers wait for one page. The job does not wait for a row or an entry while it holds others: what is locked comes later, when
//! it is the first that the job asks for. Where the job needs a table for itself, for moments, it does not stand in the writers'
//! way for long: it asks again (`session::short_waits`).

mod bulk;
mod check;
pub(super) mod copy;
mod index;
mod reading;
pub(crate) mod vectors;

use super::DdlContext;
use super::constraints::{Added, take_index_id};
use super::drop::drop_secondary_index;
use super::rows;
use crate::catalog::descriptor::*;
use crate::catalog::inheritance::Part;
use crate::catalog::sharding::Sharding;
use crate::catalog::store::NameKind;
use crate::jobs::work::*;
use crate::jobs::{self, Job};
use std::sync::Arc;
use types::{Error, Result};

/// Whether a definition leaves the rows of this table, which it has locked, to a job.
pub(super) async fn is_for_job(d: &DdlContext<'_>, table: &Arc<Table>) -> Result<bool> {
    Ok(d.jobs.is_some() && table.partitioning.is_none() && rows::is_large(d, table).await?)
}

/// Adds a constraint to a table that [`is_for_job`], so that it holds for writers from now on, and for all rows once the job is
/// done.
pub(super) async fn add_constraint(
    d: &mut DdlContext<'_>,
    old: &Table,
    mut changed: Table,
    added: &Added,
) -> Result<()> {
    let constraint = match added {
        Added::PrimaryKey => return add_primary_key(d, old, changed).await,
        Added::Index(at) => {
            changed.indexes[*at].valid = false;
            let table = d.put_table(changed)?;
            return build_index(d, &table, *at, false).await;
        }
        Added::Check(at) => {
            let check = &mut changed.checks[*at];
            (!std::mem::replace(&mut check.not_valid, true)).then_some(check.oid)
        }
        Added::ForeignKey(at) => {
            let key = &mut changed.foreign_keys[*at];
            (!std::mem::replace(&mut key.not_valid, true)).then_some(key.oid)
        }
    };
    let table = d.put_table(changed)?;
    match constraint {
        Some(constraint) => check_constraint(d, &table, constraint, true).await,
        None => Ok(()),
    }
}

/// A primary key begins as a unique index. The rows get new keys once that is complete, or at once if `bulk` succeeds.
async fn add_primary_key(d: &mut DdlContext<'_>, old: &Table, mut changed: Table) -> Result<()> {
    let (index, constraint) = key_as_index(old, &mut changed)?;
    let table = d.put_table(changed)?;
    let work = match table.is_by_row() {
        // The quick way would not see equal keys in two regions.
        true => index_for_key(table.oid, index, constraint),
        false => Work::Copy(TableCopy::new(
            table.oid,
            Change::PrimaryKey { index, constraint },
        )),
    };
    begin(d, alter_command(&table), work).await
}

/// Turns the primary key that `changed` has got into the index that is to become it. Returns the object ids of both.
pub(super) fn key_as_index(old: &Table, changed: &mut Table) -> Result<(ObjectId, ObjectId)> {
    let Some(key) = changed.primary_key.take() else {
        return Err(Error::internal("the primary key is not there"));
    };
    changed.columns.clone_from(&old.columns);
    let id = take_index_id(changed)?;
    let column = |position: &usize| IndexColumn {
        key: IndexKey::Column(*position),
        descending: false,
        nulls_first: false,
    };
    changed.indexes.push(Index {
        oid: key.oid,
        id,
        name: key.name,
        columns: key.columns.iter().map(column).collect(),
        unique: true,
        nulls_not_distinct: false,
        deferred_unique: None,
        constraint_oid: None,
        valid: false,
        ready: true,
        becomes_primary: true,
        predicate: None,
        method: "btree".into(),
        kind: Default::default(),
        tuning: Default::default(),
        include: Vec::new(),
        comment: None,
    });
    Ok((key.oid, key.constraint_oid))
}

/// The build of the unique index that is to become a primary key.
fn index_for_key(table: ObjectId, index: ObjectId, constraint: ObjectId) -> Work {
    Work::Index(IndexBuild {
        table,
        index,
        index_id: None,
        concurrently: false,
        primary_key: Some(constraint),
        phase: BuildPhase::Entries,
        rows: LockedRead::default(),
    })
}

/// Has the rows of a table looked at by a job. `added`: the constraint is new, and goes if they do not meet it.
pub(super) async fn check_constraint(
    d: &mut DdlContext<'_>,
    table: &Table,
    constraint: ObjectId,
    added: bool,
) -> Result<()> {
    let check = ConstraintCheck::new(table.oid, constraint, added);
    begin(d, alter_command(table), Work::Constraint(check)).await
}

/// Has the entries of an index that is not valid yet written by a job.
pub(super) async fn build_index(
    d: &mut DdlContext<'_>,
    table: &Table,
    at: usize,
    concurrently: bool,
) -> Result<()> {
    let index = &table.indexes[at];
    let build = IndexBuild::of(table.oid, index, concurrently);
    let command = index_command(table, index, concurrently);
    begin(d, command, Work::Index(build)).await
}

/// What `phantom.jobs` shows of the statement.
pub(super) fn index_command(table: &Table, index: &Index, concurrently: bool) -> String {
    match (index.constraint_oid, concurrently) {
        (Some(_), _) => alter_command(table),
        (None, true) => format!("CREATE INDEX CONCURRENTLY {}", index.name),
        (None, false) => format!("CREATE INDEX {}", index.name),
    }
}

pub(super) fn alter_command(table: &Table) -> String {
    format!("ALTER TABLE {}", table.name)
}

/// Has the rows of a table spread over shards in another way by a job.
pub(super) async fn spread(
    d: &mut DdlContext<'_>,
    table: &Table,
    sharding: Sharding,
) -> Result<()> {
    copy::refuse_second(table)?;
    let copy = TableCopy::new(table.oid, Change::Sharding(sharding));
    begin(d, alter_command(table), Work::Copy(copy)).await
}

/// Wants a job of this instance, which the statement waits for once its transaction has committed.
pub(super) async fn begin(d: &mut DdlContext<'_>, command: String, work: Work) -> Result<()> {
    let job = new_job(d, command, work, 1).await?;
    jobs::write(d.txn, &job)?;
    if let Some(jobs) = &mut d.jobs {
        jobs.push(job);
    }
    Ok(())
}

async fn new_job(d: &DdlContext<'_>, command: String, work: Work, token: u64) -> Result<Job> {
    Ok(Job {
        id: d.ids.object_id().await?,
        work,
        command,
        database: d.database,
        pid: d.statement.settings.backend_pid,
        token,
        beats: 0,
        canceled: false,
        begun_micros: d.statement.env.clock.wall_micros(),
        settings: Default::default(),
        end: None,
    })
}

/// Has the entries of an index that this transaction drops deleted after its commit.
pub(super) async fn delete_later(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    index: &Index,
) -> Result<()> {
    let entries = OldEntries {
        writers_of: Some(table.oid),
        data_id: table.data_id,
        index_id: index.id,
        buckets: table.sharding.buckets(),
        next: None,
    };
    let command = format!("DROP INDEX {}", index.name);
    let job = new_job(d, command, Work::Deletion(entries), 0).await?;
    jobs::write(d.txn, &job)
}

/// Does the next step of a job, and changes `work` to what is left. `true`: nothing is.
pub(crate) async fn step(d: &mut DdlContext<'_>, work: &mut Work) -> Result<bool> {
    let left = match work {
        Work::Index(build) => index::step(d, build.clone()).await?,
        Work::Copy(copy) => copy::step(d, copy.clone()).await?,
        Work::Constraint(check) => return check::step(d, check).await,
        Work::Tree(build) => return super::partition::job::step(d, build).await,
        Work::Deletion(entries) => return index::delete_entries(d, entries).await,
        Work::Sagas(_) | Work::Backup | Work::Subscription(_) | Work::Cron(_) | Work::Nothing => {
            None
        }
    };
    let is_over = left.is_none();
    if let Some(left) = left {
        *work = left;
    }
    Ok(is_over)
}

/// Undoes what the definition of a job that has failed has left, but for what PostgreSQL leaves, too. Writers are not waited for
/// where nobody reads what goes: those who are at work may go on with it for a while.
pub(crate) async fn abandon(d: &mut DdlContext<'_>, work: &Work) -> Result<()> {
    let table = match work {
        Work::Index(build) => build.table,
        Work::Constraint(check) if check.added => check.table,
        Work::Copy(copy) => return abandon_copy(d, copy).await,
        Work::Tree(build) => return super::partition::job::abandon(d, build).await,
        Work::Constraint(_)
        | Work::Deletion(_)
        | Work::Sagas(_)
        | Work::Backup
        | Work::Subscription(_)
        | Work::Cron(_)
        | Work::Nothing => {
            return Ok(());
        }
    };
    let Some(table) = d.lock_definition(table).await? else {
        return Ok(());
    };
    let mut changed = (*table).clone();
    match work {
        Work::Index(build) if build.is_superseded(&table) => return Ok(()),
        Work::Index(build) => {
            let mut known = table.indexes.iter();
            let Some(at) = known.position(|known| known.oid == build.index) else {
                return Ok(());
            };
            let index = &table.indexes[at];
            // It was to get a replacement, of which there is nothing yet.
            if index.valid && build.phase == BuildPhase::Training {
                return Ok(());
            }
            delete_later(d, &table, index).await?;
            match build.concurrently {
                true => changed.indexes[at].ready = false,
                false => {
                    d.free_name(NameKind::Relation, table.schema, &index.name)
                        .await?;
                    changed.indexes.remove(at);
                }
            }
        }
        Work::Constraint(check) if is_inherited(d, &table, check.constraint).await? => {
            // It goes if the parent's job fails, too.
            if let Some(partition) = &mut changed.partition {
                partition.adopted.remove(&check.constraint);
            }
        }
        Work::Constraint(check) => {
            let (checks, keys) = (&mut changed.checks, &mut changed.foreign_keys);
            checks.retain(|known| known.oid != check.constraint);
            keys.retain(|known| known.oid != check.constraint);
        }
        Work::Copy(_)
        | Work::Tree(_)
        | Work::Deletion(_)
        | Work::Sagas(_)
        | Work::Backup
        | Work::Subscription(_)
        | Work::Cron(_)
        | Work::Nothing => {}
    }
    d.put_table(changed).map(drop)
}

/// Whether a parent has come to count on a constraint of a locked table, while that was being checked. It must stay then.
async fn is_inherited(d: &mut DdlContext<'_>, table: &Table, constraint: ObjectId) -> Result<bool> {
    for parent in &table.inheritance.parents {
        d.hold_table(*parent).await?;
    }
    let (parents, _) = d.catalog.origin(table, Part::Check { oid: constraint });
    Ok(parents > 0 || table.original_of(constraint).is_some())
}

async fn abandon_copy(d: &mut DdlContext<'_>, copy: &TableCopy) -> Result<()> {
    if d.catalog.table(copy.table).is_none() {
        return Ok(());
    }
    let table = d.lock_table(copy.table).await?;
    if let Change::PrimaryKey { index, .. } = copy.change
        && table.indexes.iter().any(|known| known.oid == index)
    {
        return drop_secondary_index(d, copy.table, index, false).await;
    }
    // Without its successor, if it has one.
    d.put_table((*table).clone()).map(drop)
}
