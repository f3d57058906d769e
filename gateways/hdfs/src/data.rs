//! A connection of the data transfer protocol: reads, writes and checksums of blocks.

mod acks;
pub(crate) mod read;
mod sasl;
mod tail;
mod write;

use client::{Relay, Timestamp};
use http_listener::ConnectionSlot;
use tokio::net::TcpStream;
use tracing::info;

use crate::identity::validity::Validity;
use crate::identity::{Endpoints, block_token};
use crate::operations::GatewayState;
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::frames::{self, DataRequest};
use crate::protocol::messages::{Block, BlockClaims, BlockHeader, BlockResponse, Status};
use crate::protocol::reader::{self, FrameReader, FrameWriter};

struct DataConnection<'a> {
    state: &'a GatewayState,
    slot: ConnectionSlot,
    reader: FrameReader,
    writer: FrameWriter,
    /// Whether the request in progress has had its response, so that an error cannot be sent as one.
    has_responded: bool,
    /// Whether requests are refused until SASL has protected the connection.
    needs_protection: bool,
    last_read: Option<read::OpenBlock>,
}

pub(crate) async fn serve(state: &GatewayState, stream: TcpStream, endpoints: Endpoints, slot: ConnectionSlot) {
    let (reader, writer) = reader::split(stream, state.settings().idle_timeout);
    let needs_protection = !state.identity.allows_plaintext(&endpoints);
    let mut connection =
        DataConnection { state, slot, reader, writer, has_responded: false, needs_protection, last_read: None };
    let Err(error) = connection.serve_requests().await else { return };
    state.metrics.failed_transfers.inc();
    if error.class == ExceptionClass::Sasl && connection.reader.is_protected() {
        state.metrics.invalid_messages.inc();
    }
    info!(client = %endpoints.client, %error, "transfer failed");
    let status = match error.class {
        ExceptionClass::InvalidToken => Status::ErrorAccessToken,
        ExceptionClass::Unsupported => Status::ErrorUnsupported,
        _ => Status::Error,
    };
    if !connection.has_responded {
        connection
            .respond(status, BlockResponse { message: Some(error.message), ..BlockResponse::default() })
            .await
            .ok();
    }
    connection.reader.linger(connection.writer).await;
}

impl DataConnection<'_> {
    async fn serve_requests(&mut self) -> Result<()> {
        let mut timeout = self.state.settings().header_timeout;
        let mut has_negotiated = false;
        loop {
            self.has_responded = false;
            let request = tokio::time::timeout(timeout, self.reader.next(frames::data_request));
            let Some(Ok(request)) = self.state.stop.run_until_cancelled(request).await else { return Ok(()) };
            let can_continue = match request? {
                None => false,
                Some(DataRequest::Sasl) if has_negotiated => {
                    return Err(ExceptionClass::Protocol.with("SASL has already been negotiated"));
                }
                Some(DataRequest::Sasl) => {
                    has_negotiated = true;
                    self.negotiate().await.map(|()| true)?
                }
                Some(_) if self.needs_protection && !has_negotiated => {
                    let message = "the gateway requires protected data connections; set dfs.data.transfer.protection";
                    return Err(ExceptionClass::AccessControl.with(message));
                }
                Some(DataRequest::Read(request)) => {
                    timeout = self.state.settings().idle_timeout;
                    // Clients expect that a connection which they have kept may be closed.
                    self.read_block(request).await? && !self.slot.should_yield()
                }
                Some(DataRequest::Checksum(request)) => self.checksum_block(request).await.map(|()| true)?,
                Some(DataRequest::Write(request)) => self.write_block(request).await.map(|()| false)?,
                // The new location needs no copy: every gateway sees the same bytes.
                Some(DataRequest::Transfer(request)) => {
                    self.authorize(&request.header.base).await?;
                    self.respond(Status::Success, BlockResponse::default()).await.map(|()| false)?
                }
                Some(DataRequest::Unsupported(operation)) => {
                    return Err(ExceptionClass::Unsupported
                        .with(format!("the data transfer operation {operation} is not supported")));
                }
            };
            if !can_continue {
                return Ok(());
            }
        }
    }

    /// Verifies the token of a request, and returns its claims and a handle that acts for its user.
    async fn authorize(&self, header: &BlockHeader) -> Result<(BlockClaims, Relay)> {
        let identity = &self.state.identity;
        let claims = block_token::verify(&identity.keys, header.token.as_ref())?;
        if !is_for_block(&claims, &header.block) {
            return Err(ExceptionClass::InvalidToken.with("the block token is for another block"));
        }
        let validity = claims.user_epoch.map(Timestamp::from_nanos).map_or(Validity::Unconditional, Validity::Epoch);
        let user = identity.accounts.find_valid(&claims.user, validity).await?.user;
        self.slot.assign(user.uid);
        Ok((claims, identity.relay.acting_for(user, None)))
    }

    async fn respond(&mut self, status: Status, response: BlockResponse) -> Result<()> {
        self.has_responded = true;
        self.writer
            .send_message(&BlockResponse { status: status.into(), first_bad_link: Some(String::new()), ..response })
            .await
    }
}

fn is_for_block(claims: &BlockClaims, block: &Block) -> bool {
    block.id == claims.start && block.pool.ends_with(&format!("-{}", claims.inode))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_covers_one_block_of_one_file() {
        let claims = BlockClaims { inode: 7, start: 4096, ..BlockClaims::default() };
        for (pool, id, expected) in
            [("BP-c-7", 4096, true), ("BP-c-g2-7", 4096, true), ("BP-c-7", 0, false), ("BP-c-17", 4096, false)]
        {
            let block = Block { pool: pool.to_owned(), id, ..Block::default() };
            assert_eq!(is_for_block(&claims, &block), expected, "{block:?}");
        }
    }
}
