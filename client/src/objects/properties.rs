//! The stored format of object properties: a version byte, then CBOR by field number. It is opaque to the namenodes,
//! and all object interfaces share it.

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

const VERSION: u8 = 1;

/// The HTTP headers, user metadata and checksum that the writer of an object supplied.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct Properties {
    /// The value of the `Content-Type` header.
    #[n(0)]
    pub content_type: Option<String>,
    /// The value of the `Cache-Control` header.
    #[n(1)]
    pub cache_control: Option<String>,
    /// The value of the `Content-Disposition` header.
    #[n(2)]
    pub content_disposition: Option<String>,
    /// The value of the `Content-Encoding` header.
    #[n(3)]
    pub content_encoding: Option<String>,
    /// The value of the `Content-Language` header.
    #[n(4)]
    pub content_language: Option<String>,
    /// The value of the `Expires` header.
    #[n(5)]
    pub expires: Option<String>,
    /// The user-defined metadata, keyed by name without the `x-amz-meta-` prefix.
    #[n(6)]
    pub metadata: BTreeMap<String, String>,
    /// The checksum of the content, if one was stored.
    #[n(7)]
    pub checksum: Option<Checksum>,
}

/// A checksum of the content of an object.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Checksum {
    /// The algorithm that produced the checksum.
    #[n(0)]
    pub algorithm: Algorithm,
    /// The checksum, encoded in base64.
    #[n(1)]
    pub value: String,
}

/// An S3 checksum algorithm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Algorithm {
    /// The CRC-32 algorithm.
    #[n(0)]
    Crc32,
    /// The CRC-32C (Castagnoli) algorithm.
    #[n(1)]
    Crc32c,
    /// The CRC-64/NVME algorithm.
    #[n(2)]
    Crc64Nvme,
    /// The SHA-1 algorithm.
    #[n(3)]
    Sha1,
    /// The SHA-256 algorithm.
    #[n(4)]
    Sha256,
}

impl Algorithm {
    /// Returns the name used in S3 headers and responses, such as `CRC32C`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Crc32 => "CRC32",
            Self::Crc32c => "CRC32C",
            Self::Crc64Nvme => "CRC64NVME",
            Self::Sha1 => "SHA1",
            Self::Sha256 => "SHA256",
        }
    }

    /// Returns the algorithm with exactly this [name](Self::name), if there is one.
    pub fn of_name(name: &str) -> Option<Self> {
        let all = [Self::Crc32, Self::Crc32c, Self::Crc64Nvme, Self::Sha1, Self::Sha256];
        all.into_iter().find(|algorithm| algorithm.name() == name)
    }

    /// Returns the length of a checksum in bytes.
    pub const fn size(self) -> usize {
        match self {
            Self::Crc32 | Self::Crc32c => 4,
            Self::Crc64Nvme => 8,
            Self::Sha1 => 20,
            Self::Sha256 => 32,
        }
    }
}

impl Checksum {
    /// Returns whether the checksum was computed from the checksums of the parts of a multipart upload.
    pub fn is_composite(&self) -> bool {
        self.value.contains('-')
    }
}

impl Properties {
    /// Encodes the properties for [`PutOptions::properties`](super::PutOptions).
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        minicbor::encode(self, &mut bytes).expect("writing to memory does not fail");
        bytes
    }

    /// Decodes stored properties.
    ///
    /// Empty input, as for an object that another interface wrote, yields the default. Malformed input or an unknown
    /// version also yields the default, and logs a warning.
    pub fn decode(bytes: &[u8]) -> Self {
        match bytes.split_first() {
            None => Self::default(),
            Some((&VERSION, body)) => minicbor::decode(body).unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot decode the properties of an object; ignoring them");
                Self::default()
            }),
            Some((version, _)) => {
                tracing::warn!(version, "the properties of an object have an unknown version; ignoring them");
                Self::default()
            }
        }
    }

    /// Returns the total length in bytes of the names and values of the user-defined metadata.
    pub fn metadata_size(&self) -> usize {
        self.metadata.iter().map(|(name, value)| name.len() + value.len()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_matches_golden_bytes() {
        let checksum = Some(Checksum { algorithm: Algorithm::Crc32c, value: "AAAAAA==".to_owned() });
        let metadata = BTreeMap::from([("a".to_owned(), "1".to_owned())]);
        let properties = Properties { content_type: Some("t".to_owned()), metadata, checksum, ..Properties::default() };
        let bytes = properties.encode();
        assert_eq!(hex::encode(&bytes), "01886174f6f6f6f6f6a1616161318201684141414141413d3d");
        assert_eq!(Properties::decode(&bytes), properties);
        assert_eq!(Properties::decode(&[]), Properties::default());
        assert_eq!(Properties::decode(b"\x01rubbish"), Properties::default());
        assert_eq!(Properties::decode(&[9]), Properties::default());
    }
}
