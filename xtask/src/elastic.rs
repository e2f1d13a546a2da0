//! Growing and shrinking under constant load: 1 → 3 → 5 → 3 nodes behind the proxy.
//!
//! A large table is read and updated at random keys ([`ballast`]), and must hold the same rows at the end. Other clients insert into a
//! second one, where nothing that was acknowledged may be lost. After each step the nodes' loads must even out in time, and the
//! throughput must not sink for long.

mod ballast;
mod chart;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};

use crate::cluster::load::{self, Load, LoadOptions};
use crate::cluster::{Cluster, Options, Scratch, gaps, view};
use crate::peer::{Session, connect, describe};
use crate::{progress, report};
use ballast::Visitors;

/// The load of the busiest node, in the mean of all, that counts as even; and how soon after a step it must.
const EVEN_RATIO: f64 = 1.2;
const EVEN_LIMIT: Duration = Duration::from_secs(60);
/// After so long a step is given up.
const STEP_PATIENCE: Duration = Duration::from_secs(300);
/// Even must be so many looks in a row, a second apart.
const EVEN_LOOKS: usize = 5;
/// Statements a second below this share of those before the first step are a dip; and the longest one accepted, in seconds.
const DIP_SHARE: f64 = 0.8;
const LONGEST_DIP: usize = 3;
/// A node that was decommissioned ends within this.
const ENDED_LIMIT: Duration = Duration::from_secs(30);
/// The end of a connection in order, between two statements: a pool opens another.
const HIDDEN_BY_POOLS: &str = "57P01";

/// Of the nodes that have not left: how many, and the load of the busiest in the mean of all.
const LOADS: &str = "SELECT count(*), max(load) / nullif(avg(load), 0) FROM phantom.nodes WHERE state <> 'decommissioned'";
const SHORT: &str = "SELECT count(*) FROM (SELECT 1 FROM phantom.replicas GROUP BY shard HAVING count(*) < $1::bigint) AS short";

#[derive(clap::Args)]
#[command(after_help = "Examples:\n  cargo xtask elastic\n  \
    cargo xtask elastic --mib 256 --steps 4,3 --nodes 3\n\n\
    Writes elastic.md and elastic.svg into the folder bench of cargo's target folder.")]
#[command(mut_arg("nodes", |nodes| nodes.default_value("1")))]
pub struct Args {
    #[command(flatten)]
    cluster: Options,
    /// How many nodes there are to be, one after the other.
    #[arg(long, value_delimiter = ',', default_value = "3,5,3")]
    steps: Vec<usize>,
    /// The size of the large table.
    #[arg(long, default_value_t = 2048)]
    mib: i64,
    /// Reads and updates of it in a second.
    #[arg(long, default_value_t = 1000)]
    visits: u32,
    #[command(flatten)]
    inserts: LoadOptions,
    /// Seconds of load before the first step and after each.
    #[arg(long, default_value_t = 10)]
    steady: u64,
}

/// A change of the number of nodes. Times are seconds since the load began.
struct Step {
    from: usize,
    to: usize,
    began: f64,
    /// From when on the loads were even, with all copies made; `None`: never.
    even: Option<f64>,
    /// At the last look.
    ratio: f64,
}

impl Step {
    fn name(&self) -> String {
        format!("{} → {}", self.from, self.to)
    }

    fn took(&self) -> Option<f64> {
        self.even.map(|even| even - self.began)
    }
}

/// What was seen of the cluster over time.
struct Timeline {
    began: Instant,
    steps: Vec<Step>,
    /// Seconds, and the load of the busiest node in the mean of all.
    ratios: Vec<(f64, f64)>,
}

/// Grows and shrinks; true if all stays within its limits.
pub async fn run(args: Args) -> Result<bool> {
    let scratch = Scratch::open("elastic", None)?;
    let outcome = grow_and_shrink(&args, &scratch).await;
    scratch.close(outcome, args.cluster.keep)
}

async fn grow_and_shrink(args: &Args, scratch: &Scratch) -> Result<bool> {
    ensure!(!args.steps.contains(&0), "--steps must be 1 or more");
    let mut cluster = Cluster::start(&args.cluster, scratch).await?;
    // The first node stays to the end.
    let session = connect(&cluster.node(1).dsn()).await?;
    let rows = ballast::fill(&session, args.mib).await?;
    let before = ballast::checksum(&session).await?;
    let inserts = Load::on(&cluster, &args.inserts).await?;
    let mut timeline = Timeline {
        began: Instant::now(),
        steps: Vec::new(),
        ratios: Vec::new(),
    };
    let visitors = Visitors::start(&cluster.client_dsns()[0], rows, args.visits);
    let mut nodes = Vec::from_iter(cluster.numbers());
    timeline.watch(&session, args.steady).await?;
    for to in &args.steps {
        timeline.step(&mut cluster, &mut nodes, *to).await?;
        timeline.watch(&session, args.steady).await?;
    }

    let visits = visitors.stop().await?;
    let (log, acks) = inserts.stop().await?;
    let mut violations = log.verify(&cluster.node(1).dsn()).await?;
    violations.extend(visits.verify(&session, before).await?);
    let mut troubles = log.troubles.clone();
    for (kind, count) in &visits.troubles {
        *troubles.entry(kind.clone()).or_default() += count;
    }
    troubles.remove(HIDDEN_BY_POOLS);
    let both = visits.per_second.iter().zip(gaps::per_second(&acks));
    let per_second = Vec::from_iter(both.map(|(visits, inserts)| visits + inserts));
    let dip = longest_dip(&per_second, args.steady as usize);

    let page = format!(
        "# Growing and shrinking at {} MiB\n\n{}\n\n- statements: {}\n- failed, and not hidden by a pool: {troubles:?}\n\
         - longest time below {DIP_SHARE} of the throughput: {dip} s (limit {LONGEST_DIP})\n- violations: {}\n{}",
        args.mib,
        timeline.table(),
        per_second.iter().sum::<u64>(),
        violations.len(),
        load::shown_violations(&violations),
    );
    report::publish("elastic", &page, &chart::svg(&per_second, &timeline))?;
    let in_time = |step: &Step| step.took().is_some_and(|it| it <= EVEN_LIMIT.as_secs_f64());
    Ok(violations.is_empty()
        && troubles.is_empty()
        && dip <= LONGEST_DIP
        && timeline.steps.iter().all(in_time))
}

impl Timeline {
    fn now(&self) -> f64 {
        self.began.elapsed().as_secs_f64()
    }

    /// After a second: how many nodes there are, and how uneven their loads.
    async fn look(&mut self, session: &Session) -> Result<(usize, f64)> {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let row = session.query_one(LOADS, &[]).await;
        let row = row.map_err(|error| anyhow!("{}: {LOADS}", describe(&error)))?;
        let ratio = row.get::<_, Option<f64>>(1).unwrap_or(1.0);
        self.ratios.push((self.now(), ratio));
        Ok((row.get::<_, i64>(0) as usize, ratio))
    }

    async fn watch(&mut self, session: &Session, seconds: u64) -> Result<()> {
        for _ in 0..seconds {
            self.look(session).await?;
        }
        Ok(())
    }

    /// Starts nodes or decommissions the newest, and waits until the loads are even.
    async fn step(
        &mut self,
        cluster: &mut Cluster,
        nodes: &mut Vec<usize>,
        to: usize,
    ) -> Result<()> {
        let session = connect(&cluster.node(1).dsn()).await?;
        let mut step = Step {
            from: nodes.len(),
            to,
            began: self.now(),
            even: None,
            ratio: f64::NAN,
        };
        while nodes.len() < to {
            nodes.push(cluster.add_node().await?);
        }
        let leaving = nodes.split_off(to);
        for number in &leaving {
            let id = view::node_id(&session, &cluster.node(*number).place.rpc_address()).await?;
            let leave = format!("SELECT phantom.decommission_node({id})");
            let asked = session.batch_execute(&leave).await;
            asked.map_err(|error| anyhow!("{}: {leave}", describe(&error)))?;
        }
        let bar = progress::bar(EVEN_LIMIT.as_secs(), &step.name());
        let (copies, mut even_since) = (to.min(3) as i64, Vec::new());
        while step.even.is_none() && self.now() - step.began < STEP_PATIENCE.as_secs_f64() {
            let (count, ratio) = self.look(&session).await?;
            let short: i64 = session.query_one(SHORT, &[&copies]).await?.get(0);
            match count == to && short == 0 && ratio <= EVEN_RATIO {
                true => even_since.push(self.now()),
                false => even_since.clear(),
            }
            step.even = (even_since.len() >= EVEN_LOOKS).then(|| even_since[0]);
            step.ratio = ratio;
            bar.set_message(format!("max/mean {ratio:.2}, {short} shards lack copies"));
            bar.inc(1);
        }
        bar.finish_and_clear();
        for number in leaving {
            let ended = cluster.node_mut(number).wait_ended(ENDED_LIMIT).await;
            ended.with_context(|| format!("node {number} was to leave"))?;
        }
        self.steps.push(step);
        Ok(())
    }

    fn table(&self) -> comfy_table::Table {
        let limit = format!("even after, s (limit {})", EVEN_LIMIT.as_secs());
        let mut table = report::table(&["nodes", "at, s", &limit, "max/mean load"]);
        for step in &self.steps {
            table.add_row([
                step.name(),
                format!("{:.0}", step.began),
                step.took().map_or("never".into(), |it| format!("{it:.0}")),
                format!("{:.2}", step.ratio),
            ]);
        }
        table
    }
}

/// The most seconds in a row, after the first change, with fewer statements than a share of what was usual before it.
fn longest_dip(per_second: &[u64], changed_at: usize) -> usize {
    let (before, after) = per_second.split_at(changed_at.min(per_second.len()));
    // The first second is one of connecting, the last one is cut off.
    let before = before.get(1..).unwrap_or_default();
    let usual = before.iter().sum::<u64>() as f64 / before.len().max(1) as f64;
    let after = &after[..after.len().saturating_sub(1)];
    let dips = after.split(|statements| *statements as f64 >= usual * DIP_SHARE);
    dips.map(<[u64]>::len).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dip_is_seconds_in_a_row_after_the_first_change() {
        let seconds = [50, 100, 100, 100, 70, 60, 90, 79, 100, 10];
        assert_eq!(longest_dip(&seconds, 4), 2);
        assert_eq!(longest_dip(&seconds[..4], 4), 0);
    }
}
