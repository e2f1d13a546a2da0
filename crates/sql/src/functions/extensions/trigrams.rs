//! `pg_trgm`: how alike two texts are, by the groups of three characters that they share.

use crate::context::StatementContext;
use crate::functions::Volatility;
use crate::functions::define::*;
use crate::functions::typed::typed;
use std::collections::BTreeSet;
use types::{Datum, Result};

/// Settings, with their defaults.
pub(crate) const THRESHOLD: (&str, f64) = ("pg_trgm.similarity_threshold", 0.3);
pub(crate) const WORD_THRESHOLD: (&str, f64) = ("pg_trgm.word_similarity_threshold", 0.6);
pub(crate) const STRICT_WORD_THRESHOLD: (&str, f64) =
    ("pg_trgm.strict_word_similarity_threshold", 0.5);

pub(crate) type Trigram = [char; 3];

pub(super) fn register(d: &mut Definitions<'_>) {
    d.strict(
        "show_trgm(text) text[]",
        typed!(|a: &str| text_array(distinct(a).iter().map(|own| Some(String::from_iter(own))))),
    );
    d.strict(
        "similarity(text, text) float4",
        typed!(|a: &str, b: &str| Datum::Float4(similarity(a, b))),
    );
    d.strict(
        "op <->(text, text) float4",
        typed!(|a: &str, b: &str| Datum::Float4(1.0 - similarity(a, b))),
    );
    d.strict(
        "word_similarity(text, text) float4",
        typed!(|a: &str, b: &str| Datum::Float4(word_similarity(a, b)?)),
    );
    d.strict(
        "op <<->(text, text) float4",
        typed!(|a: &str, b: &str| Datum::Float4(1.0 - word_similarity(a, b)?)),
    );
    d.strict(
        "op <->>(text, text) float4",
        typed!(|a: &str, b: &str| Datum::Float4(1.0 - word_similarity(b, a)?)),
    );
    with_thresholds(&mut d.with(Volatility::Stable));
    of_whole_words(d);
}

fn of_whole_words(d: &mut Definitions<'_>) {
    fn is_similar(context: &StatementContext, a: &str, b: &str) -> Result<bool> {
        Ok(f64::from(strict_word_similarity(a, b)?) >= setting(context, STRICT_WORD_THRESHOLD))
    }
    d.strict(
        "strict_word_similarity(text, text) float4",
        typed!(|a: &str, b: &str| Datum::Float4(strict_word_similarity(a, b)?)),
    );
    d.strict(
        "op <<<->(text, text) float4",
        typed!(|a: &str, b: &str| Datum::Float4(1.0 - strict_word_similarity(a, b)?)),
    );
    d.strict(
        "op <->>>(text, text) float4",
        typed!(|a: &str, b: &str| Datum::Float4(1.0 - strict_word_similarity(b, a)?)),
    );
    let mut d = d.with(Volatility::Stable);
    d.strict(
        "op <<%(text, text) bool",
        typed!(context, |a: &str, b: &str| is_similar(context, a, b)?),
    );
    d.strict(
        "op %>>(text, text) bool",
        typed!(context, |a: &str, b: &str| is_similar(context, b, a)?),
    );
}

fn with_thresholds(d: &mut Definitions<'_>) {
    d.strict(
        "op %(text, text) bool",
        typed!(context, |a: &str, b: &str| f64::from(similarity(a, b))
            >= setting(context, THRESHOLD)),
    );
    d.strict(
        "op <%(text, text) bool",
        typed!(context, |a: &str, b: &str| f64::from(word_similarity(
            a, b
        )?) >= setting(
            context,
            WORD_THRESHOLD
        )),
    );
    d.strict(
        "op %>(text, text) bool",
        typed!(context, |a: &str, b: &str| f64::from(word_similarity(
            b, a
        )?) >= setting(
            context,
            WORD_THRESHOLD
        )),
    );
    d.strict("show_limit() float4", |context, _| {
        Ok(Datum::Float4(setting(context, THRESHOLD) as f32))
    });
    d.with(Volatility::Volatile)
        .strict("set_limit(float4) float4", |context, args| {
            context
                .effects
                .set_setting(THRESHOLD.0, Some(&shown(context, &args[0])), false)?;
            Ok(args[0].clone())
        });
}

pub(crate) fn setting(context: &StatementContext, (name, default): (&str, f64)) -> f64 {
    context
        .effects
        .setting(name)
        .and_then(|text| text.parse().ok())
        .unwrap_or(default)
}

/// In their order. Each word has two blanks before it and one after.
pub(crate) fn trigrams(text: &str) -> Vec<Trigram> {
    let mut all = Vec::with_capacity(text.len() + 1);
    for word in text
        .split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty())
    {
        let mut last = [' '; 3];
        for c in word.chars().flat_map(char::to_lowercase).chain([' ']) {
            last = [last[1], last[2], c];
            all.push(last);
        }
    }
    all
}

/// Sorted.
pub(crate) fn distinct(text: &str) -> Vec<Trigram> {
    let mut all = trigrams(text);
    all.sort_unstable();
    all.dedup();
    all
}

fn share(common: usize, a: usize, b: usize) -> f32 {
    common as f32 / (a + b - common).max(1) as f32
}

fn similarity(a: &str, b: &str) -> f32 {
    let (a, b) = (distinct(a), distinct(b));
    let common = a.iter().filter(|own| b.binary_search(own).is_ok());
    share(common.count(), a.len(), b.len())
}

fn word_similarity(a: &str, b: &str) -> Result<f32> {
    best_stretch(a, b, false)
}

fn strict_word_similarity(a: &str, b: &str) -> Result<f32> {
    best_stretch(a, b, true)
}

/// The greatest similarity of `a` to a stretch of the trigrams of `b`.
fn best_stretch(a: &str, b: &str, whole_words: bool) -> Result<f32> {
    let (a, b, mut best) = (distinct(a), trigrams(b), 0.0_f32);
    let is_common = |trigram: &Trigram| a.binary_search(trigram).is_ok();
    let may_begin = |at: &usize| match whole_words {
        true => {
            let mut word = b[*at..].split_inclusive(|trigram| trigram[2] == ' ');
            b[*at][1] == ' ' && word.next().is_some_and(|it| it.iter().any(is_common))
        }
        false => is_common(&b[*at]),
    };
    for start in (0..b.len()).filter(may_begin) {
        crate::cancel::check()?;
        let (mut seen, mut common) = (BTreeSet::new(), 0);
        for trigram in &b[start..] {
            common += usize::from(seen.insert(trigram) && is_common(trigram));
            if !whole_words || trigram[2] == ' ' {
                best = best.max(share(common, a.len(), seen.len()));
            }
            // Not even all of the rest of `a` would make it better.
            if share(a.len(), a.len(), a.len() + seen.len() - common) <= best {
                break;
            }
        }
    }
    Ok(best)
}
