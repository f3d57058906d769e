//! Signing keys for block tokens. Namenodes share them through the state and send them to the datanodes.
//!
//! A new key is used for signing only after a delay, in which all datanodes receive it, and until its successor takes
//! over. It is kept until all tokens signed with it have expired.

use minicbor::{Decode, Encode};
use types::Timestamp;
use types::token::Secret;

/// The maximum number of stored keys. Older ones are dropped even if their tokens are still valid.
pub(crate) const MAX_KEYS: usize = 16;

/// A signing key for block tokens.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct TokenKey {
    /// The sequential id, starting at 1.
    #[n(0)]
    pub id: u32,
    #[n(1)]
    pub secret: Secret,
    #[n(2)]
    pub created: Timestamp,
}

/// The stored keys, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub(crate) struct TokenKeysRow {
    #[n(0)]
    pub(crate) keys: Vec<TokenKey>,
}

impl TokenKeysRow {
    /// Returns the id of the newest key, or 0 if there is none.
    pub(crate) fn newest(&self) -> u32 {
        self.keys.last().map_or(0, |key| key.id)
    }

    /// Adds a key, and drops the keys whose successor was created before `unused_since`.
    pub(crate) fn add(&mut self, secret: Secret, created: Timestamp, unused_since: Timestamp) {
        self.keys.push(TokenKey { id: self.newest().saturating_add(1), secret, created });
        let unused_count = self.keys.windows(2).take_while(|pair| pair[1].created < unused_since).count();
        self.keys.drain(..unused_count.max(self.keys.len().saturating_sub(MAX_KEYS)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::from_nanos(seconds * 1_000_000_000)
    }

    fn ids(row: &TokenKeysRow) -> Vec<u32> {
        row.keys.iter().map(|key| key.id).collect()
    }

    #[test]
    fn key_is_kept_while_its_tokens_may_be_valid() {
        let mut row = TokenKeysRow::default();
        for (number, time) in [(1, 100), (2, 200), (3, 300)] {
            row.add(Secret::from_bytes([number; 32]), at(time), at(150));
        }
        // The first key stopped signing at 200, when the second was created.
        assert_eq!(ids(&row), [1, 2, 3]);
        row.add(Secret::from_bytes([4; 32]), at(400), at(201));
        assert_eq!(ids(&row), [2, 3, 4]);
        row.add(Secret::from_bytes([5; 32]), at(500), at(450));
        assert_eq!(ids(&row), [4, 5]);
        assert_eq!(row.newest(), 5);
    }

    #[test]
    fn key_count_is_bounded_and_ids_keep_increasing() {
        let mut row = TokenKeysRow::default();
        for time in 0..100 {
            row.add(Secret::from_bytes([1; 32]), at(time), at(0));
        }
        assert_eq!(ids(&row), (85..=100).collect::<Vec<u32>>());
    }
}
