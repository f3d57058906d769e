//! The state of an open file in the model of the kernel's caches.

use std::time::Instant;

use write_back::Actor;

/// A file that has a handle.
#[derive(Debug)]
pub(super) struct OpenFile {
    /// The user who opened it first, and on whose behalf it is watched.
    pub(super) actor: Actor,
    /// The clock when it got its first handle.
    pub(super) opened_at: u64,
    /// Whether it has too many names for directories to report its changes.
    pub(super) has_many_names: bool,
    pub(super) watch: FileWatch,
    /// The threads that have received its attributes since its content changed, once for each reply; `None` when the kernel
    /// has the new length (invariant 10).
    pub(super) unconfirmed_length: Option<Vec<u32>>,
    /// The clock up to which lock grants have passed its growth to the kernel.
    pub(super) growth_known_until: u64,
}

impl OpenFile {
    pub(super) const fn new(actor: Actor, opened_at: u64, has_many_names: bool) -> Self {
        Self {
            actor,
            opened_at,
            has_many_names,
            watch: FileWatch::None,
            unconfirmed_length: None,
            growth_known_until: opened_at,
        }
    }
}

/// The state of the watch that an open file needs if its directory does not cover it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FileWatch {
    None,
    /// The watch is requested from this time on.
    Due(Instant),
    Requested,
    Active,
    /// The file has no name, and cannot be watched. Temporary files keep their pages all the same.
    Removed,
}

impl FileWatch {
    pub(super) const fn is_registered(self) -> bool {
        matches!(self, Self::Requested | Self::Active)
    }
}
