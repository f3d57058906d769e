//! A gateway process that runs alongside a test cluster.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};

/// A running server. It is killed when it is dropped.
#[derive(Debug)]
pub struct GatewayProcess(Child);

impl GatewayProcess {
    /// Starts a server, and waits for its ready line.
    pub fn start(command: &mut Command) -> Result<Self> {
        let mut server = Self(command.args(["--log-level", "error"]).stdout(Stdio::piped()).spawn()?);
        let mut lines =
            BufReader::new(server.0.stdout.as_mut().context("stdout is not piped")?).lines().map_while(Result::ok);
        ensure!(lines.any(|line| line.contains("is ready")), "{command:?} did not become ready");
        Ok(server)
    }
}

impl Drop for GatewayProcess {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
