//! Recovery from one survivor, in the simulated cluster. `SURVIVOR_SEEDS=0..500` runs more seeds.

use crate::seeds;
use bytes::Bytes;
use sim::cluster_world::{Options, survivors};
use std::cell::Cell;
use storage::{Engine, SimDisk, WriteBatch, mvcc};
use types::Timestamp;

#[test]
fn a_recovered_disk_has_a_snapshot_of_its_cluster() {
    let torn = Cell::new(0);
    seeds::sweep(seeds::chosen("SURVIVOR_SEEDS", 0..1), |seed| {
        let options = Options {
            fault_nanos: (4 + seed % 9) * 1_000_000_000,
            ..Options::default()
        };
        let stay = survivors::run(seed, &options)?;
        torn.set(torn.get() + stay.effects.get(survivors::TORN).unwrap_or(&0));
        Ok(stay)
    });
    assert!(torn.get() > 0, "no disk had to be rewound");
}

#[test]
fn rewinding_leaves_no_trace_of_later_commits() {
    // Each key is put, deleted or left alone by each of four commits, in all ways.
    let after = |commits: u32| {
        let disk = SimDisk::new();
        for commit in 0..commits {
            let writes = (0..81u8).filter_map(|key| {
                let act = key / 3u8.pow(commit) % 3;
                let value = (act == 1).then(|| Bytes::from(commit.to_string()));
                (act > 0).then(|| (Bytes::from(vec![key]), value))
            });
            let (mut batch, at) = (WriteBatch::default(), Timestamp(u64::from(commit) + 1));
            mvcc::apply(&disk, &mut batch, &Vec::from_iter(writes), at).unwrap();
            disk.write(batch).unwrap();
        }
        disk
    };
    let pairs = |disk: SimDisk| {
        let (snapshot, ranges) = (disk.snapshot(), mvcc::span_ranges(b"", None));
        ranges.map(|(keyspace, range)| Vec::from_iter(snapshot.scan(keyspace, range, false)))
    };
    for commits in 0..=4u32 {
        let disk = after(4);
        mvcc::rewind(&disk, Timestamp(commits.into())).unwrap();
        assert_eq!(pairs(disk), pairs(after(commits)), "{commits}");
    }
}
