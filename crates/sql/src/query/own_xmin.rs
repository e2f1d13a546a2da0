//! `pg_current_xact_id()::xid` and `txid_current() % 4294967296` are how programs say "the `xmin` of my own rows".
//!
//! A transaction that has written before it asked for its id has another `xmin` ([`crate::session::own_id`]). So where its id is cut
//! to 32 bits or is compared with an `xid`, that `xmin` takes the id's place.

use super::CastUdf;
use super::binder::Binder;
use super::functions::FunctionUdf;
use super::in_order::has_call;
use super::scope::Typed;
use crate::context::StatementContext;
use crate::functions::{ScalarFunction, Volatility, signature};
use crate::transaction_ids::routines::IdFunction;
use datafusion::logical_expr::Expr;
use std::sync::Arc;
use types::packed::Value;
use types::packed::xid::{XID, XID8, Xid8};
use types::{Datum, Result, SqlType};

impl Binder<'_> {
    /// What is cast to `xid` in place of this value.
    pub(super) fn before_cast_to_xid(&self, value: Typed) -> Typed {
        match self.may_be_own_id(&value) {
            true => own_xmin(vec![value]),
            false => value,
        }
    }

    /// The left operand of an operator.
    pub(super) fn before_operator(&self, symbol: &str, left: Typed, right: &Typed) -> Typed {
        let may_cut = matches!(symbol, "%" | "&")
            && right.ty == SqlType::Int8
            && self.may_be_own_id(&left)
            && !right.expr.is_volatile();
        match may_cut {
            true => own_xmin(vec![left, right.clone()]),
            false => left,
        }
    }

    /// One side of a comparison. `xmin::text = txid_current()::text` holds for PostgreSQL's first four billion ids.
    pub(super) fn before_comparison(&mut self, side: Typed, other: &Typed) -> Result<Typed> {
        if XID8.is(&side.ty) && other.ty == SqlType::Int8 {
            // For definitions of release 0.1, where `pg_current_xact_id()` was a `bigint`.
            let side = self.coerce(side, &SqlType::Int8, true)?;
            return self.before_comparison(side, other);
        }
        if side.ty == SqlType::Oid && XID.is(&other.ty) {
            // The `xid` columns of catalogs are of that type.
            let digits = self.coerce(side, &SqlType::Text, true)?;
            return self.coerce(digits, &other.ty, true);
        }
        Ok(match is_cast_of_xid(&other.expr) {
            true => self.before_cast_to_xid(side),
            false => side,
        })
    }

    fn may_be_own_id(&self, value: &Typed) -> bool {
        let tells_id = |function: &ScalarFunction| {
            let callee = function.callee.as_ref();
            (callee.and_then(|it| IdFunction::of(&it.routine))).is_some_and(IdFunction::tells_id)
        };
        let is_variable = matches!(value.expr, Expr::Placeholder(_));
        (matches!(value.ty, SqlType::Int8 | SqlType::Text) || XID8.is(&value.ty))
            && (is_variable && self.shows_xmin || has_call(&value.expr, tells_id))
    }
}

fn is_cast_of_xid(expr: &Expr) -> bool {
    let Expr::ScalarFunction(call) = expr else {
        return false;
    };
    CastUdf::of(&call.func)
        .is_some_and(|it| XID.is(&it.from) || call.args.iter().any(is_cast_of_xid))
}

/// The arguments: the value, and the divisor or mask, if there is one. That may be a parameter.
fn own_xmin(arguments: Vec<Typed>) -> Typed {
    let returns = arguments[0].ty.clone();
    let function = ScalarFunction {
        evaluate,
        strict: true,
        ..signature("own_xmin() int8", Volatility::Stable)
    };
    let (arguments, types) = arguments.into_iter().map(|it| (it.expr, it.ty)).unzip();
    let function = FunctionUdf::new(Arc::new(function), types, returns.clone());
    Typed::new(function.call(arguments), returns)
}

fn evaluate(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let cuts = matches!(args, [_] | [_, Datum::Int8(0xffff_ffff | 0x1_0000_0000)]);
    let replaced = |id: u64| {
        let own = ctx.effects.own_id();
        let own = own.filter(|own| cuts && own.get() == Some(id));
        own.and_then(|own| own.xmin()).map_or(id, |it| it.0.into())
    };
    Ok(match &args[0] {
        Datum::Int8(id) => Datum::Int8(replaced(id.cast_unsigned()).cast_signed()),
        Datum::Text(text) => match text.parse::<u64>() {
            Ok(id) if replaced(id) != id => Datum::Text(replaced(id).to_string().as_str().into()),
            _ => args[0].clone(),
        },
        id => Xid8(replaced(Xid8::unpack(id)?.0)).pack(),
    })
}
