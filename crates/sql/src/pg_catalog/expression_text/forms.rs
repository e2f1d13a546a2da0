//! The text of each form of expression, and of calls.

use super::{Kind, Part, Place, Writer};
use crate::ddl::quote_ident;
use crate::functions::{ArgType, Registry};
use crate::query::names::{fold, is_bare_function, object_name};
use crate::query::overload::choose;
use crate::query::predicates::symmetric_bound;
use sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value};
use types::SqlType;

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

impl Writer<'_> {
    /// `None` for forms that are not known here.
    pub(super) fn write(&self, expression: &Expr) -> Option<Part> {
        let simple = |text: String, sql_type| Part::new(Kind::Simple, text, Some(sql_type));
        Some(match expression {
            Expr::Nested(inner) => self.write(inner)?,
            Expr::Identifier(name)
                if name.quote_style.is_none() && self.means_function(&fold(name)) =>
            {
                Part::new(Kind::Simple, name.value.to_uppercase(), None::<SqlType>)
            }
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
            Expr::QualifiedWildcard(row, _) if self.table.is_none() => {
                let parts = Vec::from_iter(object_name(row).iter().map(|it| quote_ident(it)));
                Part::new(Kind::Simple, parts.join(".") + ".*", None::<SqlType>)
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
                string if let Some(text) = crate::query::literals::string_value(string) => Part {
                    text: text.to_owned(),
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

    /// A column of that name comes first, as when the expression is analysed.
    fn means_function(&self, name: &str) -> bool {
        is_bare_function(name) && self.table.and_then(|it| it.column_position(name)).is_none()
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
            "to_tsvector" if schema.is_none() && arguments.len() == 2 => {
                if arguments[0].undecided {
                    let text = format!("{}::regconfig", super::quoted(&arguments[0].text));
                    arguments[0] = Part::new(Kind::Simple, text, None::<SqlType>);
                }
                (name.clone(), Some(SqlType::Text), None)
            }
            "current_time" | "current_timestamp" | "localtime" | "localtimestamp" | "row" => {
                (name.to_uppercase(), None, None)
            }
            _ => {
                if schema.is_none() {
                    decide_texts(&name, &mut arguments);
                }
                // Beside a `citext`, a text would mean another function.
                let is_citext = first
                    .as_ref()
                    .is_some_and(|it| types::packed::citext::CITEXT.is(it));
                let takes = returned
                    .as_ref()
                    .filter(|_| !is_citext)
                    .map(|_| SqlType::Text);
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

/// Gives string constants their type where a built-in function takes them as `text`. The other arguments must fit it as they are:
/// else the call may mean a user's function of that name.
fn decide_texts(name: &str, arguments: &mut [Part]) {
    let given = arguments.iter().map(|it| match it.undecided {
        true => Some(SqlType::Unknown),
        false => it.sql_type.clone(),
    });
    let Some(given) = given.collect::<Option<Vec<_>>>() else {
        return;
    };
    let Ok(Some(chosen)) = choose(Registry::built_in().overloads(name), &given, false) else {
        return;
    };
    let mut pairs = given.iter().zip(&chosen.arguments);
    if !pairs.all(|(own, taken)| *own == SqlType::Unknown || own.same_base(taken)) {
        return;
    }
    for (argument, taken) in arguments.iter_mut().zip(&chosen.function.arguments) {
        if argument.undecided && matches!(taken, ArgType::Exact(SqlType::Text)) {
            *argument = Part::constant(&argument.text, &SqlType::Text);
        }
    }
}
