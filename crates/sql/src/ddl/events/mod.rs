//! What event triggers are told of a definition.
//!
//! No definition reports what it does. Its [`Subject`] is read from its syntax, and its [`Effects`] from the descriptors that it
//! has written, as they were and as they are. So nothing is spent on this where no event trigger is.

mod addresses;
mod descriptions;
mod subject;

pub(crate) use addresses::identify;
pub(crate) use descriptions::describe;
pub(crate) use subject::Subject;

use crate::catalog::descriptor::{ObjectId, PG_CATALOG_OID, Table};
use crate::catalog::routines::Routine;
use crate::catalog::{Catalog, Relation, temporary};
use crate::pg_catalog::relations::PG_CLASS;
use crate::pg_catalog::value::{array, optional_text, text};
use crate::query::names::object_name;
use crate::routines::built_in::{self, Returns};
use addresses::{Address, Key, addresses};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use types::{Datum, Row, SqlType};

pub(crate) const COMMANDS: &str = "pg_event_trigger_ddl_commands";
pub(crate) const DROPPED: &str = "pg_event_trigger_dropped_objects";
pub(crate) const REWRITTEN: &str = "pg_event_trigger_table_rewrite_oid";
const REASON: &str = "pg_event_trigger_table_rewrite_reason";

/// The bits of a rewrite's reason, as PostgreSQL has them.
const FOR_PERSISTENCE: i32 = 1;
const FOR_DEFAULT: i32 = 2;
const FOR_COLUMN: i32 = 4;

/// The functions by which an event trigger asks, with PostgreSQL's object ids.
pub(crate) static ROUTINES: LazyLock<[Arc<Routine>; 4]> = LazyLock::new(|| {
    use SqlType::{Bool, Int4, Oid, Text};
    let rows = |own: &[built_in::Column]| {
        let key = [("classid", Oid), ("objid", Oid), ("objsubid", Int4)];
        Returns::Rows([&key[..], own].concat())
    };
    let commands = rows(&[
        ("command_tag", Text),
        ("object_type", Text),
        ("schema_name", Text),
        ("object_identity", Text),
        ("in_extension", Bool),
        ("command", Text),
    ]);
    let dropped = rows(&[
        ("original", Bool),
        ("normal", Bool),
        ("is_temporary", Bool),
        ("object_type", Text),
        ("schema_name", Text),
        ("object_name", Text),
        ("object_identity", Text),
        ("address_names", SqlType::array_of(Text)),
        ("address_args", SqlType::array_of(Text)),
    ]);
    [
        (4568, COMMANDS, commands),
        (3566, DROPPED, dropped),
        (4566, REWRITTEN, Returns::Value(Oid)),
        (4567, REASON, Returns::Value(Int4)),
    ]
    .map(|(oid, name, returns)| {
        Arc::new(Routine {
            schema: PG_CATALOG_OID,
            body: name.into(),
            volatility: types::routine::Volatility::Stable,
            ..built_in::routine(oid, name, Vec::new(), returns)
        })
    })
});

/// A definition's pictures of the catalog, and the descriptors that it has written or removed.
pub(crate) struct Change {
    pub before: Arc<Catalog>,
    pub after: Arc<Catalog>,
    pub objects: BTreeSet<ObjectId>,
}

#[derive(Default)]
pub(crate) struct Effects {
    /// The rows of [`COMMANDS`] and of [`DROPPED`].
    pub commands: Vec<Row>,
    pub dropped: Vec<Row>,
    /// Tables, each with the reason.
    pub rewritten: Vec<(ObjectId, i32)>,
}

/// The objects in the descriptors of a [`Change`].
struct Comparison<'a> {
    subject: &'a Subject,
    old: Vec<Address>,
    new: Vec<Address>,
    /// Places in `old`.
    places: BTreeMap<Key, usize>,
}

impl Effects {
    /// `path`: the search path that the definition ran with.
    pub fn of(subject: &Subject, change: &Change, database: ObjectId, path: &[String]) -> Effects {
        let Change { before, after, .. } = change;
        let relations = Vec::from_iter(subject.names.iter().filter_map(|name| {
            let mut parts = object_name(name);
            let (name, schema) = (parts.pop()?, parts.pop());
            before.resolve(database, path, schema.as_deref(), &name)
        }));
        let mut objects = change.objects.clone();
        objects.extend(relations.iter().map(|it| match it {
            Relation::Index(table, _) => table.oid,
            other => other.oid(),
        }));
        let all_in = |catalog: &Catalog| -> Vec<Address> {
            let all = objects.iter().flat_map(|oid| addresses(catalog, *oid));
            all.collect()
        };
        let (old, new) = (all_in(before), all_in(after));
        let comparison = Comparison {
            subject,
            places: old.iter().map(|it| it.key).zip(0..).collect(),
            old,
            new,
        };
        let named = Vec::from_iter(relations.iter().map(Relation::oid));
        let rewritten = objects.iter().filter(|_| subject.verb() == "ALTER");
        Effects {
            commands: comparison.commands(named.first().copied(), after),
            dropped: comparison.dropped(&named),
            rewritten: rewritten
                .map(|oid| (*oid, reason(before.table(*oid), after.table(*oid))))
                .filter(|(_, reason)| *reason != 0)
                .collect(),
        }
    }
}

impl Comparison<'_> {
    fn was(&self, now: &Address) -> Option<&Address> {
        self.places.get(&now.key).map(|at| &self.old[*at])
    }

    fn made(&self) -> impl Iterator<Item = &Address> {
        self.new.iter().filter(|it| self.was(it).is_none())
    }

    /// `relation`: the one that the statement names to change it.
    fn commands(&self, relation: Option<ObjectId>, after: &Catalog) -> Vec<Row> {
        let tag = self.subject.tag.as_str();
        if let Some(kind) = &self.subject.granted {
            let mut row = vec![Datum::Null; 9];
            (row[3], row[4], row[7]) = (text(tag), text(kind), Datum::Bool(false));
            return vec![row];
        }
        if tag == "IMPORT FOREIGN SCHEMA" {
            let tables = self.made().filter(|it| it.kind == "foreign table");
            return tables
                .map(|it| command("CREATE FOREIGN TABLE", it))
                .collect();
        }
        let Some(main) = self.main_object(relation) else {
            return Vec::new();
        };
        // What PostgreSQL makes by commands of their own.
        let made = |kind: &'static str| {
            let is_own = move |it: &&Address| it.kind == kind && it.whole == Some(main.oid());
            self.made().filter(is_own)
        };
        let mut all = Vec::from_iter(made("sequence").map(|it| command("CREATE SEQUENCE", it)));
        all.push(command(tag, main));
        if tag == "CREATE TABLE" {
            all.extend(made("index").map(|it| command("CREATE INDEX", it)));
            let table = after.table(main.oid());
            if table.is_some_and(|it| !it.foreign_keys.is_empty()) {
                all.push(command("ALTER TABLE", main));
            }
        }
        all.extend(made("sequence").map(|it| command("ALTER SEQUENCE", it)));
        if tag == "CREATE SCHEMA" {
            let elements = self.made();
            let elements = elements.filter(|it| it.key.0 == PG_CLASS && it.key.2 == 0);
            all.extend(
                elements.map(|it| command(&format!("CREATE {}", it.kind.to_uppercase()), it)),
            );
        }
        all
    }

    fn main_object(&self, relation: Option<ObjectId>) -> Option<&Address> {
        let differing = |differs: fn(&Address, &Address) -> bool| {
            let all = self.new.iter();
            all.filter(move |it| self.was(it).is_some_and(|was| differs(was, it)))
        };
        let fits = |it: &&Address| self.subject.is_about(it.kind);
        match (self.subject.verb(), relation) {
            ("DROP", _) => None,
            ("COMMENT", _) => differing(|was, now| was.comment != now.comment).next(),
            (_, Some(oid)) => {
                let is_part = |it: &&Address| {
                    it.whole == Some(oid) && (it.key.2 > 0 || it.kind == "table constraint")
                };
                let renamed = differing(|was, now| was.path.last() != now.path.last());
                let own = self.new.iter().filter(|it| it.key == (PG_CLASS, oid, 0));
                renamed.filter(is_part).chain(own).next()
            }
            // That of a partitioned table is made before its copies.
            _ => (self.made().filter(fits).min_by_key(|it| it.oid()))
                .or_else(|| differing(|was, now| was.state != now.state).find(fits))
                .or_else(|| {
                    let has_descriptor = |it: &&Address| it.whole.is_none() && it.state.is_empty();
                    self.new.iter().filter(has_descriptor).find(fits)
                }),
        }
    }

    /// `relations`: those that the statement names.
    fn dropped(&self, relations: &[ObjectId]) -> Vec<Row> {
        let left = BTreeSet::from_iter(self.new.iter().map(|it| it.key));
        let gone = Vec::from_iter(self.old.iter().filter(|it| !left.contains(&it.key)));
        let wholes = BTreeSet::from_iter(gone.iter().filter(|it| it.key.2 == 0).map(|it| it.oid()));
        let goes_along = |it: &Address| it.whole.is_some_and(|whole| wholes.contains(&whole));
        // Of what ALTER takes from an object, the largest kind is what it was asked for.
        let taken = [
            "table column",
            "table constraint",
            "default value",
            "domain constraint",
        ];
        let taken = (taken.into_iter()).find(|kind| gone.iter().any(|it| it.kind == *kind));
        let names = Vec::from_iter(
            self.subject
                .names
                .iter()
                .filter_map(|it| object_name(it).pop()),
        );
        let is_original = |it: &Address| match self.subject.verb() {
            "ALTER" => Some(it.kind) == taken && !goes_along(it),
            _ if self.subject.tag == "DROP OWNED" => !goes_along(it),
            _ if !self.subject.is_about(it.kind) => false,
            _ if it.key.0 == PG_CLASS => relations.contains(&it.oid()),
            _ => {
                let name = it.name.as_ref().or(it.path.last());
                !goes_along(it) && (names.is_empty() || name.is_some_and(|it| names.contains(it)))
            }
        };
        let is_altered = |it: &Address| {
            self.subject.verb() == "ALTER" && it.whole.is_some_and(|it| relations.contains(&it))
        };
        let listed = gone.iter().filter(|it| it.key.2 == 0 || !goes_along(it));
        let mut listed = Vec::from_iter(listed.map(|it| (*it, is_original(it))));
        listed.sort_by_key(|(_, is_original)| !is_original);
        let texts = |all: &[String]| array(SqlType::Text, all.iter().map(|it| text(it)).collect());
        let row = |(it, is_original): (&Address, bool)| {
            let is_normal = !is_original && !goes_along(it) && !is_altered(it);
            let rest = [
                Datum::Bool(is_original),
                Datum::Bool(is_normal),
                Datum::Bool(it.schema.as_deref() == Some(temporary::ALIAS)),
                text(it.kind),
                optional_text(it.schema.as_deref()),
                optional_text(it.name.as_deref()),
                text(&it.identity),
                texts(&it.path),
                texts(&it.arguments),
            ];
            key_of(it).into_iter().chain(rest).collect()
        };
        listed.into_iter().map(row).collect()
    }
}

fn key_of(object: &Address) -> [Datum; 3] {
    let (class, oid, column) = object.key;
    [Datum::Oid(class), Datum::Oid(oid), Datum::Int4(column)]
}

fn command(tag: &str, object: &Address) -> Row {
    // PostgreSQL's catalogs of these have no schema.
    let has_schema = !matches!(object.kind, "trigger" | "rule" | "policy");
    let rest = [
        text(tag),
        text(object.kind),
        optional_text(object.schema.as_deref().filter(|_| has_schema)),
        text(&object.identity),
        Datum::Bool(false),
        Datum::Null,
    ];
    key_of(object).into_iter().chain(rest).collect()
}

/// Why PostgreSQL would have rewritten a table; 0 if not. Here its rows also move for another key or place.
fn reason(before: Option<&Arc<Table>>, after: Option<&Arc<Table>>) -> i32 {
    let Some((old, new)) = before.zip(after) else {
        return 0;
    };
    let has_moved = old.data_id != new.data_id;
    let has_other_keys = (&old.primary_key, &old.locality, &old.sharding)
        != (&new.primary_key, &new.locality, &new.sharding);
    let mut columns = old.columns.iter().zip(&new.columns);
    let has_other_type = columns.any(|(then, now)| then.sql_type != now.sql_type);
    let has_more = new.columns.len() > old.columns.len() && old.locality == new.locality;
    let is_converted = has_other_type || !has_more && !has_other_keys;
    (i32::from(old.unlogged != new.unlogged) * FOR_PERSISTENCE)
        | (i32::from(has_moved && has_more) * FOR_DEFAULT)
        | (i32::from(has_moved && is_converted) * FOR_COLUMN)
}
