//! CREATE, ALTER, COMMENT ON and DROP RULE; ENABLE and DISABLE RULE.
//!
//! A rule keeps its condition and its actions as text, as a view keeps its query. `upkeep` sees to it that they stay valid.

pub(super) mod columns;
mod upkeep;

pub(super) use upkeep::follow;

use super::attached::{self, position};
use super::context::wrong_kind;
use super::names::{ident, object_name};
use super::view::{bind_relations, quoted_ident};
use super::{DdlContext, cleanup, definition_types, rows};
use crate::catalog::Relation;
use crate::catalog::descriptor::*;
use crate::catalog::routines::Enabled;
use crate::catalog::rules::Rule;
use crate::pg_catalog::relations::schema_name;
use crate::routines::PlannedCalls;
use parking_lot::Mutex;
use sqlparser::ast::{self, VisitMut};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::Amendment;
use syntax::rule::{CreateRule, RuleChange, RuleStatement};
use types::{Error, Result, SqlState};

/// The rule that is a view's query.
const RETURN: &str = "_RETURN";

pub(super) async fn execute(
    d: &mut DdlContext<'_>,
    statement: &RuleStatement,
) -> Result<&'static str> {
    let may_miss = statement.change == RuleChange::Amend(Amendment::Drop { if_exists: true });
    match change(d, statement).await {
        Err(error) if may_miss => attached::skip_missing::<Rule>(d, error),
        done => done,
    }
}

/// ENABLE \[REPLICA | ALWAYS\] RULE and DISABLE RULE.
pub(super) fn switch(
    d: &mut DdlContext<'_>,
    table: &Table,
    name: &ast::Ident,
    enabled: Enabled,
) -> Result<()> {
    let mut changed = table.clone();
    changed.rules[position(&table.rules, &table.name, &ident(name))?].enabled = enabled;
    d.put_table(changed).map(drop)
}

async fn change(d: &mut DdlContext<'_>, statement: &RuleStatement) -> Result<&'static str> {
    let ((schema, relation), name) = (object_name(d, &statement.relation)?, ident(&statement.name));
    let found = d.require(schema.as_deref(), &relation)?;
    if !matches!(found.kind(), "table" | "view") {
        return Err(wrong_kind(&relation, "a table or view"));
    }
    let oid = d.owned(found.oid())?;
    let mut table = attached::lock(d, oid).await?;
    let place = position(&table.rules, &table.name, &name);
    let is_view = matches!(found, Relation::View(_));
    let tag = match &statement.change {
        RuleChange::Select {
            or_replace: false, ..
        } if is_view => {
            let message = format!("\"{relation}\" is already a view");
            return Err(Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                message,
            ));
        }
        RuleChange::Select { query, .. } if name == RETURN => {
            return define_view(d, table, query).await.map(|()| "CREATE RULE");
        }
        RuleChange::Select { .. } => {
            return Err(invalid(format!(
                "view rule for \"{relation}\" must be named \"{RETURN}\""
            )));
        }
        RuleChange::Create(create) => {
            let mut rule = define(d, &table, name, create).await?;
            if let Some(place) = place.ok().filter(|_| create.or_replace) {
                let old = table.rules.remove(place);
                (rule.oid, rule.comment, rule.enabled) = (old.oid, old.comment, old.enabled);
            }
            table.rules.push(rule);
            "CREATE RULE"
        }
        RuleChange::Amend(Amendment::Comment(comment)) if is_view && name == RETURN => {
            let mut view = View::clone(&*d.lock_view(oid).await?);
            view.rule_comment = comment.clone().filter(|it| !it.is_empty());
            return d.put(Descriptor::View(view)).map(|()| "COMMENT");
        }
        RuleChange::Amend(Amendment::Drop { .. }) if is_view && name == RETURN => {
            let message = format!(
                "cannot drop rule {RETURN} on view {relation} because view {relation} requires it"
            );
            return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        RuleChange::Amend(amendment) => attached::amend(&mut table.rules, place?, amendment),
    };
    attached::sort(&mut table.rules, &table.name)?;
    check_together(&table)?;
    attached::put(d, table).map(|()| tag)
}

fn check_together(table: &Table) -> Result<()> {
    if table.rules.iter().any(|it| it.name == RETURN) {
        return Err(invalid(format!(
            "non-view rule for \"{}\" must not be named \"{RETURN}\"",
            table.name
        )));
    }
    let mut returning = BTreeSet::new();
    for rule in table.rules.iter().filter(|it| it.replaces()) {
        for text in &rule.body {
            let items = match syntax::rule::action(text)? {
                ast::Statement::Insert(it) => it.returning,
                ast::Statement::Update(it) => it.returning,
                ast::Statement::Delete(it) => it.returning,
                _ => None,
            };
            if items.is_some() && !returning.insert(rule.event) {
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cannot have multiple RETURNING lists in the rules for one event",
                ));
            }
        }
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

async fn define(
    d: &mut DdlContext<'_>,
    table: &Table,
    name: String,
    create: &CreateRule,
) -> Result<Rule> {
    let notifies = |it: &ast::Statement| matches!(it, ast::Statement::NOTIFY { .. });
    if create.when.is_some() && create.actions.iter().any(notifies) {
        return Err(invalid(
            "rules with WHERE conditions can only have SELECT, INSERT, UPDATE, or DELETE actions",
        ));
    }
    let (oid, table) = (d.ids.object_id().await?, Arc::new(table.clone()));
    let checked = |qualifies: bool| -> Result<Rule> {
        let mut named = BTreeSet::new();
        let when = create
            .when
            .as_ref()
            .map(|it| kept(d, it, qualifies, &mut named))
            .transpose()?;
        let body = create
            .actions
            .iter()
            .map(|it| kept(d, it, qualifies, &mut named));
        let body = body.collect::<Result<_>>()?;
        let rule = Rule {
            oid,
            name: name.clone(),
            event: create.event,
            is_instead: create.is_instead,
            when,
            body,
            depends_on: named.into_iter().collect(),
            enabled: Enabled::Origin,
            comment: None,
        };
        with_calls_bound(d, &table, rule)
    };
    // The name of a user's function may also be that of a built-in one, which the call means.
    let rule = checked(true).or_else(|_| checked(false))?;
    if create
        .actions
        .iter()
        .any(|it| matches!(it, ast::Statement::Query(_)))
    {
        d.notice(format!(
            "the rows of a query in rule \"{name}\" are not sent to clients"
        ));
    }
    for oid in &rule.depends_on {
        d.refresh(*oid, txn::kv::LockMode::Share).await?;
    }
    Ok(rule)
}

/// Checks a rule, and gives users' functions and operators in it their ids, as a view has them.
fn with_calls_bound(d: &DdlContext<'_>, table: &Arc<Table>, mut rule: Rule) -> Result<Rule> {
    let found = Mutex::new(PlannedCalls::default());
    let mut planner = d.analyser.planner_for(d.catalog)?;
    planner.surrounding.calls = Some(&found);
    crate::dml::rules::check(&planner, table, &rule)?;
    let (calls, event) = (std::mem::take(&mut *found.lock()), rule.event);
    calls.must_be_bound()?;
    let is_planned_as = |written: &ast::Expr, planned: &ast::Expr| {
        crate::dml::rules::is_checked_as(&planner, table, event, (written, planned))
    };
    if let Some(text) = &mut rule.when {
        let mut condition = syntax::expression(text)?;
        calls.bind(&mut condition, &is_planned_as)?;
        *text = condition.to_string();
    }
    for text in &mut rule.body {
        let mut action = syntax::rule::action(text)?;
        calls.bind(&mut action, &is_planned_as)?;
        *text = action.to_string();
    }
    Ok(rule)
}

/// The text to keep of a condition or an action, whose relations are added to `named`. If it `qualifies`, users' functions get
/// their schemas as relations do: an action whose target cannot be written yet is not planned, so its calls get no ids.
fn kept<T: VisitMut + Clone + ToString>(
    d: &DdlContext<'_>,
    tree: &T,
    qualifies: bool,
    named: &mut BTreeSet<ObjectId>,
) -> Result<String> {
    let (mut tree, relations) = bind_relations(d, tree)?;
    named.extend(relations);
    definition_types::bind_expression(d, &mut tree);
    let path = &d.statement.settings.search_path;
    let _ = syntax::walk::expressions_mut(&mut tree, |expr| {
        if let ast::Expr::Function(call) = expr
            && let [name] = &crate::query::names::object_name(&call.name)[..]
            && let Some(found) = d
                .catalog
                .resolve_routines(d.database, path, None, name)
                .first()
            && qualifies
        {
            call.name = vec![
                quoted_ident(&schema_name(d.catalog, found.schema)),
                quoted_ident(name),
            ]
            .into();
        }
        ControlFlow::<()>::Continue(())
    });
    Ok(tree.to_string())
}

/// `"_RETURN"` gives a view another query. Dumps of releases before 10 have an empty table in the view's place until then.
async fn define_view(d: &mut DdlContext<'_>, table: Table, query: &ast::Query) -> Result<()> {
    if let Some(stored) = d.catalog.table(table.oid).cloned() {
        let has_parts = table.primary_key.is_some()
            || !(table.indexes.is_empty()
                && table.triggers.is_empty()
                && table.foreign_keys.is_empty());
        let has_relatives =
            table.spans_tables() || table.partition.is_some() || table.inheritance.has_relatives();
        if has_parts
            || has_relatives
            || table.row_security.enabled
            || !rows::is_empty(d, &stored).await?
        {
            let message = format!("relation \"{}\" cannot have ON SELECT rules", table.name);
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message).detail(
                "Only an empty table without indexes, triggers and relatives can become a view.",
            ));
        }
        cleanup::mark(d.txn, table.data_id)?;
        d.remove(table.oid)?;
        let columns = || table.live_columns().map(|(_, column)| column);
        let comments = columns()
            .enumerate()
            .filter_map(|(at, it)| Some((at, it.comment.clone()?)));
        d.put(Descriptor::View(View {
            oid: table.oid,
            database: table.database,
            schema: table.schema,
            name: table.name.clone(),
            owner: table.owner,
            grants: table.grants.clone(),
            version: table.version + 1,
            columns: columns()
                .map(|it| (it.name.clone(), it.sql_type.clone()))
                .collect(),
            domains: Default::default(),
            defaults: Default::default(),
            origins: Default::default(),
            query: "SELECT".into(),
            depends_on: Vec::new(),
            grouped_by_keys: Vec::new(),
            used_columns: Vec::new(),
            known_columns: Vec::new(),
            triggers: Vec::new(),
            rules: table.rules.clone(),
            comment: table.comment.clone(),
            rule_comment: None,
            column_comments: comments.collect(),
            options: Vec::new(),
        }))?;
    }
    let options = d.lock_view(table.oid).await?.options.clone();
    let (schema, name) = (
        quoted_ident(&schema_name(d.catalog, table.schema)),
        quoted_ident(&table.name),
    );
    let text = format!("CREATE OR REPLACE VIEW {schema}.{name} AS SELECT");
    let syntax::Statement::Define(mut statement) = syntax::Statement::parse(&text)? else {
        return Err(Error::internal("CREATE VIEW has become another statement"));
    };
    if let ast::Statement::CreateView(create) = &mut *statement {
        *create.query = query.clone();
        definition_types::bind_expression(d, &mut create.query);
        Box::pin(super::view::create_view(d, create)).await?;
    }
    let view = View::clone(&*d.lock_view(table.oid).await?);
    d.put(Descriptor::View(View { options, ..view }))
}
