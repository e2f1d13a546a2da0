//! Nodes for the load that came at the same time of earlier seasons, before it comes again.
//!
//! A season, such as a day, is cut into slots. The forecast for a slot is the demand that came in it, smoothed
//! exponentially over the seasons: the seasonal part of Holt-Winters, without level and trend. *Demand* is the metric summed over
//! the nodes, which does not depend on how many there were.
//!
//! When a slot ends, its forecast is compared with what came. The error is the sum of the differences over the sum of
//! what came (WAPE), over about the last season. The policy has a say only while that is small.

use super::policy::Wish;
use super::{Metric, micros, nodes_in_words};
use humantime::format_duration;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Five minutes each of a day.
const MAX_SLOTS: i64 = 288;
/// Several samples fall into the shortest slot, and the forecast is not written more often.
const MIN_SLOT_MICROS: i64 = 5_000_000;
/// The weight of the newest season: a change shows within two or three, and one odd day counts by half.
const SMOOTHING: f64 = 0.5;
/// Slots that were compared before an error means anything.
const MIN_COMPARISONS: u64 = 3;

/// See the module.
#[derive(Clone, Debug, PartialEq)]
pub struct Predictive {
    /// One that more nodes divide.
    pub metric: Metric,
    /// The value that a node is to have at most.
    pub target: f64,
    /// After this time the load repeats.
    pub season: Duration,
    /// How long before the load its nodes are asked for.
    pub lead: Duration,
    /// A share, such as 0.3.
    pub max_error: f64,
}

/// What a predictive policy has learnt.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Forecast {
    /// The metric and season that it is of.
    subject: String,
    /// Demand by slot; `None`: never seen.
    slots: Vec<Option<f32>>,
    /// Both fade by a slot's share of the season at each comparison.
    missed: f64,
    came: f64,
    comparisons: u64,
    /// The last slot that was compared: the demand that was forecast, and the one that came.
    pub last: Option<(f32, f32)>,
}

impl Forecast {
    /// As a share of the demand; `None` until enough slots were compared.
    pub fn error(&self) -> Option<f64> {
        let error = self.missed / self.came.max(f64::EPSILON);
        (self.comparisons >= MIN_COMPARISONS).then_some(error)
    }

    fn learn(&mut self, slot: usize, came: f64) {
        let keep = 1.0 - 1.0 / self.slots.len() as f64;
        let Some(forecast) = self.slots[slot].map(f64::from) else {
            self.slots[slot] = Some(came as f32);
            return;
        };
        self.missed = self.missed * keep + (forecast - came).abs();
        self.came = self.came * keep + came;
        self.comparisons += 1;
        self.last = Some((forecast as f32, came as f32));
        self.slots[slot] = Some((forecast + SMOOTHING * (came - forecast)) as f32);
    }
}

/// The slot that is being measured.
#[derive(Clone, Debug, Default)]
pub(super) struct Measuring {
    /// Counted from the epoch.
    number: i64,
    sum: f64,
    samples: u32,
    /// The demand of the slot before.
    before: f64,
}

impl Measuring {
    fn mean(&self) -> f64 {
        self.sum / f64::from(self.samples.max(1))
    }
}

impl Predictive {
    fn slots(&self) -> i64 {
        (micros(self.season) / MIN_SLOT_MICROS).clamp(1, MAX_SLOTS)
    }

    fn number(&self, at: i64) -> i64 {
        let season = i128::from(micros(self.season).max(1));
        (i128::from(at) * i128::from(self.slots())).div_euclid(season) as i64
    }

    fn slot(&self, number: i64) -> usize {
        number.rem_euclid(self.slots()) as usize
    }

    pub(super) fn observe(
        &self,
        forecast: &mut Forecast,
        measuring: &mut Measuring,
        now: i64,
        demand: f64,
    ) {
        let subject = format!("{} {}", self.metric.name(), micros(self.season));
        if forecast.subject != subject || forecast.slots.len() != self.slots() as usize {
            *forecast = Forecast {
                subject,
                slots: vec![None; self.slots() as usize],
                ..Forecast::default()
            };
        }
        let number = self.number(now);
        if number != measuring.number {
            if measuring.samples > 0 {
                forecast.learn(self.slot(measuring.number), measuring.mean());
            }
            *measuring = Measuring {
                number,
                before: measuring.mean(),
                ..Measuring::default()
            };
        }
        measuring.sum += demand;
        measuring.samples += 1;
    }

    /// `None` while the forecast is not to be trusted. Never fewer nodes than the present demand needs.
    pub(super) fn wish(
        &self,
        forecast: &Forecast,
        measuring: &Measuring,
        now: i64,
        size: usize,
    ) -> Option<Wish> {
        let error = forecast.error().filter(|error| *error <= self.max_error)?;
        let ahead = self.number(now)..=self.number(now.saturating_add(micros(self.lead)));
        let ahead = ahead.filter_map(|number| *forecast.slots.get(self.slot(number))?);
        let peak = f64::from(ahead.reduce(f32::max)?);
        let enough = |demand: f64| (demand / self.target).ceil() as usize;
        let present = enough(measuring.mean().max(measuring.before)).min(size);
        let reason = format!(
            "{} is forecast to reach {} on {} within {}, and the target is {}; forecasts were off by {:.0} %",
            self.metric.subject(),
            self.metric.show(peak / size.max(1) as f64),
            nodes_in_words(size),
            format_duration(self.lead),
            self.metric.show(self.target),
            error * 100.0,
        );
        Some(Wish::new(enough(peak).max(present), reason))
    }
}
