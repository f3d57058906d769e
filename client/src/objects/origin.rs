//! Imports from another store: copies that keep their times, and the progress of each bucket.

use proto::v1;
use proto::v1::op::Kind as Op;
use types::{InodeId, Timestamp};

use super::{ObjectVersion, Objects, display_name, key};
use crate::model::error::Error;

/// The attribute of a bucket's directory that says `running`, or `finished` and the number of omissions.
const IMPORT_STATE: &[u8] = b"trusted.s3.import";

/// How far the import of a bucket has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImportState {
    /// Its copies are not verified, and lack their locks.
    Running,
    /// All of its copies have been compared with their originals.
    Finished {
        /// The number of objects and settings that were left out.
        omitted: u64,
    },
}

/// What a version or a delete marker was in the store that it is copied from, created by [`Objects::origin`].
///
/// Copies get new ids, so the versions of a key must be stored oldest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ObjectOrigin {
    pub(super) wire: v1::ObjectOrigin,
}

impl Objects {
    /// Returns the state of the import into the directory of a bucket, if there has been one. Requires the superuser.
    pub async fn import_state(&self, directory: InodeId) -> Result<Option<ImportState>, Error> {
        let parse = |value: Vec<u8>| match String::from_utf8_lossy(&value).strip_prefix("finished ") {
            Some(count) => ImportState::Finished { omitted: count.parse().unwrap_or(1) },
            None => ImportState::Running,
        };
        Ok(self.attribute(directory, IMPORT_STATE).await?.map(parse))
    }

    /// Records the state that [`Self::import_state`] returns.
    pub async fn set_import_state(&self, directory: InodeId, state: ImportState) -> Result<(), Error> {
        let value = match state {
            ImportState::Running => "running".to_owned(),
            ImportState::Finished { omitted } => format!("finished {omitted}"),
        };
        self.set_attribute(directory, IMPORT_STATE, Some(value.as_bytes())).await
    }

    /// Describes an original by its time, and by whether it is the null version of its key.
    ///
    /// # Errors
    ///
    /// - [`Code::NotSupported`](types::Code::NotSupported) below cluster level 5.
    pub async fn origin(&self, modified: Timestamp, is_null: bool) -> Result<ObjectOrigin, Error> {
        self.0.require_lifecycle().await.map_err(|fault| Error::new("import", "objects", fault))?;
        Ok(ObjectOrigin { wire: v1::ObjectOrigin { modified: modified.nanos(), is_null } })
    }

    /// Deletes an object like [`Self::delete_current`], and gives the delete marker an origin. Requires the owner of the bucket.
    pub async fn copy_delete_marker(
        &self,
        bucket: &str,
        key: &[u8],
        origin: ObjectOrigin,
    ) -> Result<Option<ObjectVersion>, Error> {
        let origin = Some(origin.wire);
        let op = v1::DeleteKey { bucket: bucket.to_owned(), key: key::to_path(key), condition: None, origin };
        self.remove(Op::DeleteKey(op)).await.map_err(|fault| Error::new("delete", display_name(bucket, key), fault))
    }
}
