//! The content of an SSE-C object: a sequence of segments, each with its own key stream.

use bytes::Bytes;
use encryption::{Encryptor, Salt};
use minicbor::{Decode, Encode};
use s3s::S3Result;

use super::customer_key::{CustomerKey, EncryptedChecksum, KeyVerifier, random_salt};
use crate::protocol::properties::Checksum;

const VERSION: u8 = 1;

/// The content that one request has written: a whole object, or a part.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct CustomerSegment {
    #[n(0)]
    length: u64,
    #[n(1)]
    salt: Salt,
    #[n(2)]
    checksum: EncryptedChecksum,
}

impl CustomerSegment {
    pub(crate) fn checksum(&self, key: &CustomerKey) -> Option<Checksum> {
        key.decrypt_checksum(self.salt, &self.checksum)
    }
}

/// The parameters with which the holder of the key decrypts an object. They are the value of its mark.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct CustomerKeyRecord {
    #[n(0)]
    pub(crate) verifier: KeyVerifier,
    #[n(1)]
    pub(crate) segments: Vec<CustomerSegment>,
    /// The checksum of an upload that was completed with its key.
    #[n(2)]
    checksum: Option<(Salt, EncryptedChecksum)>,
}

impl CustomerKeyRecord {
    pub(crate) const fn new(verifier: KeyVerifier, segments: Vec<CustomerSegment>) -> Self {
        Self { verifier, segments, checksum: None }
    }

    pub(crate) fn set_checksum(&mut self, key: &CustomerKey, salt: Salt, checksum: &Checksum) {
        self.checksum = Some((salt, key.encrypt_checksum(salt, checksum)));
    }

    /// Returns the checksum of the whole object, if it is known.
    pub(crate) fn checksum(&self, key: &CustomerKey) -> Option<Checksum> {
        match (&self.checksum, &self.segments[..]) {
            (Some((salt, checksum)), _) => key.decrypt_checksum(*salt, checksum),
            (None, [only]) => only.checksum(key),
            (None, _) => None,
        }
    }

    /// Returns the length of the content, or `None` if it overflows.
    pub(crate) fn length(&self) -> Option<u64> {
        self.segments.iter().try_fold(0_u64, |sum, segment| sum.checked_add(segment.length))
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        minicbor::encode(self, &mut bytes).expect("writing to memory does not fail");
        bytes
    }

    /// Decodes a record. Returns `None` if it is malformed or has an unknown version.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let record: Self = minicbor::decode(bytes.strip_prefix(&[VERSION])?).ok()?;
        record.length().map(|_| record)
    }
}

/// Encrypts one segment. Each has a new salt, so a repeated upload never repeats a key stream.
pub(crate) struct SegmentEncryptor {
    key: CustomerKey,
    salt: Salt,
    stream: Encryptor,
}

impl SegmentEncryptor {
    pub(crate) fn new(key: &CustomerKey) -> S3Result<Self> {
        Ok(Self::with_salt(key, random_salt()?))
    }

    fn with_salt(key: &CustomerKey, salt: Salt) -> Self {
        Self { key: key.clone(), salt, stream: key.content_key(salt).into_encryptor() }
    }

    pub(crate) fn encrypt(&mut self, plaintext: Bytes) -> Bytes {
        let mut data = Vec::from(plaintext);
        self.stream.encrypt(&mut data);
        data.into()
    }

    pub(crate) fn finish(self, checksum: &Checksum) -> CustomerSegment {
        let checksum = self.key.encrypt_checksum(self.salt, checksum);
        CustomerSegment { length: self.stream.position(), salt: self.salt, checksum }
    }
}

/// Decrypts any range of an object.
#[derive(Clone)]
pub(crate) struct SegmentDecryptor {
    key: CustomerKey,
    /// The range in the object and the salt of each segment.
    segments: Vec<(std::ops::Range<u64>, Salt)>,
}

impl SegmentDecryptor {
    pub(crate) fn new(key: &CustomerKey, record: &CustomerKeyRecord) -> Self {
        let segments = record.segments.iter().scan(0, |end, segment| {
            let start = *end;
            *end += segment.length;
            Some((start..*end, segment.salt))
        });
        Self { key: key.clone(), segments: segments.collect() }
    }

    /// Decrypts the bytes at an offset of the object. Bytes beyond the last segment are dropped.
    pub(crate) fn decrypt(&self, offset: u64, ciphertext: Bytes) -> Bytes {
        let mut data = Vec::from(ciphertext);
        let mut done = 0;
        let first = self.segments.partition_point(|(range, _)| range.end <= offset);
        for (range, salt) in &self.segments[first..] {
            let position = offset + done as u64;
            let length = usize::try_from(range.end - position).unwrap_or(usize::MAX).min(data.len() - done);
            self.key.content_key(*salt).decrypt(position - range.start, &mut data[done..done + length]);
            done += length;
            if done == data.len() {
                break;
            }
        }
        data.truncate(done);
        data.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::properties::Algorithm;

    fn key() -> CustomerKey {
        CustomerKey::from_bytes([7; 32])
    }

    fn crc() -> Checksum {
        Checksum { algorithm: Algorithm::Crc32, value: "y/Q5Jg==".to_owned() }
    }

    fn encrypt(parts: &[&[u8]], checksum: &Checksum) -> (Bytes, CustomerKeyRecord) {
        let mut content = Vec::new();
        let mut record = CustomerKeyRecord::new(key().verifier(Salt::from_bytes([1; 16])), Vec::new());
        for (salt, part) in (2..).zip(parts) {
            let mut encryptor = SegmentEncryptor::with_salt(&key(), Salt::from_bytes([salt; 16]));
            content.extend(encryptor.encrypt(Bytes::copy_from_slice(part)));
            record.segments.push(encryptor.finish(checksum));
        }
        (content.into(), record)
    }

    /// The expected bytes were computed with Python's `hmac` and `openssl enc`.
    #[test]
    fn encoding_matches_golden_bytes() {
        let golden = hex::decode(concat!(
            "0183825001010101010101010101010101010101",
            "58202d89f972d83dc01ae2a7f3ee9b4b7e1ac66624c5e1ae84e6028e88f0759b3fd7",
            "8183095002020202020202020202020202020202820048ea867d891136e42c",
            "8250030303030303030303030303030303038200487f83d9576aba32a5"
        ))
        .expect("hex");
        let (content, mut record) = encrypt(&[b"123456789"], &crc());
        record.set_checksum(&key(), Salt::from_bytes([3; 16]), &crc());
        assert_eq!(hex::encode(content), "9f98e089451343effd");
        assert_eq!(record.to_bytes(), golden);
        assert_eq!(record.checksum(&key()), Some(crc()));
        assert_eq!(CustomerKeyRecord::from_bytes(&golden), Some(record));
        assert!((0..golden.len()).all(|length| CustomerKeyRecord::from_bytes(&golden[..length]).is_none()));
        assert_eq!(CustomerKeyRecord::from_bytes(&[&[2], &golden[1..]].concat()), None);
    }

    #[test]
    fn every_range_decrypts_across_segments() {
        let parts: [&[u8]; 4] = [b"more than one AES block", b"", b"x", b"the last part"];
        let plaintext = parts.concat();
        let (content, record) = encrypt(&parts, &crc());
        let decryptor = SegmentDecryptor::new(&key(), &record);
        for end in 0..=content.len() {
            for start in 0..=end {
                assert_eq!(decryptor.decrypt(start as u64, content.slice(start..end)), plaintext[start..end]);
            }
        }
        assert!(decryptor.decrypt(content.len() as u64, content).is_empty());
    }

    #[test]
    fn largest_upload_fits_and_overflow_is_refused() {
        let (_, mut record) = encrypt(&[b""], &Checksum { algorithm: Algorithm::Sha256, value: "A".repeat(44) });
        record.segments = vec![CustomerSegment { length: 5 << 30, ..record.segments[0].clone() }; 10_000];
        assert!(record.to_bytes().len() < 12 << 16);
        record.segments[0].length = u64::MAX;
        assert_eq!(CustomerKeyRecord::from_bytes(&record.to_bytes()), None);
    }
}
