//! Decodes and re-encodes rows of any kind.

use minicbor::{Decode, Encode};
use types::{SessionId, SnapshotId, VersionId};

use crate::model::account_history::Revocation;
use crate::model::background_task::PausedTasksRow;
use crate::model::backup::BackupsRow;
use crate::model::class::ClassTable;
use crate::model::codec::{self, EMPTY};
use crate::model::feed::{EventRow, FeedRow};
use crate::model::identity::{InvitationRow, KeyHolder, NodeKeyRow};
use crate::model::incident::IncidentsRow;
use crate::model::key;
use crate::model::named_key::{KeyVersionRow, NamedKeyRow};
use crate::model::notification::{SelectionRow, SubscriptionRow, TargetRow};
use crate::model::rewind::RedatingRow;
use crate::model::s3_rights::{NamedPolicyRow, S3Rights};
use crate::model::sign_on::{AccountCounters, GroupRow, LoginRow, RevocationRow};
use crate::model::stripe::StripeRow;
use crate::model::transfer::{TouchedRow, TransferRow};
use crate::model::upload::AbortedUploadRow;
use crate::model::{
    AccessKeyRow, BlockRow, BucketRow, DelegationRow, DirectoryRow, EntryRow, ExtentRow, GarbageRow, HandlesRow,
    HolderRow, HoldersRow, InodeRow, JobRow, JournalRow, LeaseRow, LifecycleRow, LinkRow, LocksRow, NodeRow, PartRow,
    PolicyRow, PreservedRow, RemovalRow, Reply, ResultRow, SessionRow, SnapshotRow, SnapshotSettings, SystemRow,
    TokenKeysRow, TrashRow, UploadRow, UserRow, VersionRow, ViewError, XattrRow,
};
use crate::rules::id_marks::MarkPage;

/// Reads a row and returns its value as this version writes it.
///
/// # Errors
/// Fails if the key or the value is damaged.
pub fn rewrite_row(key: &[u8], value: &[u8]) -> Result<Vec<u8>, ViewError> {
    fn rewrite<T: Encode<()> + for<'b> Decode<'b, ()>>(key: &[u8], value: &[u8]) -> Result<Vec<u8>, ViewError> {
        codec::decode::<T>(key, value).map(|row| codec::encode(&row))
    }
    let rewrite = match key.first() {
        Some(b'S') => rewrite::<SystemRow>,
        Some(b'n') => {
            key::owner_of(key)?;
            key::name_of(key)?;
            return Ok(match codec::decode(key, value)? {
                EntryRow::Inode(row) => codec::encode(&row),
                EntryRow::Reference(inode) => codec::encode(&inode),
            });
        }
        Some(b'd') => rewrite::<DirectoryRow>,
        Some(b'i') => rewrite::<LinkRow>,
        Some(b'h') => rewrite::<InodeRow>,
        Some(b'e') => {
            key::offset_of(key)?;
            rewrite::<ExtentRow>
        }
        Some(b'b') => {
            key::block_of(key)?;
            rewrite::<BlockRow>
        }
        Some(b'L') => rewrite::<JournalRow>,
        Some(b'l') => rewrite::<LeaseRow>,
        Some(b's') => rewrite::<SessionRow>,
        Some(b'q') => rewrite::<ResultRow>,
        Some(b'Q') => rewrite::<SessionId>,
        Some(b'@') => rewrite::<Reply>,
        Some(b'g') => rewrite::<GarbageRow>,
        Some(b'x') => rewrite::<XattrRow>,
        Some(b'k') => {
            key::lock_of(key)?;
            rewrite::<LocksRow>
        }
        Some(b'D') => rewrite::<DelegationRow>,
        Some(b'H') => rewrite::<HolderRow>,
        Some(b'f') => rewrite::<HandlesRow>,
        Some(b'B') => {
            key::text_of(key)?;
            rewrite::<BucketRow>
        }
        Some(b'A') => rewrite::<AccessKeyRow>,
        Some(b'V') => rewrite::<UserRow>,
        Some(b't') => {
            key::trash_of_key(key)?;
            rewrite::<TrashRow>
        }
        Some(b'u') => {
            key::upload_of(key)?;
            rewrite::<UploadRow>
        }
        Some(b'U') => {
            key::part_of(key)?;
            rewrite::<PartRow>
        }
        Some(b'Y') => rewrite::<TokenKeysRow>,
        Some(b'N') => rewrite::<NodeRow>,
        Some(b'P') => rewrite::<PolicyRow>,
        Some(b'J') => {
            key::number_of(key)?;
            rewrite::<JobRow>
        }
        Some(b'j') => rewrite::<PausedTasksRow>,
        Some(b'X') => rewrite::<IncidentsRow>,
        Some(b'R') => rewrite::<BackupsRow>,
        Some(b'8') => rewrite::<RedatingRow>,
        Some(b'c') => {
            key::number_of(key)?;
            rewrite::<AbortedUploadRow>
        }
        Some(b'I') => {
            key::public_key_of(key)?;
            rewrite::<KeyHolder>
        }
        Some(b'M') => {
            key::text_of(key)?;
            rewrite::<NodeKeyRow>
        }
        Some(b'm') => {
            key::text_of(key)?;
            rewrite::<InvitationRow>
        }
        Some(b'C') => rewrite::<SnapshotSettings>,
        Some(b'Z') => {
            key::inode_of_session(key)?;
            rewrite::<SnapshotRow>
        }
        Some(b'=') => rewrite::<SnapshotId>,
        Some(b'#') => rewrite::<HoldersRow>,
        Some(b'O') => {
            key::preserved_of(key)?;
            rewrite::<PreservedRow>
        }
        Some(b'y') if key::version_of(key)?.1.is_none() => rewrite::<VersionId>,
        Some(b'y') => rewrite::<VersionRow>,
        Some(b'1') => {
            key::number_of(key)?;
            rewrite::<StripeRow>
        }
        Some(b'&') => {
            key::storage_of(key)?;
            rewrite::<types::NodeId>
        }
        Some(b'0') => {
            key::storage_of(key)?;
            rewrite::<u64>
        }
        Some(b'5') if key == key::ACCOUNT_COUNTERS => rewrite::<AccountCounters>,
        Some(b'5') if key.starts_with(b"5r") => rewrite::<RevocationRow>,
        Some(b'5') if key.starts_with(b"5s") || key.starts_with(b"5t") => rewrite::<Revocation>,
        Some(b'5') if key.starts_with(b"5e") => rewrite::<u32>,
        Some(b'5') if key.starts_with(b"5m") => rewrite::<MarkPage>,
        Some(b'5') if key.starts_with(b"5o") => rewrite::<NamedPolicyRow>,
        Some(b'5') if key.starts_with(b"5b") => rewrite::<S3Rights>,
        Some(b'4' | b'5') if ![b"5a", b"5p", b"5v"].iter().any(|mark| key.starts_with(*mark)) => rewrite::<String>,
        Some(b'6') if key.starts_with(b"6k") => rewrite::<LoginRow>,
        Some(b'6') if key.starts_with(b"6n") => rewrite::<u32>,
        Some(b'7') => {
            key::text_of(key)?;
            rewrite::<GroupRow>
        }
        Some(b'$') if key.starts_with(b"$k") => rewrite::<NamedKeyRow>,
        Some(b'$') if key.starts_with(b"$n") => rewrite::<encryption::KeyId>,
        Some(b'$') if key.starts_with(b"$v") => {
            key::key_version_of(key)?;
            rewrite::<KeyVersionRow>
        }
        Some(b'!') if key.starts_with(key::EVENT_PREFIX) => {
            key::feed_of_event(key)?;
            rewrite::<EventRow>
        }
        Some(b'!') => match key.get(1) {
            Some(b't') => rewrite::<TargetRow>,
            Some(b's') => rewrite::<SubscriptionRow>,
            Some(b'n') => rewrite::<SelectionRow>,
            Some(b'u') => rewrite::<bool>,
            Some(b'x') => rewrite::<TransferRow>,
            Some(b'p') => rewrite::<TouchedRow>,
            _ => rewrite::<FeedRow>,
        },
        Some(b'2') => rewrite::<ClassTable>,
        Some(b'%') => rewrite::<LifecycleRow>,
        Some(b'r') if value != EMPTY => {
            key::removal_of(key)?;
            rewrite::<RemovalRow>
        }
        Some(tag) => {
            match tag {
                b'a' => drop(key::pending_block(key)?),
                b'o' | b'E' | b'F' | b'G' | b'K' => drop(key::inode_of_session(key)?),
                b'r' => drop(key::removal_of(key)?),
                b'p' => drop(key::back_link_of(key)?),
                b'T' => drop(key::trash_of_due(key)?),
                b'w' => drop(key::session_of_mark(key)?),
                b'W' | b'3' => drop(key::storage_of(key)?),
                b'9' => drop(key::indexed_replica_of(key)?),
                b'6' => drop(key::login_of_expiry(key)?),
                b'+' => drop(key::indexed_key(key)?),
                b'$' if key.starts_with(b"$d") => drop(key::number_of(&key[1..])?),
                b'v' | b'z' | b'5' => {}
                _ => return Err(ViewError::Row { key: key::show(key), reason: "unknown row key".to_owned() }),
            }
            if value != EMPTY {
                return Err(ViewError::Row { key: key::show(key), reason: "unexpected value".to_owned() });
            }
            return Ok(EMPTY.to_vec());
        }
        None => return Err(ViewError::Row { key: String::new(), reason: "the key is empty".to_owned() }),
    };
    rewrite(key, value)
}

/// Asserts that every row has a known kind and re-encodes to the same bytes.
#[cfg(test)]
pub(crate) fn check(state: &crate::model::MemoryView) {
    for (key, value) in state.rows() {
        assert_eq!(rewrite_row(key, value).as_ref(), Ok(value), "{}", key::show(key));
    }
}

#[cfg(test)]
mod tests {
    use types::{BlockId, ByteSize, GenStamp, InodeId, StorageId, Timestamp};

    use super::*;
    use crate::model::DeletedReplica;

    #[test]
    fn removal_decodes_with_and_without_length() {
        let block = BlockId::new(InodeId::new(7), 0);
        let replica = DeletedReplica { due: Timestamp::EPOCH, block, generation: GenStamp::new(1) };
        let key = key::removal(StorageId::from_bytes([1; 16]), &replica);
        for value in [EMPTY.to_vec(), codec::encode(&RemovalRow { length: ByteSize::mib(1) })] {
            assert_eq!(rewrite_row(&key, &value), Ok(value));
        }
        assert!(rewrite_row(&key, b"rubbish").is_err());
    }
}
