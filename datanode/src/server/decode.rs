//! Serves a read from the decoder of this datanode. The reader receives the same frames as from a replica.

use std::sync::Arc;

use tokio::time::timeout;
use tracing::warn;
use transfer::{ALIVE_EVERY, Alive, Control, Failed, Read, ReadPiece};

use crate::coding::{DecodeError, DecodedRead};
use crate::connection::{ConnectionError, TransferConnection};
use crate::node::NodeContext;
use crate::range::reply_to;

#[derive(Debug, thiserror::Error)]
enum ServeError {
    #[error(transparent)]
    Reader(#[from] ConnectionError),
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

/// Serves a request whose token is valid. The connection remains usable after a failure to decode.
pub(super) async fn serve(
    node: &Arc<NodeContext>,
    client: &mut TransferConnection,
    request: &Read,
    is_client: bool,
) -> Result<(), ConnectionError> {
    match send_pieces(node, client, request, is_client).await {
        Ok(()) => {
            node.metrics.count_decoded_read(None);
            Ok(())
        }
        Err(ServeError::Reader(error)) => Err(error),
        Err(ServeError::Decode(error)) => {
            if !matches!(error, DecodeError::Busy) {
                warn!(block = %request.block, %error, "cannot decode a block");
            }
            node.metrics.count_decoded_read(Some(error.code()));
            client.writer.send(&Control::Failed(Failed::new(request.storage, error.code(), error))).await
        }
    }
}

async fn send_pieces(
    node: &Arc<NodeContext>,
    client: &mut TransferConnection,
    request: &Read,
    is_client: bool,
) -> Result<(), ServeError> {
    let mut read = keep_alive(client, DecodedRead::open(node, request, is_client)).await?;
    let reply = reply_to(request, read.block_length(), true);
    keep_alive(client, read.start(reply.offset.get()..reply.offset.get() + reply.length.get())).await?;
    client.writer.send(&Control::ReadReply(reply)).await?;
    loop {
        let pieces = keep_alive(client, read.next()).await?;
        if pieces.is_empty() {
            return Ok(());
        }
        for ReadPiece { offset, words: checksums, data } in pieces {
            client.writer.send_parts([&ReadPiece::head(offset, data.len()), &checksums, &data]).await?;
            node.metrics.decoded.inc_by(data.len() as u64);
            node.metrics.sent.inc_by(data.len() as u64);
        }
    }
}

/// Sends `Alive` until the work is done, so that a reader that waits for a slot does not time out.
async fn keep_alive<T>(
    client: &mut TransferConnection,
    work: impl Future<Output = Result<T, DecodeError>>,
) -> Result<T, ServeError> {
    tokio::pin!(work);
    loop {
        match timeout(ALIVE_EVERY, &mut work).await {
            Ok(result) => return Ok(result?),
            Err(_) => client.writer.send(&Control::Alive(Alive::default())).await?,
        }
    }
}
