use minicbor::{Decode, Encode};
use types::{ByteSize, ClusterLevel, InodeId};

use crate::commands::operation::{Operation, level_3_if};
use crate::model::limits::{MAX_PARTS, MAX_XATTR_VALUE};
use crate::model::{
    AuditSubject, AuditedOperation, BlockDone, BlockRequirements, Data, Error, NewPart, Outcome, PartContent, PartRow,
    Reply, Rows, Source, UploadName, View, key,
};
use crate::rules::source::{self, SourceObject};
use crate::rules::transaction::Transaction;
use crate::rules::writer::OpenFile;
use crate::rules::{tree, upload, xattr};

/// Adds a part to an upload, in place of one with the same number.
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

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        let Self { upload: ref name, number, ref part } = *self;
        let (bucket, key, _) = upload::find(&txn.rows, txn.caller, name)?;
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
        let held = match &part.content {
            PartContent::Written { inode, last, min_replicas } => written(txn, *inode, last.as_ref(), *min_replicas)?,
            PartContent::Shared { source, offset, length, replication, spread } => {
                let wanted = BlockRequirements { replicas: *replication, spread: *spread };
                shared(txn, source, (*offset, *length), wanted)?
            }
        };
        let part_key = key::part(name.id, number);
        if let Some(former) = txn.rows.row::<PartRow>(&part_key)? {
            upload::free(txn, &former);
        }
        let Held { inode, length, extents, wanted } = held;
        let BlockRequirements { replicas: replication, spread } = wanted;
        let modified = txn.now;
        let etag = part.etag.clone();
        let properties = part.properties.clone();
        txn.put(part_key, &PartRow { inode, length, extents, replication, modified, etag, properties, spread });
        upload::check_quota(txn, bucket.inode)?;
        Ok(Reply::Part { inode, length, modified })
    }
}

/// What a part holds.
struct Held {
    inode: InodeId,
    length: ByteSize,
    extents: u64,
    wanted: BlockRequirements,
}

/// The content of a file without a name, which is no file any more.
fn written<V: View>(
    txn: &mut Transaction<'_, V>,
    inode: InodeId,
    last: Option<&BlockDone>,
    min_replicas: u8,
) -> Outcome<Held> {
    let mut open = OpenFile::of_session(txn, inode)?;
    open.finish_content(txn, last, min_replicas)?;
    if open.has_name() {
        return Err(Error::AlreadyNamed { inode }.into());
    }
    txn.remove(key::shared(inode));
    txn.remove_lease(inode, open.lease.session);
    xattr::drop_all(txn, &open.row);
    let file = open.row.need_file()?;
    match &file.data {
        Data::Blocks { extents, .. } => {
            Ok(Held { inode, length: file.length, extents: *extents, wanted: file.wanted() })
        }
        Data::Inline { content, .. } => {
            let length = ByteSize::new(content.len() as u64);
            Err(Error::InlineInTheWay { inode, length }.into())
        }
    }
}

/// A range of an object, whose blocks are shared.
fn shared<V: View>(
    txn: &mut Transaction<'_, V>,
    source: &Source,
    (offset, length): (u64, u64),
    wanted: BlockRequirements,
) -> Outcome<Held> {
    tree::check_replication(wanted.replicas)?;
    let SourceObject { row, extents, .. } = source::of_object(txn, source, (offset, offset.saturating_add(length)))?;
    let file = row.need_file()?;
    if let Data::Inline { content, .. } = &file.data {
        let length = ByteSize::new(content.len() as u64);
        return Err(Error::InlineInTheWay { inode: row.inode, length }.into());
    }
    if offset.checked_add(length).is_none_or(|end| end > file.length.get()) {
        return Err(Error::SourceChanged { place: row.inode.to_string() }.into());
    }
    let inode = txn.next_inode();
    let extents = upload::share(txn, extents, offset, inode, wanted)?;
    Ok(Held { inode, length: ByteSize::new(length), extents, wanted })
}
