//! Where lines, segments and boxes meet, and which of their points are nearest to each other.

use types::packed::geometry::{EPSILON, Line, Point, Rectangle, Segment, is_near};

/// A point of one shape, and its distance from another.
pub(super) type Nearest = (Point, f64);

pub(super) fn is_zero(value: f64) -> bool {
    value.abs() <= EPSILON
}

/// The first of those that are nearest.
fn nearest(first: Nearest, others: impl IntoIterator<Item = Nearest>) -> Nearest {
    others.into_iter().fold(first, |best, own| {
        if own.1 < best.1 || best.1.is_nan() {
            own
        } else {
            best
        }
    })
}

pub(super) fn slope(line: Line) -> f64 {
    match (is_zero(line.a), is_zero(line.b)) {
        (true, _) => 0.0,
        (_, true) => f64::INFINITY,
        _ => line.a / -line.b,
    }
}

/// The slope of what is perpendicular to a segment.
pub(super) fn slope_across(Segment(from, to): Segment) -> f64 {
    match (is_near(from.0, to.0), is_near(from.1, to.1)) {
        (true, _) => 0.0,
        (_, true) => f64::INFINITY,
        _ => (from.0 - to.0) / (to.1 - from.1),
    }
}

pub(super) fn are_perpendicular(one: Line, other: Line) -> bool {
    let pairs = [
        (one.a, other.b),
        (other.a, one.b),
        (one.b, other.a),
        (other.b, one.a),
    ];
    match pairs.into_iter().find(|(own, _)| is_zero(*own)) {
        Some((_, across)) => is_zero(across),
        None => is_near(one.a * other.a / (one.b * other.b), -1.0),
    }
}

/// Whether the factors of one are a multiple of the other's.
pub(super) fn are_same_line(one: Line, other: Line) -> bool {
    let pairs = [(one.a, other.a), (one.b, other.b), (one.c, other.c)];
    let ratio = pairs
        .iter()
        .find(|(_, of)| !is_zero(*of))
        .map_or(1.0, |(own, of)| own / of);
    pairs.iter().all(|(own, of)| is_near(*own, ratio * of))
}

pub(super) fn is_on_line(point: Point, line: Line) -> bool {
    is_zero(line.a * point.0 + line.b * point.1 + line.c)
}

pub(super) fn is_on_segment(point: Point, Segment(from, to): Segment) -> bool {
    is_near(point.distance(from) + point.distance(to), from.distance(to))
}

pub(super) fn is_in_box(Point(x, y): Point, Rectangle { high, low }: Rectangle) -> bool {
    (low.0..=high.0).contains(&x) && (low.1..=high.1).contains(&y)
}

pub(super) fn boxes_overlap(a: Rectangle, b: Rectangle) -> bool {
    let reaches = |high: Point, low: Point| low.0 <= high.0 + EPSILON && low.1 <= high.1 + EPSILON;
    reaches(a.high, b.low) && reaches(b.high, a.low)
}

pub(super) fn box_contains(outer: Rectangle, inner: Rectangle) -> bool {
    let reaches = |high: Point, low: Point| high.0 + EPSILON >= low.0 && high.1 + EPSILON >= low.1;
    reaches(outer.high, inner.high) && reaches(inner.low, outer.low)
}

pub(super) fn sides(of: Rectangle) -> [Segment; 4] {
    let [low, left, high, right] = of.corners();
    [
        Segment(low, left),
        Segment(high, left),
        Segment(low, right),
        Segment(high, right),
    ]
}

/// `None` if they are parallel.
pub(super) fn lines_meet(one: Line, other: Line) -> Option<Point> {
    let (one, other) = if is_zero(one.b) {
        (other, one)
    } else {
        (one, other)
    };
    if is_zero(one.b) || is_near(other.a, one.a * (other.b / one.b)) {
        return None;
    }
    let x = (one.b * other.c - other.b * one.c) / (one.a * other.b - other.a * one.b);
    // The sums make 0 of -0.
    Some(Point(x + 0.0, -(one.a * x + one.c) / one.b + 0.0))
}

pub(super) fn segment_meets_line(segment: Segment, line: Line) -> Option<Point> {
    let point = lines_meet(Line::through(segment.0, segment.slope()), line)?;
    let end = [segment.0, segment.1]
        .into_iter()
        .find(|end| end.is_same(point));
    is_on_segment(point, segment).then_some(end.unwrap_or(point))
}

pub(super) fn segments_meet(one: Segment, other: Segment) -> Option<Point> {
    segment_meets_line(one, Line::through(other.0, other.slope()))
        .filter(|point| is_on_segment(*point, other))
}

pub(super) fn segment_meets_box(segment: Segment, area: Rectangle) -> bool {
    boxes_overlap(Rectangle::new(segment.0, segment.1), area)
        && (is_in_box(segment.0, area)
            || is_in_box(segment.1, area)
            || sides(area)
                .into_iter()
                .any(|side| segments_meet(side, segment).is_some()))
}

pub(super) fn between_lines(one: Line, other: Line) -> f64 {
    if lines_meet(one, other).is_some() {
        return 0.0;
    }
    let pairs = [(one.a, other.a), (one.b, other.b)];
    let ratio = pairs
        .iter()
        .find(|(own, of)| !is_zero(*own) && !is_zero(*of))
        .map_or(1.0, |(own, of)| own / of);
    (one.c - ratio * other.c).abs() / types::packed::geometry::length(one.a, one.b)
}

pub(super) fn line_to_point(line: Line, point: Point) -> Nearest {
    let across = match (is_zero(line.a), is_zero(line.b)) {
        (true, _) => f64::INFINITY,
        (_, true) => 0.0,
        _ => line.b / line.a,
    };
    lines_meet(Line::through(point, across), line)
        .map_or((point, f64::NAN), |foot| (foot, foot.distance(point)))
}

pub(super) fn segment_to_line(segment: Segment, line: Line) -> Nearest {
    let of = |end: Point| (end, line_to_point(line, end).1);
    segment_meets_line(segment, line).map_or_else(
        || nearest(of(segment.1), [of(segment.0)]),
        |point| (point, 0.0),
    )
}

pub(super) fn segment_to_point(segment: Segment, point: Point) -> Nearest {
    let (foot, _) = segment_to_line(segment, Line::through(point, slope_across(segment)));
    (foot, foot.distance(point))
}

pub(super) fn segment_to_segment(on: Segment, to: Segment) -> Nearest {
    if let Some(point) = segments_meet(on, to) {
        return (point, 0.0);
    }
    let of = |end: Point| (end, segment_to_point(to, end).1);
    nearest(
        segment_to_point(on, to.0),
        [segment_to_point(on, to.1), of(on.0), of(on.1)],
    )
}

pub(super) fn box_to_point(area: Rectangle, point: Point) -> Nearest {
    if is_in_box(point, area) {
        return (point, 0.0);
    }
    let [first, others @ ..] = sides(area).map(|side| segment_to_point(side, point));
    nearest(first, others)
}

/// Of a segment that meets the box, the point that is nearest to its center.
pub(super) fn box_to_segment(area: Rectangle, segment: Segment) -> Nearest {
    if segment_meets_box(segment, area) {
        return (segment_to_point(segment, area.diagonal().center()).0, 0.0);
    }
    let [first, others @ ..] = sides(area).map(|side| segment_to_segment(side, segment));
    nearest(first, others)
}
