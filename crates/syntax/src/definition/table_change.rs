//! The actions of ALTER TABLE that `sqlparser`'s tree cannot say.

use super::foreign_data::OptionChange;
use super::sequence::SequenceParts;
use super::unkept::Unkept;
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::names::folded;
use crate::parser::Parser;
use sqlparser::ast::{
    AlterTableOperation, ConstraintCharacteristics, Expr, GeneratedAs, Ident, ObjectName,
    SequenceOptions, SqlOption,
};
use types::{Error, Result, SqlState};

/// One action of ALTER TABLE, VIEW, MATERIALIZED VIEW or INDEX.
#[derive(Clone, Debug, PartialEq)]
#[expect(
    clippy::large_enum_variant,
    reason = "a handful, for the time of one statement"
)]
pub enum TableChange {
    Known(AlterTableOperation),
    Column(Ident, ColumnChange),
    /// `None`: NOT OF.
    OfType(Option<ObjectName>),
    AlterConstraint(Ident, Option<ConstraintCharacteristics>),
    Logged(bool),
    Attach(ObjectName, super::PartitionBound),
    Detach {
        name: ObjectName,
        concurrently: bool,
    },
    Inherit(ObjectName),
    NoInherit(ObjectName),
    /// `ALTER INDEX … ATTACH PARTITION`.
    AttachIndex(ObjectName),
    /// `None`: SET WITHOUT CLUSTER.
    ClusterOn(Option<Ident>),
    ResetOptions(Vec<SqlOption>),
    ForeignOptions(Vec<OptionChange>),
    /// Asks for what is so anyway: the default tablespace, no object ids.
    Storage,
}

#[derive(Clone, Debug, PartialEq)]
pub enum ColumnChange {
    AddIdentity {
        kind: GeneratedAs,
        options: Vec<SequenceOptions>,
        sequence_name: Option<ObjectName>,
    },
    SetIdentity {
        kind: Option<GeneratedAs>,
        options: Vec<SequenceOptions>,
        /// `RESTART`, with or without a value.
        restart: Option<Option<i64>>,
    },
    DropIdentity {
        if_exists: bool,
    },
    SetExpression(Box<Expr>),
    DropExpression {
        if_exists: bool,
    },
    /// Behind the SET NOT NULL that `ADD CONSTRAINT name NOT NULL column` stands for.
    NameNotNull(Ident),
    ForeignOptions(Vec<OptionChange>),
    /// Statistics target, storage, compression, planner's options. They change nothing here.
    Tuning,
}

/// What columns can be told of in parentheses: for the planner, and (since PostgreSQL 15.20) a number of the server's own
/// that dumps have.
const COLUMN_OPTIONS: &[&str] = &["n_distinct", "n_distinct_inherited", "pg_attver"];

/// What follows SET where it is about an identity.
const OF_IDENTITY: &[K] = &[
    K::Cache,
    K::Cycle,
    K::Generated,
    K::Increment,
    K::Maxvalue,
    K::Minvalue,
    K::No,
    K::Start,
];

impl Parser<'_> {
    /// One that is not about a column, if it comes next.
    pub(super) fn table_change(&mut self) -> Result<Option<TableChange>> {
        Ok(Some(if self.eat_all(&[K::Alter, K::Constraint]) {
            let name = self.column_id()?;
            if self.at(K::Inherit) || self.at_all(&[K::No, K::Inherit]) {
                return Err(Error::unsupported("ALTER CONSTRAINT … INHERIT"));
            }
            TableChange::AlterConstraint(name, self.characteristics()?)
        } else if self.eat(K::Of) {
            TableChange::OfType(Some(self.any_name()?))
        } else if self.eat_all(&[K::Not, K::Of]) {
            TableChange::OfType(None)
        } else if self.eat_all(&[K::Set, K::Logged]) {
            TableChange::Logged(true)
        } else if self.eat_all(&[K::Set, K::Unlogged]) {
            TableChange::Logged(false)
        } else if self.eat_all(&[K::Cluster, K::On]) {
            TableChange::ClusterOn(Some(self.column_id()?))
        } else if self.eat_all(&[K::Set, K::Without, K::Cluster]) {
            TableChange::ClusterOn(None)
        } else if self.eat_all(&[K::Set, K::Without, K::Oids]) {
            TableChange::Storage
        } else if self.at_all(&[K::Set, K::Tablespace]) {
            self.next();
            self.tablespace()?;
            TableChange::Storage
        } else if self.eat(K::Inherit) {
            TableChange::Inherit(self.qualified_name()?)
        } else if self.eat_all(&[K::No, K::Inherit]) {
            TableChange::NoInherit(self.qualified_name()?)
        } else if self.at(K::Options) {
            TableChange::ForeignOptions(self.option_changes()?)
        } else if self.eat(K::Reset) {
            TableChange::ResetOptions(self.storage_options()?)
        } else {
            return Ok(None);
        }))
    }

    /// After `ALTER COLUMN name`.
    pub(super) fn column_change(&mut self) -> Result<Option<ColumnChange>> {
        Ok(Some(if self.eat_all(&[K::Drop, K::Identity]) {
            ColumnChange::DropIdentity {
                if_exists: self.if_exists(),
            }
        } else if self.eat_all(&[K::Drop, K::Expression]) {
            ColumnChange::DropExpression {
                if_exists: self.if_exists(),
            }
        } else if self.eat_all(&[K::Set, K::Expression, K::As]) {
            self.expect(Symbol::LeftParen)?;
            let expression = self.expression()?;
            self.expect(Symbol::RightParen)?;
            ColumnChange::SetExpression(Box::new(expression))
        } else if self.eat_all(&[K::Add, K::Generated]) {
            let kind = self.generated_when()?;
            self.expect_all(&[K::As, K::Identity])?;
            let parts = self.identity_options()?;
            ColumnChange::AddIdentity {
                kind,
                options: parts.options,
                sequence_name: parts.sequence_name,
            }
        } else if self.at(K::Restart)
            || self.at(K::Set) && OF_IDENTITY.iter().any(|word| self.is(1, *word))
        {
            self.set_identity()?
        } else if self.at(K::Options) {
            ColumnChange::ForeignOptions(self.option_changes()?)
        } else if self.column_tuning()? {
            ColumnChange::Tuning
        } else {
            return Ok(None);
        }))
    }

    fn set_identity(&mut self) -> Result<ColumnChange> {
        let (mut kind, mut restart, mut parts) = (None, None, SequenceParts::default());
        while let Some(word) = self.eat_any(&[K::Restart, K::Set]) {
            if word == K::Restart {
                restart = Some(self.restart_value()?);
            } else if self.eat(K::Generated) {
                kind = Some(self.generated_when()?);
            } else if !self.at_any(OF_IDENTITY) || !self.sequence_part(&mut parts)? {
                return Err(self.unexpected());
            }
        }
        Ok(ColumnChange::SetIdentity {
            kind,
            options: parts.options,
            restart,
        })
    }

    /// After SET STATISTICS.
    pub(super) fn statistics_target(&mut self) -> Result<()> {
        if !self.eat(K::Default) && self.integer()? != -1 {
            self.leave_out("SET STATISTICS", Unkept::Estimates);
        }
        Ok(())
    }

    fn column_tuning(&mut self) -> Result<bool> {
        if self.at_any(&[K::Set, K::Reset]) && self.is(1, Symbol::LeftParen) {
            let sets = self.eat_any(&[K::Set, K::Reset]) == Some(K::Set);
            self.in_parens(|p| {
                let option = folded(&p.label()?);
                if !COLUMN_OPTIONS.contains(&option.as_str()) {
                    return Err(Error::new(
                        SqlState::INVALID_PARAMETER_VALUE,
                        format!("unrecognized parameter \"{option}\""),
                    ));
                }
                if p.eat(Symbol::Equal) {
                    p.any_constant()?;
                }
                if sets {
                    p.leave_out(format!("option \"{option}\""), Unkept::Estimates);
                }
                Ok(())
            })?;
        } else if self.eat_all(&[K::Set, K::Statistics]) {
            self.statistics_target()?;
        } else if self.at(K::Set) && (self.is(1, K::Storage) || self.is(1, K::Compression)) {
            self.next();
            self.column_storage()?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }
}
