//! Keeps the connections to the brokers, and replaces them when one is silent.
//!
//! The library has no timeouts, tries brokers in a random order, and learns of a new leader only from an error. A frozen host sends
//! none. So all bootstrap servers are tried at once, and a leader that is slow to acknowledge must answer a new connection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use chrono::DateTime;
use futures::future::{join_all, select_ok};
use rskafka::BackoffConfig;
use rskafka::client::error::{Error as KafkaError, ProtocolError};
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::client::{Client, ClientBuilder, Credentials, SaslConfig};
use rskafka::record::Record;
use rustls::ClientConfig;
use tokio::sync::{Mutex, OnceCell};
use tokio::time::{sleep, timeout};

use super::{KafkaLogin, KafkaSettings, SaslMechanism};
use crate::error::TargetError;
use crate::sink::{MessageSink, TargetMessage};

/// The time for which the library retries. Later attempts are the caller's, which reports the errors.
const RETRY_DEADLINE: Duration = Duration::from_secs(1);
/// The maximum size of a broker's response. The largest is the list of all topics.
const MAX_RESPONSE: usize = 32 << 20;
/// The age at which the connections are replaced, so that new partitions are used. Kafka's own producer has the same interval.
const MAX_AGE: Duration = Duration::from_secs(300);
/// The time for a connection to a leader in the first attempt of a send, and in later ones. A distant broker needs the second.
const CONNECT_TIMEOUTS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(3)];
/// The time without an acknowledgement after which the leader is probed. It may only be throttling, or waiting for a follower.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct KafkaSink {
    settings: KafkaSettings,
    tls: Arc<ClientConfig>,
    producer: Mutex<Option<Arc<TopicProducer>>>,
}

impl KafkaSink {
    pub(super) fn new(settings: KafkaSettings, tls: Arc<ClientConfig>) -> Self {
        Self { settings, tls, producer: Mutex::default() }
    }

    async fn producer(&self) -> Result<Arc<TopicProducer>, TargetError> {
        let mut current = self.producer.lock().await;
        if let Some(producer) = current.as_ref().filter(|producer| producer.created.elapsed() < MAX_AGE) {
            return Ok(Arc::clone(producer));
        }
        let attempts = self.settings.brokers.iter().map(|broker| Box::pin(self.connect(broker)));
        let ((client, partitions), _) = select_ok(attempts).await?;
        let topic = self.settings.topic.clone();
        if partitions == 0 {
            return Err(TargetError::NoTopic(topic));
        }
        let partitions = std::iter::repeat_with(OnceCell::new).take(partitions).collect();
        Ok(Arc::clone(current.insert(Arc::new(TopicProducer { client, topic, partitions, created: Instant::now() }))))
    }

    /// Makes the next send connect again, unless another one has done so.
    async fn discard(&self, producer: &Arc<TopicProducer>) {
        self.producer.lock().await.take_if(|current| Arc::ptr_eq(current, producer));
    }

    /// Returns a client that reads the metadata from one broker, and the number of partitions of the topic.
    async fn connect(&self, broker: &str) -> Result<(Client, usize), TargetError> {
        let KafkaSettings { topic, tls, login, .. } = &self.settings;
        let backoff = BackoffConfig { deadline: Some(RETRY_DEADLINE), ..BackoffConfig::default() };
        let builder = ClientBuilder::new(vec![broker.to_owned()]).client_id("ashlar");
        let mut builder = builder.max_message_size(MAX_RESPONSE).backoff_config(backoff);
        if *tls {
            builder = builder.tls_config(Arc::clone(&self.tls));
        }
        if let Some(KafkaLogin { mechanism, user, password }) = login.clone() {
            let credentials = Credentials::new(user, password.0);
            builder = builder.sasl_config(match mechanism {
                SaslMechanism::Plain => SaslConfig::Plain(credentials),
                SaslMechanism::ScramSha256 => SaslConfig::ScramSha256(credentials),
                SaslMechanism::ScramSha512 => SaslConfig::ScramSha512(credentials),
            });
        }
        let client = builder.build().await.map_err(TargetError::transport)?;
        let topics = client.list_topics().await.map_err(TargetError::transport)?;
        let partitions = topics.iter().find(|found| found.name == *topic).map_or(0, |found| found.partitions.len());
        Ok((client, partitions))
    }
}

#[async_trait::async_trait]
impl MessageSink for KafkaSink {
    async fn send(&self, mut messages: Vec<TargetMessage<'_>>) -> Result<(), TargetError> {
        let [mut connect_timeout, later_timeout] = CONNECT_TIMEOUTS;
        while !messages.is_empty() {
            let producer = self.producer().await?;
            let mut batches: BTreeMap<usize, Vec<TargetMessage<'_>>> = BTreeMap::new();
            for message in std::mem::take(&mut messages) {
                batches
                    .entry(crc32fast::hash(message.key) as usize % producer.partitions.len())
                    .or_default()
                    .push(message);
            }
            let sends = batches.iter().map(|(partition, batch)| producer.produce(*partition, batch, connect_timeout));
            let results = join_all(sends).await;
            if results.iter().any(|result| !matches!(result, Ok(()) | Err(PartitionFailure::TooLarge))) {
                self.discard(&producer).await;
            }
            for (batch, result) in batches.into_values().zip(results) {
                match result {
                    Ok(()) => {}
                    Err(PartitionFailure::SilentLeader) => messages.extend(batch),
                    Err(PartitionFailure::TooLarge) => return Err(TargetError::TooLarge),
                    Err(PartitionFailure::Other(error)) => return Err(error),
                }
            }
            connect_timeout = later_timeout;
        }
        Ok(())
    }
}

enum PartitionFailure {
    SilentLeader,
    TooLarge,
    Other(TargetError),
}

impl From<KafkaError> for PartitionFailure {
    fn from(error: KafkaError) -> Self {
        match error {
            KafkaError::ServerError {
                protocol_error: ProtocolError::MessageTooLarge | ProtocolError::RecordListTooLarge,
                ..
            } => Self::TooLarge,
            error => Self::Other(TargetError::transport(error)),
        }
    }
}

struct TopicProducer {
    client: Client,
    topic: String,
    /// Each has a connection of its own, which is opened on its first use.
    partitions: Vec<OnceCell<PartitionClient>>,
    created: Instant,
}

impl TopicProducer {
    async fn produce(
        &self,
        partition: usize,
        messages: &[TargetMessage<'_>],
        connect_timeout: Duration,
    ) -> Result<(), PartitionFailure> {
        // A broker may refuse or expire a record with the time of an old change.
        let timestamp = DateTime::UNIX_EPOCH + UNIX_EPOCH.elapsed().unwrap_or_default();
        let records = messages.iter().map(|TargetMessage { key, body }| Record {
            key: Some(key.to_vec()),
            value: Some(body.clone().into()),
            headers: BTreeMap::new(),
            timestamp,
        });
        let records = records.collect();
        let client = self.partitions[partition].get_or_try_init(|| self.connect(partition, connect_timeout)).await?;
        tokio::select! {
            result = client.produce(records, Compression::NoCompression) => Ok(result.map(drop)?),
            () = self.wait_for_silence(partition, connect_timeout) => Err(PartitionFailure::SilentLeader),
        }
    }

    async fn connect(&self, partition: usize, limit: Duration) -> Result<PartitionClient, PartitionFailure> {
        let client = self.client.partition_client(self.topic.clone(), partition as i32, UnknownTopicHandling::Retry);
        Ok(timeout(limit, client).await.map_err(|_| PartitionFailure::SilentLeader)??)
    }

    async fn wait_for_silence(&self, partition: usize, connect_timeout: Duration) {
        loop {
            sleep(PROBE_INTERVAL).await;
            if let Err(PartitionFailure::SilentLeader) = self.connect(partition, connect_timeout).await {
                return;
            }
        }
    }
}
