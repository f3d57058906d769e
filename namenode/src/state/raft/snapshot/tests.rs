use std::fs;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ::raft::eraftpb::{Entry, HardState, Message, MessageType, Snapshot};
use consensus::{AppliedState, LogAppend, LogStore as _, Snapshots as _};
use namespace::view::{RowWrite, View as _};
use protobuf::Message as _;
use tempfile::TempDir;
use types::ByteSize;

use super::super::engine::EngineLog;
use super::super::tests::{RaftFixture, wait_until};
use super::*;
use crate::state::store::{StateStore, peek};

fn store(dir: &Path) -> Arc<StateStore> {
    Arc::new(StateStore::open(dir, ByteSize::mib(8)).expect("opened"))
}

fn commit(store: &StateStore, index: u64, term: u64, value: &[u8]) {
    let writes: Vec<RowWrite> =
        (0..1000_u32).map(|key| RowWrite { key: key.to_be_bytes().to_vec(), value: Some(value.to_vec()) }).collect();
    store
        .commit(&writes, &AppliedState { index, term, ..AppliedState::new(consensus::Group::of(&[1, 2, 3])) })
        .expect("stored");
}

/// Returns a member's directory and its checkpoint at index 70, which excludes a later commit.
fn source() -> (TempDir, SnapshotExport) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = store(&dir.path().join("state"));
    commit(&store, 70, 5, b"new");
    let export = SnapshotExporter::new(dir.path(), store.clone(), &SnapshotExports::new())
        .expect("started")
        .create_checkpoint()
        .expect("created");
    commit(&store, 71, 5, b"later");
    (dir, export)
}

/// Pulls a snapshot without a network, and returns the number of bytes transferred.
fn pull(export: &SnapshotExport, member_dir: &Path) -> Result<u64, StagingError> {
    let staging = SnapshotStaging::open(member_dir, &export.manifest)?;
    let mut bytes_transferred = 0;
    for file in &export.manifest.files {
        let Some(mut incoming) = staging.resume(file)? else { continue };
        let mut source = export.open(file).expect("opened");
        source.seek(SeekFrom::Start(incoming.offset())).expect("seek succeeds");
        let mut bytes = Vec::new();
        source.read_to_end(&mut bytes).expect("readable");
        bytes_transferred += bytes.len() as u64;
        incoming.write(&bytes)?;
        incoming.finish()?;
    }
    staging.complete(&export.manifest, &|| false)?;
    Ok(bytes_transferred)
}

/// Returns the directory of a member whose state is at index 2, with a log from 1 to 4.
fn lagging_member() -> (TempDir, MemberDirectory) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let member_dir = MemberDirectory::new(dir.path());
    let old_store = store(&member_dir.state());
    commit(&old_store, 2, 1, b"old");
    old_store.flush().expect("flushed");
    let log = EngineLog::open(&member_dir.log()).expect("opened");
    let entries = (1..=4).map(|index| Entry { index, term: 1, ..Entry::default() }).collect();
    let hard_state = Some(HardState { term: 6, vote: 2, ..HardState::default() });
    log.append(&LogAppend { entries, hard_state }).expect("stored");
    (dir, member_dir)
}

fn value(dir: &Path) -> Option<Vec<u8>> {
    store(dir).get(&7_u32.to_be_bytes()).expect("readable")
}

/// Invariant 3: simulates a crash after each step of the installation, and of the recovery itself.
#[test]
fn interrupted_install_completes_on_next_start() {
    let (_source, export) = source();
    let manifest = &export.manifest;
    for steps in 0..=5 {
        let (dir, member_dir) = lagging_member();
        pull(&export, dir.path()).expect("intact");
        let run = |step: u32| match step {
            1 => member_dir.mark(manifest),
            2 => member_dir.set_aside(),
            3 => member_dir.swap(),
            4 => Ok(EngineLog::open(&member_dir.log()).expect("opened").reset(manifest.index, manifest.term)?),
            _ => member_dir.clean_up(),
        };
        for step in 1..=steps {
            run(step).expect("step succeeds");
        }
        // The recovery repeats steps that are already done, and may itself be interrupted.
        for step in 2..=steps.min(4) {
            run(step).expect("step is idempotent");
        }
        for _ in 0..2 {
            finish(&member_dir, EngineLog::open).expect("finished");
        }
        let contents = EngineLog::open(&member_dir.log()).expect("opened").contents().expect("intact");
        let applied_state = peek(&member_dir.state()).expect("a state");
        assert_eq!((contents.hard_state.term, contents.hard_state.vote), (6, 2), "the vote must survive");
        if steps == 0 {
            assert_eq!((applied_state.index, contents.truncated, contents.last), (2, (0, 0), 4));
            assert_eq!(pull(&export, dir.path()).expect("intact"), 0, "staged files must be reused");
        } else {
            assert_eq!(
                (applied_state, contents.truncated, contents.last),
                (manifest.applied(), (70, 5), 70),
                "{steps}"
            );
            assert_eq!(value(&member_dir.state()).as_deref(), Some(b"new".as_slice()));
            let mut names: Vec<_> =
                fs::read_dir(dir.path()).expect("readable").map(|entry| entry.expect("a directory entry")).collect();
            names.retain(|entry| !["state", "log"].iter().any(|name| entry.file_name() == *name));
            assert!(names.is_empty(), "{names:?}");
        }
    }
}

/// The store serves the installed state without a restart.
#[test]
fn state_is_replaced_under_a_running_store() {
    let (_source, export) = source();
    let (dir, member_dir) = lagging_member();
    let log = EngineLog::open(&member_dir.log()).expect("opened");
    let store = store(&member_dir.state());
    commit(&store, 3, 1, b"old");
    pull(&export, dir.path()).expect("intact");
    let result = store.replace(|| -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        Ok(install(&member_dir, &export.manifest, &log)?)
    });
    result.expect("installed");
    assert_eq!(store.applied(), Ok(Some(export.manifest.applied())));
    assert_eq!(store.get(&7_u32.to_be_bytes()), Ok(Some(b"new".to_vec())));
    assert_eq!(store.persisted(), Ok(70));
    assert_eq!(log.contents().expect("intact").last, 70);
    commit(&store, 71, 5, b"next");
    store.flush().expect("flushed");
}

/// Checks invariant 2.
#[test]
fn interrupted_pull_resumes() {
    let (_source, export) = source();
    let manifest = &export.manifest;
    let (dir, _) = lagging_member();
    let largest_file = manifest.files.iter().max_by_key(|file| file.length).expect("the manifest has files");
    let half = largest_file.length / 2;
    let staging = SnapshotStaging::open(dir.path(), manifest).expect("opened");
    let mut incoming = staging.resume(largest_file).expect("readable").expect("the file is incomplete");
    let mut bytes = Vec::new();
    export.open(largest_file).expect("opened").take(half).read_to_end(&mut bytes).expect("readable");
    incoming.write(&bytes).expect("written");
    drop(incoming);
    fs::write(dir.path().join("state-incoming/000099.sst"), b"of another snapshot").expect("written");
    assert_eq!(pull(&export, dir.path()).expect("intact"), manifest.bytes() - half);
    assert!(!dir.path().join("state-incoming/000099.sst").exists());
}

/// Checks invariants 1 and 2.
#[test]
fn mismatched_file_is_refused_and_fetched_again() {
    let (_source, export) = source();
    let manifest = &export.manifest;
    let (dir, _) = lagging_member();
    let staging = SnapshotStaging::open(dir.path(), manifest).expect("opened");
    let file = manifest.files.iter().max_by_key(|file| file.length).expect("the manifest has files");
    let path = dir.path().join("state-incoming").join(&file.name);
    let corrupt_bytes = vec![0xee; file.length as usize];
    let mut incoming = staging.resume(file).expect("readable").expect("the file is incomplete");
    incoming.write(&corrupt_bytes).expect("written");
    assert!(matches!(incoming.finish(), Err(StagingError::Corrupt { .. })));
    assert!(!path.exists(), "a corrupt file must be removed");
    let mut incoming = staging.resume(file).expect("readable").expect("the file is incomplete");
    assert!(matches!(incoming.write(&[&corrupt_bytes[..], b"x"].concat()), Err(StagingError::Corrupt { .. })));
    assert!(staging.complete(manifest, &|| false).is_err(), "files are missing");
    fs::write(&path, &corrupt_bytes).expect("written");
    assert_eq!(pull(&export, dir.path()).expect("intact"), manifest.bytes());
    let other_manifest = Manifest { index: 69, ..manifest.clone() };
    assert!(matches!(
        staging.complete(&other_manifest, &|| false),
        Err(StagingError::Index { found: (70, 5), expected: (69, 5) })
    ));
}

/// Checks invariant 4.
#[test]
fn checkpoint_is_created_once_and_kept_while_in_use() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = store(&dir.path().join("state"));
    commit(&store, 70, 5, b"new");
    fs::create_dir(dir.path().join("state-snapshot-3")).expect("created");
    let exports = SnapshotExports::new();
    let exporter = SnapshotExporter::new(dir.path(), store, &exports).expect("started");
    assert!(!dir.path().join("state-snapshot-3").exists(), "a stale checkpoint must be removed");
    assert_eq!(exports.hold(9), None);
    assert!(exports.export_or_order(1).is_none());
    assert!(exports.export_or_order(1).is_none());
    assert_eq!(exports.hold(9), Some(9), "the log must not be truncated during a checkpoint");
    let thread = std::thread::spawn(move || exporter.run());
    let deadline = Instant::now() + Duration::from_secs(20);
    let export = loop {
        if let Some(export) = exports.export_or_order(70) {
            break export;
        }
        assert!(Instant::now() < deadline, "timed out waiting for the checkpoint");
        std::thread::yield_now();
    };
    assert_eq!((export.manifest.at(), exports.hold(9)), ((70, 5), Some(70)));
    assert!(exports.get(70, 4).is_none());
    exports.expire(Duration::from_secs(60));
    assert!(exports.get(70, 5).is_some());
    exports.expire(Duration::ZERO);
    assert_eq!(exports.hold(9), None);
    let files = dir.path().join("state-snapshot-70");
    assert!(files.exists(), "a checkpoint in use must not be removed");
    drop(export);
    assert!(!files.exists());
    exports.close();
    assert_eq!(thread.join().expect("no panic"), Ok(()));
}

/// Changes one bit in the rows of the largest table file in a directory, and returns its name.
fn rot(dir: &Path) -> String {
    let files = fs::read_dir(dir).expect("listed").map(|entry| entry.expect("listed").path());
    let tables = files.filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
    let table = tables.max_by_key(|path| fs::metadata(path).expect("present").len()).expect("there is a table file");
    let mut bytes = fs::read(&table).expect("readable");
    bytes[100] ^= 1;
    fs::write(&table, bytes).expect("written");
    table.file_name().expect("it has a name").to_string_lossy().into_owned()
}

#[test]
fn damaged_state_is_found_by_a_checkpoint_and_by_the_scrub() {
    for is_scrub in [false, true] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let store = store(&dir.path().join("state"));
        commit(&store, 70, 5, b"new");
        let exporter = SnapshotExporter::new(dir.path(), store.clone(), &SnapshotExports::new()).expect("started");
        let check = || match is_scrub {
            true => store.scrub(&[], usize::MAX).is_ok(),
            false => exporter.create_checkpoint().is_ok(),
        };
        store.flush().expect("flushed");
        assert!(check() && store.damage().is_none());
        rot(&dir.path().join("state"));
        assert!(!check() && store.damage().is_some_and(|reason| reason.contains("checksum mismatch")));
    }
}

/// Checks invariant 1 for a source that does not verify its checkpoint.
#[test]
fn damaged_snapshot_with_a_matching_manifest_is_refused() {
    let (source_dir, mut export) = source();
    let checkpoint = source_dir.path().join("state-snapshot-70");
    let name = rot(&checkpoint);
    let file = export.manifest.files.iter_mut().find(|file| file.name == name).expect("listed");
    file.crc = export::checksum(&checkpoint.join(name)).expect("readable").1;
    let target = tempfile::tempdir().expect("a temporary directory");
    let error = pull(&export, target.path()).expect_err("refused").to_string();
    assert!(error.contains("the state is damaged"), "{error}");
}

/// An installation waits for the log thread, which would otherwise wait for itself.
#[test]
fn log_thread_leaves_an_installation_to_the_raft_thread() {
    let (_source, export) = source();
    let dir = tempfile::tempdir().expect("a temporary directory");
    let member = RaftFixture::start(dir.path(), vec![1, 2, 3]).expect("started");
    pull(&export, dir.path()).expect("pulled");
    let from_leader = |msg_type, term| Message { msg_type, term, from: 2, to: 1, ..Message::default() };
    let mut snapshot = Snapshot { data: export.manifest.encode().into(), ..Snapshot::default() };
    let metadata = snapshot.mut_metadata();
    (metadata.index, metadata.term) = (70, 5);
    metadata.mut_conf_state().voters = vec![1, 2, 3];
    let mut offer = from_leader(MessageType::MsgSnapshot, 1 << 40);
    offer.set_snapshot(snapshot);

    let mut term = 0;
    let raise_term = || {
        term += 1;
        let heartbeat = from_leader(MessageType::MsgHeartbeat, term).write_to_bytes().expect("encoded");
        member.raft.handle().messages(vec![heartbeat]).expect("the inbox has capacity");
    };
    member.during_step_of_log_thread(raise_term, move |handle| {
        handle.messages(vec![offer.write_to_bytes().expect("encoded")]).expect("the inbox has capacity");
        assert!(handle.fetched(70, 5, true));
    });
    wait_until("the snapshot is installed", || member.progress.applied.get() == 70);
    member.raft.stop();
    assert_eq!(value(&dir.path().join("state")).as_deref(), Some(b"new".as_slice()));
}
