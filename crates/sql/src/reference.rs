//! What is built in, for people: the documentation's reference, and the shell's completion and `\df`.
//!
//! It is read from the tables that the binder reads, so it names nothing that is not there.

use crate::catalog::routines::{Parameter, Routine};
use crate::functions::extensions::AVAILABLE;
use crate::functions::{ArgType, Registry, ReturnType, ScalarFunction};
use crate::query::aggregate_types::AGGREGATES;
use crate::session::settings_table::{self, Definition, Kind};
use crate::{cluster, replicated, sagas};
use serde::Serialize;
use types::SqlType;
use types::routine::Mode;

const CATALOG: &str = "pg_catalog";
const PHANTOM: &str = "phantom";

/// The binder knows these by their names, and has no signatures for them.
const WINDOW_FUNCTIONS: &str = "cume_dist dense_rank first_value lag last_value lead nth_value ntile percent_rank rank row_number";
const SET_FUNCTIONS: [(&str, &str, &str); 3] = [
    ("generate_series", "anyelement, anyelement", "anyelement"),
    (
        "generate_series",
        "anyelement, anyelement, \"any\"",
        "anyelement",
    ),
    ("unnest", "anyarray", "anyelement"),
];

/// One signature of a function or an operator.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Function {
    pub schema: &'static str,
    /// It is there only where this is installed.
    pub extension: Option<&'static str>,
    pub name: String,
    /// Empty, as is the result, for aggregates and window functions.
    pub arguments: String,
    pub result: String,
    /// `function`, `aggregate`, `window` or `operator`.
    pub kind: &'static str,
}

#[derive(Clone, Debug, Serialize)]
pub struct Setting {
    pub name: &'static str,
    /// What it takes, in words.
    pub values: String,
    pub default: &'static str,
    /// `acts`, `tells` or `none`.
    pub effect: &'static str,
}

/// In their order.
pub fn functions() -> Vec<Function> {
    let mut all = registered(Registry::built_in(), None);
    for extension in AVAILABLE {
        all.extend(registered(extension.functions(), Some(extension.name)));
    }
    all.extend(AGGREGATES.iter().map(|name| named(name, "aggregate")));
    all.extend(
        WINDOW_FUNCTIONS
            .split(' ')
            .map(|name| named(name, "window")),
    );
    all.extend(SET_FUNCTIONS.map(|(name, arguments, element)| Function {
        arguments: arguments.to_owned(),
        result: format!("SETOF {element}"),
        ..named(name, "function")
    }));
    let actions = cluster::actions::functions().filter_map(scalar);
    all.extend(actions.map(|function| Function {
        schema: PHANTOM,
        ..function
    }));
    let routines = [sagas::routines::all(), replicated::routines::all()];
    all.extend(routines.into_iter().flatten().map(|it| routine(it)));
    all.extend(
        crate::transaction_ids::routines::ALL
            .iter()
            .chain(crate::files::ROUTINES.iter())
            .map(|it| Function {
                schema: CATALOG,
                ..routine(it)
            }),
    );
    all.sort();
    all.dedup();
    all
}

/// By name.
pub fn settings() -> Vec<Setting> {
    let mut all = Vec::from_iter(settings_table::definitions().map(|definition| Setting {
        name: settings_table::display_name(definition.name),
        values: values(definition),
        default: definition.default,
        effect: match definition.kind {
            Kind::Fixed => "tells",
            _ if settings_table::is_effective(definition) => "acts",
            _ => "none",
        },
    }));
    all.sort_by_key(|it| it.name.to_lowercase());
    all
}

fn named(name: &str, kind: &'static str) -> Function {
    let (schema, name) = match name.strip_prefix("phantom.") {
        Some(name) => (PHANTOM, name),
        None => (CATALOG, name),
    };
    Function {
        schema,
        extension: None,
        name: name.to_owned(),
        arguments: String::new(),
        result: String::new(),
        kind,
    }
}

fn registered(registry: &Registry, extension: Option<&'static str>) -> Vec<Function> {
    let all = registry.names().flat_map(|name| registry.overloads(name));
    let shown = all.filter_map(scalar);
    shown.map(|it| Function { extension, ..it }).collect()
}

/// None for what stands for a form of SQL: such a name has a blank, so that nobody can call it.
fn scalar(function: &ScalarFunction) -> Option<Function> {
    let mut arguments = Vec::from_iter(function.arguments.iter().map(|argument| match argument {
        ArgType::Exact(sql_type) => sql_type.name(),
        ArgType::Any => "\"any\"".to_owned(),
        ArgType::AnyElement => "anyelement".to_owned(),
        ArgType::AnyArray => "anyarray".to_owned(),
    }));
    let result = match &function.returns {
        ReturnType::Exact(sql_type) => sql_type.name(),
        ReturnType::Element => "anyelement".to_owned(),
        ReturnType::ArrayOfElement => "anyarray".to_owned(),
        ReturnType::SameAs(at) => arguments.get(*at)?.clone(),
    };
    if let Some(last) = arguments.last_mut().filter(|_| function.variadic) {
        last.insert_str(0, "VARIADIC ");
    }
    let words = Vec::from_iter(function.name.split(' '));
    let (name, kind, result) = match words[..] {
        [name] => (name, "function", result),
        ["op", symbol] if !symbol.contains(char::is_alphabetic) => (symbol, "operator", result),
        ["set", name] => {
            let element = result.strip_suffix("[]").unwrap_or("anyelement");
            (name, "function", format!("SETOF {element}"))
        }
        // One for each column.
        ["set", name, _] => (name, "function", "SETOF record".to_owned()),
        _ => return None,
    };
    Some(Function {
        arguments: arguments.join(", "),
        result,
        ..named(name, kind)
    })
}

fn routine(routine: &Routine) -> Function {
    let type_name = |oid| SqlType::from_oid(oid).map_or_else(String::new, |it| it.name());
    let declared = |it: &Parameter| match &it.default {
        Some(default) => format!("{} {} DEFAULT {default}", it.name, type_name(it.type_oid)),
        None => format!("{} {}", it.name, type_name(it.type_oid)),
    };
    let list = |mode: Mode| {
        let fitting = routine.parameters.iter().filter(|it| it.mode == mode);
        Vec::from_iter(fitting.map(declared)).join(", ")
    };
    Function {
        schema: PHANTOM,
        arguments: list(Mode::In),
        result: match routine.returns_set {
            true => format!("TABLE({})", list(Mode::Out)),
            false => type_name(routine.returns),
        },
        ..named(&routine.name, "function")
    }
}

fn values(definition: &Definition) -> String {
    let words = match definition.kind {
        Kind::Integer(least, most) => return format!("{least} to {most}"),
        Kind::Enum(words) | Kind::List(words) => return words.join(", "),
        Kind::Stays(_) => "only the default",
        Kind::Bool => "on, off",
        Kind::Milliseconds => "a time; milliseconds without a unit",
        Kind::Threshold => "a time; milliseconds without a unit; -1: never",
        Kind::Seconds => "a time; seconds without a unit",
        Kind::Memory(_) => "a size",
        Kind::SizeLimit => "a size; -1: no limit",
        Kind::Real => "a number",
        Kind::Fraction => "0 to 1",
        Kind::Traceparent => "a W3C `traceparent`",
        Kind::TimeZone => "a time zone",
        Kind::DateStyle => "a style and an order",
        Kind::PastTime => "a timestamp or a negative interval",
        Kind::Encoding => "an encoding",
        Kind::Fixed => "",
        _ => "text",
    };
    words.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_sort_of_function_is_told() {
        let told =
            |it: &Function| format!("{}.{}({}) {}", it.schema, it.name, it.arguments, it.result);
        let all = Vec::from_iter(functions().iter().map(told));
        for expected in [
            "pg_catalog.lower(text) text",
            "pg_catalog.->(hstore, text) text",
            "pg_catalog.jsonb_array_elements(jsonb) SETOF jsonb",
            "phantom.drain_node(bigint) text",
            "phantom.drop_saga(name text, force boolean DEFAULT false) bigint",
        ] {
            assert!(all.iter().any(|it| it == expected), "{expected}");
        }
        assert!(!all.iter().any(|it| it.contains("with element")));
        assert!(
            WINDOW_FUNCTIONS
                .split(' ')
                .all(crate::query::windows::is_window_only)
        );
    }
}
