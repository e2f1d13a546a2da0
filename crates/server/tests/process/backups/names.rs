//! Values of `regclass` and its kin name the restored objects.

use super::{ask, connect, node, url};

const TABLES: &str = r#"
    CREATE ROLE ann; CREATE SCHEMA s; CREATE SEQUENCE s.q; CREATE TYPE mood AS ENUM ('fine');
    CREATE TEXT SEARCH CONFIGURATION own (copy = english);
    CREATE COLLATION german (provider = icu, locale = 'de');
    CREATE TABLE watched (relation regclass PRIMARY KEY, label text COLLATE german, types regtype[] UNIQUE);
    CREATE INDEX ON watched (label DESC, relation DESC);
    CREATE TABLE spread (n int, relation regclass REFERENCES watched, who regrole, home regnamespace, PRIMARY KEY (n, relation))
        WITH (sharding = 'hash', shards = 2, shard_by = 'n');
    CREATE INDEX ON spread (who) INCLUDE (home);
    CREATE TABLE texts (body text, config regconfig);
    CREATE INDEX ON texts USING gin (to_tsvector(config, body));
    INSERT INTO watched VALUES ('s.q', 'ä', '{mood,NULL,int4,texts,mood[]}'), ('pg_class', 'b', NULL), ('spread', 'c', '{}');
    INSERT INTO spread VALUES (1, 's.q', 'ann', 's'), (2, 's.q', 'phantom', 'public');
    INSERT INTO texts VALUES ('cats', 'own');
    ALTER TABLE texts ADD origin regclass DEFAULT 'watched';
    CREATE TABLE numbers (relation regclass PRIMARY KEY);
    INSERT INTO numbers SELECT g::oid FROM generate_series(16384, 17383) g;
    CREATE TABLE traced (relation regclass PRIMARY KEY, number oid) WITH (sharding = 'hash', shards = 2);
    CREATE INDEX ON spread (n) WHERE relation = 's.q'::regclass AND who IS NOT NULL;
    CREATE TABLE unequal (relation regclass, number oid);
    CREATE UNIQUE INDEX ON unequal (number) WHERE relation::oid <> number;
    CREATE TABLE tied (relation regclass REFERENCES traced);
    INSERT INTO traced VALUES ('texts', 'texts'::regclass); INSERT INTO tied VALUES ('texts')"#;

const ANSWERS: [(&str, &str); 8] = [
    (
        "SELECT string_agg(relname, ' ' ORDER BY label) FROM watched LEFT JOIN pg_class ON oid = relation",
        "q pg_class texts",
    ),
    (
        "SELECT label FROM watched WHERE relation = 'texts'::regclass",
        "c",
    ),
    ("SELECT types FROM watched WHERE label = 'c'", "{}"),
    (
        "SELECT label FROM watched WHERE types = '{mood,NULL,int4,texts,mood[]}'::regtype[]",
        "ä",
    ),
    (
        "SELECT n, nextval(relation) FROM spread WHERE who = 'ann'::regrole AND home = 's'::regnamespace",
        "1 1",
    ),
    (
        "SELECT config = 'own'::regconfig, origin = 'watched'::regclass FROM texts WHERE to_tsvector(config, body) @@ 'cat'",
        "t t",
    ),
    // Most name nothing, and some of those are the new ids of others.
    ("SELECT count(DISTINCT relation) FROM numbers", "1000"),
    (
        "SELECT relation::oid = number FROM traced JOIN tied USING (relation)",
        "t",
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn rows_and_keys_name_the_new_objects() {
    let folder = tempfile::tempdir().expect("a folder");
    let (first, second) = (node(folder.path(), "1"), node(folder.path(), "2"));
    let (to, original) = (url(folder.path()), first.connect().await);
    let backup = format!("BACKUP TO '{to}' WITH (incremental)");
    let change = "UPDATE watched SET relation = 'texts' WHERE label = 'c'";
    let copy = "CREATE DATABASE copy TEMPLATE phantom";
    for sql in [TABLES, &backup, change, &backup, copy] {
        ask(&original, sql).await;
    }
    let other = second.connect().await;
    ask(&other, &format!("RESTORE FROM '{to}' WITH (verify)")).await;
    let note = ask(&other, "SELECT note FROM phantom.backups").await;
    let tables = Vec::from_iter(note.split('"').skip(1).step_by(2));
    assert_eq!(tables, ["unequal", "tied", "traced"], "{note}");
    for client in [&other, &connect(&first, "copy").await] {
        for (query, answer) in ANSWERS {
            assert_eq!(ask(client, query).await, answer, "{query}");
        }
        let again = format!("RESTORE TABLE phantom.public.watched AS again FROM '{to}'");
        ask(client, &again).await;
        let same = "SELECT count(*) FROM (TABLE watched INTERSECT TABLE again) same";
        assert_eq!(ask(client, same).await, "3");
    }
}
