//! Set-returning functions: computed as arrays, then unnested.
//!
//! `generate_series(1, 3)` is the array `{1,2,3}` made by a registry-like function and taken apart by
//! DataFusion's Unnest. In the select list all sets of a row advance together, padded with NULLs.

use super::binder::{Binder, literal};
use super::coerce::{CastContext, can_cast};
use super::expressions::Site;
use super::functions::FunctionUdf;
use super::overload::undefined_function;
use super::scope::Typed;
use super::series::Series;
use crate::context::StatementContext;
use crate::functions::{ArgType, Evaluate, ReturnType, ScalarFunction, Volatility};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::Unnest;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState, SqlType};

/// Elements of a series that depends on other rows: its array is in memory as a whole.
const MAX_SERIES: usize = 20_000_000;
/// Elements between two looks at the cancel token: some tens of microseconds.
const CANCEL_CHECK_ELEMENTS: usize = 4096;

/// They are made as sets are, but give one record in PostgreSQL, and so may stand in any expression.
pub(super) const WITH_ONE_ROW: [&str; 3] = [
    "pg_identify_object",
    "pg_input_error_info",
    "pg_sequence_parameters",
];

/// Whether a call of this name yields a set.
pub(crate) fn is_set_returning(name: &str) -> bool {
    !columns_of(name).is_empty()
        || matches!(
            name,
            "generate_series"
                | "unnest"
                | "generate_subscripts"
                | "pg_partition_ancestors"
                | "jsonb_array_elements"
                | "json_array_elements"
                | "jsonb_array_elements_text"
                | "json_array_elements_text"
                | "jsonb_object_keys"
                | "json_object_keys"
                | "regexp_split_to_table"
                | "string_to_table"
                | "regexp_matches"
                | "json_populate_recordset"
                | "jsonb_populate_recordset"
                | "jsonb_path_query"
                | "jsonb_path_query_tz"
                | "pg_listening_channels"
                | "pg_snapshot_xip"
                | "txid_snapshot_xip"
                | "pg_get_publication_tables"
                | "phantom.changes"
                | "pg_logical_slot_get_changes"
                | "pg_logical_slot_get_binary_changes"
                | "pg_logical_slot_peek_changes"
                | "pg_logical_slot_peek_binary_changes"
                | "pg_show_all_settings"
                | "pg_available_extensions"
                | "pg_control_checkpoint"
                | "pg_stat_get_activity"
                | "pg_stat_get_progress_info"
                | "pg_ls_waldir"
                | "pg_ls_archive_statusdir"
                | "pg_ls_logdir"
                | "pg_ls_tmpdir"
        )
}

/// The columns of set-returning functions that have several. Each is a function of the registry.
pub(super) fn columns_of(name: &str) -> &'static [&'static str] {
    match name {
        "jsonb_each" | "jsonb_each_text" | "json_each" | "json_each_text" => &["key", "value"],
        "pg_options_to_table" => &["option_name", "option_value"],
        "pg_get_keywords" => &["word", "catcode", "barelabel", "catdesc", "baredesc"],
        "ts_parse" => &["tokid", "token"],
        "ts_token_type" => &["tokid", "alias", "description"],
        "_pg_expandarray" => &["x", "n"],
        "pg_partition_tree" => &["relid", "parentrelid", "isleaf", "level"],
        "aclexplode" => &["grantor", "grantee", "privilege_type", "is_grantable"],
        "pg_input_error_info" => &["message", "detail", "hint", "sql_error_code"],
        "pg_sequence_parameters" => &[
            "start_value",
            "minimum_value",
            "maximum_value",
            "increment",
            "cycle_option",
            "cache_size",
            "data_type",
        ],
        "pg_identify_object" => &["type", "schema", "name", "identity"],
        _ => &[],
    }
}

/// A set's columns as arrays, with the names that they have of their own.
pub(super) type SetColumns = Vec<(Option<String>, Typed)>;

/// Whether a function's columns are what its alias says.
pub(crate) fn is_record_function(name: &str) -> bool {
    matches!(
        name,
        "json_to_record" | "jsonb_to_record" | "json_to_recordset" | "jsonb_to_recordset"
    )
}

pub(super) fn require_sets(site: &Site<'_>) -> Result<()> {
    if !site.sets {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("set-returning functions are not allowed in {}", site.clause),
        ));
    }
    Ok(())
}

/// A set's array under an Unnest mark.
pub(super) fn elements(array: Typed) -> Result<Typed> {
    let element = array
        .ty
        .element_type()
        .ok_or_else(|| Error::internal("a set that is no array"))?;
    Ok(Typed::new(
        Expr::Unnest(Unnest {
            expr: Box::new(super::array_forms::to_unnest(array.expr, &array.ty)),
            outer: false,
        }),
        element,
    ))
}

impl Binder<'_> {
    /// A set-returning call in an expression: its array under an Unnest mark.
    pub fn set_returning(
        &mut self,
        name: &str,
        arguments: Vec<Typed>,
        site: &Site<'_>,
    ) -> Result<Typed> {
        if WITH_ONE_ROW.contains(&name) {
            return self.only_row(name, &arguments);
        }
        require_sets(site)?;
        if !columns_of(name).is_empty() {
            let mut fields = Vec::new();
            for column in columns_of(name) {
                let value =
                    self.set_returning(&format!("{name} {column}"), arguments.clone(), site)?;
                fields.push((column.to_string(), value));
            }
            // Behind its last row a set is NULL. No row of these has only NULLs.
            return self.record(
                "record or null",
                &super::records::anonymous(&fields),
                fields,
            );
        }
        elements(self.set_array(name, arguments)?)
    }

    /// The call of one of [`WITH_ONE_ROW`] as a record.
    fn only_row(&mut self, name: &str, arguments: &[Typed]) -> Result<Typed> {
        let mut fields = Vec::new();
        for (column, array) in self.named_columns(name, arguments)? {
            let element = array.ty.without_array().clone();
            let (subscript, types) = (
                super::comparisons::subscript(),
                vec![array.ty, SqlType::Int4],
            );
            let first = FunctionUdf::new(Arc::new(subscript), types, element.clone())
                .call(vec![array.expr, literal(&Datum::Int4(1), &SqlType::Int4)?]);
            fields.push((column.unwrap_or_default(), Typed::new(first, element)));
        }
        self.record("record of", &super::records::anonymous(&fields), fields)
    }

    /// The columns of a set-returning function in FROM, each as an array, with the names that they have
    /// of their own.
    pub(super) fn set_columns(&mut self, name: &str, arguments: Vec<Typed>) -> Result<SetColumns> {
        match name {
            "unnest" if arguments.len() > 1 => {
                let mut columns = Vec::with_capacity(arguments.len());
                for argument in arguments {
                    columns.push((
                        Some(name.to_string()),
                        self.set_array(name, vec![argument])?,
                    ));
                }
                Ok(columns)
            }
            "jsonb_array_elements"
            | "json_array_elements"
            | "jsonb_array_elements_text"
            | "json_array_elements_text" => {
                let array = self.set_array(name, arguments)?;
                Ok(vec![(Some("value".to_string()), array)])
            }
            _ if !columns_of(name).is_empty() => self.named_columns(name, &arguments),
            "pg_partition_ancestors" => Ok(vec![(
                Some("relid".into()),
                self.set_array(name, arguments)?,
            )]),
            _ => Ok(vec![(None, self.set_array(name, arguments)?)]),
        }
    }

    /// Each column of a function that returns several is a function of the registry.
    fn named_columns(&mut self, name: &str, arguments: &[Typed]) -> Result<SetColumns> {
        let types: Vec<SqlType> = arguments.iter().map(|a| a.ty.clone()).collect();
        let arguments = Vec::from_iter(arguments.iter().cloned().map(super::in_order::for_copies));
        let column = |column: &&str| {
            let array = self.set_array(&format!("{name} {column}"), arguments.clone());
            let array = array.map_err(|error| match error.state {
                SqlState::UNDEFINED_FUNCTION => undefined_function(name, &types),
                _ => error,
            })?;
            Ok((Some(column.to_string()), array))
        };
        columns_of(name).iter().map(column).collect()
    }

    /// The array whose elements a set-returning function yields.
    pub fn set_array(&mut self, name: &str, mut arguments: Vec<Typed>) -> Result<Typed> {
        let types: Vec<SqlType> = arguments.iter().map(|a| a.ty.clone()).collect();
        match (name, types.len()) {
            ("json_populate_recordset" | "jsonb_populate_recordset", _) => self.populate(name, arguments), ("unnest", 1) if !matches!(types[0], SqlType::Packed(_)) => {
                let array = arguments.remove(0);
                if array.ty.is_array() {
                    Ok(array)
                } else if array.is_unknown() {
                    Err(Error::new(
                        SqlState::AMBIGUOUS_FUNCTION,
                        "function unnest(unknown) is not unique",
                    ))
                } else {
                    Err(undefined_function(name, &types))
                }
            }
            ("generate_series", 2) if types.iter().all(|ty| *ty == SqlType::Unknown) => {
                Err(Error::new(
                    SqlState::AMBIGUOUS_FUNCTION,
                    "function generate_series(unknown, unknown) is not unique",
                )
                .hint("Could not choose a best candidate function. You might need to add explicit type casts."))
            }
            ("generate_series", 2..=4) => {
                let element =
                    series_type(&types).ok_or_else(|| undefined_function(name, &types))?;
                let step = if element.is_numeric() {
                    element.clone()
                } else {
                    SqlType::Interval(None)
                };
                let mut bound = Vec::new();
                let mut bound_types = Vec::new();
                for (index, argument) in arguments.into_iter().enumerate() {
                    let to = [&element, &element, &step, &SqlType::Text][index];
                    let typed = self.coerce(argument, to, false)?;
                    bound_types.push(typed.ty);
                    bound.push(typed.expr);
                }
                let returned = if matches!(element, SqlType::Numeric(_)) {
                    let mut shape = bound_types[0].clone();
                    for ty in &bound_types[1..] {
                        shape = super::coerce::wider_numeric(&shape, ty);
                    }
                    shape
                } else {
                    element
                };
                let ty = SqlType::Array(Box::new(returned));
                let call = FunctionUdf::new(Arc::new(series_function()), bound_types, ty.clone());
                Ok(Typed::new(call.call(bound), ty))
            }
            ("generate_subscripts", 2 | 3) if types[0].is_array() => {
                let reverse = match arguments.get(2) {
                    Some(reverse) => self.coerce(reverse.clone(), &SqlType::Bool, false)?.expr,
                    None => datafusion::logical_expr::lit(false),
                };
                let dimension = self.coerce(arguments.remove(1), &SqlType::Int4, false)?;
                let array = arguments.remove(0);
                let ty = SqlType::Array(Box::new(SqlType::Int4));
                let call = FunctionUdf::new(
                    Arc::new(subscripts_function()),
                    vec![array.ty, SqlType::Int4, SqlType::Bool],
                    ty.clone(),
                );
                Ok(Typed::new(call.call(vec![array.expr, dimension.expr, reverse]), ty))
            }
            // The others are functions of the registry that return an array.
            _ => self
                .call(&crate::functions::sets::set_function(name), arguments)
                .map_err(|error| match error.state {
                    SqlState::UNDEFINED_FUNCTION => undefined_function(name, &types),
                    _ => error,
                }),
        }
    }
}

fn series_type(types: &[SqlType]) -> Option<SqlType> {
    use SqlType as T;
    let ends = &types[..2];
    let fits = |to: &SqlType| ends.iter().all(|t| can_cast(t, to, CastContext::Implicit));
    let step_fits = |to: &SqlType| {
        types
            .get(2)
            .is_none_or(|t| can_cast(t, to, CastContext::Implicit))
    };
    if let Some(zone) = types.get(3) {
        let (to, names_zone) = (
            T::TimestampTz(None),
            can_cast(zone, &T::Text, CastContext::Implicit),
        );
        return (names_zone && fits(&to) && step_fits(&T::Interval(None))).then_some(to);
    }
    if matches!(types.get(2), Some(T::Interval(_))) || ends.iter().any(T::is_datetime) {
        let with_zone = ends.iter().any(|t| matches!(t, T::TimestampTz(_)));
        // Dates alone, and ends without a type, resolve to timestamp with time zone, the preferred type.
        let without_zone = ends.iter().any(|t| matches!(t, T::Timestamp(_)));
        let to = if with_zone || !without_zone {
            T::TimestampTz(None)
        } else {
            T::Timestamp(None)
        };
        return (types.len() == 3 && fits(&to) && step_fits(&T::Interval(None))).then_some(to);
    }
    [T::Int4, T::Int8, T::Numeric(None)]
        .into_iter()
        .find(|to| fits(to) && step_fits(to))
}

fn function(name: &'static str, count: usize, evaluate: Evaluate) -> ScalarFunction {
    ScalarFunction {
        name,
        arguments: vec![ArgType::Any; count],
        variadic: false,
        returns: ReturnType::Exact(SqlType::Void),
        volatility: Volatility::Stable,
        strict: true,
        evaluate,
        kernel: None,
        formula: None,
        callee: None,
    }
}

/// Volatile, so that planning does not make the array: a series of constants streams.
fn series_function() -> ScalarFunction {
    ScalarFunction {
        volatility: Volatility::Volatile,
        ..function(super::series::NAME, 3, series)
    }
}

fn subscripts_function() -> ScalarFunction {
    function("generate_subscripts", 3, |_, arguments| match arguments {
        [
            Datum::Array(array),
            Datum::Int4(dimension),
            Datum::Bool(reverse),
        ] => {
            let bounds = array.lower(*dimension).zip(array.upper(*dimension));
            let elements = match bounds {
                Some((lower, upper)) if *reverse => {
                    (lower..=upper).rev().map(Datum::Int4).collect()
                }
                Some((lower, upper)) => (lower..=upper).map(Datum::Int4).collect(),
                None => Vec::new(),
            };
            Ok(Datum::Array(Arc::new(types::Array::from_elements(
                SqlType::Int4,
                elements,
            ))))
        }
        _ => Ok(Datum::Null),
    })
}

/// The elements as an array: for a series that differs from row to row.
fn series(context: &StatementContext, arguments: &[Datum]) -> Result<Datum> {
    let mut series = Series::new(context, arguments)?;
    let element_type = match arguments {
        [Datum::Int4(_), ..] => SqlType::Int4,
        [Datum::Int8(_), ..] => SqlType::Int8,
        [Datum::Timestamp(_), ..] => SqlType::Timestamp(None),
        [Datum::TimestampTz(_), ..] => SqlType::TimestampTz(None),
        _ => SqlType::Numeric(None),
    };
    let mut elements = Vec::new();
    while let Some(element) = series.next()? {
        if elements.len() >= MAX_SERIES {
            return Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("a series may have at most {MAX_SERIES} elements here"),
            ));
        }
        if elements.len() % CANCEL_CHECK_ELEMENTS == 0 {
            context.cancel.check()?;
        }
        elements.push(element);
    }
    Ok(Datum::Array(Arc::new(types::Array::from_elements(
        element_type,
        elements,
    ))))
}
