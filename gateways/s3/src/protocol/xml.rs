//! XML responses that may contain keys.
//!
//! A key can contain characters that are invalid in XML. `s3s` refuses to serialize them, after the operation has
//! already run. Like S3, this module writes them as character references.

use bytes::Bytes;
use http::Response;
use http::header::CONTENT_LENGTH;
use s3s::xml::{Serialize, Serializer};
use s3s::{Body, S3Error, S3Response, S3Result};

const SCAN_CHUNK: usize = 128;

/// A serialized document that replaces the body that `s3s` writes.
#[derive(Debug, Clone)]
struct ReplacementBody(Bytes);

/// Returns a response with the body of `output` and the headers of `header_output`.
pub(crate) fn build_response<T>(output: &impl Serialize, header_output: T) -> S3Result<S3Response<T>> {
    let mut document = Vec::with_capacity(1024);
    let mut serializer = Serializer::new(&mut document);
    serializer.decl().and_then(|()| output.serialize(&mut serializer)).map_err(S3Error::internal_error)?;
    let mut response = S3Response::new(header_output);
    response.extensions.insert(ReplacementBody(escape(document).into()));
    Ok(response)
}

/// Replaces the body of a response with the document from [`build_response`], if it has one.
pub(crate) fn replace(response: &mut Response<Body>) {
    if let Some(ReplacementBody(document)) = response.extensions_mut().remove() {
        response.headers_mut().remove(CONTENT_LENGTH);
        *response.body_mut() = Body::from(document);
    }
}

/// Returns whether all characters of `text` are valid in XML.
pub(crate) fn is_valid_text(text: &str) -> bool {
    find_invalid_char(text.as_bytes()).is_none()
}

/// Replaces characters that are invalid in XML with references. Markup never contains them.
fn escape(document: Vec<u8>) -> Vec<u8> {
    let mut remaining = document.as_slice();
    let mut escaped = Vec::new();
    while let Some((offset, length, reference)) = find_invalid_char(remaining) {
        escaped.extend_from_slice(&remaining[..offset]);
        escaped.extend_from_slice(format!("&#x{reference:x};").as_bytes());
        remaining = &remaining[offset + length..];
    }
    if escaped.is_empty() {
        return document;
    }
    escaped.extend_from_slice(remaining);
    escaped
}

/// Returns the offset, byte length and code point of the first character that is invalid in XML.
fn find_invalid_char(text: &[u8]) -> Option<(usize, usize, u32)> {
    let invalid_char = |(offset, byte): (usize, &u8)| match (byte, text.get(offset + 1..offset + 3)) {
        (b'\t' | b'\n' | b'\r', _) => None,
        (0..b' ', _) => Some((offset, 1, u32::from(*byte))),
        (0xef, Some([0xbf, last @ (0xbe | 0xbf)])) => Some((offset, 3, 0xff40 + u32::from(*last))),
        (_, _) => None,
    };
    // Testing a whole chunk without an early exit lets the compiler vectorize the loop.
    let is_suspect =
        |chunk: &[u8]| chunk.iter().fold(false, |has_match, &byte| has_match | (byte < b' ') | (byte == 0xef));
    let suspects = (0..).step_by(SCAN_CHUNK).zip(text.chunks(SCAN_CHUNK)).filter(|(_, chunk)| is_suspect(chunk));
    suspects.flat_map(|(start, chunk)| (start..).zip(chunk)).find_map(invalid_char)
}

#[cfg(test)]
mod tests {
    use s3s::dto::{ListObjectsV2Output, Object};

    use super::*;

    #[test]
    fn key_may_contain_any_character() {
        let object = Object { key: Some("a\u{1}\r\n\t<\u{fffe}\u{ffff}\u{fffd}é".to_owned()), ..Object::default() };
        let output = ListObjectsV2Output { contents: Some(vec![object]), ..ListObjectsV2Output::default() };
        let mut response = build_response(&output, ListObjectsV2Output::default()).expect("serialization succeeds");
        let ReplacementBody(document) = response.extensions.remove().expect("the body is replaced");
        let document = str::from_utf8(&document).expect("the document is UTF-8");
        assert!(document.starts_with("<?xml") && document.contains("<ListBucketResult"), "{document}");
        let key = "<Key>a&#x1;&#13;\n\t&lt;&#xfffe;&#xffff;\u{fffd}é</Key>";
        assert!(document.contains(key), "{document}");
    }

    #[test]
    fn character_is_escaped_at_every_position() {
        for length in 0..3 * SCAN_CHUNK {
            let padding = "x".repeat(length);
            let escaped = escape(format!("{padding}\u{ffff}{padding}\n\u{1}").into_bytes());
            assert_eq!(escaped, format!("{padding}&#xffff;{padding}\n&#x1;").into_bytes());
        }
    }

    #[test]
    fn valid_text_is_unchanged() {
        for text in ["", "a b", "é\u{fffd}\u{10ffff}", "\t\r\n"] {
            assert!(is_valid_text(text) && escape(text.as_bytes().to_vec()) == text.as_bytes(), "{text:?}");
        }
        assert!(!is_valid_text("\0") && !is_valid_text("x\u{1f}") && !is_valid_text("\u{ffff}"));
    }
}
