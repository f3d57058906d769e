//! Produces messages to a Kafka topic, with `acks=all`.

mod producer;

use std::sync::Arc;

use http::uri::Authority;
use serde::{Deserialize, Serialize};

use self::producer::KafkaSink;
use crate::credential::TargetCredential;
use crate::error::TargetError;
use crate::sink::{self, TargetSender};
use crate::trust::{self, ClientCertificate};

/// With keys of 1,024 bytes, a batch stays below the default `message.max.bytes` of a broker.
const RECORDS_PER_SEND: usize = 128;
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
    /// The time for one request in seconds, instead of 20. Older gateways accept the settings only without the optional fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<ClientCertificate>,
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
        let tls = Arc::new(trust::client_config(self.tls, self.authorities.as_deref(), self.certificate.as_ref())?);
        let sink = Box::new(KafkaSink::new(self.clone(), tls));
        let timeout = sink::timeout_of(self.timeout)?;
        Ok(TargetSender { sink, records_per_message: 1, messages_per_send: RECORDS_PER_SEND, parallel: 1, timeout })
    }
}
