//! The parts of a partitioned table that its partitions have copies of, and when two of them are the same.

use crate::catalog::descriptor::*;
use crate::catalog::routines::Trigger;
use crate::pg_catalog::expression_text;

/// A part of a table's definition.
#[derive(Clone, Copy)]
pub(super) enum Inheritable<'t> {
    PrimaryKey(&'t PrimaryKey),
    Index(&'t Index),
    Check(&'t Check),
    ForeignKey(&'t ForeignKey),
    Trigger(&'t Trigger),
}

/// Keys come first, since a foreign key may refer to them.
pub(super) fn of(table: &Table) -> impl Iterator<Item = Inheritable<'_>> {
    let primary = table.primary_key.iter().map(Inheritable::PrimaryKey);
    let triggers = table.triggers.iter().filter(|it| it.for_each_row);
    primary
        .chain(table.indexes.iter().map(Inheritable::Index))
        .chain(table.checks.iter().map(Inheritable::Check))
        .chain(table.foreign_keys.iter().map(Inheritable::ForeignKey))
        .chain(triggers.map(Inheritable::Trigger))
}

/// The object ids of [`of`].
pub(super) fn all(table: &Table) -> Vec<ObjectId> {
    of(table).map(Inheritable::oid).collect()
}

pub(super) fn find(table: &Table, oid: ObjectId) -> Option<Inheritable<'_>> {
    of(table).find(|it| it.oid() == oid)
}

impl<'t> Inheritable<'t> {
    pub fn oid(self) -> ObjectId {
        self.identity().0
    }

    pub fn is_not_valid(self) -> bool {
        match self {
            Inheritable::Check(it) => it.not_valid,
            Inheritable::ForeignKey(it) => it.not_valid,
            _ => false,
        }
    }

    /// Whether the rows from before it have yet to be indexed or checked.
    pub fn is_unfinished(self) -> bool {
        match self {
            Inheritable::Index(it) => !it.valid || it.becomes_primary,
            Inheritable::Check(it) => it.not_valid && !it.not_enforced,
            Inheritable::ForeignKey(it) => it.not_valid && !it.not_enforced,
            Inheritable::PrimaryKey(_) | Inheritable::Trigger(_) => false,
        }
    }

    pub fn name(self) -> &'t str {
        self.identity().1
    }

    fn identity(self) -> (ObjectId, &'t str) {
        match self {
            Inheritable::PrimaryKey(it) => (it.oid, &it.name),
            Inheritable::Index(it) => (it.oid, &it.name),
            Inheritable::Check(it) => (it.oid, &it.name),
            Inheritable::ForeignKey(it) => (it.oid, &it.name),
            Inheritable::Trigger(it) => (it.oid, &it.name),
        }
    }

    /// Whether `own`, of `partition`, can serve as the copy of this part of `parent`.
    pub fn is_served_by(self, parent: &Table, own: Inheritable<'_>, partition: &Table) -> bool {
        let here = |positions: &[usize]| partition.positions_of(parent, positions);
        let same_text = |wanted: &str, own: &str| {
            expression_text::shown(wanted, Some(parent))
                == expression_text::shown(own, Some(partition))
        };
        match (self, own) {
            (Inheritable::PrimaryKey(wanted), Inheritable::PrimaryKey(own)) => {
                here(&wanted.columns) == own.columns
            }
            (Inheritable::Index(wanted), Inheritable::PrimaryKey(own)) => {
                let columns = crate::ddl::constraints::index_positions(wanted);
                wanted.unique
                    && wanted.predicate.is_none()
                    && columns.is_some_and(|it| here(&it) == own.columns)
            }
            (Inheritable::Index(wanted), Inheritable::Index(own)) => {
                let same_key =
                    |(wanted, own): (&IndexColumn, &IndexColumn)| match (&wanted.key, &own.key) {
                        (IndexKey::Column(wanted), IndexKey::Column(own)) => {
                            here(&[*wanted]) == [*own]
                        }
                        (IndexKey::Expression(wanted, _), IndexKey::Expression(own, _)) => {
                            same_text(wanted, own)
                        }
                        _ => false,
                    };
                let traits = |it: &Index| {
                    (
                        it.unique,
                        it.nulls_not_distinct,
                        it.deferred_unique,
                        it.tuning.is_primary,
                        it.columns.len(),
                        it.predicate.is_some(),
                    )
                };
                own.valid
                    && !(own.becomes_primary || wanted.becomes_primary)
                    && traits(wanted) == traits(own)
                    && (&wanted.method, &wanted.tuning.classes)
                        == (&own.method, &own.tuning.classes)
                    && (wanted.constraint_oid.is_none() || own.constraint_oid.is_some())
                    && wanted.exclusion() == own.exclusion()
                    && here(&wanted.include) == own.include
                    && wanted.columns.iter().zip(&own.columns).all(same_key)
                    && wanted
                        .predicate
                        .iter()
                        .zip(&own.predicate)
                        .all(|(wanted, own)| same_text(wanted, own))
            }
            (Inheritable::Check(wanted), Inheritable::Check(own)) => {
                wanted.name == own.name && same_text(&wanted.expression, &own.expression)
            }
            (Inheritable::ForeignKey(wanted), Inheritable::ForeignKey(own)) => {
                *own == ForeignKey {
                    oid: own.oid,
                    name: own.name.clone(),
                    columns: here(&wanted.columns),
                    not_valid: own.not_valid,
                    ..wanted.clone()
                }
            }
            _ => false,
        }
    }
}
