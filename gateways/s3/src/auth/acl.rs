//! Access control lists (ACLs). Only the canned ACLs that grant read access to everyone or to all users are supported.
//!
//! As in S3, ACLs apply only in buckets whose ownership controls enable them, and are disabled by default.

use client::objects::Objects;
use s3s::dto::{AccessControlPolicy, Grant, Grantee, ObjectOwnership, Permission, Type};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::InodeId;

use crate::protocol::compatibility::Compatibility;
use crate::protocol::dto::owner;
use crate::protocol::failure;

/// The extended attribute that stores the ACL of a bucket or an object. Only gateways can read it.
const ACL_XATTR: &[u8] = b"trusted.s3.acl";
/// The extended attribute that stores the ownership controls of a bucket.
const OWNERSHIP_XATTR: &[u8] = b"trusted.s3.ownership";

const ALL_USERS: &str = "http://acs.amazonaws.com/groups/global/AllUsers";
const AUTHENTICATED_USERS: &str = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers";

/// A supported ACL, named after the group that it allows to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CannedAcl {
    Owner,
    /// All authenticated users.
    Users,
    Everyone,
}

impl CannedAcl {
    /// Parses a value of `x-amz-acl`. Returns `None` for an unsupported ACL.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        match name {
            "private" | "bucket-owner-full-control" => Some(Self::Owner),
            "authenticated-read" => Some(Self::Users),
            "public-read" => Some(Self::Everyone),
            _ => None,
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Owner => "private",
            Self::Users => "authenticated-read",
            Self::Everyone => "public-read",
        }
    }

    const fn group(self) -> Option<&'static str> {
        match self {
            Self::Owner => None,
            Self::Users => Some(AUTHENTICATED_USERS),
            Self::Everyone => Some(ALL_USERS),
        }
    }

    pub(crate) const fn allows_read(self, is_user: bool) -> bool {
        match self {
            Self::Owner => false,
            Self::Users => is_user,
            Self::Everyone => true,
        }
    }

    /// Returns the grants of this ACL, beginning with full control for the owner `uid`.
    pub(crate) fn grants(self, uid: u32) -> Vec<Grant> {
        let user = owner(uid);
        let grantee = Grantee {
            type_: Type::from_static(Type::CANONICAL_USER),
            id: user.id,
            display_name: user.display_name,
            email_address: None,
            uri: None,
        };
        let full_control =
            Grant { grantee: Some(grantee), permission: Some(Permission::from_static(Permission::FULL_CONTROL)) };
        let group = self.group().map(|uri| Grant {
            grantee: Some(Grantee {
                type_: Type::from_static(Type::GROUP),
                id: None,
                display_name: None,
                email_address: None,
                uri: Some(uri.to_owned()),
            }),
            permission: Some(Permission::from_static(Permission::READ)),
        });
        std::iter::once(full_control).chain(group).collect()
    }

    /// Returns the canned ACL that has exactly the grants of `policy`, or `None` if there is none.
    pub(crate) fn from_policy(policy: &AccessControlPolicy, uid: u32) -> Option<Self> {
        let requested_grants = policy.grants.as_deref()?;
        let is_same_grant = |candidate: &Grant, other: &Grant| {
            let grantee = |grant: &Grant| grant.grantee.clone().map(|grantee| (grantee.id, grantee.uri));
            candidate.permission == other.permission && grantee(candidate) == grantee(other)
        };
        [Self::Owner, Self::Users, Self::Everyone].into_iter().find(|canned_acl| {
            let grants = canned_acl.grants(uid);
            grants.len() == requested_grants.len()
                && grants.iter().all(|grant| requested_grants.iter().any(|candidate| is_same_grant(candidate, grant)))
        })
    }

    /// Loads the ACL of an inode. `objects` must act as the superuser.
    pub(crate) async fn load(objects: &Objects, inode: InodeId) -> S3Result<Self> {
        let xattr = objects.attribute(inode, ACL_XATTR).await.map_err(failure::to_s3)?;
        // An unparsable value is treated as private.
        Ok(xattr.and_then(|name| Self::from_name(str::from_utf8(&name).ok()?)).unwrap_or(Self::Owner))
    }

    pub(crate) async fn store(self, objects: &Objects, inode: InodeId) -> S3Result<()> {
        let value = (self != Self::Owner).then(|| self.name().as_bytes());
        objects.set_attribute(inode, ACL_XATTR, value).await.map_err(failure::to_s3)
    }
}

/// The object ownership setting of a bucket, which determines whether ACLs apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum OwnershipMode {
    /// ACLs are disabled.
    #[default]
    Enforced,
    Preferred,
    Writer,
    /// The ownership controls were deleted, which enables ACLs.
    Removed,
}

impl OwnershipMode {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        match name {
            ObjectOwnership::BUCKET_OWNER_ENFORCED => Some(Self::Enforced),
            ObjectOwnership::BUCKET_OWNER_PREFERRED => Some(Self::Preferred),
            ObjectOwnership::OBJECT_WRITER => Some(Self::Writer),
            _ => None,
        }
    }

    /// Returns the S3 name of the setting, or `None` if the bucket has no ownership controls.
    pub(crate) const fn name(self) -> Option<&'static str> {
        match self {
            Self::Enforced => Some(ObjectOwnership::BUCKET_OWNER_ENFORCED),
            Self::Preferred => Some(ObjectOwnership::BUCKET_OWNER_PREFERRED),
            Self::Writer => Some(ObjectOwnership::OBJECT_WRITER),
            Self::Removed => None,
        }
    }

    pub(crate) async fn load(objects: &Objects, bucket: InodeId) -> S3Result<Self> {
        let xattr = objects.attribute(bucket, OWNERSHIP_XATTR).await.map_err(failure::to_s3)?;
        Ok(match xattr.as_deref() {
            Some(b"") => Self::Removed,
            Some(name) => str::from_utf8(name).ok().and_then(Self::from_name).unwrap_or_default(),
            None => Self::default(),
        })
    }

    pub(crate) async fn store(self, objects: &Objects, bucket: InodeId) -> S3Result<()> {
        let value = (self != Self::Enforced).then(|| self.name().unwrap_or_default().as_bytes());
        objects.set_attribute(bucket, OWNERSHIP_XATTR, value).await.map_err(failure::to_s3)
    }
}

/// The ACL that the headers of a request specify.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct RequestedAcl<'a> {
    pub(crate) canned: Option<&'a str>,
    /// Whether the request has an `x-amz-grant-*` header.
    pub(crate) has_grants: bool,
}

impl RequestedAcl<'_> {
    /// Returns the request without a canned ACL that the gateway accepts and ignores.
    pub(crate) fn under(self, compatibility: Compatibility, ownership: OwnershipMode) -> Self {
        let is_ignored = compatibility.is_minio() && ownership == OwnershipMode::Enforced;
        Self { canned: self.canned.filter(|_| !is_ignored), ..self }
    }

    /// Returns the requested ACL. Fails if it is unsupported, or if it is not private and the bucket has ACLs disabled.
    pub(crate) fn check(self, ownership: OwnershipMode) -> S3Result<CannedAcl> {
        let canned_acl = self.canned.map_or(Some(CannedAcl::Owner), CannedAcl::from_name).filter(|_| !self.has_grants);
        match (canned_acl, ownership) {
            (Some(CannedAcl::Owner), _) => Ok(CannedAcl::Owner),
            (_, OwnershipMode::Enforced) => Err(S3Error::new(S3ErrorCode::AccessControlListNotSupported)),
            (Some(canned_acl), _) => Ok(canned_acl),
            (None, _) => Err(failure::not_implemented("this access control list")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_grants_of_canned_acls_are_accepted() {
        let policy = |grants| AccessControlPolicy { grants: Some(grants), owner: Some(owner(7)) };
        for canned_acl in [CannedAcl::Owner, CannedAcl::Users, CannedAcl::Everyone] {
            assert_eq!(CannedAcl::from_name(canned_acl.name()), Some(canned_acl));
            let mut grants = canned_acl.grants(7);
            grants.reverse();
            assert_eq!(CannedAcl::from_policy(&policy(grants), 7), Some(canned_acl));
            assert_eq!(CannedAcl::from_policy(&policy(canned_acl.grants(8)), 7), None);
        }
        let combined_grants = [CannedAcl::Users.grants(7), CannedAcl::Everyone.grants(7)].concat();
        assert_eq!(
            [CannedAcl::from_policy(&policy(combined_grants), 7), CannedAcl::from_policy(&policy(Vec::new()), 7)],
            [None, None]
        );
    }

    #[test]
    fn acls_apply_only_if_ownership_controls_enable_them() {
        let check = |canned, ownership| {
            let requested = RequestedAcl { canned: Some(canned), has_grants: false };
            requested.check(ownership).map_err(|error| error.code().clone())
        };
        assert_eq!(check("private", OwnershipMode::Enforced), Ok(CannedAcl::Owner));
        assert_eq!(check("public-read", OwnershipMode::Enforced), Err(S3ErrorCode::AccessControlListNotSupported));
        assert_eq!(check("public-read", OwnershipMode::Removed), Ok(CannedAcl::Everyone));
        assert_eq!(check("authenticated-read", OwnershipMode::Writer), Ok(CannedAcl::Users));
        assert_eq!(check("public-read-write", OwnershipMode::Writer), Err(S3ErrorCode::NotImplemented));
        assert!(RequestedAcl { canned: None, has_grants: true }.check(OwnershipMode::Enforced).is_err());
        assert!(
            CannedAcl::Everyone.allows_read(false)
                && !CannedAcl::Users.allows_read(false)
                && !CannedAcl::Owner.allows_read(true)
        );
    }
}
