//! `jsonpath`: a path of SQL/JSON as a tree (PostgreSQL's manual, sections 8.14.7 and 9.16.2).
//!
//! The packed form is PostgreSQL's binary one: a version and the canonical text. That text reads as the same tree, so it has
//! parentheses in a few places where PostgreSQL leaves them out and cannot read its own output.
//!
//! Paths are evaluated in the crate `sql`, which has the regular expressions.

use super::{Kind, Reader, Value};
use crate::{FormatContext, Jsonb, Result};

mod lexer;
mod parser;
mod text;

pub static JSONPATH: Kind = Kind {
    ordered: false,
    ..Kind::of::<JsonPath>("jsonpath", 4072, 4073, 'U')
};

/// Operators and accessors that may lie within or behind each other. What walks a path goes as deep.
pub const MAX_HEIGHT: usize = 128;

/// The level `last` of [`Step::Descendants`].
pub const LAST_LEVEL: u32 = u32::MAX;

const VERSION: u8 = 1;

#[derive(Clone, Debug, PartialEq)]
pub struct JsonPath {
    /// Otherwise it is lax: arrays are unwrapped and wrapped as needed, and what is missing is no error.
    pub strict: bool,
    pub expr: Expr,
}

/// What gives a sequence of items.
#[derive(Clone, Debug, PartialEq)]
pub enum Expr {
    /// `$`
    Root,
    /// `@`
    Current,
    Last,
    Variable(String),
    /// A scalar.
    Literal(Jsonb),
    /// At least one step, behind what is no `Access` itself.
    Access(Box<Expr>, Vec<Step>),
    Plus(Box<Expr>),
    Minus(Box<Expr>),
    Arithmetic(Arithmetic, Box<Expr>, Box<Expr>),
    /// As an item: true, false, or null for unknown.
    Predicate(Box<Predicate>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Predicate {
    And(Box<Predicate>, Box<Predicate>),
    Or(Box<Predicate>, Box<Predicate>),
    Not(Box<Predicate>),
    IsUnknown(Box<Predicate>),
    Exists(Expr),
    Compare(Comparison, Expr, Expr),
    StartsWith(Expr, Expr),
    /// With the pattern and its flags, which are some of `ismxq` in that order.
    LikeRegex(Expr, String, String),
}

/// What is done to each item of a sequence.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// `.name`
    Member(String),
    /// `.*`
    AllMembers,
    /// `[*]`
    AllElements,
    /// `[1, 3 to last]`
    Elements(Vec<(Expr, Option<Expr>)>),
    /// `.**{1 to 2}`
    Descendants(u32, u32),
    /// `? (…)`
    Filter(Predicate),
    /// With its arguments: integers, or the template of `.datetime()`.
    Method(Method, Vec<Jsonb>),
}

/// An enumeration whose variants are written as words or symbols.
macro_rules! written {
    ($name:ident: $($variant:ident $text:literal),*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $($variant),*
        }

        impl $name {
            pub fn text(self) -> &'static str {
                match self {
                    $($name::$variant => $text),*
                }
            }

            fn written(text: &str) -> Option<$name> {
                [$($name::$variant),*].into_iter().find(|own| own.text().eq_ignore_ascii_case(text))
            }
        }
    };
}

written! { Arithmetic: Add "+", Subtract "-", Multiply "*", Divide "/", Remainder "%" }
written! { Comparison: Equal "==", NotEqual "!=", Less "<", LessOrEqual "<=", Greater ">", GreaterOrEqual ">=" }
written! { Method:
    Type "type", Size "size", KeyValue "keyvalue", Abs "abs", Floor "floor", Ceiling "ceiling",
    Double "double", Bigint "bigint", Integer "integer", Number "number", Decimal "decimal", Boolean "boolean", String "string",
    Datetime "datetime", Date "date", Time "time", TimeTz "time_tz", Timestamp "timestamp", TimestampTz "timestamp_tz"
}

impl Value for JsonPath {
    fn kind(&self) -> &'static Kind {
        &JSONPATH
    }

    fn parse(text: &str, _: &'static Kind, _: &FormatContext) -> Result<Self> {
        parser::parse(text)
    }

    fn show(&self, _: &FormatContext) -> String {
        self.to_string()
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        if bytes.fixed()? != [VERSION] {
            return Err(kind.malformed());
        }
        parser::parse(bytes.text(bytes.0.len())?)
    }

    fn encode(&self) -> Vec<u8> {
        [&[VERSION], self.to_string().as_bytes()].concat()
    }
}

impl Method {
    /// Whether it makes a date or a time of a string.
    pub fn reads_time(self) -> bool {
        use Method::*;
        matches!(
            self,
            Datetime | Date | Time | TimeTz | Timestamp | TimestampTz
        )
    }
}

impl Expr {
    /// Whether dates or times are read in it, whose conversions may depend on the session's time zone.
    pub fn reads_times(&self) -> bool {
        match self {
            Expr::Root | Expr::Current | Expr::Last | Expr::Variable(_) | Expr::Literal(_) => false,
            Expr::Access(start, steps) => {
                start.reads_times() || steps.iter().any(Step::reads_times)
            }
            Expr::Plus(operand) | Expr::Minus(operand) => operand.reads_times(),
            Expr::Arithmetic(_, left, right) => left.reads_times() || right.reads_times(),
            Expr::Predicate(predicate) => predicate.reads_times(),
        }
    }
}

impl Predicate {
    fn reads_times(&self) -> bool {
        match self {
            Predicate::And(a, b) | Predicate::Or(a, b) => a.reads_times() || b.reads_times(),
            Predicate::Not(inner) | Predicate::IsUnknown(inner) => inner.reads_times(),
            Predicate::Compare(_, a, b) | Predicate::StartsWith(a, b) => {
                a.reads_times() || b.reads_times()
            }
            Predicate::Exists(inner) | Predicate::LikeRegex(inner, ..) => inner.reads_times(),
        }
    }
}

impl Step {
    fn reads_times(&self) -> bool {
        match self {
            Step::Elements(subscripts) => subscripts
                .iter()
                .any(|(from, to)| from.reads_times() || to.as_ref().is_some_and(Expr::reads_times)),
            Step::Filter(predicate) => predicate.reads_times(),
            Step::Method(method, _) => method.reads_time(),
            _ => false,
        }
    }
}
