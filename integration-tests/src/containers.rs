//! Replicas in containers, found as `docs/formats/replica.md` describes them.
//!
//! A record has the path `containers/ID/OFFSET/NAME`, which cannot be opened; its name is the one that a file would have.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use bytes::Buf as _;

const PAGE: usize = 4096;

/// Lists the records of a file in the directory `containers`.
pub fn records(container: &Path) -> io::Result<Vec<PathBuf>> {
    let file = match File::open(container) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        file => file?,
    };
    let mut found = Vec::new();
    for offset in (0..file.metadata()?.len()).step_by(PAGE) {
        let mut header = [0; 528];
        let is_whole = file.read_at(&mut header, offset)? == header.len();
        let number = |at: usize| (&header[at..]).get_u64_le();
        if is_whole
            && header[508..512] == crc32fast::hash(&header[..508]).to_le_bytes()
            && container.ends_with(format!("{:016x}", number(512)))
        {
            found.push(container.join(format!("{offset}/{:016x}-{:08x}-{:016x}", number(32), number(40), number(48))));
        }
    }
    Ok(found)
}

/// Returns the file of a replica, and for a record its offset there.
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
