//! `pg_stat_statements`: the functions that its views are made of in PostgreSQL. Here they read those views.

use crate::catalog::descriptor::ObjectId;
use crate::catalog::routines::{Language, Routine};
use crate::pg_catalog::definitions::definition;
use crate::routines::built_in::{Input, Returns, routine};
use std::sync::{Arc, LazyLock};
use types::SqlType;

/// Among the ids of the extensions' types.
const FIRST_OID: ObjectId = 16_110;

pub(super) static ROUTINES: LazyLock<[Arc<Routine>; 2]> = LazyLock::new(|| {
    let shows_text = ("showtext", SqlType::Bool, None);
    [
        of_view(FIRST_OID, "pg_stat_statements", vec![shows_text]),
        of_view(FIRST_OID + 1, "pg_stat_statements_info", Vec::new()),
    ]
});

fn of_view(oid: ObjectId, name: &str, inputs: Vec<Input>) -> Arc<Routine> {
    let view = definition("pg_catalog", name).expect("the views of the extension are built in");
    let items = Vec::from_iter(view.columns.iter().map(|it| match it.name {
        "query" => "CASE WHEN $1 THEN query END",
        other => other,
    }));
    let columns = view.columns.iter().map(|it| (it.name, it.sql_type.clone()));
    Arc::new(Routine {
        language: Language::Sql,
        body: format!("SELECT {} FROM pg_catalog.{name}", items.join(", ")),
        strict: true,
        ..routine(oid, name, inputs, Returns::Rows(columns.collect()))
    })
}
