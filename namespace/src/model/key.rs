//! The keys of the state: one tag byte, then big-endian numbers, so that byte order equals numeric order.
//!
//! | key | value |
//! |---|---|
//! | `S` | [`SystemRow`](crate::model::SystemRow): cluster, time, counters |
//! | `n` directory name | [`EntryRow`](crate::model::EntryRow): a directory entry with its inode, or its number; the root under directory 0 and no name |
//! | `d` directory | [`DirectoryRow`](crate::model::DirectoryRow): its parent and name, times, sums |
//! | `i` inode | [`LinkRow`](crate::model::LinkRow): directory and name of a file |
//! | `h` inode | [`InodeRow`](crate::model::InodeRow) of an inode with several names or none (module `home`) |
//! | `e` inode offset | [`ExtentRow`](crate::model::ExtentRow): the extent that starts at this offset |
//! | `b` block | [`BlockRow`](crate::model::BlockRow) |
//! | `l` inode | [`LeaseRow`](crate::model::LeaseRow): the writer of the file |
//! | `a` session block | nothing: a preallocated block |
//! | `s` session | [`SessionRow`](crate::model::SessionRow) |
//! | `q` session slot | [`ResultRow`](crate::model::ResultRow): the stored reply to an operation |
//! | `o` session inode | nothing: a file that the session writes |
//! | `Q` uid name | the id of the session of a named writer |
//! | `@` period uid client number | [`Reply`](crate::model::Reply): the result of a relayed call |
//! | `@` period session sequence, `@` period block | the same for a commit of an expired session, and for the replay of a journal |
//! | `g` inode | [`GarbageRow`](crate::model::GarbageRow): a removed inode that is not freed yet |
//! | `r` storage due block generation | a replica to delete: nothing, or from level 2 a `RemovalRow` |
//! | `p` inode directory name | nothing: a name of an inode with a row under `h` |
//! | `x` inode name | the value of a long extended attribute |
//! | `k` inode session family owner | [`LocksRow`](crate::model::LocksRow): the ranges that one owner has locked |
//! | `K` session inode | nothing: an inode on which the session holds locks |
//! | `f` inode session | [`HandlesRow`](crate::model::HandlesRow): the session's handles on the file |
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
//! | `t` uid item | [`TrashRow`](crate::model::TrashRow): an item in a user's trash |
//! | `T` due uid item | nothing: a trash item, indexed by expiry time |
//! | `z` directory | nothing: a directory with a time to live |
//! | `u` directory key 0 upload | [`UploadRow`](crate::model::UploadRow): a multipart upload |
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
//! | `4` provider 0 subject | the name of the user that the subject signs in as |
//! | `5` `u` uid, `5` `g` gid | the name of the user or group |
//! | `5` `n` | [`AccountCounters`](crate::model::sign_on::AccountCounters) |
//! | `5` `r` provider 0 subject | [`RevocationRow`](crate::model::sign_on::RevocationRow) |
//! | `5` `s` uid origin, `5` `t` gid selector | [`Revocation`](crate::model::account_history::Revocation): a removed user or group |
//! | `5` `f` name | the current name of the user that reserves this former one |
//! | `5` `v` name | nothing: a name that a user has given up |
//! | `5` `c` claim | the name of the group that this value in a token selects |
//! | `5` `e` entry | the id that the cluster has chosen for an entry of the directory |
//! | `5` `p` id | nothing: an id that a `5` `e` row has |
//! | `5` `o` name | [`NamedPolicyRow`](crate::model::s3_rights::NamedPolicyRow) |
//! | `5` `b` gid | [`S3Rights`](crate::model::s3_rights::S3Rights) of a group |
//! | `5` `a` policy 0 kind id | nothing: the policy is attached to the user (`u`) or group (`g`) |
//! | `5` `m` page | a bitmap of the ids that rows have referred to (module `id_marks`) |
//! | `6` `k` public key | [`LoginRow`](crate::model::sign_on::LoginRow) |
//! | `6` `e` expiry public key | nothing: a login, indexed by expiry time |
//! | `6` `n` user | the number of the user's logins; absent rather than zero |
//! | `7` name | [`GroupRow`](crate::model::sign_on::GroupRow) |
//! | `8` | [`RedatingRow`](crate::model::rewind::RedatingRow): the progress of the sweep after the time was set back |
//! | `9` storage block | nothing: a good or damaged replica |
//! | `0` storage | the bytes of those replicas whose blocks are committed; absent rather than zero |
//! | `&` storage | the id of the datanode that has the volume |
//! | `$` `k` key | [`NamedKeyRow`](crate::model::named_key::NamedKeyRow): an encryption key |
//! | `$` `n` name | the id of the encryption key |
//! | `$` `v` key version | [`KeyVersionRow`](crate::model::named_key::KeyVersionRow): a wrapped secret |
//! | `$` `d` directory | nothing: a directory that sets an encryption key |
//! | `!` `f` directory | [`FeedRow`](crate::model::feed::FeedRow): a change feed |
//! | `!` `e` feed sequence | [`EventRow`](crate::model::feed::EventRow) |
//! | `!` `r` feed end | [`FeedRow`](crate::model::feed::FeedRow): a retired feed, whose events await deletion |
//! | `!` `t` name | [`TargetRow`](crate::model::notification::TargetRow) |
//! | `!` `s` subscription | [`SubscriptionRow`](crate::model::notification::SubscriptionRow) |
//! | `!` `n` subscription | [`SelectionRow`](crate::model::notification::SelectionRow) |
//! | `!` `u` inode | `true`: an open file that owes a `written` event |
//! | `!` `x` directory | [`TransferRow`](crate::model::transfer::TransferRow) |
//! | `!` `p` directory bucket path | [`TouchedRow`](crate::model::transfer::TouchedRow) |

mod decode;
mod encryption;
mod feeds;
mod journals;
mod relay;
mod replica_index;
mod sign_on;
mod snapshots;
mod stripes;
mod versions;

use types::lock::{LockFamily, LockOwner};
use types::{BlockId, InodeId, JobId, NodeId, SessionId, StorageId, Timestamp, TrashId};

pub(crate) use self::encryption::*;
use crate::model::arguments::DeletedReplica;
use crate::model::identity::PublicKey;
use crate::model::path::EntryRef;
use crate::model::view::ViewError;
pub(crate) use decode::*;
pub(crate) use feeds::*;
pub(crate) use journals::*;
pub(crate) use relay::*;
pub(crate) use replica_index::*;
pub(crate) use sign_on::*;
pub(crate) use snapshots::*;
pub(crate) use stripes::*;
pub(crate) use versions::*;

/// The key of the system row, which holds the counters.
pub(crate) const SYSTEM: &[u8] = b"S";
/// The key of the row of signing keys for block tokens.
pub(crate) const TOKEN_KEYS: &[u8] = b"Y";

/// The key of the row of cluster policies.
pub(crate) const POLICY: &[u8] = b"P";
/// The key of the row of paused background tasks.
pub(crate) const PAUSED_TASKS: &[u8] = b"j";
/// The key of the row of incidents.
pub(crate) const INCIDENTS: &[u8] = b"X";
/// The key of the row of backup times.
pub(crate) const BACKUPS: &[u8] = b"R";
/// The key of the row that exists while rows are redated.
pub(crate) const REDATING: &[u8] = b"8";
/// The key of the row of storage classes.
pub(crate) const CLASSES: &[u8] = b"2";

/// Aborted uploads share this many rows, so that their records need no expiry.
const ABORTED_UPLOAD_SLOTS: u64 = 4096;
/// A block key ends in the index inside an erasure-coded group, which is always zero so far.
const GROUP_INDEX: u8 = 0;

/// A half-open range of keys: `from <= key < to`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyRange {
    pub(crate) from: Vec<u8>,
    pub(crate) to: Vec<u8>,
}

impl KeyRange {
    /// Returns the range of all keys that start with `prefix`.
    fn with_prefix(prefix: Vec<u8>) -> Self {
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

    /// Returns the part of the range after `key`.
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

/// Returns the range of the entries that appear in listings.
pub(crate) fn entries(directory: InodeId) -> KeyRange {
    entries_with(directory, b"")
}

/// Returns the range of all entries, including the noncurrent versions in the directory of a bucket.
pub(crate) fn all_entries(directory: InodeId) -> KeyRange {
    KeyRange::with_prefix(entry(directory, b""))
}

/// Returns the range of the listed entries whose names start with `prefix`.
pub(crate) fn entries_with(directory: InodeId, prefix: &[u8]) -> KeyRange {
    let KeyRange { from, to } = KeyRange::with_prefix(entry(directory, prefix));
    KeyRange { from: from.max(entry(directory, &[1])), to }
}

/// Returns the smallest key greater than `key`.
pub(crate) fn successor(key: &[u8]) -> Vec<u8> {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    next
}

pub(crate) fn xattr(inode: InodeId, name: &[u8]) -> Vec<u8> {
    tagged(b'x', &[&inode.get().to_be_bytes(), name])
}

pub(crate) fn xattrs(inode: InodeId) -> KeyRange {
    KeyRange::with_prefix(number(b'x', inode.get()))
}

pub(crate) fn directory(inode: InodeId) -> Vec<u8> {
    number(b'd', inode.get())
}

pub(crate) fn directories() -> KeyRange {
    KeyRange::with_prefix(vec![b'd'])
}

/// Returns the ranges of all rows that can hold an inode.
pub(crate) fn inode_ranges() -> [KeyRange; 2] {
    b"hn".map(|tag| KeyRange::with_prefix(vec![tag]))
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

pub(crate) fn back_links(inode: InodeId) -> KeyRange {
    KeyRange::with_prefix(number(b'p', inode.get()))
}

pub(crate) fn extent(inode: InodeId, offset: u64) -> Vec<u8> {
    tagged(b'e', &[&inode.get().to_be_bytes(), &offset.to_be_bytes()])
}

pub(crate) fn extents(inode: InodeId) -> KeyRange {
    KeyRange::with_prefix(number(b'e', inode.get()))
}

pub(crate) fn all_extents() -> KeyRange {
    KeyRange::with_prefix(vec![b'e'])
}

pub(crate) fn block(block: BlockId) -> Vec<u8> {
    tagged(b'b', &[&block_part(block)])
}

pub(crate) fn blocks() -> KeyRange {
    KeyRange::with_prefix(vec![b'b'])
}

pub(crate) fn lease(inode: InodeId) -> Vec<u8> {
    number(b'l', inode.get())
}

pub(crate) fn session(session: SessionId) -> Vec<u8> {
    number(b's', session.get())
}

pub(crate) fn sessions() -> KeyRange {
    KeyRange::with_prefix(vec![b's'])
}

pub(crate) fn result(session: SessionId, slot: u16) -> Vec<u8> {
    tagged(b'q', &[&session.get().to_be_bytes(), &slot.to_be_bytes()])
}

pub(crate) fn results(session: SessionId) -> KeyRange {
    KeyRange::with_prefix(number(b'q', session.get()))
}

pub(crate) fn open_file(session: SessionId, inode: InodeId) -> Vec<u8> {
    tagged(b'o', &[&session.get().to_be_bytes(), &inode.get().to_be_bytes()])
}

pub(crate) fn open_files(session: SessionId) -> KeyRange {
    KeyRange::with_prefix(number(b'o', session.get()))
}

pub(crate) fn lock(inode: InodeId, family: LockFamily, owner: LockOwner) -> Vec<u8> {
    let inode = inode.get().to_be_bytes();
    let session = owner.session.get().to_be_bytes();
    let number = [family.number()];
    tagged(b'k', &[&inode, &session, &number, &owner.owner.to_be_bytes()])
}

pub(crate) fn locks(inode: InodeId) -> KeyRange {
    KeyRange::with_prefix(number(b'k', inode.get()))
}

pub(crate) fn locks_of_session(inode: InodeId, session: SessionId) -> KeyRange {
    KeyRange::with_prefix(tagged(b'k', &[&inode.get().to_be_bytes(), &session.get().to_be_bytes()]))
}

pub(crate) fn locked_inode(session: SessionId, inode: InodeId) -> Vec<u8> {
    tagged(b'K', &[&session.get().to_be_bytes(), &inode.get().to_be_bytes()])
}

pub(crate) fn locked_inodes(session: SessionId) -> KeyRange {
    KeyRange::with_prefix(number(b'K', session.get()))
}

pub(crate) fn handle(inode: InodeId, session: SessionId) -> Vec<u8> {
    tagged(b'f', &[&inode.get().to_be_bytes(), &session.get().to_be_bytes()])
}

pub(crate) fn handles(inode: InodeId) -> KeyRange {
    KeyRange::with_prefix(number(b'f', inode.get()))
}

pub(crate) fn opened_inode(session: SessionId, inode: InodeId) -> Vec<u8> {
    tagged(b'F', &[&session.get().to_be_bytes(), &inode.get().to_be_bytes()])
}

pub(crate) fn opened_inodes(session: SessionId) -> KeyRange {
    KeyRange::with_prefix(number(b'F', session.get()))
}

pub(crate) fn pending(session: SessionId, block: BlockId) -> Vec<u8> {
    tagged(b'a', &[&session.get().to_be_bytes(), &block_part(block)])
}

pub(crate) fn all_pending() -> KeyRange {
    KeyRange::with_prefix(vec![b'a'])
}

pub(crate) fn pending_of(session: SessionId) -> KeyRange {
    KeyRange::with_prefix(number(b'a', session.get()))
}

pub(crate) fn delegation(directory: InodeId) -> Vec<u8> {
    number(b'D', directory.get())
}

pub(crate) fn delegations() -> KeyRange {
    KeyRange::with_prefix(vec![b'D'])
}

pub(crate) fn delegation_below(ancestor: InodeId, directory: InodeId) -> Vec<u8> {
    tagged(b'E', &[&ancestor.get().to_be_bytes(), &directory.get().to_be_bytes()])
}

pub(crate) fn delegations_below(ancestor: InodeId) -> KeyRange {
    KeyRange::with_prefix(number(b'E', ancestor.get()))
}

/// Returns the ranges of all rows that belong to delegations.
pub(crate) fn delegation_ranges() -> [KeyRange; 3] {
    b"DEH".map(|tag| KeyRange::with_prefix(vec![tag]))
}

pub(crate) fn holder(session: SessionId) -> Vec<u8> {
    number(b'H', session.get())
}

pub(crate) fn garbage(inode: InodeId) -> Vec<u8> {
    number(b'g', inode.get())
}

pub(crate) fn all_garbage() -> KeyRange {
    KeyRange::with_prefix(vec![b'g'])
}

pub(crate) fn removal(storage: StorageId, replica: &DeletedReplica) -> Vec<u8> {
    let due = replica.due.nanos().to_be_bytes();
    tagged(b'r', &[storage.as_bytes(), &due, &block_part(replica.block), &replica.generation.get().to_be_bytes()])
}

/// Returns the range of the removals of a storage that are due at `now`.
pub(crate) fn removals_due(storage: StorageId, now: Timestamp) -> KeyRange {
    let from = tagged(b'r', &[storage.as_bytes()]);
    let to = KeyRange::with_prefix(tagged(b'r', &[storage.as_bytes(), &now.nanos().to_be_bytes()])).to;
    KeyRange { from, to }
}

/// Returns the range of all removals of a storage, ordered by due time.
pub(crate) fn removals(storage: StorageId) -> KeyRange {
    KeyRange::with_prefix(tagged(b'r', &[storage.as_bytes()]))
}

pub(crate) fn all_removals() -> KeyRange {
    KeyRange::with_prefix(vec![b'r'])
}

pub(crate) fn trash_item(uid: u32, item: TrashId) -> Vec<u8> {
    tagged(b't', &[&uid.to_be_bytes(), &item.get().to_be_bytes()])
}

/// Returns the range of a user's trash items, oldest first.
pub(crate) fn trash_of(uid: u32) -> KeyRange {
    KeyRange::with_prefix(tagged(b't', &[&uid.to_be_bytes()]))
}

pub(crate) fn all_trash() -> KeyRange {
    KeyRange::with_prefix(vec![b't'])
}

pub(crate) fn trash_due(due: Timestamp, uid: u32, item: TrashId) -> Vec<u8> {
    tagged(b'T', &[&due.nanos().to_be_bytes(), &uid.to_be_bytes(), &item.get().to_be_bytes()])
}

/// Returns the range of the expiry index for the trash items that have expired at `now`.
pub(crate) fn trash_due_by(now: Timestamp) -> KeyRange {
    let to = KeyRange::with_prefix(tagged(b'T', &[&now.nanos().to_be_bytes()])).to;
    KeyRange { from: vec![b'T'], to }
}

pub(crate) fn ttl_directory(directory: InodeId) -> Vec<u8> {
    number(b'z', directory.get())
}

/// Returns the range of the index of directories with a TTL.
pub(crate) fn ttl_directories() -> KeyRange {
    KeyRange::with_prefix(vec![b'z'])
}

pub(crate) fn node(node: NodeId) -> Vec<u8> {
    number(b'N', node.get())
}

pub(crate) fn nodes() -> KeyRange {
    KeyRange::with_prefix(vec![b'N'])
}

pub(crate) fn draining_volume(storage: StorageId) -> Vec<u8> {
    tagged(b'W', &[storage.as_bytes()])
}

pub(crate) fn draining_volumes() -> KeyRange {
    KeyRange::with_prefix(vec![b'W'])
}

pub(crate) fn identity(public: &PublicKey) -> Vec<u8> {
    tagged(b'I', &[public.as_bytes()])
}

pub(crate) fn session_of_key(public: &PublicKey, session: SessionId) -> Vec<u8> {
    tagged(b'w', &[public.as_bytes(), &session.get().to_be_bytes()])
}

pub(crate) fn sessions_of_key(public: &PublicKey) -> KeyRange {
    KeyRange::with_prefix(tagged(b'w', &[public.as_bytes()]))
}

pub(crate) fn node_key(name: &str) -> Vec<u8> {
    tagged(b'M', &[name.as_bytes()])
}

pub(crate) fn node_keys() -> KeyRange {
    KeyRange::with_prefix(vec![b'M'])
}

pub(crate) fn invitation(name: &str) -> Vec<u8> {
    tagged(b'm', &[name.as_bytes()])
}

pub(crate) fn invitations() -> KeyRange {
    KeyRange::with_prefix(vec![b'm'])
}

pub(crate) fn job(job: JobId) -> Vec<u8> {
    number(b'J', job.get())
}

pub(crate) fn jobs() -> KeyRange {
    KeyRange::with_prefix(vec![b'J'])
}

pub(crate) fn bucket(name: &str) -> Vec<u8> {
    tagged(b'B', &[name.as_bytes()])
}

pub(crate) fn buckets() -> KeyRange {
    KeyRange::with_prefix(vec![b'B'])
}

pub(crate) fn access_key(id: &str) -> Vec<u8> {
    tagged(b'A', &[id.as_bytes()])
}

pub(crate) fn access_keys() -> KeyRange {
    KeyRange::with_prefix(vec![b'A'])
}

pub(crate) fn user(name: &str) -> Vec<u8> {
    tagged(b'V', &[name.as_bytes()])
}

pub(crate) fn users() -> KeyRange {
    KeyRange::with_prefix(vec![b'V'])
}

/// Returns the index key from a user to an access key. Zero is a safe separator, because user names cannot contain it.
pub(crate) fn user_key_index(user: &str, access_key: &str) -> Vec<u8> {
    tagged(b'v', &[user.as_bytes(), &[0], access_key.as_bytes()])
}

pub(crate) fn keys_of_user(user: &str) -> KeyRange {
    KeyRange::with_prefix(tagged(b'v', &[user.as_bytes(), &[0]]))
}

/// Returns the id of the access key in a key built by [`user_key_index`].
pub(crate) fn access_key_id_of(index_key: &[u8]) -> Result<String, ViewError> {
    let separator = index_key.iter().position(|byte| *byte == 0).unwrap_or(index_key.len());
    text_of(&index_key[separator..])
}

/// Returns the key of an upload. Object keys contain no zero byte, so uploads sort by object key and then by id.
pub(crate) fn upload(directory: InodeId, key: &[u8], id: InodeId) -> Vec<u8> {
    tagged(b'u', &[&directory.get().to_be_bytes(), key, &[0], &id.get().to_be_bytes()])
}

/// Returns the range of a bucket's uploads whose object keys start with `prefix`.
pub(crate) fn uploads(directory: InodeId, prefix: &[u8]) -> KeyRange {
    KeyRange::with_prefix(tagged(b'u', &[&directory.get().to_be_bytes(), prefix]))
}

/// Returns a bound that sorts after all uploads to `key` and before those to any later key.
pub(crate) fn after_uploads(directory: InodeId, key: &[u8]) -> Vec<u8> {
    tagged(b'u', &[&directory.get().to_be_bytes(), key, &[1]])
}

pub(crate) fn all_uploads() -> KeyRange {
    KeyRange::with_prefix(vec![b'u'])
}

pub(crate) fn aborted_upload(id: InodeId) -> Vec<u8> {
    number(b'c', id.get() % ABORTED_UPLOAD_SLOTS)
}

pub(crate) fn all_parts() -> KeyRange {
    KeyRange::with_prefix(vec![b'U'])
}

pub(crate) fn part(upload: InodeId, number: u16) -> Vec<u8> {
    tagged(b'U', &[&upload.get().to_be_bytes(), &number.to_be_bytes()])
}

pub(crate) fn parts(upload: InodeId) -> KeyRange {
    KeyRange::with_prefix(number(b'U', upload.get()))
}

/// Returns the public key in the key of an identity row.
pub(crate) fn public_key_of(key: &[u8]) -> Result<PublicKey, ViewError> {
    let mut reader = KeyReader::new(key);
    let public_key = PublicKey::from_bytes(reader.take()?);
    reader.end(public_key)
}

/// Returns the public key and the session in a key built by [`session_of_key`].
pub(crate) fn session_of_mark(index_key: &[u8]) -> Result<(PublicKey, SessionId), ViewError> {
    let mut reader = KeyReader::new(index_key);
    let parts = (PublicKey::from_bytes(reader.take()?), SessionId::new(reader.u64()?));
    reader.end(parts)
}

/// Returns the name in the key of a bucket, an access key, a user, a group or a node.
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

/// Formats a key for messages: the tag, then hexadecimal digits.
pub(crate) fn show(key: &[u8]) -> String {
    match key.split_first() {
        Some((tag, rest)) => {
            let digits: String = rest.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{}:{digits}", tag.escape_ascii())
        }
        None => "no key".to_owned(),
    }
}
