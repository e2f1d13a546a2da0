//! Privileges and policies on what a query reads.
//!
//! A relation is checked when FROM names it, with the rights of the session's role, or within a view with those of its owner.
//! If the role may read only some columns, the others are *watched*: an expression that comes to one is refused. Policies
//! become a filter on the table's scan, behind a `barrier`.
//!
//! Changes of rows make queries of their own, and tell by `Mark`s what a FROM item is for.

use super::barrier::barrier;
use super::binder::Binder;
use super::errors::from_datafusion;
use super::expressions::Site;
use super::from::Factor;
use super::later::OpenedRows;
use super::names::object_name;
use super::scope::Scope;
use super::system_columns::names_ctid;
use super::{Planner, ROW_KEY};
use crate::access::policy::{Command, Rows};
use crate::access::{Object, Privileges, Rights, denied};
use crate::catalog::Relation;
use crate::catalog::descriptor::{ObjectId, Table, View};
use crate::pg_catalog::VirtualTable;
use datafusion::common::Column;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan};
use sqlparser::ast;
use sqlparser::tokenizer::Span;
use std::sync::Arc;
use types::{Error, Result, SqlState, SqlType};

/// Stands among the hints of a FROM item, which no statement's text can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mark {
    /// See [`ROW_KEY`].
    Keys,
    /// A view that shows which rows of tables its rows are made of (`dml/row_locks/sources.rs`).
    Sources,
    /// The table that is changed. Its privileges are checked by `dml::permission`, and only marked policies apply.
    Target,
    Policies(Command),
    /// It is without its children.
    Only,
    /// It is from the text of this view.
    OfView(ObjectId),
    /// It is used with the rights of this role: that of a rule's owner.
    As(ObjectId),
    /// The target of the statement that a rule rewrites. That was checked, and only marked policies apply.
    Checked,
}

/// What stands before the role of [`Mark::As`].
const AS: &str = "\u{1}as ";

const MARKS: [(Mark, &str); 8] = [
    (Mark::Sources, "\u{1}sources"),
    (Mark::Checked, "\u{1}checked"),
    (Mark::Only, "\u{1}only"),
    (Mark::Keys, ROW_KEY),
    (Mark::Target, "\u{1}target"),
    (Mark::Policies(Command::Select), "\u{1}select"),
    (Mark::Policies(Command::Update), "\u{1}update"),
    (Mark::Policies(Command::Delete), "\u{1}delete"),
];

impl Mark {
    pub fn put_on(self, factor: &mut ast::TableFactor) {
        if let ast::TableFactor::Table { with_hints, .. } = factor {
            if let Mark::OfView(oid) = self {
                with_hints.push(ast::Expr::value(ast::Value::Number(oid.to_string(), false)));
            }
            if let Mark::As(role) = self {
                with_hints.push(ast::Expr::Identifier(ast::Ident::new(format!(
                    "{AS}{role}"
                ))));
            }
            let names = MARKS.iter().filter(|(mark, _)| *mark == self);
            with_hints.extend(names.map(|(_, name)| ast::Expr::Identifier(ast::Ident::new(*name))));
        }
    }

    pub fn all_of(hints: &[ast::Expr]) -> Vec<Mark> {
        let has = |name: &str| {
            hints
                .iter()
                .any(|hint| matches!(hint, ast::Expr::Identifier(hint) if hint.value == name))
        };
        MARKS
            .iter()
            .filter(|(_, name)| has(name))
            .map(|(mark, _)| *mark)
            .chain(hints.iter().filter_map(|hint| {
                let hint = hint.to_string();
                match hint.strip_prefix(AS) {
                    Some(role) => role.parse().ok().map(Mark::As),
                    None => hint.parse().ok().map(Mark::OfView),
                }
            }))
            .collect()
    }
}

/// A relation and the position of one of its columns.
pub type ColumnId = (ObjectId, usize);

/// Whose columns are noted when they are used.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Noting {
    Nothing,
    Targets,
    /// All relations that the text itself names.
    Named,
}

/// The binder's state in this.
pub(crate) struct Permission<'p> {
    rights: Rights<'p>,
    /// With what a use of each is refused; without an error it is noted.
    watched: Vec<(Column, ColumnId, Option<Error>)>,
    noting: Noting,
    noted: Vec<ColumnId>,
    /// The places of the names by which they were used.
    places: Vec<Span>,
    /// The FROM items that are being bound are locked: these, or all if there are none.
    pub locked: Option<Vec<String>>,
    /// Tables whose policies are being bound.
    in_policies: Vec<ObjectId>,
}

impl<'p> Permission<'p> {
    pub fn new(planner: &Planner<'p>) -> Self {
        Permission {
            rights: planner.rights(),
            watched: Vec::new(),
            noting: Noting::Nothing,
            noted: Vec::new(),
            places: Vec::new(),
            locked: None,
            in_policies: Vec::new(),
        }
    }

    /// Whose privileges count for the relations that are named here.
    pub fn role(&self) -> ObjectId {
        self.rights.authority.role
    }

    /// Before the FROM clause of a query with these clauses. Returns what `locked` is to be afterwards.
    pub fn lock(&mut self, locks: &[ast::LockClause]) -> Option<Vec<String>> {
        if locks.is_empty() {
            return self.locked.clone();
        }
        let names = |lock: &ast::LockClause| {
            let of = lock.of.as_ref().map(object_name).unwrap_or_default();
            let names = syntax::marked_lock(&of).map_or(&of[..], |(_, names)| names);
            (!names.is_empty()).then(|| names.to_vec())
        };
        let names: Option<Vec<_>> = locks.iter().map(names).collect();
        self.locked.replace(names.unwrap_or_default().concat())
    }

    /// [`Permission::uses`] of a value that is written so.
    pub fn uses_as(&mut self, written: &ast::Expr, value: &Expr) -> Result<()> {
        let before = self.noted.len();
        self.uses(value)?;
        if self.noted.len() > before {
            self.places.extend(last_name(written).map(|name| name.span));
        }
        Ok(())
    }

    /// [`Permission::uses`] of `t.*`, which has no place in the text.
    pub fn uses_row(&mut self, relation: &super::scope::Relation) -> Result<()> {
        let before = self.noted.len();
        for column in relation.shown() {
            self.uses(&column.value.expr)?;
        }
        if self.noted.len() > before {
            self.places.push(Span::empty());
        }
        Ok(())
    }

    pub fn notes_for_definition(&self) -> bool {
        matches!(self.noting, Noting::Named)
    }

    /// Whether the value has a column that the role may not read.
    pub fn refuses(&self, value: &Expr) -> bool {
        let mut refused = self
            .watched
            .iter()
            .filter(|(.., refusal)| refusal.is_some());
        refused.any(|(column, ..)| value.column_refs().contains(column))
    }

    /// To be told of every value that is made of columns by their names.
    pub fn uses(&mut self, expr: &Expr) -> Result<()> {
        if self.watched.is_empty() {
            return Ok(());
        }
        // A definition with a whole row needs no single column of it. The fields of `ROW(…)` have been met by themselves.
        let is_wanted = |part: &Expr| match part {
            Expr::ScalarFunction(call) => {
                self.notes_for_definition() && matches!(call.name(), "record of" | "record or null")
            }
            _ => matches!(part, Expr::Column(_) | Expr::OuterReferenceColumn(..)),
        };
        for part in super::subexpressions::collect(std::iter::once(expr), is_wanted) {
            let (Expr::Column(column) | Expr::OuterReferenceColumn(_, column)) = part else {
                continue;
            };
            match self.watched.iter().find(|(watched, ..)| *watched == column) {
                Some((_, _, Some(refusal))) => return Err(refusal.clone()),
                Some((_, id, None)) => self.noted.push(*id),
                None => {}
            }
        }
        Ok(())
    }
}

impl<'a> Planner<'a> {
    pub fn rights(&self) -> Rights<'a> {
        self.settings.authority.rights(self.catalog)
    }

    /// Those with which a view uses its relations.
    pub(crate) fn rights_within(&self, view: &View) -> Rights<'a> {
        match view.has_option("security_invoker") {
            true => self.rights(),
            false => self.rights().of(view.owner),
        }
    }

    /// Those with which the statement's target is changed.
    pub(crate) fn target_rights(&self) -> Rights<'a> {
        let view = self
            .surrounding
            .through_view
            .and_then(|oid| self.catalog.view(oid));
        view.map_or_else(|| self.statement_rights(), |view| self.rights_within(view))
    }

    /// Those with which the statement names its target.
    pub(crate) fn statement_rights(&self) -> Rights<'a> {
        match self.surrounding.rule_owner {
            Some(owner) => self.rights().of(owner),
            None => self.rights(),
        }
    }

    /// The places of the names in an expression that mean columns of a target, and those columns. An empty place stands for a use
    /// without a name of its own.
    pub(crate) fn target_references(
        &self,
        from: &[ast::TableWithJoins],
        expr: &ast::Expr,
        declared: &[Option<SqlType>],
    ) -> Result<(Vec<Span>, Vec<ColumnId>)> {
        let mut binder = Binder::new(self, declared.to_vec());
        binder.permission.noting = Noting::Targets;
        binder.surrounded(|binder| {
            let (_, scope) = binder.from(from, None)?;
            binder.expr(expr, &Site::plain(&scope, "this expression"))
        })?;
        Ok((binder.permission.places, binder.permission.noted))
    }

    /// The types of parameters as an expression over `from` leaves them. `None`: it has a fault.
    pub(crate) fn parameters_after(
        &self,
        from: &[ast::TableWithJoins],
        expr: &ast::Expr,
        declared: &[Option<SqlType>],
    ) -> Option<Vec<Option<SqlType>>> {
        let mut binder = Binder::new(self, declared.to_vec());
        binder.permission.noting = Noting::Targets;
        let bound = binder.surrounded(|binder| {
            let (_, scope) = binder.from(from, None)?;
            binder.expr(expr, &Site::plain(&scope, "this expression"))
        });
        bound.ok().map(|_| binder.into_declared())
    }

    /// The columns that a query uses of the relations that it names, each once and without system columns; and the rows that it opens.
    pub(crate) fn columns_of_query(
        &self,
        query: &ast::Query,
    ) -> Result<(Vec<ColumnId>, OpenedRows)> {
        let mut binder = Binder::new(self, Vec::new());
        binder.opened = Some(OpenedRows::default());
        binder.permission.noting = Noting::Named;
        binder.show_system_columns(query);
        binder.surrounded(|binder| binder.query(query, None))?;
        let mut used = binder.permission.noted;
        used.sort_unstable();
        used.dedup();
        used.retain(|(relation, at)| {
            self.catalog
                .table(*relation)
                .is_none_or(|it| *at < it.columns.len())
        });
        Ok((used, binder.opened.unwrap_or_default()))
    }

    /// The columns that a condition and a select list use, each as often as the binder comes by it.
    pub(crate) fn columns_read(
        &self,
        from: &[ast::TableWithJoins],
        condition: Option<&ast::Expr>,
        items: &[ast::SelectItem],
        noting: Noting,
        declared: &[Option<SqlType>],
    ) -> Result<Vec<ColumnId>> {
        let mut binder = Binder::new(self, declared.to_vec());
        binder.permission.noting = noting;
        let clause = match noting {
            Noting::Named => "POLICY",
            _ => {
                binder.shows_row_keys |=
                    condition.is_some_and(names_ctid) || items.iter().any(names_ctid);
                "WHERE"
            }
        };
        binder.surrounded(|binder| {
            let (_, scope) = binder.from(from, None)?;
            if let Some(condition) = condition {
                binder.condition(condition, &Site::plain(&scope, clause), clause)?;
            }
            binder.items(items, &scope, None).map(drop)
        })?;
        Ok(binder.permission.noted)
    }
}

impl<'p> Binder<'p> {
    /// What is being bound is the text of a view or a policy.
    pub(super) fn is_in_view_or_policy(&self) -> bool {
        self.in_view.is_some() || !self.permission.in_policies.is_empty()
    }

    /// Leaves out the names in other texts that are bound along with the stored one.
    pub(super) fn note_name_of_body(&self, written: &ast::Expr, value: &Expr) {
        let around = &self.planner.surrounding;
        if let Some(names) = around.names
            && let Some(name) = last_name(written)
            && around.variables.is_none_or(|it| it.within.len() == 1)
            && !self.is_in_view_or_policy()
        {
            names.lock().push((super::names::fold(name), value.clone()));
        }
    }

    /// The rights with which names are looked up. Those in views and policies were when these were defined.
    pub(super) fn naming_rights(&self) -> Rights<'p> {
        let is_stored = self.is_in_view_or_policy() || self.planner.surrounding.is_stored;
        match is_stored {
            true => crate::access::Authority::SYSTEM.rights(self.planner.catalog),
            false if self.permission.rights.authority == self.planner.settings.authority => {
                self.planner.author_rights()
            }
            false => self.permission.rights.clone(),
        }
    }

    pub(super) fn may_read_built_in(&self, table: &VirtualTable) -> Result<()> {
        if self.planner.surrounding.is_unchecked
            || self
                .permission
                .rights
                .reads_built_in(table.schema, table.name)
        {
            return Ok(());
        }
        let definition = crate::pg_catalog::definitions::definition(table.schema, table.name);
        let noun = if definition.is_some_and(|it| it.kind == 'r') {
            "table"
        } else {
            "view"
        };
        Err(denied(format!(
            "permission denied for {noun} {}",
            table.name
        )))
    }

    /// Binds something that will be bound again. Its columns and names are noted then.
    pub(super) fn on_trial<T>(&mut self, bind: impl FnOnce(&mut Self) -> T) -> T {
        let (noted, places) = (self.permission.noted.len(), self.permission.places.len());
        let names = self
            .planner
            .surrounding
            .names
            .map(|it| (it, it.lock().len()));
        let bound = bind(self);
        if let Some((names, count)) = names {
            names.lock().truncate(count);
        }
        self.permission.noted.truncate(noted);
        self.permission.places.truncate(places);
        bound
    }

    /// Binds the subquery or view that is called `alias`. A lock on it is one on all of its own FROM items.
    pub(super) fn within_item<T>(
        &mut self,
        alias: Option<&str>,
        bind: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let outer = self.permission.locked.take();
        let is_locked = |names: &&Vec<String>| {
            names.is_empty() || names.iter().any(|it| Some(it.as_str()) == alias)
        };
        self.permission.locked = outer.as_ref().filter(is_locked).map(|_| Vec::new());
        let bound = bind(self);
        self.permission.locked = outer;
        bound
    }

    /// Binds the query of a view with the rights that it has.
    pub(super) fn as_view<T>(&mut self, view: &View, bind: impl FnOnce(&mut Self) -> T) -> T {
        self.with_rights(self.planner.rights_within(view), bind)
    }

    pub(super) fn with_rights<T>(
        &mut self,
        rights: Rights<'p>,
        bind: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let outer = std::mem::replace(&mut self.permission.rights, rights);
        let bound = bind(self);
        self.permission.rights = outer;
        bound
    }

    /// What the role may see of a FROM item.
    pub(super) fn permitted(
        &mut self,
        relation: &Relation,
        mut factor: Factor,
        marks: &[Mark],
    ) -> Result<Factor> {
        let (Some(object), [item]) = (
            self.planner.catalog.object(relation.oid()),
            &factor.names.relations[..],
        ) else {
            return Err(Error::internal("a FROM item is no relation"));
        };
        let is_target = marks.contains(&Mark::Target);
        let needs_rights = !is_target && !marks.contains(&Mark::Checked);
        let is_checked =
            !self.planner.surrounding.is_unchecked && !self.permission.rights.is_superuser;
        if is_checked {
            let mut commands = Vec::new();
            if needs_rights {
                let rights = &self.permission.rights;
                rights.require_columns(object, Privileges::SELECT, &[])?;
                commands.push(Command::Select);
                if self
                    .permission
                    .locked
                    .as_ref()
                    .is_some_and(|names| names.is_empty() || names.contains(&item.alias))
                {
                    rights.require_columns(object, Privileges::UPDATE, &[])?;
                    commands.push(Command::Update);
                }
            }
            commands.extend(marks.iter().filter_map(|mark| match mark {
                Mark::Policies(command) => Some(*command),
                _ => None,
            }));
            if let Relation::Table(table) = relation {
                factor.plan = self.behind_policies(table, &commands, factor.plan)?;
            }
        }
        let is_noted = match self.permission.noting {
            Noting::Nothing => false,
            Noting::Targets => is_target,
            Noting::Named => self.in_view.is_none(),
        };
        if is_noted || is_checked && needs_rights && !object.grants.columns.is_empty() {
            self.watch(object, &factor, is_noted);
        }
        Ok(factor)
    }

    fn watch(&mut self, object: Object<'_>, factor: &Factor, is_noted: bool) {
        let permission = &mut self.permission;
        let positions = self.planner.catalog.column_names(object.oid);
        let columns = factor.names.relations.iter().flat_map(|it| &it.columns);
        // Nobody has privileges on `xmin` but by those on its table.
        let xmin = factor
            .names
            .relations
            .iter()
            .find_map(|it| it.source.as_ref()?.xmin_column());
        let xmin = xmin.zip(columns.clone().last());
        let positions = positions.into_iter().map(|(position, _)| position);
        for (position, visible) in positions.zip(columns).chain(xmin) {
            if is_noted
                || !permission
                    .rights
                    .on_column(object, position)
                    .has_any(Privileges::SELECT)
            {
                for column in visible.value.expr.column_refs() {
                    permission.watched.push((
                        column.clone(),
                        (object.oid, position),
                        (!is_noted).then(|| object.denied()),
                    ));
                }
            }
        }
    }

    fn behind_policies(
        &mut self,
        table: &Table,
        commands: &[Command],
        scan: LogicalPlan,
    ) -> Result<LogicalPlan> {
        let conditions = self
            .permission
            .rights
            .conditions(table, commands, Rows::Stored)?;
        if conditions.is_empty() {
            return Ok(scan);
        }
        let has_subquery = conditions
            .iter()
            .any(|it| crate::ddl::has_subquery(&it.expr));
        if has_subquery && self.permission.in_policies.contains(&table.oid) {
            return Err(Error::new(
                SqlState(*b"42P17"),
                format!(
                    "infinite recursion detected in policy for relation \"{}\"",
                    table.name
                ),
            ));
        }
        // A policy knows the table by its own name, and nothing of the statement around it.
        let mut scope = Scope::of_schema(scan.schema());
        scope
            .relations
            .iter_mut()
            .for_each(|relation| relation.alias.clone_from(&table.name));
        let outer = (std::mem::take(&mut self.common_tables), self.in_view.take());
        self.permission.in_policies.push(table.oid);
        let site = Site::plain(&scope, "POLICY");
        let bound: Result<Vec<Expr>> = conditions
            .iter()
            .map(|it| self.condition(&it.expr, &site, "POLICY"))
            .collect();
        self.permission.in_policies.pop();
        (self.common_tables, self.in_view) = outer;
        let all = bound?
            .into_iter()
            .reduce(Expr::and)
            .expect("there are conditions");
        let filter = Filter::try_new(all, Arc::new(scan)).map_err(from_datafusion)?;
        Ok(barrier(LogicalPlan::Filter(filter)))
    }
}

/// The name of a column, if the expression is one.
pub(crate) fn last_name(expr: &ast::Expr) -> Option<&ast::Ident> {
    match expr {
        ast::Expr::Identifier(name) => Some(name),
        ast::Expr::CompoundIdentifier(path) => path.last(),
        _ => None,
    }
}
