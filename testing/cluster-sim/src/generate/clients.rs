//! Draws the clients of a plan, and their programs.

use virtual_os::Random;

use super::{Feature, Focus};
use crate::plan::{ClientSetup, Habit, MountSetup, Plan, Program, Workload};

pub(super) fn clients(random: &mut Random, focus: Focus) -> Vec<ClientSetup> {
    let (counts, mounts_one_in): (&[usize], &[usize]) = match focus {
        Focus::Clients(Feature::Any) => (&[1, 2, 2, 3, 3, 4], &[1, 1, 2]),
        Focus::Clients(Feature::Locks) => (&[2, 2, 3], &[1]),
        Focus::Clients(Feature::Caches) => (&[2, 2, 3], &[1, 2]),
        Focus::Clients(Feature::WriteBack) => (&[1], &[1]),
        Focus::Clients(Feature::Streams) => (&[1, 1, 2], &[0]),
        // Only the library keeps blocks open for long.
        Focus::Datanodes => (&[1, 2, 2, 3, 3, 4], &[0, 0, 2]),
        Focus::Servers | Focus::Disks | Focus::Everything => (&[1, 2, 2, 3, 3, 4], &[0, 1, 2, 2]),
    };
    let (count, mounts_one_in) = (random.choose(counts), random.choose(mounts_one_in));
    let client = |index| {
        let has_mount = random.one_in(mounts_one_in) || index == 0 && focus == Focus::Clients(Feature::Caches);
        // A stream fails while its session lives only if it gives up sooner than the namenodes do.
        let timeouts: &[u64] = if focus == Focus::Clients(Feature::Streams) { &[5, 5, 5, 60] } else { &[5, 60] };
        ClientSetup { timeout_s: random.choose(timeouts), mount: has_mount.then(|| mount(random, focus)) }
    };
    (0..count).map(client).collect()
}

fn mount(random: &mut Random, focus: Focus) -> MountSetup {
    let off_one_in = if focus == Focus::Clients(Feature::WriteBack) { 4 } else { 2 };
    MountSetup {
        deferred: !random.one_in(off_one_in),
        keeper: !random.one_in(off_one_in),
        attr_timeout_s: random.choose(&[1, 60, 60]),
        notification_ms: random.choose(&[0, 2, 20]),
    }
}

const fn workloads(focus: Focus) -> &'static [Workload] {
    use Workload::{Database, Guarded, Locked, Log, Publish, Relayed, Scatter, Stream};
    match focus {
        Focus::Clients(Feature::Locks) => &[Locked, Locked, Locked, Guarded],
        Focus::Clients(Feature::Caches) => &[Scatter, Scatter, Scatter, Database, Stream, Publish],
        Focus::Clients(Feature::WriteBack) => &[Publish, Publish, Publish, Scatter, Scatter, Database, Log],
        Focus::Clients(Feature::Streams) => &[Stream, Stream, Stream, Relayed],
        _ => &Workload::ALL,
    }
}

/// Returns the clients whose interface offers a workload.
fn writers(plan: &Plan, workload: Workload) -> Vec<usize> {
    let can_write = |client: &ClientSetup| match workload {
        Workload::Scatter | Workload::Log | Workload::Publish => true,
        Workload::Stream | Workload::Relayed => client.mount.is_none(),
        Workload::Database | Workload::Locked | Workload::Guarded => client.mount.is_some(),
    };
    (0..plan.clients.len()).filter(|&index| can_write(&plan.clients[index])).collect()
}

pub(super) fn programs(random: &mut Random, plan: &Plan, focus: Focus) -> Vec<Program> {
    let possible: Vec<_> =
        workloads(focus).iter().copied().filter(|&workload| !writers(plan, workload).is_empty()).collect();
    let mut programs = Vec::new();
    // A fault that waits for a change needs busy programs. They use fewer files, so that a run costs the same.
    let is_busy = matches!(focus, Focus::Clients(Feature::Locks | Feature::WriteBack | Feature::Streams));
    let (files, rounds): (&[u8], &[u32]) =
        if is_busy { (&[1, 1, 2], &[40, 100]) } else { (&[1, 1, 1, 2, 3, 4], &[4, 15, 40, 40]) };
    for _ in 0..random.choose(files) {
        let (workload, file) = (random.choose(&possible), random.below(2) as u8);
        let (writers, first_writer) = (writers(plan, workload), random.below(plan.clients.len()));
        for number in 0..random.within(2..=4) as usize {
            let client = match focus {
                Focus::Clients(Feature::Caches) if number == 0 => writers[writers.len() - 1],
                Focus::Clients(Feature::Caches) if number == 1 => 0,
                Focus::Clients(Feature::Locks) => writers[(first_writer + number) % writers.len()],
                _ if number < 2 => random.choose(&writers),
                _ => random.below(plan.clients.len()),
            };
            let habit = habit(random, focus, number == 0).filter(|_| plan.clients[client].mount.is_some());
            let rounds = random.choose(rounds);
            let pause = plan.duration / u64::from(rounds);
            programs.push(Program { client, workload, file, rounds, pause, seed: random.below(1000) as u16, habit });
        }
    }
    programs
}

/// Draws a habit. The first program of a file always writes, so that the others have something to read.
fn habit(random: &mut Random, focus: Focus, is_first: bool) -> Option<Habit> {
    use Habit::{Checkpoints, Polls, PollsMapping};
    random.choose(match focus {
        Focus::Clients(Feature::WriteBack) => &[None, Some(Checkpoints), Some(Checkpoints)],
        _ if is_first => &[None, None, None, Some(Checkpoints)],
        Focus::Clients(Feature::Caches) => {
            &[None, Some(Polls), Some(PollsMapping), Some(PollsMapping), Some(PollsMapping)]
        }
        _ => &[None, None, None, None, Some(Checkpoints), Some(Polls), Some(PollsMapping)],
    })
}
