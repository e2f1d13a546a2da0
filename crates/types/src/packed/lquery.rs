//! `lquery`, of the extension `ltree`: a pattern for paths, `Top.*{0,2}.sport*@.!football|tennis`. See F.22.1 of PostgreSQL's manual.

use super::ltree::{Ltree, VERSION, is_of_label};
use super::{Kind, Reader, Value};
use crate::{Error, FormatContext, Result, SqlState, long_work};
use std::fmt;

/// The type's row of `pg_type`.
pub static LQUERY: Kind = Kind {
    extension: Some("ltree"),
    ordered: false,
    ..Kind::of::<Lquery>("lquery", 16008, 16009, 'U')
};

/// The largest count, which also stands for "any number".
const MAX_COUNT: usize = 65_535;

/// Its levels, which match one after the other.
pub struct Lquery(Vec<Level>);

struct Level {
    /// Empty: `*`, which any label matches.
    alternatives: Vec<Alternative>,
    is_negated: bool,
    /// The least and the most labels, if they are written.
    count: Option<(usize, usize)>,
}

struct Alternative {
    label: String,
    /// The modifiers `%`, `@` and `*`.
    by_words: bool,
    ignores_case: bool,
    is_prefix: bool,
}

/// A text, and how many of its characters have been read.
struct Parser {
    text: Vec<char>,
    at: usize,
}

impl Parser {
    fn take(&mut self, wanted: char) -> bool {
        let is_next = self.text.get(self.at) == Some(&wanted);
        self.at += usize::from(is_next);
        is_next
    }

    fn take_while(&mut self, wanted: fn(char) -> bool) -> String {
        let taken = self.text[self.at..].iter().take_while(|it| wanted(**it));
        self.at += taken.clone().count();
        taken.collect()
    }

    fn unexpected(&self) -> Error {
        match self.at < self.text.len() {
            true => Error::syntax(format!("lquery syntax error at character {}", self.at + 1)),
            false => Error::syntax("lquery syntax error").detail("Unexpected end of input."),
        }
    }

    fn level(&mut self) -> Result<Level> {
        let (mut alternatives, mut is_negated) = (Vec::new(), false);
        if !self.take('*') {
            is_negated = self.take('!');
            while alternatives.is_empty() || self.take('|') {
                alternatives.push(self.alternative()?);
            }
        }
        let count = self.take('{').then(|| self.count()).transpose()?;
        Ok(Level {
            alternatives,
            is_negated,
            count,
        })
    }

    fn alternative(&mut self) -> Result<Alternative> {
        let label = self.take_while(is_of_label);
        if label.is_empty() {
            return Err(self.unexpected());
        }
        let modifiers = self.take_while(|it| matches!(it, '%' | '@' | '*'));
        Ok(Alternative {
            label,
            by_words: modifiers.contains('%'),
            ignores_case: modifiers.contains('@'),
            is_prefix: modifiers.contains('*'),
        })
    }

    /// From behind its opening brace.
    fn count(&mut self) -> Result<(usize, usize)> {
        let low = self.number("Low")?;
        let count = match (self.take(','), low) {
            (true, low) => (low.unwrap_or(0), self.number("High")?.unwrap_or(MAX_COUNT)),
            (false, Some(both)) => (both, both),
            (false, None) => return Err(self.unexpected()),
        };
        if count.0 > count.1 {
            let (low, high) = count;
            let detail = format!("Low limit ({low}) is greater than high limit ({high}).");
            return Err(Error::syntax("lquery syntax error").detail(detail));
        }
        self.take('}')
            .then_some(count)
            .ok_or_else(|| self.unexpected())
    }

    fn number(&mut self, which: &str) -> Result<Option<usize>> {
        let digits = self.take_while(|it| it.is_ascii_digit());
        match digits.parse() {
            _ if digits.is_empty() => Ok(None),
            Ok(number) if number <= MAX_COUNT => Ok(Some(number)),
            _ => Err(
                Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "lquery syntax error").detail(
                    format!("{which} limit ({digits}) exceeds the maximum allowed ({MAX_COUNT})."),
                ),
            ),
        }
    }
}

impl Lquery {
    /// Reads the text form; 42601 if it is none.
    pub fn read(text: &str) -> Result<Lquery> {
        let (text, mut levels) = (text.chars().collect(), Vec::new());
        let mut parser = Parser { text, at: 0 };
        while levels.is_empty() || parser.take('.') {
            levels.push(parser.level()?);
        }
        match parser.at == parser.text.len() {
            true => Ok(Lquery(levels)),
            false => Err(parser.unexpected()),
        }
    }

    /// Whether the whole path matches. It tests each label at most once for each level, and fails only if its statement is canceled.
    pub fn matches(&self, path: &Ltree) -> Result<bool> {
        // How many labels the levels so far can have taken, in ascending order.
        let (mut reached, mut work) = (vec![0], 0);
        for level in &self.0 {
            let (least, most) = level.range();
            let mut next: Vec<usize> = Vec::new();
            // The labels from `from` up to here match the level.
            let mut end = 0;
            for from in reached {
                end = from.max(end);
                let limit = path.0.len().min(from + most);
                while end < limit && level.matches(&path.0[end]) {
                    end += 1;
                    work += 1;
                    long_work::check(work)?;
                }
                let first = next.last().map_or(0, |last| last + 1).max(from + least);
                next.extend(first..=end);
                work += 1;
                long_work::check(work)?;
            }
            reached = next;
        }
        Ok(reached.last() == Some(&path.0.len()))
    }
}

impl Level {
    fn range(&self) -> (usize, usize) {
        self.count.unwrap_or(match self.alternatives.is_empty() {
            true => (0, MAX_COUNT),
            false => (1, 1),
        })
    }

    fn matches(&self, label: &str) -> bool {
        self.alternatives.is_empty()
            || self.alternatives.iter().any(|it| it.matches(label)) != self.is_negated
    }
}

impl Alternative {
    fn matches(&self, label: &str) -> bool {
        let is_same = |own: &str, other: &str| match self.is_prefix {
            true => other.starts_with(own),
            false => other == own,
        };
        let fits = |own: &str, other: &str| match self.ignores_case {
            true => is_same(&own.to_lowercase(), &other.to_lowercase()),
            false => is_same(own, other),
        };
        match self.by_words {
            true => words(&self.label).all(|own| words(label).any(|other| fits(own, other))),
            false => fits(&self.label, label),
        }
    }
}

fn words(label: &str) -> impl Iterator<Item = &str> {
    label.split('_').filter(|it| !it.is_empty())
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_star = self.alternatives.is_empty();
        let mut mark = |is_set: bool, text: &str| f.write_str(if is_set { text } else { "" });
        mark(is_star, "*")?;
        mark(self.is_negated, "!")?;
        for (number, it) in self.alternatives.iter().enumerate() {
            mark(number > 0, "|")?;
            mark(true, &it.label)?;
            mark(it.by_words, "%")?;
            mark(it.ignores_case, "@")?;
            mark(it.is_prefix, "*")?;
        }
        match self.count {
            None => Ok(()),
            Some((least, most)) if least == most => write!(f, "{{{least}}}"),
            Some((0, MAX_COUNT)) => f.write_str(if is_star { "" } else { "{,}" }),
            Some((0, most)) => write!(f, "{{,{most}}}"),
            Some((least, MAX_COUNT)) => write!(f, "{{{least},}}"),
            Some((least, most)) => write!(f, "{{{least},{most}}}"),
        }
    }
}

impl Value for Lquery {
    fn kind(&self) -> &'static Kind {
        &LQUERY
    }

    fn parse(text: &str, _: &'static Kind, _: &FormatContext) -> Result<Self> {
        Lquery::read(text)
    }

    fn show(&self, _: &FormatContext) -> String {
        Vec::from_iter(self.0.iter().map(Level::to_string)).join(".")
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        match bytes.fixed()? {
            [VERSION] => Lquery::read(bytes.text(bytes.0.len())?),
            _ => Err(kind.malformed()),
        }
    }

    fn encode(&self) -> Vec<u8> {
        [&[VERSION], self.show(&FormatContext::default()).as_bytes()].concat()
    }
}
