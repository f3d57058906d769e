//! Converts between RPC messages and the types of the state machine. Every incoming field is validated here.

mod attributes;
mod audit;
pub(crate) mod catalog;
pub(crate) mod classes;
mod content;
mod datanodes;
mod delegations;
mod descriptions;
pub(crate) mod feeds;
pub(crate) mod fields;
mod inherited;
mod inventory;
mod journals;
mod key_options;
mod keys;
pub(crate) mod notifications;
mod page_size;
mod precondition;
pub(crate) mod relay;
mod reply;
pub(crate) mod s3_rights;
mod sessions;
pub(crate) mod snapshots;
mod stripes;
pub(crate) mod transfers;
mod trash;
mod uploads;
pub(crate) mod users;
pub(crate) mod versions;

use namespace::command::{
    Abandon, AbandonBlock, AddBlock, Append, AttrChange, Command, Complete, Create, Exchange, Extend, HandOverBlock,
    Link, Mkdir, Mknod, NextGeneration, Principal, PutInline, RecoverLease, RemoveXattr, Rename, SetAttr,
    SetDirectoryKey, SetDirectoryPolicy, SetQuota, SetSupergroup, SetTtl, SetXattr, Symlink, TakeLease, TimeKind,
    XattrMode,
};
use namespace::directory_policy::DirectorySetting;
use namespace::lock::{LockKind, LockRequest};
use namespace::placement;
use namespace::row::{self, Quota};
use proto::{WireError, v1};
use types::limits::MAX_USER_GROUPS;
use types::storage_class::ClassId;
use types::{Code, ErrorClass, InodeId, MAX_PATH, Timestamp};

use crate::MAX_LABEL;
use crate::settings::NamenodeSettings;

pub(crate) use attributes::spread_of;
pub(crate) use datanodes::{
    RecoveryOffer, ReportedReplica, StripeFailure, TaskOutcome, bad_replica, heartbeat, node_row, service, suspect,
    task_outcome,
};
pub(crate) use delegations::{AuditedChange, commit_deferred};
pub(crate) use descriptions::{DescriptionPage, describe_order};
use fields::{
    MAX_SHORT_LIST, MAX_STORAGES, block_done, destination, generation, inline_content, inode, invalid_field, layout,
    ownership, place, replication, short_list, spread_rule, storages, xattr_name,
};
pub(crate) use inherited::{inherit, intended_path, is_unnamed, spread};
pub(crate) use inventory::{ReplicaChangeBatch, deltas, digests, page};
pub(crate) use journals::JournalTail;
pub(crate) use key_options::{chosen_key, file_target, key_options};
pub(crate) use keys::{access_key, access_keys, buckets, key_page, opened_object};
pub(crate) use page_size::fit_page;
pub(crate) use precondition::precondition;
pub(crate) use reply::{
    effective_policy, empty_reply, extents, listing, opened, refusal, reply, stat_reply, supergroup, with_write_token,
    xattr, xattr_names,
};
pub(crate) use sessions::{changes, lock_request};
pub(crate) use stripes::{check_order, encode_order, margin, sign_encoding, sign_layout, stripe_layout};
pub(crate) use trash::trash_page;
pub(crate) use uploads::{parts, uploads};

/// The maximum size of the value of an extended attribute, in bytes.
const MAX_XATTR: usize = 64 << 10;

type ReplyResult = v1::reply::Result;

/// An operation of a client that is not a query.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "most requests are commands, the largest variant")]
pub(crate) enum ClientRequest {
    OpenSession {
        client: String,
    },
    /// A blocking lock request.
    WaitForLock {
        inode: InodeId,
        lock: LockRequest,
        kind: LockKind,
    },
    CancelLocks {
        inode: InodeId,
        owner: u64,
    },
    Unwatch(InodeId),
    CloseSession,
    /// A replica that the client failed to read. Its datanode verifies whether it is damaged.
    ReportSuspect(ReportedReplica),
    /// A command, with placement constraints if it still needs targets.
    Command(Command, Option<TargetConstraints>),
}

/// A client's constraints on the placement of new blocks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TargetConstraints {
    pub(crate) exclude: Vec<u64>,
    /// The datanodes to exclude unless that costs a replica or a rack.
    pub(crate) avoid: Vec<u64>,
    pub(crate) only_node: Option<types::NodeId>,
    pub(crate) client_host: String,
    /// The rack rule, for commands that do not contain one.
    pub(crate) spread: Option<placement::Policy>,
    /// The class of the blocks, where the command does not name their file.
    pub(crate) class: Option<ClassId>,
}

/// The error for an operation that is refused before it reaches the state machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RequestRefusal {
    pub(crate) class: ErrorClass,
    pub(crate) message: String,
}

impl From<WireError> for RequestRefusal {
    fn from(error: WireError) -> Self {
        Self { class: Code::InvalidArgument.into(), message: error.to_string() }
    }
}

/// Decodes and validates an operation that is not a query.
pub(crate) fn request(
    kind: Option<v1::op::Kind>,
    settings: &NamenodeSettings,
) -> Result<ClientRequest, RequestRefusal> {
    use v1::op::Kind;
    let command = match kind.ok_or(invalid_field("Op.kind", "is missing or unknown"))? {
        Kind::OpenSession(open) => {
            if open.client.len() > MAX_LABEL {
                return Err(invalid_field("OpenSession.client", "is too long").into());
            }
            return Ok(ClientRequest::OpenSession { client: open.client });
        }
        Kind::CloseSession(v1::CloseSession {}) => return Ok(ClientRequest::CloseSession),
        Kind::CreateUpload(wire) => uploads::create(wire)?,
        Kind::PutPart(wire) => uploads::put_part(wire, settings)?,
        Kind::CompleteUpload(wire) => uploads::complete(wire, settings)?,
        Kind::AbortUpload(wire) => uploads::abort(wire)?,
        Kind::Publish(wire) => keys::publish(wire, settings)?,
        Kind::DeleteKey(wire) => keys::delete_key(wire, settings)?,
        Kind::RenameKey(wire) => keys::rename_key(wire)?,
        Kind::CreateBucket(wire) => keys::create_bucket(wire)?,
        Kind::DeleteBucket(wire) => keys::delete_bucket(wire)?,
        Kind::SetBucketSetting(wire) => keys::set_bucket_setting(wire)?,
        Kind::PutAccessKey(wire) => keys::put_access_key(wire)?,
        Kind::RemoveAccessKey(wire) => keys::remove_access_key(wire)?,
        Kind::SetVersioning(wire) => versions::set_versioning(wire)?,
        Kind::DeleteVersion(wire) => versions::delete(wire, settings)?,
        Kind::SetObjectLock(wire) => versions::set_lock(wire)?,
        Kind::SetLifecycle(wire) => versions::set_lifecycle(wire)?,
        Kind::AllowSnapshots(wire) => snapshots::allow(wire)?,
        Kind::CreateSnapshot(wire) => snapshots::create(wire)?,
        Kind::RenameSnapshot(wire) => snapshots::rename(wire)?,
        Kind::DeleteSnapshot(wire) => snapshots::delete(wire)?,
        Kind::ScheduleSnapshots(wire) => snapshots::schedule(wire)?,
        Kind::EnableFeed(wire) => feeds::enable(wire)?,
        Kind::DisableFeed(wire) => feeds::disable(wire)?,
        Kind::PutTarget(wire) => notifications::put_target(wire)?,
        Kind::RemoveTarget(wire) => notifications::remove_target(wire)?,
        Kind::SetNotificationRules(wire) => notifications::set_rules(wire)?,
        Kind::ClaimSubscription(wire) => notifications::claim(wire),
        Kind::RecordDelivery(wire) => notifications::record_delivery(wire)?,
        Kind::SkipNotification(wire) => notifications::skip(wire)?,
        Kind::ReplayObjects(wire) => notifications::replay(wire)?,
        Kind::BeginTransfer(wire) => transfers::begin(wire)?,
        Kind::EndTransfer(wire) => transfers::end(wire)?,
        Kind::SetStandby(wire) => transfers::set_standby(wire)?,
        Kind::SetImplicit(wire) => transfers::set_implicit(wire)?,
        Kind::ReleaseVersion(wire) => transfers::release(wire)?,
        Kind::SealVersion(wire) => transfers::seal(wire)?,
        Kind::ImportVersion(wire) => transfers::import(wire)?,
        Kind::PurgeVersion(wire) => transfers::purge(wire)?,
        Kind::ChangeUser(wire) => users::change(wire)?,
        Kind::SetSupergroup(v1::SetSupergroup { gid }) => Command::SetSupergroup(SetSupergroup { gid }),
        Kind::Create(create) => {
            let targets = TargetConstraints {
                exclude: short_list(create.exclude, "Create.exclude")?,
                avoid: short_list(create.avoid, "Create.avoid")?,
                only_node: None,
                client_host: create.client_host,
                spread: None,
                class: None,
            };
            let command = Command::Create(Create {
                destination: create.destination.map(|wire| destination(wire, "Create.destination")).transpose()?,
                ownership: ownership(create.ownership)?,
                layout: layout(create.layout, settings)?,
                targets: Vec::new(),
            });
            return Ok(ClientRequest::Command(command, create.with_block.then_some(targets)));
        }
        Kind::AddBlock(add) => {
            let targets = TargetConstraints {
                exclude: short_list(add.exclude, "AddBlock.exclude")?,
                avoid: short_list(add.avoid, "AddBlock.avoid")?,
                only_node: None,
                client_host: add.client_host,
                spread: None,
                class: None,
            };
            let command = Command::AddBlock(AddBlock {
                inode: inode(add.inode, "AddBlock.inode")?,
                previous: add.previous.map(|wire| block_done(wire, "AddBlock.previous")).transpose()?,
                targets: Vec::new(),
                min_replicas: settings.files.min_replicas,
            });
            return Ok(ClientRequest::Command(command, Some(targets)));
        }
        Kind::AllocateBlocks(allocate) => return Ok(content::allocate(allocate, settings)?),
        Kind::ReleaseBlocks(release) => content::release(release)?,
        Kind::WriteExtents(write) => content::write(write, settings)?.into(),
        Kind::Truncate(truncate) => content::truncate(truncate, settings)?,
        Kind::Grow(grow) => content::grow(grow, settings)?,
        Kind::Punch(punch) => content::punch(punch, settings)?,
        Kind::CloneRange(clone) => content::clone_range(clone, settings)?,
        Kind::Concat(concat) => content::concat(concat, settings)?,
        Kind::PutBlocks(put) => content::put(put, settings)?,
        Kind::SetLock(set) => return sessions::set_lock(set),
        Kind::Unwatch(unwatch) => return Ok(ClientRequest::Unwatch(inode(unwatch.inode, "Unwatch.inode")?)),
        Kind::CancelLocks(cancel) => return sessions::cancel(&cancel),
        Kind::ReleaseLocks(release) => sessions::release(&release)?,
        Kind::DelegateLocks(wire) => sessions::delegate_locks(&wire)?,
        Kind::ReturnLocks(wire) => sessions::return_locks(wire)?,
        Kind::OpenHandle(open) => sessions::open(open, settings)?,
        Kind::CloseHandles(close) => sessions::close(close)?,
        Kind::OpenJournal(wire) => return Ok(journals::open(wire)?),
        Kind::CheckpointJournal(wire) => journals::checkpoint(wire, settings)?,
        Kind::CloseJournal(wire) => journals::close(wire)?,
        Kind::AcceptJournalLoss(wire) => journals::accept_loss(wire)?,
        Kind::TakeLease(take) => TakeLease { inode: inode(take.inode, "TakeLease.inode")? }.into(),
        Kind::RecordCall(wire) => relay::record_call(wire)?,
        Kind::Delegate(wire) => delegations::delegate(wire, settings)?,
        // A top-level one is decoded by `commit_deferred`, so this one is nested.
        Kind::CommitDeferred(_) => return Err(invalid_field("DeferredChange.op", "cannot be deferred").into()),
        Kind::NoteReads(note) => sessions::note_reads(note)?,
        Kind::Mkdir(mkdir) => Command::Mkdir(Mkdir {
            place: place(mkdir.place, "Mkdir.place")?,
            ownership: ownership(mkdir.ownership)?,
            parents: mkdir.parents,
        }),
        Kind::PutInline(put) => put_inline(put, settings)?,
        Kind::Extend(extend) => Command::Extend(Extend {
            inode: inode(extend.inode, "Extend.inode")?,
            written: block_done(
                extend.written.ok_or(invalid_field("Extend.written", "is missing"))?,
                "Extend.written",
            )?,
        }),
        Kind::NextGeneration(next) => Command::NextGeneration(NextGeneration {
            inode: inode(next.inode, "NextGeneration.inode")?,
            block: proto::block_id(next.block, "NextGeneration.block")?,
            generation: generation(next.generation, "NextGeneration.generation")?,
            survivors: storages(&next.survivors, "NextGeneration.survivors")?,
        }),
        Kind::RecoverLease(recover) => Command::RecoverLease(RecoverLease {
            place: place(recover.place, "RecoverLease.place")?,
            force: recover.force,
            holder: None,
        }),
        Kind::SetTtl(set) => Command::SetTtl(SetTtl { place: place(set.place, "SetTtl.place")?, ttl_nanos: set.ttl }),
        Kind::SetDirectoryPolicy(set) => set_directory_policy(set)?,
        Kind::SetFileClass(wire) => classes::set_file_class(wire)?,
        Kind::Trash(wire) => trash::trash(wire, settings)?,
        Kind::RestoreTrash(restore) => trash::restore(restore)?,
        Kind::EmptyTrash(empty) => trash::empty(&empty),
        Kind::Append(append) => Command::Append(Append { place: place(append.place, "Append.place")?, holder: None }),
        Kind::AbandonBlock(abandon) => Command::AbandonBlock(AbandonBlock {
            inode: inode(abandon.inode, "AbandonBlock.inode")?,
            block: proto::block_id(abandon.block, "AbandonBlock.block")?,
        }),
        Kind::HandOverBlock(wire) => {
            HandOverBlock { block: proto::block_id(wire.block, "HandOverBlock.block")? }.into()
        }
        Kind::Complete(complete) => Command::Complete(Complete {
            inode: inode(complete.inode, "Complete.inode")?,
            last: complete.last.map(|wire| block_done(wire, "Complete.last")).transpose()?,
            min_replicas: settings.files.min_replicas,
            publish: complete.publish.map(|wire| destination(wire, "Complete.publish")).transpose()?,
            mtime: complete.mtime.map(Timestamp::from_signed_nanos),
        }),
        Kind::Abandon(abandon) => Command::Abandon(Abandon { inode: inode(abandon.inode, "Abandon.inode")? }),
        Kind::Rename(rename) => Command::Rename(Rename {
            from: place(rename.from, "Rename.from")?,
            to: place(rename.to, "Rename.to")?,
            overwrite: rename.overwrite,
        }),
        Kind::Exchange(exchange) => Command::Exchange(Exchange {
            first: place(exchange.first, "Exchange.first")?,
            second: place(exchange.second, "Exchange.second")?,
        }),
        Kind::SetQuota(set) => {
            let v1::Quota { raw_bytes, inodes } = set.quota.ok_or(invalid_field("SetQuota.quota", "is missing"))?;
            Command::SetQuota(SetQuota {
                place: place(set.place, "SetQuota.place")?,
                quota: Quota { raw_bytes, inodes },
            })
        }
        Kind::SetXattr(set) => {
            let mode = match set.mode() {
                v1::XattrMode::Any => XattrMode::Any,
                v1::XattrMode::Create => XattrMode::Create,
                v1::XattrMode::Replace => XattrMode::Replace,
            };
            if set.value.len() > MAX_XATTR {
                let message = format!("an attribute of {} bytes is too large; store it as a file", set.value.len());
                return Err(RequestRefusal { class: Code::TooLarge.into(), message });
            }
            let place = place(set.place, "SetXattr.place")?;
            let name = xattr_name(set.name)?;
            Command::SetXattr(SetXattr { place, name, value: set.value, mode })
        }
        Kind::RemoveXattr(remove) => Command::RemoveXattr(RemoveXattr {
            place: place(remove.place, "RemoveXattr.place")?,
            name: xattr_name(remove.name)?,
        }),
        Kind::Link(link) => {
            Command::Link(Link { from: place(link.from, "Link.from")?, to: place(link.to, "Link.to")? })
        }
        Kind::MakeSymlink(link) => {
            // The state machine checks the exact limit; this only keeps oversized input out of the log.
            if link.target.len() > 2 * MAX_PATH {
                return Err(invalid_field("MakeSymlink.target", "is too long").into());
            }
            let place = place(link.place, "MakeSymlink.place")?;
            let ownership = ownership(link.ownership)?;
            Command::Symlink(Symlink { place, target: link.target, ownership })
        }
        Kind::Mknod(node) => Command::Mknod(Mknod {
            kind: special_kind(node.kind())?,
            place: place(node.place, "Mknod.place")?,
            ownership: ownership(node.ownership)?,
            device: node.device,
        }),
        Kind::Delete(delete) => trash::soft_delete(delete, settings)?,
        Kind::SetAttr(set) => Command::SetAttr(SetAttr {
            place: place(set.place, "SetAttr.place")?,
            change: AttrChange {
                mode: set.mode,
                uid: set.uid,
                gid: set.gid,
                mtime: set.mtime.map(Timestamp::from_signed_nanos),
                atime: set.atime.map(Timestamp::from_signed_nanos),
                touch: set.touch || (set.atime_now && set.mtime_now),
                present: time_set_to_now(set.atime_now, set.mtime_now),
                replication: set.replication.map(|count| replication(count, "SetAttr.replication")).transpose()?,
            },
        }),
        Kind::ReportBadReplica(report) => {
            return Ok(ClientRequest::ReportSuspect(ReportedReplica {
                block: proto::block_id(report.block, "ReportBadReplica.block")?,
                generation: generation(report.generation, "ReportBadReplica.generation")?,
                storage: proto::storage_id(&report.storage, "ReportBadReplica.storage")?,
            }));
        }
        _ => return Err(invalid_field("Op.kind", "is not served").into()),
    };
    Ok(ClientRequest::Command(command, None))
}

/// Returns the single timestamp that is set to the current time. Setting both is a touch, which has its own flag.
const fn time_set_to_now(atime: bool, mtime: bool) -> Option<TimeKind> {
    match (atime, mtime) {
        (true, false) => Some(TimeKind::Access),
        (false, true) => Some(TimeKind::Modification),
        (true, true) | (false, false) => None,
    }
}

fn put_inline(put: v1::PutInline, settings: &NamenodeSettings) -> Result<Command, RequestRefusal> {
    let wire = put.destination.ok_or(invalid_field("PutInline.destination", "is missing"))?;
    Ok(Command::PutInline(PutInline {
        destination: destination(wire, "PutInline.destination")?,
        ownership: ownership(put.ownership)?,
        layout: layout(put.layout, settings)?,
        content: inline_content(put.content, settings)?,
        mtime: put.mtime.map(Timestamp::from_signed_nanos),
    }))
}

/// Decodes the principal that a client claims.
pub(crate) fn principal(wire: v1::Principal) -> Result<Principal, WireError> {
    let v1::Principal { uid, gid, groups, .. } = wire;
    if groups.len() > MAX_USER_GROUPS {
        return Err(invalid_field("Hello.principal", "is in more than 1024 groups"));
    }
    Ok(Principal { uid, gid, groups, path_check: None, verbatim: None })
}

fn special_kind(kind: v1::Kind) -> Result<row::InodeKind, WireError> {
    match kind {
        v1::Kind::Fifo => Ok(row::InodeKind::Fifo),
        v1::Kind::Socket => Ok(row::InodeKind::Socket),
        v1::Kind::CharDevice => Ok(row::InodeKind::CharDevice),
        v1::Kind::BlockDevice => Ok(row::InodeKind::BlockDevice),
        v1::Kind::Unspecified | v1::Kind::File | v1::Kind::Directory | v1::Kind::Symlink => {
            Err(invalid_field("Mknod.kind", "is neither a fifo, a socket nor a device"))
        }
    }
}

fn set_directory_policy(set: v1::SetDirectoryPolicy) -> Result<Command, WireError> {
    use v1::set_directory_policy::Setting;
    let place = place(set.place, "SetDirectoryPolicy.place")?;
    let setting = match set.setting.ok_or(invalid_field("SetDirectoryPolicy.setting", "is missing"))? {
        Setting::Replication(0) => DirectorySetting::Replication { count: None },
        Setting::Replication(count) => {
            let count = replication(count, "SetDirectoryPolicy.replication")?;
            DirectorySetting::Replication { count: Some(count) }
        }
        Setting::Spread(rule) => DirectorySetting::Spread { rule: spread_rule(rule, "SetDirectoryPolicy.spread")? },
        Setting::StorageClass(_) => DirectorySetting::Class { class: None },
        Setting::EncryptionKey(name) => {
            let name = fields::label(name, "SetDirectoryPolicy.encryption_key")?;
            let mode = key_options::directory_key_mode(set.key_mode)?;
            return Ok(SetDirectoryKey { place, name: Some(name).filter(|name| !name.is_empty()), mode }.into());
        }
    };
    Ok(Command::SetDirectoryPolicy(SetDirectoryPolicy { place, setting }))
}

#[cfg(test)]
mod tests {
    use namespace::command::FileLayout;
    use types::ByteSize;
    use v1::op::Kind;

    use super::*;

    fn code(kind: Option<Kind>) -> Code {
        request(kind, &NamenodeSettings::default()).expect_err("must be refused").class.code()
    }

    #[test]
    fn invalid_fields_are_refused_and_defaults_applied() {
        let root = || Some(v1::Where { base: 0, path: b"/a".to_vec() });
        assert_eq!(code(None), Code::InvalidArgument);
        assert_eq!(code(Some(Kind::Abandon(v1::Abandon { inode: 0 }))), Code::InvalidArgument);
        let mut put = v1::PutInline {
            destination: Some(v1::Destination { place: root(), overwrite: false, parents: false }),
            ownership: Some(v1::Ownership { uid: 1, gid: 2, mode: 0o644, umask: 0 }),
            layout: None,
            content: vec![0; 16 << 10].into(),
            mtime: None,
        };
        let Ok(ClientRequest::Command(Command::PutInline(PutInline { layout, destination, .. }), None)) =
            request(Some(Kind::PutInline(put.clone())), &NamenodeSettings::default())
        else {
            panic!("expected a decoded command");
        };
        assert_eq!(layout, FileLayout { replication: 3, block_size: ByteSize::mib(128), spread: None, class: None });
        assert_eq!(destination.place.base, InodeId::ROOT);
        put.content = vec![0; (16 << 10) + 1].into();
        assert_eq!(code(Some(Kind::PutInline(put.clone()))), Code::TooLarge);
        put.content = Default::default();
        put.layout = Some(v1::Layout { replication: 256, block_size: 0, ..Default::default() });
        assert_eq!(code(Some(Kind::PutInline(put.clone()))), Code::InvalidArgument);
        put.layout = Some(v1::Layout { replication: 1, block_size: 5000, ..Default::default() });
        assert_eq!(code(Some(Kind::PutInline(put))), Code::InvalidArgument);
    }
}
