//! Loops and calls in PL/pgSQL, what triggers add to an UPDATE, the way of a notification, and reflection of many tables.

use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, anyhow, ensure};

use super::result::median;
use crate::clients::Scratch;
use crate::peer::{Server, Session, connect, describe, workspace_folder};

pub const DEFINITIONS: &str = include_str!("routines.sql");
/// A figure is the median of so many runs, after one that makes the plans. Differences of two times need many.
const RUNS: usize = 15;

/// Each is measured in milliseconds.
#[derive(Clone, Copy, Debug)]
pub enum Load {
    Statement(&'static str),
    /// How much longer an UPDATE of all rows takes in this table than in its twin without triggers, which is updated as often.
    Trigger(&'static str),
    /// A task of `clients/language_bench.py`.
    Script(&'static str),
}

pub const LOADS: [(&str, Load); 15] = [
    (
        "PL/pgSQL, integers",
        Load::Statement("SELECT integers(1000000)"),
    ),
    (
        "PL/pgSQL, other types",
        Load::Statement("SELECT mixed(200000)"),
    ),
    ("PL/pgSQL, arrays", Load::Statement("SELECT arrays(100000)")),
    ("PL/pgSQL, over rows", Load::Statement("SELECT over_rows()")),
    (
        "PL/pgSQL, lookups",
        Load::Statement("SELECT lookups(20000)"),
    ),
    (
        "PL/pgSQL, calls in a loop",
        Load::Statement("SELECT calls(100000)"),
    ),
    (
        "PL/pgSQL, recursion",
        Load::Statement("SELECT fibonacci(22)"),
    ),
    (
        "PL/pgSQL, calls in a query",
        Load::Statement("SELECT sum(small(i)) FROM generate_series(1, 100000) i"),
    ),
    (
        "triggers, none",
        Load::Statement("UPDATE plain SET n = n + 1"),
    ),
    ("triggers, BEFORE adds", Load::Trigger("stamped")),
    ("triggers, AFTER with INSERT adds", Load::Trigger("audited")),
    ("triggers, AFTER with jsonb adds", Load::Trigger("copied")),
    ("LISTEN, round trip", Load::Script("listen")),
    ("reflection, 1,000 tables at once", Load::Script("all")),
    ("reflection, one by one", Load::Script("each")),
];

impl Load {
    /// The name of the data that has to be there first.
    pub fn data(self) -> &'static str {
        match self {
            Load::Script("all" | "each") => "reflection",
            _ => "routines",
        }
    }

    /// What it runs, unless a script does.
    pub fn statement(self) -> Option<String> {
        match self {
            Load::Statement(sql) => Some(sql.to_owned()),
            Load::Trigger(table) => Some(update(table)),
            Load::Script(_) => None,
        }
    }

    pub async fn prepare(self, server: &Server) -> Result<()> {
        match self.data() {
            "reflection" => script(server, "prepare").map(drop),
            _ => time(&connect(&server.dsn()).await?, DEFINITIONS)
                .await
                .map(drop),
        }
    }

    pub async fn measure(self, server: &Server) -> Result<f64> {
        let session = connect(&server.dsn()).await?;
        let mut times = Vec::new();
        for run in 0..=RUNS {
            times.push(match self {
                Load::Statement(sql) => time(&session, sql).await?,
                Load::Trigger(table) => {
                    let both = [update(table), update(&format!("{table}_twin"))];
                    let mut took = [0.0; 2];
                    // In turns, since a commit leaves work in the background that the next statement feels.
                    for at in [run % 2, 1 - run % 2] {
                        took[at] = time(&session, &both[at]).await?;
                    }
                    took[0] - took[1]
                }
                Load::Script(task) => return script(server, task),
            });
        }
        // A difference may be less than its noise.
        Ok(median(&times[1..]).context("no sample")?.max(1.0))
    }
}

fn update(table: &str) -> String {
    format!("UPDATE {table} SET n = n + 1")
}

async fn time(session: &Session, sql: &str) -> Result<f64> {
    let began = Instant::now();
    let done = session.batch_execute(sql).await;
    done.map_err(|error| anyhow!(describe(&error)))?;
    Ok(began.elapsed().as_secs_f64() * 1000.0)
}

fn script(server: &Server, task: &str) -> Result<f64> {
    let output = Command::new(Scratch::open(true)?.python_with_mappers()?)
        .arg(workspace_folder().join("xtask/clients/language_bench.py"))
        .args([task, &server.dsn()])
        .output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?.trim().parse()?)
}
