//! What a plan has read of the catalog, so that it outlives the definitions that do not concern it (decision 71).
//!
//! The planner follows from the statement, the settings and the catalog's answers. While a [`Recording`] lasts, the maps of
//! all catalogs note what its thread asks of them, **also what they do not find**. The plan holds for each picture that gives the
//! same answers. Descriptors are compared by their addresses, which are not used again while the plan keeps its own picture.
//!
//! The rows of system catalogs are kept in the same way (`query::catalog_sections`).
//!
//! A new map of [`Catalog`] has to `note` its reads, and to be compared in `Read::is_same` and, if it goes by ids, in [`Difference::between`].

use super::descriptor::{NamedType, ObjectId, Role};
use super::id_map::IdMap;
use super::lookups::Key;
use super::row_types::relations_within;
use super::{Catalog, table_index_names};
use rustc_hash::FxHashSet;
use std::any::TypeId;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use types::SqlType;

/// The reads of one plan.
#[derive(Default)]
pub struct CatalogReads {
    reads: Box<[Read]>,
    /// The last picture that was compared: twice the number of its last change, and one more if it was the same.
    verdict: AtomicU64,
}

/// Two pictures, prepared for comparing thousands of reads.
pub struct Difference<'a> {
    pictures: [&'a Catalog; 2],
    /// By all other ids, both find the same.
    ids: BTreeSet<ObjectId>,
}

/// Notes the reads of its thread, so it cannot be kept over an await. Those within another one count for that, too.
pub struct Recording {
    outer: Option<FxHashSet<Read>>,
    thread: PhantomData<*const ()>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Read {
    /// Anything that is found by this id.
    Object(ObjectId),
    /// All of the maps that have values of this type.
    All(TypeId),
    /// A name among the relations of a schema.
    Name(ObjectId, String),
    /// All such names.
    Names(ObjectId),
    Listed(Key),
    /// The tables with foreign keys to this one.
    Referencing(ObjectId),
}

thread_local! {
    /// Apart from the set, so that a lookup outside of planning costs one load.
    static IS_RECORDING: Cell<bool> = const { Cell::new(false) };
    static NOTED: RefCell<FxHashSet<Read>> = RefCell::default();
}

impl CatalogReads {
    /// Whether `now` answers them as the picture did that they were `read_in`.
    pub fn are_same(&self, read_in: &Catalog, now: &Catalog) -> bool {
        let verdict = self.verdict.load(Relaxed);
        if verdict / 2 == now.last_change {
            return verdict % 2 == 1;
        }
        let are_same = self.reads.iter().all(|it| it.is_same(read_in, now));
        (self.verdict).store(2 * now.last_change + u64::from(are_same), Relaxed);
        are_same
    }
}

impl<'a> Difference<'a> {
    pub fn between(a: &'a Catalog, b: &'a Catalog) -> Difference<'a> {
        let (pictures, mut ids) = ([a, b], a.unshared(b));
        for id in ids.clone() {
            for table in pictures.iter().filter_map(|it| it.table(id)) {
                ids.extend(table_index_names(table).map(|(_, index)| index));
                ids.extend(table.constraint_oids());
            }
        }
        ids.extend(a.materialized.unshared(&b.materialized));
        ids.extend(a.column_types.symmetric_difference(&b.column_types));
        Difference { pictures, ids }
    }

    /// Whether the pictures may answer one of the reads differently.
    pub fn concerns(&self, reads: &CatalogReads) -> bool {
        reads.reads.iter().any(|read| match read {
            Read::Object(id) => self.ids.contains(id),
            other => !other.is_same(self.pictures[0], self.pictures[1]),
        })
    }
}

impl Recording {
    /// Some things reach a plan without a lookup, and count as read: types and roles, by values and settings; the row types of
    /// `parameters`; and what the `database` keeps, such as the configurations of text search in constants that are folded later.
    pub fn begin<'t>(
        database: ObjectId,
        parameters: impl Iterator<Item = &'t SqlType>,
    ) -> Recording {
        let kinds = [TypeId::of::<Arc<NamedType>>(), TypeId::of::<Arc<Role>>()];
        let objects = parameters.flat_map(relations_within).chain([database]);
        let outer = NOTED.replace(
            objects
                .map(Read::Object)
                .chain(kinds.map(Read::All))
                .collect(),
        );
        Recording {
            outer: IS_RECORDING.replace(true).then_some(outer),
            thread: PhantomData,
        }
    }

    pub fn finish(self) -> CatalogReads {
        CatalogReads {
            reads: NOTED.with_borrow(|it| it.iter().cloned().collect()),
            verdict: AtomicU64::new(0),
        }
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        IS_RECORDING.set(self.outer.is_some());
        match self.outer.take() {
            Some(outer) => NOTED.with_borrow_mut(|it| it.extend(outer)),
            None => drop(NOTED.take()),
        }
    }
}

#[inline]
pub(super) fn note(read: impl FnOnce() -> Read) {
    if IS_RECORDING.get() {
        read().keep();
    }
}

impl Read {
    #[inline(never)]
    fn keep(self) {
        NOTED.with_borrow_mut(|it| it.insert(self));
    }

    fn is_same(&self, a: &Catalog, b: &Catalog) -> bool {
        // Without `..`, so that a new field is not overlooked.
        let Catalog {
            roles,
            databases,
            schemas,
            tables,
            views,
            materialized,
            sequences,
            types,
            routines,
            lookups: _,
            relation_names,
            index_tables,
            constraint_tables,
            referencing,
            // No plan depends on it.
            snapshot_tables: _,
            column_types,
            newest: _,
            last_changes: _,
            last_change: _,
        } = a;
        let same_descriptors = || {
            self.is_same_in(roles, &b.roles)
                && self.is_same_in(databases, &b.databases)
                && self.is_same_in(schemas, &b.schemas)
                && self.is_same_in(tables, &b.tables)
                && self.is_same_in(views, &b.views)
                && self.is_same_in(materialized, &b.materialized)
                && self.is_same_in(sequences, &b.sequences)
                && self.is_same_in(types, &b.types)
                && self.is_same_in(routines, &b.routines)
        };
        match self {
            Read::Object(oid) => {
                same_descriptors()
                    && index_tables.get(oid) == b.index_tables.get(oid)
                    && constraint_tables.get(oid) == b.constraint_tables.get(oid)
                    && column_types.contains(oid) == b.column_types.contains(oid)
            }
            Read::All(_) => same_descriptors(),
            Read::Name(schema, name) => {
                relation_names.get(*schema, name) == b.relation_names.get(*schema, name)
            }
            Read::Names(schema) => a.relation_names(*schema).eq(b.relation_names(*schema)),
            Read::Listed(key) => a.look_up(*key).eq(b.look_up(*key)),
            Read::Referencing(table) => referencing.get(table) == b.referencing.get(table),
        }
    }

    fn is_same_in<T: Clone + 'static>(&self, a: &IdMap<Arc<T>>, b: &IdMap<Arc<T>>) -> bool {
        match self {
            Read::Object(oid) => a.get(oid).map(Arc::as_ptr) == b.get(oid).map(Arc::as_ptr),
            all => *all != Read::All(TypeId::of::<Arc<T>>()) || a.unshared(b).is_empty(),
        }
    }
}
