//! `vector`: distances and arithmetic, as pgvector 0.8 has them.

use crate::functions::arithmetic::wrong_arguments;
use crate::functions::define::*;
use crate::functions::typed::typed;
use types::packed::bits::Bits;
use types::packed::vector::{Elements, Metric, Vector};
use types::{Datum, Error, Result, SqlState};

/// What a function or operator of two vectors measures, by its name in the registry.
pub fn metric_of(function: &str) -> Option<Metric> {
    match function {
        "op <->" | "l2_distance" => Some(Metric::Euclidean),
        "op <=>" | "cosine_distance" => Some(Metric::Cosine),
        "op <#>" | "vector_negative_inner_product" => Some(Metric::NegativeProduct),
        "op <+>" | "l1_distance" => Some(Metric::Taxicab),
        _ => None,
    }
}

pub(super) fn register(d: &mut Definitions<'_>) {
    distances(d);
    arithmetic(d);
    d.strict(
        "vector_dims(vector) int4",
        typed!(|a: Vector| a.0.len() as i32),
    );
    d.strict("vector_norm(vector) float8", typed!(|a: Vector| a.norm()));
    d.strict(
        "l2_normalize(vector) vector",
        typed!(|a: Vector| a.normalized()),
    );
    d.strict(
        "subvector(vector, int4, int4) vector",
        typed!(|a: Vector, start: i32, count: i32| part(&a, start, count)?),
    );
    d.strict(
        "binary_quantize(vector) bit",
        typed!(|a: Vector| Bits::fixed(a.0.iter().map(|it| *it > 0.0))),
    );
    for signature in [
        "op <~>(bit, bit) float8",
        "hamming_distance(bit, bit) float8",
    ] {
        d.strict(
            signature,
            typed!(|a: Bits, b: Bits| count(&a, &b, |a, b| a != b)?),
        );
    }
    for signature in [
        "op <%>(bit, bit) float8",
        "jaccard_distance(bit, bit) float8",
    ] {
        d.strict(
            signature,
            typed!(|a: Bits, b: Bits| {
                1.0 - count(&a, &b, |a, b| a && b)? / count(&a, &b, |a, b| a || b)?.max(1.0)
            }),
        );
    }
}

fn distances(d: &mut Definitions<'_>) {
    for signature in [
        "op <->(vector, vector) float8",
        "l2_distance(vector, vector) float8",
    ] {
        d.strict(signature, |_, args| {
            Ok(distance(Metric::Euclidean, args)?.into())
        });
    }
    for signature in [
        "op <=>(vector, vector) float8",
        "cosine_distance(vector, vector) float8",
    ] {
        d.strict(signature, |_, args| {
            Ok(distance(Metric::Cosine, args)?.into())
        });
    }
    for signature in [
        "op <#>(vector, vector) float8",
        "vector_negative_inner_product(vector, vector) float8",
    ] {
        d.strict(signature, |_, args| {
            Ok(distance(Metric::NegativeProduct, args)?.into())
        });
    }
    for signature in [
        "op <+>(vector, vector) float8",
        "l1_distance(vector, vector) float8",
    ] {
        d.strict(signature, |_, args| {
            Ok(distance(Metric::Taxicab, args)?.into())
        });
    }
    d.strict("inner_product(vector, vector) float8", |_, args| {
        Ok((-distance(Metric::NegativeProduct, args)?).into())
    });
}

fn arithmetic(d: &mut Definitions<'_>) {
    d.strict(
        "op +(vector, vector) vector",
        typed!(|a: Vector, b: Vector| a.combined(&b, |a, b| a + b)?),
    );
    d.strict(
        "op -(vector, vector) vector",
        typed!(|a: Vector, b: Vector| a.combined(&b, |a, b| a - b)?),
    );
    d.strict(
        "op *(vector, vector) vector",
        typed!(|a: Vector, b: Vector| product(&a, &b)?),
    );
    d.strict(
        "op ||(vector, vector) vector",
        typed!(|a: Vector, b: Vector| Vector::checked([a.0, b.0].concat())?),
    );
}

fn distance(metric: Metric, args: &[Datum]) -> Result<f64> {
    match [0, 1].map(|at| args.get(at).and_then(Elements::of)) {
        [Some(a), Some(b)] => metric.distance(a, b),
        _ => Err(wrong_arguments("a distance of vectors")),
    }
}

fn product(a: &Vector, b: &Vector) -> Result<Vector> {
    let product = a.combined(b, |a, b| a * b)?;
    let mut all = a.0.iter().zip(&b.0).zip(&product.0);
    match all.any(|((a, b), product)| *product == 0.0 && *a != 0.0 && *b != 0.0) {
        true => Err(out_of_range("value out of range: underflow")),
        false => Ok(product),
    }
}

/// As `substring` counts.
fn part(a: &Vector, start: i32, count: i32) -> Result<Vector> {
    let place = |number: i64| (number - 1).clamp(0, a.0.len() as i64) as usize;
    let range = place(start.into())..place(i64::from(start) + i64::from(count));
    Vector::checked(a.0.get(range).unwrap_or_default().to_vec())
}

/// The places at which two bit strings meet a test.
fn count(a: &Bits, b: &Bits, test: fn(bool, bool) -> bool) -> Result<f64> {
    let (a, b) = (&a.bits, &b.bits);
    if a.len() != b.len() {
        let message = format!("different bit lengths {} and {}", a.len(), b.len());
        return Err(Error::new(SqlState::DATA_EXCEPTION, message));
    }
    Ok(a.iter().zip(b).filter(|(a, b)| test(**a, **b)).count() as f64)
}
