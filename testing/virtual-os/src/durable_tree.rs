//! Tracks the durable state of a directory tree, and simulates power cuts.
//!
//! A sync of a file makes its bytes durable, and a sync of a directory its entries; neither implies the other. A rename
//! is atomic, also between directories. Of everything else a power cut keeps a random part.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use crate::random::Random;

/// The unit that a disk writes atomically.
const SECTOR: usize = 512;
const PAGE: usize = 4096;

type Inode = u64;

/// The content of a file. `bytes` lacks a hole at the end, which is most of a preallocated log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Image {
    length: u64,
    bytes: Vec<u8>,
}

#[derive(Debug)]
struct Node {
    /// An open handle keeps the inode number from being reused, and leads to the present name.
    handle: File,
    image: Image,
    /// The number of the sync that produced `image`.
    version: u64,
    /// The offsets of the byte strings that have been searched for in `image`.
    matches: BTreeMap<Vec<u8>, Vec<usize>>,
}

/// The state of a file or directory at the start of a sync, which is all that the sync promises.
#[derive(Debug)]
pub(crate) enum PendingSync {
    File { inode: Inode, image: Image, version: u64 },
    Directory { inode: Inode, entries: BTreeMap<OsString, Inode> },
}

#[derive(Debug)]
pub(crate) struct DurableTree {
    root: PathBuf,
    nodes: BTreeMap<Inode, Node>,
    /// The durable entries of each directory.
    entries: BTreeMap<Inode, BTreeMap<OsString, Inode>>,
    syncs: u64,
}

impl DurableTree {
    /// Takes all that `root` holds at present as durable.
    pub(crate) fn new(root: &Path) -> io::Result<Self> {
        let mut tree = Self { root: root.to_owned(), nodes: BTreeMap::new(), entries: BTreeMap::new(), syncs: 0 };
        tree.sync_all(root)?;
        Ok(tree)
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    pub(crate) fn rename_root(&mut self, to: &Path) -> io::Result<()> {
        fs::rename(&self.root, to)?;
        to.clone_into(&mut self.root);
        Ok(())
    }

    fn track(&mut self, path: &Path) -> io::Result<Inode> {
        let inode = fs::metadata(path)?.ino();
        if let std::collections::btree_map::Entry::Vacant(entry) = self.nodes.entry(inode) {
            entry.insert(Node {
                handle: File::open(path)?,
                image: Image::default(),
                version: 0,
                matches: BTreeMap::new(),
            });
        }
        Ok(inode)
    }

    /// Returns the present path of an inode, unless it has been removed.
    fn path_of(&self, inode: Inode) -> Option<PathBuf> {
        let path = fs::read_link(descriptor_path(self.nodes[&inode].handle.as_raw_fd())).ok()?;
        (fs::symlink_metadata(&path).ok()?.ino() == inode).then_some(path)
    }

    fn list(&mut self, directory: &Path) -> io::Result<BTreeMap<OsString, Inode>> {
        let mut entries = BTreeMap::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let kind = entry.file_type()?;
            // The threads of RocksDB may remove a file at any moment.
            if let (true, Ok(inode)) = (kind.is_dir() || kind.is_file(), self.track(&entry.path())) {
                entries.insert(entry.file_name(), inode);
            }
        }
        Ok(entries)
    }

    pub(crate) fn begin_sync(&mut self, path: &Path) -> io::Result<PendingSync> {
        let inode = self.track(path)?;
        if self.nodes[&inode].handle.metadata()?.is_dir() {
            return Ok(PendingSync::Directory { inode, entries: self.list(path)? });
        }
        self.syncs += 1;
        Ok(PendingSync::File { inode, image: read_image(&self.nodes[&inode].handle)?, version: self.syncs })
    }

    pub(crate) fn finish_sync(&mut self, sync: PendingSync) -> io::Result<()> {
        match sync {
            PendingSync::File { inode, image, version } => {
                let node = self.nodes.get_mut(&inode).expect("a synced file is tracked");
                if version > node.version {
                    (node.image, node.version, node.matches) = (image, version, BTreeMap::new());
                }
            }
            PendingSync::Directory { inode, entries } => {
                let Some(path) = self.path_of(inode) else { return Ok(()) };
                for name in differing_names(self.entries.entry(inode).or_default(), &entries) {
                    self.persist_entry(&path.join(name))?;
                }
            }
        }
        Ok(())
    }

    fn sync_all(&mut self, path: &Path) -> io::Result<()> {
        let sync = self.begin_sync(path)?;
        if let PendingSync::Directory { entries, .. } = &sync {
            entries.keys().try_for_each(|name| self.sync_all(&path.join(name)))?;
        }
        self.finish_sync(sync)
    }

    /// Makes the present state of one entry durable, and with it the other half of a rename.
    fn persist_entry(&mut self, path: &Path) -> io::Result<()> {
        let (directory, name) = split(path);
        let directory = self.track(directory)?;
        let present = self.track(path).ok();
        let entries = self.entries.entry(directory).or_default();
        let replaced = match present {
            Some(inode) => entries.insert(name.to_owned(), inode),
            None => entries.remove(name),
        };
        if replaced == present {
            return Ok(());
        }
        if let Some(moved_to) = replaced.and_then(|inode| self.path_of(inode)) {
            self.persist_with_ancestors(&moved_to)?;
        }
        let former_names: Vec<_> = present.map(|inode| self.other_names(inode, path)).unwrap_or_default();
        if !former_names.is_empty() {
            self.persist_with_ancestors(path)?;
        }
        former_names.iter().try_for_each(|former| self.persist_entry(former))
    }

    fn persist_with_ancestors(&mut self, path: &Path) -> io::Result<()> {
        let root = self.root.clone();
        let mut below_root = path.ancestors().take_while(|ancestor| ancestor.starts_with(&root) && *ancestor != root);
        below_root.try_for_each(|ancestor| self.persist_entry(ancestor))
    }

    /// Returns the paths besides `path` under which an inode is durable.
    fn other_names(&self, inode: Inode, path: &Path) -> Vec<PathBuf> {
        let entries = self.entries.iter().flat_map(|(&directory, entries)| {
            entries.iter().filter(move |(_, other)| **other == inode).map(move |(name, _)| (directory, name))
        });
        let paths = entries.filter_map(|(directory, name)| Some(self.path_of(directory)?.join(name)));
        paths.filter(|other| other != path).collect()
    }

    /// Returns the files with a durable entry that have `bytes` at the same offset now and in their durable content.
    pub(crate) fn find(&mut self, bytes: &[u8]) -> Vec<PathBuf> {
        let linked: BTreeSet<_> = self.entries.values().flat_map(BTreeMap::values).copied().collect();
        let mut holders = Vec::new();
        for inode in linked {
            let Node { handle, image, matches, .. } = self.nodes.get_mut(&inode).expect("an entry is tracked");
            let offsets = matches
                .entry(bytes.to_vec())
                .or_insert_with(|| memchr::memmem::find_iter(&image.bytes, bytes).collect());
            let is_present = |&offset: &usize| {
                let mut present = vec![0; bytes.len()];
                handle.read_exact_at(&mut present, offset as u64).is_ok() && present == bytes
            };
            if offsets.iter().any(is_present) {
                holders.extend(self.path_of(inode));
            }
        }
        holders
    }

    /// Replaces the tree by what survives a power cut.
    pub(crate) fn cut_power(&mut self, random: &mut Random) -> io::Result<()> {
        let root = self.root.clone();
        // Of the unsynced changes, one in this many survives; none for zero.
        let odds = random.choose(&[0, 0, 1, 2, 2]);
        self.persist_some(&root, odds, random)?;
        let survivor = root.with_extension("survivor");
        let inode = self.track(&root)?;
        self.rebuild(inode, &survivor)?;
        fs::remove_dir_all(&root)?;
        fs::rename(&survivor, &root)?;
        *self = Self::new(&root)?;
        Ok(())
    }

    fn persist_some(&mut self, path: &Path, odds: usize, random: &mut Random) -> io::Result<()> {
        // RocksDB syncs from threads that are not scheduled, so its directories count as durable.
        if path.join("CURRENT").exists() {
            return self.sync_all(path);
        }
        match self.begin_sync(path)? {
            PendingSync::File { inode, image, .. } => {
                let durable = &mut self.nodes.get_mut(&inode).expect("it was just tracked").image;
                if *durable != image {
                    *durable = mix_images(durable, &image, odds, &mut random.fork());
                }
            }
            PendingSync::Directory { inode, entries } => {
                for name in differing_names(self.entries.entry(inode).or_default(), &entries) {
                    if random.one_in(odds) {
                        self.persist_entry(&path.join(name))?;
                    }
                }
                entries.keys().try_for_each(|name| self.persist_some(&path.join(name), odds, random))?;
            }
        }
        Ok(())
    }

    /// Creates the durable state of an inode at `path`. A file keeps its inode number and its time.
    fn rebuild(&self, inode: Inode, path: &Path) -> io::Result<()> {
        let node = &self.nodes[&inode];
        let metadata = node.handle.metadata()?;
        if metadata.is_dir() {
            fs::create_dir(path)?;
            let mut entries = self.entries.get(&inode).into_iter().flatten();
            entries.try_for_each(|(name, &child)| self.rebuild(child, &path.join(name)))?;
        } else if let Some(present) = self.path_of(inode) {
            fs::hard_link(present, path)?;
            if read_image(&node.handle)? != node.image {
                write_sparse(&File::create(path)?, &node.image.bytes, node.image.length)?;
            }
        } else {
            write_sparse(&File::create(path)?, &node.image.bytes, node.image.length)?;
        }
        fs::set_permissions(path, metadata.permissions())?;
        File::open(path)?.set_modified(metadata.modified()?)
    }
}

pub(crate) fn descriptor_path(descriptor: RawFd) -> PathBuf {
    format!("/proc/self/fd/{descriptor}").into()
}

fn split(path: &Path) -> (&Path, &OsStr) {
    path.parent().zip(path.file_name()).expect("an entry has a directory and a name")
}

fn differing_names(old: &BTreeMap<OsString, Inode>, new: &BTreeMap<OsString, Inode>) -> BTreeSet<OsString> {
    old.keys().chain(new.keys()).filter(|name| old.get(*name) != new.get(*name)).cloned().collect()
}

fn read_image(file: &File) -> io::Result<Image> {
    // SAFETY: the descriptor is open, and `lseek` takes no pointer.
    let seek = |offset, whence| unsafe { libc::lseek(file.as_raw_fd(), offset, whence) };
    let mut end = 0;
    while let data @ 0.. = seek(end, libc::SEEK_DATA) {
        end = seek(data, libc::SEEK_HOLE);
    }
    let mut bytes = vec![0; end.unsigned_abs() as usize];
    file.read_exact_at(&mut bytes, 0)?;
    // File systems differ in what they report as a hole.
    while bytes.ends_with(&[0; SECTOR]) {
        bytes.truncate(bytes.len() - SECTOR);
    }
    bytes.truncate(bytes.iter().rposition(|&byte| byte != 0).map_or(0, |last| last + 1));
    Ok(Image { length: file.metadata()?.len(), bytes })
}

/// Fills an empty file up to `length`, with holes for the pages of zeros and for all that follows `bytes`.
pub fn write_sparse(file: &File, bytes: &[u8], length: u64) -> io::Result<()> {
    file.set_len(length)?;
    let mut pages = bytes.chunks(PAGE).zip((0..).step_by(PAGE)).filter(|(page, _)| page.iter().any(|&byte| byte != 0));
    pages.try_for_each(|(page, offset)| file.write_all_at(page, offset))
}

/// Takes the length, and each sector, from `new` with a probability of one in `odds`, and otherwise from `old`.
fn mix_images(old: &Image, new: &Image, odds: usize, random: &mut Random) -> Image {
    let length = if random.one_in(odds) { new.length } else { old.length };
    let mut bytes = vec![0; old.bytes.len().max(new.bytes.len()).min(length as usize)];
    for (sector, offset) in bytes.chunks_mut(SECTOR).zip((0..).step_by(SECTOR)) {
        // A truncation that was lost has not zeroed anything.
        let is_new = random.one_in(odds) && (offset + sector.len()) as u64 <= new.length;
        let source = if is_new { &new.bytes } else { &old.bytes }.get(offset..).unwrap_or_default();
        let count = source.len().min(sector.len());
        sector[..count].copy_from_slice(&source[..count]);
    }
    Image { length, bytes }
}
