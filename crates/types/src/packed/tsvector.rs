//! `tsvector`: the lexemes of a document, with their positions and weights (PostgreSQL's manual, section 8.11.1).

use super::{Kind, Reader, Value};
use crate::{Error, FormatContext, Result};
use std::collections::BTreeMap;

pub static TSVECTOR: Kind = Kind::of::<TsVector>("tsvector", 3614, 3643, 'U');

/// The letters of the weights 0 to 3.
pub const WEIGHTS: [char; 4] = ['D', 'C', 'B', 'A'];

/// A position shares 16 bits with its weight. Later words all have the last one.
const POSITION_BITS: u16 = 14;
const MAX_POSITION: u16 = (1 << POSITION_BITS) - 1;
/// Positions that are kept of one lexeme, as in PostgreSQL.
const MAX_POSITIONS: usize = 256;

/// For each lexeme the weight at each of its positions, of which there may be none.
#[derive(Default)]
pub struct TsVector(pub BTreeMap<String, BTreeMap<u16, u8>>);

/// The weight that a letter stands for.
pub fn weight(letter: char) -> Option<u8> {
    WEIGHTS
        .iter()
        .position(|own| own.eq_ignore_ascii_case(&letter))
        .map(|at| at as u8)
}

impl TsVector {
    /// Adds a lexeme with positions and their weights.
    pub fn add(&mut self, lexeme: &str, positions: impl IntoIterator<Item = (usize, u8)>) {
        let known = self.0.entry(lexeme.into()).or_default();
        for (position, weight) in positions {
            if known.len() < MAX_POSITIONS {
                let own = known
                    .entry(position.min(MAX_POSITION.into()) as u16)
                    .or_default();
                *own = weight.max(*own);
            }
        }
    }
}

impl Value for TsVector {
    fn kind(&self) -> &'static Kind {
        &TSVECTOR
    }

    fn parse(text: &str, _: &'static Kind, _: &FormatContext) -> Result<Self> {
        read(text.trim_start())
            .ok_or_else(|| Error::syntax(format!("syntax error in tsvector: \"{text}\"")))
    }

    fn show(&self, _: &FormatContext) -> String {
        let entries = self.0.iter().map(|(lexeme, positions)| {
            let mut entry = quoted(lexeme);
            for (at, (position, weight)) in positions.iter().enumerate() {
                entry.push(if at == 0 { ':' } else { ',' });
                entry.push_str(&position.to_string());
                entry.extend((*weight > 0).then(|| WEIGHTS[usize::from(*weight)]));
            }
            entry
        });
        entries.collect::<Vec<_>>().join(" ")
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        let mut all = TsVector::default();
        for _ in 0..bytes.i32()? {
            let lexeme = bytes.terminated_text()?;
            let positions = (0..bytes.u16()?)
                .map(|_| bytes.u16())
                .collect::<Result<Vec<_>>>()?;
            all.add(
                lexeme,
                positions
                    .iter()
                    .map(|own| ((own & MAX_POSITION).into(), (own >> POSITION_BITS) as u8)),
            );
        }
        Ok(all)
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = (self.0.len() as i32).to_be_bytes().to_vec();
        for (lexeme, positions) in &self.0 {
            out.extend(lexeme.bytes().chain([0]));
            out.extend((positions.len() as u16).to_be_bytes());
            for (position, weight) in positions {
                out.extend((position | u16::from(*weight) << POSITION_BITS).to_be_bytes());
            }
        }
        out
    }
}

fn read(mut rest: &str) -> Option<TsVector> {
    let mut all = TsVector::default();
    while !rest.is_empty() {
        let lexeme = take_lexeme(&mut rest, ":")?;
        all.add(&lexeme, []);
        if let Some(after) = rest.strip_prefix(':') {
            let list;
            (list, rest) = after.split_once(char::is_whitespace).unwrap_or((after, ""));
            for item in list.split(',') {
                let weight = weight(item.chars().last()?);
                let position: usize = item[..item.len() - usize::from(weight.is_some())]
                    .parse()
                    .ok()
                    .filter(|at| *at > 0)?;
                all.add(&lexeme, [(position, weight.unwrap_or(0))]);
            }
        }
        rest = rest.trim_start();
    }
    Some(all)
}

/// Takes a lexeme in quotes, or one that ends before a blank or one of `ends`.
pub(super) fn take_lexeme(rest: &mut &str, ends: &str) -> Option<String> {
    let quoted = rest.starts_with('\'');
    let (mut word, mut characters) = (String::new(), rest[usize::from(quoted)..].chars());
    while quoted
        || characters
            .as_str()
            .starts_with(|c: char| !ends.contains(c) && !c.is_whitespace())
    {
        match characters.next()? {
            '\\' => word.push(characters.next()?),
            '\'' if quoted && characters.as_str().starts_with('\'') => {
                word.push(characters.next()?)
            }
            '\'' if quoted => break,
            other => word.push(other),
        }
    }
    *rest = characters.as_str();
    (!word.is_empty()).then_some(word)
}

pub(super) fn quoted(lexeme: &str) -> String {
    format!("'{}'", lexeme.replace('\\', "\\\\").replace('\'', "''"))
}
