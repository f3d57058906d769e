//! Raises the kernel's read-ahead, which is 128 KiB for FUSE unless it is changed in `/sys`.

use std::io;
use std::path::Path;

use crate::host::mount_table;

/// The read-ahead in KiB: four requests of the maximum size.
const READ_AHEAD_KIB: u32 = 4096;

/// Raises the read-ahead of the mount at `point`, a path without links. Requires root.
pub fn raise(point: &Path) -> io::Result<()> {
    let device = mount_table::device_number(point)?;
    std::fs::write(format!("/sys/class/bdi/{device}/read_ahead_kb"), READ_AHEAD_KIB.to_string())
}
