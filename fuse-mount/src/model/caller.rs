//! Identifies the user of a kernel request.

use std::io::Read as _;
use std::time::Duration;

use client::User;
use fuser::Request;
use lookup_cache::LookupCache;

/// The conventional unprivileged uid and gid. It stands for a squashed user, and for a request without ids, which only
/// id-mapped mounts send.
pub(crate) const NOBODY: u32 = 65_534;
/// The time for which the groups of a thread are reused.
const GROUPS_LIFETIME: Duration = Duration::from_millis(100);

pub(crate) fn uid(request: &Request) -> u32 {
    request.uid().unwrap_or(NOBODY)
}

/// Returns whether the caller is known to be a 32-bit program. Its auxiliary vector begins with a small type and an
/// address; in a 64-bit program, the type alone fills these bytes. The executable is not read, as it may be in the mount.
pub(crate) fn is_32_bit(request: &Request) -> bool {
    let mut start = [0; 8];
    let auxv = std::fs::File::open(format!("/proc/{}/auxv", request.pid()));
    auxv.and_then(|mut auxv| auxv.read_exact(&mut start)).is_ok() && u64::from_ne_bytes(start) > u64::from(u32::MAX)
}

/// The credentials that the kernel sends with a request. They lack the supplementary groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct CallingThread {
    id: u32,
    uid: u32,
    gid: u32,
}

impl CallingThread {
    pub(crate) fn of(request: &Request) -> Self {
        Self { id: request.pid(), uid: uid(request), gid: request.gid().unwrap_or(NOBODY) }
    }
}

/// The users of recent callers. Reading a thread's groups from `/proc` costs as much as the rest of a small request.
#[derive(Debug)]
pub(crate) struct CallerCache(LookupCache<CallingThread, User>);

impl Default for CallerCache {
    fn default() -> Self {
        Self(LookupCache::new(|_| GROUPS_LIFETIME))
    }
}

impl CallerCache {
    /// Returns the user of a thread with its current groups, and caches it.
    pub(crate) fn read(&self, thread: CallingThread) -> User {
        let CallingThread { id, uid, gid } = thread;
        // Root needs no groups.
        if uid == 0 {
            return User { uid, gid, groups: Vec::new() };
        }
        self.0.refresh_with(thread, || User { uid, gid, groups: groups(id) })
    }

    /// Returns the user of a thread if it was read within [`GROUPS_LIFETIME`].
    pub(crate) fn get(&self, thread: CallingThread) -> Option<User> {
        self.0.cached(&thread)
    }
}

/// Returns the supplementary groups of a thread. If it has exited or is in another PID namespace, the list is empty,
/// which reduces its rights.
fn groups(thread: u32) -> Vec<u32> {
    let status = std::fs::read_to_string(format!("/proc/{thread}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("Groups:")).unwrap_or_default();
    line.split_ascii_whitespace().filter_map(|group| group.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_groups_are_read_from_proc() {
        let mut expected = User::of_process().groups;
        let mut actual = groups(std::process::id());
        expected.sort_unstable();
        actual.sort_unstable();
        assert_eq!(actual, expected);
        assert!(groups(0).is_empty());
    }

    #[test]
    fn cached_user_serves_only_the_same_credentials() {
        let cache = CallerCache(LookupCache::new(|_| Duration::MAX));
        let thread = CallingThread { id: 0, uid: 1000, gid: 100 };
        let user = cache.read(thread);
        assert_eq!(cache.get(thread), Some(user));
        assert_eq!(cache.get(CallingThread { uid: 1001, ..thread }), None);
        assert_eq!(cache.get(CallingThread { gid: 101, ..thread }), None);
    }
}
