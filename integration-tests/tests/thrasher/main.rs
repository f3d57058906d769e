//! A randomized fault test. Workers write, read, append to, rename and remove files, while datanodes and leaders are
//! killed, suspended and restarted, and replicas are corrupted and deleted. An external ledger records all acknowledged
//! operations. After the cluster has healed, no data may be missing, under-replicated, leaked or stuck.
//!
//! `ASHLAR_THRASHER_SECONDS` sets the length of the plan, and `ASHLAR_THRASHER_SEED` reproduces the faults of a run.

mod checks;
mod corruption;
mod disks;
mod equal_appends;
mod feed;
mod history;
mod idle_streams;
mod journal;
mod keys;
mod locks;
mod notifications;
mod relay;
mod scans;
mod sign_ins;
mod trouble;
mod versions;
mod worker;
mod world;
mod writing;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::{Client, Config, User};
use integration_tests::thrasher::{DATANODES, FeatureCoverage, ThrasherRng, fast_coding, plan, set_default_stage};
use integration_tests::{
    ClusterOptions, TestCluster, TestMount, TestProvider, env_number, no_mounts_here, seed_from, skipped, until_ok,
};
use tokio::sync::oneshot;

use feed::FeedConsumer;
use history::SnapshotHistory;
use idle_streams::IdleStreams;
use journal::JournalWorker;
use keys::{KeyWorker, with_key_of_worker};
use relay::RelayedWriter;
use sign_ins::SignInWorker;
use versions::VersionWriter;
use worker::FileWorker;
use world::ThrasherState;

/// The length of the plan of faults. A slow machine takes longer for the same steps.
const DURATION: Duration = Duration::from_secs(120);
/// The number of workers with the default timeout, whose changes must all succeed.
const NORMAL_WORKERS: u64 = 3;
/// The number of workers with a short timeout, whose operations may have unknown outcomes.
const SHORT_TIMEOUT_WORKERS: u64 = 1;
const SHORT_TIMEOUT: Duration = Duration::from_millis(1500);
/// The number of workers that only read the files of others.
const READERS: u64 = 1;
/// The default stage. It survives two datanodes being down, and leaves one of the five as a spare for rebuilds.
const STAGE: &str = "any:2+2";
/// The time after which a task that has not stopped is considered hung.
const JOIN_TIMEOUT: Duration = Duration::from_secs(240);
/// The interval between samples of the metrics. A killed namenode loses its counters.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(3);

fn options(provider: &TestProvider) -> ClusterOptions {
    let namenode_sections = provider.section();
    fast_coding(ClusterOptions {
        datanodes: DATANODES,
        namenode_sections,
        master_key: true,
        ..ClusterOptions::default()
    })
    .fast_repair()
    .with("ASHLAR_NAMENODE__AUDIT", "all")
    .with("ASHLAR_NAMENODE__SESSION_TIMEOUT", "10s")
    .with("ASHLAR_NAMENODE__LEASE_SOFT_LIMIT", "2s")
    .with("ASHLAR_NAMENODE__RECOVERY_PATIENCE", "3s")
    .with("ASHLAR_NAMENODE__DIGEST_INTERVAL", "10s")
    .with("ASHLAR_DATANODE__INVENTORY_INTERVAL", "10s")
    .with("ASHLAR_DATANODE__SCRUB_INTERVAL", "60s")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[expect(clippy::print_stdout, reason = "the seed is needed to reproduce a failure")]
async fn acknowledged_data_survives_random_faults() -> Result<()> {
    let seed = seed_from("ASHLAR_THRASHER_SEED")?;
    let duration = env_number("ASHLAR_THRASHER_SECONDS")?.map_or(DURATION, Duration::from_secs);
    println!("ASHLAR_THRASHER_SEED={seed} ASHLAR_THRASHER_SECONDS={}", duration.as_secs());
    // The error of a writer names only the last datanode that its pipeline has lost.
    tracing_subscriber::fmt().with_env_filter("client::files::writer=warn").with_ansi(false).with_test_writer().init();

    let provider = Arc::new(TestProvider::new()?);
    let mut cluster = TestCluster::start(options(&provider)).await?;
    let run_state = Arc::new(ThrasherState::default());
    let outcome = thrash(&mut cluster, &provider, &run_state, seed, duration).await;
    println!("{run_state}");
    // The cluster is dropped while this panics, which keeps its directory.
    assert!(outcome.is_ok(), "seed {seed}: {:?}; the cluster's files are in {}", outcome, cluster.root().display());
    cluster.finish(&[]).await
}

async fn sample_metrics(mut coverage: FeatureCoverage, mut stop: oneshot::Receiver<()>) -> FeatureCoverage {
    while tokio::time::timeout(SAMPLE_INTERVAL, &mut stop).await.is_err() {
        coverage.sample().await;
    }
    coverage
}

#[expect(clippy::print_stdout, reason = "the summary of a run")]
async fn thrash(
    cluster: &mut TestCluster,
    provider: &Arc<TestProvider>,
    run_state: &Arc<ThrasherState>,
    seed: u64,
    duration: Duration,
) -> Result<()> {
    let is_coded = set_default_stage(cluster, STAGE)?;
    keys::create_keys(cluster)?;
    let rng = ThrasherRng::new(seed);
    let namenodes: Vec<String> =
        ["nn1", "nn2", "nn3"].into_iter().map(|name| cluster.address(name)).collect::<Result<_>>()?;
    let superuser =
        Config { namenodes: namenodes.clone(), user: User { uid: 0, gid: 0, groups: Vec::new() }, ..Config::default() };
    let feed = FeedConsumer::new(&superuser, Arc::clone(run_state), rng.child(u64::MAX - 6)).await?;
    let feed = tokio::spawn(feed.run());
    let mut workers = Vec::new();
    for id in 0..NORMAL_WORKERS + SHORT_TIMEOUT_WORKERS + READERS {
        let has_short_timeout = (NORMAL_WORKERS..NORMAL_WORKERS + SHORT_TIMEOUT_WORKERS).contains(&id);
        let op_timeout = if has_short_timeout { SHORT_TIMEOUT } else { Config::default().op_timeout };
        let config = Config { namenodes: namenodes.clone(), op_timeout, ..Config::default() };
        let client = with_key_of_worker(Client::connect(config.clone()).await?, id).await?;
        let worker = FileWorker::new(id, !has_short_timeout, client, config, Arc::clone(run_state), rng.child(id));
        workers.push(if id < NORMAL_WORKERS + SHORT_TIMEOUT_WORKERS {
            tokio::spawn(worker.work())
        } else {
            tokio::spawn(worker.read())
        });
    }
    let standby =
        ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, master_key: true, ..ClusterOptions::default() }
            .fast_repair();
    let standby = TestCluster::start(standby.with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
    keys::create_keys(&standby)?;
    // Every third seed has journals and relayed streams in plaintext.
    let connect_with_key = async || with_key_of_worker(Client::connect(superuser.clone()).await?, seed).await;
    let key_worker = Client::connect(superuser.clone()).await?;
    let key_worker = KeyWorker::new(cluster, key_worker, Arc::clone(run_state), rng.child(u64::MAX - 5));
    let journal = connect_with_key().await?;
    let journal = JournalWorker::new(journal, Arc::clone(run_state), rng.child(u64::MAX - 1)).await?;
    let versions = Client::connect(superuser.clone()).await?;
    let versions = VersionWriter::new(cluster, versions, Arc::clone(run_state), rng.child(u64::MAX - 2)).await?;
    let lockers = [Client::connect(superuser.clone()).await?, Client::connect(superuser.clone()).await?];
    let gateways = [connect_with_key().await?, connect_with_key().await?];
    let relay_writer = RelayedWriter::new(gateways, Arc::clone(run_state), rng.child(u64::MAX - 3)).await?;
    let sign_ins = SignInWorker { client: Client::connect(superuser.clone()).await?, provider: Arc::clone(provider) };
    let has_mount = !skipped("the mounts of the thrasher", &[no_mounts_here()]);
    let mut scans = None;
    let mut equal_appends = None;
    if has_mount {
        let mount = TestMount::start(cluster, &["-o", "allow_other"])?;
        let client = Client::connect(superuser.clone()).await?;
        let task = scans::run(client, mount.path().into(), Arc::clone(run_state), rng.child(u64::MAX - 4));
        scans = Some((tokio::spawn(task), mount));
        let (client, mount) = (Client::connect(superuser.clone()).await?, TestMount::start(cluster, &[])?);
        equal_appends =
            Some(tokio::spawn(equal_appends::run(client, mount, Arc::clone(run_state), rng.child(u64::MAX - 7))));
    }
    let idle_streams = tokio::spawn(IdleStreams::run(Client::connect(superuser.clone()).await?, Arc::clone(run_state)));
    let (sampling, stop) = oneshot::channel();
    let coverage = tokio::spawn(sample_metrics(FeatureCoverage::new(cluster)?, stop));
    let history =
        SnapshotHistory::new(Client::connect(superuser).await?, &standby.client().await?, Arc::clone(run_state))
            .await?;
    let history = tokio::spawn(history.run());
    let journal = tokio::spawn(journal.run());
    let locks = tokio::spawn(locks::run(lockers, Arc::clone(run_state)));
    let versions = tokio::spawn(versions.run());
    let relay_writer = tokio::spawn(relay_writer.run());
    let sign_ins = tokio::spawn(sign_ins.run(Arc::clone(run_state)));
    let key_worker = tokio::spawn(key_worker.run());
    let fault_result = trouble::inject_faults(cluster, run_state, plan(seed, duration), rng.child(u64::MAX)).await;
    drop(sampling);
    let mut coverage = coverage.await?;
    let progress = until_ok("the workers have done enough", async || {
        if fault_result.is_err() {
            return Ok(());
        }
        run_state.ensure_progress(duration)?;
        coverage.sample().await;
        coverage.read_audit_logs(cluster)?;
        ensure!(coverage.is_complete() || duration < DURATION || !has_mount, "a feature was never used: {coverage}");
        Ok(())
    })
    .await;
    run_state.end();
    for worker in workers {
        tokio::time::timeout(JOIN_TIMEOUT, worker).await.context("a worker hangs")???;
    }
    fault_result?;
    let history = tokio::time::timeout(JOIN_TIMEOUT, history).await.context("a snapshot or a mirror round hangs")??;
    let journal = tokio::time::timeout(JOIN_TIMEOUT, journal).await.context("the recovery of a journal hangs")???;
    let versions = tokio::time::timeout(JOIN_TIMEOUT, versions).await.context("a request for a version hangs")??;
    let relay_writer = tokio::time::timeout(JOIN_TIMEOUT, relay_writer).await.context("a relayed stream hangs")??;
    let idle_streams = tokio::time::timeout(JOIN_TIMEOUT, idle_streams).await.context("an idle stream hangs")??;
    let feed = tokio::time::timeout(JOIN_TIMEOUT, feed).await.context("a reader of the feed hangs")???;
    tokio::time::timeout(JOIN_TIMEOUT, locks).await.context("a lock request hangs")???;
    tokio::time::timeout(JOIN_TIMEOUT, sign_ins).await.context("a sign-in hangs")???;
    tokio::time::timeout(JOIN_TIMEOUT, key_worker).await.context("a change of keys hangs")???;
    if let Some((task, mount)) = scans {
        tokio::time::timeout(JOIN_TIMEOUT, task).await.context("a scan hangs")???;
        mount.finish().await?;
    }
    if let Some(task) = equal_appends {
        tokio::time::timeout(JOIN_TIMEOUT, task).await.context("an append hangs")???.finish().await?;
    }
    println!("{coverage}");
    cluster.until_healthy().await?;
    feed.finish().await?;
    idle_streams.finish(cluster).await?;
    relay_writer.finish().await?;
    journal.finish().await?;
    versions.finish().await?;
    history.finish().await?;
    standby.finish(&[]).await?;
    let violations = run_state.violations();
    ensure!(violations.is_empty(), "{}", violations.join("\n"));
    checks::check_healed(cluster, run_state, is_coded).await?;
    // This is reported last, because any other failure can be its cause.
    progress
}
