//! Opens and reads files ahead of a program that goes through a directory, such as `tar c` or `grep -r`.
//!
//! A prefetched file is used only while it is unchanged. Notifications report the changes of other clients, and
//! [`Coherence::is_unchanged`] also covers local changes of attributes. Local writes need a handle: a file is not
//! prefetched while it is open or dirty, and opening it for writing discards the prefetch.

use std::sync::Arc;

use client::{Client, FileReader, User};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use types::{InodeId, WATCHED_NAMES};
use write_back::{Actor, AttributeCache as _};

use crate::coherence::{CacheTicket, Coherence};
use crate::model::prefetcher::{PrefetchedValue, Prefetcher};

/// The maximum number of files that are opened ahead of a scan.
const WINDOW: usize = 64;
/// The maximum length of a file whose content is prefetched.
const MAX_CONTENT: u64 = 256 << 10;
/// The maximum number of concurrent reads, each of which needs a connection to a datanode.
const MAX_READS: usize = 16;

#[derive(Debug)]
struct PrefetchedFile {
    reader: FileReader,
    ticket: CacheTicket,
    /// The size of the content, or an allowance for the block map.
    size: usize,
}

impl PrefetchedValue for PrefetchedFile {
    fn size(&self) -> usize {
        self.size
    }
}

/// The files that were opened ahead of scans.
#[derive(Debug)]
pub(super) struct OpenAhead {
    client: Client,
    coherence: Arc<Coherence>,
    files: Prefetcher<PrefetchedFile>,
    /// [`MAX_CONTENT`], or less if two windows of such files would exceed the memory.
    max_content: u64,
    reads: Arc<Semaphore>,
    /// The bytes of prefetched content that open files may still take. They keep it after its eviction from `files`.
    open_memory: Arc<Semaphore>,
}

impl OpenAhead {
    pub(super) fn new(client: Client, coherence: Arc<Coherence>) -> Self {
        let memory = client.read_memory().get();
        let capacity = usize::try_from(memory).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
        Self {
            client,
            coherence,
            files: Prefetcher::new(capacity),
            max_content: MAX_CONTENT.min(memory / (2 * WINDOW as u64)),
            reads: Arc::new(Semaphore::new(MAX_READS)),
            open_memory: Arc::new(Semaphore::new(capacity)),
        }
    }

    /// Records that a user opens a file for reading. If it was prefetched and is unchanged, returns a reader, the
    /// ticket of its request, and the memory to hold while it is open.
    /// `is_in_use` must hold for each file that is open or dirty in this mount.
    pub(super) async fn open(
        &self,
        (user, actor): (&User, &Actor),
        inode: InodeId,
        is_in_use: impl Fn(InodeId) -> bool,
    ) -> Option<(FileReader, CacheTicket, OwnedSemaphorePermit)> {
        if (self.open_memory.available_permits() as u64) < self.max_content {
            return None;
        }
        let is_current = |file: &PrefetchedFile| self.coherence.is_unchanged(inode, file.ticket);
        let window = self.coherence.siblings_from(inode, WINDOW);
        self.files.advance(user, &window, is_current, |sibling| {
            let fetch = (!is_in_use(sibling)).then(|| self.fetch(actor, sibling));
            async move { fetch?.await }
        });
        let file = self.files.get(user, inode).await.filter(|file| is_current(file))?;
        if !file.reader.is_inline() {
            // Once it is used, the reader may keep replica files open.
            self.files.discard(inode);
        }
        let content = if file.reader.is_inline() { u32::try_from(file.size).ok()? } else { 0 };
        let memory = self.open_memory.clone().try_acquire_many_owned(content).ok()?;
        Some((file.reader.duplicate(), file.ticket, memory))
    }

    /// Drops the prefetch of a file that this mount may write.
    pub(super) fn discard(&self, inode: InodeId) {
        self.files.discard(inode);
    }

    /// Opens a file and loads a short one. Errors are left to the program's own request.
    fn fetch(&self, actor: &Actor, inode: InodeId) -> impl Future<Output = Option<PrefetchedFile>> + use<> {
        let client = actor.client(&self.client);
        let ticket = self.coherence.ticket();
        let has_pages = self.coherence.may_have_pages(inode);
        let max_content = self.max_content;
        let reads = self.reads.clone();
        async move {
            let mut reader = client.open(inode).await.ok()?;
            let attributes = reader.attributes();
            // Watches do not report all changes of these files.
            if attributes.writing || attributes.links > WATCHED_NAMES {
                return None;
            }
            let length = attributes.length.get();
            if length <= max_content && !reader.is_inline() && !has_pages {
                let _permit = reads.acquire().await.expect("the semaphore is never closed");
                reader = reader.load().await.ok()?;
            }
            let size = if reader.is_inline() { length } else { length.min(max_content) };
            Some(PrefetchedFile { reader, ticket, size: usize::try_from(size).ok()? })
        }
    }
}
