//! The name and the permissions of a new file or directory.

use client::{Acl, Attributes, Client, CreateOptions, FileWriter, Kind, MkdirOptions};
use types::{Code, Name, Path};

use crate::error::OperationError;

pub(crate) const FILE_MODE: u32 = 0o666;
const PERMISSIONS: u32 = 0o777;
const STICKY: u32 = 0o1000;
/// The umask with which a namenode creates missing parents.
const DEFAULT_UMASK: u32 = 0o022;
/// The permission masks of access(2).
const WRITE: u32 = 2;
const SEARCH: u32 = 1;
/// The maximum number of symbolic links to follow, as on Linux.
const MAX_LINKS: u32 = 40;

/// Returns the umask of this process. umask(2) would change it for the other threads.
fn umask() -> u32 {
    let status = std::fs::read("/proc/self/status").unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let text = status.lines().find_map(|line| line.strip_prefix("Umask:"));
    text.and_then(|text| u32::from_str_radix(text.trim(), 8).ok()).unwrap_or(DEFAULT_UMASK)
}

fn parent(path: &Path) -> Path {
    path.split_last().map(|(parent, _)| parent).unwrap_or_default()
}

fn if_found(result: Result<Attributes, client::Error>) -> Result<Option<Attributes>, client::Error> {
    match result {
        Err(error) if error.code() == Code::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Returns the nearest ancestor that exists with its attributes, and the missing ones from the top down.
async fn ancestors(client: &Client, path: &Path) -> Result<(Path, Attributes, Vec<Path>), client::Error> {
    let mut missing = Vec::new();
    let mut ancestor = parent(path);
    loop {
        match client.stat(&ancestor).await {
            Err(error) if error.code() == Code::NotFound && !ancestor.is_root() => {
                missing.insert(0, ancestor.clone());
                ancestor = parent(&ancestor);
            }
            found => return Ok((ancestor, found?, missing)),
        }
    }
}

/// Creates the missing parents of `path`, unless the namenode would give them the right mode itself.
async fn prepare_parents(client: &Client, path: &Path, umask: u32) -> Result<(), client::Error> {
    if umask != DEFAULT_UMASK {
        let (_, _, missing) = ancestors(client, path).await?;
        // As with `mkdir -p`, the owner always gets write and search permission on the parents.
        let options = || MkdirOptions { parents: true, mode: PERMISSIONS, umask: umask & !0o300, uid: None, gid: None };
        for directory in missing {
            client.mkdir(directory, options()).await?;
        }
    }
    Ok(())
}

/// Creates a directory. With `parents`, it also creates missing parents and accepts an existing directory.
pub(crate) async fn make_directory(client: &Client, path: Path, parents: bool, mode: u32) -> Result<(), client::Error> {
    let umask = umask();
    if parents {
        prepare_parents(client, &path, umask).await?;
    }
    client.mkdir(path, MkdirOptions { parents, mode, umask, ..MkdirOptions::default() }).await.map(drop)
}

/// Resolves a final symbolic link, even a dangling one. Returns the target path, and its attributes if it exists.
pub(crate) async fn follow_link(client: &Client, path: Path) -> Result<(Path, Option<Attributes>), OperationError> {
    let existing = if_found(client.lstat(&path).await)?;
    if existing.as_ref().is_none_or(|existing| existing.kind != Kind::Symlink) {
        return Ok((path, existing));
    }
    let failure = |errno, cause: String| OperationError::new(errno, format!("cannot follow {path}: {cause}"));
    let mut pending: Vec<Vec<u8>> = path.names().iter().rev().map(|name| name.as_bytes().to_vec()).collect();
    let mut resolved = Path::root();
    let mut links = 0;
    while let Some(name) = pending.pop() {
        resolved = match name.as_slice() {
            b"" | b"." => resolved,
            b".." => parent(&resolved),
            name => {
                let next = Name::new(name).and_then(|name| resolved.join(name));
                let next = next.map_err(|error| failure(libc::EINVAL, error.to_string()))?;
                match if_found(client.lstat(&next).await)?.and_then(|existing| existing.target) {
                    None => next,
                    Some(_) if links == MAX_LINKS => {
                        return Err(failure(libc::ELOOP, "too many levels of symbolic links".to_owned()));
                    }
                    Some(target) => {
                        links += 1;
                        pending.extend(target.rsplit(|byte| *byte == b'/').map(<[u8]>::to_vec));
                        if target.starts_with(b"/") { Path::root() } else { resolved }
                    }
                }
            }
        };
    }
    let existing = if_found(client.lstat(&resolved).await)?;
    Ok((resolved, existing))
}

/// The destination of a new file, which becomes visible only when it is complete.
///
/// It keeps the permissions of a file that it replaces, and also the owner and group if the user may assign them.
#[derive(Debug, Clone)]
pub(crate) struct WriteDestination {
    client: Client,
    pub(crate) path: Path,
    pub(crate) options: CreateOptions,
    pub(crate) replaced: Option<Attributes>,
    acl: Option<Acl>,
}

impl WriteDestination {
    /// Examines `path`. The umask restricts `mode`, which applies only if no file is replaced.
    pub(crate) async fn new(client: Client, path: Path, overwrite: bool, mode: u32) -> Result<Self, OperationError> {
        if !overwrite && if_found(client.lstat(&path).await)?.is_some() {
            return Err(OperationError::new(libc::EEXIST, format!("cannot create {path}: already exists")));
        }
        let (path, replaced) = if overwrite { follow_link(&client, path).await? } else { (path, None) };
        Self::replacing(client, path, replaced, overwrite, mode).await
    }

    /// Assumes that `path` does not exist, which saves a request. Otherwise storing the file fails with
    /// [`Code::Exists`].
    pub(crate) async fn assume_absent(client: Client, path: Path, mode: u32) -> Result<Self, OperationError> {
        Self::replacing(client, path, None, false, mode).await
    }

    async fn replacing(
        client: Client,
        path: Path,
        replaced: Option<Attributes>,
        overwrite: bool,
        mode: u32,
    ) -> Result<Self, OperationError> {
        let mut options = CreateOptions { overwrite, parents: true, atomic: true, ..CreateOptions::default() };
        let mut acl = None;
        match &replaced {
            None => {
                options.mode = mode & PERMISSIONS;
                options.umask = umask();
                prepare_parents(&client, &path, options.umask).await?;
            }
            Some(old) if old.kind == Kind::Directory => {
                return Err(OperationError::new(libc::EISDIR, format!("cannot create {path}: is a directory")));
            }
            Some(old) => {
                // The group bits are the ACL mask, so keep the file private until its ACL is set.
                options.mode = old.mode & if old.access_acl { 0o700 } else { PERMISSIONS };
                options.uid = Some(old.uid);
                options.gid = Some(old.gid);
                if old.access_acl {
                    acl = Some(client.acl(&path).await?);
                }
            }
        }
        Ok(Self { client, path, options, replaced, acl })
    }

    /// Opens the file. A namenode checks the name only when the file is complete, so this checks it first.
    pub(crate) async fn open(&self) -> Result<FileWriter, OperationError> {
        let Self { client, path, .. } = self;
        let (ancestor, directory, _) = ancestors(client, path).await?;
        if directory.kind != Kind::Directory {
            let message = format!("cannot create {path}: {ancestor} is not a directory");
            return Err(OperationError::new(libc::ENOTDIR, message));
        }
        let access_error = |error: client::Error| {
            OperationError::new(error.errno(), format!("cannot create {path} in {ancestor}: {error}"))
        };
        client.access(directory.inode, WRITE | SEARCH).await.map_err(access_error)?;
        // The last check exempts superusers.
        if let Some(old) = &self.replaced
            && directory.mode & STICKY != 0
            && ![old.uid, directory.uid].contains(&client.acting_user().uid)
            && client.access(path, WRITE).await.is_err_and(|error| error.code() == Code::Denied)
        {
            let message = format!("cannot replace {path}: it belongs to another user, and {ancestor} is sticky");
            return Err(OperationError::new(libc::EPERM, message));
        }
        Ok(client.create(path, self.options.clone()).await?)
    }

    /// Gives the complete file the access control list of the file that it replaced.
    pub(crate) async fn finish(&self, file: &Attributes) -> Result<(), client::Error> {
        match &self.acl {
            Some(acl) => self.client.set_acl(file.inode, acl).await,
            None => Ok(()),
        }
    }
}
