//! From FOR VALUES to a bound that fits beside those of the other partitions.

use super::invalid;
use crate::catalog::descriptor::Table;
use crate::catalog::partitions::{Bound, Edge, MAXVALUE, MINVALUE, Partitioning, Strategy, edge};
use crate::ddl::DdlContext;
use crate::ddl::names::ident;
use crate::waiting::settled;
use sqlparser::ast::Expr;
use syntax::PartitionBound;
use types::{Datum, Error, Result, SqlState, SqlType};

/// The bound of the partition `name` of `parent`.
pub(super) async fn read(
    d: &DdlContext<'_>,
    parent: &Table,
    partitioning: &Partitioning,
    name: &str,
    given: &PartitionBound,
) -> Result<Bound> {
    let types = parent.partition_key_types();
    let bound = match (partitioning.strategy, given) {
        (Strategy::Hash, PartitionBound::Default) => {
            return Err(malformed(
                "a hash-partitioned table may not have a default partition",
            ));
        }
        (_, PartitionBound::Default) => Bound::Default,
        (Strategy::List, PartitionBound::In(items)) => {
            let mut edges = Vec::with_capacity(items.len());
            for item in items {
                let own = edge(&value(d, item, &types[0]).await?);
                if !edges.contains(&own) {
                    edges.push(own);
                }
            }
            Bound::List(edges)
        }
        (Strategy::Range, PartitionBound::FromTo(from, to)) => {
            let (from, to) = (
                edges(d, from, &types, "FROM").await?,
                edges(d, to, &types, "TO").await?,
            );
            if from >= to {
                return Err(invalid(format!(
                    "empty range bound specified for partition \"{name}\""
                )));
            }
            Bound::Range(from, to)
        }
        (Strategy::Hash, PartitionBound::Hash { modulus, remainder }) => {
            hash(partitioning, *modulus, *remainder)?
        }
        (strategy, _) => {
            let kind = format!("{strategy:?}").to_lowercase();
            return Err(malformed(format!(
                "invalid bound specification for a {kind} partition"
            )));
        }
    };
    let Some((_, other)) = partitioning
        .partitions
        .iter()
        .find(|(it, _)| it.overlaps(&bound))
    else {
        return Ok(bound);
    };
    let other = d
        .catalog
        .table(*other)
        .map_or_else(|| other.to_string(), |it| it.name.clone());
    Err(invalid(match bound {
        Bound::Default => {
            format!("partition \"{name}\" conflicts with existing default partition \"{other}\"")
        }
        _ => format!("partition \"{name}\" would overlap partition \"{other}\""),
    }))
}

fn malformed(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

fn hash(partitioning: &Partitioning, modulus: u32, remainder: u32) -> Result<Bound> {
    if modulus == 0 {
        return Err(malformed(
            "modulus for hash partition must be an integer value greater than zero",
        ));
    }
    if remainder >= modulus {
        return Err(malformed(
            "remainder for hash partition must be less than modulus",
        ));
    }
    let clashes = |bound: &Bound| matches!(bound, Bound::Hash { modulus: other, .. } if !modulus.max(*other).is_multiple_of(modulus.min(*other)));
    match partitioning
        .partitions
        .iter()
        .any(|(bound, _)| clashes(bound))
    {
        true => Err(invalid(
            "every hash partition modulus must be a factor of the next larger modulus",
        )),
        false => Ok(Bound::Hash { modulus, remainder }),
    }
}

async fn edges(
    d: &DdlContext<'_>,
    items: &[Expr],
    types: &[SqlType],
    word: &str,
) -> Result<Vec<Edge>> {
    if items.len() != types.len() {
        return Err(malformed(format!(
            "{word} must specify exactly one value per partitioning column"
        )));
    }
    let mut edges: Vec<Edge> = Vec::with_capacity(items.len());
    for (item, sql_type) in items.iter().zip(types) {
        let own = match item {
            Expr::Identifier(name) if ident(name) == "minvalue" => MINVALUE.to_vec(),
            Expr::Identifier(name) if ident(name) == "maxvalue" => MAXVALUE.to_vec(),
            _ => match value(d, item, sql_type).await? {
                Datum::Null => return Err(invalid("cannot specify NULL in range bound")),
                value => edge(&value),
            },
        };
        for (end, name) in [(MINVALUE, "MINVALUE"), (MAXVALUE, "MAXVALUE")] {
            if edges.last().is_some_and(|last| last == end) && own != end {
                return Err(Error::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!("every bound following {name} must also be {name}"),
                ));
            }
        }
        edges.push(own);
    }
    Ok(edges)
}

async fn value(d: &DdlContext<'_>, item: &Expr, sql_type: &SqlType) -> Result<Datum> {
    let refused = |what| {
        Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("cannot use {what}"),
        )
    };
    if crate::ddl::has_subquery(item) {
        return Err(refused("subquery in partition bound"));
    }
    let found = d.analyser.expression(d.catalog, None, item, Some(sql_type));
    let found = found.map_err(|error| match error.state {
        SqlState::UNDEFINED_COLUMN => refused("column reference in partition bound expression"),
        _ => error,
    })?;
    settled(d.statement, |ctx| found.expression.evaluate(&[], ctx)).await
}
