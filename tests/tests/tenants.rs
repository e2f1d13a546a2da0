//! A database for each tenant: what a role learns of one that it may not connect to.

use crate::gateways::{Client, World};

async fn connect(world: &World, user: &str, database: &str) -> Client {
    let parameters = sql::instance::StartupParams {
        user: user.into(),
        database: database.into(),
        ..Default::default()
    };
    let session = world.gateways[0].connect(parameters).await;
    Client {
        session: session.expect("a session"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_object_id_leads_into_another_database() {
    let world = World::new().await;
    let mut ann = world.client(0).await;
    ann.ok("CREATE DATABASE other").await;
    ann.ok("REVOKE ALL ON DATABASE other FROM PUBLIC; CREATE ROLE ann")
        .await;
    ann.ok("SET ROLE ann").await;
    let mut owner = connect(&world, "phantom", "other").await;
    let definitions = "CREATE FUNCTION f() RETURNS int SECURITY DEFINER RETURN 7;
        CREATE TYPE e AS ENUM ('a'); CREATE TABLE t (id int PRIMARY KEY); CREATE VIEW v AS TABLE t;
        CREATE SEQUENCE s; GRANT ALL ON s TO PUBLIC; COMMENT ON TABLE t IS 'ours'";
    owner.ok(definitions).await;
    for (object, value, refusal) in [
        ("'f'::regproc", "\"f #ID\"()", Some("42883")),
        ("'e'::regtype", "'a'::\"e #ID\"", Some("42704")),
        ("'s'::regclass", "nextval(ID)", Some("42P01")),
        ("'f'::regproc", "pg_get_functiondef(ID)", None),
        ("'v'::regclass", "pg_get_viewdef(ID)", None),
        ("'t_pkey'::regclass", "pg_get_indexdef(ID)", None),
        ("'t'::regclass", "obj_description(ID)", None),
        ("'t'::regclass", "pg_relation_size(ID)", None),
        ("'t'::regclass", "nullif(ID::regclass::text, 'ID')", None),
        ("'e'::regtype", "nullif(format_type(ID, -1), '???')", None),
    ] {
        let id = owner.ok(&format!("SELECT {object}::oid")).await;
        let query = format!("SELECT num_nonnulls({})", value.replace("ID", &id[0]));
        assert_eq!(owner.ok(&query).await, ["1"], "{query}");
        match refusal {
            Some(state) => assert_eq!(ann.fails(&query).await, state, "{query}"),
            None => assert_eq!(ann.ok(&query).await, ["0"], "{query}"),
        }
    }
    assert_eq!(ann.fails("SELECT pg_database_size('other')").await, "42501");
    let id = owner.ok("SELECT 't'::regclass::oid").await.remove(0);
    owner.ok("GRANT CONNECT ON DATABASE other TO ann").await;
    assert!(ann.ok(&format!("SELECT {id}::regclass::text")).await[0].ends_with('t'));
    world.end().await;
}
