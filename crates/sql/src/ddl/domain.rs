//! CREATE, ALTER and DROP DOMAIN. [`crate::catalog::domains`] says what a domain is here.
//!
//! A change of its constraints locks the tables that hold values of the domain. A new constraint is checked on their rows within the transaction.

use super::composite::{check_size, lock_columns_of, part};
use super::create_table::default_text;
use super::definition_types::{Relabel, bound_expression};
use super::names::{ident, make_object_name};
use super::rows::Rows;
use super::{DdlContext, named_type, time_literals};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{Check, Column, Descriptor, NamedType, ObjectId, Table};
use crate::catalog::domains::{Domain, DomainUse};
use crate::query::domains::DomainRules;
use crate::query::type_names::mentions;
use crate::waiting::settled;
use sqlparser::ast::{ColumnDef, ColumnOption, Expr, Ident, ObjectName};
use std::sync::Arc;
use syntax::DomainChange;
use types::{Error, Result, SqlState};

/// A domain that is being defined or changed.
struct Draft {
    named: NamedType,
    domain: Domain,
}

pub(super) async fn create(
    d: &mut DdlContext<'_>,
    name: &ObjectName,
    definition: &ColumnDef,
) -> Result<&'static str> {
    let mut named = named_type::begin(d, name).await?;
    let value = part(d, &named, definition).await?;
    let domain = Domain {
        over: value.domain,
        default: d.catalog.default_of(&value).cloned(),
        ..Domain::default()
    };
    named.sql_type = value.sql_type;
    let (mut draft, mut null) = (Draft { named, domain }, false);
    for option in &definition.options {
        let impossible = |what| Err(Error::syntax(format!("{what} not possible for domains")));
        match &option.option {
            ColumnOption::NotNull => draft.domain.not_null = true,
            ColumnOption::Null => null = true,
            ColumnOption::Default(value) => draft.set_default(d, value)?,
            ColumnOption::Check(check) if check.enforced.is_some() => {
                let message = "specifying constraint enforceability not supported for domains";
                return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message));
            }
            ColumnOption::Check(check) => {
                let check = draft
                    .new_check(d, option.name.as_ref(), &check.expr)
                    .await?;
                draft.domain.checks.push(check);
            }
            ColumnOption::Collation(_) => {}
            ColumnOption::Options(_) => return impossible("OPTIONS"),
            ColumnOption::Unique(_) => return impossible("unique constraints"),
            ColumnOption::PrimaryKey(_) => return impossible("primary key constraints"),
            ColumnOption::ForeignKey(_) => return impossible("foreign key constraints"),
            _ => return impossible("generation"),
        }
    }
    if null && draft.domain.not_null {
        return Err(Error::syntax("conflicting NULL/NOT NULL constraints"));
    }
    draft.put(d)?;
    Ok("CREATE DOMAIN")
}

pub(super) async fn alter(
    d: &mut DdlContext<'_>,
    name: &ObjectName,
    change: &DomainChange,
) -> Result<&'static str> {
    let named = named_type::require(d, name)?;
    d.must_own(named.owner, "type", &named.name)?;
    let mut draft = Draft::of(&*d.lock_type(named.oid).await?)?;
    // What stored values have to meet now.
    let mut new = Domain::default();
    match change {
        DomainChange::Type(change) => {
            named_type::alter_type(d, name, change).await?;
            return Ok("ALTER DOMAIN");
        }
        // Its NOT NULL may have had any name.
        DomainChange::Comment { constraint, .. }
            if draft.domain.not_null
                && draft
                    .domain
                    .checks
                    .iter()
                    .all(|it| it.name != ident(constraint)) =>
        {
            d.notice(super::not_null::UNKEPT_COMMENT);
            return Ok("COMMENT");
        }
        DomainChange::Comment {
            constraint,
            comment,
        } => {
            let oid = draft.check(constraint)?.oid;
            draft.domain.check_comments.remove(&oid);
            draft
                .domain
                .check_comments
                .extend(comment.clone().map(|text| (oid, text)));
            return draft.put(d).map(|()| "COMMENT");
        }
        DomainChange::Default(Some(value)) => draft.set_default(d, value)?,
        DomainChange::Default(None) => draft.domain.default = None,
        DomainChange::NotNull(not_null) => {
            (draft.domain.not_null, new.not_null) = (*not_null, *not_null)
        }
        DomainChange::AddCheck {
            name,
            condition,
            not_valid,
        } => {
            let mut check = draft.new_check(d, name.as_ref(), condition).await?;
            check.not_valid = *not_valid;
            new.checks.extend((!not_valid).then(|| check.clone()));
            draft.domain.checks.push(check);
        }
        DomainChange::ValidateConstraint(name) => {
            let check = draft.check(name)?;
            check.not_valid = false;
            new.checks.push(check.clone());
        }
        DomainChange::RenameConstraint { old, new } => {
            // A missing one is told of before a name that is taken.
            draft.check(old)?;
            draft.check(old)?.name = draft.free_name(ident(new))?
        }
        DomainChange::DropConstraint { name, if_exists } => {
            match draft.check(name).map(|check| check.oid) {
                Ok(oid) => draft.domain.checks.retain(|check| check.oid != oid),
                Err(missing) if *if_exists && missing.state == SqlState::UNDEFINED_OBJECT => {
                    d.notice(format!("{}, skipping", missing.message))
                }
                Err(missing) => return Err(missing),
            }
        }
    }
    let columns = match change {
        // A row that has got the old default is as good as any.
        DomainChange::Default(_) => Vec::new(),
        _ => lock_columns_of(d, named.oid).await?,
    };
    let only_new = with_domain(d, &draft.named, new.clone());
    draft.put(d)?;
    if new != Domain::default() {
        for (table, at) in columns {
            let rules = d.analyser.domain_rules(&only_new, &table.columns[at])?;
            check_rows(d, &table, at, rules)
                .await
                .map_err(|error| of_stored_value(error, &table, at))?;
        }
    }
    Ok("ALTER DOMAIN")
}

pub(super) async fn drop(
    d: &mut DdlContext<'_>,
    if_exists: bool,
    names: &[ObjectName],
    cascade: bool,
) -> Result<&'static str> {
    for name in names {
        if let Ok(named) = named_type::require(d, name) {
            Draft::of(&named)?;
        } else if super::drop_type::part_of(d, name)?.is_some() {
            let (_, name) = super::names::object_name(d, name)?;
            return Err(super::context::wrong_kind(&name, "a domain"));
        }
    }
    super::drop_type::drop_types(d, if_exists, names, cascade).await?;
    Ok("DROP DOMAIN")
}

/// Checks the values of a locked table's column that has just got its type.
pub(super) async fn check_column(d: &mut DdlContext<'_>, table: ObjectId, at: usize) -> Result<()> {
    let Some(table) = d.catalog.table(table).cloned() else {
        return Ok(());
    };
    let rules = d.analyser.domain_rules(d.catalog, &table.columns[at])?;
    check_rows(d, &table, at, rules).await
}

async fn check_rows(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    at: usize,
    rules: Option<DomainRules>,
) -> Result<()> {
    let Some(rules) = rules else {
        return Ok(());
    };
    let (mut rows, ctx) = (Rows::open(d, table).await?, d.row_context());
    loop {
        let page = rows.next(d.statement).await?;
        if page.is_empty() {
            return Ok(());
        }
        for (_, row) in &page {
            d.statement.pace().await?;
            settled(&ctx, |ctx| rules.check(&row[at], ctx)).await?;
        }
    }
}

fn of_stored_value(error: Error, table: &Table, at: usize) -> Error {
    let what = match error.state {
        SqlState::NOT_NULL_VIOLATION => "null values",
        SqlState::CHECK_VIOLATION => "values that violate the new constraint",
        _ => return error,
    };
    let (table, column) = (&table.name, &table.columns[at].name);
    Error::new(
        error.state,
        format!("column \"{column}\" of table \"{table}\" contains {what}"),
    )
    .table(table)
    .column(column)
}

/// Puts the new name of an enum's label into the defaults and checks of domains, before the enum itself changes.
pub(super) async fn rename_label(d: &mut DdlContext<'_>, label: Relabel<'_>) -> Result<()> {
    let of = label.of;
    let (before, mut changed) = (Arc::clone(d.catalog), Vec::new());
    for named in before.named_types(d.database) {
        let uses = |domain: &Domain| {
            named.sql_type.contains(of)
                || (domain
                    .checks
                    .iter()
                    .map(|it| &it.expression)
                    .chain(&domain.default))
                .any(|text| mentions(text, of))
        };
        if !named.domain.as_ref().is_some_and(uses) {
            continue;
        }
        let Draft {
            mut named,
            mut domain,
        } = Draft::of(&*d.lock_type(named.oid).await?)?;
        if let Some(text) = &mut domain.default {
            let analyse = |value: &Expr| default_text(d, &column_of(&named), value).map(|_| ());
            label.in_text(text, analyse)?;
        }
        for check in &mut domain.checks {
            let analyse = |condition: &Expr| analyse_check(d, &named, condition);
            label.in_text(&mut check.expression, analyse)?;
        }
        named.domain = Some(domain);
        changed.push(named);
    }
    changed
        .into_iter()
        .try_for_each(|named| d.put(Descriptor::Type(named)))
}

/// Whether a condition could be a constraint of a domain.
fn analyse_check(d: &DdlContext<'_>, named: &NamedType, condition: &Expr) -> Result<()> {
    let check = Check {
        oid: 0,
        name: String::new(),
        expression: condition.to_string(),
        not_valid: false,
        not_enforced: false,
    };
    let domain = Domain {
        checks: vec![check],
        ..Domain::default()
    };
    let catalog = with_domain(d, named, domain);
    d.analyser.domain_rules(&catalog, &column_of(named))?;
    Ok(())
}

/// The catalog as it would be if a domain had other constraints.
fn with_domain(d: &DdlContext<'_>, named: &NamedType, domain: Domain) -> Arc<Catalog> {
    let mut catalog = (**d.catalog).clone();
    catalog.put(Descriptor::Type(NamedType {
        domain: Some(domain),
        ..named.clone()
    }));
    Arc::new(catalog)
}

pub(super) fn column_of(named: &NamedType) -> Column {
    Column {
        domain: Some(DomainUse {
            oid: named.oid,
            array: false,
        }),
        ..Column::new(&named.name, named.sql_type.clone())
    }
}

impl Draft {
    fn of(named: &NamedType) -> Result<Draft> {
        let domain = named
            .domain
            .clone()
            .ok_or_else(|| super::context::wrong_kind(&named.name, "a domain"))?;
        Ok(Draft {
            named: named.clone(),
            domain,
        })
    }

    /// Writes the descriptor, and sees that its checks compile.
    fn put(mut self, d: &mut DdlContext<'_>) -> Result<()> {
        self.domain.checks.sort_by(|a, b| a.name.cmp(&b.name));
        self.named.domain = Some(self.domain);
        check_size(d.catalog, &self.named)?;
        let column = column_of(&self.named);
        d.put(Descriptor::Type(self.named))?;
        d.analyser.domain_rules(d.catalog, &column).map(|_| ())
    }

    fn set_default(&mut self, d: &DdlContext<'_>, value: &Expr) -> Result<()> {
        let column = Column::new(&self.named.name, self.named.sql_type.clone());
        self.domain.default = default_text(d, &column, &bound_expression(d, value))?;
        Ok(())
    }

    async fn new_check(
        &self,
        d: &DdlContext<'_>,
        name: Option<&Ident>,
        condition: &Expr,
    ) -> Result<Check> {
        let name = match name {
            Some(name) => self.free_name(ident(name))?,
            None => {
                let mut labels =
                    std::iter::once("check".to_string()).chain((1..).map(|n| format!("check{n}")));
                labels
                    .find_map(|label| {
                        self.free_name(make_object_name(&self.named.name, None, &label))
                            .ok()
                    })
                    .unwrap_or_default()
            }
        };
        let analyse = |it: &Expr| analyse_check(d, &self.named, it);
        let expression =
            time_literals::fixed(d, &bound_expression(d, condition), analyse).to_string();
        Ok(Check {
            oid: d.ids.object_id().await?,
            name,
            expression,
            not_valid: false,
            not_enforced: false,
        })
    }

    fn free_name(&self, name: String) -> Result<String> {
        if self.domain.checks.iter().all(|check| check.name != name) {
            return Ok(name);
        }
        Err(Error::new(
            SqlState::DUPLICATE_OBJECT,
            format!(
                "constraint \"{name}\" for domain \"{}\" already exists",
                self.named.name
            ),
        ))
    }

    fn check(&mut self, name: &Ident) -> Result<&mut Check> {
        let (name, domain) = (ident(name), &self.named.name);
        let is_not_null = self.domain.not_null && name == format!("{domain}_not_null");
        let found = self
            .domain
            .checks
            .iter_mut()
            .find(|check| check.name == name);
        found.ok_or_else(|| {
            if is_not_null {
                return Error::unsupported("NOT NULL as a constraint with a name")
                    .hint("Use ALTER DOMAIN with SET NOT NULL or DROP NOT NULL.");
            }
            Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("constraint \"{name}\" of domain \"{domain}\" does not exist"),
            )
        })
    }
}
