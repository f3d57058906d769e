//! The digests that a request declares for its body, and their verification.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::{HeaderMap, StatusCode};
use s3s::dto::PutObjectInput;
use s3s::{S3Error, S3ErrorCode, S3Result, TrailingHeaders};

use crate::protocol::digest::{BodyDigests, DigestSelection};
use crate::protocol::failure::{self, not_implemented};
use crate::protocol::properties::{Algorithm, declared_checksums};

/// The checksums that a request declares for its body.
#[derive(Debug)]
pub(crate) struct ExpectedDigests {
    pub(crate) algorithm: Algorithm,
    md5: Option<Vec<u8>>,
    /// The checksum, if it is declared in a header.
    value: Option<String>,
    /// Whether the checksum follows the body in a trailer.
    in_trailer: bool,
}

pub(crate) const MD5: &str = "content-md5";

/// The header of each checksum algorithm.
pub(crate) const HEADERS: [(Algorithm, &str); 5] = [
    (Algorithm::Crc32, "x-amz-checksum-crc32"),
    (Algorithm::Crc32c, "x-amz-checksum-crc32c"),
    (Algorithm::Crc64Nvme, "x-amz-checksum-crc64nvme"),
    (Algorithm::Sha1, "x-amz-checksum-sha1"),
    (Algorithm::Sha256, "x-amz-checksum-sha256"),
];

pub(crate) fn header_of(algorithm: Algorithm) -> &'static str {
    HEADERS.iter().find(|(other, _)| *other == algorithm).map(|(_, name)| *name).expect("every algorithm has a header")
}

impl ExpectedDigests {
    pub(crate) fn from_input(input: &PutObjectInput, headers: &HeaderMap) -> S3Result<Self> {
        Self::parse(input.content_md5.as_deref(), declared_checksums!(input), headers)
    }

    /// Parses the digests from raw headers, for requests whose digests `s3s` does not extract.
    pub(crate) fn from_headers(headers: &HeaderMap) -> S3Result<Self> {
        let text = |name: &str| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
        let declared = HEADERS.map(|(algorithm, name)| (algorithm, text(name)));
        let declared = declared.each_ref().map(|(algorithm, value)| (*algorithm, value));
        Self::parse(text(MD5).as_deref(), declared, headers)
    }

    /// Returns the digests needed for verification, plus the MD5 if `md5` is set.
    pub(crate) fn selection(&self, md5: bool) -> DigestSelection {
        DigestSelection { algorithm: self.algorithm, md5: md5 || self.md5.is_some() }
    }

    /// Returns whether the request declares a checksum other than the MD5.
    pub(crate) fn has_checksum(&self) -> bool {
        self.value.is_some() || self.in_trailer
    }

    pub(crate) fn parse(
        md5: Option<&str>,
        declared: [(Algorithm, &Option<String>); 5],
        headers: &HeaderMap,
    ) -> S3Result<Self> {
        // `s3s` ignores an empty header.
        let md5 = md5.or_else(|| headers.get(MD5).filter(|value| value.is_empty()).map(|_| ""));
        let md5 = md5.map(|text| match BASE64_STANDARD.decode(text) {
            Ok(bytes) if bytes.len() == 16 => Ok(bytes),
            Ok(_) | Err(_) => Err(S3Error::new(S3ErrorCode::InvalidDigest)),
        });
        let md5 = md5.transpose()?;
        let mut checksums =
            declared.into_iter().filter_map(|(algorithm, value)| value.clone().map(|value| (algorithm, value)));
        let header_checksum = checksums.next();
        if checksums.next().is_some() {
            return Err(S3Error::with_message(
                S3ErrorCode::InvalidRequest,
                "expecting a single x-amz-checksum- header",
            ));
        }
        let trailer = Self::trailer_algorithm(headers)?;
        Ok(match (header_checksum, trailer) {
            (Some((algorithm, value)), _) => Self { algorithm, md5, value: Some(value), in_trailer: false },
            (None, Some(algorithm)) => Self { algorithm, md5, value: None, in_trailer: true },
            // Like S3, compute CRC64NVME by default.
            (None, None) => Self { algorithm: Algorithm::Crc64Nvme, md5, value: None, in_trailer: false },
        })
    }

    /// Returns the algorithm of the checksum that `x-amz-trailer` announces, if any.
    fn trailer_algorithm(headers: &HeaderMap) -> S3Result<Option<Algorithm>> {
        let values = headers.get_all("x-amz-trailer").iter().filter_map(|value| value.to_str().ok());
        for name in values.flat_map(|value| value.split(',')).map(str::trim) {
            if let Some((algorithm, _)) = HEADERS.iter().find(|(_, header)| name.eq_ignore_ascii_case(header)) {
                return Ok(Some(*algorithm));
            }
            if name.to_ascii_lowercase().starts_with("x-amz-checksum-") {
                return Err(not_implemented("this checksum algorithm"));
            }
        }
        Ok(None)
    }

    /// Fails with `BadDigest` if the computed digests differ from the declared ones (invariant 4).
    pub(crate) fn check(&self, digests: &BodyDigests, trailers: Option<&TrailingHeaders>) -> S3Result<()> {
        if self.md5.as_ref().is_some_and(|md5| digests.md5.is_none_or(|actual_md5| md5.as_slice() != actual_md5)) {
            return Err(S3Error::new(S3ErrorCode::BadDigest));
        }
        let declared_checksum = if self.in_trailer {
            let name = header_of(self.algorithm);
            let trailer_value = trailers.and_then(|trailers| {
                trailers.read(|headers| headers.get(name).and_then(|value| value.to_str().ok().map(str::to_owned)))
            });
            let message = "The request contained trailing data that was not well-formed or did not conform to our published schema.";
            let missing_trailer = || failure::custom("MalformedTrailerError", StatusCode::BAD_REQUEST, message);
            Some(trailer_value.flatten().ok_or_else(missing_trailer)?)
        } else {
            self.value.clone()
        };
        match declared_checksum {
            Some(value) if value != digests.checksum.value => {
                let name = header_of(self.algorithm);
                Err(S3Error::with_message(S3ErrorCode::BadDigest, format!("the body does not match its {name}")))
            }
            Some(_) | None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::protocol::digest::Digester;

    #[tokio::test]
    async fn body_with_wrong_digest_is_rejected() {
        let none = || None;
        let with_checksum = |value: Option<String>| ExpectedDigests {
            algorithm: Algorithm::Crc32,
            md5: None,
            value,
            in_trailer: false,
        };
        let mut digester = Digester::new(DigestSelection { algorithm: Algorithm::Crc32, md5: true });
        digester.update(Bytes::from_static(b"123456789")).await.expect("digest succeeds");
        let digests = digester.finish().await.expect("digest succeeds");
        let valid_checksum = BASE64_STANDARD.encode([0xcb, 0xf4, 0x39, 0x26]);
        assert!(with_checksum(Some(valid_checksum)).check(&digests, None).is_ok());
        let result = with_checksum(Some("AAAAAA==".to_owned())).check(&digests, None);
        assert_eq!(*result.expect_err("refused").code(), S3ErrorCode::BadDigest);
        let in_trailer = ExpectedDigests { in_trailer: true, ..with_checksum(none()) };
        assert_eq!(in_trailer.check(&digests, None).expect_err("refused").code().as_str(), "MalformedTrailerError");
        let md5 = ExpectedDigests { md5: Some(vec![0; 16]), ..with_checksum(none()) };
        assert_eq!(*md5.check(&digests, None).expect_err("refused").code(), S3ErrorCode::BadDigest);
        let headers = HeaderMap::new();
        let no_checksum = None;
        let none = [(Algorithm::Crc32, &no_checksum); 5];
        assert_eq!(
            *ExpectedDigests::parse(Some("x"), none, &headers).expect_err("refused").code(),
            S3ErrorCode::InvalidDigest
        );
        let empty_md5_headers =
            [(http::header::HeaderName::from_static(MD5), "".parse().expect("valid"))].into_iter().collect();
        assert_eq!(
            *ExpectedDigests::parse(None, none, &empty_md5_headers).expect_err("refused").code(),
            S3ErrorCode::InvalidDigest
        );
    }

    #[test]
    fn declared_md5_is_computed_even_if_md5_is_disabled() {
        let declared =
            ExpectedDigests { algorithm: Algorithm::Crc32, md5: Some(vec![0; 16]), value: None, in_trailer: false };
        assert!(declared.selection(false).md5);
    }
}
