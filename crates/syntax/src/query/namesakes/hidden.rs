//! Tables that are named with their schema in a subquery that has another item of their name.

use super::renaming::Renaming;
use super::{Qualified, is_called, items_of, items_of_change};
use crate::{folded, qualifiers, walk};
use sqlparser::ast::{
    Expr, Query, Select, SelectItem, SelectItemQualifiedWildcardKind as Starred, SetExpr,
    Statement, TableAliasWithoutColumns, TableFactor, TableObject, VisitMut, VisitorMut,
};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

/// Gives an alias to each table that is so named, after which `schema.table.column` can do without its schema.
/// `schema_of` tells in which schema the search path finds a table.
pub fn alias_hidden(tree: &mut impl VisitMut, schema_of: &dyn Fn(&str) -> Option<String>) {
    let mut words = Words::default();
    let _ = walk::visit_mut(tree, &mut words);
    if !words.tables.is_empty() {
        let _ = walk::visit_mut(tree, &mut Uncovering { words, schema_of });
    }
}

/// Lets the target of a change, which is `schema.name` and has no alias, be named by one word. That is an alias only if a subquery
/// hides it. `is_in_path`: the name alone finds it, too.
pub fn alias_target(statement: &mut Statement, schema: &str, name: &str, is_in_path: bool) {
    // An item beside it must not have its name.
    if items_of_change(statement)
        .iter()
        .skip(1)
        .any(|it| is_called(it, name))
    {
        return;
    }
    let table = Qualified {
        schema: schema.into(),
        name: name.into(),
    };
    give_to_target(statement, &table);
    let renaming = || Renaming::of_all_names(&table, is_in_path);
    let mut aliased = statement.clone();
    if renaming().apply(&mut aliased) {
        *statement = aliased;
        return;
    }
    renaming().with_own_name().apply(statement);
    if let Statement::Insert(insert) = statement {
        insert.table_alias = None;
    } else if let Some(TableFactor::Table { alias, .. }) = items_of_change(statement).first_mut() {
        *alias = None;
    }
}

fn give_to_target(statement: &mut Statement, table: &Qualified) {
    if let Statement::Insert(insert) = statement {
        insert.table_alias = Some(TableAliasWithoutColumns {
            explicit: true,
            alias: table.alias(),
        });
    } else if let Some(target) = items_of_change(statement).first_mut() {
        table.give_alias(target);
    }
}

#[derive(Default)]
struct Words {
    /// Those that stand between a schema and a column or `*`.
    tables: BTreeSet<String>,
    /// The names of WITH queries.
    common: BTreeSet<String>,
}

impl VisitorMut for Words {
    type Break = Infallible;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Infallible> {
        let common = query.with.iter().flat_map(|with| &with.cte_tables);
        self.common.extend(common.map(|it| folded(&it.alias.name)));
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Infallible> {
        for item in &select.projection {
            if let SelectItem::QualifiedWildcard(Starred::ObjectName(name), _) = item {
                let table = Qualified::named(name).filter(|it| !it.schema.is_empty());
                self.tables.extend(table.map(|it| it.name));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        for path in qualifiers::of(expr) {
            if let [_, table] = path[..] {
                self.tables.insert(folded(table));
            }
        }
        ControlFlow::Continue(())
    }
}

struct Uncovering<'a> {
    words: Words,
    schema_of: &'a dyn Fn(&str) -> Option<String>,
}

impl Uncovering<'_> {
    fn uncover<T: VisitMut + Clone>(
        &self,
        tree: &mut T,
        items: fn(&mut T) -> Vec<&mut TableFactor>,
    ) -> ControlFlow<Infallible> {
        let aliased = Vec::from_iter(
            items(tree)
                .iter()
                .filter_map(|it| Qualified::of_aliased(it)),
        );
        for table in &aliased {
            let is_in_path = self.schema_in_path(&table.name).as_ref() == Some(&table.schema);
            Renaming::of_long_names(table, is_in_path).apply(tree);
        }
        let tables = Vec::from_iter(items(tree).iter().map(|it| Qualified::of(it)));
        for (at, table) in tables.into_iter().enumerate() {
            self.try_alias(tree, table, |tree, table| table.give_alias(items(tree)[at]));
        }
        ControlFlow::Continue(())
    }

    fn schema_in_path(&self, name: &str) -> Option<String> {
        (self.schema_of)(name).filter(|_| !self.words.common.contains(name))
    }

    /// The alias stays if it is needed.
    fn try_alias<T: VisitMut + Clone>(
        &self,
        tree: &mut T,
        table: Option<Qualified>,
        give: impl Fn(&mut T, &Qualified),
    ) {
        let Some(mut table) = table.filter(|it| self.words.tables.contains(&it.name)) else {
            return;
        };
        let in_path = self.schema_in_path(&table.name);
        if table.schema.is_empty() {
            table.schema = in_path.clone().unwrap_or_default();
        }
        let mut tried = tree.clone();
        give(&mut tried, &table);
        if Renaming::of_all_names(&table, in_path.as_ref() == Some(&table.schema)).apply(&mut tried)
        {
            *tree = tried;
        }
    }
}

impl VisitorMut for Uncovering<'_> {
    type Break = Infallible;

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<Infallible> {
        if let Statement::Insert(insert) = statement
            && let (TableObject::TableName(name), None) = (&insert.table, &insert.table_alias)
        {
            let table = Qualified::named(name);
            self.try_alias(statement, table, give_to_target);
        }
        self.uncover(statement, items_of_change)
    }

    /// With its ORDER BY.
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Infallible> {
        self.uncover(query, |query| match &mut *query.body {
            SetExpr::Select(select) => items_of(&mut select.from),
            _ => Vec::new(),
        })
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Infallible> {
        self.uncover(select, |select| items_of(&mut select.from))
    }
}
