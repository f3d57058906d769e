//! Bucket settings that the gateway does not support. Getting one returns what S3 returns for an unset setting, putting
//! one fails, and deleting one is a no-op.

use http::StatusCode;
use s3s::dto::Payer;
use s3s::{S3Error, S3ErrorCode, S3Result};

use super::settings::require_owner;
use crate::auth::access::S3Caller;
use crate::auth::buckets::Buckets;
use crate::protocol::failure::{self, not_implemented};

/// Checks that the bucket exists and that the caller may access it.
pub(crate) async fn check(caller: &S3Caller, bucket: &str) -> S3Result<()> {
    caller.objects.bucket(bucket).await.map(drop).map_err(failure::to_s3)
}

/// Returns the error for an unset setting. Its status is 404 as in S3, even where the S3 documentation and `s3s` use
/// 400.
pub(crate) async fn not_configured(caller: &S3Caller, bucket: &str, code: S3ErrorCode) -> S3Error {
    check(caller, bucket).await.err().unwrap_or_else(|| {
        let mut error = S3Error::new(code);
        error.set_status_code(StatusCode::NOT_FOUND);
        error
    })
}

/// Checks that the caller owns the bucket, for a change that is a no-op.
pub(crate) async fn check_owner(caller: &S3Caller, buckets: &Buckets, bucket: &str) -> S3Result<()> {
    require_owner(caller, buckets, bucket).await.map(drop)
}

pub(crate) fn check_payer(payer: &Payer) -> S3Result<()> {
    match payer.as_str() {
        Payer::BUCKET_OWNER => Ok(()),
        Payer::REQUESTER => Err(not_implemented("Requester Pays")),
        _ => Err(S3Error::new(S3ErrorCode::MalformedXML)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_default_payer_is_accepted() {
        let code = |result: S3Result<()>| result.err().map(|error| error.code().clone());
        assert_eq!(code(check_payer(&Payer::from_static("BucketOwner"))), None);
        assert_eq!(code(check_payer(&Payer::from_static("Requester"))), Some(S3ErrorCode::NotImplemented));
    }
}
