//! What appears on this machine complete, or not at all.

use std::ffi::OsStr;
use std::fs::{File, OpenOptions, Permissions};
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, OFlags, linkat};
use tempfile::{Builder, NamedTempFile};

/// Longest part of a file's name that its temporary file repeats.
const NAME_PART: usize = 200;

/// A file that is written before it has its name.
#[derive(Debug)]
pub(crate) struct NewFile {
    file: Unnamed,
    to: PathBuf,
}

#[derive(Debug)]
enum Unnamed {
    /// It has no name at all, and is gone with the process, however that ends.
    Really(File),
    /// Not every file system has such files.
    Hidden(NamedTempFile),
}

impl NewFile {
    /// The umask applies to the mode, as for every new file.
    pub(crate) fn create(to: &Path, mode: u32) -> io::Result<Self> {
        let directory = directory_of(to);
        let flags = OFlags::TMPFILE.bits().cast_signed();
        let unnamed = OpenOptions::new().write(true).mode(mode).custom_flags(flags).open(directory);
        let file = match unnamed {
            // It gets its name through /proc.
            Ok(file) if Path::new("/proc/self/fd").exists() => Unnamed::Really(file),
            // NFS and others have no such files. Other errors come again, from a call that all file systems have.
            _ => {
                let prefix = prefix(to);
                let mut builder = Builder::new();
                builder.prefix(OsStr::from_bytes(&prefix)).suffix(".part").permissions(Permissions::from_mode(mode));
                Unnamed::Hidden(builder.tempfile_in(directory)?)
            }
        };
        Ok(Self { file, to: to.to_owned() })
    }

    pub(crate) fn file(&self) -> &File {
        match &self.file {
            Unnamed::Really(file) => file,
            Unnamed::Hidden(file) => file.as_file(),
        }
    }

    /// Gives the file its name.
    pub(crate) fn publish(self, overwrite: bool) -> io::Result<()> {
        match self.file {
            Unnamed::Hidden(file) if overwrite => file.persist(&self.to).map(drop).map_err(|error| error.error),
            Unnamed::Hidden(file) => file.persist_noclobber(&self.to).map(drop).map_err(|error| error.error),
            Unnamed::Really(file) => make(&self.to, overwrite, |path| {
                let itself = Path::new("/proc/self/fd").join(file.as_fd().as_raw_fd().to_string());
                Ok(linkat(CWD, &itself, CWD, path, AtFlags::SYMLINK_FOLLOW)?)
            }),
        }
    }
}

/// Makes something by a call that refuses to replace anything. With `overwrite`, it then takes the place of what is there in
/// one step.
pub(crate) fn make(to: &Path, overwrite: bool, make: impl Fn(&Path) -> io::Result<()>) -> io::Result<()> {
    match make(to) {
        Err(error) if overwrite && error.kind() == io::ErrorKind::AlreadyExists => {}
        made => return made,
    }
    let prefix = prefix(to);
    let mut builder = Builder::new();
    builder.prefix(OsStr::from_bytes(&prefix)).suffix(".part");
    let made = builder.make_in(directory_of(to), make)?;
    made.into_temp_path().persist(to).map_err(|error| error.error)
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn prefix(to: &Path) -> Vec<u8> {
    let name = to.file_name().unwrap_or_default().as_bytes();
    [b".", &name[..name.len().min(NAME_PART)], b"."].concat()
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
    fn a_file_appears_when_it_is_published() {
        let dir = tempfile::tempdir().expect("a directory");
        // As long as a name can be, and no UTF-8.
        let to = dir.path().join(OsStr::from_bytes(&[0xcf; 255]));
        let new = |text: &[u8]| {
            let new = NewFile::create(&to, 0o600).expect("creates");
            new.file().write_all(text).expect("writes");
            new
        };
        let first = new(b"1");
        let second = new(b"2");
        drop(new(b"0"));
        assert!(names(dir.path()).iter().all(|name| name.as_bytes().starts_with(b".")));
        first.publish(false).expect("nothing is there");
        assert_eq!(second.publish(false).expect_err("taken").kind(), io::ErrorKind::AlreadyExists);
        new(b"3").publish(true).expect("it may be replaced");
        assert_eq!((std::fs::read(&to).expect("reads"), names(dir.path()).len()), (b"3".to_vec(), 1));
    }

    #[test]
    fn a_link_takes_the_place_of_a_file_only_if_it_may() {
        let dir = tempfile::tempdir().expect("a directory");
        let to = dir.path().join("link");
        std::fs::write(&to, b"1").expect("writes");
        let link = |path: &Path| std::os::unix::fs::symlink("target", path);
        assert_eq!(make(&to, false, link).expect_err("taken").kind(), io::ErrorKind::AlreadyExists);
        make(&to, true, link).expect("it may be replaced");
        assert_eq!(std::fs::read_link(&to).expect("a link"), Path::new("target"));
        assert_eq!(names(dir.path()), ["link"]);
    }
}
