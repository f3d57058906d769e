//! The errors of commands, their exit codes, and messages on stderr.

use std::fmt;
use std::io;
use std::process::ExitCode;

use types::{Code, Printable};

pub(crate) use types::text::io_reason as reason;

/// The reason why a command did not succeed.
#[derive(Debug)]
pub(crate) enum CliError {
    /// Exit code 1, with a message that names the subject, the cause and the remedy.
    Failed(String),
    /// Like [`Self::Failed`], but the cause will also make the following operations fail.
    Persistent(String),
    /// Exit code 1. The errors have already been printed.
    Reported,
    /// Exit code 2: the command line or the configuration is invalid.
    Usage(String),
    /// Exit code 3: the command ran, and found a problem in what it examined.
    Unhealthy,
    /// Exit code 0, without a message: the reader closed stdout, as in `ashlar fs ls | head`.
    OutputClosed,
}

impl CliError {
    /// Prints the message, if there is one, and returns the exit code.
    pub(crate) fn exit(&self) -> ExitCode {
        if let Some(message) = self.message() {
            print_error(&message);
        }
        ExitCode::from(self.code())
    }

    const fn code(&self) -> u8 {
        match self {
            Self::OutputClosed => 0,
            Self::Failed(_) | Self::Persistent(_) | Self::Reported => 1,
            Self::Usage(_) => 2,
            Self::Unhealthy => 3,
        }
    }

    fn message(&self) -> Option<String> {
        match self {
            Self::Failed(message) | Self::Persistent(message) | Self::Usage(message) => Some(message.clone()),
            Self::Reported | Self::Unhealthy | Self::OutputClosed => None,
        }
    }

    /// Converts an error of the local file system into a message that names `path`.
    pub(crate) fn local(path: &std::path::Path, error: &io::Error) -> Self {
        let message = format!("{}: {}", path.display(), reason(error));
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::ReadOnlyFilesystem => {
                Self::Persistent(message)
            }
            _ => Self::Failed(message),
        }
    }

    fn remote(code: Code, message: String) -> Self {
        let persistent_codes = [
            Code::NoDatanodes,
            Code::NoSpace,
            Code::QuotaExceeded,
            Code::NotLeader,
            Code::Busy,
            Code::Unknown,
            Code::TimedOut,
            Code::Io,
            Code::SessionExpired,
            Code::Incompatible,
        ];
        if persistent_codes.contains(&code) { Self::Persistent(message) } else { Self::Failed(message) }
    }
}

impl fmt::Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.message().as_deref().unwrap_or("failed"))
    }
}

impl From<client::Error> for CliError {
    fn from(error: client::Error) -> Self {
        Self::remote(error.code(), error.brief())
    }
}

impl From<anyhow::Error> for CliError {
    fn from(error: anyhow::Error) -> Self {
        if let Some(io) = error.downcast_ref::<io::Error>()
            && io.kind() == io::ErrorKind::BrokenPipe
        {
            return Self::OutputClosed;
        }
        Self::Failed(format!("{error:#}"))
    }
}

/// Prints an error or a warning to stderr, prefixed with the program name.
pub(crate) fn print_error(message: &str) {
    to_stderr(&format!("ashlar: {message}\n"));
}

/// Converts a client error. If `advice` has an entry for its code, that replaces the library's remedy, typically to
/// name a flag.
pub(crate) fn with_advice(error: &client::Error, advice: &[(Code, &str)]) -> CliError {
    match advice.iter().find(|(code, _)| *code == error.code()) {
        Some((_, remedy)) => CliError::Failed(format!("{} ({remedy})", error.brief_without_remedy())),
        None => CliError::remote(error.code(), error.brief()),
    }
}

/// Writes a message for the user to the standard error, escaped.
#[expect(clippy::print_stderr, reason = "the one place that writes messages there")]
pub(crate) fn to_stderr(text: &str) {
    eprint!("{}", Printable::message(text).to_string().as_str());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn io_errors_are_lowercase_without_errno() {
        assert_eq!(reason(&io::Error::from_raw_os_error(2)), "no such file or directory");
        assert_eq!(reason(&io::Error::other("Odd")), "odd");
    }

    #[test]
    fn exit_codes_are_stable() {
        let codes = [
            CliError::OutputClosed,
            CliError::Failed(String::new()),
            CliError::Reported,
            CliError::Usage(String::new()),
            CliError::Unhealthy,
        ]
        .map(|failure| failure.code());
        assert_eq!(codes, [0, 1, 1, 2, 3]);
    }
}
