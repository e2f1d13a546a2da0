//! The methods of items, but for those that read dates and times.

use super::evaluation::{Evaluation, Found, Outcome};
use super::{Fault, Item};
use types::packed::jsonpath::{Method, Step};
use types::{Datum, FormatContext, Jsonb, Numeric, SqlType};

/// The SQLSTATE of an item that is no number, or cannot become one.
const NOT_NUMERIC: &[u8; 5] = b"22036";

/// Significant digits that a `float8` keeps as a `numeric`.
const FLOAT_DIGITS: usize = 15;

pub(super) fn not_applicable(state: &[u8; 5], method: Method, wanted: &str) -> Fault {
    let name = method.text();
    Fault::of(
        state,
        format!("jsonpath item method .{name}() can only be applied to {wanted}"),
    )
}

impl Evaluation<'_> {
    pub(super) fn method(
        &mut self,
        item: &Item,
        method: Method,
        arguments: &[Jsonb],
        rest: &[Step],
        found: &mut Found<'_>,
    ) -> Outcome {
        use Item::{Json, Time};
        let value = match (method, item) {
            _ if method.reads_time() => {
                let moment = self.read_time(item, method, arguments.first())?;
                return self.follow(&Time(moment), rest, found);
            }
            (Method::KeyValue, Json(object @ Jsonb::Object(members))) => {
                let id = Jsonb::Number((self.object_id(object) as i64).into());
                for (key, value) in members.iter() {
                    if found.is_enough() {
                        break;
                    }
                    let pair = Jsonb::object(vec![
                        ("id".into(), id.clone()),
                        ("key".into(), Jsonb::String(key.clone())),
                        ("value".into(), value.clone()),
                    ]);
                    self.follow(&Json(pair), rest, found)?;
                }
                return Ok(());
            }
            (Method::KeyValue, _) => return Err(not_applicable(b"2203C", method, "an object")),
            (Method::Type, Json(value)) => Jsonb::string(value.type_name()),
            (Method::Type, Time(moment)) => Jsonb::string(&moment.sql_type().name()),
            (Method::Size, Json(Jsonb::Array(elements))) => {
                Jsonb::Number((elements.len() as i64).into())
            }
            (Method::Size, _) if !self.strict => Jsonb::Number(Numeric::ONE),
            (Method::Size, _) if self.forgiving => return Ok(()),
            (Method::Size, _) => return Err(not_applicable(b"22039", method, "an array")),
            (Method::Abs, Json(Jsonb::Number(number))) => Jsonb::Number(number.abs()),
            (Method::Floor, Json(Jsonb::Number(number))) => Jsonb::Number(number.floor()),
            (Method::Ceiling, Json(Jsonb::Number(number))) => Jsonb::Number(number.ceil()),
            (Method::Abs | Method::Floor | Method::Ceiling, _) => {
                return Err(not_applicable(NOT_NUMERIC, method, "a numeric value"));
            }
            (Method::String, Time(moment)) => Jsonb::string(&moment.text()),
            (
                Method::String,
                Json(value @ (Jsonb::Bool(_) | Jsonb::Number(_) | Jsonb::String(_))),
            ) => Jsonb::string(&value.as_text().unwrap_or_default()),
            (Method::String, _) => {
                let wanted = "a boolean, string, numeric, or datetime value";
                return Err(not_applicable(NOT_NUMERIC, method, wanted));
            }
            (Method::Boolean, Json(value @ Jsonb::Bool(_))) => value.clone(),
            (_, Json(value @ (Jsonb::Number(_) | Jsonb::String(_)))) => {
                converted(value, method, arguments)?
            }
            (Method::Boolean, _) => {
                return Err(not_applicable(
                    NOT_NUMERIC,
                    method,
                    "a boolean, string, or numeric value",
                ));
            }
            _ => {
                return Err(not_applicable(
                    NOT_NUMERIC,
                    method,
                    "a string or numeric value",
                ));
            }
        };
        self.follow(&Json(value), rest, found)
    }
}

/// A number or a string as a boolean, or as a number of the type that the method names.
fn converted(value: &Jsonb, method: Method, arguments: &[Jsonb]) -> Outcome<Jsonb> {
    let to = match method {
        Method::Boolean => SqlType::Bool,
        Method::Double => SqlType::Float8,
        Method::Bigint => SqlType::Int8,
        Method::Integer => SqlType::Int4,
        _ => SqlType::Numeric(None),
    };
    let (name, text) = (method.text(), value.as_text().unwrap_or_default());
    let invalid = || {
        let message = format!(
            "argument \"{text}\" of jsonpath item method .{name}() is invalid for type {}",
            to.name()
        );
        Fault::of(NOT_NUMERIC, message)
    };
    let read = |text: &str, ty: &SqlType| {
        Datum::parse_text(text, ty, &FormatContext::default()).map_err(|_| invalid())
    };
    let read = match (method, value) {
        (Method::Boolean, Jsonb::Number(_)) => {
            Datum::Bool(read(&text, &SqlType::Int4)? != Datum::Int4(0))
        }
        (Method::Boolean, _) if text.trim() != text => return Err(invalid()),
        (Method::Bigint | Method::Integer, Jsonb::Number(number)) => {
            read(&number.round(0).to_string(), &to)?
        }
        // A number is only checked, and keeps its digits.
        (Method::Double, Jsonb::Number(number)) => {
            read(&text, &to).map(|_| Datum::Numeric(number.clone()))?
        }
        _ => read(&text, &to)?,
    };
    let number = match read {
        Datum::Bool(flag) => return Ok(Jsonb::Bool(flag)),
        Datum::Numeric(number) => number,
        Datum::Float8(float) => Numeric::from_f64(float, FLOAT_DIGITS),
        integer => integer.as_i64().ok_or_else(invalid)?.into(),
    };
    if !number.is_finite() {
        let message = format!("NaN or Infinity is not allowed for jsonpath item method .{name}()");
        return Err(Fault::of(NOT_NUMERIC, message));
    }
    let mut modifiers = Vec::new();
    for (argument, what) in arguments.iter().zip(["precision", "scale"]) {
        modifiers.push(i64::from(integer_argument(
            argument,
            NOT_NUMERIC,
            what,
            method,
        )?));
    }
    Ok(Jsonb::Number(
        match SqlType::from_name("numeric", &modifiers)? {
            SqlType::Numeric(Some((precision, scale))) => number
                .apply_typmod(precision, scale)
                .map_err(|_| invalid())?,
            _ => number,
        },
    ))
}

pub(super) fn integer_argument(
    argument: &Jsonb,
    state: &[u8; 5],
    what: &str,
    method: Method,
) -> Outcome<i32> {
    let integer = match argument {
        Jsonb::Number(number) => number.to_i64().and_then(|own| i32::try_from(own).ok()),
        _ => None,
    };
    integer.ok_or_else(|| {
        let name = method.text();
        Fault::of(
            state,
            format!("{what} of jsonpath item method .{name}() is out of range for type integer"),
        )
    })
}
