//! Statements that a client of one gateway keeps, while the other gateway changes their tables.

use super::{Client, World};
use types::{Error, SqlType};

const QUERY: &str = "SELECT v FROM t WHERE id = $1";

/// Bind, Execute and Sync of the statement `s`, for the row 1.
async fn ask(client: &mut Client) -> Result<Vec<String>, Error> {
    let answer = async {
        let session = &mut client.session;
        session.bind("", "s", &[], &[Some("1".into())], &[]).await?;
        session.execute("", 0, true).await
    };
    let answer = answer.await;
    let rows = match answer {
        Ok(execution) => client.read(execution.response).await,
        Err(error) => {
            client.session.fail();
            Err(error)
        }
    };
    client.session.sync().await?;
    rows
}

#[tokio::test]
async fn a_kept_statement_is_refused_while_its_columns_differ_from_what_was_told() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE TABLE t (id int PRIMARY KEY, v int, w text); INSERT INTO t VALUES (1, 7, 'x')")
        .await;
    b.session.parse("s", QUERY, &[]).await.expect("a statement");
    assert_eq!(ask(&mut b).await.expect("a row"), ["7"]);
    for (change, back) in [
        ("ALTER v TYPE bigint", "ALTER v TYPE int"),
        ("ALTER v TYPE text", "ALTER v TYPE int USING v::int"),
        ("ALTER v TYPE numeric(5,2)", "ALTER v TYPE int"),
    ] {
        a.ok(&format!("ALTER TABLE t {change}")).await;
        for _ in 0..2 {
            let error = ask(&mut b).await.expect_err(change);
            assert_eq!(error.state.as_str(), "0A000", "{change}: {error}");
            // Drivers know the error by this.
            assert_eq!(error.fields.routine, Some("RevalidateCachedQuery"));
        }
        let error = b.session.describe_statement("s").await.expect_err(change);
        assert_eq!(error.state.as_str(), "0A000", "{change}: {error}");
        // Prepared anew, it gives the new rows.
        b.session.parse("", QUERY, &[]).await.expect("a statement");
        a.ok(&format!("ALTER TABLE t {back}")).await;
        assert_eq!(ask(&mut b).await.expect(back), ["7"]);
    }
    // Other changes of the table do not matter; the parameter keeps its type.
    a.ok("ALTER TABLE t DROP w, ADD x int; ALTER TABLE t ALTER id TYPE bigint")
        .await;
    assert_eq!(ask(&mut b).await.expect("a row"), ["7"]);
    let (parameters, _) = b.session.describe_statement("s").await.expect("it is kept");
    assert_eq!(parameters, [SqlType::Int4.oid()]);
    b.ok("DEALLOCATE ALL").await;
    let error = ask(&mut b).await.expect_err("it is gone");
    assert_eq!(error.fields.routine, Some("FetchPreparedStatement"));
    world.end().await;
}

#[tokio::test]
async fn a_bound_statement_does_not_answer_in_another_form() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 7)")
        .await;
    b.session.parse("s", QUERY, &[]).await.expect("a statement");
    let row = [Some("1".into())];
    b.session
        .bind("", "s", &[], &row, &[])
        .await
        .expect("a portal");
    a.ok("ALTER TABLE t ALTER v TYPE bigint").await;
    let answer = b.session.execute("", 0, true).await;
    let error = answer.err().expect("the client was told of an int");
    assert_eq!(error.state.as_str(), "0A000", "{error}");
    world.end().await;
}

#[tokio::test]
async fn a_parameter_may_have_a_type_that_another_gateway_has_just_made() {
    let world = World::new().await;
    let (mut a, mut b) = world.clients().await;
    a.ok("CREATE TYPE mood AS ENUM ('calm')").await;
    let oid = a.ok("SELECT 'mood'::regtype::oid").await.remove(0);
    let types = [oid.parse().expect("an object id")];
    let parsed = b.session.parse("", "SELECT $1", &types).await;
    parsed.expect("the type is known");
    world.end().await;
}
