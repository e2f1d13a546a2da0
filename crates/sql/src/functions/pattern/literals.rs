//! The characters that every match of a regular expression has, as a pattern of LIKE. Indexes serve those by a prefix or by trigrams.

use super::parts::{Builder, Language};
use super::syntax::{Edge, Options, parse};

const ANY: &str = "%";

/// A pattern that each text is LIKE in which `expression` finds a match; with `ignore_case`, ILIKE. `^ab+c` gives `\a\b%\c%`.
/// An expression with an error gives one that all texts are like.
pub fn like_pattern(expression: &str, ignore_case: bool) -> String {
    let mut like = Like {
        pattern: ANY.to_owned(),
        is_open: true,
        is_at_start: true,
        ignore_case,
    };
    let parsed = parse(expression, Options::default());
    if let Ok(root) = parsed.and_then(|it| Builder::default().choice(it.branches)) {
        like.add(&root.language);
    }
    like.skip();
    like.pattern
}

struct Like {
    pattern: String,
    /// It ends with [`ANY`].
    is_open: bool,
    /// Nothing that can match a character has been added.
    is_at_start: bool,
    ignore_case: bool,
}

impl Like {
    fn add(&mut self, language: &Language) {
        match language {
            // Beyond ASCII, ILIKE and `~*` differ in which letters are the same.
            Language::Class(class) => match class.single() {
                Some(c) if c.is_ascii() || !self.ignore_case => {
                    self.pattern.extend(['\\', c]);
                    (self.is_open, self.is_at_start) = (false, false);
                }
                _ => self.skip(),
            },
            Language::Sequence(parts) => parts.iter().for_each(|it| self.add(it)),
            Language::Repeat { of, min: 1.., .. } => {
                self.add(of);
                self.skip();
            }
            Language::Repeat { .. } | Language::Choice(_) => self.skip(),
            Language::Edge(Edge::TextStart) if self.is_at_start => {
                self.pattern.clear();
                self.is_open = false;
            }
            Language::Edge(_) | Language::Look { .. } => {}
        }
    }

    /// Any characters may come here.
    fn skip(&mut self) {
        if !self.is_open {
            self.pattern.push_str(ANY);
        }
        (self.is_open, self.is_at_start) = (true, false);
    }
}
