//! Extended attributes, and access control lists as such, on their way between this machine and the cluster.

use std::io;
use std::os::fd::AsFd;

use client::{Attributes, Client, Place, XattrMode};
use rustix::fs::{XattrFlags, fgetxattr, flistxattr, fremovexattr, fsetxattr};
use rustix::io::Errno;
use types::acl::{ACCESS_ACL, Acl, DEFAULT_ACL};

use super::args::Keep;

/// The longest list of names, and the longest value, that Linux has.
const LONGEST: usize = 64 << 10;

/// What an object has beside its mode.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Extras(Vec<(Vec<u8>, Vec<u8>)>);

fn is_acl(name: &[u8]) -> bool {
    [ACCESS_ACL, DEFAULT_ACL].contains(&name)
}

/// Names that copies of that kind keep. Others belong to the file system that they are on.
fn is_kept(name: &[u8], keep: Keep) -> bool {
    let named = [&b"user."[..], b"trusted.", b"security."].iter().any(|class| name.starts_with(class));
    keep == Keep::Everything && named || keep >= Keep::Attributes && is_acl(name)
}

impl Extras {
    pub(crate) fn has_acl(&self) -> bool {
        self.has(ACCESS_ACL)
    }

    pub(crate) fn has_default_acl(&self) -> bool {
        self.has(DEFAULT_ACL)
    }

    fn has(&self, name: &[u8]) -> bool {
        self.0.iter().any(|(found, _)| found == name)
    }

    /// An access control list that says what the mode says, to go over one that a copy has inherited.
    pub(crate) fn with_acl_of_mode(mut self, mode: u32) -> Self {
        self.0.push((ACCESS_ACL.to_vec(), Acl::of_mode(mode).to_xattr()));
        self
    }

    /// Of an open local file or directory.
    pub(crate) fn of_local(file: impl AsFd, keep: Keep) -> io::Result<Self> {
        if keep < Keep::Attributes {
            return Ok(Self::default());
        }
        let mut names = vec![0; LONGEST];
        let length = match flistxattr(&file, &mut names[..]) {
            Ok(length) => length,
            Err(Errno::OPNOTSUPP) => 0,
            Err(errno) => return Err(errno.into()),
        };
        let mut extras = Vec::new();
        for name in names[..length].split(|byte| *byte == 0).filter(|name| is_kept(name, keep)) {
            let mut value = vec![0; LONGEST];
            match fgetxattr(&file, name, &mut value[..]) {
                Ok(length) => value.truncate(length),
                // It went meanwhile, or is not for us to see.
                Err(Errno::NODATA | Errno::PERM | Errno::ACCESS) => continue,
                Err(errno) => return Err(errno.into()),
            }
            extras.push((name.to_vec(), value));
        }
        Ok(Self(extras))
    }

    /// Of something in the cluster.
    pub(crate) async fn of_remote(
        client: &Client,
        at: &Place,
        attributes: &Attributes,
        keep: Keep,
    ) -> Result<Self, client::Error> {
        let mut names = Vec::new();
        if keep == Keep::Everything && !attributes.no_xattrs {
            names = client.xattr_names(at).await?;
        }
        names.retain(|name| is_kept(name, keep) && !is_acl(name));
        if keep >= Keep::Attributes {
            names.extend(attributes.access_acl.then(|| ACCESS_ACL.to_vec()));
            names.extend(attributes.default_acl.then(|| DEFAULT_ACL.to_vec()));
        }
        let mut extras = Vec::new();
        for name in names {
            let value = client.xattr(at, &name).await?;
            extras.push((name, value));
        }
        Ok(Self(extras))
    }

    /// Gives them to an open local file or directory, in place of the lists that it has inherited. Only root may set some of
    /// them: those are left out for others.
    pub(crate) fn set_local(&self, file: impl AsFd) -> io::Result<()> {
        for inherited in [ACCESS_ACL, DEFAULT_ACL].into_iter().filter(|name| !self.has(name)) {
            match fremovexattr(&file, inherited) {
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

    /// Gives them to something in the cluster, as [`Self::set_local`] does.
    pub(crate) async fn set_remote(&self, client: &Client, at: &Place) -> Result<(), client::Error> {
        for (name, value) in &self.0 {
            match client.set_xattr(at, name, value, XattrMode::Any).await {
                Err(error)
                    if error.kind() == types::ErrorKind::Denied && !name.starts_with(b"user.") && !is_acl(name) => {}
                set => set?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_keep_what_was_asked_for() {
        let kept = |keep| {
            let names = ["user.a", "trusted.b", "security.c", "system.posix_acl_access", "system.nfs4_acl"];
            names.map(|name| is_kept(name.as_bytes(), keep))
        };
        assert_eq!(kept(Keep::Permissions), [false; 5]);
        assert_eq!(kept(Keep::Attributes), [false, false, false, true, false]);
        assert_eq!(kept(Keep::Everything), [true, true, true, true, false]);
    }

    #[test]
    fn attributes_go_from_file_to_file() {
        let [from, to] = [(); 2].map(|()| tempfile::NamedTempFile::new_in(".").expect("a file"));
        if fsetxattr(&from, "user.kind", b"report", XattrFlags::empty()) == Err(Errno::OPNOTSUPP) {
            return;
        }
        let extras = Extras::of_local(&from, Keep::Everything).expect("reads");
        extras.set_local(&to).expect("writes");
        assert_eq!(Extras::of_local(&to, Keep::Everything).expect("reads"), extras);
        assert_eq!(extras.0, [(b"user.kind".to_vec(), b"report".to_vec())]);
        assert_eq!(Extras::of_local(&to, Keep::Attributes).expect("reads"), Extras::default());
    }
}
