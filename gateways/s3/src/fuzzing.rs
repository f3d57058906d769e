//! Fuzz targets for the parsers of requests and stored attributes, run by the crate `fuzz`. Each returns whether the
//! input was accepted.

use std::time::{Duration, SystemTime};

use access_keys::TemporaryKeys;
use bytes::Bytes;
use futures::FutureExt as _;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri};
use http_body_util::Full;
use s3s::auth::SecretKey;

use crate::auth::policy::{Policy, PolicyRecord, PolicyRequester, RequestFacts, actions};
use crate::auth::session::StsSessions;
use crate::auth::session_token::SessionTokenClaims;
use crate::auth::sts_signature::StsSignature;
use crate::auth::{signature, signature_v2};
use crate::http::lenient;
use crate::operations::put;
use crate::protocol::cors::CorsRules;
use crate::protocol::dialect;
use crate::protocol::parts::{PartList, PartMetadata, UploadMetadata};
use crate::protocol::presented_token::PresentedToken;
use crate::protocol::sse::customer_key::CustomerKey;
use crate::protocol::sse::managed::ManagedEncryption;
use crate::protocol::sse::record::{CustomerKeyRecord, SegmentDecryptor};
use crate::protocol::sse::request::RequestedEncryption;
use crate::protocol::stored::StoredMetadata as _;
use crate::protocol::sts::request::{StsAction, StsParameters};
use crate::protocol::utf8_headers::Utf8Headers;
use crate::protocol::{document, form as forms, tagging};

const BUCKET: &str = "photos";

fn as_utf8(input: &[u8]) -> Option<&str> {
    str::from_utf8(input).ok()
}

/// Fuzzes the stored CORS rules of a bucket.
pub fn cors(input: &[u8]) -> bool {
    let Some(rules) = CorsRules::decode(input) else { return false };
    rules.response_headers("https://example.com", "GET", &["x-amz-date".to_owned()]);
    rules.to_dto();
    if let Ok(bytes) = rules.encode() {
        assert_eq!(CorsRules::decode(&bytes), Some(rules));
    }
    true
}

/// Fuzzes the encryption headers, one a line: the method, the key id, the context, and the three of a customer key.
pub fn encryption_headers(input: &[u8]) -> bool {
    let Some(mut lines) = as_utf8(input).map(str::lines) else { return false };
    let [method, id, context, algorithm, key, md5] = [(); 6].map(|()| lines.next().filter(|line| !line.is_empty()));
    CustomerKey::parse(algorithm, key, md5)
        .and_then(|key| RequestedEncryption::parse(method, id, context, None, key))
        .is_ok()
}

/// Fuzzes the stored encryption parameters of objects, uploads and parts. Only the record of a customer key is accepted.
pub fn encryption_record(input: &[u8]) -> bool {
    let key = CustomerKey::from_bytes([7; 32]);
    ManagedEncryption::after_properties(input);
    UploadMetadata::from_bytes(input).ok();
    PartMetadata::from_bytes(input).unwrap_or_default().plaintext_checksum(Some(&key));
    let Some(record) = CustomerKeyRecord::from_bytes(input) else { return false };
    record.checksum(&key);
    let length = record.length().expect("a decoded record has a length");
    let decryptor = SegmentDecryptor::new(&key, &record);
    for offset in [0, length / 2, length.saturating_sub(1), length] {
        assert_eq!(decryptor.decrypt(offset, Bytes::from_static(&[0; 40])).len() as u64, (length - offset).min(40));
    }
    assert_eq!(CustomerKeyRecord::from_bytes(&record.to_bytes()), Some(record));
    true
}

/// Fuzzes the body of a form upload.
pub fn form(input: &[u8]) -> bool {
    let body = Full::new(Bytes::copy_from_slice(input));
    forms::peek_fields("boundary", body).now_or_never().is_some_and(|result| result.is_ok())
}

/// Fuzzes the checks of a request head. The first line is the query, and each further line is a header.
pub fn headers(input: &[u8]) -> bool {
    let mut lines = input.split(|byte| *byte == b'\n');
    let query = lines.next().and_then(as_utf8).unwrap_or_default();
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
    lenient::ignored_headers(&headers);
    Utf8Headers::find(&Method::PUT, &uri, &headers);
    dialect::standard_target(&Method::GET, &uri, false);
    signature::signature(&headers, &uri, 1.7e9);
    let results = [
        document::expected(&Method::PUT, uri.query(), &headers).is_ok(),
        signature_v2::check(uri.query(), &mut headers, now).is_ok(),
        signature::check(&mut headers).is_ok(),
    ];
    results == [true; 3]
}

/// Fuzzes the stored lengths and checksums of an object's parts.
pub fn part_list(input: &[u8]) -> bool {
    let Ok(list) = PartList::from_bytes(input) else { return false };
    for number in [0, 1, 2, list.lengths.len(), usize::MAX] {
        list.range(number);
        list.checksum(number);
    }
    assert_eq!(PartList::from_bytes(&list.to_bytes()).ok(), Some(list));
    true
}

/// Fuzzes the JSON text of a policy.
pub fn policy(input: &[u8]) -> bool {
    let user = |name: &str| (name == "ann").then_some(7);
    let Some(Ok((record, policy))) = as_utf8(input).map(|text| PolicyRecord::create(text.to_owned(), BUCKET, user))
    else {
        return false;
    };
    decide(&policy);
    let decoded = PolicyRecord::decode(&record.encode()).expect("the record round-trips");
    assert_eq!(decoded.policy(BUCKET), Ok(policy), "the policy must round-trip");
    true
}

/// Fuzzes the stored form of a policy.
pub fn policy_record(input: &[u8]) -> bool {
    let Some(record) = PolicyRecord::decode(input) else { return false };
    if let Ok(policy) = record.policy(BUCKET) {
        decide(&policy);
    }
    assert_eq!(PolicyRecord::decode(&record.encode()), Some(record));
    true
}

fn decide(policy: &Policy) {
    let facts = RequestFacts {
        source: Some([192, 0, 2, 1].into()),
        tls: Some(1.3),
        query: vec![("prefix".to_owned(), "a/".to_owned()), ("max-keys".to_owned(), "10".to_owned())],
        headers: vec![("x-amz-acl".to_owned(), "private".to_owned()), ("referer".to_owned(), "é*?".to_owned())],
        user: Some("ann".to_owned()),
        now: 1.7e9,
        new_tags: vec![("k".to_owned(), "v".to_owned())],
        tags: vec![("k".to_owned(), "v".to_owned())],
        ..RequestFacts::default()
    };
    policy.is_public();
    policy.needs_tags();
    for (requester, facts) in [(PolicyRequester::User(7), facts), (PolicyRequester::Anonymous, RequestFacts::default())]
    {
        for operation in ["GetObject", "ListObjectsV2", "PutObject"] {
            policy.decide(requester, &actions(operation, Default::default()), "photos/a/b", &facts);
        }
    }
}

/// Fuzzes the JSON text of a session policy.
pub fn session_policy(input: &[u8]) -> bool {
    let Some(Ok(policy)) = as_utf8(input).map(Policy::parse_session) else { return false };
    decide(&policy);
    true
}

/// Fuzzes a session token: the input is used as its text, and as the claims inside of a valid one.
pub fn session_token(input: &[u8]) -> bool {
    const ID: &str = "ASIATEMPABCDEFGHIJKLMNOPQRSTUVWX";
    let keys = TemporaryKeys::derive(&[7; 32]);
    let sealed = PresentedToken(keys.seal_token(ID, input).expect("the system has randomness"));
    let sessions = StsSessions::new(keys);
    let text = PresentedToken(String::from_utf8_lossy(input).into_owned());
    let Ok(session) = sessions.open(ID, Some(&text)).or_else(|_| sessions.open(ID, Some(&sealed))) else {
        return false;
    };
    assert_eq!(SessionTokenClaims::decode(&session.claims.encode()).as_ref(), Some(&session.claims));
    true
}

/// Fuzzes an STS request. The first line is the query, the second the `Authorization` header, and the rest the body.
pub fn sts_request(input: &[u8]) -> bool {
    let mut lines = input.splitn(3, |byte| *byte == b'\n');
    let query = lines.next().and_then(as_utf8).unwrap_or_default();
    let request = Request::post(format!("/?{query}"))
        .header("authorization", lines.next().unwrap_or_default())
        .header("host", "localhost")
        .header(signature::DATE, "20231114T221320Z");
    let Ok((head, ())) = request.body(()).map(Request::into_parts) else { return false };
    let body = lines.next().unwrap_or_default();
    if let Ok(signature) = StsSignature::parse(&head, body, 1_700_000_000) {
        assert!(signature.verify(&SecretKey::from("secret")).is_err(), "a signature cannot be guessed");
    }
    match StsParameters::parse(head.uri.query(), body) {
        Ok((StsAction::AssumeRole, parameters)) => parameters.into_terms().is_ok(),
        Ok((StsAction::AssumeRoleWithWebIdentity, mut parameters)) => {
            parameters.take_identity_token().is_ok() && parameters.into_terms().is_ok()
        }
        Ok((StsAction::GetCallerIdentity, parameters)) => parameters.finish().is_ok(),
        Err(_) => false,
    }
}

/// Fuzzes tags, given as a query string or as XML. They are always stored as a query string.
pub fn tags(input: &[u8]) -> bool {
    let Some(Ok(tags)) = as_utf8(input).map(|text| put::tags(Some(text))) else { return false };
    for (_, query) in tags {
        let query = String::from_utf8(query).expect("the query is UTF-8");
        let parsed_tags = tagging::parse(&query).expect("stored tags are valid");
        assert_eq!(tagging::query(&parsed_tags), query.as_bytes());
    }
    true
}
