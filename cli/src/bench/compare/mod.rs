//! `ashlar bench compare`: runs the same system calls in several directories, on any file systems.

mod old_files;
mod workloads;

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::ValueEnum as _;
use serde::Serialize;
use tempfile::TempDir;
use types::ByteSize;

use super::limits::InterruptFlag;
use super::report::{BenchSample, Measurement};
use super::user::WorkloadUser;
use workloads::{Workload, WorkloadRunner};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Each run works in a temporary directory inside DIR, and the directories take turns. The files of the \
workloads *-old are created first, and are measured after a pause of 12 seconds. These workloads and stat-cold need root, \
because they drop the caches of the kernel."
)]
pub(super) struct CompareArgs {
    /// Directories on a mount of Ashlar, a local disk or another store
    #[arg(value_name = "DIR", required = true)]
    directories: Vec<PathBuf>,
    /// Run these workloads [default: all]
    #[arg(long, value_name = "NAME,..", value_delimiter = ',')]
    only: Vec<Workload>,
    /// Number of runs of each measurement; the median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Number of small files, and of small reads and writes, per run
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(1..))]
    files: u32,
    /// Size of the large file, rounded up to whole MiB
    #[arg(long, default_value = "512MiB")]
    size: ByteSize,
    #[command(flatten)]
    user: WorkloadUser,
}

/// The samples of one workload, by directory and run.
type Samples = Vec<Vec<BenchSample>>;

#[derive(Serialize)]
struct ComparisonRowJson<'a> {
    directory: &'a str,
    #[serde(flatten)]
    measurement: Measurement,
}

impl CompareArgs {
    pub(super) fn run(&self, json: bool, stop: &InterruptFlag) -> anyhow::Result<()> {
        // The caller's rights decide which workloads are possible.
        let workloads = self.workloads();
        self.user.run(|| self.run_workloads(workloads, json, stop))
    }

    fn run_workloads(&self, workloads: BTreeSet<Workload>, json: bool, stop: &InterruptFlag) -> anyhow::Result<()> {
        let mut out = std::io::stdout();
        let names: Vec<_> = self.directories.iter().map(|directory| directory.display().to_string()).collect();
        let format_row = |labels: [&str; 2], cells: &[String]| {
            let cells = cells.iter().zip(&names).map(|(cell, name)| format!("  {cell:>0$}", name.len().max(10)));
            format!("{:<17}{:<8}{}", labels[0], labels[1], cells.collect::<String>())
        };
        if !json {
            writeln!(out, "{}", format_row(["workload", "unit"], &names))?;
        }
        let mut print = |workload: Workload, samples: Samples| {
            let (metric, unit) = workload.label();
            let measurements = samples.iter().map(|samples| Measurement::new(metric, unit, samples));
            if json {
                for (measurement, directory) in measurements.zip(&names) {
                    writeln!(out, "{}", serde_json::to_string(&ComparisonRowJson { directory, measurement })?)?;
                }
            } else {
                let cells: Vec<_> =
                    measurements.map(|measurement| types::thousands(measurement.value.round() as u64)).collect();
                writeln!(out, "{}", format_row([metric, unit], &cells))?;
            }
            anyhow::Ok(())
        };
        let (aged_workloads, fresh_workloads): (Vec<_>, Vec<_>) =
            workloads.into_iter().partition(|workload| workload.needs_old_files());
        for workload in fresh_workloads {
            print(workload, self.measure(workload, stop)?)?;
        }
        if !aged_workloads.is_empty() {
            self.measure_old(&aged_workloads, stop, old_files::age, print)?;
        }
        Ok(())
    }

    fn workloads(&self) -> BTreeSet<Workload> {
        if !self.only.is_empty() {
            return self.only.iter().copied().collect();
        }
        let is_possible = |workload: &Workload| !workload.needs_root() || rustix::process::geteuid().is_root();
        Workload::value_variants().iter().copied().filter(is_possible).collect()
    }

    /// Measures a workload on files that are created immediately before each run.
    fn measure(&self, workload: Workload, stop: &InterruptFlag) -> anyhow::Result<Samples> {
        self.for_each_run(workload, |directory| {
            let root = self.prepare(workload, directory, stop)?;
            let sample = self.sample(workload, &root, stop)?;
            root.close()?;
            Ok(sample)
        })
    }

    /// Prepares all runs of all workloads, calls `age` once, and measures them.
    ///
    /// No tree is removed before the last run: that would give a mount the delegation of the directory above all trees.
    fn measure_old(
        &self,
        workloads: &[Workload],
        stop: &InterruptFlag,
        age: impl FnOnce(&InterruptFlag) -> anyhow::Result<()>,
        mut report: impl FnMut(Workload, Samples) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut roots = Vec::new();
        for &workload in workloads {
            self.for_each_run(workload, |directory| {
                self.prepare(workload, directory, stop).map(|root| roots.push(root))
            })?;
        }
        age(stop)?;
        let mut remaining_roots = roots.iter();
        for &workload in workloads {
            let run = |_: &Path| self.sample(workload, remaining_roots.next().expect("each run was prepared"), stop);
            report(workload, self.for_each_run(workload, run)?)?;
        }
        Ok(roots.into_iter().try_for_each(TempDir::close)?)
    }

    /// Calls `run` for each run and directory, with the directories taking turns. Returns the results by directory.
    fn for_each_run<T>(
        &self,
        workload: Workload,
        mut run: impl FnMut(&Path) -> anyhow::Result<T>,
    ) -> anyhow::Result<Vec<Vec<T>>> {
        let mut results: Vec<_> = self.directories.iter().map(|_| Vec::new()).collect();
        for _ in 0..self.runs {
            for (directory, results) in self.directories.iter().zip(&mut results) {
                results.push(
                    run(directory).with_context(|| format!("{} in {}", workload.label().0, directory.display()))?,
                );
            }
        }
        Ok(results)
    }

    fn prepare(&self, workload: Workload, directory: &Path, stop: &InterruptFlag) -> anyhow::Result<TempDir> {
        let root = tempfile::Builder::new().prefix("ashlar-bench-").tempdir_in(directory)?;
        self.runner(&root, stop).prepare(workload)?;
        Ok(root)
    }

    fn sample(&self, workload: Workload, root: &TempDir, stop: &InterruptFlag) -> anyhow::Result<BenchSample> {
        Ok(BenchSample { value: self.runner(root, stop).measure(workload)?, ..BenchSample::default() })
    }

    fn runner<'a>(&self, root: &'a TempDir, stop: &'a InterruptFlag) -> WorkloadRunner<'a> {
        WorkloadRunner { root: root.path(), files: self.files, size: self.size, stop }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workloads_run_and_clean_up() {
        let dir = tempfile::tempdir().expect("a directory");
        let args = CompareArgs {
            directories: vec![dir.path().into()],
            only: Vec::new(),
            runs: 1,
            files: 7,
            size: ByteSize::ZERO,
            user: WorkloadUser::default(),
        };
        // Other tests rely on the names that the kernel has cached.
        for workload in args.workloads().into_iter().filter(|workload| !workload.needs_root()) {
            assert_eq!(Workload::from_str(workload.label().0, false), Ok(workload));
            assert!(
                args.measure(workload, &InterruptFlag::default()).expect("the workload succeeds")[0][0]
                    .value
                    .is_normal()
            );
        }
        let interrupt = InterruptFlag::default();
        interrupt.set();
        assert!(args.measure(Workload::Create, &interrupt).is_err());
        assert_eq!(dir.path().read_dir().expect("listed").count(), 0);
    }

    #[test]
    fn old_files_are_created_before_aging() -> anyhow::Result<()> {
        let dirs = [tempfile::tempdir()?, tempfile::tempdir()?];
        let trees = || dirs.each_ref().map(|dir| dir.path().read_dir().expect("listed").count());
        let directories = dirs.iter().map(|dir| dir.path().into()).collect();
        let args = CompareArgs {
            directories,
            only: Vec::new(),
            runs: 2,
            files: 7,
            size: ByteSize::ZERO,
            user: WorkloadUser::default(),
        };
        let workloads: Vec<_> =
            Workload::value_variants().iter().copied().filter(|workload| workload.needs_old_files()).collect();
        let trees_when_aged = std::cell::Cell::new(None);
        let age = |_: &InterruptFlag| {
            trees_when_aged.set(Some(trees()));
            Ok(())
        };
        let mut reported_workloads = Vec::new();
        args.measure_old(&workloads, &InterruptFlag::default(), age, |workload, samples| {
            assert_eq!(trees_when_aged.get(), Some([2 * workloads.len(); 2]));
            assert_eq!(trees(), [2 * workloads.len(); 2]);
            assert_eq!(Workload::from_str(workload.label().0, false), Ok(workload));
            assert_eq!(samples.iter().flatten().filter(|sample| sample.value.is_normal()).count(), 4);
            reported_workloads.push(workload);
            Ok(())
        })?;
        assert_eq!((reported_workloads, trees()), (workloads, [0; 2]));
        Ok(())
    }
}
