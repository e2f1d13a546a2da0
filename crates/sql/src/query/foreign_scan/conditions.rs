//! The conditions that a foreign server is sent: those that mean the same at any server, and cannot fail.
//!
//! They compare columns of built-in types with constants. Parameters are constants by the time that a plan is optimised. Texts
//! are compared for equality and by LIKE only, since their order depends on the server's locale.

use crate::arrow_bridge::{arrow_type, datum_from_scalar};
use crate::foreign::RemoteTable;
use crate::functions::text_format::quote_literal;
use crate::query::casts::CastUdf;
use crate::query::comparisons::array_comparison;
use crate::query::functions::FunctionUdf;
use crate::query::key_function::{is_keyed, keyed_argument, value_of_key};
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use datafusion::scalar::ScalarValue;
use types::{Datum, FormatContext, SqlType};

/// Levels of a condition, so that the walk stays within a thread's stack.
const MAX_DEPTH: usize = 100;

/// `None`: it is to be evaluated here.
pub(super) fn as_sql(condition: &Expr, remote: &RemoteTable) -> Option<String> {
    Conditions(remote).condition(condition, MAX_DEPTH)
}

struct Conditions<'a>(&'a RemoteTable);

impl Conditions<'_> {
    fn condition(&self, expr: &Expr, depth: usize) -> Option<String> {
        let depth = depth.checked_sub(1)?;
        let inner = |expr: &Expr| self.condition(expr, depth);
        // The IS NULL of a record looks at its fields.
        let tested = |expr: &Expr| match self.column(expr) {
            Some((name, sql_type)) => (!sql_type.is_record()).then_some(name),
            None => inner(expr),
        };
        let not = |negated: bool| if negated { "NOT " } else { "" };
        let sql = match expr {
            Expr::Alias(alias) => return inner(&alias.expr),
            Expr::Literal(ScalarValue::Boolean(_) | ScalarValue::Null, _) => {
                return constant(expr, &SqlType::Bool);
            }
            Expr::Column(_) => {
                return self
                    .column(expr)
                    .filter(|it| it.1 == SqlType::Bool)
                    .map(|it| it.0);
            }
            Expr::Not(operand) => format!("NOT {}", inner(operand)?),
            Expr::IsNull(operand) | Expr::IsUnknown(operand) => {
                format!("{} IS NULL", tested(operand)?)
            }
            Expr::IsNotNull(operand) | Expr::IsNotUnknown(operand) => {
                format!("{} IS NOT NULL", tested(operand)?)
            }
            Expr::IsTrue(operand) => format!("{} IS TRUE", inner(operand)?),
            Expr::IsNotTrue(operand) => format!("{} IS NOT TRUE", inner(operand)?),
            Expr::IsFalse(operand) => format!("{} IS FALSE", inner(operand)?),
            Expr::IsNotFalse(operand) => format!("{} IS NOT FALSE", inner(operand)?),
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
                Operator::And | Operator::Or => format!("{} {op} {}", inner(left)?, inner(right)?),
                _ => self
                    .comparison(left, *op, right)
                    .or_else(|| self.comparison(right, op.swap()?, left))?,
            },
            Expr::InList(list) if !list.list.is_empty() => {
                let (name, sql_type) = self.column(&list.expr)?;
                let values: Option<Vec<_>> =
                    list.list.iter().map(|it| constant(it, &sql_type)).collect();
                format!("{name} {}IN ({})", not(list.negated), values?.join(", "))
            }
            Expr::ScalarFunction(call) => {
                self.membership(FunctionUdf::of(&call.func)?, &call.args)?
            }
            Expr::Like(like)
                if !like.case_insensitive && matches!(like.escape_char, None | Some('\\')) =>
            {
                let (name, _) = self.column(&like.expr).filter(|it| is_text(&it.1))?;
                format!(
                    "{name} {}LIKE {}",
                    not(like.negated),
                    constant(&like.pattern, &SqlType::Text)?
                )
            }
            _ => return None,
        };
        Some(format!("({sql})"))
    }

    fn comparison(&self, column: &Expr, op: Operator, value: &Expr) -> Option<String> {
        use Operator::*;
        let (name, sql_type) = self.column(column)?;
        let is_safe = match op {
            Eq | NotEq | IsDistinctFrom | IsNotDistinctFrom => true,
            Lt | LtEq | Gt | GtEq => !is_text(&sql_type),
            _ => false,
        };
        let value = constant(value, &sql_type).filter(|_| is_safe)?;
        Some(format!("{name} {op} {value}"))
    }

    /// `column = ANY ($1)` or `column <> ALL ($1)`.
    fn membership(&self, call: &FunctionUdf, arguments: &[Expr]) -> Option<String> {
        let is_all = call.function.name == array_comparison(Operator::NotEq, true).name;
        let is_any = call.function.name == array_comparison(Operator::Eq, false).name;
        let ([column, Expr::Literal(list, _)], true) = (arguments, is_all || is_any) else {
            return None;
        };
        let (name, sql_type) = self.column(column)?;
        let Datum::Array(array) = datum_from_scalar(list, call.argument_types.get(1)?).ok()? else {
            return None;
        };
        let values: Option<Vec<_>> = array
            .elements
            .iter()
            .map(|it| literal(it, &sql_type))
            .collect();
        let operator = if is_all { "NOT IN" } else { "IN" };
        Some(match array.elements.is_empty() {
            true => is_all.to_string(),
            false => format!("{name} {operator} ({})", values?.join(", ")),
        })
    }

    /// The remote name of a column, and the type as which it is compared: a cast that keeps all values is left to the server.
    fn column(&self, expr: &Expr) -> Option<(String, SqlType)> {
        let (operand, to) = match keyed_argument(expr).unwrap_or(expr) {
            Expr::Column(column) => {
                let position = self.0.table.column_position(&column.name)?;
                return Some((
                    self.0.column(position),
                    self.0.table.columns[position].sql_type.clone(),
                ));
            }
            Expr::Cast(cast) => (&*cast.expr, crate::arrow_bridge::sql_type_of(&cast.field)),
            Expr::ScalarFunction(call) => {
                let cast = CastUdf::of(&call.func).filter(|it| it.rules.is_none())?;
                (call.args.first()?, cast.to.clone())
            }
            _ => return None,
        };
        let (name, from) = self.column(operand)?;
        let keeps_values = match (&from, &to) {
            (SqlType::Int2, SqlType::Int4) | (SqlType::Numeric(_), SqlType::Numeric(None)) => true,
            (SqlType::Numeric(Some((digits, scale))), SqlType::Numeric(Some((more, finer)))) => {
                finer >= scale
                    && i32::from(*more) - i32::from(*finer)
                        >= i32::from(*digits) - i32::from(*scale)
            }
            (_, SqlType::Int8 | SqlType::Numeric(None)) => from.is_integer(),
            (_, SqlType::Text) => is_text(&from),
            _ => false,
        };
        keeps_values.then_some((name, to))
    }
}

fn is_text(sql_type: &SqlType) -> bool {
    matches!(sql_type, SqlType::Text | SqlType::Varchar(_))
}

/// A constant that is compared with a value of this type.
fn constant(expr: &Expr, sql_type: &SqlType) -> Option<String> {
    let Expr::Literal(scalar, _) = keyed_argument(expr).unwrap_or(expr) else {
        return None;
    };
    let form = arrow_type(sql_type);
    let value = if scalar.is_null() {
        Datum::Null
    } else if scalar.data_type() == form {
        datum_from_scalar(scalar, sql_type).ok()?
    } else if is_keyed(&form) && scalar.data_type() == DataType::Binary {
        value_of_key(scalar, sql_type)?
    } else {
        return None;
    };
    literal(&value, sql_type)
}

fn literal(value: &Datum, sql_type: &SqlType) -> Option<String> {
    use SqlType::*;
    let text = || value.to_text(sql_type, &FormatContext::default());
    let cast = match sql_type {
        // A text has no type, since the remote column may be an enumeration.
        Bool | Int2 | Int4 | Int8 | Text | Varchar(_) => String::new(),
        Numeric(_) | Date | Time(_) | Timestamp(_) | TimestampTz(_) | Uuid | Bytea => {
            format!("::{}", sql_type.bare_name())
        }
        _ => return None,
    };
    Some(match value {
        Datum::Null => "NULL".into(),
        Datum::Bool(truth) => truth.to_string(),
        _ if sql_type.is_integer() => text(),
        _ => quote_literal(&text()) + &cast,
    })
}
