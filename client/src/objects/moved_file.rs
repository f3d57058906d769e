//! Copies a file for a move between encryption keys, through the interface that keeps the most of it.

use types::{Code, Path};

use super::copy::CopyPurpose;
use super::{Bucket, RenameConditions};
use crate::boxed;
use crate::client::Client;
use crate::model::attributes::Attributes;
use crate::model::error::Error;
use crate::model::options::CreateOptions;

impl Client {
    /// Replaces `target` with a copy of the file `original` at `source`, as the first step of a move to another encryption key.
    ///
    /// The copy gets the owner and all that [`Self::copy_attributes`] copies. If both paths are in buckets, it also gets the content
    /// type, the user metadata and the tags of the object.
    #[boxed]
    pub async fn copy_for_move(&self, original: &Attributes, source: &Path, target: &Path) -> Result<(), Error> {
        // The properties of an object are extended attributes, which users other than the superuser set only by storing an object.
        if !original.no_xattrs {
            let buckets = self.objects().buckets().await?;
            if let (Some(from), Some(to)) =
                (self.object_at(&buckets, source).await?, self.object_at(&buckets, target).await?)
            {
                let (objects, conditions) = (self.objects(), RenameConditions::default());
                match objects.duplicate_current((from.0, &from.1), (to.0, &to.1), &conditions, CopyPurpose::Move).await
                {
                    // Not every path is a valid key.
                    Err(error) if error.code() == Code::InvalidArgument => {}
                    copied => return copied.map(drop),
                }
            }
        }
        let (uid, gid) = (Some(original.uid), Some(original.gid));
        let private = CreateOptions { overwrite: true, mode: 0o600, uid, gid, ..CreateOptions::default() };
        let copy = self.copy(source, target, private).await?;
        self.copy_attributes(original, &copy).await
    }

    /// Returns the nearest bucket above a path, and the key of the path in it.
    async fn object_at<'b>(&self, buckets: &'b [Bucket], path: &Path) -> Result<Option<(&'b str, Vec<u8>)>, Error> {
        let mut directory = path.clone();
        while let Some((parent, _)) = directory.split_last().filter(|_| !buckets.is_empty()) {
            let inode = self.stat(&parent).await?.inode;
            if let Some(bucket) = buckets.iter().find(|bucket| bucket.attributes.inode == inode) {
                let names: Vec<_> = path.names()[parent.names().len()..].iter().map(|name| name.as_bytes()).collect();
                return Ok(Some((&bucket.name, names.join(&b'/'))));
            }
            directory = parent;
        }
        Ok(None)
    }
}
