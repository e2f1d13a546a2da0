//! The types that operators and functions take and return, by the planner's rules. `None` wherever that is not certain.

use super::Part;
use crate::functions::extensions::AVAILABLE;
use crate::functions::{ArgType, Registry, ReturnType, operator_function};
use crate::query::coerce::common_type;
use crate::query::overload::choose;
use crate::query::type_names::kept_id;
use types::SqlType;
use types::packed::citext::CITEXT;

#[derive(Default)]
pub(super) struct Signature {
    /// What the arguments are converted to. Those without a type here stay as they are.
    takes: Vec<Option<SqlType>>,
    pub returns: Option<SqlType>,
}

impl Signature {
    pub fn takes(&self, at: usize) -> Option<&SqlType> {
        self.takes.get(at)?.as_ref()
    }

    /// Of a call without a schema.
    pub fn of_function(name: &str, arguments: &[Part]) -> Signature {
        let given: Option<Vec<_>> = arguments.iter().map(Part::given).collect();
        given
            .and_then(|given| Self::chosen(name, &given, false))
            .unwrap_or_else(|| {
                let mut all = Registry::built_in()
                    .overloads(name)
                    .iter()
                    .map(|it| &it.returns);
                match all.next() {
                    Some(first @ ReturnType::Exact(own)) if all.all(|it| it == first) => {
                        Self::returning(own.clone())
                    }
                    _ => Signature::default(),
                }
            })
    }

    /// `written`: a symbol, or `OPERATOR(schema.symbol)`.
    pub fn of_operator(left: Option<SqlType>, written: &str, right: Option<SqlType>) -> Signature {
        // Members of JSON are named by text.
        let names_member = matches!(written, "->" | "->>" | "?") && right == Some(SqlType::Unknown);
        let (Some(left), Some(right)) = (left, right) else {
            return Signature {
                takes: vec![None, names_member.then_some(SqlType::Text)],
                returns: None,
            };
        };
        let both = [left, right];
        let symbol = match written.strip_suffix(')').and_then(|it| it.rsplit_once('.')) {
            // A user has made it.
            Some((name, _)) if kept_id(name.trim_end_matches('"')).is_some() => {
                return Signature::default();
            }
            Some((_, symbol)) if both.iter().any(is_of_extension) => symbol,
            Some((_, symbol)) => return Self::of_extension(symbol, &both),
            None => written,
        };
        let are_strings = both.iter().all(SqlType::is_string);
        let test = |takes| Signature {
            takes,
            returns: Some(SqlType::Bool),
        };
        match symbol {
            "=" | "<>" | "<" | ">" | "<=" | ">=" => test(vec![compared_as(&both); 2]),
            "~~" | "!~~" | "~~*" | "!~~*" | "~" | "!~" | "~*" | "!~*" if are_strings => {
                // The blanks at the end of a `char(n)` count here.
                let has_own = matches!(both[0], SqlType::Char(_) | SqlType::Name);
                test(vec![
                    (!has_own).then_some(SqlType::Text),
                    Some(SqlType::Text),
                ])
            }
            "~~" | "!~~" | "~~*" | "!~~*" | "~" | "!~" | "~*" | "!~*" if CITEXT.is(&both[0]) => {
                test(vec![None, compared_as(&both)])
            }
            "@>" | "<@" | "&&"
                if both.contains(&SqlType::Unknown) && both.iter().any(is_of_extension) =>
            {
                test(vec![compared_as(&both); 2])
            }
            "||" if both.iter().any(|it| matches!(it, SqlType::Packed(_))) => {
                Self::of_extension(symbol, &both)
            }
            "||" if both.iter().any(SqlType::is_string) && !both.iter().any(has_concatenation) => {
                Signature {
                    takes: both
                        .map(|it| it.is_string().then_some(SqlType::Text))
                        .into(),
                    returns: Some(SqlType::Text),
                }
            }
            _ => {
                let mut found = Self::chosen(&operator_function(symbol), &both, true)
                    .unwrap_or_else(|| Self::of_extension(symbol, &both));
                // PostgreSQL has these for each pair of integers.
                if matches!(symbol, "+" | "-" | "*" | "/") && both.iter().all(SqlType::is_integer) {
                    found.takes.clear();
                }
                found
            }
        }
    }

    /// Of an extension's operator that takes the operands as they are.
    fn of_extension(symbol: &str, given: &[SqlType; 2]) -> Signature {
        let name = operator_function(symbol);
        let all = AVAILABLE
            .iter()
            .flat_map(|it| it.functions().overloads(&name));
        let all = Vec::from_iter(all.cloned());
        let Ok(Some(chosen)) = choose(&all, given, true) else {
            return Signature::default();
        };
        let mut pairs = given.iter().zip(&chosen.arguments);
        if !pairs.all(|(own, taken)| *own == SqlType::Unknown || own.same_base(taken)) {
            return Signature::default();
        }
        Signature {
            takes: Vec::from_iter(chosen.arguments.iter().map(|it| Some(it.without_typmod()))),
            returns: Some(chosen.returns.without_typmod()),
        }
    }

    fn returning(sql_type: SqlType) -> Signature {
        Signature {
            takes: Vec::new(),
            returns: Some(sql_type),
        }
    }

    fn chosen(name: &str, given: &[SqlType], is_operator: bool) -> Option<Signature> {
        // An extension has overloads of its own.
        if given.iter().any(is_of_extension) {
            return None;
        }
        let chosen = choose(Registry::built_in().overloads(name), given, is_operator).ok()??;
        let declared = &chosen.function.arguments;
        let takes = chosen.arguments.iter().enumerate().map(|(at, taken)| {
            let stays = declared.get(at).or(declared.last()) == Some(&ArgType::Any)
                || taken.is_oid()
                // Some functions have an overload for it in PostgreSQL that they lack here.
                || matches!(given[at], SqlType::Char(_)) && !matches!(name, "lower" | "upper");
            (!stays).then(|| taken.without_typmod())
        });
        Some(Signature {
            takes: takes.collect(),
            returns: Some(chosen.returns.without_typmod()),
        })
    }
}

/// The one type of the branches of CASE, COALESCE, ARRAY and their like.
pub(super) fn shared_type<'a>(parts: impl IntoIterator<Item = &'a Part>) -> Option<SqlType> {
    let given = Vec::from_iter(parts.into_iter().map(Part::given));
    // A preferred type gives way to none that follows, known or not.
    if *given.first()? == Some(SqlType::Text) {
        return Some(SqlType::Text);
    }
    let given: Vec<_> = given.into_iter().collect::<Option<_>>()?;
    Some(common_type(&given, "").ok()?.without_typmod())
}

fn is_of_extension(sql_type: &SqlType) -> bool {
    matches!(sql_type, SqlType::Packed(own) if own.kind().extension.is_some())
}

fn has_concatenation(sql_type: &SqlType) -> bool {
    sql_type.is_array() || matches!(sql_type, SqlType::Jsonb | SqlType::Bytea)
}

/// The type that both sides of a comparison are converted to.
fn compared_as([left, right]: &[SqlType; 2]) -> Option<SqlType> {
    use SqlType::{Char, Text, Unknown, Varchar};
    match (left, right) {
        (Unknown | Varchar(_) | Text, Unknown | Varchar(_) | Text)
        | (Char(_), Text)
        | (Text, Char(_)) => Some(Text),
        (Char(_), Varchar(_)) | (Varchar(_), Char(_)) => Some(SqlType::BPCHAR),
        (Unknown, known) | (known, Unknown) => Some(known.clone()),
        // There are operators for these pairs.
        _ if left.is_integer() && right.is_integer() || left.is_float() && right.is_float() => None,
        _ if left.is_numeric() && right.is_numeric() => {
            Some(match left.is_float() || right.is_float() {
                true => SqlType::Float8,
                false => SqlType::Numeric(None),
            })
        }
        _ => None,
    }
}
