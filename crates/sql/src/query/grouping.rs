//! GROUP BY: keys, grouping sets, and what may stand above the grouped rows.

use super::binder::{Binder, unnested};
use super::collations::check_sortable;
use super::errors::from_datafusion;
use super::expressions::Site;
use super::functions::FunctionUdf;
use super::names::fold;
use super::nested::{free_references, seen_from_inside, subquery_in};
use super::ordering::ordinal;
use super::scope::{Relation, Scope};
use super::select_list::Item;
use super::subexpressions::{collect, named_columns, replace};
use crate::functions::{ArgType, ReturnType, ScalarFunction, Volatility};
use crate::walk::Walk;
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable, GroupingSet, LogicalPlan, LogicalPlanBuilder,
};
use datafusion::scalar::ScalarValue;
use sqlparser::ast;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState, SqlType};

/// What GROUP BY names, and which items of the select list that is.
///
/// In a grouping set a column is NULL where it is not grouped by, so two items of equal value are two columns if
/// GROUP BY names both: the later one gets a column of its own.
struct Keys<'i> {
    items: &'i [Item],
    sets: bool,
    named: Vec<(Expr, Option<usize>)>,
    /// By item: the value, and the column that stands for it.
    own: Vec<(usize, Expr, Column)>,
}

impl Keys<'_> {
    fn item(&mut self, index: usize, binder: &mut Binder<'_>) -> Result<Expr> {
        let items = self.items;
        check_sortable(&items[index].value.ty)?;
        let value = &items[index].value.expr;
        if !collect(std::iter::once(value), |e| {
            matches!(e, Expr::AggregateFunction(_))
        })
        .is_empty()
        {
            return Err(Error::new(
                SqlState::GROUPING_ERROR,
                "aggregate functions are not allowed in GROUP BY",
            ));
        }
        if let Some((_, _, column)) = self.own.iter().find(|(item, ..)| *item == index) {
            return Ok(Expr::Column(column.clone()));
        }
        let other = |(named, item): &(Expr, Option<usize>)| named == value && *item != Some(index);
        // A constant is the same wherever it stands, and its column is not.
        if self.sets && (matches!(value, Expr::Literal(..)) || self.named.iter().any(other)) {
            let column = Column::new_unqualified(binder.qualifier("group#"));
            self.own.push((index, value.clone(), column.clone()));
            return Ok(Expr::Column(column));
        }
        self.named.push((value.clone(), Some(index)));
        Ok(value.clone())
    }
}

/// A bound GROUP BY.
pub(super) struct Groups {
    pub keys: Vec<Expr>,
    /// Values that are keys only by a column of their own, each with that column. GROUPING still names them by value.
    stand_ins: Vec<(Expr, Expr)>,
}

/// The name of the function of [`by_itself`].
pub(crate) const ITEM: &str = "item";

/// The same value for all that nobody can know: where a column is NULL, its equals are not.
fn by_itself(value: Expr, ty: &SqlType) -> Expr {
    let function = ScalarFunction {
        name: ITEM,
        arguments: vec![ArgType::Any],
        variadic: false,
        returns: ReturnType::SameAs(0),
        volatility: Volatility::Volatile,
        strict: true,
        evaluate: |_, arguments| Ok(arguments.first().cloned().unwrap_or(Datum::Null)),
        kernel: None,
        formula: None,
        callee: None,
    };
    let ty = match ty {
        SqlType::Unknown => SqlType::Text,
        ty => ty.clone(),
    };
    FunctionUdf::new(Arc::new(function), vec![ty.clone()], ty).call(vec![value])
}

fn sets_of(expr: &ast::Expr) -> Option<&[Vec<ast::Expr>]> {
    match expr {
        ast::Expr::Rollup(sets) | ast::Expr::Cube(sets) | ast::Expr::GroupingSets(sets) => {
            Some(sets)
        }
        _ => None,
    }
}

impl Binder<'_> {
    /// What is grouped by, and the plan with the columns that are needed for it.
    pub(super) fn groups(
        &mut self,
        group_by: &ast::GroupByExpr,
        items: &mut [Item],
        scope: &Scope<'_>,
        plan: LogicalPlan,
    ) -> Result<(Groups, LogicalPlan)> {
        let sets = match group_by {
            ast::GroupByExpr::Expressions(exprs, _) => exprs.iter().filter_map(sets_of).collect(),
            ast::GroupByExpr::All(_) => Vec::new(),
        };
        // A parameter gets its type as a key, and is the same as its item only if that has it too.
        let members = sets.iter().copied().flatten().flatten();
        let untyped = Vec::from_iter(members.filter_map(|it| self.untyped_parameter(unnested(it))));
        for item in items.iter_mut() {
            if (self.undeclared(&item.value)).is_some_and(|it| untyped.contains(&it)) {
                item.value = self.settle(item.value.clone())?;
            }
        }
        let mut keys = Keys {
            items,
            sets: !sets.is_empty(),
            named: Vec::new(),
            own: Vec::new(),
        };
        let listed = self.group_list(group_by, &mut keys, scope)?;
        let own = keys.own;
        let stand_ins = (own.iter())
            .filter(|(_, value, _)| keys.named.iter().all(|(named, _)| named != value))
            .map(|(_, value, column)| (value.clone(), Expr::Column(column.clone())));
        let groups = Groups {
            keys: listed,
            stand_ins: stand_ins.collect(),
        };
        if own.is_empty() {
            return Ok((groups, plan));
        }
        let columns = plan.schema().columns().into_iter().map(Expr::Column);
        let mut exprs: Vec<Expr> = columns.collect();
        for (item, value, column) in own {
            let value = by_itself(value, &items[item].value.ty);
            exprs.push(value.alias(column.name.clone()));
            items[item].value.expr = Expr::Column(column);
        }
        let plan = LogicalPlanBuilder::from(plan)
            .project(exprs)
            .and_then(|b| b.build())
            .map_err(from_datafusion)?;
        Ok((groups, plan))
    }

    fn group_list(
        &mut self,
        group_by: &ast::GroupByExpr,
        items: &mut Keys<'_>,
        scope: &Scope<'_>,
    ) -> Result<Vec<Expr>> {
        let ast::GroupByExpr::Expressions(exprs, modifiers) = group_by else {
            return Err(Error::syntax("syntax error at or near \"ALL\""));
        };
        if !modifiers.is_empty() {
            return Err(Error::syntax("syntax error in GROUP BY"));
        }
        let (is_distinct, exprs) = syntax::grouping_items(exprs);
        let mut groups = Vec::new();
        let mut left = Vec::from_iter(exprs.iter().rev());
        while let Some(expr) = left.pop() {
            match unnested(expr) {
                ast::Expr::Rollup(sets) => {
                    let sets = self.group_sets(sets, items, scope)?;
                    groups.push(Expr::GroupingSet(rollup(sets)));
                }
                ast::Expr::Cube(sets) => {
                    let sets = self.group_sets(sets, items, scope)?;
                    groups.push(Expr::GroupingSet(cube(sets)?));
                }
                ast::Expr::GroupingSets(sets) => {
                    let sets = self.group_sets(sets, items, scope)?;
                    groups.push(Expr::GroupingSet(GroupingSet::GroupingSets(sets)));
                }
                ast::Expr::Tuple(parts) => left.extend(parts.iter().rev()),
                _ => groups.push(self.group(expr, items, scope)?),
            }
        }
        let mut unique: Vec<Expr> = Vec::new();
        for group in groups {
            if matches!(group, Expr::GroupingSet(_)) || !unique.contains(&group) {
                unique.push(group);
            }
        }
        // `GROUP BY ()` makes one group.
        if unique.is_empty() && !exprs.is_empty() {
            unique.push(Expr::GroupingSet(GroupingSet::GroupingSets(vec![vec![]])));
        }
        match is_distinct {
            true => super::distinct_sets::each_once(unique),
            false => Ok(unique),
        }
    }

    fn group_sets(
        &mut self,
        sets: &[Vec<ast::Expr>],
        items: &mut Keys<'_>,
        scope: &Scope<'_>,
    ) -> Result<Vec<Vec<Expr>>> {
        sets.iter()
            .map(|set| {
                set.iter()
                    .map(|expr| self.group(expr, items, scope))
                    .collect()
            })
            .collect()
    }

    fn group(&mut self, expr: &ast::Expr, keys: &mut Keys<'_>, scope: &Scope<'_>) -> Result<Expr> {
        match unnested(expr) {
            ast::Expr::Value(value) => {
                if let Some(index) = ordinal(&value.value, keys.items.len(), "GROUP BY")? {
                    return keys.item(index, self);
                }
            }
            // Input columns come before output names here.
            ast::Expr::Identifier(identifier) => {
                let name = fold(identifier);
                let is_input = scope.visible.iter().any(|v| v.name == name);
                if !is_input && let Some(item) = keys.items.iter().position(|i| i.name == name) {
                    return keys.item(item, self);
                }
            }
            _ => {}
        }
        let site = Site {
            sets: true,
            ..Site::plain(scope, "GROUP BY")
        };
        let value = self.settled_expr(expr, &site)?;
        check_sortable(&value.ty)?;
        let (ty, value) = (value.ty, value.expr);
        let item = keys.items.iter().position(|item| item.value.expr == value);
        // Equal constants within other expressions keep their value where this one is not grouped by.
        if keys.sets && matches!(value, Expr::Literal(..)) {
            return item.map_or_else(|| Ok(by_itself(value, &ty)), |at| keys.item(at, self));
        }
        keys.named.push((value.clone(), item));
        Ok(value)
    }

    /// The Aggregate step, and what each grouped or aggregated expression is called above it.
    pub(super) fn aggregate_plan(
        &mut self,
        plan: LogicalPlan,
        groups: Groups,
        mut aggregates: Vec<Expr>,
        used: &[Expr],
        scope: &Scope<'_>,
    ) -> Result<(LogicalPlan, Vec<(Expr, Expr)>)> {
        let (mut groups, stand_ins) = (groups.keys, groups.stand_ins);
        for relation in &scope.relations {
            let determined = determined_columns(relation, &groups, used);
            groups.extend(determined);
        }
        let plain = plain_keys(&groups);
        let (plan, own) = self.keys_as_columns(plan, &groups, &plain)?;
        let mut map: Vec<(Expr, Expr)> = plain
            .into_iter()
            .map(|g| {
                if let Some(computed) = own.iter().find(|(key, _)| *key == g) {
                    return computed.clone();
                }
                let above = match &g {
                    Expr::Column(_) => g.clone(),
                    other => Expr::Column(Column::new_unqualified(other.schema_name().to_string())),
                };
                (g, above)
            })
            .collect();
        check_grouping_calls(&aggregates, &[&map[..], &stand_ins[..]].concat())?;
        if groups.is_empty() && aggregates.is_empty() {
            // HAVING alone makes one group, which the plan needs something to know of.
            let one = Expr::Literal(ScalarValue::Int64(Some(1)), None);
            aggregates.push(count_udaf().call(vec![one]));
        }
        let (mut aggregates, names) = named_columns(aggregates);
        if !own.is_empty() || !stand_ins.is_empty() {
            groups = groups
                .into_iter()
                .map(|it| replace(it, &own))
                .collect::<Result<_>>()?;
            let columns = [own, stand_ins].concat();
            for (call, (_, name)) in aggregates.iter_mut().zip(&names) {
                let mut bare = call.clone().unalias();
                if let Expr::AggregateFunction(it) = &mut bare
                    && it.func.name() == "grouping"
                {
                    for argument in &mut it.params.args {
                        if let Some((_, column)) = columns.iter().find(|it| it.0 == *argument) {
                            *argument = column.clone();
                        }
                    }
                    *call = bare.alias(name.schema_name().to_string());
                }
            }
        }
        map.extend(names);
        let plan = LogicalPlanBuilder::from(plan)
            .aggregate(groups, aggregates)
            .and_then(|b| b.build())
            .map_err(from_datafusion)?;
        Ok((plan, map))
    }

    /// DataFusion loses the names of a grouping set's keys when parameters, subqueries or calls that wait are replaced in them. So
    /// keys that have any become columns first, and so do those that share a name, or have that of DataFusion's own column.
    /// Returns the plan that has those, and each such key with its column.
    fn keys_as_columns(
        &mut self,
        plan: LogicalPlan,
        groups: &[Expr],
        keys: &[Expr],
    ) -> Result<(LogicalPlan, Vec<(Expr, Expr)>)> {
        let mut own: Vec<(Expr, Expr)> = Vec::new();
        let has_sets = groups.iter().any(|it| matches!(it, Expr::GroupingSet(_)));
        let namesakes = computed_namesakes(keys);
        if !has_sets && namesakes.is_empty() {
            return Ok((plan, own));
        }
        let mut exprs = Vec::from_iter(plan.schema().columns().into_iter().map(Expr::Column));
        let is_replaced = |it: &Expr| {
            matches!(it, Expr::Placeholder(_) | Expr::OuterReferenceColumn(..))
                || subquery_in(it).is_some()
                || super::in_order::has_waiting_call(it)
                || namesakes.contains(&it)
                || (it.try_as_col()).is_some_and(|it| it.name == Aggregate::INTERNAL_GROUPING_ID)
        };
        for key in keys {
            let is_new = own.iter().all(|(known, _)| known != key);
            if is_new && !collect(std::iter::once(key), is_replaced).is_empty() {
                let (_, field) = key.to_field(plan.schema()).map_err(from_datafusion)?;
                let name = self.qualifier("group#");
                let value = by_itself(key.clone(), &crate::arrow_bridge::sql_type_of(&field));
                exprs.push(value.alias(&name));
                own.push((key.clone(), Expr::Column(Column::new_unqualified(name))));
            }
        }
        if own.is_empty() {
            return Ok((plan, own));
        }
        let plan = LogicalPlanBuilder::from(plan).project(exprs);
        Ok((plan.and_then(|b| b.build()).map_err(from_datafusion)?, own))
    }
}

/// The keys that are no columns, and that DataFusion calls as it does another: its names leave casts out.
fn computed_namesakes(keys: &[Expr]) -> Vec<&Expr> {
    let named = Vec::from_iter(keys.iter().map(|it| (it, it.schema_name().to_string())));
    let namesakes = named.iter().filter(|(key, name)| {
        key.try_as_col().is_none() && named.iter().any(|it| it.1 == *name && it.0 != *key)
    });
    namesakes.map(|it| it.0).collect()
}

/// All that is grouped by, in any set.
fn plain_keys(groups: &[Expr]) -> Vec<Expr> {
    let keys = groups.iter().flat_map(|group| match group {
        Expr::GroupingSet(set) => set.distinct_expr(),
        other => vec![other],
    });
    keys.cloned().collect()
}

/// Grouping by a primary key determines the table's other columns. Returns those that are `used` above the groups.
fn determined_columns(relation: &Relation, groups: &[Expr], used: &[Expr]) -> Vec<Expr> {
    let key = relation.primary_key();
    let is_grouped = |attribute: &i16| {
        let mut columns = relation.columns.iter();
        columns.any(|it| it.attribute == *attribute && groups.contains(&it.value.expr))
    };
    if key.is_empty() || !key.iter().all(is_grouped) {
        return Vec::new();
    }
    // No more than are needed: a key may also be in children, and an aggregate is over all those rows.
    let keys = plain_keys(groups);
    let is_computed =
        |part: &Expr| matches!(part, Expr::AggregateFunction(_)) || keys.contains(part);
    let mut needed: Vec<Expr> = Vec::new();
    for expr in used {
        let walked = expr.apply(|part| {
            if is_computed(part) {
                return Ok(TreeNodeRecursion::Jump);
            }
            if let Expr::Column(_) = part {
                needed.push(part.clone());
            }
            needed.extend(outer_columns(part).into_iter().map(Expr::Column));
            Ok(TreeNodeRecursion::Continue)
        });
        debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    }
    let columns = relation.columns.iter().map(|it| &it.value.expr);
    columns
        .filter(|it| needed.contains(it) && !keys.contains(it))
        .cloned()
        .collect()
}

/// Of a subquery: the columns that it reads of the queries around it.
fn outer_columns(expr: &Expr) -> Vec<Column> {
    let references = subquery_in(expr).map(|it| free_references(&it.subquery));
    let columns = references.into_iter().flatten().filter_map(|it| match it {
        Expr::OuterReferenceColumn(_, column) => Some(column),
        _ => None,
    });
    columns.collect()
}

/// GROUPING asks about grouped expressions only.
fn check_grouping_calls(aggregates: &[Expr], groups: &[(Expr, Expr)]) -> Result<()> {
    let grouped = |argument: &Expr| groups.iter().any(|(group, _)| group == argument);
    for aggregate in aggregates {
        if let Expr::AggregateFunction(call) = aggregate
            && call.func.name() == "grouping"
            && !call.params.args.iter().all(grouped)
        {
            return Err(Error::new(
                SqlState::GROUPING_ERROR,
                "arguments to GROUPING must be grouping expressions of the associated query level",
            ));
        }
    }
    Ok(())
}

/// An expression over the rows of `grouped`, by the map of [`Binder::aggregate_plan`].
pub(super) fn above_groups(
    expr: Expr,
    map: &[(Expr, Expr)],
    grouped: &LogicalPlan,
) -> Result<Expr> {
    let as_own = |part: Expr| {
        Ok(match part {
            Expr::OuterReferenceColumn(_, column) => Transformed::yes(Expr::Column(column)),
            other => Transformed::no(other),
        })
    };
    let as_key = |part: Expr| -> datafusion::common::Result<Transformed<Expr>> {
        let own = part.clone().transform_up(as_own)?;
        let found = map
            .iter()
            .find(|(key, _)| own.transformed && *key == own.data);
        Ok(match found {
            Some((_, column)) => {
                Transformed::yes(seen_from_inside(column.clone(), grouped.schema())?)
            }
            None => Transformed::no(part),
        })
    };
    let changed = replace(expr, map)?.transform_up(|mut part| {
        // A row before IN, ANY or ALL has gone into its subquery, as a condition above the select list (`Binder::row_matches`).
        if let Expr::Exists(exists) = &mut part
            && let LogicalPlan::Filter(filter) = &*exists.subquery.subquery
        {
            let mut filter = filter.clone();
            filter.predicate = filter.predicate.transform_down(as_key)?.data;
            exists.subquery = super::quantified::subquery_of(LogicalPlan::Filter(filter));
            return Ok(Transformed::yes(part));
        }
        Ok(Transformed::no(part))
    });
    changed.data().map_err(from_datafusion)
}

/// After grouping only grouped columns are left; 42803 names the first other one.
pub(super) fn check_grouped(expr: &Expr, plan: &LogicalPlan, scope: &Scope<'_>) -> Result<()> {
    let name_of = |column: &Column| {
        scope.relations.iter().find_map(|relation| {
            let mut columns = relation.columns.iter();
            let found =
                columns.find(|it| matches!(&it.value.expr, Expr::Column(own) if own == column))?;
            Some(format!("{}.{}", relation.alias, found.name))
        })
    };
    let mut complaint: Option<String> = None;
    let walked = expr.exists(|part| {
        complaint = match part {
            Expr::Column(column) if !plan.schema().has_column(column) => {
                let shown = name_of(column).unwrap_or_else(|| column.name.clone());
                Some(format!(
                    "column \"{shown}\" must appear in the GROUP BY clause or be used in an aggregate function"
                ))
            }
            // Columns of queries further out have no name here.
            _ => outer_columns(part)
                .iter()
                .filter(|column| !plan.schema().has_column(column))
                .find_map(name_of)
                .map(|shown| format!("subquery uses ungrouped column \"{shown}\" from outer query")),
        };
        Ok(complaint.is_some())
    });
    debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    complaint.map_or(Ok(()), |it| Err(Error::new(SqlState::GROUPING_ERROR, it)))
}

/// Most items of a CUBE: PostgreSQL's number.
const MAX_CUBE_ITEMS: usize = 12;

fn cube(sets: Vec<Vec<Expr>>) -> Result<GroupingSet> {
    if sets.len() > MAX_CUBE_ITEMS {
        return Err(Error::new(
            SqlState::TOO_MANY_COLUMNS,
            format!("CUBE is limited to {MAX_CUBE_ITEMS} elements"),
        ));
    }
    if are_single(&sets) {
        return Ok(GroupingSet::Cube(sets.into_iter().flatten().collect()));
    }
    // Composite items: spell the subsets out.
    let subset = |members: usize| {
        let chosen = sets.iter().enumerate();
        let chosen = chosen.filter(|(at, _)| members >> at & 1 == 1);
        chosen.flat_map(|(_, set)| set).cloned().collect()
    };
    let subsets = (0..1 << sets.len()).rev().map(subset).collect();
    Ok(GroupingSet::GroupingSets(subsets))
}

/// Whether each has one expression, and none has that of another.
fn are_single(sets: &[Vec<Expr>]) -> bool {
    (sets.iter().enumerate()).all(|(at, set)| set.len() == 1 && !sets[..at].contains(set))
}

fn rollup(sets: Vec<Vec<Expr>>) -> GroupingSet {
    if are_single(&sets) {
        return GroupingSet::Rollup(sets.into_iter().flatten().collect());
    }
    // Composite steps: spell the prefixes out.
    let prefixes = (0..=sets.len())
        .rev()
        .map(|n| sets[..n].iter().flatten().cloned().collect())
        .collect();
    GroupingSet::GroupingSets(prefixes)
}
