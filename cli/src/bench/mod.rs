//! `ashlar bench`: how fast the cluster is, and how fast this machine would let it be.
//!
//! Every number is a median over runs; a number with a natural bound is reported with that bound, measured beside it.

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
mod testbed;
mod write;

use types::ByteSize;

use compare::CompareArgs;
use limits::{BenchTarget, Stop};
use meta::MetaArgs;
use mount::MountArgs;
use read::ReadArgs;
use repair::RepairArgs;
use report::Reporter;
use s3::S3Args;
use small::SmallArgs;
use testbed::{Place, Testbed};
use write::WriteArgs;

#[derive(Debug, clap::Args)]
pub(crate) struct BenchArgs {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Run the same workloads in several directories: an Ashlar mount, a local disk, another store
    Compare(CompareArgs),
    /// Measure the limits of this machine: memory, loopback, page cache, disk
    Limits(LimitsArgs),
    /// Measure metadata operations: create, stat, list, rename, delete, small files, failover
    Meta(MetaArgs),
    /// Measure a mount, compared with a FUSE passthrough to the local disk
    Mount(MountArgs),
    /// Measure sequential and random reads of large files
    Read(ReadArgs),
    /// Measure large objects, small objects and listings through an S3 gateway
    S3(S3Args),
    /// Measure the repair after a datanode is lost, on a temporary cluster
    Repair(RepairArgs),
    /// Measure writes and reads of many small files
    Small(SmallArgs),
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
    #[command(flatten)]
    place: Place,
}

/// Runs one benchmark: on the cluster that `named` tells of, or else on one of its own. `json` asks for one object per
/// line instead of a table.
pub(crate) async fn run(args: BenchArgs, named: Option<client::Config>, json: bool) -> anyhow::Result<()> {
    let mut reporter = Reporter::new(json);
    match args.what {
        What::Compare(args) => until_ctrl_c(move |stop| args.run(json, &stop)).await,
        What::Limits(args) => measure_limits(args, reporter).await,
        What::Meta(args) => args.run(named, &mut reporter).await,
        What::Mount(args) => {
            if let Some(served) = args.serves() {
                return served;
            }
            let testbed = Testbed::start(named, args.shape(), &args.place, &reporter).await?;
            testbed.during(async |testbed| args.measure(testbed, &mut reporter).await).await
        }
        What::Read(args) => {
            let testbed = Testbed::start(named, ReadArgs::SHAPE, &args.place, &reporter).await?;
            testbed.during(async |testbed| args.measure(testbed, &mut reporter).await).await
        }
        What::S3(args) => {
            let testbed = Testbed::start(named, S3Args::SHAPE, &args.place, &reporter).await?;
            testbed.during(async |testbed| args.measure(testbed, &mut reporter).await).await
        }
        What::Repair(args) => {
            anyhow::ensure!(
                named.is_none(),
                "this benchmark kills a datanode and needs its own cluster; remove --cluster and --config"
            );
            args.run(&mut reporter).await
        }
        What::Small(args) => {
            let testbed = Testbed::start(named, SmallArgs::SHAPE, &args.place, &reporter).await?;
            testbed.during(async |testbed| args.measure(testbed, &mut reporter).await).await
        }
        What::Write(args) => {
            let testbed = Testbed::start(named, WriteArgs::SHAPE, &args.place, &reporter).await?;
            testbed.during(async |testbed| args.measure(testbed, &mut reporter).await).await
        }
    }
}

async fn measure_limits(args: LimitsArgs, mut reporter: Reporter) -> anyhow::Result<()> {
    let dir = args.place.make(&reporter)?;
    until_ctrl_c(move |stop| {
        let ground = BenchTarget { dir: dir.path(), bytes: args.size, stop };
        let done = limits::run(&ground, args.runs as usize, &mut reporter);
        dir.close()?;
        done
    })
    .await
}

/// Runs blocking work, which cleans up and returns when it is told to stop.
async fn until_ctrl_c(work: impl FnOnce(Stop) -> anyhow::Result<()> + Send + 'static) -> anyhow::Result<()> {
    let stop = Stop::default();
    let mut work = tokio::task::spawn_blocking({
        let stop = stop.clone();
        move || work(stop)
    });
    tokio::select! {
        done = &mut work => return done?,
        _ = tokio::signal::ctrl_c() => stop.set(),
    }
    work.await?
}
