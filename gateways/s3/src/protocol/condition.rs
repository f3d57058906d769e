//! The preconditions of reads and writes.
//!
//! They are evaluated in the order of RFC 9110, section 13.2.2: etags take precedence over dates.

use client::objects::Condition;
use s3s::dto::{ETagCondition, Timestamp};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::protocol::failure::not_implemented;

/// The conditional headers of a read.
#[derive(Debug, Default)]
pub(crate) struct ReadPreconditions<'a> {
    pub(crate) if_match: Option<&'a ETagCondition>,
    pub(crate) if_none_match: Option<&'a ETagCondition>,
    pub(crate) if_modified_since: Option<&'a Timestamp>,
    pub(crate) if_unmodified_since: Option<&'a Timestamp>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PreconditionResult {
    Passed,
    /// The response is `304 Not Modified`.
    NotModified,
    /// The response is `412 Precondition Failed`.
    Failed,
}

impl ReadPreconditions<'_> {
    /// Evaluates the preconditions for an object. `mtime_secs` is in seconds since the Unix epoch.
    pub(crate) fn evaluate(&self, etag: &str, mtime_secs: i64) -> PreconditionResult {
        let matches = |condition: &ETagCondition| condition.as_etag().is_none_or(|expected| expected.value() == etag);
        match (self.if_match, self.if_unmodified_since) {
            (Some(condition), _) if !matches(condition) => return PreconditionResult::Failed,
            (None, Some(since)) if mtime_secs > unix_seconds(since) => return PreconditionResult::Failed,
            (Some(_) | None, _) => {}
        }
        match (self.if_none_match, self.if_modified_since) {
            (Some(condition), _) if matches(condition) => PreconditionResult::NotModified,
            (None, Some(since)) if mtime_secs <= unix_seconds(since) => PreconditionResult::NotModified,
            (Some(_) | None, _) => PreconditionResult::Passed,
        }
    }
}

fn unix_seconds(timestamp: &Timestamp) -> i64 {
    time::OffsetDateTime::from(timestamp.clone()).unix_timestamp()
}

/// Converts the conditional headers of a write to a condition that the namenode evaluates (invariant 3).
pub(crate) fn for_write(
    if_match: Option<&ETagCondition>,
    if_none_match: Option<&ETagCondition>,
) -> S3Result<Option<Condition>> {
    match (if_match, if_none_match) {
        (None, None) => Ok(None),
        (Some(condition), None) => Ok(Some(match condition.as_etag() {
            Some(etag) => Condition::Matches(vec![etag.value().to_owned()]),
            None => Condition::Exists,
        })),
        (None, Some(condition)) if condition.is_any() => Ok(Some(Condition::Absent)),
        (None, Some(_)) => Err(not_implemented("If-None-Match with an ETag on a write")),
        (Some(_), Some(_)) => Err(S3Error::with_message(
            S3ErrorCode::InvalidRequest,
            "If-Match and If-None-Match cannot both be specified for a write",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn etag_condition(etag: &str) -> ETagCondition {
        ETagCondition::parse_http_header(etag.as_bytes()).expect("valid")
    }

    fn timestamp(seconds: i64) -> Timestamp {
        Timestamp::from(time::OffsetDateTime::from_unix_timestamp(seconds).expect("valid"))
    }

    /// The etag is `a`, the object was modified at second 100.
    #[test]
    fn etags_take_precedence_over_dates() {
        let a = etag_condition("\"a\"");
        let b = etag_condition("\"b\"");
        let any = etag_condition("*");
        let before = timestamp(99);
        let same = timestamp(100);
        let after = timestamp(101);
        type Case<'a> = (
            Option<&'a ETagCondition>,
            Option<&'a ETagCondition>,
            Option<&'a Timestamp>,
            Option<&'a Timestamp>,
            PreconditionResult,
        );
        let cases: [Case<'_>; 14] = [
            (None, None, None, None, PreconditionResult::Passed),
            (Some(&a), None, None, None, PreconditionResult::Passed),
            (Some(&any), None, None, None, PreconditionResult::Passed),
            (Some(&b), None, None, None, PreconditionResult::Failed),
            (None, Some(&a), None, None, PreconditionResult::NotModified),
            (None, Some(&any), None, None, PreconditionResult::NotModified),
            (None, Some(&b), None, None, PreconditionResult::Passed),
            (None, None, Some(&before), None, PreconditionResult::Passed),
            (None, None, Some(&same), None, PreconditionResult::NotModified),
            (None, None, None, Some(&before), PreconditionResult::Failed),
            (None, None, None, Some(&same), PreconditionResult::Passed),
            (Some(&a), None, None, Some(&before), PreconditionResult::Passed),
            (None, Some(&b), Some(&after), None, PreconditionResult::Passed),
            (Some(&b), Some(&a), None, None, PreconditionResult::Failed),
        ];
        for (if_match, if_none_match, if_modified_since, if_unmodified_since, expected) in cases {
            let preconditions = ReadPreconditions { if_match, if_none_match, if_modified_since, if_unmodified_since };
            assert_eq!(preconditions.evaluate("a", 100), expected, "{preconditions:?}");
        }
    }

    #[test]
    fn write_headers_map_to_namenode_conditions() {
        let a = etag_condition("\"a\"");
        let any = etag_condition("*");
        assert_eq!(for_write(None, None).expect("valid"), None);
        assert_eq!(for_write(Some(&any), None).expect("valid"), Some(Condition::Exists));
        assert_eq!(for_write(Some(&a), None).expect("valid"), Some(Condition::Matches(vec!["a".to_owned()])));
        assert_eq!(for_write(None, Some(&any)).expect("valid"), Some(Condition::Absent));
        assert_eq!(*for_write(None, Some(&a)).expect_err("refused").code(), S3ErrorCode::NotImplemented);
        assert_eq!(*for_write(Some(&a), Some(&any)).expect_err("refused").code(), S3ErrorCode::InvalidRequest);
    }
}
