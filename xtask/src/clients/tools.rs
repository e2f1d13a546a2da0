//! Tools that read definitions: pg_dump in two versions, pgcli, drizzle-kit and JDBC. And pg_recvlogical.
//!
//! They look at a database with the demo's tables and every kind of object (`definitions.sql`). A dump must come
//! back into the same server, and give the same dump again there; and it must come back into PostgreSQL.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::programs::{all_output, run_quietly, step};
use super::scratch::Scratch;
use super::{Step, is_there, script_steps};
use crate::peer::{
    Peer, Server, cache_folder, postgres_program, readable_by_all, within, workspace_folder,
};

/// The demo's schema, as the server has it.
#[path = "../../../crates/server/src/demo/shop.rs"]
#[expect(dead_code, reason = "only the schema is used here")]
mod shop;

const DATABASE: &str = "tour_tools";
const RESTORED: &str = "tour_tools_restored";
const TOOL_LIMIT: Duration = Duration::from_secs(120);
/// The newest pg_dump that Debian 12 has.
const SYSTEM_POSTGRES: &str = "/usr/lib/postgresql/15/bin";
/// From Debian's libpostgresql-jdbc-java.
const JDBC_DRIVER: &str = "/usr/share/java/postgresql.jar";

pub async fn run(dsn: &str, scratch: &Scratch) -> Result<Vec<Step>> {
    let bin = postgres_program()?.path().to_owned();
    let tools = Tools {
        bin: bin.clone(),
        dsn: dsn.to_owned(),
        folder: TempDir::new_in(cache_folder()?)?,
    };
    let mut steps = vec![step("a database with every kind of object", tools.fill())];
    let mut dumps = Vec::new();
    for (wanted, bin) in [("18", bin), ("15", PathBuf::from(SYSTEM_POSTGRES))] {
        let version = version_of(&bin.join("pg_dump"));
        match version.is_some_and(|version| version.starts_with(wanted)) {
            true => dumps.push((format!("pg_dump {wanted}"), bin)),
            false => println!("  pg_dump {wanted} is not installed: skipped"),
        }
    }
    for (name, bin) in dumps {
        let dump = tools.folder.path().join(name.replace(' ', "-"));
        steps.push(step(
            &format!("{name}: a dump"),
            tools.dump(&bin, DATABASE, &dump),
        ));
        steps.push(step(
            &format!("{name}: it comes back, and gives the same dump"),
            tools.there_and_back(&bin, &dump),
        ));
        steps.push(step(
            &format!("{name}: the same with three jobs"),
            tools.with_jobs(&bin, &dump),
        ));
        steps.push(step(
            &format!("{name}: it comes back into PostgreSQL"),
            restored_by_postgres(&tools, &dump).await,
        ));
    }

    let url = of_database(dsn, DATABASE);
    let scripts = workspace_folder().join("xtask/clients");
    if is_there("python3", &["-m", "venv", "--help"]) {
        let mut pgcli = within(TOOL_LIMIT, scratch.python_with_pgcli()?);
        pgcli.arg(scripts.join("pgcli_tour.py")).arg(&url);
        steps.extend(script_steps(pgcli)?);
    } else {
        println!("  pgcli needs python3-venv, which is not installed: skipped");
    }
    if is_there("npm", &["--version"]) {
        steps.push(step("drizzle-kit: pull", tools.drizzle(scratch, &url)));
    } else {
        println!("  drizzle-kit needs npm, which is not installed: skipped");
    }
    if Path::new(JDBC_DRIVER).exists() && is_there("java", &["-version"]) {
        let mut java = within(TOOL_LIMIT, "java");
        java.args(["-cp", JDBC_DRIVER])
            .arg(scripts.join("Jdbc.java"));
        java.arg(jdbc_url(&url)?);
        steps.extend(script_steps(java)?);
    } else {
        println!("  JDBC is not installed (libpostgresql-jdbc-java): skipped");
    }
    let mut follow = within(TOOL_LIMIT, "bash");
    follow.arg(scripts.join("recvlogical.sh"));
    follow.arg(SYSTEM_POSTGRES).arg(&url);
    steps.extend(script_steps(follow)?);
    steps.push(step("clean up", tools.drop_all()));
    Ok(steps)
}

struct Tools {
    bin: PathBuf,
    dsn: String,
    folder: TempDir,
}

impl Tools {
    /// Runs the statements of the arguments with psql, each by itself.
    fn psql(&self, database: &str, arguments: &[&str]) -> Result<()> {
        run_psql(&self.bin, &of_database(&self.dsn, database), arguments)
    }

    fn fill(&self) -> Result<()> {
        self.drop_all()?;
        self.made(DATABASE)?;
        let mut arguments: Vec<&str> = Vec::new();
        for statement in shop::SCHEMA {
            arguments.extend(["-c", statement]);
        }
        let more = workspace_folder().join("xtask/clients/definitions.sql");
        let more = more.to_string_lossy();
        arguments.extend(["-f", &more]);
        self.psql(DATABASE, &arguments)
    }

    fn made(&self, database: &str) -> Result<()> {
        let create = format!("CREATE DATABASE {database}");
        run_psql(&self.bin, &self.dsn, &["-c", &create])
    }

    fn made_anew(&self, database: &str) -> Result<()> {
        let drop = format!("DROP DATABASE IF EXISTS {database}");
        run_psql(&self.bin, &self.dsn, &["-c", &drop])?;
        self.made(database)
    }

    fn drop_all(&self) -> Result<()> {
        for database in [DATABASE, RESTORED] {
            let drop = format!("DROP DATABASE IF EXISTS {database}");
            run_psql(&self.bin, &self.dsn, &["-c", &drop])?;
        }
        Ok(())
    }

    fn dump(&self, bin: &Path, database: &str, to: &Path) -> Result<()> {
        let mut dump = within(TOOL_LIMIT, bin.join("pg_dump"));
        dump.arg("-d").arg(of_database(&self.dsn, database));
        run_quietly(dump.arg("-f").arg(to)).map(drop)
    }

    fn there_and_back(&self, bin: &Path, dump: &Path) -> Result<()> {
        self.made_anew(RESTORED)?;
        self.psql(RESTORED, &["-f", &dump.to_string_lossy()])?;
        self.compare_restored(bin, dump)
    }

    /// The jobs of pg_dump share a snapshot, and those of pg_restore define things beside each other.
    fn with_jobs(&self, bin: &Path, dump: &Path) -> Result<()> {
        let folder = dump.with_extension("jobs");
        let run = |program: &str, database: &str, before_folder: &[&str]| {
            let mut tool = within(TOOL_LIMIT, bin.join(program));
            tool.args(["-Fd", "-j3", "-d", &of_database(&self.dsn, database)]);
            run_quietly(tool.args(before_folder).arg(&folder))
        };
        run("pg_dump", DATABASE, &["-f"])?;
        self.made_anew(RESTORED)?;
        run("pg_restore", RESTORED, &["--exit-on-error"])?;
        self.compare_restored(bin, dump)
    }

    fn compare_restored(&self, bin: &Path, dump: &Path) -> Result<()> {
        let again = dump.with_extension("again");
        self.dump(bin, RESTORED, &again)?;
        let (first, second) = (statements(dump)?, statements(&again)?);
        let differing = first.iter().zip(&second).find(|(a, b)| a != b);
        ensure!(
            first == second,
            "the second dump differs: {differing:?}, {} and {} lines",
            first.len(),
            second.len()
        );
        Ok(())
    }

    fn drizzle(&self, scratch: &Scratch, url: &str) -> Result<()> {
        let folder = scratch.folder_with_drizzle()?;
        let out = self.folder.path().join("drizzle");
        let mut pull = within(TOOL_LIMIT, "npx");
        pull.current_dir(&folder).stdin(Stdio::null());
        pull.args(["drizzle-kit", "pull", "--dialect=postgresql"]);
        pull.arg(format!("--url={url}"));
        pull.arg(format!("--out={}", out.display()));
        let output = pull.output().context("cannot run npx")?;
        let said = all_output(&output);
        ensure!(output.status.success(), "{said}");
        let schema = fs::read_to_string(out.join("schema.ts"));
        let schema = schema.with_context(|| format!("no schema: {said}"))?;
        for expected in ["orders", "orderItems", "foreignKey"] {
            ensure!(schema.contains(expected), "{expected} is not in: {schema}");
        }
        Ok(())
    }
}

/// Into a PostgreSQL of its own.
async fn restored_by_postgres(tools: &Tools, dump: &Path) -> Result<()> {
    let folder = TempDir::new_in(cache_folder()?)?;
    readable_by_all(folder.path())?;
    let program = Peer::Postgres.program(None)?;
    let server = Server::start(&program, &folder.path().join("data")).await?;
    let owner = "CREATE ROLE phantom SUPERUSER";
    run_psql(&tools.bin, &server.dsn(), &["-c", owner])?;
    run_psql(&tools.bin, &server.dsn(), &["-f", &dump.to_string_lossy()])
}

/// `18.1` for a program that says `pg_dump (PostgreSQL) 18.1`.
fn version_of(program: &Path) -> Option<String> {
    let said = Command::new(program).arg("--version").output().ok()?;
    let said = String::from_utf8(said.stdout).ok()?;
    said.split_whitespace().nth(2).map(str::to_owned)
}

fn run_psql(bin: &Path, dsn: &str, arguments: &[&str]) -> Result<()> {
    let mut psql: Command = within(TOOL_LIMIT, bin.join("psql"));
    psql.args(["-X", "-q", "-v", "ON_ERROR_STOP=1", "-d", dsn]);
    run_quietly(psql.args(arguments)).map(drop)
}

/// A dump without what differs each time: comments, and the key of `\restrict`.
fn statements(dump: &Path) -> Result<Vec<String>> {
    let text = fs::read_to_string(dump)?;
    let lines = text.lines().filter(|line| {
        let changing = ["--", "\\restrict", "\\unrestrict"];
        !line.is_empty() && !changing.iter().any(|start| line.starts_with(start))
    });
    Ok(lines.map(str::to_owned).collect())
}

/// The same address with another database; DSNs are URLs here.
fn of_database(dsn: &str, database: &str) -> String {
    let (address, options) = dsn
        .split_once('?')
        .map_or((dsn, None), |(a, o)| (a, Some(o)));
    let server = match address.split_once("://") {
        Some((scheme, rest)) => format!("{scheme}://{}", rest.split('/').next().unwrap_or(rest)),
        None => address.to_owned(),
    };
    match options {
        Some(options) => format!("{server}/{database}?{options}"),
        None => format!("{server}/{database}"),
    }
}

/// `postgres://user@host:port/database` as JDBC writes it.
fn jdbc_url(dsn: &str) -> Result<String> {
    let (_, rest) = dsn.split_once("://").context("the DSN is no URL")?;
    let (user, place) = rest.split_once('@').context("the DSN has no user")?;
    let user = user.split(':').next().unwrap_or(user);
    Ok(format!("jdbc:postgresql://{place}?user={user}"))
}
