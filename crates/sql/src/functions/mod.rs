//! Scalar functions and operators, each written once for both roads.
//!
//! A [`ScalarFunction`] works on [`Datum`]s. The direct executor calls it as it is; for DataFusion
//! [`crate::query`] wraps all overloads of a name in one `ScalarUDF`. An overload may also bring an
//! Arrow kernel for speed; a property test holds the two to the same answers.

pub mod aggregates;
pub mod arithmetic;
mod arrays;
pub(crate) mod backends;
pub(crate) mod blocking;
mod bytes;
pub mod catalog_functions;
pub mod comparison;
mod datetime;
mod define;
mod enums;
pub mod extensions;
mod float_math;
mod formatting;
pub(crate) mod forms;
pub(crate) mod hashes;
mod input;
mod json;
pub mod json_operators;
mod jsonpath;
mod kernels;
mod math;
mod operator_names;
pub mod operators;
pub(crate) mod packed;
mod partitions;
pub mod pattern;
pub(crate) mod quantified;
pub(crate) mod random;
mod records;
mod regexp;
mod server;
pub(crate) mod session;
pub mod sets;
pub(crate) mod sql_json;
pub(crate) mod streams;
mod strings;
pub(crate) mod text_format;
pub mod triggers;
#[cfg(test)]
mod truth;
mod type_facts;
mod typed;
mod unicode;
pub(crate) mod xml;
pub(crate) mod xml_rows;
pub(crate) mod xpath;

pub(crate) use enums::ENUM_RANGE;
pub(crate) use json::to_jsonb;
pub(crate) use packed::search::has_stop_words;
pub(crate) use packed::search::rewrite::BY_QUERY as REWRITE_BY_QUERY;
pub(crate) use packed::search::statistics::ROUTINES as WORD_STATISTICS;

use crate::context::StatementContext;
use datafusion::arrow::array::ArrayRef;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use types::{Datum, Result, SqlType};

pub use types::routine::Volatility;

/// Volatile functions that do nothing but give a value.
pub const WITHOUT_EFFECTS: [&str; 7] = [
    "clock_timestamp",
    "gen_random_uuid",
    "random",
    "random_normal",
    "uuid_generate_v4",
    "uuidv4",
    "uuidv7",
];

/// A parameter's type in a signature; PostgreSQL's polymorphic pseudo-types are the `Any*` ones.
#[derive(Clone, Debug, PartialEq)]
pub enum ArgType {
    Exact(SqlType),
    /// Any type at all (`"any"`).
    Any,
    /// One type for all `AnyElement` of a call; `AnyArray` is an array of it.
    AnyElement,
    AnyArray,
}

/// A result's type.
#[derive(Clone, Debug, PartialEq)]
pub enum ReturnType {
    Exact(SqlType),
    /// The call's `AnyElement` type.
    Element,
    /// An array of it.
    ArrayOfElement,
    /// The type of argument n with its modifier.
    SameAs(usize),
}

pub type Evaluate = fn(&StatementContext, &[Datum]) -> Result<Datum>;

/// An optional vectorised form: whole columns in the Arrow shapes of [`crate::arrow_bridge`].
pub type Kernel = fn(&StatementContext, &[ArrayRef], rows: usize) -> Result<ArrayRef>;

#[derive(Clone)]
pub struct ScalarFunction {
    pub name: &'static str,
    pub arguments: Vec<ArgType>,
    /// The last argument may repeat, also zero times.
    pub variadic: bool,
    pub returns: ReturnType,
    pub volatility: Volatility,
    /// NULL in, NULL out, without a call (PostgreSQL's STRICT).
    pub strict: bool,
    pub evaluate: Evaluate,
    pub kernel: Option<Kernel>,
    /// An expression over the arguments, which takes the place of `evaluate`.
    pub formula: Option<Arc<crate::query::formulas::Formula>>,
    /// A user's routine, which takes the place of `evaluate`.
    pub callee: Option<std::sync::Arc<crate::routines::Callee>>,
}

impl ScalarFunction {
    /// Its value for these arguments, none of which is NULL if it is strict.
    pub fn call(&self, ctx: &StatementContext, arguments: &[Datum]) -> Result<Datum> {
        if let Some(callee) = &self.callee {
            return callee.evaluate(ctx, arguments);
        }
        if let Some(formula) = &self.formula {
            return formula.evaluate(arguments, ctx);
        }
        // Executors look at the token only every so many rows.
        if arguments.iter().any(crate::direct::scalar::is_large) {
            ctx.cancel.check()?;
        }
        let may_be_large = arguments.iter().any(|it| {
            matches!(
                it,
                Datum::Text(_) | Datum::Json(_) | Datum::Bytea(_) | Datum::Array(_)
            )
        });
        let _held = match may_be_large {
            true => ctx.large_values.hold(self.bytes_needed(arguments))?,
            false => None,
        };
        if self.volatility == Volatility::Volatile {
            return ctx.once(std::ptr::from_ref(self).addr(), || {
                (self.evaluate)(ctx, arguments)
            });
        }
        if self.volatility == Volatility::Stable
            && let Some(later) = ctx.after_definitions()
        {
            return (self.evaluate)(&later, arguments);
        }
        (self.evaluate)(ctx, arguments)
    }

    /// Tells it from other functions in a plan.
    pub fn label(&self) -> &str {
        if let Some(formula) = &self.formula {
            return &formula.label;
        }
        self.callee
            .as_ref()
            .map_or(self.name, |callee| &callee.label)
    }

    /// About as many bytes as the arguments and the value take.
    fn bytes_needed(&self, arguments: &[Datum]) -> usize {
        let bytes = |value: &Datum| match value {
            Datum::Text(text) | Datum::Json(text) => text.len(),
            Datum::Bytea(bytes) => bytes.len(),
            Datum::Packed(value) => value.bytes.len(),
            Datum::Array(array) => array.elements.len() * size_of::<Datum>(),
            _ => 0,
        };
        let given: usize = arguments.iter().map(bytes).sum();
        let times = match arguments.get(1) {
            Some(Datum::Int4(times)) => usize::try_from(*times).unwrap_or(0),
            _ => 0,
        };
        let made = match (self.name, &self.returns) {
            // They look at an array that is in memory anyway.
            ("array_subscript" | "array_length" | "array_upper" | "cardinality", _) => return 0,
            ("repeat", _) => given.saturating_mul(times),
            ("lpad" | "rpad", _) => times,
            ("replace", _) => match arguments {
                [Datum::Text(text), Datum::Text(old), Datum::Text(new)]
                    if !old.is_empty() && new.len() > old.len() =>
                {
                    given + text.matches(&**old).count() * new.len()
                }
                _ => given,
            },
            ("array_fill", _) => match arguments.get(1) {
                Some(Datum::Array(lengths)) => {
                    lengths
                        .elements
                        .iter()
                        .fold(size_of::<Datum>(), |bytes, length| match length {
                            Datum::Int4(length) => {
                                bytes.saturating_mul(usize::try_from(*length).unwrap_or(0))
                            }
                            _ => bytes,
                        })
                }
                _ => 0,
            },
            // Elements may be as short as their separators.
            (_, ReturnType::ArrayOfElement | ReturnType::Exact(SqlType::Array(_))) => {
                given.saturating_mul(size_of::<Datum>())
            }
            (_, ReturnType::Exact(returned)) if !returned.is_string() => 0,
            _ => given,
        };
        // What is made is copied once, into its value.
        given.saturating_add(made.saturating_mul(2))
    }
}

/// All scalar functions by lower-case name. Operators are functions too, under the names of
/// [`operator_function`].
#[derive(Default)]
pub struct Registry {
    by_name: BTreeMap<&'static str, Vec<ScalarFunction>>,
}

impl Registry {
    /// Every function and operator there is, but those of extensions. It is made once for the process.
    pub fn built_in() -> &'static Arc<Registry> {
        static ALL: LazyLock<Arc<Registry>> = LazyLock::new(|| Arc::new(Registry::with_all()));
        &ALL
    }

    fn with_all() -> Registry {
        let mut registry = Registry::default();
        operators::register(&mut registry);
        strings::register(&mut registry);
        text_format::register(&mut registry);
        bytes::register(&mut registry);
        regexp::register(&mut registry);
        math::register(&mut registry);
        float_math::register(&mut registry);
        random::register(&mut registry);
        datetime::register(&mut registry);
        formatting::register(&mut registry);
        hashes::register(&mut registry);
        forms::register(&mut registry);
        input::register(&mut registry);
        json::register(&mut registry);
        jsonpath::register(&mut registry);
        sql_json::register(&mut registry);
        arrays::register(&mut registry);
        enums::register(&mut registry);
        records::register(&mut registry);
        backends::register(&mut registry);
        session::register(&mut registry);
        blocking::register(&mut registry);
        sets::register(&mut registry);
        catalog_functions::register(&mut registry);
        packed::register(&mut registry);
        unicode::register(&mut registry);
        xml::register(&mut registry);
        xml_rows::register(&mut registry);
        xpath::register(&mut registry);
        partitions::register(&mut registry);
        streams::register(&mut registry);
        streams::register_differences(&mut registry);
        server::register(&mut registry);
        server::register_ages(&mut registry);
        type_facts::register(&mut registry);
        operator_names::register(&mut registry);
        registry
    }

    pub fn add(&mut self, function: ScalarFunction) {
        self.by_name
            .entry(function.name)
            .or_default()
            .push(function);
    }

    pub fn overloads(&self, name: &str) -> &[ScalarFunction] {
        self.by_name.get(name).map_or(&[], Vec::as_slice)
    }

    pub fn names(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.by_name.keys().copied()
    }
}

/// Whether a function of this name may need more than its arguments, the time zone, the styles and the statement's times: the
/// session, the catalog or the store. Only the gateway calls such a function.
pub(crate) fn needs_gateway(name: &str) -> bool {
    static FUNCTIONS: LazyLock<Registry> = LazyLock::new(|| {
        let mut registry = Registry::default();
        input::register(&mut registry);
        backends::register(&mut registry);
        session::register(&mut registry);
        blocking::register(&mut registry);
        sets::register(&mut registry);
        catalog_functions::register(&mut registry);
        streams::register(&mut registry);
        server::register(&mut registry);
        type_facts::register(&mut registry);
        packed::search::register_stable(&mut define::Definitions::new(
            &mut registry,
            Volatility::Stable,
        ));
        registry
    });
    !FUNCTIONS.overloads(name).is_empty()
}

/// A function without a body, by its signature as [`define`] reads it.
pub(crate) fn signature(text: &'static str, volatility: Volatility) -> ScalarFunction {
    ScalarFunction {
        volatility,
        ..define::constant(text)
    }
}

/// The registry name under which a binary operator's implementations stand: `+` is `op +`.
pub fn operator_function(symbol: &str) -> String {
    format!("op {symbol}")
}
