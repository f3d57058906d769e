//! The refusals that concern sessions, and the leases, locks and delegations that they hold.

subject! {
    sessions:
    LeaseHeld = 11 {
        0 place: String,
        1 holder: SessionId,
        /// The time after which another writer may take over an unrenewed lease, or `None` if no takeover was
        /// requested.
        2 soft_limit: Option<Timestamp>,
    } => Code::LeaseHeld, of place,
        ("is being written by {holder}{}", soft_limit_clause(*soft_limit)),
        remedy ("retry when that writer has closed it, or recover the lease with `ashlar fs recover`");
    LeaseLost = 12 { 0 inode: InodeId } => Code::LeaseLost,
        ("{inode} is not open for writing by this session: it was closed, removed or taken over"),
        remedy ("open it again");
    SessionExpired = 13 { 0 session: SessionId } => Code::SessionExpired,
        ("{session} has ended"), remedy ("open a new session and reopen the files");
    SessionNeeded = 14 => Code::InvalidArgument,
        ("this operation requires a session"), remedy ("open one and send a sequence number");
    BadSequence = 15 { 0 session: SessionId, 1 sequence: Sequence, 2 stored: Sequence } => Code::BadSequence,
        ("{sequence} of {session} is out of order: it was superseded by {stored}"),
        remedy ("number operations from 1 without gaps");
    ClientNameTooLong = 36 { 0 length: u32, 1 limit: u32 } => Code::InvalidArgument,
        ("the client name has {length} bytes; the limit is {limit}");
    BeingRecovered = 80 { 0 place: String } => Code::LeaseHeld, of place,
        ("is being recovered after its writer was lost"), remedy ("retry in a moment");
    LockConflict = 70 { 0 inode: InodeId, 1 held: HeldLock } => Code::LockConflict,
        ("{inode} is locked: {} has a {} lock on the bytes {}", held.owner.session, held.kind, held.range);
    BadLockRange = 71 { 0 range: LockRange } => Code::InvalidArgument,
        ("invalid byte range {range}"), remedy ("the end must not precede the start");
    TooManyLocks = 72 { 0 inode: InodeId, 1 limit: u32 } => Code::NoLocks,
        ("{inode} has reached the limit of {limit} locks"), remedy ("unlock some, or lock longer ranges");
    TooManyLocksHeld = 73 { 0 session: SessionId, 1 limit: u32 } => Code::NoLocks,
        ("{session} has reached the limit of {limit} locks"), remedy ("unlock some");
    /// Never stored: the same operation is applied once the locks are returned.
    LocksDelegated = 390 { 0 inode: InodeId, 1 holder: SessionId } => Code::Busy,
        ("the locks of {inode} are delegated to {holder}"), remedy ("retry in a moment");
    LocksNotDelegable = 391 { 0 inode: InodeId, 1 reason: String } => Code::NotSupported,
        ("the locks of {inode} cannot be delegated: {reason}"), remedy ("request each lock separately");
    LocksNotDelegated = 392 { 0 inode: InodeId } => Code::LeaseLost,
        ("the locks of {inode} are not delegated to this session");
    TooManyOpen = 74 { 0 session: SessionId, 1 limit: u32 } => Code::TooManyOpen,
        ("{session} has reached the limit of {limit} open files"), remedy ("close some");
    NotOpen = 75 { 0 session: SessionId, 1 inode: InodeId } => Code::InvalidArgument,
        ("{session} does not have {inode} open, or closes it more often than it opened it");
    TooManyClosed = 76 { 0 limit: u32 } => Code::InvalidArgument,
        ("one request can close at most {limit} files"), remedy ("send several");
    /// Never stored: the same operation is applied once the delegations are returned.
    Delegated = 270 { 0 delegations: Vec<Delegation> } => Code::Busy,
        ("another client has uncommitted changes here"),
        remedy ("retry in a moment, and run `ashlar admin doctor` if this lasts");
    NotDelegable = 271 { 0 directory: InodeId, 1 reason: String } => Code::NotSupported,
        ("{directory} cannot be delegated: {reason}"), remedy ("commit each change separately");
    DelegationLost = 272 { 0 directory: InodeId } => Code::LeaseLost,
        ("the delegation of {directory} was revoked, because this client did not return it in time"),
        remedy ("repeat the changes");
    OutsideDelegation = 273 { 0 directory: InodeId, 1 inode: InodeId } => Code::InvalidArgument,
        ("the delegation of {directory} does not cover {inode}"), remedy ("commit this change separately");
}
