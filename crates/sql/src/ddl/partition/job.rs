//! An index or a constraint for a partitioned table with many rows: one job goes through the partitions while others write
//! ([`crate::ddl::online`]).
//!
//! ```text
//!  definition                   job                                            job's last step
//!  ├─ all tables locked ─┤      ├─ first partition ─┤├─ second ─┤ …            ├─ all definitions locked ─┤
//!  the part and its copies      each copy is built or checked as that of       the partitioned tables' own
//!  are there, unfinished        a table of its own                             are valid
//! ```
//!
//! The definitions say what is left to do, so partitions may come and go meanwhile: a new one gets an unfinished copy, and has its turn.
//!
//! A primary key is an index that becomes one, as for other tables. Each partition keeps its successor until the last step puts all of
//! them in place at once. So a job that fails or is canceled has rewritten no partition.

use super::parts::{self, Inheritable};
use super::{copies, lock_tree};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{Index, ObjectId, Table};
use crate::ddl::alter_table::current;
use crate::ddl::constraints::is_unique;
use crate::ddl::context::gone;
use crate::ddl::online::{self, copy};
use crate::ddl::{DdlContext, sharding};
use crate::jobs::work::*;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// A table of the tree, and its copy of the job's part.
struct Member {
    table: Arc<Table>,
    own: ObjectId,
}

impl Member {
    fn is_unfinished(&self) -> bool {
        parts::find(&self.table, self.own).is_some_and(Inheritable::is_unfinished)
    }

    fn has_rows(&self) -> bool {
        self.table.partitioning.is_none()
    }

    /// Whether it is an index without which a foreign key would have nothing to refer to.
    fn is_referred_to(&self, catalog: &Catalog) -> bool {
        let mut without = Table::clone(&self.table);
        without.indexes.retain(|it| it.oid != self.own);
        let others = catalog.referencing_tables(without.oid);
        others.flat_map(|it| &it.foreign_keys).any(|key| {
            key.referenced_table == without.oid
                && !is_unique(&without, &key.referenced_columns, key.has_period)
        })
    }

    fn gets_key(&self) -> bool {
        let part = parts::find(&self.table, self.own);
        matches!(part, Some(Inheritable::Index(index)) if index.becomes_primary)
    }
}

/// Whether a definition leaves the rows below this partitioned table to a job.
pub(super) async fn is_for_job(d: &DdlContext<'_>, table: &Arc<Table>) -> Result<bool> {
    for leaf in d.catalog.leaves(table) {
        if online::is_for_job(d, &leaf).await? {
            // Nodes of that release cannot read the job.
            return Ok(!d.may_meet_release_0_1().await?);
        }
    }
    Ok(false)
}

/// Makes the new part of a locked tree's top an unfinished one, and wants a job for it, unless the statement does all itself.
/// `old`: the table without it.
pub(super) async fn add(d: &mut DdlContext<'_>, old: &Table, part: ObjectId) -> Result<()> {
    let table = current(d, old.oid)?;
    let (mut changed, mut command) = (Table::clone(&table), online::alter_command(&table));
    match parts::find(&table, part) {
        Some(Inheritable::PrimaryKey(_))
            if !(d.catalog.partition_tree(&table).iter()).any(|it| sharding::waits_for_key(it)) =>
        {
            online::key_as_index(old, &mut changed)?;
        }
        Some(Inheritable::Index(index))
            if index.is_usable() && index.vector().is_none() && !index.tuning.is_primary =>
        {
            command = online::index_command(&table, index, false);
            set_valid(&mut changed, part, false);
        }
        Some(new @ (Inheritable::Check(_) | Inheritable::ForeignKey(_))) if !new.is_not_valid() => {
            set_valid(&mut changed, part, false);
        }
        _ => return Ok(()),
    }
    if !is_for_job(d, &table).await? {
        return Ok(());
    }
    d.put_table(changed)?;
    let build = TreeBuild::new(table.oid, part, true);
    online::begin(d, command, Work::Tree(build)).await
}

/// Wants a job for a constraint that is NOT VALID.
pub(super) async fn validate(d: &mut DdlContext<'_>, table: &Table, part: ObjectId) -> Result<()> {
    let build = TreeBuild::new(table.oid, part, false);
    online::begin(d, online::alter_command(table), Work::Tree(build)).await
}

/// One step. `true`: nothing is left to do.
pub(in crate::ddl) async fn step(d: &mut DdlContext<'_>, build: &mut TreeBuild) -> Result<bool> {
    let all = members(d.catalog, build)?;
    let is_wanted = |work: &Work| {
        (all.iter()).any(|it| work.table() == Some(it.table.oid) && it.is_unfinished())
    };
    match build.current.take() {
        Some(mut work) if is_wanted(&work) => {
            let is_over = Box::pin(online::step(d, &mut work)).await?;
            match &*work {
                _ if is_over => {}
                Work::Copy(copy) if let Some(copied) = copy.copied() => {
                    build.copied.insert(copy.table, copied);
                }
                _ => build.current = Some(work),
            }
        }
        // The partition has gone.
        Some(_) => {}
        None => {
            let is_over = !begin_next(d, build).await?;
            return Ok(is_over && complete(d, build).await?);
        }
    }
    if build.current.is_none() {
        begin_next(d, build).await?;
    }
    Ok(false)
}

/// Chooses the work for the next step. `false`: no partition is left.
async fn begin_next(d: &mut DdlContext<'_>, build: &mut TreeBuild) -> Result<bool> {
    let mut left = members(d.catalog, build)?;
    left.retain(Member::has_rows);
    build.partitions = left.len();
    left.retain(|it| it.is_unfinished() && !build.copied.contains_key(&it.table.oid));
    build.partitions_done = build.partitions - left.len();
    let Some(next) = left.first() else {
        return Ok(false);
    };
    let table = next.table.oid;
    build.current = Some(Box::new(match parts::find(&next.table, next.own) {
        _ if next.gets_key() => Work::Copy(TableCopy::new(table, key_of(d, next).await?)),
        Some(Inheritable::Index(index)) => Work::Index(IndexBuild::of(table, index, false)),
        _ => Work::Constraint(ConstraintCheck::new(table, next.own, false)),
    }));
    Ok(true)
}

/// The last step. `false`: under the locks, a partition turned out to have work left.
async fn complete(d: &mut DdlContext<'_>, build: &mut TreeBuild) -> Result<bool> {
    if members(d.catalog, build)?[0].gets_key() {
        lock_tree(d, build.table).await?;
    } else {
        lock_definitions(d, build.table).await?;
    }
    if begin_next(d, build).await? {
        return Ok(false);
    }
    let mut unfinished = members(d.catalog, build)?;
    unfinished.retain(Member::is_unfinished);
    for member in unfinished.iter().filter(|it| it.has_rows()) {
        let (table, copied) = (&member.table, build.copied[&member.table.oid]);
        if !copy::is_whole(d, table, copied.data_id).await? {
            // Its next step finds that out too, and goes another way.
            let mut again = TableCopy::new(table.oid, key_of(d, member).await?);
            again.data_id = Some(copied.data_id);
            build.copied.remove(&table.oid);
            build.current = Some(Box::new(Work::Copy(again)));
            return Ok(false);
        }
    }
    for member in &unfinished {
        let mut changed = Table::clone(&member.table);
        if !member.gets_key() {
            set_valid(&mut changed, member.own, true);
            d.put_table(changed)?;
        } else if member.has_rows() {
            let (key, copied) = (key_of(d, member).await?, build.copied[&changed.oid]);
            copy::switch(d, &member.table, &key, copied.is_in_place).await?;
        } else {
            let key = key_of(d, member).await?;
            d.put_table(copy::changed(&changed, &key)?)?;
        }
    }
    Ok(true)
}

/// Undoes the definition of a job that has failed.
pub(in crate::ddl) async fn abandon(d: &mut DdlContext<'_>, build: &TreeBuild) -> Result<()> {
    if !build.added || members(d.catalog, build).is_err() {
        return Ok(());
    }
    lock_tree(d, build.table).await?;
    match current(d, build.table)?.original_of(build.part) {
        // A table above has come to count on it. It goes if the job of that one fails, too.
        Some(original) => copies::link(d, build.table, build.part, Some((original, false))),
        None => withdraw(d, build.table, build.part).await,
    }
}

/// Takes an unfinished part from a locked tree. What a partition had before stays with it, as does what a foreign key has come to need.
async fn withdraw(d: &mut DdlContext<'_>, top: ObjectId, own: ObjectId) -> Result<()> {
    let table = current(d, top)?;
    let mut left = vec![Member { table, own }];
    while let Some(parent) = left.pop() {
        for member in below(d.catalog, &parent) {
            match member.table.has_adopted(member.own) || member.is_referred_to(d.catalog) {
                true => copies::link(d, member.table.oid, member.own, None)?,
                false => left.push(member),
            }
        }
    }
    copies::remove(d, top, own).await?;
    let table = current(d, top)?;
    for partition in table.partitions() {
        copies::inherit(d, &table, partition, &[]).await?;
    }
    Ok(())
}

/// Takes the copies of indexes that a job has yet to finish from a locked table that stops being a partition.
pub(super) async fn leave(d: &mut DdlContext<'_>, table: &Table) -> Result<()> {
    for index in &table.indexes {
        if table.original_of(index.oid).is_some() && Inheritable::Index(index).is_unfinished() {
            withdraw(d, table.oid, index.oid).await?;
        }
    }
    Ok(())
}

/// Whether an index is that of a job, or a copy of it.
pub(in crate::ddl) fn has_index(catalog: &Catalog, table: &Table, index: &Index) -> bool {
    let original = || {
        let parent = catalog.table(table.partition.as_ref()?.parent)?;
        parts::find(parent, table.original_of(index.oid)?)
    };
    table.partitioning.is_some() && !index.valid
        || original().is_some_and(Inheritable::is_unfinished)
}

/// The job's table and all below it, each after its parent. An error if the table or its part was dropped.
fn members(catalog: &Catalog, build: &TreeBuild) -> Result<Vec<Member>> {
    let table = Arc::clone(
        catalog
            .table(build.table)
            .ok_or_else(|| gone(build.table))?,
    );
    if parts::find(&table, build.part).is_none() {
        let message = format!(
            "the index or constraint of table \"{}\" was dropped",
            table.name
        );
        return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
    }
    let own = build.part;
    let (mut all, mut next) = (vec![Member { table, own }], 0);
    while let Some(parent) = all.get(next) {
        all.extend(below(catalog, parent));
        next += 1;
    }
    Ok(all)
}

fn below(catalog: &Catalog, parent: &Member) -> Vec<Member> {
    let member = |oid| {
        let table = Arc::clone(catalog.table(oid)?);
        let own = table.copy_of(parent.own)?;
        Some(Member { table, own })
    };
    parent.table.partitions().filter_map(member).collect()
}

/// Locks a table and all below it against other definitions. Their writers go on.
async fn lock_definitions(d: &mut DdlContext<'_>, top: ObjectId) -> Result<()> {
    let mut left = vec![top];
    while let Some(oid) = left.pop() {
        let table = d.lock_definition(oid).await?.ok_or_else(|| gone(oid))?;
        left.extend(table.partitions());
    }
    Ok(())
}

async fn key_of(d: &mut DdlContext<'_>, member: &Member) -> Result<Change> {
    Ok(Change::PrimaryKey {
        index: member.own,
        constraint: d.object_id_in(member.table.schema).await?,
    })
}

fn set_valid(table: &mut Table, part: ObjectId, is_valid: bool) {
    for index in table.indexes.iter_mut().filter(|it| it.oid == part) {
        index.valid = is_valid;
    }
    for check in table.checks.iter_mut().filter(|it| it.oid == part) {
        check.not_valid = !is_valid;
    }
    for key in table.foreign_keys.iter_mut().filter(|it| it.oid == part) {
        key.not_valid = !is_valid;
    }
}
