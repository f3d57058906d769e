//! Percent-encoding of names, which may contain any bytes.

use std::fmt::Write as _;

use types::Path;

fn percent_encode(bytes: &[u8], is_literal: impl Fn(u8) -> bool) -> String {
    let mut text = String::with_capacity(bytes.len());
    for byte in bytes {
        if is_literal(*byte) {
            text.push(char::from(*byte));
        } else {
            write!(text, "%{byte:02X}").expect("writing to memory does not fail");
        }
    }
    text
}

fn is_unreserved(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)
}

/// Encodes the value of a query parameter, including its slashes.
pub(super) fn encode_query(bytes: &[u8]) -> String {
    percent_encode(bytes, is_unreserved)
}

/// Encodes a path as the suffix of a URL, without its leading slash.
pub(super) fn encode(path: &Path) -> String {
    percent_encode(&path.to_bytes(), |byte| is_unreserved(byte) || byte == b'/').trim_start_matches('/').to_owned()
}

/// Decodes a part of a URL. Invalid escapes are kept literally.
pub(super) fn decode(text: &str) -> Vec<u8> {
    let bytes = text.as_bytes();
    let mut decoded = Vec::with_capacity(bytes.len());
    let mut offset = 0;
    while offset < bytes.len() {
        let digits = bytes.get(offset + 1..offset + 3).and_then(|digits| std::str::from_utf8(digits).ok());
        match (bytes[offset], digits.filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))) {
            (b'%', Some(digits)) => {
                decoded.push(u8::from_str_radix(digits, 16).expect("two hexadecimal digits"));
                offset += 3;
            }
            (byte, _) => {
                decoded.push(byte);
                offset += 1;
            }
        }
    }
    decoded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_through_urls() {
        for bytes in
            [&b"/a/b c"[..], b"/<script>alert(1)</script>", b"/\xff\xfe/%41", "/\u{e9}\u{20ac}?#&\"'".as_bytes()]
        {
            let path = Path::parse(bytes).expect("valid path");
            let url = encode(&path);
            assert!(url.bytes().all(|byte| is_unreserved(byte) || b"%/".contains(&byte)), "{url}");
            assert_eq!(Path::parse(&[b"/", &decode(&url)[..]].concat()), Ok(path));
            assert_eq!(decode(&encode_query(bytes)), bytes);
        }
        assert_eq!(decode("%4%zz%41%"), b"%4%zzA%");
    }
}
