//! CREATE INDEX, and the elements of an index.

use super::define;
use super::unkept::Unkept;
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use crate::statement::Statement;
use sqlparser::ast::{
    self, CreateIndex, Expr, IndexColumn, IndexType, NullsDistinctOption, OrderByExpr,
};
use types::Result;

impl Parser<'_> {
    /// After CREATE [UNIQUE] INDEX.
    pub(super) fn create_index(&mut self, unique: bool) -> Result<Statement> {
        let concurrently = self.eat(K::Concurrently);
        let if_not_exists = self.if_not_exists();
        let name = match self.at(K::On) && !if_not_exists {
            true => None,
            false => Some(vec![self.column_id()?].into()),
        };
        self.expect(K::On)?;
        let table_name = self.relation()?;
        let using = self.index_method()?;
        let columns = self.index_elements()?;
        let include = match self.eat(K::Include) {
            true => self.columns()?,
            false => Vec::new(),
        };
        let nulls_distinct = match self.nulls_distinct()? {
            NullsDistinctOption::None => None,
            NullsDistinctOption::Distinct => Some(true),
            NullsDistinctOption::NotDistinct => Some(false),
        };
        let with = self.index_options()?;
        self.tablespace()?;
        let predicate = match self.eat(K::Where) {
            true => Some(self.expression()?),
            false => None,
        };
        Ok(define(ast::Statement::CreateIndex(CreateIndex {
            name,
            table_name,
            using,
            columns,
            unique,
            concurrently,
            if_not_exists,
            include,
            nulls_distinct,
            with,
            predicate,
            index_options: Vec::new(),
            alter_options: Vec::new(),
        })))
    }

    /// `USING method`, if it is there.
    pub(super) fn index_method(&mut self) -> Result<Option<IndexType>> {
        let mut using = None;
        if self.eat(K::Using) {
            let method = self.column_id()?;
            let named = match method.quote_style {
                Some(_) => String::new(),
                None => method.value.to_ascii_lowercase(),
            };
            using = Some(match named.as_str() {
                "btree" => IndexType::BTree,
                "hash" => IndexType::Hash,
                "gin" => IndexType::GIN,
                "gist" | "rtree" => IndexType::GiST,
                "spgist" => IndexType::SPGiST,
                "brin" => IndexType::BRIN,
                "bloom" => IndexType::Bloom,
                _ => IndexType::Custom(method),
            });
        }
        Ok(using)
    }

    /// `(a, lower(b) text_ops DESC, (c + 1))`
    pub fn index_elements(&mut self) -> Result<Vec<IndexColumn>> {
        self.in_parens(Self::index_element)
    }

    pub(super) fn index_element(&mut self) -> Result<IndexColumn> {
        let first = self.peek();
        let mut expr = match self.at(Symbol::LeftParen) {
            true => self.parenthesised()?,
            // Only a column or a call may stand without parentheses.
            false => match self.simple_expression()? {
                Expr::CompoundIdentifier(_)
                | Expr::Value(_)
                | Expr::TypedString(_)
                | Expr::QualifiedWildcard(..) => return Err(self.error_at(first, "syntax error")),
                other => other,
            },
        };
        if let Some(collation) = self.declared_collation()? {
            expr = Expr::Collate {
                expr: Box::new(expr),
                collation,
            };
        }
        let named = !self.at_element_end() && !self.at_any(&[K::Asc, K::Desc, K::Nulls, K::With]);
        let operator_class = match named {
            true => Some(self.any_name()?),
            false => None,
        };
        if self.at(Symbol::LeftParen) {
            self.storage_options()?;
            self.leave_out("an option of an operator class", Unkept::Storage);
        }
        Ok(IndexColumn {
            column: OrderByExpr {
                expr,
                options: self.order_options()?,
                with_fill: None,
            },
            operator_class,
        })
    }
}
