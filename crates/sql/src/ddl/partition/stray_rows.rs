//! Whether all rows are where they belong once a table has got a partition.
//!
//! The new partition and the default one are read for that, under their locks, unless their constraints leave no doubt. Migrations
//! validate a CHECK first to that end, and see by PostgreSQL's message at DEBUG1 that it has served.

use super::lock_tree;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::ddl::alter_table::current;
use crate::ddl::{DdlContext, parse_expression, rows};
use crate::direct::Scalar;
use crate::direct::scalar::Truth;
use crate::dml::prepared::compile_over;
use crate::dml::routing::Place;
use crate::functions::Volatility;
use crate::pruning::possible_partitions;
use crate::query::planner::Planner;
use crate::response::Notice;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// 23514 if a table that was just attached has a row outside of its bounds, or of those above it.
pub(super) async fn refuse_in_attached(d: &mut DdlContext<'_>, oid: ObjectId) -> Result<()> {
    let path = Vec::from_iter(d.catalog.with_ancestors(&current(d, oid)?).cloned());
    for leaf in lock_leaves(d, oid).await? {
        let (name, mut is_implied) = (&leaf.name, true);
        for (child, level) in path.iter().zip(&path[1..]) {
            is_implied &=
                places(d, level, &leaf)?.is_some_and(|all| all.iter().all(|it| *it == child.oid));
        }
        if is_implied {
            tell_implied(d, &format!("partition constraint for table \"{name}\""));
        } else {
            read_rows(
                d,
                &leaf,
                &format!("partition constraint of relation \"{name}\" is"),
            )
            .await?;
        }
    }
    Ok(())
}

/// 23514 if the `default` partition has a row that belongs to the `new` one.
pub(super) async fn refuse_in_default(
    d: &mut DdlContext<'_>,
    parent: &Arc<Table>,
    default: ObjectId,
    new: ObjectId,
) -> Result<()> {
    for leaf in lock_leaves(d, default).await? {
        let name = &leaf.name;
        let what = format!("updated partition constraint for default partition \"{name}\"");
        match places(d, parent, &leaf)?.is_some_and(|all| !all.contains(&new)) {
            true => tell_implied(d, &what),
            false => read_rows(d, &leaf, &format!("{what} would be")).await?,
        }
    }
    Ok(())
}

async fn lock_leaves(d: &mut DdlContext<'_>, oid: ObjectId) -> Result<Vec<Arc<Table>>> {
    let mut tree = lock_tree(d, oid).await?;
    tree.retain(|it| it.partitioning.is_none());
    Ok(tree)
}

/// [`possible_partitions`] by the constraints that all rows of a leaf meet, in any session and at any time.
fn places(
    d: &DdlContext<'_>,
    level: &Arc<Table>,
    leaf: &Arc<Table>,
) -> Result<Option<BTreeSet<ObjectId>>> {
    let planner = d.analyser.planner_for(d.catalog)?.for_definitions();
    let schema = Planner::table_schema(leaf, &leaf.name)?;
    let live = Vec::from_iter(leaf.live_columns().map(|(at, _)| at));
    let not_null = leaf.live_columns().filter(|(_, it)| it.not_null);
    let mut known = Vec::from_iter(not_null.map(|(at, _)| Scalar::Is {
        truth: Truth::Null,
        negated: true,
        operand: Box::new(Scalar::Column(at)),
    }));
    for check in leaf.checks.iter().filter(|it| !it.not_valid) {
        let condition = parse_expression(&check.expression)?;
        // One that cannot be compiled here only proves nothing.
        let analysed = d
            .analyser
            .expression(d.catalog, Some(leaf), &condition, None);
        if analysed.is_ok_and(|it| it.volatility == Volatility::Immutable)
            && let Ok(Some((scalar, _))) =
                compile_over(&planner, &condition, &schema, &live, &mut Vec::new())
        {
            known.push(scalar);
        }
    }
    possible_partitions(&planner, level, leaf, &known, d.statement)
}

fn tell_implied(d: &mut DdlContext<'_>, what: &str) {
    let message = format!("{what} is implied by existing constraints");
    d.notices.push(Notice {
        severity: "DEBUG",
        body: Error::new(SqlState::SUCCESSFUL_COMPLETION, message),
    });
}

/// `subject` begins the message about a row that belongs elsewhere.
async fn read_rows(d: &DdlContext<'_>, leaf: &Arc<Table>, subject: &str) -> Result<()> {
    let place = Place::of(&d.analyser.planner_for(d.catalog)?.for_definitions(), leaf)?;
    let mut rows = rows::Rows::open(d, leaf).await?;
    loop {
        let page = rows.next(d.statement).await?;
        if page.is_empty() {
            return Ok(());
        }
        for (_, row) in &page {
            if !place.takes(row, d.statement)? {
                let message = format!("{subject} violated by some row");
                return Err(Error::new(SqlState::CHECK_VIOLATION, message).table(&leaf.name));
            }
        }
    }
}
