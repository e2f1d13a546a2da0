//! The indexes in which ON CONFLICT looks for a row in the way.

use super::Conflict;
use crate::catalog::descriptor::{Index, IndexKey, Table};
use crate::direct::implication::always_implies;
use crate::direct::{Input, Scalar};
use crate::dml::prepared::{Prepared, parse_expression};
use crate::dml::row_query::highest_parameter;
use crate::dml::target_column;
use crate::query::names;
use crate::query::planner::Planner;
use datafusion::common::Column;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::utils::split_conjunction_owned;
use sqlparser::ast;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::{MARK, Statement};
use types::{Datum, Error, Result, SqlState, SqlType};

/// Those that the clause means, as [`Conflict::arbiters`] has them.
pub(super) fn of(
    planner: &Planner<'_>,
    on: &ast::OnConflict,
    target: &Prepared,
    alias: &str,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<Vec<Option<usize>>> {
    let table = &target.table;
    // A dump has a routine before the indexes that it will need when it runs.
    let for_now = |error: Error| match error.state == SqlState::INVALID_COLUMN_REFERENCE {
        true if planner.surrounding.is_unchecked => Ok(Vec::new()),
        _ => Err(error),
    };
    Ok(match &on.conflict_target {
        None => {
            if let ast::OnConflictAction::DoUpdate(_) = on.action {
                return Err(Error::syntax(
                    "ON CONFLICT DO UPDATE requires inference specification or constraint name",
                )
                .hint("For example, ON CONFLICT (column_name)."));
            }
            let primary = table.primary_key.iter().map(|_| None);
            let unique = table
                .indexes
                .iter()
                .enumerate()
                .filter(|(_, index)| is_arbiter(index));
            primary
                .chain(unique.map(|(number, _)| Some(number)))
                .collect()
        }
        Some(ast::ConflictTarget::Columns(names)) if matches!(names.as_slice(), [name] if name.value.starts_with(MARK)) => {
            infer_clause(
                planner,
                target,
                &names[0].value[MARK.len_utf8()..],
                alias,
                declared,
            )
            .or_else(for_now)?
        }
        Some(ast::ConflictTarget::Columns(names)) => {
            let mut positions = BTreeSet::new();
            for name in names {
                let name = ast::ObjectName::from(vec![name.clone()]);
                positions.insert(target_column(table, &name)?);
            }
            infer(table, &positions).or_else(for_now)?
        }
        Some(ast::ConflictTarget::OnConstraint(name)) => {
            let parts = names::object_name(name);
            let name = parts.last().map_or("", String::as_str);
            vec![named_constraint(table, name)?]
        }
    })
}

impl Conflict {
    /// The indexes of a leaf that stand for the arbiters of a partitioned table.
    pub(super) fn in_leaf(
        &self,
        catalog: &crate::catalog::Catalog,
        table: &Table,
        leaf: &Arc<Table>,
    ) -> Result<Vec<Option<usize>>> {
        let oid_of = |table: &Table, arbiter: &Option<usize>| match arbiter {
            None => table.primary_key.as_ref().map(|key| key.oid),
            Some(at) => Some(&table.indexes[*at])
                .filter(|it| is_arbiter(it) && it.valid)
                .map(|it| it.oid),
        };
        let original = |own: u32| {
            let mut below = catalog
                .with_ancestors(leaf)
                .take_while(|it| it.oid != table.oid);
            below.try_fold(own, |copy, partition| partition.original_of(copy))
        };
        let is_named = |own: u32| {
            original(own).is_some_and(|it| {
                self.arbiters
                    .iter()
                    .any(|named| oid_of(table, named) == Some(it))
            })
        };
        let all = [None].into_iter().chain((0..leaf.indexes.len()).map(Some));
        let found = all
            .filter(|it| oid_of(leaf, it).is_some_and(|own| self.means_all || is_named(own)))
            .collect();
        match self.means_all {
            true => Ok(found),
            false => some_arbiter(found),
        }
    }
}

/// The unique indexes that `(key, …) [WHERE condition]` means: over these keys, and whole or with a
/// predicate that the condition implies.
fn infer_clause(
    planner: &Planner<'_>,
    target: &Prepared,
    clause: &str,
    alias: &str,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<Vec<Option<usize>>> {
    let table = &target.table;
    let text = format!("CREATE UNIQUE INDEX ON t {clause}");
    let broken = || Error::syntax("syntax error in ON CONFLICT");
    let Statement::Define(defined) = Statement::parse(&text)? else {
        return Err(broken());
    };
    let ast::Statement::CreateIndex(mut wanted) = *defined else {
        return Err(broken());
    };
    // The indexes know the table by its own name.
    let _ = syntax::walk::expressions_mut(&mut wanted, |expr| {
        if let ast::Expr::CompoundIdentifier(path) = expr
            && let [relation, _] = path.as_mut_slice()
            && syntax::folded(relation) == alias
        {
            *relation = ast::Ident::with_quote('"', &table.name);
        }
        ControlFlow::<()>::Continue(())
    });
    let schema = Planner::table_schema(table, &table.name)?;
    let mut is_known = true;
    if let Some(condition) = (wanted.predicate.as_mut()).filter(|it| highest_parameter(&**it) > 0) {
        planner.scalar(condition, &schema, None, declared)?;
        is_known = write_values(planner, condition, declared);
    }
    let planner = &planner.for_definitions();
    let bound = |expr: &ast::Expr| planner.scalar(expr, &schema, None, &mut Vec::new());
    let conjuncts =
        |expr: &ast::Expr| -> Result<Vec<Expr>> { Ok(split_conjunction_owned(bound(expr)?)) };
    let mut keys = Vec::new();
    for column in &wanted.columns {
        keys.push(bound(&column.column.expr)?);
    }
    let given = match &wanted.predicate {
        Some(condition) if is_known => conjuncts(condition)?,
        _ => Vec::new(),
    };
    let input = Input {
        schema: &schema,
        places: None,
    };
    let compiled = |term: &Expr| Scalar::compile(term, &input);
    let facts = Vec::from_iter(given.iter().filter_map(compiled));
    let follows = |term: &Expr| {
        given.contains(term)
            || compiled(term).is_some_and(|goal| facts.iter().any(|it| always_implies(it, &goal)))
    };
    let column_key = |position: usize| {
        let relation = datafusion::common::TableReference::bare(table.name.as_str());
        Expr::Column(Column::new(Some(relation), &table.columns[position].name))
    };
    let same =
        |own: &[Expr]| own.iter().all(|k| keys.contains(k)) && keys.iter().all(|k| own.contains(k));
    let mut found = Vec::new();
    if let Some(primary) = &table.primary_key {
        let own: Vec<Expr> = primary.columns.iter().map(|p| column_key(*p)).collect();
        if same(&own) {
            found.push(None);
        }
    }
    let indexes = table.indexes.iter().enumerate();
    for (number, index) in indexes.filter(|(_, index)| is_unique(index) && index.valid) {
        let mut own = Vec::new();
        for column in &index.columns {
            own.push(match &column.key {
                IndexKey::Column(position) => column_key(*position),
                IndexKey::Expression(text, _) => {
                    let key = parse_expression(text)?;
                    match bound(&key)? {
                        whole if keys.contains(&whole) => whole,
                        _ => bound(uncollated(&key))?,
                    }
                }
            });
        }
        let implied = match &index.predicate {
            None => true,
            Some(_) if !is_known => true,
            Some(text) => {
                let own = conjuncts(&parse_expression(text)?)?;
                own.iter().all(follows)
            }
        };
        if implied && same(&own) {
            found.push(Some(number));
        }
    }
    some_arbiter(found)
}

/// Puts the values of parameters in their places, as a predicate would have them: without the casts by which drivers say their types.
/// `false`: they are not known yet, and the statement will be planned again with them.
fn write_values(
    planner: &Planner<'_>,
    condition: &mut ast::Expr,
    types: &[Option<SqlType>],
) -> bool {
    let surrounding = &planner.surrounding;
    let Some((values, calls)) = surrounding.values.zip(surrounding.calls) else {
        return true;
    };
    if values.len() < highest_parameter(&*condition) {
        calls.lock().needs_values = true;
        return false;
    }
    let place = |expr: &ast::Expr| match expr {
        ast::Expr::Value(_) => highest_parameter(expr).checked_sub(1),
        _ => None,
    };
    let _ = syntax::walk::expressions_mut(condition, |expr| {
        if let ast::Expr::Cast { expr: inner, .. } = expr
            && place(inner).is_some()
        {
            *expr = (**inner).clone();
        }
        ControlFlow::<()>::Continue(())
    });
    let _ = syntax::walk::expressions_mut(condition, |expr| {
        if let Some(at) = place(expr) {
            let own = types.get(at).cloned().flatten().unwrap_or(SqlType::Text);
            let text = || values[at].to_text(&own, &Default::default());
            let literal = match &values[at] {
                Datum::Null => ast::Value::Null,
                _ if own.is_integer() => ast::Value::Number(text(), false),
                _ => ast::Value::SingleQuotedString(text()),
            };
            *expr = ast::Expr::Value(literal.into());
        }
        ControlFlow::<()>::Continue(())
    });
    true
}

fn some_arbiter(found: Vec<Option<usize>>) -> Result<Vec<Option<usize>>> {
    if found.is_empty() {
        return Err(Error::new(
            SqlState::INVALID_COLUMN_REFERENCE,
            "there is no unique or exclusion constraint matching the ON CONFLICT specification",
        ));
    }
    Ok(found)
}

/// The unique indexes over just these columns.
fn infer(table: &Table, wanted: &BTreeSet<usize>) -> Result<Vec<Option<usize>>> {
    let mut found = Vec::new();
    if let Some(primary) = &table.primary_key
        && primary.columns.iter().copied().collect::<BTreeSet<_>>() == *wanted
    {
        found.push(None);
    }
    for (number, index) in table.indexes.iter().enumerate() {
        let columns = index.columns.iter().map(|column| match &column.key {
            IndexKey::Column(position) => Some(*position),
            IndexKey::Expression(text, _) => match uncollated(&parse_expression(text).ok()?) {
                ast::Expr::Identifier(name) => table.column_position(&names::fold(name)),
                _ => None,
            },
        });
        let columns: Option<BTreeSet<usize>> = columns.collect();
        let is_whole = index.predicate.is_none() && index.valid;
        if is_unique(index) && is_whole && columns.as_ref() == Some(wanted) {
            found.push(Some(number));
        }
    }
    some_arbiter(found)
}

/// A key that is named without a collation means those with any.
fn uncollated(mut key: &ast::Expr) -> &ast::Expr {
    while let ast::Expr::Nested(inner) | ast::Expr::Collate { expr: inner, .. } = key {
        key = inner;
    }
    key
}

fn is_arbiter(index: &Index) -> bool {
    is_unique(index) || index.exclusion().is_some()
}

/// A deferrable one is found too, and refused when a row comes to it.
fn is_unique(index: &Index) -> bool {
    index.unique || index.deferred_unique.is_some()
}

fn named_constraint(table: &Table, name: &str) -> Result<Option<usize>> {
    if table
        .primary_key
        .as_ref()
        .is_some_and(|key| key.name == name)
    {
        return Ok(None);
    }
    let index = table.indexes.iter().position(|index| {
        index.name == name && is_arbiter(index) && index.valid && index.constraint_oid.is_some()
    });
    index.map(Some).ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_OBJECT,
            format!(
                "constraint \"{name}\" for table \"{}\" does not exist",
                table.name
            ),
        )
    })
}
