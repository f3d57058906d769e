//! Lists the versions and delete markers of a bucket.

use std::io::Write;

use client::objects::{KeyItem, ListKeys};
use s3s::S3Result;
use s3s::dto::{
    CommonPrefix, DeleteMarkerEntry, ETag, ListObjectVersionsInput, ListObjectVersionsOutput, ObjectVersion,
};
use s3s::xml::{SerResult, Serialize, SerializeContent as _, Serializer};
use types::{ByteSize, Timestamp, VersionId};

use super::list::{self, KeyEncoding};
use super::storage_class::ClassNames;
use super::versioning;
use crate::auth::access::S3Caller;
use crate::protocol::dto::{owner, timestamp};
use crate::protocol::failure::{self, invalid};
use crate::protocol::version;

/// The response document. `s3s` would separate versions from delete markers, but some clients rely on their order.
pub(crate) struct VersionListing {
    summary: ListObjectVersionsOutput,
    entries: Vec<ListedItem>,
    encoding: KeyEncoding,
    classes: ClassNames,
}

struct ListedItem {
    key: Vec<u8>,
    /// The version, or `None` for a common prefix.
    version: Option<VersionListItem>,
}

struct VersionListItem {
    id: VersionId,
    is_latest: bool,
    modified: Timestamp,
    uid: u32,
    /// The length and the etag, or `None` for a delete marker.
    content: Option<(ByteSize, String)>,
    storage_class: Option<String>,
}

pub(crate) async fn list(caller: &S3Caller, input: ListObjectVersionsInput) -> S3Result<VersionListing> {
    let ListObjectVersionsInput { bucket, prefix, delimiter, key_marker, version_id_marker, encoding_type, .. } = input;
    let encoding = KeyEncoding::parse(encoding_type.as_ref())?;
    let max = list::page_size(input.max_keys)?;
    let [prefix, delimiter, after] = [prefix, delimiter, key_marker].map(|text| text.unwrap_or_default().into_bytes());
    let after_version = version::parse(version_id_marker.as_deref())?;
    if after_version.is_some() && after.is_empty() {
        return Err(invalid("A version-id marker cannot be specified without a key marker."));
    }
    let mut summary = ListObjectVersionsOutput {
        name: Some(bucket.clone()),
        prefix: Some(encoding.key(&prefix)),
        delimiter: (!delimiter.is_empty()).then(|| encoding.key(&delimiter)),
        key_marker: Some(encoding.key(&after)),
        version_id_marker: Some(version_id_marker.unwrap_or_default()),
        max_keys: i32::try_from(max).ok(),
        encoding_type,
        ..Default::default()
    };
    let query = ListKeys { prefix, delimiter, after, max };
    let (entries, more) = if max == 0 {
        caller.objects.bucket(&bucket).await.map(|_| (Vec::new(), false))
    } else if versioning::is_configured(caller, &bucket).await? {
        versions(caller, &bucket, query, after_version).await
    } else {
        objects(caller, &bucket, query).await
    }
    .map_err(failure::to_s3)?;
    let last = entries.last().filter(|_| more);
    summary.is_truncated = Some(last.is_some());
    summary.next_key_marker = last.map(|last| encoding.key(&last.key));
    summary.next_version_id_marker = last.and_then(|last| last.version.as_ref()).map(|last| version::format(last.id));
    Ok(VersionListing { summary, entries, encoding, classes: ClassNames::load(caller).await? })
}

async fn versions(
    caller: &S3Caller,
    bucket: &str,
    query: ListKeys,
    after: Option<VersionId>,
) -> Result<(Vec<ListedItem>, bool), client::Error> {
    let page = caller.objects.list_versions(bucket, query, after).await?;
    let items = page.items.into_iter().map(|item| ListedItem {
        key: item.key,
        version: item.version.map(|version| VersionListItem {
            id: version.id,
            is_latest: version.is_latest,
            modified: version.modified,
            uid: version.uid,
            content: (!version.is_delete_marker).then_some((item.length, item.etag)),
            storage_class: item.storage_class,
        }),
    });
    Ok((items.collect(), page.more))
}

/// Lists objects as null versions, which also works with namenodes that predate versioning.
async fn objects(caller: &S3Caller, bucket: &str, query: ListKeys) -> Result<(Vec<ListedItem>, bool), client::Error> {
    let page = caller.objects.list_with_classes(bucket, query).await?;
    let items = page.items.into_iter().map(|(item, storage_class)| match item {
        KeyItem::Prefix(key) => ListedItem { key, version: None },
        KeyItem::Object { key, attributes, etag } => {
            let modified = attributes.mtime;
            let uid = attributes.uid;
            let content = Some((attributes.length, etag));
            ListedItem {
                key,
                version: Some(VersionListItem {
                    id: VersionId::NULL,
                    is_latest: true,
                    modified,
                    uid,
                    content,
                    storage_class,
                }),
            }
        }
    });
    Ok((items.collect(), page.more))
}

impl Serialize for VersionListing {
    fn serialize<W: Write>(&self, out: &mut Serializer<W>) -> SerResult {
        out.element_with_ns("ListVersionsResult", "http://s3.amazonaws.com/doc/2006-03-01/", |out| {
            self.summary.serialize_content(out)?;
            for ListedItem { key, version } in &self.entries {
                version.iter().try_for_each(|version| version.write(self.encoding.key(key), &self.classes, out))?;
            }
            let mut prefixes = self.entries.iter().filter(|entry| entry.version.is_none());
            prefixes.try_for_each(|entry| {
                out.content("CommonPrefixes", &CommonPrefix { prefix: Some(self.encoding.key(&entry.key)) })
            })
        })
    }
}

impl VersionListItem {
    fn write<W: Write>(&self, key: String, classes: &ClassNames, out: &mut Serializer<W>) -> SerResult {
        let key = Some(key);
        let version_id = Some(version::format(self.id));
        let is_latest = Some(self.is_latest);
        let last_modified = Some(timestamp(self.modified));
        let owner = Some(owner(self.uid));
        let Some((length, etag)) = &self.content else {
            return out
                .content("DeleteMarker", &DeleteMarkerEntry { is_latest, key, last_modified, owner, version_id });
        };
        let version = ObjectVersion {
            key,
            version_id,
            is_latest,
            last_modified,
            owner,
            e_tag: Some(ETag::Strong(etag.clone())),
            size: i64::try_from(length.get()).ok(),
            storage_class: Some(classes.or_default(self.storage_class.clone())),
            ..Default::default()
        };
        out.content("Version", &version)
    }
}
