//! A file that is set aside when it has grown large: `audit.log`, `audit.log.1`, and so on to the oldest.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use crate::settings::audit::AuditTarget;

/// How much of the end of a file is read for its newest lines.
const TAIL: u64 = 2 << 20;

pub(super) struct Rotating {
    target: AuditTarget,
    file: File,
    length: u64,
}

impl Rotating {
    pub(super) fn open(target: AuditTarget) -> io::Result<Self> {
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", target.path.display()));
        let file = open(&target.path).map_err(named)?;
        let length = file.metadata().map_err(named)?.len();
        let mut log = Self { target, file, length };
        // A crash may have cut the last line short.
        if length > 0 && log.tail(1).is_ok_and(|last| last != b"\n") {
            log.write(b"\n")?;
        }
        Ok(log)
    }

    /// The newest lines, the oldest of them first: of this file, or of the one before if this has none.
    pub(super) fn newest_lines(&self) -> io::Result<Vec<u8>> {
        match self.length {
            0 => match File::open(numbered(&self.target.path, 1)) {
                Ok(before) => tail(&before, TAIL),
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
                Err(error) => Err(error),
            },
            _ => self.tail(TAIL),
        }
    }

    fn tail(&self, most: u64) -> io::Result<Vec<u8>> {
        tail(&File::open(&self.target.path)?, most)
    }

    pub(super) fn path(&self) -> &Path {
        &self.target.path
    }

    /// Whole lines: a file ends with one.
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
        for number in (0..*keep).rev() {
            match std::fs::rename(numbered(path, number), numbered(path, number + 1)) {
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

fn numbered(path: &Path, number: u32) -> PathBuf {
    if number == 0 {
        return path.to_owned();
    }
    let mut name = OsString::from(path);
    name.push(format!(".{number}"));
    name.into()
}

/// At most so many bytes of the end of a file.
fn tail(file: &File, most: u64) -> io::Result<Vec<u8>> {
    let length = file.metadata()?.len();
    let mut bytes = vec![0; usize::try_from(length.min(most)).expect("a tail fits into memory")];
    file.read_exact_at(&mut bytes, length.saturating_sub(most))?;
    Ok(bytes)
}

/// Who did what is for administrators' eyes.
fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o640).open(path)
}

#[cfg(test)]
mod tests {
    use types::ByteSize;

    use super::*;

    #[test]
    fn a_large_file_is_set_aside_and_the_oldest_goes() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("audit.log");
        let target = AuditTarget { path: path.clone(), size: ByteSize::new(10), keep: 2 };
        let mut file = Rotating::open(target.clone()).expect("made");
        for line in ["first\n", "second\n", "third\n", "fourth\n"] {
            file.write(line.as_bytes()).expect("written");
        }
        let read = |number| std::fs::read_to_string(numbered(&path, number)).ok();
        let text = |text: &str| Some(text.to_owned());
        assert_eq!([0, 1, 2, 3].map(read), [text("fourth\n"), text("third\n"), text("second\n"), None], "invariant 4");
        // The next process goes on where this one ended.
        drop(file);
        let mut file = Rotating::open(target).expect("there");
        file.write(b"x\n").expect("written");
        assert_eq!(read(0), text("fourth\nx\n"));
        assert_eq!(file.newest_lines().expect("read"), b"fourth\nx\n");
        // What a crash cut short stays a line of its own.
        file.write(b"sh").expect("written");
        drop(file);
        let mut file =
            Rotating::open(AuditTarget { path: path.clone(), size: ByteSize::new(10), keep: 2 }).expect("there");
        file.write(b"y\n").expect("written");
        assert_eq!(read(0), text("sh\ny\n"));
        // A line that is longer than a file may be is written nevertheless.
        file.write(b"a line that is long\n").expect("written");
        assert_eq!(read(0), text("a line that is long\n"));
    }
}
