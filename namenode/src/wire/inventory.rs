//! Decodes the inventory reports of datanodes: changes, digests and pages.

use namespace::inventory::InventorySlice;
use proto::{WireError, v1};
use types::inventory::{BUCKETS, Bucket, Digest, ReplicaChange, Stored};
use types::{BlockId, ByteSize, StorageId};

use super::{generation, invalid_field};

/// The maximum number of changes in one heartbeat, over all storages.
const MAX_DELTAS: usize = 20_000;
/// The maximum number of replicas in one page.
const MAX_PAGE: usize = 2000;

/// Consecutive changes to the replicas of one storage, starting at the sequence number `first`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReplicaChangeBatch {
    pub(crate) storage: StorageId,
    pub(crate) instance: u64,
    pub(crate) first: u64,
    /// The changes, with `None` for each one whose kind only a later version knows.
    pub(crate) deltas: Vec<Option<ReplicaChange>>,
}

pub(crate) fn deltas(wire: Vec<v1::StorageDeltas>, instance: u64) -> Result<Vec<ReplicaChangeBatch>, WireError> {
    if wire.len() > super::MAX_STORAGES || wire.iter().map(|storage| storage.deltas.len()).sum::<usize>() > MAX_DELTAS {
        return Err(invalid_field("HeartbeatRequest.deltas", "has too many items"));
    }
    let decode = |wire: v1::StorageDeltas| {
        // The following sequence numbers must not overflow.
        if wire.first > u64::MAX / 2 {
            return Err(invalid_field("StorageDeltas.first", "is out of range"));
        }
        Ok(ReplicaChangeBatch {
            storage: proto::storage_id(&wire.storage, "StorageDeltas.storage")?,
            instance,
            first: wire.first,
            deltas: wire.deltas.into_iter().map(delta).collect::<Result<_, _>>()?,
        })
    };
    wire.into_iter().map(decode).collect()
}

/// Decodes a change. Returns `None` for an unknown kind, so that the rest of the heartbeat is still processed.
fn delta(wire: v1::ReplicaDelta) -> Result<Option<ReplicaChange>, WireError> {
    use v1::replica_delta::Kind;
    let Ok(kind) = Kind::try_from(wire.kind) else { return Ok(None) };
    let block = || proto::block_id(wire.block, "ReplicaDelta.block");
    let generation = || generation(wire.generation, "ReplicaDelta.generation");
    Ok(Some(match kind {
        Kind::Unspecified => return Err(invalid_field("ReplicaDelta.kind", "is missing")),
        Kind::Stored => ReplicaChange::Stored(Stored {
            block: block()?,
            generation: generation()?,
            length: ByteSize::new(wire.length),
        }),
        Kind::Deleted => ReplicaChange::Deleted { block: block()?, generation: generation()? },
        Kind::Bad => ReplicaChange::Bad { block: block()?, generation: generation()? },
        Kind::Left => ReplicaChange::Left { block: block()?, generation: generation()? },
        Kind::BucketMismatch => ReplicaChange::BucketMismatch(bucket(wire.bucket, "ReplicaDelta.bucket")?),
    }))
}

fn bucket(number: u32, field: &'static str) -> Result<Bucket, WireError> {
    Bucket::new(number).ok_or(invalid_field(field, "is not a valid bucket"))
}

pub(crate) fn digests(wire: &v1::StorageDigests) -> Result<(StorageId, Vec<Digest>), WireError> {
    let storage = proto::storage_id(&wire.storage, "StorageDigests.storage")?;
    let (digests, rest) = wire.digests.as_chunks::<8>();
    if digests.len() != BUCKETS || !rest.is_empty() {
        return Err(invalid_field("StorageDigests.digests", "does not have one digest for each bucket"));
    }
    Ok((storage, digests.iter().map(|bytes| Digest::new(u64::from_le_bytes(*bytes))).collect()))
}

/// Decodes a page and its bucket. Fails unless its replicas are sorted and within its range.
pub(crate) fn page(wire: v1::BucketPage) -> Result<((StorageId, Bucket), InventorySlice), WireError> {
    let storage = proto::storage_id(&wire.storage, "BucketPage.storage")?;
    let bucket = bucket(wire.bucket, "BucketPage.bucket")?;
    if wire.replicas.len() > MAX_PAGE {
        return Err(invalid_field("BucketPage.replicas", "has too many items"));
    }
    let decode_bound =
        |block: Option<v1::BlockId>, field| block.map(|block| proto::block_id(Some(block), field)).transpose();
    let after = decode_bound(wire.after, "BucketPage.after")?;
    let until = decode_bound(wire.until, "BucketPage.until")?;
    let stored: Vec<Stored> = wire.replicas.into_iter().map(stored_replica).collect::<Result<_, _>>()?;
    let is_in_page = |block: BlockId| {
        Bucket::of(block) == bucket
            && after.is_none_or(|after| block > after)
            && until.is_none_or(|until| block <= until)
    };
    let in_order = stored.is_sorted_by(|previous, next| previous.block < next.block);
    if !in_order || !stored.iter().all(|stored| is_in_page(stored.block)) {
        return Err(invalid_field("BucketPage.replicas", "is out of order, or outside the page"));
    }
    if let (Some(after), Some(until)) = (after, until)
        && until <= after
    {
        return Err(invalid_field("BucketPage.until", "is not after the start of the page"));
    }
    Ok(((storage, bucket), InventorySlice { after, stored, until }))
}

fn stored_replica(wire: v1::StoredReplica) -> Result<Stored, WireError> {
    Ok(Stored {
        block: proto::block_id(wire.block, "StoredReplica.block")?,
        generation: generation(wire.generation, "StoredReplica.generation")?,
        length: ByteSize::new(wire.length),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(inode: u64) -> v1::StoredReplica {
        v1::StoredReplica { block: Some(v1::BlockId { inode, number: 0 }), generation: 1, length: 5 }
    }

    fn decode_page(
        replicas: &[u64],
        after: Option<u64>,
        until: Option<u64>,
        bucket: u32,
    ) -> Result<usize, &'static str> {
        let block = |inode: Option<u64>| inode.map(|inode| v1::BlockId { inode, number: 0 });
        let replicas = replicas.iter().map(|inode| replica(*inode)).collect();
        let wire = v1::BucketPage { storage: vec![1; 16], bucket, after: block(after), until: block(until), replicas };
        page(wire).map(|(_, page)| page.stored.len()).map_err(|error| error.field)
    }

    #[test]
    fn unsorted_or_out_of_range_page_is_refused() {
        assert_eq!(decode_page(&[2, 3], Some(1), Some(3), 0), Ok(2));
        assert_eq!(decode_page(&[], None, None, 1023), Ok(0));
        for (replicas, after, until, bucket) in [
            (&[3, 2][..], None, None, 0),
            (&[2, 2], None, None, 0),
            (&[2], Some(2), None, 0),
            (&[2], None, Some(1), 0),
            (&[2], None, None, 1),
            (&[0], None, None, 0),
            (&[2], None, None, 1024),
            (&[], Some(5), Some(5), 0),
        ] {
            assert!(decode_page(replicas, after, until, bucket).is_err(), "{replicas:?} {after:?} {until:?} {bucket}");
        }
        let inodes: Vec<u64> = (1..=MAX_PAGE as u64 + 1).collect();
        assert_eq!(decode_page(&inodes, None, None, 0), Err("BucketPage.replicas"));
    }

    #[test]
    fn invalid_digests_and_changes_are_refused() {
        let digest = |length| digests(&v1::StorageDigests { storage: vec![1; 16], digests: vec![0; length] });
        assert_eq!(digest(8 * BUCKETS).map(|(_, digests)| digests.len()), Ok(BUCKETS));
        for length in [0, 8, 8 * BUCKETS - 1, 8 * BUCKETS + 8] {
            assert!(digest(length).is_err(), "{length}");
        }
        let change = |delta: v1::ReplicaDelta, first| {
            deltas(vec![v1::StorageDeltas { storage: vec![1; 16], first, deltas: vec![delta] }], 1).is_ok()
        };
        let block = Some(v1::BlockId { inode: 1, number: 0 });
        assert!(change(v1::ReplicaDelta { kind: 1, block, generation: 1, length: 0, bucket: 0 }, 0));
        assert!(!change(v1::ReplicaDelta { kind: 1, block, generation: 1, length: 0, bucket: 0 }, u64::MAX));
        assert!(!change(v1::ReplicaDelta { kind: 1, block, generation: 0, length: 0, bucket: 0 }, 0));
        assert!(!change(v1::ReplicaDelta { kind: 1, block: None, generation: 1, length: 0, bucket: 0 }, 0));
        assert!(!change(v1::ReplicaDelta { kind: 4, bucket: 1024, ..Default::default() }, 0));
        assert!(
            change(v1::ReplicaDelta { kind: 9, block, generation: 1, length: 0, bucket: 0 }, 0),
            "an unknown kind must be skipped"
        );
        assert!(!change(v1::ReplicaDelta::default(), 0));
    }
}
