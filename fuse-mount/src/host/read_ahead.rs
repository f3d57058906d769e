//! How far the kernel reads ahead. Of a FUSE mount that is 128 KiB, unless it is told otherwise in `/sys`.

use std::io;
use std::path::Path;

use crate::host::mount_table;

/// Four of the longest requests.
const KIB: u32 = 4096;

/// Lets the kernel read further ahead in what is mounted on `point`, a path without links. Only the superuser may.
pub fn raise(point: &Path) -> io::Result<()> {
    let device = mount_table::device_number(point)?;
    std::fs::write(format!("/sys/class/bdi/{device}/read_ahead_kb"), KIB.to_string())
}
