//! `citext`: patterns and searches that ignore letter case. All else takes it as text.

use crate::context::StatementContext;
use crate::functions::comparison::ilike;
use crate::functions::define::*;
use crate::functions::pattern::is_match;
use crate::functions::sets::set_function;
use crate::functions::typed::typed;
use crate::functions::{ArgType, Registry};
use std::sync::LazyLock;
use types::packed::citext::Citext;
use types::{Datum, Error, Result, SqlType};

pub(super) fn register(d: &mut Definitions<'_>) {
    operators(d);
    d.strict(
        "strpos(citext, citext) int4",
        typed!(|a: Citext, b: Citext| {
            let text = a.0.to_lowercase();
            text.find(&b.0.to_lowercase())
                .map_or(0, |at| text[..at].chars().count() as i32 + 1)
        }),
    );
    d.strict(
        "replace(citext, citext, citext) text",
        typed!(context, |a: Citext, old: Citext, new: Citext| {
            ignoring_case(
                context,
                "regexp_replace",
                &[&a.0, &literal(&old.0), &new.0],
                Some("g"),
            )?
        }),
    );
    d.strict(
        "translate(citext, citext, text) text",
        typed!(|a: Citext, from: Citext, to: &str| {
            let from = from.0.to_lowercase();
            let replaced = |c: char| match from.chars().position(|it| c.to_lowercase().eq([it])) {
                Some(at) => to.chars().nth(at),
                None => Some(c),
            };
            a.0.chars().filter_map(replaced).collect::<String>()
        }),
    );
    d.strict(
        "split_part(citext, citext, int4) text",
        typed!(context, |a: Citext, by: Citext, n: i32| {
            let parts = ignoring_case(
                context,
                "regexp_split_to_array",
                &[&a.0, &literal(&by.0)],
                None,
            )?;
            array(&[parts], 0)?.subscript(&[n])
        }),
    );
    for signature in [
        "regexp_match(citext, citext) text[]",
        "regexp_match(citext, citext, text) text[]",
    ] {
        d.strict(
            signature,
            typed!(context, |a: Citext, b: Citext, flags: Option<&str>| {
                ignoring_case(context, "regexp_match", &[&a.0, &b.0], flags)?
            }),
        );
    }
    for signature in [
        "set regexp_matches(citext, citext) text[][]",
        "set regexp_matches(citext, citext, text) text[][]",
    ] {
        d.strict(
            signature,
            typed!(context, |a: Citext, b: Citext, flags: Option<&str>| {
                ignoring_case(
                    context,
                    &set_function("regexp_matches"),
                    &[&a.0, &b.0],
                    flags,
                )?
            }),
        );
    }
    for signature in [
        "regexp_split_to_array(citext, citext) text[]",
        "regexp_split_to_array(citext, citext, text) text[]",
        "set regexp_split_to_table(citext, citext) text[]",
        "set regexp_split_to_table(citext, citext, text) text[]",
    ] {
        d.strict(
            signature,
            typed!(context, |a: Citext, b: Citext, flags: Option<&str>| {
                ignoring_case(context, "regexp_split_to_array", &[&a.0, &b.0], flags)?
            }),
        );
    }
    for signature in [
        "regexp_replace(citext, citext, text) text",
        "regexp_replace(citext, citext, text, text) text",
    ] {
        d.strict(
            signature,
            typed!(context, |a: Citext,
                             b: Citext,
                             new: &str,
                             flags: Option<&str>| {
                ignoring_case(context, "regexp_replace", &[&a.0, &b.0, new], flags)?
            }),
        );
    }
}

fn operators(d: &mut Definitions<'_>) {
    d.strict(
        "op ~~(citext, text) bool",
        typed!(ctx, |a: Citext, pattern: &str| ilike(
            &a.0,
            pattern,
            Some('\\'),
            &ctx.cancel
        )?),
    );
    d.strict(
        "op !~~(citext, text) bool",
        typed!(ctx, |a: Citext, pattern: &str| !ilike(
            &a.0,
            pattern,
            Some('\\'),
            &ctx.cancel
        )?),
    );
    d.strict(
        "op ~(citext, text) bool",
        typed!(context, |a: Citext, pattern: &str| is_match(
            context, &a.0, pattern, true
        )?),
    );
    d.strict(
        "op !~(citext, text) bool",
        typed!(context, |a: Citext, pattern: &str| !is_match(
            context, &a.0, pattern, true
        )?),
    );
}

/// The regular expression that matches a text.
fn literal(text: &str) -> String {
    text.chars()
        .flat_map(|c| {
            c.is_ascii_punctuation()
                .then_some('\\')
                .into_iter()
                .chain([c])
        })
        .collect()
}

/// A built-in function of regular expressions, with `i` before its flags.
fn ignoring_case(
    context: &StatementContext,
    name: &str,
    texts: &[&str],
    flags: Option<&str>,
) -> Result<Datum> {
    static REGEXP: LazyLock<Registry> = LazyLock::new(|| {
        let mut registry = Registry::default();
        crate::functions::regexp::register(&mut registry);
        registry
    });
    let flags = format!("i{}", flags.unwrap_or_default());
    let args: Vec<Datum> = texts
        .iter()
        .copied()
        .chain([flags.as_str()])
        .map(Datum::from)
        .collect();
    let types = vec![ArgType::Exact(SqlType::Text); args.len()];
    let found = REGEXP
        .overloads(name)
        .iter()
        .find(|own| own.arguments == types);
    found
        .ok_or_else(|| Error::internal(format!("{name} takes no flags")))?
        .call(context, &args)
}
