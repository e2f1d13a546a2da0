//! The `regexp_…` functions and `substring(… from pattern)`, over [`super::pattern`].

use super::comparison::as_characters;
use super::define::*;
use super::pattern::{Match, Options, Pattern};
use super::{Registry, Volatility};
use crate::context::StatementContext;
use std::sync::Arc;
use types::{Array, Datum, Error, Result, SqlState, SqlType};

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Immutable);
    replacing(&mut d);
    matching(&mut d);
    counting(&mut d);
    sql_patterns(&mut d);
}

/// What PostgreSQL's flag letters ask for.
#[derive(Default)]
struct Flags {
    global: bool,
    options: Options,
}

impl Flags {
    fn parse(text: &str) -> Result<Flags> {
        let mut flags = Flags::default();
        for flag in text.chars() {
            if flag == 'g' {
                flags.global = true;
            } else if flags.options.set(flag)?.is_none() {
                return Err(invalid(format!(
                    "invalid regular expression option: \"{flag}\""
                )));
            }
        }
        Ok(flags)
    }

    /// For functions that know no `g`.
    fn without_global(text: &str, function: &str) -> Result<Flags> {
        let flags = Flags::parse(text)?;
        if flags.global {
            return Err(invalid(format!(
                "{function}() does not support the \"global\" option"
            )));
        }
        Ok(flags)
    }

    fn compile(&self, pattern: &str) -> Result<Arc<Pattern>> {
        Pattern::new(pattern, self.options)
    }
}

/// The flags at `index`, when the call has them.
fn flags(args: &[Datum], index: usize, function: &str) -> Result<Flags> {
    if args.len() <= index {
        return Ok(Flags::default());
    }
    Flags::without_global(text(args, index)?, function)
}

/// Byte place of a one-based character position.
fn start_place(args: &[Datum], index: usize) -> Result<usize> {
    if args.len() <= index {
        return Ok(0);
    }
    let start = int4(args, index)?;
    if start < 1 {
        return Err(bad_argument("start", start));
    }
    let text = text(args, 0)?;
    Ok(text
        .char_indices()
        .nth(start as usize - 1)
        .map_or(text.len(), |(at, _)| at))
}

fn bad_argument(name: &str, value: i32) -> Error {
    invalid(format!("invalid value for parameter \"{name}\": {value}"))
}

fn number_at(args: &[Datum], index: usize, name: &str, default: i32, least: i32) -> Result<i32> {
    if args.len() <= index {
        return Ok(default);
    }
    match int4(args, index)? {
        value if value < least => Err(bad_argument(name, value)),
        value => Ok(value),
    }
}

/// A position past the end has no match, not even an empty one.
fn beyond(args: &[Datum], index: usize) -> Result<bool> {
    if args.len() <= index {
        return Ok(false);
    }
    Ok(int4(args, index)? as usize > text(args, 0)?.chars().count() + 1)
}

// ---- regexp_replace ---------------------------------------------------------------------------

fn replacing(d: &mut Definitions<'_>) {
    d.strict("regexp_replace(text, text, text) text", |context, args| {
        replace(context, args, &Flags::default(), 0, 1)
    });
    d.strict("regexp_replace(text, text, text, text) text", |context, args| {
        let letters = text(args, 3)?;
        if let Some(digit) = letters.chars().next().filter(char::is_ascii_digit) {
            return Err(
                invalid(format!("invalid regular expression option: \"{digit}\"")).hint(
                    "If you meant to use regexp_replace() with a start parameter, cast the fourth argument to integer explicitly.",
                ),
            );
        }
        let flags = Flags::parse(letters)?;
        let nth = if flags.global { 0 } else { 1 };
        replace(context, args, &flags, 0, nth)
    });
    d.strict(
        "regexp_replace(text, text, text, int4) text",
        |context, args| replace(context, args, &Flags::default(), start_place(args, 3)?, 1),
    );
    d.strict(
        "regexp_replace(text, text, text, int4, int4) text",
        |context, args| {
            let nth = number_at(args, 4, "n", 1, 0)?;
            replace(context, args, &Flags::default(), start_place(args, 3)?, nth)
        },
    );
    d.strict(
        "regexp_replace(text, text, text, int4, int4, text) text",
        |context, args| {
            let nth = number_at(args, 4, "n", 1, 0)?;
            replace(
                context,
                args,
                &Flags::parse(text(args, 5)?)?,
                start_place(args, 3)?,
                nth,
            )
        },
    );
}

/// Replaces the nth match at or after `start`; all of them when `nth` is 0.
fn replace(
    context: &StatementContext,
    args: &[Datum],
    flags: &Flags,
    start: usize,
    nth: i32,
) -> Result<Datum> {
    let (source, with) = (text(args, 0)?, text(args, 2)?);
    let pattern = flags.compile(text(args, 1)?)?;
    let check = || context.cancel.check();
    let mut matches = pattern.matches(source, start, &check)?;
    let mut out = String::with_capacity(source.len());
    let (mut copied, mut number) = (0, 0);
    while let Some(found) = matches.find()? {
        number += 1;
        if number < nth {
            continue;
        }
        out.push_str(&source[copied..found.start()]);
        expand(with, &found, &mut out);
        copied = found.end();
        check_length(out.len())?;
        if nth > 0 {
            break;
        }
    }
    out.push_str(&source[copied..]);
    text_datum(out)
}

/// The replacement's `\1` … `\9`, `\&` and `\\`.
fn expand(template: &str, found: &Match<'_>, out: &mut String) {
    let mut characters = template.chars();
    while let Some(c) = characters.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        match characters.next() {
            Some('&') => out.push_str(found.group(0).unwrap_or_default()),
            Some(digit @ '1'..='9') => {
                let group = digit as usize - '0' as usize;
                out.push_str(found.group(group).unwrap_or_default());
            }
            Some('\\') => out.push('\\'),
            Some(other) => {
                out.push('\\');
                out.push(other);
            }
            None => out.push('\\'),
        }
    }
}

// ---- regexp_match and its kin -----------------------------------------------------------------

/// The groups of a match; the whole of it when the pattern has none.
fn groups(pattern: &Pattern, found: &Match<'_>) -> Datum {
    let groups = match pattern.captures() {
        0 => 0..=0,
        captures => 1..=captures,
    };
    text_array(groups.map(|group| found.group(group)))
}

fn matching(d: &mut Definitions<'_>) {
    for signature in [
        "regexp_match(text, text) text[]",
        "regexp_match(text, text, text) text[]",
    ] {
        d.strict(signature, |context, args| {
            if args.len() > 2 && Flags::parse(text(args, 2)?)?.global {
                return Err(
                    invalid("regexp_match() does not support the \"global\" option")
                        .hint("Use the regexp_matches function instead."),
                );
            }
            let pattern = flags(args, 2, "regexp_match")?.compile(text(args, 1)?)?;
            let check = || context.cancel.check();
            let found = pattern.matches(text(args, 0)?, 0, &check)?.find()?;
            Ok(found.map_or(Datum::Null, |found| groups(&pattern, &found)))
        });
    }
    for signature in [
        "set regexp_matches(text, text) text[][]",
        "set regexp_matches(text, text, text) text[][]",
    ] {
        d.strict(signature, |context, args| {
            let flags = match args.len() {
                2 => Flags::default(),
                _ => Flags::parse(text(args, 2)?)?,
            };
            let pattern = flags.compile(text(args, 1)?)?;
            let check = || context.cancel.check();
            let mut matches = pattern.matches(text(args, 0)?, 0, &check)?;
            let mut rows = Vec::new();
            while let Some(found) = matches.find()? {
                rows.push(groups(&pattern, &found));
                if !flags.global {
                    break;
                }
            }
            let row = SqlType::Array(Box::new(SqlType::Text));
            Ok(Datum::Array(Arc::new(Array::from_elements(row, rows))))
        });
    }
    for signature in [
        "regexp_like(text, text) bool",
        "regexp_like(text, text, text) bool",
    ] {
        d.strict(signature, |context, args| {
            let pattern = flags(args, 2, "regexp_like")?.compile(text(args, 1)?)?;
            let check = || context.cancel.check();
            Ok(Datum::Bool(pattern.is_match(text(args, 0)?, &check)?))
        });
    }
    for signature in [
        "regexp_split_to_array(text, text) text[]",
        "regexp_split_to_array(text, text, text) text[]",
    ] {
        d.strict(signature, |context, args| {
            split_array(context, args, "regexp_split_to_array")
        });
    }
    d.strict("substring(text, text) text", |context, args| {
        part(context, text(args, 0)?, text(args, 1)?)
    });
    d.strict("substring(text, text, text) text", |context, args| {
        let escape = escape_character(text(args, 2)?)?;
        part(
            context,
            text(args, 0)?,
            &similar_to(text(args, 1)?, escape)?,
        )
    });
}

/// What a pattern matches of a text, or its first group.
fn part(context: &StatementContext, source: &str, pattern: &str) -> Result<Datum> {
    let pattern = Pattern::new(pattern, Options::default())?;
    let check = || context.cancel.check();
    let found = pattern.matches(source, 0, &check)?.find()?;
    let part = found.and_then(|found| found.group(pattern.captures().min(1)));
    Ok(part.map_or(Datum::Null, |part| Datum::Text(part.into())))
}

/// The parts between the matches of a pattern, as an array. An empty match at either end, or right after a match, splits
/// nothing.
pub(super) fn split_array(
    context: &StatementContext,
    args: &[Datum],
    function: &str,
) -> Result<Datum> {
    let pattern = flags(args, 2, function)?.compile(text(args, 1)?)?;
    let text = text(args, 0)?;
    let check = || context.cancel.check();
    let mut matches = pattern.matches(text, 0, &check)?;
    let mut parts = Vec::new();
    let (mut copied, mut last_end) = (0, 0);
    while let Some(found) = matches.find()? {
        if found.start() < text.len() && found.end() > last_end {
            parts.push(Some(&text[copied..found.start()]));
            copied = found.end();
        }
        last_end = found.end();
    }
    parts.push(Some(&text[copied..]));
    Ok(text_array(parts))
}

// ---- regexp_count, regexp_instr, regexp_substr ------------------------------------------------

fn counting(d: &mut Definitions<'_>) {
    for signature in [
        "regexp_count(text, text) int4",
        "regexp_count(text, text, int4) int4",
        "regexp_count(text, text, int4, text) int4",
    ] {
        d.strict(signature, |context, args| {
            let start = start_place(args, 2)?;
            let pattern = flags(args, 3, "regexp_count")?.compile(text(args, 1)?)?;
            if beyond(args, 2)? {
                return Ok(Datum::Int4(0));
            }
            let check = || context.cancel.check();
            let mut matches = pattern.matches(text(args, 0)?, start, &check)?;
            let mut count = 0;
            while matches.find()?.is_some() {
                count += 1;
            }
            Ok(Datum::Int4(count))
        });
    }
    for signature in [
        "regexp_instr(text, text) int4",
        "regexp_instr(text, text, int4) int4",
        "regexp_instr(text, text, int4, int4) int4",
        "regexp_instr(text, text, int4, int4, int4) int4",
        "regexp_instr(text, text, int4, int4, int4, text) int4",
        "regexp_instr(text, text, int4, int4, int4, text, int4) int4",
    ] {
        d.strict(signature, |context, args| {
            let end = number_at(args, 4, "endoption", 0, 0)?;
            if end > 1 {
                return Err(bad_argument("endoption", end));
            }
            let found = nth_group(context, args, 5, 6, "regexp_instr")?;
            Ok(Datum::Int4(found.map_or(0, |(begin, after)| {
                let at = if end == 1 { after } else { begin };
                args[0]
                    .as_str()
                    .map_or(0, |text| text[..at].chars().count() as i32 + 1)
            })))
        });
    }
    for signature in [
        "regexp_substr(text, text) text",
        "regexp_substr(text, text, int4) text",
        "regexp_substr(text, text, int4, int4) text",
        "regexp_substr(text, text, int4, int4, text) text",
        "regexp_substr(text, text, int4, int4, text, int4) text",
    ] {
        d.strict(signature, |context, args| {
            let found = nth_group(context, args, 4, 5, "regexp_substr")?;
            match found {
                Some((begin, end)) => text_datum(&text(args, 0)?[begin..end]),
                None => Ok(Datum::Null),
            }
        });
    }
}

/// Where the group asked for lies in the nth match.
fn nth_group(
    context: &StatementContext,
    args: &[Datum],
    flags_at: usize,
    group_at: usize,
    function: &str,
) -> Result<Option<(usize, usize)>> {
    let start = start_place(args, 2)?;
    let nth = number_at(args, 3, "n", 1, 1)?;
    let group = number_at(args, group_at, "subexpr", 0, 0)?;
    let pattern = flags(args, flags_at, function)?.compile(text(args, 1)?)?;
    if beyond(args, 2)? {
        return Ok(None);
    }
    let check = || context.cancel.check();
    let mut matches = pattern.matches(text(args, 0)?, start, &check)?;
    for _ in 1..nth {
        if matches.find()?.is_none() {
            return Ok(None);
        }
    }
    let found = matches.find()?;
    // A pattern without groups counts as its own first one.
    let is_whole = group == 1 && pattern.captures() == 0;
    Ok(found.and_then(|found| found.range(if is_whole { 0 } else { group as usize })))
}

// ---- SQL patterns -----------------------------------------------------------------------------

fn sql_patterns(d: &mut Definitions<'_>) {
    d.strict("similar_to_escape(text) text", |_, args| {
        text_datum(similar_to(text(args, 0)?, Some('\\'))?)
    });
    // Dumps of PostgreSQL before 13 have it for SIMILAR TO.
    d.nullable("similar_escape(text, text) text", |_, args| match args {
        [Datum::Null, _] => Ok(Datum::Null),
        [_, Datum::Null] => text_datum(similar_to(text(args, 0)?, Some('\\'))?),
        _ => text_datum(similar_to(
            text(args, 0)?,
            escape_character(text(args, 1)?)?,
        )?),
    });
    d.strict("similar_to_escape(text, text) text", |_, args| {
        text_datum(similar_to(
            text(args, 0)?,
            escape_character(text(args, 1)?)?,
        )?)
    });
    d.strict("like_escape(text, text) text", |_, args| {
        let escape = escape_character(text(args, 1)?)?;
        text_datum(like_escape(text(args, 0)?, escape))
    });
    d.strict("like_escape(bytea, bytea) bytea", |_, args| {
        let escape = escape_character(&as_characters(&bytea(args, 1)?))?;
        let pattern = like_escape(&as_characters(&bytea(args, 0)?), escape);
        Ok(Datum::Bytea(pattern.chars().map(|c| c as u8).collect()))
    });
}

/// One character or none.
fn escape_character(text: &str) -> Result<Option<char>> {
    let mut characters = text.chars();
    match (characters.next(), characters.next()) {
        (first, None) => Ok(first),
        _ => Err(
            Error::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid escape string")
                .hint("Escape string must be empty or one character."),
        ),
    }
}

/// A LIKE pattern with another escape character, rewritten to the backslash.
fn like_escape(pattern: &str, escape: Option<char>) -> String {
    let mut out = String::new();
    let mut escaped = false;
    for c in pattern.chars() {
        if Some(c) == escape && !escaped {
            out.push('\\');
            escaped = true;
        } else {
            if c == '\\' && escape != Some('\\') && !escaped {
                out.push('\\');
            }
            out.push(c);
            escaped = false;
        }
    }
    out
}

/// A SIMILAR TO pattern as a regular expression.
///
/// With two `escape "` in it the pattern has three parts, and `substring` wants the text of the second. The
/// first and the last part match as little as they can.
fn similar_to(pattern: &str, escape: Option<char>) -> Result<String> {
    let mut out = String::from("^(?:");
    let mut in_class = false;
    let mut separators = 0;
    let mut characters = pattern.chars();
    while let Some(c) = characters.next() {
        if Some(c) == escape {
            match characters.next() {
                Some('"') if !in_class => {
                    out.push_str(match separators {
                        0 => "){1,1}?(",
                        1 => "){1,1}(?:",
                        _ => {
                            return Err(Error::new(
                                SqlState::INVALID_USE_OF_ESCAPE_CHARACTER,
                                "SQL regular expression may not contain more than two escape-double-quote separators",
                            ));
                        }
                    });
                    separators += 1;
                }
                // Escapes of regular expressions work here, too.
                Some(next) => out.extend(['\\', next]),
                None => {}
            }
            continue;
        }
        match c {
            _ if in_class => {
                if c == '\\' {
                    out.push('\\');
                }
                out.push(c);
                in_class = c != ']';
            }
            '[' => {
                in_class = true;
                out.push('[');
            }
            '%' => out.push_str(".*"),
            '_' => out.push('.'),
            '(' => out.push_str("(?:"),
            '\\' | '.' | '^' | '$' => out.extend(['\\', c]),
            other => out.push(other),
        }
    }
    out.push_str(")$");
    Ok(out)
}
