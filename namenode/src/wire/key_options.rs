//! Decodes the fields of operations that select an encryption key.

use namespace::command::UploadName;
use namespace::directory_policy::{DirectoryKeyMode, IntendedPath};
use namespace::request_encryption::{FileTarget, KeyOptions};
use proto::v1::op::Kind;
use proto::{WireError, v1};
use types::InodeId;

use super::fields::{invalid_field, key, label, place};
use super::inherited::requested_layout;

/// Returns the name of the key that an operation chooses, if it chooses one.
pub(crate) fn chosen_key(kind: &Kind) -> Option<&str> {
    let name = match kind {
        Kind::AllocateBlocks(v1::AllocateBlocks { encryption_key, .. })
        | Kind::CreateUpload(v1::CreateUpload { encryption_key, .. }) => encryption_key,
        other => &requested_layout(other)?.encryption_key,
    };
    Some(name.as_str()).filter(|name| !name.is_empty())
}

pub(crate) fn key_options(kind: &Kind, is_supported: bool) -> Result<KeyOptions, WireError> {
    let target = match kind {
        Kind::Create(create) => create.meant_for.clone().map(file_target).transpose()?,
        _ => None,
    };
    let is_chosen = requested_layout(kind).and_then(|layout| layout.is_key_chosen);
    Ok(KeyOptions { is_supported, name: chosen_key(kind).map(str::to_owned), is_chosen, target })
}

pub(crate) fn file_target(wire: v1::IntendedPath) -> Result<FileTarget, WireError> {
    use v1::intended_path::Kind;
    let object = match wire.kind.ok_or(invalid_field("IntendedPath.kind", "is missing"))? {
        Kind::Place(wire) => {
            return Ok(FileTarget::Path(IntendedPath::Place(place(Some(wire), "IntendedPath.place")?)));
        }
        Kind::Object(object) => object,
    };
    let bucket = label(object.bucket, "ObjectName.bucket")?;
    let key = key(object.key, "ObjectName.key")?;
    Ok(match object.upload {
        0 => FileTarget::Path(IntendedPath::Key { bucket, key }),
        id => FileTarget::Part(UploadName { bucket, key, id: InodeId::new(id) }),
    })
}

pub(super) fn directory_key_mode(number: i32) -> Result<Option<DirectoryKeyMode>, WireError> {
    match v1::DirectoryKeyMode::try_from(number) {
        Ok(v1::DirectoryKeyMode::Unspecified) => Ok(None),
        Ok(v1::DirectoryKeyMode::Default) => Ok(Some(DirectoryKeyMode::Default)),
        Ok(v1::DirectoryKeyMode::Pinned) => Ok(Some(DirectoryKeyMode::Pinned)),
        Ok(v1::DirectoryKeyMode::Required) => Ok(Some(DirectoryKeyMode::Required)),
        Err(_) => Err(invalid_field("SetDirectoryPolicy.key_mode", "is unknown")),
    }
}
