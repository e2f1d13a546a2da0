//! The expressions that another node can evaluate, in the form in which they travel.
//!
//! These are DataFusion's operators, conversions, and those functions of the registry that are not volatile and need nothing of
//! the session but what [`super::wire::Settings`] has. The value of a subquery travels as a constant. Routines, constraints of
//! domains, names of objects and records do not travel: they need the catalog.

use super::wire::Values;
use crate::functions::{Registry, ScalarFunction, Volatility, needs_gateway};
use crate::query::{CastUdf, FunctionUdf, key_function};
use datafusion::arrow::array::{RecordBatch, new_empty_array, new_null_array};
use datafusion::arrow::compute::concat;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::config::ConfigOptions;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::{DataFusionError, Result, ScalarValue};
use datafusion::logical_expr::{Operator, ScalarUDF};
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr,
    Literal, NegativeExpr, NotExpr,
};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::SqlType;

type Expr = Arc<dyn PhysicalExpr>;

/// Deeper expressions stay at the gateway: a level takes up to four of the 128 that are read of JSON.
const MAX_DEPTH: usize = 28;

/// An operator travels as its place here. The first [`HARMLESS_OPERATORS`] cannot fail.
const OPERATORS: [Operator; 15] = [
    Operator::Eq,
    Operator::NotEq,
    Operator::Lt,
    Operator::LtEq,
    Operator::Gt,
    Operator::GtEq,
    Operator::And,
    Operator::Or,
    Operator::IsDistinctFrom,
    Operator::IsNotDistinctFrom,
    Operator::Plus,
    Operator::Minus,
    Operator::Multiply,
    Operator::Divide,
    Operator::Modulo,
];
const HARMLESS_OPERATORS: usize = 10;

/// See the module.
#[derive(Serialize, Deserialize)]
pub(super) enum Expression {
    Column(usize),
    Constant(Values),
    Binary(usize, Box<Expression>, Box<Expression>),
    Not(Box<Expression>),
    Negative(Box<Expression>),
    IsNull(Box<Expression>),
    IsNotNull(Box<Expression>),
    Like {
        text: Box<Expression>,
        pattern: Box<Expression>,
        negated: bool,
        ignores_case: bool,
    },
    InList {
        value: Box<Expression>,
        list: Values,
        negated: bool,
    },
    Case {
        operand: Option<Box<Expression>>,
        branches: Vec<(Expression, Expression)>,
        otherwise: Option<Box<Expression>>,
    },
    /// Arrow's conversion, to the field of values without rows.
    Cast(Box<Expression>, Values),
    Call(Function, Vec<Expression>),
}

/// What a call calls.
#[derive(Serialize, Deserialize)]
pub(super) enum Function {
    Registered {
        name: String,
        /// See [`signature`].
        signature: String,
        arguments: Vec<SqlType>,
        returns: SqlType,
    },
    Cast {
        from: SqlType,
        to: SqlType,
        explicit: bool,
    },
    /// One of [`key_function`], by its name.
    Key(String),
}

/// Brings expressions over rows of one schema into the form that travels.
pub(super) struct Encoder<'a> {
    pub registry: &'a Registry,
    pub schema: &'a Schema,
    /// Subqueries have not run yet: NULL stands for their values.
    pub is_planning: bool,
}

impl<'a> Encoder<'a> {
    /// To learn what can travel.
    pub fn for_planning(registry: &'a Registry, schema: &'a Schema) -> Self {
        Encoder {
            registry,
            schema,
            is_planning: true,
        }
    }

    /// `None`: only the gateway can evaluate it.
    pub fn encode(&self, expr: &Expr) -> Option<Expression> {
        self.at_depth(expr, 0)
    }

    fn at_depth(&self, expr: &Expr, depth: usize) -> Option<Expression> {
        use Expression as E;
        if depth > MAX_DEPTH {
            return None;
        }
        let part = |expr: &Expr| self.at_depth(expr, depth + 1);
        let boxed = |expr: &Expr| part(expr).map(Box::new);
        let optional = |expr: Option<&Expr>| expr.map_or(Some(None), |it| boxed(it).map(Some));
        Some(if let Some(column) = expr.downcast_ref::<Column>() {
            E::Column(column.index())
        } else if expr.is::<Literal>() || expr.is::<ScalarSubqueryExpr>() {
            E::Constant(self.constant(expr)?)
        } else if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
            let operator = OPERATORS.iter().position(|it| it == binary.op())?;
            E::Binary(operator, boxed(binary.left())?, boxed(binary.right())?)
        } else if let Some(not) = expr.downcast_ref::<NotExpr>() {
            E::Not(boxed(not.arg())?)
        } else if let Some(negative) = expr.downcast_ref::<NegativeExpr>() {
            E::Negative(boxed(negative.arg())?)
        } else if let Some(test) = expr.downcast_ref::<IsNullExpr>() {
            E::IsNull(boxed(test.arg())?)
        } else if let Some(test) = expr.downcast_ref::<IsNotNullExpr>() {
            E::IsNotNull(boxed(test.arg())?)
        } else if let Some(like) = expr.downcast_ref::<LikeExpr>() {
            E::Like {
                text: boxed(like.expr())?,
                pattern: boxed(like.pattern())?,
                negated: like.negated(),
                ignores_case: like.case_insensitive(),
            }
        } else if let Some(list) = expr.downcast_ref::<InListExpr>() {
            E::InList {
                value: boxed(list.expr())?,
                list: constants(list.list())?,
                negated: list.negated(),
            }
        } else if let Some(case) = expr.downcast_ref::<CaseExpr>() {
            let branches = case.when_then_expr().iter();
            let branches = branches.map(|(when, then)| part(when).zip(part(then)));
            E::Case {
                operand: optional(case.expr())?,
                branches: branches.collect::<Option<_>>()?,
                otherwise: optional(case.else_expr())?,
            }
        } else if let Some(cast) = expr.downcast_ref::<CastExpr>() {
            let to = Values {
                field: expr.return_field(self.schema).ok()?,
                array: new_empty_array(cast.cast_type()),
            };
            (!cast.cast_options().safe).then_some(E::Cast(boxed(cast.expr())?, to))?
        } else {
            let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
            let arguments = call.args().iter().map(part).collect::<Option<_>>()?;
            E::Call(Function::of(call.fun(), self.registry)?, arguments)
        })
    }

    fn constant(&self, expr: &Expr) -> Option<Values> {
        let field = expr.return_field(self.schema).ok()?;
        let no_rows = RecordBatch::new_empty(Arc::new(Schema::empty()));
        let array = match expr.evaluate(&no_rows) {
            Ok(value) => value.into_array(1).ok()?,
            Err(_) if self.is_planning => new_null_array(field.data_type(), 1),
            Err(_) => return None,
        };
        Some(Values { field, array })
    }
}

/// The values of a list of constants.
fn constants(list: &[Expr]) -> Option<Values> {
    let values = list.iter().map(|item| item.downcast_ref::<Literal>());
    let values = values.map(|literal| literal?.value().to_array().ok());
    let values = values.collect::<Option<Vec<_>>>()?;
    // `ScalarValue::iter_to_array` is generic: it would be compiled here again, with all of Arrow's kinds of arrays.
    let array = concat(&Vec::from_iter(values.iter().map(AsRef::as_ref)));
    array.ok().map(Values::of)
}

/// Whether a condition cannot fail, whatever the row.
pub(super) fn is_harmless(expr: &Expr) -> bool {
    let is_safe = match expr.downcast_ref::<BinaryExpr>() {
        Some(binary) => OPERATORS[..HARMLESS_OPERATORS].contains(binary.op()),
        None => {
            expr.is::<Column>()
                || expr.is::<Literal>()
                || expr.is::<NotExpr>()
                || expr.is::<IsNullExpr>()
                || expr.is::<IsNotNullExpr>()
                || expr.is::<InListExpr>()
        }
    };
    is_safe && expr.children().into_iter().all(is_harmless)
}

/// Makes expressions over rows of one schema of what has travelled.
pub(super) struct Decoder<'a> {
    pub registry: &'a Registry,
    pub schema: &'a Schema,
    /// They carry the statement to its functions.
    pub options: &'a Arc<ConfigOptions>,
}

impl Decoder<'_> {
    /// Fails if this node does not know a function.
    pub fn decode(&self, expression: &Expression) -> Result<Expr> {
        use Expression as E;
        let optional = |part: &Option<Box<E>>| part.as_ref().map(|it| self.decode(it)).transpose();
        Ok(match expression {
            E::Column(index) => {
                let field = self.schema.fields().get(*index);
                let field = field.ok_or_else(|| unknown("column"))?;
                Arc::new(Column::new(field.name(), *index))
            }
            E::Constant(value) => Arc::new(Literal::new_with_metadata(
                ScalarValue::try_from_array(&value.array, 0)?,
                Some(FieldMetadata::new_from_field(&value.field)),
            )),
            E::Binary(operator, left, right) => {
                let operator = OPERATORS.get(*operator);
                let operator = *operator.ok_or_else(|| unknown("operator"))?;
                let (left, right) = (self.decode(left)?, self.decode(right)?);
                Arc::new(BinaryExpr::new(left, operator, right))
            }
            E::Not(value) => Arc::new(NotExpr::new(self.decode(value)?)),
            E::Negative(value) => Arc::new(NegativeExpr::new(self.decode(value)?)),
            E::IsNull(value) => Arc::new(IsNullExpr::new(self.decode(value)?)),
            E::IsNotNull(value) => Arc::new(IsNotNullExpr::new(self.decode(value)?)),
            E::Like {
                text,
                pattern,
                negated,
                ignores_case,
            } => {
                let (text, pattern) = (self.decode(text)?, self.decode(pattern)?);
                Arc::new(LikeExpr::new(*negated, *ignores_case, text, pattern))
            }
            E::InList {
                value,
                list,
                negated,
            } => Arc::new(InListExpr::try_new_from_array(
                self.decode(value)?,
                list.array.clone(),
                *negated,
                self.schema,
            )?),
            E::Case {
                operand,
                branches,
                otherwise,
            } => {
                let branch = |(when, then): &(E, E)| Ok((self.decode(when)?, self.decode(then)?));
                let branches = branches.iter().map(branch).collect::<Result<_>>()?;
                let (operand, otherwise) = (optional(operand)?, optional(otherwise)?);
                Arc::new(CaseExpr::try_new(operand, branches, otherwise)?)
            }
            E::Cast(value, to) => {
                let (value, to) = (self.decode(value)?, to.field.clone());
                Arc::new(CastExpr::new_with_target_field(value, to, None))
            }
            E::Call(function, arguments) => {
                let function = function.find(self.registry);
                let arguments = arguments.iter().map(|argument| self.decode(argument));
                Arc::new(ScalarFunctionExpr::try_new(
                    Arc::new(function.ok_or_else(|| unknown("function"))?),
                    arguments.collect::<Result<_>>()?,
                    self.schema,
                    self.options.clone(),
                )?)
            }
        })
    }
}

/// The error for what a fragment names and this node does not have.
pub(super) fn unknown(what: &str) -> DataFusionError {
    DataFusionError::Internal(format!("a fragment names an unknown {what}"))
}

impl Function {
    fn of(udf: &ScalarUDF, registry: &Registry) -> Option<Function> {
        if let Some(cast) = CastUdf::of(udf) {
            let is_portable = cast.rules.is_none()
                && !cast.ignores_style
                && is_plain(&cast.from)
                && is_plain(&cast.to);
            return is_portable.then(|| Function::Cast {
                from: cast.from.clone(),
                to: cast.to.clone(),
                explicit: cast.explicit,
            });
        }
        let Some(call) = FunctionUdf::of(udf) else {
            let is_key = key_function::by_name(udf.name()).as_ref() == Some(udf);
            return is_key.then(|| Function::Key(udf.name().to_owned()));
        };
        let (function, signature) = (&call.function, signature(&call.function));
        // The binder also makes functions of its own, which may have the name of one in the registry.
        let registered = overload(registry, function.name, &signature)?;
        let is_portable = std::ptr::fn_addr_eq(registered.evaluate, function.evaluate)
            && function.callee.is_none()
            && function.volatility != Volatility::Volatile
            && !needs_gateway(function.name)
            && call.argument_types.iter().all(is_plain)
            && is_plain(&call.return_type);
        is_portable.then(|| Function::Registered {
            name: function.name.to_owned(),
            signature,
            arguments: call.argument_types.clone(),
            returns: call.return_type.clone(),
        })
    }

    fn find(&self, registry: &Registry) -> Option<ScalarUDF> {
        Some(match self {
            Function::Registered {
                name,
                signature,
                arguments,
                returns,
            } => {
                let function = Arc::new(overload(registry, name, signature)?.clone());
                FunctionUdf::new(function, arguments.clone(), returns.clone()).into()
            }
            Function::Cast { from, to, explicit } => {
                CastUdf::new(from.clone(), to.clone(), *explicit).into()
            }
            Function::Key(name) => key_function::by_name(name)?,
        })
    }
}

/// Tells a function from the others of its name, also at a node of another version.
fn signature(function: &ScalarFunction) -> String {
    let (arguments, variadic) = (&function.arguments, function.variadic);
    format!("{arguments:?} {variadic} {}", function.strict)
}

fn overload<'r>(registry: &'r Registry, name: &str, wanted: &str) -> Option<&'r ScalarFunction> {
    let mut overloads = registry.overloads(name).iter();
    overloads.find(|function| signature(function) == wanted)
}

/// Whether values of a type mean the same without the catalog.
fn is_plain(sql_type: &SqlType) -> bool {
    let element = sql_type.without_array();
    !element.is_oid() && !element.is_record() && !crate::query::object_names::are_read_for(element)
}
