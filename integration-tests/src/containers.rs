//! Access to replicas stored in containers, whose format is described in `docs/formats/replica.md`.
//!
//! A record is identified by the virtual path `containers/ID/OFFSET/NAME`, where `NAME` is the replica's usual file
//! name.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use bytes::Buf as _;

const PAGE: usize = 4096;

/// Returns the virtual paths of the records in a container file.
pub fn records(container: &Path) -> io::Result<Vec<PathBuf>> {
    let file = match File::open(container) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        file => file?,
    };
    let mut records = Vec::new();
    for offset in (0..file.metadata()?.len()).step_by(PAGE) {
        let mut header = [0; 528];
        let is_complete = file.read_at(&mut header, offset)? == header.len();
        let u64_at = |position: usize| (&header[position..]).get_u64_le();
        if is_complete
            && header[508..512] == crc32fast::hash(&header[..508]).to_le_bytes()
            && container.ends_with(format!("{:016x}", u64_at(512)))
        {
            records.push(container.join(format!(
                "{offset}/{:016x}-{:08x}-{:016x}",
                u64_at(32),
                u64_at(40),
                u64_at(48)
            )));
        }
    }
    Ok(records)
}

/// Returns the file that stores a replica, and the replica's offset if that file is a container.
pub fn locate(replica: &Path) -> (&Path, Option<u64>) {
    let in_container = || {
        let offset = replica.parent()?.file_name()?;
        let container = replica.parent()?.parent()?;
        container.parent()?.ends_with("containers").then_some((container, offset.to_str()?.parse().ok()))
    };
    in_container().unwrap_or((replica, None))
}

/// Removes a replica without notifying its datanode.
pub fn remove(replica: &Path) -> io::Result<()> {
    match locate(replica) {
        (container, Some(offset)) => File::options().write(true).open(container)?.write_all_at(&[0; PAGE], offset),
        (file, None) => fs::remove_file(file),
    }
}
