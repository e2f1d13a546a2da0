//! The operators of `json` and `jsonb`. What is taken out of `json` stays as the client wrote it.

use super::Registry;
use super::arithmetic::{add, wrong_arguments};
use std::sync::Arc;
use types::{Datum, Jsonb, Result, SqlType, json};

/// The elements of a `text[]`; a path with a NULL in it leads nowhere.
fn texts(datum: &Datum) -> Option<Vec<Arc<str>>> {
    let Datum::Array(array) = datum else {
        return None;
    };
    let text = |element: &Datum| match element {
        Datum::Text(text) => Some(text.clone()),
        _ => None,
    };
    array.elements.iter().map(text).collect()
}

/// The texts in an array, NULLs left out.
fn some_texts(datum: &Datum) -> Vec<Arc<str>> {
    let Datum::Array(array) = datum else {
        return Vec::new();
    };
    let text = |element: &Datum| match element {
        Datum::Text(text) => Some(text.clone()),
        _ => None,
    };
    array.elements.iter().filter_map(text).collect()
}

/// A part of a document: of `json` as it is written.
enum Part<'v> {
    Json(&'v str),
    Jsonb(&'v Jsonb),
}

impl<'v> Part<'v> {
    fn of(document: &'v Datum) -> Result<Part<'v>> {
        match document {
            Datum::Json(text) => Ok(Part::Json(text.trim())),
            Datum::Jsonb(value) => Ok(Part::Jsonb(value)),
            _ => Err(wrong_arguments("json operator")),
        }
    }

    /// The last member of this name.
    fn member(self, key: &str) -> Result<Option<Part<'v>>> {
        Ok(match self {
            Part::Json(text) => {
                let members = json::written_members(text)?.unwrap_or_default();
                let member = members.into_iter().rev().find(|(name, _)| name == key);
                member.map(|(_, value)| Part::Json(value))
            }
            Part::Jsonb(value) => value.get(key).map(Part::Jsonb),
        })
    }

    /// An element; negative numbers count from the end.
    fn element(self, index: i64) -> Result<Option<Part<'v>>> {
        Ok(match self {
            Part::Json(text) => {
                let elements = json::written_elements(text)?.unwrap_or_default();
                let index = match index {
                    0.. => usize::try_from(index).ok(),
                    _ => elements.len().checked_sub(index.unsigned_abs() as usize),
                };
                let element = index.and_then(|index| elements.get(index).copied());
                element.map(Part::Json)
            }
            Part::Jsonb(value) => value.get_index(index).map(Part::Jsonb),
        })
    }

    fn path<S: AsRef<str>>(self, path: &[S]) -> Result<Option<Part<'v>>> {
        if let Part::Jsonb(value) = self {
            return Ok(value.get_path(path).map(Part::Jsonb));
        }
        let mut part = self;
        for step in path {
            let step = step.as_ref();
            let is_array = matches!(part, Part::Json(text) if text.starts_with('['));
            let next = match (is_array, step.parse::<i64>()) {
                (true, Ok(index)) => part.element(index)?,
                (true, Err(_)) => None,
                (false, _) => part.member(step)?,
            };
            match next {
                Some(next) => part = next,
                None => return Ok(None),
            }
        }
        Ok(Some(part))
    }

    fn datum(self) -> Datum {
        match self {
            Part::Json(text) => Datum::Json(text.into()),
            Part::Jsonb(value) => Datum::Jsonb(value.clone()),
        }
    }

    fn text(self) -> Result<Datum> {
        let text = match self {
            Part::Json(text) => json::written_text(text)?,
            Part::Jsonb(value) => value.as_text(),
        };
        Ok(text.map_or(Datum::Null, |text| Datum::Text(text.into())))
    }
}

fn step<'v>(args: &'v [Datum]) -> Result<Option<Part<'v>>> {
    match args {
        [of, Datum::Text(key)] => Part::of(of)?.member(key),
        // As in PostgreSQL, which stores a scalar as an array of one.
        [Datum::Jsonb(scalar), Datum::Int4(0 | -1)]
            if !matches!(scalar, Jsonb::Array(_) | Jsonb::Object(_)) =>
        {
            Ok(Some(Part::Jsonb(scalar)))
        }
        [of, Datum::Int4(index)] => Part::of(of)?.element(i64::from(*index)),
        _ => Err(wrong_arguments("->")),
    }
}

fn arrow(args: &[Datum]) -> Result<Datum> {
    Ok(step(args)?.map_or(Datum::Null, Part::datum))
}

fn arrow_text(args: &[Datum]) -> Result<Datum> {
    step(args)?.map_or(Ok(Datum::Null), Part::text)
}

/// What lies at a path; of `json` as it is written.
pub(super) fn at_path<S: AsRef<str>>(document: &Datum, path: &[S]) -> Result<Datum> {
    let found = Part::of(document)?.path(path)?;
    Ok(found.map_or(Datum::Null, Part::datum))
}

/// The same as text.
pub(super) fn text_at_path<S: AsRef<str>>(document: &Datum, path: &[S]) -> Result<Datum> {
    let found = Part::of(document)?.path(path)?;
    found.map_or(Ok(Datum::Null), Part::text)
}

fn path(args: &[Datum]) -> Result<Datum> {
    match args {
        [of, path] => texts(path).map_or(Ok(Datum::Null), |path| at_path(of, &path)),
        _ => Err(wrong_arguments("#>")),
    }
}

fn path_text(args: &[Datum]) -> Result<Datum> {
    match args {
        [of, path] => texts(path).map_or(Ok(Datum::Null), |path| text_at_path(of, &path)),
        _ => Err(wrong_arguments("#>>")),
    }
}

fn two(args: &[Datum]) -> Result<(&Jsonb, &Jsonb)> {
    match args {
        [Datum::Jsonb(a), Datum::Jsonb(b)] => Ok((a, b)),
        _ => Err(wrong_arguments("jsonb operator")),
    }
}

fn with_second(args: &[Datum]) -> Result<(&Jsonb, &Datum)> {
    match args {
        [Datum::Jsonb(a), b] => Ok((a, b)),
        _ => Err(wrong_arguments("jsonb operator")),
    }
}

pub(super) fn register(registry: &mut Registry) {
    use SqlType::{Bool, Int4, Json, Jsonb as J, Text};
    let text_array = SqlType::array_of(Text);
    for kind in [Json, J] {
        for by in [Text, Int4] {
            let arguments = [kind.clone(), by];
            add(registry, "op ->", &arguments, kind.clone(), |_, args| {
                arrow(args)
            });
            add(registry, "op ->>", &arguments, Text, |_, args| {
                arrow_text(args)
            });
        }
        let arguments = [kind.clone(), text_array.clone()];
        add(registry, "op #>", &arguments, kind.clone(), |_, args| {
            path(args)
        });
        add(registry, "op #>>", &arguments, Text, |_, args| {
            path_text(args)
        });
    }
    add(registry, "op @>", &[J, J], Bool, |_, args| {
        let (a, b) = two(args)?;
        Ok(Datum::Bool(a.contains(b)))
    });
    add(registry, "op <@", &[J, J], Bool, |_, args| {
        let (a, b) = two(args)?;
        Ok(Datum::Bool(b.contains(a)))
    });
    add(registry, "op ||", &[J, J], J, |_, args| {
        let (a, b) = two(args)?;
        a.concat(b).map(Datum::Jsonb)
    });
    add(
        registry,
        "op ?",
        &[J, Text],
        Bool,
        |_, args| match with_second(args)? {
            (a, Datum::Text(key)) => Ok(Datum::Bool(a.exists(key))),
            _ => Err(wrong_arguments("op ?")),
        },
    );
    let with_keys = [J, text_array];
    add(registry, "op ?|", &with_keys, Bool, |_, args| {
        let (a, keys) = with_second(args)?;
        Ok(Datum::Bool(a.exists_any(&some_texts(keys))))
    });
    add(registry, "op ?&", &with_keys, Bool, |_, args| {
        let (a, keys) = with_second(args)?;
        Ok(Datum::Bool(a.exists_all(&some_texts(keys))))
    });
    add(
        registry,
        "op -",
        &[J, Text],
        J,
        |_, args| match with_second(args)? {
            (a, Datum::Text(key)) => a.delete_key(key).map(Datum::Jsonb),
            _ => Err(wrong_arguments("op -")),
        },
    );
    add(
        registry,
        "op -",
        &[J, Int4],
        J,
        |_, args| match with_second(args)? {
            (a, Datum::Int4(index)) => a.delete_index(i64::from(*index)).map(Datum::Jsonb),
            _ => Err(wrong_arguments("op -")),
        },
    );
    add(registry, "op -", &with_keys, J, |_, args| {
        let (a, keys) = with_second(args)?;
        a.delete_keys(&some_texts(keys)).map(Datum::Jsonb)
    });
    add(
        registry,
        "op #-",
        &with_keys,
        J,
        |_, args| match with_second(args)?.0 {
            Jsonb::Object(pairs) if pairs.is_empty() => Ok(args[0].clone()),
            Jsonb::Array(items) if items.is_empty() => Ok(args[0].clone()),
            _ => super::json::changed_at(args, |it, path| it.delete_path(path)),
        },
    );
}
