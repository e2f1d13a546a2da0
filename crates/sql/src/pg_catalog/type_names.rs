//! Types that `pg_type` lists and no value can have, such as `trigger` and `internal`: only their names and
//! object ids matter, to `regtype` and `format_type`.

use super::definitions::definition_by_oid;
use crate::catalog::row_types::DERIVED_ID_STEP;
use rustc_hash::FxHashMap;
use std::sync::OnceLock;
use types::SqlType;

const ROWS: &str = include_str!("data/pg_type.tsv");

struct Names {
    by_name: FxHashMap<&'static str, u32>,
    by_oid: FxHashMap<u32, &'static str>,
}

fn names() -> &'static Names {
    static NAMES: OnceLock<Names> = OnceLock::new();
    NAMES.get_or_init(|| {
        let rows = || {
            ROWS.lines().filter_map(|line| {
                let (oid, rest) = line.split_once('\t')?;
                let (name, _) = rest.split_once('\t')?;
                Some((oid.parse::<u32>().ok()?, name))
            })
        };
        Names {
            by_name: rows().map(|(oid, name)| (name, oid)).collect(),
            by_oid: rows().collect(),
        }
    })
}

/// The object id of a type that is written as in SQL, or by its name in `pg_type`.
pub fn type_oid(text: &str) -> Option<u32> {
    if let Ok(known) = SqlType::parse(text) {
        return Some(known.oid());
    }
    let text = text.trim();
    let element = text.strip_suffix("[]");
    let (schema, name) = super::names::split_qualified(element.unwrap_or(text)).ok()?;
    if schema.is_some_and(|schema| schema != "pg_catalog") {
        return None;
    }
    let name = match element {
        Some(_) => format!("_{name}"),
        None => name,
    };
    names().by_name.get(name.as_str()).copied()
}

/// What `format_type` shows for a type that [`SqlType`] does not have.
pub fn shown(oid: u32) -> Option<String> {
    if oid / DERIVED_ID_STEP == 2 {
        return Some(shown(oid - DERIVED_ID_STEP)? + "[]");
    }
    if let Some(relation) = oid.checked_sub(DERIVED_ID_STEP).and_then(definition_by_oid) {
        return Some(match relation.schema {
            "pg_catalog" => relation.name.to_owned(),
            schema => format!("{schema}.{}", relation.name),
        });
    }
    let name = *names().by_oid.get(&oid)?;
    Some(match name.strip_prefix('_') {
        Some(element) => format!("{}[]", crate::ddl::quote_ident(element)),
        None => crate::ddl::quote_ident(name),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_without_values_have_names() {
        for (name, oid, display) in [
            ("trigger", 2279, "trigger"),
            ("pg_catalog.cstring", 2275, "cstring"),
            ("cstring[]", 1263, "cstring[]"),
            ("any", 2276, "\"any\""),
        ] {
            assert_eq!(type_oid(name), Some(oid), "{name}");
            assert_eq!(shown(oid).as_deref(), Some(display));
        }
        assert_eq!(type_oid("int"), Some(23));
        assert_eq!(type_oid("nothing"), None);
    }
}
