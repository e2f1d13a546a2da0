//! Columns of CREATE TABLE and ADD COLUMN.

use super::sequence::ordered;
use super::unkept::Unkept;
use crate::change::MARK;
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::names::folded;
use crate::parser::Parser;
use sqlparser::ast::{
    CheckConstraint, ColumnDef, ColumnOption, ColumnOptionDef, ConstraintCharacteristics,
    DeferrableInitial, ForeignKeyConstraint, GeneratedAs, GeneratedExpressionMode,
    KeyOrIndexDisplay, NullsDistinctOption, PrimaryKeyConstraint, UniqueConstraint,
};
use types::{Error, Result};

impl Parser<'_> {
    pub(super) fn column_definition(&mut self) -> Result<ColumnDef> {
        let name = self.column_id()?;
        self.column_named(name)
    }

    /// After the name.
    pub(super) fn column_named(&mut self, name: sqlparser::ast::Ident) -> Result<ColumnDef> {
        if self.at_word("information_schema") && self.is(1, Symbol::Dot) {
            self.leave_out("a domain of information_schema", Unkept::BaseType);
        }
        let data_type = self.data_type()?;
        while self.column_storage()? {}
        let foreign = self.options_of_column()?;
        let mut column = self.column_of_type(name, data_type)?;
        column.options.extend(foreign);
        Ok(column)
    }

    /// `STORAGE mode` or `COMPRESSION method`, if one comes next.
    pub(super) fn column_storage(&mut self) -> Result<bool> {
        let (clause, what, known): (_, _, &[&str]) =
            match self.eat_any(&[K::Storage, K::Compression]) {
                Some(K::Storage) => (
                    "STORAGE",
                    "storage type",
                    &["plain", "external", "extended", "main"],
                ),
                Some(_) => ("COMPRESSION", "compression method", &["pglz", "lz4"]),
                None => return Ok(false),
            };
        let value = folded(&self.label()?);
        if known.contains(&value.as_str()) {
            self.leave_out(format!("{clause} of a column"), Unkept::Storage);
        } else if value != "default" {
            let message = format!("invalid {what} \"{value}\"");
            return Err(Error::new(
                types::SqlState::INVALID_PARAMETER_VALUE,
                message,
            ));
        }
        Ok(true)
    }

    /// After the type.
    pub(super) fn column_of_type(
        &mut self,
        name: sqlparser::ast::Ident,
        data_type: sqlparser::ast::DataType,
    ) -> Result<ColumnDef> {
        let mut options = Vec::new();
        while self.column_option(&mut options)? {}
        Ok(ColumnDef {
            name,
            data_type,
            options,
        })
    }

    /// One option, if there is one. What is said of a constraint joins the last one.
    fn column_option(&mut self, options: &mut Vec<ColumnOptionDef>) -> Result<bool> {
        if self.at_element_end() {
            return Ok(false);
        }
        let mut name = None;
        if self.eat(K::Constraint) {
            name = Some(self.column_id()?);
        }
        let option = if let Some(collation) = self.column_collation()? {
            ColumnOption::Collation(collation)
        } else if self.eat_all(&[K::Not, K::Null]) {
            self.after_not_null(name.as_ref())?;
            ColumnOption::NotNull
        } else if self.eat(K::Null) {
            ColumnOption::Null
        } else if self.eat(K::Default) {
            ColumnOption::Default(self.restricted_expression()?)
        } else if self.eat_all(&[K::Primary, K::Key]) {
            self.constraint_storage()?;
            ColumnOption::PrimaryKey(PrimaryKeyConstraint {
                name: None,
                index_name: None,
                index_type: None,
                columns: Vec::new(),
                index_options: Vec::new(),
                characteristics: self.deferral()?,
            })
        } else if self.eat(K::Unique) {
            let nulls_distinct = self.nulls_distinct()?;
            self.constraint_storage()?;
            ColumnOption::Unique(UniqueConstraint {
                name: None,
                index_name: None,
                index_type_display: KeyOrIndexDisplay::None,
                index_type: None,
                columns: Vec::new(),
                index_options: Vec::new(),
                characteristics: self.deferral()?,
                nulls_distinct,
            })
        } else if self.eat(K::Check) {
            self.expect(Symbol::LeftParen)?;
            let mut expr = Box::new(self.expression()?);
            self.expect(Symbol::RightParen)?;
            self.no_inherit(&mut expr);
            ColumnOption::Check(CheckConstraint {
                name: None,
                expr,
                enforced: self.enforced()?,
            })
        } else if self.eat(K::References) {
            ColumnOption::ForeignKey(self.foreign_key(Vec::new())?)
        } else if self.eat(K::Generated) {
            let (option, sequence_name) = self.generated()?;
            options.push(ColumnOptionDef { name, option });
            if let Some(sequence) = sequence_name {
                options.push(ColumnOptionDef {
                    name: None,
                    option: ColumnOption::Comment(format!("{MARK}{sequence}")),
                });
            }
            return Ok(true);
        } else if let Some(enforced) = self.enforced()? {
            return Err(Error::syntax(format!(
                "misplaced {} clause",
                enforcement(enforced)
            )));
        } else if name.is_some() {
            return Err(self.unexpected());
        } else {
            return Ok(false);
        };
        options.push(ColumnOptionDef { name, option });
        Ok(true)
    }

    /// After REFERENCES.
    pub(super) fn foreign_key(
        &mut self,
        columns: Vec<sqlparser::ast::Ident>,
    ) -> Result<ForeignKeyConstraint> {
        use sqlparser::ast::ConstraintReferenceMatchKind as Match;
        let foreign_table = self.qualified_name()?;
        let mut referred_columns = match !columns.is_empty() && self.at(Symbol::LeftParen) {
            true => self.columns_with_period()?,
            false => self.optional_columns()?,
        };
        let mut match_kind = None;
        if self.eat(K::Match) {
            match_kind = Some(match self.eat_any(&[K::Full, K::Partial, K::Simple]) {
                Some(K::Full) => Match::Full,
                Some(K::Partial) => Match::Partial,
                Some(_) => Match::Simple,
                None => return Err(self.unexpected()),
            });
        }
        let (mut on_delete, mut on_update) = (None, None);
        loop {
            if on_delete.is_none() && self.eat_all(&[K::On, K::Delete]) {
                let action = self.referential_action()?;
                if self.at_columns_of(action) {
                    referred_columns.extend(self.second_list()?);
                }
                on_delete = Some(action);
            } else if on_update.is_none() && self.eat_all(&[K::On, K::Update]) {
                let action = self.referential_action()?;
                if self.at_columns_of(action) {
                    return Err(Error::new(
                        types::SqlState::FEATURE_NOT_SUPPORTED,
                        format!(
                            "a column list with {action} is only supported for ON DELETE actions"
                        ),
                    ));
                }
                on_update = Some(action);
            } else {
                break;
            }
        }
        Ok(ForeignKeyConstraint {
            name: None,
            index_name: None,
            columns,
            foreign_table,
            referred_columns,
            on_delete,
            on_update,
            match_kind,
            characteristics: self.characteristics()?,
        })
    }

    fn referential_action(&mut self) -> Result<sqlparser::ast::ReferentialAction> {
        use sqlparser::ast::ReferentialAction as Action;
        Ok(
            match self.eat_any(&[K::Cascade, K::Restrict, K::Set, K::No]) {
                Some(K::Cascade) => Action::Cascade,
                Some(K::Restrict) => Action::Restrict,
                Some(K::No) => {
                    self.expect(K::Action)?;
                    Action::NoAction
                }
                Some(_) if self.eat(K::Null) => Action::SetNull,
                Some(_) if self.eat(K::Default) => Action::SetDefault,
                _ => return Err(self.unexpected()),
            },
        )
    }

    fn at_columns_of(&self, action: sqlparser::ast::ReferentialAction) -> bool {
        use sqlparser::ast::ReferentialAction as Action;
        matches!(action, Action::SetNull | Action::SetDefault) && self.at(Symbol::LeftParen)
    }

    /// What [`Self::deferral`] reads, and whether the constraint is ENFORCED.
    pub(super) fn characteristics(&mut self) -> Result<Option<ConstraintCharacteristics>> {
        let before = self.deferral()?;
        let Some(enforced) = self.enforced()? else {
            return Ok(before);
        };
        let (before, after) = (
            before.unwrap_or_default(),
            self.deferral()?.unwrap_or_default(),
        );
        Ok(Some(ConstraintCharacteristics {
            deferrable: before.deferrable.or(after.deferrable),
            initially: before.initially.or(after.initially),
            enforced: Some(enforced),
        }))
    }

    /// `DEFERRABLE INITIALLY DEFERRED` and its like.
    pub(super) fn deferral(&mut self) -> Result<Option<ConstraintCharacteristics>> {
        let mut found = ConstraintCharacteristics::default();
        loop {
            if found.deferrable.is_none() && self.eat_all(&[K::Not, K::Deferrable]) {
                found.deferrable = Some(false);
            } else if found.deferrable.is_none() && self.eat(K::Deferrable) {
                found.deferrable = Some(true);
            } else if found.initially.is_none() && self.eat(K::Initially) {
                found.initially = Some(match self.eat_any(&[K::Deferred, K::Immediate]) {
                    Some(K::Deferred) => DeferrableInitial::Deferred,
                    Some(_) => DeferrableInitial::Immediate,
                    None => return Err(self.unexpected()),
                });
            } else if found.deferrable == Some(false)
                && found.initially == Some(DeferrableInitial::Deferred)
            {
                return Err(Error::syntax(
                    "constraint declared INITIALLY DEFERRED must be DEFERRABLE",
                ));
            } else {
                let said = found.deferrable.is_some() || found.initially.is_some();
                return Ok(said.then_some(found));
            }
        }
    }

    fn enforced(&mut self) -> Result<Option<bool>> {
        let mut found = None;
        while self.is_word(usize::from(self.at(K::Not)), "enforced") {
            if found.replace(!self.eat(K::Not)).is_some() {
                return Err(Error::syntax(
                    "multiple ENFORCED/NOT ENFORCED clauses not allowed",
                ));
            }
            self.next();
        }
        Ok(found)
    }

    pub(super) fn nulls_distinct(&mut self) -> Result<NullsDistinctOption> {
        if !self.eat(K::Nulls) {
            return Ok(NullsDistinctOption::None);
        }
        let not = self.eat(K::Not);
        self.expect(K::Distinct)?;
        Ok(match not {
            true => NullsDistinctOption::NotDistinct,
            false => NullsDistinctOption::Distinct,
        })
    }

    /// `WITH (fillfactor = 70) USING INDEX TABLESPACE pg_default`, which changes nothing here.
    pub(super) fn constraint_storage(&mut self) -> Result<()> {
        if self.with_options()? != sqlparser::ast::CreateTableOptions::None {
            self.leave_out("WITH (…) of a key", Unkept::Storage);
        }
        if self.at_all(&[K::Using, K::Index, K::Tablespace]) {
            self.next();
            self.next();
            self.tablespace()?;
        }
        Ok(())
    }

    /// After GENERATED: the option, and the name of an identity's sequence.
    fn generated(&mut self) -> Result<(ColumnOption, Option<String>)> {
        let generated_as = self.generated_when()?;
        self.expect(K::As)?;
        if self.eat(K::Identity) {
            let parts = self.identity_options()?;
            let name = parts.sequence_name.as_ref().and_then(|name| name.0.last());
            let name = name.and_then(|part| part.as_ident()).map(folded);
            let option = ColumnOption::Generated {
                generated_as,
                sequence_options: Some(ordered(parts.options)),
                generation_expr: None,
                generation_expr_mode: None,
                generated_keyword: true,
            };
            return Ok((option, name));
        }
        self.expect(Symbol::LeftParen)?;
        let expression = self.expression()?;
        self.expect(Symbol::RightParen)?;
        if generated_as != GeneratedAs::Always {
            let message = "for a generated column, GENERATED ALWAYS must be specified";
            return Err(Error::syntax(message));
        }
        let mut mode = GeneratedExpressionMode::Stored;
        if !self.eat(K::Stored) {
            // Since PostgreSQL 18 they are virtual unless it says otherwise.
            self.eat_word("virtual");
            mode = GeneratedExpressionMode::Virtual;
        }
        let option = ColumnOption::Generated {
            generated_as: GeneratedAs::ExpStored,
            sequence_options: None,
            generation_expr: Some(expression),
            generation_expr_mode: Some(mode),
            generated_keyword: true,
        };
        Ok((option, None))
    }

    pub(super) fn generated_when(&mut self) -> Result<GeneratedAs> {
        if self.eat(K::Always) {
            return Ok(GeneratedAs::Always);
        }
        self.expect_all(&[K::By, K::Default])?;
        Ok(GeneratedAs::ByDefault)
    }
}

pub(super) fn enforcement(enforced: bool) -> &'static str {
    if enforced { "ENFORCED" } else { "NOT ENFORCED" }
}
