//! Draws a plan from a seed. Each seed enables only some kinds of workloads and faults, so that rare ones sometimes dominate.

mod clients;
mod faults;

use client::ClusterLevel;
use virtual_os::Random;

use crate::plan::{ClusterSetup, MachineSetup, Plan, Procedure};

/// The part of the system on which the programs and the faults of a plan concentrate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Focus {
    Clients(Feature),
    Servers,
    Datanodes,
    Disks,
    Everything,
}

/// The feature that clients use. Each needs several settings and programs at once, which independent draws rarely give.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Feature {
    Any,
    /// Mounts compete for locks.
    Locks,
    /// Mounts cache what other clients change.
    Caches,
    /// A single mount keeps changes in memory. Names are deferred only in a directory that no other client uses.
    WriteBack,
    /// Library clients keep files open.
    Streams,
}

const FOCUSES: [Focus; 10] = [
    Focus::Clients(Feature::Any),
    Focus::Clients(Feature::Locks),
    Focus::Clients(Feature::Caches),
    Focus::Clients(Feature::WriteBack),
    Focus::Clients(Feature::Streams),
    Focus::Servers,
    Focus::Datanodes,
    Focus::Datanodes,
    Focus::Disks,
    Focus::Everything,
];

pub(crate) fn plan(seed: u64) -> Plan {
    let random = &mut Random::new(seed, "plan");
    let focus = random.choose(&FOCUSES);
    let duration = match focus {
        // Each fault of a client must outlast a session.
        Focus::Clients(_) => random.choose(&[60_000, 120_000]),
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
        // Streams must mostly clean up within their sessions, and all else after its end.
        session_s: if random.one_in(4) == (focus == Focus::Clients(Feature::Streams)) { 10 } else { 30 },
        repair_s: random.choose(&[10, 60]),
        containers: !random.one_in(4),
        short_log: random.one_in(4),
        encrypted: random.one_in(4),
        connections: random.choose(&[16, 1024, 1024]),
        level: ClusterLevel::HIGHEST.get() - u32::from(random.one_in(8)),
    };
    let clients = clients::clients(random, focus);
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
    plan.programs = clients::programs(random, &plan, focus);
    plan.faults = faults::faults(random, &plan, focus);
    // The rows of a stripe would lose more chunks than its code tolerates.
    plan.rots = random.one_in(4) && !plan.follows(Procedure::ErasureCode);
    plan
}

/// Returns whether a block can do without a datanode, at no loss of a replica or a rack. Otherwise writers keep trying it.
const fn is_spare(cluster: ClusterSetup, index: usize) -> bool {
    cluster.datanodes > 3 && index % cluster.racks + cluster.racks < cluster.datanodes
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
