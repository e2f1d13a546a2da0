//! `ltree`: ancestors, descendants, patterns and parts of paths.

use crate::functions::define::*;
use crate::functions::typed::typed;
use types::packed::Value;
use types::packed::lquery::Lquery;
use types::packed::ltree::Ltree;
use types::{Datum, Error, Result, SqlState};

pub(super) fn register(d: &mut Definitions<'_>) {
    operators(d);
    patterns(d);
    arrays(d);
    d.strict("nlevel(ltree) int4", typed!(|a: Ltree| a.0.len() as i32));
    d.strict(
        "text2ltree(text) ltree",
        typed!(|text: &str| Ltree::read(text)?),
    );
    d.strict("ltree2text(ltree) text", typed!(|a: Ltree| a.0.join(".")));
    d.strict(
        "subltree(ltree, int4, int4) ltree",
        typed!(|a: Ltree, start: i32, end: i32| part(&a, start, end)?),
    );
    for signature in [
        "subpath(ltree, int4) ltree",
        "subpath(ltree, int4, int4) ltree",
    ] {
        d.strict(
            signature,
            typed!(|a: Ltree, start: i32, count: Option<i32>| subpath(&a, start, count)?),
        );
    }
    d.strict(
        "lca(ltree[]) ltree",
        typed!(|paths: &Datum| common_ancestor(&unpacked(paths)?)),
    );
    d.strict("lca(ltree, ltree, variadic ltree) ltree", |_, args| {
        let paths = args.iter().map(Ltree::unpack).collect::<Result<Vec<_>>>()?;
        Ok(common_ancestor(&paths).map_or(Datum::Null, |it| it.pack()))
    });
    for signature in ["index(ltree, ltree) int4", "index(ltree, ltree, int4) int4"] {
        d.strict(
            signature,
            typed!(|a: Ltree, b: Ltree, from: Option<i32>| index(&a, &b, from.unwrap_or(0))),
        );
    }
}

fn operators(d: &mut Definitions<'_>) {
    d.strict(
        "op @>(ltree, ltree) bool",
        typed!(|a: Ltree, b: Ltree| b.0.starts_with(&a.0)),
    );
    d.strict(
        "op <@(ltree, ltree) bool",
        typed!(|a: Ltree, b: Ltree| a.0.starts_with(&b.0)),
    );
    d.strict(
        "op ||(ltree, ltree) ltree",
        typed!(|a: Ltree, b: Ltree| Ltree([a.0, b.0].concat())),
    );
    d.strict(
        "op ||(ltree, text) ltree",
        typed!(|a: Ltree, b: &str| Ltree([a.0, Ltree::read(b)?.0].concat())),
    );
    d.strict(
        "op ||(text, ltree) ltree",
        typed!(|a: &str, b: Ltree| Ltree([Ltree::read(a)?.0, b.0].concat())),
    );
}

/// Whether an array has an ancestor or a descendant of a path, and the first that it has.
fn arrays(d: &mut Definitions<'_>) {
    d.strict(
        "op @>(ltree[], ltree) bool",
        typed!(|all: &Datum, path: Ltree| ancestor(all, &path)?.is_some()),
    );
    d.strict(
        "op <@(ltree, ltree[]) bool",
        typed!(|path: Ltree, all: &Datum| ancestor(all, &path)?.is_some()),
    );
    d.strict(
        "op <@(ltree[], ltree) bool",
        typed!(|all: &Datum, path: Ltree| descendant(all, &path)?.is_some()),
    );
    d.strict(
        "op @>(ltree, ltree[]) bool",
        typed!(|path: Ltree, all: &Datum| descendant(all, &path)?.is_some()),
    );
    d.strict(
        "op ?@>(ltree[], ltree) ltree",
        typed!(|all: &Datum, path: Ltree| ancestor(all, &path)?),
    );
    d.strict(
        "op ?<@(ltree[], ltree) ltree",
        typed!(|all: &Datum, path: Ltree| descendant(all, &path)?),
    );
    d.strict(
        "op ?~(ltree[], lquery) ltree",
        typed!(|all: &Datum, pattern: &Datum| first_match(all, pattern)?),
    );
}

fn ancestor(all: &Datum, of: &Ltree) -> Result<Option<Ltree>> {
    let all: Vec<Ltree> = unpacked(all)?;
    Ok(all.into_iter().find(|it| of.0.starts_with(&it.0)))
}

fn descendant(all: &Datum, of: &Ltree) -> Result<Option<Ltree>> {
    let all: Vec<Ltree> = unpacked(all)?;
    Ok(all.into_iter().find(|it| it.0.starts_with(&of.0)))
}

/// Where `wanted` begins in `path`, or -1. A negative `from` counts from the end.
fn index(path: &Ltree, wanted: &Ltree, from: i32) -> i32 {
    let skipped = match usize::try_from(from) {
        Ok(from) => from,
        Err(_) => path.0.len().saturating_sub(from.unsigned_abs() as usize),
    };
    let mut parts = (0..)
        .zip(path.0.windows(wanted.0.len().max(1)))
        .skip(skipped);
    parts
        .find(|(_, part)| *part == wanted.0)
        .map_or(-1, |(at, _)| at)
}

fn patterns(d: &mut Definitions<'_>) {
    for signature in [
        "op ~(ltree, lquery) bool",
        "op ~(ltree[], lquery) bool",
        "op ?(ltree, lquery[]) bool",
        "op ?(ltree[], lquery[]) bool",
    ] {
        d.strict(
            signature,
            typed!(|paths: &Datum, patterns: &Datum| first_match(paths, patterns)?.is_some()),
        );
    }
    for signature in [
        "op ~(lquery, ltree) bool",
        "op ~(lquery, ltree[]) bool",
        "op ?(lquery[], ltree) bool",
        "op ?(lquery[], ltree[]) bool",
    ] {
        d.strict(
            signature,
            typed!(|patterns: &Datum, paths: &Datum| first_match(paths, patterns)?.is_some()),
        );
    }
}

/// Either may be an array.
fn first_match(paths: &Datum, patterns: &Datum) -> Result<Option<Ltree>> {
    let paths: Vec<Ltree> = unpacked(paths)?;
    for pattern in unpacked::<Lquery>(patterns)? {
        for (done, path) in (1..).zip(&paths) {
            types::long_work::check(done)?;
            if pattern.matches(path)? {
                return Ok(Some(Ltree(path.0.clone())));
            }
        }
    }
    Ok(None)
}

fn unpacked<T: Value>(value: &Datum) -> Result<Vec<T>> {
    match value {
        Datum::Array(array) if array.elements.iter().any(Datum::is_null) => Err(Error::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "array must not contain nulls",
        )),
        Datum::Array(array) => array.elements.iter().map(T::unpack).collect(),
        one => Ok(vec![T::unpack(one)?]),
    }
}

/// The longest one. No path is its own ancestor, so an empty one has none.
fn common_ancestor(paths: &[Ltree]) -> Option<Ltree> {
    let mut common = paths.first()?.0.as_slice();
    for path in paths {
        let (_, parent) = path.0.split_last()?;
        let shared = common.iter().zip(parent).take_while(|(a, b)| a == b);
        common = &common[..shared.count()];
    }
    Some(Ltree(common.to_vec()))
}

/// Negative numbers count from the end.
fn subpath(a: &Ltree, start: i32, count: Option<i32>) -> Result<Ltree> {
    let len = a.0.len() as i32;
    let start = if start < 0 { len + start } else { start };
    let end = count.map_or(len, |count| {
        count.saturating_add(if count < 0 { len } else { start })
    });
    part(a, start, end)
}

fn part(a: &Ltree, start: i32, end: i32) -> Result<Ltree> {
    if start < 0 || start > end || start as usize >= a.0.len() {
        return Err(invalid("invalid positions"));
    }
    Ok(Ltree(
        a.0[start as usize..a.0.len().min(end as usize)].to_vec(),
    ))
}
