//! ALTER TABLE.

use super::{CheckClause, ColumnChange, TableChange};
use super::{ExtraStatement, define, define_extra};
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use crate::statement::Statement;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    self, AlterColumnOperation, AlterTable, AlterTableOperation as Operation, ObjectName,
    RenameTableNameKind, ReplicaIdentity,
};
use types::{Error, Result};

impl Parser<'_> {
    /// After ALTER TABLE.
    pub(super) fn alter_table(&mut self) -> Result<Statement> {
        self.alter_relation("ALTER TABLE")
    }

    /// After the words of `tag`. All kinds of relations have one grammar.
    pub(super) fn alter_relation(&mut self, tag: &'static str) -> Result<Statement> {
        if self.at(K::All) && self.is(1, K::In) {
            return Err(Error::unsupported(format!("{tag} ALL IN TABLESPACE")));
        }
        let if_exists = self.if_exists();
        let name = self.relation()?;
        if self.eat_all(&[K::Set, K::Schema]) {
            return Ok(define_extra(ExtraStatement::SetSchema {
                name,
                if_exists,
                schema: self.column_id()?,
                tag,
            }));
        }
        let changes = self.list(|p| p.table_action(tag))?.concat();
        let known = changes.iter().map(|change| match change {
            TableChange::Known(operation) if tag == "ALTER TABLE" => Some(operation.clone()),
            _ => None,
        });
        Ok(match known.collect() {
            Some(operations) => self.altered_table(name, if_exists, operations),
            None => define_extra(ExtraStatement::AlterRelation {
                name,
                if_exists,
                changes,
                tag,
            }),
        })
    }

    pub(super) fn altered_table(
        &self,
        name: ObjectName,
        if_exists: bool,
        operations: Vec<Operation>,
    ) -> Statement {
        define(ast::Statement::AlterTable(AlterTable {
            name,
            if_exists,
            only: false,
            operations,
            location: None,
            on_cluster: None,
            table_type: None,
            end_token: AttachedToken::empty(),
        }))
    }

    fn table_action(&mut self, tag: &str) -> Result<Vec<TableChange>> {
        if let Some(change) = self.partition_change(tag)? {
            return Ok(vec![change]);
        }
        if let Some(change) = self.table_change()? {
            return Ok(vec![change]);
        }
        let known = if self.eat(K::Add) {
            if self.at_table_constraint() {
                return self.add_constraint();
            }
            self.add_column()?
        } else if self.eat(K::Drop) {
            self.drop_part()?
        } else if self.eat(K::Rename) {
            self.rename()?
        } else if self.eat(K::Alter) {
            return self.alter_column();
        } else if self.eat_all(&[K::Owner, K::To]) {
            Operation::OwnerTo {
                new_owner: self.owner()?,
            }
        } else if self.eat_all(&[K::Validate, K::Constraint]) {
            Operation::ValidateConstraint {
                name: self.column_id()?,
            }
        } else if self.at(K::Set) && self.is(1, Symbol::LeftParen) {
            self.next();
            Operation::SetOptionsParens {
                options: self.storage_options()?,
            }
        } else if self.eat_all(&[K::Replica, K::Identity]) {
            Operation::ReplicaIdentity {
                identity: self.replica_identity()?,
            }
        } else if let Some(switch) = self.switch()? {
            switch
        } else {
            return Err(self.unsupported_action(tag));
        };
        Ok(vec![TableChange::Known(known)])
    }

    fn add_constraint(&mut self) -> Result<Vec<TableChange>> {
        let (constraint, not_valid) = self.table_constraint()?;
        if let ast::TableConstraint::Check(check) = &constraint
            && let CheckClause::NotNull(column) = CheckClause::of(&check.expr)
        {
            let set = TableChange::Known(Operation::AlterColumn {
                column_name: column.clone(),
                op: AlterColumnOperation::SetNotNull,
            });
            let name = check.name.clone().map(ColumnChange::NameNotNull);
            let naming = name.map(|it| TableChange::Column(column.clone(), it));
            return Ok([set].into_iter().chain(naming).collect());
        }
        Ok(vec![TableChange::Known(Operation::AddConstraint {
            constraint,
            not_valid,
        })])
    }

    fn add_column(&mut self) -> Result<Operation> {
        let column_keyword = self.eat(K::Column);
        Ok(Operation::AddColumn {
            column_keyword,
            if_not_exists: self.if_not_exists(),
            column_def: self.column_definition()?,
            column_position: None,
        })
    }

    fn drop_part(&mut self) -> Result<Operation> {
        if self.eat(K::Constraint) {
            return Ok(Operation::DropConstraint {
                if_exists: self.if_exists(),
                name: self.column_id()?,
                drop_behavior: self.drop_behavior(),
            });
        }
        let has_column_keyword = self.eat(K::Column);
        Ok(Operation::DropColumn {
            has_column_keyword,
            if_exists: self.if_exists(),
            column_names: vec![self.column_id()?],
            drop_behavior: self.drop_behavior(),
        })
    }

    fn rename(&mut self) -> Result<Operation> {
        if self.eat(K::Constraint) {
            let old_name = self.column_id()?;
            self.expect(K::To)?;
            return Ok(Operation::RenameConstraint {
                old_name,
                new_name: self.column_id()?,
            });
        }
        if self.eat(K::To) {
            return Ok(Operation::RenameTable {
                table_name: RenameTableNameKind::To(vec![self.column_id()?].into()),
            });
        }
        self.eat(K::Column);
        let old_column_name = self.column_id()?;
        self.expect(K::To)?;
        Ok(Operation::RenameColumn {
            old_column_name,
            new_column_name: self.column_id()?,
        })
    }

    fn replica_identity(&mut self) -> Result<ReplicaIdentity> {
        if self.eat_all(&[K::Using, K::Index]) {
            return Ok(ReplicaIdentity::Index(self.column_id()?));
        }
        match self.eat_any(&[K::Nothing, K::Full, K::Default]) {
            Some(K::Nothing) => Ok(ReplicaIdentity::Nothing),
            Some(K::Full) => Ok(ReplicaIdentity::Full),
            Some(_) => Ok(ReplicaIdentity::Default),
            None => Err(self.unexpected()),
        }
    }

    /// ENABLE and DISABLE of triggers, rules and row security.
    fn switch(&mut self) -> Result<Option<Operation>> {
        const SECURITY: &[K] = &[K::Row, K::Level, K::Security];
        if self.at(K::Force) {
            self.next();
            self.expect_all(SECURITY)?;
            return Ok(Some(Operation::ForceRowLevelSecurity));
        }
        if self.eat_all(&[K::No, K::Force]) {
            self.expect_all(SECURITY)?;
            return Ok(Some(Operation::NoForceRowLevelSecurity));
        }
        let Some(word) = self.eat_any(&[K::Enable, K::Disable]) else {
            return Ok(None);
        };
        let on = word == K::Enable;
        if self.eat_all(SECURITY) {
            return Ok(Some(match on {
                true => Operation::EnableRowLevelSecurity,
                false => Operation::DisableRowLevelSecurity,
            }));
        }
        let when = match on {
            true => self.eat_any(&[K::Always, K::Replica]),
            false => None,
        };
        let rule = self.eat(K::Rule);
        if !rule {
            self.expect(K::Trigger)?;
        }
        let name = match !rule && when.is_none() && self.at_any(&[K::All, K::User]) {
            true => self.label()?,
            false => self.column_id()?,
        };
        Ok(Some(match (rule, on, when) {
            (true, true, None) => Operation::EnableRule { name },
            (true, true, Some(K::Always)) => Operation::EnableAlwaysRule { name },
            (true, true, _) => Operation::EnableReplicaRule { name },
            (true, false, _) => Operation::DisableRule { name },
            (false, true, None) => Operation::EnableTrigger { name },
            (false, true, Some(K::Always)) => Operation::EnableAlwaysTrigger { name },
            (false, true, _) => Operation::EnableReplicaTrigger { name },
            (false, false, _) => Operation::DisableTrigger { name },
        }))
    }

    fn alter_column(&mut self) -> Result<Vec<TableChange>> {
        self.eat(K::Column);
        // The columns of an index go by their numbers.
        if self.eat(crate::lexer::TokenKind::Integer) {
            self.expect_all(&[K::Set, K::Statistics])?;
            self.statistics_target()?;
            return Ok(vec![TableChange::Storage]);
        }
        let column = self.column_id()?;
        if let Some(change) = self.column_change()? {
            return Ok(vec![TableChange::Column(column, change)]);
        }
        let op = if self.eat_all(&[K::Set, K::Not, K::Null]) {
            AlterColumnOperation::SetNotNull
        } else if self.eat_all(&[K::Drop, K::Not, K::Null]) {
            AlterColumnOperation::DropNotNull
        } else if self.eat_all(&[K::Set, K::Default]) {
            AlterColumnOperation::SetDefault {
                value: self.expression()?,
            }
        } else if self.eat_all(&[K::Drop, K::Default]) {
            AlterColumnOperation::DropDefault
        } else if self.at(K::Type) || self.at_all(&[K::Set, K::Data, K::Type]) {
            let had_set = self.eat(K::Set);
            self.eat(K::Data);
            self.next();
            let data_type = self.data_type()?;
            let collation = self.column_collation()?;
            let using = self.eat(K::Using).then(|| self.expression()).transpose()?;
            AlterColumnOperation::SetDataType {
                data_type,
                using: match collation {
                    Some(collation) => Some(super::collation::around_using(collation, using)),
                    None => using,
                },
                had_set,
            }
        } else {
            return Err(self.unsupported_action("ALTER COLUMN"));
        };
        Ok(vec![TableChange::Known(Operation::AlterColumn {
            column_name: column,
            op,
        })])
    }
}
