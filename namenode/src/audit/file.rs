//! A log file that is rotated by size: `audit.log` is the current file, `audit.log.1` the previous one, and so on.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use crate::settings::audit::AuditTarget;

/// The number of bytes read from the end of a file to find its newest lines.
const TAIL_BYTES: u64 = 2 << 20;

pub(super) struct RotatingFile {
    target: AuditTarget,
    file: File,
    length: u64,
}

impl RotatingFile {
    pub(super) fn open(target: AuditTarget) -> io::Result<Self> {
        let with_path = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", target.path.display()));
        let file = open(&target.path).map_err(with_path)?;
        let length = file.metadata().map_err(with_path)?.len();
        let mut log = Self { target, file, length };
        // A crash may have cut the last line short.
        if length > 0 && log.tail(1).is_ok_and(|last| last != b"\n") {
            log.write(b"\n")?;
        }
        Ok(log)
    }

    /// Returns the end of the current file, or of the previous one if the current file is empty. The first line may be
    /// partial.
    pub(super) fn newest_lines(&self) -> io::Result<Vec<u8>> {
        match self.length {
            0 => match File::open(rotated_path(&self.target.path, 1)) {
                Ok(previous) => tail(&previous, TAIL_BYTES),
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
                Err(error) => Err(error),
            },
            _ => self.tail(TAIL_BYTES),
        }
    }

    fn tail(&self, max_bytes: u64) -> io::Result<Vec<u8>> {
        tail(&File::open(&self.target.path)?, max_bytes)
    }

    pub(super) fn path(&self) -> &Path {
        &self.target.path
    }

    /// Appends complete lines. Rotation happens before the write, so a line never spans two files.
    pub(super) fn write(&mut self, lines: &[u8]) -> io::Result<()> {
        if self.length > 0 && self.length.saturating_add(lines.len() as u64) > self.target.size.get() {
            self.rotate()?;
        }
        self.file.write_all(lines)?;
        self.length += lines.len() as u64;
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        let AuditTarget { path, keep, .. } = &self.target;
        // Oldest first, so that only the oldest file is overwritten.
        for index in (0..*keep).rev() {
            match std::fs::rename(rotated_path(path, index), rotated_path(path, index + 1)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        if *keep == 0 {
            std::fs::remove_file(path)?;
        }
        self.file = open(path)?;
        self.length = 0;
        Ok(())
    }
}

fn rotated_path(path: &Path, index: u32) -> PathBuf {
    if index == 0 {
        return path.to_owned();
    }
    let mut name = OsString::from(path);
    name.push(format!(".{index}"));
    name.into()
}

/// Returns up to `max_bytes` from the end of a file.
fn tail(file: &File, max_bytes: u64) -> io::Result<Vec<u8>> {
    let length = file.metadata()?.len();
    let mut bytes = vec![0; usize::try_from(length.min(max_bytes)).expect("the tail length fits in usize")];
    file.read_exact_at(&mut bytes, length.saturating_sub(max_bytes))?;
    Ok(bytes)
}

/// Opens a log file for appending. It is not world-readable, because only administrators may see the log.
fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o640).open(path)
}

#[cfg(test)]
mod tests {
    use types::ByteSize;

    use super::*;

    #[test]
    fn rotation_deletes_oldest_file() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("audit.log");
        let target = AuditTarget { path: path.clone(), size: ByteSize::new(10), keep: 2 };
        let mut file = RotatingFile::open(target.clone()).expect("created");
        for line in ["first\n", "second\n", "third\n", "fourth\n"] {
            file.write(line.as_bytes()).expect("written");
        }
        let read = |index| std::fs::read_to_string(rotated_path(&path, index)).ok();
        let text = |text: &str| Some(text.to_owned());
        assert_eq!([0, 1, 2, 3].map(read), [text("fourth\n"), text("third\n"), text("second\n"), None], "invariant 4");
        // A restarted process appends to the same file.
        drop(file);
        let mut file = RotatingFile::open(target).expect("exists");
        file.write(b"x\n").expect("written");
        assert_eq!(read(0), text("fourth\nx\n"));
        assert_eq!(file.newest_lines().expect("read"), b"fourth\nx\n");
        // A line truncated by a crash is terminated before the next one is written.
        file.write(b"sh").expect("written");
        drop(file);
        let mut file =
            RotatingFile::open(AuditTarget { path: path.clone(), size: ByteSize::new(10), keep: 2 }).expect("exists");
        file.write(b"y\n").expect("written");
        assert_eq!(read(0), text("sh\ny\n"));
        // A line longer than the size limit is still written.
        file.write(b"a line that is long\n").expect("written");
        assert_eq!(read(0), text("a line that is long\n"));
    }
}
