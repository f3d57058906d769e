//! How a mount behaves.

use std::path::PathBuf;
use std::time::Duration;

use types::{ByteSize, Path};

/// What a mount may forbid, as mount(8) has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refused {
    /// `nosuid`: programs gain nothing by setuid and setgid.
    Privileges,
    /// `nodev`: devices are names only.
    Devices,
    /// `noexec`: nothing here is run.
    Programs,
}

/// When reading a file changes its access time, as mount(8) has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccessTimes {
    /// `noatime`
    Ignored,
    /// `relatime`: where a program could notice.
    Relative,
    /// `strictatime`: with each read that the kernel does not answer by itself.
    Strict,
}

/// When a change is durable at the latest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// Written data when close(2) returns, and any other change when its call does.
    Close,
    /// When fsync(2) returns, as on a local disk.
    Fsync,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// The name of the cluster in mount(8) and df(1), which show `SOURCE:DIRECTORY`.
    pub source: String,
    /// What they show instead. `mount -a` recognizes a line of fstab as mounted only by its exact device.
    pub device: Option<String>,
    /// The directory of the namespace that is mounted.
    pub subdir: Path,
    pub read_only: bool,
    pub access_times: AccessTimes,
    /// A write returns when it is durable.
    pub synchronous: bool,
    pub durability: Durability,
    /// What the kernel is to refuse here, whatever the files say.
    pub refused: Vec<Refused>,
    /// Other users than the one who mounts may use it.
    pub allow_other: bool,
    /// Uid 0 of this machine is `nobody` in the cluster.
    pub root_squash: bool,
    /// `None` follows [`client::PATH_CHECKS_ATTRIBUTE`] of the mounted directory.
    pub path_checks: Option<PathChecks>,
    /// How long the kernel may use attributes and names without asking. It is told at once of changes that are made
    /// elsewhere, so this bounds only what is missed when the cluster cannot be reached. What it cannot be told of it uses
    /// for a second at most. Zero: it always asks.
    pub attr_timeout: Duration,
    /// How long a request waits for the cluster before it fails. After that, requests fail at once until a namenode answers.
    pub timeout: Duration,
    /// Memory for data that is not written yet, of all files together.
    pub write_memory: ByteSize,
    /// Threads that take requests from the kernel.
    pub threads: usize,
    /// The socket of a [`Keeper`](crate::Keeper). The mount then outlives its process, and a new one at the same point resumes it.
    pub keeper: Option<PathBuf>,
}

/// The component that checks the directories above a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PathChecks {
    /// The cluster checks all of them, from its root.
    Cluster,
    /// Only the kernel checks, from where a path begins: a bind mount, a working directory or a descriptor.
    Kernel,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            source: "ashlar".to_owned(),
            device: None,
            subdir: Path::root(),
            read_only: false,
            access_times: AccessTimes::Relative,
            synchronous: false,
            durability: Durability::Close,
            refused: Vec::new(),
            allow_other: false,
            root_squash: false,
            path_checks: None,
            attr_timeout: Duration::from_secs(60),
            timeout: Duration::from_secs(60),
            write_memory: ByteSize::mib(256),
            threads: 4,
            keeper: None,
        }
    }
}
