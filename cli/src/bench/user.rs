//! Runs workloads as an ordinary user, because a mount skips some work for root, such as reading the caller's groups.
//!
//! Linux keeps credentials for each thread, so the servers in this process remain root.

use anyhow::Context as _;
use rustix::thread::{Gid, Uid, set_thread_groups, set_thread_res_gid, set_thread_res_uid};

const DROP_CACHES: &str = "/proc/sys/vm/drop_caches";

/// The user who makes the system calls of a workload.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub(super) struct WorkloadUser {
    /// Run the workloads with this user and group ID, which needs no account; requires root [default: the caller]
    #[arg(long, value_parser = clap::value_parser!(u32).range(..i64::from(u32::MAX)))]
    pub(super) uid: Option<u32>,
}

impl WorkloadUser {
    /// Runs `work`, and the threads that it starts, as this user.
    pub(super) fn run<T: Send>(self, work: impl FnOnce() -> anyhow::Result<T> + Send) -> anyhow::Result<T> {
        let Some(id) = self.uid else { return work() };
        in_new_thread(|| {
            switch_thread_to(id).with_context(|| format!("cannot act as user {id}; --uid requires root"))?;
            work()
        })
    }
}

/// A set of the kernel's caches.
#[derive(Debug, Clone, Copy)]
pub(super) enum KernelCaches {
    /// Dentries and inodes.
    Names,
    /// Dentries, inodes and clean pages.
    All,
}

impl KernelCaches {
    /// Drops the caches. Requires a process of root, and also works inside [`WorkloadUser::run`].
    pub(super) fn evict(self) -> anyhow::Result<()> {
        let selector = match self {
            Self::Names => "2",
            Self::All => "3",
        };
        in_new_thread(|| {
            set_thread_res_uid(Uid::ROOT, Uid::ROOT, Uid::ROOT).context("only root can drop the kernel's caches")?;
            std::fs::write(DROP_CACHES, selector).context(DROP_CACHES)
        })
    }
}

fn switch_thread_to(id: u32) -> rustix::io::Result<()> {
    let uid = Uid::from_raw(id);
    let gid = Gid::from_raw(id);
    set_thread_groups(&[gid])?;
    set_thread_res_gid(gid, gid, gid)?;
    // The saved id lets `KernelCaches::evict` become root again.
    set_thread_res_uid(uid, uid, Uid::ROOT)
}

fn in_new_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(work).join().expect("a workload does not panic"))
}

#[cfg(test)]
mod tests {
    use rustix::process::{getegid, geteuid};

    use super::*;

    #[test]
    fn only_threads_of_the_workload_change_their_user() {
        let caller = geteuid();
        let user = WorkloadUser { uid: Some(4000) };
        let ids = user.run(|| Ok(in_new_thread(|| (geteuid().as_raw(), getegid().as_raw()))));
        assert_eq!(ids.ok(), caller.is_root().then_some((4000, 4000)));
        assert_eq!(geteuid(), caller);
    }
}
