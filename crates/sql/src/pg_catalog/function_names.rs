//! Names of the functions that the catalogs refer to: `regproc` and `regprocedure`.

use crate::catalog::Catalog;
use crate::context::ExprSettings;
use std::sync::LazyLock;
use types::SqlType;

struct Function {
    oid: u32,
    name: &'static str,
    arguments: Vec<u32>,
}

/// Places in a line of the file.
const NAME: usize = 1;
const ARGUMENT_TYPES: usize = 19;

static FUNCTIONS: LazyLock<Vec<Function>> = LazyLock::new(|| {
    let lines = include_str!("data/pg_proc.tsv").lines();
    lines
        .filter_map(|line| {
            let fields: Vec<&'static str> = line.split('\t').collect();
            let types = fields.get(ARGUMENT_TYPES)?.split(' ');
            Some(Function {
                oid: fields.first()?.parse().ok()?,
                name: fields.get(NAME)?,
                arguments: types.filter_map(|oid| oid.parse().ok()).collect(),
            })
        })
        .collect()
});

/// Types that only functions of the system have, and no value.
const PSEUDO: &[(u32, &str)] = &[(2281, "internal")];

fn type_oid(name: &str) -> Option<u32> {
    let pseudo = PSEUDO.iter().find(|(_, known)| *known == name);
    pseudo
        .map(|(oid, _)| *oid)
        .or_else(|| SqlType::parse(name).ok().map(|known| known.oid()))
}

fn type_name(oid: u32) -> String {
    let pseudo = PSEUDO.iter().find(|(known, _)| *known == oid);
    match pseudo {
        Some((_, name)) => (*name).to_string(),
        None => SqlType::from_oid(oid).map_or_else(|| oid.to_string(), |known| known.name()),
    }
}

/// The function called `name` or `name(type, …)`, if there is exactly one.
pub fn oid_of(text: &str) -> Option<u32> {
    let text = text.strip_prefix("pg_catalog.").unwrap_or(text);
    let (name, arguments) = match text.split_once('(') {
        None => (text, None),
        Some((name, rest)) => {
            let list = rest.strip_suffix(')')?.split(',').map(str::trim);
            let types = list.filter(|name| !name.is_empty()).map(type_oid);
            (name, Some(types.collect::<Option<Vec<u32>>>()?))
        }
    };
    let mut found = FUNCTIONS.iter().filter(|function| {
        let same = |wanted: &Vec<u32>| *wanted == function.arguments;
        function.name == name.trim() && arguments.as_ref().is_none_or(same)
    });
    let first = found.next()?;
    found.next().is_none().then_some(first.oid)
}

/// The other built-in functions have no rows in pg_proc. They are numbered by name, from an id that PostgreSQL leaves free.
static UNLISTED: LazyLock<Vec<(u32, &str)>> = LazyLock::new(|| {
    (7000..)
        .zip(crate::functions::Registry::built_in().names())
        .collect()
});

/// A built-in function by its name alone.
pub fn built_in(name: &str) -> Option<u32> {
    oid_of(name).or_else(|| Some(UNLISTED.iter().find(|(_, known)| *known == name)?.0))
}

/// The same as [`oid_of`] for a user's routine.
pub fn routine_of(text: &str, catalog: &Catalog, settings: &ExprSettings) -> Option<u32> {
    let (wanted, path) = (syntax::routine_name(text).ok()?, &settings.search_path);
    let database = catalog.database_by_name(&settings.database)?.oid;
    let mut parts = crate::query::names::object_name(&wanted.name);
    let name = parts.pop()?;
    let mut found = catalog.resolve_routines(database, path, parts.pop().as_deref(), &name);
    if let Some(parameters) = wanted.parameters {
        let types: Vec<u32> = parameters
            .iter()
            .map(|it| catalog.declared_oid(database, path, &it.declared).ok())
            .collect::<Option<_>>()?;
        found.retain(|it| it.input_types() == types);
    }
    Some(found.pop().filter(|_| found.is_empty())?.oid)
}

pub fn name_of(oid: u32) -> Option<&'static str> {
    let listed = FUNCTIONS
        .iter()
        .find(|function| function.oid == oid)
        .map(|function| function.name);
    listed.or_else(|| Some(UNLISTED.iter().find(|(known, _)| *known == oid)?.1))
}

/// The name with the types of the arguments.
pub fn signature_of(oid: u32) -> Option<String> {
    let function = FUNCTIONS.iter().find(|function| function.oid == oid)?;
    let types: Vec<String> = function.arguments.iter().map(|o| type_name(*o)).collect();
    Some(format!("{}({})", function.name, types.join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn functions_are_found_by_name_and_arguments() {
        assert_eq!(oid_of("array_in(cstring,oid,integer)"), Some(750));
        assert_eq!(oid_of("pg_catalog.int4in"), Some(42));
        assert_eq!(oid_of("int4in(text)"), None);
        assert_eq!(name_of(42), Some("int4in"));
        assert_eq!(
            signature_of(750).as_deref(),
            Some("array_in(cstring,oid,integer)")
        );
    }
}
