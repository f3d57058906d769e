//! Access control lists: the canned ones that let everybody, or every user, read a bucket's list or an object. They count only in
//! buckets whose ownership controls enable them, as for S3, where that is not so at the beginning.

use client::objects::Objects;
use s3s::dto::{AccessControlPolicy, Grant, Grantee, ObjectOwnership, Permission, Type};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::InodeId;

use crate::protocol::dto::owner;
use crate::protocol::failure;

/// Attributes of the directory of a bucket, or of an object. Only gateways see them.
const READERS: &[u8] = b"trusted.s3.acl";
const OWNERSHIP: &[u8] = b"trusted.s3.ownership";

const ALL_USERS: &str = "http://acs.amazonaws.com/groups/global/AllUsers";
const AUTHENTICATED_USERS: &str = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers";

/// Who may read because of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Readers {
    Owner,
    /// Whoever has signed.
    Users,
    Everybody,
}

impl Readers {
    /// As `x-amz-acl` names it; none for a list that is not supported.
    pub(crate) fn of_canned(name: &str) -> Option<Self> {
        match name {
            "private" | "bucket-owner-full-control" => Some(Self::Owner),
            "authenticated-read" => Some(Self::Users),
            "public-read" => Some(Self::Everybody),
            _ => None,
        }
    }

    pub(crate) const fn canned(self) -> &'static str {
        match self {
            Self::Owner => "private",
            Self::Users => "authenticated-read",
            Self::Everybody => "public-read",
        }
    }

    const fn group(self) -> Option<&'static str> {
        match self {
            Self::Owner => None,
            Self::Users => Some(AUTHENTICATED_USERS),
            Self::Everybody => Some(ALL_USERS),
        }
    }

    pub(crate) const fn include(self, is_user: bool) -> bool {
        match self {
            Self::Owner => false,
            Self::Users => is_user,
            Self::Everybody => true,
        }
    }

    /// The whole list: the owner may do everything.
    pub(crate) fn grants(self, uid: u32) -> Vec<Grant> {
        let user = owner(uid);
        let grantee = Grantee {
            type_: Type::from_static(Type::CANONICAL_USER),
            id: user.id,
            display_name: user.display_name,
            email_address: None,
            uri: None,
        };
        let all = Grant { grantee: Some(grantee), permission: Some(Permission::from_static(Permission::FULL_CONTROL)) };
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
        std::iter::once(all).chain(group).collect()
    }

    /// Reads a list that grants what a canned one does.
    pub(crate) fn of_policy(policy: &AccessControlPolicy, uid: u32) -> Option<Self> {
        let granted = policy.grants.as_deref()?;
        let same = |one: &Grant, other: &Grant| {
            let grantee = |grant: &Grant| grant.grantee.clone().map(|grantee| (grantee.id, grantee.uri));
            one.permission == other.permission && grantee(one) == grantee(other)
        };
        [Self::Owner, Self::Users, Self::Everybody].into_iter().find(|readers| {
            let grants = readers.grants(uid);
            grants.len() == granted.len() && grants.iter().all(|grant| granted.iter().any(|one| same(one, grant)))
        })
    }

    /// Those of an inode; `objects` are the superuser's.
    pub(crate) async fn load(objects: &Objects, inode: InodeId) -> S3Result<Self> {
        let kept = objects.attribute(inode, READERS).await.map_err(failure::of)?;
        // What does not read lets nobody in.
        Ok(kept.and_then(|name| Self::of_canned(str::from_utf8(&name).ok()?)).unwrap_or(Self::Owner))
    }

    pub(crate) async fn store(self, objects: &Objects, inode: InodeId) -> S3Result<()> {
        let value = (self != Self::Owner).then(|| self.canned().as_bytes());
        objects.set_attribute(inode, READERS, value).await.map_err(failure::of)
    }
}

/// Whether lists count in a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Ownership {
    /// They do not. So it is until something else is said.
    #[default]
    Enforced,
    Preferred,
    Writer,
    /// The controls were removed: lists count.
    Removed,
}

impl Ownership {
    pub(crate) fn of_name(name: &str) -> Option<Self> {
        match name {
            ObjectOwnership::BUCKET_OWNER_ENFORCED => Some(Self::Enforced),
            ObjectOwnership::BUCKET_OWNER_PREFERRED => Some(Self::Preferred),
            ObjectOwnership::OBJECT_WRITER => Some(Self::Writer),
            _ => None,
        }
    }

    /// None if the bucket has no controls.
    pub(crate) const fn name(self) -> Option<&'static str> {
        match self {
            Self::Enforced => Some(ObjectOwnership::BUCKET_OWNER_ENFORCED),
            Self::Preferred => Some(ObjectOwnership::BUCKET_OWNER_PREFERRED),
            Self::Writer => Some(ObjectOwnership::OBJECT_WRITER),
            Self::Removed => None,
        }
    }

    pub(crate) async fn load(objects: &Objects, bucket: InodeId) -> S3Result<Self> {
        let kept = objects.attribute(bucket, OWNERSHIP).await.map_err(failure::of)?;
        Ok(match kept.as_deref() {
            Some(b"") => Self::Removed,
            Some(name) => str::from_utf8(name).ok().and_then(Self::of_name).unwrap_or_default(),
            None => Self::default(),
        })
    }

    pub(crate) async fn store(self, objects: &Objects, bucket: InodeId) -> S3Result<()> {
        let value = (self != Self::Enforced).then(|| self.name().unwrap_or_default().as_bytes());
        objects.set_attribute(bucket, OWNERSHIP, value).await.map_err(failure::of)
    }
}

/// What a request wants to be granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Wanted<'a> {
    pub(crate) canned: Option<&'a str>,
    /// Something by `x-amz-grant-...`.
    pub(crate) granted: bool,
}

impl Wanted<'_> {
    /// Refuses lists where they do not count, but for those that say what holds anyway.
    pub(crate) fn check(self, ownership: Ownership) -> S3Result<Readers> {
        let readers = self.canned.map_or(Some(Readers::Owner), Readers::of_canned).filter(|_| !self.granted);
        match (readers, ownership) {
            (Some(Readers::Owner), _) => Ok(Readers::Owner),
            (_, Ownership::Enforced) => Err(S3Error::new(S3ErrorCode::AccessControlListNotSupported)),
            (Some(readers), _) => Ok(readers),
            (None, _) => Err(failure::not_implemented("this access control list")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_one_of_the_canned_ones_or_refused() {
        let policy = |grants| AccessControlPolicy { grants: Some(grants), owner: Some(owner(7)) };
        for readers in [Readers::Owner, Readers::Users, Readers::Everybody] {
            assert_eq!(Readers::of_canned(readers.canned()), Some(readers));
            let mut grants = readers.grants(7);
            grants.reverse();
            assert_eq!(Readers::of_policy(&policy(grants), 7), Some(readers));
            assert_eq!(Readers::of_policy(&policy(readers.grants(8)), 7), None);
        }
        let both = [Readers::Users.grants(7), Readers::Everybody.grants(7)].concat();
        assert_eq!([Readers::of_policy(&policy(both), 7), Readers::of_policy(&policy(Vec::new()), 7)], [None, None]);
    }

    #[test]
    fn lists_count_where_ownership_controls_let_them() {
        let judged = |canned, ownership| {
            let wanted = Wanted { canned: Some(canned), granted: false };
            wanted.check(ownership).map_err(|error| error.code().clone())
        };
        assert_eq!(judged("private", Ownership::Enforced), Ok(Readers::Owner));
        assert_eq!(judged("public-read", Ownership::Enforced), Err(S3ErrorCode::AccessControlListNotSupported));
        assert_eq!(judged("public-read", Ownership::Removed), Ok(Readers::Everybody));
        assert_eq!(judged("authenticated-read", Ownership::Writer), Ok(Readers::Users));
        assert_eq!(judged("public-read-write", Ownership::Writer), Err(S3ErrorCode::NotImplemented));
        assert!(Wanted { canned: None, granted: true }.check(Ownership::Enforced).is_err());
        assert!(Readers::Everybody.include(false) && !Readers::Users.include(false) && !Readers::Owner.include(true));
    }
}
