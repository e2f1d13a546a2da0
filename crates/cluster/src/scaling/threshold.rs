//! More nodes above one value of a metric, fewer below another.

use super::policy::Wish;
use super::{Metric, micros};
use humantime::format_duration;
use std::collections::VecDeque;
use std::time::Duration;

/// Samples of one window. A longer window takes them farther apart.
const WINDOW_SAMPLES: i64 = 600;

/// A node goes only if the others then stay this far below `above`. Else noise or rounding would bring it back at once.
const HEADROOM: f64 = 0.05;

/// See the module.
#[derive(Clone, Debug, PartialEq)]
pub struct Threshold {
    pub metric: Metric,
    pub above: f64,
    /// `None`: it never wishes for fewer.
    pub below: Option<f64>,
    /// The median over this time counts, so a spike that is shorter than half of it changes nothing.
    pub window: Duration,
}

/// The latest values of a metric with their times, the oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Window(VecDeque<(i64, f64)>);

impl Window {
    pub(super) fn push(&mut self, now: i64, value: f64, length: Duration) {
        let length = micros(length);
        match self.0.back() {
            // The clock was set back.
            Some((last, _)) if now < *last => self.0.clear(),
            Some((last, _)) if now - last < length / WINDOW_SAMPLES => return,
            _ => {}
        }
        self.0.push_back((now, value));
        // One sample from before the window stays, to show that the window is full.
        while self.0.get(1).is_some_and(|(at, _)| now - at >= length) {
            self.0.pop_front();
        }
    }

    /// `None` until the samples span the window.
    fn median(&self, length: Duration) -> Option<f64> {
        let ((first, _), (last, _)) = (self.0.front()?, self.0.back()?);
        if last - first < micros(length) {
            return None;
        }
        let mut values: Vec<f64> = self.0.iter().skip(1).map(|(_, value)| *value).collect();
        values.sort_by(f64::total_cmp);
        values.get(values.len() / 2).copied()
    }
}

impl Threshold {
    pub(super) fn wish(&self, window: &Window, size: usize) -> Wish {
        let Some(value) = window.median(self.window) else {
            return Wish::new(size, "its window is not full");
        };
        let metric = self.metric;
        let was = |side: &str, limit: f64| {
            format!(
                "{} was {} over {}, {side} {}",
                metric.subject(),
                metric.show(value),
                format_duration(self.window),
                metric.show(limit)
            )
        };
        let enough = |limit: f64| (value * size as f64 / limit).ceil() as usize;
        if value > self.above {
            let nodes = metric.is_divided().then(|| enough(self.above));
            return Wish::new(nodes.unwrap_or(0).max(size + 1), was("above", self.above));
        }
        match self.below {
            Some(below) if value < below && enough(self.above * (1.0 - HEADROOM)) < size => {
                Wish::new(size - 1, was("below", below))
            }
            _ => Wish::new(size, was("not above", self.above)),
        }
    }
}
