//! Raft snapshots, which transfer the state to a member that the log can no longer bring up to date.
//!
//! The source creates a checkpoint of its store (`state-snapshot-<index>/`, hard links) and describes it in a
//! [`Manifest`]. Raft's message carries only the manifest. The follower pulls the files into `state-incoming/`, and
//! steps the message once it has them all. It then swaps the state directory and resets the log to the snapshot's
//! index.
//!
//! Invariants, cited by tests:
//! 1. Raft sees a snapshot only when all its files are synced on the follower, with the lengths and checksums of the
//!    manifest, and both members have read all its rows.
//! 2. An interrupted pull resumes where it stopped. A file that does not match the manifest is fetched again or
//!    refused.
//! 3. An installation that is interrupted at any step is completed by the next start, before anything is served.
//! 4. While a checkpoint is in use, the log is not truncated past it, so that its receiver can catch up from the log.

mod export;
mod install;
mod staging;
#[cfg(test)]
mod tests;

use consensus::Manifest;

pub(crate) use export::{SnapshotExport, SnapshotExporter, SnapshotExports};
pub use install::InstallError;
pub(crate) use install::{MemberDirectory, finish, install};
pub(crate) use staging::{IncomingFile, SnapshotStaging, StagingError};

/// A request to pull a snapshot from a member.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotFetch {
    pub(crate) from: u64,
    pub(crate) manifest: Manifest,
}
