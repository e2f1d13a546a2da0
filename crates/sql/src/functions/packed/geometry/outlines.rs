//! Paths and polygons. Tests of two of them look at all pairs of their edges.

use super::lines::*;
use types::Result;
use types::packed::geometry::{Path, Point, Polygon, Rectangle, Segment};

/// The edges of a path or a polygon.
#[derive(Clone, Copy)]
pub(super) struct Outline<'a> {
    points: &'a [Point],
    is_closed: bool,
}

impl<'a> From<&'a Path> for Outline<'a> {
    fn from(path: &'a Path) -> Self {
        Outline {
            points: &path.points,
            is_closed: path.is_closed,
        }
    }
}

impl<'a> From<&'a Polygon> for Outline<'a> {
    fn from(polygon: &'a Polygon) -> Self {
        Outline {
            points: &polygon.0,
            is_closed: true,
        }
    }
}

impl Outline<'_> {
    /// The one that closes it comes first.
    fn edges(self) -> impl Iterator<Item = Segment> {
        let closing = Segment(self.points[self.points.len() - 1], self.points[0]);
        let others = self.points.windows(2).map(|ends| Segment(ends[0], ends[1]));
        self.is_closed.then_some(closing).into_iter().chain(others)
    }

    fn bounds(self) -> Rectangle {
        Rectangle::around(self.points)
    }

    pub fn length(self) -> f64 {
        self.edges()
            .fold(0.0, |sum, edge| sum + edge.0.distance(edge.1))
    }

    /// By the shoelace formula.
    pub fn area(self) -> Option<f64> {
        let next = self.points.iter().cycle().skip(1);
        let twice = self
            .points
            .iter()
            .zip(next)
            .fold(0.0, |sum, (a, b)| sum + a.0 * b.1 - a.1 * b.0);
        self.is_closed.then_some(twice.abs() / 2.0)
    }

    /// Whether a point is on an edge, or a closed one winds around it.
    pub fn has(self, point: Point) -> bool {
        if !self.is_closed {
            return self.edges().any(|edge| is_on_segment(point, edge));
        }
        let mut windings = 0;
        for Segment(from, to) in self.edges() {
            let side = (to.0 - from.0) * (point.1 - from.1) - (to.1 - from.1) * (point.0 - from.0);
            if is_zero(side) && box_contains(Rectangle::new(from, to), Rectangle::new(point, point))
            {
                return true;
            }
            match (from.1 <= point.1, to.1 <= point.1) {
                (true, false) if side > 0.0 => windings += 1,
                (false, true) if side < 0.0 => windings -= 1,
                _ => {}
            }
        }
        windings != 0
    }

    /// From its edges.
    pub fn distance_to(self, point: Point) -> f64 {
        self.edges()
            .map(|edge| segment_to_point(edge, point).1)
            .reduce(f64::min)
            .unwrap_or(0.0)
    }

    /// From its edges and what they enclose.
    pub fn distance_of_area_to(self, point: Point) -> f64 {
        if self.has(point) {
            0.0
        } else {
            self.distance_to(point)
        }
    }

    /// Between the edges of both; `None` if one has none.
    pub fn distance(self, other: Outline<'_>) -> Result<Option<f64>> {
        let mut least = None;
        for edge in self.edges() {
            crate::cancel::check()?;
            least = other
                .edges()
                .map(|own| segment_to_segment(edge, own).1)
                .chain(least)
                .reduce(f64::min);
        }
        Ok(least)
    }

    pub fn crosses(self, other: Outline<'_>) -> Result<bool> {
        if !boxes_overlap(self.bounds(), other.bounds()) {
            return Ok(false);
        }
        for edge in self.edges() {
            crate::cancel::check()?;
            if other.edges().any(|own| segments_meet(edge, own).is_some()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub fn overlaps(self, other: Outline<'_>) -> Result<bool> {
        Ok(other.has(self.points[0]) || self.has(other.points[0]) || self.crosses(other)?)
    }

    /// An edge is inside if its ends are, and the middle of each piece into which the own edges cut it.
    pub fn contains(self, inner: Outline<'_>) -> Result<bool> {
        if !box_contains(self.bounds(), inner.bounds()) {
            return Ok(false);
        }
        for edge in inner.edges() {
            let mut cuts: Vec<Point> = self
                .edges()
                .filter_map(|own| segments_meet(edge, own))
                .collect();
            cuts.extend([edge.0, edge.1]);
            cuts.sort_by(|a, b| a.distance(edge.0).total_cmp(&b.distance(edge.0)));
            let middles = cuts
                .windows(2)
                .map(|ends| Segment(ends[0], ends[1]).center());
            for point in middles.chain([edge.0]) {
                crate::cancel::check()?;
                if !self.has(point) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// The same corners in a row, from any of them on and in either direction.
    pub fn is_same(self, other: Outline<'_>) -> Result<bool> {
        let count = self.points.len();
        if count != other.points.len() {
            return Ok(false);
        }
        for (start, step) in (0..count).flat_map(|start| [(start, 1), (start, count - 1)]) {
            crate::cancel::check()?;
            let mut corners = self.points.iter().enumerate();
            if corners.all(|(at, own)| own.is_same(other.points[(start + at * step) % count])) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
