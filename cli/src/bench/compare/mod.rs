//! `ashlar bench compare`: the same system calls in any directories, whatever file systems they are on.

mod workloads;

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::PathBuf;

use anyhow::Context as _;
use clap::ValueEnum as _;
use serde::Serialize;
use types::ByteSize;

use super::limits::Stop;
use super::report::{Measurement, Sample};
use workloads::{Workload, Workspace};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Each run works in a temporary directory inside DIR, and the directories take turns. stat-cold needs root: \
it makes the kernel drop all cached names."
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
}

#[derive(Serialize)]
struct Row<'a> {
    directory: &'a str,
    #[serde(flatten)]
    measurement: Measurement,
}

impl CompareArgs {
    pub(super) fn run(&self, json: bool, stop: &Stop) -> anyhow::Result<()> {
        let mut out = std::io::stdout();
        let names: Vec<_> = self.directories.iter().map(|directory| directory.display().to_string()).collect();
        let line = |start: [&str; 2], cells: &[String]| {
            let cells = cells.iter().zip(&names).map(|(cell, name)| format!("  {cell:>0$}", name.len().max(10)));
            format!("{:<14}{:<8}{}", start[0], start[1], cells.collect::<String>())
        };
        if !json {
            writeln!(out, "{}", line(["workload", "unit"], &names))?;
        }
        for workload in self.workloads() {
            let (metric, unit) = workload.label();
            let samples = self.measure(workload, stop)?;
            let measurements = samples.iter().map(|samples| Measurement::new(metric, unit, samples));
            if json {
                for (measurement, directory) in measurements.zip(&names) {
                    writeln!(out, "{}", serde_json::to_string(&Row { directory, measurement })?)?;
                }
            } else {
                let cells: Vec<_> = measurements.map(|found| types::thousands(found.value.round() as u64)).collect();
                writeln!(out, "{}", line([metric, unit], &cells))?;
            }
        }
        Ok(())
    }

    fn workloads(&self) -> BTreeSet<Workload> {
        if !self.only.is_empty() {
            return self.only.iter().copied().collect();
        }
        let is_possible = |workload: &Workload| *workload != Workload::StatCold || rustix::process::geteuid().is_root();
        Workload::value_variants().iter().copied().filter(is_possible).collect()
    }

    /// Returns the samples of each directory.
    fn measure(&self, workload: Workload, stop: &Stop) -> anyhow::Result<Vec<Vec<Sample>>> {
        let mut samples = vec![Vec::new(); self.directories.len()];
        for _ in 0..self.runs {
            for (directory, samples) in self.directories.iter().zip(&mut samples) {
                let run = || {
                    let root = tempfile::Builder::new().prefix("ashlar-bench-").tempdir_in(directory)?;
                    let value =
                        Workspace { root: root.path(), files: self.files, size: self.size, stop }.measure(workload)?;
                    root.close()?;
                    anyhow::Ok(Sample { value, ..Sample::default() })
                };
                samples.push(run().with_context(|| format!("{} in {}", workload.label().0, directory.display()))?);
            }
        }
        Ok(samples)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workloads_measure_and_leave_the_directory_as_it_was() {
        let dir = tempfile::tempdir().expect("a directory");
        let args = CompareArgs {
            directories: vec![dir.path().into()],
            only: Vec::new(),
            runs: 1,
            files: 7,
            size: ByteSize::ZERO,
        };
        // Other tests rely on the names that the kernel has cached.
        for workload in args.workloads().into_iter().filter(|workload| *workload != Workload::StatCold) {
            assert_eq!(Workload::from_str(workload.label().0, false), Ok(workload));
            assert!(args.measure(workload, &Stop::default()).expect("it runs")[0][0].value.is_normal());
        }
        let interrupted = Stop::default();
        interrupted.set();
        assert!(args.measure(Workload::Create, &interrupted).is_err());
        assert_eq!(dir.path().read_dir().expect("listed").count(), 0);
    }
}
