//! Other object ids for a descriptor.
//!
//! Ids stand in many fields, in copies of types, and in the texts of expressions. All are found in the descriptor's JSON, by the names
//! of the fields that they stand under. **A new field that holds an id must be named here.** Rows hold none, but for values of
//! `oid`, which are data, and of `regclass` and its kin ([`super::naming`]).

use crate::catalog::Catalog;
use crate::catalog::descriptor::{Descriptor, FIRST_USER_OBJECT_ID, ObjectId};
use crate::catalog::row_types::DERIVED_ID_STEP;
use crate::query::type_names::kept_id;
use serde_json::Value;
use syntax::lexer::{Symbol, TokenKind, tokenize};
use types::{Error, Result};

/// Fields whose ids may be those of the databases and schemas that every cluster has.
const PLACES: &[&str] = &["oid", "database", "schema", "object"];
/// Fields in which all numbers from [`FIRST_USER_OBJECT_ID`] on are ids. Smaller ones are built-in objects, or positions.
const IDS: &[&str] = &[
    "Index",
    "adopted",
    "array_oid",
    "children",
    "clustered_on",
    "constraint_oid",
    "depends_on",
    "domains",
    "function",
    "grantee",
    "grantor",
    "grouped_by_keys",
    "inherited",
    "known_columns",
    "left_type",
    "mapping",
    "of_extension",
    "of_table",
    "of_type",
    "origins",
    "owned_by",
    "owned_sequence",
    "owner",
    "parent",
    "parents",
    "partitions",
    "referenced_table",
    "replaces",
    "returns",
    "right_type",
    "role",
    "roles",
    "server",
    "source_type",
    "state",
    "target_type",
    "type_oid",
    "used_columns",
    "withheld",
    "wrapper",
];
/// Maps whose keys are ids.
const KEYED: &[&str] = &["check_comments", "inherited", "part_comments"];
/// Fields with SQL text.
const TEXTS: &[&str] = &[
    "Expression",
    "body",
    "check",
    "default",
    "defaults",
    "expression",
    "finish",
    "generated",
    "predicate",
    "query",
    "transition",
    "using",
    "when",
];

/// Is shown each id, and says what it becomes.
type Map<'m> = dyn FnMut(ObjectId) -> ObjectId + 'm;

/// `source`: the catalog that has the descriptor.
pub(super) fn renumbered(
    descriptor: &Descriptor,
    source: &Catalog,
    map: &mut Map<'_>,
) -> Result<Descriptor> {
    let failed = |error| Error::internal(format!("a descriptor cannot be renumbered: {error}"));
    let mut json = serde_json::to_value(descriptor).map_err(failed)?;
    // Row types and arrays follow the object that their ids are derived from.
    let mut whole = |id: ObjectId| map(id % DERIVED_ID_STEP) + (id - id % DERIVED_ID_STEP);
    visit(&mut json, "", source, &mut whole);
    serde_json::from_slice(&super::ledger::encode(&json)).map_err(failed)
}

fn visit(value: &mut Value, field: &str, source: &Catalog, map: &mut Map<'_>) {
    match value {
        Value::Number(number) => {
            let id = number.as_u64().and_then(|it| ObjectId::try_from(it).ok());
            let is_id = |id: &ObjectId| {
                PLACES.contains(&field) || IDS.contains(&field) && *id >= FIRST_USER_OBJECT_ID
            };
            if let Some(id) = id.filter(is_id) {
                *value = map(id).into();
            }
        }
        Value::String(text) if field == "Packed" => *text = in_packed_type(text, map),
        Value::String(text) if TEXTS.contains(&field) => *text = in_sql(text, source, map),
        Value::Array(items) => items
            .iter_mut()
            .for_each(|item| visit(item, field, source, map)),
        Value::Object(fields) => {
            for (name, mut inner) in std::mem::take(fields) {
                let number = name.parse::<ObjectId>().ok();
                visit(
                    &mut inner,
                    number.map_or(name.as_str(), |_| field),
                    source,
                    map,
                );
                let id = number.filter(|_| KEYED.contains(&field));
                fields.insert(id.map_or(name, |id| map(id).to_string()), inner);
            }
        }
        _ => {}
    }
}

/// A collated type is stored as its id, `collate`, and [`types::collation::Collation::written`]; a user's range as `range` and its ids.
fn in_packed_type(text: &str, map: &mut Map<'_>) -> String {
    let mut words = Vec::from_iter(text.split(' ').map(str::to_owned));
    if let [_, mark, _, id, ..] = &mut words[..]
        && mark == "collate"
        && let Some(old) = user_id(id)
    {
        *id = map(old).to_string();
    }
    if text.starts_with(types::packed::range::made::MARK) {
        for id in words.iter_mut().skip(1).take(2) {
            *id = user_id(id).map_or(0, &mut *map).to_string();
        }
    }
    words.join(" ")
}

/// Types, routines, collations and lesser objects have their ids in their names, and sequences stand as `'id'::regclass`.
fn in_sql(text: &str, source: &Catalog, map: &mut Map<'_>) -> String {
    // The body of a routine need not be made of tokens. Then it was not bound either.
    let tokens = tokenize(text).unwrap_or_default();
    // A column or a string may end as such a name does.
    let kept = |name: &str| kept_id(name).filter(|id| has_kept_name(source, *id));
    let (mut out, mut copied) = (String::new(), 0);
    for (at, token) in tokens.iter().enumerate() {
        let is_relation = || {
            matches!(&tokens[at + 1..], [colons, name, ..]
                if colons.kind == TokenKind::Symbol(Symbol::DoubleColon)
                    && name.text(text).eq_ignore_ascii_case("regclass"))
        };
        let id = match token.kind {
            TokenKind::QuotedName => kept(token.text(text).trim_matches('"')),
            TokenKind::String if is_relation() => user_id(token.text(text).trim_matches('\'')),
            TokenKind::String => {
                (token.text(text).strip_prefix("'\"")).and_then(|it| kept(it.strip_suffix("\"'")?))
            }
            _ => None,
        };
        // Each ends with the digits and quotes.
        if let Some(id) = id.filter(|id| *id >= FIRST_USER_OBJECT_ID) {
            let end = text[..token.end()].trim_end_matches(['"', '\'']).len();
            let before = text[copied..end].trim_end_matches(|c: char| c.is_ascii_digit());
            out.push_str(&format!("{before}{}", map(id)));
            copied = end;
        }
    }
    out + &text[copied..]
}

fn has_kept_name(catalog: &Catalog, id: ObjectId) -> bool {
    catalog.routine(id).is_some()
        || catalog.any_type(id).is_some()
        || catalog.lesser(id).is_some()
        || catalog.extension(id).is_some()
        || (catalog.databases()).any(|it| it.collations.iter().any(|it| it.oid == id))
}

fn user_id(digits: &str) -> Option<ObjectId> {
    let id = digits.parse().ok();
    id.filter(|id| *id >= FIRST_USER_OBJECT_ID)
}
