//! Queries inside of a statement that lock rows become parts of it that run before the rest.
//!
//! `UPDATE jobs … WHERE id = (SELECT id FROM jobs … LIMIT 1 FOR UPDATE SKIP LOCKED)` is planned as
//! `WITH part AS (SELECT id FROM jobs … LIMIT 1 FOR UPDATE SKIP LOCKED) UPDATE jobs … WHERE id = (SELECT * FROM part)`:
//! the rows are locked once, whatever the way on which the rest finds its own.

use crate::query::names;
use sqlparser::ast::{self, VisitorMut};
use std::ops::ControlFlow;
use syntax::MARK;
use types::Result;

/// A statement as a query whose WITH has all parts, if a query inside of it locks rows.
pub fn hoisted(query: &ast::Query) -> Result<Option<ast::Query>> {
    if !locks_inside(query) {
        return Ok(None);
    }
    let mut whole = query.clone();
    let mut hoist = Hoist::default();
    let mut with = whole.with.take();
    let mut tables = Vec::new();
    for mut cte in with
        .iter_mut()
        .flat_map(|w| std::mem::take(&mut w.cte_tables))
    {
        // A WITH query that locks rows itself is a part as it stands.
        hoist.inside(&mut cte.query)?;
        tables.append(&mut hoist.found);
        tables.push(cte);
    }
    hoist.inside(&mut whole)?;
    tables.append(&mut hoist.found);
    let mut with = with.unwrap_or_else(no_tables);
    with.cte_tables = tables;
    whole.with = Some(with);
    Ok(Some(whole))
}

/// The same statement without locking clauses inside.
pub fn without_locks(query: &ast::Query) -> ast::Query {
    struct Clear;
    impl VisitorMut for Clear {
        type Break = ();
        fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
            query.locks.clear();
            ControlFlow::Continue(())
        }
    }
    let mut query = query.clone();
    let _ = syntax::walk::visit_mut(&mut query, &mut Clear);
    query
}

/// A query to put another body into.
pub fn no_query() -> Result<ast::Query> {
    syntax::query("SELECT 1").map(|query| *query)
}

pub fn no_tables() -> ast::With {
    ast::With {
        with_token: ast::helpers::attached_token::AttachedToken::empty(),
        recursive: false,
        cte_tables: Vec::new(),
    }
}

/// Whether a query inside of this one locks rows.
pub fn locks_inside(query: &ast::Query) -> bool {
    struct Look {
        depth: usize,
    }
    impl ast::Visitor for Look {
        type Break = ();
        fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
            self.depth += 1;
            match self.depth > 1 && !query.locks.is_empty() {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        }
        fn post_visit_query(&mut self, _: &ast::Query) -> ControlFlow<()> {
            self.depth -= 1;
            ControlFlow::Continue(())
        }
    }
    syntax::walk::visit(query, &mut Look { depth: 0 }).is_break()
}

#[derive(Default)]
struct Hoist {
    /// Parts, in the order in which they must run.
    found: Vec<ast::Cte>,
    made: usize,
    /// WITH queries in reach at each level of queries, without those of the whole statement.
    levels: Vec<Vec<ast::Cte>>,
    /// The next query is not looked at itself.
    enters: bool,
}

impl Hoist {
    /// Takes the queries that lock rows out of `query`, but for itself.
    fn inside(&mut self, query: &mut ast::Query) -> Result<()> {
        let entered = std::mem::replace(&mut self.enters, true);
        let result = syntax::walk::visit_mut(query, self);
        self.enters = entered;
        match result {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(error) => Err(error),
        }
    }

    /// Makes a query a part, and leaves its rows in its place.
    fn take(&mut self, query: &mut ast::Query, siblings: &[ast::Cte]) -> Result<()> {
        let name = format!("{MARK}locked {}", self.made);
        self.made += 1;
        let shown = syntax::query(&format!("SELECT * FROM \"{name}\""))?;
        let mut part = std::mem::replace(query, *shown);
        let outer = self.levels.iter().flatten().chain(siblings);
        let mut around: Vec<ast::Cte> = Vec::new();
        for cte in outer.rev() {
            let name = names::fold(&cte.alias.name);
            if mentions(&part, &name) || around.iter().any(|other| mentions(&other.query, &name)) {
                around.insert(0, cte.clone());
            }
        }
        if !around.is_empty() {
            let with = part.with.get_or_insert_with(no_tables);
            around.append(&mut with.cte_tables);
            with.cte_tables = around;
        }
        let levels = std::mem::take(&mut self.levels);
        self.inside(&mut part)?;
        self.levels = levels;
        self.found.push(ast::Cte {
            alias: ast::TableAlias {
                explicit: true,
                name: ast::Ident::with_quote('"', name),
                columns: Vec::new(),
                at: None,
            },
            query: Box::new(part),
            from: None,
            materialized: None,
            closing_paren_token: ast::helpers::attached_token::AttachedToken::empty(),
        });
        Ok(())
    }

    fn look(&mut self, query: &mut ast::Query) -> Result<()> {
        if !std::mem::take(&mut self.enters) && !query.locks.is_empty() {
            self.take(query, &[])?;
        }
        let mut reached = Vec::new();
        for cte in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            if !cte.query.locks.is_empty() {
                self.take(&mut cte.query, &reached)?;
            }
            reached.push(cte.clone());
        }
        self.levels.push(reached);
        Ok(())
    }
}

impl VisitorMut for Hoist {
    type Break = types::Error;

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<types::Error> {
        match self.look(query) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => ControlFlow::Break(error),
        }
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<types::Error> {
        self.levels.pop();
        ControlFlow::Continue(())
    }
}

/// Whether a query names a relation without its schema.
fn mentions(query: &ast::Query, name: &str) -> bool {
    let found = syntax::walk::relations(query, |relation| {
        match names::object_name(relation).as_slice() {
            [own] if own == name => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    });
    found.is_break()
}
