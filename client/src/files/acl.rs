//! Access control lists, and the group of superusers.

use proto::v1;
use proto::v1::op::Kind as Op;
use types::Code;
use types::acl::{ACCESS_ACL, Acl, DEFAULT_ACL};

use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::error::{Error, Fault};
use crate::model::options::XattrMode;
use crate::model::place::Place;

impl Client {
    /// Returns the access control list of an inode, or the list equivalent to its mode if it has none.
    pub async fn acl(&self, place: impl Into<Place>) -> Result<Acl, Error> {
        let place = &place.into();
        let attributes = self.lstat(place).await?;
        if attributes.access_acl
            && let Some(acl) = self.stored_acl(place, ACCESS_ACL).await?
        {
            return Ok(acl);
        }
        Ok(Acl::of_mode(attributes.mode))
    }

    /// Returns the default access control list of a directory, which new entries inherit, if it has one.
    pub async fn default_acl(&self, place: impl Into<Place>) -> Result<Option<Acl>, Error> {
        self.stored_acl(&place.into(), DEFAULT_ACL).await
    }

    async fn stored_acl(&self, place: &Place, name: &[u8]) -> Result<Option<Acl>, Error> {
        let value = match self.xattr(place, name).await {
            Ok(value) => value,
            Err(error) if error.code() == Code::NoAttribute => return Ok(None),
            Err(error) => return Err(error),
        };
        Acl::of_xattr(&value).map_err(|reason| {
            let message = format!("the namenode returned an invalid access control list: {reason}");
            Error::new("read the access control list of", place, Fault::refused(Code::Incompatible, message))
        })
    }

    /// Sets the access control list, which also updates the permission bits. Requires ownership of the inode.
    pub async fn set_acl(&self, place: impl Into<Place>, acl: &Acl) -> Result<(), Error> {
        self.set_xattr(place, ACCESS_ACL, &acl.to_xattr(), XattrMode::Any).await
    }

    /// Sets the default access control list of a directory, or removes it with `None`.
    pub async fn set_default_acl(&self, place: impl Into<Place>, acl: Option<&Acl>) -> Result<(), Error> {
        match acl {
            Some(acl) => self.set_xattr(place, DEFAULT_ACL, &acl.to_xattr(), XattrMode::Any).await,
            None => self.remove_xattr(place, DEFAULT_ACL).await,
        }
    }

    /// Returns the id of the supergroup, whose members have the rights of the superuser, if one is set.
    pub async fn supergroup(&self) -> Result<Option<u32>, Error> {
        let op = Op::FindSupergroup(v1::FindSupergroup {});
        let found = match self.0.metadata.call(op, Scope::Read).await {
            Ok((v1::reply::Result::Supergroup(v1::Supergroup { gid }), _)) => Ok(gid),
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) => Err(fault),
        };
        found.map_err(|fault| Error::new("find", "the supergroup", fault))
    }

    pub(crate) fn is_member(&self, gid: u32) -> bool {
        self.acting_user().gid == gid || self.acting_user().groups.contains(&gid)
    }

    pub(crate) async fn is_superuser(&self) -> Result<bool, Error> {
        Ok(self.acting_user().uid == 0 || self.supergroup().await?.is_some_and(|gid| self.is_member(gid)))
    }

    /// Replaces the supergroup, or clears it with `None`. Requires the superuser.
    pub async fn set_supergroup(&self, gid: Option<u32>) -> Result<(), Error> {
        let op = Op::SetSupergroup(v1::SetSupergroup { gid });
        let reply = self.0.metadata.call(op, Scope::Update).await;
        reply.map(|_| ()).map_err(|fault| Error::new("set", "the supergroup", fault))
    }
}
