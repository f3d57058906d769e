//! Converts values of the store to those of the S3 library.

use s3s::dto::{Owner, Timestamp};

/// An owner as S3 names one.
pub(crate) fn owner(uid: u32) -> Owner {
    Owner { id: Some(uid.to_string()), display_name: Some(format!("uid-{uid}")) }
}

pub(crate) fn timestamp(at: types::Timestamp) -> Timestamp {
    let at = time::OffsetDateTime::from_unix_timestamp_nanos(i128::from(at.nanos()));
    Timestamp::from(at.unwrap_or(time::OffsetDateTime::UNIX_EPOCH))
}
