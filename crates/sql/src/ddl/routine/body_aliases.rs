//! Lists of aliases in a RETURN or BEGIN ATOMIC body, as in `FROM orders AS o (id, total)`.
//!
//! Such a list keeps a column's old name where the new one would change a join or be ambiguous. It goes by position, so it must
//! follow the columns that are dropped.

use super::standard_body::{Edit, rewrite};
use crate::catalog::descriptor::{Descriptor, ObjectId};
use crate::catalog::routines::Routine;
use crate::catalog::{Catalog, Relation};
use crate::ddl::DdlContext;
use crate::ddl::names::ident;
use crate::ddl::view::quoted_ident;
use crate::ddl::view_text::table_alias;
use crate::query::names::object_name;
use sqlparser::ast::{self, FromTable, TableFactor, VisitorMut};
use std::ops::ControlFlow;
use std::sync::Arc;
use txn::kv::LockMode;
use types::Result;

/// A table or view in FROM.
pub(super) struct Item {
    pub relation: ObjectId,
    /// With their positions in the descriptor.
    pub columns: Vec<(usize, String)>,
    /// Of the first columns.
    pub aliases: Vec<String>,
}

impl Item {
    /// What the body calls each column.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        let rest = self.columns.iter().skip(self.aliases.len());
        self.aliases.iter().chain(rest.map(|(_, name)| name))
    }

    /// Gives the columns up to this one the names that they have as aliases.
    pub fn cover(&mut self, at: usize) {
        let count = self.aliases.len().max(at + 1);
        self.aliases = self.names().take(count).cloned().collect();
    }

    /// Gives a column an alias that no other has.
    pub fn hide(&mut self, at: usize) {
        self.cover(at);
        let mut name = format!("later_{}_{at}", self.relation);
        while self.names().any(|it| *it == name) {
            name.push('_');
        }
        self.aliases[at] = name;
    }

    /// Takes out the aliases of dropped columns, and hides new columns that are called as an alias is.
    fn follow(&mut self, now: Vec<(usize, String)>) {
        let before = std::mem::replace(&mut self.columns, now);
        let has = |all: &[(usize, String)], position| all.iter().any(|it| it.0 == position);
        let mut stays = before.iter().map(|it| has(&self.columns, it.0));
        self.aliases.retain(|_| stays.next().unwrap_or(true));
        for at in self.aliases.len()..self.columns.len() {
            let (position, name) = &self.columns[at];
            if !has(&before, *position) && self.aliases.contains(name) {
                self.hide(at);
            }
        }
    }
}

/// The routine after `edit` has seen each item.
pub(super) fn with_aliases(
    catalog: &Catalog,
    routine: &Routine,
    mut edit: impl FnMut(&mut Item),
) -> Result<Routine> {
    let (mut changed, database) = (routine.clone(), routine.database);
    rewrite(
        &mut changed,
        Edit::Items(Items {
            catalog,
            database,
            edit: &mut edit,
        }),
    )?;
    Ok(changed)
}

/// After columns of these relations were dropped or added.
pub(super) async fn follow(
    d: &mut DdlContext<'_>,
    before: &Catalog,
    relations: &[ObjectId],
) -> Result<()> {
    if relations.is_empty() {
        return Ok(());
    }
    let now = Arc::clone(d.catalog);
    let followed = |routine: &Routine| {
        let mut is_changed = false;
        let routine = with_aliases(before, routine, |item| {
            if let Some(relation) = now
                .relation(item.relation)
                .filter(|_| relations.contains(&item.relation))
            {
                let known = item.aliases.clone();
                item.follow(columns_of(&relation));
                is_changed |= item.aliases != known;
            }
        });
        routine.map(|it| is_changed.then_some(it))
    };
    for known in now.routines(d.database) {
        if known.depends_on.iter().any(|it| relations.contains(it)) && followed(known)?.is_some() {
            let locked = d.lock_routine(known.oid, LockMode::Update).await?;
            if let Some(routine) = followed(&locked)? {
                d.put_unchecked(Descriptor::Routine(routine))?;
            }
        }
    }
    Ok(())
}

fn columns_of(relation: &Relation) -> Vec<(usize, String)> {
    match relation {
        Relation::Table(table) => table
            .shown_columns()
            .map(|(at, it)| (at, it.name.clone()))
            .collect(),
        Relation::View(view) => view
            .columns
            .iter()
            .map(|it| it.0.clone())
            .enumerate()
            .collect(),
        _ => Vec::new(),
    }
}

pub(super) struct Items<'a> {
    catalog: &'a Catalog,
    database: ObjectId,
    edit: &'a mut dyn FnMut(&mut Item),
}

impl VisitorMut for Items<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table {
            name,
            alias,
            args: None,
            ..
        } = factor
            && let [schema, name] = &object_name(name)[..]
            && let Some(relation) = self.catalog.resolve(self.database, &[], Some(schema), name)
        {
            let given = alias.iter().flat_map(|it| &it.columns);
            let known = Vec::from_iter(given.map(|it| ident(&it.name)));
            let mut item = Item {
                relation: relation.oid(),
                columns: columns_of(&relation),
                aliases: known.clone(),
            };
            (self.edit)(&mut item);
            if item.aliases != known {
                let columns = item.aliases.iter().map(|it| ast::TableAliasColumnDef {
                    name: quoted_ident(it),
                    data_type: None,
                });
                alias.get_or_insert_with(|| table_alias(name)).columns = columns.collect();
            }
        }
        ControlFlow::Continue(())
    }

    /// The target of a change can have no list.
    fn post_visit_statement(&mut self, statement: &mut ast::Statement) -> ControlFlow<()> {
        let target = match statement {
            ast::Statement::Update(it) => Some(&mut it.table.relation),
            ast::Statement::Merge(it) => Some(&mut it.table),
            ast::Statement::Delete(it) => {
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) =
                    &mut it.from;
                from.first_mut().map(|it| &mut it.relation)
            }
            _ => None,
        };
        if let Some(TableFactor::Table {
            alias: Some(alias), ..
        }) = target
        {
            alias.columns.clear();
        }
        ControlFlow::Continue(())
    }
}
