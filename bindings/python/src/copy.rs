//! Copies of files within the cluster.

use client::{Attributes, Client, Kind};
use types::Path;

use crate::destination::Destination;
use crate::error::OperationError;

/// Copies a file with its permissions. The copy shares the blocks of the source, unless the source is being written.
pub(crate) async fn copy_file(client: Client, source: Path, target: Path) -> Result<(), OperationError> {
    let original = client.stat(&source).await?;
    if original.kind == Kind::Directory {
        return Err(OperationError::new(libc::EISDIR, format!("cannot copy {source}: is a directory")));
    }
    let destination = Destination::new(client.clone(), target, true, original.mode).await?;
    if destination.replaced.as_ref().is_some_and(|replaced| replaced.inode == original.inode) {
        return Ok(());
    }
    let copy = if original.writing {
        copy_bytes(&client, &source, &destination).await?
    } else {
        match client.copy(&source, &destination.path, destination.options.clone()).await {
            Ok(copy) => copy,
            Err(error) => match client.stat(&source).await {
                // A writer has opened it in the meantime.
                Ok(current) if current.writing => copy_bytes(&client, &source, &destination).await?,
                _ => return Err(error.into()),
            },
        }
    };
    Ok(destination.finish(&copy).await?)
}

/// Copies the visible part of a file through this process.
async fn copy_bytes(client: &Client, source: &Path, destination: &Destination) -> Result<Attributes, client::Error> {
    let mut reader = client.open(source).await?;
    let mut writer = client.create(&destination.path, destination.options.clone()).await?;
    while let Some(chunk) = reader.next_chunk().await? {
        writer.write(chunk).await?;
    }
    writer.close().await
}
