//! Tests which directories are synced before a replica is acknowledged.

use std::io;
use std::path::{Path, PathBuf};

use nonpoison::Mutex;

use super::*;
use crate::replica::{FINAL, final_directory};
use crate::store::directories::SyncDirectory;

/// Records the paths of the directories that are synced.
#[derive(Debug, Clone, Default)]
struct RecordingSync(Arc<Mutex<Vec<PathBuf>>>);

impl SyncDirectory for RecordingSync {
    fn sync(&self, directory: &File, path: &Path) -> io::Result<()> {
        self.0.lock().push(path.to_owned());
        directory.sync_all()
    }
}

struct RecordedVolume {
    directory: tempfile::TempDir,
    volume: Volume,
    synced: RecordingSync,
}

impl RecordedVolume {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        crate::format(directory.path(), CLUSTER).expect("formats");
        Self::open(directory)
    }

    fn open(directory: tempfile::TempDir) -> Self {
        let synced = RecordingSync::default();
        let failure_signal = Arc::new(Notify::new());
        let sync = Box::new(synced.clone());
        let volume =
            Volume::open_with(directory.path(), CLUSTER, 1, ByteSize::ZERO, failure_signal, sync).expect("opens");
        Self { directory, volume, synced }
    }

    fn restart(self) -> Self {
        drop(self.volume);
        Self::open(self.directory)
    }

    /// Writes a replica at `level`, and returns the directories that were synced, relative to the volume.
    fn finish(&self, number: u32, level: DurabilityLevel) -> Vec<String> {
        let block = test_block(number);
        let begin = BeginWrite { block, generation: GenStamp::FIRST, level, max_length: MAX, resume: None };
        self.volume.begin(&begin).expect("the write starts");
        let final_packet = Packet { flags: Flags::FINISH, ..packet(0, b"", Flags::NONE) };
        self.volume.append(block, GenStamp::FIRST, &[final_packet]).expect("finishes");
        self.take_synced()
    }

    fn take_synced(&self) -> Vec<String> {
        let synced = std::mem::take(&mut *self.synced.0.lock());
        let relative = |path: &PathBuf| {
            path.strip_prefix(self.directory.path()).expect("the path is inside the volume").to_owned()
        };
        synced.iter().map(|path| relative(path).display().to_string()).collect()
    }
}

/// Returns a test block. All of them share one directory.
fn test_block(number: u32) -> BlockId {
    BlockId::new(InodeId::new(0x12_3400), number)
}

const ALL: [&str; 3] = ["final", "final/12", "final/12/34"];

#[test]
fn ancestor_directories_are_synced_once() {
    let fixture = RecordedVolume::new();
    assert_eq!(fixture.finish(1, DurabilityLevel::Close), ALL);
    assert_eq!(fixture.finish(2, DurabilityLevel::Close), ["final/12/34"], "the ancestors are already durable");
}

/// Another thread may have created the directories without syncing them yet. A crash must not lose them.
#[test]
fn existing_directory_is_not_assumed_durable() {
    let fixture = RecordedVolume::new();
    fs::create_dir_all(final_directory(fixture.directory.path(), test_block(0))).expect("creates the directories");
    assert_eq!(fixture.finish(1, DurabilityLevel::Close), ALL);
}

#[test]
fn first_durable_write_syncs_unsynced_directories() {
    let fixture = RecordedVolume::new();
    assert_eq!(fixture.finish(1, DurabilityLevel::Memory), [""; 0]);
    assert_eq!(fixture.finish(2, DurabilityLevel::Close), ALL);
}

#[test]
fn synced_replica_is_finished_durably_at_level_memory() {
    let fixture = RecordedVolume::new();
    let (block, generation) = (test_block(1), GenStamp::FIRST);
    let begin = BeginWrite { block, generation, level: DurabilityLevel::Memory, max_length: MAX, resume: None };
    fixture.volume.begin(&begin).expect("the write starts");
    fixture.volume.append(block, generation, &[packet(0, b"synced", Flags::SYNC)]).expect("syncs");
    fixture.take_synced();
    fixture.volume.append(block, generation, &[packet(0, b"synced", Flags::FINISH)]).expect("finishes");
    assert_eq!(fixture.take_synced(), ALL);
}

#[test]
fn directories_are_synced_again_after_restart() {
    let fixture = RecordedVolume::new();
    fixture.finish(1, DurabilityLevel::Memory);
    let fixture = fixture.restart();
    fixture.volume.sync_final(test_block(1), GenStamp::FIRST).expect("syncs");
    assert_eq!(fixture.take_synced(), ALL, "all directories must be synced after a restart");
}

#[test]
fn recreated_directory_is_synced_again() {
    let fixture = RecordedVolume::new();
    fixture.finish(1, DurabilityLevel::Close);
    fs::remove_dir_all(fixture.directory.path().join(FINAL).join("12")).expect("removes");
    assert_eq!(fixture.finish(2, DurabilityLevel::Close), ALL);
}
