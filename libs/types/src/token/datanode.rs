//! Version 2 tokens, which are valid only for specific datanodes.
//!
//! Each datanode with a key pair has its own token keys, derived from the namenodes' keys and its public key. A token
//! carries one MAC for each datanode that may accept it.
//!
//! 1. A datanode cannot create a token that another datanode accepts.
//! 2. A datanode with its own keys rejects version 1 tokens, which use the shared key.

use hmac::{Hmac, Mac};
use sha2::Sha256;

use super::{
    DATANODE_DOMAIN, Key, Keys, Right, Secret, Token, TokenError, TokenHeader, TokenSubject, VERSION as SHARED,
};
use crate::{Code, NodeId, Timestamp};

/// The maximum number of datanodes in one token.
pub const MAX_DATANODES: usize = 64;
const VERSION: u8 = 2;
/// The length of one datanode's entry: node ID (8), MAC (32).
const ENTRY_BYTES: usize = 40;

impl Key {
    /// Derives the secret of the datanode with the given public key.
    pub fn secret_of(&self, datanode: &[u8; 32]) -> Secret {
        let mut mac = self.mac.clone();
        mac.update(DATANODE_DOMAIN);
        mac.update(datanode);
        Secret::from_bytes(mac.finalize().into_bytes().into())
    }

    /// Signs a token for `datanodes`, each given with its verification key: either derived from this key, or this key
    /// itself. Datanodes beyond [`MAX_DATANODES`] are omitted.
    pub fn sign_for<'a>(
        &self,
        subject: &impl TokenSubject,
        right: Right,
        expires: Timestamp,
        datanodes: impl IntoIterator<Item = (NodeId, &'a Self)>,
    ) -> Token {
        let header = TokenHeader { version: VERSION, right, key: self.id, expires };
        let mut bytes = header.encode().to_vec();
        for (node, key) in datanodes.into_iter().take(MAX_DATANODES) {
            bytes.extend(node.get().to_le_bytes());
            bytes.extend(key.mac_for(node, subject, &header).finalize().into_bytes());
        }
        Token::from_bytes(&bytes)
    }

    fn mac_for(&self, node: NodeId, subject: &impl TokenSubject, header: &TokenHeader) -> Hmac<Sha256> {
        let mut mac = self.mac(subject, header);
        mac.update(&node.get().to_le_bytes());
        mac
    }
}

impl Token {
    /// Returns the token restricted to the datanodes that `keep` selects. Anything but a version 2 token is returned
    /// unchanged.
    #[must_use]
    pub fn only_for(&self, keep: impl Fn(NodeId) -> bool) -> Self {
        let Some((header, entries)) = split_entries(self.as_bytes()) else { return self.clone() };
        let retained_bytes = entries.iter().filter(|entry| keep(entry_node(entry))).flatten().copied();
        Self::from_bytes(&header.encode().into_iter().chain(retained_bytes).collect::<Vec<_>>())
    }
}

/// Splits a version 2 token into its header and entries. Returns `None` for other versions or malformed bytes.
fn split_entries(bytes: &[u8]) -> Option<(TokenHeader, &[[u8; ENTRY_BYTES]])> {
    let (header, rest) = TokenHeader::decode(bytes)?;
    let (entries, rest) = rest.as_chunks();
    (header.version == VERSION && rest.is_empty() && entries.len() <= MAX_DATANODES).then_some((header, entries))
}

fn entry_node(entry: &[u8; ENTRY_BYTES]) -> NodeId {
    NodeId::new(u64::from_le_bytes(*entry.first_chunk().expect("an entry starts with a node id")))
}

/// The reason why a datanode rejects a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenRefusal {
    #[error(transparent)]
    Bad(#[from] TokenError),
    /// The token has no entry for this datanode: the bearer's block map is stale, or the datanode has just received its
    /// own keys.
    #[error("the token is for other datanodes: request a new one from a namenode")]
    ForOthers,
}

impl TokenRefusal {
    pub const fn code(self) -> Code {
        match self {
            Self::Bad(error) => error.code(),
            // This code makes clients fetch a new block map.
            Self::ForOthers => Code::TokenExpired,
        }
    }
}

/// The keys with which a datanode verifies tokens.
#[derive(Debug, Clone)]
pub struct DatanodeKeys {
    node: NodeId,
    keys: Keys,
    is_shared: bool,
}

impl DatanodeKeys {
    /// Wraps the keys that all datanodes without key pairs share.
    pub const fn shared(node: NodeId, keys: Keys) -> Self {
        Self { node, keys, is_shared: true }
    }

    /// Wraps the keys that were derived for this datanode.
    pub const fn own(node: NodeId, keys: Keys) -> Self {
        Self { node, keys, is_shared: false }
    }

    /// Verifies that a token is for `subject` and this datanode, grants one of `rights`, and has not expired. `now` is
    /// the namenodes' time.
    pub fn check(
        &self,
        token: &Token,
        subject: &impl TokenSubject,
        rights: &[Right],
        now: Timestamp,
    ) -> Result<(), TokenRefusal> {
        let bytes = self.keys.bytes_of(token)?;
        if bytes[0] == SHARED {
            return if self.is_shared {
                Ok(self.keys.check(token, subject, rights, now)?)
            } else {
                // Shared tokens are not valid here (invariant 2).
                Err(TokenRefusal::ForOthers)
            };
        }
        let (header, entries) = split_entries(bytes).ok_or(TokenError::Malformed)?;
        let entry = entries.iter().find(|entry| entry_node(entry) == self.node).ok_or(TokenRefusal::ForOthers)?;
        let mac = self.keys.key(&header)?.mac_for(self.node, subject, &header);
        mac.verify_slice(&entry[ENTRY_BYTES - 32..]).map_err(|_| TokenError::Forged)?;
        Ok(header.check(rights, now)?)
    }
}

#[cfg(test)]
mod tests;
