//! Escaping of text that users control, for terminals, logs and web pages.

use std::borrow::Cow;
use std::fmt::{self, Write as _};

/// Displays bytes so that they cannot control a terminal or imitate other text.
///
/// Control characters, invisible characters and bytes that are not UTF-8 appear as escape sequences.
///
/// ```
/// assert_eq!(types::Printable::new(b"a\x1b[2J\n\xff").to_string(), r"a\u{1b}[2J\n\xff");
/// ```
#[derive(Debug, Clone, Copy)]
pub struct Printable<'a> {
    bytes: &'a [u8],
    keeps_layout: bool,
}

impl<'a> Printable<'a> {
    /// Wraps a single value, such as a name.
    pub fn new(value: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        Self { bytes: value.as_ref(), keeps_layout: false }
    }

    /// Wraps a whole message, which keeps its line feeds and tabs.
    pub fn message(text: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        Self { bytes: text.as_ref(), keeps_layout: true }
    }
}

impl fmt::Display for Printable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for chunk in self.bytes.utf8_chunks() {
            for character in chunk.valid().chars() {
                if needs_escape(character) && !(self.keeps_layout && matches!(character, '\n' | '\t')) {
                    write!(f, "{}", character.escape_default())?;
                } else {
                    f.write_char(character)?;
                }
            }
            chunk.invalid().iter().try_for_each(|byte| write!(f, "\\x{byte:02x}"))?;
        }
        Ok(())
    }
}

/// Escapes the characters of [`Printable`] that serialized JSON may still contain. The JSON value stays the same.
pub fn printable_json(json: &str) -> Cow<'_, str> {
    // In serialized JSON, characters below U+0020 occur only as white space between values.
    let is_unescaped = |character| character >= ' ' && needs_escape(character);
    let is_plain_ascii = json.is_ascii() && !json.contains('\x7f');
    if is_plain_ascii || !json.contains(is_unescaped) {
        return json.into();
    }
    let escape = |character| match is_unescaped(character) {
        true => format!("\\u{:04x}", u32::from(character)),
        false => character.to_string(),
    };
    json.chars().map(escape).collect::<String>().into()
}

/// Returns whether a character is a control character, a bidirectional control, or has zero width.
fn needs_escape(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}'
        )
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_messages_keep_their_layout() {
        let text = "né\u{202e}\u{9b}\r\n\t";
        assert_eq!(Printable::new(text).to_string(), r"né\u{202e}\u{9b}\r\n\t");
        assert_eq!(Printable::message(text).to_string(), "né\\u{202e}\\u{9b}\\r\n\t");
    }

    #[test]
    fn json_keeps_its_white_space() {
        assert_eq!(printable_json("\"a\x7f\""), "\"a\\u007f\"");
        assert_eq!(printable_json("[\n\"é\u{7f}\u{9b}\u{202e}\"]"), "[\n\"é\\u007f\\u009b\\u202e\"]");
    }

    proptest! {
        #[test]
        fn escaping_is_complete_and_idempotent(bytes: Vec<u8>) {
            let text = Printable::new(&bytes).to_string();
            prop_assert!(!text.contains(needs_escape));
            prop_assert_eq!(Printable::new(&text).to_string(), text);
        }
    }
}
