//! The foreign keys of a table and those that refer to it, each with the way to the rows on its other side.

use super::ruled_actions;
use crate::catalog::descriptor::{ForeignKey, ObjectId, Table};
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::direct::access::AccessPath;
use crate::direct::derived::Definitions;
use crate::direct::rivals::Wanted;
use crate::dml::key_types::Link;
use crate::dml::routing::Routing;
use crate::functions::comparison::Comparison;
use crate::query::planner::Planner;
use crate::routines::Callee;
use crate::table_codec::{Access, TableCodec};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::routine::Event;
use types::{Datum, Result, SqlType};

/// A foreign key of this table, with the way to the row it points to. The key's values are the
/// path's parameters.
pub struct Outgoing {
    pub key: ForeignKey,
    pub parent: Arc<Table>,
    pub path: AccessPath,
    /// Of a partitioned parent: the way to a leaf, and the path in each.
    pub partitions: Option<(Routing, BTreeMap<ObjectId, AccessPath>)>,
    /// The path takes other values than the child has: see `Link::in_parent`. Or one row does not settle it, as with PERIOD.
    pub is_indirect: bool,
}

impl Outgoing {
    /// Whether the key's values tell where the parent is stored.
    pub fn is_by_primary_key(&self) -> bool {
        let path = &self.path;
        self.partitions.is_none()
            && !self.key.has_period
            && path.access == Access::Primary
            && path.is_point()
            && !path.codec.is_scattered(path.access)
    }

    /// [`AccessPath::primary_point`], unless the parent is partitioned.
    pub fn primary_point(
        &self,
        values: &[Datum],
        ctx: &StatementContext,
    ) -> Option<Result<Option<Vec<u8>>>> {
        self.partitions
            .is_none()
            .then(|| self.path.primary_point(values, ctx))?
    }
}

/// A foreign key that points to this table, with the way to the rows that have it.
pub struct Incoming {
    pub key: ForeignKey,
    pub child: Arc<Table>,
    /// The child, or the partitioned table from which that has the key. Actions change rows by way of it.
    pub declaring: Arc<Table>,
    parent: Arc<Table>,
    /// Its parameters are those of `Link::in_child`.
    pub path: AccessPath,
    /// The actions that meet rules: see `ruled_actions`.
    pub ruled_on_delete: Option<Arc<Callee>>,
    pub ruled_on_update: Option<Arc<Callee>>,
}

impl Incoming {
    /// The path for these parameters. Where several indexes have some of the key's columns, the child's statistics choose.
    pub async fn path_for(&self, values: &[Datum], ctx: &StatementContext) -> Cow<'_, AccessPath> {
        if let Some(exact) = self.path.exact_rival(values, ctx) {
            return Cow::Owned(exact);
        }
        let may_skip = !self.path.is_narrow() && self.path.has_rivals();
        if self.path.others.is_empty() && !may_skip || self.key.has_period {
            return Cow::Borrowed(&self.path);
        }
        let mut paths = Box::pin(self.path.cheapest(Wanted::default(), values, ctx))
            .await
            .paths;
        let only = paths.pop().filter(|_| paths.is_empty());
        only.unwrap_or(Cow::Borrowed(&self.path))
    }

    pub fn link(&self) -> Link<'_> {
        Link {
            key: &self.key,
            child: &self.child,
            parent: &self.parent,
        }
    }
}

/// The foreign keys that refer to a table's rows, also by a table above it. Partitioned tables have no rows on either side.
pub(super) fn incoming_keys(planner: &Planner<'_>, table: &Arc<Table>) -> Result<Vec<Incoming>> {
    let (catalog, mut incoming) = (planner.catalog, Vec::new());
    if table.triggers_disabled || table.partitioning.is_some() {
        return Ok(incoming);
    }
    for referenced in catalog.with_ancestors(table) {
        let children = catalog.referencing_tables(referenced.oid);
        for child in children.filter(|it| it.partitioning.is_none()) {
            for key in child
                .foreign_keys
                .iter()
                .filter(|key| key.referenced_table == referenced.oid && !key.not_enforced)
            {
                let mut path = path_by_columns(planner, key, child, &key.columns, |number| {
                    &referenced.columns[key.referenced_columns[number]].sql_type
                })?;
                if path.residual.is_some() && !key.has_period {
                    // The index of a reference that few rows have often leaves out its NULLs.
                    path = path.or_derived(Definitions::of(planner, child), &[]);
                }
                let declaring = catalog.declaring(child, key.oid);
                let ruled =
                    |event| ruled_actions::function(planner, key, [child, declaring], event);
                incoming.push(Incoming {
                    ruled_on_delete: ruled(Event::Delete)?,
                    ruled_on_update: ruled(Event::Update)?,
                    key: ForeignKey {
                        referenced_columns: table.positions_of(referenced, &key.referenced_columns),
                        ..key.clone()
                    },
                    child: child.clone(),
                    declaring: Arc::clone(declaring),
                    parent: Arc::clone(table),
                    path,
                });
            }
        }
    }
    // In the order of their definitions, as in PostgreSQL. So a key has acted in all partitions before the next looks for rows that it has moved.
    incoming.sort_by_cached_key(|it| {
        let levels = catalog.with_ancestors(&it.child);
        levels.fold(it.key.oid, |key, level| {
            level.original_of(key).unwrap_or(key)
        })
    });
    Ok(incoming)
}

/// The way to the rows that a foreign key refers to, in a table that has its columns at these positions.
pub(crate) fn path_to_key(
    planner: &Planner<'_>,
    key: &ForeignKey,
    table: &Arc<Table>,
    columns: &[usize],
) -> Result<AccessPath> {
    path_by_columns(planner, key, table, columns, |number| {
        &table.columns[columns[number]].sql_type
    })
}

/// The way to rows by equality of these columns, whose values are the parameters. `key_type` gives the type of the nth column
/// that is referred to. A period only has to overlap.
fn path_by_columns<'t>(
    planner: &Planner<'_>,
    key: &ForeignKey,
    table: &Arc<Table>,
    columns: &[usize],
    key_type: impl Fn(usize) -> &'t SqlType,
) -> Result<AccessPath> {
    let codec = Arc::new(TableCodec::new(table.clone())?);
    let equal = columns.len() - usize::from(key.has_period);
    let mut terms: Vec<Scalar> = columns[..equal]
        .iter()
        .enumerate()
        .map(|(number, position)| {
            let is_padded = matches!(table.columns[*position].sql_type, SqlType::Char(_));
            let blank_padded = is_padded || matches!(key_type(number), SqlType::Char(_));
            let equal = Scalar::Compare {
                comparison: Comparison::Eq,
                blank_padded,
                left: Box::new(Scalar::Column(*position)),
                right: Box::new(Scalar::Parameter(number)),
            };
            match blank_padded && !is_padded {
                // No index is to be taken: texts that differ in their trailing spaces lie apart there. No bound is derived from COALESCE.
                true => Scalar::Coalesce(vec![equal]),
                false => equal,
            }
        })
        .collect();
    if let Some(period) = columns.get(equal) {
        terms.push(crate::dml::periods::overlaps(
            planner, table, *period, equal,
        )?);
        return Ok(AccessPath::choose(codec, Some(Scalar::And(terms)), &[]).or_probing(columns));
    }
    let condition = if terms.len() == 1 {
        terms.into_iter().next()
    } else {
        Some(Scalar::And(terms))
    };
    Ok(AccessPath::choose(codec, condition, &[]))
}
