//! SEARCH and CYCLE: the columns that they add to a recursive query (manual, section 7.8.2).
//!
//! The recursive term hands on the added columns of the row that it came from. Around each of the two terms stands a query
//! that computes those of the new row, and that does not go on from a row which has closed a cycle. These queries call the
//! columns by their positions, `c0` and so on, since names may repeat.

use super::binder::{Binder, Bound, CommonTable, OutputColumn};
use super::names::{fold, object_name};
use super::output_columns::rename;
use sqlparser::ast::{self, SelectItem, SelectItemQualifiedWildcardKind as Qualified};
use syntax::Traversal;
use types::{Error, Result, SqlState};

/// What the queries around the terms call them. It is no name of a user's.
const TERM: &str = "\u{1}term";

#[derive(Clone, Copy)]
pub(super) enum Term {
    First,
    Recursive,
}

pub(super) struct Added {
    /// Of all columns, the query's own first.
    names: Vec<String>,
    own: usize,
    /// The values of all columns in the first term, and in the recursive one.
    values: [Vec<String>; 2],
    /// Whether the row that a new one comes from is gone on from.
    condition: Option<String>,
}

impl Added {
    pub fn new(traversal: &Traversal, table: &str, columns: &[OutputColumn]) -> Result<Added> {
        let own: Vec<String> = (0..columns.len()).map(|at| format!("c{at}")).collect();
        let mut added = Added {
            names: columns.iter().map(|it| it.name.clone()).collect(),
            own: columns.len(),
            values: [own.clone(), own],
            condition: None,
        };
        if let Some(search) = &traversal.search {
            let key = added.key("search", &search.columns, table)?;
            let before = format!("c{}", added.names.len());
            let values = match search.breadth_first {
                true => [
                    format!("ROW(0::int8, {key})"),
                    format!("ROW(({before}).f1 + 1, {key})"),
                ],
                false => path(&before, &key),
            };
            added.push("search sequence", &search.sequence, values)?;
        }
        if let Some(cycle) = &traversal.cycle {
            let key = added.key("cycle", &cycle.columns, table)?;
            let (found, otherwise) = (&cycle.found, &cycle.otherwise);
            let [mark, before] = [0, 1].map(|at| format!("c{}", added.names.len() + at));
            // Without ELSE: DataFusion would take the mark for one that is never NULL, and simplify it to one that may be.
            let marks = [
                format!("CASE WHEN false THEN {found} ELSE {otherwise} END"),
                format!(
                    "CASE ROW({key}) = ANY ({before}) WHEN true THEN {found} WHEN false THEN {otherwise} END"
                ),
            ];
            added.push("cycle mark", &cycle.mark, marks)?;
            added.push("cycle path", &cycle.path, path(&before, &key))?;
            added.condition = Some(format!("{mark} <> {found}"));
        }
        Ok(added)
    }

    /// Makes the recursive term give the added columns of the rows of `table` that it reads.
    pub fn hand_on(&self, term: &mut ast::SetExpr, table: &str) -> Result<()> {
        let select = match term {
            ast::SetExpr::Query(inner) => return self.hand_on(&mut inner.body, table),
            ast::SetExpr::Select(select) => select,
            _ => {
                return Err(Error::syntax(
                    "with a SEARCH or CYCLE clause, the right side of the UNION must be a SELECT",
                ));
            }
        };
        let alias = alias_in(&select.from, table).ok_or_else(|| {
            Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!(
                    "with a SEARCH or CYCLE clause, the recursive reference to WITH query \"{table}\" must be at the top level of its right-hand SELECT"
                ),
            )
        })?;
        // It would stand for the added columns too.
        let is_star = |item: &SelectItem| match item {
            SelectItem::Wildcard(_) => true,
            SelectItem::QualifiedWildcard(Qualified::ObjectName(name), _) => {
                object_name(name) == [alias.as_str()]
            }
            _ => false,
        };
        if select.projection.iter().any(is_star) {
            return Err(Error::unsupported(
                "* over the recursive reference of a query with SEARCH or CYCLE",
            ));
        }
        for name in &self.names[self.own..] {
            let parts = [&alias, name].map(|it| ast::Ident::with_quote('"', it));
            let column = ast::Expr::CompoundIdentifier(parts.into());
            select.projection.push(SelectItem::UnnamedExpr(column));
        }
        Ok(())
    }

    /// The columns that a clause names, as a list.
    fn key(&self, clause: &str, names: &[String], table: &str) -> Result<String> {
        let mut key = Vec::new();
        for name in names {
            let mut found = (0..self.own).filter(|at| self.names[*at] == *name);
            let column = found.next().map(|at| format!("c{at}")).ok_or_else(|| {
                Error::syntax(format!(
                    "{clause} column \"{name}\" not in WITH query column list"
                ))
            })?;
            if found.next().is_some() {
                let message = format!("column reference \"{table}.{name}\" is ambiguous");
                return Err(Error::new(SqlState::AMBIGUOUS_COLUMN, message));
            }
            if key.contains(&column) {
                let message = format!("{clause} column \"{name}\" specified more than once");
                return Err(Error::new(SqlState::DUPLICATE_COLUMN, message));
            }
            key.push(column);
        }
        Ok(key.join(", "))
    }

    fn push(&mut self, what: &str, name: &str, values: [String; 2]) -> Result<()> {
        if self.names.iter().any(|it| it == name) {
            return Err(Error::syntax(format!(
                "{what} column name \"{name}\" already used in WITH query column list"
            )));
        }
        self.names.push(name.into());
        for (all, value) in self.values.iter_mut().zip(values) {
            all.push(value);
        }
        Ok(())
    }
}

impl Binder<'_> {
    /// A term's rows with the added columns.
    pub(super) fn with_added(
        &mut self,
        mut bound: Bound,
        added: &Added,
        term: Term,
    ) -> Result<Bound> {
        let values = added.values[term as usize].join(", ");
        let mut text = format!("SELECT {values} FROM \"{TERM}\"");
        if let (Term::Recursive, Some(condition)) = (term, &added.condition) {
            text += &format!(" WHERE {condition}");
        }
        let query = syntax::query(&text)?;
        for (at, column) in bound.columns.iter_mut().enumerate() {
            column.name = format!("c{at}");
        }
        self.common_tables.push(CommonTable {
            name: TERM.into(),
            bound,
        });
        let around = self.deeper(|binder| binder.query(&query, None));
        self.common_tables.pop();
        let mut around = around?;
        rename(&mut around.columns, &added.names, TERM)?;
        Ok(around)
    }
}

/// The keys of all rows from the first to this one.
fn path(before: &str, key: &str) -> [String; 2] {
    let own = format!("ARRAY[ROW({key})]");
    [
        own.clone(),
        format!("pg_catalog.array_cat({before}, {own})"),
    ]
}

/// The name that `table` goes by among these items and their joins.
fn alias_in(from: &[ast::TableWithJoins], table: &str) -> Option<String> {
    from.iter().find_map(|item| {
        let joined = item.joins.iter().map(|join| &join.relation);
        let mut factors = std::iter::once(&item.relation).chain(joined);
        factors.find_map(|factor| match factor {
            ast::TableFactor::Table {
                name,
                alias,
                args: None,
                ..
            } if object_name(name) == [table] => {
                Some(alias.as_ref().map_or(table.into(), |it| fold(&it.name)))
            }
            ast::TableFactor::NestedJoin {
                table_with_joins,
                alias: None,
            } => alias_in(std::slice::from_ref(&**table_with_joins), table),
            _ => None,
        })
    })
}
