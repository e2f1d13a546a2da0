use super::*;
use types::key::{index_prefix, table_prefix};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const STORES: [StoreId; 3] = [StoreId(1), StoreId(2), StoreId(3)];
const TABLE: u32 = 511;

fn key(table: u32, columns: &[u32]) -> Bytes {
    let columns = columns.iter().flat_map(|it| it.to_be_bytes());
    index_prefix(table, 1).into_iter().chain(columns).collect()
}

fn read(gateway: u32, key: Bytes) -> KeySample {
    KeySample {
        key,
        reach: None,
        is_write: false,
        gateway: Some(StoreId(gateway.into())),
        weight: 1,
    }
}

fn scan(gateway: u32, start: Bytes, end: Bytes) -> KeySample {
    KeySample {
        reach: Some((start.clone(), end)),
        ..read(gateway, start)
    }
}

fn commit(gateway: u32, first: Bytes, last: Bytes) -> KeySample {
    KeySample {
        is_write: true,
        ..scan(gateway, first, last)
    }
}

fn dice(number: u32, seed: u64) -> u32 {
    xxh3_64_with_seed(&number.to_be_bytes(), seed) as u32
}

/// Where the pieces after the first begin, and whose they are.
fn cuts(stores: &[StoreId], request: impl Fn(u32) -> KeySample) -> Vec<(Bytes, u64)> {
    let samples: Vec<KeySample> = (0..512).map(request).collect();
    let map = sharding::ShardMap::single(sharding::Replica::voter(STORES[0], 1));
    let later = pieces(&samples, &map.shards()[0], stores)
        .into_iter()
        .skip(1);
    later.map(|it| (it.start, it.gateway.0)).collect()
}

#[test]
fn tenants_begin_their_shards_although_a_few_requests_come_from_elsewhere() {
    let request = |n| match (n % 4, n % 11) {
        (tenant, 0) => read(1 + (tenant + 1) % 3, key(TABLE, &[tenant, 1 << 31])),
        (tenant, 1..6) => scan(
            1 + tenant % 3,
            key(TABLE, &[tenant]),
            key(TABLE, &[tenant + 1]),
        ),
        (tenant, _) => read(1 + tenant % 3, key(TABLE, &[tenant, dice(n, 0)])),
    };
    let wanted = [(1, 2), (2, 3), (3, 1)].map(|(tenant, gateway)| (key(TABLE, &[tenant]), gateway));
    assert_eq!(cuts(&STORES, request), wanted);
    assert_eq!(cuts(&STORES[..1], request), []);
    assert_eq!(cuts(&[], request), []);
}

#[test]
fn two_applications_part_between_their_tables_unless_commits_would_cross() {
    let applications = |last_of_first: u32| {
        cuts(&STORES, |n| match n % 3 {
            0 => commit(1, key(TABLE, &[n]), key(last_of_first, &[n])),
            1 => read(2, key(TABLE + 2, &[n])),
            _ => read(3, key(1, &[n])),
        })
    };
    let second = Bytes::copy_from_slice(&table_prefix(TABLE + 2));
    assert_eq!(applications(TABLE + 1), [(second, 2)]);
    assert_eq!(applications(TABLE + 3), []);
}

#[test]
fn keys_that_all_gateways_use_stay_together() {
    for seed in 1..=100 {
        let request = |n| read(1 + dice(n, seed) % 2, key(TABLE, &[dice(n, 0)]));
        assert_eq!(cuts(&STORES, request), [], "seed {seed}");
    }
    assert_eq!(cuts(&STORES, |n| read(1 + n % 2, key(TABLE, &[7]))), []);
}

#[test]
fn gateways_that_take_turns_at_a_growing_end_get_no_pieces() {
    assert_eq!(cuts(&STORES, |n| read(1 + n / 200, key(TABLE, &[n]))), []);
}
