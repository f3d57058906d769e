//! `ashlar bench`: measures the cluster, and the limits of the machine that it runs on.
//!
//! Every result is the median of several runs. Where a hardware limit applies, it is measured and reported alongside.

mod compare;
mod cost;
mod failover;
mod limits;
mod load;
mod meta;
mod mount;
mod populate;
mod processes;
mod read;
mod repair;
mod report;
mod s3;
mod small;
mod start;
mod steady;
mod testbed;
mod user;
mod write;

use types::ByteSize;

use compare::CompareArgs;
use limits::{BenchTarget, InterruptFlag};
use meta::MetaArgs;
use mount::MountBenchArgs;
use read::ReadArgs;
use repair::RepairArgs;
use report::BenchReporter;
use s3::S3Args;
use small::SmallArgs;
use steady::SteadyArgs;
use testbed::{ScratchDirArgs, Testbed};
use write::WriteArgs;

#[derive(Debug, clap::Args)]
pub(crate) struct BenchArgs {
    #[command(subcommand)]
    benchmark: Benchmark,
}

#[derive(Debug, clap::Subcommand)]
enum Benchmark {
    /// Run the same workloads in several directories: an Ashlar mount, a local disk, another store
    Compare(CompareArgs),
    /// Measure the limits of this machine: memory, loopback, page cache, disk
    Limits(LimitsArgs),
    /// Measure metadata operations: create, stat, list, rename, delete, small files, failover
    Meta(MetaArgs),
    /// Measure a mount, compared with a FUSE passthrough to the local disk
    Mount(MountBenchArgs),
    /// Measure sequential and random reads of large files
    Read(ReadArgs),
    /// Measure large objects, small objects and listings through an S3 gateway
    S3(S3Args),
    /// Measure the repair after a datanode is lost, on a temporary cluster
    Repair(RepairArgs),
    /// Measure writes and reads of many small files
    Small(SmallArgs),
    /// Measure a constant load, for example of one user beside that of another
    Steady(SteadyArgs),
    /// Measure writes of large files with three replicas
    Write(WriteArgs),
}

#[derive(Debug, clap::Args)]
struct LimitsArgs {
    /// Number of runs of each measurement; the median is reported
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Bytes to transfer per run
    #[arg(long, default_value = "1GiB")]
    size: ByteSize,
    /// Run only the measurements with this name
    #[arg(long, value_name = "METRIC", value_parser = clap::builder::PossibleValuesParser::new(limits::metrics()))]
    only: Vec<String>,
    #[command(flatten)]
    scratch: ScratchDirArgs,
}

/// Runs one benchmark on the `configured` cluster, or else on a temporary one. With `json`, prints one object per line
/// instead of a table.
pub(crate) async fn run(args: BenchArgs, configured: Option<client::Config>, json: bool) -> anyhow::Result<()> {
    let mut reporter = BenchReporter::new(json);
    match args.benchmark {
        Benchmark::Compare(args) => until_ctrl_c(move |stop| args.run(json, &stop)).await,
        Benchmark::Limits(args) => measure_limits(args, reporter).await,
        Benchmark::Meta(args) => args.run(configured, &mut reporter).await,
        Benchmark::Mount(args) => {
            if let Some(served) = args.serve_passthrough() {
                return served;
            }
            let testbed = Testbed::start(configured, args.cluster_size(), &args.scratch, &reporter).await?;
            testbed.run_and_clean_up(async |testbed| args.measure(testbed, &mut reporter).await).await
        }
        Benchmark::Read(args) => {
            let testbed = Testbed::start(configured, ReadArgs::CLUSTER_SIZE, &args.scratch, &reporter).await?;
            testbed.run_and_clean_up(async |testbed| args.measure(testbed, &mut reporter).await).await
        }
        Benchmark::S3(args) => {
            let testbed = Testbed::start(configured, S3Args::CLUSTER_SIZE, &args.scratch, &reporter).await?;
            testbed.run_and_clean_up(async |testbed| args.measure(testbed, &mut reporter).await).await
        }
        Benchmark::Repair(args) => {
            anyhow::ensure!(
                configured.is_none(),
                "this benchmark kills a datanode and needs its own cluster; remove --cluster and --config"
            );
            args.run(&mut reporter).await
        }
        Benchmark::Small(args) => {
            let testbed = Testbed::start(configured, SmallArgs::CLUSTER_SIZE, &args.scratch, &reporter).await?;
            testbed.run_and_clean_up(async |testbed| args.measure(testbed, &mut reporter).await).await
        }
        Benchmark::Steady(args) => {
            let testbed = Testbed::start(configured, SteadyArgs::CLUSTER_SIZE, &args.scratch, &reporter).await?;
            testbed.run_and_clean_up(async |testbed| args.measure(testbed, &mut reporter).await).await
        }
        Benchmark::Write(args) => {
            let testbed = Testbed::start(configured, WriteArgs::CLUSTER_SIZE, &args.scratch, &reporter).await?;
            testbed.run_and_clean_up(async |testbed| args.measure(testbed, &mut reporter).await).await
        }
    }
}

async fn measure_limits(args: LimitsArgs, mut reporter: BenchReporter) -> anyhow::Result<()> {
    let dir = args.scratch.create(&reporter)?;
    until_ctrl_c(move |stop| {
        let target = BenchTarget { dir: dir.path(), bytes: args.size, stop };
        let result = limits::run(&target, &args.only, args.runs as usize, &mut reporter);
        dir.close()?;
        result
    })
    .await
}

/// Runs `work` on a blocking thread. On Ctrl-C, sets its stop flag and waits for it to clean up.
async fn until_ctrl_c(work: impl FnOnce(InterruptFlag) -> anyhow::Result<()> + Send + 'static) -> anyhow::Result<()> {
    let stop = InterruptFlag::default();
    let mut work = tokio::task::spawn_blocking({
        let stop = stop.clone();
        move || work(stop)
    });
    tokio::select! {
        result = &mut work => return result?,
        _ = tokio::signal::ctrl_c() => stop.set(),
    }
    work.await?
}
