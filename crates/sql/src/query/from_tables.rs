//! FROM items that name or hold rows: tables, views, common tables, derived tables.

use super::binder::{Binder, Bound};
use super::errors::from_datafusion;
use super::foreign_scan::ForeignData;
use super::from::Factor;
use super::in_order::{columns_needed, has_kept_call, items_with};
use super::later::later_name;
use super::names::{fold, object_name};
use super::output_columns::rename;
use super::output_columns::unqualified;
use super::permission::Mark;
use super::provider::TableData;
use super::scope::{HIDDEN, Relation, Scope, Typed, Visible};
use super::select::parse_query;
use super::sequence_table::{self, SequenceRow};
use super::virtual_table::VirtualData;
use crate::catalog::Relation as CatalogRelation;
use crate::catalog::descriptor::{Sequence, Table, View};
use crate::catalog::xmin::{XMIN_ATTRIBUTE, mentions_xmin};
use crate::foreign::RemoteTable;
use crate::pg_catalog::VirtualTable;
use datafusion::common::{Column, TableReference};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Subquery, TableSource};
use sqlparser::ast;
use std::sync::Arc;
use types::{Error, Result, SqlState, SqlType};

impl Binder<'_> {
    pub(super) fn table(
        &mut self,
        name: &ast::ObjectName,
        alias: Option<&ast::TableAlias>,
        marks: &[Mark],
    ) -> Result<Factor> {
        let view = marks.iter().find_map(|mark| match mark {
            Mark::OfView(oid) => self.planner.catalog.view(*oid).cloned(),
            // Rows may be found by a key that is newer than the view.
            Mark::Target => {
                let view = self
                    .planner
                    .catalog
                    .view(self.planner.surrounding.through_view?)?;
                Some(Arc::new(View {
                    known_columns: Vec::new(),
                    ..(**view).clone()
                }))
            }
            _ => None,
        });
        let Some(view) = view else {
            let role = marks.iter().find_map(|mark| match mark {
                Mark::As(role) => Some(*role),
                Mark::Target => self.planner.surrounding.rule_owner,
                _ => None,
            });
            return match role.map(|role| self.planner.rights().of(role)) {
                Some(rights) => {
                    self.with_rights(rights, |binder| binder.named_relation(name, alias, marks))
                }
                None => self.named_relation(name, alias, marks),
            };
        };
        let outer = self.in_view.replace(Arc::clone(&view));
        let found = self.as_view(&view, |binder| binder.named_relation(name, alias, marks));
        self.in_view = outer;
        found
    }

    fn named_relation(
        &mut self,
        name: &ast::ObjectName,
        alias: Option<&ast::TableAlias>,
        marks: &[Mark],
    ) -> Result<Factor> {
        let keyed = marks.contains(&Mark::Keys);
        let names = object_name(name);
        let (schema, relation) = match names.as_slice() {
            [relation] => (None, relation.as_str()),
            [schema, relation] => (Some(schema.as_str()), relation.as_str()),
            [database, schema, relation] if *database == *self.planner.settings.database => {
                (Some(schema.as_str()), relation.as_str())
            }
            _ => {
                return Err(Error::unsupported(format!(
                    "cross-database references are not implemented: \"{}\"",
                    names.join(".")
                )));
            }
        };
        if schema.is_none()
            && let Some(found) = self
                .common_tables
                .iter()
                .rev()
                .find(|t| t.name == relation)
                .cloned()
        {
            self.note_named(relation)?;
            let shown = alias.map_or_else(|| relation.to_string(), |a| fold(&a.name));
            return self.derived(found.bound, &shown, alias, false);
        }
        let virtual_tables = self.planner.virtual_tables.clone();
        let built_in = match schema {
            Some(schema) => virtual_tables.lookup(schema, relation),
            None => virtual_tables.lookup("pg_catalog", relation),
        };
        let built_in = built_in.or_else(|| {
            // These are also where their extension is installed.
            let (catalog, name) = (self.planner.catalog, "pg_stat_statements");
            let table = virtual_tables.lookup("pg_catalog", relation)?;
            let extension = catalog.extension_by_name(self.planner.database, name)?;
            (relation.starts_with(name) && catalog.reaches(extension, &[], schema)).then_some(table)
        });
        if let Some(table) = built_in {
            self.may_read_built_in(table)?;
            return self.virtual_table(table, alias);
        }
        let planner = self.planner;
        let search_path = self.search_path();
        let found =
            self.naming_rights()
                .relation(planner.database, &search_path, schema, relation)?;
        let factor = match found.clone() {
            CatalogRelation::Table(table) => {
                let only = syntax::is_only(name) || marks.contains(&Mark::Only);
                self.stored_table(&table, schema, alias, keyed, only)
            }
            CatalogRelation::View(view) => self.view(&view, alias, marks),
            CatalogRelation::Sequence(sequence) => self.sequence(&sequence, schema, alias),
            CatalogRelation::Index(..) => Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("cannot open relation \"{relation}\""),
            )
            .detail("This operation is not supported for indexes.")),
        }?;
        self.permitted(&found, factor, marks)
    }

    fn search_path(&self) -> Vec<String> {
        let user = self.planner.settings.user.as_ref();
        self.planner
            .settings
            .search_path
            .iter()
            .map(|s| {
                if s == "$user" {
                    user.to_string()
                } else {
                    s.clone()
                }
            })
            .collect()
    }

    fn stored_table(
        &mut self,
        table: &Arc<Table>,
        schema: Option<&str>,
        alias: Option<&ast::TableAlias>,
        keyed: bool,
        only: bool,
    ) -> Result<Factor> {
        self.depends_on(table.oid, table.version);
        let mut table = table.with_xmin(self.shows_xmin);
        if only && table.is_inherited() {
            Arc::make_mut(&mut table).inheritance.children.clear();
        }
        let source = self.source_of(&table, keyed);
        let columns = table
            .live_columns()
            .map(|(position, c)| {
                (
                    c.name.clone(),
                    c.sql_type.clone(),
                    table.oid,
                    match c.is_xmin {
                        true => XMIN_ATTRIBUTE,
                        false => (position + 1) as i16,
                    },
                )
            })
            .collect();
        let schema = match alias {
            Some(_) => None,
            None => self
                .planner
                .catalog
                .schema(table.schema)
                .map(|s| s.name.clone())
                .or_else(|| schema.map(str::to_string)),
        };
        let stored = Some((table.clone(), only));
        let mut factor = self.scan(&table.name, schema, source, columns, alias, stored)?;
        let known = self.known_columns(table.oid);
        if known < table.columns.len() {
            let known = table.shown_columns().filter(|(at, _)| *at < known);
            Self::hide_later(&mut factor.names, known.count());
        }
        let columns = factor.names.relations.iter().flat_map(|it| &it.columns);
        let xmin = columns.filter(|it| it.attribute == XMIN_ATTRIBUTE);
        (self.xmin_columns).extend(xmin.filter_map(|it| it.value.expr.try_as_col().cloned()));
        Ok(factor)
    }

    fn source_of(&mut self, table: &Arc<Table>, keyed: bool) -> Arc<dyn TableSource> {
        if let Some(remote) = RemoteTable::of(table, self.planner.catalog, self.permission.role()) {
            if let Some(calls) = self.planner.surrounding.calls {
                // Only such a statement can spool its rows to disk.
                calls.lock().needs_session = true;
            }
            return provider_as_source(Arc::new(ForeignData::new(remote, keyed)));
        }
        let data = match keyed || self.shows_row_keys {
            true => TableData::with_keys(table.clone()),
            false => TableData::new(table.clone()),
        };
        provider_as_source(Arc::new(data.with_definitions(self.planner)))
    }

    fn sequence(
        &mut self,
        sequence: &Sequence,
        schema: Option<&str>,
        alias: Option<&ast::TableAlias>,
    ) -> Result<Factor> {
        self.saw_volatility(crate::functions::Volatility::Volatile);
        self.depends_on(sequence.oid, sequence.version);
        let source = provider_as_source(Arc::new(SequenceRow::new(sequence)));
        let columns = sequence_table::COLUMNS.into_iter().zip(1..);
        let columns = columns
            .map(|((name, ty), attribute)| (name.to_string(), ty, sequence.oid, attribute))
            .collect();
        let schema = schema.filter(|_| alias.is_none()).map(str::to_string);
        self.scan(&sequence.name, schema, source, columns, alias, None)
    }

    fn virtual_table(
        &mut self,
        table: &Arc<VirtualTable>,
        alias: Option<&ast::TableAlias>,
    ) -> Result<Factor> {
        self.saw_volatility(crate::functions::Volatility::Stable);
        if let Some(calls) = self.planner.surrounding.calls {
            // Their rows are stored, and read at the statement's snapshot.
            calls.lock().shares_snapshot |= table.name.starts_with("pg_largeobject")
                || crate::sagas::views::has(table.schema, table.name)
                || crate::subscriptions::views::has(table.schema, table.name)
                || crate::replicated::views::has(table.schema, table.name);
        }
        let source = provider_as_source(Arc::new(VirtualData::new(table.clone())));
        let columns = table
            .columns
            .iter()
            .enumerate()
            .map(|(i, (name, ty))| ((*name).to_string(), ty.clone(), table.oid, (i + 1) as i16))
            .collect();
        let schema = alias.is_none().then(|| table.schema.to_string());
        let mut factor = self.scan(table.name, schema, source, columns, alias, None)?;
        if let Some(definition) = crate::pg_catalog::definitions::definition_by_oid(table.oid) {
            for relation in &mut factor.names.relations {
                relation.catalog_key = definition.primary_key();
                // `(row).name` must find a column by its alias.
                relation.row.catalog = alias
                    .is_none_or(|it| it.columns.is_empty())
                    .then_some(table.oid);
            }
        }
        Ok(factor)
    }

    /// `table`: the stored one, and whether ONLY stands before it.
    fn scan(
        &mut self,
        name: &str,
        schema: Option<String>,
        source: Arc<dyn TableSource>,
        columns: Vec<(String, SqlType, u32, i16)>,
        alias: Option<&ast::TableAlias>,
        table: Option<(Arc<Table>, bool)>,
    ) -> Result<Factor> {
        let (table, only) = table.unzip();
        let shown = alias.map_or_else(|| name.to_string(), |a| fold(&a.name));
        let qualifier = self.qualifier(&shown);
        let reference = TableReference::bare(qualifier.clone());
        let plan = match table.as_ref().filter(|it| it.spans_tables()) {
            Some(parent) => {
                let keyed = source.schema().column_with_name(super::ROW_KEY).is_some();
                self.partition_rows(parent, &reference, keyed, only == Some(true))?
            }
            None => LogicalPlanBuilder::scan(reference.clone(), source, None)
                .map_err(from_datafusion)?,
        };
        let plan = plan.build().map_err(from_datafusion)?;
        let hidden = table.as_ref().and_then(|it| it.hidden_column());
        let is_hidden = |attribute: i16| {
            attribute == XMIN_ATTRIBUTE || hidden.is_some_and(|at| at + 1 == attribute as usize)
        };
        let count = columns.iter().filter(|it| !is_hidden(it.3)).count();
        let mut aliases = column_aliases(alias, &shown, count)?.into_iter();
        let columns = columns
            .into_iter()
            .map(|(name, ty, oid, attribute)| {
                let column = Column::new(Some(reference.clone()), &name);
                let hidden = is_hidden(attribute);
                Visible {
                    name: if hidden {
                        name
                    } else {
                        aliases.next().unwrap_or(name)
                    },
                    hidden,
                    value: Typed::new(Expr::Column(column), ty),
                    declared_modifier: true,
                    table: oid,
                    attribute,
                    domain: self.planner.catalog.column_domain(oid, attribute),
                }
            })
            .collect();
        let mut names = Scope::default();
        names.add(Relation {
            alias: shown,
            schema,
            columns,
            source: table,
            catalog_key: &[],
            scalar: false,
            row: Default::default(),
        })?;
        Ok(Factor {
            plan,
            names,
            absorbed_left: false,
        })
    }

    fn view(
        &mut self,
        view: &Arc<View>,
        alias: Option<&ast::TableAlias>,
        marks: &[Mark],
    ) -> Result<Factor> {
        self.depends_on(view.oid, view.version);
        let mut query = parse_query(&view.query)?;
        if marks.contains(&Mark::Sources) {
            crate::dml::show_sources(self.planner, &mut query)?;
        }
        let shown = alias.map_or_else(|| view.name.clone(), |a| fold(&a.name));
        // The view's text was written where none of this statement's WITH queries is known.
        let hidden = std::mem::take(&mut self.common_tables);
        let outer = self.in_view.replace(Arc::clone(view));
        let shows_xmin = std::mem::replace(&mut self.shows_xmin, mentions_xmin(&view.query));
        let bound = self.as_view(view, |binder| {
            binder.within_item(Some(&shown), |binder| {
                binder.deeper(|binder| binder.query(&query, None))
            })
        });
        self.shows_xmin = shows_xmin;
        self.in_view = outer;
        self.common_tables = hidden;
        let bound = self.settle_unknowns(bound?)?;
        // In release 0.1 `pg_current_xact_id()` was a `bigint`.
        let mut kept = Vec::from_iter(bound.columns.iter().map(|it| it.ty.clone()));
        for (ty, (_, declared)) in kept.iter_mut().zip(&view.columns) {
            if types::packed::xid::XID8.is(ty) {
                ty.clone_from(declared);
            }
        }
        let mut bound = self.coerce_columns(bound, &kept)?;
        if view.has_option("security_barrier") {
            bound.plan = super::barrier::barrier(bound.plan);
        }
        let declared: Vec<String> = view.columns.iter().map(|(name, _)| name.clone()).collect();
        rename(&mut bound.columns, &declared, &view.name)?;
        // A client that looked up the table's column would take its NOT NULL and its keys for the view's.
        for (column, attribute) in bound.columns.iter_mut().take(declared.len()).zip(1..) {
            (column.table, column.attribute) = (view.oid, attribute);
            column.domain = self.planner.catalog.column_domain(view.oid, attribute);
        }
        let mut factor = self.derived(bound, &shown, alias, false)?;
        if self.known_columns(view.oid) < declared.len() {
            Self::hide_later(&mut factor.names, self.known_columns(view.oid));
        }
        let schema = self.planner.catalog.schema(view.schema);
        for relation in &mut factor.names.relations {
            relation.row.view = Some(Arc::clone(view));
            relation.schema = schema.filter(|_| alias.is_none()).map(|it| it.name.clone());
        }
        Ok(factor)
    }

    pub(super) fn derived(
        &mut self,
        bound: Bound,
        shown: &str,
        alias: Option<&ast::TableAlias>,
        lateral: bool,
    ) -> Result<Factor> {
        let qualifier = self.qualifier(shown);
        let reference = TableReference::bare(qualifier.clone());
        for name in bound.columns.iter().map(|it| &it.internal) {
            if self.gives_xmin(&bound.plan, name) {
                (self.xmin_columns).push(Column::new(Some(reference.clone()), name));
            }
        }
        let mut plan = unqualified(bound.plan, &bound.columns)?;
        // These are there for what their calls do, as is a column of type void.
        let calls = if self.has_effects {
            items_with(&plan, has_kept_call)
        } else {
            Vec::new()
        };
        let acting = bound
            .columns
            .iter()
            .filter(|it| it.ty == SqlType::Void || calls.contains(&it.internal.as_str()));
        let acting = Vec::from_iter(acting.map(|it| Column::new_unqualified(&it.internal)));
        if !acting.is_empty() {
            plan = columns_needed(acting, Arc::new(plan)).map_err(from_datafusion)?;
        }
        let outer_ref_columns = super::nested::free_references(&plan);

        let plan = if lateral && !outer_ref_columns.is_empty() {
            LogicalPlan::Subquery(Subquery {
                subquery: Arc::new(plan),
                outer_ref_columns,
                spans: Default::default(),
            })
        } else {
            plan
        };
        let plan = LogicalPlanBuilder::from(plan)
            .alias(reference.clone())
            .and_then(|b| b.build())
            .map_err(from_datafusion)?;
        let aliases = column_aliases(alias, shown, bound.columns.len())?;
        let columns = bound
            .columns
            .into_iter()
            .enumerate()
            .map(|(i, column)| Visible {
                hidden: column.name.starts_with(HIDDEN) || later_name(&column.name).is_some(),
                name: match (aliases.get(i), column.name.strip_prefix(HIDDEN)) {
                    (Some(alias), _) => alias.clone(),
                    (None, Some(name)) => name.to_owned(),
                    (None, None) => column.name,
                },
                value: Typed::new(
                    Expr::Column(Column::new(Some(reference.clone()), column.internal)),
                    column.ty,
                ),
                declared_modifier: column.declared_modifier,
                table: column.table,
                attribute: column.attribute,
                domain: column.domain,
            })
            .collect();
        let mut names = Scope::default();
        names.add(Relation {
            alias: shown.to_string(),
            schema: None,
            columns,
            source: None,
            catalog_key: &[],
            scalar: false,
            row: Default::default(),
        })?;
        Ok(Factor {
            plan,
            names,
            absorbed_left: false,
        })
    }
}

pub(super) fn column_aliases(
    alias: Option<&ast::TableAlias>,
    table: &str,
    available: usize,
) -> Result<Vec<String>> {
    let aliases: Vec<String> = alias
        .map(|a| a.columns.iter().map(|c| fold(&c.name)).collect())
        .unwrap_or_default();
    if aliases.len() > available {
        return Err(Error::new(
            SqlState::INVALID_COLUMN_REFERENCE,
            format!(
                "table \"{table}\" has {available} columns available but {} columns specified",
                aliases.len()
            ),
        ));
    }
    Ok(aliases)
}
