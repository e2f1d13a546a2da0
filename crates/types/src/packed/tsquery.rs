//! `tsquery`: lexemes under `!`, `<->`, `&` and `|` (PostgreSQL's manual, section 8.11.2).

use super::tsvector::{WEIGHTS, quoted, take_lexeme, weight};
use super::{Kind, Reader, Value};
use crate::{Error, FormatContext, Result, SqlState};

pub static TSQUERY: Kind = Kind::of::<TsQuery>("tsquery", 3615, 3645, 'U');

/// Levels of a query's tree, which is walked by recursion.
const MAX_DEPTH: usize = 256;
/// Of a phrase, as in PostgreSQL.
pub const MAX_DISTANCE: u16 = 16384;

/// The items of the binary form, and its operators.
const TERM: u8 = 1;
const OPERATOR: u8 = 2;
const NOT: u8 = 1;
const AND: u8 = 2;
const OR: u8 = 3;
const PHRASE: u8 = 4;

#[derive(Clone, Debug, Default)]
pub enum TsQuery {
    /// Matches nothing, and is never a part of another query.
    #[default]
    Empty,
    Term(Term),
    Not(Box<TsQuery>),
    Pair(Box<TsQuery>, Joint, Box<TsQuery>),
}

#[derive(Clone, Debug, Default)]
pub struct Term {
    pub lexeme: String,
    /// A bit for each weight that it matches; without any, it matches all.
    pub weights: u8,
    pub prefix: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Joint {
    Or,
    And,
    /// The right side so many positions after the left.
    Phrase(u16),
}

impl Joint {
    fn precedence(self) -> u8 {
        match self {
            Joint::Or => 1,
            Joint::And => 2,
            Joint::Phrase(_) => 3,
        }
    }
}

impl TsQuery {
    /// 54001 if the query gets too deep.
    pub fn join(self, joint: Joint, right: TsQuery) -> Result<TsQuery> {
        match (self, right) {
            (TsQuery::Empty, only) | (only, TsQuery::Empty) => Ok(only),
            (left, right) => TsQuery::Pair(left.into(), joint, right.into()).bounded(),
        }
    }

    pub fn negated(self) -> Result<TsQuery> {
        match self {
            TsQuery::Empty => Ok(self),
            inner => TsQuery::Not(inner.into()).bounded(),
        }
    }

    /// Its terms and operators, each operator before its right and then its left side.
    pub fn nodes(&self) -> Vec<&TsQuery> {
        let (mut all, mut todo) = (Vec::new(), vec![self]);
        while let Some(node) = todo.pop() {
            match node {
                TsQuery::Empty => continue,
                TsQuery::Term(_) => {}
                TsQuery::Not(inner) => todo.push(inner),
                TsQuery::Pair(left, _, right) => todo.extend([&**left, &**right]),
            }
            all.push(node);
        }
        all
    }

    fn bounded(self) -> Result<TsQuery> {
        deeper(self.depth()).map(|_| self)
    }

    fn depth(&self) -> usize {
        match self {
            TsQuery::Not(inner) => 1 + inner.depth(),
            TsQuery::Pair(left, _, right) => 1 + left.depth().max(right.depth()),
            _ => 0,
        }
    }

    /// In parentheses if it binds less than `precedence`.
    fn text(&self, precedence: u8) -> String {
        match self {
            TsQuery::Empty => String::new(),
            TsQuery::Term(term) => {
                let weights = (0..4)
                    .rev()
                    .filter(|at| term.weights >> at & 1 == 1)
                    .map(|at| WEIGHTS[at]);
                let labels: String = term
                    .prefix
                    .then_some('*')
                    .into_iter()
                    .chain(weights)
                    .collect();
                quoted(&term.lexeme) + if labels.is_empty() { "" } else { ":" } + &labels
            }
            TsQuery::Not(inner) => format!("!{}", inner.text(u8::MAX)),
            TsQuery::Pair(left, joint, right) => {
                let own = joint.precedence();
                let (symbol, of_right) = match joint {
                    Joint::Or => ("|".into(), own),
                    Joint::And => ("&".into(), own),
                    Joint::Phrase(1) => ("<->".into(), own + 1),
                    Joint::Phrase(distance) => (format!("<{distance}>"), own + 1),
                };
                let text = format!("{} {symbol} {}", left.text(own), right.text(of_right));
                if own < precedence {
                    format!("( {text} )")
                } else {
                    text
                }
            }
        }
    }
}

impl Value for TsQuery {
    fn kind(&self) -> &'static Kind {
        &TSQUERY
    }

    fn parse(text: &str, _: &'static Kind, _: &FormatContext) -> Result<Self> {
        let mut parser = Parser {
            text,
            rest: text.trim(),
        };
        if parser.rest.is_empty() {
            return Ok(TsQuery::Empty);
        }
        let query = parser.query(0, 0)?;
        parser
            .rest
            .is_empty()
            .then_some(query)
            .ok_or_else(|| parser.error())
    }

    fn show(&self, _: &FormatContext) -> String {
        self.text(0)
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        match bytes.i32()? {
            0 => Ok(TsQuery::Empty),
            _ => decode_node(bytes, 0),
        }
    }

    fn encode(&self) -> Vec<u8> {
        let nodes = self.nodes();
        let mut out = (nodes.len() as i32).to_be_bytes().to_vec();
        for node in nodes {
            match node {
                TsQuery::Empty => {}
                TsQuery::Term(term) => {
                    out.extend([TERM, term.weights, term.prefix.into()]);
                    out.extend(term.lexeme.bytes().chain([0]));
                }
                TsQuery::Not(_) => out.extend([OPERATOR, NOT]),
                TsQuery::Pair(_, Joint::And, _) => out.extend([OPERATOR, AND]),
                TsQuery::Pair(_, Joint::Or, _) => out.extend([OPERATOR, OR]),
                TsQuery::Pair(_, Joint::Phrase(distance), _) => {
                    out.extend([[OPERATOR, PHRASE], distance.to_be_bytes()].concat())
                }
            }
        }
        out
    }
}

fn deeper(depth: usize) -> Result<usize> {
    match depth < MAX_DEPTH {
        true => Ok(depth + 1),
        false => Err(Error::new(
            SqlState::STATEMENT_TOO_COMPLEX,
            "tsquery is too complex",
        )),
    }
}

fn decode_node(bytes: &mut Reader<'_>, depth: usize) -> Result<TsQuery> {
    let depth = deeper(depth)?;
    let joint = match bytes.fixed()? {
        [TERM, weights @ ..16] => {
            return Ok(TsQuery::Term(Term {
                weights,
                prefix: bytes.fixed::<1>()? != [0],
                lexeme: bytes.terminated_text()?.into(),
            }));
        }
        [OPERATOR, NOT] => return Ok(TsQuery::Not(decode_node(bytes, depth)?.into())),
        [OPERATOR, AND] => Joint::And,
        [OPERATOR, OR] => Joint::Or,
        [OPERATOR, PHRASE] => Joint::Phrase(bytes.u16()?),
        _ => return Err(TSQUERY.malformed()),
    };
    let right = decode_node(bytes, depth)?;
    Ok(TsQuery::Pair(
        decode_node(bytes, depth)?.into(),
        joint,
        right.into(),
    ))
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn error(&self) -> Error {
        Error::syntax(format!("syntax error in tsquery: \"{}\"", self.text))
    }

    fn eat(&mut self, symbol: char) -> bool {
        self.rest = self.rest.trim_start();
        let after = self.rest.strip_prefix(symbol);
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    /// Operands with the operators between them that bind more than `precedence`.
    fn query(&mut self, precedence: u8, depth: usize) -> Result<TsQuery> {
        let mut left = self.operand(depth)?;
        while let Some((joint, rest)) = self.joint()
            && joint.precedence() > precedence
        {
            self.rest = rest;
            left = left.join(joint, self.query(joint.precedence(), deeper(depth)?)?)?;
        }
        Ok(left)
    }

    fn joint(&self) -> Option<(Joint, &'a str)> {
        let mut characters = self.rest.trim_start().chars();
        match (characters.next()?, characters.as_str()) {
            ('|', rest) => Some((Joint::Or, rest)),
            ('&', rest) => Some((Joint::And, rest)),
            ('<', rest) => {
                let (distance, rest) = rest.split_once('>')?;
                let distance = if distance == "-" {
                    1
                } else {
                    distance.parse().ok()?
                };
                (distance <= MAX_DISTANCE).then_some((Joint::Phrase(distance), rest))
            }
            _ => None,
        }
    }

    fn operand(&mut self, depth: usize) -> Result<TsQuery> {
        if self.eat('!') {
            return self.operand(deeper(depth)?)?.negated();
        }
        if self.eat('(') {
            let inner = self.query(0, deeper(depth)?)?;
            return self.eat(')').then_some(inner).ok_or_else(|| self.error());
        }
        let lexeme = take_lexeme(&mut self.rest, ":&|!()<").ok_or_else(|| self.error())?;
        let mut term = Term {
            lexeme,
            ..Term::default()
        };
        if self.eat(':') {
            for label in self.rest.chars() {
                match weight(label) {
                    Some(weight) => term.weights |= 1 << weight,
                    None if label == '*' => term.prefix = true,
                    None => break,
                }
                self.rest = &self.rest[1..];
            }
        }
        Ok(TsQuery::Term(term))
    }
}
