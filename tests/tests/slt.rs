//! Runs `slt/*.slt`, each on a fresh store in memory, through the session that the wire layer uses: once on one shard,
//! once with the rows of every table, and each of its indexes, in a shard of their own, once with next to no memory for writes, once
//! with parameters for literals, and once in DataFusion. The second and third take a share of the files ([`sim::share_of`]), and all but the first
//! leave some slow ones to long runs; `SLT=name` runs one file in all five.
//! `SLT_LOCALE=en_US` gives the database that locale: then only answers in the order of texts, and plans of LIKE, should differ.

use bytes::Bytes;
use futures::future::BoxFuture;
use sql::instance::{Instance, InstanceOptions, StartupParams};
use sql::response::{Response, ResultColumn};
use sql::session::Session;
use sqllogictest::{AsyncDB, DBOutput, DefaultColumnType, Runner};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use types::{Datum, Error, Row, key};

type Answer = Result<DBOutput<DefaultColumnType>, Error>;

pub struct Client {
    session: Session,
    lifts_literals: bool,
}

impl Client {
    pub async fn new(instance: &Arc<Instance>) -> Result<Client, Error> {
        let user = "phantom".to_string();
        let parameters = StartupParams {
            user,
            ..StartupParams::default()
        };
        let session = instance.connect(parameters).await?;
        Ok(Client::of(session))
    }

    fn of(session: Session) -> Client {
        Client {
            session,
            lifts_literals: false,
        }
    }

    async fn answer(&mut self, sql: &str) -> Answer {
        if self.lifts_literals {
            self.session.assume_shape_has_run(sql).await;
        }
        let mut query = self.session.simple(sql);
        let mut output = DBOutput::StatementComplete(0);
        while let Some(response) = self.session.next_simple(&mut query).await {
            output = match response? {
                Response::Rows { set, .. } => {
                    let columns = Arc::clone(&set.columns);
                    let rows = match set.collect().await {
                        Ok(rows) => rows,
                        Err(error) => {
                            self.session.fail();
                            return Err(error);
                        }
                    };
                    DBOutput::Rows {
                        types: vec![DefaultColumnType::Text; columns.len()],
                        rows: rows.iter().map(|row| self.show(&columns, row)).collect(),
                    }
                }
                Response::Complete(tag) => {
                    let count = tag.rsplit(' ').next().and_then(|n| n.parse().ok());
                    DBOutput::StatementComplete(count.unwrap_or(0))
                }
                _ => DBOutput::StatementComplete(0),
            };
        }
        Ok(output)
    }

    fn show(&self, columns: &[ResultColumn], row: &Row) -> Vec<String> {
        let context = self.session.format_context();
        let cells = row.iter().zip(columns);
        cells
            .map(|(datum, column)| match datum {
                Datum::Null => "NULL".to_string(),
                value => match value.to_text(&column.sql_type, context) {
                    text if text.is_empty() => "(empty)".to_string(),
                    text => text,
                },
            })
            .collect()
    }
}

impl AsyncDB for Client {
    type Error = Error;
    type ColumnType = DefaultColumnType;

    // Written out, for the reason in `sql::query::async_methods`.
    fn run<'c: 'all, 's: 'all, 'all>(&'c mut self, sql: &'s str) -> BoxFuture<'all, Answer> {
        fn boxed<'a>(client: &'a mut Client, sql: &'a str) -> BoxFuture<'a, Answer> {
            Box::pin(client.answer(sql))
        }
        boxed(self, sql)
    }

    fn shutdown<'c: 'all, 'all>(&'c mut self) -> BoxFuture<'all, ()> {
        Box::pin(async {})
    }

    fn error_sql_state(error: &Error) -> Option<String> {
        Some(error.state.as_str().to_string())
    }
}

/// Replaces the database `phantom`, which must have no sessions.
pub async fn with_locale(instance: &Arc<Instance>, locale: &str) -> Result<(), Error> {
    let parameters = StartupParams {
        user: "phantom".into(),
        database: "template1".into(),
        ..StartupParams::default()
    };
    let session = instance.connect(parameters).await?;
    let mut client = Client::of(session);
    client.answer("DROP DATABASE phantom").await?;
    let create = format!("CREATE DATABASE phantom LOCALE '{locale}'");
    client.answer(&create).await.map(drop)
}

/// A file that takes longer is named, for the search for what makes the tests slow.
const SLOW_FILE: Duration = Duration::from_secs(10);

/// Tables and indexes that get shards of their own: as many as most files make.
const SPLIT_TABLES: u32 = 24;
const SPLIT_INDEXES: u16 = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn features() {
    run_files(Layout::OneShard).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn features_over_many_shards() {
    run_files(Layout::ManyShards).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn features_when_transactions_spill() {
    run_files(Layout::Spilling).await;
}

/// Applications repeat their statements, and from the second of a shape on the plan has parameters. Scripts seldom do.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn features_with_lifted_literals() {
    run_files(Layout::Lifted).await;
}

/// These tables are small, so that the others leave little to it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn features_in_datafusion() {
    run_files(Layout::DataFusion).await;
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Layout {
    OneShard,
    ManyShards,
    Spilling,
    Lifted,
    DataFusion,
}

impl Layout {
    /// By a file's name, so that new files change nothing for others. Those about large amounts always spill.
    fn takes(self, file: &Path) -> bool {
        let name = file.file_name().unwrap_or_default().as_encoded_bytes();
        if self.slow_files().iter().any(|it| file.ends_with(it)) {
            return sim::is_long_run();
        }
        let lot = name.iter().map(|it| u64::from(*it)).sum::<u64>() + self as u64;
        match self {
            Layout::OneShard => true,
            Layout::Lifted | Layout::DataFusion => lot.is_multiple_of(2) || sim::is_long_run(),
            Layout::Spilling if name.starts_with(b"large_") => true,
            Layout::ManyShards | Layout::Spilling => lot % 4 < sim::share_of(4),
        }
    }

    /// Files that take ten seconds or more, and that it changes little: only long runs have them.
    fn slow_files(self) -> &'static [&'static str] {
        match self {
            Layout::OneShard => &[],
            Layout::ManyShards => &["large_operands.slt", "vector_indexes.slt"],
            Layout::Spilling => &["joins_of_pairs.slt", "large_operands.slt"],
            Layout::Lifted => &[
                "acting_calls.slt",
                "aggregates_over_windows.slt",
                "inverted_indexes.slt",
                "joins_of_pairs.slt",
                "joins_on_disk.slt",
                "large_operands.slt",
                "large_rewrites.slt",
                "large_tables.slt",
            ],
            Layout::DataFusion => &["admission.slt", "catalog_renewal.slt", "vector_indexes.slt"],
        }
    }

    /// Files that take ten seconds or more, and whose subject it does not change.
    fn left_out(self) -> &'static [&'static str] {
        match self {
            Layout::OneShard => &[],
            Layout::ManyShards | Layout::Spilling | Layout::Lifted => {
                &["admission.slt", "catalog_renewal.slt"]
            }
            // Builds of indexes, indexes that only the row executor reads, and the choice of executor.
            Layout::DataFusion => &[
                "joins_of_pairs.slt",
                "inverted_indexes.slt",
                "large_rewrites.slt",
                "large_tables.slt",
            ],
        }
    }
}

async fn run_files(layout: Layout) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("slt");
    let only = std::env::var("SLT").ok();
    let mut files: Vec<PathBuf> = std::fs::read_dir(&folder)
        .expect("the slt folder is part of the repository")
        .map(|entry| entry.expect("a readable folder").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "slt"))
        .filter(|path| {
            only.as_ref()
                .is_none_or(|name| path.ends_with(format!("{name}.slt")))
        })
        .collect();
    files.sort();
    assert!(!files.is_empty(), "no .slt file is selected");
    files.retain(|path| !layout.left_out().iter().any(|name| path.ends_with(name)));
    files.retain(|path| only.is_some() || layout.takes(path));
    let mut failures = Vec::new();
    for file in files {
        let began = Instant::now();
        if let Err(failure) = run_file(&file, layout).await {
            failures.push(format!("{}: {failure}", file.display()));
        }
        if began.elapsed() > SLOW_FILE {
            eprintln!(
                "{layout:?}: {} took {:.0?}",
                file.display(),
                began.elapsed()
            );
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

async fn run_file(file: &Path, layout: Layout) -> Result<(), String> {
    let store = node::testing::memory_store().map_err(|error| error.to_string())?;
    let has_regions = file.ends_with("table_locality.slt");
    let options = InstanceOptions {
        region: has_regions.then(|| "us".into()),
        ..InstanceOptions::default()
    };
    let mut limits = options.transaction_limits();
    if layout == Layout::Spilling {
        // Scripts of thousands of rows would have as many segments.
        limits.spill_bytes =
            if file.ends_with("large_tables.slt") || file.ends_with("large_rewrites.slt") {
                64 << 10
            } else {
                2 << 10
            };
    }
    let coordinator = store.coordinator(limits);
    let instance = Instance::open(coordinator, node::testing::real_env(), options)
        .await
        .map_err(|error| error.to_string())?;
    if has_regions {
        instance
            .cluster
            .get_or_init(|| Arc::new(crate::locality::Nodes));
    }
    let own_locale = file
        .ends_with("database_locale.slt")
        .then(|| "en_US.UTF-8".into());
    if let Some(locale) = own_locale.or(std::env::var("SLT_LOCALE").ok()) {
        with_locale(&instance, &locale)
            .await
            .map_err(|error| error.to_string())?;
    }
    if layout == Layout::ManyShards {
        // Idle shards cost more time than the statements of a file that makes few tables.
        let text = std::fs::read_to_string(file).map_err(|error| error.to_string())?;
        let made = ["CREATE ", "ALTER TABLE ", "TRUNCATE ", "REFRESH "]
            .map(|it| text.matches(it).count() as u32);
        let tables =
            (0..SPLIT_TABLES.min(made.iter().sum())).map(|table| key::FIRST_USER_TABLE_ID + table);
        for (table, index) in tables.flat_map(|table| (1..=SPLIT_INDEXES).map(move |i| (table, i)))
        {
            let at = Bytes::copy_from_slice(&key::index_prefix(table, index));
            let split = store.split_at(at, "a test").await;
            split.map_err(|error| error.to_string())?;
        }
    }
    let mut runner = Runner::new(|| {
        let instance = Arc::clone(&instance);
        async move {
            let mut client = Client::new(&instance).await?;
            client.lifts_literals = layout == Layout::Lifted;
            if layout == Layout::DataFusion {
                client.run("SET phantom.executor = 'datafusion'").await?;
            }
            Ok(client)
        }
    });
    runner.add_label("phantomdb");
    // A failure does not end the file: one run shows all that differs.
    let mut failures = Vec::new();
    match sqllogictest::parse_file::<DefaultColumnType>(file) {
        Ok(records) => {
            for record in records {
                if let Err(failure) = runner.run_async(record).await {
                    failures.push(failure.to_string());
                }
            }
        }
        Err(error) => failures.push(error.to_string()),
    }
    drop(runner);
    store.shutdown().await;
    if failures.is_empty() {
        Ok(())
    } else {
        Err(failures.join("\n"))
    }
}
