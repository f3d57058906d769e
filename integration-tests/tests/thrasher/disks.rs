//! Listing and corrupting the replicas on the datanodes' disks.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use integration_tests::containers;
use integration_tests::thrasher::{DATANODES, DiskReplica, Replicas, ThrasherRng};

/// The offset of the length field in a replica header.
const LENGTH_OFFSET: u64 = 72;
/// The number of meaningful bytes in a replica header.
const HEADER_SIZE: u64 = 80;
const TABLE_OFFSET: u64 = 4096;
const RECORD_TABLE_OFFSET: u64 = 1024;
const CHUNK: u64 = 4096;

#[derive(Debug, Default)]
pub(crate) struct DiskListing {
    pub(crate) complete: Replicas,
    /// The replicas in `writing/`.
    pub(crate) unfinished: Vec<PathBuf>,
}

pub(crate) fn name(datanode: usize) -> String {
    format!("dn{}", datanode + 1)
}

/// Lists the replicas on all disks. Files may be created and deleted concurrently.
pub(crate) fn scan(cluster_root: &Path) -> Result<DiskListing> {
    let mut listing = DiskListing::default();
    for datanode in 0..DATANODES {
        let root = cluster_root.join(name(datanode));
        let mut replicas = Vec::new();
        let mut container_files = Vec::new();
        walk(&root.join("final"), &mut |path| replicas.push(path))?;
        walk(&root.join("containers"), &mut |path| container_files.push(path))?;
        for container in container_files {
            replicas.extend(containers::records(&container)?);
        }
        let to_entry =
            |path: PathBuf| Some((DiskReplica::from_file_name(path.file_name()?.to_str()?, datanode)?, path));
        listing.complete.extend(replicas.into_iter().filter_map(to_entry));
        walk(&root.join("writing"), &mut |path| listing.unfinished.push(path))?;
    }
    Ok(listing)
}

fn walk(directory: &Path, visit: &mut impl FnMut(PathBuf)) -> Result<()> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.with_context(|| directory.display().to_string())?,
    };
    for entry in entries {
        let entry = entry?;
        if entry.file_type()?.is_dir() { walk(&entry.path(), visit)? } else { visit(entry.path()) }
    }
    Ok(())
}

/// Flips a random bit in the header, checksum table or data of a replica. Returns `false` if the file no longer exists.
pub(crate) fn flip(path: &Path, rng: &mut ThrasherRng) -> Result<bool> {
    let (path, record) = containers::locate(path);
    let start = record.unwrap_or(0);
    let file = match File::options().read(true).write(true).open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        file => file?,
    };
    let mut length = [0; 8];
    file.read_exact_at(&mut length, start + LENGTH_OFFSET)?;
    let length = u64::from_le_bytes(length);
    let size = file.metadata()?.len();
    let (table, data) = if record.is_some() { (RECORD_TABLE_OFFSET, CHUNK) } else { (TABLE_OFFSET, size - length) };
    let offset = start
        + match rng.roll(3) {
            _ if length == 0 => rng.roll(HEADER_SIZE),
            0 => rng.roll(HEADER_SIZE),
            1 => table + rng.roll(4 * length.div_ceil(CHUNK)),
            _ => data + rng.roll(length),
        };
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    file.write_all_at(&[byte[0] ^ (1 << rng.roll(8))], offset)?;
    Ok(true)
}
