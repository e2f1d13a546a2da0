//! COPY … FROM STDIN: what the client sends becomes rows.
//!
//! That takes about as long as to write them. So much data is read on another thread, a step ahead of the session that writes.
//! A bad record is reported after all rows before it are written, so errors come in the order of the lines.

use super::copy_encoding::Incoming;
use super::copy_skipped::Unfit;
use crate::catalog::descriptor::Table;
use crate::context::StatementContext;
use crate::copy::decode::{Decoder, Fields};
use bytes::Bytes;
use std::sync::Arc;
use syntax::{CopyHeader, CopyKind, CopyOptions, ForcedColumns};
use types::env::{BoxFuture, computed};
use types::text::FormatContext;
use types::{Datum, Error, Result, Row, SqlState, SqlType};

/// A step ends with the record that passes so many bytes: some milliseconds, and a bound on the rows in memory.
const STEP_BYTES: usize = 128 << 10;
/// Or when the blanks that fill its values of `char(n)` may have so many.
const STEP_BLANKS: usize = 4 << 20;
/// Less is read at once, by the session itself.
const AHEAD_BYTES: usize = 32 << 10;
/// Of a field that an error shows, as in PostgreSQL.
const SHOWN_FIELD_BYTES: usize = 100;

/// See the module.
pub(super) struct RowReader {
    table: Arc<Table>,
    decoder: Decoder,
    fields: Fields,
    kind: CopyKind,
    header: CopyHeader,
    /// Converts the data, if it is not UTF-8.
    incoming: Option<Incoming>,
    format: Arc<FormatContext>,
    /// Position and type of each column that the data has, in its order.
    columns: Vec<usize>,
    types: Vec<SqlType>,
    /// How NULL is written, which may stand between quotes in a column of FORCE_NULL.
    null: String,
    force_null: Vec<bool>,
    force_not_null: Vec<bool>,
    ignores_errors: bool,
}

/// What has become of a line.
pub(super) enum Record {
    /// Values in the order of the data's columns, and the positions of those columns that take their defaults instead.
    Row(Row, Vec<usize>),
    Unfit(Unfit),
}

/// What a reader has made of some data.
#[derive(Default)]
pub(super) struct Step {
    pub rows: Vec<Record>,
    /// Of the first of them.
    pub line: u64,
    /// What is wrong with the record that follows them.
    pub error: Option<Error>,
}

/// A reader at work on a step.
pub(super) type Reading = BoxFuture<(Box<RowReader>, Step)>;

impl RowReader {
    /// 42703 or 42P10 if an option names a column that is not among `columns`.
    pub fn new(
        table: &Arc<Table>,
        columns: &[usize],
        options: &CopyOptions,
        incoming: Option<Incoming>,
        format: Arc<FormatContext>,
    ) -> Result<Box<RowReader>> {
        let forced = |option: &str, given: &ForcedColumns| -> Result<Vec<bool>> {
            let mut forced = vec![given.all; columns.len()];
            for name in &given.named {
                let place = super::copy::named_column(table, name)?;
                let Some(at) = columns.iter().position(|it| *it == place) else {
                    let message = format!("{option} column \"{name}\" not referenced by COPY");
                    return Err(Error::new(SqlState::INVALID_COLUMN_REFERENCE, message));
                };
                forced[at] = true;
            }
            Ok(forced)
        };
        let type_of = |place: &usize| table.columns[*place].sql_type.clone();
        Ok(Box::new(RowReader {
            force_null: forced("FORCE_NULL", &options.force_null)?,
            force_not_null: forced("FORCE_NOT_NULL", &options.force_not_null)?,
            table: Arc::clone(table),
            decoder: Decoder::new(options.clone()),
            fields: Fields::default(),
            kind: options.kind,
            header: options.header,
            ignores_errors: options.reject_limit.is_some(),
            incoming,
            format,
            columns: columns.to_vec(),
            types: columns.iter().map(type_of).collect(),
            null: options.null.clone(),
        }))
    }

    /// `None`: no more data comes.
    pub fn feed(&mut self, data: Option<Bytes>) -> Result<()> {
        match (&mut self.incoming, &data) {
            (Some(incoming), Some(data)) => self.decoder.feed(&incoming.take(data)?),
            (Some(incoming), None) => self.decoder.feed(&incoming.end()?),
            (None, Some(data)) => self.decoder.feed(data),
            (None, None) => {}
        }
        if data.is_none() {
            self.decoder.end();
        }
        Ok(())
    }

    /// Whether what is here is about one step, for another thread: then more data can be fetched meanwhile.
    pub fn reads_rest_ahead(&self) -> bool {
        (AHEAD_BYTES..=STEP_BYTES).contains(&self.decoder.unread_bytes())
    }

    /// Begins the next step.
    pub fn read(mut self: Box<Self>, ctx: &StatementContext) -> Reading {
        if self.decoder.unread_bytes() < AHEAD_BYTES {
            let step = self.step();
            return self.resting(step);
        }
        let cancel = ctx.cancel.clone();
        computed(&*ctx.env.spawn, move || {
            let step = cancel.over(|| self.step());
            (self, step)
        })
    }

    /// A reading that is over.
    pub fn resting(self: Box<Self>, step: Step) -> Reading {
        Box::pin(std::future::ready((self, step)))
    }

    fn step(&mut self) -> Step {
        let (mut step, unread) = (Step::default(), self.decoder.unread_bytes());
        let blanks = self.types.iter().map(|it| match it {
            SqlType::Char(length) => *length as usize,
            _ => 0,
        });
        let blanks: usize = blanks.sum();
        while unread - self.decoder.unread_bytes() < STEP_BYTES
            && step.rows.len() * blanks < STEP_BLANKS
        {
            match self.next_row() {
                Ok(Some(row)) => step.rows.push(row),
                end => {
                    step.error = end.err();
                    break;
                }
            }
            if step.rows.len() == 1 {
                step.line = self.decoder.line();
            }
        }
        step
    }

    /// `None`: no whole record is here.
    fn next_row(&mut self) -> Result<Option<Record>> {
        let line = self.decoder.line() + 1;
        let found = self.decoder.next_record(&mut self.fields);
        let line = line.max(self.decoder.line());
        if !found.map_err(|error| error.context(place(&self.table, line)))? {
            return Ok(None);
        }
        let bad_format = |message: String| {
            Error::new(SqlState::BAD_COPY_FILE_FORMAT, message).context(place(&self.table, line))
        };
        if line == 1 && self.header == CopyHeader::Match {
            return match self.header_mismatch()? {
                Some(message) => Err(bad_format(message)),
                None => self.next_row(),
            };
        }
        if self.columns.is_empty() && self.fields.len() == 1 {
            return Ok(Some(Record::Row(Vec::new(), Vec::new())));
        }
        if self.fields.len() > self.columns.len() {
            return Err(bad_format("extra data after last expected column".into()));
        }
        let mut row = Vec::with_capacity(self.columns.len());
        let mut defaults = Vec::new();
        for index in 0..self.fields.len() {
            if self.fields.is_default(index) {
                defaults.push(self.columns[index]);
                row.push(Datum::Null);
                continue;
            }
            match self.value(index) {
                Ok(value) => row.push(value),
                Err(error) => return self.unfit(error, line, index).map(Some),
            }
        }
        if let Some(missing) = self.columns.get(row.len()) {
            let column = &self.table.columns[*missing].name;
            return Err(bad_format(format!("missing data for column \"{column}\"")));
        }
        Ok(Some(Record::Row(row, defaults)))
    }

    /// The error of a field, unless its row is to be skipped. Bytes that are no text never are.
    #[cold]
    fn unfit(&self, error: Error, line: u64, index: usize) -> Result<Record> {
        match self.text(index) {
            Ok(text) if self.ignores_errors && error.state != SqlState::QUERY_CANCELED => {
                Ok(Record::Unfit(Unfit {
                    position: self.columns[index],
                    shown: text.map(shown),
                }))
            }
            _ => Err(error.context(self.place_of_field(line, index))),
        }
    }

    /// How the record differs from the names of the columns.
    fn header_mismatch(&self) -> Result<Option<String>> {
        let (got, expected) = (self.fields.len(), self.columns.len());
        if got != expected {
            return Ok(Some(format!(
                "wrong number of fields in header line: got {got}, expected {expected}"
            )));
        }
        for (index, place) in self.columns.iter().enumerate() {
            let name = &self.table.columns[*place].name;
            let got = match self.fields.text(index)? {
                Some(field) if field == name => continue,
                Some(field) => format!("\"{field}\""),
                None => format!("null value (\"{}\")", self.null),
            };
            let field = index + 1;
            return Ok(Some(format!(
                "column name mismatch in header line field {field}: got {got}, expected \"{name}\""
            )));
        }
        Ok(None)
    }

    #[inline]
    fn value(&self, index: usize) -> Result<Datum> {
        let sql_type = &self.types[index];
        if self.kind == CopyKind::Binary {
            let bytes = self.fields.get(index);
            return bytes.map_or(Ok(Datum::Null), |it| Datum::parse_binary(it, sql_type));
        }
        match self.text(index)? {
            Some(text) => Datum::parse_text(text, sql_type, &self.format),
            None => Ok(Datum::Null),
        }
    }

    /// `None`: NULL.
    #[inline]
    fn text(&self, index: usize) -> Result<Option<&str>> {
        Ok(match self.fields.text(index)? {
            None if self.force_not_null[index] => Some(&self.null),
            Some(text) if self.force_null[index] && text == self.null => None,
            text => text,
        })
    }

    fn place_of_field(&self, line: u64, index: usize) -> String {
        let column = &self.table.columns[self.columns[index]].name;
        let place = format!("{}, column {column}", place(&self.table, line));
        match self.text(index) {
            Ok(Some(text)) if self.kind != CopyKind::Binary => format!("{place}: {}", shown(text)),
            _ => place,
        }
    }
}

/// The beginning of a field, in quotes.
pub(super) fn shown(text: &str) -> String {
    let shown = &text[..text.floor_char_boundary(SHOWN_FIELD_BYTES)];
    let rest = if shown.len() < text.len() { "..." } else { "" };
    format!("\"{shown}{rest}\"")
}

/// For the context of an error. Loaders such as pgloader read it, to leave that line out.
pub(super) fn place(table: &Table, line: u64) -> String {
    format!("COPY {}, line {line}", table.name)
}
