//! Tags of objects and buckets. They are stored as an extended attribute, so other interfaces show them too.

use types::Code;

use super::{MAX_ATTEMPTS, Objects, TAGS, display_name};
use crate::model::error::Error;

impl Objects {
    /// Returns the tags of a bucket as they were stored.
    ///
    /// # Errors
    ///
    /// - [`Code::NoAttribute`] if the bucket has no tags.
    pub async fn bucket_tags(&self, bucket: &str) -> Result<Vec<u8>, Error> {
        let directory = self.bucket(bucket).await?.attributes.inode;
        let result = self.read_attribute(directory, TAGS).await;
        result.map_err(|fault| Error::new("read the tags of", bucket, fault))
    }

    /// Replaces the tags of an object, or of the bucket if `key` is `None`.
    ///
    /// Empty `tags` removes them. It requires write permission on the object or bucket.
    pub async fn set_tags(&self, bucket: &str, key: Option<&[u8]>, tags: &[u8]) -> Result<(), Error> {
        let mut attempts = 0;
        loop {
            match self.try_set_tags(bucket, key, tags).await {
                // The object was replaced or deleted concurrently. `head` fails if it was deleted.
                Err(error) if error.code() == Code::NotFound && key.is_some() && attempts < MAX_ATTEMPTS => {
                    self.head(bucket, key.unwrap_or_default()).await?;
                    attempts += 1;
                }
                result => return result,
            }
        }
    }

    async fn try_set_tags(&self, bucket: &str, key: Option<&[u8]>, tags: &[u8]) -> Result<(), Error> {
        let inode = match key {
            // `head` rejects implicit directories and symbolic links, which are not objects.
            Some(key) => self.head(bucket, key).await?.attributes.inode,
            None => self.bucket(bucket).await?.attributes.inode,
        };
        let result = self.write_attribute(inode, TAGS, Some(tags).filter(|tags| !tags.is_empty())).await;
        result.map_err(|fault| Error::new("tag", display_name(bucket, key.unwrap_or_default()), fault))
    }
}
