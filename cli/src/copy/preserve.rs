//! What a copy in the cluster has of its source beside the content.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;

use client::{AttrChange, Attributes, Client, CreateOptions, Kind, Place};
use types::{ErrorKind, Timestamp};

use super::args::Keep;
use super::extras::Extras;
use crate::base::mode::umask;

/// Attributes of a source, wherever it is.
#[derive(Debug, Clone)]
pub(crate) struct Source {
    pub(crate) mode: u32,
    uid: u32,
    gid: u32,
    /// None: the time at which the copy was made.
    mtime: Option<Timestamp>,
    atime: Option<Timestamp>,
    extras: Extras,
}

fn time(seconds: i64, nanos: i64) -> Timestamp {
    Timestamp::from_signed_nanos(seconds.saturating_mul(1_000_000_000).saturating_add(nanos))
}

pub(crate) fn modified(metadata: &Metadata) -> Timestamp {
    time(metadata.mtime(), metadata.mtime_nsec())
}

impl Source {
    pub(crate) fn local(metadata: &Metadata, extras: Extras) -> Self {
        Self {
            mode: metadata.mode() & 0o7777,
            uid: metadata.uid(),
            gid: metadata.gid(),
            mtime: Some(modified(metadata)),
            atime: Some(time(metadata.atime(), metadata.atime_nsec())),
            extras,
        }
    }

    pub(crate) fn remote(attributes: &Attributes, extras: Extras) -> Self {
        let Attributes { mode, uid, gid, mtime, atime, .. } = *attributes;
        Self { mode, uid, gid, mtime: Some(mtime), atime: Some(atime), extras }
    }

    /// What a new file has of the one that it replaces, and no permission that `mode` does not give.
    pub(crate) fn replaced(attributes: &Attributes, extras: Extras, mode: u32) -> Self {
        let Attributes { uid, gid, .. } = *attributes;
        Self { mode: attributes.mode & mode & 0o777, uid, gid, mtime: None, atime: None, extras }
    }

    /// How a copy of it is created: never more open than it will be in the end.
    pub(crate) fn create_options(&self, keep: Keep, options: CreateOptions) -> CreateOptions {
        if keep == Keep::Permissions {
            return CreateOptions { mode: self.mode & 0o777, umask: umask(), ..options };
        }
        // The bits of the group are the mask of a list that is not there yet.
        let mode = self.mode & if self.extras.has_acl() { 0o700 } else { 0o777 };
        // A copy that is interrupted before it has the rest must not look up to date.
        let complete = self.extras == Extras::default() && mode == self.mode;
        let mtime = if complete { self.mtime } else { self.mtime.and(Some(Timestamp::from_nanos(0))) };
        CreateOptions { mode, uid: Some(self.uid), gid: Some(self.gid), mtime, ..options }
    }

    /// Gives a copy, as it has become by now, what it lacks. Who may not give things away keeps them, without the
    /// privileges that the source lends to whoever runs it.
    pub(crate) async fn preserve(&self, client: &Client, copy: Attributes, keep: Keep) -> Result<(), client::Error> {
        if keep == Keep::Permissions {
            return Ok(());
        }
        let place = Place::from(copy.inode);
        let copy = self.give_away(client, &place, copy).await?;
        if copy.kind == Kind::Symlink {
            return self.set_times(client, &place, &copy, keep, None).await;
        }
        match copy.access_acl && !self.extras.has_acl() {
            true => self.extras.clone().with_acl_of_mode(self.mode).set_remote(client, &place).await?,
            false => self.extras.set_remote(client, &place).await?,
        }
        if copy.default_acl && !self.extras.has_default_acl() {
            client.set_default_acl(&place, None).await?;
        }
        let same_owner = (copy.uid, copy.gid) == (self.uid, self.gid);
        let mode = if same_owner { self.mode } else { self.mode & 0o777 };
        let changed = mode != copy.mode || self.extras.has_acl() || copy.access_acl;
        self.set_times(client, &place, &copy, keep, changed.then_some(mode)).await
    }

    async fn give_away(&self, client: &Client, place: &Place, copy: Attributes) -> Result<Attributes, client::Error> {
        let uid = (copy.uid != self.uid).then_some(self.uid);
        let gid = (copy.gid != self.gid).then_some(self.gid);
        for (uid, gid) in [(uid, gid), (None, gid)] {
            if (uid, gid) == (None, None) {
                break;
            }
            match client.set_attr(place, AttrChange { uid, gid, ..AttrChange::default() }).await {
                Err(error) if error.kind() == ErrorKind::Denied => {}
                given => return given,
            }
        }
        Ok(copy)
    }

    async fn set_times(
        &self,
        client: &Client,
        place: &Place,
        copy: &Attributes,
        keep: Keep,
        mode: Option<u32>,
    ) -> Result<(), client::Error> {
        let mtime = self.mtime.filter(|mtime| copy.mtime != *mtime);
        let atime = self.atime.filter(|atime| keep == Keep::Everything && copy.atime != *atime);
        let change = AttrChange { mode, mtime, atime, ..AttrChange::default() };
        if change != AttrChange::default() {
            client.set_attr(place, change).await?;
        }
        Ok(())
    }
}
