//! Runs the `.slt` files of `tests/slt` against a server, over the wire.
//!
//! The files state what PostgreSQL answers, so PostgreSQL itself is the default peer: a file that fails
//! there is wrong. Each file has a fresh database. Text is shown as the test of the same files shows it:
//! `NULL`, `(empty)`, else the value's own text. Lines for one server alone carry
//! `skipif`/`onlyif` with the label `postgres` or `phantomdb`; those that count a single node's exchanges `skipif cluster`.
//!
//! The runner's crate is behind the feature `slt`; without it this task calls cargo once more with it.

use std::path::PathBuf;

use anyhow::Result;

use crate::peer::{Peer, Shape};

#[derive(clap::Args)]
#[command(after_help = "Examples:\n  cargo xtask slt\n  \
    cargo xtask slt --file joins\n  \
    cargo xtask slt --peer phantom --nodes 3 --shard-max-bytes 8MiB\n  \
    cargo xtask slt --peer phantom --binary target/release/phantomdb")]
pub struct Args {
    /// The server that runs the files.
    #[arg(long, value_enum, default_value_t = Peer::Postgres)]
    peer: Peer,
    /// One file only, by its name without the ending.
    #[arg(long)]
    file: Option<String>,
    /// A PhantomDB binary instead of this workspace's release build.
    #[arg(long)]
    binary: Option<PathBuf>,
    #[command(flatten)]
    shape: Shape,
}

#[cfg(not(feature = "slt"))]
pub async fn run(_: Args) -> Result<bool> {
    crate::again::built_with(&["--features", "slt"])
}

#[cfg(feature = "slt")]
pub async fn run(args: Args) -> Result<bool> {
    over_the_wire::run(args).await
}

#[cfg(feature = "slt")]
mod over_the_wire {
    use std::path::Path;

    use anyhow::{Context, Result, ensure};
    use sqllogictest::{AsyncDB, DBOutput, DefaultColumnType, Runner};
    use tokio_postgres::{Error, SimpleQueryMessage};

    use super::Args;
    use crate::peer::{Peer, Session, Target, connect, sqlstate, try_connect, workspace_folder};

    /// Files about what PostgreSQL does not have: pg_cron, table options for shards, and PhantomDB's plans. And one that would change its whole server.
    const OWN_FILES: [&str; 7] = [
        "as_of",
        "cron",
        "large_tables",
        "plans",
        "sharding",
        "system_settings",
        "table_locality",
    ];
    /// They count on the first ids of sagas, which a new database does not bring back.
    const FILES_WITH_OWN_SERVER: [&str; 2] = ["saga_workers", "sagas"];
    /// It needs thirteen nodes in five regions, which the node of `cargo test` is told that it has.
    const FILE_OF_REGIONS: &str = "table_locality";

    pub async fn run(args: Args) -> Result<bool> {
        let folder = workspace_folder().join("tests/slt");
        let mut files = Vec::new();
        for entry in std::fs::read_dir(&folder).context("no folder tests/slt")? {
            let path = entry?.path();
            let name = path.file_stem().map(|stem| stem.to_string_lossy());
            let is_own = name.as_deref().is_some_and(|it| OWN_FILES.contains(&it));
            let chosen = match args.file {
                None => !(is_own && matches!(args.peer, Peer::Postgres)),
                Some(_) => name.as_deref() == args.file.as_deref(),
            };
            if chosen && path.extension().is_some_and(|extension| extension == "slt") {
                files.push(path);
            }
        }
        ensure!(!files.is_empty(), "no .slt file is selected");
        files.sort();
        let start = || Target::start(args.peer, args.binary.clone(), &args.shape);
        let server = start().await?;
        let mut good = true;
        for file in &files {
            let name = file.file_stem().unwrap_or_default().to_string_lossy();
            if name == FILE_OF_REGIONS {
                println!("{name}: skipped, as it needs regions; `cargo test` runs it");
                continue;
            }
            let own = match args.peer {
                Peer::Phantom if FILES_WITH_OWN_SERVER.contains(&&*name) => Some(start().await?),
                _ => None,
            };
            let failures = run_file(own.as_ref().unwrap_or(&server), &args, file).await?;
            println!(
                "{name}: {}",
                if failures.is_empty() { "ok" } else { "FAILED" }
            );
            for failure in &failures {
                println!("{failure}\n");
            }
            good &= failures.is_empty();
        }
        Ok(good)
    }

    async fn run_file(server: &Target, args: &Args, file: &Path) -> Result<Vec<String>> {
        let (address, _) = server
            .dsn()
            .rsplit_once('/')
            .context("no database in the address")?;
        let admin = connect(&format!("{address}/postgres")).await?;
        // The files know their database by this name.
        admin
            .batch_execute("DROP DATABASE IF EXISTS phantom WITH (FORCE)")
            .await?;
        let locale = match file.ends_with("database_locale.slt") {
            true => "TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en-US'",
            false => "",
        };
        admin
            .batch_execute(&format!("CREATE DATABASE phantom {locale}"))
            .await?;
        let dsn = format!("{address}/phantom");
        let mut runner = Runner::new(|| {
            let dsn = dsn.clone();
            async move { Ok(Client(try_connect(&dsn).await.map_err(Failure)?)) }
        });
        runner.add_label(match args.peer {
            Peer::Postgres => "postgres",
            Peer::Phantom => "phantomdb",
        });
        if args.shape.is_cluster() {
            runner.add_label("cluster");
        }
        let mut failures = Vec::new();
        for record in sqllogictest::parse_file::<DefaultColumnType>(file)? {
            if let Err(failure) = runner.run_async(record).await {
                failures.push(failure.to_string());
            }
        }
        Ok(failures)
    }

    /// An error that shows the server's message, which files may ask for.
    #[derive(Debug)]
    struct Failure(Error);

    impl std::fmt::Display for Failure {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str(&crate::peer::describe(&self.0))
        }
    }

    impl std::error::Error for Failure {}

    struct Client(Session);

    #[async_trait::async_trait]
    impl AsyncDB for Client {
        type Error = Failure;
        type ColumnType = DefaultColumnType;

        async fn run(&mut self, sql: &str) -> Result<DBOutput<DefaultColumnType>, Failure> {
            let mut columns = None;
            let mut rows = Vec::new();
            let mut count = 0;
            for message in self.0.simple_query(sql).await.map_err(Failure)? {
                match message {
                    SimpleQueryMessage::RowDescription(described) => {
                        columns = Some(described.len());
                        rows.clear();
                    }
                    SimpleQueryMessage::Row(row) => {
                        let cells = (0..row.len()).map(|index| match row.get(index) {
                            None => "NULL".to_owned(),
                            Some("") => "(empty)".to_owned(),
                            Some(text) => text.to_owned(),
                        });
                        rows.push(cells.collect());
                    }
                    SimpleQueryMessage::CommandComplete(affected) => count = affected,
                    _ => {}
                }
            }
            Ok(match columns {
                Some(columns) => DBOutput::Rows {
                    types: vec![DefaultColumnType::Text; columns],
                    rows,
                },
                None => DBOutput::StatementComplete(count),
            })
        }

        async fn shutdown(&mut self) {}

        fn error_sql_state(error: &Failure) -> Option<String> {
            sqlstate(&error.0).map(str::to_owned)
        }
    }
}
