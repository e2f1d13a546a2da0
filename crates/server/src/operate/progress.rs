//! How far a node has come with giving things away, and how long the rest will take: a bar on a terminal, lines elsewhere.

use super::timeline::duration;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use std::collections::VecDeque;
use std::time::Duration;

/// The estimate goes by the pace of this long: moves slow down when clients are busy, and a large one shows only when it ends.
const PACE_WINDOW: Duration = Duration::from_secs(120);
/// Between two lines where there is no terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// See the module.
pub struct Progress {
    bar: ProgressBar,
    pace: Pace,
    /// The most that was left.
    total: u64,
    next_line: Duration,
    /// Where to look if nothing moves.
    view: &'static str,
}

impl Progress {
    pub fn new() -> Progress {
        Progress::of(1, "phantom.moves")
    }

    /// For work that is so much at least.
    pub fn of(total: u64, view: &'static str) -> Progress {
        let bar = ProgressBar::with_draw_target(Some(100), ProgressDrawTarget::stderr());
        // A template of the program's own.
        if let Ok(style) = ProgressStyle::with_template("{bar:30} {msg}") {
            bar.set_style(style);
        }
        Progress {
            bar: bar.with_finish(ProgressFinish::AndClear),
            pace: Pace::default(),
            total,
            view,
            next_line: Duration::ZERO,
        }
    }

    /// `left` is the work that is left after so much time, in any unit.
    pub fn show(&mut self, time: Duration, left: u64, words: &str) {
        self.total = self.total.max(left);
        let percent = ((self.total - left) as f64 / self.total as f64 * 100.0) as u64;
        let line = match self.pace.estimate(time, left) {
            Estimate::Unknown => format!("{percent} %, {words}"),
            Estimate::Seconds(it) => format!("{percent} %, {words}, about {} more", duration(it)),
            Estimate::Stalled => {
                format!(
                    "{percent} %, {words}, none moved of late: see {}",
                    self.view
                )
            }
        };
        if self.bar.is_hidden() && time >= self.next_line {
            self.next_line = time + LINE_INTERVAL;
            eprintln!("{line}");
        }
        self.bar.set_position(percent);
        self.bar.set_message(line);
    }
}

#[derive(Debug, PartialEq)]
enum Estimate {
    Unknown,
    Seconds(f64),
    /// Nothing was done in a whole window.
    Stalled,
}

/// What was left at the looks of the last window, and at one before it.
#[derive(Default)]
struct Pace(VecDeque<(Duration, u64)>);

impl Pace {
    fn estimate(&mut self, time: Duration, left: u64) -> Estimate {
        self.0.push_back((time, left));
        while self
            .0
            .get(1)
            .is_some_and(|(at, _)| time - *at >= PACE_WINDOW)
        {
            self.0.pop_front();
        }
        let (since, before) = self.0[0];
        match before.saturating_sub(left) {
            0 if time - since >= PACE_WINDOW => Estimate::Stalled,
            done if done == 0 || left == 0 => Estimate::Unknown,
            done => Estimate::Seconds((time - since).as_secs_f64() * left as f64 / done as f64),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_follows_the_latest_pace() {
        let mut pace = Pace::default();
        let mut at = |seconds, left| pace.estimate(Duration::from_secs(seconds), left);
        assert_eq!(at(0, 1000), Estimate::Unknown);
        assert_eq!(at(10, 500), Estimate::Seconds(10.0));
        assert_eq!(at(130, 400), Estimate::Seconds(480.0));
        assert_eq!(at(250, 400), Estimate::Stalled);
    }
}
