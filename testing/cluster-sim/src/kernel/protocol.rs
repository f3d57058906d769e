//! The messages of FUSE, as in `linux/fuse.h`.

use std::time::Duration;

pub(super) const ROOT: u64 = 1;
pub(super) const REPLY_HEADER: usize = 16;
pub(super) const REQUEST_HEADER: usize = 40;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Opcode {
    Lookup = 1,
    Forget = 2,
    GetAttributes = 3,
    SetAttributes = 4,
    Unlink = 10,
    Rename = 12,
    Open = 14,
    Read = 15,
    Write = 16,
    Release = 18,
    Sync = 20,
    Flush = 25,
    Init = 26,
    OpenDirectory = 27,
    ReleaseDirectory = 29,
    SyncDirectory = 30,
    SetLock = 32,
    SetLockWait = 33,
    Create = 35,
    Allocate = 43,
    CopyRange = 47,
}

pub(super) const NOTIFY_INODE: i32 = 2;
pub(super) const NOTIFY_ENTRY: i32 = 3;
pub(super) const NOTIFY_STORE: i32 = 4;

pub(super) const OPEN_DIRECT_IO: u32 = 1;
pub(super) const OPEN_KEEP_CACHE: u32 = 2;
pub(super) const WRITE_CACHE: u32 = 1;
pub(super) const SET_SIZE: u32 = 1 << 3;
pub(super) const SET_HANDLE: u32 = 1 << 6;

/// The arguments of a request.
#[derive(Debug, Default)]
pub(super) struct Arguments(pub(super) Vec<u8>);

impl Arguments {
    pub(super) fn words(mut self, words: &[u32]) -> Self {
        self.0.extend(words.iter().flat_map(|word| word.to_ne_bytes()));
        self
    }

    pub(super) fn longs(mut self, longs: &[u64]) -> Self {
        self.0.extend(longs.iter().flat_map(|long| long.to_ne_bytes()));
        self
    }

    pub(super) fn bytes(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    pub(super) fn name(self, name: &str) -> Self {
        self.bytes(name.as_bytes()).bytes(&[0])
    }

    /// Returns the arguments of `INIT` for Linux 6.12.
    pub(super) fn init() -> Self {
        // All capabilities up to `FUSE_INIT_EXT`, and in the second word `FUSE_HAS_EXPIRE_ONLY`.
        Self::default().words(&[7, 41, 128 << 10, 0x7fff_ffff, 1 << 3]).words(&[0; 11])
    }

    /// Returns the whole request, from a thread of the superuser.
    pub(super) fn into_request(self, opcode: Opcode, unique: u64, node: u64) -> Vec<u8> {
        let header = Self::default().words(&[(REQUEST_HEADER + self.0.len()) as u32, opcode as u32]);
        header.longs(&[unique, node]).words(&[0, 0, 1, 0]).bytes(&self.0).0
    }
}

pub(super) fn word_at(bytes: &[u8], offset: usize) -> u32 {
    u32::from_ne_bytes(*bytes[offset..].first_chunk().expect("the message is long enough"))
}

pub(super) fn long_at(bytes: &[u8], offset: usize) -> u64 {
    u64::from_ne_bytes(*bytes[offset..].first_chunk().expect("the message is long enough"))
}

/// The part of `fuse_attr` that decides about caches, with its lifetime.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attributes {
    pub(super) size: u64,
    pub(super) modified: (u64, u32),
    pub(super) lifetime: Duration,
}

impl Attributes {
    fn parse(attributes: &[u8], lifetime: Duration) -> Self {
        Self { size: long_at(attributes, 8), modified: (long_at(attributes, 32), word_at(attributes, 52)), lifetime }
    }

    /// Parses a `fuse_attr_out`.
    pub(super) fn from_reply(reply: &[u8]) -> Self {
        Self::parse(&reply[16..], Duration::new(long_at(reply, 0), word_at(reply, 8)))
    }
}

/// A `fuse_entry_out`. Its node is zero if the name does not exist.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry {
    pub(super) node: u64,
    pub(super) lifetime: Duration,
    pub(super) attributes: Attributes,
}

impl Entry {
    pub(super) const SIZE: usize = 128;

    pub(super) fn from_reply(reply: &[u8]) -> Self {
        let attributes = Attributes::parse(&reply[40..], Duration::new(long_at(reply, 24), word_at(reply, 36)));
        Self { node: long_at(reply, 0), lifetime: Duration::new(long_at(reply, 16), word_at(reply, 32)), attributes }
    }
}
