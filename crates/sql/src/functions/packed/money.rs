//! Arithmetic of `money`. A division by an integer truncates; with floats, results are rounded to cents.

use crate::functions::define::*;
use crate::functions::typed::typed;
use types::packed::money::Money;
use types::{Datum, Error, Result, SqlState};

pub(super) fn register(d: &mut Definitions<'_>) {
    d.strict(
        "op +(money, money) money",
        typed!(|a: Money, b: Money| Money::checked(a.0.checked_add(b.0))?),
    );
    d.strict(
        "op -(money, money) money",
        typed!(|a: Money, b: Money| Money::checked(a.0.checked_sub(b.0))?),
    );
    d.strict(
        "op /(money, money) float8",
        typed!(|a: Money, b: Money| a.0 as f64 / divisor(b.0)? as f64),
    );
    for signature in [
        "op *(money, int2) money",
        "op *(money, int4) money",
        "op *(money, int8) money",
    ] {
        d.strict(
            signature,
            typed!(|a: Money, n: &Datum| Money::checked(a.0.checked_mul(whole(n)))?),
        );
    }
    for signature in [
        "op *(int2, money) money",
        "op *(int4, money) money",
        "op *(int8, money) money",
    ] {
        d.strict(
            signature,
            typed!(|n: &Datum, a: Money| Money::checked(a.0.checked_mul(whole(n)))?),
        );
    }
    for signature in [
        "op /(money, int2) money",
        "op /(money, int4) money",
        "op /(money, int8) money",
    ] {
        d.strict(
            signature,
            typed!(|a: Money, n: &Datum| Money::checked(a.0.checked_div(divisor(whole(n))?))?),
        );
    }
    d.strict(
        "op *(money, float8) money",
        typed!(|a: Money, n: f64| rounded(a.0 as f64 * n)?),
    );
    d.strict(
        "op *(float8, money) money",
        typed!(|n: f64, a: Money| rounded(a.0 as f64 * n)?),
    );
    d.strict(
        "op /(money, float8) money",
        typed!(|a: Money, n: f64| rounded(a.0 as f64 / divisor(n)?)?),
    );
}

fn whole(integer: &Datum) -> i64 {
    integer.as_i64().unwrap_or(0)
}

fn divisor<T: Default + PartialEq>(number: T) -> Result<T> {
    (number != T::default())
        .then_some(number)
        .ok_or_else(|| Error::new(SqlState::DIVISION_BY_ZERO, "division by zero"))
}

fn rounded(cents: f64) -> Result<Money> {
    Money::checked((cents.abs() < i64::MAX as f64).then(|| cents.round_ties_even() as i64))
}
