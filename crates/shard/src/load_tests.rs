use super::*;

const HERE: StoreId = StoreId(1);

/// A store whose time passes by seconds, and which holds the leases of odd shards.
#[derive(Default)]
struct Store {
    meters: Arc<Meters>,
    seconds: u64,
}

impl Store {
    fn pass(&mut self, seconds: u64, each: impl Fn()) -> Vec<ReplicaLoad> {
        let mut loads = Vec::new();
        for _ in 0..seconds {
            each();
            self.seconds += 1;
            let now = self.seconds * 1_000_000_000;
            loads = self.meters.read(now, 0.001, |shard| shard.0 % 2 == 1);
        }
        loads
    }
}

fn share_of(meter: &Meter, key: &[u8]) -> f64 {
    let samples = meter.samples();
    samples.iter().filter(|it| it.key == key).count() as f64 / samples.len() as f64
}

#[test]
fn load_is_the_cost_of_requests_and_idle_replicas_are_not_looked_at() {
    let mut store = Store::default();
    let [holder, follower, _idle] = [1, 2, 3].map(|id| store.meters.meter(ShardId(id)));
    let writes = [(Bytes::from_static(b"k"), None)];
    let loads = store.pass(60, || {
        for _ in 0..1000 {
            holder.read(HERE, b"k", 0);
            holder.commits(HERE, &writes);
            holder.wrote(&writes, 0);
            follower.read(HERE, b"k", 0);
            follower.wrote(&writes, 0);
        }
    });
    let thousandths = |load: &ReplicaLoad| {
        [load.leased, load.nearby, load.applied].map(|millionths| (millionths + 500) / 1000)
    };
    let loads: Vec<_> = loads.iter().map(thousandths).collect();
    assert_eq!(loads, [[100, 0, 29], [0, 30, 29]]);

    assert_eq!(store.pass(60, || {}), []);
    assert!(store.meters.listed.lock().is_empty() && holder.samples().is_empty());
    assert_eq!(store.pass(1, || holder.read(HERE, b"k", 0)).len(), 1);
}

#[test]
fn a_long_series_of_reads_counts_as_its_reads_do() {
    let mut store = Store::default();
    let [single, series] = [1, 3].map(|id| store.meters.meter(ShardId(id)));
    let loads = store.pass(10, || {
        for before in (0..3).chain(0..400) {
            single.read(HERE, b"k", 100);
            series.read_in_series(HERE, b"k", 100, before);
        }
    });
    assert_eq!(loads[0].leased, loads[1].leased);
}

#[test]
fn the_sample_is_bounded_recent_and_by_cost_and_a_split_goes_by_it() {
    let mut store = Store::default();
    let [left, right] = [1, 3].map(|id| store.meters.meter(ShardId(id)));
    store.pass(20, || (0..10_000).for_each(|_| left.read(HERE, b"old", 0)));
    let before = store.pass(10, || {
        for _ in 0..10_000 {
            left.read(HERE, b"a", 0);
            left.locked(StoreId(2), b"z");
        }
    });
    assert_eq!(left.samples().len(), SAMPLES);
    assert_eq!(share_of(&left, b"old"), 0.0);
    let locks = share_of(&left, b"z");
    assert!((0.18..0.32).contains(&locks), "{locks}");

    left.split(b"m", &right);
    let cores = |meter: &Meter| meter.state.lock().cores();
    assert!((cores(&right) / before[0].cores() - locks).abs() < 0.01);
    assert_eq!((share_of(&left, b"a"), share_of(&right, b"z")), (1.0, 1.0));
    assert_eq!(left.busiest_gateway(), Some((HERE, 1.0)));
    left.absorb(&right);
    assert!((cores(&left) - before[0].cores()).abs() < 1e-5);
}

#[test]
fn the_rows_of_a_single_pass_are_no_load_and_those_of_repeated_scans_are() {
    let mut store = Store::default();
    let meter = store.meters.meter(ShardId(1));
    let scan = || {
        meter.scanned(HERE, (b"k", b"m"), 10_000, 0);
        meter.scanned(HERE, (b"m", b"z"), 10_000, 0);
    };
    // A pause ends a pass, whether or not the shard is idle meanwhile.
    for reads in [0, 1, 0] {
        assert!(store.pass(1, scan)[0].leased < 100);
        assert!(store.pass(10, scan)[0].leased > 7000);
        store.pass(60, || (0..reads).for_each(|_| meter.read(HERE, b"k", 0)));
    }
    for _ in 0..2 {
        assert!(store.pass(1, scan)[0].leased < 100);
        assert!(store.pass(60, || ()).is_empty());
    }
}

#[test]
fn the_busiest_gateway_is_known_by_the_cost_of_its_requests_while_they_last() {
    let mut store = Store::default();
    let meter = store.meters.meter(ShardId(1));
    let (reader, writer) = (StoreId(2), StoreId(3));
    let work = |reads, commits| {
        (0..reads).for_each(|_| meter.read(reader, b"k", 0));
        (0..commits).for_each(|_| meter.commits(writer, &[(Bytes::from_static(b"k"), None)]));
    };
    store.pass(20, || work(5, 0));
    assert_eq!(meter.busiest_gateway(), None, "too little to sample");
    for (reads, commits, busiest, share) in [(7000, 1000, reader, 0.75), (700, 1200, writer, 0.8)] {
        store.pass(30, || work(reads, commits));
        let (store, measured) = meter.busiest_gateway().expect("it is busy");
        assert!(
            store == busiest && (measured - share).abs() < 0.05,
            "{store}: {measured}"
        );
    }
    store.pass(1, || ());
    assert_eq!(meter.busiest_gateway(), None);
}
