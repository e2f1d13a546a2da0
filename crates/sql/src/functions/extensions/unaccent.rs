//! `unaccent`: Latin and Greek letters without their marks, ligatures as their letters, and plain punctuation.

use crate::functions::define::*;
use crate::functions::typed::typed;
use types::Error;
use unicode_normalization::UnicodeNormalization;

/// What Unicode does not decompose: each character before what stands for it.
const REPLACEMENTS: &str = "ßss ẞSS æae ÆAE œoe ŒOE øo ØO đd ĐD ðd ÐD þth ÞTH łl ŁL ħh ĦH ıi ŧt ŦT ŋn ŊN \
    ŀl ĿL ёе ЁЕ ‘' ’' “\" ”\" –- —- …... «<< »>> ©(C) ®(R) ¡! ¿? ×* ÷/";

pub(super) fn register(d: &mut Definitions<'_>) {
    let mut d = d.with(crate::functions::Volatility::Stable);
    d.strict("unaccent(text) text", typed!(|text: &str| unaccent(text)));
    d.strict(
        "unaccent(regdictionary, text) text",
        |context, args| match context.catalog.extension(oid(args, 0)?) {
            Some(_) => text_datum(unaccent(text(args, 1)?)),
            None => Err(Error::unsupported(
                "unaccent with another dictionary than its own",
            )),
        },
    );
    d.strict(
        "unaccent(text, text) text",
        typed!(
            |dictionary: &str, text: &str| match dictionary.rsplit('.').next() {
                Some("unaccent") => unaccent(text),
                _ => return Err(Error::unsupported(format!("dictionary \"{dictionary}\""))),
            }
        ),
    );
}

pub(in crate::functions) fn unaccent(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_ascii() {
            out.push(c);
        } else if let Some(plain) = REPLACEMENTS
            .split(' ')
            .find_map(|rule| rule.strip_prefix(c))
        {
            out.push_str(plain);
        } else if matches!(c, '\u{c0}'..='\u{24f}' | '\u{300}'..='\u{3ce}' | '\u{1e00}'..='\u{1fff}' | '\u{fb00}'..='\u{fb06}')
        {
            out.extend(
                c.nfkd()
                    .filter(|part| !('\u{300}'..='\u{36f}').contains(part)),
            );
        } else {
            out.push(c);
        }
    }
    out
}
