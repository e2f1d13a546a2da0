//! Where the names of a stored text are found. Two texts, or one in two catalogs, mean the same if they find them in the same items.
//!
//! Only the planner knows the scopes. To learn which words mean a column, the column gets a twin that is called [`PROBE`], and each word
//! in turn is replaced by that name: it means the column if the twin is found where the word was.

use super::DdlContext;
use super::names::ident;
use super::view::quoted_ident;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, View};
use crate::catalog::routines::Routine;
use crate::query::type_names::mentions;
use crate::query::{Planner, UNNAMED_SUBQUERY};
use datafusion::common::Column;
use datafusion::logical_expr::Expr as Value;
use parking_lot::Mutex;
use sqlparser::ast::{self, Expr, Ident, SelectItem, VisitMut, VisitorMut};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// Stands for a column while the planner is asked. It is no name of a user's.
pub(super) const PROBE: &str = "........pg.renamed........";

/// The FROM item in which a name was found, and whether that is of an outer query. `None`: it is a parameter.
pub(super) type Source = Option<(Option<String>, bool)>;

/// The sources of names, each time that the planner came by one, and what has stopped it.
pub(super) type Found = (Vec<Source>, Option<Error>);

/// Has `plan` plan a stored text, and notes the names that are `wanted`.
pub(super) fn found(
    d: &DdlContext<'_>,
    catalog: &Arc<Catalog>,
    wanted: impl Fn(&str) -> bool,
    plan: impl FnOnce(&Planner<'_>) -> Result<()>,
) -> Found {
    let met = Mutex::new(Vec::new());
    let planned = d.analyser.planner_for(catalog).and_then(|mut planner| {
        planner.surrounding.is_stored = true;
        planner.surrounding.names = Some(&met);
        plan(&planner)
    });
    let met = met
        .into_inner()
        .into_iter()
        .filter(|(name, _)| wanted(name));
    (
        met.map(|(_, value)| source(&value)).collect(),
        planned.err(),
    )
}

fn source(value: &Value) -> Source {
    let columns = match value {
        Value::OuterReferenceColumn(_, column) => BTreeSet::from([column]),
        other if other.contains_outer() => return Some((None, true)),
        other => other.column_refs().into_iter().collect(),
    };
    let item = |column: &Column| match &column.relation {
        Some(relation) => Some(relation.to_string()),
        // A function that takes values from its left has its name before the numbers of its columns.
        None => Some(column.name.rsplit_once('.')?.0.to_owned()),
    };
    let mut items = BTreeSet::from_iter(columns.into_iter().map(item));
    // What a full join has merged is of neither side.
    let only = items.pop_first()?.filter(|_| items.is_empty());
    Some((only, value.contains_outer()))
}

/// What a text can call the items in which its names were found.
pub(super) fn item_names(sources: &[Source]) -> BTreeSet<&str> {
    let items = sources.iter().flatten().filter_map(|it| it.0.as_deref());
    // The planner numbers the items that share a name.
    let names = items.map(|it| it.rsplit_once('#').map_or(it, |it| it.0));
    names.filter(|it| *it != UNNAMED_SUBQUERY).collect()
}

/// Whether CREATE OR REPLACE has given the column of a function another name, which it may if there is only one.
pub(super) fn has_other_outputs(before: &Catalog, after: &Catalog, routine: ObjectId) -> bool {
    let names = |it: &Routine| Vec::from_iter(it.outputs().map(|(_, it)| it.name.clone()));
    (before.routine(routine).zip(after.routine(routine)))
        .is_some_and(|(old, new)| names(old) != names(new))
}

/// Whether a view has other types than it had `before`, or finds a name elsewhere.
pub(super) fn has_other_meaning(d: &DdlContext<'_>, before: &Arc<Catalog>, view: &View) -> bool {
    let meaning = |catalog, text: &str| {
        let mut types = None;
        let plan = |planner: &Planner<'_>| {
            let columns = planner.query(&*syntax::query(text)?, &[])?.columns;
            types = Some(Vec::from_iter(columns.iter().map(|it| it.sql_type.oid())));
            Ok(())
        };
        let (sources, _) = found(d, catalog, |_| true, plan);
        types.map(|types| (types, sources))
    };
    // The same statement may have dropped it, or changed names in it.
    let now = d.catalog.stored_query(view.oid);
    now.is_some_and(|now| meaning(before, &view.query) != meaning(d.catalog, &now.query))
}

/// After any definition: no view takes a name for another since the column of a function has got a new one.
pub(crate) fn check_outputs(d: &DdlContext<'_>) -> Result<()> {
    let before = &d.statement.catalog;
    let changed = d.changed_since(before).into_iter();
    for routine in changed.filter(|it| has_other_outputs(before, d.catalog, *it)) {
        let mut callers = before
            .views(d.database)
            .filter(|it| mentions(&it.query, routine));
        if let Some(view) = callers.find(|it| has_other_meaning(d, before, it)) {
            let what = format!(
                "another name for a function's column that view \"{}\" uses",
                view.name
            );
            return Err(Error::unsupported(what)
                .hint("Drop the view, replace the function, and create the view again."));
        }
    }
    Ok(())
}

/// Which of the references with a column's name mean that column, as their numbers in the text. `beside_twin` plans a text
/// in a catalog that has the twin, and notes both names.
pub(super) fn references<T: VisitMut + Clone>(
    text: &T,
    name: &str,
    beside_twin: impl Fn(&T) -> Found,
) -> Vec<usize> {
    let (unchanged, count) = renamed(text, name, PROBE, &[]);
    let before = std::cell::LazyCell::new(|| beside_twin(&unchanged).0);
    let means_it = |number: &usize| match beside_twin(&renamed(text, name, PROBE, &[*number]).0) {
        (sources, None) => sources == *before,
        // GROUP BY, for one, may still have the other name.
        (sources, Some(error)) => {
            error.state != SqlState::UNDEFINED_COLUMN && before.starts_with(&sources)
        }
    };
    (0..count).filter(means_it).collect()
}

/// The text with some of the references to `old` renamed, and how many there are. Output columns keep their names.
pub(super) fn renamed<T: VisitMut + Clone>(
    text: &T,
    old: &str,
    new: &str,
    numbers: &[usize],
) -> (T, usize) {
    let mut renaming = Renaming {
        old,
        new,
        numbers,
        seen: 0,
    };
    let mut text = text.clone();
    let _ = syntax::walk::visit_mut(&mut text, &mut renaming);
    (text, renaming.seen)
}

struct Renaming<'a> {
    old: &'a str,
    new: &'a str,
    numbers: &'a [usize],
    seen: usize,
}

impl VisitorMut for Renaming<'_> {
    type Break = Infallible;

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Infallible> {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) = item
                && crate::query::names::key_name(&expr.to_string()) == self.old
            {
                *item = SelectItem::ExprWithAlias {
                    expr: expr.clone(),
                    alias: quoted_ident(self.old),
                };
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        let name: Option<&mut Ident> = match expr {
            Expr::Identifier(name) => Some(name),
            Expr::CompoundIdentifier(path) => path.last_mut(),
            _ => None,
        };
        if let Some(name) = name.filter(|name| ident(name) == self.old) {
            if self.numbers.contains(&self.seen) {
                *name = quoted_ident(self.new);
            }
            self.seen += 1;
        }
        ControlFlow::Continue(())
    }
}

/// A text in which each column has the name of its item before its own, where `found` shows that to mean the same.
pub(super) fn qualified<T: VisitMut + Clone + PartialEq>(
    mut text: T,
    found: impl Fn(&T) -> Found,
) -> Result<T> {
    let wanted = found(&text);
    let items = item_names(&wanted.0);
    for number in 0.. {
        crate::cancel::check()?;
        if nth_bare_name(&mut text, number, |_| {}).is_continue() {
            break;
        }
        let with = |item: &&str| {
            let mut tried = text.clone();
            let _ = nth_bare_name(&mut tried, number, |path| {
                path.insert(0, quoted_ident(item))
            });
            (tried != text && found(&tried) == wanted).then_some(tried)
        };
        if let Some(longer) = items.iter().find_map(with) {
            text = longer;
        }
    }
    Ok(text)
}

/// Lets the path of a reference be changed if it is one name. Breaks if there are so many references, with longer ones.
fn nth_bare_name(
    text: &mut impl VisitMut,
    mut nth: usize,
    change: impl Fn(&mut Vec<Ident>),
) -> ControlFlow<()> {
    syntax::walk::expressions_mut(text, |part| match part {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) if nth > 0 => {
            nth -= 1;
            ControlFlow::Continue(())
        }
        Expr::Identifier(name) => {
            let mut path = vec![name.clone()];
            change(&mut path);
            if path.len() > 1 {
                *part = Expr::CompoundIdentifier(path);
            }
            ControlFlow::Break(())
        }
        Expr::CompoundIdentifier(_) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    })
}

/// The names of the columns that a relation has got.
pub(super) fn added_columns<'c>(
    before: &Catalog,
    now: &'c Catalog,
    relation: ObjectId,
) -> Vec<&'c str> {
    if before.relation(relation).is_none() {
        return Vec::new();
    }
    let known = before.column_names(relation);
    let mut columns = now.column_names(relation);
    columns.retain(|(position, _)| known.iter().all(|it| it.0 != *position));
    columns.into_iter().map(|(_, name)| name).collect()
}
