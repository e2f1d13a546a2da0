//! Names of the functions that the catalogs refer to: `regproc` and `regprocedure`.

use crate::catalog::Catalog;
use crate::catalog::routines::pseudo;
use crate::context::ExprSettings;
use crate::functions::{ArgType, Registry, ReturnType, ScalarFunction};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use types::SqlType;

#[derive(Clone)]
struct Function {
    oid: u32,
    name: &'static str,
    arguments: Vec<u32>,
    is_aggregate: bool,
    is_variadic: bool,
    result: u32,
    returns_set: bool,
}

/// Places in a line of the file.
const NAME: usize = 1;
const VARIADIC_TYPE: usize = 7;
const KIND: usize = 9;
const RETURNS_SET: usize = 13;
const RESULT_TYPE: usize = 18;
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
                is_aggregate: fields[KIND] == "a",
                is_variadic: fields[VARIADIC_TYPE] != "0",
                result: fields[RESULT_TYPE].parse().ok()?,
                returns_set: fields[RETURNS_SET] == "t",
            })
        })
        .chain(super::routines::built_in().map(|it| Function {
            oid: it.oid,
            name: &it.name,
            arguments: it.input_types(),
            is_aggregate: false,
            is_variadic: false,
            result: it.returns,
            returns_set: it.returns_set,
        }))
        .collect()
});

/// The parameters of each built-in aggregate of this name that is not polymorphic.
pub fn aggregate_signatures(name: &str) -> impl Iterator<Item = Vec<ArgType>> {
    let named = FUNCTIONS
        .iter()
        .filter(move |it| it.is_aggregate && it.name == name);
    let exact = |oid: &u32| SqlType::from_oid(*oid).map(ArgType::Exact);
    named.filter_map(move |it| it.arguments.iter().map(exact).collect())
}

fn type_oid(name: &str) -> Option<u32> {
    // The catalogs have texts in the place of such trees, and so have the functions that take them.
    let is_tree = name.strip_prefix("pg_catalog.").unwrap_or(name) == "pg_node_tree";
    super::type_names::type_oid(if is_tree { "text" } else { name })
        .or_else(|| Some(crate::query::type_names::built_in(name).ok()?.oid()))
}

fn type_name(oid: u32) -> String {
    (SqlType::from_oid(oid).map(|known| known.bare_name()))
        .or_else(|| super::type_names::shown(oid))
        .unwrap_or_else(|| oid.to_string())
}

/// The name and the types in `name` or `name(type, …)`.
fn parts(text: &str) -> Option<(&str, Option<Vec<u32>>)> {
    let text = text.strip_prefix("pg_catalog.").unwrap_or(text);
    let Some((name, rest)) = text.split_once('(') else {
        return Some((text.trim(), None));
    };
    let list = rest.strip_suffix(')')?.split(',').map(str::trim);
    let types = list.filter(|name| !name.is_empty()).map(type_oid);
    Some((name.trim(), Some(types.collect::<Option<_>>()?)))
}

/// The function of the file, or the built-in routine, that is called so, if there is exactly one.
pub fn oid_of(text: &str) -> Option<u32> {
    let (name, arguments) = parts(text)?;
    let mut found = FUNCTIONS.iter().filter(|function| {
        let same = |wanted: &Vec<u32>| *wanted == function.arguments;
        function.name == name && arguments.as_ref().is_none_or(same)
    });
    let first = found.next()?;
    found.next().is_none().then_some(first.oid)
}

/// One signature of a built-in function that the file does not have.
pub(super) struct Unlisted {
    pub oid: u32,
    /// With a blank in it: an operator, or what stands for a form of SQL.
    pub name: &'static str,
    pub function: &'static ScalarFunction,
    pub returns_set: bool,
}

/// They are numbered from an id that PostgreSQL leaves free.
pub(super) static UNLISTED: LazyLock<Vec<Unlisted>> = LazyLock::new(|| {
    unlisted(Registry::built_in(), 7000, |name| {
        FUNCTIONS.iter().all(|it| it.name != name)
    })
});

/// Numbers the functions of a registry whose names are wanted.
pub(super) fn unlisted(
    registry: &'static Registry,
    first_oid: u32,
    is_wanted: impl Fn(&str) -> bool,
) -> Vec<Unlisted> {
    let all = registry.names().flat_map(|name| registry.overloads(name));
    let mut first_columns = BTreeMap::new();
    let named = all.filter_map(|function| {
        let words = Vec::from_iter(function.name.split(' '));
        match words[..] {
            ["set", name] => Some((name, function, true)),
            // A set has a function for each of its columns.
            ["set", name, _] => {
                let column = *first_columns.entry(name).or_insert(function.name);
                (column == function.name).then_some((name, function, true))
            }
            _ => Some((function.name, function, false)),
        }
    });
    let named = named.filter(|(name, ..)| is_wanted(name));
    let numbered = (first_oid..).zip(named);
    Vec::from_iter(
        numbered.map(|(oid, (name, function, returns_set))| Unlisted {
            oid,
            name,
            function,
            returns_set,
        }),
    )
}

/// The pseudo-type `"any"`.
const ANY: u32 = 2276;

impl Unlisted {
    /// Of an argument that repeats, its array's.
    pub fn argument_types(&self) -> Vec<u32> {
        let mut types = Vec::from_iter(self.function.arguments.iter().map(argument_type));
        if let (true, Some(ArgType::Exact(element)), Some(last)) = (
            self.function.variadic,
            self.function.arguments.last(),
            types.last_mut(),
        ) {
            *last = element.array_oid();
        }
        types
    }

    /// That of an argument that repeats; 0 if none does.
    pub fn variadic_type(&self) -> u32 {
        let last = self.function.arguments.last();
        last.filter(|_| self.function.variadic)
            .map_or(0, argument_type)
    }

    pub fn result_type(&self) -> u32 {
        let has_columns = self.function.name.split(' ').count() > 2;
        match (&self.function.returns, self.returns_set) {
            (_, true) if has_columns => SqlType::Record.oid(),
            (ReturnType::Exact(set), true) => set.without_array().oid(),
            (ReturnType::Exact(own), false) => own.oid(),
            (ReturnType::Element, _) | (_, true) => pseudo::ANY_ELEMENT,
            (ReturnType::ArrayOfElement, _) => pseudo::ANY_ARRAY,
            (ReturnType::SameAs(at), _) => {
                (self.function.arguments.get(*at)).map_or(ANY, argument_type)
            }
        }
    }
}

fn argument_type(argument: &ArgType) -> u32 {
    match argument {
        ArgType::Exact(own) => own.oid(),
        ArgType::Any => ANY,
        ArgType::AnyElement => pseudo::ANY_ELEMENT,
        ArgType::AnyArray => pseudo::ANY_ARRAY,
    }
}

/// A built-in function by its name alone, or with the types of its arguments.
pub fn built_in(text: &str) -> Option<u32> {
    built_in_as_written(text).or_else(|| {
        let (name, arguments) = text.split_at(text.find('(').unwrap_or(text.len()));
        let (schema, name) = super::names::split_qualified(name.trim()).ok()?;
        let is_here = schema.is_none_or(|schema| schema == "pg_catalog");
        is_here.then(|| built_in_as_written(&format!("{name}{arguments}")))?
    })
}

fn built_in_as_written(text: &str) -> Option<u32> {
    let (name, arguments) = parts(text)?;
    let fits = |it: &&Unlisted| {
        it.name == name && (arguments.as_ref()).is_none_or(|own| *own == it.argument_types())
    };
    let listed = || FUNCTIONS.iter().find(|it| it.name == text).map(|it| it.oid);
    let unlisted = || UNLISTED.iter().find(fits).map(|it| it.oid);
    oid_of(text).or_else(unlisted).or_else(listed)
}

/// The same as [`oid_of`] for a user's routine, or a function of an installed extension.
pub fn routine_of(text: &str, catalog: &Catalog, settings: &ExprSettings) -> Option<u32> {
    routine_named(&syntax::routine_name(text).ok()?, catalog, settings)
}

/// The same for a name that has been parsed.
pub fn routine_named(
    wanted: &syntax::RoutineName,
    catalog: &Catalog,
    settings: &ExprSettings,
) -> Option<u32> {
    let path = &settings.search_path;
    let database = catalog.database_by_name(&settings.database)?.oid;
    let mut parts = crate::query::names::object_name(&wanted.name);
    let name = parts.pop()?;
    let schema = parts.pop();
    let routines = catalog.resolve_routines(database, path, schema.as_deref(), &name);
    let mut found = Vec::from_iter(routines.iter().map(|it| (it.oid, it.input_types())));
    for (extension, it) in super::extension_functions::installed(catalog, database) {
        if it.name == name && catalog.reaches(extension, path, schema.as_deref()) {
            let types = it.argument_types();
            if found.iter().all(|(_, own)| *own != types) {
                found.push((it.oid, types));
            }
        }
    }
    if let Some(parameters) = &wanted.parameters {
        let types: Vec<u32> = parameters
            .iter()
            .map(|it| catalog.declared_oid(database, path, &it.declared).ok())
            .collect::<Option<_>>()?;
        found.retain(|(_, own)| *own == types);
    }
    Some(found.pop().filter(|_| found.is_empty())?.0)
}

pub fn name_of(oid: u32) -> Option<&'static str> {
    let listed = FUNCTIONS
        .iter()
        .find(|function| function.oid == oid)
        .map(|function| function.name);
    let of_type = || {
        let at = oid.checked_sub(FIRST_OF_EXTENSION_TYPES)? as usize;
        EXTENSION_TYPES.get(at / 4)?.1.get(at % 4).copied()
    };
    listed
        .or_else(of_type)
        .or_else(|| Some(UNLISTED.iter().find(|it| it.oid == oid)?.name))
}

/// The types of extensions, with the functions that read, write, receive and send their values. Only their names exist.
const EXTENSION_TYPES: [(&str, &[&str]); 10] = [
    (
        "citext",
        &["citextin", "citextout", "citextrecv", "citextsend"],
    ),
    ("cube", &["cube_in", "cube_out", "cube_recv", "cube_send"]),
    ("earth", &["cube_in", "cube_out", "cube_recv", "cube_send"]),
    (
        "hstore",
        &["hstore_in", "hstore_out", "hstore_recv", "hstore_send"],
    ),
    (
        "lquery",
        &["lquery_in", "lquery_out", "lquery_recv", "lquery_send"],
    ),
    (
        "ltree",
        &["ltree_in", "ltree_out", "ltree_recv", "ltree_send"],
    ),
    (
        "vector",
        &["vector_in", "vector_out", "vector_recv", "vector_send"],
    ),
    (
        "halfvec",
        &["halfvec_in", "halfvec_out", "halfvec_recv", "halfvec_send"],
    ),
    (
        "sparsevec",
        &[
            "sparsevec_in",
            "sparsevec_out",
            "sparsevec_recv",
            "sparsevec_send",
        ],
    ),
    ("query_int", &["bqarr_in", "bqarr_out"]),
];
const FIRST_OF_EXTENSION_TYPES: u32 = 16_240;

/// The object ids of those functions; zeros for another type.
pub(super) fn of_extension_type(sql_type: &SqlType) -> [u32; 4] {
    let at = EXTENSION_TYPES
        .iter()
        .position(|(name, _)| *name == sql_type.internal_name());
    at.map_or([0; 4], |at| {
        std::array::from_fn(|which| match which < EXTENSION_TYPES[at].1.len() {
            true => FIRST_OF_EXTENSION_TYPES + (4 * at + which) as u32,
            false => 0,
        })
    })
}

fn by_oid(oid: u32) -> Option<Function> {
    let listed = FUNCTIONS.iter().find(|it| it.oid == oid).cloned();
    listed.or_else(|| {
        let found = UNLISTED
            .iter()
            .chain(super::extension_functions::all())
            .find(|it| it.oid == oid)?;
        Some(Function {
            oid,
            name: found.name,
            arguments: found.argument_types(),
            is_aggregate: false,
            is_variadic: found.function.variadic,
            result: found.result_type(),
            returns_set: found.returns_set,
        })
    })
}

/// What `pg_get_function_arguments` and `pg_get_function_result` say of one.
pub fn declaration_of(
    oid: u32,
    catalog: &Catalog,
    settings: &ExprSettings,
) -> Option<(String, String)> {
    let type_name = |oid| {
        catalog
            .listed_type_name(settings, oid)
            .unwrap_or_else(|| type_name(oid))
    };
    let found = by_oid(oid)?;
    let mut types = Vec::from_iter(found.arguments.into_iter().map(type_name));
    if let Some(last) = types.last_mut().filter(|_| found.is_variadic) {
        last.insert_str(0, "VARIADIC ");
    }
    let set = if found.returns_set { "SETOF " } else { "" };
    Some((types.join(", "), set.to_owned() + &type_name(found.result)))
}

/// The name with the types of the arguments.
pub fn signature_of(oid: u32) -> Option<String> {
    let found = by_oid(oid)?;
    let types = Vec::from_iter(found.arguments.into_iter().map(type_name));
    Some(format!("{}({})", found.name, types.join(",")))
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
