//! Tests the audit log entry of each command. The operation names must stay stable.

use std::collections::BTreeSet;

use ::encryption::KeyId;
use types::storage_class::{ClassId, StorageClass};
use types::token::Secret;
use types::versioning::Versioning;
use types::{
    BlockId, ByteSize, ClusterLevel, GenStamp, InodeId, JobId, NodeId, SessionId, SubscriptionId, Timestamp, TrashId,
    VersionId,
};

use super::claims::named_keys::key_commands;
use super::golden::ciphers::set_file_key;
use super::golden::notifications::put_target;
use super::golden::sign_on::sign_in;
use super::{CLUSTER, LAYOUT, OWNER, at, location, storage, to};
use crate::command::LIST;
use crate::command::*;
use crate::model::audit::AuditClass;
use crate::model::background_task::BackgroundTask;
use crate::model::identity::PublicKey;
use crate::model::sign_on::{GroupEdit, GroupSources};
use crate::model::{
    AccessKeyRow, AuditSubject, AuditedOperation, BucketSetting, CallId, DirectorySetting, InodeKind, JobOrder,
    LockChange, LockFamily, LockRange, LockRequest, NodeRow, Policy, Quota, ServiceState, UserEdit,
};

const INODE: InodeId = InodeId::new(42);
const BLOCK: BlockId = BlockId::new(INODE, 1);
const GENERATION: GenStamp = GenStamp::FIRST;
const NODE: NodeId = NodeId::new(100);
const PUBLIC_KEY: PublicKey = PublicKey::from_bytes([1; 32]);
const ITEM: TrashId = TrashId::new(7);

fn text(text: &str) -> String {
    text.to_owned()
}

fn block_done() -> BlockDone {
    BlockDone { block: BLOCK, generation: GENERATION, length: ByteSize::new(1), replicas: Vec::new() }
}

fn upload() -> UploadName {
    UploadName { bucket: text("b"), key: b"k".to_vec(), id: INODE }
}

fn delete_version() -> DeleteVersion {
    let bucket = text("b");
    let key = b"k".to_vec();
    let version = VersionId::new(7);
    DeleteVersion { bucket, key, version, condition: None, bypass_governance: false, keep_nanos: 0 }
}

fn set_lock(change: LockChange) -> SetObjectLock {
    SetObjectLock { bucket: text("b"), key: b"k".to_vec(), version: None, change }
}

fn written_part() -> PartContent {
    PartContent::Written { inode: INODE, last: None, min_replicas: 1 }
}

fn open_handle(write: bool, create: bool) -> OpenHandle {
    let create = create.then_some(NewOpenFile { ownership: OWNER, layout: LAYOUT, exclusive: false });
    OpenHandle { place: at("/f"), rights: HandleRights { read: true, write }, create, is_writer: None }
}

fn complete(publish: Option<FileDestination>) -> Complete {
    Complete { inode: INODE, last: None, min_replicas: 1, publish, mtime: None }
}

fn create(destination: Option<FileDestination>) -> Create {
    Create { destination, ownership: OWNER, layout: LAYOUT, targets: Vec::new() }
}

fn publication() -> Publication {
    Publication {
        bucket: text("b"),
        key: b"k".to_vec(),
        content: PublishedContent::Directory { ownership: OWNER },
        etag: None,
        properties: Vec::new(),
        attributes: Vec::new(),
        condition: None,
        lock: None,
        origin: None,
    }
}

fn completion() -> Completion {
    Completion {
        upload: upload(),
        parts: Vec::new(),
        ownership: OWNER,
        layout: LAYOUT,
        etag: text("e"),
        properties: Vec::new(),
        attributes: Vec::new(),
        condition: None,
        part_list: Vec::new(),
        lock: None,
        class: None,
        origin: None,
    }
}

fn access_key() -> AccessKeyRow {
    let principal = Principal { uid: 1000, gid: 100, groups: Vec::new(), path_check: None, verbatim: None };
    AccessKeyRow {
        principal,
        sealed: Vec::new(),
        created: Timestamp::EPOCH,
        user: None,
        expires: None,
        policy: None,
        suspended: None,
        key_pair: None,
    }
}

fn user(order: UserEdit) -> User {
    User { name: text("ann"), order }
}

fn change_user() -> UserEdit {
    UserEdit::Change { uid: None, gid: None, groups: None, disabled: Some(true) }
}

fn datanode() -> NodeRow {
    NodeRow {
        id: NODE,
        host: text("h"),
        transfer: text("h:1"),
        rack: text("/r"),
        storages: vec![storage(1)],
        service: None,
    }
}

fn change_commands() -> Vec<(Command, &'static str)> {
    let terms = ContentTerms::default();
    let principal = access_key().principal;
    let quota = Quota { raw_bytes: None, inodes: None };
    let rename = KeyRename {
        bucket: text("b"),
        from: b"k".to_vec(),
        to: b"l".to_vec(),
        from_condition: None,
        to_condition: None,
    };
    vec![
        (Mkdir { place: at("/d"), ownership: OWNER, parents: false }.into(), "Mkdir /d"),
        (create(Some(to("/f"))).into(), "Create /f"),
        (
            PutInline { destination: to("/f"), ownership: OWNER, layout: LAYOUT, content: Vec::new(), mtime: None }
                .into(),
            "PutInline /f",
        ),
        (
            PutBlocks {
                destination: to("/f"),
                ownership: OWNER,
                layout: LAYOUT,
                blocks: Vec::new(),
                min_replicas: 1,
                mtime: None,
            }
            .into(),
            "PutBlocks /f",
        ),
        (complete(Some(to("/f"))).into(), "Complete /f"),
        (complete(None).into(), "Complete ino_42"),
        (Rename { from: at("/f"), to: at("/g"), overwrite: false }.into(), "Rename /f, /g"),
        (Exchange { first: at("/f"), second: at("/g") }.into(), "Exchange /f, /g"),
        (Delete { place: at("/f"), recursive: false }.into(), "Delete /f"),
        (SoftDelete { place: at("/f"), recursive: false, keep_nanos: 1, is_directory: None }.into(), "Delete /f"),
        (Trash { place: at("/f"), recursive: false, keep_nanos: 1 }.into(), "Trash /f"),
        (RestoreTrash { uid: 1, item: ITEM, to: None, parents: false }.into(), "RestoreTrash \"trash_7\""),
        (
            RestoreTrash { uid: 1, item: ITEM, to: Some(at("/g")), parents: false }.into(),
            "RestoreTrash \"trash_7\", /g",
        ),
        (EmptyTrash { uid: 1, item: Some(ITEM), limit: 1 }.into(), "EmptyTrash \"trash_7\""),
        (EmptyTrash { uid: 1, item: None, limit: 1 }.into(), "EmptyTrash \"everything\""),
        (SetAttr { place: at("/f"), change: AttrChange::default() }.into(), "SetAttr /f"),
        (SetQuota { place: at("/d"), quota }.into(), "SetQuota /d"),
        (SetXattr { place: at("/f"), name: Vec::new(), value: Vec::new(), mode: XattrMode::Any }.into(), "SetXattr /f"),
        (RemoveXattr { place: at("/f"), name: Vec::new() }.into(), "RemoveXattr /f"),
        (
            SetDirectoryPolicy { place: at("/d"), setting: DirectorySetting::Replication { count: None } }.into(),
            "SetDirectoryPolicy /d",
        ),
        (SetFileClass { place: at("/f"), class: None, offset: 0 }.into(), "SetFileClass /f"),
        (SetTtl { place: at("/d"), ttl_nanos: None }.into(), "SetTtl /d"),
        (Link { from: at("/f"), to: at("/g") }.into(), "Link /f, /g"),
        (Symlink { place: at("/l"), target: Vec::new(), ownership: OWNER }.into(), "Symlink /l"),
        (Mknod { place: at("/p"), kind: InodeKind::Fifo, ownership: OWNER, device: 0 }.into(), "Mknod /p"),
        (Append { place: at("/f"), holder: None }.into(), "Append /f"),
        (
            RecordCall { call: CallId { client: [1; 16], number: 2 }, until: Timestamp::EPOCH, value: None }.into(),
            "RecordCall",
        ),
        (AcceptJournalLoss { place: at("/f") }.into(), "AcceptJournalLoss /f"),
        (RecoverLease { place: at("/f"), force: false, holder: None }.into(), "RecoverLease /f"),
        (open_handle(true, false).into(), "OpenHandle /f"),
        (open_handle(false, true).into(), "OpenHandle /f"),
        (Truncate { place: at("/f"), length: 0, terms }.into(), "Truncate /f"),
        (Grow { place: at("/f"), length: 0, terms }.into(), "Grow /f"),
        (Punch { place: at("/f"), offset: 0, length: 1, terms }.into(), "Punch /f"),
        (
            CloneRange {
                from: at("/f"),
                offset: 0,
                length: 1,
                to: at("/g"),
                to_offset: 0,
                terms,
                snapshot: None,
                large_step: None,
            }
            .into(),
            "CloneRange /f, /g",
        ),
        (Concat { to: at("/f"), from: vec![at("/g")], terms }.into(), "Concat /f"),
        (Publish { publication: publication() }.into(), "Publish b:k"),
        (DeleteKey { bucket: text("b"), key: b"k".to_vec(), condition: None }.into(), "DeleteKey b:k"),
        (
            SoftDeleteKey { bucket: text("b"), key: b"k".to_vec(), condition: None, keep_nanos: 1, origin: None }
                .into(),
            "DeleteKey b:k",
        ),
        (CreateBucket { bucket: text("b"), place: at("/b"), ownership: OWNER }.into(), "CreateBucket b:, /b"),
        (DeleteBucket { bucket: text("b") }.into(), "DeleteBucket b:"),
        (
            SetBucketSetting { bucket: text("b"), setting: BucketSetting::Cors, value: None }.into(),
            "SetBucketSetting b:",
        ),
        (RenameKey { rename }.into(), "RenameKey b:k, b:l"),
        (PutAccessKey { id: text("AKIA"), row: access_key(), replaces: None }.into(), "PutAccessKey \"AKIA\""),
        (RemoveAccessKey { id: text("AKIA") }.into(), "RemoveAccessKey \"AKIA\""),
        (
            CreateUpload { bucket: text("b"), key: b"k".to_vec(), properties: Vec::new(), class: None }.into(),
            "CreateUpload b:k",
        ),
        (CompleteUpload { completion: completion() }.into(), "CompleteUpload b:k"),
        (AbortUpload { upload: upload() }.into(), "AbortUpload b:k"),
        (user(UserEdit::Add { principal }).into(), "AddUser \"ann\""),
        (user(change_user()).into(), "ChangeUser \"ann\""),
        (user(UserEdit::Remove { with_keys: false }).into(), "RemoveUser \"ann\""),
        (user(UserEdit::SignOut).into(), "SignOutUser \"ann\""),
        (user(UserEdit::Trust { subject: sign_in().subject }).into(), "TrustSubject \"ann\""),
        (user(UserEdit::Distrust { subject: sign_in().subject }).into(), "DistrustSubject \"ann\""),
        (AllowSnapshots { place: at("/d"), limit: 1 }.into(), "AllowSnapshots /d"),
        (CreateSnapshot { place: at("/d"), name: text("s"), origin: None }.into(), "CreateSnapshot /d, \"s\""),
        (RenameSnapshot { place: at("/d"), from: text("s"), to: text("t") }.into(), "RenameSnapshot /d, \"s -> t\""),
        (DeleteSnapshot { place: at("/d"), name: text("s") }.into(), "DeleteSnapshot /d, \"s\""),
        (ScheduleSnapshots { place: at("/d"), every_nanos: 1, keep: 1 }.into(), "ScheduleSnapshots /d"),
        (SetVersioning { bucket: text("b"), versioning: Versioning::Enabled }.into(), "SetVersioning b:"),
        (SetLifecycle { bucket: text("b"), rules: Vec::new() }.into(), "SetLifecycle b:"),
        (standby(true).into(), "BeginMirrorRound /d"),
        (standby(false).into(), "EndStandby /d"),
        (EnableFeed { place: at("/d"), max_age_nanos: None, max_bytes: None }.into(), "EnableFeed /d"),
        (DisableFeed { place: at("/d") }.into(), "DisableFeed /d"),
        (put_target(), "PutTarget \"t\", \"d\""),
        (RemoveTarget { name: text("t"), force: true }.into(), "RemoveTarget \"t\""),
        (SetNotificationRules { bucket: text("b"), rules: Vec::new(), copy: None }.into(), "SetNotificationRules b:"),
        (
            SkipNotification { id: SubscriptionId::new(1), sequence: 2, record: None }.into(),
            "SkipNotification \"sub_1\", \"2\"",
        ),
        (
            SetDirectoryKey { place: at("/d"), name: Some("k".to_owned()), mode: None }.into(),
            "SetDirectoryKey /d, \"k\"",
        ),
        (ReplayObjects { id: SubscriptionId::new(1), prefix: b"p".to_vec() }.into(), "ReplayObjects \"sub_1\", \"p\""),
        (SetImplicit { place: at("/d"), is_implicit: true }.into(), "SetImplicit /d"),
        (ReleaseVersion { place: at("/f") }.into(), "ReleaseVersion /f"),
        (SealVersion { place: at("/f"), original: None, renumbers: true }.into(), "SealVersion /f"),
        (super::golden::transfers::import().into(), "ImportVersion k, \"ver_7\""),
        (
            PurgeVersion { bucket: INODE, key: b"k".to_vec(), version: VersionId::new(7) }.into(),
            "PurgeVersion k, \"ver_7\"",
        ),
        (delete_version().into(), "DeleteVersion b:k, \"ver_7\""),
        (set_lock(LockChange::LegalHold { is_on: true }).into(), "SetLegalHold b:k"),
        (set_lock(LockChange::Retention { retention: None, bypass_governance: false }).into(), "SetRetention b:k"),
        (ForgetDatanode { node: NodeId::new(100) }.into(), "ForgetDatanode \"node_100\""),
        (SetSupergroup { gid: Some(5) }.into(), "SetSupergroup \"5\""),
        (SetSupergroup { gid: None }.into(), "SetSupergroup \"none\""),
        (
            SetService { node: NODE, service: ServiceState::Decommissioning, only_if: None, by: None }.into(),
            "SetService \"node_100\"",
        ),
    ]
}

fn internal_commands() -> Vec<(Command, &'static str)> {
    let stripe = types::StripeId::new(9);
    let block = BLOCK;
    let generation = GENERATION;
    let lock = LockRequest { owner: 5, family: LockFamily::Whole, range: LockRange::ALL, kind: None, pid: 9 };
    let write = WriteExtents {
        place: at("/f"),
        blocks: Vec::new(),
        edits: Vec::new(),
        append: false,
        min_replicas: 1,
        terms: ContentTerms::default(),
        inline: None,
        verified: None,
    };
    let join = JoinExtents { inode: INODE, block: block_done(), pieces: Vec::new(), min_replicas: 1, grace_nanos: 0 };
    let convert = ConvertInline { revision: set_file_key().revision, blocks: Vec::new(), min_replicas: 1 };
    let part = NewPart { content: written_part(), etag: text("e"), properties: Vec::new() };
    vec![
        (RunSnapshotSchedule { directory: INODE, every_nanos: 1 }.into(), "RunSnapshotSchedule ino_42"),
        (ExpireObjects { bucket: text("b"), objects: Vec::new(), keep_nanos: 0 }.into(), "ExpireObjects b:"),
        (create(None).into(), "Create"),
        (PutPart { upload: upload(), number: 1, part }.into(), "PutPart b:k"),
        (write.into(), "WriteExtents /f"),
        (AddBlock { inode: INODE, previous: None, targets: Vec::new(), min_replicas: 1 }.into(), "AddBlock ino_42"),
        (Extend { inode: INODE, written: block_done() }.into(), "Extend ino_42"),
        (NextGeneration { inode: INODE, block, generation, survivors: Vec::new() }.into(), "NextGeneration ino_42"),
        (AbandonBlock { inode: INODE, block }.into(), "AbandonBlock ino_42"),
        (HandOverBlock { block }.into(), "HandOverBlock ino_42"),
        (Abandon { inode: INODE }.into(), "Abandon ino_42"),
        (SetLock { inode: INODE, request: lock, wait: false }.into(), "SetLock ino_42"),
        (ReleaseLocks { inode: INODE, owner: 5 }.into(), "ReleaseLocks ino_42"),
        (DelegateLocks { inode: INODE, is_contended: false }.into(), "DelegateLocks ino_42"),
        (ReturnLocks { inode: INODE, locks: Vec::new() }.into(), "ReturnLocks ino_42"),
        (CloseHandles { closed: Vec::new() }.into(), "CloseHandles"),
        (NoteReads { reads: Vec::new() }.into(), "NoteReads"),
        (AllocateBlocks { wanted: 1, targets: Vec::new() }.into(), "AllocateBlocks"),
        (join.into(), "JoinExtents ino_42"),
        (convert.into(), "ConvertInline ino_9"),
        (ReleaseBlocks { blocks: Vec::new() }.into(), "ReleaseBlocks"),
        (ReportBadReplica { block, generation, storage: storage(1) }.into(), "ReportBadReplica"),
        (OpenSession { client: text("c"), owner: None }.into(), "OpenSession"),
        (CloseSession { session: SessionId::new(1) }.into(), "CloseSession"),
        (Job { order: JobOrder::Pause { job: JobId::new(1), pause: true } }.into(), "Job"),
        (SetPolicy { policy: Policy::SafeMode, value: None, by: None }.into(), "SetPolicy"),
        (SetLevel { level: ClusterLevel::HIGHEST }.into(), "SetLevel"),
        (PauseTask { task: BackgroundTask::Repair, paused: true, by: text("r") }.into(), "PauseTask"),
        (MoveReplica { block, generation, source: storage(1), target: location(2) }.into(), "MoveReplica"),
        (
            AddTokenKey { secret: Secret::from_bytes([1; 32]), after: 0, unused_since: Timestamp::EPOCH }.into(),
            "AddTokenKey",
        ),
        (InviteNode { name: text("dn5"), key: PUBLIC_KEY, valid_nanos: 1, replace: false }.into(), "InviteNode"),
        (JoinNode { invitation: PUBLIC_KEY, key: PUBLIC_KEY }.into(), "JoinNode"),
        (ExpelNode { name: text("dn5"), by: text("r") }.into(), "ExpelNode"),
        (AdoptNodeKeys { nodes: Vec::new() }.into(), "AdoptNodeKeys"),
        (Noop.into(), "Noop"),
        (ExpireSession { session: SessionId::new(1), limit: 1 }.into(), "ExpireSession"),
        (GcStep { limit: 1, grace_nanos: 0 }.into(), "GcStep"),
        (RegisterDatanode { node: datanode(), key: None }.into(), "RegisterDatanode"),
        (AddReplica { block, generation, location: location(1) }.into(), "AddReplica"),
        (RemoveReplica { block, generation, storage: storage(1) }.into(), "RemoveReplica"),
        (ReplicasDeleted { storage: storage(1), replicas: Vec::new() }.into(), "ReplicasDeleted"),
        (DropUnlisted { location: location(1), replicas: Vec::new(), grace_nanos: 0 }.into(), "DropUnlisted"),
        (Format { cluster: CLUSTER, owner: None }.into(), "Format"),
        (BeginRecovery { block }.into(), "BeginRecovery"),
        (CommitRecovery { recovered: block_done() }.into(), "CommitRecovery"),
        (RemoveAged { expired: Vec::new() }.into(), "RemoveAged"),
        (Delegate { directory: INODE, layout: LAYOUT, inline_max: ByteSize::ZERO }.into(), "Delegate ino_42"),
        (CommitDeferred { changes: Vec::new(), returned: Vec::new(), next_inode: INODE }.into(), "CommitDeferred"),
        (OpenJournal { inode: INODE, targets: Vec::new() }.into(), "OpenJournal ino_42"),
        (CheckpointJournal { block, checkpoint: 8, write: None }.into(), "CheckpointJournal ino_42"),
        (CloseJournal { block, replay: true }.into(), "CloseJournal ino_42"),
        (
            ReplayJournal { recovered: block_done(), records: Vec::new(), mtime: Timestamp::EPOCH, grace_nanos: 0 }
                .into(),
            "ReplayJournal ino_42",
        ),
        (RevokeDelegations { session: SessionId::new(1) }.into(), "RevokeDelegations"),
        (ReportLostWrites { client: text("c"), paths: text("/f"), count: 1 }.into(), "ReportLostWrites"),
        (AcknowledgeIncidents { until: Timestamp::EPOCH }.into(), "AcknowledgeIncidents"),
        (RecordBackup { completed: None }.into(), "RecordBackup"),
        (DrainVolume { storage: storage(1), drain: true }.into(), "DrainVolume"),
        (DefineClass { class: StorageClass::built_in()[0].clone() }.into(), "DefineClass"),
        (SetDefaultClass { class: ClassId::STANDARD }.into(), "SetDefaultClass"),
        (TakeLease { inode: INODE }.into(), "TakeLease ino_42"),
        (ExpireCalls { after: Vec::new(), limit: 1 }.into(), "ExpireCalls"),
        (CommitStripes::default().into(), "CommitStripes"),
        (MoveColumn { stripe, from: location(1), to: location(2) }.into(), "MoveColumn"),
        (TrimStripe { stripe, homes: Vec::new(), blocks: Vec::new() }.into(), "TrimStripe"),
        (Command::from(CommitStripes::default()).keeping_margin(Default::default(), Default::default), "CommitStripes"),
        (ReinstateReplica { block, generation, storage: storage(1) }.into(), "ReinstateReplica"),
        (
            RetainReplica {
                block,
                generation,
                location: location(1),
                condition: crate::row::ReplicaCondition::Intact,
                removal: None,
            }
            .into(),
            "RetainReplica",
        ),
        (RewindTime { to: Timestamp::EPOCH }.into(), "RewindTime"),
        (RedateRows { limit: 1, grace_nanos: 0 }.into(), "RedateRows"),
        (RecordDescription { block, generation, storage: storage(1) }.into(), "RecordDescription"),
        (ForgetReplica { block, generation, storage: storage(1) }.into(), "ForgetReplica"),
        (AdoptStripe { description: super::golden::stripes::description() }.into(), "AdoptStripe"),
        (ReconcileVolumes { volumes: Vec::new() }.into(), "ReconcileVolumes"),
        (set_file_key().into(), "SetFileKey ino_9"),
        (IndexReplicas { limit: 1 }.into(), "IndexReplicas"),
        (SealObjects { bucket: text("b") }.into(), "SealObjects b:"),
        (sign_in().into(), "SignIn"),
        (SignOut { key: PUBLIC_KEY }.into(), "SignOut"),
        (RefuseSubject { subject: sign_in().subject, issued: Timestamp::EPOCH }.into(), "RefuseSubject"),
        (WithdrawGroups { users: Vec::new(), sources: GroupSources::default() }.into(), "WithdrawGroups"),
        (MarkIds { limit: 1 }.into(), "MarkIds"),
        (NumberEntries { entries: Vec::new() }.into(), "NumberEntries"),
        (Group { name: text("g"), order: GroupEdit::Remove }.into(), "Group"),
        (SetNamedPolicy { name: text("p"), document: None }.into(), "SetNamedPolicy"),
        (TrimFeeds { limit: 1, space: ByteSize::ZERO }.into(), "TrimFeeds"),
        (ClaimSubscription { id: SubscriptionId::new(1), keeps_detail: None }.into(), "ClaimSubscription"),
        (
            RecordDelivery { id: SubscriptionId::new(1), next: 2, error: None, release: true, detail: None }.into(),
            "RecordDelivery",
        ),
        (ExpireLogins { limit: 1 }.into(), "ExpireLogins"),
        (SyncDirectory::default().into(), "SyncDirectory"),
        (
            ImportAccounts { revocations: None, users: Vec::new(), groups: Vec::new(), ..ImportAccounts::default() }
                .into(),
            "ImportAccounts",
        ),
        (key_commands()[0].clone(), "CreateNamedKey"),
        (key_commands()[1].clone(), "RotateNamedKey"),
        (key_commands()[2].clone(), "RewrapKeys"),
        (key_commands()[3].clone(), "SetKeyState"),
        (key_commands()[4].clone(), "SetKeyChoosers"),
        (RetireKeyVersions { key: KeyId::new(1), below: 2, deletes: true, revision: None }.into(), "RetireKeyVersions"),
        (SetKeyAlias { key: KeyId::new(1), alias: "a".to_owned(), removes: false }.into(), "SetKeyAlias"),
        (BeginTransfer { place: at("/d"), source_time: None }.into(), "BeginTransfer /d"),
        (EndTransfer { directory: INODE, is_complete: true }.into(), "EndTransfer ino_42"),
        (ExpireTrash { limit: 1 }.into(), "ExpireTrash"),
        (ExpireUpload { directory: INODE, key: b"k".to_vec(), id: INODE }.into(), "ExpireUpload"),
    ]
}

fn standby(is_standby: bool) -> SetStandby {
    SetStandby { place: at("/d"), is_standby, has_classes: false, has_own_quota: false }
}

/// Formats an entry: places as paths or inodes, keys as `bucket:key`, texts in quotes.
fn format_entry(operation: &AuditedOperation) -> String {
    let subjects: Vec<String> = operation
        .subjects
        .iter()
        .flatten()
        .map(|subject| match subject {
            AuditSubject::Place(place) if place.path.is_empty() => place.base.to_string(),
            AuditSubject::Place(place) => String::from_utf8_lossy(&place.path).into_owned(),
            AuditSubject::Key { bucket, key } => format!("{bucket}:{}", String::from_utf8_lossy(key)),
            AuditSubject::Text(text) => format!("{text:?}"),
        })
        .collect();
    [operation.name, &subjects.join(", ")].join(" ").trim_end().to_owned()
}

#[test]
fn every_command_keeps_its_audit_entry() {
    let reads = vec![(open_handle(false, false).into(), "OpenHandle /f")];
    let mut numbers = BTreeSet::new();
    for (class, commands) in [
        (AuditClass::Change, change_commands()),
        (AuditClass::Read, reads),
        (AuditClass::Internal, internal_commands()),
    ] {
        for (command, expected) in commands {
            let operation = command.audit();
            assert_eq!((operation.class, format_entry(&operation).as_str()), (class, expected), "{command:?}");
            let bytes = minicbor::to_vec(&command).expect("encoded");
            let mut decoder = minicbor::Decoder::new(&bytes);
            decoder.array().expect("a command is an array");
            numbers.insert(decoder.u32().expect("a command number"));
        }
    }
    let missing: Vec<_> = LIST.iter().filter(|(number, ..)| !numbers.contains(number)).collect();
    assert!(missing.is_empty(), "commands without an expected audit entry: {missing:?}");
}
