//! The content that a restore needs and cannot read, because its encryption key is disabled, destroyed or unavailable.
//!
//! If it is skipped, an existing file keeps its content and a missing one is not created. A missing directory is created without
//! its key, because readable files may return to it.

use types::Code;

use super::plan::{TransferPlan, TransferPurpose, Treatment};
use super::{paths, state};
use crate::boxed;
use crate::files::status::InodeStatus;
use crate::model::error::Error;

impl TransferPlan<'_> {
    /// Returns whether the transfer leaves out a file of the later snapshot.
    pub(super) async fn skips(&self, original: &InodeStatus) -> Result<bool, Error> {
        Ok(self.skips_unreadable && state::unusable_key(self.copier.source, original).await?.is_some())
    }

    /// Returns whether a restore can use the key of an entry of its snapshot. If not, and the entry must be written, it is
    /// recorded as skipped, or the restore is refused.
    #[boxed]
    pub(super) async fn check_usable(&self, path: &[u8], original: &InodeStatus) -> Result<bool, Error> {
        if self.purpose != TransferPurpose::Restore {
            return Ok(true);
        }
        let refusal = match self.required_key(original.encryption_key.as_deref(), None).await {
            Err(error) if error.is_unusable_key() => Some(error),
            Err(_) | Ok(_) => state::unusable_key(self.copier.source, original).await?,
        };
        let Some(refusal) = refusal else { return Ok(true) };
        if !self.must_write(original).await? {
            return Ok(false);
        }
        if !self.skips_unreadable {
            let problem = format!("{}; to restore everything else, use --skip-unreadable", refusal.without_subject());
            return Err(self.refuse(path, refusal.class(), &problem));
        }
        let slash: &[u8] = if original.attributes.is_directory() { b"/" } else { b"" };
        self.copier.progress.add_unreadable([&paths::join(self.path, path), slash].concat());
        Ok(false)
    }

    /// Returns whether the target lacks an inode of the later snapshot, or has it in another state.
    async fn must_write(&self, original: &InodeStatus) -> Result<bool, Error> {
        let source = self.copier.source;
        let path = self.path_before(paths::live_inode(source, original.attributes.inode)?).await?;
        let Some((from, path)) = self.from.zip(path) else { return Ok(true) };
        if original.attributes.is_directory() {
            return Ok(false);
        }
        let old = paths::lookup(source, from.root, &path).await?;
        Ok(self.required_treatment(&old, original, &self.in_base(&path).await?).await? != Treatment::Keep)
    }

    /// Returns whether an error only means that a skipped file does not exist.
    pub(super) fn is_about_skipped(&self, error: &Error) -> bool {
        self.skips_unreadable && error.code() == Code::NotFound
    }
}
