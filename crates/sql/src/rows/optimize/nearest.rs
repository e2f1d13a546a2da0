//! `ORDER BY distance LIMIT n` by a vector index.
//!
//! ```text
//! Limit ← Sort ← Bound ← conditions, joins, the distance itself ← Nearest
//!                  └──────── the nth distance so far ─────────────↗
//! ```
//!
//! A [`Nearest`] scan gives the rows of its table in no order to rely on, and leaves out those that seem farther than its bound. So
//! the plan sorts as without an index, and cannot come short of rows: until there are enough, there is no bound. Between the two
//! there may be only steps that do to each row what they would do whatever other rows there are.

use super::scans::{as_term, by_positions};
use super::{Demand, evaluating, filter, split};
use crate::catalog::descriptor::IndexKey;
use crate::direct::{AccessPath, Scalar};
use crate::functions::comparison::Comparison;
use crate::functions::extensions::vector::metric_of;
use crate::rows::cost::{self, Estimate};
use crate::rows::plan::{Limit, Nearest, Node, Operator, Radius, Scan, Step};
use crate::rows::planner::{Origin, Planner};
use crate::rows::relation::{Join, Kind, Relation};
use crate::rows::value::{Slot, Value, with_slots};
use crate::vectors;
use std::ops::Range;
use std::sync::Arc;
use types::SqlType;
use types::packed::vector::Metric;

/// Lists that a search is taken to read, and entries that it reads for each further row.
const LISTS_READ: f64 = 6.0;
const ENTRIES_PER_ROW: f64 = 8.0;
/// Entries in a first page, where the table is read after all.
const PAGE_ROWS: usize = 256;
/// A distance that takes more work is none that an index has.
const MAX_DISTANCE_WORK: f64 = 5.0;

/// What a relation is to give its nearest rows by.
#[derive(Clone)]
struct Wanted<'a> {
    /// In the relation's own slots, and those from outside.
    distance: Value,
    /// The slots of all that is sorted.
    sorted: &'a Range<Slot>,
    bound: Slot,
    limit: &'a Limit,
}

impl Planner<'_> {
    /// The input of a limit that takes `demand.rows`, if it is sorted by a distance that an index has.
    pub(super) fn nearest_first(
        &mut self,
        relation: &Relation,
        limit: &Limit,
        demand: Demand<'_>,
    ) -> Option<Node> {
        let (order, input) = match &relation.kind {
            Kind::Step(step @ Step::Compute(_), input) => {
                let node = self.nearest_first(input, limit, demand)?;
                let estimate = step.values().into_iter().fold(node.estimate, evaluating);
                return Some(node.then(step.clone(), estimate));
            }
            Kind::Ordered(order, input) => (order, input),
            _ => return None,
        };
        let key = order.first().filter(|it| it.ascending && !it.nulls_first)?;
        if self.made.types[key.slot] != SqlType::Float8 || !has_vector_index(input) {
            return None;
        }
        let wanted = Wanted {
            distance: Value::new(Scalar::Column(key.slot), Vec::new()),
            sorted: &input.slots,
            bound: self.slot(SqlType::Float8, Origin::Computed),
            limit,
        };
        let demand = Demand {
            order: &[],
            ..demand
        };
        let node = self.near(input, &[], &wanted, demand)?;
        let taken = Estimate {
            rows: node.estimate.rows.min(demand.rows),
            rest: node.estimate.until(demand.rows) - node.estimate.start,
            ..node.estimate
        };
        let bound = Step::Bound {
            distance: key.slot,
            bound: wanted.bound,
            limit: limit.clone(),
        };
        let sort = Step::Sort {
            order: order.clone(),
            limit: None,
            presorted: 0,
        };
        let sorted = node.then(bound, taken);
        Some(
            sorted
                .then(sort, taken.blocking(taken.rows))
                .providing(input),
        )
    }

    fn near(
        &mut self,
        relation: &Relation,
        conditions: &[Arc<Value>],
        wanted: &Wanted<'_>,
        demand: Demand<'_>,
    ) -> Option<Node> {
        let (below, above) = split(conditions, |it| match &relation.kind {
            Kind::Step(Step::Compute(values), _) => !it.reads_one_of(values),
            Kind::Barrier(_) => it.only_compares(&relation.slots),
            Kind::Union(..) => it.subqueries.is_empty(),
            _ => true,
        });
        let node = crate::rows::with_stack(|| match &relation.kind {
            Kind::Table { .. } => self.near_scan(relation, &below, wanted),
            Kind::Barrier(input) => self.near(input, &below, wanted, demand),
            Kind::Step(step @ Step::Compute(values), input) => {
                let node = self.near(input, &below, &wanted.before(values)?, demand)?;
                let estimate = step.values().into_iter().fold(node.estimate, evaluating);
                Some(node.then(step.clone(), estimate))
            }
            Kind::Join(join) => self.near_join(join, &relation.slots, &below, wanted, demand),
            Kind::Union(parts, columns) => self.near_parts(parts, columns, &below, wanted, demand),
            _ => None,
        })?;
        Some(self.filtered(node, above, relation))
    }

    /// The member that has the vectors comes first, or after the one row that has the query.
    fn near_join(
        &mut self,
        join: &Join,
        own: &Range<Slot>,
        conditions: &[Arc<Value>],
        wanted: &Wanted<'_>,
        demand: Demand<'_>,
    ) -> Option<Node> {
        let is_read = |at: &usize| wanted.distance.reads_any(&join.members[*at].relation.slots);
        let read: Vec<usize> = (0..join.members.len()).filter(is_read).collect();
        let orders = match read[..] {
            [only] => vec![(None, only)],
            [a, b] => vec![(Some(a), b), (Some(b), a)],
            _ => return None,
        };
        orders.into_iter().find_map(|leaders| {
            self.led_join(join, own, conditions, demand, leaders, |it, member, due| {
                it.near(member, due, wanted, demand)
            })
        })
    }

    /// Families of partitions, for example. They share the bound; one without the index is read whole.
    fn near_parts(
        &mut self,
        parts: &[(Relation, Vec<Slot>)],
        columns: &[Slot],
        conditions: &[Arc<Value>],
        wanted: &Wanted<'_>,
        demand: Demand<'_>,
    ) -> Option<Node> {
        let (mut nodes, mut is_indexed) = (Vec::new(), false);
        for (part, own) in parts {
            let moved = |it: &Value| it.moved(columns, own);
            let conditions: Vec<_> = conditions.iter().map(|it| Arc::new(moved(it))).collect();
            let wanted = Wanted {
                distance: moved(&wanted.distance),
                ..*wanted
            };
            let near = self.near(part, &conditions, &wanted, demand);
            is_indexed |= near.is_some();
            let mut whole = self.best(part, &conditions, demand.all_rows())?;
            whole.estimate = whole.estimate.blocking(whole.estimate.rows);
            nodes.push((demand.cheapest([near, Some(whole)])?, own.clone()));
        }
        let sum = nodes.iter().map(|(node, _)| node.estimate).sum();
        is_indexed.then(|| Node::new(Operator::Union(nodes, columns.to_vec()), sum))
    }

    fn near_scan(
        &mut self,
        relation: &Relation,
        conditions: &[Arc<Value>],
        wanted: &Wanted<'_>,
    ) -> Option<Node> {
        let Kind::Table {
            codec,
            statistics,
            alias,
            family,
            definitions,
        } = &relation.kind
        else {
            return None;
        };
        let (own, table) = (&relation.slots, codec.table());
        let (metric, stored, query) = distance_of(&wanted.distance.scalar, own)?;
        let (index, vectors, dimensions) =
            table.indexes.iter().enumerate().find_map(|(at, index)| {
                let vectors = index.vector().filter(|it| it.metric == metric)?;
                let key = &index.columns[0].key;
                let (sql_type, column) = match key {
                    IndexKey::Column(at) => (&table.columns[*at].sql_type, Some(own.start + at)),
                    IndexKey::Expression(_, sql_type) => (sql_type, None),
                };
                let serves = match (column, &index.predicate) {
                    (Some(column), None) => {
                        matches!(stored, Scalar::Column(slot) if *slot == column)
                    }
                    _ => {
                        let terms = conditions.iter().map(|it| as_term(it, relation)).collect();
                        let stored = by_positions(stored, relation);
                        definitions.has_key(at, &stored, terms, &mut self.judge())
                    }
                };
                (serves && index.is_usable()).then_some((
                    at,
                    vectors,
                    vectors::dimensions(sql_type)?,
                ))
            })?;
        let all = statistics.rows.max(1.0);
        let lists = vectors.centroids.count(dimensions).max(1) as f64;
        let row = 4.0 * dimensions as f64 * cost::BYTE;
        // DataFusion, too, has to read each vector.
        let batch_rows = all * (1.0 + row / cost::BATCH_ROW);
        self.made.batch_rows.insert(own.start, batch_rows);
        let seeks = f64::from(codec.buckets().max(1)) * cost::SEEK;
        let estimate = Estimate {
            rows: all,
            start: lists * cost::PASS + LISTS_READ.min(lists) * (seeks + all / lists * cost::CODE),
            ..Estimate::default()
        };
        let pruned = |family| super::partitions::pruned(family, relation, conditions, &[]);
        let nearest = Nearest {
            scan: Scan {
                row_keys: None,
                path: AccessPath {
                    partitions: family.as_ref().map(pruned),
                    ..AccessPath::whole(Arc::clone(codec), None)
                },
                alias: Arc::clone(alias),
                first: own.start,
                bounds: Vec::new(),
                page_rows: PAGE_ROWS,
                is_covered: false,
            },
            index,
            dimensions,
            query: Arc::new(Value::new(
                query.clone(),
                wanted.distance.subqueries.clone(),
            )),
            radii: conditions
                .iter()
                .filter_map(|it| radius_of(it, own, metric, stored))
                .collect(),
            bound: wanted.bound,
            limit: wanted.limit.clone(),
        };
        let estimate = estimate.each(cost::GET + row + ENTRIES_PER_ROW * cost::CODE);
        let node = Node::new(Operator::Nearest(Box::new(nearest)), estimate).providing(relation);
        let share = self.selectivity(conditions, relation, all);
        Some(filter(node, conditions.to_vec(), share))
    }
}

impl<'a> Wanted<'a> {
    /// The same below a step that computes these slots. `None`: the distance cannot be known there.
    fn before(&self, computed: &[(Slot, Arc<Value>)]) -> Option<Wanted<'a>> {
        let find = |slot: Slot| computed.iter().find(|(own, _)| *own == slot);
        let mut subqueries = self.distance.subqueries.clone();
        for (_, value) in self.distance.reads.iter().filter_map(|slot| find(*slot)) {
            subqueries.extend(value.subqueries.iter().cloned());
        }
        let scalar = with_slots(&self.distance.scalar, |slot| {
            find(slot).map_or(Scalar::Column(slot), |(_, value)| value.scalar.clone())
        });
        let is_known_before = subqueries
            .iter()
            .all(|it| it.is_value_without(self.sorted) && it.guards.is_empty());
        let is_plain =
            !scalar.is_volatile() && !scalar.any(&mut |it| matches!(it, Scalar::Physical(_)));
        let distance = Value::new(scalar, subqueries);
        (is_known_before && is_plain && distance.work <= MAX_DISTANCE_WORK)
            .then_some(Wanted { distance, ..*self })
    }
}

/// What a distance measures, its side that reads the table of these slots, and the query. As in PostgreSQL only the operators count, so
/// their functions are the way to the exact answer.
fn distance_of<'s>(
    scalar: &'s Scalar,
    own: &Range<Slot>,
) -> Option<(Metric, &'s Scalar, &'s Scalar)> {
    let Scalar::Call {
        function,
        arguments,
        ..
    } = scalar
    else {
        return None;
    };
    let metric = metric_of(function.name).filter(|_| function.name.starts_with("op "))?;
    match &arguments[..] {
        [stored, query] | [query, stored] if is_outside(query, own) => {
            Some((metric, stored, query))
        }
        _ => None,
    }
}

fn radius_of(
    condition: &Value,
    own: &Range<Slot>,
    metric: Metric,
    stored: &Scalar,
) -> Option<Radius> {
    use Comparison::{Gt, GtEq, Lt, LtEq};
    let (less, greater) = match &condition.scalar {
        _ if !condition.subqueries.is_empty() => return None,
        Scalar::Compare {
            comparison: Lt | LtEq,
            left,
            right,
            ..
        } => (&**left, &**right),
        Scalar::Compare {
            comparison: Gt | GtEq,
            left,
            right,
            ..
        } => (&**right, &**left),
        _ => return None,
    };
    let (distance, from, limit) = match greater {
        _ if is_outside(greater, own) => (less, None, greater),
        Scalar::Call {
            function,
            arguments,
            ..
        } if function.name == "op -" => (arguments.get(1)?, arguments.first(), less),
        _ => return None,
    };
    let (measured, side, query) = distance_of(distance, own)?;
    let is_same = matches!((side, stored), (Scalar::Column(a), Scalar::Column(b)) if a == b);
    let is_known = from
        .into_iter()
        .chain([limit])
        .all(|it| is_outside(it, own));
    (measured == metric && is_same && is_known).then(|| Radius {
        query: query.clone(),
        from: from.cloned(),
        limit: limit.clone(),
    })
}

/// Whether it is known before the table of these slots is read.
fn is_outside(scalar: &Scalar, own: &Range<Slot>) -> bool {
    let mut reads = Vec::new();
    scalar.collect_columns(&mut reads);
    !reads.iter().any(|slot| own.contains(slot))
}

/// Spares all other sorts the search for a way.
fn has_vector_index(relation: &Relation) -> bool {
    match &relation.kind {
        Kind::Table { codec, .. } => codec.table().indexes.iter().any(|it| it.vector().is_some()),
        Kind::Step(Step::Compute(_), input) | Kind::Barrier(input) => has_vector_index(input),
        Kind::Join(join) => join.members.iter().any(|it| has_vector_index(&it.relation)),
        Kind::Union(parts, _) => parts.iter().any(|(part, _)| has_vector_index(part)),
        _ => false,
    }
}
