//! `ashlar mount`: mounts a directory of the cluster through FUSE.

mod background;
mod options;

use std::ffi::OsString;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use client::Client;
use fuse_mount::{FuseOptions, Mount};

use crate::base::exit::CliError;
use crate::base::logging;
use crate::base::output::CommandOutput;
use crate::base::stop::ShutdownSignal;
use crate::cluster::args::ClusterArgs;
use options::MountOption;

/// The prefix of the line that reports a successful mount. Scripts and the daemon's parent wait for it.
const READY_PREFIX: &str = "mounted on ";

/// The default log filter. `fuser` is off, because it logs an error for every external unmount.
const LOG_DEFAULT: &str = "warn,fuser=off";

#[derive(Debug, clap::Args)]
pub(crate) struct MountArgs {
    /// Mount point: an empty local directory
    #[arg(value_name = "MOUNTPOINT")]
    point: PathBuf,
    /// Mount this directory of the namespace instead of its root
    #[arg(long, value_name = "PATH")]
    subdir: Option<String>,
    /// Comma-separated options: durability=fsync (fast changes that are durable after fsync, as on a local disk), ro, sync, allow_other,
    /// root_squash, path_checks=kernel, groups=cluster, lost_locks=mount, offsets=short, timeout=60s, attr_timeout=60s, write_memory=256MiB, threads=4,
    /// subdir=/path, cluster=host:port, config=FILE, log_file=FILE, keeper=SOCKET
    #[arg(short = 'o', value_name = "OPTIONS", value_delimiter = ',')]
    options: Vec<MountOption>,
    /// Stay in the foreground, until Ctrl-C or an unmount
    #[arg(short, long)]
    foreground: bool,
    /// Log file of the background process; by default the system log
    #[arg(long, value_name = "FILE")]
    log_file: Option<PathBuf>,
    /// Run as the background process
    #[arg(long, hide = true)]
    detached: bool,
    /// Only validate the command line, as `mount -f` does
    #[arg(long, hide = true)]
    fake: bool,
    /// Device name that was passed to mount(8), for the mount table
    #[arg(long, hide = true)]
    device: Option<String>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

/// Translates the command line of a mount(8) helper into an `ashlar mount` command. Returns any other command line
/// unchanged.
///
/// The syntax is `mount.ashlar CLUSTER[:/DIRECTORY] MOUNTPOINT [-sfnv] [-N NAMESPACE] [-o OPTIONS] [-t TYPE]`.
pub(crate) fn helper_arguments(argv: Vec<OsString>) -> Vec<OsString> {
    let program = argv.first().map(Path::new).and_then(Path::file_name);
    // For the type `fuse.ashlar`, which the mount table shows, the helper of fuse3 runs `ashlar DEVICE MOUNTPOINT -o OPTIONS`.
    let is_from_fuse = matches!(&argv[..], [_, device, _, flag, _]
        if flag == "-o" && device.to_str().is_some_and(|device| device.contains(':') && !device.starts_with('-')));
    if program != Some("mount.ashlar".as_ref()) && !is_from_fuse {
        return argv;
    }
    let mut arguments = vec!["ashlar".into(), "mount".into()];
    let mut remaining_args = argv.into_iter().skip(1);
    let mut positionals = 0;
    while let Some(argument) = remaining_args.next() {
        match argument.to_str() {
            Some("-o") => arguments.extend(["-o".into()].into_iter().chain(remaining_args.next())),
            // The process is already in that mount namespace, and the type is implied.
            Some("-N" | "-t") => drop(remaining_args.next()),
            // These flags concern mtab and verbosity, and may be combined. Only `-f` has an effect.
            Some(flags) if flags.starts_with('-') && flags.chars().skip(1).all(|flag| "sfnv".contains(flag)) => {
                if flags.contains('f') {
                    arguments.push("--fake".into());
                }
            }
            _ => {
                if positionals == 0 {
                    arguments.extend(["--device".into(), argument.clone()]);
                }
                match argument.to_str().and_then(|argument| argument.split_once(":/")) {
                    // This is the form that /proc/mounts shows.
                    Some((cluster, directory)) if positionals == 0 => {
                        let subdir = format!("--subdir=/{directory}");
                        arguments.extend(["--cluster".into(), cluster.into(), subdir.into()]);
                    }
                    _ => {
                        if positionals == 0 {
                            arguments.push("--cluster".into());
                        }
                        arguments.push(argument);
                    }
                }
                positionals += 1;
            }
        }
    }
    arguments
}

pub(crate) async fn run(mut args: MountArgs) -> Result<(), CliError> {
    let mut options = FuseOptions { device: args.device.clone(), ..FuseOptions::default() };
    let mut cluster = Vec::new();
    for option in &args.options {
        match option {
            MountOption::Config(path) => args.cluster.use_file(path.clone()),
            MountOption::LogFile(path) => args.log_file = Some(path.clone()),
            option => option.apply(&mut options, &mut cluster),
        }
    }
    if let Some(subdir) = &args.subdir {
        options.subdir = options::path(subdir).map_err(CliError::Usage)?;
    }
    if !cluster.is_empty() {
        args.cluster.set_default_addresses(&cluster.join(","));
    }
    // Validate before starting the daemon, so that usage errors get their own exit code.
    let config = args.cluster.client_config()?;
    options.source = config.namenodes.join(",");
    if !args.options.iter().any(|option| matches!(option, MountOption::Timeout(_))) {
        options.timeout = config.op_timeout;
    }
    if args.fake {
        return Ok(());
    }
    if args.options.contains(&MountOption::Remount) {
        return options::remount(&args.point, &options);
    }
    // With a keeper, a stat could block on a mount that is waiting for its next daemon.
    if options.keeper.is_none()
        && let Err(error) = std::fs::symlink_metadata(&args.point)
        && error.kind() == ErrorKind::NotFound
    {
        return Err(CliError::Failed(format!(
            "{}: no such directory; create it first, with mkdir -p",
            args.point.display()
        )));
    }
    if !args.foreground {
        return background::start(args.log_file.as_deref());
    }
    if args.detached {
        background::start_session()?;
    }
    match &args.log_file {
        Some(path) => {
            let file = std::fs::File::options().create(true).append(true).open(path);
            let file = file.map_err(|error| CliError::local(path, &error))?;
            logging::to_file(file, logging::filter(None, None, LOG_DEFAULT)?);
        }
        None if args.detached => logging::to_system_log(logging::filter(None, None, LOG_DEFAULT)?),
        None => logging::to_stderr(logging::filter(None, None, LOG_DEFAULT)?, logging::LogFormat::Auto),
    }
    serve(&args, options).await
}

/// Mounts, reports readiness, and serves until the file system is unmounted or a signal arrives.
async fn serve(args: &MountArgs, options: FuseOptions) -> Result<(), CliError> {
    let mut stop = ShutdownSignal::listen()?;
    let client = stop.run_startup(args.cluster.connect()).await?;
    let mut active_mount = ActiveMount::new(client, &args.point, options).await?;
    if args.detached {
        background::clear_parent_death_signal()?;
    }
    let mut out = CommandOutput::stdout();
    match out.line(format!("{READY_PREFIX}{}", args.point.display())).and_then(|()| out.flush()) {
        // The parent has stopped waiting for the mount.
        Err(CliError::OutputClosed) if args.detached => return active_mount.unmount().await,
        Ok(()) | Err(CliError::OutputClosed) => {}
        Err(failure) => return Err(failure),
    }
    if args.detached {
        background::detach_stdio(args.log_file.is_some())?;
    }
    tokio::select! {
        result = active_mount.ended() => return result,
        reason = stop.recv() => tracing::info!(reason, "stopping"),
    }
    if active_mount.mount.is_kept() {
        let point = active_mount.mount.point().to_owned();
        return close_and_report(&point, Ok(active_mount.mount.hand_over().await), &active_mount.client).await;
    }
    active_mount.unmount().await
}

/// A mount with its dedicated client.
#[derive(Debug)]
pub(crate) struct ActiveMount {
    mount: Mount,
    client: Client,
}

impl ActiveMount {
    pub(crate) async fn new(client: Client, mountpoint: &Path, options: FuseOptions) -> Result<Self, CliError> {
        // This process may change its directory later.
        let mountpoint = std::path::absolute(mountpoint).map_err(|error| CliError::local(mountpoint, &error))?;
        let mount = Mount::new(client.clone(), &mountpoint, options).await;
        let mount = mount.map_err(|error| CliError::Failed(error.to_string()))?;
        Ok(Self { mount, client })
    }

    /// Waits for an external unmount. Fails if any data could not be stored.
    pub(crate) async fn ended(&mut self) -> Result<(), CliError> {
        let lost_files = self.mount.ended().await;
        close_and_report(self.mount.point(), lost_files, &self.client).await
    }

    /// Flushes pending writes and unmounts. Fails if any data could not be stored while it was mounted.
    pub(crate) async fn unmount(self) -> Result<(), CliError> {
        let mountpoint = self.mount.point().to_owned();
        let lost_files = self.mount.unmount().await;
        close_and_report(&mountpoint, lost_files, &self.client).await
    }
}

async fn close_and_report(
    mountpoint: &Path,
    lost_files: std::io::Result<usize>,
    client: &Client,
) -> Result<(), CliError> {
    let lost_files = lost_files.map_err(|error| CliError::local(mountpoint, &error))?;
    if let Err(error) = client.close().await {
        tracing::debug!(%error, "cannot close the session");
    }
    match lost_files {
        0 => Ok(()),
        files => Err(CliError::Failed(format!(
            "{}: {files} written files or deferred changes could not be stored; the log names them",
            mountpoint.display()
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_helper_arguments_are_translated() {
        let split_args = |text: &str| text.split(' ').map(OsString::from).collect::<Vec<_>>();
        let helper = split_args("/sbin/mount.ashlar h:1,h:2 /mnt/a -n -o rw,_netdev");
        assert_eq!(
            helper_arguments(helper),
            split_args("ashlar mount --device h:1,h:2 --cluster h:1,h:2 /mnt/a -o rw,_netdev")
        );
        // As mount(8) of util-linux 2.39 and later calls it, for `mount -f -t fuse.ashlar`.
        let helper = split_args("/sbin/mount.ashlar h:1 /mnt/a -sfv -N /proc/1/ns/mnt -o rw -t fuse.ashlar");
        assert_eq!(helper_arguments(helper), split_args("ashlar mount --device h:1 --cluster h:1 /mnt/a --fake -o rw"));
        let helper = split_args("/sbin/mount.ashlar h:1,h:2:/data /mnt/a -o rw");
        assert_eq!(
            helper_arguments(helper),
            split_args("ashlar mount --device h:1,h:2:/data --cluster h:1,h:2 --subdir=/data /mnt/a -o rw")
        );
        let helper = split_args("ashlar h:1 /mnt/a -o remount,ro");
        assert_eq!(
            helper_arguments(helper),
            split_args("ashlar mount --device h:1 --cluster h:1 /mnt/a -o remount,ro")
        );
        let direct = split_args("ashlar mount /mnt/a -o ro");
        assert_eq!(helper_arguments(direct.clone()), direct);
    }
}
