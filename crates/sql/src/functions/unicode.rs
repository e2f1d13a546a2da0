//! Unicode's normal forms.

use super::define::*;
use super::typed::typed;
use super::{Registry, Volatility};
use types::Result;
use unicode_normalization::UnicodeNormalization;

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Immutable);
    d.strict(
        "normalize(text, text) text",
        typed!(|text: &str, form: &str| normalized(text, form)?),
    );
    d.strict(
        "is_normalized(text, text) bool",
        typed!(|text: &str, form: &str| normalized(text, form)? == text),
    );
    d.strict(
        "is_normalized(text) bool",
        typed!(|text: &str| unicode_normalization::is_nfc(text)),
    );
}

fn normalized(text: &str, form: &str) -> Result<String> {
    Ok(match form.to_ascii_uppercase().as_str() {
        "NFC" => text.nfc().collect(),
        "NFD" => text.nfd().collect(),
        "NFKC" => text.nfkc().collect(),
        "NFKD" => text.nfkd().collect(),
        _ => return Err(invalid(format!("invalid normalization form: {form}"))),
    })
}
