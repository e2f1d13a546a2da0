//! A foreign key as the row that is referred to sees it: what becomes of its children when it goes or gets another key.

use super::ahead::ROWS_AHEAD;
use super::{Writer, found, regions, same_values, values_at};
use crate::access::Actor;
use crate::catalog::descriptor::{ReferentialAction, Table};
use crate::context::StatementContext;
use crate::direct::cursor::Reader;
use crate::direct::query::matches;
use crate::dml::prepared::{Incoming, Prepared};
use crate::dml::{MAX_RESTARTS, key_types, violations};
use crate::routines::Callee;
use std::collections::BTreeSet;
use std::sync::Arc;
use txn::LockedRow;
use txn::kv::{Isolation, Key, LockMode, Span};
use types::routine::Event;
use types::{Datum, Error, Result, Row, SqlState};

/// In PostgreSQL the action of a foreign key is a trigger, which `pg_trigger_depth()` counts. AFTER triggers fire once it has ended.
struct WithinAction<'a>(&'a StatementContext);

impl<'a> WithinAction<'a> {
    fn enter(ctx: &'a StatementContext) -> Self {
        ctx.effects.add_trigger_depth(1);
        WithinAction(ctx)
    }
}

impl Drop for WithinAction<'_> {
    fn drop(&mut self) {
        self.0.effects.add_trigger_depth(-1);
    }
}

impl Writer<'_> {
    pub(super) async fn release_children(
        &mut self,
        parent: &Prepared,
        number: usize,
        old: Row,
        new: Option<Row>,
    ) -> Result<()> {
        let incoming = &parent.incoming[number];
        let values = values_at(&old, &incoming.key.referenced_columns);
        if values.iter().any(Datum::is_null) || self.is_dropped(parent, incoming)? {
            return Ok(());
        }
        if incoming.key.has_period {
            return match Box::pin(self.uncovers_child(incoming, &values)).await? {
                true => Err(self.still_referenced(parent, incoming, &values)),
                false => Ok(()),
            };
        }
        let action = match &new {
            Some(_) => incoming.key.on_update,
            None => incoming.key.on_delete,
        };
        let only_checks = matches!(
            action,
            ReferentialAction::NoAction | ReferentialAction::Restrict
        );
        let scanned = match self.take_scanned() {
            Some(children) if children.is_empty() => return Ok(()),
            children => children.filter(|_| !only_checks),
        };
        // Without an index that search reads all children.
        if action == ReferentialAction::NoAction
            && incoming.path.residual.is_some()
            && Box::pin(self.has_heir(incoming, &values)).await?
        {
            return Ok(());
        }
        let children = match scanned {
            Some(children) => children,
            None => self.children(incoming, &values).await?,
        };
        if children.is_empty() {
            return Ok(());
        }
        let ruled = match &new {
            Some(_) => &incoming.ruled_on_update,
            None => &incoming.ruled_on_delete,
        };
        if let Some(function) = ruled {
            let cascaded = new
                .as_ref()
                .filter(|_| action == ReferentialAction::Cascade);
            Box::pin(self.act_by_rules(incoming, function, &values, cascaded)).await?;
            let left = self.left_children(incoming, &values).await?;
            let before = BTreeSet::from_iter(children);
            // Such a statement passes over a row that gets another key while it waits.
            if left.iter().any(|it| !before.contains(it)) {
                let message = "could not serialize access due to concurrent update";
                return Err(Error::new(SqlState::SERIALIZATION_FAILURE, message));
            }
            // PostgreSQL leaves those that a rule has kept without their parent.
            return match left.is_empty() {
                true => Ok(()),
                false => Err(self.still_referenced(parent, incoming, &values)),
            };
        }
        match action {
            ReferentialAction::NoAction if self.has_heir(incoming, &values).await? => Ok(()),
            ReferentialAction::NoAction | ReferentialAction::Restrict => {
                if Box::pin(self.lose_children(incoming, &values)).await? {
                    return Ok(());
                }
                // The error tells of that row, and the transaction may go on from a savepoint.
                self.txn.note_reads(vec![Span::of_key(&children[0])])?;
                Err(self.still_referenced(parent, incoming, &values))
            }
            ReferentialAction::Cascade
            | ReferentialAction::SetNull
            | ReferentialAction::SetDefault => {
                let mut children = children;
                // A row that gets other values may move to any partition.
                let may_move = new.is_some() || action != ReferentialAction::Cascade;
                self.require_unchanged(incoming, may_move)?;
                // A row that has gone may only have got another primary key, or another region.
                for pass in 0..=MAX_RESTARTS {
                    let new = new.as_ref();
                    let acted = self.act_on_children(incoming, action, &values, new, children);
                    let is_gone = acted.await?;
                    self.require_unchanged(incoming, may_move)?;
                    if !is_gone {
                        break;
                    }
                    if pass == MAX_RESTARTS {
                        return Err(regions::moved_too_often());
                    }
                    self.see_newest().await?;
                    children = Vec::new();
                    for key in self.children(incoming, &values).await? {
                        if !self.refused.contains(&key)? {
                            children.push(key);
                        }
                    }
                }
                // The default may be the very key that has gone.
                if action == ReferentialAction::SetDefault
                    && !self.left_children(incoming, &values).await?.is_empty()
                {
                    return Err(self.still_referenced(parent, incoming, &values));
                }
                Ok(())
            }
        }
    }

    /// The rows that still refer to these values after an action, unless another row has them.
    async fn left_children(&mut self, incoming: &Incoming, values: &[Datum]) -> Result<Vec<Key>> {
        let children = self.children(incoming, values).await?;
        match children.is_empty() || self.has_heir(incoming, values).await? {
            true => Ok(Vec::new()),
            false => Ok(children),
        }
    }

    /// `cascaded`: the parent whose new key the children get.
    async fn act_by_rules(
        &mut self,
        incoming: &Incoming,
        function: &Arc<Callee>,
        values: &[Datum],
        cascaded: Option<&Row>,
    ) -> Result<()> {
        let link = incoming.link();
        let Some(mut arguments) = link.in_child(values).map(Vec::from) else {
            return Ok(());
        };
        if let Some(parent) = cascaded {
            for (own, at) in (link.key.columns.iter()).zip(&link.key.referenced_columns) {
                let (own, other) = (&link.child.columns[*own], &link.parent.columns[*at]);
                let value = parent[*at].clone();
                arguments.push(key_types::cascaded(value, &own.sql_type, &other.sql_type)?);
            }
        }
        let _depth = WithinAction::enter(self.ctx);
        let loan = self.ctx.lend(self.txn);
        self.ctx.call(function, arguments, None).await?;
        drop(loan);
        // It may have waited for others that took children away.
        self.lookups = None;
        self.see_newest().await
    }

    /// Whether a routine of this statement has dropped the child table. 55006 if one has changed it, or has made another table refer to
    /// the parent: the plan would miss rows there.
    pub(super) fn is_dropped(&self, parent: &Prepared, incoming: &Incoming) -> Result<bool> {
        let planned = &self.ctx.catalog;
        let is_dropped = self.ctx.with_definitions(|defined| {
            let levels = planned.with_ancestors(&parent.table);
            let mut referring = levels.flat_map(|it| defined.catalog.referencing_tables(it.oid));
            let has_new_key = |now: &&Arc<Table>| {
                defined.changed.contains(&now.oid)
                    && (planned.table(now.oid)).is_none_or(|it| it.foreign_keys != now.foreign_keys)
            };
            match (
                referring.find(has_new_key),
                defined.has_changed(&incoming.child),
            ) {
                (Some(_), _) => Err(violations::in_use(&parent.table)),
                (None, true) if defined.catalog.table(incoming.child.oid).is_some() => {
                    Err(violations::in_use(&incoming.child))
                }
                (None, is_dropped) => Ok(is_dropped),
            }
        });
        is_dropped.unwrap_or(Ok(false))
    }

    /// 55006 if a routine of this statement has changed a table that the key's action may write.
    fn require_unchanged(&self, incoming: &Incoming, may_move: bool) -> Result<()> {
        let changed = self.ctx.with_definitions(|defined| {
            let written = match may_move {
                true => self.ctx.catalog.partition_tree(&incoming.declaring),
                false => vec![Arc::clone(&incoming.child)],
            };
            written.into_iter().find(|it| defined.has_changed(it))
        });
        changed
            .flatten()
            .map_or(Ok(()), |it| Err(violations::in_use(&it)))
    }

    /// Whether another row has taken the key over.
    async fn has_heir(&mut self, incoming: &Incoming, values: &[Datum]) -> Result<bool> {
        let child = self.set.get(incoming.child.oid)?.clone();
        let mut keys = child.outgoing.iter();
        match keys.find(|outgoing| outgoing.key.oid == incoming.key.oid) {
            Some(outgoing) => self.lock_referenced(outgoing, values).await,
            None => Ok(false),
        }
    }

    /// At READ COMMITTED, waits for transactions that are deleting the rows that refer to these values. Returns whether none is left.
    pub(super) async fn lose_children(
        &mut self,
        incoming: &Incoming,
        values: &[Datum],
    ) -> Result<bool> {
        let in_child = incoming.link().in_child(values);
        let Some(in_child) = in_child.filter(|_| self.txn.isolation() == Isolation::ReadCommitted)
        else {
            return Ok(false);
        };
        let path = &*incoming.path_for(&in_child, self.ctx).await;
        Ok(!self.lock_match(path, &in_child).await?
            && self.children(incoming, values).await?.is_empty())
    }

    fn still_referenced(&self, parent: &Prepared, incoming: &Incoming, values: &[Datum]) -> Error {
        let (key, child) = (&incoming.key, &incoming.child);
        violations::still_referenced(parent, key, child, values, self.ctx)
    }

    /// The rows that refer to these values now, whatever the transaction's snapshot: the lock on the row that they refer
    /// to keeps others from joining them. Acting on one that the snapshot does not have is 40001.
    pub(super) async fn children(
        &mut self,
        incoming: &Incoming,
        values: &[Datum],
    ) -> Result<Vec<Key>> {
        let Some(values) = incoming.link().in_child(values) else {
            return Ok(Vec::new());
        };
        let values = &values[..];
        let path = &*incoming.path_for(values, self.ctx).await;
        let newest = match self.view_of_lookups()? {
            // At READ COMMITTED the statement's end has taken a new snapshot.
            None if self.txn.isolation() != Isolation::ReadCommitted => {
                Some(self.newest_view(&incoming.child).await?)
            }
            view => view,
        };
        let mut reader = match &newest {
            Some(view) => Reader::View(view),
            None => Reader::Transaction(self.txn),
        };
        self.ctx.note_scan(path);
        let mut cursor = path.open(values, self.ctx, None)?;
        let (mut keys, mut columns, mut row) = (Vec::new(), Vec::new(), Row::new());
        if let Some(condition) = &path.condition {
            condition.collect_columns(&mut columns);
        }
        while let Some((key, value)) = cursor.next(&mut reader).await? {
            self.ctx.pace().await?;
            // Without an index these are all rows of the table.
            path.codec.decode_into(&mut row, &value, &columns)?;
            let condition = path.condition.as_ref();
            if condition.map_or(Ok(true), |it| it.holds(&row, values, self.ctx))? {
                keys.push(key);
            }
        }
        Ok(keys)
    }

    /// Returns whether one was gone when its lock was granted, or another row had its key.
    ///
    /// The rows of a partition are changed by way of the table that declares the key: its statement triggers fire, and a row may move.
    async fn act_on_children(
        &mut self,
        incoming: &Incoming,
        action: ReferentialAction,
        values: &[Datum],
        new_parent: Option<&Row>,
        keys: Vec<Key>,
    ) -> Result<bool> {
        let (mut is_gone, link) = (false, incoming.link());
        let Some(values) = link.in_child(values) else {
            return Ok(false);
        };
        let child = self.set.get(incoming.child.oid)?;
        let target = self.set.get(incoming.declaring.oid)?;
        let _actor = self.ctx.call_as(Actor::Role(target.table.owner));
        let _depth = WithinAction::enter(self.ctx);
        let deletes = action == ReferentialAction::Cascade && new_parent.is_none();
        let set = match new_parent {
            None if !deletes && !incoming.key.set_on_delete.is_empty() => {
                &incoming.key.columns_set_on_delete()
            }
            _ => &incoming.key.columns,
        };
        let mode = match deletes {
            true => LockMode::Exclusive,
            false => child.lock_mode(set),
        };
        let event = if deletes {
            Event::Delete
        } else {
            Event::Update
        };
        let set = &target.table.positions_of(&child.table, set);
        if !target.triggers.is_empty() || target.routing.is_some() {
            Box::pin(self.begin_event(target, event, set)).await?;
        }
        self.set_by_action = (!deletes).then(|| (Arc::clone(&target.table), set.clone()));
        for (number, key) in keys.iter().cloned().enumerate() {
            self.ctx.pace().await?;
            let next = self
                .txn
                .far_rows(self.with_later_rows(&keys[number..]), mode);
            self.txn.lock_ahead(next, mode).await?;
            let policy = self.ctx.wait_policy();
            let locked = self.txn.lock_row(&key, mode, policy).await?;
            let is_changed = matches!(locked, LockedRow::Changed(_));
            let value = match found(locked) {
                Some(value) if matches(&incoming.path, &value, &values, self.ctx)? => value,
                _ => {
                    // A trigger may have given it another key, too.
                    is_gone |= is_changed || !self.events.is_empty();
                    self.txn.let_go(&key);
                    continue;
                }
            };
            let old = child.codec.decode_whole_row(&value)?;
            if deletes && self.has_far_entries(child, &old) {
                let next = Vec::from_iter(self.with_later_rows(&keys[number..]).take(ROWS_AHEAD));
                Box::pin(self.lock_deletes_ahead(child, next)).await?;
            }
            let old = match &target.routing {
                Some(routing) => routing.holder(&key)?.parent_row(old),
                None => old,
            };
            if deletes {
                if self.before_row(target, Some((&key, &old)), None).await? {
                    self.delete(target, &key, &old).await?;
                }
                continue;
            }
            let mut new = old.clone();
            for (number, position) in set.iter().enumerate() {
                new[*position] = match (action, new_parent) {
                    (ReferentialAction::Cascade, Some(parent)) => {
                        let at = incoming.key.referenced_columns[number];
                        let (own, other) =
                            (&target.table.columns[*position], &link.parent.columns[at]);
                        key_types::cascaded(parent[at].clone(), &own.sql_type, &other.sql_type)?
                    }
                    (ReferentialAction::SetDefault, _) => {
                        target.default_value(*position, self.ctx).await?
                    }
                    _ => Datum::Null,
                };
            }
            if self
                .before_row(target, Some((&key, &old)), Some(&mut new))
                .await?
            {
                // A trigger has kept the old key. PostgreSQL checks it again only in rows of this transaction.
                let is_checked = same_values(&old, &new, set) && self.txn.has_written(&key)?;
                let (at, new) = self.update(target, &key, &old, new).await?;
                if is_checked && action != ReferentialAction::SetDefault {
                    self.check_again(target, &at, new)?;
                }
            }
        }
        self.set_by_action = None;
        Ok(is_gone)
    }

    /// Queues the checks of all foreign keys of a row that was written.
    fn check_again(&mut self, target: &Prepared, key: &Key, row: Row) -> Result<()> {
        match &target.routing {
            Some(routing) => {
                let leaf = routing.holder(key)?;
                let prepared = self.set.get(leaf.table.oid)?;
                self.queue_children(prepared, None, &leaf.own_row(&row), key);
            }
            None => self.queue_children(target, None, &row, key),
        }
        Ok(())
    }
}
