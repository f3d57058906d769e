//! Produces messages to a Kafka topic, with `acks=all`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use chrono::DateTime;
use futures::future::try_join_all;
use http::uri::Authority;
use rskafka::BackoffConfig;
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::client::{Client, ClientBuilder, Credentials, SaslConfig};
use rskafka::record::Record;
use rustls::ClientConfig;
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;

use crate::credential::TargetCredential;
use crate::error::TargetError;
use crate::sink::{MessageSink, TargetMessage, TargetSender};
use crate::trust;

/// With keys of 1,024 bytes, a batch stays below the default `message.max.bytes` of a broker.
const RECORDS_PER_SEND: usize = 128;
/// The time for which the library retries. Later attempts are the caller's, which reports the errors.
const RETRY_DEADLINE: Duration = Duration::from_secs(1);
/// The maximum size of a broker's response. The largest is the list of all topics.
const MAX_RESPONSE: usize = 32 << 20;
const MAX_TOPIC: usize = 249;

/// The settings of a Kafka topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KafkaSettings {
    /// The bootstrap servers, as `host:port`.
    pub brokers: Vec<String>,
    pub topic: String,
    pub tls: bool,
    /// The trusted certificates in PEM, instead of those of the system.
    pub authorities: Option<String>,
    pub login: Option<KafkaLogin>,
}

/// The SASL credentials of a producer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KafkaLogin {
    pub mechanism: SaslMechanism,
    pub user: String,
    pub password: TargetCredential,
}

/// A SASL mechanism that uses a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SaslMechanism {
    Plain,
    ScramSha256,
    ScramSha512,
}

impl KafkaSettings {
    pub(crate) fn description(&self) -> String {
        format!("kafka://{}/{}", self.brokers.join(","), self.topic)
    }

    pub(crate) fn sender(&self) -> Result<TargetSender, TargetError> {
        let is_address = |broker: &String| {
            !broker.contains('@') && broker.parse().is_ok_and(|address: Authority| address.port().is_some())
        };
        if self.brokers.is_empty() || !self.brokers.iter().all(is_address) {
            return Err(TargetError::Settings("each broker must have the form HOST:PORT"));
        }
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if !(1..=MAX_TOPIC).contains(&self.topic.len()) || !self.topic.bytes().all(is_legal) {
            return Err(TargetError::Settings("a topic has 1 to 249 letters, digits, dots, hyphens and underscores"));
        }
        let tls = Arc::new(trust::client_config(self.tls, self.authorities.as_deref())?);
        let sink = Box::new(KafkaSink { settings: self.clone(), tls, producer: OnceCell::new() });
        Ok(TargetSender { sink, records_per_message: 1, messages_per_send: RECORDS_PER_SEND })
    }
}

struct KafkaSink {
    settings: KafkaSettings,
    tls: Arc<ClientConfig>,
    producer: OnceCell<TopicProducer>,
}

impl KafkaSink {
    async fn connect(&self) -> Result<TopicProducer, TargetError> {
        let KafkaSettings { brokers, topic, tls, login, .. } = self.settings.clone();
        let backoff = BackoffConfig { deadline: Some(RETRY_DEADLINE), ..BackoffConfig::default() };
        let mut builder =
            ClientBuilder::new(brokers).client_id("ashlar").max_message_size(MAX_RESPONSE).backoff_config(backoff);
        if tls {
            builder = builder.tls_config(Arc::clone(&self.tls));
        }
        if let Some(KafkaLogin { mechanism, user, password }) = login {
            let credentials = Credentials::new(user, password.0);
            builder = builder.sasl_config(match mechanism {
                SaslMechanism::Plain => SaslConfig::Plain(credentials),
                SaslMechanism::ScramSha256 => SaslConfig::ScramSha256(credentials),
                SaslMechanism::ScramSha512 => SaslConfig::ScramSha512(credentials),
            });
        }
        let client = builder.build().await.map_err(TargetError::transport)?;
        let topics = client.list_topics().await.map_err(TargetError::transport)?;
        let Some(found) = topics.iter().find(|found| found.name == topic && !found.partitions.is_empty()) else {
            return Err(TargetError::NoTopic(topic));
        };
        Ok(TopicProducer { client, topic, partitions: found.partitions.iter().map(|_| OnceCell::new()).collect() })
    }
}

#[async_trait::async_trait]
impl MessageSink for KafkaSink {
    async fn send(&mut self, messages: Vec<TargetMessage<'_>>) -> Result<(), TargetError> {
        let producer = self.producer.get_or_try_init(|| self.connect()).await?;
        // A broker may refuse or expire a record with the time of an old change.
        let timestamp = DateTime::UNIX_EPOCH + UNIX_EPOCH.elapsed().unwrap_or_default();
        let mut batches: BTreeMap<usize, Vec<Record>> = BTreeMap::new();
        for TargetMessage { key, body } in messages {
            let record =
                Record { key: Some(key.to_vec()), value: Some(body.into()), headers: BTreeMap::new(), timestamp };
            batches.entry(crc32fast::hash(key) as usize % producer.partitions.len()).or_default().push(record);
        }
        try_join_all(batches.into_iter().map(|(partition, records)| producer.produce(partition, records)))
            .await
            .map(drop)
    }
}

struct TopicProducer {
    client: Client,
    topic: String,
    /// Each has a connection of its own, which is opened on its first use.
    partitions: Vec<OnceCell<PartitionClient>>,
}

impl TopicProducer {
    async fn produce(&self, partition: usize, records: Vec<Record>) -> Result<(), TargetError> {
        let connect =
            || self.client.partition_client(self.topic.clone(), partition as i32, UnknownTopicHandling::Retry);
        let client = self.partitions[partition].get_or_try_init(connect).await.map_err(TargetError::transport)?;
        client.produce(records, Compression::NoCompression).await.map(drop).map_err(TargetError::transport)
    }
}
