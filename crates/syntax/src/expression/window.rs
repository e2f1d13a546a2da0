//! Windows (manual, section 4.2.8) and ORDER BY.

use super::primary::interval_of;
use crate::MARK;
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use sqlparser::ast::{
    Expr, NamedWindowDefinition, NamedWindowExpr, OrderByExpr, OrderByOptions, Value, WindowFrame,
    WindowFrameBound, WindowFrameUnits, WindowSpec, WindowType,
};
use types::{Error, Result};

/// The rows that a frame leaves out. The tree has no place for it, so it stands last in PARTITION BY, as a marked string.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FrameExclusion {
    CurrentRow,
    Group,
    Ties,
}

impl std::fmt::Display for FrameExclusion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            FrameExclusion::CurrentRow => "EXCLUDE CURRENT ROW",
            FrameExclusion::Group => "EXCLUDE GROUP",
            FrameExclusion::Ties => "EXCLUDE TIES",
        })
    }
}

impl FrameExclusion {
    const ALL: [FrameExclusion; 3] = [Self::CurrentRow, Self::Group, Self::Ties];

    /// Takes it out of a window.
    pub fn take(window: &mut WindowSpec) -> Option<FrameExclusion> {
        let last = window.partition_by.last()?;
        let found = Self::ALL.into_iter().find(|it| it.marker() == *last)?;
        window.partition_by.pop();
        Some(found)
    }

    fn marker(self) -> Expr {
        Expr::value(Value::SingleQuotedString(format!("{MARK}{self}")))
    }

    /// A printed tree with each marker as the clause that it stands for, at the end of its window.
    pub(super) fn in_own_words(mut text: String) -> String {
        for exclusion in Self::ALL {
            let marker = exclusion.marker().to_string();
            while let Some(at) = text.find(&marker) {
                let (before, rest) = (&text[..at], &text[at + marker.len()..]);
                let (before, rest) = match before.strip_suffix("PARTITION BY ") {
                    Some(before) => (before, rest.trim_start()),
                    None => (before.strip_suffix(", ").unwrap_or(before), rest),
                };
                let Some(end) = closing_parenthesis(rest) else {
                    break;
                };
                text = format!("{before}{} {exclusion}{}", &rest[..end], &rest[end..]);
            }
        }
        text
    }
}

/// Where the parenthesis ends in which a text begins.
pub(crate) fn closing_parenthesis(text: &str) -> Option<usize> {
    let mut parser = Parser::new(text).ok()?;
    let mut depth = 0usize;
    while !parser.at_end() {
        if parser.at(Symbol::RightParen) && depth == 0 {
            return Some(parser.peek().start());
        }
        depth += usize::from(parser.at(Symbol::LeftParen));
        depth -= usize::from(parser.at(Symbol::RightParen));
        parser.next();
    }
    None
}

impl Parser<'_> {
    /// After OVER.
    pub(super) fn window(&mut self) -> Result<WindowType> {
        match self.at(Symbol::LeftParen) {
            true => self.window_spec().map(WindowType::WindowSpec),
            false => self.column_id().map(WindowType::NamedWindow),
        }
    }

    pub fn named_window(&mut self) -> Result<NamedWindowDefinition> {
        let name = self.column_id()?;
        self.expect(K::As)?;
        let spec = self.window_spec()?;
        Ok(NamedWindowDefinition(
            name,
            NamedWindowExpr::WindowSpec(spec),
        ))
    }

    fn window_spec(&mut self) -> Result<WindowSpec> {
        self.expect(Symbol::LeftParen)?;
        // These words begin clauses first.
        let clause = self.at_any(&[K::Partition, K::Range, K::Rows, K::Groups]);
        let window_name = match self.at_column_id() && !clause {
            true => Some(self.column_id()?),
            false => None,
        };
        let mut partition_by = match self.eat(K::Partition) {
            true => {
                self.expect(K::By)?;
                self.expressions()?
            }
            false => Vec::new(),
        };
        let order_by = match self.at(K::Order) {
            true => self.order_by()?,
            false => Vec::new(),
        };
        let units = match self.eat_any(&[K::Range, K::Rows, K::Groups]) {
            Some(K::Range) => Some(WindowFrameUnits::Range),
            Some(K::Rows) => Some(WindowFrameUnits::Rows),
            Some(_) => Some(WindowFrameUnits::Groups),
            None => None,
        };
        let window_frame = units.map(|units| self.frame(units)).transpose()?;
        if window_frame.is_some() && self.eat(K::Exclude) && !self.eat_all(&[K::No, K::Others]) {
            let exclusion = match self.eat_any(&[K::Current, K::Group, K::Ties]) {
                Some(K::Current) => self.expect(K::Row).map(|_| FrameExclusion::CurrentRow)?,
                Some(K::Group) => FrameExclusion::Group,
                Some(_) => FrameExclusion::Ties,
                None => return Err(self.unexpected()),
            };
            partition_by.push(exclusion.marker());
        }
        self.expect(Symbol::RightParen)?;
        Ok(WindowSpec {
            window_name,
            partition_by,
            order_by,
            window_frame,
        })
    }

    fn frame(&mut self, units: WindowFrameUnits) -> Result<WindowFrame> {
        let (start_bound, end_bound) = if self.eat(K::Between) {
            let start = self.frame_bound()?;
            self.expect(K::And)?;
            (start, Some(self.frame_bound()?))
        } else {
            (self.frame_bound()?, None)
        };
        Ok(WindowFrame {
            units,
            start_bound,
            end_bound,
        })
    }

    fn frame_bound(&mut self) -> Result<WindowFrameBound> {
        if self.eat(K::Current) {
            self.expect(K::Row)?;
            return Ok(WindowFrameBound::CurrentRow);
        }
        let unbounded =
            self.at(K::Unbounded) && (self.is(1, K::Preceding) || self.is(1, K::Following));
        let distance = if unbounded {
            self.next();
            None
        } else {
            Some(Box::new(match self.expression()? {
                Expr::Value(value) if matches!(value.value, Value::SingleQuotedString(_)) => {
                    Expr::Interval(interval_of(Expr::Value(value)))
                }
                other => other,
            }))
        };
        match self.eat_any(&[K::Preceding, K::Following]) {
            Some(K::Preceding) => Ok(WindowFrameBound::Preceding(distance)),
            Some(_) => Ok(WindowFrameBound::Following(distance)),
            None => Err(self.unexpected()),
        }
    }

    /// `ORDER BY …`
    pub fn order_by(&mut self) -> Result<Vec<OrderByExpr>> {
        self.expect_all(&[K::Order, K::By])?;
        self.list(Self::order_item)
    }

    fn order_item(&mut self) -> Result<OrderByExpr> {
        let expr = self.expression()?;
        Ok(OrderByExpr {
            expr,
            options: self.order_options()?,
            with_fill: None,
        })
    }

    /// Without the schema of a built-in one.
    fn ordering_operator(&mut self) -> Result<String> {
        if !self.eat(K::Operator) {
            return self.operator();
        }
        let mut names = self.operator_name()?;
        names.retain(|it| it != "pg_catalog");
        Ok(names.join("."))
    }

    /// `DESC NULLS LAST`, `USING >`
    pub fn order_options(&mut self) -> Result<OrderByOptions> {
        let asc = match self.eat_any(&[K::Asc, K::Desc, K::Using]) {
            Some(K::Asc) => Some(true),
            Some(K::Desc) => Some(false),
            Some(_) => Some(match self.ordering_operator()?.as_str() {
                // The tree has no place for an operator, so `~<~` follows the collation, too.
                "<" | "~<~" => true,
                ">" | "~>~" => false,
                other => {
                    return Err(Error::unsupported(format!("ORDER BY … USING {other}")));
                }
            }),
            None => None,
        };
        let nulls_first = match self.at(K::Nulls) && (self.is(1, K::First) || self.is(1, K::Last)) {
            true => {
                self.next();
                let first = self.eat(K::First);
                if !first {
                    self.next();
                }
                Some(first)
            }
            false => None,
        };
        Ok(OrderByOptions { asc, nulls_first })
    }
}
