//! Snapshots and their differences.

use std::collections::BTreeMap;

use client::{ChangeKind, Code, SnapshotChange};

use super::{Call, paths, place};
use crate::protocol::exception::{Exception, ExceptionClass, Result};
use crate::protocol::messages::{
    Difference, DifferenceEntry, DifferenceRequest, DifferenceResponse, Empty, PathAndName, PathRequest,
    RenameSnapshotRequest, SnapshotDirectories, SnapshotDirectoriesResponse, SnapshotDirectory, SnapshotStatus,
    Snapshots, SnapshotsResponse, TextMessage,
};

/// The maximum number of snapshots of a directory.
const MAX_SNAPSHOTS: u32 = 1024;
const MAX_CHANGES: usize = 500_000;

fn snapshot_error(error: client::Error) -> Exception {
    match error.code() {
        Code::NotPermitted if error.is_safe_mode() => error.into(),
        Code::NotFound | Code::Exists | Code::QuotaExceeded | Code::InvalidArgument | Code::NotPermitted => {
            ExceptionClass::Snapshot.with(error.brief())
        }
        Code::NotDirectory => ExceptionClass::NotDirectory.with(error.subject()),
        _ => error.into(),
    }
}

impl Call {
    pub(crate) async fn allow_snapshots(&self, request: PathRequest) -> Result<Empty> {
        self.check_superuser()?;
        if self.client().snapshots(place(&request.path)?).await?.is_none() {
            self.client().allow_snapshots(place(&request.path)?, MAX_SNAPSHOTS).await.map_err(snapshot_error)?;
        }
        Ok(Empty {})
    }

    pub(crate) async fn disallow_snapshots(&self, request: PathRequest) -> Result<Empty> {
        self.check_superuser()?;
        self.client().allow_snapshots(place(&request.path)?, 0).await.map(|()| Empty {}).map_err(snapshot_error)
    }

    pub(crate) async fn create_snapshot(&self, request: PathAndName) -> Result<TextMessage> {
        let by_time = || jiff::Timestamp::now().strftime("s%Y%m%d-%H%M%S%.3f").to_string();
        let name = request.name.filter(|name| !name.is_empty()).unwrap_or_else(by_time);
        let snapshot = self.client().create_snapshot(place(&request.path)?, &name).await.map_err(snapshot_error)?;
        Ok(TextMessage { text: paths::child(&paths::child(&request.path, b".snapshot"), snapshot.name.as_bytes()) })
    }

    pub(crate) async fn rename_snapshot(&self, request: RenameSnapshotRequest) -> Result<Empty> {
        let renamed = self.client().rename_snapshot(place(&request.path)?, &request.from, &request.to).await;
        renamed.map(|()| Empty {}).map_err(snapshot_error)
    }

    pub(crate) async fn delete_snapshot(&self, request: PathAndName) -> Result<Empty> {
        self.client()
            .delete_snapshot(place(&request.path)?, request.name())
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
                let parent = parent.strip_suffix(b"/").filter(|parent| !parent.is_empty()).unwrap_or(parent).to_vec();
                directories.push(SnapshotDirectory { status, limit: directory.limit, count: directory.count, parent });
            }
        }
        Ok(SnapshotDirectoriesResponse { list: Some(SnapshotDirectories { directories }) })
    }

    pub(crate) async fn snapshots(&self, request: PathRequest) -> Result<SnapshotsResponse> {
        let missing =
            || ExceptionClass::Snapshot.with(format!("Directory is not a snapshottable directory: {}", request.path));
        let directory = self.client().snapshots(place(&request.path)?).await?.ok_or_else(missing)?;
        let mut snapshots = Vec::new();
        for snapshot in directory.snapshots {
            let attributes = client::Attributes { mtime: snapshot.created, ..self.client().stat(snapshot.root).await? };
            let status = self.status_of(snapshot.name.as_bytes(), &attributes).await?;
            snapshots.push(SnapshotStatus {
                status,
                id: snapshot.id.get() as u32,
                directory: directory.path.clone(),
                is_deleted: false,
            });
        }
        Ok(SnapshotsResponse { list: Some(Snapshots { snapshots }) })
    }

    pub(crate) async fn snapshot_difference(&self, request: DifferenceRequest) -> Result<DifferenceResponse> {
        let DifferenceRequest { path, from, to } = request;
        let mut ends = [None, None];
        for (end, name) in ends.iter_mut().zip([&from, &to]) {
            if !name.is_empty() {
                *end = Some(self.client().snapshot(place(&path)?, name).await.map_err(snapshot_error)?);
            }
        }
        let [first, second] = ends;
        let order = |end: &Option<client::Snapshot>| end.as_ref().map_or(u64::MAX, |snapshot| snapshot.id.get());
        let is_backward = order(&first) > order(&second);
        let (earlier, later) = if is_backward { (second, first) } else { (first, second) };
        let mut changes = Vec::new();
        if let Some(earlier) = earlier.filter(|_| from != to) {
            let mut difference = self.client().snapshot_difference(&earlier, later.as_ref());
            while let Some(page) = difference.next_page().await? {
                changes.extend(page.into_iter().map(|SnapshotChange { change, path, from, .. }| (change, path, from)));
                if changes.len() > MAX_CHANGES {
                    let message = format!("more than {MAX_CHANGES} changes; list them with `ashlar fs snapshot diff`");
                    return Err(ExceptionClass::Snapshot.with(message));
                }
            }
        }
        Ok(DifferenceResponse { difference: Difference { entries: report(&changes, is_backward), path, from, to } })
    }
}

/// A kind of change, its path, and the earlier path of a rename.
type Change = (ChangeKind, Vec<u8>, Option<Vec<u8>>);

/// Converts changes to the entries of HDFS, whose paths all refer to the state that the report starts from.
fn report(changes: &[Change], is_backward: bool) -> Vec<DifferenceEntry> {
    let renames = changes.iter().filter_map(|(_, to, from)| Some((from.as_deref()?, to.as_slice())));
    // Maps paths in the other state to paths in the starting state.
    let moved: BTreeMap<&[u8], &[u8]> =
        renames.map(|(from, to)| if is_backward { (from, to) } else { (to, from) }).collect();
    let translate = |path: &[u8], with_last: bool| {
        let ends = (0..=path.len()).rev().filter(|end| path.get(*end).map_or(with_last, |byte| *byte == b'/'));
        let found = ends.filter_map(|end| Some([*moved.get(&path[..end])?, &path[end..]].concat())).next();
        found.unwrap_or_else(|| path.to_vec())
    };
    let entry = |(change, path, from): &Change| {
        let (label, path, target) = match (change, from, is_backward) {
            (_, Some(from), false) => ("R", from.clone(), Some(path.clone())),
            (_, Some(from), true) => ("R", path.clone(), Some(from.clone())),
            (ChangeKind::Added, _, false) | (ChangeKind::Removed, _, true) => ("+", translate(path, false), None),
            (ChangeKind::Added | ChangeKind::Removed, _, _) => ("-", path.clone(), None),
            (_, _, false) => ("M", translate(path, true), None),
            (_, _, true) => ("M", path.clone(), None),
        };
        DifferenceEntry { path, label: label.to_owned(), target }
    };
    let mut entries: Vec<_> = changes.iter().map(entry).collect();
    entries.sort_by(|one, other| one.path.cmp(&other.path));
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_those_of_the_starting_state() {
        let changes = [
            (ChangeKind::Renamed, b"new".to_vec(), Some(b"old".to_vec())),
            (ChangeKind::Modified, b"new".to_vec(), None),
            (ChangeKind::Added, b"new/added".to_vec(), None),
            (ChangeKind::Removed, b"old/gone".to_vec(), None),
        ];
        let lines = |is_backward| -> Vec<String> {
            report(&changes, is_backward)
                .iter()
                .map(|entry| format!("{} {}", entry.label, entry.path.escape_ascii()))
                .collect()
        };
        assert_eq!(lines(false), ["R old", "M old", "+ old/added", "- old/gone"]);
        assert_eq!(lines(true), ["R new", "M new", "- new/added", "+ new/gone"]);
    }
}
