//! What system catalogs show of definitions.

use super::*;

#[tokio::test]
async fn a_lookup_in_a_catalog_finds_what_a_scan_does() {
    let mut w = World::new().await;
    w.ok(
        "create schema other; create type mood as enum ('sad'); create type pair as (a int, b mood); \
         create domain positive as int constraint same check (value > 0); create type span as range (subtype = text); \
         create table t (id bigserial primary key, a text default 'x' unique, p positive, constraint same check (id > 0)); \
         create table other.t (id int generated always as identity, t_id bigint constraint same references public.t); \
         create table _t (n int default 1) partition by range (n); \
         create index on _t (n); create index by_lower on t (lower(a)) include (p); create view v as select id as a from t; \
         alter view v alter a set default 7; \
         comment on table t is 'a'; comment on column t.a is 'b'; comment on index by_lower is 'c'; \
         comment on index t_pkey is 'd'; comment on constraint same on other.t is 'e'; comment on view v is 'f'; \
         comment on type pair is 'g'; comment on column pair.a is 'h'; \
         comment on constraint same on domain positive is 'j'; comment on constraint t_a_key on t is 'k'",
    )
    .await;
    let context = w.context(w.shared.current()).await;
    let mut lookups = 0;
    for table in crate::pg_catalog::virtual_tables().iter() {
        let sections = table.sections(&context);
        if sections.len() > 1 {
            let counts = sections
                .iter()
                .map(|it| table.rows_in(it, &context).unwrap().len());
            let all = table.all_rows(&context).unwrap();
            assert_eq!(
                counts.sum::<usize>(),
                all.len(),
                "sections of {}",
                table.name
            );
        }
        for column in (0..table.columns.len()).filter(|column| table.is_key(*column)) {
            let all = table.all_rows(&context).unwrap();
            let mut values = Vec::from_iter(all.iter().map(|row| &row[column]));
            values.dedup();
            for value in values {
                let found = table.rows_with(column, std::slice::from_ref(value), &context);
                let Some(mut found) = found.unwrap() else {
                    assert_eq!(*value, Datum::Oid(0));
                    continue;
                };
                assert!(
                    found.len() < all.len().max(20),
                    "{} is made whole",
                    table.name
                );
                found.retain(|row| row[column] == *value);
                let scanned = all.iter().filter(|row| row[column] == *value);
                assert!(found.iter().eq(scanned), "{} by {value:?}", table.name);
                lookups += 1;
            }
        }
    }
    assert!(lookups > 1000);
}

#[tokio::test]
async fn virtual_tables_show_what_there_is() {
    let mut w = World::new().await;
    w.ok(
        "create table t (id bigserial primary key, a text default 'x', check (id > 0)); \
          create view v as select id as a from t",
    )
    .await;
    let context = w.context(w.shared.current()).await;
    for table in crate::pg_catalog::virtual_tables().iter() {
        let rows = table
            .all_rows(&context)
            .unwrap_or_else(|error| panic!("{}: {error}", table.name));
        for row in rows {
            assert_eq!(row.len(), table.columns.len(), "{}", table.name);
        }
    }
    let tables = crate::pg_catalog::virtual_tables();
    let columns = tables.lookup("information_schema", "columns").unwrap();
    let place = |name| {
        columns
            .columns
            .iter()
            .position(|(n, _)| *n == name)
            .unwrap()
    };
    let rows = columns.all_rows(&context).unwrap();
    let of_t: Vec<_> = rows
        .iter()
        .filter(|row| row[place("table_name")] == Datum::Text("t".into()))
        .map(|row| {
            (
                row[place("data_type")].clone(),
                row[place("column_default")].clone(),
            )
        })
        .collect();
    let text = |value: &str| Datum::Text(value.into());
    assert_eq!(
        of_t,
        [
            (text("bigint"), text("nextval('t_id_seq'::regclass)")),
            (text("text"), text("'x'::text")),
        ]
    );
}
