//! Makes the recovery of the log depend only on the content of the disk.
//!
//! `raft-engine` takes every failure in its last file for a torn tail, and truncates there. It also believes the page
//! cache, which after a crash or a failed sync has entries that the disk lacks.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use raft_engine::env::{DefaultFileSystem, FileSystem, Handle, Permission};
use rustix::fs::{Advice, fadvise};

use super::log_zeros::ZeroFillingWriter;

/// Syncs the newest file of each of the engine's queues, and drops it from the page cache. The engine has synced all
/// earlier ones.
///
/// Linux marks the pages of a failed sync as clean, so another sync alone would succeed without writing them.
pub(super) fn sync_and_evict(dir: &Path) -> io::Result<()> {
    let mut paths = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?,
    };
    // A name is a sequence number of fixed width, and the extension of its queue.
    paths.sort();
    let newest: BTreeMap<_, _> = paths.iter().filter_map(|path| Some((path.extension()?, path))).collect();
    for path in newest.into_values() {
        let file = File::open(path)?;
        file.sync_all()?;
        fadvise(&file, 0, None, Advice::DontNeed)?;
    }
    Ok(())
}

/// A file system that refuses to truncate after a read has failed.
#[derive(Debug)]
pub(super) struct GuardedFileSystem<F> {
    inner: F,
    read_error: Arc<OnceLock<String>>,
}

/// An open file or a reader of a [`GuardedFileSystem`].
#[derive(Debug)]
pub(super) struct GuardedFile<T> {
    inner: T,
    read_error: Arc<OnceLock<String>>,
}

/// The file system of a namenode's log.
pub(super) type LogFileSystem = GuardedFileSystem<DefaultFileSystem>;

impl<F> GuardedFileSystem<F> {
    pub(super) fn new(inner: F) -> Self {
        Self { inner, read_error: Arc::default() }
    }

    fn guard<T>(&self, inner: T) -> GuardedFile<T> {
        GuardedFile { inner, read_error: self.read_error.clone() }
    }
}

impl<F: FileSystem> FileSystem for GuardedFileSystem<F> {
    type Handle = GuardedFile<Arc<F::Handle>>;
    type Reader = GuardedFile<F::Reader>;
    type Writer = ZeroFillingWriter<F::Writer>;

    fn create<P: AsRef<Path>>(&self, path: P) -> io::Result<Self::Handle> {
        Ok(self.guard(Arc::new(self.inner.create(path)?)))
    }

    fn open<P: AsRef<Path>>(&self, path: P, permission: Permission) -> io::Result<Self::Handle> {
        Ok(self.guard(Arc::new(self.inner.open(path, permission)?)))
    }

    fn delete<P: AsRef<Path>>(&self, path: P) -> io::Result<()> {
        self.inner.delete(path)
    }

    fn rename<P: AsRef<Path>>(&self, from: P, to: P) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn new_reader(&self, handle: Arc<Self::Handle>) -> io::Result<Self::Reader> {
        Ok(self.guard(self.inner.new_reader(handle.inner.clone())?))
    }

    fn new_writer(&self, handle: Arc<Self::Handle>) -> io::Result<Self::Writer> {
        Ok(ZeroFillingWriter::new(self.inner.new_writer(handle.inner.clone())?))
    }
}

impl<H: Handle> Handle for GuardedFile<Arc<H>> {
    fn truncate(&self, offset: usize) -> io::Result<()> {
        match self.read_error.get() {
            Some(error) => Err(io::Error::other(format!("a read failed ({error}); check the disk, and start again"))),
            None => self.inner.truncate(offset),
        }
    }

    fn file_size(&self) -> io::Result<usize> {
        self.inner.file_size()
    }

    fn sync(&self) -> io::Result<()> {
        self.inner.sync()
    }
}

impl<R: Read> Read for GuardedFile<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.inner.read(buffer).inspect_err(|error| drop(self.read_error.set(error.to_string())))
    }
}

impl<R: Seek> Seek for GuardedFile<R> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.inner.seek(position)
    }
}
