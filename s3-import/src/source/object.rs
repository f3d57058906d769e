//! Reads the metadata and the content of a version.

use client::objects::{Algorithm, Checksum, ObjectLock, Properties, Retention, RetentionMode};
use http::{HeaderMap, Method, StatusCode};
use s3_gateway::documents;

use super::connection::{S3Source, SourceBody, SourceError};
use super::listing::{ListedVersion, SourceCursor, unquote};

const ALGORITHMS: [Algorithm; 5] =
    [Algorithm::Crc32, Algorithm::Crc32c, Algorithm::Crc64Nvme, Algorithm::Sha1, Algorithm::Sha256];

/// What the headers of a response say about a version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ObjectHead {
    pub(crate) etag: String,
    pub(crate) length: u64,
    pub(crate) properties: Properties,
    pub(crate) has_tags: bool,
    pub(crate) lock: ObjectLock,
    pub(crate) class: Option<String>,
    /// The value of `x-amz-server-side-encryption`.
    pub(crate) encryption: Option<String>,
    pub(crate) has_redirect: bool,
    /// The number of parts, in the response to a request for one.
    pub(crate) parts: Option<u16>,
}

impl ObjectHead {
    pub(crate) fn parse(headers: &HeaderMap) -> Result<Self, SourceError> {
        let text = |name: &str| {
            let values: Vec<_> =
                headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
            (!values.is_empty()).then(|| values.join(","))
        };
        let invalid = |name: &str| SourceError::Malformed(format!("its header {name} is missing or invalid"));
        let metadata = headers
            .keys()
            .filter_map(|name| Some((name.as_str().strip_prefix("x-amz-meta-")?.to_owned(), text(name.as_str())?)));
        let checksum = |algorithm: Algorithm| {
            Some(Checksum {
                algorithm,
                value: text(&format!("x-amz-checksum-{}", algorithm.name().to_ascii_lowercase()))?,
            })
        };
        let retention = match text("x-amz-object-lock-mode").filter(|mode| !mode.is_empty()) {
            None => None,
            Some(mode) => {
                let until = text("x-amz-object-lock-retain-until-date")
                    .and_then(|date| humantime::parse_rfc3339_weak(&date).ok());
                Some(Retention {
                    mode: match mode.to_ascii_uppercase().as_str() {
                        "GOVERNANCE" => RetentionMode::Governance,
                        "COMPLIANCE" => RetentionMode::Compliance,
                        _ => return Err(invalid("x-amz-object-lock-mode")),
                    },
                    until: until.ok_or_else(|| invalid("x-amz-object-lock-retain-until-date"))?.into(),
                })
            }
        };
        let legal_hold = text("x-amz-object-lock-legal-hold").map(|status| !status.eq_ignore_ascii_case("OFF"));
        Ok(Self {
            etag: unquote(&text("etag").unwrap_or_default()),
            length: text("content-length")
                .and_then(|length| length.parse().ok())
                .ok_or_else(|| invalid("content-length"))?,
            properties: Properties {
                content_type: text("content-type"),
                cache_control: text("cache-control"),
                content_disposition: text("content-disposition"),
                content_encoding: text("content-encoding"),
                content_language: text("content-language"),
                expires: text("expires"),
                metadata: metadata.collect(),
                checksum: ALGORITHMS.into_iter().find_map(checksum),
            },
            has_tags: text("x-amz-tagging-count").is_some_and(|count| count != "0"),
            lock: ObjectLock { retention, legal_hold },
            class: text("x-amz-storage-class").filter(|class| class != "STANDARD"),
            encryption: text("x-amz-server-side-encryption"),
            has_redirect: headers.contains_key("x-amz-website-redirect-location"),
            parts: text("x-amz-mp-parts-count").and_then(|count| count.parse().ok()),
        })
    }
}

/// A version in the source.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SourceObject<'a> {
    pub(crate) source: &'a S3Source,
    pub(crate) bucket: &'a str,
    pub(crate) key: &'a str,
    pub(crate) version: Option<&'a str>,
}

impl SourceObject<'_> {
    fn path(&self) -> String {
        format!("/{}/{}", self.bucket, self.key)
    }

    async fn send(&self, method: Method, part: Option<(u16, &str)>) -> Result<(ObjectHead, SourceBody), SourceError> {
        let number = part.map(|(number, _)| number.to_string());
        let query = number
            .as_deref()
            .map(|number| ("partNumber", number))
            .into_iter()
            .chain(self.version.map(|id| ("versionId", id)));
        let response =
            self.source.send(method, &self.path(), &query.collect::<Vec<_>>(), part.map(|(_, etag)| etag)).await?;
        Ok((ObjectHead::parse(&response.headers)?, response))
    }

    pub(crate) async fn head(&self) -> Result<ObjectHead, SourceError> {
        Ok(self.send(Method::HEAD, None).await?.0)
    }

    pub(crate) async fn get(&self) -> Result<(ObjectHead, SourceBody), SourceError> {
        self.send(Method::GET, None).await
    }

    /// Reads a part, provided that the object still has this etag.
    pub(crate) async fn get_part(&self, number: u16, etag: &str) -> Result<(ObjectHead, SourceBody), SourceError> {
        self.send(Method::GET, Some((number, etag))).await
    }

    /// Returns the number of parts of a multipart object, or `None` if the source does not serve them singly.
    pub(crate) async fn part_count(&self, whole: &ObjectHead) -> Result<Option<u16>, SourceError> {
        match self.send(Method::HEAD, Some((1, &whole.etag))).await {
            Ok((first, _)) => Ok(first
                .parts
                .filter(|count| (1..=10_000).contains(count) && (*count == 1) == (first.length == whole.length))),
            Err(error) if error.status().is_some_and(|status| matches!(status.as_u16(), 400 | 416 | 501)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the tags in their stored form.
    pub(crate) async fn tags(&self, head: &ObjectHead) -> Result<Vec<u8>, SourceError> {
        if !head.has_tags {
            return Ok(Vec::new());
        }
        let query: Vec<_> = [("tagging", "")].into_iter().chain(self.version.map(|id| ("versionId", id))).collect();
        Ok(documents::encode_tags(self.source.fetch_xml(&self.path(), &query).await?.tags()))
    }

    /// Returns the versions of the key. If no listing shows it, the result has its current version.
    pub(crate) async fn history(&self, is_versioned: bool) -> Result<Vec<ListedVersion>, SourceError> {
        let mut cursor = SourceCursor::new(self.source, self.bucket, is_versioned, self.key).without_subdirectories();
        // A key precedes all others that it is a prefix of.
        if let Some(history) = cursor.next().await?.filter(|history| history.key == self.key) {
            return Ok(history.versions);
        }
        let (head, response) = match self.send(Method::HEAD, None).await {
            Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => return Ok(Vec::new()),
            found => found?,
        };
        let header = |name| response.headers.get(name).and_then(|value| value.to_str().ok());
        let modified = header("last-modified").and_then(|date| httpdate::parse_http_date(date).ok());
        let modified =
            modified.ok_or_else(|| SourceError::Malformed("it lacks the header last-modified".to_owned()))?.into();
        Ok(vec![ListedVersion {
            id: header("x-amz-version-id").map(str::to_owned),
            modified,
            content: Some((head.length, head.etag)),
        }])
    }
}
