//! Tests of how the leader handles parity mismatches.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use proto::v1;
use proto::v1::task::Kind as TaskKind;

use super::classes::{ClassTestWriter, class, define};
use super::client::FakeDatanodeClient;
use super::cluster::{DEADLINE, NamenodeCluster, pause};

/// A cluster with three simulated datanodes, and blocks for one stripe of the code 2+1.
struct CodingCluster {
    cluster: NamenodeCluster,
    nodes: Vec<FakeDatanodeClient>,
    /// Makes every check of a stripe fail.
    has_wrong_parity: bool,
    encodings: usize,
}

/// The state of erasure coding, as the leader reports it.
#[derive(Debug)]
struct CodingState {
    summary: v1::StripeSummary,
    is_paused: bool,
    jobs: Vec<v1::Job>,
}

impl CodingCluster {
    async fn start(has_wrong_parity: bool) -> Self {
        let settings = NamenodeCluster::settings().but(|settings| {
            settings.coding.coding_interval = Duration::from_millis(50);
            settings.repair.scan_interval = Duration::from_millis(50);
            settings.removal.delete_holdoff = Duration::ZERO;
        });
        let cluster = NamenodeCluster::with(1, settings).await;
        let mut nodes = Vec::new();
        for host in 1..=3 {
            let node = FakeDatanodeClient::register(&cluster, host).await;
            node.heartbeat(&cluster, Vec::new()).await;
            nodes.push(node);
        }
        let mut writer = ClassTestWriter::new(&cluster).await;
        let mut hosts = BTreeSet::new();
        for file in 0..100 {
            hosts.insert(writer.write(&format!("/{file}"), "").await);
            if hosts.len() == 2 {
                break;
            }
        }
        define(&cluster, Some(class("STANDARD", &["any:2+1"]))).await.expect("defined");
        Self { cluster, nodes, has_wrong_parity, encodings: 0 }
    }

    fn result(&self, task: v1::Task) -> v1::TaskResult {
        let stripe = match &task.kind {
            Some(TaskKind::EncodeStripe(_)) => Some(v1::StripeOutcome { checksums: vec![7], ..Default::default() }),
            Some(TaskKind::CheckStripe(_)) => {
                Some(v1::StripeOutcome { mismatch: self.has_wrong_parity, ..Default::default() })
            }
            _ => None,
        };
        v1::TaskResult { task: Some(task), stripe, ..Default::default() }
    }

    /// Lets the datanodes complete their tasks until the condition holds.
    async fn serve_until(&mut self, description: &str, condition: impl Fn(&CodingState) -> bool) -> CodingState {
        let started = Instant::now();
        loop {
            for node in &self.nodes {
                let mut tasks = node.heartbeat(&self.cluster, Vec::new()).await;
                while !tasks.is_empty() {
                    self.encodings +=
                        tasks.iter().filter(|task| matches!(task.kind, Some(TaskKind::EncodeStripe(_)))).count();
                    tasks =
                        node.heartbeat(&self.cluster, tasks.into_iter().map(|task| self.result(task)).collect()).await;
                }
            }
            let state = self.state().await;
            if condition(&state) {
                return state;
            }
            assert!(started.elapsed() < DEADLINE, "timed out before {description}: {state:?}");
            pause().await;
        }
    }

    async fn state(&self) -> CodingState {
        let summary = self.cluster.status(1).await.redundancy.and_then(|found| found.stripes).unwrap_or_default();
        let reply = self.cluster.admin(1).await.jobs(v1::JobsRequest {}).await.expect("a reply").into_inner();
        let is_paused = reply.standing.iter().any(|task| task.name == "coding" && task.paused);
        CodingState { summary, is_paused, jobs: reply.jobs }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parity_mismatch_discards_stripe_and_pauses_coding() {
    let mut coding = CodingCluster::start(true).await;
    let state = coding.serve_until("the pause", |state| state.is_paused && state.summary.mismatches == 1).await;
    assert_eq!(coding.encodings, 1);
    assert_eq!(state.summary.parity_bytes, 0);
    let mut admin = coding.cluster.admin(1).await;
    admin.scrub_stripes(v1::ScrubStripesRequest::default()).await.expect("a job");
    let state =
        coding.serve_until("the end of the scrub", |state| state.jobs.iter().any(|job| !job.result.is_empty())).await;
    assert_eq!(state.jobs[0].result, "0B in 0 stripes with correct parity, 0 with wrong parity");
    coding.cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scrub_fails_on_wrong_parity_and_retires_the_stripe() {
    let mut coding = CodingCluster::start(false).await;
    let state = coding.serve_until("the commit", |state| state.summary.parity_bytes > 0).await;
    assert!(!state.is_paused);

    coding.has_wrong_parity = true;
    let mut admin = coding.cluster.admin(1).await;
    admin.scrub_stripes(v1::ScrubStripesRequest::default()).await.expect("a job");
    let has_ended =
        |state: &CodingState| state.summary.parity_bytes == 0 && state.jobs.iter().any(|job| !job.result.is_empty());
    let state = coding.serve_until("the retirement", has_ended).await;
    assert!(state.is_paused);
    assert_eq!(state.jobs[0].state(), v1::JobState::Failed);
    assert!(state.jobs[0].result.contains("1 with wrong parity"), "{state:?}");
    coding.cluster.stop_all().await;
}
