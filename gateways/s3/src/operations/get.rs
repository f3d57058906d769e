//! The `GetObject` and `HeadObject` operations.

use bytes::Bytes;
use client::objects::{Found, ObjectLock, ObjectVersion};
use futures::stream;
use http::{HeaderMap, StatusCode};
use s3s::dto::{
    ChecksumType, ETag, GetObjectInput, GetObjectOutput, HeadObjectInput, HeadObjectOutput, Metadata,
    ObjectLockLegalHoldStatus, ObjectLockMode, Range, StreamingBlob,
};
use s3s::{S3Error, S3ErrorCode, S3Result};

use super::complete::checksum_type;
use super::content_reader::{ContentReader, ReadableObject};
use super::lookup::{RequestedObject, requested_object};
use super::storage_class::ClassNames;
use super::{lifecycle, lock};
use crate::auth::access::S3Caller;
use crate::protocol::condition::{PreconditionResult, ReadPreconditions};
use crate::protocol::dto::{http_date, timestamp};
use crate::protocol::failure::{self, invalid};
use crate::protocol::lock::{hold_name, mode_name, retain_until};
use crate::protocol::parts::PartList;
use crate::protocol::properties::{Checksum, Properties, set_checksum};
use crate::protocol::sse::customer_key::customer_key_of;
use crate::protocol::sse::object::set_encryption;
use crate::protocol::sse::request::SSE_HEADER;
use crate::protocol::stored::StoredMetadata as _;
use crate::protocol::version;

/// The content type that S3 reports for an object stored without one.
const DEFAULT_CONTENT_TYPE: &str = "binary/octet-stream";

/// The bytes of an object that a range or a part number selects.
struct SelectedRange {
    start: u64,
    end: u64,
    content_range: Option<String>,
    /// The number of parts of the object, if the request has a part number.
    parts_count: Option<i32>,
    checksum: Option<Checksum>,
}

/// Builds the output of either operation. The two types have the same fields but no common trait.
macro_rules! output {
    ($output:ident, $input:ident, $object:ident, $selection:ident, $stored_headers:ident, $version:ident, $encryption:ident) => {{
        let StoredHeaders { properties, metadata, checksum, kind } = $stored_headers;
        let mut output = $output {
            accept_ranges: Some("bytes".to_owned()),
            cache_control: $input.response_cache_control.clone().or(properties.cache_control),
            content_disposition: $input.response_content_disposition.clone().or(properties.content_disposition),
            content_encoding: $input.response_content_encoding.clone().or(properties.content_encoding),
            content_language: $input.response_content_language.clone().or(properties.content_language),
            content_length: i64::try_from($selection.end - $selection.start).ok(),
            content_range: $selection.content_range,
            content_type: $input
                .response_content_type
                .clone()
                .or(properties.content_type)
                .or_else(|| Some(DEFAULT_CONTENT_TYPE.to_owned())),
            parts_count: $selection.parts_count,
            tag_count: super::tags::count(&$object),
            e_tag: Some(ETag::Strong($object.etag)),
            expires: $input.response_expires.as_ref().map(http_date).transpose()?.or(properties.expires),
            last_modified: Some(timestamp($object.attributes.mtime)),
            metadata,
            version_id: $version.id,
            expiration: $version.expiration,
            object_lock_mode: $version
                .lock
                .retention
                .map(|retention| ObjectLockMode::from_static(mode_name(retention.mode))),
            object_lock_retain_until_date: $version.lock.retention.map(retain_until),
            object_lock_legal_hold_status: $version
                .lock
                .legal_hold
                .map(|is_on| ObjectLockLegalHoldStatus::from_static(hold_name(is_on))),
            ..Default::default()
        };
        if let Some(checksum) = checksum {
            output.checksum_type = kind;
            set_checksum!(output, checksum);
        }
        set_encryption!(output, $encryption);
        output
    }};
}

/// Rejects `response-*` header overrides in anonymous requests.
macro_rules! check_overrides {
    ($caller:ident, $input:ident) => {
        let has_overrides = $input.response_cache_control.is_some()
            || $input.response_content_disposition.is_some()
            || $input.response_content_encoding.is_some()
            || $input.response_content_language.is_some()
            || $input.response_content_type.is_some()
            || $input.response_expires.is_some();
        if has_overrides && $caller.is_anonymous() {
            let message = "Request specific response headers cannot be used for anonymous GET requests.";
            return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, message));
        }
    };
}

pub(crate) async fn get(caller: &S3Caller, input: &GetObjectInput, headers: &HeaderMap) -> S3Result<GetObjectOutput> {
    check_overrides!(caller, input);
    refuse_encryption_method(headers)?;
    let customer_key = customer_key_of!(input)?;
    let name = requested_object!(input)?;
    let (ReadableObject { found: object, version, class, encryption, .. }, reader) =
        ReadableObject::open(caller, name, customer_key.as_ref(), input.part_number.is_some()).await?;
    let preconditions = ReadPreconditions {
        if_match: input.if_match.as_ref(),
        if_none_match: input.if_none_match.as_ref(),
        if_modified_since: input.if_modified_since.as_ref(),
        if_unmodified_since: input.if_unmodified_since.as_ref(),
    };
    check_condition(&preconditions, &object)?;
    let range = input.range.as_ref().filter(|_| if_range_matches(headers, &object));
    let selection = select_range(&object, range, input.part_number)?;
    let version = VersionHeaders::new(caller, name, &object, version).await;
    let stored_headers =
        StoredHeaders::new(&object, &selection, input.checksum_mode.as_ref().map(|mode| mode.as_str()));
    let body = Some(stream_body(reader, selection.start, selection.end));
    let storage_class = ClassNames::load(caller).await?.header(class);
    Ok(GetObjectOutput {
        body,
        storage_class,
        ..output!(GetObjectOutput, input, object, selection, stored_headers, version, encryption)
    })
}

pub(crate) async fn head(
    caller: &S3Caller,
    input: &HeadObjectInput,
    headers: &HeaderMap,
) -> S3Result<HeadObjectOutput> {
    check_overrides!(caller, input);
    refuse_encryption_method(headers)?;
    let customer_key = customer_key_of!(input)?;
    let name = requested_object!(input)?;
    let ReadableObject { found: object, version, class, encryption, .. } =
        ReadableObject::head(caller, name, customer_key.as_ref(), input.part_number.is_some()).await?;
    let preconditions = ReadPreconditions {
        if_match: input.if_match.as_ref(),
        if_none_match: input.if_none_match.as_ref(),
        if_modified_since: input.if_modified_since.as_ref(),
        if_unmodified_since: input.if_unmodified_since.as_ref(),
    };
    check_condition(&preconditions, &object)?;
    let range = input.range.as_ref().filter(|_| if_range_matches(headers, &object));
    let selection = select_range(&object, range, input.part_number)?;
    let version = VersionHeaders::new(caller, name, &object, version).await;
    let stored_headers =
        StoredHeaders::new(&object, &selection, input.checksum_mode.as_ref().map(|mode| mode.as_str()));
    let storage_class = ClassNames::load(caller).await?.header(class);
    Ok(HeadObjectOutput {
        storage_class,
        ..output!(HeadObjectOutput, input, object, selection, stored_headers, version, encryption)
    })
}

/// Refuses the header that selects the encryption of a new object, as S3 does for reads.
fn refuse_encryption_method(headers: &HeaderMap) -> S3Result<()> {
    match headers.contains_key(SSE_HEADER) {
        true => Err(invalid(format!("The {SSE_HEADER} header is not supported for this operation."))),
        false => Ok(()),
    }
}

/// The response headers that derive from the stored properties of an object.
struct StoredHeaders {
    properties: Properties,
    metadata: Option<Metadata>,
    checksum: Option<Checksum>,
    /// The checksum type of the whole object, even if one part is requested.
    kind: Option<ChecksumType>,
}

impl StoredHeaders {
    fn new(object: &Found, selection: &SelectedRange, mode: Option<&str>) -> Self {
        let mut properties = Properties::decode(&object.properties);
        // The checksum is stale if the content was modified through another interface.
        let object_checksum = properties.checksum.take().filter(|_| object.as_given);
        let kind = object_checksum.as_ref().map(checksum_type);
        // The checksum of the whole object does not apply to a range.
        let object_checksum = object_checksum.filter(|_| selection.content_range.is_none());
        let checksum = selection.checksum.clone().or(object_checksum).filter(|_| mode == Some("ENABLED"));
        let metadata = std::mem::take(&mut properties.metadata);
        let metadata = (!metadata.is_empty()).then(|| metadata.into_iter().collect());
        Self { properties, metadata, checksum, kind }
    }
}

/// The headers about the version, its lock and its expiration.
struct VersionHeaders {
    id: Option<String>,
    lock: ObjectLock,
    expiration: Option<String>,
}

impl VersionHeaders {
    async fn new(caller: &S3Caller, name: RequestedObject<'_>, object: &Found, version: Option<ObjectVersion>) -> Self {
        let expiration = match version {
            Some(version) if !version.is_latest => None,
            Some(_) | None => {
                lifecycle::expiration(caller, (name.bucket, name.key), &object.attributes, &object.tags).await
            }
        };
        Self { id: version::header(version), lock: lock::visible(caller, name, version).await, expiration }
    }
}

pub(crate) fn check_condition(preconditions: &ReadPreconditions<'_>, object: &Found) -> S3Result<()> {
    let last_modified = i64::try_from(object.attributes.mtime.nanos() / 1_000_000_000).unwrap_or(i64::MAX);
    match preconditions.evaluate(&object.etag, last_modified) {
        PreconditionResult::Passed => Ok(()),
        PreconditionResult::Failed => Err(S3Error::new(S3ErrorCode::PreconditionFailed)),
        PreconditionResult::NotModified => {
            let mut error = S3Error::new(S3ErrorCode::NotModified);
            let mut headers = HeaderMap::new();
            if let Ok(etag) = ETag::Strong(object.etag.clone()).to_http_header() {
                headers.insert(http::header::ETAG, etag);
            }
            if let Ok(last_modified) = http_date(&timestamp(object.attributes.mtime))
                && let Ok(last_modified) = last_modified.parse()
            {
                headers.insert(http::header::LAST_MODIFIED, last_modified);
            }
            error.set_headers(headers);
            Err(error)
        }
    }
}

/// Returns whether `If-Range` is absent or matches the object's etag or date. Otherwise the whole object is sent, so
/// that a resumed download never mixes two objects.
fn if_range_matches(headers: &HeaderMap, object: &Found) -> bool {
    let Some(validator) = headers.get(http::header::IF_RANGE) else { return true };
    let is_etag =
        ETag::parse_http_header(validator.as_bytes()).is_ok_and(|etag| etag.as_strong() == Some(object.etag.as_str()));
    let last_modified = http_date(&timestamp(object.attributes.mtime)).ok();
    is_etag || last_modified.is_some_and(|last_modified| last_modified.as_bytes() == validator.as_bytes())
}

fn select_range(object: &Found, range: Option<&Range>, number: Option<i32>) -> S3Result<SelectedRange> {
    let length = object.attributes.length.get();
    // The last bytes of an empty object are a satisfiable range, which no `Content-Range` can express (RFC 9110, section 14.1.1).
    let is_whole = length == 0 && number.is_none() && matches!(range, Some(Range::Suffix { length: 1.. }));
    match (range.filter(|_| !is_whole), number) {
        (Some(_), Some(_)) => Err(S3Error::with_message(
            S3ErrorCode::InvalidRequest,
            "a range and a part number cannot both be specified",
        )),
        (None, None) => {
            Ok(SelectedRange { start: 0, end: length, content_range: None, parts_count: None, checksum: None })
        }
        (None, Some(number)) => part_range(object, number),
        (Some(range), None) => {
            let range =
                range.check(length).ok().filter(|range| !range.is_empty()).ok_or_else(|| out_of_range(length))?;
            let content_range = Some(format!("bytes {}-{}/{length}", range.start, range.end - 1));
            Ok(SelectedRange { start: range.start, end: range.end, content_range, parts_count: None, checksum: None })
        }
    }
}

fn out_of_range(length: u64) -> S3Error {
    let mut error = S3Error::new(S3ErrorCode::InvalidRange);
    let mut headers = HeaderMap::new();
    if let Ok(value) = format!("bytes */{length}").parse() {
        headers.insert(http::header::CONTENT_RANGE, value);
    }
    error.set_headers(headers);
    error
}

/// Returns the range of one part of a multipart object.
fn part_range(object: &Found, number: i32) -> S3Result<SelectedRange> {
    let length = object.attributes.length.get();
    let number = usize::from(super::upload::number(number)?);
    let part_list = PartList::from_bytes(&object.part_list)?;
    let (start, end) = match part_list.range(number) {
        Some(range) => range,
        // An object that was stored in one piece is its own first part.
        None if part_list.lengths.is_empty() && number == 1 => (0, length),
        None => {
            let message = "The requested partnumber is not satisfiable";
            return Err(failure::custom("InvalidPartNumber", StatusCode::RANGE_NOT_SATISFIABLE, message));
        }
    };
    let content_range = (end > start).then(|| format!("bytes {start}-{}/{length}", end - 1));
    let parts_count = i32::try_from(part_list.lengths.len()).ok().filter(|parts_count| *parts_count > 0);
    Ok(SelectedRange { start, end, content_range, parts_count, checksum: part_list.checksum(number) })
}

/// Streams a range with checksum verification. An error closes the connection, so that a client cannot mistake a
/// truncated body for a complete one.
fn stream_body(mut reader: ContentReader, start: u64, end: u64) -> StreamingBlob {
    if start == end {
        return StreamingBlob::from_bytes(Bytes::new());
    }
    reader.seek(start, end);
    let chunks = stream::unfold(Some(reader), |reader| async {
        let mut reader = reader?;
        match reader.next_chunk().await {
            Ok(Some(chunk)) => Some((Ok(chunk), Some(reader))),
            Ok(None) => None,
            Err(error) => {
                tracing::warn!(%error, "cannot read an object to its end");
                Some((Err(error), None))
            }
        }
    });
    StreamingBlob::wrap(sync_wrapper::SyncStream::new(chunks))
}

#[cfg(test)]
mod tests {
    use client::Attributes;

    use super::*;

    #[test]
    fn only_a_suffix_of_an_empty_object_is_satisfiable() {
        for range in ["bytes=0-", "bytes=0-0", "bytes=-0"] {
            let range = Range::parse(range).expect("valid");
            let error = select_range(&test_object(0), Some(&range), None).err().expect("the range is not satisfiable");
            assert_eq!(*error.code(), S3ErrorCode::InvalidRange, "{range:?}");
            assert_eq!(error.headers().expect("the error has headers")["content-range"], "bytes */0");
        }
        let whole = select_range(&test_object(0), Some(&Range::Suffix { length: 1 }), None).expect("satisfiable");
        assert_eq!((whole.end, whole.content_range), (0, None));
        let suffix = select_range(&test_object(10), Some(&Range::parse("bytes=-3").expect("valid")), None)
            .expect("the range is satisfiable");
        assert_eq!((suffix.start, suffix.end, suffix.content_range.as_deref()), (7, 10, Some("bytes 7-9/10")));
    }

    #[test]
    fn if_range_requires_matching_etag_or_date() {
        let object = test_object(10);
        let matches = |validator: &str| {
            let headers = [(http::header::IF_RANGE, validator.parse().expect("valid"))].into_iter().collect();
            if_range_matches(&headers, &object)
        };
        assert!(if_range_matches(&HeaderMap::new(), &object));
        assert!(matches("\"e\"") && matches("Thu, 01 Jan 1970 00:00:07 GMT"));
        assert!(!matches("\"f\"") && !matches("W/\"e\"") && !matches("Thu, 01 Jan 1970 00:00:06 GMT") && !matches("x"));
    }

    fn test_object(length: u64) -> Found {
        let etag = "e".to_owned();
        let properties = Vec::new();
        let tags = Vec::new();
        let part_list = Vec::new();
        let mtime = types::Timestamp::from_nanos(7_000_000_000);
        let attributes = Attributes {
            inode: types::InodeId::new(42),
            kind: client::Kind::File,
            mode: 0o644,
            uid: 0,
            gid: 0,
            length: types::ByteSize::new(length),
            holes: types::ByteSize::ZERO,
            spread: None,
            policy: None,
            no_xattrs: true,
            atime: mtime,
            mtime,
            ctime: mtime,
            links: 1,
            replication: 3,
            block_size: types::ByteSize::new(1 << 20),
            writing: false,
            usage: None,
            quota: None,
            ttl: None,
            device: None,
            target: None,
            access_acl: false,
            default_acl: false,
        };
        Found { attributes, etag, as_given: true, properties, tags, is_inline: true, part_list }
    }
}
