//! Converts attributes and inode numbers for the kernel.

use std::time::SystemTime;

use client::{Attributes, Kind};
use fuser::{FileAttr, FileType, INodeNo};
use types::InodeId;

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
/// kernel's root, and for the user of a personal mount.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KernelIds {
    pub(crate) root: InodeId,
    /// The ids of the user, if the mount acts as a single one.
    pub(crate) personal: Option<PersonalIds>,
}

impl KernelIds {
    pub(crate) fn to_kernel(self, inode: InodeId) -> INodeNo {
        if inode == self.root { INodeNo::ROOT } else { INodeNo(inode.get()) }
    }

    pub(crate) fn to_inode(self, kernel_inode: INodeNo) -> InodeId {
        if kernel_inode == INodeNo::ROOT { self.root } else { InodeId::new(kernel_inode.0) }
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
