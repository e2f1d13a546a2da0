//! Tables whose rows name objects, by `regclass` and its kin: their records get the new ids on their way.
//!
//! Each record is changed by itself, and a key without a look at its value, so a deletion finds its row. A reversed [`Exchange`] gives
//! the same bytes back, which is how `verify` compares them. What does not fit the table's definition stays as it is: it is from before
//! a change of types or keys, when all rows were deleted.
//!
//! No expression is computed and no row moves to another partition or bucket. A table that would need that keeps its numbers.

use super::exchange::Exchange;
use crate::catalog::descriptor::{Index, IndexKey, ObjectId, PRIMARY_INDEX_ID, Table};
use crate::ddl::{columns_used, parse_expression};
use crate::query::object_names::{are_in_fields, are_read_for};
use crate::table_codec::{Access, KeyColumn, TableCodec, index_of_key};
use sqlparser::ast::BinaryOperator::{Eq, NotEq};
use sqlparser::ast::{self, Expr};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use txn::kv::{Key, Write};
use types::packed::tsquery::TSQUERY;
use types::packed::tsvector::TSVECTOR;
use types::{FormatContext, Result, SqlType, key};

/// One such table, as the backup has it.
pub(super) struct Naming {
    codec: TableCodec,
    /// Positions of the columns with names.
    columns: Vec<usize>,
}

impl Naming {
    /// By their data ids. `notes` are told of those that keep their numbers.
    pub fn of(tables: &[Table], notes: &mut Vec<String>) -> Result<BTreeMap<u32, Naming>> {
        let (left, mut all) = (left_alone(tables), BTreeMap::new());
        for table in tables.iter().filter(|table| has_names(table)) {
            if left.contains(&table.oid) {
                notes.push(format!(
                    "Values of regclass and similar types in table \"{}\" keep their old object ids.",
                    table.name
                ));
                continue;
            }
            let naming = Naming {
                codec: TableCodec::new(Arc::new(table.clone()))?,
                columns: Vec::from_iter((0..table.columns.len()).filter(|at| is_name(table, *at))),
            };
            all.insert(table.data_id, naming);
        }
        Ok(all)
    }

    /// Changes the values that the descriptor has for rows which are older than their column.
    pub fn change_missing(&self, table: &mut Table, exchange: &Exchange) {
        for at in &self.columns {
            let column = &mut table.columns[*at];
            if let Some(text) = &mut column.missing {
                let value = exchange.value(self.codec.missing(*at), &column.sql_type);
                *text = value.to_text(&column.sql_type, &FormatContext::default());
            }
        }
    }

    /// A row or an index entry, under any data id.
    pub fn changed(&self, (key, value): Write, exchange: &Exchange) -> Write {
        let Some((id, columns)) = index_of_key(&key) else {
            return (key, value);
        };
        let prefix = key.len() - columns.len();
        let primary = self.codec.key_columns(Access::Primary);
        if id == PRIMARY_INDEX_ID {
            let row = value.map(|row| self.row(&row, exchange).unwrap_or(row));
            return (in_key(key, &[(prefix, primary)], exchange), row);
        }
        let mut indexes = self.codec.table().indexes.iter();
        let Some(place) = indexes.position(|it| it.id == id && it.is_ordered()) else {
            return (key, value);
        };
        let own = (prefix, self.codec.key_columns(Access::Secondary(place)));
        let row = match self.codec.table().sharding.buckets() {
            0 => (0, primary),
            _ => (
                key::BUCKET_INDEX_PREFIX_LEN - key::INDEX_PREFIX_LEN,
                primary,
            ),
        };
        let value = value.map(|value| in_key(value, &[row], exchange));
        (in_key(key, &[own, row], exchange), value)
    }

    fn row(&self, stored: &[u8], exchange: &Exchange) -> Result<Key> {
        let (view, mut copy) = (self.codec.view(stored)?, stored.to_vec());
        for at in &self.columns {
            let old = view.datum(*at)?;
            if !old.is_null() {
                let sql_type = &self.codec.table().columns[*at].sql_type;
                view.overwrite(*at, &exchange.value(&old, sql_type), &mut copy)?;
            }
        }
        Ok(copy.into())
    }
}

/// Each of the `parts` is so many bytes and then columns. The key may end before one: a unique entry lacks its row's.
fn in_key(old: Key, parts: &[(usize, &[KeyColumn])], exchange: &Exchange) -> Key {
    let change = || {
        let (mut rest, mut new) = (&old[..], Vec::with_capacity(old.len()));
        for (bytes, columns) in parts {
            if rest.is_empty() {
                break;
            }
            new.extend_from_slice(rest.split_off(..*bytes)?);
            for column in *columns {
                let (before, sql_type) = (rest, &column.sql_type);
                if are_read_for(sql_type) {
                    let value = key::decode(&mut rest, sql_type, column.descending).ok()?;
                    column.encode(&mut new, &exchange.value(&value, sql_type));
                } else {
                    key::skip(&mut rest, &opaque(sql_type), column.descending).ok()?;
                    new.extend_from_slice(&before[..before.len() - rest.len()]);
                }
            }
        }
        new.extend_from_slice(rest);
        Some(new)
    };
    change().map_or(old, Key::from)
}

/// A type whose keys end where those of this one do. Not all packed values can be read from their keys.
fn opaque(sql_type: &SqlType) -> SqlType {
    match sql_type.clone() {
        SqlType::Packed(_) => SqlType::Bytea,
        SqlType::Array(element) => SqlType::array_of(opaque(&element)),
        SqlType::Composite(mut own) => {
            own.field_types_mut().for_each(|it| *it = opaque(it));
            SqlType::Composite(own)
        }
        other => other,
    }
}

fn is_name(table: &Table, position: usize) -> bool {
    let column = &table.columns[position];
    !column.dropped && are_read_for(&column.sql_type)
}

fn has_names(table: &Table) -> bool {
    (table.live_columns()).any(|(at, it)| is_name(table, at) || are_in_fields(&it.sql_type))
}

/// The tables that cannot get other ids, and those whose values must agree with theirs.
fn left_alone(tables: &[Table]) -> BTreeSet<ObjectId> {
    let by_oid = BTreeMap::from_iter(tables.iter().map(|it| (it.oid, it)));
    let (mut left, mut links) = (BTreeSet::new(), Vec::new());
    for table in tables {
        if has_names(table) && needs_its_numbers(table) {
            left.insert(table.oid);
        }
        links.extend(table.partition.iter().map(|it| [table.oid, it.parent]));
        for key in &table.foreign_keys {
            let Some(parent) = by_oid.get(&key.referenced_table) else {
                continue;
            };
            for (own, other) in key.columns.iter().zip(&key.referenced_columns) {
                match (is_name(table, *own), is_name(parent, *other)) {
                    (false, false) => {}
                    (true, true) => links.push([table.oid, parent.oid]),
                    _ => left.extend([table.oid, parent.oid]),
                }
            }
        }
    }
    loop {
        let is_open = |[a, b]: &&[ObjectId; 2]| left.contains(a) != left.contains(b);
        let more = Vec::from_iter(links.iter().filter(is_open).flatten().copied());
        if more.is_empty() {
            return left;
        }
        left.extend(more);
    }
}

/// Whether its ids stand, or have left a trace, where [`Naming::changed`] does not reach.
fn needs_its_numbers(table: &Table) -> bool {
    let any_name = |positions: &[usize]| positions.iter().any(|at| is_name(table, *at));
    // The terms of a text depend on a configuration, and not on its id.
    let is_derived = |text: &str, result: &SqlType| {
        let used = parse_expression(text).map(|it| Vec::from_iter(columns_used(table, &it)));
        let reads_name = used.ok().is_none_or(|used| any_name(&used));
        are_read_for(result) || reads_name && !TSVECTOR.is(result) && !TSQUERY.is(result)
    };
    let has_trace = |key: &IndexKey, is_reached: bool| match key {
        IndexKey::Column(at) => !is_reached && is_name(table, *at),
        IndexKey::Expression(text, result) => is_derived(text, result),
    };
    let is_keyed = table.primary_key.iter().any(|it| any_name(&it.columns));
    let hides = |index: &Index| {
        is_keyed && !index.is_ordered()
            || (index.columns.iter()).any(|it| has_trace(&it.key, index.is_ordered()))
    };
    let mut partition_keys = table.partitioning.iter().flat_map(|it| &it.keys);
    let predicates = table.indexes.iter().flat_map(|it| &it.predicate);
    let mut conditions = predicates.chain(table.checks.iter().map(|it| &it.expression));
    any_name(table.sharding.columns())
        || conditions.any(|text| depends_on_numbers(table, text))
        || partition_keys.any(|key| has_trace(key, false))
        || table.indexes.iter().any(hides)
        || table.live_columns().any(|(_, it)| {
            are_in_fields(&it.sql_type)
                || (it.generated.iter()).any(|text| is_derived(text, &it.sql_type))
        })
}

/// Whether a condition may come out otherwise with other ids. Tests for NULL do not, nor those for equality with a name.
fn depends_on_numbers(table: &Table, condition: &str) -> bool {
    let Ok(mut tree) = parse_expression(condition) else {
        return true;
    };
    let is_named = |it: &Expr| is_named(table, it);
    let _ = syntax::walk::expressions_mut(&mut tree, |part| {
        let stays = match &*part {
            Expr::IsNull(value) | Expr::IsNotNull(value) => is_named(value),
            Expr::InList { expr, list, .. } => is_named(expr) && list.iter().all(is_named),
            Expr::BinaryOp {
                left,
                op: Eq | NotEq,
                right,
            }
            | Expr::AnyOp {
                left,
                compare_op: Eq,
                right,
                ..
            } => is_named(left) && is_named(right),
            _ => false,
        };
        if stays {
            *part = Expr::value(ast::Value::Null);
        }
        ControlFlow::<()>::Continue(())
    });
    (columns_used(table, &tree).into_iter()).any(|at| is_name(table, at))
}

/// A column of names, or strings that are no numbers.
fn is_named(table: &Table, value: &Expr) -> bool {
    match value {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) => {
            (columns_used(table, value).into_iter()).any(|at| is_name(table, at))
        }
        Expr::Nested(inner) => is_named(table, inner),
        Expr::Cast { expr, .. } => matches!(**expr, Expr::Value(_)) && is_named(table, expr),
        Expr::Array(array) => array.elem.iter().all(|it| is_named(table, it)),
        Expr::Value(literal) => {
            matches!(&literal.value, ast::Value::SingleQuotedString(text) if text.contains(char::is_alphabetic))
        }
        _ => false,
    }
}
