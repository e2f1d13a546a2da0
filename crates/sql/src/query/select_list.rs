//! The select list: items, stars, and where a plain column comes from.

use super::binder::{Binder, unnested};
use super::expressions::Site;
use super::names::{fold, output_name};
use super::scope::{Scope, Typed};
use datafusion::logical_expr::Expr;
use sqlparser::ast;
use types::{Error, Result, SqlState, SqlType};

/// Most items of a select list: PostgreSQL's number (`MaxTupleAttributeNumber`). Work on a plan grows
/// faster than its columns.
const MAX_SELECT_ITEMS: usize = 1664;

/// One select item, bound.
pub(super) struct Item {
    pub value: Typed,
    pub name: String,
    pub table: u32,
    pub attribute: i16,
    pub declared_modifier: bool,
}

/// A select list that stands for a clause of a change, and so takes no aggregates, windows or sets.
#[derive(Clone, Copy)]
pub(crate) enum ChangeList {
    Assignments,
    Returning,
}

impl ChangeList {
    /// It stands in the place of QUALIFY, which no statement's text can have.
    pub fn put_on(self, mut query: ast::Query) -> ast::Query {
        if let ast::SetExpr::Select(select) = query.body.as_mut() {
            select.qualify = Some(ast::Expr::Identifier(self.clause().into()));
        }
        query
    }

    pub(super) fn of(select: &ast::Select) -> Option<ChangeList> {
        let Some(ast::Expr::Identifier(name)) = &select.qualify else {
            return None;
        };
        let mut all = [ChangeList::Assignments, ChangeList::Returning].into_iter();
        all.find(|it| it.clause() == name.value)
    }

    fn clause(self) -> &'static str {
        match self {
            ChangeList::Assignments => "UPDATE",
            ChangeList::Returning => "RETURNING",
        }
    }
}

impl Binder<'_> {
    pub(super) fn items(
        &mut self,
        projection: &[ast::SelectItem],
        scope: &Scope<'_>,
        of_change: Option<ChangeList>,
    ) -> Result<Vec<Item>> {
        let site = Site {
            scope,
            clause: of_change.map_or("SELECT", ChangeList::clause),
            aggregates: of_change.is_none(),
            windows: of_change.is_none(),
            sets: of_change.is_none(),
        };
        let mut items = Vec::new();
        for item in projection {
            match item {
                ast::SelectItem::UnnamedExpr(expr) => {
                    if let Some(fields) = self.expansion(expr, &site)? {
                        items.extend(fields.into_iter().map(|(name, value)| Item {
                            value,
                            name,
                            table: 0,
                            attribute: 0,
                            declared_modifier: true,
                        }));
                        continue;
                    }
                    let name = output_name(expr);
                    items.push(self.item(expr, name, &site)?);
                }
                ast::SelectItem::ExprWithAlias { expr, alias } => {
                    items.push(self.item(expr, fold(alias), &site)?);
                }
                ast::SelectItem::Wildcard(options) => {
                    refuse_wildcard_options(options)?;
                    if scope.relations.is_empty() {
                        return Err(Error::syntax(
                            "SELECT * with no tables specified is not valid",
                        ));
                    }
                    items.extend(scope.visible.iter().filter(|it| !it.hidden).map(item_of));
                }
                ast::SelectItem::QualifiedWildcard(kind, options) => {
                    refuse_wildcard_options(options)?;
                    let ast::SelectItemQualifiedWildcardKind::ObjectName(name) = kind else {
                        return Err(Error::unsupported(format!("the select item {item}")));
                    };
                    let found = super::records::starred(name, &site)?;
                    items.extend(found.shown().map(item_of));
                }
                other => return Err(Error::unsupported(format!("the select item {other}"))),
            }
            if items.len() > MAX_SELECT_ITEMS {
                return Err(Error::new(
                    SqlState::TOO_MANY_COLUMNS,
                    format!("target lists can have at most {MAX_SELECT_ITEMS} entries"),
                ));
            }
        }
        for item in &items {
            self.permission.uses(&item.value.expr)?;
        }
        Ok(items)
    }

    fn item(&mut self, expr: &ast::Expr, name: String, site: &Site<'_>) -> Result<Item> {
        let value = self.expr(expr, site)?;
        // A plain column brings its origin along.
        let origin = match &value.expr {
            Expr::Column(_) => site
                .scope
                .relations
                .iter()
                .flat_map(|r| &r.columns)
                .find(|v| v.value.expr == value.expr)
                .map(|v| (v.table, v.attribute, v.declared_modifier)),
            _ => None,
        };
        let (table, attribute, of_column) = origin.unwrap_or((0, 0, false));
        let declared_modifier = match unnested(expr) {
            // `x::numeric` has none, though what comes of it may be known to have two digits behind the point.
            ast::Expr::Cast { data_type, .. } => !matches!(
                SqlType::parse(&data_type.to_string()),
                Ok(SqlType::Numeric(None))
            ),
            _ => of_column,
        };
        Ok(Item {
            value,
            name,
            table,
            attribute,
            declared_modifier,
        })
    }
}

fn item_of(visible: &super::scope::Visible) -> Item {
    Item {
        value: visible.value.clone(),
        name: visible.name.clone(),
        table: visible.table,
        attribute: visible.attribute,
        declared_modifier: visible.declared_modifier,
    }
}

fn refuse_wildcard_options(options: &ast::WildcardAdditionalOptions) -> Result<()> {
    if options.opt_ilike.is_some()
        || options.opt_exclude.is_some()
        || options.opt_except.is_some()
        || options.opt_replace.is_some()
        || options.opt_rename.is_some()
    {
        return Err(Error::syntax("syntax error after \"*\""));
    }
    Ok(())
}
