//! The condition that the rows of a partition meet, as `pg_get_partition_constraintdef` shows it.

use super::deparse;
use super::expression_text::{shown_constant, type_name};
use super::partitions::{literal, value_at};
use crate::catalog::descriptor::{IndexColumn, Table};
use crate::catalog::partitions::{Bound, Edge, MAXVALUE, MINVALUE, Partitioning, Strategy, edge};
use crate::context::StatementContext;
use std::sync::Arc;
use types::{Datum, FormatContext, SqlType};

/// With those of the tables above it. `None`: it is no partition, or takes all rows.
pub fn definition(ctx: &StatementContext, table: &Arc<Table>) -> Option<String> {
    let mut terms = Vec::new();
    let levels = ctx.catalog.with_ancestors(table);
    for (parent, bound) in levels.filter_map(|it| ctx.catalog.bound_of(it)) {
        terms.splice(0..0, Keys::of(ctx, parent)?.terms(bound));
    }
    joined(terms, " AND ")
}

/// Those of a partitioned table.
struct Keys<'a> {
    ctx: &'a StatementContext,
    table: &'a Table,
    partitioning: &'a Partitioning,
    texts: Vec<String>,
    types: Vec<SqlType>,
}

impl<'a> Keys<'a> {
    fn of(ctx: &'a StatementContext, table: &'a Table) -> Option<Keys<'a>> {
        let partitioning = table.partitioning.as_ref()?;
        let texts = partitioning.keys.iter().map(|key| {
            let column = IndexColumn {
                key: key.clone(),
                descending: false,
                nulls_first: false,
            };
            deparse::index_column(table, &column, false)
        });
        Some(Keys {
            ctx,
            table,
            partitioning,
            texts: texts.collect(),
            types: table.partition_key_types(),
        })
    }

    /// All of them hold, and together they are never NULL.
    fn terms(&self, bound: &Bound) -> Vec<String> {
        match bound {
            Bound::Range(from, to) => [self.not_null(), self.between(from, to)].concat(),
            Bound::List(edges) => self.among(edges),
            Bound::Hash { modulus, remainder } => {
                let (oid, keys) = (self.table.oid, self.texts.join(", "));
                vec![format!(
                    "satisfies_hash_partition('{oid}'::oid, {modulus}, {remainder}, {keys})"
                )]
            }
            Bound::Default if self.partitioning.partitions.len() == 1 => Vec::new(),
            Bound::Default => {
                Vec::from_iter(joined(self.of_others(), " AND ").map(|it| format!("(NOT {it})")))
            }
        }
    }

    /// The terms for the rows that are not the default partition's.
    fn of_others(&self) -> Vec<String> {
        if self.partitioning.strategy == Strategy::List {
            let listed = self.partitioning.listed().iter();
            return self.among(&Vec::from_iter(listed.map(|(it, _)| it.clone())));
        }
        // A range without terms takes all values, and so is the only one.
        let ranges = self
            .partitioning
            .partitions
            .iter()
            .filter_map(|(bound, _)| match bound {
                Bound::Range(from, to) => joined(self.between(from, to), " AND "),
                _ => None,
            });
        let mut terms = self.not_null();
        terms.extend(joined(ranges.collect(), " OR "));
        terms
    }

    fn not_null(&self) -> Vec<String> {
        Vec::from_iter(self.texts.iter().map(|it| format!("({it} IS NOT NULL)")))
    }

    fn among(&self, edges: &[Edge]) -> Vec<String> {
        let null = edge(&Datum::Null);
        let values = Vec::from_iter(edges.iter().filter(|it| **it != null));
        // There is no array of arrays.
        let found = if values.len() < 2 || matches!(self.types[0], SqlType::Array(_)) {
            joined(
                values.iter().map(|it| self.compared(0, "=", it)).collect(),
                " OR ",
            )
        } else {
            let list = Vec::from_iter(values.iter().map(|it| self.constant(0, it))).join(", ");
            Some(format!("({} = ANY (ARRAY[{list}]))", self.operand(0)))
        };
        if !edges.contains(&null) {
            return self.not_null().into_iter().chain(found).collect();
        }
        let is_null = format!("({} IS NULL)", self.texts[0]);
        Vec::from_iter(joined([is_null].into_iter().chain(found).collect(), " OR "))
    }

    fn between(&self, from: &[Edge], to: &[Edge]) -> Vec<String> {
        let shared = from
            .iter()
            .zip(to)
            .take_while(|(a, b)| a == b && is_value(a))
            .count();
        let mut terms = Vec::from_iter((0..shared).map(|at| self.compared(at, "=", &from[at])));
        terms.extend(self.side(from, shared, |next| match next {
            None | Some(MINVALUE) => ">=",
            _ => ">",
        }));
        terms.extend(self.side(to, shared, |next| match next {
            Some(MAXVALUE) => "<=",
            _ => "<",
        }));
        terms
    }

    /// One end of a range, for the keys from `first` on. The `operator` for a key depends on the edge of the next one.
    fn side(
        &self,
        edges: &[Edge],
        first: usize,
        operator: fn(Option<&[u8]>) -> &'static str,
    ) -> Option<String> {
        let deciding = (first..edges.len()).take_while(|at| is_value(&edges[*at]));
        let ways = deciding.filter_map(|last| {
            let mut terms =
                Vec::from_iter((first..last).map(|at| self.compared(at, "=", &edges[at])));
            let next = edges.get(last + 1).map(Vec::as_slice);
            terms.push(self.compared(last, operator(next), &edges[last]));
            joined(terms, " AND ")
        });
        joined(ways.collect(), " OR ")
    }

    fn compared(&self, at: usize, operator: &str, edge: &[u8]) -> String {
        format!(
            "({} {operator} {})",
            self.operand(at),
            self.constant(at, edge)
        )
    }

    fn operand(&self, at: usize) -> String {
        match self.types[at].uncollated() {
            SqlType::Varchar(_) => format!("({})::text", self.texts[at]),
            _ => self.texts[at].clone(),
        }
    }

    fn constant(&self, at: usize, edge: &[u8]) -> String {
        let own = &self.types[at];
        match own.category() {
            // In the session's zone and style.
            'D' => format!("{}::{}", literal(self.ctx, edge, own), type_name(own)),
            _ => shown_constant(
                &value_at(edge, own).to_text(own, &FormatContext::default()),
                &own.uncollated(),
            ),
        }
    }
}

fn is_value(edge: &[u8]) -> bool {
    !matches!(edge, MINVALUE | MAXVALUE)
}

fn joined(mut terms: Vec<String>, word: &str) -> Option<String> {
    match terms.len() {
        0 | 1 => terms.pop(),
        _ => Some(format!("({})", terms.join(word))),
    }
}
