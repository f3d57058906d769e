//! Decodes the precondition of an update.

use namespace::command::{ExpectedValue, Precondition};
use namespace::row::Quota;
use proto::v1::precondition::Expected;
use proto::{WireError, v1};
use types::Timestamp;
use types::acl::MAX_ACL_ENTRIES;

use super::fields::{inode, invalid_field, place};

/// The size of the longest list as an extended attribute: a header, and eight bytes for each entry.
const MAX_ACL_BYTES: usize = 4 + 8 * MAX_ACL_ENTRIES;

pub(crate) fn precondition(wire: v1::Precondition) -> Result<Precondition, WireError> {
    let expected = match wire.expected.ok_or(invalid_field("Precondition.expected", "is missing or unknown"))? {
        Expected::ContentAsOf(time) => ExpectedValue::ContentAsOf(Timestamp::from_signed_nanos(time)),
        Expected::MinLength(length) => ExpectedValue::MinLength(length),
        Expected::Mode(mode) => ExpectedValue::Mode(mode),
        Expected::Quota(v1::Quota { raw_bytes, inodes }) => ExpectedValue::Quota(Quota { raw_bytes, inodes }),
        Expected::AccessAcl(list) | Expected::DefaultAcl(list) if list.len() > MAX_ACL_BYTES => {
            return Err(invalid_field("Precondition.expected", "is too long"));
        }
        Expected::AccessAcl(list) => ExpectedValue::AccessAcl(list.into()),
        Expected::DefaultAcl(list) => ExpectedValue::DefaultAcl(list.into()),
    };
    Ok(Precondition {
        place: place(wire.place, "Precondition.place")?,
        inode: inode(wire.inode, "Precondition.inode")?,
        expected,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_or_oversized_precondition_is_refused() {
        let list = |length| Some(Expected::AccessAcl(vec![0; length]));
        let valid = || v1::Precondition { place: Some(v1::Where::default()), inode: 7, expected: list(MAX_ACL_BYTES) };
        assert!(precondition(valid()).is_ok());
        for invalid in [
            v1::Precondition { place: None, ..valid() },
            v1::Precondition { inode: 0, ..valid() },
            v1::Precondition { expected: None, ..valid() },
            v1::Precondition { expected: list(MAX_ACL_BYTES + 1), ..valid() },
        ] {
            assert!(precondition(invalid).is_err());
        }
    }
}
