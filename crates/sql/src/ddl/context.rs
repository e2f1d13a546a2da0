//! What a DDL statement works with.

use super::analysis::Analyser;
use super::{LockOrder, cleanup};
use crate::access::{Privileges, roles};
use crate::catalog::descriptor::*;
use crate::catalog::id_map::IdMap;
use crate::catalog::ids::IdAllocator;
use crate::catalog::shared::CatalogChange;
use crate::catalog::store::{self, NameKind};
use crate::catalog::temporary;
use crate::catalog::temporary_ids::Claim;
use crate::catalog::{Catalog, Relation, descriptor_oid};
use crate::context::{ReadView, SessionContext, StatementContext};
use crate::jobs::Job;
use crate::monitor::Use;
use crate::pg_catalog::relations::schema_name;
use crate::query::type_names;
use crate::response::Notice;
use crate::table_codec::{LockOut, spans_with_successors};
use sharding::table_rule::rule_key;
use sqlparser::ast::DataType;
use std::sync::Arc;
use txn::Transaction;
use txn::kv::{Isolation, LockMode, ReadScope, WaitPolicy};
use types::key::FIRST_SEPARATE_TABLE_ID;
use types::{Error, Result, SqlState, SqlType};

/// A statement's surroundings. See [`super`] for how its parts play together.
pub struct DdlContext<'a> {
    pub txn: &'a mut Transaction,
    /// The transaction's working copy.
    pub catalog: &'a mut Arc<Catalog>,
    /// The last change of each object in this transaction, to be published at commit.
    pub changes: &'a mut IdMap<CatalogChange>,
    pub database: ObjectId,
    /// Settings, clock and snapshot for expressions that are evaluated on rows.
    pub statement: &'a StatementContext,
    pub notices: &'a mut Vec<Notice>,
    pub ids: &'a IdAllocator,
    /// The transaction's.
    pub claim: Claim,
    pub analyser: &'a dyn Analyser,
    /// From `lock_timeout`.
    pub wait: WaitPolicy,
    pub lock_order: &'a mut LockOrder,
    /// The statement is all of its transaction.
    pub is_alone: bool,
    /// Work on rows that the statement has left to jobs, and waits for after its commit. `None`: it must do all of it
    /// itself, because others follow it in its transaction.
    pub jobs: Option<Vec<Job>>,
    /// The statement has dropped something with CASCADE: policies that needed it go at its end.
    pub cascades: bool,
    /// The statement gives something a new name. The texts that it writes are old ones, whose calls keep their meaning.
    pub renames: bool,
}

impl DdlContext<'_> {
    pub(super) fn notice(&mut self, message: impl Into<String>) {
        self.notices.push(Notice {
            severity: "NOTICE",
            body: Error::new(SqlState::SUCCESSFUL_COMPLETION, message),
        });
    }

    pub(super) fn notice_of(&mut self, state: SqlState, message: impl Into<String>) {
        self.notices.push(Notice {
            severity: "NOTICE",
            body: Error::new(state, message),
        });
    }

    pub(super) fn warning(&mut self, state: SqlState, message: impl Into<String>) {
        self.notices.push(Notice {
            severity: "WARNING",
            body: Error::new(state, message),
        });
    }

    /// The surroundings for expressions on rows that may use what this statement has defined, such as the
    /// sequence of a new column.
    pub(super) fn row_context(&self) -> StatementContext {
        let mut ctx = self.statement.with_calls();
        if let Some(effects) = ctx.effects.with_catalog(self.catalog) {
            ctx.session = Arc::new(SessionContext {
                catalog: Arc::clone(self.catalog),
                cancel: ctx.cancel.clone(),
                env: ctx.env.clone(),
                effects,
                lock_timeout_nanos: ctx.lock_timeout_nanos,
                row_ids: Arc::clone(&ctx.row_ids),
                large_values: ctx.large_values.clone(),
            });
        }
        ctx
    }

    /// The current role.
    pub(super) fn owner(&self) -> ObjectId {
        self.statement.settings.authority.role
    }

    /// The `xmin` of the rows that it writes.
    pub(super) fn xid(&self) -> types::packed::xid::Xid {
        self.statement.xmin_of(self.txn.id())
    }

    /// Whether the cluster's upgrade from that release is not finalized.
    pub(super) async fn may_meet_release_0_1(&self) -> Result<bool> {
        if let Ok((instance, _)) = self.statement.effects.session()
            && let Some(cluster) = instance.cluster.get()
        {
            return Ok(cluster.cluster_version().await? < types::Release::V0_2);
        }
        Ok(false)
    }

    pub(super) fn is_superuser(&self) -> bool {
        self.rights().is_superuser
    }

    pub(super) fn must_own(&self, owner: ObjectId, what: &str, name: &str) -> Result<()> {
        if self.rights().inherits(owner) {
            return Ok(());
        }
        Err(Error::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("must be owner of {what} {name}"),
        ))
    }

    // ---- writing ----------------------------------------------------------------------------

    /// Writes a descriptor and puts it into the working copy. The caller holds its lock or made it.
    pub(super) fn put(&mut self, mut descriptor: Descriptor) -> Result<()> {
        super::routine::kept_calls::bind(self, &mut descriptor)?;
        let mut descriptor = super::materialized::with_table(self.catalog, descriptor);
        if let Descriptor::Table(table) = &mut descriptor {
            super::foreign::table::check(self.catalog, table)?;
            super::not_null::settle_names(self.catalog, table);
            super::replicated::follow(self.catalog, table)?;
            super::row_type_columns::check(self.catalog, table)?;
            super::partition::check(self.catalog, table)?;
            super::inheritance::check(table)?;
            super::sharding::check(table)?;
            self.put_rule(table)?;
        }
        if let Descriptor::View(view) = &descriptor {
            super::row_type_columns::check_view(self.catalog, view)?;
        }
        let descriptor = self.with_access(descriptor)?;
        self.put_unchecked(descriptor)
    }

    /// The same for the copy of a descriptor that was checked and completed when it was made.
    pub(super) fn put_unchecked(&mut self, descriptor: Descriptor) -> Result<()> {
        store::write(self.txn, &descriptor)?;
        let oid = descriptor_oid(&descriptor);
        if let Some(before) = self.catalog.table(oid) {
            self.statement.note_use(before, Use::Definition, 1);
        }
        Arc::make_mut(self.catalog).put(descriptor.clone());
        self.changes
            .insert(oid, CatalogChange::Put(descriptor.into()));
        Ok(())
    }

    /// Those of the transaction's changes that the picture `before` does not have, in the order of their ids.
    pub(super) fn changed_since(&self, before: &Catalog) -> Vec<ObjectId> {
        let unshared = self.catalog.unshared(before).into_iter();
        unshared
            .filter(|it| self.changes.contains_key(it))
            .collect()
    }

    /// Counts the table's version up and writes it. A successor has the definition from before, and goes.
    pub(super) fn put_table(&mut self, mut table: Table) -> Result<Arc<Table>> {
        self.drop_successor(&table)?;
        table.successor = None;
        table.version += 1;
        let oid = table.oid;
        self.put(Descriptor::Table(table))?;
        self.catalog
            .table(oid)
            .cloned()
            .ok_or_else(|| Error::internal("a table vanished from the working copy"))
    }

    /// Writes a table with what it becomes once all rows are there.
    pub(super) fn put_successor(&mut self, mut table: Table, mut next: Table) -> Result<()> {
        super::sharding::check(&next)?;
        super::replicated::follow(self.catalog, &mut next)?;
        let rule = next.rule(self.catalog)?;
        if !rule.is_empty() {
            self.txn.put(rule_key(next.data_id), rule.encode())?;
        }
        table.successor = Some(Box::new(next));
        table.version += 1;
        self.put(Descriptor::Table(table))
    }

    /// Has the rows deleted that were brought to a new place in vain.
    fn drop_successor(&mut self, table: &Table) -> Result<()> {
        let Some(next) = &table.successor else {
            return Ok(());
        };
        if !next.rule(self.catalog)?.is_empty() {
            self.txn.delete(rule_key(next.data_id))?;
        }
        cleanup::mark(self.txn, next.data_id)
    }

    /// Writes what a table asks of its shards, and forgets what it asked under another data id.
    pub(super) fn put_rule(&mut self, table: &Table) -> Result<()> {
        let rule = table.rule(self.catalog)?;
        if let Some(before) = self.catalog.table(table.oid)
            && !before.rule(self.catalog)?.is_empty()
            && (before.data_id != table.data_id || rule.is_empty())
        {
            self.txn.delete(rule_key(before.data_id))?;
        }
        if !rule.is_empty() {
            self.txn.put(rule_key(table.data_id), rule.encode())?;
        }
        Ok(())
    }

    /// Writes the rule of a table whose database asks for something else than before.
    pub(super) fn rewrite_rule(&mut self, table: &Table) -> Result<()> {
        let rule = table.rule(self.catalog)?;
        match rule.is_empty() {
            true => self.txn.delete(rule_key(table.data_id)),
            false => self.txn.put(rule_key(table.data_id), rule.encode()),
        }
    }

    /// A new data id for a table's rows: behind all others if they are to have shards of their own.
    pub(super) async fn data_id_for(&self, table: &Table) -> Result<u32> {
        let id = self.ids.data_id().await?;
        let separate = !table.sharding.is_default()
            || table.replication_factor.is_some()
            || table.locality.is_some();
        Ok(match separate {
            true => id | FIRST_SEPARATE_TABLE_ID,
            false => id,
        })
    }

    pub(super) fn remove(&mut self, oid: ObjectId) -> Result<()> {
        if let Some(table) = self.catalog.table(oid).cloned() {
            self.statement.note_use(&table, Use::Definition, 1);
            if !table.rule(self.catalog)?.is_empty() {
                self.txn.delete(rule_key(table.data_id))?;
            }
            self.drop_successor(&table)?;
            if let Some(replicated) = table.replicated() {
                cleanup::mark(self.txn, replicated.data_id)?;
            }
        }
        store::delete(self.txn, oid)?;
        Arc::make_mut(self.catalog).remove(oid);
        self.changes.insert(oid, CatalogChange::Remove(oid));
        Ok(())
    }

    // ---- names ------------------------------------------------------------------------------

    /// Locks a name and says whether an object has it, also one that this transaction's picture does
    /// not show yet.
    pub(super) async fn name_is_taken(
        &mut self,
        kind: NameKind,
        parent: ObjectId,
        name: &str,
    ) -> Result<bool> {
        let key = store::name_key(kind, parent, name);
        Ok(store::lock_name(self.txn, &key, self.wait).await?.is_some())
    }

    /// Locks a name and says whether it is free. One that is taken is an error, or with IF NOT EXISTS a notice.
    pub(super) async fn may_create(
        &mut self,
        kind: NameKind,
        parent: ObjectId,
        name: &str,
        if_not_exists: bool,
    ) -> Result<bool> {
        if !self.name_is_taken(kind, parent, name).await? {
            return Ok(true);
        }
        let taken = store::name_taken(kind, name);
        if !if_not_exists {
            return Err(taken);
        }
        self.notice_of(taken.state, format!("{}, skipping", taken.message));
        Ok(false)
    }

    /// Gives a name to an object; PostgreSQL's error if it is taken.
    pub(super) async fn claim_name(
        &mut self,
        kind: NameKind,
        parent: ObjectId,
        name: &str,
        oid: ObjectId,
    ) -> Result<()> {
        if self.name_is_taken(kind, parent, name).await? {
            return Err(store::name_taken(kind, name));
        }
        store::write_name(self.txn, store::name_key(kind, parent, name), oid)
    }

    pub(super) async fn free_name(
        &mut self,
        kind: NameKind,
        parent: ObjectId,
        name: &str,
    ) -> Result<()> {
        let key = store::name_key(kind, parent, name);
        store::lock_name(self.txn, &key, self.wait).await?;
        self.txn.delete(key)
    }

    pub(super) async fn rename_relation(
        &mut self,
        schema: ObjectId,
        old: &str,
        new: &str,
        oid: ObjectId,
    ) -> Result<()> {
        self.claim_name(NameKind::Relation, schema, new, oid)
            .await?;
        let within = schema_name(self.catalog, schema);
        super::view_text::relation_moved(self, oid, [&within, old], [&within, new]).await?;
        self.free_name(NameKind::Relation, schema, old).await
    }

    // ---- locking and refreshing -------------------------------------------------------------

    /// Locks an object and brings the working copy to its newest state.
    pub(super) async fn refresh(&mut self, oid: ObjectId, mode: LockMode) -> Result<bool> {
        let found = store::refresh(self.txn, oid, mode, self.wait).await?;
        match found {
            Some(descriptor) => {
                if self.catalog.descriptor(oid).as_ref() != Some(&descriptor) {
                    Arc::make_mut(self.catalog).put(descriptor);
                }
                Ok(true)
            }
            None => {
                Arc::make_mut(self.catalog).remove(oid);
                Ok(false)
            }
        }
    }

    /// Locks a table against everything and returns its newest descriptor.
    pub(super) async fn lock_table(&mut self, oid: ObjectId) -> Result<Arc<Table>> {
        let mut writers = LockOut::new(self.txn);
        loop {
            self.lock_order.lock(self.txn, oid, self.wait).await?;
            self.refresh(oid, LockMode::Update).await?;
            let table = self.catalog.table(oid).cloned().ok_or_else(|| gone(oid))?;
            if writers.lock(self.txn, &table, self.wait).await? {
                return Ok(table);
            }
        }
    }

    /// The same for a table that the statement names: see [`still_named`].
    pub(super) async fn lock_named_table(&mut self, found: &Table) -> Result<Arc<Table>> {
        still_named(found, self.lock_table(found.oid).await)
    }

    /// Before a locked table's rows move to other keys. Who refers to one has locked only its old key, which would protect nothing.
    pub(super) async fn lock_referencing(&mut self, table: &Arc<Table>) -> Result<()> {
        let mut others = Vec::new();
        for holder in self.catalog.with_ancestors(table) {
            others.extend(self.catalog.referencing_tables(holder.oid).map(|it| it.oid));
        }
        for other in others {
            if other != table.oid
                && let Err(error) = self.lock_table(other).await
                && error.state != SqlState::UNDEFINED_TABLE
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Keeps a table from being changed or dropped while something that refers to it is made.
    pub(super) async fn hold_table(&mut self, oid: ObjectId) -> Result<Arc<Table>> {
        self.refresh(oid, LockMode::Share).await?;
        self.catalog.table(oid).cloned().ok_or_else(|| gone(oid))
    }

    pub(super) async fn lock_sequence(&mut self, oid: ObjectId) -> Result<Arc<Sequence>> {
        self.refresh(oid, LockMode::Update).await?;
        self.catalog.sequence(oid).cloned().ok_or_else(|| gone(oid))
    }

    pub(super) async fn lock_view(&mut self, oid: ObjectId) -> Result<Arc<View>> {
        self.refresh(oid, LockMode::Update).await?;
        self.catalog
            .stored_query(oid)
            .cloned()
            .ok_or_else(|| gone(oid))
    }

    pub(super) async fn lock_type(&mut self, oid: ObjectId) -> Result<Arc<NamedType>> {
        self.refresh(oid, LockMode::Update).await?;
        let found = self.catalog.named_type(oid).cloned();
        found.ok_or_else(|| type_missing(&oid.to_string()))
    }

    /// The type that a definition names, kept from being dropped meanwhile.
    pub(super) async fn sql_type(&mut self, data_type: &DataType) -> Result<SqlType> {
        let resolve = |d: &Self| {
            let path = &d.statement.settings.search_path;
            type_names::in_catalog(data_type, d.catalog, d.database, path)
        };
        let found = resolve(self)?;
        match found.user_type() {
            Some(oid) => {
                self.rights().require_on(oid, Privileges::USAGE)?;
                // A row type is kept by its relation.
                self.refresh(
                    oid % crate::catalog::row_types::DERIVED_ID_STEP,
                    LockMode::KeyShare,
                )
                .await?;
                resolve(self)
            }
            None => Ok(found),
        }
    }

    /// The domain that a definition names as a type, kept as it is meanwhile.
    pub(super) async fn domain(
        &mut self,
        data_type: &DataType,
    ) -> Result<Option<crate::catalog::domains::DomainUse>> {
        let path = &self.statement.settings.search_path;
        let found = type_names::domain(data_type, self.catalog, self.database, path)?;
        if let Some(used) = found
            && !self.refresh(used.oid, LockMode::KeyShare).await?
        {
            return Err(type_missing(&data_type.to_string()));
        }
        Ok(found)
    }

    pub(super) async fn lock_schema(
        &mut self,
        oid: ObjectId,
        mode: LockMode,
    ) -> Result<Arc<Schema>> {
        self.refresh(oid, mode).await?;
        self.catalog.schema(oid).cloned().ok_or_else(|| gone(oid))
    }

    pub(super) async fn lock_role(&mut self, oid: ObjectId) -> Result<Arc<Role>> {
        if let Some(predefined) = roles::predefined(oid) {
            super::role::check_name(&predefined.name)?;
        }
        self.refresh(oid, LockMode::Update).await?;
        self.catalog.role(oid).cloned().ok_or_else(|| gone(oid))
    }

    /// Keeps the definition of a table from being changed, not its rows.
    pub(super) async fn lock_definition(&mut self, oid: ObjectId) -> Result<Option<Arc<Table>>> {
        self.refresh(oid, LockMode::Update).await?;
        Ok(self.catalog.table(oid).cloned())
    }

    /// The lock that keeps an object for a definition that needs it. A transaction with one snapshot could not read a schema or a
    /// database again after any change of it (40001), so it admits none.
    pub(super) fn holding_mode(&self) -> LockMode {
        match self.txn.isolation() {
            Isolation::ReadCommitted => LockMode::KeyShare,
            _ => LockMode::Share,
        }
    }

    /// Keeps the current database while something is made in it.
    pub(super) async fn hold_database(&mut self) -> Result<()> {
        match self.catalog.database(self.database) {
            Some(_) => self
                .refresh(self.database, self.holding_mode())
                .await
                .map(drop),
            None => Ok(()),
        }
    }

    pub(super) async fn lock_database(&mut self, oid: ObjectId) -> Result<Arc<Database>> {
        self.refresh(oid, LockMode::Update).await?;
        self.catalog.database(oid).cloned().ok_or_else(|| gone(oid))
    }

    /// The newest descriptor of the current database, to change its lists. Those who only hold it are not waited for, unless the
    /// definition turns out to take something from them ([`super::concurrent`]).
    pub(super) async fn lock_lists(&mut self) -> Result<Arc<Database>> {
        let oid = self.database;
        self.refresh(oid, LockMode::NoKeyUpdate).await?;
        self.catalog.database(oid).cloned().ok_or_else(|| gone(oid))
    }

    /// The newest descriptor of any kind, to change its owner, privileges or comment. Writers of a table's rows are not waited for,
    /// nor those who make something in a schema or a database.
    pub(super) async fn lock_descriptor(&mut self, oid: ObjectId) -> Result<Descriptor> {
        let mode = match self.catalog.schema(oid).is_some() || self.catalog.database(oid).is_some()
        {
            true => LockMode::NoKeyUpdate,
            false => LockMode::Update,
        };
        self.refresh(oid, mode).await?;
        self.catalog.descriptor(oid).ok_or_else(|| gone(oid))
    }

    /// What is committed now with the own writes on top, whatever the transaction's snapshot: for rows of
    /// tables that are locked.
    pub(super) async fn newest_view(&self) -> Result<ReadView> {
        self.newest_view_in(ReadScope::All).await
    }

    /// The same for one table: its writers do not wait for shards of others that are far away or silent.
    pub(super) async fn newest_view_of(&self, table: &Table) -> Result<ReadView> {
        let spans = spans_with_successors([table]);
        self.newest_view_in(ReadScope::Spans(&spans)).await
    }

    pub(super) async fn newest_view_in(&self, scope: ReadScope<'_>) -> Result<ReadView> {
        let shards = Arc::clone(&self.statement.view.shards);
        let at = shards.read_timestamp(scope).await?;
        Ok(ReadView {
            shards,
            at: at.max(self.statement.view.at),
            overlay: self.txn.overlay(),
            reads: None,
            // The transaction's own snapshot is older, and holds what it sees.
            guard: None,
        })
    }

    // ---- resolving --------------------------------------------------------------------------

    /// The schema in which a new object of this name goes, kept from being dropped meanwhile.
    pub(super) async fn creation_schema(&mut self, schema: Option<&str>) -> Result<Arc<Schema>> {
        let path = Arc::clone(&self.statement.settings.search_path);
        let mut named = path
            .iter()
            .map(String::as_str)
            .filter(|name| !temporary::is_temporary(name));
        let exists = |name: &&str| {
            *name == temporary::ALIAS
                || self.catalog.schema_by_name(self.database, name).is_some()
                    && self.rights().use_schema(name).is_ok()
        };
        let name = schema.or_else(|| named.find(exists)).ok_or_else(|| {
            Error::new(
                SqlState::INVALID_SCHEMA_NAME,
                "no schema has been selected to create in",
            )
        })?;
        if name == temporary::ALIAS || temporary::is_temporary(name) {
            return self.temporary_schema(name);
        }
        let found = self.require_schema(name)?;
        self.rights().require(found.object(), Privileges::CREATE)?;
        self.refresh(found.oid, self.holding_mode()).await?;
        self.catalog
            .schema(found.oid)
            .cloned()
            .ok_or_else(|| schema_missing(&found.name))
    }

    pub(super) fn require_schema(&self, name: &str) -> Result<Arc<Schema>> {
        if let Some(schema) = self.catalog.schema_by_name(self.database, name) {
            return Ok(Arc::clone(schema));
        }
        if is_built_in_schema(name) {
            return Err(Error::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("permission denied: \"{name}\" is a system catalog"),
            ));
        }
        Err(schema_missing(name))
    }

    pub(super) fn resolve(&self, schema: Option<&str>, name: &str) -> Option<Relation> {
        self.catalog.resolve(
            self.database,
            &self.rights().usable(&self.statement.settings.search_path),
            schema,
            name,
        )
    }

    /// Whether the search path finds a table by its bare name. It need not be in the catalog yet.
    pub(super) fn path_finds(&self, table: &Table) -> bool {
        let path = self.rights().usable(&self.statement.settings.search_path);
        let first = path
            .iter()
            .filter_map(|name| self.catalog.schema_by_name(self.database, name))
            .find(|it| {
                it.oid == table.schema || self.catalog.relation_in(it.oid, &table.name).is_some()
            });
        first.is_some_and(|it| it.oid == table.schema)
    }

    /// A schema that is named and is not there.
    pub(super) fn missing_schema(&self, schema: Option<&str>) -> Option<Error> {
        let schema = schema?;
        let there = is_built_in_schema(schema)
            || schema == temporary::ALIAS
            || self.catalog.schema_by_name(self.database, schema).is_some();
        (!there).then(|| schema_missing(schema))
    }

    pub(super) fn require(&self, schema: Option<&str>, name: &str) -> Result<Relation> {
        if let Some(missing) = self.missing_schema(schema) {
            return Err(missing);
        }
        let path = &self.statement.settings.search_path;
        match self.rights().relation(self.database, path, schema, name) {
            Err(_) if super::built_in::is_relation(schema, name) => Err(Error::unsupported(
                format!("this use of the built-in relation {name}"),
            )),
            found => found,
        }
    }

    pub(super) fn require_role(&self, name: &str) -> Result<ObjectId> {
        self.catalog
            .role_by_name(name)
            .map(|role| role.oid)
            .ok_or_else(|| {
                Error::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("role \"{name}\" does not exist"),
                )
            })
    }
}

pub(crate) fn is_built_in_schema(name: &str) -> bool {
    matches!(name, "pg_catalog" | "information_schema" | "phantom")
}

pub(crate) fn schema_missing(name: &str) -> Error {
    Error::new(
        SqlState::INVALID_SCHEMA_NAME,
        format!("schema \"{name}\" does not exist"),
    )
}

pub(super) fn type_missing(name: &str) -> Error {
    Error::new(
        SqlState::UNDEFINED_OBJECT,
        format!("type \"{name}\" does not exist"),
    )
}

/// An object that another transaction dropped between resolving its name and locking it.
pub(super) fn gone(oid: ObjectId) -> Error {
    Error::new(
        SqlState::UNDEFINED_TABLE,
        format!("relation with OID {oid} does not exist"),
    )
}

/// PostgreSQL's 42809 for a relation of another kind than the statement names.
pub(super) fn wrong_kind(name: &str, kind: &str) -> Error {
    Error::new(
        SqlState::WRONG_OBJECT_TYPE,
        format!("\"{name}\" is not {kind}"),
    )
}

/// While the lock of a table was waited for, its name may have passed to another one: then the statement is to be tried again
/// from the start, which the session does by itself outside of blocks.
pub(super) fn still_named(found: &Table, locked: Result<Arc<Table>>) -> Result<Arc<Table>> {
    match locked {
        Ok(table) if (table.schema, &table.name) == (found.schema, &found.name) => Ok(table),
        Err(error) if error.state != SqlState::UNDEFINED_TABLE => Err(error),
        _ => Err(Error::new(
            SqlState::SERIALIZATION_FAILURE,
            format!(
                "relation \"{}\" was dropped or renamed by another transaction",
                found.name
            ),
        )),
    }
}
