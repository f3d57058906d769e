//! The options of operations on files and directories.

use types::{ByteSize, InodeId, Timestamp};

use crate::model::attributes::Durability;

/// The options of [`Client::append`](crate::Client::append).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AppendOptions {
    /// The durability level of the appended bytes; `None` means the cluster's default.
    pub durability: Option<Durability>,
}

/// The options of [`Client::mkdir`](crate::Client::mkdir).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MkdirOptions {
    /// Whether to create missing parents and accept an existing directory. Defaults to `false`.
    pub parents: bool,
    /// The permission bits. Defaults to `0o755`.
    pub mode: u32,
    /// The bits to clear from `mode`, as in [`CreateOptions::umask`]. Defaults to 0.
    pub umask: u32,
    /// The owner, as in [`CreateOptions::uid`].
    pub uid: Option<u32>,
    /// The group, as in [`CreateOptions::gid`].
    pub gid: Option<u32>,
}

impl Default for MkdirOptions {
    fn default() -> Self {
        Self { parents: false, mode: 0o755, umask: 0, uid: None, gid: None }
    }
}

/// The options for creating a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateOptions {
    /// Whether to replace an existing file. Defaults to `false`.
    pub overwrite: bool,
    /// Whether to create missing parent directories. Defaults to `false`.
    pub parents: bool,
    /// The permission bits. Defaults to `0o644`.
    pub mode: u32,
    /// The bits to clear from `mode`. Defaults to 0.
    ///
    /// If the directory has a default access control list, that list applies instead.
    pub umask: u32,
    /// The owner; `None` means the client's user. Only the superuser may specify another user.
    pub uid: Option<u32>,
    /// The group; `None` means the group of the client's user.
    ///
    /// Only the superuser may specify a group that it is not a member of.
    pub gid: Option<u32>,
    /// The number of replicas, from 1 to 32; `None` means the directory's policy, or else the cluster's default.
    pub replication: Option<u8>,
    /// The maximum length of a block; `None` means the cluster's default.
    pub block_size: Option<ByteSize>,
    /// The durability level; `None` means the cluster's default, and `close` for a copy.
    pub durability: Option<Durability>,
    /// Whether the file gets its name only when it is closed. Defaults to `false`.
    ///
    /// Readers never see an atomic file partially written.
    pub atomic: bool,
    /// The modification time to record at close; `None` means the time of closing.
    pub mtime: Option<Timestamp>,
    /// The expected length in bytes, if known, which saves a round trip for the first block.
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

/// A set of attribute changes. Fields that are `None` or `false` leave the attribute unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AttrChange {
    /// The new permission bits.
    pub mode: Option<u32>,
    /// The new owner.
    pub uid: Option<u32>,
    /// The new group.
    pub gid: Option<u32>,
    /// The new modification time.
    pub mtime: Option<Timestamp>,
    /// The new access time.
    pub atime: Option<Timestamp>,
    /// The new replication, for files only. Replicas are added or removed in the background.
    pub replication: Option<u8>,
    /// Whether to set both times to the current time, unless they are given explicitly.
    ///
    /// Write permission is sufficient for this.
    pub touch: bool,
    /// Whether to set the access time to the current time. Together with `mtime_now`, it equals `touch`.
    pub atime_now: bool,
    /// Whether to set the modification time to the current time. Together with `atime_now`, it equals `touch`.
    pub mtime_now: bool,
}

/// The precondition for setting an extended attribute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum XattrMode {
    /// The attribute is created or replaced.
    #[default]
    Any,
    /// The attribute must not exist.
    Create,
    /// The attribute must exist.
    Replace,
}

/// The options of [`Client::open_handle`](crate::Client::open_handle), which keeps a file alive until it is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HandleOptions {
    /// Whether the user must have read permission.
    pub read: bool,
    /// Whether the user must have write permission. From cluster level 4, the file then counts as open for writing.
    pub write: bool,
    /// The settings of an empty file to create if none exists; `None` creates nothing.
    pub create: Option<NewHandleFile>,
}

/// The handles of one file that [`Client::release_handles`](crate::Client::release_handles) gives up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReleasedHandles {
    /// The file.
    pub inode: InodeId,
    /// The number of handles to close.
    pub handles: u32,
    /// The number of handles that stop counting as writers, whether or not they are closed.
    pub writers: u32,
}

/// The settings of a file that is created while a handle is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct NewHandleFile {
    /// The permission bits.
    pub mode: u32,
    /// The bits to clear from `mode`, as in [`CreateOptions::umask`].
    pub umask: u32,
    /// The owner; `None` means the client's user.
    pub uid: Option<u32>,
    /// The group; `None` means the group of the client's user.
    pub gid: Option<u32>,
    /// The number of replicas, as in [`CreateOptions::replication`].
    pub replication: Option<u8>,
    /// The maximum length of a block; `None` means the cluster's default.
    pub block_size: Option<ByteSize>,
    /// Whether to fail if the name already exists.
    pub exclusive: bool,
}

/// The options for creating a special file with [`Client::mknod`](crate::Client::mknod).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct NodeOptions {
    /// The permission bits.
    pub mode: u32,
    /// The bits to clear from `mode`, as in [`CreateOptions::umask`].
    pub umask: u32,
    /// The device number, in the caller's encoding.
    pub device: u64,
}

/// The options of operations that change the content of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ContentOptions {
    /// The modification time to record; `None` means the current time.
    pub mtime: Option<Timestamp>,
    /// Whether to clear the setuid and setgid bits, as a write by any user except the superuser does.
    pub clear_suid: bool,
    /// The durability level of new blocks; `None` means `close`, because no later sync reaches them.
    pub durability: Option<Durability>,
}
