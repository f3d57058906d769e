//! The paths of HDFS, and the escapes for names that Hadoop cannot express.
//!
//! A colon appears as U+F03A, as in Cygwin and WSL. A byte that is not UTF-8 appears as U+10FE00 plus its value, and so do the
//! bytes of these characters themselves. Every stored name thus has an escaped form, which leads back to it unless another entry has
//! that form as its stored name (module `spellings`).

use std::fmt;

use client::{InodeId, Name, Path, Place};

use crate::protocol::exception::{Exception, ExceptionClass, Result};

const BY_INODE: &str = "/.reserved/.inodes/";
/// Selects the stored bytes of encrypted files. `distcp` may use it for any file.
const RAW: &str = "/.reserved/raw";
const ESCAPED_COLON: char = '\u{f03a}';
const ESCAPED_BYTES: u32 = 0x10_fe00;
/// The second form of a colon, which is escaped like a byte.
const COLON_AS_BYTE: &str = "\u{10fe3a}";

/// Returns a stored name or path as clients see it.
pub(crate) fn escape(stored: &[u8]) -> String {
    let of_byte = |byte: &u8| char::from_u32(ESCAPED_BYTES + u32::from(*byte)).expect("the range is for private use");
    let mut text = String::with_capacity(stored.len());
    for chunk in stored.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                ':' => text.push(ESCAPED_COLON),
                _ if escaped_byte(character).is_some() => {
                    text.extend(character.to_string().as_bytes().iter().map(of_byte))
                }
                _ => text.push(character),
            }
        }
        text.extend(chunk.invalid().iter().map(of_byte));
    }
    text
}

/// Returns another escaped form of a name with a colon.
pub(super) fn escape_otherwise(stored: &[u8]) -> String {
    escape(stored).replace(ESCAPED_COLON, COLON_AS_BYTE)
}

/// Returns whether a name or path of a client differs from its stored form.
pub(super) fn has_escapes(text: &str) -> bool {
    !text.is_ascii() && text.chars().any(|character| escaped_byte(character).is_some())
}

/// Returns the stored form of a name or path of a client. A plain colon stays one.
pub(crate) fn unescape(text: &str) -> Vec<u8> {
    let mut stored = Vec::with_capacity(text.len());
    for character in text.chars() {
        match escaped_byte(character) {
            Some(byte) => stored.push(byte),
            None => stored.extend(character.encode_utf8(&mut [0; 4]).bytes()),
        }
    }
    stored
}

fn escaped_byte(character: char) -> Option<u8> {
    if character == ESCAPED_COLON {
        return Some(b':');
    }
    u8::try_from(u32::from(character).checked_sub(ESCAPED_BYTES)?).ok().filter(|byte| !byte.is_ascii() || *byte == b':')
}

/// Returns the target of a symbolic link as clients see it. Hadoop's own links may point to URIs.
pub(super) fn escape_target(stored: &[u8]) -> String {
    str::from_utf8(stored).ok().filter(|target| target.contains("://")).map_or_else(|| escape(stored), str::to_owned)
}

/// A path from the root, or from the inode that `/.reserved/.inodes/ID` names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HadoopPath {
    base: InodeId,
    below: Path,
}

impl HadoopPath {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let Some(rest) = text.strip_prefix(BY_INODE) else {
            return Ok(Self { base: InodeId::ROOT, below: path(text)? });
        };
        let (number, below) = rest.split_once('/').unwrap_or((rest, ""));
        let missing = || ExceptionClass::FileNotFound.with(format!("File for given inode path does not exist: {text}"));
        let number = number.parse::<i64>().ok().filter(|number| *number > 0).ok_or_else(missing)?;
        let below = Path::parse(&unescape(below)).map_err(|error| invalid(text, &error))?;
        Ok(Self { base: InodeId::new(number.unsigned_abs()), below })
    }

    /// Returns the text that [`place`] reads as this path.
    pub(super) fn escaped(&self) -> String {
        let below = escape(&self.below.to_bytes());
        if self.base == InodeId::ROOT { below } else { format!("{BY_INODE}{}{below}", self.base.get()) }
    }

    pub(super) fn absolute(self) -> Result<Path> {
        if self.base == InodeId::ROOT {
            Ok(self.below)
        } else {
            Err(invalid(&self.to_string(), &"it begins at an inode"))
        }
    }

    pub(super) fn is_root(&self) -> bool {
        self.base == InodeId::ROOT && self.below.is_root()
    }

    /// Returns the parent and the last name, unless the path has no name.
    pub(super) fn split_last(&self) -> Option<(Self, &Name)> {
        self.below.split_last().map(|(below, name)| (Self { base: self.base, below }, name))
    }

    pub(super) fn join(&self, name: Name) -> Result<Self> {
        Ok(Self { base: self.base, below: self.below.join(name).map_err(|error| invalid(&self.to_string(), &error))? })
    }

    pub(super) fn starts_with(&self, other: &Self) -> bool {
        self.base == other.base && self.below.starts_with(&other.below)
    }
}

impl From<&HadoopPath> for Place {
    fn from(path: &HadoopPath) -> Self {
        Self::below(path.base, path.below.clone())
    }
}

impl fmt::Display for HadoopPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Place::from(self).fmt(f)
    }
}

fn invalid(text: &str, reason: &dyn fmt::Display) -> Exception {
    ExceptionClass::InvalidPath.with(format!("Invalid path name {text}: {reason}"))
}

pub(super) fn is_raw(text: &str) -> bool {
    text.strip_prefix(RAW).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Parses an absolute path.
fn path(text: &str) -> Result<Path> {
    if !text.starts_with('/') {
        return Err(invalid(text, &"it is not absolute"));
    }
    let plain = if is_raw(text) { &text[RAW.len()..] } else { text };
    Path::parse(&unescape(plain)).map_err(|error| invalid(text, &error))
}

/// Parses an absolute path, or one that begins at an inode. It takes every escape for one, whichever entries exist.
pub(crate) fn place(text: &str) -> Result<Place> {
    HadoopPath::parse(text).map(|HadoopPath { base, below }| Place::below(base, below))
}

/// Returns the path of an entry with a stored name.
pub(crate) fn child(directory: &str, name: &[u8]) -> String {
    format!("{}/{}", directory.trim_end_matches('/'), escape(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_prefixes_are_resolved() {
        for (text, expected) in
            [("/.reserved/raw/a", "/a"), ("/.reserved/raw", "/"), ("/.reserved/rawer", "/.reserved/rawer")]
        {
            assert_eq!(path(text).expect("valid").to_string(), expected);
        }
        assert_eq!(place("/.reserved/.inodes/7"), Ok(InodeId::new(7).into()));
        assert_eq!(place("/.reserved/.inodes/7/a/b").expect("valid").to_string(), "ino_7:/a/b");
        for text in ["/", "/a\u{f03a}/b", "/.reserved/.inodes/7/a\u{f03a}"] {
            assert_eq!(HadoopPath::parse(text).expect("valid").escaped(), text);
        }
    }

    #[test]
    fn every_name_has_an_escaped_form_that_leads_back() {
        let pieces =
            [&b"a"[..], b":", b"%3A", "é".as_bytes(), b"\xc3", b"\xff", "\u{f03a}".as_bytes(), "\u{10feff}".as_bytes()];
        for stored in pieces.iter().flat_map(|first| pieces.map(|second| [*first, second].concat())) {
            let escaped = escape(&stored);
            for form in [escaped, escape_otherwise(&stored)] {
                assert!(!form.contains(':') && unescape(&form) == stored, "{stored:?}");
                assert_eq!(has_escapes(&form), form.as_bytes() != stored, "{stored:?}");
            }
        }
        for ordinary in ["time=10%3A00", "é\u{f0b7}", "\u{10fe2f}"] {
            assert_eq!((escape(ordinary.as_bytes()), unescape(ordinary)), (ordinary.to_owned(), ordinary.into()));
        }
    }

    #[test]
    fn malformed_paths_and_inode_numbers_are_refused() {
        let class = |text: &str| place(text).expect_err(text).class;
        for text in ["", "a", "/a/../b", "/a\0", &format!("/{}", "x".repeat(256))] {
            assert_eq!(class(text), ExceptionClass::InvalidPath);
        }
        for number in ["", "0", "-7", "x", "9223372036854775808"] {
            assert_eq!(class(&format!("/.reserved/.inodes/{number}")), ExceptionClass::FileNotFound);
        }
    }
}
