//! The columns that a RETURN or BEGIN ATOMIC body uses: it follows their renaming, goes with them, and keeps them from getting another type.
//!
//! Only the planner knows which words mean a column. So the column gets a twin that is called [`PROBE`], and each word in turn is
//! replaced by that name. The word means the column if the planner misses the name without the twin, and with it finds all names in the
//! relations in which it found them before. The same comparison checks the new text after a renaming.

use super::create::check_body;
use super::dependents::shown;
use super::standard_body::{Forms, keep_name, target_of};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{Column, Descriptor, ObjectId, Table};
use crate::catalog::routines::{Language, Routine};
use crate::catalog::row_types::row_type_oid;
use crate::ddl::drop::Plan;
use crate::ddl::rule::columns::width;
use crate::ddl::view::quoted_ident;
use crate::ddl::view_text::PROBE;
use crate::ddl::{DdlContext, quote_ident};
use crate::query::names::output_name;
use datafusion::logical_expr::Expr;
use parking_lot::Mutex;
use sqlparser::ast::{self, SelectItem, VisitorMut};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::lexer::{Token, TokenKind, tokenize};
use txn::kv::LockMode;
use types::{Error, Result, SqlState};

/// To be called after a definition, with the catalog from before it.
pub(in crate::ddl) async fn follow(d: &mut DdlContext<'_>, before: &Arc<Catalog>) -> Result<()> {
    let now = Arc::clone(d.catalog);
    // By the old name and the new one.
    let mut changed: BTreeMap<_, Vec<ObjectId>> = BTreeMap::new();
    for oid in d
        .changed_since(before)
        .into_iter()
        .filter(|it| now.relation(*it).is_some())
    {
        let names = BTreeMap::from_iter(now.column_names(oid));
        for (position, old) in before.column_names(oid) {
            let new = names.get(&position).copied();
            if new != Some(old) {
                changed.entry((old, new)).or_default().push(oid);
            }
        }
    }
    for ((name, new), relations) in changed {
        let column = Wanted {
            catalog: before,
            relations,
            name,
        };
        if let Some(new) = new {
            rename(d, &column, new).await?;
        } else if let users @ [_, ..] = &column.users(d)?[..] {
            let table = before.table(column.relations[0]).map_or("", |it| &it.name);
            let (what, cascade) = (format!("column {name} of table {table}"), d.cascades);
            let mut plan = Plan::default();
            plan.add_routines(d, &what, |it| users.iter().any(|own| own.oid == it.oid));
            plan.execute(d, &what, cascade).await?;
        }
    }
    Ok(())
}

/// 0A000 if a body uses the column, in this table or in one below it.
pub(in crate::ddl) fn refuse_new_type(
    d: &DdlContext<'_>,
    table: &Arc<Table>,
    name: &str,
) -> Result<()> {
    // Both are refused for another reason.
    if table.partition.is_some() || table.column(name).is_none() {
        return Ok(());
    }
    let relations = d
        .catalog
        .with_descendants(table)
        .iter()
        .map(|it| it.oid)
        .collect();
    let column = Wanted {
        catalog: d.catalog,
        relations,
        name,
    };
    let Some(routine) = column.users(d)?.pop() else {
        return Ok(());
    };
    let message = "cannot alter type of a column used by a function or procedure";
    let detail = format!("{} depends on column \"{name}\"", shown(d, &routine));
    Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).detail(detail))
}

/// The FROM item in which a name was found, and whether that is of an outer query. `None`: it is a parameter.
type Source = Option<(Option<String>, bool)>;

/// Plans a body. Returns where these names were found, each time that the planner came by one, and what has stopped it.
pub(super) fn plan(
    d: &DdlContext<'_>,
    catalog: &Arc<Catalog>,
    routine: &Routine,
    names: &[&str],
) -> (Vec<Source>, Option<Error>) {
    let met = Mutex::new(Vec::new());
    let planned = d.analyser.planner_for(catalog).and_then(|mut planner| {
        planner.surrounding.is_stored = true;
        planner.surrounding.names = Some(&met);
        check_body(&planner, &Arc::new(routine.clone()))
    });
    let source = |(_, value): (String, Expr)| {
        let column = match &value {
            Expr::OuterReferenceColumn(_, column) => column,
            other => other.column_refs().into_iter().min()?,
        };
        Some((
            column.relation.as_ref().map(ToString::to_string),
            value.contains_outer(),
        ))
    };
    let wanted = met
        .into_inner()
        .into_iter()
        .filter(|(name, _)| names.contains(&name.as_str()));
    (wanted.map(source).collect(), planned.err())
}

async fn rename(d: &mut DdlContext<'_>, column: &Wanted<'_>, new: &str) -> Result<()> {
    let (names, mut renamed) = ([column.name, new], Vec::new());
    for known in column.routines(d) {
        d.statement.pace().await?;
        let mut routine = Routine::clone(&*d.lock_routine(known.oid, LockMode::Update).await?);
        // One that fails already has no meaning to keep.
        let (sources, None) = plan(d, column.catalog, &routine, &names) else {
            continue;
        };
        keep_name(&mut routine, column.name)?;
        let words = column.words(d, &routine)?;
        if !words.is_empty() {
            routine = replaced(&routine, &words, new);
            d.put_unchecked(Descriptor::Routine(routine.clone()))?;
        }
        renamed.push((routine, sources));
    }
    // They may call each other.
    for (routine, before) in renamed {
        if !matches!(plan(d, d.catalog, &routine, &names), (now, None) if now == before) {
            let what = format!(
                "renaming a column in the way that {} uses it",
                shown(d, &routine)
            );
            return Err(Error::unsupported(what)
                .hint("Drop the function, rename the column, and create the function again."));
        }
    }
    Ok(())
}

/// The column of a name in some relations of a catalog.
struct Wanted<'a> {
    catalog: &'a Arc<Catalog>,
    relations: Vec<ObjectId>,
    name: &'a str,
}

impl Wanted<'_> {
    /// Those whose bodies have it within reach.
    fn routines(&self, d: &DdlContext<'_>) -> Vec<Arc<Routine>> {
        let reaches = |routine: &&Arc<Routine>| {
            let has = |oid: &ObjectId| {
                routine.depends_on.contains(oid)
                    || routine.types().any(|it| it == row_type_oid(*oid))
            };
            routine.language == Language::StandardSql && self.relations.iter().any(has)
        };
        d.catalog
            .routines(d.database)
            .filter(reaches)
            .cloned()
            .collect()
    }

    fn users(&self, d: &DdlContext<'_>) -> Result<Vec<Arc<Routine>>> {
        let mut users = Vec::new();
        for routine in self.routines(d) {
            let (forms, mut aliased) = (Forms::of(&routine), Routine::clone(&routine));
            keep_name(&mut aliased, self.name)?;
            if forms.joined_by.iter().any(|it| it == self.name)
                || forms
                    .inserts
                    .iter()
                    .any(|it| self.is_filled_by(&routine, it))
                || !self.words(d, &aliased)?.is_empty()
            {
                users.push(routine);
            }
        }
        Ok(users)
    }

    /// Whether an INSERT without a list of columns has a value for it.
    fn is_filled_by(&self, routine: &Routine, insert: &ast::Insert) -> bool {
        let target =
            target_of(self.catalog, routine, insert).filter(|it| self.relations.contains(it));
        let (Some(target), Some(source), []) = (target, &insert.source, &insert.columns[..]) else {
            return false;
        };
        let columns = self.catalog.column_names(target).into_iter();
        columns
            .take(width(source).unwrap_or(usize::MAX))
            .any(|(_, name)| name == self.name)
    }

    /// The words of a body that mean it.
    fn words(&self, d: &DdlContext<'_>, routine: &Routine) -> Result<Vec<Token>> {
        let quoted = ast::Ident::with_quote('"', self.name).to_string();
        let mut words = tokenize(&routine.body)?;
        words.retain(|word| match word.kind {
            TokenKind::Name | TokenKind::Keyword(_) => {
                word.text(&routine.body).to_ascii_lowercase() == self.name
            }
            _ => word.text(&routine.body) == quoted,
        });
        if words.is_empty() {
            return Ok(words);
        }
        let (twins, names) = (self.with_twins(), [self.name, PROBE]);
        let (before, _) = plan(d, &twins, routine, &names);
        let misses = |error: &Error| match error.state {
            SqlState::UNDEFINED_COLUMN => error.message.contains(PROBE),
            // A parameter that lacks a field is taken for a table.
            state => state == SqlState::UNDEFINED_TABLE,
        };
        let mut found = Vec::new();
        for word in words {
            let probe = replaced(routine, &[word], PROBE);
            let finds_twin = match plan(d, &twins, &probe, &names) {
                (sources, None) => sources == before,
                // GROUP BY, for one, may still have the other name.
                (sources, Some(error)) => !misses(&error) && before.starts_with(&sources),
            };
            if finds_twin
                && plan(d, self.catalog, &probe, &[])
                    .1
                    .as_ref()
                    .is_some_and(misses)
            {
                found.push(word);
            }
            crate::cancel::check()?;
        }
        Ok(found)
    }

    fn with_twins(&self) -> Arc<Catalog> {
        let (mut catalog, mut seen) = (Catalog::clone(self.catalog), BTreeSet::new());
        let tables = self
            .relations
            .iter()
            .filter_map(|it| self.catalog.table(*it));
        for table in tables.flat_map(|it| self.catalog.with_descendants(it)) {
            if let Some(own) = table.column(self.name).filter(|_| seen.insert(table.oid)) {
                let mut table = Table::clone(&table);
                table.columns.push(Column::new(PROBE, own.sql_type.clone()));
                table.successor = None;
                catalog.put(Descriptor::Table(table));
            }
        }
        Arc::new(catalog)
    }
}

fn replaced(routine: &Routine, words: &[Token], name: &str) -> Routine {
    let (mut routine, name) = (routine.clone(), quote_ident(name));
    for word in words.iter().rev() {
        routine.body.replace_range(word.start()..word.end(), &name);
    }
    routine
}

/// Makes an alias of this name of output columns, by which outer queries and ORDER BY may know them.
pub(super) struct KeptName<'a>(pub &'a str);

impl KeptName<'_> {
    fn keep_in(&self, items: &mut [SelectItem]) -> ControlFlow<()> {
        for item in items {
            if let SelectItem::UnnamedExpr(expr) = item
                && output_name(expr) == self.0
            {
                *item = SelectItem::ExprWithAlias {
                    expr: expr.clone(),
                    alias: quoted_ident(self.0),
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
