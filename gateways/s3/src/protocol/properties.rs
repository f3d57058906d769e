//! Conversion between S3 requests and the stored object properties that all interfaces share.

use std::collections::BTreeMap;

use s3s::dto::Metadata;

pub(crate) use client::objects::{Algorithm, Checksum, Properties};

/// Sets the field of an output for the algorithm of a checksum. The output types have the same fields but no common
/// trait.
macro_rules! set_checksum {
    ($output:expr, $checksum:expr) => {{
        let client::objects::Checksum { algorithm, value } = $checksum;
        let value = Some(value);
        match algorithm {
            client::objects::Algorithm::Crc32 => $output.checksum_crc32 = value,
            client::objects::Algorithm::Crc32c => $output.checksum_crc32c = value,
            client::objects::Algorithm::Crc64Nvme => $output.checksum_crc64nvme = value,
            client::objects::Algorithm::Sha1 => $output.checksum_sha1 = value,
            client::objects::Algorithm::Sha256 => $output.checksum_sha256 = value,
        }
    }};
}
pub(crate) use set_checksum;

/// Lists the checksum fields of an input with their algorithms.
macro_rules! declared_checksums {
    ($input:expr) => {
        [
            (client::objects::Algorithm::Crc32, &$input.checksum_crc32),
            (client::objects::Algorithm::Crc32c, &$input.checksum_crc32c),
            (client::objects::Algorithm::Crc64Nvme, &$input.checksum_crc64nvme),
            (client::objects::Algorithm::Sha1, &$input.checksum_sha1),
            (client::objects::Algorithm::Sha256, &$input.checksum_sha256),
        ]
    };
}
pub(crate) use declared_checksums;

pub(crate) fn metadata(metadata: Option<&Metadata>) -> BTreeMap<String, String> {
    metadata.into_iter().flatten().map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// Removes `aws-chunked`, which describes the request and not the object, from a `Content-Encoding`. Returns `None` if
/// nothing remains.
pub(crate) fn without_framing(encoding: &str) -> Option<String> {
    let codings: Vec<&str> =
        encoding.split(',').filter(|coding| !matches!(coding.trim(), "" | "aws-chunked")).collect();
    (!codings.is_empty()).then(|| codings.join(",").trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aws_chunked_is_removed_from_content_encoding() {
        assert_eq!(without_framing("aws-chunked"), None);
        assert_eq!(without_framing("gzip,aws-chunked"), Some("gzip".to_owned()));
        assert_eq!(without_framing("gzip, br"), Some("gzip, br".to_owned()));
        assert_eq!(without_framing("aws-chunked, gzip"), Some("gzip".to_owned()));
    }
}
