//! Conversions between cluster types and `s3s` types.

use s3s::dto::{Owner, Timestamp, TimestampFormat};
use s3s::{S3Error, S3Result};

use crate::protocol::failure::invalid;

/// Returns the S3 owner for a uid.
pub(crate) fn owner(uid: u32) -> Owner {
    Owner { id: Some(uid.to_string()), display_name: Some(format!("uid-{uid}")) }
}

pub(crate) fn timestamp(value: types::Timestamp) -> Timestamp {
    let value = time::OffsetDateTime::from_unix_timestamp_nanos(i128::from(value.nanos()));
    Timestamp::from(value.unwrap_or(time::OffsetDateTime::UNIX_EPOCH))
}

/// Converts a date in a request to a stored timestamp. Fails if it is out of range.
pub(crate) fn stored_time(value: &Timestamp) -> S3Result<types::Timestamp> {
    let nanos = i64::try_from(time::OffsetDateTime::from(value.clone()).unix_timestamp_nanos()).ok();
    let nanos =
        nanos.filter(|nanos| *nanos >= 0).ok_or_else(|| invalid("a date must be between 1970 and April 2262"))?;
    Ok(types::Timestamp::from_signed_nanos(nanos))
}

/// Formats a time for a header.
pub(crate) fn http_date(value: &Timestamp) -> S3Result<String> {
    let mut text = Vec::new();
    value.format(TimestampFormat::HttpDate, &mut text).map_err(S3Error::internal_error)?;
    String::from_utf8(text).map_err(S3Error::internal_error)
}
