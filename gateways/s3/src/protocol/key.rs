//! Validation of object keys, which precedes any IO.

use s3s::{S3Error, S3ErrorCode, S3Result};
use types::MAX_NAME;
use types::limits::MAX_KEY;

use crate::protocol::failure::invalid;

pub(crate) const SNAPSHOT_PREFIX: &str = ".snapshot/";

/// Rejects a key that cannot be mapped to a file in its bucket. Keys are never normalized.
pub(crate) fn check(key: &str) -> S3Result<()> {
    if key.len() > MAX_KEY {
        return Err(S3Error::new(S3ErrorCode::KeyTooLongError));
    }
    if key.is_empty() {
        return Err(invalid("the key is empty"));
    }
    if key.contains('\0') {
        return Err(invalid("the key contains a NUL byte"));
    }
    if let Some(component) = key.split('/').find(|component| component.len() > MAX_NAME) {
        let message = format!("the component {component:?} of the key is longer than {MAX_NAME} bytes");
        return Err(S3Error::with_message(S3ErrorCode::KeyTooLongError, message));
    }
    match key.rsplit('/').next() {
        Some(last @ ("." | "..")) => {
            Err(invalid(format!("the key {key:?} ends with {last:?}, which is not a valid file name")))
        }
        _ => Ok(()),
    }
}

/// Returns `KEY` of a key or prefix of the form `.snapshot/NAME/KEY`.
pub(crate) fn in_snapshot(key: &str) -> Option<&str> {
    key.strip_prefix(SNAPSHOT_PREFIX)?.split_once('/').map(|(_, key)| key)
}

/// Parses `x-amz-rename-source` into a key. The header may start with `/BUCKET/` for the bucket of the request.
pub(crate) fn rename_source(bucket: &str, header: &str) -> S3Result<String> {
    let decoded = urlencoding::decode(header).map_err(|_| invalid("x-amz-rename-source is not URL-encoded"))?;
    let key = match decoded.strip_prefix('/') {
        None => &*decoded,
        Some(rest) => rest.strip_prefix(bucket).and_then(|rest| rest.strip_prefix('/')).unwrap_or(rest),
    };
    check(key)?;
    Ok(key.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_refused_rather_than_rewritten() {
        for key in [
            "a",
            "a/b",
            "a/",
            " ",
            "a b/\u{e9}",
            &"k/".repeat(512),
            "...",
            "~",
            "/",
            "/a",
            "a//b",
            "a//",
            "./a",
            "../a",
        ] {
            assert!(check(key).is_ok(), "{key:?}");
        }
        for key in ["", ".", "a/..", "a/.", "a\0"] {
            let error = check(key).expect_err("must be refused");
            assert_eq!(*error.code(), S3ErrorCode::InvalidArgument, "{key:?}");
        }
        for key in ["k/".repeat(513), "n".repeat(256), "n".repeat(256) + "/a"] {
            assert_eq!(*check(&key).expect_err("too long").code(), S3ErrorCode::KeyTooLongError);
        }
    }

    #[test]
    fn rename_source_may_include_bucket() {
        for (header, key) in [
            ("a/b", "a/b"),
            ("/b/a%20b", "a b"),
            ("b/a", "b/a"),
            ("/b/b/a", "b/a"),
            ("/other/a", "other/a"),
            ("a+b", "a+b"),
        ] {
            assert_eq!(rename_source("b", header).expect("valid"), key, "{header}");
        }
        assert!(
            rename_source("b", "").is_err() && rename_source("b", "/b/").is_err() && rename_source("b", "%ff").is_err()
        );
    }
}
