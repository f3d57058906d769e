//! The keys of the state: one tag byte, then numbers in big-endian, so that byte order is their order.
//!
//! | key | value |
//! |---|---|
//! | `S` | [`SystemRow`](crate::model::SystemRow): cluster, time, counters |
//! | `n` directory name | [`EntryRow`](crate::model::EntryRow): a directory entry with its inode, or its number; the root under directory 0 and no name |
//! | `d` directory | [`DirectoryRow`](crate::model::DirectoryRow): its parent and name, times, sums |
//! | `i` inode | [`LinkRow`](crate::model::LinkRow): directory and name of a file |
//! | `h` inode | [`InodeRow`](crate::model::InodeRow) of an inode with several names or none (module `home`) |
//! | `e` inode offset | [`ExtentRow`](crate::model::ExtentRow): what holds the bytes from this offset |
//! | `b` block | [`BlockRow`](crate::model::BlockRow) |
//! | `l` inode | [`LeaseRow`](crate::model::LeaseRow): who writes the file |
//! | `a` session block | nothing: a block that was allocated in advance |
//! | `s` session | [`SessionRow`](crate::model::SessionRow) |
//! | `q` session slot | [`ResultRow`](crate::model::ResultRow): the answer of an operation |
//! | `o` session inode | nothing: a file that the session writes |
//! | `Q` uid name | the id of the session of a named writer |
//! | `@` period uid client number | [`Reply`](crate::model::Reply): the result of a relayed call |
//! | `g` inode | [`GarbageRow`](crate::model::GarbageRow): what was removed and is not freed yet |
//! | `r` storage due block generation | a replica to delete: nothing, or from level 2 a `RemovalRow` |
//! | `p` inode directory name | nothing: a name of an inode with a row under `h` |
//! | `x` inode name | the value of a long extended attribute |
//! | `k` inode session family owner | [`LocksRow`](crate::model::LocksRow): what one owner of a session has locked |
//! | `K` session inode | nothing: an inode on which the session holds locks |
//! | `f` inode session | [`HandlesRow`](crate::model::HandlesRow): how often the session has the file open |
//! | `F` session inode | nothing: a file that the session has open |
//! | `D` directory | [`DelegationRow`](crate::model::DelegationRow) |
//! | `E` ancestor directory | nothing: a delegated directory below another |
//! | `H` session | [`HolderRow`](crate::model::HolderRow): its delegations and reserved inode numbers |
//! | `L` inode | [`JournalRow`](crate::model::JournalRow) |
//! | `G` session inode | nothing: a file whose journal the session holds |
//! | `B` name | [`BucketRow`](crate::model::BucketRow) |
//! | `A` access key | [`AccessKeyRow`](crate::model::AccessKeyRow) |
//! | `V` name | [`UserRow`](crate::model::UserRow) |
//! | `v` user 0 access key | nothing: an access key of a user |
//! | `t` uid item | [`TrashRow`](crate::model::TrashRow): what a user moved to the trash |
//! | `T` due uid item | nothing: such an item, by when it goes for good |
//! | `z` directory | nothing: a directory with a time to live |
//! | `u` directory key 0 upload | [`UploadRow`](crate::model::UploadRow): an object that arrives in parts |
//! | `U` upload number | [`PartRow`](crate::model::PartRow) |
//! | `Y` | [`TokenKeysRow`](crate::model::TokenKeysRow): the keys of block tokens |
//! | `N` node | [`NodeRow`](crate::model::NodeRow) |
//! | `I` public key | [`KeyHolder`](crate::model::identity::KeyHolder): the row that the key belongs to |
//! | `w` public key session | nothing: a session that belongs to the key |
//! | `M` name | [`NodeKeyRow`](crate::model::identity::NodeKeyRow): the key of a node |
//! | `m` name | [`InvitationRow`](crate::model::identity::InvitationRow): the right to give a node its key |
//! | `P` | [`PolicyRow`](crate::model::PolicyRow): values for the whole cluster |
//! | `J` job | [`JobRow`](crate::model::JobRow) |
//! | `j` | [`PausedTasksRow`](crate::model::background_task::PausedTasksRow): background tasks that are paused |
//! | `X` | [`IncidentsRow`](crate::model::incident::IncidentsRow): events that no operator has acknowledged |
//! | `R` | [`BackupsRow`](crate::model::backup::BackupsRow): the times of the newest backups |
//! | `c` slot | [`AbortedUploadRow`](crate::model::upload::AbortedUploadRow): a recently aborted upload |
//! | `W` storage | nothing: a volume that is drained |
//! | `C` directory | [`SnapshotSettings`](crate::model::SnapshotSettings) |
//! | `Z` directory snapshot | [`SnapshotRow`](crate::model::SnapshotRow) |
//! | `=` directory name | the id of the snapshot of that name |
//! | `#` inode | [`HoldersRow`](crate::model::HoldersRow): snapshots that may contain the inode |
//! | `O` directory key 0 snapshot | [`PreservedRow`](crate::model::PreservedRow): the earlier value of a row |
//! | `+` snapshot key | nothing: the snapshot has an `O` row of this key, or is named in this `#` row |
//! | `y` directory key 0 !version | [`VersionRow`](crate::model::VersionRow); without a version, the id of the null version |
//! | `%` name | [`LifecycleRow`](crate::model::LifecycleRow): the rules of a bucket |
//! | `1` stripe | [`StripeRow`](crate::model::stripe::StripeRow) |
//! | `2` | [`ClassTable`](crate::model::class::ClassTable) |
//! | `3` storage | nothing: a volume that was reconciled with the state after the last restore |
//! | `9` storage block | nothing: a good or damaged replica |
//! | `0` storage | the bytes of those replicas whose blocks are committed; absent rather than zero |
//! | `&` storage | the id of the datanode that has the volume |

mod decode;
mod journals;
mod relay;
mod replica_index;
mod snapshots;
mod stripes;
mod versions;

use types::{BlockId, InodeId, JobId, NodeId, SessionId, StorageId, Timestamp, TrashId};

use crate::model::arguments::DeletedReplica;
use crate::model::identity::PublicKey;
use crate::model::lock::{LockFamily, LockOwner};
use crate::model::path::EntryRef;
use crate::model::view::ViewError;
pub(crate) use decode::*;
pub(crate) use journals::*;
pub(crate) use relay::*;
pub(crate) use replica_index::*;
pub(crate) use snapshots::*;
pub(crate) use stripes::*;
pub(crate) use versions::*;

/// The one row of counters.
pub(crate) const SYSTEM: &[u8] = b"S";
/// The one row of the keys of block tokens.
pub(crate) const TOKEN_KEYS: &[u8] = b"Y";

/// The one row of policies.
pub(crate) const POLICY: &[u8] = b"P";
/// The one row of paused background tasks.
pub(crate) const PAUSED_TASKS: &[u8] = b"j";
/// The one row of incidents.
pub(crate) const INCIDENTS: &[u8] = b"X";
/// The one row of backup times.
pub(crate) const BACKUPS: &[u8] = b"R";
/// The one row of storage classes.
pub(crate) const CLASSES: &[u8] = b"2";

/// Aborted uploads share this many rows, so that their records need no expiry.
const ABORTED_UPLOAD_SLOTS: u64 = 4096;
/// A block key ends in the index inside an erasure-coded group, which is always zero so far.
const GROUP_INDEX: u8 = 0;

/// Keys that start alike: `from <= key < to`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Range {
    pub(crate) from: Vec<u8>,
    pub(crate) to: Vec<u8>,
}

impl Range {
    /// Every key that starts with `prefix`.
    fn under(prefix: Vec<u8>) -> Self {
        let mut to = prefix.clone();
        while let Some(last) = to.last_mut() {
            if *last < u8::MAX {
                *last += 1;
                break;
            }
            to.pop();
        }
        Self { from: prefix, to }
    }

    /// What is left of the range behind `key`.
    pub(crate) fn after(mut self, mut key: Vec<u8>) -> Self {
        key.push(0);
        self.from = key.max(self.from);
        self
    }
}

fn tagged(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut key = Vec::with_capacity(1 + parts.iter().map(|part| part.len()).sum::<usize>());
    key.push(tag);
    parts.iter().for_each(|part| key.extend_from_slice(part));
    key
}

fn number(tag: u8, number: u64) -> Vec<u8> {
    tagged(tag, &[&number.to_be_bytes()])
}

pub(crate) fn entry(directory: InodeId, name: &[u8]) -> Vec<u8> {
    tagged(b'n', &[&directory.get().to_be_bytes(), name])
}

/// The entries that listings show.
pub(crate) fn entries(directory: InodeId) -> Range {
    entries_with(directory, b"")
}

/// The same with the noncurrent versions in the directory of a bucket.
pub(crate) fn all_entries(directory: InodeId) -> Range {
    Range::under(entry(directory, b""))
}

/// Those of a directory whose names begin with `prefix`.
pub(crate) fn entries_with(directory: InodeId, prefix: &[u8]) -> Range {
    let Range { from, to } = Range::under(entry(directory, prefix));
    Range { from: from.max(entry(directory, &[1])), to }
}

/// The first key behind `key`.
pub(crate) fn successor(key: &[u8]) -> Vec<u8> {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    next
}

pub(crate) fn xattr(inode: InodeId, name: &[u8]) -> Vec<u8> {
    tagged(b'x', &[&inode.get().to_be_bytes(), name])
}

pub(crate) fn directory(inode: InodeId) -> Vec<u8> {
    number(b'd', inode.get())
}

pub(crate) fn link(inode: InodeId) -> Vec<u8> {
    number(b'i', inode.get())
}

pub(crate) fn shared(inode: InodeId) -> Vec<u8> {
    number(b'h', inode.get())
}

pub(crate) fn back_link(inode: InodeId, slot: &EntryRef) -> Vec<u8> {
    tagged(b'p', &[&inode.get().to_be_bytes(), &slot.directory.get().to_be_bytes(), &slot.name])
}

pub(crate) fn back_links(inode: InodeId) -> Range {
    Range::under(number(b'p', inode.get()))
}

pub(crate) fn extent(inode: InodeId, offset: u64) -> Vec<u8> {
    tagged(b'e', &[&inode.get().to_be_bytes(), &offset.to_be_bytes()])
}

pub(crate) fn extents(inode: InodeId) -> Range {
    Range::under(number(b'e', inode.get()))
}

pub(crate) fn all_extents() -> Range {
    Range::under(vec![b'e'])
}

pub(crate) fn block(block: BlockId) -> Vec<u8> {
    tagged(b'b', &[&block_part(block)])
}

pub(crate) fn blocks() -> Range {
    Range::under(vec![b'b'])
}

pub(crate) fn lease(inode: InodeId) -> Vec<u8> {
    number(b'l', inode.get())
}

pub(crate) fn session(session: SessionId) -> Vec<u8> {
    number(b's', session.get())
}

pub(crate) fn sessions() -> Range {
    Range::under(vec![b's'])
}

pub(crate) fn result(session: SessionId, slot: u16) -> Vec<u8> {
    tagged(b'q', &[&session.get().to_be_bytes(), &slot.to_be_bytes()])
}

pub(crate) fn results(session: SessionId) -> Range {
    Range::under(number(b'q', session.get()))
}

pub(crate) fn open_file(session: SessionId, inode: InodeId) -> Vec<u8> {
    tagged(b'o', &[&session.get().to_be_bytes(), &inode.get().to_be_bytes()])
}

pub(crate) fn open_files(session: SessionId) -> Range {
    Range::under(number(b'o', session.get()))
}

pub(crate) fn lock(inode: InodeId, family: LockFamily, owner: LockOwner) -> Vec<u8> {
    let inode = inode.get().to_be_bytes();
    let session = owner.session.get().to_be_bytes();
    let number = [family.number()];
    tagged(b'k', &[&inode, &session, &number, &owner.owner.to_be_bytes()])
}

pub(crate) fn locks(inode: InodeId) -> Range {
    Range::under(number(b'k', inode.get()))
}

pub(crate) fn locks_of_session(inode: InodeId, session: SessionId) -> Range {
    Range::under(tagged(b'k', &[&inode.get().to_be_bytes(), &session.get().to_be_bytes()]))
}

pub(crate) fn locked_inode(session: SessionId, inode: InodeId) -> Vec<u8> {
    tagged(b'K', &[&session.get().to_be_bytes(), &inode.get().to_be_bytes()])
}

pub(crate) fn locked_inodes(session: SessionId) -> Range {
    Range::under(number(b'K', session.get()))
}

pub(crate) fn handle(inode: InodeId, session: SessionId) -> Vec<u8> {
    tagged(b'f', &[&inode.get().to_be_bytes(), &session.get().to_be_bytes()])
}

pub(crate) fn handles(inode: InodeId) -> Range {
    Range::under(number(b'f', inode.get()))
}

pub(crate) fn opened_inode(session: SessionId, inode: InodeId) -> Vec<u8> {
    tagged(b'F', &[&session.get().to_be_bytes(), &inode.get().to_be_bytes()])
}

pub(crate) fn opened_inodes(session: SessionId) -> Range {
    Range::under(number(b'F', session.get()))
}

pub(crate) fn pending(session: SessionId, block: BlockId) -> Vec<u8> {
    tagged(b'a', &[&session.get().to_be_bytes(), &block_part(block)])
}

pub(crate) fn all_pending() -> Range {
    Range::under(vec![b'a'])
}

pub(crate) fn pending_of(session: SessionId) -> Range {
    Range::under(number(b'a', session.get()))
}

pub(crate) fn delegation(directory: InodeId) -> Vec<u8> {
    number(b'D', directory.get())
}

pub(crate) fn delegation_below(ancestor: InodeId, directory: InodeId) -> Vec<u8> {
    tagged(b'E', &[&ancestor.get().to_be_bytes(), &directory.get().to_be_bytes()])
}

pub(crate) fn delegations_below(ancestor: InodeId) -> Range {
    Range::under(number(b'E', ancestor.get()))
}

/// All rows that delegations have.
pub(crate) fn of_delegations() -> [Range; 3] {
    [b'D', b'E', b'H'].map(|tag| Range::under(vec![tag]))
}

pub(crate) fn holder(session: SessionId) -> Vec<u8> {
    number(b'H', session.get())
}

pub(crate) fn garbage(inode: InodeId) -> Vec<u8> {
    number(b'g', inode.get())
}

pub(crate) fn all_garbage() -> Range {
    Range::under(vec![b'g'])
}

pub(crate) fn removal(storage: StorageId, replica: &DeletedReplica) -> Vec<u8> {
    let due = replica.due.nanos().to_be_bytes();
    tagged(b'r', &[storage.as_bytes(), &due, &block_part(replica.block), &replica.generation.get().to_be_bytes()])
}

/// The removals of a storage that are due at `now`.
pub(crate) fn removals_due(storage: StorageId, now: Timestamp) -> Range {
    let from = tagged(b'r', &[storage.as_bytes()]);
    let to = Range::under(tagged(b'r', &[storage.as_bytes(), &now.nanos().to_be_bytes()])).to;
    Range { from, to }
}

/// Every removal of a storage, the longest due first.
pub(crate) fn removals(storage: StorageId) -> Range {
    Range::under(tagged(b'r', &[storage.as_bytes()]))
}

pub(crate) fn all_removals() -> Range {
    Range::under(vec![b'r'])
}

pub(crate) fn trash_item(uid: u32, item: TrashId) -> Vec<u8> {
    tagged(b't', &[&uid.to_be_bytes(), &item.get().to_be_bytes()])
}

/// What one user has in the trash, in the order in which it came there.
pub(crate) fn trash_of(uid: u32) -> Range {
    Range::under(tagged(b't', &[&uid.to_be_bytes()]))
}

pub(crate) fn all_trash() -> Range {
    Range::under(vec![b't'])
}

pub(crate) fn trash_due(due: Timestamp, uid: u32, item: TrashId) -> Vec<u8> {
    tagged(b'T', &[&due.nanos().to_be_bytes(), &uid.to_be_bytes(), &item.get().to_be_bytes()])
}

/// What goes for good by `now`.
pub(crate) fn trash_due_by(now: Timestamp) -> Range {
    let to = Range::under(tagged(b'T', &[&now.nanos().to_be_bytes()])).to;
    Range { from: vec![b'T'], to }
}

pub(crate) fn ttl_directory(directory: InodeId) -> Vec<u8> {
    number(b'z', directory.get())
}

/// Every directory with a time to live.
pub(crate) fn ttl_directories() -> Range {
    Range::under(vec![b'z'])
}

pub(crate) fn node(node: NodeId) -> Vec<u8> {
    number(b'N', node.get())
}

pub(crate) fn nodes() -> Range {
    Range::under(vec![b'N'])
}

pub(crate) fn draining_volume(storage: StorageId) -> Vec<u8> {
    tagged(b'W', &[storage.as_bytes()])
}

pub(crate) fn draining_volumes() -> Range {
    Range::under(vec![b'W'])
}

pub(crate) fn identity(public: &PublicKey) -> Vec<u8> {
    tagged(b'I', &[public.as_bytes()])
}

pub(crate) fn session_of_key(public: &PublicKey, session: SessionId) -> Vec<u8> {
    tagged(b'w', &[public.as_bytes(), &session.get().to_be_bytes()])
}

pub(crate) fn sessions_of_key(public: &PublicKey) -> Range {
    Range::under(tagged(b'w', &[public.as_bytes()]))
}

pub(crate) fn node_key(name: &str) -> Vec<u8> {
    tagged(b'M', &[name.as_bytes()])
}

pub(crate) fn node_keys() -> Range {
    Range::under(vec![b'M'])
}

pub(crate) fn invitation(name: &str) -> Vec<u8> {
    tagged(b'm', &[name.as_bytes()])
}

pub(crate) fn invitations() -> Range {
    Range::under(vec![b'm'])
}

pub(crate) fn job(job: JobId) -> Vec<u8> {
    number(b'J', job.get())
}

pub(crate) fn jobs() -> Range {
    Range::under(vec![b'J'])
}

pub(crate) fn bucket(name: &str) -> Vec<u8> {
    tagged(b'B', &[name.as_bytes()])
}

pub(crate) fn buckets() -> Range {
    Range::under(vec![b'B'])
}

pub(crate) fn access_key(id: &str) -> Vec<u8> {
    tagged(b'A', &[id.as_bytes()])
}

pub(crate) fn access_keys() -> Range {
    Range::under(vec![b'A'])
}

pub(crate) fn user(name: &str) -> Vec<u8> {
    tagged(b'V', &[name.as_bytes()])
}

pub(crate) fn users() -> Range {
    Range::under(vec![b'V'])
}

/// No name of a user has a zero.
pub(crate) fn key_of(user: &str, access_key: &str) -> Vec<u8> {
    tagged(b'v', &[user.as_bytes(), &[0], access_key.as_bytes()])
}

pub(crate) fn keys_of_user(user: &str) -> Range {
    Range::under(tagged(b'v', &[user.as_bytes(), &[0]]))
}

/// The access key that such a mark is for.
pub(crate) fn key_of_user(mark: &[u8]) -> Result<String, ViewError> {
    let zero = mark.iter().position(|byte| *byte == 0).unwrap_or(mark.len());
    text_of(&mark[zero..])
}

/// No key of an object has a zero, so uploads are in the order of their keys, and those of one key in that of their ids.
pub(crate) fn upload(directory: InodeId, key: &[u8], id: InodeId) -> Vec<u8> {
    tagged(b'u', &[&directory.get().to_be_bytes(), key, &[0], &id.get().to_be_bytes()])
}

/// Uploads to keys of a bucket that begin with `prefix`.
pub(crate) fn uploads(directory: InodeId, prefix: &[u8]) -> Range {
    Range::under(tagged(b'u', &[&directory.get().to_be_bytes(), prefix]))
}

/// The least that is behind every upload to `key`, and not behind one to any later key.
pub(crate) fn behind_uploads(directory: InodeId, key: &[u8]) -> Vec<u8> {
    tagged(b'u', &[&directory.get().to_be_bytes(), key, &[1]])
}

pub(crate) fn all_uploads() -> Range {
    Range::under(vec![b'u'])
}

pub(crate) fn aborted_upload(id: InodeId) -> Vec<u8> {
    number(b'c', id.get() % ABORTED_UPLOAD_SLOTS)
}

pub(crate) fn all_parts() -> Range {
    Range::under(vec![b'U'])
}

pub(crate) fn part(upload: InodeId, number: u16) -> Vec<u8> {
    tagged(b'U', &[&upload.get().to_be_bytes(), &number.to_be_bytes()])
}

pub(crate) fn parts(upload: InodeId) -> Range {
    Range::under(number(b'U', upload.get()))
}

/// The public key in the key of its row.
pub(crate) fn public_key_of(key: &[u8]) -> Result<PublicKey, ViewError> {
    let mut reader = Reader::new(key);
    let public = PublicKey::from_bytes(reader.take()?);
    reader.end(public)
}

/// The public key and the session in the mark of one that belongs to a key.
pub(crate) fn session_of_mark(mark: &[u8]) -> Result<(PublicKey, SessionId), ViewError> {
    let mut reader = Reader::new(mark);
    let owned = (PublicKey::from_bytes(reader.take()?), SessionId::new(reader.u64()?));
    reader.end(owned)
}

/// The text in the key of a bucket, an access key, a user or a node.
pub(crate) fn text_of(key: &[u8]) -> Result<String, ViewError> {
    let text = key.get(1..).unwrap_or_default().to_vec();
    String::from_utf8(text)
        .map_err(|_| ViewError::Row { key: show(key), reason: "the key is not valid text".to_owned() })
}

fn block_part(block: BlockId) -> [u8; 13] {
    let mut part = [0; 13];
    part[..8].copy_from_slice(&block.inode().get().to_be_bytes());
    part[8..12].copy_from_slice(&block.number().to_be_bytes());
    part[12] = GROUP_INDEX;
    part
}

/// The key as people may be shown it: the tag, then hexadecimal digits.
pub(crate) fn show(key: &[u8]) -> String {
    match key.split_first() {
        Some((tag, rest)) => {
            let digits: String = rest.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{}:{digits}", tag.escape_ascii())
        }
        None => "no key".to_owned(),
    }
}
