//! Statements on relations with rules (manual, section 39.4; decision 40).
//!
//! A statement becomes a list of statements, as in PostgreSQL. Each action of a rule is joined with the rows that the statement is
//! about (`source`, `action`), and planned like any change, so that the rules of its own target apply in turn. Unless a rule
//! replaces it, the statement itself is in the list too, less the rows that conditional INSTEAD rules take: first if it is an
//! INSERT, else last. Each in the list sees what those before it have written (`running`).
//!
//! The statement as written is always planned: that checks it, and gives its parameters their types and its RETURNING.
//! Relations that a rule names are used with the rights of the owner of the rule's relation.

mod action;
mod running;
mod source;

pub(super) use running::Rewritten;

use super::updatable::{named_target, not_updatable};
use super::{DmlPlan, plan_as_written, plan_part};
use crate::catalog::Relation;
use crate::catalog::descriptor::Table;
use crate::catalog::rules::Rule;
use crate::catalog::xmin::XMIN;
use crate::query::planner::Planner;
use crate::query::returned::Surrounding;
use crate::query::system_columns::names_column;
use running::{Step, Work};
use source::Source;
use sqlparser::ast;
use std::sync::Arc;
use types::routine::Event;
use types::{Error, Result, SqlState, SqlType};

/// Rules whose actions meet rules again. Each level nests the query of the one before.
const MAX_LEVELS: usize = 16;

/// `None`: the statement's target has no rule for it.
pub(super) fn plan(
    planner: &Planner<'_>,
    statement: &ast::Statement,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<Option<DmlPlan>> {
    if planner.surrounding.is_applied {
        return Ok(None);
    }
    let is_replica = planner.settings.is_replica;
    let (table, alias, event) = match named_target(planner, statement) {
        Some((Relation::Table(table), alias, event)) if !table.rules.is_empty() => {
            (table, alias, event)
        }
        Some((Relation::View(view), alias, event)) if !view.rules.is_empty() => {
            let is_conditional = view
                .rules
                .iter()
                .any(|it| it.is_for(event, is_replica) && it.is_instead);
            if is_conditional && !view.carries_out(event, is_replica) {
                return Err(not_updatable(
                    &view,
                    event,
                    "with conditional DO INSTEAD rules",
                ));
            }
            (Arc::new(view.as_target()), alias, event)
        }
        _ => return Ok(None),
    };
    refuse_on_conflict(&table, statement, is_replica)?;
    if !table.rules.iter().any(|it| it.is_for(event, is_replica)) {
        return Ok(None);
    }
    rewrite(planner, statement, &table, &alias, event, declared).map(Some)
}

/// An error if the actions of a rule cannot be planned. Rules of their targets do not count, and may be yet to come.
pub(crate) fn check(planner: &Planner<'_>, table: &Arc<Table>, rule: &Rule) -> Result<()> {
    let (source, declared) = (
        Source::of_all_rows(planner, table, rule.event),
        &mut Vec::new(),
    );
    planner.query(&action::condition_alone(&source, rule)?, declared)?;
    for text in &rule.body {
        let action = match syntax::rule::action(text)? {
            ast::Statement::NOTIFY { .. } => continue,
            ast::Statement::Query(query) => {
                match planner.query(&action::joined_query(&source, rule, *query)?, declared) {
                    Err(error) if error.state == SqlState::INSUFFICIENT_PRIVILEGE => {}
                    planned => declared.extend(planned?.parameter_types.iter().cloned().map(Some)),
                }
                continue;
            }
            change => action::joined(&source, rule, change, true)?,
        };
        let for_later = [
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            SqlState::INSUFFICIENT_PRIVILEGE,
        ];
        let planner = &planner.showing_xmin(names_column(&action, XMIN));
        match plan_as_written(planner, &action, declared) {
            Err(error) if for_later.contains(&error.state) => {}
            plan => must_return_rows_of(table, &plan?)?,
        }
    }
    match declared.len() {
        0 => Ok(()),
        count => Err(Error::new(
            SqlState(*b"42P02"),
            format!("there is no parameter ${count}"),
        )),
    }
}

/// Whether [`check`] shows a part of a rule to the planner as `planned`.
pub(crate) fn is_checked_as(
    planner: &Planner<'_>,
    table: &Arc<Table>,
    event: Event,
    (written, planned): (&ast::Expr, &ast::Expr),
) -> bool {
    action::becomes(
        &Source::of_all_rows(planner, table, event),
        written,
        planned,
    )
}

fn rewrite(
    planner: &Planner<'_>,
    statement: &ast::Statement,
    table: &Arc<Table>,
    alias: &str,
    event: Event,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<DmlPlan> {
    let levels = [planner.surrounding.rules, &[(table.oid, event)][..]].concat();
    if planner.surrounding.rules.contains(&(table.oid, event)) || levels.len() > MAX_LEVELS {
        let message = format!(
            "infinite recursion detected in rules for relation \"{}\"",
            table.name
        );
        return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    let is_replica = planner.settings.is_replica;
    let rules = Vec::from_iter(table.rules.iter().filter(|it| it.is_for(event, is_replica)));
    let mut plan = plan_as_written(planner, statement, declared)?;
    let source = Source::of(planner, table, alias, statement, &plan, declared)?;
    let of_actions = Planner {
        surrounding: Surrounding {
            through_view: None,
            rule_owner: Some(table.owner),
            rules: &levels,
            ..planner.surrounding
        },
        ..*planner
    };
    let mut steps = Vec::new();
    for rule in &rules {
        for text in &rule.body {
            crate::cancel::check()?;
            steps.push(plan_action(
                &of_actions,
                &source,
                rule,
                text,
                &plan,
                declared,
            )?);
        }
    }
    let instead = Vec::from_iter(rules.iter().copied().filter(|it| it.is_instead));
    if !instead.is_empty() {
        must_have_returning(&source, statement, &plan, &steps)?;
    }
    if !instead.iter().any(|it| it.replaces()) {
        if !instead.is_empty() {
            let rest = action::rest_of(&source, statement, &instead)?;
            plan = plan_as_written(planner, &rest, declared)?;
        }
        steps.iter_mut().for_each(|step| step.counts = false);
        // Through a view it may have met the rules of a table.
        let own = plan
            .rules
            .take()
            .map_or_else(|| vec![Step::ORIGINAL], |it| it.steps);
        let at = if event == Event::Insert {
            0
        } else {
            steps.len()
        };
        steps.splice(at..at, own);
    }
    if steps.len() > 1 && planner.surrounding.with.is_some() {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "WITH cannot be used in a query that is rewritten by rules into multiple queries",
        ));
    }
    plan.parameter_types = declared.iter().cloned().map(super::known_or_text).collect();
    Ok(Rewritten::around(plan, steps))
}

/// `original`: the plan of the statement as written.
fn plan_action(
    planner: &Planner<'_>,
    source: &Source<'_>,
    rule: &Rule,
    text: &str,
    original: &DmlPlan,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<Step> {
    let action = match syntax::rule::action(text)? {
        ast::Statement::NOTIFY { channel, payload } => {
            let [channel, payload] =
                [channel.value, payload.unwrap_or_default()].map(syntax::string_constant);
            let query = syntax::query(&format!(
                "SELECT pg_catalog.pg_notify({channel}, {payload})"
            ))?;
            return Ok(Step::query("Notify", planner.query(&query, &[])?));
        }
        ast::Statement::Query(query) => {
            let query = action::joined_query(source, rule, *query)?;
            return Ok(Step::query("Result", planner.query(&query, declared)?));
        }
        change => action::joined(source, rule, change, original.returning.is_some())?,
    };
    let plan = plan_part(planner, &action, declared)?;
    must_return_rows_of(&source.table, &plan)?;
    Ok(Step {
        counts: rule.is_instead && plan.command == original.command,
        returns: plan.returning.is_some(),
        work: Work::Change(Box::new(plan)),
    })
}

/// The RETURNING of an action stands for a row of the rule's relation.
fn must_return_rows_of(table: &Table, action: &DmlPlan) -> Result<()> {
    let Some(returned) = &action.returning else {
        return Ok(());
    };
    let mut pairs = returned.iter().zip(table.shown_columns()).zip(1..);
    let differs = pairs.find(|((own, (_, column)), _)| !own.sql_type.same_base(&column.sql_type));
    let message = match (differs, returned.len().cmp(&table.shown_columns().count())) {
        (Some(((_, (_, column)), number)), _) => {
            format!(
                "RETURNING list's entry {number} has different type from column \"{}\"",
                column.name
            )
        }
        (_, std::cmp::Ordering::Less) => "RETURNING list has too few entries".into(),
        (_, std::cmp::Ordering::Greater) => "RETURNING list has too many entries".into(),
        _ => return Ok(()),
    };
    Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message))
}

/// Where there are INSTEAD rules, what a statement returns comes from one of them.
fn must_have_returning(
    source: &Source<'_>,
    statement: &ast::Statement,
    original: &DmlPlan,
    steps: &[Step],
) -> Result<()> {
    let (Some(returned), command) = (&original.returned, original.command) else {
        return Ok(());
    };
    if !steps.iter().any(|it| it.returns) {
        let message = format!(
            "cannot perform {command} RETURNING on relation \"{}\"",
            source.table.name
        );
        return Err(
            Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).hint(format!(
                "You need an unconditional ON {command} DO INSTEAD rule with a RETURNING clause."
            )),
        );
    }
    let items = match statement {
        ast::Statement::Insert(it) => &it.returning,
        ast::Statement::Update(it) => &it.returning,
        ast::Statement::Delete(it) => &it.returning,
        _ => &None,
    };
    let names_xmin =
        names_column(items, XMIN) && source.table.shown_columns().all(|(_, it)| it.name != XMIN);
    match returned.has_images() || source.is_joined() || names_xmin {
        true => Err(Error::unsupported(
            "RETURNING with OLD, NEW, system columns or other tables in a statement that a rule replaces",
        )),
        false => Ok(()),
    }
}

fn refuse_on_conflict(table: &Table, statement: &ast::Statement, is_replica: bool) -> Result<()> {
    let is_in_the_way = |it: &Rule| {
        it.is_for(Event::Update, is_replica)
            || it.is_for(Event::Insert, is_replica) && !it.body.is_empty()
    };
    match statement {
        ast::Statement::Insert(insert)
            if insert.on.is_some() && table.rules.iter().any(is_in_the_way) =>
        {
            Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "INSERT with ON CONFLICT clause cannot be used with table that has INSERT or UPDATE rules",
            ))
        }
        _ => Ok(()),
    }
}
