//! The functions of sagas as routines: they need the session's transaction, as a user's do. [`super::calls`] has their bodies.

use super::views;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::routines::Routine;
use crate::routines::built_in::{Input, Returns, routine};
use std::sync::{Arc, LazyLock};
use types::SqlType;

/// Object ids of the functions, in their order.
const FIRST_OID: ObjectId = 13_800;

static ALL: LazyLock<Vec<Arc<Routine>>> = LazyLock::new(|| {
    let all = (FIRST_OID..).zip(signatures());
    all.map(|(oid, (name, inputs, returns))| Arc::new(routine(oid, name, inputs, returns)))
        .collect()
});

pub(crate) fn all() -> &'static [Arc<Routine>] {
    &ALL
}

/// The function of this name in schema `phantom`, if it is one of sagas.
pub(crate) fn named(name: &str) -> Option<&'static Arc<Routine>> {
    ALL.iter().find(|it| it.name == name)
}

/// Whether a built-in routine is one of these.
pub(crate) fn has(routine: &Routine) -> bool {
    (FIRST_OID..FIRST_OID + ALL.len() as ObjectId).contains(&routine.oid)
}

fn signatures() -> Vec<(&'static str, Vec<Input>, Returns)> {
    use Returns::{Rows, Value};
    use SqlType::{Bool, Int4, Int8, Jsonb, Text, Void};
    let text = |name| (name, Text, None);
    let or = |name, sql_type, default| (name, sql_type, Some(default));
    let (id, name, claim) = (|| ("id", Int8, None), || text("name"), || text("claim"));
    let (input, reason) = (|| or("input", Jsonb, "'{}'"), || or("reason", Text, "NULL"));
    let grant = || vec![name(), text("privilege"), text("role")];
    let claimed = vec![
        ("claim", Text),
        ("saga_id", Int8),
        ("saga", Text),
        ("key", Text),
        ("step", Text),
        ("undo", Bool),
        ("attempt", Int4),
        ("idempotency_key", Text),
        ("input", Jsonb),
        ("outputs", Jsonb),
        ("deadline", views::TIME),
    ];
    let schedule = vec![
        name(),
        text("cron"),
        text("run"),
        input(),
        or("missed", Text, "'once'"),
        or("time_zone", Text, "'UTC'"),
    ];
    let patience = or("timeout", SqlType::Interval(None), "'1 min'");
    vec![
        (
            "define_saga",
            vec![name(), ("definition", Jsonb, None)],
            Value(Int4),
        ),
        (
            "drop_saga",
            vec![name(), or("force", Bool, "false")],
            Value(Int8),
        ),
        ("grant_saga", grant(), Value(Void)),
        ("revoke_saga", grant(), Value(Void)),
        (
            "start_saga",
            vec![name(), input(), or("key", Text, "NULL")],
            Value(Int8),
        ),
        ("await_saga", vec![id(), patience], Value(Text)),
        ("show_saga", vec![id()], Rows(views::saga_columns())),
        ("show_steps", vec![id()], Rows(views::step_columns())),
        (
            "signal_saga",
            vec![id(), text("signal"), or("payload", Jsonb, "'null'")],
            Value(Bool),
        ),
        ("cancel_saga", vec![id(), reason()], Value(Bool)),
        ("retry_saga", vec![id()], Value(Bool)),
        ("skip_undo", vec![id(), reason()], Value(Bool)),
        (
            "claim_step",
            vec![text("queue"), or("count", Int4, "1")],
            Rows(claimed),
        ),
        ("renew_step", vec![claim()], Value(Bool)),
        (
            "complete_step",
            vec![claim(), or("output", Jsonb, "'null'")],
            Value(Bool),
        ),
        (
            "fail_step",
            vec![claim(), text("error"), or("retry", Bool, "true")],
            Value(Bool),
        ),
        ("schedule", schedule, Value(views::TIME)),
        ("unschedule", vec![name()], Value(Bool)),
    ]
}
