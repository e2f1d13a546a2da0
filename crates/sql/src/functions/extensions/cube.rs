//! `cube`: boxes and points in many dimensions. A dimension that a value lacks counts as 0.

use crate::functions::define::*;
use crate::functions::typed::typed;
use types::packed::cube::{Cube, MAX_DIMENSIONS};
use types::{Datum, Error, Result, SqlState};

pub(super) fn register(d: &mut Definitions<'_>) {
    constructors(d);
    coordinates(d);
    relations(d);
    distances(d);
}

fn constructors(d: &mut Definitions<'_>) {
    for signature in ["cube(float8) cube", "cube(float8, float8) cube"] {
        d.strict(
            signature,
            typed!(|a: f64, b: Option<f64>| Cube(vec![(a, b.unwrap_or(a))])),
        );
    }
    for signature in ["cube(cube, float8) cube", "cube(cube, float8, float8) cube"] {
        d.strict(
            signature,
            typed!(|cube: Cube, a: f64, b: Option<f64>| {
                Cube::checked([cube.0, vec![(a, b.unwrap_or(a))]].concat())?
            }),
        );
    }
    for signature in ["cube(float8[]) cube", "cube(float8[], float8[]) cube"] {
        d.strict(
            signature,
            typed!(|a: &Datum, b: Option<&Datum>| of_corners(a, b.unwrap_or(a))?),
        );
    }
    d.strict(
        "cube_subset(cube, int4[]) cube",
        typed!(|cube: Cube, dimensions: &Datum| subset(&cube, dimensions)?),
    );
    d.strict(
        "cube_union(cube, cube) cube",
        typed!(|a: Cube, b: Cube| {
            let sides = a.beside(&b).map(|[a, b]| (a.0.min(b.0), a.1.max(b.1)));
            Cube(sides.collect())
        }),
    );
    d.strict(
        "cube_inter(cube, cube) cube",
        typed!(|a: Cube, b: Cube| {
            let sides = a.beside(&b).map(|[a, b]| (a.0.max(b.0), a.1.min(b.1)));
            Cube(sides.collect())
        }),
    );
    d.strict(
        "cube_enlarge(cube, float8, int4) cube",
        typed!(|cube: Cube, by: f64, dimensions: i32| enlarged(&cube, by, dimensions)),
    );
}

fn coordinates(d: &mut Definitions<'_>) {
    d.strict("cube_dim(cube) int4", typed!(|a: Cube| a.0.len() as i32));
    d.strict("cube_is_point(cube) bool", typed!(|a: Cube| a.is_point()));
    d.strict(
        "cube_size(cube) float8",
        typed!(|a: Cube| match a.is_point() {
            true => 0.0,
            false => a.0.iter().map(|(a, b)| (b - a).abs()).product::<f64>(),
        }),
    );
    d.strict(
        "cube_ll_coord(cube, int4) float8",
        typed!(|a: Cube, number: i32| a.side(place(number.into())).0),
    );
    d.strict(
        "cube_ur_coord(cube, int4) float8",
        typed!(|a: Cube, number: i32| a.side(place(number.into())).1),
    );
    for signature in ["op ->(cube, int4) float8", "cube_coord(cube, int4) float8"] {
        d.strict(
            signature,
            typed!(|a: Cube, number: i32| {
                let mut all = a.0.iter().map(|it| it.0).chain(a.0.iter().map(|it| it.1));
                let missing = || element_error(format!("cube index {number} is out of bounds"));
                all.nth(place(number.into())).ok_or_else(missing)?
            }),
        );
    }
    for signature in [
        "op ~>(cube, int4) float8",
        "cube_coord_llur(cube, int4) float8",
    ] {
        d.strict(signature, typed!(|a: Cube, number: i32| end(&a, number)?));
    }
}

fn relations(d: &mut Definitions<'_>) {
    for signature in ["op @>(cube, cube) bool", "cube_contains(cube, cube) bool"] {
        d.strict(signature, typed!(|a: Cube, b: Cube| contains(&a, &b)));
    }
    for signature in ["op <@(cube, cube) bool", "cube_contained(cube, cube) bool"] {
        d.strict(signature, typed!(|a: Cube, b: Cube| contains(&b, &a)));
    }
    for signature in ["op &&(cube, cube) bool", "cube_overlap(cube, cube) bool"] {
        d.strict(
            signature,
            typed!(|a: Cube, b: Cube| a.gaps(&b).all(|gap| gap == 0.0)),
        );
    }
}

fn distances(d: &mut Definitions<'_>) {
    for signature in [
        "op <->(cube, cube) float8",
        "cube_distance(cube, cube) float8",
    ] {
        d.strict(signature, typed!(|a: Cube, b: Cube| a.distance(&b)));
    }
    for signature in [
        "op <#>(cube, cube) float8",
        "distance_taxicab(cube, cube) float8",
    ] {
        d.strict(
            signature,
            typed!(|a: Cube, b: Cube| a.gaps(&b).fold(0.0, |sum, gap| sum + gap)),
        );
    }
    for signature in [
        "op <=>(cube, cube) float8",
        "distance_chebyshev(cube, cube) float8",
    ] {
        d.strict(
            signature,
            typed!(|a: Cube, b: Cube| a.gaps(&b).fold(0.0, f64::max)),
        );
    }
}

/// With each side longer by `by` at both ends, and in at least so many dimensions if it grows. A side shrinks to its middle at most.
pub(super) fn enlarged(cube: &Cube, by: f64, dimensions: i32) -> Cube {
    let wanted = usize::try_from(dimensions).ok().filter(|_| by > 0.0);
    let dimensions = wanted.unwrap_or(0).clamp(cube.0.len(), MAX_DIMENSIONS);
    let side = |at| match cube.side(at) {
        (low, high) if low - by > high + by => {
            let middle = ((low - by) + (high + by)) / 2.0;
            (middle, middle)
        }
        (low, high) => (low - by, high + by),
    };
    Cube((0..dimensions).map(side).collect())
}

/// As in PostgreSQL, dimensions that only the outer one has are not looked at.
fn contains(outer: &Cube, inner: &Cube) -> bool {
    let mut sides = outer.beside(inner).take(inner.0.len());
    sides.all(|[outer, inner]| outer.0 <= inner.0 && inner.1 <= outer.1)
}

/// The lower end of dimension k has the number 2k − 1, the upper one 2k. A negative number gives the negative of that end.
fn end(cube: &Cube, number: i32) -> Result<f64> {
    if number == 0 {
        return Err(element_error("zero cube index is not defined"));
    }
    let at = place(i64::from(number).abs());
    let (low, high) = cube.side(at / 2);
    let end = if at.is_multiple_of(2) { low } else { high };
    Ok(if number < 0 { -end } else { end })
}

/// From 0, of a number from 1. Beyond all dimensions if that is not positive.
fn place(number: i64) -> usize {
    usize::try_from(number - 1).unwrap_or(usize::MAX)
}

fn of_corners(first: &Datum, second: &Datum) -> Result<Cube> {
    let (first, second) = (elements(first)?, elements(second)?);
    if first.len() != second.len() {
        return Err(element_error("UR and LL arrays must be of same length"));
    }
    let side = |at| Ok((float8(first, at)?, float8(second, at)?));
    Cube::checked((0..first.len()).map(side).collect::<Result<_>>()?)
}

fn subset(cube: &Cube, dimensions: &Datum) -> Result<Cube> {
    let numbers = elements(dimensions)?;
    let side = |at| {
        let side = cube.0.get(place(int4(numbers, at)?.into())).copied();
        side.ok_or_else(|| element_error("Index out of bounds"))
    };
    Cube::checked((0..numbers.len()).map(side).collect::<Result<_>>()?)
}

fn elements(array: &Datum) -> Result<&[Datum]> {
    match array {
        Datum::Array(array) if !array.elements.iter().any(Datum::is_null) => Ok(&array.elements),
        _ => Err(element_error("cannot work with arrays containing NULLs")),
    }
}

/// `array_subscript_error`, which PostgreSQL has for all of these.
fn element_error(message: impl Into<String>) -> Error {
    Error::new(SqlState(*b"2202E"), message)
}
