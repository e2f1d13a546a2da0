//! MERGE.
//!
//! One query joins the source with the target, and gives for each row the target's identity, the number of the WHEN clause that
//! applies, and the values that the clauses need. Each clause is an INSERT, UPDATE or DELETE of one row, with those values as
//! parameters. All share one writer, so that constraints and triggers see one statement.
//!
//! In the join the target's columns have names that no statement writes, since WHEN NOT MATCHED sees only the source. Rows
//! that change before they are locked make the query run again, as for any change by a join.

mod ahead;
mod returning;

use super::PreparedSet;
use super::identity::RowIdentity;
use super::images::Changed;
use super::join_search::{JoinSearch, second_time};
use super::permission::Guard;
use super::permission::target_item;
use super::returning::select;
use super::shared_parameters::{assigned_values, declare_by, repeated};
use super::updatable::merged::{MERGED_ROW, MergedView, has_rules};
use super::updatable::{BASE, base_columns, columns, named_relation, quoted};
use super::writer::Writer;
use super::writer::ahead::ROWS_AHEAD;
use super::{DmlPlan, DmlResult, Work, adopt, change, highest_parameter, is_default};
use crate::access::{Privileges, policy};
use crate::catalog::Relation;
use crate::catalog::descriptor::Table;
use crate::query::Runtime;
use crate::query::binder::unnested;
use crate::query::in_order::runs_before;
use crate::query::names::{fold, object_name};
use crate::query::permission::Mark;
use crate::query::planner::{AnalyzedQuery, Planner};
use crate::walk::Walk;
use datafusion::logical_expr::Expr as DfExpr;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{self, Expr, MergeAction, MergeClauseKind, SelectItem};
use std::collections::BTreeSet;
use txn::kv::LockMode;
use types::routine::Event;
use types::{Datum, Error, Result, Row, SqlType};

pub(super) struct Merge {
    pub query: AnalyzedQuery,
    /// The clause's number follows it.
    identity: RowIdentity,
    /// By clause; `None`: DO NOTHING.
    pub actions: Vec<Option<DmlPlan>>,
    /// By clause: it is one of NOT MATCHED BY SOURCE.
    lacks_source: Vec<bool>,
    /// How many parameters of the statement's own come before the query's columns.
    own: usize,
    /// The column of the query that takes the value of `merge_action()`.
    action_column: Option<usize>,
}

/// The relation beside the source, and its column, which is NULL for a row of the target that the source does not have.
const SOURCED: &str = "\u{1}sourced";

/// The query on its way.
struct Join<'a> {
    planner: &'a Planner<'a>,
    table: &'a Table,
    /// The statement names this, and not the table.
    view: Option<&'a MergedView<'a>>,
    /// Target and source as the statement names them.
    from: [ast::TableWithJoins; 2],
    /// The target's columns as the join has them.
    columns: Vec<(String, Expr)>,
    items: Vec<SelectItem>,
    declared: Vec<Option<SqlType>>,
}

fn hidden(at: usize) -> ast::Ident {
    quoted(&format!("{BASE} {at}"))
}

fn number(at: usize) -> Expr {
    Expr::value(ast::Value::Number(at.to_string(), false))
}

fn case(operand: Option<&Expr>, conditions: Vec<ast::CaseWhen>) -> Expr {
    Expr::Case {
        case_token: AttachedToken::empty(),
        end_token: AttachedToken::empty(),
        operand: operand.cloned().map(Box::new),
        conditions,
        else_result: None,
    }
}

/// `(SELECT value AS column) AS alias`.
fn one_row(value: &str, column: &str, alias: &str) -> Result<ast::TableFactor> {
    let text = format!(
        "SELECT FROM (SELECT {value} AS {}) AS {}",
        quoted(column),
        quoted(alias)
    );
    match *syntax::query(&text)?.body {
        ast::SetExpr::Select(mut select) => Ok(select.from.swap_remove(0).relation),
        _ => Err(Error::internal("a SELECT that is none")),
    }
}

pub(super) fn alone(relation: &ast::TableFactor) -> ast::TableWithJoins {
    ast::TableWithJoins {
        relation: relation.clone(),
        joins: Vec::new(),
    }
}

/// `None`: DO NOTHING.
fn event_of(clause: &ast::MergeClause) -> Option<Event> {
    match &clause.action {
        MergeAction::Update(update) if update.assignments.is_empty() => None,
        MergeAction::Update(_) => Some(Event::Update),
        MergeAction::Delete { .. } => Some(Event::Delete),
        MergeAction::Insert(_) => Some(Event::Insert),
    }
}

/// The condition of a clause, and the values that it sets.
fn expressions_of(clause: &ast::MergeClause) -> impl Iterator<Item = &Expr> {
    let assignments = match &clause.action {
        MergeAction::Update(update) => &update.assignments[..],
        _ => &[],
    };
    clause.predicate.iter().chain(assigned_values(assignments))
}

pub(super) fn plan(
    planner: &Planner<'_>,
    merge: &ast::Merge,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<DmlPlan> {
    let named = alone(&merge.table);
    let (name, alias) = change::target_relation(&named)?;
    let view = match named_relation(planner, name) {
        Some((Relation::View(view), _)) => {
            let events = Vec::from_iter(merge.clauses.iter().filter_map(event_of));
            Some(MergedView::of(planner, view, &events)?)
        }
        _ => None,
    };
    let below = view.as_ref().map(|it| (it.planner(), it.table()));
    // The actions name the view, and go through it themselves.
    let action_planner = planner;
    let (planner, stored) = match &below {
        Some((planner, table)) => (planner, change::target_relation(table)?.0),
        None => (planner, name),
    };
    let table = super::target_table(planner, stored, Event::Update)?;
    if table.foreign.is_some() {
        let message = format!("cannot execute MERGE on relation \"{}\"", table.name);
        return Err(Error::new(types::SqlState::FEATURE_NOT_SUPPORTED, message)
            .detail("This operation is not supported for foreign tables."));
    }
    if (table.rules.iter()).any(|it| it.enabled.holds(planner.settings.is_replica)) {
        return Err(has_rules(&table.name));
    }
    let (set, target) = PreparedSet::with_target(planner, &table, syntax::is_only(stored))?;
    let own = highest_parameter(merge)
        .min(usize::from(u16::MAX))
        .max(declared.len());
    declared.resize(own, None);
    let alias = alias
        .map(fold)
        .or_else(|| object_name(name).pop())
        .unwrap_or_default();
    let shown = match &view {
        Some(view) => view.item(&alias),
        None => target_item(planner.catalog, &table, &alias),
    };
    let from = [shown, alone(&merge.source)];
    let shared = repeated(merge, declared);
    declare_by(planner, &from, [&*merge.on], &shared, declared);
    let mut known = declared.clone();
    let values = merge.clauses.iter().flat_map(expressions_of);
    declare_by(planner, &from, values, &shared, &mut known);
    let mut join = Join {
        planner,
        table: &table,
        view: view.as_ref(),
        from,
        columns: Vec::new(),
        items: Vec::new(),
        declared: known,
    };
    let (from, identity) = join.relations(&target, merge, syntax::is_only(stored))?;
    let choice = join.choice(&merge.clauses)?;
    let changes = merge
        .clauses
        .iter()
        .enumerate()
        .map(|(at, clause)| join.change(name, clause, &choice, at));
    let changes = changes.collect::<Result<Vec<_>>>()?;
    if changes.iter().any(Option::is_none) {
        // DO NOTHING, too, tells whether there are rows.
        join.require_select(None)?;
    }
    let returned = join.returning(&target, merge.output.as_ref(), declared)?;
    let query = select(join.items, vec![from], None)?;
    // A parameter that is a whole value of a clause gets its type there.
    let mut used = BTreeSet::new();
    let _ = syntax::walk::expressions(&query, |part| {
        if let Expr::Value(_) = part {
            used.insert(highest_parameter(part));
        }
        std::ops::ControlFlow::<()>::Continue(())
    });
    let query = match super::change::writes_only_behind_query(planner, &target) {
        true => planner.whole_query(&query, declared)?,
        false => planner.query(&query, declared)?,
    };
    // Subqueries that run for each row only count as volatile so that they are not moved.
    let is_volatile = |part: &DfExpr| Ok(part.is_volatile_node() && !runs_before(part));
    if query
        .plan
        .expressions()
        .get(identity.columns().end)
        .is_some_and(|choice| choice.exists(is_volatile).unwrap_or(true))
    {
        return Err(Error::unsupported(
            "a volatile condition in a WHEN clause of MERGE",
        ));
    }
    let known = (0..own).map(|at| {
        declared[at].clone().or_else(|| {
            used.contains(&(at + 1))
                .then(|| query.parameter_types[at].clone())
        })
    });
    let mut types: Vec<_> = known
        .chain(
            query
                .columns
                .iter()
                .map(|column| Some(column.sql_type.clone())),
        )
        .collect();
    let actions = changes.iter().map(|change| {
        change
            .as_ref()
            .map(|change| super::plan_part(action_planner, change, &mut types))
            .transpose()
    });
    let mut actions = actions.collect::<Result<Vec<_>>>()?;
    // The join has read the row, so the policies for SELECT hold for what it becomes, too.
    for action in actions.iter_mut().flatten() {
        if action.command == "UPDATE"
            && let Some(guard) = &mut action.guard
        {
            *guard = Guard::new(planner, &table, policy::Command::Update, true)?;
        }
        if action.command == "INSERT"
            && returned.as_ref().is_some_and(|it| it.reads_target)
            && let Some(guard) = &mut action.guard
        {
            *guard = Guard::of_returned(planner, &table)?;
        }
        action.keeps_images = returned.is_some();
    }
    *declared = types[..own].to_vec();
    adopt(declared, &query.used_types);
    let tables = actions
        .iter()
        .flatten()
        .flat_map(|action| &action.tables)
        .chain(&query.tables)
        .copied()
        .collect();
    let work = Work::Merge(Box::new(Merge {
        query,
        identity,
        actions,
        lacks_source: (merge.clauses.iter())
            .map(|it| it.clause_kind == MergeClauseKind::NotMatchedBySource)
            .collect(),
        own,
        action_column: returned.as_ref().and_then(|it| it.action_column),
    }));
    DmlPlan::new(
        planner,
        "MERGE",
        declared.clone(),
        (set, target),
        work,
        returned.map(|it| it.returning),
        tables,
    )
}

impl Join<'_> {
    /// Checks that a column of the target may be read; `None`: any.
    fn require_select(&self, position: Option<usize>) -> Result<()> {
        if let Some(view) = self.view {
            return view.require_select(position);
        }
        let rights = self.planner.rights();
        rights.require_columns(self.table.object(), Privileges::SELECT, position.as_slice())
    }

    /// An expression that may name the target, as the join has it. For a row without a match in the source, it may name nothing else.
    fn over_both(&self, expr: &Expr, kind: MergeClauseKind) -> Result<Expr> {
        let from = match kind {
            MergeClauseKind::NotMatchedBySource => &self.from[..1],
            _ => &self.from[..],
        };
        let mut expr = expr.clone();
        for position in columns::replace(
            self.planner,
            &mut expr,
            from,
            &self.columns,
            &[],
            &self.declared,
        )? {
            self.require_select(Some(position))?;
        }
        Ok(expr)
    }

    /// `source LEFT JOIN (SELECT identity, columns FROM target)`; with WHEN NOT MATCHED BY SOURCE a full join, or a right one.
    fn relations(
        &mut self,
        target: &super::Prepared,
        merge: &ast::Merge,
        only: bool,
    ) -> Result<(ast::TableWithJoins, RowIdentity)> {
        let mut stored = target_item(self.planner.catalog, self.table, BASE);
        Mark::Policies(policy::Command::Select).put_on(&mut stored.relation);
        if only {
            Mark::Only.put_on(&mut stored.relation);
        }
        let mut items = Vec::new();
        let identity = RowIdentity::show(&target.codec, BASE, &mut stored.relation, &mut items);
        self.items.extend(
            identity
                .columns()
                .map(|at| SelectItem::UnnamedExpr(Expr::Identifier(hidden(at)))),
        );
        let shown = match self.view {
            Some(view) => view.columns().to_vec(),
            None => base_columns(self.table),
        };
        for (name, value) in shown {
            self.columns
                .push((name, Expr::Identifier(hidden(items.len()))));
            items.push(SelectItem::UnnamedExpr(value));
        }
        let columns = (0..items.len())
            .map(|at| ast::TableAliasColumnDef {
                name: hidden(at),
                data_type: None,
            })
            .collect();
        let alias = Some(ast::TableAlias {
            explicit: true,
            name: quoted(BASE),
            columns,
            at: None,
        });
        let relation = ast::TableFactor::Derived {
            lateral: false,
            subquery: Box::new(match self.view {
                Some(view) => view.rows(items, stored)?,
                None => select(items, vec![stored], None)?,
            }),
            alias,
            sample: None,
        };
        let on = ast::JoinConstraint::On(self.over_both(&merge.on, MergeClauseKind::Matched)?);
        let has = |kind| merge.clauses.iter().any(|it| it.clause_kind == kind);
        let join = |relation, join_operator| ast::Join {
            relation,
            global: false,
            join_operator,
        };
        let mut from = self.from[1].clone();
        if !has(MergeClauseKind::NotMatchedBySource) {
            from.joins.push(join(relation, ast::JoinOperator::Left(on)));
            return Ok((from, identity));
        }
        let always = ast::JoinOperator::CrossJoin(ast::JoinConstraint::None);
        let outer = match has(MergeClauseKind::NotMatched) {
            true => ast::JoinOperator::FullOuter(on),
            false => ast::JoinOperator::Right(on),
        };
        let sourced = one_row("true", SOURCED, SOURCED)?;
        from.joins
            .extend([join(sourced, always), join(relation, outer)]);
        Ok((from, identity))
    }

    /// The number of the first clause that applies to a row.
    fn choice(&mut self, clauses: &[ast::MergeClause]) -> Result<Expr> {
        let mut branches = Vec::new();
        let mut kinds = clauses.iter().map(|it| it.clause_kind);
        let is_outer = kinds.any(|kind| kind == MergeClauseKind::NotMatchedBySource);
        for (at, clause) in clauses.iter().enumerate() {
            let key = Box::new(Expr::Identifier(hidden(0)));
            let sourced = Box::new(Expr::Identifier(quoted(SOURCED)));
            let kind = clause.clause_kind;
            let mut condition = match kind {
                MergeClauseKind::Matched if is_outer => Expr::BinaryOp {
                    left: Box::new(Expr::IsNotNull(key)),
                    op: ast::BinaryOperator::And,
                    right: Box::new(Expr::IsNotNull(sourced)),
                },
                MergeClauseKind::Matched => Expr::IsNotNull(key),
                MergeClauseKind::NotMatchedBySource => Expr::IsNull(sourced),
                _ => Expr::IsNull(key),
            };
            let own = match &clause.predicate {
                Some(own) if kind != MergeClauseKind::NotMatched => {
                    Some(self.over_both(own, kind)?)
                }
                own => own.clone(),
            };
            if let Some(own) = own {
                // As a result of CASE, a lone NULL, string or parameter would be a text.
                let test = ast::CaseWhen {
                    condition: own,
                    result: Expr::value(ast::Value::Boolean(true)),
                };
                let result = match unnested(&test.condition) {
                    Expr::Value(_) => case(None, vec![test]),
                    _ => test.condition,
                };
                condition = case(None, vec![ast::CaseWhen { condition, result }]);
            }
            branches.push(ast::CaseWhen {
                condition,
                result: number(at),
            });
        }
        let choice = case(None, branches);
        self.items.push(SelectItem::UnnamedExpr(choice.clone()));
        Ok(choice)
    }

    /// The change of one row that the clause with the number `at` asks for.
    fn change(
        &mut self,
        name: &ast::ObjectName,
        clause: &ast::MergeClause,
        choice: &Expr,
        at: usize,
    ) -> Result<Option<ast::Statement>> {
        let action = &clause.action;
        let row = quoted(MERGED_ROW);
        let text = match event_of(clause) {
            None => return Ok(None),
            Some(Event::Update) => format!("UPDATE {name} SET a = 1 WHERE CURRENT OF {row}"),
            Some(Event::Insert) => format!("INSERT INTO {name} DEFAULT VALUES"),
            Some(_) => format!("DELETE FROM {name} WHERE CURRENT OF {row}"),
        };
        let syntax::Statement::Change(mut change) = syntax::Statement::parse(&text)? else {
            return Err(Error::internal("a change that is none"));
        };
        let mut pass = |value: &mut Expr| -> Result<()> {
            // A constant or parameter takes its column's type, also in parentheses.
            if matches!(unnested(value), Expr::Value(_)) {
                *value = unnested(value).clone();
            } else if !is_default(value) {
                let result = match action {
                    MergeAction::Insert(_) => value.clone(),
                    _ => self.over_both(value, clause.clause_kind)?,
                };
                self.items.push(SelectItem::UnnamedExpr(case(
                    Some(choice),
                    vec![ast::CaseWhen {
                        condition: number(at),
                        result,
                    }],
                )));
                *value = Expr::value(ast::Value::Placeholder(format!(
                    "${}",
                    self.declared.len() + self.items.len()
                )));
            }
            Ok(())
        };
        match (&mut *change, action.clone()) {
            (ast::Statement::Update(update), MergeAction::Update(given)) => {
                update.assignments = given.assignments;
                for assignment in &mut update.assignments {
                    change::each_value(assignment, &mut pass)?;
                }
            }
            (
                ast::Statement::Insert(insert),
                MergeAction::Insert(ast::MergeInsertExpr {
                    columns,
                    kind: ast::MergeInsertKind::Values(mut values),
                    ..
                }),
            ) => {
                values
                    .rows
                    .iter_mut()
                    .flat_map(|row| &mut row.content)
                    .try_for_each(pass)?;
                insert.columns = columns;
                *insert.source.insert(syntax::query("SELECT")?).body = ast::SetExpr::Values(values);
            }
            _ => {}
        }
        Ok(Some(*change))
    }
}

impl Merge {
    fn clause(&self, row: &Row) -> Option<usize> {
        match row[self.identity.columns().end] {
            Datum::Int4(at) => Some(at as usize),
            _ => None,
        }
    }

    fn action(&self, row: &Row) -> Option<&DmlPlan> {
        self.actions[self.clause(row)?].as_ref()
    }

    pub async fn run<'a>(
        &'a self,
        plan: &DmlPlan,
        writer: &mut Writer<'a>,
        runtime: &'a Runtime,
        params: &[Datum],
    ) -> Result<DmlResult> {
        let search = JoinSearch {
            query: &self.query,
            identity: &self.identity,
            mode: LockMode::NoKeyUpdate,
            has_action: Some(&|row| self.action(row).is_some()),
            is_from_source: Some(&|row| self.clause(row).is_some_and(|at| !self.lacks_source[at])),
        };
        let mut pages = search.run(plan, writer, runtime, params).await?;
        let mut result = DmlResult::default();
        let (mut page, mut taken) = (Vec::new().into_iter(), 0usize);
        loop {
            if page.len() == 0 {
                page = pages.pop_page()?.into_iter();
                taken = 0;
            }
            if taken.is_multiple_of(ROWS_AHEAD)
                && page.len() > 1
                && writer.should_look_ahead(&plan.target)
            {
                Box::pin(self.lock_ahead(&plan.target, writer, page.as_slice(), params)).await?;
            }
            let Some((key, mut row)) = page.next() else {
                break;
            };
            taken += 1;
            writer.ctx.pace().await?;
            let Some(action) = self.action(&row) else {
                continue;
            };
            // Another part of the statement may have changed it.
            if let (Some(parts), Some(key)) = (&writer.ctx.parts, &key)
                && !parts.write(key, writer.txn)?
            {
                return Err(second_time());
            }
            if let Some(key) = key.as_ref().filter(|_| action.command == "UPDATE") {
                writer.require_as_found(key)?;
            }
            if let Some(column) = self.action_column {
                row[column] = Datum::Text(action.command.into());
            }
            if let (Some(guard), Some(key)) = (&action.guard, &key)
                && let Some(stored) = writer.txn.get(key).await?
            {
                let stored = action.target.stored_row(key, &stored)?;
                let _loan = writer.ctx.lend(writer.txn);
                guard
                    .stored
                    .require(
                        &action.target,
                        &stored,
                        policy::Rows::Stored,
                        writer.ctx,
                        runtime,
                    )
                    .await?;
            }
            let all: Vec<Datum> = params
                .iter()
                .take(self.own)
                .cloned()
                .chain(row)
                .chain(key.map(Datum::Bytea))
                .collect();
            writer.guard = action.guard.as_ref().map(|guard| (guard, runtime));
            let mut done = match &action.work {
                Work::Insert(insert) => insert.run(action, writer, runtime, &all).await?,
                Work::Change(change) => change.run(action, writer, runtime, &all).await?,
                Work::Merge(_) => return Err(Error::internal("a MERGE as the action of another")),
            };
            action
                .check_views(&mut done, writer.txn, writer.ctx, runtime)
                .await?;
            let Some([old, new]) = &done.merged else {
                result.affected += done.affected;
                continue;
            };
            let (old, new) = (old.as_deref(), new.as_deref());
            let found = &all[self.own.min(params.len())..];
            plan.give(&mut result, Changed { old, new }, found, params, writer)
                .await?;
        }
        Ok(result)
    }
}
