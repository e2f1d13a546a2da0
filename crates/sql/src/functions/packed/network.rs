//! `inet`, `cidr`, `macaddr` and `macaddr8` (PostgreSQL's manual, section 9.12).

use crate::functions::Evaluate;
use crate::functions::define::*;
use crate::functions::typed::typed;
use types::Result;
use types::packed::{Value, inet::Inet, macaddr::MacAddress, macaddr8::MacAddress8};

/// The least and the greatest value that a network contains, in the order of keys.
pub const FIRST_ADDRESS: Evaluate = typed!(|it: Inet| it.with(it.network().address, it.prefix));
pub const LAST_ADDRESS: Evaluate =
    typed!(|it: Inet| it.with(it.address | it.host_mask(), it.width));

pub(super) fn register(d: &mut Definitions<'_>) {
    operators(d);
    hardware(d);
    long_hardware(d);
    d.strict("host(inet) text", typed!(|a: Inet| a.host()));
    d.strict(
        "abbrev(inet) text",
        typed!(|a: Inet| a.show(&Default::default())),
    );
    d.strict("abbrev(cidr) text", typed!(|a: Inet| abbreviated(a)));
    d.strict(
        "family(inet) int4",
        typed!(|a: Inet| if a.width == 32 { 4_i32 } else { 6 }),
    );
    d.strict("masklen(inet) int4", typed!(|a: Inet| i32::from(a.prefix)));
    d.strict("network(inet) cidr", typed!(|a: Inet| a.network()));
    d.strict(
        "broadcast(inet) inet",
        typed!(|a: Inet| a.with(a.address | a.host_mask(), a.prefix)),
    );
    d.strict(
        "netmask(inet) inet",
        typed!(|a: Inet| a.with(!a.host_mask(), a.width)),
    );
    d.strict(
        "hostmask(inet) inet",
        typed!(|a: Inet| a.with(a.host_mask(), a.width)),
    );
    d.strict(
        "set_masklen(inet, int4) inet",
        typed!(|a: Inet, n: i32| with_prefix(a, n)?),
    );
    d.strict(
        "set_masklen(cidr, int4) cidr",
        typed!(|a: Inet, n: i32| with_prefix(a, n)?.network()),
    );
    d.strict(
        "inet_same_family(inet, inet) bool",
        typed!(|a: Inet, b: Inet| a.width == b.width),
    );
    d.strict(
        "inet_merge(inet, inet) cidr",
        typed!(|a: Inet, b: Inet| merged(a, b)?),
    );
}

fn operators(d: &mut Definitions<'_>) {
    d.strict(
        "op >>=(inet, inet) bool",
        typed!(|a: Inet, b: Inet| a.contains(b)),
    );
    d.strict(
        "op <<=(inet, inet) bool",
        typed!(|a: Inet, b: Inet| b.contains(a)),
    );
    d.strict(
        "op >>(inet, inet) bool",
        typed!(|a: Inet, b: Inet| a.contains(b) && a.prefix < b.prefix),
    );
    d.strict(
        "op <<(inet, inet) bool",
        typed!(|a: Inet, b: Inet| b.contains(a) && b.prefix < a.prefix),
    );
    d.strict(
        "op &&(inet, inet) bool",
        typed!(|a: Inet, b: Inet| a.contains(b) || b.contains(a)),
    );
    d.strict(
        "op ~u(inet) inet",
        typed!(|a: Inet| a.with(!a.address, a.prefix)),
    );
    d.strict(
        "op &(inet, inet) inet",
        typed!(|a: Inet, b: Inet| a.with(a.address & beside(a, b, "AND")?, a.prefix.max(b.prefix))),
    );
    d.strict(
        "op |(inet, inet) inet",
        typed!(|a: Inet, b: Inet| a.with(a.address | beside(a, b, "OR")?, a.prefix.max(b.prefix))),
    );
    d.strict(
        "op +(inet, int8) inet",
        typed!(|a: Inet, n: i64| moved(a, n.into())?),
    );
    d.strict(
        "op +(int8, inet) inet",
        typed!(|n: i64, a: Inet| moved(a, n.into())?),
    );
    d.strict(
        "op -(inet, int8) inet",
        typed!(|a: Inet, n: i64| moved(a, -i128::from(n))?),
    );
    d.strict(
        "op -(inet, inet) int8",
        typed!(|a: Inet, b: Inet| {
            let distance = a.address.wrapping_sub(beside(a, b, "subtract")?) as i128;
            i64::try_from(distance).map_err(|_| out_of_range("result is out of range"))?
        }),
    );
}

fn long_hardware(d: &mut Definitions<'_>) {
    d.strict(
        "trunc(macaddr8) macaddr8",
        typed!(|a: MacAddress8| MacAddress8(a.0 & !0xff_ffff_ffff)),
    );
    d.strict(
        "macaddr8_set7bit(macaddr8) macaddr8",
        typed!(|a: MacAddress8| MacAddress8(a.0 | 2 << 56)),
    );
    d.strict(
        "op ~u(macaddr8) macaddr8",
        typed!(|a: MacAddress8| MacAddress8(!a.0)),
    );
    d.strict(
        "op &(macaddr8, macaddr8) macaddr8",
        typed!(|a: MacAddress8, b: MacAddress8| MacAddress8(a.0 & b.0)),
    );
    d.strict(
        "op |(macaddr8, macaddr8) macaddr8",
        typed!(|a: MacAddress8, b: MacAddress8| MacAddress8(a.0 | b.0)),
    );
}

fn hardware(d: &mut Definitions<'_>) {
    d.strict(
        "trunc(macaddr) macaddr",
        typed!(|a: MacAddress| MacAddress(a.0 & !0xff_ffff)),
    );
    d.strict(
        "op ~u(macaddr) macaddr",
        typed!(|a: MacAddress| MacAddress(!a.0)),
    );
    d.strict(
        "op &(macaddr, macaddr) macaddr",
        typed!(|a: MacAddress, b: MacAddress| MacAddress(a.0 & b.0)),
    );
    d.strict(
        "op |(macaddr, macaddr) macaddr",
        typed!(|a: MacAddress, b: MacAddress| MacAddress(a.0 | b.0)),
    );
}

/// The address of `b`, which must be of the family of `a`.
fn beside(a: Inet, b: Inet, verb: &str) -> Result<u128> {
    (a.width == b.width)
        .then_some(b.address)
        .ok_or_else(|| invalid(format!("cannot {verb} inet values of different sizes")))
}

fn moved(a: Inet, by: i128) -> Result<Inet> {
    match a.address.checked_add_signed(by) {
        Some(sum) if a.with(sum, 0).address == sum => Ok(a.with(sum, a.prefix)),
        _ => Err(out_of_range("result is out of range")),
    }
}

fn with_prefix(a: Inet, bits: i32) -> Result<Inet> {
    match u8::try_from(bits) {
        _ if bits == -1 => Ok(a.with(a.address, a.width)),
        Ok(bits) if bits <= a.width => Ok(a.with(a.address, bits)),
        _ => Err(invalid(format!("invalid mask length: {bits}"))),
    }
}

fn merged(a: Inet, b: Inet) -> Result<Inet> {
    let mut wider = (0..=a.prefix)
        .rev()
        .map(|prefix| a.with(a.address, prefix).network());
    wider
        .find(|network| network.contains(b))
        .ok_or_else(|| invalid("cannot merge addresses from different families"))
}

/// A network without the octets or groups behind its prefix.
fn abbreviated(a: Inet) -> String {
    let (host, kept) = (a.host(), usize::from(a.prefix.div_ceil(8).max(1)));
    if a.width == 128 && !host.contains('.') {
        let groups = std::net::Ipv6Addr::from(a.address).segments();
        return format!(
            "{}/{}",
            with_gap(&groups[..kept.div_ceil(2).max(2)]),
            a.prefix
        );
    }
    // An IPv4 address may be the end of an IPv6 one.
    let kept = kept.saturating_sub(usize::from(a.width - 32) / 8);
    format!(
        "{}/{}",
        host.split('.').take(kept).collect::<Vec<_>>().join("."),
        a.prefix
    )
}

/// With `::` for the first of the longest runs of zeros, even if that is one group.
fn with_gap(groups: &[u16]) -> String {
    let joined = |part: &[u16]| Vec::from_iter(part.iter().map(|it| format!("{it:x}"))).join(":");
    let zeros_from = |at: usize| groups[at..].iter().take_while(|it| **it == 0).count();
    match (0..groups.len())
        .rev()
        .map(|at| (at, zeros_from(at)))
        .max_by_key(|it| it.1)
    {
        Some((at, zeros @ 1..)) => format!(
            "{}::{}",
            joined(&groups[..at]),
            joined(&groups[at + zeros..])
        ),
        _ => joined(groups),
    }
}
