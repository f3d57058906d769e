//! Applies the metadata of a source to its copy in the cluster.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;

use client::{AttrChange, Attributes, Client, CreateOptions, Kind, Place};
use types::{ErrorKind, Timestamp};

use super::args::PreserveLevel;
use super::xattrs::PreservedXattrs;
use crate::base::mode::umask;

/// The metadata of a local or remote source.
#[derive(Debug, Clone)]
pub(crate) struct SourceMetadata {
    pub(crate) mode: u32,
    uid: u32,
    gid: u32,
    /// The modification time, or `None` to keep the time of the copy.
    mtime: Option<Timestamp>,
    atime: Option<Timestamp>,
    xattrs: PreservedXattrs,
}

fn to_timestamp(seconds: i64, nanos: i64) -> Timestamp {
    Timestamp::from_signed_nanos(seconds.saturating_mul(1_000_000_000).saturating_add(nanos))
}

pub(crate) fn modified(metadata: &Metadata) -> Timestamp {
    to_timestamp(metadata.mtime(), metadata.mtime_nsec())
}

impl SourceMetadata {
    pub(crate) fn local(metadata: &Metadata, xattrs: PreservedXattrs) -> Self {
        Self {
            mode: metadata.mode() & 0o7777,
            uid: metadata.uid(),
            gid: metadata.gid(),
            mtime: Some(modified(metadata)),
            atime: Some(to_timestamp(metadata.atime(), metadata.atime_nsec())),
            xattrs,
        }
    }

    pub(crate) fn remote(attributes: &Attributes, xattrs: PreservedXattrs) -> Self {
        let Attributes { mode, uid, gid, mtime, atime, .. } = *attributes;
        Self { mode, uid, gid, mtime: Some(mtime), atime: Some(atime), xattrs }
    }

    /// Returns the metadata that a new file inherits from the one it replaces, with permissions limited to `mode`.
    pub(crate) fn replaced(attributes: &Attributes, xattrs: PreservedXattrs, mode: u32) -> Self {
        let Attributes { uid, gid, .. } = *attributes;
        Self { mode: attributes.mode & mode & 0o777, uid, gid, mtime: None, atime: None, xattrs }
    }

    /// Returns the options for creating the copy, which is never more permissive than its final state.
    pub(crate) fn create_options(&self, preserve_level: PreserveLevel, options: CreateOptions) -> CreateOptions {
        if preserve_level == PreserveLevel::Permissions {
            return CreateOptions { mode: self.mode & 0o777, umask: umask(), ..options };
        }
        // The group bits are the mask of an ACL that is not set yet.
        let mode = self.mode & if self.xattrs.has_acl() { 0o700 } else { 0o777 };
        // A copy that is interrupted before all metadata is set must not look up to date.
        let is_complete = self.xattrs == PreservedXattrs::default() && mode == self.mode;
        let mtime = if is_complete { self.mtime } else { self.mtime.and(Some(Timestamp::from_nanos(0))) };
        CreateOptions { mode, uid: Some(self.uid), gid: Some(self.gid), mtime, ..options }
    }

    /// Sets the metadata in which `copy` still differs from the source. If the user may not change the owner, the copy
    /// keeps its owner and loses the setuid, setgid and sticky bits.
    pub(crate) async fn preserve(
        &self,
        client: &Client,
        copy: Attributes,
        preserve_level: PreserveLevel,
    ) -> Result<(), client::Error> {
        if preserve_level == PreserveLevel::Permissions {
            return Ok(());
        }
        let place = Place::from(copy.inode);
        let copy = self.try_chown(client, &place, copy).await?;
        if copy.kind == Kind::Symlink {
            return self.set_times(client, &place, &copy, preserve_level, None).await;
        }
        match copy.access_acl && !self.xattrs.has_acl() {
            true => self.xattrs.clone().with_acl_of_mode(self.mode).set_remote(client, &place).await?,
            false => self.xattrs.set_remote(client, &place).await?,
        }
        if copy.default_acl && !self.xattrs.has_default_acl() {
            client.set_default_acl(&place, None).await?;
        }
        let same_owner = (copy.uid, copy.gid) == (self.uid, self.gid);
        let mode = if same_owner { self.mode } else { self.mode & 0o777 };
        let needs_chmod = mode != copy.mode || self.xattrs.has_acl() || copy.access_acl;
        self.set_times(client, &place, &copy, preserve_level, needs_chmod.then_some(mode)).await
    }

    /// Sets the owner and group, or only the group, or neither, as far as the user is permitted.
    async fn try_chown(&self, client: &Client, place: &Place, copy: Attributes) -> Result<Attributes, client::Error> {
        let uid = (copy.uid != self.uid).then_some(self.uid);
        let gid = (copy.gid != self.gid).then_some(self.gid);
        for (uid, gid) in [(uid, gid), (None, gid)] {
            if (uid, gid) == (None, None) {
                break;
            }
            match client.set_attr(place, AttrChange { uid, gid, ..AttrChange::default() }).await {
                Err(error) if error.kind() == ErrorKind::Denied => {}
                result => return result,
            }
        }
        Ok(copy)
    }

    async fn set_times(
        &self,
        client: &Client,
        place: &Place,
        copy: &Attributes,
        preserve_level: PreserveLevel,
        mode: Option<u32>,
    ) -> Result<(), client::Error> {
        let mtime = self.mtime.filter(|mtime| copy.mtime != *mtime);
        let atime = self.atime.filter(|atime| preserve_level == PreserveLevel::Everything && copy.atime != *atime);
        let change = AttrChange { mode, mtime, atime, ..AttrChange::default() };
        if change != AttrChange::default() {
            client.set_attr(place, change).await?;
        }
        Ok(())
    }
}
