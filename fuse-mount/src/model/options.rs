//! The options of a mount.

use std::path::PathBuf;
use std::time::Duration;

use types::{ByteSize, Path};

/// A feature that a mount can disable, as in mount(8).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DisabledFeature {
    /// `nosuid`: setuid and setgid have no effect.
    Privileges,
    /// `nodev`: device files cannot be opened.
    Devices,
    /// `noexec`: files cannot be executed.
    Programs,
}

/// The policy for updating access times, as in mount(8).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccessTimes {
    /// `noatime`: never.
    Ignored,
    /// `relatime`: on the first read after a change, or after a day.
    Relative,
    /// `strictatime`: on each read that the page cache does not serve.
    Strict,
}

/// The latest point at which a change becomes durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DurabilityMode {
    /// Data is durable when close(2) returns, and any other change when its system call returns.
    Close,
    /// Changes are durable when fsync(2) returns, as on a local disk.
    Fsync,
}

/// The configuration of a mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FuseOptions {
    /// The name of the cluster in mount(8) and df(1), which show `SOURCE:DIRECTORY`.
    pub source: String,
    /// Overrides the displayed device name. `mount -a` recognizes an fstab entry as mounted only by its exact device.
    pub device: Option<String>,
    /// The directory of the namespace that is mounted.
    pub subdir: Path,
    pub read_only: bool,
    pub access_times: AccessTimes,
    /// Whether a write returns only when it is durable.
    pub synchronous: bool,
    pub durability: DurabilityMode,
    /// The features that the kernel disables, regardless of file modes.
    pub refused: Vec<DisabledFeature>,
    /// Whether users other than the mounting one have access.
    pub allow_other: bool,
    /// Whether uid 0 of this machine acts as `nobody` in the cluster.
    pub root_squash: bool,
    /// The component that checks paths. `None` follows [`client::PATH_CHECKS_ATTRIBUTE`] of the mounted directory.
    pub path_checks: Option<PathChecks>,
    /// The source of the callers' groups. `None` selects the cluster for a mount that only a signed-in user can access.
    pub groups: Option<GroupSource>,
    /// The time for which the kernel may cache attributes and names. Remote changes invalidate them at once, so this
    /// bounds staleness only while the cluster is unreachable. Unwatched entries are cached for at most a second. Zero
    /// disables caching.
    pub attr_timeout: Duration,
    /// How long a request waits for the cluster before it fails. After that, requests fail at once until a namenode answers.
    pub timeout: Duration,
    pub lost_locks: FencingScope,
    pub directory_offsets: DirectoryOffsets,
    /// The memory for dirty data, over all files.
    pub write_memory: ByteSize,
    /// The number of threads that read requests from the kernel.
    pub threads: usize,
    /// The socket of a [`Keeper`](crate::Keeper). The mount then outlives its process, and a new one at the same point resumes it.
    pub keeper: Option<PathBuf>,
}

/// The descriptors that fail when a session ends with locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FencingScope {
    /// The descriptors that held the locks.
    File,
    /// All descriptors of files that were open, for programs that guard many files with one lock.
    Mount,
}

/// The kind of offsets that listings return.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DirectoryOffsets {
    /// Hashes of 63 bits, which are valid on every mount. Only programs that are known to have 32 bits get short ones.
    Stable,
    /// Small numbers for all programs, which are valid only in their descriptor.
    Short,
}

/// The component that checks the directories above a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PathChecks {
    /// The cluster checks every ancestor, starting at its root.
    Cluster,
    /// Only the kernel checks, starting where the path is resolved from: a bind mount, a working directory or a
    /// descriptor.
    Kernel,
}

/// The source of the groups with which a process acts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupSource {
    /// The process has its own groups. The kernel checks permissions before the cluster does.
    Process,
    /// The process has the groups of its user in the cluster. The kernel does not know them, and checks no permissions.
    Cluster,
}

impl FuseOptions {
    pub(crate) fn has_cluster_groups(&self) -> bool {
        self.groups == Some(GroupSource::Cluster)
    }
}

impl Default for FuseOptions {
    fn default() -> Self {
        Self {
            source: "ashlar".to_owned(),
            device: None,
            subdir: Path::root(),
            read_only: false,
            access_times: AccessTimes::Relative,
            synchronous: false,
            durability: DurabilityMode::Close,
            refused: Vec::new(),
            allow_other: false,
            root_squash: false,
            path_checks: None,
            groups: None,
            attr_timeout: Duration::from_secs(60),
            timeout: Duration::from_secs(60),
            lost_locks: FencingScope::File,
            directory_offsets: DirectoryOffsets::Stable,
            write_memory: ByteSize::mib(256),
            threads: 4,
            keeper: None,
        }
    }
}
