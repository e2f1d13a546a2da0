//! Constraints: reading them into a table's descriptor.

mod keys;
mod periods;

pub(super) use keys::{add_primary_key, name_index, primary_columns};

use super::DdlContext;
use super::names::{choose_constraint_name, ident, join_columns, object_name};
use crate::catalog::Relation;
use crate::catalog::descriptor::*;
use crate::dml::key_types::are_converted;
use keys::{Unique, add_unique};
use sqlparser::ast::{
    self, ColumnOption, ConstraintCharacteristics, ConstraintReferenceMatchKind, DeferrableInitial,
    Expr, Ident, NullsDistinctOption, TableConstraint,
};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use types::{Error, Result, SqlState, SqlType};

/// The most columns in a key, as in PostgreSQL.
pub(super) const MAX_KEY_COLUMNS: usize = 32;

/// What a statement has made besides the table, not yet in the catalog.
#[derive(Default)]
pub(super) struct Pending {
    pub names: BTreeSet<String>,
    pub sequences: Vec<Sequence>,
    /// Columns with a DEFAULT that is still to be read: it may name the sequence of any column.
    pub defaults: Vec<(usize, Expr)>,
    /// Wanted for the next sequence of a column.
    pub sequence_name: Option<String>,
}

/// What a new constraint asks of the rows that are there.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Added {
    /// The table has got a primary key: rows move to new keys.
    PrimaryKey,
    /// The index at this place in [`Table::indexes`] must be built.
    Index(usize),
    /// The check at this place must hold.
    Check(usize),
    /// The foreign key at this place must hold.
    ForeignKey(usize),
}

/// Adds a table constraint to `table`, which the caller writes.
pub(super) async fn add(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    constraint: &TableConstraint,
    not_valid: bool,
    pending: &mut Pending,
) -> Result<Added> {
    if let Some(clause) = syntax::ExclusionClause::of(constraint)? {
        if not_valid {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "EXCLUDE constraints cannot be marked NOT VALID",
            ));
        }
        return Box::pin(super::exclusion::add(d, table, clause, pending)).await;
    }
    match constraint {
        TableConstraint::PrimaryKey(key) => {
            let (columns, included) = key_columns(&key.columns)?;
            if let (true, deferred) = deferral(key.characteristics.as_ref()) {
                let added = Unique::primary(included, deferred);
                return add_unique(d, table, key.name.as_ref(), &columns, added, pending).await;
            }
            if !included.is_empty() {
                for name in &included {
                    key_position(table, name)?;
                }
                d.notice("INCLUDE is not recorded: a primary key has all columns of its rows");
            }
            add_primary_key(d, table, key.name.as_ref(), &columns, pending).await
        }
        TableConstraint::Unique(key) => {
            let (columns, included) = key_columns(&key.columns)?;
            let (deferrable, deferred) = deferral(key.characteristics.as_ref());
            let added = Unique {
                included,
                nulls_not_distinct: key.nulls_distinct == NullsDistinctOption::NotDistinct,
                deferred: deferrable.then_some(deferred),
                is_primary: false,
            };
            add_unique(d, table, key.name.as_ref(), &columns, added, pending).await
        }
        TableConstraint::Check(check) => {
            add_check(d, table, check.name.as_ref(), check, not_valid).await
        }
        TableConstraint::ForeignKey(key) => {
            let columns = Vec::from_iter(syntax::without_period(&key.columns).0.iter().map(ident));
            add_foreign_key(d, table, key, &columns, not_valid).await
        }
        TableConstraint::PrimaryKeyUsingIndex(_) | TableConstraint::UniqueUsingIndex(_) => {
            Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use an existing index in CREATE TABLE",
            ))
        }
        TableConstraint::Index(_) | TableConstraint::FulltextOrSpatial(_) => Err(Error::syntax(
            format!("syntax error at or near \"{constraint}\""),
        )),
    }
}

/// Adds a constraint that is written at a column.
pub(super) async fn add_at_column(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    position: usize,
    name: Option<&Ident>,
    option: &ColumnOption,
    pending: &mut Pending,
) -> Result<Added> {
    let column = vec![table.columns[position].name.clone()];
    match option {
        ColumnOption::PrimaryKey(key) => match deferral(key.characteristics.as_ref()) {
            (true, deferred) => {
                let added = Unique::primary(Vec::new(), deferred);
                add_unique(d, table, name, &column, added, pending).await
            }
            _ => add_primary_key(d, table, name, &column, pending).await,
        },
        ColumnOption::Unique(key) => {
            let (deferrable, deferred) = deferral(key.characteristics.as_ref());
            let added = Unique {
                included: Vec::new(),
                nulls_not_distinct: key.nulls_distinct == NullsDistinctOption::NotDistinct,
                deferred: deferrable.then_some(deferred),
                is_primary: false,
            };
            add_unique(d, table, name, &column, added, pending).await
        }
        ColumnOption::Check(check) => {
            let name = name.or(check.name.as_ref());
            add_check(d, table, name, check, false).await
        }
        ColumnOption::ForeignKey(key) => {
            let mut key = key.clone();
            if key.name.is_none() {
                key.name = name.cloned();
            }
            add_foreign_key(d, table, &key, &column, false).await
        }
        other => Err(Error::unsupported(format!("column option {other}"))),
    }
}

/// The plain column names of a key, and those of its INCLUDE.
pub(super) fn key_columns(columns: &[ast::IndexColumn]) -> Result<(Vec<String>, Vec<String>)> {
    let names = columns.iter().map(|column| match &column.column.expr {
        Expr::Identifier(name) => Ok(name.clone()),
        other => Err(Error::syntax(format!(
            "syntax error at or near \"{other}\""
        ))),
    });
    let (keys, included) = syntax::two_lists(&names.collect::<Result<Vec<_>>>()?);
    let folded = |names: Vec<Ident>| names.iter().map(ident).collect();
    Ok((folded(keys), folded(included)))
}

fn key_position(table: &Table, name: &str) -> Result<usize> {
    table.column_position(name).ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{name}\" named in key does not exist"),
        )
    })
}

pub(super) fn positions(table: &Table, columns: &[String], what: &str) -> Result<Vec<usize>> {
    if columns.len() > MAX_KEY_COLUMNS {
        return Err(Error::new(
            SqlState::TOO_MANY_COLUMNS,
            format!("cannot use more than {MAX_KEY_COLUMNS} columns in an index"),
        ));
    }
    let mut out = Vec::with_capacity(columns.len());
    for name in columns {
        let position = key_position(table, name)?;
        if out.contains(&position) {
            return Err(Error::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{name}\" appears twice in {what} constraint"),
            ));
        }
        must_have_class(&table.columns[position].sql_type, "btree")?;
        out.push(position);
    }
    Ok(out)
}

/// Only types with an order can be in a key.
pub(super) fn must_have_class(sql_type: &SqlType, method: &str) -> Result<()> {
    match sql_type.is_orderable() {
        true => Ok(()),
        false => Err(no_default_class(sql_type, method)),
    }
}

pub(super) fn no_default_class(sql_type: &SqlType, method: &str) -> Error {
    Error::new(
        SqlState::UNDEFINED_OBJECT,
        format!(
            "data type {} has no default operator class for access method \"{method}\"",
            sql_type.bare_name()
        ),
    )
    .hint(
        "You must specify an operator class for the index or define a default operator class \
         for the data type.",
    )
}

pub(super) fn refuse_duplicate(table: &Table, name: &str) -> Result<()> {
    if table.has_constraint(name) {
        return Err(Error::new(
            SqlState::DUPLICATE_OBJECT,
            format!(
                "constraint \"{name}\" for relation \"{}\" already exists",
                table.name
            ),
        ));
    }
    Ok(())
}

/// Index ids of a table are not used twice, for old entries may still wait for deletion.
pub(super) fn take_index_id(table: &mut Table) -> Result<u16> {
    let id = table.next_index_id;
    table.next_index_id = id.checked_add(1).ok_or_else(|| {
        Error::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("table \"{}\" has had too many indexes", table.name),
        )
    })?;
    Ok(id)
}

async fn add_check(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    name: Option<&Ident>,
    given: &ast::CheckConstraint,
    not_valid: bool,
) -> Result<Added> {
    let not_enforced = given.enforced == Some(false);
    let syntax::CheckClause::Check {
        condition: expr,
        no_inherit,
    } = syntax::CheckClause::of(&given.expr)
    else {
        return Err(Error::internal("NOT NULL was taken for a check"));
    };
    if has_subquery(expr) {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot use subquery in check constraint",
        ));
    }
    let name = match name {
        Some(name) => ident(name),
        None => {
            let used = columns_used(table, expr);
            let only = match used.iter().collect::<Vec<_>>().as_slice() {
                [only] => Some(table.columns[**only].name.clone()),
                _ => None,
            };
            choose_constraint_name(d, table, only.as_deref(), "check")
        }
    };
    let shared = Arc::new(table.clone());
    let found = d
        .analyser
        .expression(d.catalog, Some(&shared), expr, None)?;
    if !matches!(found.sql_type, SqlType::Bool | SqlType::Unknown) {
        return Err(Error::new(
            SqlState::DATATYPE_MISMATCH,
            format!(
                "argument of CHECK must be type boolean, not type {}",
                found.sql_type.bare_name()
            ),
        ));
    }
    let check = Check {
        oid: d.object_id_in(table.schema).await?,
        name,
        expression: super::kept_expression::kept_text(d, Some(&shared), expr, None),
        not_valid: not_valid || not_enforced,
        not_enforced,
    };
    if let Some(at) = super::inheritance::redefine_check(d, table, &check, no_inherit)? {
        return Ok(Added::Check(at));
    }
    refuse_duplicate(table, &check.name)?;
    table
        .inheritance
        .withheld
        .extend(no_inherit.then_some(check.oid));
    table.checks.push(check);
    Ok(Added::Check(table.checks.len() - 1))
}

async fn add_foreign_key(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    key: &ast::ForeignKeyConstraint,
    columns: &[String],
    not_valid: bool,
) -> Result<Added> {
    if key.match_kind == Some(ConstraintReferenceMatchKind::Partial) {
        return Err(Error::unsupported("MATCH PARTIAL"));
    }
    let position = |name: &str| {
        table.column_position(name).ok_or_else(|| {
            Error::new(
                SqlState::UNDEFINED_COLUMN,
                format!("column \"{name}\" referenced in foreign key constraint does not exist"),
            )
        })
    };
    let positions = columns.iter().map(|name| position(name));
    let positions = positions.collect::<Result<Vec<_>>>()?;
    let (_, has_period) = syntax::without_period(&key.columns);
    let (referred, names_period) = syntax::without_period(&key.referred_columns);
    let (referred, set) = syntax::two_lists(&referred);
    let mut set_on_delete = Vec::new();
    for name in set.iter().map(ident) {
        let wanted = position(&name)?;
        let Some(place) = positions.iter().position(|it| *it == wanted) else {
            return Err(Error::new(
                SqlState::INVALID_COLUMN_REFERENCE,
                format!(
                    "column \"{name}\" referenced in ON DELETE SET action must be part of foreign key"
                ),
            ));
        };
        if !set_on_delete.contains(&place) {
            set_on_delete.push(place);
        }
    }
    let referenced = referenced_table(d, table, &key.foreign_table).await?;
    super::temporary::check_reference(d, table, &referenced)?;
    let referenced_columns = referenced_columns(&referenced, &referred)?;
    let names_period = (!referred.is_empty()).then_some(names_period);
    periods::check_sides(&referenced, &referenced_columns, has_period, names_period)?;
    d.rights().require_columns(
        referenced.object(),
        crate::access::Privileges::REFERENCES,
        &referenced_columns,
    )?;
    if referenced_columns.len() != positions.len() {
        return Err(Error::new(
            SqlState::INVALID_FOREIGN_KEY,
            "number of referencing and referenced columns for foreign key disagree",
        ));
    }
    let leaves = d.catalog.leaves(&Arc::new(referenced.clone()));
    let holds_in = |leaf: &Arc<Table>| {
        is_unique(
            leaf,
            &leaf.positions_of(&referenced, &referenced_columns),
            has_period,
        )
    };
    if !is_unique(&referenced, &referenced_columns, has_period) || !leaves.iter().all(holds_in) {
        return Err(Error::new(
            SqlState::INVALID_FOREIGN_KEY,
            format!(
                "there is no unique constraint matching given keys for referenced table \"{}\"",
                referenced.name
            ),
        ));
    }
    let name = match &key.name {
        Some(name) => ident(name),
        None => {
            let joined = join_columns(columns.iter().map(String::as_str));
            choose_constraint_name(d, table, Some(&joined), "fkey")
        }
    };
    refuse_duplicate(table, &name)?;
    for (from, to) in positions.iter().zip(&referenced_columns) {
        check_key_types(d, &name, &table.columns[*from], &referenced.columns[*to]).await?;
    }
    let (on_delete, on_update) = (action(key.on_delete), action(key.on_update));
    if has_period {
        periods::refuse_actions(on_delete, on_update)?;
    }
    if (positions.iter()).any(|at| table.columns[*at].generated.is_some()) {
        refuse_actions_that_set(on_delete, on_update)?;
    }
    let (deferrable, initially_deferred) = deferral(key.characteristics.as_ref());
    let not_enforced = key.characteristics.and_then(|it| it.enforced) == Some(false);
    table.foreign_keys.push(ForeignKey {
        oid: d.object_id_in(table.schema).await?,
        name,
        columns: positions,
        referenced_table: referenced.oid,
        referenced_columns,
        has_period,
        on_delete,
        set_on_delete,
        on_update,
        deferrable,
        initially_deferred,
        match_full: key.match_kind == Some(ConstraintReferenceMatchKind::Full),
        not_valid: not_valid || not_enforced,
        not_enforced,
    });
    Ok(Added::ForeignKey(table.foreign_keys.len() - 1))
}

/// The table referred to, locked so that whoever deletes from it next knows of the new key; the table
/// itself while it is being made.
async fn referenced_table(
    d: &mut DdlContext<'_>,
    table: &Table,
    name: &ast::ObjectName,
) -> Result<Table> {
    let (schema, name) = object_name(d, name)?;
    let is_self = name == table.name
        && match &schema {
            Some(schema) => d
                .catalog
                .schema(table.schema)
                .is_some_and(|own| own.name == *schema),
            None => d.path_finds(table),
        };
    if is_self {
        return Ok(table.clone());
    }
    match d.require(schema.as_deref(), &name)? {
        Relation::Table(found) if found.oid == table.oid => Ok(table.clone()),
        Relation::Table(found) if found.is_ordinary() => {
            Ok((*super::partition::lock_tree(d, found.oid).await?[0]).clone())
        }
        _ => Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("referenced relation \"{name}\" is not a table"),
        )),
    }
}

fn referenced_columns(referenced: &Table, named: &[Ident]) -> Result<Vec<usize>> {
    if named.is_empty() {
        let temporal = referenced
            .searched_key()
            .filter(|it| it.deferral().is_none());
        if let Some(columns) = temporal.and_then(index_positions) {
            return Ok(columns);
        }
        return match &referenced.primary_key {
            Some(key) => Ok(key.columns.clone()),
            None if referenced.searched_key().is_some() => Err(Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!(
                    "cannot use a deferrable primary key for referenced table \"{}\"",
                    referenced.name
                ),
            )),
            None => Err(Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!(
                    "there is no primary key for referenced table \"{}\"",
                    referenced.name
                ),
            )),
        };
    }
    named
        .iter()
        .map(|name| {
            let name = ident(name);
            referenced.column_position(&name).ok_or_else(|| {
                Error::new(
                    SqlState::UNDEFINED_COLUMN,
                    format!(
                        "column \"{name}\" referenced in foreign key constraint does not exist"
                    ),
                )
            })
        })
        .collect()
}

/// Whether exactly these columns, in any order, are a primary key or have a full unique index. With a period, a key WITHOUT OVERLAPS.
pub(super) fn is_unique(table: &Table, columns: &[usize], has_period: bool) -> bool {
    if has_period {
        return table.temporal_key(columns).is_some();
    }
    let wanted: BTreeSet<usize> = columns.iter().copied().collect();
    let primary = table
        .primary_key
        .as_ref()
        .is_some_and(|key| key.columns.iter().copied().collect::<BTreeSet<_>>() == wanted);
    primary
        || table.indexes.iter().any(|index| {
            index.unique
                && index.valid
                && index.predicate.is_none()
                && index_positions(index).is_some_and(|columns| {
                    columns.into_iter().collect::<BTreeSet<usize>>() == wanted
                })
        })
}

/// The positions of an index's columns; `None` if it has expressions.
pub(super) fn index_positions(index: &Index) -> Option<Vec<usize>> {
    index
        .columns
        .iter()
        .map(|column| match &column.key {
            IndexKey::Column(position) => Some(*position),
            IndexKey::Expression(..) => None,
        })
        .collect()
}

/// Whether the foreign key of this name can lead from one column to the other.
pub(super) async fn check_key_types(
    d: &DdlContext<'_>,
    name: &str,
    from: &Column,
    to: &Column,
) -> Result<()> {
    let is_collated_alike = from.sql_type.collation() == to.sql_type.collation();
    // Release 0.1 would look a text up by the key of the wrong collation.
    if are_converted(&from.sql_type, &to.sql_type)
        && (is_collated_alike || !d.may_meet_release_0_1().await?)
    {
        return Ok(());
    }
    if !is_collated_alike && keys_compare(&from.sql_type.uncollated(), &to.sql_type.uncollated()) {
        return Err(Error::unsupported(
            "a foreign key between columns of different collations",
        ));
    }
    if !keys_compare(&from.sql_type, &to.sql_type) {
        if types::cast::can_cast(&from.sql_type, &to.sql_type)
            == Some(types::cast::CastContext::Implicit)
        {
            let (from, to) = (from.sql_type.bare_name(), to.sql_type.bare_name());
            return Err(Error::unsupported(format!(
                "a foreign key from type {from} to {to}"
            )));
        }
        return Err(Error::new(
            SqlState::DATATYPE_MISMATCH,
            format!("foreign key constraint \"{name}\" cannot be implemented"),
        )
        .detail(format!(
            "Key columns \"{}\" and \"{}\" are of incompatible types: {} and {}.",
            from.name,
            to.name,
            from.sql_type.bare_name(),
            to.sql_type.bare_name()
        )));
    }
    Ok(())
}

/// Types whose values can be looked up in each other's keys.
fn keys_compare(from: &SqlType, to: &SqlType) -> bool {
    let text = |t: &SqlType| matches!(t, SqlType::Text | SqlType::Varchar(_) | SqlType::Name);
    if from.collation().is_some() && from.collation() == to.collation() {
        return keys_compare(&from.uncollated(), &to.uncollated());
    }
    from.same_base(to) || (from.is_integer() && to.is_integer()) || (text(from) && text(to))
}

pub(super) fn deferral(given: Option<&ConstraintCharacteristics>) -> (bool, bool) {
    let deferred = given.is_some_and(|given| given.initially == Some(DeferrableInitial::Deferred));
    let deferrable = given.and_then(|given| given.deferrable).unwrap_or(deferred);
    (deferrable, deferred)
}

fn action(given: Option<ast::ReferentialAction>) -> ReferentialAction {
    match given {
        None | Some(ast::ReferentialAction::NoAction) => ReferentialAction::NoAction,
        Some(ast::ReferentialAction::Restrict) => ReferentialAction::Restrict,
        Some(ast::ReferentialAction::Cascade) => ReferentialAction::Cascade,
        Some(ast::ReferentialAction::SetNull) => ReferentialAction::SetNull,
        Some(ast::ReferentialAction::SetDefault) => ReferentialAction::SetDefault,
    }
}

/// Of a foreign key with a generated column, which only its expression can set.
fn refuse_actions_that_set(
    on_delete: ReferentialAction,
    on_update: ReferentialAction,
) -> Result<()> {
    use ReferentialAction::{Cascade, SetDefault, SetNull};
    let event = match (on_update, on_delete) {
        (Cascade | SetNull | SetDefault, _) => "UPDATE",
        (_, SetNull | SetDefault) => "DELETE",
        _ => return Ok(()),
    };
    Err(Error::syntax(format!(
        "invalid ON {event} action for foreign key constraint containing generated column"
    )))
}

/// Reads back an expression that a descriptor keeps as text.
pub fn parse_expression(text: &str) -> Result<Expr> {
    syntax::expression(text)
}

/// Positions of the table's columns that an expression names.
pub fn columns_used(table: &Table, expr: &Expr) -> BTreeSet<usize> {
    columns_in_order(table, expr).into_iter().collect()
}

/// The same in the order in which it first names them.
pub fn columns_in_order(table: &Table, expr: &Expr) -> Vec<usize> {
    let (mut used, fields) = (Vec::new(), super::kept_expression::field_names(table, expr));
    let _ = syntax::walk::expressions(expr, |part| {
        let name = match part {
            _ if fields.contains(&std::ptr::from_ref(part)) => None,
            Expr::Identifier(name) => Some(name),
            Expr::CompoundIdentifier(parts) => parts.last(),
            _ => None,
        };
        if let Some(position) = name.and_then(|name| table.column_position(&ident(name)))
            && !used.contains(&position)
        {
            used.push(position);
        }
        ControlFlow::<()>::Continue(())
    });
    used
}

pub(crate) fn has_subquery(expr: &Expr) -> bool {
    let found = syntax::walk::expressions(expr, |part| match part {
        Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}
