//! The keys of object versions. The table in the parent module lists them.

use types::{InodeId, VersionId};

use super::{KeyRange, KeyReader, tagged};
use crate::model::view::ViewError;

/// Returns the name of a noncurrent version in the directory of its bucket. It begins with a zero, so no path or listing reaches it.
pub(crate) fn noncurrent_name(version: VersionId) -> Vec<u8> {
    [&[0][..], version.to_string().as_bytes()].concat()
}

pub(crate) fn is_noncurrent_name(name: &[u8]) -> bool {
    name.first() == Some(&0)
}

pub(crate) fn is_noncurrent_entry(key: &[u8]) -> bool {
    key.first() == Some(&b'n') && super::name_of(key).is_ok_and(is_noncurrent_name)
}

/// The id is inverted, so that the newest version comes first.
pub(crate) fn version(bucket: InodeId, key: &[u8], version: VersionId) -> Vec<u8> {
    [null_version(bucket, key), (!version.get()).to_be_bytes().to_vec()].concat()
}

pub(crate) fn null_version(bucket: InodeId, key: &[u8]) -> Vec<u8> {
    tagged(b'y', &[&bucket.get().to_be_bytes(), key, &[0]])
}

/// Returns the range of the noncurrent versions and delete markers of one key.
pub(crate) fn versions(bucket: InodeId, key: &[u8]) -> KeyRange {
    KeyRange::with_prefix(null_version(bucket, key)).after(null_version(bucket, key))
}

/// Returns the range of all version rows of the keys that begin with `prefix`.
pub(crate) fn versions_with(bucket: InodeId, prefix: &[u8]) -> KeyRange {
    KeyRange::with_prefix(tagged(b'y', &[&bucket.get().to_be_bytes(), prefix]))
}

pub(crate) fn all_versions() -> KeyRange {
    KeyRange::with_prefix(vec![b'y'])
}

/// Returns the object key of a version row, and its id unless the row names the null version.
pub(crate) fn version_of(key: &[u8]) -> Result<(&[u8], Option<VersionId>), ViewError> {
    let mut reader = KeyReader::new(key);
    reader.u64()?;
    let end = reader.rest.iter().position(|byte| *byte == 0).ok_or_else(|| reader.damaged())?;
    let object = &reader.rest[..end];
    let rest = &reader.rest[end + 1..];
    if rest.is_empty() {
        return Ok((object, None));
    }
    let id = rest.try_into().map_err(|_| reader.damaged())?;
    Ok((object, Some(VersionId::new(!u64::from_be_bytes(id)))))
}

pub(crate) fn lifecycle(bucket: &str) -> Vec<u8> {
    tagged(b'%', &[bucket.as_bytes()])
}

pub(crate) fn lifecycles() -> KeyRange {
    KeyRange::with_prefix(vec![b'%'])
}
