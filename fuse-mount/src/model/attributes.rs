//! Attributes as the kernel wants them.

use std::time::SystemTime;

use client::{Attributes, Kind};
use fuser::{FileAttr, FileType, INodeNo};
use types::InodeId;

use crate::model::personal::PersonalIds;

/// What `stat` gives as the size of an efficient read.
const PREFERRED_IO: u32 = 1 << 20;
/// The same of a small directory. The C library asks for so much, and Linux allocates it for each request, however few entries there are.
const PREFERRED_LISTING: u32 = 128 << 10;
const SMALL_DIRECTORY: u64 = 256;
const PAGE: u64 = 4096;
/// `st_blocks` counts in these, whatever the file system.
const SECTOR: u64 = 512;

/// How the kernel numbers inodes and owners: as the cluster does, but for the directory that is mounted, which is the kernel's
/// root, and for the user of a personal mount.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Numbers {
    pub(crate) root: InodeId,
    /// Of a mount that acts as one user.
    pub(crate) personal: Option<PersonalIds>,
}

impl Numbers {
    pub(crate) fn to_kernel(self, inode: InodeId) -> INodeNo {
        if inode == self.root { INodeNo::ROOT } else { INodeNo(inode.get()) }
    }

    pub(crate) fn of_kernel(self, number: INodeNo) -> InodeId {
        if number == INodeNo::ROOT { self.root } else { InodeId::new(number.0) }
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
            perm: u16::try_from(attributes.mode & 0o7777).expect("twelve bits"),
            nlink: attributes.links,
            uid,
            gid,
            rdev: attributes.device.and_then(|device| u32::try_from(device).ok()).unwrap_or(0),
            blksize: if is_small_directory { PREFERRED_LISTING } else { PREFERRED_IO },
            flags: 0,
        }
    }
}

/// What stands for a name that nothing has: number 0, by which the kernel knows it.
pub(crate) fn of_nothing() -> FileAttr {
    of_number(INodeNo(0))
}

/// What stands for `.` and `..` in a listing: the kernel looks at the number alone.
pub(crate) fn of_dots(ino: INodeNo) -> FileAttr {
    of_number(ino)
}

fn of_number(ino: INodeNo) -> FileAttr {
    let epoch = SystemTime::UNIX_EPOCH;
    let size = 0;
    let blocks = 0;
    let nlink = 1;
    let uid = 0;
    let gid = 0;
    let rdev = 0;
    let flags = 0;
    let kind = FileType::Directory;
    let perm = 0;
    let blksize = PREFERRED_IO;
    let atime = epoch;
    let mtime = epoch;
    let ctime = epoch;
    let crtime = epoch;
    FileAttr { ino, size, blocks, atime, mtime, ctime, crtime, kind, perm, nlink, uid, gid, rdev, blksize, flags }
}

/// In the unit of `st_blocks`. Nobody stores less than a page, and what is no file or directory is in its inode.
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
