//! Converts multipart uploads to and from their wire form.

use namespace::command::{
    AbortUpload, Command, CompleteUpload, Completion, CreateUpload, NewPart, PartContent, PartName, PutPart,
};
use namespace::query::{PartSummary, UploadItem, UploadPage, UploadPartPage, UploadSummary};
use proto::{WireError, v1};
use types::limits::MAX_PART_LIST;
use types::{ByteSize, InodeId, Timestamp};

use super::fields::condition;
use super::fields::{key, label, part_number, upload_name};
use super::keys::{metadata_too_large, object_attributes};
use super::{MAX_XATTR, RequestRefusal, block_done, inode, invalid_field, layout, ownership};
use crate::settings::NamenodeSettings;
use crate::wire::catalog::NameCatalog;
use crate::wire::keys::source;

type ReplyResult = v1::reply::Result;

/// The maximum number of parts of one object.
const MAX_PARTS: usize = types::limits::MAX_PARTS as usize;

pub(super) fn create(wire: v1::CreateUpload) -> Result<Command, RequestRefusal> {
    if wire.properties.len() > MAX_XATTR {
        return Err(metadata_too_large());
    }
    Ok(Command::CreateUpload(CreateUpload {
        bucket: label(wire.bucket, "CreateUpload.bucket")?,
        key: key(wire.key, "CreateUpload.key")?,
        properties: wire.properties,
        class: None,
    }))
}

pub(super) fn put_part(wire: v1::PutPart, settings: &NamenodeSettings) -> Result<Command, RequestRefusal> {
    use v1::put_part::Content;
    if wire.properties.len() > MAX_XATTR {
        return Err(metadata_too_large());
    }
    let content = match wire.content.ok_or(invalid_field("PutPart.content", "is missing"))? {
        Content::Written(complete) => PartContent::Written {
            inode: inode(complete.inode, "PutPart.written")?,
            last: complete.last.map(|wire| block_done(wire, "PutPart.written")).transpose()?,
            min_replicas: settings.files.min_replicas,
        },
        Content::Shared(v1::put_part::Range { source: from, offset, length, replication }) => {
            let requested = v1::Layout { replication, ..Default::default() };
            let replication = layout(Some(requested), settings)?.replication;
            PartContent::Shared { source: source(from)?, offset, length, replication, spread: None }
        }
    };
    let part = NewPart { content, etag: label(wire.etag, "PutPart.etag")?, properties: wire.properties };
    Ok(Command::PutPart(PutPart { upload: upload_name(wire.upload)?, number: part_number(wire.number)?, part }))
}

pub(super) fn complete(wire: v1::CompleteUpload, settings: &NamenodeSettings) -> Result<Command, RequestRefusal> {
    if wire.parts.len() > MAX_PARTS {
        return Err(invalid_field("CompleteUpload.parts", "has more than 10000 items").into());
    }
    if wire.part_list.len() > MAX_PART_LIST {
        return Err(metadata_too_large());
    }
    let part = |part: v1::PartName| {
        Ok(PartName { number: part_number(part.number)?, inode: inode(part.inode, "PartName.inode")? })
    };
    let completion = Completion {
        upload: upload_name(wire.upload)?,
        parts: wire.parts.into_iter().map(part).collect::<Result<_, WireError>>()?,
        ownership: ownership(wire.ownership)?,
        layout: layout(wire.layout, settings)?,
        etag: label(wire.etag, "CompleteUpload.etag")?,
        attributes: object_attributes(&wire.properties, wire.attributes)?,
        properties: wire.properties,
        condition: wire.condition.map(condition).transpose()?,
        part_list: wire.part_list,
        lock: wire.lock.map(TryInto::try_into).transpose()?,
        class: None,
        origin: wire.origin.map(super::keys::object_origin),
    };
    Ok(Command::CompleteUpload(CompleteUpload { completion }))
}

pub(super) fn abort(wire: v1::AbortUpload) -> Result<Command, WireError> {
    Ok(Command::AbortUpload(AbortUpload { upload: upload_name(wire.upload)? }))
}

pub(super) fn upload_created(id: InodeId, initiated: Timestamp) -> ReplyResult {
    ReplyResult::Upload(v1::Upload { id: id.get(), initiated: initiated.nanos(), ..Default::default() })
}

pub(super) fn part_stored(inode: InodeId, length: ByteSize, modified: Timestamp) -> ReplyResult {
    let inode = inode.get();
    let length = length.get();
    let modified = modified.nanos();
    ReplyResult::Part(v1::Part { inode, length, modified, ..Default::default() })
}

fn upload(upload: UploadSummary, catalog: &NameCatalog) -> v1::Upload {
    let UploadSummary { key, id, initiated, uid, gid, properties, class, encryption_key } = upload;
    let encryption_key = catalog.key(encryption_key);
    let storage_class = catalog.class(class);
    v1::Upload { id: id.get(), initiated: initiated.nanos(), key, uid, gid, properties, storage_class, encryption_key }
}

pub(crate) fn uploads(page: UploadPage, catalog: &NameCatalog) -> ReplyResult {
    use v1::upload_item::Kind;
    let item = |item| {
        let kind = match item {
            UploadItem::Upload(summary) => Kind::Upload(upload(summary, catalog)),
            UploadItem::Prefix(prefix) => Kind::Prefix(prefix),
        };
        v1::UploadItem { kind: Some(kind) }
    };
    let items = page.items.into_iter().map(item).collect();
    ReplyResult::FoundUploads(v1::FoundUploads { items, more: page.more, ..Default::default() })
}

pub(crate) fn parts(page: UploadPartPage, catalog: &NameCatalog) -> ReplyResult {
    let part = |part: PartSummary| {
        let PartSummary { number, inode, length, modified, etag, properties } = part;
        let inode = inode.get();
        let length = length.get();
        let modified = modified.nanos();
        v1::Part { number: number.into(), inode, length, modified, etag, properties }
    };
    ReplyResult::FoundUploads(v1::FoundUploads {
        items: Vec::new(),
        upload: Some(upload(page.upload, catalog)),
        parts: page.parts.into_iter().map(part).collect(),
        more: page.more,
    })
}

#[cfg(test)]
mod tests {
    use types::Code;

    use super::*;

    #[test]
    fn invalid_upload_operations_are_refused() {
        let settings = NamenodeSettings::default();
        let name = || Some(v1::UploadName { bucket: "b".to_owned(), key: b"k".to_vec(), id: 9 });
        let oversized_upload = v1::CreateUpload { properties: vec![0; MAX_XATTR + 1], ..Default::default() };
        assert_eq!(
            create(oversized_upload).expect_err("oversized properties must be refused").class.code(),
            Code::TooLarge
        );
        assert!(abort(v1::AbortUpload { upload: None }).is_err());
        let zero_id = v1::UploadName { id: 0, ..name().expect("an upload name") };
        assert!(abort(v1::AbortUpload { upload: Some(zero_id) }).is_err());
        assert!(abort(v1::AbortUpload { upload: name() }).is_ok());
        let written_part = |number| v1::PutPart {
            upload: name(),
            number,
            content: Some(v1::put_part::Content::Written(v1::Complete { inode: 5, ..Default::default() })),
            ..Default::default()
        };
        assert!(put_part(written_part(1), &settings).is_ok());
        assert!(put_part(written_part(70_000), &settings).is_err());
        assert!(put_part(v1::PutPart { content: None, ..written_part(1) }, &settings).is_err());
        let shared = v1::put_part::Content::Shared(v1::put_part::Range::default());
        assert!(put_part(v1::PutPart { content: Some(shared), ..written_part(1) }, &settings).is_err());
        let completion = |parts, part_list| v1::CompleteUpload {
            upload: name(),
            parts: vec![v1::PartName { number: 1, inode: 1 }; parts],
            ownership: Some(v1::Ownership::default()),
            part_list: vec![0; part_list],
            ..Default::default()
        };
        assert!(complete(completion(MAX_PARTS, 0), &settings).is_ok());
        assert!(complete(completion(MAX_PARTS + 1, 0), &settings).is_err());
        assert_eq!(
            complete(completion(1, MAX_PART_LIST + 1), &settings)
                .expect_err("an oversized part list must be refused")
                .class
                .code(),
            Code::TooLarge
        );
    }
}
