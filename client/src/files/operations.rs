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
    /// What is at a place. A symbolic link is followed to where it leads in the end.
    pub async fn stat(&self, at: impl Into<Place>) -> Result<Attributes, Error> {
        let at = &at.into();
        self.0.metadata.stat(wire::place(at)).await.map_err(|fault| Error::new("stat", at, fault))
    }

    /// What is at a place: a symbolic link itself, if that is there.
    pub async fn lstat(&self, at: impl Into<Place>) -> Result<Attributes, Error> {
        let at = &at.into();
        let op = Op::Stat(v1::Stat { place: Some(wire::place(at)) });
        self.0.metadata.attributes(op, Scope::Read).await.map_err(|fault| Error::new("stat", at, fault))
    }

    /// Lists a directory in byte order, page by page; the first page is fetched at once.
    pub async fn list(&self, at: impl Into<Place>) -> Result<Listing, Error> {
        let at = &at.into();
        Listing::start(self.clone(), at.clone()).await
    }

    /// One page of a directory: the entries behind the name `after` in byte order, and whether more follow these. For those
    /// who keep their own place in it.
    pub async fn list_page(&self, at: impl Into<Place>, after: &[u8]) -> Result<(Vec<Entry>, bool), Error> {
        let at = &at.into();
        listing::page(self, at, after.to_vec(), false).await.map_err(|fault| Error::new("list", at, fault))
    }

    /// As [`Self::list_page`], of a directory that this client's user may read, but maybe not search: of what is in it, the user is
    /// to see the names alone. For those who check the right to search themselves, such as the kernel of a mount.
    pub async fn list_readable(&self, at: impl Into<Place>, after: &[u8]) -> Result<(Vec<Entry>, bool), Error> {
        let at = &at.into();
        listing::page(self, at, after.to_vec(), true).await.map_err(|fault| Error::new("list", at, fault))
    }

    pub async fn mkdir(&self, at: impl Into<Place>, options: MkdirOptions) -> Result<Attributes, Error> {
        let at = &at.into();
        let ownership = wire::ownership(&self.0.config.user, options.mode, options.uid, options.gid);
        let ownership = v1::Ownership { umask: options.umask, ..ownership };
        let place = Some(wire::place(at));
        let op = Op::Mkdir(v1::Mkdir { place, ownership: Some(ownership), parents: options.parents });
        self.changed(op, at).await.map_err(|fault| Error::new("make directory", at, fault))
    }

    /// Gives what is no directory another name, in an empty place.
    pub async fn link(&self, from: impl Into<Place>, to: impl Into<Place>) -> Result<Attributes, Error> {
        let (from, to) = (&from.into(), &to.into());
        let op = Op::Link(v1::Link { from: Some(wire::place(from)), to: Some(wire::place(to)) });
        let linked = self.changed(op, to).await;
        linked.map_err(|fault| Error::new("link", format_args!("{from} as {to}"), fault))
    }

    /// Makes a symbolic link, in an empty place. Nobody looks whether anything is at `target`, which has up to 4095 bytes.
    pub async fn symlink(&self, target: &[u8], at: impl Into<Place>) -> Result<Attributes, Error> {
        let at = &at.into();
        let (place, ownership) = (Some(wire::place(at)), Some(wire::ownership(&self.0.config.user, 0o777, None, None)));
        let op = Op::MakeSymlink(v1::MakeSymlink { place, target: target.to_vec(), ownership });
        self.changed(op, at).await.map_err(|fault| Error::new("make the symbolic link", at, fault))
    }

    /// Where a symbolic link leads.
    pub async fn read_link(&self, at: impl Into<Place>) -> Result<Vec<u8>, Error> {
        let at = &at.into();
        let no_link = || {
            let message = "it is not a symbolic link; use stat to see what it is".to_owned();
            Error::new("read the link", at, Fault::Refused { code: Code::InvalidArgument, message })
        };
        self.lstat(at).await?.target.ok_or_else(no_link)
    }

    /// Makes a fifo or a socket, or as the superuser a device.
    pub async fn mknod(&self, at: impl Into<Place>, kind: Kind, options: NodeOptions) -> Result<Attributes, Error> {
        let at = &at.into();
        let NodeOptions { mode, umask, device } = options;
        let ownership = v1::Ownership { umask, ..wire::ownership(&self.0.config.user, mode, None, None) };
        let (place, kind) = (Some(wire::place(at)), wire::kind(kind).into());
        let op = Op::Mknod(v1::Mknod { place, kind, ownership: Some(ownership), device });
        self.changed(op, at).await.map_err(|fault| Error::new("make the special file", at, fault))
    }

    /// Moves an object. With `overwrite`, replaces what is there as rename(2) does.
    pub async fn rename(&self, from: impl Into<Place>, to: impl Into<Place>, overwrite: bool) -> Result<(), Error> {
        let (from, to) = (&from.into(), &to.into());
        let op = Op::Rename(v1::Rename { from: Some(wire::place(from)), to: Some(wire::place(to)), overwrite });
        let answer = self.0.metadata.call(op, Scope::Update).await;
        answer.map(|_| ()).map_err(|fault| Error::new("rename", format_args!("{from} to {to}"), fault))
    }

    /// Puts each of two objects in the place of the other, at once.
    pub async fn exchange(&self, first: impl Into<Place>, second: impl Into<Place>) -> Result<(), Error> {
        let (first, second) = (&first.into(), &second.into());
        let op = Op::Exchange(v1::Exchange { first: Some(wire::place(first)), second: Some(wire::place(second)) });
        let answer = self.0.metadata.call(op, Scope::Update).await;
        answer.map(|_| ()).map_err(|fault| Error::new("exchange", format_args!("{first} and {second}"), fault))
    }

    /// Removes an object. A directory must be empty unless `recursive`.
    pub async fn delete(&self, at: impl Into<Place>, recursive: bool) -> Result<(), Error> {
        self.delete_if(&at.into(), recursive, None).await
    }

    /// Removes anything but a directory, as unlink(2) does.
    ///
    /// # Errors
    ///
    /// [`Code::IsDirectory`](types::Code::IsDirectory) for a directory. A cluster below level 3 does not check the kind.
    pub async fn remove_file(&self, at: impl Into<Place>) -> Result<(), Error> {
        self.delete_if(&at.into(), false, Some(false)).await
    }

    /// Removes an empty directory, as rmdir(2) does.
    ///
    /// # Errors
    ///
    /// [`Code::NotDirectory`](types::Code::NotDirectory) for anything else. A cluster below level 3 does not check the kind.
    pub async fn remove_directory(&self, at: impl Into<Place>) -> Result<(), Error> {
        self.delete_if(&at.into(), false, Some(true)).await
    }

    pub async fn set_attr(&self, at: impl Into<Place>, change: AttrChange) -> Result<Attributes, Error> {
        let at = &at.into();
        let op = Op::SetAttr(wire::set_attr(at, &change));
        self.changed(op, at).await.map_err(|fault| Error::new("change attributes of", at, fault))
    }

    /// Bounds what lies below a directory, in place of earlier bounds. Only the superuser does.
    pub async fn set_quota(&self, at: impl Into<Place>, quota: Quota) -> Result<Attributes, Error> {
        let at = &at.into();
        let Quota { raw_bytes, inodes } = quota;
        let quota = Some(v1::Quota { raw_bytes, inodes });
        let op = Op::SetQuota(v1::SetQuota { place: Some(wire::place(at)), quota });
        self.changed(op, at).await.map_err(|fault| Error::new("set the quota of", at, fault))
    }

    /// Gives a directory a time to live, at least a second, or takes it away: what is below goes when its last modification
    /// is longer ago, by the nearest directory above that has one.
    pub async fn set_ttl(&self, at: impl Into<Place>, ttl: Option<Duration>) -> Result<Attributes, Error> {
        let at = &at.into();
        let ttl = ttl.map(|ttl| u64::try_from(ttl.as_nanos()).unwrap_or(u64::MAX));
        let op = Op::SetTtl(v1::SetTtl { place: Some(wire::place(at)), ttl });
        self.changed(op, at).await.map_err(|fault| Error::new("set the time to live of", at, fault))
    }

    /// Sets an extended attribute. The name begins with `user.`, `trusted.` or `security.`; a value has up to 64 KiB.
    pub async fn set_xattr(
        &self,
        at: impl Into<Place>,
        name: &[u8],
        value: &[u8],
        mode: XattrMode,
    ) -> Result<(), Error> {
        let at = &at.into();
        let mode = match mode {
            XattrMode::Any => v1::XattrMode::Any,
            XattrMode::Create => v1::XattrMode::Create,
            XattrMode::Replace => v1::XattrMode::Replace,
        };
        let (name, value) = (name.to_vec(), value.to_vec());
        let op = Op::SetXattr(v1::SetXattr { place: Some(wire::place(at)), name, value, mode: mode.into() });
        let answer = self.0.metadata.call(op, Scope::Update).await;
        answer.map(|_| ()).map_err(|fault| Error::new("set an attribute of", at, fault))
    }

    pub async fn remove_xattr(&self, at: impl Into<Place>, name: &[u8]) -> Result<(), Error> {
        let at = &at.into();
        let op = Op::RemoveXattr(v1::RemoveXattr { place: Some(wire::place(at)), name: name.to_vec() });
        let answer = self.0.metadata.call(op, Scope::Update).await;
        answer.map(|_| ()).map_err(|fault| Error::new("remove an attribute of", at, fault))
    }

    /// The value of an extended attribute.
    pub async fn xattr(&self, at: impl Into<Place>, name: &[u8]) -> Result<Vec<u8>, Error> {
        let at = &at.into();
        let op = Op::GetXattr(v1::GetXattr { place: Some(wire::place(at)), name: name.to_vec() });
        let value = match self.0.metadata.call(op, Scope::Read).await {
            Ok((v1::reply::Result::Xattr(v1::Xattr { value }), _)) => Ok(value),
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) => Err(fault),
        };
        value.map_err(|fault| Error::new("read an attribute of", at, fault))
    }

    /// Refuses unless this client's user may do all of `mask` to what is there: 4 reads, 2 writes, 1 executes or searches,
    /// as in access(2); 0 asks only whether it is there.
    pub async fn access(&self, at: impl Into<Place>, mask: u32) -> Result<(), Error> {
        let at = &at.into();
        let op = Op::Access(v1::Access { place: Some(wire::place(at)), mask });
        let answer = match self.0.metadata.call(op, Scope::Read).await {
            Ok((v1::reply::Result::Done(_), _)) => Ok(()),
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) => Err(fault),
        };
        answer.map_err(|fault| Error::new("check access to", at, fault))
    }

    /// The names of the extended attributes, in byte order; those of `trusted.` only for the superuser.
    pub async fn xattr_names(&self, at: impl Into<Place>) -> Result<Vec<Vec<u8>>, Error> {
        let at = &at.into();
        let op = Op::ListXattrs(v1::ListXattrs { place: Some(wire::place(at)) });
        let names = match self.0.metadata.call(op, Scope::Read).await {
            Ok((v1::reply::Result::XattrNames(v1::XattrNames { names }), _)) => Ok(names),
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) => Err(fault),
        };
        names.map_err(|fault| Error::new("list the attributes of", at, fault))
    }

    /// Creates a file and opens it for writing. It is visible at once, empty, unless `atomic`.
    pub async fn create(&self, at: impl Into<Place>, options: CreateOptions) -> Result<FileWriter, Error> {
        let at = &at.into();
        FileWriter::create(self.clone(), at.clone(), options).await
    }

    /// Opens a closed file for writing at its end. One whose writer is lost is taken from it once its soft limit has
    /// passed, and recovered; that is waited for. Meanwhile readers see what they saw.
    pub async fn append(&self, at: impl Into<Place>, options: AppendOptions) -> Result<FileWriter, Error> {
        FileWriter::append(self.clone(), at.into(), options).await
    }

    /// Takes a file from a writer that is lost, and waits until it is closed. With `force`, whether or not the writer's
    /// soft limit has passed; only the owner of the file does that.
    pub async fn recover_lease(&self, at: impl Into<Place>, force: bool) -> Result<(), Error> {
        let at = &at.into();
        writer::recover(self, at, force).await.map_err(|fault| Error::new("recover", at, fault))
    }

    /// Stores a whole object: it appears complete or not at all. Short ones cost a single metadata operation.
    pub async fn put(&self, at: impl Into<Place>, content: Bytes, options: CreateOptions) -> Result<Attributes, Error> {
        let at = &at.into();
        let size_hint = Some(content.len() as u64);
        if content.len() as u64 <= self.defaults().inline_max.get() {
            let stored = writer::put_inline(self, at, content, &options).await;
            return stored.map_err(|fault| Error::new("put", at, fault));
        }
        let longest = options.block_size.unwrap_or(self.defaults().block_size).min(MAX_BLOCK);
        if content.len() as u64 <= longest.get() {
            let stored = writer::put_block(self, at, content, &options).await;
            return stored.map_err(|fault| Error::new("put", at, fault));
        }
        let mut writer = self.create(at, CreateOptions { atomic: true, size_hint, ..options }).await?;
        writer.write(content).await?;
        writer.close().await
    }

    pub async fn open(&self, at: impl Into<Place>) -> Result<FileReader, Error> {
        let at = &at.into();
        FileReader::open(self.clone(), at.clone()).await
    }

    /// Sends an update that is answered with the attributes of the object at `at`.
    pub(crate) async fn changed(&self, op: Op, at: &Place) -> Result<Attributes, Fault> {
        match self.0.metadata.call(op, Scope::Update).await?.0 {
            v1::reply::Result::Attributes(attributes) => wire::attributes(attributes),
            v1::reply::Result::Done(_) => {
                let stat = Op::Stat(v1::Stat { place: Some(wire::place(at)) });
                self.0.metadata.attributes(stat, Scope::Read).await
            }
            other => Err(Metadata::unexpected(&other)),
        }
    }

    async fn delete_if(&self, at: &Place, recursive: bool, is_directory: Option<bool>) -> Result<(), Error> {
        let op = Op::Delete(v1::Delete { place: Some(wire::place(at)), recursive, is_directory });
        let answer = self.0.metadata.call(op, Scope::Update).await;
        answer.map(|_| ()).map_err(|fault| Error::new("delete", at, fault))
    }
}
