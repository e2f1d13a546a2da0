//! Reads in the past: the settings `phantom.as_of`, `phantom.read_from` and `phantom.max_staleness`.
//!
//! Both kinds read an exact snapshot, with the definitions and privileges of now.
//!
//! - `as_of` names the moment, or its distance from the transaction's start. The transaction cannot write meanwhile.
//! - `read_from = nearest` leaves the moment to the replicas of the gateway's region. It holds for read-only transactions and for
//!   queries that are their whole transaction. A session never reads earlier than it has read or written before.

use super::Session;
use super::prepared::Prepared;
use super::settings::Settings;
use super::transaction::BlockState;
use syntax::Statement;
use txn::{ReadScope, ReadTime};
use types::text::FormatContext;
use types::timezone::TimeZone;
use types::{Datum, Error, Result, SqlState, SqlType, Timestamp};

/// The value of `phantom.as_of`, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AsOf {
    /// Before the transaction's start.
    Ago(i64),
    /// Since 1970.
    Moment(i64),
}

/// What the settings say.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Past {
    as_of: Option<AsOf>,
    /// With `read_from = nearest`: how old a snapshot may be.
    staleness_millis: Option<u64>,
}

impl AsOf {
    /// Of a negative interval or a timestamp. `None`: it is neither.
    pub(super) fn parse(text: &str, settings: &Settings) -> Option<AsOf> {
        let zone = settings.get("timezone").unwrap_or_default();
        let format = FormatContext {
            time_zone: TimeZone::of_setting(&zone).unwrap_or_default(),
            style: settings.style(),
            ..FormatContext::default()
        };
        if let Ok(Datum::Interval(interval)) =
            Datum::parse_text(text, &SqlType::Interval(None), &format)
            && interval.comparable_micros() < 0
        {
            return i64::try_from(-interval.comparable_micros())
                .ok()
                .map(AsOf::Ago);
        }
        // Words such as `now` would be read anew whenever a setting changes.
        let has_date = text.starts_with(|first: char| first.is_ascii_digit());
        match Datum::parse_text(text, &SqlType::TimestampTz(None), &format) {
            Ok(Datum::TimestampTz(micros)) if has_date => Some(AsOf::Moment(micros)),
            _ => None,
        }
    }

    /// As the setting keeps it: a moment does not change with the time zone.
    pub(super) fn shown(self, text: &str) -> String {
        match self {
            AsOf::Ago(_) => text.to_owned(),
            AsOf::Moment(micros) => Datum::TimestampTz(micros)
                .to_text(&SqlType::TimestampTz(None), &FormatContext::default()),
        }
    }

    /// It holds all commits of its millisecond, which is what timestamps count in.
    fn timestamp(self, started_micros: i64) -> Timestamp {
        let micros = match self {
            AsOf::Ago(micros) => started_micros.saturating_sub(micros),
            AsOf::Moment(micros) => micros,
        };
        let millis = u64::try_from(micros / 1000).unwrap_or(0);
        Timestamp::from_millis(millis.min(Timestamp::MAX.millis() - 1) + 1).prev()
    }
}

impl Past {
    pub(super) fn of(settings: &Settings) -> Past {
        let as_of = settings.get("phantom.as_of").filter(|it| !it.is_empty());
        let is_nearest = settings.get("phantom.read_from").as_deref() == Some("nearest");
        let staleness = settings.get("phantom.max_staleness");
        Past {
            as_of: as_of.and_then(|text| AsOf::parse(&text, settings)),
            staleness_millis: staleness
                .filter(|_| is_nearest)
                .and_then(|it| it.parse().ok()),
        }
    }

    pub(super) fn has_moment(self) -> bool {
        self.as_of.is_some()
    }

    fn is_set(self) -> bool {
        self != Past::default()
    }
}

impl Session {
    /// Brings the open transaction in line with the settings.
    #[inline]
    pub(super) fn choose_read_time(&mut self) {
        let is_past =
            |active: &super::transaction::Active| active.txn.read_time() != ReadTime::Newest;
        if self.kept.past.is_set() || self.active.as_deref().is_some_and(is_past) {
            self.set_read_time(false);
        }
    }

    /// The same for a query, which may be all that its transaction does.
    #[inline]
    pub(super) fn choose_read_time_of(&mut self, query: &Prepared) {
        if self.kept.past.is_set() {
            self.set_read_time(query.only_reads());
        }
    }

    #[cold]
    fn set_read_time(&mut self, only_reads: bool) {
        let closed = self.oldest_readable();
        let Some(active) = &mut self.active else {
            return;
        };
        let txn = &mut active.txn;
        let is_alone = only_reads && active.state == BlockState::Implicit && txn.statements() == 0;
        txn.set_read_time(match (self.kept.past.as_of, closed) {
            (Some(as_of), _) => ReadTime::At(as_of.timestamp(active.started_micros)),
            (None, Some(oldest)) if is_alone || (txn.is_read_only() && !txn.has_writes()) => {
                let at_least = oldest.max(txn.read_timestamp().unwrap_or_default());
                ReadTime::Closed { at_least }
            }
            (None, _) => ReadTime::Newest,
        });
    }

    /// With `read_from = nearest`: below this the session does not read.
    fn oldest_readable(&self) -> Option<Timestamp> {
        let staleness = self.kept.past.staleness_millis?;
        Some(
            self.instance
                .physical_time()
                .minus_millis(staleness)
                .max(self.seen),
        )
    }

    /// Brings the catalog up to where a statement is to be planned with it.
    pub(super) async fn see_definitions_for(&mut self, statement: &Statement) -> Result<()> {
        let is_read_only = self.active.as_ref().is_some_and(|it| it.txn.is_read_only());
        match is_read_only || matches!(statement, Statement::Query(_)) {
            true => self.see_definitions_for_query().await,
            false => self.see_definitions().await,
        }
    }

    /// Brings the catalog up to where a query is to be planned with it. A region that is cut off has that of a moment ago.
    pub(super) async fn see_definitions_for_query(&mut self) -> Result<()> {
        self.refresh_settings();
        let may_write = self.active.as_ref().is_some_and(|it| it.txn.may_write());
        let Some(oldest) = self.oldest_readable().filter(|_| !may_write) else {
            return self.see_definitions().await;
        };
        let shards = self.instance.coordinator.shards();
        shards
            .closed_timestamp(ReadScope::Spans(&[]), oldest)
            .await?;
        self.catch_up().await
    }

    /// The error of a statement whose table was given a key or other rows after its snapshot.
    pub(super) fn defined_since(&self, table: &str) -> Error {
        match self.kept.past.as_of {
            Some(_) => Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("table \"{table}\" cannot be read as of that time"),
            )
            .detail("It was given a primary key, rewritten or truncated since.")
            .hint("Set phantom.as_of to a later time."),
            None => Error::new(
                SqlState::SERIALIZATION_FAILURE,
                format!(
                    "could not serialize access due to concurrent definition of table \"{table}\""
                ),
            ),
        }
    }
}
