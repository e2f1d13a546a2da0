use super::*;

/// `CREATE TABLE i (a int NOT NULL, b text)`, with a unique index on `a` as its replica identity.
fn relation() -> Arc<Relation> {
    let column = |name: &str, sql_type: SqlType| Column {
        name: name.into(),
        quoted_name: name.into(),
        type_oid: sql_type.oid(),
        type_name: sql_type.bare_name(),
        sql_type,
        user_type: None,
        is_key: name == "a",
        declaration: Declaration::default(),
    };
    Arc::new(Relation {
        oid: 7,
        schema: "public".into(),
        name: "i".into(),
        quoted_name: "public.i".into(),
        identity: b'i',
        columns: vec![column("a", SqlType::Int4), column("b", SqlType::Text)],
    })
}

/// What the plugin says of an insertion, two updates and a deletion.
fn story(format: Format) -> Vec<Vec<u8>> {
    let row = |a, b: &str| vec![Datum::Int4(a), Datum::Text(b.into())];
    let rows = [
        None,
        Some(row(1, "a")),
        Some(row(1, "b")),
        Some(row(2, "b")),
        None,
    ];
    let mut encoder = Encoder::new(format, Arc::default());
    for pair in rows.windows(2) {
        let (old, new) = (pair[0].as_deref(), pair[1].as_deref());
        encoder.row(Timestamp(9), &relation(), old, new).unwrap();
    }
    assert!(encoder.commit() && !encoder.commit());
    encoder
        .messages
        .iter()
        .map(|it| it[25..].to_vec())
        .collect()
}

#[test]
fn pgoutput_describes_a_table_once_and_sends_old_keys_where_they_differ() {
    let messages = story(Format::Pgoutput {
        publications: Vec::new(),
        binary: false,
        messages: false,
    });
    let expected: [&[u8]; 5] = [
            b"R\0\0\0\x07public\0i\0i\0\x02\x01a\0\0\0\0\x17\xff\xff\xff\xff\0b\0\0\0\0\x19\xff\xff\xff\xff",
            b"I\0\0\0\x07N\0\x02t\0\0\0\x011t\0\0\0\x01a",
            b"U\0\0\0\x07N\0\x02t\0\0\0\x011t\0\0\0\x01b",
            b"U\0\0\0\x07K\0\x02t\0\0\0\x011nN\0\x02t\0\0\0\x012t\0\0\0\x01b",
            b"D\0\0\0\x07K\0\x02t\0\0\0\x012n",
        ];
    assert_eq!(messages[1..6], expected);
    assert_eq!((messages[0].len(), messages[6].len()), (21, 26));
}

#[test]
fn a_lone_message_does_not_pass_a_transaction_with_its_timestamp() {
    let format = crate::Plugin::TestDecoding.format(&[]).unwrap();
    let mut encoder = Encoder::new(format, Arc::default());
    let emitted = |is_transactional| Emitted {
        is_transactional,
        prefix: "p".into(),
        content: Vec::new(),
    };
    encoder.message(Timestamp(5), emitted(false));
    assert!(encoder.commit());
    encoder.message(Timestamp(9), emitted(false));
    encoder.message(Timestamp(9), emitted(true));
    assert!(encoder.commit());
    let messages = encoder.messages.of_plugin();
    let passed = Vec::from_iter(messages.map(|it| position::passed(it.0).0));
    assert_eq!(passed, [5, 8, 8, 8, 9]);
}

#[test]
fn test_decoding_writes_lines() {
    let lines = story(Format::TestDecoding {
        with_ids: false,
        with_time: false,
    });
    let expected = [
        "BEGIN",
        "table public.i: INSERT: a[integer]:1 b[text]:'a'",
        "table public.i: UPDATE: a[integer]:1 b[text]:'b'",
        "table public.i: UPDATE: old-key: a[integer]:1 new-tuple: a[integer]:2 b[text]:'b'",
        "table public.i: DELETE: a[integer]:2",
        "COMMIT",
    ];
    assert_eq!(lines, expected.map(str::as_bytes));
}
