//! The condition keys of the policy language, and their values for a request.

use std::net::IpAddr;

use super::PolicyRequester;
use crate::protocol::sse::request::KEY_ID_HEADER;

/// The properties of a request that conditions can test.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct RequestFacts {
    pub(crate) source: Option<IpAddr>,
    /// The TLS version, such as `1.3`, or `None` for plain HTTP.
    pub(crate) tls: Option<f64>,
    /// The decoded query parameters, in any order.
    pub(crate) query: Vec<(String, String)>,
    /// The headers, with lowercase names.
    pub(crate) headers: Vec<(String, String)>,
    /// The signer's user name, if any.
    pub(crate) user: Option<String>,
    /// The signer's gids, including the primary one.
    pub(crate) groups: Vec<u32>,
    pub(crate) signature: Option<Signature>,
    /// Whether a write creates an object, or only prepares one. `None` for other operations.
    pub(crate) creates_object: Option<bool>,
    /// The current time in seconds since the Unix epoch.
    pub(crate) now: f64,
    /// The tags that the request sets.
    pub(crate) new_tags: Vec<(String, String)>,
    /// The existing tags of the object.
    pub(crate) tags: Vec<(String, String)>,
    /// The ARNs of all names of the encryption key that the request names.
    pub(crate) key_arns: Vec<String>,
}

/// The properties of a request's signature.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Signature {
    /// The authentication type: `REST-HEADER`, `REST-QUERY-STRING` or `POST`.
    pub(crate) auth_type: &'static str,
    /// The signature version: `AWS4-HMAC-SHA256` or `AWS`.
    pub(crate) version: &'static str,
    /// The age in milliseconds. `None` for version 2, which does not include the signing time.
    pub(crate) age: Option<f64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ConditionKey {
    SourceIp,
    SecureTransport,
    TlsVersion,
    Query(&'static str),
    MaxKeys,
    Header(&'static str),
    UserName,
    UserId,
    PrincipalArn,
    CurrentTime,
    EpochTime,
    AuthType,
    SignatureVersion,
    SignatureAge,
    ObjectCreationOperation,
    /// An existing tag of the object, by its lowercase name.
    ExistingTag(String),
    NewTag(String),
    NewTagKeys,
}

/// The type of a condition key, which determines the valid operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ConditionKeyType {
    Text,
    /// A list of strings.
    Texts,
    Arn,
    Number,
    Date,
    Flag,
    Address,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum ConditionValue {
    Text(String),
    Number(f64),
    Flag(bool),
    Address(IpAddr),
}

/// The headers that are available as condition keys with the prefix `s3:`.
const HEADERS: [&str; 18] = [
    "if-match",
    "if-none-match",
    "x-amz-acl",
    "x-amz-content-sha256",
    "x-amz-copy-source",
    "x-amz-grant-full-control",
    "x-amz-grant-read",
    "x-amz-grant-read-acp",
    "x-amz-grant-write",
    "x-amz-grant-write-acp",
    "x-amz-metadata-directive",
    "x-amz-object-ownership",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-storage-class",
    "x-amz-tagging-directive",
    "x-amz-website-redirect-location",
];

impl ConditionKey {
    /// Parses the name of a condition key, ignoring case. Returns `None` if the key is not supported.
    pub(super) fn parse(name: &str) -> Option<Self> {
        let name = name.to_ascii_lowercase();
        match name.split_once('/') {
            Some((_, "")) => return None,
            Some(("s3:existingobjecttag", tag)) => return Some(Self::ExistingTag(tag.to_owned())),
            Some(("s3:requestobjecttag", tag)) => return Some(Self::NewTag(tag.to_owned())),
            Some(_) | None => {}
        }
        Some(match name.as_str() {
            "aws:sourceip" => Self::SourceIp,
            "aws:securetransport" => Self::SecureTransport,
            "aws:referer" => Self::Header("referer"),
            "aws:useragent" => Self::Header("user-agent"),
            "aws:username" => Self::UserName,
            "aws:userid" => Self::UserId,
            "aws:principalarn" => Self::PrincipalArn,
            "aws:currenttime" => Self::CurrentTime,
            "aws:epochtime" => Self::EpochTime,
            "s3:tlsversion" => Self::TlsVersion,
            "s3:authtype" => Self::AuthType,
            "s3:signatureversion" => Self::SignatureVersion,
            "s3:signatureage" => Self::SignatureAge,
            "s3:objectcreationoperation" => Self::ObjectCreationOperation,
            "s3:requestobjecttagkeys" => Self::NewTagKeys,
            "s3:prefix" => Self::Query("prefix"),
            "s3:delimiter" => Self::Query("delimiter"),
            "s3:versionid" => Self::Query("versionId"),
            "s3:max-keys" => Self::MaxKeys,
            other => Self::Header(HEADERS.into_iter().find(|header| other.strip_prefix("s3:") == Some(header))?),
        })
    }

    pub(super) fn kind(&self) -> ConditionKeyType {
        match self {
            Self::SourceIp => ConditionKeyType::Address,
            Self::SecureTransport | Self::ObjectCreationOperation => ConditionKeyType::Flag,
            Self::TlsVersion | Self::MaxKeys | Self::SignatureAge => ConditionKeyType::Number,
            Self::CurrentTime | Self::EpochTime => ConditionKeyType::Date,
            Self::PrincipalArn | Self::Header(KEY_ID_HEADER) => ConditionKeyType::Arn,
            Self::NewTagKeys => ConditionKeyType::Texts,
            Self::Query(_)
            | Self::Header(_)
            | Self::UserName
            | Self::UserId
            | Self::AuthType
            | Self::SignatureVersion
            | Self::ExistingTag(_)
            | Self::NewTag(_) => ConditionKeyType::Text,
        }
    }
}

impl RequestFacts {
    /// Returns the value of a single-valued key, or `None` if it is missing or not a string.
    pub(super) fn text(&self, key: &ConditionKey, requester: PolicyRequester) -> Option<String> {
        match self.values(key, requester).pop() {
            Some(ConditionValue::Text(text)) => Some(text),
            Some(_) | None => None,
        }
    }

    pub(super) fn values(&self, key: &ConditionKey, requester: PolicyRequester) -> Vec<ConditionValue> {
        let text = |pairs: &[(String, String)], target: &str| {
            pairs.iter().find(|(name, _)| name == target).map(|(_, value)| ConditionValue::Text(value.clone()))
        };
        let tag = |pairs: &[(String, String)], target: &str| {
            pairs
                .iter()
                .find(|(name, _)| name.to_lowercase() == target)
                .map(|(_, value)| ConditionValue::Text(value.clone()))
        };
        let uid = match requester {
            PolicyRequester::Anonymous => None,
            PolicyRequester::User(uid) => Some(uid),
        };
        let name = || uid.map(|uid| self.user.clone().unwrap_or_else(|| uid.to_string()));
        let signature = self.signature.as_ref();
        let value = match key {
            ConditionKey::SourceIp => self.source.map(ConditionValue::Address),
            ConditionKey::SecureTransport => Some(ConditionValue::Flag(self.tls.is_some())),
            ConditionKey::TlsVersion => self.tls.map(ConditionValue::Number),
            ConditionKey::Query(name) => text(&self.query, name),
            ConditionKey::MaxKeys => {
                let parameter = self.query.iter().find(|(name, _)| name == "max-keys");
                // An invalid number becomes NaN, for which every comparison is false.
                parameter.map(|(_, value)| ConditionValue::Number(number(value).unwrap_or(f64::NAN)))
            }
            ConditionKey::Header(name) => text(&self.headers, name),
            ConditionKey::UserName => name().map(ConditionValue::Text),
            ConditionKey::UserId => uid.map(|uid| ConditionValue::Text(uid.to_string())),
            ConditionKey::PrincipalArn => {
                uid.zip(name()).map(|(uid, name)| ConditionValue::Text(format!("arn:aws:iam::{uid}:user/{name}")))
            }
            ConditionKey::CurrentTime | ConditionKey::EpochTime => Some(ConditionValue::Number(self.now)),
            ConditionKey::AuthType => signature.map(|signature| ConditionValue::Text(signature.auth_type.to_owned())),
            ConditionKey::SignatureVersion => {
                signature.map(|signature| ConditionValue::Text(signature.version.to_owned()))
            }
            ConditionKey::SignatureAge => signature.and_then(|signature| signature.age).map(ConditionValue::Number),
            ConditionKey::ObjectCreationOperation => self.creates_object.map(ConditionValue::Flag),
            ConditionKey::ExistingTag(name) => tag(&self.tags, name),
            ConditionKey::NewTag(name) => tag(&self.new_tags, name),
            ConditionKey::NewTagKeys => {
                return self.new_tags.iter().map(|(name, _)| ConditionValue::Text(name.clone())).collect();
            }
        };
        value.into_iter().collect()
    }
}

pub(crate) fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}
