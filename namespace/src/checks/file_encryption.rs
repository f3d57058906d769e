//! Finds plaintext below an encryption key, other keys below a required one, and files whose keys cannot be used. It also counts
//! the files under each version of a key.

use std::collections::BTreeMap;

use encryption::SecretSource;
use types::{InodeId, SnapshotId};

use crate::model::named_key::NamedKeyRow;
use crate::model::{EncryptionError, PathRef, QueryError, Rows, View, ViewError, path};
use crate::queries::{FileCiphers, FileWalk, VersionedKey, WalkedFile};
use crate::rules::access::AccessContext;
use crate::rules::snapshots::{self, view::SnapshotView};

/// A problem with the encryption of a file, with the name of the key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EncryptionDefect {
    /// The file has plaintext or would get some, although the key applies to it.
    Plaintext(String),
    /// The file has content under another key than this one, which a directory requires.
    OtherKey(String),
    KeyDisabled(String),
    KeyDestroyed(String),
    KeyUnavailable(String),
}

/// A check in progress. All its steps must read the same state.
#[derive(Debug)]
pub struct EncryptionCheck {
    walk: FileWalk,
    /// The directory and id of the snapshot being checked, or `None` for the live tree.
    snapshot: Option<(InodeId, SnapshotId)>,
    files: BTreeMap<VersionedKey, u64>,
}

impl EncryptionCheck {
    /// Starts a check of the subtree at `place`, unless the cluster has no keys.
    pub fn new(view: &dyn View, place: &PathRef) -> Result<Option<Self>, QueryError> {
        if view.system()?.is_none_or(|system| system.encryption_keys.is_none()) {
            return Ok(None);
        }
        let Some((id, inner_path)) = snapshots::split_path(view, place)? else {
            return Ok(Some(Self { walk: FileWalk::new(view, place)?, snapshot: None, files: BTreeMap::new() }));
        };
        let snapshot = SnapshotView::open(view, AccessContext::SYSTEM, inner_path.base, id)?;
        let walk = FileWalk::shown_as(&snapshot, &inner_path, path::show(place).into_bytes())?;
        Ok(Some(Self { walk, snapshot: Some((inner_path.base, id)), files: BTreeMap::new() }))
    }

    pub const fn is_done(&self) -> bool {
        self.walk.is_done()
    }

    /// Returns the number of files that have content under each version of a key.
    pub fn into_files_by_version(self) -> BTreeMap<VersionedKey, u64> {
        self.files
    }

    /// Checks the next files. A page with a damaged row is skipped, because the check of the invariants reports it.
    pub fn step(
        &mut self,
        view: &dyn View,
        secrets: &dyn SecretSource,
    ) -> Result<Vec<(WalkedFile, EncryptionDefect)>, QueryError> {
        let defects = match self.snapshot {
            Some((directory, id)) => {
                self.check_page(&SnapshotView::open(view, AccessContext::SYSTEM, directory, id)?, view, secrets)
            }
            None => self.check_page(view, view, secrets),
        };
        if matches!(defects, Err(ViewError::Row { .. })) { Ok(Vec::new()) } else { Ok(defects?) }
    }

    fn check_page(
        &mut self,
        tree: &dyn View,
        present: &dyn View,
        secrets: &dyn SecretSource,
    ) -> Result<Vec<(WalkedFile, EncryptionDefect)>, ViewError> {
        let mut defects = Vec::new();
        for file in self.walk.step(tree)? {
            let Some(ciphers) = FileCiphers::load(tree, file.inode)? else { continue };
            if let Some(unusable) = ciphers.unusable_key(present, secrets)? {
                let defect = match unusable {
                    EncryptionError::Disabled { name } => EncryptionDefect::KeyDisabled(name),
                    EncryptionError::Destroyed { name } => EncryptionDefect::KeyDestroyed(name),
                    EncryptionError::Unavailable { name } => EncryptionDefect::KeyUnavailable(name),
                    other => unreachable!("not a state of a key: {other}"),
                };
                defects.push((file.clone(), defect));
            }
            ciphers.versions.iter().for_each(|version| *self.files.entry(*version).or_default() += 1);
            let mut keys = ciphers.versions.iter().map(|version| version.key).chain(ciphers.key);
            if let Some(required) = file.required_key.filter(|required| keys.any(|key| key != *required)) {
                defects.push((file.clone(), EncryptionDefect::OtherKey(NamedKeyRow::load(present, required)?.name)));
            }
            if let Some(key) = file.directory_key.or(ciphers.key)
                && (ciphers.has_plaintext || ciphers.key.is_none())
            {
                defects.push((file, EncryptionDefect::Plaintext(NamedKeyRow::load(present, key)?.name)));
            }
        }
        Ok(defects)
    }
}
