//! Functions about partitioned tables and their indexes.

use super::catalog_functions::object_at;
use super::define::*;
use super::{Registry, Volatility};
use crate::catalog::descriptor::ObjectId;
use crate::catalog::{Catalog, Relation};
use crate::pg_catalog::partitions::key_definition;
use crate::pg_catalog::with_types;
use std::sync::Arc;
use types::{Array, Datum, Result, SqlType};

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Stable);
    d.strict("pg_get_partkeydef(oid) text", |ctx, args| {
        let shown = ctx
            .catalog
            .table(object_at(ctx, args, 0)?)
            .and_then(|it| key_definition(it))
            .map(|it| with_types(ctx, &it));
        shown.map_or(Ok(Datum::Null), text_datum)
    });
    d.strict("pg_partition_root(regclass) regclass", |ctx, args| {
        Ok(ancestors(&ctx.catalog, object_at(ctx, args, 0)?)
            .pop()
            .map_or(Datum::Null, Datum::Oid))
    });
    d.strict(
        "set pg_partition_ancestors(regclass) regclass[]",
        |ctx, args| {
            set(
                SqlType::Regclass,
                ancestors(&ctx.catalog, object_at(ctx, args, 0)?)
                    .into_iter()
                    .map(Datum::Oid),
            )
        },
    );
    d.strict(
        "set pg_partition_tree relid(regclass) regclass[]",
        |ctx, args| {
            set(
                SqlType::Regclass,
                tree(&ctx.catalog, object_at(ctx, args, 0)?)
                    .iter()
                    .map(|(it, _)| Datum::Oid(*it)),
            )
        },
    );
    d.strict(
        "set pg_partition_tree parentrelid(regclass) regclass[]",
        |ctx, args| {
            let parent_of = |(it, _): &(ObjectId, i32)| {
                parent(&ctx.catalog, *it).map_or(Datum::Null, Datum::Oid)
            };
            set(
                SqlType::Regclass,
                tree(&ctx.catalog, object_at(ctx, args, 0)?)
                    .iter()
                    .map(parent_of),
            )
        },
    );
    d.strict(
        "set pg_partition_tree isleaf(regclass) bool[]",
        |ctx, args| {
            let is_leaf =
                |(it, _): &(ObjectId, i32)| Datum::Bool(!is_partitioned(&ctx.catalog, *it));
            set(
                SqlType::Bool,
                tree(&ctx.catalog, object_at(ctx, args, 0)?)
                    .iter()
                    .map(is_leaf),
            )
        },
    );
    d.strict(
        "set pg_partition_tree level(regclass) int4[]",
        |ctx, args| {
            set(
                SqlType::Int4,
                tree(&ctx.catalog, object_at(ctx, args, 0)?)
                    .iter()
                    .map(|(_, level)| Datum::Int4(*level)),
            )
        },
    );
}

fn set(element: SqlType, values: impl Iterator<Item = Datum>) -> Result<Datum> {
    Ok(Datum::Array(Arc::new(Array::from_elements(
        element,
        values.collect(),
    ))))
}

fn is_partitioned(catalog: &Catalog, relation: ObjectId) -> bool {
    matches!(catalog.relation(relation), Some(Relation::Table(it) | Relation::Index(it, _)) if it.partitioning.is_some())
}

fn parent(catalog: &Catalog, relation: ObjectId) -> Option<ObjectId> {
    match catalog.relation(relation)? {
        Relation::Table(table) => Some(table.partition.as_ref()?.parent),
        Relation::Index(table, index) => table.original_of(index),
        _ => None,
    }
}

/// With the relation itself; none if it is in no tree of partitions.
fn ancestors(catalog: &Catalog, relation: ObjectId) -> Vec<ObjectId> {
    let is_in_tree = is_partitioned(catalog, relation) || parent(catalog, relation).is_some();
    std::iter::successors(is_in_tree.then_some(relation), |it| parent(catalog, *it)).collect()
}

/// The relation and those below it with their levels, level by level.
fn tree(catalog: &Catalog, relation: ObjectId) -> Vec<(ObjectId, i32)> {
    let mut found = Vec::from_iter(ancestors(catalog, relation).first().map(|it| (*it, 0)));
    let mut at = 0;
    while let Some((next, level)) = found.get(at).copied() {
        let mut below: Vec<ObjectId> = match catalog.relation(next) {
            Some(Relation::Table(table)) => table.partitions().collect(),
            Some(Relation::Index(table, index)) => table
                .partitions()
                .filter_map(|it| catalog.table(it)?.copy_of(index))
                .collect(),
            _ => Vec::new(),
        };
        below.sort_unstable();
        found.extend(below.into_iter().map(|it| (it, level + 1)));
        at += 1;
    }
    found
}
