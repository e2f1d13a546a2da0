//! Multiranges (PostgreSQL's manual, section 9.20). Where one side is a range it is read as a multirange.

use super::ranges::both;
use crate::functions::define::*;
use crate::functions::typed::typed;
use std::sync::Arc;
use types::packed::multirange::{self, Multirange};
use types::packed::range::{Cut, Range};
use types::packed::{Kind, Value};
use types::{Array, Datum, Error, Result, SqlState};

pub(super) fn register(d: &mut Definitions<'_>) {
    constructors(d);
    tests(d);
    d.of_ranges(
        "lower(int4multirange) int4",
        typed!(|a: Multirange| a.hull().cuts.map(|cuts| cuts.0.value().clone())),
    );
    d.of_ranges(
        "upper(int4multirange) int4",
        typed!(|a: Multirange| a.hull().cuts.map(|cuts| cuts.1.value().clone())),
    );
    d.of_ranges(
        "isempty(int4multirange) bool",
        typed!(|a: Multirange| a.is_empty()),
    );
    d.of_ranges(
        "lower_inc(int4multirange) bool",
        typed!(|a: Multirange| a.hull().included().0),
    );
    d.of_ranges(
        "upper_inc(int4multirange) bool",
        typed!(|a: Multirange| a.hull().included().1),
    );
    d.of_ranges(
        "lower_inf(int4multirange) bool",
        typed!(|a: Multirange| matches!(a.hull().cuts, Some((Cut::Bottom, _)))),
    );
    d.of_ranges(
        "upper_inf(int4multirange) bool",
        typed!(|a: Multirange| matches!(a.hull().cuts, Some((_, Cut::Top)))),
    );
    d.of_ranges(
        "range_merge(int4multirange) int4range",
        typed!(|a: Multirange| a.hull()),
    );
    d.of_ranges(
        "set unnest(int4multirange) int4range[]",
        typed!(|a: Multirange| as_array(&a)),
    );
    d.of_ranges(
        "op +(int4multirange, int4multirange) int4multirange",
        typed!(|a: Multirange, b: Multirange| a.union(b)),
    );
    d.of_ranges(
        "op *(int4multirange, int4multirange) int4multirange",
        typed!(|a: Multirange, b: Multirange| a.intersection(&b)),
    );
    d.of_ranges(
        "op -(int4multirange, int4multirange) int4multirange",
        typed!(|a: Multirange, b: Multirange| a.difference(&b)),
    );
}

fn constructors(d: &mut Definitions<'_>) {
    d.of_ranges(
        "multirange(int4range) int4multirange",
        typed!(|a: Multirange| a),
    );
    d.nullable(
        "datemultirange(variadic daterange) datemultirange",
        |_, args| construct(&multirange::DATEMULTIRANGE, args),
    );
    d.nullable(
        "int4multirange(variadic int4range) int4multirange",
        |_, args| construct(&multirange::INT4MULTIRANGE, args),
    );
    d.nullable(
        "int8multirange(variadic int8range) int8multirange",
        |_, args| construct(&multirange::INT8MULTIRANGE, args),
    );
    d.nullable(
        "nummultirange(variadic numrange) nummultirange",
        |_, args| construct(&multirange::NUMMULTIRANGE, args),
    );
    d.nullable("tsmultirange(variadic tsrange) tsmultirange", |_, args| {
        construct(&multirange::TSMULTIRANGE, args)
    });
    d.nullable(
        "tstzmultirange(variadic tstzrange) tstzmultirange",
        |_, args| construct(&multirange::TSTZMULTIRANGE, args),
    );
}

/// An operator between two multiranges, and between a multirange and a range on either side.
macro_rules! test {
    ($d:ident, $symbol:literal, $holds:expr) => {
        for signature in [
            concat!("op ", $symbol, "(int4multirange, int4multirange) bool"),
            concat!("op ", $symbol, "(int4multirange, int4range) bool"),
            concat!("op ", $symbol, "(int4range, int4multirange) bool"),
        ] {
            $d.of_ranges(signature, |_, args| {
                let holds: fn(&Multirange, &Multirange) -> bool = $holds;
                Ok(Datum::Bool(holds(
                    &Multirange::of(&args[0])?,
                    &Multirange::of(&args[1])?,
                )))
            });
        }
    };
}

fn tests(d: &mut Definitions<'_>) {
    d.of_ranges(
        "op @>(int4multirange, int4) bool",
        typed!(|a: Multirange, value: &Datum| a.ranges().any(|it| it.contains(value))),
    );
    d.of_ranges(
        "op <@(int4, int4multirange) bool",
        typed!(|value: &Datum, a: Multirange| a.ranges().any(|it| it.contains(value))),
    );
    test!(d, "@>", |a, b| b.difference(a).is_empty());
    test!(d, "<@", |a, b| a.difference(b).is_empty());
    test!(d, "&&", |a, b| !a.intersection(b).is_empty());
    test!(d, "<<", |a, b| both(&a.hull(), &b.hull(), |a, b| a.1
        <= b.0));
    test!(d, ">>", |a, b| both(&a.hull(), &b.hull(), |a, b| a.0
        >= b.1));
    test!(d, "&<", |a, b| both(&a.hull(), &b.hull(), |a, b| a.1
        <= b.1));
    test!(d, "&>", |a, b| both(&a.hull(), &b.hull(), |a, b| a.0
        >= b.0));
    test!(d, "-|-", |a, b| both(&a.hull(), &b.hull(), |a, b| a.1
        == b.0
        || b.1 == a.0));
}

fn construct(kind: &Kind, args: &[Datum]) -> Result<Datum> {
    match args {
        [Datum::Null] => Ok(Datum::Null),
        _ if args.iter().any(Datum::is_null) => Err(Error::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "multirange values cannot contain null members",
        )),
        _ => Ok(Multirange::empty(kind)?.with_all(args)?.pack()),
    }
}

fn as_array(whole: &Multirange) -> Datum {
    let ranges = whole.ranges().map(|range| Range::pack(&range)).collect();
    Datum::Array(Arc::new(Array::from_elements(
        whole.hull().kind().sql_type(),
        ranges,
    )))
}
