//! Completes the copy that replaces a file or directory in a move between encryption keys.

use crate::boxed;
use crate::client::Client;
use crate::model::attributes::Attributes;
use crate::model::error::Error;
use crate::model::options::{AttrChange, XattrMode};

const SETUID_AND_SETGID: u32 = 0o6000;

impl Client {
    /// Gives `copy` the access control lists, the mode and the times of `original`, and the `user.` attributes that it lacks.
    ///
    /// Create the copy with the owner of the original and a private mode, so that it never grants more. It loses setuid and
    /// setgid if it has another owner.
    #[boxed(Sync)]
    pub async fn copy_attributes(&self, original: &Attributes, copy: &Attributes) -> Result<(), Error> {
        if !original.no_xattrs {
            let present = self.xattr_names(copy.inode).await?;
            let names = self.xattr_names(original.inode).await?;
            for name in names.iter().filter(|name| name.starts_with(b"user.") && !present.contains(name)) {
                self.set_xattr(copy.inode, name, &self.xattr(original.inode, name).await?, XattrMode::Any).await?;
            }
        }
        if original.default_acl || copy.default_acl {
            self.set_default_acl(copy.inode, self.default_acl(original.inode).await?.as_ref()).await?;
        }
        if original.access_acl || copy.access_acl {
            self.set_acl(copy.inode, &self.acl(original.inode).await?).await?;
        }
        let has_same_owner = (copy.uid, copy.gid) == (original.uid, original.gid);
        let mode = Some(if has_same_owner { original.mode } else { original.mode & !SETUID_AND_SETGID });
        let change =
            AttrChange { mode, mtime: Some(original.mtime), atime: Some(original.atime), ..AttrChange::default() };
        self.set_attr(copy.inode, change).await.map(drop)
    }
}
