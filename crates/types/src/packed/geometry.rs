//! The geometric types (PostgreSQL's manual, section 8.8): their forms and their casts.
//!
//! None has an order or an equality that an index could use: `=` of boxes compares their areas. Coordinates that differ by no more
//! than [`EPSILON`] count as the same in most tests, as in PostgreSQL.

use super::{Cast, Kind, Value};
use crate::CastContext::{Assignment, Explicit};
use crate::compare::compare_f64;
use crate::{Datum, Error, Result, SqlState, SqlType};

mod forms;

macro_rules! kinds {
    ($($kind:ident $type:ident $name:literal $oid:literal $array_oid:literal $len:expr;)*) => {
        $(pub static $kind: Kind = Kind {
            len: $len,
            ordered: false,
            casts,
            ..Kind::of::<$type>($name, $oid, $array_oid, 'G')
        };)*
    };
}

kinds! {
    POINT Point "point" 600 1017 16;
    LSEG Segment "lseg" 601 1018 32;
    PATH Path "path" 602 1019 -1;
    BOX Rectangle "box" 603 1020 32;
    POLYGON Polygon "polygon" 604 1027 -1;
    LINE Line "line" 628 629 24;
    CIRCLE Circle "circle" 718 719 24;
}

pub const EPSILON: f64 = 1e-6;

/// Corners of the polygon that a circle becomes by a cast.
pub const CORNERS_OF_CIRCLE: i32 = 12;

/// Most corners that it can be asked to have: 16 MiB.
const MAX_CORNERS_OF_CIRCLE: i32 = 1 << 20;

#[derive(Clone, Copy)]
pub struct Point(pub f64, pub f64);

/// `lseg`.
#[derive(Clone, Copy)]
pub struct Segment(pub Point, pub Point);

/// `box`.
#[derive(Clone, Copy)]
pub struct Rectangle {
    pub high: Point,
    pub low: Point,
}

/// All points with `a x + b y + c = 0`.
#[derive(Clone, Copy)]
pub struct Line {
    pub a: f64,
    pub b: f64,
    pub c: f64,
}

#[derive(Clone, Copy)]
pub struct Circle {
    pub center: Point,
    pub radius: f64,
}

/// Of one point at least.
pub struct Path {
    pub is_closed: bool,
    pub points: Vec<Point>,
}

/// Of one point at least.
pub struct Polygon(pub Vec<Point>);

/// Whether two coordinates count as the same.
pub fn is_near(a: f64, b: f64) -> bool {
    a == b || (a - b).abs() <= EPSILON
}

/// The length of a vector, rounded as PostgreSQL does it.
pub fn length(x: f64, y: f64) -> f64 {
    let (long, short) = (x.abs().max(y.abs()), x.abs().min(y.abs()));
    if !x.is_finite() || !y.is_finite() || short == 0.0 {
        return x.hypot(y);
    }
    let ratio = short / long;
    long * (1.0 + ratio * ratio).sqrt()
}

impl Point {
    pub fn distance(self, other: Point) -> f64 {
        length(self.0 - other.0, self.1 - other.1)
    }

    /// `~=`
    pub fn is_same(self, other: Point) -> bool {
        match [self.0, self.1, other.0, other.1]
            .iter()
            .any(|own| own.is_nan())
        {
            true => compare_f64(self.0, other.0).is_eq() && compare_f64(self.1, other.1).is_eq(),
            false => is_near(self.0, other.0) && is_near(self.1, other.1),
        }
    }
}

impl Segment {
    pub fn center(self) -> Point {
        Point((self.0.0 + self.1.0) / 2.0, (self.0.1 + self.1.1) / 2.0)
    }

    pub fn slope(self) -> f64 {
        let Segment(from, to) = self;
        match (is_near(from.0, to.0), is_near(from.1, to.1)) {
            (true, _) => f64::INFINITY,
            (_, true) => 0.0,
            _ => (from.1 - to.1) / (from.0 - to.0),
        }
    }
}

impl Rectangle {
    /// Of two opposite corners.
    pub fn new(a: Point, b: Point) -> Rectangle {
        let ordered = |a: f64, b: f64| {
            if compare_f64(a, b).is_lt() {
                (a, b)
            } else {
                (b, a)
            }
        };
        let (x, y) = (ordered(a.0, b.0), ordered(a.1, b.1));
        Rectangle {
            high: Point(x.1, y.1),
            low: Point(x.0, y.0),
        }
    }

    /// The least one around some points.
    pub fn around(points: &[Point]) -> Rectangle {
        let first = Rectangle::new(points[0], points[0]);
        points.iter().fold(first, |all, point| Rectangle {
            high: Rectangle::new(all.high, *point).high,
            low: Rectangle::new(all.low, *point).low,
        })
    }

    pub fn diagonal(self) -> Segment {
        Segment(self.high, self.low)
    }

    pub fn corners(self) -> [Point; 4] {
        let Rectangle { high, low } = self;
        [low, Point(low.0, high.1), high, Point(high.0, low.1)]
    }
}

impl Line {
    pub fn through(point: Point, slope: f64) -> Line {
        let (a, b, c) = match slope {
            _ if slope.is_infinite() => (-1.0, 0.0, point.0),
            0.0 => (0.0, -1.0, point.1),
            // The sum makes 0 of -0.
            _ => (slope, -1.0, point.1 - slope * point.0 + 0.0),
        };
        Line { a, b, c }
    }

    /// `state`: that of the error if they are the same.
    pub fn between(from: Point, to: Point, state: SqlState) -> Result<Line> {
        match from.is_same(to) {
            true => Err(Error::new(
                state,
                "invalid line specification: must be two distinct points",
            )),
            false => Ok(Line::through(from, Segment(from, to).slope())),
        }
    }

    fn checked([a, b, c]: [f64; 3], state: SqlState) -> Result<Line> {
        match is_near(a, 0.0) && is_near(b, 0.0) {
            true => Err(Error::new(
                state,
                "invalid line specification: A and B cannot both be zero",
            )),
            false => Ok(Line { a, b, c }),
        }
    }
}

impl Circle {
    pub fn polygon(self, corners: i32) -> Result<Polygon> {
        let refused = |state, message: &str| Err(Error::new(state, message));
        match corners {
            _ if is_near(self.radius, 0.0) => {
                return refused(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cannot convert circle with radius zero to polygon",
                );
            }
            ..2 => {
                return refused(
                    SqlState::INVALID_PARAMETER_VALUE,
                    "must request at least 2 points",
                );
            }
            2..=MAX_CORNERS_OF_CIRCLE => {}
            _ => {
                return refused(
                    SqlState::PROGRAM_LIMIT_EXCEEDED,
                    "too many points requested",
                );
            }
        }
        let angles =
            (0..corners).map(|at| std::f64::consts::TAU / f64::from(corners) * f64::from(at));
        let corner = |angle: f64| {
            Point(
                self.center.0 - self.radius * angle.cos(),
                self.center.1 + self.radius * angle.sin(),
            )
        };
        Ok(Polygon(angles.map(corner).collect()))
    }
}

impl Polygon {
    /// Around the mean of its corners, at their mean distance.
    pub fn circle(&self) -> Circle {
        let mean = |of: &dyn Fn(&Point) -> f64| {
            self.0.iter().fold(0.0, |sum, own| sum + of(own)) / self.0.len() as f64
        };
        let center = Point(mean(&|own| own.0), mean(&|own| own.1));
        let radius = mean(&|own| own.distance(center));
        Circle { center, radius }
    }
}

/// What the cast of a value to another geometric type gives, and the function of that type's name.
pub fn convert(value: &Datum, to: &Kind) -> Result<Datum> {
    let Datum::Packed(from) = value else {
        return Ok(Datum::Null);
    };
    Ok(match (from.kind.name, to.name) {
        ("point", _) => Rectangle::around(&[Point::unpack(value)?]).pack(),
        ("lseg", _) => Segment::unpack(value)?.center().pack(),
        ("path", _) => match Path::unpack(value)? {
            Path {
                is_closed: true,
                points,
            } => Polygon(points).pack(),
            _ => {
                return Err(Error::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    "open path cannot be converted to polygon",
                ));
            }
        },
        ("box", "point") => Rectangle::unpack(value)?.diagonal().center().pack(),
        ("box", "lseg") => Rectangle::unpack(value)?.diagonal().pack(),
        ("box", "polygon") => Polygon(Rectangle::unpack(value)?.corners().into()).pack(),
        ("box", _) => {
            let diagonal = Rectangle::unpack(value)?.diagonal();
            let center = diagonal.center();
            Circle {
                center,
                radius: center.distance(diagonal.0),
            }
            .pack()
        }
        ("polygon", "point") => Polygon::unpack(value)?.circle().center.pack(),
        ("polygon", "path") => Path {
            is_closed: true,
            points: Polygon::unpack(value)?.0,
        }
        .pack(),
        ("polygon", "box") => Rectangle::around(&Polygon::unpack(value)?.0).pack(),
        ("polygon", _) => Polygon::unpack(value)?.circle().pack(),
        (_, "point") => Circle::unpack(value)?.center.pack(),
        (_, "box") => {
            let Circle {
                center: Point(x, y),
                radius,
            } = Circle::unpack(value)?;
            let half = radius / std::f64::consts::SQRT_2;
            Rectangle::new(Point(x + half, y + half), Point(x - half, y - half)).pack()
        }
        _ => Circle::unpack(value)?.polygon(CORNERS_OF_CIRCLE)?.pack(),
    })
}

fn casts(from: &SqlType, to: &SqlType) -> Option<Cast> {
    let (SqlType::Packed(from), SqlType::Packed(to)) = (from, to) else {
        return None;
    };
    let context = match (from.kind().name, to.kind().name) {
        ("point", "box") | ("path" | "box", "polygon") | ("polygon", "path") => Assignment,
        ("lseg" | "box" | "polygon" | "circle", "point")
        | ("box", "lseg")
        | ("box" | "polygon", "circle")
        | ("polygon" | "circle", "box")
        | ("circle", "polygon") => Explicit,
        _ => return None,
    };
    Some((context, |value, to, _| match to {
        SqlType::Packed(to) => convert(value, to.kind()),
        _ => Err(Error::internal("a shape becomes something else")),
    }))
}
