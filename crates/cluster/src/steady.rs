//! A shard's load as plans are to see it: it stands still while the measurements only sway.
//!
//! Every limit that the planner has is crossed sooner or later by a load that sways close to it, however wide the
//! margins. But a view that does not change comes to rest. So the load in the view is an average that is taken once, and
//! again only when the measurements have really moved: at once after a jump, and within half a minute after a drift.

use crate::view::ShardLoad;

/// So many measurements, one a second, make an average.
const SAMPLES: u8 = 32;
/// A measurement that differs from the average by more than this part begins a new one. From 15 % below to 15 % above
/// is less.
const JUMP: f64 = 0.4;
/// The load follows an average that has drifted from it by this part.
const DRIFT: f64 = 0.1;

/// See the module. One for each shard.
#[derive(Clone, Copy, Debug, Default)]
pub struct SteadyLoad {
    held: ShardLoad,
    average: ShardLoad,
    samples: u8,
}

impl SteadyLoad {
    /// Takes the next measurement, and gives the load for [`ShardView::load`](crate::ShardView::load).
    pub fn observe(&mut self, measured: ShardLoad) -> ShardLoad {
        if differs(measured, self.average, JUMP) {
            self.samples = 0;
        }
        let is_young = self.samples < SAMPLES;
        self.samples += u8::from(is_young);
        let weight = 1.0 / f64::from(self.samples);
        self.average.lease += (measured.lease - self.average.lease) * weight;
        self.average.replica += (measured.replica - self.average.replica) * weight;
        if is_young || differs(self.average, self.held, DRIFT) {
            self.held = self.average;
        }
        self.held
    }
}

fn differs(new: ShardLoad, old: ShardLoad, part: f64) -> bool {
    let distance = (new.lease - old.lease).abs() + (new.replica - old.replica).abs();
    distance > part * (old.lease + old.replica)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_stands_still_in_noise_and_follows_jumps_and_drifts() {
        let mut steady = SteadyLoad::default();
        let mut after = |samples: usize, loads: &[f64]| {
            let measured = loads.iter().cycle().take(samples);
            let seen = measured.map(|it| {
                steady.observe(ShardLoad {
                    lease: *it,
                    replica: 0.0,
                })
            });
            seen.last().expect("a sample").lease
        };
        let settled = after(32, &[0.85, 1.15]);
        assert!((settled - 1.0).abs() < 1e-9);
        assert_eq!(after(600, &[1.15, 1.15, 0.9, 0.85]), settled);
        assert!(after(30, &[1.2]) > 1.1);
        assert_eq!(after(1, &[4.0]), 4.0);
        assert_eq!(after(1, &[0.0]), 0.0);
    }
}
