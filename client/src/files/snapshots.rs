//! Takes, lists and deletes snapshots.

use std::time::Duration;

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::read_snapshot::Query;
use proto::v1::reply::Result as Reply;
use types::{ByteSize, Code, InodeId, SnapshotId, Timestamp};

use crate::client::Client;
use crate::metadata::{Metadata, Scope, snapshots};
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::place::Place;
use crate::model::snapshot::{
    Snapshot, SnapshotDirectory, SnapshotOrigin, SnapshotSchedule, SnapshotSpace, SnapshotSummary, Standby,
};
use crate::model::wire;

impl Snapshot {
    pub(crate) const fn reference(&self) -> v1::SnapshotRef {
        v1::SnapshotRef { directory: self.directory.get(), snapshot: self.id.get() }
    }
}

impl Client {
    /// Sets the maximum number of snapshots of a directory, up to 1,024. Zero disallows them. Requires the superuser.
    ///
    /// # Errors
    ///
    /// - [`Code::Exists`] if the directory has an entry named `.snapshot`.
    /// - [`Code::InvalidArgument`] if its snapshots or schedules need a higher limit.
    /// - [`Code::NotSupported`] below cluster level 3.
    pub async fn allow_snapshots(&self, place: impl Into<Place>, limit: u32) -> Result<(), Error> {
        let place = &place.into();
        let op = Op::AllowSnapshots(v1::AllowSnapshots { place: Some(wire::place(place)), limit });
        self.0
            .metadata
            .call(op, Scope::Update)
            .await
            .map(drop)
            .map_err(|fault| Error::new("allow snapshots of", place, fault))
    }

    /// Takes a snapshot of a directory, in a time that does not depend on its size. Requires the owner of the directory.
    ///
    /// The snapshot contains everything that was closed, flushed or synced before. Every method that reads accepts the path
    /// `DIR/.snapshot/NAME`, and so do the sources of [`Self::copy`] and [`Self::clone_range`].
    ///
    /// # Errors
    ///
    /// - [`Code::NotPermitted`] if the directory does not allow snapshots, or the user does not own it.
    /// - [`Code::InvalidArgument`] if the name is not a valid file name, or has control characters.
    /// - [`Code::Exists`] if the name is in use.
    /// - [`Code::QuotaExceeded`] if the directory has reached its limit.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: &client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use client::Path;
    ///
    /// client.create_snapshot(Path::parse(b"/data")?, "monday").await?;
    /// let old = client.open(Path::parse(b"/data/.snapshot/monday/report")?).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn create_snapshot(&self, place: impl Into<Place>, name: &str) -> Result<Snapshot, Error> {
        self.create_snapshot_with_origin(&place.into(), name, None).await
    }

    pub(crate) async fn create_snapshot_with_origin(
        &self,
        place: &Place,
        name: &str,
        origin: Option<SnapshotOrigin>,
    ) -> Result<Snapshot, Error> {
        let origin = origin.map(|origin| v1::SnapshotOrigin {
            cluster: origin.cluster.as_bytes().to_vec(),
            snapshot: origin.snapshot.get(),
            created: origin.created.nanos(),
            every: origin.every.map(nanos),
        });
        let op =
            Op::CreateSnapshot(v1::CreateSnapshot { place: Some(wire::place(place)), name: name.to_owned(), origin });
        let created = self.0.metadata.call(op, Scope::Update).await.and_then(|(reply, _)| match reply {
            Reply::Snapshot(snapshot) => self.decode_snapshot(snapshot),
            other => Err(Metadata::unexpected(&other)),
        });
        created.map_err(|fault| Error::new("take a snapshot of", place, fault))
    }

    /// Renames a snapshot. A scheduled snapshot is detached from its schedule and no longer expires.
    ///
    /// # Errors
    ///
    /// - [`Code::Exists`] if another snapshot has the new name.
    /// - The errors of [`Self::delete_snapshot`].
    pub async fn rename_snapshot(&self, place: impl Into<Place>, from: &str, to: &str) -> Result<(), Error> {
        let place = &place.into();
        let rename = v1::RenameSnapshot { place: Some(wire::place(place)), from: from.to_owned(), to: to.to_owned() };
        let renamed = self.0.metadata.call(Op::RenameSnapshot(rename), Scope::Update).await;
        renamed.map(drop).map_err(|fault| Error::new("rename a snapshot of", place, fault))
    }

    /// Deletes a snapshot. Its space is freed in the background.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if there is no such snapshot.
    /// - [`Code::NotPermitted`] if the user does not own the directory, or the snapshot [is protected](Snapshot::is_protected).
    pub async fn delete_snapshot(&self, place: impl Into<Place>, name: &str) -> Result<(), Error> {
        let place = &place.into();
        let op = Op::DeleteSnapshot(v1::DeleteSnapshot { place: Some(wire::place(place)), name: name.to_owned() });
        self.0
            .metadata
            .call(op, Scope::Update)
            .await
            .map(drop)
            .map_err(|fault| Error::new("delete a snapshot of", place, fault))
    }

    /// Schedules periodic snapshots of a directory, retaining the newest `keep`. The interval must be a whole number of
    /// seconds.
    ///
    /// It replaces the schedule with the same interval. A `keep` of zero removes that schedule and leaves its snapshots.
    pub async fn schedule_snapshots(&self, place: impl Into<Place>, every: Duration, keep: u32) -> Result<(), Error> {
        let place = &place.into();
        let op =
            Op::ScheduleSnapshots(v1::ScheduleSnapshots { place: Some(wire::place(place)), every: nanos(every), keep });
        self.0
            .metadata
            .call(op, Scope::Update)
            .await
            .map(drop)
            .map_err(|fault| Error::new("schedule snapshots of", place, fault))
    }

    /// Returns the snapshots and schedules of a directory, or `None` if it does not allow snapshots.
    pub async fn snapshots(&self, place: impl Into<Place>) -> Result<Option<SnapshotDirectory>, Error> {
        let place = &place.into();
        let found =
            self.find_snapshots(v1::FindSnapshots { place: Some(wire::place(place)), name: None, after: 0 }).await;
        found
            .map(|(summary, _)| summary.directories.into_iter().next())
            .map_err(|fault| Error::new("list the snapshots of", place, fault))
    }

    /// Returns the snapshot with the given name.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if there is no such snapshot.
    pub async fn snapshot(&self, place: impl Into<Place>, name: &str) -> Result<Snapshot, Error> {
        let place = &place.into();
        let find = v1::FindSnapshots { place: Some(wire::place(place)), name: Some(name.to_owned()), after: 0 };
        let missing = || Fault::refused(Code::NotFound, format!("it has no snapshot named {name:?}"));
        let found = self.find_snapshots(find).await.and_then(|(summary, _)| {
            summary.directories.into_iter().flat_map(|directory| directory.snapshots).next().ok_or_else(missing)
        });
        found.map_err(|fault| Error::new("find a snapshot of", place, fault))
    }

    /// Returns the totals of all snapshots of the cluster, and the directories that allow them.
    pub async fn snapshot_summary(&self) -> Result<SnapshotSummary, Error> {
        let mut directories = Vec::new();
        let mut after = 0;
        loop {
            let page = self.find_snapshots(v1::FindSnapshots { place: None, name: None, after }).await;
            let page = page.map_err(|fault| match fault.code() {
                // This query has no argument that could be invalid. Older namenodes report an unknown operation with this code.
                Code::InvalidArgument => {
                    let message = "the namenode does not support snapshots; upgrade it".to_owned();
                    Fault::refused(Code::NotSupported, message)
                }
                _ => fault,
            });
            let (mut summary, resume) = page.map_err(|fault| Error::new("list", "the snapshots", fault))?;
            directories.append(&mut summary.directories);
            match resume.filter(|resume| *resume > after) {
                Some(resume) => after = resume,
                None => return Ok(SnapshotSummary { directories, ..summary }),
            }
        }
    }

    /// Computes the space that a snapshot holds. The time depends on the number of extents that have changed since it was taken.
    pub async fn snapshot_space(&self, snapshot: &Snapshot) -> Result<SnapshotSpace, Error> {
        let mut held = 0_u64;
        let mut exclusive = 0_u64;
        let mut position = Some(Vec::new());
        while let Some(after) = position {
            let reply =
                snapshots::query_snapshot(&self.0.metadata, snapshot.reference(), Query::SpaceAfter(after)).await;
            let page = reply.and_then(|(reply, _)| match reply {
                Reply::SnapshotSpace(page) => Ok(page),
                other => Err(Metadata::unexpected(&other)),
            });
            let page = page.map_err(|fault| Error::new("measure the snapshot", &snapshot.name, fault))?;
            (held, exclusive, position) =
                (held.saturating_add(page.held), exclusive.saturating_add(page.exclusive), page.resume);
        }
        Ok(SnapshotSpace { held: ByteSize::new(held), exclusive: ByteSize::new(exclusive) })
    }

    async fn find_snapshots(&self, find: v1::FindSnapshots) -> Result<(SnapshotSummary, Option<u64>), Fault> {
        let found = match self.0.metadata.call(Op::FindSnapshots(find), Scope::Read).await?.0 {
            Reply::SnapshotDirectories(found) => found,
            other => return Err(Metadata::unexpected(&other)),
        };
        let directories = found
            .directories
            .into_iter()
            .map(|directory| self.decode_snapshot_directory(directory))
            .collect::<Result<_, _>>()?;
        let space = ByteSize::new(found.raw_bytes);
        let now = Timestamp::from_nanos(found.now);
        Ok((SnapshotSummary { count: found.count, space, directories, now }, found.resume))
    }

    fn decode_snapshot_directory(&self, wire: v1::SnapshotDirectory) -> Result<SnapshotDirectory, Fault> {
        let schedule = |wire: v1::SnapshotSchedule| SnapshotSchedule {
            every: Duration::from_nanos(wire.every),
            keep: wire.keep,
            is_protected: wire.by_superuser,
            next: Timestamp::from_nanos(wire.next),
        };
        Ok(SnapshotDirectory {
            inode: InodeId::new(wire.attributes.ok_or_else(|| protocol_fault("a directory has no attributes"))?.inode),
            path: wire.path,
            limit: wire.limit,
            count: wire.count,
            standby: wire.standby.map(|v1::Standby { since, has_classes, is_receiving }| Standby {
                is_receiving,
                has_classes,
                since: SnapshotId::new(since),
            }),
            schedules: wire.schedules.into_iter().map(schedule).collect(),
            snapshots: wire
                .snapshots
                .into_iter()
                .map(|snapshot| self.decode_snapshot(snapshot))
                .collect::<Result<_, _>>()?,
        })
    }

    fn decode_snapshot(&self, wire: v1::TreeSnapshot) -> Result<Snapshot, Fault> {
        let origin = |wire: v1::SnapshotOrigin| {
            let cluster = proto::cluster_id(&wire.cluster, "SnapshotOrigin.cluster")?;
            let snapshot = SnapshotId::new(wire.snapshot);
            let created = Timestamp::from_nanos(wire.created);
            Ok::<_, Fault>(SnapshotOrigin { cluster, snapshot, created, every: wire.every.map(Duration::from_nanos) })
        };
        let (directory, reference) =
            (InodeId::new(wire.directory), v1::SnapshotRef { directory: wire.directory, snapshot: wire.id });
        Ok(Snapshot {
            id: SnapshotId::new(wire.id),
            name: wire.name,
            directory,
            root: self.0.metadata.snapshot_inodes().encode(reference, directory)?,
            created: Timestamp::from_nanos(wire.created),
            creator: wire.creator,
            schedule: wire.every.map(Duration::from_nanos),
            is_protected: wire.protected,
            origin: wire.origin.map(origin).transpose()?,
        })
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
