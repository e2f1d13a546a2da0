//! Operands: literals, columns, parentheses, CASE, arrays and rows.

use super::call::function_of;
use crate::data_type::is_text;
use crate::keywords::{Class, Keyword as K};
use crate::lexer::{Symbol, Token, TokenKind};
use crate::literals;
use crate::names::FUNCTIONS;
use crate::parser::Parser;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    AccessExpr, Array, BinaryOperator, CaseWhen, CastKind, DataType, DateTimeField,
    DollarQuotedString, Expr, Ident, Interval, ObjectName, Query, SelectItem, SetExpr, Subscript,
    TypedString, Value, ValueWithSpan,
};
use types::Result;

impl Parser<'_> {
    /// An operand without operators around it.
    pub fn simple_expression(&mut self) -> Result<Expr> {
        if let Some(kind) = self.at_json_form() {
            return self.json_form(kind);
        }
        let token = self.peek();
        match token.kind {
            TokenKind::Symbol(Symbol::LeftParen) => {
                let expr = self.parenthesised()?;
                if self.at(K::Overlaps) && matches!(expr, Expr::Tuple(_)) {
                    return self.overlaps(expr);
                }
                self.accessed(expr)
            }
            TokenKind::Parameter => {
                let value = Expr::Value(self.literal()?);
                self.accessed(value)
            }
            TokenKind::Name | TokenKind::QuotedName => self.named(),
            TokenKind::Keyword(keyword) => self.keyword(keyword),
            TokenKind::Symbol(_) | TokenKind::End => Err(self.unexpected()),
            _ => Ok(Expr::Value(self.literal()?)),
        }
    }

    /// A number, a string or a parameter.
    pub fn literal(&mut self) -> Result<ValueWithSpan> {
        let token = self.peek();
        let text = self.token_text(token);
        let value = match token.kind {
            TokenKind::Integer | TokenKind::Decimal => Value::Number(number(text), false),
            TokenKind::Parameter => Value::Placeholder(text.to_string()),
            TokenKind::Keyword(K::True) => Value::Boolean(true),
            TokenKind::Keyword(K::False) => Value::Boolean(false),
            TokenKind::Keyword(K::Null) => Value::Null,
            TokenKind::DollarString => {
                let (tag, value) = literals::dollar_quoted(text);
                Value::DollarQuotedString(DollarQuotedString {
                    value: value.to_string(),
                    tag: (!tag.is_empty()).then(|| tag.to_string()),
                })
            }
            kind => {
                let Some(value) = literals::text_of(token, self.text)? else {
                    return Err(self.unexpected());
                };
                let value = value.into_owned();
                match kind {
                    TokenKind::EscapeString => Value::EscapedStringLiteral(value),
                    TokenKind::NationalString if !value.contains('\'') => {
                        Value::NationalStringLiteral(value)
                    }
                    TokenKind::BitString => Value::SingleQuotedByteStringLiteral(value),
                    TokenKind::HexString => Value::HexStringLiteral(value),
                    _ => crate::string_constant(value),
                }
            }
        };
        self.next();
        Ok(value.into())
    }

    /// `(a)`, `(a, b)` or `(SELECT …)`.
    pub fn parenthesised(&mut self) -> Result<Expr> {
        self.expect(Symbol::LeftParen)?;
        if self.at_query() {
            let query = self.query()?;
            self.expect(Symbol::RightParen)?;
            return Ok(Expr::Subquery(query));
        }
        let first = self.expression()?;
        if self.eat(Symbol::RightParen) {
            return Ok(Expr::Nested(Box::new(first)));
        }
        if self.eat(Symbol::Comma) {
            let mut items = vec![first];
            loop {
                items.push(self.expression()?);
                if !self.eat(Symbol::Comma) {
                    break;
                }
            }
            self.expect(Symbol::RightParen)?;
            return Ok(Expr::Tuple(items));
        }
        // What looked like an operand was a query's first part: `((SELECT …) UNION …)`.
        match into_query(first) {
            Some(query) if self.at_rest_of_query() => {
                let query = self.rest_of_query(None, SetExpr::Query(query))?;
                self.expect(Symbol::RightParen)?;
                Ok(Expr::Subquery(query))
            }
            _ => Err(self.unexpected()),
        }
    }

    fn overlaps(&mut self, left: Expr) -> Result<Expr> {
        self.expect(K::Overlaps)?;
        let right = match self.eat(K::Row) {
            true => self.row_items()?,
            false => match self.parenthesised()? {
                Expr::Tuple(items) => items,
                _ => return Err(self.unexpected()),
            },
        };
        Ok(Expr::BinaryOp {
            left: Box::new(left),
            op: BinaryOperator::Overlaps,
            right: Box::new(Expr::Tuple(right)),
        })
    }

    fn row_items(&mut self) -> Result<Vec<Expr>> {
        if self.is(1, Symbol::RightParen) {
            self.expect(Symbol::LeftParen)?;
            self.expect(Symbol::RightParen)?;
            return Ok(Vec::new());
        }
        self.in_parens(Self::expression)
    }

    /// `ROW(…)`, which is a call if it has less than two items.
    fn row(&mut self) -> Result<Expr> {
        let word = self.expect(K::Row)?;
        let items = self.row_items()?;
        if items.len() > 1 {
            let row = Expr::Tuple(items);
            return match self.at(K::Overlaps) {
                true => self.overlaps(row),
                false => Ok(row),
            };
        }
        Ok(function_of(self.token_text(word), items))
    }

    /// `ROW(…)` as a call, whatever it holds.
    pub fn row_call(&mut self) -> Result<Expr> {
        let word = self.expect(K::Row)?;
        let items = self.row_items()?;
        Ok(function_of(self.token_text(word), items))
    }

    /// Subscripts and fields behind an operand.
    fn accessed(&mut self, root: Expr) -> Result<Expr> {
        let mut access_chain = Vec::new();
        loop {
            if self.eat(Symbol::LeftBracket) {
                access_chain.push(AccessExpr::Subscript(self.subscript()?));
            } else if self.at(Symbol::Dot) && self.is(1, Symbol::Star) {
                self.next();
                self.next();
                access_chain.push(AccessExpr::Dot(Expr::Wildcard(AttachedToken::empty())));
            } else if self.eat(Symbol::Dot) {
                access_chain.push(AccessExpr::Dot(Expr::Identifier(self.label()?)));
            } else if access_chain.is_empty() {
                return Ok(root);
            } else {
                self.rise(access_chain.len())?;
                return Ok(Expr::CompoundFieldAccess {
                    root: Box::new(root),
                    access_chain,
                });
            }
        }
    }

    /// After `[`.
    pub fn subscript(&mut self) -> Result<Subscript> {
        let bound = |p: &mut Self| match p.at(Symbol::Colon) || p.at(Symbol::RightBracket) {
            true => Ok(None),
            false => p.expression().map(Some),
        };
        let lower_bound = bound(self)?;
        let subscript = match (lower_bound, self.eat(Symbol::Colon)) {
            (Some(index), false) => Subscript::Index { index },
            (None, false) => return Err(self.unexpected()),
            (lower_bound, true) => Subscript::Slice {
                lower_bound,
                upper_bound: bound(self)?,
                stride: None,
            },
        };
        self.expect(Symbol::RightBracket)?;
        Ok(subscript)
    }

    fn keyword(&mut self, keyword: K) -> Result<Expr> {
        let called = self.is(1, Symbol::LeftParen);
        match keyword {
            K::True | K::False | K::Null => return Ok(Expr::Value(self.literal()?)),
            K::Default => {
                let token = self.next();
                return Ok(Expr::Identifier(self.ident_of(token)?));
            }
            K::Case => return self.case(),
            K::Array => return self.array(),
            K::Row if called => return self.row(),
            K::Exists if called => {
                self.next();
                let mut subquery = self.query_in_parens()?;
                // Planners want a column.
                if let SetExpr::Select(select) = subquery.body.as_mut()
                    && select.projection.is_empty()
                {
                    let one = Expr::Value(Value::Number("1".into(), false).into());
                    select.projection = vec![SelectItem::UnnamedExpr(one)];
                }
                return Ok(Expr::Exists {
                    subquery,
                    negated: false,
                });
            }
            _ => {}
        }
        if self.at_named_type_literal() {
            return self.typed_literal();
        }
        if let Some(special) = self.special_call(keyword, called)? {
            return Ok(special);
        }
        if keyword.class() == Class::Reserved {
            return Err(self.unexpected());
        }
        self.named()
    }

    /// A column, a call, or a literal after the name of its type.
    fn named(&mut self) -> Result<Expr> {
        let first = self.peek();
        let is_column = self.at_column_id();
        if !is_column && !self.is(1, Symbol::LeftParen) && !is_text(self.peek_at(1).kind) {
            // It could have been a function.
            return Err(self.error_at(self.peek_at(1), "syntax error"));
        }
        if is_text(self.peek_at(1).kind) {
            return self.typed_literal();
        }
        self.next();
        let first_name = self.ident_of(first)?;
        if !self.at(Symbol::Dot) {
            if self.at(Symbol::LeftParen) {
                if matches!(first.kind, TokenKind::Keyword(k) if k.class() == Class::ColumnName) {
                    return Err(self.unexpected());
                }
                return self.call(vec![first_name].into());
            }
            let column = Expr::Identifier(first_name);
            return match self.at(Symbol::LeftBracket) {
                true => self.accessed(column),
                false => Ok(column),
            };
        }
        let mut names = vec![first_name];
        while self.at(Symbol::Dot) {
            self.next();
            if self.eat(Symbol::Star) {
                let token = AttachedToken::empty();
                return Ok(Expr::QualifiedWildcard(names.into(), token));
            }
            names.push(self.label()?);
        }
        if self.at(Symbol::LeftParen) {
            return self.call(names.into());
        }
        if is_text(self.peek().kind) {
            let data_type = DataType::Custom(names.into(), Vec::new());
            return self.typed(data_type);
        }
        if !self.at(Symbol::LeftBracket) {
            return Ok(Expr::CompoundIdentifier(names));
        }
        let mut names = names.into_iter();
        let Some(root) = names.next() else {
            return Err(self.unexpected());
        };
        let fields = names.map(|name| AccessExpr::Dot(Expr::Identifier(name)));
        let mut chain: Vec<AccessExpr> = fields.collect();
        if let Expr::CompoundFieldAccess { access_chain, .. } =
            self.accessed(Expr::Identifier(Ident::new("")))?
        {
            chain.extend(access_chain);
        }
        Ok(Expr::CompoundFieldAccess {
            root: Box::new(Expr::Identifier(root)),
            access_chain: chain,
        })
    }

    /// `type 'text'`
    fn typed_literal(&mut self) -> Result<Expr> {
        if !self.at(K::Interval) {
            let data_type = self.simple_type()?;
            return self.typed(data_type);
        }
        self.next();
        if let Some(precision) = self.precision()? {
            return Ok(Expr::Cast {
                kind: CastKind::Cast,
                expr: Box::new(Expr::Value(self.text_literal()?)),
                data_type: DataType::Interval {
                    fields: None,
                    precision: Some(precision),
                },
                array: false,
                format: None,
            });
        }
        let value = Expr::Value(self.text_literal()?);
        self.interval(value)
    }

    fn typed(&mut self, data_type: DataType) -> Result<Expr> {
        Ok(Expr::TypedString(TypedString {
            data_type,
            value: self.text_literal()?,
            uses_odbc_syntax: false,
        }))
    }

    fn text_literal(&mut self) -> Result<ValueWithSpan> {
        match is_text(self.peek().kind) {
            true => self.literal(),
            false => Err(self.unexpected()),
        }
    }

    /// `INTERVAL '…' DAY TO SECOND(3)`, after the text.
    fn interval(&mut self, value: Expr) -> Result<Expr> {
        let mut interval = interval_of(value);
        let fields = [K::Year, K::Month, K::Day, K::Hour, K::Minute, K::Second];
        let field = |keyword| match keyword {
            K::Year => DateTimeField::Year,
            K::Month => DateTimeField::Month,
            K::Day => DateTimeField::Day,
            K::Hour => DateTimeField::Hour,
            K::Minute => DateTimeField::Minute,
            _ => DateTimeField::Second,
        };
        let Some(first) = self.eat_any(&fields) else {
            return Ok(Expr::Interval(interval));
        };
        interval.leading_field = Some(field(first));
        if first == K::Second {
            interval.leading_precision = self.precision()?;
        } else if first != K::Month && self.eat(K::To) {
            let choices: &[K] = match first {
                K::Year => &[K::Month],
                K::Day => &[K::Hour, K::Minute, K::Second],
                K::Hour => &[K::Minute, K::Second],
                _ => &[K::Second],
            };
            let Some(last) = self.eat_any(choices) else {
                return Err(self.unexpected());
            };
            interval.last_field = Some(field(last));
            if last == K::Second {
                interval.fractional_seconds_precision = self.precision()?;
            }
        }
        Ok(Expr::Interval(interval))
    }

    fn case(&mut self) -> Result<Expr> {
        self.expect(K::Case)?;
        let operand = match self.at(K::When) {
            true => None,
            false => Some(Box::new(self.expression()?)),
        };
        let mut conditions = Vec::new();
        while conditions.is_empty() || self.at(K::When) {
            self.expect(K::When)?;
            let condition = self.expression()?;
            self.expect(K::Then)?;
            let result = self.expression()?;
            conditions.push(CaseWhen { condition, result });
        }
        let else_result = match self.eat(K::Else) {
            true => Some(Box::new(self.expression()?)),
            false => None,
        };
        self.expect(K::End)?;
        Ok(Expr::Case {
            case_token: AttachedToken::empty(),
            end_token: AttachedToken::empty(),
            operand,
            conditions,
            else_result,
        })
    }

    /// `ARRAY[…]` or `ARRAY(SELECT …)`.
    fn array(&mut self) -> Result<Expr> {
        let word = self.expect(K::Array)?;
        if !self.at(Symbol::LeftParen) {
            return self.array_items(true);
        }
        let query = self.query_in_parens()?;
        Ok(super::call::function_over_query(
            self.token_text(word),
            query,
        ))
    }

    fn array_items(&mut self, named: bool) -> Result<Expr> {
        self.expect(Symbol::LeftBracket)?;
        let mut elem = Vec::new();
        if !self.at(Symbol::RightBracket) {
            elem = self.list(|p| match p.at(Symbol::LeftBracket) {
                true => p.nested(|p| p.array_items(false)),
                false => p.expression(),
            })?;
        }
        self.expect(Symbol::RightBracket)?;
        Ok(Expr::Array(Array { elem, named }))
    }

    /// The query between parentheses, of which there may be more than one pair.
    pub fn query_in_parens(&mut self) -> Result<Box<Query>> {
        if !self.at(Symbol::LeftParen) {
            return Err(self.unexpected());
        }
        let start = self.peek_at(1);
        match into_query(self.parenthesised()?) {
            Some(query) => Ok(query),
            None => Err(self.error_at(start, "syntax error")),
        }
    }

    /// `name => value` is told by its second token.
    pub(super) fn at_named_argument(&self) -> bool {
        // Beyond PostgreSQL, for `phantom.replicate(from => …)`.
        (self.is_name(0, FUNCTIONS) || self.is(0, K::From))
            && (self.is(1, Symbol::Arrow) || self.is(1, Symbol::ColonEqual))
    }

    pub(super) fn name_of_type(&self, token: Token) -> ObjectName {
        vec![Ident::new(types::text::fit_name(self.token_text(token)))].into()
    }
}

pub(super) fn interval_of(value: Expr) -> Interval {
    Interval {
        value: Box::new(value),
        leading_field: None,
        leading_precision: None,
        last_field: None,
        fractional_seconds_precision: None,
    }
}

/// The query of an expression that is nothing but one in parentheses.
fn into_query(expr: Expr) -> Option<Box<Query>> {
    match expr {
        Expr::Subquery(query) => Some(query),
        Expr::Nested(inner) => {
            let query = into_query(*inner)?;
            Some(crate::query::query_of(SetExpr::Query(query)))
        }
        _ => None,
    }
}

/// A number's digits: those of other bases become decimal ones.
pub(crate) fn number(text: &str) -> String {
    let plain = !text.contains('_')
        && text
            .as_bytes()
            .get(1)
            .is_none_or(|b| b.is_ascii_digit() || *b == b'.' || b.eq_ignore_ascii_case(&b'e'));
    if plain {
        return text.to_string();
    }
    let digits = text.replace('_', "");
    let radix = match digits.get(..2).unwrap_or_default() {
        "0x" | "0X" => 16,
        "0o" | "0O" => 8,
        "0b" | "0B" => 2,
        _ => return digits,
    };
    match u128::from_str_radix(&digits[2..], radix) {
        Ok(number) => number.to_string(),
        Err(_) => digits,
    }
}
