//! Which names mean WITH queries, during a walk over a tree (PostgreSQL's manual, section 7.8).
//!
//! In `WITH orders AS (SELECT * FROM orders) SELECT * FROM orders` the first is the table.

use super::names::ident;
use sqlparser::ast::Query;

#[derive(Default)]
pub(super) struct CommonNames {
    /// One for each query around the walk's place.
    levels: Vec<Level>,
}

struct Level {
    names: Vec<String>,
    /// How many of them are known. Without RECURSIVE, each is from its end on.
    known: usize,
}

impl CommonNames {
    pub fn enter(&mut self, query: &Query) {
        let tables = query.with.iter().flat_map(|with| &with.cte_tables);
        let names = Vec::from_iter(tables.map(|it| ident(&it.alias.name)));
        let is_recursive = query.with.as_ref().is_some_and(|with| with.recursive);
        let known = if is_recursive { names.len() } else { 0 };
        self.levels.push(Level { names, known });
    }

    /// The first queries that a walk meets within another are those of its WITH.
    pub fn leave(&mut self) {
        self.levels.pop();
        if let Some(around) = self.levels.last_mut() {
            around.known += 1;
        }
    }

    pub fn contains(&self, name: &str) -> bool {
        let mut known = self
            .levels
            .iter()
            .flat_map(|it| it.names.iter().take(it.known));
        known.any(|it| it == name)
    }
}
