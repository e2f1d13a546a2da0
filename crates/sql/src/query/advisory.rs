//! `pg_advisory_lock` and its kin: functions that wait for locks ([`txn::AdvisoryLocks`]).

use super::async_methods::invoke_by;
use super::binder::Binder;
use super::errors::external;
use super::functions::broken;
use super::overload::undefined_function;
use super::scope::Typed;
use super::statement::Statement;
use crate::arrow_bridge::{array_from_datums, arrow_type, datum_at, field};
use crate::context::StatementContext;
use crate::functions::Volatility as OwnVolatility;
use crate::table_codec::advisory_lock_key;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::async_udf::{AsyncScalarUDF, AsyncScalarUDFImpl};
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility,
};
use std::sync::Arc;
use txn::{Holder, WaitPolicy};
use types::{Datum, Error, Result, SqlState, SqlType};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Act {
    Lock { holder: Holder, tries: bool },
    Unlock,
    UnlockAll,
}

/// What a function of this name does, and whether the lock is exclusive.
fn act_of(name: &str) -> Option<(Act, bool)> {
    let lock = |holder, tries| Act::Lock { holder, tries };
    let (name, exclusive) = match name.strip_suffix("_shared") {
        Some(name) => (name, false),
        None => (name, true),
    };
    let act = match name {
        "pg_advisory_lock" => lock(Holder::Session, false),
        "pg_try_advisory_lock" => lock(Holder::Session, true),
        "pg_advisory_xact_lock" => lock(Holder::Transaction, false),
        "pg_try_advisory_xact_lock" => lock(Holder::Transaction, true),
        "pg_advisory_unlock" => Act::Unlock,
        "pg_advisory_unlock_all" if exclusive => Act::UnlockAll,
        _ => return None,
    };
    Some((act, exclusive))
}

/// One call in a statement.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Call {
    name: String,
    /// Different for each call, so that two with the same arguments are not taken for one.
    place: String,
    act: Act,
    exclusive: bool,
    argument_type: SqlType,
    signature: Signature,
}

impl Call {
    fn returns(&self) -> SqlType {
        match self.act {
            Act::Lock { tries: false, .. } | Act::UnlockAll => SqlType::Void,
            _ => SqlType::Bool,
        }
    }

    async fn run(&self, context: &StatementContext, arguments: &[Datum]) -> Result<Datum> {
        let locks = context.effects.advisory_locks()?;
        if self.act == Act::UnlockAll {
            locks.unlock_all();
            return Ok(Datum::void());
        }
        let database = context
            .catalog
            .database_by_name(&context.settings.database)
            .map_or(0, |database| database.oid);
        let Some(key) = advisory_lock_key(database, arguments) else {
            return Ok(Datum::Null);
        };
        let (holder, tries) = match self.act {
            Act::Lock { holder, tries } => (holder, tries),
            _ => {
                let released = locks.unlock(&key, self.exclusive);
                if !released {
                    let mode = match self.exclusive {
                        true => "ExclusiveLock",
                        false => "ShareLock",
                    };
                    let message = format!("you don't own a lock of type {mode}");
                    context.effects.warn(Error::new(SqlState::WARNING, message));
                }
                return Ok(Datum::Bool(released));
            }
        };
        let policy = match tries {
            true => WaitPolicy::SkipLocked,
            false => context.session.wait_policy(),
        };
        let waiting = Box::pin(locks.lock(key, self.exclusive, holder, policy));
        let canceled = Box::pin(context.cancel.canceled());
        let granted = match futures::future::select(waiting, canceled).await {
            futures::future::Either::Left((granted, _)) => granted?,
            futures::future::Either::Right(_) => return Err(context.cancel.error()),
        };
        Ok(match tries {
            true => Datum::Bool(granted),
            false => Datum::void(),
        })
    }

    async fn invoke(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let context = Arc::clone(Statement::of(&args.config_options)?);
        let rows = args.number_rows;
        let arrays = args.args.into_iter().map(|value| value.into_array(rows));
        let arrays = arrays.collect::<DfResult<Vec<_>>>()?;
        if arrays.len() > 2 {
            return Err(broken("an advisory lock has at most two numbers"));
        }
        let mut results = Vec::with_capacity(rows);
        for row in 0..rows {
            let values = arrays
                .iter()
                .map(|array| datum_at(array, row, &self.argument_type));
            let values = values.collect::<Result<Vec<_>>>().map_err(external)?;
            results.push(self.run(&context, &values).await.map_err(external)?);
        }
        let shown = array_from_datums(results.iter(), &self.returns()).map_err(external)?;
        Ok(ColumnarValue::Array(shown))
    }
}

impl Binder<'_> {
    /// The call of a function of advisory locks; gives the arguments back if the name is another's.
    pub(super) fn advisory(
        &mut self,
        name: &str,
        arguments: Vec<Typed>,
    ) -> Result<std::result::Result<Typed, Vec<Typed>>> {
        let Some((act, exclusive)) = act_of(name) else {
            return Ok(Err(arguments));
        };
        let wanted = match (act, arguments.len()) {
            (Act::UnlockAll, 0) | (Act::Lock { .. } | Act::Unlock, 1) => SqlType::Int8,
            (Act::Lock { .. } | Act::Unlock, 2) => SqlType::Int4,
            _ => {
                let types: Vec<SqlType> = arguments.iter().map(|a| a.ty.clone()).collect();
                return Err(undefined_function(name, &types));
            }
        };
        self.has_effects = true;
        self.saw_volatility(OwnVolatility::Volatile);
        let mut bound = Vec::with_capacity(arguments.len());
        for argument in arguments {
            let argument = self.implicit(argument, &wanted, |found| {
                undefined_function(name, std::slice::from_ref(found))
            })?;
            bound.push(argument.expr);
        }
        let call = Call {
            name: name.to_string(),
            place: self.qualifier(name),
            act,
            exclusive,
            argument_type: wanted,
            signature: match bound.len() {
                0 => Signature::nullary(Volatility::Volatile),
                many => Signature::any(many, Volatility::Volatile),
            },
        };
        let returns = call.returns();
        let function: Arc<dyn AsyncScalarUDFImpl> = Arc::new(call);
        let call = Arc::new(AsyncScalarUDF::new(function).into_scalar_udf()).call(bound);
        Ok(Ok(Typed::new(call, returns)))
    }
}

impl ScalarUDFImpl for Call {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arguments: &[DataType]) -> DfResult<DataType> {
        Ok(arrow_type(&self.returns()))
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs) -> DfResult<FieldRef> {
        Ok(Arc::new(field(&self.name, &self.returns(), true)))
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let what = format!("{} in this place", self.name);
        Err(external(Error::unsupported(what)))
    }
}

impl AsyncScalarUDFImpl for Call {
    invoke_by!(Call::invoke);
}
