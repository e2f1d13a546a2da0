//! Which definitions may outdate a session's plans.
//!
//! A statement names only roles, databases, what is in its own database, and the temporary relations of its own session. So the
//! catalog falls into *parts*: one for the cluster, one for each database, and one for the relations of each temporary schema. Each
//! change gives its part a number that no picture in this process has had, also in a transaction's copy that is rolled back.
//! **Two pictures with the same [`Edition`] have the same descriptors in the session's three parts**, so a plan of one holds for the other.
//!
//! With another edition, what a plan has read decides ([`super::reads`]).

use super::Catalog;
use super::descriptor::{Descriptor, ObjectId};
use super::row_types::DERIVED_ID_STEP;
use super::temporary::{is_temporary, own_schema};
use crate::access::{Object, ObjectKind};
use imbl::OrdMap;
use std::sync::atomic::{AtomicU64, Ordering};

/// The part of roles and databases. Others go by the id of their database or schema.
const CLUSTER: ObjectId = 0;

/// Its numbers are only compared for equality, so simulations that share it stay deterministic.
static NEXT_CHANGE: AtomicU64 = AtomicU64::new(1);

/// The state of all that a session's statements can name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Edition([u64; 3]);

/// The number of each part's last change.
pub(super) type LastChanges = OrdMap<ObjectId, u64>;

impl Catalog {
    /// For a session in this database, with this path.
    pub fn edition(&self, database: ObjectId, search_path: &[String]) -> Edition {
        let parts = [Some(CLUSTER), Some(database), own_schema(search_path)];
        Edition(parts.map(|part| {
            part.and_then(|it| self.last_changes.get(&it).copied())
                .unwrap_or(0)
        }))
    }

    /// Before the descriptor is added.
    pub(super) fn note_put(&mut self, descriptor: &Descriptor) {
        self.note_change(descriptor.object().map_or(CLUSTER, |it| self.part_of(&it)));
    }

    /// Before the object is removed.
    pub(super) fn note_removal(&mut self, oid: ObjectId) {
        let part = self.object(oid).map(|it| self.part_of(&it));
        if let Some(part) = part.or(self.role(oid).map(|_| CLUSTER)) {
            self.note_change(part);
            // Nothing can be named in a database or schema that is gone.
            self.last_changes.remove(&oid);
        }
    }

    fn note_change(&mut self, part: ObjectId) {
        self.last_change = NEXT_CHANGE.fetch_add(1, Ordering::Relaxed);
        self.last_changes.insert(part, self.last_change);
    }

    fn part_of(&self, object: &Object<'_>) -> ObjectId {
        match (object.kind, object.schema) {
            (ObjectKind::Schema, _) if is_temporary(object.name) => object.oid,
            (ObjectKind::Relation | ObjectKind::Sequence, Some(schema))
                if self.is_temporary_schema(schema) && !self.lends_row_type(object) =>
            {
                schema
            }
            (ObjectKind::Database, _) => CLUSTER,
            // Its removal may come before those of its objects.
            _ if self.database(object.database).is_none() => CLUSTER,
            _ => object.database,
        }
    }

    /// Whether other sessions may meet the relation's row type in an object that they can name.
    fn lends_row_type(&self, relation: &Object<'_>) -> bool {
        let mut of_routines = self.routines(relation.database).flat_map(|routine| {
            let parameters = routine.parameters.iter().map(|it| it.type_oid);
            let state = routine.aggregate.as_ref().map(|it| it.state);
            parameters.chain([routine.returns]).chain(state)
        });
        self.may_be_column_type(relation.oid)
            || self.is_view_column_type(relation.oid)
            || of_routines.any(|it| it % DERIVED_ID_STEP == relation.oid)
    }
}
