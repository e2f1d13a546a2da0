//! SQL/JSON paths at work (PostgreSQL's manual, section 9.16.2): `@?`, `@@`, `jsonb_path_query` and its kin.
//!
//! A path is evaluated depth first: each item that a step gives goes through all later steps before the next one is made. So a
//! test of existence ends at the first item, and the items that were found before an error are known.
//!
//! There are two kinds of errors ([`Fault`]). Those of the data make a predicate unknown and can be silenced; the others, such as
//! a missing variable or a cancelled statement, always end the statement.

mod evaluation;
mod methods;
mod predicates;
mod times;

pub(super) use evaluation::{Evaluation, Variables};
pub(super) use times::Moment;

use super::define::*;
use super::{Evaluate, Registry, Volatility};
use crate::context::StatementContext;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use types::packed::{Value, jsonpath::JsonPath};
use types::{Array, Datum, Error, Jsonb, Result, SqlState, SqlType};

/// Trees that a thread remembers, since most calls have the path of the call before.
const CACHED_PATHS: usize = 32;
const MAX_CACHED_BYTES: usize = 4096;

type Cached = (Arc<[u8]>, Rc<JsonPath>);

thread_local! {
    static CACHE: RefCell<Vec<Cached>> = const { RefCell::new(Vec::new()) };
}

/// What a path gives and works on.
#[derive(Clone)]
pub(super) enum Item {
    Json(Jsonb),
    Time(Moment),
}

/// Why an evaluation has ended early.
pub(super) enum Fault {
    /// The data do not fit the path.
    Data(Error),
    Fatal(Error),
}

impl From<Error> for Fault {
    fn from(error: Error) -> Fault {
        Fault::Fatal(error)
    }
}

impl Fault {
    pub fn of(state: &[u8; 5], message: impl Into<String>) -> Fault {
        Fault::Data(Error::new(SqlState(*state), message))
    }
}

/// `None` for an error of the data that is not to be told.
pub(super) fn silenced<T>(outcome: Result<T, Fault>, silent: bool) -> Result<Option<T>> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(Fault::Data(_)) if silent => Ok(None),
        Err(Fault::Data(error) | Fault::Fatal(error)) => Err(error),
    }
}

impl Item {
    pub fn into_jsonb(self) -> Jsonb {
        match self {
            Item::Json(value) => value,
            Item::Time(moment) => Jsonb::string(&moment.text()),
        }
    }
}

/// The tree of a `jsonpath`.
pub(super) fn path_of(value: &Datum) -> Result<Rc<JsonPath>> {
    let bytes = match value {
        Datum::Packed(packed) if packed.bytes.len() <= MAX_CACHED_BYTES => &packed.bytes,
        other => return JsonPath::unpack(other).map(Rc::new),
    };
    CACHE.with_borrow_mut(|cache| {
        if let Some((_, path)) = cache.iter().rfind(|(own, _)| own == bytes) {
            return Ok(Rc::clone(path));
        }
        let path = Rc::new(JsonPath::unpack(value)?);
        if cache.len() >= CACHED_PATHS {
            cache.remove(0);
        }
        cache.push((Arc::clone(bytes), Rc::clone(&path)));
        Ok(path)
    })
}

/// Registers a function with and without its variables and `silent`, and the same with time zones.
macro_rules! with_defaults {
    ($d:ident, $name:literal, $returns:literal, $evaluate:ident) => {
        with_defaults!($d, $name, "", $returns, $evaluate::<false>);
        with_defaults!(
            $d.with(Volatility::Stable),
            $name,
            "_tz",
            $returns,
            $evaluate::<true>
        );
    };
    ($d:expr, $name:literal, $suffix:literal, $returns:literal, $evaluate:expr) => {
        for signature in [
            concat!($name, $suffix, "(jsonb, jsonpath) ", $returns),
            concat!($name, $suffix, "(jsonb, jsonpath, jsonb) ", $returns),
            concat!($name, $suffix, "(jsonb, jsonpath, jsonb, bool) ", $returns),
        ] {
            $d.strict(signature, $evaluate);
        }
    };
}

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Immutable);
    with_defaults!(d, "jsonb_path_exists", "bool", exists);
    with_defaults!(d, "jsonb_path_match", "bool", matches);
    with_defaults!(d, "jsonb_path_query_array", "jsonb", query_array);
    with_defaults!(d, "jsonb_path_query_first", "jsonb", query_first);
    with_defaults!(d, "set jsonb_path_query", "jsonb[]", query);
    let exists: Evaluate = |context, args| Call::of_operator(context, args)?.exists();
    d.strict("op @?(jsonb, jsonpath) bool", exists);
    d.strict("jsonb_path_exists_opr(jsonb, jsonpath) bool", exists);
    let matches: Evaluate = |context, args| Call::of_operator(context, args)?.matches();
    d.strict("op @@(jsonb, jsonpath) bool", matches);
    d.strict("jsonb_path_match_opr(jsonb, jsonpath) bool", matches);
}

/// The arguments that all these functions have.
struct Call<'a> {
    evaluation: Evaluation<'a>,
    document: Jsonb,
    path: Rc<JsonPath>,
}

impl<'a> Call<'a> {
    fn of(context: &'a StatementContext, args: &'a [Datum], with_zone: bool) -> Result<Self> {
        let variables = match args.get(2) {
            None => Variables::None,
            Some(Datum::Jsonb(object @ Jsonb::Object(_))) => Variables::Members(object),
            Some(_) => {
                return Err(invalid("\"vars\" argument is not an object").detail(
                    "Jsonpath parameters should be encoded as key-value pairs of \"vars\" object.",
                ));
            }
        };
        let mut evaluation = Evaluation::new(context, variables, with_zone);
        evaluation.silent = args.get(3) == Some(&Datum::Bool(true));
        Ok(Call {
            evaluation,
            document: jsonb(args, 0)?,
            path: path_of(&args[1])?,
        })
    }

    fn of_operator(context: &'a StatementContext, args: &'a [Datum]) -> Result<Self> {
        let mut call = Call::of(context, args, false)?;
        call.evaluation.silent = true;
        Ok(call)
    }

    fn exists(mut self) -> Result<Datum> {
        let exists = self.evaluation.exists(&self.path, &self.document);
        Ok(silenced(exists, self.evaluation.silent)?.map_or(Datum::Null, Datum::Bool))
    }

    /// After an error that is silenced, those before it.
    fn items(&mut self) -> Result<impl Iterator<Item = Jsonb> + use<>> {
        let mut items = Vec::new();
        let outcome = self
            .evaluation
            .query(&self.path, &self.document, &mut items);
        silenced(outcome, self.evaluation.silent)?;
        Ok(items.into_iter().map(Item::into_jsonb))
    }

    fn matches(mut self) -> Result<Datum> {
        let mut items = self.items()?;
        match (items.next(), items.next()) {
            (Some(Jsonb::Bool(holds)), None) => Ok(Datum::Bool(holds)),
            (Some(Jsonb::Null), None) => Ok(Datum::Null),
            _ if self.evaluation.silent => Ok(Datum::Null),
            _ => Err(Error::new(
                SqlState(*b"22038"),
                "single boolean result is expected",
            )),
        }
    }
}

fn exists<const WITH_ZONE: bool>(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    Call::of(context, args, WITH_ZONE)?.exists()
}

fn matches<const WITH_ZONE: bool>(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    Call::of(context, args, WITH_ZONE)?.matches()
}

fn query_array<const WITH_ZONE: bool>(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let items = Call::of(context, args, WITH_ZONE)?.items()?;
    Ok(Datum::Jsonb(Jsonb::array(items.collect())))
}

fn query_first<const WITH_ZONE: bool>(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let first = Call::of(context, args, WITH_ZONE)?.items()?.next();
    Ok(first.map_or(Datum::Null, Datum::Jsonb))
}

fn query<const WITH_ZONE: bool>(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let items = Call::of(context, args, WITH_ZONE)?.items()?;
    let rows = Array::from_elements(SqlType::Jsonb, items.map(Datum::Jsonb).collect());
    Ok(Datum::Array(Arc::new(rows)))
}
