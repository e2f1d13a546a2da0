//! Finding what depends on the objects of a DROP, and removing them all.

use super::{cascade_notice, remove_sequence, shown};
use crate::catalog::descriptor::*;
use crate::catalog::extensions::Member;
use crate::catalog::row_types::row_type_oid;
use crate::catalog::store::{self, NameKind};
use crate::ddl::{self, DdlContext, cleanup};
use crate::query::type_names::mentions;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// What goes besides the objects that were named.
#[derive(Default)]
pub(in crate::ddl) struct Plan {
    pub tables: BTreeSet<ObjectId>,
    pub views: BTreeSet<ObjectId>,
    pub routines: BTreeSet<ObjectId>,
    pub lesser: BTreeSet<ObjectId>,
    pub sequences: BTreeSet<ObjectId>,
    /// (referencing table, constraint name).
    foreign_keys: BTreeSet<(ObjectId, String)>,
    /// (table, column) whose default uses a dropped sequence.
    pub defaults: BTreeSet<(ObjectId, usize)>,
    /// What the user did not name, as `kind name`, in the order found.
    pub cascaded: Vec<String>,
    /// The same as PostgreSQL's detail lines.
    pub details: Vec<String>,
}

impl Plan {
    /// Finds what goes with a table: its children, its sequences and what takes values from them, foreign keys to its rows,
    /// views over it.
    pub fn depend_on_table(&mut self, d: &DdlContext<'_>, table: &Arc<Table>) -> Result<()> {
        let tree = d.catalog.with_descendants(table);
        for child in &tree[1..] {
            if self.tables.insert(child.oid)
                && let Some(parent) = d
                    .catalog
                    .parents(child)
                    .find(|it| self.tables.contains(&it.oid))
            {
                let name = |it: &Table| format!("table {}", shown(d, it.schema, &it.name, it.oid));
                self.add_dependent(name(child), &name(parent));
            }
        }
        tree.iter()
            .try_for_each(|member| self.depend_on_one(d, member))
    }

    /// Adds the foreign tables of a server, as dependent on `what`.
    pub fn add_foreign_tables(
        &mut self,
        d: &DdlContext<'_>,
        server: ObjectId,
        what: &str,
    ) -> Result<()> {
        for table in d.catalog.tables(d.database) {
            if table.foreign.as_ref().is_some_and(|it| it.server == server)
                && self.tables.insert(table.oid)
            {
                let name = shown(d, table.schema, &table.name, table.oid);
                self.add_dependent(format!("foreign table {name}"), what);
                self.depend_on_table(d, table)?;
            }
        }
        Ok(())
    }

    /// Adds those of an extension, but for its schema, as if the statement had named them.
    pub fn add_members(&mut self, d: &DdlContext<'_>, members: &[Member]) -> Result<()> {
        let ids = || members.iter().map(|it| it.object);
        self.routines
            .extend(ids().filter(|it| d.catalog.routine(*it).is_some()));
        for table in ids().filter_map(|it| d.catalog.table(it)) {
            self.tables.insert(table.oid);
            self.depend_on_table(d, table)?;
        }
        for sequence in ids().filter_map(|it| d.catalog.sequence(it)) {
            self.sequences.insert(sequence.oid);
            self.depend_on_values(d, sequence);
        }
        Ok(())
    }

    fn depend_on_one(&mut self, d: &DdlContext<'_>, table: &Arc<Table>) -> Result<()> {
        let owned = d.catalog.owned_sequences(table.oid);
        let mut sequences = BTreeSet::from_iter(owned.map(|it| it.oid));
        for (_, column) in table.live_columns() {
            // OWNED BY may have given the sequence of a serial column to another, or to none.
            sequences.extend(column.owned_sequence.filter(|_| column.identity.is_some()));
        }
        for sequence in sequences.iter().filter_map(|it| d.catalog.sequence(*it)) {
            self.depend_on_values(d, sequence);
        }
        self.sequences.extend(sequences);
        let holders: Vec<ObjectId> = d.catalog.with_ancestors(table).map(|it| it.oid).collect();
        for other in holders
            .iter()
            .flat_map(|oid| d.catalog.referencing_tables(*oid))
        {
            if self.tables.contains(&other.oid) {
                continue;
            }
            for key in &other.foreign_keys {
                if !holders.contains(&key.referenced_table) {
                    continue;
                }
                if self.foreign_keys.insert((other.oid, key.name.clone()))
                    && other.original_of(key.oid).is_none()
                {
                    let what = format!("constraint {} on table {}", key.name, other.name);
                    self.details
                        .push(format!("{what} depends on table {}", table.name));
                    self.cascaded.push(what);
                }
            }
        }
        self.depend_on_relation(d, table.oid, &format!("{} {}", table.kind(), table.name));
        Ok(())
    }

    /// Finds views over a table or view, and views over those.
    pub fn depend_on_relation(&mut self, d: &DdlContext<'_>, oid: ObjectId, shown: &str) {
        for view in d.catalog.views_over(d.database, oid) {
            if view.depends_on.contains(&oid) || mentions(&view.query, row_type_oid(oid)) {
                self.add_view(d, view, shown);
            }
        }
    }

    /// Adds a view or materialized view that needs `needed`, and those over it.
    pub fn add_view(&mut self, d: &DdlContext<'_>, view: &View, needed: &str) {
        if self.tables.contains(&view.oid) || !self.views.insert(view.oid) {
            return;
        }
        let kind = d
            .catalog
            .table(view.oid)
            .map_or("view", |table| table.kind());
        let what = format!("{kind} {}", shown(d, view.schema, &view.name, view.oid));
        self.details.push(format!("{what} depends on {needed}"));
        self.cascaded.push(what.clone());
        self.depend_on_relation(d, view.oid, &what);
    }

    /// Adds the defaults of those columns of views that `needs` picks, as dependent on `what`.
    pub fn add_defaults_of_views(
        &mut self,
        d: &DdlContext<'_>,
        what: &str,
        needs: impl Fn(&Column) -> bool,
    ) {
        for view in d.catalog.plain_views(d.database) {
            for (position, column) in view.columns_with_defaults() {
                if needs(&column)
                    && !self.views.contains(&view.oid)
                    && self.defaults.insert((view.oid, position))
                {
                    let default = format!(
                        "default value for column {} of view {}",
                        column.name, view.name
                    );
                    self.add_dependent(default, what);
                }
            }
        }
    }

    pub(super) fn depend_on_sequence(
        &mut self,
        d: &DdlContext<'_>,
        sequence: &Sequence,
    ) -> Result<()> {
        for table in d.catalog.tables_drawing_from(sequence) {
            for (_, column) in table.live_columns() {
                if column.owned_sequence == Some(sequence.oid) && column.identity.is_some() {
                    return Err(Error::new(
                        SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                        format!(
                            "cannot drop sequence {} because column {} of table {} requires it",
                            sequence.name, column.name, table.name
                        ),
                    )
                    .hint(format!(
                        "You can drop column {} of table {} instead.",
                        column.name, table.name
                    )));
                }
            }
        }
        self.depend_on_values(d, sequence);
        Ok(())
    }

    /// Finds views and defaults that take values from a sequence.
    fn depend_on_values(&mut self, d: &DdlContext<'_>, sequence: &Sequence) {
        self.depend_on_relation(d, sequence.oid, &format!("sequence {}", sequence.name));
        self.add_defaults_of_views(d, &format!("sequence {}", sequence.name), |column| {
            column.default_sequences().contains(&sequence.oid)
        });
        for table in d.catalog.tables_drawing_from(sequence) {
            for (position, column) in table.live_columns() {
                if column.default_sequences().contains(&sequence.oid)
                    && !self.tables.contains(&table.oid)
                    && self.defaults.insert((table.oid, position))
                {
                    let what = format!(
                        "default value for column {} of table {}",
                        column.name, table.name
                    );
                    self.details
                        .push(format!("{what} depends on sequence {}", sequence.name));
                    self.cascaded.push(what);
                }
            }
        }
    }

    pub async fn execute(
        mut self,
        d: &mut DdlContext<'_>,
        what: &str,
        cascade: bool,
    ) -> Result<()> {
        d.cascades |= cascade;
        let of_routines = ddl::routine::dependents::OfRoutines::find(d, &mut self)?;
        if !self.cascaded.is_empty() {
            if !cascade {
                return Err(Error::new(
                    SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                    format!("cannot drop {what} because other objects depend on it"),
                )
                .detail(self.details.join("\n"))
                .hint("Use DROP ... CASCADE to drop the dependent objects too."));
            }
            cascade_notice(d, &self.cascaded);
        }
        for (table, name) in &self.foreign_keys {
            let table = d.lock_table(*table).await?;
            let mut changed = (*table).clone();
            changed.foreign_keys.retain(|key| key.name != *name);
            d.put_table(changed)?;
        }
        for (table, position) in &self.defaults {
            if let Some(view) = d.catalog.view(*table).cloned() {
                ddl::view::set_default(d, view.oid, &view.columns[*position].0, None).await?;
                continue;
            }
            let table = d.lock_table(*table).await?;
            let mut changed = (*table).clone();
            changed.columns[*position].default = None;
            changed.columns[*position].owned_sequence = None;
            d.put_table(changed)?;
        }
        for oid in &self.views {
            if d.catalog.table(*oid).is_some() {
                // A materialized view.
                self.tables.insert(*oid);
                continue;
            }
            let view = d.lock_view(*oid).await?;
            d.free_name(NameKind::Relation, view.schema, &view.name)
                .await?;
            d.remove(*oid)?;
        }
        for oid in &self.tables {
            let table = d.lock_table(*oid).await?;
            for key in store::names_of(&Descriptor::Table((*table).clone())) {
                store::lock_name(d.txn, &key, d.wait).await?;
                d.txn.delete(key)?;
            }
            if let Some(partition) = table
                .partition
                .as_ref()
                .filter(|it| !self.tables.contains(&it.parent))
            {
                ddl::partition::forget(d, partition.parent, *oid).await?;
            }
            for parent in table
                .inheritance
                .parents
                .iter()
                .filter(|it| !self.tables.contains(it))
            {
                ddl::inheritance::remove_child(d, *parent, *oid).await?;
            }
            cleanup::mark(d.txn, table.data_id)?;
            d.remove(*oid)?;
        }
        for oid in &self.sequences {
            let Some(sequence) = d.catalog.sequence(*oid).cloned() else {
                continue;
            };
            let sequence = d.lock_sequence(sequence.oid).await?;
            // A column that owned it without a default keeps no link to it.
            let owner = sequence
                .owned_by
                .filter(|(table, _)| !self.tables.contains(table));
            if let Some((table, position)) = owner
                && let Some(table) = d.catalog.table(table).cloned()
                && table.columns.get(position).and_then(|c| c.owned_sequence) == Some(*oid)
            {
                let table = d.lock_table(table.oid).await?;
                let mut changed = (*table).clone();
                changed.columns[position].owned_sequence = None;
                d.put_table(changed)?;
            }
            remove_sequence(d, &sequence).await?;
        }
        of_routines.drop(d).await
    }
}

/// Drops the defaults that take values from the sequence of a dropped column.
pub(in crate::ddl) async fn drop_defaults_of(
    d: &mut DdlContext<'_>,
    sequence: &Sequence,
    what: &str,
    cascade: bool,
) -> Result<()> {
    let mut plan = Plan::default();
    plan.depend_on_values(d, sequence);
    plan.execute(d, what, cascade).await
}
