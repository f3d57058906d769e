//! One run: starts a cluster, lets programs work under faults, and then checks what the cluster has kept.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::panic::PanicHookInfo;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, sleep};
use std::time::Duration;

use anyhow::Result;
use client::{Bytes, CreateOptions, EncryptionKeyChange, EncryptionKeyChoosers, MkdirOptions};
use tracing::trace;
use virtual_os::{NetworkSettings, SchedulerSettings, Settings};

use crate::cluster::Cluster;
use crate::events::Events;
use crate::faults::Injector;
use crate::final_checks::FinalChecks;
use crate::machine::Machine;
use crate::operator::{Operator, wait_until};
use crate::outcome::{Failure, Oracle, Outcome};
use crate::plan::{Plan, Workload};
use crate::workloads::lock_file;
use crate::world::{BUCKET, World, directory, path_of};

const MASTER_KEY: &str = "4d1f6a0c9be27358d04c7e91a3b5f8620e7d3c1a5b9f4e8267c0d2a1b3e5f798";
const KEY_NAME: &str = "work";
const MAX_SNAPSHOTS: u32 = 1000;
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval at which the service manager starts a process that has ended.
const RESTART_INTERVAL: Duration = Duration::from_secs(1);
const COUNT_INTERVAL: Duration = Duration::from_millis(500);

/// Runs a plan with its disks in `root`, prints the outcome, and ends the process.
pub(crate) fn run(plan: Plan, root: PathBuf, prints_trace: bool) -> ! {
    std::panic::set_hook(Box::new(handle_panic));
    let master_key_file = root.join("master.key");
    let mut options = File::options();
    let file = options.write(true).create(true).mode(0o600).open(&master_key_file);
    file.and_then(|mut file| file.write_all(MASTER_KEY.as_bytes())).expect("the directory is writable");
    let events = Events::install(prints_trace);
    let machines = plan.machines;
    let settings = Settings {
        seed: plan.schedule,
        scheduler: SchedulerSettings { preempt_one_in: machines.preempt_one_in, stall_one_in: machines.stall_one_in },
        network: NetworkSettings {
            latency: Duration::from_micros(machines.latency_us),
            buffer: machines.socket_kib << 10,
        },
    };
    let Err(halt) = virtual_os::run(settings, move || -> std::convert::Infallible {
        let failure = direct(World::new(plan, Arc::clone(&events), master_key_file), &root).err();
        Outcome { failure, reached: events.reached(), ..Outcome::default() }.exit()
    });
    Outcome::from(Oracle::Crash.failure(halt)).exit()
}

fn handle_panic(panic: &PanicHookInfo<'_>) {
    // The libraries of Raft panic when their log fails. The namenode then ends, which passes only if its disk has had a fault.
    let is_in = |library| panic.location().is_some_and(|location| location.file().contains(library));
    if !(is_in("/raft-engine-") || is_in("/raft-") && panic.to_string().contains("IO Error")) {
        Outcome::from(Oracle::Crash.failure(panic)).exit();
    }
}

fn direct(world: &'static World, root: &Path) -> Result<(), Failure> {
    let no_start = |error| Oracle::Liveness.failure(format!("the cluster does not start: {error:#}"));
    client::use_credentials(&world.credentials(&world.cluster_key));
    // Nothing is dropped at the end: that would only wait for threads.
    let cluster: &Cluster = Box::leak(Box::new(Cluster::format(world, root).map_err(no_start)?));
    cluster.servers().for_each(Machine::supervise);
    let operator: &Operator<'_> = Box::leak(Box::new(Operator::connect(cluster).map_err(no_start)?));
    prepare(world, operator).map_err(no_start)?;

    trace!("PROGRAMS BEGIN");
    thread::spawn(|| {
        loop {
            cluster.machines().for_each(Machine::supervise);
            sleep(RESTART_INTERVAL);
        }
    });
    thread::spawn(move || {
        world.events.watch_deletions();
        loop {
            // A replica can also vanish without an event.
            thread::park_timeout(COUNT_INTERVAL);
            world.copies.check().unwrap_or_else(|failure| world.fail(failure));
        }
    });
    let injector = Injector::new(cluster, operator);
    thread::scope(|scope| {
        for &fault in &world.plan.faults {
            let injector = &injector;
            scope.spawn(move || injector.inject(fault));
        }
        sleep(Duration::from_millis(world.plan.duration));
        world.is_ending.store(true, Ordering::Relaxed);
    });
    FinalChecks { cluster, operator }.run()
}

/// Waits for the datanodes, and creates the files.
fn prepare(world: &World, operator: &Operator<'_>) -> Result<()> {
    wait_until(START_TIMEOUT, || {
        anyhow::ensure!(operator.datanodes()?.len() == world.plan.cluster.datanodes, "a datanode has not registered");
        Ok(())
    })?;
    let files = world.plan.files().into_iter().filter(|file| file.workload != Workload::Publish);
    let names =
        files.flat_map(|file| [Some(file.to_string()), (file.workload == Workload::Guarded).then(|| lock_file(file))]);
    let client = &operator.client;
    operator.runtime.block_on(async {
        client.mkdir(directory(), MkdirOptions::default()).await?;
        client.allow_snapshots(directory(), MAX_SNAPSHOTS).await?;
        if world.plan.programs.iter().any(|program| program.workload == Workload::Publish) {
            client.objects().create_bucket(BUCKET, &directory(), 0o755).await?;
        }
        if world.plan.cluster.encrypted {
            client
                .admin()
                .change_encryption_key(KEY_NAME, EncryptionKeyChange::Create(EncryptionKeyChoosers::default()))
                .await?;
            client.set_directory_key(directory(), Some(KEY_NAME)).await?;
        }
        for name in names.flatten() {
            client.put(path_of(name), Bytes::new(), CreateOptions::default()).await?;
        }
        Ok(())
    })
}
