//! What EXPLAIN ANALYZE shows of each node, and which nodes a scan asks no more.

use super::slice::Output;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use types::StoreId;

/// What each node has done for one scan; `None` is the gateway.
#[derive(Default)]
pub(super) struct NodeCounts(Mutex<BTreeMap<Option<StoreId>, Counts>>);

#[derive(Default)]
struct Counts {
    slices: usize,
    /// Those of them that have passed the tail.
    joined: usize,
    read_rows: usize,
    rows: usize,
    /// Of requests and answers.
    bytes: usize,
    nanos: u64,
    /// Slices without an answer. After the first, the node is asked for no more.
    failures: usize,
}

impl NodeCounts {
    /// As EXPLAIN ANALYZE shows them; times are milliseconds.
    pub fn lines(&self, timing: bool) -> Vec<String> {
        let line = |(node, it): (&Option<StoreId>, &Counts)| {
            let node = node.map_or("Gateway".to_owned(), |node| format!("Node {}", node.0));
            let (slices, read, rows, bytes) = (it.slices, it.read_rows, it.rows, it.bytes);
            let mut line = format!("{node}: slices={slices} read={read} rows={rows} bytes={bytes}");
            if timing {
                line += &format!(" time={:.3}", it.nanos as f64 / 1e6);
            }
            if it.joined > 0 {
                line += &format!(" joined={}", it.joined);
            }
            if it.failures > 0 {
                line += &format!(" failed={}", it.failures);
            }
            line
        };
        self.0.lock().iter().map(line).collect()
    }

    pub fn add(&self, node: Option<StoreId>, output: Option<&Output>, bytes: usize) {
        let mut nodes = self.0.lock();
        let counts = nodes.entry(node).or_default();
        counts.bytes += bytes;
        let Some(output) = output else {
            counts.failures += 1;
            return;
        };
        counts.slices += 1;
        counts.joined += usize::from(output.joined_bytes.is_some());
        counts.read_rows += output.read_rows;
        counts.rows += output.rows();
        counts.nanos += output.nanos;
    }

    pub fn has_failed(&self, node: StoreId) -> bool {
        let nodes = self.0.lock();
        nodes.get(&Some(node)).is_some_and(|it| it.failures > 0)
    }
}
