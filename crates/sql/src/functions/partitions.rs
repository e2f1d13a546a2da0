//! Functions about partitioned tables and their indexes.

use super::catalog_functions::object_at;
use super::define::*;
use super::{Registry, Volatility};
use crate::catalog::descriptor::ObjectId;
use crate::catalog::partitions::Strategy;
use crate::catalog::{Catalog, Relation};
use crate::context::StatementContext;
use crate::pg_catalog::partitions::key_definition;
use crate::pg_catalog::{partition_constraints, with_types};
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
    d.strict("pg_get_partition_constraintdef(oid) text", |ctx, args| {
        let table = ctx.catalog.table(object_at(ctx, args, 0)?);
        let shown = table.and_then(|it| partition_constraints::definition(ctx, it));
        shown.map_or(Ok(Datum::Null), |it| text_datum(with_types(ctx, &it)))
    });
    d.nullable(
        "satisfies_hash_partition(oid, int4, int4, variadic any) bool",
        satisfies_hash,
    );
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

/// `args`: the partitioned table, a modulus, a remainder, and the values of the keys.
fn satisfies_hash(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let [
        Datum::Oid(table),
        Datum::Int4(modulus),
        Datum::Int4(remainder),
        values @ ..,
    ] = args
    else {
        return Ok(Datum::Bool(false));
    };
    if !(0..*modulus).contains(remainder) {
        return Err(invalid(
            "remainder for hash partition must be at least zero and less than modulus",
        ));
    }
    let partitioning = ctx
        .catalog
        .table(*table)
        .and_then(|it| it.partitioning.as_ref());
    let Some(partitioning) = partitioning.filter(|it| it.strategy == Strategy::Hash) else {
        return Err(invalid(format!(
            "relation {table} is not a hash partitioned table"
        )));
    };
    let hash =
        super::hashes::partition_hash(values).filter(|_| values.len() == partitioning.keys.len());
    let hash =
        hash.ok_or_else(|| invalid("the values provided do not match the partition keys"))?;
    Ok(Datum::Bool(hash % *modulus as u64 == *remainder as u64))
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
