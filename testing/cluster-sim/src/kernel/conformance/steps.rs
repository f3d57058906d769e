//! The steps of a comparison, and their results.

use std::ffi::c_int;
use std::fmt;
use std::ops::Range;

use virtual_os::Random;

use crate::kernel::PAGE;
use crate::kernel::protocol::{OPEN_DIRECT_IO, OPEN_KEEP_CACHE};

/// The number of descriptors that can be open.
pub(super) const SLOTS: usize = 2;
/// The range of every read through the page cache. It covers the whole file, because the model does not have the
/// heuristics by which Linux decides how far to read ahead.
pub(super) const WHOLE_FILE: Range<u64> = 0..16 * PAGE;

type FileName = &'static str;

#[derive(Debug, Clone)]
pub(super) enum Step {
    /// Opens a file with these flags. Like `Create`, it replaces the descriptor in its slot.
    Open(usize, FileName, c_int),
    Create(usize, FileName),
    Close(usize),
    Call(usize, FileCall),
    Rename(FileName, FileName),
    Unlink(FileName),
    Daemon(DaemonAction),
}

/// A call on a descriptor. Writes repeat one byte.
#[derive(Debug, Clone)]
pub(super) enum FileCall {
    Size,
    Read,
    ReadMapped,
    Write(Range<u64>, u8),
    /// Reads the file through a mapping, overwrites one page, and calls msync(2). The read comes first because the
    /// model does not fetch a page that it overwrites, nor the pages around it.
    WriteMapped(u64, u8),
    Truncate(u64),
    Allocate(Range<u64>),
    Punch(Range<u64>),
    /// Copies a range into a new file.
    Copy(Range<u64>, FileName),
    Sync,
}

/// An action of the daemon itself. Its changes stand for those of other clients, of which the kernel is not notified.
#[derive(Debug, Clone)]
pub(super) enum DaemonAction {
    Write(FileName, Range<u64>, u8),
    Truncate(FileName, u64),
    Replace(FileName),
    Rename(FileName, FileName),
    Unlink(FileName),
    InvalidateAttributes(FileName),
    InvalidatePages(FileName),
    ExpireName(FileName),
    RaiseSize(FileName),
    /// Sets the lifetime of names in later replies, in seconds.
    NameLifetime(u64),
    AttributeLifetime(u64),
    /// Sets the flags of later replies to an open.
    OpenFlags(u32),
}

pub(super) type StepResult = Result<Output, c_int>;

#[derive(PartialEq, Eq)]
pub(super) enum Output {
    Done,
    Length(u64),
    Bytes(Vec<u8>),
}

impl fmt::Debug for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("done"),
            Self::Length(length) => write!(f, "{length}"),
            Self::Bytes(bytes) => {
                f.debug_list().entries(bytes.chunk_by(u8::eq).map(|run| format!("{} x {}", run.len(), run[0]))).finish()
            }
        }
    }
}

pub(super) fn repeat(byte: u8, range: &Range<u64>) -> Vec<u8> {
    vec![byte; (range.end - range.start) as usize]
}

pub(super) fn generate(seed: u64, count: usize) -> Vec<Step> {
    let mut random = Random::new(seed, "steps");
    (0..count).map(|index| draw(&mut random, (index % 255 + 1) as u8)).collect()
}

fn draw(random: &mut Random, byte: u8) -> Step {
    // Most steps concern one file, so that they interact.
    let (name, other) = (random.choose(&["a", "a", "a", "b"]), random.choose(&["a", "b", "c"]));
    // Coarse offsets often meet the edge of a page, or the end of the file.
    let start = random.within(0..=8) * PAGE / 4;
    let range = start..start + random.within(1..=8) * PAGE / 4;
    // Real time cannot end a lifetime of an hour.
    let (slot, lifetime) = (random.below(SLOTS), random.choose(&[0, 3600, 3600, 3600]));
    let call = |call| Step::Call(slot, call);
    match random.below(48) {
        0..=4 => Step::Open(slot, name, libc::O_RDWR | random.choose(&[0, 0, 0, libc::O_APPEND])),
        5 => Step::Create(slot, name),
        6 => Step::Close(slot),
        // The model does not cover the rename of a stale name to itself, which no program of the simulation makes.
        7 => Step::Rename(if other == name { "c" } else { other }, name),
        8 => Step::Unlink(other),
        9..=10 => call(FileCall::Size),
        11..=15 => call(FileCall::Read),
        16..=20 => call(FileCall::ReadMapped),
        21..=23 => call(FileCall::Write(range, byte)),
        24 => call(FileCall::WriteMapped(start / PAGE * PAGE, byte)),
        25 => call(FileCall::Truncate(start)),
        26 => call(FileCall::Allocate(range)),
        27 => call(FileCall::Punch(range)),
        28 => call(FileCall::Copy(range, other)),
        29 => call(FileCall::Sync),
        30..=35 => Step::Daemon(DaemonAction::Write(name, range, byte)),
        36..=37 => Step::Daemon(DaemonAction::Truncate(name, start)),
        38 => Step::Daemon(DaemonAction::Replace(other)),
        39 => Step::Daemon(random.choose(&[DaemonAction::Rename(other, name), DaemonAction::Unlink(other)])),
        40 => Step::Daemon(DaemonAction::InvalidateAttributes(name)),
        41 => Step::Daemon(DaemonAction::InvalidatePages(name)),
        42 => Step::Daemon(DaemonAction::ExpireName(other)),
        43..=44 => Step::Daemon(DaemonAction::RaiseSize(name)),
        45 => Step::Daemon(DaemonAction::NameLifetime(lifetime)),
        46 => Step::Daemon(DaemonAction::AttributeLifetime(lifetime)),
        _ => {
            Step::Daemon(DaemonAction::OpenFlags(random.choose(&[0, OPEN_DIRECT_IO, OPEN_KEEP_CACHE, OPEN_KEEP_CACHE])))
        }
    }
}
