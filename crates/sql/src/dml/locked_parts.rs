//! Queries inside of a statement that lock rows become parts of it that run before the rest.
//!
//! `UPDATE jobs … WHERE id = (SELECT id FROM jobs … LIMIT 1 FOR UPDATE SKIP LOCKED)` is planned as
//! `WITH part AS (SELECT id FROM jobs … LIMIT 1 FOR UPDATE SKIP LOCKED) UPDATE jobs … WHERE id = (SELECT * FROM part)`:
//! the rows are locked once, whatever the way on which the rest finds its own. If one of them refers to the query around it, all become calls.

use crate::query::{locking_calls, names};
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

/// The same statement with [calls](locking_calls) in the place of the queries that [`hoisted`] makes parts of.
pub fn with_calls(query: &ast::Query) -> Result<ast::Query> {
    /// Replaces the outermost of them.
    #[derive(Default)]
    struct Calls {
        /// How many queries are open, and how many of them within one that locks rows.
        depth: usize,
        within: usize,
        /// The depth of the query of an INSERT. Nothing stands around that, so it can be a part.
        inserted: usize,
        has_part: bool,
    }
    impl VisitorMut for Calls {
        type Break = types::Error;
        fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<types::Error> {
            self.depth += 1;
            if let ast::SetExpr::Insert(ast::Statement::Insert(insert)) = query.body.as_ref()
                && insert
                    .source
                    .as_ref()
                    .is_some_and(|it| !it.locks.is_empty())
            {
                (self.inserted, self.has_part) = (self.depth + 1, true);
            }
            let is_inner = self.depth > 1 && self.depth != self.inserted;
            self.within += usize::from(self.within > 0 || is_inner && !query.locks.is_empty());
            ControlFlow::Continue(())
        }
        fn post_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<types::Error> {
            if self.within == 1 {
                match locking_calls::as_call(query) {
                    Ok(call) => *query = call,
                    Err(error) => return ControlFlow::Break(error),
                }
            }
            if self.depth == self.inserted {
                self.inserted = 0;
            }
            (self.depth, self.within) = (self.depth - 1, self.within.saturating_sub(1));
            ControlFlow::Continue(())
        }
    }
    let mut calls = Calls::default();
    let mut replace = |query: &mut ast::Query| {
        let walked = syntax::walk::visit_mut(query, &mut calls);
        walked.break_value().map_or(Ok(()), Err)
    };
    let mut whole = query.clone();
    let mut with = whole.with.take();
    for cte in with.iter_mut().flat_map(|with| &mut with.cte_tables) {
        replace(&mut cte.query)?;
    }
    replace(&mut whole)?;
    whole.with = with;
    match calls.has_part {
        true => Ok(hoisted(&whole)?.unwrap_or(whole)),
        false => Ok(whole),
    }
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
    /// How many calls of [`with_calls`] are open. Their queries stay.
    calls: usize,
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

    /// The same for the query of an INSERT, whose literals stay in place.
    fn take_inserted(&mut self, source: &mut ast::Query) -> Result<()> {
        let items = untyped_outside(source);
        self.take(source, &[])?;
        if let (Some(items), ast::SetExpr::Select(shown), Some(part)) =
            (items, source.body.as_mut(), self.found.last_mut())
        {
            let names = (0..items.len()).map(column_name);
            part.alias.columns = names
                .map(|name| ast::TableAliasColumnDef {
                    name,
                    data_type: None,
                })
                .collect();
            shown.projection = items;
        }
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
        if let ast::SetExpr::Insert(ast::Statement::Insert(insert)) = query.body.as_mut()
            && let Some(source) = insert.source.as_mut().filter(|it| !it.locks.is_empty())
        {
            self.take_inserted(source)?;
        }
        Ok(())
    }
}

impl VisitorMut for Hoist {
    type Break = types::Error;

    fn pre_visit_table_factor(&mut self, item: &mut ast::TableFactor) -> ControlFlow<types::Error> {
        self.calls += usize::from(locking_calls::is_call(item));
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(
        &mut self,
        item: &mut ast::TableFactor,
    ) -> ControlFlow<types::Error> {
        self.calls -= usize::from(locking_calls::is_call(item));
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<types::Error> {
        if self.calls > 0 {
            self.levels.push(Vec::new());
            return ControlFlow::Continue(());
        }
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

/// Literals and parameters in the query of an INSERT take the types of their columns, which a part does not know. Returns the select
/// list that has them beside the other columns of `query`. `None`: it has none, or a star.
fn untyped_outside(query: &mut ast::Query) -> Option<Vec<ast::SelectItem>> {
    let ast::SetExpr::Select(select) = query.body.as_mut() else {
        return None;
    };
    let (mut inside, mut outside) = (select.projection.clone(), Vec::new());
    let mut has_untyped = false;
    for (number, item) in inside.iter_mut().enumerate() {
        let (ast::SelectItem::UnnamedExpr(expr) | ast::SelectItem::ExprWithAlias { expr, .. }) =
            item
        else {
            return None;
        };
        let shown = if matches!(expr, ast::Expr::Value(_)) {
            has_untyped = true;
            std::mem::replace(expr, ast::Expr::value(ast::Value::Null))
        } else {
            ast::Expr::Identifier(column_name(number))
        };
        outside.push(ast::SelectItem::UnnamedExpr(shown));
    }
    has_untyped.then(|| {
        select.projection = inside;
        outside
    })
}

/// Of a column of such a part.
fn column_name(number: usize) -> ast::Ident {
    super::updatable::quoted(&format!("{MARK}column {number}"))
}

/// Whether a query names a relation without its schema.
pub(crate) fn mentions(query: &ast::Query, name: &str) -> bool {
    let found = syntax::walk::relations(query, |relation| {
        match names::object_name(relation).as_slice() {
            [own] if own == name => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    });
    found.is_break()
}
