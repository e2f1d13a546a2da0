//! What single statements take at each gateway, beside the round trips between regions that they cannot do without.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};

use super::{Args, DATABASES, Database, REGIONS, ZONES, execute, region_of};
use crate::cluster::Cluster;
use crate::peer::{Session, describe};
use crate::report;

/// Runs before those that count: the statement is planned, and the gateway learns where to ask.
const WARM_UP: usize = 3;
/// Writes by which the disk is timed.
const SYNCS: usize = 200;
/// A quick statement is timed for at least so long, and so more often than a slow one.
const LEAST_TIME: Duration = Duration::from_millis(200);
/// Between two statements. Without it they are load enough for leases to move, which takes standing leases away for seconds.
const PAUSE: Duration = Duration::from_millis(1);
/// The most that a statement may take within its region, in microseconds. A write may take the disk's time besides.
const NEAR_LIMIT_MICROS: u64 = 2000;

const SCHEMA: &[&str] = &[
    "CREATE TABLE regional (id int PRIMARY KEY, n int NOT NULL)",
    "CREATE TABLE everywhere (id int PRIMARY KEY, n int NOT NULL) WITH (locality = 'global')",
    "CREATE TABLE by_row (id int PRIMARY KEY, n int NOT NULL) WITH (locality = 'regional by row')",
    "CREATE TABLE by_uuid (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), n int NOT NULL) \
     WITH (locality = 'regional by row')",
    "INSERT INTO regional SELECT id, 0 FROM generate_series(0, 9) id",
    "INSERT INTO everywhere SELECT id, 0 FROM generate_series(0, 9) id",
];

/// Of a row that is not read meanwhile.
const BESIDE: &str = "UPDATE everywhere SET n = n + 1 WHERE id = 9";

/// A statement that finds or writes one row. `$1` is the number of the gateway's region, which is also the key of a row there.
struct Case {
    name: &'static str,
    /// What the session runs first.
    setting: &'static str,
    sql: &'static str,
    /// [`BESIDE`] runs all the time in the primary region.
    disturbed: bool,
    /// From how many round trips away the primary region is, and how many a commit takes.
    least: fn(u32, u32) -> u32,
}

impl Case {
    fn writes(&self) -> bool {
        !self.sql.starts_with("SELECT")
    }
}

const READ_REGIONAL: &str = "SELECT n FROM regional WHERE id = $1";
const READ_GLOBAL: &str = "SELECT n FROM everywhere WHERE id = $1";

const CASES: &[Case] = &[
    case("regional: read", READ_REGIONAL, |away, _| away),
    case(
        "regional: update",
        "UPDATE regional SET n = n + 1 WHERE id = $1",
        |away, commit| away + commit,
    ),
    case(
        "by row: read",
        "SELECT n FROM by_row WHERE id = $1",
        |_, _| 0,
    ),
    case(
        "by row: update",
        "UPDATE by_row SET n = n + 1 WHERE id = $1",
        |_, commit| commit,
    ),
    case(
        "by row: insert, random key",
        "INSERT INTO by_uuid (n) VALUES ($1)",
        |_, commit| commit,
    ),
    case(
        "by row: read of another region",
        "SELECT n FROM by_row WHERE id = ($1 + 1) % 3",
        |_, _| 1,
    ),
    case("global: read", READ_GLOBAL, |_, _| 0),
    Case {
        disturbed: true,
        ..case("global: read beside writes", READ_GLOBAL, |_, _| 0)
    },
    // All regions must hear of it.
    case(
        "global: update",
        "UPDATE everywhere SET n = n + 1 WHERE id = $1",
        |away, commit| (away + commit).max(1),
    ),
    Case {
        setting: "SET phantom.read_from = 'nearest'",
        ..case("regional: read, nearest", READ_REGIONAL, |_, _| 0)
    },
    Case {
        setting: "SET phantom.as_of = '-5s'",
        ..case("regional: read, as of -5s", READ_REGIONAL, |_, _| 0)
    },
];

const fn case(name: &'static str, sql: &'static str, least: fn(u32, u32) -> u32) -> Case {
    Case {
        name,
        setting: "",
        sql,
        disturbed: false,
        least,
    }
}

/// Makes the tables, with a row of `by_row` in each region.
pub(super) async fn create(cluster: &Cluster, database: Database) -> Result<()> {
    let session = database.connect(cluster, 1).await?;
    for statement in SCHEMA {
        execute(&session, statement).await?;
    }
    for (id, region) in REGIONS.iter().enumerate() {
        let row =
            format!("INSERT INTO by_row (id, n, phantom_region) VALUES ({id}, 0, '{region}')");
        execute(&session, &row).await?;
    }
    Ok(())
}

/// Prints a table. True if all that needs no other region is within its limit at every gateway.
pub(super) async fn measure(cluster: &Cluster, args: &Args) -> Result<bool> {
    let sync = |writers| sync_micros(cluster.node(1).data(), writers);
    let (alone, shared) = (sync(1)?, sync(ZONES)?);
    let mut misses = Vec::new();
    let mut header = vec!["survives", "statement"];
    header.extend(REGIONS.iter().flat_map(|region| [*region, "least"]));
    let mut table = report::table(&header);
    for database in DATABASES {
        for case in CASES {
            let mut medians = Vec::new();
            for node in cluster.numbers() {
                medians.push(median_micros(cluster, database, node, case, args.samples).await?);
            }
            let mut row = vec![database.survives().to_owned(), case.name.to_owned()];
            for (region, medians) in medians.chunks(ZONES).enumerate() {
                let millis = |share| report::percentile(medians, share) as f64 / 1000.0;
                let trips = (case.least)(u32::from(region > 0), database.survives_region.into());
                row.push(format!("{:.1} to {:.1}", millis(0.0), millis(1.0)));
                row.push((trips * args.round_trip_ms).to_string());
                let disk = if case.writes() { shared } else { 0 };
                if trips == 0 && medians.iter().any(|it| *it >= NEAR_LIMIT_MICROS + disk) {
                    let (survives, region) = (database.survives(), REGIONS[region]);
                    misses.push(format!("\"{}\" ({survives}) in {region}", case.name));
                }
            }
            table.add_row(row);
        }
    }
    println!(
        "Milliseconds, medians at the quickest and the slowest of each region's three gateways; away from a shard's home \
         at least one of them has no replica.\n\"least\" is what the distances alone take, at {} ms a round trip.\n\n{table}\n",
        args.round_trip_ms
    );
    println!(
        "The disk takes {:.1} ms for a synced write, and {:.1} ms where three replicas share it, as here.\n",
        alone as f64 / 1000.0,
        shared as f64 / 1000.0
    );
    for miss in &misses {
        println!("Too slow for a statement within its region: {miss}\n");
    }
    Ok(misses.is_empty())
}

/// The median time of a small synced write beside `folder`, by so many writers at once.
fn sync_micros(folder: &Path, writers: usize) -> Result<u64> {
    let write = |number| {
        let file = File::create(folder.with_extension(format!("probe{number}")))?;
        let times = (0..SYNCS).map(|_| {
            let began = Instant::now();
            file.write_all_at(&[1; 512], 0)?;
            file.sync_data()?;
            anyhow::Ok(began.elapsed().as_micros() as u64)
        });
        times.collect::<Result<Vec<_>>>()
    };
    let micros = std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..writers).map(|number| scope.spawn(move || write(number))));
        let ended = threads.into_iter().map(|thread| thread.join());
        let times = ended.map(|times| times.map_err(|_| anyhow!("a writer has panicked"))?);
        times.collect::<Result<Vec<_>>>()
    })?;
    Ok(report::percentile(&micros.concat(), 0.5))
}

async fn median_micros(
    cluster: &Cluster,
    database: Database,
    node: usize,
    case: &Case,
    samples: usize,
) -> Result<u64> {
    let session = database.connect(cluster, node).await?;
    execute(&session, case.setting).await?;
    if !case.disturbed {
        let began = Instant::now();
        let is_enough = |count| count >= samples && began.elapsed() >= LEAST_TIME;
        return time(&session, node, case, is_enough).await;
    }
    // Reads go on until so many writes have passed, so that they meet every phase of one.
    let writer = database.connect(cluster, 1).await?;
    let writes = tokio::spawn(async move {
        for _ in 0..samples {
            execute(&writer, BESIDE).await?;
        }
        anyhow::Ok(())
    });
    let median = time(&session, node, case, |count| {
        count >= samples && writes.is_finished()
    })
    .await;
    writes.await??;
    median
}

async fn time(
    session: &Session,
    node: usize,
    case: &Case,
    is_enough: impl Fn(usize) -> bool,
) -> Result<u64> {
    let failed = |error| anyhow!("node {node}: {}: {}", describe(&error), case.sql);
    let statement = session.prepare(case.sql).await.map_err(failed)?;
    let key = region_of(node) as i32;
    let mut micros = Vec::new();
    while micros.len() <= WARM_UP || !is_enough(micros.len() - WARM_UP) {
        let began = Instant::now();
        let rows = session.execute(&statement, &[&key]).await.map_err(failed)?;
        micros.push(began.elapsed().as_micros() as u64);
        ensure!(rows == 1, "node {node}: {rows} rows: {}", case.sql);
        tokio::time::sleep(PAUSE).await;
    }
    Ok(report::percentile(&micros[WARM_UP..], 0.5))
}
