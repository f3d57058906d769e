//! Tags as they are kept: a query string, in an attribute that the mount shows too.

use s3s::dto::{Tag, Tagging};
use s3s::xml::Deserialize as _;
use s3s::{S3Error, S3ErrorCode, S3Result};

/// How many there may be, and of what.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    tags: usize,
    of: &'static str,
}

impl Limits {
    pub(crate) const OBJECT: Self = Self { tags: 10, of: "an object" };
    pub(crate) const BUCKET: Self = Self { tags: 50, of: "a bucket" };
}

const MAX_KEY: usize = 128;
const MAX_VALUE: usize = 256;

/// In the order of their keys.
pub(crate) fn parse(query: &str) -> S3Result<Vec<Tag>> {
    let wrong = || S3Error::with_message(S3ErrorCode::InvalidArgument, "the tags are not a valid query string");
    let tags = types::tags::parse(query.as_bytes()).ok_or_else(wrong)?;
    Ok(tags.into_iter().map(|(key, value)| Tag { key: Some(key), value: Some(value) }).collect())
}

/// Names and values of tags that are kept already. What does not read counts as none.
pub(crate) fn pairs(query: &str) -> Vec<(String, String)> {
    types::tags::parse(query.as_bytes()).unwrap_or_default()
}

/// The other way round.
pub(crate) fn query(tags: &[Tag]) -> Vec<u8> {
    let pair = |tag: &Tag| {
        let write = |text: Option<&str>| urlencoding::encode(text.unwrap_or_default()).into_owned();
        format!("{}={}", write(tag.key.as_deref()), write(tag.value.as_deref()))
    };
    tags.iter().map(pair).collect::<Vec<_>>().join("&").into_bytes()
}

/// The limits of S3.
pub(crate) fn check(tags: &[Tag], limits: Limits) -> S3Result<()> {
    let refused = |message: &'static str| Err(S3Error::with_message(S3ErrorCode::InvalidTag, message));
    if tags.len() > limits.tags {
        let message = format!("{} cannot have more than {} tags", limits.of, limits.tags);
        return Err(S3Error::with_message(S3ErrorCode::InvalidTag, message));
    }
    for (at, tag) in tags.iter().enumerate() {
        let key = tag.key.as_deref().unwrap_or_default();
        let value = tag.value.as_deref().unwrap_or_default();
        if key.is_empty() || key.chars().count() > MAX_KEY {
            return refused("the key of a tag is empty or too long");
        }
        if value.chars().count() > MAX_VALUE {
            return refused("the value of a tag is too long");
        }
        if key.starts_with("aws:") {
            return refused("the key of a tag must not begin with aws:");
        }
        if !key.chars().chain(value.chars()).all(is_legal) {
            return refused("a tag may contain only letters, digits, spaces and + - = . _ : / @");
        }
        if tags[..at].iter().any(|other| other.key == tag.key) {
            return refused("duplicate tag key");
        }
    }
    Ok(())
}

fn is_legal(letter: char) -> bool {
    letter.is_alphanumeric() || " +-=._:/@".contains(letter)
}

/// Names and values of the tags that a form brings.
pub(crate) fn new_tags(field: Option<&str>) -> S3Result<Vec<(String, String)>> {
    let tags = given_tags(field)?.into_iter();
    Ok(tags.map(|tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default())).collect())
}

pub(crate) fn given_tags(header: Option<&str>) -> S3Result<Vec<Tag>> {
    match header {
        None | Some("") => Ok(Vec::new()),
        // A form brings them as the document that is put otherwise.
        Some(document) if document.starts_with('<') => of_document(document),
        Some(query) => parse(query),
    }
}

fn of_document(xml: &str) -> S3Result<Vec<Tag>> {
    let mut deserializer = s3s::xml::Deserializer::new(xml.as_bytes());
    let read = Tagging::deserialize(&mut deserializer).and_then(|read| deserializer.expect_eof().map(|()| read));
    read.map(|read| read.tag_set).map_err(|_| S3Error::new(S3ErrorCode::MalformedXML))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_read_and_have_limits() {
        let tags = parse("b%20c=%2B&a=1&d").expect("legal");
        let tag = |key: &str, value: &str| Tag { key: Some(key.to_owned()), value: Some(value.to_owned()) };
        assert_eq!(tags, [tag("a", "1"), tag("b c", "+"), tag("d", "")]);
        assert_eq!(query(&tags), b"a=1&b%20c=%2B&d=");
        check(&tags, Limits::OBJECT).expect("few");
        for wrong in
            ["a=1&a=2", &format!("{}=1", "k".repeat(129)), &format!("k={}", "v".repeat(257)), "=1", "aws:x=1", "a=%26"]
        {
            let refused = check(&parse(wrong).expect("legal"), Limits::OBJECT).expect_err("refused");
            assert_eq!(*refused.code(), S3ErrorCode::InvalidTag, "{wrong}");
        }
        let many = (0..11).map(|at| format!("k{at}=v")).collect::<Vec<_>>().join("&");
        let many = parse(&many).expect("legal");
        assert_eq!(*check(&many, Limits::OBJECT).expect_err("refused").code(), S3ErrorCode::InvalidTag);
        check(&many, Limits::BUCKET).expect("a bucket may have them");
    }
}
