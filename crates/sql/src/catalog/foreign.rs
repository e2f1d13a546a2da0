//! What the catalog has of foreign data (see `crate::foreign`).
//!
//! Wrappers, servers and user mappings are [`Lesser`] objects without a schema. A foreign table is a table that has a
//! [`ForeignTable`] and never a row of its own.

use super::Catalog;
use super::descriptor::ObjectId;
use super::lesser::{Definition, Lesser, LesserKind};
use crate::access::{Grants, Object, ObjectKind, PUBLIC};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use types::{Error, Result, SqlState};

/// `OPTIONS (name 'value', …)`, in the order in which they were added.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Options(pub Vec<(String, String)>);

/// It comes and goes with its extension.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Wrapper {
    pub of_extension: ObjectId,
    pub grants: Grants,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Server {
    pub wrapper: ObjectId,
    /// These two are only shown.
    pub server_type: Option<String>,
    pub version: Option<String>,
    pub options: Options,
    pub grants: Grants,
}

/// It has no name. Its owner is the role that it is for, or [`PUBLIC`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UserMapping {
    pub server: ObjectId,
    pub options: Options,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ForeignTable {
    pub server: ObjectId,
    pub options: Options,
    /// By position.
    pub column_options: BTreeMap<usize, Options>,
}

impl Options {
    pub fn get(&self, name: &str) -> Option<&str> {
        let found = self.0.iter().find(|(own, _)| own == name);
        found.map(|(_, value)| value.as_str())
    }

    /// `None` if it is missing or no Boolean value.
    pub fn flag(&self, name: &str) -> Option<bool> {
        match self.get(name)?.to_ascii_lowercase().as_str() {
            "true" | "on" => Some(true),
            "false" | "off" => Some(false),
            _ => None,
        }
    }

    /// `None` if it is missing or no integer.
    pub fn integer(&self, name: &str) -> Option<i32> {
        self.get(name)?.trim().parse().ok()
    }
}

impl Lesser {
    pub fn wrapper(&self) -> Option<&Wrapper> {
        match &self.definition {
            Definition::Wrapper(own) => Some(own),
            _ => None,
        }
    }

    pub fn server(&self) -> Option<&Server> {
        match &self.definition {
            Definition::Server(own) => Some(own),
            _ => None,
        }
    }

    pub fn user_mapping(&self) -> Option<&UserMapping> {
        match &self.definition {
            Definition::UserMapping(own) => Some(own),
            _ => None,
        }
    }

    /// `None`: there are no privileges on its kind.
    pub fn object(&self, database: ObjectId) -> Option<Object<'_>> {
        let (kind, grants) = match &self.definition {
            Definition::Wrapper(own) => (ObjectKind::Wrapper, &own.grants),
            Definition::Server(own) => (ObjectKind::Server, &own.grants),
            _ => return None,
        };
        Some(Object {
            oid: self.oid,
            kind,
            noun: kind.noun(),
            name: &self.name,
            owner: self.owner,
            database,
            schema: None,
            grants,
        })
    }

    pub fn grants_mut(&mut self) -> Option<&mut Grants> {
        match &mut self.definition {
            Definition::Wrapper(own) => Some(&mut own.grants),
            Definition::Server(own) => Some(&mut own.grants),
            _ => None,
        }
    }

    /// The new owner takes over the privileges of the old one.
    pub fn change_owner(&mut self, new: ObjectId) {
        let old = std::mem::replace(&mut self.owner, new);
        if let Some(grants) = self.grants_mut() {
            grants.change_owner(old, new);
        }
    }
}

impl Catalog {
    /// A server or a wrapper; 42704 if there is none.
    pub fn foreign_object(
        &self,
        database: ObjectId,
        kind: LesserKind,
        name: &str,
    ) -> Result<Object<'_>> {
        let mut all = self.lesser_objects(database).iter();
        let found = all.find(|it| it.kind() == kind && it.name == name);
        found.and_then(|it| it.object(database)).ok_or_else(|| {
            let message = format!("{} \"{name}\" does not exist", kind.noun());
            Error::new(SqlState::UNDEFINED_OBJECT, message)
        })
    }

    /// That of exactly this role.
    pub fn user_mapping(
        &self,
        database: ObjectId,
        server: ObjectId,
        role: ObjectId,
    ) -> Option<&Lesser> {
        let mut all = self.lesser_objects(database).iter();
        all.find(|it| it.owner == role && it.user_mapping().is_some_and(|it| it.server == server))
    }

    /// The name of the role that a user mapping is for.
    pub fn mapped_user(&self, role: ObjectId) -> String {
        match role {
            PUBLIC => "public".into(),
            role => self.role_text(role),
        }
    }

    /// That of a server or a wrapper.
    pub fn foreign_name(&self, oid: ObjectId) -> &str {
        self.lesser(oid).map_or("", |it| &it.name)
    }
}
