//! PostgreSQL 18's keywords (manual, appendix C), and those that cannot stand as a plain column name, and so
//! are quoted when shown: everything but the non-reserved ones.

use std::collections::BTreeSet;
use std::sync::LazyLock;

/// All of them, sorted, in COPY text format: the columns of `pg_get_keywords()`.
const ALL: &str = include_str!("data/keywords.tsv");

pub struct Keyword {
    pub word: &'static str,
    /// `U`, `C`, `T` or `R`: the more reserved, the later.
    pub category: char,
    /// May be a column's alias without AS.
    pub bare_label: bool,
    pub category_text: &'static str,
    pub label_text: &'static str,
}

pub fn all() -> impl Iterator<Item = Keyword> {
    ALL.lines().filter_map(|line| {
        let mut fields = line.split('\t');
        Some(Keyword {
            word: fields.next()?,
            category: fields.next()?.chars().next()?,
            bare_label: fields.next()? == "t",
            category_text: fields.next()?,
            label_text: fields.next()?,
        })
    })
}

/// Whether an identifier that is otherwise plain needs quotes.
pub fn must_be_quoted(word: &str) -> bool {
    static QUOTED: LazyLock<BTreeSet<&str>> = LazyLock::new(|| {
        let reserved = all().filter(|it| it.category != 'U');
        reserved.map(|it| it.word).collect()
    });
    QUOTED.contains(word)
}
