//! The relations in the text of a definition as a session would write them: without the schema where its search path finds them.
//!
//! Stored texts have all schemas. Programs that keep a schema in a file, or compare the objects of two schemas, expect none.

use super::common_names::CommonNames;
use crate::context::StatementContext;
use crate::pg_catalog::relations::database;
use crate::pg_catalog::virtual_tables;
use crate::query::names::object_name;
use sqlparser::ast::{self, VisitMut, VisitorMut};
use std::borrow::Cow;
use std::ops::ControlFlow;
use types::Result;

/// `parse` reads the text.
pub fn with_short_names<'t, T: VisitMut + ToString>(
    ctx: &StatementContext,
    text: &'t str,
    parse: fn(&str) -> Result<T>,
) -> Cow<'t, str> {
    let shortened = parse(text)
        .ok()
        .and_then(|mut tree| shorten(ctx, &mut tree).then(|| tree.to_string()));
    shortened.map_or(Cow::Borrowed(text), Cow::Owned)
}

/// Returns whether it has changed a name.
pub(super) fn shorten(ctx: &StatementContext, tree: &mut impl VisitMut) -> bool {
    let mut names = ShortNames {
        ctx,
        hidden: CommonNames::default(),
        is_changed: false,
    };
    let _ = syntax::walk::visit_mut(tree, &mut names);
    names.is_changed
}

struct ShortNames<'a> {
    ctx: &'a StatementContext,
    hidden: CommonNames,
    is_changed: bool,
}

impl ShortNames<'_> {
    fn shorten(&mut self, written: &mut ast::ObjectName) {
        let (ctx, parts) = (self.ctx, object_name(written));
        let [schema, name] = &parts[..] else {
            return;
        };
        let path = &ctx.settings.search_path;
        let found = ctx.catalog.resolve(database(ctx), path, None, name);
        let found_in = found.and_then(|it| ctx.catalog.schema(it.schema()));
        if found_in.is_some_and(|it| it.name == *schema)
            && !self.hidden.contains(name)
            && virtual_tables().lookup("pg_catalog", name).is_none()
        {
            written.0.remove(written.0.len() - 2);
            self.is_changed = true;
        }
    }
}

impl VisitorMut for ShortNames<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        self.hidden.enter(query);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.hidden.leave();
        ControlFlow::Continue(())
    }

    fn pre_visit_statement(&mut self, statement: &mut ast::Statement) -> ControlFlow<()> {
        if let ast::Statement::Insert(insert) = statement
            && let ast::TableObject::TableName(name) = &mut insert.table
        {
            self.shorten(name);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<()> {
        if let ast::TableFactor::Table {
            name, args: None, ..
        } = factor
        {
            self.shorten(name);
        }
        ControlFlow::Continue(())
    }
}
