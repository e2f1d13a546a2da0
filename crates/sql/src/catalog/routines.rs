//! Descriptors of routines and triggers, and how names find routines.

use super::Catalog;
use super::descriptor::{FIRST_USER_OBJECT_ID, ObjectId};
use super::lookups::Key;
use super::polymorphic::Polymorphic;
use crate::access::Grants;
use crate::ddl::quote_ident;
use crate::functions::{ArgType, Registry};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::routine::{Event, Mode, RoutineKind, Timing, Volatility};
use types::{Error, Result, SqlState, SqlType};

/// Types that routines may declare and columns may not, by PostgreSQL's object ids.
pub mod pseudo {

    pub const TRIGGER: u32 = 2279;
    pub const EVENT_TRIGGER: u32 = 3838;
    pub const ANY_ELEMENT: u32 = 2283;
    pub const ANY_ARRAY: u32 = 2277;

    pub fn is_polymorphic(oid: u32) -> bool {
        crate::catalog::polymorphic::kind_of(oid).is_some()
    }
}

/// A function, procedure or aggregate. Types are object ids: their modifiers mean nothing here, as in PostgreSQL.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Routine {
    pub oid: ObjectId,
    pub database: ObjectId,
    pub schema: ObjectId,
    pub name: String,
    pub owner: ObjectId,
    #[serde(default)]
    pub grants: Grants,
    pub kind: RoutineKind,
    pub parameters: Vec<Parameter>,
    pub returns: u32,
    pub returns_set: bool,
    pub language: Language,
    pub body: String,
    /// The tables and views that a standard body names.
    pub depends_on: Vec<ObjectId>,
    /// Those of them whose primary key a GROUP BY relies on. Only dumps need them: an earlier release leaves them out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub grouped_by_keys: Vec<ObjectId>,
    pub aggregate: Option<Aggregate>,
    pub volatility: Volatility,
    pub strict: bool,
    pub security_definer: bool,
    /// In force while it runs.
    pub settings: Vec<(String, String)>,
    /// These four are shown, and change no plan.
    pub leakproof: bool,
    pub parallel: Option<char>,
    pub cost: Option<f32>,
    pub rows: Option<f32>,
    pub comment: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Language {
    #[default]
    Plpgsql,
    Sql,
    /// With RETURN or BEGIN ATOMIC in the place of a string.
    StandardSql,
    /// Built in: a function of large objects, of files, of sagas or of replication, or a member of the extension that its body names.
    Internal,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Parameter {
    /// May be empty.
    pub name: String,
    pub mode: Mode,
    pub type_oid: u32,
    /// SQL text.
    pub default: Option<String>,
}

/// What CREATE AGGREGATE has said. Functions are named as in the text of a definition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Aggregate {
    pub transition: String,
    pub finish: Option<String>,
    pub state: u32,
    pub initial: Option<String>,
}

/// Part of the descriptor of its table or view, which has them in the order of their names.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trigger {
    pub oid: ObjectId,
    pub name: String,
    pub function: ObjectId,
    pub arguments: Vec<String>,
    pub timing: Timing,
    pub events: Vec<Event>,
    /// UPDATE OF, as positions.
    pub columns: Vec<usize>,
    pub for_each_row: bool,
    /// SQL text, over the records `old` and `new`.
    pub when: Option<String>,
    pub old_table: Option<String>,
    pub new_table: Option<String>,
    pub is_constraint: bool,
    /// FROM of a constraint trigger, which is dropped with that relation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub referenced_table: Option<ObjectId>,
    /// Of one that is DEFERRABLE: whether it is INITIALLY DEFERRED.
    pub deferred: Option<bool>,
    pub enabled: Enabled,
    pub comment: Option<String>,
}

/// Under which `session_replication_role` a trigger fires or a rule applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Enabled {
    Origin,
    Replica,
    Always,
    Never,
}

impl Enabled {
    /// `is_replica`: the setting is `replica`.
    pub fn holds(self, is_replica: bool) -> bool {
        match self {
            Enabled::Origin => !is_replica,
            Enabled::Replica => is_replica,
            Enabled::Always => true,
            Enabled::Never => false,
        }
    }

    /// As `tgenabled` and `ev_enabled` have it.
    pub fn code(self) -> char {
        match self {
            Enabled::Origin => 'O',
            Enabled::Replica => 'R',
            Enabled::Always => 'A',
            Enabled::Never => 'D',
        }
    }
}

impl Routine {
    /// Whether it is built in, and yet an object of a database.
    pub fn is_member(&self) -> bool {
        self.language == Language::Internal && self.oid >= FIRST_USER_OBJECT_ID
    }

    pub fn inputs(&self) -> impl Iterator<Item = &Parameter> {
        self.parameters.iter().filter(|it| it.mode.is_input())
    }

    pub fn input_types(&self) -> Vec<u32> {
        self.inputs().map(|it| it.type_oid).collect()
    }

    fn has_built_in_signature(&self) -> bool {
        let declared = |argument: &ArgType| match argument {
            ArgType::Exact(own) => Some(own.oid()),
            ArgType::AnyElement => Some(pseudo::ANY_ELEMENT),
            ArgType::AnyArray => Some(pseudo::ANY_ARRAY),
            ArgType::Any => None,
        };
        let own = Vec::from_iter(self.inputs().map(|it| Some(it.type_oid)));
        let mut built_in = Registry::built_in().overloads(&self.name).iter();
        built_in.any(|it| it.arguments.iter().map(declared).eq(own.iter().copied()))
    }

    /// With their places among all parameters.
    pub fn outputs(&self) -> impl Iterator<Item = (usize, &Parameter)> {
        self.parameters
            .iter()
            .enumerate()
            .filter(|(_, it)| it.mode.is_output())
    }

    /// Whether its output parameters are the fields of its value. A function's only one is the value itself.
    pub fn returns_outputs(&self) -> bool {
        self.outputs().count() > usize::from(self.kind != RoutineKind::Procedure)
    }

    /// All that its signature names.
    pub fn types(&self) -> impl Iterator<Item = u32> {
        let state = self.aggregate.iter().map(|it| it.state);
        self.parameters
            .iter()
            .map(|it| it.type_oid)
            .chain([self.returns])
            .chain(state)
    }

    /// Those that name types and routines by their object ids.
    pub fn texts(&self) -> impl Iterator<Item = &String> {
        let body = Some(&self.body)
            .filter(|_| self.aggregate.is_some() || self.language == Language::StandardSql);
        self.parameters
            .iter()
            .flat_map(|it| &it.default)
            .chain(body)
    }

    /// What is unique within its schema.
    pub fn identity(&self) -> String {
        format!("{}\0{:?}", self.name, self.input_types())
    }
}

impl Catalog {
    /// In any database.
    pub fn has_routines(&self) -> bool {
        !self.routines.is_empty()
    }

    pub fn routine(&self, oid: ObjectId) -> Option<&Arc<Routine>> {
        self.routines.get(&oid)
    }

    pub fn routines(&self, database: ObjectId) -> impl Iterator<Item = &Arc<Routine>> {
        self.routines
            .values()
            .filter(move |it| it.database == database)
    }

    /// The overloads of a name along the search path, without those that earlier ones hide.
    pub fn resolve_routines(
        &self,
        database: ObjectId,
        search_path: &[String],
        schema: Option<&str>,
        name: &str,
    ) -> Vec<Arc<Routine>> {
        // Temporary routines are found only by their full names.
        let path = search_path
            .iter()
            .map(String::as_str)
            .filter(|it| schema.is_none() && !it.starts_with("pg_temp"));
        let mut found: Vec<Arc<Routine>> = Vec::new();
        for schema in path
            .chain(schema)
            .filter_map(|it| self.qualifying_schema(database, search_path, it))
        {
            let named = self.look_up(Key::name(schema.oid, name));
            let named = named.filter_map(|it| self.routine(it));
            for routine in named.filter(|it| it.name == name) {
                if found
                    .iter()
                    .all(|it| it.input_types() != routine.input_types())
                {
                    found.push(Arc::clone(routine));
                }
            }
        }
        found
    }

    /// Whether a call without a schema would mean this routine, and neither another one nor a built-in function with its parameters.
    pub fn is_routine_visible(&self, search_path: &[String], routine: &Routine) -> bool {
        let found = self.resolve_routines(routine.database, search_path, None, &routine.name);
        found.iter().any(|it| it.oid == routine.oid)
            && (!routine.has_built_in_signature()
                || self.precedes_system_schema(search_path, routine.schema))
    }

    /// Whether the search path names `pg_catalog`, and this schema before it.
    pub fn precedes_system_schema(&self, search_path: &[String], schema: ObjectId) -> bool {
        let end = search_path.iter().position(|it| it == "pg_catalog");
        let own = self.schema(schema);
        own.is_some_and(|own| search_path[..end.unwrap_or(0)].contains(&own.name))
    }

    /// With its schema if the search path does not find it, and quoted where SQL needs it.
    pub fn routine_name(&self, search_path: &[String], routine: &Routine) -> String {
        let name = quote_ident(&routine.name);
        match self
            .schema(routine.schema)
            .filter(|_| !self.is_routine_visible(search_path, routine))
        {
            Some(schema) => format!("{}.{name}", quote_ident(&schema.name)),
            None => name,
        }
    }

    /// `name(integer,text)`, as `regprocedure` shows it.
    pub fn routine_signature(&self, search_path: &[String], routine: &Routine) -> String {
        let types: Vec<String> = routine
            .inputs()
            .map(|it| self.name_in_signature(routine.database, search_path, it.type_oid))
            .collect();
        format!(
            "{}({})",
            self.routine_name(search_path, routine),
            types.join(",")
        )
    }

    /// The name of a type in a signature, for messages: that of an extension has no schema.
    pub fn declared_name(&self, search_path: &[String], oid: u32) -> String {
        self.name_in_signature(0, search_path, oid)
    }

    /// The same as SQL needs it.
    pub fn name_in_signature(
        &self,
        database: ObjectId,
        search_path: &[String],
        oid: u32,
    ) -> String {
        if let Some((named, is_array)) = self.listed_in(database, oid) {
            return self.type_name(search_path, &named) + if is_array { "[]" } else { "" };
        }
        match SqlType::from_oid(oid) {
            Some(found) => found.bare_name(),
            None => crate::pg_catalog::type_names::shown(oid).unwrap_or_else(|| oid.to_string()),
        }
    }

    /// The type of values for a type in a signature. `call`: what a call has made of the polymorphic ones.
    pub fn declared_type(&self, oid: u32, call: Option<&Polymorphic>) -> Result<SqlType> {
        let found = match oid {
            pseudo::TRIGGER => Some(SqlType::Record),
            pseudo::EVENT_TRIGGER => Some(SqlType::Void),
            _ if pseudo::is_polymorphic(oid) => call.and_then(|call| call.type_for(oid)),
            _ => self.sql_type(oid, -1),
        };
        found.ok_or_else(|| {
            Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!(
                    "could not determine the type for {}",
                    self.declared_name(&[], oid)
                ),
            )
        })
    }

    /// Each with the object id and the name of its table or view.
    pub fn triggers(&self, database: ObjectId) -> impl Iterator<Item = (ObjectId, &str, &Trigger)> {
        let tables = self
            .tables(database)
            .map(|it| (it.oid, &it.name, &it.triggers));
        let views = self
            .views(database)
            .map(|it| (it.oid, &it.name, &it.triggers));
        tables
            .chain(views)
            .flat_map(|(oid, name, all)| all.iter().map(move |it| (oid, name.as_str(), it)))
    }

    /// The constraint triggers whose FROM names a relation that is gone, each after its table. Copies in partitions follow those.
    pub fn orphaned_triggers(&self, database: ObjectId) -> Vec<(ObjectId, ObjectId)> {
        let mut found = Vec::new();
        for table in self.tables_under(super::lookups::Key::ReferringTriggers(database)) {
            for trigger in &table.triggers {
                let is_gone = trigger
                    .referenced_table
                    .is_some_and(|it| self.relation(it).is_none());
                if is_gone && table.original_of(trigger.oid).is_none() {
                    found.push((table.oid, trigger.oid));
                }
            }
        }
        found
    }
}
