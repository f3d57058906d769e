//! Encodes the results of commands and queries as replies.

use encryption::{KeyPurpose, SecretSource as _};
use namespace::command::{NewBlock, Reply};
use namespace::directory_policy::EffectivePolicy;
use namespace::query::{DirectoryListingPage, ExtentMap, OpenedFile};
use namespace::{EncryptionError, StorageClassError, row};
use proto::v1;
use types::token::Right;
use types::{BlockId, ByteSize, Code, GenStamp, InodeId, StorageId};

use crate::datanodes::DatanodeRegistry;
use crate::wire::attributes::{attributes, opened_parts, sign, spread_of};
use crate::wire::catalog::NameCatalog;

type ReplyResult = v1::reply::Result;

/// Returns a successful reply without data.
pub(crate) const fn empty_reply() -> ReplyResult {
    ReplyResult::Done(v1::Done {})
}

/// Encodes the result of a command.
pub(crate) fn reply(outcome: Result<Reply, namespace::Error>, datanodes: &DatanodeRegistry) -> ReplyResult {
    let catalog = &NameCatalog::new(datanodes);
    match outcome {
        Ok(Reply::Done) => empty_reply(),
        Ok(Reply::Session { session }) => ReplyResult::Session(v1::Session { session: session.get() }),
        Ok(Reply::Attributes { attributes: row }) => ReplyResult::Attributes(attributes(&row, catalog)),
        Ok(Reply::Created { attributes: row, block }) => {
            let attributes = Some(attributes(&row, catalog));
            let block = block.map(|block| new_block(&block, datanodes)).transpose();
            block.map_or_else(key_refusal, |block| ReplyResult::Created(v1::Created { attributes, block }))
        }
        Ok(Reply::Block { block }) => new_block(&block, datanodes).map_or_else(key_refusal, ReplyResult::Block),
        Ok(Reply::Generation { generation }) => {
            // Only the request names the block, so `with_write_token` adds the token.
            ReplyResult::Generation(v1::Generation { generation: generation.get(), ..Default::default() })
        }
        Ok(Reply::Blocks { blocks }) => {
            allocated_blocks(&blocks, datanodes).map_or_else(key_refusal, ReplyResult::Blocks)
        }
        Ok(Reply::Written { attributes: row, offset, next }) => {
            ReplyResult::Written(v1::Written { attributes: Some(attributes(&row, catalog)), offset, next })
        }
        Ok(Reply::Lease { recovering }) => ReplyResult::Lease(v1::Lease { recovering }),
        Ok(Reply::Trashed { item, due }) => ReplyResult::Trashed(v1::Trashed { item: item.get(), due: due.nanos() }),
        Ok(Reply::RecordedValue { value }) => ReplyResult::RecordedValue(v1::RecordedValue { value }),
        Ok(Reply::Emptied { more }) => ReplyResult::Emptied(v1::Emptied { more }),
        // The reply to closing a session. The leader finishes any work beyond the first step.
        Ok(Reply::Step { .. }) => empty_reply(),
        // Imports are not sent on a stream.
        Ok(Reply::Conflicts { .. }) => empty_reply(),
        // Only commands of the leader and of operators have these replies.
        Ok(Reply::Node { .. } | Reply::Job { .. } | Reply::Expired { .. }) => {
            ReplyResult::Error(proto::error(Code::Incompatible, "the reply is not meant for a client"))
        }
        Ok(Reply::Object { attributes: row, etag, version }) => super::keys::object(&row, etag, version, catalog),
        // Encoded as an object, because older clients accept any known reply type for a deletion.
        Ok(Reply::Version { version }) => {
            let version = Some(super::versions::version(version));
            ReplyResult::Object(Box::new(v1::Object { version, ..Default::default() }))
        }
        Ok(Reply::Snapshot { snapshot }) => ReplyResult::Snapshot(super::snapshots::snapshot(snapshot)),
        Ok(Reply::Upload { id, initiated }) => super::uploads::upload_created(id, initiated),
        Ok(Reply::Part { inode, length, modified }) => super::uploads::part_stored(inode, length, modified),
        Ok(Reply::DelegatedLocks { locks, .. }) => {
            ReplyResult::DelegatedLocks(v1::DelegatedLocks { locks: locks.into_iter().map(Into::into).collect() })
        }
        Ok(Reply::Granted { grant }) => super::delegations::grant(*grant, catalog),
        Ok(Reply::Committed { applied, refusal: error, recalled, reservation }) => {
            ReplyResult::Committed(v1::Committed {
                applied,
                refusal: error.as_ref().map(refusal),
                recalled: recalled.into_iter().map(InodeId::get).collect(),
                reservation: Some(super::delegations::reservation(&reservation)),
            })
        }
        Err(error) => ReplyResult::Error(refusal(&error)),
    }
}

/// Completes the reply to `NextGeneration` with a write token for the new generation. Other replies pass unchanged.
pub(crate) fn with_write_token(
    reply: ReplyResult,
    block: BlockId,
    survivors: &[StorageId],
    datanodes: &DatanodeRegistry,
) -> ReplyResult {
    match reply {
        ReplyResult::Generation(v1::Generation { generation, .. }) => {
            let survivors = datanodes.locate_storages(survivors);
            let token = sign(datanodes, (block, GenStamp::new(generation)), Right::Write, &survivors);
            // The tokens that came with the block may be about to expire.
            let survivors = datanodes.for_writer(&survivors);
            ReplyResult::Generation(v1::Generation { generation, token, survivors })
        }
        other => other,
    }
}

/// Encodes an error, with the details that the client needs to continue, such as a symlink's target.
pub(crate) fn refusal(error: &namespace::Error) -> v1::Error {
    let symlink = if let namespace::Error::SymlinkOnTheWay { place, names, target } = error {
        let base = place.base.get();
        let path = place.path.clone();
        Some(Box::new(v1::Symlink { base, path, names: *names, target: target.clone() }))
    } else {
        None
    };
    let known_classes = match error {
        namespace::Error::Class(StorageClassError::Unknown { known, .. }) => known.clone(),
        _ => Vec::new(),
    };
    v1::Error { symlink, known_classes, ..error.rejection().into() }
}

fn key_refusal(error: EncryptionError) -> ReplyResult {
    ReplyResult::Error(refusal(&error.into()))
}

/// Encodes a new block. Its key comes from the cipher in the result, so a retry gets the key of the first attempt.
fn new_block(block: &NewBlock, datanodes: &DatanodeRegistry) -> Result<v1::NewBlock, EncryptionError> {
    let key = block.cipher.map(|cipher| {
        let unavailable = || EncryptionError::Unavailable { name: NameCatalog::new(datanodes).key(Some(cipher.key)) };
        datanodes.keyring.data_key(KeyPurpose::Block, &cipher).ok_or_else(unavailable)
    });
    Ok(v1::NewBlock {
        block: Some(block.block.into()),
        generation: block.generation.get(),
        targets: datanodes.for_writer(&block.targets),
        token: sign(datanodes, (block.block, block.generation), Right::Write, &block.targets),
        read_token: None,
        key: key.transpose()?.map(Into::into),
    })
}

/// Encodes preallocated blocks. A single block on a single datanode also gets a read token, because a test write reads
/// it back without a file.
fn allocated_blocks(blocks: &[NewBlock], datanodes: &DatanodeRegistry) -> Result<v1::NewBlocks, EncryptionError> {
    let wire = |block: &NewBlock| {
        let is_test = blocks.len() == 1 && block.targets.len() == 1;
        let read_token =
            is_test.then(|| sign(datanodes, (block.block, block.generation), Right::Read, &block.targets)).flatten();
        Ok(v1::NewBlock { read_token, ..new_block(block, datanodes)? })
    };
    Ok(v1::NewBlocks { blocks: blocks.iter().map(wire).collect::<Result<_, EncryptionError>>()? })
}

/// Encodes the reply to `Stat`.
pub(crate) fn stat_reply(row: &row::Attributes, catalog: &NameCatalog) -> ReplyResult {
    ReplyResult::Attributes(attributes(row, catalog))
}

pub(crate) fn effective_policy(policy: EffectivePolicy, catalog: &NameCatalog) -> ReplyResult {
    let (replication, replication_from) = policy.replication.unzip();
    let (rule, spread_from) = policy.spread.unzip();
    let (class, class_from) = policy.class.unzip();
    let (key, key_from) = policy.key.unzip();
    let (required_key, required_key_from) = policy.required_key.unzip();
    ReplyResult::InForce(v1::InForce {
        replication: replication.map(u32::from),
        replication_from: replication_from.unwrap_or_default(),
        spread: spread_of(rule).into(),
        spread_from: spread_from.unwrap_or_default(),
        storage_class: catalog.class(class),
        storage_class_from: class_from.unwrap_or_default(),
        encryption_key: catalog.key(key),
        encryption_key_from: key_from.unwrap_or_default(),
        required_key: catalog.key(required_key),
        required_key_from: required_key_from.unwrap_or_default(),
    })
}

pub(crate) const fn supergroup(gid: Option<u32>) -> ReplyResult {
    ReplyResult::Supergroup(v1::Supergroup { gid })
}

pub(crate) fn listing(listing: DirectoryListingPage, catalog: &NameCatalog) -> ReplyResult {
    let entry =
        |(name, row): (Vec<u8>, row::Attributes)| v1::Entry { name, attributes: Some(attributes(&row, catalog)) };
    let (entries, is_truncated) = super::fit_page(listing.entries.into_iter().map(entry));
    ReplyResult::Listing(v1::Listing { entries, more: listing.more || is_truncated })
}

pub(crate) fn opened(file: OpenedFile, reader: &v1::Reader, datanodes: &DatanodeRegistry) -> ReplyResult {
    ReplyResult::Opened(opened_parts(file, reader, datanodes))
}

pub(crate) fn extents(map: &ExtentMap, catalog: &NameCatalog) -> ReplyResult {
    let range = |(offset, length): &(u64, ByteSize)| v1::DataRange { offset: *offset, length: length.get() };
    ReplyResult::ExtentMap(v1::ExtentMap {
        attributes: Some(attributes(&map.attributes, catalog)),
        data: map.data.iter().map(range).collect(),
        count: map.count,
        more: map.more,
    })
}

pub(crate) const fn xattr(value: Vec<u8>) -> ReplyResult {
    ReplyResult::Xattr(v1::Xattr { value })
}

pub(crate) const fn xattr_names(names: Vec<Vec<u8>>) -> ReplyResult {
    ReplyResult::XattrNames(v1::XattrNames { names })
}
