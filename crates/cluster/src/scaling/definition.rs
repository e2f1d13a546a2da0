//! Policies as JSON, which is how they are set and kept. `docs/scaling.md` lists the keys.

use super::{MAX_NODES, Metric, Policy, Predictive, Rule, Schedule, Threshold};
use humantime::format_duration;
use serde_json::{Map, Value};
use std::ops::RangeInclusive;
use std::time::Duration;
use types::{Error, Result, SqlState};

/// As other names in SQL.
const MAX_NAME_BYTES: usize = 63;
/// A cron pattern that lists every value has fewer.
const MAX_PATTERN_BYTES: usize = 1000;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(24 * 3600);
const MONTH: Duration = Duration::from_secs(31 * 24 * 3600);

/// A new node needs about this long until load has moved to it.
const DEFAULT_COOLDOWN: Duration = Duration::from_secs(5 * 60);
const DEFAULT_WINDOW: Duration = Duration::from_secs(2 * 60);
const DEFAULT_LEAD: Duration = Duration::from_secs(15 * 60);
const DEFAULT_MAX_ERROR: f64 = 0.3;

impl Policy {
    /// 22023 with the key that is wrong.
    pub fn parse(name: &str, definition: &str) -> Result<Policy> {
        if !(1..=MAX_NAME_BYTES).contains(&name.len()) {
            return Err(invalid(format!(
                "the name of a scaling policy has 1 to {MAX_NAME_BYTES} bytes"
            )));
        }
        let Ok(Value::Object(object)) = serde_json::from_str(definition) else {
            return Err(invalid("a scaling policy is a JSON object".to_owned())
                .hint(r#"For example: {"kind": "manual", "nodes": 5}."#));
        };
        let mut keys = Keys {
            object,
            known: Vec::new(),
        };
        let rule = keys.rule()?;
        let (min_nodes, max_nodes, cooldown) = match &rule {
            Rule::Manual { nodes } => (*nodes, *nodes, Duration::ZERO),
            Rule::Scheduled(schedule) => {
                let min = keys.nodes("min_nodes", Some(1))?;
                (min, schedule.nodes, Duration::ZERO)
            }
            Rule::Threshold(_) | Rule::Predictive(_) => {
                let min = keys.nodes("min_nodes", Some(1))?;
                (min, keys.nodes("max_nodes", None)?, DEFAULT_COOLDOWN)
            }
        };
        if min_nodes > max_nodes {
            return Err(wrong("min_nodes", &format!("at most {max_nodes}")));
        }
        let policy = Policy {
            name: name.to_owned(),
            min_nodes,
            max_nodes,
            cooldown: keys.duration("cooldown", Some(cooldown), Duration::ZERO..=MONTH)?,
            dry_run: keys.take("dry_run", Some(false), "true or false", Value::as_bool)?,
            rule,
        };
        match keys.object.keys().next() {
            None => Ok(policy),
            Some(key) => {
                let kind = policy.rule.kind();
                Err(invalid(format!("a {kind} policy has no key \"{key}\""))
                    .hint(format!("Its keys are: {}.", keys.known.join(", "))))
            }
        }
    }
}

/// The keys of a definition that were not read yet.
struct Keys {
    object: Map<String, Value>,
    /// Those that were asked for.
    known: Vec<&'static str>,
}

impl Keys {
    fn rule(&mut self) -> Result<Rule> {
        const KINDS: &str = r#""manual", "threshold", "scheduled" or "predictive""#;
        match &*self.take("kind", None, KINDS, |it| it.as_str().map(str::to_owned))? {
            "manual" => Ok(Rule::Manual {
                nodes: self.nodes("nodes", None)?,
            }),
            "threshold" => self.threshold().map(Rule::Threshold),
            "scheduled" => Ok(Rule::Scheduled(Box::new(self.schedule()?))),
            "predictive" => self.predictive().map(Rule::Predictive),
            _ => Err(wrong("kind", KINDS)),
        }
    }

    fn threshold(&mut self) -> Result<Threshold> {
        let metric = self.metric(&Metric::ALL)?;
        let above = self.level("above", metric)?;
        let below = self.take(
            "below",
            Some(None),
            "above 0 and less than \"above\"",
            |it| it.as_f64().filter(|it| 0.0 < *it && *it < above).map(Some),
        )?;
        Ok(Threshold {
            metric,
            above,
            below,
            window: self.duration("window", Some(DEFAULT_WINDOW), SECOND..=DAY)?,
        })
    }

    fn schedule(&mut self) -> Result<Schedule> {
        const PATTERN: &str = r#"minute, hour, day, month and weekday, such as "0 8 * * MON-FRI""#;
        const ZONE: &str = r#"a name of pg_timezone_names, such as "Europe/Berlin""#;
        let (cron, pattern) = self.take("cron", None, PATTERN, |it| {
            let fits = |it: &&str| it.len() <= MAX_PATTERN_BYTES && it.is_ascii();
            let pattern = it.as_str().filter(fits)?;
            Some((pattern.parse().ok()?, pattern.to_owned()))
        })?;
        let schedule = Schedule {
            cron,
            pattern,
            time_zone: self.take("time_zone", Some(chrono_tz::UTC), ZONE, |it| {
                it.as_str()?.parse().ok()
            })?,
            duration: self.duration("duration", None, SECOND..=MONTH)?,
            nodes: self.nodes("nodes", None)?,
        };
        match schedule.first_after(0) {
            Some(_) => Ok(schedule),
            None => Err(wrong("cron", "due at some time")),
        }
    }

    fn predictive(&mut self) -> Result<Predictive> {
        let metric = self.metric(&[Metric::Cpu, Metric::Statements])?;
        let season = self.duration("season", Some(DAY), MINUTE..=MONTH)?;
        let lead = DEFAULT_LEAD.min(season / 12);
        Ok(Predictive {
            metric,
            target: self.level("target", metric)?,
            season,
            lead: self.duration("lead", Some(lead), Duration::ZERO..=season / 2)?,
            max_error: self.take("max_error", Some(DEFAULT_MAX_ERROR), SHARE, share)?,
        })
    }

    fn metric(&mut self, among: &[Metric]) -> Result<Metric> {
        let names: Vec<&str> = among.iter().map(|metric| metric.name()).collect();
        let expected = format!("one of {}", names.join(", "));
        self.take("metric", None, &expected, |it| {
            let mut among = among.iter().copied();
            among.find(|metric| Some(metric.name()) == it.as_str())
        })
    }

    /// A value of the metric.
    fn level(&mut self, key: &'static str, metric: Metric) -> Result<f64> {
        match metric.is_share() {
            true => self.take(key, None, SHARE, share),
            false => self.take(key, None, "a number above 0", |it| {
                it.as_f64().filter(|it| *it > 0.0)
            }),
        }
    }

    fn nodes(&mut self, key: &'static str, default: Option<usize>) -> Result<usize> {
        let expected = format!("a whole number from 1 to {MAX_NODES}");
        self.take(key, default, &expected, |it| {
            let nodes = usize::try_from(it.as_u64()?).ok()?;
            (1..=MAX_NODES).contains(&nodes).then_some(nodes)
        })
    }

    fn duration(
        &mut self,
        key: &'static str,
        default: Option<Duration>,
        range: RangeInclusive<Duration>,
    ) -> Result<Duration> {
        let longest = match *range.end() {
            MONTH => "31days".to_owned(),
            other => format_duration(other).to_string(),
        };
        let shortest = format_duration(*range.start());
        let expected = format!("a time such as \"90s\" or \"5m\", from {shortest} to {longest}");
        self.take(key, default, &expected, |it| {
            let duration = types::duration::parse(it.as_str()?)?;
            range.contains(&duration).then_some(duration)
        })
    }

    fn take<T>(
        &mut self,
        key: &'static str,
        default: Option<T>,
        expected: &str,
        read: impl FnOnce(&Value) -> Option<T>,
    ) -> Result<T> {
        self.known.push(key);
        match self.object.remove(key) {
            Some(value) => read(&value).ok_or_else(|| wrong(key, expected)),
            None => default.ok_or_else(|| {
                invalid(format!("the scaling policy lacks the key \"{key}\""))
                    .hint(format!("It must be {expected}."))
            }),
        }
    }
}

const SHARE: &str = "a share above 0 and at most 1, such as 0.7";

fn share(value: &Value) -> Option<f64> {
    value.as_f64().filter(|it| 0.0 < *it && *it <= 1.0)
}

fn wrong(key: &str, expected: &str) -> Error {
    invalid(format!("invalid value for \"{key}\" in the scaling policy"))
        .hint(format!("It must be {expected}."))
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
