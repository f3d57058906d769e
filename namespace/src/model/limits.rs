//! Limits on the arguments and the work of one command. Some are lower in tests, so that tests reach them.

use std::time::Duration;

use types::ByteSize;
pub(crate) use types::MAX_FILE;
pub(crate) use types::limits::{
    MAX_EDITS, MAX_PART_LIST, MAX_PARTS, MAX_SNAPSHOTS, MAX_STORAGES, MAX_TARGET, MAX_USER_GROUPS,
};

/// The maximum replication factor, and the maximum length of a pipeline.
pub(crate) const MAX_REPLICATION: u8 = 32;
pub(crate) const MAX_BLOCK_SIZE: ByteSize = ByteSize::new(64 << 30);
/// The minimum TTL of a directory. The leader does not scan more often than this.
pub(crate) const MIN_TTL: Duration = Duration::from_secs(1);
/// The maximum length of an inline file, and the upper bound for the setting `inline_max`.
pub const MAX_INLINE: ByteSize = ByteSize::new(64 << 10);
/// Permission bits, setuid, setgid and sticky.
pub(crate) const MAX_MODE: u32 = 0o7777;
/// The maximum number of blocks that one attribute change rewrites.
pub(crate) const MAX_BLOCKS_CHANGED: u32 = 10_000;
/// The maximum number of extents that one change of storage class, or one query of its progress, visits.
pub(crate) const MAX_RECLASSIFIED: usize = if cfg!(test) { 3 } else { 4096 };
/// The maximum number of blocks that one command preallocates.
pub const MAX_ALLOCATED: usize = 64;
/// The maximum number of preallocated blocks that a session holds.
pub const MAX_PENDING: usize = 1024;
/// The maximum number of extents that one command joins.
pub(crate) const MAX_JOINED: usize = 512;
/// The maximum number of extents that one command removes from a file or moves to another.
pub(crate) const MAX_EXTENTS: u32 = if cfg!(test) { 5 } else { 10_000 };
/// The maximum number of extents that one command clones.
pub(crate) const MAX_CLONED: usize = if cfg!(test) { 3 } else { 4096 };
/// The maximum number of files that one command concatenates.
pub(crate) const MAX_CONCATENATED: usize = 10_000;
/// The maximum number of extents that one command assembles or copies into an object: enough for 5 TiB in 128 MiB
/// blocks.
pub(crate) const MAX_OBJECT_EXTENTS: usize = if cfg!(test) { 64 } else { 1 << 16 };
/// The number of extended attributes that an inode may have regardless of their size.
pub(crate) const MAX_XATTRS: usize = 128;
/// The maximum total size of more than [`MAX_XATTRS`] attributes: their values, and their names with a terminator. Linux
/// lists at most 64 KiB of names, which include those that the cluster adds.
pub(crate) const MAX_XATTRS_SIZE: usize = 60 << 10;
pub(crate) const MAX_XATTR_NAME: usize = 255;
pub(crate) const MAX_XATTR_VALUE: usize = 64 << 10;
/// The maximum length of an attribute value in the inode row, in bytes. Longer values get separate rows.
pub(crate) const SMALL_XATTR: usize = 256;
/// The maximum total length of the values in an inode row. A value that would exceed it gets a separate row.
pub(crate) const SMALL_XATTRS: usize = 1 << 10;
/// The maximum number of entries whose permissions one recursive delete checks.
pub(crate) const MAX_CHECKED: usize = 20_000;
/// The maximum number of entries, blocks or leases that one bounded step processes.
pub(crate) const MAX_STEP: u32 = 10_000;
/// The maximum number of leases that `CloseSession` releases directly.
pub(crate) const CLOSE_LEASES: u32 = 1000;
/// The maximum number of sessions that end immediately when their key is revoked.
pub(crate) const REVOKED_SESSIONS: usize = 100;
/// The maximum number of leases that each of those sessions loses immediately.
pub(crate) const REVOKED_LEASES: u32 = 100;
/// The maximum number of locked ranges on one inode, over all owners.
pub(crate) const MAX_LOCKS_OF_INODE: u32 = 2048;
/// The maximum number of locked ranges of one session, over all inodes.
pub(crate) const MAX_LOCKS_OF_SESSION: u32 = 1 << 16;
/// The number of locked ranges from which a session gets no lock delegation. A delegation counts as one range.
pub(crate) const MAX_LOCKS_OF_DELEGATE: u32 = 1024;
/// The maximum number of open files of one session.
pub(crate) const MAX_HANDLES_OF_SESSION: u32 = 1 << 18;
/// The maximum number of handles of one session on one file.
pub(crate) const MAX_HANDLES_OF_INODE: u32 = 1 << 30;
/// The maximum number of files that one command closes.
pub(crate) const MAX_CLOSED: usize = 1000;
/// The maximum number of reads that one command records.
pub(crate) const MAX_NOTED: usize = 1000;
/// The number of results stored for a session, which also limits its outstanding operations.
pub(crate) const RESULT_SLOTS: u64 = 1024;
/// The maximum link count, as on ext4.
pub(crate) const MAX_LINKS: u32 = 65_000;
/// The maximum length of a client name, host, rack or address, in bytes.
pub(crate) const MAX_TEXT: usize = 255;
/// The maximum number of active jobs.
pub(crate) const MAX_JOBS: usize = 64;
/// The number of ended jobs that are kept.
pub(crate) const MAX_JOBS_KEPT: usize = if cfg!(test) { 4 } else { 200 };
/// The minimum bandwidth of a balance, per second. With less, datanodes would time out while copying a block.
pub(crate) const MIN_BANDWIDTH: ByteSize = ByteSize::mib(1);
/// The maximum length of a job's descriptive texts, in bytes.
pub(crate) const MAX_JOB_TEXT: usize = 1 << 10;
/// The maximum number of users below level 4, where each change scans them all.
pub(crate) const MAX_UNINDEXED_USERS: usize = if cfg!(test) { 4 } else { 10_000 };
pub(crate) const MAX_USERS: usize = if cfg!(test) { 4 } else { 1_000_000 };
pub(crate) const MAX_GROUPS: u32 = if cfg!(test) { 4 } else { 1_000_000 };
/// The maximum number of subjects that sign in as one user.
pub(crate) const MAX_USER_SUBJECTS: usize = if cfg!(test) { 2 } else { 16 };
/// The maximum number of former names that a user reserves.
pub(crate) const MAX_FORMER_NAMES: usize = if cfg!(test) { 2 } else { 16 };
/// The maximum number of logins of one user, including expired ones that are not removed yet.
pub(crate) const MAX_USER_LOGINS: u32 = if cfg!(test) { 3 } else { 100_000 };
/// The longest time for which a login is valid without a renewal.
pub const MAX_LOGIN_LIFETIME: Duration = Duration::from_secs(30 * 24 * 3600);
/// The maximum number of logins that one command removes.
pub(crate) const MAX_EXPIRED_LOGINS: u32 = 1000;
/// The maximum number of users, and of groups, that one command imports.
pub const MAX_IMPORTED: usize = 256;
/// The maximum number of taken ids that an allocation skips.
pub(crate) const MAX_ID_PROBES: usize = if cfg!(test) { 3 } else { 10_000 };
/// The maximum number of access keys of one user.
pub(crate) const MAX_USER_KEYS: usize = if cfg!(test) { 3 } else { 1000 };
/// The maximum number of node keys, and of invitations.
pub(crate) const MAX_NODE_KEYS: usize = if cfg!(test) { 4 } else { 10_000 };
/// The maximum number of uid ranges that one key may act for.
pub(crate) const MAX_ACTS_FOR: usize = 64;
/// The lowest id of a datanode. Lower ids belong to namenodes.
pub(crate) const FIRST_DATANODE: u64 = 100;
/// The maximum number of delegations of one session.
pub(crate) const MAX_DELEGATIONS: usize = if cfg!(test) { 4 } else { 512 };
/// The maximum number of ancestors of a delegated directory.
pub(crate) const MAX_DELEGATION_DEPTH: usize = 64;
/// The maximum number of snapshot schedules of one directory.
pub(crate) const MAX_SCHEDULES: usize = 8;
/// The shortest interval of a snapshot schedule.
pub(crate) const MIN_SNAPSHOT_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of versions and uploads that one command expires.
pub(crate) const MAX_EXPIRED: usize = 256;
/// The maximum number of objects that one command turns into versions.
pub(crate) const MAX_SEALED: usize = if cfg!(test) { 3 } else { 1000 };
/// The maximum number of write journals in the cluster. A snapshot examines each of them.
pub(crate) const MAX_JOURNALS: u64 = 4096;
/// The maximum number of change feeds.
pub(crate) const MAX_FEEDS: u32 = if cfg!(test) { 8 } else { 1024 };
/// The maximum number of change feeds that a user other than the superuser enables. It bounds the events of one change.
pub(crate) const MAX_FEEDS_OF_USER: u32 = if cfg!(test) { 3 } else { 16 };
/// The maximum number of notification targets, and the size of the settings of each. All of them fit into one reply.
pub(crate) const MAX_TARGETS: u32 = if cfg!(test) { 3 } else { 100 };
pub const MAX_SEALED_TARGET: usize = 32 << 10;
/// The maximum number of subscriptions, and the size of the last error of each. All of them fit into one reply.
pub(crate) const MAX_SUBSCRIPTIONS: u32 = if cfg!(test) { 6 } else { 1024 };
pub const MAX_DELIVERY_ERROR: usize = 512;
/// The number of subscriptions of one owner's buckets beyond which only the superuser adds more.
pub(crate) const MAX_SUBSCRIPTIONS_OF_USER: u32 = if cfg!(test) { 4 } else { 100 };
/// The maximum number of hard links under which a change of a file is reported.
pub(crate) const MAX_REPORTED_LINKS: usize = 128;
/// The maximum number of different restrictions on the path of an event. With more, only the superuser sees it.
pub(crate) const MAX_RESTRICTIONS: usize = 64;
/// The maximum number of transfers whose steps are hidden from subscriptions. Each command with events reads them all.
pub(crate) const MAX_TRANSFERS: u32 = if cfg!(test) { 3 } else { 64 };
/// The maximum number of touched paths whose results one command reports. Each takes several reads.
pub(crate) const MAX_REPORTED_PATHS: usize = if cfg!(test) { 3 } else { 512 };
/// The maximum number of events that one query examines.
pub(crate) const MAX_EXAMINED_EVENTS: usize = if cfg!(test) { 5 } else { 10_000 };

/// The maximum number of named policies.
pub(crate) const MAX_NAMED_POLICIES: u32 = if cfg!(test) { 4 } else { 100_000 };
/// The maximum length of a named policy, or of the policy of a key, in bytes.
pub const MAX_POLICY_DOCUMENT: usize = 20 << 10;
/// The maximum total length of the policies of a user and its groups, which one reply carries, in bytes.
pub(crate) const MAX_EFFECTIVE_POLICIES: usize = if cfg!(test) { 100 } else { 1 << 20 };
