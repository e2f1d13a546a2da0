//! What must hold whenever nothing runs.

use super::World;
use sql::catalog::descriptor::{IndexKey, Table};
use sql::catalog::{Catalog, table_index_names};
use sql::table_codec::{Access, TableCodec};
use std::collections::BTreeMap;
use std::sync::Arc;
use txn::kv::{Key, ReadScope, ScanRequest, Value};
use types::Timestamp;

/// The gateways' catalogs are the same once they have caught up, and every index agrees with its table.
pub async fn agreement(world: &World) {
    let mut at = Timestamp::ZERO;
    for gateway in &world.gateways {
        let now = gateway.coordinator.read_timestamp(ReadScope::All).await;
        at = now.expect("the store is well");
        let caught_up = gateway.catalog.catch_up(&gateway.coordinator).await;
        caught_up.expect("the catalog is readable");
    }
    let [first, second] = world
        .gateways
        .each_ref()
        .map(|gateway| gateway.catalog.current());
    let ids = |catalog: &Catalog| {
        let mut ids: Vec<_> = catalog.object_ids().collect();
        ids.sort_unstable();
        ids
    };
    assert_eq!(ids(&first), ids(&second));
    for oid in first.object_ids() {
        assert_eq!(first.descriptor(oid), second.descriptor(oid));
    }
    names_find_their_relations(&first);
    names_find_their_relations(&second);
    for database in first.databases() {
        for table in first.tables(database.oid) {
            let rows = scan(world, &codec(table), Access::Primary, at).await;
            let indexes = table.indexes.iter().enumerate();
            for (number, index) in indexes.filter(|(_, index)| index.ready) {
                let entries = scan(world, &codec(table), Access::Secondary(number), at).await;
                let mut expected = expected(table, number, &rows);
                if !index.valid {
                    // It may lack some, but has none too much.
                    expected.retain(|key, _| entries.contains_key(key));
                }
                let (name, rows) = (&index.name, rows.len());
                assert_eq!(expected, entries, "index {name} of {rows} rows");
            }
        }
    }
}

/// Each relation is found by its name, and there are no other names.
fn names_find_their_relations(catalog: &Catalog) {
    for database in catalog.databases() {
        for schema in catalog.schemas(database.oid) {
            for (name, oid) in catalog.relation_names(schema.oid) {
                let relation = catalog.relation(oid);
                assert!(relation.is_some(), "{}.{name}", schema.name);
            }
        }
        let mut named: Vec<_> = Vec::new();
        for table in catalog.tables(database.oid) {
            named.push((table.schema, table.name.as_str(), table.oid));
            named.extend(table_index_names(table).map(|(name, oid)| (table.schema, name, oid)));
        }
        let views = catalog.views(database.oid);
        named.extend(views.map(|view| (view.schema, view.name.as_str(), view.oid)));
        let sequences = catalog.sequences(database.oid);
        named.extend(sequences.map(|found| (found.schema, found.name.as_str(), found.oid)));
        for (schema, name, oid) in named {
            let found = catalog.relation_in(schema, name);
            assert_eq!(found.map(|relation| relation.oid()), Some(oid), "{name}");
        }
    }
}

fn codec(table: &Arc<Table>) -> TableCodec {
    TableCodec::new(Arc::clone(table)).expect("a table of the catalog")
}

/// The entries that an index over plain columns must have.
fn expected(
    table: &Arc<Table>,
    number: usize,
    rows: &BTreeMap<Key, Value>,
) -> BTreeMap<Key, Value> {
    let codec = codec(table);
    let mut entries = BTreeMap::new();
    for (key, value) in rows {
        let row = codec.decode_whole_row(value).expect("a readable row");
        let index = &table.indexes[number];
        let included = index.stored_includes().iter().map(|at| row[*at].clone());
        let values = index.columns.iter().map(|column| match column.key {
            IndexKey::Column(position) => row[position].clone(),
            IndexKey::Expression(..) => panic!("not made in these tests"),
        });
        let own = codec.index_entries(number, &Vec::from_iter(values.chain(included)), key);
        entries.extend(own.expect("values of the index's types"));
    }
    entries
}

async fn scan(
    world: &World,
    codec: &TableCodec,
    access: Access,
    at: Timestamp,
) -> BTreeMap<Key, Value> {
    let mut all = BTreeMap::new();
    for mut span in codec.spans(access) {
        loop {
            let request = ScanRequest {
                span: span.clone(),
                at,
                reverse: false,
                limit: usize::MAX,
                limit_bytes: usize::MAX,
            };
            let page = world.gateways[0].coordinator.shards().scan(request).await;
            let page = page.expect("a readable table");
            all.extend(page.rows.into_iter().map(|(key, value, _)| (key, value)));
            match page.resume {
                Some(resume) => span.start = resume,
                None => break,
            }
        }
    }
    all
}
