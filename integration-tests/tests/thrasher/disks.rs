//! What lies on the disks of the datanodes.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use integration_tests::containers;
use integration_tests::thrasher::{DATANODES, Replica, Replicas, SeededRng};

/// Where a header says how long the replica is.
const LENGTH_AT: u64 = 72;
/// The end of what counts in a header.
const HEADER: u64 = 80;
const TABLE_AT: u64 = 4096;
const RECORD_TABLE_AT: u64 = 1024;
const CHUNK: u64 = 4096;

#[derive(Debug, Default)]
pub(crate) struct OnDisk {
    pub(crate) complete: Replicas,
    /// In `writing/`.
    pub(crate) unfinished: Vec<PathBuf>,
}

pub(crate) fn name(datanode: usize) -> String {
    format!("dn{}", datanode + 1)
}

/// Looks at all disks; files may come and go meanwhile.
pub(crate) fn look(cluster_root: &Path) -> Result<OnDisk> {
    let mut found = OnDisk::default();
    for datanode in 0..DATANODES {
        let root = cluster_root.join(name(datanode));
        let mut replicas = Vec::new();
        let mut shared = Vec::new();
        walk(&root.join("final"), &mut |path| replicas.push(path))?;
        walk(&root.join("containers"), &mut |path| shared.push(path))?;
        for container in shared {
            replicas.extend(containers::records(&container)?);
        }
        let named = |path: PathBuf| Some((Replica::named(path.file_name()?.to_str()?, datanode)?, path));
        found.complete.extend(replicas.into_iter().filter_map(named));
        walk(&root.join("writing"), &mut |path| found.unfinished.push(path))?;
    }
    Ok(found)
}

fn walk(directory: &Path, each: &mut impl FnMut(PathBuf)) -> Result<()> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.with_context(|| directory.display().to_string())?,
    };
    for entry in entries {
        let entry = entry?;
        if entry.file_type()?.is_dir() { walk(&entry.path(), each)? } else { each(entry.path()) }
    }
    Ok(())
}

/// Flips a bit that counts: in the header, in the table or in the data. False: the file is gone already.
pub(crate) fn flip(path: &Path, dice: &mut SeededRng) -> Result<bool> {
    let (path, record) = containers::locate(path);
    let start = record.unwrap_or(0);
    let file = match File::options().read(true).write(true).open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        file => file?,
    };
    let mut length = [0; 8];
    file.read_exact_at(&mut length, start + LENGTH_AT)?;
    let length = u64::from_le_bytes(length);
    let size = file.metadata()?.len();
    let (table, data) = if record.is_some() { (RECORD_TABLE_AT, CHUNK) } else { (TABLE_AT, size - length) };
    let place = start
        + match dice.roll(3) {
            _ if length == 0 => dice.roll(HEADER),
            0 => dice.roll(HEADER),
            1 => table + dice.roll(4 * length.div_ceil(CHUNK)),
            _ => data + dice.roll(length),
        };
    let mut byte = [0];
    file.read_exact_at(&mut byte, place)?;
    file.write_all_at(&[byte[0] ^ (1 << dice.roll(8))], place)?;
    Ok(true)
}
