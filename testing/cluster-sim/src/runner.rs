//! Runs plans, each in a process of its own.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context as _, Result};

use crate::outcome::{Oracle, Outcome};
use crate::plan::Plan;

/// A file system in memory, if the machine has one. It also lists directories in the same order everywhere.
const MEMORY_DIRECTORY: &str = "/dev/shm";

/// A plan, with the name under which its failure is reported.
#[derive(Debug)]
pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) plan: Plan,
}

/// Runs plans on one core.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Runner {
    pub(crate) core: usize,
}

impl Runner {
    pub(crate) fn run(self, plan: &Plan) -> Result<Outcome> {
        self.execute(plan, None, None)
    }

    /// Runs a plan with exactly these planted faults.
    pub(crate) fn run_planted(self, plan: &Plan, names: &[&str]) -> Result<Outcome> {
        self.execute(plan, Some(names), None)
    }

    /// Runs a plan, and passes each line of its trace to `print`.
    pub(crate) fn trace(self, plan: &Plan, mut print: impl FnMut(String)) -> Result<Outcome> {
        self.execute(plan, None, Some(&mut print))
    }

    /// Runs a plan twice, and fails it if the runs differ.
    pub(crate) fn run_twice(self, plan: &Plan) -> Result<Outcome> {
        let (mut first, mut second) = (Vec::new(), Vec::new());
        let outcome = self.trace(plan, |line| first.push(line))?;
        if outcome.failure.is_some() || self.trace(plan, |line| second.push(line))?.digest == outcome.digest {
            return Ok(outcome);
        }
        // Fields may contain the real directory, so only the time and the digest are compared.
        let differ = |(first, second): (&String, &String)| {
            !first.split_whitespace().take(2).eq(second.split_whitespace().take(2))
        };
        let index = first.iter().zip(&second).position(differ).unwrap_or(first.len().min(second.len()));
        let lines = first.iter().take(index + 1).skip(index.saturating_sub(1)).chain(second.get(index));
        let lines = lines.cloned().collect::<Vec<_>>().join("\n");
        let message = format!("two runs agree up to the first of these lines\n{lines}");
        Ok(Outcome { failure: Some(Oracle::Determinism.failure(message)), ..outcome })
    }

    fn execute(
        self,
        plan: &Plan,
        planted: Option<&[&str]>,
        mut print: Option<&mut dyn FnMut(String)>,
    ) -> Result<Outcome> {
        let directory = tempfile::tempdir_in(Path::new(MEMORY_DIRECTORY)).or_else(|_| tempfile::tempdir())?;
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("--run-in").arg(directory.path().canonicalize()?).args(["--core", &self.core.to_string()]);
        command.envs(planted.map(|names| ("PLANTED", names.join(","))));
        let mut child =
            command.args(print.is_some().then_some("--trace")).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        child.stdin.take().context("the input is piped")?.write_all(plan.to_string().as_bytes())?;
        let mut last_line = None;
        for line in BufReader::new(child.stdout.take().context("the output is piped")?).lines() {
            if let Some((print, previous)) = print.as_mut().zip(last_line.replace(line?)) {
                print(previous);
            }
        }
        let status = child.wait()?;
        let outcome = last_line.and_then(|line| serde_json::from_str(&line).ok());
        Ok(outcome.unwrap_or_else(|| Oracle::Crash.failure(format!("the simulation has ended with {status}")).into()))
    }
}

/// Calls `work` for the items in their order, with `jobs` runners at a time, until it returns false.
pub(crate) fn in_parallel<T: Sync>(
    jobs: usize,
    items: &[T],
    work: impl Fn(Runner, &T) -> Result<bool> + Sync,
) -> Result<()> {
    let next = AtomicUsize::new(0);
    let work_on = |core| {
        while let Some(item) = items.get(next.fetch_add(1, Ordering::Relaxed)) {
            if !work(Runner { core }, item)? {
                next.store(items.len(), Ordering::Relaxed);
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..jobs).map(|core| scope.spawn(move || work_on(core))).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("a runner does not panic"))
    })
}
