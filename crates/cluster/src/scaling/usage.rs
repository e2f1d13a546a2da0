//! What a node uses of its machine, and the metrics that policies make of it.

/// Of one node, over the last second or so. Limits of its cgroup count as the machine's size. 0 for a size: not known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Processor time of the process, in thousandths of a core.
    pub cpu_millicores: u64,
    pub cpu_limit_millicores: u64,
    /// Resident.
    pub memory_bytes: u64,
    pub memory_limit_bytes: u64,
    /// Of the file system that the store is on, by any program.
    pub disk_used_bytes: u64,
    pub disk_bytes: u64,
    /// Of the node's own clients.
    pub statements_per_second: u64,
    /// 99 % of those took no longer.
    pub p99_micros: u64,
}

/// What a policy watches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// A share of the node's cores, 0 to 1.
    Cpu,
    /// A share of its memory.
    Memory,
    /// A share of its disk.
    Disk,
    /// In a second, at one node.
    Statements,
    /// Milliseconds.
    P99,
}

impl Metric {
    pub const ALL: [Metric; 5] = [
        Metric::Cpu,
        Metric::Memory,
        Metric::Disk,
        Metric::Statements,
        Metric::P99,
    ];

    /// As definitions say it.
    pub fn name(self) -> &'static str {
        match self {
            Metric::Cpu => "cpu",
            Metric::Memory => "memory",
            Metric::Disk => "disk",
            Metric::Statements => "statements",
            Metric::P99 => "p99",
        }
    }

    /// At one node. A share of a size that is not known is 0.
    pub fn of_node(self, usage: &Usage) -> f64 {
        let share = |used: u64, of: u64| match of {
            0 => 0.0,
            of => used as f64 / of as f64,
        };
        match self {
            Metric::Cpu => share(usage.cpu_millicores, usage.cpu_limit_millicores),
            Metric::Memory => share(usage.memory_bytes, usage.memory_limit_bytes),
            Metric::Disk => share(usage.disk_used_bytes, usage.disk_bytes),
            Metric::Statements => usage.statements_per_second as f64,
            Metric::P99 => usage.p99_micros as f64 / 1000.0,
        }
    }

    /// The mean over the nodes: one busy node is the planner's business. For p99 each node weighs as much as it has
    /// statements, so that one report at an idle node does not count as everybody's latency. `None` of no nodes.
    pub(super) fn of_cluster(self, nodes: &[Usage]) -> Option<f64> {
        let weight = |usage: &Usage| match self {
            Metric::P99 => usage.statements_per_second as f64,
            _ => 1.0,
        };
        let sum: f64 = nodes.iter().map(|it| self.of_node(it) * weight(it)).sum();
        let weights: f64 = nodes.iter().map(weight).sum();
        (!nodes.is_empty()).then(|| sum / weights.max(1.0))
    }

    pub(super) fn is_share(self) -> bool {
        matches!(self, Metric::Cpu | Metric::Memory | Metric::Disk)
    }

    /// Whether twice the nodes halve it. Caches fill any memory, and latency has many causes.
    pub(super) fn is_divided(self) -> bool {
        matches!(self, Metric::Cpu | Metric::Disk | Metric::Statements)
    }

    /// A value with its unit.
    pub(super) fn show(self, value: f64) -> String {
        match self {
            Metric::Cpu | Metric::Memory | Metric::Disk => format!("{:.0} %", value * 100.0),
            Metric::Statements => format!("{value:.0}/s"),
            Metric::P99 => format!("{value:.1} ms"),
        }
    }

    /// As the subject of a sentence.
    pub(super) fn subject(self) -> &'static str {
        match self {
            Metric::Cpu => "CPU per node",
            Metric::Memory => "memory per node",
            Metric::Disk => "disk per node",
            Metric::Statements => "the rate of statements per node",
            Metric::P99 => "p99 of statements",
        }
    }
}
