//! Random numbers, and `setseed`.
//!
//! They come from the node's generator until a session sets a seed. From then on that session draws from PostgreSQL's generator,
//! xoroshiro128**, and makes its numbers of the bits as PostgreSQL does (`pg_prng.c`): the same seed gives the same numbers.

use super::define::*;
use super::{Registry, Volatility};
use crate::context::StatementContext;
use parking_lot::Mutex;
use rand_xoshiro::Xoroshiro128StarStar;
use rand_xoshiro::rand_core::{RngCore, SeedableRng};
use types::{Datum, Error, Numeric, Result, SqlState};

/// The name of the function that sets a seed.
pub(crate) const SET_SEED: &str = "setseed";
/// The parameter that does the same. No value of it is kept.
pub(crate) const SEED_PARAMETER: &str = "seed";
/// Random fractions are multiples of 2^-52, and a seed has as many bits.
const FRACTION_BITS: u32 = 52;

/// A session's generator, once it has set a seed. No rollback takes numbers back.
pub type Seeded = Mutex<Option<Xoroshiro128StarStar>>;

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Volatile);
    d.strict("random() float8", |context, _| {
        Ok(Datum::Float8(fraction(context)))
    });
    d.strict("random(int4, int4) int4", |context, args| {
        let value = between(context, int4(args, 0)?.into(), int4(args, 1)?.into())?;
        Ok(Datum::Int4(value as i32))
    });
    d.strict("random(int8, int8) int8", |context, args| {
        between(context, int8(args, 0)?, int8(args, 1)?).map(Datum::Int8)
    });
    d.strict("random(numeric, numeric) numeric", |context, args| {
        let (low, high) = (numeric(args, 0)?, numeric(args, 1)?);
        let scale = low.scale().max(high.scale());
        let parts = low
            .to_i128_at_scale(scale)
            .zip(high.to_i128_at_scale(scale));
        let narrow = parts.and_then(|(a, b)| i64::try_from(a).ok().zip(i64::try_from(b).ok()));
        let Some((low, high)) = narrow else {
            return Err(Error::unsupported("random over such wide bounds"));
        };
        let value = between(context, low, high)?;
        Ok(Datum::Numeric(Numeric::from_i128(value.into(), scale)))
    });
    d.strict("random_normal() float8", |context, _| {
        Ok(Datum::Float8(normal(context)))
    });
    d.strict("random_normal(float8) float8", |context, args| {
        Ok(Datum::Float8(normal(context) + float8(args, 0)?))
    });
    d.strict("random_normal(float8, float8) float8", |context, args| {
        let value = normal(context) * float8(args, 1)? + float8(args, 0)?;
        Ok(Datum::Float8(value))
    });
    d.strict("setseed(float8) void", |context, args| {
        set_seed(context, float8(args, 0)?).map(|()| Datum::void())
    });
}

/// Whether the function's values follow a seed.
pub(crate) fn follows_seed(function: &super::ScalarFunction) -> bool {
    function.callee.is_none() && matches!(function.name, "random" | "random_normal")
}

fn set_seed(context: &StatementContext, seed: f64) -> Result<()> {
    if !(-1.0..=1.0).contains(&seed) {
        return Err(invalid(format!(
            "setseed parameter {seed} is out of allowed range [-1,1]"
        )));
    }
    let seeded = context.effects.seeded();
    let seeded = seeded.ok_or_else(|| Error::unsupported("setseed() in this place"))?;
    begin(seeded, seed);
    Ok(())
}

/// `SET seed`. `None`: RESET, which is refused.
pub(crate) fn set_seed_parameter(seeded: &Seeded, value: Option<&str>) -> Result<()> {
    let Some(value) = value else {
        let message = "parameter \"seed\" cannot be reset";
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    };
    match value.trim().parse::<f64>() {
        Ok(seed) if (-1.0..=1.0).contains(&seed) => {
            begin(seeded, seed);
            Ok(())
        }
        Ok(seed) => Err(invalid(format!(
            "{seed} is outside the valid range for parameter \"seed\" (-1 .. 1)"
        ))),
        Err(_) => Err(invalid(format!(
            "invalid value for parameter \"seed\": \"{value}\""
        ))),
    }
}

fn begin(seeded: &Seeded, seed: f64) {
    let whole = (((1_u64 << FRACTION_BITS) - 1) as f64 * seed) as i64;
    *seeded.lock() = Some(Xoroshiro128StarStar::seed_from_u64(whole as u64));
}

fn bits(context: &StatementContext) -> u64 {
    let seeded = context.effects.seeded();
    let own = seeded.and_then(|it| it.lock().as_mut().map(RngCore::next_u64));
    own.unwrap_or_else(|| context.env.rng.next_u64())
}

/// A random number in [0, 1).
fn fraction(context: &StatementContext) -> f64 {
    (bits(context) >> (u64::BITS - FRACTION_BITS)) as f64 / (1_u64 << FRACTION_BITS) as f64
}

/// A random integer in `low..=high`.
fn between(context: &StatementContext, low: i64, high: i64) -> Result<i64> {
    if low > high {
        return Err(invalid(
            "lower bound must be less than or equal to upper bound",
        ));
    }
    let span = high.abs_diff(low);
    if span == 0 {
        return Ok(low);
    }
    // More than half of the tries succeed.
    loop {
        let step = bits(context) >> span.leading_zeros();
        if step <= span {
            return Ok(low.wrapping_add_unsigned(step));
        }
    }
}

/// A normally distributed number, by Box and Muller's method.
fn normal(context: &StatementContext) -> f64 {
    let radius = (-2.0 * (1.0 - fraction(context)).ln()).sqrt();
    radius * (std::f64::consts::TAU * (1.0 - fraction(context))).sin()
}
