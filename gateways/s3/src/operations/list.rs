//! The `ListObjects` and `ListObjectsV2` operations. Keys are returned in the namenode's order.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use client::Attributes;
use client::objects::{ClassifiedKeyPage, KeyItem, ListKeys, MAX_KEYS};
use s3s::S3Result;
use s3s::dto::{
    CommonPrefix, ETag, EncodingType, ListObjectsInput, ListObjectsOutput, ListObjectsV2Input, ListObjectsV2Output,
    Object,
};

use super::storage_class::ClassNames;
use crate::auth::access::S3Caller;
use crate::protocol::dto::{owner, timestamp};
use crate::protocol::failure::{self, invalid};

/// The parameters common to both versions of the operation.
struct ListRequest<'a> {
    bucket: &'a str,
    prefix: Option<&'a str>,
    delimiter: Option<&'a str>,
    after: Vec<u8>,
    max: u32,
    encoding: KeyEncoding,
}

/// The encoding of keys in the response.
#[derive(Clone, Copy)]
pub(super) enum KeyEncoding {
    Plain,
    Url,
}

impl KeyEncoding {
    pub(super) fn parse(encoding_type: Option<&EncodingType>) -> S3Result<Self> {
        match encoding_type.map(EncodingType::as_str) {
            None => Ok(Self::Plain),
            Some("url") => Ok(Self::Url),
            Some(other) => Err(invalid(format!("unknown encoding type {other:?}; use url"))),
        }
    }

    pub(super) fn key(self, key: &[u8]) -> String {
        match self {
            Self::Plain => String::from_utf8_lossy(key).into_owned(),
            Self::Url => encode(key),
        }
    }

    pub(super) fn text(self, text: Option<&str>) -> Option<String> {
        text.map(|text| self.key(text.as_bytes()))
    }
}

/// URL-encodes a key like S3, which leaves slashes and asterisks unchanged.
fn encode(key: &[u8]) -> String {
    let mut encoded = String::with_capacity(key.len());
    for byte in key {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' | b'/' | b'*' => {
                encoded.push(char::from(*byte));
            }
            b' ' => encoded.push('+'),
            _ => encoded.push_str(&format!("%{byte:02X}")),
        }
    }
    encoded
}

pub(super) fn page_size(max_keys: Option<i32>) -> S3Result<u32> {
    match max_keys {
        None => Ok(MAX_KEYS),
        Some(max_keys) => match u32::try_from(max_keys) {
            Ok(max_keys) => Ok(max_keys.min(MAX_KEYS)),
            Err(_) => Err(invalid("max-keys must not be negative")),
        },
    }
}

async fn fetch_page(caller: &S3Caller, request: &ListRequest<'_>) -> S3Result<ClassifiedKeyPage> {
    let list = ListKeys {
        prefix: request.prefix.unwrap_or_default().into(),
        delimiter: request.delimiter.unwrap_or_default().into(),
        after: request.after.clone(),
        max: request.max,
    };
    if request.max == 0 {
        // An empty listing must still fail if the bucket does not exist.
        caller.objects.bucket(request.bucket).await.map_err(failure::to_s3)?;
        return Ok(ClassifiedKeyPage::default());
    }
    caller.objects.list_with_classes(request.bucket, list).await.map_err(failure::to_s3)
}

pub(crate) async fn v2(caller: &S3Caller, input: ListObjectsV2Input) -> S3Result<ListObjectsV2Output> {
    let ListObjectsV2Input {
        bucket,
        prefix,
        delimiter,
        start_after,
        continuation_token,
        max_keys,
        encoding_type,
        fetch_owner,
        ..
    } = input;
    let after = match continuation_token.as_deref().filter(|token| !token.is_empty()) {
        Some(token) => from_token(token)?,
        None => start_after.clone().unwrap_or_default().into_bytes(),
    };
    let encoding = KeyEncoding::parse(encoding_type.as_ref())?;
    let request = ListRequest {
        bucket: &bucket,
        prefix: prefix.as_deref(),
        delimiter: delimiter.as_deref().filter(|delimiter| !delimiter.is_empty()),
        after,
        max: page_size(max_keys)?,
        encoding,
    };
    let page = fetch_page(caller, &request).await?;
    let with_owner = fetch_owner == Some(true);
    let next_token = page.items.last().filter(|_| page.more).map(|(last, _)| to_token(last.name()));
    let count = page.items.len();
    let (contents, prefixes) = split_page(page, &ClassNames::load(caller).await?, request.encoding, with_owner);
    Ok(ListObjectsV2Output {
        name: Some(request.bucket.to_owned()),
        prefix: Some(encoding.text(request.prefix).unwrap_or_default()),
        delimiter: encoding.text(request.delimiter),
        max_keys: i32::try_from(request.max).ok(),
        key_count: i32::try_from(count).ok(),
        is_truncated: Some(next_token.is_some()),
        continuation_token,
        next_continuation_token: next_token,
        start_after: encoding.text(start_after.as_deref()),
        encoding_type,
        contents: Some(contents),
        common_prefixes: Some(prefixes),
        ..Default::default()
    })
}

pub(crate) async fn v1(caller: &S3Caller, input: ListObjectsInput) -> S3Result<ListObjectsOutput> {
    let ListObjectsInput { bucket, prefix, delimiter, marker, max_keys, encoding_type, .. } = input;
    let encoding = KeyEncoding::parse(encoding_type.as_ref())?;
    let request = ListRequest {
        bucket: &bucket,
        prefix: prefix.as_deref(),
        delimiter: delimiter.as_deref().filter(|delimiter| !delimiter.is_empty()),
        after: marker.clone().unwrap_or_default().into_bytes(),
        max: page_size(max_keys)?,
        encoding,
    };
    let page = fetch_page(caller, &request).await?;
    let is_truncated = page.more;
    // Without a delimiter, S3 omits the next marker and clients use the last key.
    let marker_key = page
        .items
        .last()
        .filter(|_| is_truncated && request.delimiter.is_some())
        .map(|(last, _)| encoding.key(last.name()));
    let (contents, prefixes) = split_page(page, &ClassNames::load(caller).await?, request.encoding, true);
    Ok(ListObjectsOutput {
        name: Some(request.bucket.to_owned()),
        prefix: Some(encoding.text(request.prefix).unwrap_or_default()),
        delimiter: encoding.text(request.delimiter),
        marker: Some(encoding.text(marker.as_deref()).unwrap_or_default()),
        max_keys: i32::try_from(request.max).ok(),
        is_truncated: Some(is_truncated),
        next_marker: marker_key,
        encoding_type,
        contents: Some(contents),
        common_prefixes: Some(prefixes),
        ..Default::default()
    })
}

fn split_page(
    page: ClassifiedKeyPage,
    classes: &ClassNames,
    encoding: KeyEncoding,
    with_owner: bool,
) -> (Vec<Object>, Vec<CommonPrefix>) {
    let mut contents = Vec::new();
    let mut prefixes = Vec::new();
    for (item, class) in page.items {
        match item {
            KeyItem::Prefix(prefix) => prefixes.push(CommonPrefix { prefix: Some(encoding.key(&prefix)) }),
            KeyItem::Object { key, attributes, etag } => contents.push(Object {
                key: Some(encoding.key(&key)),
                e_tag: Some(ETag::Strong(etag)),
                last_modified: Some(timestamp(attributes.mtime)),
                owner: with_owner.then(|| owner(attributes.uid)),
                size: Some(size(&attributes)),
                storage_class: Some(classes.or_default(class)),
                ..Default::default()
            }),
        }
    }
    (contents, prefixes)
}

fn size(attributes: &Attributes) -> i64 {
    i64::try_from(attributes.length.get()).expect("no file is longer than 2^50 bytes")
}

/// Encodes the last listed key as a URL-safe continuation token.
pub(super) fn to_token(after: &[u8]) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(after)
}

pub(super) fn from_token(token: &str) -> S3Result<Vec<u8>> {
    let invalid_token = || invalid("the continuation token is not valid");
    let after = BASE64_URL_SAFE_NO_PAD.decode(token).map_err(|_| invalid_token())?;
    if after.is_empty() { Err(invalid_token()) } else { Ok(after) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_round_trip_and_keys_are_url_encoded() {
        let key = b"a b/\xff+%".to_vec();
        assert_eq!(from_token(&to_token(&key)).expect("valid"), key);
        assert!(from_token("!").is_err() && from_token("").is_err());
        assert_eq!(encode(&key), "a+b/%FF%2B%25");
        assert_eq!(page_size(Some(5000)).expect("valid"), 1000);
        assert!(page_size(Some(-1)).is_err());
    }
}
