//! The encryption keys of the directories that a transfer writes.
//!
//! 1. A directory loses its key, or the requirement of it, only if its original has lost it.
//! 2. A key that an operator of the target has required stays.

use types::{Code, InodeId, Reason};

use super::content::ContentCopier;
use super::encryption::is_denial;
use super::plan::{TransferPlan, TransferPurpose};
use crate::boxed;
use crate::files::status::InodeStatus;
use crate::model::error::Error;
use crate::model::named_key::DirectoryKeyMode;

/// The key that a directory sets or inherits.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct DirectoryKey {
    pub(super) name: Option<String>,
    is_required: bool,
}

impl DirectoryKey {
    /// Returns the key that a directory itself sets.
    pub(super) fn of(status: &InodeStatus) -> Self {
        Self { name: status.encryption_key.clone(), is_required: status.is_key_required }
    }
}

impl TransferPlan<'_> {
    /// Returns the key that the top directory of the source sets in the later snapshot, or else the one that it has now.
    pub(super) async fn top_key(&self) -> Result<DirectoryKey, Error> {
        let source = self.copier.source;
        let own = DirectoryKey::of(&source.link_status(self.to.root).await?);
        if own.name.is_some() {
            return Ok(own);
        }
        let name = source.directory_key(self.to.directory).await?.map(|(key, _)| key);
        let required = source.required_key(self.to.directory).await?.map(|(key, _)| key);
        Ok(DirectoryKey { is_required: name.is_some() && name == required, name })
    }

    /// Gives the top directory of a mirror or a clone the key of its original, unless it inherits that key.
    #[boxed]
    pub(super) async fn copy_top_key(&self) -> Result<(), Error> {
        let ContentCopier { source, target, .. } = self.copier;
        if !source.may_encrypt() || (!self.is_mirror() && self.from.is_some()) {
            return Ok(());
        }
        let top = self.base.directory;
        let key = self.top_key().await?;
        if let Some(from) = self.from {
            let old = DirectoryKey::of(&source.link_status(from.root).await?);
            self.release_key(top, &old, &key).await?;
        }
        let is_required = target.may_encrypt() && target.required_key(top).await?.is_some();
        self.set_key(top, key, DirectoryKey { name: self.effective_key(top).await?, is_required }).await
    }

    /// Applies a change of the key of a directory, other than the top, that both snapshots have. A restore changes none.
    #[boxed]
    pub(super) async fn update_key(&self, path: &[u8], old: &InodeStatus, new: &InodeStatus) -> Result<(), Error> {
        let (old_key, new_key) = (DirectoryKey::of(old), DirectoryKey::of(new));
        if path.is_empty() || old_key == new_key || self.purpose == TransferPurpose::Restore {
            return Ok(());
        }
        let copy = self.in_base(path).await?.attributes.inode;
        self.release_key(copy, &old_key, &new_key).await?;
        self.copy_key(new, &self.copier.target.link_status(copy).await?).await
    }

    /// Gives a directory the key of its original, if that sets one.
    pub(super) async fn copy_key(&self, original: &InodeStatus, copy: &InodeStatus) -> Result<(), Error> {
        self.set_key(copy.attributes.inode, DirectoryKey::of(original), DirectoryKey::of(copy)).await
    }

    #[boxed]
    pub(super) async fn set_key(
        &self,
        directory: InodeId,
        source: DirectoryKey,
        current: DirectoryKey,
    ) -> Result<(), Error> {
        let key = match self.required_key(source.name.as_deref(), current.name.as_deref()).await {
            Err(error) if self.skips_unreadable && error.is_unusable_key() => return Ok(()),
            key => key?,
        };
        if let Some(key) = key {
            if current.is_required && !source.is_required {
                return self.note_required_key(directory, &key.name).await.map(drop);
            }
            match self.copier.target.set_directory_key(directory, Some(&key.name)).await {
                Err(error) if error.reason() == Some(Reason::KeyRequired) => {
                    return self.note_required_key(directory, &key.name).await.map(drop);
                }
                Err(error) if is_denial(&error) && self.may_inherit(directory, &key).await? => return Ok(()),
                result => result?,
            }
        }
        if let Some(source_key) = source.name.filter(|_| source.is_required && !current.is_required)
            && let Some(name) = self.effective_key(directory).await?
            && self.keys.is_mapped_to(self.copier.target, &source_key, &name).await?
        {
            self.change_mode(directory, &name, DirectoryKeyMode::Required).await?;
        }
        Ok(())
    }

    /// Removes what a directory has received from the earlier state of its original, and what the original has lost since.
    async fn release_key(&self, directory: InodeId, old: &DirectoryKey, new: &DirectoryKey) -> Result<(), Error> {
        let target = self.copier.target;
        let loses_key = new.name.is_none() && self.is_mirror();
        let Some(old_name) = old.name.as_ref().filter(|_| loses_key || old.is_required && !new.is_required) else {
            return Ok(());
        };
        let current = DirectoryKey::of(&target.link_status(directory).await?);
        let Some(name) = current.name.filter(|_| old.is_required || !current.is_required) else { return Ok(()) };
        if !self.keys.is_mapped_to(target, old_name, &name).await? {
            return Ok(());
        }
        if !loses_key {
            return self.change_mode(directory, &name, DirectoryKeyMode::Default).await;
        }
        match target.set_directory_key(directory, None).await {
            Err(error) if is_denial(&error) => {
                self.copier.progress.add_notice("a directory has kept its encryption key; the superuser can remove it");
                Ok(())
            }
            result => result,
        }
    }

    async fn change_mode(&self, directory: InodeId, key: &str, mode: DirectoryKeyMode) -> Result<(), Error> {
        match self.copier.target.set_directory_key_mode(directory, key, mode).await {
            Err(error) if is_denial(&error) || error.code() == Code::NotSupported => {
                self.copier.progress.add_notice(&format!(
                    "the requirement of the encryption key {key} is not copied; that needs the superuser and cluster level 5"
                ));
                Ok(())
            }
            result => result,
        }
    }
}
