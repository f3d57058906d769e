//! Destroys data on the disks of datanodes. The layout is that of docs/formats/replica.md.

use std::collections::BTreeMap;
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
const BLOCK_OFFSET: usize = 32;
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

/// Calls `visit` with the path and the content of each file in a directory of the volume.
fn visit_files(machine: &Machine, directory: &str, mut visit: impl FnMut(&Path, &[u8])) {
    let result = disk_of(machine).alter(|root| {
        let mut files = tree(&root.join(directory))?.into_iter().filter(|path| path.is_file());
        files.try_for_each(|path| fs::read(&path).map(|bytes| visit(&path, &bytes)))
    });
    result.expect("the files can be read");
}

fn invert_byte(path: &Path, offset: usize) {
    let (mut byte, file) = ([0], File::options().read(true).write(true).open(path).expect("the file can be opened"));
    let result =
        file.read_exact_at(&mut byte, offset as u64).and_then(|()| file.write_all_at(&[!byte[0]], offset as u64));
    result.expect("the file can be changed");
}

/// Changes any byte in about half of the files with replicas.
pub(crate) fn flip_bytes(machine: &Machine, random: &mut Random) {
    machine.note_disk_fault();
    for directory in [COMPLETE_REPLICAS, CONTAINERS, OPEN_REPLICAS] {
        visit_files(machine, directory, |path, bytes| {
            if let Some(last) = bytes.iter().rposition(|&byte| byte != 0).filter(|_| random.one_in(2)) {
                invert_byte(path, random.below(last + 1));
            }
        });
    }
}

/// Damages all three replicas of the blocks with several chunks, so that one chunk is intact in only one replica.
pub(crate) fn rot(datanodes: &[Machine], random: &mut Random) {
    // For each block, generation and length: the disk, the file and the offset of the data of each replica.
    let mut blocks = BTreeMap::<_, Vec<_>>::new();
    for machine in datanodes {
        let mut add = |block, path: &Path, start| {
            blocks.entry(block).or_default().push((disk_of(machine), path.to_owned(), start))
        };
        visit_files(machine, COMPLETE_REPLICAS, |path, bytes| {
            if let Some(block @ (_, length)) = parse_header(bytes).filter(|&(_, length)| length < bytes.len()) {
                add(block, path, bytes.len() - length);
            }
        });
        visit_files(machine, CONTAINERS, |path, bytes| {
            let records =
                (0..bytes.len()).step_by(CHUNK).filter_map(|start| Some((parse_header(&bytes[start..])?, start)));
            records.for_each(|(block, start)| add(block, path, start + CHUNK));
        });
    }
    for ((_, length), replicas) in
        blocks.into_iter().filter(|((_, length), replicas)| *length > CHUNK && replicas.len() == 3)
    {
        let chunks = length.div_ceil(CHUNK);
        let (keeper, rare_chunk) = (random.below(replicas.len()), random.below(chunks));
        for (index, (disk, path, start)) in replicas.into_iter().enumerate() {
            let chunk = (rare_chunk + usize::from(index == keeper)) % chunks;
            disk.alter(|_| invert_byte(&path, start + chunk * CHUNK));
        }
    }
}

/// Returns the block with its generation, and its length, if `bytes` begin with the header of a replica.
fn parse_header(bytes: &[u8]) -> Option<([u8; 24], usize)> {
    let header = bytes.get(..CHUNK).filter(|header| header.starts_with(REPLICA_MAGIC))?;
    Some((*header[BLOCK_OFFSET..].first_chunk()?, u64::from_le_bytes(*header[LENGTH_OFFSET..].first_chunk()?) as usize))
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
                Some(bytes) => restore_file(&File::create(root.join(path))?, bytes, now),
                None => fs::create_dir_all(root.join(path)),
            })
        };
        disk_of(machine).replace(write).expect("the files can be written");
    }
}

/// Writes a file with holes for its zeros, by which a container marks its deleted records.
fn restore_file(file: &File, bytes: &[u8], modified: SystemTime) -> io::Result<()> {
    virtual_os::write_sparse(file, bytes, bytes.len() as u64)?;
    file.set_modified(modified)
}
