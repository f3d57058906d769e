//! Converts attributes and inode numbers for the kernel.

use std::hash::{BuildHasher as _, RandomState};
use std::time::SystemTime;

use client::{Attributes, Kind};
use fuser::{FileAttr, FileType, Generation, INodeNo};
use types::{ClusterId, InodeId};

use crate::model::personal::PersonalIds;

/// The preferred IO size that `stat` reports, in bytes.
const PREFERRED_IO: u32 = 1 << 20;
/// The preferred IO size of a small directory. The C library requests this much, and Linux allocates it for each
/// request, however few entries there are.
const PREFERRED_LISTING: u32 = 128 << 10;
const SMALL_DIRECTORY: u64 = 256;
const PAGE: u64 = 4096;
/// The unit of `st_blocks` on every file system, in bytes.
const SECTOR: u64 = 512;

/// Maps inode numbers and owners between cluster and kernel. They differ only for the mounted directory, which is the
/// kernel's root, for the content of snapshots, and for the user of a personal mount.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KernelIds {
    pub(crate) root: InodeId,
    /// The ids of the user, if the mount acts as a single one.
    pub(crate) personal: Option<PersonalIds>,
    /// The part of every file handle that identifies the cluster. Within a cluster, no inode number is used twice.
    generation: u32,
    /// Random bits that distinguish this process's numbers for the content of snapshots from those of all others. A
    /// generation would not suffice: the kernel keeps its inodes when a successor resumes the mount.
    snapshot_mask: u64,
}

impl KernelIds {
    pub(crate) fn new(cluster: ClusterId, root: InodeId, personal: Option<PersonalIds>) -> Self {
        // NFS clients keep handles across upgrades, so this function must not change.
        let generation = cluster.as_bytes().iter().fold(0_u32, |sum, byte| sum.rotate_left(8) ^ u32::from(*byte));
        // The two highest bits mark the kind of number.
        Self { root, personal, generation, snapshot_mask: RandomState::new().hash_one(root) >> 2 }
    }

    /// Returns the generation of an inode. Linux requires 0 for the root.
    pub(crate) fn generation(self, kernel_inode: INodeNo) -> Generation {
        Generation(if kernel_inode == INodeNo::ROOT { 0 } else { self.generation.into() })
    }

    pub(crate) fn to_kernel(self, inode: InodeId) -> INodeNo {
        if inode == self.root { INodeNo::ROOT } else { INodeNo(self.masked(inode).get()) }
    }

    pub(crate) fn to_inode(self, kernel_inode: INodeNo) -> InodeId {
        if kernel_inode == INodeNo::ROOT { self.root } else { self.masked(InodeId::new(kernel_inode.0)) }
    }

    /// Applies or removes the mask of a number in a snapshot.
    fn masked(self, inode: InodeId) -> InodeId {
        let is_content = client::is_in_snapshot(inode) && client::snapshots_of(inode).is_none();
        if is_content { InodeId::new(inode.get() ^ self.snapshot_mask) } else { inode }
    }

    pub(crate) fn attributes(self, attributes: &Attributes) -> FileAttr {
        let length = match attributes.kind {
            Kind::Directory => PAGE,
            _ => attributes.length.get(),
        };
        let is_small_directory = attributes.usage.is_some_and(|usage| usage.entries <= SMALL_DIRECTORY);
        let owner = (attributes.uid, attributes.gid);
        let (uid, gid) = self.personal.map_or(owner, |ids| ids.to_local(owner));
        FileAttr {
            ino: self.to_kernel(attributes.inode),
            size: length,
            blocks: blocks(attributes, length),
            atime: attributes.atime.into(),
            mtime: attributes.mtime.into(),
            ctime: attributes.ctime.into(),
            crtime: SystemTime::UNIX_EPOCH,
            kind: file_type(attributes.kind),
            perm: u16::try_from(attributes.mode & 0o7777).expect("the masked mode fits u16"),
            nlink: attributes.links,
            uid,
            gid,
            rdev: attributes.device.and_then(|device| u32::try_from(device).ok()).unwrap_or(0),
            blksize: if is_small_directory { PREFERRED_LISTING } else { PREFERRED_IO },
            flags: 0,
        }
    }
}

/// Returns the attributes of a negative dentry, which the kernel recognizes by inode number 0.
pub(crate) fn negative_entry() -> FileAttr {
    placeholder_attributes(INodeNo(0))
}

/// Returns the attributes of `.` and `..` in a listing. The kernel uses only the number.
pub(crate) fn dot_entry(ino: INodeNo) -> FileAttr {
    placeholder_attributes(ino)
}

fn placeholder_attributes(ino: INodeNo) -> FileAttr {
    let epoch = SystemTime::UNIX_EPOCH;
    FileAttr {
        ino,
        size: 0,
        blocks: 0,
        atime: epoch,
        mtime: epoch,
        ctime: epoch,
        crtime: epoch,
        kind: FileType::Directory,
        perm: 0,
        nlink: 1,
        uid: 0,
        gid: 0,
        rdev: 0,
        blksize: PREFERRED_IO,
        flags: 0,
    }
}

/// Returns `st_blocks`, rounded up to whole pages. Only files and directories occupy any.
fn blocks(attributes: &Attributes, length: u64) -> u64 {
    match attributes.kind {
        Kind::File | Kind::Directory => length.saturating_sub(attributes.holes.get()).div_ceil(PAGE) * (PAGE / SECTOR),
        Kind::Symlink | Kind::Fifo | Kind::Socket | Kind::CharDevice | Kind::BlockDevice => 0,
    }
}

pub(crate) fn file_type(kind: Kind) -> FileType {
    match kind {
        Kind::File => FileType::RegularFile,
        Kind::Directory => FileType::Directory,
        Kind::Symlink => FileType::Symlink,
        Kind::Fifo => FileType::NamedPipe,
        Kind::Socket => FileType::Socket,
        Kind::CharDevice => FileType::CharDevice,
        Kind::BlockDevice => FileType::BlockDevice,
    }
}
