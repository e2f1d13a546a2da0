//! A table made ready for writing: its expressions compiled, its keys laid out.

mod foreign_keys;
mod ruled_actions;
mod values;

pub(crate) use foreign_keys::path_to_key;
pub use foreign_keys::{Incoming, Outgoing};
pub use values::{
    Assigned, ColumnDefault, assigned, compile_over, parse_expression, remaining_cast,
    sequence_value, type_mismatch,
};

use super::key_types::Link;
use super::routing::{Place, Routing};
use super::successor::Successor;
use super::triggers::PreparedTrigger;
use super::writer::same_values;
use crate::catalog::descriptor::{IndexKey, Table};
use crate::context::StatementContext;
use crate::direct::{Input, Scalar};
use crate::foreign::RemoteTable;
use crate::functions::session::next_value;
use crate::query::coerce::CastContext;
use crate::query::planner::Planner;
use crate::replicated::States;
use crate::table_codec::{Access, Entries, IndexEntryKey, TableCodec, writer_lock_key};
use crate::waiting::settled;
use datafusion::common::DFSchema;
use foreign_keys::incoming_keys;
use sqlparser::ast;
use std::collections::BTreeMap;
use std::sync::Arc;
use txn::kv::LockMode;
use types::{Datum, Error, Result, Row, SqlState, SqlType};

pub struct PreparedIndex {
    /// One for each index column, over the table's columns by position.
    values: Vec<Scalar>,
    predicate: Option<Scalar>,
    /// The positions that these read.
    pub reads: Vec<usize>,
    pub excluder: Option<super::exclusion::Excluder>,
}

pub struct Prepared {
    pub table: Arc<Table>,
    pub codec: Arc<TableCodec>,
    pub schema_name: String,
    pub lock_key: Vec<u8>,
    /// Positions of live columns.
    pub live: Vec<usize>,
    /// The same with `xmin`, if the table shows it: the places of [`Planner::table_schema`].
    pub readable: Vec<usize>,
    /// Those that are in its row type.
    pub shown: Vec<usize>,
    /// By position.
    pub defaults: Vec<ColumnDefault>,
    generated: Vec<(usize, Assigned)>,
    /// For each of those, the positions that it reads.
    generated_from: Vec<Vec<usize>>,
    domains: Vec<(usize, crate::query::domains::DomainRules)>,
    not_null: Vec<usize>,
    checks: Vec<(String, Scalar)>,
    pub indexes: Vec<PreparedIndex>,
    pub outgoing: Vec<Outgoing>,
    pub incoming: Vec<Incoming>,
    /// The second place of its rows, if they are on their way there.
    pub successor: Option<Successor>,
    /// The states of its rows, if it is replicated between clusters.
    pub(crate) states: Option<Box<States>>,
    pub triggers: Vec<PreparedTrigger>,
    /// Of a partitioned table, and see [`super::PreparedSet::with_target`].
    pub routing: Option<Routing>,
    /// The rows that it takes as a partition.
    pub place: Place,
    /// Its INSTEAD OF triggers do what is to be done.
    pub is_view: bool,
    /// Of a foreign table.
    pub(crate) remote: Option<Box<RemoteTable>>,
    /// Generated columns, checks or indexes call routines that need the session.
    pub waits: bool,
}

fn needs_no_query<T>(compiled: Option<T>, what: &str) -> Result<T> {
    compiled.ok_or_else(|| {
        Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("cannot use subquery in {what}"),
        )
    })
}

impl Prepared {
    pub fn new(planner: &Planner<'_>, table: &Arc<Table>) -> Result<Prepared> {
        let incoming = incoming_keys(planner, table)?;
        let role = table
            .foreign
            .as_ref()
            .map(|_| planner.target_rights().authority.role);
        let remote = role.and_then(|role| RemoteTable::of(table, planner.catalog, role));
        let planner = &planner.for_definitions();
        let codec = Arc::new(TableCodec::new(table.clone())?);
        let schema = Planner::table_schema(table, &table.name)?;
        let live: Vec<usize> = table.live_columns().map(|(position, _)| position).collect();
        let empty = DFSchema::empty();
        // Stored expressions have no parameters.
        let mut declared = Vec::new();
        let mut defaults = vec![ColumnDefault::Null; table.columns.len()];
        let mut generated = Vec::new();
        let mut not_null = Vec::new();
        let mut domains = Vec::new();
        let in_next_key = |position: usize| {
            let mut next = table.indexes.iter().filter(|index| index.becomes_primary);
            next.any(|index| {
                let mut columns = index.columns.iter();
                columns.any(|column| column.key == IndexKey::Column(position))
            })
        };
        for (position, column) in table.live_columns() {
            if let Some(rules) = planner.domain_rules(&column.sql_type, column.domain)? {
                domains.push((position, rules));
            }
            if column.not_null || in_next_key(position) {
                not_null.push(position);
            }
            if let Some(text) = &column.generated {
                let expr = parse_expression(text)?;
                let value = assigned(planner, &expr, column, &schema, &live, &mut declared)?;
                generated.push((
                    position,
                    needs_no_query(value, "column generation expression")?,
                ));
            } else if let (Some(_), Some(sequence)) = (column.identity, column.owned_sequence) {
                defaults[position] = ColumnDefault::Sequence(sequence);
            } else if let Some(text) = planner.catalog.default_of(column) {
                let expr = parse_expression(text)?;
                let value = assigned(planner, &expr, column, &empty, &[], &mut declared)?;
                defaults[position] =
                    ColumnDefault::Value(needs_no_query(value, "DEFAULT expression")?);
            } else if let Some(sequence) = planner.catalog.identity_above(table, &column.name) {
                defaults[position] = ColumnDefault::Sequence(sequence);
            } else if table.region_column() == Some(position) {
                let region = planner.settings.region.as_deref();
                defaults[position] = ColumnDefault::Region(table.region_value(position, region)?);
            }
        }
        let mut of_indexes = planner.for_definitions();
        of_indexes.surrounding.is_indexed = true;
        let mut over = |planner: &Planner<'_>, text: &str, what: &str| -> Result<Scalar> {
            let expr = parse_expression(text)?;
            let compiled = compile_over(planner, &expr, &schema, &live, &mut declared)?;
            Ok(needs_no_query(compiled, what)?.0)
        };
        let mut checks = Vec::with_capacity(table.checks.len());
        // Of several that a row violates, the first by name is told.
        let mut by_name: Vec<_> = table.checks.iter().filter(|it| !it.not_enforced).collect();
        by_name.sort_by_key(|check| &check.name);
        for check in by_name {
            checks.push((
                check.name.clone(),
                over(planner, &check.expression, "check constraint")?,
            ));
        }
        let mut indexes = Vec::with_capacity(table.indexes.len());
        for index in &table.indexes {
            let mut values = Vec::with_capacity(index.columns.len());
            for column in &index.columns {
                values.push(match &column.key {
                    IndexKey::Column(position) => Scalar::Column(*position),
                    IndexKey::Expression(text, _) => over(&of_indexes, text, "index expression")?,
                });
            }
            values.extend(index.stored_includes().iter().copied().map(Scalar::Column));
            let predicate = match &index.predicate {
                // It has no entries.
                _ if !index.ready => Some(Scalar::Constant(Datum::Bool(false))),
                Some(text) => Some(over(&of_indexes, text, "index predicate")?),
                None => None,
            };
            let mut reads = Vec::new();
            for scalar in values.iter().chain(&predicate) {
                scalar.collect_columns(&mut reads);
            }
            let excluder = super::exclusion::Excluder::of(planner, &codec, indexes.len())?;
            indexes.push(PreparedIndex {
                values,
                predicate,
                reads,
                excluder,
            });
        }
        let catalog = planner.catalog;
        let mut outgoing = Vec::with_capacity(table.foreign_keys.len());
        let keys = match table.triggers_disabled {
            true => &[][..],
            false => &table.foreign_keys[..],
        };
        for key in keys.iter().filter(|it| !it.not_enforced) {
            let parent = if key.referenced_table == table.oid {
                table.clone()
            } else {
                let found = catalog.table(key.referenced_table);
                found.cloned().ok_or_else(|| {
                    Error::internal(format!("table {} is not there", key.referenced_table))
                })?
            };
            let mut partitions = Routing::of(planner, &parent)?.map(|it| (it, BTreeMap::new()));
            if let Some((routing, paths)) = &mut partitions {
                for leaf in routing.leaves() {
                    let columns = leaf.table.positions_of(&parent, &key.referenced_columns);
                    paths.insert(
                        leaf.table.oid,
                        path_to_key(planner, key, &leaf.table, &columns)?,
                    );
                }
            }
            outgoing.push(Outgoing {
                is_indirect: key.has_period
                    || Link {
                        key,
                        child: table,
                        parent: &parent,
                    }
                    .converts(),
                partitions,
                path: path_to_key(planner, key, &parent, &key.referenced_columns)?,
                parent,
                key: key.clone(),
            });
        }
        let of_indexes = indexes
            .iter()
            .flat_map(|it| it.values.iter().chain(&it.predicate));
        let mut own = of_indexes
            .chain(checks.iter().map(|(_, it)| it))
            .chain(generated.iter().map(|(_, it)| it.scalar()));
        Ok(Prepared {
            waits: own.any(Scalar::waits) || domains.iter().any(|(_, rules)| rules.waits()),
            triggers: PreparedTrigger::all(planner, table)?,
            remote: remote.map(Box::new),
            is_view: catalog.view(table.oid).is_some(),
            schema_name: catalog
                .schema(table.schema)
                .map_or_else(String::new, |schema| schema.name.clone()),
            lock_key: writer_lock_key(table, planner.settings.region.as_deref()),
            table: table.clone(),
            codec,
            live: Vec::from_iter(
                live.iter()
                    .copied()
                    .filter(|at| !table.columns[*at].is_xmin),
            ),
            readable: live,
            shown: table
                .shown_columns()
                .map(|(position, _)| position)
                .collect(),
            defaults,
            generated_from: Vec::from_iter(generated.iter().map(|(_, value)| {
                let mut reads = Vec::new();
                value.scalar().collect_columns(&mut reads);
                reads
            })),
            generated,
            domains,
            not_null,
            checks,
            indexes,
            outgoing,
            incoming,
            successor: Successor::of(table)?,
            states: States::of(table).map(Box::new),
            routing: Routing::of(planner, table)?,
            place: Place::of(planner, table)?,
        })
    }

    /// The WHERE of a COPY into this table.
    pub(super) fn copy_condition(&self, planner: &Planner<'_>, expr: &ast::Expr) -> Result<Scalar> {
        let schema = Planner::table_schema(&self.table, &self.table.name)?;
        let target = Some((&SqlType::Bool, CastContext::Assignment));
        let mut declared = Vec::new();
        let (expr, found) = planner.typed_scalar(expr, &schema, target, &mut declared)?;
        if !declared.is_empty() {
            let message = format!("there is no parameter ${}", declared.len());
            return Err(Error::new(SqlState(*b"42P02"), message));
        }
        if found != SqlType::Bool {
            let found = found.bare_name();
            let message = format!("argument of WHERE must be type boolean, not type {found}");
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let input = Input {
            schema: &schema,
            places: Some(&self.readable),
        };
        let condition =
            needs_no_query(Scalar::compile(&expr, &input), "COPY FROM WHERE condition")?;
        let mut read = Vec::new();
        condition.collect_columns(&mut read);
        if self.generated.iter().any(|(at, _)| read.contains(at)) {
            return Err(Error::new(
                SqlState::INVALID_COLUMN_REFERENCE,
                "generated columns are not supported in COPY FROM WHERE conditions",
            ));
        }
        Ok(condition)
    }

    /// Computes generated columns.
    pub fn generate(&self, row: &mut Row, ctx: &StatementContext) -> Result<()> {
        for (position, value) in &self.generated {
            row[*position] = value.eval(row, &[], ctx)?;
        }
        Ok(())
    }

    pub fn has_generated(&self) -> bool {
        !self.generated.is_empty()
    }

    /// The generated columns that an UPDATE of the columns `set` may change. As in PostgreSQL, with a BEFORE trigger those are all.
    pub fn generated_after<'a>(
        &'a self,
        set: &'a [usize],
    ) -> impl Iterator<Item = &'a (usize, Assigned)> {
        let is_any_set = self.triggers.iter().any(|it| it.is_before_row_update());
        let all = self.generated.iter().zip(&self.generated_from);
        all.filter(move |(_, reads)| is_any_set || reads.iter().any(|at| set.contains(at)))
            .map(|(column, _)| column)
    }

    /// Computes generated columns, then looks at NOT NULL and CHECK constraints.
    pub fn complete(&self, row: &mut Row, ctx: &StatementContext) -> Result<()> {
        self.complete_change(None, row, ctx)
    }

    /// The same for a row that replaces `old`. A value that stays need not meet what its domain has demanded since, NOT VALID.
    pub fn complete_change(
        &self,
        old: Option<&Row>,
        row: &mut Row,
        ctx: &StatementContext,
    ) -> Result<()> {
        self.generate(row, ctx)?;
        self.check(old, row, ctx)
    }

    /// The same for an UPDATE of the columns `set`: stored columns that are generated from others stay as they are.
    pub fn complete_update(
        &self,
        old: &Row,
        set: &[usize],
        row: &mut Row,
        ctx: &StatementContext,
    ) -> Result<()> {
        let mut due = self.generated_after(set).peekable();
        for (position, value) in &self.generated {
            let is_due = due.next_if(|it| it.0 == *position).is_some();
            row[*position] = match is_due || self.table.columns[*position].is_virtual {
                true => value.eval(row, &[], ctx)?,
                false => old[*position].clone(),
            };
        }
        self.check(Some(old), row, ctx)
    }

    fn check(&self, old: Option<&Row>, row: &Row, ctx: &StatementContext) -> Result<()> {
        for (position, rules) in &self.domains {
            if old.is_none_or(|old| old[*position] != row[*position]) {
                rules.check(&row[*position], ctx)?;
            }
        }
        // The constraints of a foreign table only say what its server enforces.
        if self.remote.is_some() {
            return Ok(());
        }
        for position in &self.not_null {
            if row[*position].is_null() {
                return Err(super::violations::not_null(self, *position, row, ctx));
            }
        }
        self.table.check_region(row)?;
        for (name, condition) in &self.checks {
            // NULL passes a check.
            if condition.eval_ref(row, &[], ctx)?.as_ref() == &Datum::Bool(false) {
                return Err(super::violations::check(self, name, row, ctx));
            }
        }
        match self.place.takes(row, ctx)? {
            true => Ok(()),
            false => Err(super::violations::wrong_partition(self, row, ctx)),
        }
    }

    pub fn has_default(&self, position: usize) -> bool {
        !matches!(self.defaults[position], ColumnDefault::Null)
    }

    /// Whether a value violates its column's domain. One whose constraints need the session is not asked.
    pub fn domain_refuses(&self, position: usize, value: &Datum, ctx: &StatementContext) -> bool {
        let violations = [SqlState::CHECK_VIOLATION, SqlState::NOT_NULL_VIOLATION];
        self.domains.iter().any(|(own, rules)| {
            *own == position
                && !rules.waits()
                && rules
                    .check(value, ctx)
                    .is_err_and(|error| violations.contains(&error.state))
        })
    }

    /// The row that is stored under a key, here or in a partition.
    pub fn stored_row(&self, key: &[u8], value: &txn::kv::Value) -> Result<Row> {
        match &self.routing {
            Some(routing) => routing.holder(key)?.decode(value),
            None => self.codec.decode_whole_row(value),
        }
    }

    /// Fills a column that the statement does not give.
    pub async fn default_value(&self, position: usize, ctx: &StatementContext) -> Result<Datum> {
        match &self.defaults[position] {
            ColumnDefault::Null => Ok(Datum::Null),
            ColumnDefault::Region(region) => Ok(region.clone()),
            ColumnDefault::Value(value) => value.value(&[], &[], ctx).await,
            ColumnDefault::Sequence(sequence) => {
                let value = settled(ctx, |ctx| next_value(ctx, *sequence)).await?;
                sequence_value(value, &self.table.columns[position].sql_type)
            }
        }
    }

    /// The values that an index holds for a row; `None` if its predicate leaves the row out.
    pub fn index_values(
        &self,
        index: usize,
        row: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Option<Vec<Datum>>> {
        let prepared = &self.indexes[index];
        if let Some(predicate) = &prepared.predicate
            && !predicate.holds(row, &[], ctx)?
        {
            return Ok(None);
        }
        let mut values = Vec::with_capacity(prepared.values.len());
        for value in &prepared.values {
            values.push(value.eval(row, &[], ctx)?);
        }
        Ok(Some(values))
    }

    /// The entries of an index of any kind for a row.
    pub fn index_entries(
        &self,
        index: usize,
        row: &[Datum],
        row_key: &[u8],
        ctx: &StatementContext,
    ) -> Result<Entries> {
        match self.index_values(index, row, ctx)? {
            Some(values) => self.codec.index_entries(index, &values, row_key),
            None => Ok(Entries::new()),
        }
    }

    /// The entry of an ordered index for a row; `None` in one of another kind.
    pub fn index_entry(
        &self,
        index: usize,
        row: &[Datum],
        row_key: &[u8],
        ctx: &StatementContext,
    ) -> Result<Option<IndexEntryKey>> {
        if !self.table.indexes[index].is_ordered() {
            return Ok(None);
        }
        let values = self.index_values(index, row, ctx)?;
        Ok(values.map(|values| self.codec.index_key(index, &values, row_key)))
    }

    /// The key of a whole row in a key order, if no other row may have it.
    pub fn unique_key(
        &self,
        access: Access,
        row: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Option<Vec<u8>>> {
        let Access::Secondary(index) = access else {
            return Ok(self
                .codec
                .has_primary_key()
                .then(|| self.codec.row_key(row)));
        };
        // The entry of a unique value does not hold the row's key. Its values say its bucket, unless a region does.
        let prefix = self
            .table
            .is_by_row()
            .then(|| self.codec.row_prefix_of(row));
        let entry = self.index_entry(index, row, prefix.as_ref().map_or(&[], |it| it), ctx)?;
        Ok(entry.filter(|entry| entry.unique).map(|entry| entry.key))
    }

    /// How strongly a row is locked whose columns at `changed` get new values.
    pub fn lock_mode(&self, changed: &[usize]) -> LockMode {
        let mut mode = LockMode::NoKeyUpdate;
        for (position, key) in self.key_columns() {
            if changed.contains(&position) || self.generated.iter().any(|(p, _)| *p == position) {
                mode = mode.max(key);
            }
        }
        mode
    }

    /// Columns whose values other rows may refer to, and how a row is locked for new ones. As in PostgreSQL, indexes with
    /// a predicate or over expressions have none.
    fn key_columns(&self) -> impl Iterator<Item = (usize, LockMode)> + '_ {
        let primary = self.table.primary_key.iter().flat_map(|key| &key.columns);
        // Another primary key is another place, and so is another region.
        let primary = primary.chain(self.table.sharding.columns());
        let primary = primary.map(|position| (*position, LockMode::Exclusive));
        let unique = self.table.indexes.iter().filter(|index| {
            let mut columns = index.columns.iter();
            let plain = columns.all(|column| matches!(column.key, IndexKey::Column(_)));
            (index.unique || index.is_temporal_key()) && index.predicate.is_none() && plain
        });
        let columns = unique.flat_map(|index| &index.columns);
        let unique = columns.filter_map(|column| match &column.key {
            IndexKey::Column(position) => Some((*position, LockMode::Update)),
            IndexKey::Expression(..) => None,
        });
        primary.chain(unique)
    }

    /// Whether the two versions of a row have the same key for all who may refer to it.
    pub fn has_same_key(&self, old: &[Datum], new: &[Datum]) -> bool {
        let mut columns = self.key_columns();
        columns.all(|(position, _)| {
            let is_generated = self.generated.iter().any(|(p, _)| *p == position);
            !is_generated && same_values(old, new, &[position])
        })
    }
}
