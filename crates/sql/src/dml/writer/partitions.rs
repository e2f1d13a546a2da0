//! Changes of a partitioned table, each of which is one of a leaf, and foreign keys that refer to such a table.
//!
//! Policies and statement triggers are those of the table that the statement names. Constraints, indexes and row triggers
//! are the leaf's. An UPDATE that takes a row out of its leaf is a DELETE there and an INSERT into another.
//!
//! So too for a table that others inherit from, whose rows never move.

use super::Writer;
use crate::direct::AccessPath;
use crate::dml::prepared::{Outgoing, Prepared};
use crate::dml::routing::{Leaf, Routing};
use crate::dml::violations;
use std::sync::Arc;
use txn::kv::{Key, LockMode};
use types::{Datum, Error, Result, Row, SqlState};

/// Whether a row is one that the parent itself stores, so that its transition tables have it already.
fn is_own(parent: &Prepared, key: &[u8]) -> bool {
    key.starts_with(&types::key::table_prefix(parent.table.data_id))
}

impl<'a> Writer<'a> {
    /// The leaf for a row of a partitioned table; 23514 if there is none.
    pub fn leaf_for<'r>(
        &self,
        parent: &Prepared,
        routing: &'r Routing,
        row: &[Datum],
    ) -> Result<(&'r Leaf, &'a Arc<Prepared>)> {
        match routing.route(row, self.ctx)? {
            Ok(leaf) => Ok((leaf, self.set.get(leaf.table.oid)?)),
            Err(level) => Err(violations::no_partition(
                parent,
                &level.table,
                &level.values(row, self.ctx)?,
                self.ctx,
            )),
        }
    }

    /// To be called before anything is done in a leaf.
    pub async fn enter(&mut self, parent: &Prepared, leaf: &Prepared) -> Result<()> {
        if !self.entered.insert(leaf.table.oid) {
            return Ok(());
        }
        if let Some(first_locks) = self.first_locks {
            self.lock_leaf(leaf, first_locks).await?;
        }
        if !leaf.triggers.is_empty() {
            Box::pin(self.begin_in_leaf(parent, leaf)).await?;
        }
        Ok(())
    }

    pub(super) async fn before_row_in_leaf(
        &mut self,
        parent: &Prepared,
        routing: &Routing,
        old: Option<(&Key, &Row)>,
        new: Option<&mut Row>,
    ) -> Result<bool> {
        let leaf = match (old, &new) {
            (Some((key, _)), _) => routing.holder(key)?,
            (None, Some(new)) => self.leaf_for(parent, routing, new)?.0,
            (None, None) => return Ok(true),
        };
        let prepared = self.set.get(leaf.table.oid)?;
        self.enter(parent, prepared).await?;
        let own_old = old.map(|(key, row)| (key, leaf.own_row(row)));
        let mut own_new = new.as_deref().map(|row| leaf.own_row(row));
        let before = own_old.as_ref().map(|(key, row)| (*key, row));
        if !self.before_row(prepared, before, own_new.as_mut()).await? {
            return Ok(false);
        }
        if let (Some(new), Some(own)) = (new, own_new) {
            if old.is_none()
                && !prepared.place.takes(&own, self.ctx)?
                && routing
                    .route(&leaf.parent_row(own.clone()), self.ctx)?
                    .is_ok_and(|it| it.table.oid != leaf.table.oid)
            {
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "moving row to another partition during a BEFORE FOR EACH ROW trigger is not supported",
                ));
            }
            *new = leaf.parent_row(own);
        }
        Ok(true)
    }

    pub(super) async fn insert_into_leaf(
        &mut self,
        parent: &Prepared,
        routing: &Routing,
        row: Row,
    ) -> Result<(Key, Row)> {
        let (leaf, prepared) = self.leaf_for(parent, routing, &row)?;
        self.enter(parent, prepared).await?;
        let guard = self.guard.take();
        let written = self.insert(prepared, leaf.own_row(&row)).await;
        self.guard = guard;
        let (key, row) = written.map(|(key, row)| (key, leaf.parent_row(row)))?;
        self.after_row(parent, None, Some(&row)).await?;
        Ok((key, row))
    }

    pub(super) async fn update_in_leaf(
        &mut self,
        parent: &Prepared,
        routing: &Routing,
        key: &Key,
        old: &Row,
        new: Row,
    ) -> Result<(Key, Row)> {
        let guard = self.guard.take();
        let written = self.update_or_move(parent, routing, key, old, new).await;
        self.guard = guard;
        let (key, row) = written?;
        if !is_own(parent, &key) {
            self.after_row(parent, Some(old), Some(&row)).await?;
        }
        Ok((key, row))
    }

    async fn update_or_move(
        &mut self,
        parent: &Prepared,
        routing: &Routing,
        key: &Key,
        old: &Row,
        new: Row,
    ) -> Result<(Key, Row)> {
        let from = routing.holder(key)?;
        let source = self.set.get(from.table.oid)?;
        let (own_old, own_new) = (from.own_row(old), from.own_row(&new));
        let (to, destination) = self.leaf_for(parent, routing, &new)?;
        self.enter(parent, source).await?;
        self.enter(parent, destination).await?;
        let stays = to.table.oid == from.table.oid;
        // The row was locked for the keys of the partitioned table; a leaf may have more.
        if !stays || !source.has_same_key(&own_old, &own_new) {
            self.txn
                .lock(key, LockMode::Exclusive, self.ctx.wait_policy())
                .await?;
        }
        if stays {
            let (key, row) = self.update(source, key, &own_old, own_new).await?;
            return Ok((key, from.parent_row(row)));
        }
        let mut moved = to.own_row(&new);
        if !self.before_row(source, Some((key, &own_old)), None).await?
            || !self.before_row(destination, None, Some(&mut moved)).await?
        {
            return Err(Error::unsupported(
                "a BEFORE trigger that returns NULL for a row that moves to another partition",
            ));
        }
        // The policies were checked with the row as it was before.
        if parent.table.row_security.enabled && moved != to.own_row(&new) {
            return Err(Error::unsupported(
                "a BEFORE INSERT trigger that changes a row that moves within a table with row security",
            ));
        }
        let arrived = from.own_row(&to.parent_row(moved.clone()));
        self.delete_stored(source, key, &own_old, Some(&arrived))
            .await?;
        let (key, row) = self.insert(destination, moved).await?;
        Ok((key, to.parent_row(row)))
    }

    pub(super) async fn delete_from_leaf(
        &mut self,
        parent: &Prepared,
        routing: &Routing,
        key: &Key,
        old: &Row,
    ) -> Result<()> {
        let leaf = routing.holder(key)?;
        let prepared = self.set.get(leaf.table.oid)?;
        self.enter(parent, prepared).await?;
        self.delete_stored(prepared, key, &leaf.own_row(old), None)
            .await?;
        match is_own(parent, key) {
            true => Ok(()),
            false => self.after_row(parent, Some(old), None).await,
        }
    }

    /// Finds the row that a foreign key's values refer to, and keeps it from going away.
    pub(super) async fn lock_referenced(
        &mut self,
        outgoing: &Outgoing,
        values: &[Datum],
    ) -> Result<bool> {
        match self.path_to_parent(outgoing, values)? {
            Some(path) => self.lock_match(path, values).await,
            None => Ok(false),
        }
    }

    /// `None`: no partition can have such a row.
    pub(super) fn path_to_parent<'o>(
        &self,
        outgoing: &'o Outgoing,
        values: &[Datum],
    ) -> Result<Option<&'o AccessPath>> {
        let Some((routing, paths)) = &outgoing.partitions else {
            return Ok(Some(&outgoing.path));
        };
        let mut row = vec![Datum::Null; outgoing.parent.columns.len()];
        for (position, value) in outgoing.key.referenced_columns.iter().zip(values) {
            let sql_type = &outgoing.parent.columns[*position].sql_type;
            // An integer that the referenced type cannot hold is not there.
            let Some(value) = crate::ddl::as_key_type(value, sql_type) else {
                return Ok(None);
            };
            row[*position] = value;
        }
        let leaf = routing.route(&row, self.ctx)?.ok();
        Ok(leaf.map(|leaf| &paths[&leaf.table.oid]))
    }
}
