//! Columns with a rule of their own: what a write notes, and what is made of the notes of several versions.
//!
//! A cell that was written before its column had the rule has no note. It counts as if its version had given it all that it has, but
//! has no sums: equal rows that two clusters had before they were joined are not added up, nor is a copy of a row added to its original.

use crate::rules::Rule;
use crate::state::Written;
use crate::version::{Cell, Dot, Note, Value, Version};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use types::array_text::{parse_array, write_array};
use types::{Array, Datum, FormatContext, Numeric, SqlType};

/// A cell with its version.
type Held<'s> = (&'s Version, &'s Cell);

/// The cell of the write `dot`. `before` is what [`merge`] made of the versions that it replaces.
pub(crate) fn write(rule: Rule, before: Option<&Cell>, written: Written, dot: Dot) -> Cell {
    let note = match (rule, before.map(|cell| &cell.note)) {
        (Rule::Delta, Some(Note::Sums(sums))) => with_change(sums.clone(), &written, dot),
        (Rule::Delta, _) => with_change(Vec::new(), &written, dot),
        (Rule::Set, Some(Note::Elements(known))) => with_elements(known, &written.new, dot),
        (Rule::Set, _) => with_elements(&[], &written.new, dot),
        (_, Some(Note::Changed(last))) if written.old == written.new => Note::Changed(*last),
        _ => Note::Changed(dot),
    };
    Cell {
        column: written.column,
        value: written.new,
        note,
    }
}

/// The same change of a sum, made to what the state has: the table has less if it has rejected another cluster's change.
pub(crate) fn on_top_of(state: &Cell, written: Written) -> Written {
    if state.value == written.old || number(&state.value) == number(&written.old) {
        return written;
    }
    Written {
        new: moved(&state.value, &written.new, &written.old),
        old: state.value.clone(),
        ..written
    }
}

/// One cell of `all`, which ascend; `best` is the one of them that the table's rule prefers. With it the different values between which
/// the rule had to choose.
pub(crate) fn merge(rule: Rule, best: Held<'_>, all: &[Held<'_>]) -> (Cell, Vec<Value>) {
    let ((value, note), values) = match rule {
        Rule::Delta => (add_up(best, all), Vec::new()),
        Rule::Set => (unite(best, all), Vec::new()),
        _ => {
            let changes = unreplaced_changes(all);
            let (dot, value) = rule
                .choose(changes.iter())
                .expect("`best` is there")
                .clone();
            let mut values: Vec<Value> = changes.into_iter().map(|(_, value)| value).collect();
            values.dedup();
            ((value, Note::Changed(dot)), values)
        }
    };
    let column = best.1.column;
    let cell = Cell {
        column,
        value,
        note,
    };
    (cell, values)
}

/// The values that no other version has changed after it saw them, by time; all, if that leaves none.
fn unreplaced_changes(all: &[Held<'_>]) -> Vec<(Dot, Value)> {
    let changed = |(version, cell): &Held<'_>| match cell.note {
        Note::Changed(dot) => dot,
        _ => version.dot,
    };
    let is_replaced = |dot| (all.iter()).any(|it| it.0.covers(dot) && changed(it) != dot);
    let changes = all.iter().map(|it| (changed(it), it.1.value.clone()));
    let mut changes: Vec<_> = changes.collect();
    changes.sort();
    if !changes.iter().all(|(dot, _)| is_replaced(*dot)) {
        changes.retain(|(dot, _)| !is_replaced(*dot));
    }
    changes
}

/// NULL counts as 0, and so does a value from before the column was a number.
fn number(value: &Value) -> Numeric {
    let text = value.as_deref().and_then(|it| str::from_utf8(it).ok());
    text.and_then(Numeric::parse).unwrap_or_else(|| 0i64.into())
}

/// `start + plus - minus`; NaN beyond the range of numeric.
fn moved(start: &Value, plus: &Value, minus: &Value) -> Value {
    let change = number(plus).sub(&number(minus));
    let mut text = Vec::new();
    match change.and_then(|change| number(start).add(&change)) {
        Ok(sum) => sum.write_to(&mut text),
        Err(_) => text.extend_from_slice(b"NaN"),
    }
    Some(text.into())
}

fn with_change(mut sums: Vec<(Dot, Value)>, written: &Written, dot: Dot) -> Note {
    if written.old != written.new {
        let found = sums.binary_search_by_key(&dot.origin, |(since, _)| since.origin);
        let at = found.unwrap_or_else(|place| {
            sums.insert(place, (dot, None));
            place
        });
        sums[at].1 = moved(&sums[at].1, &written.new, &written.old);
    }
    Note::Sums(sums)
}

/// The best version's value, and what each origin has added that this version has not seen.
fn add_up(best: Held<'_>, all: &[Held<'_>]) -> (Value, Note) {
    fn sums(cell: &Cell) -> &[(Dot, Value)] {
        match &cell.note {
            Note::Sums(sums) => sums,
            _ => &[],
        }
    }
    // The first state of a row may be that of a copy, whose value has the sums of the other versions in it already.
    let is_first = best.0.dot == best.0.born && best.0.seen.is_empty() && best.1.note == Note::None;
    let counted = all.iter().rfind(|it| is_first && !sums(it.1).is_empty());
    let best = counted.copied().unwrap_or(best);
    let own = sums(best.1);
    let mut newest = BTreeMap::new();
    // A sum that the best version has seen and does not have was deleted with its row.
    let counts = |since: Dot| !best.0.covers(since) || own.iter().any(|it| it.0 == since);
    for (version, cell) in [best].iter().chain(all) {
        for sum in sums(cell).iter().filter(|sum| counts(sum.0)) {
            let micros = version.newest_of(sum.0.origin);
            let known = newest.entry(sum.0.origin).or_insert((micros, sum));
            if known.0 < micros {
                *known = (micros, sum);
            }
        }
    }
    let mut value = best.1.value.clone();
    for (_, (since, sum)) in newest.values() {
        let seen = own.iter().find(|it| it.0 == *since);
        let seen = seen.map_or(&None, |(_, sum)| sum);
        if seen != sum {
            value = moved(&value, sum, seen);
        }
    }
    let sums = newest.into_values().map(|(_, sum)| sum.clone());
    (value, Note::Sums(sums.collect()))
}

/// The texts of an array's elements, whatever their type.
fn elements(value: &Value) -> Vec<Value> {
    let text = value.as_deref().and_then(|it| str::from_utf8(it).ok());
    let array = text.and_then(|it| parse_array(it, &SqlType::Text, &FormatContext::default()).ok());
    let elements = array.iter().flat_map(|array| &array.elements);
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    elements.map(|it| it.as_str().map(bytes)).collect()
}

fn with_elements(known: &[(Dot, Value)], value: &Value, dot: Dot) -> Note {
    let wanted = elements(value);
    let stays: BTreeSet<&Value> = wanted.iter().collect();
    let kept = known.iter().filter(|(_, element)| stays.contains(element));
    let mut pairs: Vec<(Dot, Value)> = kept.cloned().collect();
    let mut present: BTreeSet<&Value> = known.iter().map(|(_, element)| element).collect();
    let added = wanted.iter().filter(|element| present.insert(element));
    pairs.extend(added.map(|element| (dot, element.clone())));
    Note::Elements(pairs)
}

/// The elements that no version has removed after it saw them, in the order in which they were added.
fn unite(best: Held<'_>, all: &[Held<'_>]) -> (Value, Note) {
    let pairs = |(version, cell): &Held<'_>| match &cell.note {
        Note::Elements(pairs) => pairs.clone(),
        _ => Vec::from_iter(
            elements(&cell.value)
                .into_iter()
                .map(|it| (version.dot, it)),
        ),
    };
    let lists: Vec<Vec<(Dot, Value)>> = all.iter().map(pairs).collect();
    let sets: Vec<BTreeSet<&(Dot, Value)>> = lists.iter().map(|it| it.iter().collect()).collect();
    let mut met = BTreeSet::new();
    let left = lists.iter().flatten().filter(|pair| {
        let mut versions = all.iter().zip(&sets);
        met.insert(*pair) && versions.all(|(it, set)| set.contains(pair) || !it.0.covers(pair.0))
    });
    let mut left: Vec<(Dot, Value)> = left.cloned().collect();
    left.sort_by_key(|(dot, _)| *dot);
    let mut distinct = BTreeSet::new();
    let shown = left.iter().filter(|(_, element)| distinct.insert(element));
    let shown = shown.map(|(_, element)| match element {
        Some(text) => Datum::Text(String::from_utf8_lossy(text).into()),
        None => Datum::Null,
    });
    let array = Array::from_elements(SqlType::Text, shown.collect());
    // A value that has all of them stays as its client wrote it.
    if all.len() == 1 || distinct == elements(&best.1.value).iter().collect() {
        return (best.1.value.clone(), Note::Elements(left));
    }
    let mut text = Vec::new();
    write_array(&array, &SqlType::Text, &FormatContext::default(), &mut text);
    (Some(text.into()), Note::Elements(left))
}
