//! From the wishes of all policies to decisions.

use super::forecast::Measuring;
use super::policy::Wish;
use super::threshold::Window;
use super::{Forecast, Policy, Rule, Usage, micros, nodes_in_words};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use types::StoreId;

/// After a change that failed, no policy tries the next one sooner.
const FAILURE_PAUSE_MICROS: i64 = 60_000_000;
/// A wish without effect that comes and goes is not told more often.
const RETELL_MICROS: i64 = 60_000_000;

/// See [`crate::scaling`].
#[derive(Clone, Debug, Default)]
pub struct Scaler {
    memory: Memory,
    /// By the name of the policy.
    watches: BTreeMap<String, Watch>,
    /// At the last step.
    size: usize,
}

/// What outlives a cluster manager. Times are microseconds since the Unix epoch.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Memory {
    is_changing: bool,
    /// Of the last change.
    ended_micros: Option<i64>,
    has_failed: bool,
    /// By the name of the policy.
    pub forecasts: BTreeMap<String, Forecast>,
    /// Each policy's last decision without effect, and its time.
    told: BTreeMap<String, (String, i64)>,
}

/// What a policy wants, and what comes of it.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    pub policy: String,
    /// Nodes now, and after it.
    pub from: usize,
    pub to: usize,
    pub reason: String,
    pub verdict: Verdict,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The driver is to carry it out, and then to call [`Scaler::end`].
    Act(Change),
    /// It would be carried out, but its policy is on a dry run.
    DryRun(Change),
    /// Why it is not.
    Blocked(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Add(usize),
    Remove(StoreId),
}

impl std::fmt::Display for Change {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Change::Add(count) => write!(f, "add {}", nodes_in_words(*count)),
            Change::Remove(node) => write!(f, "remove node {node}"),
        }
    }
}

/// What a policy has seen of late.
#[derive(Clone, Debug)]
struct Watch {
    rule: Rule,
    window: Window,
    measuring: Measuring,
}

/// A policy's wish within its bounds and its cool-down.
struct Vote<'a> {
    policy: &'a Policy,
    wish: Wish,
    /// How many it would wish for without its maximum.
    unbounded: usize,
}

impl Scaler {
    /// Goes on where another one has stopped.
    pub fn resume(memory: Memory) -> Scaler {
        Scaler {
            memory,
            ..Scaler::default()
        }
    }

    /// It changes with decisions, and when a slot of a forecast ends.
    pub fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Looks at a cluster of `size` nodes, without dead ones, of which those that answer have this usage. To be called
    /// at even intervals, also during a change. `now` is in microseconds since the Unix epoch.
    ///
    /// `removable` is asked only if a node is to go: see [`super::Removal::choose`]. At most one decision acts. One
    /// without effect is given once, not at each step.
    pub fn step(
        &mut self,
        now: i64,
        policies: &[Policy],
        size: usize,
        usage: &[Usage],
        mut removable: impl FnMut() -> Result<StoreId, String>,
    ) -> Vec<Decision> {
        self.observe(now, policies, size, usage);
        if self.memory.is_changing {
            return Vec::new();
        }
        let votes = policies.iter().filter_map(|it| self.vote(now, it));
        let (dry, real): (Vec<Vote<'_>>, Vec<Vote<'_>>) = votes.partition(|it| it.policy.dry_run);
        let winner = real.into_iter().max_by_key(|vote| {
            let is_manual = matches!(vote.policy.rule, Rule::Manual { .. });
            (is_manual, vote.wish.nodes, vote.unbounded)
        });
        let votes = dry.into_iter().chain(winner);
        let mut decisions: Vec<Decision> = votes
            .filter_map(|vote| decide(vote, size, &mut removable))
            .collect();
        self.memory.told.retain(|policy, (_, at)| {
            now.saturating_sub(*at) < RETELL_MICROS
                || decisions.iter().any(|it| it.policy == *policy)
        });
        decisions.retain(|decision| self.is_news(now, decision));
        decisions
    }

    /// The change that was decided is over: cool-downs begin.
    pub fn end(&mut self, now: i64, is_done: bool) {
        self.memory.is_changing = false;
        self.memory.ended_micros = Some(now);
        self.memory.has_failed = !is_done;
        self.forget_windows();
    }

    fn forget_windows(&mut self) {
        for watch in self.watches.values_mut() {
            watch.window = Window::default();
        }
    }

    fn observe(&mut self, now: i64, policies: &[Policy], size: usize, usage: &[Usage]) {
        if std::mem::replace(&mut self.size, size) != size {
            self.forget_windows();
        }
        let rule = |name: &str| Some(&policies.iter().find(|it| it.name == name)?.rule);
        self.watches.retain(|name, it| rule(name) == Some(&it.rule));
        let forecasts = &mut self.memory.forecasts;
        forecasts.retain(|name, _| matches!(rule(name), Some(Rule::Predictive(_))));
        for policy in policies {
            let watch = self.watches.entry(policy.name.clone());
            let watch = watch.or_insert_with(|| Watch {
                rule: policy.rule.clone(),
                window: Window::default(),
                measuring: Measuring::default(),
            });
            match &policy.rule {
                Rule::Threshold(rule) => {
                    if let Some(value) = rule.metric.of_cluster(usage) {
                        watch.window.push(now, value, rule.window);
                    }
                }
                Rule::Predictive(rule) if !usage.is_empty() => {
                    let forecast = forecasts.entry(policy.name.clone()).or_default();
                    let demand = usage.iter().map(|it| rule.metric.of_node(it)).sum();
                    rule.observe(forecast, &mut watch.measuring, now, demand);
                }
                Rule::Predictive(_) | Rule::Manual { .. } | Rule::Scheduled(_) => {}
            }
        }
    }

    /// `None`: it has no opinion.
    fn vote<'a>(&self, now: i64, policy: &'a Policy) -> Option<Vote<'a>> {
        let (size, watch) = (self.size, self.watches.get(&policy.name)?);
        let wish = match &policy.rule {
            Rule::Manual { nodes } => {
                Wish::new(*nodes, format!("it asks for {}", nodes_in_words(*nodes)))
            }
            Rule::Threshold(rule) => rule.wish(&watch.window, size),
            Rule::Scheduled(rule) => rule.wish(now),
            Rule::Predictive(rule) => {
                let forecast = self.memory.forecasts.get(&policy.name);
                let wish = forecast.and_then(|it| rule.wish(it, &watch.measuring, now, size));
                // Its minimum holds without a forecast, too.
                wish.or_else(|| (size < policy.min_nodes).then(|| Wish::new(size, "")))?
            }
        };
        let (unbounded, wish) = match self.is_cooling(now, policy) {
            true => (size, Wish::new(size, "it cools down")),
            false => (wish.nodes, policy.bound(wish, size)),
        };
        Some(Vote {
            policy,
            wish,
            unbounded,
        })
    }

    fn is_cooling(&self, now: i64, policy: &Policy) -> bool {
        let pause = match self.memory.has_failed {
            true => micros(policy.cooldown).max(FAILURE_PAUSE_MICROS),
            false => micros(policy.cooldown),
        };
        let ended = self.memory.ended_micros;
        ended.is_some_and(|ended| now.saturating_sub(ended) < pause)
    }

    fn is_news(&mut self, now: i64, decision: &Decision) -> bool {
        let Decision { from, to, .. } = decision;
        let gist = match &decision.verdict {
            Verdict::Act(_) => {
                self.memory.is_changing = true;
                self.memory.told.remove(&decision.policy);
                return true;
            }
            Verdict::DryRun(_) => format!("{from} to {to}"),
            Verdict::Blocked(why) => format!("{from}: {why}"),
        };
        let told = self.memory.told.get(&decision.policy);
        let is_news = told.is_none_or(|(before, _)| *before != gist);
        if is_news {
            let policy = decision.policy.clone();
            self.memory.told.insert(policy, (gist, now));
        }
        is_news
    }
}

/// `None`: it is content.
fn decide(
    vote: Vote<'_>,
    size: usize,
    removable: &mut impl FnMut() -> Result<StoreId, String>,
) -> Option<Decision> {
    let policy = vote.policy;
    let (to, change) = match vote.wish.nodes {
        nodes if nodes > size => (nodes, Ok(Change::Add(nodes - size))),
        nodes if nodes < size => (size - 1, removable().map(Change::Remove)),
        _ if vote.unbounded > size => {
            let why = format!("max_nodes is {}", policy.max_nodes);
            (vote.unbounded.min(super::MAX_NODES), Err(why))
        }
        _ => return None,
    };
    Some(Decision {
        policy: policy.name.clone(),
        from: size,
        to,
        reason: vote.wish.reason,
        verdict: match change {
            Ok(change) if policy.dry_run => Verdict::DryRun(change),
            Ok(change) => Verdict::Act(change),
            Err(why) => Verdict::Blocked(why),
        },
    })
}
