//! Finds the version of an object that a request names, and reports missing versions and delete markers.

use client::objects::{Found, ObjectReader, ObjectVersion, Versioned};
use http::header::{ALLOW, LAST_MODIFIED};
use http::{HeaderMap, HeaderName};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::{Code, VersionId};

use crate::auth::access::S3Caller;
use crate::protocol::dto::{http_date, timestamp};
use crate::protocol::{failure, key, version};

/// An object, or one of its versions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestedObject<'a> {
    pub(crate) bucket: &'a str,
    pub(crate) key: &'a str,
    /// The version, or `None` for the current one.
    pub(crate) version: Option<VersionId>,
}

/// Returns the [`RequestedObject`] of a request. The inputs have no type in common.
macro_rules! requested_object {
    ($input:expr) => {
        $crate::operations::lookup::RequestedObject::new(&$input.bucket, &$input.key, $input.version_id.as_deref())
    };
}
pub(crate) use requested_object;

/// The metadata or the reader of an object, with its version, storage class and encryption.
pub(crate) type FoundVersion<T> = (T, Versioned<()>);

impl<'a> RequestedObject<'a> {
    pub(crate) fn new(bucket: &'a str, key: &'a str, version: Option<&str>) -> S3Result<Self> {
        key::check(key)?;
        Ok(Self { bucket, key, version: version::parse(version)? })
    }

    pub(crate) async fn head(self, caller: &S3Caller, with_parts: bool) -> S3Result<(Found, Option<ObjectVersion>)> {
        self.head_with_details(caller, with_parts).await.map(|(found, details)| (found, details.version))
    }

    pub(crate) async fn head_with_details(self, caller: &S3Caller, with_parts: bool) -> S3Result<FoundVersion<Found>> {
        let found = caller.objects.head_version(self.bucket, self.key.as_bytes(), self.version, with_parts).await;
        let (found, details) = self.expect_object(caller, found).await?;
        caller.check_not_replaced(&found)?;
        Ok((found, details))
    }

    /// Opens the stored content. With `verbatim` that may be the ciphertext of an object with a customer key.
    pub(crate) async fn open(
        self,
        caller: &S3Caller,
        verbatim: bool,
        with_parts: bool,
    ) -> S3Result<FoundVersion<ObjectReader>> {
        let objects = if verbatim { &caller.objects.verbatim() } else { &caller.objects };
        let opened = objects.open_version(self.bucket, self.key.as_bytes(), self.version, with_parts).await;
        let (reader, details) = self.expect_object(caller, opened).await?;
        caller.check_not_replaced(reader.found())?;
        Ok((reader, details))
    }

    async fn expect_object<T>(
        self,
        caller: &S3Caller,
        found: Result<Versioned<Option<T>>, client::Error>,
    ) -> S3Result<FoundVersion<T>> {
        match found {
            Ok(mut found) => match found.value.take() {
                Some(value) => Ok((value, found.with_value(()))),
                None => Err(self.marker_error(found.version)),
            },
            Err(error) if error.code() == Code::NotFound => Err(self.not_found(caller).await),
            Err(error) => Err(failure::to_s3(error)),
        }
    }

    /// Returns `NoSuchVersion` or `NoSuchKey`. Without versioning, the null version is the object itself.
    pub(crate) async fn not_found(self, caller: &S3Caller) -> S3Error {
        let names_version = match self.version {
            Some(VersionId::NULL) => caller.buckets().find(self.bucket).await.is_ok_and(|bucket| bucket.is_versioned),
            other => other.is_some(),
        };
        S3Error::new(if names_version { S3ErrorCode::NoSuchVersion } else { S3ErrorCode::NoSuchKey })
    }

    /// Returns the error for a delete marker: 405 if the request names it, and 404 if it is merely the latest version.
    pub(crate) fn marker_error(self, marker: Option<ObjectVersion>) -> S3Error {
        let mut headers = vec![
            (HeaderName::from_static("x-amz-delete-marker"), Some("true".to_owned())),
            (HeaderName::from_static("x-amz-version-id"), version::header(marker)),
        ];
        let mut error = S3Error::new(S3ErrorCode::NoSuchKey);
        if self.version.is_some() {
            error = S3Error::with_message(S3ErrorCode::MethodNotAllowed, "the version is a delete marker");
            headers.push((ALLOW, Some("DELETE".to_owned())));
            headers.push((LAST_MODIFIED, marker.and_then(|marker| http_date(&timestamp(marker.modified)).ok())));
        }
        let headers: HeaderMap =
            headers.into_iter().filter_map(|(name, value)| Some((name, value?.parse().ok()?))).collect();
        error.set_headers(headers);
        error
    }
}
