//! Formats the attributes of an inode for output.

use client::{Attributes, DirectoryPolicy, Kind, Quota, Spread, Usage};
use serde::Serialize;

use crate::base::output::rfc3339;

/// The `--json` output of a file or directory. Its keys are a stable interface.
#[derive(Debug, Serialize)]
pub(crate) struct InodeJson {
    path: String,
    /// The bytes of the path in hexadecimal, if they are not valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    path_hex: Option<String>,
    kind: Kind,
    length: u64,
    /// The permission bits in octal.
    mode: String,
    uid: u32,
    gid: u32,
    mtime: String,
    atime: String,
    ctime: String,
    inode: u64,
    links: u32,
    replication: Option<u8>,
    block_size: Option<u64>,
    writing: bool,
    usage: Option<Usage>,
    quota: Option<Quota>,
    /// The rack placement of a file, if it overrides the cluster's.
    #[serde(skip_serializing_if = "Option::is_none")]
    spread: Option<Spread>,
    /// The policy for new files, if this directory sets one itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    policy: Option<DirectoryPolicy>,
    /// The time to live, if this directory sets one itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<u64>,
    /// Whether the inode has an ACL beyond its mode.
    acl: bool,
    /// Whether the directory has a default ACL, which new entries inherit.
    default_acl: bool,
    /// The target of a symbolic link.
    #[serde(skip_serializing_if = "Option::is_none")]
    target: Option<String>,
    /// The device number of a device file.
    #[serde(skip_serializing_if = "Option::is_none")]
    device: Option<u64>,
}

impl InodeJson {
    pub(crate) fn new(bytes: &[u8], attributes: &Attributes) -> Self {
        let is_file = attributes.kind == Kind::File;
        Self {
            path: String::from_utf8_lossy(bytes).into_owned(),
            path_hex: hex_unless_utf8(bytes),
            kind: attributes.kind,
            length: attributes.length.get(),
            mode: format!("{:04o}", attributes.mode),
            uid: attributes.uid,
            gid: attributes.gid,
            mtime: rfc3339(attributes.mtime),
            atime: rfc3339(attributes.atime),
            ctime: rfc3339(attributes.ctime),
            inode: attributes.inode.get(),
            links: attributes.links,
            replication: is_file.then_some(attributes.replication),
            block_size: is_file.then_some(attributes.block_size.get()),
            writing: attributes.writing,
            usage: attributes.usage,
            quota: attributes.quota,
            spread: attributes.spread,
            policy: attributes.policy,
            ttl_ms: attributes.ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)),
            acl: attributes.access_acl,
            default_acl: attributes.default_acl,
            target: attributes.target.as_ref().map(|target| String::from_utf8_lossy(target).into_owned()),
            device: attributes.device,
        }
    }
}

/// Returns the bytes of a path in hexadecimal if JSON cannot hold them as a string.
pub(crate) fn hex_unless_utf8(bytes: &[u8]) -> Option<String> {
    str::from_utf8(bytes).is_err().then(|| bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// Formats a file type and mode as `ls -l` does, such as `drwxr-xr-x`.
pub(crate) fn mode_text(kind: Kind, mode: u32) -> String {
    let mut text = String::with_capacity(10);
    text.push(match kind {
        Kind::File => '-',
        Kind::Directory => 'd',
        Kind::Symlink => 'l',
        Kind::Fifo => 'p',
        Kind::Socket => 's',
        Kind::CharDevice => 'c',
        Kind::BlockDevice => 'b',
    });
    // For owner, group and others: the special bit, and how it shows with and without the permission to execute.
    for (shift, special_bit, executable_letter, non_executable_letter) in
        [(6, 0o4000, 's', 'S'), (3, 0o2000, 's', 'S'), (0, 0o1000, 't', 'T')]
    {
        let bits = mode >> shift;
        text.push(if bits & 4 != 0 { 'r' } else { '-' });
        text.push(if bits & 2 != 0 { 'w' } else { '-' });
        text.push(match (bits & 1 != 0, mode & special_bit != 0) {
            (true, true) => executable_letter,
            (false, true) => non_executable_letter,
            (true, false) => 'x',
            (false, false) => '-',
        });
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mode_text_matches_ls() {
        assert_eq!(mode_text(Kind::Directory, 0o755), "drwxr-xr-x");
        assert_eq!(mode_text(Kind::Symlink, 0o777), "lrwxrwxrwx");
        assert_eq!(mode_text(Kind::File, 0o640), "-rw-r-----");
        assert_eq!(mode_text(Kind::File, 0o4755), "-rwsr-xr-x");
        assert_eq!(mode_text(Kind::Directory, 0o1777), "drwxrwxrwt");
        assert_eq!(mode_text(Kind::File, 0o2644), "-rw-r-Sr--");
    }
}
