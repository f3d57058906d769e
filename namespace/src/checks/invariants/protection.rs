//! The invariants of snapshots and versions.

use std::collections::{BTreeMap, BTreeSet};

use minicbor::Decode;
use types::{BlockId, InodeId, SnapshotId, VersionId};

use super::decoded_rows::decode;
use crate::model::{
    BlockRow, DirectoryRow, EntryRow, GarbageRow, HoldersRow, MemoryView, PreservedRow, Rows, SnapshotRow,
    SnapshotSettings, SystemRow, VersionRow, key,
};
use crate::rules::snapshots::preserve;
use crate::rules::{protection, resolve, versions};

pub(super) fn check(state: &MemoryView) {
    let system = state.system().expect("readable").expect("formatted");
    if state.rows().keys().any(|key| b"CZ=#O+y".contains(&key[0]))
        || system.snapshots.is_some()
        || system.versioned_buckets.is_some()
    {
        check_snapshots(state, &system);
        check_preserved(state, &system);
        check_versions(state, &system);
    }
}

fn keys(state: &MemoryView, tag: u8) -> impl Iterator<Item = &Vec<u8>> {
    state.rows().range(vec![tag]..vec![tag + 1]).map(|(key, _)| key)
}

fn rows<T: for<'b> Decode<'b, ()>>(state: &MemoryView, tag: u8) -> impl Iterator<Item = (&Vec<u8>, T)> {
    keys(state, tag).map(|key| (key, decode(key, &state.rows()[key])))
}

fn owner(key: &[u8]) -> InodeId {
    key::owner_of(key).expect("a key")
}

/// Returns the directory and those above it.
fn ancestors(state: &MemoryView, directory: InodeId) -> Vec<InodeId> {
    let parent = |at: &InodeId| Some(state.directory(*at).expect("readable")?.parent).filter(|at| *at != InodeId::NONE);
    std::iter::successors(Some(directory), parent).collect()
}

fn check_snapshots(state: &MemoryView, system: &SystemRow) {
    let snapshots: Vec<SnapshotRow> = rows(state, b'Z').map(|(_, row)| row).collect();
    assert_eq!(system.snapshots.map(|totals| totals.count), Some(snapshots.len() as u64).filter(|count| *count > 0));
    let (deleted, live): (Vec<_>, Vec<_>) = snapshots.iter().partition(|row| row.is_deleted);
    let names =
        live.iter().map(|row| (key::snapshot_name(row.snapshot.directory, &row.snapshot.name), row.snapshot.id));
    let stored = rows::<SnapshotId>(state, b'=').map(|(key, id)| (key.clone(), id));
    assert_eq!(stored.collect::<BTreeMap<_, _>>(), names.collect(), "names of snapshots");
    let garbage = rows::<GarbageRow>(state, b'g').filter_map(|(key, row)| Some((row.snapshot_of?, owner(key).get())));
    let deleted = deleted.iter().map(|row| (row.snapshot.directory, row.snapshot.id.get()));
    assert_eq!(garbage.collect::<BTreeSet<_>>(), deleted.collect(), "deleted snapshots");

    let settings: BTreeMap<InodeId, SnapshotSettings> = rows(state, b'C').map(|(key, row)| (owner(key), row)).collect();
    assert!(live.iter().all(|row| settings.contains_key(&row.snapshot.directory)));
    let mut guarded: BTreeMap<InodeId, u64> = BTreeMap::new();
    for (key, row) in rows::<DirectoryRow>(state, b'd') {
        let directory = owner(key);
        let protection = row.protection();
        assert_eq!(protection.allows_snapshots, settings.contains_key(&directory), "{directory}");
        let count = live.iter().filter(|row| row.snapshot.directory == directory).count();
        assert_eq!(settings.get(&directory).map_or(0, |settings| settings.count as usize), count, "{directory}");
        for _ in 0..usize::from(count > 0) + usize::from(protection.versioning.is_some()) {
            assert_eq!(resolve::is_attached(state, directory), Ok(true), "{directory} has left the tree");
            ancestors(state, directory).into_iter().for_each(|above| *guarded.entry(above).or_default() += 1);
        }
    }
    assert!(settings.keys().all(|directory| state.rows().contains_key(&key::directory(*directory))));
    let stored = rows::<DirectoryRow>(state, b'd').map(|(key, row)| (owner(key), row.protection().guarded));
    assert_eq!(stored.filter(|(_, count)| *count > 0).collect::<BTreeMap<_, _>>(), guarded, "guarded directories");
}

fn check_preserved(state: &MemoryView, system: &SystemRow) {
    let mut index = BTreeSet::new();
    let mut extents = BTreeMap::<BlockId, u64>::new();
    let mut refer = |directory, snapshot, key: &[u8]| {
        assert!(
            state.rows().contains_key(&key::snapshot(directory, snapshot)),
            "{} outlives {snapshot}",
            key::show(key)
        );
        index.insert(key::snapshot_index(snapshot, key));
    };
    for (preserved_key, row) in rows::<PreservedRow>(state, b'O') {
        let (key, snapshot) = key::preserved_of(preserved_key).expect("a key");
        refer(owner(preserved_key), snapshot, key);
        if let Some(block) = preserve::block_of(key, &row).expect("an extent") {
            *extents.entry(block).or_default() += 1;
        }
    }
    for (key, row) in rows::<HoldersRow>(state, b'#') {
        assert!(!row.holders.is_empty());
        row.holders.into_iter().for_each(|(directory, snapshot)| refer(directory, snapshot, key));
    }
    assert_eq!(keys(state, b'+').cloned().collect::<BTreeSet<_>>(), index, "the snapshot indexes differ");
    let blocks = || rows::<BlockRow>(state, b'b');
    let counted = blocks().filter_map(|(key, row)| Some((key::block_of(key).expect("a key"), row.preserved?.count)));
    assert_eq!(counted.collect::<BTreeMap<_, _>>(), extents, "preserved extents");
    let bytes: u64 = blocks().map(|(_, row)| row.snapshot_bytes()).sum();
    assert_eq!(system.snapshots.unwrap_or_default().raw_bytes, bytes, "wrong snapshot byte count");
}

fn check_versions(state: &MemoryView, system: &SystemRow) {
    let versioned = rows::<DirectoryRow>(state, b'd').filter(|(_, row)| row.protection().versioning.is_some()).count();
    assert_eq!(system.versioned_buckets, Some(versioned as u64).filter(|count| *count > 0));
    let mut noncurrent = BTreeMap::new();
    let mut current = BTreeMap::<InodeId, u64>::new();
    for (key, entry) in rows::<EntryRow>(state, b'n') {
        if key::is_noncurrent_entry(key) {
            noncurrent.insert(key.clone(), entry.inode());
        } else if matches!(entry, EntryRow::Inode(row) if row.version.is_some()) {
            let bucket = protection::versioned_directory(state, owner(key)).expect("readable").expect("in a bucket");
            let between = ancestors(state, owner(key)).into_iter().take_while(|at| *at != bucket);
            between.for_each(|directory| *current.entry(directory).or_default() += 1);
        }
    }
    let stored = rows::<DirectoryRow>(state, b'd').map(|(key, row)| (owner(key), row.protection().versions));
    assert_eq!(
        stored.filter(|(_, count)| *count > 0).collect::<BTreeMap<_, _>>(),
        current,
        "versions below directories"
    );
    let mut listed = BTreeMap::new();
    for key in keys(state, b'y') {
        let bucket = owner(key);
        let value = &state.rows()[key];
        match key::version_of(key).expect("a key") {
            (object, None) => {
                assert!(state.rows().contains_key(&key::version(bucket, object, decode::<VersionId>(key, value))))
            }
            (_, Some(id)) => {
                let row = decode::<VersionRow>(key, value);
                let entry = key::entry(bucket, &versions::noncurrent_slot(bucket, id, &row).name);
                listed.extend(row.inode.map(|inode| (entry, inode)));
            }
        }
    }
    assert_eq!(listed, noncurrent, "noncurrent versions");
}
