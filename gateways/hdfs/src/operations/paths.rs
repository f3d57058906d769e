//! The paths of HDFS.

use client::{InodeId, Path, Place};

use crate::protocol::exception::{ExceptionClass, Result};

const BY_INODE: &str = "/.reserved/.inodes/";
/// Selects the stored bytes of encrypted files. `distcp` may use it for any file.
const RAW: &str = "/.reserved/raw";

/// Parses an absolute path.
pub(crate) fn path(text: &str) -> Result<Path> {
    let invalid = |reason: &dyn std::fmt::Display| {
        ExceptionClass::InvalidPath.with(format!("Invalid path name {text}: {reason}"))
    };
    if !text.starts_with('/') {
        return Err(invalid(&"it is not absolute"));
    }
    let plain = text.strip_prefix(RAW).filter(|rest| rest.is_empty() || rest.starts_with('/')).unwrap_or(text);
    Path::parse(plain.as_bytes()).map_err(|error| invalid(&error))
}

/// Parses a path, or a reference to an inode.
pub(crate) fn place(text: &str) -> Result<Place> {
    let Some(number) = text.strip_prefix(BY_INODE) else { return path(text).map(Place::from) };
    let inode = number.parse::<i64>().ok().filter(|inode| *inode > 0).map(|inode| InodeId::new(inode.unsigned_abs()));
    inode
        .map(Place::from)
        .ok_or_else(|| ExceptionClass::FileNotFound.with(format!("File for given inode path does not exist: {text}")))
}

/// Returns the path of an entry. Bytes that are not UTF-8 are replaced, as Java does.
pub(crate) fn child(directory: &str, name: &[u8]) -> String {
    format!("{}/{}", directory.trim_end_matches('/'), String::from_utf8_lossy(name))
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
