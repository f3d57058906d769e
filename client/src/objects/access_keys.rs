//! Stores, lists and removes the access keys with which S3 clients sign requests.

use std::ops::RangeInclusive;

use proto::v1;
use proto::v1::find_access_keys::Kind;
use proto::v1::op::Kind as Op;
use types::Timestamp;

use super::Objects;
use crate::PublicKey;
use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::account::KeyOwner;
use crate::model::config::User;
use crate::model::error::{Error, Fault};
use crate::model::s3_rights::EffectiveRights;
use crate::model::{error, wire};

/// An access key with its encrypted secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessKey {
    /// The identifier of the key.
    pub id: String,
    /// The principal on whose behalf signed requests run.
    ///
    /// For a key that follows a named user, this is that user's current principal.
    pub user: User,
    /// The name of the user that the key follows, if any.
    pub name: Option<String>,
    /// Whether the key is unusable: it or its user is disabled, or it has expired.
    ///
    /// Except in [`AccessKeyDetails`], it is also set if any policy applies to the key, because the caller cannot obey that.
    pub disabled: bool,
    /// The encrypted secret, as it is stored.
    pub sealed: Vec<u8>,
    /// The time at which the key was created.
    pub created: Timestamp,
}

/// An access key with its restrictions.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessKeyDetails {
    /// The key.
    pub key: AccessKey,
    /// The time from which the key is refused.
    pub expires: Option<Timestamp>,
    /// The policy that limits the key to some S3 requests. Whatever does not enforce it must refuse the key.
    pub policy: Option<String>,
    /// Whether an operator has disabled the key itself.
    pub suspended: bool,
    /// Whether a key pair was created with the key.
    pub has_key_pair: bool,
    /// Whether that key pair may act for other users. Such a key may not change users or keys.
    pub acts_for_others: bool,
    /// The policies of its user. Listings leave them out.
    pub rights: EffectiveRights,
}

/// An access key that is to be stored.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewAccessKey {
    /// The identifier of the key.
    pub id: String,
    /// The user on whose behalf requests run.
    pub owner: KeyOwner,
    /// The encrypted secret.
    pub sealed: Vec<u8>,
    /// The public key of a key pair that connects to the namenodes as the same user. It needs cluster level 2.
    pub key_pair: Option<PublicKey>,
    /// The other uids for which that key pair may act.
    pub acts_for: Vec<RangeInclusive<u32>>,
    /// The time from which both are refused. It needs cluster level 5.
    pub expires: Option<Timestamp>,
    /// A validated policy that limits a key without a key pair to some S3 requests. This and the following fields need level 5.
    pub policy: Option<String>,
    /// Whether the key is stored as disabled.
    pub suspended: bool,
    /// Whether it atomically replaces a key with its id, which must have no key pair.
    pub replaces: bool,
}

impl NewAccessKey {
    /// Creates a key without a key pair, which does not expire.
    pub fn new(id: &str, owner: KeyOwner, sealed: Vec<u8>) -> Self {
        Self {
            id: id.to_owned(),
            owner,
            sealed,
            key_pair: None,
            acts_for: Vec::new(),
            expires: None,
            policy: None,
            suspended: false,
            replaces: false,
        }
    }
}

impl Client {
    /// Stores an access key together with the public key of a key pair.
    ///
    /// The key pair connects to the namenodes as the same user, and may also act for the uids in `acts_for`. Requires
    /// the superuser and cluster level 2.
    pub async fn put_key_pair(
        &self,
        id: &str,
        sealed: Vec<u8>,
        owner: &KeyOwner,
        key: PublicKey,
        acts_for: &[RangeInclusive<u32>],
    ) -> Result<(), Error> {
        let key = NewAccessKey {
            key_pair: Some(key),
            acts_for: acts_for.to_vec(),
            ..NewAccessKey::new(id, owner.clone(), sealed)
        };
        self.objects().store_access_key(key).await
    }
}

impl Objects {
    /// Stores an access key for a fixed principal, with the encrypted secret `sealed`. Requires the superuser.
    pub async fn put_access_key(&self, id: &str, user: &User, sealed: Vec<u8>) -> Result<(), Error> {
        self.store_access_key(NewAccessKey::new(id, KeyOwner::Fixed(user.clone()), sealed)).await
    }

    /// Stores an access key that follows the named user. Requires the superuser.
    pub async fn put_access_key_of(&self, id: &str, name: &str, sealed: Vec<u8>) -> Result<(), Error> {
        self.store_access_key(NewAccessKey::new(id, KeyOwner::Named(name.to_owned()), sealed)).await
    }

    /// Stores an access key with any of its options. Requires the superuser.
    pub async fn store_access_key(&self, key: NewAccessKey) -> Result<(), Error> {
        let NewAccessKey { id, owner, sealed, key_pair, acts_for, expires, policy, suspended, replaces } = key;
        let failure = |fault| Error::new("store access key", id.as_str(), fault);
        if policy.as_deref() == Some("") {
            return Err(failure(Fault::refused(types::Code::InvalidArgument, "the policy is empty")));
        }
        if expires.is_some() || policy.is_some() || suspended || replaces {
            self.0.require_lifecycle().await.map_err(failure)?;
        }
        let (user, principal) = match owner {
            KeyOwner::Named(name) => (name, None),
            KeyOwner::Fixed(user) => (String::new(), Some(wire::principal(&user))),
        };
        let key = v1::AccessKey {
            id: id.clone(),
            principal,
            sealed,
            user,
            public_key: key_pair.map_or_else(Vec::new, |key| key.as_bytes().to_vec()),
            acts_for: acts_for.iter().map(|range| v1::UidRange { first: *range.start(), last: *range.end() }).collect(),
            // Zero would mean that the key never expires.
            expires: expires.map_or(0, |time| time.nanos().max(1)),
            policy: policy.unwrap_or_default(),
            suspended,
            ..Default::default()
        };
        let put = Op::PutAccessKey(v1::PutAccessKey { key: Some(key), replace: replaces });
        self.0.0.metadata.call(put, Scope::Update).await.map(drop).map_err(failure)
    }

    /// Removes an access key. Requires the superuser.
    pub async fn remove_access_key(&self, id: &str) -> Result<(), Error> {
        let op = Op::RemoveAccessKey(v1::RemoveAccessKey { id: id.to_owned() });
        let result = self.0.0.metadata.call(op, Scope::Update).await;
        result.map(|_| ()).map_err(|fault| Error::new("remove access key", id, fault))
    }

    /// Returns an access key by its id.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`](types::Code::NotFound) if the key does not exist.
    pub async fn access_key(&self, id: &str) -> Result<AccessKey, Error> {
        Ok(self.find_access_key(id, false).await?.key)
    }

    /// Returns an access key like [`Self::access_key`], with the restrictions that the caller must then enforce.
    pub async fn access_key_details(&self, id: &str) -> Result<AccessKeyDetails, Error> {
        self.find_access_key(id, true).await
    }

    /// Returns all access keys, ordered by id.
    pub async fn access_keys(&self) -> Result<Vec<AccessKey>, Error> {
        Ok(self.list_access_keys(false).await?.into_iter().map(|details| details.key).collect())
    }

    /// Returns all access keys like [`Self::access_keys`], with their own restrictions.
    pub async fn access_keys_with_details(&self) -> Result<Vec<AccessKeyDetails>, Error> {
        self.list_access_keys(true).await
    }

    async fn find_access_key(&self, id: &str, knows_rights: bool) -> Result<AccessKeyDetails, Error> {
        let found = self.find_access_keys(Kind::Id(id.to_owned()), knows_rights).await.and_then(|keys| {
            keys.into_iter().next().ok_or_else(|| error::protocol_fault("the reply lacks the requested access key"))
        });
        found.map_err(|fault| Error::new("look up access key", id, fault))
    }

    async fn list_access_keys(&self, knows_rights: bool) -> Result<Vec<AccessKeyDetails>, Error> {
        let mut keys: Vec<AccessKeyDetails> = Vec::new();
        loop {
            let after = keys.last().map(|last| last.key.id.clone()).unwrap_or_default();
            let page = self.find_access_keys(Kind::After(after), knows_rights).await;
            let page = page.map_err(|fault| Error::new("list", "the access keys", fault))?;
            if page.is_empty() {
                return Ok(keys);
            }
            keys.extend(page);
        }
    }

    async fn find_access_keys(&self, kind: Kind, knows_rights: bool) -> Result<Vec<AccessKeyDetails>, Fault> {
        let op = Op::FindAccessKeys(v1::FindAccessKeys { kind: Some(kind), knows_rights });
        match self.0.0.metadata.call(op, Scope::Read).await?.0 {
            v1::reply::Result::AccessKeys(page) => page.keys.into_iter().map(access_key).collect(),
            other => Err(Metadata::unexpected(&other)),
        }
    }
}

fn access_key(wire: v1::AccessKey) -> Result<AccessKeyDetails, Fault> {
    let v1::Principal { uid, gid, groups, .. } =
        wire.principal.ok_or_else(|| error::protocol_fault("an access key has no principal"))?;
    let created = Timestamp::from_nanos(wire.created);
    let name = Some(wire.user).filter(|name| !name.is_empty());
    let user = User { uid, gid, groups };
    Ok(AccessKeyDetails {
        key: AccessKey { id: wire.id, user, name, disabled: wire.disabled, sealed: wire.sealed, created },
        expires: (wire.expires != 0).then(|| Timestamp::from_nanos(wire.expires)),
        policy: Some(wire.policy).filter(|policy| !policy.is_empty()),
        suspended: wire.suspended,
        has_key_pair: !wire.public_key.is_empty(),
        acts_for_others: !wire.acts_for.is_empty(),
        rights: EffectiveRights::from_wire(wire.rights),
    })
}
