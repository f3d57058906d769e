//! Runs a mount in the background by re-executing the command as a detached process.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{Signal, set_parent_process_death_signal};

use super::{READY_PREFIX, helper_arguments};
use crate::base::exit::{CliError, reason};
use crate::base::output::CommandOutput;

/// Starts the daemon and waits until it has mounted. Its startup errors go to `log`, or else to this process's stderr.
pub(super) fn start(log: Option<&Path>) -> Result<(), CliError> {
    let spawn_error =
        |error: std::io::Error| CliError::Failed(format!("cannot start in the background: {}", reason(&error)));
    let program = std::env::current_exe().map_err(spawn_error)?;
    let stderr = match log {
        Some(path) => {
            let file = std::fs::File::options().create(true).append(true).open(path);
            Stdio::from(file.map_err(|error| CliError::local(path, &error))?)
        }
        // Inherit instead of duplicating the descriptor, which the daemon would keep open forever.
        None => Stdio::inherit(),
    };
    let mut command = Command::new(program);
    let arguments = helper_arguments(std::env::args_os().collect());
    command.args(arguments.into_iter().skip(1)).args(["--foreground", "--detached"]);
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(stderr).spawn().map_err(spawn_error)?;
    let stdout = child.stdout.take().expect("stdout is piped");
    let mut line = String::new();
    BufReader::new(stdout).read_line(&mut line).map_err(spawn_error)?;
    if line.starts_with(READY_PREFIX) {
        let mut out = CommandOutput::stdout();
        return out.line(line.trim_end()).and_then(|()| out.flush());
    }
    child.wait().map_err(spawn_error)?;
    // The daemon has already printed the reason, to the shared stderr or to its log.
    Err(match log {
        Some(path) => CliError::Failed(format!("nothing is mounted; see {}", path.display())),
        None => CliError::Reported,
    })
}

/// Moves the daemon into its own session, so that closing the terminal does not end the mount. Until it has mounted, it
/// is terminated if its parent exits.
pub(super) fn start_session() -> Result<(), CliError> {
    let result = rustix::process::setsid().and_then(|_| set_parent_process_death_signal(Some(Signal::TERM)));
    result.map_err(|error| CliError::Failed(format!("cannot detach from the terminal: {}", reason(&error.into()))))
}

/// Lets the daemon outlive its parent. Must be called before reporting readiness, after which the parent exits.
pub(super) fn clear_parent_death_signal() -> Result<(), CliError> {
    let result = set_parent_process_death_signal(None);
    result.map_err(|error| CliError::Failed(format!("cannot continue in the background: {}", reason(&error.into()))))
}

/// Releases the resources that other processes may wait on: stdout, the working directory, and stderr unless that is
/// the log file.
pub(super) fn detach_stdio(has_log: bool) -> Result<(), CliError> {
    let local_error = |error: std::io::Error| CliError::local(Path::new("/dev/null"), &error);
    let null = std::fs::File::options().read(true).write(true).open("/dev/null").map_err(local_error)?;
    rustix::stdio::dup2_stdout(&null).map_err(|error| local_error(error.into()))?;
    if !has_log {
        rustix::stdio::dup2_stderr(&null).map_err(|error| local_error(error.into()))?;
    }
    std::env::set_current_dir("/").map_err(|error| CliError::local(Path::new("/"), &error))
}
