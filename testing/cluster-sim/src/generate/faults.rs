//! Draws the faults of a plan.

use virtual_os::Random;

use super::{Feature, Focus};
use crate::plan::{Fault, FaultKind, Plan, Procedure, Target, Trigger};

const YEAR: i64 = 365 * 86_400;
/// The longest pause between two faults of clients, in milliseconds.
const CALM_TIME: u64 = 10_000;

/// Returns the faults in the order of their times.
pub(super) fn faults(random: &mut Random, plan: &Plan, focus: Focus) -> Vec<Fault> {
    let mut faults = match focus {
        Focus::Clients(_) if random.one_in(10) => tolerable_faults(random, plan),
        Focus::Clients(Feature::Any) if random.one_in(3) => overlapping_faults(random, plan, focus),
        Focus::Clients(feature) => client_faults(random, plan, feature),
        _ if random.one_in(4) => tolerable_faults(random, plan),
        _ => overlapping_faults(random, plan, focus),
    };
    if !plan.cluster.is_highest_level() {
        let (at, kind) = (random.within(0..=plan.duration), FaultKind::Operator(Procedure::Finalize));
        faults.push(Fault { at, trigger: trigger(random), kind, target: Target::Leader, lasts: 0 });
    }
    let has_streams = plan.files().iter().any(|file| file.workload.has_stream());
    if has_streams && random.one_in(3) {
        faults.extend(late_damage(random, plan));
    }
    // Below the highest level, the synced bytes of a stream can depend on one disk, because left-out replicas are deleted at once.
    if has_streams && !plan.cluster.is_highest_level() {
        faults.retain(|fault| !destroys_data(fault.kind));
    }
    faults.sort_by_key(|fault| fault.at);
    faults
}

const fn destroys_data(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::DamagedDisk | FaultKind::LostDisk | FaultKind::RolledBackDisk)
}

/// Damages a disk when the streams have become idle. A busy stream soon ends its block, which is then repaired like any other.
fn late_damage(random: &mut Random, plan: &Plan) -> [Fault; 3] {
    let (kind, target) = (FaultKind::DamagedDisk, Target::Datanode(random.below(plan.cluster.datanodes)));
    // Each fault spares half of the files.
    [0, 100, 200].map(|delay| Fault { at: plan.duration + delay, trigger: None, kind, target, lasts: 0 })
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

fn host_fault(random: &mut Random, plan: &Plan) -> FaultKind {
    use FaultKind::{
        CutFromDatanodes, CutFromNamenodes, CutLink, Deafen, Isolate, Kill, Mute, Pause, PowerCut, ResetConnections,
        SlowNetwork, Suspend,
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
        CutFromDatanodes,
        ResetConnections,
        SlowNetwork,
    ];
    random.choose(&kinds)
}

fn disk_fault(random: &mut Random) -> FaultKind {
    use FaultKind::{
        Blackout, DamagedDisk, FailedFirstReads, FailedFirstReadsOnDatanodes, FailedRead, FailedReadAtStart,
        FailedSync, FullDisk, HungDisk, LostDisk, RolledBackDisk, SlowDisk,
    };
    let at_start = FailedReadAtStart(random.choose(&[3, 6, 12]));
    random.choose(&[
        Blackout,
        DamagedDisk,
        FailedRead,
        at_start,
        at_start,
        FailedFirstReads,
        FailedFirstReadsOnDatanodes,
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
        (Focus::Clients(_), _)
        | (Focus::Datanodes, 0..=5 | 9)
        | (Focus::Disks, 0 | 1)
        | (Focus::Servers | Focus::Everything, 0..=5) => host_fault(random, plan),
        (Focus::Disks, _) | (_, 6 | 7) => disk_fault(random),
        (_, 8) => {
            random.choose(&[FaultKind::Stop, FaultKind::FailedFirstReads, FaultKind::FailedFirstReadsOnDatanodes])
        }
        (_, 9) => FaultKind::ClockJump(random.choose(&[-86_400, -300, 300, YEAR])),
        _ => procedure(random),
    }
}

fn target(random: &mut Random, plan: &Plan, focus: Focus) -> Target {
    match focus {
        Focus::Clients(_) => Target::Client(random.below(plan.clients.len())),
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

/// Returns faults of clients, one after another. Programs that are always cut off would have nothing to lose.
fn client_faults(random: &mut Random, plan: &Plan, feature: Feature) -> Vec<Fault> {
    use FaultKind::{CutFromDatanodes, CutFromNamenodes, Deafen, Isolate, Kill};
    let usual: &[FaultKind] = match feature {
        Feature::Any => &[],
        Feature::Locks | Feature::Caches => &[Isolate, Isolate, Deafen, CutFromNamenodes],
        Feature::WriteBack => &[Kill, Kill, Isolate, CutFromNamenodes],
        Feature::Streams => &[CutFromDatanodes, CutFromDatanodes, Deafen, Deafen, Deafen, Isolate],
    };
    let kind = |_| if usual.is_empty() || random.one_in(5) { host_fault(random, plan) } else { random.choose(usual) };
    let kinds: Vec<_> = (0..2).map(kind).collect();
    let session = plan.cluster.session_s * 1000;
    // Longer than the short timeout of a client, than its session, or than all that may still arrive from that session.
    let shortest = match feature {
        Feature::Streams => random.choose(&[6000, 6000, 6000, 12_000, session + 2000]),
        Feature::Caches => random.choose(&[6000, session + 2000, session + 20_000, session + 20_000]),
        Feature::Locks => random.choose(&[6000, session + 2000, session + 8000, session + 8000, session + 20_000]),
        Feature::Any | Feature::WriteBack => random.choose(&[6000, session + 2000, session + 2000, session + 20_000]),
    };
    let (mut faults, mut at) = (Vec::new(), random.within(0..=CALM_TIME));
    while at < plan.duration {
        let kind = random.choose(&kinds);
        let lasts = if kind == Kill { random.within(0..=2000) } else { shortest + random.within(0..=3000) };
        let (trigger, client) = (trigger(random), Target::Client(random.below(plan.clients.len())));
        let trigger = trigger.filter(|trigger| !matches!(trigger, Trigger::Event(_)) || feature == Feature::Any);
        let trigger = trigger.or_else(|| Some(Trigger::Change(random.choose(&[0, 2000, 10_000]))));
        let is_aimed = !random.one_in(if feature == Feature::Caches { 2 } else { 8 });
        faults.push(Fault { at, trigger, kind, target: if is_aimed { Target::Source } else { client }, lasts });
        at += lasts + random.within(CALM_TIME / 2..=CALM_TIME);
    }
    faults
}

fn overlapping_faults(random: &mut Random, plan: &Plan, focus: Focus) -> Vec<Fault> {
    let kinds: Vec<_> = (0..random.choose(&[1, 1, 2, 2, 3, 5])).map(|_| kind(random, plan, focus)).collect();
    let targets: Vec<_> = (0..random.within(2..=8)).map(|_| target(random, plan, focus)).collect();
    let durations = [300, 3000, 12_000, 3000 * plan.cluster.session_s, 40_000];
    // Many short faults find narrow windows, and a few long ones let timeouts pass.
    let (count, durations) = if random.one_in(5) {
        (random.within(30..=80), [20, 100, 1000])
    } else {
        (random.within(2..=16), [(); 3].map(|()| random.choose(&durations)))
    };
    let victim = random.below(plan.cluster.datanodes);
    let fault = |_| {
        let (kind, trigger) = (random.choose(&kinds), trigger(random));
        let target = match (kind, trigger) {
            _ if destroys_data(kind) => Target::Datanode(victim),
            (_, Some(Trigger::Event(_))) if random.one_in(2) => Target::Source,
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
