//! Decides which requests share a log entry. Their size is measured by the encoder, so that no command can be
//! underestimated.

use std::convert::Infallible;

use namespace::command::Request;
use namespace::log::LogEntryBatch;

/// The maximum number of requests in one entry.
pub const ENTRY_REQUESTS: usize = 512;
/// The maximum size of the requests in one entry, in bytes. A larger request gets its own entry.
const ENTRY_BYTES: usize = 256 << 10;

/// Requests that fit in one log entry.
#[derive(Debug, Default)]
pub struct EntryRequests {
    requests: Vec<Request>,
    bytes: usize,
}

impl EntryRequests {
    /// Divides requests among as few entries as their order allows.
    pub fn split(requests: impl IntoIterator<Item = Request>) -> Vec<Self> {
        let mut entries: Vec<Self> = Vec::new();
        for request in requests {
            let bytes = encoded_size(&request);
            match entries.last_mut().filter(|entry| entry.has_room(1, bytes)) {
                Some(entry) => {
                    entry.requests.push(request);
                    entry.bytes += bytes;
                }
                None => entries.push(Self { requests: vec![request], bytes }),
            }
        }
        entries
    }

    pub fn as_slice(&self) -> &[Request] {
        &self.requests
    }

    /// Returns the encoded size of the requests. The entry adds at most five bytes.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether `other` may be appended.
    pub(crate) const fn has_room_for(&self, other: &Self) -> bool {
        self.has_room(other.requests.len(), other.bytes)
    }

    const fn has_room(&self, requests: usize, bytes: usize) -> bool {
        self.requests.is_empty()
            || self.requests.len() + requests <= ENTRY_REQUESTS && self.bytes + bytes <= ENTRY_BYTES
    }

    pub(crate) fn append(&mut self, other: Self) {
        self.requests.extend(other.requests);
        self.bytes += other.bytes;
    }
}

impl From<Request> for EntryRequests {
    fn from(request: Request) -> Self {
        Self { bytes: encoded_size(&request), requests: vec![request] }
    }
}

impl From<EntryRequests> for LogEntryBatch {
    fn from(entry: EntryRequests) -> Self {
        Self { requests: entry.requests }
    }
}

/// An output of the encoder that only counts.
struct ByteCounter(usize);

impl minicbor::encode::Write for ByteCounter {
    type Error = Infallible;

    fn write_all(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        self.0 += bytes.len();
        Ok(())
    }
}

fn encoded_size(request: &Request) -> usize {
    let mut counter = ByteCounter(0);
    minicbor::encode(request, &mut counter).expect("counting does not fail");
    counter.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::request;

    fn counts(payloads: &[usize]) -> Vec<usize> {
        let entries = EntryRequests::split(payloads.iter().copied().map(request));
        entries.iter().map(|entry| entry.as_slice().len()).collect()
    }

    #[test]
    fn entries_end_at_either_limit_and_a_large_request_is_alone() {
        assert_eq!(counts(&[]), [0; 0]);
        assert_eq!(counts(&[0; ENTRY_REQUESTS + 1]), [ENTRY_REQUESTS, 1]);
        assert_eq!(counts(&[16_000; 33]), [16, 16, 1]);
        assert_eq!(counts(&[1, 1, ENTRY_BYTES, 1, 1]), [2, 1, 2]);
    }

    #[test]
    fn size_is_that_of_the_encoded_entry() {
        for entry in EntryRequests::split((0..2000).map(request)) {
            let bytes = entry.bytes();
            assert!((bytes..=bytes + 5).contains(&LogEntryBatch::from(entry).encode().len()));
        }
    }
}
