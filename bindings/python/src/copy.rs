//! Copies of files within the cluster.

use client::{Client, Kind};
use types::Path;

use crate::destination::WriteDestination;
use crate::error::OperationError;

/// Copies a file with its permissions. The copy shares the blocks of the source, as far as [`Client::copy`] can.
pub(crate) async fn copy_file(client: Client, source: Path, target: Path) -> Result<(), OperationError> {
    let original = client.stat(&source).await?;
    if original.kind == Kind::Directory {
        return Err(OperationError::new(libc::EISDIR, format!("cannot copy {source}: is a directory")));
    }
    let destination = WriteDestination::new(client.clone(), target, true, original.mode).await?;
    if destination.replaced.as_ref().is_some_and(|replaced| replaced.inode == original.inode) {
        return Ok(());
    }
    let copy = client.copy(&source, &destination.path, destination.options.clone()).await?;
    Ok(destination.finish(&copy).await?)
}
