//! A connection of the data transfer protocol: reads, writes and checksums of blocks.

mod acks;
pub(crate) mod read;
mod tail;
mod write;

use std::net::SocketAddr;

use client::Relay;
use tokio::net::TcpStream;
use tracing::{debug, info};

use crate::identity::block_token;
use crate::identity::digest::DigestExchange;
use crate::operations::GatewayState;
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::frames::{self, DataRequest};
use crate::protocol::messages::{Block, BlockClaims, BlockHeader, BlockResponse, DataSaslMessage, Status};
use crate::protocol::reader::{self, FrameReader, FrameWriter};

const SASL_ERROR: u32 = 2;

struct DataConnection<'a> {
    state: &'a GatewayState,
    reader: FrameReader,
    writer: FrameWriter,
    /// Whether the request in progress has had its response, so that an error cannot be sent as one.
    has_responded: bool,
    last_read: Option<read::OpenBlock>,
}

pub(crate) async fn serve(state: &GatewayState, stream: TcpStream, client: SocketAddr) {
    let (reader, writer) = reader::split(stream, state.settings().idle_timeout);
    let mut connection = DataConnection { state, reader, writer, has_responded: false, last_read: None };
    let Err(error) = connection.serve_requests().await else { return };
    state.metrics.failed_transfers.inc();
    info!(%client, %error, "transfer failed");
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
        loop {
            self.has_responded = false;
            let request = tokio::time::timeout(timeout, self.reader.next(frames::data_request));
            let Some(Ok(request)) = self.state.stop.run_until_cancelled(request).await else { return Ok(()) };
            let can_continue = match request? {
                None => false,
                Some(DataRequest::Sasl) => self.negotiate().await.map(|()| true)?,
                Some(DataRequest::Read(request)) => {
                    timeout = self.state.settings().idle_timeout;
                    self.read_block(request).await?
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
        let claims = block_token::verify(&identity.key, header.token.as_ref())?;
        if !is_for_block(&claims, &header.block) {
            return Err(ExceptionClass::InvalidToken.with("the block token is for another block"));
        }
        let user = identity.accounts.find(&claims.user).await?.user;
        Ok((claims, identity.relay.acting_for(user, None)))
    }

    async fn respond(&mut self, status: Status, response: BlockResponse) -> Result<()> {
        self.has_responded = true;
        self.writer
            .send_message(&BlockResponse { status: status.into(), first_bad_link: Some(String::new()), ..response })
            .await
    }

    /// Proves to a client with `dfs.data.transfer.protection` that this is a gateway. Each request still has its token.
    async fn negotiate(&mut self) -> Result<()> {
        let timeout = self.state.settings().header_timeout;
        let key = &self.state.identity.key;
        let step = |payload| DataSaslMessage { status: 0, payload: Some(payload), message: None };
        let digest = DigestExchange::new("0");
        self.has_responded = true;
        self.reader.expect(frames::message::<DataSaslMessage>, timeout).await?;
        self.writer.send_message(&step(digest.challenge())).await?;
        let response = self.reader.expect(frames::message::<DataSaslMessage>, timeout).await?;
        match digest.verify(response.payload(), |identifier| block_token::password_of(key, identifier).to_vec()) {
            Ok((_, proof)) => self.writer.send_message(&step(proof)).await,
            Err(error) => {
                debug!(%error, "SASL failed on a data connection");
                self.writer
                    .send_message(&DataSaslMessage {
                        status: SASL_ERROR,
                        payload: None,
                        message: Some(error.to_string()),
                    })
                    .await?;
                Err(error)
            }
        }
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
