//! The assessment of the cluster, shared by all requests and refreshed at most once a second.

use std::sync::Arc;
use std::time::{Duration, Instant};

use client::Config;
use client::health::Assessment;
use futures::FutureExt as _;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::redaction::health_without_paths;
use crate::verdict::{HealthProbe, HealthVerdict};

/// The time for which an assessment is reused.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// The time after which a namenode is reported as unreachable. A page or a scrape may wait this long.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of queued requests. Further callers wait for a free slot.
const QUEUE_CAPACITY: usize = 256;

type AssessmentSender = oneshot::Sender<Arc<Assessment>>;

/// A handle to the task that assesses the cluster. Clones share the task and its cache.
#[derive(Debug, Clone)]
pub struct ClusterMonitor {
    requests: mpsc::Sender<AssessmentSender>,
}

impl ClusterMonitor {
    /// Starts the task, which runs until `stop` is cancelled.
    pub fn watch(config: Config, stop: CancellationToken) -> Self {
        let (requests, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let config = Config { op_timeout: QUERY_TIMEOUT, ..config };
        tokio::spawn(async move { stop.run_until_cancelled(serve_requests(config, receiver)).await });
        Self { requests }
    }

    /// Returns an assessment that was completed at most a second ago, or `None` if the server is shutting down.
    pub async fn assess(&self) -> Option<Arc<Assessment>> {
        let (request, reply) = oneshot::channel();
        self.requests.send(request).await.ok()?;
        reply.await.ok()
    }

    /// Returns a callback that reports the health of the cluster.
    pub fn health_probe(&self) -> HealthProbe {
        let cluster = self.clone();
        Arc::new(move || {
            let cluster = cluster.clone();
            async move {
                match cluster.assess().await {
                    Some(assessment) => {
                        let (health, reasons) = health_without_paths(&assessment);
                        HealthVerdict { health, reasons }
                    }
                    None => HealthVerdict::of(false, vec!["this process is stopping".to_owned()]),
                }
            }
            .boxed()
        })
    }
}

async fn serve_requests(config: Config, mut receiver: mpsc::Receiver<AssessmentSender>) {
    let mut cache: Option<(Instant, Arc<Assessment>)> = None;
    while let Some(request) = receiver.recv().await {
        let assessment = match cache.take().filter(|(fetched_at, _)| fetched_at.elapsed() < CACHE_TTL) {
            Some(entry) => entry,
            None => {
                let assessment = Arc::new(Assessment::ask(&config).await);
                (Instant::now(), assessment)
            }
        };
        // The caller may have been cancelled.
        let _ = request.send(Arc::clone(&assessment.1));
        cache = Some(assessment);
    }
}
