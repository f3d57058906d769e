//! The file that keeps a record which its target has refused (`docs/formats/notifications.md`).

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::digest;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::sink::EventRecord;

/// The bytes of the hash in the name of a file.
const HASH_BYTES: usize = 12;

/// A record, and the target's answer to it. The file is also a valid body of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedRecord {
    #[serde(rename = "Records")]
    records: [Value; 1],
    error: String,
    /// The key of the Kafka record in Base64, because it need not be text.
    key: String,
}

impl RefusedRecord {
    /// Returns the name and the content of the file. Names sort by the sequencer, and a repeated record has the same one.
    pub fn to_file(record: &EventRecord, sequencer: u64, error: String) -> (String, Vec<u8>) {
        let hash = digest::digest(&digest::SHA256, record.json.as_bytes());
        let name = format!("{sequencer:016X}-{}.json", URL_SAFE_NO_PAD.encode(&hash.as_ref()[..HASH_BYTES]));
        let records = [serde_json::from_str(&record.json).expect("a record is JSON")];
        let file = Self { records, error, key: STANDARD.encode(&record.key) };
        (name, serde_json::to_vec_pretty(&file).expect("the keys are strings"))
    }

    /// Returns the record in a file, or `None` if it is malformed.
    pub fn from_file(content: &[u8]) -> Option<EventRecord> {
        let Self { records: [record], key, .. } = serde_json::from_slice(content).ok()?;
        Some(EventRecord { key: STANDARD.decode(key).ok()?, json: record.to_string() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_survives_its_file_and_rubbish_is_refused() {
        let record = EventRecord { key: b"b/\xff".to_vec(), json: r#"{"a":1,"b":"\n"}"#.to_owned() };
        let (name, content) = RefusedRecord::to_file(&record, 26, "HTTP status 400".to_owned());
        assert!(name.starts_with("000000000000001A-"), "{name}");
        assert_eq!(RefusedRecord::from_file(&content), Some(record));
        assert!((0..content.len()).all(|length| RefusedRecord::from_file(&content[..length]).is_none()));
    }
}
