//! Creates directories, links and special files in the cluster for a copy.

use client::{Attributes, Client, Kind, MkdirOptions, NodeOptions};
use types::{Code, Name, Path};

use crate::base::exit::CliError;
use crate::base::mode::umask;
use crate::base::output::kind_text;
use crate::cluster::{remote, session};

/// The permissions that the owner needs to fill a directory, whatever its final mode.
pub(crate) const OWNER_RWX: u32 = 0o700;

/// The maximum number of bytes of a name that its temporary name includes.
const MAX_PREFIX_BYTES: usize = 200;

/// A new entry that has no content of its own.
pub(crate) enum NewNode {
    Symlink(Vec<u8>),
    /// A pipe, a socket or a device.
    Special(Kind, NodeOptions),
    /// A hard link to this file.
    Link(Path),
}

impl NewNode {
    /// Creates the entry. Fails if the path exists.
    async fn create(&self, client: &Client, path: &Path) -> Result<Attributes, client::Error> {
        match self {
            Self::Symlink(target) => client.symlink(target, path).await,
            Self::Special(kind, options) => client.mknod(path, *kind, *options).await,
            Self::Link(file) => client.link(file, path).await,
        }
    }
}

/// Creates an entry. With `overwrite`, an existing one is replaced atomically.
pub(crate) async fn create(client: &Client, to: &Path, overwrite: bool, node: NewNode) -> Result<Attributes, CliError> {
    match node.create(client, to).await {
        Err(error) if overwrite && error.code() == Code::Exists => {}
        result => return result.map_err(|error| super::upload::create_error(&error, overwrite)),
    }
    let client = client.clone();
    let to = to.clone();
    // An interruption in the middle would leave the temporary name behind.
    session::uninterrupted(async move { replace(&client, &to, &node).await }).await
}

async fn replace(client: &Client, to: &Path, node: &NewNode) -> Result<Attributes, CliError> {
    let temp_path = temporary_path(to)?;
    let attributes = node.create(client, &temp_path).await.map_err(|error| error.about(to))?;
    if let Err(error) = client.rename(&temp_path, to, true).await {
        if let Err(error) = client.delete(&temp_path, false).await {
            crate::base::exit::print_error(&format!(
                "{temp_path}: cannot remove this temporary file: {}",
                error.brief()
            ));
        }
        return Err(error.about(to).into());
    }
    Ok(attributes)
}

/// Creates a directory that its owner can fill. Returns its attributes and whether it already existed.
///
/// Only the top of a tree may be a symbolic link to a directory. Otherwise the link's creator could redirect the copy.
pub(crate) async fn make_directory(
    client: &Client,
    path: &Path,
    mode: u32,
    is_top: bool,
) -> Result<(Attributes, bool), CliError> {
    let options = MkdirOptions { mode: mode & 0o777 | OWNER_RWX, umask: umask(), ..MkdirOptions::default() };
    let error = match client.mkdir(path, options).await {
        Ok(attributes) => return Ok((attributes, false)),
        Err(error) => error,
    };
    let existing = if is_top { client.stat(path).await } else { client.lstat(path).await };
    match existing {
        Ok(existing) if existing.is_directory() => Ok((existing, true)),
        Ok(Attributes { kind, .. }) if error.code() == Code::Exists => {
            let type_name = if kind == Kind::File { "file" } else { kind_text(kind) };
            Err(CliError::Failed(format!("{path}: cannot overwrite a {type_name} with a directory")))
        }
        _ => Err(super::upload::create_error(&error, true)),
    }
}

/// Creates `to` as a hard link to the file `copy`.
pub(crate) async fn link(client: &Client, copy: &Path, to: &Path, overwrite: bool) -> Result<(), CliError> {
    let inode = client.lstat(copy).await?.inode;
    // A rename over another name of the same file does nothing, and would leave both.
    if remote::lstat_if_exists(client, to).await?.is_some_and(|existing| existing.inode == inode) {
        return Ok(());
    }
    create(client, to, overwrite, NewNode::Link(copy.clone())).await.map(drop)
}

/// Returns a random hidden name in the directory of `to`.
fn temporary_path(to: &Path) -> Result<Path, CliError> {
    let path_error = |reason: String| CliError::Failed(format!("{to}: {reason}"));
    let Some((directory, name)) = to.split_last() else { return Err(path_error("is the root directory".to_owned())) };
    let mut random = [0; 4];
    getrandom::fill(&mut random).map_err(|error| path_error(format!("no source of randomness: {error}")))?;
    let name = &name.as_bytes()[..name.as_bytes().len().min(MAX_PREFIX_BYTES)];
    let suffix = format!(".{:08x}.part", u32::from_ne_bytes(random));
    let name = Name::new(&[b".", name, suffix.as_bytes()].concat()).expect("the shortened name is valid");
    directory.join(name).map_err(|error| path_error(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_name_has_a_valid_temporary_name() {
        let directory = Path::parse(b"/d").expect("valid path");
        let to = directory.join(Name::new(&[0xcf; 255]).expect("valid name")).expect("a path");
        let temp_path = temporary_path(&to).expect("valid path");
        assert_eq!(temp_path.split_last().expect("valid name").0, directory);
        assert_ne!(temp_path, to);
    }
}
