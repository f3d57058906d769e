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
const OPERATION_INTERVAL: Duration = Duration::from_millis(200);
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
    let write_result = stdin.write_all(input);
    drop(stdin);
    let output = child.wait_with_output()?;
    ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    write_result?;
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
    stored_files: Mutex<Vec<StoredFile>>,
}

impl LoadState {
    fn stored_files(&self) -> Vec<StoredFile> {
        self.stored_files.lock().clone()
    }
}

struct LoadWorker {
    name: &'static str,
    interface: FileInterface,
    shared: Arc<LoadState>,
    completed_ops: Arc<AtomicU64>,
}

impl LoadWorker {
    async fn work(self) -> Result<()> {
        let mut ticker = tokio::time::interval(OPERATION_INTERVAL);
        while !self.shared.stop.load(Ordering::Relaxed) {
            ticker.tick().await;
            let sequence = self.completed_ops.load(Ordering::Relaxed);
            self.write_and_verify(sequence).await.with_context(|| format!("{}, operation {sequence}", self.name))?;
            self.completed_ops.fetch_add(1, Ordering::Relaxed);
        }
        match self.interface {
            FileInterface::Library(client) => client.close().await?,
            FileInterface::CommandLine { .. } => {}
            FileInterface::Mount(mount) => mount.finish().await?,
        }
        Ok(())
    }

    /// Writes a new file, then reads back a file of any worker. Fails if either operation fails or the content differs.
    async fn write_and_verify(&self, sequence: u64) -> Result<()> {
        let name = format!("{DIRECTORY}/{}-{sequence}", self.name);
        let pattern = Pattern(sequence);
        let length = SIZES[sequence as usize % SIZES.len()];
        self.interface.write(&name, &pattern.bytes(0, length)).await.with_context(|| format!("writing {name}"))?;
        let sample = {
            let mut stored_files = self.shared.stored_files.lock();
            stored_files.push(StoredFile { name, pattern, length });
            // Vary the file, to read both recent and older ones.
            stored_files[(sequence as usize).wrapping_mul(7919) % stored_files.len()].clone()
        };
        check_file(&self.interface, &sample).await
    }
}

async fn check_file(interface: &FileInterface, StoredFile { name, pattern, length }: &StoredFile) -> Result<()> {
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
    completed_ops: Vec<(&'static str, Arc<AtomicU64>)>,
    workers: JoinSet<Result<()>>,
}

impl UpgradeLoad {
    /// Creates [`DIRECTORY`] and spawns one background worker for each client: the library linked into this test, the
    /// command lines of the binaries `old` and `new` and, if FUSE is available, a mount of each binary. The workers
    /// write and verify files until [`Self::finish`]. Fails if the directory, the library client or a mount cannot be
    /// set up.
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
        let mut load = Self { shared: Arc::default(), completed_ops: Vec::new(), workers: JoinSet::new() };
        for (name, interface) in interfaces {
            let shared = Arc::clone(&load.shared);
            let completed_ops = Arc::<AtomicU64>::default();
            load.completed_ops.push((name, Arc::clone(&completed_ops)));
            let runtime = tokio::runtime::Handle::current();
            // Most operations of a worker block their thread.
            load.workers
                .spawn_blocking(move || runtime.block_on(LoadWorker { name, interface, shared, completed_ops }.work()));
        }
        Ok(load)
    }

    /// Waits until every worker has completed [`PROGRESS`] more operations. Fails if a worker does.
    pub(crate) async fn progress(&mut self) -> Result<()> {
        let goals: Vec<u64> = self
            .completed_ops
            .iter()
            .map(|(_, completed_ops)| completed_ops.load(Ordering::Relaxed) + PROGRESS)
            .collect();
        until("every client has made progress", async || {
            if let Some(result) = self.workers.try_join_next() {
                result??;
                anyhow::bail!("a worker exited early");
            }
            Ok(self
                .completed_ops
                .iter()
                .zip(&goals)
                .all(|((_, completed_ops), goal)| completed_ops.load(Ordering::Relaxed) >= *goal))
        })
        .await
        .with_context(|| format!("done: {:?}", self.completed_ops))
    }

    /// Stops the workers, and verifies all acknowledged files.
    pub(crate) async fn finish(mut self, cluster: &TestCluster) -> Result<()> {
        self.shared.stop.store(true, Ordering::Relaxed);
        while let Some(result) = self.workers.join_next().await {
            result??;
        }
        let library = FileInterface::Library(cluster.client().await?);
        let stored_files = self.shared.stored_files();
        for file in &stored_files {
            check_file(&library, file).await?;
        }
        let file_count = cluster.ashlar(&["fs", "ls", DIRECTORY])?.lines().count();
        ensure!(
            file_count == stored_files.len(),
            "{file_count} files exist, and {} were acknowledged",
            stored_files.len()
        );
        let FileInterface::Library(client) = library else { unreachable!("constructed as Library above") };
        Ok(client.close().await?)
    }
}
