//! `btree_gist`: the distance between two numbers or times. No index orders by it.

use crate::context::StatementContext;
use crate::functions::define::{Definitions, constant, oid};
use crate::functions::{Registry, ScalarFunction};
use std::sync::LazyLock;
use types::{Datum, Result};

/// The operator and its function, for each type and that of its differences.
macro_rules! distances {
    ($d:ident: $($name:literal $type:literal $result:literal),*) => {$({
        const OPERATOR: &str = concat!("op <->(", $type, ", ", $type, ") ", $result);
        static MINUS: LazyLock<ScalarFunction> = LazyLock::new(|| subtraction(OPERATOR));
        $d.strict_all(
            &[OPERATOR, concat!($name, "_dist(", $type, ", ", $type, ") ", $result)],
            |ctx, args| distance(&MINUS, ctx, args),
        );
    })*};
}

pub(super) fn register(d: &mut Definitions<'_>) {
    distances!(d: "int2" "int2" "int2", "int4" "int4" "int4", "int8" "int8" "int8");
    distances!(d: "float4" "float4" "float4", "float8" "float8" "float8", "cash" "money" "money");
    distances!(d: "date" "date" "int4", "time" "time" "interval", "interval" "interval" "interval");
    distances!(d: "ts" "timestamp" "interval", "tstz" "timestamptz" "interval");
    d.strict_all(
        &["op <->(oid, oid) oid", "oid_dist(oid, oid) oid"],
        |_, args| Ok(Datum::Oid(oid(args, 0)?.abs_diff(oid(args, 1)?))),
    );
}

/// The built-in one for the arguments in this signature.
fn subtraction(signature: &'static str) -> ScalarFunction {
    let (registry, wanted) = (Registry::built_in(), constant(signature).arguments);
    let mut all = registry.overloads("op -").iter();
    let found = all.find(|it| it.arguments == wanted).cloned();
    found.expect("each of these types can be subtracted")
}

fn distance(minus: &ScalarFunction, ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    match args {
        [a, b] if a.compare(b).is_lt() => minus.call(ctx, &[b.clone(), a.clone()]),
        _ => minus.call(ctx, args),
    }
}
