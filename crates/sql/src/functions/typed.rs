//! Functions written as closures over Rust types: `typed!(|a: Inet, n: i32| …)` is an [`Evaluate`](super::Evaluate).
//!
//! The body may use `?`. The types must be those of the signature that the function is registered with.

use super::define::{self, text_array};
use bytes::Bytes;
use types::packed::{self, Value};
use types::{Datum, Interval, Jsonb, Result};

/// What an argument is read as.
pub(super) trait Argument<'a>: Sized {
    fn read(args: &'a [Datum], index: usize) -> Result<Self>;
}

/// What a function may return.
pub(super) trait Outcome {
    fn into_datum(self) -> Datum;
}

/// The elements of a `text[]`.
pub(super) type Texts = Vec<Option<String>>;

/// With a name before the closure, the statement's context has that name in the body.
macro_rules! typed {
    (|$($name:ident: $type:ty),*| $body:expr) => {
        typed!(_context, |$($name: $type),*| $body)
    };
    ($context:ident, |$($name:ident: $type:ty),*| $body:expr) => {
        |$context, args| {
            use $crate::functions::typed::{Argument, Outcome};
            let mut places = 0..;
            $(let $name: $type = Argument::read(args, places.next().unwrap_or(0))?;)*
            Ok(Outcome::into_datum($body))
        }
    };
}
pub(super) use typed;

macro_rules! plain {
    ($type:ty, $read:expr, $write:expr) => {
        impl<'a> Argument<'a> for $type {
            fn read(args: &'a [Datum], index: usize) -> Result<Self> {
                $read(args, index)
            }
        }

        impl Outcome for $type {
            fn into_datum(self) -> Datum {
                $write(self)
            }
        }
    };
}

plain!(bool, define::boolean, Datum::Bool);
plain!(i32, define::int4, Datum::Int4);
plain!(i64, define::int8, Datum::Int8);
plain!(f64, define::float8, Datum::Float8);
plain!(Interval, define::interval, Datum::Interval);
plain!(Jsonb, define::jsonb, Datum::Jsonb);
plain!(Texts, define::texts, text_array);
plain!(Bytes, define::bytea, Datum::Bytea);
plain!(packed::bits::Bits, unpack, pack);
plain!(packed::citext::Citext, unpack, pack);
plain!(packed::cube::Cube, unpack, pack);
plain!(packed::cube::Earth, unpack, pack);
plain!(packed::geometry::Circle, unpack, pack);
plain!(packed::geometry::Line, unpack, pack);
plain!(packed::geometry::Path, unpack, pack);
plain!(packed::geometry::Point, unpack, pack);
plain!(packed::geometry::Polygon, unpack, pack);
plain!(packed::geometry::Rectangle, unpack, pack);
plain!(packed::geometry::Segment, unpack, pack);
plain!(packed::hstore::Hstore, unpack, pack);
plain!(packed::inet::Inet, unpack, pack);
plain!(packed::lquery::Lquery, unpack, pack);
plain!(packed::ltree::Ltree, unpack, pack);
plain!(packed::macaddr::MacAddress, unpack, pack);
plain!(packed::macaddr8::MacAddress8, unpack, pack);
plain!(packed::money::Money, unpack, pack);
plain!(packed::multirange::Multirange, ranges, pack);
plain!(packed::range::Range, unpack, pack);
plain!(packed::regconfig::ConfigId, unpack, pack);
plain!(packed::timetz::TimeTz, unpack, pack);
plain!(packed::tsquery::TsQuery, unpack, pack);
plain!(packed::tsvector::TsVector, unpack, pack);
plain!(packed::vector::SparseVector, unpack, pack);
plain!(packed::vector::Vector, unpack, pack);
plain!(packed::xml::Xml, unpack, pack);

fn unpack<T: Value>(args: &[Datum], index: usize) -> Result<T> {
    T::unpack(Argument::read(args, index)?)
}

/// A range will do, too.
fn ranges(args: &[Datum], index: usize) -> Result<packed::multirange::Multirange> {
    packed::multirange::Multirange::of(Argument::read(args, index)?)
}

fn pack(value: impl Value) -> Datum {
    value.pack()
}

impl<'a> Argument<'a> for &'a str {
    fn read(args: &'a [Datum], index: usize) -> Result<Self> {
        define::text(args, index)
    }
}

impl<'a> Argument<'a> for &'a Datum {
    fn read(args: &'a [Datum], index: usize) -> Result<Self> {
        Ok(args.get(index).unwrap_or(&Datum::Null))
    }
}

/// `None` for NULL, and for an argument that the overload does not have.
impl<'a, T: Argument<'a>> Argument<'a> for Option<T> {
    fn read(args: &'a [Datum], index: usize) -> Result<Self> {
        args.get(index)
            .filter(|own| !own.is_null())
            .map(|_| T::read(args, index))
            .transpose()
    }
}

impl Outcome for Datum {
    fn into_datum(self) -> Datum {
        self
    }
}

impl Outcome for String {
    fn into_datum(self) -> Datum {
        Datum::Text(self.into())
    }
}

impl<T: Outcome> Outcome for Option<T> {
    fn into_datum(self) -> Datum {
        self.map_or(Datum::Null, T::into_datum)
    }
}
