//! Constraints of tables.

use super::column::enforcement;
use super::unkept::Unkept;
use crate::change::{MARK, marked};
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use sqlparser::ast::{
    CheckConstraint, ConstraintUsingIndex, Expr, FunctionArg, FunctionArgExpr, FunctionArguments,
    Ident, IndexColumn, KeyOrIndexDisplay, OrderByExpr, OrderByOptions, PrimaryKeyConstraint,
    TableConstraint, UniqueConstraint,
};
use types::{Error, Result};

const BEGIN: &[K] = &[
    K::Constraint,
    K::Check,
    K::Unique,
    K::Primary,
    K::Foreign,
    K::Exclude,
    K::Not,
];

const NO_INHERIT: &str = "no inherit";
const NOT_NULL: &str = "not null";

/// What the expression of a CHECK in the tree stands for. What the tree cannot say is the call of a marked function there.
pub enum CheckClause<'e> {
    Check {
        condition: &'e Expr,
        no_inherit: bool,
    },
    /// `NOT NULL column`.
    NotNull(&'e Ident),
}

impl CheckClause<'_> {
    pub fn of(expr: &Expr) -> CheckClause<'_> {
        match marked_argument(expr) {
            Some((NOT_NULL, Expr::Identifier(column))) => CheckClause::NotNull(column),
            found => CheckClause::Check {
                condition: found.map_or(expr, |(_, condition)| condition),
                no_inherit: found.is_some(),
            },
        }
    }
}

/// The mark of PERIOD among columns. No column of a second list has this name.
const PERIOD: &str = "";

/// The columns of either side of a foreign key, and whether PERIOD stands before the last one.
pub fn without_period(names: &[Ident]) -> (Vec<Ident>, bool) {
    let is_mark = |name: &Ident| name.value.strip_prefix(MARK) == Some(PERIOD);
    let columns = names.iter().filter(|it| !is_mark(it));
    (columns.cloned().collect(), names.iter().any(is_mark))
}

/// The columns of a key, and those that the tree has no place for: of UNIQUE its INCLUDE, of REFERENCES those that ON DELETE sets.
pub fn two_lists(names: &[Ident]) -> (Vec<Ident>, Vec<Ident>) {
    let (mut first, mut second) = (Vec::new(), Vec::new());
    for name in names {
        match name.value.strip_prefix(MARK) {
            Some(own) => second.push(Ident::with_quote('"', own)),
            None => first.push(name.clone()),
        }
    }
    (first, second)
}

fn marked_call(clause: &str, argument: Expr) -> Expr {
    let mut call = crate::expression::function_of(clause, vec![argument]);
    if let Expr::Function(call) = &mut call {
        call.name = vec![marked(clause)].into();
    }
    call
}

/// The reverse of [`marked_call`].
fn marked_argument(expr: &Expr) -> Option<(&str, &Expr)> {
    let Expr::Function(call) = expr else {
        return None;
    };
    let clause = call.name.0.first()?.as_ident()?.value.strip_prefix(MARK)?;
    let FunctionArguments::List(list) = &call.args else {
        return None;
    };
    match &list.args[..] {
        [FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))]
            if [NO_INHERIT, NOT_NULL].contains(&clause) =>
        {
            Some((clause, argument))
        }
        _ => None,
    }
}

impl Parser<'_> {
    /// NO INHERIT after the condition of a CHECK.
    pub(super) fn no_inherit(&mut self, condition: &mut Expr) {
        if self.eat_all(&[K::No, K::Inherit]) && marked_argument(condition).is_none() {
            *condition = marked_call(NO_INHERIT, condition.clone());
        }
    }

    /// The columns of either side of a foreign key, for [`without_period`].
    pub(super) fn columns_with_period(&mut self) -> Result<Vec<Ident>> {
        self.expect(Symbol::LeftParen)?;
        let mut names = vec![self.column_id()?];
        while self.eat(Symbol::Comma) {
            let is_period = self.at_word("period") && self.is_name(1, crate::names::COLUMNS);
            let name = self.column_id()?;
            if is_period {
                names.extend([marked(PERIOD), self.column_id()?]);
                break;
            }
            names.push(name);
        }
        self.expect(Symbol::RightParen)?;
        Ok(names)
    }

    /// Columns in parentheses that [`two_lists`] tells from those before them.
    pub(super) fn second_list(&mut self) -> Result<Vec<Ident>> {
        let mark = |name: &Ident| match name.quote_style {
            Some(_) => marked(&name.value),
            None => marked(&name.value.to_ascii_lowercase()),
        };
        Ok(self.columns()?.iter().map(mark).collect())
    }

    /// After NOT NULL.
    pub(super) fn after_not_null(&mut self, name: Option<&Ident>) -> Result<()> {
        if self.at_all(&[K::No, K::Inherit]) {
            return Err(Error::unsupported("NOT NULL … NO INHERIT"));
        }
        if name.is_some() {
            self.leave_out("the name of a NOT NULL constraint", Unkept::NotNullName);
        }
        Ok(())
    }

    pub(super) fn at_table_constraint(&self) -> bool {
        // EXCLUDE may also be a column.
        self.at_any(BEGIN)
            && (!self.at(K::Exclude) || self.is(1, K::Using) || self.is(1, Symbol::LeftParen))
    }

    /// A constraint, and whether it says NOT VALID.
    pub(super) fn table_constraint(&mut self) -> Result<(TableConstraint, bool)> {
        let start = self.peek();
        let name = match self.eat(K::Constraint) {
            true => Some(self.column_id()?),
            false => None,
        };
        let mut constraint = if self.eat(K::Check) {
            self.expect(Symbol::LeftParen)?;
            let expr = Box::new(self.expression()?);
            self.expect(Symbol::RightParen)?;
            TableConstraint::Check(CheckConstraint {
                name,
                expr,
                enforced: None,
            })
        } else if self.eat_all(&[K::Foreign, K::Key]) {
            let columns = self.columns_with_period()?;
            self.expect(K::References)?;
            let mut key = self.foreign_key(columns)?;
            key.name = name;
            TableConstraint::ForeignKey(key)
        } else if self.at(K::Exclude) || self.at_temporal_key() {
            self.exclusion(start)?
        } else if self.eat(K::Unique) {
            if let Some(using) = self.using_index(&name)? {
                TableConstraint::UniqueUsingIndex(using)
            } else {
                let nulls_distinct = self.nulls_distinct()?;
                let columns = self.key_columns()?;
                self.constraint_storage()?;
                TableConstraint::Unique(UniqueConstraint {
                    name,
                    index_name: None,
                    index_type_display: KeyOrIndexDisplay::None,
                    index_type: None,
                    columns,
                    index_options: Vec::new(),
                    characteristics: self.deferral()?,
                    nulls_distinct,
                })
            }
        } else if self.eat_all(&[K::Primary, K::Key]) {
            if let Some(using) = self.using_index(&name)? {
                TableConstraint::PrimaryKeyUsingIndex(using)
            } else {
                let columns = self.key_columns()?;
                self.constraint_storage()?;
                TableConstraint::PrimaryKey(PrimaryKeyConstraint {
                    name,
                    index_name: None,
                    index_type: None,
                    columns,
                    index_options: Vec::new(),
                    characteristics: self.deferral()?,
                })
            }
        } else if self.eat_all(&[K::Not, K::Null]) {
            let column = Expr::Identifier(self.column_id()?);
            self.after_not_null(name.as_ref())?;
            TableConstraint::Check(CheckConstraint {
                name,
                expr: Box::new(marked_call(NOT_NULL, column)),
                enforced: None,
            })
        } else {
            return Err(self.unexpected());
        };
        let not_valid = self.constraint_attributes(&mut constraint)?;
        Ok((constraint, not_valid))
    }

    /// What follows a constraint, in any order. `true`: NOT VALID is among it.
    pub(super) fn constraint_attributes(
        &mut self,
        constraint: &mut TableConstraint,
    ) -> Result<bool> {
        let kind = match &*constraint {
            TableConstraint::Check(check) => match CheckClause::of(&check.expr) {
                CheckClause::Check { .. } => "CHECK",
                CheckClause::NotNull(_) => "NOT NULL",
            },
            TableConstraint::ForeignKey(_) => "FOREIGN KEY",
            TableConstraint::Unique(_) | TableConstraint::UniqueUsingIndex(_) => "UNIQUE",
            TableConstraint::Index(_) => "EXCLUDE",
            _ => "PRIMARY KEY",
        };
        let cannot_be = |marked: &str| {
            let message = format!("{kind} constraints cannot be marked {marked}");
            Err(Error::new(types::SqlState::FEATURE_NOT_SUPPORTED, message))
        };
        let mut not_valid = false;
        loop {
            if self.eat_all(&[K::Not, K::Valid]) {
                match kind {
                    "CHECK" | "FOREIGN KEY" => not_valid = true,
                    "NOT NULL" => return Err(Error::unsupported("NOT NULL … NOT VALID")),
                    _ => return cannot_be("NOT VALID"),
                }
            } else if self.at_all(&[K::No, K::Inherit]) {
                match constraint {
                    _ if kind == "NOT NULL" => self.after_not_null(None)?,
                    TableConstraint::Check(check) => self.no_inherit(&mut check.expr),
                    _ => return cannot_be("NO INHERIT"),
                }
            } else if let Some(more) = self.characteristics()? {
                if let TableConstraint::ForeignKey(key) = constraint {
                    let known = key.characteristics.get_or_insert_default();
                    known.deferrable = known.deferrable.or(more.deferrable);
                    known.initially = known.initially.or(more.initially);
                    known.enforced = known.enforced.or(more.enforced);
                } else if more.deferrable == Some(true)
                    || more.initially == Some(sqlparser::ast::DeferrableInitial::Deferred)
                {
                    return cannot_be("DEFERRABLE");
                } else if let Some(enforced) = more.enforced {
                    match constraint {
                        TableConstraint::Check(check) if kind == "CHECK" => {
                            check.enforced = Some(enforced)
                        }
                        _ => return cannot_be(enforcement(enforced)),
                    }
                }
            } else {
                return Ok(not_valid);
            }
        }
    }

    fn using_index(&mut self, name: &Option<Ident>) -> Result<Option<ConstraintUsingIndex>> {
        if !self.eat_all(&[K::Using, K::Index]) {
            return Ok(None);
        }
        Ok(Some(ConstraintUsingIndex {
            name: name.clone(),
            index_name: self.column_id()?,
            characteristics: self.deferral()?,
        }))
    }

    fn key_columns(&mut self) -> Result<Vec<IndexColumn>> {
        let mut columns = self.columns()?;
        if self.eat(K::Include) {
            columns.extend(self.second_list()?);
        }
        Ok(columns.into_iter().map(key_column).collect())
    }
}

pub(super) fn key_column(name: Ident) -> IndexColumn {
    IndexColumn {
        column: OrderByExpr {
            expr: Expr::Identifier(name),
            options: OrderByOptions {
                asc: None,
                nulls_first: None,
            },
            with_fill: None,
        },
        operator_class: None,
    }
}
