//! COPY TO: the rows of a table or a query, for the client or a file on the server.

use super::Session;
use super::copy::copy_columns;
use super::prepared::Prepared;
use crate::arrow_bridge::datum_at;
use crate::catalog::Relation;
use crate::catalog::descriptor::ObjectId;
use crate::copy::encode::Encoder;
use crate::files::FileAccess;
use crate::query::LargeValues;
use crate::response::{CopyPiece, Response, RowChunk, RowSet, RowSource};
use crate::table_codec::{Access, TableCodec};
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use sqlparser::ast;
use std::sync::Arc;
use syntax::{CopySource, CopyStatement, Statement};
use types::text::FormatContext;
use types::{Datum, Error, Result, Row, SqlState, SqlType};

/// Bytes of one CopyData message out; big enough that framing costs nothing.
const COPY_OUT_BYTES: usize = 64 << 10;

/// Rows that COPY TO encodes between two looks at how much it has: a chunk may be a whole result.
const COPY_OUT_ROWS: usize = 64;

impl Session {
    pub(super) async fn copy_to_file(&mut self, copy: &CopyStatement, path: &str) -> Result<u64> {
        let folder = self.file_folder(FileAccess::Write)?;
        let (_, data) = self.copy_out(copy).await?;
        let mut rows = 0;
        let pieces = data.map_ok(|piece| {
            rows += piece.rows;
            Bytes::from(piece.data)
        });
        folder.write(path, pieces.boxed()).await?;
        Ok(rows)
    }

    /// The number of columns, and the data.
    pub(super) async fn copy_out(
        &mut self,
        copy: &CopyStatement,
    ) -> Result<(usize, BoxStream<'static, Result<CopyPiece>>)> {
        let encoding = self.copy_encoding(&copy.options)?;
        let mut copied = 0;
        let set = match &copy.source {
            CopySource::Query(query) => {
                let prepared = self.plan_copied_query(query, &copy.options.force_quote.named)?;
                self.run_copied_query(prepared).await?
            }
            CopySource::Table {
                schema,
                table,
                columns,
            } => {
                let table = match self.relation(schema.as_deref(), table)? {
                    Relation::Table(table) if table.foreign.is_none() => table,
                    other => {
                        let message = format!("cannot copy from {} \"{table}\"", other.kind());
                        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message)
                            .hint("Try the COPY (SELECT ...) TO variant."));
                    }
                };
                let places = copy_columns(&table, columns)?;
                let names: Vec<String> = places
                    .iter()
                    .map(|place| quote(&table.columns[*place].name))
                    .collect();
                let from = match schema {
                    Some(schema) => format!("{}.{}", quote(schema), quote(&table.name)),
                    None => quote(&table.name),
                };
                // To plan it checks the privileges.
                let only = if table.is_inherited() { "ONLY " } else { "" };
                let query =
                    syntax::query(&format!("SELECT {} FROM {only}{from}", names.join(", ")))?;
                let prepared = self.plan_copied_query(&query, &copy.options.force_quote.named)?;
                copied = table.oid;
                self.table_rows(prepared, table.oid).await?
            }
        };
        let types: Vec<SqlType> = set.columns.iter().map(|c| c.sql_type.clone()).collect();
        let encoder = Encoder::new(copy.options.clone(), Arc::clone(&set.columns));
        let columns = types.len();
        let format_context = Arc::clone(self.format_context());
        let data = copy_stream(set, encoder, types, format_context, self.large_values());
        let data = match encoding {
            Some(encoding) => data
                .map(move |piece| super::copy_encoding::outgoing(piece?, encoding))
                .boxed(),
            None => data.boxed(),
        };
        let mut meter = self.copy_meter(copy, copied);
        let data = data.inspect_ok(move |piece| {
            meter.update(|it| {
                it.rows += piece.rows;
                it.bytes += piece.data.len() as u64;
            });
        });
        Ok((columns, data.boxed()))
    }

    /// The rows of a query of some columns of a table, as they are stored. A dump must hold every value, and DataFusion's batches
    /// have no room for an array's dimensions and bounds, or for NaN in a `numeric(p, s)`.
    async fn table_rows(&mut self, prepared: Arc<Prepared>, oid: ObjectId) -> Result<RowSet> {
        let (prepared, _) = Box::pin(self.begin_planned(prepared, &[])).await?;
        let ctx = self.statement_context(true)?;
        let stored = prepared.catalog().table(oid).zip(prepared.columns.clone());
        let stored = stored.filter(|(table, _)| {
            table.partitioning.is_none()
                && !ctx.rights().is_restricted(table)
                && prepared.tables().iter().any(|(read, _)| *read == oid)
        });
        let Some((table, columns)) = stored else {
            return self.run_copied_query(prepared).await;
        };
        let names: Vec<String> = columns.iter().map(|column| column.name.clone()).collect();
        let places = copy_columns(table, &names)?;
        let codec = Arc::new(TableCodec::new(Arc::clone(table))?);
        ctx.note_use(table, crate::monitor::Use::SequentialScan, 1);
        let spans = codec.spans(Access::Primary);
        spans.iter().for_each(|span| ctx.view.note_read(span));
        self.note_reads(&ctx)?;
        let (session, places) = (ctx.session, Arc::new(places));
        let chunks = ctx.view.pages(spans).and_then(move |page| {
            let (session, codec, places) = (
                Arc::clone(&session),
                Arc::clone(&codec),
                Arc::clone(&places),
            );
            async move {
                if page.resume.is_some() {
                    session.pause().await?;
                }
                let rows = page
                    .rows
                    .iter()
                    .map(|(_, row, _)| codec.decode_row(row, &places));
                Ok(RowChunk::Rows(rows.collect::<Result<_>>()?))
            }
        });
        let rows = RowSource::Stream(chunks.boxed());
        Ok(RowSet { columns, rows })
    }

    /// `quoted`: the columns of FORCE_QUOTE.
    fn plan_copied_query(
        &mut self,
        query: &ast::Query,
        quoted: &[String],
    ) -> Result<Arc<Prepared>> {
        let text: Arc<str> = query.to_string().into();
        let statement = Statement::of_query(Box::new(query.clone()));
        let prepared = self.plan(text, statement, Vec::new())?;
        let Some(columns) = &prepared.columns else {
            let message = "COPY query must have a RETURNING clause";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        };
        let is_missing = |name: &&String| !columns.iter().any(|it| it.name == **name);
        if let Some(name) = quoted.iter().find(is_missing) {
            let message = format!("column \"{name}\" does not exist");
            return Err(Error::new(SqlState::UNDEFINED_COLUMN, message));
        }
        Ok(Arc::new(prepared))
    }

    async fn run_copied_query(&mut self, prepared: Arc<Prepared>) -> Result<RowSet> {
        match Box::pin(self.run_query(prepared, &[], None)).await? {
            Response::Rows { set, .. } => Ok(set),
            _ => Err(Error::internal("a query gave no rows")),
        }
    }
}

fn copy_stream(
    set: RowSet,
    encoder: Encoder,
    types: Vec<SqlType>,
    format: Arc<FormatContext>,
    memory: LargeValues,
) -> impl futures::Stream<Item = Result<CopyPiece>> + Send + 'static {
    let chunks = match set.rows {
        RowSource::Ready(rows) => {
            futures::stream::once(async move { Ok(RowChunk::Rows(rows)) }).boxed()
        }
        RowSource::Stream(stream) => stream,
    };
    let chunks = chunks.flat_map(|chunk| match chunk {
        Ok(chunk) => futures::stream::iter(chunk.pieces(COPY_OUT_ROWS).map(Ok)).boxed(),
        Err(error) => futures::stream::iter([Err(error)]).boxed(),
    });
    let mut start = CopyPiece::default();
    let mut encoder = encoder;
    // A line of names is a message; a binary header goes with the first row, as PostgreSQL's does.
    encoder.start(&mut start.data);
    if start.data.ends_with(b"\n") && !encoder.is_binary() {
        start.ends.push(start.data.len());
    }
    let state = (chunks, encoder, start, false);
    futures::stream::try_unfold(state, move |(mut chunks, mut encoder, mut out, ended)| {
        let types = types.clone();
        let format = format.clone();
        let memory = memory.clone();
        async move {
            if ended {
                return Ok(None);
            }
            let mut ended = false;
            while !ended && out.data.len() < COPY_OUT_BYTES {
                match chunks.next().await {
                    Some(chunk) => {
                        encode_chunk(chunk?, &mut encoder, &types, &format, &memory, &mut out)?;
                    }
                    None => {
                        encoder.end(&mut out.data);
                        if out.ends.last().copied().unwrap_or(0) < out.data.len() {
                            out.ends.push(out.data.len());
                        }
                        ended = true;
                    }
                }
            }
            Ok(Some((out, (chunks, encoder, CopyPiece::default(), ended))))
        }
    })
}

fn encode_chunk(
    chunk: RowChunk,
    encoder: &mut Encoder,
    types: &[SqlType],
    format: &FormatContext,
    memory: &LargeValues,
    out: &mut CopyPiece,
) -> Result<()> {
    let mut encode = |row: &[Datum]| {
        encoder.row(row, format, &mut out.data)?;
        out.ends.push(out.data.len());
        out.rows += 1;
        Ok(())
    };
    match chunk {
        RowChunk::Rows(rows) => rows.iter().try_for_each(|row| encode(row)),
        RowChunk::Batch(batch) => {
            let mut row: Row = Vec::with_capacity(types.len());
            for index in 0..batch.num_rows() {
                row.clear();
                let mut held = Vec::new();
                for (column, sql_type) in batch.columns().iter().zip(types) {
                    held.extend(memory.hold_value(column, index)?);
                    row.push(datum_at(column, index, sql_type)?);
                }
                encode(&row)?;
            }
            Ok(())
        }
    }
}

fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
