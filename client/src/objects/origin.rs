//! Stores copies of versions and delete markers with the times that they have in another store.

use proto::v1;
use proto::v1::op::Kind as Op;
use types::Timestamp;

use super::{ObjectVersion, Objects, display_name, key};
use crate::model::error::Error;

/// What a version or a delete marker was in the store that it is copied from, created by [`Objects::origin`].
///
/// Copies get new ids, so the versions of a key must be stored oldest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ObjectOrigin {
    pub(super) wire: v1::ObjectOrigin,
}

impl Objects {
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
