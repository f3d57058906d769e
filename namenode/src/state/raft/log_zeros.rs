//! Writes zeros ahead of small appends to the log.
//!
//! The engine preallocates space, but the first sync of each allocated block must also record that it has content, which takes a
//! second write. One run of zeros does that for many blocks. The content of the file is the same.

use std::io::{self, Seek, SeekFrom, Write};
use std::ops::Range;

use raft_engine::env::WriteExt;

static ZEROS: [u8; 256 << 10] = [0; 256 << 10];
/// The longest append that gets zeros. Longer ones would lose more by writing each block twice.
const MAX_SMALL_APPEND: usize = 32 << 10;

#[derive(Debug)]
pub(super) struct ZeroFillingWriter<W> {
    inner: W,
    /// The allocated bytes that were never written. A reused file has none.
    unwritten: Range<u64>,
}

impl<W> ZeroFillingWriter<W> {
    pub(super) const fn new(inner: W) -> Self {
        Self { inner, unwritten: 0..0 }
    }
}

impl<W: Write + Seek> Write for ZeroFillingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.inner.write(bytes)?;
        let end = self.inner.stream_position()?;
        if self.unwritten.start < end {
            let room = self.unwritten.end.saturating_sub(end).min(ZEROS.len() as u64);
            let zeros = if bytes.len() <= MAX_SMALL_APPEND { room } else { 0 };
            self.inner.write_all(&ZEROS[..zeros as usize])?;
            self.inner.seek(SeekFrom::Start(end))?;
            self.unwritten.start = end + zeros;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl<W: Seek> Seek for ZeroFillingWriter<W> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.inner.seek(position)
    }
}

impl<W: WriteExt> WriteExt for ZeroFillingWriter<W> {
    fn truncate(&mut self, offset: usize) -> io::Result<()> {
        self.unwritten = 0..0;
        self.inner.truncate(offset)
    }

    /// The engine allocates only beyond the end of the file.
    fn allocate(&mut self, offset: usize, size: usize) -> io::Result<()> {
        self.inner.allocate(offset, size)?;
        self.unwritten = offset as u64..(offset + size) as u64;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    /// Returns the length of a file after each append. Its content must be the appends and then zeros.
    fn lengths_after(allocated: usize, appends: &[usize]) -> Vec<usize> {
        let mut writer = ZeroFillingWriter { inner: Cursor::new(Vec::new()), unwritten: 0..allocated as u64 };
        let mut expected = Vec::new();
        let append = |(number, length): (u8, &usize)| {
            expected.resize(expected.len() + length, number);
            writer.write_all(&vec![number; *length]).expect("memory is writable");
            let (data, rest) = writer.inner.get_ref().split_at(expected.len());
            assert!(data == expected && rest.iter().all(|byte| *byte == 0));
            writer.inner.get_ref().len()
        };
        (1..).zip(appends).map(append).collect()
    }

    #[test]
    fn zeros_follow_small_appends_within_the_allocation() {
        const RUN: usize = ZEROS.len();
        assert_eq!(lengths_after(4 * RUN, &[10, 20, RUN, 5]), [RUN + 10, RUN + 10, RUN + 30, 2 * RUN + 35]);
        assert_eq!(lengths_after(100, &[10, 95, 1]), [100, 105, 106]);
        assert_eq!(lengths_after(0, &[10]), [10]);
    }
}
