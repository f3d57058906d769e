//! Atomic creation of local files and links.

use std::ffi::OsStr;
use std::fs::{File, OpenOptions, Permissions};
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, OFlags, linkat};
use tempfile::{Builder, NamedTempFile};

/// The maximum number of bytes of a file's name that its temporary name includes.
const MAX_PREFIX_BYTES: usize = 200;

/// A file that appears under its name only when it is published.
#[derive(Debug)]
pub(crate) struct AtomicFile {
    file: TemporaryFile,
    destination: PathBuf,
}

#[derive(Debug)]
enum TemporaryFile {
    /// An `O_TMPFILE` file, which disappears even if the process is killed.
    Anonymous(File),
    /// A file with a hidden temporary name, for file systems without `O_TMPFILE`.
    Hidden(NamedTempFile),
}

impl AtomicFile {
    /// Creates an unpublished file in the directory of `destination`. The umask applies to `mode`.
    pub(crate) fn create(destination: &Path, mode: u32) -> io::Result<Self> {
        let directory = directory_of(destination);
        let flags = OFlags::TMPFILE.bits().cast_signed();
        let anonymous_file = OpenOptions::new().write(true).mode(mode).custom_flags(flags).open(directory);
        let file = match anonymous_file {
            // Publishing links the file through /proc.
            Ok(file) if Path::new("/proc/self/fd").exists() => TemporaryFile::Anonymous(file),
            // NFS and others lack `O_TMPFILE`. Any other error recurs in this portable call.
            _ => {
                let prefix = prefix(destination);
                let mut builder = Builder::new();
                builder.prefix(OsStr::from_bytes(&prefix)).suffix(".part").permissions(Permissions::from_mode(mode));
                TemporaryFile::Hidden(builder.tempfile_in(directory)?)
            }
        };
        Ok(Self { file, destination: destination.to_owned() })
    }

    pub(crate) fn file(&self) -> &File {
        match &self.file {
            TemporaryFile::Anonymous(file) => file,
            TemporaryFile::Hidden(file) => file.as_file(),
        }
    }

    /// Gives the file its name. Fails if the name exists, unless `overwrite` is set.
    pub(crate) fn publish(self, overwrite: bool) -> io::Result<()> {
        match self.file {
            TemporaryFile::Hidden(file) if overwrite => {
                file.persist(&self.destination).map(drop).map_err(|error| error.error)
            }
            TemporaryFile::Hidden(file) => {
                file.persist_noclobber(&self.destination).map(drop).map_err(|error| error.error)
            }
            TemporaryFile::Anonymous(file) => create_atomically(&self.destination, overwrite, |path| {
                let fd_path = Path::new("/proc/self/fd").join(file.as_fd().as_raw_fd().to_string());
                Ok(linkat(CWD, &fd_path, CWD, path, AtFlags::SYMLINK_FOLLOW)?)
            }),
        }
    }
}

/// Creates `destination` with `create`, which must fail if its path exists. With `overwrite`, an existing entry is
/// replaced atomically.
pub(crate) fn create_atomically(
    destination: &Path,
    overwrite: bool,
    create: impl Fn(&Path) -> io::Result<()>,
) -> io::Result<()> {
    match create(destination) {
        Err(error) if overwrite && error.kind() == io::ErrorKind::AlreadyExists => {}
        result => return result,
    }
    let prefix = prefix(destination);
    let mut builder = Builder::new();
    builder.prefix(OsStr::from_bytes(&prefix)).suffix(".part");
    let temporary_file = builder.make_in(directory_of(destination), create)?;
    temporary_file.into_temp_path().persist(destination).map_err(|error| error.error)
}

pub(crate) fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn prefix(destination: &Path) -> Vec<u8> {
    let name = destination.file_name().unwrap_or_default().as_bytes();
    [b".", &name[..name.len().min(MAX_PREFIX_BYTES)], b"."].concat()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    fn names(directory: &Path) -> Vec<std::ffi::OsString> {
        let mut names: Vec<_> =
            std::fs::read_dir(directory).expect("readable").map(|entry| entry.expect("readable").file_name()).collect();
        names.sort();
        names
    }

    #[test]
    fn file_appears_only_when_published() {
        let dir = tempfile::tempdir().expect("a directory");
        // The longest possible name, and not valid UTF-8.
        let destination = dir.path().join(OsStr::from_bytes(&[0xcf; 255]));
        let create_file = |text: &[u8]| {
            let pending_file = AtomicFile::create(&destination, 0o600).expect("created");
            pending_file.file().write_all(text).expect("written");
            pending_file
        };
        let first = create_file(b"1");
        let second = create_file(b"2");
        drop(create_file(b"0"));
        assert!(names(dir.path()).iter().all(|name| name.as_bytes().starts_with(b".")));
        first.publish(false).expect("the destination does not exist");
        assert_eq!(second.publish(false).expect_err("the destination exists").kind(), io::ErrorKind::AlreadyExists);
        create_file(b"3").publish(true).expect("overwriting is allowed");
        assert_eq!((std::fs::read(&destination).expect("readable"), names(dir.path()).len()), (b"3".to_vec(), 1));
    }

    #[test]
    fn link_replaces_file_only_with_overwrite() {
        let dir = tempfile::tempdir().expect("a directory");
        let destination = dir.path().join("link");
        std::fs::write(&destination, b"1").expect("written");
        let link = |path: &Path| std::os::unix::fs::symlink("target", path);
        assert_eq!(
            create_atomically(&destination, false, link).expect_err("the destination exists").kind(),
            io::ErrorKind::AlreadyExists
        );
        create_atomically(&destination, true, link).expect("overwriting is allowed");
        assert_eq!(std::fs::read_link(&destination).expect("a link"), Path::new("target"));
        assert_eq!(names(dir.path()), ["link"]);
    }
}
