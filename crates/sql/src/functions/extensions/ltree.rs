//! `ltree`: ancestors, descendants and parts of paths.

use crate::functions::define::*;
use crate::functions::typed::typed;
use types::Result;
use types::packed::ltree::Ltree;

pub(super) fn register(d: &mut Definitions<'_>) {
    operators(d);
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
        "index(ltree, ltree) int4",
        typed!(|a: Ltree, b: Ltree| a
            .0
            .windows(b.0.len().max(1))
            .position(|own| own == b.0)
            .map_or(-1, |at| at as i32)),
    );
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
