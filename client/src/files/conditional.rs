//! Changes that are computed from a value which another client may change in between. The request carries that value, and the
//! cluster checks it from level 5.

use proto::v1;
use proto::v1::precondition::Expected;
use tokio::time::Instant;
use types::acl::Acl;
use types::{Code, InodeId, Name};

use crate::client::Client;
use crate::metadata::precondition::SharedPrecondition;
use crate::model::attributes::{Attributes, Quota};
use crate::model::error::Error;
use crate::model::options::AttrChange;
use crate::model::place::Place;
use crate::model::wire;

impl Client {
    /// Replaces the mode of `file` with the result of `edit`, unless that is `None`, and returns the new attributes.
    ///
    /// From cluster level 5, a concurrent change of the mode is never lost: `edit` is called again with the new attributes.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Self::set_attr`], and [`Code::PreconditionFailed`] if every attempt within
    /// [`Config::op_timeout`](crate::Config::op_timeout) meets another change.
    pub async fn update_mode(
        &self,
        mut file: Attributes,
        edit: impl Fn(&Attributes) -> Option<u32>,
    ) -> Result<Attributes, Error> {
        let started_at = Instant::now();
        while let Some(mode) = edit(&file) {
            let change = AttrChange { mode: Some(mode), ..AttrChange::default() };
            match self.expecting(file.inode, Expected::Mode(file.mode)).set_attr(file.inode, change).await {
                Err(error) if self.may_repeat(&error, started_at) => file = self.lstat(file.inode).await?,
                result => return result,
            }
        }
        Ok(file)
    }

    /// Like [`Self::update_mode`], for the quota of a directory. Requires the superuser.
    pub async fn update_quota(
        &self,
        mut directory: Attributes,
        edit: impl Fn(Quota) -> Option<Quota>,
    ) -> Result<Attributes, Error> {
        let started_at = Instant::now();
        loop {
            let old = directory.quota.unwrap_or_default();
            let Some(new) = edit(old) else { return Ok(directory) };
            let expected = Expected::Quota(v1::Quota { raw_bytes: old.raw_bytes, inodes: old.inodes });
            match self.expecting(directory.inode, expected).set_quota(directory.inode, new).await {
                Err(error) if self.may_repeat(&error, started_at) => directory = self.lstat(directory.inode).await?,
                result => return result,
            }
        }
    }

    /// Like [`Self::update_mode`], for the access control list, which was `old` when the caller read it. The inner result is that
    /// of the last call of `edit`.
    pub async fn update_acl<E>(
        &self,
        inode: InodeId,
        mut old: Acl,
        edit: impl Fn(&Acl) -> Result<Acl, E>,
    ) -> Result<Result<Acl, E>, Error> {
        let started_at = Instant::now();
        loop {
            let edited = edit(&old);
            let Ok(new) = &edited else { return Ok(edited) };
            match self.expecting(inode, Expected::AccessAcl(old.to_xattr())).set_acl(inode, new).await {
                Err(error) if self.may_repeat(&error, started_at) => old = self.acl(inode).await?,
                result => return result.map(|()| edited),
            }
        }
    }

    /// Like [`Self::update_acl`], for the default list of a directory. `None` stands for no list.
    pub async fn update_default_acl<E>(
        &self,
        inode: InodeId,
        mut old: Option<Acl>,
        edit: impl Fn(Option<&Acl>) -> Result<Option<Acl>, E>,
    ) -> Result<Result<Option<Acl>, E>, Error> {
        let started_at = Instant::now();
        loop {
            let edited = edit(old.as_ref());
            let new = match &edited {
                Ok(new) if new.is_some() || old.is_some() => new.as_ref(),
                _ => return Ok(edited),
            };
            let expected = Expected::DefaultAcl(old.as_ref().map(Acl::to_xattr).unwrap_or_default());
            match self.expecting(inode, expected).set_default_acl(inode, new).await {
                Err(error) if self.may_repeat(&error, started_at) => old = self.default_acl(inode).await?,
                result => return result.map(|()| edited),
            }
        }
    }

    /// Removes an entry of a directory like [`Self::remove_file`], provided that it still is `file` with the same content.
    ///
    /// # Errors
    ///
    /// Fails with [`Code::PreconditionFailed`] if the file was replaced or written after `file` was read. A cluster below
    /// level 5 does not check that.
    pub async fn remove_unchanged(&self, directory: InodeId, name: Name, file: &Attributes) -> Result<(), Error> {
        let place = &Place::from((directory, name));
        let expected = Expected::ContentAsOf(file.ctime.signed_nanos());
        self.expecting_at(place, file.inode, expected).remove_file(place).await
    }

    /// Returns a client whose changes depend on a value of an inode.
    pub(super) fn expecting(&self, inode: InodeId, expected: Expected) -> Self {
        self.expecting_at(&inode.into(), inode, expected)
    }

    fn expecting_at(&self, place: &Place, inode: InodeId, expected: Expected) -> Self {
        let shared = SharedPrecondition::default();
        shared.set(Some(precondition(place, inode, expected)));
        self.with_precondition(shared)
    }

    pub(super) fn with_precondition(&self, precondition: SharedPrecondition) -> Self {
        self.with_parts(self.0.metadata.with_precondition(precondition), self.0.config.clone())
    }

    fn may_repeat(&self, error: &Error, started_at: Instant) -> bool {
        error.code() == Code::PreconditionFailed && started_at.elapsed() < self.0.config.op_timeout
    }
}

pub(super) fn precondition(place: &Place, inode: InodeId, expected: Expected) -> v1::Precondition {
    v1::Precondition { place: Some(wire::place(place)), inode: inode.get(), expected: Some(expected) }
}
