//! Checks the invariants that must hold after the last fault.

use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::thread::sleep;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use client::{Bytes, CreateOptions, Liveness};
use futures::future::try_join_all;
use tracing::{debug, trace};
use virtual_os::{Host, Random};

use crate::cluster::Cluster;
use crate::damage;
use crate::history::payload;
use crate::machine::{Ending, Machine};
use crate::operator::{Operator, wait_until};
use crate::outcome::{Failure, Oracle};
use crate::plan::{FileName, Workload};
use crate::workloads::{BURST_READS, read_whole};
use crate::world::path_of;

/// The time for each step of the recovery. It covers a call that times out, the expiry of a session, and repair.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(240);
/// The number of datanodes whose loss a healthy cluster survives, with three replicas or with any code of `auto`.
const TOLERATED_LOSSES: usize = 2;
/// The time in which a new leader begins to delete, and acts on a report of damage.
const REPAIR_TIME: Duration = Duration::from_secs(20);
/// The time in which an idle writer notices that a datanode has lost power, and ends its block.
const KEEPALIVE_TIME: Duration = Duration::from_secs(155);
/// The difference up to which the clocks of two machines agree.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(60);

/// The number of writes beside an unreachable datanode. The first half may be slow, while the writer finds out.
const TIMED_WRITES: usize = 24;
const SLOW_WRITE: Duration = Duration::from_secs(1);
const WRITE_INTERVAL: Duration = Duration::from_millis(500);
/// A length that is never stored inline.
const WRITE_LENGTH: u64 = 20_000;

pub(crate) struct FinalChecks<'a> {
    pub(crate) cluster: &'static Cluster,
    pub(crate) operator: &'a Operator<'a>,
}

impl FinalChecks<'_> {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let history = &self.cluster.world.history;
        let liveness = |error| Oracle::Liveness.failure(format!("{error:#}"));
        trace!("FAULTS HAVE ENDED");
        wait_until(RECOVERY_TIMEOUT, || self.check_programs_finished()).map_err(liveness)?;
        history.check()?;
        if self.cluster.world.plan.may_hide_short_replica() {
            sleep(KEEPALIVE_TIME);
        }
        wait_until(RECOVERY_TIMEOUT, || self.check_leases_released()).map_err(liveness)?;
        wait_until(RECOVERY_TIMEOUT, || self.recover_old_streams()).map_err(liveness)?;
        self.await_health().or_else(|problem| self.rewind_time(problem)).map_err(liveness)?;
        self.cluster.world.copies.check_healthy()?;
        self.read_all().map_err(liveness)?;
        history.check()?;
        self.check_time().map_err(|error| Oracle::Time.failure(format!("{error:#}")))?;
        if let Some(datanode) = self.cluster.world.plan.unreachable.and_then(|index| self.cluster.datanodes.get(index))
        {
            self.check_latency(datanode.host).map_err(|error| Oracle::Latency.failure(format!("{error:#}")))?;
        }
        if self.cluster.world.plan.bursts {
            self.operator
                .runtime
                .block_on(self.check_burst())
                .map_err(|error| Oracle::Availability.failure(format!("{error:#}")))?;
        }
        let blocks = self.await_health().map_err(liveness)?;
        let rots = self.cluster.world.plan.rots;
        let lost = if rots { self.rot().map_err(liveness)? } else { self.destroy_disks(&blocks) };
        let redundancy = |problem: String| Oracle::Redundancy.failure(format!("after the loss of {lost}: {problem}"));
        self.read_all().map_err(|error| redundancy(format!("{error:#}")))?;
        history.check().map_err(|failure| redundancy(failure.message))?;
        if rots {
            self.await_health().map_err(|error| redundancy(format!("{error:#}")))?;
            debug!("last copies are checked");
        }
        if self.cluster.world.plan.removes_all {
            self.check_garbage().map_err(|error| Oracle::Garbage.failure(format!("{error:#}")))?;
        }
        Ok(())
    }

    /// Removes everything, and waits until the datanodes are empty.
    fn check_garbage(&self) -> Result<()> {
        trace!("FILES ARE REMOVED");
        wait_until(RECOVERY_TIMEOUT, || self.operator.runtime.block_on(self.operator.remove_all()))?;
        wait_until(RECOVERY_TIMEOUT, || {
            self.operator.tidy_up()?;
            for report in self.operator.datanodes()?.iter().filter(|report| report.liveness != Liveness::Dead) {
                let replicas: u64 = report.storages.iter().map(|storage| storage.replicas).sum();
                ensure!(replicas == 0, "{} keeps {replicas} replicas", report.host);
            }
            Ok(())
        })?;
        debug!("garbage is checked");
        Ok(())
    }

    fn check_programs_finished(&self) -> Result<()> {
        for machine in &self.cluster.clients {
            ensure!(
                machine.client().is_some_and(|client| client.is_finished()),
                "a program of {} hangs",
                machine.host.name()
            );
        }
        Ok(())
    }

    /// Checks that a file whose streams have all ended or failed is closed, although their clients live.
    fn check_leases_released(&self) -> Result<()> {
        let (plan, Operator { runtime, client, .. }) = (self.cluster.world.plan, self.operator);
        // Below the highest level, a stream that has lost its pipeline cannot hand its block over.
        let is_promised = |file: &FileName| file.workload == Workload::Stream && plan.cluster.is_highest_level();
        for file in plan.files().into_iter().filter(is_promised) {
            let is_held = self.cluster.clients.iter().filter_map(Machine::client).any(|host| host.may_hold_lease(file));
            ensure!(
                is_held || !runtime.block_on(client.stat(path_of(file)))?.writing,
                "{file} is open without a writer"
            );
        }
        Ok(())
    }

    /// Follows the advice of `doctor` for streams that may have failed below the highest level, and so kept their blocks.
    fn recover_old_streams(&self) -> Result<()> {
        let (plan, Operator { runtime, client, .. }) = (self.cluster.world.plan, self.operator);
        let may_be_stuck = !plan.cluster.is_highest_level() && self.cluster.world.is_rough.load(Ordering::Relaxed);
        for file in plan.files().into_iter().filter(|file| may_be_stuck && file.workload.has_stream()) {
            runtime.block_on(client.recover_lease(path_of(file), true))?;
        }
        Ok(())
    }

    /// Waits until the cluster is healthy and all replicas are intact. Returns the hosts of each block.
    fn await_health(&self) -> Result<Vec<Vec<String>>> {
        let mut since = virtual_os::now().saturating_sub(Duration::from_secs(1));
        wait_until(RECOVERY_TIMEOUT, || {
            self.operator.tidy_up()?;
            self.operator.runtime.block_on(self.operator.remove_weak_copies())?;
            self.operator.check_health(since)?;
            // Damage that the check finds is repaired, and shows in a later scan.
            self.operator.runtime.block_on(self.operator.verify()).inspect_err(|_| since = virtual_os::now())
        })
    }

    /// Follows the advice of `doctor` if several faults at once have put the time ahead. Returns any other `problem`.
    fn rewind_time(&self, problem: anyhow::Error) -> Result<Vec<Vec<String>>> {
        let Operator { runtime, client, .. } = self.operator;
        let is_rewound = self.cluster.world.is_rough.load(Ordering::Relaxed)
            && runtime.block_on(client.admin().rewind_time()).is_ok_and(|difference| !difference.is_zero());
        if is_rewound { self.await_health() } else { Err(problem) }
    }

    fn read_all(&self) -> Result<()> {
        let (world, Operator { runtime, client, .. }) = (self.cluster.world, self.operator);
        world.plan.files().into_iter().try_for_each(|file| {
            wait_until(RECOVERY_TIMEOUT, || {
                Ok(runtime.block_on(read_whole(&world.history, client, "the operator", file))?)
            })
        })
    }

    /// Checks the time of a new file, unless several faults at once may have left the namenodes without a witness.
    fn check_time(&self) -> Result<()> {
        if self.cluster.world.is_rough.load(Ordering::Relaxed) {
            return Ok(());
        }
        let Operator { runtime, client, .. } = self.operator;
        let file = runtime.block_on(client.put(path_of("dated"), Bytes::new(), CreateOptions::default()))?;
        let lead = SystemTime::from(file.mtime).duration_since(SystemTime::now()).unwrap_or_default();
        ensure!(lead < CLOCK_TOLERANCE, "the time of the cluster is {lead:.0?} ahead");
        Ok(())
    }

    /// Checks that all reads of a burst succeed.
    async fn check_burst(&self) -> Result<()> {
        let (client, path) = (&self.operator.client, path_of("burst"));
        let bytes = Bytes::from(payload::bytes(0, 0..self.cluster.world.plan.cluster.inline_kib << 10));
        client.put(path.clone(), bytes.clone(), CreateOptions::default()).await?;
        let read = async |_| client.open(path.clone()).await?.bytes_at(0, bytes.len()).await;
        let contents = try_join_all((0..BURST_READS).map(&read)).await?;
        ensure!(contents.iter().all(|content| *content == bytes), "a read of a burst returns other bytes");
        Ok(())
    }

    /// Checks that a writer which cannot reach one datanode regains its speed.
    fn check_latency(&self, unreachable: Host) -> Result<()> {
        let (world, host) = (self.cluster.world, Host::new("writer"));
        host.cut_link(unreachable);
        let (sender, receiver) = mpsc::channel();
        let write = async move {
            let client = world.connect(RECOVERY_TIMEOUT).await;
            for _ in 0..TIMED_WRITES {
                tokio::time::sleep(WRITE_INTERVAL).await;
                let (began, options) =
                    (virtual_os::now(), CreateOptions { overwrite: true, ..CreateOptions::default() });
                let result = client.put(path_of("timed"), payload::bytes(0, 0..WRITE_LENGTH).into(), options).await;
                sender.send(result.map(|_| virtual_os::now() - began)).expect("the director waits for all results");
            }
        };
        host.spawn(move || world.runtime().block_on(write));
        let times = receiver.iter().take(TIMED_WRITES).collect::<Result<Vec<_>, _>>()?;
        let slow = times[TIMED_WRITES / 2..].iter().filter(|&&time| time > SLOW_WRITE).count();
        ensure!(slow <= 1, "without {}, writes take {times:.1?}", unreachable.name());
        debug!("latency is checked");
        Ok(())
    }

    /// Damages all replicas, and lets the cluster act on the damage of one datanode while the rest is unknown. Returns what is lost.
    fn rot(&self) -> Result<String> {
        let Cluster { world, datanodes, .. } = self.cluster;
        trace!("REPLICAS ROT");
        world.is_rough.store(true, Ordering::Relaxed);
        world.copies.note_loss();
        // A leader would trust the replicas that it has just verified.
        self.cluster.machines().for_each(|machine| machine.hold(Ending::Kill));
        damage::rot(datanodes, &mut Random::new(world.plan.schedule, "rot"));
        self.cluster.servers().for_each(Machine::release);
        wait_until(RECOVERY_TIMEOUT, || self.operator.scrub(&datanodes[0]))?;
        sleep(REPAIR_TIME);
        Ok("chunks in all replicas".to_owned())
    }

    /// Ends all processes, and destroys the disks that the block with the fewest replicas needs. Returns their names.
    fn destroy_disks(&self, blocks: &[Vec<String>]) -> String {
        let Cluster { world, datanodes, .. } = self.cluster;
        let random = &mut Random::new(world.plan.schedule, "lost disks");
        let weakest =
            blocks.iter().filter(|hosts| !hosts.is_empty()).min_by_key(|hosts| (hosts.len(), random.below(1000)));
        let mut lost: Vec<&Machine> = datanodes.iter().collect();
        lost.sort_by_cached_key(|machine| {
            (!weakest.is_some_and(|hosts| hosts.contains(&machine.host.name())), random.below(1000))
        });
        lost.truncate(TOLERATED_LOSSES);
        let names = lost.iter().map(|machine| machine.host.name()).collect::<Vec<_>>().join(" and ");
        trace!(names, "DISKS ARE DESTROYED");
        world.is_rough.store(true, Ordering::Relaxed);
        world.copies.note_loss();
        // The last bytes of an open stream are promised on two disks only, and recovery would wait for the lost ones.
        let has_streams = world.plan.files().iter().any(|file| file.workload.has_stream());
        let ending = if world.plan.cuts_power() && !has_streams { Ending::PowerCut } else { Ending::Kill };
        self.cluster.machines().for_each(|machine| machine.hold(ending));
        lost.into_iter().for_each(damage::replace_disk);
        self.cluster.servers().for_each(Machine::release);
        names
    }
}
