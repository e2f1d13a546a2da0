//! The order in which the items of a FROM clause are joined, where a function among them has effects.
//!
//! A function is called for each row of all that stands before it. In `FROM batches b, unnest(b.ids) u, send(b.ids) s` that would be
//! once for each element, and programs count on once for each batch. So it is bound before the functions that it does not name.
//! The same holds for functions that follow each other with CROSS JOIN.
//! It is still called only for rows for which those functions have rows.
//! It never passes a table, a subquery or a condition, which may remove rows.

use super::binder::Binder;
use super::errors::from_datafusion;
use super::expressions::Site;
use super::from::{enclosed, is_lateral};
use super::from_lateral::for_other_parts;
use super::names::fold;
use super::scope::Scope;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use sqlparser::ast::{self, JoinConstraint, JoinOperator};
use std::ops::ControlFlow;
use types::Result;

/// An item of FROM with what it is joined with so far, and their names.
type Joined = (LogicalPlan, Scope<'static>);

impl Binder<'_> {
    /// `before` is as for [`Binder::join`].
    pub(super) fn joins(
        &mut self,
        mut left: Joined,
        before: &Scope<'static>,
        joins: &[ast::Join],
        parent: Option<&Scope<'_>>,
    ) -> Result<Joined> {
        for run in joins.chunk_by(|a, b| is_joined_call(a) && !filters(a) && is_joined_call(b)) {
            left = match run {
                [one] => self.join(left, before, one, parent)?,
                calls => self.joined_calls(left, before, calls, parent)?,
            };
        }
        // A join has no system columns, so `xmin` alone may be a variable.
        if !joins.iter().all(computes_assignments) {
            let is_xmin = |it: &super::scope::Visible| {
                it.hidden && it.attribute == crate::catalog::xmin::XMIN_ATTRIBUTE
            };
            left.1.visible.retain(|it| !is_xmin(it));
        }
        Ok(left)
    }

    fn joined_calls(
        &mut self,
        left: Joined,
        before: &Scope<'static>,
        calls: &[ast::Join],
        parent: Option<&Scope<'_>>,
    ) -> Result<Joined> {
        let (mut written, mut scopes, mut acts) = (left.clone(), Vec::new(), Vec::new());
        for call in calls {
            let known = written.1.clone();
            let had_effects = std::mem::take(&mut self.has_effects);
            let joined = self.join(written, before, call, parent);
            acts.push(self.has_effects);
            self.has_effects |= had_effects;
            written = joined?;
            scopes.push(added_to(&known, &written.1));
        }
        let items = Vec::from_iter(calls.iter().map(|call| alone(&call.relation)));
        let order = with_calls_first(&items, &scopes, &acts, true);
        if order.is_sorted() {
            return Ok(written);
        }
        self.calls_in_order(left, before, calls, &order, parent)
    }

    /// Each condition sees the names that it sees as written, and is tested as soon as they are all there.
    fn calls_in_order(
        &mut self,
        mut joined: Joined,
        before: &Scope<'static>,
        calls: &[ast::Join],
        order: &[usize],
        parent: Option<&Scope<'_>>,
    ) -> Result<Joined> {
        let (mut names, mut scopes, mut tested) = (joined.1.clone(), vec![None; calls.len()], 0);
        for (number, at) in order.iter().enumerate() {
            let known = joined.1.clone();
            let mut seen = before.clone();
            seen.append(known.clone())?;
            let passed = passed_by(order, number).map(|it| &calls[it].relation);
            joined.0 = self.having_rows_of(joined.0, passed, &enclosed(seen, parent))?;
            let call = ast::Join {
                join_operator: JoinOperator::CrossJoin(JoinConstraint::None),
                ..calls[*at].clone()
            };
            joined = self.join(joined, before, &call, parent)?;
            scopes[*at] = Some(added_to(&known, &joined.1));
            while let Some(own) = scopes.get_mut(tested).and_then(Option::take) {
                names.append(own)?;
                if let Some(JoinConstraint::On(on)) = inner_constraint(&calls[tested]) {
                    let scope = enclosed(names.clone(), for_other_parts(parent));
                    joined.0 = self.kept_by(joined.0, on, &scope)?;
                }
                tested += 1;
            }
        }
        Ok((joined.0, names))
    }

    /// The rows of a plan for which all those functions have rows.
    pub(super) fn having_rows_of<'a>(
        &mut self,
        plan: LogicalPlan,
        functions: impl Iterator<Item = &'a ast::TableFactor>,
        scope: &Scope<'_>,
    ) -> Result<LogicalPlan> {
        let from = Vec::from_iter(functions.map(alone));
        if from.is_empty() {
            return Ok(plan);
        }
        let mut exists = syntax::expression("EXISTS (SELECT 1)")?;
        if let ast::Expr::Exists { subquery, .. } = &mut exists
            && let ast::SetExpr::Select(select) = &mut *subquery.body
        {
            select.from = from;
        }
        self.kept_by(plan, &exists, scope)
    }

    fn kept_by(
        &mut self,
        plan: LogicalPlan,
        condition: &ast::Expr,
        scope: &Scope<'_>,
    ) -> Result<LogicalPlan> {
        let site = Site::plain(scope, "JOIN conditions");
        let condition = self.filter(condition, &site, "JOIN/ON")?;
        let kept = LogicalPlanBuilder::from(plan).filter(condition);
        kept.and_then(|it| it.build()).map_err(from_datafusion)
    }
}

/// The places of the items that are written before the one at `order[number]` and come behind it.
pub(super) fn passed_by(order: &[usize], number: usize) -> impl Iterator<Item = usize> {
    let behind = order[number..].iter().copied();
    behind.filter(move |it| *it < order[number])
}

fn alone(item: &ast::TableFactor) -> ast::TableWithJoins {
    ast::TableWithJoins {
        relation: item.clone(),
        joins: Vec::new(),
    }
}

/// The places of the items in that order. For each item, `scopes` has its names and `acts` whether it is a call with effects.
/// `has_left`: they are joined with something before them.
pub(super) fn with_calls_first(
    items: &[ast::TableWithJoins],
    scopes: &[Scope<'_>],
    acts: &[bool],
    has_left: bool,
) -> Vec<usize> {
    let mut order = Vec::from_iter(0..items.len());
    for (at, item) in items.iter().enumerate().filter(|(at, _)| acts[*at]) {
        let stays_before = |other: &usize| {
            let is_named =
                may_refer_to(item, &scopes[*other]) || may_refer_to(&items[*other], &scopes[at]);
            is_named || acts[*other] || !is_call(&items[*other])
        };
        let last = order[..at].iter().rposition(stays_before);
        let first = if has_left { 0 } else { at };
        order[last.map_or(first, |last| last + 1)..=at].rotate_right(1);
    }
    order
}

/// Whether an item is a function, joined with nothing.
pub(super) fn is_call(item: &ast::TableWithJoins) -> bool {
    item.joins.is_empty() && is_function(&item.relation)
}

fn is_function(item: &ast::TableFactor) -> bool {
    is_lateral(item) && !matches!(item, ast::TableFactor::Derived { .. })
}

/// Whether it is an inner join with a function, which merges no columns.
fn is_joined_call(join: &ast::Join) -> bool {
    use JoinConstraint as C;
    is_function(&join.relation) && matches!(inner_constraint(join), Some(C::None | C::On(_)))
}

fn filters(join: &ast::Join) -> bool {
    let is_true = |on: &ast::Expr| matches!(on, ast::Expr::Value(it) if it.value == ast::Value::Boolean(true));
    matches!(inner_constraint(join), Some(JoinConstraint::On(on)) if !is_true(on))
}

fn inner_constraint(join: &ast::Join) -> Option<&JoinConstraint> {
    match &join.join_operator {
        JoinOperator::Join(it) | JoinOperator::Inner(it) | JoinOperator::CrossJoin(it) => Some(it),
        _ => None,
    }
}

/// The names that such a join has put behind the `known` ones.
fn added_to(known: &Scope<'_>, all: &Scope<'_>) -> Scope<'static> {
    Scope {
        relations: all.relations[known.relations.len()..].to_vec(),
        visible: all.visible[known.visible.len()..].to_vec(),
        ..Scope::default()
    }
}

/// Whether an item has a name that may mean something in the scope.
pub(super) fn may_refer_to(item: &impl ast::Visit, scope: &Scope<'_>) -> bool {
    syntax::walk::visit(item, &mut NameIn(scope)).is_break()
}

/// Finds a name of this scope.
struct NameIn<'a>(&'a Scope<'a>);

impl NameIn<'_> {
    fn find<'n>(&self, names: impl IntoIterator<Item = &'n ast::Ident>) -> ControlFlow<()> {
        let is_known = |name: String| {
            self.0.relations.iter().any(|it| it.alias == name)
                || self.0.visible.iter().any(|it| it.name == name)
        };
        match names.into_iter().map(fold).any(is_known) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }

    fn find_row(&self, relation: &ast::ObjectName) -> ControlFlow<()> {
        self.find(relation.0.iter().filter_map(ast::ObjectNamePart::as_ident))
    }
}

impl ast::Visitor for NameIn<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &ast::Expr) -> ControlFlow<()> {
        match expr {
            ast::Expr::Identifier(name) => self.find([name]),
            ast::Expr::CompoundIdentifier(path) => self.find(&path[..path.len() - 1]),
            ast::Expr::QualifiedWildcard(relation, _) => self.find_row(relation),
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_select(&mut self, select: &ast::Select) -> ControlFlow<()> {
        use ast::SelectItemQualifiedWildcardKind::ObjectName;
        select.projection.iter().try_for_each(|item| match item {
            ast::SelectItem::QualifiedWildcard(ObjectName(relation), _) => self.find_row(relation),
            _ => ControlFlow::Continue(()),
        })
    }
}

/// Whether it is the join that an UPDATE adds for its values, which the user has not written.
fn computes_assignments(join: &ast::Join) -> bool {
    match &join.relation {
        ast::TableFactor::Derived {
            alias: Some(it), ..
        } => it.name.value == crate::dml::row_query::VALUES,
        _ => false,
    }
}
