//! Converts objects, buckets and access keys to and from their wire form.

use namespace::access_key::AccessKeyRow;
use namespace::bucket::BucketSetting;
use namespace::command::{
    Attribute, Command, CreateBucket, DeleteBucket, KeyRename, ObjectOrigin, Publication, Publish, PublishedContent,
    PutAccessKey, RemoveAccessKey, RenameKey, SetBucketSetting, SoftDeleteKey, SourceObjectRef,
};
use namespace::identity::{PublicKey, UidRange, UserKeyPair};
use namespace::key_listing::{KeyItem, KeyPage};
use namespace::query::{BucketSummary, OpenedObject, OpenedVersion, ResolvedAccessKey};
use namespace::row::Attributes;
use namespace::version::ObjectVersion;
use proto::{WireError, v1};
use types::limits::MAX_SEALED_SECRET;
use types::{Code, SnapshotId, Timestamp, lifecycle};

use super::fields::{condition, key, label};
use super::{
    MAX_SHORT_LIST, MAX_XATTR, RequestRefusal, block_done, inline_content, inode, invalid_field, layout, ownership,
    place, principal, xattr_name,
};
use super::{fit_page, s3_rights, trash, versions};
use crate::datanodes::DatanodeRegistry;
use crate::settings::NamenodeSettings;
use crate::wire::attributes::{attributes, opened_parts};
use crate::wire::catalog::NameCatalog;

type ReplyResult = v1::reply::Result;

/// The maximum total size of the attributes of an object, in bytes.
const MAX_ATTRIBUTES: usize = 64 << 10;
/// The same limit for an object with a customer key, whose attributes hold a salt for each part.
const MAX_CUSTOMER_KEY_ATTRIBUTES: usize = 1 << 20;

pub(super) fn publish(wire: v1::Publish, settings: &NamenodeSettings) -> Result<Command, RequestRefusal> {
    use v1::publish::Content as Wire;
    let content = match wire.content.ok_or(invalid_field("Publish.content", "is missing"))? {
        Wire::Inline(put) => PublishedContent::Inline {
            ownership: ownership(put.ownership)?,
            layout: layout(put.layout, settings)?,
            content: inline_content(put.content, settings)?,
        },
        Wire::Written(complete) => PublishedContent::Written {
            inode: inode(complete.inode, "Publish.written")?,
            last: complete.last.map(|wire| block_done(wire, "Publish.written")).transpose()?,
            min_replicas: settings.files.min_replicas,
        },
        Wire::Copied(copy) => PublishedContent::Copied {
            ownership: ownership(copy.ownership)?,
            layout: layout(copy.layout, settings)?,
            source: source(copy.source)?,
            class: None,
        },
        Wire::Directory(wire) => PublishedContent::Directory { ownership: ownership(Some(wire))? },
    };
    let attributes = object_attributes(&wire.properties, wire.attributes)?;
    let publication = Publication {
        bucket: label(wire.bucket, "Publish.bucket")?,
        key: key(wire.key, "Publish.key")?,
        content,
        etag: wire.etag.map(|etag| label(etag, "Publish.etag")).transpose()?,
        properties: wire.properties,
        attributes,
        condition: wire.condition.map(condition).transpose()?,
        lock: wire.lock.map(TryInto::try_into).transpose()?,
        origin: wire.origin.map(object_origin),
    };
    Ok(Command::Publish(Publish { publication }))
}

/// Decodes the attributes of an object. Fails if they or its properties are too large.
pub(super) fn object_attributes(
    properties: &[u8],
    attributes: Vec<v1::Attribute>,
) -> Result<Vec<Attribute>, RequestRefusal> {
    let size: usize = attributes.iter().map(|attribute| attribute.name.len() + attribute.value.len()).sum();
    let has_customer_key = attributes.iter().any(|attribute| attribute.name == namespace::CUSTOMER_KEY_MARK);
    let max_size = if has_customer_key { MAX_CUSTOMER_KEY_ATTRIBUTES } else { MAX_ATTRIBUTES };
    if properties.len() > MAX_XATTR || attributes.len() > MAX_SHORT_LIST || size > max_size {
        return Err(metadata_too_large());
    }
    let attribute = |wire: v1::Attribute| Ok(Attribute { name: xattr_name(wire.name)?, value: wire.value });
    Ok(attributes.into_iter().map(attribute).collect::<Result<_, WireError>>()?)
}

pub(super) fn metadata_too_large() -> RequestRefusal {
    let message = "the object metadata is larger than 64 KiB".to_owned();
    RequestRefusal { class: Code::TooLarge.into(), message }
}

pub(super) fn delete_key(wire: v1::DeleteKey, settings: &NamenodeSettings) -> Result<Command, WireError> {
    Ok(Command::SoftDeleteKey(SoftDeleteKey {
        bucket: label(wire.bucket, "DeleteKey.bucket")?,
        key: key(wire.key, "DeleteKey.key")?,
        condition: wire.condition.map(condition).transpose()?,
        keep_nanos: trash::nanos(settings.removal.delete_grace),
        origin: wire.origin.map(object_origin),
    }))
}

pub(super) const fn object_origin(v1::ObjectOrigin { modified, is_null }: v1::ObjectOrigin) -> ObjectOrigin {
    ObjectOrigin { modified: Timestamp::from_nanos(modified), is_null }
}

pub(super) fn rename_key(wire: v1::RenameKey) -> Result<Command, WireError> {
    let rename = KeyRename {
        bucket: label(wire.bucket, "RenameKey.bucket")?,
        from: key(wire.from, "RenameKey.from")?,
        to: key(wire.to, "RenameKey.to")?,
        from_condition: wire.from_condition.map(condition).transpose()?,
        to_condition: wire.to_condition.map(condition).transpose()?,
    };
    Ok(Command::RenameKey(RenameKey { rename }))
}

pub(super) fn create_bucket(wire: v1::CreateBucket) -> Result<Command, WireError> {
    Ok(Command::CreateBucket(CreateBucket {
        bucket: label(wire.bucket, "CreateBucket.bucket")?,
        place: place(wire.place, "CreateBucket.place")?,
        ownership: ownership(wire.ownership)?,
    }))
}

pub(super) fn delete_bucket(wire: v1::DeleteBucket) -> Result<Command, WireError> {
    Ok(Command::DeleteBucket(DeleteBucket { bucket: label(wire.bucket, "DeleteBucket.bucket")? }))
}

pub(super) fn set_bucket_setting(wire: v1::SetBucketSetting) -> Result<Command, RequestRefusal> {
    use v1::BucketSettingKind as Kind;
    let setting = match wire.kind() {
        Kind::Unspecified => return Err(invalid_field("SetBucketSetting.kind", "is missing or unknown").into()),
        Kind::Policy => BucketSetting::Policy,
        Kind::PublicAccessBlock => BucketSetting::PublicAccessBlock,
        Kind::Cors => BucketSetting::Cors,
    };
    if wire.value.as_ref().is_some_and(|value| value.len() > MAX_XATTR) {
        let message = "the bucket setting is larger than 64 KiB".to_owned();
        return Err(RequestRefusal { class: Code::TooLarge.into(), message });
    }
    Ok(Command::SetBucketSetting(SetBucketSetting {
        bucket: label(wire.bucket, "SetBucketSetting.bucket")?,
        setting,
        value: wire.value,
    }))
}

pub(super) fn put_access_key(wire: v1::PutAccessKey) -> Result<Command, WireError> {
    let replaces = wire.replace.then_some(true);
    let wire = wire.key.ok_or(invalid_field("PutAccessKey.key", "is missing"))?;
    if wire.sealed.len() > MAX_SEALED_SECRET {
        return Err(invalid_field("AccessKey.sealed", "is too long"));
    }
    let user = Some(label(wire.user, "AccessKey.user")?).filter(|user| !user.is_empty());
    // For a key that follows a user, the state machine fills in the principal.
    let wire_principal = wire.principal.or_else(|| user.as_ref().map(|_| v1::Principal::default()));
    let principal = principal(wire_principal.ok_or(invalid_field("AccessKey.principal", "is missing"))?)?;
    let key_pair = key_pair(&wire.public_key, wire.acts_for)?;
    let expires = (wire.expires != 0).then(|| Timestamp::from_nanos(wire.expires));
    let policy = Some(s3_rights::document(wire.policy)?).filter(|policy| !policy.is_empty());
    let suspended = wire.suspended.then_some(true);
    let plain = AccessKeyRow::new(principal, wire.sealed, Timestamp::EPOCH);
    let row = AccessKeyRow { user, key_pair, expires, policy, suspended, ..plain };
    Ok(Command::PutAccessKey(PutAccessKey { id: label(wire.id, "AccessKey.id")?, row, replaces }))
}

fn key_pair(public: &[u8], acts_for: Vec<v1::UidRange>) -> Result<Option<UserKeyPair>, WireError> {
    if public.is_empty() && acts_for.is_empty() {
        return Ok(None);
    }
    let public = public.try_into().map_err(|_| invalid_field("AccessKey.public_key", "does not have 32 bytes"))?;
    if acts_for.len() > MAX_SHORT_LIST {
        return Err(invalid_field("AccessKey.acts_for", "is too long"));
    }
    let acts_for = acts_for.into_iter().map(|v1::UidRange { first, last }| UidRange { first, last }).collect();
    Ok(Some(UserKeyPair { public: PublicKey::from_bytes(public), acts_for }))
}

pub(super) fn remove_access_key(wire: v1::RemoveAccessKey) -> Result<Command, WireError> {
    Ok(Command::RemoveAccessKey(RemoveAccessKey { id: label(wire.id, "RemoveAccessKey.id")? }))
}

pub(super) fn object(
    row: &Attributes,
    etag: String,
    version: Option<ObjectVersion>,
    catalog: &NameCatalog,
) -> ReplyResult {
    let attributes = Some(attributes(row, catalog));
    let version = version.map(versions::version);
    ReplyResult::Object(Box::new(v1::Object { attributes, etag, version, as_given: true, ..Default::default() }))
}

pub(crate) fn opened_object(
    opened_version: OpenedVersion,
    reader: &v1::Reader,
    datanodes: &DatanodeRegistry,
) -> ReplyResult {
    let version = opened_version.version.map(versions::version);
    let Some(OpenedObject { opened, etag, has_original_content: as_given, properties, tags, part_list }) =
        opened_version.object
    else {
        return ReplyResult::Object(Box::new(v1::Object { version, ..Default::default() }));
    };
    let mut opened = opened_parts(opened, reader, datanodes);
    ReplyResult::Object(Box::new(v1::Object {
        attributes: opened.attributes.take(),
        etag,
        as_given,
        properties,
        opened: Some(opened),
        tags,
        part_list,
        version,
    }))
}

pub(crate) fn key_page(page: KeyPage, catalog: &NameCatalog) -> ReplyResult {
    use v1::key_item::Kind;
    let item = |item| {
        let kind = match item {
            KeyItem::Object { key, attributes: row, etag, .. } => {
                Kind::Key(v1::Key { key, attributes: Some(attributes(&row, catalog)), etag })
            }
            KeyItem::Prefix(prefix) => Kind::Prefix(prefix),
        };
        v1::KeyItem { kind: Some(kind) }
    };
    let (items, is_truncated) = fit_page(page.items.into_iter().map(item));
    let resume = match items.last().and_then(|last| last.kind.as_ref()) {
        Some(Kind::Key(v1::Key { key, .. }) | Kind::Prefix(key)) if is_truncated => Some(key.clone()),
        _ => page.resume,
    };
    ReplyResult::KeyPage(v1::KeyPage { items, resume })
}

pub(crate) fn buckets(summaries: Vec<BucketSummary>, catalog: &NameCatalog) -> ReplyResult {
    let bucket = |bucket: BucketSummary| v1::Bucket {
        name: bucket.name,
        created: bucket.created.nanos(),
        attributes: Some(attributes(&bucket.attributes, catalog)),
        settings: bucket.settings.into_iter().map(bucket_setting).collect(),
        versioning: bucket.versioning.map(Into::into),
        lifecycle: if bucket.lifecycle.is_empty() { Vec::new() } else { lifecycle::encode(&bucket.lifecycle) },
    };
    ReplyResult::Buckets(v1::Buckets { buckets: summaries.into_iter().map(bucket).collect() })
}

fn bucket_setting((setting, value): (BucketSetting, Vec<u8>)) -> v1::BucketSetting {
    let kind = match setting {
        BucketSetting::Policy => v1::BucketSettingKind::Policy,
        BucketSetting::PublicAccessBlock => v1::BucketSettingKind::PublicAccessBlock,
        BucketSetting::Cors => v1::BucketSettingKind::Cors,
    };
    v1::BucketSetting { kind: kind.into(), value }
}

pub(crate) fn access_key((id, resolved): (String, ResolvedAccessKey), now: Timestamp) -> v1::AccessKey {
    let ResolvedAccessKey { row, disabled } = resolved;
    // Gateways of older versions know no expiry.
    let disabled = disabled || row.is_expired(now);
    let namespace::command::Principal { uid, gid, groups, .. } = row.principal;
    let public_key = row.key_pair.as_ref().map_or_else(Vec::new, |pair| pair.public.as_bytes().to_vec());
    let ranges = row.key_pair.into_iter().flat_map(|pair| pair.acts_for);
    v1::AccessKey {
        id,
        principal: Some(v1::Principal { uid, gid, groups, ..Default::default() }),
        sealed: row.sealed,
        created: row.created.nanos(),
        user: row.user.unwrap_or_default(),
        disabled,
        public_key,
        acts_for: ranges.map(|UidRange { first, last }| v1::UidRange { first, last }).collect(),
        expires: row.expires.map_or(0, Timestamp::nanos),
        policy: row.policy.unwrap_or_default(),
        suspended: row.suspended == Some(true),
        rights: None,
    }
}

/// Converts a page of keys. Clients continue until a page is empty.
pub(crate) fn access_keys(keys: Vec<v1::AccessKey>) -> ReplyResult {
    let (keys, _) = fit_page(keys);
    ReplyResult::AccessKeys(v1::AccessKeys { keys })
}

pub(crate) fn source(wire: Option<v1::Source>) -> Result<SourceObjectRef, WireError> {
    let wire = wire.ok_or(invalid_field("Source", "is missing"))?;
    Ok(SourceObjectRef {
        bucket: label(wire.bucket, "Source.bucket")?,
        key: key(wire.key, "Source.key")?,
        inode: inode(wire.inode, "Source.inode")?,
        etag: label(wire.etag, "Source.etag")?,
        snapshot: wire.snapshot.map(SnapshotId::new),
    })
}

#[cfg(test)]
mod tests {
    use types::MAX_PATH;

    use super::*;

    #[test]
    fn invalid_key_operations_are_refused() {
        let settings = NamenodeSettings::default();
        let wire = |content| v1::Publish { bucket: "b".to_owned(), key: b"k".to_vec(), content, ..Default::default() };
        assert!(publish(wire(None), &settings).is_err());
        let owner = || Some(v1::publish::Content::Directory(v1::Ownership::default()));
        assert!(publish(wire(owner()), &settings).is_ok());
        let oversized_properties = v1::Publish { properties: vec![0; MAX_XATTR + 1], ..wire(owner()) };
        assert_eq!(
            publish(oversized_properties, &settings).expect_err("an oversized value must be refused").class.code(),
            Code::TooLarge
        );
        let too_many_attributes =
            v1::Publish { attributes: vec![v1::Attribute::default(); MAX_SHORT_LIST + 1], ..wire(owner()) };
        assert_eq!(
            publish(too_many_attributes, &settings).expect_err("too many attributes must be refused").class.code(),
            Code::TooLarge
        );
        let matches = v1::condition::Kind::Matches(v1::Etags { etags: vec![String::new(); MAX_SHORT_LIST + 1] });
        assert!(condition(v1::Condition { kind: Some(matches) }).is_err());
        assert!(condition(v1::Condition { kind: None }).is_err());
        let too_long = v1::DeleteKey { key: vec![b'k'; 2 * MAX_PATH + 1], ..Default::default() };
        assert!(delete_key(too_long, &NamenodeSettings::default()).is_err());
        let long_target = v1::RenameKey { to: vec![b'k'; 2 * MAX_PATH + 1], ..Default::default() };
        let empty_condition = v1::Condition { kind: None };
        let valid_rename = v1::RenameKey::default();
        assert!(rename_key(long_target).is_err() && rename_key(valid_rename.clone()).is_ok());
        assert!(rename_key(v1::RenameKey { to_condition: Some(empty_condition), ..valid_rename }).is_err());
        assert!(put_access_key(v1::PutAccessKey { key: Some(v1::AccessKey::default()), replace: false }).is_err());
        let range = v1::UidRange { first: 0, last: 9 };
        for (length, ranges, is_valid) in
            [(0, 0, true), (32, 0, true), (32, 9, true), (31, 0, false), (0, 1, false), (32, MAX_SHORT_LIST + 1, false)]
        {
            let result = key_pair(&vec![7; length], vec![range; ranges]);
            assert_eq!(result.is_ok(), is_valid, "{length} bytes, {ranges} ranges");
            assert_eq!(result.is_ok_and(|pair| pair.is_some()), is_valid && length > 0);
        }
        let set = |kind, length| v1::SetBucketSetting { bucket: "b".to_owned(), kind, value: Some(vec![0; length]) };
        assert!(set_bucket_setting(set(1, MAX_XATTR)).is_ok());
        assert_eq!(
            set_bucket_setting(set(0, 1)).expect_err("an invalid kind must be refused").class.code(),
            Code::InvalidArgument
        );
        assert_eq!(
            set_bucket_setting(set(99, 1)).expect_err("an invalid kind must be refused").class.code(),
            Code::InvalidArgument
        );
        assert_eq!(
            set_bucket_setting(set(1, MAX_XATTR + 1)).expect_err("an oversized value must be refused").class.code(),
            Code::TooLarge
        );
    }
}
