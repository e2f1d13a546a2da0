//! The actions and the condition of a rule, joined with the rows of a statement.

use super::source::{Source, Value, cast, is_clause};
use crate::catalog::Relation;
use crate::catalog::rules::Rule;
use crate::dml::insert::values_of;
use crate::dml::is_default;
use crate::dml::returning::select;
use crate::dml::updatable::{named_target, quoted};
use crate::pg_catalog::relations::schema_name;
use crate::query::names::{fold, mark_as_stored, object_name};
use crate::query::permission::Mark;
use crate::query::routine_permission::mark_author;
use sqlparser::ast::{
    self, Expr, SelectItem, SelectItemQualifiedWildcardKind as Star, VisitMut, VisitorMut,
};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use types::routine::Event;
use types::{Error, Result, SqlState};

/// An action as the statement that is to run. It keeps its RETURNING if that is `wanted`.
pub(super) fn joined(
    source: &Source<'_>,
    rule: &Rule,
    mut action: ast::Statement,
    wanted: bool,
) -> Result<ast::Statement> {
    let mut images = Images::new(source);
    let target = named_target(source.planner, &action);
    let (returning, is_joined) = match &mut action {
        ast::Statement::Insert(insert) => {
            images.select_values(insert, target.as_ref().map(|it| &it.0))?;
            (&mut insert.returning, false)
        }
        ast::Statement::Update(update) => (&mut update.returning, update.from.is_some()),
        ast::Statement::Delete(delete) => (&mut delete.returning, delete.using.is_some()),
        _ => return Err(Error::internal("an action of another kind")),
    };
    if returning.is_some() && !rule.replaces() {
        let kind = if rule.when.is_some() {
            "conditional"
        } else {
            "non-INSTEAD"
        };
        let message = format!("RETURNING lists are not supported in {kind} rules");
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    returning.take_if(|_| !wanted);
    // A star is not to stand for the columns that are joined below.
    for item in returning.iter_mut().flatten() {
        if let (SelectItem::Wildcard(_), Some((_, alias, _)), false) = (&*item, &target, is_joined)
        {
            *item = SelectItem::QualifiedWildcard(
                Star::ObjectName(vec![quoted(alias)].into()),
                Default::default(),
            );
        }
    }
    refuse_star(returning.as_deref().unwrap_or_default())?;
    images.replace(&mut action)?;
    let condition = images.condition(rule)?;
    let relation = source.relation(&images.used)?;
    let (from, selection) = match &mut action {
        ast::Statement::Insert(insert) => {
            let select = plain_select(insert.source.as_deref_mut())?;
            (&mut select.from, &mut select.selection)
        }
        ast::Statement::Update(update) => {
            let (ast::UpdateTableFromKind::BeforeSet(from)
            | ast::UpdateTableFromKind::AfterSet(from)) = update
                .from
                .get_or_insert(ast::UpdateTableFromKind::AfterSet(Vec::new()));
            (from, &mut update.selection)
        }
        ast::Statement::Delete(delete) => {
            (delete.using.get_or_insert_default(), &mut delete.selection)
        }
        _ => return Err(Error::internal("an action of another kind")),
    };
    from.insert(0, relation);
    *selection = all_of(selection.take().into_iter().chain(condition));
    Ok(action)
}

/// The same for an action that is a query.
pub(super) fn joined_query(
    source: &Source<'_>,
    rule: &Rule,
    mut query: ast::Query,
) -> Result<ast::Query> {
    if !query.locks.is_empty() || crate::dml::locked_parts::locks_inside(&query) {
        return Err(
            Error::unsupported("a query that locks rows as the action of a rule")
                .hint("Use a trigger."),
        );
    }
    let mut images = Images::new(source);
    images.replace(&mut query)?;
    let condition = images.condition(rule)?;
    let select = plain_select(Some(&mut query))?;
    select.from.insert(0, source.relation(&images.used)?);
    select.selection = all_of(select.selection.take().into_iter().chain(condition));
    Ok(query)
}

/// A query of the rows that a rule is for.
pub(super) fn condition_alone(source: &Source<'_>, rule: &Rule) -> Result<ast::Query> {
    let mut images = Images::new(source);
    let condition = images.condition(rule)?;
    let all = vec![SelectItem::Wildcard(Default::default())];
    select(all, vec![source.relation(&images.used)?], condition)
}

/// Whether a part of a rule becomes `planned`, in an action or in the condition.
pub(super) fn becomes(source: &Source<'_>, written: &Expr, planned: &Expr) -> bool {
    [None, Some(0)].into_iter().any(|depth| {
        let (mut images, mut part) = (Images::new(source), written.clone());
        images.depth = depth;
        images.replace(&mut part).is_ok() && part == *planned
    })
}

/// A statement for the rows that none of these conditional rules takes.
pub(super) fn rest_of(
    source: &Source<'_>,
    statement: &ast::Statement,
    rules: &[&Rule],
) -> Result<ast::Statement> {
    let (mut images, mut conditions) = (Images::new(source), Vec::new());
    // A subquery could take the names in the statement's values for its own.
    let texts = rules
        .iter()
        .flat_map(|it| &it.when)
        .map(|it| syntax::expression(it));
    let has_queries = texts
        .collect::<Result<Vec<_>>>()?
        .iter()
        .any(crate::ddl::has_subquery);
    images.is_in_place = source.event != Event::Insert && !has_queries;
    for rule in rules {
        let condition = images.condition(rule)?;
        conditions.extend(condition.map(|it| Expr::IsNotTrue(Box::new(nested(it)))));
    }
    let mut condition = all_of(conditions);
    let mut rest = statement.clone();
    let selection = match &mut rest {
        ast::Statement::Insert(insert) => {
            let mut positions = Vec::from_iter(source.given.keys().copied());
            if positions.is_empty() {
                let columns = source.table.shown_columns();
                let mut plain =
                    columns.filter(|(_, it)| it.identity.is_none() && it.generated.is_none());
                positions.extend(plain.next().map(|(position, _)| position));
            }
            let name = |at: &usize| vec![quoted(&source.table.columns[*at].name)].into();
            insert.columns.retain(is_clause);
            insert.columns.splice(0..0, positions.iter().map(name));
            images
                .used
                .extend(positions.iter().map(|at| Value::New(*at)));
            let items = positions
                .iter()
                .map(|at| SelectItem::UnnamedExpr(Value::New(*at).column()));
            let from = vec![source.relation(&images.used)?];
            insert.source = Some(Box::new(select(items.collect(), from, condition)?));
            return Ok(rest);
        }
        ast::Statement::Update(update) => &mut update.selection,
        ast::Statement::Delete(delete) => &mut delete.selection,
        _ => return Err(Error::internal("a rule for a statement of another kind")),
    };
    if has_queries {
        let items = Vec::from_iter(condition.map(SelectItem::UnnamedExpr));
        let query = select(items, vec![source.row(&images.used)?], None)?;
        condition = Some(Expr::Subquery(Box::new(query)));
    }
    *selection = all_of(selection.take().into_iter().chain(condition));
    Ok(rest)
}

/// Puts columns of the source in the place of NEW and OLD, and marks the rule's relations with their rights.
struct Images<'a> {
    source: &'a Source<'a>,
    used: BTreeSet<Value>,
    /// The values themselves take the place, and not the source's columns.
    is_in_place: bool,
    /// Names without a qualifier are the relation's, outside of so many subqueries.
    depth: Option<usize>,
}

/// Makes a column of NEW, or one of OLD.
type Image = fn(usize) -> Value;

impl<'a> Images<'a> {
    fn new(source: &'a Source<'a>) -> Images<'a> {
        Images {
            source,
            used: BTreeSet::new(),
            is_in_place: false,
            depth: None,
        }
    }

    fn replace(&mut self, tree: &mut impl VisitMut) -> Result<()> {
        syntax::walk::visit_mut(tree, self)
            .break_value()
            .map_or(Ok(()), Err)
    }

    fn condition(&mut self, rule: &Rule) -> Result<Option<Expr>> {
        let mut condition = rule.when.as_deref().map(syntax::expression).transpose()?;
        self.depth = Some(0);
        self.replace(&mut condition)?;
        Ok(condition)
    }

    /// `None`: the name is another one than NEW or OLD.
    fn image(&self, name: &str) -> Result<Option<Image>> {
        match (name, self.source.event) {
            ("new", Event::Delete) | ("old", Event::Insert) => Err(Error::new(
                SqlState::INVALID_OBJECT_DEFINITION,
                format!(
                    "ON {} rule cannot use {}",
                    self.source.event.name(),
                    name.to_uppercase()
                ),
            )),
            ("new", _) => Ok(Some(Value::New as Image)),
            ("old", _) => Ok(Some(Value::Old as Image)),
            _ => Ok(None),
        }
    }

    fn value(&mut self, value: Value) -> Result<Expr> {
        self.used.insert(value);
        match self.is_in_place {
            true => self.source.expression(value),
            false => Ok(value.column()),
        }
    }

    /// What `new.*` or `old.*` stands for in a list.
    fn columns_of(&self, star: &ast::ObjectName) -> Option<Vec<Expr>> {
        let name = object_name(star).join(".");
        let columns = self.source.table.shown_columns();
        let column =
            |name: &str, column: &str| Expr::CompoundIdentifier(vec![quoted(name), quoted(column)]);
        matches!(&name[..], "new" | "old")
            .then(|| columns.map(|(_, it)| column(&name, &it.name)).collect())
    }

    fn whole_row(&mut self, name: &str) -> Result<Option<Expr>> {
        let (Some(image), source) = (self.image(name)?, self.source) else {
            return Ok(None);
        };
        let values = source
            .table
            .shown_columns()
            .map(|(position, _)| self.value(image(position)));
        let values = values.collect::<Result<Vec<_>>>()?;
        let mut row = syntax::expression("ROW(1)")?;
        match &mut row {
            Expr::Function(ast::Function {
                args: ast::FunctionArguments::List(list),
                ..
            }) => {
                let argument = |it| ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(it));
                list.args = values.into_iter().map(argument).collect();
            }
            other => *other = Expr::Tuple(values),
        }
        let schema = schema_name(source.planner.catalog, source.table.schema);
        cast(
            row,
            &format!("{}.{}", quoted(&schema), quoted(&source.table.name)),
        )
        .map(Some)
    }

    /// `None`: it is nothing of NEW or OLD.
    fn replacement(&mut self, expr: &Expr) -> Result<Option<Expr>> {
        let (table, event) = (&self.source.table, self.source.event);
        match expr {
            Expr::CompoundIdentifier(path) if path.len() == 2 => {
                let (name, column) = (fold(&path[0]), fold(&path[1]));
                let Some(image) = self.image(&name)? else {
                    return Ok(None);
                };
                let position = table.column_position(&column).ok_or_else(|| {
                    let message = format!("column {name}.{column} does not exist");
                    crate::query::missing::column(&column)
                        .unwrap_or_else(|| Error::new(SqlState::UNDEFINED_COLUMN, message))
                })?;
                self.value(image(position)).map(Some)
            }
            Expr::Identifier(name) => match table
                .column_position(&fold(name))
                .filter(|_| self.depth == Some(0))
            {
                Some(position) if event == Event::Insert => {
                    self.value(Value::New(position)).map(Some)
                }
                Some(position) if event == Event::Delete => {
                    self.value(Value::Old(position)).map(Some)
                }
                Some(_) => Err(Error::new(
                    SqlState::AMBIGUOUS_COLUMN,
                    format!("column reference \"{}\" is ambiguous", fold(name)),
                )),
                None => self.whole_row(&fold(name)),
            },
            Expr::QualifiedWildcard(name, _) => self.whole_row(&object_name(name).join(".")),
            _ => Ok(None),
        }
    }

    /// Makes a SELECT of an INSERT's VALUES. Columns that say DEFAULT are left out.
    fn select_values(&self, insert: &mut ast::Insert, target: Option<&Relation>) -> Result<()> {
        let rows = insert.source.as_deref().and_then(values_of);
        let Some([row]) = rows.as_deref() else {
            return Ok(());
        };
        let values = row.iter().flat_map(|value| {
            let columns = match value {
                Expr::QualifiedWildcard(name, _) => self.columns_of(name),
                _ => None,
            };
            columns.unwrap_or_else(|| vec![value.clone()])
        });
        let mut values = Vec::from_iter(values);
        if values.iter().any(is_default) {
            if insert.columns.is_empty() {
                let names = target.map(|it| self.source.planner.catalog.column_names(it.oid()));
                let names = names.into_iter().flatten().take(values.len());
                insert.columns = names.map(|(_, name)| vec![quoted(name)].into()).collect();
            }
            let mut given = values.iter().map(|it| !is_default(it));
            insert.columns.retain(|_| given.next().unwrap_or(true));
            values.retain(|it| !is_default(it));
        }
        let items = values.into_iter().map(SelectItem::UnnamedExpr).collect();
        insert.source = Some(Box::new(select(items, Vec::new(), None)?));
        Ok(())
    }
}

impl VisitorMut for Images<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<Error> {
        self.depth = self.depth.map(|it| it + 1);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<Error> {
        self.depth = self.depth.map(|it| it - 1);
        ControlFlow::Continue(())
    }

    /// Columns keep their names.
    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Error> {
        for item in std::mem::take(&mut select.projection) {
            let columns = match &item {
                SelectItem::QualifiedWildcard(Star::ObjectName(name), _) => self.columns_of(name),
                SelectItem::UnnamedExpr(expr @ Expr::CompoundIdentifier(_)) => {
                    Some(vec![expr.clone()])
                }
                _ => None,
            };
            let named = |expr: Expr| SelectItem::ExprWithAlias {
                alias: quoted(&crate::query::names::output_name(&expr)),
                expr,
            };
            match columns {
                Some(columns) => select.projection.extend(columns.into_iter().map(named)),
                None => select.projection.push(item),
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<Error> {
        if let ast::TableFactor::Table {
            alias: Some(alias), ..
        }
        | ast::TableFactor::Derived {
            alias: Some(alias), ..
        } = factor
            && matches!(&fold(&alias.name)[..], "new" | "old")
        {
            return ControlFlow::Break(Error::unsupported(
                "a relation called NEW or OLD in a rule",
            ));
        }
        let owner = self.source.table.owner;
        match factor {
            ast::TableFactor::Table { args: None, .. } => Mark::As(owner).put_on(factor),
            ast::TableFactor::Table { name, .. } | ast::TableFactor::Function { name, .. } => {
                mark_author(name, owner)
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        crate::query::predicates::spread_stars(expr, |star| self.columns_of(star));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Expr::Function(call) = expr {
            mark_author(&mut call.name, self.source.table.owner);
        }
        match self.replacement(expr) {
            Ok(Some(value)) => *expr = value,
            Ok(None) => mark_as_stored(expr),
            Err(error) => return ControlFlow::Break(error),
        }
        ControlFlow::Continue(())
    }
}

fn plain_select(query: Option<&mut ast::Query>) -> Result<&mut ast::Select> {
    let mut body = query.map(|it| &mut *it.body);
    loop {
        match body {
            Some(ast::SetExpr::Query(inner)) => body = Some(&mut *inner.body),
            Some(ast::SetExpr::Select(select)) if !select.projection.is_empty() => {
                refuse_star(&select.projection)?;
                return Ok(&mut **select);
            }
            _ => {
                return Err(Error::unsupported(
                    "a list of VALUES, an INSERT of defaults alone or a set operation as the action of a rule",
                ));
            }
        }
    }
}

fn refuse_star(items: &[SelectItem]) -> Result<()> {
    match items.iter().any(|it| matches!(it, SelectItem::Wildcard(_))) {
        true => {
            Err(Error::unsupported("* over a join in the action of a rule")
                .hint("Name the columns."))
        }
        false => Ok(()),
    }
}

fn nested(expr: Expr) -> Expr {
    Expr::Nested(Box::new(expr))
}

fn all_of(conditions: impl IntoIterator<Item = Expr>) -> Option<Expr> {
    conditions.into_iter().reduce(|left, right| Expr::BinaryOp {
        left: Box::new(nested(left)),
        op: ast::BinaryOperator::And,
        right: Box::new(nested(right)),
    })
}
