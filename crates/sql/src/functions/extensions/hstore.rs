//! `hstore`: its operators and functions (PostgreSQL's manual, appendix F).

use crate::context::StatementContext;
use crate::functions::define::*;
use crate::functions::typed::Texts;
use crate::functions::typed::typed;
use types::packed::hstore::Hstore;
use types::{Array, CompositeType, Jsonb};
use types::{Datum, Error, Result, SqlState, SqlType};

pub(super) fn register(d: &mut Definitions<'_>) {
    making(d);
    looking(d);
    changing(d);
    for signature in ["akeys(hstore) text[]", "set skeys(hstore) text[]"] {
        d.strict(
            signature,
            typed!(|a: Hstore| text_array(a.pairs().map(|(key, _)| Some(key)))),
        );
    }
    for signature in ["avals(hstore) text[]", "set svals(hstore) text[]"] {
        d.strict(
            signature,
            typed!(|a: Hstore| text_array(a.pairs().map(|(_, value)| value))),
        );
    }
    for signature in ["hstore_to_array(hstore) text[]", "op %%u(hstore) text[]"] {
        d.strict(
            signature,
            typed!(|a: Hstore| text_array(a.pairs().flat_map(|(key, value)| [Some(key), value]))),
        );
    }
    for signature in ["hstore_to_matrix(hstore) text[]", "op %#u(hstore) text[]"] {
        d.strict(signature, typed!(|a: Hstore| matrix(&a)?));
    }
    d.strict(
        "hstore_to_jsonb(hstore) jsonb",
        typed!(|a: Hstore| a.to_jsonb()),
    );
    d.strict(
        "hstore_to_json(hstore) json",
        typed!(|a: Hstore| Datum::Json(a.to_jsonb().to_string().into())),
    );
    d.strict(
        "hstore_to_jsonb_loose(hstore) jsonb",
        typed!(|a: Hstore| loose_jsonb(&a)?),
    );
    d.strict(
        "hstore_to_json_loose(hstore) json",
        typed!(|a: Hstore| Datum::Json(loose_json(&a).into())),
    );
    d.returning(
        "set each(hstore) record[]",
        SqlType::array_of(SqlType::Composite(pair_type())),
        typed!(|a: Hstore| each(&a)),
    );
}

/// A row of key and value for each pair.
fn matrix(pairs: &Hstore) -> Result<Datum> {
    let text = |it: Option<&str>| it.map_or(Datum::Null, |it| Datum::Text(it.into()));
    let row =
        |(key, value)| Array::from_elements(SqlType::Text, vec![text(Some(key)), text(value)]);
    let rows: Vec<Array> = pairs.pairs().map(row).collect();
    let matrix = Array::nest(SqlType::Text, &Vec::from_iter(&rows))?;
    Ok(Datum::Array(matrix.into()))
}

fn making(d: &mut Definitions<'_>) {
    d.nullable(
        "hstore(text, text) hstore",
        typed!(|key: Option<&str>, value: Option<&str>| key
            .map(|key| Hstore([(key.into(), value.map(String::from))].into()))),
    );
    d.strict(
        "hstore(text[]) hstore",
        typed!(|array: &Datum| Hstore::from_array(array)?),
    );
    d.nullable(
        "hstore(text[], text[]) hstore",
        typed!(|keys: Option<Texts>, values: Option<Texts>| keys
            .map(|keys| zipped(&keys, values))
            .transpose()?),
    );
    d.strict(
        "hstore(record) hstore",
        typed!(context, |row: &Datum| of_record(context, row)?),
    );
    for signature in [
        "populate_record(anyelement, hstore) anyelement",
        "op #=(anyelement, hstore) anyelement",
    ] {
        d.strict(
            signature,
            typed!(context, |row: &Datum, a: Hstore| populated(
                context, row, &a
            )?),
        );
    }
}

fn looking(d: &mut Definitions<'_>) {
    for signature in ["op ->(hstore, text) text", "op [](hstore, text) text"] {
        d.strict(
            signature,
            typed!(|a: Hstore, key: &str| a.0.get(key).cloned()),
        );
    }
    d.strict(
        "op ->(hstore, text[]) text[]",
        typed!(|a: Hstore, keys: Texts| text_array(
            keys.iter().map(|key| a.0.get(key.as_ref()?)?.as_ref())
        )),
    );
    for signature in ["op ?(hstore, text) bool", "exist(hstore, text) bool"] {
        d.strict(
            signature,
            typed!(|a: Hstore, key: &str| a.0.contains_key(key)),
        );
    }
    d.strict(
        "defined(hstore, text) bool",
        typed!(|a: Hstore, key: &str| matches!(a.0.get(key), Some(Some(_)))),
    );
    for signature in [
        "op ?&(hstore, text[]) bool",
        "exists_all(hstore, text[]) bool",
    ] {
        d.strict(
            signature,
            typed!(|a: Hstore, keys: Texts| keys.iter().flatten().all(|key| a.0.contains_key(key))),
        );
    }
    for signature in [
        "op ?|(hstore, text[]) bool",
        "exists_any(hstore, text[]) bool",
    ] {
        d.strict(
            signature,
            typed!(|a: Hstore, keys: Texts| keys.iter().flatten().any(|key| a.0.contains_key(key))),
        );
    }
    d.strict(
        "op @>(hstore, hstore) bool",
        typed!(|a: Hstore, b: Hstore| without(b, &a).0.is_empty()),
    );
    d.strict(
        "op <@(hstore, hstore) bool",
        typed!(|a: Hstore, b: Hstore| without(a, &b).0.is_empty()),
    );
}

fn changing(d: &mut Definitions<'_>) {
    d.strict(
        "op ||(hstore, hstore) hstore",
        typed!(|a: Hstore, b: Hstore| Hstore(a.0.into_iter().chain(b.0).collect())),
    );
    for signature in ["op -(hstore, text) hstore", "delete(hstore, text) hstore"] {
        d.strict(
            signature,
            typed!(|a: Hstore, key: &str| parted(a, vec![Some(key.into())]).1),
        );
    }
    for signature in [
        "op -(hstore, text[]) hstore",
        "delete(hstore, text[]) hstore",
    ] {
        d.strict(
            signature,
            typed!(|a: Hstore, keys: Texts| parted(a, keys).1),
        );
    }
    for signature in [
        "op -(hstore, hstore) hstore",
        "delete(hstore, hstore) hstore",
    ] {
        d.strict(signature, typed!(|a: Hstore, b: Hstore| without(a, &b)));
    }
    d.strict(
        "slice(hstore, text[]) hstore",
        typed!(|a: Hstore, keys: Texts| parted(a, keys).0),
    );
}

/// The pairs with these keys, and the others.
fn parted(mut a: Hstore, keys: Texts) -> (Hstore, Hstore) {
    (
        Hstore(
            keys.iter()
                .flatten()
                .filter_map(|key| a.0.remove_entry(key))
                .collect(),
        ),
        a,
    )
}

fn without(mut a: Hstore, b: &Hstore) -> Hstore {
    a.0.retain(|key, value| b.0.get(key) != Some(value));
    a
}

fn zipped(keys: &Texts, values: Option<Texts>) -> Result<Hstore> {
    let values = values.unwrap_or_else(|| vec![None; keys.len()]);
    if values.len() != keys.len() {
        return Err(Error::new(
            SqlState::ARRAY_SUBSCRIPT_ERROR,
            "arrays must have same bounds",
        ));
    }
    let mut all = Hstore::default();
    for (key, value) in keys.iter().zip(values) {
        all.add(key.as_deref(), value.as_deref())?;
    }
    Ok(all)
}

fn pair_type() -> CompositeType {
    CompositeType::anonymous(
        ["key", "value"]
            .map(|name| (name.into(), SqlType::Text))
            .into(),
    )
}

fn each(a: &Hstore) -> Datum {
    let pair = pair_type();
    let rows = a
        .pairs()
        .map(|(key, value)| pair.record(vec![key.into(), value.map_or(Datum::Null, Datum::from)]))
        .collect();
    Datum::Array(Array::from_elements(SqlType::Composite(pair), rows).into())
}

fn as_record(row: &Datum) -> Result<&types::Record> {
    match row {
        Datum::Record(record) => Ok(record),
        _ => Err(Error::new(
            SqlState::DATATYPE_MISMATCH,
            "first argument must be a rowtype",
        )),
    }
}

fn of_record(context: &StatementContext, row: &Datum) -> Result<Hstore> {
    let format = format_context(context);
    let pairs = as_record(row)?.fields().map(|(name, sql_type, value)| {
        (
            name.into(),
            (!value.is_null()).then(|| value.to_text(sql_type, &format)),
        )
    });
    Ok(Hstore(pairs.collect()))
}

fn populated(context: &StatementContext, row: &Datum, a: &Hstore) -> Result<Datum> {
    let (row, format) = (as_record(row)?, format_context(context));
    let values = row
        .fields()
        .map(|(name, sql_type, old)| match a.0.get(name) {
            None => Ok(old.clone()),
            Some(None) => Ok(Datum::Null),
            Some(Some(text)) => Datum::parse_text(text, sql_type, &format),
        });
    Ok(row.row_type.record(values.collect::<Result<_>>()?))
}

/// `t`, `f` and what is a number in JSON have no quotes.
fn loose_json(store: &Hstore) -> String {
    let is_number = |text: &str| {
        text.starts_with(|it: char| it == '-' || it.is_ascii_digit())
            && text.ends_with(|it: char| it.is_ascii_digit())
            && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
    };
    let members = store.pairs().map(|(key, value)| {
        let value = match value {
            None => "null".into(),
            Some("t") => "true".into(),
            Some("f") => "false".into(),
            Some(number) if is_number(number) => number.into(),
            Some(text) => Jsonb::string(text).to_string(),
        };
        format!("{}: {value}", Jsonb::string(key))
    });
    format!("{{{}}}", Vec::from_iter(members).join(", "))
}

fn loose_jsonb(store: &Hstore) -> Result<Datum> {
    Datum::parse_text(&loose_json(store), &SqlType::Jsonb, &Default::default())
}
