//! Tokens that name the datanodes they are for, version 2.
//!
//! Each datanode with a key pair has token keys of its own: the namenodes derive them from theirs and its public key. A token has a
//! code for each datanode that may accept it.
//!
//! 1. What one datanode knows makes no token that another one accepts.
//! 2. A datanode with keys of its own accepts no token that all can check.

use hmac::{Hmac, Mac};
use sha2::Sha256;

use super::{DATANODE_DOMAIN, Head, Key, Keys, Right, Secret, Token, TokenError, TokenSubject, VERSION as SHARED};
use crate::{Code, NodeId, Timestamp};

/// No token is for more datanodes.
pub const MAX_DATANODES: usize = 64;
const VERSION: u8 = 2;
/// Bytes for each datanode: its number (8), code (32).
const ENTRY: usize = 40;

impl Key {
    /// Derives the secret of a datanode, which has this public key.
    pub fn secret_of(&self, datanode: &[u8; 32]) -> Secret {
        let mut code = self.code.clone();
        code.update(DATANODE_DOMAIN);
        code.update(datanode);
        Secret::from_bytes(code.finalize().into_bytes().into())
    }

    /// Signs a token that these datanodes accept, each with the key that it checks with: one derived from this key, or this key itself.
    /// Those past [`MAX_DATANODES`] are left out.
    pub fn sign_for<'a>(
        &self,
        subject: &impl TokenSubject,
        right: Right,
        expires: Timestamp,
        datanodes: impl IntoIterator<Item = (NodeId, &'a Self)>,
    ) -> Token {
        let head = Head { version: VERSION, right, key: self.id, expires };
        let mut bytes = head.encode().to_vec();
        for (node, key) in datanodes.into_iter().take(MAX_DATANODES) {
            bytes.extend(node.get().to_le_bytes());
            bytes.extend(key.code_for(node, subject, &head).finalize().into_bytes());
        }
        Token::from_bytes(&bytes)
    }

    fn code_for(&self, node: NodeId, subject: &impl TokenSubject, head: &Head) -> Hmac<Sha256> {
        let mut code = self.code(subject, head);
        code.update(&node.get().to_le_bytes());
        code
    }
}

impl Token {
    /// Leaves out what lets other datanodes than these accept the token.
    #[must_use]
    pub fn only_for(&self, is_meant: impl Fn(NodeId) -> bool) -> Self {
        let Some((head, entries)) = entries(self.as_bytes()) else { return self.clone() };
        let meant = entries.iter().filter(|entry| is_meant(node(entry))).flatten().copied();
        Self::from_bytes(&head.encode().into_iter().chain(meant).collect::<Vec<_>>())
    }
}

/// Reads a token of this version; none if it is another, or rubbish.
fn entries(bytes: &[u8]) -> Option<(Head, &[[u8; ENTRY]])> {
    let (head, rest) = Head::decode(bytes)?;
    let (entries, rest) = rest.as_chunks();
    (head.version == VERSION && rest.is_empty() && entries.len() <= MAX_DATANODES).then_some((head, entries))
}

fn node(entry: &[u8; ENTRY]) -> NodeId {
    NodeId::new(u64::from_le_bytes(*entry.first_chunk().expect("it has more")))
}

/// Why a datanode does not accept a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenRefusal {
    #[error(transparent)]
    Bad(#[from] TokenError),
    /// The bearer has an old block map, or the datanode has just got keys of its own.
    #[error("the token is for other datanodes: request a new one from a namenode")]
    ForOthers,
}

impl TokenRefusal {
    pub const fn code(self) -> Code {
        match self {
            Self::Bad(error) => error.code(),
            // Those who meet this ask for a new block map.
            Self::ForOthers => Code::TokenExpired,
        }
    }
}

/// What a datanode checks tokens with.
#[derive(Debug, Clone)]
pub struct DatanodeKeys {
    node: NodeId,
    keys: Keys,
    is_shared: bool,
}

impl DatanodeKeys {
    /// The keys that all datanodes without key pairs have.
    pub const fn shared(node: NodeId, keys: Keys) -> Self {
        Self { node, keys, is_shared: true }
    }

    /// The keys that this datanode alone has.
    pub const fn own(node: NodeId, keys: Keys) -> Self {
        Self { node, keys, is_shared: false }
    }

    /// Accepts a token that is about `subject`, is for this datanode, and grants one of `rights`; `now` is the time of the namenodes.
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
                // Invariant 2.
                Err(TokenRefusal::ForOthers)
            };
        }
        let (head, entries) = entries(bytes).ok_or(TokenError::Malformed)?;
        let entry = entries.iter().find(|entry| node(entry) == self.node).ok_or(TokenRefusal::ForOthers)?;
        let code = self.keys.key(&head)?.code_for(self.node, subject, &head);
        code.verify_slice(&entry[ENTRY - 32..]).map_err(|_| TokenError::Forged)?;
        Ok(head.check(rights, now)?)
    }
}

#[cfg(test)]
mod tests;
