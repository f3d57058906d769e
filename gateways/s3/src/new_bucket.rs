//! Creates buckets on behalf of their owners, as the gateway would.

use client::{Client, Error, MkdirOptions, User};
use types::{Code, Name, Path};

use crate::operations::bucket::BUCKET_MODE;

/// The mode of the directory of buckets. Any user can create a bucket, and the sticky bit lets only its owner remove it.
pub(crate) const ROOT_MODE: u32 = 0o1777;

/// The directory of a new bucket.
#[derive(Debug, Clone)]
pub struct BucketPlace {
    name: String,
    root: Path,
    pub path: Path,
}

impl BucketPlace {
    /// Returns the place of a bucket in `root`, or the rule that its name breaks.
    pub fn new(root: &Path, name: &str) -> Result<Self, String> {
        types::names::check_bucket(name)?;
        let path = Name::new(name.as_bytes()).and_then(|name| root.join(name)).map_err(|error| error.to_string())?;
        Ok(Self { name: name.to_owned(), root: root.clone(), path })
    }

    /// Creates a private bucket. An existing directory keeps its owner and mode. Requires the superuser.
    pub async fn create(&self, client: &Client, owner: &User) -> Result<(), Error> {
        let options = |mode| MkdirOptions { parents: true, mode, ..MkdirOptions::default() };
        if !self.root.is_root() {
            client.mkdir(&self.root, options(ROOT_MODE)).await?;
        }
        client
            .mkdir(&self.path, MkdirOptions { uid: Some(owner.uid), gid: Some(owner.gid), ..options(BUCKET_MODE) })
            .await?;
        client.objects().create_bucket(&self.name, &self.path, BUCKET_MODE).await.map(drop)
    }

    /// Creates a private bucket that belongs to the user of `client`.
    pub async fn create_own(&self, client: &Client) -> Result<(), Error> {
        let objects = client.objects();
        match objects.create_bucket(&self.name, &self.path, BUCKET_MODE).await {
            // The root does not exist until the first gateway has started.
            Err(error) if error.code() == Code::NotFound => {
                client
                    .mkdir(&self.root, MkdirOptions { parents: true, mode: ROOT_MODE, ..MkdirOptions::default() })
                    .await?;
                objects.create_bucket(&self.name, &self.path, BUCKET_MODE).await.map(drop)
            }
            result => result.map(drop),
        }
    }
}
