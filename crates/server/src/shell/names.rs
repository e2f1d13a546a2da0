//! The names that the database has, for completion. They are read before a prompt, after what may have changed them.

use crate::client::{Row, Status};
use crate::shell::{Shell, ShellError};
use std::collections::BTreeMap;

const RELATIONS: &str = "SELECT c.oid, n.nspname, c.relname, pg_catalog.pg_table_is_visible(c.oid) \
     FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
     WHERE c.relkind IN ('r', 'p', 'v', 'm', 'S', 'f')";
const COLUMNS: &str = "SELECT attrelid::oid, attnum, attname FROM pg_catalog.pg_attribute \
     WHERE attnum > 0 AND NOT attisdropped";
const FOREIGN_KEYS: &str = "SELECT conrelid::oid, conkey, confrelid::oid, confkey \
     FROM pg_catalog.pg_constraint WHERE contype = 'f'";
const OTHERS: &str = "SELECT 'function', n.nspname::text, p.proname::text FROM pg_catalog.pg_proc p \
     JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace WHERE n.nspname <> 'pg_catalog' \
     UNION ALL SELECT 'type', '', typname::text FROM pg_catalog.pg_type \
     WHERE typtype IN ('b', 'd', 'e', 'r', 'm') AND typcategory <> 'A' \
     UNION ALL SELECT 'setting', '', name FROM pg_catalog.pg_settings \
     UNION ALL SELECT 'database', '', datname::text FROM pg_catalog.pg_database";

/// Its views and functions are not in the catalog. Those of this program are taken for the server's.
pub const PHANTOM: &str = "phantom";

#[derive(Debug, Default)]
pub struct Names {
    /// By object id.
    pub relations: BTreeMap<String, Relation>,
    /// Schema and name.
    pub functions: Vec<(String, String)>,
    pub types: Vec<String>,
    pub settings: Vec<String>,
    pub databases: Vec<String>,
}

#[derive(Debug, Default)]
pub struct Relation {
    pub schema: String,
    pub name: String,
    /// It is found without its schema.
    pub is_visible: bool,
    /// By number.
    pub columns: BTreeMap<u16, String>,
    pub foreign_keys: Vec<ForeignKey>,
}

#[derive(Debug)]
pub struct ForeignKey {
    /// The object id of the table that is referred to.
    pub parent: String,
    /// Numbers of a column here and of its counterpart there.
    pub columns: Vec<(u16, u16)>,
}

impl Shell {
    /// Completion works without them, so a failure is no matter.
    pub(super) fn refresh_names(&mut self) {
        let is_free = self.connection.status() == Status::Idle && !self.connection.is_closed();
        if is_free && std::mem::take(&mut self.names_are_stale) {
            let names = self.read_names();
            *self.names.lock() = names.unwrap_or_default();
        }
    }

    fn read_names(&mut self) -> Result<Names, ShellError> {
        let mut names = Names::built_in();
        for [oid, schema, name, is_visible] in self.rows(RELATIONS)?.into_iter().map(fields) {
            let relation = Relation {
                schema,
                name,
                is_visible: is_visible == "t",
                ..Relation::default()
            };
            names.relations.insert(oid, relation);
        }
        for [oid, number, name] in self.rows(COLUMNS)?.into_iter().map(fields) {
            if let Some(relation) = names.relations.get_mut(&oid) {
                relation.columns.insert(number.parse()?, name);
            }
        }
        for [oid, here, parent, there] in self.rows(FOREIGN_KEYS)?.into_iter().map(fields) {
            let columns = numbers(&here).zip(numbers(&there)).collect();
            if let Some(relation) = names.relations.get_mut(&oid) {
                relation.foreign_keys.push(ForeignKey { parent, columns });
            }
        }
        for [kind, schema, name] in self.rows(OTHERS)?.into_iter().map(fields) {
            match kind.as_str() {
                "function" => names.functions.push((schema, name)),
                "type" => names.types.push(name),
                "setting" => names.settings.push(name),
                _ => names.databases.push(name),
            }
        }
        Ok(names)
    }
}

impl Names {
    fn built_in() -> Names {
        let mut names = Names::default();
        for function in sql::reference::functions() {
            if function.extension.is_none() && function.kind != "operator" {
                names
                    .functions
                    .push((function.schema.to_owned(), function.name));
            }
        }
        names.functions.dedup();
        let tables = sql::pg_catalog::virtual_tables();
        for table in tables.iter().filter(|table| table.schema == PHANTOM) {
            let columns = table.columns.iter().map(|it| it.0.to_owned());
            let relation = Relation {
                schema: PHANTOM.to_owned(),
                name: table.name.to_owned(),
                columns: (1..).zip(columns).collect(),
                ..Relation::default()
            };
            names.relations.insert(table.oid.to_string(), relation);
        }
        names
    }

    /// Object id and relation of a name in a statement.
    pub fn find(&self, schema: Option<&str>, name: &str) -> Option<(&String, &Relation)> {
        self.relations.iter().find(|(_, it)| {
            it.name == name && schema.map_or(it.is_visible, |schema| it.schema == schema)
        })
    }
}

/// The first values of a row; NULL is empty.
pub fn fields<const COUNT: usize>(row: Row) -> [String; COUNT] {
    let mut values = row.into_iter();
    std::array::from_fn(|_| values.next().flatten().unwrap_or_default())
}

/// Of `{1,2}`.
fn numbers(array: &str) -> impl Iterator<Item = u16> {
    let elements = array.trim_matches(['{', '}']).split(',');
    elements.filter_map(|number| number.parse().ok())
}
