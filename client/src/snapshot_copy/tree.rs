//! Copies a whole tree. Entries that the target already has are kept if their type, length and modification time match, so that an
//! interrupted first copy resumes.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use types::{InodeId, Name};

use super::attributes::make_writable;
use super::content::ContentCopier;
use super::directory_keys::DirectoryKey;
use super::transfer::Transfer;
use super::walk::{EntryCursor, NamedStatus, next_pair};
use super::{CONCURRENT_FILES, paths, versions};
use crate::boxed;
use crate::files::status::InodeStatus;
use crate::model::attributes::{Attributes, Kind};
use crate::model::error::Error;
use crate::model::object_state::ObjectState;
use crate::model::options::{MkdirOptions, NodeOptions};
use crate::model::wire::DirectoryLimits;

/// The maximum number of entries in a batch of concurrent copies.
const BATCH: usize = 256;
/// The maximum numbers of files and of directories in a tree that is copied concurrently with its siblings. They bound
/// memory and recursion.
const SMALL_TREE: (u64, u64) = (1000, 32);

/// A directory whose entries are being copied.
struct OpenDirectory<'a> {
    /// The source entry; `None` for the directory at which the copy began.
    original: Option<NamedStatus>,
    source: EntryCursor<'a>,
    target: EntryCursor<'a>,
}

/// An entry of the source, and the matching entry of the target, if any.
type EntryPair = (NamedStatus, Option<InodeStatus>);

impl<'a> Transfer<'a> {
    /// Makes a new directory of the target equal to one of a snapshot.
    pub(super) async fn copy_tree(&self, original: InodeStatus, copy: InodeId) -> Result<(), Error> {
        self.copy_entries(original.attributes.inode, copy).await?;
        self.finish_new_directory(&original, copy).await
    }

    /// Makes a directory of the target match the content of a directory in a snapshot.
    #[boxed]
    pub(super) async fn copy_entries(&self, original: InodeId, copy: InodeId) -> Result<(), Error> {
        let mut stack = vec![self.open_directory(None, original, copy).await?];
        while !stack.is_empty() {
            if let Err(error) = self.copy_next_batch(&mut stack).await {
                let names =
                    stack.iter().filter_map(|directory| directory.original.as_ref().map(|(name, _)| name.to_string()));
                let path: Vec<String> = names.chain([error.subject().to_owned()]).collect();
                return Err(error.about(path.join("/")));
            }
        }
        Ok(())
    }

    async fn open_directory(
        &self,
        original: Option<NamedStatus>,
        from: InodeId,
        to: InodeId,
    ) -> Result<OpenDirectory<'a>, Error> {
        let mut source = EntryCursor::new(self.plan.copier.source, from);
        let mut target = EntryCursor::new(self.plan.copier.target, to);
        // Fetch the first pages before adding entries, so that the cursor of an empty target does not return them.
        tokio::try_join!(source.peek(), target.peek())?;
        Ok(OpenDirectory { original, source, target })
    }

    async fn finish_new_directory(&self, original: &InodeStatus, copy: InodeId) -> Result<(), Error> {
        self.plan
            .synchronize(original, self.plan.copier.target.link_status(copy).await?, self.plan.new_settings())
            .await
    }

    /// Copies the next files and small trees of the innermost directory, and then enters a large one or leaves.
    async fn copy_next_batch(&self, stack: &mut Vec<OpenDirectory<'a>>) -> Result<(), Error> {
        let Some(directory) = stack.last_mut() else { return Ok(()) };
        let parent = directory.target.directory;
        let mut files = Vec::new();
        let mut large_tree = None;
        let mut is_done = false;
        while files.len() < BATCH && large_tree.is_none() && !is_done {
            match self.next_entry(directory).await? {
                Some(pair) if is_small(&pair.0.1.attributes) => files.push(pair),
                Some(pair) => large_tree = Some(pair),
                None => is_done = true,
            }
        }
        let copies = stream::iter(files).map(|pair| self.copy_small(parent, pair));
        copies.buffer_unordered(CONCURRENT_FILES).try_collect::<()>().await?;
        if let Some(pair) = large_tree {
            let original = pair.0.clone();
            if let Some(copy) = self.copy_entry(parent, pair).await? {
                let inode = original.1.attributes.inode;
                stack.push(self.open_directory(Some(original), inode, copy).await?);
            }
        } else if is_done {
            if let Some((_, original)) = &directory.original {
                self.finish_new_directory(original, parent).await?;
            }
            stack.pop();
        }
        Ok(())
    }

    /// Returns the next entry of the source. Entries of the target that do not match one are moved away.
    async fn next_entry(&self, directory: &mut OpenDirectory<'_>) -> Result<Option<EntryPair>, Error> {
        while let Some((original, existing)) = next_pair(&mut directory.source, &mut directory.target).await? {
            match (original, existing) {
                (Some(original), Some((_, existing))) if self.can_keep(&original.1, &existing).await? => {
                    return Ok(Some((original, Some(existing))));
                }
                (original, existing) => {
                    if let Some((name, existing)) = existing.filter(|(name, _)| *name != self.staging.name) {
                        if existing.attributes.is_directory() {
                            make_writable(self.plan.copier.target, &existing.attributes).await?;
                        }
                        self.staging.detach((directory.target.directory, name)).await?;
                    }
                    if let Some(original) = original {
                        return Ok(Some((original, None)));
                    }
                }
            }
        }
        Ok(None)
    }

    async fn can_keep(&self, original: &InodeStatus, copy: &InodeStatus) -> Result<bool, Error> {
        Ok(is_current(&original.attributes, &copy.attributes)
            && original.has_customer_key == copy.has_customer_key
            && (copy.attributes.is_directory() || !self.plan.has_wrong_key(original, copy).await?))
    }

    async fn copy_small(&self, parent: InodeId, pair: EntryPair) -> Result<(), Error> {
        let (name, original) = pair.0.clone();
        let Some(copy) = self.copy_entry(parent, pair).await? else { return Ok(()) };
        self.copy_tree(original, copy).await.map_err(|error| {
            let path = format!("{name}/{}", error.subject());
            error.about(path)
        })
    }

    /// Copies one entry. For a directory, returns the inode of the copy, whose entries are still to be copied.
    async fn copy_entry(
        &self,
        parent: InodeId,
        ((name, original), existing): EntryPair,
    ) -> Result<Option<InodeId>, Error> {
        let result = match existing {
            None => self.place(&original, (parent, name.clone())).await,
            Some(copy) if copy.attributes.is_directory() => {
                self.keep_directory(&original, &copy).await.map(|()| Some(copy.attributes.inode))
            }
            Some(copy) => self.keep_file(&original, copy).await.map(|()| None),
        };
        result.map_err(|error| error.about(name))
    }

    async fn keep_directory(&self, original: &InodeStatus, copy: &InodeStatus) -> Result<(), Error> {
        make_writable(self.plan.copier.target, &copy.attributes).await?;
        self.plan.copy_key(original, copy).await
    }

    #[boxed]
    async fn keep_file(&self, original: &InodeStatus, copy: InodeStatus) -> Result<(), Error> {
        let plan = self.plan;
        let target = self.plan.copier.target;
        let inode = copy.attributes.inode;
        let result = plan.synchronize(original, copy, plan.settings()).await;
        if versions::release_if_blocked(target, result, inode.into()).await? {
            plan.synchronize(original, target.link_status(inode).await?, plan.settings()).await?;
        }
        Ok(())
    }

    /// Puts the copy of an inode at an empty place. Returns a directory that was created, and whose entries are still to be copied.
    #[boxed]
    pub(super) async fn place(&self, original: &InodeStatus, place: (InodeId, Name)) -> Result<Option<InodeId>, Error> {
        let ContentCopier { source, target, progress, .. } = self.plan.copier;
        progress.add_entry();
        let has_links = !original.attributes.is_directory() && original.attributes.links > 1;
        let _linking = if has_links { Some(self.linking.lock().await) } else { None };
        if self.reuse(original, place.clone()).await? || self.plan.skips(original).await? {
            return Ok(None);
        }
        if original.attributes.is_directory() {
            let directory = target.mkdir(place, MkdirOptions { mode: 0o700, ..MkdirOptions::default() }).await?;
            // A default ACL of the parent can reduce that mode.
            make_writable(target, &directory).await?;
            self.plan.set_key(directory.inode, DirectoryKey::of(original), DirectoryKey::default()).await?;
            return Ok(Some(directory.inode));
        }
        if !has_links {
            return self.create(original, place, None).await.map(|_| None);
        }
        let (first_place, exists) =
            self.staging.first_copy(paths::live_inode(source, original.attributes.inode)?).await?;
        if !exists {
            // The staging directory may have another encryption key.
            self.create(original, place.clone(), None).await?;
            return target.link(place, first_place).await.map(|_| None);
        }
        // An interrupted run of version 0.3.0 may have created the file without setting its attributes.
        self.keep_file(original, target.link_status(first_place.clone()).await?).await?;
        target.link(first_place, place).await.map(|_| None)
    }

    /// Creates the copy of an inode that is not a directory, with its attributes. `default_key` replaces the key of the
    /// directory.
    pub(super) async fn create(
        &self,
        original: &InodeStatus,
        place: (InodeId, Name),
        default_key: Option<&str>,
    ) -> Result<InodeId, Error> {
        let plan = self.plan;
        let attributes = &original.attributes;
        let target = plan.copier.target;
        let settings = plan.new_settings();
        let _permit = self.creations.acquire().await;
        let new_attributes = match (attributes.kind, &attributes.target) {
            (Kind::File, _) => {
                let class = original.storage_class.as_deref().filter(|_| settings.class);
                let copier = ContentCopier { target: &target.storing_in(class.map(Into::into)), ..plan.copier };
                match plan.create_file(copier, original, place.clone(), default_key).await {
                    // Fall back to the default class. `synchronize` reports the unknown class as a notice.
                    Err(error) if error.is_unknown_class() => {
                        plan.create_file(plan.copier, original, place, default_key).await?
                    }
                    result => result?,
                }
            }
            (_, Some(link)) => target.symlink(link, place).await?,
            (kind, None) => {
                let options =
                    NodeOptions { mode: attributes.mode & 0o777, umask: 0, device: attributes.device.unwrap_or(0) };
                target.mknod(place, kind, options).await?
            }
        };
        let inode = new_attributes.inode;
        let storage_class = target.0.metadata.classes().of_file(inode).map(|class| class.to_string());
        let copy = InodeStatus {
            attributes: new_attributes,
            allows_snapshots: false,
            storage_class,
            encryption_key: None,
            is_key_chosen: false,
            is_key_required: false,
            changes: None,
            has_customer_key: original.has_customer_key,
            object: ObjectState::default(),
            limits: DirectoryLimits::default(),
        };
        plan.synchronize(original, copy, settings).await.map(|()| inode)
    }
}

fn is_small(attributes: &Attributes) -> bool {
    attributes.usage.is_none_or(|usage| usage.files <= SMALL_TREE.0 && usage.directories <= SMALL_TREE.1)
}

/// Returns whether an entry of the target can stay. Files with several names are linked again, from their first copy.
fn is_current(original: &Attributes, copy: &Attributes) -> bool {
    let identity =
        |file: &Attributes| (file.kind, file.length, file.mtime, file.links, file.target.clone(), file.device);
    (original.is_directory() && copy.is_directory()) || (original.links == 1 && identity(original) == identity(copy))
}
