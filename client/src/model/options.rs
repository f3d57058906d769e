//! The options of operations on files and directories.

use types::{ByteSize, Timestamp};

use crate::model::attributes::Durability;

/// How a file is continued.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AppendOptions {
    /// When what is appended counts as safe; the cluster's default if absent.
    pub durability: Option<Durability>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MkdirOptions {
    /// Make missing parents too, and be content with a directory that is there.
    pub parents: bool,
    pub mode: u32,
    /// As in [`CreateOptions`].
    pub umask: u32,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
}

impl Default for MkdirOptions {
    fn default() -> Self {
        Self { parents: false, mode: 0o755, umask: 0, uid: None, gid: None }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateOptions {
    /// Replace a file that is there.
    pub overwrite: bool,
    /// Make missing parent directories.
    pub parents: bool,
    pub mode: u32,
    /// Bits that the mode loses, unless the directory has a default access control list: then that decides.
    pub umask: u32,
    /// The client's own user unless given; only the superuser may give another, or a group it is not in.
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    /// What the directory says if absent, or else the cluster's default, as below.
    pub replication: Option<u8>,
    pub block_size: Option<ByteSize>,
    pub durability: Option<Durability>,
    /// The file has no name until it is closed: nobody sees it half-written.
    pub atomic: bool,
    /// Recorded at close instead of the time of closing.
    pub mtime: Option<Timestamp>,
    /// How long the file will be, if known: spares the first block a round trip.
    pub size_hint: Option<u64>,
}

impl Default for CreateOptions {
    fn default() -> Self {
        Self {
            overwrite: false,
            parents: false,
            mode: 0o644,
            umask: 0,
            uid: None,
            gid: None,
            replication: None,
            block_size: None,
            durability: None,
            atomic: false,
            mtime: None,
            size_hint: None,
        }
    }
}

/// Attributes to change; what is absent stays.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AttrChange {
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub mtime: Option<Timestamp>,
    pub atime: Option<Timestamp>,
    /// Of files only; copies are made or removed in the background.
    pub replication: Option<u8>,
    /// Both times become the present, unless they are given. Whoever may write may do that.
    pub touch: bool,
    /// One of the times becomes the present. Both together are the same as `touch`.
    pub atime_now: bool,
    pub mtime_now: bool,
}

/// Whether an extended attribute may be there already.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum XattrMode {
    #[default]
    Any,
    /// It must not.
    Create,
    /// It must.
    Replace,
}

/// How a file is opened that is to live until it is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HandleOptions {
    /// Rights that the user must have.
    pub read: bool,
    pub write: bool,
    /// Make an empty file if nothing is there.
    pub create: Option<NewHandleFile>,
}

/// A file to make while opening it; what is absent is the user's or the cluster's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct NewHandleFile {
    pub mode: u32,
    /// As in [`CreateOptions`].
    pub umask: u32,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub replication: Option<u8>,
    pub block_size: Option<ByteSize>,
    /// Nothing may be there.
    pub exclusive: bool,
}

/// What a special file gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct NodeOptions {
    pub mode: u32,
    /// As in [`CreateOptions`].
    pub umask: u32,
    /// The number of a device, as its maker encodes it.
    pub device: u64,
}

/// What a change of content says besides the change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ContentOptions {
    /// Recorded instead of the present time.
    pub mtime: Option<Timestamp>,
    /// Take setuid and setgid away, as a write by anybody but the superuser does.
    pub clear_suid: bool,
    /// Of the blocks that are written; the cluster's default if absent.
    pub durability: Option<Durability>,
}
