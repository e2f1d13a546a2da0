//! From a state to its row in the table.
//!
//! A merged row that the table refuses gives way to the winning version as it was written, which every cluster finds alike. A version
//! that it refuses, because only this cluster has some type or constraint, is left in its state; the table keeps what it had.

use super::applying::{Applier, Doubtful, Slot, forbids, misfit, states_of};
use super::functions;
use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use crate::dml::prepared::{Incoming, Prepared};
use crate::dml::writer::same_values;
use replication::conflict::Kind;
use replication::protocol::violation;
use replication::{Conflict, Resolution, State};
use txn::kv::{Key, LockMode};
use types::key::MAX_KEY_BYTES;
use types::{Error, Result, Row, SqlState};

impl Applier<'_> {
    /// Makes the table's row what its state says, or notes why that cannot be. `false`: nothing was written.
    pub(super) async fn show(
        &mut self,
        prepared: &Prepared,
        key: &Key,
        state: &State,
        shown: Option<Resolution<'_>>,
        is_new: bool,
    ) -> Result<bool> {
        let (states, newest) = (
            states_of(prepared),
            &state.versions()[state.versions().len() - 1],
        );
        let version = shown.as_ref().map_or(newest, |it| it.winner);
        let blank = match misfit(states.key_row(&newest.cells))? {
            Ok(blank) if states.state_key(&blank) == key => blank,
            Ok(_) => {
                let hint = format!(
                    "The primary key of table \"{}\" needs the same collation in all clusters.",
                    prepared.table.name
                );
                return Err(violation("a state has the key of another row").hint(hint));
            }
            Err(_) if shown.is_none() => return Ok(false),
            Err(error) => return self.reject(prepared, key, version, &error).await,
        };
        let slot = self
            .slot(prepared, prepared.codec.row_key(&blank).into())
            .await?;
        let (is_merged, records) = (state.versions().len() > 1, self.records);
        let mut new = self
            .row_of(
                prepared,
                &slot,
                &blank,
                shown.as_ref(),
                is_merged.then_some(state),
            )
            .await?;
        if let (Err(error), true) = (&new, is_merged) {
            let outcome = format!(
                "what the rules make of it is refused ({}), so one write is shown as it was",
                error.message
            );
            let plain = shown.as_ref().map(|it| it.winner.as_written());
            new = self
                .row_of(prepared, &slot, &blank, plain.as_ref(), None)
                .await?;
            if new.is_ok() {
                let conflict = Conflict {
                    state: state.clone(),
                    kept: state.versions().iter().position(|it| it == version),
                    ..Conflict::of_row(Kind::Check, version, &[], outcome)
                };
                self.record(prepared, key, &conflict).await?;
            }
        }
        let new = match new {
            Ok(new) => new,
            Err(error) => return self.reject(prepared, key, version, &error).await,
        };
        let encode = |row: &Option<Row>| {
            row.as_ref()
                .map(|it| {
                    prepared
                        .codec
                        .encode_row(it, types::packed::xid::Xid::FROZEN)
                })
                .transpose()
        };
        if (is_merged || !is_new) && encode(&new)? == encode(&slot.row)? {
            return Ok(self.records > records);
        }
        if let Some(incoming) = self.restricting(prepared, &slot, new.as_ref()).await? {
            let message = format!("rows of table \"{}\" refer to it", incoming.child.name);
            let error = Error::new(SqlState::FOREIGN_KEY_VIOLATION, message);
            return self.reject(prepared, key, version, &error).await;
        }
        let cause = (prepared.table.oid, key.clone());
        match new {
            Some(new) if !self.holders(prepared, &slot, &new).await?.is_empty() => {
                let old = slot.row.clone();
                self.write(prepared, slot, None, &cause).await?;
                self.memory.add(std::slice::from_ref(&new))?;
                self.memory.add(old.as_slice())?;
                self.displaced.push((prepared.table.oid, new, old));
            }
            new => self.write(prepared, slot, new, &cause).await?,
        }
        Ok(true)
    }

    /// The complete row of a resolution; the inner error says why the table does not take it. Functions are called for `merged`.
    async fn row_of(
        &mut self,
        prepared: &Prepared,
        slot: &Slot,
        blank: &Row,
        shown: Option<&Resolution<'_>>,
        merged: Option<&State>,
    ) -> Result<Result<Option<Row>>> {
        let (states, ctx) = (states_of(prepared), self.context(prepared));
        let made = async {
            let decided = match merged.filter(|_| functions::are_used(states)) {
                Some(state) => Some(
                    functions::decide(states, ctx, state, shown)
                        .await
                        .map_err(as_raised)?,
                ),
                None => None,
            };
            let cells = match &decided {
                Some(cells) => cells.as_deref(),
                None => shown.map(|it| &it.cells[..]),
            };
            let Some(cells) = cells else { return Ok(None) };
            let mut row = slot.row.as_ref().unwrap_or(blank).clone();
            // A column that no version has stays as it is.
            for position in states.fill(&mut row, cells)? {
                if slot.row.is_none() {
                    let added_with = states.replicated().columns[&position].added_with.clone();
                    row[position] = match added_with {
                        Some(text) => states.datum(&Some(text.into()), position)?,
                        None => prepared.default_value(position, ctx).await?,
                    };
                }
            }
            self.complete(prepared, &mut row).await?;
            Ok(Some(row))
        };
        misfit(made.await)
    }

    /// Fails if the table does not take the row, whatever else the window brings.
    pub(super) async fn complete(&mut self, prepared: &Prepared, row: &mut Row) -> Result<()> {
        let ctx = self.context(prepared);
        if prepared.waits {
            self.writer(prepared)
                .settle_calls(prepared, None, Some(row))
                .await?;
        }
        prepared.complete(row, ctx)?;
        let row_key = match prepared.indexes.is_empty() {
            true => Vec::new(),
            false => prepared.codec.row_key(row),
        };
        for index in 0..prepared.indexes.len() {
            let entry = prepared.index_entry(index, row, &row_key, ctx)?;
            if entry.is_some_and(|entry| entry.key.len() > MAX_KEY_BYTES) {
                let name = &prepared.table.indexes[index].name;
                let message =
                    format!("its entry in index \"{name}\" has more than {MAX_KEY_BYTES} bytes");
                return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
            }
        }
        for (number, outgoing) in prepared.outgoing.iter().enumerate() {
            if !self.brings(ctx, outgoing.parent.oid)
                && !self
                    .writer(prepared)
                    .has_parent(prepared, number, row)
                    .await?
            {
                let message = format!("its parent is not in table \"{}\"", outgoing.parent.name);
                return Err(Error::new(SqlState::FOREIGN_KEY_VIOLATION, message));
            }
        }
        Ok(())
    }

    /// Whether the stream has a table, or partitions of it.
    fn brings(&self, ctx: &StatementContext, oid: ObjectId) -> bool {
        let tables = self.tables.iter().filter_map(|it| ctx.catalog.table(*it));
        (tables.flat_map(|it| ctx.catalog.with_ancestors(it))).any(|it| it.oid == oid)
    }

    /// A foreign key of a table outside of the stream that forbids the change. Only this cluster can know of it.
    async fn restricting<'p>(
        &mut self,
        prepared: &'p Prepared,
        slot: &Slot,
        new: Option<&Row>,
    ) -> Result<Option<&'p Incoming>> {
        let Some(old) = &slot.row else {
            return Ok(None);
        };
        for incoming in abandoned(prepared, old, new) {
            if !self.tables.contains(&incoming.child.oid)
                && (new.is_some() || forbids(incoming.key.on_delete))
            {
                self.lock(prepared, &slot.key, LockMode::Update).await?;
                if !self
                    .writer(prepared)
                    .children_of(incoming, old)
                    .await?
                    .is_empty()
                {
                    return Ok(Some(incoming));
                }
            }
        }
        Ok(None)
    }

    /// The keys of the other rows that have one of a row's unique values, each with the place of the index.
    pub(super) async fn holders(
        &mut self,
        prepared: &Prepared,
        slot: &Slot,
        new: &Row,
    ) -> Result<Vec<(Key, usize)>> {
        let (ctx, mut holders) = (self.context(prepared), Vec::new());
        for index in (0..prepared.indexes.len()).filter(|it| prepared.table.indexes[*it].unique) {
            let entry = prepared.index_entry(index, new, &slot.key, ctx)?;
            let before = slot
                .row
                .as_ref()
                .map(|old| prepared.index_entry(index, old, &slot.key, ctx));
            let before = before.transpose()?.flatten();
            if let Some(entry) = entry.filter(|it| it.unique && Some(it) != before.as_ref())
                && let Some(suffix) = self.lock(prepared, &entry.key, LockMode::Exclusive).await?
            {
                let holder = Key::from(prepared.codec.row_key_of_suffix(&suffix));
                if holder != slot.key && holders.iter().all(|(other, _)| *other != holder) {
                    holders.push((holder, index));
                }
            }
        }
        Ok(holders)
    }

    /// Changes a row with its index entries, and notes the rows that may have no parent afterwards.
    pub(super) async fn write(
        &mut self,
        prepared: &Prepared,
        Slot { key, row: old }: Slot,
        new: Option<Row>,
        cause: &(ObjectId, Key),
    ) -> Result<()> {
        let mut doubtful = Vec::new();
        if old
            .as_ref()
            .zip(new.as_ref())
            .is_none_or(|(old, new)| !prepared.has_same_key(old, new))
        {
            self.lock(prepared, &key, LockMode::Exclusive).await?;
        }
        if let Some(old) = &old {
            for incoming in abandoned(prepared, old, new.as_ref()) {
                let children = self.writer(prepared).children_of(incoming, old).await?;
                doubtful.extend(children.into_iter().map(|key| (incoming.child.oid, key)));
            }
        }
        let mut writer = self.writer(prepared);
        let new = match (&old, new) {
            (Some(old), Some(new)) => Some(writer.update(prepared, &key, old, new).await?.1),
            (None, Some(new)) => Some(writer.insert(prepared, new).await?.1),
            (Some(old), None) => writer.delete(prepared, &key, old).await.map(|()| None)?,
            (None, None) => None,
        };
        for (number, outgoing) in prepared.outgoing.iter().enumerate() {
            if let Some(new) = &new
                && old
                    .as_ref()
                    .is_none_or(|old| !same_values(old, new, &outgoing.key.columns))
                && !writer.has_parent(prepared, number, new).await?
            {
                doubtful.push((prepared.table.oid, key.clone()));
            }
        }
        for (table, key) in doubtful {
            self.memory.add_bytes(size_of::<Doubtful>() + key.len())?;
            let cause = cause.clone();
            self.doubtful.push_back(Doubtful { table, key, cause });
        }
        Ok(())
    }
}

/// A rule's function reads no table, so it meets no conflict and no lock, whatever state it raises.
fn as_raised(mut error: Error) -> Error {
    if error.state != SqlState::OUT_OF_MEMORY {
        error.state = SqlState::RAISE_EXCEPTION;
    }
    error
}

/// The foreign keys by which other rows may refer to values that a change gives up.
fn abandoned<'p>(prepared: &'p Prepared, old: &Row, new: Option<&Row>) -> Vec<&'p Incoming> {
    let keeps =
        |it: &Incoming| new.is_some_and(|new| same_values(old, new, &it.key.referenced_columns));
    prepared.incoming.iter().filter(|it| !keeps(it)).collect()
}
