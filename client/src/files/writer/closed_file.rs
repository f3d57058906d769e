//! The forms in which a written file is published, and the results.

use proto::v1;
use types::{InodeId, Timestamp};

use crate::model::attributes::Attributes;
use crate::model::error::{self, Fault};
use crate::model::named_key::key_name;
use crate::model::wire;

/// The form in which a closed file is published. Objects and parts have no name until then.
#[derive(Debug)]
pub(super) enum CloseMode {
    /// A file. Unless `may_replace` is set, its destination must be free, whatever it was created with.
    File {
        may_replace: bool,
    },
    Object(Box<v1::Publish>),
    Part(Box<v1::PutPart>),
}

/// The result of closing a file.
#[derive(Debug)]
pub(crate) enum ClosedFile {
    File(Attributes),
    Object { attributes: Attributes, etag: String, version: Option<v1::ObjectVersion>, encryption_key: Option<String> },
    Part(StoredPart),
}

/// The result of storing a part of a multipart upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredPart {
    /// The inode of the part, which identifies it when the upload is completed.
    pub inode: InodeId,
    /// The length in bytes.
    pub length: u64,
    /// The time at which the part was stored.
    pub modified: Timestamp,
}

impl StoredPart {
    pub(crate) fn from_wire(wire: &v1::Part) -> Self {
        let inode = InodeId::new(wire.inode);
        let modified = Timestamp::from_nanos(wire.modified);
        Self { inode, length: wire.length, modified }
    }
}

impl ClosedFile {
    pub(crate) fn object(object: v1::Object) -> Result<Self, Fault> {
        let attributes = object.attributes.ok_or_else(|| error::protocol_fault("a stored object has no attributes"))?;
        let encryption_key = key_name(&attributes.encryption_key);
        Ok(Self::Object {
            attributes: wire::attributes(attributes)?,
            etag: object.etag,
            version: object.version,
            encryption_key,
        })
    }

    pub(super) fn into_file(self) -> Result<Attributes, Fault> {
        match self {
            Self::File(attributes) | Self::Object { attributes, .. } => Ok(attributes),
            Self::Part(_) => Err(error::protocol_fault("the reply to closing a file describes a part")),
        }
    }

    pub(super) fn into_part(self) -> Result<StoredPart, Fault> {
        match self {
            Self::Part(part) => Ok(part),
            Self::File(_) | Self::Object { .. } => {
                Err(error::protocol_fault("the reply to storing a part describes a file"))
            }
        }
    }
}
