//! The functions of replication between clusters as routines. [`super::calls`] and `session::clusters` have their bodies.

use crate::catalog::descriptor::ObjectId;
use crate::catalog::routines::Routine;
use crate::routines::built_in::{Input, Returns, routine};
use std::sync::{Arc, LazyLock};
use types::SqlType;

/// Object ids of the functions, in their order.
const FIRST_OID: ObjectId = 13_770;

static ALL: LazyLock<Vec<Arc<Routine>>> = LazyLock::new(|| {
    let all = (FIRST_OID..).zip(signatures());
    all.map(|(oid, (name, inputs, returns))| {
        Arc::new(routine(oid, name, inputs, Returns::Value(returns)))
    })
    .collect()
});

pub(crate) fn all() -> &'static [Arc<Routine>] {
    &ALL
}

/// The function of this name in schema `phantom`, if it is one of these.
pub(crate) fn named(name: &str) -> Option<&'static Arc<Routine>> {
    ALL.iter().find(|it| it.name == name)
}

/// Whether a built-in routine is one of these.
pub(crate) fn has(routine: &Routine) -> bool {
    (FIRST_OID..FIRST_OID + ALL.len() as ObjectId).contains(&routine.oid)
}

fn signatures() -> Vec<(&'static str, Vec<Input>, SqlType)> {
    use SqlType::{Array, Bool, Bytea, Int4, Interval, Regclass, Regproc, Text, Uuid, Void};
    let or_null = |name, sql_type| (name, sql_type, Some("NULL"));
    let (name, relation, id) = (
        || ("name", Text, None),
        || ("relation", Regclass, None),
        || ("id", Uuid, None),
    );
    let replicate = vec![
        ("from", Text, None),
        ("tables", Array(Box::new(Text)), None),
        ("direction", Text, Some("'pull'")),
        or_null("name", Text),
        or_null("retention", Interval(None)),
    ];
    let set_rule = vec![
        relation(),
        ("rule", Text, None),
        or_null("column_name", Text),
        or_null("function", Regproc),
    ];
    vec![
        ("replicate", replicate, Text),
        ("pause_stream", vec![name()], Void),
        (
            "resume_stream",
            vec![name(), ("copy", Bool, Some("false"))],
            Void,
        ),
        ("drop_stream", vec![name()], Void),
        ("set_conflict_rule", set_rule, Void),
        ("stop_replicating", vec![relation()], Bool),
        ("settle_conflict", vec![id(), or_null("keep", Int4)], Void),
        ("replay_conflict", vec![id()], Void),
        ("stream_exchange", vec![("message", Bytea, None)], Bytea),
    ]
}
