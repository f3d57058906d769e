//! Draws a plan from a seed. Each seed enables only some kinds of workloads and faults, so that rare ones sometimes dominate.

use client::ClusterLevel;
use virtual_os::Random;

use crate::plan::{
    ClientSetup, ClusterSetup, Fault, FaultKind, MachineSetup, MountSetup, Plan, Procedure, Program, Target, Trigger,
    Workload,
};

const YEAR: i64 = 365 * 86_400;

pub(crate) fn plan(seed: u64) -> Plan {
    let random = &mut Random::new(seed, "plan");
    let focus = random.choose(&[
        Focus::Clients,
        Focus::Clients,
        Focus::Servers,
        Focus::Datanodes,
        Focus::Disks,
        Focus::Everything,
    ]);
    let duration = match focus {
        // Each fault of a client must outlast a session, and idle time costs little.
        Focus::Clients => random.choose(&[90_000, 240_000]),
        _ => random.choose(&[30_000, 60_000, 90_000]),
    };
    let machines = MachineSetup {
        preempt_one_in: random.choose(&[0, 2, 8, 32]),
        stall_one_in: random.choose(&[0, 200, 2000]),
        latency_us: random.choose(&[50, 200, 2000]),
        socket_kib: random.choose(&[32, 256, 2048]),
        workers: random.choose(&[1, 1, 2]),
    };
    let cluster = ClusterSetup {
        namenodes: random.choose(&[1, 3, 3]),
        datanodes: random.choose(&[3, 3, 4, 4, 5, 6]),
        racks: random.choose(&[1, 1, 2, 3]),
        block_kib: random.choose(&[64, 256, 4096]),
        inline_kib: random.choose(&[0, 16, 16]),
        session_s: random.choose(&[10, 10, 10, 30]),
        repair_s: random.choose(&[10, 60]),
        containers: !random.one_in(4),
        short_log: random.one_in(4),
        encrypted: random.one_in(4),
        connections: random.choose(&[16, 1024, 1024]),
        level: ClusterLevel::HIGHEST.get() - u32::from(random.one_in(8)),
    };
    let mounts_one_in = match focus {
        Focus::Clients => random.choose(&[1, 1, 2]),
        // Only the library keeps blocks open for long.
        Focus::Datanodes => random.choose(&[0, 0, 2]),
        Focus::Servers | Focus::Disks | Focus::Everything => random.choose(&[0, 1, 2, 2]),
    };
    let clients: Vec<_> = (0..random.choose(&[1, 2, 2, 3, 3, 4])).map(|_| client(random, mounts_one_in)).collect();
    let mut plan = Plan {
        schedule: seed,
        duration,
        machines,
        cluster,
        clients,
        programs: Vec::new(),
        faults: Vec::new(),
        unreachable: Some(random.below(cluster.datanodes))
            .filter(|&index| random.one_in(5) && is_spare(cluster, index)),
        bursts: random.one_in(10),
        rots: false,
        removes_all: random.one_in(5),
    };
    plan.programs = programs(random, &plan);
    plan.faults = if random.one_in(5) { tolerable_faults(random, &plan) } else { faults(random, &plan, focus) };
    if !cluster.is_highest_level() {
        let (at, kind) = (random.within(0..=duration), FaultKind::Operator(Procedure::Finalize));
        plan.faults.push(Fault { at, trigger: trigger(random), kind, target: Target::Leader, lasts: 0 });
    }
    // The rows of a stripe would lose more chunks than its code tolerates.
    plan.rots = random.one_in(4) && !plan.follows(Procedure::ErasureCode);
    plan.faults.sort_by_key(|fault| fault.at);
    plan
}

/// Returns whether a block can do without a datanode, at no loss of a replica or a rack. Otherwise writers keep trying it.
const fn is_spare(cluster: ClusterSetup, index: usize) -> bool {
    cluster.datanodes > 3 && index % cluster.racks + cluster.racks < cluster.datanodes
}

fn client(random: &mut Random, mounts_one_in: usize) -> ClientSetup {
    let mount = random.one_in(mounts_one_in).then(|| MountSetup {
        deferred: random.one_in(2),
        keeper: random.one_in(2),
        attr_timeout_s: random.choose(&[1, 60, 60]),
        notification_ms: random.choose(&[0, 2, 20]),
    });
    ClientSetup { timeout_s: random.choose(&[5, 60]), mount }
}

fn programs(random: &mut Random, plan: &Plan) -> Vec<Program> {
    let writers = |workload| -> Vec<usize> {
        let can_write = |client: &ClientSetup| match workload {
            Workload::Scatter | Workload::Log | Workload::Publish => true,
            Workload::Stream | Workload::Relayed => client.mount.is_none(),
            Workload::Database | Workload::Locked | Workload::Guarded => client.mount.is_some(),
        };
        (0..plan.clients.len()).filter(|&index| can_write(&plan.clients[index])).collect()
    };
    let possible: Vec<_> = Workload::ALL.into_iter().filter(|&workload| !writers(workload).is_empty()).collect();
    let mut programs = Vec::new();
    for _ in 0..random.choose(&[1, 1, 1, 2, 3, 4]) {
        let (workload, file) = (random.choose(&possible), random.below(2) as u8);
        for number in 0..random.within(2..=4) {
            let client = if number < 2 { random.choose(&writers(workload)) } else { random.below(plan.clients.len()) };
            let rounds = random.choose(&[4, 15, 40, 40]);
            let pause = plan.duration / u64::from(rounds);
            programs.push(Program { client, workload, file, rounds, pause, seed: random.below(1000) as u16 });
        }
    }
    programs
}

fn server(random: &mut Random, plan: &Plan) -> Target {
    match random.below(4) {
        0 => Target::Leader,
        1 => Target::Namenode(random.below(plan.cluster.namenodes)),
        _ => Target::Datanode(random.below(plan.cluster.datanodes)),
    }
}

fn host(random: &mut Random, plan: &Plan) -> Target {
    if random.one_in(3) { Target::Client(random.below(plan.clients.len())) } else { server(random, plan) }
}

fn procedure(random: &mut Random) -> FaultKind {
    use Procedure::{Balance, Decommission, ErasureCode, RollingRestart, Scrub, TransferLeadership};
    FaultKind::Operator(random.choose(&[
        RollingRestart,
        RollingRestart,
        Balance,
        Decommission,
        ErasureCode,
        Scrub,
        TransferLeadership,
    ]))
}

/// The part of the system on which the faults of a plan concentrate.
#[derive(Debug, Clone, Copy)]
enum Focus {
    Clients,
    Servers,
    Datanodes,
    Disks,
    Everything,
}

fn host_fault(random: &mut Random, plan: &Plan) -> FaultKind {
    use FaultKind::{
        CutFromNamenodes, CutLink, Deafen, Isolate, Kill, Mute, Pause, PowerCut, ResetConnections, SlowNetwork, Suspend,
    };
    let link = CutLink(host(random, plan));
    let kinds = [
        Kill,
        Kill,
        Pause,
        Suspend,
        PowerCut,
        Isolate,
        Isolate,
        Deafen,
        Mute,
        link,
        CutFromNamenodes,
        ResetConnections,
        SlowNetwork,
    ];
    random.choose(&kinds)
}

fn disk_fault(random: &mut Random) -> FaultKind {
    use FaultKind::{
        Blackout, DamagedDisk, FailedFirstReads, FailedRead, FailedReadAtStart, FailedSync, FullDisk, HungDisk,
        LostDisk, RolledBackDisk, SlowDisk,
    };
    let at_start = FailedReadAtStart(random.below(12) as u32);
    random.choose(&[
        Blackout,
        DamagedDisk,
        FailedRead,
        at_start,
        FailedFirstReads,
        FailedSync,
        FullDisk,
        HungDisk,
        LostDisk,
        RolledBackDisk,
        SlowDisk,
    ])
}

fn kind(random: &mut Random, plan: &Plan, focus: Focus) -> FaultKind {
    match (focus, random.below(12)) {
        (Focus::Clients, _)
        | (Focus::Datanodes, 0..=5 | 9)
        | (Focus::Disks, 0 | 1)
        | (Focus::Servers | Focus::Everything, 0..=5) => host_fault(random, plan),
        (Focus::Disks, _) | (_, 6 | 7) => disk_fault(random),
        (_, 8) => random.choose(&[FaultKind::Stop, FaultKind::FailedFirstReads]),
        (_, 9) => FaultKind::ClockJump(random.choose(&[-86_400, -300, 300, YEAR])),
        _ => procedure(random),
    }
}

fn target(random: &mut Random, plan: &Plan, focus: Focus) -> Target {
    match focus {
        Focus::Clients => Target::Client(random.below(plan.clients.len())),
        Focus::Servers | Focus::Disks => server(random, plan),
        Focus::Datanodes => Target::Datanode(random.below(plan.cluster.datanodes)),
        Focus::Everything => host(random, plan),
    }
}

fn trigger(random: &mut Random) -> Option<Trigger> {
    let longest_delay = random.choose(&[0, 500, 5000, 20_000]);
    let triggers = [
        Trigger::Event(random.choose(&[1, 3, 10, 100])),
        Trigger::Change(random.within(0..=longest_delay)),
        Trigger::Commit(random.choose(&[1, 1, 2])),
    ];
    (!random.one_in(4)).then(|| random.choose(&triggers))
}

fn faults(random: &mut Random, plan: &Plan, focus: Focus) -> Vec<Fault> {
    let kinds: Vec<_> = (0..random.choose(&[1, 1, 2, 2, 3, 5])).map(|_| kind(random, plan, focus)).collect();
    let targets: Vec<_> = (0..random.within(2..=8)).map(|_| target(random, plan, focus)).collect();
    let session = plan.cluster.session_s * 1000;
    let durations = match focus {
        // Most of what can go wrong for a client begins with the end of its session.
        Focus::Clients => [3000, 12_000, 3 * session, 3 * session, 3 * session],
        _ => [300, 3000, 12_000, 3 * session, 40_000],
    };
    // Many short faults find narrow windows, and a few long ones let timeouts pass.
    let (count, durations) = match focus {
        _ if random.one_in(5) => (random.within(30..=80), [20, 100, 1000]),
        Focus::Clients => (plan.duration / 8000, [(); 3].map(|()| random.choose(&durations))),
        _ => (random.within(2..=16), [(); 3].map(|()| random.choose(&durations))),
    };
    let victim = random.below(plan.cluster.datanodes);
    let fault = |_| {
        let (kind, trigger) = (random.choose(&kinds), trigger(random));
        let target = match (kind, trigger, focus) {
            (FaultKind::DamagedDisk | FaultKind::LostDisk | FaultKind::RolledBackDisk, ..) => Target::Datanode(victim),
            (_, Some(Trigger::Change(_) | Trigger::Commit(_)), Focus::Clients) if !random.one_in(4) => Target::Source,
            (_, Some(Trigger::Event(_)), _) if random.one_in(2) => Target::Source,
            _ => random.choose(&targets),
        };
        let longest = random.choose(&durations);
        Fault {
            at: random.within(0..=plan.duration),
            trigger,
            kind,
            target,
            lasts: random.within(longest / 2..=longest),
        }
    };
    (0..count).map(fault).collect()
}

/// Returns faults of one server at a time, which no call may notice.
fn tolerable_faults(random: &mut Random, plan: &Plan) -> Vec<Fault> {
    use FaultKind::{ClockJump, Isolate, Kill, Pause, PowerCut, Stop};
    if random.one_in(3) {
        let (at, target) = (random.within(0..=plan.duration / 2), server(random, plan));
        return vec![Fault { at, trigger: None, kind: procedure(random), target, lasts: 20_000 }];
    }
    let fault = |start: u64| Fault {
        at: start + random.within(0..=5000),
        trigger: trigger(random),
        kind: random.choose(&[Kill, Stop, Pause, PowerCut, Isolate, ClockJump(YEAR)]),
        target: server(random, plan),
        lasts: random.choose(&[100, 3000, 15_000]),
    };
    (0..plan.duration).step_by(45_000).map(fault).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_survive_their_text() {
        for plan in (0..200).map(plan) {
            assert_eq!(serde_json::from_str::<Plan>(&plan.to_string()).expect("it is JSON"), plan);
        }
    }
}
