//! The settings of a target, and their sealed form (`docs/formats/notifications.md`).

use access_keys::SealingKey;
use serde::{Deserialize, Serialize};

use crate::error::TargetError;
use crate::kafka::KafkaSettings;
use crate::sink::TargetSender;
use crate::webhook::WebhookSettings;

/// The maximum sizes of the settings and of the description. The namenodes store no more.
const MAX_ENCODED: usize = 30 << 10;
const MAX_DESCRIPTION: usize = 255;

/// The address and the credentials of a target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TargetSettings {
    Webhook(WebhookSettings),
    Kafka(KafkaSettings),
}

impl TargetSettings {
    /// Checks and encrypts the settings.
    pub fn seal(&self, key: &SealingKey, name: &str) -> Result<Vec<u8>, TargetError> {
        self.sender()?;
        let json = serde_json::to_vec(self).expect("the keys are strings");
        if json.len() > MAX_ENCODED {
            return Err(TargetError::Settings(
                "the settings exceed 30 KiB; --ca-file needs only the target's own authority",
            ));
        }
        Ok(key.seal_target(name, &json)?)
    }

    /// Decrypts the result of [`Self::seal`].
    pub fn open(key: &SealingKey, name: &str, sealed: &[u8]) -> Result<Self, TargetError> {
        let settings = serde_json::from_slice(&key.open_target(name, sealed)?);
        settings.map_err(|_| TargetError::Settings("the settings of the target need a newer version of ashlar"))
    }

    /// Returns the address, without secrets.
    pub fn description(&self) -> String {
        let mut text = match self {
            Self::Webhook(webhook) => webhook.description(),
            Self::Kafka(kafka) => kafka.description(),
        };
        text.truncate(text.floor_char_boundary(MAX_DESCRIPTION));
        text
    }

    /// Checks the settings, and returns a sender. It may block to read the certificates of the system.
    pub fn sender(&self) -> Result<TargetSender, TargetError> {
        match self {
            Self::Webhook(webhook) => webhook.sender(),
            Self::Kafka(kafka) => kafka.sender(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEBHOOK: &str = r#"{"webhook":{"url":"http://[::1]:80/hush?hush","secret":"whsec_hushhushhushhushhushhushhushhush","token":"hush","batch":2,"authorities":null}}"#;
    const KAFKA: &str = r#"{"kafka":{"brokers":["localhost:1"],"topic":"t","tls":false,"authorities":null,"login":{"mechanism":"scram_sha256","user":"u","password":"hush"}}}"#;

    fn parse(json: &str) -> TargetSettings {
        serde_json::from_str(json).expect("valid JSON")
    }

    #[test]
    fn settings_keep_their_bytes_and_hide_secrets() {
        let dir = tempfile::tempdir().expect("a directory");
        let key = SealingKey::create(&dir.path().join("key")).expect("created");
        for (json, description) in [(WEBHOOK, "http://[::1]:80"), (KAFKA, "kafka://localhost:1/t")] {
            let settings = parse(json);
            let sealed = settings.seal(&key, "one").expect("valid settings");
            assert_eq!(*key.open_target("one", &sealed).expect("the same key"), json.as_bytes());
            assert!(matches!(TargetSettings::open(&key, "other", &sealed), Err(TargetError::Secret(_))));
            assert!(key.open("one", &sealed).is_err(), "the settings are not the secret of an access key");
            assert_eq!(settings.description(), description);
            assert!(!format!("{settings:?}").contains("hush"));
        }
    }

    #[test]
    fn malformed_settings_are_refused() {
        for (json, valid, invalid) in [
            (WEBHOOK, "http://", "ftp://"),
            (WEBHOOK, "http://", ""),
            (WEBHOOK, "http://", "http://user:password@"),
            (WEBHOOK, "[::1]", ""),
            (WEBHOOK, ":80", ":65536"),
            (WEBHOOK, "?", "#"),
            (WEBHOOK, "?", " "),
            (WEBHOOK, "whsec_hush", "whsec_"),
            (WEBHOOK, r#""hush""#, r#""a\r\nHost: b""#),
            (WEBHOOK, ":2", ":0"),
            (WEBHOOK, ":2", ":1001"),
            (WEBHOOK, "null", r#""without TLS""#),
            (WEBHOOK, "null", r#"null,"parallel":0"#),
            (WEBHOOK, "null", r#"null,"parallel":65"#),
            (WEBHOOK, "null", r#"null,"timeout":0"#),
            (WEBHOOK, "null", r#"null,"timeout":901"#),
            (WEBHOOK, "null", r#"null,"certificate":{"chain":[],"key":""}"#),
            (KAFKA, "false", r#"true,"certificate":{"chain":["rubbish"],"key":"hush"}"#),
            (KAFKA, ":1", ""),
            (KAFKA, "localhost", "PLAINTEXT://localhost"),
            (KAFKA, r#""t""#, r#""a b""#),
            (KAFKA, r#"false,"authorities":null"#, r#"true,"authorities":"rubbish""#),
        ] {
            let sender = parse(&json.replace(valid, invalid)).sender();
            assert!(matches!(sender, Err(TargetError::Settings(_))), "{valid} as {invalid}");
        }
    }
}
