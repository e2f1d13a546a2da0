//! `hashtext`, `hashint4` and their kin, whose values programs use as keys of advisory locks, and to sample rows.
//!
//! PostgreSQL's `hash_bytes` is Bob Jenkins' lookup3 (2006). Other databases of a program may compute the same locks, so
//! the values are PostgreSQL's, too.

use super::define::*;
use super::{Registry, Volatility};
use types::{Datum, Result};

/// PostgreSQL's addition to the state at the beginning.
const INITIAL: u32 = 0x9e37_79b9_u32.wrapping_add(3_923_095);

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Immutable);
    d.strict("hashtext(text) int4", |_, args| {
        let (_, low) = hash(text(args, 0)?.as_bytes(), 0);
        Ok(Datum::Int4(low as i32))
    });
    d.strict("hashtextextended(text, int8) int8", |_, args| {
        let seed = int8(args, 1)? as u64;
        Ok(Datum::Int8(hash_64(text(args, 0)?.as_bytes(), seed)))
    });
    for (plain, extended) in [
        ("hashint2(int2) int4", "hashint2extended(int2, int8) int8"),
        ("hashint4(int4) int4", "hashint4extended(int4, int8) int8"),
        ("hashint8(int8) int4", "hashint8extended(int8, int8) int8"),
    ] {
        d.strict(plain, |_, args| {
            Ok(Datum::Int4(hash_integer(integer(args)?, 0).1 as i32))
        });
        d.strict(extended, |_, args| {
            let (high, low) = hash_integer(integer(args)?, int8(args, 1)? as u64);
            Ok(Datum::Int8(joined(high, low)))
        });
    }
    for (plain, extended) in [
        (
            "hashfloat4(float4) int4",
            "hashfloat4extended(float4, int8) int8",
        ),
        (
            "hashfloat8(float8) int4",
            "hashfloat8extended(float8, int8) int8",
        ),
        (
            "hashbytea(bytea) int4",
            "hashbyteaextended(bytea, int8) int8",
        ),
        (
            "uuid_hash(uuid) int4",
            "uuid_hash_extended(uuid, int8) int8",
        ),
    ] {
        d.strict(plain, |_, args| {
            Ok(Datum::Int4(hash_value(args, 0)? as i32))
        });
        d.strict(extended, |_, args| {
            Ok(Datum::Int8(hash_value(args, int8(args, 1)? as u64)?))
        });
    }
}

/// Of the first argument, by its bytes. Floating-point numbers of both widths that are equal have one hash.
fn hash_value(args: &[Datum], seed: u64) -> Result<i64> {
    let number = match args.first() {
        Some(Datum::Float4(number)) => f64::from(*number),
        Some(Datum::Float8(number)) => *number,
        Some(Datum::Bytea(bytes)) => return Ok(hash_64(bytes, seed)),
        Some(Datum::Uuid(uuid)) => return Ok(hash_64(uuid.as_ref(), seed)),
        _ => return Err(wrong(args, 0)),
    };
    Ok(match number {
        0.0 => seed as i64,
        _ if number.is_nan() => hash_64(&f64::NAN.to_le_bytes(), seed),
        _ => hash_64(&number.to_le_bytes(), seed),
    })
}

fn hash_64(bytes: &[u8], seed: u64) -> i64 {
    let (high, low) = hash(bytes, seed);
    joined(high, low)
}

/// The first argument, of any width.
fn integer(args: &[Datum]) -> Result<i64> {
    let value = args.first().and_then(Datum::as_i64);
    value.ok_or_else(|| wrong(args, 0))
}

/// Integers of all widths that are equal have one hash.
fn hash_integer(n: i64, seed: u64) -> (u32, u32) {
    let word = n as u32 ^ (if n < 0 { !n } else { n } >> 32) as u32;
    hash(&word.to_le_bytes(), seed)
}

/// The hash by which PostgreSQL chooses among hash partitions, so that the rows of its dumps are in their places here too.
/// `None`: a value is of a type whose hash is not known here.
pub(crate) fn partition_hash(values: &[Datum]) -> Option<u64> {
    const SEED: u64 = 0x7A5B_2236_7996_DCFD;
    /// From 1970 to 2000.
    const EPOCH_DAYS: i64 = 10_957;
    const MIXED_IN: u64 = 0x49A0_F4DD_15E5_A8E3;
    let of_integer = |n: i64| hash_integer(n, SEED);
    let mut all = 0_u64;
    for value in values {
        let (high, low) = match value {
            Datum::Null => continue,
            Datum::Int2(n) => of_integer(i64::from(*n)),
            Datum::Int4(n) => of_integer(i64::from(*n)),
            Datum::Int8(n) => of_integer(*n),
            // Infinite ones stay as they are; the others count from PostgreSQL's epoch.
            Datum::Date(days @ (i32::MIN | i32::MAX)) => of_integer(i64::from(*days)),
            Datum::Date(days) => of_integer(i64::from(*days) - EPOCH_DAYS),
            Datum::Timestamp(micros) | Datum::TimestampTz(micros) => of_integer(match *micros {
                i64::MIN | i64::MAX => *micros,
                finite => finite.saturating_sub(EPOCH_DAYS * 86_400_000_000),
            }),
            Datum::Bool(flag) => of_integer(i64::from(*flag)),
            Datum::Text(_) | Datum::Packed(_) => hash(value.as_str()?.as_bytes(), SEED),
            Datum::Bytea(bytes) => hash(bytes, SEED),
            Datum::Uuid(uuid) => hash(uuid.as_ref(), SEED),
            _ => return None,
        };
        let own = (joined(high, low) as u64).wrapping_add(MIXED_IN);
        all ^= own.wrapping_add(all << 54).wrapping_add(all >> 7);
    }
    Some(all)
}

fn joined(high: u32, low: u32) -> i64 {
    ((u64::from(high) << 32) | u64::from(low)) as i64
}

/// The upper and the lower half of the hash of 64 bits; the lower one is that of 32.
fn hash(bytes: &[u8], seed: u64) -> (u32, u32) {
    let start = INITIAL.wrapping_add(bytes.len() as u32);
    let mut state = [start; 3];
    if seed != 0 {
        state[0] = state[0].wrapping_add((seed >> 32) as u32);
        state[1] = state[1].wrapping_add(seed as u32);
        mix(&mut state);
    }
    let mut blocks = bytes.chunks_exact(12);
    for block in &mut blocks {
        for (at, byte) in block.iter().enumerate() {
            add(&mut state, at, *byte);
        }
        mix(&mut state);
    }
    for (at, byte) in blocks.remainder().iter().enumerate() {
        // The lowest byte of the last word is kept for the length.
        add(&mut state, if at < 8 { at } else { at + 1 }, *byte);
    }
    last(&mut state);
    (state[1], state[2])
}

/// Adds a byte at its place in three words with the lowest byte first.
fn add(state: &mut [u32; 3], at: usize, byte: u8) {
    let shifted = u32::from(byte) << (8 * (at % 4));
    state[at / 4] = state[at / 4].wrapping_add(shifted);
}

fn mix(state: &mut [u32; 3]) {
    let [a, b, c] = state;
    for (first, second) in [(4, 6), (16, 19)] {
        *a = a.wrapping_sub(*c) ^ c.rotate_left(first);
        *c = c.wrapping_add(*b);
        *b = b.wrapping_sub(*a) ^ a.rotate_left(second);
        *a = a.wrapping_add(*c);
        *c = c.wrapping_sub(*b) ^ b.rotate_left(if first == 4 { 8 } else { 4 });
        *b = b.wrapping_add(*a);
    }
}

fn last(state: &mut [u32; 3]) {
    let [a, b, c] = state;
    *c = (*c ^ *b).wrapping_sub(b.rotate_left(14));
    *a = (*a ^ *c).wrapping_sub(c.rotate_left(11));
    *b = (*b ^ *a).wrapping_sub(a.rotate_left(25));
    *c = (*c ^ *b).wrapping_sub(b.rotate_left(16));
    *a = (*a ^ *c).wrapping_sub(c.rotate_left(4));
    *b = (*b ^ *a).wrapping_sub(a.rotate_left(14));
    *c = (*c ^ *b).wrapping_sub(b.rotate_left(24));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_postgresqls() {
        for (text, seed, expected) in [
            ("x", 0, -474_845_166_489_675_639),
            ("hello world, hello", 0, 527_524_006_076_935_748),
            ("hello world, hello", -5, -5_599_279_707_245_601_869),
        ] {
            let (high, low) = hash(text.as_bytes(), seed as u64);
            assert_eq!(joined(high, low), expected, "{text}");
        }
        assert_eq!(hash(b"", 0).1 as i32, -1_477_818_771);
        assert_eq!(hash(b"abcdefghijkl", 0).1 as i32, -1_586_087_212);
    }
}
