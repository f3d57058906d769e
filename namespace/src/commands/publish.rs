use minicbor::{Decode, Encode};
use types::{ByteSize, ClusterLevel, InodeId};

use crate::commands::operation::{Operation, level_3_if};
use crate::model::feed::{COMPLETE_EVENTS, ObjectChange};
use crate::model::limits::MAX_INLINE;
use crate::model::{
    AuditSubject, AuditedOperation, BucketRow, EntryRef, Error, FileData, FileLayout, InlineContent, InodeBody,
    InodeRow, ObjectOrigin, ObjectVersion, Outcome, OwnerAndMode, Publication, PublishedContent, Reply, Rows,
    SourceObjectRef, StreamSection, key,
};
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::transaction::Transaction;
use crate::rules::tree::{self, NewFileSpec};
use crate::rules::versions::changes;
use crate::rules::writer::FileUnderLease;
use crate::rules::{classes, file_keys, key_access, source, upload};

/// Stores an object under a key, replacing an existing one. The condition, parents, content and metadata are applied
/// atomically.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Publish {
    #[n(0)]
    pub publication: Publication,
}

impl Operation for Publish {
    fn since_fields(&self) -> ClusterLevel {
        if self.publication.origin.is_some() {
            return ObjectOrigin::SINCE;
        }
        let has_new_fields = match &self.publication.content {
            PublishedContent::Inline { layout, .. } => layout.class.is_some(),
            PublishedContent::Copied { layout, source, class, .. } => {
                source.snapshot.is_some() || class.or(layout.class).is_some()
            }
            PublishedContent::Written { .. } | PublishedContent::Directory { .. } => false,
        };
        level_3_if(has_new_fields || self.publication.lock.is_some())
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Publish").on(AuditSubject::key(&self.publication.bucket, &self.publication.key))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Publication { bucket: name, key, content, etag, properties, attributes, condition, lock, origin } =
            &self.publication;
        let bucket = bucket::open(&txn.rows, txn.caller, name)?;
        let key = ObjectKey::parse(name, key)?;
        let current_object = bucket::lookup(&txn.rows, txn.caller, &bucket, &key)?;
        bucket::check(condition.as_ref(), current_object.as_ref().map(|(_, row)| row), &key)?;
        let mut class_change = None;
        let mut row = match content {
            PublishedContent::Inline { ownership, layout, content } => {
                let length = ByteSize::new(content.len() as u64);
                if length > MAX_INLINE {
                    return Err(Error::InlineTooLarge { length, limit: MAX_INLINE }.into());
                }
                let content = InlineContent::new(content.clone(), txn.cipher.stream(StreamSection::Content));
                let data = FileData::inline(content, None);
                let ownership = *ownership;
                let layout = *layout;
                let mtime = txn.now;
                tree::new_file(txn, NewFileSpec { ownership, layout, mtime, writing: false, length, data })?
            }
            PublishedContent::Written { inode, last, min_replicas } => {
                let mut leased_file = FileUnderLease::of_session(txn, *inode)?;
                leased_file.finish_content(txn, last.as_ref(), *min_replicas)?;
                take_unnamed_file(txn, leased_file)?
            }
            PublishedContent::Copied { ownership, layout, source, class } => {
                if let Some(class) = class {
                    class_change =
                        Some((classes::replaceable(txn, current_object.as_ref().map(|(_, row)| row))?, *class));
                }
                copy_object(txn, source, *ownership, FileLayout { class: class.or(layout.class), ..*layout }, &key)?
            }
            PublishedContent::Directory { .. } if lock.is_some() => {
                return Err(Error::IsDirectory { place: key.show() }.into());
            }
            PublishedContent::Directory { ownership } => {
                let (slot, mut row) = publish_directory(txn, &bucket, &key, *ownership)?;
                bucket::describe(txn, &mut row, None, properties, attributes, || key.show())?;
                txn.put_entry(slot.directory, &slot.name, &row);
                return object_reply(&row, None);
            }
        };
        if key.is_directory {
            return Err(Error::IsDirectory { place: key.show() }.into());
        }
        bucket::describe(txn, &mut row, etag.as_deref(), properties, attributes, || key.show())?;
        let version = changes::put(txn, &bucket, &key, &mut row, *lock, *origin)?;
        if let Some((replaced, class)) = class_change {
            classes::change_object(txn, row.inode, replaced, class)?;
        }
        file_keys::check_new_file(txn, &row, || key.show())?;
        object_reply(&row, version)
    }
}

fn object_reply(row: &InodeRow, version: Option<ObjectVersion>) -> Outcome<Reply> {
    let etag = bucket::etag(row)?;
    Ok(Reply::Object { attributes: row.attributes(None), etag, version })
}

/// Creates an unlinked file that shares the content of an object. The shared blocks keep their class.
fn copy_object(
    txn: &mut Transaction<'_>,
    source: &SourceObjectRef,
    ownership: OwnerAndMode,
    layout: FileLayout,
    key: &ObjectKey,
) -> Outcome<InodeRow> {
    let source_object = source::of_object(txn, source, (0, u64::MAX))?;
    let file = source_object.row.require_file()?;
    key_access::check_same(&txn.rows, txn.cipher.key(), file.key, || key.show())?;
    let data = match file.data.inline_content() {
        Some(content) => FileData::inline(content, None),
        None => FileData::Blocks { next_block: 0, extents: 0 },
    };
    let mtime = txn.now;
    let length = file.length;
    let mut row = tree::new_file(txn, NewFileSpec { ownership, layout, mtime, writing: false, length, data })?;
    let inode = row.inode;
    if let FileData::Blocks { extents, .. } = &mut row.require_file_mut()?.data {
        *extents = upload::share(txn, source_object.extents, 0, inode, layout.requirements())?;
    }
    upload::put_part_chunks(txn, &mut row, source_object.part_list);
    Ok(row)
}

/// Removes the lease and shared row of an unnamed file, and returns its inode for linking.
fn take_unnamed_file(txn: &mut Transaction<'_>, leased_file: FileUnderLease) -> Outcome<InodeRow> {
    let inode: InodeId = leased_file.inode();
    if leased_file.has_name() {
        return Err(Error::AlreadyNamed { inode }.into());
    }
    txn.remove(key::shared(inode));
    txn.remove_lease(inode, leased_file.lease.session);
    Ok(InodeRow { names: None, ..leased_file.row })
}

/// Creates the directory for a key that ends with a slash, or makes an existing one explicit.
fn publish_directory(
    txn: &mut Transaction<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
    ownership: OwnerAndMode,
) -> Outcome<(EntryRef, InodeRow)> {
    if !key.is_directory {
        return Err(Error::NotDirectory { place: key.show() }.into());
    }
    tree::check_mode(ownership.mode)?;
    let ownership = txn.caller.ownership(ownership);
    let slot = bucket::slot_of(txn, bucket, key, (ownership.uid, ownership.gid))?;
    match txn.rows.entry(slot.directory, &slot.name)? {
        Some(row) if row.body == InodeBody::Directory => {
            txn.caller.check_add(&txn.rows, row.inode, || key.show())?;
            // Putting a folder again is a creation, like putting any other object again.
            if txn.level() >= COMPLETE_EVENTS && txn.rows.directory(row.inode)?.is_some_and(|folder| !folder.implicit) {
                txn.record_object_change(|| ObjectChange::Folder(row.inode));
            }
            bucket::set_implicit(txn, row.inode, false)?;
            Ok((slot, row))
        }
        Some(_) => Err(Error::NotDirectory { place: key.show() }.into()),
        None => {
            tree::check_add(txn, &key.place(bucket), &slot)?;
            let row = tree::add_directory(txn, &slot, ownership)?;
            Ok((slot, row))
        }
    }
}
