//! ALTER TABLE … ALTER COLUMN … TYPE.
//!
//! The columns of one statement change together, as in PostgreSQL: each USING reads the row as it was before the statement, and
//! a table is rewritten once, if at all (`in_place`). Constraints are checked when all tables below it have followed.

mod in_place;

use super::alter_sequence::change_type;
use super::alter_table::current;
use super::analysis::Analysed;
use super::constraints::{columns_used, has_subquery, must_have_class, parse_expression};
use super::context::wrong_kind;
use super::create_table::{column_type, default_text};
use super::index::{key_type, predicate};
use super::index_method::Method;
use super::names::{ident, no_column, quote_ident};
use super::revalidation::{self, Replaced};
use super::rewrite::{self, NewValue};
use super::{DdlContext, rows, time_literals};
use crate::catalog::descriptor::*;
use in_place::is_widening;
use sqlparser::ast::{
    AlterColumnOperation, AlterTableOperation, DataType, Expr, Ident, ObjectName,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use syntax::TableChange;
use types::row::same_storage;
use types::{Error, Result, SqlState, SqlType};

/// One action.
pub(super) struct NewType<'s> {
    column: String,
    data_type: &'s DataType,
    collation: Option<ObjectName>,
    using: Option<&'s Expr>,
}

impl NewType<'_> {
    pub fn of(change: &TableChange) -> Option<NewType<'_>> {
        let TableChange::Known(AlterTableOperation::AlterColumn {
            column_name,
            op:
                AlterColumnOperation::SetDataType {
                    data_type, using, ..
                },
        }) = change
        else {
            return None;
        };
        let (collation, using) = syntax::collation::collation_and_using(using.as_ref());
        Some(NewType {
            column: ident(column_name),
            data_type,
            collation,
            using,
        })
    }

    /// Whether the column is just cast to its new type. Django and Alembic spell that out in a USING.
    fn is_plain(&self) -> bool {
        self.using.is_none_or(|using| self.is_own_value(using))
    }

    fn is_own_value(&self, value: &Expr) -> bool {
        match value {
            Expr::Cast {
                expr, data_type, ..
            } => data_type == self.data_type && self.is_own_value(expr),
            Expr::Nested(expr) => self.is_own_value(expr),
            Expr::Identifier(name) => ident(name) == self.column,
            _ => false,
        }
    }
}

/// `tree`: a locked table and those below it, as they were before the statement.
pub(super) async fn change_types(
    d: &mut DdlContext<'_>,
    tree: &[Arc<Table>],
    wanted: &[NewType<'_>],
) -> Result<()> {
    let mut replaced = Vec::new();
    for before in tree {
        replaced.extend(change_table(d, before, wanted).await?);
    }
    revalidation::check(d, &replaced).await
}

async fn change_table(
    d: &mut DdlContext<'_>,
    before: &Arc<Table>,
    wanted: &[NewType<'_>],
) -> Result<Vec<Replaced>> {
    let table = current(d, before.oid)?;
    let (mut changed, mut columns) = (Table::clone(&table), BTreeMap::new());
    for new in wanted {
        if new.using.is_some() && table.foreign.is_some() {
            return Err(wrong_kind(&table.name, "a table"));
        }
        let position = table
            .column_position(&new.column)
            .ok_or_else(|| no_column(&table.name, &new.column))?;
        redefine(d, &table, &mut changed, position, new).await?;
        columns.insert(position, new);
    }
    convert_time_literals(d, &table, &mut changed)?;
    for position in columns.keys() {
        recheck_expressions(d, &changed, *position)?;
        recheck_indexes(d, &mut changed, *position)?;
    }
    for index in (changed.indexes.iter()).filter(|it| super::vector_index::is_method(&it.method)) {
        super::vector_index::check_column(&changed, index)?;
    }
    super::index_method::follow_types(d, &table, &mut changed).await?;
    let shared = Arc::new(changed.clone());
    for at in 0..shared.indexes.len() {
        super::exclusion::excluder(d, &shared, at)?;
    }
    // The rows still hold what the statement has dropped, unless that has moved them.
    let source = if before.data_id == table.data_id {
        before
    } else {
        &table
    };
    let replaced = convert_rows(d, source, changed, &columns).await?;
    for position in columns.keys() {
        super::domain::check_column(d, table.oid, *position).await?;
    }
    Ok(replaced)
}

/// Writes the changed table, and its rows if they need it. `columns`: by position.
async fn convert_rows(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    mut changed: Table,
    columns: &BTreeMap<usize, &NewType<'_>>,
) -> Result<Vec<Replaced>> {
    if table.foreign.is_some() {
        // Its values are read as text, by whatever type a column has.
        for position in columns.keys() {
            changed.columns[*position].missing = None;
        }
        return d.put_table(changed).map(|_| Vec::new());
    }
    let is_empty = rows::has_stayed_empty(d, table).await?;
    let (mut replaced, mut values) = (Vec::new(), BTreeMap::new());
    for (&position, wanted) in columns {
        let (column, new) = (
            &table.columns[position],
            &changed.columns[position].sql_type,
        );
        let (old, using) = (&column.sql_type, wanted.using);
        if wanted.is_plain() && is_widening(old, new) && same_storage(old, new) {
            continue;
        }
        match conversion(d, table, column, new, using, is_empty) {
            Ok(found) => values.extend([(position, NewValue::Of(found.expression))]),
            // A migration that would fail on rows fails without them, too. What cannot be computed here need not be.
            Err(error)
                if is_empty
                    && error.state == SqlState::FEATURE_NOT_SUPPORTED
                    && !using.is_some_and(has_subquery) => {}
            Err(error) => return Err(error),
        }
        let stays_equal = is_widening(old, new) || old.is_integer() && new.is_integer();
        replaced.push(Replaced {
            table: table.oid,
            position,
            has_other_values: !(wanted.is_plain() && stays_equal),
        });
    }
    if is_empty {
        // What rows from before a column had in it may be no value of its new type.
        for position in columns.keys() {
            changed.columns[*position].missing = None;
        }
    }
    if is_empty || values.is_empty() {
        d.put_table(changed)?;
        return Ok(replaced);
    }
    let zone = &d.statement.settings.time_zone.zone;
    if columns.values().all(|it| it.is_plain())
        && let Some(stale) = in_place::stale_indexes(table, &changed, values.keys().copied(), zone)?
    {
        in_place::change(d, table, changed, &stale).await?;
        return Ok(replaced);
    }
    changed.data_id = d.data_id_for(&changed).await?;
    for column in &mut changed.columns {
        column.missing = None;
    }
    let new = d.put_table(changed)?;
    rewrite::rewrite(d, table, &new, &values).await?;
    Ok(replaced)
}

/// Gives a column of `changed` its type, with its default and its sequence.
async fn redefine(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    changed: &mut Table,
    position: usize,
    wanted: &NewType<'_>,
) -> Result<()> {
    let old = &table.columns[position];
    let NewType {
        data_type,
        collation,
        using,
        ..
    } = wanted;
    let mut sql_type = column_type(d, &old.name, data_type).await?;
    if let Some(name) = collation {
        sql_type = super::collation::resolve(d, name)?
            .applied_to(&sql_type, d.catalog.text_order(d.database))?;
    }
    if old.generated.is_some() && using.is_some() {
        return Err(Error::new(
            SqlState::INVALID_COLUMN_DEFINITION,
            "cannot specify USING when altering type of generated column",
        ));
    }
    refuse_dependents(d, table, position)?;
    if changed.columns[position].sql_type != old.sql_type {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("cannot alter type of column \"{}\" twice", old.name),
        ));
    }
    let column = &mut changed.columns[position];
    column.sql_type = sql_type.clone();
    column.domain = d.domain(data_type).await?;
    column.written = super::create_table::written(d, data_type, collation.as_ref())?;
    if let Some(text) = &column.default {
        let analyse = |it: &Expr| {
            d.analyser
                .expression(d.catalog, None, it, Some(&old.sql_type))
        };
        let value = time_literals::local(d, &parse_expression(text)?, analyse);
        let probe = column.clone();
        column.default = default_text(d, &probe, &value).map_err(|_| {
            Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!(
                    "default for column \"{}\" cannot be cast automatically to type {}",
                    probe.name,
                    sql_type.bare_name()
                ),
            )
        })?;
    }
    if column.identity.is_some() && !sql_type.is_integer() {
        return Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "identity column type must be smallint, integer, or bigint",
        ));
    }
    if let Some(sequence) = column.owned_sequence.filter(|_| column.identity.is_some()) {
        let mut sequence = (*d.lock_sequence(sequence).await?).clone();
        change_type(&mut sequence, sql_type.clone())?;
        sequence.version += 1;
        d.put(Descriptor::Sequence(sequence))?;
    }
    Ok(())
}

fn refuse_dependents(d: &DdlContext<'_>, table: &Arc<Table>, position: usize) -> Result<()> {
    let old = &table.columns[position];
    if let Some(view) = super::view_text::views_of_column(d, table, position)?.first() {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot alter type of a column used by a view or rule",
        )
        .detail(format!(
            "rule _RETURN on view {} depends on column \"{}\"",
            view.name, old.name
        )));
    }
    if let Some(trigger) = (table.triggers.iter()).find(|it| it.uses_column(position, &old.name)) {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot alter type of a column used in a trigger definition",
        )
        .detail(format!(
            "trigger {} on table {} depends on column \"{}\"",
            trigger.name, table.name, old.name
        ))
        .hint("Drop the trigger, and create it again afterwards."));
    }
    super::publication::parts::refuse_new_type(d.catalog, table, position)
}

/// A column's new value, over a row of `table`.
fn conversion(
    d: &DdlContext<'_>,
    table: &Arc<Table>,
    old: &Column,
    sql_type: &SqlType,
    using: Option<&Expr>,
    is_empty: bool,
) -> Result<Analysed> {
    let source = match using {
        Some(expression) => {
            if has_subquery(expression) {
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cannot use subquery in transform expression",
                ));
            }
            if !is_empty && !only_casts(expression, &old.name) {
                super::replicated::refuse_computed(table, "USING with more than a cast")?;
            }
            expression.clone()
        }
        None => Expr::Identifier(Ident::with_quote('"', &old.name)),
    };
    d.analyser
        .expression(d.catalog, Some(table), &source, Some(sql_type))
        .map_err(|error| match error.state {
            SqlState::DATATYPE_MISMATCH | SqlState::CANNOT_COERCE if using.is_none() => {
                let name = quote_ident(&old.name);
                Error::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!(
                        "column \"{}\" cannot be cast automatically to type {}",
                        old.name,
                        sql_type.bare_name()
                    ),
                )
                .hint(format!(
                    "You might need to specify \"USING {name}::{}\".",
                    sql_type.name()
                ))
            }
            _ => error,
        })
}

fn only_casts(expression: &Expr, column: &str) -> bool {
    match expression {
        Expr::Cast { expr, .. } | Expr::Nested(expr) => only_casts(expr, column),
        Expr::Identifier(name) => ident(name) == column,
        _ => false,
    }
}

/// A constant that is compared with a column gains or loses its time zone with it, in the session's zone as the rows do.
fn convert_time_literals(d: &DdlContext<'_>, old: &Arc<Table>, changed: &mut Table) -> Result<()> {
    let new = Arc::new(changed.clone());
    let analyse =
        |table: &Arc<Table>, it: &Expr| d.analyser.expression(d.catalog, Some(table), it, None);
    let has_changed = |at: &usize| old.columns[*at].sql_type != new.columns[*at].sql_type;
    let checks = changed.checks.iter_mut().map(|it| &mut it.expression);
    for text in checks.chain(changed.indexes.iter_mut().flat_map(Index::expressions_mut)) {
        let kept = parse_expression(text)?;
        if columns_used(&new, &kept).iter().any(has_changed) {
            let local = time_literals::local(d, &kept, |it| analyse(old, it));
            let fixed = time_literals::fixed(d, &local, |it| analyse(&new, it));
            if fixed != kept {
                *text = fixed.to_string();
            }
        }
    }
    Ok(())
}

/// Checks and generated columns over the column must still make sense.
fn recheck_expressions(d: &DdlContext<'_>, changed: &Table, position: usize) -> Result<()> {
    let shared = Arc::new(changed.clone());
    let uses = |text: &str| -> Result<Option<Expr>> {
        let expression = parse_expression(text)?;
        Ok(columns_used(&shared, &expression)
            .contains(&position)
            .then_some(expression))
    };
    for check in &shared.checks {
        if let Some(expression) = uses(&check.expression)? {
            d.analyser
                .expression(d.catalog, Some(&shared), &expression, Some(&SqlType::Bool))?;
        }
    }
    for (_, column) in shared.live_columns() {
        if let Some(text) = &column.generated
            && uses(text)?.is_some()
        {
            return Err(Error::new(
                SqlState::SYNTAX_ERROR,
                "cannot alter type of a column used by a generated column",
            )
            .detail(format!(
                "Column \"{}\" is used by generated column \"{}\".",
                shared.columns[position].name, column.name
            )));
        }
    }
    Ok(())
}

/// The keys and indexes over a column must be such as could be made now.
fn recheck_indexes(d: &DdlContext<'_>, changed: &mut Table, position: usize) -> Result<()> {
    let table = Arc::new(changed.clone());
    if (table.primary_key.iter()).any(|key| key.columns.contains(&position)) {
        must_have_class(&table.columns[position].sql_type, "btree")?;
    }
    for index in &mut changed.indexes {
        if !revalidation::index_reads_column(&table, index, position)? {
            continue;
        }
        for column in &mut index.columns {
            if let IndexKey::Expression(text, sql_type) = &mut column.key {
                *sql_type = key_type(d, &table, &parse_expression(text)?)?;
            }
        }
        if let Some(text) = &index.predicate {
            predicate(d, &table, &parse_expression(text)?)?;
        }
        Method::check_keys(d, &table, index)?;
    }
    Ok(())
}
