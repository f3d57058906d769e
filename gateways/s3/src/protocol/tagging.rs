//! Tags and their stored form: a query string in an extended attribute, which is also visible in a mount.

use s3s::dto::{Tag, Tagging};
use s3s::xml::Deserialize as _;
use s3s::{S3Error, S3ErrorCode, S3Result};

/// The maximum number of tags for one kind of resource.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TagLimits {
    tags: usize,
    resource: &'static str,
}

impl TagLimits {
    pub(crate) const OBJECT: Self = Self { tags: 10, resource: "an object" };
    pub(crate) const BUCKET: Self = Self { tags: 50, resource: "a bucket" };
}

const MAX_KEY_CHARS: usize = 128;
const MAX_VALUE_CHARS: usize = 256;

/// Parses a query string into tags, sorted by key.
pub(crate) fn parse(query: &str) -> S3Result<Vec<Tag>> {
    let malformed = || S3Error::with_message(S3ErrorCode::InvalidArgument, "the tags are not a valid query string");
    let tags = types::tags::parse(query.as_bytes()).ok_or_else(malformed)?;
    Ok(tags.into_iter().map(|(key, value)| Tag { key: Some(key), value: Some(value) }).collect())
}

/// Parses stored tags into keys and values. An invalid string yields no tags.
pub(crate) fn pairs(query: &str) -> Vec<(String, String)> {
    types::tags::parse(query.as_bytes()).unwrap_or_default()
}

/// Encodes tags as a query string.
pub(crate) fn query(tags: &[Tag]) -> Vec<u8> {
    let pair = |tag: &Tag| {
        let encode = |text: Option<&str>| urlencoding::encode(text.unwrap_or_default()).into_owned();
        format!("{}={}", encode(tag.key.as_deref()), encode(tag.value.as_deref()))
    };
    tags.iter().map(pair).collect::<Vec<_>>().join("&").into_bytes()
}

/// Validates the number, length, characters and uniqueness of tags, as S3 does.
pub(crate) fn check(tags: &[Tag], limits: TagLimits) -> S3Result<()> {
    let reject = |message: &'static str| Err(S3Error::with_message(S3ErrorCode::InvalidTag, message));
    if tags.len() > limits.tags {
        let message = format!("{} cannot have more than {} tags", limits.resource, limits.tags);
        return Err(S3Error::with_message(S3ErrorCode::InvalidTag, message));
    }
    for (index, tag) in tags.iter().enumerate() {
        let key = tag.key.as_deref().unwrap_or_default();
        let value = tag.value.as_deref().unwrap_or_default();
        if key.is_empty() || key.chars().count() > MAX_KEY_CHARS {
            return reject("the key of a tag is empty or too long");
        }
        if value.chars().count() > MAX_VALUE_CHARS {
            return reject("the value of a tag is too long");
        }
        if key.starts_with("aws:") {
            return reject("the key of a tag must not begin with aws:");
        }
        if !key.chars().chain(value.chars()).all(is_allowed_char) {
            return reject("a tag may contain only letters, digits, spaces and + - = . _ : / @");
        }
        if tags[..index].iter().any(|other| other.key == tag.key) {
            return reject("duplicate tag key");
        }
    }
    Ok(())
}

fn is_allowed_char(character: char) -> bool {
    character.is_alphanumeric() || " +-=._:/@".contains(character)
}

/// Parses the `tagging` field of a form into keys and values.
pub(crate) fn new_tags(field: Option<&str>) -> S3Result<Vec<(String, String)>> {
    let tags = parse_request_tags(field)?.into_iter();
    Ok(tags.map(|tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default())).collect())
}

pub(crate) fn parse_request_tags(header: Option<&str>) -> S3Result<Vec<Tag>> {
    match header {
        None | Some("") => Ok(Vec::new()),
        // A form has the XML document of `PutObjectTagging`.
        Some(document) if document.starts_with('<') => parse_xml(document),
        Some(query) => parse(query),
    }
}

fn parse_xml(xml: &str) -> S3Result<Vec<Tag>> {
    let mut deserializer = s3s::xml::Deserializer::new(xml.as_bytes());
    let tagging =
        Tagging::deserialize(&mut deserializer).and_then(|tagging| deserializer.expect_eof().map(|()| tagging));
    tagging.map(|tagging| tagging.tag_set).map_err(|_| S3Error::new(S3ErrorCode::MalformedXML))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_parsed_and_limited() {
        let tags = parse("b%20c=%2B&a=1&d").expect("valid");
        let tag = |key: &str, value: &str| Tag { key: Some(key.to_owned()), value: Some(value.to_owned()) };
        assert_eq!(tags, [tag("a", "1"), tag("b c", "+"), tag("d", "")]);
        assert_eq!(query(&tags), b"a=1&b%20c=%2B&d=");
        check(&tags, TagLimits::OBJECT).expect("within the tag limit");
        for invalid in
            ["a=1&a=2", &format!("{}=1", "k".repeat(129)), &format!("k={}", "v".repeat(257)), "=1", "aws:x=1", "a=%26"]
        {
            let error = check(&parse(invalid).expect("valid"), TagLimits::OBJECT).expect_err("refused");
            assert_eq!(*error.code(), S3ErrorCode::InvalidTag, "{invalid}");
        }
        let eleven_tags = (0..11).map(|index| format!("k{index}=v")).collect::<Vec<_>>().join("&");
        let eleven_tags = parse(&eleven_tags).expect("valid");
        assert_eq!(*check(&eleven_tags, TagLimits::OBJECT).expect_err("refused").code(), S3ErrorCode::InvalidTag);
        check(&eleven_tags, TagLimits::BUCKET).expect("within the tag limit of a bucket");
    }
}
