//! Subqueries that lock rows and refer to the query around them.
//!
//! ```sql
//! SELECT * FROM queues q, LATERAL (SELECT * FROM jobs WHERE queue = q.id LIMIT q.slots FOR UPDATE SKIP LOCKED) j
//! ```
//!
//! Rows are locked only by a statement of their own. So such a subquery becomes the body of a volatile SQL function without a name, whose
//! parameters are what it takes from outside. It runs for each distinct outer row, and takes a snapshot as such functions do.
//! Unlike the effects of other volatile functions, a lock may be asked for twice. So the row executor can make such calls (decision 54).

use super::Planner;
use super::binder::Binder;
use super::expressions::Site;
use super::nested::free_references;
use super::permission::last_name;
use super::routine_overloads::Resolved;
use super::scope::Typed;
use super::set_functions::SetColumns;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::routines::{Language, Parameter, Routine};
use crate::routines::{Callee, Evaluation};
use crate::walk::Walk;
use datafusion::logical_expr::Expr;
use sqlparser::ast;
use std::ops::ControlFlow;
use std::sync::Arc;
use types::routine::{Mode, RoutineKind, Volatility};
use types::{CompositeType, Error, Result, SqlType};

/// The function in FROM that has such a subquery as its argument. No client can write it.
const NAME: &str = "\u{1}locking";
/// Of all these functions. A session keeps the plans of the latest ones under it.
const OID: ObjectId = 16_300;

/// Names that were bound, each with its value.
pub(super) type NamesMet = Vec<(ast::Expr, Expr)>;

/// A query that has the rows of `locking`, by a call.
pub(crate) fn as_call(locking: &ast::Query) -> Result<ast::Query> {
    syntax::query(&format!("SELECT * FROM \"{NAME}\"(({locking}))")).map(|query| *query)
}

/// Whether it stands for such a subquery.
pub(crate) fn is_one(callee: &Callee) -> bool {
    callee.routine.oid == OID
}

/// Whether a FROM item is such a call.
pub(crate) fn is_call(item: &ast::TableFactor) -> bool {
    matches!(item, ast::TableFactor::Table { name, args: Some(args), .. } if subquery_of(name, &args.args).is_some())
}

/// The subquery of such a call.
pub(super) fn subquery_of<'a>(
    function: &ast::ObjectName,
    arguments: &'a [ast::FunctionArg],
) -> Option<&'a ast::Query> {
    use ast::{FunctionArg::Unnamed, FunctionArgExpr};
    match arguments {
        [Unnamed(FunctionArgExpr::Expr(ast::Expr::Subquery(query)))]
            if super::names::object_name(function) == [NAME] =>
        {
            Some(query)
        }
        _ => None,
    }
}

impl Binder<'_> {
    /// The set of the query's rows.
    pub(super) fn locking_call(
        &mut self,
        query: &ast::Query,
        site: &Site<'_>,
    ) -> Result<SetColumns> {
        let (locks, around) = (self.locking.len(), self.names_met.replace(Vec::new()));
        let bound = self.deeper(|binder| binder.query(query, Some(site.scope)));
        let mut outer = std::mem::replace(&mut self.names_met, around).unwrap_or_default();
        self.locking.truncate(locks);
        let bound = self.settle_unknowns(bound?)?;
        let free = free_references(&bound.plan);
        let is_outer = |it: &Expr| Ok(matches!(it, Expr::Placeholder(_)) || free.contains(it));
        outer.retain(|(_, value)| value.exists(is_outer).unwrap_or(true));
        let (body, written) = with_parameters(query, &outer);
        let arguments = written.iter().map(|it| self.settled_expr(it, site));
        let arguments: Vec<Typed> = arguments.collect::<Result<_>>()?;
        let types: Vec<SqlType> = arguments.iter().map(|it| it.ty.clone()).collect();
        self.check_alone(&body, &types)?;
        let fields = bound
            .columns
            .iter()
            .map(|it| (it.name.clone(), it.shown_type()));
        let callee = Callee {
            routine: Arc::new(function(&body, &types)),
            label: self.qualifier("locking subquery"),
            types,
            returns: SqlType::Composite(CompositeType::anonymous(fields.collect())),
            evaluation: Evaluation::Session,
            may_be_denied: false,
            only_reads: false,
            body: None,
        };
        let resolved = Resolved {
            callee,
            arguments,
            places: Vec::new(),
            polymorphic: Default::default(),
        };
        Ok(vec![(None, self.routine_call(resolved, site)?)])
    }

    /// 0A000 if the body needs more of the statement than its parameters.
    fn check_alone(&self, body: &ast::Query, types: &[SqlType]) -> Result<()> {
        let mut queries = self.common_tables.iter();
        if queries.any(|it| crate::dml::mentions(body, &it.name)) {
            return Err(Error::unsupported(
                "FOR UPDATE in a subquery that refers to the query around it and reads one of its WITH queries",
            ));
        }
        let planner = Planner {
            surrounding: Default::default(),
            ..*self.planner
        };
        let declared: Vec<_> = types.iter().cloned().map(Some).collect();
        let analysed = planner.query(body, &declared);
        crate::cancel::check()?;
        analysed.map(drop).map_err(|error| {
            Error::unsupported(
                "FOR UPDATE in a subquery that refers in this way to the query around it",
            )
            .detail(error.message.clone())
        })
    }
}

/// The query with parameters of its own in the places of the statement's and of the `outer` names, and what each stands for.
fn with_parameters(query: &ast::Query, outer: &NamesMet) -> (ast::Query, Vec<ast::Expr>) {
    let (mut body, mut written) = (query.clone(), Vec::<ast::Expr>::new());
    let _ = syntax::walk::expressions_mut(&mut body, |expr| {
        with_name_as_root(expr);
        ControlFlow::<()>::Continue(())
    });
    let place = |expr: &ast::Expr| last_name(expr).map(|name| name.span);
    let _ = syntax::walk::expressions_mut(&mut body, |expr| {
        let is_parameter =
            matches!(expr, ast::Expr::Value(it) if matches!(it.value, ast::Value::Placeholder(_)));
        if is_parameter
            || (outer.iter()).any(|(name, _)| name == expr && place(name) == place(expr))
        {
            let known = written.iter().position(|it| it == expr);
            let number = known.unwrap_or(written.len()) + 1;
            let parameter = ast::Expr::value(ast::Value::Placeholder(format!("${number}")));
            let before = std::mem::replace(expr, parameter);
            written.extend(known.is_none().then_some(before));
        }
        ControlFlow::<()>::Continue(())
    });
    (body, written)
}

/// `t.a[1]` as `(t.a)[1]`, so that the name is an expression of its own.
fn with_name_as_root(expr: &mut ast::Expr) {
    use ast::{AccessExpr::Dot, Expr as E};
    if let E::CompoundFieldAccess { root, access_chain } = expr
        && let E::Identifier(first) = &**root
    {
        let mut path = vec![first.clone()];
        while let Some(Dot(E::Identifier(part))) = access_chain.first() {
            path.push(part.clone());
            access_chain.remove(0);
        }
        if path.len() > 1 {
            **root = E::Nested(Box::new(E::CompoundIdentifier(path)));
        }
    }
}

fn function(body: &ast::Query, types: &[SqlType]) -> Routine {
    let parameter = |sql_type: &SqlType| Parameter {
        name: String::new(),
        mode: Mode::In,
        type_oid: sql_type.oid(),
        default: None,
    };
    Routine {
        oid: OID,
        name: "subquery with FOR UPDATE".into(),
        kind: RoutineKind::Function,
        parameters: types.iter().map(parameter).collect(),
        returns: SqlType::Record.oid(),
        returns_set: true,
        language: Language::Sql,
        body: body.to_string(),
        volatility: Volatility::Volatile,
        ..Routine::default()
    }
}
