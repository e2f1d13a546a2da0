//! `to_number`: each place of the template takes one character, so `99` reads 12 from 1234. A sign counts only where the
//! template has a place for it, or before the first digit.

use super::{Node, SignKind, Template, parse};
use crate::{Error, Numeric, Result, SqlState};

/// `to_number(text, template)`.
pub fn to_number(text: &str, template: &str) -> Result<Numeric> {
    let template = parse(template)?;
    if template.exponent || template.roman.is_some() {
        return Err(Error::unsupported("EEEE and RN in to_number"));
    }
    let mut reader = Reader {
        template: &template,
        has_point: template.nodes.contains(&Node::Point),
        has_anchored_sign: template.nodes.contains(&Node::Sign(SignKind::Anchored)),
        has_sign: template.nodes.iter().any(|it| matches!(it, Node::Sign(_))),
        rest: text,
        sign: None,
        whole: String::new(),
        fraction: None,
    };
    for node in &template.nodes {
        reader.read(*node);
    }
    if !reader.has_digits() {
        return Err(crate::text::invalid_syntax("numeric", text));
    }
    if reader.whole.trim_start_matches('0').len() > template.integer_places {
        let state = SqlState::NUMERIC_VALUE_OUT_OF_RANGE;
        return Err(Error::new(state, "numeric field overflow"));
    }
    let (sign, fraction) = (
        reader.sign.unwrap_or('+'),
        reader.fraction.unwrap_or_default(),
    );
    let digits = format!("{sign}0{}.{fraction}", reader.whole);
    let value = Numeric::parse_sql(digits.trim_end_matches('.'))?;
    match template.shift {
        Some(places) => value.mul(&Numeric::from(10i64).power(&Numeric::from(-(places as i64)))?),
        None => Ok(value),
    }
}

struct Reader<'t> {
    template: &'t Template,
    has_point: bool,
    has_anchored_sign: bool,
    has_sign: bool,
    rest: &'t str,
    sign: Option<char>,
    whole: String,
    /// `Some` once the point is read.
    fraction: Option<String>,
}

impl Reader<'_> {
    fn read(&mut self, node: Node) {
        let signs = match node {
            Node::Digit { .. } | Node::Point => return self.place(node),
            Node::Group if !self.template.fill => {
                self.take(|c| c == ',');
                return;
            }
            Node::Literal(_) => {
                self.take(|_| true);
                return;
            }
            Node::Ordinal { .. } if !self.has_point => {
                self.skip_other();
                return self.skip_other();
            }
            Node::Group | Node::Ordinal { .. } | Node::Sign(SignKind::Anchored) => return,
            Node::Currency => "",
            Node::Sign(SignKind::Minus) => "-",
            Node::Sign(SignKind::Plus) => "+",
            Node::Sign(SignKind::InPlace) => "+-",
        };
        match self.take(|c| signs.contains(c)) {
            Some(sign) => self.sign = Some(sign),
            None => self.skip_other(),
        }
    }

    /// The place of a digit or of the point, which may hold either.
    fn place(&mut self, node: Node) {
        let (brackets, places) = (self.template.brackets, self.template.fraction_places);
        self.take(|c| c == ' ');
        if self.sign.is_none() && node != Node::Point && !self.has_digits() {
            let sign = self.take(|c| is_sign(c) || brackets && c == '<');
            self.sign = sign.map(|c| if c == '+' { c } else { '-' });
        }
        let Some(c) = self.take(|_| true) else {
            return;
        };
        let is_point = c == '.' && self.fraction.is_none() && self.has_point;
        match &mut self.fraction {
            Some(fraction) if c.is_ascii_digit() && fraction.len() == places => return,
            Some(fraction) if c.is_ascii_digit() => fraction.push(c),
            None if c.is_ascii_digit() => self.whole.push(c),
            None if is_point => self.fraction = Some(String::new()),
            _ => {}
        }
        if self.sign.is_some() || !self.has_digits() {
            return;
        }
        // A number with fewer digits than its template has its sign further left.
        if self.has_anchored_sign {
            if c.is_ascii_digit() || is_point {
                self.sign = self.take(is_sign);
            }
        } else if is_sign(c) && self.has_sign {
            self.sign = Some(c);
        }
    }

    /// Passes a character that is no part of a number.
    fn skip_other(&mut self) {
        self.take(|c| !c.is_ascii_digit() && !".,+-".contains(c));
    }

    fn take(&mut self, is_wanted: impl Fn(char) -> bool) -> Option<char> {
        let first = self.rest.chars().next().filter(|c| is_wanted(*c))?;
        self.rest = &self.rest[first.len_utf8()..];
        Some(first)
    }

    fn has_digits(&self) -> bool {
        !self.whole.is_empty() || self.fraction.as_ref().is_some_and(|it| !it.is_empty())
    }
}

fn is_sign(c: char) -> bool {
    matches!(c, '+' | '-')
}
