//! `earthdistance`: great circles on a sphere, between points of `cube` in metres, or between `point`s in statute miles.

use super::cube::enlarged;
use crate::functions::define::*;
use crate::functions::typed::typed;
use std::f64::consts::{PI, TAU};
use types::packed::cube::{Cube, EARTH_RADIUS, Earth};
use types::packed::geometry::Point;
use types::{Datum, Result};

const RADIUS_MILES: f64 = 3958.747716;
const RADIANS_PER_DEGREE: f64 = PI / 180.0;

pub(super) fn register(d: &mut Definitions<'_>) {
    d.strict("earth() float8", |_, _| Ok(Datum::Float8(EARTH_RADIUS)));
    d.strict("sec_to_gc(float8) float8", typed!(|chord: f64| arc(chord)));
    d.strict("gc_to_sec(float8) float8", typed!(|arc: f64| chord(arc)));
    d.strict(
        "ll_to_earth(float8, float8) earth",
        typed!(|latitude: f64, longitude: f64| on_surface(latitude, longitude)?),
    );
    d.strict(
        "latitude(earth) float8",
        typed!(|at: Earth| {
            (at.0.side(2).0 / EARTH_RADIUS).clamp(-1.0, 1.0).asin() / RADIANS_PER_DEGREE
        }),
    );
    d.strict(
        "longitude(earth) float8",
        typed!(|at: Earth| at.0.side(1).0.atan2(at.0.side(0).0) / RADIANS_PER_DEGREE),
    );
    d.strict(
        "earth_distance(earth, earth) float8",
        typed!(|a: Earth, b: Earth| arc(a.0.distance(&b.0))),
    );
    d.strict(
        "earth_box(earth, float8) cube",
        typed!(|center: Earth, radius: f64| enlarged(&center.0, chord(radius), 3)),
    );
    for signature in [
        "op <@>(point, point) float8",
        "geo_distance(point, point) float8",
    ] {
        d.strict(signature, typed!(|a: Point, b: Point| miles(a, b)));
    }
}

/// From degrees.
fn on_surface(latitude: f64, longitude: f64) -> Result<Earth> {
    let [latitude, longitude] = [latitude, longitude].map(|it| it * RADIANS_PER_DEGREE);
    let parallel = EARTH_RADIUS * latitude.cos();
    let point = [
        parallel * longitude.cos(),
        parallel * longitude.sin(),
        EARTH_RADIUS * latitude.sin(),
    ];
    Earth::checked(Cube(point.map(|it| (it, it)).into()))
}

/// The way over the surface between the ends of a straight line.
fn arc(chord: f64) -> f64 {
    2.0 * EARTH_RADIUS * (chord / (2.0 * EARTH_RADIUS)).clamp(0.0, 1.0).asin()
}

fn chord(arc: f64) -> f64 {
    2.0 * EARTH_RADIUS * (arc / (2.0 * EARTH_RADIUS)).clamp(0.0, PI / 2.0).sin()
}

/// The haversine formula, for points of a longitude and a latitude in degrees.
fn miles(a: Point, b: Point) -> f64 {
    let [a, b] = [a, b].map(|it| Point(it.0 / 360.0 * TAU, it.1 / 360.0 * TAU));
    let apart = (a.0 - b.0).abs();
    let apart = if apart > PI { TAU - apart } else { apart };
    let (across, along) = (((a.1 - b.1).abs() / 2.0).sin(), (apart / 2.0).sin());
    let sine = (across * across + a.1.cos() * b.1.cos() * along * along).sqrt();
    2.0 * RADIUS_MILES * sine.min(1.0).asin()
}
