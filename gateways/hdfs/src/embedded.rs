//! A gateway in the process of a namenode. It has its own threads, so that its clients cannot delay the messages of Raft.

use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use client::{Client, Config, LocalNamenode, Relay, User};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::warn;

use crate::gateway::{BoundGateway, HdfsStartError};
use crate::settings::HdfsSettings;

const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A gateway that a namenode runs. Drop it after the namenode has stopped, because its threads serve one of that namenode's streams.
#[derive(Debug)]
pub struct EmbeddedGateway {
    /// Taken only by `drop`.
    runtime: Option<Runtime>,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl EmbeddedGateway {
    /// Loads the keys and binds the port. The gateway connects in the background, because a namenode must start without a leader.
    #[boxed]
    pub async fn start(
        settings: HdfsSettings,
        config: Config,
        namenode: Arc<dyn LocalNamenode>,
    ) -> Result<Self, HdfsStartError> {
        let threads = std::thread::available_parallelism().map_or(1, NonZero::get).div_ceil(2);
        let runtime = Builder::new_multi_thread().worker_threads(threads).thread_name("hdfs").enable_all().build();
        let runtime = runtime.map_err(HdfsStartError::Threads)?;
        let handle = runtime.handle().clone();
        let gateway = Self { runtime: Some(runtime), stop: CancellationToken::new(), tasks: TaskTracker::new() };
        // A socket belongs to the runtime that creates it.
        let bound = handle.spawn(BoundGateway::bind(settings)).await;
        let bound = bound.map_err(|error| HdfsStartError::Threads(error.into()))??;
        // A gateway acts for its clients as the superuser, which a namenode may do under any account.
        let config = Config { user: User { uid: 0, gid: 0, groups: Vec::new() }, ..config };
        gateway.tasks.spawn_on(run(bound, config, namenode, gateway.stop.clone()), &handle);
        Ok(gateway)
    }

    /// Stops like a separate gateway. The namenode must still run, to commit the blocks that are being written.
    pub async fn shutdown(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

impl Drop for EmbeddedGateway {
    fn drop(&mut self) {
        // Dropping a runtime would block, which a task must not do.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn run(bound: BoundGateway, config: Config, namenode: Arc<dyn LocalNamenode>, stop: CancellationToken) {
    let relay = tokio::select! {
        relay = connect(&config, &namenode) => relay,
        _ = stop.run_until_cancelled(close_connections(&bound.listener)) => return,
    };
    let gateway = bound.serve(relay, config.host, Some(namenode)).await;
    stop.cancelled().await;
    gateway.shutdown().await;
}

/// Waits until the cluster has a leader and a sufficient level.
async fn connect(config: &Config, namenode: &Arc<dyn LocalNamenode>) -> Relay {
    loop {
        let attempt = async { Client::connect_in(config.clone(), Arc::clone(namenode)).await?.relay().await };
        match attempt.await {
            Ok(relay) => return relay,
            Err(error) => warn!(%error, "the HDFS gateway cannot serve yet"),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Closes each new connection, so that its client fails over instead of waiting. Never returns.
async fn close_connections(listener: &TcpListener) {
    loop {
        if listener.accept().await.is_err() {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}
