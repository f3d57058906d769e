//! The attributes of files and directories, and the defaults of a cluster.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use types::{ByteSize, InodeId, Name, Timestamp};

use crate::model::placement::{DirectoryPolicy, Spread};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    File,
    Directory,
    Symlink,
    Fifo,
    Socket,
    CharDevice,
    BlockDevice,
}

/// What `stat` tells.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Attributes {
    pub inode: InodeId,
    pub kind: Kind,
    /// Permission bits, including setuid, setgid and sticky; not the file type.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    pub length: ByteSize,
    pub atime: Timestamp,
    pub mtime: Timestamp,
    pub ctime: Timestamp,
    pub links: u32,
    /// Of files: wanted replicas and the longest block; zero for directories.
    pub replication: u8,
    pub block_size: ByteSize,
    /// Whether a writer holds the lease.
    pub writing: bool,
    /// Of directories.
    pub usage: Option<Usage>,
    /// Of directories that have one.
    pub quota: Option<Quota>,
    /// Of directories that have one of their own: how long what is below stays after its last modification.
    pub ttl: Option<Duration>,
    /// Of devices: the number, as its maker encoded it.
    pub device: Option<u64>,
    /// Of symbolic links: where it leads.
    #[serde(skip)]
    pub target: Option<Vec<u8>>,
    /// Whether it has an access control list that says more than the mode.
    pub access_acl: bool,
    /// Of directories: whether what is made in it inherits a list.
    pub default_acl: bool,
    /// Of files: how much of the length is holes. What lives with its inode has none.
    pub holes: ByteSize,
    /// Of files: how replicas are spread over racks; absent: as the cluster does it.
    pub spread: Option<Spread>,
    /// Of directories that say something of the files that are made below.
    pub policy: Option<DirectoryPolicy>,
    /// It has no extended attributes, for sure; access control lists do not count.
    #[serde(skip)]
    pub no_xattrs: bool,
}

impl Attributes {
    pub fn is_directory(&self) -> bool {
        self.kind == Kind::Directory
    }
}

/// Direct entries of a directory, and the sums over everything below it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Usage {
    /// Direct entries.
    pub entries: u64,
    /// Files below, at any depth.
    pub files: u64,
    /// Directories below, at any depth, this one not counted.
    pub directories: u64,
    /// Lengths of those files.
    pub bytes: u64,
    /// Lengths of those files times their wanted replicas.
    pub raw_bytes: u64,
}

/// Bounds on what lies below a directory; what is absent has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Quota {
    /// Of [`Usage::raw_bytes`].
    pub raw_bytes: Option<u64>,
    /// Of files and directories below together.
    pub inodes: Option<u64>,
}

/// One name of a directory, and what it names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Entry {
    #[serde(serialize_with = "name_as_text")]
    pub name: Name,
    pub attributes: Attributes,
}

fn name_as_text<S: serde::Serializer>(name: &Name, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(name)
}

/// When written bytes count as safe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// In the memory of all live members of the pipeline.
    Memory,
    /// `close` returns when they are on the disks of enough datanodes.
    #[default]
    Close,
    /// Every flush is a sync.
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

/// A text that should have been a durability level and is not.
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

/// What the cluster does unless an open says otherwise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Defaults {
    pub replication: u8,
    /// Absent: the leader does not say.
    pub spread: Option<Spread>,
    pub block_size: ByteSize,
    /// A file up to this length lives with its inode.
    pub inline_max: ByteSize,
    /// A file is closed, and a writer goes on, with no fewer replicas than this of a block.
    pub min_replicas: u8,
    pub durability: Durability,
    /// How long what was moved to the trash can be had back; absent: not at all.
    pub trash: Option<Duration>,
    /// A session that is silent for so long is over.
    pub session_timeout: Duration,
}
