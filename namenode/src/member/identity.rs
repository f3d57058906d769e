//! The identity file of a namenode's directory, which names its cluster and member. A directory with a missing or
//! foreign identity is refused, so that an empty mount point or a wrong path never becomes an empty cluster.
//!
//! 1. The founding members are formatted together, and each directory lists the disk ids of all of them. No directory
//!    can thus be mistaken for another member, even before the first log entry.
//! 2. A directory that is formatted later gets a node id that the cluster has never used, and votes only once the log
//!    makes it a voter.
//! 3. A directory is marked `begun` before its first vote. If its log or state is missing after that, it was wiped and
//!    must never rejoin.
//! 4. A member that another one rejects permanently records the reason in its directory, and never rejoins.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use consensus::{Group, GroupMember};
use serde::{Deserialize, Serialize};
use tracing::{info, warn};
use types::{ClusterId, DiskId};

const IDENTITY_FILE: &str = "identity.toml";
/// The current version of the file. Version 1 has no disk ids, so it cannot distinguish two directories with the same
/// node id.
const VERSION: u32 = 2;
const QUARANTINE_FILE: &str = "quarantine";
/// The mode of the directory. It is private because the log and the state contain file names and inline content.
const DIR_MODE: u32 = 0o700;

/// The contents of the identity file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DirectoryIdentity {
    version: u32,
    cluster: ClusterId,
    node: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) disk: Option<DiskId>,
    /// Whether the directory has participated in the cluster (invariant 3).
    #[serde(default)]
    begun: bool,
    /// The founding members (invariant 1). Members that join later also need them, because the log starts with that
    /// group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) founders: Vec<Founder>,
}

/// One of the initial members of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Founder {
    pub node: u64,
    pub disk: DiskId,
}

#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error("{path} is missing: format the directory first, or check that its disk is mounted")]
    Missing { path: PathBuf },
    #[error("{path} is not a valid identity file: {reason}")]
    Unreadable { path: PathBuf, reason: String },
    #[error("{path} has version {version}; this program supports versions up to {VERSION}")]
    Version { path: PathBuf, version: u32 },
    #[error("{path} belongs to node {node} of cluster {cluster}")]
    Foreign { path: PathBuf, cluster: ClusterId, node: u64 },
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("{path} exists, but the directories of the other members are not formatted")]
    Partial { path: PathBuf },
    #[error("no source of randomness: {0}")]
    Random(String),
    #[error("{dir} is quarantined: {reason}. It is permanently excluded from the cluster. {QUARANTINE_REMEDY}")]
    Quarantined { dir: PathBuf, reason: String },
}

/// The remedy that error messages give for a quarantined member.
pub(crate) const QUARANTINE_REMEDY: &str = "Move the directory away, remove the member (ashlar admin raft remove), and join \
                                  with a new one (ashlar init --join)";

impl DirectoryIdentity {
    /// Returns the initial Raft group. For a version 1 directory, that is the members from 1 to `member_count`.
    pub(crate) fn founders(&self, member_count: usize) -> Group {
        if self.version == 1 {
            let voters: Vec<u64> = (1..=member_count as u64).collect();
            return Group::of(&voters);
        }
        let member =
            |founder: &Founder| GroupMember { node: founder.node, address: String::new(), disk: Some(founder.disk) };
        Group::founding(self.founders.iter().map(member).collect())
    }
}

fn random_disk_id() -> Result<DiskId, IdentityError> {
    let mut id = [0; 16];
    getrandom::fill(&mut id).map_err(|error| IdentityError::Random(error.to_string()))?;
    Ok(DiskId::from_bytes(id))
}

/// Formats `dirs` as the founding members of `cluster`, numbered from 1. Idempotent. Fails if a directory has another
/// identity, or if only some are formatted.
pub fn found(dirs: &[PathBuf], cluster: ClusterId) -> Result<(), IdentityError> {
    let mut identity_files = Vec::new();
    for (dir, node) in dirs.iter().zip(1..) {
        match check(dir, cluster, node) {
            Ok(_) => identity_files.push(dir.join(IDENTITY_FILE)),
            Err(IdentityError::Missing { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    match identity_files.pop() {
        Some(_) if identity_files.len() + 1 == dirs.len() => return Ok(()),
        Some(path) => return Err(IdentityError::Partial { path }),
        None => {}
    }
    let disks: Result<Vec<DiskId>, _> = dirs.iter().map(|_| random_disk_id()).collect();
    let founders: Vec<Founder> = (1..).zip(disks?).map(|(node, disk)| Founder { node, disk }).collect();
    for (dir, Founder { node, disk }) in dirs.iter().zip(&founders) {
        let node = *node;
        let disk = Some(*disk);
        let founders = founders.clone();
        write(dir, &DirectoryIdentity { version: VERSION, cluster, node, disk, begun: false, founders })?;
    }
    Ok(())
}

/// Returns a founder with a random disk id, to be the only member of a restored cluster.
pub(crate) fn new_founder(node: u64) -> Result<Founder, IdentityError> {
    Ok(Founder { node, disk: random_disk_id()? })
}

/// Formats `dir` for the only founder of a cluster.
pub(crate) fn write_founder(dir: &Path, cluster: ClusterId, founder: Founder) -> Result<(), IdentityError> {
    let Founder { node, disk } = founder;
    write(
        dir,
        &DirectoryIdentity { version: VERSION, cluster, node, disk: Some(disk), begun: false, founders: vec![founder] },
    )
}

/// Formats `dir` for a member that will be added to `cluster`, and returns its disk id. Idempotent. Fails if the
/// directory has another identity.
pub fn join(dir: &Path, cluster: ClusterId, node: u64, founders: &[Founder]) -> Result<DiskId, IdentityError> {
    match check(dir, cluster, node) {
        Err(IdentityError::Missing { .. }) => {}
        Ok(DirectoryIdentity { disk: Some(disk), .. }) => return Ok(disk),
        Ok(_) => return Err(IdentityError::Foreign { path: dir.join(IDENTITY_FILE), cluster, node }),
        Err(error) => return Err(error),
    }
    let disk = random_disk_id()?;
    let founders = founders.to_vec();
    write(dir, &DirectoryIdentity { version: VERSION, cluster, node, disk: Some(disk), begun: false, founders })?;
    Ok(disk)
}

/// Replaces a small file atomically and durably.
pub(crate) fn replace(dir: &Path, name: &str, text: &str) -> Result<(), IdentityError> {
    let path = dir.join(name);
    let write = || {
        create_private(dir)?;
        let temporary = dir.join(format!("{name}.new"));
        let mut file = File::create(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, &path)?;
        // The rename itself must survive a power cut before anything is stored next to it.
        File::open(dir)?.sync_all()
    };
    write().map_err(|source| IdentityError::Io { path: path.clone(), source })
}

fn write(dir: &Path, identity: &DirectoryIdentity) -> Result<(), IdentityError> {
    let text = toml::to_string(identity)
        .map_err(|error| IdentityError::Unreadable { path: dir.join(IDENTITY_FILE), reason: error.to_string() })?;
    replace(dir, IDENTITY_FILE, &text)
}

/// Checks that `dir` is the directory of member `node` of `cluster`.
pub(crate) fn check(dir: &Path, cluster: ClusterId, node: u64) -> Result<DirectoryIdentity, IdentityError> {
    let path = dir.join(IDENTITY_FILE);
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Err(IdentityError::Missing { path }),
        Err(source) => return Err(IdentityError::Io { path, source }),
    };
    let identity: DirectoryIdentity = toml::from_str(&text)
        .map_err(|error| IdentityError::Unreadable { path: path.clone(), reason: error.to_string() })?;
    if !(1..=VERSION).contains(&identity.version) {
        return Err(IdentityError::Version { path, version: identity.version });
    }
    if (identity.cluster, identity.node) != (cluster, node) {
        return Err(IdentityError::Foreign { path, cluster: identity.cluster, node: identity.node });
    }
    Ok(identity)
}

/// Creates a directory that other users cannot read.
pub(crate) fn create_private(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(DIR_MODE).create(dir)
}

/// Restricts a world-accessible directory, as older releases created it. Leaves a directory alone if it belongs to
/// another user, or if it only grants group access, which is an operator's choice.
fn restrict_permissions(dir: &Path) -> io::Result<()> {
    let directory = File::open(dir)?;
    let metadata = directory.metadata()?;
    let old = metadata.mode() & 0o7777;
    let new = metadata.mode() & (0o7000 | DIR_MODE);
    if old & 0o007 != 0 && metadata.uid() == rustix::process::geteuid().as_raw() {
        directory.set_permissions(Permissions::from_mode(new))?;
        info!(path = %dir.display(), old = format!("{old:04o}"), new = format!("{new:04o}"), "restricted the permissions of a directory");
    }
    Ok(())
}

/// Like [`check`], but also refuses a wiped or quarantined directory (invariants 3 and 4). Must run before the store
/// and the log are opened.
pub(crate) fn admit(dir: &Path, cluster: ClusterId, node: u64) -> Result<DirectoryIdentity, IdentityError> {
    let identity = check(dir, cluster, node)?;
    if let Err(error) = restrict_permissions(dir) {
        warn!(path = %dir.display(), %error, "other users may be able to read this directory");
    }
    let quarantine_error = |reason: String| IdentityError::Quarantined { dir: dir.to_owned(), reason };
    let marker = dir.join(QUARANTINE_FILE);
    match fs::read_to_string(&marker) {
        Ok(reason) => return Err(quarantine_error(reason.trim().to_owned())),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(source) => return Err(IdentityError::Io { path: marker, source }),
    }
    let is_missing = |name: &&str| !dir.join(name).exists();
    // The state directory is briefly absent while a Raft snapshot is installed.
    let is_installing = dir.join("state-install").exists();
    match ["log/watermark", "state/CURRENT"].iter().find(|name| is_missing(name)) {
        Some(name) if identity.begun && !(is_installing && name.starts_with("state")) => {
            Err(quarantine_error(format!("it has participated in the cluster, but {name} is missing")))
        }
        _ => Ok(identity),
    }
}

/// Marks the directory as `begun` (invariant 3). Its log and state must exist, but may be empty.
pub(crate) fn begin(dir: &Path, identity: &DirectoryIdentity) -> Result<(), IdentityError> {
    if identity.begun || identity.disk.is_none() {
        return Ok(());
    }
    for subdir in ["log", "state"] {
        let path = dir.join(subdir);
        // Sync the directories first, so that a power loss cannot keep the `begun` flag and lose their files.
        let result = File::open(&path).and_then(|subdir| subdir.sync_all());
        result.map_err(|source| IdentityError::Io { path, source })?;
    }
    write(dir, &DirectoryIdentity { begun: true, ..identity.clone() })
}

/// Records that the directory is permanently excluded from the cluster (invariant 4).
pub(crate) fn quarantine(dir: &Path, reason: &str) -> Result<(), IdentityError> {
    replace(dir, QUARANTINE_FILE, reason)
}

#[cfg(test)]
mod tests;
