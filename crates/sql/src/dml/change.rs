//! UPDATE and DELETE, and how they are planned.

mod ahead;
mod assignments;
mod parameters;
mod running;

pub(super) use assignments::{each_assignment, each_value, refuse_update};

use super::PreparedSet;
use super::identity::RowIdentity;
use super::insert::assignment_cast;
use super::joined_names::JoinedNames;
use super::part_rows::EachRow;
use super::prepared::{Assigned, Prepared, assigned};
use super::returning::{Returning, select};
use super::row_values::RowValues;
use super::{DmlPlan, Work, adopt, part_rows, target_factor, target_table};
use crate::direct::access::AccessPath;
use crate::direct::derived::Definitions;
use crate::direct::{Input, Scalar};
use crate::pruning::Family;
use crate::query::casts::CastUdf;
use crate::query::coerce::CastContext;
use crate::query::permission::Mark;
use crate::query::planner::{AnalyzedQuery, Planner};
use crate::query::{ChangeList, names};
use assignments::as_one_value;
use datafusion::common::DFSchema;
use sqlparser::ast;
use std::sync::Arc;
use syntax::current_of;
use txn::kv::LockMode;
use types::routine::{Event, Timing};
use types::{Error, Result, SqlState, SqlType};

/// What a column is set to.
#[derive(Clone)]
enum SetValue {
    Default,
    /// From the row's own columns.
    Value(Assigned),
    /// From a query that runs for each row: which one, and which of its columns.
    Row(usize, usize),
    /// From a column of the query that found the row.
    Joined {
        column: usize,
        cast: Option<Arc<CastUdf>>,
    },
}

/// How rows are found.
pub(super) enum Find {
    /// By the table's own columns.
    Direct {
        path: AccessPath,
        /// Positions that the condition reads.
        wanted: Vec<usize>,
    },
    /// By a query, whose first columns tell the rows.
    Query(AnalyzedQuery, RowIdentity),
    /// By a query over a view or a foreign table, whose first columns are its rows. A foreign row has its key behind them.
    View(AnalyzedQuery),
    /// The row that a cursor stands on. Its key comes after the statement's parameters.
    Current(String),
}

pub struct Change {
    pub(super) find: Find,
    /// Empty: the rows are deleted.
    sets: Vec<(usize, SetValue)>,
    pub(super) row_values: Vec<RowValues>,
    each: Option<EachRow>,
    /// For what it may do to a row.
    mode: LockMode,
}

/// What UPDATE and DELETE have in common.
pub(super) struct Statement<'s> {
    pub name: &'s ast::ObjectName,
    pub alias: Option<&'s ast::Ident>,
    pub from: Vec<ast::TableWithJoins>,
    pub selection: Option<&'s ast::Expr>,
    pub returning: Option<&'s Vec<ast::SelectItem>>,
    pub assignments: &'s [ast::Assignment],
}

impl Statement<'_> {
    pub fn event(&self) -> Event {
        if self.assignments.is_empty() {
            Event::Delete
        } else {
            Event::Update
        }
    }
}

pub fn plan_update(
    planner: &Planner<'_>,
    update: &ast::Update,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<DmlPlan> {
    if update.limit.is_some() || !update.order_by.is_empty() {
        return Err(Error::syntax("UPDATE takes no ORDER BY or LIMIT"));
    }
    let (name, alias) = target_relation(&update.table)?;
    let from = match &update.from {
        None => Vec::new(),
        Some(ast::UpdateTableFromKind::BeforeSet(from))
        | Some(ast::UpdateTableFromKind::AfterSet(from)) => from.clone(),
    };
    let statement = Statement {
        name,
        alias,
        from,
        selection: update.selection.as_ref(),
        returning: update.returning.as_ref(),
        assignments: &update.assignments,
    };
    plan(planner, statement, "UPDATE", declared)
}

pub fn plan_delete(
    planner: &Planner<'_>,
    delete: &ast::Delete,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<DmlPlan> {
    if delete.limit.is_some() || !delete.order_by.is_empty() || !delete.tables.is_empty() {
        return Err(Error::syntax(
            "DELETE takes one table and no ORDER BY or LIMIT",
        ));
    }
    let (ast::FromTable::WithFromKeyword(tables) | ast::FromTable::WithoutKeyword(tables)) =
        &delete.from;
    let [table] = tables.as_slice() else {
        return Err(Error::syntax("DELETE takes one table"));
    };
    let (name, alias) = target_relation(table)?;
    let statement = Statement {
        name,
        alias,
        from: delete.using.clone().unwrap_or_default(),
        selection: delete.selection.as_ref(),
        returning: delete.returning.as_ref(),
        assignments: &[],
    };
    plan(planner, statement, "DELETE", declared)
}

pub(super) fn target_relation(
    table: &ast::TableWithJoins,
) -> Result<(&ast::ObjectName, Option<&ast::Ident>)> {
    match &table.relation {
        ast::TableFactor::Table { name, alias, .. } if table.joins.is_empty() => {
            Ok((name, alias.as_ref().map(|alias| &alias.name)))
        }
        other => Err(Error::syntax(format!("cannot change {other}"))),
    }
}

fn plan(
    planner: &Planner<'_>,
    statement: Statement<'_>,
    command: &'static str,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<DmlPlan> {
    match part_rows::plan(planner, &statement, command, declared)? {
        Some(plan) => Ok(plan),
        None => plan_one(planner, statement, command, declared, None),
    }
}

/// `each`: the change runs for each row of a part, whose columns are parameters.
pub(super) fn plan_one(
    planner: &Planner<'_>,
    statement: Statement<'_>,
    command: &'static str,
    declared: &mut Vec<Option<SqlType>>,
    each: Option<EachRow>,
) -> Result<DmlPlan> {
    let table = target_table(planner, statement.name, statement.event())?;
    let only = syntax::is_only(statement.name);
    let (set, target) = PreparedSet::with_target(planner, &table, only)?;
    let shown = statement
        .alias
        .map_or_else(|| table.name.clone(), names::fold);
    let schema = Planner::table_schema(&table, &shown)?;
    let own = Own {
        planner,
        schema: &schema,
        places: &target.readable,
    };
    let relation = target_factor(planner, &table, statement.name, statement.alias);
    let joined = !statement.from.is_empty();
    parameters::declare_shared(planner, &statement, &relation, declared);

    // First the expressions of the row alone; what is left goes through the query.
    let mut items = Vec::new();
    let mut found = relation.clone();
    if only {
        Mark::Only.put_on(&mut found);
    }
    let is_stored = !target.is_view && target.remote.is_none();
    let identity =
        is_stored.then(|| RowIdentity::show(&target.codec, &shown, &mut found, &mut items));
    for column in target
        .live
        .iter()
        .map(|at| &table.columns[*at])
        .filter(|_| !is_stored)
    {
        let path = [&shown, &column.name].map(|name| ast::Ident::with_quote('"', name));
        items.push(ast::SelectItem::UnnamedExpr(ast::Expr::CompoundIdentifier(
            path.into(),
        )));
    }
    if target.remote.is_some() {
        Mark::Target.put_on(&mut found);
        RowIdentity::show(&target.codec, &shown, &mut found, &mut items);
    }
    let first = items.len();
    let mut sets = Vec::new();
    let mut left: Vec<(usize, usize)> = Vec::new();
    let mut row_values: Vec<RowValues> = Vec::new();
    for assignment in statement.assignments {
        let values = RowValues::plan(planner, assignment, &target, &shown, declared)?;
        row_values.extend(values);
    }
    let others = JoinedNames::of(planner, &statement.from, declared);
    each_assignment(statement.assignments, &table, &shown, |position, expr| {
        let places = row_values.iter().enumerate();
        let mut places =
            places.flat_map(|(n, v)| v.positions.iter().enumerate().map(move |p| (n, p)));
        if let Some((number, (column, _))) = places.find(|(_, (_, p))| **p == position) {
            sets.push((position, SetValue::Row(number, column)));
            return Ok(());
        }
        let Some(expr) = expr else {
            sets.push((position, SetValue::Default));
            return Ok(());
        };
        if !planner.surrounding.is_applied {
            refuse_update(&table, position)?;
        }
        let column = &table.columns[position];
        let tried = declared.clone();
        let own = match others.are_in(expr, &shown) {
            true => Ok(None),
            false => assigned(planner, expr, column, &schema, &target.readable, declared),
        };
        match own {
            Ok(Some(value)) => {
                sets.push((position, SetValue::Value(value)));
                return Ok(());
            }
            Err(error) if !joined => return Err(error),
            _ => *declared = tried,
        }
        left.push((sets.len(), position));
        sets.push((
            position,
            SetValue::Joined {
                column: items.len(),
                cast: None,
            },
        ));
        items.push(ast::SelectItem::UnnamedExpr(as_one_value(expr)));
        Ok(())
    })?;
    let mut condition = None;
    let family = match &target.routing {
        Some(_) if only => Some(Family::without_leaves(&table)?),
        Some(_) => match &Family::all_of(planner, &table)?[..] {
            [family] if family.has_same_positions() => Some(Arc::clone(family)),
            _ => None,
        },
        None => None,
    };
    let mut needs_query = joined
        || !is_stored
        || target.routing.is_some() && family.is_none()
        || !left.is_empty()
        || statement
            .selection
            .is_some_and(crate::query::system_columns::names_place);
    if let Some(expr) = statement.selection
        && current_of(Some(expr)).is_none()
        && !needs_query
    {
        match own.condition(expr, declared)? {
            Some(compiled) => condition = Some(compiled),
            None => needs_query = true,
        }
    }
    let guard = super::permission::of_change(planner, &table, &statement, declared)?;
    if let Some(guard) = &guard {
        guard.mark(&mut found);
        condition = guard.before(condition.as_ref());
        needs_query |= condition.is_none();
    }
    let mut tables = Vec::new();
    let cursor = current_of(statement.selection);
    if cursor.is_some() && target.remote.is_some() {
        return Err(Error::unsupported("WHERE CURRENT OF on a foreign table"));
    }
    if cursor.is_some() && (joined || !left.is_empty()) {
        return Err(Error::unsupported(
            "WHERE CURRENT OF beside other tables or subqueries",
        ));
    }
    let (find, returned) = if let Some(cursor) = cursor {
        let returned =
            Returning::over_target(planner, statement.returning, &target, &relation, declared)?;
        (Find::Current(cursor), returned)
    } else if needs_query {
        let returned = Returning::over_join(
            planner,
            statement.returning,
            &target,
            &relation,
            &statement.from,
            first + left.len(),
            &mut items,
            declared,
        )?;
        let mut from = vec![ast::TableWithJoins {
            relation: found,
            joins: Vec::new(),
        }];
        from.extend(statement.from.iter().cloned());
        let query = select(items, from, statement.selection.cloned())?;
        let query = ChangeList::Assignments.put_on(query);
        let query = match is_stored && writes_only_behind_query(planner, &target) {
            true => planner.whole_query(&query, declared)?,
            false => planner.query(&query, declared)?,
        };
        adopt(declared, &query.used_types);
        tables.extend(query.tables.iter().copied());
        for (set, position) in left {
            if let SetValue::Joined { column, cast } = &mut sets[set].1 {
                let found = &query.columns[*column].sql_type;
                *cast = assignment_cast(planner, found, &table.columns[position])?;
            }
        }
        match identity {
            Some(identity) => (Find::Query(query, identity), returned),
            None => (Find::View(query), returned),
        }
    } else {
        let returned =
            Returning::over_target(planner, statement.returning, &target, &relation, declared)?;
        let mut wanted = Vec::new();
        if let Some(condition) = &condition {
            condition.collect_columns(&mut wanted);
        }
        wanted.sort_unstable();
        wanted.dedup();
        let path = match &family {
            Some(family) => AccessPath::choose_in(family, condition, &[]),
            None => AccessPath::choose(target.codec.clone(), condition, &[]),
        };
        let definitions = Definitions::of(planner, path.codec.table());
        let path = path.or_derived(definitions, &[]);
        (Find::Direct { path, wanted }, returned)
    };
    let changed: Vec<usize> = sets.iter().map(|(position, _)| *position).collect();
    let mode = if sets.is_empty() {
        LockMode::Exclusive
    } else {
        target.lock_mode(&changed)
    };
    let work = Work::Change(Change {
        find,
        sets,
        row_values,
        each,
        mode,
    });
    Ok(DmlPlan::new(
        planner,
        command,
        declared.clone(),
        (set, target),
        work,
        returned,
        tables,
    )?
    .guarded(guard))
}

/// Whether nothing is written before the query of a change has found all its rows. A routine that only reads cannot tell that query
/// from a statement of its own.
pub(super) fn writes_only_behind_query(planner: &Planner<'_>, target: &Prepared) -> bool {
    let around = &planner.surrounding;
    let mut triggers = target.triggers.iter().map(|it| &it.trigger);
    around.returned.is_empty()
        && around.rules.is_empty()
        && !triggers.any(|it| it.timing == Timing::Before && !it.for_each_row)
}

/// The target's own columns, as expressions see them.
struct Own<'a> {
    planner: &'a Planner<'a>,
    schema: &'a DFSchema,
    places: &'a [usize],
}

impl Own<'_> {
    /// `None` if the condition needs a query.
    fn condition(
        &self,
        expr: &ast::Expr,
        declared: &mut Vec<Option<SqlType>>,
    ) -> Result<Option<Scalar>> {
        let target = Some((&SqlType::Bool, CastContext::Implicit));
        let (expr, sql_type) = self
            .planner
            .typed_scalar(expr, self.schema, target, declared)?;
        if sql_type != SqlType::Bool {
            return Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!(
                    "argument of WHERE must be type boolean, not type {}",
                    sql_type.bare_name()
                ),
            ));
        }
        let input = Input {
            schema: self.schema,
            places: Some(self.places),
        };
        let expr = crate::query::term_order::safe_terms_first(expr);
        // What is to be waited for is left to the query.
        Ok(Scalar::compile(&expr, &input).filter(|scalar| !scalar.waits()))
    }
}
