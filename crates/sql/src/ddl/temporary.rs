//! Temporary objects in definitions: their schema, what may refer to them, ON COMMIT.

use super::{DdlContext, drop, rows};
use crate::access::{Privileges, denied};
use crate::catalog::descriptor::*;
use crate::catalog::store;
use crate::catalog::temporary::{self, ALIAS};
use crate::catalog::temporary_ids::FIRST_REUSED_ID;
use sqlparser::ast;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// A definition needs a temporary schema, and the search path has none. The session adds one and runs it again, so no
/// client sees this.
pub const NO_TEMPORARY_SCHEMA: SqlState = SqlState(*b"3FT01");

fn invalid(message: &str) -> Error {
    Error::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

impl DdlContext<'_> {
    /// The id of a new table, view, index or table's constraint in this schema.
    pub(super) async fn object_id_in(&mut self, schema: ObjectId) -> Result<ObjectId> {
        if !self.catalog.is_temporary_schema(schema) {
            return self.ids.object_id().await;
        }
        let (instance, _) = self.statement.effects.session()?;
        instance.temporary_id(&self.claim).await
    }

    /// The same of a sequence, whose state goes by its id.
    pub(super) async fn sequence_id_in(&mut self, schema: ObjectId) -> Result<ObjectId> {
        let oid = self.object_id_in(schema).await?;
        if oid >= FIRST_REUSED_ID && self.catalog.is_temporary_schema(schema) {
            let (instance, session) = self.statement.effects.session()?;
            session.forget_sequence(oid);
            Box::pin(instance.sequences.clear(oid)).await?;
        }
        Ok(oid)
    }

    /// [`DdlContext::creation_schema`] of a statement that may say TEMPORARY.
    pub(super) async fn relation_schema(
        &mut self,
        schema: Option<&str>,
        temporary: bool,
    ) -> Result<Arc<Schema>> {
        let found = self
            .creation_schema(schema.or(temporary.then_some(ALIAS)))
            .await?;
        if temporary && !temporary::is_temporary(&found.name) {
            return Err(invalid(
                "cannot create temporary relation in non-temporary schema",
            ));
        }
        Ok(found)
    }

    /// The session's temporary schema under one of its names; it is made when it is first needed.
    pub(super) fn temporary_schema(&mut self, name: &str) -> Result<Arc<Schema>> {
        if let Ok((_, session)) = self.statement.effects.session() {
            session.refuse_if_restricted("create temporary table")?;
        }
        if let Some(database) = self.catalog.database(self.database)
            && self
                .rights()
                .require(database.object(), Privileges::TEMPORARY)
                .is_err()
        {
            return Err(denied(format!(
                "permission denied to create temporary tables in database \"{}\"",
                database.name
            )));
        }
        let path = &self.statement.settings.search_path;
        if temporary::is_foreign(path, name) {
            return Err(invalid(
                "cannot create relations in temporary schemas of other sessions",
            ));
        }
        let oid = temporary::own_schema(path).ok_or_else(|| {
            Error::new(NO_TEMPORARY_SCHEMA, "the session has no temporary schema")
        })?;
        self.claim.note_use();
        if let Some(schema) = self.catalog.schema(oid) {
            return Ok(Arc::clone(schema));
        }
        let schema = Schema {
            oid,
            database: self.database,
            name: temporary::schema_name(oid),
            owner: store::BOOTSTRAP_ROLE_OID,
            grants: Default::default(),
            comment: None,
        };
        self.txn.put(store::temporary_key(oid), Vec::new())?;
        self.put(Descriptor::Schema(schema.clone()))?;
        Ok(Arc::new(schema))
    }

    /// Where SET SCHEMA moves an object that is in `from`.
    pub(super) async fn target_schema(&mut self, from: ObjectId, to: &str) -> Result<Arc<Schema>> {
        if to == ALIAS || temporary::is_temporary(to) || self.catalog.is_temporary_schema(from) {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot move objects into or out of temporary schemas",
            ));
        }
        self.creation_schema(Some(to)).await
    }
}

/// Checks what CREATE TABLE says of the life of a table in this schema.
pub(super) fn on_commit(create: &ast::CreateTable, schema: &Schema) -> Result<Option<OnCommit>> {
    let is_temporary = temporary::is_temporary(&schema.name);
    match create.on_commit {
        _ if is_temporary && create.transient => Err(invalid(
            "only temporary relations may be created in temporary schemas",
        )),
        Some(_) if !is_temporary => Err(invalid("ON COMMIT can only be used on temporary tables")),
        Some(ast::OnCommit::DeleteRows) => Ok(Some(OnCommit::DeleteRows)),
        Some(ast::OnCommit::Drop) => Ok(Some(OnCommit::Drop)),
        Some(ast::OnCommit::PreserveRows) | None => Ok(None),
    }
}

/// A foreign key may only join tables whose rows live equally long.
pub(super) fn check_reference(d: &DdlContext<'_>, from: &Table, to: &Table) -> Result<()> {
    match [from, to].map(|table| d.catalog.is_temporary_schema(table.schema)) {
        [false, true] => Err(invalid(
            "constraints on permanent tables may reference only permanent tables",
        )),
        [true, false] => Err(invalid(
            "constraints on temporary tables may reference only temporary tables",
        )),
        _ if to.on_commit == Some(OnCommit::DeleteRows) && from.on_commit.is_none() => {
            let (from, to) = (&from.name, &to.name);
            Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "unsupported ON COMMIT and foreign key combination")
            .detail(format!("Table \"{from}\" references \"{to}\", but they do not have the same ON COMMIT setting.")))
        }
        _ => Ok(()),
    }
}

/// Does what these tables say ON COMMIT.
pub async fn before_commit(d: &mut DdlContext<'_>, tables: &[Arc<Table>]) -> Result<()> {
    for table in tables {
        // It has gone with its parent.
        if d.catalog.table(table.oid).is_none() {
            continue;
        }
        if table.on_commit == Some(OnCommit::DeleteRows) {
            // A foreign key is made between whole tables, and their partitions have settings of their own.
            let holders = d.catalog.with_ancestors(table);
            for from in holders.flat_map(|it| d.catalog.referencing_tables(it.oid)) {
                check_reference(d, from, table)?;
            }
        }
        // A dropped table's rows go too: they need not be stored first and cleaned up later.
        rows::delete_all(d, table).await?;
        if table.on_commit == Some(OnCommit::Drop) {
            let mut plan = drop::Plan::default();
            plan.tables.insert(table.oid);
            plan.depend_on_table(d, table)?;
            plan.cascaded.clear();
            plan.execute(d, &table.name, true).await?;
        }
    }
    Ok(())
}

/// Drops a temporary schema with all that is in it.
pub async fn remove(d: &mut DdlContext<'_>, schema: ObjectId) -> Result<()> {
    if let Some(schema) = d.catalog.schema(schema).cloned() {
        let notices = d.notices.len();
        drop::remove_schema(d, &schema, true).await?;
        d.notices.truncate(notices);
    }
    Ok(())
}

/// DISCARD TEMP: the session's schema stays, empty. So do the plans that have only looked into it.
pub async fn discard(d: &mut DdlContext<'_>, schema: ObjectId) -> Result<()> {
    if let Some(schema) = d.catalog.schema(schema).cloned() {
        let notices = d.notices.len();
        drop::empty_schema(d, &schema, true).await?;
        d.notices.truncate(notices);
    }
    Ok(())
}
