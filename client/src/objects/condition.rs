//! Preconditions of writes.

use proto::v1;
#[cfg(doc)]
use types::Code;

/// A precondition on the object at a key, checked atomically with the change.
///
/// A condition that needs an object fails with [`Code::NotFound`] if there is none. Any other violation fails with
/// [`Code::PreconditionFailed`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Condition {
    /// No object exists at the key.
    Absent,
    /// An object exists at the key.
    Exists,
    /// The object exists and has one of these etags.
    Matches(Vec<String>),
}

impl Condition {
    /// Returns whether the condition holds for an existing object with this etag.
    pub(super) fn accepts(&self, etag: &str) -> bool {
        match self {
            Self::Absent => false,
            Self::Exists => true,
            Self::Matches(etags) => etags.iter().any(|expected| expected == etag),
        }
    }

    pub(super) fn into_wire(self) -> v1::Condition {
        use v1::condition::Kind;
        let kind = match self {
            Self::Absent => Kind::Absent(true),
            Self::Exists => Kind::Exists(true),
            Self::Matches(etags) => Kind::Matches(v1::Etags { etags }),
        };
        v1::Condition { kind: Some(kind) }
    }
}
