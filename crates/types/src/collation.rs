//! Orders of text other than that of its bytes: those of ICU's locales (Unicode Technical Standard 10).
//!
//! A collation is a part of a type ([`crate::packed::collated`]). It is made once in a process and stays, so that types and values
//! point to it. Its *written* form says all that decides its order: who reads a descriptor or a value needs no catalog.

mod ascii;

use crate::packed::Kind;
use crate::{Error, Result, SqlState};
use ascii::AsciiTable;
use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, MaxVariable, Strength};
use icu_collator::{Collator, CollatorBorrowed};
use icu_locale_core::Locale;
use std::cell::Cell;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock, PoisonError};

/// Stands for the library's algorithm and data, on which stored keys depend: see decision 35.
pub const VERSION: &str = "1";
/// Collations in a process from which on no more can be defined. Each takes two or three kilobytes until the process ends.
const MAX_COLLATIONS: usize = 1 << 16;
/// The longest name of a locale, in bytes; ICU's own bound is 157.
const MAX_LOCALE_BYTES: usize = 157;

static KNOWN: Mutex<BTreeMap<String, &'static Collation>> = Mutex::new(BTreeMap::new());

thread_local! {
    /// The values of a column have one collation.
    static LAST_READ: Cell<Option<&'static Collation>> = const { Cell::new(None) };
}

pub struct Collation {
    /// Its object id in `pg_collation`.
    pub oid: u32,
    /// Only texts with the same bytes are equal.
    pub is_deterministic: bool,
    written: String,
    /// `None`: the order of bytes.
    collator: Option<CollatorBorrowed<'static>>,
    ascii: OnceLock<Option<AsciiTable>>,
    pub(crate) kinds: OnceLock<[Kind; 4]>,
}

impl Collation {
    /// `locale` is a language tag as [`language_tag`] gives them, or `C`.
    pub fn of(oid: u32, locale: &str, is_deterministic: bool) -> Result<&'static Collation> {
        let written = format!("{VERSION} {oid} {} {locale}", u8::from(is_deterministic));
        let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(found) = known.get(&written) {
            return Ok(found);
        }
        let made: &'static Collation = Box::leak(Box::new(Collation {
            oid,
            is_deterministic,
            collator: (locale != "C").then(|| collator(locale)).transpose()?,
            written: written.clone(),
            ascii: OnceLock::new(),
            kinds: OnceLock::new(),
        }));
        known.insert(written, made);
        Ok(made)
    }

    /// 54000 if this process has seen too many.
    pub fn check_room() -> Result<()> {
        match KNOWN.lock().unwrap_or_else(PoisonError::into_inner).len() < MAX_COLLATIONS {
            true => Ok(()),
            false => Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "too many collations were defined since this node started",
            )),
        }
    }

    /// That of a text which is made of texts of different collations. Nothing may be compared by it.
    pub fn indeterminate() -> &'static Collation {
        Collation::of(0, "C", true).expect("the order of bytes needs no locale")
    }

    pub fn is_indeterminate(&self) -> bool {
        self.oid == 0
    }

    pub fn written(&self) -> &str {
        &self.written
    }

    /// Reads [`Collation::written`]. One of another [`VERSION`] is an error: its keys are in another order.
    pub fn read(written: &str) -> Result<&'static Collation> {
        if let Some(last) = LAST_READ.get().filter(|last| last.written == written) {
            return Ok(last);
        }
        let unknown = || Error::corrupt(format!("collation \"{written}\" is of another version"));
        let parts: Vec<&str> = written.split(' ').collect();
        let [VERSION, oid, deterministic, locale] = parts[..] else {
            return Err(unknown());
        };
        let found = Collation::of(
            oid.parse().map_err(|_| unknown())?,
            locale,
            deterministic == "1",
        )?;
        LAST_READ.set(Some(found));
        Ok(found)
    }

    /// Of texts in UTF-8.
    pub fn compare(&self, a: &[u8], b: &[u8]) -> Ordering {
        if let Some(order) = self.ascii().and_then(|table| table.compare(a, b)) {
            return order;
        }
        match &self.collator {
            Some(collator) if a != b => match collator.compare_utf8(a, b) {
                Ordering::Equal if self.is_deterministic => a.cmp(b),
                order => order,
            },
            _ => a.cmp(b),
        }
    }

    /// The first bytes of a text's sort key. Where those of two texts differ, they tell their order.
    pub fn abbreviated(&self, text: &[u8]) -> u64 {
        let mut key = Vec::new();
        self.write_key(text, &mut key);
        u64::from_be_bytes(std::array::from_fn(|at| key.get(at).copied().unwrap_or(0)))
    }

    /// Appends bytes that compare as texts do: the sort key, and if that leaves ties to be broken, a zero and the text.
    pub(crate) fn write_key(&self, text: &[u8], key: &mut Vec<u8>) {
        key.reserve(3 * text.len() + 8);
        if let Some(collator) = &self.collator
            && !self.ascii().is_some_and(|table| table.write_key(text, key))
        {
            let Ok(()) = collator.write_sort_key_utf8_to(text, key);
        }
        if self.is_deterministic {
            key.push(0);
            key.extend_from_slice(text);
        }
    }

    fn ascii(&self) -> Option<&AsciiTable> {
        let make = || AsciiTable::of(self.collator.as_ref()?);
        self.ascii.get_or_init(make).as_ref()
    }
}

impl PartialEq for Collation {
    fn eq(&self, other: &Collation) -> bool {
        std::ptr::eq(self, other)
    }
}

impl std::fmt::Debug for Collation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.written)
    }
}

/// A locale's name in its standard form (BCP 47), from that or an older one: `en_US.utf8`, `de@collation=phonebook`.
pub fn language_tag(name: &str) -> Result<String> {
    if name.len() > MAX_LOCALE_BYTES {
        return Err(no_locale(name));
    }
    let (base, keywords) = name.split_once('@').unwrap_or((name, ""));
    let mut tag = match base.split('.').next().unwrap_or_default() {
        "" | "root" => "und".to_string(),
        base => base.replace('_', "-"),
    };
    for (at, keyword) in keywords.to_lowercase().split_terminator(';').enumerate() {
        let (key, value) = keyword.split_once('=').ok_or_else(|| no_locale(name))?;
        let [key, value] = [key, value].map(|word| {
            let found = OLDER_WORDS.iter().find(|(older, _)| *older == word);
            found.map_or(word, |(_, standard)| *standard)
        });
        tag.push_str(&format!(
            "{}-{key}-{value}",
            if at == 0 { "-u" } else { "" }
        ));
    }
    let locale = Locale::try_from_str(&tag).map_err(|_| no_locale(name))?;
    collator(&tag).map(|_| locale.to_string())
}

/// Keys and values behind `@`, and what they are in a language tag.
const OLDER_WORDS: [(&str, &str); 19] = [
    ("collation", "co"),
    ("colalternate", "ka"),
    ("colbackwards", "kb"),
    ("colcaselevel", "kc"),
    ("colcasefirst", "kf"),
    ("colnormalization", "kk"),
    ("colnumeric", "kn"),
    ("colreorder", "kr"),
    ("colstrength", "ks"),
    ("primary", "level1"),
    ("secondary", "level2"),
    ("tertiary", "level3"),
    ("quaternary", "level4"),
    ("identical", "identic"),
    ("non-ignorable", "noignore"),
    ("phonebook", "phonebk"),
    ("traditional", "trad"),
    ("yes", "true"),
    ("no", "false"),
];

fn no_locale(name: &str) -> Error {
    Error::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!(
            "could not convert locale name \"{name}\" to language tag: U_ILLEGAL_ARGUMENT_ERROR"
        ),
    )
}

fn collator(tag: &str) -> Result<CollatorBorrowed<'static>> {
    let locale = Locale::try_from_str(tag).map_err(|_| no_locale(tag))?;
    let unfit = || {
        Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("could not open collator for locale \"{tag}\": U_ILLEGAL_ARGUMENT_ERROR"),
        )
    };
    let mut options = CollatorOptions::default();
    for (key, value) in locale.extensions.unicode.keywords.iter() {
        // `true` is the same as no value.
        match (key.as_str(), value.to_string().as_str()) {
            ("ks", "level1") => options.strength = Some(Strength::Primary),
            ("ks", "level2") => options.strength = Some(Strength::Secondary),
            ("ks", "level3") => options.strength = Some(Strength::Tertiary),
            ("ks", "level4") => options.strength = Some(Strength::Quaternary),
            ("ks", "identic") => options.strength = Some(Strength::Identical),
            ("ka", "shifted") => options.alternate_handling = Some(AlternateHandling::Shifted),
            ("ka", "noignore") => {
                options.alternate_handling = Some(AlternateHandling::NonIgnorable)
            }
            ("kc", "" | "true") => options.case_level = Some(CaseLevel::On),
            ("kc", "false") => options.case_level = Some(CaseLevel::Off),
            ("kv", "space") => options.max_variable = Some(MaxVariable::Space),
            ("kv", "punct") => options.max_variable = Some(MaxVariable::Punctuation),
            ("kv", "symbol") => options.max_variable = Some(MaxVariable::Symbol),
            ("kv", "currency") => options.max_variable = Some(MaxVariable::Currency),
            // The library reads these itself.
            ("kn", "" | "true" | "false") | ("kf", "upper" | "lower" | "false") => {}
            ("ks" | "ka" | "kc" | "kv" | "kn" | "kf", _) => return Err(unfit()),
            (key @ ("kb" | "kr"), _) => {
                return Err(Error::unsupported(format!(
                    "the setting \"{key}\" of a collation"
                )));
            }
            _ => {}
        }
    }
    Collator::try_new((&locale).into(), options).map_err(|_| unfit())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Datum, FormatContext, SqlType};

    fn stored_key(collation: &'static Collation, text: &str) -> Vec<u8> {
        let sql_type = SqlType::Text.collated(Some(collation));
        let value = Datum::parse_text(text, &sql_type, &FormatContext::default()).expect(text);
        let mut key = Vec::new();
        crate::key::encode(&mut key, &value, false, false);
        key
    }

    /// If this fails after an update of ICU4X, stored keys are out of order: see decision 35.
    #[test]
    fn sort_keys_are_those_of_this_version() {
        let mut digest = 0u64;
        for locale in [
            "und",
            "de-u-co-phonebk",
            "sv",
            "ja",
            "zh",
            "ko",
            "ru",
            "tr",
            "ar",
            "und-u-ka-shifted-kn-ks-level4",
        ] {
            let collation = Collation::of(1, locale, false).expect(locale);
            for character in ('\u{1}'..'\u{1fb00}').step_by(13) {
                for byte in stored_key(collation, &format!("{character}12")) {
                    digest = (digest ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
                }
            }
        }
        assert_eq!((VERSION, digest), ("1", 12_198_783_639_298_290_778));
    }

    #[test]
    fn ascii_has_a_table_where_each_character_stands_alone() {
        let has_table = |locale| {
            Collation::of(1, locale, true)
                .expect(locale)
                .ascii()
                .is_some()
        };
        assert_eq!(["en-US", "tr", "und-u-ks-level2"].map(has_table), [true; 3]);
        assert_eq!(["cs", "nb", "en-u-kn"].map(has_table), [false; 3]);
    }

    #[test]
    fn keys_compare_as_texts_do() {
        let letters = [
            "", "a", "A", "ä", "a\u{308}", "ß", "ss", "-", " ", "2", "10", "ch", "é", "ı", "あ",
            "ア",
        ];
        let words = letters
            .iter()
            .flat_map(|a| letters.iter().map(move |b| format!("{a}{b}")));
        let words: Vec<String> = words.collect();
        for (locale, is_deterministic) in [
            ("cs", true),
            ("fr-CA", true),
            ("da-u-kn", true),
            ("und-u-ks-level2", false),
            ("und-u-ka-shifted-kc-ks-level1", false),
        ] {
            let collation = Collation::of(1, locale, is_deterministic).expect(locale);
            let keys: Vec<Vec<u8>> = words
                .iter()
                .map(|word| stored_key(collation, word))
                .collect();
            for (a, key_a) in words.iter().zip(&keys) {
                for (b, key_b) in words.iter().zip(&keys) {
                    assert_eq!(
                        collation.compare(a.as_bytes(), b.as_bytes()),
                        key_a.cmp(key_b),
                        "{a:?} {b:?} in {locale}"
                    );
                }
            }
        }
    }
}
