//! Indexes that search, and pruned partitions, beside PostgreSQL with pgvector.
//!
//! Both servers get the same rows and the same questions, from one client that waits for each answer. Answers must be equal; for
//! the approximate search of vectors the *recall* is told: the share of the ten nearest rows that were found.

mod data;

use std::error::Error;
use std::path::PathBuf;
use std::pin::pin;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use bytes::{Bytes, BytesMut};
use futures::SinkExt;
use tokio_postgres::types::{Format, IsNull, ToSql, Type, to_sql_checked};

use super::plan::{Target as Goal, Unit};
use super::result::{Measured, Side, table};
use crate::peer::{Peer, Session, Shape, Target, connect, describe, sqlstate};
use crate::{progress, report};
use data::{DIMENSIONS, Data};

const LOOKUPS: Goal = Goal::Ratio {
    floor: 1.0,
    goal: 1.5,
};
const BUILDS: Goal = Goal::Ratio {
    floor: 0.8,
    goal: 1.0,
};
const LEAST_RECALL: f64 = 0.95;
/// A lookup among so many partitions may take so many times as long as in one.
const PARTITIONS: usize = 1000;
const MOST_SLOWDOWN: f64 = 1.1;
const ROWS_OF_A_PARTITION: usize = 100;
/// Different parameters of each query. Each vector costs an exact search.
const QUESTIONS: usize = 500;
const VECTOR_QUESTIONS: usize = 50;
/// Each query is asked so often for so long, on the servers in turn.
const ROUNDS: usize = 3;
const ROUND: Duration = Duration::from_secs(1);
/// Rows of one COPY.
const PIECE_ROWS: usize = 10_000;
const COPY_TRIES: u32 = 5;

/// An index on the documents, and a condition that it serves.
struct Search {
    name: &'static str,
    index: &'static str,
    condition: &'static str,
    question: fn(&mut Data) -> String,
}

const SEARCHES: [Search; 3] = [
    Search {
        name: "containment",
        index: "data",
        condition: "data @> $1",
        question: Data::part_of_a_document,
    },
    Search {
        name: "full text",
        index: "to_tsvector('english', body)",
        condition: "to_tsvector('english', body) @@ plainto_tsquery('english', $1)",
        question: Data::two_words,
    },
    Search {
        name: "trigrams",
        index: "name gin_trgm_ops",
        condition: "name LIKE $1",
        question: Data::pattern,
    },
];

#[derive(clap::Args)]
#[command(after_help = "Examples:\n  cargo xtask bench search\n  \
    cargo xtask bench search --rows 100000 --vectors 0 --nodes 3 --shard-max-bytes 8MiB\n\n\
    Writes search.md and search.svg into the folder bench of cargo's target folder.")]
pub struct Args {
    /// Documents for the inverted indexes; 0 leaves them out.
    #[arg(long, default_value_t = 1_000_000)]
    rows: usize,
    /// Vectors of 384 dimensions; 0 leaves them out.
    #[arg(long, default_value_t = 200_000)]
    vectors: usize,
    /// A PhantomDB program to start instead of this workspace's release build.
    #[arg(long)]
    binary: Option<PathBuf>,
    #[command(flatten)]
    shape: Shape,
}

/// What each question found: the keys of rows.
type Answers = Vec<Vec<i64>>;

struct Run {
    /// In the order of [`Side::BOTH`].
    sessions: [Session; 2],
    data: Data,
    measured: Vec<Measured>,
    facts: Vec<String>,
    holds: bool,
}

/// Measures; true if the answers are right and all figures reach their floors.
pub async fn run(args: Args) -> Result<bool> {
    let postgres = Target::start(Peer::Postgres, None, &Shape::ONE).await?;
    let phantom = Target::start(Peer::Phantom, args.binary, &args.shape).await?;
    let mut run = Run {
        sessions: [
            connect(postgres.dsn()).await?,
            connect(phantom.dsn()).await?,
        ],
        data: Data::new(),
        measured: Vec::new(),
        facts: Vec::new(),
        holds: true,
    };
    // With its default, pgvector builds its graph on disk, many times slower.
    run.on_both("SET maintenance_work_mem = '1GB'").await?;
    run.partitions().await?;
    if args.rows > 0 {
        run.documents(args.rows).await?;
    }
    if args.vectors > 0 {
        run.vectors(args.vectors).await?;
    }
    let title = "Searches beside PostgreSQL";
    let facts: String = run.facts.iter().map(|it| format!("- {it}\n")).collect();
    let page = format!("# {title}\n\n{}\n\n{facts}", table(&run.measured));
    let chart = super::chart::svg(title, &run.measured, &run.facts);
    report::publish("search", &page, &chart)?;
    Ok(run.holds && run.measured.iter().all(Measured::reaches_floor))
}

impl Run {
    async fn documents(&mut self, rows: usize) -> Result<()> {
        let create = "CREATE EXTENSION pg_trgm;
            CREATE TABLE documents (id bigint PRIMARY KEY, data jsonb, body text, name text)";
        self.on_both(create).await?;
        self.fill("documents", rows, Data::document).await?;
        for search in SEARCHES {
            let Search { name, index, .. } = search;
            let create = format!("CREATE INDEX ON documents USING gin ({index})");
            self.build(name, &create).await?;
            self.on_both("ANALYZE documents").await?;
            let query = format!("SELECT id FROM documents WHERE {}", search.condition);
            let questions = self.questions(QUESTIONS, search.question);
            let [theirs, ours] = self.look_up(name, &query, &questions, LOOKUPS).await?;
            let differing = theirs.iter().zip(&ours).filter(|(a, b)| a != b).count();
            let found = theirs.iter().map(Vec::len).sum::<usize>() as f64 / QUESTIONS as f64;
            let fact = format!(
                "{name} in {rows} rows: {found:.1} rows an answer, {differing} answers differ"
            );
            self.tell(fact, differing == 0);
        }
        Ok(())
    }

    async fn vectors(&mut self, rows: usize) -> Result<()> {
        let create = format!(
            "CREATE EXTENSION vector; CREATE TABLE items (id bigint PRIMARY KEY, v vector({DIMENSIONS}))"
        );
        self.on_both(&create).await?;
        self.fill("items", rows, Data::vector).await?;
        let query = "SELECT id FROM items ORDER BY v <-> $1 LIMIT 10";
        let questions = self.questions(VECTOR_QUESTIONS, Data::vector);
        let exact = ask(&self.sessions[0], query, &questions).await?;
        let create = "CREATE INDEX ON items USING hnsw (v vector_l2_ops)";
        self.build("vectors", create).await?;
        let answers = self.look_up("vectors", query, &questions, LOOKUPS).await?;
        let [theirs, ours] = answers.map(|found| recall(&found, &exact));
        let fact = format!("recall in {rows} vectors: {ours:.3}, and {theirs:.3} with pgvector");
        self.tell(fact, ours >= LEAST_RECALL);
        Ok(())
    }

    async fn partitions(&mut self) -> Result<()> {
        let rows = PARTITIONS * ROWS_OF_A_PARTITION;
        let mut rates = Vec::new();
        for count in [1, PARTITIONS] {
            let table = format!("parted_{count}");
            let columns = "(id bigint PRIMARY KEY, note text) PARTITION BY RANGE (id)";
            self.on_both(&format!("CREATE TABLE {table} {columns}"))
                .await?;
            for from in (0..rows).step_by(rows / count) {
                let bounds = format!("FROM ({from}) TO ({})", from + rows / count);
                let create =
                    format!("CREATE TABLE {table}_{from} PARTITION OF {table} FOR VALUES {bounds}");
                self.on_both(&create).await?;
            }
            self.fill(&table, rows, Data::word).await?;
            let query = format!("SELECT id FROM {table} WHERE id = $1");
            let questions = self.questions(10 * PARTITIONS, |data| data.below(rows).to_string());
            let name = format!("key, partitions: {count}");
            let [theirs, ours] = self.look_up(&name, &query, &questions, Goal::None).await?;
            self.holds &= theirs == ours;
            rates.extend(self.measured.last().and_then(|it| it.median(Side::Phantom)));
        }
        let slowdown = rates[0] / rates[1];
        let fact = format!(
            "a lookup among {PARTITIONS} partitions takes {slowdown:.2} times as long as in one"
        );
        self.tell(fact, slowdown <= MOST_SLOWDOWN);
        Ok(())
    }

    fn tell(&mut self, fact: String, holds: bool) {
        println!("{fact}");
        self.facts.push(fact);
        self.holds &= holds;
    }

    fn questions(&mut self, count: usize, make: impl Fn(&mut Data) -> String) -> Vec<String> {
        (0..count).map(|_| make(&mut self.data)).collect()
    }

    async fn on_both(&self, statements: &str) -> Result<()> {
        for session in &self.sessions {
            let done = session.batch_execute(statements).await;
            done.map_err(failed(statements))?;
        }
        Ok(())
    }

    /// `columns` makes those behind the key, as COPY takes them.
    async fn fill(
        &mut self,
        table: &str,
        rows: usize,
        columns: fn(&mut Data) -> String,
    ) -> Result<()> {
        let copy = format!("COPY {table} FROM STDIN");
        let bar = progress::bar(rows as u64, table);
        for first in (0..rows).step_by(PIECE_ROWS) {
            let ids = first..rows.min(first + PIECE_ROWS);
            bar.inc(ids.len() as u64);
            let lines = ids.map(|id| format!("{id}\t{}\n", columns(&mut self.data)));
            let lines = Bytes::from(lines.collect::<String>());
            for session in &self.sessions {
                copy_in(session, &copy, &lines)
                    .await
                    .map_err(failed(&copy))?;
            }
        }
        bar.finish_and_clear();
        self.on_both(&format!("VACUUM ANALYZE {table}")).await
    }

    async fn build(&mut self, name: &str, create: &str) -> Result<()> {
        let name = format!("{name}, build");
        let mut result = Measured::against(Side::Postgres, &name, Unit::Seconds, BUILDS);
        for (side, session) in Side::BOTH.into_iter().zip(&self.sessions) {
            let began = Instant::now();
            let built = session.batch_execute(create).await;
            built.map_err(failed(create))?;
            let shown = result.add(side, Ok(began.elapsed().as_secs_f64().into()));
            println!("{name} {:<10} {shown}", side.name());
        }
        self.measured.push(result);
        Ok(())
    }

    /// Gives the answers of both servers, and then measures.
    async fn look_up(
        &mut self,
        name: &str,
        query: &str,
        questions: &[String],
        goal: Goal,
    ) -> Result<[Answers; 2]> {
        let answers = [
            ask(&self.sessions[0], query, questions).await?,
            ask(&self.sessions[1], query, questions).await?,
        ];
        let mut result = Measured::against(Side::Postgres, name, Unit::PerSecond, goal);
        for _ in 0..ROUNDS {
            for (side, session) in Side::BOTH.into_iter().zip(&self.sessions) {
                let (began, mut asked) = (Instant::now(), 0);
                while began.elapsed() < ROUND {
                    asked += ask(session, query, questions).await?.len();
                }
                let rate = asked as f64 / began.elapsed().as_secs_f64();
                let shown = result.add(side, Ok(rate.into()));
                println!("{name} {:<10} {shown}", side.name());
            }
        }
        self.measured.push(result);
        Ok(answers)
    }
}

/// A COPY that meets the move of a lease fails with 40001, and is sent again.
async fn copy_in(
    session: &Session,
    copy: &str,
    lines: &Bytes,
) -> Result<u64, tokio_postgres::Error> {
    let once = async || {
        let mut sink = pin!(session.copy_in(copy).await?);
        sink.send(lines.clone()).await?;
        sink.finish().await
    };
    for _ in 1..COPY_TRIES {
        match once().await {
            Err(error) if sqlstate(&error) == Some("40001") => {}
            outcome => return outcome,
        }
    }
    once().await
}

async fn ask(session: &Session, query: &str, questions: &[String]) -> Result<Answers> {
    let statement = session.prepare(query).await.map_err(failed(query))?;
    let mut answers = Vec::new();
    for question in questions {
        let rows = session.query(&statement, &[&AsText(question)]).await;
        let rows = rows.map_err(failed(query))?;
        let mut ids: Vec<i64> = rows.iter().map(|row| row.get(0)).collect();
        ids.sort_unstable();
        answers.push(ids);
    }
    Ok(answers)
}

fn recall(found: &Answers, exact: &Answers) -> f64 {
    let pairs = found.iter().zip(exact);
    let hits = pairs.map(|(found, exact)| found.iter().filter(|id| exact.contains(id)).count());
    hits.sum::<usize>() as f64 / exact.iter().map(Vec::len).sum::<usize>() as f64
}

fn failed(statement: &str) -> impl Fn(tokio_postgres::Error) -> anyhow::Error {
    move |error| anyhow!("{}: {statement}", describe(&error))
}

/// A parameter of any type, in its text form.
#[derive(Debug)]
struct AsText<'t>(&'t str);

impl ToSql for AsText<'_> {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        out.extend_from_slice(self.0.as_bytes());
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        Format::Text
    }

    to_sql_checked!();
}
