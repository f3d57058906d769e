//! Access times: what programs read through this mount, told to the cluster now and then.
//!
//! As with `relatime` on a local disk, a time is kept up only as far as programs look at it: it is told when it is not behind the
//! last change, or is a day old. Until the cluster has it, [`Accesses::seen`] shows it here.
//!
//! 1. A time that a program sets is not overtaken by a read before that.
//! 2. What is gathered is bounded: past that, reads are not noted. They are hints, and nothing waits for them.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use client::{Attributes, Client};
use nonpoison::{Mutex, MutexGuard};
use tracing::debug;
use types::{InodeId, Timestamp};
use write_back::Actor;

/// What was read is told so often.
const GATHER: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Reads that are gathered at once.
const MOST: usize = 1 << 16;

#[derive(Debug)]
pub(crate) struct Accesses {
    client: Client,
    /// Each read counts.
    is_strict: bool,
    noted: Mutex<HashMap<InodeId, (Timestamp, Actor)>>,
    /// Held while the cluster is told (invariant 1).
    telling: tokio::sync::Mutex<()>,
}

impl Accesses {
    /// Must be called on a runtime.
    pub(crate) fn new(client: Client, is_strict: bool) -> Arc<Self> {
        let accesses =
            Arc::new(Self { client, is_strict, noted: Mutex::default(), telling: tokio::sync::Mutex::default() });
        tokio::spawn(Self::teller(Arc::downgrade(&accesses)));
        accesses
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<InodeId, (Timestamp, Actor)>> {
        self.noted.lock()
    }

    /// Something with these attributes is read now. Gives the new access time, if it changes.
    pub(crate) fn note(&self, attributes: &Attributes, reader: &Actor) -> Option<Timestamp> {
        if client::is_in_snapshot(attributes.inode) {
            return None;
        }
        let last = attributes.mtime.max(attributes.ctime);
        let now = Timestamp::from(SystemTime::now());
        let mut noted = self.lock();
        // What was noted by an earlier open is not in the cluster yet.
        let access = noted.get(&attributes.inode).map_or(attributes.atime, |(read, _)| attributes.atime.max(*read));
        if !self.is_strict && access > last && now.since(access) < DAY {
            return None;
        }
        if noted.len() >= MOST && !noted.contains_key(&attributes.inode) {
            return None;
        }
        noted.insert(attributes.inode, (now, reader.clone()));
        Some(now)
    }

    /// `attributes` as the cluster told them, with what was read here on top.
    pub(crate) fn seen(&self, mut attributes: Attributes) -> Attributes {
        if let Some((read, _)) = self.lock().get(&attributes.inode) {
            attributes.atime = attributes.atime.max(*read);
        }
        attributes
    }

    /// A program sets the time of an inode: what was read before does not count.
    pub(crate) async fn forget(&self, inode: InodeId) {
        let _telling = self.telling.lock().await;
        self.lock().remove(&inode);
    }

    async fn teller(accesses: Weak<Self>) {
        let mut look = tokio::time::interval(GATHER);
        loop {
            look.tick().await;
            let Some(accesses) = accesses.upgrade() else { return };
            accesses.tell().await;
        }
    }

    /// Tells the cluster everything that is noted.
    pub(crate) async fn tell(&self) {
        let _telling = self.telling.lock().await;
        let mut reads: Vec<_> = self.lock().clone().into_iter().collect();
        reads.sort_by_key(|(_, (_, reader))| reader.user().map(|user| user.uid));
        for of_reader in reads.chunk_by(|(_, (_, one)), (_, (_, other))| one == other) {
            let (_, (_, reader)) = &of_reader[0];
            let times: Vec<_> = of_reader.iter().map(|(inode, (at, _))| (*inode, *at)).collect();
            if let Err(error) = reader.client(&self.client).note_reads(&times).await {
                debug!(%error, reads = times.len(), "cannot store access times");
            }
        }
        let mut noted = self.lock();
        for (inode, read) in reads {
            // Read once more meanwhile: that is told next.
            if noted.get(&inode) == Some(&read) {
                noted.remove(&inode);
            }
        }
    }
}
