//! MERGE.

use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    Assignment, Merge, MergeAction, MergeClause, MergeClauseKind, MergeInsertExpr, MergeInsertKind,
    MergeUpdateExpr, OutputClause, Statement, TableFactor, TableWithJoins,
};
use types::{Error, Result};

impl Parser<'_> {
    pub fn merge(&mut self) -> Result<Statement> {
        self.expect_all(&[K::Merge, K::Into])?;
        let table = self.changed_table()?;
        self.expect(K::Using)?;
        let source = self.joined_tables()?;
        let source = match source.joins.is_empty() {
            true => source.relation,
            false => TableFactor::NestedJoin {
                table_with_joins: Box::new(source),
                alias: None,
            },
        };
        self.expect(K::On)?;
        crate::query::check_merged(&table.relation, &source)?;
        let on = Box::new(self.expression()?);
        let mut clauses: Vec<MergeClause> = Vec::new();
        while clauses.is_empty() || self.at(K::When) {
            let clause = self.merge_clause(&table)?;
            if clauses.iter().any(|earlier| {
                earlier.clause_kind == clause.clause_kind && earlier.predicate.is_none()
            }) {
                return Err(Error::syntax(
                    "unreachable WHEN clause specified after unconditional WHEN clause",
                ));
            }
            clauses.push(clause);
        }
        let output = self
            .returning()?
            .map(|select_items| OutputClause::Returning {
                returning_token: AttachedToken::empty(),
                select_items,
            });
        Ok(Statement::Merge(Merge {
            merge_token: AttachedToken::empty(),
            optimizer_hints: Vec::new(),
            into: true,
            table: table.relation,
            source,
            on,
            clauses,
            output,
        }))
    }

    /// DO NOTHING stands in the tree as an UPDATE without assignments.
    fn merge_clause(&mut self, table: &TableWithJoins) -> Result<MergeClause> {
        self.expect(K::When)?;
        let is_matched = !self.eat(K::Not);
        self.expect(K::Matched)?;
        let clause_kind = if is_matched {
            MergeClauseKind::Matched
        } else if !self.eat(K::By) || self.eat_word("target") {
            MergeClauseKind::NotMatched
        } else if self.eat_word("source") {
            MergeClauseKind::NotMatchedBySource
        } else {
            return Err(self.unexpected());
        };
        let predicate = self.eat(K::And).then(|| self.expression()).transpose()?;
        self.expect(K::Then)?;
        let action = if self.eat_all(&[K::Do, K::Nothing]) {
            update(Vec::new())
        } else if clause_kind == MergeClauseKind::NotMatched {
            self.merge_insert()?
        } else if self.eat(K::Delete) {
            MergeAction::Delete {
                delete_token: AttachedToken::empty(),
            }
        } else {
            self.expect_all(&[K::Update, K::Set])?;
            update(self.assignments_of(table)?)
        };
        Ok(MergeClause {
            when_token: AttachedToken::empty(),
            clause_kind,
            predicate,
            action,
        })
    }

    /// DEFAULT VALUES stands in the tree as `ROW`.
    fn merge_insert(&mut self) -> Result<MergeAction> {
        self.expect(K::Insert)?;
        let mut columns = Vec::new();
        let mut kind = MergeInsertKind::Row;
        if !self.eat_all(&[K::Default, K::Values]) {
            if self.at(Symbol::LeftParen) {
                columns = self.in_parens(Self::changed_column)?;
            }
            columns.extend(self.overriding()?);
            let values = self.values()?;
            if values.rows.len() > 1 {
                return Err(Error::syntax("syntax error at or near \",\""));
            }
            kind = MergeInsertKind::Values(values);
        }
        Ok(MergeAction::Insert(MergeInsertExpr {
            insert_token: AttachedToken::empty(),
            columns,
            kind_token: AttachedToken::empty(),
            kind,
            insert_predicate: None,
        }))
    }
}

fn update(assignments: Vec<Assignment>) -> MergeAction {
    MergeAction::Update(MergeUpdateExpr {
        update_token: AttachedToken::empty(),
        assignments,
        update_predicate: None,
        delete_predicate: None,
    })
}
