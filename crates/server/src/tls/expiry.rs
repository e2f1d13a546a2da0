//! When the certificates that are in use expire: metrics, and warnings in the log.
//!
//! Each certificate of each file counts, authorities too. One is *about to expire* in its last 30 days, but not before the last
//! quarter of its life: short-lived ones are renewed in good time with a third left. The alert rule in `deploy/monitoring` says the same.

use super::{Renewed, described};
use crate::metrics::gauges::{Labels, write_gauge};
use chrono::{DateTime, TimeDelta, Utc};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use x509_certificate::X509Certificate;

const MOST_NOTICE: TimeDelta = TimeDelta::days(30);
/// Between two looks for the log's sake.
const LOOK_INTERVAL: Duration = Duration::from_secs(60);
/// Between two warnings of one certificate.
const WARNING_INTERVAL: TimeDelta = TimeDelta::days(1);

/// One certificate of a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Validity {
    file: String,
    subject: String,
    serial: String,
    end: DateTime<Utc>,
    start: DateTime<Utc>,
}

/// See the module.
#[derive(Clone, Default)]
pub struct Expiries(Vec<Arc<dyn Fn() -> Vec<Validity> + Send + Sync>>);

/// When each certificate was last warned of, and whether it had expired by then.
type Warned = BTreeMap<Validity, (DateTime<Utc>, bool)>;

impl Validity {
    /// Of all certificates in the text of a PEM file. A key has none.
    pub(super) fn of(file: &Path, mut pem: &[u8]) -> Vec<Validity> {
        let all = rustls_pemfile::certs(&mut pem).map_while(Result::ok);
        let all = all.filter_map(|der| X509Certificate::from_der(der).ok());
        all.map(|certificate| Validity {
            file: file.display().to_string(),
            subject: described::name(certificate.subject_name()),
            serial: described::serial(&certificate),
            end: certificate.validity_not_after(),
            start: certificate.validity_not_before(),
        })
        .collect()
    }

    fn labels(&self) -> Labels<'_> {
        vec![
            ("file", &self.file),
            ("subject", &self.subject),
            ("serial", &self.serial),
        ]
    }
}

impl Expiries {
    pub fn add<T: Send + Sync + 'static>(&mut self, files: Option<&Renewed<T>>) {
        if let Some(files) = files.cloned() {
            self.0.push(Arc::new(move || files.validities()));
        }
    }

    /// A file may serve several purposes.
    fn all(&self) -> Vec<Validity> {
        let mut all = Vec::from_iter(self.0.iter().flat_map(|of_files| of_files()));
        all.sort();
        all.dedup_by(|later, earlier| later.labels() == earlier.labels());
        all
    }

    /// In Prometheus' text form.
    pub fn metrics(&self) -> String {
        let (all, mut page) = (self.all(), String::new());
        let end = (
            "phantomdb_certificate_expiry_timestamp_seconds",
            "When a certificate that is in use expires",
        );
        write_gauge(&mut page, end, &all, Validity::labels, |it| {
            Some(it.end.timestamp() as f64)
        });
        let start = (
            "phantomdb_certificate_start_timestamp_seconds",
            "Since when a certificate that is in use is valid",
        );
        write_gauge(&mut page, start, &all, Validity::labels, |it| {
            Some(it.start.timestamp() as f64)
        });
        page
    }

    /// Warns now, and from now on.
    pub fn watch(&self) {
        if self.0.is_empty() {
            return;
        }
        let (expiries, mut warned) = (self.clone(), Warned::new());
        expiries.warn(&mut warned);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(LOOK_INTERVAL).await;
                expiries.warn(&mut warned);
            }
        });
    }

    fn warn(&self, warned: &mut Warned) {
        let now = SystemTime::now().into();
        for it in to_warn_of(self.all(), warned, now) {
            let (file, subject, expiry) = (it.file, it.subject, it.end.to_string());
            match it.end < now {
                true => tracing::error!(file, subject, expiry, "a certificate has expired"),
                false => tracing::warn!(file, subject, expiry, "a certificate is about to expire"),
            }
        }
    }
}

fn to_warn_of(mut all: Vec<Validity>, warned: &mut Warned, now: DateTime<Utc>) -> Vec<Validity> {
    warned.retain(|it, (at, had_expired)| {
        now - *at < WARNING_INTERVAL && *had_expired == (it.end < now)
    });
    all.retain(|it| {
        it.end - now < MOST_NOTICE.min((it.end - it.start) / 4) && !warned.contains_key(it)
    });
    warned.extend(all.iter().map(|it| (it.clone(), (now, it.end < now))));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_comes_in_good_time_once_a_day_and_at_the_end() {
        let at = |hour| DateTime::UNIX_EPOCH + TimeDelta::hours(hour);
        let warnings = |life_hours| {
            let certificate = Validity {
                file: String::new(),
                subject: String::new(),
                serial: String::new(),
                start: at(0),
                end: at(life_hours),
            };
            let mut warned = Warned::new();
            let hours = (0..life_hours + 3).filter(|hour| {
                !to_warn_of(vec![certificate.clone()], &mut warned, at(*hour)).is_empty()
            });
            Vec::from_iter(hours)
        };
        assert_eq!(warnings(120), [91, 115, 121]);
        assert_eq!(warnings(365 * 24)[0], 335 * 24 + 1);
    }
}
