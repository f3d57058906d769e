//! A continuous workload by clients of both versions while the nodes are upgraded. No client may see an error, and
//! every client must be able to read all acknowledged data.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::{AppendOptions, Client, CreateOptions};
use integration_tests::{Pattern, TestCluster, TestMount, no_mounts_here, until};
use nonpoison::Mutex;
use tokio::task::JoinSet;

const DIRECTORY: &str = "/load";
/// The file sizes, which cover inline content, one block and several blocks.
const SIZES: [usize; 4] = [1000, 40_000, 700, 1_500_000];
const BLOCK: &str = "1MiB";
/// The interval between the operations of a worker. The load should detect failures, not cause them.
const PACE: Duration = Duration::from_millis(200);
/// The number of operations that every worker must complete before the next node is replaced.
const PROGRESS: u64 = 2;

/// An interface through which a worker accesses files.
enum FileInterface {
    Library(Client),
    CommandLine { program: PathBuf, config: PathBuf },
    Mount(TestMount),
}

impl FileInterface {
    /// Stores the beginning of a new file, and appends the rest.
    async fn write(&self, name: &str, content: &[u8]) -> Result<()> {
        let (first, rest) = content.split_at(content.len() / 2);
        match self {
            Self::Library(client) => {
                let path = types::Path::parse(name.as_bytes())?;
                client.put(&path, first.to_vec().into(), CreateOptions::default()).await?;
                let mut writer = client.append(&path, AppendOptions::default()).await?;
                writer.write_all(rest).await?;
                writer.close().await?;
            }
            Self::CommandLine { program, config } => {
                run(program, config, &["fs", "put", "--block-size", BLOCK, "-", name], first)?;
                run(program, config, &["fs", "append", "-", name], rest)?;
            }
            Self::Mount(mount) => {
                let path = in_mount(mount, name);
                fs::write(&path, first)?;
                let mut file = fs::File::options().append(true).open(&path)?;
                file.write_all(rest)?;
                file.sync_all()?;
            }
        }
        Ok(())
    }

    async fn read(&self, name: &str) -> Result<Vec<u8>> {
        match self {
            Self::Library(client) => {
                let mut reader = client.open(&types::Path::parse(name.as_bytes())?).await?;
                let mut content = Vec::new();
                while let Some(chunk) = reader.next_chunk().await? {
                    content.extend_from_slice(&chunk);
                }
                Ok(content)
            }
            Self::CommandLine { program, config } => run(program, config, &["fs", "cat", name], &[]),
            Self::Mount(mount) => Ok(fs::read(in_mount(mount, name))?),
        }
    }
}

fn in_mount(mount: &TestMount, name: &str) -> PathBuf {
    mount.path().join(name.trim_start_matches('/'))
}

fn run(program: &Path, config: &Path, arguments: &[&str], input: &[u8]) -> Result<Vec<u8>> {
    let mut command = Command::new(program);
    command.args(arguments).env("ASHLAR_CONFIG", config).env_remove("ASHLAR_CLUSTER");
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let mut stdin = child.stdin.take().context("stdin is not piped")?;
    // A failing command closes its stdin early. Report its error message before the broken pipe.
    let written = stdin.write_all(input);
    drop(stdin);
    let output = child.wait_with_output()?;
    ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    written?;
    Ok(output.stdout)
}

/// A file that was acknowledged.
#[derive(Debug, Clone)]
struct StoredFile {
    name: String,
    pattern: Pattern,
    length: usize,
}

#[derive(Debug, Default)]
struct LoadState {
    stop: AtomicBool,
    stored: Mutex<Vec<StoredFile>>,
}

impl LoadState {
    fn stored(&self) -> Vec<StoredFile> {
        self.stored.lock().clone()
    }
}

struct LoadWorker {
    name: &'static str,
    interface: FileInterface,
    shared: Arc<LoadState>,
    completed: Arc<AtomicU64>,
}

impl LoadWorker {
    async fn work(self) -> Result<()> {
        let mut pace = tokio::time::interval(PACE);
        while !self.shared.stop.load(Ordering::Relaxed) {
            pace.tick().await;
            let number = self.completed.load(Ordering::Relaxed);
            self.step(number).await.with_context(|| format!("{}, operation {number}", self.name))?;
            self.completed.fetch_add(1, Ordering::Relaxed);
        }
        match self.interface {
            FileInterface::Library(client) => client.close().await?,
            FileInterface::CommandLine { .. } => {}
            FileInterface::Mount(mount) => mount.finish().await?,
        }
        Ok(())
    }

    /// Writes a file, and reads one of any worker.
    async fn step(&self, number: u64) -> Result<()> {
        let name = format!("{DIRECTORY}/{}-{number}", self.name);
        let pattern = Pattern(number);
        let length = SIZES[number as usize % SIZES.len()];
        self.interface.write(&name, &pattern.bytes(0, length)).await.with_context(|| format!("writing {name}"))?;
        let other = {
            let mut stored = self.shared.stored.lock();
            stored.push(StoredFile { name, pattern, length });
            // Vary the file, to read both recent and older ones.
            stored[(number as usize).wrapping_mul(7919) % stored.len()].clone()
        };
        check(&self.interface, &other).await
    }
}

async fn check(interface: &FileInterface, StoredFile { name, pattern, length }: &StoredFile) -> Result<()> {
    let content = interface.read(name).await.with_context(|| format!("reading {name}"))?;
    ensure!(
        content == pattern.bytes(0, *length),
        "{name} differs from the acknowledged content: {} bytes of {length}",
        content.len()
    );
    Ok(())
}

/// Workers of several kinds and versions.
pub(crate) struct UpgradeLoad {
    shared: Arc<LoadState>,
    completed: Vec<(&'static str, Arc<AtomicU64>)>,
    workers: JoinSet<Result<()>>,
}

impl UpgradeLoad {
    /// Starts the library of this version, and the command line and a mount of both.
    pub(crate) async fn start(cluster: &TestCluster, old: &Path, new: &Path) -> Result<Self> {
        cluster.ashlar(&["fs", "mkdir", DIRECTORY])?;
        let command_line = |program: &Path| {
            let config = cluster.root().join("client.toml");
            FileInterface::CommandLine { program: program.to_owned(), config }
        };
        let mut interfaces = vec![
            ("library", FileInterface::Library(cluster.client().await?)),
            ("old-command-line", command_line(old)),
            ("new-command-line", command_line(new)),
        ];
        if no_mounts_here().is_none() {
            interfaces.push(("old-mount", FileInterface::Mount(TestMount::start_with(cluster, old, &[])?)));
            interfaces.push(("new-mount", FileInterface::Mount(TestMount::start_with(cluster, new, &[])?)));
        }
        let mut load = Self { shared: Arc::default(), completed: Vec::new(), workers: JoinSet::new() };
        for (name, interface) in interfaces {
            let shared = Arc::clone(&load.shared);
            let completed = Arc::<AtomicU64>::default();
            load.completed.push((name, Arc::clone(&completed)));
            let runtime = tokio::runtime::Handle::current();
            // Most operations of a worker block their thread.
            load.workers
                .spawn_blocking(move || runtime.block_on(LoadWorker { name, interface, shared, completed }.work()));
        }
        Ok(load)
    }

    /// Waits until every worker has completed [`PROGRESS`] more operations. Fails if a worker does.
    pub(crate) async fn progress(&mut self) -> Result<()> {
        let goals: Vec<u64> =
            self.completed.iter().map(|(_, completed)| completed.load(Ordering::Relaxed) + PROGRESS).collect();
        until("every client has made progress", async || {
            if let Some(result) = self.workers.try_join_next() {
                result??;
                anyhow::bail!("a worker exited early");
            }
            Ok(self
                .completed
                .iter()
                .zip(&goals)
                .all(|((_, completed), goal)| completed.load(Ordering::Relaxed) >= *goal))
        })
        .await
        .with_context(|| format!("done: {:?}", self.completed))
    }

    /// Stops the workers, and verifies all acknowledged files.
    pub(crate) async fn finish(mut self, cluster: &TestCluster) -> Result<()> {
        self.shared.stop.store(true, Ordering::Relaxed);
        while let Some(result) = self.workers.join_next().await {
            result??;
        }
        let library = FileInterface::Library(cluster.client().await?);
        let stored = self.shared.stored();
        for file in &stored {
            check(&library, file).await?;
        }
        let listed = cluster.ashlar(&["fs", "ls", DIRECTORY])?.lines().count();
        ensure!(listed == stored.len(), "{listed} files exist, and {} were acknowledged", stored.len());
        let FileInterface::Library(client) = library else { unreachable!("constructed as Library above") };
        Ok(client.close().await?)
    }
}
