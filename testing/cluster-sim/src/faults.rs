//! Injects the faults of a plan. Each has a thread of the director, which begins it, waits, and ends it.

use std::sync::atomic::Ordering;
use std::thread::sleep;
use std::time::Duration;

use nonpoison::Mutex;
use tracing::{debug, trace};
use virtual_os::{DiskFaults, Host, Random};

use crate::cluster::Cluster;
use crate::damage;
use crate::machine::{Ending, Machine, Role};
use crate::operator::Operator;
use crate::plan::{Fault, FaultKind, Target, Trigger};

/// The timeout of a trigger. The fault then begins without it.
const TRIGGER_TIMEOUT: Duration = Duration::from_secs(10);
/// The time after a tolerable fault within which the cluster need not tolerate the next.
const RECOVERY_TIME: Duration = Duration::from_secs(20);
/// The time in which a server reads what it needs to start.
const START_TIME: Duration = Duration::from_millis(200);
const NETWORK_DELAY: Duration = Duration::from_millis(150);
const DISK_DELAY: Duration = Duration::from_millis(400);

#[derive(Debug)]
pub(crate) struct Injector<'a> {
    cluster: &'a Cluster,
    operator: &'a Operator<'a>,
    start: Duration,
    state: Mutex<InjectorState>,
}

#[derive(Debug, Default)]
struct InjectorState {
    active: usize,
    calm_from: Duration,
    /// The only datanode that may lose data: synced bytes are promised on two disks.
    victim: Option<Host>,
}

impl<'a> Injector<'a> {
    pub(crate) fn new(cluster: &'a Cluster, operator: &'a Operator<'a>) -> Self {
        Self { cluster, operator, start: virtual_os::now(), state: Mutex::default() }
    }

    /// Returns when the fault has ended.
    pub(crate) fn inject(&self, fault: Fault) {
        let world = self.cluster.world;
        sleep((self.start + Duration::from_millis(fault.at)).saturating_sub(virtual_os::now()));
        let source = fault.trigger.and_then(|trigger| self.await_trigger(trigger));
        let Some(machine) = self.cluster.resolve(fault.target, source) else { return };
        let is_calm = {
            let mut state = self.state.lock();
            state.active += 1;
            state.active == 1 && state.calm_from <= virtual_os::now()
        };
        if !(is_calm && self.is_tolerable(fault.kind, machine.role)) {
            world.is_rough.store(true, Ordering::Relaxed);
        }
        trace!(kind = ?fault.kind, host = machine.host.name(), "FAULT BEGINS");
        self.apply(fault, machine);
        trace!(kind = ?fault.kind, host = machine.host.name(), "FAULT ENDS");
        let mut state = self.state.lock();
        state.active -= 1;
        state.calm_from = virtual_os::now() + RECOVERY_TIME;
    }

    /// Returns the host that has caused the trigger.
    fn await_trigger(&self, trigger: Trigger) -> Option<Host> {
        let host = self.cluster.world.events.await_trigger(trigger, TRIGGER_TIMEOUT)?;
        match trigger {
            Trigger::Event(_) => {}
            Trigger::Change(delay) => sleep(Duration::from_micros(delay)),
            Trigger::Commit(count) => {
                let disk = self.cluster.resolve(Target::Leader, None)?.disk?;
                (0..count).for_each(|_| disk.await_sync(TRIGGER_TIMEOUT));
            }
        }
        Some(host)
    }

    /// Returns whether the manual promises that no call fails if this is the only fault.
    fn is_tolerable(&self, kind: FaultKind, role: Role) -> bool {
        use FaultKind::{Isolate, Kill, Pause, PowerCut, Stop};
        let is_redundant = match role {
            Role::Namenode(_) => self.cluster.namenodes.len() > 1,
            Role::Datanode(_) => true,
            Role::Client(_) => false,
        };
        matches!(kind, FaultKind::Operator(_) | FaultKind::ClockJump(_))
            || is_redundant && matches!(kind, Kill | Stop | Pause | PowerCut | Isolate)
    }

    fn apply(&self, fault: Fault, machine: &Machine) {
        let (host, time) = (machine.host, Duration::from_millis(fault.lasts));
        let others = || self.cluster.machines().map(|other| other.host).filter(move |&other| other != host);
        let both_ways = |other| [(host, other), (other, host)];
        match fault.kind {
            FaultKind::Kill => hold(&[machine], Ending::Kill, time),
            FaultKind::Stop => hold(&[machine], Ending::Stop, time),
            FaultKind::PowerCut => hold(&[machine], Ending::PowerCut, time),
            FaultKind::Blackout => hold(&self.cluster.machines().collect::<Vec<_>>(), Ending::PowerCut, time),
            FaultKind::Pause => pause(machine, time),
            FaultKind::Suspend => cut(others().flat_map(both_ways), || suspend(machine, time)),
            FaultKind::Isolate => cut(others().flat_map(both_ways), || sleep(time)),
            FaultKind::Deafen => cut(others().map(|other| (other, host)), || sleep(time)),
            FaultKind::Mute => cut(others().map(|other| (host, other)), || sleep(time)),
            FaultKind::CutLink(other) => {
                cut(self.cluster.resolve(other, None).iter().flat_map(|other| both_ways(other.host)), || sleep(time))
            }
            FaultKind::CutFromNamenodes => {
                cut(self.cluster.world.namenodes.iter().flat_map(|&other| both_ways(other)), || sleep(time))
            }
            FaultKind::CutFromDatanodes => {
                cut(self.cluster.datanodes.iter().flat_map(|other| both_ways(other.host)), || sleep(time))
            }
            FaultKind::ResetConnections => host.reset_connections(),
            FaultKind::SlowNetwork => during(time, |is_on| host.set_network_delay(NETWORK_DELAY * u32::from(is_on))),
            FaultKind::ClockJump(seconds) => during(time, |is_on| host.set_clock_error(seconds * i64::from(is_on))),
            FaultKind::SlowDisk => {
                disk_fault(machine, time, |faults, is_on| faults.delay = DISK_DELAY * u32::from(is_on))
            }
            FaultKind::HungDisk => disk_fault(machine, time, |faults, is_on| faults.is_hung = is_on),
            FaultKind::FullDisk => disk_fault(machine, time, |faults, is_on| faults.is_full = is_on),
            FaultKind::FailedRead => disk_fault(machine, time, |faults, is_on| faults.failing_reads = is_on.into()),
            FaultKind::FailedReadAtStart(starts) => (0..starts).for_each(|good_reads| {
                restart_with_disk_fault(&[machine], START_TIME, |faults, is_on| {
                    (faults.good_reads, faults.failing_reads) = (good_reads, is_on.into());
                });
            }),
            FaultKind::FailedFirstReads => restart_with_disk_fault(&[machine], time, fail_first_reads),
            FaultKind::FailedFirstReadsOnDatanodes => {
                // A datanode reads an open replica only when its recovery begins.
                let datanodes: Vec<_> = self.cluster.datanodes.iter().collect();
                restart_with_disk_fault(&datanodes, time.max(RECOVERY_TIME), fail_first_reads);
            }
            FaultKind::FailedSync => disk_fault(machine, time, |faults, is_on| faults.failing_syncs = is_on.into()),
            FaultKind::DamagedDisk if self.claim_victim(machine) => {
                damage::flip_bytes(machine, &mut Random::new(fault.at, "damage"))
            }
            FaultKind::LostDisk if self.claim_victim(machine) => {
                machine.hold(Ending::PowerCut);
                damage::replace_disk(machine);
                sleep(time);
                machine.release();
            }
            FaultKind::RolledBackDisk if self.claim_victim(machine) => {
                let image = damage::DiskImage::of(machine);
                sleep(time);
                debug!("fault: RolledBackDisk");
                machine.hold(Ending::PowerCut);
                image.restore(machine);
                machine.release();
            }
            FaultKind::DamagedDisk | FaultKind::LostDisk | FaultKind::RolledBackDisk => {}
            FaultKind::Operator(procedure) => self.operator.follow(procedure, machine, time),
        }
    }

    fn claim_victim(&self, machine: &Machine) -> bool {
        let is_victim = matches!(machine.role, Role::Datanode(_))
            && *self.state.lock().victim.get_or_insert(machine.host) == machine.host;
        if is_victim {
            self.cluster.world.copies.note_loss();
        }
        is_victim
    }
}

fn during(time: Duration, switch: impl Fn(bool)) {
    switch(true);
    sleep(time);
    switch(false);
}

fn hold(machines: &[&Machine], ending: Ending, time: Duration) {
    debug!("fault: {ending:?}");
    machines.iter().for_each(|machine| machine.hold(ending));
    sleep(time);
    machines.iter().for_each(|machine| machine.release());
}

fn pause(machine: &Machine, time: Duration) {
    let Some(process) = machine.process() else { return };
    debug!("fault: Pause");
    if let Some(client) = machine.client() {
        client.note_pause(time);
    }
    during(time, |is_on| if is_on { process.pause() } else { process.resume() });
}

fn suspend(machine: &Machine, time: Duration) {
    debug!("fault: Suspend");
    if let Some(client) = machine.client() {
        client.note_pause(time);
    }
    machine.suspend(time);
}

/// Cuts links, each given by its sender and its receiver, until `wait` returns.
fn cut(links: impl Iterator<Item = (Host, Host)>, wait: impl FnOnce()) {
    debug!("fault: Partition");
    let links: Vec<_> = links.filter(|(from, to)| from != to).collect();
    links.iter().for_each(|&(from, to)| from.cut_link(to));
    wait();
    links.iter().for_each(|&(from, to)| from.mend_link(to));
}

fn disk_fault(machine: &Machine, time: Duration, switch: impl Fn(&mut DiskFaults, bool)) {
    during(time, |is_on| switch_disk(machine, |faults| switch(faults, is_on)));
}

fn switch_disk(machine: &Machine, change: impl FnOnce(&mut DiskFaults)) {
    let Some(disk) = machine.disk else { return };
    machine.note_disk_fault();
    disk.change_faults(change);
}

fn restart_with_disk_fault(machines: &[&Machine], time: Duration, switch: impl Fn(&mut DiskFaults, bool)) {
    machines.iter().for_each(|machine| machine.hold(Ending::Kill));
    // The new processes do not run before this thread waits.
    machines.iter().for_each(|machine| machine.release());
    during(time, |is_on| machines.iter().for_each(|machine| switch_disk(machine, |faults| switch(faults, is_on))));
}

const fn fail_first_reads(faults: &mut DiskFaults, is_on: bool) {
    faults.fails_first_reads = is_on;
}
