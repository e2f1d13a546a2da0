//! Compiled expressions as text for people: close to SQL, but not meant to be read back.

use crate::catalog::descriptor::Table;
use crate::ddl::quote_ident;
use crate::direct::Scalar;
use crate::direct::scalar::{LikeKind, Truth, is_large};
use crate::functions::ScalarFunction;
use crate::functions::comparison::Comparison;
use crate::functions::operators::type_of_datum;
use std::sync::Arc;
use types::{Datum, SqlType};

/// A longer text is cut. Computed columns stand for their expressions, so without a bound texts could double at each step.
const MAX_TEXT_BYTES: usize = 1000;

/// What the places of a row are called.
#[derive(Default)]
pub struct Names {
    places: Vec<Option<String>>,
    /// Each with its first place and its name. Few of their columns are shown.
    tables: Vec<(usize, String, Arc<Table>)>,
    /// Their values, if those are known.
    parameters: Vec<String>,
}

impl Names {
    /// Of a row that has no parameters in it.
    pub fn of_columns(names: impl Iterator<Item = String>, parameters: &[Datum]) -> Names {
        Names {
            places: names.map(Some).collect(),
            parameters: parameters.iter().map(literal).collect(),
            tables: Vec::new(),
        }
    }

    /// They are those of the next step's rows from now on.
    pub fn replace(&mut self, names: Vec<String>) {
        self.places = names.into_iter().map(Some).collect();
    }

    /// Of a row that begins with so many parameters. A generic plan has no `values`.
    pub fn of_parameters(count: usize, values: &[Datum]) -> Names {
        let mut names = Names {
            parameters: values.iter().take(count).map(literal).collect(),
            ..Names::default()
        };
        for number in 0..count {
            names.set(number, names.parameter(number));
        }
        names
    }

    pub fn set(&mut self, place: usize, name: String) {
        if self.places.len() <= place {
            self.places.resize(place + 1, None);
        }
        self.places[place] = Some(cut(name));
    }

    /// From `first` on, the places are those of a table's columns and its `ctid`.
    pub fn set_table(&mut self, first: usize, name: &str, table: &Arc<Table>) {
        self.tables
            .push((first, quote_ident(name), Arc::clone(table)));
    }

    pub fn get(&self, place: usize) -> String {
        let of_table = |(first, name, table): &(usize, String, Arc<Table>)| {
            let mut columns = table.columns.iter().map(|it| &*it.name).chain(["ctid"]);
            let column = quote_ident(columns.nth(place.checked_sub(*first)?)?);
            Some([name.as_str(), ".", &column].concat())
        };
        let known = self.places.get(place).cloned().flatten();
        let known = known.or_else(|| self.tables.iter().rev().find_map(of_table));
        known.unwrap_or_else(|| "?column?".into())
    }

    fn parameter(&self, number: usize) -> String {
        let value = self.parameters.get(number).cloned();
        value.unwrap_or_else(|| format!("${}", number + 1))
    }

    pub fn text(&self, scalar: &Scalar) -> String {
        let text = |part: &Scalar| self.text(part);
        let not = |negated: &bool| if *negated { "NOT " } else { "" };
        cut(match scalar {
            Scalar::Column(place) => self.get(*place),
            Scalar::Constant(value) => literal(value),
            Scalar::Parameter(number) => self.parameter(*number),
            Scalar::Field(number, field) => format!("${}.f{}", number + 1, field + 1),
            Scalar::Compare {
                comparison,
                left,
                right,
                ..
            } => {
                format!("({} {} {})", text(left), symbol(*comparison), text(right))
            }
            Scalar::Distinct {
                distinct,
                left,
                right,
                ..
            } => {
                let (left, right) = (text(left), text(right));
                format!("({left} IS {}DISTINCT FROM {right})", not(&!distinct))
            }
            Scalar::And(terms) => format!("({})", self.list(terms, " AND ")),
            Scalar::Or(terms) => format!("({})", self.list(terms, " OR ")),
            Scalar::Not(operand) => format!("(NOT {})", text(operand)),
            Scalar::Is {
                truth,
                negated,
                operand,
            } => {
                let truth = match truth {
                    Truth::Null => "NULL",
                    Truth::True => "TRUE",
                    Truth::False => "FALSE",
                };
                format!("({} IS {}{truth})", text(operand), not(negated))
            }
            Scalar::InList {
                negated,
                operand,
                list,
                ..
            } => {
                let list = self.list(list, ", ");
                format!("({} {}IN ({list}))", text(operand), not(negated))
            }
            // Only executions have one.
            Scalar::Member(_) => "…".into(),
            Scalar::Between {
                negated,
                operand,
                low,
                high,
                ..
            } => {
                let (operand, low, high) = (text(operand), text(low), text(high));
                format!("({operand} {}BETWEEN {low} AND {high})", not(negated))
            }
            Scalar::Like {
                kind,
                negated,
                text: operand,
                pattern,
                ..
            } => {
                let like = match kind {
                    LikeKind::Sensitive => "LIKE",
                    LikeKind::Insensitive => "ILIKE",
                };
                let (operand, pattern) = (text(operand), text(pattern));
                format!("({operand} {}{like} {pattern})", not(negated))
            }
            Scalar::Case {
                operand,
                branches,
                otherwise,
                ..
            } => {
                let mut words = Vec::from_iter(operand.as_deref().map(text));
                for (when, then) in branches {
                    words.push(format!("WHEN {} THEN {}", text(when), text(then)));
                }
                words.extend(otherwise.iter().map(|it| format!("ELSE {}", text(it))));
                format!("CASE {} END", words.join(" "))
            }
            Scalar::Coalesce(values) => format!("COALESCE({})", self.list(values, ", ")),
            Scalar::NullIf(left, right) => format!("NULLIF({}, {})", text(left), text(right)),
            Scalar::Cast { operand, cast } => {
                // PostgreSQL has operators for these pairs, and here they keep no index from being used.
                let both = |test: fn(&SqlType) -> bool| test(&cast.from) && test(&cast.to);
                match !cast.explicit
                    && (cast.text_order().is_some()
                        || both(SqlType::is_integer)
                        || both(|it| it.uncollated().is_string()))
                {
                    true => text(operand),
                    false => format!("({})::{}", text(operand), cast.to),
                }
            }
            Scalar::Call {
                function,
                arguments,
                ..
            } => self.call(function, arguments),
            Scalar::Physical(physical) => physical.to_string(),
        })
    }

    fn call(&self, function: &ScalarFunction, arguments: &[Scalar]) -> String {
        let text = |part: &Scalar| self.text(part);
        let operator = function.name.strip_prefix("op ");
        let symbol = operator.filter(|it| !it.starts_with(char::is_alphabetic));
        match (symbol, arguments) {
            (Some("[]"), [array, subscripts @ ..]) => {
                format!("{}[{}]", text(array), self.list(subscripts, "]["))
            }
            (Some(symbol), [operand]) => {
                format!("({} {})", symbol.trim_end_matches('u'), text(operand))
            }
            // `= any` and the like.
            (Some(symbol), [left, array]) if symbol.contains(' ') => {
                format!(
                    "({} {} ({}))",
                    text(left),
                    symbol.to_uppercase(),
                    text(array)
                )
            }
            (Some(symbol), [left, right]) => format!("({} {symbol} {})", text(left), text(right)),
            _ => {
                let name = match &function.callee {
                    Some(callee) => quote_ident(&callee.routine.name),
                    None => operator.unwrap_or(function.name).replace(' ', "_"),
                };
                format!("{name}({})", self.list(arguments, ", "))
            }
        }
    }

    fn list(&self, items: &[Scalar], between: &str) -> String {
        let texts = items.iter().take(MAX_TEXT_BYTES).map(|it| self.text(it));
        Vec::from_iter(texts).join(between)
    }
}

pub fn symbol(comparison: Comparison) -> &'static str {
    match comparison {
        Comparison::Eq => "=",
        Comparison::NotEq => "<>",
        Comparison::Lt => "<",
        Comparison::LtEq => "<=",
        Comparison::Gt => ">",
        Comparison::GtEq => ">=",
    }
}

/// With what is not the default of ORDER BY.
pub fn sort_key(value: String, ascending: bool, nulls_first: bool) -> String {
    value
        + match (ascending, nulls_first) {
            (true, false) => "",
            (true, true) => " NULLS FIRST",
            (false, true) => " DESC",
            (false, false) => " DESC NULLS LAST",
        }
}

fn literal(value: &Datum) -> String {
    let sql_type = type_of_datum(value);
    let text = || value.to_text(&sql_type, &Default::default());
    match value {
        Datum::Null => "NULL".into(),
        Datum::Bool(truth) => truth.to_string(),
        Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_) | Datum::Numeric(_) => text(),
        _ if is_large(value) => format!("'…'::{sql_type}"),
        _ => format!("'{}'::{sql_type}", text().replace('\'', "''")),
    }
}

fn cut(mut text: String) -> String {
    if text.len() > MAX_TEXT_BYTES {
        text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
        text.push('…');
    }
    text
}
