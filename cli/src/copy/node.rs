//! Directories, links and special files in the cluster: what a copy makes beside files.

use client::{Attributes, Client, Kind, MkdirOptions, NodeOptions};
use types::{Code, Name, Path};

use crate::base::exit::Failure;
use crate::base::mode::umask;
use crate::base::output::kind_text;
use crate::cluster::{remote, session};

/// What its owner needs to fill a directory, whatever the directory's mode will be.
pub(crate) const FILLING: u32 = 0o700;

/// Longest part of a name that the temporary name beside it repeats.
const NAME_PART: usize = 200;

/// A new entry that has no content of its own.
pub(crate) enum NewNode {
    Symlink(Vec<u8>),
    /// A pipe, a socket or a device.
    Special(Kind, NodeOptions),
    /// Another name of a file.
    Link(Path),
}

impl NewNode {
    /// Refuses to replace anything.
    async fn create(&self, client: &Client, at: &Path) -> Result<Attributes, client::Error> {
        match self {
            Self::Symlink(target) => client.symlink(target, at).await,
            Self::Special(kind, options) => client.mknod(at, *kind, *options).await,
            Self::Link(file) => client.link(file, at).await,
        }
    }
}

/// Makes a new entry. With `overwrite`, it takes the place of what is there in one step.
pub(crate) async fn make(client: &Client, to: &Path, overwrite: bool, node: NewNode) -> Result<Attributes, Failure> {
    match node.create(client, to).await {
        Err(error) if overwrite && error.code() == Code::Exists => {}
        made => return made.map_err(|error| super::upload::failed(&error, overwrite)),
    }
    let client = client.clone();
    let to = to.clone();
    // An interruption in the middle would leave the temporary name behind.
    session::uninterrupted(async move { replace(&client, &to, &node).await }).await
}

async fn replace(client: &Client, to: &Path, node: &NewNode) -> Result<Attributes, Failure> {
    let beside = beside(to)?;
    let made = node.create(client, &beside).await.map_err(|error| error.about(to))?;
    if let Err(error) = client.rename(&beside, to, true).await {
        if let Err(error) = client.delete(&beside, false).await {
            crate::base::exit::complain(&format!("{beside}: cannot remove this temporary file: {}", error.brief()));
        }
        return Err(error.about(to).into());
    }
    Ok(made)
}

/// Makes a directory that can be filled; one that is there will do, which is told. Below the top a link to one will not: who
/// made it would decide where files go.
pub(crate) async fn make_directory(
    client: &Client,
    path: &Path,
    mode: u32,
    is_top: bool,
) -> Result<(Attributes, bool), Failure> {
    let options = MkdirOptions { mode: mode & 0o777 | FILLING, umask: umask(), ..MkdirOptions::default() };
    let error = match client.mkdir(path, options).await {
        Ok(made) => return Ok((made, false)),
        Err(error) => error,
    };
    let there = if is_top { client.stat(path).await } else { client.lstat(path).await };
    match there {
        Ok(there) if there.is_directory() => Ok((there, true)),
        Ok(Attributes { kind, .. }) if error.code() == Code::Exists => {
            let what = if kind == Kind::File { "file" } else { kind_text(kind) };
            Err(Failure::Failed(format!("{path}: cannot overwrite a {what} with a directory")))
        }
        _ => Err(super::upload::failed(&error, true)),
    }
}

/// Gives a file that was copied another name.
pub(crate) async fn link(client: &Client, copy: &Path, to: &Path, overwrite: bool) -> Result<(), Failure> {
    let inode = client.lstat(copy).await?.inode;
    // A rename over another name of the same file does nothing, and would leave both.
    if remote::lstat_if_there(client, to).await?.is_some_and(|there| there.inode == inode) {
        return Ok(());
    }
    make(client, to, overwrite, NewNode::Link(copy.clone())).await.map(drop)
}

/// A name that nobody has, in the same directory.
fn beside(to: &Path) -> Result<Path, Failure> {
    let failed = |reason: String| Failure::Failed(format!("{to}: {reason}"));
    let Some((directory, name)) = to.split_last() else { return Err(failed("is the root directory".to_owned())) };
    let mut random = [0; 4];
    getrandom::fill(&mut random).map_err(|error| failed(format!("no source of randomness: {error}")))?;
    let name = &name.as_bytes()[..name.as_bytes().len().min(NAME_PART)];
    let suffix = format!(".{:08x}.part", u32::from_ne_bytes(random));
    let name = Name::new(&[b".", name, suffix.as_bytes()].concat()).expect("a name's beginning makes a name");
    directory.join(name).map_err(|error| failed(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_name_has_one_beside_it() {
        let directory = Path::parse(b"/d").expect("a path");
        let to = directory.join(Name::new(&[0xcf; 255]).expect("a name")).expect("a path");
        let beside = beside(&to).expect("a path");
        assert_eq!(beside.split_last().expect("a name").0, directory);
        assert_ne!(beside, to);
    }
}
