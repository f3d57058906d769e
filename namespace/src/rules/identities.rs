//! Registration and lookup of the public keys of nodes and users.

use types::Timestamp;

use crate::model::identity::{InvitationRow, KeyHolder, NodeKeyRow, PublicKey};
use crate::model::limits::MAX_NODE_KEYS;
use crate::model::{AccessKeyRow, Error, Outcome, Rows, View, ViewError, codec, key};
use crate::rules::transaction::Transaction;

/// The maximum length of a node name, in bytes.
const MAX_NAME: usize = 64;

/// Fails if a node name could be mistaken for a datanode id, is too long, or contains special characters.
pub(crate) fn check_name(name: &str) -> Result<(), Error> {
    let has_valid_start = name.bytes().next().is_some_and(|first| first.is_ascii_alphanumeric());
    let has_valid_bytes = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.'));
    let is_number = name.bytes().all(|byte| byte.is_ascii_digit());
    if has_valid_start && has_valid_bytes && !is_number && name.len() <= MAX_NAME {
        return Ok(());
    }
    Err(Error::BadNodeName { name: name.chars().take(MAX_NAME).collect(), limit: MAX_NAME as u32 })
}

/// Assigns a public key to its holder. Fails if the key was ever assigned before, or has a login.
pub(crate) fn register_key(txn: &mut Transaction<'_>, public_key: &PublicKey, holder: &KeyHolder) -> Outcome<()> {
    let key = key::identity(public_key);
    if txn.rows.get(&key)?.is_some() || txn.rows.get(&key::login(public_key))?.is_some() {
        return Err(Error::KeyPairKnown.into());
    }
    txn.put(key, holder);
    Ok(())
}

/// Returns the node that has this key, or `None` if the key is unknown or revoked.
pub(crate) fn node_with_key(
    view: &dyn View,
    public_key: &PublicKey,
) -> Result<Option<(String, NodeKeyRow)>, ViewError> {
    let Some(KeyHolder::Node { name }) = view.row(&key::identity(public_key))? else { return Ok(None) };
    let row: Option<NodeKeyRow> = view.row(&key::node_key(&name))?;
    Ok(row.filter(|row| row.key == *public_key).map(|row| (name, row)))
}

/// Returns the access key that has this key pair, or `None` if it is unknown or removed.
pub(crate) fn access_key_with(
    view: &dyn View,
    public_key: &PublicKey,
) -> Result<Option<(String, AccessKeyRow)>, ViewError> {
    let Some(KeyHolder::AccessKey { id }) = view.row(&key::identity(public_key))? else { return Ok(None) };
    let row: Option<AccessKeyRow> = view.row(&key::access_key(&id))?;
    let has_key = |row: &AccessKeyRow| row.key_pair.as_ref().is_some_and(|pair| pair.public == *public_key);
    Ok(row.filter(has_key).map(|row| (id, row)))
}

/// Returns all nodes that have a key, sorted by name.
pub(crate) fn nodes(view: &dyn View) -> Result<Vec<(String, NodeKeyRow)>, ViewError> {
    let rows = view.page(&key::node_keys(), MAX_NODE_KEYS)?;
    rows.into_iter().map(|(key, value)| Ok((key::text_of(&key)?, codec::decode(&key, &value)?))).collect()
}

/// Fails if `range` already holds the maximum number of node keys or invitations.
pub(crate) fn check_limit(view: &dyn View, range: &key::KeyRange) -> Outcome<()> {
    if view.page(range, MAX_NODE_KEYS)?.len() < MAX_NODE_KEYS {
        return Ok(());
    }
    Err(Error::TooManyNodeKeys { limit: MAX_NODE_KEYS as u32 }.into())
}

/// Removes expired invitations.
pub(crate) fn drop_expired(txn: &mut Transaction<'_>) -> Result<(), ViewError> {
    for (key, value) in txn.rows.page(&key::invitations(), MAX_NODE_KEYS)? {
        let row: InvitationRow = codec::decode(&key, &value)?;
        if is_expired(&row, txn.now) {
            txn.remove(key);
        }
    }
    Ok(())
}

/// Lets all invitations expire now.
pub(crate) fn expire_invitations(txn: &mut Transaction<'_>) -> Result<(), ViewError> {
    for (key, value) in txn.rows.page(&key::invitations(), MAX_NODE_KEYS)? {
        let row: InvitationRow = codec::decode(&key, &value)?;
        txn.put(key, &InvitationRow { expires: row.expires.min(txn.now), ..row });
    }
    Ok(())
}

pub(crate) fn is_expired(invitation: &InvitationRow, now: Timestamp) -> bool {
    invitation.expires <= now
}
