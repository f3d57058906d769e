//! The directory on which a file system is mounted.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::mount::UnmountFlags;

/// The setuid helper that mounts and unmounts for unprivileged users.
pub(crate) const HELPER: &str = "fusermount3";

/// Unmounts lazily: programs that use the file system keep it.
pub(crate) fn detach(point: &Path) -> io::Result<()> {
    match rustix::mount::unmount(point, UnmountFlags::DETACH) {
        // Only root may unmount without the helper.
        Err(rustix::io::Errno::PERM) => {
            let status = Command::new(HELPER).args(["-u", "-z", "--"]).arg(point).stdin(Stdio::null()).status()?;
            if status.success() { Ok(()) } else { Err(io::Error::other(format!("{HELPER} ended with {status}"))) }
        }
        result => Ok(result?),
    }
}

/// Resolves a mount point to its canonical path. Unmounts the mounts that killed daemons have left there.
pub(crate) fn resolve(point: &Path) -> io::Result<PathBuf> {
    let point: PathBuf = std::path::absolute(point)?.components().collect();
    // The kernel answers stat(2) from its cache even for a dead mount, but never statfs(2).
    while rustix::fs::statfs(&point).is_err_and(|error| error == rustix::io::Errno::NOTCONN) {
        tracing::warn!(point = %point.display(), "unmounting a stale mount whose daemon has exited");
        detach(&point)?;
    }
    if !std::fs::metadata(&point)?.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    point.canonicalize()
}

/// Resolves all but the last name of a path. It sends no request to a file system that is mounted there, which may have no server.
pub(crate) fn resolve_parent(point: &Path) -> io::Result<PathBuf> {
    let point = std::path::absolute(point)?;
    let (parent, name) = point.parent().zip(point.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    Ok(parent.canonicalize()?.join(name))
}
