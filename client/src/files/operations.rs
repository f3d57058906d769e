//! The operations on names and attributes, and the opening of files.

use std::time::Duration;

use bytes::Bytes;
use proto::v1;
use proto::v1::op::Kind as Op;
use transfer::message::MAX_BLOCK;
use types::Code;

use crate::client::Client;
use crate::files::listing::{self, Listing};
use crate::files::reader::FileReader;
use crate::files::writer::{self, FileWriter};
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::{Attributes, Entry, Kind, Quota};
use crate::model::error::{Error, Fault};
use crate::model::options::{AppendOptions, AttrChange, CreateOptions, MkdirOptions, NodeOptions, XattrMode};
use crate::model::place::Place;
use crate::model::wire;

impl Client {
    /// Returns the attributes of a file or directory, following symbolic links.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if the path, or the target of a symbolic link, does not exist.
    /// - [`Code::Denied`] if the user lacks search permission on a parent.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: &client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use client::{Code, Path};
    ///
    /// let path = Path::parse(b"/reports/today")?;
    /// match client.stat(&path).await {
    ///     Ok(attributes) => println!("{} bytes", attributes.length.get()),
    ///     Err(error) if error.code() == Code::NotFound => println!("no report yet"),
    ///     Err(error) => return Err(error.into()),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn stat(&self, place: impl Into<Place>) -> Result<Attributes, Error> {
        let place = &place.into();
        self.0.metadata.stat(wire::place(place)).await.map_err(|fault| Error::new("stat", place, fault))
    }

    /// Returns the attributes of a file or directory without following a final symbolic link.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::stat`], except that a dangling link is not an error.
    pub async fn lstat(&self, place: impl Into<Place>) -> Result<Attributes, Error> {
        let place = &place.into();
        let op = Op::Stat(v1::Stat { place: Some(wire::place(place)), with_writers: false });
        self.0.metadata.attributes(op, Scope::Read).await.map_err(|fault| Error::new("stat", place, fault))
    }

    /// Starts a paginated listing of a directory, in byte order of names. The first page is fetched immediately.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if the directory does not exist.
    /// - [`Code::NotDirectory`] if the place is not a directory.
    /// - [`Code::Denied`] if the user lacks read or search permission on the directory.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: &client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use client::Path;
    ///
    /// let directory = Path::parse(b"/reports")?;
    /// let mut listing = client.list(&directory).await?;
    /// while let Some(page) = listing.next_page().await? {
    ///     for entry in page {
    ///         println!("{}: {} bytes", entry.name, entry.attributes.length.get());
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn list(&self, place: impl Into<Place>) -> Result<Listing, Error> {
        let place = &place.into();
        Listing::start(self.clone(), place.clone()).await
    }

    /// Returns one page of the entries that follow the name `after` in byte order, and whether more follow.
    ///
    /// This is for callers that keep their own cursor. An empty `after` starts at the first entry.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::list`].
    pub async fn list_page(&self, place: impl Into<Place>, after: &[u8]) -> Result<(Vec<Entry>, bool), Error> {
        let place = &place.into();
        listing::page(self, place, after.to_vec(), false).await.map_err(|fault| Error::new("list", place, fault))
    }

    /// Returns one page of entries like [`Self::list_page`], but requires only read permission on the directory.
    ///
    /// This is for callers that check search permission themselves, such as the kernel for a mount. The caller must
    /// show only the names to a user who lacks search permission.
    pub async fn list_readable(&self, place: impl Into<Place>, after: &[u8]) -> Result<(Vec<Entry>, bool), Error> {
        let place = &place.into();
        listing::page(self, place, after.to_vec(), true).await.map_err(|fault| Error::new("list", place, fault))
    }

    /// Creates a directory and returns its attributes.
    ///
    /// # Errors
    ///
    /// - [`Code::Exists`] if the name exists, unless it is a directory and [`MkdirOptions::parents`] is set.
    /// - [`Code::NotFound`] if the parent does not exist and `parents` is not set.
    /// - [`Code::Denied`] if the user lacks write permission on the parent.
    /// - [`Code::QuotaExceeded`] if the directory would exceed a quota.
    pub async fn mkdir(&self, place: impl Into<Place>, options: MkdirOptions) -> Result<Attributes, Error> {
        let place = &place.into();
        let ownership = wire::ownership(&self.0.config.user, options.mode, options.uid, options.gid);
        let ownership = v1::Ownership { umask: options.umask, ..ownership };
        let wire_place = Some(wire::place(place));
        let op = Op::Mkdir(v1::Mkdir { place: wire_place, ownership: Some(ownership), parents: options.parents });
        self.send_update(op, place).await.map_err(|fault| Error::new("make directory", place, fault))
    }

    /// Creates a hard link `to` for `from`. The source must not be a directory, and `to` must not exist.
    pub async fn link(&self, from: impl Into<Place>, to: impl Into<Place>) -> Result<Attributes, Error> {
        let from = &from.into();
        let to = &to.into();
        let op = Op::Link(v1::Link { from: Some(wire::place(from)), to: Some(wire::place(to)) });
        let linked = self.send_update(op, to).await;
        linked.map_err(|fault| Error::new("link", format_args!("{from} as {to}"), fault))
    }

    /// Creates a symbolic link at a place that does not exist yet.
    ///
    /// The target has at most 4095 bytes and is not checked for existence.
    pub async fn symlink(&self, target: &[u8], place: impl Into<Place>) -> Result<Attributes, Error> {
        let place = &place.into();
        let wire_place = Some(wire::place(place));
        let ownership = Some(wire::ownership(&self.0.config.user, 0o777, None, None));
        let op = Op::MakeSymlink(v1::MakeSymlink { place: wire_place, target: target.to_vec(), ownership });
        self.send_update(op, place).await.map_err(|fault| Error::new("make the symbolic link", place, fault))
    }

    /// Returns the target of a symbolic link.
    ///
    /// # Errors
    ///
    /// - [`Code::InvalidArgument`] if the place is not a symbolic link.
    pub async fn read_link(&self, place: impl Into<Place>) -> Result<Vec<u8>, Error> {
        let place = &place.into();
        let no_link = || {
            let message = "it is not a symbolic link; use stat to see what it is".to_owned();
            Error::new("read the link", place, Fault::refused(Code::InvalidArgument, message))
        };
        self.lstat(place).await?.target.ok_or_else(no_link)
    }

    /// Creates a named pipe, a socket or a device file. Device files require the superuser.
    pub async fn mknod(&self, place: impl Into<Place>, kind: Kind, options: NodeOptions) -> Result<Attributes, Error> {
        let place = &place.into();
        let NodeOptions { mode, umask, device } = options;
        let ownership = v1::Ownership { umask, ..wire::ownership(&self.0.config.user, mode, None, None) };
        let wire_place = Some(wire::place(place));
        let kind = wire::kind(kind).into();
        let op = Op::Mknod(v1::Mknod { place: wire_place, kind, ownership: Some(ownership), device });
        self.send_update(op, place).await.map_err(|fault| Error::new("make the special file", place, fault))
    }

    /// Atomically renames a file or directory.
    ///
    /// With `overwrite`, an existing destination is replaced as by rename(2).
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if the source or the parent of the destination does not exist.
    /// - [`Code::Exists`] if the destination exists and `overwrite` is not set.
    /// - [`Code::IsDirectory`] or [`Code::NotDirectory`] if only one of the two is a directory.
    /// - [`Code::NotEmpty`] if the destination is a directory that is not empty.
    /// - [`Code::Cycle`] if a directory would move into its own subtree.
    /// - [`Code::LeaseHeld`] if another client has the destination open for writing.
    /// - [`Code::Denied`] or [`Code::NotPermitted`] if permissions or the sticky bit forbid the change.
    /// - [`Code::QuotaExceeded`] if the move would exceed a quota at the destination.
    pub async fn rename(&self, from: impl Into<Place>, to: impl Into<Place>, overwrite: bool) -> Result<(), Error> {
        let from = &from.into();
        let to = &to.into();
        let op = Op::Rename(v1::Rename { from: Some(wire::place(from)), to: Some(wire::place(to)), overwrite });
        let reply = self.0.metadata.call(op, Scope::Update).await;
        reply.map(|_| ()).map_err(|fault| Error::new("rename", format_args!("{from} to {to}"), fault))
    }

    /// Atomically swaps two files or directories.
    pub async fn exchange(&self, first: impl Into<Place>, second: impl Into<Place>) -> Result<(), Error> {
        let first = &first.into();
        let second = &second.into();
        let op = Op::Exchange(v1::Exchange { first: Some(wire::place(first)), second: Some(wire::place(second)) });
        let reply = self.0.metadata.call(op, Scope::Update).await;
        reply.map(|_| ()).map_err(|fault| Error::new("exchange", format_args!("{first} and {second}"), fault))
    }

    /// Deletes a file or directory without moving it to the user's trash.
    ///
    /// A directory must be empty unless `recursive` is set. See [`Self::trash`] for a removal that the user can undo.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if the place does not exist.
    /// - [`Code::NotEmpty`] if the directory has entries and `recursive` is not set.
    /// - [`Code::Denied`] or [`Code::NotPermitted`] if permissions or the sticky bit forbid the removal.
    /// - [`Code::InvalidArgument`] if the place is the root directory.
    pub async fn delete(&self, place: impl Into<Place>, recursive: bool) -> Result<(), Error> {
        self.delete_if(&place.into(), recursive, None).await
    }

    /// Removes any entry except a directory, like unlink(2).
    ///
    /// # Errors
    ///
    /// Returns [`Code::IsDirectory`] for a directory, and otherwise the same errors as [`Self::delete`]. A cluster
    /// below level 3 does not check the file type.
    pub async fn remove_file(&self, place: impl Into<Place>) -> Result<(), Error> {
        self.delete_if(&place.into(), false, Some(false)).await
    }

    /// Removes an empty directory, like rmdir(2).
    ///
    /// # Errors
    ///
    /// Returns [`Code::NotDirectory`] for any other file type, and otherwise the same errors as [`Self::delete`]. A
    /// cluster below level 3 does not check the file type.
    pub async fn remove_directory(&self, place: impl Into<Place>) -> Result<(), Error> {
        self.delete_if(&place.into(), false, Some(true)).await
    }

    /// Changes the attributes of a file or directory and returns the new attributes.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if the place does not exist.
    /// - [`Code::NotPermitted`] if the change requires the owner or the superuser.
    /// - [`Code::InvalidArgument`] if the mode or the replication is out of range.
    /// - [`Code::IsDirectory`] if a replication is given for a directory.
    pub async fn set_attr(&self, place: impl Into<Place>, change: AttrChange) -> Result<Attributes, Error> {
        let place = &place.into();
        let op = Op::SetAttr(wire::set_attr(place, &change));
        self.send_update(op, place).await.map_err(|fault| Error::new("change attributes of", place, fault))
    }

    /// Replaces the quota of a directory. Requires the superuser.
    pub async fn set_quota(&self, place: impl Into<Place>, quota: Quota) -> Result<Attributes, Error> {
        let place = &place.into();
        let Quota { raw_bytes, inodes } = quota;
        let quota = Some(v1::Quota { raw_bytes, inodes });
        let op = Op::SetQuota(v1::SetQuota { place: Some(wire::place(place)), quota });
        self.send_update(op, place).await.map_err(|fault| Error::new("set the quota of", place, fault))
    }

    /// Sets the time to live of a directory, at least one second, or clears it with `None`.
    ///
    /// A file is removed once its last modification is older than the time to live of its nearest ancestor that has
    /// one.
    pub async fn set_ttl(&self, place: impl Into<Place>, ttl: Option<Duration>) -> Result<Attributes, Error> {
        let place = &place.into();
        let ttl = ttl.map(|ttl| u64::try_from(ttl.as_nanos()).unwrap_or(u64::MAX));
        let op = Op::SetTtl(v1::SetTtl { place: Some(wire::place(place)), ttl });
        self.send_update(op, place).await.map_err(|fault| Error::new("set the time to live of", place, fault))
    }

    /// Sets an extended attribute.
    ///
    /// The name must start with `user.`, `trusted.` or `security.`. The value has at most 64 KiB.
    ///
    /// # Errors
    ///
    /// - [`Code::Exists`] or [`Code::NoAttribute`] if the precondition in `mode` does not hold.
    /// - [`Code::NotSupported`] if the name has an unknown prefix.
    /// - [`Code::TooLarge`] if the value is too long or the inode has too many attributes.
    pub async fn set_xattr(
        &self,
        place: impl Into<Place>,
        name: &[u8],
        value: &[u8],
        mode: XattrMode,
    ) -> Result<(), Error> {
        let place = &place.into();
        let mode = match mode {
            XattrMode::Any => v1::XattrMode::Any,
            XattrMode::Create => v1::XattrMode::Create,
            XattrMode::Replace => v1::XattrMode::Replace,
        };
        let name = name.to_vec();
        let value = value.to_vec();
        let op = Op::SetXattr(v1::SetXattr { place: Some(wire::place(place)), name, value, mode: mode.into() });
        let reply = self.0.metadata.call(op, Scope::Update).await;
        reply.map(|_| ()).map_err(|fault| Error::new("set an attribute of", place, fault))
    }

    /// Removes an extended attribute.
    ///
    /// # Errors
    ///
    /// - [`Code::NoAttribute`] if the attribute does not exist.
    pub async fn remove_xattr(&self, place: impl Into<Place>, name: &[u8]) -> Result<(), Error> {
        let place = &place.into();
        let op = Op::RemoveXattr(v1::RemoveXattr { place: Some(wire::place(place)), name: name.to_vec() });
        let reply = self.0.metadata.call(op, Scope::Update).await;
        reply.map(|_| ()).map_err(|fault| Error::new("remove an attribute of", place, fault))
    }

    /// Returns the value of an extended attribute.
    ///
    /// # Errors
    ///
    /// - [`Code::NoAttribute`] if the attribute does not exist.
    pub async fn xattr(&self, place: impl Into<Place>, name: &[u8]) -> Result<Vec<u8>, Error> {
        let place = &place.into();
        let op = Op::GetXattr(v1::GetXattr { place: Some(wire::place(place)), name: name.to_vec() });
        let value = match self.0.metadata.call(op, Scope::Read).await {
            Ok((v1::reply::Result::Xattr(v1::Xattr { value }), _)) => Ok(value),
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) => Err(fault),
        };
        value.map_err(|fault| Error::new("read an attribute of", place, fault))
    }

    /// Checks that the client's user has all the permissions in `mask`, like access(2).
    ///
    /// The bits are 4 for read, 2 for write, and 1 for execute or search. A mask of 0 checks only for existence.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if the place does not exist.
    /// - [`Code::Denied`] if a permission is missing.
    pub async fn access(&self, place: impl Into<Place>, mask: u32) -> Result<(), Error> {
        let place = &place.into();
        let op = Op::Access(v1::Access { place: Some(wire::place(place)), mask });
        let reply = match self.0.metadata.call(op, Scope::Read).await {
            Ok((v1::reply::Result::Done(_), _)) => Ok(()),
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) => Err(fault),
        };
        reply.map_err(|fault| Error::new("check access to", place, fault))
    }

    /// Returns the names of the extended attributes in byte order. Only the superuser sees `trusted.` names.
    pub async fn xattr_names(&self, place: impl Into<Place>) -> Result<Vec<Vec<u8>>, Error> {
        let place = &place.into();
        let op = Op::ListXattrs(v1::ListXattrs { place: Some(wire::place(place)) });
        let names = match self.0.metadata.call(op, Scope::Read).await {
            Ok((v1::reply::Result::XattrNames(v1::XattrNames { names }), _)) => Ok(names),
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) => Err(fault),
        };
        names.map_err(|fault| Error::new("list the attributes of", place, fault))
    }

    /// Creates a file and opens it for writing.
    ///
    /// The empty file is visible immediately unless [`CreateOptions::atomic`] is set. For an atomic file, the errors
    /// below may instead come from a later write or from [`FileWriter::close`].
    ///
    /// # Errors
    ///
    /// - [`Code::Exists`] if the name exists and [`CreateOptions::overwrite`] is not set.
    /// - [`Code::IsDirectory`] if the entry to overwrite is a directory.
    /// - [`Code::LeaseHeld`] if another client has the file to overwrite open for writing.
    /// - [`Code::NotFound`] if the parent does not exist and [`CreateOptions::parents`] is not set.
    /// - [`Code::Denied`] if the user lacks write permission on the parent.
    /// - [`Code::InvalidArgument`] if the mode, the replication or the block size is out of range.
    /// - [`Code::QuotaExceeded`] or [`Code::NoDatanodes`] if there is no space for the file.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: &client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use client::{CreateOptions, Path};
    ///
    /// let path = Path::parse(b"/reports/today")?;
    /// let options = CreateOptions { parents: true, atomic: true, ..CreateOptions::default() };
    /// let mut writer = client.create(&path, options).await?;
    /// writer.write_all(b"all is well\n").await?;
    /// // An atomic file becomes visible only now.
    /// writer.close().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn create(&self, place: impl Into<Place>, options: CreateOptions) -> Result<FileWriter, Error> {
        let place = &place.into();
        FileWriter::create(self.clone(), place.clone(), options).await
    }

    /// Opens a closed file for writing at its end.
    ///
    /// If the file has a lost writer whose lease has passed its soft limit, this call takes over the lease and waits
    /// for recovery. Readers see the same content as before in the meantime.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if the file does not exist, or [`Code::IsDirectory`] if it is a directory.
    /// - [`Code::Denied`] if the user lacks permission to write or read the file.
    /// - [`Code::LeaseHeld`] if a writer holds the lease and its soft limit has not passed.
    /// - [`Code::TimedOut`] if recovery does not finish within the operation timeout.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: &client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use client::{AppendOptions, Path};
    ///
    /// let path = Path::parse(b"/logs/app.log")?;
    /// let mut writer = client.append(&path, AppendOptions::default()).await?;
    /// writer.write_all(b"started\n").await?;
    /// // The line is now on disk and visible to new readers.
    /// writer.sync().await?;
    /// writer.close().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn append(&self, place: impl Into<Place>, options: AppendOptions) -> Result<FileWriter, Error> {
        FileWriter::append(self.clone(), place.into(), options).await
    }

    /// Recovers the lease of a file from a lost writer and waits until the file is closed.
    ///
    /// With `force`, the lease is taken even if its soft limit has not passed, which requires ownership of the file.
    ///
    /// # Errors
    ///
    /// - [`Code::LeaseHeld`] if the soft limit has not passed and `force` is not set.
    /// - [`Code::TimedOut`] if recovery does not finish within the operation timeout.
    pub async fn recover_lease(&self, place: impl Into<Place>, force: bool) -> Result<(), Error> {
        let place = &place.into();
        writer::recover(self, place, force).await.map_err(|fault| Error::new("recover", place, fault))
    }

    /// Atomically creates a file with the given content.
    ///
    /// Content that fits inline takes a single metadata operation.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::create`] and [`FileWriter::close`].
    pub async fn put(
        &self,
        place: impl Into<Place>,
        content: Bytes,
        options: CreateOptions,
    ) -> Result<Attributes, Error> {
        let place = &place.into();
        let size_hint = Some(content.len() as u64);
        if content.len() as u64 <= self.defaults().inline_max.get() {
            let stored = writer::put_inline(self, place, content, &options).await;
            return stored.map_err(|fault| Error::new("put", place, fault));
        }
        let max_length = options.block_size.unwrap_or(self.defaults().block_size).min(MAX_BLOCK);
        if content.len() as u64 <= max_length.get() {
            let stored = writer::put_block(self, place, content, &options).await;
            return stored.map_err(|fault| Error::new("put", place, fault));
        }
        let mut writer = self.create(place, CreateOptions { atomic: true, size_hint, ..options }).await?;
        writer.write(content).await?;
        writer.close().await
    }

    /// Opens a file for reading.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if the file does not exist.
    /// - [`Code::IsDirectory`] if the place is a directory, or [`Code::NotSupported`] if it is a special file.
    /// - [`Code::Denied`] if the user lacks read permission.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: &client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use client::Path;
    ///
    /// let path = Path::parse(b"/reports/today")?;
    /// let mut reader = client.open(&path).await?;
    /// let mut content = Vec::new();
    /// while let Some(chunk) = reader.next_chunk().await? {
    ///     content.extend_from_slice(&chunk);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn open(&self, place: impl Into<Place>) -> Result<FileReader, Error> {
        let place = &place.into();
        FileReader::open(self.clone(), place.clone()).await
    }

    /// Opens a file like [`Self::open`], for a reader that must not mix two contents, such as a download or a checksum.
    ///
    /// The reader returns the bytes that the file has now. If they are overwritten or truncated before it has located them, it fails with
    /// [`Code::SourceChanged`]. Appends do not disturb it. Below cluster level 4, it misses an overwrite if the file also grows.
    pub async fn open_pinned(&self, place: impl Into<Place>) -> Result<FileReader, Error> {
        FileReader::open_pinned(self.clone(), place.into(), 0).await
    }

    /// Sends an update and returns the new attributes of the inode at `place`.
    pub(crate) async fn send_update(&self, op: Op, place: &Place) -> Result<Attributes, Fault> {
        match self.0.metadata.call(op, Scope::Update).await?.0 {
            v1::reply::Result::Attributes(attributes) => wire::attributes(attributes),
            v1::reply::Result::Done(_) => {
                let stat = Op::Stat(v1::Stat { place: Some(wire::place(place)), with_writers: false });
                self.0.metadata.attributes(stat, Scope::Read).await
            }
            other => Err(Metadata::unexpected(&other)),
        }
    }

    async fn delete_if(&self, place: &Place, recursive: bool, is_directory: Option<bool>) -> Result<(), Error> {
        let op = Op::Delete(v1::Delete { place: Some(wire::place(place)), recursive, is_directory });
        let reply = self.0.metadata.call(op, Scope::Update).await;
        reply.map(|_| ()).map_err(|fault| Error::new("delete", place, fault))
    }
}
