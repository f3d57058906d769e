//! The refusals that concern blocks and their replicas.

subject! {
    blocks:
    StaleGeneration = 16 { 0 block: BlockId, 1 given: GenStamp, 2 current: GenStamp } => Code::StaleGeneration,
        ("{block} is at {current}, not {given}: its writer was superseded, or it was recovered"),
        remedy ("query its state again");
    NoSuchBlock = 17 { 0 block: BlockId } => Code::NoSuchBlock,
        ("{block} does not exist; its file was removed, or the block was abandoned");
    NotLastBlock = 18 { 0 block: BlockId } => Code::NoSuchBlock,
        ("{block} is not the open block of its file"), remedy ("only the open block can be changed");
    BlockOpen = 19 { 0 block: BlockId } => Code::InvalidArgument,
        ("{block} is still being written"), remedy ("finish or abandon it first");
    BlockVisible = 20 { 0 block: BlockId, 1 length: ByteSize } => Code::InvalidArgument,
        ("{block} already has {length} visible to readers and cannot be dropped or shortened"),
        remedy ("complete the file");
    BlockLength = 21 { 0 block: BlockId, 1 length: ByteSize, 2 limit: ByteSize } => Code::InvalidArgument,
        ("invalid length {length} for {block}: blocks of this file hold 1B to {limit}");
    UnknownReplica = 22 { 0 block: BlockId, 1 storage: StorageId } => Code::InvalidArgument,
        ("{storage} is not in the pipeline of {block}"), remedy ("specify replicas that were assigned to the block");
    NotEnoughReplicas = 23 { 0 block: BlockId, 1 finished: u32, 2 needed: u32 } => Code::NoDatanodes,
        ("{block} is finished on {finished} storages, but {needed} are needed"),
        remedy ("finish it on more, or write it again");
    BadTargets = 24 { 0 inode: InodeId, 1 limit: u32 } => Code::InvalidArgument,
        ("invalid targets for a block of {inode}: none, too many, or duplicates"),
        remedy ("choose 1 to {limit} distinct nodes");
    BadReplication = 25 { 0 replication: u8, 1 limit: u8 } => Code::InvalidArgument,
        ("invalid replication {replication}"), remedy ("choose 1 to {limit}");
    BadBlockSize = 26 { 0 block_size: ByteSize, 1 limit: ByteSize } => Code::InvalidArgument,
        ("invalid block size {block_size}"), remedy ("choose 1B to {limit}");
    TooManyBlocks = 29 { 0 place: String, 1 limit: u32 } => Code::TooLarge, of place,
        ("has more than {limit} blocks, too many to change at once"),
        remedy ("copy it with the new replication instead");
    LastReplica = 32 { 0 block: BlockId, 1 storage: StorageId } => Code::Denied,
        ("cannot remove the replica of {block} on {storage}: no good replica would be left");
    ReplicaInTheWay = 33 { 0 block: BlockId, 1 storage: StorageId } => Code::Busy,
        ("cannot add a replica of {block} on {storage} while an older one is listed there"),
        remedy ("wait until that is deleted");
    NotPending = 60 { 0 block: BlockId } => Code::NoSuchBlock,
        ("{block} is not preallocated for this session: it was used or released, or belongs to another session"),
        remedy ("allocate a new one");
    TooManyPending = 61 { 0 session: SessionId, 1 limit: u32 } => Code::TooLarge,
        ("{session} would hold more than {limit} preallocated blocks"), remedy ("use or release some");
    BadAllocation = 62 { 0 count: u32, 1 limit: u32 } => Code::InvalidArgument,
        ("cannot allocate or release {count} blocks at once"), remedy ("request 1 to {limit}");
}
