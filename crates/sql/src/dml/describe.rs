//! What a plan is, for the session and for EXPLAIN.

use super::change::Find;
use super::insert::{Given, Source};
use super::returning::Returning;
use super::{DmlPlan, Work};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::explain::outline::Outline;
use crate::explain::profile::{Part, address};
use crate::explain::{Estimated, PlanNode};
use std::collections::BTreeSet;
use txn::kv::LockMode;
use types::routine::Event;

impl DmlPlan {
    /// The keys that are locked in KeyShare while rows are written: those of the target and, if rows that
    /// others refer to may change, of the tables that refer to it. The target's comes first, also if its partitions are older.
    pub fn lock_keys(&self) -> impl Iterator<Item = &[u8]> {
        let oid = self.target.table.oid;
        let target = self.set.tables().find(|it| it.table.oid == oid);
        let others = self.set.tables().filter(move |it| it.table.oid != oid);
        target
            .into_iter()
            .chain(others)
            .map(|prepared| &prepared.lock_key[..])
            .chain(self.rules.iter().flat_map(|it| it.lock_keys()))
    }

    /// The tables that it reads or writes only as foreign keys make it. None are told apart if it has rules.
    pub fn referring_tables(&self, catalog: &Catalog) -> BTreeSet<ObjectId> {
        let all = self.set.tables().filter(|_| self.rules.is_none());
        let mut all = BTreeSet::from_iter(all.map(|it| it.table.oid));
        for own in catalog.with_descendants(&self.target.table) {
            all.remove(&own.oid);
        }
        all
    }

    /// Its target has rows of its own, which lie in regions.
    fn has_regions(&self) -> bool {
        self.target.table.locality.is_some() && self.target.routing.is_none()
    }

    /// The way to the rows that it changes, and how it locks them first.
    pub fn path_and_lock(&self) -> Option<(&crate::direct::AccessPath, Option<LockMode>)> {
        let Work::Change(change) = &self.work else {
            return None;
        };
        Some((self.path()?, Some(change.first_mode())))
    }

    /// Whether it reads nothing at its snapshot but the rows that it finds to change. Unique keys are read under their locks.
    /// Foreign keys take a snapshot of their own at the statement's end, which for a table with regions is worth relying on.
    pub fn reads_no_other_rows(&self) -> bool {
        let table = &self.target.table;
        let has_conflict_clause =
            matches!(&self.work, Work::Insert(it) if it.has_conflict_clause());
        let is_alone = || match &self.pruned {
            Some(pruned) => pruned.plain_tables == Some(self.tables.len()),
            None => {
                self.tables.iter().all(|(oid, _)| *oid == table.oid)
                    && self.set.tables().count() == 1
                    && table.foreign_keys.is_empty()
            }
        };
        self.runs_no_query()
            && (self.has_regions() || !has_conflict_clause && is_alone())
            && self.target.successor.is_none()
            && table
                .indexes
                .iter()
                .all(|index| index.valid && !index.is_searched())
    }

    /// Whether all that it reads, it reads through its transaction.
    pub fn runs_no_query(&self) -> bool {
        let is_plain = match &self.work {
            Work::Insert(insert) => insert.is_plain(),
            Work::Change(change) => {
                matches!(change.find, Find::Direct { .. }) && change.row_values.is_empty()
            }
            Work::Merge(_) => false,
        };
        is_plain
            && self.rules.is_none()
            && self.view_checks.is_none()
            && self
                .guard
                .as_ref()
                .is_none_or(|guard| guard.tables().next().is_none())
            && !self.returned.as_ref().is_some_and(Returning::takes_queries)
    }

    pub fn table(&self) -> &Table {
        &self.target.table
    }

    /// The way to its rows, if no query finds them.
    pub fn path(&self) -> Option<&crate::direct::AccessPath> {
        match &self.work {
            Work::Change(super::change::Change {
                find: Find::Direct { path, .. },
                ..
            }) => Some(path),
            _ => None,
        }
    }

    /// The query that makes or finds its rows.
    pub fn query(&self) -> Option<&crate::query::AnalyzedQuery> {
        match &self.work {
            Work::Insert(insert) => match &insert.source {
                Source::Query { query, .. } => Some(query),
                Source::Values(_) => None,
            },
            Work::Change(change) => match &change.find {
                Find::Query(query, _) | Find::View(query) => Some(query),
                _ => None,
            },
            Work::Merge(_) => None,
        }
    }

    pub fn is_insert(&self) -> bool {
        matches!(self.work, Work::Insert(_))
    }

    /// It is a change of rows that a key leads to, and of nothing that takes queries.
    pub(super) fn finds_by_key(&self) -> bool {
        let Work::Change(change) = &self.work else {
            return false;
        };
        let queries = self.returned.as_ref().is_some_and(Returning::takes_queries);
        matches!(&change.find, Find::Direct { path, .. } if path.is_narrow()) && !queries
    }

    /// The cursor whose row it changes, and the table.
    pub fn cursor(&self) -> Option<(&str, &Table)> {
        match &self.work {
            Work::Change(change) => match &change.find {
                Find::Current(cursor) => Some((cursor, &self.target.table)),
                _ => None,
            },
            Work::Merge(_) | Work::Insert(_) => None,
        }
    }

    /// What it does to its target, each with the columns that it sets.
    pub(super) fn events(&self) -> Vec<(Event, Vec<usize>)> {
        self.work.events(self.command)
    }

    /// Rows are found without DataFusion.
    pub fn is_direct(&self) -> bool {
        match &self.work {
            _ if self.rules.is_some() => false,
            Work::Insert(insert) => matches!(insert.source, Source::Values(_)),
            Work::Change(change) => matches!(change.find, Find::Direct { .. }),
            Work::Merge(_) => false,
        }
    }

    /// For EXPLAIN.
    pub fn outline(&self) -> Outline<'_> {
        match &self.rules {
            Some(rules) => rules.outline(self),
            None => self.own_outline(),
        }
    }

    /// Without what rules make of it.
    pub(super) fn own_outline(&self) -> Outline<'_> {
        let verb = match self.command {
            "INSERT" => "Insert",
            "UPDATE" => "Update",
            "MERGE" => "Merge",
            _ => "Delete",
        };
        let inputs = match &self.work {
            Work::Merge(merge) => vec![Outline::Query(&merge.query, None)],
            Work::Insert(insert) => vec![insert.source.outline()],
            Work::Change(change) => {
                let found = match &change.find {
                    Find::Direct { path, .. } => Some(Outline::Scan(path)),
                    Find::Query(query, _) | Find::View(query) => Some(Outline::Query(query, None)),
                    Find::Current(_) => None,
                };
                let values = change.row_values.iter();
                values
                    .map(|it| Outline::Query(&it.query.query, None))
                    .chain(found)
                    .collect()
            }
        };
        let mut plan = PlanNode::new(verb).on(&self.target.table.name);
        plan.kind = "ModifyTable".into();
        plan.properties.push(("Operation", verb.into()));
        if self.is_direct() {
            plan.label += " [direct]";
        }
        Outline::Step(Box::new(plan), Some(Part::Change(address(self))), inputs)
    }
}

impl Source {
    fn outline(&self) -> Outline<'_> {
        let rows = match self {
            Source::Query { query, .. } => return Outline::Query(query, None),
            Source::Values(rows) => rows,
        };
        let mut node = PlanNode::new(if rows.len() == 1 {
            "Result"
        } else {
            "Values Scan"
        });
        node.estimated = Some(Estimated {
            rows: rows.len() as f64,
            ..Estimated::default()
        });
        let queries = rows.iter().flatten().filter_map(|it| match it {
            Given::Query(source) => Some(source.outline()),
            Given::Default | Given::Value(_) => None,
        });
        Outline::Step(
            Box::new(node),
            Some(Part::Values(address(self))),
            queries.collect(),
        )
    }
}

impl Work {
    /// See [`DmlPlan::events`].
    pub(super) fn events(&self, command: &str) -> Vec<(Event, Vec<usize>)> {
        match self {
            Work::Insert(insert) => [(Event::Insert, Vec::new())]
                .into_iter()
                .chain(insert.updated().map(|it| (Event::Update, it)))
                .collect(),
            Work::Change(change) if command == "UPDATE" => {
                vec![(Event::Update, change.updated())]
            }
            Work::Merge(merge) => merge
                .actions
                .iter()
                .flatten()
                .flat_map(DmlPlan::events)
                .collect(),
            Work::Change(_) => vec![(Event::Delete, Vec::new())],
        }
    }
}
