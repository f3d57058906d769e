//! The data model: rows and their keys, arguments, replies and errors. It depends on no other module of this crate.

pub mod access_key;
pub mod account_history;
pub mod ancestry;
pub(crate) mod arguments;
pub mod audit;
pub mod background_task;
pub mod backup;
pub(crate) mod block;
pub mod bucket;
pub(crate) mod ciphertext;
pub mod class;
pub(crate) mod codec;
pub(crate) mod delegation;
pub mod description;
pub(crate) mod directory;
pub(crate) mod directory_policy;
pub(crate) mod effect;
pub(crate) mod erasures;
pub(crate) mod error;
pub(crate) mod feed;
pub(crate) mod garbage;
pub mod identity;
pub mod incident;
pub(crate) mod inline_content;
pub(crate) mod inode;
mod inode_ciphers;
pub(crate) mod inode_state;
pub(crate) mod job;
pub(crate) mod journal;
pub(crate) mod key;
pub(crate) mod limits;
pub mod margin;
pub mod memory;
pub mod named_key;
pub(crate) mod node;
pub(crate) mod notification;
pub(crate) mod outcome;
pub mod overlay;
pub(crate) mod path;
pub mod policy;
pub(crate) mod precondition;
pub(crate) mod principal;
pub(crate) mod publication;
pub(crate) mod relay;
pub(crate) mod reply;
pub mod rewind;
pub(crate) mod rows;
pub mod s3_rights;
pub(crate) mod session;
pub mod sign_on;
pub(crate) mod snapshot;
pub(crate) mod spread;
pub mod stripe;
pub(crate) mod system;
pub mod token_key;
pub(crate) mod transfer;
pub(crate) mod trash;
pub(crate) mod ttl;
pub(crate) mod upload;
pub(crate) mod usage;
pub(crate) mod usage_change;
pub mod user;
pub(crate) mod version;
pub mod view;

pub(crate) use access_key::AccessKeyRow;
pub(crate) use ancestry::{AncestryCache, AncestryProperty, holds_for_ancestry};
pub(crate) use arguments::{
    AttrChange, BlockDone, ClosedHandles, ContentTerms, DeletedReplica, Edit, FileDestination, FileLayout,
    HandleRights, JoinedExtent, NewOpenFile, NotedRead, ObservedLeaseHolder, OrphanReplica, OwnerAndMode, PathRef,
    TimeKind, XattrMode,
};
pub(crate) use audit::{AuditSubject, AuditedOperation};
pub(crate) use block::{
    BlockLocation, BlockRequirements, BlockRow, BlockState, ExtentRow, LeaseRow, LocatedExtentRow, PreservedExtents,
    UnderReplicatedBlock,
};
pub(crate) use bucket::{BucketLayout, BucketRow, BucketSetting, ObjectCondition, SealingProgress};
pub(crate) use ciphertext::{ContentRevision, RequestEncryption, StoredValue, StreamPosition, StreamSection};
pub(crate) use delegation::{Delegation, DelegationGrant, DelegationRow, HolderRow, InodeRange, Reservation};
pub(crate) use directory::{DirectoryProtection, DirectoryRow, LinkRow};
pub(crate) use directory_policy::{
    DirectoryKeyMode, DirectoryPolicy, DirectorySetting, EffectivePolicy, InheritedPolicy, IntendedPath,
};
pub(crate) use effect::{Applied, Effect};
pub(crate) use error::{
    EncryptionError, Error, FeedError, JournalError, NamedKeyError, NotificationError, SnapshotError,
    StorageClassError, StripeError, VersionError,
};
pub(crate) use garbage::{GarbageRow, RemovalRow};
pub(crate) use inline_content::InlineContent;
pub(crate) use inode::{
    Attributes, EntryRow, FileBody, FileData, InodeBody, InodeKind, InodeRow, SpecialBody, SymlinkBody, Xattr, XattrRow,
};
pub(crate) use job::{JobEntry, JobOrder, JobPlan, JobRow, JobState};
pub(crate) use journal::{JournalRecord, JournalRow};
#[cfg(any(test, feature = "invariants"))]
pub(crate) use memory::MemoryView;
pub(crate) use node::{NodeRow, ServiceState};
pub(crate) use outcome::{Outcome, QueryError};
pub(crate) use overlay::Overlay;
pub(crate) use path::EntryRef;
pub(crate) use policy::{Policy, PolicyRow, PolicyValue};
pub(crate) use principal::{CommandOrigin, Principal, Right};
pub(crate) use publication::{Attribute, KeyRename, ObjectOrigin, Publication, PublishedContent, SourceObjectRef};
pub(crate) use relay::{CallId, HdfsConventions, LeaseGrant};
pub(crate) use reply::{NewBlock, Reply};
pub(crate) use rows::Rows;
pub(crate) use session::{HandlesRow, ResultRow, SessionRow};
pub(crate) use snapshot::{
    HoldersRow, PreservedRow, SnapshotOrigin, SnapshotRow, SnapshotSchedule, SnapshotSettings, Standby, TreeSnapshot,
};
pub(crate) use spread::SpreadRule;
pub(crate) use system::SystemRow;
pub(crate) use token_key::{TokenKey, TokenKeysRow};
pub(crate) use trash::{SOFT_DELETED_UID, TrashRow};
pub(crate) use ttl::ExpiredFile;
pub(crate) use types::lock::{HeldLock, HeldRange, LockFamily, LockKind, LockOwner, LockRange, LockRequest, LocksRow};
pub(crate) use upload::{Completion, NewPart, PartContent, PartName, PartRow, UploadName, UploadRow};
pub(crate) use usage::{Quota, QuotaKind, Totals, Usage};
pub(crate) use usage_change::UsageChange;
pub(crate) use user::{UserEdit, UserRow};
pub(crate) use version::{
    ExpiredObject, FileVersion, LifecycleRow, LockChange, ObjectVersion, PORTABLE_VERSIONS, VersionRow,
};
pub(crate) use view::{CachingView, Page, Row, RowWrite, View, ViewError};
