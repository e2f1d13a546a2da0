//! `old` and `new` in RETURNING: a row before and after its change (manual, section 6.4).
//!
//! To the binder they are the target two more times, as relations whose columns are found by qualified names only. Where a row has
//! no such image, as `old` of one that is inserted, all its columns are NULL.

use super::updatable::quoted;
use crate::query::QUALIFIED;
use crate::query::names::{fold, object_name};
use sqlparser::ast::{self, Expr, SelectItem};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use types::{Datum, Error, Result, Row, SqlState};

/// A row before and after a change.
#[derive(Clone, Copy)]
pub(super) struct Changed<'r> {
    pub old: Option<&'r [Datum]>,
    pub new: Option<&'r [Datum]>,
}

/// The images that a RETURNING clause names.
#[derive(Default)]
pub(super) struct Images {
    /// What the old and the new one are called.
    names: [Option<String>; 2],
}

impl<'r> Changed<'r> {
    pub fn inserted(row: &'r [Datum]) -> Self {
        Changed {
            old: None,
            new: Some(row),
        }
    }

    pub fn updated(old: &'r [Datum], new: &'r [Datum]) -> Self {
        Changed {
            old: Some(old),
            new: Some(new),
        }
    }

    pub fn deleted(row: &'r [Datum]) -> Self {
        Changed {
            old: Some(row),
            new: None,
        }
    }

    /// What the target's own name stands for.
    pub fn row(&self) -> &'r [Datum] {
        self.new.or(self.old).unwrap_or_default()
    }

    /// That, the old and the new image.
    pub fn rows(&self) -> [Option<&'r [Datum]>; 3] {
        [Some(self.row()), self.old, self.new]
    }

    /// Those, each with so many columns.
    pub fn side_by_side(&self, width: usize) -> Row {
        let mut all = Row::with_capacity(3 * width);
        for row in self.rows() {
            let end = all.len() + width;
            all.extend_from_slice(row.unwrap_or_default());
            all.resize(end, Datum::Null);
        }
        all
    }
}

impl Images {
    /// Those of a clause, and its items without `WITH (…)`. `relations`: the statement's own, whose names hide `old` and `new`.
    pub fn of(
        items: &[SelectItem],
        relations: impl FnOnce() -> Result<Vec<String>>,
    ) -> Result<(Images, &[SelectItem])> {
        let (given, items) = syntax::image_names(items);
        let used = first_names(items);
        let defaults = ["old", "new"];
        if given == [None, None] && !defaults.iter().any(|name| used.contains(*name)) {
            return Ok((Images::default(), items));
        }
        let mut taken = relations()?;
        for name in given.iter().flatten() {
            if taken.contains(name) {
                let message = format!("table name \"{name}\" specified more than once");
                return Err(Error::new(SqlState::DUPLICATE_ALIAS, message));
            }
            taken.push(name.clone());
        }
        let name = |at: usize| {
            let default = Some(defaults[at].to_owned()).filter(|name| !taken.contains(name));
            let name = given[at].clone().or(default);
            name.filter(|name| used.contains(name))
        };
        let names = [name(0), name(1)];
        Ok((Images { names }, items))
    }

    pub fn is_empty(&self) -> bool {
        self.names().next().is_none()
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.names.iter().flatten().map(String::as_str)
    }

    /// The aliases in FROM of the old and the new one. One that is not named has a name that nobody writes.
    pub fn aliases(&self) -> [String; 2] {
        [0, 1].map(|at| match &self.names[at] {
            Some(name) => format!("{QUALIFIED}{name}"),
            None => format!("{QUALIFIED}{}{at}", syntax::MARK),
        })
    }

    /// Those that are named as FROM items, given that of the target.
    pub fn items(&self, target: &ast::TableFactor) -> Vec<ast::TableWithJoins> {
        let item = |name: &str| {
            let mut relation = target.clone();
            if let ast::TableFactor::Table { alias, .. } = &mut relation {
                *alias = Some(ast::TableAlias {
                    explicit: true,
                    name: quoted(&format!("{QUALIFIED}{name}")),
                    columns: Vec::new(),
                    at: None,
                });
            }
            let joins = Vec::new();
            ast::TableWithJoins { relation, joins }
        };
        self.names().map(item).collect()
    }
}

/// The names by which a statement's relations go.
pub(super) fn relation_names(
    planner: &crate::query::Planner<'_>,
    target: &str,
    from: &[ast::TableWithJoins],
    declared: &[Option<types::SqlType>],
) -> Result<Vec<String>> {
    let columns = planner.columns_of(from, true, declared)?.into_iter();
    let others = columns.map(|(relation, _)| relation);
    Ok(others.chain([target.to_owned()]).collect())
}

/// All names in the items that may be those of relations.
fn first_names(items: &[SelectItem]) -> BTreeSet<String> {
    use ast::{FunctionArg, FunctionArgExpr, SelectItemQualifiedWildcardKind as Star};
    let mut names = BTreeSet::new();
    for item in items {
        if let SelectItem::QualifiedWildcard(Star::ObjectName(name), _) = item {
            names.extend(object_name(name));
        }
        let _ = syntax::walk::expressions(item, |expr| {
            match expr {
                Expr::Identifier(name) => names.extend([fold(name)]),
                Expr::CompoundIdentifier(path) => names.extend(path.first().map(fold)),
                Expr::QualifiedWildcard(name, _) => names.extend(object_name(name)),
                Expr::Function(ast::Function {
                    args: ast::FunctionArguments::List(list),
                    ..
                }) => {
                    for argument in &list.args {
                        if let FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) =
                            argument
                        {
                            names.extend(object_name(name));
                        }
                    }
                }
                _ => {}
            }
            ControlFlow::<()>::Continue(())
        });
    }
    names
}
