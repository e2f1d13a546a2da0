//! RETURNING.

use super::adopt;
use super::images::{Changed, Images, relation_names};
use super::joined_names::JoinedNames;
use super::prepared::Prepared;
use super::row_query::RowQuery;
use crate::catalog::descriptor::{Column as TableColumn, Table};
use crate::context::StatementContext;
use crate::direct::scalar::{Input, Scalar};
use crate::query::partitions::LEAF;
use crate::query::planner::{AnalyzedQuery, Planner};
use crate::query::system_columns::names_column;
use crate::query::{ChangeList, HIDDEN, Runtime, TABLE_OID, WITNESS, names};
use crate::response::ResultColumn;
use crate::waiting::settled;
use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{Expr, LogicalPlan};
use sqlparser::ast;
use std::borrow::Cow;
use std::collections::BTreeSet;
use types::{Datum, Error, Result, Row, SqlType};

/// Where a returned value comes from.
enum Value {
    /// The written row.
    Target(Scalar),
    /// The written row, and behind it what the query found with the row.
    Both(Scalar),
    /// A column of the query that found the row.
    Joined(usize),
    /// A column of one of the row's own queries.
    Query { query: usize, column: usize },
}

pub struct Returning {
    pub columns: Vec<ResultColumn>,
    values: Vec<Value>,
    /// Some have calls that are to be waited for.
    waits: bool,
    /// For items with subqueries.
    queries: Vec<RowQuery>,
    /// Columns of the target, those that were dropped too.
    width: usize,
    /// The last of those is `tableoid`.
    has_table_oid: bool,
    /// The written row has its old and its new image behind it.
    has_images: bool,
    /// The queries also take what was found with the row, from this column on.
    queried_from: Option<usize>,
}

/// A RETURNING clause, and the relations that it may name.
pub(super) struct Clause<'a> {
    pub items: &'a [ast::SelectItem],
    pub target: &'a Prepared,
    /// The target as a FROM item.
    pub relation: &'a ast::TableFactor,
    pub from: &'a [ast::TableWithJoins],
    /// The column of the query that the first of its items will be.
    pub first: usize,
}

impl Clause<'_> {
    fn shown(&self) -> String {
        match self.relation {
            ast::TableFactor::Table {
                alias: Some(alias), ..
            } => names::fold(&alias.name),
            _ => self.target.table.name.clone(),
        }
    }

    fn names_table_oid(&self) -> bool {
        self.items.iter().any(|item| names_column(item, TABLE_OID))
            && self.target.table.column_position(TABLE_OID).is_none()
    }

    /// Each column of the other relations, with the name of its relation.
    fn others(
        &self,
        planner: &Planner<'_>,
        declared: &[Option<SqlType>],
    ) -> Result<Vec<(String, ast::SelectItem)>> {
        let quoted = |name: &str| ast::Ident::with_quote('"', name);
        let item = |(relation, name): (String, String)| {
            let name = ast::Expr::CompoundIdentifier(vec![quoted(&relation), quoted(&name)]);
            (relation, ast::SelectItem::UnnamedExpr(name))
        };
        let columns = planner.columns_of(self.from, true, declared)?;
        Ok(columns.into_iter().map(item).collect())
    }
}

impl Returning {
    fn empty(target: &Prepared) -> Returning {
        Returning {
            columns: Vec::new(),
            values: Vec::new(),
            waits: false,
            queries: Vec::new(),
            width: target.table.columns.len(),
            has_table_oid: false,
            has_images: false,
            queried_from: None,
        }
    }

    /// RETURNING over the target's columns alone.
    pub fn over_target(
        planner: &Planner<'_>,
        items: Option<&Vec<ast::SelectItem>>,
        target: &Prepared,
        relation: &ast::TableFactor,
        declared: &mut Vec<Option<SqlType>>,
    ) -> Result<Option<Returning>> {
        let none = &mut Vec::new();
        Returning::over_join(planner, items, target, relation, &[], 0, none, declared)
    }

    /// RETURNING of a statement with other relations (`from`). The items see the written row, and beside it the
    /// columns of the others as the query found them; those go to `query_items`, whose first column will be
    /// column `first` of the query.
    #[expect(
        clippy::too_many_arguments,
        reason = "two in-out lists beside the statement's parts"
    )]
    pub fn over_join(
        planner: &Planner<'_>,
        items: Option<&Vec<ast::SelectItem>>,
        target: &Prepared,
        relation: &ast::TableFactor,
        from: &[ast::TableWithJoins],
        first: usize,
        query_items: &mut Vec<ast::SelectItem>,
        declared: &mut Vec<Option<SqlType>>,
    ) -> Result<Option<Returning>> {
        let Some(items) = items else {
            return Ok(None);
        };
        let clause = Clause {
            items,
            target,
            relation,
            from,
            first,
        };
        let relations = || relation_names(planner, &clause.shown(), from, declared);
        let (images, items) = Images::of(items, relations)?;
        let clause = Clause { items, ..clause };
        if !images.is_empty() || clause.names_table_oid() {
            return Returning::over_all(planner, &clause, &images, query_items, declared).map(Some);
        }
        let mut returning = Returning::empty(target);
        if from.is_empty() {
            returning.add(planner, items.to_vec(), target, relation, declared)?;
            return Ok(Some(returning));
        }
        if returning.add_beside(planner, &clause, &images, query_items, declared)? {
            return Ok(Some(returning));
        }
        // Items with subqueries: most are of the target's columns alone, or of the others' alone.
        let before = query_items.len();
        let others =
            (planner.surrounding.variables).map(|_| JoinedNames::of(planner, from, declared));
        for item in items {
            if let ast::SelectItem::Wildcard(_) = item {
                returning.add(planner, vec![item.clone()], target, relation, declared)?;
                returning.add_joined(planner, item, from, first, query_items, declared)?;
                continue;
            }
            let tried = declared.clone();
            // With some of the relations alone, a variable could be taken for a column of the others.
            let needs_all = (others.as_ref()).is_some_and(|it| it.are_variables_in(planner, item));
            if !needs_all
                && returning
                    .add(planner, vec![item.clone()], target, relation, declared)
                    .is_ok()
            {
                continue;
            }
            *declared = tried;
            if needs_all
                || returning
                    .add_joined(planner, item, from, first, query_items, declared)
                    .is_err()
            {
                query_items.truncate(before);
                return Returning::over_all(planner, &clause, &images, query_items, declared)
                    .map(Some);
            }
        }
        Ok(Some(returning))
    }

    /// Of a clause in which each item may name all relations, also from within a subquery.
    pub(super) fn over_all(
        planner: &Planner<'_>,
        clause: &Clause<'_>,
        images: &Images,
        query_items: &mut Vec<ast::SelectItem>,
        declared: &mut Vec<Option<SqlType>>,
    ) -> Result<Returning> {
        let has_table_oid = clause.names_table_oid();
        let mut table = Cow::Borrowed(&*clause.target.table);
        if has_table_oid {
            let column = TableColumn::new(format!("{HIDDEN}{TABLE_OID}"), SqlType::Oid);
            table.to_mut().columns.push(column);
        }
        let mut returning = Returning {
            width: table.columns.len(),
            has_table_oid,
            has_images: true,
            ..Returning::empty(clause.target)
        };
        if returning.add_beside(planner, clause, images, query_items, declared)? {
            return Ok(returning);
        }
        // One query for each row, which is given all columns of all relations.
        let (relations, items): (Vec<_>, Vec<_>) =
            clause.others(planner, declared)?.into_iter().unzip();
        let mut others: Vec<Table> = Vec::new();
        if !items.is_empty() {
            let found = select(items.clone(), clause.from.to_vec(), None)?;
            let found = planner.query(&found, declared)?;
            for (name, column) in relations.into_iter().zip(found.columns.iter()) {
                if others.last().is_none_or(|last| last.name != name) {
                    others.push(Table {
                        name,
                        ..Table::default()
                    });
                }
                let columns = &mut others.last_mut().expect("there is one").columns;
                let mark = if column.name == WITNESS { HIDDEN } else { "" };
                columns.push(TableColumn::new(
                    format!("{mark}{}", column.name),
                    column.sql_type.clone(),
                ));
            }
        }
        query_items.extend(items);
        let (shown, [old, new]) = (clause.shown(), images.aliases());
        let own = [&shown, &old, &new].map(|alias| (alias.as_str(), &*table));
        let others = others.iter().map(|table| (table.name.as_str(), table));
        let tables: Vec<(&str, &Table)> = own.into_iter().chain(others).collect();
        let row_query = RowQuery::plan(planner, clause.items.to_vec(), &tables, declared)?;
        returning.columns = row_query.query.columns.to_vec();
        let columns = 0..returning.columns.len();
        returning.values = columns
            .map(|column| Value::Query { query: 0, column })
            .collect();
        returning.queries.push(row_query);
        returning.queried_from = Some(clause.first);
        Ok(returning)
    }

    fn add(
        &mut self,
        planner: &Planner<'_>,
        items: Vec<ast::SelectItem>,
        target: &Prepared,
        relation: &ast::TableFactor,
        declared: &mut Vec<Option<SqlType>>,
    ) -> Result<()> {
        let from = ast::TableWithJoins {
            relation: relation.clone(),
            joins: Vec::new(),
        };
        let query = ChangeList::Returning.put_on(select(items.clone(), vec![from], None)?);
        let query = planner.query(&query, declared)?;
        self.columns.extend(query.columns.iter().cloned());
        let Some(values) = projected(&query, target) else {
            let shown = match relation {
                ast::TableFactor::Table {
                    alias: Some(alias), ..
                } => names::fold(&alias.name),
                _ => target.table.name.clone(),
            };
            let tables = [(shown.as_str(), target.table.as_ref())];
            let row_query = RowQuery::plan(planner, items, &tables, declared)?;
            let number = self.queries.len();
            let columns = 0..row_query.query.columns.len();
            self.values.extend(columns.map(|column| Value::Query {
                query: number,
                column,
            }));
            self.queries.push(row_query);
            return Ok(());
        };
        adopt(declared, &query.used_types);
        self.waits |= values.iter().any(Scalar::waits);
        self.values.extend(values.into_iter().map(Value::Target));
        Ok(())
    }

    /// Compiles all items over both. `false`: one needs a query of its own.
    fn add_beside(
        &mut self,
        planner: &Planner<'_>,
        clause: &Clause<'_>,
        images: &Images,
        query_items: &mut Vec<ast::SelectItem>,
        declared: &mut Vec<Option<SqlType>>,
    ) -> Result<bool> {
        let Clause {
            items,
            target,
            relation,
            first,
            ..
        } = *clause;
        let columns = clause.others(planner, declared)?.into_iter();
        let columns: Vec<_> = columns.map(|(_, item)| item).collect();
        let mut all = vec![ast::TableWithJoins {
            relation: relation.clone(),
            joins: Vec::new(),
        }];
        all.extend(clause.from.iter().cloned());
        all.extend(images.items(relation));
        let shown = items.iter().chain(&columns).cloned().collect();
        let query = ChangeList::Returning.put_on(select(shown, all, None)?);
        let query = planner.query(&query, declared)?;
        let LogicalPlan::Projection(projection) = &query.plan else {
            return Ok(false);
        };
        let count = projection.expr.len().saturating_sub(columns.len());
        let (items, beside) = projection.expr.split_at(count);
        let schema = projection.input.schema();
        let own = schema.iter().next().and_then(|(qualifier, _)| qualifier);
        let (width, aliases) = (self.whole_width(), images.aliases());
        let (own_width, has_table_oid) = (self.width, self.has_table_oid);
        let position = |field: &FieldRef| match has_table_oid && field.name() == LEAF {
            true => Some(own_width - 1),
            false => target.table.column_position(field.name()),
        };
        // Where each column is in a row of the target with all that the query finds behind it.
        let places = |wanted: &[usize]| -> Vec<usize> {
            let place = |(qualifier, field): (Option<&TableReference>, &FieldRef)| {
                if qualifier == own {
                    return position(field);
                }
                let is_image = |alias: &String| qualifier.is_some_and(|it| it.table() == alias);
                if let Some(image) = aliases.iter().position(is_image) {
                    return Some((image + 1) * own_width + position(field)?);
                }
                let column = Expr::Column(Column::new(qualifier.cloned(), field.name()));
                let number = beside.iter().position(|e| e.clone().unalias() == column)?;
                let number = wanted.iter().position(|w| *w == number)?;
                Some(width + first + number)
            };
            let places = schema.iter().map(place);
            places.map(|place| place.unwrap_or(usize::MAX)).collect()
        };
        let compile = |places: &[usize]| {
            let input = Input {
                schema,
                places: Some(places),
            };
            let scalars = items.iter().map(|expr| Scalar::compile(expr, &input));
            scalars.collect::<Option<Vec<Scalar>>>()
        };
        let everything: Vec<usize> = (0..beside.len()).collect();
        let Some(scalars) = compile(&places(&everything)) else {
            return Ok(false);
        };
        let mut read = Vec::new();
        scalars.iter().for_each(|s| s.collect_columns(&mut read));
        if read.contains(&usize::MAX) {
            return Ok(false);
        }
        let wanted = read
            .iter()
            .filter_map(|place| place.checked_sub(width + first));
        let wanted: Vec<usize> = wanted.collect::<BTreeSet<_>>().into_iter().collect();
        let Some(scalars) = compile(&places(&wanted)) else {
            return Ok(false);
        };
        adopt(declared, &query.used_types);
        query_items.extend(wanted.iter().map(|number| columns[*number].clone()));
        self.columns
            .extend(query.columns.iter().take(count).cloned());
        self.waits |= scalars.iter().any(Scalar::waits);
        self.values.extend(scalars.into_iter().map(Value::Both));
        Ok(true)
    }

    fn add_joined(
        &mut self,
        planner: &Planner<'_>,
        item: &ast::SelectItem,
        from: &[ast::TableWithJoins],
        first: usize,
        query_items: &mut Vec<ast::SelectItem>,
        declared: &mut Vec<Option<SqlType>>,
    ) -> Result<()> {
        let query = planner.query(&select(vec![item.clone()], from.to_vec(), None)?, declared)?;
        adopt(declared, &query.used_types);
        match item {
            ast::SelectItem::Wildcard(_) => {
                // The query's own `*` would hold the target too; name the columns one by one.
                let names = planner.star_of(from, declared)?;
                query_items.extend(names.into_iter().map(ast::SelectItem::UnnamedExpr));
            }
            item => query_items.push(item.clone()),
        }
        for column in query.columns.iter() {
            let before = self.joined_count();
            self.columns.push(column.clone());
            self.values.push(Value::Joined(first + before));
        }
        Ok(())
    }

    fn joined_count(&self) -> usize {
        let joined = self.values.iter().filter(|v| matches!(v, Value::Joined(_)));
        joined.count()
    }

    fn whole_width(&self) -> usize {
        self.width * if self.has_images { 3 } else { 1 }
    }

    /// What [`Returning::row`] takes of a change.
    pub(super) fn written<'r>(
        &self,
        changed: Changed<'r>,
        target: &Prepared,
        ctx: &StatementContext,
    ) -> Result<Cow<'r, [Datum]>> {
        if !self.has_images {
            // The row of a child has more behind these columns.
            let row = changed.row();
            return Ok(Cow::Borrowed(&row[..self.width.min(row.len())]));
        }
        let mut all = changed.side_by_side(self.width);
        if self.has_table_oid {
            for (place, row) in all.chunks_mut(self.width).zip(changed.rows()) {
                let Some(row) = row else { continue };
                let leaf = match &target.routing {
                    Some(routing) => routing.route(row, ctx)?.ok(),
                    None => None,
                };
                place[self.width - 1] =
                    Datum::Oid(leaf.map_or(target.table.oid, |it| it.table.oid));
            }
        }
        Ok(Cow::Owned(all))
    }

    pub async fn row(
        &self,
        row: &[Datum],
        joined: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Row> {
        match self.waits {
            true => settled(ctx, |ctx| self.values(row, joined, params, ctx)).await,
            false => self.values(row, joined, params, ctx),
        }
    }

    fn values(
        &self,
        row: &[Datum],
        joined: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Row> {
        let mut out = Vec::with_capacity(self.values.len());
        let mut both = Row::new();
        if let Some(Value::Both(_)) = self.values.first() {
            both.extend_from_slice(row);
            both.resize(self.whole_width(), Datum::Null);
            both.extend_from_slice(joined);
        }
        for value in &self.values {
            out.push(match value {
                Value::Target(scalar) => scalar.eval(row, params, ctx)?,
                Value::Both(scalar) => scalar.eval(&both, params, ctx)?,
                Value::Joined(column) => joined.get(*column).cloned().unwrap_or(Datum::Null),
                Value::Query { .. } => Datum::Null,
            });
        }
        Ok(out)
    }

    /// It depends on what the session does between one row and the next.
    pub fn is_volatile(&self) -> bool {
        let mut values = self.values.iter();
        values.any(|value| matches!(value, Value::Target(it) | Value::Both(it) if it.is_volatile()))
    }

    /// It names `old`, `new` or `tableoid`.
    pub fn has_images(&self) -> bool {
        self.has_images
    }

    pub fn takes_queries(&self) -> bool {
        !self.queries.is_empty()
    }

    /// [`Returning::row`] with what takes queries.
    pub async fn queried_row(
        &self,
        row: &[Datum],
        joined: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
        runtime: &Runtime,
    ) -> Result<Row> {
        let mut out = self.row(row, joined, params, ctx).await?;
        let mut found = Vec::with_capacity(self.queries.len());
        let beside = self.queried_from.and_then(|first| joined.get(first..));
        let all = [row, beside.unwrap_or_default()].concat();
        for query in &self.queries {
            found.push(query.run(&all, params, ctx, runtime).await?);
        }
        for (place, value) in out.iter_mut().zip(&self.values) {
            if let Value::Query { query, column } = value {
                *place = found[*query].get(*column).cloned().unwrap_or(Datum::Null);
            }
        }
        Ok(out)
    }
}

/// The projection on top of a query over one table, on rows of that table by position.
fn projected(query: &AnalyzedQuery, target: &Prepared) -> Option<Vec<Scalar>> {
    let LogicalPlan::Projection(projection) = &query.plan else {
        return None;
    };
    let schema = projection.input.schema();
    // Columns that are not stored have no place, and what reads one is not for this road.
    let places: Vec<usize> = schema
        .fields()
        .iter()
        .map(|field| {
            target
                .table
                .column_position(field.name())
                .unwrap_or(usize::MAX)
        })
        .collect();
    let input = Input {
        schema,
        places: Some(&places),
    };
    let stored = |scalar: &Scalar| {
        let mut read = Vec::new();
        scalar.collect_columns(&mut read);
        !read.contains(&usize::MAX)
    };
    let compiled = projection.expr.iter().map(|expr| {
        let scalar = Scalar::compile(expr, &input)?;
        stored(&scalar).then_some(scalar)
    });
    compiled.collect()
}

/// `SELECT items FROM from WHERE selection`.
pub fn select(
    items: Vec<ast::SelectItem>,
    from: Vec<ast::TableWithJoins>,
    selection: Option<ast::Expr>,
) -> Result<ast::Query> {
    let broken = || Error::internal("SELECT 1 does not parse");
    let mut query = syntax::query("SELECT 1")?;
    let ast::SetExpr::Select(select) = query.body.as_mut() else {
        return Err(broken());
    };
    select.projection = items;
    select.from = from;
    select.selection = selection;
    Ok(*query)
}
