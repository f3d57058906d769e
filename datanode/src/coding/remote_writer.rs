//! Writes a replica to another datanode, as a client does with a pipeline of one hop.

use std::collections::VecDeque;
use std::time::Instant;

use bytes::Bytes;
use tokio::time::timeout;
use transfer::machine::{WriterInput, WriterOutput};
use transfer::{Control, DurabilityLevel, Frame, Hop, STALLED_AFTER, WriteMachine, WriterOptions};
use types::token::Token;
use types::{ByteSize, Code};

use crate::connection::{ConnectionError, DatanodePeer, TransferConnection};
use crate::node::NodeContext;
use crate::stripe::StripeBlock;

/// The most bytes that remain unacknowledged after a write.
const WINDOW: usize = 2 << 20;

/// A replica that is being written on another datanode. Any failure is final.
pub(super) struct RemoteWriter {
    writer: WriteMachine,
    peer: DatanodePeer,
    connection: TransferConnection,
    started: Instant,
    is_finished: bool,
}

impl RemoteWriter {
    /// Creates the replica, and waits until the datanode accepts data for it.
    pub(super) async fn open(
        node: &NodeContext,
        block: &StripeBlock,
        hop: Hop,
        token: Token,
    ) -> Result<Self, (Code, String)> {
        let peer = DatanodePeer::from(&hop);
        let connection = node.peers.open(peer).await.map_err(|error| describe(peer, &error))?;
        let options = WriterOptions::new(block.id, DurabilityLevel::Close, ByteSize::new(block.length));
        let writer = WriteMachine::new(options, (block.generation, token), vec![hop], node.buffers.clone());
        let mut this = Self { writer, peer, connection, started: Instant::now(), is_finished: false };
        this.handle(WriterInput::Start).await?;
        while this.receive().await? != Control::Ready {}
        Ok(this)
    }

    pub(super) async fn write(&mut self, bytes: Bytes) -> Result<(), (Code, String)> {
        self.handle(WriterInput::Write(bytes)).await?;
        while self.writer.outstanding() > WINDOW {
            self.receive().await?;
        }
        Ok(())
    }

    /// Waits until the replica is final and synced.
    pub(super) async fn finish(mut self, node: &NodeContext) -> Result<(), (Code, String)> {
        self.handle(WriterInput::Finish).await?;
        while !self.is_finished {
            self.receive().await?;
        }
        node.peers.release(self.peer, self.connection);
        Ok(())
    }

    async fn receive(&mut self) -> Result<Control, (Code, String)> {
        let error = match timeout(STALLED_AFTER, self.connection.reader.next()).await {
            Ok(Ok(Some(Frame::Control(control)))) => {
                return self.handle(WriterInput::Frame(control.clone())).await.map(|()| control);
            }
            Ok(Ok(Some(Frame::Packet(_) | Frame::Piece(_)))) => ConnectionError::DataWithoutRequest,
            Ok(Ok(None)) => ConnectionError::Closed,
            Ok(Err(error)) => error,
            Err(_) => ConnectionError::TimedOut { description: "waiting for an acknowledgement" },
        };
        Err(describe(self.peer, &error))
    }

    async fn handle(&mut self, input: WriterInput) -> Result<(), (Code, String)> {
        let mut outputs = VecDeque::from(self.writer.handle(self.started.elapsed(), input));
        while let Some(output) = outputs.pop_front() {
            let mut sent = Ok(());
            match output {
                WriterOutput::Connect(_) => {
                    outputs.extend(self.writer.handle(self.started.elapsed(), WriterInput::Connected));
                }
                WriterOutput::Send(Frame::Control(control)) => sent = self.connection.writer.send(&control).await,
                WriterOutput::Send(Frame::Packet(packet)) => sent = self.connection.writer.send_packet(&packet).await,
                WriterOutput::Send(Frame::Piece(_)) => unreachable!("a writer sends no pieces"),
                WriterOutput::Finished { .. } => self.is_finished = true,
                WriterOutput::Lost { failed, .. } | WriterOutput::Broken { failed } => {
                    sent = Err(ConnectionError::Refused(failed));
                }
                WriterOutput::Disconnect | WriterOutput::Acked { .. } | WriterOutput::Flushed { .. } => {}
            }
            sent.map_err(|error| describe(self.peer, &error))?;
        }
        Ok(())
    }
}

fn describe(peer: DatanodePeer, error: &ConnectionError) -> (Code, String) {
    (error.code(), format!("datanode {}: {error}", peer.address))
}
