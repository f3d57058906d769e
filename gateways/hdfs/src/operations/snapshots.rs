//! Creates, lists and removes snapshots.

use client::Code;
use types::limits::MAX_SNAPSHOTS;

use super::{Call, paths};
use crate::protocol::exception::{Exception, ExceptionClass, Result};
use crate::protocol::messages::{
    Empty, PathAndName, PathRequest, RenameSnapshotRequest, SnapshotDirectories, SnapshotDirectoriesResponse,
    SnapshotDirectory, SnapshotStatus, Snapshots, SnapshotsResponse, TextMessage,
};

pub(super) fn snapshot_error(error: client::Error) -> Exception {
    match error.code() {
        Code::NotPermitted if error.is_safe_mode() => error.into(),
        Code::NotFound | Code::Exists | Code::QuotaExceeded | Code::InvalidArgument | Code::NotPermitted => {
            ExceptionClass::Snapshot.with(error.brief())
        }
        Code::NotDirectory => ExceptionClass::NotDirectory.with(error.subject()),
        _ => error.into(),
    }
}

/// Returns the stored form of the name of a snapshot.
pub(super) fn stored_name(name: &str) -> String {
    String::from_utf8_lossy(&paths::unescape(name)).into_owned()
}

impl Call {
    pub(crate) async fn allow_snapshots(&self, request: PathRequest) -> Result<Empty> {
        self.check_superuser()?;
        if self.client().snapshots(self.place(&request.path).await?).await?.is_none() {
            self.client()
                .allow_snapshots(self.place(&request.path).await?, MAX_SNAPSHOTS)
                .await
                .map_err(snapshot_error)?;
        }
        Ok(Empty {})
    }

    pub(crate) async fn disallow_snapshots(&self, request: PathRequest) -> Result<Empty> {
        self.check_superuser()?;
        self.client()
            .allow_snapshots(self.place(&request.path).await?, 0)
            .await
            .map(|()| Empty {})
            .map_err(snapshot_error)
    }

    pub(crate) async fn create_snapshot(&self, request: PathAndName) -> Result<TextMessage> {
        let by_time = || jiff::Timestamp::now().strftime("s%Y%m%d-%H%M%S%.3f").to_string();
        let name = request.name.filter(|name| !name.is_empty()).unwrap_or_else(by_time);
        let snapshot = self
            .client()
            .create_snapshot(self.place(&request.path).await?, &stored_name(&name))
            .await
            .map_err(snapshot_error)?;
        Ok(TextMessage { text: paths::child(&paths::child(&request.path, b".snapshot"), snapshot.name.as_bytes()) })
    }

    pub(crate) async fn rename_snapshot(&self, request: RenameSnapshotRequest) -> Result<Empty> {
        let renamed = self
            .client()
            .rename_snapshot(self.place(&request.path).await?, &stored_name(&request.from), &stored_name(&request.to))
            .await;
        renamed.map(|()| Empty {}).map_err(snapshot_error)
    }

    pub(crate) async fn delete_snapshot(&self, request: PathAndName) -> Result<Empty> {
        self.client()
            .delete_snapshot(self.place(&request.path).await?, &stored_name(request.name()))
            .await
            .map(|()| Empty {})
            .map_err(snapshot_error)
    }

    /// Lists the caller's own directories, or all for the superuser.
    pub(crate) async fn snapshot_directories(&self, _: Empty) -> Result<SnapshotDirectoriesResponse> {
        let mut directories = Vec::new();
        for directory in self.client().snapshot_summary().await?.directories {
            let attributes = self.client().stat(directory.inode).await?;
            if self.is_superuser || attributes.uid == self.client().acting_user().uid {
                let (parent, name) = directory
                    .path
                    .split_at(directory.path.iter().rposition(|byte| *byte == b'/').map_or(0, |index| index + 1));
                let status = self.status_of(name, &attributes).await?;
                let parent = parent.strip_suffix(b"/").filter(|parent| !parent.is_empty()).unwrap_or(parent);
                let parent = paths::escape(parent).into_bytes();
                directories.push(SnapshotDirectory { status, limit: directory.limit, count: directory.count, parent });
            }
        }
        Ok(SnapshotDirectoriesResponse { list: Some(SnapshotDirectories { directories }) })
    }

    pub(crate) async fn snapshots(&self, request: PathRequest) -> Result<SnapshotsResponse> {
        let missing =
            || ExceptionClass::Snapshot.with(format!("Directory is not a snapshottable directory: {}", request.path));
        let directory = self.client().snapshots(self.place(&request.path).await?).await?.ok_or_else(missing)?;
        let mut snapshots = Vec::new();
        for snapshot in directory.snapshots {
            let attributes = client::Attributes { mtime: snapshot.created, ..self.client().stat(snapshot.root).await? };
            let status = self.status_of(snapshot.name.as_bytes(), &attributes).await?;
            snapshots.push(SnapshotStatus {
                status,
                id: snapshot.id.get() as u32,
                directory: paths::escape(&directory.path).into_bytes(),
                is_deleted: false,
            });
        }
        Ok(SnapshotsResponse { list: Some(Snapshots { snapshots }) })
    }
}
