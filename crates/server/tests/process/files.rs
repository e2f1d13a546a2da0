//! Files on the server: COPY and functions, within the folder of `--file-dir`.

use crate::node::{Node, eventually, start, state};
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use tokio_postgres::{Client, SimpleQueryMessage};

/// A node, and its folder for files.
fn with_files(home: &Path) -> (Node, PathBuf) {
    let files = home.join("files");
    fs::create_dir(&files).expect("a folder");
    let mut command = start(home);
    command.arg("--file-dir").arg(&files);
    (Node::run(command, home).expect("a node"), files)
}

/// The first value, else the last count of rows; or the SQLSTATE.
async fn answer(client: &Client, text: &str) -> String {
    let messages = match client.simple_query(text).await {
        Ok(messages) => messages,
        Err(error) => return state(&error).to_owned(),
    };
    let mut count = 0;
    for message in messages {
        match message {
            SimpleQueryMessage::Row(row) => return row.get(0).unwrap_or("NULL").to_owned(),
            SimpleQueryMessage::CommandComplete(rows) => count = rows,
            _ => {}
        }
    }
    count.to_string()
}

/// Each line is a statement, ` -> ` and its [`answer`].
async fn play(client: &Client, script: &str) {
    for line in script.lines() {
        let (text, wanted) = line
            .rsplit_once(" -> ")
            .expect("a statement and its answer");
        assert_eq!(answer(client, text).await, wanted, "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_loads_and_exports_files_also_in_routines() {
    let home = tempfile::tempdir().expect("a folder");
    let (node, files) = with_files(home.path());
    fs::write(
        files.join("towns.csv"),
        "id,name\n1,Ghent\n2,\"Bath, Avon\"\n",
    )
    .expect("a file");
    fs::write(files.join("bad.csv"), "3,Turin\nfour,Lund\n").expect("a file");
    let exported = files.join("out.csv");
    fs::write(&exported, "").expect("a file");
    fs::set_permissions(&exported, Permissions::from_mode(0o660)).expect("a mode");
    let folder = files.display();
    let script = format!(
        "CREATE TABLE towns (id int PRIMARY KEY, name text); CREATE TABLE twins (LIKE towns) -> 0
         COPY towns FROM '{folder}/towns.csv' CSV HEADER -> 2
         COPY towns FROM 'bad.csv' CSV -> 22P02
         COPY towns FROM 'none.csv' -> 58P01
         COPY towns FROM 'towns.csv/' -> 42809
         COPY towns FROM 'out.csv' (FORMAT binary) -> 22P04
         BEGIN; COPY twins FROM 'towns.csv' CSV HEADER; ROLLBACK; SELECT count(*) FROM twins -> 0
         COPY towns TO 'out.csv' CSV -> 2
         COPY (SELECT 1 / (id - 2) FROM towns) TO 'out.csv' -> 22012
         COPY (SELECT g, repeat('x', 500) FROM generate_series(1, 5000) g) TO 'long' (FORMAT binary) -> 5000
         COPY twins FROM 'long' (FORMAT binary) -> 5000
         SELECT sum(id) + sum(length(name)) FROM twins -> 15002500
         CREATE FUNCTION load(name text) RETURNS int LANGUAGE plpgsql AS $$ DECLARE n int; BEGIN \
           EXECUTE format('COPY towns FROM %L CSV', name); GET DIAGNOSTICS n = ROW_COUNT; \
           COPY (SELECT name FROM towns ORDER BY id) TO 'names'; RETURN n; \
           EXCEPTION WHEN invalid_text_representation THEN RETURN -1; END $$ -> 0
         DELETE FROM towns; SELECT load('bad.csv') || ' ' || load('out.csv') -> -1 2
         COPY towns FROM PROGRAM 'true' -> 0A000"
    );
    play(&node.connect().await, &script).await;
    let text = |name| fs::read_to_string(files.join(name)).expect(name);
    assert_eq!(text("out.csv"), "1,Ghent\n2,\"Bath, Avon\"\n");
    assert_eq!(text("names"), "Ghent\nBath, Avon\n");
    let mode = fs::metadata(exported).expect("a file").permissions().mode();
    assert_eq!(mode & 0o777, 0o660);
    eventually("the failed export leaves no file", || {
        (fs::read_dir(&files).expect("a folder").count() == 5).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_is_tried_again_after_reading_a_file_but_not_after_writing_one() {
    let home = tempfile::tempdir().expect("a folder");
    let (node, files) = with_files(home.path());
    fs::write(files.join("inbox"), "1\n2\n").expect("a file");
    let script = "CREATE TABLE mail (n int); CREATE SEQUENCE tries -> 0
        CREATE PROCEDURE fail_every_other_time() LANGUAGE plpgsql AS $$ BEGIN \
          IF nextval('tries') % 2 = 1 THEN RAISE serialization_failure; END IF; END $$ -> 0
        DO $$ BEGIN COPY mail FROM 'inbox'; CALL fail_every_other_time(); END $$ -> 0
        SELECT count(*) FROM mail -> 2
        DO $$ BEGIN COPY mail FROM 'inbox'; COPY (SELECT WHERE false) TO 'inbox'; CALL fail_every_other_time(); END $$ -> 40001";
    play(&node.connect().await, script).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_read_files_and_move_large_objects() {
    let home = tempfile::tempdir().expect("a folder");
    let (node, files) = with_files(home.path());
    let picture = Vec::from_iter((0..1_200_000_u32).map(|at| (at % 251) as u8));
    fs::create_dir(files.join("in")).expect("a folder");
    fs::write(files.join("in/picture"), &picture).expect("a file");
    fs::write(files.join("in/note.json"), r#"{"n": 7}"#).expect("a file");
    let script = "SELECT pg_read_file('in/note.json')::jsonb ->> 'n' -> 7
        SELECT pg_read_file('in/note.json', 2, 1) || pg_read_file('in/note.json', -2, 9) -> n7}
        SELECT pg_read_file('in/note.json', 0, -1) -> 22023
        SELECT pg_read_file('in/picture') -> 22021
        SELECT pg_read_file('in') -> 42809
        SELECT pg_read_file('none') -> 58P01
        SELECT pg_read_file('none', true) -> NULL
        SELECT length(pg_read_binary_file('in/picture')) -> 1200000
        SELECT string_agg(f || ' ' || (pg_stat_file('in/' || f)).size, ', ') FROM pg_ls_dir('in') f -> note.json 8, picture 1200000
        SELECT count(*) FROM pg_ls_dir('.', false, true) -> 3
        SELECT count(*) FROM pg_ls_dir('none', true, false) -> 0
        SELECT isdir AND modification BETWEEN now() - interval '1 hour' AND now() FROM pg_stat_file('in') -> t
        SELECT lo_import('in/picture', 4242) -> 4242
        SELECT lo_export(4242, 'copy') -> 1";
    play(&node.connect().await, script).await;
    assert!(fs::read(files.join("copy")).expect("a file") == picture);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_privileged_roles_reach_files_and_only_those_of_the_folder() {
    let home = tempfile::tempdir().expect("a folder");
    let (node, files) = with_files(home.path());
    let outside = home.path().join("outside");
    fs::write(&outside, "1\n").expect("a file");
    fs::write(files.join("inside"), "1\n").expect("a file");
    symlink(&outside, files.join("link")).expect("a link");
    symlink(home.path(), files.join("up")).expect("a link");
    let client = node.connect().await;
    let roles = "CREATE TABLE t (n int); GRANT ALL ON t TO PUBLIC; CREATE ROLE ann; CREATE ROLE reader IN ROLE pg_read_server_files -> 0";
    play(&client, roles).await;
    for path in [
        outside.to_str().expect("text"),
        "../outside",
        "link",
        "up/outside",
    ] {
        let script = format!("COPY t FROM '{path}' -> 42501\nCOPY t TO '{path}' -> 42501");
        play(&client, &script).await;
    }
    let script = "SET ROLE ann -> 0
        COPY t FROM 'inside' -> 42501
        SELECT pg_read_file('inside') -> 42501
        SELECT pg_ls_dir('.') -> 42501
        SELECT lo_import('inside') -> 42501
        SET ROLE reader -> 0
        COPY t FROM 'inside' -> 1
        COPY t TO 'inside' -> 42501
        SELECT lo_export(lo_import('inside'), 'other') -> 42501";
    play(&client, script).await;
    assert_eq!(fs::read_to_string(&outside).expect("a file"), "1\n");
    node.stop();

    let mut around_data = start(home.path());
    around_data.arg("--file-dir").arg(home.path());
    let ended = Node::run(around_data, home.path())
        .err()
        .expect("a refusal");
    assert!(ended.stderr.contains("apart from the data folder"));
    let without = Node::start(home.path());
    play(&without.connect().await, "COPY t FROM 'inside' -> 0A000").await;
}
