//! The IDs of volumes and snapshots.

use std::fmt;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tonic::Status;

const MAX_LENGTH: usize = 128;

/// The subdirectory of a volume that pods see. Snapshots are taken of its parent, which pods cannot access.
pub(crate) const DATA_DIRECTORY: &str = "data";

/// An ID that is safe as a file name.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct ResourceId(String);

impl ResourceId {
    /// Returns the ID for a caller-chosen name: the name itself if it is a valid ID without a leading `_`, and
    /// otherwise its hash.
    pub(crate) fn for_name(name: &str) -> Result<Self, Status> {
        Ok(match Self::parse("name", name)? {
            Some(id) if !name.starts_with('_') => id,
            _ => Self(format!("_{}", hex::encode(Sha256::digest(name)))),
        })
    }

    /// Parses a required field. Returns `None` for an ID that this driver cannot have issued.
    pub(crate) fn parse(field: &str, text: &str) -> Result<Option<Self>, Status> {
        if text.is_empty() {
            return Err(Status::invalid_argument(format!("the {field} is missing")));
        }
        Ok(text.to_owned().try_into().ok())
    }

    /// Parses a required field that refers to an existing resource. Fails with `NOT_FOUND` for an invalid ID.
    pub(crate) fn existing(field: &str, text: &str) -> Result<Self, Status> {
        Self::parse(field, text)?.ok_or_else(|| Status::not_found(format!("the {field} was not issued by this driver")))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for ResourceId {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let has_valid_chars = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_');
        if has_valid_chars && (1..=MAX_LENGTH).contains(&text.len()) { Ok(Self(text)) } else { Err("not an ID") }
    }
}

impl fmt::Display for ResourceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsafe_names_are_hashed_without_collisions() {
        assert_eq!(ResourceId::for_name("pvc-1").expect("valid name").as_str(), "pvc-1");
        for name in ["..", "a/b", ".snapshot", "a\0", "ä", &"x".repeat(129)] {
            assert_eq!(ResourceId::parse("ID", name).expect("not empty"), None);
            let hashed = ResourceId::for_name(name).expect("valid name");
            assert_eq!(ResourceId::existing("ID", hashed.as_str()).expect("valid"), hashed);
            assert_ne!(ResourceId::for_name(hashed.as_str()).expect("valid name"), hashed);
        }
    }

    #[test]
    fn id_format_is_stable() {
        let id = |name: &str| ResourceId::for_name(name).expect("valid name").0;
        assert_eq!(id(&"x".repeat(128)), "x".repeat(128));
        assert_eq!(id("a/b"), "_c14cddc033f64b9dea80ea675cf280a015e672516090a5626781153dc68fea11");
    }
}
