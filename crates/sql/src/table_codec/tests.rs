use super::*;
use crate::catalog::descriptor::{Column, IndexKey, PrimaryKey};
use crate::catalog::sharding::Sharding;

fn table() -> Table {
    Table {
        text_order: Default::default(),
        first_row_id: Default::default(),
        oid: 20000,
        database: 1,
        schema: 1,
        name: "t".into(),
        owner: 1,
        grants: Default::default(),
        row_security: Default::default(),
        version: 1,
        data_id: 500,
        columns: vec![
            Column::new("a", SqlType::Int4),
            Column::new("b", SqlType::Char(3)),
        ],
        primary_key: Some(PrimaryKey {
            oid: 20001,
            constraint_oid: 20002,
            name: "t_pkey".into(),
            columns: vec![0],
        }),
        indexes: vec![Index {
            oid: 20003,
            id: 2,
            name: "t_b".into(),
            columns: vec![IndexColumn {
                key: IndexKey::Column(1),
                descending: true,
                nulls_first: true,
            }],
            unique: true,
            nulls_not_distinct: false,
            deferred_unique: None,
            constraint_oid: None,
            valid: true,
            ready: true,
            becomes_primary: false,
            predicate: None,
            method: "btree".into(),
            kind: Default::default(),
            tuning: Default::default(),
            include: Vec::new(),
            comment: None,
        }],
        checks: Vec::new(),
        foreign_keys: Vec::new(),
        next_index_id: 3,
        comment: None,
        options: Vec::new(),
        sharding: Default::default(),
        replication_factor: None,
        locality: None,
        unlogged: false,
        on_commit: None,
        materialized: None,
        foreign: None,
        clustered_on: None,
        triggers_disabled: false,
        triggers: Vec::new(),
        rules: Vec::new(),
        successor: None,
        partitioning: None,
        partition: None,
        inheritance: Default::default(),
        of_type: None,
        part_comments: Default::default(),
        streamed: Default::default(),
    }
}

fn contains(span: &Span, key: &[u8]) -> bool {
    span.start.as_ref() <= key && key < span.end.as_ref()
}

#[test]
fn ranges_hold_what_sql_says() {
    let codec = TableCodec::new(Arc::new(table())).unwrap();
    let key = |n: i32| codec.row_key_of(&[Datum::Int4(n)]);
    let five = Datum::Int4(5);
    let span = codec
        .ranges(
            Access::Primary,
            &[],
            Bound::Excluded(&five),
            Bound::Unbounded,
        )
        .remove(0);
    assert!(!contains(&span, &key(5)) && contains(&span, &key(6)) && !contains(&span, &key(-1)));
    let span = codec
        .ranges(
            Access::Primary,
            &[],
            Bound::Unbounded,
            Bound::Included(&five),
        )
        .remove(0);
    assert!(
        contains(&span, &key(5)) && contains(&span, &key(i32::MIN)) && !contains(&span, &key(6))
    );
}

#[test]
fn descending_index_with_nulls() {
    let codec = TableCodec::new(Arc::new(table())).unwrap();
    let access = Access::Secondary(0);
    let row = codec.row_key_of(&[Datum::Int4(1)]);
    let entry = |b: &str| codec.index_key(0, &[Datum::Text(b.into())], &row);
    assert!(entry("x  ").unique);
    assert_eq!(
        entry("x  "),
        entry("x"),
        "char(n) is keyed without trailing blanks"
    );
    let null = codec.index_key(0, &[Datum::Null], &row);
    assert!(!null.unique);
    let b = Datum::Text("b".into());
    let span = codec
        .ranges(access, &[], Bound::Included(&b), Bound::Unbounded)
        .remove(0);
    assert!(contains(&span, &entry("b").key) && contains(&span, &entry("c").key));
    assert!(!contains(&span, &entry("a").key) && !contains(&span, &null.key));
    let span = codec
        .ranges(access, &[], Bound::Unbounded, Bound::Excluded(&b))
        .remove(0);
    assert!(contains(&span, &entry("a").key) && !contains(&span, &entry("b").key));
    assert!(!contains(&span, &null.key));
    let span = codec
        .ranges(access, &[Datum::Null], Bound::Unbounded, Bound::Unbounded)
        .remove(0);
    assert!(contains(&span, &null.key) && !contains(&span, &entry("a").key));
    assert!(contains(&codec.spans(access)[0], &null.key));
    assert_eq!(codec.point(access, &[Datum::Null]), None);
    assert_eq!(codec.point(access, &[b]), Some(entry("b").key));
}

#[test]
fn rows_come_back() {
    let mut old = table();
    let codec = TableCodec::new(Arc::new(old.clone())).unwrap();
    let row = vec![Datum::Int4(7), Datum::Text("q  ".into())];
    let bytes = codec.encode_row(&row, Xid(77)).unwrap();
    assert_eq!(codec.decode_whole_row(&bytes).unwrap(), row);
    assert_eq!(
        codec.decode_row(&bytes, &[1]).unwrap(),
        vec![row[1].clone()]
    );
    let wide = TableCodec::new(codec.table().with_xmin(true)).unwrap();
    let xmin = |bytes: &[u8]| wide.decode_row(bytes, &[2]).unwrap();
    assert_eq!(xmin(&bytes), [Xid(77).pack()]);
    let of_earlier_release = &bytes[..bytes.len() - 4];
    assert_eq!(xmin(of_earlier_release), [Xid::FROZEN.pack()]);
    let mut added = Column::new("c", SqlType::Int8);
    added.missing = Some("42".into());
    old.columns.push(added);
    let codec = TableCodec::new(Arc::new(old)).unwrap();
    assert_eq!(
        codec.decode_row(&bytes, &[2, 0]).unwrap(),
        vec![Datum::Int8(42), Datum::Int4(7)]
    );
}

fn bucketed() -> TableCodec {
    let mut table = table();
    table.sharding = Sharding::Hash {
        columns: vec![0],
        buckets: 4,
    };
    table.indexes[0].unique = false;
    TableCodec::new(Arc::new(table)).unwrap()
}

#[test]
fn a_row_and_its_index_entries_lie_in_one_bucket() {
    let codec = bucketed();
    let access = Access::Secondary(0);
    for n in 0..100 {
        let row = vec![Datum::Int4(n), Datum::Text("x".into())];
        let key = codec.row_key(&row);
        assert_eq!(codec.row_key_of(&row[..1]), key);
        assert_eq!(codec.row_key_of_suffix(codec.row_suffix(&key)), key);
        let entry = codec.index_key(0, &row[1..], &key).key;
        let bucket = key::BUCKET_PREFIX_LEN;
        assert_eq!(entry[..bucket], key[..bucket]);
        let holding = |spans: Spans, key: &[u8]| {
            let holding = spans.iter().filter(|span| contains(span, key));
            (spans.len(), holding.count())
        };
        assert_eq!(holding(codec.spans(Access::Primary), &key), (4, 1));
        assert_eq!(holding(codec.spans(access), &entry), (4, 1));
        let (all, any) = (Bound::Unbounded, Bound::Included(&row[0]));
        let known = codec.ranges(Access::Primary, &row[..1], all, all);
        assert_eq!(holding(known, &key), (1, 1));
        let range = codec.ranges(Access::Primary, &[], any, all);
        assert_eq!(holding(range, &key), (4, 1));
        assert!(contains(&codec.whole_span(), &entry));
    }
}

/// What merging relies on.
#[test]
fn behind_the_bucket_keys_are_in_the_order_of_the_primary_key() {
    let codec = bucketed();
    let key = |n: i32| codec.row_key_of(&[Datum::Int4(n)]);
    let behind = (-50..50).map(key);
    let behind: Vec<Vec<u8>> = behind.map(|k| codec.behind_prefix(&k).to_vec()).collect();
    assert!(behind.is_sorted());
}
