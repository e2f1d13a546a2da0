//! The text and binary forms of the geometric types. In texts most parentheses may be left out.

use super::*;
use crate::packed::Reader;
use crate::text::invalid_syntax;
use crate::{FormatContext, long_work};

struct Scanner<'t> {
    text: &'t str,
    rest: &'t str,
    kind: &'static Kind,
}

impl Scanner<'_> {
    /// Reads a whole text.
    fn read<T>(
        text: &str,
        kind: &'static Kind,
        read: impl FnOnce(&mut Scanner<'_>) -> Result<T>,
    ) -> Result<T> {
        let mut scanner = Scanner {
            text,
            rest: text.trim_ascii_start(),
            kind,
        };
        let value = read(&mut scanner)?;
        scanner.require(scanner.rest.is_empty()).map(|()| value)
    }

    fn require(&self, holds: bool) -> Result<()> {
        holds
            .then_some(())
            .ok_or_else(|| invalid_syntax(self.kind.name, self.text))
    }

    fn eat(&mut self, symbol: char) -> bool {
        let rest = self.rest.strip_prefix(symbol);
        self.rest = rest.map_or(self.rest, str::trim_ascii_start);
        rest.is_some()
    }

    fn expect(&mut self, symbol: char) -> Result<()> {
        let found = self.eat(symbol);
        self.require(found)
    }

    fn number(&mut self) -> Result<f64> {
        let end = self
            .rest
            .find(|c: char| c.is_ascii_whitespace() || ",()[]{}<>".contains(c));
        let (number, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest.trim_ascii_start();
        match Datum::parse_text(number, &SqlType::Float8, &FormatContext::default()) {
            Ok(Datum::Float8(number)) => Ok(number),
            Err(error) if error.state == SqlState::NUMERIC_VALUE_OUT_OF_RANGE => Err(error),
            _ => Err(invalid_syntax(self.kind.name, self.text)),
        }
    }

    fn point(&mut self) -> Result<Point> {
        let is_enclosed = self.eat('(');
        let x = self.number()?;
        self.expect(',')?;
        let y = self.number()?;
        if is_enclosed {
            self.expect(')')?;
        }
        Ok(Point(x, y))
    }

    /// Whether a parenthesis comes next that is followed by another.
    fn at_two_parentheses(&self) -> bool {
        self.rest
            .strip_prefix('(')
            .is_some_and(|rest| rest.trim_ascii_start().starts_with('('))
    }

    /// Points, and whether they stand in square brackets.
    fn points(&mut self, count: usize, may_be_open: bool) -> Result<(Vec<Point>, bool)> {
        let is_open = may_be_open && self.eat('[');
        let is_enclosed = is_open
            || (self.at_two_parentheses() || self.rest.rfind('(') == Some(0)) && self.eat('(');
        let mut points = Vec::new();
        while points.len() < count {
            long_work::check(points.len())?;
            points.push(self.point()?);
            self.eat(',');
        }
        if is_enclosed && !(is_open && self.eat(']')) {
            self.expect(')')?;
        }
        Ok((points, is_open))
    }

    fn two_points(&mut self, may_be_open: bool) -> Result<(Point, Point)> {
        self.points(2, may_be_open)
            .map(|(points, _)| (points[0], points[1]))
    }

    /// As many as the commas say.
    fn all_points(&mut self, may_be_open: bool) -> Result<(Vec<Point>, bool)> {
        let numbers = self.rest.split(',').count();
        self.require(numbers.is_multiple_of(2))?;
        self.points(numbers / 2, may_be_open)
    }
}

fn number(value: f64, format: &FormatContext) -> String {
    Datum::Float8(value).to_text(&SqlType::Float8, format)
}

fn listed(points: &[Point], format: &FormatContext) -> String {
    let points: Vec<String> = points.iter().map(|point| point.show(format)).collect();
    points.join(",")
}

fn take_number(bytes: &mut Reader<'_>) -> Result<f64> {
    Ok(f64::from_be_bytes(bytes.fixed()?))
}

fn take_point(bytes: &mut Reader<'_>) -> Result<Point> {
    Ok(Point(take_number(bytes)?, take_number(bytes)?))
}

/// After their number.
fn take_points(bytes: &mut Reader<'_>, kind: &Kind) -> Result<Vec<Point>> {
    match bytes.i32()? {
        count @ 1.. => (0..count).map(|_| take_point(bytes)).collect(),
        _ => Err(kind.malformed()),
    }
}

fn put_points(head: &[u8], points: &[Point]) -> Vec<u8> {
    let numbers = points.iter().flat_map(|point| [point.0, point.1]);
    head.iter()
        .copied()
        .chain(numbers.flat_map(f64::to_be_bytes))
        .collect()
}

impl Value for Point {
    fn kind(&self) -> &'static Kind {
        &POINT
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        Scanner::read(text, kind, |s| s.point())
    }

    fn show(&self, format: &FormatContext) -> String {
        format!("({},{})", number(self.0, format), number(self.1, format))
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        take_point(bytes)
    }

    fn encode(&self) -> Vec<u8> {
        put_points(&[], &[*self])
    }
}

impl Value for Segment {
    fn kind(&self) -> &'static Kind {
        &LSEG
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        Scanner::read(text, kind, |s| s.two_points(true)).map(|(from, to)| Segment(from, to))
    }

    fn show(&self, format: &FormatContext) -> String {
        format!("[{}]", listed(&[self.0, self.1], format))
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        Ok(Segment(take_point(bytes)?, take_point(bytes)?))
    }

    fn encode(&self) -> Vec<u8> {
        put_points(&[], &[self.0, self.1])
    }
}

impl Value for Rectangle {
    fn kind(&self) -> &'static Kind {
        &BOX
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        Scanner::read(text, kind, |s| s.two_points(false)).map(|(a, b)| Rectangle::new(a, b))
    }

    fn show(&self, format: &FormatContext) -> String {
        listed(&[self.high, self.low], format)
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        Ok(Rectangle::new(take_point(bytes)?, take_point(bytes)?))
    }

    fn encode(&self) -> Vec<u8> {
        put_points(&[], &[self.high, self.low])
    }
}

impl Value for Line {
    fn kind(&self) -> &'static Kind {
        &LINE
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        Scanner::read(text, kind, |s| {
            if !s.eat('{') {
                let (from, to) = s.two_points(true)?;
                return Line::between(from, to, SqlState::INVALID_TEXT_REPRESENTATION);
            }
            let mut factors = [0.0; 3];
            for (factor, end) in factors.iter_mut().zip([',', ',', '}']) {
                *factor = s.number()?;
                s.expect(end)?;
            }
            Line::checked(factors, SqlState::INVALID_TEXT_REPRESENTATION)
        })
    }

    fn show(&self, format: &FormatContext) -> String {
        format!(
            "{{{}}}",
            [self.a, self.b, self.c]
                .map(|own| number(own, format))
                .join(",")
        )
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        let factors = [
            take_number(bytes)?,
            take_number(bytes)?,
            take_number(bytes)?,
        ];
        Line::checked(factors, SqlState::INVALID_BINARY_REPRESENTATION)
    }

    fn encode(&self) -> Vec<u8> {
        [self.a, self.b, self.c].map(f64::to_be_bytes).concat()
    }
}

impl Value for Circle {
    fn kind(&self) -> &'static Kind {
        &CIRCLE
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        Scanner::read(text, kind, |s| {
            let is_enclosed = s.eat('<') || s.at_two_parentheses() && s.eat('(');
            let center = s.point()?;
            s.eat(',');
            let radius = s.number()?;
            if is_enclosed && !s.eat('>') {
                s.expect(')')?;
            }
            s.require(radius >= 0.0 || radius.is_nan())
                .map(|()| Circle { center, radius })
        })
    }

    fn show(&self, format: &FormatContext) -> String {
        format!(
            "<{},{}>",
            self.center.show(format),
            number(self.radius, format)
        )
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        match (take_point(bytes)?, take_number(bytes)?) {
            (_, radius) if radius < 0.0 => Err(kind.malformed()),
            (center, radius) => Ok(Circle { center, radius }),
        }
    }

    fn encode(&self) -> Vec<u8> {
        [self.center.0, self.center.1, self.radius]
            .map(f64::to_be_bytes)
            .concat()
    }
}

impl Value for Path {
    fn kind(&self) -> &'static Kind {
        &PATH
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        let (points, is_open) = Scanner::read(text, kind, |s| s.all_points(true))?;
        Ok(Path {
            is_closed: !is_open,
            points,
        })
    }

    fn show(&self, format: &FormatContext) -> String {
        match self.is_closed {
            true => format!("({})", listed(&self.points, format)),
            false => format!("[{}]", listed(&self.points, format)),
        }
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        Ok(Path {
            is_closed: bytes.fixed()? != [0],
            points: take_points(bytes, kind)?,
        })
    }

    fn encode(&self) -> Vec<u8> {
        let count = (self.points.len() as i32).to_be_bytes();
        put_points(
            &[&[u8::from(self.is_closed)][..], &count].concat(),
            &self.points,
        )
    }
}

impl Value for Polygon {
    fn kind(&self) -> &'static Kind {
        &POLYGON
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        Scanner::read(text, kind, |s| s.all_points(false)).map(|(points, _)| Polygon(points))
    }

    fn show(&self, format: &FormatContext) -> String {
        format!("({})", listed(&self.0, format))
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        take_points(bytes, kind).map(Polygon)
    }

    fn encode(&self) -> Vec<u8> {
        put_points(&(self.0.len() as i32).to_be_bytes(), &self.0)
    }
}
