//! Storage classes in requests and responses.

use std::sync::Arc;

use client::ClassCatalog;
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::Code;

use crate::auth::access::S3Caller;
use crate::protocol::failure;

/// The class that every cluster accepts, and that S3 omits from the headers of an object.
const STANDARD: &str = "STANDARD";
/// The other class that every MinIO accepts.
const REDUCED_REDUNDANCY: &str = "REDUCED_REDUNDANCY";

/// Returns the name of a class in upper case, or `InvalidStorageClass`.
pub(super) async fn resolve(caller: &S3Caller, name: &str) -> S3Result<String> {
    let catalog = caller.buckets().classes().including(name).await.map_err(failure::to_s3)?;
    let unknown = || invalid(format!("The storage class you specified is not valid; use one of {}.", catalog.names()));
    let means_default = caller.buckets().compatibility().is_minio() && name == REDUCED_REDUNDANCY;
    let class = catalog.find(name).or_else(|| catalog.find(&catalog.default).filter(|_| means_default));
    class.map(|class| class.name.clone()).ok_or_else(unknown)
}

/// Returns a caller that stores new objects, copies and uploads in the requested class, if any.
pub(super) async fn with_class(caller: &S3Caller, name: Option<&str>) -> S3Result<S3Caller> {
    let mut caller = caller.clone();
    let Some(name) = name else { return Ok(caller) };
    let name = resolve(&caller, name).await?;
    match caller.objects.with_storage_class(&name).await {
        Ok(objects) => caller.objects = objects,
        // Below cluster level 3, all objects have this class.
        Err(error) if error.code() == Code::NotSupported && name == STANDARD => {}
        Err(error) if error.code() == Code::NotSupported => return Err(invalid(error.to_string())),
        Err(error) => return Err(failure::to_s3(error)),
    }
    Ok(caller)
}

fn invalid(message: String) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidStorageClass, message)
}

/// Resolves the storage class names that responses report.
pub(super) struct ClassNames(Arc<ClassCatalog>);

impl ClassNames {
    pub(super) async fn load(caller: &S3Caller) -> S3Result<Self> {
        caller.buckets().classes().recent().await.map(Self).map_err(failure::to_s3)
    }

    /// Returns the explicit class of an object, or else the cluster's default.
    pub(super) fn or_default<T: From<String>>(&self, class: Option<String>) -> T {
        class.unwrap_or_else(|| self.0.default.clone()).into()
    }

    /// Returns the value of `x-amz-storage-class`.
    pub(super) fn header<T: From<String>>(&self, class: Option<String>) -> Option<T> {
        Some(self.or_default::<String>(class)).filter(|class| class != STANDARD).map(T::from)
    }
}
