//! Bit strings (PostgreSQL's manual, section 9.6).

use crate::functions::define::*;
use crate::functions::typed::typed;
use crate::query::casts::cast_datum;
use types::packed::bits::{BIT, Bits};
use types::{Datum, Error, Result, SqlState, SqlType};

pub(super) fn register(d: &mut Definitions<'_>) {
    operators(d);
    d.strict_all(
        &["bit(int4, int4) bit", "bit(int8, int4) bit"],
        |ctx, args| {
            let from = match args[0] {
                Datum::Int4(_) => SqlType::Int4,
                _ => SqlType::Int8,
            };
            let to = BIT.declared(&[int4(args, 1)?.max(1).into()])?;
            cast_datum(&args[0], &from, &to, true, &format_context(ctx), ctx)
        },
    );
    d.strict(
        "position(bit, bit) int4",
        typed!(|a: Bits, b: Bits| (0..a.bits.len())
            .find(|at| a.bits[*at..].starts_with(&b.bits))
            .map_or(0, |at| at as i32 + 1)),
    );
    for signature in ["length(bit) int4", "bit_length(bit) int4"] {
        d.strict(signature, typed!(|a: Bits| a.bits.len() as i32));
    }
    d.strict(
        "octet_length(bit) int4",
        typed!(|a: Bits| a.bits.len().div_ceil(8) as i32),
    );
    d.strict(
        "bit_count(bit) int8",
        typed!(|a: Bits| a.bits.iter().filter(|bit| **bit).count() as i64),
    );
    d.strict(
        "get_bit(bit, int4) int4",
        typed!(|a: Bits, at: i32| i32::from(a.bits[index(&a, at)?])),
    );
    d.strict(
        "set_bit(bit, int4, int4) bit",
        typed!(|a: Bits, at: i32, bit: i32| with_bit(a, at, bit)?),
    );
    for signature in ["substring(bit, int4) bit", "substring(bit, int4, int4) bit"] {
        d.strict(
            signature,
            typed!(|a: Bits, from: i32, count: Option<i32>| part(a, from, count)?),
        );
    }
}

fn operators(d: &mut Definitions<'_>) {
    d.strict(
        "op &(bit, bit) bit",
        typed!(|a: Bits, b: Bits| Bitwise::And.of(a, b)?),
    );
    d.strict(
        "op |(bit, bit) bit",
        typed!(|a: Bits, b: Bits| Bitwise::Or.of(a, b)?),
    );
    d.strict(
        "op #(bit, bit) bit",
        typed!(|a: Bits, b: Bits| Bitwise::Xor.of(a, b)?),
    );
    d.strict(
        "op ~u(bit) bit",
        typed!(|a: Bits| Bits::fixed(a.bits.iter().map(|bit| !bit))),
    );
    d.strict(
        "op <<(bit, int4) bit",
        typed!(|a: Bits, by: i32| shifted(&a, by as isize)),
    );
    d.strict(
        "op >>(bit, int4) bit",
        typed!(|a: Bits, by: i32| shifted(&a, -(by as isize))),
    );
    d.strict(
        "op ||(varbit, varbit) varbit",
        typed!(|a: Bits, b: Bits| Bits {
            bits: [a.bits, b.bits].concat(),
            varying: true
        }),
    );
}

type Join = fn(bool, bool) -> bool;

/// What operators and aggregates do with the bits at one place of two strings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::functions) enum Bitwise {
    And,
    Or,
    Xor,
}

impl Bitwise {
    /// 22026 unless both are equally long.
    pub fn of(self, a: Bits, b: Bits) -> Result<Bits> {
        let (verb, join): (_, Join) = match self {
            Bitwise::And => ("AND", |a, b| a & b),
            Bitwise::Or => ("OR", |a, b| a | b),
            Bitwise::Xor => ("XOR", |a, b| a ^ b),
        };
        if a.bits.len() != b.bits.len() {
            return Err(Error::new(
                SqlState::STRING_DATA_LENGTH_MISMATCH,
                format!("cannot {verb} bit strings of different sizes"),
            ));
        }
        let pairs = a.bits.into_iter().zip(b.bits);
        Ok(Bits::fixed(pairs.map(|(a, b)| join(a, b))))
    }
}

fn shifted(a: &Bits, left: isize) -> Bits {
    Bits::fixed((0..a.bits.len()).map(|at| a.bits.get(at.wrapping_add_signed(left)) == Some(&true)))
}

fn index(a: &Bits, at: i32) -> Result<usize> {
    let last = a.bits.len() as i32 - 1;
    (0..=last)
        .contains(&at)
        .then_some(at as usize)
        .ok_or_else(|| {
            Error::new(
                SqlState::ARRAY_SUBSCRIPT_ERROR,
                format!("bit index {at} out of valid range (0..{last})"),
            )
        })
}

fn with_bit(mut a: Bits, at: i32, bit: i32) -> Result<Bits> {
    let at = index(&a, at)?;
    if !matches!(bit, 0 | 1) {
        return Err(invalid("new bit must be 0 or 1"));
    }
    a.bits[at] = bit == 1;
    Ok(a)
}

fn part(a: Bits, from: i32, count: Option<i32>) -> Result<Bits> {
    let end = count.map_or(i32::MAX, |count| from.saturating_add(count));
    if end < from {
        return Err(Error::new(
            SqlState::SUBSTRING_ERROR,
            "negative substring length not allowed",
        ));
    }
    Ok(Bits::fixed(
        (1..)
            .zip(a.bits)
            .filter(|(at, _)| (from..end).contains(at))
            .map(|(_, bit)| bit),
    ))
}
