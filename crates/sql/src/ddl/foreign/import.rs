//! IMPORT FOREIGN SCHEMA: a CREATE FOREIGN TABLE for each relation that the server's catalogs list.

use crate::catalog::foreign::Options;
use crate::catalog::lesser::LesserKind;
use crate::context::StatementContext;
use crate::ddl::names::ident;
use crate::ddl::{DdlContext, quote_ident};
use crate::foreign::Login;
use crate::foreign::options::{self, Place};
use crate::functions::text_format::quote_literal;
use crate::query::names::object_name;
use serde::Deserialize;
use syntax::foreign_data::{ForeignStatement, Import, OptionChange};
use syntax::{ExtraStatement, Statement};
use types::{Error, Result, SqlState};

/// Columns that are fetched at once.
const FETCH_ROWS: usize = 1000;

/// A table without columns has one of these without a name.
#[derive(Deserialize)]
struct RemoteColumn {
    relation: String,
    name: Option<String>,
    type_name: Option<String>,
    collation_name: Option<String>,
    not_null: Option<bool>,
    is_generated: Option<bool>,
    expression: Option<String>,
}

pub(super) async fn execute(d: &mut DdlContext<'_>, import: &Import) -> Result<()> {
    let server = super::usable(d, LesserKind::Server, &import.server)?.oid;
    let (schema, remote_schema) = (ident(&import.schema), ident(&import.remote_schema));
    d.creation_schema(Some(&schema)).await?;
    let options = options::new(&import.options, Place::Import, false)?;
    let login = Login::new(server, d.owner(), d.statement)?;
    let columns = remote_columns(import, &login, d.statement).await?;
    for columns in columns.chunk_by(|a, b| a.relation == b.relation) {
        let name = &columns[0].relation;
        let definitions =
            Vec::from_iter(columns.iter().filter_map(|it| it.definition(&options))).join(", ");
        let text = format!(
            "CREATE FOREIGN TABLE {}.{} ({definitions}) SERVER s",
            quote_ident(&schema),
            quote_ident(name)
        );
        let placed = |error: Error| error.context(format!("importing foreign table \"{name}\""));
        // The text has parts from another server, so only its columns are taken.
        let Statement::DefineExtra(parsed) = Statement::parse(&text).map_err(placed)? else {
            return Err(unexpected());
        };
        let ExtraStatement::Foreign(parsed) = *parsed else {
            return Err(unexpected());
        };
        let ForeignStatement::CreateTable { table, .. } = *parsed else {
            return Err(unexpected());
        };
        let names = [("schema_name", &remote_schema), ("table_name", name)];
        let names = names.map(|(option, value)| OptionChange::Add(option.into(), value.clone()));
        super::table::create(d, &table, &import.server, &names)
            .await
            .map_err(placed)?;
    }
    Ok(())
}

/// In the order of their tables. Partitions are imported only if LIMIT TO names them.
async fn remote_columns(
    import: &Import,
    login: &Login,
    ctx: &StatementContext,
) -> Result<Vec<RemoteColumn>> {
    let name = ident(&import.remote_schema);
    let schema = format!(
        "SELECT oid FROM pg_namespace WHERE nspname = {}",
        quote_literal(&name)
    );
    if login
        .declare(&schema, ctx)
        .await?
        .fetch(1, ctx)
        .await?
        .rows
        .is_empty()
    {
        let message = format!(
            "schema \"{name}\" is not present on foreign server \"{}\"",
            ident(&import.server)
        );
        return Err(Error::new(SqlState(*b"HV00Q"), message));
    }
    let named = import.tables.iter().filter_map(|it| object_name(it).pop());
    let named = Vec::from_iter(named.map(|it| quote_literal(&it))).join(", ");
    let chosen = match import.is_limited {
        true => format!("c.relname IN ({named})"),
        false if named.is_empty() => "NOT c.relispartition".into(),
        false => format!("NOT c.relispartition AND c.relname NOT IN ({named})"),
    };
    let query = format!(
        "SELECT json_build_object('relation', c.relname, 'name', a.attname, 'type_name', format_type(a.atttypid, a.atttypmod),
            'collation_name', quote_ident(n.nspname) || '.' || quote_ident(l.collname), 'not_null', a.attnotnull,
            'is_generated', a.attgenerated = 's', 'expression', CASE WHEN a.attgenerated <> 'v' THEN pg_get_expr(e.adbin, e.adrelid) END)
        FROM pg_class c LEFT JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
        LEFT JOIN pg_attrdef e ON e.adrelid = c.oid AND e.adnum = a.attnum
        LEFT JOIN pg_collation l ON l.oid = a.attcollation AND l.collname <> 'default' LEFT JOIN pg_namespace n ON n.oid = l.collnamespace
        WHERE c.relnamespace = ({schema}) AND c.relkind IN ('r', 'p', 'v', 'm', 'f') AND {chosen} ORDER BY c.relname, a.attnum"
    );
    let cursor = login.declare(&query, ctx).await?;
    let (mut columns, mut memory) = (Vec::new(), ctx.large_values.kept_rows());
    loop {
        let answer = cursor.fetch(FETCH_ROWS, ctx).await?;
        for text in answer.rows.iter().flatten().flatten() {
            memory.add_bytes(text.len() + size_of::<RemoteColumn>())?;
            columns.push(serde_json::from_str(text).map_err(|_| unexpected())?);
        }
        if answer.rows.len() < FETCH_ROWS {
            return Ok(columns);
        }
    }
}

impl RemoteColumn {
    fn definition(&self, options: &Options) -> Option<String> {
        let (name, type_name) = (self.name.as_ref()?, self.type_name.as_ref()?);
        let mut text = format!(
            "{} {type_name} OPTIONS (column_name {})",
            quote_ident(name),
            quote_literal(name)
        );
        let wants = |option, default| options.flag(option).unwrap_or(default);
        if let Some(collation) = self
            .collation_name
            .as_ref()
            .filter(|_| wants("import_collate", true))
        {
            text += &format!(" COLLATE {collation}");
        }
        match (&self.expression, self.is_generated?) {
            (Some(it), true) if wants("import_generated", true) => {
                text += &format!(" GENERATED ALWAYS AS ({it}) STORED")
            }
            (Some(it), false) if wants("import_default", false) => {
                text += &format!(" DEFAULT {it}")
            }
            _ => {}
        }
        if self.not_null? && wants("import_not_null", true) {
            text += " NOT NULL";
        }
        Some(text)
    }
}

fn unexpected() -> Error {
    Error::new(
        SqlState::PROTOCOL_VIOLATION,
        "the foreign server has described a table in an unexpected way",
    )
}
