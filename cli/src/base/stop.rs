//! The signals that stop a long-running command.

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::exit::{CliError, reason};

/// Receives Ctrl-C and SIGTERM. A signal that arrives before the first wait is kept, so create this before reporting readiness.
/// SIGHUP, which a closed terminal and logrotate(8) send, is ignored.
#[derive(Debug)]
pub(crate) struct ShutdownSignal {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
}

impl ShutdownSignal {
    pub(crate) fn listen() -> Result<Self, CliError> {
        let failed = |error: std::io::Error| CliError::Failed(format!("cannot wait for signals: {}", reason(&error)));
        let terminate = signal(SignalKind::terminate()).map_err(failed)?;
        let interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
        let hangup = signal(SignalKind::hangup()).map_err(failed)?;
        Ok(Self { terminate, interrupt, hangup })
    }

    /// Waits for a stop signal, and returns its name.
    pub(crate) async fn recv(&mut self) -> &'static str {
        loop {
            tokio::select! {
                _ = self.terminate.recv() => return "SIGTERM",
                _ = self.interrupt.recv() => return "Ctrl-C",
                _ = self.hangup.recv() => tracing::info!("ignoring SIGHUP: the configuration is only read at startup"),
            }
        }
    }

    /// Runs `startup`, unless a stop signal arrives first. The future is then dropped, which must be as safe as a
    /// crash.
    pub(crate) async fn run_startup<T>(
        &mut self,
        startup: impl Future<Output = Result<T, CliError>>,
    ) -> Result<T, CliError> {
        tokio::select! {
            result = startup => result,
            reason = self.recv() => Err(CliError::Failed(format!("stopped by {reason} before it was ready"))),
        }
    }
}
