//! From JSON to a [`Definition`], with errors that name the place of a mistake.

use super::{Action, Definition, Kind, MAX_NAME_BYTES, Retry, Step, check_name};
use crate::http::Endpoint;
use crate::{check_size, invalid};
use serde_json::{Map, Value};
use std::time::Duration;
use types::{Error, Result};

/// A saga's row holds the state of all its steps.
const MAX_STEPS: usize = 100;
const MAX_ATTEMPTS: u64 = 1_000_000;
/// A hundred years: sums with a moment do not overflow.
const MAX_DURATION: Duration = Duration::from_secs(100 * 365 * 86_400);

const KEEP: Duration = Duration::from_secs(7 * 86_400);
const SQL_TIMEOUT: Duration = Duration::from_secs(60);
const OUTSIDE_TIMEOUT: Duration = Duration::from_secs(30);
const DELAY: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(60);
const OUTSIDE_ATTEMPTS: u32 = 5;
/// With the default pauses, about a quarter of an hour.
const UNDO_ATTEMPTS: u32 = 20;

const KINDS: [&str; 6] = ["sql", "worker", "http", "sleep", "signal", "saga"];
const UNDO_KINDS: [&str; 4] = ["sql", "worker", "http", "saga"];
const OPTIONS: [&str; 3] = ["retry", "timeout", "send"];

/// A value, and where it stands: `steps[2].retry`.
struct Place<'a> {
    value: &'a Value,
    path: String,
}

pub(super) fn definition(json: &str) -> Result<Definition> {
    check_size("the definition", json)?;
    let value = serde_json::from_str(json)
        .map_err(|error| invalid(format!("invalid saga definition: {error}")))?;
    let root = Place {
        value: &value,
        path: String::new(),
    };
    root.only(&["steps", "keep"])?;
    let list = root.required("steps")?;
    let places = list.items()?;
    if !(1..=MAX_STEPS).contains(&places.len()) {
        return Err(list.wrong(format!("there must be 1 to {MAX_STEPS} steps")));
    }
    let mut steps = Vec::new();
    for place in &places {
        steps.push(step(place, &steps)?);
    }
    let keep = root.duration_at("keep")?.unwrap_or(KEEP);
    Ok(Definition { steps, keep })
}

fn step(place: &Place<'_>, earlier: &[Step]) -> Result<Step> {
    place.only(&[&["name", "after", "undo"][..], &KINDS, &OPTIONS].concat())?;
    let named = place.required("name")?;
    let name = named.text()?;
    if name.len() > MAX_NAME_BYTES {
        return Err(named.wrong(format!("a name has at most {MAX_NAME_BYTES} bytes")));
    }
    if earlier.iter().any(|step| step.name == name) {
        return Err(named.wrong(format!("there is a step \"{name}\" already")));
    }
    let after = match place.get("after") {
        None => Vec::from_iter(earlier.len().checked_sub(1)),
        Some(list) => {
            let names = list.items()?;
            let found = names.iter().map(|name| name.step_among(earlier));
            found.collect::<Result<_>>()?
        }
    };
    let sent = |place: &Place<'_>| {
        let Some(named) = place.get("send") else {
            return Ok(None);
        };
        match named.step_among(earlier)? {
            step if waits_for(earlier, &after, step) => Ok(Some(step)),
            _ => Err(named
                .wrong("this step does not wait for that one")
                .hint("Name it in \"after\".")),
        }
    };
    let undo = match place.get("undo") {
        None => None,
        Some(undo) if undo.value.is_string() => {
            Some(with_defaults(Kind::Sql(undo.text()?.into()), true))
        }
        Some(undo) => {
            undo.only(&[&UNDO_KINDS[..], &OPTIONS].concat())?;
            Some(action(&undo, true, sent(&undo)?)?)
        }
    };
    Ok(Step {
        name: name.into(),
        action: action(place, false, sent(place)?)?,
        after,
        undo,
    })
}

/// Whether `step` is done before a step that comes `after` these begins.
fn waits_for(earlier: &[Step], after: &[usize], step: usize) -> bool {
    let mut is_before = vec![false; earlier.len()];
    after.iter().for_each(|at| is_before[*at] = true);
    for at in (0..earlier.len()).rev() {
        if is_before[at] {
            earlier[at]
                .after
                .iter()
                .for_each(|at| is_before[*at] = true);
        }
    }
    is_before[step]
}

fn action(place: &Place<'_>, is_undo: bool, send: Option<usize>) -> Result<Action> {
    let mut action = with_defaults(kind(place, is_undo)?, is_undo);
    let options: &[&str] = match action.kind {
        Kind::Sql(_) | Kind::Worker(_) => &["retry", "timeout"],
        Kind::Http(_) => &OPTIONS,
        Kind::Sleep(_) => &[],
        Kind::Signal(_) => &["timeout"],
        Kind::Saga(_) => &["retry", "send"],
    };
    let foreign = OPTIONS.iter().filter(|key| !options.contains(key));
    if let Some(given) = foreign.filter_map(|key| place.get(key)).next() {
        return Err(given.wrong(format!("it does not go with \"{}\"", action.kind.name())));
    }
    action.send = send;
    action.timeout = place.duration_at("timeout")?.or(action.timeout);
    if let Some(retry) = place.get("retry") {
        retry.only(&["attempts", "delay", "max_delay"])?;
        if let Some(attempts) = retry.get("attempts") {
            let count = attempts.value.as_u64();
            let count = count.filter(|count| (1..=MAX_ATTEMPTS).contains(count));
            let wrong = || attempts.wrong(format!("a number from 1 to {MAX_ATTEMPTS} is expected"));
            action.retry.attempts = count.ok_or_else(wrong)? as u32;
        }
        action.retry.delay = retry.duration_at("delay")?.unwrap_or(DELAY);
        let longest = MAX_DELAY.max(action.retry.delay);
        action.retry.max_delay = retry.duration_at("max_delay")?.unwrap_or(longest);
    }
    Ok(action)
}

fn with_defaults(kind: Kind, is_undo: bool) -> Action {
    let (attempts, timeout) = match kind {
        Kind::Sql(_) => (1, Some(SQL_TIMEOUT)),
        Kind::Worker(_) | Kind::Http(_) => (OUTSIDE_ATTEMPTS, Some(OUTSIDE_TIMEOUT)),
        Kind::Sleep(_) | Kind::Signal(_) | Kind::Saga(_) => (1, None),
    };
    Action {
        kind,
        retry: Retry {
            attempts: if is_undo { UNDO_ATTEMPTS } else { attempts },
            delay: DELAY,
            max_delay: MAX_DELAY,
        },
        timeout,
        send: None,
    }
}

fn kind(place: &Place<'_>, is_undo: bool) -> Result<Kind> {
    let kinds: &[&str] = if is_undo { &UNDO_KINDS } else { &KINDS };
    let given = kinds.iter().filter_map(|key| Some((*key, place.get(key)?)));
    let given: Vec<_> = given.collect();
    let [(key, given)] = &given[..] else {
        let hint = format!("Give one of {}.", listed(kinds));
        return Err(place.wrong("there must be exactly one action").hint(hint));
    };
    Ok(match *key {
        "sql" => Kind::Sql(given.text()?.into()),
        "worker" => Kind::Worker(given.name("queue")?),
        "http" => Kind::Http(endpoint(given)?),
        "sleep" => Kind::Sleep(given.duration()?),
        "signal" => Kind::Signal(given.name("signal")?),
        _ => Kind::Saga(given.name("saga")?),
    })
}

fn endpoint(place: &Place<'_>) -> Result<Endpoint> {
    let at = |url: &Place<'_>| Endpoint::new(url.text()?).map_err(|why| url.wrong(why));
    if place.value.is_string() {
        return at(place);
    }
    place.only(&["url", "method", "headers"])?;
    let mut endpoint = at(&place.required("url")?)?;
    if let Some(method) = place.get("method") {
        let set = endpoint.set_method(method.text()?);
        set.map_err(|why| method.wrong(why))?;
    }
    if let Some(headers) = place.get("headers") {
        for name in headers.object()?.keys() {
            let header = headers.required(name)?;
            let added = endpoint.add_header(name, header.text()?);
            added.map_err(|why| header.wrong(why))?;
        }
    }
    Ok(endpoint)
}

fn listed(keys: &[&str]) -> String {
    let quoted: Vec<_> = keys.iter().map(|key| format!("\"{key}\"")).collect();
    quoted.join(", ")
}

impl<'a> Place<'a> {
    fn wrong(&self, why: impl std::fmt::Display) -> Error {
        invalid(match self.path.strip_prefix('.') {
            Some(path) => format!("invalid saga definition at {path}: {why}"),
            None => format!("invalid saga definition: {why}"),
        })
    }

    fn object(&self) -> Result<&'a Map<String, Value>> {
        let object = self.value.as_object();
        object.ok_or_else(|| self.wrong("an object is expected"))
    }

    /// It is an object without other keys.
    fn only(&self, keys: &[&str]) -> Result<()> {
        let mut given = self.object()?.keys();
        match given.find(|key| !keys.contains(&key.as_str())) {
            None => Ok(()),
            Some(key) => Err(self
                .wrong(format!("unknown key \"{key}\""))
                .hint(format!("The keys here are {}.", listed(keys)))),
        }
    }

    fn get(&self, key: &str) -> Option<Place<'a>> {
        Some(Place {
            value: self.value.get(key)?,
            path: format!("{}.{key}", self.path),
        })
    }

    fn required(&self, key: &str) -> Result<Place<'a>> {
        self.get(key)
            .ok_or_else(|| self.wrong(format!("\"{key}\" is missing")))
    }

    fn items(&self) -> Result<Vec<Place<'a>>> {
        let items = self.value.as_array();
        let items = items.ok_or_else(|| self.wrong("an array is expected"))?;
        let place = |(at, value)| Place {
            value,
            path: format!("{}[{at}]", self.path),
        };
        Ok(items.iter().enumerate().map(place).collect())
    }

    fn text(&self) -> Result<&'a str> {
        let text = self.value.as_str().filter(|text| !text.trim().is_empty());
        text.ok_or_else(|| self.wrong("a text that is not empty is expected"))
    }

    fn name(&self, what: &str) -> Result<String> {
        let name = self.text()?;
        check_name(what, name).map_err(|mut error| {
            error.message = self.wrong(&error.message).message.clone();
            error
        })?;
        Ok(name.into())
    }

    fn step_among(&self, earlier: &[Step]) -> Result<usize> {
        let name = self.text()?;
        let found = earlier.iter().position(|step| step.name == name);
        found.ok_or_else(|| self.wrong(format!("no earlier step is named \"{name}\"")))
    }

    fn duration(&self) -> Result<Duration> {
        let text = self.value.as_str();
        let duration = text.and_then(types::duration::parse);
        let fits =
            |duration: &Duration| (Duration::from_millis(1)..=MAX_DURATION).contains(duration);
        duration.filter(fits).ok_or_else(|| {
            self.wrong("a duration from a millisecond to a hundred years is expected")
                .hint("Write it as \"250ms\", \"30s\", \"5min\", \"2h\" or \"7d\".")
        })
    }

    fn duration_at(&self, key: &str) -> Result<Option<Duration>> {
        self.get(key).map(|place| place.duration()).transpose()
    }
}
