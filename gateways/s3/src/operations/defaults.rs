//! What S3 says of settings that a bucket never had. They cannot be had here either: to put one is not supported, and to remove
//! one is done already.

use http::StatusCode;
use s3s::dto::Payer;
use s3s::{S3Error, S3ErrorCode, S3Result};

use super::settings::own;
use crate::auth::access::Caller;
use crate::auth::buckets::Buckets;
use crate::protocol::failure::{self, not_implemented};

/// The bucket must be there, and the caller may look at it.
pub(crate) async fn check(caller: &Caller, bucket: &str) -> S3Result<()> {
    caller.objects.bucket(bucket).await.map(drop).map_err(failure::of)
}

/// A setting that the bucket does not have: 404, as Amazon answers, also where its list of codes says 400 (and s3s does).
pub(crate) async fn absent(caller: &Caller, bucket: &str, code: S3ErrorCode) -> S3Error {
    check(caller, bucket).await.err().unwrap_or_else(|| {
        let mut absent = S3Error::new(code);
        absent.set_status_code(StatusCode::NOT_FOUND);
        absent
    })
}

/// The same for a change that has nothing to change.
pub(crate) async fn check_owner(caller: &Caller, buckets: &Buckets, bucket: &str) -> S3Result<()> {
    own(caller, buckets, bucket).await.map(drop)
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
    fn what_holds_anyway_may_be_asked_for_and_nothing_else() {
        let code = |judged: S3Result<()>| judged.err().map(|error| error.code().clone());
        assert_eq!(code(check_payer(&Payer::from_static("BucketOwner"))), None);
        assert_eq!(code(check_payer(&Payer::from_static("Requester"))), Some(S3ErrorCode::NotImplemented));
    }
}
