//! Tags of objects and buckets: an attribute of their inodes, which other interfaces show too.

use types::Code;

use super::{ATTEMPTS, Objects, TAGS, show};
use crate::model::error::Error;

impl Objects {
    /// Returns the tags of a bucket as they were stored.
    ///
    /// # Errors
    ///
    /// - [`Code::NoAttribute`] if the bucket has no tags.
    pub async fn bucket_tags(&self, bucket: &str) -> Result<Vec<u8>, Error> {
        let directory = self.bucket(bucket).await?.attributes.inode;
        let found = self.read_attribute(directory, TAGS).await;
        found.map_err(|fault| Error::new("read the tags of", bucket, fault))
    }

    /// Replaces the tags of an object, or of the bucket if `key` is `None`.
    ///
    /// Empty `tags` removes them. It requires write permission on the object or bucket.
    pub async fn set_tags(&self, bucket: &str, key: Option<&[u8]>, tags: &[u8]) -> Result<(), Error> {
        let mut attempts = 0;
        loop {
            match self.try_set_tags(bucket, key, tags).await {
                // Another object took its place meanwhile, or none: the next look tells.
                Err(error) if error.code() == Code::NotFound && key.is_some() && attempts < ATTEMPTS => {
                    self.head(bucket, key.unwrap_or_default()).await?;
                    attempts += 1;
                }
                done => return done,
            }
        }
    }

    async fn try_set_tags(&self, bucket: &str, key: Option<&[u8]>, tags: &[u8]) -> Result<(), Error> {
        let inode = match key {
            // The object must be one: an implicit directory, or a link, is none.
            Some(key) => self.head(bucket, key).await?.attributes.inode,
            None => self.bucket(bucket).await?.attributes.inode,
        };
        let done = self.write_attribute(inode, TAGS, Some(tags).filter(|tags| !tags.is_empty())).await;
        done.map_err(|fault| Error::new("tag", show(bucket, key.unwrap_or_default()), fault))
    }
}
