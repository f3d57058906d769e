//! The interface that all kinds of target share.

use std::fmt;
use std::time::Duration;

use crate::error::TargetError;

const DEFAULT_TIMEOUT_SECONDS: u16 = 20;
const MAX_TIMEOUT_SECONDS: u16 = 900;

/// Returns the time for one send, including the connection.
pub(crate) fn timeout_of(seconds: Option<u16>) -> Result<Duration, TargetError> {
    match seconds.unwrap_or(DEFAULT_TIMEOUT_SECONDS) {
        seconds @ 1..=MAX_TIMEOUT_SECONDS => Ok(Duration::from_secs(seconds.into())),
        _ => Err(TargetError::Settings("the timeout must be between 1 second and 15 minutes")),
    }
}

/// One notification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventRecord {
    /// The bucket and the key. Records with the same value keep their order in Kafka.
    pub key: Vec<u8>,
    /// An element of the array `Records`.
    pub json: String,
}

/// The body of one request, or the value of one Kafka record.
pub(crate) struct TargetMessage<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) body: String,
}

/// A protocol by which messages reach a target.
#[async_trait::async_trait]
pub(crate) trait MessageSink: Send + Sync {
    /// Returns when the target has acknowledged all messages.
    async fn send(&self, messages: Vec<TargetMessage<'_>>) -> Result<(), TargetError>;
}

/// A sender to one target. It connects on its first use, keeps its connections, and can be used concurrently.
pub struct TargetSender {
    pub(crate) sink: Box<dyn MessageSink>,
    pub(crate) records_per_message: usize,
    pub(crate) messages_per_send: usize,
    pub(crate) parallel: usize,
    pub(crate) timeout: Duration,
}

impl fmt::Debug for TargetSender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TargetSender").finish_non_exhaustive()
    }
}

impl TargetSender {
    /// Returns the number of records that the target accepts in one round trip.
    pub const fn batch_size(&self) -> usize {
        self.records_per_message * self.messages_per_send
    }

    /// Returns the number of requests that one subscription may have in flight.
    pub const fn parallel(&self) -> usize {
        self.parallel
    }

    pub const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Sends at most [`Self::batch_size`] records. After an error, the target may have any of them.
    pub async fn send(&self, records: &[EventRecord]) -> Result<(), TargetError> {
        let messages = records.chunks(self.records_per_message).map(|records| {
            let elements: Vec<_> = records.iter().map(|record| record.json.as_str()).collect();
            TargetMessage { key: &records[0].key, body: format!(r#"{{"Records":[{}]}}"#, elements.join(",")) }
        });
        let messages = messages.collect();
        self.send_messages(messages).await
    }

    /// Sends a test event. Its empty `Records` lets a consumer ignore it without a special case.
    pub async fn send_test(&self) -> Result<(), TargetError> {
        let body = r#"{"Service":"Ashlar","Event":"s3:TestEvent","Records":[]}"#.to_owned();
        self.send_messages(vec![TargetMessage { key: b"s3:TestEvent", body }]).await
    }

    async fn send_messages(&self, messages: Vec<TargetMessage<'_>>) -> Result<(), TargetError> {
        tokio::time::timeout(self.timeout, self.sink.send(messages))
            .await
            .map_err(|_| TargetError::Timeout(self.timeout))?
    }
}
