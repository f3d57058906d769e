//! Decodes all rows of a state into typed collections, on which the invariants are checked.

use std::collections::{BTreeMap, BTreeSet};

use types::{BlockId, InodeId, NodeId, SessionId, StorageId, TrashId};

use crate::model::identity::{InvitationRow, KeyHolder, NodeKeyRow, PublicKey, SessionOwner};
use crate::model::{
    AccessKeyRow, BlockRow, DelegationRow, DirectoryRow, EntryRow, ExtentRow, GarbageRow, HandlesRow, HolderRow,
    InodeKind, InodeRow, LeaseRow, LinkRow, LockFamily, LockOwner, LocksRow, MemoryView, NodeRow, PartRow, ResultRow,
    SessionRow, SystemRow, TokenKey, TokenKeysRow, TrashRow, UploadRow, UserRow, XattrRow, codec, key,
};

/// All rows of a state, decoded and grouped by kind.
#[derive(Debug, Default)]
pub(super) struct DecodedRows {
    pub(super) system: Option<SystemRow>,
    pub(super) entries: BTreeMap<(InodeId, Vec<u8>), InodeRow>,
    pub(super) references: BTreeMap<(InodeId, Vec<u8>), InodeId>,
    pub(super) back_links: BTreeSet<(InodeId, Vec<u8>, InodeId)>,
    pub(super) directories: BTreeMap<InodeId, DirectoryRow>,
    pub(super) links: BTreeMap<InodeId, LinkRow>,
    pub(super) unnamed: BTreeMap<InodeId, InodeRow>,
    pub(super) extents: BTreeMap<(InodeId, u64), ExtentRow>,
    pub(super) blocks: BTreeMap<BlockId, BlockRow>,
    pub(super) leases: BTreeMap<InodeId, LeaseRow>,
    pub(super) sessions: BTreeSet<SessionId>,
    pub(super) open_files: BTreeSet<(SessionId, InodeId)>,
    pub(super) pending: BTreeSet<(SessionId, BlockId)>,
    pub(super) allowances: BTreeMap<SessionId, u32>,
    pub(super) garbage: BTreeMap<InodeId, InodeKind>,
    pub(super) removals: BTreeSet<(StorageId, BlockId)>,
    /// Blocks with a second removal, scheduled after a replica was found on a disk. Only deleted blocks may have one.
    pub(super) removed_twice: BTreeSet<BlockId>,
    pub(super) sessions_with_results: BTreeSet<SessionId>,
    pub(super) writers: BTreeMap<SessionId, SessionRow>,
    pub(super) writer_names: BTreeMap<Vec<u8>, SessionId>,
    pub(super) long_xattrs: BTreeSet<(InodeId, Vec<u8>)>,
    pub(super) handles: BTreeMap<(InodeId, SessionId), HandlesRow>,
    pub(super) opened_inodes: BTreeSet<(SessionId, InodeId)>,
    /// The stored number of open files of each session, or `None` if the session is ending.
    pub(super) open_file_counts: BTreeMap<SessionId, Option<u32>>,
    pub(super) locks: BTreeMap<(InodeId, LockFamily, LockOwner), LocksRow>,
    pub(super) locked_inodes: BTreeSet<(SessionId, InodeId)>,
    /// The stored number of locked ranges of each session, or `None` if the session is ending.
    pub(super) lock_counts: BTreeMap<SessionId, Option<u32>>,
    pub(super) trash: BTreeMap<(u32, TrashId), TrashRow>,
    pub(super) trash_due: BTreeSet<Vec<u8>>,
    pub(super) ttl_directories: BTreeSet<InodeId>,
    pub(super) uploads: BTreeSet<InodeId>,
    /// The parts of uploads, keyed by the inode of the part.
    pub(super) parts: BTreeMap<InodeId, PartRow>,
    pub(super) uploads_of_parts: BTreeSet<InodeId>,
    /// The user of each access key, if it has one.
    pub(super) access_keys: BTreeMap<String, Option<String>>,
    pub(super) users: BTreeMap<String, UserRow>,
    pub(super) keys_of_users: BTreeSet<Vec<u8>>,
    pub(super) key_holders: BTreeMap<PublicKey, KeyHolder>,
    /// The public keys found in the rows of access keys, nodes and invitations.
    pub(super) public_keys: Vec<(PublicKey, KeyHolder)>,
    /// The owning keys according to the session rows. `sessions_of_keys` has the same pairs according to the index.
    pub(super) sessions_with_keys: BTreeSet<(PublicKey, SessionId)>,
    pub(super) sessions_of_keys: BTreeSet<(PublicKey, SessionId)>,
    /// The datanodes that are registered under node keys.
    pub(super) keyed_datanodes: Vec<NodeId>,
    pub(super) delegations: BTreeMap<InodeId, DelegationRow>,
    pub(super) delegations_below: BTreeSet<Vec<u8>>,
    pub(super) holders: BTreeMap<SessionId, HolderRow>,
}

/// Checks that there is a key, that ids strictly increase, and that creation times do not decrease.
fn check_token_keys(row: &TokenKeysRow) {
    let is_ascending = |pair: &[TokenKey]| pair[0].id < pair[1].id && pair[0].created <= pair[1].created;
    assert!(row.keys.windows(2).all(is_ascending) && !row.keys.is_empty(), "token keys are empty or unsorted: {row:?}");
}

/// Returns the big-endian number that follows the tag of `key`.
pub(super) fn leading_number(key: &[u8]) -> u64 {
    u64::from_be_bytes(key[1..9].try_into().expect("a number follows the tag"))
}

/// Decodes every row of the state. Panics if a row is damaged or has an unknown tag.
pub(super) fn read(state: &MemoryView) -> DecodedRows {
    let mut rows = DecodedRows::default();
    for (key, value) in state.rows() {
        let inode = || InodeId::new(leading_number(key));
        match key[0] {
            b'S' => rows.system = Some(decode(key, value)),
            b'n' => match decode(key, value) {
                EntryRow::Inode(row) => drop(rows.entries.insert((inode(), key[9..].to_vec()), row)),
                EntryRow::Reference(target) => drop(rows.references.insert((inode(), key[9..].to_vec()), target)),
            },
            b'p' => {
                let slot = key::back_link_of(key).expect("the key is well-formed");
                rows.back_links.insert((slot.directory, slot.name, inode()));
            }
            b'd' => drop(rows.directories.insert(inode(), decode(key, value))),
            b'i' => drop(rows.links.insert(inode(), decode(key, value))),
            b'h' => drop(rows.unnamed.insert(inode(), decode(key, value))),
            b'e' => drop(
                rows.extents
                    .insert((inode(), key::offset_of(key).expect("the key is well-formed")), decode(key, value)),
            ),
            b'b' => drop(rows.blocks.insert(key::block_of(key).expect("the key is well-formed"), decode(key, value))),
            b'l' => drop(rows.leases.insert(inode(), decode(key, value))),
            b's' => {
                let row: SessionRow = decode(key, value);
                rows.sessions.insert(SessionId::new(leading_number(key)));
                rows.writers.extend(row.writer.map(|_| (SessionId::new(leading_number(key)), row.clone())));
                if let Some(SessionOwner::Key(owner)) = row.owner {
                    rows.sessions_with_keys.insert((owner, SessionId::new(leading_number(key))));
                }
                rows.allowances.extend(row.allowance.map(|allowance| (SessionId::new(leading_number(key)), allowance)));
                rows.open_file_counts
                    .insert(SessionId::new(leading_number(key)), (!row.ending).then_some(row.open_files));
                rows.lock_counts.insert(SessionId::new(leading_number(key)), (!row.ending).then_some(row.locks));
            }
            b'q' => {
                decode::<ResultRow>(key, value);
                rows.sessions_with_results.insert(SessionId::new(leading_number(key)));
            }
            b'o' => {
                rows.open_files.insert((
                    SessionId::new(leading_number(key)),
                    key::inode_of_session(key).expect("the key is well-formed"),
                ));
            }
            b'a' => {
                let block = key::pending_block(key).expect("the key is well-formed");
                rows.pending.insert((SessionId::new(leading_number(key)), block));
            }
            b'g' if decode::<GarbageRow>(key, value).snapshot_of.is_some() => {}
            b'g' => drop(rows.garbage.insert(inode(), decode::<GarbageRow>(key, value).kind)),
            b'r' => {
                let storage = StorageId::from_bytes(key[1..17].try_into().expect("a storage follows the tag"));
                let removal = key::removal_of(key).expect("the key is well-formed");
                if !rows.removals.insert((storage, removal.block)) {
                    rows.removed_twice.insert(removal.block);
                }
            }
            b'x' => {
                decode::<XattrRow>(key, value);
                rows.long_xattrs.insert((inode(), key[9..].to_vec()));
            }
            b'f' => {
                let session = key::inode_of_session(key).expect("the key is well-formed").get();
                rows.handles.insert((inode(), SessionId::new(session)), decode(key, value));
            }
            b'F' => {
                rows.opened_inodes.insert((
                    SessionId::new(leading_number(key)),
                    key::inode_of_session(key).expect("the key is well-formed"),
                ));
            }
            b'k' => {
                let (family, owner) = key::lock_of(key).expect("the key is well-formed");
                rows.locks.insert((inode(), family, owner), decode(key, value));
            }
            b'K' => {
                rows.locked_inodes.insert((
                    SessionId::new(leading_number(key)),
                    key::inode_of_session(key).expect("the key is well-formed"),
                ));
            }
            b't' => {
                drop(rows.trash.insert(key::trash_of_key(key).expect("the key is well-formed"), decode(key, value)))
            }
            b'z' => drop(rows.ttl_directories.insert(inode())),
            b'T' => drop(rows.trash_due.insert(key.clone())),
            b'B' => drop(decode::<crate::model::bucket::BucketRow>(key, value)),
            b'u' => {
                decode::<UploadRow>(key, value);
                let (_, _, id) = key::upload_of(key).expect("the key is well-formed");
                assert!(rows.uploads.insert(id), "duplicate upload {id}");
            }
            b'U' => {
                let (upload, _) = key::part_of(key).expect("the key is well-formed");
                rows.uploads_of_parts.insert(upload);
                let row: PartRow = decode(key, value);
                assert!(rows.parts.insert(row.inode, row).is_none(), "two parts share an inode");
            }
            b'A' => {
                let row: AccessKeyRow = decode(key, value);
                let id = key::text_of(key).expect("the key is well-formed");
                if let Some(pair) = row.key_pair {
                    rows.public_keys.push((pair.public, KeyHolder::AccessKey { id: id.clone() }));
                }
                rows.access_keys.insert(id, row.user);
            }
            b'V' => drop(rows.users.insert(key::text_of(key).expect("the key is well-formed"), decode(key, value))),
            b'v' => drop(rows.keys_of_users.insert(key.to_vec())),
            b'I' => drop(
                rows.key_holders.insert(key::public_key_of(key).expect("the key is well-formed"), decode(key, value)),
            ),
            b'w' => drop(rows.sessions_of_keys.insert(key::session_of_mark(key).expect("the key is well-formed"))),
            b'M' => {
                let row: NodeKeyRow = decode(key, value);
                let name = key::text_of(key).expect("the key is well-formed");
                rows.public_keys.push((row.key, KeyHolder::Node { name }));
                rows.keyed_datanodes.extend(row.datanode);
            }
            b'm' => {
                let row: InvitationRow = decode(key, value);
                let name = key::text_of(key).expect("the key is well-formed");
                rows.public_keys.push((row.key, KeyHolder::Invitation { name }));
            }
            b'D' => drop(rows.delegations.insert(inode(), decode(key, value))),
            b'E' => drop(rows.delegations_below.insert(key.clone())),
            b'H' => drop(rows.holders.insert(SessionId::new(leading_number(key)), decode(key, value))),
            b'P' => drop(decode::<crate::model::policy::PolicyRow>(key, value)),
            b'8' => drop(decode::<crate::model::rewind::RedatingRow>(key, value)),
            b'X' => drop(decode::<crate::model::incident::IncidentsRow>(key, value)),
            b'R' => drop(decode::<crate::model::backup::BackupsRow>(key, value)),
            b'c' => {
                assert_eq!(*key, key::aborted_upload(decode::<crate::model::upload::AbortedUploadRow>(key, value).id))
            }
            b'Q' => drop(rows.writer_names.insert(key.clone(), decode(key, value))),
            b'@' => drop(decode::<crate::model::Reply>(key, value)),
            b'W' | b'3' => drop(key::storage_of(key).expect("the key is well-formed")),
            b'j' => drop(decode::<crate::model::background_task::PausedTasksRow>(key, value)),
            b'J' => drop(decode::<crate::model::job::JobRow>(key, value)),
            b'N' => drop(decode::<NodeRow>(key, value)),
            b'Y' => check_token_keys(&decode(key, value)),
            b'C' | b'Z' | b'=' | b'#' | b'O' | b'+' | b'y' | b'%' | b'L' | b'G' | b'0' | b'1' | b'2' | b'9' | b'&' => {}
            b'4'..=b'7' | b'$' | b'!' => {}
            tag => panic!("unknown row tag {tag}"),
        }
    }
    rows
}

/// Decodes the value of a row. Panics if it is damaged.
pub(super) fn decode<T: for<'b> minicbor::Decode<'b, ()>>(key: &[u8], value: &[u8]) -> T {
    codec::decode(key, value).expect("every stored row is readable")
}
