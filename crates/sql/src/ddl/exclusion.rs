//! EXCLUDE constraints and keys WITHOUT OVERLAPS: their definition, and the look at the rows that are there.

use super::DdlContext;
use super::constraints::{
    Added, Pending, deferral, key_columns, name_index, positions, primary_columns, take_index_id,
};
use super::index::{index_columns, key_names, missing_column, predicate};
use super::index_method::Method;
use super::names::ident;
use super::rows::IndexExpressions;
use crate::access::Actor;
use crate::catalog::descriptor::*;
use crate::catalog::exclusion::Exclusion;
use crate::dml::exclusion::{Excluder, test};
use crate::table_codec::TableCodec;
use std::sync::Arc;
use syntax::ExclusionClause;
use types::{Error, Result, SqlState, SqlType};

/// Operators whose sides may change places.
const COMMUTATIVE: [&str; 5] = ["=", "<>", "&&", "-|-", "~="];

/// Adds the constraint to `table`, which the caller writes.
pub(super) async fn add(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    mut clause: ExclusionClause,
    pending: &mut Pending,
) -> Result<Added> {
    if clause.is_key {
        begin_key(table, &clause)?;
    }
    super::definition_types::bind_expression(d, &mut clause.index);
    let (create, shared) = (&clause.index, Arc::new(table.clone()));
    let method = Method::of(d, create)?;
    if !matches!(method.name.as_str(), "btree" | "hash" | "gist" | "spgist") {
        let message = format!(
            "access method \"{}\" does not support exclusion constraints",
            method.name
        );
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let columns = index_columns(d, &shared, &create.columns)?;
    let mut tuning = method.tuning(d, create, table, &columns)?;
    for (at, (column, operator)) in columns.iter().zip(&clause.operators).enumerate() {
        let sql_type = column.sql_type(table);
        check_operator(d, &method.name, tuning.classes.get(&at), sql_type, operator)?;
    }
    let predicate = create
        .predicate
        .as_ref()
        .map(|it| predicate(d, &shared, it))
        .transpose()?;
    let position = |name: String| {
        table
            .column_position(&name)
            .ok_or_else(|| missing_column(&name))
    };
    let include: Vec<usize> = create
        .include
        .iter()
        .map(ident)
        .map(position)
        .collect::<Result<_>>()?;
    let keys = key_names(table, &columns, &include);
    let given = clause.name.as_ref();
    let (keys, label) = match (clause.is_primary, clause.is_key) {
        (true, _) => (None, "pkey"),
        (_, true) => (Some(&*keys), "key"),
        _ => (Some(&*keys), "excl"),
    };
    let (name, oid) = name_index(d, table, given, keys, label, pending).await?;

    // For each column of the index, where it was written.
    let mut order: Vec<usize> = (0..columns.len()).collect();
    order.sort_by_key(|at| clause.operators[*at] != "=");
    let mut written: Vec<usize> = (0..columns.len()).collect();
    written.sort_by_key(|place| order[*place]);
    let classes = std::mem::take(&mut tuning.classes).into_iter();
    tuning.classes = classes.map(|(at, class)| (written[at], class)).collect();
    let (deferrable, deferred) = deferral(clause.characteristics.as_ref());
    tuning.exclusion = Some(Exclusion {
        operators: order
            .iter()
            .map(|at| clause.operators[*at].clone())
            .collect(),
        written,
        deferred: deferrable.then_some(deferred),
        is_key: clause.is_key,
    });
    tuning.is_primary = clause.is_primary;
    let id = take_index_id(table)?;
    table.indexes.push(Index {
        oid,
        id,
        name,
        columns: order.iter().map(|at| columns[*at].clone()).collect(),
        unique: false,
        nulls_not_distinct: false,
        deferred_unique: None,
        constraint_oid: Some(d.object_id_in(table.schema).await?),
        valid: true,
        ready: true,
        becomes_primary: false,
        kind: IndexKind::Ordered,
        predicate,
        method: method.name.clone(),
        tuning,
        include,
        comment: None,
    });
    Ok(Added::Index(table.indexes.len() - 1))
}

/// Checks the columns of a key WITHOUT OVERLAPS. Those of a primary key become NOT NULL.
fn begin_key(table: &mut Table, clause: &ExclusionClause) -> Result<()> {
    let (names, _) = key_columns(&clause.index.columns)?;
    let columns = match clause.is_primary {
        true => primary_columns(table, &names)?,
        false => positions(table, &names, "unique")?,
    };
    match columns[..] {
        [_, .., last] => must_be_period(&table.columns[last]),
        _ => Err(Error::syntax(
            "constraint using WITHOUT OVERLAPS needs at least two columns",
        )),
    }
}

fn must_be_period(column: &Column) -> Result<()> {
    if column.sql_type.category() == 'R' {
        return Ok(());
    }
    let name = &column.name;
    let message =
        format!("column \"{name}\" in WITHOUT OVERLAPS is not a range or multirange type");
    Err(Error::new(SqlState::DATATYPE_MISMATCH, message))
}

/// Any commutative operator would do here. Those are taken that PostgreSQL takes, so that a dump can be restored there.
fn check_operator(
    d: &DdlContext<'_>,
    method: &str,
    class: Option<&String>,
    sql_type: &SqlType,
    operator: &str,
) -> Result<()> {
    let (family, members) = family(d, method, class, sql_type)
        .ok_or_else(|| super::constraints::no_default_class(sql_type, method))?;
    test(&d.analyser.planner_for(d.catalog)?, operator, sql_type)?;
    let side = match sql_type.category() {
        'R' if types::packed::range::is_range(sql_type) => "anyrange".into(),
        'R' => "anymultirange".into(),
        _ => sql_type.bare_name(),
    };
    let (wrong, detail) = match operator {
        _ if !COMMUTATIVE.contains(&operator) => (
            "is not commutative".to_string(),
            "Only commutative operators can be used in exclusion constraints.",
        ),
        _ if !members.contains(&operator) => (
            format!("is not a member of operator family \"{family}\""),
            "The exclusion operator must be related to the index operator class for the constraint.",
        ),
        _ => return Ok(()),
    };
    let message = format!("operator {operator}({side},{side}) {wrong}");
    Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message).detail(detail))
}

/// The name of a column's operator family, and its commutative operators.
fn family(
    d: &DdlContext<'_>,
    method: &str,
    class: Option<&String>,
    sql_type: &SqlType,
) -> Option<(String, &'static [&'static str])> {
    let has = |extension: &str| d.catalog.extension_by_name(d.database, extension).is_some();
    let name = sql_type.uncollated().internal_name();
    let (family, members): (String, &'static [&'static str]) = match (method, sql_type.category()) {
        ("btree" | "hash", _) if sql_type.is_integer() => ("integer_ops".into(), &["="]),
        ("btree" | "hash", _) => (format!("{name}_ops"), &["="]),
        (_, 'R') if types::packed::range::is_range(sql_type) => {
            ("range_ops".into(), &["=", "&&", "-|-"])
        }
        ("gist", 'R') => ("multirange_ops".into(), &["=", "&&", "-|-"]),
        (_, 'I') if method == "spgist" || class.is_some() => {
            ("network_ops".into(), &["=", "<>", "&&"])
        }
        (_, 'G') => (format!("{name}_ops"), &["&&", "~="]),
        ("spgist", 'S') => ("text_ops".into(), &["="]),
        ("gist", 'A') if name == "_int4" && has("intarray") => {
            ("gist__int_ops".into(), &["=", "&&"])
        }
        ("gist", _) if name == "cube" => ("gist_cube_ops".into(), &["=", "&&"]),
        ("gist", _) if name == "ltree" => ("gist_ltree_ops".into(), &["="]),
        ("gist", 'A' | 'C' | 'P') => return None,
        ("gist", _) if matches!(name.as_str(), "json" | "jsonb" | "hstore") => return None,
        ("gist", _) if has("btree_gist") && sql_type.is_orderable() => {
            (format!("gist_{name}_ops"), &["=", "<>"])
        }
        _ => return None,
    };
    Some((family, members))
}

/// The constraint of an index, which is in `table`; 42883 if a type lacks its operator.
pub(super) fn excluder(
    d: &DdlContext<'_>,
    table: &Arc<Table>,
    at: usize,
) -> Result<Option<Excluder>> {
    let index = &table.indexes[at];
    if index.exclusion().is_none() {
        return Ok(None);
    }
    if index.is_temporal_key()
        && let Some(IndexKey::Column(last)) = index.columns.last().map(|it| &it.key)
    {
        must_be_period(&table.columns[*last])?;
    }
    let codec = Arc::new(TableCodec::new(Arc::clone(table))?);
    Excluder::of(&d.analyser.planner_for(d.catalog)?, &codec, at)
}

/// 23P01 if two rows conflict. The index has all of its entries.
pub(super) async fn check_rows(
    d: &DdlContext<'_>,
    table: &Arc<Table>,
    at: usize,
    excluder: &Excluder,
) -> Result<()> {
    let view = d.newest_view_of(table).await?;
    let Some((one, other)) = excluder.any_conflict(&view, d.statement).await? else {
        return Ok(());
    };
    let (codec, index) = (TableCodec::new(Arc::clone(table))?, &table.indexes[at]);
    let expressions = IndexExpressions::new(d, table, index)?;
    let mut shown = Vec::new();
    for key in [one, other] {
        let stored = view.get(&key).await?;
        let row = codec.decode_whole_row(
            &stored.ok_or_else(|| Error::internal("an entry without its row"))?,
        )?;
        let _actor = d.statement.call_as(Actor::Owner(table.owner));
        shown.push(
            expressions
                .settled_values(index, &row, d.statement)
                .await?
                .unwrap_or_default(),
        );
    }
    Err(excluder.unmet(&shown[0], &shown[1], d.statement))
}
