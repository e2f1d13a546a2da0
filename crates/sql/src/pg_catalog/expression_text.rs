//! Expressions of definitions as PostgreSQL shows them: operators in parentheses, constants with their types,
//! and the conversions that it puts between types that an operator does not take as they are.
//!
//! `price > 0` of a `numeric` column is `(price > (0)::numeric)`. Tools compare such texts with those of a
//! PostgreSQL server, and find changes where there are none if they differ. Only columns, constants and the
//! functions of `RETURNS` have known types; where one is not known nothing is converted, which reads the
//! same way back. Expressions of other forms are shown as they were written.

use crate::catalog::descriptor::Table;
use crate::ddl::{parse_expression, quote_ident};
use crate::query::names::{fold, object_name};
use crate::query::predicates::symmetric_bound;
use crate::query::type_names;
use sqlparser::ast::{BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgExpr};
use sqlparser::ast::{FunctionArguments, UnaryOperator, Value};
use types::{Datum, FormatContext, SqlType};

/// Functions that are used in definitions, with what they return.
const RETURNS: &[(&str, SqlType)] = &[
    ("btrim", SqlType::Text),
    ("char_length", SqlType::Int4),
    ("concat", SqlType::Text),
    ("date_part", SqlType::Float8),
    ("length", SqlType::Int4),
    ("lower", SqlType::Text),
    ("md5", SqlType::Text),
    ("now", SqlType::TimestampTz(None)),
    ("replace", SqlType::Text),
    ("substr", SqlType::Text),
    ("upper", SqlType::Text),
];

/// An expression's text as `pg_get_expr` shows it. `table` has the columns that it names.
pub fn shown(text: &str, table: Option<&Table>) -> String {
    shown_as(text, table, false)
}

/// The same, if `pretty` with parentheses only where they are needed.
pub fn shown_as(text: &str, table: Option<&Table>, pretty: bool) -> String {
    written(
        text,
        &Writer {
            table,
            pretty,
            value: None,
        },
    )
}

/// The condition of a domain over this base type.
pub fn shown_of_domain(text: &str, base: &SqlType, pretty: bool) -> String {
    written(
        text,
        &Writer {
            table: None,
            pretty,
            value: Some(base),
        },
    )
}

/// A string constant that is read as a value of this type.
pub fn shown_constant(value: &str, sql_type: &SqlType) -> String {
    Part::constant(value, sql_type).text
}

fn written(text: &str, writer: &Writer<'_>) -> String {
    if syntax::sql_json::in_own_words(text).is_some() {
        return syntax::readable(text);
    }
    let pretty = writer.pretty;
    let part = parse_expression(text).ok();
    let part = part.and_then(|expression| writer.write(&expression));
    match part {
        Some(part) if pretty => part.settled().text,
        Some(part) => writer.inside(part.settled(), Place::Operand),
        None => text.to_string(),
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
        let base = to.without_typmod();
        // 'now' and its like are read when they are used.
        let is_word_for_time =
            base.category() == 'D' && value.trim_start().starts_with(char::is_alphabetic);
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
        SqlType::Packed(own) if own.kind().of_extension => {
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
}

impl Writer<'_> {
    /// Of the types that users made, those of the table's columns are known.
    fn type_of(&self, data_type: &DataType) -> Option<SqlType> {
        let known = self
            .table
            .iter()
            .flat_map(|table| table.types())
            .chain(self.value);
        type_names::among(data_type, &known.collect::<Vec<_>>()).ok()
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
        let text = match self.pretty {
            true => format!("{inner}::{}", type_name(to)),
            false => format!("({inner})::{}", type_name(to)),
        };
        Part::new(kind, text, to.clone())
    }

    /// The same where PostgreSQL converts by itself: only to another type, whatever its modifier.
    fn converted(&self, part: Part, to: &SqlType) -> Part {
        // There are operators for both kinds of floats together.
        let float = |own: &SqlType| (own, to) == (&SqlType::Float4, &SqlType::Float8);
        let same = |own: &SqlType| own.same_base(to) || float(own);
        match part.sql_type.as_ref().is_none_or(same) && !part.undecided {
            true => part,
            false => self.cast(part, to),
        }
    }

    /// `None` for forms that are not known here.
    fn write(&self, expression: &Expr) -> Option<Part> {
        let simple = |text: String, sql_type| Part::new(Kind::Simple, text, Some(sql_type));
        Some(match expression {
            Expr::Nested(inner) => self.write(inner)?,
            Expr::Identifier(_) if self.value.is_some() => Part::new(
                Kind::Simple,
                "VALUE".into(),
                self.value.map(SqlType::uncollated),
            ),
            // OLD and NEW in the condition of a trigger.
            Expr::CompoundIdentifier(parts) if self.table.is_none() => {
                let parts: Vec<String> = parts.iter().map(|it| quote_ident(&fold(it))).collect();
                Part::new(Kind::Simple, parts.join("."), None::<SqlType>)
            }
            Expr::Identifier(name) => {
                let name = fold(name);
                let column = self.table.and_then(|table| {
                    let position = table.column_position(&name)?;
                    Some(table.columns[position].sql_type.uncollated())
                });
                Part::new(Kind::Simple, quote_ident(&name), column)
            }
            Expr::Value(value) => match &value.value {
                _ if syntax::words_of(expression).is_some() => return None,
                Value::Number(digits, _) => match digits.parse::<i64>() {
                    Ok(n) if i32::try_from(n).is_ok() => simple(digits.clone(), SqlType::Int4),
                    Ok(_) => Part::constant(digits, &SqlType::Int8),
                    Err(_) => simple(digits.clone(), SqlType::Numeric(None)),
                },
                Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => Part {
                    text: text.clone(),
                    kind: Kind::Simple,
                    sql_type: None,
                    undecided: true,
                },
                Value::Boolean(flag) => simple(flag.to_string(), SqlType::Bool),
                _ => return None,
            },
            Expr::Cast {
                expr,
                data_type,
                format: None,
                ..
            } => self.cast(self.write(expr)?, &self.type_of(data_type)?),
            Expr::Interval(interval) if interval.leading_field.is_none() => {
                self.cast(self.write(&interval.value)?, &SqlType::Interval(None))
            }
            Expr::Array(array) => {
                let items = array
                    .elem
                    .iter()
                    .map(|item| Some(self.write(item)?.among_texts()));
                let items = items.collect::<Option<Vec<Part>>>()?;
                let element = items.first().and_then(|first| first.sql_type.clone());
                let items = items.into_iter().map(|item| self.inside(item, Place::List));
                let text = format!("ARRAY[{}]", items.collect::<Vec<_>>().join(", "));
                Part::new(Kind::Simple, text, element.map(SqlType::array_of))
            }
            Expr::UnaryOp { op, expr } => self.unary(op, expr)?,
            Expr::BinaryOp { left, op, right } => self.binary(left, op, right)?,
            Expr::IsNull(inner) => self.test(inner, "IS NULL")?,
            Expr::IsNotNull(inner) => self.test(inner, "IS NOT NULL")?,
            Expr::IsTrue(inner) => self.test(inner, "IS TRUE")?,
            Expr::IsNotTrue(inner) => self.test(inner, "IS NOT TRUE")?,
            Expr::IsFalse(inner) => self.test(inner, "IS FALSE")?,
            Expr::IsNotFalse(inner) => self.test(inner, "IS NOT FALSE")?,
            Expr::Like {
                negated,
                any: false,
                expr,
                pattern,
                escape_char: None,
            } => self.operator(expr, if *negated { "!~~" } else { "~~" }, pattern)?,
            Expr::ILike {
                negated,
                any: false,
                expr,
                pattern,
                escape_char: None,
            } => self.operator(expr, if *negated { "!~~*" } else { "~~*" }, pattern)?,
            Expr::InList {
                expr,
                list,
                negated,
            } => self.in_list(expr, list, *negated)?,
            Expr::AnyOp {
                left,
                compare_op,
                right,
                is_some: false,
            } => self.quantified(self.write(left)?, &format!("{compare_op} ANY"), right)?,
            Expr::AllOp {
                left,
                compare_op,
                right,
            } => self.quantified(self.write(left)?, &format!("{compare_op} ALL"), right)?,
            Expr::Between {
                expr,
                negated,
                low,
                high,
            } => {
                let (first, whole, second) = match negated {
                    true => ("<", Kind::Or, ">"),
                    false => (">=", Kind::And, "<="),
                };
                let within = |low: &Expr, high: &Expr| {
                    let low = self.operator(expr, first, low)?;
                    let high = self.operator(expr, second, high)?;
                    Some(self.condition(whole, vec![low, high]))
                };
                match symmetric_bound(low) {
                    None => within(low, high)?,
                    Some(low) => {
                        let turned = match whole {
                            Kind::And => Kind::Or,
                            _ => Kind::And,
                        };
                        self.condition(turned, vec![within(low, high)?, within(high, low)?])
                    }
                }
            }
            Expr::Function(function) => self.function(function)?,
            Expr::IsDistinctFrom(left, right) => self.distinct(left, right)?,
            Expr::IsNotDistinctFrom(left, right) => {
                let different =
                    self.inside(self.distinct(left, right)?, Place::Condition(Kind::Not));
                Part::new(Kind::Not, format!("NOT {different}"), SqlType::Bool)
            }
            Expr::AtTimeZone {
                timestamp,
                time_zone,
            } => {
                let (time, zone) = (self.write(timestamp)?, self.write(time_zone)?);
                let returned = match time.sql_type {
                    Some(SqlType::Timestamp(_)) => Some(SqlType::TimestampTz(None)),
                    Some(SqlType::TimestampTz(_)) => Some(SqlType::Timestamp(None)),
                    _ => None,
                };
                let time = self.inside(time.settled(), Place::Operand);
                let zone = self.inside(zone.among_texts(), Place::Operand);
                let text = format!("{time} AT TIME ZONE {zone}");
                Part::new(Kind::Quantified, text, returned)
            }
            Expr::Extract { field, expr, .. } => {
                let from = self.inside(self.write(expr)?.settled(), Place::List);
                let field = field.to_string().to_lowercase();
                simple(
                    format!("EXTRACT({field} FROM {from})"),
                    SqlType::Numeric(None),
                )
            }
            Expr::CompoundFieldAccess { root, .. } => {
                let root = self.write(root)?.sql_type;
                let element = root.and_then(|root| root.element_type());
                Part::new(Kind::Simple, expression.to_string(), element)
            }
            Expr::Collate { expr, collation } => {
                let value = self.write(expr)?.among_texts();
                let sql_type = value.sql_type.clone();
                let text = format!("{} COLLATE {collation}", self.inside(value, Place::Operand));
                Part::new(Kind::Quantified, text, sql_type)
            }
            // As it was written.
            other => Part::new(Kind::Quantified, other.to_string(), None::<SqlType>),
        })
    }

    fn distinct(&self, left: &Expr, right: &Expr) -> Option<Part> {
        let (left, right) = self.alike(self.write(left)?, self.write(right)?);
        let (left, right) = (
            self.inside(left, Place::Operand),
            self.inside(right, Place::Operand),
        );
        let text = format!("{left} IS DISTINCT FROM {right}");
        Some(Part::new(Kind::Test, text, SqlType::Bool))
    }

    /// Both sides of a comparison.
    fn alike(&self, left: Part, right: Part) -> (Part, Part) {
        match common_type(&left, &right) {
            Some(common) => (
                self.converted(left, &common),
                self.converted(right, &common),
            ),
            None => (left.settled(), right.settled()),
        }
    }

    fn test(&self, inner: &Expr, words: &str) -> Option<Part> {
        let inner = self.write(inner)?.settled();
        let inner = self.inside(inner, Place::Operand);
        Some(Part::new(
            Kind::Test,
            format!("{inner} {words}"),
            SqlType::Bool,
        ))
    }

    fn condition(&self, kind: Kind, parts: Vec<Part>) -> Part {
        let word = if kind == Kind::And { " AND " } else { " OR " };
        let parts = parts.into_iter();
        let parts = parts.map(|part| self.inside(part.settled(), Place::Condition(kind)));
        let text = parts.collect::<Vec<_>>().join(word);
        Part::new(kind, text, SqlType::Bool)
    }

    fn unary(&self, operator: &UnaryOperator, operand: &Expr) -> Option<Part> {
        let operand = self.write(operand)?.settled();
        Some(match operator {
            UnaryOperator::Not => {
                let operand = self.inside(operand, Place::Condition(Kind::Not));
                Part::new(Kind::Not, format!("NOT {operand}"), SqlType::Bool)
            }
            UnaryOperator::Minus => match &operand.sql_type {
                Some(own) if operand.text.parse::<f64>().is_ok() => {
                    Part::constant(&format!("-{}", operand.text), own)
                }
                own => {
                    let own = own.clone();
                    let operand = self.inside(operand, Place::Operand);
                    Part::new(Kind::Operator, format!("- {operand}"), own)
                }
            },
            UnaryOperator::Plus
            | UnaryOperator::BitwiseNot
            | UnaryOperator::PGAbs
            | UnaryOperator::PGSquareRoot
            | UnaryOperator::PGCubeRoot => {
                let root = matches!(
                    operator,
                    UnaryOperator::PGSquareRoot | UnaryOperator::PGCubeRoot
                );
                let (operand, returned) = match root {
                    true => (
                        self.converted(operand, &SqlType::Float8),
                        Some(SqlType::Float8),
                    ),
                    false => {
                        let own = operand.sql_type.clone();
                        (operand, own)
                    }
                };
                let operand = self.inside(operand, Place::Operand);
                Part::new(Kind::Operator, format!("{operator} {operand}"), returned)
            }
            _ => return None,
        })
    }

    fn binary(&self, left: &Expr, operator: &BinaryOperator, right: &Expr) -> Option<Part> {
        let kind = match operator {
            BinaryOperator::And => Kind::And,
            BinaryOperator::Or => Kind::Or,
            other => return self.operator(left, &other.to_string(), right),
        };
        // What was written in one row is one condition.
        let mut parts = vec![self.write(right)?];
        let mut rest = outside_parentheses(left);
        while let Expr::BinaryOp { left, op, right } = rest
            && op == operator
        {
            parts.push(self.write(right)?);
            rest = outside_parentheses(left);
        }
        parts.push(self.write(rest)?);
        parts.reverse();
        Some(self.condition(kind, parts))
    }

    fn operator(&self, left: &Expr, operator: &str, right: &Expr) -> Option<Part> {
        let (left, right) = (self.write(left)?, self.write(right)?);
        let kind = match operator {
            "+" | "-" => Kind::Sum,
            "*" | "/" | "%" => Kind::Product,
            _ => Kind::Operator,
        };
        let calculates = kind != Kind::Operator;
        let compares = matches!(operator, "=" | "<>" | "<" | ">" | "<=" | ">=");
        let matches = matches!(
            operator,
            "~~" | "!~~" | "~~*" | "!~~*" | "~" | "!~" | "~*" | "!~*"
        );
        let contains = matches!(operator, "@>" | "<@" | "&&");
        let common = match (
            compares || calculates || contains,
            matches || operator == "||",
        ) {
            (true, _) => common_type(&left, &right),
            (_, true) if is_text(&left) && is_text(&right) => Some(SqlType::Text),
            _ => None,
        };
        // Members of JSON are named by text.
        let right = match operator {
            "->" | "->>" | "?" => right.among_texts(),
            _ => right,
        };
        let returned = match calculates {
            true => common.clone().or_else(|| left.sql_type.clone()),
            false if compares || matches || contains => Some(SqlType::Bool),
            false => common.clone(),
        };
        let (left, right) = match &common {
            Some(common) => (self.converted(left, common), self.converted(right, common)),
            None => (left.settled(), right.settled()),
        };
        // That of an extension has its schema put in later.
        let operator = match &left.sql_type {
            Some(SqlType::Packed(own))
                if own.kind().of_extension
                    && !operator.contains('(')
                    && (own.kind().category != 'S'
                        || matches
                        || (compares && left.sql_type == right.sql_type)) =>
            {
                type_names::kept_name(operator, own.kind().oid)
            }
            _ => operator.to_string(),
        };
        let place = |first| match calculates {
            true => Place::Calculation {
                sum: kind == Kind::Sum,
                first,
            },
            false => Place::Operand,
        };
        let (left, right) = (
            self.inside(left, place(true)),
            self.inside(right, place(false)),
        );
        Some(Part::new(
            kind,
            format!("{left} {operator} {right}"),
            returned,
        ))
    }

    /// `value = ANY (array)`; the array stands in parentheses.
    fn quantified(&self, value: Part, operator: &str, array: &Expr) -> Option<Part> {
        let array = self.write(array)?.settled().text;
        let value = self.inside(value.settled(), Place::Operand);
        Some(Part::new(
            Kind::Quantified,
            format!("{value} {operator} ({array})"),
            SqlType::Bool,
        ))
    }

    fn in_list(&self, value: &Expr, list: &[Expr], negated: bool) -> Option<Part> {
        let value = self.write(value)?;
        let element = value.sql_type.as_ref()?.without_typmod();
        let items = list.iter().map(|item| {
            let item = self.converted(self.write(item)?, &element);
            Some(self.inside(item, Place::List))
        });
        let items = items.collect::<Option<Vec<String>>>()?;
        let text = format!("ARRAY[{}]", items.join(", "));
        let array = Part::new(Kind::Simple, text, SqlType::array_of(element.clone()));
        let (value, array) = match element {
            SqlType::Varchar(_) => (
                self.converted(value, &SqlType::Text),
                self.cast(array, &SqlType::array_of(SqlType::Text)),
            ),
            _ => (value, array),
        };
        let operator = if negated { "<> ALL" } else { "= ANY" };
        let value = self.inside(value, Place::Operand);
        Some(Part::new(
            Kind::Quantified,
            format!("{value} {operator} ({})", array.text),
            SqlType::Bool,
        ))
    }

    fn function(&self, function: &Function) -> Option<Part> {
        let mut path = object_name(&function.name);
        let name = path.pop()?;
        let schema = path.pop().filter(|schema| schema != "pg_catalog");
        let returned = RETURNS.iter().find(|(known, _)| *known == name);
        let returned = returned.map(|(_, returned)| returned.clone());
        let plain = function.over.is_none() && function.filter.is_none();
        let list = match &function.args {
            FunctionArguments::List(list) if plain && list.clauses.is_empty() => list,
            // CURRENT_DATE and its like.
            FunctionArguments::None => {
                return Some(Part::new(
                    Kind::Simple,
                    name.to_uppercase(),
                    None::<SqlType>,
                ));
            }
            _ => return None,
        };
        let mut arguments = Vec::with_capacity(list.args.len());
        for argument in &list.args {
            let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = argument else {
                return None;
            };
            arguments.push(self.write(argument)?);
        }
        let first = arguments.first().and_then(|first| first.sql_type.clone());
        // What their strings are converted to.
        let (name, takes, returned) = match name.as_str() {
            "coalesce" | "greatest" | "least" | "nullif" => {
                let takes = first.as_ref().map(SqlType::without_typmod);
                (name.to_uppercase(), takes, first)
            }
            "current_time" | "current_timestamp" | "localtime" | "localtimestamp" | "row" => {
                (name.to_uppercase(), None, None)
            }
            _ => {
                let takes = returned.as_ref().map(|_| SqlType::Text);
                let path = schema.iter().chain([&name]).map(|part| quote_ident(part));
                (path.collect::<Vec<_>>().join("."), takes, returned)
            }
        };
        let arguments = arguments.into_iter().map(|argument| {
            let argument = match (&takes, &argument.sql_type) {
                (Some(takes), None) if argument.undecided => self.converted(argument, takes),
                (Some(SqlType::Text), Some(SqlType::Varchar(_))) => {
                    self.converted(argument, &SqlType::Text)
                }
                _ => argument.settled(),
            };
            self.inside(argument, Place::List)
        });
        let arguments: Vec<String> = arguments.collect();
        let text = format!("{name}({})", arguments.join(", "));
        Some(Part::new(Kind::Simple, text, returned))
    }
}

fn outside_parentheses(mut expression: &Expr) -> &Expr {
    while let Expr::Nested(inner) = expression {
        expression = inner;
    }
    expression
}

fn is_text(part: &Part) -> bool {
    part.undecided || part.sql_type.as_ref().is_some_and(SqlType::is_string)
}

/// The type that both sides of an operator are converted to; `None`: they stay as they are.
fn common_type(left: &Part, right: &Part) -> Option<SqlType> {
    let (a, b) = match (&left.sql_type, &right.sql_type) {
        (Some(a), Some(b)) => (a.without_typmod(), b.without_typmod()),
        (Some(known), None) if right.undecided => (known.without_typmod(), known.without_typmod()),
        (None, Some(known)) if left.undecided => (known.without_typmod(), known.without_typmod()),
        _ => return None,
    };
    let float = |t: &SqlType| matches!(t, SqlType::Float4 | SqlType::Float8);
    match (&a, &b) {
        (SqlType::Char(_), SqlType::Char(_)) => Some(a),
        _ if a.is_string() && b.is_string() => Some(SqlType::Text),
        _ if a == b => Some(a),
        // There are operators for these pairs.
        _ if a.is_integer() && b.is_integer() || float(&a) && float(&b) => None,
        _ if a.is_numeric() && b.is_numeric() => Some(match float(&a) || float(&b) {
            true => SqlType::Float8,
            false => SqlType::Numeric(None),
        }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_world::World;
    use std::sync::Arc;

    fn table() -> Arc<Table> {
        let mut world = World::new();
        let columns = [
            ("i", SqlType::Int4),
            ("s", SqlType::Int2),
            ("l", SqlType::Int8),
            ("n", SqlType::Numeric(Some((10, 2)))),
            ("f", SqlType::Float8),
            ("r", SqlType::Float4),
            ("t", SqlType::Text),
            ("v", SqlType::Varchar(Some(10))),
            ("c", SqlType::Char(3)),
            ("d", SqlType::Date),
            ("tz", SqlType::TimestampTz(None)),
            ("b", SqlType::Bool),
            ("j", SqlType::Jsonb),
            ("iv", SqlType::Interval(None)),
        ];
        world.table("t", &columns, 0);
        world.table_named("t")
    }

    /// All of these are PostgreSQL 15's answers.
    #[tokio::test]
    async fn expressions_look_as_in_postgresql() {
        let table = table();
        for (written, expected) in [
            ("i > 0", "(i > 0)"),
            (
                "s > 0 and l > 0 or n > 0",
                "(((s > 0) AND (l > 0)) OR (n > (0)::numeric))",
            ),
            ("n > 0.5", "(n > 0.5)"),
            ("f > 0", "(f > (0)::double precision)"),
            ("f > 0.5", "(f > (0.5)::double precision)"),
            ("r > 1", "(r > (1)::double precision)"),
            ("t = 'x'", "(t = 'x'::text)"),
            ("v = 'x'", "((v)::text = 'x'::text)"),
            ("c = 'x'", "(c = 'x'::bpchar)"),
            ("t in ('a','b')", "(t = ANY (ARRAY['a'::text, 'b'::text]))"),
            (
                "v in ('a','b')",
                "((v)::text = ANY ((ARRAY['a'::character varying, 'b'::character varying])::text[]))",
            ),
            ("i not in (1,2)", "(i <> ALL (ARRAY[1, 2]))"),
            ("l in (1,2)", "(l = ANY (ARRAY[(1)::bigint, (2)::bigint]))"),
            ("t like 'a%'", "(t ~~ 'a%'::text)"),
            ("v ilike 'a%'", "((v)::text ~~* 'a%'::text)"),
            ("i between 1 and 5", "((i >= 1) AND (i <= 5))"),
            ("i not between 1 and 5", "((i < 1) OR (i > 5))"),
            ("not b", "(NOT b)"),
            ("b", "b"),
            ("t is null or t <> ''", "((t IS NULL) OR (t <> ''::text))"),
            ("length(v) > 3", "(length((v)::text) > 3)"),
            ("lower(v) = v", "(lower((v)::text) = (v)::text)"),
            ("d > '2020-01-01'", "(d > '2020-01-01'::date)"),
            (
                "tz > now() - interval '1 day'",
                "(tz > (now() - '1 day'::interval))",
            ),
            ("i + 1 > l * 2", "((i + 1) > (l * 2))"),
            ("i + n > 0", "(((i)::numeric + n) > (0)::numeric)"),
            ("-i < 5", "((- i) < 5)"),
            ("- - i < 5", "((- (- i)) < 5)"),
            ("- @ - i < ~ i", "((- (@ (- i))) < (~ i))"),
            ("+ i = |/ f", "(((+ i))::double precision = (|/ f))"),
            ("i > -5", "(i > '-5'::integer)"),
            ("coalesce(i, 0) > 0", "(COALESCE(i, 0) > 0)"),
            ("(j ->> 'a') is not null", "((j ->> 'a'::text) IS NOT NULL)"),
            ("i::text = t", "((i)::text = t)"),
            ("(i + 1)::text = t", "(((i + 1))::text = t)"),
            ("l > 5000000000", "(l > '5000000000'::bigint)"),
            ("iv > '1 hour'", "(iv > '01:00:00'::interval)"),
            ("v || 'x' <> t", "(((v)::text || 'x'::text) <> t)"),
            ("i % 2 = 0", "((i % 2) = 0)"),
            ("j @> '{\"a\":1}'", "(j @> '{\"a\": 1}'::jsonb)"),
            ("i is distinct from l", "(i IS DISTINCT FROM l)"),
            (
                "t is not distinct from v",
                "(NOT (t IS DISTINCT FROM (v)::text))",
            ),
            (
                "extract(year from d) > 2000",
                "(EXTRACT(year FROM d) > (2000)::numeric)",
            ),
            (
                "tz at time zone 'UTC' > d",
                "((tz AT TIME ZONE 'UTC'::text) > d)",
            ),
            (
                "coalesce(t, '') <> ''",
                "(COALESCE(t, ''::text) <> ''::text)",
            ),
            ("t ~ '^a'", "(t ~ '^a'::text)"),
            (
                "i > 0 and s > 0 and l > 0",
                "((i > 0) AND (s > 0) AND (l > 0))",
            ),
            (
                "i > 0 and (s > 0 and l > 0)",
                "((i > 0) AND ((s > 0) AND (l > 0)))",
            ),
            (
                "v::varchar(3) = v",
                "(((v)::character varying(3))::text = (v)::text)",
            ),
        ] {
            let text = shown(written, Some(&table));
            assert_eq!(text, expected, "{written}");
            // A dump brings it back in this form.
            assert_eq!(shown(&text, Some(&table)), expected);
        }
    }

    #[tokio::test]
    async fn people_see_fewer_parentheses() {
        let table = table();
        for (written, expected) in [
            ("n > 0", "n > 0::numeric"),
            (
                "s > 0 and l > 0 or t is null",
                "s > 0 AND l > 0 OR t IS NULL",
            ),
            ("(s > 0 or l > 0) and b", "(s > 0 OR l > 0) AND b"),
            ("i + 1 > l * 2", "(i + 1) > (l * 2)"),
            ("(i + 1) * 2 - 3", "(i + 1) * 2 - 3"),
            ("i - (s - 1)", "i - (s - 1)"),
            ("i + s * 2", "i + s * 2"),
            ("not (b and i > 1)", "NOT (b AND i > 1)"),
            ("t in ('a','b')", "t = ANY (ARRAY['a'::text, 'b'::text])"),
            (
                "v in ('a','b')",
                "v::text = ANY (ARRAY['a'::character varying, 'b'::character varying]::text[])",
            ),
            (
                "b or t in ('a','b')",
                "b OR (t = ANY (ARRAY['a'::text, 'b'::text]))",
            ),
            ("lower(v)", "lower(v::text)"),
            ("(i + 1)::text = t", "((i + 1)::text) = t"),
            ("not (i > 1)", "NOT i > 1"),
        ] {
            assert_eq!(shown_as(written, Some(&table), true), expected, "{written}");
            let plain = shown(written, Some(&table));
            assert_eq!(shown_as(&plain, Some(&table), true), expected, "{written}");
        }
    }
}
