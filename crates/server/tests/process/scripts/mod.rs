//! Scripts that were written for psql.

use crate::node::Node;
use crate::shell::shell;
use std::fs;
use std::path::Path;

/// The exit code, the standard output and the standard error.
fn run(node: &Node, home: &Path, script: &str, more: &[&str]) -> (Option<i32>, String, String) {
    fs::write(home.join("script.sql"), script).expect("a file");
    let output = shell(node, home)
        .args(more)
        .args(["-f", "script.sql"])
        .output();
    let output = output.expect("the program runs");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (
        output.status.code(),
        text(output.stdout),
        text(output.stderr),
    )
}

/// `tour.out` is what `psql -X -A -v given='from outside' -f tour.sql` prints with PostgreSQL 18, in an empty folder and database.
#[test]
fn a_script_prints_what_it_does_with_psql() {
    let folder = tempfile::tempdir().expect("a folder");
    let (home, node) = (folder.path(), Node::start(folder.path()));
    let more = ["-A", "-v", "given=from outside"];
    let (code, out, err) = run(&node, home, include_str!("tour.sql"), &more);
    assert_eq!(out, include_str!("tour.out"), "{err}");
    assert_eq!(code, Some(0), "{err}");
    assert!(!home.join("never").exists());
}

#[test]
fn what_must_not_go_on_does_not() {
    let folder = tempfile::tempdir().expect("a folder");
    let (home, node) = (folder.path(), Node::start(folder.path()));
    let lenient = "\\set ON_ERROR_STOP off\n";
    for (script, why) in [
        ("SELECT 1 WHERE false \\gset", "no rows returned"),
        ("SELECT 'TABLE nowhere' \\gexec", "42P01"),
        ("\\if maybe\n\\endif", "Boolean expected"),
        ("\\if false", "closing \\endif"),
        ("\\set AUTOCOMMIT off", "not supported"),
        ("\\pset format html", "not supported"),
        ("\\restrict key", "restricted"),
        (&format!("{lenient}\\c nowhere"), "3D000"),
        (
            &format!("{lenient}SELECT pg_terminate_backend(pg_backend_pid()); SELECT;"),
            "57P01",
        ),
    ] {
        let (code, out, err) = run(&node, home, &format!("{script}\n\\echo too far"), &[]);
        assert!(
            err.contains(why) && !out.contains("too far"),
            "{script}: {out}{err}"
        );
        assert_eq!(code, Some(1), "{script}");
    }

    // The data of a COPY that fails, at once or in the middle, are not taken for statements.
    let data = format!("x\n{}\\echo too far\n\\.\n", "1\n".repeat(100_000));
    let script = format!(
        "{lenient}CREATE TABLE t (n int); COPY nowhere FROM STDIN;\n{data}COPY t FROM STDIN;\n{data}\\echo :SQLSTATE"
    );
    let (code, out, err) = run(&node, home, &script, &["-q"]);
    assert_eq!((code, out.as_str()), (Some(0), "22P02\n"), "{err}");

    // As `pg_dump --create` changes to a database with such a name.
    let script = "CREATE DATABASE \"a-b\";\n\\encoding SQL_ASCII\n\\connect -reuse-previous=on \"dbname='a-b'\"\n\
                  SELECT current_database(), :'DBNAME', generate_series(1, 10001);";
    let (_, out, err) = run(&node, home, script, &["-qAt"]);
    let rows = String::from_iter((1..=10_001).map(|it| format!("a-b|a-b|{it}\n")));
    assert!(out == rows, "{err}");
}
