//! Extracts the inputs of policies from the head of a request.

use std::time::{SystemTime, UNIX_EPOCH};

use http_listener::HttpPeer;
use s3s::access::S3AccessContext;

use crate::auth::encryption_facts;
use crate::auth::policy::{ActionModifiers, RequestFacts};
use crate::protocol::presented_token::SECURITY_TOKEN;
use crate::protocol::sse::request::is_secret;
use crate::protocol::tagging;

pub(super) const VERSION_ID: &str = "versionId";

pub(super) fn modifiers(context: &S3AccessContext<'_>, facts: &RequestFacts) -> ActionModifiers {
    let is_acl_header = |name: &str| name == "x-amz-acl" || name.starts_with("x-amz-grant-");
    ActionModifiers {
        version: facts.query.iter().any(|(name, value)| name == VERSION_ID && !value.is_empty()),
        tags: context.headers().get("x-amz-tagging").is_some_and(|value| !value.is_empty()),
        acl: context.headers().keys().any(|name| is_acl_header(name.as_str())),
        retention: context.headers().contains_key("x-amz-object-lock-mode"),
        legal_hold: context.headers().contains_key("x-amz-object-lock-legal-hold"),
        bypass_governance: context
            .headers()
            .get_all("x-amz-bypass-governance-retention")
            .iter()
            .any(|value| !value.as_bytes().eq_ignore_ascii_case(b"false")),
    }
}

pub(super) fn facts(context: &S3AccessContext<'_>, peer: HttpPeer) -> RequestFacts {
    let query = context.uri().query().unwrap_or_default().as_bytes();
    let query = form_urlencoded::parse(query)
        .filter(|(name, _)| !name.eq_ignore_ascii_case(SECURITY_TOKEN) && !is_secret(name));
    let query = query.map(|(name, value)| (name.into_owned(), value.into_owned())).collect();
    let is_condition_header = |name: &str| {
        name.starts_with("x-amz-") && name != SECURITY_TOKEN
            || matches!(name, "referer" | "user-agent" | "if-match" | "if-none-match")
    };
    let names = context.headers().keys().filter(|name| is_condition_header(name.as_str()));
    let header = |name: &http::HeaderName| {
        let values = context.headers().get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        (name.as_str().to_owned(), values.collect::<Vec<_>>().join(","))
    };
    let mut headers: Vec<_> = names.map(header).collect();
    encryption_facts::normalize(&mut headers);
    let tags = headers.iter().find(|(name, _)| name == "x-amz-tagging");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    RequestFacts {
        source: Some(peer.address.ip()),
        tls: peer.tls.map(|tls| tls.version.trim_start_matches("TLSv").parse().unwrap_or(f64::NAN)),
        query,
        new_tags: tags.map(|(_, tags)| tagging::pairs(tags)).unwrap_or_default(),
        headers,
        creates_object: match context.s3_op().name() {
            "PutObject" | "PostObject" | "CopyObject" | "CompleteMultipartUpload" | "RenameObject" => Some(true),
            "CreateMultipartUpload" | "UploadPart" | "UploadPartCopy" => Some(false),
            _ => None,
        },
        now: now.as_secs_f64(),
        ..RequestFacts::default()
    }
}
