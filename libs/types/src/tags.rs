//! The tags of objects, which are stored as a URL query string.

/// Returns the keys and values of stored tags, sorted by key, or `None` if they are not valid UTF-8.
pub fn parse(query: &[u8]) -> Option<Vec<(String, String)>> {
    let decode = |text: &str| urlencoding::decode(&text.replace('+', " ")).ok().map(std::borrow::Cow::into_owned);
    let pair = |pair: &str| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        Some((decode(key)?, decode(value)?))
    };
    let pairs = str::from_utf8(query).ok()?.split('&').filter(|pair| !pair.is_empty());
    let mut tags: Vec<(String, String)> = pairs.map(pair).collect::<Option<_>>()?;
    tags.sort_by(|one, other| one.0.cmp(&other.0));
    Some(tags)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_decoded_and_sorted() {
        let expected = [("a b", "ü"), ("z", "")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        assert_eq!(parse(b"z&&a+b=%C3%BC"), Some(expected.to_vec()));
        assert_eq!(parse(b"a=%FF"), None);
        assert_eq!(parse(b"\xFF"), None);
    }
}
