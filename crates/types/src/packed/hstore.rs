//! `hstore`, of the extension of that name: texts by their keys, written as `a=>1, "b c"=>NULL`.

use super::{Cast, Kind, Reader, Value};
use crate::CastContext::Explicit;
use crate::Jsonb;
use crate::{Datum, Error, FormatContext, Result, SqlState, SqlType};
use std::collections::BTreeMap;

pub static HSTORE: Kind = Kind {
    extension: Some("hstore"),
    casts,
    ..Kind::of::<Hstore>("hstore", 16002, 16003, 'U')
};

#[derive(Default)]
pub struct Hstore(pub BTreeMap<String, Option<String>>);

impl Hstore {
    /// In PostgreSQL's order: shorter keys first.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        let mut pairs: Vec<_> = self.0.iter().collect();
        pairs.sort_by_key(|(key, _)| key.len());
        pairs
            .into_iter()
            .map(|(key, value)| (key.as_str(), value.as_deref()))
    }

    /// Of two pairs with one key, the first stays. 22004 for a NULL key.
    pub fn add(&mut self, key: Option<&str>, value: Option<&str>) -> Result<()> {
        let key = key.ok_or_else(|| {
            Error::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "null value not allowed for hstore key",
            )
        })?;
        self.0.entry(key.into()).or_insert(value.map(String::from));
        Ok(())
    }

    /// From an array of keys and values in turn.
    pub fn from_array(array: &Datum) -> Result<Hstore> {
        let mut all = Hstore::default();
        let Datum::Array(array) = array else {
            return Ok(all);
        };
        let refusal = match &array.dims[..] {
            [_, columns] if columns.len != 2 => Some("array must have two columns"),
            [_, _, _, ..] => Some("wrong number of array subscripts"),
            _ => None,
        };
        if let Some(message) = refusal {
            return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
        }
        for pair in array.elements.chunks(2) {
            let [key, value] = pair else {
                return Err(Error::new(
                    SqlState::ARRAY_SUBSCRIPT_ERROR,
                    "array must have even number of elements",
                ));
            };
            all.add(key.as_str(), value.as_str())?;
        }
        Ok(all)
    }

    pub fn to_jsonb(&self) -> Jsonb {
        Jsonb::object(
            self.pairs()
                .map(|(key, value)| (key.into(), value.map_or(Jsonb::Null, Jsonb::string)))
                .collect(),
        )
    }
}

impl Value for Hstore {
    fn kind(&self) -> &'static Kind {
        &HSTORE
    }

    fn parse(text: &str, _: &'static Kind, _: &FormatContext) -> Result<Self> {
        let mut rest = text.trim_start();
        read(&mut rest).ok_or_else(|| match rest.chars().next() {
            Some(near) => {
                let at = text.len() - rest.len();
                Error::syntax(format!(
                    "syntax error in hstore, near \"{near}\" at position {at}"
                ))
            }
            None => Error::syntax("syntax error in hstore: unexpected end of string"),
        })
    }

    fn show(&self, _: &FormatContext) -> String {
        let quoted =
            |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        let pairs = self.pairs().map(|(key, value)| {
            format!("{}=>{}", quoted(key), value.map_or("NULL".into(), quoted))
        });
        pairs.collect::<Vec<_>>().join(", ")
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        let mut all = Hstore::default();
        for _ in 0..bytes.i32()? {
            let mut text = || {
                usize::try_from(bytes.i32()?)
                    .ok()
                    .map(|len| bytes.text(len))
                    .transpose()
            };
            all.add(text()?, text()?)?;
        }
        Ok(all)
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = (self.0.len() as i32).to_be_bytes().to_vec();
        for text in self.pairs().flat_map(|(key, value)| [Some(key), value]) {
            out.extend(text.map_or(-1, |text| text.len() as i32).to_be_bytes());
            out.extend(text.unwrap_or_default().bytes());
        }
        out
    }
}

fn read(rest: &mut &str) -> Option<Hstore> {
    let mut all = Hstore::default();
    while !rest.is_empty() {
        let key = take_word(rest, '=')?;
        *rest = rest.strip_prefix("=>")?.trim_start();
        let quoted = rest.starts_with('"');
        let value =
            Some(take_word(rest, ',')?).filter(|word| quoted || !word.eq_ignore_ascii_case("null"));
        all.0.entry(key).or_insert(value);
        if !rest.is_empty() {
            *rest = rest.strip_prefix(',')?.trim_start();
        }
    }
    Some(all)
}

/// Takes a key or a value, and the blanks after it.
fn take_word(rest: &mut &str, end: char) -> Option<String> {
    let quoted = rest.starts_with('"');
    let (mut word, mut characters) = (String::new(), rest[usize::from(quoted)..].chars());
    while quoted
        || characters
            .as_str()
            .starts_with(|c: char| c != end && !c.is_ascii_whitespace())
    {
        match characters.next()? {
            '\\' => word.push(characters.next()?),
            '"' if quoted => break,
            other => word.push(other),
        }
    }
    *rest = characters.as_str().trim_start();
    (quoted || !word.is_empty()).then_some(word)
}

fn casts(from: &SqlType, to: &SqlType) -> Option<Cast> {
    Some(match (from, to) {
        (_, SqlType::Jsonb) => (Explicit, |value, _, _| {
            Ok(Datum::Jsonb(Hstore::unpack(value)?.to_jsonb()))
        }),
        (_, SqlType::Json) => (Explicit, |value, _, _| {
            Ok(Datum::Json(
                Hstore::unpack(value)?.to_jsonb().to_string().into(),
            ))
        }),
        (SqlType::Array(element), _) if element.is_string() => {
            (
                Explicit,
                |value, _, _| Ok(Hstore::from_array(value)?.pack()),
            )
        }
        _ => return None,
    })
}
