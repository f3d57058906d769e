//! Writes an object with holes.

use bytes::Bytes;
use proto::v1::ObjectName;
use proto::v1::intended_path::Kind as IntendedPath;

use super::writer::{self, FILE_MODE};
use super::{ObjectLock, Objects, PutOptions, Stored, display_name, key};
use crate::files::unnamed::UnnamedFile;
use crate::model::error::Error;
use crate::model::options::CreateOptions;

/// A writer for a sparse object, created by [`Objects::sparse_writer`].
///
/// Ranges may be written in any order, and unwritten ranges are holes. The object appears atomically on
/// [`SparseObjectWriter::finish`]. If the writer is dropped before that, the data is discarded when the session ends.
#[derive(Debug)]
pub struct SparseObjectWriter {
    bucket: String,
    key: Vec<u8>,
    file: UnnamedFile,
}

impl Objects {
    /// Starts writing a sparse object, which stays invisible until it is finished.
    pub async fn sparse_writer(&self, bucket: &str, key: &[u8]) -> Result<SparseObjectWriter, Error> {
        let object = ObjectName { bucket: bucket.to_owned(), key: key::to_path(key), upload: 0 };
        let options = CreateOptions { mode: FILE_MODE, ..CreateOptions::default() };
        match UnnamedFile::create(&self.0, IntendedPath::Object(object), &options).await {
            Ok(file) => Ok(SparseObjectWriter { bucket: bucket.to_owned(), key: key.to_vec(), file }),
            Err(fault) => Err(Error::new("create", display_name(bucket, key), fault)),
        }
    }
}

impl SparseObjectWriter {
    /// Writes `data` at `offset`. Each call stores its own blocks, so large writes are more efficient.
    pub async fn write_at(&self, offset: u64, data: Bytes) -> Result<(), Error> {
        let written = self.file.write_at(offset, data).await;
        written.map_err(|fault| Error::new("write", display_name(&self.bucket, &self.key), fault))
    }

    /// Sets the length of the object and publishes it at its key.
    pub async fn finish(self, length: u64, options: PutOptions) -> Result<Stored, Error> {
        let Self { bucket, key, file } = self;
        let stored = match file.set_length(length).await {
            Ok(()) => file.publish_object(writer::publish(&bucket, &key, None, options)).await,
            Err(fault) => Err(fault),
        };
        let stored = stored.and_then(|reply| writer::object(reply, ObjectLock::default()));
        stored.map(|stored| stored.value).map_err(|fault| Error::new("put", display_name(&bucket, &key), fault))
    }

    /// Discards the object.
    pub async fn abort(self) {
        self.file.abandon().await;
    }
}
