//! Lists the keys of a bucket.

use proto::v1;
use proto::v1::op::Kind as Op;

use super::{MAX_KEYS, Objects, key};
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::Attributes;
use crate::model::error::{Error, Fault};
use crate::model::storage_class::class_name;
use crate::model::{error, wire};

/// The parameters of [`Objects::list`]. Empty byte strings are ignored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ListKeys {
    /// The prefix that listed keys must start with.
    pub prefix: Vec<u8>,
    /// The delimiter: keys that contain it after `prefix` are grouped into one common prefix.
    pub delimiter: Vec<u8>,
    /// The cursor: keys and prefixes up to and including this value are skipped.
    pub after: Vec<u8>,
    /// The maximum number of items, capped at [`MAX_KEYS`].
    pub max: u32,
}

/// One page of a key listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyPage {
    /// The objects and common prefixes, in byte order.
    pub items: Vec<KeyItem>,
    /// Whether more items follow this page.
    pub more: bool,
}

/// One item of a key listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyItem {
    /// An object.
    Object {
        /// The full key.
        key: Vec<u8>,
        /// The attributes of the object's inode.
        attributes: Box<Attributes>,
        /// The etag of the object.
        etag: String,
    },
    /// A common prefix that stands for a group of keys.
    Prefix(Vec<u8>),
}

impl KeyItem {
    /// Returns the key of an object, or the common prefix.
    pub fn name(&self) -> &[u8] {
        match self {
            Self::Object { key, .. } | Self::Prefix(key) => key,
        }
    }
}

/// One page of the result of [`Objects::list_with_classes`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct ClassifiedKeyPage {
    /// The objects and common prefixes, in byte order, each with its storage class if it names one.
    pub items: Vec<(KeyItem, Option<String>)>,
    /// Set if more items follow this page.
    pub more: bool,
}

impl Objects {
    /// Returns one page of keys, in byte order of the full keys. Only the last page is shorter than the limit.
    ///
    /// # Errors
    ///
    /// - `Code::NoSuchBucket` if the bucket does not exist.
    /// - `Code::Denied` if the user may not list the bucket.
    pub async fn list(&self, bucket: &str, list: ListKeys) -> Result<KeyPage, Error> {
        let ClassifiedKeyPage { items, more } = self.list_with_classes(bucket, list).await?;
        Ok(KeyPage { items: items.into_iter().map(|(item, _)| item).collect(), more })
    }

    /// Returns one page of keys like [`Self::list`], with the storage class of each object.
    pub async fn list_with_classes(&self, bucket: &str, list: ListKeys) -> Result<ClassifiedKeyPage, Error> {
        let mut items = Vec::new();
        let ListKeys { prefix, delimiter, after, max } = list;
        let path_prefix = key::to_path(&prefix);
        let mut after = key::to_path(&after);
        let max = max.min(MAX_KEYS);
        loop {
            let remaining = max - u32::try_from(items.len()).unwrap_or(max);
            let op = v1::ListKeys {
                bucket: bucket.to_owned(),
                prefix: path_prefix.clone(),
                delimiter: delimiter.clone(),
                after,
                max: remaining,
            };
            let page = match self.0.0.metadata.call(Op::ListKeys(op), Scope::Read).await {
                Ok((v1::reply::Result::KeyPage(page), _)) => Ok(page),
                Ok((other, _)) => Err(Metadata::unexpected(&other)),
                Err(fault) => Err(fault),
            };
            let page = page.map_err(|fault| Error::new("list", bucket, fault))?;
            let decoded: Result<Vec<_>, Fault> = page.items.into_iter().map(item).collect();
            let decoded = decoded.map_err(|fault| Error::new("list", bucket, fault))?;
            // The path of `a//b` begins with `a/.`, and the key does not.
            items.extend(decoded.into_iter().filter(|(item, _)| item.name().starts_with(&prefix)));
            match page.resume {
                Some(resume) if (items.len() as u64) < u64::from(max) => after = resume,
                resume => return Ok(ClassifiedKeyPage { items, more: resume.is_some() }),
            }
        }
    }
}

fn item(wire: v1::KeyItem) -> Result<(KeyItem, Option<String>), Fault> {
    match wire.kind.ok_or_else(|| error::protocol_fault("a listed key is empty"))? {
        v1::key_item::Kind::Prefix(prefix) => Ok((KeyItem::Prefix(key::from_path(&prefix)), None)),
        v1::key_item::Kind::Key(v1::Key { key, attributes, etag }) => {
            let attributes = attributes.ok_or_else(|| error::protocol_fault("a listed key has no attributes"))?;
            let class = class_name(&attributes.storage_class);
            let attributes = Box::new(wire::attributes(attributes)?);
            Ok((KeyItem::Object { key: key::from_path(&key), attributes, etag }, class))
        }
    }
}
