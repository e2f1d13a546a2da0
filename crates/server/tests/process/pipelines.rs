//! Messages of the extended protocol in the orders in which drivers send them.

use crate::node::{DEADLINE, Node};
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};

pub const SYNC: &[u8] = b"S\0\0\0\x04";
const FLUSH: &[u8] = b"H\0\0\0\x04";
const EXECUTE: &[u8] = b"E\0\0\0\x09\0\0\0\0\0";
const CLOSE: &[u8] = b"C\0\0\0\x06P\0";

/// A client of bytes.
pub struct Raw(pub TcpStream);

impl Raw {
    pub fn connect(server: SocketAddr) -> Raw {
        let stream = TcpStream::connect(server).expect("it listens");
        stream.set_read_timeout(Some(DEADLINE)).expect("a timeout");
        Raw(stream)
    }

    /// It has sent its StartupMessage.
    pub fn starting(server: SocketAddr) -> Raw {
        let mut raw = Raw::connect(server);
        raw.send(&[&frame(0, b"\0\x03\0\0user\0phantom\0\0")[1..]]);
        raw
    }

    pub fn send(&mut self, frames: &[&[u8]]) {
        self.0.write_all(&frames.concat()).expect("it listens");
    }

    /// `None`: the connection is closed.
    pub fn message(&mut self) -> Option<(u8, Vec<u8>)> {
        let mut header = [0; 5];
        self.0.read_exact(&mut header).ok()?;
        let [tag, length @ ..] = header;
        let mut body = vec![0; u32::from_be_bytes(length) as usize - 4];
        self.0.read_exact(&mut body).expect("a body");
        Some((tag, body))
    }

    /// Of all answers up to a message of this type: the first values of rows, and the states of errors.
    pub fn until(&mut self, last: u8) -> Vec<String> {
        let mut answers = Vec::new();
        while let Some((tag, body)) = self.message().filter(|it| it.0 != last) {
            let mut fields = body.split(|byte| *byte == 0);
            let shown = match tag {
                b'D' => body.get(6..),
                b'E' => fields.find_map(|field| field.strip_prefix(b"C")),
                _ => None,
            };
            answers.extend(shown.map(|it| String::from_utf8_lossy(it).into_owned()));
        }
        answers
    }

    /// These frames, and Sync.
    fn ask(&mut self, frames: &[&[u8]]) -> Vec<String> {
        self.send(&[&frames.concat(), SYNC]);
        self.until(b'Z')
    }

    fn pipeline(&mut self, statements: &[&str]) -> Vec<String> {
        let frames: Vec<u8> = statements.iter().flat_map(|sql| run(sql)).collect();
        self.ask(&[&frames])
    }
}

fn frame(tag: u8, body: &[u8]) -> Vec<u8> {
    [&[tag][..], &(body.len() as u32 + 4).to_be_bytes(), body].concat()
}

fn parse(sql: &str) -> Vec<u8> {
    frame(b'P', format!("\0{sql}\0\0\0").as_bytes())
}

/// With so many codes for the formats of results, all of text.
fn bind(formats: u8) -> Vec<u8> {
    let codes = vec![0; usize::from(formats) * 2];
    frame(b'B', &[&[0; 7][..], &[formats], &codes].concat())
}

/// Parse, Bind, Execute.
pub fn run(sql: &str) -> Vec<u8> {
    [&parse(sql), &bind(0), EXECUTE].concat()
}

fn session(node: &Node) -> Raw {
    let mut raw = Raw::starting(node.sql);
    assert!(raw.until(b'Z').is_empty());
    raw
}

#[test]
fn as_drivers_send_them() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let mut client = session(&node);
    client.pipeline(&["CREATE TABLE t (a int)"]);
    for story in [
        a_pipeline_counts_as_a_block,
        what_stands_alone_is_committed_at_once,
        close_and_flush_leave_a_statement_alone,
        what_is_refused_has_not_run,
        nobody_is_idle_before_sync,
        a_pipeline_ends_where_leaving_cancels_it,
    ] {
        story(&mut session(&node), &node);
        assert_eq!(client.pipeline(&["SELECT count(*) FROM t"]), ["0"]);
    }
}

const INSERT: &str = "INSERT INTO t VALUES (1) RETURNING a";

fn a_pipeline_counts_as_a_block(client: &mut Raw, _: &Node) {
    let modes = "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE, READ ONLY";
    let answers = client.pipeline(&[modes, "SHOW transaction_isolation", INSERT]);
    assert_eq!(answers, ["serializable", "25006"]);
    let by_name = "SET transaction_read_only = on";
    assert_eq!(client.pipeline(&[by_name, INSERT]), ["25006"]);
    assert!(client.pipeline(&[by_name]).is_empty());
    assert_eq!(client.pipeline(&["SHOW transaction_read_only"]), ["off"]);
    assert_eq!(client.pipeline(&["LOCK t"]), ["25P01"]);
    let answers = client.pipeline(&[
        "SELECT 1",
        "LOCK t",
        "DECLARE c CURSOR FOR SELECT 2",
        "FETCH c",
    ]);
    assert_eq!(answers, ["1", "2"]);
}

fn what_stands_alone_is_committed_at_once(client: &mut Raw, _: &Node) {
    client.pipeline(&["SET lock_timeout = '7s'"]);
    assert_eq!(client.pipeline(&["DISCARD ALL", "SELECT 1 / 0"]), ["22012"]);
    assert_eq!(client.pipeline(&["SHOW lock_timeout"]), ["0"]);
    let system = "ALTER SYSTEM SET lock_timeout = '8min'";
    let answers = client.pipeline(&[system, system, "SELECT pg_reload_conf()"]);
    assert_eq!(answers, ["t"]);
    assert_eq!(client.pipeline(&["SHOW lock_timeout"]), ["8min"]);
    assert_eq!(client.pipeline(&[INSERT, system]), ["1", "25001"]);
}

fn close_and_flush_leave_a_statement_alone(client: &mut Raw, node: &Node) {
    client.pipeline(&["CREATE DATABASE d"]);
    let mut other = Raw::connect(node.sql);
    other.send(&[&frame(0, b"\0\x03\0\0user\0phantom\0database\0d\0\0")[1..]]);
    other.until(b'Z');
    let answers = client.ask(&[&run("DROP DATABASE d WITH (FORCE)"), CLOSE, FLUSH]);
    assert!(answers.is_empty(), "{answers:?}");
    assert_eq!(other.until(b'Z'), ["57P01"]);
}

fn what_is_refused_has_not_run(client: &mut Raw, _: &Node) {
    // As from a driver that remembers the columns that a table once had.
    assert_eq!(client.ask(&[&parse(INSERT), &bind(2), EXECUTE]), ["08P01"]);
    assert_eq!(client.ask(&[&parse("SELEC")]), ["42601"]);
    assert_eq!(client.ask(&[&bind(0), EXECUTE]), ["26000"]);
    client.ask(&[&parse("SELECT 1")]);
    let (parse, bind_named) = (b"all\0DEALLOCATE ALL\0\0\0", b"\0all\0\0\0\0\0\0\0");
    client.ask(&[&frame(b'P', parse), &frame(b'B', bind_named), EXECUTE]);
    assert_eq!(client.ask(&[&bind(0), EXECUTE]), ["1"]);
}

fn nobody_is_idle_before_sync(client: &mut Raw, node: &Node) {
    let limit = run("SET idle_in_transaction_session_timeout = '1ms'");
    client.send(&[&run("BEGIN"), &limit, &run("SELECT 1"), FLUSH]);
    client.until(b'D');
    session(node).pipeline(&["SELECT pg_sleep(0.05)"]);
    assert_eq!(client.ask(&[&run("SELECT 2")]), ["2"]);
    assert_eq!(client.until(b'Z'), ["25P03"]);
}

fn a_pipeline_ends_where_leaving_cancels_it(client: &mut Raw, _: &Node) {
    client.send(&[&run("SELECT pg_sleep(3600)"), SYNC, &run(INSERT), SYNC]);
    client.0.shutdown(Shutdown::Write).expect("a socket");
    assert_eq!(client.until(0), ["57014"]);
}

#[test]
fn an_unnamed_statement_shows_the_columns_of_a_definition_that_it_has_waited_for() {
    const DESCRIBE: &[u8] = b"D\0\0\0\x06P\0";
    let folder = tempfile::tempdir().expect("a folder");
    let node = Node::start(folder.path());
    let (mut migration, mut client) = (session(&node), session(&node));
    migration.pipeline(&["CREATE TABLE t (a int)", "INSERT INTO t VALUES (1)"]);
    migration.pipeline(&["BEGIN", "ALTER TABLE t ADD b int"]);
    let update = parse("UPDATE t SET a = a + 1 RETURNING *");
    client.send(&[&update, &bind(0), DESCRIBE, EXECUTE, SYNC]);
    crate::node::eventually("the UPDATE waits", || {
        let waiting = migration.pipeline(&["SELECT count(*) FROM pg_locks WHERE NOT granted"]);
        (waiting == ["1"]).then_some(())
    });
    migration.pipeline(&["COMMIT"]);
    let answers = std::iter::from_fn(|| client.message().filter(|it| it.0 != b'Z'));
    let widths = answers.map(|(tag, body)| match tag {
        b'T' | b'D' => format!("{} of {}", char::from(tag), body[1]),
        _ => char::from(tag).to_string(),
    });
    assert_eq!(Vec::from_iter(widths), ["1", "2", "T of 2", "D of 2", "C"]);
}
