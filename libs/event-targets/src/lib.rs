//! Sends event notifications to webhooks and Kafka.
//!
//! Invariants:
//! 1. A send succeeds only after the target has acknowledged all its records. It ends within the timeout of the target.
//! 2. A webhook is contacted only at its own URL: no redirect is followed.
//! 3. Errors and descriptions contain no credential, and neither the path nor the query of a URL.

mod credential;
mod error;
mod kafka;
mod refused;
mod settings;
mod sink;
mod trust;
mod webhook;

pub use credential::TargetCredential;
pub use error::TargetError;
pub use kafka::{KafkaLogin, KafkaSettings, SaslMechanism};
pub use refused::RefusedRecord;
pub use settings::TargetSettings;
pub use sink::{EventRecord, TargetSender};
pub use tls_trust::read_authorities;
pub use trust::ClientCertificate;
pub use webhook::{MAX_BATCH, WebhookSettings, generate_signing_secret};
