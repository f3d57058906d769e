//! Writes a new file that has no name until it is complete. Writes may come in any order, and unwritten ranges are
//! holes.

use bytes::Bytes;
use proto::v1;
use proto::v1::intended_path::Kind as IntendedPath;
use proto::v1::op::Kind as Op;
use types::{SessionId, Timestamp};

use crate::boxed;
use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::Attributes;
use crate::model::error::{Error, Fault};
use crate::model::options::ContentOptions;
use crate::model::options::{AttrChange, CreateOptions};
use crate::model::place::Place;
use crate::model::wire;

/// The permission bits that the owner needs to write the content, regardless of the final mode.
const OWNER_READ_WRITE: u32 = 0o600;

/// A leased file without a name. Unless it is published, it is discarded when the session ends.
#[derive(Debug)]
pub(crate) struct UnnamedFile {
    client: Client,
    options: CreateOptions,
    file: Attributes,
    session: SessionId,
}

impl UnnamedFile {
    /// Creates the file. The namenode checks in advance that it may be published at `intended_path`.
    #[boxed(Sync)]
    pub(crate) async fn create(
        client: &Client,
        intended_path: IntendedPath,
        options: &CreateOptions,
    ) -> Result<Self, Fault> {
        let writable_options = CreateOptions { mode: options.mode | OWNER_READ_WRITE, ..options.clone() };
        let create = v1::Create {
            ownership: Some(wire::file_ownership(&client.0.config.user, &writable_options)),
            layout: Some(client.wire_layout(options)),
            meant_for: Some(v1::IntendedPath { kind: Some(intended_path) }),
            ..Default::default()
        };
        let (reply, session) = match client.0.metadata.call(Op::Create(create), Scope::Update).await? {
            (v1::reply::Result::Created(reply), session) => (reply, session),
            (other, _) => return Err(Metadata::unexpected(&other)),
        };
        let attributes = reply.attributes.ok_or_else(|| {
            let problem = "a new file has no attributes".to_owned();
            Fault::Protocol { peer: "the namenode".to_owned(), problem }
        })?;
        let file = wire::attributes(attributes)?;
        Ok(Self { client: client.clone(), options: options.clone(), file, session })
    }

    pub(crate) fn place(&self) -> Place {
        self.file.inode.into()
    }

    /// Writes `data` at an offset, as blocks of its own.
    pub(crate) async fn write_at(&self, offset: u64, data: Bytes) -> Result<(), Fault> {
        let options = ContentOptions { durability: self.options.durability, ..ContentOptions::default() };
        self.client.put_at(&self.place(), offset, data, options).await.map(drop)
    }

    /// Sets the length of the file, and abandons the file on failure.
    pub(crate) async fn set_length(&self, length: u64) -> Result<(), Fault> {
        let result = self.client.truncate_to(&self.place(), length, ContentOptions::default()).await;
        if result.is_err() {
            self.abandon().await;
        }
        result.map(drop)
    }

    /// Links the file at `to`, and abandons the file on failure.
    #[boxed(Sync)]
    pub(crate) async fn publish(self, to: &Place) -> Result<Attributes, Fault> {
        let complete = v1::Complete {
            inode: self.file.inode.get(),
            last: None,
            publish: Some(wire::destination(to, &self.options)),
            mtime: self.options.mtime.map(Timestamp::signed_nanos),
        };
        let metadata = &self.client.0.metadata;
        let attributes = match metadata.attributes(Op::Complete(complete), Scope::Lease(self.session)).await {
            Ok(attributes) => attributes,
            Err(fault) => {
                self.abandon().await;
                return Err(fault);
            }
        };
        // The directory's default ACL applies only on publication, so the temporary bits are cleared afterwards.
        let mode = attributes.mode & !(OWNER_READ_WRITE & !self.options.mode);
        if mode == attributes.mode {
            return Ok(attributes);
        }
        let change = AttrChange { mode: Some(mode), ..AttrChange::default() };
        self.client.send_update(Op::SetAttr(wire::set_attr(&self.place(), &change)), &self.place()).await
    }

    /// Publishes the file as an object, and abandons the file on failure.
    #[boxed(Sync)]
    pub(crate) async fn publish_object(self, mut publish: v1::Publish) -> Result<v1::reply::Result, Fault> {
        let complete = v1::Complete { inode: self.file.inode.get(), last: None, publish: None, mtime: None };
        publish.content = Some(v1::publish::Content::Written(complete));
        match self.client.0.metadata.call(Op::Publish(publish), Scope::Lease(self.session)).await {
            Ok((reply, _)) => Ok(reply),
            Err(fault) => {
                self.abandon().await;
                Err(fault)
            }
        }
    }

    pub(crate) async fn abandon(&self) {
        let abandon = Op::Abandon(v1::Abandon { inode: self.file.inode.get() });
        tokio::time::timeout(self.client.0.config.op_timeout, self.client.release(abandon, self.session)).await.ok();
    }
}

/// A writer for a new sparse file, created by [`Client::create_sparse`].
///
/// The file appears atomically on [`SparseWriter::close`], and unwritten ranges are holes. If the writer is dropped
/// without closing, the file is discarded when the session ends.
#[derive(Debug)]
pub struct SparseWriter {
    file: UnnamedFile,
    to: Place,
}

impl Client {
    /// Creates a file that can be written at any offset. The options `atomic` and `size_hint` are ignored.
    pub async fn create_sparse(&self, place: impl Into<Place>, options: CreateOptions) -> Result<SparseWriter, Error> {
        let to = place.into();
        match UnnamedFile::create(self, IntendedPath::Place(wire::place(&to)), &options).await {
            Ok(file) => Ok(SparseWriter { file, to }),
            Err(fault) => Err(Error::new("create", to, fault)),
        }
    }
}

impl SparseWriter {
    /// Returns the attributes that the file had when it was created.
    pub(crate) const fn attributes(&self) -> &Attributes {
        &self.file.file
    }

    /// Writes `data` at `offset`. Each call stores its own blocks, so large writes are more efficient.
    pub async fn write_at(&self, offset: u64, data: Bytes) -> Result<(), Error> {
        self.file.write_at(offset, data).await.map_err(|fault| Error::new("write", &self.to, fault))
    }

    /// Sets the length of the file, makes it visible under its name and returns its attributes.
    pub async fn close(self, length: u64) -> Result<Attributes, Error> {
        let Self { file, to } = self;
        let result = match file.set_length(length).await {
            Ok(()) => file.publish(&to).await,
            Err(fault) => Err(fault),
        };
        result.map_err(|fault| Error::new("close", to, fault))
    }

    /// Discards the file.
    pub async fn abort(self) {
        self.file.abandon().await;
    }
}
