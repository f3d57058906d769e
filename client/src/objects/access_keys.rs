//! Stores, lists and removes the access keys with which S3 clients sign requests.

use proto::v1;
use proto::v1::op::Kind as Op;
use types::Timestamp;

use super::Objects;
use crate::metadata::{Metadata, Scope};
use crate::model::config::User;
use crate::model::error::{Error, Fault};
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
    /// Whether the key is unusable because its user is disabled.
    pub disabled: bool,
    /// The encrypted secret, as it is stored.
    pub sealed: Vec<u8>,
    /// The time at which the key was created.
    pub created: Timestamp,
}

impl Objects {
    /// Stores an access key for a fixed principal, with the encrypted secret `sealed`. Requires the superuser.
    pub async fn put_access_key(&self, id: &str, user: &User, sealed: Vec<u8>) -> Result<(), Error> {
        let principal = Some(wire::principal(user));
        self.put_key(v1::AccessKey { id: id.to_owned(), principal, sealed, ..Default::default() }).await
    }

    /// Stores an access key that follows the named user. Requires the superuser.
    pub async fn put_access_key_of(&self, id: &str, name: &str, sealed: Vec<u8>) -> Result<(), Error> {
        let id = id.to_owned();
        let user = name.to_owned();
        self.put_key(v1::AccessKey { id, user, sealed, ..Default::default() }).await
    }

    async fn put_key(&self, key: v1::AccessKey) -> Result<(), Error> {
        let id = key.id.clone();
        let put = Op::PutAccessKey(v1::PutAccessKey { key: Some(key) });
        let result = self.0.0.metadata.call(put, Scope::Update).await;
        result.map(|_| ()).map_err(|fault| Error::new("store access key", id, fault))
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
        let keys = self.find_access_keys(v1::find_access_keys::Kind::Id(id.to_owned())).await.and_then(|keys| {
            keys.into_iter().next().ok_or_else(|| error::protocol_fault("the reply lacks the requested access key"))
        });
        keys.map_err(|fault| Error::new("look up access key", id, fault))
    }

    /// Returns all access keys, ordered by id.
    pub async fn access_keys(&self) -> Result<Vec<AccessKey>, Error> {
        let mut keys: Vec<AccessKey> = Vec::new();
        loop {
            let after = keys.last().map(|last| last.id.clone()).unwrap_or_default();
            let page = self.find_access_keys(v1::find_access_keys::Kind::After(after)).await;
            let page = page.map_err(|fault| Error::new("list", "the access keys", fault))?;
            if page.is_empty() {
                return Ok(keys);
            }
            keys.extend(page);
        }
    }

    async fn find_access_keys(&self, kind: v1::find_access_keys::Kind) -> Result<Vec<AccessKey>, Fault> {
        let op = Op::FindAccessKeys(v1::FindAccessKeys { kind: Some(kind) });
        match self.0.0.metadata.call(op, Scope::Read).await?.0 {
            v1::reply::Result::AccessKeys(page) => page.keys.into_iter().map(access_key).collect(),
            other => Err(Metadata::unexpected(&other)),
        }
    }
}

fn access_key(wire: v1::AccessKey) -> Result<AccessKey, Fault> {
    let v1::Principal { uid, gid, groups, .. } =
        wire.principal.ok_or_else(|| error::protocol_fault("an access key has no principal"))?;
    let created = Timestamp::from_nanos(wire.created);
    let name = Some(wire.user).filter(|name| !name.is_empty());
    let user = User { uid, gid, groups };
    Ok(AccessKey { id: wire.id, user, name, disabled: wire.disabled, sealed: wire.sealed, created })
}
