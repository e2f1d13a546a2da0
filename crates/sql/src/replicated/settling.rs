//! `settle_conflict` and `replay_conflict`: a version of a conflict is written again, as a write of this cluster, and the conflict is
//! closed. Both reach the other clusters as all writes do.

use super::applying::states_of;
use super::calls::require_owner;
use super::states::{CONFLICTS, States, body, state_of};
use crate::catalog::descriptor::Table;
use crate::context::StatementContext;
use crate::dml::PreparedSet;
use crate::dml::prepared::Prepared;
use crate::dml::writer::{Writer, found};
use crate::routines::built_in::Arguments;
use replication::conflict::{Kind, Status};
use replication::{Cell, Conflict};
use std::sync::Arc;
use txn::Transaction;
use txn::kv::{Key, LockMode};
use types::{Datum, Error, Result, SqlState};

/// The table that has the call's conflict, if the role owns it.
pub(crate) async fn table_of(
    ctx: &StatementContext,
    arguments: Arguments<'_>,
) -> Result<Arc<Table>> {
    let id = id_of(arguments)?;
    let tables = ctx.catalog.tables(ctx.settings.authority.database);
    for states in Vec::from_iter(tables.filter_map(States::of)) {
        if ctx
            .view
            .get(&states.key_in(CONFLICTS, &id))
            .await?
            .is_some()
        {
            require_owner(ctx, &states.table)?;
            return Ok(states.table);
        }
    }
    Err(missing())
}

/// The tables of the set are locked.
pub(crate) async fn settle(
    (set, table): (&PreparedSet, &Table),
    txn: &mut Transaction,
    ctx: &StatementContext,
    arguments: Arguments<'_>,
) -> Result<()> {
    let prepared = set.get(table.oid)?;
    let (states, policy) = (states_of(prepared), ctx.wait_policy());
    let key = states.key_in(CONFLICTS, &id_of(arguments)?);
    let stored = found(txn.lock_and_get(&key, LockMode::Update, policy).await?);
    let mut conflict = Conflict::decode(body(&stored.ok_or_else(missing)?))?;
    let versions = conflict.state.versions();
    let chosen = match arguments.values.get(1).map(Datum::as_i64) {
        None => Some(conflict.refused()),
        Some(None) => None,
        Some(Some(number)) if (1..=versions.len() as i64).contains(&number) => {
            Some(number as usize - 1)
        }
        Some(Some(number)) => {
            let message = format!("the conflict has no version {number}");
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .hint("They are counted from 1, as phantom.conflicts.versions shows them."));
        }
    };
    // Each cluster that has rejected a version must replay it.
    if conflict.status == Status::Settled && conflict.kind != Kind::Rejected {
        let message = "the conflict is settled already";
        return Err(Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            message,
        ));
    }
    if let Some(version) = chosen.map(|at| &versions[at]) {
        if conflict.kind == Kind::Rejected {
            let key = states.state_key(&states.key_row(&version.cells)?);
            let state = state_of(found(
                txn.lock_and_get(&key, LockMode::Update, policy).await?,
            ))?;
            let shown = state.resolve(&states.rules);
            let cells = shown.as_ref().map(|it| &it.cells[..]);
            write(
                Writer::of_states(set, txn, ctx),
                prepared,
                &version.cells,
                cells,
                false,
            )
            .await?;
        } else {
            let cells = version.is_live().then_some(&version.cells[..]);
            let keeps_sums = conflict.kind == Kind::Writes;
            write(
                Writer::new(set, txn, ctx),
                prepared,
                &version.cells,
                cells,
                keeps_sums,
            )
            .await?;
        }
    }
    conflict.status = Status::Settled;
    let mut value = 0u64.to_le_bytes().to_vec();
    conflict.encode(&mut value);
    txn.put(key, value)
}

/// Gives the row with the key of `named` these cells, or deletes it. `keeps_sums`: but not in the columns that merge, where the
/// version has counted already.
async fn write(
    mut writer: Writer<'_>,
    prepared: &Prepared,
    named: &[Cell],
    cells: Option<&[Cell]>,
    keeps_sums: bool,
) -> Result<()> {
    let (states, ctx) = (states_of(prepared), writer.ctx);
    let blank = states.key_row(named)?;
    let key = Key::from(prepared.codec.row_key(&blank));
    let stored = found(
        writer
            .txn
            .lock_and_get(&key, LockMode::Exclusive, ctx.wait_policy())
            .await?,
    );
    let old = stored
        .map(|it| prepared.codec.decode_whole_row(&it))
        .transpose()?;
    match (old, cells) {
        (None, None) => {}
        (Some(old), None) => writer.delete(prepared, &key, &old).await?,
        (None, Some(cells)) => {
            let mut row = blank;
            for position in states.fill(&mut row, cells)? {
                row[position] = prepared.default_value(position, ctx).await?;
            }
            writer.insert(prepared, row).await?;
        }
        (Some(old), Some(cells)) => {
            let merges = |cell: &Cell| {
                states
                    .rules
                    .columns
                    .get(&cell.column)
                    .is_some_and(|it| it.merges())
            };
            let cells = Vec::from_iter(
                cells
                    .iter()
                    .filter(|it| !(keeps_sums && merges(it)))
                    .cloned(),
            );
            let mut row = old.clone();
            states.fill(&mut row, &cells)?;
            writer.update(prepared, &key, &old, row).await?;
        }
    }
    writer.finish().await?;
    writer.end_events().await
}

fn id_of(arguments: Arguments<'_>) -> Result<[u8; 16]> {
    arguments.required(0, |value| match value {
        Datum::Uuid(id) => Some(*id),
        _ => None,
    })
}

fn missing() -> Error {
    Error::new(
        SqlState::UNDEFINED_OBJECT,
        "there is no conflict with this id",
    )
}
