//! The monitor's metrics in Prometheus' text form. They do not go through the recorder, whose histograms keep each sample in a
//! list that all threads share.

use super::shape::Kind;
use super::tally::BOUNDS;
use crate::instance::Instance;

const SECONDS: &str = "phantomdb_sql_statement_seconds";
const ERRORS: &str = "phantomdb_sql_errors_total";

/// These are shown from the start: an alert on a rate does not see the first error of a series that was not there.
const WATCHED: [[u8; 5]; 4] = [*b"40001", *b"53100", *b"XX000", *b"XX001"];

impl Instance {
    /// Durations of statements by their kind, and errors by their SQLSTATE.
    pub fn statement_metrics(&self) -> String {
        self.take_all_over();
        let totals = self.monitor.0.lock();
        let mut lines = vec![
            format!("# HELP {SECONDS} From a statement's arrival to its last row, by its kind"),
            format!("# TYPE {SECONDS} histogram"),
        ];
        for ((_, kind), histogram) in Kind::ALL.iter().zip(&totals.durations.0) {
            let bounds = BOUNDS.iter().map(|it| (*it as f64 / 1e6).to_string());
            let mut all = 0;
            for (bound, count) in bounds.chain(["+Inf".to_owned()]).zip(histogram.counts) {
                all += count;
                lines.push(format!(
                    "{SECONDS}_bucket{{kind=\"{kind}\",le=\"{bound}\"}} {all}"
                ));
            }
            let seconds = histogram.micros as f64 / 1e6;
            lines.push(format!("{SECONDS}_sum{{kind=\"{kind}\"}} {seconds}"));
            lines.push(format!("{SECONDS}_count{{kind=\"{kind}\"}} {all}"));
        }
        lines.push(format!(
            "# HELP {ERRORS} Errors that clients were sent, by SQLSTATE"
        ));
        lines.push(format!("# TYPE {ERRORS} counter"));
        let mut errors = totals.errors.clone();
        for state in WATCHED {
            errors.entry(state).or_default();
        }
        for (state, count) in errors {
            let state = state.escape_ascii();
            lines.push(format!("{ERRORS}{{sqlstate=\"{state}\"}} {count}"));
        }
        lines.join("\n") + "\n"
    }
}
