//! Destroys data on the disks of datanodes. The layout is that of docs/formats/replica.md.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use virtual_os::{Disk, Random};

use crate::machine::{Machine, format_volume};

const COMPLETE_REPLICAS: &str = "final";
const CONTAINERS: &str = "containers";
const OPEN_REPLICAS: &str = "writing";
const REPLICA_MAGIC: &[u8] = b"AshlarRp";
const LENGTH_OFFSET: usize = 72;
/// The size of a chunk, and of the header of a replica.
const CHUNK: usize = 4096;

fn disk_of(machine: &Machine) -> Disk {
    machine.disk.expect("a datanode has a disk")
}

/// Gives a datanode that does not run a new, formatted disk.
pub(crate) fn replace_disk(machine: &Machine) {
    let now = SystemTime::now();
    disk_of(machine).replace(|volume| format_volume(volume, now)).expect("the disk can be formatted");
}

/// Returns the directories and regular files below `path`, in a fixed order with parents first.
fn tree(path: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::from_iter((path.is_dir() || path.is_file()).then(|| path.to_owned()));
    if path.is_dir() {
        let mut children = fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
        children.sort();
        children.iter().try_for_each(|child| tree(child).map(|below| paths.extend(below)))?;
    }
    Ok(paths)
}

/// Inverts the bytes at the offsets that `choose` returns for the content of each file in a directory of the volume.
fn invert(machine: &Machine, directory: &str, mut choose: impl FnMut(&[u8]) -> Vec<usize>) {
    machine.note_disk_fault();
    let result = disk_of(machine).alter(|root| {
        tree(&root.join(directory))?.iter().filter(|path| path.is_file()).try_for_each(|path| {
            let (bytes, file) = (fs::read(path)?, File::options().write(true).open(path)?);
            choose(&bytes).into_iter().try_for_each(|offset| file.write_all_at(&[!bytes[offset]], offset as u64))
        })
    });
    result.expect("the files can be changed");
}

/// Changes any byte in about half of the files with replicas.
pub(crate) fn flip_bytes(machine: &Machine, random: &mut Random) {
    for directory in [COMPLETE_REPLICAS, CONTAINERS, OPEN_REPLICAS] {
        invert(machine, directory, |bytes| {
            let last = bytes.iter().rposition(|&byte| byte != 0).filter(|_| random.one_in(2));
            Vec::from_iter(last.map(|last| random.below(last + 1)))
        });
    }
}

/// Damages one chunk of most complete replicas. Each datanode has its own chunk numbers, so the other copies stay intact.
pub(crate) fn rot(datanodes: &[Machine], random: &mut Random) {
    for (index, machine) in datanodes.iter().enumerate() {
        let mut choose = |length: usize| {
            let chunks: Vec<_> = (index..length.div_ceil(CHUNK)).step_by(datanodes.len()).collect();
            (!chunks.is_empty() && !random.one_in(8)).then(|| random.choose(&chunks) * CHUNK)
        };
        invert(machine, COMPLETE_REPLICAS, |bytes| {
            Vec::from_iter(
                replica_length(bytes).and_then(|length| Some(bytes.len().checked_sub(length)? + choose(length)?)),
            )
        });
        invert(machine, CONTAINERS, |bytes| {
            let damage = |record: usize| Some(record + CHUNK + choose(replica_length(&bytes[record..])?)?);
            (0..bytes.len()).step_by(CHUNK).filter_map(damage).filter(|&offset| offset < bytes.len()).collect()
        });
    }
}

/// Returns the length of the data, if `bytes` begin with the header of a replica.
fn replica_length(bytes: &[u8]) -> Option<usize> {
    let length = bytes.get(LENGTH_OFFSET..)?.first_chunk().filter(|_| bytes.starts_with(REPLICA_MAGIC))?;
    Some(u64::from_le_bytes(*length) as usize)
}

/// All that a disk has held at one moment.
#[derive(Debug)]
pub(crate) struct DiskImage(Vec<(PathBuf, Option<Vec<u8>>)>);

impl DiskImage {
    pub(crate) fn of(machine: &Machine) -> Self {
        let read = |root: &Path| -> io::Result<_> {
            let entry = |path: PathBuf| {
                let content = path.is_file().then(|| fs::read(&path)).transpose()?;
                Ok((path.strip_prefix(root).expect("it is below the root").to_owned(), content))
            };
            tree(root)?.into_iter().map(entry).collect()
        };
        Self(disk_of(machine).alter(read).expect("the files can be read"))
    }

    /// Replaces the disk of a datanode that does not run.
    pub(crate) fn restore(&self, machine: &Machine) {
        machine.note_disk_fault();
        let now = SystemTime::now();
        let write = |root: &Path| {
            self.0.iter().try_for_each(|(path, content)| match content {
                Some(bytes) => write_sparse(&File::create(root.join(path))?, bytes, now),
                None => fs::create_dir_all(root.join(path)),
            })
        };
        disk_of(machine).replace(write).expect("the files can be written");
    }
}

/// Writes a file with holes for its zeros, by which a container marks its deleted records.
fn write_sparse(file: &File, bytes: &[u8], modified: SystemTime) -> io::Result<()> {
    file.set_len(bytes.len() as u64)?;
    let mut pages =
        bytes.chunks(CHUNK).zip((0..).step_by(CHUNK)).filter(|(page, _)| page.iter().any(|&byte| byte != 0));
    pages.try_for_each(|(page, offset)| file.write_all_at(page, offset))?;
    file.set_modified(modified)
}
