//! Makes sure that the kernel learns the new length of an open file (invariant 10).
//!
//! Linux discards a reply with attributes if any invalidation of the inode overlaps the request. The `read` or `lseek`
//! that caused the request then continues with the old length. So after a change of the content, attributes get no
//! lifetime until the kernel has applied a reply, and other changes need no invalidation meanwhile.

use types::InodeId;

use super::cache_state::CacheState;
use super::invalidation::Invalidations;
use super::kernel_notice::KernelNotice;
use super::{CacheTicket, Coherence};

/// The number of replies to one thread of which the kernel has applied at least one. A change of the content is followed by two
/// invalidations, and each can discard one reply.
const REPLIES_PER_THREAD: usize = 3;
/// The number of replies after which the length counts as confirmed, even if each went to another thread.
const MAX_REPLIES: usize = 64;

impl CacheState {
    /// Returns whether the kernel may still have the length of an open file from before a change of its content.
    pub(super) fn is_length_unconfirmed(&self, inode: InodeId) -> bool {
        self.open_files.get(&inode).is_some_and(|file| file.unconfirmed_length.is_some())
    }

    /// Omits the invalidations of attributes that have no lifetime, and marks the files that lose their pages.
    pub(super) fn protect_lengths(&mut self, invalidations: &mut Invalidations) {
        invalidations.attributes.retain(|inode| !self.is_length_unconfirmed(*inode));
        for inode in &invalidations.pages {
            if let Some(file) = self.open_files.get_mut(inode) {
                file.unconfirmed_length = Some(Vec::new());
            }
        }
    }

    /// Counts a thread's request for attributes. It proves that the kernel has processed the earlier replies to that thread.
    pub(super) fn count_attribute_request(&mut self, inode: InodeId, thread: u32) {
        let Some(threads) = self.open_files.get_mut(&inode).and_then(|file| file.unconfirmed_length.as_mut()) else {
            return;
        };
        let earlier_replies = threads.iter().filter(|earlier| **earlier == thread).count();
        if earlier_replies < REPLIES_PER_THREAD && threads.len() < MAX_REPLIES {
            threads.push(thread);
        } else {
            self.confirm_length(inode);
        }
    }

    /// Returns the notices that raise the length of a locked file to `length`, which was requested at `ticket`. Unlike a
    /// reply, they cannot be discarded, so they also work while other clients write. Linux has no such way to shrink a file.
    pub(super) fn growth_notices(&mut self, inode: InodeId, length: u64, ticket: CacheTicket) -> Vec<KernelNotice> {
        let Some(file) = self.open_files.get_mut(&inode) else { return Vec::new() };
        let known_until = file.growth_known_until;
        file.growth_known_until = known_until.max(ticket.0);
        if self.last_full_invalidation <= known_until
            && !self.content_changes.has_changed(inode, CacheTicket(known_until))
        {
            return Vec::new();
        }
        // The kernel may treat the new range as a hole, and fill the rest of a cached page with zeros.
        vec![KernelNotice::Length(inode, length), KernelNotice::Pages(inode)]
    }

    fn confirm_length(&mut self, inode: InodeId) {
        if let Some(file) = self.open_files.get_mut(&inode) {
            file.unconfirmed_length = None;
        }
    }
}

impl Coherence {
    /// Records that the kernel requests the access list of an inode. It caches lists without a lifetime, so no further
    /// invalidation may be omitted.
    pub(crate) fn record_acl_request(&self, inode: InodeId) {
        self.state.lock().confirm_length(inode);
    }
}
