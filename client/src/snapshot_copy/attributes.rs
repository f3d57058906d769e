//! Copies the attributes, settings and extended attributes of an inode.

use types::acl::{ACCESS_ACL, DEFAULT_ACL};
use types::{Code, InodeId, Reason};

use super::plan::TransferPlan;
use super::state::{InodeState, MirrorSettings, read_xattrs};
use crate::boxed;
use crate::client::Client;
use crate::files::status::InodeStatus;
use crate::model::attributes::{Attributes, Kind};
use crate::model::error::Error;
use crate::model::options::{AttrChange, XattrMode};
use crate::model::placement::DirectorySetting;

/// The attribute that holds an object's etag: a format byte, then the etag and the change count of the content that it belongs to.
pub(super) const ETAG: &[u8] = b"trusted.s3.etag";
const ETAG_FORMAT: u8 = 1;

/// Adds the rights that its owner needs to change an inode. [`TransferPlan::synchronize`] removes them again.
pub(super) async fn make_writable(client: &Client, inode: &Attributes) -> Result<(), Error> {
    let required_bits = if inode.is_directory() { 0o700 } else { 0o600 };
    let uid = client.acting_user().uid;
    if inode.mode & required_bits != required_bits && inode.kind != Kind::Symlink && uid == inode.uid && uid != 0 {
        client
            .set_attr(inode.inode, AttrChange { mode: Some(inode.mode | required_bits), ..AttrChange::default() })
            .await?;
    }
    Ok(())
}

impl TransferPlan<'_> {
    /// Updates the attributes and settings of a copy to match its original.
    #[boxed]
    pub(super) async fn synchronize(
        &self,
        original: &InodeStatus,
        copy: InodeStatus,
        settings: MirrorSettings,
    ) -> Result<(), Error> {
        let target = self.copier.target;
        let progress = self.copier.progress;
        let desired_state = InodeState::from_status(original, settings);
        self.copy_settings(&desired_state, &InodeState::from_status(&copy, settings), &copy.attributes).await?;
        let mut copy = copy.attributes;
        let inode = copy.inode;
        // The check has ensured that a directory of another user differs at most in its modification time.
        if !self.target_user.owns(&copy) {
            if copy.mtime != desired_state.mtime {
                progress.add_notice(
                    "directories of other users did not get their modification times; only the superuser can set them",
                );
            }
            return Ok(());
        }
        // A new owner clears the setuid bit and capabilities, so it comes first.
        if (copy.uid, copy.gid) != desired_state.owner {
            let owner = AttrChange {
                uid: Some(desired_state.owner.0),
                gid: Some(desired_state.owner.1),
                ..AttrChange::default()
            };
            match target.set_attr(inode, owner).await {
                Err(error) if matches!(error.reason(), Some(Reason::NotOwner | Reason::NotSuperuser)) => {
                    progress.add_owner_not_kept()
                }
                result => copy = result?,
            }
        }
        if self.copy_xattrs(&original.attributes, &copy).await? {
            copy = target.lstat(inode).await?;
        }
        // Drop setuid and setgid if the owner was not preserved, so that the program does not run as a different user.
        let keeps_privileges = (copy.uid, copy.gid) == desired_state.owner || copy.is_directory();
        let mode = if keeps_privileges { desired_state.mode } else { desired_state.mode & 0o1777 };
        let mode = Some(mode).filter(|mode| *mode != copy.mode && copy.kind != Kind::Symlink);
        let mtime = Some(desired_state.mtime).filter(|mtime| *mtime != copy.mtime);
        if mode.is_some() || mtime.is_some() {
            target.set_attr(inode, AttrChange { mode, mtime, ..AttrChange::default() }).await?;
        }
        Ok(())
    }

    /// Copies the extended attributes, and returns whether any changed.
    async fn copy_xattrs(&self, original: &Attributes, copy: &Attributes) -> Result<bool, Error> {
        let source = self.copier.source;
        let target = self.copier.target;
        let mut source_xattrs = read_xattrs(source, original).await?;
        let target_xattrs = read_xattrs(target, copy).await?;
        if let Some(etag) = source_xattrs.remove(ETAG) {
            let source_changes = source.content_changes(original.inode).await?;
            let target_changes = target.content_changes(copy.inode).await?;
            source_xattrs.extend(rebase_etag(&etag, source_changes, target_changes).map(|etag| (ETAG.to_vec(), etag)));
        }
        if source_xattrs == target_xattrs {
            return Ok(false);
        }
        make_writable(target, copy).await?;
        for name in target_xattrs.keys().filter(|name| !source_xattrs.contains_key(*name)) {
            target.remove_xattr(copy.inode, name).await?;
        }
        let mut changed_xattrs: Vec<_> =
            source_xattrs.into_iter().filter(|(name, value)| target_xattrs.get(name) != Some(value)).collect();
        // An access control list sets the mode, which may then forbid the other changes.
        changed_xattrs.sort_by_key(|(name, _)| [ACCESS_ACL, DEFAULT_ACL].contains(&name.as_slice()));
        for (name, value) in changed_xattrs {
            target.set_xattr(copy.inode, &name, &value, XattrMode::Any).await?;
        }
        Ok(true)
    }

    #[boxed]
    async fn copy_settings(&self, desired: &InodeState, current: &InodeState, copy: &Attributes) -> Result<(), Error> {
        let target = self.copier.target;
        let inode = copy.inode;
        if desired.is_implicit != current.is_implicit {
            self.skip_if_refused(
                "the mark of an implicit directory",
                target.set_implicit(inode, desired.is_implicit).await,
            )?;
        }
        if desired.quota != current.quota {
            self.skip_if_refused("a quota", target.set_quota(inode, desired.quota.unwrap_or_default()).await)?;
        }
        if desired.ttl != current.ttl {
            self.skip_if_refused("a time to live", target.set_ttl(inode, desired.ttl).await)?;
        }
        if desired.class != current.class {
            self.skip_if_refused(
                "a storage class",
                set_class(target, inode, copy.is_directory(), desired.class.as_deref()).await,
            )?;
        }
        if desired.policy != current.policy {
            for setting in [
                DirectorySetting::Replication(desired.policy.replication),
                DirectorySetting::Spread(desired.policy.spread),
            ] {
                self.skip_if_refused("a placement policy", target.set_directory_policy(inode, setting).await)?;
            }
        }
        Ok(())
    }

    /// Turns the refusal of a setting into a notice, so that the content is still transferred. Other errors are
    /// returned.
    fn skip_if_refused<T>(&self, setting: &str, result: Result<T, Error>) -> Result<(), Error> {
        let Err(error) = result else { return Ok(()) };
        let cause = match (error.reason(), error.code()) {
            (Some(Reason::UnknownClass), _) => "the target does not have that class",
            (Some(Reason::NotOwner | Reason::NotSuperuser | Reason::StickyDirectory), _)
            | (_, Code::Denied | Code::TooLarge) => "only the superuser can set it",
            _ => return Err(error),
        };
        self.copier.progress.add_notice(&format!("{setting} was not copied; {cause}"));
        Ok(())
    }
}

async fn set_class(client: &Client, inode: InodeId, is_directory: bool, class: Option<&str>) -> Result<(), Error> {
    match is_directory {
        true => client.set_directory_class(inode, class).await,
        false => client.set_storage_class(inode, class).await,
    }
}

/// Binds an etag to the content of the copy. Returns `None` if it did not belong to the content of the original.
fn rebase_etag(value: &[u8], original_changes: u64, copy_changes: u64) -> Option<Vec<u8>> {
    let (etag, changes): (&str, u64) = minicbor::decode(value.strip_prefix(&[ETAG_FORMAT])?).ok()?;
    let mut rebased = vec![ETAG_FORMAT];
    minicbor::encode((etag, copy_changes), &mut rebased).ok()?;
    (changes == original_changes).then_some(rebased)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etag_follows_only_its_own_content() {
        assert_eq!(rebase_etag(b"\x01\x82\x61e\x03", 3, 0), Some(b"\x01\x82\x61e\x00".to_vec()));
        assert_eq!(rebase_etag(b"\x01\x82\x61e\x00", 3, 0), None);
        assert_eq!(rebase_etag(b"rubbish", 0, 0), None);
    }
}
