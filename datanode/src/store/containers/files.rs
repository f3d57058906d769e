//! The files of containers and of their indexes.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, SeekFrom, fallocate, seek};
use rustix::io::Errno;
use tracing::warn;

use crate::replica::container::{self, IndexEntry, MAX_CONTAINER, PAGE, RecordLocation};

#[derive(Debug)]
pub(in crate::store) struct ContainerFiles {
    pub(in crate::store) directory: PathBuf,
}

impl ContainerFiles {
    fn path(&self, id: u64) -> PathBuf {
        self.directory.join(format!("{id:016x}"))
    }

    fn index_path(&self, id: u64) -> PathBuf {
        self.path(id).with_extension("index")
    }

    pub(in crate::store) fn list(&self) -> io::Result<Vec<u64>> {
        let mut ids = Vec::new();
        let entries = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(ids),
            entries => entries?,
        };
        for entry in entries {
            let name = entry?.file_name();
            ids.extend(
                name.to_str().filter(|name| name.len() == 16).and_then(|name| u64::from_str_radix(name, 16).ok()),
            );
        }
        Ok(ids)
    }

    /// Creates the directory, and returns whether its file system can punch holes of one page, which deletions require.
    pub(in crate::store) fn prepare(&self) -> io::Result<bool> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        let path = self.directory.join("probe");
        let file = File::create(&path)?;
        fs::remove_file(path)?;
        file.write_all_at(&[1; 2 * PAGE as usize], 0)?;
        Ok(punch_hole(&file, 0, PAGE).is_ok() && seek(&file, SeekFrom::Data(0)) == Ok(PAGE))
    }

    pub(in crate::store) fn create(&self) -> io::Result<u64> {
        let id = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
        File::create_new(self.path(id)).map(|_| id)
    }

    /// Opens a container for writing. Each writer needs its own descriptor, because the kernel reports a failed
    /// write-back once to each.
    pub(in crate::store) fn open_to_write(&self, id: u64) -> io::Result<File> {
        File::options().write(true).open(self.path(id))
    }

    pub(in crate::store) fn open(&self, id: u64) -> io::Result<File> {
        File::open(self.path(id))
    }

    pub(in crate::store) fn erase(&self, location: RecordLocation) -> io::Result<()> {
        match self.open_to_write(location.container) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            file => punch_hole(&file?, location.offset.into(), location.size()),
        }
    }

    /// Returns the records of a container that were not erased.
    pub(in crate::store) fn load(&self, id: u64) -> io::Result<Vec<IndexEntry>> {
        let file = self.open(id)?;
        if let Some(entries) =
            read_file(&self.index_path(id)).ok().and_then(|bytes| container::decode_index(&bytes, id))
        {
            return without_holes(&file, entries);
        }
        // The writes of a killed process may exist only in the page cache.
        file.sync_data()?;
        let entries = container::scan(&read_file(&self.path(id))?, id);
        self.write_index(id, &entries);
        Ok(entries)
    }

    /// Writes the index of a container. Errors are only logged, because a lost or torn index is rebuilt at the next
    /// start.
    pub(in crate::store) fn write_index(&self, id: u64, entries: &[IndexEntry]) {
        if let Err(error) = fs::write(self.index_path(id), container::encode_index(entries, id)) {
            warn!(directory = %self.directory.display(), %error, "cannot write the index of a container");
        }
    }

    pub(in crate::store) fn remove(&self, id: u64) {
        for path in [self.index_path(id), self.path(id)] {
            if let Some(error) = fs::remove_file(&path).err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
                warn!(path = %path.display(), %error, "cannot remove an empty container");
            }
        }
    }
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_CONTAINER).read_to_end(&mut bytes).map(|_| bytes)
}

fn punch_hole(file: &File, offset: u64, length: u64) -> io::Result<()> {
    Ok(fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, length)?)
}

/// Returns the entries whose record does not start in a hole. Reads no data.
fn without_holes(file: &File, mut entries: Vec<IndexEntry>) -> io::Result<Vec<IndexEntry>> {
    entries.sort_unstable_by_key(|entry| entry.location.offset);
    let mut live_entries = Vec::new();
    let mut data_range = 0..0;
    for entry in entries {
        let offset = entry.location.offset.into();
        if offset >= data_range.end {
            data_range = match seek(file, SeekFrom::Data(offset)) {
                Ok(start) => start..seek(file, SeekFrom::Hole(start))?,
                Err(Errno::NXIO) => break,
                Err(errno) => return Err(errno.into()),
            };
        }
        live_entries.extend(data_range.contains(&offset).then_some(entry));
    }
    Ok(live_entries)
}
