//! `unaccent`: Latin and Greek letters without their marks, ligatures as their letters, and plain punctuation.

use crate::functions::define::*;
use crate::functions::typed::typed;
use rustc_hash::FxHashMap;
use std::sync::LazyLock;
use types::Error;

/// Each line of the file has a text, and then the characters for which PostgreSQL 18's `unaccent` answers with it.
static REPLACEMENTS: LazyLock<FxHashMap<char, &str>> = LazyLock::new(|| {
    let lines = include_str!("unaccent.tsv").lines();
    lines
        .filter_map(|line| line.split_once('\t'))
        .flat_map(|(plain, marked)| marked.chars().map(move |c| (c, plain)))
        .collect()
});

pub(super) fn register(d: &mut Definitions<'_>) {
    // In PostgreSQL its rules can be changed, so it is only stable until a schema says otherwise, as many do.
    d.strict("unaccent(text) text", typed!(|text: &str| unaccent(text)));
    let mut d = d.with(crate::functions::Volatility::Stable);
    d.strict(
        "unaccent(regdictionary, text) text",
        |context, args| match context.catalog.extension(oid(args, 0)?) {
            Some(_) => text_datum(unaccent(text(args, 1)?)),
            None => Err(Error::unsupported(
                "unaccent with another dictionary than its own",
            )),
        },
    );
}

pub(in crate::functions) fn unaccent(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_ascii() {
            out.push(c);
        } else if let Some(plain) = REPLACEMENTS.get(&c) {
            out.push_str(plain);
        } else {
            out.push(c);
        }
    }
    out
}
