//! Functions that read text as the server would: `parse_ident`, `pg_input_is_valid`, and those that types are defined by.

use super::define::{Definitions, array, boolean, format_context, int4, invalid, text, text_array};
use super::{Registry, Volatility};
use crate::context::StatementContext;
use crate::query::{Planner, object_names, type_names};
use types::packed::Value;
use types::packed::cstring::CString;
use types::{Datum, Error, IntervalModifier, Result, SqlState, SqlType};

/// Classes of SQLSTATEs that say what is wrong with a text: its value, a constraint, its syntax or a name in it.
const BAD_INPUT: [&str; 4] = ["22", "23", "3F", "42"];

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Immutable);
    d.strict("parse_ident(text) text[]", |_, args| {
        parse_ident(text(args, 0)?, true)
    });
    d.strict("parse_ident(text, bool) text[]", |_, args| {
        parse_ident(text(args, 0)?, boolean(args, 1)?)
    });
    let mut d = d.with(Volatility::Stable);
    d.strict("pg_input_is_valid(text, text) bool", |context, args| {
        Ok(Datum::Bool(input_error(context, args)?.is_none()))
    });
    macro_rules! error_columns {
        ($($column:literal $part:expr;)*) => {$(
            d.strict(concat!("set pg_input_error_info ", $column, "(text, text) text[]"), |context, args| {
                Ok(text_array(vec![input_error(context, args)?.and_then($part)]))
            });
        )*};
    }
    error_columns! {
        "message" |error| Some(error.message.clone());
        "detail" |error| error.fields.detail.clone();
        "hint" |error| error.fields.hint.clone();
        "sql_error_code" |error| Some(error.state.as_str().to_string());
    }
    text_forms(&mut d.with(Volatility::Immutable));
    modifiers(&mut d.with(Volatility::Immutable));
}

/// Those that `pg_type.typmodin` names. Before `to_regtypemod` they were the way to read a type's name, as pgTAP does.
fn modifiers(d: &mut Definitions<'_>) {
    macro_rules! of_types {
        ($($name:literal)*) => {$(
            d.strict(concat!($name, "typmodin(cstring[]) int4"), |context, args| {
                modifier(context, $name, args)
            });
        )*};
    }
    of_types! { "bit" "varbit" "bpchar" "varchar" "numeric" "time" "timetz" "timestamp" "timestamptz" }
    d.strict("intervaltypmodin(cstring[]) int4", interval_modifier);
}

/// The first number has a bit for each field, as the upper half of the modifier does; a second one is the number of digits.
fn interval_modifier(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    const ALL_FIELDS: i32 = 0x7fff;
    const ANY_DIGITS: i32 = 0xffff;
    let unfit = || invalid("invalid INTERVAL type modifier");
    let (fields, digits) = match modifier_numbers(context, args)?[..] {
        [fields] => (fields, ANY_DIGITS),
        [_, digits @ ..0] => {
            return Err(invalid(format!(
                "INTERVAL({digits}) precision must not be negative"
            )));
        }
        [fields, digits] => (fields, digits.min(u8::MAX.into())),
        _ => return Err(unfit()),
    };
    let found = IntervalModifier::of_typmod(fields << 16 | digits);
    let typmod = found.map_or(-1, IntervalModifier::typmod);
    match fields == ALL_FIELDS || fields > 0 && typmod >> 16 == fields {
        true => Ok(Datum::Int4(typmod)),
        false => Err(unfit()),
    }
}

/// The type modifier for the numbers that would stand in parentheses after the type's name.
fn modifier(context: &StatementContext, type_name: &str, args: &[Datum]) -> Result<Datum> {
    let numbers = Vec::from_iter(modifier_numbers(context, args)?.iter().map(i32::to_string));
    let named = syntax::data_type(&format!("{type_name}({})", numbers.join(", ")))
        .map_err(|_| invalid("invalid type modifier"))?;
    Ok(Datum::Int4(type_names::sql_type(&named)?.typmod()))
}

fn modifier_numbers(context: &StatementContext, args: &[Datum]) -> Result<Vec<i32>> {
    let (given, format) = (array(args, 0)?, format_context(context));
    let mut numbers = Vec::new();
    for element in given.elements.iter() {
        if matches!(element, Datum::Null) {
            return Err(Error::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "typmod array must not contain nulls",
            ));
        }
        let number = Datum::parse_text(&CString::unpack(element)?.0, &SqlType::Int4, &format)?;
        numbers.push(int4(&[number], 0)?);
    }
    Ok(numbers)
}

/// `uuid_in(md5(…)::cstring)` is how random UUIDs were made without an extension.
fn text_forms(d: &mut Definitions<'_>) {
    macro_rules! forms {
        ($($prefix:literal $name:literal $sql_type:expr;)*) => {$(
            d.strict(concat!($prefix, "in(cstring) ", $name), |context, args| {
                Datum::parse_text(&CString::unpack(&args[0])?.0, &$sql_type, &format_context(context))
            });
            d.strict(concat!($prefix, "out(", $name, ") cstring"), |context, args| {
                Ok(CString(args[0].to_text(&$sql_type, &format_context(context))).pack())
            });
        )*};
    }
    forms! {
        "bool" "bool" SqlType::Bool;
        "int2" "int2" SqlType::Int2;
        "int4" "int4" SqlType::Int4;
        "int8" "int8" SqlType::Int8;
        "text" "text" SqlType::Text;
        "name" "name" SqlType::Name;
        "oid" "oid" SqlType::Oid;
        "int2vector" "int2vector" SqlType::Int2Vector;
        "oidvector" "oidvector" SqlType::OidVector;
        "uuid_" "uuid" SqlType::Uuid;
        "json_" "json" SqlType::Json;
        "jsonb_" "jsonb" SqlType::Jsonb;
    }
}

/// The parts of a qualified name. `is_strict`: nothing may follow the last.
fn parse_ident(whole: &str, is_strict: bool) -> Result<Datum> {
    let bad = || invalid(format!("string is not a valid identifier: \"{whole}\""));
    let is_space = |c: char| c.is_ascii_whitespace() || c == '\x0b';
    let begins = |c: char| c.is_ascii_alphabetic() || c == '_' || !c.is_ascii();
    let goes_on = |c: char| begins(c) || c.is_ascii_digit() || c == '$';
    let (mut parts, mut rest) = (Vec::new(), whole);
    loop {
        rest = rest.trim_start_matches(is_space);
        let (part, after) = if let Some(inside) = rest.strip_prefix('"') {
            let end = closing_quote(inside)
                .ok_or_else(|| bad().detail("String has unclosed double quotes."))?;
            if end == 0 {
                return Err(bad().detail("Quoted identifier must not be empty."));
            }
            (inside[..end].replace("\"\"", "\""), &inside[end + 1..])
        } else if rest.starts_with(begins) {
            let (word, after) = rest.split_at(rest.find(|c| !goes_on(c)).unwrap_or(rest.len()));
            (word.to_ascii_lowercase(), after)
        } else if rest.starts_with('.') {
            return Err(bad().detail("No valid identifier before \".\"."));
        } else if parts.is_empty() {
            return Err(bad());
        } else {
            return Err(bad().detail("No valid identifier after \".\"."));
        };
        parts.push(Some(part));
        let after = after.trim_start_matches(is_space);
        match after.strip_prefix('.') {
            Some(more) => rest = more,
            None if is_strict && !after.is_empty() => return Err(bad()),
            None => return Ok(text_array(parts)),
        }
    }
}

/// Where the first quote is that is not doubled.
fn closing_quote(text: &str) -> Option<usize> {
    let mut at = 0;
    loop {
        at += text[at..].find('"')?;
        if !text[at + 1..].starts_with('"') {
            return Some(at);
        }
        at += 2;
    }
}

/// Of a text and the name of a type: why it is no value of that type, or does not meet the constraints of its domains.
fn input_error(context: &StatementContext, args: &[Datum]) -> Result<Option<Error>> {
    let (input, type_name) = (text(args, 0)?, text(args, 1)?);
    let (catalog, settings) = (&context.catalog, &context.settings);
    let database = catalog.database_by_name(&settings.database);
    let (database, path) = (database.map_or(0, |it| it.oid), &settings.search_path);
    let named = syntax::data_type(type_name)?;
    let sql_type = type_names::in_catalog(&named, catalog, database, path)?;
    let domain = type_names::domain(&named, catalog, database, path)?;
    let mut value = match object_names::are_read_for(&sql_type) {
        true => object_names::parse(input, &sql_type, catalog, settings),
        false => Datum::parse_text(input, &sql_type, &format_context(context)),
    };
    if catalog.type_descriptor(&sql_type, domain).is_some() {
        let (instance, _) = context.effects.session()?;
        let planner = Planner {
            catalog,
            database,
            settings,
            registry: &instance.registry,
            virtual_tables: &instance.virtual_tables,
            surrounding: Default::default(),
        };
        if let Some(rules) = planner.domain_rules(&sql_type, domain)? {
            if rules.waits() {
                return Err(Error::unsupported(
                    "pg_input_is_valid of a domain whose check calls a routine",
                ));
            }
            value = value.and_then(|it| rules.check(&it, context).map(|()| it));
        }
    }
    match value {
        Ok(_) => Ok(None),
        Err(error) if BAD_INPUT.contains(&&error.state.as_str()[..2]) => Ok(Some(error)),
        Err(error) => Err(error),
    }
}
