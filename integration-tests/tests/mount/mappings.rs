//! Data that no `close` follows: written through a mapping, or still open when the file gets its final name.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount};

const MODES: [&str; 2] = ["durability=close", "durability=fsync"];

/// Writes through a mapping whose descriptor is closed already, then runs the statement in the second argument.
/// Python's own `mmap` keeps a descriptor, whose `close` would store the data.
const MAPPER: &str = "import ctypes, os, sys
from ctypes import c_int, c_long, c_size_t, c_void_p
libc = ctypes.CDLL(None)
libc.mmap.restype = c_void_p
os.chdir(sys.argv[1])
file = os.open('mapped', os.O_CREAT | os.O_RDWR)
os.ftruncate(file, 6)
page = c_void_p(libc.mmap(None, c_size_t(6), c_int(3), c_int(1), c_int(file), c_long(0)))
os.close(file)
ctypes.memmove(page, b'stored', 6)
unmap = lambda: libc.munmap(page, c_size_t(6))
exec(sys.argv[2])";

/// Returns the output of [`MAPPER`]. Its further arguments are the command `ashlar`.
fn run_mapper(cluster: &TestCluster, directory: &Path, statement: &str) -> Result<String> {
    fs::create_dir(directory)?;
    let ashlar = cluster.command();
    let mut python = Command::new("python3");
    python.args(["-c", MAPPER]).arg(directory).arg(statement).arg(ashlar.get_program()).args(ashlar.get_args());
    let output = python.envs(ashlar.get_envs().filter_map(|(name, value)| Some((name, value?)))).output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn data_is_stored_before_a_file_gets_another_name() -> Result<()> {
    if crate::skipped("data_is_stored_before_a_file_gets_another_name") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    for (number, mode) in MODES.into_iter().enumerate() {
        let mount = TestMount::start(&cluster, &["-o", mode])?;
        for call in ["rename", "link"] {
            let name = format!("{call}{number}");
            let directory = mount.path().join(&name);
            run_mapper(&cluster, &directory, &format!("unmap(); os.{call}('mapped', 'final')"))?;
            let read = cluster.ashlar(&["fs", "cat", &format!("/{name}/final")])?;
            ensure!(read == "stored", "{mode}: after munmap and {call}, other clients read {read:?}");

            // The mapping must still exist when another client reads.
            let check =
                format!("import subprocess; subprocess.run(sys.argv[3:] + ['fs', 'cat', '/{name}-live/final'])");
            let live = mount.path().join(format!("{name}-live"));
            let read = run_mapper(&cluster, &live, &format!("os.{call}('mapped', 'final'); {check}"))?;
            ensure!(read == "stored", "{mode}: after {call} of a mapped file, other clients read {read:?}");

            let mut file = File::create(directory.join("open"))?;
            file.write_all(b"written")?;
            let from = directory.join("open");
            let to = directory.join("named");
            if call == "rename" {
                fs::rename(from, to)?
            } else {
                fs::hard_link(from, to)?
            }
            // A child process would close its copy of the descriptor, which stores the data.
            let stored =
                cluster.client().await?.stat(&types::Path::parse(format!("/{name}/named").as_bytes())?).await?;
            ensure!(stored.length.get() == 7, "{mode}: after write and {call}, the file has {}", stored.length);
        }
        mount.finish().await?;
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_mapped_file_is_not_reported_as_data_loss() -> Result<()> {
    if crate::skipped("removing_a_mapped_file_is_not_reported_as_data_loss") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    for (number, mode) in MODES.into_iter().enumerate() {
        let mount = TestMount::start(&cluster, &["-o", mode])?;
        run_mapper(&cluster, &mount.path().join(format!("before{number}")), "os.unlink('mapped'); unmap()")?;
        run_mapper(&cluster, &mount.path().join(format!("after{number}")), "unmap(); os.unlink('mapped')")?;
        // Fails unless the daemon ends with exit code 0.
        mount.finish().await?;
    }
    cluster.finish(&[]).await
}
