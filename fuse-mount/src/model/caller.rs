//! Identifies the user of a kernel request.

use client::User;
use fuser::Request;

/// The conventional unprivileged uid and gid. It stands for a squashed user, and for a request without ids, which only
/// id-mapped mounts send.
pub(crate) const NOBODY: u32 = 65_534;

pub(crate) fn uid(request: &Request) -> u32 {
    request.uid().unwrap_or(NOBODY)
}

/// Returns the user of a request. The kernel supplies uid and gid; the supplementary groups are read from the calling
/// thread.
pub(crate) fn user_of(request: &Request) -> User {
    let uid = uid(request);
    let gid = request.gid().unwrap_or(NOBODY);
    // Root needs no groups, and reading them costs as much as the rest of a small request.
    let groups = if uid == 0 { Vec::new() } else { groups(request.pid()) };
    User { uid, gid, groups }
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
}
