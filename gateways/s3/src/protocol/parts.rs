//! The metadata that the gateway stores with a multipart upload, its parts and the completed object.

use client::objects::ObjectLock;
use minicbor::{Decode, Encode};

use crate::protocol::digest::{self, raw};
use crate::protocol::properties::{Algorithm, Checksum, Properties};
use crate::protocol::sse::customer_key::{CustomerKey, KeyVerifier};
use crate::protocol::sse::managed::ManagedEncryption;
use crate::protocol::sse::record::CustomerSegment;
use crate::protocol::stored::StoredMetadata;

/// The options of the request that created an upload.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub(crate) struct UploadMetadata {
    #[n(0)]
    pub(crate) properties: Properties,
    /// The tags, as a query string.
    #[n(1)]
    pub(crate) tags: Option<String>,
    #[n(2)]
    pub(crate) algorithm: Option<Algorithm>,
    /// The checksum type, or `None` if the request specified no algorithm.
    #[n(3)]
    pub(crate) kind: Option<ChecksumKind>,
    /// The canned ACL of the completed object.
    #[n(4)]
    pub(crate) acl: Option<String>,
    /// The retention and legal hold of the completed object.
    #[n(5)]
    pub(crate) lock: Option<ObjectLock>,
    /// The requested storage class, in uppercase.
    #[n(6)]
    pub(crate) storage_class: Option<String>,
    #[n(7)]
    pub(crate) managed: Option<ManagedEncryption>,
    /// The encryption headers of the request, which policies also see for the parts and the completion.
    #[n(8)]
    pub(crate) condition_headers: Option<Vec<(String, String)>>,
    /// The verifier of the customer key, under SSE-C.
    #[n(9)]
    pub(crate) verifier: Option<KeyVerifier>,
}

/// The checksum type of a multipart object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub(crate) enum ChecksumKind {
    /// A checksum over the checksums of the parts.
    #[n(0)]
    Composite,
    /// A checksum over the content, as for a single upload.
    #[n(1)]
    FullObject,
}

impl ChecksumKind {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Composite => "COMPOSITE",
            Self::FullObject => "FULL_OBJECT",
        }
    }

    /// Returns the type that S3 uses for an algorithm by default.
    pub(crate) const fn default_for(algorithm: Algorithm) -> Self {
        match algorithm {
            Algorithm::Crc64Nvme => Self::FullObject,
            Algorithm::Crc32 | Algorithm::Crc32c | Algorithm::Sha1 | Algorithm::Sha256 => Self::Composite,
        }
    }

    /// Returns whether this type can be used with an algorithm. Only CRCs can be combined into a full-object checksum,
    /// and CRC64NVME allows no other type.
    pub(crate) const fn supports(self, algorithm: Algorithm) -> bool {
        match (self, algorithm) {
            (Self::Composite, Algorithm::Crc64Nvme) | (Self::FullObject, Algorithm::Sha1 | Algorithm::Sha256) => false,
            (Self::Composite | Self::FullObject, _) => true,
        }
    }
}

/// The stored metadata of a part.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub(crate) struct PartMetadata {
    /// The checksum, which may be unknown for a copied part.
    #[n(0)]
    pub(crate) checksum: Option<Checksum>,
    /// The salt and the encrypted checksum, under SSE-C.
    #[n(1)]
    pub(crate) segment: Option<CustomerSegment>,
}

impl PartMetadata {
    /// Returns the checksum, unless it is unknown or needs a customer key. The key must be verified.
    pub(crate) fn plaintext_checksum(&self, key: Option<&CustomerKey>) -> Option<Checksum> {
        self.checksum.clone().or_else(|| self.segment.as_ref()?.checksum(key?))
    }
}

/// The parts of a completed multipart object, in order.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub(crate) struct PartList {
    #[n(0)]
    pub(crate) lengths: Vec<u64>,
    #[n(1)]
    pub(crate) algorithm: Option<Algorithm>,
    /// The concatenated checksums of the parts, or empty if they are unknown.
    #[n(2)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) sums: Vec<u8>,
}

impl PartList {
    /// Builds a list, which includes checksums only if every part has one of the same algorithm.
    pub(crate) fn new(lengths: Vec<u64>, checksums: impl Iterator<Item = Option<Checksum>>) -> Self {
        let checksums = checksums.collect::<Option<Vec<_>>>().unwrap_or_default();
        let algorithm = checksums.first().map(|checksum| checksum.algorithm);
        if checksums.iter().any(|checksum| Some(checksum.algorithm) != algorithm) {
            return Self { lengths, ..Self::default() };
        }
        Self { lengths, algorithm, sums: checksums.iter().filter_map(raw).flatten().collect() }
    }

    /// Returns the start and end offsets of a part, or `None` if it does not exist. Parts are numbered from 1.
    pub(crate) fn range(&self, number: usize) -> Option<(u64, u64)> {
        let index = number.checked_sub(1)?;
        let length = *self.lengths.get(index)?;
        let start = self.lengths[..index].iter().try_fold(0_u64, |sum, length| sum.checked_add(*length))?;
        Some((start, start.checked_add(length)?))
    }

    pub(crate) fn checksum(&self, number: usize) -> Option<Checksum> {
        let index = number.checked_sub(1)?;
        let algorithm = self.algorithm?;
        let sum = self.sums.chunks_exact(algorithm.size()).nth(index)?;
        Some(Checksum { algorithm, value: digest::text(sum) })
    }
}

impl StoredMetadata for UploadMetadata {
    fn has_customer_key(&self) -> bool {
        self.verifier.is_some()
    }
}

impl StoredMetadata for PartMetadata {
    fn has_customer_key(&self) -> bool {
        self.segment.is_some()
    }
}

impl StoredMetadata for PartList {}

/// Combines the checksums and lengths of the parts into the checksum of the object. Returns `None` if one is invalid or
/// has another algorithm, or if the algorithm cannot be combined.
pub(crate) fn multipart_checksum(
    kind: ChecksumKind,
    algorithm: Algorithm,
    parts: &[(Checksum, u64)],
) -> Option<Checksum> {
    let mut sums = Vec::with_capacity(parts.len());
    for (checksum, length) in parts {
        if checksum.algorithm != algorithm {
            return None;
        }
        sums.push((raw(checksum)?, *length));
    }
    let value = match kind {
        ChecksumKind::FullObject => digest::text(&digest::combine(algorithm, &sums)?),
        ChecksumKind::Composite => {
            let concatenation: Vec<u8> = sums.iter().flat_map(|(sum, _)| sum.iter().copied()).collect();
            format!("{}-{}", digest::text(&digest::compute(algorithm, &concatenation)), sums.len())
        }
    };
    Some(Checksum { algorithm, value })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_is_stable() {
        let upload = UploadMetadata {
            lock: None,
            properties: Properties { content_type: Some("t".to_owned()), ..Properties::default() },
            tags: Some("a=b".to_owned()),
            algorithm: Some(Algorithm::Crc32c),
            kind: Some(ChecksumKind::FullObject),
            acl: None,
            ..UploadMetadata::default()
        };
        assert_eq!(hex::encode(upload.to_bytes()), "0184876174f6f6f6f6f6a063613d620101");
        assert_eq!(UploadMetadata::from_bytes(&upload.to_bytes()).expect("valid"), upload);
        let checksum = Some(Checksum { algorithm: Algorithm::Crc32, value: "AAAAAA==".to_owned() });
        let part = PartMetadata { checksum, segment: None };
        assert_eq!(hex::encode(part.to_bytes()), "01818200684141414141413d3d");
        let list = PartList { lengths: vec![5, 1 << 20], algorithm: Some(Algorithm::Crc32), sums: vec![7; 8] };
        assert_eq!(hex::encode(list.to_bytes()), "018382051a0010000000480707070707070707");
        assert_eq!(PartList::from_bytes(&list.to_bytes()).expect("valid"), list);
        assert_eq!(PartList::from_bytes(&[]).expect("valid"), PartList::default());
        assert!(PartList::from_bytes(&[9]).is_err() && PartList::from_bytes(b"\x01rubbish").is_err());
    }

    #[test]
    fn only_customer_keys_need_version_2() {
        let salt = format!("50{}", "01".repeat(16));
        let bytes = |text: &str| hex::decode(text).expect("hex");
        let golden = bytes(&format!("028a87f6f6f6f6f6f6a0f6f6f6f6f6f6f6f682{salt}5820{}", "02".repeat(32)));
        let upload = UploadMetadata::from_bytes(&golden).expect("valid");
        assert!(upload.verifier.is_some() && upload.to_bytes() == golden);
        let golden = bytes(&format!("0282f68309{salt}82004103"));
        let part = PartMetadata::from_bytes(&golden).expect("valid");
        assert!(part.segment.is_some() && part.to_bytes() == golden);
        let managed = Some(ManagedEncryption::of_key("k"));
        let condition_headers = Some(vec![("a".to_owned(), "b".to_owned())]);
        let upload = UploadMetadata { managed, condition_headers, ..UploadMetadata::default() };
        assert_eq!(upload.to_bytes(), bytes("018987f6f6f6f6f6f6a0f6f6f6f6f6f682f5f4818261616162"));
    }

    #[test]
    fn part_ranges_are_consecutive() {
        let list = PartList { lengths: vec![5, 7, 0], algorithm: Some(Algorithm::Crc32), sums: vec![0; 12] };
        assert_eq!(
            [0, 1, 2, 3, 4].map(|number| list.range(number)),
            [None, Some((0, 5)), Some((5, 12)), Some((12, 12)), None]
        );
        assert_eq!(list.checksum(3).map(|checksum| checksum.value), Some("AAAAAA==".to_owned()));
        assert_eq!([list.checksum(0), list.checksum(4)], [None, None]);
        let corrupt = PartList { lengths: vec![u64::MAX, 1], ..PartList::default() };
        assert_eq!([corrupt.range(1), corrupt.range(2)], [Some((0, u64::MAX)), None]);
    }

    /// The reference is the checksum of the concatenated content.
    #[test]
    fn combined_checksum_matches_whole_content() {
        let chunks: [&[u8]; 4] = [b"1234", b"", b"5678", b"9"];
        for algorithm in [Algorithm::Crc32, Algorithm::Crc32c, Algorithm::Crc64Nvme] {
            let sum = |bytes: &[u8]| Checksum { algorithm, value: digest::text(&digest::compute(algorithm, bytes)) };
            let parts: Vec<_> = chunks.iter().map(|chunk| (sum(chunk), chunk.len() as u64)).collect();
            assert_eq!(
                multipart_checksum(ChecksumKind::FullObject, algorithm, &parts),
                Some(sum(b"123456789")),
                "{algorithm:?}"
            );
        }
        let sha = |bytes: &[u8]| Checksum {
            algorithm: Algorithm::Sha256,
            value: digest::text(&digest::compute(Algorithm::Sha256, bytes)),
        };
        let parts = [(sha(b"a"), 1), (sha(b"b"), 1)];
        assert_eq!(multipart_checksum(ChecksumKind::FullObject, Algorithm::Sha256, &parts), None);
        let concatenation =
            [digest::compute(Algorithm::Sha256, b"a"), digest::compute(Algorithm::Sha256, b"b")].concat();
        let composite =
            multipart_checksum(ChecksumKind::Composite, Algorithm::Sha256, &parts).expect("the algorithms match");
        assert_eq!(composite.value, format!("{}-2", sha(&concatenation).value));
        assert_eq!(
            multipart_checksum(ChecksumKind::Composite, Algorithm::Crc32, &parts),
            None,
            "the algorithms differ"
        );
    }
}
