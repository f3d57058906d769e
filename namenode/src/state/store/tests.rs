use namespace::view::View;
use tempfile::TempDir;

use super::*;

fn open(dir: &Path) -> StateStore {
    StateStore::open(dir, ByteSize::mib(8)).expect("opened")
}

fn put(key: &[u8], value: &[u8]) -> RowWrite {
    RowWrite { key: key.to_vec(), value: Some(value.to_vec()) }
}

fn applied_at(index: u64) -> AppliedState {
    AppliedState { index, term: 1, ..AppliedState::new(consensus::Group::of(&[1])) }
}

/// Copies the files of an open store, which simulates a crash that loses all unflushed data.
fn crash_copy(dir: &Path) -> TempDir {
    let copy = tempfile::tempdir().expect("a temporary directory");
    for entry in std::fs::read_dir(dir).expect("readable") {
        let entry = entry.expect("readable");
        if entry.file_name() != "LOCK" {
            std::fs::copy(entry.path(), copy.path().join(entry.file_name())).expect("copied");
        }
    }
    copy
}

/// Checks invariants 1, 2 and 3.
#[test]
fn crash_before_flush_loses_rows_and_index_together() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(dir.path());
    assert_eq!(store.applied(), Ok(None));
    store.commit(&[put(b"a", b"1")], &applied_at(1)).expect("stored");
    store.flush().expect("flushed");
    store.commit(&[put(b"a", b"2"), put(b"b", b"2")], &applied_at(2)).expect("stored");
    assert_eq!(store.applied(), Ok(Some(applied_at(2))));
    assert_eq!(store.persisted(), Ok(1));

    let copy = crash_copy(dir.path());
    let recovered_store = open(copy.path());
    assert_eq!(recovered_store.applied(), Ok(Some(applied_at(1))));
    assert_eq!(recovered_store.scan(b"a", b"z", 9), Ok(vec![(b"a".to_vec(), b"1".to_vec())]));

    // The replay brings back the rest.
    recovered_store.commit(&[put(b"a", b"2"), put(b"b", b"2")], &applied_at(2)).expect("stored");
    assert_eq!(recovered_store.scan(b"a", b"z", 9), store.scan(b"a", b"z", 9));
}

#[test]
fn snapshot_ignores_later_commits() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(dir.path());
    store.commit(&[put(b"a", b"1"), put(b"b", b"1")], &applied_at(1)).expect("stored");
    let state = store.state();
    let snapshot = state.snapshot();
    store.commit(&[put(b"a", b"2"), RowWrite { key: b"b".to_vec(), value: None }], &applied_at(2)).expect("stored");
    assert_eq!(snapshot.get(b"a"), Ok(Some(b"1".to_vec())));
    assert_eq!(snapshot.scan(b"a", b"c", 9).map(|rows| rows.len()), Ok(2));
    assert_eq!(store.scan(b"a", b"c", 9), Ok(vec![(b"a".to_vec(), b"2".to_vec())]));
    assert_eq!(store.scan(b"a", b"c", 0), Ok(vec![]));
    assert_eq!(store.scan(b"c", b"a", 9), Ok(vec![]));
}

#[test]
fn last_row_of_a_range_is_found_on_disk_and_in_memory() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(dir.path());
    store.commit(&[put(b"a", b"1"), put(b"b", b"1"), put(b"d", b"1")], &applied_at(1)).expect("stored");
    store.flush().expect("flushed");
    store.commit(&[put(b"c", b"2"), RowWrite { key: b"b".to_vec(), value: None }], &applied_at(2)).expect("stored");
    let state = store.state();
    let snapshot = state.snapshot();
    for (from, to, last) in [("a", "d", Some("c")), ("a", "c", Some("a")), ("b", "c", None), ("d", "e", Some("d"))] {
        let last = Ok(last.map(str::as_bytes).map(Vec::from));
        let key = |row: Option<namespace::view::Row>| row.map(|(key, _)| key);
        assert_eq!(store.last(from.as_bytes(), to.as_bytes()).map(key), last, "{from}..{to}");
        assert_eq!(snapshot.last(from.as_bytes(), to.as_bytes()).map(key), last, "{from}..{to}");
    }
    assert_eq!(store.last(b"d", b"a"), Ok(None));
}

/// Checks invariant 5.
#[test]
fn damaged_file_fails_the_scan() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(dir.path());
    let rows: Vec<RowWrite> = (0..20_000_u32).map(|n| put(&n.to_be_bytes(), &n.to_le_bytes().repeat(9))).collect();
    store.commit(&rows, &applied_at(1)).expect("stored");
    store.flush().expect("flushed");
    drop(store);
    let files = std::fs::read_dir(dir.path()).expect("readable").map(|entry| entry.expect("readable").path());
    let table = files
        .filter(|path| path.extension().is_some_and(|name| name == "sst"))
        .max_by_key(|path| path.metadata().map_or(0, |metadata| metadata.len()))
        .expect("one table");
    let mut bytes = std::fs::read(&table).expect("readable");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0x40;
    std::fs::write(&table, bytes).expect("writable");
    let store = open(dir.path());
    assert!(matches!(store.scan(&[0], &[9], usize::MAX), Err(namespace::view::ViewError::Store(_))));
}

#[test]
fn row_cache_follows_commits_and_replacement() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("state");
    // With one slot, all keys collide.
    let mut cache = RowCache::new(Arc::new(open(&path)), 1);
    assert_eq!(cache.get(b"a"), Ok(None));
    for (index, value) in (1..).zip([Some(vec![1]), Some(vec![2; 9000]), Some(vec![3]), None, Some(vec![4])]) {
        let writes = [RowWrite { key: b"a".to_vec(), value: value.clone() }, put(b"b", b"other")];
        cache.commit(&writes, &applied_at(index)).expect("stored");
        assert_eq!(cache.get(b"a"), Ok(value));
    }
    cache
        .replace(|| -> Result<(), Box<dyn std::error::Error>> { Ok(std::fs::remove_dir_all(&path)?) })
        .expect("replaced");
    assert_eq!(cache.get(b"a"), Ok(None));
    assert_eq!(cache.view.changes(), 6, "five commits and a replacement");
}

/// A block that is not cached must not make a row look absent, or uncover its older value.
#[test]
fn bounded_snapshot_is_exact_or_fails_on_a_partly_cached_store() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = StateStore::open(dir.path(), ByteSize::kib(512)).expect("opened");
    for layer in 1..=4_u8 {
        let row = |n: u32| RowWrite { key: n.to_be_bytes().to_vec(), value: (layer != 3).then(|| vec![layer; 100]) };
        let rows: Vec<RowWrite> = (0..20_000).step_by(layer.into()).map(row).collect();
        store.flush().expect("flushed");
        if layer == 2 {
            // Indexes and filters are only evicted below level 0.
            store.state().db().compact_range(None::<&[u8]>, None::<&[u8]>);
        }
        store.commit(&rows, &applied_at(layer.into())).expect("stored");
    }
    let state = store.state();
    let mut failures = [0; 3];
    for round in 0..3000_u32 {
        let start = round.pow(2) % 19_997;
        let [from, to] = [start, start + 20].map(u32::to_be_bytes);
        let kind = round as usize % 3;
        let read = |view: &dyn View| match kind {
            0 => view.get(&from).map(|value| Vec::from_iter(value.map(|value| (from.to_vec(), value)))),
            1 => view.scan(&from, &to, 10),
            _ => view.last(&from, &to).map(Vec::from_iter),
        };
        let snapshot = state.bounded_snapshot();
        let result = read(&snapshot);
        let expected = read(&state.snapshot());
        assert_eq!(snapshot.has_failed(), result.is_err());
        assert!(result.is_err() || result == expected, "round {round}: {result:?}");
        failures[kind] += usize::from(result.is_err());
    }
    assert!(failures.iter().all(|count| (1..1000).contains(count)), "{failures:?}");
}

#[test]
fn bounded_snapshot_limits_steps_bytes_and_skipped_rows() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(dir.path());
    let mut rows: Vec<RowWrite> = (0..=u8::MAX).map(|n| put(&[b'a', n], b"")).collect();
    rows.push(put(b"b", &vec![0; bounded::MAX_BYTES]));
    rows.extend((0..2 * bounded::MAX_SKIPPED_ROWS).map(|n| RowWrite { key: vec![b'c', n as u8], value: None }));
    store.commit(&rows, &applied_at(1)).expect("stored");
    let state = store.state();

    let snapshot = state.bounded_snapshot();
    assert!(snapshot.scan(b"a", b"b", bounded::MAX_STEPS - 1).is_ok());
    assert!(snapshot.get(b"absent").is_err());
    assert!(state.bounded_snapshot().scan(b"a", b"b", bounded::MAX_STEPS).is_err());

    let snapshot = state.bounded_snapshot();
    assert!(snapshot.get(b"b").is_ok());
    assert!(snapshot.last(b"b", b"c").is_err());

    let snapshot = state.bounded_snapshot();
    assert!(snapshot.scan(b"c", b"d", 1).is_err());
    assert_eq!(snapshot.get(b"absent"), Ok(None));
    assert!(snapshot.has_failed());
}

#[test]
fn copy_has_all_live_rows_and_no_replaced_value() {
    const REPLACED: &[u8] = b"k3v9Qz-replaced-7xW1";
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [live, checkpoint, fresh] = ["live", "checkpoint", "fresh"].map(|name| dir.path().join(name));
    let store = open(&live);
    // These rows need several batches.
    let mut writes: Vec<_> = (0..10).map(|number| put(&[b'r', number], &vec![number; 1 << 20])).collect();
    writes.extend([put(b"a", REPLACED), put(b"b", REPLACED)]);
    store.commit(&writes, &applied_at(1)).expect("stored");
    store.flush().expect("flushed");
    let state = store.state();
    // The snapshot keeps a compaction from dropping the old values.
    let _reader = state.snapshot();
    store.commit(&[put(b"a", b"new"), RowWrite { key: b"b".to_vec(), value: None }], &applied_at(2)).expect("stored");
    store.checkpoint(&checkpoint).expect("created");

    let copy = copy_live_rows(&checkpoint, &fresh, &|| false).expect("copied");
    assert_eq!(copy.scan(b"a", b"z", 99), store.scan(b"a", b"z", 99));
    assert_eq!((copy.applied(), copy.persisted()), (Ok(Some(applied_at(2))), Ok(2)));
    let has_replaced = |dir: &Path| {
        let mut files = dir.read_dir().expect("readable").map(|entry| entry.expect("readable").path());
        files.any(|path| std::fs::read(path).expect("readable").windows(REPLACED.len()).any(|bytes| bytes == REPLACED))
    };
    assert!(has_replaced(&checkpoint) && !has_replaced(&fresh));
    assert!(copy_live_rows(&checkpoint, &dir.path().join("cancelled"), &|| true).is_err());
}
