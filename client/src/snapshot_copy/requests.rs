//! The operations of the namenode that only restores and mirrors use.

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::read_history::Selection;
use proto::v1::read_snapshot::Query;
use proto::v1::reply::Result as Reply;
use types::{Code, InodeId, Name, Timestamp, VersionId};

use super::paths;
use crate::client::Client;
use crate::files::status::InodeStatus;
use crate::metadata::{Metadata, Scope, snapshots};
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::object_state::FileVersion;
use crate::model::place::Place;
use crate::model::snapshot::Snapshot;
use crate::model::wire;
use crate::objects::DELIVERY_LEVEL;

/// The cluster level that has the commands of this module.
pub(super) const STANDBY_LEVEL: u32 = 4;

/// A noncurrent version or a delete marker. It is neither if it has been deleted.
pub(super) struct HistoryItem {
    pub(super) key: Vec<u8>,
    pub(super) version: FileVersion,
    since: u64,
    pub(super) marker_uid: Option<u32>,
    /// The live inode of a version; `None` for a marker or a deleted version.
    pub(super) file: Option<InodeStatus>,
}

/// Reads the noncurrent versions and delete markers that a bucket had in a snapshot.
pub(super) struct HistoryCursor<'a> {
    client: &'a Client,
    /// The request for the next page; `None` after the last page.
    request: Option<v1::ReadHistory>,
}

impl<'a> HistoryCursor<'a> {
    pub(super) fn new(client: &'a Client, snapshot: &Snapshot, bucket: InodeId, selection: Option<Selection>) -> Self {
        let request = v1::ReadHistory {
            snapshot: Some(snapshot.reference()),
            bucket: bucket.get(),
            selection,
            after: Vec::new(),
        };
        Self { client, request: Some(request) }
    }

    /// Returns the next items, which may be none, or `None` at the end.
    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<HistoryItem>>, Error> {
        let Some(request) = self.request.take() else { return Ok(None) };
        let bucket = InodeId::new(request.bucket);
        self.fetch(request).await.map(Some).map_err(|fault| Error::new("list the versions in", bucket, fault))
    }

    async fn fetch(&mut self, request: v1::ReadHistory) -> Result<Vec<HistoryItem>, Fault> {
        let page = match self.client.0.metadata.call(Op::ReadHistory(request.clone()), Scope::Read).await?.0 {
            Reply::HistoryPage(page) => page,
            other => return Err(Metadata::unexpected(&other)),
        };
        if page.resume.as_ref().is_some_and(|after| *after <= request.after) {
            return Err(protocol_fault("a list of versions does not advance"));
        }
        self.request = page.resume.map(|after| v1::ReadHistory { after, ..request });
        let item = |v1::HistoryItem { key, version, since, marker_uid, attributes }| {
            let version = FileVersion::from_wire(version.ok_or_else(|| protocol_fault("a version has no id"))?)?;
            Ok(HistoryItem {
                key,
                version,
                since,
                marker_uid,
                file: attributes.map(InodeStatus::from_wire).transpose()?,
            })
        };
        page.items.into_iter().map(item).collect()
    }
}

impl Client {
    /// Marks a directory as a standby in the middle of a round. The next snapshot with an origin ends the round.
    pub(super) async fn begin_round(
        &self,
        directory: InodeId,
        has_classes: bool,
        has_own_quota: bool,
    ) -> Result<(), Error> {
        let op = v1::SetStandby { place: Some(wire::inode(directory)), is_standby: true, has_classes, has_own_quota };
        self.send_change(Op::SetStandby(op), "mirror to", directory).await.map(drop)
    }

    pub(super) async fn end_standby(&self, directory: InodeId) -> Result<(), Error> {
        let op = v1::SetStandby { place: Some(wire::inode(directory)), ..Default::default() };
        self.send_change(Op::SetStandby(op), "fail over to", directory).await.map(drop)
    }

    /// Hides this session's changes in a directory from subscriptions. Returns `false` if they will be reported one by one instead.
    pub(super) async fn begin_transfer(
        &self,
        directory: InodeId,
        source_time: Option<Timestamp>,
    ) -> Result<bool, Error> {
        if !self.0.metadata.has_level(DELIVERY_LEVEL).await {
            return Ok(false);
        }
        let op = v1::BeginTransfer { directory: directory.get(), source_time: source_time.map(Timestamp::nanos) };
        match self.send_change(Op::BeginTransfer(op), "change", directory).await {
            // The directory belongs to another user, or too many transfers are running.
            Err(error) if matches!(error.code(), Code::NotPermitted | Code::InvalidArgument) => Ok(false),
            result => result.map(|_| true),
        }
    }

    pub(super) async fn end_transfer(&self, directory: InodeId, is_complete: bool) -> Result<(), Error> {
        let op = v1::EndTransfer { directory: directory.get(), is_complete };
        self.send_change(Op::EndTransfer(op), "change", directory).await.map(drop)
    }

    pub(super) async fn set_implicit(&self, directory: InodeId, is_implicit: bool) -> Result<(), Error> {
        let op = v1::SetImplicit { place: Some(wire::inode(directory)), is_implicit };
        self.send_change(Op::SetImplicit(op), "change", directory).await.map(drop)
    }

    /// Moves a current version into the history of its key, and leaves its inode at its path as an ordinary file.
    pub(super) async fn release_version(&self, file: InodeId) -> Result<(), Error> {
        let op = v1::ReleaseVersion { place: Some(wire::inode(file)) };
        self.send_change(Op::ReleaseVersion(op), "replace", file).await.map(drop)
    }

    /// Makes a file the current version of its key. Returns its inode, which is another one if the history had the version.
    pub(super) async fn seal_version(
        &self,
        place: &Place,
        original: Option<FileVersion>,
        renumbers: bool,
    ) -> Result<Option<InodeStatus>, Error> {
        let op = v1::SealVersion {
            place: Some(wire::place(place)),
            original: original.map(FileVersion::to_wire),
            renumbers,
        };
        self.send_change(Op::SealVersion(op), "make a version of", place).await
    }

    /// Adds an item to the history of a bucket. Returns `None` for a marker, and for a version that needs its `content`.
    pub(super) async fn import_version(
        &self,
        bucket: InodeId,
        item: &HistoryItem,
        content: Option<InodeId>,
    ) -> Result<Option<InodeStatus>, Error> {
        let op = v1::ImportVersion {
            bucket: bucket.get(),
            key: item.key.clone(),
            original: Some(item.version.to_wire()),
            since: item.since,
            marker_uid: item.marker_uid,
            content: content.map(wire::inode),
        };
        self.send_change(Op::ImportVersion(op), "import a version of", String::from_utf8_lossy(&item.key)).await
    }

    /// Deletes a noncurrent version or a marker, unless a retention in compliance mode protects it.
    pub(super) async fn purge_version(&self, bucket: InodeId, key: &[u8], version: VersionId) -> Result<(), Error> {
        let op = v1::PurgeVersion { bucket: bucket.get(), key: key.to_vec(), version: version.get() };
        self.send_change(Op::PurgeVersion(op), "delete a version of", String::from_utf8_lossy(key)).await.map(drop)
    }

    /// Returns the directories and names of a live inode in a snapshot, skipping the first `skip`, and their total
    /// number.
    pub(super) async fn names_in(
        &self,
        snapshot: &Snapshot,
        inode: InodeId,
        skip: u32,
    ) -> Result<(Vec<(InodeId, Name)>, u32), Error> {
        let query = Query::NamesOf(v1::FindNames { inode: inode.get(), skip });
        let reply = match snapshots::query_snapshot(&self.0.metadata, snapshot.reference(), query).await {
            Ok((Reply::InodeNames(reply), _)) => Ok(reply),
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) => Err(fault),
        };
        let reply = reply.map_err(|fault| Error::new("find the names of", inode, fault))?;
        let names = reply.names.iter().map(|entry| Ok((InodeId::new(entry.directory), paths::name(&entry.name)?)));
        Ok((names.collect::<Result<_, Error>>()?, reply.total))
    }

    async fn send_change(
        &self,
        op: Op,
        operation: &'static str,
        subject: impl std::fmt::Display,
    ) -> Result<Option<InodeStatus>, Error> {
        let result = self.0.metadata.call(op, Scope::Update).await.and_then(|(reply, _)| match reply {
            Reply::Attributes(attributes) => InodeStatus::from_wire(attributes).map(Some),
            Reply::Done(_) => Ok(None),
            other => Err(Metadata::unexpected(&other)),
        });
        result.map_err(|fault| Error::new(operation, subject, fault))
    }
}
