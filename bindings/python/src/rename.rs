//! Renames files and trees, and copies them where a directory with another encryption key refuses the rename.

use client::{Attributes, Client, MkdirOptions, Reason};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use types::{Code, Path};

use crate::error::OperationError;

/// Moves `source` to exactly `target`. Between keys, each file is removed only when its copy is complete.
pub(crate) fn rename(client: &Client, source: Path, target: Path) -> BoxFuture<'_, Result<(), OperationError>> {
    async move {
        match client.rename(&source, &target, true).await {
            Err(error) if error.reason() == Some(Reason::KeyMismatch) => {}
            renamed => return Ok(renamed?),
        }
        let original = client.lstat(&source).await?;
        if original.is_directory() {
            move_directory(client, &original, &source, &target).await
        } else {
            move_file(client, &original, &source, &target).await
        }
    }
    .boxed()
}

async fn move_file(client: &Client, original: &Attributes, source: &Path, target: &Path) -> Result<(), OperationError> {
    let busy = || {
        OperationError::new(libc::EBUSY, format!("cannot move {source} to another encryption key: it is being changed"))
    };
    if original.writing {
        return Err(busy());
    }
    client.copy_for_move(original, source, target).await?;
    let state = |file: &Attributes| (file.inode, file.length, file.mtime, file.writing);
    if state(&client.lstat(source).await?) != state(original) {
        return Err(busy());
    }
    let (parent, name) = source.split_last().expect("a file is not the root");
    match client.remove_unchanged(client.stat(parent).await?.inode, name.clone(), original).await {
        Err(error) if error.code() == Code::PreconditionFailed => Err(busy()),
        removed => Ok(removed.map_err(|error| error.about(source))?),
    }
}

async fn move_directory(
    client: &Client,
    original: &Attributes,
    source: &Path,
    target: &Path,
) -> Result<(), OperationError> {
    // Like a rename, this replaces only an empty directory.
    match client.remove_directory(target).await {
        Err(error) if error.code() != Code::NotFound => return Err(error.into()),
        _ => {}
    }
    let options = MkdirOptions { mode: 0o700, uid: Some(original.uid), gid: Some(original.gid), ..Default::default() };
    let copy = client.mkdir(target, options).await?;
    let mut listing = client.list(source).await?;
    while let Some(page) = listing.next_page().await? {
        for entry in page {
            let child_of = |parent: &Path| {
                let too_long = |error| OperationError::new(libc::ENAMETOOLONG, format!("{parent}: {error}"));
                parent.join(entry.name.clone()).map_err(too_long)
            };
            rename(client, child_of(source)?, child_of(target)?).await?;
        }
    }
    client.copy_attributes(original, &copy).await?;
    Ok(client.remove_directory(source).await?)
}
