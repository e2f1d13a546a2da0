//! Conversions between SQL types inside plans.
//!
//! Where Arrow's own cast means the same (integers widening, integers into decimals) the plan has an
//! ordinary DataFusion cast, which its optimiser understands. Every other conversion is a
//! [`CastUdf`], whose rows are converted one by one with PostgreSQL's rules.

use super::coerce::{CastContext, numeric_shape};
use super::domains::DomainRules;
use super::errors::external;
use super::object_names::{CatalogNames, are_in_fields, are_read_for};
use super::statement::Statement;
use crate::arrow_bridge::{
    array_from_datums, arrow_type, datum_at, field, scalar_value, sql_type_of_arrow,
};
use crate::context::{ExprSettings, StatementContext};
use datafusion::arrow::array::{
    ArrayRef, ArrowPrimitiveType, AsArray, LargeBinaryBuilder, StringArray,
};
use datafusion::arrow::datatypes::{
    DataType, Date32Type, FieldRef, TimestampMicrosecondType as Micros,
};
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::expr::Cast;
use datafusion::logical_expr::interval_arithmetic::Interval;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use types::datetime::{date_to_timestamp, timestamp_to_date};
use types::packed::regconfig::REGCONFIG;
use types::packed::timetz::TIMETZ;
use types::packed::{Kind, Packed};
use types::text::FormatContext;
use types::timezone::TimeZone;
use types::{Datum, Result, SqlType};

/// What reading and writing text depends on, from a statement's settings.
pub fn format_context(settings: &ExprSettings) -> FormatContext {
    FormatContext {
        time_zone: settings.time_zone.zone.clone(),
        now: settings.transaction_micros,
        style: settings.style,
        ..FormatContext::default()
    }
}

/// The same with the names of objects, for values that may have a `regclass` or its like within.
pub fn format_with_names(context: &StatementContext) -> FormatContext {
    let names = CatalogNames {
        catalog: Arc::clone(&context.catalog),
        settings: Arc::clone(&context.settings),
    };
    FormatContext {
        object_names: Some(Arc::new(names)),
        ..format_context(&context.settings)
    }
}

/// Whether a text means another value at another time, as `now` and `today` do. A plan must not keep such a value.
pub fn is_read_by_the_clock(text: &str, to: &SqlType, format: &FormatContext) -> bool {
    /// Another time of day, in another season.
    const LATER_MICROS: i64 = 183 * types::interval::MICROS_PER_DAY + 1_000_000;
    let element = to.without_array();
    // `T` and `Z` are the only letters of a time in ISO 8601.
    let has_word = || text.bytes().filter(u8::is_ascii_alphabetic).count() > 2;
    if !((element.is_datetime() || holds_times(element)) && has_word()) {
        return false;
    }
    let later = FormatContext {
        now: format.now + LATER_MICROS,
        ..format.clone()
    };
    let to = to.without_typmod();
    Datum::parse_text(text, &to, format).ok() != Datum::parse_text(text, &to, &later).ok()
}

/// Whether a type's text form depends on the session's settings.
pub(super) fn is_styled(sql_type: &SqlType) -> bool {
    let float = matches!(sql_type, SqlType::Float4 | SqlType::Float8);
    let has_date = sql_type.is_datetime() && !matches!(sql_type, SqlType::Time(_));
    has_date || float || matches!(sql_type, SqlType::Interval(_) | SqlType::Bytea)
}

/// Whether a type's values may have times within, whose conversions depend on the session's settings.
pub(super) fn holds_times(sql_type: &SqlType) -> bool {
    match sql_type {
        SqlType::Packed(own) => matches!(own.kind().category, 'D' | 'R'),
        other => other.is_record(),
    }
}

/// A conversion that is not Arrow's.
#[derive(Clone, Debug)]
pub struct CastUdf {
    pub from: SqlType,
    pub to: SqlType,
    /// Written by the user: `varchar(n)` cuts instead of failing.
    pub explicit: bool,
    /// What the value must meet, NULL too.
    pub rules: Option<Arc<DomainRules>>,
    /// What takes the place of the built-in conversion in [`CastUdf::convert`]. No plan has such a one.
    pub conversion: Option<Arc<super::user_casts::Conversion>>,
    /// See `cast_in_default_style`.
    pub ignores_style: bool,
    name: String,
    signature: Signature,
}

impl PartialEq for CastUdf {
    fn eq(&self, other: &Self) -> bool {
        self.from == other.from
            && self.to == other.to
            && self.explicit == other.explicit
            && self.name == other.name
    }
}

impl Eq for CastUdf {}

impl Hash for CastUdf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.from.hash(state);
        self.to.hash(state);
        self.explicit.hash(state);
    }
}

/// Whether the two types have the same values in the same Arrow form, so that nothing is to be done.
fn is_relabelling(from: &SqlType, to: &SqlType) -> bool {
    if from == to {
        return true;
    }
    match (from, to) {
        (_, SqlType::Text | SqlType::Varchar(None)) => {
            matches!(from, SqlType::Text | SqlType::Varchar(_) | SqlType::Name)
        }
        _ if from.is_oid() && to.is_oid() => true,
        (SqlType::Packed(_), _) if from.collation().is_some() => {
            from.same_base(to) && to.typmod() == -1
        }
        (SqlType::Composite(_), SqlType::Record) => true,
        (SqlType::Interval(_), SqlType::Interval(None)) => true,
        (SqlType::Packed(_), SqlType::Packed(own)) => own.modifier.is_none() && from.same_base(to),
        _ if from.is_datetime() && to.typmod() == -1 => from.same_base(to),
        // A numeric that is too wide for a decimal is carried as one without bounds.
        (SqlType::Numeric(Some(_)), SqlType::Numeric(None)) => numeric_shape(from).is_none(),
        _ => false,
    }
}

/// Digits that a double holds exactly, and the largest exact power of ten: the quotient of two such
/// numbers is the nearest double.
const EXACT_DIGITS: i32 = 15;
const EXACT_POWER: i32 = 22;

/// Whether Arrow's cast gives PostgreSQL's result and cannot fail.
fn is_arrow_cast(from: &SqlType, to: &SqlType) -> bool {
    use SqlType as T;
    match (from, to) {
        (T::Int2, T::Int4 | T::Int8 | T::Float4 | T::Float8) => true,
        (T::Int4, T::Int8 | T::Float8 | T::Float4) => true,
        (T::Int8, T::Float8 | T::Float4) => true,
        (T::Float4, T::Float8) => true,
        (T::Int2 | T::Int4 | T::Int8, T::Numeric(_)) => {
            let digits = numeric_shape(from).map_or(0, |shape| shape.0);
            numeric_shape(to).is_some_and(|(precision, scale)| precision - scale >= digits)
        }
        (T::Numeric(Some(_)), T::Numeric(Some(_))) => {
            match (numeric_shape(from), numeric_shape(to)) {
                (Some((fp, fs)), Some((tp, ts))) => ts >= fs && tp - ts >= fp - fs,
                _ => false,
            }
        }
        (T::Numeric(_), T::Float8) => numeric_shape(from)
            .is_some_and(|(precision, scale)| precision <= EXACT_DIGITS && scale <= EXACT_POWER),
        _ => false,
    }
}

/// `expr` of type `from`, converted to `to`.
pub fn cast_expr(expr: Expr, from: &SqlType, to: &SqlType, explicit: bool) -> Expr {
    if is_relabelling(from, to) {
        return expr;
    }
    if is_arrow_cast(from, to) {
        let data_type = arrow_type(to);
        if sql_type_of_arrow(&data_type) == *to {
            // Without a field of its own the cast is as nullable as what it casts. A field makes the
            // physical cast nullable and the logical one not, which DataFusion refuses below an aggregate.
            return Expr::Cast(Cast::new(Box::new(expr), data_type));
        }
        let target: FieldRef = Arc::new(field("", to, true));
        return Expr::Cast(Cast::new_from_field(Box::new(expr), target));
    }
    CastUdf::new(from.clone(), to.clone(), explicit).call(expr)
}

/// Whether it is a cast to text that PostgreSQL counts as immutable, unlike others of times, object ids and styled values.
fn is_immutable_output(from: &SqlType, to: &SqlType) -> bool {
    use SqlType::{Bytea, Float4, Float8, Oid};
    (matches!(from, Float4 | Float8 | Bytea | Oid) || TIMETZ.is(from))
        && to.uncollated().is_string()
}

/// Such a cast, or one of arrays, in the expression of an index. There `extra_float_digits` and `bytea_output` must not count: an entry of an index is found
/// again by computing it. `None` for other casts.
pub(super) fn cast_in_default_style(
    from: &SqlType,
    to: &SqlType,
    explicit: bool,
) -> Option<CastUdf> {
    is_immutable_output(from.without_array(), to.without_array()).then(|| {
        let plain = CastUdf::new(from.clone(), to.clone(), explicit);
        CastUdf {
            ignores_style: true,
            name: format!("{} in the default style", plain.name),
            ..plain
        }
    })
}

/// A value that is one of several, as of a CASE. Those of `char(n)` with different lengths may be equal and differ in their
/// blanks; a call tells the plan of that type, which Arrow's does not ([`super::equality`]).
pub(super) fn one_of_several(expr: Expr, ty: &SqlType) -> Expr {
    match *ty == SqlType::BPCHAR {
        true => CastUdf::new(ty.clone(), ty.clone(), false).call(expr),
        false => expr,
    }
}

impl CastUdf {
    pub fn new(from: SqlType, to: SqlType, explicit: bool) -> Self {
        // The session's time zone and styles, the clock or the catalog take part in some conversions.
        let stable = |t: &SqlType| {
            let t = t.without_array();
            holds_times(t) || matches!(t, SqlType::TimestampTz(_)) || t.is_oid()
        };
        let reads_clock = from.uncollated().is_string() && to.without_array().is_datetime();
        let has_style = to.uncollated().is_string() && is_styled(&from);
        let is_stable = stable(&from) || stable(&to) || reads_clock || has_style;
        let volatility = if is_stable && !is_immutable_output(&from, &to) {
            Volatility::Stable
        } else {
            Volatility::Immutable
        };
        CastUdf {
            name: match to.collation() {
                Some(collation) => format!("cast to {} collate {}", to.name(), collation.oid),
                None => format!("cast to {}", to.name()),
            },
            from,
            to,
            explicit,
            rules: None,
            conversion: None,
            ignores_style: false,
            signature: Signature::any(1, volatility),
        }
    }

    /// A conversion that changes nothing, and checks the constraints of a domain.
    pub fn checking(ty: SqlType, rules: Arc<DomainRules>) -> Self {
        CastUdf {
            name: format!("check of {}", rules.name()),
            // What must be waited for cannot be folded at planning.
            signature: Signature::any(
                1,
                if rules.waits() {
                    Volatility::Volatile
                } else {
                    Volatility::Immutable
                },
            ),
            rules: Some(rules),
            ..CastUdf::new(ty.clone(), ty, false)
        }
    }

    pub fn call(self, argument: Expr) -> Expr {
        ScalarUDF::new_from_impl(self).call(vec![argument])
    }

    /// The conversion in a call, if it is one.
    pub fn of(udf: &ScalarUDF) -> Option<&CastUdf> {
        udf.inner().downcast_ref::<CastUdf>()
    }

    /// Converts one value; what the direct road calls.
    pub fn convert(&self, value: &Datum, context: &StatementContext) -> Result<Datum> {
        if let Some(conversion) = &self.conversion {
            return conversion.0.eval(&[], std::slice::from_ref(value), context);
        }
        if let Some(rules) = &self.rules {
            return rules.check(value, context).map(|()| value.clone());
        }
        if let (Datum::Text(text), Some(kind)) = (value, self.collated_kind()) {
            return Ok(collated(kind, text));
        }
        let mut format = format_context(&context.settings);
        if self.ignores_style {
            format.style = Default::default();
        }
        cast_datum(value, &self.from, &self.to, self.explicit, &format, context)
    }

    /// If it only gives a `text` or `varchar` a collation: the kind of its results.
    fn collated_kind(&self) -> Option<&'static Kind> {
        match (&self.from, &self.to) {
            (SqlType::Text | SqlType::Varchar(_), SqlType::Packed(own))
                if own.modifier.is_none() =>
            {
                self.to.collation().map(|_| own.kind())
            }
            _ => None,
        }
    }

    /// Of a whole column. `None`: row by row, which also words errors.
    fn fast(&self, array: &ArrayRef, zone: &TimeZone) -> Option<ArrayRef> {
        if let Some(kind) = self.collated_kind() {
            let mut value = Vec::new();
            types::described::encode(&collated(kind, ""), &mut value).ok()?;
            let header = value.len();
            let mut values = LargeBinaryBuilder::new();
            for text in array.as_string_opt::<i32>()? {
                value.truncate(header);
                value.extend_from_slice(text.unwrap_or_default().as_bytes());
                values.append_option(text.map(|_| &value));
            }
            return Some(Arc::new(values.finish()));
        }
        let has_zone = [&self.from, &self.to]
            .iter()
            .any(|it| matches!(it, SqlType::TimestampTz(_)));
        let zone = if has_zone { zone } else { &TimeZone::Utc };
        match (&self.from, &self.to) {
            (SqlType::Date, SqlType::Timestamp(_) | SqlType::TimestampTz(_)) => self
                .each::<Date32Type, Micros>(array, |day| {
                    Some(zone.to_utc(date_to_timestamp(day).ok()?))
                }),
            (SqlType::Timestamp(_), SqlType::TimestampTz(None)) => {
                self.each::<Micros, Micros>(array, |time| Some(zone.to_utc(time)))
            }
            (SqlType::Timestamp(_) | SqlType::TimestampTz(_), SqlType::Date) => self
                .each::<Micros, Date32Type>(array, |time| {
                    Some(timestamp_to_date(zone.to_local(time)))
                }),
            (SqlType::Char(_), SqlType::Text | SqlType::Varchar(None)) => {
                let padded = array.as_string_opt::<i32>()?;
                let trimmed: StringArray = padded
                    .iter()
                    .map(|v| v.map(|text| text.trim_end_matches(' ')))
                    .collect();
                Some(Arc::new(trimmed))
            }
            _ => None,
        }
    }

    fn each<From: ArrowPrimitiveType, To: ArrowPrimitiveType>(
        &self,
        array: &ArrayRef,
        convert: impl Fn(From::Native) -> Option<To::Native>,
    ) -> Option<ArrayRef> {
        let values = array.as_primitive_opt::<From>()?;
        let converted = values
            .try_unary::<_, To, _>(|it| convert(it).ok_or(()))
            .ok()?;
        Some(Arc::new(converted.with_data_type(arrow_type(&self.to))))
    }
}

fn collated(kind: &'static Kind, text: &str) -> Datum {
    Datum::Packed(Packed {
        kind,
        bytes: text.as_bytes().into(),
    })
}

impl ScalarUDFImpl for CastUdf {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arguments: &[DataType]) -> DfResult<DataType> {
        Ok(arrow_type(&self.to))
    }

    /// Any value. DataFusion's own answer has no type, and then no order by a comparison with this is ever met.
    fn evaluate_bounds(&self, _arguments: &[&Interval]) -> DfResult<Interval> {
        Interval::make_unbounded(&arrow_type(&self.to))
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs) -> DfResult<FieldRef> {
        Ok(Arc::new(field(&self.name, &self.to, true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        // While it plans, DataFusion probes with NULLs outside any statement.
        let checks = self.rules.is_some() && Statement::of(&args.config_options).is_ok();
        if args.args.iter().all(super::functions::is_all_null) && !checks {
            return Ok(ColumnarValue::Scalar(crate::arrow_bridge::null_scalar(
                &self.to,
            )));
        }
        let context = Statement::of(&args.config_options)?;
        let format = format_context(&context.settings);
        let cast = |value: &Datum| {
            if checks {
                return self.convert(value, context).map_err(external);
            }
            cast_datum(value, &self.from, &self.to, self.explicit, &format, context)
                .map_err(external)
        };
        match args.args.first() {
            Some(ColumnarValue::Scalar(scalar)) => {
                let value =
                    crate::arrow_bridge::datum_from_scalar(scalar, &self.from).map_err(external)?;
                let result = scalar_value(&cast(&value)?, &self.to).map_err(external)?;
                Ok(ColumnarValue::Scalar(result))
            }
            Some(ColumnarValue::Array(array)) => {
                if let Some(result) = self.fast(array, &format.time_zone) {
                    return Ok(ColumnarValue::Array(result));
                }
                let mut results = Vec::with_capacity(array.len());
                for row in 0..array.len() {
                    let value = datum_at(array, row, &self.from).map_err(external)?;
                    results.push(cast(&value)?);
                }
                let result = array_from_datums(results.iter(), &self.to).map_err(external)?;
                Ok(ColumnarValue::Array(result))
            }
            None => Err(super::functions::broken("a cast without a value")),
        }
    }
}

/// One value converted with PostgreSQL's rules. Names of objects are looked up in the statement's
/// catalog, with what its routines have defined.
pub fn cast_datum(
    value: &Datum,
    from: &SqlType,
    to: &SqlType,
    explicit: bool,
    format: &FormatContext,
    context: &StatementContext,
) -> Result<Datum> {
    let has_names = || {
        [from, to]
            .into_iter()
            .any(|it| are_read_for(it) || are_in_fields(it))
    };
    let later = (context.queue.is_some() && has_names()).then(|| context.after_definitions());
    let context = later.as_ref().and_then(Option::as_ref).unwrap_or(context);
    if let (Datum::Record(record), SqlType::Composite(row)) = (value, to)
        && record.row_type.is_anonymous()
        && has_names()
    {
        row.check_cast(&record.row_type, cast_context(explicit))?;
        let types = record.row_type.field_types().zip(row.field_types());
        let fields = record.values.iter().zip(types);
        let fields =
            fields.map(|(it, (from, to))| cast_datum(it, from, to, explicit, format, context));
        return Ok(row.record(fields.collect::<Result<_>>()?));
    }
    match value {
        Datum::Null => Ok(Datum::Null),
        Datum::Packed(own) if own.collated_text().is_some() && are_read_for(to) => {
            super::object_names::parse(
                own.collated_text().unwrap_or_default(),
                to,
                &context.catalog,
                &context.settings,
            )
        }
        Datum::Text(text) if are_read_for(to) => {
            super::object_names::parse(text, to, &context.catalog, &context.settings)
        }
        Datum::Text(text) if are_in_fields(to) => {
            Datum::parse_text(text, to, &format_with_names(context))
        }
        // A string that goes to a column is read as a literal of its type, with the modifier.
        Datum::Text(text)
            if *from == SqlType::Unknown && !explicit && !to.uncollated().is_string() =>
        {
            Datum::parse_text(text, to, format)
        }
        // Names in arrays, read or shown.
        Datum::Array(array) if from.is_array() && to.is_array() && has_names() => {
            let from = from.element_type().unwrap_or(SqlType::Unknown);
            let to = to.element_type().unwrap_or(SqlType::Unknown);
            let mut converted = (**array).clone();
            converted.element_type = to.clone();
            for element in &mut converted.elements {
                *element = cast_datum(element, &from, &to, explicit, format, context)?;
            }
            Ok(Datum::Array(Arc::new(converted)))
        }
        _ if to.uncollated().is_string()
            && (matches!(value, Datum::Array(_) | Datum::Record(_)) || REGCONFIG.is(from)) =>
        {
            let text = value.to_text(from, &format_with_names(context));
            let text = Datum::Text(text.into());
            types::cast::cast(text, &SqlType::Text, to, cast_context(explicit), format)
        }
        Datum::Oid(oid) if to.uncollated().is_string() && *from != SqlType::Oid => {
            let text = super::object_names::show(*oid, from, &context.catalog, &context.settings);
            types::cast::cast(
                Datum::Text(text.into()),
                &SqlType::Text,
                to,
                cast_context(explicit),
                format,
            )
        }
        _ => {
            let from = if matches!(from, SqlType::Unknown) {
                &SqlType::Text
            } else {
                from
            };
            types::cast::cast(value.clone(), from, to, cast_context(explicit), format)
        }
    }
}

/// Implicit conversions that reach this point were allowed by the binder.
pub(super) fn cast_context(explicit: bool) -> CastContext {
    if explicit {
        CastContext::Explicit
    } else {
        CastContext::Assignment
    }
}
