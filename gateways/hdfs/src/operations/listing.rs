//! The status of files, and listings of directories.

use client::{Attributes, Code, InodeStatus, Kind, Name, Timestamp};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;

use super::Call;
use super::locations::blocks_in_listing;
use super::paths::{self, HadoopPath};
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::{
    BatchedListing, BatchedListingCursor, BatchedListingRequest, BatchedListingResponse, FileStatus, FileType, Listing,
    ListingRequest, ListingResponse, PathRequest, Permission, RemoteException, StatusResponse, TextMessage,
};

/// The permission bits and the sticky bit. HDFS has no setuid and setgid.
pub(super) const MODE_BITS: u32 = 0o1777;
/// Marks a file with an ACL in its permission, for clients before Hadoop 3.
const ACL_BIT: u32 = 1 << 12;
const ENCRYPTED_BIT: u32 = 1 << 13;
/// The flags of a status.
pub(crate) const ACL_FLAG: u32 = 1;
pub(crate) const ENCRYPTED_FLAG: u32 = 2;
pub(crate) const SNAPSHOT_FLAG: u32 = 8;
const CONCURRENT_ENTRIES: usize = 64;
/// A page with locations ends with the file that reaches this number of blocks.
const PAGE_BLOCKS: u64 = 2000;
/// A batched listing ends with the page that reaches this number of entries and blocks.
const BATCH_ITEMS: usize = 1000;
const MAX_BATCH_PATHS: usize = 100;

pub(super) fn millis(time: Timestamp) -> u64 {
    time.signed_nanos().div_euclid(1_000_000) as u64
}

/// Converts the error for a missing path to `None`.
pub(super) fn existing<T>(result: Result<T, client::Error>) -> Result<Option<T>> {
    match result {
        Err(error) if matches!(error.code(), Code::NotFound | Code::NotDirectory) => Ok(None),
        result => Ok(Some(result?)),
    }
}

/// The names of the owner and the group of a file.
struct OwnerNames {
    ids: (u32, u32),
    user: String,
    group: String,
}

fn file_status(name: &[u8], attributes: &Attributes, allows_snapshots: bool, owner: &OwnerNames) -> FileStatus {
    let (kind, length) = match attributes.kind {
        Kind::Directory => (FileType::Directory, 0),
        Kind::Symlink => (FileType::Symlink, 0),
        _ => (FileType::File, attributes.length.get()),
    };
    let has_acl = attributes.access_acl || attributes.default_acl;
    let allows_snapshots = allows_snapshots && !client::is_in_snapshot(attributes.inode);
    FileStatus {
        kind: kind.into(),
        name: paths::escape(name).into_bytes(),
        length,
        permission: Permission { mode: attributes.mode & MODE_BITS | if has_acl { ACL_BIT } else { 0 } },
        owner: owner.user.clone(),
        group: owner.group.clone(),
        modified: millis(attributes.mtime),
        accessed: millis(attributes.atime),
        target: attributes.target.as_deref().map(|target| paths::escape_target(target).into_bytes()),
        replication: Some(attributes.replication.into()),
        block_size: Some(attributes.block_size.get()),
        locations: None,
        storage_policy: None,
        id: Some(attributes.inode.get()),
        children: Some(attributes.usage.map_or(0, |usage| i32::try_from(usage.entries).unwrap_or(i32::MAX))),
        flags: Some(if has_acl { ACL_FLAG } else { 0 } | if allows_snapshots { SNAPSHOT_FLAG } else { 0 }),
    }
}

/// Returns how many entries with these numbers of blocks form a page. The first always does.
fn entries_within_budget(blocks: impl Iterator<Item = u64>) -> usize {
    let earlier_blocks = blocks.scan(0, |sum, blocks| Some(std::mem::replace(sum, *sum + blocks)));
    earlier_blocks.take_while(|earlier| *earlier < PAGE_BLOCKS).count()
}

impl Call {
    async fn owner_names(&self, &Attributes { uid, gid, .. }: &Attributes) -> Result<OwnerNames> {
        let user = self.user_name(uid).await?;
        let group = self.accounts().group_name(gid).await?;
        Ok(OwnerNames { ids: (uid, gid), user, group })
    }

    /// Returns a status without the flag for snapshots.
    pub(super) async fn status_of(&self, name: &[u8], attributes: &Attributes) -> Result<FileStatus> {
        Ok(file_status(name, attributes, false, &self.owner_names(attributes).await?))
    }

    async fn full_status(&self, name: &[u8], found: &InodeStatus) -> Result<FileStatus> {
        self.status_with_owner(name, found, &self.owner_names(&found.attributes).await?).await
    }

    async fn status_with_owner(&self, name: &[u8], found: &InodeStatus, owner: &OwnerNames) -> Result<FileStatus> {
        let mut status = file_status(name, &found.attributes, found.allows_snapshots, owner);
        if found.encryption_key.is_some() {
            status.flags = Some(status.flags() | ENCRYPTED_FLAG);
            status.permission.mode |= ENCRYPTED_BIT;
        }
        Ok(FileStatus { storage_policy: self.policy_id_of(found).await?, ..status })
    }

    async fn optional_status(&self, found: Result<InodeStatus, client::Error>) -> Result<StatusResponse> {
        let Some(found) = existing(found)? else { return Ok(StatusResponse { status: None }) };
        Ok(StatusResponse { status: Some(self.full_status(b"", &found).await?) })
    }

    pub(crate) async fn file_info(&self, request: PathRequest) -> Result<StatusResponse> {
        self.optional_status(self.client().status(self.place(&request.path).await?).await).await
    }

    pub(crate) async fn link_info(&self, request: PathRequest) -> Result<StatusResponse> {
        self.optional_status(self.client().link_status(self.place(&request.path).await?).await).await
    }

    pub(crate) async fn link_target(&self, request: PathRequest) -> Result<TextMessage> {
        let target = self.client().read_link(self.place(&request.path).await?).await?;
        Ok(TextMessage { text: paths::escape_target(&target) })
    }

    pub(crate) async fn located_file_info(&self, request: PathRequest) -> Result<StatusResponse> {
        let path = self.locate(&request.path).await?;
        let Some(found) = existing(self.client().status(&path).await)? else {
            return Ok(StatusResponse { status: None });
        };
        self.check_raw_content(&request.path).await?;
        let entry = self.entry_status(&path.escaped(), b"", found, true).await?;
        Ok(StatusResponse { status: Some(entry) })
    }

    /// Replaces a symbolic link with its target, as every other operation does, if that can be reached.
    async fn follow_link(&self, directory: &HadoopPath, name: &Name, found: InodeStatus) -> Result<InodeStatus> {
        if found.attributes.kind != Kind::Symlink {
            return Ok(found);
        }
        match self.client().status(&directory.join(name.clone())?).await {
            Err(error)
                if matches!(
                    error.code(),
                    Code::NotFound | Code::NotDirectory | Code::Denied | Code::SymbolicLink | Code::NameTooLong
                ) =>
            {
                Ok(found)
            }
            target => Ok(target?),
        }
    }

    async fn entry_status(
        &self,
        path: &str,
        name: &[u8],
        found: InodeStatus,
        with_locations: bool,
    ) -> Result<FileStatus> {
        let mut status = self.full_status(name, &found).await?;
        if with_locations && status.kind() == FileType::File {
            status.locations = Some(self.locations_in_listing(path, &found.attributes).await?);
        }
        Ok(status)
    }

    pub(crate) async fn listing(&self, request: ListingRequest) -> Result<ListingResponse> {
        let ListingRequest { path, after, with_locations } = &request;
        let directory = &self.locate(path).await?;
        let path = &directory.escaped();
        let (mut entries, more) = match self.client().status_page(directory, &self.listing_cursor(after)).await {
            Ok(page) => page,
            Err(error) if error.code() == Code::NotFound => return Ok(ListingResponse { listing: None }),
            Err(error) if error.code() == Code::NotDirectory => {
                // A file is listed as one entry without a name.
                let file = self.client().status(directory).await?;
                let entries = vec![self.entry_status(path, b"", file, *with_locations).await?];
                return Ok(ListingResponse { listing: Some(Listing { entries, remaining: 0 }) });
            }
            Err(error) => return Err(error.into()),
        };
        if entries.iter().any(|(_, found)| found.attributes.kind == Kind::Symlink) {
            let followed = stream::iter(entries).map(|(name, found)| async move {
                self.follow_link(directory, &name, found).await.map(|found| (name, found))
            });
            entries = followed.buffered(CONCURRENT_ENTRIES).try_collect().await?;
        }
        let mut statuses = if *with_locations {
            let fitting = entries_within_budget(entries.iter().map(|(_, found)| blocks_in_listing(&found.attributes)));
            let statuses = stream::iter(entries[..fitting].to_vec()).map(|(name, found)| async move {
                self.entry_status(&paths::child(path, name.as_bytes()), name.as_bytes(), found, true).await
            });
            statuses.buffered(CONCURRENT_ENTRIES).try_collect().await?
        } else {
            self.plain_statuses(&entries).await?
        };
        let remaining = (more || statuses.len() < entries.len()).into();
        let escaped = entries.iter().zip(&mut statuses).filter(|((name, _), status)| status.name != name.as_bytes());
        let respellings: Vec<_> = escaped.map(|((name, _), status)| self.respell(directory, name, status)).collect();
        stream::iter(respellings).buffered(CONCURRENT_ENTRIES).try_collect::<()>().await?;
        Ok(ListingResponse { listing: Some(Listing { entries: statuses, remaining }) })
    }

    async fn respell(&self, directory: &HadoopPath, stored: &Name, status: &mut FileStatus) -> Result<()> {
        status.name = self.listed_name(directory, stored).await?;
        Ok(())
    }

    /// Converts entries that need no further query. Neighbors usually have the same owner.
    async fn plain_statuses(&self, entries: &[(Name, InodeStatus)]) -> Result<Vec<FileStatus>> {
        let mut statuses = Vec::with_capacity(entries.len());
        let mut last = None::<OwnerNames>;
        for (name, found @ InodeStatus { attributes, .. }) in entries {
            let owner = match last.take().filter(|last| last.ids == (attributes.uid, attributes.gid)) {
                Some(owner) => owner,
                None => self.owner_names(attributes).await?,
            };
            statuses.push(self.status_with_owner(name.as_bytes(), found, last.insert(owner)).await?);
        }
        Ok(statuses)
    }

    pub(crate) async fn batched_listing(&self, request: BatchedListingRequest) -> Result<BatchedListingResponse> {
        if request.paths.len() > MAX_BATCH_PATHS {
            return Err(
                ExceptionClass::IllegalArgument.with(format!("Too many source paths; the limit is {MAX_BATCH_PATHS}"))
            );
        }
        let mut cursor = BatchedListingCursor::decode(&request.cursor[..])?;
        let mut listings = Vec::new();
        let mut count = 0;
        while count < BATCH_ITEMS
            && let Some(path) = request.paths.get(cursor.index as usize)
        {
            let index = cursor.index;
            let after = std::mem::take(&mut cursor.after);
            let page = self
                .listing(ListingRequest { path: path.clone(), after, with_locations: request.with_locations })
                .await;
            let missing = || ExceptionClass::FileNotFound.with(format!("Path {path} does not exist"));
            let (Listing { entries, remaining }, exception) =
                match page.and_then(|page| page.listing.ok_or_else(missing)) {
                    Ok(listing) => (listing, None),
                    Err(error) if error.class == ExceptionClass::Retriable => return Err(error),
                    Err(error) => {
                        let exception =
                            RemoteException { class: error.class.java_name().to_owned(), message: Some(error.message) };
                        (Listing::default(), Some(exception))
                    }
                };
            match entries.last().filter(|_| remaining > 0) {
                Some(last) => cursor.after.clone_from(&last.name),
                None => cursor.index += 1,
            }
            let located = entries.iter().filter_map(|entry| entry.locations.as_ref());
            count += entries.len() + located.map(|located| located.blocks.len()).sum::<usize>();
            listings.push(BatchedListing { entries, index, exception });
        }
        Ok(BatchedListingResponse {
            listings,
            more: (cursor.index as usize) < request.paths.len(),
            cursor: cursor.encode_to_vec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_ends_with_the_file_that_exhausts_the_budget() {
        for (blocks, expected) in
            [(&[][..], 0), (&[0, 0, 1], 3), (&[PAGE_BLOCKS - 1, 1, 0], 2), (&[5 * PAGE_BLOCKS, 1], 1)]
        {
            assert_eq!(entries_within_budget(blocks.iter().copied()), expected, "{blocks:?}");
        }
    }
}
