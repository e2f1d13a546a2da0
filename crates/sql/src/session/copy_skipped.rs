//! COPY … FROM STDIN with ON_ERROR ignore: rows that are left out because a field does not fit its column's type or domain.
//!
//! All other errors end the COPY: a wrong number of fields, a constraint of the table.

use super::copy_reader::{Record, place, shown};
use crate::catalog::descriptor::Table;
use crate::context::StatementContext;
use crate::dml::TableWriter;
use crate::response::Notice;
use syntax::{CopyOptions, CopyVerbosity};
use types::text::FormatContext;
use types::{Error, Result, SqlState};

/// Rows that get a notice of their own. Those stay in memory until the COPY ends.
const MAX_NAMED_ROWS: u64 = 10_000;

/// The field for which a row is skipped.
pub(super) struct Unfit {
    /// Of its column.
    pub position: usize,
    /// `None`: it is NULL.
    pub shown: Option<String>,
}

/// Those of one COPY so far.
pub(super) struct Skipped {
    rows: u64,
    /// `None`: errors are not ignored.
    limit: Option<u64>,
    verbosity: CopyVerbosity,
}

impl Skipped {
    pub fn new(options: &CopyOptions) -> Skipped {
        Skipped {
            rows: 0,
            limit: options.reject_limit,
            verbosity: options.verbosity,
        }
    }

    /// The record, or what a domain has against it if that is a reason to skip it. `columns`: those of the data.
    #[inline]
    pub fn sifted(
        &self,
        record: Record,
        columns: &[usize],
        writer: &TableWriter,
        format: &FormatContext,
        ctx: &StatementContext,
    ) -> Record {
        let (Some(_), Record::Row(row, defaults)) = (self.limit, &record) else {
            return record;
        };
        let target = writer.prepared();
        for (&position, value) in columns.iter().zip(row) {
            if !defaults.contains(&position) && target.domain_refuses(position, value, ctx) {
                let sql_type = &target.table.columns[position].sql_type;
                let shown = (!value.is_null()).then(|| shown(&value.to_text(sql_type, format)));
                return Record::Unfit(Unfit { position, shown });
            }
        }
        record
    }

    /// 22P02 if it is one too many.
    pub fn add(
        &mut self,
        unfit: &Unfit,
        table: &Table,
        line: u64,
        notices: &mut Vec<Notice>,
    ) -> Result<()> {
        self.rows += 1;
        let column = &table.columns[unfit.position].name;
        let field = unfit.shown.as_deref().unwrap_or("null input");
        if self.verbosity == CopyVerbosity::Verbose && self.rows <= MAX_NAMED_ROWS {
            notices.push(notice(format!("skipping row due to data type incompatibility at line {line} for column \"{column}\": {field}")));
        }
        let Some(limit) = self.limit.filter(|limit| self.rows > *limit) else {
            return Ok(());
        };
        let message = format!(
            "skipped more than REJECT_LIMIT ({limit}) rows due to data type incompatibility"
        );
        Err(Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
            .context(format!("{}, column {column}: {field}", place(table, line))))
    }

    /// What is said at the end.
    pub fn summary(&self) -> Option<Notice> {
        let (count, rows) = (
            self.rows,
            if self.rows == 1 {
                "row was"
            } else {
                "rows were"
            },
        );
        (count > 0 && self.verbosity != CopyVerbosity::Silent).then(|| {
            notice(format!(
                "{count} {rows} skipped due to data type incompatibility"
            ))
        })
    }
}

fn notice(message: String) -> Notice {
    Notice {
        severity: "NOTICE",
        body: Error::new(SqlState::SUCCESSFUL_COMPLETION, message),
    }
}
