//! Identifies the user of a kernel request.

use std::collections::HashMap;
use std::io::Read as _;
use std::time::{Duration, Instant};

use client::User;
use fuser::Request;
use nonpoison::Mutex;

/// The conventional unprivileged uid and gid. It stands for a squashed user, and for a request without ids, which only
/// id-mapped mounts send.
pub(crate) const NOBODY: u32 = 65_534;
/// The time for which the groups of a thread are reused.
const GROUPS_LIFETIME: Duration = Duration::from_millis(100);
/// The maximum number of cached threads. The cache is cleared when it is full.
const MAX_THREADS: usize = 1 << 10;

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
#[derive(Debug, Default)]
pub(crate) struct CallerCache(Mutex<HashMap<CallingThread, (User, Instant)>>);

impl CallerCache {
    /// Returns the user of a thread with its current groups, and caches it.
    pub(crate) fn read(&self, thread: CallingThread, now: Instant) -> User {
        let CallingThread { id, uid, gid } = thread;
        // Root needs no groups.
        if uid == 0 {
            return User { uid, gid, groups: Vec::new() };
        }
        let user = User { uid, gid, groups: groups(id) };
        let mut users = self.0.lock();
        if users.len() >= MAX_THREADS {
            users.clear();
        }
        users.insert(thread, (user.clone(), now));
        user
    }

    /// Returns the user of a thread if it was read within [`GROUPS_LIFETIME`].
    pub(crate) fn get(&self, thread: CallingThread, now: Instant) -> Option<User> {
        let users = self.0.lock();
        let (user, read_at) = users.get(&thread)?;
        (now.saturating_duration_since(*read_at) < GROUPS_LIFETIME).then(|| user.clone())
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
    fn cached_user_expires_and_serves_only_the_same_credentials() {
        let cache = CallerCache::default();
        let now = Instant::now();
        let thread = CallingThread { id: 0, uid: 1000, gid: 100 };
        let user = cache.read(thread, now);
        assert_eq!(cache.get(thread, now), Some(user));
        assert_eq!(cache.get(thread, now + GROUPS_LIFETIME), None);
        assert_eq!(cache.get(CallingThread { uid: 1001, ..thread }, now), None);
        assert_eq!(cache.get(CallingThread { gid: 101, ..thread }, now), None);
    }
}
