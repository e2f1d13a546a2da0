//! `pgcrypto`: digests, HMAC, random bytes, and passwords with bcrypt or MD5.

use super::md5_crypt;
use crate::context::StatementContext;
use crate::functions::Volatility;
use crate::functions::define::*;
use crate::functions::session::random_uuid;
use crate::functions::typed::typed;
use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use bytes::Bytes;
use hmac::{EagerHash, Hmac, KeyInit, Mac};
use types::{Datum, Error, Result, SqlState};

/// The base 2 logarithm of bcrypt's rounds. The most take a second, in which the statement cannot be cancelled.
const COSTS: std::ops::RangeInclusive<i32> = 4..=14;
const DEFAULT_COST: i32 = 6;
/// What bcrypt reads of a password with its NUL, and what it shows of its hash.
const PASSWORD_BYTES: usize = 72;
const HASH_BYTES: usize = 23;
/// Of one call, as in PostgreSQL.
const MAX_RANDOM_BYTES: i32 = 1024;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::BCRYPT,
    NO_PAD.with_decode_allow_trailing_bits(true),
);

pub(super) fn register(d: &mut Definitions<'_>) {
    super::ciphers::register(d);
    super::pgp::register(d);
    for signature in ["digest(text, text) bytea", "digest(bytea, text) bytea"] {
        d.strict(
            signature,
            typed!(|data: &Datum, name: &str| hash(name, data, None)?),
        );
    }
    for signature in [
        "hmac(text, text, text) bytea",
        "hmac(bytea, bytea, text) bytea",
    ] {
        d.strict(
            signature,
            typed!(|data: &Datum, key: &Datum, name: &str| hash(name, data, Some(key))?),
        );
    }
    d.strict(
        "crypt(text, text) text",
        typed!(|password: &str, salt: &str| crypt(password, salt)?),
    );
    let mut d = d.with(Volatility::Volatile);
    d.strict("gen_random_uuid() uuid", |context, _| {
        Ok(Datum::Uuid(random_uuid(context)))
    });
    d.strict(
        "gen_random_bytes(int4) bytea",
        typed!(context, |count: i32| random_bytes(context, count)?),
    );
    for signature in ["gen_salt(text) text", "gen_salt(text, int4) text"] {
        d.strict(
            signature,
            typed!(context, |name: &str, cost: Option<i32>| salt(
                context, name, cost
            )?),
        );
    }
}

pub(super) fn bytes_of(value: &Datum) -> &[u8] {
    match value {
        Datum::Bytea(bytes) => bytes,
        text => text.as_str().unwrap_or_default().as_bytes(),
    }
}

/// With a key, the HMAC.
fn hash(name: &str, data: &Datum, key: Option<&Datum>) -> Result<Bytes> {
    let with = match name.to_ascii_lowercase().replace('-', "").as_str() {
        "md5" => hash_with::<md5::Md5>,
        "sha1" => hash_with::<sha1::Sha1>,
        "sha224" => hash_with::<sha2::Sha224>,
        "sha256" => hash_with::<sha2::Sha256>,
        "sha384" => hash_with::<sha2::Sha384>,
        "sha512" => hash_with::<sha2::Sha512>,
        _ => {
            return Err(invalid(format!(
                "Cannot use \"{name}\": No such hash algorithm"
            )));
        }
    };
    Ok(with(bytes_of(data), key.map(bytes_of)).into())
}

fn hash_with<D: EagerHash>(data: &[u8], key: Option<&[u8]>) -> Vec<u8> {
    let Some(key) = key else {
        return D::digest(data).to_vec();
    };
    let mac = Hmac::<D>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.chain_update(data).finalize().into_bytes().to_vec()
}

pub(super) fn random_bytes(context: &StatementContext, count: i32) -> Result<Bytes> {
    if !(1..=MAX_RANDOM_BYTES).contains(&count) {
        return Err(Error::new(SqlState(*b"39000"), "Length not in range"));
    }
    let words = std::iter::repeat_with(|| context.env.rng.next_u64().to_be_bytes());
    Ok(words.flatten().take(count as usize).collect())
}

fn checked(cost: i32) -> Result<u32> {
    match cost {
        _ if COSTS.contains(&cost) => Ok(cost as u32),
        ..4 | 32.. => Err(invalid("gen_salt: Incorrect number of rounds")),
        _ => Err(Error::unsupported(format!(
            "bcrypt with a cost above {}",
            COSTS.end()
        ))),
    }
}

fn salt(context: &StatementContext, name: &str, cost: Option<i32>) -> Result<String> {
    match (name.to_ascii_lowercase().as_str(), cost) {
        ("bf", _) => Ok(format!(
            "$2a${:02}${}",
            checked(cost.unwrap_or(DEFAULT_COST))?,
            BASE64.encode(random_bytes(context, 16)?)
        )),
        ("md5", None | Some(0 | md5_crypt::ROUNDS)) => {
            Ok(format!("$1${}", BASE64.encode(random_bytes(context, 6)?)))
        }
        ("md5", _) => Err(invalid("gen_salt: Incorrect number of rounds")),
        _ => Err(Error::unsupported(format!("gen_salt('{name}')"))),
    }
}

/// `setting` is a salt, or a hash, which begins with its salt.
fn crypt(password: &str, setting: &str) -> Result<String> {
    if let Some(salt) = setting.strip_prefix("$1$") {
        return md5_crypt::hash(password, salt);
    }
    let setting = setting
        .strip_prefix("$2a$")
        .ok_or_else(|| Error::unsupported("crypt with another algorithm than bf and md5"))?;
    let read = setting.split_once('$').and_then(|(cost, rest)| {
        let salt: [u8; 16] = BASE64.decode(rest.get(..22)?).ok()?.try_into().ok()?;
        Some((cost.parse().ok()?, salt))
    });
    let (cost, salt) = read.ok_or_else(|| invalid("invalid salt"))?;
    let password: Vec<u8> = password.bytes().chain([0]).take(PASSWORD_BYTES).collect();
    let hash = bcrypt::bcrypt(checked(cost)?, salt, &password);
    Ok(format!(
        "$2a${cost:02}${}{}",
        BASE64.encode(salt),
        BASE64.encode(&hash[..HASH_BYTES])
    ))
}
