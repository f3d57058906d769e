//! `bench mount`: compares a mount with a FUSE file system that only forwards requests to the local disk.
//!
//! Each file system is served by a separate process. This process makes the same system calls on both.

mod passthrough;
mod workloads;

use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::{DirBuilderExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, ensure};
use client::MkdirOptions;
use rustix::mount::UnmountFlags;
use types::ByteSize;

use super::cost::CostMeter;
use super::report::{BenchReporter, BenchSample, Measurement};
use super::testbed::{BenchClusterSize, ScratchDirArgs, Testbed};
use super::user::WorkloadUser;
use workloads::MountWorkload;

#[derive(Debug, clap::Args)]
pub(crate) struct MountBenchArgs {
    /// Size of the large file
    #[arg(long, default_value = "256MiB")]
    size: ByteSize,
    /// Number of small files to create and traverse
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    files: u32,
    /// Number of datanodes in the temporary cluster; also the replication, up to three
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=16))]
    datanodes: u32,
    /// Number of runs of each measurement; the median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Run only the measurements with this name, such as mount.read
    #[arg(long, value_name = "METRIC")]
    only: Vec<String>,
    /// Durability mode of the mount
    #[arg(long, value_name = "MODE", default_value = "close", value_parser = ["close", "fsync"])]
    durability: String,
    #[command(flatten)]
    user: WorkloadUser,
    /// Mount this directory as the FUSE passthrough
    #[arg(long, hide = true, num_args = 2, value_names = ["DIR", "MOUNTPOINT"])]
    passthrough: Option<Vec<PathBuf>>,
    #[command(flatten)]
    pub(super) scratch: ScratchDirArgs,
}

/// A mounted file system and the process that serves it. Dropping it unmounts.
struct BenchMount {
    mountpoint: PathBuf,
    daemon: Child,
}

impl BenchMount {
    fn start(mut command: Command, mountpoint: PathBuf) -> anyhow::Result<Self> {
        // A separate process group keeps Ctrl-C from the daemon, so that the benchmark can stop it cleanly.
        let mut daemon = command.stdin(Stdio::null()).stdout(Stdio::piped()).process_group(0).spawn()?;
        let mut line = String::new();
        BufReader::new(daemon.stdout.take().expect("stdout is piped")).read_line(&mut line)?;
        if !line.starts_with("mounted on ") {
            daemon.kill()?;
            daemon.wait()?;
            anyhow::bail!("{} could not be mounted", mountpoint.display());
        }
        Ok(Self { mountpoint, daemon })
    }
}

impl Drop for BenchMount {
    fn drop(&mut self) {
        // The daemon exits when it is unmounted. Errors are ignored, because it may have exited already.
        if rustix::mount::unmount(&self.mountpoint, UnmountFlags::DETACH).is_err() {
            let _ = self.daemon.kill();
        }
        let _ = self.daemon.wait();
    }
}

impl MountBenchArgs {
    pub(super) const fn cluster_size(&self) -> BenchClusterSize {
        BenchClusterSize { namenodes: 1, datanodes: self.datanodes as usize }
    }

    /// Serves the passthrough file system until it is unmounted. Returns `None` without `--passthrough`.
    pub(super) fn serve_passthrough(&self) -> Option<anyhow::Result<()>> {
        let [source, mountpoint] = self.passthrough.as_deref()? else { return None };
        let ready = || {
            let mut out = std::io::stdout().lock();
            // The parent process waits for this line.
            let _ = std::io::Write::write_fmt(&mut out, format_args!("mounted on {}\n", mountpoint.display()));
            let _ = std::io::Write::flush(&mut out);
        };
        Some(
            passthrough::serve(source, mountpoint, self.user.uid.is_some(), ready)
                .context("the passthrough file system"),
        )
    }

    pub(super) async fn measure(&self, testbed: &Testbed, reporter: &mut BenchReporter) -> anyhow::Result<()> {
        let mounts = self.mount(testbed).await?;
        for workload in MountWorkload::ALL {
            if !self.only.is_empty() && !self.only.iter().any(|name| name == workload.metric()) {
                continue;
            }
            let mut samples = [Vec::new(), Vec::new()];
            for _ in 0..self.runs {
                // Alternate between the two, so that background load affects both equally.
                for (mount, samples) in mounts.iter().zip(&mut samples) {
                    testbed.flush_dirty_pages().await?;
                    samples.push(self.sample(workload, mount, testbed).await?);
                }
            }
            let [mount_samples, baseline] = samples;
            let baseline = Measurement::new(workload.baseline_metric(), workload.unit(), &baseline);
            reporter.print(&baseline)?;
            reporter.print(
                &Measurement::new(workload.metric(), workload.unit(), &mount_samples).with_baseline(&baseline),
            )?;
        }
        Ok(())
    }

    async fn sample(
        &self,
        workload: MountWorkload,
        mount: &BenchMount,
        testbed: &Testbed,
    ) -> anyhow::Result<BenchSample> {
        let target = workloads::MountWorkloadTarget {
            root: mount.mountpoint.clone(),
            bytes: self.size.get(),
            files: self.files,
        };
        let servers: Vec<u32> = testbed.servers().iter().copied().chain([mount.daemon.id()]).collect();
        let user = self.user;
        // Blocking calls to the mount must not stall the servers in this process, which serve them.
        tokio::task::spawn_blocking(move || {
            user.run(|| {
                workload.prepare(&target)?;
                let meter = CostMeter::start_with(&servers);
                let outcome = workload.run(&target)?;
                let cost = meter.stop();
                Ok(outcome.sample(cost))
            })
        })
        .await?
    }

    /// Mounts the cluster and the passthrough file system, and returns them in this order.
    async fn mount(&self, testbed: &Testbed) -> anyhow::Result<[BenchMount; 2]> {
        ensure!(
            rustix::process::geteuid().is_root(),
            "this benchmark needs root, to mount and to drop the caches of the kernel"
        );
        let client = testbed.connect().await?;
        let uid = self.user.uid;
        client.mkdir(testbed.base(), MkdirOptions { parents: true, uid, gid: uid, ..MkdirOptions::default() }).await?;
        client.close().await?;
        let local_dir = testbed.local().to_owned();
        let create_dir = |name: &str| -> anyhow::Result<PathBuf> {
            let path = local_dir.join(name);
            std::fs::create_dir(&path)?;
            Ok(path)
        };
        let mountpoint = create_dir("mounted")?;
        // The passthrough opens these files as root, so the user must not be able to replace them with links.
        std::fs::DirBuilder::new().mode(0o700).create(local_dir.join("private"))?;
        let source = create_dir("private/source")?;
        chown(&source, uid, uid)?;
        let baseline_mountpoint = create_dir("passthrough")?;
        let program = std::env::current_exe()?;
        let mut mount_command = Command::new(&program);
        mount_command.arg("mount").arg(&mountpoint).args(["--foreground", "--subdir", &testbed.base().to_string()]);
        mount_command.args(["--cluster", &testbed.addresses().join(",")]);
        let access = if uid.is_some() { ",allow_other" } else { "" };
        mount_command.args(["-o", &format!("durability={}{access}", self.durability)]);
        let mut baseline_command = Command::new(&program);
        baseline_command.args(["bench", "mount", "--passthrough"]).args([&source, &baseline_mountpoint]);
        baseline_command.args(uid.map(|uid| format!("--uid={uid}")));
        let mount_task = tokio::task::spawn_blocking(move || {
            anyhow::Ok([
                BenchMount::start(mount_command, mountpoint)?,
                BenchMount::start(baseline_command, baseline_mountpoint)?,
            ])
        });
        mount_task.await?
    }
}
