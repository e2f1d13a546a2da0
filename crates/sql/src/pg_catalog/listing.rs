//! Which objects a catalog is to list: all, those that a lookup has found, or a [`Section`].
//!
//! A function that takes a [`Listing`] makes each row for one of its relations or routines, or else only if it
//! [has the rest](Listing::has_rest). So **each row is in exactly one section**. For a row's values it may read any object.

use super::definitions::{Definition, definitions};
use super::relations::database;
use crate::catalog::descriptor::{NamedType, ObjectId, Sequence, Table, View};
use crate::catalog::routines::{Routine, Trigger};
use crate::context::StatementContext;
use std::sync::Arc;

/// Those of about a dozen tables. More take longer to make, fewer to put together.
const SECTION_IDS: ObjectId = 128;

/// Objects whose rows are made together.
#[derive(PartialEq, Eq, Hash)]
pub enum Section {
    /// Relations of one kind, or routines, with neighbouring ids.
    Objects(Vec<ObjectId>),
    /// What is built in, and objects of all other kinds.
    Rest,
}

impl Section {
    /// All but the rest.
    pub(super) fn of_objects(ctx: &StatementContext) -> Vec<Section> {
        let (catalog, database) = (&ctx.catalog, database(ctx));
        let kinds: [Vec<ObjectId>; 4] = [
            catalog.tables(database).map(|it| it.oid).collect(),
            catalog.plain_views(database).map(|it| it.oid).collect(),
            catalog.sequences(database).map(|it| it.oid).collect(),
            catalog.routines(database).map(|it| it.oid).collect(),
        ];
        (kinds.iter())
            .flat_map(|ids| ids.chunk_by(|a, b| a / SECTION_IDS == b / SECTION_IDS))
            .map(|ids| Section::Objects(ids.to_vec()))
            .collect()
    }
}

/// Some objects of the statement's database.
#[derive(Clone, Copy)]
pub struct Listing<'a> {
    pub(super) ctx: &'a StatementContext,
    pub(super) scope: Scope<'a>,
}

#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    All,
    /// At least these, which are sorted.
    Found(&'a [ObjectId]),
    Section(&'a Section),
}

impl std::ops::Deref for Listing<'_> {
    type Target = StatementContext;

    fn deref(&self) -> &StatementContext {
        self.ctx
    }
}

impl<'a> Listing<'a> {
    pub fn all(ctx: &'a StatementContext) -> Listing<'a> {
        let scope = Scope::All;
        Listing { ctx, scope }
    }

    /// For rows whose keys do not lead to their objects.
    pub fn without_lookup(&self) -> Listing<'a> {
        match self.scope {
            Scope::Found(_) => Listing::all(self.ctx),
            _ => *self,
        }
    }

    /// False only for a lookup of other objects.
    pub fn wants(&self, id: ObjectId) -> bool {
        !matches!(self.scope, Scope::Found(ids) if ids.binary_search(&id).is_err())
    }

    /// Whether the rows of [`Section::Rest`] are listed.
    pub fn has_rest(&self) -> bool {
        !matches!(self.scope, Scope::Section(Section::Objects(_)))
    }

    /// With materialized views.
    pub fn tables(&self) -> Vec<&'a Arc<Table>> {
        let (catalog, database) = (&self.ctx.catalog, database(self));
        self.among(
            || catalog.tables(database),
            |id| catalog.table(id).filter(|it| it.database == database),
        )
    }

    pub fn plain_tables(&self) -> impl Iterator<Item = &'a Arc<Table>> + use<'a> {
        let tables = self.tables().into_iter();
        tables.filter(|table| table.materialized.is_none())
    }

    /// With the queries of materialized views.
    pub fn views(&self) -> Vec<&'a Arc<View>> {
        let (catalog, database) = (&self.ctx.catalog, database(self));
        self.among(
            || catalog.views(database),
            |id| {
                catalog
                    .stored_query(id)
                    .filter(|it| it.database == database)
            },
        )
    }

    pub fn plain_views(&self) -> Vec<&'a Arc<View>> {
        let (catalog, database) = (&self.ctx.catalog, database(self));
        self.among(
            || catalog.plain_views(database),
            |id| catalog.view(id).filter(|it| it.database == database),
        )
    }

    pub fn sequences(&self) -> Vec<&'a Arc<Sequence>> {
        let (catalog, database) = (&self.ctx.catalog, database(self));
        self.among(
            || catalog.sequences(database),
            |id| catalog.sequence(id).filter(|it| it.database == database),
        )
    }

    pub fn routines(&self) -> Vec<&'a Arc<Routine>> {
        let (catalog, database) = (&self.ctx.catalog, database(self));
        self.among(
            || catalog.routines(database),
            |id| catalog.routine(id).filter(|it| it.database == database),
        )
    }

    /// Each with the id and the name of its relation.
    pub fn triggers(&self) -> impl Iterator<Item = (ObjectId, &'a str, &'a Trigger)> + use<'a> {
        let tables = self
            .tables()
            .into_iter()
            .map(|it| (it.oid, &it.name, &it.triggers));
        let views = self
            .plain_views()
            .into_iter()
            .map(|it| (it.oid, &it.name, &it.triggers));
        (tables.chain(views))
            .flat_map(|(oid, name, all)| all.iter().map(move |it| (oid, name.as_str(), it)))
    }

    pub fn named_types(&self) -> impl Iterator<Item = &'a Arc<NamedType>> {
        let all = self.ctx.catalog.named_types(database(self));
        all.take_while(|_| self.has_rest()).filter(|it| {
            let ids = [it.oid, it.type_oids().0, it.type_oids().1];
            ids.into_iter()
                .chain(it.class_oid())
                .any(|id| self.wants(id))
        })
    }

    /// The catalogs themselves.
    pub fn definitions(&self) -> impl Iterator<Item = &'static Definition> {
        definitions()
            .iter()
            .filter(|it| self.has_rest() && self.wants(it.oid))
    }

    /// To call `all` counts as reading all objects of the kind.
    fn among<T, I: Iterator<Item = T>>(
        &self,
        all: impl FnOnce() -> I,
        by_id: impl Fn(ObjectId) -> Option<T>,
    ) -> Vec<T> {
        let ids = match self.scope {
            Scope::All => return all().collect(),
            Scope::Section(Section::Rest) => return Vec::new(),
            Scope::Section(Section::Objects(ids)) => ids.as_slice(),
            Scope::Found(ids) => ids,
        };
        ids.iter().copied().filter_map(by_id).collect()
    }
}
