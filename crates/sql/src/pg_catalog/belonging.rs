//! The rows of `pg_depend` that say what an object belongs to: its table, its publication, its schema.
//!
//! `pg_restore --jobs` has nothing else to go by. It makes an index, a constraint or a trigger after the rows of a table only if
//! the dump says that it depends on that table. Else triggers fire for restored rows, and foreign keys keep tables from being filled.

use super::constraints::referenced_index;
use super::definitions::RowBuilder;
use super::indexes::{IndexView, indexes};
use super::listing::Listing;
use super::partitions::parent_constraint;
use super::policies::PG_POLICY;
use super::relations::{PG_CLASS, PG_CONSTRAINT, PG_NAMESPACE, PG_TYPE, database, schema_oid};
use super::routines::{PG_PROC, PG_TRIGGER};
use super::value::{character, int4, oid};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{INFORMATION_SCHEMA_OID, IndexKey, ObjectId, Table};
use std::collections::BTreeSet;
use types::Result;

pub(crate) const PG_PUBLICATION: u32 = 6104;
const PG_PUBLICATION_REL: u32 = 6106;
const PG_PUBLICATION_NAMESPACE: u32 = 6237;

/// The id of a catalog, and that of an object in it.
pub(super) type Address = (u32, ObjectId);

/// Adds the row that keeps `needed` from being dropped without `object`, and puts it first in a dump.
pub(super) fn needs(out: &mut RowBuilder, object: Address, needed: Address) -> Result<()> {
    push(out, object, needed, 0, 'n')
}

fn push(
    out: &mut RowBuilder,
    object: Address,
    needed: Address,
    column: usize,
    kind: char,
) -> Result<()> {
    out.push(&[
        ("classid", oid(object.0)),
        ("objid", oid(object.1)),
        ("refclassid", oid(needed.0)),
        ("refobjid", oid(needed.1)),
        ("refobjsubid", int4(column)),
        ("deptype", character(kind)),
    ])
}

pub(super) fn dependencies(ctx: &Listing<'_>, out: &mut RowBuilder) -> Result<()> {
    let (catalog, database) = (&ctx.catalog, database(ctx));
    let mut rows = Rows { catalog, out };
    for table in ctx.tables() {
        rows.of_table(table)?;
    }
    for (relation, _, trigger) in ctx.triggers() {
        let own = (PG_TRIGGER, trigger.oid);
        rows.on(own, (PG_CLASS, relation), 'a')?;
        rows.on_columns(own, relation, &trigger.columns, 'n')?;
        if let Some(referenced) = trigger.referenced_table {
            rows.on(own, (PG_CLASS, referenced), 'a')?;
        }
        if trigger.is_constraint {
            rows.on((PG_CONSTRAINT, trigger.oid), own, 'i')?;
        }
        let original = catalog
            .table(relation)
            .and_then(|it| it.original_of(trigger.oid));
        rows.on_original(own, original, relation)?;
    }
    for view in ctx.plain_views() {
        rows.on((PG_CLASS, view.oid), (PG_NAMESPACE, view.schema), 'n')?;
    }
    for sequence in ctx.sequences() {
        rows.on(
            (PG_CLASS, sequence.oid),
            (PG_NAMESPACE, sequence.schema),
            'n',
        )?;
    }
    for routine in ctx.routines() {
        rows.on((PG_PROC, routine.oid), (PG_NAMESPACE, routine.schema), 'n')?;
    }
    for named in ctx.named_types() {
        let own = (PG_TYPE, named.type_oids().0);
        rows.on(own, (PG_NAMESPACE, named.schema), 'n')?;
        for check in named.domain.iter().flat_map(|it| &it.checks) {
            rows.on((PG_CONSTRAINT, check.oid), own, 'a')?;
        }
    }
    if !ctx.has_rest() {
        return Ok(());
    }
    // As in PostgreSQL, the last built-in relations depend on their schemas. pgModeler takes the highest such id for the end of the system's objects.
    for it in super::definitions::definitions() {
        if it.oid > INFORMATION_SCHEMA_OID {
            rows.on(
                (PG_CLASS, it.oid),
                (PG_NAMESPACE, schema_oid(it.schema)),
                'n',
            )?;
        }
    }
    for it in catalog.collations(database) {
        let own = (super::collations::PG_COLLATION, it.oid);
        rows.on(own, (PG_NAMESPACE, it.schema), 'n')?;
    }
    for publication in catalog.publications(database) {
        for member in &publication.members {
            let (class, of) = match (catalog.table(member.object), catalog.schema(member.object)) {
                (Some(_), _) => (PG_PUBLICATION_REL, PG_CLASS),
                (None, Some(_)) => (PG_PUBLICATION_NAMESPACE, PG_NAMESPACE),
                (None, None) => continue,
            };
            rows.on((class, member.oid), (PG_PUBLICATION, publication.oid), 'a')?;
            rows.on((class, member.oid), (of, member.object), 'a')?;
            rows.on_columns(
                (class, member.oid),
                member.object,
                &member.columns_used(),
                'n',
            )?;
        }
    }
    Ok(())
}

/// The positions of the columns that a stored expression reads.
pub(super) fn columns_read(table: &Table, expression: &str) -> BTreeSet<usize> {
    crate::ddl::parse_expression(expression)
        .map(|it| crate::ddl::columns_used(table, &it))
        .unwrap_or_default()
}

struct Rows<'a> {
    catalog: &'a Catalog,
    out: &'a mut RowBuilder,
}

impl Rows<'_> {
    fn of_table(&mut self, table: &Table) -> Result<()> {
        let own = (PG_CLASS, table.oid);
        self.on(own, (PG_NAMESPACE, table.schema), 'n')?;
        if let Some(partition) = &table.partition {
            self.on(own, (PG_CLASS, partition.parent), 'a')?;
        }
        if let Some(named) = table.of_type {
            self.on(own, (super::relations::PG_TYPE, named), 'n')?;
        }
        for parent in &table.inheritance.parents {
            self.on(own, (PG_CLASS, *parent), 'n')?;
        }
        for index in indexes(table) {
            self.of_index(table, &index)?;
        }
        for check in &table.checks {
            let constraint = (PG_CONSTRAINT, check.oid);
            let read = columns_read(table, &check.expression);
            if read.is_empty() {
                self.on(constraint, own, 'a')?;
            }
            self.on_columns(constraint, table.oid, &read, 'a')?;
            self.on_columns(constraint, table.oid, &read, 'n')?;
        }
        // Where a policy reads other relations, a name alone does not tell whose column it is.
        for policy in (table.row_security.policies.iter())
            .filter(|it| it.depends_on.iter().all(|of| *of == table.oid))
        {
            for condition in policy.using.iter().chain(&policy.check) {
                let read = columns_read(table, condition);
                self.on_columns((PG_POLICY, policy.oid), table.oid, &read, 'n')?;
            }
        }
        for key in &table.foreign_keys {
            let constraint = (PG_CONSTRAINT, key.oid);
            let index = referenced_index(self.catalog, key);
            self.on_columns(constraint, table.oid, &key.columns, 'a')?;
            self.on_columns(
                constraint,
                key.referenced_table,
                &key.referenced_columns,
                'n',
            )?;
            self.on(constraint, (PG_CLASS, index), 'n')?;
            self.on_original(constraint, table.original_of(key.oid), table.oid)?;
        }
        Ok(())
    }

    fn of_index(&mut self, table: &Table, view: &IndexView<'_>) -> Result<()> {
        let own = (PG_CLASS, view.oid);
        let (mut plain, mut read) = (BTreeSet::<usize>::new(), BTreeSet::<usize>::new());
        for column in &view.columns {
            match &column.key {
                IndexKey::Column(position) => plain.extend([*position]),
                IndexKey::Expression(text, _) => read.extend(columns_read(table, text)),
            }
        }
        let constraint = match view.index {
            Some(index) => {
                plain.extend(&index.include);
                read.extend(
                    index
                        .predicate
                        .iter()
                        .flat_map(|it| columns_read(table, it)),
                );
                index.constraint_oid
            }
            None => table.primary_key.as_ref().map(|key| key.constraint_oid),
        };
        // The index of a constraint belongs to the table through that.
        let holder = constraint.map_or(own, |it| (PG_CONSTRAINT, it));
        if let Some(constraint) = constraint {
            let original = parent_constraint(self.catalog, table, constraint);
            self.on(own, holder, 'i')?;
            self.on_original(holder, original, table.oid)?;
        }
        if plain.is_empty() {
            self.on(holder, (PG_CLASS, table.oid), 'a')?;
        }
        self.on_columns(holder, table.oid, &plain, 'a')?;
        self.on_columns(own, table.oid, &read, 'a')?;
        self.on_original(own, table.original_of(view.oid), table.oid)
    }

    /// A partition's copy of a part of its parent goes with that part, and with the partition.
    fn on_original(
        &mut self,
        copy: Address,
        original: Option<ObjectId>,
        partition: ObjectId,
    ) -> Result<()> {
        let Some(original) = original else {
            return Ok(());
        };
        self.on(copy, (copy.0, original), 'P')?;
        self.on(copy, (PG_CLASS, partition), 'S')
    }

    fn on_columns<'p>(
        &mut self,
        object: Address,
        table: ObjectId,
        positions: impl IntoIterator<Item = &'p usize>,
        kind: char,
    ) -> Result<()> {
        positions
            .into_iter()
            .try_for_each(|at| push(self.out, object, (PG_CLASS, table), at + 1, kind))
    }

    fn on(&mut self, object: Address, needed: Address, kind: char) -> Result<()> {
        push(self.out, object, needed, 0, kind)
    }
}
