//! What all objects with an owner have in common, whatever their descriptors are.

use super::{Acl, Authority, Grants, PUBLIC, Privileges};
use crate::catalog::Catalog;
use crate::catalog::descriptor::*;
use crate::catalog::routines::Routine;
use crate::catalog::row_types::DERIVED_ID_STEP;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// Objects of one kind have the same privileges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObjectKind {
    Database,
    Schema,
    /// A table or a view.
    Relation,
    Sequence,
    Type,
    Routine,
    /// Of foreign data. These two are lesser objects, and have no descriptors.
    Wrapper,
    Server,
}

impl ObjectKind {
    /// What ALL stands for. MAINTAIN is not among it: tools take this server for one that has no such privilege.
    pub fn all(self) -> Privileges {
        match self {
            ObjectKind::Database => const { Privileges::of("CTc") },
            ObjectKind::Schema => const { Privileges::of("UC") },
            ObjectKind::Relation => const { Privileges::of("arwdDxt") },
            ObjectKind::Sequence => const { Privileges::of("rwU") },
            ObjectKind::Type | ObjectKind::Wrapper | ObjectKind::Server => Privileges::USAGE,
            ObjectKind::Routine => Privileges::EXECUTE,
        }
    }

    /// What can be granted.
    pub fn possible(self) -> Privileges {
        match self {
            ObjectKind::Relation => self.all() | Privileges::MAINTAIN,
            _ => self.all(),
        }
    }

    /// What holds as long as nothing was granted or revoked.
    pub fn initial_acl(self, owner: ObjectId) -> Acl {
        let public = match self {
            ObjectKind::Database => Privileges::TEMPORARY | Privileges::CONNECT,
            ObjectKind::Type | ObjectKind::Routine => self.all(),
            _ => Privileges::NONE,
        };
        Acl::of(owner, &[(PUBLIC, public), (owner, self.all())])
    }

    pub fn noun(self) -> &'static str {
        match self {
            ObjectKind::Database => "database",
            ObjectKind::Schema => "schema",
            ObjectKind::Relation => "relation",
            ObjectKind::Sequence => "sequence",
            ObjectKind::Type => "type",
            ObjectKind::Routine => "function",
            ObjectKind::Wrapper => "foreign-data wrapper",
            ObjectKind::Server => "foreign server",
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Object<'a> {
    pub oid: ObjectId,
    pub kind: ObjectKind,
    /// What messages call it.
    pub noun: &'static str,
    pub name: &'a str,
    pub owner: ObjectId,
    pub database: ObjectId,
    pub schema: Option<ObjectId>,
    pub grants: &'a Grants,
}

impl Object<'_> {
    pub fn acl(&self) -> Cow<'_, Acl> {
        match &self.grants.acl {
            Some(acl) => Cow::Borrowed(acl),
            None => Cow::Owned(self.kind.initial_acl(self.owner)),
        }
    }

    /// Together with that of a column.
    pub fn acl_with(&self, column: Option<usize>) -> Acl {
        let own = column.and_then(|position| self.grants.columns.get(&position));
        self.acl()
            .0
            .iter()
            .chain(own.iter().flat_map(|acl| &acl.0))
            .copied()
            .collect()
    }

    pub fn denied(&self) -> types::Error {
        super::denied(format!("permission denied for {} {}", self.noun, self.name))
    }
}

/// For each variant of [`Descriptor`]: its type, how the catalog finds it, and its kind, noun, database and schema.
macro_rules! objects {
    ($($variant:ident($type:ty), $find:ident, $kind:ident, |$it:ident| $place:expr;)*) => {
        $(impl $type {
            pub fn object(&self) -> Object<'_> {
                let $it = self;
                let (noun, database, schema) = $place;
                Object {
                    oid: self.oid,
                    kind: ObjectKind::$kind,
                    noun,
                    name: &self.name,
                    owner: self.owner,
                    database,
                    schema,
                    grants: &self.grants,
                }
            }
        })*

        impl Descriptor {
            /// `None`: there are no privileges on it.
            pub fn object(&self) -> Option<Object<'_>> {
                match self {
                    $(Descriptor::$variant(found) => Some(found.object()),)*
                    _ => None,
                }
            }

            pub fn owner_and_grants(&mut self) -> Option<(&mut ObjectId, &mut Grants)> {
                match self {
                    $(Descriptor::$variant(found) => Some((&mut found.owner, &mut found.grants)),)*
                    _ => None,
                }
            }
        }

        impl Catalog {
            pub fn object(&self, oid: ObjectId) -> Option<Object<'_>> {
                $(if let Some(found) = self.$find(oid) {
                    return Some(found.object());
                })*
                None
            }
        }
    };
}

objects! {
    Table(Table), table, Relation, |it| (it.kind(), it.database, Some(it.schema));
    View(View), view, Relation, |it| ("view", it.database, Some(it.schema));
    Sequence(Sequence), sequence, Sequence, |it| ("sequence", it.database, Some(it.schema));
    Type(NamedType), named_type, Type, |it| ("type", it.database, Some(it.schema));
    Routine(Routine), routine, Routine, |it| (it.kind.name(), it.database, Some(it.schema));
    Schema(Schema), schema, Schema, |it| ("schema", it.database, None);
    Database(Database), database, Database, |it| ("database", it.oid, None);
}

impl Catalog {
    /// Of all databases.
    pub fn objects(&self) -> impl Iterator<Item = Object<'_>> {
        self.object_ids().filter_map(|oid| self.object(oid))
    }

    /// Whether the object is within another database than this one. Ids are of the whole cluster and clients can write them,
    /// so what takes one from a client treats such an object as missing.
    pub fn is_elsewhere(&self, oid: ObjectId, database: ObjectId) -> bool {
        self.other_home(oid, database).is_some()
    }

    /// The database of such an object.
    pub fn other_home(&self, oid: ObjectId, database: ObjectId) -> Option<ObjectId> {
        let oid = oid % DERIVED_ID_STEP;
        let home = match (self.object(oid), self.table_of_index(oid)) {
            (Some(object), _) => (object.kind != ObjectKind::Database).then_some(object.database),
            (_, Some(table)) => Some(table.database),
            _ if oid < FIRST_USER_OBJECT_ID => None,
            _ => match self.table_of_constraint(oid) {
                Some(table) => Some(table.database),
                None => (self
                    .databases()
                    .find(|it| it.lesser.iter().any(|own| own.oid == oid)))
                .map(|it| it.oid)
                .or_else(|| Some(self.domain_check(oid)?.0.database)),
            },
        };
        home.filter(|home| database != Authority::SYSTEM.database && *home != database)
    }

    /// Positions and names of the columns of a table or view.
    pub fn column_names(&self, relation: ObjectId) -> Vec<(usize, &str)> {
        match (self.table(relation), self.view(relation)) {
            (Some(table), _) => table
                .live_columns()
                .map(|(at, column)| (at, column.name.as_str()))
                .collect(),
            (_, Some(view)) => view
                .columns
                .iter()
                .map(|(name, _)| name.as_str())
                .enumerate()
                .collect(),
            _ => Vec::new(),
        }
    }
}
