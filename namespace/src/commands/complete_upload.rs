use minicbor::{Decode, Encode};
use types::storage_class::ClassId;
use types::{ByteSize, ClusterLevel, InodeId};

use crate::commands::operation::{Operation, level_3_if};
use crate::model::limits::{MAX_FILE, MAX_OBJECT_EXTENTS, MAX_PARTS};
use crate::model::{
    AuditSubject, AuditedOperation, BlockRequirements, BlockRow, Completion, Error, ExtentRow, FileData, FileLayout,
    InodeRow, ObjectOrigin, ObjectVersion, Outcome, PartName, PartRow, Reply, Rows, UploadRow, codec, key,
};
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::transaction::Transaction;
use crate::rules::tree::{self, NewFileSpec};
use crate::rules::versions::{KeyVersions, changes};
use crate::rules::{classes, extents, required_keys, upload};

/// Assembles uploaded parts into an object, and removes the unused parts. The condition, parents, content and metadata
/// are applied atomically. A repeated command gets the same reply as long as the object is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CompleteUpload {
    #[n(0)]
    pub completion: Completion,
}

impl Operation for CompleteUpload {
    fn since_fields(&self) -> ClusterLevel {
        let Completion { lock, class, layout, origin, .. } = &self.completion;
        if origin.is_some() {
            return ObjectOrigin::SINCE;
        }
        level_3_if(lock.is_some() || class.or(layout.class).is_some())
    }

    fn audit(&self) -> AuditedOperation {
        let upload = &self.completion.upload;
        AuditedOperation::change("CompleteUpload").on(AuditSubject::key(&upload.bucket, &upload.key))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let completion = &self.completion;
        let name = &completion.upload;
        let bucket = bucket::open(&txn.rows, txn.caller, &name.bucket)?;
        let key = ObjectKey::parse(&name.bucket, &name.key)?;
        let current_object = bucket::lookup(&txn.rows, txn.caller, &bucket, &key)?.map(|(_, row)| row);
        let upload_key = key::upload(bucket.inode, &name.key, name.id);
        let Some(upload_row) = txn.rows.row::<UploadRow>(&upload_key)? else {
            let version = match changes::versioning_of(txn, &bucket)? {
                Some(_) => KeyVersions::load(&txn.rows, txn.caller, &bucket, &key)?.latest(&txn.rows)?,
                None => None,
            };
            return repeated_completion_reply(completion, current_object, version.map(|latest| latest.version), &key);
        };
        bucket::check(completion.condition.as_ref(), current_object.as_ref(), &key)?;
        txn.cipher.check(upload_row.cipher.map(|cipher| cipher.key))?;
        let requested_class = completion.class.or(upload_row.class);
        let layout = FileLayout { class: requested_class.or(completion.layout.class), ..completion.layout };
        let (length, extents) = assemble_parts(txn, name.id, &completion.parts, layout.requirements())?;
        let mut class_change = None;
        match (requested_class, layout.class) {
            (Some(class), _) => class_change = Some((classes::replaceable(txn, current_object.as_ref())?, class)),
            (None, Some(class)) => inherit_class(txn, name.id, class)?,
            (None, None) => {}
        }
        upload::end(txn, upload_key, name.id)?;
        let spec = NewFileSpec {
            ownership: completion.ownership,
            layout,
            mtime: txn.now,
            writing: false,
            length: ByteSize::new(length),
            data: FileData::Blocks { next_block: 0, extents },
        };
        let mut row = tree::new_file(txn, spec)?;
        // The extents were assembled under the id of the upload.
        row.inode = name.id;
        let Completion { etag, properties, attributes, part_list, .. } = completion;
        bucket::describe(txn, &mut row, Some(etag), properties, attributes, || key.show())?;
        upload::put_part_list(txn, &mut row, part_list, &key)?;
        let version = changes::put(txn, &bucket, &key, &mut row, completion.lock, completion.origin)?;
        required_keys::check(&txn.rows, required_keys::of_file(&txn.rows, row.inode)?, row.encryption_key())?;
        if let Some((replaced, class)) = class_change {
            classes::change_object(txn, row.inode, replaced, class)?;
        }
        Ok(Reply::Object { attributes: row.attributes(None), etag: etag.clone(), version })
    }
}

/// Returns the reply for a repeated completion, if the object of this upload is still at the key (invariant 1 of module
/// `upload`).
fn repeated_completion_reply(
    completion: &Completion,
    current_object: Option<InodeRow>,
    version: Option<ObjectVersion>,
    key: &ObjectKey,
) -> Outcome<Reply> {
    match current_object {
        Some(row) if row.inode == completion.upload.id && bucket::etag(&row)? == completion.etag => {
            Ok(Reply::Object { attributes: row.attributes(None), etag: completion.etag.clone(), version })
        }
        Some(_) | None => Err(Error::NoSuchUpload { place: key.show() }.into()),
    }
}

/// Moves the extents of the parts to the object, in order. Returns its length and its number of extents.
fn assemble_parts(
    txn: &mut Transaction<'_>,
    object: InodeId,
    parts: &[PartName],
    requirements: BlockRequirements,
) -> Outcome<(u64, u64)> {
    let is_ascending = parts.windows(2).all(|pair| pair[0].number < pair[1].number);
    if parts.is_empty() || parts.len() > usize::from(MAX_PARTS) || !is_ascending {
        return Err(Error::BadParts { limit: MAX_PARTS }.into());
    }
    let mut length = 0_u64;
    let mut extents = 0_u64;
    for PartName { number, inode } in parts {
        let part_key = key::part(object, *number);
        let part: PartRow = txn
            .rows
            .row(&part_key)?
            .filter(|part: &PartRow| part.inode == *inode)
            .ok_or(Error::NoSuchPart { number: *number })?;
        let end = length.checked_add(part.length.get()).filter(|end| *end <= MAX_FILE.get());
        let end = end.ok_or(Error::FileTooLarge { inode: object, limit: MAX_FILE })?;
        extents += part.extents;
        if extents > MAX_OBJECT_EXTENTS as u64 {
            return Err(Error::TooManyExtents { inode: object, limit: MAX_OBJECT_EXTENTS as u32 }.into());
        }
        move_extents(txn, &part, object, length, requirements)?;
        txn.remove(part_key);
        length = end;
    }
    Ok((length, extents))
}

/// Gives the class of its directory to the blocks that an object does not share.
fn inherit_class(txn: &mut Transaction<'_>, object: InodeId, class: ClassId) -> Outcome<()> {
    for (block, bytes) in classes::bytes_by_block(&classes::extents_from(&txn.rows, object, 0, MAX_OBJECT_EXTENTS)?.0) {
        let row: BlockRow = txn.rows.require(&key::block(block))?;
        let is_shared = row.preserved.is_some() || row.live.get() > bytes;
        if row.class != Some(class) && !is_shared {
            txn.put_block(block, &BlockRow { class: Some(class), ..row });
        }
    }
    Ok(())
}

fn move_extents(
    txn: &mut Transaction<'_>,
    part: &PartRow,
    object: InodeId,
    start: u64,
    requirements: BlockRequirements,
) -> Outcome<()> {
    for (key, value) in txn.rows.page(&key::extents(part.inode), MAX_OBJECT_EXTENTS)? {
        let extent: ExtentRow = codec::decode(&key, &value)?;
        let offset = start + key::offset_of(&key)?;
        txn.remove(key);
        txn.put(key::extent(object, offset), &extent);
        if !part.requirements().covers(requirements) {
            let mut block: BlockRow = txn.rows.require(&key::block(extent.block))?;
            extents::raise_requirements(txn, extent.block, &mut block, requirements);
            txn.put_block(extent.block, &block);
        }
    }
    Ok(())
}
