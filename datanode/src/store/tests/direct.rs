//! Direct writes store the same bytes as buffered ones.

use std::sync::atomic::Ordering;

use super::*;
use crate::direct::{ALIGNMENT, MIN_LENGTH, is_suitable};
use crate::memory::MemoryMonitor;

/// Returns the packet for a range of the content, with its data at a page boundary.
fn aligned(from: usize, to: usize, flags: Flags) -> Packet {
    let packet = packet(from as u64, &content(to)[from..], flags);
    let mut buffer: Vec<u8> = Vec::with_capacity(to - from + ALIGNMENT);
    let padding = buffer.as_ptr().align_offset(ALIGNMENT);
    buffer.resize(padding, 0);
    buffer.extend_from_slice(&packet.data);
    Packet { data: Bytes::from(buffer).slice(padding..), ..packet }
}

fn begin(volume: &Volume) {
    volume.allow_direct_writes();
    let generation = GenStamp::FIRST;
    let resume = None;
    volume
        .begin(&BeginWrite { block: block(), generation, level: DurabilityLevel::Close, max_length: MAX, resume })
        .expect("begins");
}

/// Writes two suitable packets, a short one, a suitable one that repeats the short chunk, and a tail.
fn write_and_verify(volume: &Volume) {
    let length = 3 * MIN_LENGTH + 5;
    let packets = [
        aligned(0, MIN_LENGTH, Flags::NONE),
        aligned(MIN_LENGTH, 2 * MIN_LENGTH, Flags::NONE),
        aligned(2 * MIN_LENGTH, 2 * MIN_LENGTH + 9, Flags::FLUSH),
        aligned(2 * MIN_LENGTH, 3 * MIN_LENGTH, Flags::NONE),
        aligned(3 * MIN_LENGTH, length, Flags::FINISH),
    ];
    assert_eq!(packets.each_ref().map(|packet| is_suitable(&packet.data)), [true, true, false, true, false]);
    begin(volume);
    volume.append(block(), GenStamp::FIRST, &packets).expect("stores");
    volume.verify(block(), GenStamp::FIRST, ByteSize::new(length as u64)).expect("verifies");
}

#[test]
fn direct_and_buffered_packets_alternate() {
    write_and_verify(&VolumeFixture::new().volume);
}

/// Returns whether a client's large packet attempts a direct write, which ramfs refuses.
fn attempts_direct_write(cache: Option<MemoryMonitor>) -> Option<bool> {
    let disk = SmallDisk::mount_as("ramfs", "4m")?;
    crate::format(disk.0.path(), CLUSTER).expect("formats");
    let volume = open(disk.0.path(), ByteSize::ZERO);
    volume.allow_direct_writes();
    let generation = GenStamp::FIRST;
    let begin = BeginWrite { block: block(), generation, level: DurabilityLevel::Close, max_length: MAX, resume: None };
    volume.begin_for_client(&begin, cache.map(Into::into)).expect("begins");
    volume.append(block(), generation, &[aligned(0, MIN_LENGTH, Flags::FINISH)]).expect("stores");
    volume.verify(block(), generation, ByteSize::new(MIN_LENGTH as u64)).expect("verifies");
    Some(!volume.direct_allowed.load(Ordering::Relaxed))
}

#[test]
fn first_replica_is_cached_only_while_memory_is_plentiful() {
    let Some(later_replica_is_direct) = attempts_direct_write(None) else { return };
    assert!(later_replica_is_direct);
    assert_eq!(attempts_direct_write(Some(MemoryMonitor::fixed(true))), Some(false));
    assert_eq!(attempts_direct_write(Some(MemoryMonitor::fixed(false))), Some(true));
}

#[test]
fn file_system_without_direct_writes_uses_the_page_cache() {
    let Some(disk) = SmallDisk::mount_as("ramfs", "4m") else { return };
    crate::format(disk.0.path(), CLUSTER).expect("formats");
    let volume = open(disk.0.path(), ByteSize::ZERO);
    write_and_verify(&volume);
    assert!(!volume.direct_allowed.load(Ordering::Relaxed) && !volume.has_failed());
}

#[test]
fn full_disk_fails_a_direct_write_and_keeps_earlier_ones() {
    let Some(disk) = SmallDisk::mount("700k") else { return };
    crate::format(disk.0.path(), CLUSTER).expect("formats");
    let volume = open(disk.0.path(), ByteSize::ZERO);
    begin(&volume);
    let packets = [0, 1, 2].map(|index| aligned(index * MIN_LENGTH, (index + 1) * MIN_LENGTH, Flags::NONE));
    volume.append(block(), GenStamp::FIRST, &packets[..1]).expect("stores");
    let error = volume.append(block(), GenStamp::FIRST, &packets[1..]).expect_err("the disk is full");
    assert_eq!(error.code(), types::Code::NoSpace);
    let offered = volume.offer(block(), GenStamp::new(2)).expect("offers");
    let length = ByteSize::new(MIN_LENGTH as u64);
    assert_eq!(offered, TakeoverOffer { length, intact: true, reaches_sync_mark: false });
}
