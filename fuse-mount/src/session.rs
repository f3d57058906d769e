//! The life cycle of a mount: mounting, handover and unmounting.

mod directory;
mod error;

use std::fs::File;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use client::Client;
use fuser::{MountOption, Session, SessionACL};
use tokio::sync::oneshot;

use crate::handles::files::FileTable;
use crate::handles::writers::WriterLedger;
use crate::host::keeper::KeeperLink;
use crate::host::mount_point::{HELPER, detach, resolve};
use crate::host::predecessor::SessionRecords;
use crate::host::watchdog::Watchdog;
use crate::host::{connection, read_ahead};
use crate::kernel::intake::Intake;
use crate::kernel::mounted::MountedFilesystem;
use crate::model::options::{DisabledFeature, FuseOptions};
use crate::succession::{self, Succession};

use directory::MountedDirectory;
pub use error::MountError;

/// The time for which an unmount waits for programs to close their files.
pub const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for reporting lost writes at shutdown.
const LOSS_REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a handover waits for the requests in progress. A wait for a lock may never end.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);

/// A mounted file system. Dropping this value does not unmount it.
#[derive(Debug)]
pub struct Mount {
    point: PathBuf,
    files: Arc<FileTable>,
    intake: Arc<Intake>,
    threads: usize,
    keeper: Option<KeeperLink>,
    /// Names this mount in reports to the leader.
    description: Arc<str>,
    /// Receives the result when the threads that read requests have exited.
    ended: oneshot::Receiver<io::Result<()>>,
}

impl Mount {
    /// Mounts on `point`, a directory of this machine. The mount of an ended daemon is resumed if the keeper has it, and
    /// otherwise removed first.
    /// Must be called on a runtime, which then serves it.
    #[boxed]
    pub async fn new(client: Client, point: &Path, options: FuseOptions) -> Result<Self, MountError> {
        let directory = MountedDirectory::resolve(client, options).await?;
        let MountedDirectory { client, root, options, .. } = &directory;
        let mount_error = |source| MountError::Mount { point: point.to_owned(), source };
        check_prerequisites()?;
        let mount_point = point.to_owned();
        let fingerprint = succession::fingerprint(client.cluster(), root.inode, options);
        let succession = match options.keeper.clone() {
            Some(socket) => Some(
                run_blocking(move || Succession::begin(socket, &mount_point, fingerprint))
                    .await
                    .map_err(mount_error)?,
            ),
            None => None,
        };
        // Resolve the path before mounting, because afterwards that blocks until the mount is served.
        let point = &match &succession {
            Some(succession) => succession.point.clone(),
            None => resolve(point).map_err(mount_error)?,
        };
        if let Some(records) = SessionRecords::new(client, point) {
            records.end_predecessors().await;
            tokio::spawn(records.maintain());
        }
        let config = fuser_config(options, rustix::process::geteuid().is_root());
        let threads = options.threads;
        let filesystem = directory.into_filesystem(succession.as_ref().map(|succession| succession.writers.clone()));
        let parts = (filesystem.files.clone(), filesystem.intake.clone());
        let mount_point = point.to_owned();
        let (session, keeper) =
            run_blocking(move || connect(filesystem, &mount_point, config, succession)).await.map_err(mount_error)?;
        if let Err(error) = read_ahead::raise(point) {
            tracing::debug!(%error, "cannot raise the read-ahead of the kernel");
        }
        let (mount_point, is_resumable) = (point.to_owned(), keeper.is_some());
        let start_watchdog = move || {
            Watchdog::for_mount(&mount_point, is_resumable)
                .inspect_err(|error| tracing::debug!(%error, "the mount has no watchdog"))
                .ok()
        };
        let mount = Self::run(session, parts, (point, threads), start_watchdog).map_err(mount_error)?;
        Ok(Self { keeper, ..mount })
    }

    /// Serves a FUSE connection that the caller has mounted on `point`, and whose first request is the handshake.
    ///
    /// `ledger` is a file that the caller passes from each process of this mount to the next, as a keeper does. The
    /// caller also unmounts, so the result must not be [handed over](Self::hand_over) or [unmounted](Self::unmount).
    #[boxed]
    pub async fn serve(
        client: Client,
        point: &Path,
        options: FuseOptions,
        connection: OwnedFd,
        ledger: File,
    ) -> Result<Self, MountError> {
        let mount_error = |source| MountError::Mount { point: point.to_owned(), source };
        let directory = MountedDirectory::resolve(client, options).await?;
        let threads = directory.options.threads;
        let mut config = fuser_config(&directory.options, true);
        // A clone would come from /dev/fuse, which this process may not have.
        config.clone_fd = false;
        let filesystem = directory.into_filesystem(Some(Arc::new(WriterLedger::open(ledger).map_err(mount_error)?)));
        let parts = (filesystem.files.clone(), filesystem.intake.clone());
        let handshake = move || Session::from_fd(filesystem, connection, config.acl, config);
        let session = run_blocking(handshake).await.map_err(mount_error)?;
        Self::run(session, parts, (point, threads), || None).map_err(mount_error)
    }

    /// Starts the threads that read the requests of a session.
    fn run(
        session: Session<MountedFilesystem>,
        (files, intake): (Arc<FileTable>, Arc<Intake>),
        (point, threads): (&Path, usize),
        start_watchdog: impl FnOnce() -> Option<Watchdog> + Send + 'static,
    ) -> io::Result<Self> {
        files.coherence.set_notifier(session.notifier(), session.as_fd().try_clone_to_owned()?);
        // Before the first request, so that no lock is granted while these pages are cached.
        files.drop_inherited_pages();
        let (sender, ended) = oneshot::channel();
        std::thread::Builder::new().name("fuse".to_owned()).spawn(move || {
            let watchdog = start_watchdog();
            let result = session.run();
            drop(watchdog);
            drop(sender.send(result));
        })?;
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let description: Arc<str> = format!("the mount on {host}:{}", point.display()).into();
        files.write_back.report_as(description.clone());
        Ok(Self { point: point.to_owned(), files, intake, threads, keeper: None, description, ended })
    }

    pub fn point(&self) -> &Path {
        &self.point
    }

    /// Waits until the file system is unmounted. Returns the number of files that lost written data since it was
    /// mounted; the log names them.
    pub async fn ended(&mut self) -> io::Result<usize> {
        let result = (&mut self.ended).await.map_err(io::Error::other).flatten();
        // Written data is stored even if serving the kernel failed.
        let lost_files = self.store_remaining_data().await;
        result.map(|()| lost_files)
    }

    async fn store_remaining_data(&self) -> usize {
        self.files.accesses.flush().await;
        let lost_files = self.files.write_back.drain().await;
        // The log and the exit code report the losses even if this fails.
        let _ = tokio::time::timeout(
            LOSS_REPORT_TIMEOUT,
            self.files.write_back.losses().publish(&self.files.client, &self.description),
        )
        .await;
        lost_files
    }

    /// Returns whether a keeper holds the mount, so that it can be [handed over](Self::hand_over).
    pub fn is_kept(&self) -> bool {
        self.keeper.as_ref().is_some_and(KeeperLink::is_kept)
    }

    /// Stops serving, stores all data, and leaves the mount to a successor. The process must end afterwards. Returns the same as
    /// [`Self::ended`].
    pub async fn hand_over(self) -> usize {
        // Most data is stored first, while programs are still served.
        self.files.write_back.drain().await;
        let coherence = self.files.coherence.clone();
        drop(
            tokio::time::timeout(HANDOVER_TIMEOUT, tokio::task::spawn_blocking(move || coherence.stop_notices())).await,
        );
        let close_result =
            tokio::time::timeout(HANDOVER_TIMEOUT, self.intake.close(self.point.clone(), self.threads)).await;
        let lost_files = self.store_remaining_data().await;
        if let Some(writers) = self.files.writers.as_ref().filter(|_| close_result.is_ok() && lost_files == 0) {
            writers.erase_own_handles();
        }
        lost_files
    }

    /// Stores all dirty data and unmounts lazily. Programs with open files are served for at most [`UNMOUNT_TIMEOUT`],
    /// and get errors when this process ends. Returns the same as [`Self::ended`].
    pub async fn unmount(mut self) -> io::Result<usize> {
        // Store first, so that nothing is lost if this process is killed while it waits.
        self.files.write_back.drain().await;
        let point = self.point.clone();
        run_blocking(move || detach(&point)).await?;
        match tokio::time::timeout(UNMOUNT_TIMEOUT, self.ended()).await {
            Ok(result) => result,
            Err(_) => {
                tracing::warn!(point = %self.point.display(), "unmounting while programs still use files; they will get errors");
                Ok(self.files.write_back.drain().await)
            }
        }
    }
}

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

/// Mounts the file system, or resumes the mount of a predecessor.
fn connect(
    filesystem: MountedFilesystem,
    point: &Path,
    config: fuser::Config,
    succession: Option<Succession>,
) -> io::Result<(Session<MountedFilesystem>, Option<KeeperLink>)> {
    let offer = filesystem.offer.clone();
    let session = match succession.as_ref().and_then(|succession| succession.inherited.as_ref()) {
        Some(inherited) => connection::resume(filesystem, &inherited.connection, inherited.offer, config)?,
        None => Session::new(filesystem, point, &config)?,
    };
    let offer = *offer.get().expect("the handshake is complete");
    let keeper = succession.map(|succession| succession.deposit(&session, offer)).transpose()?;
    Ok((session, keeper))
}

/// Checks the prerequisites of mounting, so that the error names the cause instead of a failed system call.
fn check_prerequisites() -> Result<(), MountError> {
    if !Path::new("/dev/fuse").exists() {
        return Err(MountError::NoDevice);
    }
    File::options().read(true).write(true).open("/dev/fuse").map_err(MountError::Device)?;
    let paths = std::env::var_os("PATH").unwrap_or_default();
    let has_helper = || std::env::split_paths(&paths).any(|directory| directory.join(HELPER).exists());
    if !rustix::process::geteuid().is_root() && !has_helper() {
        return Err(MountError::NoHelper);
    }
    Ok(())
}

fn fuser_config(options: &FuseOptions, is_root: bool) -> fuser::Config {
    let mut config = fuser::Config::default();
    let select_option = |feature, enabled_option, disabled_option| {
        // fusermount3 grants other users neither privileges nor devices, and prints a warning if they are requested.
        let is_allowed = is_root || feature == DisabledFeature::Programs;
        if !is_allowed || options.refused.contains(&feature) { disabled_option } else { enabled_option }
    };
    config.mount_options = vec![
        MountOption::FSName(options.device.clone().unwrap_or_else(|| format!("{}:{}", options.source, options.subdir))),
        // `Subtype` would reach the kernel only when the helper mounts.
        MountOption::CUSTOM("subtype=ashlar".to_owned()),
        select_option(DisabledFeature::Privileges, MountOption::Suid, MountOption::NoSuid),
        select_option(DisabledFeature::Devices, MountOption::Dev, MountOption::NoDev),
        select_option(DisabledFeature::Programs, MountOption::Exec, MountOption::NoExec),
        if options.read_only { MountOption::RO } else { MountOption::RW },
    ];
    if !options.has_cluster_groups() {
        // The kernel checks permissions too, and rejects what it can without a request.
        config.mount_options.push(MountOption::DefaultPermissions);
    }
    config.acl = if options.allow_other { SessionACL::All } else { SessionACL::Owner };
    config.n_threads = Some(options.threads);
    config.clone_fd = options.threads > 1;
    config
}
