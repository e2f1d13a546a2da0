//! The text of a body that is written with RETURN or BEGIN ATOMIC. Its names keep the meaning that they had, as those of a view.

use super::body_aliases::Items;
use super::body_columns::plan;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{Descriptor, ObjectId, Table};
use crate::catalog::routines::Routine;
use crate::context::StatementContext;
use crate::ddl::definition_types::NthConstant;
use crate::ddl::view_text::Moved;
use crate::ddl::{DdlContext, definition_types, short_names, view};
use crate::query::names::{object_name, output_name};
use crate::routines::{PlannedCalls, program};
use sqlparser::ast::{self, SelectItem, VisitMut, Visitor, VisitorMut};
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::Statement;
use txn::kv::LockMode;
use types::{Error, Result, SqlState};

/// What is done to each statement of a body.
pub(super) enum Edit<'a, 'd> {
    Bind(&'a DdlContext<'d>, &'a PlannedCalls),
    Follow(Moved<'a>),
    Alias(KeptName<'a>),
    Items(Items<'a>),
    Shorten(&'a StatementContext),
    Label(&'a mut NthConstant<'d>),
}

/// Of a new routine, with the calls that planning its body has found.
pub(super) fn bind(d: &DdlContext<'_>, routine: &mut Routine, calls: &PlannedCalls) -> Result<()> {
    calls.must_be_bound()?;
    rewrite(routine, Edit::Bind(d, calls))?;
    if !Forms::of(routine).has_groups {
        return Ok(());
    }
    let needs_key = |table: &&Arc<Table>| {
        let mut catalog = Catalog::clone(d.catalog);
        catalog.put(Descriptor::Table(Table {
            primary_key: None,
            sharding: Default::default(),
            ..Table::clone(table)
        }));
        let (_, failure) = plan(d, &Arc::new(catalog), routine, &[]);
        failure.is_some_and(|it| it.state == SqlState::GROUPING_ERROR)
    };
    let tables = routine
        .depends_on
        .iter()
        .filter_map(|it| d.catalog.table(*it));
    routine.grouped_by_keys = tables.filter(needs_key).map(|it| it.oid).collect();
    Ok(())
}

/// The constraints without which a routine cannot be made, and which a dump must therefore have before it.
pub(crate) fn constraints_of_body(catalog: &Catalog, routine: &Routine) -> Vec<ObjectId> {
    if routine.depends_on.is_empty() {
        return Vec::new();
    }
    let named = Forms::of(routine).inserts.into_iter().filter_map(|insert| {
        let Some(ast::OnInsert::OnConflict(on)) = &insert.on else {
            return None;
        };
        let Some(ast::ConflictTarget::OnConstraint(name)) = &on.conflict_target else {
            return None;
        };
        let table = catalog.table(target_of(catalog, routine, &insert)?)?;
        crate::ddl::comment::constraint_oid(table, object_name(name).last()?)
    });
    let keys = routine
        .grouped_by_keys
        .iter()
        .filter_map(|it| catalog.table(*it)?.primary_key.as_ref());
    named.chain(keys.map(|it| it.constraint_oid)).collect()
}

/// `body` is a text of the routine's: see [`short_names`].
pub(crate) fn body_with_short_names(
    ctx: &StatementContext,
    routine: &Routine,
    body: String,
) -> String {
    if routine.depends_on.is_empty() {
        return body;
    }
    let mut shown = Routine {
        body,
        ..routine.clone()
    };
    // If that fails, the text stays as it is.
    let _ = rewrite(&mut shown, Edit::Shorten(ctx));
    shown.body
}

/// Gives the output columns of a name that name as their alias.
pub(super) fn keep_name(routine: &mut Routine, name: &str) -> Result<()> {
    rewrite(routine, Edit::Alias(KeptName(name)))
}

/// The relation that an INSERT in a body writes.
pub(super) fn target_of(
    catalog: &Catalog,
    routine: &Routine,
    insert: &ast::Insert,
) -> Option<ObjectId> {
    let ast::TableObject::TableName(name) = &insert.table else {
        return None;
    };
    let [schema, name]: [String; 2] = object_name(name).try_into().ok()?;
    Some(
        catalog
            .resolve(routine.database, &[], Some(&schema), &name)?
            .oid(),
    )
}

/// The parts of a body that need something of a table which no expression names.
#[derive(Default)]
pub(super) struct Forms {
    pub inserts: Vec<ast::Insert>,
    /// The columns of USING.
    joined_by: Vec<String>,
    pub has_natural_join: bool,
    has_groups: bool,
}

impl Forms {
    pub fn of(routine: &Routine) -> Forms {
        let mut forms = Forms::default();
        for fragment in program(routine).iter().flat_map(|it| &it.fragments) {
            let _ = match &fragment.statement {
                Statement::Query(query) | Statement::ChangeWith(query) => {
                    syntax::walk::visit(query, &mut forms)
                }
                Statement::Change(change) => syntax::walk::visit(change, &mut forms),
                _ => continue,
            };
        }
        forms
    }

    /// Whether a join may merge columns of this name.
    pub fn may_join_by(&self, name: &str) -> bool {
        self.has_natural_join || self.joined_by.iter().any(|it| it == name)
    }

    fn add_joins(&mut self, from: &[ast::TableWithJoins]) {
        for join in from.iter().flat_map(|it| &it.joins) {
            match view::constraint_of(&join.join_operator) {
                Some(ast::JoinConstraint::Using(names)) => {
                    self.joined_by.extend(names.iter().flat_map(object_name))
                }
                Some(ast::JoinConstraint::Natural) => self.has_natural_join = true,
                _ => {}
            }
        }
    }
}

impl Visitor for Forms {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &ast::Statement) -> ControlFlow<()> {
        use ast::UpdateTableFromKind::{AfterSet, BeforeSet};
        match statement {
            ast::Statement::Insert(insert) => self.inserts.push(insert.clone()),
            ast::Statement::Update(ast::Update {
                from: Some(AfterSet(from) | BeforeSet(from)),
                ..
            })
            | ast::Statement::Delete(ast::Delete {
                using: Some(from), ..
            }) => self.add_joins(from),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &ast::Select) -> ControlFlow<()> {
        self.has_groups |=
            matches!(&select.group_by, ast::GroupByExpr::Expressions(keys, _) if !keys.is_empty());
        self.add_joins(&select.from);
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> ControlFlow<()> {
        if let ast::TableFactor::NestedJoin {
            table_with_joins, ..
        } = factor
        {
            self.add_joins(std::slice::from_ref(&**table_with_joins));
        }
        ControlFlow::Continue(())
    }
}

/// Gives a relation another schema or name in all bodies that name it. Both are `[schema, name]`.
pub(in crate::ddl) async fn relation_moved(
    d: &mut DdlContext<'_>,
    relation: ObjectId,
    old: [&str; 2],
    new: [&str; 2],
) -> Result<()> {
    let naming = Vec::from_iter(
        (d.catalog.routines(d.database))
            .filter(|it| it.depends_on.contains(&relation))
            .map(|it| it.oid),
    );
    for oid in naming {
        let mut routine = (*d.lock_routine(oid, LockMode::Update).await?).clone();
        // It may have been replaced meanwhile.
        if routine.depends_on.contains(&relation) {
            rewrite(&mut routine, Edit::Follow(Moved { old, new }))?;
            d.put_unchecked(Descriptor::Routine(routine))?;
        }
    }
    Ok(())
}

pub(super) fn rewrite(routine: &mut Routine, mut edit: Edit<'_, '_>) -> Result<()> {
    let refused = |what| Error::unsupported(format!("{what} in an unquoted SQL function body"));
    // As one that returns a set, its last query gets no LIMIT.
    let whole = program(&Routine {
        returns_set: true,
        ..routine.clone()
    })?;
    let (mut texts, relations) = (Vec::new(), &mut routine.depends_on);
    for fragment in whole.fragments {
        let value = fragment
            .statement
            .lone_expression()
            .filter(|_| fragment.is_expression);
        let text = match (&fragment.statement, value) {
            (_, Some(value)) => format!("RETURN {}", edit.apply(value, relations)?),
            (Statement::Query(query) | Statement::ChangeWith(query), _) => {
                edit.apply(query, relations)?
            }
            (Statement::Change(change), _) => edit.apply(change, relations)?,
            _ => return Err(refused("a utility statement")),
        };
        let text = syntax::changes_in_own_words(&text);
        if !fragment.is_expression && Statement::parse(&text).is_err() {
            return Err(refused("this form of a statement"));
        }
        texts.push(text);
    }
    routine.body = texts.join(";\n ") + if routine.body.ends_with(';') { ";" } else { "" };
    Ok(())
}

impl Edit<'_, '_> {
    /// The new text. The `relations` that are found for the first time are added.
    fn apply<T: VisitMut + Clone + ToString>(
        &mut self,
        tree: &T,
        relations: &mut Vec<ObjectId>,
    ) -> Result<String> {
        let mut tree = tree.clone();
        match self {
            Edit::Bind(d, calls) => {
                calls.bind(&mut tree, &|written, planned| written == planned)?;
                definition_types::bind_expression(d, &mut tree);
                let (tree, found) = view::bound(d, &tree, true)?;
                relations.extend(found);
                Ok(tree.to_string())
            }
            Edit::Alias(name) => {
                let _ = syntax::walk::visit_mut(&mut tree, name);
                Ok(tree.to_string())
            }
            Edit::Items(items) => {
                let _ = syntax::walk::visit_mut(&mut tree, items);
                Ok(tree.to_string())
            }
            Edit::Shorten(ctx) => {
                short_names::shorten(ctx, &mut tree);
                Ok(tree.to_string())
            }
            Edit::Label(constant) => {
                constant.replace_in(&mut tree);
                Ok(tree.to_string())
            }
            Edit::Follow(moved) => {
                let _ = syntax::walk::visit_mut(&mut tree, moved);
                Ok(tree.to_string())
            }
        }
    }
}

/// Makes an alias of this name of output columns, by which outer queries and ORDER BY may know them.
pub(super) struct KeptName<'a>(&'a str);

impl KeptName<'_> {
    fn keep_in(&self, items: &mut [SelectItem]) -> ControlFlow<()> {
        for item in items {
            if let SelectItem::UnnamedExpr(expr) = item
                && output_name(expr) == self.0
            {
                *item = SelectItem::ExprWithAlias {
                    expr: expr.clone(),
                    alias: view::quoted_ident(self.0),
                };
            }
        }
        ControlFlow::Continue(())
    }
}

impl VisitorMut for KeptName<'_> {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<()> {
        self.keep_in(&mut select.projection)
    }

    fn pre_visit_statement(&mut self, statement: &mut ast::Statement) -> ControlFlow<()> {
        let returning = match statement {
            ast::Statement::Insert(it) => it.returning.as_deref_mut(),
            ast::Statement::Update(it) => it.returning.as_deref_mut(),
            ast::Statement::Delete(it) => it.returning.as_deref_mut(),
            _ => None,
        };
        self.keep_in(returning.unwrap_or_default())
    }
}
