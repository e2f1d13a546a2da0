//! Reading `JSON_TABLE(…)`.

use super::grammar::Clauses;
use super::{Clause, Kind};
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use sqlparser::ast::{Expr, FunctionArg, ObjectName};
use std::collections::BTreeSet;
use types::{Error, Result, SqlState};

impl Parser<'_> {
    /// The name and the arguments of the function that stands for it.
    pub(crate) fn json_table(&mut self) -> Result<(ObjectName, Vec<FunctionArg>)> {
        self.next();
        self.expect(Symbol::LeftParen)?;
        let (mut c, mut names) = (Clauses::default(), BTreeSet::new());
        self.json_document_and_path(&mut c)?;
        if self.eat(K::As) {
            self.json_table_name(Clause::As, &mut c, &mut names)?;
        }
        self.json_passing(&mut c)?;
        self.json_columns(&mut c, &mut names)?;
        self.json_behaviors(false, &mut c)?;
        self.expect(Symbol::RightParen)?;
        Ok((Kind::Table.name(), c.list))
    }

    fn json_table_name(
        &mut self,
        clause: Clause,
        c: &mut Clauses,
        names: &mut BTreeSet<String>,
    ) -> Result<()> {
        let name = crate::folded(&self.column_id()?);
        if !names.insert(name.clone()) {
            let message = format!("duplicate JSON_TABLE column or path name: {name}");
            return Err(Error::new(SqlState::DUPLICATE_ALIAS, message));
        }
        c.with_name(clause, name);
        Ok(())
    }

    fn json_columns(&mut self, c: &mut Clauses, names: &mut BTreeSet<String>) -> Result<()> {
        self.expect(K::Columns)?;
        self.expect(Symbol::LeftParen)?;
        c.add(Clause::Columns);
        let mut has_ordinality = false;
        loop {
            let first = self.peek();
            if self.at_word("nested")
                && (self.is_word(1, "path") || crate::data_type::is_text(self.peek_at(1).kind))
            {
                self.next();
                self.eat_word("path");
                self.json_path(Clause::Nested, c)?;
                if self.eat(K::As) {
                    self.json_table_name(Clause::As, c, names)?;
                }
                self.nested(|p| p.json_columns(c, names))?;
            } else {
                self.json_table_name(Clause::Column, c, names)?;
                if !self.eat_all(&[K::For, K::Ordinality]) {
                    self.json_column(c)?;
                } else if std::mem::replace(&mut has_ordinality, true) {
                    return Err(self.refuse(first, "only one FOR ORDINALITY column is allowed"));
                } else {
                    c.add(Clause::Ordinality);
                }
            }
            if !self.eat(Symbol::Comma) {
                break;
            }
            c.add(Clause::Comma);
        }
        c.add(Clause::End);
        self.expect(Symbol::RightParen).map(drop)
    }

    /// After its name.
    fn json_column(&mut self, c: &mut Clauses) -> Result<()> {
        self.json_type(Clause::Type, c)?;
        let is_test = self.eat(K::Exists);
        match is_test {
            true => c.add(Clause::Exists),
            false => self.json_format(c)?,
        }
        if self.eat_word("path") {
            self.json_path(Clause::Path, c)?;
        }
        if !is_test {
            self.json_wrapper_and_quotes(c)?;
        }
        self.json_behaviors(!is_test, c)
    }

    fn json_path(&mut self, clause: Clause, c: &mut Clauses) -> Result<()> {
        c.with(clause, Expr::value(crate::string_constant(self.string()?)));
        Ok(())
    }
}
