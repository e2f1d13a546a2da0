//! From what a routine declares to its program and the types of its variables.

use crate::catalog::descriptor::ObjectId;
use crate::catalog::domains::DomainUse;
use crate::catalog::routines::{Language, Parameter, Routine, pseudo};
use crate::catalog::row_types::row_type_of_catalog;
use crate::catalog::{Catalog, Relation, polymorphic};
use crate::query::type_names::in_catalog;
use syntax::procedural::{Declared, Header, Program, RESULT};
use types::{Error, Result, SqlState, SqlType};

/// What the function of a trigger has after FOUND.
const TRIGGER_VARIABLES: [&str; 12] = [
    "new",
    "old",
    "tg_name",
    "tg_when",
    "tg_level",
    "tg_op",
    "tg_relid",
    "tg_relname",
    "tg_table_name",
    "tg_table_schema",
    "tg_nargs",
    "tg_argv",
];

/// Behind those, in a function that may ask for `NEW.xmin` and `OLD.xmin`. No body can write these names.
pub const XMIN_VARIABLES: [&str; 2] = ["\u{1}new", "\u{1}old"];

/// The parameters that are variables: in SQL, output parameters are only names of columns.
pub(super) fn variables(routine: &Routine) -> impl Iterator<Item = &Parameter> {
    routine
        .parameters
        .iter()
        .filter(|it| it.mode.is_input() || routine.language == Language::Plpgsql)
}

/// Reads a routine's body. Its first variables are the parameters, FOUND, and those of a trigger.
pub fn program(routine: &Routine) -> Result<Program> {
    let is_sql = routine.language != Language::Plpgsql;
    let mut names: Vec<String> = match routine.aggregate {
        Some(_) => ["inputs", "input", "state"].map(String::from).into(),
        None => variables(routine).map(|it| it.name.clone()).collect(),
    };
    let parameters = names.len();
    names.push(if is_sql {
        String::new()
    } else {
        "found".into()
    });
    if !is_sql && polymorphic::kind_of(routine.returns).is_some() {
        names.push(RESULT.into());
    }
    if routine.returns == pseudo::EVENT_TRIGGER {
        names.extend(["tg_event", "tg_tag"].map(String::from));
    }
    if routine.returns == pseudo::TRIGGER {
        names.extend(TRIGGER_VARIABLES.map(String::from));
        if crate::catalog::xmin::mentions_xmin(&routine.body) {
            names.extend(XMIN_VARIABLES.map(String::from));
        }
    }
    let header = Header {
        name: &routine.name,
        variables: &names,
        parameters,
    };
    if !is_sql {
        return Program::plpgsql(&routine.body, &header);
    }
    let mut program = Program::sql(&routine.body, &header)?;
    if let Some(last) = program
        .fragments
        .last_mut()
        .filter(|_| !routine.returns_set && routine.returns != SqlType::Void.oid())
    {
        last.statement.limit_to(1);
    }
    Ok(program)
}

impl Catalog {
    /// The object id of a type in a signature.
    pub fn declared_oid(
        &self,
        database: ObjectId,
        path: &[String],
        declared: &Declared,
    ) -> Result<u32> {
        let domain = || {
            self.declared_domain(database, path, declared)
                .map(DomainUse::type_oid)
        };
        match pseudo_type(declared).or_else(domain) {
            Some(oid) => Ok(oid),
            None => Ok(self.variable_type(database, path, declared, &[])?.oid()),
        }
    }

    /// The domain that a parameter or variable is declared with by name.
    pub fn declared_domain(
        &self,
        database: ObjectId,
        path: &[String],
        declared: &Declared,
    ) -> Option<DomainUse> {
        match declared {
            Declared::Named(name) => {
                crate::query::type_names::domain(name, self, database, path).ok()?
            }
            _ => None,
        }
    }

    /// The same for a variable, which may also have it by `%TYPE`. `earlier`: those of the variables before this one.
    pub fn variable_domain(
        &self,
        database: ObjectId,
        path: &[String],
        declared: &Declared,
        earlier: &[Option<DomainUse>],
    ) -> Option<DomainUse> {
        match declared {
            Declared::SameAs(variable) => earlier[*variable],
            Declared::ArrayOf(element) => {
                let used = self.variable_domain(database, path, element, earlier)?;
                let array = !self.any_type(used.oid)?.sql_type.is_array();
                Some(DomainUse { array, ..used })
            }
            Declared::Column(name) => {
                let [schema @ .., relation, column] = name.as_slice() else {
                    return None;
                };
                let schema = schema.last().map(String::as_str);
                match self.resolve(database, path, schema, relation)? {
                    Relation::Table(table) => table.columns[table.column_position(column)?].domain,
                    _ => None,
                }
            }
            _ => self.declared_domain(database, path, declared),
        }
    }

    /// `earlier`: the types of the variables before this one.
    pub fn variable_type(
        &self,
        database: ObjectId,
        path: &[String],
        declared: &Declared,
        earlier: &[SqlType],
    ) -> Result<SqlType> {
        Ok(match declared {
            Declared::Given | Declared::Record => SqlType::Record,
            Declared::Named(name) => in_catalog(name, self, database, path)?,
            Declared::SameAs(variable) => earlier[*variable].clone(),
            Declared::ArrayOf(element) => {
                match self.variable_type(database, path, element, earlier)? {
                    array @ SqlType::Array(_) => array,
                    element => SqlType::array_of(element),
                }
            }
            Declared::Column(name) => {
                let [schema @ .., relation, column] = name.as_slice() else {
                    return Err(Error::new(
                        SqlState::UNDEFINED_OBJECT,
                        format!("variable \"{}\" does not exist", name.join(".")),
                    ));
                };
                let schema = schema.last().map(String::as_str);
                let row = match row_type_of_catalog(schema, relation) {
                    Some(SqlType::Composite(row)) => Some(row),
                    _ => match self.require(database, path, schema, relation)? {
                        Relation::Table(table) => Some(table.row_type()),
                        Relation::View(view) => Some(view.row_type()),
                        _ => None,
                    },
                };
                let found = row.and_then(|row| Some(row.fields()[row.position(column)?].1.clone()));
                found.ok_or_else(|| {
                    Error::new(
                        SqlState::UNDEFINED_COLUMN,
                        format!("column \"{column}\" of relation \"{relation}\" does not exist"),
                    )
                })?
            }
        })
    }
}

fn pseudo_type(declared: &Declared) -> Option<u32> {
    let Declared::Named(name) = declared else {
        return None;
    };
    let oid =
        crate::pg_catalog::type_names::type_oid(&name.to_string().to_lowercase().replace('"', ""))?;
    (pseudo::is_polymorphic(oid) || matches!(oid, pseudo::TRIGGER | pseudo::EVENT_TRIGGER))
        .then_some(oid)
}
