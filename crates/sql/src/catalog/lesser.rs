//! Lesser objects: operators, casts, extended statistics, event triggers, configurations and dictionaries of text search, and
//! the wrappers, servers and user mappings of foreign data.
//!
//! A database has few of them, so they have no descriptors: they are one list in that of the database. All are named, owned,
//! commented on and dropped alike, and differ in their [`Definition`].
//!
//! In the texts of definitions they stand with their object ids, as types do ([`crate::query::type_names`]): an operator has
//! such a name in the place of its schema, and a configuration as the text of its literal. A cast has no name to stand with.

use super::Catalog;
use super::descriptor::ObjectId;
use super::event_triggers::EventTrigger;
use super::foreign::{Server, UserMapping, Wrapper};
use super::search::{Dictionary, Mapping};
use crate::ddl::quote_ident;
use crate::query::type_names::kept_id;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use types::CastContext;

pub use syntax::lesser::LesserKind;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Lesser {
    pub oid: ObjectId,
    /// A cast is in `pg_catalog`, has an empty name, and the owner of built-in objects. Other kinds without a schema are there, too.
    pub schema: ObjectId,
    pub name: String,
    pub owner: ObjectId,
    pub comment: Option<String>,
    pub definition: Definition,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Definition {
    Operator(Operator),
    Cast(Cast),
    Statistics(Statistics),
    Configuration { mapping: Mapping },
    Dictionary(Dictionary),
    EventTrigger(EventTrigger),
    Wrapper(Wrapper),
    Server(Server),
    UserMapping(UserMapping),
}

/// Types are object ids, as in the signature of a routine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Operator {
    /// `None`: it stands before its only operand.
    pub left_type: Option<u32>,
    pub right_type: u32,
    pub returns: u32,
    pub backing: Backing,
    /// These are shown, and change no plan. The first two are symbols of operators in its schema.
    pub commutator: Option<String>,
    pub negator: Option<String>,
    pub hashes: bool,
    pub merges: bool,
}

/// The function of an operator.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Backing {
    Own { function: ObjectId },
    BuiltIn(String),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cast {
    pub source_type: u32,
    pub target_type: u32,
    /// `None`: through the text form.
    pub function: Option<ObjectId>,
    pub context: CastContext,
}

/// What CREATE STATISTICS has said. Nothing is computed for it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Statistics {
    pub of_table: ObjectId,
    /// Positions.
    pub columns: BTreeSet<usize>,
    pub expressions: Vec<StatisticsKey>,
    /// Letters of [`STATISTICS_KINDS`].
    pub kinds: BTreeSet<char>,
    /// -1: the default.
    pub target: i32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StatisticsKey {
    /// SQL text.
    pub expression: String,
}

/// With their letters in `pg_statistic_ext`.
pub const STATISTICS_KINDS: [(&str, char); 3] =
    [("ndistinct", 'd'), ("dependencies", 'f'), ("mcv", 'm')];

impl Lesser {
    pub fn kind(&self) -> LesserKind {
        match self.definition {
            Definition::Operator(_) => LesserKind::Operator,
            Definition::Cast(_) => LesserKind::Cast,
            Definition::Statistics(_) => LesserKind::Statistics,
            Definition::Configuration { .. } => LesserKind::Configuration,
            Definition::Dictionary(_) => LesserKind::Dictionary,
            Definition::EventTrigger(_) => LesserKind::EventTrigger,
            Definition::Wrapper(_) => LesserKind::Wrapper,
            Definition::Server(_) => LesserKind::Server,
            Definition::UserMapping(_) => LesserKind::UserMapping,
        }
    }

    pub fn operator(&self) -> Option<&Operator> {
        match &self.definition {
            Definition::Operator(own) => Some(own),
            _ => None,
        }
    }

    pub fn cast(&self) -> Option<&Cast> {
        match &self.definition {
            Definition::Cast(own) => Some(own),
            _ => None,
        }
    }

    pub fn statistics(&self) -> Option<&Statistics> {
        match &self.definition {
            Definition::Statistics(own) => Some(own),
            _ => None,
        }
    }

    /// Those that tell it from others of its name.
    pub fn signature(&self) -> Vec<u32> {
        match &self.definition {
            Definition::Operator(own) => {
                own.left_type.into_iter().chain([own.right_type]).collect()
            }
            Definition::Cast(own) => vec![own.source_type, own.target_type],
            Definition::UserMapping(own) => vec![own.server, self.owner],
            _ => Vec::new(),
        }
    }

    /// Whether the two could not both be there.
    pub fn clashes_with(&self, other: &Lesser) -> bool {
        self.oid != other.oid
            && (self.schema, &self.name, self.kind()) == (other.schema, &other.name, other.kind())
            && self.signature() == other.signature()
    }

    /// The object ids of the types, routines, extensions and lesser objects that it needs.
    pub fn needs(&self) -> Vec<ObjectId> {
        let mut needed = self.signature();
        match &self.definition {
            Definition::Operator(own) => needed.extend(match own.backing {
                Backing::Own { function } => Some(function),
                Backing::BuiltIn(_) => None,
            }),
            Definition::Cast(own) => needed.extend(own.function),
            Definition::Statistics(own) => {
                let parts = own
                    .expressions
                    .iter()
                    .flat_map(|it| it.expression.split('"'));
                needed.extend(parts.filter_map(kept_id));
            }
            Definition::Configuration { mapping } => needed.extend(mapping.values().flatten()),
            Definition::Dictionary(_) => {}
            Definition::EventTrigger(own) => needed.push(own.function),
            Definition::Wrapper(own) => needed.push(own.of_extension),
            Definition::Server(own) => needed.push(own.wrapper),
            Definition::UserMapping(own) => needed = vec![own.server],
        }
        needed.sort_unstable();
        needed.dedup();
        needed
    }
}

impl Catalog {
    pub fn lesser_objects(&self, database: ObjectId) -> &[Lesser] {
        self.database(database).map_or(&[], |found| &found.lesser)
    }

    /// In any database.
    pub fn lesser(&self, oid: ObjectId) -> Option<&Lesser> {
        let mut all = self.databases().flat_map(|database| &database.lesser);
        all.find(|own| own.oid == oid)
    }

    /// Those of a kind and a name, in the order of the search path. Temporary schemas have none.
    pub fn resolve_lesser(
        &self,
        database: ObjectId,
        search_path: &[String],
        kind: LesserKind,
        (schema, name): (Option<&str>, &str),
    ) -> Vec<&Lesser> {
        let place = |own: &Lesser| {
            let within = &self.schema(own.schema)?.name;
            match schema {
                Some(schema) => (schema == within).then_some(0),
                None => search_path.iter().position(|it| it == within),
            }
        };
        let named = self.lesser_objects(database).iter();
        let named = named.filter(|own| own.name == name && own.kind() == kind);
        let mut found = Vec::from_iter(named.filter(|own| place(own).is_some()));
        found.sort_by_key(|own| place(own));
        found
    }

    /// Whether its name without a schema finds it.
    pub fn is_lesser_visible(&self, search_path: &[String], own: &Lesser) -> bool {
        let database = self.schema(own.schema).map_or(0, |it| it.database);
        let named = self.resolve_lesser(database, search_path, own.kind(), (None, &own.name));
        let first = named.iter().find(|it| it.signature() == own.signature());
        first.is_some_and(|first| first.oid == own.oid) && !own.is_hidden_by_built_in()
    }

    /// Its name as SQL, with its schema if the search path does not find it.
    pub fn lesser_name(&self, search_path: &[String], own: &Lesser) -> String {
        let name = match own.kind() {
            LesserKind::Operator => own.name.clone(),
            _ => quote_ident(&own.name),
        };
        match self.schema(own.schema) {
            Some(schema) if !self.is_lesser_visible(search_path, own) => {
                format!("{}.{name}", quote_ident(&schema.name))
            }
            _ => name,
        }
    }

    /// `+(integer,text)`, as `regoperator` shows it.
    pub fn operator_signature(&self, search_path: &[String], own: &Lesser) -> String {
        let database = self.schema(own.schema).map_or(0, |it| it.database);
        let types = own.signature().into_iter();
        let mut types =
            Vec::from_iter(types.map(|it| self.name_in_signature(database, search_path, it)));
        if types.len() == 1 {
            types.insert(0, "NONE".into());
        }
        format!(
            "{}({})",
            self.lesser_name(search_path, own),
            types.join(",")
        )
    }

    /// What messages call it.
    pub fn lesser_described(&self, search_path: &[String], own: &Lesser) -> String {
        let name = match &own.definition {
            Definition::Operator(_) => self.operator_signature(search_path, own),
            Definition::Cast(cast) => format!(
                "from {} to {}",
                self.declared_name(search_path, cast.source_type),
                self.declared_name(search_path, cast.target_type)
            ),
            Definition::UserMapping(mapping) => format!(
                "for {} on server {}",
                self.mapped_user(own.owner),
                self.foreign_name(mapping.server)
            ),
            Definition::Wrapper(_) | Definition::Server(_) => own.name.clone(),
            _ => self.lesser_name(search_path, own),
        };
        format!("{} {name}", own.kind().noun())
    }
}
