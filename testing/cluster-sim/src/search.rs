//! Runs many plans, and reports their failures, their speed and their reach.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::time::{Duration, Instant};

use anyhow::Result;
use nonpoison::Mutex;

use crate::outcome::{Oracle, Outcome};
use crate::plan::Plan;
use crate::runner::{Case, Runner, in_parallel};
use crate::{planted, reach, shrink};

#[derive(Debug, clap::Args)]
pub(crate) struct Search {
    /// Print every event, call and fault.
    #[arg(long)]
    pub(crate) trace: bool,
    /// Stop at the first failure, and print the smallest plan that still fails.
    #[arg(long)]
    shrink: bool,
    /// Stop at the first failure.
    #[arg(long)]
    fail_fast: bool,
    /// Run one plan in this many twice, and fail if the runs differ. Zero means none.
    #[arg(long, default_value_t = 10)]
    repeat_every: u64,
    /// Fail unless the runs reach every event and pair in reach.txt.
    #[arg(long)]
    require_reach: bool,
    /// Print each event with the number of runs that have reached it.
    #[arg(long)]
    print_reach: bool,
    /// Search for these planted faults, in a build of planted/build.sh.
    #[arg(long, num_args = 1.., conflicts_with_all = ["trace", "shrink", "require_reach"])]
    planted: Vec<String>,
    /// The number of plans that run at a time [default: the number of cores].
    #[arg(long)]
    jobs: Option<NonZero<usize>>,
}

#[derive(Debug, Default)]
struct Totals<'a> {
    runs: usize,
    simulated: Duration,
    real: Duration,
    reached: BTreeMap<String, usize>,
    failed: Vec<(&'a Case, Outcome)>,
}

impl Search {
    /// Returns whether all plans pass.
    pub(crate) fn run(&self, cases: &[Case]) -> Result<bool> {
        let jobs = if self.trace { 1 } else { self.jobs.map_or_else(std::thread::available_parallelism, Ok)?.get() };
        if !self.planted.is_empty() {
            return planted::search(jobs, cases, &self.planted);
        }
        let totals = Mutex::new(Totals::default());
        in_parallel(jobs, &cases.iter().collect::<Vec<_>>(), |runner, &case| {
            let (outcome, real) = self.run_case(runner, &case.plan)?;
            let mut totals = totals.lock();
            totals.runs += 1;
            totals.simulated += outcome.simulated;
            totals.real += real;
            outcome.reached.iter().for_each(|event| *totals.reached.entry(event.clone()).or_default() += 1);
            let Some(failure) = &outcome.failure else { return Ok(true) };
            println!("{}: {failure}", case.name);
            totals.failed.push((case, outcome));
            Ok(!self.shrink && !self.fail_fast)
        })?;
        let totals = totals.into_inner();
        let is_reached = self.report(&totals);
        if let Some((case, Outcome { failure: Some(failure), .. })) = totals.failed.first().filter(|_| self.shrink)
            && failure.oracle != Oracle::Determinism
        {
            let (plan, failure) = shrink::shrink(jobs, case.plan.clone(), failure.clone())?;
            println!("\nThis plan fails with {failure}\n{plan}");
        }
        Ok(totals.failed.is_empty() && is_reached)
    }

    /// Returns the outcome of a plan, and the real time of one run.
    fn run_case(&self, runner: Runner, plan: &Plan) -> Result<(Outcome, Duration)> {
        let start = Instant::now();
        let repeats = self.repeat_every > 0 && plan.schedule.is_multiple_of(self.repeat_every);
        let (outcome, runs) = match (self.trace, repeats) {
            (true, _) => (runner.trace(plan, |line| println!("{line}"))?, 1),
            (false, true) => (runner.run_twice(plan)?, 2),
            (false, false) => (runner.run(plan)?, 1),
        };
        Ok((outcome, start.elapsed() / runs))
    }

    /// Prints the totals. Returns false if a required event is missing.
    fn report(&self, totals: &Totals<'_>) -> bool {
        if self.print_reach {
            totals.reached.iter().for_each(|(event, runs)| println!("{runs:6} {event}"));
        }
        let missing: Vec<_> = reach::required().filter(|event| !totals.reached.contains_key(*event)).collect();
        if self.require_reach {
            missing.iter().for_each(|event| println!("never reached: {event}"));
        }
        let (runs, failed, required) = (totals.runs, totals.failed.len(), reach::required().count());
        let speed = totals.simulated.as_secs_f64() / totals.real.as_secs_f64();
        println!(
            "{failed} of {runs} runs failed; {} simulated seconds, {speed:.0} for each second of a core; {} of {required} required events",
            totals.simulated.as_secs(),
            required - missing.len(),
        );
        !self.require_reach || missing.is_empty()
    }
}
