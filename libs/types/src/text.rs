//! Decodes text files in UTF-8, with or without a byte-order mark, or in UTF-16 with one.

/// The reason why a file cannot be decoded as text without guessing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    #[error("line {line} is not UTF-8; save the file as UTF-8")]
    NotUtf8 { line: usize },
    #[error("the file is truncated, or is not the UTF-16 that its byte-order mark declares; save it as UTF-8")]
    NotUtf16,
    #[error("line {line} contains a NUL byte, which suggests UTF-16 without a byte-order mark; save the file as UTF-8")]
    Nul { line: usize },
}

/// Decodes a file and removes its byte-order mark. If it has no line feeds, carriage returns are converted to them.
pub fn decode(bytes: &[u8]) -> Result<String, TextError> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks();
        let text = char::decode_utf16(pairs.iter().map(|pair| unit(*pair))).collect::<Result<String, _>>();
        text.ok().filter(|_| rest.is_empty()).ok_or(TextError::NotUtf16)
    };
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        _ => {
            let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
            let not_utf8 =
                |error: std::str::Utf8Error| TextError::NotUtf8 { line: line_at(bytes, error.valid_up_to()) };
            std::str::from_utf8(bytes).map_err(not_utf8)?.to_owned()
        }
    };
    let text = if text.contains('\n') { text } else { text.replace('\r', "\n") };
    match text.find('\0') {
        None => Ok(text),
        Some(offset) => Err(TextError::Nul { line: line_at(text.as_bytes(), offset) }),
    }
}

fn line_at(bytes: &[u8], offset: usize) -> usize {
    1 + bytes[..offset].iter().filter(|byte| **byte == b'\n').count()
}

/// Resolves the path of a file in a configuration against its directory. An empty path stays empty, and does not become that directory.
#[doc(hidden)]
pub fn resolve_file(directory: &std::path::Path, path: &std::path::Path) -> std::path::PathBuf {
    if path.as_os_str().is_empty() { path.to_owned() } else { directory.join(path) }
}

/// Returns the text of an IO error as a part of a message: in lower case, and without the error number.
pub fn io_reason(error: &std::io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or_default();
    let mut letters = text.chars();
    match letters.next() {
        Some(first) => first.to_lowercase().chain(letters).collect(),
        None => "input/output error".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_mark_selects_encoding_and_is_removed() {
        let utf16 = |unit: fn(u16) -> [u8; 2]| "\u{feff}a = 'é'\n".encode_utf16().flat_map(unit).collect::<Vec<_>>();
        let files = ["a = 'é'\n".into(), "\u{feff}a = 'é'\n".into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)];
        for file in files {
            assert_eq!(decode(&file).as_deref(), Ok("a = 'é'\n"), "{file:?}");
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn carriage_returns_end_lines() {
        assert_eq!(decode(b"# racks\rdn1 /a\r").as_deref(), Ok("# racks\ndn1 /a\n"));
        assert_eq!(decode(b"a\r\nb").as_deref(), Ok("a\r\nb"));
    }

    #[test]
    fn undecodable_text_is_rejected_with_its_line() {
        assert_eq!(decode(b"a = 1\nb = 2 # caf\xe9\n"), Err(TextError::NotUtf8 { line: 2 }));
        assert_eq!(decode(b"\xff\xfea\0b"), Err(TextError::NotUtf16));
        assert_eq!(decode(b"\xff\xfe\x00\xd8"), Err(TextError::NotUtf16));
        assert_eq!(decode(b"\na\0=\0"), Err(TextError::Nul { line: 2 }));
    }
}
