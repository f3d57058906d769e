//! The local file in which `fs watch` keeps its position.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use client::{FeedCursor, Reason};

use crate::base::exit::CliError;
use crate::base::new_file::{AtomicFile, directory_of};

/// The number of bytes that are read from the file. A cursor is much shorter.
const MAX_LENGTH: u64 = 1024;
/// As in Linux.
const MAX_LINKS: usize = 40;
/// The interval at which a cursor is saved that advances without output, so that it does not expire.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct CursorFile {
    /// `None` if the position is not saved.
    path: Option<PathBuf>,
    saved: Option<FeedCursor>,
    saved_at: Option<Instant>,
}

impl CursorFile {
    pub(super) fn open(path: Option<PathBuf>) -> Result<Self, CliError> {
        let saved = path.as_deref().map(read).transpose()?.flatten();
        Ok(Self { path, saved, saved_at: None })
    }

    pub(super) const fn saved(&self) -> Option<FeedCursor> {
        self.saved
    }

    pub(super) fn is_due(&self) -> bool {
        self.saved_at.is_none_or(|time| time.elapsed() >= IDLE_INTERVAL)
    }

    pub(super) fn save(&mut self, cursor: FeedCursor) -> Result<(), CliError> {
        if let Some(path) = self.path.as_ref().filter(|_| self.saved != Some(cursor)) {
            write(path, cursor).map_err(|error| CliError::local(path, &error))?;
            self.saved = Some(cursor);
            self.saved_at = Some(Instant::now());
        }
        Ok(())
    }

    /// Converts an error of the feed, and names this file if it holds an expired cursor.
    pub(super) fn explain(&self, error: client::Error) -> CliError {
        match self.path.as_ref().filter(|_| self.saved.is_some() && error.reason() == Some(Reason::CursorExpired)) {
            Some(path) => {
                CliError::Failed(format!("{}; to discard the cursor, delete {}", error.brief(), path.display()))
            }
            None => error.into(),
        }
    }
}

fn read(path: &Path) -> Result<Option<FeedCursor>, CliError> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(MAX_LENGTH).read_to_end(&mut bytes)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(CliError::local(path, &error)),
        Ok(_) => String::from_utf8_lossy(&bytes).parse().map(Some).map_err(|_| {
            CliError::Failed(format!(
                "{}: the file does not contain a cursor in UTF-8; to start anew, name a file that does not exist",
                path.display()
            ))
        }),
    }
}

fn write(path: &Path, cursor: FeedCursor) -> io::Result<()> {
    // A symbolic link stays, and its target gets the cursor.
    let links =
        std::iter::successors(Some(path.to_owned()), |path| Some(directory_of(path).join(path.read_link().ok()?)));
    let path = &links.take(MAX_LINKS).last().expect("the path itself is first");
    let pending = AtomicFile::create(path, 0o666)?;
    pending.file().write_all(format!("{cursor}\n").as_bytes())?;
    pending.file().sync_data()?;
    pending.publish(true)?;
    // If a power loss removed the file, the next run would skip to the newest event.
    File::open(directory_of(path))?.sync_all()
}
