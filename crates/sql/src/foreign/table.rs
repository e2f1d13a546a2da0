//! The remote side of a foreign table: its names there, and its values as text.

use super::Login;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::catalog::foreign::ForeignTable;
use crate::context::StatementContext;
use crate::ddl::quote_ident;
use crate::functions::text_format::quote_literal;
use crate::pg_catalog::relations::schema_name;
use crate::query::casts::format_with_names;
use crate::query::object_names;
use std::sync::Arc;
use types::{Datum, Error, FormatContext, Result, Row, SqlState};

/// Rows of one FETCH, and of one INSERT, unless an option says otherwise.
const DEFAULT_ROWS: usize = 100;

/// See the module. It is part of plans, so it has nothing of the server or the user mapping.
#[derive(Clone, Debug)]
pub(crate) struct RemoteTable {
    pub table: Arc<Table>,
    /// As SQL, with its schema.
    pub name: String,
    foreign: ForeignTable,
    /// Whose user mapping counts: within a view, its owner's.
    role: ObjectId,
}

/// For values to and from a foreign server, whatever styles the session has.
pub(crate) fn remote_format(ctx: &StatementContext) -> FormatContext {
    FormatContext {
        style: Default::default(),
        ..format_with_names(ctx)
    }
}

impl RemoteTable {
    /// What tells a remote row from others. A `ctid` alone is not unique among partitions.
    pub const ROW_ID: &str = "tableoid, ctid";

    /// `None`: it is no foreign table.
    pub fn of(table: &Arc<Table>, catalog: &Catalog, role: ObjectId) -> Option<RemoteTable> {
        let foreign = table.foreign.as_deref()?;
        let part = |option, own: &str| quote_ident(foreign.options.get(option).unwrap_or(own));
        let schema = part("schema_name", &schema_name(catalog, table.schema));
        Some(RemoteTable {
            table: Arc::clone(table),
            name: format!("{schema}.{}", part("table_name", &table.name)),
            foreign: foreign.clone(),
            role,
        })
    }

    pub fn login(&self, ctx: &StatementContext) -> Result<Login> {
        Login::new(self.foreign.server, self.role, ctx)
    }

    /// `fetch_size` or `batch_size`.
    pub fn rows_at_once(&self, option: &str, login: &Login) -> usize {
        let given = self
            .foreign
            .options
            .integer(option)
            .or(login.server_options.integer(option));
        given.map_or(DEFAULT_ROWS, |it| it.max(1) as usize)
    }

    /// 55000 if the option `updatable` forbids a change. `what`: inserts, updates or deletes.
    pub fn must_allow(&self, what: &str, ctx: &StatementContext) -> Result<()> {
        let login = self.login(ctx)?;
        if self
            .foreign
            .options
            .flag("updatable")
            .or(login.server_options.flag("updatable"))
            != Some(false)
        {
            return Ok(());
        }
        let message = format!(
            "foreign table \"{}\" does not allow {what}",
            self.table.name
        );
        Err(Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            message,
        ))
    }

    /// The remote name of a column, as SQL.
    pub fn column(&self, position: usize) -> String {
        let given = self
            .foreign
            .column_options
            .get(&position)
            .and_then(|it| it.get("column_name"));
        quote_ident(given.unwrap_or(&self.table.columns[position].name))
    }

    /// The same of several, with commas.
    pub fn columns(&self, positions: &[usize]) -> String {
        Vec::from_iter(positions.iter().map(|at| self.column(*at))).join(", ")
    }

    /// What a column is set to, as SQL. It has no type, so the server reads it as that of its own column.
    pub fn assigned(&self, position: usize, row: &[Datum], format: &FormatContext) -> String {
        let column = &self.table.columns[position];
        match &row[position] {
            _ if column.generated.is_some() => "DEFAULT".into(),
            Datum::Null => "NULL".into(),
            value => quote_literal(&value.to_text(&column.sql_type, format)),
        }
    }

    /// The values of these columns, from the beginning of a remote row.
    pub fn values(
        &self,
        positions: &[usize],
        texts: &[Option<String>],
        format: &FormatContext,
        ctx: &StatementContext,
    ) -> Result<Row> {
        let texts = texts.get(..positions.len()).ok_or_else(mismatch)?;
        let value = |(position, text): (&usize, &Option<String>)| {
            let column = &self.table.columns[*position];
            let value = match (text, &column.sql_type) {
                (None, _) => Ok(Datum::Null),
                (Some(name), to) if object_names::are_read_for(to) => {
                    object_names::parse(name, to, &ctx.catalog, &ctx.settings)
                }
                (Some(text), to) => Datum::parse_text(text, to, format),
            };
            value.map_err(|error| {
                error.context(format!(
                    "column \"{}\" of foreign table \"{}\"",
                    column.name, self.table.name
                ))
            })
        };
        positions.iter().zip(texts).map(value).collect()
    }

    /// The key of a remote row that ends with [`RemoteTable::ROW_ID`]: the condition that finds it again.
    pub fn key(texts: &[Option<String>], key_columns: &[(usize, String)]) -> Result<Datum> {
        let [.., Some(table), Some(place)] = texts else {
            return Err(mismatch());
        };
        let mut condition = format!(
            "ctid = {} AND tableoid = {}",
            quote_literal(place),
            quote_literal(table)
        );
        for (place, name) in key_columns {
            let value = texts
                .get(*place)
                .and_then(Option::as_deref)
                .ok_or_else(mismatch)?;
            condition += &format!(" AND {name} = {}", quote_literal(value));
        }
        Ok(Datum::Bytea(condition.into()))
    }

    /// The places and names of the columns that go into the keys of rows like this one. PhantomDB, whose `ctid` is no position in a
    /// page, would read the whole table for each row unless it is told the primary key too.
    pub async fn key_columns(
        &self,
        positions: &[usize],
        texts: &[Option<String>],
        ctx: &StatementContext,
    ) -> Result<Vec<(usize, String)>> {
        if matches!(texts, [.., Some(ctid)] if ctid.starts_with('(')) {
            return Ok(Vec::new());
        }
        let query = format!("SELECT attname FROM pg_constraint JOIN pg_attribute ON attrelid = conrelid AND attnum = ANY (conkey)
            WHERE contype = 'p' AND conrelid = {}::regclass", quote_literal(&self.name));
        let cursor = self.login(ctx)?.declare(&query, ctx).await?;
        let answer = cursor.fetch(DEFAULT_ROWS, ctx).await?;
        let key = Vec::from_iter(
            answer
                .rows
                .iter()
                .flatten()
                .flatten()
                .map(|it| quote_ident(it)),
        );
        let names = positions.iter().map(|at| self.column(*at)).enumerate();
        Ok(names.filter(|(_, name)| key.contains(name)).collect())
    }
}

fn mismatch() -> Error {
    Error::new(
        SqlState::PROTOCOL_VIOLATION,
        "remote query result does not match the foreign table",
    )
}
