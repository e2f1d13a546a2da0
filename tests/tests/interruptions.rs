//! Errors, cancel requests, time limits and second tries at awkward moments: the client is told what has become of its changes.

use crate::gateways::{Client, World};
use crate::stage::Stage;
use futures::future::BoxFuture;
use sql::cancel::CancelReason;
use sql::dblink::{Destination, Link, Reply};
use sql::subscriptions::{Connector, PublisherConnection};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use types::{Error, Result, SqlState};

/// Its rows are computed as they are taken, and one of the last fails.
const FAILS_LATE: &str = "SELECT 1 / (g - 190000) FROM generate_series(1, 200000) g";

/// Parse, Bind and Execute. `last`: Sync is the next message.
async fn execute(client: &mut Client, sql: &str, last: bool) -> Result<Vec<String>> {
    let session = &mut client.session;
    session.parse("", sql, &[]).await?;
    session.bind("", "", &[], &[], &[]).await?;
    let executed = session.execute("", 0, last).await?;
    client.read(executed.response).await
}

#[tokio::test]
async fn a_query_that_fails_among_its_rows_undoes_the_statements_before_it() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    client.ok("CREATE TABLE t (a int)").await;
    client.ok("SET phantom.executor = datafusion").await;
    let insert = "INSERT INTO t VALUES (1)";
    let script = format!("{insert}; {FAILS_LATE}");
    assert_eq!(client.fails(&script).await, "22012");
    execute(&mut client, insert, false).await.expect(insert);
    assert!(execute(&mut client, FAILS_LATE, true).await.is_err());
    client.session.sync().await.expect("nothing to commit");
    assert_eq!(client.ok("SELECT count(*) FROM t").await, ["0"]);

    client.ok(&script.replace("190000", "0")).await;
    let mut other = world.client(1).await;
    assert_eq!(other.ok("SELECT count(*) FROM t").await, ["1"]);
    world.end().await;
}

#[tokio::test]
async fn the_rows_of_a_committed_change_are_sent_unless_the_session_ends() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    client.ok("CREATE TABLE t (a int)").await;
    let session = &mut client.session;
    for (sql, is_sent) in [
        ("INSERT INTO t VALUES (1) RETURNING a", true),
        ("SELECT a FROM t", false),
        ("COPY (DELETE FROM t RETURNING a) TO STDOUT", true),
    ] {
        let response = session.next_simple(&mut session.simple(sql)).await;
        assert!(matches!(response, Some(Ok(_))), "{sql}");
        session.cancel_token().cancel();
        let sent = session.time_limit().run(async { Ok(()) }).await;
        assert_eq!(sent.is_ok(), is_sent, "{sql}");
    }
    session.end_token().cancel();
    assert!(session.time_limit().run(async { Ok(()) }).await.is_err());
    world.end().await;
}

#[tokio::test]
async fn a_procedure_that_is_canceled_while_it_commits_leaves_nothing_of_its_transaction() {
    let world = World::new().await;
    let (mut client, mut other) = world.clients().await;
    client.ok("CREATE TABLE t (a int)").await;
    let cancel = client.session.cancel_token();
    let endless = "DO $$ BEGIN LOOP
        PERFORM pg_advisory_xact_lock(1); SET LOCAL application_name = 'inner'; INSERT INTO t VALUES (1); COMMIT;
        END LOOP; END $$";
    for mut waits_left in 1..=20 {
        {
            let mut run = pin!(client.fails(endless));
            let state = poll_fn(|cx| {
                let polled = run.as_mut().poll(cx);
                waits_left -= 1;
                if waits_left == 0 {
                    cancel.cancel();
                }
                polled
            });
            assert_eq!(state.await, "57014");
        }
        assert_ne!(client.ok("SHOW application_name").await, ["inner"]);
        assert_eq!(other.ok("SELECT pg_try_advisory_xact_lock(1)").await, ["t"]);
    }
    world.end().await;
}

#[test]
fn each_transaction_of_a_procedure_has_its_own_time() {
    let mut stage = Stage::new(1, 1);
    stage.ok(0, "SET transaction_timeout = '1s'");
    let longer = "DO $$ BEGIN FOR i IN 1..4 LOOP PERFORM pg_sleep(0.6); COMMIT; END LOOP; END $$";
    stage.ok(0, longer);
    let stuck = "DO $$ BEGIN COMMIT; PERFORM pg_sleep(2); END $$";
    let ended = stage.act(0, stuck).expect("it waits for no lock");
    assert_eq!(ended.unwrap_err().state.as_str(), "25P04");
}

#[tokio::test]
async fn the_time_of_an_earlier_message_does_not_end_a_later_one() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    let tables = "CREATE TABLE t (a int PRIMARY KEY, b int REFERENCES t INITIALLY DEFERRED)";
    client.ok(tables).await;
    let cancel = client.session.cancel_token();
    for (row, never_run) in ["", "-- ping", "SELEC", "SELECT 1; SELECT b"]
        .iter()
        .enumerate()
    {
        let _ = client.run(never_run).await;
        cancel.cancel_for(CancelReason::StatementTimeout);
        let insert = format!("INSERT INTO t VALUES ({row}, {row})");
        execute(&mut client, &insert, false).await.expect(never_run);
        cancel.cancel_for(CancelReason::StatementTimeout);
        client.session.sync().await.expect("the deferred check");
    }
    world.end().await;
}

#[tokio::test]
async fn a_cursor_that_has_lost_rows_gives_no_more() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    client.ok("SET phantom.executor = datafusion").await;
    let declare = format!("BEGIN; DECLARE c CURSOR FOR {FAILS_LATE}; SAVEPOINT s");
    client.ok(&declare).await;
    assert_eq!(client.fails("FETCH ALL c").await, "22012");
    assert_eq!(client.fails("ROLLBACK TO s; FETCH ALL c").await, "55000");
    client.ok("ROLLBACK TO s; CLOSE c; COMMIT").await;
    world.end().await;
}

#[tokio::test]
async fn a_statement_is_not_tried_again_after_what_no_rollback_undoes() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    client
        .ok("DECLARE held CURSOR WITH HOLD FOR VALUES (1), (2)")
        .await;
    for (step, is_tried_again) in [
        ("PERFORM pg_advisory_xact_lock(1)", true),
        ("PERFORM pg_advisory_lock(1)", false),
        ("PERFORM pg_try_advisory_lock(1)", false),
        ("PERFORM pg_advisory_unlock(1)", false),
        ("PERFORM pg_advisory_unlock(2)", true),
        ("MOVE c", false),
    ] {
        client
            .ok("DROP SEQUENCE IF EXISTS tries; CREATE SEQUENCE tries")
            .await;
        let fails_once = format!(
            "DO $$ DECLARE c refcursor = 'held'; BEGIN {step}; IF nextval('tries') = 1 THEN RAISE SQLSTATE '40001'; END IF; END $$"
        );
        let failure = client.run(&fails_once).await.err().map(|it| it.state);
        let wanted = (!is_tried_again).then_some(SqlState::SERIALIZATION_FAILURE);
        assert_eq!(failure, wanted, "{step}");
    }
    world.end().await;
}

/// A server at which `slow` runs until the second cancel request: the first one overtakes it.
#[derive(Default)]
struct Overtaken {
    /// Of the session that sends `slow`, which is canceled then.
    caller: sql::cancel::CancelToken,
    is_slow: bool,
    is_running: bool,
    requests: u32,
}

impl Connector for Overtaken {
    fn describe(&self, _: &str) -> Result<String> {
        unreachable!("there are no subscriptions")
    }

    fn connect<'a>(
        &'a self,
        _: &'a str,
        _: &'a str,
    ) -> BoxFuture<'a, Result<Box<dyn PublisherConnection>>> {
        unreachable!("there are no subscriptions")
    }

    fn link<'a>(&'a self, _: Destination<'a>) -> BoxFuture<'a, Result<Box<dyn Link>>> {
        let link: Box<dyn Link> = Box::new(Overtaken {
            caller: self.caller.clone(),
            ..Overtaken::default()
        });
        Box::pin(async { Ok(link) })
    }
}

impl Link for Overtaken {
    fn send<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<()>> {
        (self.is_slow, self.is_running) = (sql == "slow", true);
        Box::pin(async { Ok(()) })
    }

    fn next(&mut self) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(poll_fn(|_| {
            if !self.is_running || self.is_slow && self.requests < 2 {
                if self.is_slow && self.requests == 0 {
                    self.caller.cancel();
                }
                return Poll::Pending;
            }
            self.is_running = false;
            Poll::Ready(match self.is_slow {
                true => Err(Error::new(SqlState::QUERY_CANCELED, "canceled")),
                false => Ok(Reply::Ready),
            })
        }))
    }

    fn interrupt(&mut self) {
        self.requests += 1;
    }

    fn has_used_password(&self) -> bool {
        true
    }

    fn is_in_block(&self) -> bool {
        false
    }

    fn style(&self, _: &str) -> Option<&str> {
        None
    }
}

#[tokio::test]
async fn a_remote_statement_is_canceled_until_it_ends() {
    let world = World::new().await;
    let mut client = world.client(0).await;
    world.gateways[0].subscribe_with(Arc::new(Overtaken {
        caller: client.session.cancel_token(),
        ..Overtaken::default()
    }));
    client.ok("CREATE EXTENSION dblink").await;
    client.ok("SELECT dblink_connect('dbname=far')").await;
    assert_eq!(client.fails("SELECT dblink_exec('slow')").await, "57014");
    let next = client.ok("SELECT dblink_exec('quick')");
    let next = tokio::time::timeout(Duration::from_secs(60), next).await;
    next.expect("the link is free again");
    world.end().await;
}
