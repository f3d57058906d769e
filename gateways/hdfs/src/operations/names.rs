//! Creates, moves and removes names.
//!
//! Each method sends its change before it examines anything. A repeated call then gets the result of its first attempt, which may be
//! the reason why the change would fail now.

use client::{Attributes, Client, Code, MkdirOptions, Place};
use types::Reason;

use super::Call;
use super::listing::{MODE_BITS, existing};
use super::paths::{self, HadoopPath};
use crate::protocol::exception::{Exception, ExceptionClass, Result};
use crate::protocol::messages::{
    BoolResponse, DeleteRequest, Empty, MkdirsRequest, Permission, RenameRequest, SymlinkRequest,
};

/// Returns the mode and the umask of a new file. A default ACL takes the place of the umask.
pub(super) fn mode_and_umask(masked: Permission, unmasked: Option<Permission>) -> (u32, u32) {
    let mode = unmasked.unwrap_or(masked).mode & MODE_BITS;
    (mode, mode & !masked.mode & 0o777)
}

/// Converts the error of an operation that creates a name.
pub(crate) fn creation_error(error: client::Error) -> Exception {
    match error.code() {
        Code::NotDirectory => ExceptionClass::ParentNotDirectory.with(error.brief()),
        Code::NotFound => {
            ExceptionClass::FileNotFound.with(format!("Parent directory doesn't exist: {}", error.brief()))
        }
        Code::IsDirectory => {
            ExceptionClass::FileAlreadyExists.with(format!("{} already exists as a directory", error.subject()))
        }
        _ => error.into(),
    }
}

/// Converts the error of opening a file for appending.
pub(crate) fn append_error(error: client::Error) -> Exception {
    if error.code() == Code::IsDirectory { creation_error(error) } else { error.into() }
}

/// Whether the source and the destination of a rename are directories, if they exist.
type RenameEnds = (Option<bool>, Option<bool>);

fn cannot_rename(from: &HadoopPath, to: &HadoopPath, reason: &str) -> Exception {
    ExceptionClass::Io.with(format!("Cannot rename {from} to {to}: {reason}"))
}

fn is_between_keys(error: &client::Error) -> bool {
    error.reason() == Some(Reason::KeyMismatch)
}

/// Converts the error of a rename, with the wording of HDFS for encryption zones.
fn rename_error(from: &HadoopPath, error: client::Error) -> Exception {
    if !is_between_keys(&error) {
        return error.into();
    }
    ExceptionClass::Io.with(format!("{from} can't be moved into an encryption zone. {}", error.brief()))
}

/// Returns the exception for a rename that the cluster has refused with `code`. HDFS checks the ends in another order.
fn rename_conflict(from: &HadoopPath, to: &HadoopPath, ends: RenameEnds, code: Code, cause: &str) -> Exception {
    match (ends, code) {
        ((Some(_), _), _) if to.starts_with(from) => cannot_rename(from, to, "the destination is below the source"),
        ((Some(source), Some(destination)), _) if source != destination => {
            cannot_rename(from, to, "only one of them is a directory")
        }
        (_, Code::NotFound) => ExceptionClass::FileNotFound.with(cause),
        (_, Code::NotDirectory) => ExceptionClass::ParentNotDirectory.with(cause),
        _ => ExceptionClass::FileAlreadyExists.with(cause),
    }
}

impl Call {
    async fn is_directory(&self, path: &HadoopPath) -> Result<bool> {
        Ok(existing(self.client().stat(path).await)?.is_some_and(|found| found.is_directory()))
    }

    pub(crate) async fn mkdirs(&self, request: MkdirsRequest) -> Result<BoolResponse> {
        let path = self.locate(&request.path).await?;
        let (mode, umask) = mode_and_umask(request.masked, request.unmasked);
        // Jobs often recreate existing directories, and a query is cheaper than a change.
        if request.parents && self.is_directory(&path).await? {
            return Ok(BoolResponse { result: true });
        }
        match self
            .client()
            .mkdir(&path, MkdirOptions { parents: request.parents, mode, umask, ..MkdirOptions::default() })
            .await
        {
            Err(error) if !(error.code() == Code::Exists && self.is_directory(&path).await?) => {
                Err(creation_error(error))
            }
            _ => Ok(BoolResponse { result: true }),
        }
    }

    /// Looks up the ends of a failed rename. Fails as HDFS does if a parent is a file.
    async fn examine(&self, from: &HadoopPath, to: &HadoopPath) -> Result<RenameEnds> {
        let kind = |found: Result<Attributes, client::Error>| match found {
            Err(error) if error.code() == Code::NotFound => Ok(None),
            found => found.map(|found| Some(found.is_directory())),
        };
        Ok((kind(self.client().lstat(from).await)?, kind(self.client().lstat(to).await).map_err(creation_error)?))
    }

    /// Moves into a destination that is a directory, and reports most failures as `false`.
    pub(crate) async fn rename(&self, request: RenameRequest) -> Result<BoolResponse> {
        let from = self.locate(&request.from).await?;
        let to = self.locate(&request.to).await?;
        let Some((_, name)) = from.split_last() else { return Ok(BoolResponse { result: false }) };
        if from == to {
            return Ok(BoolResponse { result: self.examine(&from, &to).await?.0 == Some(false) });
        }
        let mut renamed = self.client().rename(&from, &to, false).await;
        let is_occupied =
            renamed.as_ref().is_err_and(|error| error.code() == Code::Exists || is_between_keys(error) || to.is_root());
        if is_occupied && self.is_directory(&to).await? {
            let inside = to.join(name.clone())?;
            renamed = self.client().rename(&from, &inside, false).await;
        }
        match renamed {
            Ok(()) => Ok(BoolResponse { result: true }),
            Err(error) if matches!(error.code(), Code::NotFound | Code::NotDirectory | Code::Exists | Code::Cycle) => {
                self.examine(&from, &to).await.map(|_| BoolResponse { result: false })
            }
            Err(error) => Err(rename_error(&from, error)),
        }
    }

    pub(crate) async fn rename2(&self, request: RenameRequest) -> Result<Empty> {
        let from = self.locate(&request.from).await?;
        let to = self.locate(&request.to).await?;
        if from == to {
            self.client().lstat(&from).await?;
            return Err(
                ExceptionClass::FileAlreadyExists.with(format!("The source {from} and destination {to} are the same"))
            );
        }
        let mut renamed = self.client().rename(&from, &to, request.overwrite()).await;
        if request.to_trash() && renamed.as_ref().is_err_and(is_between_keys) {
            renamed = self.move_to_trash(&from, &to).await;
        }
        let Err(error) = renamed else { return Ok(Empty {}) };
        Err(match error.code() {
            code @ (Code::NotFound | Code::Exists | Code::IsDirectory | Code::NotDirectory) => {
                rename_conflict(&from, &to, self.examine(&from, &to).await?, code, &error.brief())
            }
            Code::NotEmpty | Code::InvalidArgument => cannot_rename(&from, &to, &error.brief()),
            _ => rename_error(&from, error),
        })
    }

    pub(crate) async fn delete(&self, request: DeleteRequest) -> Result<BoolResponse> {
        let path = self.locate(&request.path).await?;
        if path.is_root() {
            let has_entries = !request.recursive && !self.client().list_page(&path, b"").await?.0.is_empty();
            return if has_entries {
                Err(ExceptionClass::NotEmpty.with("/ is non empty"))
            } else {
                Ok(BoolResponse { result: false })
            };
        }
        let mut deleted = self.client().delete(&path, request.recursive).await;
        if deleted.as_ref().is_err_and(|error| error.code() == Code::TooLarge) {
            delete_entries(&self.client_without_id(), (&path).into()).await?;
            deleted = self.client().delete(&path, true).await;
        }
        match deleted {
            Ok(()) => Ok(BoolResponse { result: true }),
            Err(error) if error.code() == Code::NotFound => Ok(BoolResponse { result: false }),
            Err(error) if error.code() == Code::NotEmpty && request.recursive => {
                Err(ExceptionClass::Snapshot.with(error.brief()))
            }
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) async fn create_symlink(&self, request: SymlinkRequest) -> Result<Empty> {
        let path = self.locate(&request.path).await?;
        if let Some((parent, _)) = path.split_last().filter(|_| request.parents) {
            self.client()
                .mkdir(&parent, MkdirOptions { parents: true, ..MkdirOptions::default() })
                .await
                .map_err(creation_error)?;
        }
        self.client().symlink(&paths::unescape(&request.target), &path).await.map(|_| Empty {}).map_err(creation_error)
    }
}

/// Empties a tree that has too many entries to check their permissions in one step.
pub(crate) async fn delete_entries(client: &Client, top: Place) -> Result<(), client::Error> {
    // The stack of directories down to the directory that is being emptied. Each is removed from its parent in the next
    // pass over that.
    let mut directories = vec![client.stat(top).await?.inode];
    'directories: while let Some(directory) = directories.last().copied() {
        let (entries, more) = client.list_page(directory, b"").await?;
        for entry in entries {
            match client.delete((directory, entry.name), true).await {
                Err(error) if error.code() == Code::TooLarge => {
                    directories.push(entry.attributes.inode);
                    continue 'directories;
                }
                Err(error) if error.code() != Code::NotFound => return Err(error),
                _ => {}
            }
        }
        if !more {
            directories.pop();
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn umask_is_derived_from_the_two_modes() {
        let permission = |mode| Permission { mode };
        for (masked, unmasked, expected) in
            [(0o644, Some(0o666), (0o666, 0o022)), (0o640, None, (0o640, 0)), (0o7777, None, (0o1777, 0))]
        {
            assert_eq!(mode_and_umask(permission(masked), unmasked.map(permission)), expected);
        }
    }

    #[test]
    fn rename_conflicts_have_the_precedence_of_hdfs() {
        const FILE: Option<bool> = Some(false);
        const DIRECTORY: Option<bool> = Some(true);
        let path = |text| HadoopPath::parse(text).expect("valid");
        for (to, ends, code, expected) in [
            ("/a/missing/b", (DIRECTORY, None), Code::NotFound, ExceptionClass::Io),
            ("/a/b", (DIRECTORY, DIRECTORY), Code::Exists, ExceptionClass::Io),
            ("/a/b", (None, None), Code::NotFound, ExceptionClass::FileNotFound),
            ("/ab/c", (DIRECTORY, None), Code::NotFound, ExceptionClass::FileNotFound),
            ("/b", (None, FILE), Code::NotFound, ExceptionClass::FileNotFound),
            ("/b", (FILE, DIRECTORY), Code::Exists, ExceptionClass::Io),
            ("/b", (FILE, DIRECTORY), Code::IsDirectory, ExceptionClass::Io),
            ("/b", (DIRECTORY, FILE), Code::NotDirectory, ExceptionClass::Io),
            ("/b", (FILE, FILE), Code::Exists, ExceptionClass::FileAlreadyExists),
            ("/b", (DIRECTORY, DIRECTORY), Code::Exists, ExceptionClass::FileAlreadyExists),
            ("/b/c", (FILE, None), Code::NotDirectory, ExceptionClass::ParentNotDirectory),
        ] {
            let exception = rename_conflict(&path("/a"), &path(to), ends, code, "cause");
            assert_eq!(exception.class, expected, "to {to}, {ends:?}, {code:?}");
        }
    }
}
