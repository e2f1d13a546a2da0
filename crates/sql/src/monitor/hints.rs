//! What the conditions of a statement suggest, whatever the sizes of its tables and their indexes: [`super::advice`] judges by those
//! when it is asked.

use crate::catalog::descriptor::{ObjectId, Table};
use crate::direct::access::conjuncts;
use crate::direct::{AccessPath, Scalar};
use crate::functions::comparison::Comparison;
use crate::query::key_function::keyed_argument;
use crate::query::table_of;
use crate::session::prepared::Plan;
use crate::walk::Walk;
use datafusion::common::Column;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, JoinType, LogicalPlan, Operator};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Of one statement.
const MAX_HINTS: usize = 8;
/// Larger joins and conditions are generated, and are not looked into.
const MAX_INPUTS: usize = 32;
const MAX_TERMS: usize = 256;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Hint {
    /// Rows of the table are looked for by the values of the columns at these positions.
    Lookup {
        table: ObjectId,
        columns: Vec<usize>,
    },
    /// No condition leads from the one to the other, though they are joined.
    Product(ObjectId, ObjectId),
}

/// One of the relations that a FROM clause joins.
struct Input<'p> {
    plan: &'p LogicalPlan,
    table: Option<&'p Arc<Table>>,
    /// Positions of the columns that are equal to values.
    fixed: Vec<usize>,
    /// Inputs that conditions connect have the same.
    group: usize,
}

pub(super) fn of(plan: &Plan) -> Vec<Hint> {
    let (query, path) = match plan {
        Plan::Query { analyzed, .. } => (Some(analyzed), None),
        Plan::Change(change) => (change.query(), change.path()),
        _ => (None, None),
    };
    let mut hints: Vec<Hint> = path.and_then(of_path).into_iter().collect();
    let mut left: Vec<&LogicalPlan> = query.iter().map(|it| it.row_plans.bound()).collect();
    while let Some(plan) = left.pop() {
        if !matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::Join(_)) {
            left.extend(plan.inputs());
        } else if let Some(inputs) = inputs_of(plan) {
            add_hints(&inputs, &mut hints);
            left.extend(inputs.iter().flat_map(|input| input.plan.inputs()));
        }
    }
    hints.truncate(MAX_HINTS);
    hints
}

/// Of an UPDATE or DELETE of one table.
fn of_path(path: &AccessPath) -> Option<Hint> {
    let fixed = |term: &Scalar| match term {
        Scalar::Compare {
            comparison: Comparison::Eq,
            left,
            right,
            ..
        } => match (&**left, &**right) {
            (Scalar::Column(column), value) | (value, Scalar::Column(column)) => {
                value.is_row_independent().then_some(*column)
            }
            _ => None,
        },
        _ => None,
    };
    let terms = conjuncts(path.condition.as_ref()?);
    let columns: Vec<usize> = terms.iter().filter_map(fixed).collect();
    (!path.is_bounded() && path.partitions.is_none() && !columns.is_empty()).then(|| Hint::Lookup {
        table: path.codec.table().oid,
        columns,
    })
}

fn add_hints(inputs: &[Input<'_>], hints: &mut Vec<Hint>) {
    for input in inputs {
        // A lookup that has the beginning of the primary key wants no index.
        let has_key = |table: &&Arc<Table>| {
            let first = table
                .primary_key
                .as_ref()
                .and_then(|key| key.columns.first());
            first.is_some_and(|first| input.fixed.contains(first))
        };
        if let Some(table) = input
            .table
            .filter(|it| !input.fixed.is_empty() && !has_key(it))
        {
            hints.push(Hint::Lookup {
                table: table.oid,
                columns: input.fixed.clone(),
            });
        }
    }
    // Of a group with a column that is equal to a value, one row may be meant. To join that with all rows of another is usual.
    let is_whole = |input: &&Input<'_>| {
        let mut group = inputs.iter().filter(|it| it.group == input.group);
        group.all(|it| it.table.is_some() && it.fixed.is_empty())
    };
    let mut whole = inputs.iter().filter(is_whole);
    if let Some(first) = whole.next()
        && let Some(second) = whole.find(|it| it.group != first.group)
        && let (Some(first), Some(second)) = (first.table, second.table)
    {
        hints.push(Hint::Product(first.oid, second.oid));
    }
}

/// What the joins and filters at the top of a plan are over, and what they ask of it.
fn inputs_of(top: &LogicalPlan) -> Option<Vec<Input<'_>>> {
    let (mut inputs, mut left) = (Vec::new(), vec![top]);
    // Each with whether all rows of the result meet it.
    let mut terms: Vec<(&Expr, bool)> = Vec::new();
    let mut pairs = Vec::new();
    while let Some(plan) = left.pop() {
        match plan {
            LogicalPlan::Filter(filter) => {
                terms.extend(
                    split_conjunction(&filter.predicate)
                        .into_iter()
                        .map(|it| (it, true)),
                );
                left.push(&filter.input);
            }
            LogicalPlan::Join(join) => {
                let own = join.filter.iter().flat_map(split_conjunction);
                terms.extend(own.map(|it| (it, join.join_type == JoinType::Inner)));
                pairs.extend(&join.on);
                left.extend([&*join.right, &*join.left]);
            }
            _ => inputs.push(Input {
                plan,
                table: scanned(plan),
                fixed: Vec::new(),
                group: inputs.len(),
            }),
        }
    }
    if inputs.len() > MAX_INPUTS || terms.len() > MAX_TERMS {
        return None;
    }
    for (a, b) in pairs {
        connect(&mut inputs, &[a, b]);
    }
    for (term, holds) in terms {
        connect(&mut inputs, &[term]);
        if let Some(column) = fixed_column(term).filter(|_| holds)
            && let Some(input) = inputs
                .iter_mut()
                .find(|it| it.plan.schema().has_column(column))
            && let Some(position) = input.table.and_then(|it| it.column_position(&column.name))
            && !input.fixed.contains(&position)
        {
            input.fixed.push(position);
        }
    }
    Some(inputs)
}

/// Puts the inputs that these expressions read into one group. What a subquery reads is not looked into: it may connect all.
fn connect(inputs: &mut [Input<'_>], expressions: &[&Expr]) {
    let (mut groups, mut has_subquery) = (Vec::new(), false);
    for expression in expressions {
        let walked = expression.apply(|part| {
            match part {
                Expr::Column(column) => {
                    let input = inputs.iter().find(|it| it.plan.schema().has_column(column));
                    groups.extend(input.map(|it| it.group).filter(|it| !groups.contains(it)));
                }
                Expr::Exists(_) | Expr::InSubquery(_) | Expr::ScalarSubquery(_) => {
                    has_subquery = true
                }
                _ => {}
            }
            Ok(TreeNodeRecursion::Continue)
        });
        debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    }
    for input in inputs {
        if has_subquery || groups.contains(&input.group) {
            input.group = if has_subquery { 0 } else { groups[0] };
        }
    }
}

/// Of `column = value` and `column IN (values)`.
fn fixed_column(term: &Expr) -> Option<&Column> {
    let is_value = |expr: &Expr| !expr.any_column_refs();
    let operand = match term {
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Operator::Eq,
            right,
        }) => match (is_value(left), is_value(right)) {
            (false, true) => left,
            (true, false) => right,
            _ => return None,
        },
        Expr::InList(list) if !list.negated && list.list.iter().all(is_value) => &list.expr,
        _ => return None,
    };
    keyed_argument(operand).unwrap_or(operand).try_as_col()
}

/// The stored table, if the plan is nothing but its scan.
fn scanned(mut plan: &LogicalPlan) -> Option<&Arc<Table>> {
    loop {
        match plan {
            LogicalPlan::TableScan(scan) => return table_of(&scan.source),
            LogicalPlan::SubqueryAlias(alias) => plan = &alias.input,
            _ => return None,
        }
    }
}
