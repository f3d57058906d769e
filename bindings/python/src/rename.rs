//! Renames files and trees, and copies them where a directory with another encryption key refuses the rename.

use client::{AttrChange, Attributes, Client, CreateOptions, MkdirOptions, Reason, XattrMode};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use types::{Code, Path};

use crate::error::OperationError;

const SETUID_AND_SETGID: u32 = 0o6000;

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
    let options = CreateOptions {
        overwrite: true,
        mode: 0o600,
        uid: Some(original.uid),
        gid: Some(original.gid),
        ..CreateOptions::default()
    };
    let copy = client.copy(source, target, options).await?;
    copy_attributes(client, original, &copy).await?;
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
    copy_attributes(client, original, &copy).await?;
    Ok(client.remove_directory(source).await?)
}

/// Copies the user's extended attributes, the access control lists, the mode and the times.
async fn copy_attributes(client: &Client, original: &Attributes, copy: &Attributes) -> Result<(), client::Error> {
    let names = if original.no_xattrs { Vec::new() } else { client.xattr_names(original.inode).await? };
    for name in names.iter().filter(|name| name.starts_with(b"user.")) {
        client.set_xattr(copy.inode, name, &client.xattr(original.inode, name).await?, XattrMode::Any).await?;
    }
    if original.default_acl || copy.default_acl {
        client.set_default_acl(copy.inode, client.default_acl(original.inode).await?.as_ref()).await?;
    }
    if original.access_acl || copy.access_acl {
        client.set_acl(copy.inode, &client.acl(original.inode).await?).await?;
    }
    let has_same_owner = (copy.uid, copy.gid) == (original.uid, original.gid);
    let mode = Some(if has_same_owner { original.mode } else { original.mode & !SETUID_AND_SETGID });
    let change = AttrChange { mode, mtime: Some(original.mtime), atime: Some(original.atime), ..AttrChange::default() };
    client.set_attr(copy.inode, change).await.map(drop)
}
