//! The box around a value, on a grid of whole numbers.
//!
//! Coordinates are rounded, and never change their order by that. So the extents of values that meet do, too. How they are computed is
//! part of what is stored.

use types::compare::DatumKey;
use types::packed::cube::{CUBE, Cube, EARTH};
use types::packed::geometry::{
    BOX, CIRCLE, Circle, EPSILON, POINT, POLYGON, Point, Polygon, Rectangle,
};
use types::packed::multirange::Multirange;
use types::packed::range::{self, Cut, Range};
use types::packed::{Kind, Value};
use types::{Datum, Result, SqlType, key};

/// Further ones of a cube are not looked at.
pub(super) const MAX_DIMENSIONS: usize = 3;
/// Steps of the grid in one unit, for one, two and three dimensions. It ends at ±1e26, ±8e12 and ±1e8; what lies beyond is at its edge.
const STEPS: [f64; MAX_DIMENSIONS] = [(1u64 << 40) as f64, (1 << 20) as f64, (1 << 14) as f64];
/// Of a shape's largest coordinate: more than geometric operators lose by rounding.
const ROUNDING_SHARE: f64 = 1e-14;
/// Beyond it they may overflow, and give any answer.
const MAX_COORDINATE: f64 = 1e100;

/// The lower and the upper end in one dimension.
pub(super) type Side = (f64, f64);

const ENDLESS: Side = (f64::NEG_INFINITY, f64::INFINITY);

/// Two corners, which belong to it. In each, the bits of the coordinates take turns (Morton's Z-order).
#[derive(Clone, Copy)]
pub(super) struct Extent {
    pub dimensions: usize,
    pub low: u128,
    pub high: u128,
}

/// Whether an index keeps the extents of such values.
pub fn has_extent(sql_type: &SqlType) -> bool {
    let shapes = [&POINT, &BOX, &CIRCLE, &POLYGON, &CUBE, &EARTH];
    sql_type.category() == 'R' || shapes.iter().any(|kind| kind.is(sql_type))
}

/// The bits of each coordinate in a corner. Corners that are cut down to one of them compare and subtract as that coordinate does.
pub(super) fn masks(dimensions: usize) -> &'static [u128] {
    const SECOND: u128 = u128::MAX / 3;
    const THIRD: u128 = (u128::MAX >> 2) / 7;
    match dimensions {
        1 => &[u128::MAX],
        2 => &[SECOND, SECOND << 1],
        _ => &[THIRD, THIRD << 1, THIRD << 2],
    }
}

impl Extent {
    /// Of a value of a column, not NULL. `None`: it is empty.
    pub fn of(value: &Datum, column: &SqlType) -> Result<Option<Extent>> {
        if column.category() == 'R' {
            return Ok(cuts(value, column)?.as_ref().map(Extent::between));
        }
        let sides = sides(value)?;
        let dimensions = sides.len().clamp(1, MAX_DIMENSIONS);
        Ok(Some(Extent::around(&sides, dimensions)))
    }

    /// A bound of any type is placed by the first bytes of its key.
    pub fn between((lower, upper): &(Cut, Cut)) -> Extent {
        let place = |cut: &Cut| match cut {
            Cut::Bottom => 0,
            Cut::Top => u128::MAX,
            Cut::At { value, .. } => {
                let mut bytes = Vec::with_capacity(2 * size_of::<u128>());
                key::encode(&mut bytes, &value.0, false, false);
                bytes.resize(1 + size_of::<u128>(), 0);
                u128::from_be_bytes(*bytes.last_chunk().expect("it was filled up"))
            }
        };
        Extent {
            dimensions: 1,
            low: place(lower),
            high: place(upper),
        }
    }

    /// It has no ends in the dimensions that `sides` lacks.
    pub fn around(sides: &[Side], dimensions: usize) -> Extent {
        let bits = u128::BITS as usize / dimensions;
        let most = i128::MAX >> (u128::BITS as usize - bits);
        let place = |coordinate: f64| {
            let steps = ((coordinate * STEPS[dimensions - 1]) as i128).clamp(!most, most);
            let steps = steps.abs_diff(!most);
            (0..bits).fold(0u128, |all, bit| {
                all | (((steps >> bit) & 1) << (bit * dimensions))
            })
        };
        let (mut low, mut high) = (0, 0);
        for at in 0..dimensions {
            let side = sides.get(at).unwrap_or(&ENDLESS);
            low |= place(side.0) << at;
            high |= place(side.1) << at;
        }
        Extent {
            dimensions,
            low,
            high,
        }
    }
}

/// The ends of a range, a multirange or an element that is compared with a column of this type. `None`: it is empty.
pub(super) fn cuts(value: &Datum, column: &SqlType) -> Result<Option<(Cut, Cut)>> {
    // Only the ranges that users make have packed elements.
    let is_built_in = column.as_made_range().is_none();
    Ok(match value {
        Datum::Packed(own) if is_built_in || own.kind.made.is_some() => {
            match range::is_range(&own.kind.sql_type()) {
                true => Range::unpack(value)?.cuts,
                false => Multirange::unpack(value)?.hull().cuts,
            }
        }
        element => {
            let below = Cut::At {
                value: DatumKey(element.clone()),
                above: false,
            };
            Some((below.clone(), below))
        }
    })
}

/// Those of a cube or a geometric value. There are none if it may meet anything.
pub(super) fn sides(value: &Datum) -> Result<Vec<Side>> {
    let is = |kind: &Kind| matches!(value, Datum::Packed(own) if own.kind == kind);
    if is(&CUBE) || is(&EARTH) {
        let cube = Cube::unpack(value)?;
        let side = |at| Some(cube.side(at)).filter(|(low, high)| low <= high);
        return Ok(Vec::from_iter(
            (0..cube.0.len()).map(|at| side(at).unwrap_or(ENDLESS)),
        ));
    }
    let points = if is(&POINT) {
        vec![Point::unpack(value)?]
    } else if is(&BOX) {
        Rectangle::unpack(value)?.corners().into()
    } else if is(&CIRCLE) {
        let Circle { center, radius } = Circle::unpack(value)?;
        Vec::from([-radius, radius].map(|by| Point(center.0 + by, center.1 + by)))
    } else if is(&POLYGON) {
        Polygon::unpack(value)?.0
    } else {
        return Ok(Vec::new());
    };
    let sizes = || points.iter().flat_map(|it| [it.0.abs(), it.1.abs()]);
    if !sizes().all(|size| size < MAX_COORDINATE) {
        return Ok(Vec::new());
    }
    let margin = EPSILON + ROUNDING_SHARE * sizes().fold(0.0, f64::max);
    let Rectangle { low, high } = Rectangle::around(&points);
    Ok(vec![
        (low.0 - margin, high.0 + margin),
        (low.1 - margin, high.1 + margin),
    ])
}
