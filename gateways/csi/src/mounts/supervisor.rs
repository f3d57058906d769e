//! Runs the mounts of a node. Each on-demand mount has a record, from which a restarted supervisor resumes it.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ffi::OsString;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use futures::future::join_all;
use nonpoison::Mutex;
use rustix::io::Errno;
use rustix::mount::UnmountFlags;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tracing::{info, warn};
use types::text::io_reason;

use super::process::MountProcess;
use super::protocol::{MAX_MESSAGE, MountRequest, MountSpec, NodePaths};

/// The maximum number of on-demand mounts. Each is a process with its own session and buffers.
const MAX_MOUNTS: usize = 256;

/// The part of the command line that all mounts share.
#[derive(Debug)]
pub struct MountCommand {
    /// The program `ashlar`.
    pub program: PathBuf,
    /// The directory of the controller in the cluster.
    pub root: String,
    pub arguments: Vec<OsString>,
}

/// The supervisor of a node. It needs root.
#[derive(Debug)]
pub struct MountSupervisor {
    paths: NodePaths,
    command: MountCommand,
    /// The supervised mounts, by mount point.
    mounts: Mutex<HashMap<PathBuf, Arc<MountProcess>>>,
}

impl MountSupervisor {
    /// Starts the mount for ordinary volumes on `volumes`, and all that have a record.
    pub fn start(paths: NodePaths, volumes: PathBuf, command: MountCommand) -> io::Result<Arc<Self>> {
        // Mounts skip the permission checks of ancestor directories, so other local users must not reach them.
        DirBuilder::new().recursive(true).mode(0o700).create(paths.directory())?;
        let supervisor = Arc::new(Self { paths, command, mounts: Mutex::default() });
        supervisor.ensure(volumes, &MountSpec::default())?;
        for entry in fs::read_dir(supervisor.paths.directory())? {
            let record = entry?.path();
            if record.extension().is_some_and(|extension| extension == "json") {
                match serde_json::from_slice(&fs::read(&record)?) {
                    Ok(spec) => drop(supervisor.ensure(record.with_extension(""), &spec)?),
                    Err(error) => warn!(record = %record.display(), %error, "ignoring a damaged record"),
                }
            }
        }
        Ok(supervisor)
    }

    /// Serves requests from the node service until the socket fails.
    pub async fn serve(self: &Arc<Self>, listener: UnixListener) -> io::Error {
        loop {
            let stream = match listener.accept().await {
                Ok((stream, _)) => stream,
                Err(error) => return error,
            };
            let supervisor = self.clone();
            tokio::spawn(async move {
                supervisor
                    .handle_request(stream)
                    .await
                    .unwrap_or_else(|error| warn!(%error, "cannot answer the node service"));
            });
        }
    }

    /// Lets all mounts store their data and hand over, and waits for them. Fails if any may have lost data.
    pub async fn stop(&self) -> Result<(), String> {
        let mounts: Vec<_> = self.mounts.lock().values().cloned().collect();
        let results = join_all(mounts.iter().map(|mount| mount.stop())).await;
        let failures: Vec<_> = results.into_iter().filter_map(Result::err).collect();
        if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
    }

    async fn handle_request(&self, mut stream: UnixStream) -> io::Result<()> {
        let mut request = Vec::new();
        (&mut stream).take(MAX_MESSAGE).read_to_end(&mut request).await?;
        // A new supervisor connects to see whether this one runs.
        if request.is_empty() {
            return Ok(());
        }
        let reply = match serde_json::from_slice(&request) {
            Ok(MountRequest::Attach(spec)) => self.attach(&spec).await,
            Ok(MountRequest::Release(name)) => self.release(&name),
            Err(error) => Err(format!("the request is malformed: {error}")),
        };
        stream.write_all(&serde_json::to_vec(&reply)?).await
    }

    fn ensure(&self, point: PathBuf, spec: &MountSpec) -> io::Result<Arc<MountProcess>> {
        let mut mounts = self.mounts.lock();
        let is_full = mounts.len() > MAX_MOUNTS;
        match mounts.entry(point) {
            Entry::Occupied(entry) => Ok(entry.get().clone()),
            Entry::Vacant(_) if is_full => Err(io::Error::other(format!(
                "a node can mount at most {MAX_MOUNTS} existing directories and sets of mount options"
            ))),
            Entry::Vacant(entry) => {
                let process = MountProcess::start(entry.key().clone(), self.command_for(entry.key(), spec))?;
                Ok(entry.insert(process).clone())
            }
        }
    }

    fn command_for(&self, point: &Path, spec: &MountSpec) -> Command {
        let MountCommand { program, root, arguments } = &self.command;
        let directory = spec.directory.clone().unwrap_or_else(|| format!("{}/volumes", root.trim_end_matches('/')));
        let mut keeper = OsString::from("allow_other,path_checks=kernel,keeper=");
        keeper.push(self.paths.keeper());
        let mut command = Command::new(program);
        command.arg("mount").arg(point).args(["--foreground", "--subdir", &directory, "-o"]).arg(keeper);
        // The later of two options wins.
        command.args(arguments).args(spec.options.iter().flat_map(|option| ["-o", option]));
        command
    }

    async fn attach(&self, spec: &MountSpec) -> Result<(), String> {
        let point = self.paths.directory().join(spec.name());
        let record = point.with_extension("json");
        let describe_error = |error: io::Error| format!("{}: {}", point.display(), io_reason(&error));
        let ready = self.ensure(point.clone(), spec).map_err(describe_error)?.ready().await;
        match ready {
            // No fsync is needed, because mounts do not survive a reboot.
            Ok(()) if !record.exists() => {
                let partial = point.with_extension("new");
                let content = serde_json::to_vec(spec).expect("a mount spec is serializable");
                fs::write(&partial, content).and_then(|()| fs::rename(&partial, &record)).map_err(describe_error)?;
            }
            // The mount has never started successfully, so no pod depends on it.
            Err(_) if !record.exists() => self.release(&spec.name())?,
            Ok(()) | Err(_) => {}
        }
        ready
    }

    /// Detaches a mount and removes its record. The process exits once the mount is no longer in use.
    fn release(&self, name: &str) -> Result<(), String> {
        let point = self.paths.directory().join(Path::new(name).file_name().ok_or("the name is malformed")?);
        let mut mounts = self.mounts.lock();
        if mounts.get(&point).is_some_and(|mount| !mount.retire()) {
            return Err(format!("{} is being mounted", point.display()));
        }
        mounts.remove(&point);
        let results = [
            rustix::fs::unlink(point.with_extension("json")),
            rustix::mount::unmount(&point, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW),
            rustix::fs::rmdir(&point),
        ];
        info!(point = %point.display(), "released");
        let failure =
            results.into_iter().filter_map(Result::err).find(|error| ![Errno::NOENT, Errno::INVAL].contains(error));
        failure.map_or(Ok(()), |error| Err(format!("{}: {}", point.display(), io_reason(&error.into()))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn supervisor() -> MountSupervisor {
        let arguments = vec!["-o=threads=2".into()];
        let command = MountCommand { program: "ashlar".into(), root: "/k/".to_owned(), arguments };
        MountSupervisor { paths: NodePaths::beside(Path::new("/csi.sock")), command, mounts: Mutex::default() }
    }

    #[test]
    fn volume_options_follow_the_shared_arguments() {
        let spec = MountSpec { directory: None, options: vec!["threads=8".to_owned()] };
        let command = supervisor().command_for(Path::new("/point"), &spec);
        assert_eq!(
            command.get_args().collect::<Vec<_>>().join(" ".as_ref()),
            "mount /point --foreground --subdir /k/volumes -o allow_other,path_checks=kernel,keeper=/csi.sock.keeper \
             -o=threads=2 -o threads=8"
        );
    }

    #[tokio::test]
    async fn full_node_refuses_only_new_mounts() {
        let supervisor = supervisor();
        // These mount points cannot be created, so no process starts.
        let ensure = |number: usize| supervisor.ensure(format!("/dev/null/{number}").into(), &MountSpec::default());
        // The mount for ordinary volumes does not count.
        assert!((0..=MAX_MOUNTS).all(|number| ensure(number).is_ok()));
        let error = ensure(MAX_MOUNTS + 1).expect_err("the node is full");
        assert!(error.to_string().contains("at most 256"), "{error}");
        assert!(ensure(1).is_ok());
        assert_eq!(supervisor.stop().await, Ok(()));
    }

    #[tokio::test]
    async fn malformed_request_fails_and_probe_gets_no_reply() -> io::Result<()> {
        for (request, expected) in [
            ("", ""),
            ("rubbish", r#"{"Err":"the request is malformed"#),
            (r#"{"release":".."}"#, r#"{"Err":"the name is malformed"}"#),
        ] {
            let (mut client, server) = UnixStream::pair()?;
            client.write_all(request.as_bytes()).await?;
            client.shutdown().await?;
            supervisor().handle_request(server).await?;
            let mut reply = String::new();
            client.read_to_string(&mut reply).await?;
            assert_eq!(reply.split(": ").next(), Some(expected));
        }
        Ok(())
    }
}
