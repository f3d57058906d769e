//! Fuzzing targets for what this crate reads of requests and of stored attributes, see the crate `fuzz`.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::FutureExt as _;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri};
use http_body_util::Full;

use crate::auth::policy::{Facts, Policy, Record, Requester, actions};
use crate::auth::{signature, signature_v2};
use crate::http::lenient;
use crate::operations::put;
use crate::protocol::cors::Rules;
use crate::protocol::parts::{Kept as _, PartList};
use crate::protocol::{document, form as forms, tagging};

const BUCKET: &str = "photos";

fn text(input: &[u8]) -> Option<&str> {
    str::from_utf8(input).ok()
}

/// The stored rules of a bucket for pages of other origins.
pub fn cors(input: &[u8]) -> bool {
    let Some(rules) = Rules::decode(input) else { return false };
    rules.answer("https://example.com", "GET", &["x-amz-date".to_owned()]);
    rules.show();
    if let Ok(bytes) = rules.encode() {
        assert_eq!(Rules::decode(&bytes), Some(rules));
    }
    true
}

/// A form that uploads a file.
pub fn form(input: &[u8]) -> bool {
    let body = Full::new(Bytes::copy_from_slice(input));
    forms::begin("boundary", body).now_or_never().is_some_and(|begun| begun.is_ok())
}

/// The query on the first line, and a header on each of the others.
pub fn headers(input: &[u8]) -> bool {
    let mut lines = input.split(|byte| *byte == b'\n');
    let query = lines.next().and_then(text).unwrap_or_default();
    let mut headers = HeaderMap::new();
    for line in lines {
        let Some(colon) = line.iter().position(|byte| *byte == b':') else { continue };
        let name = HeaderName::from_bytes(&line[..colon]);
        let value = HeaderValue::from_bytes(&line[colon + 1..]);
        if let (Ok(name), Ok(value)) = (name, value) {
            headers.append(name, value);
        }
    }
    let Ok(uri) = format!("/photos/key?{query}").parse::<Uri>() else { return false };
    let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000);
    lenient::ignored(&headers);
    signature::signature(&headers, &uri, 1.7e9);
    let checked = [
        document::expected(&Method::PUT, uri.query(), &headers).is_ok(),
        signature_v2::check(uri.query(), &mut headers, now).is_ok(),
        signature::check(&mut headers).is_ok(),
    ];
    checked == [true; 3]
}

/// The stored lengths and checksums of an object's parts.
pub fn part_list(input: &[u8]) -> bool {
    let Ok(list) = PartList::of_bytes(input) else { return false };
    for number in [0, 1, 2, list.lengths.len(), usize::MAX] {
        list.range(number);
        list.checksum(number);
    }
    assert_eq!(PartList::of_bytes(&list.to_bytes()).ok(), Some(list));
    true
}

/// A policy as a user puts it.
pub fn policy(input: &[u8]) -> bool {
    let user = |name: &str| (name == "ann").then_some(7);
    let Some(Ok((record, policy))) = text(input).map(|text| Record::make(text.to_owned(), BUCKET, user)) else {
        return false;
    };
    decide(&policy);
    let kept = Record::decode(&record.encode()).expect("its own bytes");
    assert_eq!(kept.policy(BUCKET), Ok(policy), "the policy means the same when it is read back");
    true
}

/// A policy as it is stored.
pub fn policy_record(input: &[u8]) -> bool {
    let Some(record) = Record::decode(input) else { return false };
    if let Ok(policy) = record.policy(BUCKET) {
        decide(&policy);
    }
    assert_eq!(Record::decode(&record.encode()), Some(record));
    true
}

fn decide(policy: &Policy) {
    let facts = Facts {
        source: Some([192, 0, 2, 1].into()),
        tls: Some(1.3),
        query: vec![("prefix".to_owned(), "a/".to_owned()), ("max-keys".to_owned(), "10".to_owned())],
        headers: vec![("x-amz-acl".to_owned(), "private".to_owned()), ("referer".to_owned(), "é*?".to_owned())],
        user: Some("ann".to_owned()),
        now: 1.7e9,
        new_tags: vec![("k".to_owned(), "v".to_owned())],
        tags: vec![("k".to_owned(), "v".to_owned())],
        ..Facts::default()
    };
    policy.is_public();
    policy.needs_tags();
    for (requester, facts) in [(Requester::User(7), facts), (Requester::Anonymous, Facts::default())] {
        for operation in ["GetObject", "ListObjectsV2", "PutObject"] {
            policy.decide(requester, &actions(operation, Default::default()), "photos/a/b", &facts);
        }
    }
}

/// Tags as a query or as a document; they are stored as a query.
pub fn tags(input: &[u8]) -> bool {
    let Some(Ok(tags)) = text(input).map(|text| put::tags(Some(text))) else { return false };
    for (_, stored) in tags {
        let stored = String::from_utf8(stored).expect("a query is text");
        let read = tagging::parse(&stored).expect("its own text");
        assert_eq!(tagging::query(&read), stored.as_bytes());
    }
    true
}
