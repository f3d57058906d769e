//! Simulates a cluster and its clients: the production code, in virtual time, from a seed that repeats.
//!
//! A seed gives a `plan`. The `runner` starts a process for it, in which `simulation` runs the `servers`, the
//! `workloads` and the `faults` on `virtual_os`. The `history` and the `final_checks` judge the result.
#![expect(clippy::print_stdout, reason = "this is a program for the terminal")]

mod cluster;
mod copies;
mod damage;
mod events;
mod faults;
mod final_checks;
mod generate;
mod history;
mod kernel;
mod machine;
mod operator;
mod outcome;
mod plan;
mod planted;
mod reach;
mod runner;
mod search;
mod servers;
mod shrink;
mod simulation;
mod workloads;
mod world;

use std::ops::Range;
use std::path::PathBuf;
use std::process::ExitCode;
use std::{fs, io};

use anyhow::{Context as _, Result};
use clap::Parser;

use crate::plan::Plan;
use crate::runner::Case;
use crate::search::Search;

/// Simulates clusters under faults. See docs/robustness/cluster-simulation.md.
#[derive(Debug, Parser)]
struct Arguments {
    /// One seed, or a range such as 0..100.
    #[arg(long, value_parser = parse_seeds, required_unless_present_any = ["plan", "run_in"])]
    seeds: Option<Range<u64>>,
    /// Files with plans, as --print-plan and --shrink print them.
    #[arg(long, num_args = 1..)]
    plan: Vec<PathBuf>,
    /// Run each file with this many schedules, beginning with its own.
    #[arg(long, default_value_t = 1)]
    schedules: u64,
    /// Print the plans instead of running them.
    #[arg(long)]
    print_plan: bool,
    #[command(flatten)]
    search: Search,
    /// Run the plan on standard input in this process, with its disks in this directory.
    #[arg(long, hide = true)]
    run_in: Option<PathBuf>,
    #[arg(long, hide = true, default_value_t = 0)]
    core: usize,
}

fn parse_seeds(text: &str) -> Result<Range<u64>> {
    match text.split_once("..") {
        Some((first, end)) => Ok(first.parse()?..end.parse()?),
        None => Ok(text.parse().map(|seed: u64| seed..seed.saturating_add(1))?),
    }
}

impl Arguments {
    fn cases(&self) -> Result<Vec<Case>> {
        let mut cases = Vec::new();
        for path in &self.plan {
            let read = || -> Result<Plan> { Ok(serde_json::from_str(&fs::read_to_string(path)?)?) };
            let plan = read().with_context(|| format!("cannot read the plan {}", path.display()))?;
            for schedule in (plan.schedule..).take(self.schedules as usize) {
                cases.push(Case {
                    name: format!("{} with schedule {schedule}", path.display()),
                    plan: Plan { schedule, ..plan.clone() },
                });
            }
        }
        cases.extend(
            self.seeds
                .clone()
                .into_iter()
                .flatten()
                .map(|seed| Case { name: format!("seed {seed}"), plan: generate::plan(seed) }),
        );
        Ok(cases)
    }
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    if let Some(directory) = arguments.run_in {
        virtual_os::pin_to_core(arguments.core)?;
        descriptors::claim_all();
        simulation::run(serde_json::from_reader(io::stdin())?, directory, arguments.search.trace);
    }
    let cases = arguments.cases()?;
    if arguments.print_plan {
        cases.iter().for_each(|case| println!("{}", case.plan));
        return Ok(ExitCode::SUCCESS);
    }
    Ok(if arguments.search.run(&cases)? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
