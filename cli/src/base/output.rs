//! Command output on stdout: lines, tables and JSON, and human-readable sizes and times.

use std::io::{self, BufWriter, IsTerminal as _, Write};

use client::Kind;
use jiff::tz::TimeZone;
use serde::Serialize;
use types::{ByteSize, Printable, Timestamp, printable_json};
pub(crate) use types::{count, thousands};

use super::exit::CliError;

/// Buffered standard output. Text for a terminal is escaped. If the reader closes the pipe, the command ends silently.
pub(crate) struct CommandOutput {
    writer: BufWriter<Box<dyn Write + Send>>,
    terminal: bool,
}

impl std::fmt::Debug for CommandOutput {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CommandOutput").field("terminal", &self.terminal).finish_non_exhaustive()
    }
}

impl CommandOutput {
    pub(crate) fn stdout() -> Self {
        let stdout = io::stdout();
        let terminal = stdout.is_terminal();
        Self { writer: BufWriter::with_capacity(64 << 10, Box::new(stdout)), terminal }
    }

    pub(crate) const fn is_terminal(&self) -> bool {
        self.terminal
    }

    pub(crate) fn line(&mut self, line: impl AsRef<[u8]>) -> Result<(), CliError> {
        self.text(line)?;
        self.raw(b"\n")
    }

    pub(crate) fn text(&mut self, text: impl AsRef<[u8]>) -> Result<(), CliError> {
        if self.terminal { self.raw(Printable::message(&text).to_string()) } else { self.raw(text) }
    }

    /// Writes bytes unchanged even to a terminal: the content of a file, or the command's own escape sequences.
    pub(crate) fn raw(&mut self, bytes: impl AsRef<[u8]>) -> Result<(), CliError> {
        self.writer.write_all(bytes.as_ref()).map_err(|error| stdout_failed(&error))
    }

    /// Prints one JSON value and a newline, pretty-printed on a terminal.
    pub(crate) fn json(&mut self, value: &impl Serialize) -> Result<(), CliError> {
        let text = if self.terminal { serde_json::to_string_pretty(value) } else { serde_json::to_string(value) };
        self.line(&*printable_json(&text.expect("output has string keys and finite floats")))
    }

    /// Flushes the buffer. Must be called at the end, because dropping the buffer ignores write errors.
    pub(crate) fn flush(&mut self) -> Result<(), CliError> {
        self.writer.flush().map_err(|error| stdout_failed(&error))
    }
}

pub(crate) fn stdout_failed(error: &io::Error) -> CliError {
    match error.kind() {
        io::ErrorKind::BrokenPipe => CliError::OutputClosed,
        _ => CliError::Failed(format!("standard output: {}", super::exit::reason(error))),
    }
}

/// A JSON array that is printed incrementally, one element per line.
#[derive(Debug, Default)]
pub(crate) struct JsonArray {
    has_elements: bool,
}

impl JsonArray {
    pub(crate) fn push(&mut self, out: &mut CommandOutput, value: &impl Serialize) -> Result<(), CliError> {
        out.text(if self.has_elements { ",\n" } else { "[\n" })?;
        self.has_elements = true;
        let text = serde_json::to_string(value).expect("output has string keys and finite floats");
        out.text(&*printable_json(&text))
    }

    pub(crate) fn end(self, out: &mut CommandOutput) -> Result<(), CliError> {
        out.line(if self.has_elements { "\n]" } else { "[]" })
    }
}

/// Prints `lines` as a JSON array, or else prints a table. The argument of `table` is whether to add a header, which
/// only a terminal gets.
pub(crate) fn print_lines<T: Serialize>(
    lines: &[T],
    json: bool,
    table: impl FnOnce(bool) -> Table,
) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    if json {
        let mut array = JsonArray::default();
        lines.iter().try_for_each(|line| array.push(&mut out, line))?;
        array.end(&mut out)?;
    } else {
        table(out.is_terminal()).print(&mut out)?;
    }
    out.flush()
}

/// The format of sizes: with a binary unit, or as exact bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SizeFormat {
    Human,
    Bytes,
}

impl SizeFormat {
    pub(crate) const fn exact(bytes: bool) -> Self {
        if bytes { Self::Bytes } else { Self::Human }
    }

    pub(crate) fn show(self, bytes: u64) -> String {
        match self {
            Self::Human => ByteSize::new(bytes).human(),
            Self::Bytes => bytes.to_string(),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Align {
    Left,
    Right,
}

/// Rows of text in aligned columns. The last column is never padded.
#[derive(Debug, Default)]
pub(crate) struct Table {
    columns: Vec<Align>,
    rows: Vec<Vec<String>>,
    indent: usize,
}

impl Table {
    pub(crate) fn new(columns: &[Align]) -> Self {
        Self { columns: columns.to_vec(), rows: Vec::new(), indent: 0 }
    }

    pub(crate) fn indented(self, indent: usize) -> Self {
        Self { indent, ..self }
    }

    pub(crate) fn row<T: Into<String>>(&mut self, cells: impl IntoIterator<Item = T>) {
        let row: Vec<String> = cells.into_iter().map(Into::into).collect();
        debug_assert_eq!(row.len(), self.columns.len(), "a row must have one cell per column");
        self.rows.push(row);
    }

    pub(crate) fn print(&self, out: &mut CommandOutput) -> Result<(), CliError> {
        // Escape before measuring the widths. Line feeds are escaped too, because they could forge rows.
        let escape = |cell: &String| if out.is_terminal() { Printable::new(cell).to_string() } else { cell.clone() };
        let rows = self.rows.iter().map(|row| row.iter().map(escape).collect()).collect();
        let table = Self { rows, columns: self.columns.clone(), indent: self.indent };
        table.lines().into_iter().try_for_each(|line| out.line(line))
    }

    /// Returns the aligned rows, without newlines.
    pub(crate) fn lines(&self) -> Vec<String> {
        let widths: Vec<usize> = (0..self.columns.len())
            .map(|column| self.rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0))
            .collect();
        let line = |row: &Vec<String>| {
            let mut line = " ".repeat(self.indent);
            for (column, (cell, align)) in row.iter().zip(&self.columns).enumerate() {
                let padding = " ".repeat(widths[column] - cell.chars().count());
                if column > 0 {
                    line.push_str("  ");
                }
                match align {
                    Align::Right => line.extend([padding.as_str(), cell]),
                    Align::Left if column + 1 == row.len() => line.push_str(cell),
                    Align::Left => line.extend([cell, padding.as_str()]),
                }
            }
            line.trim_end().to_owned()
        };
        self.rows.iter().map(line).collect()
    }
}

/// Returns a path or name for output: unchanged for a program, and with control characters escaped for a terminal.
pub(crate) fn escape_name(bytes: &[u8], terminal: bool) -> Vec<u8> {
    if terminal { Printable::new(bytes).to_string().into_bytes() } else { bytes.to_vec() }
}

fn to_jiff(time: Timestamp) -> jiff::Timestamp {
    jiff::Timestamp::from_nanosecond(i128::from(time.signed_nanos()))
        .expect("a 64-bit nanosecond timestamp is in range")
}

/// Formats a time as `2026-05-14 09:30` in the local time zone.
pub(crate) fn local_minutes(time: Timestamp) -> String {
    to_jiff(time).to_zoned_datetime(TimeZone::system()).strftime("%Y-%m-%d %H:%M").to_string()
}

/// Formats a time as `2026-05-14 09:30:21.123456789 +0200` in the local time zone.
pub(crate) fn local_exact(time: Timestamp) -> String {
    to_jiff(time).to_zoned_datetime(TimeZone::system()).strftime("%Y-%m-%d %H:%M:%S.%9f %z").to_string()
}

/// Formats a time as RFC 3339 in UTC.
pub(crate) fn rfc3339(time: Timestamp) -> String {
    to_jiff(time).to_string()
}

/// Returns the name of a file type.
pub(crate) const fn kind_text(kind: Kind) -> &'static str {
    match kind {
        Kind::File => "file",
        Kind::Directory => "directory",
        Kind::Symlink => "symbolic link",
        Kind::Fifo => "fifo",
        Kind::Socket => "socket",
        Kind::CharDevice => "character device",
        Kind::BlockDevice => "block device",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_width_fits_widest_cell() {
        let mut table = Table::new(&[Align::Left, Align::Right, Align::Left]).indented(2);
        table.row(["NAME", "SIZE", "STATE"]);
        table.row(["a", "1.00KiB", "alive"]);
        table.row(["long-name", "7B", ""]);
        assert_eq!(
            table.lines(),
            ["  NAME          SIZE  STATE", "  a          1.00KiB  alive", "  long-name       7B"]
        );
    }

    #[test]
    fn control_characters_are_escaped_for_terminals() {
        assert_eq!(escape_name(b"a\x1b[2Jb\n", true), br"a\u{1b}[2Jb\n");
        assert_eq!(escape_name(b"\xffx", true), br"\xffx");
        assert_eq!(escape_name("né".as_bytes(), true), "né".as_bytes());
        assert_eq!(escape_name(b"a\x1b\xff", false), b"a\x1b\xff");
    }

    #[test]
    fn sizes_and_times_are_formatted() {
        assert_eq!(rfc3339(Timestamp::from_nanos(1_000_000_001)), "1970-01-01T00:00:01.000000001Z");
        assert_eq!(SizeFormat::Human.show(1536), "1.50KiB");
        assert_eq!(SizeFormat::Bytes.show(1536), "1536");
    }
}
