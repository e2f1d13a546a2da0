//! Expressions of definitions as PostgreSQL shows them: operators in parentheses, constants with their types,
//! and the conversions that it puts between types that an operator does not take as they are.
//!
//! `price > 0` of a `numeric` column is `(price > (0)::numeric)`. Tools compare such texts with those of a
//! PostgreSQL server, and find changes where there are none if they differ. Dumps are made of them, so a text must mean
//! what its expression means: a type is either certain (`signatures`) or not known, and beside one that is not known nothing is
//! converted. Expressions of other forms are shown as they were written.

mod calls;
mod forms;
mod operators;
mod signatures;
mod styles;
#[cfg(test)]
mod tests;

use crate::catalog::descriptor::Table;
use crate::ddl::parse_expression;
use crate::query::casts::is_read_by_the_clock;
use crate::query::type_names;
use signatures::Signature;
use sqlparser::ast::DataType;
pub use styles::in_session_style;
use types::{Datum, FormatContext, SqlType};

/// Of an operand that IN or BETWEEN repeats. Without a bound, the text of nested ones would double with each level.
const MAX_REPEATED_BYTES: usize = 2048;

/// An expression's text as `pg_get_expr` shows it. `table` has the columns that it names.
pub fn shown(text: &str, table: Option<&Table>) -> String {
    shown_as(text, table, false)
}

/// The same, if `pretty` with parentheses only where they are needed.
pub fn shown_as(text: &str, table: Option<&Table>, pretty: bool) -> String {
    written(text, &Writer::over(table, pretty))
}

/// The same for a text that a catalog has shown.
pub fn shown_again(text: &str, table: Option<&Table>, pretty: bool) -> String {
    let mut writer = Writer::over(table, pretty);
    writer.is_converted = true;
    written(text, &writer)
}

/// The condition of a domain over this base type.
pub fn shown_of_domain(text: &str, base: &SqlType, pretty: bool) -> String {
    let mut writer = Writer::over(None, pretty);
    writer.value = Some(base);
    written(text, &writer)
}

/// A string constant that is read as a value of this type.
pub fn shown_constant(value: &str, sql_type: &SqlType) -> String {
    Part::constant(value, sql_type).text
}

/// The type without a modifier that only rounds or cuts. The fields of an interval also say what a bare number means.
pub(super) fn read_as(sql_type: &SqlType) -> SqlType {
    match sql_type {
        SqlType::Interval(_) => sql_type.clone(),
        other => other.without_typmod(),
    }
}

fn written(text: &str, writer: &Writer<'_>) -> String {
    if syntax::sql_json::in_own_words(text).is_some() {
        return syntax::readable(text);
    }
    let pretty = writer.pretty;
    let Ok(expression) = parse_expression(text) else {
        return syntax::readable(text);
    };
    match writer.write(&expression) {
        Some(part) if pretty => part.settled().text,
        Some(part) => writer.inside(part.settled(), Place::Operand),
        None => syntax::readable(text),
    }
}

/// What stands at the top of an expression.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    /// Holds together by itself: columns, constants, calls.
    Simple,
    Sum,
    Product,
    Operator,
    /// `IS NULL` and its like.
    Test,
    /// `= ANY (…)`.
    Quantified,
    And,
    Or,
    Not,
}

/// Where a part stands in a larger one.
#[derive(Clone, Copy)]
enum Place {
    /// Of `+` and `-`, or of `*`, `/` and `%`.
    Calculation {
        sum: bool,
        first: bool,
    },
    Operand,
    /// Of AND, OR and NOT.
    Condition(Kind),
    /// In parentheses or brackets of the whole's own.
    List,
}

/// A part of an expression, without parentheses around it.
#[derive(Clone)]
struct Part {
    text: String,
    kind: Kind,
    /// `None`: not known.
    sql_type: Option<SqlType>,
    /// A string constant whose type its surroundings decide: `text` is its value.
    undecided: bool,
}

impl Part {
    fn new(kind: Kind, text: String, sql_type: impl Into<Option<SqlType>>) -> Part {
        Part {
            text,
            kind,
            sql_type: sql_type.into(),
            undecided: false,
        }
    }

    fn null() -> Part {
        Part::new(Kind::Simple, "NULL".into(), SqlType::Unknown)
    }

    fn repeatable(self) -> Option<Part> {
        (self.text.len() <= MAX_REPEATED_BYTES).then_some(self)
    }

    /// The type by which an operator or a function is chosen for it.
    fn given(&self) -> Option<SqlType> {
        match self.undecided {
            true => Some(SqlType::Unknown),
            false => self.sql_type.as_ref().map(SqlType::without_typmod),
        }
    }

    /// As it was written: what decides the type of a constant is not known here.
    fn settled(self) -> Part {
        match self.undecided {
            true => Part::new(Kind::Simple, quoted(&self.text), None::<SqlType>),
            false => self,
        }
    }

    /// A constant among texts is one.
    fn among_texts(self) -> Part {
        match self.undecided {
            true => Part::constant(&self.text, &SqlType::Text),
            false => self,
        }
    }

    /// `'value'::type`, the value in its type's own form.
    fn constant(value: &str, to: &SqlType) -> Part {
        let context = FormatContext::default();
        let base = read_as(to);
        // 'now' and its like are read when they are used.
        let is_word_for_time = base.category() == 'D'
            && value.trim_start().starts_with(char::is_alphabetic)
            || is_read_by_the_clock(value, &base, &context);
        let value = match Datum::parse_text(value, &base, &context) {
            Ok(parsed) if !base.is_string() && !is_word_for_time => parsed.to_text(&base, &context),
            _ => value.to_string(),
        };
        // These are read back as the same type without it.
        let is_unsigned = value.starts_with(|first: char| first.is_ascii_digit());
        let text = match to {
            SqlType::Bool => (value == "t").to_string(),
            SqlType::Int4 if is_unsigned => value,
            SqlType::Numeric(None) if is_unsigned && value.contains('.') => value,
            _ => format!("{}::{}", quoted(&value), type_name(to)),
        };
        Part::new(Kind::Simple, text, to.clone())
    }
}

fn quoted(value: &str) -> String {
    format!("'{}'", value.replace('\'', "''"))
}

/// A type in a definition's text: one that a user made has its name put in later.
pub(super) fn type_name(sql_type: &SqlType) -> String {
    match sql_type {
        SqlType::Array(element) => format!("{}[]", type_name(element)),
        SqlType::Enum(own) => type_names::kept_name(own.name(), own.oid()),
        SqlType::Composite(own) => type_names::kept_name(own.name(), own.oid()),
        SqlType::Packed(own) if own.kind().made.is_some() => {
            type_names::kept_name(own.kind().name, own.kind().oid)
        }
        SqlType::Packed(own) if own.kind().extension.is_some() => {
            let modifier = own.modifier.map(|modifier| format!("({modifier})"));
            type_names::kept_name(own.kind().name, own.kind().oid) + &modifier.unwrap_or_default()
        }
        SqlType::Char(0) => "bpchar".to_string(),
        other => other.name(),
    }
}

struct Writer<'t> {
    table: Option<&'t Table>,
    /// The type of VALUE, in the check of a domain.
    value: Option<&'t SqlType>,
    pretty: bool,
    /// The text has its conversions, and names users' functions and operators as it does built-in ones.
    is_converted: bool,
}

impl<'t> Writer<'t> {
    fn over(table: Option<&'t Table>, pretty: bool) -> Self {
        Writer {
            table,
            value: None,
            pretty,
            is_converted: false,
        }
    }

    /// Of the types that users made, those of the table's columns are known.
    fn type_of(&self, data_type: &DataType) -> Option<SqlType> {
        let known = self
            .table
            .iter()
            .flat_map(|table| table.types())
            .chain(self.value);
        type_names::among(data_type, &known.collect::<Vec<_>>()).ok()
    }

    /// A signature that was found by a name, if that tells what is called.
    fn certain(&self, found: Signature) -> Signature {
        match self.is_converted {
            true => Signature::default(),
            false => found,
        }
    }

    /// The part in parentheses, if it needs them at its place.
    fn inside(&self, part: Part, place: Place) -> String {
        let alone = match (part.kind, place) {
            (Kind::Simple, _) => true,
            _ if !self.pretty => false,
            (_, Place::List) => true,
            (Kind::Product, Place::Calculation { sum: true, .. }) => true,
            (Kind::Sum, Place::Calculation { sum: true, first })
            | (Kind::Product, Place::Calculation { sum: false, first }) => first,
            (Kind::Sum | Kind::Product | Kind::Operator | Kind::Test, Place::Condition(_)) => true,
            (Kind::And | Kind::Not, Place::Condition(of)) => of != Kind::Not,
            (Kind::Or, Place::Condition(of)) => of == Kind::Or,
            _ => false,
        };
        match alone {
            true => part.text,
            false => format!("({})", part.text),
        }
    }

    /// The part as a value of the type.
    fn cast(&self, part: Part, to: &SqlType) -> Part {
        if part.undecided {
            return Part::constant(&part.text, to);
        }
        if part.sql_type.as_ref() == Some(to) {
            return part;
        }
        // A conversion holds together as well as what it converts.
        let kind = match self.pretty && part.kind != Kind::Simple {
            true => Kind::Quantified,
            false => Kind::Simple,
        };
        let inner = self.inside(part, Place::Operand);
        // The type is a part of an empty array's constructor and of NULL, and no conversion.
        let text = match self.pretty || matches!(inner.as_str(), "ARRAY[]" | "NULL") {
            true => format!("{inner}::{}", type_name(to)),
            false => format!("({inner})::{}", type_name(to)),
        };
        Part::new(kind, text, to.clone())
    }

    /// The part as an argument, of a type that may not be known.
    fn taken(&self, part: Part, to: Option<&SqlType>) -> Part {
        match to {
            Some(to) => self.converted(part, to),
            None => part.settled(),
        }
    }

    /// A cast where PostgreSQL converts by itself: only to another type, whatever its modifier.
    fn converted(&self, part: Part, to: &SqlType) -> Part {
        // There are operators for both kinds of floats together.
        let float = |own: &SqlType| (own, to) == (&SqlType::Float4, &SqlType::Float8);
        let same = |own: &SqlType| own.same_base(to) || float(own);
        match part.sql_type.as_ref().is_none_or(same) && !part.undecided {
            true => part,
            false => self.cast(part, to),
        }
    }
}
