//! Two clusters write the same rows while their link is cut, in one table for each conflict rule; then the link heals.
//!
//! Clients write all tables side by side, so one cut serves all rules. They note which rows they have written. Afterwards both clusters
//! must soon be equal, with right indexes, unique keys and foreign keys, exact sums, and a conflict for each row that both had changed.

mod link;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use futures::future::{try_join, try_join_all};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tempfile::TempDir;
use tokio_postgres::Client;

use crate::peer::{Peer, Place, Server, cache_folder, connect, sqlstate};
use crate::{progress, report};
use link::Link;

/// From the end of the cut until the clusters are equal.
const MOST_HEALING: Duration = Duration::from_secs(10);
/// When it is given up.
const PATIENCE: Duration = Duration::from_secs(120);
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The table, its rule's name, and the rest of the arguments of `phantom.set_conflict_rule`.
const RULES: [(&str, &str, &str); 8] = [
    ("last_writer", "last writer wins", ""),
    ("first_writer", "first writer wins", ""),
    ("deltas", "delta", ", 'amount'"),
    ("counters", "counter", ", 'amount'"),
    ("sets", "set", ", 'tags'"),
    ("both_kept", "keep both", ""),
    ("decided", "function", ", 'amount', 'larger'"),
    ("dead_letters", "dead letter", ""),
];

#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  cargo xtask conflicts\n  cargo xtask conflicts --cut-seconds 20 --gc-ttl 5s"
)]
pub struct Args {
    /// How long the link is cut.
    #[arg(long, default_value_t = 300)]
    cut_seconds: u64,
    /// Rows of each table.
    #[arg(long, default_value_t = 2000)]
    rows: i32,
    /// How long the clusters keep history; less than the cut, to see that it is not needed.
    #[arg(long)]
    gc_ttl: Option<String>,
    /// A PhantomDB program to start instead of this workspace's release build.
    #[arg(long)]
    binary: Option<PathBuf>,
}

/// What one client has done to its table.
#[derive(Default)]
struct Done {
    writes: u64,
    /// Of the rows that are never deleted.
    added: i64,
    /// The rows whose last write was an update, and to what it has set `word`.
    updated: BTreeMap<i32, String>,
}

/// Plays the cut; true if all is as it must be.
pub async fn run(args: Args) -> Result<bool> {
    let folder = TempDir::new_in(cache_folder()?)?;
    let program = Peer::Phantom.program(args.binary.as_deref())?;
    let (mut servers, mut port) = (Vec::new(), 0);
    for name in ["eu", "us"] {
        let mut place = Place::loopback()?;
        (place.arguments).extend(args.gc_ttl.iter().map(|it| format!("--gc-ttl={it}")));
        servers.push(Server::spawn_at(
            &program,
            &folder.path().join(name),
            &place,
        )?);
        port = place.sql_port;
    }
    try_join_all(servers.iter_mut().map(Server::wait_ready)).await?;
    let dsns = [servers[0].dsn(), servers[1].dsn()];
    let (eu, us) = try_join(connect(&dsns[0]), connect(&dsns[1])).await?;
    let link = Link::to(port).await?;
    set_up([&eu, &us], &link, args.rows).await?;
    wait_until_equal([&eu, &us]).await?;

    link.set_cut(true);
    let cut = Duration::from_secs(args.cut_seconds);
    let clients = RULES.iter().map(|(table, ..)| {
        let client = |side: usize| write(&dsns[side], table, side as i32, args.rows, cut);
        try_join(client(0), client(1))
    });
    let (done, ()) = tokio::join!(try_join_all(clients), progress::wait("cut", cut));
    let done = done?;
    link.set_cut(false);
    let healing = wait_until_equal([&eu, &us]).await?;

    let header = [
        "rule",
        "writes",
        "rows in conflict",
        "accounted for",
        "all conflicts",
        "indexes and keys",
        "sums",
    ];
    let (mut table, mut is_right) = (report::table(&header), healing <= MOST_HEALING);
    for ((name, rule, _), (a, b)) in RULES.iter().zip(&done) {
        let met = BTreeSet::from_iter(a.updated.keys().filter(|id| b.updated.contains_key(id)));
        let sql = format!(
            "SELECT (key ->> 'id')::int, versions::text FROM phantom.conflicts WHERE relation = '{name}'::regclass"
        );
        let conflicts = eu.query(&sql, &[]).await?;
        let has_both = |id: &i32, versions: &str| {
            met.contains(id)
                && [a, b]
                    .iter()
                    .all(|it| versions.contains(&format!("\"{}\"", it.updated[id])))
        };
        let accounted = conflicts
            .iter()
            .filter(|it| has_both(&it.get(0), it.get(1)));
        let accounted = BTreeSet::from_iter(accounted.map(|it| it.get::<_, i32>(0))).len();
        let (flaws, others) = try_join(flaws(&eu, name), flaws(&us, name)).await?;
        let sum = number(
            &us,
            &format!(
                "SELECT sum(amount)::bigint FROM {name} WHERE id <= {}",
                args.rows
            ),
        )
        .await?;
        let is_exact = ["delta", "counter"]
            .contains(rule)
            .then_some(sum == a.added + b.added);
        is_right &= accounted == met.len() && flaws + others == 0 && is_exact != Some(false);
        table.add_row([
            rule.to_string(),
            (a.writes + b.writes).to_string(),
            met.len().to_string(),
            accounted.to_string(),
            conflicts.len().to_string(),
            if flaws + others == 0 {
                "right"
            } else {
                "WRONG"
            }
            .into(),
            is_exact
                .map_or("", |it| if it { "exact" } else { "WRONG" })
                .into(),
        ]);
    }
    println!(
        "{table}\nafter a cut of {cut:?} the clusters were equal in {healing:.1?} (limit {MOST_HEALING:?})"
    );
    servers.iter_mut().try_for_each(Server::stop)?;
    Ok(is_right)
}

/// Rows up to `rows` are only updated. Those above come and go, want the same few addresses, and have children.
async fn set_up(clusters: [&Client; 2], link: &Link, rows: i32) -> Result<()> {
    let mut sql = "CREATE FUNCTION larger(a bigint, b bigint) RETURNS bigint IMMUTABLE RETURN greatest(a, b);".to_owned();
    for (name, rule, rest) in RULES {
        sql += &format!(
            "CREATE TABLE {name} (id int PRIMARY KEY, email int UNIQUE, word text, amount bigint NOT NULL DEFAULT 0, tags int[]);
             CREATE INDEX ON {name} (amount);
             CREATE TABLE {name}_items (id int PRIMARY KEY, parent int REFERENCES {name} ON DELETE CASCADE);
             CREATE INDEX ON {name}_items (parent);
             SELECT phantom.set_conflict_rule('{name}', '{rule}'{rest});"
        );
    }
    try_join_all(clusters.map(|it| it.batch_execute(&sql))).await?;
    for (name, ..) in RULES {
        let insert = format!(
            "INSERT INTO {name} (id, email) SELECT g, -g FROM generate_series(1, {rows}) g"
        );
        clusters[0].batch_execute(&insert).await?;
    }
    let url = format!("postgres://phantom@{}/phantom", link.address);
    let replicate =
        "SELECT phantom.replicate(from => $1, tables => $2, direction => 'both', name => 'us')";
    clusters[0].execute(replicate, &[&url, &tables()]).await?;
    Ok(())
}

fn tables() -> Vec<String> {
    let both = |(name, ..): (&str, &str, &str)| [name.to_owned(), format!("{name}_items")];
    RULES.into_iter().flat_map(both).collect()
}

async fn write(dsn: &str, table: &str, side: i32, rows: i32, time: Duration) -> Result<Done> {
    let (session, began) = (connect(dsn).await?, Instant::now());
    let statements = [
        format!(
            "UPDATE {table} SET amount = amount + $2::int, tags = array_remove(tags, $2 - 1) || CASE WHEN $2 = ANY (tags) THEN NULL ELSE ARRAY[$2] END, word = $3 WHERE id = $1"
        ),
        format!(
            "INSERT INTO {table} (id, email) VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET email = $2"
        ),
        format!(
            "INSERT INTO {table}_items VALUES ($2, $1) ON CONFLICT (id) DO UPDATE SET parent = $1"
        ),
        format!("DELETE FROM {table} WHERE id = $1 AND email <> $2"),
    ];
    let statements = try_join_all(statements.iter().map(|it| session.prepare(it))).await?;
    let (mut done, mut dice) = (Done::default(), SmallRng::from_os_rng());
    while began.elapsed() < time {
        let (id, kind) = (dice.random_range(1..=rows), dice.random_range(0..8usize));
        if let Some(statement) = statements[1..].get(kind) {
            let (id, other) = (rows + 1 + id / 4, dice.random_range(0..rows / 2));
            match session.execute(statement, &[&id, &other]).await {
                Err(error) if !matches!(sqlstate(&error), Some("23505" | "23503")) => {
                    return Err(error.into());
                }
                written => done.writes += written.unwrap_or(0),
            }
            continue;
        }
        let (amount, word) = (dice.random_range(-5..10), format!("{side}-{}", done.writes));
        done.writes += session
            .execute(&statements[0], &[&id, &amount, &word])
            .await?;
        done.added += i64::from(amount);
        done.updated.insert(id, word);
    }
    Ok(done)
}

/// How long it takes until both have the same rows, and then the same conflicts.
async fn wait_until_equal(clusters: [&Client; 2]) -> Result<Duration> {
    let began = Instant::now();
    let rows = tables().into_iter().map(|name| {
        format!("SELECT md5(coalesce(string_agg(t::text, ',' ORDER BY id), '')) FROM {name} t")
    });
    let conflicts =
        "SELECT md5(coalesce(string_agg(id || state, ',' ORDER BY id), '')) FROM phantom.conflicts";
    let mut equal_after = Duration::ZERO;
    for (number, sql) in rows.chain([conflicts.to_owned()]).enumerate() {
        loop {
            let digests = try_join_all(clusters.map(|it| it.query_one(&sql, &[]))).await?;
            if digests[0].get::<_, &str>(0) == digests[1].get::<_, &str>(0) {
                break;
            }
            if began.elapsed() > PATIENCE {
                let errors = "SELECT string_agg(concat_ws(' ', direction, state, last_error), '; ') FROM phantom.streams";
                let errors: String = clusters[0].query_one(errors, &[]).await?.get(0);
                bail!("the clusters still differ after {PATIENCE:?}: {sql}\n{errors}");
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        if number < tables().len() {
            equal_after = began.elapsed();
        }
    }
    Ok(equal_after)
}

/// Rows that an index does not find, entries without rows, addresses that several have, and orphans.
async fn flaws(cluster: &Client, name: &str) -> Result<i64> {
    let rows = cluster
        .query(&format!("SELECT id, email, amount FROM {name}"), &[])
        .await?;
    let by_email = cluster
        .prepare(&format!("SELECT id FROM {name} WHERE email = $1"))
        .await?;
    let by_amount = cluster
        .prepare(&format!("SELECT id FROM {name} WHERE amount = $1"))
        .await?;
    let mut amounts: BTreeMap<i64, BTreeSet<i32>> = BTreeMap::new();
    let mut flaws = 0;
    for row in &rows {
        amounts.entry(row.get(2)).or_default().insert(row.get(0));
        let found = cluster.query(&by_email, &[&row.get::<_, i32>(1)]).await?;
        flaws += i64::from(
            !found
                .iter()
                .map(|it| it.get::<_, i32>(0))
                .eq([row.get::<_, i32>(0)]),
        );
    }
    for (amount, ids) in amounts {
        let found = cluster.query(&by_amount, &[&amount]).await?;
        flaws +=
            i64::from(found.len() != ids.len() || found.iter().any(|it| !ids.contains(&it.get(0))));
    }
    let orphans =
        format!("SELECT count(*) FROM {name}_items WHERE parent NOT IN (SELECT id FROM {name})");
    Ok(flaws + number(cluster, &orphans).await?)
}

async fn number(cluster: &Client, sql: &str) -> Result<i64> {
    Ok(cluster.query_one(sql, &[]).await?.get(0))
}
