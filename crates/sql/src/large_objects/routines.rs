//! The functions of large objects as routines: they need the session's transaction, as a user's do.

use crate::catalog::descriptor::{ObjectId, PG_CATALOG_OID};
use crate::catalog::routines::{Language, Parameter, Routine};
use crate::catalog::store::BOOTSTRAP_ROLE_OID;
use crate::functions::{ArgType, ReturnType, Volatility, signature};
use std::sync::{Arc, LazyLock};
use types::routine::{Mode, RoutineKind};

/// With PostgreSQL's object ids, by which clients call them.
const SIGNATURES: &[(ObjectId, &str)] = &[
    (715, "lo_create(oid) oid"),
    (764, "lo_import(text) oid"),
    (765, "lo_export(oid, text) int4"),
    (767, "lo_import(text, oid) oid"),
    (952, "lo_open(oid, int4) int4"),
    (953, "lo_close(int4) int4"),
    (954, "loread(int4, int4) bytea"),
    (955, "lowrite(int4, bytea) int4"),
    (956, "lo_lseek(int4, int4, int4) int4"),
    (957, "lo_creat(int4) oid"),
    (958, "lo_tell(int4) int4"),
    (964, "lo_unlink(oid) int4"),
    (1004, "lo_truncate(int4, int4) int4"),
    (3170, "lo_lseek64(int4, int8, int4) int8"),
    (3171, "lo_tell64(int4) int8"),
    (3172, "lo_truncate64(int4, int8) int4"),
    (3457, "lo_from_bytea(oid, bytea) oid"),
    (3458, "lo_get(oid) bytea"),
    (3459, "lo_get(oid, int8, int4) bytea"),
    (3460, "lo_put(oid, int8, bytea) void"),
];

/// All of them.
pub static ALL: LazyLock<Vec<Arc<Routine>>> = LazyLock::new(|| {
    SIGNATURES
        .iter()
        .map(|(oid, text)| Arc::new(routine(*oid, text)))
        .collect()
});

fn routine(oid: ObjectId, text: &'static str) -> Routine {
    let function = signature(text, Volatility::Volatile);
    let ReturnType::Exact(returns) = &function.returns else {
        unreachable!("{text} names its types")
    };
    let parameters = function.arguments.iter().map(|argument| match argument {
        ArgType::Exact(sql_type) => Parameter {
            name: String::new(),
            mode: Mode::In,
            type_oid: sql_type.oid(),
            default: None,
        },
        _ => unreachable!("{text} names its types"),
    });
    Routine {
        oid,
        schema: PG_CATALOG_OID,
        name: function.name.into(),
        owner: BOOTSTRAP_ROLE_OID,
        kind: RoutineKind::Function,
        parameters: parameters.collect(),
        returns: returns.oid(),
        language: Language::Internal,
        body: format!("be_{}", function.name),
        volatility: Volatility::Volatile,
        strict: true,
        ..Routine::default()
    }
}
