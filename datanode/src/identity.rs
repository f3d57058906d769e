//! The identity files of a volume. A directory without an identity, or with another cluster's identity, is never
//! written to: it may be the empty mount point of a missing disk.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt as _, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::FlockOperation;
use serde::{Deserialize, Serialize};
use tls::NodeAddress;
use tracing::{info, warn};
use types::{ClusterId, NodeId, StorageId};

use crate::disk_error::DiskErrorKind;
use crate::replica::{FINAL, WRITING};

pub(crate) const VOLUME_FILE: &str = "volume.toml";
const NODE_FILE: &str = "node.toml";
const USAGE_FILE: &str = "usage.toml";
const NAMENODES_FILE: &str = "namenodes.toml";
const LOG_POSITION_FILE: &str = "log-position.toml";
/// The file that holds the progress of the scrub.
pub(crate) const SCRUB_FILE: &str = "scrub";
/// The format version of a new volume.
const FORMAT: u32 = 1;
/// The format version of a volume that has had a container.
const CONTAINER_FORMAT: u32 = 2;
/// The mode of a volume's root. Other users can reach the local socket but cannot list the directory.
const VOLUME_MODE: u32 = 0o711;
/// The mode of the directories that hold replicas.
const PRIVATE_MODE: u32 = 0o700;
/// The maximum number of bytes read from one of the TOML files, which are only a few lines long.
const MAX_FILE: u64 = 64 << 10;

/// The reason why a directory cannot be used as a volume.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error(
        "{0} has no {VOLUME_FILE}: its disk is not mounted, or it is new. Mount it, or make it a new, empty volume with `ashlar datanode -c FILE format {0}`; then restart the datanode",
        .path.display()
    )]
    Missing { path: PathBuf },
    #[error("{} belongs to cluster {found}, not to {expected}", .path.display())]
    OtherCluster { path: PathBuf, found: ClusterId, expected: ClusterId },
    #[error("{} has format {found}; this software reads {FORMAT} and {CONTAINER_FORMAT}", .path.display())]
    Format { path: PathBuf, found: u32 },
    #[error("{} cannot be read: {reason}", .path.display())]
    Unreadable { path: PathBuf, reason: String },
    #[error("{} is already a volume of cluster {cluster}", .path.display())]
    Formatted { path: PathBuf, cluster: ClusterId },
    #[error("{} is in use by another process", .path.display())]
    InUse { path: PathBuf },
    #[error("{} is already a volume of this datanode ({node})", .path.display())]
    OwnVolume { path: PathBuf, node: NodeId },
    #[error(
        "{0} belongs to {found}, but another volume of this configuration belongs to {expected}; \
         if the disk was moved here, run `ashlar datanode -c FILE adopt {0}`",
        .path.display()
    )]
    OtherNode { path: PathBuf, found: NodeId, expected: NodeId },
    #[error("{} is listed twice, or is a copy of another volume: both have storage id {storage}", .path.display())]
    Twice { path: PathBuf, storage: StorageId },
    #[error("{}: {reason}", .path.display())]
    Io { path: PathBuf, reason: io::Error },
}

impl IdentityError {
    /// Returns whether the cause is a missing or broken disk rather than a wrong configuration.
    pub(crate) const fn is_disk_fault(&self) -> bool {
        match self {
            Self::Missing { .. } | Self::Unreadable { .. } | Self::Io { .. } => true,
            Self::OtherCluster { .. }
            | Self::Format { .. }
            | Self::Formatted { .. }
            | Self::InUse { .. }
            | Self::OwnVolume { .. }
            | Self::OtherNode { .. }
            | Self::Twice { .. } => false,
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct VolumeFile {
    format: u32,
    cluster: ClusterId,
    storage: StorageId,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct NodeFile {
    node: NodeId,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct UsageFile {
    replicas: u64,
    bytes: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct NamenodesFile {
    addresses: BTreeSet<NodeAddress>,
}

/// An entry of the Raft log that a leader has applied. Later entries compare greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LogPosition {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

/// The number of complete replicas and their disk space in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct VolumeUsage {
    pub(crate) replicas: u64,
    pub(crate) bytes: u64,
}

/// A volume's identity, and the lock that keeps other processes off it.
#[derive(Debug)]
pub(crate) struct VolumeIdentity {
    pub(crate) storage: StorageId,
    /// The datanode under which the volume is registered, if any.
    pub(crate) node: Option<NodeId>,
    lock: File,
}

/// Formats a directory as a volume of `cluster`, creating it if necessary, and returns its new storage id. Fails if it
/// is a volume already.
pub fn format(volume: &Path, cluster: ClusterId) -> Result<StorageId, IdentityError> {
    let io_error = |reason| IdentityError::Io { path: volume.to_owned(), reason };
    make_directory(volume, VOLUME_MODE).map_err(io_error)?;
    match read_volume(volume) {
        Err(IdentityError::Missing { .. }) => {}
        Ok(existing_file) => {
            return Err(IdentityError::Formatted { path: volume.to_owned(), cluster: existing_file.cluster });
        }
        Err(error) => return Err(error),
    }
    make_replica_directories(volume).map_err(io_error)?;
    let storage = new_storage_id().map_err(io_error)?;
    let file = VolumeFile { format: FORMAT, cluster, storage };
    // The identity is written last, so that a volume that has one is complete.
    write_toml(volume, VOLUME_FILE, &file).map_err(io_error)?;
    Ok(storage)
}

/// Detaches a volume from its datanode, so that the one with the volumes `own` can use it with its replicas.
///
/// The volume gets a new storage id. The cluster finds its replicas there and verifies them, and those under the old id count as lost.
pub fn adopt(volume: &Path, cluster: ClusterId, own: &[PathBuf]) -> Result<StorageId, IdentityError> {
    let io_error = |reason| IdentityError::Io { path: volume.to_owned(), reason };
    let identity = VolumeIdentity::open(volume, cluster)?;
    let other_volumes = own.iter().filter(|other| *other != volume);
    let mut owners = other_volumes.filter_map(|other| read::<NodeFile>(other, NODE_FILE).ok().flatten());
    if let Some(node) =
        identity.node.filter(|node| owners.all(|owner| owner.node == *node) && own.iter().any(|path| path == volume))
    {
        return Err(IdentityError::OwnVolume { path: volume.to_owned(), node });
    }
    // The storage id changes first: without its node file, the volume would identify the new datanode as the old one.
    // An interrupted command can be repeated.
    let storage = new_storage_id().map_err(io_error)?;
    let owner = fs::metadata(volume.join(VOLUME_FILE)).map_err(io_error)?;
    write_toml(volume, VOLUME_FILE, &VolumeFile { storage, ..read_volume(volume)? }).map_err(io_error)?;
    // This fails unless the caller is root or the owner; in that case the datanode runs as the caller.
    let _ = std::os::unix::fs::chown(volume.join(VOLUME_FILE), Some(owner.uid()), Some(owner.gid()));
    for name in [SCRUB_FILE, NODE_FILE] {
        match fs::remove_file(volume.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io_error(error)),
            Ok(()) | Err(_) => {}
        }
    }
    File::open(volume).and_then(|directory| directory.sync_all()).map_err(io_error)?;
    Ok(storage)
}

fn new_storage_id() -> io::Result<StorageId> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    Ok(StorageId::from_bytes(bytes))
}

/// Checks that a directory is a volume of `cluster`, without locking it.
pub(crate) fn check(volume: &Path, cluster: ClusterId) -> Result<(), IdentityError> {
    let actual_cluster = read_volume(volume)?.cluster;
    let path = || volume.to_owned();
    if actual_cluster == cluster {
        Ok(())
    } else {
        Err(IdentityError::OtherCluster { path: path(), found: actual_cluster, expected: cluster })
    }
}

fn make_directory(path: &Path, mode: u32) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(mode).create(path)
}

/// Creates the directories for replicas if they are missing.
pub(crate) fn make_replica_directories(volume: &Path) -> io::Result<()> {
    [WRITING, FINAL].iter().try_for_each(|directory| make_directory(&volume.join(directory), PRIVATE_MODE))
}

/// Removes the access of other users to a volume that an older version created with open permissions. Failures are only
/// logged.
pub(crate) fn restrict_permissions(volume: &Path) {
    let directories = [(volume.to_owned(), VOLUME_MODE)];
    let directories = directories.into_iter().chain([WRITING, FINAL].map(|name| (volume.join(name), PRIVATE_MODE)));
    for (path, mode) in directories {
        if let Err(error) = restrict_directory(&path, mode) {
            warn!(path = %path.display(), %error, "other users may be able to read this directory");
        }
    }
}

/// Clears the permission bits beyond `mode` if any of them applies to other users. Access for the group alone is an
/// operator's choice and is kept. A directory of another user is not changed.
fn restrict_directory(path: &Path, mode: u32) -> io::Result<()> {
    let directory = File::open(path)?;
    let metadata = directory.metadata()?;
    let old = metadata.mode() & 0o7777;
    let new = metadata.mode() & (0o7000 | mode);
    if old & !mode & 0o007 != 0 && metadata.uid() == rustix::process::geteuid().as_raw() {
        directory.set_permissions(Permissions::from_mode(new))?;
        info!(path = %path.display(), old = format!("{old:04o}"), new = format!("{new:04o}"), "restricted the permissions of a directory");
    }
    Ok(())
}

impl VolumeIdentity {
    /// Opens a volume of `cluster` and locks it.
    pub(crate) fn open(volume: &Path, cluster: ClusterId) -> Result<Self, IdentityError> {
        let volume_file = read_volume(volume)?;
        if volume_file.cluster != cluster {
            let path = volume.to_owned();
            return Err(IdentityError::OtherCluster { path, found: volume_file.cluster, expected: cluster });
        }
        let io_error = |reason| IdentityError::Io { path: volume.to_owned(), reason };
        let lock = File::open(volume.join(VOLUME_FILE)).map_err(io_error)?;
        rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive).map_err(|errno| match errno {
            rustix::io::Errno::WOULDBLOCK => IdentityError::InUse { path: volume.to_owned() },
            _ => io_error(errno.into()),
        })?;
        let node = read::<NodeFile>(volume, NODE_FILE)?.map(|file| file.node);
        Ok(Self { storage: volume_file.storage, node, lock })
    }
}

impl Drop for VolumeIdentity {
    /// Unlocks explicitly. Closing is not enough while another thread spawns a process, because the child has a copy of
    /// the descriptor.
    fn drop(&mut self) {
        let _ = rustix::fs::flock(&self.lock, FlockOperation::Unlock);
    }
}

/// Checks that the volume is still mounted and still has the id `storage`. [`IdentityError::Io`] means that this process
/// lacks the descriptors or the memory to find out.
pub(crate) fn check_present(volume: &Path, storage: StorageId) -> Result<(), IdentityError> {
    let actual_storage = read_volume(volume)?.storage;
    if actual_storage == storage {
        Ok(())
    } else {
        Err(IdentityError::Unreadable {
            path: volume.to_owned(),
            reason: format!("it is now storage {actual_storage}"),
        })
    }
}

/// Raises the format, so that older programs refuse the volume instead of missing replicas. One digit changes in place, because the
/// file carries the lock of the volume and the time of its formatting.
pub(crate) fn upgrade_format_for_containers(volume: &Path) -> io::Result<()> {
    #[derive(Deserialize)]
    struct FormatField {
        format: toml::Spanned<u32>,
    }
    let mut file = File::options().read(true).write(true).open(volume.join(VOLUME_FILE))?;
    let FormatField { format } =
        toml::from_str(&io::read_to_string((&mut file).take(MAX_FILE))?).map_err(io::Error::other)?;
    if *format.get_ref() == FORMAT {
        let format_time = file.metadata()?.modified()?;
        file.write_all_at(CONTAINER_FORMAT.to_string().as_bytes(), format.span().end as u64 - 1)?;
        // Only the owner may set the time. A failure is harmless: the scrubber uses it only to bound the age of
        // unverified replicas.
        let _ = file.set_modified(format_time);
    }
    file.sync_all()
}

/// Records the datanode under which the volume is registered.
pub(crate) fn record_node(volume: &Path, node: NodeId) -> io::Result<()> {
    write_toml(volume, NODE_FILE, &NodeFile { node })
}

/// Records the usage of the volume.
pub(crate) fn record_usage(volume: &Path, VolumeUsage { replicas, bytes }: VolumeUsage) -> io::Result<()> {
    write_toml(volume, USAGE_FILE, &UsageFile { replicas, bytes })
}

/// Records where the namenodes listen.
pub(crate) fn record_namenodes(volume: &Path, addresses: BTreeSet<NodeAddress>) -> io::Result<()> {
    write_toml(volume, NAMENODES_FILE, &NamenodesFile { addresses })
}

/// Returns the recorded addresses of the namenodes, or an empty set if there is no record.
pub(crate) fn read_namenodes(volume: &Path) -> Result<BTreeSet<NodeAddress>, IdentityError> {
    Ok(read::<NamenodesFile>(volume, NAMENODES_FILE)?.unwrap_or_default().addresses)
}

pub(crate) fn record_log_position(volume: &Path, position: LogPosition) -> io::Result<()> {
    write_toml(volume, LOG_POSITION_FILE, &position)
}

pub(crate) fn read_log_position(volume: &Path) -> Result<Option<LogPosition>, IdentityError> {
    read(volume, LOG_POSITION_FILE)
}

/// Returns the time at which the volume was formatted. No replica on it is older.
pub(crate) fn formatted_at(volume: &Path) -> io::Result<std::time::SystemTime> {
    fs::metadata(volume.join(VOLUME_FILE))?.modified()
}

/// Returns the last recorded usage, if any. It is only an estimate to display until the inventory has finished.
pub(crate) fn read_usage(volume: &Path) -> Result<Option<VolumeUsage>, IdentityError> {
    let usage_file = read::<UsageFile>(volume, USAGE_FILE)?;
    Ok(usage_file.map(|UsageFile { replicas, bytes }| VolumeUsage { replicas, bytes }))
}

fn read_volume(volume: &Path) -> Result<VolumeFile, IdentityError> {
    let volume_file: VolumeFile =
        read(volume, VOLUME_FILE)?.ok_or_else(|| IdentityError::Missing { path: volume.to_owned() })?;
    if [FORMAT, CONTAINER_FORMAT].contains(&volume_file.format) {
        Ok(volume_file)
    } else {
        Err(IdentityError::Format { path: volume.to_owned(), found: volume_file.format })
    }
}

fn read<T: serde::de::DeserializeOwned>(volume: &Path, name: &str) -> Result<Option<T>, IdentityError> {
    let path = volume.join(name);
    let unreadable = |reason: String| IdentityError::Unreadable { path: path.clone(), reason };
    let text = match File::open(&path).and_then(|file| io::read_to_string(file.take(MAX_FILE))) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(reason) if DiskErrorKind::of(&reason) == DiskErrorKind::Resources => {
            return Err(IdentityError::Io { path, reason });
        }
        Err(error) => return Err(unreadable(error.to_string())),
    };
    toml::from_str(&text).map(Some).map_err(|error| unreadable(error.message().to_owned()))
}

fn write_toml(volume: &Path, name: &str, content: &impl Serialize) -> io::Result<()> {
    let text = toml::to_string(content).map_err(io::Error::other)?;
    replace_file(volume, name, text.as_bytes())
}

/// Replaces a file atomically and durably.
pub(crate) fn replace_file(volume: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    let temporary = volume.join(format!("{name}.new"));
    let mut file = File::create(&temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&temporary, volume.join(name))?;
    File::open(volume)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: ClusterId = ClusterId::from_bytes([1; 16]);

    #[test]
    fn unformatted_directory_is_refused() {
        let directory = tempfile::tempdir().expect("a directory");
        assert!(matches!(VolumeIdentity::open(directory.path(), CLUSTER), Err(IdentityError::Missing { .. })));
        let storage = format(directory.path(), CLUSTER).expect("formats");
        assert!(matches!(format(directory.path(), CLUSTER), Err(IdentityError::Formatted { .. })));
        let identity = VolumeIdentity::open(directory.path(), CLUSTER).expect("opens");
        assert_eq!((identity.storage, identity.node), (storage, None));
        assert!(matches!(VolumeIdentity::open(directory.path(), CLUSTER), Err(IdentityError::InUse { .. })));
        drop(identity);
        record_node(directory.path(), NodeId::new(5)).expect("writes");
        assert_eq!(VolumeIdentity::open(directory.path(), CLUSTER).expect("opens").node, Some(NodeId::new(5)));
        let other = ClusterId::from_bytes([2; 16]);
        assert!(matches!(VolumeIdentity::open(directory.path(), other), Err(IdentityError::OtherCluster { .. })));
    }

    #[test]
    fn only_unused_volume_of_other_datanode_is_adopted() {
        let directory = tempfile::tempdir().expect("a directory");
        let volumes = ["own", "moved"].map(|name| directory.path().join(name));
        for (volume, node) in volumes.iter().zip([5, 6]) {
            format(volume, CLUSTER).expect("formats");
            record_node(volume, NodeId::new(node)).expect("writes");
        }
        let [own, moved] = &volumes;
        assert!(matches!(adopt(own, CLUSTER, &volumes[..1]), Err(IdentityError::OwnVolume { .. })));
        let old_identity = VolumeIdentity::open(moved, CLUSTER).expect("opens");
        assert!(matches!(adopt(moved, CLUSTER, &volumes), Err(IdentityError::InUse { .. })));
        let old_storage = old_identity.storage;
        drop(old_identity);
        let new_storage = adopt(moved, CLUSTER, &volumes).expect("adopts");
        let new_identity = VolumeIdentity::open(moved, CLUSTER).expect("opens");
        assert_eq!((new_identity.storage, new_identity.node), (new_storage, None));
        assert_ne!(new_storage, old_storage);
    }

    #[test]
    fn other_users_can_reach_socket_but_not_replicas() {
        let directory = tempfile::tempdir().expect("a directory");
        let volume = directory.path().join("volume");
        let mode = |path: &Path| fs::metadata(path).expect("the path exists").mode() & 0o7777;
        let modes = || [mode(&volume), mode(&volume.join(FINAL)), mode(&volume.join(WRITING))];
        format(&volume, CLUSTER).expect("formats");
        assert_eq!(modes(), [0o711, 0o700, 0o700]);

        // The modes that older versions set, except that one directory has been restricted manually.
        fs::set_permissions(&volume, Permissions::from_mode(0o2755)).expect("sets the mode");
        fs::set_permissions(volume.join(FINAL), Permissions::from_mode(0o755)).expect("sets the mode");
        restrict_permissions(&volume);
        assert_eq!(modes(), [0o2711, 0o700, 0o700]);
        for custom_mode in [0o700, 0o750] {
            fs::set_permissions(&volume, Permissions::from_mode(custom_mode)).expect("sets the mode");
            restrict_permissions(&volume);
            assert_eq!(modes(), [custom_mode, 0o700, 0o700], "the operator's mode is kept");
        }
    }

    #[test]
    fn corrupt_or_missing_identity_is_refused() {
        let directory = tempfile::tempdir().expect("a directory");
        let storage = format(directory.path(), CLUSTER).expect("formats");
        assert!(check_present(directory.path(), storage).is_ok());
        assert!(check_present(directory.path(), StorageId::from_bytes([9; 16])).is_err());
        let file = directory.path().join(VOLUME_FILE);
        for garbage in [&b"\xff\xfe"[..], b"format = 1", b"", b"format = 9\ncluster = 7"] {
            fs::write(&file, garbage).expect("writes");
            assert!(matches!(VolumeIdentity::open(directory.path(), CLUSTER), Err(IdentityError::Unreadable { .. })));
        }
        fs::remove_file(&file).expect("removes");
        assert!(matches!(check_present(directory.path(), storage), Err(IdentityError::Missing { .. })));
    }
}
