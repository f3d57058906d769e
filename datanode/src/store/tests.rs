use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Notify;
use transfer::{DurabilityLevel, Extent, Flags, Packet, Resume};
use types::checksum::{CHUNK, append_words};
use types::{BlockId, BlockOffset, ByteSize, ClusterId, GenStamp, InodeId};

use super::*;
use crate::replica::{ReplicaFileState, ReplicaHeader, ReplicaLayout, final_path, writing_path};

mod containers;
mod direct;
mod directories;
mod inventory;
mod page_cache;
mod prefix;
mod replacement;
mod scrub;
mod torn_syncs;
mod zeros_ahead;

const CLUSTER: ClusterId = ClusterId::from_bytes([7; 16]);
const MAX: ByteSize = ByteSize::mib(1);

struct VolumeFixture {
    directory: tempfile::TempDir,
    volume: Volume,
}

fn open(path: &std::path::Path, reserve: ByteSize) -> Volume {
    Volume::open(path, CLUSTER, 1, reserve, Arc::new(Notify::new())).expect("opens")
}

impl VolumeFixture {
    fn new() -> Self {
        Self::in_directory(tempfile::tempdir().expect("a directory"))
    }

    fn in_directory(directory: tempfile::TempDir) -> Self {
        crate::format(directory.path(), CLUSTER).expect("formats");
        let volume = open(directory.path(), ByteSize::ZERO);
        Self { directory, volume }
    }

    fn with_zeros_ahead() -> Self {
        let fixture = Self::new();
        fixture.volume.allow_zeros_ahead();
        fixture
    }

    /// Reopens the volume without its in-memory state, as after a crash.
    fn restart(self) -> Self {
        let Self { directory, volume } = self;
        drop(volume);
        let volume = open(directory.path(), ByteSize::ZERO);
        Self { directory, volume }
    }

    fn writing_path(&self, generation: u64) -> PathBuf {
        writing_path(self.directory.path(), block(), GenStamp::new(generation))
    }

    fn final_path(&self, generation: u64) -> PathBuf {
        final_path(self.directory.path(), block(), GenStamp::new(generation))
    }

    fn begin(&self, generation: u64, resume: Option<(u64, u64)>) -> Result<(Extent, AckedExtent), StoreError> {
        let resume = resume
            .map(|(from, offset)| Resume { from_generation: GenStamp::new(from), offset: BlockOffset::new(offset) });
        let block = block();
        let generation = GenStamp::new(generation);
        self.volume.begin(&BeginWrite { block, generation, level: DurabilityLevel::Close, max_length: MAX, resume })
    }

    fn append(&self, generation: u64, packet: Packet) -> Result<(), StoreError> {
        self.volume.append(block(), GenStamp::new(generation), &[packet])
    }

    /// Starts generation 1 with these bytes, all of them acknowledged.
    fn with_acked_bytes(content: &[u8]) -> Self {
        let fixture = Self::new();
        let (_, acked) = fixture.begin(1, None).expect("the write starts");
        let packet = packet(0, content, Flags::NONE);
        let partial = (!content.len().is_multiple_of(CHUNK)).then(|| last_checksum(&packet));
        fixture.append(1, packet).expect("stores");
        acked.set(Extent { length: content.len() as u64, partial });
        fixture
    }

    fn read_replica(&self, generation: u64) -> Result<(Vec<u8>, bool), StoreError> {
        let replica = self.volume.open_replica(block(), GenStamp::new(generation))?;
        let mut data = vec![0; replica.extent.length as usize];
        replica.file.read_exact_at(&mut data, replica.data(0)).expect("reads");
        let mut checksums = Vec::new();
        replica.read_checksums(0, replica.extent.length, &mut checksums).expect("reads");
        types::checksum::verify(block(), 0, &data, &checksums).expect("verifies");
        Ok((data, replica.complete))
    }
}

fn block() -> BlockId {
    BlockId::new(InodeId::new(300), 2)
}

fn content(length: usize) -> Vec<u8> {
    (0..length).map(|offset| (offset / 3) as u8).collect()
}

fn packet(offset: u64, data: &[u8], flags: Flags) -> Packet {
    let mut checksums = Vec::new();
    append_words(block(), offset / CHUNK as u64, data, &mut checksums);
    let data = Bytes::copy_from_slice(data);
    Packet { sequence: 0, offset: BlockOffset::new(offset), flags, words: checksums.into(), data }
}

fn last_checksum(packet: &Packet) -> u32 {
    u32::from_le_bytes(*packet.words.last_chunk().expect("the packet has checksums"))
}

fn flip_byte(path: &std::path::Path, offset: u64) {
    let file = File::options().read(true).write(true).open(path).expect("opens");
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).expect("reads");
    file.write_all_at(&[!byte[0]], offset).expect("writes");
}

/// Checks invariant 3.
#[test]
fn finished_replica_is_moved_and_marked_final() {
    let bytes = content(CHUNK + 9);
    let fixture = VolumeFixture::with_acked_bytes(&bytes);
    assert!(fixture.writing_path(1).exists() && !fixture.final_path(1).exists());
    fixture.append(1, packet(bytes.len() as u64, b"", Flags::FINISH)).expect("finishes");
    assert!(!fixture.writing_path(1).exists());
    assert_eq!(fixture.read_replica(1).expect("opens"), (bytes.clone(), true));

    let file = fs::read(fixture.final_path(1)).expect("reads");
    let header =
        ReplicaHeader::decode(file.first_chunk().expect("the file holds a header")).expect("the header is valid");
    let state = ReplicaFileState::Final { length: ByteSize::new(bytes.len() as u64) };
    assert_eq!(
        header,
        ReplicaHeader { cluster: CLUSTER, block: block(), generation: GenStamp::FIRST, max_length: MAX, state }
    );
    assert_eq!(file[ReplicaLayout::new(MAX).data(0) as usize..], bytes);
    assert!(matches!(fixture.begin(1, None), Err(StoreError::Stale { current }) if current == GenStamp::FIRST));
    fixture.volume.verify(block(), GenStamp::FIRST, ByteSize::new(bytes.len() as u64)).expect("verifies");
    assert_eq!(fixture.volume.probe().replicas, 1);
}

#[test]
fn only_acknowledged_bytes_are_readable_during_write() {
    let bytes = content(2 * CHUNK);
    let fixture = VolumeFixture::new();
    let (_, acked) = fixture.begin(1, None).expect("the write starts");
    let short_packet = packet(0, &bytes[..100], Flags::NONE);
    let extent = Extent { length: 100, partial: Some(last_checksum(&short_packet)) };
    fixture.append(1, short_packet).expect("stores");
    assert_eq!(fixture.read_replica(1).expect("opens"), (Vec::new(), false));
    acked.set(extent);
    // The chunk grows on disk, and its stored checksum now covers unacknowledged bytes.
    fixture.append(1, packet(0, &bytes, Flags::NONE)).expect("stores");
    assert_eq!(fixture.read_replica(1).expect("opens"), (bytes[..100].to_vec(), false));
}

/// Checks invariants 1 and 2.
#[test]
fn newer_generation_resumes_and_fences_older_one() {
    let bytes = content(2 * CHUNK + 50);
    let fixture = VolumeFixture::with_acked_bytes(&bytes);
    let (extent, _) = fixture.begin(3, Some((1, 5000))).expect("resumes");
    let truncated_packet = packet(4096, &bytes[4096..5000], Flags::NONE);
    assert_eq!(extent, Extent { length: 5000, partial: Some(last_checksum(&truncated_packet)) });
    assert_eq!(fixture.read_replica(3).expect("opens"), (bytes[..5000].to_vec(), false));
    let late_packet = packet(8192, &bytes[8192..], Flags::NONE);
    assert!(
        matches!(fixture.append(1, late_packet), Err(StoreError::Stale { current }) if current == GenStamp::new(3))
    );
    assert!(matches!(fixture.begin(2, Some((1, 0))), Err(StoreError::Stale { .. })));
    assert!(matches!(fixture.read_replica(1), Err(StoreError::Stale { .. })));
    fixture.append(3, packet(4096, &bytes[4096..], Flags::FINISH)).expect("finishes");
    assert_eq!(fixture.read_replica(3).expect("opens"), (bytes, true));
}

#[test]
fn finished_replica_reopens_after_lost_final_ack() {
    let bytes = content(CHUNK + 9);
    let fixture = VolumeFixture::with_acked_bytes(&bytes);
    fixture.append(1, packet(bytes.len() as u64, b"", Flags::FINISH)).expect("finishes");
    fixture.begin(2, Some((1, 4096))).expect("resumes");
    assert!(!fixture.final_path(1).exists() && fixture.writing_path(2).exists());
    assert_eq!(fixture.volume.probe().replicas, 0);
    fixture.append(2, packet(4096, &bytes[4096..], Flags::FINISH)).expect("finishes");
    assert_eq!(fixture.read_replica(2).expect("opens"), (bytes, true));
}

#[test]
fn resume_fails_without_acknowledged_bytes() {
    let fixture = VolumeFixture::with_acked_bytes(&content(100));
    assert!(matches!(fixture.begin(3, Some((2, 50))), Err(StoreError::NoSuchReplica { .. })));
    assert!(matches!(fixture.begin(3, Some((1, 101))), Err(StoreError::Short { available: 100, required: 101 })));
    assert!(matches!(VolumeFixture::new().begin(3, Some((2, 1))), Err(StoreError::NoSuchReplica { .. })));
    // The refusals have changed nothing. If no bytes were acknowledged, a new replica is sufficient.
    fixture.begin(3, Some((1, 100))).expect("resumes");
    assert_eq!(VolumeFixture::new().begin(3, Some((2, 0))).expect("the write starts").0, Extent::default());
}

#[test]
fn truncation_does_not_hide_damage_in_last_chunk() {
    let fixture = VolumeFixture::with_acked_bytes(&content(CHUNK));
    flip_byte(&fixture.writing_path(1), ReplicaLayout::new(MAX).data(4000));
    assert!(matches!(fixture.begin(2, Some((1, 100))), Err(StoreError::Damaged { .. })));
}

#[test]
fn incomplete_replica_resumes_after_crash() {
    let bytes = content(CHUNK + 100);
    let fixture = VolumeFixture::with_acked_bytes(&bytes).restart();
    assert_eq!(fixture.read_replica(1).expect("opens"), (bytes.clone(), false));
    fixture.begin(2, Some((1, 4150))).expect("resumes");
    assert_eq!(fixture.read_replica(2).expect("opens"), (bytes[..4150].to_vec(), false));
}

/// Simulates a power cut between writing the data of a chunk and its checksum.
#[test]
fn torn_chunk_keeps_prefix_that_matches_checksum() {
    let bytes = content(CHUNK + 100);
    let fixture = VolumeFixture::with_acked_bytes(&bytes);
    let file = File::options().write(true).open(fixture.writing_path(1)).expect("opens");
    let old_checksum = last_checksum(&packet(4096, &bytes[4096..4096 + 30], Flags::NONE));
    file.write_all_at(&old_checksum.to_le_bytes(), ReplicaLayout::new(MAX).checksum_offset(4096)).expect("writes");
    let fixture = fixture.restart();
    assert_eq!(fixture.read_replica(1).expect("opens"), (bytes[..4126].to_vec(), false));
    let file = File::options().write(true).open(fixture.writing_path(1)).expect("opens");
    file.write_all_at(&[1, 2, 3, 4], ReplicaLayout::new(MAX).checksum_offset(4096)).expect("writes");
    assert_eq!(fixture.restart().read_replica(1).expect("opens"), (bytes[..4096].to_vec(), false));
}

/// Simulates a crash between writing the header of a new generation and renaming the file.
#[test]
fn header_generation_overrides_older_file_name() {
    let bytes = content(100);
    let fixture = VolumeFixture::with_acked_bytes(&bytes);
    fixture.begin(2, Some((1, 100))).expect("resumes");
    fs::rename(fixture.writing_path(2), fixture.writing_path(1)).expect("renames");
    let fixture = fixture.restart();
    assert_eq!(fixture.read_replica(2).expect("opens"), (bytes, false));
    assert!(fixture.writing_path(2).exists());
}

#[test]
fn damaged_header_is_detected_and_block_is_writable() {
    let fixture = VolumeFixture::with_acked_bytes(&content(100));
    flip_byte(&fixture.writing_path(1), 48);
    let fixture = fixture.restart();
    assert!(matches!(fixture.read_replica(1), Err(StoreError::NoSuchReplica { .. })));
    fixture.begin(1, None).expect("the write starts");
    fixture.append(1, packet(0, b"again", Flags::FINISH)).expect("finishes");
    flip_byte(&fixture.final_path(1), 500);
    let error = fixture.read_replica(1).expect_err("the header checksum must not match");
    assert!(error.is_damage(), "{error}");
    fs::write(fixture.final_path(1), b"short").expect("writes");
    assert!(fixture.read_replica(1).expect_err("the header is truncated").is_damage());
}

#[test]
fn misnamed_or_truncated_replica_is_damaged() {
    let fixture = VolumeFixture::with_acked_bytes(&content(100));
    fixture.append(1, packet(100, b"", Flags::FINISH)).expect("finishes");
    fs::copy(fixture.final_path(1), fixture.final_path(2)).expect("copies");
    assert!(fixture.read_replica(2).expect_err("the header has generation 1").is_damage());
    let file = File::options().write(true).open(fixture.final_path(1)).expect("opens");
    file.set_len(ReplicaLayout::new(MAX).data(99)).expect("truncates");
    assert!(fixture.read_replica(1).expect_err("a byte is missing").is_damage());
}

#[test]
fn deletion_is_idempotent_and_keeps_newer_generations() {
    let fixture = VolumeFixture::with_acked_bytes(&content(100));
    let delete = |generation| fixture.volume.delete(block(), GenStamp::new(generation));
    fixture.begin(2, Some((1, 100))).expect("resumes");
    delete(1).expect("the deletion is a no-op");
    assert!(fixture.writing_path(2).exists());
    fixture.append(2, packet(100, b"", Flags::FINISH)).expect("finishes");
    delete(1).expect("the deletion is a no-op");
    assert!(fixture.final_path(2).exists());
    delete(2).expect("deletes");
    assert!(!fixture.final_path(2).exists());
    delete(2).expect("the deletion is a no-op");
    assert!(matches!(fixture.read_replica(2), Err(StoreError::NoSuchReplica { .. })));
}

#[test]
fn append_to_deleted_replica_fails() {
    let fixture = VolumeFixture::with_acked_bytes(&content(100));
    fixture.volume.delete(block(), GenStamp::new(1)).expect("deletes");
    let result = fixture.append(1, packet(0, &content(200), Flags::NONE));
    assert!(matches!(result, Err(StoreError::NoSuchReplica { .. })));
}

/// A paused node of the pipeline may forward a setup after the block has been deleted.
#[test]
fn setup_after_deletion_creates_no_replica() {
    let fixture = VolumeFixture::new();
    fixture.volume.delete(block(), GenStamp::new(2)).expect("deleting a missing replica succeeds");
    for generation in [1, 2] {
        assert!(
            matches!(fixture.begin(generation, None), Err(StoreError::NoSuchReplica { .. })),
            "generation {generation}"
        );
        assert!(!fixture.writing_path(generation).exists());
    }
    fixture.begin(3, None).expect("a newer generation is accepted");
    fixture.volume.delete(block(), GenStamp::new(3)).expect("deletes");
    fixture.volume.forget_deleted(block());
    fixture.begin(3, None).expect("the deletion record was cleared");
}

#[test]
fn write_into_reserve_is_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    crate::format(directory.path(), CLUSTER).expect("formats");
    let volume = open(directory.path(), ByteSize::new(1 << 60));
    let begin = BeginWrite {
        block: block(),
        generation: GenStamp::FIRST,
        level: DurabilityLevel::Close,
        max_length: MAX,
        resume: None,
    };
    assert!(matches!(volume.begin(&begin), Err(StoreError::NoSpace { .. })));
    assert_eq!(volume.probe().free, 0);
}

#[test]
fn vanished_volume_fails_permanently() {
    let fixture = VolumeFixture::with_acked_bytes(&content(100));
    fs::rename(fixture.directory.path().join("volume.toml"), fixture.directory.path().join("elsewhere"))
        .expect("renames");
    // Nothing is written even before a probe has detected the loss.
    fixture.volume.save_usage().expect_err("the volume is missing");
    fixture.volume.save_scrub_record().expect_err("the volume is missing");
    assert!(!fixture.directory.path().join("usage.toml").exists());
    assert!(fixture.volume.probe().failed);
    assert!(matches!(fixture.read_replica(1), Err(StoreError::Volume { .. })));
    assert!(matches!(fixture.begin(2, None), Err(StoreError::Volume { .. })));
    fs::rename(fixture.directory.path().join("elsewhere"), fixture.directory.path().join("volume.toml"))
        .expect("renames");
    assert!(fixture.volume.probe().failed, "the failure is permanent");
}

/// A small file system that is unmounted on drop. The constructors return `None` if mounting is not permitted.
struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    fn mount(size: &str) -> Option<Self> {
        Self::mount_as("tmpfs", size)
    }

    #[expect(clippy::print_stdout, reason = "reports a skipped test")]
    fn mount_as(kind: &str, size: &str) -> Option<Self> {
        let directory = tempfile::tempdir().expect("a directory");
        let options = format!("size={size}");
        let mut mount = Command::new("mount");
        mount.args(["-t", kind, "-o", &options, "ashlar-test"]).arg(directory.path());
        let is_mounted = mount.status().is_ok_and(|status| status.success());
        if !is_mounted {
            println!("SKIPPED: stores on a small {kind}: this user cannot mount it");
        }
        is_mounted.then_some(Self(directory))
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.0.path()).status();
    }
}

#[test]
fn full_disk_keeps_stored_unacknowledged_packets() {
    let Some(disk) = SmallDisk::mount("1m") else { return };
    crate::format(disk.0.path(), CLUSTER).expect("formats");
    let volume = open(disk.0.path(), ByteSize::ZERO);
    let bytes = content(1 << 20);
    let begin = BeginWrite {
        block: block(),
        generation: GenStamp::FIRST,
        level: DurabilityLevel::Close,
        max_length: MAX,
        resume: None,
    };
    volume.begin(&begin).expect("the write starts");
    let append = |packets: &[Packet]| volume.append(block(), GenStamp::FIRST, packets);
    append(&[packet(0, &bytes[..8192], Flags::NONE)]).expect("stores");
    // The downstream hop has not acknowledged this packet yet. The next packets do not all fit.
    let oversized_batch = [packet(8192, &bytes[..4096], Flags::NONE), packet(12_288, &bytes, Flags::NONE)];
    assert_eq!(append(&oversized_batch).expect_err("the disk is full").code(), types::Code::NoSpace);
    let resume = Some(Resume { from_generation: GenStamp::FIRST, offset: BlockOffset::new(8192) });
    let (extent, _) = volume.begin(&BeginWrite { generation: GenStamp::new(2), resume, ..begin }).expect("resumes");
    assert_eq!(extent, Extent { length: 8192, partial: None });
}

#[test]
fn full_disk_fails_write_and_keeps_acknowledged_bytes() {
    let Some(disk) = SmallDisk::mount("1m") else { return };
    crate::format(disk.0.path(), CLUSTER).expect("formats");
    let volume = open(disk.0.path(), ByteSize::ZERO);
    let bytes = content(1 << 20);
    let begin = BeginWrite {
        block: block(),
        generation: GenStamp::FIRST,
        level: DurabilityLevel::Close,
        max_length: MAX,
        resume: None,
    };
    let (_, acked) = volume.begin(&begin).expect("the write starts");
    let append = |packet| volume.append(block(), GenStamp::FIRST, &[packet]);
    let first_packet = packet(0, &bytes[..100], Flags::NONE);
    let extent = Extent { length: 100, partial: Some(last_checksum(&first_packet)) };
    append(first_packet).expect("stores");
    acked.set(extent);
    let error = append(packet(0, &bytes, Flags::NONE)).expect_err("the disk is full");
    assert_eq!(error.code(), types::Code::NoSpace);
    assert!(!volume.has_failed(), "a full disk must not fail the volume");
    let replica = volume.open_replica(block(), GenStamp::FIRST).expect("opens");
    let mut checksums = Vec::new();
    replica.read_checksums(0, 100, &mut checksums).expect("reads");
    let mut data = [0; 100];
    replica.file.read_exact_at(&mut data, replica.data(0)).expect("reads");
    types::checksum::verify(block(), 0, &data, &checksums).expect("verifies");
    let report = volume.probe();
    assert!(report.free + report.work_reserve > 900 << 10, "the space of the failed packet is freed");
    let resume = Some(Resume { from_generation: GenStamp::FIRST, offset: BlockOffset::new(100) });
    volume.begin(&BeginWrite { generation: GenStamp::new(2), resume, ..begin }).expect("resumes");
}

#[test]
fn read_only_remount_fails_volume() {
    let Some(disk) = SmallDisk::mount("1m") else { return };
    crate::format(disk.0.path(), CLUSTER).expect("formats");
    let volume = open(disk.0.path(), ByteSize::ZERO);
    assert!(!volume.probe().failed);
    let status = Command::new("mount").args(["-o", "remount,ro"]).arg(disk.0.path()).status();
    assert!(status.expect("mount runs").success());
    assert!(volume.probe().failed);
}

mod takeover;

#[test]
fn unreadable_unfinished_replica_is_kept_until_it_is_deleted() {
    for is_deleted in [false, true] {
        let fixture = VolumeFixture::with_acked_bytes(&content(CHUNK)).restart();
        let (path, aside) = (fixture.writing_path(1), fixture.directory.path().join("aside"));
        // Opening a link to itself fails with ELOOP.
        fs::rename(&path, &aside).expect("renames");
        std::os::unix::fs::symlink(&path, &path).expect("links");
        assert!(matches!(fixture.read_replica(1), Err(StoreError::NoSuchReplica { .. })));
        assert!(path.is_symlink(), "a read error must not delete the file");
        if is_deleted {
            fixture.volume.delete(block(), GenStamp::new(2)).expect("deletes");
            assert!(!path.is_symlink());
        } else {
            fs::rename(&aside, &path).expect("renames");
            assert_eq!(fixture.read_replica(1).expect("reads"), (content(CHUNK), false));
        }
    }
}
