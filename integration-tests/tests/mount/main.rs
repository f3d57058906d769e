//! Tests of the FUSE mount through system calls. They share one binary to save link time.

mod allocation;
mod appends;
mod block_map;
mod cache_age;
mod coherence;
mod cold_lookups;
mod commit_limits;
mod delegations;
mod differential;
mod directory_offsets;
mod encrypted_files;
mod executables;
mod fencing;
mod file_handles;
mod free_space;
mod groups;
mod journal;
mod kept_writes;
mod life;
mod lock_delegations;
mod lock_refresh;
mod locks;
mod mappings;
mod old_files;
mod open_file_acl;
mod outage;
mod partitions;
mod person;
mod personal;
mod personal_rights;
mod posix;
mod privileges;
mod quota;
mod read_ahead;
mod requests;
mod root_acl;
mod scripts;
mod shared;
mod snapshots;
mod sqlite;
mod two_mounts;
mod write_only;
mod writers;

/// Returns whether mounts are unavailable on this machine, and if so reports the skipped test.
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
