//! What conditions can ask about, by the names that Amazon has for it.

use std::net::IpAddr;

use super::Requester;

/// What is known of a request.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Facts {
    pub(crate) source: Option<IpAddr>,
    /// The version of TLS, such as `1.3`; none for plain HTTP.
    pub(crate) tls: Option<f64>,
    /// Of the query and decoded, in any order.
    pub(crate) query: Vec<(String, String)>,
    /// By lower-case names.
    pub(crate) headers: Vec<(String, String)>,
    /// The name of the user who signed, if it has one.
    pub(crate) user: Option<String>,
    pub(crate) signature: Option<Signature>,
    /// Whether a write creates an object, or only prepares one. `None` for other operations.
    pub(crate) creates_object: Option<bool>,
    /// In seconds since 1970.
    pub(crate) now: f64,
    /// The tags that the object is to get.
    pub(crate) new_tags: Vec<(String, String)>,
    /// The tags that the object has.
    pub(crate) tags: Vec<(String, String)>,
}

/// How a request is signed.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Signature {
    /// `REST-HEADER`, `REST-QUERY-STRING` or `POST`.
    pub(crate) place: &'static str,
    /// `AWS4-HMAC-SHA256` or `AWS`.
    pub(crate) version: &'static str,
    /// In milliseconds; a URL of version 2 does not say when it was signed.
    pub(crate) age: Option<f64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Key {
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
    /// By the lower-case name of the tag.
    ExistingTag(String),
    NewTag(String),
    NewTagKeys,
}

/// What a value is, and so which operators there are for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    /// There may be several.
    Texts,
    Arn,
    Number,
    Date,
    Flag,
    Address,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Value {
    Text(String),
    Number(f64),
    Flag(bool),
    Address(IpAddr),
}

/// Headers with a key of their own behind `s3:`.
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

impl Key {
    /// Case does not matter.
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

    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::SourceIp => Kind::Address,
            Self::SecureTransport | Self::ObjectCreationOperation => Kind::Flag,
            Self::TlsVersion | Self::MaxKeys | Self::SignatureAge => Kind::Number,
            Self::CurrentTime | Self::EpochTime => Kind::Date,
            Self::PrincipalArn => Kind::Arn,
            Self::NewTagKeys => Kind::Texts,
            Self::Query(_)
            | Self::Header(_)
            | Self::UserName
            | Self::UserId
            | Self::AuthType
            | Self::SignatureVersion
            | Self::ExistingTag(_)
            | Self::NewTag(_) => Kind::Text,
        }
    }
}

impl Facts {
    /// The text of a key that has one value.
    pub(super) fn text(&self, key: &Key, requester: Requester) -> Option<String> {
        match self.values(key, requester).pop() {
            Some(Value::Text(text)) => Some(text),
            Some(_) | None => None,
        }
    }

    pub(super) fn values(&self, key: &Key, requester: Requester) -> Vec<Value> {
        let text = |of: &[(String, String)], wanted: &str| {
            of.iter().find(|(name, _)| name == wanted).map(|(_, value)| Value::Text(value.clone()))
        };
        let tag = |of: &[(String, String)], wanted: &str| {
            of.iter().find(|(name, _)| name.to_lowercase() == wanted).map(|(_, value)| Value::Text(value.clone()))
        };
        let uid = match requester {
            Requester::Anonymous => None,
            Requester::User(uid) => Some(uid),
        };
        let name = || uid.map(|uid| self.user.clone().unwrap_or_else(|| uid.to_string()));
        let signature = self.signature.as_ref();
        let value = match key {
            Key::SourceIp => self.source.map(Value::Address),
            Key::SecureTransport => Some(Value::Flag(self.tls.is_some())),
            Key::TlsVersion => self.tls.map(Value::Number),
            Key::Query(name) => text(&self.query, name),
            Key::MaxKeys => {
                let asked = self.query.iter().find(|(name, _)| name == "max-keys");
                // What is no number is less, equal or greater than none.
                asked.map(|(_, value)| Value::Number(number(value).unwrap_or(f64::NAN)))
            }
            Key::Header(name) => text(&self.headers, name),
            Key::UserName => name().map(Value::Text),
            Key::UserId => uid.map(|uid| Value::Text(uid.to_string())),
            Key::PrincipalArn => {
                uid.zip(name()).map(|(uid, name)| Value::Text(format!("arn:aws:iam::{uid}:user/{name}")))
            }
            Key::CurrentTime | Key::EpochTime => Some(Value::Number(self.now)),
            Key::AuthType => signature.map(|signature| Value::Text(signature.place.to_owned())),
            Key::SignatureVersion => signature.map(|signature| Value::Text(signature.version.to_owned())),
            Key::SignatureAge => signature.and_then(|signature| signature.age).map(Value::Number),
            Key::ObjectCreationOperation => self.creates_object.map(Value::Flag),
            Key::ExistingTag(name) => tag(&self.tags, name),
            Key::NewTag(name) => tag(&self.new_tags, name),
            Key::NewTagKeys => return self.new_tags.iter().map(|(name, _)| Value::Text(name.clone())).collect(),
        };
        value.into_iter().collect()
    }
}

pub(crate) fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}
