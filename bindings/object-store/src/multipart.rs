//! Multipart uploads. Parts are stored concurrently and then concatenated without copying.

use std::sync::Arc;

use async_trait::async_trait;
use client::objects::{Completion, Properties, UploadName};
use futures::FutureExt as _;
use nonpoison::Mutex;
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{MultipartId, MultipartUpload, PutPayload, PutResult, Result, UploadPart};
use types::InodeId;

use crate::AshlarStore;
use crate::error::{generic, store_error};

type ExtendedAttributes = Vec<(Vec<u8>, Vec<u8>)>;

/// A multipart upload in progress. If it is dropped without being completed or aborted, it expires.
#[derive(Debug)]
pub(crate) struct AshlarUpload {
    store: AshlarStore,
    location: Path,
    name: UploadName,
    properties: Properties,
    attributes: ExtendedAttributes,
    /// The number of parts that were started.
    started_parts: u16,
    /// The number and inode of each stored part, in order of completion.
    stored_parts: Arc<Mutex<Vec<(u16, InodeId)>>>,
}

impl AshlarUpload {
    pub(crate) async fn create(
        store: &AshlarStore,
        location: &Path,
        properties: Properties,
        attributes: ExtendedAttributes,
    ) -> Result<Self> {
        let key = location.as_ref().as_bytes();
        let name = store.objects.create_upload(&store.bucket, key, Vec::new()).await;
        let name = name.map_err(|error| store_error(location, error))?;
        let store = store.clone();
        let location = location.clone();
        Ok(Self { store, location, name, properties, attributes, started_parts: 0, stored_parts: Arc::default() })
    }
}

/// Stores a part and returns its inode, which distinguishes it from other parts with the same number.
async fn store_part(
    store: &AshlarStore,
    name: &UploadName,
    number: u16,
    payload: PutPayload,
) -> Result<InodeId, client::Error> {
    let mut writer = store.objects.part_writer(name, number).await?;
    for bytes in payload {
        writer.write(bytes).await?;
    }
    Ok(writer.finish(format!("{}-{number}", name.id), Vec::new()).await?.inode)
}

/// Returns the etag of a multipart object. The upload id is unique, so a replacement has a different etag.
fn etag(name: &UploadName, parts: usize) -> String {
    format!("{}-{parts}", name.id)
}

async fn complete(
    store: &AshlarStore,
    location: &Path,
    name: &UploadName,
    mut parts: Vec<(u16, InodeId)>,
    (properties, attributes): (&Properties, &ExtendedAttributes),
) -> Result<PutResult> {
    if parts.is_empty() {
        // An upload needs at least one part, so an empty object gets an empty part.
        let empty_part =
            store_part(store, name, 1, PutPayload::default()).await.map_err(|error| store_error(location, error))?;
        parts.push((1, empty_part));
    }
    let completion = Completion {
        etag: etag(name, parts.len()),
        parts,
        properties: properties.encode(),
        attributes: attributes.clone(),
        condition: None,
        part_list: Vec::new(),
    };
    let object = store.objects.complete_upload(name, completion).await.map_err(|error| store_error(location, error))?;
    Ok(PutResult { e_tag: Some(object.etag), version: None })
}

#[async_trait]
impl MultipartUpload for AshlarUpload {
    fn put_part(&mut self, payload: PutPayload) -> UploadPart {
        self.started_parts = self.started_parts.saturating_add(1);
        let store = self.store.clone();
        let location = self.location.clone();
        let name = self.name.clone();
        let number = self.started_parts;
        let stored_parts = Arc::clone(&self.stored_parts);
        async move {
            let inode =
                store_part(&store, &name, number, payload).await.map_err(|error| store_error(&location, error))?;
            stored_parts.lock().push((number, inode));
            Ok(())
        }
        .boxed()
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let mut parts = self.stored_parts.lock().clone();
        parts.sort_unstable();
        if parts.len() != usize::from(self.started_parts) {
            return Err(generic(format!(
                "cannot complete the upload: {} of {} parts are missing; wait for all parts to be stored",
                usize::from(self.started_parts) - parts.len(),
                self.started_parts
            )));
        }
        complete(&self.store, &self.location, &self.name, parts, (&self.properties, &self.attributes)).await
    }

    async fn abort(&mut self) -> Result<()> {
        self.store.objects.abort_upload(&self.name).await.map_err(|error| store_error(&self.location, error))
    }
}

#[async_trait]
impl MultipartStore for AshlarStore {
    async fn create_multipart(&self, path: &Path) -> Result<MultipartId> {
        let upload = self.objects.create_upload(&self.bucket, path.as_ref().as_bytes(), Vec::new()).await;
        Ok(upload.map_err(|error| store_error(path, error))?.id.to_string())
    }

    async fn put_part(&self, path: &Path, id: &MultipartId, part: usize, data: PutPayload) -> Result<PartId> {
        let name = self.upload_name(path, id)?;
        let number = part_number(part)?;
        let inode = store_part(self, &name, number, data).await.map_err(|error| store_error(path, error))?;
        Ok(PartId { content_id: inode.get().to_string() })
    }

    async fn complete_multipart(&self, path: &Path, id: &MultipartId, parts: Vec<PartId>) -> Result<PutResult> {
        let name = self.upload_name(path, id)?;
        let inode = |(index, part): (usize, PartId)| {
            let inode =
                part.content_id.parse().map_err(|_| generic("invalid part id; use the id that put_part returned"))?;
            Ok((part_number(index)?, InodeId::new(inode)))
        };
        let parts = parts.into_iter().enumerate().map(inode).collect::<Result<Vec<_>>>()?;
        complete(self, path, &name, parts, (&Properties::default(), &ExtendedAttributes::new())).await
    }

    async fn abort_multipart(&self, path: &Path, id: &MultipartId) -> Result<()> {
        self.objects.abort_upload(&self.upload_name(path, id)?).await.map_err(|error| store_error(path, error))
    }
}

impl AshlarStore {
    fn upload_name(&self, path: &Path, id: &MultipartId) -> Result<UploadName> {
        let id = id.parse().map_err(generic)?;
        Ok(UploadName { bucket: self.bucket.clone(), key: path.as_ref().as_bytes().to_vec(), id })
    }
}

/// Converts a zero-based part index to a part number, which starts at 1.
fn part_number(index: usize) -> Result<u16> {
    u16::try_from(index + 1).map_err(|_| generic("an object has at most 10,000 parts"))
}
