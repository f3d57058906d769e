//! Answers the lookups of a program that examines many files of a watched directory without listing it.

use std::time::Instant;

use client::{Attributes, Client};
use types::InodeId;

use super::prefetched::PageOutcome;
use super::{CacheTicket, Coherence, DentryKey};

/// A request for a page. If it is dropped early, the page counts as outdated.
struct PageRequest<'a> {
    coherence: &'a Coherence,
    directory: InodeId,
    ticket: CacheTicket,
    outcome: PageOutcome,
}

impl Drop for PageRequest<'_> {
    fn drop(&mut self) {
        let mut state = self.coherence.lock();
        let mut outcome = std::mem::replace(&mut self.outcome, PageOutcome::Outdated);
        if !state.is_current(self.directory, self.ticket) {
            outcome = PageOutcome::Outdated;
        }
        state.prefetched.end_page(self.directory, outcome);
    }
}

impl Coherence {
    /// Counts a lookup for which a namenode has returned a file.
    pub(crate) fn count_miss(&self, directory: InodeId) {
        self.lock().prefetched.count_miss(directory, Instant::now());
    }

    /// Returns the attributes of a name that was prefetched, at most once.
    pub(crate) fn take_prefetched(&self, key: &DentryKey) -> Option<Attributes> {
        let mut state = self.lock();
        state.prefetched.take(key, Instant::now()).filter(|attributes| !state.lookups.contains_key(&attributes.inode))
    }

    /// Lists the next page of a watched directory with the rights of `client`, if enough lookups have missed.
    pub(crate) async fn prefetch(&self, client: &Client, directory: InodeId) {
        let now = Instant::now();
        let (after, ticket) = {
            let mut state = self.lock();
            let ticket = CacheTicket(state.clock);
            if !state.is_current(directory, ticket) {
                return;
            }
            let Some(after) = state.prefetched.begin_page(directory, now) else { return };
            (after, ticket)
        };
        let mut request = PageRequest { coherence: self, directory, ticket, outcome: PageOutcome::Outdated };
        request.outcome = match client.list_page(directory, &after).await {
            Ok((entries, more)) => PageOutcome::Current { entries, more, expires: now + self.long_ttl },
            // The caller falls back to a normal lookup, which reports any relevant error.
            Err(_) => PageOutcome::Refused,
        };
        drop(request);
    }
}
