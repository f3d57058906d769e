//! The simulated state store of a member. It has no log of its own, so a crash loses all unflushed batches.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};

use consensus::{AppliedState, Group, Manifest, ManifestFile};
use namespace::memory::MemoryView;
use namespace::view::{Page, RowWrite, View, ViewError};

/// The number of rows in one snapshot file.
const FILE_ROWS: usize = 60;

/// A state with an incremental hash, which does not depend on the order of the writes.
#[derive(Debug, Clone, Default)]
pub(crate) struct HashedState {
    rows: MemoryView,
    hash: u64,
}

fn hash_of(key: &[u8], value: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    (key, value).hash(&mut hasher);
    hasher.finish()
}

impl HashedState {
    pub(crate) fn store(&mut self, writes: Vec<RowWrite>) {
        for RowWrite { key, value } in &writes {
            if let Some(old_value) = self.rows.rows().get(key) {
                self.hash ^= hash_of(key, old_value);
            }
            if let Some(new_value) = value {
                self.hash ^= hash_of(key, new_value);
            }
            // Store each write separately, because a key may occur twice.
            self.rows.store(vec![RowWrite { key: key.clone(), value: value.clone() }]);
        }
    }

    pub(crate) const fn hash(&self) -> u64 {
        self.hash
    }

    pub(crate) const fn view(&self) -> &MemoryView {
        &self.rows
    }

    /// Encodes the rows as the files of a snapshot.
    fn files(&self) -> Vec<Vec<u8>> {
        let rows: Vec<_> = self.rows.rows().iter().collect();
        let put_field = |bytes: &mut Vec<u8>, field: &[u8]| {
            bytes.extend((field.len() as u32).to_be_bytes());
            bytes.extend(field);
        };
        let encode_file = |rows: &[(&Vec<u8>, &Vec<u8>)]| {
            let mut bytes = Vec::new();
            for (key, value) in rows {
                put_field(&mut bytes, key);
                put_field(&mut bytes, value);
            }
            bytes
        };
        rows.chunks(FILE_ROWS).map(encode_file).collect()
    }

    fn from_files<'a>(files: impl Iterator<Item = &'a Vec<u8>>) -> Self {
        let mut state = Self::default();
        for file in files {
            let mut rest = &file[..];
            let mut part = || {
                let (length, after) = rest.split_at_checked(4)?;
                let length = u32::from_be_bytes(length.try_into().expect("4 bytes")) as usize;
                let (part, after) = after.split_at(length);
                rest = after;
                Some(part.to_vec())
            };
            while let Some(key) = part() {
                let value = part().expect("a value follows its key");
                state.store(vec![RowWrite { key, value: Some(value) }]);
            }
        }
        state
    }
}

impl View for HashedState {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        self.rows.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Page, ViewError> {
        self.rows.scan(from, to, limit)
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<(Vec<u8>, Vec<u8>)>, ViewError> {
        self.rows.last(from, to)
    }
}

/// The manifest and the files of a snapshot. A file is `None` until it has been fetched.
#[derive(Debug, Clone)]
pub(crate) struct SimSnapshot {
    pub(crate) manifest: Manifest,
    pub(crate) files: Vec<Option<Vec<u8>>>,
}

impl SimSnapshot {
    pub(crate) fn checkpoint(state: &HashedState, applied: &AppliedState) -> Self {
        let contents = state.files();
        let entries = contents.iter().enumerate().map(|(number, bytes)| ManifestFile {
            name: format!("{number:06}.sst"),
            length: bytes.len() as u64,
            crc: crc32fast::hash(bytes),
        });
        let manifest = Manifest::new(applied.clone(), entries.collect());
        Self { manifest, files: contents.into_iter().map(Some).collect() }
    }

    /// Starts a fetch of `manifest`, reusing the matching files of an earlier fetch.
    pub(crate) fn begin(manifest: &Manifest, previous_fetch: Option<&Self>) -> Self {
        let reusable_bytes = |file: &ManifestFile| {
            let previous_fetch = previous_fetch?;
            let index = previous_fetch.manifest.files.iter().position(|candidate| candidate == file)?;
            previous_fetch.files[index].clone()
        };
        Self { manifest: manifest.clone(), files: manifest.files.iter().map(reusable_bytes).collect() }
    }

    pub(crate) fn missing(&self) -> Option<usize> {
        self.files.iter().position(Option::is_none)
    }

    /// Stores a file if it matches the manifest, and returns whether it does.
    pub(crate) fn store_file(&mut self, number: usize, bytes: Vec<u8>) -> bool {
        let Some(expected) = self.manifest.files.get(number) else { return false };
        let is_valid = expected.length == bytes.len() as u64 && expected.crc == crc32fast::hash(&bytes);
        if is_valid {
            self.files[number] = Some(bytes);
        }
        is_valid
    }

    fn state(&self) -> HashedState {
        HashedState::from_files(
            self.files.iter().map(|file| file.as_ref().expect("only whole snapshots are installed")),
        )
    }
}

/// A batch that is in memory only.
#[derive(Debug, Clone)]
struct UnflushedBatch {
    writes: Vec<RowWrite>,
    applied: AppliedState,
}

/// The current state of a member, and its durable version.
#[derive(Debug)]
pub(crate) struct StateStore {
    state: HashedState,
    applied: AppliedState,
    disk: HashedState,
    disk_applied: AppliedState,
    unflushed: VecDeque<UnflushedBatch>,
}

impl StateStore {
    pub(crate) fn new(voters: &[u64]) -> Self {
        let applied = AppliedState::new(Group::of(voters));
        let state = HashedState::default();
        let disk = HashedState::default();
        Self { state, applied: applied.clone(), disk, disk_applied: applied, unflushed: VecDeque::new() }
    }

    pub(crate) const fn state(&self) -> &HashedState {
        &self.state
    }

    pub(crate) const fn applied(&self) -> &AppliedState {
        &self.applied
    }

    pub(crate) const fn persisted(&self) -> u64 {
        self.disk_applied.index
    }

    /// Applies the writes and the applied index atomically.
    pub(crate) fn commit(&mut self, writes: Vec<RowWrite>, applied: AppliedState) {
        self.state.store(writes.clone());
        self.applied = applied.clone();
        self.unflushed.push_back(UnflushedBatch { writes, applied });
    }

    /// Returns the number of batches that a flush would make durable if it began now.
    pub(crate) fn unflushed(&self) -> usize {
        self.unflushed.len()
    }

    pub(crate) fn flushed(&mut self, batches: usize) {
        for UnflushedBatch { writes, applied } in self.unflushed.drain(..batches) {
            self.disk.store(writes);
            self.disk_applied = applied;
        }
    }

    pub(crate) fn crash(&mut self) {
        self.unflushed.clear();
        self.state = self.disk.clone();
        self.applied = self.disk_applied.clone();
    }

    /// Flushes the store and returns a checkpoint of it.
    pub(crate) fn checkpoint(&mut self) -> SimSnapshot {
        self.flushed(self.unflushed.len());
        SimSnapshot::checkpoint(&self.disk, &self.disk_applied)
    }

    /// Replaces the store with a fetched snapshot.
    pub(crate) fn replace(&mut self, snapshot: &SimSnapshot) {
        self.disk = snapshot.state();
        self.disk_applied = snapshot.manifest.applied();
        self.crash();
    }
}
