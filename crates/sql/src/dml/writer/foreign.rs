//! Writing the rows of a foreign table: statements in the session's remote transaction.
//!
//! Defaults, domains and triggers are those of the foreign table. NOT NULL and CHECK are left to the foreign server, as in PostgreSQL.

use super::Writer;
use crate::dml::prepared::Prepared;
use crate::foreign::{Login, RemoteTable, remote_format};
use txn::kv::Key;
use types::{Datum, Error, Result, Row};

/// Bytes of values after which an INSERT takes no further row.
const MAX_BATCH_BYTES: usize = 1 << 20;

impl Writer<'_> {
    /// Returns the rows that the server has taken. `skips_conflicts`: ON CONFLICT DO NOTHING.
    pub(in crate::dml) async fn insert_foreign(
        &mut self,
        prepared: &Prepared,
        rows: Vec<Row>,
        skips_conflicts: bool,
    ) -> Result<Vec<Row>> {
        let remote = remote_of(prepared)?;
        remote.must_allow("inserts", self.ctx)?;
        let (login, format) = (remote.login(self.ctx)?, remote_format(self.ctx));
        let most = if prepared.live.is_empty() {
            1
        } else {
            remote.rows_at_once("batch_size", &login)
        };
        let (mut rows, mut inserted) = (rows.into_iter().peekable(), Vec::new());
        while rows.peek().is_some() {
            let (mut batch, mut values) = (Vec::new(), String::new());
            while batch.len() < most
                && values.len() < MAX_BATCH_BYTES
                && let Some(mut row) = rows.next()
            {
                self.complete_foreign(prepared, &mut row).await?;
                let own = Vec::from_iter(
                    prepared
                        .live
                        .iter()
                        .map(|at| remote.assigned(*at, &row, &format)),
                );
                values += &format!(
                    "{}({})",
                    if batch.is_empty() { "" } else { ", " },
                    own.join(", ")
                );
                batch.push(row);
            }
            let mut rest = match prepared.live.is_empty() {
                true => "DEFAULT VALUES".into(),
                false => format!("({}) VALUES {values}", remote.columns(&prepared.live)),
            };
            if skips_conflicts {
                rest += " ON CONFLICT DO NOTHING";
            }
            for row in self
                .send(prepared, &login, ["INSERT INTO", &rest], batch)
                .await?
            {
                self.after_row(prepared, None, Some(&row)).await?;
                inserted.push(row);
            }
            self.settle_early().await?;
        }
        Ok(inserted)
    }

    /// `key`: see [`RemoteTable::key`]. `set`: the columns that the statement assigns. `None`: the server has changed no row.
    pub(in crate::dml) async fn update_foreign(
        &mut self,
        prepared: &Prepared,
        key: &Key,
        set: &[usize],
        old: &Row,
        mut new: Row,
    ) -> Result<Option<Row>> {
        let (remote, format) = (remote_of(prepared)?, remote_format(self.ctx));
        self.complete_foreign(prepared, &mut new).await?;
        let mut assignments = Vec::new();
        for at in &prepared.live {
            let value = |row: &Row| remote.assigned(*at, row, &format);
            // A trigger may have changed others.
            if set.contains(at) || !prepared.triggers.is_empty() && value(old) != value(&new) {
                assignments.push(format!("{} = {}", remote.column(*at), value(&new)));
            }
        }
        let rest = format!(
            "SET {} WHERE {}",
            assignments.join(", "),
            String::from_utf8_lossy(key)
        );
        let new = self
            .send(
                prepared,
                &remote.login(self.ctx)?,
                ["UPDATE", &rest],
                vec![new],
            )
            .await?
            .pop();
        if new.is_some() {
            self.after_row(prepared, Some(old), new.as_ref()).await?;
            self.settle_early().await?;
        }
        Ok(new)
    }

    /// `false`: the server has deleted no row.
    pub(in crate::dml) async fn delete_foreign(
        &mut self,
        prepared: &Prepared,
        key: &Key,
        old: &Row,
    ) -> Result<bool> {
        let login = remote_of(prepared)?.login(self.ctx)?;
        let rest = format!("WHERE {}", String::from_utf8_lossy(key));
        if self
            .send(prepared, &login, ["DELETE FROM", &rest], vec![old.clone()])
            .await?
            .is_empty()
        {
            return Ok(false);
        }
        self.after_row(prepared, Some(old), None).await?;
        self.settle_early().await?;
        Ok(true)
    }

    async fn complete_foreign(&mut self, prepared: &Prepared, row: &mut Row) -> Result<()> {
        self.ctx.pace().await?;
        self.settle_calls(prepared, None, Some(row)).await?;
        prepared.complete(row, self.ctx)
    }

    /// Runs a statement, given by what stands before and behind the table's name. Returns as many rows as it has changed: those
    /// of the server if anybody looks at them, else some of `sent`. To ask for them takes the privilege SELECT there.
    async fn send(
        &mut self,
        prepared: &Prepared,
        login: &Login,
        [verb, rest]: [&str; 2],
        mut sent: Vec<Row>,
    ) -> Result<Vec<Row>> {
        let (remote, ctx) = (remote_of(prepared)?, self.ctx);
        let mut sql = format!("{verb} {} {rest}", remote.name);
        let returns = (self.returns_rows || self.fires_after_rows()?) && !prepared.live.is_empty();
        if returns {
            sql += &format!(" RETURNING {}", remote.columns(&prepared.live));
        }
        let answer = login.write(sql, ctx).await;
        let answer = answer.map_err(|error| {
            error.context(format!("remote SQL command: {verb} {} ...", remote.name))
        })?;
        if !returns {
            sent.truncate(answer.affected());
            return Ok(sent);
        }
        let format = remote_format(ctx);
        let row = |texts: &Vec<Option<String>>| {
            Ok(prepared.row_of_live(&remote.values(&prepared.live, texts, &format, ctx)?))
        };
        answer.rows.iter().map(row).collect()
    }
}

impl Prepared {
    /// A row by positions, from one that begins with the values of the live columns.
    pub(in crate::dml) fn row_of_live(&self, values: &[Datum]) -> Row {
        let mut row = vec![Datum::Null; self.table.columns.len()];
        for (position, value) in self.live.iter().zip(values) {
            row[*position] = value.clone();
        }
        row
    }
}

fn remote_of(prepared: &Prepared) -> Result<&RemoteTable> {
    prepared
        .remote
        .as_deref()
        .ok_or_else(|| Error::internal("not a foreign table"))
}
