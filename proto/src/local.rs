//! The interface between a namenode and a client in the same process.

use std::fmt::Debug;
use std::pin::Pin;

use tonic::Status;
use tonic::codegen::BoxFuture;
use tonic::codegen::tokio_stream::Stream;

use crate::v1;

/// One direction of a metadata stream, over the network or within a process.
pub type MessageStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send + Sync>>;

/// A namenode that runs in the process of its client.
pub trait LocalNamenode: Debug + Send + Sync {
    /// Returns the number of this member.
    fn member(&self) -> u64;

    /// Returns the number of the leader, if this member knows one.
    fn leader(&self) -> Option<u64>;

    /// Returns the address at which other processes reach this member.
    fn address(&self) -> &str;

    /// Calls `Metadata/Stream` with the credentials of the process. The stream is served on the caller's runtime.
    fn stream(&self, batches: MessageStream<v1::OpBatch>) -> BoxFuture<MessageStream<v1::ReplyBatch>, Status>;
}
