//! Calls of routines that users have defined, as plans see them.
//!
//! A routine may run any statement, so only its session can run it (`session::routines`). But the session is busy with the
//! statement that calls it. So the statement puts the call into its [`CallQueue`] and waits ([`crate::waiting`]); the session
//! stops polling the statement, runs the routine, and goes on.
//!
//! ```text
//!   session ── polls ──► statement ── call ──► queue ──► session ── runs ──► routine ──► its statements …
//! ```
//!
//! - A VOLATILE routine runs in the transaction, which the statement lends for that time ([`StatementContext::lend`]). Each of its
//!   statements takes a snapshot of its own.
//! - Other routines get a read-only view of the calling statement's snapshot. So does a volatile one in a place where nothing is
//!   lent, such as the check of a new constraint: no call ever waits for the transaction.
//! - A VOLATILE routine that is called from a view borrows the transaction from the statement for which the first view was made. That
//!   statement waits for its own call, so its loan lasts. The view does not see what is written then, as in PostgreSQL.
//!
//! Two kinds of calls need no queue while rows are read, and so can choose an index or stand in any condition ([`Evaluation`]).
//! Others are first tried without it (`trial`). The row executor begins again after each that needs it (`replay`).

pub(crate) mod built_in;
mod checks;
mod declared;
mod queue;
pub(crate) mod replay;
pub(crate) mod trial;
mod variables;

pub use declared::XMIN_VARIABLES;
pub use declared::program;
pub use queue::{CallQueue, Defined, Firing, Request};
pub use variables::Variables;

use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::polymorphic::Polymorphic;
use crate::catalog::routines::Routine;
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::transaction_ids::routines::IdFunction;
use datafusion::logical_expr::Expr;
use sqlparser::ast;
use std::sync::Arc;
use types::routine::Volatility;
use types::{CompositeType, Datum, Error, Result, SqlType};

/// A routine with the types that one call gives it.
#[derive(Clone)]
pub struct Callee {
    pub routine: Arc<Routine>,
    /// Tells it from other routines in the names of a plan's columns.
    pub label: String,
    /// Of the variables that its body begins with ([`program`]).
    pub types: Vec<SqlType>,
    /// Of its value, or of each row of its set. A set is passed as an array.
    pub returns: SqlType,
    pub evaluation: Evaluation,
    /// The role of the plan may not call it, which is an error only if it comes to that.
    pub may_be_denied: bool,
    /// It is VOLATILE and counts as STABLE in its statement: see `query::routine_reads`.
    pub only_reads: bool,
    /// What the row executor may run in the place of the call.
    pub body: Option<Arc<crate::query::routine_bodies::Body>>,
}

#[derive(Clone)]
pub enum Evaluation {
    Session,
    /// The body is one expression of SQL over its parameters.
    Inline(Scalar),
    /// The value is the same for all rows, and computed before the first: a place in [`PlannedCalls::constants`].
    Constant(usize),
    /// ANY, or if so said ALL, of what another call gives for the first argument and each element of the second.
    Elements(Arc<Callee>, bool),
}

/// What planning has found of routines and triggers in one statement.
#[derive(Default)]
pub struct PlannedCalls {
    /// The session has to answer calls while the statement runs.
    pub needs_session: bool,
    /// The routines that expressions call.
    pub in_expressions: Vec<Arc<Routine>>,
    /// Routines read at the statement's snapshot, which therefore has to be one of all tables.
    pub shares_snapshot: bool,
    /// The plan has stand-ins for the values of parameters. It describes the statement, and each execution needs one of its own.
    pub needs_values: bool,
    pub constants: Vec<(Expr, Scalar)>,
    /// Which routine each name and list of arguments means. `None`: a built-in function of that name.
    pub resolved: Vec<(ast::ObjectName, Vec<ast::FunctionArg>, Option<ObjectId>)>,
    /// The same for the operators of users.
    pub operators: Vec<(WrittenOperator, Option<ObjectId>)>,
    /// One of those is called that the text does not name.
    pub implies_operator: bool,
    /// The numbers of the names that stand for a call, as `t.f` for `f(t)`. `None`: a definition may have none.
    pub computed_columns: Option<Vec<u64>>,
    /// The casts of users that the text converts by.
    pub casts: std::collections::BTreeSet<ObjectId>,
}

/// An operator with its operands, of which the left one may be absent.
pub type WrittenOperator = (Option<ast::Expr>, ast::BinaryOperator, ast::Expr);

impl PlannedCalls {
    pub fn add(&mut self, routine: &Arc<Routine>) {
        self.needs_session = true;
        self.shares_snapshot |= routine.volatility != Volatility::Volatile;
        if !(self.in_expressions.iter()).any(|it| Arc::ptr_eq(it, routine)) {
            self.in_expressions.push(Arc::clone(routine));
        }
    }
}

impl Callee {
    /// `call`: what the call makes of polymorphic types.
    pub fn new(
        catalog: &Catalog,
        routine: &Arc<Routine>,
        call: Option<&Polymorphic>,
    ) -> Result<Callee> {
        let type_of = |oid| catalog.declared_type(oid, call);
        let types = declared::variables(routine)
            .map(|it| type_of(it.type_oid))
            .collect::<Result<_>>()?;
        let mut fields = Vec::new();
        for (number, (_, output)) in (1..).zip(routine.outputs()) {
            let name = if output.name.is_empty() {
                format!("column{number}")
            } else {
                output.name.clone()
            };
            fields.push((name, type_of(output.type_oid)?));
        }
        Ok(Callee {
            routine: Arc::clone(routine),
            label: format!("{} #{}", routine.name, routine.oid),
            types,
            returns: match routine.returns_outputs() {
                true => SqlType::Composite(CompositeType::anonymous(fields)),
                false => type_of(routine.returns)?,
            },
            evaluation: Evaluation::Session,
            may_be_denied: false,
            only_reads: false,
            body: None,
        })
    }

    pub fn waits(&self) -> bool {
        match &self.evaluation {
            Evaluation::Elements(each, _) => each.waits(),
            other => matches!(other, Evaluation::Session),
        }
    }

    /// Whether an execution that calls it may begin again: see `replay`.
    pub fn can_be_replayed(&self) -> bool {
        matches!(self.evaluation, Evaluation::Session)
            && (self.routine.volatility != Volatility::Volatile || self.only_reads)
    }

    /// Its value within an expression.
    pub fn evaluate(
        self: &Arc<Self>,
        ctx: &StatementContext,
        arguments: &[Datum],
    ) -> Result<Datum> {
        match &self.evaluation {
            Evaluation::Inline(body) => body.eval(&[], arguments, ctx),
            Evaluation::Constant(place) => {
                let known = ctx.queue.as_ref().and_then(|queue| queue.constant(*place));
                known.unwrap_or_else(|| Err(self.misplaced()))
            }
            Evaluation::Session => {
                let at_hand = IdFunction::of(&self.routine).and_then(|it| it.at_hand(ctx));
                at_hand.map_or_else(|| ctx.routine_answer(self, arguments), Ok)
            }
            Evaluation::Elements(..) if self.waits() => ctx.routine_answer(self, arguments),
            Evaluation::Elements(each, all) => {
                let call = |pair: &[Datum]| each.evaluate(ctx, pair);
                crate::functions::quantified::decided(
                    ctx,
                    arguments,
                    *all,
                    each.routine.strict,
                    call,
                )
            }
        }
    }

    pub fn misplaced(&self) -> Error {
        Error::unsupported(format!("calling function {} in this place", self.routine.name))
            .hint("A function in SQL whose body is one expression, without a subquery, can be called anywhere.")
    }
}
