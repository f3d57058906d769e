//! The random workload of a worker.

use super::ThrasherRng;

/// The maximum number of files of one worker.
const MAX_FILES: usize = 10;
/// The maximum length in bytes of a file that may still be written to.
const MAX_WRITABLE_LENGTH: u64 = 6 << 20;

/// An operation of a worker. Files are identified by their index in the worker's list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkerTask {
    /// Creates a file atomically, inline or with blocks.
    Put {
        length: u64,
    },
    /// Replaces a file atomically.
    Replace {
        file: usize,
        length: u64,
    },
    /// Creates a file that is visible while it is written, with a flush or a sync between pieces.
    Stream {
        pieces: u64,
        piece: u64,
    },
    Append {
        file: usize,
        pieces: u64,
        piece: u64,
    },
    /// Appends with a client that disappears without closing the file, and then recovers the lease.
    Vanish {
        file: usize,
        pieces: u64,
        piece: u64,
    },
    WriteAt {
        file: usize,
        offset: u64,
        length: u64,
    },
    Truncate {
        file: usize,
        length: u64,
    },
    /// Renames a file to a new name, or over another file.
    Rename {
        file: usize,
        over: Option<usize>,
    },
    Delete {
        file: usize,
    },
    Read {
        file: usize,
    },
}

impl WorkerTask {
    pub const NAMES: [&str; 10] =
        ["put", "replace", "stream", "append", "vanish", "write at", "truncate", "rename", "delete", "read"];

    pub const fn name(self) -> &'static str {
        let index = match self {
            Self::Put { .. } => 0,
            Self::Replace { .. } => 1,
            Self::Stream { .. } => 2,
            Self::Append { .. } => 3,
            Self::Vanish { .. } => 4,
            Self::WriteAt { .. } => 5,
            Self::Truncate { .. } => 6,
            Self::Rename { .. } => 7,
            Self::Delete { .. } => 8,
            Self::Read { .. } => 9,
        };
        Self::NAMES[index]
    }
}

/// Chooses a random operation, given the lengths of the worker's files.
pub fn choose(rng: &mut ThrasherRng, files: &[u64]) -> WorkerTask {
    let any_file = |rng: &mut ThrasherRng| (!files.is_empty()).then(|| rng.roll(files.len() as u64) as usize);
    let writable_file = |rng: &mut ThrasherRng| any_file(rng).filter(|file| files[*file] <= MAX_WRITABLE_LENGTH);
    let roll = rng.roll(30);
    let candidate = match roll {
        0..=3 => writable_file(rng).map(|file| {
            let (pieces, piece) = random_pieces(rng);
            WorkerTask::Append { file, pieces, piece }
        }),
        4 => writable_file(rng).map(|file| {
            let (pieces, piece) = random_pieces(rng);
            WorkerTask::Vanish { file, pieces, piece }
        }),
        5..=7 => any_file(rng).map(|file| WorkerTask::Replace { file, length: random_length(rng) }),
        8..=9 => writable_file(rng).map(|file| {
            let offset = rng.between(0, files[file]);
            WorkerTask::WriteAt { file, offset, length: rng.between(1, 300_000) }
        }),
        10..=11 => {
            any_file(rng).map(|file| WorkerTask::Truncate { file, length: rng.between(0, files[file] + 200_000) })
        }
        12..=14 => any_file(rng).map(|file| {
            let over = any_file(rng).filter(|over| *over != file && rng.roll(2) == 0);
            WorkerTask::Rename { file, over }
        }),
        15..=20 => any_file(rng).map(|file| WorkerTask::Read { file }),
        21..=23 if files.len() >= MAX_FILES / 2 => any_file(rng).map(|file| WorkerTask::Delete { file }),
        _ => None,
    };
    match candidate {
        Some(task) => task,
        None if files.len() >= MAX_FILES => WorkerTask::Delete { file: rng.roll(files.len() as u64) as usize },
        None if roll.is_multiple_of(2) => WorkerTask::Put { length: random_length(rng) },
        None => {
            let (pieces, piece) = random_pieces(rng);
            WorkerTask::Stream { pieces, piece }
        }
    }
}

/// Returns a random length for an inline file, a file of one block, or a file of several.
fn random_length(rng: &mut ThrasherRng) -> u64 {
    match rng.roll(4) {
        0 => rng.between(0, 16 << 10),
        1..=2 => rng.between(16 << 10, 512 << 10),
        _ => rng.between(512 << 10, 3 << 20),
    }
}

fn random_pieces(rng: &mut ThrasherRng) -> (u64, u64) {
    (rng.between(1, 6), rng.between(1, 300_000))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn all_tasks_are_chosen_with_valid_files() {
        let mut rng = ThrasherRng::new(1);
        let mut kinds = BTreeSet::new();
        for round in 0..4000 {
            let files: Vec<u64> = (0..round % 12).map(|index| index * 1_000_000).collect();
            let task = choose(&mut rng, &files);
            kinds.insert(task.name());
            match task {
                WorkerTask::Put { .. } | WorkerTask::Stream { .. } => assert!(files.len() < MAX_FILES),
                WorkerTask::Append { file, .. } | WorkerTask::Vanish { file, .. } => {
                    assert!(files[file] <= MAX_WRITABLE_LENGTH)
                }
                WorkerTask::WriteAt { file, offset, .. } => assert!(offset <= files[file]),
                WorkerTask::Rename { file, over } => assert!(file < files.len() && over != Some(file)),
                WorkerTask::Replace { file, .. }
                | WorkerTask::Truncate { file, .. }
                | WorkerTask::Delete { file }
                | WorkerTask::Read { file } => {
                    assert!(file < files.len());
                }
            }
        }
        assert_eq!(kinds, WorkerTask::NAMES.into_iter().collect());
    }
}
