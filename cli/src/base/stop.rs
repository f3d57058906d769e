//! The signals that stop a long-running command.

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::exit::{Failure, reason};

/// The signals that ask a process to stop: Ctrl-C and SIGTERM. One that comes before anybody waits for it is kept: made
/// before the process says that it is ready, this leaves no moment at which a signal ends it half-way. SIGHUP, which comes
/// with the end of a terminal and from logrotate(8), ends no server.
#[derive(Debug)]
pub(crate) struct Stop {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
}

impl Stop {
    pub(crate) fn listen() -> Result<Self, Failure> {
        let failed = |error: std::io::Error| Failure::Failed(format!("cannot wait for signals: {}", reason(&error)));
        let terminate = signal(SignalKind::terminate()).map_err(failed)?;
        let interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
        let hangup = signal(SignalKind::hangup()).map_err(failed)?;
        Ok(Self { terminate, interrupt, hangup })
    }

    /// Resolves when somebody wants this process to stop, with what that was.
    pub(crate) async fn wanted(&mut self) -> &'static str {
        loop {
            tokio::select! {
                _ = self.terminate.recv() => return "SIGTERM",
                _ = self.interrupt.recv() => return "Ctrl-C",
                _ = self.hangup.recv() => tracing::info!("ignoring SIGHUP: the configuration is only read at startup"),
            }
        }
    }

    /// What `starting` comes to, unless the process is to stop before. What has started by then is dropped, which must be
    /// as safe as a crash.
    pub(crate) async fn or<T>(&mut self, starting: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        tokio::select! {
            started = starting => started,
            reason = self.wanted() => Err(Failure::Failed(format!("stopped by {reason} before it was ready"))),
        }
    }
}
