//! Reads an open directory page by page.
//!
//! The offset of an entry is the number of entries before it. Offsets stay usable while the directory is open, even if
//! it changes, because the name that precedes each page is kept and a listing resumes from a name. This takes memory
//! for one page, and one name for each thousand entries.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use client::{Client, Entry};
use tokio::sync::Mutex;
use types::{Code, InodeId};
use write_back::AttributeCache as _;

use crate::coherence::{CacheTicket, Coherence, CompleteListing};
use crate::model::errno::FuseError;
use crate::tree::list_ahead::PrefetchedDirectory;

/// The number of entries that precede the real ones: `.` and `..`.
const DOT_ENTRIES: u64 = 2;

/// An open directory.
#[derive(Debug)]
pub(crate) struct DirectoryReader {
    pub(crate) inode: InodeId,
    cursor: Mutex<ListingCursor>,
}

#[derive(Debug, Default)]
struct ListingCursor {
    /// The start of each page: the index of its first entry, and the preceding name.
    page_starts: Vec<(u64, Vec<u8>)>,
    /// The current page.
    page: Option<Arc<ListedPage>>,
    /// The ticket of the first page, and the time since which the kernel has had the attributes of all entries so far;
    /// `None` if it lacks any.
    since: Option<(CacheTicket, Instant)>,
}

#[derive(Debug)]
struct ListedPage {
    /// The ticket of the request for this page.
    ticket: CacheTicket,
    /// The time for which a prefetched page was kept before its use.
    age: Duration,
    first_index: u64,
    entries: Vec<Entry>,
    more: bool,
    /// The time since which the kernel has had the attributes of all entries. Computed when the page is first read
    /// without attributes.
    cached_at: OnceLock<Option<Instant>>,
}

impl From<&PrefetchedDirectory> for ListedPage {
    fn from(directory: &PrefetchedDirectory) -> Self {
        Self {
            ticket: directory.ticket,
            age: directory.fetched_at.elapsed(),
            first_index: 0,
            entries: directory.entries.clone(),
            more: directory.more,
            cached_at: OnceLock::new(),
        }
    }
}

impl DirectoryReader {
    pub(crate) fn new(inode: InodeId) -> Self {
        Self { inode, cursor: Mutex::default() }
    }

    /// Returns the entries from offset `from` to the end of their page, or none at the end of the directory. `from`
    /// counts `.` and `..`. `with_attributes` is set if the reply includes attributes. `first_page` saves a request if
    /// the listing starts.
    pub(super) async fn read(
        &self,
        client: &Client,
        coherence: &Arc<Coherence>,
        from: u64,
        with_attributes: bool,
        first_page: Option<&PrefetchedDirectory>,
    ) -> Result<ListingSlice, FuseError> {
        let position = from.saturating_sub(DOT_ENTRIES);
        let mut cursor = self.cursor.lock().await;
        if position == 0 {
            // After rewinddir(3), the listing must show the current content.
            let page = first_page.map(|page| Arc::new(ListedPage::from(page)));
            *cursor = ListingCursor { page, ..ListingCursor::default() };
        }
        let page = cursor.page_at(client, coherence, self.inode, position).await?;
        if position == 0 {
            cursor.since = cursor.page.as_ref().map(|page| (page.ticket, Instant::now()));
        }
        if let Some(page) = page.as_ref().filter(|_| !with_attributes) {
            let names = page.entries.iter().map(|entry| entry.name.as_bytes());
            let cached_at = *page.cached_at.get_or_init(|| coherence.cached_since(self.inode, names));
            cursor.since =
                cursor.since.zip(cached_at).map(|((ticket, since), cached_at)| (ticket, since.min(cached_at)));
        }
        let complete = |(ticket, since)| CompleteListing { ticket, since, entries: position };
        let complete = cursor.since.filter(|_| page.is_none()).map(complete);
        let ticket = page.as_ref().map_or_else(|| coherence.ticket(), |page| page.ticket);
        let age = page.as_ref().map_or(Duration::ZERO, |page| page.age);
        Ok(ListingSlice { directory: self.inode, ticket, age, from, page, complete })
    }

    /// Returns the first subdirectory in the current page, if that is the first page.
    pub(super) async fn first_subdirectory(&self) -> Option<InodeId> {
        let cursor = self.cursor.lock().await;
        let entries = &cursor.page.as_ref().filter(|page| page.first_index == 0)?.entries;
        entries.iter().find(|entry| entry.attributes.is_directory()).map(|entry| entry.attributes.inode)
    }
}

/// Consecutive entries of a directory, for one reply.
#[derive(Debug)]
pub(crate) struct ListingSlice {
    pub(crate) directory: InodeId,
    /// The ticket of the request for these entries.
    pub(crate) ticket: CacheTicket,
    /// The time for which prefetched entries were kept.
    pub(crate) age: Duration,
    from: u64,
    page: Option<Arc<ListedPage>>,
    /// Set at the end of the directory, if the kernel has the attributes of all entries.
    pub(crate) complete: Option<CompleteListing>,
}

impl ListingSlice {
    /// Returns `.` and `..` if the slice includes them, each with the offset of the next entry.
    pub(crate) fn dots(&self) -> impl Iterator<Item = (u64, &'static str)> {
        [(1, "."), (2, "..")].into_iter().filter(|(next_offset, _)| *next_offset > self.from)
    }

    /// Returns the real entries, each with the offset of the next one.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (u64, &Entry)> {
        let position = self.from.saturating_sub(DOT_ENTRIES);
        let (first_index, entries) =
            self.page.as_deref().map_or((position, &[][..]), |page| (page.first_index, &page.entries));
        let skip_count = usize::try_from(position - first_index).expect("an offset within a page fits usize");
        entries
            .iter()
            .enumerate()
            .skip(skip_count)
            .map(move |(index, entry)| (first_index + index as u64 + 1 + DOT_ENTRIES, entry))
    }
}

impl ListingCursor {
    /// Returns the page that contains the entry at `position`, or `None` past the end.
    async fn page_at(
        &mut self,
        client: &Client,
        coherence: &Arc<Coherence>,
        inode: InodeId,
        position: u64,
    ) -> Result<Option<Arc<ListedPage>>, FuseError> {
        loop {
            let page_bounds = self
                .page
                .as_ref()
                .map(|page| (page.first_index, page.first_index + page.entries.len() as u64, page.more));
            match page_bounds {
                Some((first_index, end, _)) if (first_index..end).contains(&position) => return Ok(self.page.clone()),
                Some((_, end, false)) if position >= end => return Ok(None),
                Some((first_index, end, true)) if position >= end && first_index <= position => {
                    let page = self.page.as_ref().expect("a page is loaded");
                    let last = page.entries.last().expect("only the last page can be empty");
                    let after = last.name.as_bytes().to_vec();
                    self.fetch_page(client, coherence, inode, (end, after)).await?;
                }
                _ => {
                    let start =
                        self.page_starts.iter().rev().find(|(first_index, _)| *first_index <= position).cloned();
                    let (first_index, after) = start.unwrap_or_default();
                    self.fetch_page(client, coherence, inode, (first_index, after)).await?;
                }
            }
        }
    }

    async fn fetch_page(
        &mut self,
        client: &Client,
        coherence: &Arc<Coherence>,
        inode: InodeId,
        (first_index, after): (u64, Vec<u8>),
    ) -> Result<(), FuseError> {
        let ticket = coherence.listing_ticket(inode).await;
        // The kernel enforces the search permission.
        let (entries, more) = match client.list_readable(inode, &after).await {
            // A directory that was removed while open is empty.
            Err(error) if error.code() == Code::NotFound => (Vec::new(), false),
            result => result?,
        };
        if self.page_starts.last().is_none_or(|(last, _)| *last < first_index) {
            self.page_starts.push((first_index, after));
        }
        self.page = Some(Arc::new(ListedPage {
            ticket,
            age: Duration::ZERO,
            first_index,
            entries,
            more,
            cached_at: OnceLock::new(),
        }));
        Ok(())
    }
}
