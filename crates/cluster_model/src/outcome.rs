//! What came of a run, in numbers and in words.

use crate::scenario::Expectation;
use std::time::Duration;
use types::words::counted;

/// The cluster at the end of one round.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    pub second: u64,
    pub live_nodes: usize,
    /// The most that a node has of its share; 1 is even.
    pub load: f64,
    pub bytes: f64,
    /// The least that one has of its share of the bytes.
    pub least_bytes: f64,
    /// Since the start.
    pub moved_bytes: f64,
    pub minimum_bytes: f64,
    /// Replicas that were copied twice and leases that went back, since the start.
    pub thrash: u64,
    pub plan_nanos: u64,
}

/// From one event, or several in one round, to the next.
#[derive(Clone, Debug, Default)]
pub struct Phase {
    /// In words.
    pub event: String,
    pub second: u64,
    /// The first round in which nothing was left to do. `None`: the next event or the end came before.
    pub balanced: Option<Sample>,
    pub moved_bytes: f64,
    /// What the nodes that went held, or the fair share of those that came.
    pub minimum_bytes: f64,
    pub copies: u64,
    pub lease_transfers: u64,
    pub cancelled: u64,
    /// Replicas that were made in this phase, and moved on or removed in it.
    pub copied_twice: u64,
    /// Leases that went back to a store which they had left in this phase.
    pub leases_returned: u64,
    pub moves_after_balance: u64,
}

impl Phase {
    pub fn seconds_to_balance(&self) -> Option<u64> {
        self.balanced.map(|sample| sample.second - self.second)
    }
}

/// See the module.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    pub phases: Vec<Phase>,
    pub samples: Vec<Sample>,
    /// Shards that lack a copy at the end.
    pub short_shards: u64,
}

impl Outcome {
    /// Of [`Outcome::rows`].
    pub const HEADER: [&str; 11] = [
        "at",
        "event",
        "balanced in",
        "moved",
        "minimum",
        "copies",
        "leases",
        "cancelled",
        "thrash",
        "load",
        "bytes",
    ];

    /// One for each phase. The last two columns are what nodes have of their shares once the cluster is balanced.
    pub fn rows(&self) -> impl Iterator<Item = [String; 11]> {
        self.phases.iter().map(|phase| {
            let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
            let (twice, returned) = (phase.copied_twice, phase.leases_returned);
            let rest = phase.balanced;
            [
                time_in_words(phase.second),
                phase.event.clone(),
                or_dash(phase.seconds_to_balance().map(time_in_words)),
                bytes_in_words(phase.moved_bytes),
                bytes_in_words(phase.minimum_bytes),
                phase.copies.to_string(),
                phase.lease_transfers.to_string(),
                phase.cancelled.to_string(),
                format!(
                    "{}, {}",
                    counted(twice, "copy", "copies"),
                    counted(returned, "lease", "leases")
                ),
                or_dash(rest.map(|it| format!("≤ {:.2}", it.load))),
                or_dash(rest.map(|it| format!("{:.2} to {:.2}", it.least_bytes, it.bytes))),
            ]
        })
    }

    /// Time for a plan, bytes moved beside the minimum, and moves after balance, in one line.
    pub fn summary(&self) -> String {
        let mut nanos: Vec<u64> = self.samples.iter().map(|it| it.plan_nanos).collect();
        nanos.sort_unstable();
        let millis = |nanos: Option<&u64>| nanos.map_or(0.0, |it| *it as f64 / 1e6);
        let (median, slowest) = (millis(nanos.get(nanos.len() / 2)), millis(nanos.last()));
        let moved = match self.moved() {
            Some(times) => format!("{times:.2} × the minimum"),
            None => bytes_in_words(self.phases.iter().map(|it| it.moved_bytes).sum()),
        };
        let late = match self.is_balanced() {
            true => format!(
                "{} moves after balance",
                self.sum(|it| it.moves_after_balance)
            ),
            false => "no balance".to_owned(),
        };
        let plans = nanos.len();
        format!(
            "plan step {median:.1} ms (slowest of {plans}: {slowest:.1} ms), bytes moved {moved}, {late}"
        )
    }

    /// Bytes moved as a multiple of the minimum. `None`: no node came or went.
    pub fn moved(&self) -> Option<f64> {
        let last = self.samples.last().filter(|it| it.minimum_bytes > 0.0)?;
        Some(last.moved_bytes / last.minimum_bytes)
    }

    fn is_balanced(&self) -> bool {
        self.phases.last().is_some_and(|it| it.balanced.is_some())
    }

    fn sum(&self, count: impl Fn(&Phase) -> u64) -> u64 {
        self.phases.iter().map(count).sum()
    }

    /// In words, each way in which it is not as expected. A cluster is always expected to come to rest.
    pub fn failures(&self, expect: &Expectation) -> Vec<String> {
        let rests = || self.phases.iter().filter_map(|phase| phase.balanced);
        let most = |of: fn(Sample) -> f64| rests().map(of).fold(0.0, f64::max);
        let count = |of: fn(&Phase) -> u64| self.sum(of) as f64;
        let bound = |bound: Option<u64>| bound.map(|it| it as f64);
        let seconds = self.phases.iter().filter_map(Phase::seconds_to_balance);
        let seconds = seconds.max().unwrap_or(0) as f64;
        let bounds = [
            (
                "seconds-to-balance",
                seconds,
                bound(expect.seconds_to_balance),
            ),
            ("moved", self.moved().unwrap_or(0.0), expect.moved),
            ("copies", count(|it| it.copies), bound(expect.copies)),
            (
                "copied-twice",
                count(|it| it.copied_twice),
                bound(expect.copied_twice),
            ),
            (
                "moves-after-balance",
                count(|it| it.moves_after_balance),
                bound(expect.moves_after_balance),
            ),
            ("load", most(|it| it.load), expect.load),
            ("bytes", most(|it| it.bytes), expect.bytes),
            (
                "short-shards",
                self.short_shards as f64,
                bound(expect.short_shards),
            ),
        ];
        let passed = bounds.into_iter().filter_map(|(name, value, bound)| {
            let bound = bound.filter(|bound| value > *bound)?;
            let value = (value * 1000.0).ceil() / 1000.0;
            Some(format!("{name} is {value}, and was to be at most {bound}"))
        });
        let mut failures: Vec<String> = passed.collect();
        let mut nodes = self.samples.iter().map(|sample| sample.live_nodes);
        let nodes = [nodes.clone().max(), nodes.next_back()].map(Option::unwrap_or_default);
        if let Some(expected) = expect.nodes.filter(|expected| *expected != nodes) {
            failures.push(format!("nodes is {nodes:?}, and was to be {expected:?}"));
        }
        if !self.is_balanced() {
            failures.push("the cluster did not come to rest".to_owned());
        }
        failures
    }
}

fn time_in_words(seconds: u64) -> String {
    humantime::format_duration(Duration::from_secs(seconds)).to_string()
}

fn bytes_in_words(bytes: f64) -> String {
    let (unit, name) = unit_of(bytes);
    format!("{:.1} {name}", bytes / unit)
}

/// The unit in which so many bytes are told, and its name.
pub(crate) fn unit_of(bytes: f64) -> (f64, &'static str) {
    let units = [(40, "TiB"), (30, "GiB")].map(|(bits, name)| (2f64.powi(bits), name));
    let fitting = units.into_iter().find(|(unit, _)| bytes >= *unit);
    fitting.unwrap_or((crate::MIB, "MiB"))
}
