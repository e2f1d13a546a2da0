//! Tables of one name in different schemas: `UPDATE live.items … FROM staged.items`.
//!
//! Changes and the texts of definitions know an item of FROM by one word. Where that word would mean two tables, one gets the alias
//! `"schema.table"`, which is then written for its names. The parser does so for tables that stand side by side. Where one in a
//! subquery hides another (`hidden`), that takes the search path. So does `schema.table.column` in a subquery that has a table of that name
//! without a schema: the planner takes it for the alias, unless it means that table.

mod hidden;
mod renaming;

pub use hidden::{alias_hidden, alias_target};

use super::name_parts;
use crate::folded;
use renaming::Renaming;
use sqlparser::ast::{
    FromTable, Ident, ObjectName, Query, SetExpr, Statement, TableAlias, TableFactor,
    TableWithJoins, UpdateTableFromKind,
};
use types::{Error, Result, SqlState};

pub(crate) fn tell_apart_in_change(statement: &mut Statement) {
    for table in aliased(items_of_change(statement)) {
        Renaming::of_long_names(&table, true).apply(statement);
    }
}

/// MERGE takes no such tables (42712).
pub(crate) fn check_merged(target: &TableFactor, source: &TableFactor) -> Result<()> {
    let Some(name) = name_of(target).filter(|it| is_called(source, it)) else {
        return Ok(());
    };
    let message = format!("name \"{name}\" specified more than once");
    Err(Error::new(SqlState::DUPLICATE_ALIAS, message)
        .detail("The name is used both as MERGE target table and data source."))
}

pub(super) fn tell_apart(query: &mut Query) {
    match &mut *query.body {
        // Its ORDER BY sees them, too.
        SetExpr::Select(select) => {
            for table in aliased(items_of(&mut select.from)) {
                Renaming::of_long_names(&table, true).apply(query);
            }
        }
        body => tell_apart_in_branches(body),
    }
}

fn tell_apart_in_branches(mut rest: &mut SetExpr) {
    while let SetExpr::SetOperation { left, right, .. } = rest {
        tell_apart_in_branches(right);
        rest = left;
    }
    if let SetExpr::Select(select) = rest {
        for table in aliased(items_of(&mut select.from)) {
            Renaming::of_long_names(&table, true).apply(select);
        }
    }
}

#[derive(Clone, PartialEq)]
struct Qualified {
    /// Empty: none was written.
    schema: String,
    name: String,
}

impl Qualified {
    /// Of a table without an alias.
    fn of(item: &TableFactor) -> Option<Self> {
        let TableFactor::Table {
            name,
            alias: None,
            args: None,
            ..
        } = item
        else {
            return None;
        };
        Self::named(name)
    }

    /// Of a table that has got its alias here.
    fn of_aliased(item: &TableFactor) -> Option<Self> {
        let TableFactor::Table { name, .. } = item else {
            return None;
        };
        Self::named(name).filter(|it| is_called(item, &it.alias().value))
    }

    fn named(name: &ObjectName) -> Option<Self> {
        let parts = name_parts(name).iter().rev();
        let mut parts = parts.filter_map(|it| it.as_ident()).map(folded);
        Some(Qualified {
            name: parts.next()?,
            schema: parts.next().unwrap_or_default(),
        })
    }

    /// It is cut as it would be when a definition's text is read again.
    fn alias(&self) -> Ident {
        let whole = format!("{}.{}", self.schema, self.name);
        Ident::with_quote('"', types::text::fit_name(&whole))
    }

    fn give_alias(&self, item: &mut TableFactor) {
        if let TableFactor::Table { alias, .. } = item {
            *alias = Some(TableAlias {
                explicit: true,
                name: self.alias(),
                columns: Vec::new(),
                at: None,
            });
        }
    }
}

/// Gives aliases to the items that need one. A table without a schema keeps its name, or else the first.
fn aliased(mut items: Vec<&mut TableFactor>) -> Vec<Qualified> {
    if items.len() < 2 {
        return Vec::new();
    }
    let tables = Vec::from_iter(items.iter().map(|it| Qualified::of(it)));
    let mut needy = Vec::new();
    for (at, own) in tables.iter().enumerate() {
        let Some(own) = own.as_ref().filter(|it| !it.schema.is_empty()) else {
            continue;
        };
        let mut namesakes = tables.iter().flatten().filter(|it| it.name == own.name);
        let keeper = namesakes.clone().find(|it| it.schema.is_empty());
        if keeper.or_else(|| namesakes.next()) != Some(own) {
            own.give_alias(items[at]);
            needy.push(own.clone());
        }
    }
    needy
}

/// The target first.
fn items_of_change(statement: &mut Statement) -> Vec<&mut TableFactor> {
    match statement {
        Statement::Update(update) => {
            let others = update.from.iter_mut().flat_map(|from| match from {
                UpdateTableFromKind::BeforeSet(all) | UpdateTableFromKind::AfterSet(all) => all,
            });
            items_of(std::iter::once(&mut update.table).chain(others))
        }
        Statement::Delete(delete) => {
            let (FromTable::WithFromKeyword(target) | FromTable::WithoutKeyword(target)) =
                &mut delete.from;
            items_of(target.iter_mut().chain(delete.using.iter_mut().flatten()))
        }
        Statement::Merge(merge) => vec![&mut merge.table, &mut merge.source],
        _ => Vec::new(),
    }
}

/// With those in parentheses, unless an alias hides them.
fn items_of<'a>(
    from: impl IntoIterator<Item = &'a mut TableWithJoins>,
) -> Vec<&'a mut TableFactor> {
    let mut items = Vec::new();
    for joined in from {
        add_items(joined, &mut items);
    }
    items
}

fn add_items<'a>(joined: &'a mut TableWithJoins, items: &mut Vec<&'a mut TableFactor>) {
    let others = joined.joins.iter_mut().map(|join| &mut join.relation);
    for item in std::iter::once(&mut joined.relation).chain(others) {
        match item {
            TableFactor::NestedJoin {
                table_with_joins,
                alias: None,
            } => add_items(table_with_joins, items),
            item => items.push(item),
        }
    }
}

fn is_called(item: &TableFactor, word: &str) -> bool {
    name_of(item).is_some_and(|it| it == word)
}

fn name_of(item: &TableFactor) -> Option<String> {
    let (alias, name) = match item {
        TableFactor::Table { alias, name, .. } | TableFactor::Function { alias, name, .. } => {
            (alias, name.0.last().and_then(|it| it.as_ident()))
        }
        TableFactor::Derived { alias, .. }
        | TableFactor::UNNEST { alias, .. }
        | TableFactor::NestedJoin { alias, .. } => (alias, None),
        _ => return None,
    };
    alias.as_ref().map(|it| &it.name).or(name).map(folded)
}
