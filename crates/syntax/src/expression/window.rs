//! Windows (manual, section 4.2.8) and ORDER BY.

use super::primary::interval_of;
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use sqlparser::ast::{
    Expr, NamedWindowDefinition, NamedWindowExpr, OrderByExpr, OrderByOptions, Value, WindowFrame,
    WindowFrameBound, WindowFrameUnits, WindowSpec, WindowType,
};
use types::{Error, Result};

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
        let partition_by = match self.eat(K::Partition) {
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
        if self.eat(K::Exclude) && !self.eat_all(&[K::No, K::Others]) {
            return Err(Error::unsupported("EXCLUDE in a window's frame"));
        }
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

    /// `DESC NULLS LAST`, `USING >`
    pub fn order_options(&mut self) -> Result<OrderByOptions> {
        let asc = match self.eat_any(&[K::Asc, K::Desc, K::Using]) {
            Some(K::Asc) => Some(true),
            Some(K::Desc) => Some(false),
            Some(_) => Some(match self.operator()?.as_str() {
                // Text is ordered by its bytes anyway.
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
