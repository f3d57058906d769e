//! Finds the current versions in a tree, and turns the target's versions into ordinary files where a transfer changes
//! them.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use types::Reason;

use super::CONCURRENT_FILES;
use super::walk::{TreeWalk, WalkedEntry};
use crate::boxed;
use crate::client::Client;
use crate::files::difference::ChangedEntry;
use crate::model::error::Error;
use crate::model::place::Place;

/// Visits the current versions at and below an entry.
pub(super) struct VersionWalk<'a>(Option<TreeWalk<'a>>);

impl<'a> VersionWalk<'a> {
    /// Creates a walk that does not enter buckets, because moving a bucket does not change its keys.
    pub(super) fn new(client: &'a Client, start: WalkedEntry) -> Self {
        let object = start.1.object;
        if object.version.is_some() || object.has_versions { Self::of_bucket(client, start) } else { Self(None) }
    }

    pub(super) fn of_bucket(client: &'a Client, start: WalkedEntry) -> Self {
        Self(Some(TreeWalk::new(client, start, |status| status.object.has_versions)))
    }

    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<WalkedEntry>>, Error> {
        let Some(walk) = &mut self.0 else { return Ok(None) };
        let page = walk.next_page().await?;
        Ok(page.map(|page| page.into_iter().filter(|(_, status)| status.object.version.is_some()).collect()))
    }
}

/// Releases the versions at and below a place if they have prevented a change. Returns whether the change is to be repeated.
#[boxed]
pub(super) async fn release_if_blocked(
    client: &Client,
    change: Result<(), Error>,
    place: Place,
) -> Result<bool, Error> {
    match change {
        Err(error) if error.reason() == Some(Reason::ImmutableVersion) => {}
        other => return other.map(|()| false),
    }
    let mut walk = VersionWalk::new(client, (Vec::new(), client.link_status(place).await?));
    while let Some(page) = walk.next_page().await? {
        let releases = stream::iter(page).map(|(_, file)| client.release_version(file.attributes.inode));
        releases.buffer_unordered(CONCURRENT_FILES).try_collect::<()>().await?;
    }
    Ok(true)
}

/// Returns one side of a change as the root of a walk, or `None` for a modified directory, whose entries have their own
/// changes.
pub(super) fn changed_tree(is_entry: bool, side: Option<ChangedEntry>) -> Option<WalkedEntry> {
    side.filter(|side| is_entry || !side.status.attributes.is_directory()).map(|side| (side.path, side.status))
}
