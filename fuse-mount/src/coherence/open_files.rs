//! Watches the open files that no directory watch covers (invariant 8). A mapping reads cached pages without asking for the
//! attributes, so the short lifetime does not bound their age.

use std::sync::Weak;
use std::time::{Duration, Instant};

use client::Attributes;
use tracing::debug;
use types::{Code, InodeId, WATCHED_NAMES};
use write_back::Actor;

use super::cache_state::CacheState;
use super::invalidation::Invalidations;
use super::open_file_state::{FileWatch, OpenFile};
use super::{Coherence, SHORT_LIFETIME};

/// The maximum number of watched files. With the directories, it stays below the namenode's limit for one client.
pub(super) const MAX_FILE_WATCHES: usize = 1 << 15;
/// The delay before a refused watch is requested again.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// The work that one look at all open files has found.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct OpenFileSweep {
    pub(super) to_watch: Vec<(InodeId, Actor)>,
    /// The files without any watch, which lose their pages.
    pub(super) to_invalidate: Vec<InodeId>,
}

impl CacheState {
    /// Returns the open files whose changes may not be notified.
    pub(super) fn unwatched_open_files(&self) -> Vec<InodeId> {
        let is_unwatched = |(inode, file): &(&InodeId, &OpenFile)| {
            let is_covered =
                !file.has_many_names && self.nodes.get(inode).is_some_and(|node| node.tracked_since <= file.opened_at);
            !is_covered && !matches!(file.watch, FileWatch::Active | FileWatch::Removed)
        };
        self.open_files.iter().filter(is_unwatched).map(|(inode, _)| *inode).collect()
    }

    pub(super) fn sweep_open_files(&mut self, now: Instant) -> OpenFileSweep {
        let mut watches = self.open_files.values().filter(|file| file.watch.is_registered()).count();
        let mut sweep = OpenFileSweep::default();
        for inode in self.unwatched_open_files() {
            let file = self.open_files.get_mut(&inode).expect("the file is open");
            match file.watch {
                // Most files are closed before the next sweep, and then cost no request.
                FileWatch::None => file.watch = FileWatch::Due(now),
                FileWatch::Due(due_at) if due_at <= now && watches < MAX_FILE_WATCHES => {
                    file.watch = FileWatch::Requested;
                    watches += 1;
                    sweep.to_watch.push((inode, file.actor.clone()));
                }
                FileWatch::Due(_) => sweep.to_invalidate.push(inode),
                FileWatch::Requested | FileWatch::Active | FileWatch::Removed => {}
            }
        }
        sweep
    }
}

impl Coherence {
    /// Records that a file has got its first handle.
    pub(crate) fn record_open(&self, attributes: &Attributes, actor: &Actor) {
        // The files of snapshots never change.
        if !client::is_in_snapshot(attributes.inode) {
            let mut state = self.lock();
            let file = OpenFile::new(actor.clone(), state.clock, attributes.links > WATCHED_NAMES);
            state.open_files.insert(attributes.inode, file);
        }
    }

    /// Records that the last handle of a file is closed.
    pub(crate) fn record_close(&self, inode: InodeId) {
        if self.lock().open_files.remove(&inode).is_some_and(|file| file.watch == FileWatch::Active) {
            self.unwatch(inode);
        }
    }

    async fn watch_file(&self, inode: InodeId, actor: Actor) {
        let result = self.watch_as(inode, &actor).await;
        let mut state = self.state.lock();
        let Some(file) = state.open_files.get_mut(&inode) else {
            return if result.is_ok() {
                self.unwatch(inode)
            };
        };
        file.watch = match result {
            Ok(()) => FileWatch::Active,
            Err(error) if error.code() == Code::NotFound => FileWatch::Removed,
            Err(error) => {
                debug!(%inode, %error, "cannot watch an open file");
                FileWatch::Due(Instant::now() + RETRY_DELAY)
            }
        };
        // The file may have changed before its watch began.
        let invalidations = state.invalidate_content(vec![inode]);
        drop(state);
        self.invalidate(invalidations);
    }
}

/// Sweeps the open files and the contested names each second, until the mount is dropped.
pub(super) async fn sweep(coherence: Weak<Coherence>) {
    loop {
        tokio::time::sleep(SHORT_LIFETIME).await;
        let Some(coherence) = coherence.upgrade() else { return };
        let mut state = coherence.state.lock();
        let OpenFileSweep { to_watch, to_invalidate } = state.sweep_open_files(Instant::now());
        let mut invalidations =
            if to_invalidate.is_empty() { Invalidations::default() } else { state.invalidate_content(to_invalidate) };
        invalidations.names = state.sweep_contested_names();
        drop(state);
        coherence.invalidate(invalidations);
        for (inode, actor) in to_watch {
            let coherence = coherence.clone();
            tokio::spawn(async move { coherence.watch_file(inode, actor).await });
        }
    }
}
