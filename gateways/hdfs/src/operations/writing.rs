//! The methods that write a file: leases, block allocation and completion.
//!
//! The cluster does not know the blocks of HDFS. A new block is a token for the bytes from the present end of the file, so the methods
//! for blocks only check the lease. All streams of a client have the same name, so each block and token also names the grant of its lease.

use std::time::{Duration, Instant};

use client::{Attributes, ByteSize, Code, ContentOptions, CreateOptions, InodeId, LeaseGrant, NamedWriter};
use tracing::warn;

use super::attributes::replication;
use super::block_pool::BlockPool;
use super::listing::existing;
use super::locations::{FIRST_GENERATION, is_at, node};
use super::names::{append_error, creation_error, mode_and_umask};
use super::{Call, NO_ERASURE_CODING, paths};
use crate::protocol::exception::{Exception, ExceptionClass, Result};
use crate::protocol::messages::{
    AbandonBlockRequest, AddBlockRequest, AdditionalNodeRequest, AppendResponse, BadBlocksRequest, Block, BlockClaims,
    BlockLocationResponse, BoolResponse, CompleteRequest, ConcatRequest, CreateRequest, Empty, FsyncRequest, Node,
    OpenFile, OpenFilesRequest, OpenFilesResponse, PathAndName, PathAndNumber, PathRequest, StatusResponse,
    TextMessage, UpdateBlockRequest, UpdatePipelineRequest,
};

/// The flags of a creation.
pub(crate) const CREATE: u32 = 1;
pub(crate) const OVERWRITE: u32 = 2;
/// The cluster needs a block size that is a multiple of this. Clients use the size that `create` returns.
const BLOCK_ALIGNMENT: u64 = 4096;
const ALL_OPEN_FILES: u32 = 1;
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A file that is being written, and the grant of its lease.
type GrantedFile = (Attributes, Option<LeaseGrant>);

impl Call {
    fn writer(&self, name: &str) -> NamedWriter {
        self.relay.writer(name)
    }

    /// Returns a writer that acts only under a grant, if the stream has one.
    fn writer_in(&self, name: &str, BlockPool { inode, grant }: BlockPool) -> NamedWriter {
        grant.map_or_else(|| self.writer(name), |grant| self.relay.granted_writer(name, inode, grant))
    }

    /// Old clients name an open file only by its path.
    async fn inode(&self, path: &str, id: Option<u64>) -> Result<InodeId> {
        match id.filter(|id| *id != 0) {
            Some(id) => Ok(InodeId::new(id)),
            None => Ok(self.file(path).await?.inode),
        }
    }

    pub(crate) fn create_options(request: &CreateRequest) -> Result<CreateOptions> {
        if !["", "replication"].contains(&request.erasure_coding()) {
            return Err(ExceptionClass::Unsupported
                .with(format!("erasure coding policies are not supported: {NO_ERASURE_CODING}")));
        }
        let (mode, umask) = mode_and_umask(request.masked, request.unmasked);
        Ok(CreateOptions {
            overwrite: request.flags & OVERWRITE != 0,
            parents: request.parents,
            mode,
            umask,
            replication: Some(replication(request.replication.into())?),
            block_size: Some(ByteSize::new(
                request.block_size.checked_next_multiple_of(BLOCK_ALIGNMENT).unwrap_or(u64::MAX),
            )),
            ..CreateOptions::default()
        })
    }

    pub(crate) async fn create(&self, request: CreateRequest) -> Result<StatusResponse> {
        let target = self.place(&request.path).await?;
        self.check_raw_creation(&request.path).await?;
        if request.flags & CREATE == 0 {
            self.client().stat(&target).await?;
        }
        let mut writer = self.writer(&request.writer);
        if let Some(class) = self.class_for_new_file(request.storage_policy()).await? {
            writer = writer.with_storage_class(&class).await?;
        }
        match writer.create(&target, &Self::create_options(&request)?).await {
            Ok(file) => Ok(StatusResponse { status: Some(self.status_of(b"", &file).await?) }),
            Err(error)
                if error.code() == Code::Exists
                    && existing(self.client().stat(&target).await)?.is_some_and(|file| file.writing) =>
            {
                Err(ExceptionClass::AlreadyBeingCreated
                    .with(format!("Failed to CREATE_FILE {target}: another client is writing it")))
            }
            Err(error) => Err(creation_error(error)),
        }
    }

    /// Hadoop's programs expect to be the only writer of a file, but mounts and disks take no lease.
    pub(crate) async fn check_no_writer_handle(&self, path: &str) -> Result<()> {
        // The operation that follows reports what is wrong with the path.
        let Ok(file) = self.client().stat(self.place(path).await?).await else { return Ok(()) };
        Ok(self.relay.check_no_writer_handle(&file).await.map_err(|error| error.about(path))?)
    }

    /// Returns no last block, so the client begins a new one.
    pub(crate) async fn append(&self, request: PathAndName) -> Result<AppendResponse> {
        self.check_raw_content(&request.path).await?;
        self.check_no_writer_handle(&request.path).await?;
        match self.writer(request.name()).append(self.place(&request.path).await?).await {
            Ok(Some(file)) => Ok(AppendResponse { status: Some(self.status_of(b"", &file).await?) }),
            Ok(None) => Err(ExceptionClass::RecoveryInProgress.with(format!(
                "Failed to APPEND_FILE {} because lease recovery is in progress. Try again later.",
                request.path
            ))),
            Err(error) => Err(append_error(error)),
        }
    }

    fn writable_block(
        &self,
        (file, grant): &GrantedFile,
        writer: String,
        block: &Block,
        nodes: Vec<Node>,
    ) -> BlockLocationResponse {
        let claims = BlockClaims {
            inode: file.inode.get(),
            start: block.id,
            length: file.block_size.get(),
            writer: Some(writer),
            grant: grant.map(|grant| grant.number),
            replication: Some(file.replication.into()),
            spread: file.spread.map(|spread| spread.to_string()),
            ..BlockClaims::default()
        };
        BlockLocationResponse { block: self.located(claims, (block.generation, block.length()), 0, nodes) }
    }

    pub(crate) async fn add_block(&self, request: AddBlockRequest) -> Result<BlockLocationResponse> {
        let inode = self.inode(&request.path, request.id).await?;
        let writer = self.writer_in(&request.writer, pool_of(inode, request.previous.as_ref()));
        let granted_file = writer.file_and_grant(inode, true).await.map_err(|error| error.about(&request.path))?;
        let file = &granted_file.0;
        match &request.previous {
            Some(previous) => check_end(&request.path, file, Some(previous))?,
            None => check_unwritten(&request.path, &granted_file)?,
        }
        let mut gateways = self.gateways();
        let own = self.state.peers.own_at(self.endpoints.gateway);
        gateways.retain(|gateway| !request.excluded.iter().any(|node| is_at(node, gateway)));
        gateways.truncate(self.state.settings().write_locations.min(file.replication.into()));
        // The client has just reached this gateway, whatever failed before.
        gateways.extend(gateways.is_empty().then_some(own));
        let nodes = gateways.iter().map(|gateway| node(gateway, &gateway.host)).collect();
        let block = Block { id: file.length.get(), generation: FIRST_GENERATION, ..Block::default() };
        Ok(self.writable_block(&granted_file, request.writer, &block, nodes))
    }

    async fn file_of_block(&self, writer: &str, block: &Block) -> Result<GrantedFile> {
        let pool = BlockPool::from_block(block)?;
        Ok(self.writer_in(writer, pool).file_and_grant(pool.inode, false).await?)
    }

    pub(crate) async fn abandon_block(&self, request: AbandonBlockRequest) -> Result<Empty> {
        self.file_of_block(&request.writer, &request.block).await.map(|_| Empty {})
    }

    /// Adds exactly one location, as the client demands. Without another gateway, that is this one under a new uuid.
    pub(crate) async fn additional_node(&self, request: AdditionalNodeRequest) -> Result<BlockLocationResponse> {
        let file = self.file_of_block(&request.writer, &request.block).await?;
        let gateways = self.gateways();
        let is_among = |nodes: &[Node], gateway| nodes.iter().any(|node| is_at(node, gateway));
        // A gateway that has failed may be back, and costs nothing if it is not: only the first location does any work.
        let rank = |gateway| (is_among(&request.existing, gateway), is_among(&request.excluded, gateway));
        let gateway = gateways.iter().min_by_key(|gateway| rank(*gateway)).unwrap_or(&gateways[0]);
        let mut added = node(gateway, &gateway.host);
        added.address.uuid += &format!("#{}", hex::encode(crate::identity::key::random::<4>()));
        let nodes = request.existing.into_iter().chain([added]).collect();
        Ok(self.writable_block(&file, request.writer, &request.block, nodes))
    }

    pub(crate) async fn update_block(&self, request: UpdateBlockRequest) -> Result<BlockLocationResponse> {
        let file = self.file_of_block(&request.writer, &request.block).await?;
        let block = Block { generation: request.block.generation.saturating_add(1), ..request.block };
        Ok(self.writable_block(&file, request.writer, &block, Vec::new()))
    }

    pub(crate) async fn update_pipeline(&self, request: UpdatePipelineRequest) -> Result<Empty> {
        self.file_of_block(&request.writer, &request.block).await.map(|_| Empty {})
    }

    /// For `UPDATE_LENGTH`, waits until the stream has committed the flushed length. The stream may be at another gateway.
    pub(crate) async fn fsync(&self, request: FsyncRequest) -> Result<Empty> {
        let writer = self.writer(&request.writer);
        let inode = self.inode(&request.path, request.id).await?;
        let about_path = |error: client::Error| error.about(&request.path);
        let mut file = writer.file(inode, false).await.map_err(about_path)?;
        if request.last_block_length() < 0 {
            return Ok(Empty {});
        }
        let flushed = self.relay.flushed_length(&file).await.map_err(about_path)?;
        let started = Instant::now();
        if file.length.get() < flushed {
            self.state.streams.request_commit(inode);
        }
        while file.length.get() < flushed {
            if started.elapsed() >= COMMIT_TIMEOUT {
                return Err(ExceptionClass::Retriable
                    .with(format!("the stream of {} has not committed its length", request.path)));
            }
            tokio::time::sleep(started.elapsed().min(MAX_POLL_INTERVAL)).await;
            file = writer.file(inode, false).await.map_err(about_path)?;
        }
        Ok(Empty {})
    }

    pub(crate) async fn complete(&self, request: CompleteRequest) -> Result<BoolResponse> {
        let inode = self.inode(&request.path, request.id).await?;
        let writer = match &request.last {
            Some(last) => self.writer_in(&request.writer, pool_of(inode, Some(last))),
            None => self.relay.unwritten_writer(&request.writer, inode),
        };
        let about_path = |error: client::Error| error.about(&request.path);
        // The cluster learns of a stream only with its first packet.
        if request.last.is_none() && self.state.streams.has(inode) {
            self.check_no_stream(&request.path, &writer, inode).await?;
        }
        let lost = match writer.close(inode).await {
            Ok(file) => {
                return check_end(&request.path, &file, request.last.as_ref()).map(|()| BoolResponse { result: true });
            }
            Err(error) if error.code() == Code::LeaseLost => about_path(error),
            Err(error) => return Err(about_path(error).into()),
        };
        if request.last.is_none() {
            self.check_no_stream(&request.path, &writer, inode).await?;
        }
        if writer.file(inode, false).await.is_ok() {
            // A stream has not returned the lease. The client repeats the call.
            let _turn = self.state.streams.take_over(inode, None).await;
            writer.stream(inode).await.map_err(about_path)?.close().await.map_err(about_path)?;
            return Ok(BoolResponse { result: false });
        }
        // An earlier attempt may have closed the file.
        let file = self.client().stat(inode).await.map_err(about_path)?;
        let is_done = !file.writing && check_end(&request.path, &file, request.last.as_ref()).is_ok();
        if is_done { Ok(BoolResponse { result: true }) } else { Err(lost.into()) }
    }

    /// Refuses to close a file without a block while another stream writes it. A client does that after its own stream has failed.
    async fn check_no_stream(&self, path: &str, writer: &NamedWriter, inode: InodeId) -> Result<()> {
        let Ok(granted_file) = writer.file_and_grant(inode, false).await else { return Ok(()) };
        if granted_file.1.is_some_and(|grant| self.state.streams.has_grant(inode, grant.number)) {
            return Err(written_by_another_stream(path));
        }
        check_unwritten(path, &granted_file)
    }

    pub(crate) async fn renew_lease(&self, writer: TextMessage) -> Result<Empty> {
        Ok(self.writer(&writer.text).renew().await.map(|()| Empty {})?)
    }

    pub(crate) async fn recover_lease(&self, request: PathRequest) -> Result<BoolResponse> {
        Ok(BoolResponse { result: self.client().start_lease_recovery(self.place(&request.path).await?).await? })
    }

    pub(crate) async fn is_file_closed(&self, request: PathRequest) -> Result<BoolResponse> {
        let file = self.file(&request.path).await?;
        let is_open = self.relay.is_open_for_writing(&file).await.map_err(|error| error.about(&request.path))?;
        Ok(BoolResponse { result: !is_open })
    }

    /// Needs no recovery of a last block, so the result is always `true`.
    pub(crate) async fn truncate(&self, request: PathAndNumber) -> Result<BoolResponse> {
        let file = self.file(&request.path).await?;
        let length = request.number;
        if length > file.length.get() {
            let message = format!(
                "Cannot truncate to a larger file size. Current size: {}, truncate size: {length}.",
                file.length.get()
            );
            return Err(ExceptionClass::IllegalArgument.with(message));
        }
        self.relay.check_no_writer_handle(&file).await.map_err(|error| error.about(&request.path))?;
        self.client()
            .shrink(file.inode, length, ContentOptions::default())
            .await
            .map_err(|error| error.about(&request.path))?;
        Ok(BoolResponse { result: true })
    }

    pub(crate) async fn concat(&self, request: ConcatRequest) -> Result<Empty> {
        let mut sources = Vec::with_capacity(request.sources.len());
        for source in &request.sources {
            sources.push(self.place(source).await?);
        }
        match self.client().concat(self.place(&request.target).await?, &sources, ContentOptions::default()).await {
            Err(error) if error.code() == Code::NotFound => Err(ExceptionClass::FileNotFound.with(error.brief())),
            joined => Ok(joined.map(|_| Empty {})?),
        }
    }

    /// Gateways verify what they read, so the bytes were damaged on the way to the client.
    pub(crate) async fn report_bad_blocks(&self, request: BadBlocksRequest) -> Result<Empty> {
        self.state.metrics.failed_transfers.inc();
        warn!(client = %self.endpoints.client, blocks = request.blocks.len(), "a client received damaged bytes; check the network");
        Ok(Empty {})
    }

    pub(crate) async fn open_files(&self, request: OpenFilesRequest) -> Result<OpenFilesResponse> {
        if request.kinds.iter().any(|kind| *kind != ALL_OPEN_FILES) && !request.kinds.contains(&ALL_OPEN_FILES) {
            return Err(
                ExceptionClass::Unsupported.with("`ashlar admin job ls` shows the files that block a decommission")
            );
        }
        let mut after = InodeId::new(request.after);
        let mut files = Vec::new();
        while files.is_empty() {
            let page = self.client().leased_files(after).await?;
            let Some(last) = page.last() else { break };
            after = last.inode;
            files.extend(page.into_iter().filter_map(|file| {
                let path = paths::escape(&file.path?);
                let is_selected = path.starts_with(request.path());
                is_selected.then(|| OpenFile {
                    id: file.inode.get(),
                    path,
                    client: file.holder,
                    machine: String::new(),
                })
            }));
        }
        Ok(OpenFilesResponse { more: !files.is_empty(), files, kinds: request.kinds })
    }
}

/// Returns the pool of a stream from its last block, if it has one.
fn pool_of(inode: InodeId, last: Option<&Block>) -> BlockPool {
    BlockPool { inode, grant: last.and_then(|block| BlockPool::from_block(block).ok()?.grant) }
}

/// Rejects a stream without a block, which cannot name its grant, if another stream has written under the current
/// grant.
fn check_unwritten(path: &str, (file, grant): &GrantedFile) -> Result<()> {
    match grant {
        Some(grant) if grant.has_streamed || grant.start != file.length.get() => Err(written_by_another_stream(path)),
        _ => Ok(()),
    }
}

fn written_by_another_stream(path: &str) -> Exception {
    ExceptionClass::LeaseExpired.with(format!("{path} is being written by another stream of this client"))
}

/// Refuses to go on if the file does not end where the client's last block does.
fn check_end(path: &str, file: &Attributes, last: Option<&Block>) -> Result<()> {
    match last.map(|block| block.id.saturating_add(block.length())).filter(|end| *end != file.length.get()) {
        Some(end) => {
            Err(ExceptionClass::Io
                .with(format!("{path} has {} bytes, but its writer has sent {end}", file.length.get())))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request() -> CreateRequest {
        CreateRequest { replication: 3, ..CreateRequest::default() }
    }

    #[test]
    fn only_the_overwrite_flag_replaces_a_file() {
        let overwrites = |flags| Call::create_options(&CreateRequest { flags, ..request() }).expect("valid").overwrite;
        assert_eq!([0x01, 0x02, 0x03, 0x11].map(overwrites), [false, true, true, false]);
    }

    #[test]
    fn block_size_is_rounded_up_without_overflow() {
        for (block_size, expected) in [(512, 4096), (4096, 4096), (4097, 8192), (u64::MAX, u64::MAX)] {
            let options = Call::create_options(&CreateRequest { block_size, ..request() }).expect("valid");
            assert_eq!(options.block_size, Some(ByteSize::new(expected)));
        }
    }

    #[test]
    fn erasure_coding_policy_is_refused() {
        for (policy, expected) in [("replication", None), ("RS-6-3-1024k", Some(ExceptionClass::Unsupported))] {
            let options = Call::create_options(&CreateRequest { erasure_coding: Some(policy.to_owned()), ..request() });
            assert_eq!(options.err().map(|error| error.class), expected);
        }
    }
}
