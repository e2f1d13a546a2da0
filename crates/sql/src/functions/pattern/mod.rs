//! Regular expressions: PostgreSQL's, and `~` and its kin.
//!
//! `syntax` reads a pattern, `parts` brings it into the form that `search` works with over the sets of places of
//! `places`. What the `regex` crate answers alike goes there (`quick`).
//!
//! A search takes time in proportion to the text, except with back references, for which a text may have to be taken
//! apart in many ways: that ends with the statement's time limit, or after a fixed number of steps.

mod class;
mod literals;
mod parts;
mod places;
mod quick;
mod search;
mod syntax;
#[cfg(test)]
mod tests;

use super::Registry;
use super::arithmetic::{add, wrong_arguments};
use crate::context::StatementContext;
pub use literals::like_pattern;
use parts::Part;
use quick::Quick;
use regex::{CaptureLocations, Regex};
use search::{Groups, Search};
use std::cell::RefCell;
use std::sync::Arc;
pub use syntax::Options;
use types::{Datum, Result, SqlType};

/// Compiled expressions that a thread remembers.
const CACHED: usize = 32;

type Cached = (String, Options, Arc<Pattern>);

thread_local! {
    /// Most recently used last.
    static CACHE: RefCell<Vec<Cached>> = const { RefCell::new(Vec::new()) };
}

/// A compiled regular expression.
pub struct Pattern {
    root: Part,
    /// How many groups are captured.
    captures: usize,
    looks: usize,
    options: Options,
    quick: Option<Quick>,
}

/// Fails when the statement is canceled.
pub type Check<'a> = &'a dyn Fn() -> Result<()>;

impl Pattern {
    pub fn new(pattern: &str, options: Options) -> Result<Arc<Pattern>> {
        CACHE.with_borrow_mut(|cache| {
            let known = |(text, with, _): &Cached| text == pattern && *with == options;
            if let Some(place) = cache.iter().rposition(known) {
                let hit = cache.remove(place);
                let compiled = Arc::clone(&hit.2);
                cache.push(hit);
                return Ok(compiled);
            }
            let compiled = Arc::new(Pattern::compile(pattern, options)?);
            if cache.len() >= CACHED {
                cache.remove(0);
            }
            cache.push((pattern.to_string(), options, Arc::clone(&compiled)));
            Ok(compiled)
        })
    }

    fn compile(pattern: &str, options: Options) -> Result<Pattern> {
        let parsed = syntax::parse(pattern, options)?;
        let mut builder = parts::Builder::default();
        let root = builder.choice(parsed.branches)?;
        Ok(Pattern {
            quick: Quick::new(&root),
            root,
            captures: parsed.captures,
            looks: builder.looks,
            options: parsed.options,
        })
    }

    /// How many groups are captured.
    pub fn captures(&self) -> usize {
        self.captures
    }

    pub fn is_match(&self, text: &str, check: Check<'_>) -> Result<bool> {
        if let Some(regex) = self.quick.as_ref().and_then(|quick| quick.regex_for(text)) {
            return Ok(regex.is_match(text));
        }
        Ok(Search::new(self, text, check)?.find(0)?.is_some())
    }

    /// The matches in a text, without overlap, beginning with the first at or after a place in bytes.
    pub fn matches<'a>(
        &'a self,
        text: &'a str,
        start: usize,
        check: Check<'a>,
    ) -> Result<Matches<'a>> {
        let quick = self.quick.as_ref();
        let way = match quick.and_then(|quick| Some((quick.regex_for(text)?, quick.exact))) {
            Some((regex, true)) => Way::Quick(regex, regex.capture_locations()),
            Some((regex, false)) if !regex.is_match(text) => Way::None,
            _ => {
                let ends = text.char_indices().map(|(at, _)| at);
                Way::Search(
                    Search::new(self, text, check)?,
                    ends.chain([text.len()]).collect(),
                )
            }
        };
        Ok(Matches {
            text,
            from: start,
            way,
        })
    }
}

enum Way<'a> {
    None,
    Quick(&'a Regex, CaptureLocations),
    /// With the bytes before each place.
    Search(Search<'a>, Vec<usize>),
}

/// See [`Pattern::matches`].
pub struct Matches<'a> {
    text: &'a str,
    from: usize,
    way: Way<'a>,
}

/// A match, in bytes of the text.
#[derive(Debug, PartialEq)]
pub struct Match<'a> {
    text: &'a str,
    groups: Groups,
}

impl<'a> Match<'a> {
    pub fn start(&self) -> usize {
        self.groups[0].map_or(0, |(start, _)| start)
    }

    pub fn end(&self) -> usize {
        self.groups[0].map_or(0, |(_, end)| end)
    }

    /// Where a group matched; 0 is the whole.
    pub fn range(&self, group: usize) -> Option<(usize, usize)> {
        self.groups.get(group).copied().flatten()
    }

    pub fn group(&self, group: usize) -> Option<&'a str> {
        self.range(group).map(|(start, end)| &self.text[start..end])
    }
}

impl<'a> Matches<'a> {
    /// The next match, if there is one.
    pub fn find(&mut self) -> Result<Option<Match<'a>>> {
        if self.from > self.text.len() {
            return Ok(None);
        }
        let groups = match &mut self.way {
            Way::None => None,
            Way::Quick(regex, found) => regex
                .captures_read_at(found, self.text, self.from)
                .map(|_| (0..found.len()).map(|group| found.get(group)).collect()),
            Way::Search(search, bytes) => {
                let from = bytes.partition_point(|at| *at < self.from);
                let found = search.find(from)?;
                found.map(|groups| {
                    let in_bytes = |(start, end): (usize, usize)| (bytes[start], bytes[end]);
                    groups
                        .into_iter()
                        .map(|group| group.map(in_bytes))
                        .collect()
                })
            }
        };
        let Some(groups) = groups else {
            return Ok(None);
        };
        let found = Match {
            text: self.text,
            groups,
        };
        // After an empty match the search goes on one character later.
        self.from = found.end();
        if found.start() == found.end() {
            let next = self.text[self.from..].chars().next();
            self.from += next.map_or(1, char::len_utf8);
        }
        Ok(Some(found))
    }
}

/// `text ~ pattern`, or `text ~* pattern`.
pub(crate) fn is_match(
    context: &StatementContext,
    text: &str,
    pattern: &str,
    ignore_case: bool,
) -> Result<bool> {
    let options = Options {
        ignore_case,
        ..Options::default()
    };
    let check = || context.cancel.check();
    Pattern::new(pattern, options)?.is_match(text, &check)
}

fn matches(
    context: &StatementContext,
    args: &[Datum],
    ignore_case: bool,
    negated: bool,
) -> Result<Datum> {
    match args {
        [Datum::Text(text), Datum::Text(pattern)] => {
            let found = is_match(context, text, pattern, ignore_case)?;
            Ok(Datum::Bool(found != negated))
        }
        _ => Err(wrong_arguments("regular expression match")),
    }
}

pub(super) fn register(registry: &mut Registry) {
    let text = [SqlType::Text, SqlType::Text];
    add(registry, "op ~", &text, SqlType::Bool, |context, args| {
        matches(context, args, false, false)
    });
    add(registry, "op !~", &text, SqlType::Bool, |context, args| {
        matches(context, args, false, true)
    });
    add(registry, "op ~*", &text, SqlType::Bool, |context, args| {
        matches(context, args, true, false)
    });
    add(registry, "op !~*", &text, SqlType::Bool, |context, args| {
        matches(context, args, true, true)
    });
}
