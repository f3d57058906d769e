//! Copies extended attributes, including ACLs, between this machine and the cluster.

use std::io;
use std::os::fd::AsFd;

use client::{Attributes, Client, Place, XattrMode};
use rustix::fs::{XattrFlags, fgetxattr, flistxattr, fremovexattr, fsetxattr};
use rustix::io::Errno;
use types::acl::{ACCESS_ACL, Acl, DEFAULT_ACL};

use super::args::PreserveLevel;

/// The Linux limit in bytes for a list of attribute names and for one value.
const MAX_XATTR_BYTES: usize = 64 << 10;

/// The names and values of the extended attributes that a copy preserves, including ACLs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PreservedXattrs(Vec<(Vec<u8>, Vec<u8>)>);

fn is_acl(name: &[u8]) -> bool {
    [ACCESS_ACL, DEFAULT_ACL].contains(&name)
}

/// Returns whether an attribute is preserved at this level. Other namespaces are specific to their file system.
fn is_preserved(name: &[u8], preserve_level: PreserveLevel) -> bool {
    let is_portable = [&b"user."[..], b"trusted.", b"security."].iter().any(|class| name.starts_with(class));
    preserve_level == PreserveLevel::Everything && is_portable
        || preserve_level >= PreserveLevel::Attributes && is_acl(name)
}

impl PreservedXattrs {
    pub(crate) fn has_acl(&self) -> bool {
        self.has_attribute(ACCESS_ACL)
    }

    pub(crate) fn has_default_acl(&self) -> bool {
        self.has_attribute(DEFAULT_ACL)
    }

    fn has_attribute(&self, name: &[u8]) -> bool {
        self.0.iter().any(|(key, _)| key == name)
    }

    /// Adds an ACL equivalent to `mode`, to replace an ACL that the copy has inherited.
    pub(crate) fn with_acl_of_mode(mut self, mode: u32) -> Self {
        self.0.push((ACCESS_ACL.to_vec(), Acl::of_mode(mode).to_xattr()));
        self
    }

    /// Reads the attributes of an open local file or directory.
    pub(crate) fn read_local(file: impl AsFd, preserve_level: PreserveLevel) -> io::Result<Self> {
        if preserve_level < PreserveLevel::Attributes {
            return Ok(Self::default());
        }
        let mut names = vec![0; MAX_XATTR_BYTES];
        let length = match flistxattr(&file, &mut names[..]) {
            Ok(length) => length,
            Err(Errno::OPNOTSUPP) => 0,
            Err(errno) => return Err(errno.into()),
        };
        let mut xattrs = Vec::new();
        for name in names[..length].split(|byte| *byte == 0).filter(|name| is_preserved(name, preserve_level)) {
            let mut value = vec![0; MAX_XATTR_BYTES];
            match fgetxattr(&file, name, &mut value[..]) {
                Ok(length) => value.truncate(length),
                // The attribute was removed after the listing, or this user may not read it.
                Err(Errno::NODATA | Errno::PERM | Errno::ACCESS) => continue,
                Err(errno) => return Err(errno.into()),
            }
            xattrs.push((name.to_vec(), value));
        }
        Ok(Self(xattrs))
    }

    /// Reads the attributes of a file or directory in the cluster.
    pub(crate) async fn read_remote(
        client: &Client,
        place: &Place,
        attributes: &Attributes,
        preserve_level: PreserveLevel,
    ) -> Result<Self, client::Error> {
        let mut names = Vec::new();
        if preserve_level == PreserveLevel::Everything && !attributes.no_xattrs {
            names = client.xattr_names(place).await?;
        }
        names.retain(|name| is_preserved(name, preserve_level) && !is_acl(name));
        if preserve_level >= PreserveLevel::Attributes {
            names.extend(attributes.access_acl.then(|| ACCESS_ACL.to_vec()));
            names.extend(attributes.default_acl.then(|| DEFAULT_ACL.to_vec()));
        }
        let mut xattrs = Vec::new();
        for name in names {
            let value = client.xattr(place, &name).await?;
            xattrs.push((name, value));
        }
        Ok(Self(xattrs))
    }

    /// Sets the attributes on an open local file or directory, replacing inherited ACLs. Privileged attributes that
    /// this user cannot set are skipped.
    pub(crate) fn set_local(&self, file: impl AsFd) -> io::Result<()> {
        for acl_name in [ACCESS_ACL, DEFAULT_ACL].into_iter().filter(|name| !self.has_attribute(name)) {
            match fremovexattr(&file, acl_name) {
                Ok(()) | Err(Errno::NODATA | Errno::OPNOTSUPP) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        for (name, value) in &self.0 {
            match fsetxattr(&file, name, value, XattrFlags::empty()) {
                Err(Errno::PERM | Errno::OPNOTSUPP) if !name.starts_with(b"user.") && !is_acl(name) => {}
                Err(errno) => {
                    let reason = crate::base::exit::reason(&errno.into());
                    let text = format!("cannot preserve {}: {reason}", String::from_utf8_lossy(name));
                    return Err(io::Error::other(text));
                }
                Ok(()) => {}
            }
        }
        Ok(())
    }

    /// Sets the attributes in the cluster, skipping privileged ones as [`Self::set_local`] does.
    pub(crate) async fn set_remote(&self, client: &Client, place: &Place) -> Result<(), client::Error> {
        for (name, value) in &self.0 {
            match client.set_xattr(place, name, value, XattrMode::Any).await {
                Err(error)
                    if error.kind() == types::ErrorKind::Denied && !name.starts_with(b"user.") && !is_acl(name) => {}
                result => result?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preserve_level_selects_attributes() {
        let preserved = |preserve_level| {
            let names = ["user.a", "trusted.b", "security.c", "system.posix_acl_access", "system.nfs4_acl"];
            names.map(|name| is_preserved(name.as_bytes(), preserve_level))
        };
        assert_eq!(preserved(PreserveLevel::Permissions), [false; 5]);
        assert_eq!(preserved(PreserveLevel::Attributes), [false, false, false, true, false]);
        assert_eq!(preserved(PreserveLevel::Everything), [true, true, true, true, false]);
    }

    #[test]
    fn attributes_are_copied_between_local_files() {
        let [from, to] = [(); 2].map(|()| tempfile::NamedTempFile::new_in(".").expect("a file"));
        if fsetxattr(&from, "user.kind", b"report", XattrFlags::empty()) == Err(Errno::OPNOTSUPP) {
            return;
        }
        let xattrs = PreservedXattrs::read_local(&from, PreserveLevel::Everything).expect("readable");
        xattrs.set_local(&to).expect("written");
        assert_eq!(PreservedXattrs::read_local(&to, PreserveLevel::Everything).expect("readable"), xattrs);
        assert_eq!(xattrs.0, [(b"user.kind".to_vec(), b"report".to_vec())]);
        assert_eq!(
            PreservedXattrs::read_local(&to, PreserveLevel::Attributes).expect("readable"),
            PreservedXattrs::default()
        );
    }
}
