//! Formats a notification as an element of `Records`, in version 2.1 of Amazon's format.

use std::time::{Duration, UNIX_EPOCH};

use client::objects::Notification;
use event_targets::EventRecord;
use serde_json::json;

/// The values that all records of a bucket share.
pub(crate) struct RecordSource<'a> {
    pub(crate) region: &'a str,
    pub(crate) bucket: &'a str,
    pub(crate) owner: u32,
}

impl RecordSource<'_> {
    pub(crate) fn record(&self, notification: &Notification) -> EventRecord {
        let sequencer = format!("{:016X}", notification.sequencer);
        let mut object = json!({ "key": encode_key(&notification.key), "sequencer": sequencer });
        if notification.event.is_creation() {
            object["size"] = notification.length.get().into();
            object["eTag"] = notification.etag.as_deref().unwrap_or_default().into();
        }
        if let Some(version) = notification.version {
            object["versionId"] = version.label().into();
        }
        let time = UNIX_EPOCH + Duration::from_nanos(notification.time.nanos());
        let mut record = json!({
            "eventVersion": "2.1",
            "eventSource": "aws:s3",
            "awsRegion": self.region,
            "eventTime": humantime::format_rfc3339_millis(time).to_string(),
            "eventName": notification.event.name(),
            "userIdentity": { "principalId": notification.actor.to_string() },
            // A feed does not know the request, but parsers require these fields.
            "requestParameters": { "sourceIPAddress": "0.0.0.0" },
            "responseElements": { "x-amz-request-id": sequencer, "x-amz-id-2": "" },
            "s3": {
                "s3SchemaVersion": "1.0",
                "configurationId": notification.rule,
                "bucket": {
                    "name": self.bucket,
                    "ownerIdentity": { "principalId": self.owner.to_string() },
                    "arn": format!("arn:aws:s3:::{}", self.bucket),
                },
                "object": object,
            },
        });
        for (flag, is_set) in [("tree", notification.is_tree), ("incomplete", notification.is_incomplete)] {
            if is_set {
                record["ashlar"][flag] = true.into();
            }
        }
        EventRecord { key: [self.bucket.as_bytes(), b"/", &notification.key].concat(), json: record.to_string() }
    }
}

/// Encodes a key like a form value, except for its slashes.
fn encode_key(key: &[u8]) -> String {
    form_urlencoded::byte_serialize(key).map(|part| if part == "%2F" { "/" } else { part }).collect()
}
