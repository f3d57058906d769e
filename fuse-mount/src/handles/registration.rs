//! The record of which open files the cluster has a handle for, and of the handles that are to be released.

use std::collections::HashMap;
use std::time::Instant;

use client::ReleasedHandles;
use types::{InodeId, SessionId};
use write_back::Actor;

use crate::coherence::WatchedName;

/// The purpose for which a file is held.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum HoldAccess {
    Read,
    Write,
}

/// A handle that the cluster has for this mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Registration {
    pub(crate) session: SessionId,
    pub(crate) access: HoldAccess,
}

/// A file that is open in this mount or was closed recently.
#[derive(Debug, Default)]
pub(super) struct HeldFile {
    pub(super) count: u32,
    /// The number of these holds that are for writing.
    pub(super) writers: u32,
    pub(super) actor: Actor,
    pub(super) registration: Option<Registration>,
    /// The number of registrations in progress that replace one of an ended session.
    pub(super) renewals: u32,
    /// The time of the last close, and the name that the file had then; `None` while the file is open.
    pub(super) closed: Option<(Instant, WatchedName)>,
}

impl HeldFile {
    pub(super) fn is_registered_for(&self, access: HoldAccess) -> bool {
        self.registration.is_some_and(|registration| registration.access >= access)
    }

    pub(super) fn belongs_to(&self, session: SessionId) -> bool {
        self.registration.is_some_and(|registration| registration.session == session)
    }

    pub(super) fn is_idle_writer(&self) -> bool {
        self.writers == 0 && self.is_registered_for(HoldAccess::Write)
    }
}

/// The releases that are not reported yet, by session.
#[derive(Debug, Default)]
pub(super) struct Releases(pub(super) HashMap<SessionId, Vec<ReleasedHandles>>);

impl Releases {
    pub(super) fn close(&mut self, inode: InodeId, Registration { session, access }: Registration) {
        let writers = u32::from(access == HoldAccess::Write);
        self.0.entry(session).or_default().push(ReleasedHandles { inode, handles: 1, writers });
    }

    pub(super) fn downgrade(&mut self, inode: InodeId, registration: &mut Registration) {
        registration.access = HoldAccess::Read;
        self.0.entry(registration.session).or_default().push(ReleasedHandles { inode, handles: 0, writers: 1 });
    }
}
