//! The status of files, and listings of directories.

use client::{Attributes, Code, InodeStatus, Kind, Name, Timestamp};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;

use super::{Call, paths, place};
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::{
    BatchedListing, BatchedListingCursor, BatchedListingRequest, BatchedListingResponse, FileStatus, FileType, Listing,
    ListingRequest, ListingResponse, PathRequest, Permission, RemoteException, StatusResponse, TextMessage,
};

/// The permission bits and the sticky bit. HDFS has no setuid and setgid.
pub(super) const MODE_BITS: u32 = 0o1777;
/// Marks a file with an ACL in its permission, for clients before Hadoop 3.
const ACL_BIT: u32 = 1 << 12;
/// The flags of a status.
pub(crate) const ACL_FLAG: u32 = 1;
pub(crate) const SNAPSHOT_FLAG: u32 = 8;
const CONCURRENT_ENTRIES: usize = 64;
/// A batched listing ends with the page that reaches this number of entries.
const BATCH_ENTRIES: usize = 1000;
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
        name: name.to_vec(),
        length,
        permission: Permission { mode: attributes.mode & MODE_BITS | if has_acl { ACL_BIT } else { 0 } },
        owner: owner.user.clone(),
        group: owner.group.clone(),
        modified: millis(attributes.mtime),
        accessed: millis(attributes.atime),
        target: attributes.target.clone(),
        replication: Some(attributes.replication.into()),
        block_size: Some(attributes.block_size.get()),
        locations: None,
        storage_policy: None,
        id: Some(attributes.inode.get()),
        children: Some(attributes.usage.map_or(0, |usage| i32::try_from(usage.entries).unwrap_or(i32::MAX))),
        flags: Some(if has_acl { ACL_FLAG } else { 0 } | if allows_snapshots { SNAPSHOT_FLAG } else { 0 }),
    }
}

impl Call {
    async fn owner_names(&self, &Attributes { uid, gid, .. }: &Attributes) -> Result<OwnerNames> {
        let user = self.accounts().user_name(uid).await?;
        let group = self.accounts().group_name(gid).await?;
        Ok(OwnerNames { ids: (uid, gid), user, group })
    }

    /// Returns a status without the flag for snapshots.
    pub(super) async fn status_of(&self, name: &[u8], attributes: &Attributes) -> Result<FileStatus> {
        Ok(file_status(name, attributes, false, &self.owner_names(attributes).await?))
    }

    async fn full_status(&self, name: &[u8], found: &InodeStatus) -> Result<FileStatus> {
        let status =
            file_status(name, &found.attributes, found.allows_snapshots, &self.owner_names(&found.attributes).await?);
        Ok(FileStatus { storage_policy: self.policy_id_of(found).await?, ..status })
    }

    async fn optional_status(&self, found: Result<InodeStatus, client::Error>) -> Result<StatusResponse> {
        let Some(found) = existing(found)? else { return Ok(StatusResponse { status: None }) };
        Ok(StatusResponse { status: Some(self.full_status(b"", &found).await?) })
    }

    pub(crate) async fn file_info(&self, request: PathRequest) -> Result<StatusResponse> {
        self.optional_status(self.client().status(place(&request.path)?).await).await
    }

    pub(crate) async fn link_info(&self, request: PathRequest) -> Result<StatusResponse> {
        self.optional_status(self.client().link_status(place(&request.path)?).await).await
    }

    pub(crate) async fn link_target(&self, request: PathRequest) -> Result<TextMessage> {
        let target = self.client().read_link(place(&request.path)?).await?;
        Ok(TextMessage { text: String::from_utf8_lossy(&target).into_owned() })
    }

    pub(crate) async fn located_file_info(&self, request: PathRequest) -> Result<StatusResponse> {
        let Some(found) = existing(self.client().status(place(&request.path)?).await)? else {
            return Ok(StatusResponse { status: None });
        };
        let entry = self.entry_status(&request.path, b"", found, true).await?;
        Ok(StatusResponse { status: Some(entry) })
    }

    /// Returns the status of a file in a listing. A symbolic link shows its target, as in every other operation.
    async fn entry_status(
        &self,
        path: &str,
        name: &[u8],
        mut found: InodeStatus,
        with_locations: bool,
    ) -> Result<FileStatus> {
        if found.attributes.kind == Kind::Symlink {
            match self.client().status(place(path)?).await {
                Ok(target) => found = target,
                Err(error)
                    if matches!(
                        error.code(),
                        Code::NotFound | Code::NotDirectory | Code::Denied | Code::SymbolicLink | Code::NameTooLong
                    ) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let mut status = self.full_status(name, &found).await?;
        if with_locations && status.kind() == FileType::File {
            status.locations = Some(self.locations_in_listing(path, &found.attributes).await?);
        }
        Ok(status)
    }

    pub(crate) async fn listing(&self, request: ListingRequest) -> Result<ListingResponse> {
        let ListingRequest { path, after, with_locations } = &request;
        let (entries, more) = match self.client().status_page(place(path)?, after).await {
            Ok(page) => page,
            Err(error) if error.code() == Code::NotFound => return Ok(ListingResponse { listing: None }),
            Err(error) if error.code() == Code::NotDirectory => {
                // A file is listed as one entry without a name.
                let file = self.client().status(place(path)?).await?;
                let entries = vec![self.entry_status(path, b"", file, *with_locations).await?];
                return Ok(ListingResponse { listing: Some(Listing { entries, remaining: 0 }) });
            }
            Err(error) => return Err(error.into()),
        };
        let entries = if *with_locations || entries.iter().any(|(_, found)| found.attributes.kind == Kind::Symlink) {
            let statuses = stream::iter(entries).map(|(name, found)| async move {
                self.entry_status(&paths::child(path, name.as_bytes()), name.as_bytes(), found, *with_locations).await
            });
            statuses.buffered(CONCURRENT_ENTRIES).try_collect().await?
        } else {
            self.plain_statuses(&entries).await?
        };
        Ok(ListingResponse { listing: Some(Listing { entries, remaining: more.into() }) })
    }

    /// Converts entries that need no further query. Neighbors usually have the same owner.
    async fn plain_statuses(&self, entries: &[(Name, InodeStatus)]) -> Result<Vec<FileStatus>> {
        let mut statuses = Vec::with_capacity(entries.len());
        let mut last = None::<OwnerNames>;
        for (name, found @ InodeStatus { attributes, allows_snapshots, .. }) in entries {
            let owner = match last.take().filter(|last| last.ids == (attributes.uid, attributes.gid)) {
                Some(owner) => owner,
                None => self.owner_names(attributes).await?,
            };
            let status = file_status(name.as_bytes(), attributes, *allows_snapshots, last.insert(owner));
            statuses.push(FileStatus { storage_policy: self.policy_id_of(found).await?, ..status });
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
        while count < BATCH_ENTRIES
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
            count += entries.len();
            listings.push(BatchedListing { entries, index, exception });
        }
        Ok(BatchedListingResponse {
            listings,
            more: (cursor.index as usize) < request.paths.len(),
            cursor: cursor.encode_to_vec(),
        })
    }
}
