//! What SQL sees of the host's rules for logins: `pg_hba_file_rules`, `pg_ident_file_mappings` and `pg_reload_conf()`.

use super::{Authority, denied};
use crate::context::StatementContext;
use crate::instance::Instance;
use crate::pg_catalog::definitions::RowBuilder;
use crate::pg_catalog::value::{array, int4, text};
use std::sync::Arc;
use types::{Datum, Error, MaybeReady, Result, Row, SqlState, SqlType};

const CONFIG_FILE_ERROR: SqlState = SqlState(*b"F0000");

/// A node's `pg_hba.conf` and `pg_ident.conf`.
pub trait LoginFiles: Send + Sync {
    /// After an error the old rules stay in use.
    fn reload(&self) -> Result<(), String>;

    /// As the file is now, not as it was loaded.
    fn rules(&self) -> Result<Vec<ShownLine>, String>;

    /// The same.
    fn mappings(&self) -> Result<Vec<ShownLine>, String>;
}

pub struct ShownLine {
    pub number: usize,
    /// By the names of the view's columns. The others are NULL.
    pub cells: Vec<(&'static str, Cell)>,
}

pub enum Cell {
    Text(String),
    List(Vec<String>),
}

impl Instance {
    /// Only the first call counts.
    pub fn log_in_by(&self, files: Arc<dyn LoginFiles>) {
        self.login_files.get_or_init(|| files);
    }

    /// Whether `user` is `role` or has been granted it, as of the last [`Instance::role_password`]. To be a superuser does not count.
    pub fn is_member(&self, user: &str, role: &str) -> bool {
        let catalog = self.catalog.current();
        let both = catalog.role_by_name(user).zip(catalog.role_by_name(role));
        let rights = Authority::SYSTEM.rights(&catalog);
        both.is_some_and(|(user, role)| rights.of(user.oid).is_member(role.oid))
    }
}

/// `pg_reload_conf()`: at all nodes. False, with a warning for each, if some keep their old rules.
pub(crate) fn reload(ctx: &StatementContext, _: &[Datum]) -> Result<Datum> {
    if !ctx.rights().is_superuser {
        return Err(denied("permission denied for function pg_reload_conf"));
    }
    let (instance, session) = ctx.effects.session()?;
    session.refuse_if_only_reading("reload the configuration")?;
    let effects = ctx.effects.clone();
    ctx.answer_value("pg_reload_conf", || {
        MaybeReady::pending(async move {
            let failures = instance.reload_everywhere().await;
            for (node, why) in &failures {
                let message = format!("node {node} has not reloaded its configuration: {why}");
                effects.warn(Error::new(SqlState::WARNING, message));
            }
            Ok(Datum::Bool(failures.is_empty()))
        })
    })
}

pub(crate) fn pg_hba_file_rules(ctx: &StatementContext) -> Result<Vec<Row>> {
    rows(ctx, "pg_hba_file_rules", |files| files.rules())
}

pub(crate) fn pg_ident_file_mappings(ctx: &StatementContext) -> Result<Vec<Row>> {
    rows(ctx, "pg_ident_file_mappings", |files| files.mappings())
}

fn rows(
    ctx: &StatementContext,
    view: &'static str,
    lines: fn(&dyn LoginFiles) -> Result<Vec<ShownLine>, String>,
) -> Result<Vec<Row>> {
    if !ctx.rights().is_superuser {
        return Err(denied(format!("permission denied for view {view}")));
    }
    let instance = ctx.effects.session().ok().map(|(instance, _)| instance);
    let Some(files) = instance.as_ref().and_then(|it| it.login_files.get()) else {
        return Ok(Vec::new());
    };
    let mut out = RowBuilder::new("pg_catalog", view)?;
    for line in lines(&**files).map_err(|why| Error::new(CONFIG_FILE_ERROR, why))? {
        let mut values = vec![("line_number", int4(line.number))];
        for (column, cell) in line.cells {
            let value = match cell {
                Cell::Text(one) => text(&one),
                Cell::List(all) => array(SqlType::Text, all.iter().map(|it| text(it)).collect()),
            };
            values.push((column, value));
        }
        out.push(&values)?;
    }
    Ok(out.rows)
}
