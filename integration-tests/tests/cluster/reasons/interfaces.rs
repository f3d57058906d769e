//! One cluster with all its interfaces, and the way in which each reports a failure.

use std::fmt::Debug;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use client::{Client, Config, Reason, User};
use integration_tests::{
    ClusterOptions, TestCluster, TestMount, binary, create_master_key, host_address, http, skipped,
};
use rustix::process::Uid;
use serde_json::Value;

use super::csi::CsiDriver;
use super::nbd::NbdDisk;
use super::{Actor, Row};
use crate::local_users::SharedBinary;
use crate::storage_classes::options;
use crate::storage_classes_s3::{S3Session, elements};

const MOUNT_PRELUDE: &str = "import os; os.setgid(int(sys.argv[2])); os.setuid(int(sys.argv[2]))";
const PYTHON_PRELUDE: &str = "import ashlar, fsspec; fs = fsspec.filesystem('ashlar')";

pub(super) struct Interfaces {
    // The clients come first, because fields are dropped in order.
    mount: TestMount,
    csi: CsiDriver,
    program: SharedBinary,
    python: Option<PythonPackage>,
    s3_root: S3Session,
    s3_daemon: S3Session,
    hdfs: SocketAddr,
    pub(super) cluster: TestCluster,
}

impl Interfaces {
    pub(super) async fn start() -> Result<Self> {
        let s3: SocketAddr = format!("{}:9000", host_address(141)).parse()?;
        let hdfs: SocketAddr = format!("{}:9820", host_address(141)).parse()?;
        let options = options().set("s3", format!("s3.listen={s3}")).set("hdfs", format!("hdfs.listen={hdfs}"));
        let mut cluster = TestCluster::start(ClusterOptions { master_key: true, ..options }).await?;
        let s3_root = S3Session::for_user(&cluster, s3, Actor::Root as u32)?;
        let s3_daemon = S3Session::for_user(&cluster, s3, Actor::Daemon as u32)?;
        cluster.spawn("s3")?;
        cluster.spawn("hdfs")?;
        Ok(Self {
            mount: TestMount::start(&cluster, &["-o", "allow_other"])?,
            csi: CsiDriver::start(&cluster).await?,
            program: SharedBinary::new()?,
            python: PythonPackage::install(&cluster.root().join("site"))?,
            s3_root,
            s3_daemon,
            hdfs,
            cluster,
        })
    }

    pub(super) async fn finish(self) -> Result<()> {
        drop(self.csi);
        self.mount.finish().await?;
        self.cluster.finish(&[]).await
    }

    /// Makes the requests of a row, and describes each outcome that differs from it.
    pub(super) async fn check(&mut self, row: &Row) -> Result<Vec<String>> {
        // A server cannot lock its file in safe mode.
        let disk = row.nbd.map(|(steps, _)| NbdDisk::open(&self.cluster, steps)).transpose()?;
        if row.reason != Reason::KeyUnavailable {
            return row.run_requests(&self.cluster, self.check_cells(row, disk)).await;
        }
        let file = self.cluster.master_key_file();
        let original = file.with_extension("original");
        std::fs::rename(&file, &original)?;
        create_master_key(&file)?;
        self.restart_namenode().await?;
        let mismatches = self.check_cells(row, disk).await?;
        std::fs::rename(&original, &file)?;
        self.restart_namenode().await?;
        self.cluster.until_healthy().await?;
        Ok(mismatches)
    }

    async fn restart_namenode(&mut self) -> Result<()> {
        self.cluster.stop("nn1").await?;
        self.cluster.spawn("nn1")
    }

    async fn check_cells(&self, row: &Row, disk: Option<NbdDisk>) -> Result<Vec<String>> {
        let expected = Some((Some(row.reason), row.library.1));
        let mut mismatches = Vec::from_iter(mismatch("library", library(&self.cluster, row).await?, expected));
        if let Some((line, substring)) = row.command_line {
            let arguments: Vec<_> = line.split(' ').collect();
            let output = self.program.run(row.actor as u32, &self.cluster.address("nn1")?, &arguments)?;
            let message = String::from_utf8_lossy(&output.stderr);
            let actual = if message.contains(substring) { substring } else { &message };
            mismatches.extend(mismatch("command line", (output.status.code(), actual), (Some(1), substring)));
        }
        if let Some((statement, errno)) = row.mount {
            let mut python = Command::new("python3");
            python.current_dir(self.mount.path());
            mismatches.extend(mismatch("mount", errno_of(python, MOUNT_PRELUDE, statement, row.actor)?, errno));
        }
        if let Some(((statement, errno), package)) = row.python.zip(self.python.as_ref()) {
            let python = package.command(&self.cluster, row.actor);
            mismatches.extend(mismatch("Python", errno_of(python, PYTHON_PRELUDE, statement, row.actor)?, errno));
        }
        if let Some((request, failure)) = row.s3 {
            mismatches.extend(mismatch("S3", self.s3(request, row.actor).await?.as_str(), failure));
        }
        if let Some((request, exception)) = row.hdfs {
            mismatches.extend(mismatch("WebHDFS", self.hdfs(request, row.actor).await?.as_str(), exception));
        }
        if let Some(((_, error), mut disk)) = row.nbd.zip(disk) {
            mismatches.extend(mismatch("NBD", disk.write_and_flush()?, error));
        }
        if let Some((steps, code)) = row.csi {
            mismatches.extend(mismatch("CSI", self.csi.run(&self.cluster, steps).await?, code));
        }
        Ok(mismatches)
    }

    async fn s3(&self, request: &str, actor: Actor) -> Result<String> {
        let session = if actor == Actor::Root { &self.s3_root } else { &self.s3_daemon };
        let (request, headers) = request.split_once('\n').unwrap_or((request, ""));
        let headers: Vec<_> = headers.lines().filter_map(|header| header.split_once(": ")).collect();
        // The body of a request for a bucket would be its configuration.
        let body = if request.starts_with("PUT") && request.matches('/').count() > 1 { &CONTENT[..] } else { &[] };
        let response = session.send(request, &headers, body).await?;
        Ok(format!("{} {}", response.status, elements(&response.text(), "Code").concat()))
    }

    async fn hdfs(&self, request: &str, actor: Actor) -> Result<String> {
        let (method, target) = request.split_once(' ').context("a method")?;
        let user = if actor == Actor::Root { "root" } else { "daemon" };
        let body = if target.contains("data=true") { &CONTENT[..] } else { &[] };
        let response =
            http::send(self.hdfs, method, &format!("/webhdfs/v1{target}&user.name={user}"), &[], body).await?;
        let document: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        Ok(document["RemoteException"]["exception"].as_str().map_or_else(|| response.text(), str::to_owned))
    }
}

/// The content of every upload.
static CONTENT: [u8; 4096] = [7; 4096];

fn mismatch<T: PartialEq + Debug>(interface: &str, actual: T, expected: T) -> Option<String> {
    (actual != expected).then(|| format!("{interface}: {actual:?} instead of {expected:?}"))
}

/// Returns the reason and the errno of the row's call, or `None` if it succeeds.
pub(super) async fn library(cluster: &TestCluster, row: &Row) -> Result<Option<(Option<Reason>, i32)>> {
    let uid = row.actor as u32;
    let config = Config { user: User { uid, gid: uid, groups: Vec::new() }, ..cluster.client_config()? };
    let call = row.library.0;
    let (sender, outcome) = tokio::sync::oneshot::channel();
    // A namenode identifies a local client by the owner of its socket, which is the user of the thread.
    std::thread::spawn(move || {
        let run = || {
            rustix::thread::set_thread_uid(Uid::from_raw(uid))?;
            tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
                let client = Client::connect(config).await?;
                let result = call(&client).await;
                client.close().await?;
                anyhow::Ok(result.err().map(|error| (error.reason(), error.errno())))
            })
        };
        sender.send(run()).ok()
    });
    outcome.await?
}

/// Returns the errno with which a Python statement fails, or 0.
fn errno_of(mut python: Command, prelude: &str, statement: &str, actor: Actor) -> Result<i32> {
    let program =
        format!("import sys; {prelude}\ntry: exec(sys.argv[1]); print(0)\nexcept OSError as error: print(error.errno)");
    let output = python.args(["-c", &program, statement, &(actor as u32).to_string()]).output()?;
    ensure!(output.status.success(), "{statement}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().parse()?)
}

/// The wheel beside the binary under test, unpacked for the interpreter that `scripts/tools.sh python` installs.
struct PythonPackage {
    interpreter: PathBuf,
    site: PathBuf,
}

impl PythonPackage {
    fn install(site: &Path) -> Result<Option<Self>> {
        let interpreter =
            std::env::home_dir().context("no home directory")?.join(".cache/ashlar/tools/python/bin/python");
        let wheels = std::env::var_os("ASHLAR_WHEELS").map_or_else(|| binary().with_file_name("wheel"), PathBuf::from);
        let files = wheels.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
        let wheel = files.filter(|path| path.extension().is_some_and(|extension| extension == "whl")).max();
        let Some(wheel) = wheel.filter(|_| interpreter.exists()) else {
            skipped("reasons in Python", &[Some("the wheel or its tools are missing; run make test-python")]);
            return Ok(None);
        };
        let status = Command::new(&interpreter).args(["-m", "zipfile", "-e"]).arg(wheel).arg(site).status()?;
        ensure!(status.success(), "unpacking the wheel ended with {status}");
        Ok(Some(Self { interpreter, site: site.to_owned() }))
    }

    fn command(&self, cluster: &TestCluster, actor: Actor) -> Command {
        let mut command = cluster.command_of(&self.interpreter);
        let id = (actor as u32).to_string();
        command.env("PYTHONPATH", &self.site).env("ASHLAR_CLIENT__USER__UID", &id).env("ASHLAR_CLIENT__USER__GID", &id);
        command
    }
}
