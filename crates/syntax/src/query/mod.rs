//! Queries (manual, chapter 7, and "SELECT").

mod defined_call;
mod from;
mod join_alias;
mod locks;
mod namesakes;
mod select;
mod traversal;

pub use defined_call::{defined_call, with_definitions};
pub(crate) use from::ONLY;
pub use from::{ROWS_FROM, is_only, name_parts, relation_name};
pub(crate) use join_alias::aliases_in_own_words;
pub use join_alias::using_parts;
pub use namesakes::{alias_hidden, alias_target};
pub(crate) use namesakes::{check_merged, tell_apart_in_change};
pub(crate) use select::grouping_in_own_words;
pub use select::grouping_items;

pub(crate) use traversal::BEFORE_TRAVERSAL;
pub use traversal::{Cycle, Search, Traversal};

pub use locks::{KEY_SHARE, NO_KEY_UPDATE, SHARE, UPDATE, marked_lock};

use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::parser::Parser;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    Cte, CteAsMaterialized, Expr, Fetch, LimitClause, Offset, OffsetRows, OrderBy, OrderByKind,
    Parens, Query, SetExpr, SetOperator, SetQuantifier, TableAlias, TableAliasColumnDef, Value,
    Values, With,
};
use types::Result;

/// A query that is nothing but its body.
pub(crate) fn query_of(body: SetExpr) -> Box<Query> {
    Box::new(Query {
        with: None,
        body: Box::new(body),
        order_by: None,
        limit_clause: None,
        fetch: None,
        locks: Vec::new(),
        for_clause: None,
        settings: None,
        format_clause: None,
        pipe_operators: Vec::new(),
    })
}

/// Clauses behind a query in parentheses are its own: `(SELECT a FROM t LIMIT 1) ORDER BY b` sorts first, and by any column.
/// Where both have the same clause, which PostgreSQL refuses, the outer one works on the rows of the inner query.
fn take_off_parentheses(query: &mut Query) {
    let has_clauses = clauses_of(query).contains(&true) || !query.locks.is_empty();
    while has_clauses && let SetExpr::Query(inner) = &*query.body {
        let mut both = clauses_of(inner).into_iter().zip(clauses_of(query));
        if both.any(|(a, b)| a && b) || inner.with.is_some() && query.with.is_some() {
            return;
        }
        let nothing = SetExpr::Values(Values {
            explicit_row: false,
            value_keyword: false,
            rows: Vec::new(),
        });
        let SetExpr::Query(inner) = std::mem::replace(&mut *query.body, nothing) else {
            unreachable!("it has just been seen");
        };
        query.body = inner.body;
        query.with = query.with.take().or(inner.with);
        query.order_by = query.order_by.take().or(inner.order_by);
        let [(limit, offset), (inner_limit, inner_offset)] =
            [query.limit_clause.take(), inner.limit_clause].map(|it| match it {
                Some(LimitClause::LimitOffset { limit, offset, .. }) => (limit, offset),
                _ => (None, None),
            });
        query.limit_clause = limit_clause(limit.or(inner_limit), offset.or(inner_offset));
        query.fetch = query.fetch.take().or(inner.fetch);
        query.locks.splice(..0, inner.locks);
    }
}

/// Whether it has an order, a limit, an offset.
fn clauses_of(query: &Query) -> [bool; 3] {
    let (has_limit, has_offset) = match &query.limit_clause {
        Some(LimitClause::LimitOffset { limit, offset, .. }) => (limit.is_some(), offset.is_some()),
        _ => (false, false),
    };
    let is_limited = has_limit || query.fetch.is_some();
    [query.order_by.is_some(), is_limited, has_offset]
}

fn limit_clause(limit: Option<Expr>, offset: Option<Offset>) -> Option<LimitClause> {
    (limit.is_some() || offset.is_some()).then(|| LimitClause::LimitOffset {
        limit,
        offset,
        limit_by: Vec::new(),
    })
}

/// Words that go on with a query after one of its parts.
const REST: &[K] = &[
    K::Union,
    K::Intersect,
    K::Except,
    K::Order,
    K::Limit,
    K::Offset,
    K::Fetch,
    K::For,
];

impl Parser<'_> {
    /// Whether a query begins here. (`VALUES` alone may be a column.)
    pub fn at_query(&self) -> bool {
        self.at_any(&[K::Select, K::With, K::Table])
            || self.at(K::Values) && self.is(1, Symbol::LeftParen)
    }

    /// The same where nothing else can begin with these tokens.
    pub fn at_query_or_paren(&self) -> bool {
        self.at_query() || self.at(Symbol::LeftParen) || self.at(K::Values)
    }

    pub fn at_rest_of_query(&self) -> bool {
        self.at_any(REST)
    }

    pub fn query(&mut self) -> Result<Box<Query>> {
        self.query_or_change(false)
    }

    /// A query, or where `changes` may stand also INSERT, UPDATE and DELETE.
    pub fn query_or_change(&mut self, changes: bool) -> Result<Box<Query>> {
        self.nested(|p| {
            let with = match p.at(K::With) {
                true => Some(p.with()?),
                false => None,
            };
            if changes && p.at_any(&[K::Insert, K::Update, K::Delete, K::Merge]) {
                let body = match p.peek().kind {
                    TokenKind::Keyword(K::Insert) => SetExpr::Insert(p.insert()?),
                    TokenKind::Keyword(K::Update) => SetExpr::Update(p.update()?),
                    TokenKind::Keyword(K::Delete) => SetExpr::Delete(p.delete()?),
                    _ => SetExpr::Merge(p.merge()?),
                };
                let mut query = query_of(body);
                query.with = with;
                return Ok(query);
            }
            let body = p.query_part()?;
            p.rest_of_query(with, body)
        })
    }

    /// What follows a query's first part: more of them, and what is said of them all.
    pub fn rest_of_query(&mut self, with: Option<With>, first: SetExpr) -> Result<Box<Query>> {
        let body = self.set_operations(first, 0)?;
        let mut query = query_of(body);
        query.with = with;
        if self.at(K::Order) {
            query.order_by = Some(OrderBy {
                kind: OrderByKind::Expressions(self.order_by()?),
                interpolate: None,
            });
        }
        let mut locks = Vec::new();
        self.locks(&mut locks)?;
        self.limits(&mut query)?;
        if locks.is_empty() {
            self.locks(&mut locks)?;
        }
        query.locks = locks;
        take_off_parentheses(&mut query);
        namesakes::tell_apart(&mut query);
        Ok(query)
    }

    fn set_operations(&mut self, mut left: SetExpr, least: u8) -> Result<SetExpr> {
        loop {
            let (op, binds) = match self.peek().kind {
                TokenKind::Keyword(K::Union) => (SetOperator::Union, 1),
                TokenKind::Keyword(K::Except) => (SetOperator::Except, 1),
                TokenKind::Keyword(K::Intersect) => (SetOperator::Intersect, 2),
                _ => return Ok(left),
            };
            if binds <= least {
                return Ok(left);
            }
            self.next();
            let set_quantifier = match self.eat_any(&[K::All, K::Distinct]) {
                Some(K::All) => SetQuantifier::All,
                Some(_) => SetQuantifier::Distinct,
                None => SetQuantifier::None,
            };
            let right = self.query_part()?;
            left = SetExpr::SetOperation {
                left: Box::new(left),
                op,
                set_quantifier,
                right: Box::new(self.set_operations(right, binds)?),
            };
            self.rise(1)?;
        }
    }

    fn query_part(&mut self) -> Result<SetExpr> {
        match self.peek().kind {
            TokenKind::Keyword(K::Select) => Ok(SetExpr::Select(self.select()?)),
            TokenKind::Keyword(K::Table) => Ok(SetExpr::Select(self.whole_table()?)),
            TokenKind::Keyword(K::Values) => self.values().map(SetExpr::Values),
            TokenKind::Symbol(Symbol::LeftParen) => {
                self.next();
                let query = self.query()?;
                self.expect(Symbol::RightParen)?;
                Ok(SetExpr::Query(query))
            }
            _ => Err(self.unexpected()),
        }
    }

    pub fn values(&mut self) -> Result<Values> {
        self.expect(K::Values)?;
        let rows = self.list(|p| {
            Ok(Parens {
                opening_token: AttachedToken::empty(),
                content: p.in_parens(Self::expression)?,
                closing_token: AttachedToken::empty(),
            })
        })?;
        Ok(Values {
            explicit_row: false,
            value_keyword: false,
            rows,
        })
    }

    fn with(&mut self) -> Result<With> {
        self.expect(K::With)?;
        let recursive = self.eat(K::Recursive);
        Ok(With {
            with_token: AttachedToken::empty(),
            recursive,
            cte_tables: self.list(Self::common_table)?,
        })
    }

    fn common_table(&mut self) -> Result<Cte> {
        let name = self.column_id()?;
        let columns = self.optional_columns()?;
        self.expect(K::As)?;
        let materialized = if self.eat(K::Materialized) {
            Some(CteAsMaterialized::Materialized)
        } else if self.eat_all(&[K::Not, K::Materialized]) {
            Some(CteAsMaterialized::NotMaterialized)
        } else {
            None
        };
        self.expect(Symbol::LeftParen)?;
        let query = self.query_or_change(true)?;
        self.expect(Symbol::RightParen)?;
        let from = self.traversal()?.kept();
        let columns = columns.into_iter().map(|name| TableAliasColumnDef {
            name,
            data_type: None,
        });
        Ok(Cte {
            alias: TableAlias {
                explicit: false,
                name,
                columns: columns.collect(),
                at: None,
            },
            query,
            from,
            materialized,
            closing_paren_token: AttachedToken::empty(),
        })
    }

    /// LIMIT or FETCH, and OFFSET, in any order.
    fn limits(&mut self, query: &mut Query) -> Result<()> {
        let (mut limit, mut offset) = (None, None);
        let mut limited = false;
        loop {
            if self.at(K::Offset) && offset.is_none() {
                self.next();
                let value = self.expression()?;
                let rows = match self.eat_any(&[K::Row, K::Rows]) {
                    Some(K::Row) => OffsetRows::Row,
                    Some(_) => OffsetRows::Rows,
                    None => OffsetRows::None,
                };
                offset = Some(Offset { value, rows });
            } else if self.at(K::Limit) && !limited {
                self.next();
                limited = true;
                if !self.eat(K::All) {
                    limit = Some(self.expression()?);
                }
                if self.at(Symbol::Comma) {
                    let token = self.peek();
                    return Err(self
                        .refuse(token, "LIMIT #,# syntax is not supported")
                        .hint("Use separate LIMIT and OFFSET clauses."));
                }
            } else if self.at(K::Fetch) && !limited {
                limited = true;
                match self.fetch()? {
                    Ok(fetch) => query.fetch = Some(fetch),
                    Err(count) => limit = Some(count),
                }
            } else {
                break;
            }
        }
        query.limit_clause = limit_clause(limit, offset);
        Ok(())
    }

    /// `FETCH FIRST n ROWS ONLY`. A number of rows that must be computed is a limit.
    fn fetch(&mut self) -> Result<Result<Fetch, Expr>> {
        self.expect(K::Fetch)?;
        if self.eat_any(&[K::First, K::Next]).is_none() {
            return Err(self.unexpected());
        }
        let mut quantity = None;
        if !self.at_any(&[K::Row, K::Rows]) {
            quantity = Some(match self.fetched_rows()? {
                Expr::Nested(inner) if matches!(*inner, Expr::Value(_)) => *inner,
                other => other,
            });
        }
        if self.eat_any(&[K::Row, K::Rows]).is_none() {
            return Err(self.unexpected());
        }
        let with_ties = !self.eat(K::Only);
        if with_ties {
            self.expect_all(&[K::With, K::Ties])?;
        }
        match quantity {
            Some(count) if !with_ties && !matches!(count, Expr::Value(_)) => Ok(Err(count)),
            quantity => Ok(Ok(Fetch {
                with_ties,
                percent: false,
                quantity,
            })),
        }
    }

    fn fetched_rows(&mut self) -> Result<Expr> {
        let negative = self.at(Symbol::Minus);
        if !negative && !self.at(Symbol::Plus) {
            return self.simple_expression();
        }
        self.next();
        if !self.at(TokenKind::Integer) && !self.at(TokenKind::Decimal) {
            return Err(self.unexpected());
        }
        let number = self.literal()?;
        Ok(Expr::Value(match (negative, &number.value) {
            (true, Value::Number(digits, _)) => Value::Number(format!("-{digits}"), false).into(),
            _ => number,
        }))
    }
}
