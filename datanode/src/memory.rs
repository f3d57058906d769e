//! Decides whether the host and the cgroups of this process have enough memory to cache new blocks.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nonpoison::Mutex;
use procfs::process::{MountInfo, Process};
use procfs::{Current as _, Meminfo, ProcessCGroup};

/// The time for which a measurement is reused.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum of available bytes. A smaller cache would evict most blocks before their first read.
const MIN_AVAILABLE: u64 = 1 << 30;

/// Measures the available memory on demand.
#[derive(Debug)]
pub(crate) struct MemoryMonitor {
    /// The directories of the cgroups that can limit this process.
    cgroups: Vec<PathBuf>,
    last_sample: Mutex<Option<(Instant, bool)>>,
}

impl MemoryMonitor {
    pub(crate) fn for_this_process() -> Self {
        let cgroups = Process::myself()
            .and_then(|process| Ok(cgroup_directories(&process.mountinfo()?.0, &process.cgroups()?.0)));
        Self { cgroups: cgroups.unwrap_or_default(), last_sample: Mutex::default() }
    }

    /// Returns a monitor whose sample outlasts a test.
    #[cfg(test)]
    pub(crate) fn fixed(is_plentiful: bool) -> Self {
        let sample = (Instant::now() + 3600 * SAMPLE_INTERVAL, is_plentiful);
        Self { cgroups: Vec::new(), last_sample: Mutex::new(Some(sample)) }
    }

    /// Returns whether the host and every cgroup have plenty of memory. It may block on `/proc` and `/sys`.
    pub(crate) fn is_plentiful(&self) -> bool {
        let mut sample = self.last_sample.lock();
        sample.take_if(|(sampled_at, _)| sampled_at.elapsed() >= SAMPLE_INTERVAL);
        sample.get_or_insert_with(|| (Instant::now(), self.measure())).1
    }

    fn measure(&self) -> bool {
        let mut cgroups = self.cgroups.iter().filter_map(|directory| MemoryHeadroom::of_cgroup(directory));
        MemoryHeadroom::of_host().is_some_and(MemoryHeadroom::is_plentiful) && cgroups.all(MemoryHeadroom::is_plentiful)
    }
}

/// The memory of a host or a cgroup, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct MemoryHeadroom {
    limit: u64,
    /// Includes the page cache, which fills all free memory of a datanode over time.
    available: u64,
}

impl MemoryHeadroom {
    fn of_host() -> Option<Self> {
        let memory = Meminfo::current().ok()?;
        Some(Self { limit: memory.mem_total, available: memory.mem_available? })
    }

    /// Reads a cgroup of version 1 or 2. Returns `None` if it has no limit.
    fn of_cgroup(directory: &Path) -> Option<Self> {
        let read = |name: &str| fs::read_to_string(directory.join(name)).ok();
        let number = |name: &str| read(name)?.trim().parse::<u64>().ok();
        let limit = ["memory.max", "memory.high", "memory.limit_in_bytes"].into_iter().filter_map(number).min()?;
        let (usage, cache_keys) = match number("memory.current") {
            Some(usage) => (usage, ["active_file", "inactive_file"]),
            None => (number("memory.usage_in_bytes")?, ["total_active_file", "total_inactive_file"]),
        };
        let statistics = read("memory.stat").unwrap_or_default();
        let cache =
            statistics.lines().filter_map(|line| line.split_once(' ')).filter(|(key, _)| cache_keys.contains(key));
        let unreclaimable = cache.filter_map(|(_, bytes)| bytes.parse().ok()).fold(usage, u64::saturating_sub);
        Some(Self { limit, available: limit.saturating_sub(unreclaimable) })
    }

    fn is_plentiful(self) -> bool {
        self.available >= MIN_AVAILABLE.max(self.limit / 4)
    }
}

/// Returns the directories of a process's memory cgroups and of their visible ancestors.
fn cgroup_directories(mounts: &[MountInfo], cgroups: &[ProcessCGroup]) -> Vec<PathBuf> {
    let mut directories = Vec::new();
    for mount in mounts {
        let cgroup = cgroups.iter().find(|cgroup| match mount.fs_type.as_str() {
            "cgroup2" => cgroup.hierarchy == 0,
            "cgroup" => {
                mount.super_options.contains_key("memory") && cgroup.controllers.iter().any(|name| name == "memory")
            }
            _ => false,
        });
        if let Some(path) = cgroup.and_then(|cgroup| Path::new(&cgroup.pathname).strip_prefix(&mount.root).ok()) {
            directories.extend(path.ancestors().map(|ancestor| mount.mount_point.join(ancestor)));
        }
    }
    directories
}

#[cfg(test)]
mod tests {
    use procfs::{FromRead as _, ProcessCGroups};

    use super::*;

    fn headroom(files: &[(&str, &str)]) -> Option<MemoryHeadroom> {
        let directory = tempfile::tempdir().expect("a directory");
        for (name, content) in files {
            fs::write(directory.path().join(format!("memory.{name}")), format!("{content}\n")).expect("writes");
        }
        MemoryHeadroom::of_cgroup(directory.path())
    }

    #[test]
    fn page_cache_of_a_cgroup_counts_as_available() {
        let expected = Some(MemoryHeadroom { limit: 100, available: 60 });
        let stat = ("stat", "anon 40\nactive_file 20\ninactive_file 30");
        assert_eq!(headroom(&[("max", "100"), ("high", "max"), ("current", "90"), stat]), expected);
        assert_eq!(headroom(&[("max", "200"), ("high", "100"), ("current", "90"), stat]), expected);
        assert_eq!(headroom(&[("max", "max"), ("high", "max"), ("current", "90"), stat]), None);
        let stat = ("stat", "active_file 1\ntotal_active_file 20\ntotal_inactive_file 30");
        assert_eq!(headroom(&[("limit_in_bytes", "100"), ("usage_in_bytes", "90"), stat]), expected);
    }

    #[test]
    fn small_cgroup_overrides_the_host_once_the_sample_expires() {
        let cgroup = tempfile::tempdir().expect("a directory");
        fs::write(cgroup.path().join("memory.max"), "1000").expect("writes");
        fs::write(cgroup.path().join("memory.current"), "0").expect("writes");
        let monitor = MemoryMonitor { cgroups: vec![cgroup.path().into()], ..MemoryMonitor::fixed(true) };
        assert!(monitor.is_plentiful());
        *monitor.last_sample.lock() = Instant::now().checked_sub(SAMPLE_INTERVAL).map(|time| (time, true));
        assert!(!monitor.is_plentiful());
    }

    #[test]
    fn plentiful_memory_needs_a_share_and_a_minimum() {
        for (limit, available) in [(2 << 30, 1 << 30), (64 << 30, 16 << 30)] {
            assert!(MemoryHeadroom { limit, available }.is_plentiful());
            assert!(!MemoryHeadroom { limit, available: available - 1 }.is_plentiful());
        }
    }

    #[test]
    fn cgroups_are_found_up_to_their_mount_point() {
        let mounts = [
            "1 0 0:1 / /cpu rw - cgroup cgroup rw,cpu",
            "2 0 0:2 /pod /v1 rw - cgroup cgroup rw,memory",
            "3 0 0:3 / /v2 rw - cgroup2 cgroup2 rw",
        ];
        let mounts = mounts.map(|line| MountInfo::from_line(line).expect("a mount"));
        let cgroups = ProcessCGroups::from_read(&b"1:cpu:/x\n2:memory:/pod/a\n0::/b/c\n"[..]).expect("cgroups");
        assert_eq!(
            cgroup_directories(&mounts, &cgroups.0),
            ["/v1/a", "/v1", "/v2/b/c", "/v2/b", "/v2"].map(PathBuf::from)
        );
    }
}
