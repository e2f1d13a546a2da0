//! `ts_headline`: an excerpt of a document in which the words of a query are marked (manual, section 12.3.4).

use super::Config;
use super::words;
use crate::functions::define::invalid;
use std::collections::BTreeSet;
use std::ops::Range;
use types::Result;
use types::packed::tsquery::{Joint, Term, TsQuery};

struct Options {
    min_words: usize,
    max_words: usize,
    short_word: usize,
    max_fragments: usize,
    highlight_all: bool,
    start: String,
    stop: String,
    delimiter: String,
}

struct Word {
    bytes: Range<usize>,
    /// The first term of the query that it matches.
    term: Option<usize>,
    /// The same, unless that term is wanted only in phrases, and it stands in none. Excerpts are chosen by these.
    hit: Option<usize>,
    /// An excerpt had better not begin or end with it.
    is_weak: bool,
}

/// `options`: `name=value` pairs with commas between them.
pub(super) fn headline(
    config: Config<'_>,
    text: &str,
    query: &TsQuery,
    options: &str,
) -> Result<String> {
    let options = Options::read(options)?;
    let words::Places {
        words: places,
        tags,
    } = words::places(text)?;
    let mut terms = Vec::new();
    for node in query.nodes() {
        if let TsQuery::Term(term) = node {
            terms.push(term);
        }
    }
    let mut all = Vec::with_capacity(places.len());
    let mut lexemes = Vec::with_capacity(places.len());
    for (token, bytes) in places {
        types::long_work::check(all.len())?;
        let word = &text[bytes.clone()];
        let lexeme = words::lexeme(config, token, word).flatten();
        let term = terms.iter().position(|it| is_match(it, &lexeme));
        lexemes.push(lexeme);
        let is_weak = term.is_none()
            && (word.len() <= options.short_word || !word.contains(char::is_alphabetic));
        all.push(Word {
            bytes,
            term,
            hit: None,
            is_weak,
        });
    }
    for at in stretches(query, &lexemes)?
        .into_iter()
        .flat_map(|(first, last)| first..=last)
    {
        all[at].hit = all[at].term;
    }
    // Phrases that this does not find, such as those with NOT, leave the choice to their words.
    if all.iter().all(|it| it.hit.is_none()) {
        all.iter_mut().for_each(|it| it.hit = it.term);
    }
    let has_hits = all.iter().any(|it| it.hit.is_some());
    let is_in_fragments = options.max_fragments > 0 && has_hits && !options.highlight_all;
    let excerpts = match (options.highlight_all, is_in_fragments) {
        (true, _) => Vec::from_iter(Some(0..all.len())),
        (_, true) => fragments(&all, &options),
        _ => Vec::from_iter(Some(excerpt(&all, &options))),
    };
    let tags = if options.highlight_all {
        &[][..]
    } else {
        &tags[..]
    };
    // Tags are left out of an excerpt.
    let between = |from: usize, to: usize| {
        let (mut kept, mut at) = (String::new(), from);
        let first = tags.partition_point(|tag| tag.start < from);
        for tag in tags[first..].iter().take_while(|tag| tag.end <= to) {
            kept.push_str(&text[at..tag.start]);
            kept.push(' ');
            at = tag.end;
        }
        kept + &text[at..to]
    };
    let mut shown = Vec::with_capacity(excerpts.len());
    for chosen in excerpts {
        let mut out = String::new();
        let mut at = match chosen.start == 0 && !is_in_fragments {
            true => 0,
            false => all[chosen.start].bytes.start,
        };
        for word in &all[chosen.clone()] {
            let (start, stop) = word
                .term
                .map_or(("", ""), |_| (&*options.start, &*options.stop));
            for part in [
                between(at, word.bytes.start).as_str(),
                start,
                &text[word.bytes.clone()],
                stop,
            ] {
                out.push_str(part);
            }
            at = word.bytes.end;
        }
        if chosen.end == all.len() && !is_in_fragments {
            out.push_str(&between(at, text.len()));
        }
        shown.push(out);
    }
    Ok(shown.join(&options.delimiter))
}

fn is_match(term: &Term, lexeme: &Option<String>) -> bool {
    (lexeme.as_ref())
        .is_some_and(|it| *it == term.lexeme || term.prefix && it.starts_with(&term.lexeme))
}

/// The first and the last word of each place at which a term or a phrase of the query stands.
fn stretches(query: &TsQuery, lexemes: &[Option<String>]) -> Result<BTreeSet<(usize, usize)>> {
    // Each node comes after its operands, the left one first.
    let mut found: Vec<BTreeSet<(usize, usize)>> = Vec::new();
    for (done, node) in query.nodes().into_iter().rev().enumerate() {
        types::long_work::check(done)?;
        let mut operand = || found.pop().unwrap_or_default();
        let own = match node {
            TsQuery::Term(term) => {
                let places = (0..lexemes.len()).filter(|at| is_match(term, &lexemes[*at]));
                places.map(|at| (at, at)).collect()
            }
            TsQuery::Pair(_, Joint::Phrase(distance), _) => {
                let (right, left) = (operand(), operand());
                let joined = left.into_iter().flat_map(|(first, last)| {
                    let next = last + usize::from(*distance);
                    let following = right.range((next, 0)..(next + 1, 0));
                    following.map(move |(_, end)| (first, *end))
                });
                joined.collect()
            }
            TsQuery::Pair(..) => &operand() | &operand(),
            TsQuery::Not(_) | TsQuery::Empty => operand(),
        };
        found.push(own);
    }
    Ok(found.pop().unwrap_or_default())
}

/// The first stretch with most terms of the query, filled up with what follows it, or else with what precedes it.
fn excerpt(words: &[Word], options: &Options) -> Range<usize> {
    let (mut best, mut most) = (0..0, 0);
    for start in (0..words.len()).filter(|at| words[*at].hit.is_some()) {
        let mut seen = BTreeSet::new();
        for (at, word) in words.iter().enumerate().skip(start).take(options.max_words) {
            seen.extend(word.hit);
            if seen.len() > most {
                (best, most) = (start..at + 1, seen.len());
            }
        }
    }
    let wants_more = |length: usize, last: &Word| {
        length < options.max_words && (length < options.min_words || most > 0 && last.is_weak)
    };
    while best.end < words.len() && wants_more(best.len(), &words[best.end.saturating_sub(1)]) {
        best.end += 1;
    }
    if best.len() < options.min_words {
        while best.start > 0 && wants_more(best.len(), &words[best.start]) {
            best.start -= 1;
        }
    }
    best
}

/// The stretches with most words of the query, each in the middle of its surroundings, in the document's order.
fn fragments(words: &[Word], options: &Options) -> Vec<Range<usize>> {
    let mut groups: Vec<(usize, Range<usize>)> = Vec::new();
    for at in (0..words.len()).filter(|at| words[*at].hit.is_some()) {
        match groups.last_mut() {
            Some((hits, group)) if at - group.start < options.max_words => {
                (*hits, group.end) = (*hits + 1, at + 1)
            }
            _ => groups.push((1, at..at + 1)),
        }
    }
    groups.sort_by_key(|(hits, _)| std::cmp::Reverse(*hits));
    let mut chosen: Vec<Range<usize>> = groups
        .into_iter()
        .take(options.max_fragments)
        .map(|(_, group)| group)
        .collect();
    chosen.sort_by_key(|group| group.start);
    for at in 0..chosen.len() {
        let floor = at.checked_sub(1).map_or(0, |before| chosen[before].end);
        let ceiling = chosen.get(at + 1).map_or(words.len(), |next| next.start);
        let own = &mut chosen[at];
        own.start = own
            .start
            .saturating_sub((options.max_words - own.len()) / 2)
            .max(floor);
        while words[own.start].is_weak {
            own.start += 1;
        }
        own.end = ceiling.min(own.start + options.max_words);
        while words[own.end - 1].is_weak {
            own.end -= 1;
        }
    }
    chosen
}

fn separates(c: char) -> bool {
    c == ',' || c.is_ascii_whitespace()
}

/// Takes a name or a value off a list of options. Within quotes a doubled quote is one, and within single ones a doubled backslash too.
fn take_item(rest: &mut &str, ends: fn(char) -> bool) -> Option<String> {
    let text = rest.trim_ascii_start();
    let mut chars = text[usize::from(text.starts_with("E'"))..].chars();
    let first = chars.next()?;
    if !matches!(first, '"' | '\'') {
        *rest = chars.as_str().trim_start_matches(|c: char| !ends(c));
        return Some(text[..text.len() - rest.len()].to_owned());
    }
    let mut item = String::new();
    loop {
        let c = chars.next()?;
        if (c == first || (first, c) == ('\'', '\\')) && chars.as_str().starts_with(c) {
            chars.next();
        } else if c == first {
            *rest = chars.as_str();
            return Some(item);
        }
        item.push(c);
    }
}

impl Options {
    fn read(list: &str) -> Result<Options> {
        let mut options = Options {
            min_words: 15,
            max_words: 35,
            short_word: 3,
            max_fragments: 0,
            highlight_all: false,
            start: "<b>".into(),
            stop: "</b>".into(),
            delimiter: " ... ".into(),
        };
        let malformed =
            || types::Error::syntax(format!("invalid parameter list format: \"{list}\""));
        let mut rest = list.trim_start_matches(separates);
        while !rest.is_empty() {
            let name = take_item(&mut rest, |c| c == '=' || c.is_ascii_whitespace())
                .ok_or_else(malformed)?;
            rest = rest
                .trim_ascii_start()
                .strip_prefix('=')
                .ok_or_else(malformed)?;
            options.set(
                &name,
                take_item(&mut rest, separates).ok_or_else(malformed)?,
            )?;
            rest = rest.trim_start_matches(separates);
        }
        match (options.min_words, options.max_words) {
            _ if options.highlight_all => Ok(options),
            (least, most) if least >= most => Err(invalid("MinWords should be less than MaxWords")),
            (0, _) => Err(invalid("MinWords should be positive")),
            _ => Ok(options),
        }
    }

    fn set(&mut self, name: &str, value: String) -> Result<()> {
        let number = || {
            value
                .parse::<u32>()
                .map(|it| it as usize)
                .map_err(|_| invalid(format!("{name} should be >= 0")))
        };
        match name.to_ascii_lowercase().as_str() {
            "minwords" => self.min_words = number()?,
            "maxwords" => self.max_words = number()?,
            "shortword" => self.short_word = number()?,
            "maxfragments" => self.max_fragments = number()?,
            "highlightall" => {
                self.highlight_all = ["1", "on", "true", "t", "y", "yes"]
                    .iter()
                    .any(|it| it.eq_ignore_ascii_case(&value))
            }
            "startsel" => self.start = value,
            "stopsel" => self.stop = value,
            "fragmentdelimiter" => self.delimiter = value,
            _ => {
                return Err(invalid(format!(
                    "unrecognized headline parameter: \"{name}\""
                )));
            }
        }
        Ok(())
    }
}
