//! Which partition or child a row belongs to, and its columns there.
//!
//! No bounds tell that of a child's row, and it may have more columns. So it carries both behind its parent's columns: the
//! child's object id, and then the child's own values.

use super::prepared::{compile_over, parse_expression};
use crate::catalog::descriptor::{IndexKey, ObjectId, Table};
use crate::catalog::locale::in_key_type;
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::query::planner::Planner;
use crate::table_codec::TableCodec;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{Datum, Error, Result, Row, SqlType};

/// The keys of one partitioned table, over the rows of any table of its tree.
pub struct Level {
    pub table: Arc<Table>,
    keys: Vec<Scalar>,
    types: Vec<SqlType>,
}

/// The levels above a partition, each with the partition that it must choose.
pub struct Place(Vec<(Level, ObjectId)>);

/// The way from the rows of a table with children to those that store them, its leaves.
pub struct Routing {
    top: ObjectId,
    levels: BTreeMap<ObjectId, Level>,
    leaves: BTreeMap<ObjectId, Leaf>,
    /// By data id.
    owners: BTreeMap<u32, ObjectId>,
    /// Some leaf has triggers.
    pub has_triggers: bool,
}

/// A table that holds rows of one with children, which may be that one itself.
pub struct Leaf {
    pub table: Arc<Table>,
    codec: TableCodec,
    /// Of each live column: its position in the partitioned table, and here.
    positions: Vec<(usize, usize)>,
    /// Of the partitioned table's rows.
    width: usize,
    /// The positions of the columns that the parent does not have. `None`: it is a partition.
    more: Option<Vec<usize>>,
}

/// A partition key of `table`, over the rows of a table of its tree.
pub fn key_over(
    planner: &Planner<'_>,
    table: &Table,
    key: &IndexKey,
    over: &Table,
) -> Result<Scalar> {
    let text = match key {
        IndexKey::Column(position) => {
            return Ok(Scalar::Column(over.position_of(table, *position)));
        }
        IndexKey::Expression(text, _) => text,
    };
    let schema = Planner::table_schema(over, &table.name)?;
    let live: Vec<usize> = over.live_columns().map(|(at, _)| at).collect();
    let expr = parse_expression(text)?;
    compile_over(planner, &expr, &schema, &live, &mut Vec::new())?
        .map(|(scalar, _)| scalar)
        .ok_or_else(|| Error::internal("a partition key with a subquery"))
}

impl Level {
    fn new(planner: &Planner<'_>, table: &Arc<Table>, over: &Table) -> Result<Level> {
        let compile = |key| key_over(planner, table, key, over);
        let keys = table.partitioning.iter().flat_map(|it| &it.keys);
        Ok(Level {
            table: Arc::clone(table),
            types: table.partition_key_types(),
            keys: keys.map(compile).collect::<Result<_>>()?,
        })
    }

    /// The values of the keys for a row.
    pub fn values(&self, row: &[Datum], ctx: &StatementContext) -> Result<Row> {
        self.keys
            .iter()
            .zip(&self.types)
            .map(
                |(key, sql_type)| Ok(in_key_type(&key.eval(row, &[], ctx)?, sql_type).into_owned()),
            )
            .collect()
    }

    fn choose(&self, row: &[Datum], ctx: &StatementContext) -> Result<Option<ObjectId>> {
        let values = self.values(row, ctx)?;
        Ok(self
            .table
            .partitioning
            .as_ref()
            .and_then(|it| it.choose(&values)))
    }
}

impl Place {
    /// Of any table; one that is no partition takes all rows.
    pub fn of(planner: &Planner<'_>, table: &Arc<Table>) -> Result<Place> {
        let path = || planner.catalog.with_ancestors(table);
        let levels = path().skip(1).zip(path());
        let levels =
            levels.map(|(parent, child)| Ok((Level::new(planner, parent, table)?, child.oid)));
        Ok(Place(levels.collect::<Result<_>>()?))
    }

    /// Whether a row of the table belongs there.
    pub fn takes(&self, row: &[Datum], ctx: &StatementContext) -> Result<bool> {
        for (level, partition) in &self.0 {
            if level.choose(row, ctx)? != Some(*partition) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl Routing {
    /// `None` unless the table is partitioned.
    pub fn of(planner: &Planner<'_>, table: &Arc<Table>) -> Result<Option<Routing>> {
        let routing = table
            .partitioning
            .as_ref()
            .map(|_| Routing::below(planner, table));
        routing.transpose()
    }

    /// Of a table with children of either kind.
    pub fn below(planner: &Planner<'_>, table: &Arc<Table>) -> Result<Routing> {
        let mut routing = Routing {
            top: table.oid,
            levels: BTreeMap::new(),
            leaves: BTreeMap::new(),
            owners: BTreeMap::new(),
            has_triggers: false,
        };
        for member in planner.catalog.with_descendants(table) {
            if member.partitioning.is_some() {
                routing
                    .levels
                    .insert(member.oid, Level::new(planner, &member, table)?);
                continue;
            }
            let member = member.with_xmin(table.has_xmin());
            let positions = table
                .live_columns()
                .map(|(at, _)| (at, member.position_of(table, at)));
            let more = member.live_columns();
            let more = more.filter(|(_, it)| table.column_position(&it.name).is_none());
            let more = table
                .is_inherited()
                .then(|| more.map(|(at, _)| at).collect());
            let leaf = Leaf {
                more,
                positions: positions.collect(),
                width: table.columns.len(),
                codec: TableCodec::new(Arc::clone(&member))?,
                table: member,
            };
            routing.has_triggers |= !leaf.table.triggers.is_empty();
            routing.owners.insert(leaf.table.data_id, leaf.table.oid);
            routing.leaves.insert(leaf.table.oid, leaf);
        }
        Ok(routing)
    }

    /// In the order of their object ids.
    pub fn leaves(&self) -> impl Iterator<Item = &Leaf> {
        self.leaves.values()
    }

    /// The leaf for a row, or the level that has no partition for it.
    pub fn route(
        &self,
        row: &[Datum],
        ctx: &StatementContext,
    ) -> Result<std::result::Result<&Leaf, &Level>> {
        let mut at = self.top;
        if self.levels.is_empty()
            && let Some(Datum::Oid(holder)) = row.get(self.leaf(Some(&at))?.width)
        {
            at = *holder;
        }
        while let Some(level) = self.levels.get(&at) {
            match level.choose(row, ctx)? {
                Some(partition) => at = partition,
                None => return Ok(Err(level)),
            }
        }
        self.leaf(Some(&at)).map(Ok)
    }

    /// The leaf that has the row with this key.
    pub fn holder(&self, key: &[u8]) -> Result<&Leaf> {
        let data_id = key.first_chunk().map(|id| u32::from_be_bytes(*id));
        self.leaf(data_id.and_then(|id| self.owners.get(&id)))
    }

    fn leaf(&self, oid: Option<&ObjectId>) -> Result<&Leaf> {
        let found = oid.and_then(|oid| self.leaves.get(oid));
        found.ok_or_else(|| Error::internal("a row is in no partition that the plan knows"))
    }
}

impl Leaf {
    /// A row of the partitioned table as this one stores it.
    pub fn own_row(&self, row: &[Datum]) -> Row {
        let mut own = vec![Datum::Null; self.table.columns.len()];
        for (there, here) in &self.positions {
            own[*here] = row[*there].clone();
        }
        let more = self.more.iter().flatten();
        for (here, value) in more.zip(row.iter().skip(self.width + 1)) {
            own[*here] = value.clone();
        }
        own
    }

    /// The reverse of [`Leaf::own_row`].
    pub fn parent_row(&self, mut own: Row) -> Row {
        let mut row = vec![Datum::Null; self.width];
        for (there, here) in &self.positions {
            row[*there] = std::mem::replace(&mut own[*here], Datum::Null);
        }
        if let Some(more) = &self.more {
            row.push(Datum::Oid(self.table.oid));
            row.extend(
                more.iter()
                    .map(|here| std::mem::replace(&mut own[*here], Datum::Null)),
            );
        }
        row
    }

    /// A stored row as the partitioned table has it.
    pub fn decode(&self, value: &txn::kv::Value) -> Result<Row> {
        Ok(self.parent_row(self.codec.decode_whole_row(value)?))
    }
}
