//! Constraints: pg_constraint.

use super::definitions::RowBuilder;
use super::expression_text;
use super::listing::Listing;
use super::value::{array, bool, character, int2_array, oid, text};
use crate::catalog::Catalog;
use crate::catalog::descriptor::*;
use crate::catalog::inheritance::Part;
use types::{Datum, Result, Row, SqlType};

fn action_code(action: ReferentialAction) -> Datum {
    character(match action {
        ReferentialAction::NoAction => 'a',
        ReferentialAction::Restrict => 'r',
        ReferentialAction::Cascade => 'c',
        ReferentialAction::SetNull => 'n',
        ReferentialAction::SetDefault => 'd',
    })
}

fn numbers(positions: &[usize]) -> Datum {
    int2_array(positions.iter().map(|position| (position + 1) as i16))
}

/// 0 stands for an operator that `pg_operator` does not list.
fn exclusion_operators(table: &Table, index: &Index) -> Datum {
    let Some(exclusion) = index.exclusion() else {
        return Datum::Null;
    };
    let operators = index
        .columns
        .iter()
        .zip(&exclusion.operators)
        .map(|(column, symbol)| {
            let sql_type = column.sql_type(table);
            oid(super::lesser::operator_of(symbol, sql_type).unwrap_or(0))
        });
    array(
        SqlType::Oid,
        exclusion.as_written(&Vec::from_iter(operators)),
    )
}

/// The index that makes a foreign key's referenced columns unique.
pub fn referenced_index(catalog: &Catalog, key: &ForeignKey) -> ObjectId {
    let Some(table) = catalog.table(key.referenced_table) else {
        return 0;
    };
    if key.has_period {
        return table
            .temporal_key(&key.referenced_columns)
            .map_or(0, |it| it.oid);
    }
    let same = |columns: &[usize]| {
        columns.len() == key.referenced_columns.len()
            && columns
                .iter()
                .all(|column| key.referenced_columns.contains(column))
    };
    if let Some(primary) = &table.primary_key
        && same(&primary.columns)
    {
        return primary.oid;
    }
    let found = table.indexes.iter().find(|index| {
        let columns: Option<Vec<usize>> = index
            .columns
            .iter()
            .map(|column| match column.key {
                IndexKey::Column(position) => Some(position),
                IndexKey::Expression(..) => None,
            })
            .collect();
        let is_whole = index.valid && index.predicate.is_none();
        index.unique && is_whole && columns.is_some_and(|columns| same(&columns))
    });
    found.map_or(0, |index| index.oid)
}

pub fn pg_constraint(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_constraint")?;
    if ctx.has_rest() {
        super::domains::constraints(ctx, &mut out)?;
    }
    for table in ctx.tables() {
        let mut add = |constraint: ObjectId,
                       name: &str,
                       kind: char,
                       more: &[(&'static str, Datum)]|
         -> Result<()> {
            let original = super::partitions::parent_constraint(&ctx.catalog, table, constraint);
            let (parents, is_local) = match original {
                Some(_) => (1, false),
                None => ctx.catalog.origin(table, Part::Check { oid: constraint }),
            };
            let is_withheld = table.inheritance.withheld.contains(&constraint);
            let mut all = vec![
                ("oid", oid(constraint)),
                (
                    "conparentid",
                    oid(original.filter(|_| kind != 'c').unwrap_or(0)),
                ),
                ("coninhcount", Datum::Int4(parents as i32)),
                ("conname", text(name)),
                ("connamespace", oid(table.schema)),
                ("contype", character(kind)),
                ("conrelid", oid(table.oid)),
                ("convalidated", bool(true)),
                ("conislocal", bool(is_local)),
                ("connoinherit", bool(kind != 'c' || is_withheld)),
                ("confupdtype", character(' ')),
                ("confdeltype", character(' ')),
                ("confmatchtype", character(' ')),
            ];
            all.extend_from_slice(more);
            out.push(&all)
        };
        if let Some(key) = &table.primary_key {
            add(
                key.constraint_oid,
                &key.name,
                'p',
                &[
                    ("conindid", oid(key.oid)),
                    ("conkey", numbers(&key.columns)),
                ],
            )?;
        }
        for index in table.indexes.iter().filter(|index| index.valid) {
            let Some(constraint) = index.constraint_oid else {
                continue;
            };
            let shown = index.as_written();
            let columns = shown.columns.iter().map(|column| match column.key {
                IndexKey::Column(position) => (position + 1) as i16,
                IndexKey::Expression(..) => 0,
            });
            add(
                constraint,
                &index.name,
                match index.exclusion() {
                    // Also a key WITHOUT OVERLAPS. Tools do not ask version 15 for `conperiod`, and would write it as a plain key.
                    Some(_) => 'x',
                    None if index.tuning.is_primary => 'p',
                    None => 'u',
                },
                &[
                    ("condeferrable", bool(index.deferral().is_some())),
                    ("condeferred", bool(index.deferral() == Some(true))),
                    ("conindid", oid(index.oid)),
                    ("conkey", int2_array(columns)),
                    ("conexclop", exclusion_operators(table, index)),
                ],
            )?;
        }
        for check in &table.checks {
            let used = crate::ddl::parse_expression(&check.expression)
                .map(|it| crate::ddl::columns_in_order(table, &it))
                .unwrap_or_default();
            let columns = match used.is_empty() {
                true => Datum::Null,
                false => numbers(&used),
            };
            add(
                check.oid,
                &check.name,
                'c',
                &[
                    ("convalidated", bool(!check.not_valid)),
                    ("conkey", columns),
                    (
                        "conbin",
                        text(&expression_text::shown(&check.expression, Some(table))),
                    ),
                ],
            )?;
        }
        // The constraint of a trigger has the trigger's object id.
        for trigger in table.triggers.iter().filter(|it| it.is_constraint) {
            add(
                trigger.oid,
                &trigger.name,
                't',
                &[
                    ("condeferrable", bool(trigger.deferred.is_some())),
                    ("condeferred", bool(trigger.deferred == Some(true))),
                ],
            )?;
        }
        for key in &table.foreign_keys {
            add(
                key.oid,
                &key.name,
                'f',
                &[
                    ("condeferrable", bool(key.deferrable)),
                    ("condeferred", bool(key.initially_deferred)),
                    ("convalidated", bool(!key.not_valid)),
                    ("conindid", oid(referenced_index(&ctx.catalog, key))),
                    ("confrelid", oid(key.referenced_table)),
                    ("confupdtype", action_code(key.on_update)),
                    ("confdeltype", action_code(key.on_delete)),
                    (
                        "confmatchtype",
                        character(if key.match_full { 'f' } else { 's' }),
                    ),
                    (
                        "confdelsetcols",
                        match key.set_on_delete.is_empty() {
                            true => Datum::Null,
                            false => numbers(&key.columns_set_on_delete()),
                        },
                    ),
                    ("conkey", numbers(&key.columns)),
                    ("confkey", numbers(&key.referenced_columns)),
                ],
            )?;
        }
    }
    Ok(out.rows)
}
