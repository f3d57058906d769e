//! The storage classes that requests name and responses report.

use std::sync::Arc;

use client::ClassCatalog;
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::Code;

use crate::auth::access::S3Caller;
use crate::protocol::failure;

/// The class that every cluster accepts, and that S3 omits from the headers of an object.
const STANDARD: &str = "STANDARD";

/// Returns the name of a class in upper case, or `InvalidStorageClass`.
pub(super) async fn resolve(caller: &S3Caller, name: &str) -> S3Result<String> {
    let catalog = caller.buckets().classes().including(name).await.map_err(failure::of)?;
    let unknown = || invalid(format!("The storage class you specified is not valid; use one of {}.", catalog.names()));
    catalog.find(name).map(|class| class.name.clone()).ok_or_else(unknown)
}

/// Returns a caller whose new objects, copies and uploads get the class of a request, if it names one.
pub(super) async fn storing_in(caller: &S3Caller, name: Option<&str>) -> S3Result<S3Caller> {
    let mut caller = caller.clone();
    let Some(name) = name else { return Ok(caller) };
    let name = resolve(&caller, name).await?;
    match caller.objects.with_storage_class(&name).await {
        Ok(objects) => caller.objects = objects,
        // Below cluster level 3, all objects have this class.
        Err(error) if error.code() == Code::NotSupported && name == STANDARD => {}
        Err(error) if error.code() == Code::NotSupported => return Err(invalid(error.to_string())),
        Err(error) => return Err(failure::of(error)),
    }
    Ok(caller)
}

fn invalid(message: String) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidStorageClass, message)
}

/// Names the class of objects in responses.
pub(super) struct ClassNames(Arc<ClassCatalog>);

impl ClassNames {
    pub(super) async fn load(caller: &S3Caller) -> S3Result<Self> {
        caller.buckets().classes().recent().await.map(Self).map_err(failure::of)
    }

    /// Returns the class that an object names, or else the cluster's default.
    pub(super) fn of<T: From<String>>(&self, class: Option<String>) -> T {
        class.unwrap_or_else(|| self.0.default.clone()).into()
    }

    /// Returns the value of `x-amz-storage-class`.
    pub(super) fn header<T: From<String>>(&self, class: Option<String>) -> Option<T> {
        Some(self.of::<String>(class)).filter(|class| class != STANDARD).map(T::from)
    }
}
