//! `tablefunc`: the declarations of `crosstab`, which runs queries and so is a routine (`session::routines::crosstab`).

use crate::catalog::descriptor::ObjectId;
use crate::catalog::routines::{Language, Routine};
use crate::routines::built_in::{Returns, routine};
use std::sync::{Arc, LazyLock};
use types::SqlType;
use types::routine::Volatility;

const CROSSTAB: &str = "crosstab";
/// Among the ids of the extensions' types.
const FIRST_OID: ObjectId = 16_100;

/// The overloads. The statements of their bodies give the texts of the queries.
pub static ROUTINES: LazyLock<[Arc<Routine>; 3]> = LazyLock::new(|| {
    let source = || ("source_sql", SqlType::Text, None);
    let mut oids = FIRST_OID..;
    [
        (vec![source()], "SELECT $1"),
        (vec![source(), ("n", SqlType::Int4, None)], "SELECT $1"),
        (
            vec![source(), ("category_sql", SqlType::Text, None)],
            "SELECT $1; SELECT $2",
        ),
    ]
    .map(|(inputs, body)| {
        let oid = oids.next().unwrap_or(FIRST_OID);
        Arc::new(Routine {
            returns_set: true,
            language: Language::Sql,
            body: body.into(),
            volatility: Volatility::Stable,
            strict: true,
            ..routine(oid, CROSSTAB, inputs, Returns::Value(SqlType::Record))
        })
    })
});

pub fn has(routine: &Routine) -> bool {
    (FIRST_OID..FIRST_OID + 3).contains(&routine.oid)
}
