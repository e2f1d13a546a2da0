//! Partitioned tables: pg_inherits, pg_partitioned_table, and keys and bounds as SQL.

use super::definitions::RowBuilder;
use super::relations::database;
use super::value::*;
use super::{deparse, operator_classes};
use crate::catalog::descriptor::*;
use crate::catalog::partitions::{Bound, Edge, MAXVALUE, MINVALUE, Strategy};
use crate::catalog::{Catalog, table_index_names};
use crate::context::StatementContext;
use crate::query::casts::format_context;
use sqlparser::ast::Expr;
use types::{Datum, Result, Row, SqlType, key};

pub(super) fn pg_inherits(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_inherits")?;
    for table in ctx.catalog.tables(database(ctx)) {
        let own = table.partition.iter().map(|it| (table.oid, it.parent));
        let indexes =
            table_index_names(table).filter_map(|(_, own)| Some((own, table.original_of(own)?)));
        for (child, parent) in own.chain(indexes) {
            out.push(&[
                ("inhrelid", oid(child)),
                ("inhparent", oid(parent)),
                ("inhseqno", int4(1)),
            ])?;
        }
        for (parent, number) in table.inheritance.parents.iter().zip(1..) {
            out.push(&[
                ("inhrelid", oid(table.oid)),
                ("inhparent", oid(*parent)),
                ("inhseqno", int4(number)),
            ])?;
        }
    }
    Ok(out.rows)
}

pub(super) fn pg_partitioned_table(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_partitioned_table")?;
    for table in ctx.catalog.tables(database(ctx)) {
        let Some(partitioning) = &table.partitioning else {
            continue;
        };
        let (mut numbers, mut expressions) = (Vec::new(), Vec::new());
        for (key, shown) in partitioning.keys.iter().zip(key_texts(table)) {
            match key {
                IndexKey::Column(position) => numbers.push(*position as i16 + 1),
                IndexKey::Expression(..) => {
                    numbers.push(0);
                    expressions.push(shown);
                }
            }
        }
        let (letter, method) = match partitioning.strategy {
            Strategy::Range => ('r', "btree"),
            Strategy::List => ('l', "btree"),
            Strategy::Hash => ('h', "hash"),
        };
        let types = table.partition_key_types();
        let class = |it: &SqlType| {
            Some(operator_classes::default_for(operator_classes::method_oid(method)?, it)?.oid)
        };

        out.push(&[
            ("partrelid", oid(table.oid)),
            ("partstrat", character(letter)),
            ("partnatts", int2(numbers.len())),
            (
                "partdefid",
                oid(partitioning.default_partition().unwrap_or(0)),
            ),
            ("partattrs", int2_vector(numbers)),
            (
                "partclass",
                oid_vector(Vec::from_iter(
                    types.iter().map(|it| class(it).unwrap_or(0)),
                )),
            ),
            (
                "partcollation",
                oid_vector(Vec::from_iter(
                    types.iter().map(crate::catalog::collations::collation_oid),
                )),
            ),
            (
                "partexprs",
                if expressions.is_empty() {
                    Datum::Null
                } else {
                    text(&expressions.join(", "))
                },
            ),
        ])?;
    }
    Ok(out.rows)
}

/// The parent's constraint of which one of a partition is a copy.
pub(super) fn parent_constraint(
    catalog: &Catalog,
    table: &Table,
    constraint: ObjectId,
) -> Option<ObjectId> {
    let keys = |table: &Table| {
        let primary = table
            .primary_key
            .iter()
            .map(|it| (it.oid, it.constraint_oid));
        Vec::from_iter(
            primary.chain(
                table
                    .indexes
                    .iter()
                    .filter_map(|it| Some((it.oid, it.constraint_oid?))),
            ),
        )
    };
    let parent = catalog.table(table.partition.as_ref()?.parent)?;
    let Some((index, _)) = keys(table).into_iter().find(|(_, own)| *own == constraint) else {
        return table.original_of(constraint);
    };
    let original = table.original_of(index)?;
    Some(
        keys(parent)
            .into_iter()
            .find(|(index, _)| *index == original)?
            .1,
    )
}

/// Each key of a partitioned table as SQL.
pub fn key_texts(table: &Table) -> Vec<String> {
    let keys = table.partitioning.iter().flat_map(|it| &it.keys);
    keys.map(|key| {
        let column = IndexColumn {
            key: key.clone(),
            descending: false,
            nulls_first: false,
        };
        let shown = deparse::index_column(table, &column, false);
        match key {
            IndexKey::Expression(text, _) => match syntax::expression(text) {
                Ok(Expr::Function(_)) => shown,
                Ok(Expr::Collate { .. }) => deparse::index_column(table, &column, true),
                _ => format!("({shown})"),
            },
            IndexKey::Column(_) => shown,
        }
    })
    .collect()
}

/// What follows PARTITION BY.
pub fn key_definition(table: &Table) -> Option<String> {
    let strategy = format!("{:?}", table.partitioning.as_ref()?.strategy).to_uppercase();
    Some(format!("{strategy} ({})", key_texts(table).join(", ")))
}

/// A partition's `FOR VALUES …` or `DEFAULT`.
pub fn bound_definition(ctx: &StatementContext, table: &Table) -> Option<String> {
    let (parent, bound) = ctx.catalog.bound_of(table)?;
    let types = parent.partition_key_types();
    let list = |edges: &[Edge]| {
        edges
            .iter()
            .zip(types.iter().cycle())
            .map(|(edge, of)| literal(ctx, edge, of))
            .collect::<Vec<_>>()
            .join(", ")
    };
    Some(match bound {
        Bound::Default => "DEFAULT".into(),
        Bound::List(edges) => format!("FOR VALUES IN ({})", list(edges)),
        Bound::Range(from, to) => format!("FOR VALUES FROM ({}) TO ({})", list(from), list(to)),
        Bound::Hash { modulus, remainder } => {
            format!("FOR VALUES WITH (modulus {modulus}, remainder {remainder})")
        }
    })
}

pub(super) fn value_at(mut edge: &[u8], sql_type: &SqlType) -> Datum {
    key::decode(&mut edge, sql_type, false).unwrap_or(Datum::Null)
}

pub(super) fn literal(ctx: &StatementContext, edge: &[u8], sql_type: &SqlType) -> String {
    let value = match edge {
        MINVALUE => return "MINVALUE".into(),
        MAXVALUE => return "MAXVALUE".into(),
        _ => value_at(edge, sql_type),
    };
    let shown = || value.to_text(sql_type, &format_context(&ctx.settings));
    match &value {
        Datum::Null => "NULL".into(),
        Datum::Bool(flag) => flag.to_string(),
        Datum::Int4(0..) => shown(),
        _ => format!("'{}'", shown().replace('\'', "''")),
    }
}
