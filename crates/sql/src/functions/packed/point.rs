//! Points: their coordinates, sums and distances.

use crate::functions::define::*;
use crate::functions::typed::typed;
use types::packed::point::Point;

/// Coordinates that differ by no more are the same for `~=`, as in PostgreSQL.
const EPSILON: f64 = 1e-6;

pub(super) fn register(d: &mut Definitions<'_>) {
    d.strict(
        "point(float8, float8) point",
        typed!(|x: f64, y: f64| Point(x, y)),
    );
    d.strict(
        "op [](point, int4) float8",
        typed!(|a: Point, at: i32| [a.0, a.1].get(at as usize).copied()),
    );
    d.strict(
        "op +(point, point) point",
        typed!(|a: Point, b: Point| Point(a.0 + b.0, a.1 + b.1)),
    );
    d.strict(
        "op -(point, point) point",
        typed!(|a: Point, b: Point| Point(a.0 - b.0, a.1 - b.1)),
    );
    d.strict(
        "op <->(point, point) float8",
        typed!(|a: Point, b: Point| (a.0 - b.0).hypot(a.1 - b.1)),
    );
    d.strict(
        "op ~=(point, point) bool",
        typed!(|a: Point, b: Point| (a.0 - b.0).abs().max((a.1 - b.1).abs()) <= EPSILON),
    );
}
