//! Removes parts of a plan for as long as the same oracle fails.

use anyhow::Result;
use nonpoison::Mutex;

use crate::outcome::Failure;
use crate::plan::{ClusterSetup, MachineSetup, Plan};
use crate::runner::in_parallel;

/// Any change alters the schedule, so a candidate gets several before it counts as passing.
const SCHEDULES: u64 = 4;

/// Returns the smallest failing plan that was found, and its failure.
pub(crate) fn shrink(jobs: usize, plan: Plan, failure: Failure) -> Result<(Plan, Failure)> {
    let oracle = failure.oracle;
    shrink_with(plan, failure, |candidate| {
        let found = Mutex::new(None);
        let plans: Vec<_> =
            (0..SCHEDULES).map(|offset| Plan { schedule: candidate.schedule + offset, ..candidate.clone() }).collect();
        in_parallel(jobs, &plans, |runner, plan| {
            let Some(failure) = runner.run(plan)?.failure.filter(|failure| failure.oracle == oracle) else {
                return Ok(true);
            };
            found.lock().get_or_insert((plan.clone(), failure));
            Ok(false)
        })?;
        Ok(found.into_inner())
    })
}

fn shrink_with<F>(
    mut plan: Plan,
    mut failure: F,
    mut test: impl FnMut(Plan) -> Result<Option<(Plan, F)>>,
) -> Result<(Plan, F)> {
    // The position stays after a success, because the next part has moved into the place of the removed one.
    let mut position = 0;
    while let Some(candidate) = candidates(&plan).into_iter().nth(position) {
        match if candidate == plan { None } else { test(candidate)? } {
            Some(smaller) => (plan, failure) = smaller,
            None => position += 1,
        }
    }
    Ok((plan, failure))
}

/// Returns the simplifications of `plan`, the largest steps first. One that does not apply equals `plan`.
fn candidates(plan: &Plan) -> Vec<Plan> {
    let mut candidates = Vec::new();
    let mut add = |change: &dyn Fn(&mut Plan)| {
        let mut candidate = plan.clone();
        change(&mut candidate);
        candidates.push(candidate);
    };
    add(&|plan| plan.faults.truncate(plan.faults.len().div_ceil(2)));
    add(&|plan| drop(plan.faults.drain(..plan.faults.len() / 2)));
    add(&|plan| plan.faults = plan.faults.iter().copied().step_by(2).collect());
    (0..plan.programs.len()).for_each(|index| add(&|plan| _ = plan.programs.remove(index)));
    (0..plan.faults.len()).for_each(|index| add(&|plan| _ = plan.faults.remove(index)));
    add(&|plan| (plan.unreachable, plan.bursts, plan.removes_all) = (None, false, false));
    add(&|plan| plan.cluster = ClusterSetup { encrypted: false, short_log: false, ..plan.cluster });
    add(&|plan| plan.duration = plan.duration.min(10_000).max(plan.duration / 2));
    add(&|plan| plan.machines = MachineSetup { preempt_one_in: 0, stall_one_in: 0, workers: 1, ..plan.machines });
    add(&|plan| plan.clients.truncate(plan.programs.iter().map(|program| program.client + 1).max().unwrap_or(0)));
    (0..plan.programs.len())
        .for_each(|index| add(&|plan| plan.programs[index].rounds = plan.programs[index].rounds.div_ceil(2)));
    candidates
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generate;

    #[test]
    fn only_the_causes_remain() {
        let plan = (0..)
            .map(generate::plan)
            .find(|plan| plan.faults.len() > 8 && plan.programs.len() > 3)
            .expect("a large plan");
        let (faults, client) = ([plan.faults[2], plan.faults[7]], plan.programs[1].client);
        let fails = |plan: &Plan| {
            faults.iter().all(|fault| plan.faults.contains(fault))
                && plan.programs.iter().any(|program| program.client == client)
        };
        let (shrunk, ()) =
            shrink_with(plan, (), |plan| Ok(fails(&plan).then_some((plan, ())))).expect("the test cannot fail");
        assert_eq!((shrunk.faults, shrunk.programs.len()), (faults.to_vec(), 1));
    }
}
