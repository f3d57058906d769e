//! Gives a copy the owner, mode, modification time and extended attributes of its original.

use std::collections::BTreeMap;

use types::{InodeId, Reason};

use super::progress::TransferProgress;
use crate::boxed;
use crate::client::Client;
use crate::model::attributes::{Attributes, Kind};
use crate::model::error::Error;
use crate::model::options::{AttrChange, XattrMode};

/// The attribute that holds an object's etag: a format byte, then the etag and the change count of the content that it belongs to.
pub(super) const ETAG: &[u8] = b"trusted.s3.etag";
const ETAG_FORMAT: u8 = 1;

pub(super) type Xattrs = BTreeMap<Vec<u8>, Vec<u8>>;

/// Adds the rights that an owner needs to change an inode whose attributes are `known`. [`synchronize`] removes them again.
pub(super) async fn make_writable(client: &Client, inode: InodeId, known: &Attributes) -> Result<(), Error> {
    let needed = if known.is_directory() { 0o700 } else { 0o600 };
    if known.mode & needed != needed && known.kind != Kind::Symlink && client.acting_user().uid != 0 {
        client.set_attr(inode, AttrChange { mode: Some(known.mode | needed), ..AttrChange::default() }).await?;
    }
    Ok(())
}

/// Changes the attributes of `copy` that differ from those of `original`.
#[boxed(Sync)]
pub(super) async fn synchronize(
    (source, original): (&Client, &Attributes),
    (target, mut copy): (&Client, Attributes),
    progress: &TransferProgress,
) -> Result<(), Error> {
    let inode = copy.inode;
    // A new owner clears the setuid bit and capabilities, so it comes first.
    if (copy.uid, copy.gid) != (original.uid, original.gid) {
        let owner = AttrChange { uid: Some(original.uid), gid: Some(original.gid), ..AttrChange::default() };
        match target.set_attr(inode, owner).await {
            Err(error) if matches!(error.reason(), Some(Reason::NotOwner | Reason::NotSuperuser)) => {
                progress.add_owner_not_kept()
            }
            changed => copy = changed?,
        }
    }
    let (mut wanted, present) = (read_xattrs(source, original).await?, read_xattrs(target, &copy).await?);
    if let Some(etag) = wanted.remove(ETAG) {
        let (from, to) = (source.content_changes(original.inode).await?, target.content_changes(inode).await?);
        wanted.extend(rebase_etag(&etag, from, to).map(|etag| (ETAG.to_vec(), etag)));
    }
    if wanted != present {
        make_writable(target, inode, &copy).await?;
        for name in present.keys().filter(|name| !wanted.contains_key(*name)) {
            target.remove_xattr(inode, name).await?;
        }
        for (name, value) in wanted.iter().filter(|(name, value)| present.get(*name) != Some(*value)) {
            target.set_xattr(inode, name, value, XattrMode::Any).await?;
        }
        copy = target.lstat(inode).await?;
    }
    let has_owner = (copy.uid, copy.gid) == (original.uid, original.gid);
    // A program must not run with the privileges of a user who never chose that.
    let mode = if has_owner || original.is_directory() { original.mode } else { original.mode & 0o1777 };
    let mode = Some(mode).filter(|mode| *mode != copy.mode && copy.kind != Kind::Symlink);
    let mtime = Some(original.mtime).filter(|mtime| *mtime != copy.mtime);
    if mode.is_some() || mtime.is_some() {
        target.set_attr(inode, AttrChange { mode, mtime, ..AttrChange::default() }).await?;
    }
    Ok(())
}

/// Returns the extended attributes of an inode, with its access control lists.
pub(super) async fn read_xattrs(client: &Client, of: &Attributes) -> Result<Xattrs, Error> {
    let mut xattrs = Xattrs::new();
    if !of.no_xattrs || of.access_acl || of.default_acl {
        for name in client.xattr_names(of.inode).await? {
            xattrs.insert(name.clone(), client.xattr(of.inode, &name).await?);
        }
    }
    Ok(xattrs)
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
