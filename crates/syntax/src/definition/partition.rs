//! PARTITION BY, PARTITION OF, and the bounds of partitions.

use super::TableChange;
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::names::folded;
use crate::parser::Parser;
use sqlparser::ast::{Expr, Ident, IndexColumn};
use types::{Error, Result, SqlState};

/// `PARTITION BY strategy (keys)`.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionBy {
    pub strategy: Ident,
    pub keys: Vec<IndexColumn>,
}

/// `DEFAULT` or `FOR VALUES …`.
#[derive(Clone, Debug, PartialEq)]
pub enum PartitionBound {
    Default,
    In(Vec<Expr>),
    /// MINVALUE and MAXVALUE stand as names of columns.
    FromTo(Vec<Expr>, Vec<Expr>),
    Hash {
        modulus: u32,
        remainder: u32,
    },
}

impl Parser<'_> {
    pub(super) fn partition_by(&mut self) -> Result<Option<PartitionBy>> {
        if !self.eat_all(&[K::Partition, K::By]) {
            return Ok(None);
        }
        let strategy = self.column_id()?;
        Ok(Some(PartitionBy {
            strategy,
            keys: self.index_elements()?,
        }))
    }

    pub(super) fn partition_bound(&mut self) -> Result<PartitionBound> {
        if self.eat(K::Default) {
            return Ok(PartitionBound::Default);
        }
        self.expect_all(&[K::For, K::Values])?;
        if self.eat(K::In) {
            return self.in_parens(Self::expression).map(PartitionBound::In);
        }
        if self.eat(K::From) {
            let from = self.in_parens(Self::expression)?;
            self.expect(K::To)?;
            return Ok(PartitionBound::FromTo(
                from,
                self.in_parens(Self::expression)?,
            ));
        }
        self.expect(K::With)?;
        let given = self.in_parens(|p| {
            let name = folded(&p.free_word()?).to_string();
            let number = crate::expression::number(p.token_text(p.peek()))
                .parse::<u32>()
                .map_err(|_| p.unexpected())?;
            p.next();
            match name.as_str() {
                "modulus" | "remainder" => Ok((name, number)),
                _ => Err(Error::syntax(format!(
                    "unrecognized hash partition bound specification \"{name}\""
                ))),
            }
        })?;
        let one = |wanted: &str| {
            let mut found = given.iter().filter(|(name, _)| name == wanted);
            match (found.next(), found.next()) {
                (Some((_, number)), None) => Ok(*number),
                (None, _) => Err(Error::syntax(format!(
                    "{wanted} for hash partition must be specified"
                ))),
                _ => Err(Error::new(
                    SqlState::DUPLICATE_OBJECT,
                    format!("{wanted} for hash partition provided more than once"),
                )),
            }
        };
        Ok(PartitionBound::Hash {
            modulus: one("modulus")?,
            remainder: one("remainder")?,
        })
    }

    /// ATTACH PARTITION or DETACH PARTITION, if one comes next.
    pub(super) fn partition_change(&mut self, tag: &str) -> Result<Option<TableChange>> {
        if self.eat_all(&[K::Attach, K::Partition]) {
            let name = self.qualified_name()?;
            return Ok(Some(match tag {
                "ALTER INDEX" => TableChange::AttachIndex(name),
                _ => TableChange::Attach(name, self.partition_bound()?),
            }));
        }
        if !self.eat_all(&[K::Detach, K::Partition]) {
            return Ok(None);
        }
        let name = self.qualified_name()?;
        if self.at(K::Finalize) {
            return Err(Error::unsupported("DETACH PARTITION … FINALIZE"));
        }
        let concurrently = self.eat(K::Concurrently);
        if concurrently {
            self.leave_out("CONCURRENTLY", super::unkept::Unkept::Detach);
        }
        Ok(Some(TableChange::Detach { name, concurrently }))
    }

    /// What stands in parentheses after `PARTITION OF parent`. Its columns have no type.
    pub(super) fn partition_elements(
        &mut self,
        table: &mut sqlparser::ast::CreateTable,
    ) -> Result<()> {
        if !self.at(Symbol::LeftParen) {
            return Ok(());
        }
        self.in_parens(|p| {
            if p.at_table_constraint() {
                table.constraints.push(p.table_constraint()?.0);
            } else {
                let name = p.column_id()?;
                p.eat_all(&[K::With, K::Options]);
                table
                    .columns
                    .push(p.column_of_type(name, sqlparser::ast::DataType::Unspecified)?);
            }
            Ok(())
        })?;
        Ok(())
    }
}
