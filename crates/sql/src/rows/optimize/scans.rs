//! The way into one table.

use super::derived::Candidate;
use super::{Demand, evaluating, filter, split};
use crate::direct::access::{List, OrderColumn, conjuncts};
use crate::direct::choice::{equality_on, list_on, lists_rows, matching, plain_column};
use crate::direct::derived::FIRST_SORTED;
use crate::direct::points::{Later, Points};
use crate::direct::rivals::{FEW_ALTERNATIVES, most_alternatives};
use crate::direct::skipping::matching_with_gaps;
use crate::direct::{AccessPath, Locator, Scalar};
use crate::functions::comparison::Comparison;
use crate::rows::bind::guarded;
use crate::rows::cost::{self, Estimate};
use crate::rows::plan::{Node, Operator, Order, Scan, Step};
use crate::rows::planner::Planner;
use crate::rows::relation::{Kind, Relation};
use crate::rows::value::{Conditions, Subquery, Value, with_slots};
use crate::table_codec::Access;
use std::borrow::Cow;
use std::sync::Arc;

/// Entries in a first page, unless fewer are likely to do.
const PAGE_ROWS: f64 = 256.0;
/// An OR is not taken apart if a scan takes less work than this.
const SHORT_SCAN: f64 = 50.0;

impl Planner<'_> {
    pub(super) fn scan(
        &mut self,
        relation: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        let (
            Kind::Table {
                codec,
                statistics,
                alias,
                family,
                ..
            },
            own,
        ) = (&relation.kind, &relation.slots)
        else {
            return None;
        };
        let terms: Vec<Scalar> = conditions.iter().map(|it| as_term(it, relation)).collect();
        let (mut order, sorted) = self.in_table(demand.order, relation)?;
        // All rows are equal in those.
        order.retain(|key| terms.iter().all(|it| equality_on(it, key.column).is_none()));
        let all = statistics.rows.max(1.0);
        let plain = |path: AccessPath, used| Candidate {
            is_ordered: path.gives_order(&order),
            path,
            used,
            narrowing: Vec::new(),
            read: None,
        };
        let pruned = |bounds: &[Arc<Value>]| {
            let family = family.as_ref()?;
            Some(super::partitions::pruned(
                family, relation, conditions, bounds,
            ))
        };
        let whole = AccessPath {
            partitions: pruned(&[]),
            ..AccessPath::whole(Arc::clone(codec), None)
        };
        let mut paths: Vec<Candidate> = codec
            .usable_accesses()
            .filter_map(|access| {
                let found = matching(codec, access, &terms, &order)?;
                let bounds =
                    Vec::from_iter(found.used.iter().map(|at| Arc::clone(&conditions[*at])));
                let path = AccessPath {
                    access,
                    locator: found.locator,
                    reverse: found.reverse,
                    merged: found.merged,
                    ..whole.clone()
                };
                let path = path.over_leaves(pruned(&bounds), &order);
                let read = (!found.narrowing.is_empty()).then(|| {
                    let most = self.selectivity(&bounds, relation, all);
                    path.share_finding(most, statistics, self.params, self.ctx)
                });
                Some(Candidate {
                    read,
                    narrowing: found.narrowing,
                    ..plain(path, found.used)
                })
            })
            .collect();
        if !paths.iter().any(|it| is_single(&it.path)) {
            let order = (&order[..], &sorted[..]);
            paths.extend(self.derived_paths(relation, conditions, &terms, order, demand.loops));
        }
        let least = paths.iter().filter_map(|it| it.read).reduce(f64::min);
        let mut nodes = Vec::new();
        if order.is_empty() {
            nodes.push(self.by_row_keys(relation, &whole, alias, conditions, &terms));
        }
        // A key is taken also where the table is small: it may have grown since, and fewer writes conflict with the read.
        if paths.iter().any(|it| is_single(&it.path)) {
            paths.retain(|it| is_single(&it.path));
        } else if !paths
            .iter()
            .any(|it| it.path.is_narrow() && statistics.is_exact)
        {
            paths.push(plain(whole.clone(), Vec::new()));
        }
        if order.is_empty() && !paths.iter().any(|it| is_single(&it.path)) {
            paths.extend(codec.usable_accesses().filter_map(|access| {
                let found = matching_with_gaps(codec, access, &terms, statistics)?;
                let path = AccessPath {
                    access,
                    locator: found.locator,
                    ..whole.clone()
                };
                Some(Candidate {
                    read: Some(path.share(statistics, self.params, self.ctx)),
                    narrowing: found.narrowing,
                    ..plain(path, found.used)
                })
            }));
        }
        let matches = all
            * self
                .selectivity(conditions, relation, all)
                .min(least.unwrap_or(1.0));
        self.made.batch_rows.entry(own.start).or_insert(all);
        paths.retain(|it| it.is_ordered || is_single(&it.path));
        for Candidate {
            path,
            used,
            narrowing,
            read,
            ..
        } in paths
        {
            let mut bounds: Conditions =
                used.iter().map(|at| Arc::clone(&conditions[*at])).collect();
            let (_, rest) = split(conditions, |it| {
                bounds.iter().any(|bound| std::ptr::eq(&**bound, it))
            });
            bounds.extend(narrowing.iter().map(|at| Arc::clone(&conditions[*at])));

            let mut estimate = self.reading(
                &path,
                all * read.unwrap_or_else(|| self.selectivity(&bounds, relation, all)),
                cost::of_fetch(all, statistics.correlation(&path)),
            );
            if let Some(partitions) = &path.partitions {
                estimate = self.in_partitions(partitions, relation, &bounds, estimate, all);
            }
            // What another index would find is among the rest, and no more frequent for that.
            let most = least.filter(|_| read.is_none()).unwrap_or(1.0);
            let share = (matches / estimate.rows)
                .min(1.0)
                .max(self.selectivity(&rest, relation, all).min(most));
            if path.access == Access::Primary && path.partitions.is_none() && read.is_none() {
                self.narrow_batches(relation, &bounds, estimate.rows, all);
            }
            let before = bounds.iter().fold(
                Estimate {
                    rows: 1.0,
                    ..Estimate::default()
                },
                |sum, it| evaluating(sum, it),
            );
            (estimate.once, estimate.start) = (before.once, estimate.start + before.rest);
            let page_rows = (demand.rows / share).clamp(1.0, PAGE_ROWS).ceil() as usize;
            let scan = Scan {
                path,
                row_keys: None,
                alias: Arc::clone(alias),
                first: own.start,
                bounds,
                page_rows,
                is_covered: false,
            };
            nodes.push(Some(filter(
                Node::new(Operator::Scan(Box::new(scan)), estimate).providing(relation),
                rest,
                share,
            )));
        }
        let totals = nodes.iter().flatten().map(|it| it.estimate.total());
        let work = totals.fold(f64::INFINITY, f64::min);
        // DataFusion takes no condition apart: it reads as much, whatever keys the parts have.
        let batch_rows = self.made.batch_rows[&own.start];
        if work >= SHORT_SCAN {
            if demand.order.is_empty() {
                let apart = self.by_alternatives(relation, conditions, demand, work);
                // Its indexes know more of the rows. A scan must not count on finding enough of them early.
                if let Some(apart) = apart.as_ref().filter(|_| demand.rows.is_finite()) {
                    for node in nodes.iter_mut().flatten() {
                        node.estimate.rows = node.estimate.rows.min(apart.estimate.rows);
                    }
                }
                nodes.push(apart);
            } else if let Some(node) = self.with_ties_apart(relation, all, conditions, demand) {
                // The estimates of the others know nothing of the rows that they pass over.
                nodes = vec![Some(node)];
            }
        }
        self.made.batch_rows.insert(own.start, batch_rows);
        demand.cheapest(nodes)
    }

    /// Notes what DataFusion reads of `all` rows, of which so many are `within` bounds of the primary key. Lists and implied bounds do not narrow its scans.
    fn narrow_batches(&mut self, table: &Relation, bounds: &[Arc<Value>], within: f64, all: f64) {
        let is_constant = |it: &Arc<Value>| {
            it.reads.iter().all(|slot| table.slots.contains(slot)) && it.subqueries.is_empty()
        };
        if !bounds.iter().all(is_constant) {
            return;
        }
        let is_list =
            |it: &Arc<Value>| matches!(it.scalar, Scalar::InList { .. } | Scalar::Call { .. });
        let before_list = bounds.iter().position(is_list).unwrap_or(bounds.len());
        let (_, used) = split(&bounds[..before_list], |it| it.is_implied);
        let read = match used.len() == bounds.len() {
            true => within,
            false => all * self.selectivity(&used, table, all),
        };
        let entry = self.made.batch_rows.entry(table.slots.start);
        entry.and_modify(|rows| *rows = rows.min(read));
    }

    /// `a = 1 OR b = 2` as the rows with `a = 1`, and then the others with `b = 2`, each by its own index. `work`: of the best other way.
    fn by_alternatives(
        &mut self,
        relation: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
        mut work: f64,
    ) -> Option<Node> {
        // Each part tests the alternatives before it once more.
        let is_repeatable = self.made.volatile.is_empty() && self.made.sites.is_empty();
        let is_known = |it: &Subquery| is_repeatable || it.is_value_without(&relation.slots);
        let or_within = |most: usize| {
            let mut usable = conditions
                .iter()
                .enumerate()
                .filter(|(_, it)| it.subqueries.iter().all(is_known));
            usable.find_map(|(at, it)| Some((at, alternatives_of(&it.scalar, relation, most)?)))
        };
        let (at, alternatives) =
            or_within(FEW_ALTERNATIVES).or_else(|| or_within(most_alternatives(work)))?;
        let condition = |scalar| guarded(scalar, &conditions[at].subqueries);
        let (mut before, mut parts) = (conditions[..at].to_vec(), Vec::new());
        for alternative in alternatives.iter() {
            // A long OR must leave planning enough for the rest of the query.
            let is_spent = work < 0.0 || self.made.alternatives > super::MAX_ALTERNATIVES / 10;
            if alternatives.len() > FEW_ALTERNATIVES && is_spent {
                return None;
            }
            let own = conjuncts(alternative)
                .iter()
                .cloned()
                .map(condition)
                .map(Arc::new);
            // In the place of the OR, which may guard the conditions behind it.
            let all = [&before[..], &Vec::from_iter(own), &conditions[at + 1..]].concat();
            let part = self.best(relation, &all, demand)?;
            work -= part.estimate.total();
            // DataFusion tests the whole OR at once.
            parts.push(Node {
                pair_work: 0.0,
                ..part
            });
            before.push(Arc::new(Value {
                is_counted: true,
                ..condition(alternative.clone().not_true())
            }));
        }
        Some(Node::appended(parts))
    }

    /// An order of slots as one of the table's columns, and of expressions over them.
    fn in_table(
        &self,
        order: &[Order],
        table: &Relation,
    ) -> Option<(Vec<OrderColumn>, Vec<Scalar>)> {
        let (mut columns, mut sorted) = (Vec::new(), Vec::new());
        for key in order {
            let column = match table.slots.contains(&key.slot) {
                true => key.slot - table.slots.start,
                false => {
                    sorted.push(by_positions(self.key_above(key.slot, table)?, table));
                    FIRST_SORTED + sorted.len() - 1
                }
            };
            columns.push(OrderColumn {
                column,
                texts: key.texts,
                ascending: key.ascending,
                nulls_first: key.nulls_first,
            });
        }
        Some((columns, sorted))
    }

    /// The rows that a condition names by their `ctid`.
    fn by_row_keys(
        &self,
        table: &Relation,
        whole: &AccessPath,
        alias: &Arc<str>,
        conditions: &[Arc<Value>],
        terms: &[Scalar],
    ) -> Option<Node> {
        let place = whole.codec.table().columns.len();
        let (at, list) = terms.iter().enumerate().find_map(|(at, term)| {
            let equal = equality_on(term, place).filter(|it| it.is_row_independent());
            let equal = equal.map(|key| List::Values(vec![key.clone()]));
            Some((at, equal.or_else(|| Some(list_on(term, place)?.0))?))
        })?;
        let rows = self.length(&list) as f64;
        let scan = Scan {
            path: whole.clone(),
            row_keys: Some(list),
            alias: Arc::clone(alias),
            first: table.slots.start,
            bounds: vec![Arc::clone(&conditions[at])],
            page_rows: 1,
            is_covered: false,
        };
        let estimate = Estimate {
            rows,
            ..Estimate::default()
        }
        .each(cost::GET);
        let node = Node::new(Operator::Scan(Box::new(scan)), estimate).providing(table);
        Some(self.filtered(
            node,
            [&conditions[..at], &conditions[at + 1..]].concat(),
            table,
        ))
    }

    /// `fetch`: the work of finding the row of an index entry.
    pub(super) fn reading(&self, path: &AccessPath, rows: f64, fetch: f64) -> Estimate {
        let keys = match &path.locator {
            Locator::Points { points, .. } => self.seeks(points) as f64,
            Locator::Range { .. } | Locator::Search(_) => 1.0,
        };
        let fetch = if path.access == Access::Primary {
            0.0
        } else {
            fetch
        };
        let (rows, seek) = match is_single(path)
            || path.is_point() && matches!(path.locator, Locator::Points { .. })
        {
            true => (keys, cost::GET),
            false => (
                rows.max(1.0),
                cost::SEEK * path.buckets().map_or(1.0, |(read, _)| f64::from(read)),
            ),
        };
        Estimate {
            rows,
            once: 0.0,
            start: seek,
            rest: (keys - 1.0) * seek,
        }
        .each(cost::ENTRY + fetch)
    }

    fn length(&self, list: &List) -> usize {
        match list {
            List::Values(values) => values.len().max(1),
            List::Array(array) => self.elements(array) as usize,
        }
    }

    fn seeks(&self, points: &Points) -> usize {
        let mut count = self.length(&points.first);
        for later in &points.later {
            match later {
                Later::AnyOf(list) if !points.are_combined(count, self.length(list)) => break,
                Later::AnyOf(list) => count *= self.length(list),
                Later::Equal(_) | Later::Paired(_) => {}
            }
        }
        count + usize::from(points.has_gaps) * (self.length(&points.first) + 1)
    }

    /// Any column of a catalog can be looked up by its hash. Unless that is a key, outdated rows must first be made again.
    pub(super) fn catalog_scan(
        &mut self,
        table: usize,
        relation: &Relation,
        conditions: &[Arc<Value>],
    ) -> Node {
        let (catalog, first) = (&self.catalogs[table].rows, relation.slots.start);
        let is_outdated = self.catalogs[table].is_outdated;
        let is_singly = |column: usize| is_outdated && catalog.table.is_key(column);
        let all = catalog.batch.num_rows().max(1) as f64;
        let probes = conditions.iter().filter_map(|it| {
            let (slot, values) = match it.sides(&relation.slots) {
                Some((column, value)) => (plain_column(column)?, List::Values(vec![value.clone()])),
                None => {
                    let slot = *it.reads.iter().find(|it| relation.slots.contains(it))?;
                    let of = &catalog.table.columns[slot - first].1;
                    let is_hashable = of.is_integer() || of.is_oid() || of.is_string();
                    let list = list_on(&it.scalar, slot).filter(|_| is_hashable)?;
                    (slot, list.0)
                }
            };
            let share = self.selectivity(std::slice::from_ref(it), relation, all);
            Some((share, (slot - first, values)))
        });
        let (found, probe) = probes
            .min_by(|(a, (of_a, _)), (b, (of_b, _))| {
                (is_singly(*of_b).cmp(&is_singly(*of_a))).then(a.total_cmp(b))
            })
            .unzip();
        let to_renew = if is_outdated {
            all * cost::CATALOG_ROW
        } else {
            0.0
        };
        let (once, each) = match &probe {
            Some((column, _)) if is_singly(*column) => (0.0, cost::CATALOG_ROW),
            _ => (to_renew, cost::KEEP),
        };
        let (found, share) = (
            found.unwrap_or(1.0),
            self.selectivity(conditions, relation, all),
        );
        // DataFusion calls the functions of catalogs row by row too.
        self.made
            .batch_rows
            .insert(first, (all * cost::SEEK + to_renew) / cost::BATCH_ROW);
        let keys = probe.as_ref().map_or(1, |(_, list)| self.length(list)) as f64;
        let estimate = Estimate {
            rows: all * found,
            once,
            start: keys * cost::PASS,
            rest: 0.0,
        }
        .each(each);
        filter(
            Node::new(
                Operator::Catalog {
                    table,
                    first,
                    probe,
                },
                estimate,
            )
            .providing(relation),
            conditions.to_vec(),
            share / found,
        )
    }
}

/// A condition as [`matching`] takes it.
pub(super) fn as_term(condition: &Value, table: &Relation) -> Scalar {
    let term = (condition.has_known_subqueries(&table.slots))
        .then(|| by_positions(&condition.scalar, table));
    term.filter(|it| !matches!(it, Scalar::Or(_)) || lists_rows(it))
        .unwrap_or(Scalar::And(Vec::new()))
}

/// With the table's columns by position, and all other slots as parameters.
pub(super) fn by_positions(scalar: &Scalar, table: &Relation) -> Scalar {
    with_slots(scalar, |slot| match table.slots.contains(&slot) {
        true => Scalar::Column(slot - table.slots.start),
        false => Scalar::Parameter(slot),
    })
}

/// Whether it finds one row at most. A unique index may have many NULLs.
pub(super) fn is_single(path: &AccessPath) -> bool {
    path.is_point()
        && matches!(&path.locator, Locator::Range { equal, .. } if equal.iter().all(Scalar::is_row_independent))
}

pub(super) fn is_lookup(node: &Node) -> bool {
    match &node.operator {
        Operator::Scan(scan) => scan.path.is_narrow(),
        Operator::Step(Step::Hash { .. }, _) => false,
        Operator::Step(_, input) => is_lookup(input),
        _ => false,
    }
}

/// Whether each loop goes through a whole table.
pub(super) fn is_whole_scan(node: &Node) -> bool {
    match &node.operator {
        Operator::Scan(scan) => scan.bounds.is_empty(),
        Operator::Step(Step::Filter(_), input) => is_whole_scan(input),
        _ => false,
    }
}

/// Those of an OR, or of `outer.id IN (sender, recipient)`, unless they are more than `most`.
fn alternatives_of<'s>(
    term: &'s Scalar,
    table: &Relation,
    most: usize,
) -> Option<Cow<'s, [Scalar]>> {
    match term {
        Scalar::Or(list) if list.len() <= most => Some(list.into()),
        Scalar::InList {
            negated: false,
            blank_padded,
            operand,
            list,
        } if list.len() <= most
            && plain_column(operand).is_some_and(|it| !table.slots.contains(&it)) =>
        {
            let equal = |value: &Scalar| Scalar::Compare {
                comparison: Comparison::Eq,
                blank_padded: *blank_padded,
                left: operand.clone(),
                right: Box::new(value.clone()),
            };
            Some(list.iter().map(equal).collect())
        }
        _ => None,
    }
}
