//! What each configuration makes of a word: nothing of a stop word, the stem of any other.
//!
//! The stemmers are Snowball's in an older version than PostgreSQL's. Where the newer ones spell a word differently before they
//! cut it, that is done here.

use rust_stemmers::{Algorithm, Stemmer};
use rustc_hash::FxHashSet;
use std::sync::LazyLock;
use types::packed::regconfig::SearchConfig;

static STOP_WORDS: LazyLock<FxHashSet<(&str, &str)>> = LazyLock::new(|| {
    let lines = include_str!("stop_words.txt").lines();
    let lines = lines
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once(' '));
    lines
        .flat_map(|(language, words)| words.split(' ').map(move |word| (language, word)))
        .collect()
});

/// The lexeme of a word in lower case; `None` for a stop word.
pub(super) fn lexeme(config: SearchConfig, word: &str) -> Option<String> {
    use SearchConfig as C;
    let config = if config == C::Russian && word.is_ascii() {
        C::English
    } else {
        config
    };
    (!is_stop_word(config, word)).then(|| stemmed(config, word))
}

/// Whether there is a list of them for the language.
pub(crate) fn has_stop_words(language: SearchConfig) -> bool {
    static LANGUAGES: LazyLock<FxHashSet<&str>> =
        LazyLock::new(|| STOP_WORDS.iter().map(|it| it.0).collect());
    LANGUAGES.contains(language.name())
}

pub(super) fn is_stop_word(language: SearchConfig, word: &str) -> bool {
    STOP_WORDS.contains(&(language.name(), word))
}

pub(super) fn stemmed(language: SearchConfig, word: &str) -> String {
    use SearchConfig as C;
    let algorithm = match language {
        C::Simple => return word.into(),
        C::Arabic => Algorithm::Arabic,
        C::Danish => Algorithm::Danish,
        C::Dutch => Algorithm::Dutch,
        C::English => Algorithm::English,
        C::Finnish => Algorithm::Finnish,
        C::French => Algorithm::French,
        C::German => Algorithm::German,
        C::Greek => Algorithm::Greek,
        C::Hungarian => Algorithm::Hungarian,
        C::Italian => Algorithm::Italian,
        C::Norwegian => Algorithm::Norwegian,
        C::Portuguese => Algorithm::Portuguese,
        C::Romanian => Algorithm::Romanian,
        C::Russian => Algorithm::Russian,
        C::Spanish => Algorithm::Spanish,
        C::Swedish => Algorithm::Swedish,
        C::Tamil => Algorithm::Tamil,
        C::Turkish => Algorithm::Turkish,
    };
    let stem = stem(algorithm, word);
    if stem.is_empty() { word.into() } else { stem }
}

fn stem(algorithm: Algorithm, word: &str) -> String {
    let stemmer = Stemmer::create(algorithm);
    match algorithm {
        Algorithm::French if word.contains(['ë', 'ï']) => french_with_diaeresis(&stemmer, word),
        Algorithm::German => stemmer
            .stem(&german_ending(with_umlauts(word)))
            .into_owned(),
        // The stemmer knows these two letters with a cedilla only.
        Algorithm::Romanian => {
            let with_cedillas = word.replace('ș', "ş").replace('ț', "ţ");
            stemmer
                .stem(&with_cedillas)
                .replace('ş', "ș")
                .replace('ţ', "ț")
        }
        Algorithm::Russian => stemmer.stem(&word.replace('ё', "е")).into_owned(),
        _ => stemmer.stem(word).into_owned(),
    }
}

/// A vowel with a diaeresis may begin an ending as one behind a consonant does, but not that of a verb in `-ir`.
fn french_with_diaeresis(stemmer: &Stemmer, word: &str) -> String {
    let parted = word.replace('ë', "He").replace('ï', "Hi");
    let stem = stemmer.stem(&parted);
    let ending = parted.strip_prefix(&*stem).unwrap_or_default();
    let is_of_noun = ["e", "iqu", "ism", "ist", "ité", "if", "iv"]
        .iter()
        .any(|own| ending.starts_with(own));
    match stem.ends_with('H') && !is_of_noun {
        true => stemmer.stem(word).into_owned(),
        false => stem.replace("He", "ë").replace("Hi", "ï").replace('H', ""),
    }
}

fn is_german_vowel(letter: char) -> bool {
    "aeiouyäöü".contains(letter)
}

/// `ae`, `oe` and `ue` stand for umlauts, unless the `u` follows a vowel or a `q`.
fn with_umlauts(word: &str) -> String {
    let (mut spelled, mut before) = (String::with_capacity(word.len()), ' ');
    let mut letters = word.chars().peekable();
    while let Some(letter) = letters.next() {
        let umlaut = match letter {
            'a' => Some('ä'),
            'o' => Some('ö'),
            'u' if before != 'q' && !is_german_vowel(before) => Some('ü'),
            _ => None,
        };
        before = umlaut
            .filter(|_| letters.next_if_eq(&'e').is_some())
            .unwrap_or(letter);
        spelled.push(before);
    }
    spelled.replace('ß', "ss")
}

/// For the endings that the stemmer does not know, one that it cuts to the same stem.
fn german_ending(word: String) -> String {
    // An ending counts behind the first consonant that follows a vowel, and behind three letters.
    let may_be_cut = |stem: &str| {
        let from_vowel = stem.trim_start_matches(|letter| !is_german_vowel(letter));
        stem.chars().count() >= 3 && from_vowel.contains(|letter| !is_german_vowel(letter))
    };
    for (ending, known) in [
        ("erinnen", "er"),
        ("erin", "er"),
        ("lns", "le"),
        ("ln", "le"),
    ] {
        if let Some(stem) = word.strip_suffix(ending).filter(|stem| may_be_cut(stem)) {
            return format!("{stem}{known}");
        }
    }
    match word.ends_with("system") {
        true => word + "e",
        false => word,
    }
}
