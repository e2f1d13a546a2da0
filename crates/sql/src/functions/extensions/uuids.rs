//! `uuid-ossp`: UUIDs of the versions 1, 3, 4 and 5 (RFC 9562).

use crate::context::StatementContext;
use crate::functions::Volatility;
use crate::functions::define::*;
use crate::functions::session::random_uuid;
use sha2::Digest;
use types::{Datum, Error, Result};

/// The namespace of DNS; the others differ from it in their fourth byte.
const NAMESPACE: u128 = 0x6ba7b810_9dad_11d1_80b4_00c04fd430c8;
/// From 1582-10-15 to 1970-01-01, in units of 100 ns.
const GREGORIAN_TICKS: i64 = 122_192_928_000_000_000;

pub(super) fn register(d: &mut Definitions<'_>) {
    d.strict("uuid_nil() uuid", |_, _| Ok(Datum::Uuid([0; 16])));
    d.strict("uuid_ns_dns() uuid", |_, _| Ok(namespace(0)));
    d.strict("uuid_ns_url() uuid", |_, _| Ok(namespace(1)));
    d.strict("uuid_ns_oid() uuid", |_, _| Ok(namespace(2)));
    d.strict("uuid_ns_x500() uuid", |_, _| Ok(namespace(4)));
    d.strict("uuid_generate_v3(uuid, text) uuid", |_, args| {
        of_name::<md5::Md5>(args, 3)
    });
    d.strict("uuid_generate_v5(uuid, text) uuid", |_, args| {
        of_name::<sha1::Sha1>(args, 5)
    });
    let mut d = d.with(Volatility::Volatile);
    d.strict("uuid_generate_v4() uuid", |context, _| {
        Ok(Datum::Uuid(random_uuid(context)))
    });
    for signature in ["uuid_generate_v1() uuid", "uuid_generate_v1mc() uuid"] {
        d.strict(signature, |context, _| Ok(of_time(context)));
    }
}

fn namespace(number: u128) -> Datum {
    Datum::Uuid((NAMESPACE | number << 96).to_be_bytes())
}

fn with_version(mut bytes: [u8; 16], version: u8) -> Datum {
    bytes[6] = bytes[6] & 0x0f | version << 4;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    Datum::Uuid(bytes)
}

fn of_name<D: Digest>(args: &[Datum], version: u8) -> Result<Datum> {
    let [Datum::Uuid(space), Datum::Text(name)] = args else {
        return Err(Error::internal("a name without its namespace"));
    };
    let hash = D::digest([space, name.as_bytes()].concat());
    Ok(with_version(std::array::from_fn(|at| hash[at]), version))
}

/// With a random multicast address for the machine's (section 6.10).
fn of_time(context: &StatementContext) -> Datum {
    let ticks = (context.env.clock.wall_micros() * 10 + GREGORIAN_TICKS).to_be_bytes();
    let mut bytes = random_uuid(context);
    bytes[..8].copy_from_slice(&[&ticks[4..], &ticks[2..4], &ticks[..2]].concat());
    bytes[10] |= 1;
    with_version(bytes, 1)
}
