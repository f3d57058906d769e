//! The Raft log, stored in TiKV's `raft-engine`.
//!
//! 1. A torn last record is discarded when the log is opened. Earlier damage is an error: the engine detects it in
//!    older files, and the watermark in the last one.
//! 2. The entries are contiguous from the truncation point to the last index.
//! 3. An opened log has only entries that are on the disk, and a failed read discards none.

use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;

use consensus::{LogAppend, LogContents, LogError, LogStore};
use nonpoison::{Mutex, MutexGuard, RwLock, RwLockReadGuard};
use raft::eraftpb::{Entry, HardState};
use raft_engine::env::DefaultFileSystem;
use raft_engine::{Command, Config, Engine, LogBatch, MessageExt, ReadableSize, RecoveryMode};

use super::log_files::{self, LogFileSystem};
use super::watermark::WatermarkFile;

/// The id of the only Raft group. The engine could store many.
const GROUP: u64 = 1;
const HARD_STATE: &[u8] = b"hard_state";
const TRUNCATED: &[u8] = b"truncated";

pub(crate) struct EngineLog {
    /// `None` only while it is reopened under the write lock, or after that has failed.
    engine: RwLock<Option<Engine<LogFileSystem>>>,
    config: Config,
    /// The watermark. Only the log thread writes it, but the shared log needs a lock.
    watermark: Mutex<WatermarkFile>,
}

impl std::fmt::Debug for EngineLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EngineLog").field("path", &self.config.dir).finish_non_exhaustive()
    }
}

struct EntryCodec;

impl MessageExt for EntryCodec {
    type Entry = Entry;

    fn index(entry: &Entry) -> u64 {
        entry.index
    }
}

fn engine_error(action: &'static str) -> impl FnOnce(raft_engine::Error) -> LogError {
    move |error| LogError::Engine { action, reason: error.to_string() }
}

fn open_engine(config: Config) -> Result<Engine<LogFileSystem>, LogError> {
    Engine::open_with_file_system(config, Arc::new(LogFileSystem::new(DefaultFileSystem))).map_err(engine_error("open"))
}

/// Keeps the engine open.
struct EngineGuard<'a>(RwLockReadGuard<'a, Option<Engine<LogFileSystem>>>);

impl Deref for EngineGuard<'_> {
    type Target = Engine<LogFileSystem>;

    fn deref(&self) -> &Self::Target {
        self.0.as_ref().expect("a guard is made only of an open engine")
    }
}

fn closed() -> LogError {
    LogError::Engine { action: "be used", reason: "it could not be reopened".to_owned() }
}

impl EngineLog {
    pub(crate) fn open(dir: &Path) -> Result<Self, LogError> {
        let open_error = |error: std::io::Error| LogError::Engine { action: "open", reason: error.to_string() };
        std::fs::create_dir_all(dir).map_err(open_error)?;
        let entries = dir.join("entries");
        let not_utf8 = || LogError::Damaged(format!("{} is not UTF-8", entries.display()));
        let config = Config {
            dir: entries.to_str().ok_or_else(not_utf8)?.to_owned(),
            // Invariant 1: only the tail of the last file may be cut.
            recovery_mode: RecoveryMode::TolerateTailCorruption,
            recovery_threads: 1,
            // Entries are small and many; the CPU is better spent elsewhere.
            batch_compression_threshold: ReadableSize(0),
            target_file_size: ReadableSize::mb(64),
            purge_threshold: ReadableSize::mb(256),
            ..Config::default()
        };
        log_files::sync_and_evict(&entries).map_err(open_error)?;
        let engine = RwLock::new(Some(open_engine(config.clone())?));
        // The engine syncs its directory when it rotates a file, but not when it creates the first ones.
        std::fs::File::open(&entries).and_then(|entries| entries.sync_all()).map_err(open_error)?;
        let watermark = Mutex::new(WatermarkFile::open(&dir.join("watermark"))?);
        Ok(Self { engine, config, watermark })
    }

    /// Hold one guard at a time: a second one would wait for a writer that waits for the first.
    fn engine(&self) -> Result<EngineGuard<'_>, LogError> {
        Some(self.engine.read()).filter(|engine| engine.is_some()).map(EngineGuard).ok_or_else(closed)
    }

    fn watermark(&self) -> MutexGuard<'_, WatermarkFile> {
        self.watermark.lock()
    }

    fn truncation_point(&self) -> Result<(u64, u64), LogError> {
        let Some(bytes) = self.engine()?.get(GROUP, TRUNCATED) else { return Ok((0, 0)) };
        let bytes: [u8; 16] =
            bytes.try_into().map_err(|_| LogError::Damaged("the truncation mark is not 16 bytes".to_owned()))?;
        let read_u64 = |half: &[u8]| u64::from_be_bytes(half.try_into().expect("8 of 16 bytes"));
        Ok((read_u64(&bytes[..8]), read_u64(&bytes[8..])))
    }
}

impl LogStore for EngineLog {
    fn contents(&self) -> Result<LogContents, LogError> {
        let hard_state: Option<HardState> =
            self.engine()?.get_message(GROUP, HARD_STATE).map_err(engine_error("read"))?;
        let truncated = self.truncation_point()?;
        let first = self.engine()?.first_index(GROUP);
        let last = self.engine()?.last_index(GROUP);
        let last = match (first, last) {
            (Some(first), Some(last)) => {
                // There must be no gap after the truncation point (invariant 2).
                if first > truncated.0 + 1 || last < truncated.0 {
                    let (truncated_index, _) = truncated;
                    return Err(LogError::Damaged(format!(
                        "it has entries {first} to {last}, but was truncated at {truncated_index}"
                    )));
                }
                last
            }
            _ => truncated.0,
        };
        let hard_state = hard_state.unwrap_or_default();
        let last_term = match self.entries(last, last + 1, u64::MAX) {
            _ if last == truncated.0 => truncated.1,
            Ok(entries) => entries.first().map_or(0, |entry| entry.term),
            Err(error) => return Err(error),
        };
        let watermark = self.watermark().current();
        if !watermark.is_reached_by(&hard_state, last, last_term) {
            let log_state = format!("term {}, last entry {last} of term {last_term}", hard_state.term);
            return Err(LogError::Damaged(format!("it has {log_state}, but its watermark is {watermark:?}")));
        }
        Ok(LogContents { hard_state, truncated, last })
    }

    fn entries(&self, low: u64, high: u64, budget: u64) -> Result<Vec<Entry>, LogError> {
        let mut entries = Vec::new();
        let budget = usize::try_from(budget).unwrap_or(usize::MAX);
        self.engine()?
            .fetch_entries_to::<EntryCodec>(GROUP, low, high, Some(budget), &mut entries)
            .map_err(engine_error("read"))?;
        Ok(entries)
    }

    fn append(&self, append: &LogAppend) -> Result<u64, LogError> {
        let mut batch = LogBatch::with_capacity(2);
        batch.add_entries::<EntryCodec>(GROUP, &append.entries).map_err(engine_error("store the entries"))?;
        if let Some(hard_state) = &append.hard_state {
            batch.put_message(GROUP, HARD_STATE.to_vec(), hard_state).map_err(engine_error("store the vote"))?;
        }
        let bytes = self.engine()?.write(&mut batch, true).map_err(engine_error("write"))?;
        self.watermark().raise(&append.entries, append.hard_state.as_ref())?;
        Ok(bytes as u64)
    }

    fn truncate(&self, index: u64, term: u64) -> Result<(), LogError> {
        let mut batch = LogBatch::with_capacity(2);
        let truncation_point = [index.to_be_bytes(), term.to_be_bytes()].concat();
        batch.put(GROUP, TRUNCATED.to_vec(), truncation_point).map_err(engine_error("store the truncation mark"))?;
        batch.add_command(GROUP, Command::Compact { index: index + 1 });
        self.engine()?.write(&mut batch, true).map_err(engine_error("write"))?;
        self.engine()?.purge_expired_files().map_err(engine_error("purge"))?;
        Ok(())
    }

    fn erase_discarded(&self) -> Result<(), LogError> {
        let mut slot = self.engine.write();
        let engine = slot.take().ok_or_else(closed)?;
        engine.purge_manager().must_rewrite_append_queue(None, None);
        engine.purge_manager().must_rewrite_rewrite_queue();
        // The engine keeps old files for reuse, and its current file may be one, with old entries behind its end. It cuts those
        // off when it closes, and deletes the other files when it opens without reuse.
        drop(engine);
        drop(open_engine(Config { enable_log_recycle: false, ..self.config.clone() })?);
        *slot = Some(open_engine(self.config.clone())?);
        let synced = std::fs::File::open(&self.config.dir).and_then(|entries| entries.sync_all());
        synced.map_err(|error| LogError::Engine { action: "be synced", reason: error.to_string() })
    }

    fn reset(&self, index: u64, term: u64) -> Result<(), LogError> {
        let mut batch = LogBatch::with_capacity(4);
        let last = self.engine()?.last_index(GROUP);
        if last.is_some_and(|last| last >= index) {
            // Entries after `index` may be from another leader. Appending a placeholder discards them, and the
            // compaction below removes the placeholder.
            let entry = Entry { index, term, ..Entry::default() };
            batch.add_entries::<EntryCodec>(GROUP, &[entry]).map_err(engine_error("be reset"))?;
        }
        let mut hard_state: HardState =
            self.engine()?.get_message(GROUP, HARD_STATE).map_err(engine_error("read"))?.unwrap_or_default();
        if hard_state.term < term {
            // This member cannot have voted in that term, or the term would be stored.
            hard_state.term = term;
            hard_state.vote = 0;
        }
        hard_state.commit = hard_state.commit.max(index);
        batch.put_message(GROUP, HARD_STATE.to_vec(), &hard_state).map_err(engine_error("store the vote"))?;
        let truncation_point = [index.to_be_bytes(), term.to_be_bytes()].concat();
        batch.put(GROUP, TRUNCATED.to_vec(), truncation_point).map_err(engine_error("store the truncation mark"))?;
        batch.add_command(GROUP, Command::Compact { index: index + 1 });
        self.engine()?.write(&mut batch, true).map_err(engine_error("be reset"))?;
        self.engine()?.purge_expired_files().map_err(engine_error("purge"))?;
        self.watermark().reset(index, term, &hard_state)
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, OpenOptions};
    use std::path::PathBuf;

    use super::*;

    fn entry(index: u64, term: u64, data: &str) -> Entry {
        Entry { index, term, data: data.to_owned().into(), ..Entry::default() }
    }

    fn append(log: &EngineLog, entries: &[Entry]) {
        let hard_state = HardState { term: 3, vote: 2, ..HardState::default() };
        log.append(&LogAppend { entries: entries.to_vec(), hard_state: Some(hard_state) }).expect("stored");
    }

    fn log_file(dir: &Path) -> PathBuf {
        let files = fs::read_dir(dir.join("entries")).expect("readable").map(|entry| entry.expect("readable").path());
        files.filter(|path| path.extension().is_some_and(|name| name == "raftlog")).max().expect("one file")
    }

    #[test]
    fn entries_and_vote_survive_a_restart() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let log = EngineLog::open(dir.path()).expect("opened");
        assert_eq!(log.contents(), Ok(LogContents::default()));
        append(&log, &[entry(1, 1, "a"), entry(2, 1, "b"), entry(3, 1, "c")]);
        // A new leader's entries replace the log from their first index on.
        append(&log, &[entry(2, 3, "B")]);
        drop(log);
        let log = EngineLog::open(dir.path()).expect("opened");
        let contents = log.contents().expect("intact");
        assert_eq!((contents.hard_state.vote, contents.truncated, contents.last), (2, (0, 0), 2));
        assert_eq!(log.entries(1, 3, u64::MAX), Ok(vec![entry(1, 1, "a"), entry(2, 3, "B")]));
        assert_eq!(log.entries(1, 3, 1).map(|entries| entries.len()), Ok(1));
    }

    /// The log may end before, at or after the snapshot, and a crash may repeat the reset.
    #[test]
    fn reset_log_starts_after_the_snapshot() {
        for index in [3, 5, 9, 40] {
            // The engine keeps the last block it read for each thread, whatever the directory.
            std::thread::spawn(move || reset_at(index)).join().expect("no panic");
        }
    }

    fn reset_at(index: u64) {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let log = EngineLog::open(dir.path()).expect("opened");
        let entries: Vec<Entry> = (1..=9).map(|index| entry(index, 1, "old")).collect();
        append(&log, &entries);
        log.truncate(2, 1).expect("stored");
        log.reset(index, 4).expect("stored");
        log.reset(index, 4).expect("stored again");
        drop(log);
        let log = EngineLog::open(dir.path()).expect("opened");
        let contents = log.contents().expect("intact");
        assert_eq!((contents.truncated, contents.last), ((index, 4), index), "at {index}");
        assert_eq!((contents.hard_state.term, contents.hard_state.vote, contents.hard_state.commit), (4, 0, index));
        log.append(&LogAppend { entries: vec![entry(index + 1, 4, "new")], hard_state: None }).expect("stored");
        drop(log);
        let log = EngineLog::open(dir.path()).expect("opened");
        assert_eq!(log.contents().map(|contents| contents.last), Ok(index + 1));
        assert_eq!(log.entries(index + 1, index + 2, u64::MAX), Ok(vec![entry(index + 1, 4, "new")]));
    }

    #[test]
    fn append_fails_after_directory_is_moved() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("log");
        let new_path = dir.path().join("away");
        let log = EngineLog::open(&path).expect("opened");
        append(&log, &[entry(1, 1, "a")]);
        fs::rename(&path, &new_path).expect("renamed");
        fs::create_dir(&path).expect("created");
        let result = log.append(&LogAppend { entries: vec![entry(2, 1, "b")], hard_state: None });
        let reason = result.expect_err("an append to a moved log must fail").to_string();
        assert!(reason.contains("was deleted, moved or unmounted"), "{reason}");
    }

    #[test]
    fn truncation_survives_restart() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let log = EngineLog::open(dir.path()).expect("opened");
        append(&log, &[entry(1, 1, "a"), entry(2, 1, "b"), entry(3, 1, "c")]);
        log.truncate(2, 1).expect("truncated");
        drop(log);
        let log = EngineLog::open(dir.path()).expect("opened");
        assert_eq!(log.contents().map(|contents| (contents.truncated, contents.last)), Ok(((2, 1), 3)));
        log.truncate(3, 1).expect("truncated");
        assert_eq!(log.contents().map(|contents| (contents.truncated, contents.last)), Ok(((3, 1), 3)));
    }

    #[test]
    fn erasure_leaves_only_live_entries_in_the_files() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let is_stored = |text: &str| {
            let files = fs::read_dir(dir.path().join("entries")).expect("readable");
            files
                .map(|file| fs::read(file.expect("readable").path()).expect("readable"))
                .any(|bytes| bytes.windows(text.len()).any(|window| window == text.as_bytes()))
        };
        let log = EngineLog::open(dir.path()).expect("opened");
        append(&log, &[entry(1, 1, "first secret"), entry(2, 1, "second secret"), entry(3, 1, "kept")]);
        // The first erasure moves the second entry to another kind of file.
        for (index, text) in [(1, "first secret"), (2, "second secret")] {
            log.truncate(index, 1).expect("truncated");
            assert!(is_stored(text));
            log.erase_discarded().expect("erased");
            assert!(!is_stored(text));
        }
        append(&log, &[entry(4, 1, "new")]);
        drop(log);
        let log = EngineLog::open(dir.path()).expect("opened");
        let contents = log.contents().expect("intact");
        assert_eq!((contents.hard_state.vote, contents.truncated, contents.last), (2, (2, 1), 4));
        assert_eq!(log.entries(3, 5, u64::MAX), Ok(vec![entry(3, 1, "kept"), entry(4, 1, "new")]));
    }

    /// Checks invariant 1.
    #[test]
    fn torn_tail_is_discarded() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let log = EngineLog::open(dir.path()).expect("opened");
        append(&log, &[entry(1, 1, "a")]);
        drop(log);
        let intact_length = fs::metadata(log_file(dir.path())).expect("exists").len();
        let watermark = fs::read(dir.path().join("watermark")).expect("exists");
        let log = EngineLog::open(dir.path()).expect("opened");
        append(&log, &[entry(2, 1, &"torn".repeat(100))]);
        drop(log);
        let file = OpenOptions::new().write(true).open(log_file(dir.path())).expect("opened");
        let length = file.metadata().expect("exists").len();
        assert!(length > intact_length, "the second record is in the same file");
        file.set_len(length - 20).expect("truncated");
        drop(file);
        // A torn record was never synced, so the watermark does not cover it.
        fs::write(dir.path().join("watermark"), watermark).expect("written");
        let log = EngineLog::open(dir.path()).expect("opened");
        assert_eq!(log.contents().map(|contents| contents.last), Ok(1));
        append(&log, &[entry(2, 3, "again")]);
        assert_eq!(log.entries(1, 3, u64::MAX), Ok(vec![entry(1, 1, "a"), entry(2, 3, "again")]));
    }

    /// Invariant 1: the engine mistakes damage in the last file for a torn tail, and detects damage in an entry when
    /// that is read.
    #[test]
    fn flipped_bit_never_changes_the_log_silently() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let log = EngineLog::open(dir.path()).expect("opened");
        let entries: Vec<Entry> = (1..=9).map(|index| entry(index, 1, &"text".repeat(50))).collect();
        entries.chunks(2).for_each(|chunk| append(&log, chunk));
        drop(log);
        let path = log_file(dir.path());
        let original = fs::read(&path).expect("readable");
        let mut detected_count = 0;
        for offset in (0..original.len()).step_by(29) {
            let mut bytes = original.clone();
            bytes[offset] ^= 0x04;
            fs::write(&path, bytes).expect("writable");
            let result = EngineLog::open(dir.path()).and_then(|log| {
                let contents = log.contents()?;
                Ok((contents.last, log.entries(1, 10, u64::MAX)?))
            });
            match result {
                Err(_) => detected_count += 1,
                Ok(contents) => assert_eq!(contents, (9, entries.clone()), "byte {offset}"),
            }
        }
        assert!(detected_count > 10, "only {detected_count} corruptions were detected");
    }
}
