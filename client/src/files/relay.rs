//! Operations for gateways whose clients can fail over to another gateway.

use bytes::Bytes;
use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use transfer::DurabilityLevel;
use types::{Code, InodeId, Timestamp};

use crate::boxed;
use crate::client::Client;
use crate::files::content::{Edit, write_extents};
use crate::files::content_handle;
use crate::files::reader::{FileReader, flushed_length};
use crate::files::writer::{FileWriter, repeat_on_key_change, store};
use crate::metadata::{Metadata, Scope, close_grace};
use crate::model::attributes::Attributes;
use crate::model::config::User;
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::options::{AppendOptions, ContentOptions, CreateOptions};
use crate::model::place::Place;
use crate::model::placement::Copies;
use crate::model::wire;

/// The wildcard grant number, which matches any grant under which nothing has been written.
const UNWRITTEN: u64 = 0;

/// The identity of a call that a gateway has received, which is the same in each attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CallId {
    /// The random id of the gateway's client.
    pub client: [u8; 16],
    /// The number of the call at that client.
    pub number: u32,
}

impl From<CallId> for v1::CallId {
    fn from(call: CallId) -> Self {
        Self { client: call.client.to_vec(), number: call.number }
    }
}

/// A client for a gateway that keeps the leases and the retry cache of its own clients in the cluster. See [`Client::relay`].
#[derive(Debug, Clone)]
pub struct Relay {
    client: Client,
    /// The client with the gateway's own permissions.
    gateway: Client,
    call: Option<CallId>,
    conventions: Option<v1::HdfsConventions>,
}

impl Client {
    /// Returns a handle for relaying the calls of other clients.
    ///
    /// # Errors
    ///
    /// - [`Code::NotSupported`] below cluster level 3.
    pub async fn relay(&self) -> Result<Relay, Error> {
        let relay = Relay { client: self.clone(), gateway: self.clone(), call: None, conventions: None };
        match relay.has_call(CallId { client: [0; 16], number: 0 }, None).await {
            // Older namenodes report an unknown operation as invalid.
            Err(error) if matches!(error.code(), Code::InvalidArgument | Code::NotSupported) => {
                let message = "this needs cluster level 3; upgrade all nodes and run `ashlar admin upgrade finalize`";
                Err(Error::new("relay", "calls", Fault::refused(Code::NotSupported, message)))
            }
            checked => checked.map(|_| relay),
        }
    }
}

impl Relay {
    /// Returns a handle that acts for a user, as [`Client::as_user`] does.
    ///
    /// With a `call`, an operation that creates, appends to, renames, deletes or concatenates files, or that changes an extended
    /// attribute or a snapshot, succeeds once. For at least ten minutes, a repetition through any gateway returns the first result.
    /// From cluster level 5, the same holds for [`Client::shrink`]. Use such a handle for only one of these operations.
    #[must_use]
    pub fn acting_for(&self, user: User, call: Option<CallId>) -> Self {
        let conventions = self.conventions;
        let relay = v1::Relay { call: call.map(Into::into), conventions, ..Default::default() };
        let relay = (call.is_some() || conventions.is_some()).then_some(relay);
        Self { client: self.client.acting_for(user).relaying(relay), gateway: self.gateway.clone(), call, conventions }
    }

    /// Makes the handles of [`Self::acting_for`] follow the rules in which HDFS differs from POSIX, from cluster level 4.
    ///
    /// Write permission then suffices to set the times of a file. With `permissions`, a new file or directory also gets the group of
    /// its directory. Missing parents get the mode of the new directory, or for a file that of its nearest ancestor, with `u+wx`.
    /// Overwriting a file needs write permission on it, and moving a directory does not. The client must be able to act for others.
    #[must_use]
    pub fn with_hdfs_conventions(self, permissions: bool) -> Self {
        Self { conventions: Some(v1::HdfsConventions { permissions }), ..self }
    }

    /// Returns whether the cluster has reached a level. Below it, the leader is queried.
    pub async fn has_level(&self, level: u32) -> bool {
        self.client.0.metadata.has_level(level).await
    }

    /// Returns the client for ordinary operations.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns a length that covers every [`FileWriter::flush_replicas`] which ended before the attributes `file` were read.
    ///
    /// For a file that is being written, it queries the replicas of the open block.
    ///
    /// # Errors
    ///
    /// - [`Code::Io`] if none of these replicas responds.
    pub async fn flushed_length(&self, file: &Attributes) -> Result<u64, Error> {
        let length = match flushed_length(&self.client, file).await {
            // The length does not require read permission, so query it as the gateway.
            Err(fault) if fault.code() == Code::Denied => flushed_length(&self.gateway, file).await,
            length => length,
        };
        length.map_err(|fault| Error::new("find the length of", file.inode, fault))
    }

    /// Opens a file as [`Client::open_pinned`] does, with at least the `length` that [`Self::flushed_length`] has returned for it.
    ///
    /// The length does not apply to a file that has been closed since.
    pub async fn open_flushed(&self, place: impl Into<Place>, length: u64) -> Result<FileReader, Error> {
        FileReader::open_pinned(self.client.clone(), place.into(), length).await
    }

    /// Opens the range that a handle from [`LocatedContent::handle`](crate::LocatedContent::handle) names.
    ///
    /// The reader returns the located content even if the user has lost the right to it, so the caller must have authenticated the handle.
    /// A removed file stays readable for `delete_grace` if the gateway is the superuser. A replaced or overwritten one does so if the handle
    /// has a block map, which that of an encrypted file never has.
    ///
    /// # Errors
    ///
    /// - [`Code::SourceChanged`], [`Code::NotFound`] or [`Code::Denied`] if the content is no longer available.
    /// - [`Code::InvalidArgument`] if the handle is malformed.
    pub async fn open_content(&self, handle: &[u8]) -> Result<FileReader, Error> {
        let reader = content_handle::open(&self.client, &self.gateway, handle).await;
        reader.map_err(|fault| Error::new("open", "the located file", fault))
    }

    /// Returns whether a file has a lease or, from cluster level 4, a write journal or the handle of a writer.
    pub async fn is_open_for_writing(&self, file: &Attributes) -> Result<bool, Error> {
        self.has_writer(file).await.map_err(|fault| Error::new("stat", file.inode, fault))
    }

    /// Checks that no mount or NBD server writes a file, and waits up to two seconds for a writer that is closing it.
    ///
    /// A file under a lease passes, because the operation that follows may take over an expired one.
    ///
    /// # Errors
    ///
    /// - [`Code::LeaseHeld`] if the file stays open for writing.
    pub async fn check_no_writer_handle(&self, file: &Attributes) -> Result<(), Error> {
        let check = || async {
            if !file.writing && self.has_writer(file).await? {
                return Err(Fault::refused(Code::LeaseHeld, "a mount or another client has it open for writing"));
            }
            Ok(())
        };
        close_grace::retry(check).await.map_err(|fault| Error::new("write", file.inode, fault))
    }

    async fn has_writer(&self, file: &Attributes) -> Result<bool, Fault> {
        if file.writing || file.is_directory() {
            return Ok(file.writing);
        }
        let stat = Op::Stat(v1::Stat { place: Some(wire::inode(file.inode)), with_writers: true });
        Ok(self.client.relaying(None).0.metadata.attributes(stat, Scope::Read).await?.writing)
    }

    /// Returns whether the user's call has succeeded, or was recorded with the same time `until`.
    pub async fn has_call(&self, call: CallId, until: Option<Timestamp>) -> Result<bool, Error> {
        Ok(self.find_call(call, None, until).await?.is_some())
    }

    /// Returns whether the user's call was recorded at some time from `since` on, with the same time `until`.
    ///
    /// # Errors
    ///
    /// [`Code::PreconditionFailed`] if that is unknown, because the time of the cluster has been ahead beyond `until`. Clusters below
    /// level 5 return `false` instead.
    pub async fn has_call_since(&self, call: CallId, since: Timestamp, until: Timestamp) -> Result<bool, Error> {
        Ok(self.find_call(call, Some(since), Some(until)).await?.is_some())
    }

    /// Returns the value that [`Self::record_value`] has last stored for the user's call with the same time `until`.
    pub async fn recorded_value(&self, call: CallId, until: Timestamp) -> Result<Option<u64>, Error> {
        Ok(match self.find_call(call, None, Some(until)).await? {
            Some(Reply::RecordedValue(recorded)) => Some(recorded.value),
            _ => None,
        })
    }

    async fn find_call(
        &self,
        call: CallId,
        since: Option<Timestamp>,
        until: Option<Timestamp>,
    ) -> Result<Option<Reply>, Error> {
        let [since, until] = [since, until].map(|time| time.map(Timestamp::signed_nanos));
        let find = v1::FindCall { call: Some(call.into()), until, since };
        match self.client.0.metadata.call(Op::FindCall(find), Scope::Read).await {
            Ok((reply, _)) => Ok(Some(reply)),
            Err(fault) if fault.code() == Code::NotFound => Ok(None),
            Err(fault) => Err(Error::new("find", "a call", fault)),
        }
    }

    /// Records a call of the user as done, until a time that is at most 30 days ahead.
    pub async fn record_call(&self, call: CallId, until: Timestamp) -> Result<(), Error> {
        self.record(call, until, None).await
    }

    /// Records a call as [`Self::record_call`] does, with a value that replaces an earlier one. Needs cluster level 4.
    pub async fn record_value(&self, call: CallId, until: Timestamp, value: u64) -> Result<(), Error> {
        self.record(call, until, Some(value)).await
    }

    async fn record(&self, call: CallId, until: Timestamp, value: Option<u64>) -> Result<(), Error> {
        let record = v1::RecordCall { call: Some(call.into()), until: until.signed_nanos(), value };
        let recorded = self.client.0.metadata.call(Op::RecordCall(record), Scope::Update).await;
        recorded.map(drop).map_err(|fault| Error::new("record", "a call", fault))
    }

    /// Returns the user's writer of this name, which has 1 to 255 bytes.
    pub fn writer(&self, name: &str) -> NamedWriter {
        self.writer_with(name, None)
    }

    /// Returns a writer that acts only while a file is under the [grant](LeaseGrant::number) of this number.
    ///
    /// Under any other grant its changes fail with [`Code::LeaseLost`], even if the lease belongs to a writer of the same name.
    pub fn granted_writer(&self, name: &str, inode: InodeId, number: u64) -> NamedWriter {
        self.writer_with(name, Some(v1::GrantRef { inode: inode.get(), number }))
    }

    /// Returns a writer for a stream that does not know its grant, because it has written nothing.
    ///
    /// Its changes fail with [`Code::LeaseLost`] once any stream has written under the current grant.
    pub fn unwritten_writer(&self, name: &str, inode: InodeId) -> NamedWriter {
        NamedWriter { grant: None, ..self.granted_writer(name, inode, UNWRITTEN) }
    }

    fn writer_with(&self, name: &str, grant: Option<v1::GrantRef>) -> NamedWriter {
        let relay = v1::Relay {
            writer: Some(name.to_owned()),
            call: self.call.map(Into::into),
            grant,
            conventions: self.conventions,
        };
        let metadata = self.client.0.metadata.relaying(Some(relay));
        NamedWriter {
            client: self.client.relaying(None),
            gateway: self.gateway.clone(),
            metadata,
            name: name.to_owned(),
            grant: grant.map(|grant| grant.number),
        }
    }
}

/// A holder of leases that is independent of any connection or session.
///
/// Its leases end when they have not been renewed for the cluster's `lease_hard_limit`. Every method renews them. Methods that take
/// an inode fail with [`Code::LeaseLost`] if the writer does not have its lease.
#[derive(Debug)]
pub struct NamedWriter {
    client: Client,
    gateway: Client,
    metadata: Metadata,
    name: String,
    /// The grant to which this writer is restricted, if any.
    grant: Option<u64>,
}

/// One grant of a lease to a [`NamedWriter`]. Each `create` and `append` is a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaseGrant {
    /// A number that is unique among the grants of one file.
    pub number: u64,
    /// The length of the file at the time of the grant.
    pub start: u64,
    /// Whether [`NamedWriter::stream`] was called under this grant.
    pub has_streamed: bool,
}

impl NamedWriter {
    /// Returns a writer whose new files get a storage class, with the errors of [`Client::with_storage_class`].
    pub async fn with_storage_class(self, class: &str) -> Result<Self, Error> {
        Ok(Self { client: self.client.with_storage_class(class).await?, ..self })
    }

    /// Creates an empty file and takes its lease. The options `atomic`, `mtime`, `size_hint` and `durability` do not apply.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Client::create`].
    pub async fn create(&self, place: impl Into<Place>, options: &CreateOptions) -> Result<Attributes, Error> {
        let place = &place.into();
        let create = v1::Create {
            destination: Some(wire::destination(place, options)),
            ownership: Some(wire::file_ownership(&self.client.0.config.user, options)),
            layout: Some(self.client.wire_layout(options)),
            ..v1::Create::default()
        };
        let created = self.open(Op::Create(create)).await;
        let created = created.and_then(|file| file.ok_or_else(|| protocol_fault("a new file is being recovered")));
        created.map_err(|fault| Error::new("create", place, fault))
    }

    /// Takes the lease of an existing file. Returns `None` while the file of a lost writer is being recovered.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Client::append`].
    pub async fn append(&self, place: impl Into<Place>) -> Result<Option<Attributes>, Error> {
        let place = &place.into();
        let append = Op::Append(v1::Append { place: Some(wire::place(place)) });
        self.open(append).await.map_err(|fault| Error::new("append to", place, fault))
    }

    async fn open(&self, op: Op) -> Result<Option<Attributes>, Fault> {
        match self.metadata.call(op, Scope::Update).await?.0 {
            Reply::Created(v1::Created { attributes: Some(attributes), .. }) => wire::attributes(attributes).map(Some),
            Reply::Lease(_) => Ok(None),
            other => Err(Metadata::unexpected(&other)),
        }
    }

    /// Renews all leases of the writer.
    pub async fn renew(&self) -> Result<(), Error> {
        let renew = v1::RenewLeases { writer: self.name.clone(), ..Default::default() };
        let renewed = self.metadata.call_leader(Op::RenewLeases(renew)).await;
        renewed.map(drop).map_err(|fault| Error::new("renew the leases of", &self.name, fault))
    }

    /// Returns the attributes of one of the writer's files.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if the file has been deleted.
    /// - [`Code::QuotaExceeded`] if `for_block` is set and a quota has no room for a full block of the file.
    pub async fn file(&self, inode: InodeId, for_block: bool) -> Result<Attributes, Error> {
        self.file_and_grant(inode, for_block).await.map(|(file, _)| file)
    }

    /// Like [`Self::file`], but also returns the grant of the lease. A lease from below cluster level 4 has none.
    pub async fn file_and_grant(
        &self,
        inode: InodeId,
        for_block: bool,
    ) -> Result<(Attributes, Option<LeaseGrant>), Error> {
        let renew =
            v1::RenewLeases { writer: self.name.clone(), inode: Some(inode.get()), for_block, with_grant: true };
        let found = self.metadata.call_leader(Op::RenewLeases(renew)).await.and_then(|(reply, _)| match reply {
            Reply::Attributes(attributes) if self.grant.is_none() => Ok((wire::attributes(attributes)?, None)),
            Reply::GrantedFile(v1::GrantedFile { attributes: Some(attributes), number, start, has_streamed })
                if self.grant.is_none_or(|own| own == number) =>
            {
                Ok((wire::attributes(attributes)?, Some(LeaseGrant { number, start, has_streamed })))
            }
            Reply::Attributes(_) | Reply::GrantedFile(_) => Err(Fault::refused(
                Code::LeaseLost,
                "its lease has ended, and a newer stream of this writer has opened it",
            )),
            other => Err(Metadata::unexpected(&other)),
        });
        found.map_err(|fault| Error::new("write", inode, fault))
    }

    /// Durably writes bytes into a file that is stored inline.
    ///
    /// # Errors
    ///
    /// - [`Code::StoredOtherwise`] or [`Code::TooLarge`] if the file is not inline or would not stay so, as an encrypted one
    ///   after many writes. Use [`Self::stream`].
    pub async fn write_inline(&self, inode: InodeId, offset: u64, content: Bytes) -> Result<(), Error> {
        let written = async {
            let write =
                write_extents(&inode.into(), &[], &[Edit::Bytes { offset, content }], ContentOptions::default())?;
            self.metadata.call(Op::WriteExtents(write), Scope::Update).await
        };
        written.await.map(drop).map_err(|fault| Error::new("write", inode, fault))
    }

    /// Durably writes the concatenation of `pieces` into an empty file, as one block and with one commit.
    ///
    /// `copies` are those of the file, and the data must fit its block size.
    ///
    /// # Errors
    ///
    /// - [`Code::LeaseLost`] also if the file has content or a stream.
    /// - [`Code::NoSuchBlock`] below cluster level 4, and [`Code::SessionExpired`] if the session that allocated the block
    ///   has ended. Use [`Self::stream`].
    pub async fn write_first_block(&self, inode: InodeId, pieces: Vec<Bytes>, copies: Copies) -> Result<(), Error> {
        let stored = repeat_on_key_change(|| self.store_first_block(inode, pieces.clone(), copies)).await;
        stored.map_err(|fault| Error::new("write", inode, fault))
    }

    #[boxed]
    async fn store_first_block(&self, inode: InodeId, pieces: Vec<Bytes>, copies: Copies) -> Result<(), Fault> {
        if self.metadata.file_keys().of_file(inode).is_none() {
            // The reply names the key. Unlike a stat, this request needs no access to the directory.
            self.file(inode, false).await.map_err(Error::into_fault)?;
        }
        let spares = &self.client.0.spares;
        let _reserved = spares.reserve(self.client.requester(), 1).await;
        // The block is synced whatever the cluster's default is, because no later call can sync it.
        let block = store(&self.client.for_blocks_of(inode), pieces, copies, DurabilityLevel::Close).await?;
        let session = block.allocation.session;
        let edit = Edit::Block { offset: 0, length: block.length().get(), block: 0, block_offset: 0 };
        let write = write_extents(&inode.into(), std::slice::from_ref(&block), &[edit], ContentOptions::default())?;
        let committed = self.metadata.call(Op::WriteExtents(write), Scope::Lease(session)).await;
        if matches!(committed, Err(Fault::SessionLost)) {
            spares.forget(session);
        }
        committed.map(|_| block.allocation.mark_committed())
    }

    /// Starts writing at the end of a file. [`FileWriter::close`] ends the stream and leaves the file open.
    ///
    /// An earlier stream through any client is fenced, and the call waits until its block is recovered. The file then has all bytes
    /// that this stream had flushed, and possibly more: continue at [`FileWriter::position`]. A client must have ended its own
    /// earlier stream of the file.
    pub async fn stream(&self, inode: InodeId) -> Result<FileWriter, Error> {
        let take = Op::TakeLease(v1::TakeLease { inode: inode.get() });
        FileWriter::open_at_end(
            &self.client,
            (&self.metadata, Some(&self.gateway)),
            take,
            inode.into(),
            AppendOptions::default(),
        )
        .await
    }

    /// Closes a file that has no stream, and returns its attributes.
    pub async fn close(&self, inode: InodeId) -> Result<Attributes, Error> {
        let complete = Op::Complete(v1::Complete { inode: inode.get(), last: None, publish: None, mtime: None });
        self.metadata.attributes(complete, Scope::Update).await.map_err(|fault| Error::new("close", inode, fault))
    }
}
