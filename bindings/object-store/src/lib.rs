//! An [`ObjectStore`] implementation that accesses an Ashlar bucket directly, without a gateway. DataFusion, delta-rs,
//! Lance and Polars for Rust read and write tables through this trait.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use std::sync::Arc;
//!
//! use ashlar_object_store::AshlarStore;
//! use object_store::{ObjectStore, ObjectStoreExt, path::Path};
//!
//! let config = client::Config { namenodes: vec!["127.0.0.1:8020".to_owned()], ..client::Config::default() };
//! let client = client::Client::connect(config).await?;
//! let store: Arc<dyn ObjectStore> = Arc::new(AshlarStore::new(&client, "lake"));
//! store.put(&Path::from("tables/a"), "rows".into()).await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! 1. Each operation maps to one of [`client::objects`] and is equally atomic: a put is visible completely or not at
//!    all, the conditions `Create` and `Update` are checked atomically with the change, and a rename is a single step.
//! 2. Writes through other interfaces are visible immediately, and vice versa: S3 clients use the same bucket.
//! 3. Metadata that cannot be stored causes an error and is never silently dropped.

mod attributes;
mod error;
mod listing;
mod multipart;

use std::fmt;

use async_trait::async_trait;
use bytes::Bytes;
use chrono::DateTime;
use client::Client;
use client::objects::{Condition, Objects, PutOptions as ClientPutOptions, RenameConditions};
use futures::stream::{self, BoxStream, StreamExt as _};
use object_store::path::Path;
use object_store::{
    CopyMode, CopyOptions, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult, RenameOptions, RenameTargetMode,
    Result,
};
use types::Code;

use crate::error::{NAME, not_supported, store_error};

/// The maximum number of concurrent deletions.
const MAX_CONCURRENT_DELETES: usize = 10;

/// An [`ObjectStore`] backed by one Ashlar bucket.
///
/// # Errors
///
/// Errors of the client map to variants of `object_store::Error` by their code:
///
/// - `NotFound` for a missing key.
/// - `AlreadyExists` if the mode is `Create` and the destination exists.
/// - `Precondition` for any other failed condition, including an `Update` of a missing key.
/// - `PermissionDenied` if the user lacks permission, or for a write in safe mode.
/// - `NotSupported` for object versions, an `Update` without an etag, and attributes that cannot be stored.
/// - `Generic` for everything else, including a missing bucket.
#[derive(Debug, Clone)]
pub struct AshlarStore {
    objects: Objects,
    bucket: String,
}

impl AshlarStore {
    /// Creates a store for the named bucket that acts on behalf of the client's user.
    ///
    /// The existence of the bucket is not checked until the first operation.
    pub fn new(client: &Client, bucket: impl Into<String>) -> Self {
        Self { objects: client.objects(), bucket: bucket.into() }
    }

    /// Returns the client's object API, for operations that [`ObjectStore`] does not offer.
    pub fn objects(&self) -> &Objects {
        &self.objects
    }

    /// Returns the name of the bucket.
    pub fn bucket(&self) -> &str {
        &self.bucket
    }
}

impl fmt::Display for AshlarStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{NAME}({})", self.bucket)
    }
}

#[async_trait]
impl ObjectStore for AshlarStore {
    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let PutOptions { mode, tags, attributes, extensions: _ } = options;
        let condition = match &mode {
            PutMode::Overwrite => None,
            PutMode::Create => Some(Condition::Absent),
            PutMode::Update(version) => {
                let etag = version.e_tag.clone().ok_or_else(|| not_supported("an update without an etag"))?;
                Some(Condition::Matches(vec![etag]))
            }
        };
        let put_options = ClientPutOptions {
            etag: None,
            properties: attributes::to_properties(&attributes)?.encode(),
            attributes: attributes::tags_to_xattrs(&tags),
            condition,
        };
        let objects = attributes::with_storage_class(&self.objects, location, &attributes).await?;
        let put = async {
            let length = payload.content_length() as u64;
            let mut writer = objects.writer(&self.bucket, location.as_ref().as_bytes(), Some(length)).await?;
            for bytes in payload {
                writer.write(bytes).await?;
            }
            writer.finish(put_options).await
        };
        match put.await {
            Ok(stored) => Ok(PutResult { e_tag: Some(stored.etag), version: None }),
            Err(error) => Err(match (mode, error.code()) {
                (PutMode::Create, Code::PreconditionFailed) => error::already_exists(location, error),
                // A missing object cannot have the expected version.
                (PutMode::Update(_), Code::NotFound) => error::precondition_failed(location, error),
                (_, _) => store_error(location, error),
            }),
        }
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let PutMultipartOptions { tags, attributes, extensions: _ } = options;
        let properties = attributes::to_properties(&attributes)?;
        let store = Self {
            objects: attributes::with_storage_class(&self.objects, location, &attributes).await?,
            ..self.clone()
        };
        let upload =
            multipart::AshlarUpload::create(&store, location, properties, attributes::tags_to_xattrs(&tags)).await?;
        Ok(Box::new(upload))
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        if options.version.is_some() {
            return Err(not_supported("a version of an object"));
        }
        let key = location.as_ref().as_bytes();
        let (found, reader) = if options.head {
            (self.objects.head(&self.bucket, key).await, None)
        } else {
            match self.objects.open(&self.bucket, key).await {
                Ok(reader) => (Ok(reader.found().clone()), Some(reader)),
                Err(error) => (Err(error), None),
            }
        };
        let found = found.map_err(|error| store_error(location, error))?;
        let meta = object_meta(location.clone(), &found.attributes, &found.etag);
        options.check_preconditions(&meta)?;
        let range = match &options.range {
            None => 0..meta.size,
            Some(range) => range.as_range(meta.size).map_err(error::generic)?,
        };
        let attributes = attributes::from_object(&found);
        let bytes = match reader {
            Some(mut reader) if range.start < range.end => {
                reader.seek(range.start, range.end);
                let location = location.clone();
                stream::try_unfold(reader, move |mut reader| {
                    let location = location.clone();
                    async move {
                        let chunk: Option<Bytes> =
                            reader.next_chunk().await.map_err(|error| store_error(&location, error))?;
                        Ok(chunk.map(|chunk| (chunk, reader)))
                    }
                })
                .boxed()
            }
            Some(_) | None => stream::empty().boxed(),
        };
        Ok(GetResult { payload: GetResultPayload::Stream(bytes), meta, range, attributes })
    }

    /// Deletes the objects at the given locations. As in S3, a missing object is not an error.
    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let store = self.clone();
        let delete = move |location: Result<Path>| {
            let store = store.clone();
            async move {
                let location = location?;
                let deleted = store.objects.delete(&store.bucket, location.as_ref().as_bytes(), None).await;
                deleted.map_err(|error| store_error(&location, error))?;
                Ok(location)
            }
        };
        locations.map(delete).buffered(MAX_CONCURRENT_DELETES).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        listing::objects(self.clone(), prefix, None)
    }

    fn list_with_offset(&self, prefix: Option<&Path>, offset: &Path) -> BoxStream<'static, Result<ObjectMeta>> {
        listing::objects(self.clone(), prefix, Some(offset))
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        listing::directory(self, prefix).await
    }

    /// Copies an object by sharing its blocks. The data is copied only between encryption keys.
    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        let condition = match options.mode {
            CopyMode::Overwrite => None,
            CopyMode::Create => Some(Condition::Absent),
        };
        let source = from.as_ref().as_bytes();
        let target = to.as_ref().as_bytes();
        let copied = self.objects.duplicate((&self.bucket, source), (&self.bucket, target), condition).await.map(drop);
        copied.map_err(|error| match error.code() {
            Code::PreconditionFailed => error::already_exists(to, error),
            _ => store_error(from, error),
        })
    }

    /// Renames an object atomically: it is never at both locations or at neither.
    ///
    /// Into a directory with another encryption key it is copied and then deleted, so it is at both for a time.
    async fn rename_opts(&self, from: &Path, to: &Path, options: RenameOptions) -> Result<()> {
        let to_condition = match options.target_mode {
            RenameTargetMode::Overwrite => None,
            RenameTargetMode::Create => Some(Condition::Absent),
        };
        let conditions = RenameConditions { from: None, to: to_condition };
        let source = from.as_ref().as_bytes();
        let target = to.as_ref().as_bytes();
        let renamed = self.objects.rename(&self.bucket, source, target, conditions).await;
        renamed.map_err(|error| match error.code() {
            Code::PreconditionFailed => error::already_exists(to, error),
            _ => store_error(from, error),
        })
    }
}

fn object_meta(location: Path, attributes: &client::Attributes, etag: &str) -> ObjectMeta {
    let nanos = i64::try_from(attributes.mtime.nanos()).unwrap_or(i64::MAX);
    ObjectMeta {
        location,
        last_modified: DateTime::from_timestamp_nanos(nanos),
        size: attributes.length.get(),
        e_tag: Some(etag.to_owned()),
        version: None,
    }
}
