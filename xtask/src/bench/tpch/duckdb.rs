//! The same queries in DuckDB, with its defaults and its tables in memory: what an engine made for nothing else takes.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{TABLES, generate, installed, queries, statements};

pub const PACKAGE: &str = "duckdb==2.0.1";

/// Reads its task from its argument, and prints the median seconds of each query after a first run.
const PROGRAM: &str = r#"
import duckdb, json, statistics, sys, time
task = json.loads(sys.argv[1])
database = duckdb.connect()
database.execute("SET enable_progress_bar = false")
for sql in task["load"]:
    database.execute(sql)
def seconds(sql):
    began = time.perf_counter()
    database.execute(sql).fetchall()
    return time.perf_counter() - began
runs = [[seconds(sql) for sql in task["queries"]] for _ in range(task["rounds"] + 1)]
print(json.dumps([statistics.median(times) for times in zip(*runs[1:])]))
"#;

/// Seconds of each query.
pub fn measure(scale: f64, rounds: u32) -> Result<Vec<f64>> {
    let data = generate(scale)?;
    let mut load = statements(include_str!("schema.sql"));
    load.retain(|sql| sql.contains("CREATE TABLE"));
    load.extend(TABLES.map(|table| {
        let file = data.join(format!("{table}.psv"));
        format!(
            "COPY {table} FROM '{}' (DELIMITER '|', HEADER false)",
            file.display()
        )
    }));
    let queries: Vec<String> = queries(scale).into_iter().map(|(_, sql)| sql).collect();
    let task = json!({ "load": load, "queries": queries, "rounds": rounds });
    let output = Command::new(installed("duckdb", PACKAGE)?.join("python"))
        .args(["-c", PROGRAM, &task.to_string()])
        .output()
        .context("cannot run Python")?;
    let complaint = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "DuckDB: {complaint}");
    Ok(serde_json::from_slice(&output.stdout)?)
}
