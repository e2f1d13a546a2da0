//! The order of a join.
//!
//! Plans are chains: each member runs for each row of those before it, by lookups or from a hash table. Chains grow member by
//! member. Of those with the same members the cheapest stays, and of each length the [`BEAM`] cheapest.

use super::{Demand, filter, has_one_row, split};
use crate::rows::cost::Estimate;
use crate::rows::plan::{Node, Operator, Order, Source};
use crate::rows::planner::Planner;
use crate::rows::relation::{Join, Member, Relation};
use crate::rows::value::{Conditions, Slot, Value, same_as_slot};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

/// All orders of five members are looked at.
const BEAM: usize = 10;

/// Some members, by a bit each.
type Set = u64;

/// A join with all that is asked of it.
struct Search<'a> {
    join: &'a Join,
    /// The conditions of the left joins that must stay such.
    optional: Vec<Option<&'a Conditions>>,
    /// Each with the members that it reads.
    conditions: Vec<(Arc<Value>, Set)>,
    /// For each member, those that must come before it.
    needs: Vec<Set>,
    /// By member, numbers of conditions and magnitude of loops.
    known: BTreeMap<(usize, Vec<usize>, i32), Rc<Link>>,
    /// What all chains begin with.
    start: Chain,
}

/// A member's place in a chain.
struct Link {
    member: usize,
    node: Node,
    /// Of a left join: the conditions after it, and the share of rows that meet them.
    after: Option<(Conditions, f64)>,
}

#[derive(Clone)]
struct Chain {
    members: Set,
    links: Vec<Rc<Link>>,
    estimate: Estimate,
}

impl Planner<'_> {
    pub(super) fn join_order(
        &mut self,
        join: &Join,
        own: &Range<Slot>,
        given: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        let conditions = [&join.conditions[..], given].concat();
        match &join.members[..] {
            [] => return Some(filter(one_row(), conditions, 1.0)),
            [only] if only.optional.is_none() => {
                return self.best(&only.relation, &conditions, demand);
            }
            many if many.len() > Set::BITS as usize => return None,
            _ => {}
        }
        // Only a LIMIT is a reason to make them in another order than that of the table.
        if !demand.order.is_empty() && !demand.rows.is_finite() && calls_late(join) {
            return None;
        }
        let mut search = Search::new(join, own, conditions);
        if !demand.order.is_empty() {
            self.start_with_single_rows(&mut search, demand)?;
        }
        let mut chain = self.best_chain(&mut search, demand, None)?;
        if demand.rows < chain.estimate.rows {
            // Now that it is known how much of the join is wanted, lookups may be cheaper than hash tables.
            chain =
                self.best_chain(&mut search, demand, Some(demand.rows / chain.estimate.rows))?;
        }
        let shared = chain
            .links
            .iter()
            .filter(|it| join.members[it.member].relation.reads.is_empty());
        let copies: f64 = shared
            .map(|it| self.pair_work_with(&it.node, join, chain.estimate.rows))
            .sum();
        let mut node = chain.links.iter().fold(None, |outer, link| {
            Some(link.after(outer, &join.members[link.member].relation))
        })?;
        node.pair_work += copies;
        Some(node)
    }

    /// Members with one row at most leave the order to the next one, which may need their values to follow an index.
    fn start_with_single_rows(
        &mut self,
        search: &mut Search<'_>,
        demand: Demand<'_>,
    ) -> Option<()> {
        for (member, Member { relation, .. }) in search.join.members.iter().enumerate() {
            let before = search.start.members;
            let due = search.named(&search.due(before, member));
            let is_key = |key: &Order| {
                relation.slots.contains(&key.slot) || self.key_above(key.slot, relation).is_some()
            };
            if search.optional[member].is_none()
                && search.needs[member] & !before == 0
                && !relation.acts
                && !demand.order.iter().any(is_key)
                && has_one_row(relation, due.clone())
            {
                let node = self.best(relation, &due, demand.all_rows())?;
                search.start = search.start.with(Rc::new(Link {
                    member,
                    node,
                    after: None,
                }));
            }
        }
        Some(())
    }

    /// A join that begins with the member `leader`, whose node `lead` makes under its conditions. Only the member `single` comes
    /// before it, if that has about one row.
    pub(super) fn led_join(
        &mut self,
        join: &Join,
        own: &Range<Slot>,
        given: &[Arc<Value>],
        demand: Demand<'_>,
        (single, leader): (Option<usize>, usize),
        lead: impl Fn(&mut Self, &Relation, &[Arc<Value>]) -> Option<Node>,
    ) -> Option<Node> {
        if join.members.len() > Set::BITS as usize {
            return None;
        }
        let mut search = Search::new(join, own, [&join.conditions[..], given].concat());
        for member in single.into_iter().chain([leader]) {
            let (before, relation) = (search.start.members, &join.members[member].relation);
            if search.optional[member].is_some() || search.needs[member] & !before != 0 {
                return None;
            }
            let due = search.named(&search.due(before, member));
            let node = match member == leader {
                true => lead(self, relation, &due)?,
                false => self
                    .best(relation, &due, demand.all_rows())
                    .filter(|it| it.estimate.rows < 2.0)?,
            };
            search.start = search.start.with(Rc::new(Link {
                member,
                node,
                after: None,
            }));
        }
        let rows = self.best_chain(&mut search, demand, None)?.estimate.rows;
        let chain = self.best_chain(&mut search, demand, Some((demand.rows / rows).min(1.0)))?;
        chain.links.iter().fold(None, |outer, link| {
            Some(link.after(outer, &join.members[link.member].relation))
        })
    }

    /// `share`: of the join's rows, those that are taken.
    fn best_chain(
        &mut self,
        search: &mut Search<'_>,
        demand: Demand<'_>,
        share: Option<f64>,
    ) -> Option<Chain> {
        let mut chains = vec![search.start.clone()];
        let taken = |estimate: &Estimate| {
            share.map_or(estimate.rows, |share| (estimate.rows * share).max(1.0))
        };
        let rank = |chain: &Chain| {
            Demand {
                rows: taken(&chain.estimate),
                ..demand
            }
            .work(&chain.estimate)
                + demand.loops * taken(&chain.estimate)
        };
        for _ in search.start.links.len()..search.needs.len() {
            let mut longer: BTreeMap<Set, Chain> = BTreeMap::new();
            for (chain, member) in chains
                .iter()
                .flat_map(|chain| (0..search.needs.len()).map(move |it| (chain, it)))
                .collect::<Vec<_>>()
            {
                if chain.members & 1 << member != 0 || search.needs[member] & !chain.members != 0 {
                    continue;
                }
                let gives_order = !demand.order.is_empty() && chain.members == search.start.members;
                let link = match search.optional[member] {
                    None if gives_order || chain.members == 0 => {
                        self.first_link(search, member, demand, share)
                    }
                    Some(_) if gives_order => None,
                    // Estimates of less than a row are often wrong, and then each further row would read a whole table.
                    _ => self.link(
                        search,
                        chain.members,
                        member,
                        (demand.loops * taken(&chain.estimate)).max(1.5),
                    ),
                };
                let Some(link) = link else { continue };
                let next = chain.with(link);
                if longer
                    .get(&next.members)
                    .is_none_or(|other| rank(&next) < rank(other))
                {
                    longer.insert(next.members, next);
                }
            }
            chains = longer.into_values().collect();
            chains.sort_by(|a, b| rank(a).total_cmp(&rank(b)));
            chains.truncate(BEAM);
        }
        chains.pop()
    }

    /// The first member behind the start gives the chain its order. It may be sorted before the others are looked up.
    fn first_link(
        &mut self,
        search: &Search<'_>,
        member: usize,
        demand: Demand<'_>,
        share: Option<f64>,
    ) -> Option<Rc<Link>> {
        let relation = &search.join.members[member].relation;
        let is_own = |key: &Order| relation.slots.contains(&key.slot);
        // A key that another member computes may be NULL instead, whatever its expression reads.
        let is_above = |key: &Order| {
            let mut members = search.join.members.iter();
            !members.any(|it| it.relation.slots.contains(&key.slot))
                && self.key_above(key.slot, relation).is_some()
        };
        if !demand.order.iter().all(|key| is_own(key) || is_above(key)) {
            return None;
        }
        // Only an index has the order of a key that is not computed yet.
        let may_sort =
            !demand.order.is_empty() && demand.order.iter().all(is_own) && !calls_late(search.join);
        let conditions = search.named(&search.due(search.start.members, member));
        let mut plan = |rows| match may_sort {
            true => self.sorted(relation, &conditions, Demand { rows, ..demand }),
            false => self.best(relation, &conditions, Demand { rows, ..demand }),
        };
        let mut node = plan(f64::INFINITY)?;
        if let Some(share) = share {
            node = plan((node.estimate.rows * share).max(1.0))?;
        }
        Some(Rc::new(Link {
            member,
            node,
            after: None,
        }))
    }

    fn link(
        &mut self,
        search: &mut Search<'_>,
        before: Set,
        member: usize,
        loops: f64,
    ) -> Option<Rc<Link>> {
        let key = (member, search.due(before, member), loops.log2() as i32);
        if let Some(link) = search.known.get(&key) {
            return Some(Rc::clone(link));
        }
        let (relation, due) = (&search.join.members[member].relation, search.named(&key.1));
        let node = self.best(
            relation,
            search.optional[member].unwrap_or(&due),
            Demand {
                loops,
                ..Demand::ALL
            },
        )?;
        // The statistics know nothing of the NULLs that the join adds.
        let share = super::estimates::UNKNOWN_SHARE.powi(due.len() as i32);
        let link = Rc::new(Link {
            member,
            node,
            after: search.optional[member].map(|_| (due, share)),
        });
        search.known.insert(key, Rc::clone(&link));
        Some(link)
    }
}

impl<'a> Search<'a> {
    fn new(join: &'a Join, own: &Range<Slot>, mut conditions: Conditions) -> Self {
        let mut optional: Vec<_> = join.members.iter().map(|it| it.optional.as_ref()).collect();
        for (member, on) in join.members.iter().zip(&mut optional).rev() {
            let slots = &member.relation.slots;
            if let Some(on) = on.take_if(|_| conditions.iter().any(|it| it.rejects_nulls(slots))) {
                // They may guard those that read the member, and be guarded by those of earlier joins.
                let earlier = conditions.iter().take_while(|it| !it.reads_any(slots));
                let at = earlier.count();
                conditions.splice(at..at, on.iter().cloned());
            }
        }
        spread_values(&mut conditions, join, own);
        let setting = |reads: &[Slot]| -> Set {
            let members = join.members.iter().enumerate();
            members
                .filter(|(_, it)| reads.iter().any(|slot| it.relation.slots.contains(slot)))
                .map(|(at, _)| 1 << at)
                .sum()
        };
        let needs = join
            .members
            .iter()
            .zip(&optional)
            .enumerate()
            .map(|(at, (member, on))| {
                on.iter()
                    .copied()
                    .flatten()
                    .fold(setting(&member.relation.reads), |all, it| {
                        all | setting(&it.reads)
                    })
                    & !(1 << at)
            });
        let mut needs: Vec<Set> = needs.collect();
        // Whether calls are made beside a member without rows does not depend on estimates: they come first, unless they are
        // written later and nothing is looked up by them.
        let acts = |at: &usize| {
            join.members[*at].relation.acts && optional[*at].is_none() && needs[*at] == 0
        };
        let leader = (0..needs.len()).find(acts);
        // Those of the other members are made in their written order.
        let mut earlier: Set = 0;
        for at in (0..needs.len()).filter(|at| join.members[*at].relation.acts) {
            needs[at] |= if leader == Some(at) { 0 } else { earlier };
            earlier |= 1 << at;
        }
        if let Some(at) = leader {
            let own: Set = 1 << at;
            let mut read = conditions.iter().map(|it| setting(&it.reads));
            if at == 0 || read.any(|it| it & own != 0 && it != own) {
                needs.iter_mut().for_each(|it| *it |= own);
                needs[at] = 0;
            } else {
                needs[at] = own - 1;
            }
        }
        let conditions = conditions
            .into_iter()
            .map(|it| (Arc::clone(&it), setting(&it.reads)))
            .collect();
        Search {
            join,
            needs,
            optional,
            conditions,
            known: BTreeMap::new(),
            start: Chain {
                members: 0,
                links: Vec::new(),
                estimate: one_row().estimate,
            },
        }
    }

    /// The numbers of the conditions that can be tested once this member follows those.
    fn due(&self, before: Set, member: usize) -> Vec<usize> {
        let is_due = |reads: Set| reads & !before == 1 << member || reads | before == 0;
        (0..self.conditions.len())
            .filter(|at| is_due(self.conditions[*at].1))
            .collect()
    }

    fn named(&self, numbers: &[usize]) -> Conditions {
        numbers
            .iter()
            .map(|at| Arc::clone(&self.conditions[*at].0))
            .collect()
    }
}

/// Whether it has a LATERAL query whose calls act. They come before a sort.
fn calls_late(join: &Join) -> bool {
    let mut relations = join.members.iter().map(|it| &it.relation);
    relations.any(|it| it.acts && !it.reads.is_empty())
}

/// Makes `a = 1 AND b = 1` of `a = 1 AND a = b`, so that either member can come first.
fn spread_values(conditions: &mut Conditions, join: &Join, own: &Range<Slot>) {
    let (mut fixed, _) = split(conditions, |it| it.fixes(own).is_some());
    while let Some(known) = fixed.pop() {
        let Some((slot, value)) = known.fixes(own) else {
            continue;
        };
        let Some(member) = join
            .members
            .iter()
            .find(|it| it.relation.slots.contains(&slot))
        else {
            continue;
        };
        for condition in conditions.iter_mut() {
            if let Some((_, other)) = condition
                .fixes(&member.relation.slots)
                .filter(|(same, _)| *same == slot)
                && let Some(other) = same_as_slot(other).filter(|it| own.contains(it))
            {
                *condition = Value::equality(other, value.clone());
                fixed.push(Arc::clone(condition));
            }
        }
    }
}

impl Chain {
    fn with(&self, link: Rc<Link>) -> Chain {
        Chain {
            members: self.members | 1 << link.member,
            estimate: link.estimate(self),
            links: [&self.links[..], &[link]].concat(),
        }
    }
}

impl Link {
    fn estimate(&self, chain: &Chain) -> Estimate {
        match &self.after {
            None if chain.members == 0 => self.node.estimate,
            None => self.looped(chain.estimate),
            Some((_, share)) => {
                let joined = self.looped(chain.estimate);
                Estimate {
                    rows: joined.rows * share,
                    ..joined
                }
            }
        }
    }

    fn looped(&self, outer: Estimate) -> Estimate {
        let (inner, loops) = (self.node.estimate, outer.rows.max(1.0));
        Estimate {
            rows: loops
                * if self.after.is_some() {
                    inner.rows.max(1.0)
                } else {
                    inner.rows
                },
            once: outer.once + inner.once,
            start: outer.start + inner.start,
            rest: outer.rest + (loops - 1.0) * inner.start + loops * inner.rest,
        }
    }

    fn after(&self, outer: Option<Node>, relation: &Relation) -> Node {
        let Some(outer) = outer.or_else(|| self.after.as_ref().map(|_| one_row())) else {
            return self.node.clone();
        };
        let estimate = self.looped(outer.estimate);
        let node = Node::new(
            Operator::Loop {
                outer: Box::new(outer),
                inner: Box::new(self.node.clone()),
                is_left: self.after.is_some(),
            },
            estimate,
        );
        match &self.after {
            Some((conditions, share)) => {
                filter(node.providing(relation), conditions.clone(), *share)
            }
            None => node,
        }
    }
}

pub(super) fn one_row() -> Node {
    Node::new(
        Operator::Source(Source::Values(Arc::new([Vec::new()]), Vec::new())),
        Estimate {
            rows: 1.0,
            ..Estimate::default()
        },
    )
}
