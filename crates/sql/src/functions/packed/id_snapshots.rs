//! The parts of a `pg_snapshot` or `txid_snapshot`. Those of the present moment are from [`crate::transaction_ids`].

use crate::functions::define::{Definitions, int8};
use types::packed::Value;
use types::packed::id_snapshot::{IdSnapshot, PG_SNAPSHOT};
use types::packed::xid::{XID8, Xid8};
use types::{Array, Datum, Result, SqlType};

pub(super) fn register(d: &mut Definitions<'_>) {
    d.strict_all(
        &[
            "pg_snapshot_xmin(pg_snapshot) xid8",
            "txid_snapshot_xmin(txid_snapshot) int8",
        ],
        |_, args| IdSnapshot::unpack(&args[0]).map(|it| id_in(&it, it.xmin)),
    );
    d.strict_all(
        &[
            "pg_snapshot_xmax(pg_snapshot) xid8",
            "txid_snapshot_xmax(txid_snapshot) int8",
        ],
        |_, args| IdSnapshot::unpack(&args[0]).map(|it| id_in(&it, it.xmax)),
    );
    d.strict("set pg_snapshot_xip(pg_snapshot) xid8[]", |_, args| {
        running(&args[0], XID8.sql_type())
    });
    d.strict("set txid_snapshot_xip(txid_snapshot) int8[]", |_, args| {
        running(&args[0], SqlType::Int8)
    });
    d.strict(
        "pg_visible_in_snapshot(xid8, pg_snapshot) bool",
        |_, args| is_visible(Xid8::unpack(&args[0])?.0, &args[1]),
    );
    d.strict(
        "txid_visible_in_snapshot(int8, txid_snapshot) bool",
        |_, args| is_visible(int8(args, 0)?.cast_unsigned(), &args[1]),
    );
}

/// Of the type that goes with the snapshot's.
fn id_in(snapshot: &IdSnapshot, id: u64) -> Datum {
    match *snapshot.kind == PG_SNAPSHOT {
        true => Xid8(id).pack(),
        false => Datum::Int8(id.cast_signed()),
    }
}

fn running(snapshot: &Datum, element: SqlType) -> Result<Datum> {
    let snapshot = IdSnapshot::unpack(snapshot)?;
    let ids = snapshot.running.iter().map(|id| id_in(&snapshot, *id));
    Ok(Datum::Array(
        Array::from_elements(element, ids.collect()).into(),
    ))
}

fn is_visible(id: u64, snapshot: &Datum) -> Result<Datum> {
    Ok(Datum::Bool(IdSnapshot::unpack(snapshot)?.has_ended(id)))
}
