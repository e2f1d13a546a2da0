//! Functions and operators of the geometric types (PostgreSQL's manual, section 9.11).

mod lines;
mod outlines;

use crate::functions::Evaluate;
use crate::functions::define::*;
use crate::functions::typed::typed;
use lines::*;
use outlines::Outline;
use types::packed::geometry::*;
use types::{Datum, Error, Result, SqlState};

/// Registers one body under several signatures.
macro_rules! define {
    ($d:ident; $($($signature:expr),+ => |$($name:ident: $type:ty),*| $body:expr;)*) => {
        $(each($d, &[$($signature),+], typed!(|$($name: $type),*| $body));)*
    };
}

/// Registers an operator, and the one that takes the operands the other way round.
macro_rules! mirrored {
    ($d:ident; $($signature:literal, $mirror:literal => |$a:ident: $of_a:ty, $b:ident: $of_b:ty| $body:expr;)*) => {
        define! { $d; $(
            $signature => |$a: $of_a, $b: $of_b| $body;
            $mirror => |$b: $of_b, $a: $of_a| $body;
        )* }
    };
}

/// Registers operators that test two shapes of one type by what `$of` makes of each.
macro_rules! tests {
    ($d:ident, $name:literal, $type:ty, $of:expr, |$a:ident, $b:ident| $($symbol:literal $test:expr),*) => {
        define! { $d; $(concat!("op ", $symbol, "(", $name, ", ", $name, ") bool") => |$a: $type, $b: $type| {
            let of = $of;
            let ($a, $b) = (of(&$a), of(&$b));
            $test
        };)* }
    };
}

/// Left, right, below and above, by the boxes around two shapes.
macro_rules! positions {
    ($d:ident, $name:literal, $type:ty, $bounds:expr, $margin:expr) => {
        tests!($d, $name, $type, $bounds, |a, b|
            "<<" a.high.0 + $margin < b.low.0, ">>" a.low.0 > b.high.0 + $margin,
            "&<" a.high.0 <= b.high.0 + $margin, "&>" a.low.0 + $margin >= b.low.0,
            "<<|" a.high.1 + $margin < b.low.1, "|>>" a.low.1 > b.high.1 + $margin,
            "&<|" a.high.1 <= b.high.1 + $margin, "|&>" a.low.1 + $margin >= b.low.1);
    };
}

/// Less and greater, by some measure.
macro_rules! sizes {
    ($d:ident, $name:literal, $type:ty, $size:expr) => {
        tests!($d, $name, $type, $size, |a, b|
            "<" a + EPSILON < b, "<=" a <= b + EPSILON, ">" a > b + EPSILON, ">=" a + EPSILON >= b);
    };
}

/// Shifting, turning and scaling: points are taken for complex numbers.
macro_rules! moves {
    ($d:ident, $name:literal, $type:ty) => {
        define! { $d;
            concat!("op +(", $name, ", point) ", $name) => |a: $type, by: Point| a.moved(|own| Ok(Point(own.0 + by.0, own.1 + by.1)), |r| r)?;
            concat!("op -(", $name, ", point) ", $name) => |a: $type, by: Point| a.moved(|own| Ok(Point(own.0 - by.0, own.1 - by.1)), |r| r)?;
            concat!("op *(", $name, ", point) ", $name) => |a: $type, by: Point| a.moved(|own| Ok(product(own, by)), |r| r * length(by.0, by.1))?;
            concat!("op /(", $name, ", point) ", $name) => |a: $type, by: Point| a.moved(|own| quotient(own, by), |r| r / length(by.0, by.1))?;
        }
    };
}

pub(super) fn register(d: &mut Definitions<'_>) {
    conversions(d);
    points(d);
    straight(d);
    boxes(d);
    circles(d);
    paths(d);
    polygons(d);
}

fn each(d: &mut Definitions<'_>, signatures: &[&'static str], evaluate: Evaluate) {
    for signature in signatures {
        d.strict(signature, evaluate);
    }
}

trait Movable: Sized {
    /// With each of its points in another place, and another radius if it has one.
    fn moved(
        self,
        point: impl Fn(Point) -> Result<Point>,
        radius: impl Fn(f64) -> f64,
    ) -> Result<Self>;
}

impl Movable for Point {
    fn moved(self, point: impl Fn(Point) -> Result<Point>, _: impl Fn(f64) -> f64) -> Result<Self> {
        point(self)
    }
}

impl Movable for Rectangle {
    fn moved(self, point: impl Fn(Point) -> Result<Point>, _: impl Fn(f64) -> f64) -> Result<Self> {
        Ok(Rectangle::new(point(self.high)?, point(self.low)?))
    }
}

impl Movable for Circle {
    fn moved(
        self,
        point: impl Fn(Point) -> Result<Point>,
        radius: impl Fn(f64) -> f64,
    ) -> Result<Self> {
        Ok(Circle {
            center: point(self.center)?,
            radius: radius(self.radius),
        })
    }
}

impl Movable for Path {
    fn moved(self, point: impl Fn(Point) -> Result<Point>, _: impl Fn(f64) -> f64) -> Result<Self> {
        let points = self
            .points
            .iter()
            .map(|own| point(*own))
            .collect::<Result<_>>()?;
        Ok(Path { points, ..self })
    }
}

fn product(a: Point, b: Point) -> Point {
    Point(a.0 * b.0 - a.1 * b.1, a.0 * b.1 + a.1 * b.0)
}

fn quotient(a: Point, b: Point) -> Result<Point> {
    match b.0 * b.0 + b.1 * b.1 {
        0.0 => Err(Error::new(SqlState::DIVISION_BY_ZERO, "division by zero")),
        square => Ok(Point(
            (a.0 * b.0 + a.1 * b.1) / square,
            (a.1 * b.0 - a.0 * b.1) / square,
        )),
    }
}

/// The point, unless it could not be computed.
fn found((point, distance): Nearest) -> Option<Point> {
    (!distance.is_nan()).then_some(point)
}

fn conversions(d: &mut Definitions<'_>) {
    define! { d;
        "point(lseg) point", "point(box) point", "point(polygon) point", "point(circle) point",
        "op @@u(lseg) point", "op @@u(box) point", "op @@u(polygon) point", "op @@u(circle) point",
        "center(box) point", "center(circle) point" => |a: &Datum| convert(a, &POINT)?;
        "lseg(box) lseg", "diagonal(box) lseg" => |a: &Datum| convert(a, &LSEG)?;
        "box(point) box", "box(polygon) box", "box(circle) box" => |a: &Datum| convert(a, &BOX)?;
        "circle(box) circle", "circle(polygon) circle" => |a: &Datum| convert(a, &CIRCLE)?;
        "polygon(box) polygon", "polygon(path) polygon", "polygon(circle) polygon" => |a: &Datum| convert(a, &POLYGON)?;
        "path(polygon) path" => |a: &Datum| convert(a, &PATH)?;
        "polygon(int4, circle) polygon" => |corners: i32, a: Circle| a.polygon(corners)?;
    }
}

fn points(d: &mut Definitions<'_>) {
    moves!(d, "point", Point);
    tests!(d, "point", Point, Point::clone, |a, b|
        "~=" a.is_same(b), "<>" !a.is_same(b), "<<" a.0 + EPSILON < b.0, ">>" a.0 > b.0 + EPSILON,
        "<<|" a.1 + EPSILON < b.1, "|>>" a.1 > b.1 + EPSILON, "<^" a.1 + EPSILON < b.1, ">^" a.1 > b.1 + EPSILON);
    define! { d;
        "point(float8, float8) point" => |x: f64, y: f64| Point(x, y);
        "op [](point, int4) float8" => |a: Point, at: i32| [a.0, a.1].get(at as usize).copied();
        "op <->(point, point) float8" => |a: Point, b: Point| a.distance(b);
        "op ?-(point, point) bool", "ishorizontal(point, point) bool" => |a: Point, b: Point| is_near(a.1, b.1);
        "op ?|(point, point) bool", "isvertical(point, point) bool" => |a: Point, b: Point| is_near(a.0, b.0);
        "slope(point, point) float8" => |a: Point, b: Point| Segment(a, b).slope();
    }
}

/// Lines and segments.
fn straight(d: &mut Definitions<'_>) {
    sizes!(d, "lseg", Segment, |own: &Segment| own.0.distance(own.1));
    define! { d;
        "lseg(point, point) lseg" => |a: Point, b: Point| Segment(a, b);
        "op [](lseg, int4) point" => |a: Segment, at: i32| [a.0, a.1].get(at as usize).copied();
        "op @-@u(lseg) float8", "length(lseg) float8" => |a: Segment| a.0.distance(a.1);
        "op =(lseg, lseg) bool" => |a: Segment, b: Segment| a.0.is_same(b.0) && a.1.is_same(b.1);
        "op <>(lseg, lseg) bool" => |a: Segment, b: Segment| !a.0.is_same(b.0) || !a.1.is_same(b.1);
        "op ?-u(lseg) bool", "ishorizontal(lseg) bool" => |a: Segment| is_near(a.0.1, a.1.1);
        "op ?|u(lseg) bool", "isvertical(lseg) bool" => |a: Segment| is_near(a.0.0, a.1.0);
        "op ?||(lseg, lseg) bool", "isparallel(lseg, lseg) bool" => |a: Segment, b: Segment| is_near(a.slope(), b.slope());
        "op ?-|(lseg, lseg) bool", "isperp(lseg, lseg) bool" => |a: Segment, b: Segment| is_near(a.slope(), slope_across(b));
        "op #(lseg, lseg) point" => |a: Segment, b: Segment| segments_meet(a, b);
        "op ?#(lseg, lseg) bool" => |a: Segment, b: Segment| segments_meet(a, b).is_some();
        "op <->(lseg, lseg) float8" => |a: Segment, b: Segment| segment_to_segment(a, b).1;
        "op ##(lseg, lseg) point" => |a: Segment, b: Segment| found(segment_to_segment(b, a)).filter(|_| a.slope() != b.slope());
        "op ##(point, lseg) point" => |a: Point, b: Segment| found(segment_to_point(b, a));
        "op <@(point, lseg) bool" => |a: Point, b: Segment| is_on_segment(a, b);

        "line(point, point) line" => |a: Point, b: Point| Line::between(a, b, SqlState::INVALID_PARAMETER_VALUE)?;
        "op [](line, int4) float8" => |a: Line, at: i32| [a.a, a.b, a.c].get(at as usize).copied();
        "op =(line, line) bool" => |a: Line, b: Line| are_same_line(a, b);
        "op ?-u(line) bool", "ishorizontal(line) bool" => |a: Line| is_zero(a.a);
        "op ?|u(line) bool", "isvertical(line) bool" => |a: Line| is_zero(a.b);
        "op ?||(line, line) bool", "isparallel(line, line) bool" => |a: Line, b: Line| lines_meet(a, b).is_none();
        "op ?-|(line, line) bool", "isperp(line, line) bool" => |a: Line, b: Line| are_perpendicular(a, b);
        "op #(line, line) point" => |a: Line, b: Line| lines_meet(a, b);
        "op ?#(line, line) bool" => |a: Line, b: Line| lines_meet(a, b).is_some();
        "op ?#(lseg, line) bool" => |a: Segment, b: Line| segment_meets_line(a, b).is_some();
        "op <->(line, line) float8" => |a: Line, b: Line| between_lines(a, b);
        "op ##(point, line) point" => |a: Point, b: Line| found(line_to_point(b, a));
        "op ##(line, lseg) point" => |a: Line, b: Segment| found(segment_to_line(b, a)).filter(|_| slope(a) != b.slope());
        "op <@(point, line) bool" => |a: Point, b: Line| is_on_line(a, b);
        "op <@(lseg, line) bool" => |a: Segment, b: Line| is_on_line(a.0, b) && is_on_line(a.1, b);
    }
    mirrored! { d;
        "op <->(lseg, point) float8", "op <->(point, lseg) float8" => |a: Segment, b: Point| segment_to_point(a, b).1;
        "op <->(line, point) float8", "op <->(point, line) float8" => |a: Line, b: Point| line_to_point(a, b).1;
        "op <->(lseg, line) float8", "op <->(line, lseg) float8" => |a: Segment, b: Line| segment_to_line(a, b).1;
    }
}

fn area_of_box(of: &Rectangle) -> f64 {
    (of.high.0 - of.low.0) * (of.high.1 - of.low.1)
}

fn boxes(d: &mut Definitions<'_>) {
    moves!(d, "box", Rectangle);
    positions!(d, "box", Rectangle, Rectangle::clone, EPSILON);
    sizes!(d, "box", Rectangle, area_of_box);
    tests!(d, "box", Rectangle, Rectangle::clone, |a, b|
        "=" is_near(area_of_box(&a), area_of_box(&b)), "~=" a.high.is_same(b.high) && a.low.is_same(b.low),
        "&&" boxes_overlap(a, b), "?#" boxes_overlap(a, b), "@>" box_contains(a, b), "<@" box_contains(b, a),
        "<^" a.high.1 <= b.low.1 + EPSILON, ">^" a.low.1 + EPSILON >= b.high.1);
    define! { d;
        "box(point, point) box" => |a: Point, b: Point| Rectangle::new(a, b);
        "op [](box, int4) point" => |a: Rectangle, at: i32| [a.high, a.low].get(at as usize).copied();
        "area(box) float8" => |a: Rectangle| area_of_box(&a);
        "width(box) float8" => |a: Rectangle| a.high.0 - a.low.0;
        "height(box) float8" => |a: Rectangle| a.high.1 - a.low.1;
        "bound_box(box, box) box" => |a: Rectangle, b: Rectangle| Rectangle::around(&[a.high, a.low, b.high, b.low]);
        "op #(box, box) box" => |a: Rectangle, b: Rectangle| {
            boxes_overlap(a, b).then(|| Rectangle::new(Rectangle::new(a.high, b.high).low, Rectangle::new(a.low, b.low).high))
        };
        "op <->(box, box) float8" => |a: Rectangle, b: Rectangle| a.diagonal().center().distance(b.diagonal().center());
        "op ##(point, box) point" => |a: Point, b: Rectangle| found(box_to_point(b, a));
        "op ##(lseg, box) point" => |a: Segment, b: Rectangle| found(box_to_segment(b, a));
        "op <@(lseg, box) bool" => |a: Segment, b: Rectangle| is_in_box(a.0, b) && is_in_box(a.1, b);
        "op ?#(lseg, box) bool" => |a: Segment, b: Rectangle| segment_meets_box(a, b);
        "op ?#(line, box) bool" => |a: Line, b: Rectangle| sides(b).into_iter().any(|side| segment_meets_line(side, a).is_some());
    }
    mirrored! { d;
        "op @>(box, point) bool", "op <@(point, box) bool" => |a: Rectangle, b: Point| is_in_box(b, a);
        "op <->(box, point) float8", "op <->(point, box) float8" => |a: Rectangle, b: Point| box_to_point(a, b).1;
        "op <->(box, lseg) float8", "op <->(lseg, box) float8" => |a: Rectangle, b: Segment| box_to_segment(a, b).1;
    }
}

fn area_of_circle(of: &Circle) -> f64 {
    of.radius * of.radius * std::f64::consts::PI
}

fn around_circle(
    &Circle {
        center: Point(x, y),
        radius,
    }: &Circle,
) -> Rectangle {
    Rectangle::new(Point(x + radius, y + radius), Point(x - radius, y - radius))
}

/// What is left of a distance from a center beyond a radius.
fn beyond(distance: f64, radius: f64) -> f64 {
    if distance < radius {
        0.0
    } else {
        distance - radius
    }
}

/// A negative radius could not be read from a dump.
fn circle_of(center: Point, radius: f64) -> Result<Circle> {
    match radius < 0.0 {
        true => Err(invalid("the radius of a circle must not be negative")),
        false => Ok(Circle { center, radius }),
    }
}

fn circles(d: &mut Definitions<'_>) {
    moves!(d, "circle", Circle);
    positions!(d, "circle", Circle, around_circle, EPSILON);
    sizes!(d, "circle", Circle, area_of_circle);
    tests!(d, "circle", Circle, area_of_circle, |a, b| "=" is_near(a, b), "<>" (a - b).abs() > EPSILON);
    tests!(d, "circle", Circle, Circle::clone, |a, b|
        "~=" is_near(a.radius, b.radius) && a.center.is_same(b.center),
        "&&" a.center.distance(b.center) <= a.radius + b.radius + EPSILON,
        "@>" a.center.distance(b.center) <= a.radius - b.radius + EPSILON,
        "<@" a.center.distance(b.center) <= b.radius - a.radius + EPSILON);
    define! { d;
        "circle(point, float8) circle" => |center: Point, radius: f64| circle_of(center, radius)?;
        "area(circle) float8" => |a: Circle| area_of_circle(&a);
        "radius(circle) float8" => |a: Circle| a.radius;
        "diameter(circle) float8" => |a: Circle| 2.0 * a.radius;
        "op <->(circle, circle) float8" => |a: Circle, b: Circle| beyond(a.center.distance(b.center), a.radius + b.radius);
    }
    mirrored! { d;
        "op @>(circle, point) bool", "op <@(point, circle) bool" => |a: Circle, b: Point| a.center.distance(b) <= a.radius;
        "op <->(circle, point) float8", "op <->(point, circle) float8" => |a: Circle, b: Point| beyond(a.center.distance(b), a.radius);
        "op <->(circle, polygon) float8", "op <->(polygon, circle) float8" => |a: Circle, b: Polygon| {
            beyond(Outline::from(&b).distance_of_area_to(a.center), a.radius)
        };
    }
}

fn paths(d: &mut Definitions<'_>) {
    moves!(d, "path", Path);
    sizes!(d, "path", Path, |own: &Path| own.points.len() as f64);
    define! { d;
        "op =(path, path) bool" => |a: Path, b: Path| a.points.len() == b.points.len();
        "op #u(path) int4", "npoints(path) int4" => |a: Path| a.points.len() as i32;
        "op @-@u(path) float8", "length(path) float8" => |a: Path| Outline::from(&a).length();
        "area(path) float8" => |a: Path| Outline::from(&a).area();
        "isclosed(path) bool" => |a: Path| a.is_closed;
        "isopen(path) bool" => |a: Path| !a.is_closed;
        "pclose(path) path" => |a: Path| Path { is_closed: true, ..a };
        "popen(path) path" => |a: Path| Path { is_closed: false, ..a };
        "op +(path, path) path" => |a: Path, b: Path| {
            check_length(size_of::<Point>() * (a.points.len() + b.points.len()))?;
            (!a.is_closed && !b.is_closed).then(|| Path { is_closed: false, points: [a.points, b.points].concat() })
        };
        "op ?#(path, path) bool" => |a: Path, b: Path| Outline::from(&a).crosses((&b).into())?;
        "op <->(path, path) float8" => |a: Path, b: Path| Outline::from(&a).distance((&b).into())?;
    }
    mirrored! { d;
        "op @>(path, point) bool", "op <@(point, path) bool" => |a: Path, b: Point| Outline::from(&a).has(b);
        "op <->(path, point) float8", "op <->(point, path) float8" => |a: Path, b: Point| Outline::from(&a).distance_to(b);
    }
}

fn polygons(d: &mut Definitions<'_>) {
    positions!(
        d,
        "polygon",
        Polygon,
        |own: &Polygon| Rectangle::around(&own.0),
        0.0
    );
    tests!(d, "polygon", Polygon, Outline::from, |a, b|
        "~=" a.is_same(b)?, "&&" a.overlaps(b)?, "@>" a.contains(b)?, "<@" b.contains(a)?);
    define! { d;
        "op #u(polygon) int4", "npoints(polygon) int4" => |a: Polygon| a.0.len() as i32;
        "op <->(polygon, polygon) float8" => |a: Polygon, b: Polygon| {
            let (a, b) = (Outline::from(&a), Outline::from(&b));
            if a.overlaps(b)? { Some(0.0) } else { a.distance(b)? }
        };
    }
    mirrored! { d;
        "op @>(polygon, point) bool", "op <@(point, polygon) bool" => |a: Polygon, b: Point| Outline::from(&a).has(b);
        "op <->(polygon, point) float8", "op <->(point, polygon) float8" => |a: Polygon, b: Point| Outline::from(&a).distance_of_area_to(b);
    }
}
