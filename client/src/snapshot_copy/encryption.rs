//! The encryption keys of the files that a transfer writes, and the check of all keys before its first change.
//!
//! 1. The copy of an encrypted file is created with an explicit key, so it is encrypted wherever it is created.
//! 2. The copy of a plaintext file gets the key of its directory. So a directory has its key and its final place before it gets files.
//! 3. Below a directory of the target that requires a key, every new file gets that key.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use types::{Code, InodeId, Name, Reason};

use super::content::ContentCopier;
use super::keys::TargetKey;
use super::plan::TransferPlan;
use super::walk::{TreeWalk, WalkedEntry};
use super::{CONCURRENT_FILES, paths, refusal};
use crate::boxed;
use crate::files::difference::EntryChange;
use crate::files::status::InodeStatus;
use crate::model::attributes::Attributes;
use crate::model::error::Error;

impl TransferPlan<'_> {
    /// Refuses a transfer that needs a key which the target lacks, or which the user may not choose.
    #[boxed]
    pub(super) async fn check_keys(&self) -> Result<(), Error> {
        if !self.copier.source.may_encrypt() {
            return Ok(());
        }
        if self.is_mirror() {
            let current = self.effective_key(self.base.directory).await?;
            let key = self.required_key(self.top_key().await?.name.as_deref(), current.as_deref()).await;
            if let Some(key) = key.map_err(|error| self.about(b"", error))?.filter(|key| key.is_denied) {
                return Err(self.denial(b"", &key));
            }
        }
        let Some(from) = self.from else {
            return self.check_new_tree((Vec::new(), self.copier.source.link_status(self.to.root).await?), None).await;
        };
        let mut difference = self.difference(from);
        while let Some(changes) = difference.next_entries().await? {
            let checks = stream::iter(changes).map(|change| self.check_keys_of_change(change));
            checks.buffered(CONCURRENT_FILES).try_collect::<()>().await?;
        }
        Ok(())
    }

    #[boxed]
    async fn check_keys_of_change(&self, EntryChange { directory, before, after }: EntryChange) -> Result<(), Error> {
        let Some(new) = after else { return Ok(()) };
        let is_directory = new.status.attributes.is_directory();
        if directory.is_some() && !(is_directory && new.is_renamed()) {
            return self.check_new_tree((new.path, new.status), directory).await;
        }
        let keeps_key = before.is_none_or(|old| old.status.encryption_key == new.status.encryption_key);
        if is_directory && (directory.is_some() || keeps_key || !self.is_mirror()) {
            return Ok(());
        }
        if !self.check_usable(&new.path, &new.status).await? {
            return Ok(());
        }
        let key = self.required_key(new.status.encryption_key.as_deref(), None).await;
        key.map(drop).map_err(|error| self.about(&new.path, error))
    }

    /// Checks the keys at and below an entry that is added to `parent`, a directory of the source, or else to the top.
    async fn check_new_tree(&self, start: WalkedEntry, parent: Option<InodeId>) -> Result<(), Error> {
        let source = self.copier.source;
        let mut walk = TreeWalk::new(source, start, |_| true);
        while let Some(page) = walk.next_page().await? {
            let checks = stream::iter(page).map(|(path, status)| async move {
                Ok::<_, Error>(self.check_usable(&path, &status).await?.then_some((path, status)))
            });
            let usable: Vec<_> = checks.buffered(CONCURRENT_FILES).try_collect().await?;
            for (path, status) in usable.into_iter().flatten() {
                let key = self.required_key(status.encryption_key.as_deref(), None).await;
                if let Some(key) = key.map_err(|error| self.about(&path, error))?.filter(|key| key.is_denied)
                    && self.path_before(paths::live_inode(source, status.attributes.inode)?).await?.is_none()
                {
                    let directory = match parent {
                        Some(parent) => self.in_base(&self.directory_before(parent).await?).await?.attributes.inode,
                        None => self.base.directory,
                    };
                    // A rollback that precedes this transfer creates a missing directory again.
                    if paths::optional(self.may_inherit(directory, &key).await)? == Some(false) {
                        return Err(self.denial(&path, &key));
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) fn about(&self, path: &[u8], error: Error) -> Error {
        error.about(String::from_utf8_lossy(&paths::join(self.path, path)))
    }

    pub(super) fn denial(&self, path: &[u8], key: &TargetKey) -> Error {
        let problem = format!(
            "it needs the encryption key {}, which the user may not choose; see `ashlar admin encryption allow`",
            key.name
        );
        self.refuse(path, Reason::KeyDenied, &problem)
    }

    /// Returns whether the key of a directory may take the place of one that the user may not choose. A restore accepts any key.
    pub(super) async fn may_inherit(&self, directory: InodeId, key: &TargetKey) -> Result<bool, Error> {
        let Some(inherited) = self.effective_key(directory).await? else { return Ok(false) };
        if inherited != key.name && !self.is_mirror() {
            self.copier.progress.add_notice(&format!(
                "the user may not choose the encryption key {}; its files got the key {inherited}",
                key.name
            ));
        }
        Ok(inherited == key.name || !self.is_mirror())
    }

    /// Reports that a directory of the target requires another key than `wanted`, and returns that key.
    pub(super) async fn note_required_key(&self, directory: InodeId, wanted: &str) -> Result<Option<String>, Error> {
        let Some((key, from)) = self.copier.target.required_key(directory).await? else { return Ok(None) };
        self.copier.progress.add_notice(&format!(
            "{from} requires the encryption key {key}, which new files there get instead of {wanted}"
        ));
        Ok(Some(key))
    }

    /// Returns the key of new files in a directory of the target.
    pub(super) async fn effective_key(&self, directory: InodeId) -> Result<Option<String>, Error> {
        if !self.copier.target.may_encrypt() {
            return Ok(None);
        }
        Ok(self.copier.target.directory_key(directory).await?.map(|(key, _)| key))
    }

    /// Creates the copy of a file under its key. `default_key` applies if the original requires none.
    pub(super) async fn create_file(
        &self,
        copier: ContentCopier<'_>,
        original: &InodeStatus,
        place: (InodeId, Name),
        default_key: Option<&str>,
    ) -> Result<Attributes, Error> {
        if original.has_customer_key && !self.has_standbys {
            let message = "it has a customer key, and the target would serve its ciphertext as content below cluster level 4; \
                           see `ashlar admin upgrade`";
            return Err(refusal("copy", place.1.as_bytes(), Code::NotSupported, message.to_owned()));
        }
        let key = self.required_key(original.encryption_key.as_deref(), None).await?;
        let name = key.as_ref().map(|key| key.name.as_str()).or(default_key);
        let is_chosen = key.is_some() && original.is_key_chosen;
        let result = match (create_under(copier, original, place.clone(), name, is_chosen).await, &key) {
            (Err(error), Some(key)) if is_denial(&error) && self.may_inherit(place.0, key).await? => {
                copier.create(original, place.clone()).await
            }
            (result, _) => result,
        };
        if !result.as_ref().is_err_and(|error| error.reason() == Some(Reason::KeyRequired)) {
            return result;
        }
        let required = self.note_required_key(place.0, name.unwrap_or("the key of their directory")).await?;
        // Inheriting needs no right, but a directory that a transfer has moved may set another key than the required one.
        let inherited = self.effective_key(place.0).await?;
        let named = required.as_deref().filter(|_| required != inherited);
        create_under(copier, original, place, named, false).await
    }
}

/// Creates a copy under a key, or else under that of its directory.
async fn create_under(
    copier: ContentCopier<'_>,
    original: &InodeStatus,
    place: (InodeId, Name),
    key: Option<&str>,
    is_chosen: bool,
) -> Result<Attributes, Error> {
    let Some(key) = key else { return copier.create(original, place).await };
    let target = &copier.target.with_encryption_key(key).await?.recording_key_choice(is_chosen);
    ContentCopier { target, ..copier }.create(original, place).await
}

pub(super) fn is_denial(error: &Error) -> bool {
    matches!(error.reason(), Some(Reason::KeyDenied | Reason::NotOwner | Reason::NotSuperuser))
}
