//! The tables that one statement may write or must check.
//!
//! Those are its target, the tables below that, and what the foreign keys that refer to them lead to. Only keys that the statement
//! can set off are followed: in a schema whose tables all refer to `users`, most are reachable from any other, and each one in
//! the set is compiled, locked and asked for a snapshot.

use super::prepared::{Incoming, Prepared};
use super::routing::Routing;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, ReferentialAction, Table};
use crate::query::planner::Planner;
use crate::table_codec::spans_of_tables;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use txn::kv::Span;
use types::routine::Event;
use types::{Error, Result};

/// Tables that are ready for writing.
#[derive(Default)]
pub struct PreparedSet {
    tables: BTreeMap<ObjectId, Arc<Prepared>>,
    /// One of them has a locality.
    pub has_regions: bool,
    /// A foreign key may lead back to a target that shows it.
    has_xmin: bool,
    /// See [`PreparedSet::triggers_read_xmin`].
    xmin_in_trees: BTreeMap<ObjectId, bool>,
    /// The partitioned tables that their foreign keys refer to, with all levels below, and how many partitions each has.
    referenced_levels: BTreeMap<ObjectId, usize>,
    /// The data ids of these tables, and of those at the other ends of their foreign keys.
    data_ids: BTreeSet<u32>,
    spans: OnceLock<Box<[Span]>>,
}

/// What happens to some rows of a table, as far as it matters to the rows that refer to them.
#[derive(Clone)]
enum Change {
    Delete,
    /// Of the columns at these positions; `None`: of any.
    Update(Option<Vec<usize>>),
}

const ANY_CHANGE: [Change; 2] = [Change::Delete, Change::Update(None)];

impl PreparedSet {
    /// `table` and its partitions, which is enough to insert rows: see [`PreparedSet::follow`].
    pub fn new(planner: &Planner<'_>, table: &Arc<Table>) -> Result<PreparedSet> {
        PreparedSet::of(planner, std::slice::from_ref(table))
    }

    /// The same for an UPDATE, a DELETE or a MERGE, with its target. Unless that is `only` the table, those that inherit from it
    /// are changed too. The set then has the table as one that stores rows, and the target is the way to them all.
    pub fn with_target(
        planner: &Planner<'_>,
        table: &Arc<Table>,
        only: bool,
    ) -> Result<(PreparedSet, Arc<Prepared>)> {
        if only || !table.is_inherited() {
            let set = PreparedSet::new(planner, table)?;
            let target = Arc::clone(set.get(table.oid)?);
            return Ok((set, target));
        }
        let mut target = Prepared::new(planner, table)?;
        target.routing = Some(Routing::below(planner, table)?);
        let set = PreparedSet::of(planner, &planner.catalog.with_descendants(table))?;
        Ok((set, Arc::new(target)))
    }

    /// These tables, and all that refer to them at any distance, whatever the actions of the keys.
    pub fn for_any_change(planner: &Planner<'_>, tables: &[Arc<Table>]) -> Result<PreparedSet> {
        let mut set = PreparedSet::of(planner, tables)?;
        let mut known = 0;
        while known < set.tables.len() {
            known = set.tables.len();
            set.follow_changes(planner, &ANY_CHANGE)?;
        }
        Ok(set)
    }

    /// Adds what these events of the target reach, each with the columns that it sets.
    pub fn follow(
        &mut self,
        planner: &Planner<'_>,
        events: Vec<(Event, Vec<usize>)>,
    ) -> Result<()> {
        let mut changes = Vec::new();
        for (event, columns) in events {
            match event {
                Event::Insert => {}
                Event::Update if self.tables.len() == 1 => {
                    changes.push(Change::Update(Some(columns)))
                }
                // The tables below have other positions, and a row that moves between them is deleted.
                Event::Update => changes.extend(ANY_CHANGE),
                _ => changes.push(Change::Delete),
            }
        }
        self.follow_changes(planner, &changes)
    }

    pub fn get(&self, table: ObjectId) -> Result<&Arc<Prepared>> {
        self.tables
            .get(&table)
            .ok_or_else(|| Error::internal(format!("table {table} was not prepared")))
    }

    pub fn tables(&self) -> impl Iterator<Item = &Prepared> {
        self.tables.values().map(AsRef::as_ref)
    }

    /// All keys of these tables, and of those that their foreign keys are checked against.
    pub fn spans(&self) -> &[Span] {
        (self.spans).get_or_init(|| spans_of_tables(self.data_ids.iter().copied().collect()))
    }

    /// Object ids and versions, for plans to notice changes.
    pub fn versions(&self) -> impl Iterator<Item = (ObjectId, u64)> + '_ {
        self.tables
            .values()
            .map(|prepared| (prepared.table.oid, prepared.table.version))
    }

    /// Whether rows that these tables refer to may be in a partition that has come since.
    pub fn misses_partitions(&self, now: &Catalog) -> bool {
        self.referenced_levels.iter().any(|(oid, known)| {
            (now.table(*oid)).is_some_and(|it| it.partitions().count() != *known)
        })
    }

    fn of(planner: &Planner<'_>, tables: &[Arc<Table>]) -> Result<PreparedSet> {
        let mut set = PreparedSet {
            has_xmin: tables.iter().any(|table| table.has_xmin()),
            ..PreparedSet::default()
        };
        for table in tables {
            set.add(planner, table)?;
        }
        Ok(set)
    }

    fn add(&mut self, planner: &Planner<'_>, table: &Arc<Table>) -> Result<()> {
        if self.tables.contains_key(&table.oid) {
            return Ok(());
        }
        let table =
            table.with_xmin(self.has_xmin || self.triggers_read_xmin(planner.catalog, table));
        let prepared = Arc::new(Prepared::new(planner, &table)?);
        self.has_regions |= table.locality.is_some();
        self.tables.insert(table.oid, Arc::clone(&prepared));
        let children = prepared.incoming.iter().map(|it| it.child.data_id);
        self.data_ids.extend(children.chain([table.data_id]));
        for outgoing in &prepared.outgoing {
            if !self.referenced_levels.contains_key(&outgoing.parent.oid) {
                let tree = planner.catalog.partition_tree(&outgoing.parent);
                self.data_ids.extend(tree.iter().map(|it| it.data_id));
                let levels = tree.iter().filter(|it| it.partitioning.is_some());
                (self.referenced_levels).extend(levels.map(|it| (it.oid, it.partitions().count())));
            }
        }
        let mut leaves = prepared.routing.iter().flat_map(Routing::leaves);
        leaves.try_for_each(|leaf| self.add(planner, &leaf.table))
    }

    /// The action of a foreign key comes to a partition by way of a table above it, so all of that tree have `xmin` or none.
    fn triggers_read_xmin(&mut self, catalog: &Catalog, table: &Arc<Table>) -> bool {
        if table.foreign_keys.is_empty() {
            return catalog.triggers_read_xmin(table);
        }
        let root = catalog.with_ancestors(table).last().unwrap_or(table);
        let known = self.xmin_in_trees.entry(root.oid);
        *known.or_insert_with(|| catalog.triggers_read_xmin(root))
    }

    /// The changes may happen to all tables that are in the set now.
    fn follow_changes(&mut self, planner: &Planner<'_>, changes: &[Change]) -> Result<()> {
        let of_table =
            |table: &ObjectId| Vec::from_iter(changes.iter().map(|it| (*table, it.clone())));
        let mut todo = Vec::from_iter(self.tables.keys().flat_map(of_table));
        let mut followed = BTreeSet::new();
        while let Some((table, change)) = todo.pop() {
            let parent = Arc::clone(self.get(table)?);
            let deletes = matches!(change, Change::Delete);
            for (number, incoming) in parent.incoming.iter().enumerate() {
                if change.sets_off(incoming, &parent) && followed.insert((table, number, deletes)) {
                    self.add(planner, &incoming.child)?;
                    let Some(change) = change.of_children(incoming) else {
                        continue;
                    };
                    self.add(planner, &incoming.declaring)?;
                    let child = incoming.child.oid;
                    match change {
                        // A row that moves to another partition is deleted.
                        Change::Update(_) if incoming.declaring.oid != child => {
                            todo.extend(ANY_CHANGE.map(|it| (child, it)));
                        }
                        change => todo.push((child, change)),
                    }
                }
            }
        }
        Ok(())
    }
}

impl Change {
    fn sets_off(&self, incoming: &Incoming, parent: &Prepared) -> bool {
        let Change::Update(Some(changed)) = self else {
            return true;
        };
        incoming.key.referenced_columns.iter().any(|at| {
            let column = &parent.table.columns[*at];
            changed.contains(at)
                || column.generated.is_some()
                || parent.triggers.iter().any(|it| it.may_set(&column.name))
        })
    }

    /// What the key's action does to the rows that refer to a changed one. `None`: it only looks for them.
    fn of_children(&self, incoming: &Incoming) -> Option<Change> {
        let action = match self {
            Change::Delete => incoming.key.on_delete,
            Change::Update(_) => incoming.key.on_update,
        };
        match (self, action) {
            (_, ReferentialAction::NoAction | ReferentialAction::Restrict) => None,
            (Change::Delete, ReferentialAction::Cascade) => Some(Change::Delete),
            _ => Some(Change::Update(Some(incoming.key.columns.clone()))),
        }
    }
}
