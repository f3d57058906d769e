//! Reports that a server is ready.

use std::fmt::Display;

use sd_notify::NotifyState;

use super::exit::CliError;
use super::output::CommandOutput;

/// Reports readiness on stdout, where scripts wait for it, and to systemd if it has started this process.
pub(crate) fn announce(role: &str, name: &str, address: impl Display) -> Result<(), CliError> {
    if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
        tracing::warn!(%error, "cannot notify the service manager");
    }
    let mut out = CommandOutput::stdout();
    match out.line(format!("ashlar {role} {name} is ready on {address}")).and_then(|()| out.flush()) {
        Err(CliError::OutputClosed) => Ok(()),
        printed => printed,
    }
}
