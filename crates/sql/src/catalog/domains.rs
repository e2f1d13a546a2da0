//! Domains: a base type with constraints and a default.
//!
//! No value and no expression has a domain as its type. Its name resolves to the base type, which is also what PostgreSQL tells
//! clients about result columns, so executors, functions and encodings know nothing of domains. What is *declared* with one
//! keeps a [`DomainUse`] beside the base type, from which catalogs show the name and `query::domains` finds the constraints.

use super::Catalog;
use super::descriptor::{Check, Column, NamedType, ObjectId};
use super::row_types::{DERIVED_ID_STEP, relation_of_rows};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use types::SqlType;

/// What a domain adds to its base type.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Domain {
    /// The domain that it is defined over.
    pub over: Option<DomainUse>,
    pub not_null: bool,
    /// SQL text.
    pub default: Option<String>,
    /// Conditions over a column `value`, in the order of their names.
    pub checks: Vec<Check>,
    /// By the object id of the check.
    pub check_comments: BTreeMap<ObjectId, String>,
}

/// A domain, or an array of it, as the declared type of something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DomainUse {
    pub oid: ObjectId,
    pub array: bool,
}

impl DomainUse {
    /// The object id in `pg_type`.
    pub fn type_oid(self) -> ObjectId {
        self.oid + if self.array { 2 * DERIVED_ID_STEP } else { 0 }
    }
}

impl Column {
    /// The object id of the type that it was declared with.
    pub fn type_oid(&self) -> ObjectId {
        self.domain.map_or(self.sql_type.oid(), DomainUse::type_oid)
    }

    /// Whether it was declared with this type or an array of it.
    pub fn is_of(&self, named: &NamedType) -> bool {
        let own = self
            .domain
            .map_or(self.sql_type.without_array().oid(), |used| used.oid);
        !self.dropped && own == named.type_oids().0
    }
}

impl NamedType {
    /// A domain's value as a column of the type that the domain is defined over.
    pub fn value_column(&self) -> Option<Column> {
        Some(Column {
            domain: self.domain.as_ref()?.over,
            ..Column::new("value", self.sql_type.clone())
        })
    }

    /// What it is made of: the live attributes of a composite type, or the value of a domain.
    pub fn parts(&self) -> impl Iterator<Item = Column> {
        let live = self.attributes.iter().filter(|column| !column.dropped);
        live.cloned().chain(self.value_column())
    }
}

impl Catalog {
    /// The domain of a column of a table or view.
    pub fn column_domain(&self, relation: u32, attribute: i16) -> Option<DomainUse> {
        let position = usize::try_from(attribute).ok()?.checked_sub(1)?;
        match self.table(relation) {
            Some(table) => table.columns.get(position)?.domain,
            None => self.view(relation)?.domains.get(&position).copied(),
        }
    }

    /// The SQL text of a column's default, which may be its domain's.
    pub fn default_of<'a>(&'a self, column: &'a Column) -> Option<&'a String> {
        column.default.as_ref().or_else(|| {
            let used = column.domain.filter(|used| !used.array)?;
            self.named_type(used.oid)?.domain.as_ref()?.default.as_ref()
        })
    }

    /// The descriptor of a declared type, or of its elements, if a user made it.
    pub fn type_descriptor(
        &self,
        sql_type: &SqlType,
        domain: Option<DomainUse>,
    ) -> Option<&NamedType> {
        let oid = domain
            .map(|used| used.oid)
            .or_else(|| sql_type.user_type())?;
        self.named_type(oid).map(AsRef::as_ref)
    }

    /// Whether a column holds values of a type, also within arrays, records and domains.
    pub fn holds_type(&self, column: &Column, oid: ObjectId) -> bool {
        if let Some(rows) = relation_of_rows(&column.sql_type).and_then(|it| self.row_type(it)) {
            return rows.field_types().any(|field| field.contains(oid));
        }
        let declared = self.type_descriptor(&column.sql_type, column.domain);
        declared.is_some_and(|own| {
            own.oid == oid || own.parts().any(|part| self.holds_type(&part, oid))
        })
    }

    /// The domain, or array of one, that has this object id in `pg_type`.
    pub fn domain_by_oid(&self, type_oid: ObjectId) -> Option<DomainUse> {
        let element = type_oid.checked_sub(2 * DERIVED_ID_STEP);
        let oid = element.unwrap_or(type_oid);
        self.named_type(oid)?.domain.as_ref()?;
        Some(DomainUse {
            oid,
            array: element.is_some(),
        })
    }

    /// The domain whose check has this object id, and the check.
    pub fn domain_check(&self, oid: ObjectId) -> Option<(&NamedType, &Check)> {
        self.types.values().find_map(|named| {
            let mut checks = named.domain.as_ref()?.checks.iter();
            Some((&**named, checks.find(|check| check.oid == oid)?))
        })
    }
}
