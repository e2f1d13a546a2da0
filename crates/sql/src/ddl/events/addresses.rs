//! The objects in a descriptor, named as `pg_identify_object` names them (manual, section 9.27.5).

use crate::catalog::Catalog;
use crate::catalog::descriptor::*;
use crate::catalog::lesser::{Definition, Lesser};
use crate::catalog::routines::{Routine, Trigger};
use crate::catalog::row_types::{DERIVED_ID_STEP, row_type_oid};
use crate::catalog::rules::Rule;
use crate::catalog::{table_index_names, temporary};
use crate::ddl::quote_ident;
use crate::pg_catalog::attributes::default_oid;
use crate::pg_catalog::collations::PG_COLLATION;
use crate::pg_catalog::extensions::PG_EXTENSION;
use crate::pg_catalog::policies::PG_POLICY;
use crate::pg_catalog::relations::{
    PG_ATTRDEF, PG_CLASS, PG_CONSTRAINT, PG_NAMESPACE, PG_TYPE, schema_name,
};
use crate::pg_catalog::routines::{PG_PROC, PG_TRIGGER};
use crate::pg_catalog::rules::{PG_REWRITE, rule_oid};
use std::fmt::Debug;

const PG_PUBLICATION: u32 = 6104;

/// The first words of the names that SQL itself has for types. Those stand without a schema.
const STANDARD_TYPES: &str = "bigint bit boolean character double integer interval json numeric real smallint time timestamp";

/// The catalog that lists an object, its object id, and the number of a column.
pub(super) type Key = (u32, ObjectId, i32);

#[derive(Clone, Default)]
pub(super) struct Address {
    pub key: Key,
    pub kind: &'static str,
    pub schema: Option<String>,
    /// Only where this and the schema tell it from all others of its kind.
    pub name: Option<String>,
    pub identity: String,
    pub path: Vec<String>,
    pub arguments: Vec<String>,
    /// The object that it is a part of and goes with.
    pub whole: Option<ObjectId>,
    pub comment: Option<String>,
    /// Of one that has no descriptor to itself: differs if it was changed.
    pub state: String,
}

impl Address {
    pub fn oid(&self) -> ObjectId {
        self.key.1
    }

    /// One that is in no schema.
    fn plain(class: u32, oid: ObjectId, kind: &'static str, name: &str) -> Address {
        Address {
            key: (class, oid, 0),
            kind,
            name: Some(name.into()),
            identity: quote_ident(name),
            path: vec![name.into()],
            ..Address::default()
        }
    }

    fn within(mut self, catalog: &Catalog, schema: ObjectId) -> Address {
        let name = match catalog.is_temporary_schema(schema) {
            true => temporary::ALIAS.to_string(),
            false => schema_name(catalog, schema).to_string(),
        };
        self.identity = format!("{}.{}", quote_ident(&name), self.identity);
        self.path.insert(0, name.clone());
        self.schema = Some(name);
        self
    }

    /// `name on schema.table`
    fn part(&self, class: u32, oid: ObjectId, kind: &'static str, name: &str) -> Address {
        Address {
            key: (class, oid, 0),
            kind,
            schema: self.schema.clone(),
            identity: format!("{} on {}", quote_ident(name), self.identity),
            path: [&self.path[..], &[name.to_string()]].concat(),
            whole: Some(self.oid()),
            ..Address::default()
        }
    }

    fn column(&self, position: usize, name: &str) -> Address {
        let kind = match self.kind {
            "table" => "table column",
            "foreign table" => "foreign table column",
            "view" => "view column",
            _ => "materialized view column",
        };
        Address {
            key: (PG_CLASS, self.oid(), position as i32 + 1),
            identity: format!("{}.{}", self.identity, quote_ident(name)),
            ..self.part(PG_CLASS, 0, kind, name)
        }
    }

    /// That of the default of this column.
    fn of_default(&self, position: usize) -> Address {
        Address {
            key: (PG_ATTRDEF, default_oid(self.oid(), position), 0),
            kind: "default value",
            identity: format!("for {}", self.identity),
            ..self.clone()
        }
    }

    fn commented(self, comment: Option<&String>) -> Address {
        let comment = comment.cloned();
        Address { comment, ..self }
    }

    fn in_state(self, state: &impl Debug) -> Address {
        let state = format!("{state:?}");
        Address { state, ..self }
    }

    fn part_of(self, whole: Option<ObjectId>) -> Address {
        Address { whole, ..self }
    }
}

/// The object itself comes before its parts.
pub(super) fn addresses(catalog: &Catalog, oid: ObjectId) -> Vec<Address> {
    let Some((descriptor, object)) = catalog.descriptor(oid).zip(catalog.object(oid)) else {
        return Vec::new();
    };
    let own = |class: u32| {
        let own = Address::plain(class, oid, object.noun, object.name);
        match object.schema {
            Some(schema) => own.within(catalog, schema),
            None => own,
        }
    };
    match &descriptor {
        Descriptor::Table(table) => of_table(catalog, table, own(PG_CLASS)),
        Descriptor::View(view) => {
            let own = own(PG_CLASS).commented(view.comment.as_ref());
            let mut all = with_row_type(&own);
            all.push(own.part(PG_REWRITE, rule_oid(oid), "rule", "_RETURN"));
            for (at, (name, _)) in view.columns.iter().enumerate() {
                all.push(
                    own.column(at, name)
                        .commented(view.column_comments.get(&at)),
                );
            }
            for (at, column) in view.columns_with_defaults() {
                all.push(own.column(at, &column.name).of_default(at));
            }
            all.extend(reactions(&own, &view.triggers, &view.rules));
            all
        }
        Descriptor::Sequence(sequence) => {
            let own = own(PG_CLASS).commented(sequence.comment.as_ref());
            vec![own.part_of(sequence.owned_by.map(|(table, _)| table))]
        }
        Descriptor::Type(named) => {
            let mut own = own(PG_TYPE).commented(named.comment.as_ref());
            own.path = vec![own.identity.clone()];
            let mut all = vec![own.clone(), array_of(&own, named.type_oids().1)];
            for domain in named.domain.iter() {
                all.extend(domain.checks.iter().map(|check| Address {
                    path: own.path.clone(),
                    arguments: vec![check.name.clone()],
                    comment: domain.check_comments.get(&check.oid).cloned(),
                    ..own.part(PG_CONSTRAINT, check.oid, "domain constraint", &check.name)
                }));
            }
            all
        }
        Descriptor::Routine(routine) => vec![of_routine(catalog, routine, own(PG_PROC))],
        Descriptor::Schema(schema) => vec![own(PG_NAMESPACE).commented(schema.comment.as_ref())],
        Descriptor::Database(database) => of_database(catalog, database),
        Descriptor::Role(_) => Vec::new(),
    }
}

/// An object that users made in a database.
pub(super) fn find(catalog: &Catalog, database: ObjectId, key: Key) -> Option<Address> {
    let oid = key.1;
    let table = (catalog.table_of_index(oid)).or_else(|| catalog.table_of_constraint(oid));
    // Triggers, rules and defaults are found only by looking through their relations.
    let near = [oid, table.map_or(database, |it| it.oid)];
    let tables = catalog.tables(database).map(|it| it.oid);
    let views = catalog.views(database).map(|it| it.oid);
    let types = catalog.named_types(database).map(|it| it.oid);
    let all = near.into_iter().chain(tables).chain(views).chain(types);
    all.flat_map(|it| addresses(catalog, it))
        .find(|it| it.key == key)
}

/// The kind, schema, name and identity of such an object; none of them if there is no such.
pub(crate) fn identify(
    catalog: &Catalog,
    database: ObjectId,
    key: (u32, ObjectId, i32),
) -> [Option<String>; 4] {
    find(catalog, database, key).map_or_else(Default::default, |it| {
        // A column has the name of its relation.
        let name = it
            .name
            .or_else(|| it.path.get(1).filter(|_| key.2 > 0).cloned());
        let [schema, name] = [it.schema, name].map(|it| it.as_deref().map(quote_ident));
        [Some(it.kind.to_string()), schema, name, Some(it.identity)]
    })
}

fn of_table(catalog: &Catalog, table: &Table, own: Address) -> Vec<Address> {
    let parent = table.partition.as_ref().map(|it| it.parent);
    let own = own.commented(table.comment.as_ref()).part_of(parent);
    let mut all = with_row_type(&own);
    if table.materialized.is_some() {
        all.push(own.part(PG_REWRITE, rule_oid(table.oid), "rule", "_RETURN"));
    }
    for (at, column) in table.shown_columns() {
        let shown = own.column(at, &column.name);
        if column.identity.is_none() && (column.default.is_some() || column.generated.is_some()) {
            all.push(shown.of_default(at));
        }
        all.push(shown.commented(column.comment.as_ref()));
    }
    let primary = table.primary_key.iter();
    let indexes = table.indexes.iter();
    let constraints = (primary.map(|it| (it.constraint_oid, &it.name)))
        .chain(indexes.filter_map(|it| Some((it.constraint_oid?, &it.name))))
        .chain(table.checks.iter().map(|it| (it.oid, &it.name)))
        .chain(table.foreign_keys.iter().map(|it| (it.oid, &it.name)));
    for (oid, name) in constraints {
        let constraint = own.part(PG_CONSTRAINT, oid, "table constraint", name);
        all.push(constraint.commented(table.part_comments.get(&oid)));
    }
    for (name, oid) in table_index_names(table) {
        let index = table.indexes.iter().find(|it| it.oid == oid);
        let comment = index.and_then(|it| it.comment.as_ref());
        let index = Address::plain(PG_CLASS, oid, "index", name).within(catalog, table.schema);
        let index = index.commented(comment.or(table.part_comments.get(&oid)));
        all.push(index.part_of(Some(table.oid)));
    }
    all.extend(reactions(&own, &table.triggers, &table.rules));
    all.extend(table.row_security.policies.iter().map(|it| {
        let policy = own.part(PG_POLICY, it.oid, "policy", &it.name);
        policy.commented(it.comment.as_ref()).in_state(it)
    }));
    all
}

/// A relation, its row type, and the array of that.
fn with_row_type(relation: &Address) -> Vec<Address> {
    let oid = row_type_oid(relation.oid());
    let row = Address {
        key: (PG_TYPE, oid, 0),
        kind: "type",
        path: vec![relation.identity.clone()],
        whole: Some(relation.oid()),
        comment: None,
        ..relation.clone()
    };
    let array = array_of(&row, oid + DERIVED_ID_STEP).part_of(row.whole);
    vec![relation.clone(), row, array]
}

fn array_of(element: &Address, oid: ObjectId) -> Address {
    let identity = format!("{}[]", element.identity);
    Address {
        key: (PG_TYPE, oid, 0),
        name: element.name.as_ref().map(|it| format!("_{it}")),
        path: vec![identity.clone()],
        identity,
        whole: Some(element.oid()),
        comment: None,
        ..element.clone()
    }
}

fn reactions(relation: &Address, triggers: &[Trigger], rules: &[Rule]) -> Vec<Address> {
    let triggers = triggers.iter().map(|it| {
        let trigger = relation.part(PG_TRIGGER, it.oid, "trigger", &it.name);
        trigger.commented(it.comment.as_ref()).in_state(it)
    });
    let rules = rules.iter().map(|it| {
        let rule = relation.part(PG_REWRITE, it.oid, "rule", &it.name);
        rule.commented(it.comment.as_ref()).in_state(it)
    });
    triggers.chain(rules).collect()
}

fn of_routine(catalog: &Catalog, routine: &Routine, own: Address) -> Address {
    let types = routine.inputs();
    let arguments =
        Vec::from_iter(types.map(|it| type_identity(catalog, routine.database, it.type_oid)));
    Address {
        name: None,
        identity: format!("{}({})", own.identity, arguments.join(",")),
        arguments,
        ..own.commented(routine.comment.as_ref())
    }
}

fn of_database(catalog: &Catalog, database: &Database) -> Vec<Address> {
    let extensions = database.extensions.installed.iter().map(|it| {
        let own = Address::plain(PG_EXTENSION, it.oid, "extension", &it.name);
        own.commented(it.comment.as_ref()).in_state(it)
    });
    let collations = database.collations.iter().map(|it| {
        let own = Address::plain(PG_COLLATION, it.oid, "collation", &it.name);
        let own = own.within(catalog, it.schema).in_state(it);
        Address {
            name: None,
            ..own.commented(it.comment.as_ref())
        }
    });
    let publications = (database.publications.iter())
        .map(|it| Address::plain(PG_PUBLICATION, it.oid, "publication", &it.name).in_state(it));
    let lesser = (database.lesser.iter())
        .filter(|it| it.event_trigger().is_none())
        .map(|it| of_lesser(catalog, database.oid, it));
    (extensions.chain(collations).chain(publications))
        .chain(lesser)
        .collect()
}

fn of_lesser(catalog: &Catalog, database: ObjectId, lesser: &Lesser) -> Address {
    let (class, _) = crate::pg_catalog::lesser::class_of(lesser.kind());
    let own = Address::plain(class, lesser.oid, lesser.kind().noun(), &lesser.name);
    let own = own.commented(lesser.comment.as_ref()).in_state(lesser);
    let named = |oid: u32| type_identity(catalog, database, oid);
    match &lesser.definition {
        Definition::Cast(cast) => {
            let (source, target) = (named(cast.source_type), named(cast.target_type));
            Address {
                name: None,
                identity: format!("({source} AS {target})"),
                path: vec![source],
                arguments: vec![target],
                ..own
            }
        }
        Definition::Wrapper(wrapper) => own.part_of(Some(wrapper.of_extension)),
        Definition::Server(_) => own,
        Definition::UserMapping(mapping) => {
            let (user, server) = (
                catalog.mapped_user(lesser.owner),
                catalog.foreign_name(mapping.server),
            );
            Address {
                name: None,
                identity: format!("{} on server {server}", quote_ident(&user)),
                path: vec![user],
                arguments: vec![server.into()],
                ..own
            }
        }
        Definition::Operator(operator) => {
            let left = operator.left_type.map_or("NONE".into(), named);
            let own = Address {
                name: None,
                identity: format!("{}({left},{})", lesser.name, named(operator.right_type)),
                arguments: lesser.signature().into_iter().map(named).collect(),
                ..own
            };
            own.within(catalog, lesser.schema)
        }
        _ => {
            (own.within(catalog, lesser.schema)).part_of(lesser.statistics().map(|it| it.of_table))
        }
    }
}

fn type_identity(catalog: &Catalog, database: ObjectId, oid: u32) -> String {
    let name = catalog.name_in_signature(database, &[], oid);
    let first = name.split([' ', '[']).next().unwrap_or_default();
    match name.contains('.') || STANDARD_TYPES.split(' ').any(|it| it == first) {
        true => name,
        false => format!("pg_catalog.{name}"),
    }
}
