//! A server that a [`TestCluster`](integration_tests::TestCluster) does not manage: NBD, the CSI driver, or an
//! additional HDFS gateway.

use std::fs;
use std::process::Child;

use anyhow::{Context, Result, ensure};
use integration_tests::until;
use tempfile::NamedTempFile;

use crate::inventory::ClusterObserver;

/// A running process. It is killed when this is dropped.
pub(crate) struct ServerProcess {
    process: Child,
    log: NamedTempFile,
}

impl ServerProcess {
    /// Starts the program of the observer, and waits until it is ready. Fails with its output if it ends first.
    pub(crate) async fn start(observer: &ClusterObserver<'_>, arguments: &[&str]) -> Result<Self> {
        let log = NamedTempFile::new()?;
        let mut command = observer.command();
        command.args(arguments).current_dir(observer.cluster.root());
        let process = command.stdout(log.as_file().try_clone()?).stderr(log.as_file().try_clone()?).spawn()?;
        let mut server = Self { process, log };
        until("the server is ready", async || {
            let has_ended = server.process.try_wait()?.is_some();
            let output = fs::read_to_string(server.log.path())?;
            ensure!(!has_ended, "{output}");
            Ok(output.contains("is ready on"))
        })
        .await
        .with_context(|| format!("{command:?}"))?;
        Ok(server)
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
