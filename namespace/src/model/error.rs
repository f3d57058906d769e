//! The refusals of commands and queries.

mod class;
mod code;
mod journal;
mod snapshot;
mod stripe;
mod version;

use minicbor::{Decode, Encode};
use types::{
    BlockId, ByteSize, ClusterId, GenStamp, InodeId, JobId, NodeId, PathError, Sequence, SessionId, StorageId,
    Timestamp, TrashId,
};

use crate::model::arguments::Where;
use crate::model::delegation::Delegation;
use crate::model::inode::Kind;
use crate::model::lock::{HeldLock, LockRange};
use crate::model::principal::Right;
use crate::model::usage::QuotaKind;
pub use class::StorageClassError;
pub use journal::JournalError;
pub use snapshot::SnapshotError;
pub use stripe::StripeError;
pub use version::VersionError;

/// A refusal, with the thing it is about and the way out. Stored with the session like any other answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Encode, Decode)]
pub enum Error {
    #[error("the cluster is not formatted yet; retry after the first leader has formatted it")]
    #[n(0)]
    NotFormatted,
    #[error("this cluster is already formatted as {cluster}; a second cluster needs its own directories")]
    #[n(1)]
    AlreadyFormatted {
        #[n(0)]
        cluster: ClusterId,
    },
    #[error("{path:?} is not a valid path: {reason}")]
    #[n(2)]
    InvalidPath {
        #[n(0)]
        path: String,
        #[n(1)]
        reason: String,
    },
    #[error("{path:?} is too long: {reason}")]
    #[n(3)]
    NameTooLong {
        #[n(0)]
        path: String,
        #[n(1)]
        reason: String,
    },
    #[error("{place}: no such file or directory")]
    #[n(4)]
    NotFound {
        #[n(0)]
        place: String,
    },
    #[error("{place} is not a directory")]
    #[n(5)]
    NotDirectory {
        #[n(0)]
        place: String,
    },
    #[error("{place} is a directory; specify a file")]
    #[n(6)]
    IsDirectory {
        #[n(0)]
        place: String,
    },
    #[error("{place} already exists; overwrite it, or choose another name")]
    #[n(7)]
    Exists {
        #[n(0)]
        place: String,
    },
    #[error("the directory {place} is not empty; delete it recursively, or empty it first")]
    #[n(8)]
    NotEmpty {
        #[n(0)]
        place: String,
    },
    #[error("cannot move the directory {from} to {to}, which is inside it")]
    #[n(9)]
    Cycle {
        #[n(0)]
        from: String,
        #[n(1)]
        to: String,
    },
    #[error("the root directory cannot be moved, removed or replaced")]
    #[n(10)]
    RootFixed,
    #[error(
        "{place} is being written by {holder}{}; retry when that writer has closed it, or recover the lease with \
         `ashlar fs recover`",
        until(*soft_limit)
    )]
    #[n(11)]
    LeaseHeld {
        #[n(0)]
        place: String,
        #[n(1)]
        holder: SessionId,
        /// From when on another writer may take over, if the holder is not heard again; absent where nobody asked to.
        #[n(2)]
        soft_limit: Option<Timestamp>,
    },
    #[error("{inode} is not open for writing by this session: it was closed, removed or taken over; open it again")]
    #[n(12)]
    LeaseLost {
        #[n(0)]
        inode: InodeId,
    },
    #[error("{session} has ended; open a new session and reopen the files")]
    #[n(13)]
    SessionExpired {
        #[n(0)]
        session: SessionId,
    },
    #[error("this operation requires a session; open one and send a sequence number")]
    #[n(14)]
    SessionNeeded,
    #[error(
        "{sequence} of {session} is out of order: it was superseded by {stored}; number operations from 1 without gaps"
    )]
    #[n(15)]
    BadSequence {
        #[n(0)]
        session: SessionId,
        #[n(1)]
        sequence: Sequence,
        #[n(2)]
        stored: Sequence,
    },
    #[error(
        "{block} is at {current}, not {given}: its writer was superseded, or it was recovered; query its state again"
    )]
    #[n(16)]
    StaleGeneration {
        #[n(0)]
        block: BlockId,
        #[n(1)]
        given: GenStamp,
        #[n(2)]
        current: GenStamp,
    },
    #[error("{block} does not exist; its file was removed, or the block was abandoned")]
    #[n(17)]
    NoSuchBlock {
        #[n(0)]
        block: BlockId,
    },
    #[error("{block} is not the open block of its file; only the open block can be changed")]
    #[n(18)]
    NotLastBlock {
        #[n(0)]
        block: BlockId,
    },
    #[error("{block} is still being written; finish or abandon it first")]
    #[n(19)]
    BlockOpen {
        #[n(0)]
        block: BlockId,
    },
    #[error("{block} already has {length} visible to readers and cannot be dropped or shortened; complete the file")]
    #[n(20)]
    BlockVisible {
        #[n(0)]
        block: BlockId,
        #[n(1)]
        length: ByteSize,
    },
    #[error("invalid length {length} for {block}: blocks of this file hold 1B to {limit}")]
    #[n(21)]
    BlockLength {
        #[n(0)]
        block: BlockId,
        #[n(1)]
        length: ByteSize,
        #[n(2)]
        limit: ByteSize,
    },
    #[error("{storage} is not in the pipeline of {block}; specify replicas that were assigned to the block")]
    #[n(22)]
    UnknownReplica {
        #[n(0)]
        block: BlockId,
        #[n(1)]
        storage: StorageId,
    },
    #[error(
        "{block} is finished on {finished} storages, but {needed} are needed; finish it on more, or write it again"
    )]
    #[n(23)]
    NotEnoughReplicas {
        #[n(0)]
        block: BlockId,
        #[n(1)]
        finished: u32,
        #[n(2)]
        needed: u32,
    },
    #[error(
        "invalid targets for a block of {inode}: none, too many, or duplicates; choose 1 to {limit} distinct nodes"
    )]
    #[n(24)]
    BadTargets {
        #[n(0)]
        inode: InodeId,
        #[n(1)]
        limit: u32,
    },
    #[error("invalid replication {replication}; choose 1 to {limit}")]
    #[n(25)]
    BadReplication {
        #[n(0)]
        replication: u8,
        #[n(1)]
        limit: u8,
    },
    #[error("invalid block size {block_size}; choose 1B to {limit}")]
    #[n(26)]
    BadBlockSize {
        #[n(0)]
        block_size: ByteSize,
        #[n(1)]
        limit: ByteSize,
    },
    #[error("invalid mode {mode:#o}; use at most 0o7777")]
    #[n(27)]
    BadMode {
        #[n(0)]
        mode: u32,
    },
    #[error("{length} exceeds the limit of {limit} for inline content; write the file as blocks")]
    #[n(28)]
    InlineTooLarge {
        #[n(0)]
        length: ByteSize,
        #[n(1)]
        limit: ByteSize,
    },
    #[error(
        "{place} has more than {limit} blocks, too many to change at once; copy it with the new replication instead"
    )]
    #[n(29)]
    TooManyBlocks {
        #[n(0)]
        place: String,
        #[n(1)]
        limit: u32,
    },
    #[error("{inode} already has a name; complete it without a new name, then rename it")]
    #[n(30)]
    AlreadyNamed {
        #[n(0)]
        inode: InodeId,
    },
    #[error("{inode} has no name yet; specify where to publish it, or abandon it")]
    #[n(31)]
    NameNeeded {
        #[n(0)]
        inode: InodeId,
    },
    #[error("cannot remove the replica of {block} on {storage}: no good replica would be left")]
    #[n(32)]
    LastReplica {
        #[n(0)]
        block: BlockId,
        #[n(1)]
        storage: StorageId,
    },
    #[error(
        "cannot add a replica of {block} on {storage} while an older one is listed there; wait until that is deleted"
    )]
    #[n(33)]
    ReplicaInTheWay {
        #[n(0)]
        block: BlockId,
        #[n(1)]
        storage: StorageId,
    },
    #[error(
        "{storage} belongs to {owner}; only one datanode can serve a disk: remove the disk, or its copy, from the \
         other"
    )]
    #[n(34)]
    StorageTaken {
        #[n(0)]
        storage: StorageId,
        #[n(1)]
        owner: NodeId,
    },
    #[error(
        "a datanode must have 1 to {storages} distinct storages, and host, address and rack of at most {text} bytes"
    )]
    #[n(35)]
    BadNode {
        #[n(0)]
        storages: u32,
        #[n(1)]
        text: u32,
    },
    #[error("the client name has {length} bytes; the limit is {limit}")]
    #[n(36)]
    ClientNameTooLong {
        #[n(0)]
        length: u32,
        #[n(1)]
        limit: u32,
    },
    #[error("{inode} would exceed the maximum length of {limit}; continue in another file")]
    #[n(37)]
    FileTooLarge {
        #[n(0)]
        inode: InodeId,
        #[n(1)]
        limit: ByteSize,
    },
    #[error("{place}: permission denied: uid {uid} has no {right} there")]
    #[n(38)]
    AccessDenied {
        #[n(0)]
        place: String,
        #[n(1)]
        uid: u32,
        #[n(2)]
        right: Right,
    },
    #[error("{place}: operation not permitted: uid {uid} is neither its owner nor the superuser")]
    #[n(39)]
    NotOwner {
        #[n(0)]
        place: String,
        #[n(1)]
        uid: u32,
    },
    #[error(
        "{place}: operation not permitted for uid {uid}: only the superuser can change the owner, and the owner can \
         change the group only to one of its own groups"
    )]
    #[n(40)]
    OwnerFixed {
        #[n(0)]
        place: String,
        #[n(1)]
        uid: u32,
    },
    #[error(
        "{place}: operation not permitted: its directory is sticky, and uid {uid} owns neither the entry nor the \
         directory"
    )]
    #[n(41)]
    Sticky {
        #[n(0)]
        place: String,
        #[n(1)]
        uid: u32,
    },
    #[error("{place} contains more than {limit} entries, too many to check permissions for; remove it in parts")]
    #[n(42)]
    TreeTooLarge {
        #[n(0)]
        place: String,
        #[n(1)]
        limit: u32,
    },
    #[error("{place}: operation not permitted: only the superuser can do this, not uid {uid}")]
    #[n(43)]
    OnlySuperuser {
        #[n(0)]
        place: String,
        #[n(1)]
        uid: u32,
    },
    #[error("bucket {bucket} does not exist; create it first")]
    #[n(90)]
    NoSuchBucket {
        #[n(0)]
        bucket: String,
    },
    #[error("{place}: precondition failed; check the current state and retry")]
    #[n(91)]
    PreconditionFailed {
        #[n(0)]
        place: String,
    },
    #[error("invalid key {key:?}: {reason}; keys are paths below the bucket")]
    #[n(92)]
    BadKey {
        #[n(0)]
        key: String,
        #[n(1)]
        reason: String,
    },
    #[error(
        "invalid bucket name {bucket:?}; use 3 to 63 characters of a-z, 0-9, '-' and '.', with a letter or digit at \
         both ends"
    )]
    #[n(93)]
    BadBucketName {
        #[n(0)]
        bucket: String,
    },
    #[error("invalid access key id {id:?}; use 3 to 128 characters of A-Z, a-z, 0-9, '_', '-' and '.'")]
    #[n(94)]
    BadAccessKey {
        #[n(0)]
        id: String,
    },
    #[error(
        "{place}: quota exceeded: {needed} {counted} would be used, and the limit is {limit}; \
         remove some, or raise the quota"
    )]
    #[n(44)]
    QuotaExceeded {
        #[n(0)]
        place: String,
        #[n(1)]
        counted: QuotaKind,
        #[n(2)]
        limit: u64,
        #[n(3)]
        needed: u64,
    },
    #[error("{name:?} is not a valid attribute name; use up to 255 bytes that begin with user., trusted. or security.")]
    #[n(45)]
    XattrName {
        #[n(0)]
        name: String,
    },
    #[error("{place}: the attribute {name} is longer than {limit} bytes; store it as a file")]
    #[n(46)]
    XattrTooLarge {
        #[n(0)]
        place: String,
        #[n(1)]
        name: String,
        #[n(2)]
        limit: u64,
    },
    #[error("{place}: the attribute {name} already exists")]
    #[n(47)]
    XattrExists {
        #[n(0)]
        place: String,
        #[n(1)]
        name: String,
    },
    #[error("{place}: has no attribute {name}")]
    #[n(48)]
    NoXattr {
        #[n(0)]
        place: String,
        #[n(1)]
        name: String,
    },
    #[error("{place}: the limit of {limit} attributes is reached; remove one")]
    #[n(49)]
    TooManyXattrs {
        #[n(0)]
        place: String,
        #[n(1)]
        limit: u32,
    },
    /// What the caller needs to go on by itself: of `place`, the first `names` names lead to a symbolic link.
    #[error(
        "{}: is a symbolic link to {}, which was not followed; specify its target",
        crate::model::path::show(place),
        String::from_utf8_lossy(target)
    )]
    #[n(50)]
    SymlinkOnTheWay {
        #[n(0)]
        place: Where,
        #[n(1)]
        names: u32,
        #[n(2)]
        #[cbor(with = "minicbor::bytes")]
        target: Vec<u8>,
    },
    #[error("invalid symbolic link target of {length} bytes; use 1 to {limit} bytes without NUL")]
    #[n(51)]
    BadTarget {
        #[n(0)]
        length: u64,
        #[n(1)]
        limit: u64,
    },
    #[error("{place}: not a regular file; it is a symbolic link, a fifo, a socket or a device")]
    #[n(52)]
    NotAFile {
        #[n(0)]
        place: String,
    },
    #[error("{place}: the limit of {limit} hard links is reached; copy the file")]
    #[n(53)]
    TooManyLinks {
        #[n(0)]
        place: String,
        #[n(1)]
        limit: u32,
    },
    #[error("{place}: operation not permitted: a directory cannot have hard links; create a symbolic link to it")]
    #[n(54)]
    LinkDirectory {
        #[n(0)]
        place: String,
    },
    #[error("cannot create a {kind:?} with this operation; specify a fifo, a socket, or a device with its number")]
    #[n(55)]
    BadKind {
        #[n(0)]
        kind: Kind,
    },
    #[error("{place}: operation not permitted: only files and directories can have user attributes")]
    #[n(56)]
    UserXattr {
        #[n(0)]
        place: String,
    },
    #[error("{place}: invalid access control list: {reason}")]
    #[n(100)]
    BadAcl {
        #[n(0)]
        place: String,
        #[n(1)]
        reason: String,
    },
    #[error("{place}: a symbolic link has no access control list; specify its target")]
    #[n(101)]
    AclOfSymlink {
        #[n(0)]
        place: String,
    },
    #[error("{place}: permission denied: only a directory can have a default access control list")]
    #[n(102)]
    DefaultAclOfFile {
        #[n(0)]
        place: String,
    },
    #[error("{inode} is locked: {} has a {} lock on the bytes {}", .held.owner.session, .held.kind, .held.range)]
    #[n(70)]
    LockConflict {
        #[n(0)]
        inode: InodeId,
        #[n(1)]
        held: HeldLock,
    },
    #[error("invalid byte range {range}; the end must not precede the start")]
    #[n(71)]
    BadLockRange {
        #[n(0)]
        range: LockRange,
    },
    #[error("{inode} has reached the limit of {limit} locks; unlock some, or lock longer ranges")]
    #[n(72)]
    TooManyLocks {
        #[n(0)]
        inode: InodeId,
        #[n(1)]
        limit: u32,
    },
    #[error("{session} has reached the limit of {limit} locks; unlock some")]
    #[n(73)]
    TooManyLocksHeld {
        #[n(0)]
        session: SessionId,
        #[n(1)]
        limit: u32,
    },
    #[error("{session} has reached the limit of {limit} open files; close some")]
    #[n(74)]
    TooManyOpen {
        #[n(0)]
        session: SessionId,
        #[n(1)]
        limit: u32,
    },
    #[error("{session} does not have {inode} open, or closes it more often than it opened it")]
    #[n(75)]
    NotOpen {
        #[n(0)]
        session: SessionId,
        #[n(1)]
        inode: InodeId,
    },
    #[error("one request can record at most {limit} reads; send several")]
    #[n(180)]
    TooManyNoted {
        #[n(0)]
        limit: u32,
    },
    #[error("one request can close at most {limit} files; send several")]
    #[n(76)]
    TooManyClosed {
        #[n(0)]
        limit: u32,
    },
    #[error(
        "{block} is not preallocated for this session: it was used or released, or belongs to another session; \
         allocate a new one"
    )]
    #[n(60)]
    NotPending {
        #[n(0)]
        block: BlockId,
    },
    #[error("{session} would hold more than {limit} preallocated blocks; use or release some")]
    #[n(61)]
    TooManyPending {
        #[n(0)]
        session: SessionId,
        #[n(1)]
        limit: u32,
    },
    #[error("cannot allocate or release {count} blocks at once; request 1 to {limit}")]
    #[n(62)]
    BadAllocation {
        #[n(0)]
        count: u32,
        #[n(1)]
        limit: u32,
    },
    #[error(
        "{inode} has more than {limit} extents in the range, too many for one step; change parts of the range first"
    )]
    #[n(63)]
    TooManyExtents {
        #[n(0)]
        inode: InodeId,
        #[n(1)]
        limit: u32,
    },
    #[error("{inode} stores its first {length} inline, so no block can follow; rewrite those bytes as a block")]
    #[n(64)]
    InlineInTheWay {
        #[n(0)]
        inode: InodeId,
        #[n(1)]
        length: ByteSize,
    },
    #[error("{inode} is stored in blocks and accepts no inline content; write the bytes to a block first")]
    #[n(65)]
    StoredInBlocks {
        #[n(0)]
        inode: InodeId,
    },
    #[error(
        "invalid edits of {inode}: send 1 to {limit}, in order and without overlap, either all inline or all in \
         blocks of this request, and use every block"
    )]
    #[n(66)]
    BadEdits {
        #[n(0)]
        inode: InodeId,
        #[n(1)]
        limit: u32,
    },
    #[error("a range of {inode} cannot be cloned onto itself; choose ranges that do not overlap")]
    #[n(67)]
    RangesOverlap {
        #[n(0)]
        inode: InodeId,
    },
    #[error(
        "{inode} is open or has several hard links, and cannot be concatenated to another file; \
         clone it, then remove it"
    )]
    #[n(69)]
    SourceShared {
        #[n(0)]
        inode: InodeId,
    },
    #[error("invalid sources to concatenate to {inode}; specify 1 to {limit} other files")]
    #[n(68)]
    BadSources {
        #[n(0)]
        inode: InodeId,
        #[n(1)]
        limit: u32,
    },
    #[error("{place}: the time to live must be at least {}", nanos(*least_nanos))]
    #[n(106)]
    BadTtl {
        #[n(0)]
        place: String,
        #[n(1)]
        least_nanos: u64,
    },
    #[error("cannot remove {count} expired entries at once; specify at most {limit}")]
    #[n(107)]
    TooManyAged {
        #[n(0)]
        count: u64,
        #[n(1)]
        limit: u32,
    },
    #[error("there is no datanode {}; see ashlar admin report", node.get())]
    #[n(108)]
    UnknownNode {
        #[n(0)]
        node: NodeId,
    },
    #[error("datanode {} is the last one in service and cannot be decommissioned; add another one first", node.get())]
    #[n(109)]
    LastInService {
        #[n(0)]
        node: NodeId,
    },
    #[error("datanode {} is not decommissioned; run ashlar admin decommission first", node.get())]
    #[n(253)]
    NotDecommissioned {
        #[n(0)]
        node: NodeId,
    },
    #[error("{name:?} is not a valid node name: use up to {limit} letters, digits and _ - . (not only digits)")]
    #[n(260)]
    BadNodeName {
        #[n(0)]
        name: String,
        #[n(1)]
        limit: u32,
    },
    #[error(
        "node {name} already has a key; if it was reinstalled, run ashlar admin invite {name} --replace, which \
         revokes the old key"
    )]
    #[n(261)]
    NodeHasKey {
        #[n(0)]
        name: String,
    },
    #[error("there is no node {name} with a key or an invitation")]
    #[n(262)]
    NoNodeKey {
        #[n(0)]
        name: String,
    },
    #[error("the invitation was used, has expired, or was replaced; create a new one with ashlar admin invite")]
    #[n(263)]
    InvitationOver,
    #[error("this key pair is already registered and cannot be shared; generate a new one")]
    #[n(264)]
    KeyPairKnown,
    #[error(
        "the cluster has reached the limit of {limit} nodes with keys or invitations; \
         expel some with ashlar admin expel"
    )]
    #[n(265)]
    TooManyNodeKeys {
        #[n(0)]
        limit: u32,
    },
    #[error("the key of this node was revoked; invite it again with ashlar admin invite")]
    #[n(266)]
    KeyRevoked,
    #[error("a key can act for up to {limit} uid ranges, each written from lowest to highest; correct the ranges")]
    #[n(267)]
    BadActsFor {
        #[n(0)]
        limit: u32,
    },
    #[error("there is no {job}; see ashlar admin job ls")]
    #[n(240)]
    UnknownJob {
        #[n(0)]
        job: JobId,
    },
    #[error("{job} has already ended; see ashlar admin job show {}", job.get())]
    #[n(241)]
    JobEnded {
        #[n(0)]
        job: JobId,
    },
    #[error("{job} is a {kind} that is in progress; wait for it, or cancel it")]
    #[n(242)]
    JobUnderWay {
        #[n(0)]
        job: JobId,
        #[n(1)]
        kind: String,
    },
    #[error("{limit} jobs are in progress; wait for one of them, or cancel one")]
    #[n(243)]
    TooManyJobs {
        #[n(0)]
        limit: u32,
    },
    #[error("{job} is a {kind}, which cannot be paused; cancel it, or let it finish")]
    #[n(244)]
    JobNeverPauses {
        #[n(0)]
        job: JobId,
        #[n(1)]
        kind: String,
    },
    #[error("{job} is a {kind}, which ends by itself and cannot be cancelled")]
    #[n(245)]
    JobNeverStops {
        #[n(0)]
        job: JobId,
        #[n(1)]
        kind: String,
    },
    #[error("a {kind} cannot be started directly; change the service state of the datanode")]
    #[n(246)]
    JobOfService {
        #[n(0)]
        kind: String,
    },
    #[error(
        "invalid balance threshold ({threshold_permille} per mille) or bandwidth ({bandwidth} per second); \
         choose 0.1% to 100%, and 1MiB or more"
    )]
    #[n(247)]
    BadBalance {
        #[n(0)]
        threshold_permille: u32,
        #[n(1)]
        bandwidth: ByteSize,
    },
    #[error("invalid user {name}: {reason}")]
    #[n(249)]
    BadUser {
        #[n(0)]
        name: String,
        #[n(1)]
        reason: String,
    },
    #[error("user {name} has {keys} access keys; remove them first, or together with the user")]
    #[n(250)]
    UserHasKeys {
        #[n(0)]
        name: String,
        #[n(1)]
        keys: u32,
    },
    #[error("the limit of {limit} users is reached; remove some")]
    #[n(251)]
    TooManyUsers {
        #[n(0)]
        limit: u32,
    },
    #[error("user {name} has reached the limit of {limit} access keys; remove some")]
    #[n(252)]
    TooManyUserKeys {
        #[n(0)]
        name: String,
        #[n(1)]
        limit: u32,
    },
    #[error("invalid value for {policy}: {reason}")]
    #[n(248)]
    BadPolicy {
        #[n(0)]
        policy: String,
        #[n(1)]
        reason: String,
    },
    #[error("there is no {item} of uid {uid} in the trash: it was restored or removed, or has expired")]
    #[n(105)]
    NoSuchTrash {
        #[n(0)]
        uid: u32,
        #[n(1)]
        item: TrashId,
    },
    #[error("{place}: no such upload; it was completed, aborted, or never started")]
    #[n(115)]
    NoSuchUpload {
        #[n(0)]
        place: String,
    },
    #[error("{number} is not a valid part number; choose 1 to {limit}")]
    #[n(116)]
    BadPartNumber {
        #[n(0)]
        number: u16,
        #[n(1)]
        limit: u16,
    },
    #[error("part {number} is missing or has changed; list the parts, and upload it again if necessary")]
    #[n(117)]
    NoSuchPart {
        #[n(0)]
        number: u16,
    },
    #[error("invalid part list; specify 1 to {limit} parts in ascending order")]
    #[n(118)]
    BadParts {
        #[n(0)]
        limit: u16,
    },
    #[error("{place}: has changed since it was read; read it again")]
    #[n(119)]
    SourceChanged {
        #[n(0)]
        place: String,
    },
    #[error("{place} is being recovered after its writer was lost; retry in a moment")]
    #[n(80)]
    BeingRecovered {
        #[n(0)]
        place: String,
    },
    #[error(
        "{place} has {length} of inline content, more than its block size of {block_size}, and cannot be appended to; \
         write it again"
    )]
    #[n(81)]
    InlineBeyondBlock {
        #[n(0)]
        place: String,
        #[n(1)]
        length: ByteSize,
        #[n(2)]
        block_size: ByteSize,
    },
    #[error("most of the data to compact in {inode} has been overwritten; plan the compaction again")]
    #[n(82)]
    ExtentsReplaced {
        #[n(0)]
        inode: InodeId,
    },
    #[error("invalid extents to compact in {inode}: specify 1 to {limit}, in order, that fill the block")]
    #[n(83)]
    BadJoin {
        #[n(0)]
        inode: InodeId,
        #[n(1)]
        limit: u32,
    },
    /// Never stored: the same operation is applied once the delegations are returned.
    #[error(
        "another client has uncommitted changes here; retry in a moment, and run `ashlar admin doctor` if this lasts"
    )]
    #[n(270)]
    Delegated {
        #[n(0)]
        delegations: Vec<Delegation>,
    },
    #[error("{directory} cannot be delegated: {reason}; commit each change separately")]
    #[n(271)]
    NotDelegable {
        #[n(0)]
        directory: InodeId,
        #[n(1)]
        reason: String,
    },
    #[error(
        "the delegation of {directory} was revoked, because this client did not return it in time; repeat the changes"
    )]
    #[n(272)]
    DelegationLost {
        #[n(0)]
        directory: InodeId,
    },
    #[error("the delegation of {directory} does not cover {inode}; commit this change separately")]
    #[n(273)]
    OutsideDelegation {
        #[n(0)]
        directory: InodeId,
        #[n(1)]
        inode: InodeId,
    },
    #[error(transparent)]
    #[n(290)]
    Snapshot(
        #[n(0)]
        #[from]
        SnapshotError,
    ),
    #[error(transparent)]
    #[n(300)]
    Version(
        #[n(0)]
        #[from]
        VersionError,
    ),
    #[error(transparent)]
    #[n(310)]
    Journal(
        #[n(0)]
        #[from]
        JournalError,
    ),
    #[error(transparent)]
    #[n(330)]
    Stripe(
        #[n(0)]
        #[from]
        StripeError,
    ),
    #[error(transparent)]
    #[n(340)]
    Class(
        #[n(0)]
        #[from]
        StorageClassError,
    ),
}

/// When the soft limit of a lease ends, for a message.
fn until(soft_limit: Option<Timestamp>) -> String {
    soft_limit.map_or_else(String::new, |end| format!(", whose soft limit ends at {}", rfc3339(end)))
}

pub(crate) fn rfc3339(time: Timestamp) -> humantime::Rfc3339Timestamp {
    humantime::format_rfc3339_seconds(std::time::UNIX_EPOCH + std::time::Duration::from_nanos(time.nanos()))
}

fn nanos(nanos: u64) -> humantime::FormattedDuration {
    humantime::format_duration(std::time::Duration::from_nanos(nanos))
}

impl Error {
    /// The refusal of a path that does not parse.
    pub(crate) fn path(bytes: &[u8], reason: &PathError) -> Self {
        /// Enough of a wrong path to recognise it.
        const SHOWN: usize = 200;
        let path = String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN)]).into_owned();
        match reason {
            PathError::PathTooLong { .. } | PathError::NameTooLong { .. } => {
                Self::NameTooLong { path, reason: reason.to_string() }
            }
            PathError::EmptyName | PathError::DotName { .. } | PathError::BadByte => {
                Self::InvalidPath { path, reason: reason.to_string() }
            }
        }
    }
}
