use encryption::KeyId;
use minicbor::{Decode, Encode};
use types::{ByteSize, ClusterLevel, InodeId};

use crate::commands::operation::{Operation, level_3_if};
use crate::model::limits::{MAX_PARTS, MAX_XATTR_VALUE};
use crate::model::{
    AuditSubject, AuditedOperation, BlockDone, BlockRequirements, Error, FileData, NewPart, Outcome, PartContent,
    PartRow, Reply, Rows, SourceObjectRef, UploadName, key,
};
use crate::rules::source::{self, SourceObject};
use crate::rules::transaction::Transaction;
use crate::rules::writer::FileUnderLease;
use crate::rules::{key_access, tree, upload, xattr};

/// Adds a part to an upload, replacing any part with the same number.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct PutPart {
    #[n(0)]
    pub upload: UploadName,
    #[n(1)]
    pub number: u16,
    #[n(2)]
    pub part: NewPart,
}

impl Operation for PutPart {
    fn since_fields(&self) -> ClusterLevel {
        level_3_if(matches!(&self.part.content, PartContent::Shared { source, .. } if source.snapshot.is_some()))
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("PutPart").on(AuditSubject::key(&self.upload.bucket, &self.upload.key))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { upload: ref name, number, ref part } = *self;
        let (bucket, key, upload_row) = upload::find(&txn.rows, txn.caller, name)?;
        upload::check_put(&txn.rows, txn.caller, &bucket, &key)?;
        if !(1..=MAX_PARTS).contains(&number) {
            return Err(Error::BadPartNumber { number, limit: MAX_PARTS }.into());
        }
        if part.properties.len() > MAX_XATTR_VALUE {
            let place = key.show();
            let name = "properties".to_owned();
            let limit = MAX_XATTR_VALUE as u64;
            return Err(Error::XattrTooLarge { place, name, limit }.into());
        }
        let part_extents = match &part.content {
            PartContent::Written { inode, last, min_replicas } => {
                from_written_file(txn, *inode, last.as_ref(), *min_replicas)?
            }
            PartContent::Shared { source, offset, length, replication, spread } => {
                let requirements = BlockRequirements { replicas: *replication, spread: *spread };
                from_shared_range(txn, source, (*offset, *length), requirements)?
            }
        };
        let part_key = key::part(name.id, number);
        if let Some(old_part) = txn.rows.row::<PartRow>(&part_key)? {
            upload::free(txn, &old_part);
        }
        let PartExtents { inode, length, extents, requirements, encryption_key } = part_extents;
        key_access::check_same(&txn.rows, upload_row.cipher.map(|cipher| cipher.key), encryption_key, || key.show())?;
        txn.cipher.check(encryption_key)?;
        let cipher = txn.cipher.get();
        let BlockRequirements { replicas: replication, spread } = requirements;
        let modified = txn.now;
        let etag = part.etag.clone();
        let properties = part.properties.clone();
        txn.put(part_key, &PartRow { inode, length, extents, replication, modified, etag, properties, spread, cipher });
        upload::check_quota(txn, bucket.inode)?;
        Ok(Reply::Part { inode, length, modified })
    }
}

/// The extents that make up a new part.
struct PartExtents {
    inode: InodeId,
    length: ByteSize,
    extents: u64,
    requirements: BlockRequirements,
    encryption_key: Option<KeyId>,
}

/// Closes an unnamed file and turns its extents into a part. The file ceases to exist.
fn from_written_file(
    txn: &mut Transaction<'_>,
    inode: InodeId,
    last_block: Option<&BlockDone>,
    min_replicas: u8,
) -> Outcome<PartExtents> {
    let mut leased_file = FileUnderLease::of_session(txn, inode)?;
    leased_file.finish_content(txn, last_block, min_replicas)?;
    if leased_file.has_name() {
        return Err(Error::AlreadyNamed { inode }.into());
    }
    txn.remove(key::shared(inode));
    txn.remove_lease(inode, leased_file.lease.session);
    xattr::drop_all(txn, &leased_file.row);
    let file = leased_file.row.require_file()?;
    match &file.data {
        FileData::Blocks { extents, .. } => Ok(PartExtents {
            inode,
            length: file.length,
            extents: *extents,
            requirements: file.requirements(),
            encryption_key: file.key,
        }),
        FileData::Inline { content, .. } => {
            let length = ByteSize::new(content.len() as u64);
            Err(Error::InlineInTheWay { inode, length }.into())
        }
    }
}

/// Creates a part that shares the blocks of a range of an object.
fn from_shared_range(
    txn: &mut Transaction<'_>,
    source: &SourceObjectRef,
    (offset, length): (u64, u64),
    requirements: BlockRequirements,
) -> Outcome<PartExtents> {
    tree::check_replication(requirements.replicas)?;
    let SourceObject { row, extents, .. } = source::of_object(txn, source, (offset, offset.saturating_add(length)))?;
    let file = row.require_file()?;
    if let FileData::Inline { content, .. } = &file.data {
        let length = ByteSize::new(content.len() as u64);
        return Err(Error::InlineInTheWay { inode: row.inode, length }.into());
    }
    if offset.checked_add(length).is_none_or(|end| end > file.length.get()) {
        return Err(Error::SourceChanged { place: row.inode.to_string() }.into());
    }
    let inode = txn.next_inode();
    let extents = upload::share(txn, extents, offset, inode, requirements)?;
    Ok(PartExtents { inode, length: ByteSize::new(length), extents, requirements, encryption_key: file.key })
}
