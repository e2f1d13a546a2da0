//! `intarray`: arrays of integers as lists and as sets. Its `&&`, `@>` and `<@` are the built-in ones.

use crate::functions::define::*;
use std::sync::Arc;
use types::packed::Value;
use types::packed::query_int::{QueryInt, Step};
use types::{Array, Datum, Error, Result, SqlState, SqlType};

pub(super) fn register(d: &mut Definitions<'_>) {
    d.strict("intset(int4) int4[]", |_, args| list(numbers(args, 0)?));
    for signature in ["icount(int4[]) int4", "op #u(int4[]) int4"] {
        d.strict(signature, |_, args| {
            Ok(Datum::Int4(array(args, 0)?.elements.len() as i32))
        });
    }
    for signature in ["sort(int4[]) int4[]", "sort_asc(int4[]) int4[]"] {
        d.strict(signature, |_, args| sorted(args, "asc"));
    }
    d.strict("sort_desc(int4[]) int4[]", |_, args| sorted(args, "desc"));
    d.strict("sort(int4[], text) int4[]", |_, args| {
        sorted(args, text(args, 1)?)
    });
    d.strict("uniq(int4[]) int4[]", |_, args| {
        let mut all = numbers(args, 0)?;
        all.dedup();
        list(all)
    });
    for signature in ["idx(int4[], int4) int4", "op #(int4[], int4) int4"] {
        d.strict(signature, |_, args| {
            let wanted = int4(args, 1)?;
            let at = numbers(args, 0)?.iter().position(|it| *it == wanted);
            Ok(Datum::Int4(at.map_or(0, |at| at as i32 + 1)))
        });
    }
    for signature in [
        "subarray(int4[], int4) int4[]",
        "subarray(int4[], int4, int4) int4[]",
    ] {
        d.strict(signature, |_, args| subarray(args));
    }
    for signature in ["op +(int4[], int4) int4[]", "op +(int4[], int4[]) int4[]"] {
        d.strict(signature, |_, args| {
            list([numbers(args, 0)?, numbers(args, 1)?].concat())
        });
    }
    for signature in ["op |(int4[], int4) int4[]", "op |(int4[], int4[]) int4[]"] {
        d.strict(signature, |_, args| {
            list(set([numbers(args, 0)?, numbers(args, 1)?].concat()))
        });
    }
    d.strict("op -(int4[], int4) int4[]", |_, args| {
        let unwanted = int4(args, 1)?;
        list(numbers(args, 0)?.into_iter().filter(|it| *it != unwanted))
    });
    d.strict("op -(int4[], int4[]) int4[]", |_, args| {
        filtered(args, false)
    });
    d.strict("op &(int4[], int4[]) int4[]", |_, args| {
        filtered(args, true)
    });
    d.strict("op @@(int4[], query_int) bool", |_, args| {
        satisfies(numbers(args, 0)?, &args[1])
    });
    d.strict("op ~~(query_int, int4[]) bool", |_, args| {
        satisfies(numbers(args, 1)?, &args[0])
    });
}

fn satisfies(numbers: Vec<i32>, query: &Datum) -> Result<Datum> {
    let numbers = set(numbers);
    let holds = QueryInt::unpack(query)?.fold(|step: Step<bool>| match step {
        Step::Has(number) => numbers.binary_search(&number).is_ok(),
        Step::Not(holds) => !holds,
        Step::And(one, other) => one && other,
        Step::Or(one, other) => one || other,
    });
    Ok(Datum::Bool(holds))
}

/// The elements of an argument; an integer is its own only one.
fn numbers(args: &[Datum], at: usize) -> Result<Vec<i32>> {
    if let Ok(one) = int4(args, at) {
        return Ok(vec![one]);
    }
    let number = |element: &Datum| match element {
        Datum::Int4(number) => Ok(*number),
        _ => Err(Error::new(
            SqlState(*b"22004"),
            "array must not contain nulls",
        )),
    };
    array(args, at)?.elements.iter().map(number).collect()
}

fn list(numbers: impl IntoIterator<Item = i32>) -> Result<Datum> {
    let elements = numbers.into_iter().map(Datum::Int4).collect();
    Ok(Datum::Array(Arc::new(Array::from_elements(
        SqlType::Int4,
        elements,
    ))))
}

fn set(mut numbers: Vec<i32>) -> Vec<i32> {
    numbers.sort_unstable();
    numbers.dedup();
    numbers
}

/// The set of the first argument's elements that are, or are not, in the second.
fn filtered(args: &[Datum], are_in: bool) -> Result<Datum> {
    let other = set(numbers(args, 1)?);
    list(
        set(numbers(args, 0)?)
            .into_iter()
            .filter(|it| other.binary_search(it).is_ok() == are_in),
    )
}

fn sorted(args: &[Datum], direction: &str) -> Result<Datum> {
    let mut all = numbers(args, 0)?;
    all.sort_unstable();
    match direction.to_ascii_lowercase().as_str() {
        "asc" => list(all),
        "desc" => list(all.into_iter().rev()),
        _ => Err(invalid("second parameter must be \"ASC\" or \"DESC\"")),
    }
}

/// A negative start counts from the end, and a negative length leaves as many out there.
fn subarray(args: &[Datum]) -> Result<Datum> {
    let all = numbers(args, 0)?;
    let count = all.len() as i64;
    let start = match i64::from(int4(args, 1)?) {
        start @ ..0 => count + start,
        start => (start - 1).max(0),
    };
    let end = match int4(args, 2).map_or(0, i64::from) {
        length @ ..=0 => count + length,
        length => start + length,
    };
    let (start, end) = (start.clamp(0, count) as usize, end.clamp(0, count) as usize);
    list(all[start..end.max(start)].iter().copied())
}
