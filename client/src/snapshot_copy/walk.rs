//! Reads directories and trees in constant memory.

use std::cmp::Ordering;
use std::collections::VecDeque;

use types::{InodeId, Name};

use super::paths;
use crate::client::Client;
use crate::files::status::InodeStatus;
use crate::model::error::Error;

pub(super) type NamedStatus = (Name, InodeStatus);

/// Reads the entries of a directory one by one.
pub(super) struct EntryCursor<'a> {
    client: &'a Client,
    pub(super) directory: InodeId,
    page: VecDeque<NamedStatus>,
    /// The cursor of the next page; `None` after the last page.
    after: Option<Vec<u8>>,
}

impl<'a> EntryCursor<'a> {
    pub(super) fn new(client: &'a Client, directory: InodeId) -> Self {
        Self { client, directory, page: VecDeque::new(), after: Some(Vec::new()) }
    }

    pub(super) async fn peek(&mut self) -> Result<Option<&NamedStatus>, Error> {
        if self.page.is_empty()
            && let Some(after) = self.after.take()
        {
            let (page, more) = self.client.status_page(self.directory, &after).await?;
            self.after = page.last().filter(|_| more).map(|(name, _)| name.as_bytes().to_vec());
            self.page = page.into();
        }
        Ok(self.page.front())
    }

    pub(super) async fn next(&mut self) -> Result<Option<NamedStatus>, Error> {
        self.peek().await?;
        Ok(self.page.pop_front())
    }
}

/// Returns the next name of two directories, with the entry that each has under it.
pub(super) async fn next_pair(
    left: &mut EntryCursor<'_>,
    right: &mut EntryCursor<'_>,
) -> Result<Option<(Option<NamedStatus>, Option<NamedStatus>)>, Error> {
    let order = match (left.peek().await?, right.peek().await?) {
        (None, None) => return Ok(None),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (Some((left, _)), Some((right, _))) => left.as_bytes().cmp(right.as_bytes()),
    };
    Ok(Some((left.page.pop_front_if(|_| order.is_le()), right.page.pop_front_if(|_| order.is_ge()))))
}

/// A path, and the inode there.
pub(super) type WalkedEntry = (Vec<u8>, InodeStatus);

/// Visits an inode and the tree below it. A directory is returned before it is listed.
pub(super) struct TreeWalk<'a> {
    client: &'a Client,
    start: Option<WalkedEntry>,
    /// The directories that remain to be listed, as path, inode and listing cursor.
    pending_directories: Vec<(Vec<u8>, InodeId, Vec<u8>)>,
    /// Selects the directories below the start that are listed.
    should_enter: fn(&InodeStatus) -> bool,
}

impl<'a> TreeWalk<'a> {
    pub(super) fn new(client: &'a Client, start: WalkedEntry, should_enter: fn(&InodeStatus) -> bool) -> Self {
        let (path, status) = &start;
        let pending_directories =
            status.attributes.is_directory().then(|| (path.clone(), status.attributes.inode, Vec::new()));
        Self {
            client,
            pending_directories: pending_directories.into_iter().collect(),
            start: Some(start),
            should_enter,
        }
    }

    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<WalkedEntry>>, Error> {
        if let Some(start) = self.start.take() {
            return Ok(Some(vec![start]));
        }
        let Some((path, directory, after)) = self.pending_directories.pop() else { return Ok(None) };
        let result = self.client.status_page(directory, &after).await;
        let (page, more) = result.map_err(|error| error.about(String::from_utf8_lossy(&path)))?;
        if let Some((last, _)) = page.last().filter(|_| more) {
            self.pending_directories.push((path.clone(), directory, last.as_bytes().to_vec()));
        }
        let page: Vec<WalkedEntry> =
            page.into_iter().map(|(name, status)| (paths::join(&path, name.as_bytes()), status)).collect();
        for (path, status) in &page {
            if status.attributes.is_directory() && (self.should_enter)(status) {
                self.pending_directories.push((path.clone(), status.attributes.inode, Vec::new()));
            }
        }
        Ok(Some(page))
    }
}
