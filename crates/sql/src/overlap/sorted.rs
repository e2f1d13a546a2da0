//! The ways through values in their own order. Each goes backwards from the last value that can match, since only an entry below the
//! argument tells how much further down a match may lie.

use super::extent::cuts;
use super::{Guide, Relation, Verdict};
use types::packed::Value;
use types::packed::inet::Inet;
use types::packed::lquery::{LQUERY, Lquery};
use types::packed::ltree::{LTREE, Ltree};
use types::packed::range::{Cut, Range, is_range};
use types::{Datum, Result, SqlType, key};

pub(super) struct Sorted {
    relation: Relation,
    argument: Argument,
    column: SqlType,
    /// No key from here on matches.
    end: Vec<u8>,
}

enum Argument {
    Network(Inet),
    Path(Vec<String>),
    /// The lower end, and the place behind the empty ranges if those match. They come first.
    Range(Cut, Option<Vec<u8>>),
}

impl Sorted {
    pub fn takes(column: &SqlType) -> bool {
        LTREE.is(column) || column.category() == 'I' || is_range(column)
    }

    pub fn new(relation: Relation, argument: &Datum, column: &SqlType) -> Result<Sorted> {
        let (argument, end) = match column {
            SqlType::Packed(own) if column.category() == 'R' => {
                of_range(relation, cuts(argument, column)?, &Range::empty(own.kind()))
            }
            _ if LTREE.is(column) => of_path(relation, labels(argument)?),
            _ => of_network(relation, Inet::unpack(argument)?),
        };
        Ok(Sorted {
            relation,
            argument,
            column: column.clone(),
            end,
        })
    }
}

impl Guide for Sorted {
    fn is_backwards(&self) -> bool {
        true
    }

    fn start(&self) -> &[u8] {
        &self.end
    }

    fn judge(&self, mut key: &[u8], is_disjoint: bool) -> Result<Verdict> {
        if *key >= *self.end {
            return Ok(Verdict::SkipTo(self.end.clone()));
        }
        let value = key::decode(&mut key, &self.column, false)?;
        let wants_ancestors = self.relation != Relation::IsContained;
        // An ancestor of the argument that comes before a value is one of that value, too.
        Ok(match &self.argument {
            Argument::Network(wanted) => match Inet::unpack(&value)? {
                own if wanted.contains(own) => Verdict::Hit,
                own if !wants_ancestors || own.width != wanted.width => Verdict::Done,
                own if own.contains(*wanted) => Verdict::Hit,
                _ if is_disjoint => Verdict::Done,
                own => {
                    let differing = u128::BITS - (own.address ^ wanted.address).leading_zeros();
                    let shared = own.with(own.address, own.width - differing as u8);
                    Verdict::SkipTo(behind_network(shared, shared.prefix))
                }
            },
            Argument::Path(wanted) => match Ltree::unpack(&value)?.0 {
                own if own.starts_with(wanted) => Verdict::Hit,
                _ if !wants_ancestors => Verdict::Done,
                own if wanted.starts_with(&own) => Verdict::Hit,
                own => {
                    let shared = own.iter().zip(wanted).take_while(|(a, b)| a == b).count();
                    Verdict::SkipTo(behind(&Ltree(own[..shared].to_vec())))
                }
            },
            Argument::Range(lower, empties) => match (Range::unpack(&value)?.cuts, empties) {
                (Some((_, upper)), _) if upper >= *lower => Verdict::Hit,
                (Some(_), _) if !is_disjoint => Verdict::Miss,
                (Some(_), Some(empties)) => Verdict::SkipTo(empties.clone()),
                (None, Some(_)) => Verdict::Hit,
                (_, None) => Verdict::Done,
            },
        })
    }
}

fn of_range(relation: Relation, cuts: Option<(Cut, Cut)>, empty: &Range) -> (Argument, Vec<u8>) {
    let empties = relation
        .holds_of_empty(cuts.is_none())
        .then(|| behind(empty));
    let (lower, end) = match cuts {
        None if relation == Relation::Contains => (Cut::Bottom, before(&Datum::Null)),
        None => (Cut::Top, behind(empty)),
        Some((lower, Cut::Top)) => (lower, before(&Datum::Null)),
        Some((lower, upper)) => (lower, behind(&empty.between(&upper, &Cut::Top))),
    };
    (Argument::Range(lower, empties), end)
}

fn of_network(relation: Relation, network: Inet) -> (Argument, Vec<u8>) {
    let longest = match relation {
        Relation::Contains => network.prefix,
        _ => network.width,
    };
    (Argument::Network(network), behind_network(network, longest))
}

fn of_path(relation: Relation, labels: Vec<String>) -> (Argument, Vec<u8>) {
    let mut last = Ltree(labels.clone());
    let end = match last.0.last_mut() {
        _ if relation == Relation::Contains => behind(&last),
        None => before(&Datum::Null),
        Some(label) => {
            // The least character of labels makes the next sibling.
            label.push('-');
            before(&last.pack())
        }
    };
    (Argument::Path(labels), end)
}

/// Those of a path, or those that all paths begin with which match a pattern.
fn labels(argument: &Datum) -> Result<Vec<String>> {
    if !matches!(argument, Datum::Packed(own) if *own.kind == LQUERY) {
        return Ok(Ltree::unpack(argument)?.0);
    }
    let text = Lquery::unpack(argument)?.show(&Default::default());
    let plain = text.split('.').map_while(|it| Ltree::read(it).ok());
    Ok(plain.flat_map(|it| it.0).collect())
}

/// Behind a network's last address with a prefix of this length.
fn behind_network(network: Inet, prefix: u8) -> Vec<u8> {
    behind(&network.with(network.address | network.host_mask(), prefix))
}

/// The place before the entries of a value. Those of NULL come last.
fn before(value: &Datum) -> Vec<u8> {
    let mut out = Vec::new();
    key::encode(&mut out, value, false, false);
    out
}

fn behind(value: &impl Value) -> Vec<u8> {
    key::prefix_end(&before(&value.pack())).expect("a key begins with a low tag")
}
