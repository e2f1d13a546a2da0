//! `phantomdb sql` with scripts, and at a terminal.

use crate::node::{Node, eventually, program};
use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::fd::FromRawFd;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::{Arc, Mutex};

pub fn shell(node: &Node, home: &Path) -> Command {
    let mut command = Command::new(program());
    command.args(["sql", &format!("port={}", node.sql.port())]);
    command.current_dir(home).env_clear().env("HOME", home);
    command.envs(std::env::vars_os().filter(|(name, _)| name == "PATH"));
    command
}

#[test]
fn statements_and_files_run_in_the_order_of_the_command_line() {
    let folder = tempfile::tempdir().expect("a folder");
    let (home, node) = (folder.path(), Node::start(folder.path()));
    fs::write(home.join("script"), "CREATE TABLE t AS SELECT 7 AS n").expect("a file");
    let mut command = shell(&node, home);
    command.args(["-qAt", "-e", "BEGIN", "-f", "script", "-e", "TABLE t"]);
    command.args(["-c", "ROLLBACK", "-f", "script"]);
    let output = command.output().expect("the program runs");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(output.stdout, b"7\n");
}

#[test]
fn a_script_copies_describes_and_ends_at_its_first_error() {
    let folder = tempfile::tempdir().expect("a folder");
    let (home, node) = (folder.path(), Node::start(folder.path()));
    let script = r"
CREATE TABLE t (id int PRIMARY KEY, name text);
COPY t FROM STDIN;
1	one; \\
\.
\copy (SELECT id + 1, name FROM t) to 'two.csv' csv
\copy t from two.csv csv
CREATE FUNCTION twice(n int) RETURNS int BEGIN ATOMIC SELECT 2 * n; END;
\df tw*
\df phantom.drain*
\sf twice
\dt public.*
\d t
\d phantom.nodes
\dT
\dx
SELECT twice(max(id)) AS most
  FROM t \gx
\watch 0 c=2
SELECT name, id FROM t \plot
DO $$ BEGIN RAISE NOTICE 'heard'; END $$;
SELECT nope;
\echo too far
";
    fs::write(home.join("script"), script).expect("a file");
    let output = shell(&node, home).args(["-f", "script"]).output();
    let output = output.expect("the program runs");
    let [out, err] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert_eq!(output.status.code(), Some(1), "{out}{err}");
    for (expected, times) in [
        ("COPY 1", 3),
        ("| twice | n integer | integer |", 1),
        ("CREATE OR REPLACE FUNCTION public.twice", 1),
        ("t_pkey  PRIMARY KEY", 1),
        ("drain_node | bigint", 1),
        ("sql_address", 1),
        ("most │ 4", 3),
        ("one; \\ 2 │███", 1),
        ("too far", 0),
    ] {
        assert_eq!(
            out.matches(expected).count(),
            times,
            "{expected}: {out}{err}"
        );
    }
    assert!(err.starts_with("NOTICE: heard\nERROR 42703"), "{err}");
}

#[test]
fn descriptions_have_identities_policies_children_and_the_bounds_of_sequences() {
    let folder = tempfile::tempdir().expect("a folder");
    let (home, node) = (folder.path(), Node::start(folder.path()));
    let script = r"
CREATE TABLE g (id int GENERATED ALWAYS AS IDENTITY (START 70), x int GENERATED ALWAYS AS (id * 2) STORED);
CREATE POLICY own ON g FOR UPDATE USING (id > 1);
CREATE TABLE heir () INHERITS (g);
CREATE DATABASE shop;
\d g
\d g_id_seq
\l sh*
";
    fs::write(home.join("script"), script).expect("a file");
    let output = shell(&node, home).args(["-qAt", "-f", "script"]).output();
    let output = output.expect("the program runs");
    let out = String::from_utf8_lossy(&output.stdout);
    for expected in [
        "id|integer|not null|generated always as identity\n",
        "x|integer||generated always as (id * 2) stored\n",
        "Policies:\n    (off)  own  FOR UPDATE  TO public  USING (",
        "Child tables:\n    heir\n",
        "integer|70|1|2147483647|1|f|1\nshop|",
    ] {
        assert!(out.contains(expected), "{expected}: {output:?}");
    }
    assert_eq!(out.matches("|UTF8").count(), 1, "{out}");
}

/// A shell at a terminal of 80 by 24.
struct Terminal {
    child: Child,
    keyboard: File,
    /// What it has written since what was last expected.
    shown: Arc<Mutex<Vec<u8>>>,
}

#[expect(unsafe_code, reason = "the standard library has no terminals")]
fn pseudo_terminal() -> (File, File) {
    let mut size = libc::winsize {
        ws_row: 24,
        ws_col: 80,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    let (mut outer, mut inner) = (0, 0);
    let (name, modes) = (std::ptr::null_mut(), std::ptr::null_mut());
    // SAFETY: the pointers are to live values or null, which is allowed; the descriptors are new and nobody else's.
    unsafe {
        let made = libc::openpty(&raw mut outer, &raw mut inner, name, modes, &raw mut size);
        assert_eq!(made, 0, "no terminal");
        (File::from_raw_fd(outer), File::from_raw_fd(inner))
    }
}

impl Terminal {
    fn open(mut command: Command) -> Terminal {
        let (keyboard, inner) = pseudo_terminal();
        let [input, output, mut screen] =
            [&inner, &inner, &keyboard].map(|file| file.try_clone().expect("a copy"));
        command.stdin(input).stdout(output).stderr(inner);
        let shown = Arc::<Mutex<Vec<u8>>>::default();
        let filled = Arc::clone(&shown);
        std::thread::spawn(move || {
            let mut piece = [0; 4096];
            while let Ok(count @ 1..) = screen.read(&mut piece) {
                filled.lock().expect("no panic").extend(&piece[..count]);
            }
        });
        let child = command.spawn().expect("the program starts");
        Terminal {
            child,
            keyboard,
            shown,
        }
    }

    /// Types, and waits for these texts in their order.
    fn expect(&mut self, keys: &str, texts: &[&str]) {
        self.keyboard.write_all(keys.as_bytes()).expect("keys");
        for text in texts {
            eventually(text, || {
                let mut shown = self.shown.lock().expect("no panic");
                let at = shown
                    .windows(text.len())
                    .position(|it| it == text.as_bytes())?;
                shown.drain(..at + text.len());
                Some(())
            });
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if let Ok(shown) = self.shown.lock() {
            println!("last on the screen: {:?}", String::from_utf8_lossy(&shown));
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_person_at_a_terminal() {
    let folder = tempfile::tempdir().expect("a folder");
    let (home, node) = (folder.path(), Node::start(folder.path()));
    let mut command = shell(&node, home);
    command.env("TERM", "xterm").env("PAGER", "sed s/^/paged:/");
    command.env("EDITOR", "echo 'SELECT 6 * 70;' >");
    let mut terminal = Terminal::open(command);
    terminal.expect("", &["phantom> "]);

    // All of it is typed ahead.
    terminal.expect(
        "CREATE TABLE pets (nickname text);\rINSERT INTO pets VALUES ('R' || 'ex');\rSELECT p.ni FROM pe\t p;",
        &["INSERT 0 1"],
    );
    let back_to_the_column = "\x02".repeat(" FROM pets p;".len());
    terminal.expect(&format!("{back_to_the_column}\t\r"), &["Rex", "phantom> "]);

    terminal.expect("\\set n 6 * 9\r\\if no\r", &["phantom@> "]);
    terminal.expect(
        "\\set n 0\r\\endif\rSELECT :n + 1000;\r",
        &["1054", "phantom> "],
    );
    terminal.expect("BEGIN;\r", &["phantom*> "]);
    terminal.expect("SELECT 1 / 0;\r", &["22012", "phantom!> "]);
    terminal.expect("COMMIT;\r", &["ROLLBACK", "phantom> "]);
    terminal.expect(
        "LISTEN news; NOTIFY news, 'hi';\r",
        &["NOTIFY news from session"],
    );
    terminal.expect("SELECT generate_series(1, 50);\r", &["paged:(50 rows)"]);
    terminal.expect("\\e\r\r", &["420"]);

    let sleeps = "DO $$ BEGIN RAISE NOTICE '%', 6 * 111; PERFORM pg_sleep(600); END $$;\r";
    terminal.expect(sleeps, &["666"]);
    let pid = terminal.child.id().to_string();
    let sent = Command::new("kill").args(["-INT", &pid]).status();
    assert!(sent.expect("kill is there").success());
    terminal.expect("", &["57014", "phantom> "]);

    let ends = "SELECT pg_terminate_backend(pg_backend_pid());\r";
    terminal.expect(ends, &["57P01", "You are connected", "phantom> "]);
    terminal.expect("CREATE ROLE ann PASSWORD 'secret';\r\\q\r", &[]);
    let ended = eventually("its end", || terminal.child.try_wait().expect("a child"));
    assert!(ended.success());
    let history = fs::read_to_string(home.join(".phantomdb_history")).expect("a history");
    assert!(history.contains("BEGIN;") && !history.contains("secret"));
}
