//! Extended attributes, as setxattr(2) and its family have them.

use client::{User, XattrMode};
use fuser::{Errno, INodeNo};
use types::Code;

use crate::model::errno::Failure;
use crate::tree::names::Names;

const CAPABILITY: &[u8] = b"security.capability";
const LABEL: &[u8] = b"security.selinux";
const BOTH: i32 = libc::XATTR_CREATE | libc::XATTR_REPLACE;

/// The first part of a name alone is no name, which is another mistake than a first part that nobody knows.
fn check_name(name: &[u8]) -> Result<(), Failure> {
    match name {
        b"user." | b"trusted." | b"security." => Err(Errno::EINVAL.into()),
        _ => Ok(()),
    }
}

/// Whether there may be attributes of such a name. The kernel has checked who may read it.
fn is_known(name: &[u8]) -> bool {
    let classes: [&[u8]; 4] = [b"user.", b"trusted.", b"security.", b"system.posix_acl_"];
    classes.iter().any(|class| name.starts_with(class))
}

/// The error for an attribute that something without any does not have. `ls -l` asks for the label of each file, unless it learns that the
/// file system has none.
fn missing(name: &[u8]) -> Errno {
    if name == LABEL { Errno::EOPNOTSUPP } else { Errno::ENODATA }
}

impl Names {
    /// Returns the error for an attribute that is missing for sure, without asking the cluster or looking at the user.
    pub(crate) fn missing_xattr(&self, inode: INodeNo, name: &[u8]) -> Option<Errno> {
        let is_missing = is_known(name) && self.files.coherence.is_bare(self.numbers.of_kernel(inode));
        (is_missing && check_name(name).is_ok()).then(|| missing(name))
    }

    /// Whether something has neither extended attributes nor access control lists, for sure. `ls -l` asks twice for each file, and the
    /// kernel before the first write. Of the root it is known in an outage too, so that `ls -l` of the directory above does not hang.
    async fn is_bare(&self, user: &User, inode: INodeNo) -> Result<bool, Failure> {
        let is_bare = self.files.coherence.is_bare(self.numbers.of_kernel(inode));
        if is_bare || inode != INodeNo::ROOT {
            return Ok(is_bare);
        }
        let root = self.attributes(user, inode).await?;
        Ok(root.no_xattrs && !root.access_acl && !root.default_acl)
    }

    /// What is written takes a program's capabilities away, but not before it is in the cluster.
    async fn settle_capabilities(&self, inode: INodeNo) {
        if let Some(file) = self.files.of_inode(self.numbers.of_kernel(inode)) {
            // Whoever has it open is told of a failure.
            drop(file.flush().await);
        }
    }

    pub(crate) async fn set_xattr(
        &self,
        user: &User,
        inode: INodeNo,
        name: &[u8],
        value: &[u8],
        flags: i32,
    ) -> Result<(), Failure> {
        check_name(name)?;
        let client = self.of(user);
        let mode = match flags {
            0 => XattrMode::Any,
            // It must be there, and must not: the second is looked at first.
            BOTH => {
                client.xattr(self.numbers.of_kernel(inode), name).await?;
                return Err(Errno::EEXIST.into());
            }
            libc::XATTR_CREATE => XattrMode::Create,
            libc::XATTR_REPLACE => XattrMode::Replace,
            _ => return Err(Errno::EINVAL.into()),
        };
        let inode = self.numbers.of_kernel(inode);
        let _changing = self.files.coherence.changing(inode);
        self.files.coherence.changing_xattrs(inode);
        if let Some(set) = self.removed.with(inode, |directory| directory.set_xattr(name, value, mode)) {
            return Ok(set?);
        }
        let set = client.set_xattr(inode, name, value, mode).await;
        self.files.coherence.changing_xattrs(inode);
        match set {
            // The kernel lets no value pass that is too long: there are too many.
            Err(error) if error.code() == Code::TooLarge => Err(Errno::ENOSPC.into()),
            set => Ok(set?),
        }
    }

    pub(crate) async fn xattr(&self, user: &User, inode: INodeNo, name: &[u8]) -> Result<Vec<u8>, Failure> {
        check_name(name)?;
        if let Some(value) =
            self.removed.with(self.numbers.of_kernel(inode), |removed| removed.xattrs.get(name).cloned())
        {
            return Ok(value.ok_or(missing(name))?);
        }
        if is_known(name) && self.is_bare(user, inode).await? {
            return Err(missing(name).into());
        }
        if name == CAPABILITY {
            self.settle_capabilities(inode).await;
        }
        Ok(self.of(user).xattr(self.numbers.of_kernel(inode), name).await?)
    }

    /// The names, each with a zero byte behind it.
    pub(crate) async fn xattr_names(&self, user: &User, inode: INodeNo) -> Result<Vec<u8>, Failure> {
        let number = self.numbers.of_kernel(inode);
        let names = match self.removed.with(number, |directory| directory.xattrs.keys().cloned().collect()) {
            Some(names) => names,
            None if self.is_bare(user, inode).await? => Vec::new(),
            None => {
                self.settle_capabilities(inode).await;
                self.of(user).xattr_names(number).await?
            }
        };
        let mut list = Vec::new();
        for name in names {
            list.extend_from_slice(&name);
            list.push(0);
        }
        Ok(list)
    }

    pub(crate) async fn remove_xattr(&self, user: &User, inode: INodeNo, name: &[u8]) -> Result<(), Failure> {
        check_name(name)?;
        let inode = self.numbers.of_kernel(inode);
        let _changing = self.files.coherence.changing(inode);
        if let Some(value) = self.removed.with(inode, |directory| directory.xattrs.remove(name)) {
            return Ok(value.map(drop).ok_or(Errno::ENODATA)?);
        }
        Ok(self.of(user).remove_xattr(inode, name).await?)
    }
}
