//! The columns that a RETURN or BEGIN ATOMIC body uses: it follows their renaming, goes with them, keeps them from getting another type, and
//! does not take later ones for them.
//!
//! Its words are found by a twin, as [`sources`] says, but among tokens, since a body is several statements. The sources also check the new
//! text after a renaming. Where that fails, the column keeps its old name as an alias (`body_aliases`), and the other words are qualified.

use super::body_aliases::{self, Item, with_aliases};
use super::create::check_body;
use super::dependents::shown;
use super::standard_body::{Forms, keep_name, target_of};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{Column, Descriptor, ObjectId, Table};
use crate::catalog::routines::{Language, Routine};
use crate::catalog::row_types::row_type_oid;
use crate::ddl::drop::Plan;
use crate::ddl::rule::columns::width;
use crate::ddl::sources::{self, Found, PROBE, Source};
use crate::ddl::{DdlContext, quote_ident};
use crate::query::Planner;
use crate::query::type_names::mentions;
use sqlparser::ast;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use syntax::lexer::{Token, TokenKind, tokenize};
use txn::kv::LockMode;
use types::{Error, Result, SqlState};

/// To be called after a definition, with the catalog from before it.
pub(in crate::ddl) async fn follow(d: &mut DdlContext<'_>, before: &Arc<Catalog>) -> Result<()> {
    let reshaped = follow_columns(d, before).await?;
    let now = Arc::clone(d.catalog);
    let mut added: BTreeMap<&str, Vec<ObjectId>> = BTreeMap::new();
    for oid in &reshaped {
        for name in sources::added_columns(before, &now, *oid) {
            added.entry(name).or_default().push(*oid);
        }
    }
    let added = Vec::from_iter(added.into_iter().map(|(name, relations)| Wanted {
        catalog: &now,
        relations,
        name,
    }));
    // Routines, each with a new column that qualifying has not kept out.
    let mut taken = BTreeSet::new();
    for column in &added {
        // Before the lists of aliases change, which fit only one of the two catalogs.
        let qualified = |d: &DdlContext<'_>, routine: &Routine| {
            if !column.takes_a_word(d, before, routine)? {
                return Ok(None);
            }
            let mut explicit = routine.clone();
            qualify(d, before, &mut explicit, column.name)?;
            if column.takes_a_word(d, before, &explicit)? {
                taken.insert((routine.oid, column.name));
            }
            Ok(Some(explicit))
        };
        column.change_routines(d, qualified).await?;
    }
    body_aliases::follow(d, before, &reshaped).await?;
    for column in &added {
        let hidden = |d: &DdlContext<'_>, routine: &Routine| {
            column.hidden(d, routine, taken.contains(&(routine.oid, column.name)))
        };
        column.change_routines(d, hidden).await?;
    }
    Ok(())
}

/// Rewrites the users of renamed columns, and drops those of dropped ones. Returns the relations that have got or lost columns.
async fn follow_columns(d: &mut DdlContext<'_>, before: &Arc<Catalog>) -> Result<Vec<ObjectId>> {
    let now = Arc::clone(d.catalog);
    // By the old name and the new one.
    let mut changed: BTreeMap<_, Vec<ObjectId>> = BTreeMap::new();
    let mut reshaped = Vec::new();
    for oid in d
        .changed_since(before)
        .into_iter()
        .filter(|it| now.relation(*it).is_some())
    {
        let names = BTreeMap::from_iter(now.column_names(oid));
        let known = before.column_names(oid);
        if !known.is_empty() && !names.keys().eq(known.iter().map(|it| &it.0)) {
            reshaped.push(oid);
        }
        for (position, old) in known {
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
    Ok(reshaped)
}

/// 0A000 if a body uses one of the columns, in this table or in one below it. Since `before` the statement has only dropped things:
/// bodies that go with those do not count.
pub(in crate::ddl) async fn refuse_new_types(
    d: &mut DdlContext<'_>,
    before: &Arc<Catalog>,
    table: &Arc<Table>,
    names: &[String],
) -> Result<()> {
    follow_columns(d, before).await?;
    names
        .iter()
        .try_for_each(|name| refuse_new_type(d, before, table, name))
}

fn refuse_new_type(
    d: &DdlContext<'_>,
    catalog: &Arc<Catalog>,
    table: &Arc<Table>,
    name: &str,
) -> Result<()> {
    // Both are refused for another reason.
    if table.partition.is_some() || table.column(name).is_none() {
        return Ok(());
    }
    let relations = catalog
        .with_descendants(table)
        .iter()
        .map(|it| it.oid)
        .collect();
    let column = Wanted {
        catalog,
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

/// Plans a body. Returns where these names were found, each time that the planner came by one, and what has stopped it.
pub(super) fn plan(
    d: &DdlContext<'_>,
    catalog: &Arc<Catalog>,
    routine: &Routine,
    names: &[&str],
) -> Found {
    let plan = |planner: &Planner<'_>| check_body(planner, &Arc::new(routine.clone()));
    sources::found(d, catalog, |it| names.contains(&it), plan)
}

async fn rename(d: &mut DdlContext<'_>, column: &Wanted<'_>, new: &str) -> Result<()> {
    let (names, mut renamed) = ([column.name, new], Vec::new());
    let holds = |d: &DdlContext<'_>, routine: &Routine, before: &[Source]| matches!(plan(d, d.catalog, routine, &names), (now, None) if now == before);
    for known in column.routines(d) {
        d.statement.pace().await?;
        let mut old = Routine::clone(&*d.lock_routine(known.oid, LockMode::Update).await?);
        // One that fails already has no meaning to keep.
        let (mut sources, None) = plan(d, column.catalog, &old, &names) else {
            continue;
        };
        keep_name(&mut old, column.name)?;
        let mut routine = replaced(&old, &column.words(d, &old)?, &quote_ident(new));
        if Forms::of(&old).may_join_by(column.name) || !holds(d, &routine, &sources) {
            let mut explicit = with_aliases(column.catalog, &old, |item| {
                if let Some(at) = column.place_in(item) {
                    item.cover(at);
                }
            })?;
            for name in names {
                qualify(d, column.catalog, &mut explicit, name)?;
            }
            sources = plan(d, column.catalog, &explicit, &names).0;
            routine = replaced(&explicit, &column.words(d, &explicit)?, &quote_ident(new));
        }
        if routine.body != old.body {
            d.put_unchecked(Descriptor::Routine(routine.clone()))?;
        }
        renamed.push((routine, sources));
    }
    // They may call each other.
    for (routine, before) in renamed {
        if !holds(d, &routine, &before) {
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

/// Writes the columns of a name with their relations, and the parameter by its number, so that no renamed column is taken for them.
fn qualify(
    d: &DdlContext<'_>,
    catalog: &Arc<Catalog>,
    routine: &mut Routine,
    name: &str,
) -> Result<()> {
    keep_name(routine, name)?;
    let (mut before, _) = plan(d, catalog, routine, &[name]);
    let parameter = routine.inputs().position(|it| it.name == name);
    // Each with whether it is the parameter.
    let mut texts = BTreeSet::from_iter(parameter.map(|at| (format!("${}", at + 1), true)));
    // A merged column is that of neither side.
    if !Forms::of(routine).may_join_by(name) {
        for relation in sources::item_names(&before) {
            texts.insert((
                format!("{}.{}", quote_ident(relation), quote_ident(name)),
                false,
            ));
        }
    }
    for word in words_of(routine, name)?.into_iter().rev() {
        if routine.body[..word.start()].ends_with('.') {
            continue;
        }
        for (text, is_parameter) in &texts {
            crate::cancel::check()?;
            let probe = replaced(routine, &[word], text);
            if let (now, None) = plan(d, catalog, &probe, &[name])
                && now.iter().flatten().eq(before.iter().flatten())
                && (now.len() < before.len()) == *is_parameter
            {
                (*routine, before) = (probe, now);
                break;
            }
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
        let has_rows = |routine: &Routine| {
            routine
                .types()
                .any(|own| self.relations.iter().any(|it| row_type_oid(*it) == own))
        };
        let with_rows = Vec::from_iter(d.catalog.routines(d.database).filter(|it| has_rows(it)));
        let reaches = |routine: &&Arc<Routine>| {
            routine.language == Language::StandardSql
                && (self
                    .relations
                    .iter()
                    .any(|it| routine.depends_on.contains(it))
                    || with_rows
                        .iter()
                        .any(|it| it.oid == routine.oid || mentions(&routine.body, it.oid)))
        };
        d.catalog
            .routines(d.database)
            .filter(reaches)
            .cloned()
            .collect()
    }

    /// Locks only those that `change` gives another body.
    async fn change_routines(
        &self,
        d: &mut DdlContext<'_>,
        mut change: impl FnMut(&DdlContext<'_>, &Routine) -> Result<Option<Routine>>,
    ) -> Result<()> {
        for known in self.routines(d) {
            d.statement.pace().await?;
            if change(d, &known)?.is_some() {
                let locked = d.lock_routine(known.oid, LockMode::Update).await?;
                if let Some(routine) = change(d, &locked)? {
                    d.put_unchecked(Descriptor::Routine(routine))?;
                }
            }
        }
        Ok(())
    }

    /// Of a new column: whether a word that has meant a parameter or another column would mean it.
    fn takes_a_word(
        &self,
        d: &DdlContext<'_>,
        before: &Arc<Catalog>,
        routine: &Routine,
    ) -> Result<bool> {
        if words_of(routine, self.name)?.is_empty() {
            return Ok(false);
        }
        let [then, now] = [before, self.catalog].map(|it| plan(d, it, routine, &[self.name]));
        Ok(then.1.is_none() && then != now)
    }

    /// A new column gets an alias if it still takes a word, or a join would go by it.
    fn hidden(
        &self,
        d: &DdlContext<'_>,
        routine: &Routine,
        takes_a_word: bool,
    ) -> Result<Option<Routine>> {
        let forms = Forms::of(routine);
        if !takes_a_word && !forms.may_join_by(self.name) {
            return Ok(None);
        }
        // The other side of a natural join may be a subquery.
        let is_needed =
            takes_a_word || forms.has_natural_join && !words_of(routine, self.name)?.is_empty();
        let (mut having, mut is_hidden) = (0, false);
        let hidden = with_aliases(d.catalog, routine, |item| {
            having += item.names().filter(|it| *it == self.name).count();
            if let Some(at) = self.place_in(item).filter(|at| *at >= item.aliases.len()) {
                item.hide(at);
                is_hidden = true;
            }
        })?;
        Ok((is_hidden && (is_needed || having > 1)).then_some(hidden))
    }

    fn users(&self, d: &DdlContext<'_>) -> Result<Vec<Arc<Routine>>> {
        let mut users = Vec::new();
        for routine in self.routines(d) {
            let (forms, mut aliased) = (Forms::of(&routine), Routine::clone(&routine));
            keep_name(&mut aliased, self.name)?;
            if self.is_joined_or_aliased(d, &routine, &forms)?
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

    fn place_in(&self, item: &Item) -> Option<usize> {
        let at = item.columns.iter().position(|(_, name)| name == self.name);
        at.filter(|_| self.relations.contains(&item.relation))
    }

    /// Whether a body joins by it, or uses it under an alias.
    fn is_joined_or_aliased(
        &self,
        d: &DdlContext<'_>,
        routine: &Routine,
        forms: &Forms,
    ) -> Result<bool> {
        let (mut own, mut all) = (Vec::new(), Vec::new());
        let hidden = with_aliases(self.catalog, routine, |item| {
            all.extend(item.names().cloned());
            if let Some(at) = self.place_in(item)
                && (at < item.aliases.len() || forms.may_join_by(self.name))
            {
                own.extend(item.names().nth(at).cloned());
                item.hide(at);
            }
        })?;
        if own.is_empty() {
            return Ok(false);
        }
        let is_shared = |name: &String| all.iter().filter(|it| *it == name).count() > 1;
        let names = Vec::from_iter(own.iter().map(String::as_str));
        let [with, without] = [routine, &hidden].map(|it| {
            let (sources, error) = plan(d, self.catalog, it, &names);
            (sources, error.is_some())
        });
        Ok(with != without || forms.has_natural_join && own.iter().any(is_shared))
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
        let words = words_of(routine, self.name)?;
        if words.is_empty() {
            return Ok(words);
        }
        let (twins, names) = (self.with_twins(), [self.name, PROBE]);
        // Where the column has an alias, no word is its name.
        let beside_twins = |routine: &Routine| {
            with_aliases(&twins, routine, |item| {
                if self
                    .place_in(item)
                    .is_some_and(|at| at < item.aliases.len())
                {
                    item.hide(item.columns.len() - 1);
                }
            })
        };
        let (before, _) = plan(d, &twins, &beside_twins(routine)?, &names);
        let misses = |error: &Error| match error.state {
            SqlState::UNDEFINED_COLUMN => error.message.contains(PROBE),
            // A parameter that lacks a field is taken for a table.
            state => state == SqlState::UNDEFINED_TABLE,
        };
        let mut found = Vec::new();
        for word in words {
            let probe = replaced(routine, &[word], &quote_ident(PROBE));
            // It may have been a keyword.
            let Ok(hiding) = beside_twins(&probe) else {
                continue;
            };
            let finds_twin = match plan(d, &twins, &hiding, &names) {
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
        let views = self
            .relations
            .iter()
            .filter_map(|it| self.catalog.view(*it));
        let tables = tables.flat_map(|it| self.catalog.with_descendants(it));
        // A table stands in for a view, whose query has no such column.
        for table in tables.chain(views.map(|it| Arc::new(it.as_target()))) {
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

/// The words of a body that spell a name.
fn words_of(routine: &Routine, name: &str) -> Result<Vec<Token>> {
    let quoted = ast::Ident::with_quote('"', name).to_string();
    let mut words = tokenize(&routine.body)?;
    words.retain(|word| match word.kind {
        TokenKind::Name | TokenKind::Keyword(_) => {
            word.text(&routine.body).to_ascii_lowercase() == name
        }
        _ => word.text(&routine.body) == quoted,
    });
    Ok(words)
}

fn replaced(routine: &Routine, words: &[Token], text: &str) -> Routine {
    let mut routine = routine.clone();
    for word in words.iter().rev() {
        routine.body.replace_range(word.start()..word.end(), text);
    }
    routine
}
