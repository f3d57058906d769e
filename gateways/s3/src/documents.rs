//! The parsers and encoders of the gateway, for tools that configure buckets and accounts without sending S3 requests.
//!
//! Unlike `s3s`, these functions skip no unknown element.

mod json;

use std::collections::BTreeSet;
use std::time::SystemTime;

use client::Client;
use client::objects::lifecycle::LifecycleRule;
use client::objects::notification::NotificationRule;
use client::objects::{Bucket, BucketSetting, DefaultRetention};
use quick_xml::events::Event;
use s3s::dto::{BucketLifecycleConfiguration, CORSConfiguration, Tag};
use s3s::{S3Error, xml};

use crate::auth::policy::{self, Policy, PolicyError, PolicyRecord, WildcardPattern};
use crate::auth::presign;
use crate::auth::public_access::PublicAccessBlock;
use crate::operations::settings;
use crate::protocol::cors::CorsRules;
use crate::protocol::parts::PartList;
use crate::protocol::stored::StoredMetadata as _;
use crate::protocol::tagging::TagLimits;
use crate::protocol::{lifecycle, lock, notification, sse, tagging, xml_check};

/// The encryption key of SSE-S3.
pub const S3_KEY: &str = sse::managed::S3_KEY;
/// The start of a group among the principals that [`check_bucket_policy`] looks up.
pub const GROUP_PREFIX: &str = policy::GROUP_PREFIX;

/// The reason why a document is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidDocument(String);

impl From<S3Error> for InvalidDocument {
    fn from(error: S3Error) -> Self {
        Self(error.message().unwrap_or_else(|| error.code().as_str()).to_owned())
    }
}

impl From<PolicyError> for InvalidDocument {
    fn from(error: PolicyError) -> Self {
        Self(error.to_string())
    }
}

/// Returns the names of the actions that policies know, without `s3:`.
pub fn actions() -> impl Iterator<Item = &'static str> {
    policy::KNOWN_ACTIONS.iter().copied().chain([policy::LIST_ALL_BUCKETS])
}

/// Returns whether the pattern of a statement covers an action such as `s3:GetObject`.
pub fn action_matches(pattern: &str, action: &str) -> bool {
    WildcardPattern::caseless(pattern).is_some_and(|pattern| pattern.matches(&action.to_ascii_lowercase()))
}

/// Validates the policy of a user, a group or a key.
pub fn check_policy(text: &str) -> Result<(), InvalidDocument> {
    Ok(Policy::parse_attached(text)?.check_denials()?)
}

/// Validates the policy of a bucket. `exists` is called with the name of each user, and with `group/NAME` for each group.
pub fn check_bucket_policy(text: &str, bucket: &str, exists: impl Fn(&str) -> bool) -> Result<(), InvalidDocument> {
    PolicyRecord::create(text.to_owned(), bucket, |name| exists(name).then_some(0))?;
    Ok(())
}

/// Resolves the names in the policy of a bucket, and returns the value of `BucketSetting::Policy`.
pub async fn encode_bucket_policy(client: &Client, text: &str, bucket: &str) -> Result<Vec<u8>, InvalidDocument> {
    Ok(Box::pin(settings::parse_policy(text, bucket, client)).await?.0.encode())
}

/// Does the same for an existing bucket, and refuses a policy that its public access block does not allow.
pub async fn encode_policy_of(client: &Client, text: &str, bucket: &Bucket) -> Result<Vec<u8>, InvalidDocument> {
    let (record, policy) = Box::pin(settings::parse_policy(text, &bucket.name, client)).await?;
    let block = bucket.settings.iter().find(|(setting, _)| *setting == BucketSetting::PublicAccessBlock);
    let unreadable = || InvalidDocument("the public access block of the bucket cannot be read".to_owned());
    let block = block.map(|(_, value)| PublicAccessBlock::decode(value).ok_or_else(unreadable)).transpose()?;
    settings::check_public(block, &policy)?;
    Ok(record.encode())
}

/// Returns the text in a value of `BucketSetting::Policy`, if it is readable.
pub fn bucket_policy_text(stored: &[u8]) -> Option<String> {
    PolicyRecord::decode(stored).map(|record| record.text)
}

/// Parses lifecycle rules, in XML or in the JSON of the AWS CLI. A rule without an id gets its position.
pub fn parse_lifecycle(text: &str) -> Result<Vec<LifecycleRule>, InvalidDocument> {
    let mut document: BucketLifecycleConfiguration = parse(text, "LifecycleConfiguration")?;
    for (position, rule) in (1..).zip(&mut document.rules) {
        rule.id = rule.id.take().filter(|id| !id.is_empty()).or_else(|| Some(format!("rule-{position}")));
    }
    Ok(lifecycle::parse(&document.rules)?)
}

/// Parses CORS rules like [`parse_lifecycle`], and returns the value of `BucketSetting::Cors`.
pub fn encode_cors(text: &str) -> Result<Vec<u8>, InvalidDocument> {
    Ok(CorsRules::from_dto(parse::<CORSConfiguration>(text, "CORSConfiguration")?)?.encode()?)
}

/// Parses the configuration of object lock, and returns its default retention.
pub fn parse_object_lock(text: &str) -> Result<Option<DefaultRetention>, InvalidDocument> {
    Ok(lock::parse_configuration(&parse(text, "ObjectLockConfiguration")?)?)
}

pub fn parse_notifications(text: &str) -> Result<Vec<NotificationRule>, InvalidDocument> {
    Ok(notification::parse(parse(text, "NotificationConfiguration")?)?)
}

/// Validates the tags of a bucket, and returns their stored form.
pub fn encode_bucket_tags(pairs: impl IntoIterator<Item = (String, String)>) -> Result<Vec<u8>, InvalidDocument> {
    let tags = sorted_tags(pairs);
    tagging::check(&tags, TagLimits::BUCKET)?;
    Ok(tagging::query(&tags))
}

/// Returns the stored form of tags that another store has accepted.
pub fn encode_tags(pairs: impl IntoIterator<Item = (String, String)>) -> Vec<u8> {
    tagging::query(&sorted_tags(pairs))
}

fn sorted_tags(pairs: impl IntoIterator<Item = (String, String)>) -> Vec<Tag> {
    BTreeSet::from_iter(pairs).into_iter().map(|(key, value)| Tag { key: Some(key), value: Some(value) }).collect()
}

/// Returns the value of `Completion::part_list` for parts without checksums.
pub fn encode_part_list(lengths: Vec<u64>) -> Vec<u8> {
    PartList { lengths, ..PartList::default() }.to_bytes()
}

/// Returns a time in the form that signatures use, or `None` if it is out of range.
pub fn signature_date(time: SystemTime) -> Option<s3s_sigv4::AmzDate> {
    presign::date(time).ok()
}

/// Parses a document whose XML form has this root element.
fn parse<T: for<'a> xml::Deserialize<'a> + xml::Serialize>(text: &str, root: &str) -> Result<T, InvalidDocument> {
    let text = if text.trim_start().starts_with('{') {
        json::to_xml(text, root).map_err(InvalidDocument)?
    } else {
        text.trim().to_owned()
    };
    xml_check::check(text.as_bytes()).map_err(|problem| InvalidDocument(problem.to_string()))?;
    let given = element_names(text.as_bytes())?;
    let expanded = xml_check::expand_cdata(text.as_bytes());
    let mut deserializer = xml::Deserializer::new(expanded.as_ref().map_or(text.as_bytes(), AsRef::as_ref));
    let document = T::deserialize(&mut deserializer).and_then(|document| deserializer.expect_eof().map(|()| document));
    let document = document.map_err(|error| InvalidDocument(format!("it is not a valid {root}: {error}")))?;
    let mut understood = Vec::new();
    let written = document.serialize(&mut xml::Serializer::new(&mut understood));
    written.map_err(|error| InvalidDocument(error.to_string()))?;
    match given.difference(&element_names(&understood)?).next() {
        Some(name) => Err(InvalidDocument(format!("the element {name} is not supported"))),
        None => Ok(document),
    }
}

/// Returns the names of all elements but the root, which has several.
fn element_names(document: &[u8]) -> Result<BTreeSet<String>, InvalidDocument> {
    let mut reader = quick_xml::Reader::from_reader(document);
    let mut names = Vec::new();
    loop {
        match reader.read_event() {
            Ok(Event::Start(element) | Event::Empty(element)) => names.push(element.name().as_ref().to_owned()),
            Ok(Event::Eof) => return Ok(names.into_iter().skip(1).collect()),
            Ok(_) => {}
            Err(error) => return Err(InvalidDocument(format!("at byte {}: {error}", reader.error_position()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULE: &str = r#"{"Rules": [{"Status": "Enabled", "Filter": {"Prefix": "a&b/"}, "Expiration": {"Days": 3}}]}"#;

    #[test]
    fn json_and_xml_mean_the_same() {
        let xml = "<?xml version=\"1.0\"?>\r\n<LifecycleConfiguration>\r\n  <Rule><Status>Enabled</Status>\
            <Filter><Prefix>a&amp;b/</Prefix></Filter><Expiration><Days>3</Days></Expiration></Rule></LifecycleConfiguration>\r\n";
        let rules = parse_lifecycle(RULE).expect("valid");
        assert_eq!((rules[0].id.as_str(), rules[0].prefix.as_str()), ("rule-1", "a&b/"));
        assert_eq!(parse_lifecycle(xml), Ok(rules));
        assert!(encode_cors(r#"{"CORSRules": [{"AllowedOrigins": ["*"], "AllowedMethods": ["GET", "PUT"]}]}"#).is_ok());
    }

    #[test]
    fn unknown_element_is_never_skipped() {
        for (known, unknown) in [
            (r#""Days": 3"#, r#""Days": 3, "ExpiredObjectAllVersions": true"#),
            (r#""Prefix""#, r#""Prefx""#),
            (r#""Status""#, r#""DelMarkerExpiration": {"Days": 1}, "Status""#),
            (r#"{"Rules""#, r#"{"Other": 1, "Rules""#),
            (r#""Prefix""#, r#""a><b""#),
            (r#"{"Prefix": "a&b/"}"#, r#""logs/""#),
        ] {
            assert!(parse_lifecycle(&RULE.replace(known, unknown)).is_err(), "{unknown}");
        }
    }
}
