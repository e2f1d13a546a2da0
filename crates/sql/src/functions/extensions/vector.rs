//! `vector`, `halfvec` and `sparsevec`: distances and arithmetic, as pgvector 0.8 has them.

use crate::functions::arithmetic::wrong_arguments;
use crate::functions::define::*;
use crate::functions::typed::typed;
use types::packed::Value;
use types::packed::bits::Bits;
use types::packed::vector::{Elements, Metric, SparseVector, Vector};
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
    parts(d);
    lengths(d);
    bit_distances(d);
}

fn parts(d: &mut Definitions<'_>) {
    d.strict_all(
        &["vector_dims(vector) int4", "vector_dims(halfvec) int4"],
        typed!(|a: Vector| a.elements.len() as i32),
    );
    d.strict_all(
        &[
            "subvector(vector, int4, int4) vector",
            "subvector(halfvec, int4, int4) halfvec",
        ],
        typed!(|a: Vector, start: i32, count: i32| part(&a, start, count)?),
    );
    d.strict_all(
        &[
            "binary_quantize(vector) bit",
            "binary_quantize(halfvec) bit",
        ],
        typed!(|a: Vector| Bits::fixed(a.elements.iter().map(|it| *it > 0.0))),
    );
}

fn lengths(d: &mut Definitions<'_>) {
    d.strict_all(
        &["vector_norm(vector) float8", "l2_norm(halfvec) float8"],
        typed!(|a: Vector| a.norm()),
    );
    d.strict(
        "l2_norm(sparsevec) float8",
        typed!(|a: SparseVector| a.norm()),
    );
    d.strict_all(
        &[
            "l2_normalize(vector) vector",
            "l2_normalize(halfvec) halfvec",
        ],
        typed!(|a: Vector| a.normalized()),
    );
    d.strict(
        "l2_normalize(sparsevec) sparsevec",
        typed!(|a: SparseVector| a.normalized()),
    );
}

fn bit_distances(d: &mut Definitions<'_>) {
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
    d.strict_all(
        &[
            "op <->(vector, vector) float8",
            "l2_distance(vector, vector) float8",
            "op <->(halfvec, halfvec) float8",
            "l2_distance(halfvec, halfvec) float8",
            "op <->(sparsevec, sparsevec) float8",
            "l2_distance(sparsevec, sparsevec) float8",
        ],
        |_, args| Ok(distance(Metric::Euclidean, args)?.into()),
    );
    d.strict_all(
        &[
            "op <=>(vector, vector) float8",
            "cosine_distance(vector, vector) float8",
            "op <=>(halfvec, halfvec) float8",
            "cosine_distance(halfvec, halfvec) float8",
            "op <=>(sparsevec, sparsevec) float8",
            "cosine_distance(sparsevec, sparsevec) float8",
        ],
        |_, args| Ok(distance(Metric::Cosine, args)?.into()),
    );
    d.strict_all(
        &[
            "op <#>(vector, vector) float8",
            "vector_negative_inner_product(vector, vector) float8",
            "op <#>(halfvec, halfvec) float8",
            "halfvec_negative_inner_product(halfvec, halfvec) float8",
            "op <#>(sparsevec, sparsevec) float8",
            "sparsevec_negative_inner_product(sparsevec, sparsevec) float8",
        ],
        |_, args| Ok(distance(Metric::NegativeProduct, args)?.into()),
    );
    d.strict_all(
        &[
            "op <+>(vector, vector) float8",
            "l1_distance(vector, vector) float8",
            "op <+>(halfvec, halfvec) float8",
            "l1_distance(halfvec, halfvec) float8",
            "op <+>(sparsevec, sparsevec) float8",
            "l1_distance(sparsevec, sparsevec) float8",
        ],
        |_, args| Ok(distance(Metric::Taxicab, args)?.into()),
    );
    d.strict_all(
        &[
            "inner_product(vector, vector) float8",
            "inner_product(halfvec, halfvec) float8",
            "inner_product(sparsevec, sparsevec) float8",
        ],
        |_, args| Ok((-distance(Metric::NegativeProduct, args)?).into()),
    );
}

fn arithmetic(d: &mut Definitions<'_>) {
    d.strict_all(
        &[
            "op +(vector, vector) vector",
            "op +(halfvec, halfvec) halfvec",
        ],
        typed!(|a: Vector, b: Vector| a.combined(&b, |a, b| a + b)?),
    );
    d.strict_all(
        &[
            "op -(vector, vector) vector",
            "op -(halfvec, halfvec) halfvec",
        ],
        typed!(|a: Vector, b: Vector| a.combined(&b, |a, b| a - b)?),
    );
    d.strict_all(
        &[
            "op *(vector, vector) vector",
            "op *(halfvec, halfvec) halfvec",
        ],
        typed!(|a: Vector, b: Vector| product(&a, &b)?),
    );
    d.strict_all(
        &[
            "op ||(vector, vector) vector",
            "op ||(halfvec, halfvec) halfvec",
        ],
        typed!(|a: Vector, b: Vector| Vector::checked(
            [a.elements, b.elements].concat(),
            a.precision
        )?),
    );
}

fn distance(metric: Metric, args: &[Datum]) -> Result<f64> {
    let [a, b] = args else {
        return Err(wrong_arguments("a distance of vectors"));
    };
    match (Elements::of(a), Elements::of(b)) {
        (Some(a), Some(b)) => metric.distance(a, b),
        _ => SparseVector::unpack(a)?.distance(&SparseVector::unpack(b)?, metric),
    }
}

fn product(a: &Vector, b: &Vector) -> Result<Vector> {
    let product = a.combined(b, |a, b| a * b)?;
    let mut all = a.elements.iter().zip(&b.elements).zip(&product.elements);
    match all.any(|((a, b), product)| *product == 0.0 && *a != 0.0 && *b != 0.0) {
        true => Err(out_of_range("value out of range: underflow")),
        false => Ok(product),
    }
}

/// As `substring` counts.
fn part(a: &Vector, start: i32, count: i32) -> Result<Vector> {
    let place = |number: i64| (number - 1).clamp(0, a.elements.len() as i64) as usize;
    let range = place(start.into())..place(i64::from(start) + i64::from(count));
    Vector::checked(
        a.elements.get(range).unwrap_or_default().to_vec(),
        a.precision,
    )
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
