//! Searches over a map in the place of the store.

use super::keys::{SINGLE, put_term};
use super::query::{Builder, Query};
use super::{Search, Segment, Step};
use crate::catalog::descriptor::{
    Column, Index, IndexColumn, IndexKey, IndexKind, PrimaryKey, Table,
};
use crate::table_codec::TableCodec;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use txn::kv::{Key, ScanPage, Value};
use types::packed::Value as _;
use types::packed::tsvector::{TSVECTOR, TsVector};
use types::{Datum, SqlType, Timestamp};

const BUILT: Timestamp = Timestamp(7);

/// A table of a text key and a `tsvector`, and the keys of its index.
struct Store {
    codec: TableCodec,
    keys: BTreeMap<Key, Value>,
}

impl Store {
    fn new() -> Store {
        let index = Index {
            oid: 3,
            id: 2,
            name: "words".into(),
            columns: vec![IndexColumn {
                key: IndexKey::Column(1),
                descending: false,
                nulls_first: false,
            }],
            method: "gin".into(),
            kind: IndexKind::Inverted,
            ..Index::default()
        };
        let table = Table {
            data_id: 500,
            columns: vec![
                Column::new("id", SqlType::Text),
                Column::new("words", TSVECTOR.sql_type()),
            ],
            primary_key: Some(PrimaryKey {
                oid: 1,
                constraint_oid: 2,
                name: "key".into(),
                columns: vec![0],
            }),
            indexes: vec![index],
            ..Table::default()
        };
        Store {
            codec: TableCodec::new(Arc::new(table)).unwrap(),
            keys: BTreeMap::new(),
        }
    }

    fn row_key(&self, id: &str) -> Vec<u8> {
        self.codec.row_key_of(&[Datum::Text(id.into())])
    }

    fn build(&mut self, rows: &BTreeMap<String, BTreeSet<String>>) {
        let mut segment = Segment::new(&self.codec, 0);
        for (id, words) in rows {
            let vector = TsVector(
                words
                    .iter()
                    .map(|it| (it.clone(), BTreeMap::new()))
                    .collect(),
            );
            segment.add(&self.row_key(id), &[vector.pack()]).unwrap();
        }
        let blocks = segment.finish(BUILT).unwrap();
        for at in 0..blocks.clone().finish().unwrap().keys().len() {
            let (key, value) = (blocks.key(at).to_vec(), blocks.value(at).to_vec());
            self.keys.insert(key.into(), value.into());
        }
    }

    fn add(&mut self, id: &str, word: &str) {
        let row_key = self.row_key(id);
        let mut key = self.codec.entry_prefix(0, &row_key);
        put_term(&mut key, 0, word.as_bytes());
        key.push(SINGLE);
        key.extend_from_slice(self.codec.row_suffix(&row_key));
        self.keys.insert(key.into(), Value::new());
    }

    /// The keys of the rows that are found, and how many keys were read. Pages end after `most_keys`.
    fn search(&self, query: Query, most_keys: usize) -> (Vec<Vec<u8>>, usize) {
        let mut search = Search::new(&self.codec, 0, query, true);
        let (mut found, mut read) = (Vec::new(), 0);
        loop {
            match search.step().unwrap() {
                Step::End => return (found, read),
                Step::Row(row, _) => found.push(self.codec.row_key_of_suffix(row)),
                Step::Rows(_) => panic!("the table is read"),
                Step::Read(wanted) => {
                    for (number, (span, keys)) in wanted {
                        let mut range = self.keys.range(span.start..span.end);
                        let rows = range.by_ref().take(keys.min(most_keys));
                        let rows = rows.map(|(key, value)| (key.clone(), value.clone(), BUILT));
                        let page = ScanPage {
                            rows: rows.collect(),
                            resume: range.next().map(|(key, _)| key.clone()),
                        };
                        read += page.rows.len();
                        search.supply(number, Arc::new(page), false).unwrap();
                    }
                }
            }
        }
    }
}

fn builder() -> Builder {
    Builder {
        column: 0,
        is_exact: true,
    }
}

fn holds(query: &Query, words: &BTreeSet<String>) -> bool {
    let mut terms = words.iter().map(|word| {
        let mut term = Vec::new();
        put_term(&mut term, 0, word.as_bytes());
        term
    });
    match query {
        Query::Term(term) => terms.any(|own| own == *term),
        Query::Prefix(start) => terms.any(|own| own.starts_with(start)),
        Query::AtLeast(least, parts) => {
            parts.iter().filter(|it| holds(it, words)).count() >= *least
        }
    }
}

fn rows(most: usize) -> impl Strategy<Value = BTreeMap<String, BTreeSet<String>>> {
    let words = prop::collection::btree_set("[ab]{1,2}", 0..5);
    prop::collection::btree_map("[a-f]{1,6}", words, 0..most)
}

fn queries() -> impl Strategy<Value = Query> {
    let term = ("[abc]{1,2}", any::<bool>()).prop_map(|(word, is_prefix)| match is_prefix {
        true => builder().prefix(word.as_bytes()),
        false => builder().term(word.as_bytes()),
    });
    term.prop_recursive(3, 12, 4, |part| {
        (1..4usize, prop::collection::vec(part, 1..5))
            .prop_map(|(least, parts)| Query::AtLeast(least.min(parts.len()), parts))
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_search_finds_the_rows_whose_postings_meet_its_query(
        built in rows(3000),
        written in rows(200),
        queries in prop::collection::vec(queries(), 8),
        most_keys in 1..40usize,
    ) {
        let (mut store, mut all) = (Store::new(), built);
        store.build(&all);
        for (id, words) in written {
            words.iter().for_each(|word| store.add(&id, word));
            all.entry(id).or_default().extend(words);
        }
        for query in queries {
            let expected = all.iter().filter(|(_, words)| holds(&query, words));
            let expected: Vec<_> = expected.map(|(id, _)| store.row_key(id)).collect();
            prop_assert_eq!(store.search(query, most_keys).0, expected);
        }
    }
}

#[test]
fn a_rare_term_leads_past_most_postings_of_common_ones() {
    let mut store = Store::new();
    for number in 0..20_000 {
        let id = format!("{number:05}");
        store.add(&id, "all");
        store.add(&id, if number % 2 == 0 { "even" } else { "odd" });
        if number % 4000 == 2 {
            store.add(&id, "rare");
        }
    }
    for (words, rows) in [(["all", "even", "rare"], 5), (["even", "odd", "rare"], 0)] {
        let terms = words.map(|word| builder().term(word.as_bytes()));
        let (found, read) = store.search(builder().all(terms.into()), usize::MAX);
        assert_eq!(found.len(), rows);
        assert!(read < 2000, "{read} keys were read");
    }
}
