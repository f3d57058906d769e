//! The mapping between object keys and paths.
//!
//! A key is the path of a file below its bucket. A component that is empty, `.` or `..` cannot be the name of a directory, so
//! its directory is named `.\xFF`, `..\xFF` or `...\xFF`: the component, a dot and a byte that UTF-8 never has. Such a name
//! stands where the component and its slash stand in the byte order of keys, which listings depend on.

use std::borrow::Cow;

const SLASH: u8 = b'/';
/// The suffix that escapes a component which is not a valid name.
const ESCAPE_SUFFIX: &[u8] = b".\xFF";

fn needs_escape(component: &[u8]) -> bool {
    matches!(component, b"" | b"." | b"..")
}

/// Converts a key, a key prefix or a listing position to a path. The part after the last slash is unchanged.
pub fn to_path(key: &[u8]) -> Vec<u8> {
    map_directories(key, |name| if needs_escape(name) { [name, ESCAPE_SUFFIX].concat().into() } else { name.into() })
}

/// Converts a path back to its key; the inverse of [`to_path`].
pub fn from_path(path: &[u8]) -> Vec<u8> {
    map_directories(path, |name| {
        name.strip_suffix(ESCAPE_SUFFIX).filter(|rest| needs_escape(rest)).unwrap_or(name).into()
    })
}

fn map_directories(key: &[u8], map: impl Fn(&[u8]) -> Cow<'_, [u8]>) -> Vec<u8> {
    let mut output = Vec::with_capacity(key.len());
    for component in key.split_inclusive(|byte| *byte == SLASH) {
        match component.strip_suffix(&[SLASH]) {
            Some(directory) => {
                output.extend_from_slice(&map(directory));
                output.push(SLASH);
            }
            None => output.extend_from_slice(component),
        }
    }
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_components_are_escaped() {
        for (key, path) in [
            ("a/b", b"a/b".as_slice()),
            ("a/", b"a/"),
            ("a//b", b"a/.\xFF/b"),
            ("/a", b".\xFF/a"),
            ("a//", b"a/.\xFF/"),
            ("./../b", b"..\xFF/...\xFF/b"),
            (".../.a/b.", b".../.a/b."),
        ] {
            assert_eq!(to_path(key.as_bytes()), path, "{key}");
            assert_eq!(from_path(path), key.as_bytes(), "{key}");
        }
    }

    #[test]
    fn mapping_preserves_key_order() {
        let mut keys = vec![String::new()];
        let mut longest_keys = keys.clone();
        for _ in 0..5 {
            longest_keys = longest_keys
                .iter()
                .flat_map(|key| ["-", ".", "/", "0", "\u{10FFFF}"].map(|end| key.to_owned() + end))
                .collect();
            keys.extend_from_slice(&longest_keys);
        }
        // Such a key has no path.
        keys.retain(|key| !matches!(key.rsplit('/').next(), Some("." | "..")));
        keys.sort();
        let paths: Vec<_> = keys.iter().map(|key| to_path(key.as_bytes())).collect();
        assert!(paths.is_sorted_by(|path, next| path < next));
        assert!(keys.iter().zip(&paths).all(|(key, path)| from_path(path) == key.as_bytes()));
    }
}
