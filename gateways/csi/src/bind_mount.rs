//! Bind mounts. The calls block while the file system does not respond.

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::Path;

use rustix::fs::{AtFlags, CWD, StatVfsMountFlags, StatxAttributes, StatxFlags};
use rustix::io::Errno;
use rustix::mount::{MoveMountFlags, OpenTreeFlags, UnmountFlags};

use crate::request::BindOptions;

/// The state of a path that may be a mount point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MountState {
    Unmounted,
    /// The process that served the mount has ended, or its directory was deleted.
    Dead,
    Mounted(DirectoryId, BindOptions),
}

/// The device and the inode of a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DirectoryId(u32, u32, u64);

impl DirectoryId {
    /// Returns `MAJOR:MINOR`, as in the mount table.
    pub(crate) fn device(self) -> String {
        format!("{}:{}", self.0, self.1)
    }
}

/// Returns the identity of a directory, and whether it is a mount point.
pub(crate) fn identify(path: &Path) -> Result<(DirectoryId, bool), Errno> {
    let stat = rustix::fs::statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW | AtFlags::STATX_DONT_SYNC, StatxFlags::INO)?;
    let id = DirectoryId(stat.stx_dev_major, stat.stx_dev_minor, stat.stx_ino);
    Ok((id, stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)))
}

pub(crate) fn state(path: &Path) -> io::Result<MountState> {
    let examine = || {
        let (id, true) = identify(path)? else { return Ok(MountState::Unmounted) };
        let flags = rustix::fs::statvfs(path)?.f_flag;
        let read_only = flags.contains(StatVfsMountFlags::RDONLY);
        let no_exec = flags.contains(StatVfsMountFlags::NOEXEC);
        Ok(MountState::Mounted(id, BindOptions { read_only, no_exec }))
    };
    match examine() {
        Err(Errno::NOENT) => Ok(MountState::Unmounted),
        Err(Errno::NOTCONN | Errno::STALE) => Ok(MountState::Dead),
        state => Ok(state?),
    }
}

/// Binds `source` to `target` in one step. A later remount would not reach the other namespaces to which the mount propagates.
pub(crate) fn bind(source: &Path, target: &Path, options: BindOptions) -> io::Result<()> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_SYMLINK_NOFOLLOW;
    let tree = rustix::mount::open_tree(CWD, source, flags)?;
    restrict(&tree, options)?;
    Ok(rustix::mount::move_mount(&tree, "", CWD, target, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?)
}

fn restrict(tree: &OwnedFd, options: BindOptions) -> io::Result<()> {
    let read_only = if options.read_only { libc::MOUNT_ATTR_RDONLY } else { 0 };
    let no_exec = if options.no_exec { libc::MOUNT_ATTR_NOEXEC } else { 0 };
    let attr_set = libc::MOUNT_ATTR_NOSUID | libc::MOUNT_ATTR_NODEV | read_only | no_exec;
    let attributes = libc::mount_attr { attr_set, attr_clr: 0, propagation: 0, userns_fd: 0 };
    // SAFETY: The descriptor is open, and the kernel only reads the empty string and `attributes`, whose size it is given.
    let result = unsafe {
        let path = c"".as_ptr();
        let size = size_of_val(&attributes);
        libc::syscall(libc::SYS_mount_setattr, tree.as_raw_fd(), path, libc::AT_EMPTY_PATH, &raw const attributes, size)
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Unmounts `path`, if it is a mount point.
pub(crate) fn unmount(path: &Path) -> io::Result<()> {
    match rustix::mount::unmount(path, UnmountFlags::NOFOLLOW) {
        Err(Errno::INVAL | Errno::NOENT) => Ok(()),
        unmounted => Ok(unmounted?),
    }
}
