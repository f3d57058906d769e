//! The attributes of files and directories, and the defaults of a cluster.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use types::{ByteSize, InodeId, Name, Timestamp};

use crate::model::placement::{DirectoryPolicy, Spread};

/// The type of an inode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link.
    Symlink,
    /// A named pipe.
    Fifo,
    /// A Unix domain socket.
    Socket,
    /// A character device.
    CharDevice,
    /// A block device.
    BlockDevice,
}

/// The attributes of a file, directory or other inode, as returned by [`Client::stat`](crate::Client::stat).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Attributes {
    /// The inode number.
    pub inode: InodeId,
    /// The file type.
    pub kind: Kind,
    /// The permission bits, including setuid, setgid and sticky, but not the file type.
    pub mode: u32,
    /// The user id of the owner.
    pub uid: u32,
    /// The group id.
    pub gid: u32,
    /// The length in bytes.
    pub length: ByteSize,
    /// The time of the last recorded access.
    pub atime: Timestamp,
    /// The time of the last modification of the content.
    pub mtime: Timestamp,
    /// The time of the last change to the inode.
    pub ctime: Timestamp,
    /// The number of hard links.
    pub links: u32,
    /// The target number of replicas of each block of a file; zero for directories.
    pub replication: u8,
    /// The maximum length of a block of a file; zero for directories.
    pub block_size: ByteSize,
    /// Whether a writer holds the lease on the file.
    pub writing: bool,
    /// The usage of a directory; `None` for other inodes.
    pub usage: Option<Usage>,
    /// The quota of a directory, if it has one.
    pub quota: Option<Quota>,
    /// The time to live set on this directory itself, if any.
    ///
    /// Files below the directory are removed this long after their last modification.
    pub ttl: Option<Duration>,
    /// The device number of a device file, as encoded by its creator.
    pub device: Option<u64>,
    /// The target of a symbolic link.
    #[serde(skip)]
    pub target: Option<Vec<u8>>,
    /// Whether the inode has an access control list that the mode alone cannot express.
    pub access_acl: bool,
    /// Whether a directory has a default access control list, which new entries inherit.
    pub default_acl: bool,
    /// The number of bytes of a file's length that are holes; zero for inline content.
    pub holes: ByteSize,
    /// The spread of a file's replicas over racks; `None` means the cluster's default.
    pub spread: Option<Spread>,
    /// The policy that a directory sets for files created below it, if any.
    pub policy: Option<DirectoryPolicy>,
    /// Whether the inode is known to have no extended attributes, not counting access control lists.
    #[serde(skip)]
    pub no_xattrs: bool,
}

impl Attributes {
    /// Returns whether the inode is a directory.
    pub fn is_directory(&self) -> bool {
        self.kind == Kind::Directory
    }
}

/// The number of direct entries of a directory, and totals for its whole subtree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Usage {
    /// The number of direct entries.
    pub entries: u64,
    /// The number of files in the subtree.
    pub files: u64,
    /// The number of directories in the subtree, excluding this one.
    pub directories: u64,
    /// The total length of the files in the subtree, in bytes.
    pub bytes: u64,
    /// The sum of each file's length multiplied by its replication, in bytes.
    pub raw_bytes: u64,
}

/// The limits on the subtree of a directory, where `None` means unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Quota {
    /// The limit on [`Usage::raw_bytes`].
    pub raw_bytes: Option<u64>,
    /// The limit on the combined number of files and directories in the subtree.
    pub inodes: Option<u64>,
}

/// A directory entry: a name and the attributes of its inode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Entry {
    /// The name within the directory.
    #[serde(serialize_with = "name_as_text")]
    pub name: Name,
    /// The attributes of the inode that the name refers to.
    pub attributes: Attributes,
}

fn name_as_text<S: serde::Serializer>(name: &Name, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(name)
}

/// The durability level of a write, which determines when written bytes count as durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// Bytes count as durable once they are in the memory of all live datanodes of the pipeline.
    ///
    /// A file that is not atomic still has its full blocks synced, so that a sync covers all bytes of its writer.
    Memory,
    /// Bytes are on the disks of enough datanodes when `close` returns.
    #[default]
    Close,
    /// Every flush also syncs to disk.
    Always,
}

impl fmt::Display for Durability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Memory => "memory",
            Self::Close => "close",
            Self::Always => "always",
        })
    }
}

/// The error returned when a string is not a valid [`Durability`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a durability level; write memory, close or always")]
pub struct ParseDurabilityError(String);

impl FromStr for Durability {
    type Err = ParseDurabilityError;

    fn from_str(text: &str) -> Result<Self, ParseDurabilityError> {
        match text {
            "memory" => Ok(Self::Memory),
            "close" => Ok(Self::Close),
            "always" => Ok(Self::Always),
            _ => Err(ParseDurabilityError(text.to_owned())),
        }
    }
}

/// The cluster's default settings, which apply unless the options of an operation override them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Defaults {
    /// The default number of replicas of each block.
    pub replication: u8,
    /// The default spread of replicas over racks; `None` if the leader does not report it.
    pub spread: Option<Spread>,
    /// The default maximum length of a block.
    pub block_size: ByteSize,
    /// The maximum length of a file that is stored inline.
    pub inline_max: ByteSize,
    /// The minimum number of replicas of a block that a writer needs to continue or to close a file.
    pub min_replicas: u8,
    /// The default durability level.
    pub durability: Durability,
    /// The time for which items in the trash can be restored; `None` if the trash is disabled.
    pub trash: Option<Duration>,
    /// The time without contact after which a session expires.
    pub session_timeout: Duration,
}
