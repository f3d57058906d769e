//! Starts watches of the directories in use, and ends those of idle ones.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use client::Watcher;
use types::InodeId;

use super::kept::{Directory, Notice, State};
use super::{Coherence, SHORT, Ticket};

/// Directories that are watched at once; the namenode allows more to one client.
const WATCHED: usize = 1 << 14;
/// Of these, one in so many is made free at a time.
const ROOM: usize = 32;
/// A directory that was used within this time is not given up for another.
const IN_USE: Duration = Duration::from_secs(10);
/// How long a directory that could not be watched is left alone.
const REFUSED: Duration = Duration::from_secs(10);

impl Coherence {
    /// As [`Self::ticket`], for something in a directory, which is to be watched from now on.
    pub(crate) fn ask(self: &Arc<Self>, directory: InodeId) -> Ticket {
        let mut state = self.lock();
        let ticket = Ticket(state.clock);
        self.want(&mut state, directory);
        ticket
    }

    /// As [`Self::ask`], for all that is in a directory: as so much is asked for, it waits until that may be kept.
    pub(crate) async fn ask_for_all(self: &Arc<Self>, directory: InodeId) -> Ticket {
        self.ask(directory);
        loop {
            // Told from now on, whether or not anybody waits yet.
            let told = self.told.notified();
            {
                let state = self.lock();
                if state.directories.get(&directory).is_none_or(Directory::is_decided) {
                    return Ticket(state.clock);
                }
            }
            told.await;
        }
    }

    pub(super) fn want(self: &Arc<Self>, state: &mut State, directory: InodeId) {
        if self.long <= self.short {
            return;
        }
        let now = Instant::now();
        if let Some(known) = state.directories.get_mut(&directory) {
            known.used = now;
            match known.refused {
                Some(refused) if now.duration_since(refused) >= REFUSED => known.refused = None,
                _ => return,
            }
        } else {
            if state.directories.len() >= WATCHED {
                self.make_room(state, now);
            }
            if state.directories.len() >= WATCHED {
                return;
            }
            state.directories.insert(directory, Directory::new(now));
        }
        let coherence = Arc::downgrade(self);
        let watcher = self.watcher.clone();
        self.runtime.spawn(async move {
            let Some(actor) = coherence.upgrade().map(|coherence| coherence.actor_for(directory)) else { return };
            let watched = match actor.user() {
                Some(user) => watcher.watch_as(directory, user).await,
                None => watcher.watch(directory).await,
            };
            let Some(coherence) = coherence.upgrade() else { return };
            let (ticket, is_own) = {
                let mut state = coherence.lock();
                state.watched(directory, watched);
                coherence.told.notify_waiters();
                (Ticket(state.clock), state.own.is_made(directory))
            };
            if is_own {
                let listed = coherence.client_for(directory).list_page(directory, &[]).await;
                coherence.lock().own_listed(directory, ticket, listed);
            }
        });
    }

    /// Gives up the directories that were used least lately, until a part of all is free.
    fn make_room(&self, state: &mut State, now: Instant) {
        if state.full_until.is_some_and(|until| now < until) {
            return;
        }
        let mut idle: Vec<(Instant, InodeId)> = state
            .directories
            .iter()
            .filter(|(_, known)| is_idle(known, now))
            .map(|(inode, known)| (known.used, *inode))
            .collect();
        idle.sort_unstable_by_key(|(used, _)| *used);
        if idle.is_empty() {
            state.full_until = Some(now + SHORT);
        }
        for (_, directory) in idle {
            if state.directories.len() <= WATCHED - WATCHED / ROOM {
                return;
            }
            self.leave(state, directory);
        }
    }

    fn leave(&self, state: &mut State, directory: InodeId) {
        let mut drops = state.leave(directory);
        drops.names.push(Notice::Unwatch(directory));
        self.drop_attributes(drops.attributes);
        self.notify_later(&self.names, drops.names);
    }
}

/// Gives up idle directories whose delegation another mount wants.
pub(super) async fn yield_idle(coherence: Weak<Coherence>, watcher: Arc<Watcher>) {
    loop {
        let directory = watcher.wanted().await;
        let Some(coherence) = coherence.upgrade() else { return };
        let mut state = coherence.lock();
        if state.directories.get(&directory).is_some_and(|known| is_idle(known, Instant::now())) {
            coherence.leave(&mut state, directory);
        }
    }
}

fn is_idle(directory: &Directory, now: Instant) -> bool {
    now.duration_since(directory.used) >= IN_USE && directory.since.is_some()
}
