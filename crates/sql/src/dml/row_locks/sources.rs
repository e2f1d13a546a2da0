//! The stored tables that a traced query reads, and the columns that tell which of their rows a row is made of.
//!
//! A lock on a subquery or a view is one on all tables in its FROM clause. It shows their identities as hidden columns, which the
//! query around it passes on. The text of a view is changed so when it is bound ([`show_sources`]), which keeps its owner's rights.

use super::lock_mode;
use crate::access::Authority;
use crate::access::policy::Command;
use crate::catalog::Relation;
use crate::catalog::descriptor::{ObjectId, Table, View};
use crate::dml::identity::RowIdentity;
use crate::dml::updatable::quoted;
use crate::query::permission::Mark;
use crate::query::planner::{LockWait, Locking, Planner};
use crate::query::select::parse_query;
use crate::query::{HIDDEN, names};
use crate::table_codec::TableCodec;
use sqlparser::ast;
use std::sync::Arc;
use syntax::MARK;
use txn::kv::LockMode;
use types::{Error, Result, SqlState};

type Lock = (LockMode, LockWait);

/// A stored table that the query reads.
pub(super) struct Source {
    pub table: ObjectId,
    pub identity: RowIdentity,
    /// How its rows are locked, if they are.
    pub lock: Option<Lock>,
}

/// In the order in which their identities were added to a select list.
pub(super) struct Sources {
    pub all: Vec<Source>,
    /// The FROM clause has nothing else that makes rows.
    pub is_complete: bool,
}

/// Adds the identities of the tables in a query's FROM clause to its select list.
pub(super) fn trace(
    planner: &Planner<'_>,
    query: &mut ast::Query,
    locking: &[Locking],
) -> Result<Sources> {
    let around = planner.surrounding.with.iter().flat_map(|it| own_names(it));
    let known = Known {
        planner,
        queries: around.collect(),
        is_stored: false,
    };
    let sources = known.trace(query, &|item| {
        let names = |it: &Locking| it.tables.as_ref().map(|all| all.contains(&item.alias));
        if matches!(item.kind, Kind::Other) && locking.iter().any(|it| names(it) == Some(true)) {
            return Err(Error::unsupported(
                "FOR UPDATE of something that is not a table",
            ));
        }
        let wanted = locking.iter().filter(|it| names(it) != Some(false));
        let locks = wanted.map(|it| (lock_mode(it.strength), it.wait));
        // The strongest of each, as in PostgreSQL.
        Ok(locks.reduce(|a, b| (a.0.max(b.0), a.1.max(b.1))))
    })?;
    // Under their own names, ORDER BY would take them for items of the query.
    name_identities(query, &sources, "");
    Ok(sources)
}

/// Names the items that were added to a select list by their places.
fn name_identities(query: &mut ast::Query, sources: &Sources, prefix: &str) {
    let ast::SetExpr::Select(select) = query.body.as_mut() else {
        return;
    };
    let first = select.projection.len() - sources.width();
    for (at, item) in select.projection[first..].iter_mut().enumerate() {
        if let ast::SelectItem::UnnamedExpr(expr) = item.clone() {
            let alias = quoted(&format!("{prefix}{}", column_name(at)));
            *item = ast::SelectItem::ExprWithAlias { expr, alias };
        }
    }
}

/// The query of a view that has [`Mark::Sources`], with the hidden columns that [`trace`] has counted on.
pub(crate) fn show_sources(planner: &Planner<'_>, query: &mut ast::Query) -> Result<()> {
    // The columns are the same for all kinds of locks.
    let lock = (LockMode::Update, LockWait::Block);
    Known::in_view(planner).within(query, lock).map(drop)
}

/// A FROM item that has a name.
struct Item<'q> {
    factor: &'q mut ast::TableFactor,
    alias: String,
    kind: Kind,
    /// An outer join may find no row of it.
    nullable: bool,
}

enum Kind {
    Table(Arc<Table>),
    View(Arc<View>),
    Subquery,
    /// A function, a WITH query or a table of the system.
    Other,
}

/// What the names of a FROM clause may mean.
#[derive(Clone)]
struct Known<'a> {
    planner: &'a Planner<'a>,
    /// The names of WITH queries.
    queries: Vec<String>,
    /// The text is a view's, whose names need no rights.
    is_stored: bool,
}

impl<'a> Known<'a> {
    fn in_view(planner: &'a Planner<'a>) -> Self {
        Known {
            planner,
            queries: Vec::new(),
            is_stored: true,
        }
    }

    fn trace(
        mut self,
        query: &mut ast::Query,
        lock_of: &dyn Fn(&Item<'_>) -> Result<Option<Lock>>,
    ) -> Result<Sources> {
        self.queries.extend(query.with.iter().flat_map(own_names));
        let ast::SetExpr::Select(select) = query.body.as_mut() else {
            return Err(Error::unsupported("FOR UPDATE in this kind of query"));
        };
        let mut items = Vec::new();
        for item in &mut select.from {
            self.item(item, false, &mut items);
        }
        let mut sources = Sources {
            all: Vec::new(),
            is_complete: true,
        };
        for item in items {
            let (lock, nullable) = (lock_of(&item)?, item.nullable);
            let found = self.sources_of(item, lock, &mut select.projection)?;
            if lock.is_some() && nullable && !found.all.is_empty() {
                return Err(not_allowed(
                    "cannot be applied to the nullable side of an outer join",
                ));
            }
            sources.is_complete &= found.is_complete;
            sources.all.extend(found.all);
        }
        Ok(sources)
    }

    fn sources_of(
        &self,
        item: Item<'_>,
        lock: Option<Lock>,
        shown: &mut Vec<ast::SelectItem>,
    ) -> Result<Sources> {
        let sources = match (item.kind, lock, item.factor) {
            (Kind::Table(table), Some(_), _) if table.foreign.is_some() => {
                return Err(Error::unsupported("locking the rows of a foreign table"));
            }
            (Kind::Table(table), _, factor) if table.foreign.is_none() => {
                if lock.is_some() {
                    Mark::Policies(Command::Update).put_on(factor);
                }
                let source = Source {
                    table: table.oid,
                    identity: RowIdentity::show(
                        &Arc::new(TableCodec::new(table)?),
                        &item.alias,
                        factor,
                        shown,
                    ),
                    lock,
                };
                return Ok(Sources {
                    all: vec![source],
                    is_complete: true,
                });
            }
            (Kind::View(view), Some(lock), factor) => {
                Mark::Sources.put_on(factor);
                let mut query = parse_query(&view.query)?;
                Known::in_view(self.planner).within(&mut query, lock)?
            }
            (
                Kind::Subquery,
                Some(lock),
                ast::TableFactor::Derived {
                    subquery, alias, ..
                },
            ) => {
                alias.get_or_insert_with(|| ast::TableAlias {
                    explicit: true,
                    name: quoted(&item.alias),
                    columns: Vec::new(),
                    at: None,
                });
                self.clone().within(subquery, lock)?
            }
            _ => Sources::none(),
        };
        let columns =
            (0..sources.width()).map(|at| vec![quoted(&item.alias), quoted(&column_name(at))]);
        shown.extend(
            columns.map(|path| ast::SelectItem::UnnamedExpr(ast::Expr::CompoundIdentifier(path))),
        );
        Ok(sources)
    }

    /// Traces a query in FROM that is locked.
    fn within(self, query: &mut ast::Query, lock: Lock) -> Result<Sources> {
        let is_limited = query.limit_clause.is_some() || query.fetch.is_some();
        let sources = self.within_body(query, lock)?;
        // A row that is skipped or gone would have to make room for the next.
        if is_limited && !sources.all.is_empty() {
            let error = Error::unsupported(
                "FOR UPDATE of a view or subquery with LIMIT beside other tables",
            );
            return Err(error.hint("Write FOR UPDATE within the subquery."));
        }
        Ok(sources)
    }

    fn within_body(mut self, query: &mut ast::Query, lock: Lock) -> Result<Sources> {
        match query.body.as_mut() {
            ast::SetExpr::Query(inner) => {
                self.queries.extend(query.with.iter().flat_map(own_names));
                return self.within(inner, lock);
            }
            ast::SetExpr::SetOperation { .. } => {
                return Err(not_allowed("is not allowed with UNION/INTERSECT/EXCEPT"));
            }
            ast::SetExpr::Select(select) => crate::query::check_lockable(select)?,
            _ => return Ok(Sources::none()),
        }
        let sources = self.trace(query, &|_| Ok(Some(lock)))?;
        name_identities(query, &sources, HIDDEN);
        Ok(sources)
    }

    fn item<'q>(
        &self,
        item: &'q mut ast::TableWithJoins,
        nullable: bool,
        found: &mut Vec<Item<'q>>,
    ) {
        use ast::JoinOperator as J;
        let first = found.len();
        self.factor(&mut item.relation, nullable, found);
        for join in &mut item.joins {
            let (left, right) = match join.join_operator {
                J::Left(_) | J::LeftOuter(_) => (false, true),
                J::Right(_) | J::RightOuter(_) => (true, false),
                J::FullOuter(_) => (true, true),
                _ => (false, false),
            };
            if left {
                found[first..].iter_mut().for_each(|n| n.nullable = true);
            }
            self.factor(&mut join.relation, nullable || right, found);
        }
    }

    fn factor<'q>(
        &self,
        factor: &'q mut ast::TableFactor,
        nullable: bool,
        found: &mut Vec<Item<'q>>,
    ) {
        use ast::TableFactor as F;
        if let F::NestedJoin {
            table_with_joins, ..
        } = factor
        {
            return self.item(table_with_joins, nullable, found);
        }
        let unnamed = || format!("{MARK}item {}", found.len());
        let (own, alias, kind) = match &*factor {
            F::Table {
                name, alias, args, ..
            } => {
                let path = names::object_name(name);
                let kind = match args.is_none().then(|| self.relation(&path)).flatten() {
                    Some(Relation::Table(table)) => Kind::Table(table),
                    Some(Relation::View(view)) => Kind::View(view),
                    _ => Kind::Other,
                };
                (path.last().cloned().unwrap_or_default(), alias, kind)
            }
            F::Derived { alias, .. } => (unnamed(), alias, Kind::Subquery),
            F::Function { alias, .. } | F::UNNEST { alias, .. } => (unnamed(), alias, Kind::Other),
            _ => (unnamed(), &None, Kind::Other),
        };
        found.push(Item {
            alias: alias.as_ref().map_or(own, |alias| names::fold(&alias.name)),
            factor,
            kind,
            nullable,
        });
    }

    /// `None` for what is not in the catalog: WITH queries and the system's tables.
    fn relation(&self, path: &[String]) -> Option<Relation> {
        let planner = self.planner;
        let (schema, name) = match path {
            [name] => (None, name),
            [schema, name] | [_, schema, name] => (Some(schema.as_str()), name),
            _ => return None,
        };
        let is_built_in = || planner.virtual_tables.lookup("pg_catalog", name).is_some();
        if schema.is_none() && (self.queries.contains(name) || is_built_in()) {
            return None;
        }
        let rights = match self.is_stored {
            true => Authority::SYSTEM.rights(planner.catalog),
            false => planner.author_rights(),
        };
        let path = &planner.settings.search_path;
        rights.relation(planner.database, path, schema, name).ok()
    }
}

impl Sources {
    fn none() -> Sources {
        Sources {
            all: Vec::new(),
            is_complete: false,
        }
    }

    /// How many columns their identities have together.
    pub fn width(&self) -> usize {
        self.all.iter().map(|it| it.identity.columns().len()).sum()
    }
}

fn own_names(with: &ast::With) -> impl Iterator<Item = String> {
    with.cte_tables.iter().map(|it| names::fold(&it.alias.name))
}

/// Of a subquery's hidden column.
fn column_name(at: usize) -> String {
    format!("{MARK}source {at}")
}

fn not_allowed(why: &str) -> Error {
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, format!("FOR UPDATE {why}"))
}
