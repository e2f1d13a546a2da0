//! Operators under the names of their functions. Aggregates are defined by those, and drivers that take `?` for a parameter
//! call them in the operators' place.

use super::comparison::Comparison;
use super::define::{Definitions, constant};
use super::{Registry, ScalarFunction, Volatility, operator_function};
use types::Datum;

const NAMES: &[(&str, &str)] = &[
    ("||", "textcat(text, text) text"),
    ("||", "byteacat(bytea, bytea) bytea"),
    ("||", "bitcat(varbit, varbit) varbit"),
    ("||", "jsonb_concat(jsonb, jsonb) jsonb"),
    ("-", "jsonb_delete(jsonb, text) jsonb"),
    ("-", "jsonb_delete(jsonb, int4) jsonb"),
    ("#-", "jsonb_delete_path(jsonb, text[]) jsonb"),
    ("?", "jsonb_exists(jsonb, text) bool"),
    ("?|", "jsonb_exists_any(jsonb, text[]) bool"),
    ("?&", "jsonb_exists_all(jsonb, text[]) bool"),
    ("@>", "jsonb_contains(jsonb, jsonb) bool"),
    ("<@", "jsonb_contained(jsonb, jsonb) bool"),
    ("->", "jsonb_object_field(jsonb, text) jsonb"),
    ("->>", "jsonb_object_field_text(jsonb, text) text"),
    ("->", "jsonb_array_element(jsonb, int4) jsonb"),
    ("->>", "jsonb_array_element_text(jsonb, int4) text"),
    ("->", "json_object_field(json, text) json"),
    ("->>", "json_object_field_text(json, text) text"),
    ("->", "json_array_element(json, int4) json"),
    ("->>", "json_array_element_text(json, int4) text"),
    ("@>", "arraycontains(anyarray, anyarray) bool"),
    ("<@", "arraycontained(anyarray, anyarray) bool"),
    ("&&", "arrayoverlap(anyarray, anyarray) bool"),
    ("~", "textregexeq(text, text) bool"),
    ("~*", "texticregexeq(text, text) bool"),
    ("&&", "tsquery_and(tsquery, tsquery) tsquery"),
    ("||", "tsquery_or(tsquery, tsquery) tsquery"),
    ("<->", "tsquery_phrase(tsquery, tsquery) tsquery"),
    ("@@", "ts_match_vq(tsvector, tsquery) bool"),
    ("+", "interval_pl(interval, interval) interval"),
    ("+", "int4pl(int4, int4) int4"),
    ("-", "int4mi(int4, int4) int4"),
    ("*", "int4mul(int4, int4) int4"),
    ("/", "int4div(int4, int4) int4"),
    ("+", "int8pl(int8, int8) int8"),
    ("-", "int8mi(int8, int8) int8"),
    ("*", "int8mul(int8, int8) int8"),
    ("/", "int8div(int8, int8) int8"),
    ("+", "float8pl(float8, float8) float8"),
    ("-", "float8mi(float8, float8) float8"),
    ("*", "float8mul(float8, float8) float8"),
    ("/", "float8div(float8, float8) float8"),
    ("&", "int2and(int2, int2) int2"),
    ("|", "int2or(int2, int2) int2"),
    ("#", "int2xor(int2, int2) int2"),
    ("%", "int2mod(int2, int2) int2"),
    ("&", "int4and(int4, int4) int4"),
    ("|", "int4or(int4, int4) int4"),
    ("#", "int4xor(int4, int4) int4"),
    ("%", "int4mod(int4, int4) int4"),
    ("&", "int8and(int8, int8) int8"),
    ("|", "int8or(int8, int8) int8"),
    ("#", "int8xor(int8, int8) int8"),
    ("%", "int8mod(int8, int8) int8"),
    ("+", "int2pl(int2, int2) int2"),
    ("-", "int2mi(int2, int2) int2"),
    ("*", "int2mul(int2, int2) int2"),
    ("/", "int2div(int2, int2) int2"),
    ("+", "float4pl(float4, float4) float4"),
    ("-", "float4mi(float4, float4) float4"),
    ("*", "float4mul(float4, float4) float4"),
    ("/", "float4div(float4, float4) float4"),
    ("&", "bitand(bit, bit) bit"),
    ("|", "bitor(bit, bit) bit"),
    ("#", "bitxor(bit, bit) bit"),
    ("%", "numeric_mod(numeric, numeric) numeric"),
    ("-", "interval_mi(interval, interval) interval"),
    ("+", "numeric_add(numeric, numeric) numeric"),
    ("-", "numeric_sub(numeric, numeric) numeric"),
    ("*", "numeric_mul(numeric, numeric) numeric"),
    ("/", "numeric_div(numeric, numeric) numeric"),
];

/// The six comparisons of each type, under what their names begin with.
macro_rules! comparisons {
    ($d:ident: $($start:literal $type:literal),*) => {$(
        comparisons!($d, $start, $type: "eq" Eq, "ne" NotEq, "lt" Lt, "le" LtEq, "gt" Gt, "ge" GtEq);
    )*};
    ($d:ident, $start:literal, $type:literal: $($end:literal $comparison:ident),*) => {$(
        $d.strict(concat!($start, $end, "(", $type, ", ", $type, ") bool"), |_, args| {
            Ok(Datum::Bool(Comparison::$comparison.holds(args[0].compare(&args[1]))))
        });
    )*};
}

/// The greater and the lesser of two values, by which `max` and `min` are defined.
macro_rules! extremes {
    ($d:ident: $($start:literal $type:literal),*) => {$(
        $d.strict(concat!($start, "larger(", $type, ", ", $type, ") ", $type), |_, args| {
            Ok(args[usize::from(args[0].compare(&args[1]).is_le())].clone())
        });
        $d.strict(concat!($start, "smaller(", $type, ", ", $type, ") ", $type), |_, args| {
            Ok(args[usize::from(args[0].compare(&args[1]).is_ge())].clone())
        });
    )*};
}

/// After all operators.
pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Immutable);
    comparisons!(d: "bool" "bool", "bytea" "bytea", "float4" "float4", "float8" "float8", "int2" "int2", "int4" "int4");
    comparisons!(d: "int8" "int8", "oid" "oid", "date_" "date", "interval_" "interval", "jsonb_" "jsonb", "numeric_" "numeric");
    comparisons!(d: "time_" "time", "timestamp_" "timestamp", "timestamptz_" "timestamptz", "uuid_" "uuid");
    comparisons!(d, "text", "text": "eq" Eq, "ne" NotEq, "_lt" Lt, "_le" LtEq, "_gt" Gt, "_ge" GtEq);
    extremes!(d: "float4" "float4", "float8" "float8", "int2" "int2", "int4" "int4", "int8" "int8", "oid" "oid", "text_" "text");
    extremes!(d: "date_" "date", "interval_" "interval", "numeric_" "numeric", "time_" "time", "timestamp_" "timestamp");
    extremes!(d: "timestamptz_" "timestamptz", "array_" "anyarray");
    d.strict("booland_statefunc(bool, bool) bool", |_, args| {
        Ok(Datum::Bool(args.iter().all(|it| *it == Datum::Bool(true))))
    });
    d.strict("boolor_statefunc(bool, bool) bool", |_, args| {
        Ok(Datum::Bool(args.contains(&Datum::Bool(true))))
    });
    for (symbol, signature) in NAMES {
        let named = constant(signature);
        let mut operators = registry.overloads(&operator_function(symbol)).iter();
        if let Some(operator) = operators.find(|it| it.arguments == named.arguments) {
            let function = ScalarFunction {
                name: named.name,
                returns: named.returns,
                kernel: None,
                ..operator.clone()
            };
            registry.add(function);
        }
    }
}
