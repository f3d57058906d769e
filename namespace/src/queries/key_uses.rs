//! Lists and counts everything that depends on an encryption key.

mod location;

use std::collections::BTreeSet;

use encryption::{Cipher, KeyId};
use types::{InodeId, SNAPSHOT_DIRECTORY, Timestamp};

use self::location::{Locator, join};
use crate::model::key::{self, KeyRange};
use crate::model::{
    BlockRow, DirectoryRow, EntryRef, EntryRow, InodeRow, JournalRow, PartRow, PreservedRow, QueryError, Rows,
    TreeSnapshot, UploadRow, VersionRow, View, ViewError, codec, rows,
};
use crate::queries::file_ciphers::{VersionedKey, ciphers_of_blocks};
use crate::rules::access::AccessContext;
use crate::rules::home::InodeLocation;
use crate::rules::resolve;
use crate::rules::snapshots::view::SnapshotView;
use crate::rules::snapshots::{self, preserve};
use crate::rules::versions::lock;

/// The number of rows in one read, and between two reports.
const PAGE: usize = 256;

/// One thing that needs an encryption key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyUse {
    pub kind: KeyUseKind,
    /// The absolute path, which is the former one in the trash. It is empty for an unnamed file and a block.
    pub path: Vec<u8>,
    /// The id of a version, an upload, an item of the trash, an unnamed file or a block's session, or the name of a snapshot.
    pub id: String,
    /// The versions of the key that its content is under. It is empty if the key is only set for new content.
    pub versions: BTreeSet<u32>,
    /// Whether object lock retains it.
    pub is_locked: bool,
}

impl KeyUse {
    const fn new(kind: KeyUseKind, path: Vec<u8>, id: String, versions: BTreeSet<u32>) -> Self {
        Self { kind, path, id, versions, is_locked: false }
    }
}

/// The kind of a [`KeyUse`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyUseKind {
    File,
    /// A noncurrent version of an object.
    Version,
    /// A directory that sets the key.
    Directory,
    Upload,
    /// A file that is open or being written, and has no name.
    Unnamed,
    /// A block that a client has preallocated.
    Block,
    Trash,
    Snapshot,
}

impl KeyUseKind {
    /// Returns whether it belongs to the present content, which no command has removed or replaced.
    pub const fn is_live(self) -> bool {
        !matches!(self, Self::Block | Self::Trash | Self::Snapshot)
    }
}

/// The totals of the uses of an encryption key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct KeyUses {
    /// The files that have the key or content under it. This includes versions, the trash, and each earlier state of a
    /// file that a snapshot preserves.
    pub files: u64,
    /// The blocks under the key, except dead members of stripes.
    pub blocks: u64,
    /// The total length of these blocks.
    pub bytes: u64,
    /// The directories that set the key.
    pub directories: u64,
    pub uploads: u64,
    /// The files that object lock retains.
    pub locked_versions: u64,
}

/// Finds the uses of a key, and returns their totals. A file is reported under each of its names, and in each snapshot.
///
/// It reads all inodes and blocks, so it must not run on a thread that serves requests. `report` is called after each page
/// of rows, also without a use, and ends the scan with its error.
pub fn key_uses<E: From<ViewError>>(
    view: &dyn View,
    key: KeyId,
    now: Timestamp,
    report: &mut dyn FnMut(Vec<KeyUse>) -> Result<(), E>,
) -> Result<KeyUses, E> {
    let has_snapshots = view.system()?.is_some_and(|system| system.snapshots.is_some_and(|totals| totals.count > 0));
    let mut scan = KeyScan {
        view,
        key,
        now,
        locator: Locator::new(view)?,
        totals: KeyUses::default(),
        found: Vec::new(),
        candidates: has_snapshots.then(BTreeSet::new),
    };
    for range in key::inode_ranges() {
        scan.read(range, KeyScan::visit_inode, report)?;
    }
    scan.read(key::all_versions(), KeyScan::visit_version, report)?;
    scan.read(key::encrypted_directories(), KeyScan::visit_directory, report)?;
    scan.read(key::all_uploads(), KeyScan::visit_upload, report)?;
    scan.read(key::all_pending(), KeyScan::visit_preallocated, report)?;
    scan.read(key::blocks(), KeyScan::visit_block, report)?;
    scan.read(key::all_preserved(), KeyScan::visit_preserved, report)?;
    scan.read_snapshots(report)?;
    Ok(scan.totals)
}

struct KeyScan<'a> {
    view: &'a dyn View,
    key: KeyId,
    now: Timestamp,
    locator: Locator<'a>,
    totals: KeyUses,
    /// The uses since the last report.
    found: Vec<KeyUse>,
    /// The files that use the key now or in a preserved row, if there are snapshots. No other can use it in a snapshot.
    candidates: Option<BTreeSet<InodeId>>,
}

impl KeyScan<'_> {
    fn read<E: From<ViewError>>(
        &mut self,
        mut range: KeyRange,
        visit: impl Fn(&mut Self, &[u8], &[u8]) -> Result<(), ViewError>,
        report: &mut dyn FnMut(Vec<KeyUse>) -> Result<(), E>,
    ) -> Result<(), E> {
        loop {
            let page = self.view.page(&range, PAGE)?;
            page.iter().try_for_each(|(key, value)| visit(self, key, value))?;
            report(std::mem::take(&mut self.found))?;
            let Some((last, _)) = page.get(PAGE - 1) else { return Ok(()) };
            range = range.after(last.clone());
        }
    }

    fn version_of(&self, cipher: Option<Cipher>) -> Option<u32> {
        cipher.filter(|cipher| cipher.key == self.key).map(|cipher| cipher.version)
    }

    /// Returns the versions of the key in a file, or `None` if it does not use the key.
    fn versions_in(&self, view: &dyn View, row: &InodeRow) -> Result<Option<BTreeSet<u32>>, ViewError> {
        // A file without a key has no encrypted content.
        let Some(own_key) = row.encryption_key() else { return Ok(None) };
        let of_blocks = ciphers_of_blocks(view, row.inode)?.into_iter().flatten();
        let used = row.inline_ciphers().map(VersionedKey::from).chain(of_blocks);
        let versions: BTreeSet<u32> = used.filter(|used| used.key == self.key).map(|used| used.version).collect();
        Ok((own_key == self.key || !versions.is_empty()).then_some(versions))
    }

    fn is_locked(&self, row: &InodeRow) -> bool {
        row.version.as_ref().is_some_and(|version| lock::is_locked(version.lock, self.now))
    }

    fn add_candidate(&mut self, inode: InodeId) {
        if let Some(candidates) = &mut self.candidates {
            candidates.insert(inode);
        }
    }

    fn visit_inode(&mut self, row_key: &[u8], value: &[u8]) -> Result<(), ViewError> {
        let EntryRow::Inode(row) = codec::decode(row_key, value)? else { return Ok(()) };
        let Some(mut versions) = self.versions_in(self.view, &row)? else { return Ok(()) };
        if let Some(journal) = self.view.row::<JournalRow>(&key::journal(row.inode))? {
            versions.extend(self.version_of(self.view.block(journal.block)?.and_then(|block| block.cipher)));
        }
        self.add_candidate(row.inode);
        self.totals.files += 1;
        let is_locked = self.is_locked(&row);
        self.totals.locked_versions += u64::from(is_locked);
        let names = match row_key == key::shared(row.inode) {
            true => rows::names_of(self.view, row.inode)?,
            false => vec![EntryRef { directory: key::owner_of(row_key)?, name: key::name_of(row_key)?.to_vec() }],
        };
        let mut is_listed = false;
        for name in names {
            // The row of a noncurrent version has the name of its object.
            if key::is_noncurrent_name(&name.name) {
                is_listed = true;
            } else if let Some(found) = self.locator.locate(KeyUseKind::File, &name)? {
                is_listed = true;
                self.found.push(KeyUse { versions: versions.clone(), is_locked, ..found });
            }
        }
        if !is_listed && (rows::is_open(self.view, row.inode)? || self.view.lease(row.inode)?.is_some()) {
            let id = row.inode.get().to_string();
            self.found.push(KeyUse::new(KeyUseKind::Unnamed, Vec::new(), id, versions));
        }
        Ok(())
    }

    fn visit_version(&mut self, row_key: &[u8], value: &[u8]) -> Result<(), ViewError> {
        let (object, Some(version)) = key::version_of(row_key)? else { return Ok(()) };
        let Some(inode) = codec::decode::<VersionRow>(row_key, value)?.inode else { return Ok(()) };
        let Some((_, row)) = InodeLocation::find(self.view, inode)? else { return Ok(()) };
        if let Some(versions) = self.versions_in(self.view, &row)? {
            let path = self.object_path(key::owner_of(row_key)?, object)?;
            let found = KeyUse::new(KeyUseKind::Version, path, version.to_string(), versions);
            self.found.push(KeyUse { is_locked: self.is_locked(&row), ..found });
        }
        Ok(())
    }

    fn object_path(&self, bucket: InodeId, object: &[u8]) -> Result<Vec<u8>, ViewError> {
        Ok(join(&resolve::path_to(self.view, bucket)?.unwrap_or_default(), object))
    }

    fn visit_directory(&mut self, row_key: &[u8], _: &[u8]) -> Result<(), ViewError> {
        let row: DirectoryRow = self.view.require(&key::directory(key::encrypted_directory_of(row_key)?))?;
        if row.policy.is_some_and(|policy| policy.key == Some(self.key)) {
            self.totals.directories += 1;
            let name = EntryRef { directory: row.parent, name: row.name };
            let is_root = row_key == key::encrypted_directory(InodeId::ROOT);
            let name = if is_root { EntryRef { directory: InodeId::ROOT, name: Vec::new() } } else { name };
            self.found.extend(self.locator.locate(KeyUseKind::Directory, &name)?);
        }
        Ok(())
    }

    fn visit_upload(&mut self, row_key: &[u8], value: &[u8]) -> Result<(), ViewError> {
        let Some(version) = self.version_of(codec::decode::<UploadRow>(row_key, value)?.cipher) else { return Ok(()) };
        let (bucket, object, upload) = key::upload_of(row_key)?;
        let mut versions = BTreeSet::from([version]);
        for (part_key, value) in self.view.page(&key::parts(upload), usize::MAX)? {
            let part: PartRow = codec::decode(&part_key, &value)?;
            let ciphers = ciphers_of_blocks(self.view, part.inode)?;
            versions.extend(self.version_of(part.cipher));
            versions.extend(ciphers.into_iter().flatten().filter(|used| used.key == self.key).map(|used| used.version));
        }
        self.totals.uploads += 1;
        let path = self.object_path(bucket, object)?;
        self.found.push(KeyUse::new(KeyUseKind::Upload, path, upload.get().to_string(), versions));
        Ok(())
    }

    fn visit_preallocated(&mut self, row_key: &[u8], _: &[u8]) -> Result<(), ViewError> {
        let cipher = self.view.block(key::pending_block(row_key)?)?.and_then(|block| block.cipher);
        if let Some(version) = self.version_of(cipher) {
            let id = key::owner_of(row_key)?.get().to_string();
            let found = KeyUse::new(KeyUseKind::Block, Vec::new(), id, [version].into());
            // The blocks of a session are adjacent.
            if self.found.last() != Some(&found) {
                self.found.push(found);
            }
        }
        Ok(())
    }

    fn visit_block(&mut self, row_key: &[u8], value: &[u8]) -> Result<(), ViewError> {
        let row: BlockRow = codec::decode(row_key, value)?;
        if self.version_of(row.cipher).is_some() && row.dead_at.is_none() {
            self.totals.blocks += 1;
            self.totals.bytes += row.length.get();
        }
        Ok(())
    }

    fn visit_preserved(&mut self, row_key: &[u8], value: &[u8]) -> Result<(), ViewError> {
        let (original, _) = key::preserved_of(row_key)?;
        let preserved: PreservedRow = codec::decode(row_key, value)?;
        if let Some(block) = preserve::block_of(original, &preserved)? {
            if self.version_of(self.view.block(block)?.and_then(|block| block.cipher)).is_some() {
                self.add_candidate(key::owner_of(original)?);
            }
        } else if key::inode_ranges().iter().any(|range| original.starts_with(&range.from))
            && let Some(value) = preserved.value
            && let EntryRow::Inode(row) = codec::decode(original, &value)?
            // The extents of a removed file are preserved only when garbage collection reaches them.
            && self.versions_in(self.view, &row)?.is_some()
        {
            self.totals.files += 1;
            self.add_candidate(row.inode);
        }
        Ok(())
    }

    fn read_snapshots<E: From<ViewError>>(
        &mut self,
        report: &mut dyn FnMut(Vec<KeyUse>) -> Result<(), E>,
    ) -> Result<(), E> {
        let candidates = Vec::from_iter(self.candidates.take().unwrap_or_default());
        for (settings, _) in self.view.page(&key::all_snapshot_settings(), usize::MAX)? {
            for row in snapshots::all(self.view, InodeId::new(key::number_of(&settings)?))? {
                // A snapshot contains no inode with a number above its id.
                let older = candidates.partition_point(|inode| inode.get() <= row.snapshot.id.get());
                for files in candidates[..older].chunks(PAGE) {
                    report(self.uses_in_snapshot(&row.snapshot, files)?)?;
                }
            }
        }
        Ok(())
    }

    fn uses_in_snapshot(&self, snapshot: &TreeSnapshot, files: &[InodeId]) -> Result<Vec<KeyUse>, ViewError> {
        let past = match SnapshotView::open(self.view, AccessContext::SYSTEM, snapshot.directory, snapshot.id) {
            Ok(past) => past,
            Err(QueryError::Refused(_)) => return Ok(Vec::new()),
            Err(QueryError::View(error)) => return Err(error),
        };
        let top = self.object_path(snapshot.directory, format!("{SNAPSHOT_DIRECTORY}/{}", snapshot.name).as_bytes())?;
        let mut found = Vec::new();
        for file in files {
            let Some((name, row)) = past.inode(*file)? else { continue };
            let Some(versions) = self.versions_in(&past, &row)? else { continue };
            for name in if row.names.is_some() { rows::names_of(&past, *file)? } else { vec![name] } {
                if !key::is_noncurrent_name(&name.name) && past.with_history().has_name(*file, &name)? {
                    let path = join(&top, &past.relative_path(&name)?);
                    found.push(KeyUse::new(KeyUseKind::Snapshot, path, snapshot.name.clone(), versions.clone()));
                }
            }
        }
        Ok(found)
    }
}
