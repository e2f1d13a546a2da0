//! The locale that the options of CREATE DATABASE give.

use crate::catalog::collations::BUILT_IN;
use crate::catalog::locale::{Locale, TextOrder};
use std::collections::BTreeMap;
use types::collation::language_tag;
use types::{Error, Result, SqlState};

const INVALID_OBJECT_DEFINITION: SqlState = SqlState(*b"42P17");

/// `given`: options by their names. What they leave open is as in the `template`.
pub(super) fn of(given: &BTreeMap<String, String>, template: &Locale) -> Result<Locale> {
    if given.is_empty() {
        return Ok(template.clone());
    }
    let invalid = |message: String| Error::new(INVALID_OBJECT_DEFINITION, message);
    let option = |name: &str| given.get(name).or(given.get("locale"));
    let provider = match (given.get("locale_provider"), &template.icu) {
        (Some(provider), _) => provider.to_ascii_lowercase(),
        (None, Some(_)) => "icu".into(),
        (None, None) => "libc".into(),
    };
    let collate = option("lc_collate").unwrap_or(&template.collate).clone();
    let ctype = option("lc_ctype").unwrap_or(&template.ctype).clone();
    let (icu, order) = match provider.as_str() {
        "icu" => {
            let missing = "ICU locale must be specified";
            let name = option("icu_locale").or(template.icu.as_ref());
            let name =
                name.ok_or_else(|| Error::new(SqlState::INVALID_PARAMETER_VALUE, missing))?;
            let tag = language_tag(name)?;
            let order = TextOrder::of_language(&tag)?;
            (Some(tag), order)
        }
        "libc" | "builtin" if given.contains_key("icu_locale") => {
            let message = "ICU locale cannot be specified unless locale provider is ICU";
            return Err(invalid(message.into()));
        }
        "libc" => (None, order_of_libc(&collate)?),
        // All of its locales order bytes, whatever LC_COLLATE says.
        "builtin" => {
            return Ok(Locale {
                ctype,
                ..Locale::default()
            });
        }
        other => return Err(invalid(format!("unrecognized locale provider: {other}"))),
    };
    Ok(Locale {
        collate,
        ctype,
        icu,
        order,
    })
}

fn order_of_libc(name: &str) -> Result<TextOrder> {
    let base = name.split(['.', '@']).next().unwrap_or_default();
    if matches!(base, "" | "C" | "POSIX") {
        return Ok(TextOrder::default());
    }
    // The C library has countries that ICU lists only with a script, as `zh_CN`.
    let language = base.split(['_', '-']).next().unwrap_or_default();
    if !BUILT_IN.iter().any(|it| it.locale == language) {
        let message = format!("invalid LC_COLLATE locale name: \"{name}\"");
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message)
            .hint("If the locale name is specific to ICU, use ICU_LOCALE."));
    }
    TextOrder::of_language(&language_tag(base)?)
}
