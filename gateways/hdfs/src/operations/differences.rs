//! The differences between snapshots, for their directory or any below it.

use std::collections::{BTreeMap, BTreeSet};

use client::{ChangeKind, Code, Name, Snapshot, SnapshotChange};

use super::Call;
use super::paths::{self, HadoopPath};
use super::snapshots::{snapshot_error, stored_name};
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::{
    Difference, DifferenceCursor, DifferenceEntry, DifferenceListing, DifferenceListingEntry,
    DifferenceListingResponse, DifferenceRequest, DifferenceResponse,
};

const MAX_CHANGES: usize = 500_000;

impl Call {
    pub(crate) async fn snapshot_difference(&self, request: DifferenceRequest) -> Result<DifferenceResponse> {
        let DifferenceRequest { path, from, to } = request;
        let named = [&from, &to].into_iter().find(|name| !name.is_empty());
        let Some(named) = named else {
            return Ok(DifferenceResponse { difference: Difference { entries: Vec::new(), path, from, to } });
        };
        let (root, subdirectory) = self.snapshot_root(&path, &stored_name(named)).await?;
        let mut ends = [None, None];
        for (end, name) in ends.iter_mut().zip([&from, &to]) {
            if !name.is_empty() {
                *end = Some(self.client().snapshot(&root, &stored_name(name)).await.map_err(snapshot_error)?);
            }
        }
        let [first, second] = ends;
        let order = |end: &Option<Snapshot>| end.as_ref().map_or(u64::MAX, |snapshot| snapshot.id.get());
        let is_backward = order(&first) > order(&second);
        let (earlier, later) = if is_backward { (second, first) } else { (first, second) };
        let mut changes = match earlier.filter(|_| from != to) {
            Some(earlier) => self.changes(&earlier, later.as_ref()).await?,
            None => Vec::new(),
        };
        if !subdirectory.is_empty() {
            let replaced = || format!("{path} was created, removed or renamed between the snapshots; compare {root}");
            changes = within(&changes, &subdirectory).ok_or_else(|| ExceptionClass::Snapshot.with(replaced()))?;
        }
        Ok(DifferenceResponse { difference: Difference { entries: report(&changes, is_backward), path, from, to } })
    }

    /// Returns the whole difference as one page.
    pub(crate) async fn snapshot_difference_listing(
        &self,
        request: DifferenceRequest,
    ) -> Result<DifferenceListingResponse> {
        Ok(DifferenceListingResponse { listing: listing(self.snapshot_difference(request).await?.difference.entries) })
    }

    /// Returns the nearest directory at or above a path that has a snapshot of this name, and the relative path below it.
    async fn snapshot_root(&self, path: &str, name: &str) -> Result<(HadoopPath, Vec<u8>)> {
        let mut directory = self.locate(path).await?;
        let mut below: Vec<Name> = Vec::new();
        self.client().stat(&directory).await?;
        loop {
            match self.client().snapshot(&directory, name).await {
                Ok(_) => {
                    return Ok((directory, below.iter().rev().map(Name::as_bytes).collect::<Vec<_>>().join(&b'/')));
                }
                // An ancestor may be closed to the caller.
                Err(error) if error.code() == Code::NotFound || (error.code() == Code::Denied && !below.is_empty()) => {
                }
                Err(error) => return Err(snapshot_error(error)),
            }
            let missing = || format!("Cannot find the snapshot of directory {path} with name {name}");
            let (parent, last) = directory.split_last().ok_or_else(|| ExceptionClass::Snapshot.with(missing()))?;
            below.push(last.clone());
            directory = parent;
        }
    }

    async fn changes(&self, earlier: &Snapshot, later: Option<&Snapshot>) -> Result<Vec<Change>> {
        let mut changes = Vec::new();
        let mut difference = self.client().snapshot_difference(earlier, later);
        while let Some(page) = difference.next_page().await? {
            changes.extend(page.into_iter().map(|SnapshotChange { change, path, from, .. }| (change, path, from)));
            if changes.len() > MAX_CHANGES {
                let message = format!("more than {MAX_CHANGES} changes; list them with `ashlar fs snapshot diff`");
                return Err(ExceptionClass::Snapshot.with(message));
            }
        }
        Ok(changes)
    }
}

/// Returns `path` relative to `directory`, if it is that or lies below it.
fn relative<'a>(path: &'a [u8], directory: &[u8]) -> Option<&'a [u8]> {
    let rest = path.strip_prefix(directory)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix(b"/") }
}

/// Returns the changes of a subdirectory, or `None` if the two states do not have the same directory at its path.
fn within(changes: &[Change], directory: &[u8]) -> Option<Vec<Change>> {
    let inside = |path| relative(path, directory).map(<[u8]>::to_vec);
    let renames = || changes.iter().filter_map(|(_, to, from)| Some((from.as_deref()?, to.as_slice())));
    // Map one end of each rename to whether its other end is inside.
    let by_source: BTreeMap<_, _> = renames().map(|(from, to)| (from, inside(to).is_some())).collect();
    let by_target: BTreeMap<_, _> = renames().map(|(from, to)| (to, inside(from).is_some())).collect();
    // The addition or removal of a directory that has crossed the boundary covers its content.
    let has_crossed = |renames: &BTreeMap<&[u8], bool>, path: &[u8]| {
        let mut ends = (0..=path.len()).rev().filter(|end| path.get(*end).is_none_or(|byte| *byte == b'/'));
        ends.find_map(|end| renames.get(&path[..end]).copied()) == Some(false)
    };
    let mut selected = Vec::new();
    for (kind, path, from) in changes {
        let covers_directory = |path: &Vec<u8>| relative(directory, path).is_some();
        let moves_name = from.is_some() || matches!(kind, ChangeKind::Added | ChangeKind::Removed);
        if moves_name && std::iter::once(path).chain(from).any(covers_directory) {
            return None;
        }
        let renames = if *kind == ChangeKind::Removed { &by_source } else { &by_target };
        selected.extend(match (from.as_deref().map(inside), inside(path)) {
            (Some(Some(from)), Some(to)) => Some((*kind, to, Some(from))),
            (Some(Some(from)), None) => Some((ChangeKind::Removed, from, None)),
            (Some(None), Some(to)) => Some((ChangeKind::Added, to, None)),
            (None, Some(below)) if !has_crossed(renames, path) => Some((*kind, below, None)),
            _ => None,
        });
    }
    Some(selected)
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
        let escape = |path: Vec<u8>| paths::escape(&path).into_bytes();
        DifferenceEntry { path: escape(path), label: label.to_owned(), target: target.map(escape) }
    };
    let mut entries: Vec<_> = changes.iter().map(entry).collect();
    entries.sort_by(|one, other| one.path.cmp(&other.path));
    entries
}

/// Converts the entries of a report to the listing from which Hadoop's client derives the same report.
///
/// The ids only join entries, and are not those of inodes.
fn listing(entries: Vec<DifferenceEntry>) -> DifferenceListing {
    let parent = |path: &[u8]| path[..path.iter().rposition(|byte| *byte == b'/').unwrap_or(0)].to_vec();
    let (modified, others): (Vec<_>, Vec<_>) = entries.into_iter().partition(|entry| entry.label == "M");
    let parents: BTreeSet<_> = others.iter().map(|entry| parent(&entry.path)).collect();
    let paths: BTreeSet<_> = modified.into_iter().map(|entry| entry.path).chain(parents.iter().cloned()).collect();
    let ids: BTreeMap<_, u64> = paths.into_iter().zip(1..).collect();
    let mut listing = DifferenceListing {
        is_from_earlier: true,
        cursor: DifferenceCursor { path: Vec::new(), index: -1 },
        ..DifferenceListing::default()
    };
    for (DifferenceEntry { path, label, target }, file) in others.into_iter().zip(ids.len() as u64 + 1..) {
        let list = if label == "+" { &mut listing.created } else { &mut listing.deleted };
        list.push(DifferenceListingEntry {
            directory: ids[&parent(&path)],
            is_reference: target.is_some(),
            file: Some(file),
            path,
            target,
        });
    }
    for (path, id) in ids {
        listing.modified.push(DifferenceListingEntry {
            is_reference: parents.contains(&path),
            path,
            directory: id,
            target: None,
            file: Some(id),
        });
    }
    listing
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

    fn change(kind: ChangeKind, path: &str, from: Option<&str>) -> Change {
        (kind, path.into(), from.map(Into::into))
    }

    #[test]
    fn renames_across_a_subdirectory_become_additions_and_removals() {
        let changes = vec![
            change(ChangeKind::Modified, "t", None),
            change(ChangeKind::Added, "table/other", None),
            change(ChangeKind::Renamed, "t/b", Some("t/a")),
            change(ChangeKind::Renamed, "t/in", Some("in")),
            change(ChangeKind::Added, "t/in/covered", None),
            change(ChangeKind::Renamed, "out", Some("t/out")),
            change(ChangeKind::Removed, "t/out/covered", None),
            change(ChangeKind::Removed, "t/gone", None),
        ];
        let expected = vec![
            change(ChangeKind::Modified, "", None),
            change(ChangeKind::Renamed, "b", Some("a")),
            change(ChangeKind::Added, "in", None),
            change(ChangeKind::Removed, "out", None),
            change(ChangeKind::Removed, "gone", None),
        ];
        assert_eq!(within(&changes, b"t"), Some(expected));
        for replaced in ["t/b", "t/a/below", "t/gone", "t/in/covered"] {
            assert_eq!(within(&changes, replaced.as_bytes()), None, "{replaced}");
        }
    }

    #[test]
    fn listing_joins_each_entry_to_a_modified_parent() {
        let changes = [change(ChangeKind::Added, "d/new", None), change(ChangeKind::Renamed, "d/b", Some("a"))];
        let DifferenceListing { modified, created, deleted, .. } = listing(report(&changes, false));
        let parent = |entry: &DifferenceListingEntry| {
            let found = modified.iter().find(|parent| parent.is_reference && parent.directory == entry.directory);
            found.map(|parent| &parent.path[..])
        };
        assert_eq!((parent(&created[0]), parent(&deleted[0])), (Some(&b"d"[..]), Some(&b""[..])));
        assert_eq!((deleted[0].is_reference, deleted[0].target()), (true, &b"d/b"[..]));
    }
}
