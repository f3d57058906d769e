//! Converts between values of the store and those of the S3 library.

use s3s::dto::{Owner, Timestamp, TimestampFormat};
use s3s::{S3Error, S3Result};

use crate::protocol::failure::invalid;

/// An owner as S3 names one.
pub(crate) fn owner(uid: u32) -> Owner {
    Owner { id: Some(uid.to_string()), display_name: Some(format!("uid-{uid}")) }
}

pub(crate) fn timestamp(at: types::Timestamp) -> Timestamp {
    let at = time::OffsetDateTime::from_unix_timestamp_nanos(i128::from(at.nanos()));
    Timestamp::from(at.unwrap_or(time::OffsetDateTime::UNIX_EPOCH))
}

/// Converts a date of a request, if the store can represent it.
pub(crate) fn stored_time(at: &Timestamp) -> S3Result<types::Timestamp> {
    let nanos = i64::try_from(time::OffsetDateTime::from(at.clone()).unix_timestamp_nanos()).ok();
    let nanos =
        nanos.filter(|nanos| *nanos >= 0).ok_or_else(|| invalid("a date must be between 1970 and April 2262"))?;
    Ok(types::Timestamp::from_signed_nanos(nanos))
}

/// Formats a time for a header.
pub(crate) fn http_date(at: &Timestamp) -> S3Result<String> {
    let mut text = Vec::new();
    at.format(TimestampFormat::HttpDate, &mut text).map_err(S3Error::internal_error)?;
    String::from_utf8(text).map_err(S3Error::internal_error)
}
