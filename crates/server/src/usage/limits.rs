//! How much of the machine the process may use: the least that its cgroup and those above it allow, of version 1 or 2.
//!
//! `std::thread::available_parallelism` rounds a quota to whole cores, by which a container with half a core would
//! never look more than half busy.

use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Limits {
    pub(super) millicores: u64,
    /// 0: not known.
    pub(super) memory_bytes: u64,
}

impl Limits {
    pub(super) fn read() -> Limits {
        Limits::below(Path::new("/"), processors())
    }

    fn below(root: &Path, processors: u64) -> Limits {
        let text = |path: PathBuf| std::fs::read_to_string(path).unwrap_or_default();
        // "max" and -1 say that there is no limit.
        let number = |path: PathBuf, at: usize| -> Option<u64> {
            text(path).split_whitespace().nth(at)?.parse().ok()
        };
        let groups = groups(root, &text(root.join("proc/self/cgroup")));
        let quotas = groups.iter().filter_map(|group| {
            let quota = number(group.join("cpu.max"), 0);
            let quota = quota.or_else(|| number(group.join("cpu.cfs_quota_us"), 0))?;
            let period = number(group.join("cpu.max"), 1);
            let period = period.or_else(|| number(group.join("cpu.cfs_period_us"), 0))?;
            quota.saturating_mul(1000).checked_div(period)
        });
        let memories = groups.iter().flat_map(|group| {
            ["memory.max", "memory.limit_in_bytes"].map(|file| number(group.join(file), 0))
        });
        // It begins with "MemTotal: 123 kB".
        let machine = number(root.join("proc/meminfo"), 1).map(|kib| kib << 10);
        Limits {
            millicores: quotas.fold(processors * 1000, u64::min),
            memory_bytes: memories.chain([machine]).flatten().min().unwrap_or(0),
        }
    }
}

/// The folders of the process's groups and of all above them. In a container, only the topmost may exist.
fn groups(root: &Path, memberships: &str) -> Vec<PathBuf> {
    let mut folders = Vec::new();
    for line in memberships.lines() {
        let [_, controllers, path] = Vec::from_iter(line.splitn(3, ':'))[..] else {
            continue;
        };
        let mut names = controllers.split(',');
        if names.any(|name| ["", "cpu", "memory"].contains(&name)) {
            let mount = root.join("sys/fs/cgroup").join(controllers);
            let above = Path::new(path.trim_start_matches('/')).ancestors();
            folders.extend(above.map(|path| mount.join(path)));
        }
    }
    folders
}

/// On which the process may run.
fn processors() -> u64 {
    #[cfg(target_os = "linux")]
    if let Ok(allowed) = rustix::thread::sched_getaffinity(None) {
        return u64::from(allowed.count());
    }
    std::thread::available_parallelism().map_or(1, usize::from) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(files: &[(&str, &str)]) -> (u64, u64) {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files.iter().chain(&[("proc/meminfo", "MemTotal: 8 kB")]) {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let limits = Limits::below(root.path(), 4);
        (limits.millicores, limits.memory_bytes)
    }

    #[test]
    fn the_least_of_the_machine_and_all_groups_counts() {
        assert_eq!(limits(&[]), (4000, 8192));
        let second = [
            ("proc/self/cgroup", "0::/pods/db\n"),
            ("sys/fs/cgroup/pods/cpu.max", "50000 100000\n"),
            ("sys/fs/cgroup/pods/memory.max", "max\n"),
            ("sys/fs/cgroup/pods/db/cpu.max", "max 100000\n"),
            ("sys/fs/cgroup/pods/db/memory.max", "4096\n"),
        ];
        assert_eq!(limits(&second), (500, 4096));
        let first = [
            ("proc/self/cgroup", "4:cpu,cpuacct:/host\n3:memory:/host\n"),
            ("sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us", "150000\n"),
            ("sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us", "100000\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "99999\n"),
        ];
        assert_eq!(limits(&first), (1500, 8192));
    }
}
