//! The client library of Ashlar: files, directories, objects and cluster administration.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use client::{Client, Config, CreateOptions, Path};
//!
//! let config = Config { namenodes: vec!["127.0.0.1:8020".to_owned()], ..Config::default() };
//! let client = Client::connect(config).await?;
//!
//! let path = Path::parse(b"/reports/today")?;
//! let mut writer = client.create(&path, CreateOptions { parents: true, ..CreateOptions::default() }).await?;
//! writer.write_all(b"all is well\n").await?;
//! let attributes = writer.close().await?;
//!
//! let mut reader = client.open(&path).await?;
//! let mut content = Vec::new();
//! while let Some(chunk) = reader.next_chunk().await? {
//!     content.extend_from_slice(&chunk);
//! }
//! assert_eq!(attributes.length.get(), content.len() as u64);
//! client.close().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Invariants
//!
//! Tests cite these invariants by number.
//!
//! 1. A mutation is applied exactly once, however often it is retried: every attempt carries the same session and
//!    sequence number.
//! 2. Every operation ends by its deadline, with a reply or with an error that names the unreachable server.
//! 3. The application sees no error that another namenode, another replica or a brief wait would have avoided.
//! 4. A read returns exactly the bytes that were written, or an error: the client verifies each chunk against a
//!    checksum that the writer computed.
//! 5. Reads are monotonic: no reply is older than the newest reply received before the request, regardless of which
//!    namenodes sent the two.
//! 6. Memory and queues are bounded: operations in flight, a writer's unacknowledged packets, a reader's read-ahead.
//! 7. A replica is reported as holding a block only if it acknowledged every byte at the requested durability level.
//! 8. No position of the key stream of a block encrypts two plaintexts.

mod admin;
mod blocks;
mod client;
mod files;
pub mod health;
mod metadata;
mod model;
pub mod objects;
mod snapshot_copy;

// Rust compiles the future of an `async fn` again in every crate that awaits it, unless it is boxed; see decision 0099.
use async_recursion::async_recursion as boxed;

pub use admin::Admin;
pub use admin::account_transfer::AccountExport;
pub use admin::accounts::{DirectoryLookup, FoundAccounts};
pub use admin::activity::{ClientActivity, LoadSample, UserActivity};
pub use admin::audit::AuditEntry;
pub use admin::backup::Backup;
pub use admin::balance::{BalanceOptions, BalanceOutline, BalanceVolume};
pub use admin::class_cache::ClassCache;
pub use admin::classes::{ClassUsage, StageUsage};
pub use admin::examine::{BrokenLink, DatanodeSigns, Examined, StuckFile};
pub use admin::fsck::encryption::{EncryptionFinding, EncryptionProblem};
pub use admin::fsck::{
    BlockCondition, CheckedBlock, CheckedStripe, DetailedFinding, Finding, Found, Fsck, Looked, ReplicaPlace,
};
pub use admin::identities::{ExpelledNode, Invitation, JoinedNode, ParseInvitationError};
pub use admin::incidents::{Incident, IncidentKind};
pub use admin::jobs::{
    Background, BackgroundTask, HeldBlock, HoldReason, Job, JobAction, JobPlan, JobState, StandingJob, TaskPause,
};
pub use admin::key_uses::{EncryptionKeyInventory, EncryptionKeyUse, EncryptionKeyUseKind};
pub use admin::named_keys::{
    ChangedEncryptionKey, EncryptionKey, EncryptionKeyChange, EncryptionKeyChoosers, EncryptionKeyState,
    EncryptionKeyUses, RewrappedKeys,
};
pub use admin::namenodes::{NamenodeDetails, StopNotice};
pub use admin::network::{NetworkReport, OldKeyPeer};
pub use admin::policies::PolicyState;
pub use admin::protection::Margin;
pub use admin::reencryption::{OldCopies, Reencryption, ReencryptionKey, ReencryptionProgress, SkippedFile};
pub use admin::sessions::ClientSession;
pub use admin::sign_on::{CallerIdentity, LoginDetails};
pub use admin::space::{Reclaimed, RemovedSpace};
pub use admin::status::{
    DatanodeReport, Held, Liveness, LogStatistics, Member, MemberStatus, Redundancy, SafeMode, ScrubPass, Service,
    StorageReport, Tally,
};
pub use admin::stripes::{BacklogReason, CodingBacklog, StripeCount, StripeSummary};
pub use admin::upgrade::{NodeLevel, UpgradeStatus};
pub use admin::usage::{DirectoryUsage, RequestedAmounts, StoredAmounts, UsageReport, UserUsage};
pub use admin::users::{NamedUser, UserChange};
pub use admin::volumes::{VolumeDetails, VolumeDrain};
pub use admin::writable::{Writable, WriteRefusal};
pub use client::Client;
pub use files::ancestors::Ancestors;
pub use files::checked_paths::PATH_CHECKS_ATTRIBUTE;
pub use files::content::{Edit, ExtentMap, Written};
pub use files::content_guard::ContentGuard;
pub use files::content_handle::LocatedContent;
pub use files::difference::{ChangeKind, SnapshotChange, SnapshotDifference};
pub use files::event_stream::EventStream;
pub use files::leases::LeasedFile;
pub use files::listing::Listing;
pub use files::locations::{ExtentLocation, LocatedFile};
pub use files::locker::{FileLocker, LockGrant};
pub use files::reader::FileReader;
pub use files::relay::{CallId, LeaseGrant, NamedWriter, Relay};
pub use files::status::InodeStatus;
pub use files::trash::{BURIED, TrashItem, Trashed};
pub use files::unnamed::SparseWriter;
pub use files::watcher::Watcher;
pub use files::writer::{FileJournal, FileWriter, StoredBlock};
pub use metadata::credentials::{use_credentials, use_login, use_old_cluster_key};
pub use metadata::login::{Login, LoginError, LoginGrant, LoginSource};
pub use metadata::login_exchange::{LoginClient, LoginRequest};
pub use metadata::watching::{Changed, ChangedChild, Event};
pub use model::account::{Account, AccountSource, Group, KeyOwner, Subject};
pub use model::attributes::{Attributes, Defaults, Durability, Entry, Kind, ParseDurabilityError, Quota, Usage};
pub use model::config::{Config, ReadFrom, User};
pub use model::error::Error;
pub use model::feed::{ChangeFeed, EventPage, FeedEvent, FeedRetention};
pub use model::lock::{HeldLock, LockFamily, LockKind, LockRequest};
pub use model::named_key::{DirectoryKeyMode, EncryptedDirectory, EncryptionKeyVersion};
pub use model::options::ContentOptions;
pub use model::options::{
    AppendOptions, AttrChange, CreateOptions, HandleOptions, MkdirOptions, NewHandleFile, NodeOptions, ReleasedHandles,
    XattrMode,
};
pub use model::place::Place;
pub use model::placement::{Copies, DirectoryPolicy, DirectorySetting, InForce, ParseSpreadError, Spread};
pub use model::s3_rights::{EffectiveRights, NamedPolicy, S3Rights};
pub use model::sign_in::{Authentication, IdentityProvider, SignInError};
pub use model::snapshot::{
    Snapshot, SnapshotDirectory, SnapshotOrigin, SnapshotSchedule, SnapshotSpace, SnapshotSummary, Standby,
    is_in_snapshot, snapshots_of,
};
pub use model::storage_class::{ClassCatalog, ClassProgress};
#[doc(hidden)]
pub use snapshot_copy::bandwidth::Bandwidth;
pub use snapshot_copy::mirror::{Mirror, MirrorOptions, MirrorRound};
pub use snapshot_copy::progress::TransferProgress;
pub use snapshot_copy::restore::SnapshotRestoreOptions;
pub use snapshot_copy::verify::MirrorMismatch;

// Types of other crates that appear in this crate's API.
pub use bytes::Bytes;
#[doc(hidden)]
pub use proto::LocalNamenode;
pub use tls::{Credentials, KeyPair, PublicKey};
pub use types::acl::Acl;
pub use types::feed::{ChangedAttribute, EventCause, EventKind, FeedCursor, FeedStart, ParseCursorError};
pub use types::storage_class::{ClassError, ClassStage, CodeChoice, ErasureCode, Medium, StorageClass};
pub use types::{
    BlockId, ByteSize, ClusterId, ClusterLevel, Code, DiskId, ErrorClass, ErrorKind, FeedId, GenStamp, InodeId, JobId,
    Name, NodeId, Path, Reason, SessionId, SnapshotId, StorageId, SubscriptionId, Timestamp, TrashId, VersionId,
};

/// Compiles the examples of the manual.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library.md")]
struct Manual;
