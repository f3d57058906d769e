//! Programs on top of snapshots: the restore of a directory, its clone, and its mirror in another cluster.
//!
//! All apply the difference between two snapshots to a target directory.

mod attributes;
mod clone;
mod content;
mod lock;
pub(crate) mod mirror;
pub(crate) mod progress;
mod ranges;
pub(crate) mod restore;
mod staging;
mod transfer;
mod tree;
pub(crate) mod verify;

use std::time::SystemTime;

use types::{ErrorClass, InodeId, Name};

use crate::client::Client;
use crate::model::attributes::Entry;
use crate::model::error::{Error, Fault};
use crate::model::snapshot::Snapshot;

/// The files that are copied or compared at a time.
const CONCURRENT_FILES: usize = 16;
/// The names of the snapshots that mark an unfinished round of a mirror begin with this.
const PENDING_PREFIX: &str = "mirror-pending-";

/// Takes a snapshot whose name is a prefix and the current time.
async fn timed_snapshot(
    client: &Client,
    directory: InodeId,
    prefix: &str,
    origin: Option<crate::model::snapshot::SnapshotOrigin>,
) -> Result<Snapshot, Error> {
    let time = humantime::format_rfc3339_micros(SystemTime::now()).to_string().replace(['-', ':'], "");
    client.create_snapshot_of(&directory.into(), &format!("{prefix}{time}"), origin).await
}

/// Reads the entries of a directory one by one.
struct EntryCursor<'a> {
    client: &'a Client,
    directory: InodeId,
    page: std::collections::VecDeque<Entry>,
    /// `None` after the last page.
    after: Option<Vec<u8>>,
}

impl<'a> EntryCursor<'a> {
    fn new(client: &'a Client, directory: InodeId) -> Self {
        Self { client, directory, page: std::collections::VecDeque::new(), after: Some(Vec::new()) }
    }

    async fn peek(&mut self) -> Result<Option<&Entry>, Error> {
        if self.page.is_empty()
            && let Some(after) = self.after.take()
        {
            let (page, more) = self.client.list_page(self.directory, &after).await?;
            self.after = page.last().filter(|_| more).map(|last| last.name.as_bytes().to_vec());
            self.page = page.into();
        }
        Ok(self.page.front())
    }

    async fn next(&mut self) -> Result<Option<Entry>, Error> {
        self.peek().await?;
        Ok(self.page.pop_front())
    }
}

/// Returns the next name of two directories, with the entry that each has under it.
async fn next_pair(
    left: &mut EntryCursor<'_>,
    right: &mut EntryCursor<'_>,
) -> Result<Option<(Option<Entry>, Option<Entry>)>, Error> {
    let order = match (left.peek().await?, right.peek().await?) {
        (None, None) => return Ok(None),
        (Some(_), None) => std::cmp::Ordering::Less,
        (None, Some(_)) => std::cmp::Ordering::Greater,
        (Some(left), Some(right)) => left.name.as_bytes().cmp(right.name.as_bytes()),
    };
    Ok(Some((left.page.pop_front_if(|_| order.is_le()), right.page.pop_front_if(|_| order.is_ge()))))
}

fn name(bytes: &[u8]) -> Result<Name, Error> {
    let invalid =
        |error| Error::new("copy", String::from_utf8_lossy(bytes), Fault::Broken(format!("invalid name: {error}")));
    Name::new(bytes).map_err(invalid)
}

fn refusal(operation: &'static str, subject: &[u8], class: impl Into<ErrorClass>, message: String) -> Error {
    Error::new(operation, String::from_utf8_lossy(subject), Fault::refused(class, message))
}
