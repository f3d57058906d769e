//! The mount, as programs use it. One binary, so that it links once.

mod block_map;
mod coherence;
mod cold_lookups;
mod commit_limits;
mod delegations;
mod differential;
mod executables;
mod journal;
mod kept_writes;
mod life;
mod locks;
mod mappings;
mod old_files;
mod outage;
mod personal;
mod posix;
mod quota;
mod requests;
mod scripts;
mod shared;
mod snapshots;
mod two_mounts;
mod writers;

/// Says loudly that a test does not run, and why.
#[allow(clippy::print_stderr, reason = "a skipped test must not look like a passed one")]
fn skipped(test: &str) -> bool {
    match integration_tests::no_mounts_here() {
        Some(reason) => {
            eprintln!("SKIPPED: {test}: {reason}");
            true
        }
        None => false,
    }
}
