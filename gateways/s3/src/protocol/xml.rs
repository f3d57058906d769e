//! The documents of answers. The S3 library refuses to write characters that XML has no way to hold, which any key may have, and
//! does so after the operation was done. Amazon writes them as references, and so does this.

use bytes::Bytes;
use http::Response;
use http::header::CONTENT_LENGTH;
use s3s::xml::{Serialize, Serializer};
use s3s::{Body, S3Error, S3Response, S3Result};

const SCAN_CHUNK: usize = 128;

/// A document that takes the place of the one that the library writes.
#[derive(Debug, Clone)]
struct Written(Bytes);

/// An answer with `output` for its document, and with the headers of `bare`.
pub(crate) fn answer<T>(output: &impl Serialize, bare: T) -> S3Result<S3Response<T>> {
    let mut document = Vec::with_capacity(1024);
    let mut serializer = Serializer::new(&mut document);
    serializer.decl().and_then(|()| output.serialize(&mut serializer)).map_err(S3Error::internal_error)?;
    let mut response = S3Response::new(bare);
    response.extensions.insert(Written(escape(document).into()));
    Ok(response)
}

/// Puts the document of [`answer`] into the response that the library has made.
pub(crate) fn replace(response: &mut Response<Body>) {
    if let Some(Written(document)) = response.extensions_mut().remove() {
        response.headers_mut().remove(CONTENT_LENGTH);
        *response.body_mut() = Body::from(document);
    }
}

/// Whether a text can stand in a document of the library.
pub(crate) fn is_plain(text: &str) -> bool {
    next_odd(text.as_bytes()).is_none()
}

/// Writes references for what is no character of XML. Markup has none of it.
fn escape(document: Vec<u8>) -> Vec<u8> {
    let mut left = document.as_slice();
    let mut escaped = Vec::new();
    while let Some((at, length, reference)) = next_odd(left) {
        escaped.extend_from_slice(&left[..at]);
        escaped.extend_from_slice(format!("&#x{reference:x};").as_bytes());
        left = &left[at + length..];
    }
    if escaped.is_empty() {
        return document;
    }
    escaped.extend_from_slice(left);
    escaped
}

/// Where the next such character is, how many bytes it has, and its number.
fn next_odd(text: &[u8]) -> Option<(usize, usize, u32)> {
    let odd = |(at, byte): (usize, &u8)| match (byte, text.get(at + 1..at + 3)) {
        (b'\t' | b'\n' | b'\r', _) => None,
        (0..b' ', _) => Some((at, 1, u32::from(*byte))),
        (0xef, Some([0xbf, last @ (0xbe | 0xbf)])) => Some((at, 3, 0xff40 + u32::from(*last))),
        (_, _) => None,
    };
    // A test of a whole chunk, without an early exit, compiles to vector instructions.
    let is_suspect = |chunk: &[u8]| chunk.iter().fold(false, |found, &byte| found | (byte < b' ') | (byte == 0xef));
    let suspects = (0..).step_by(SCAN_CHUNK).zip(text.chunks(SCAN_CHUNK)).filter(|(_, chunk)| is_suspect(chunk));
    suspects.flat_map(|(start, chunk)| (start..).zip(chunk)).find_map(odd)
}

#[cfg(test)]
mod tests {
    use s3s::dto::{ListObjectsV2Output, Object};

    use super::*;

    #[test]
    fn a_key_may_have_any_character() {
        let object = Object { key: Some("a\u{1}\r\n\t<\u{fffe}\u{ffff}\u{fffd}é".to_owned()), ..Object::default() };
        let output = ListObjectsV2Output { contents: Some(vec![object]), ..ListObjectsV2Output::default() };
        let mut response = answer(&output, ListObjectsV2Output::default()).expect("nothing is refused");
        let Written(document) = response.extensions.remove().expect("written");
        let document = str::from_utf8(&document).expect("text");
        assert!(document.starts_with("<?xml") && document.contains("<ListBucketResult"), "{document}");
        let key = "<Key>a&#x1;&#13;\n\t&lt;&#xfffe;&#xffff;\u{fffd}é</Key>";
        assert!(document.contains(key), "{document}");
    }

    #[test]
    fn a_character_is_escaped_at_every_position() {
        for length in 0..3 * SCAN_CHUNK {
            let plain = "x".repeat(length);
            let escaped = escape(format!("{plain}\u{ffff}{plain}\n\u{1}").into_bytes());
            assert_eq!(escaped, format!("{plain}&#xffff;{plain}\n&#x1;").into_bytes());
        }
    }

    #[test]
    fn other_texts_stay_as_they_are() {
        for plain in ["", "a b", "é\u{fffd}\u{10ffff}", "\t\r\n"] {
            assert!(is_plain(plain) && escape(plain.as_bytes().to_vec()) == plain.as_bytes(), "{plain:?}");
        }
        assert!(!is_plain("\0") && !is_plain("x\u{1f}") && !is_plain("\u{ffff}"));
    }
}
