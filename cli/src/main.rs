//! The `ashlar` command: every role of the system, and what people do with it.
//!
//! Names, files, JSON keys and exit codes are an interface: scripts depend on them (see `docs/operations/cli.md`).

#![cfg_attr(not(feature = "servers"), expect(dead_code, reason = "some shared helpers are only used by servers"))]

mod admin;
mod allocator;
mod args;
mod base;
#[cfg(feature = "servers")]
mod bench;
mod cluster;
mod config;
mod copy;
mod csi;
mod csi_mounts;
mod fs;
#[cfg(feature = "servers")]
mod init;
mod manual;
mod mirror;
mod mount;
mod nbd;
mod object;
#[cfg(feature = "servers")]
mod serve;

use std::process::ExitCode;
use std::time::Duration;

use clap::{CommandFactory as _, Parser as _};

use args::{Arguments, Command};
use base::exit::{self, Failure};
use base::logging;

/// How long threads that are still reading or writing files may take to clean up at the end.
const CLEAN_UP: Duration = Duration::from_secs(2);

fn main() -> ExitCode {
    let arguments = Arguments::parse_from(mount::helper_arguments(std::env::args_os().collect()));
    #[cfg(feature = "servers")]
    if matches!(arguments.command, Command::S3(_) | Command::Hdfs(_)) {
        allocator::release_memory_early();
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return Failure::Failed(format!("cannot start: {}", exit::reason(&error))).exit(),
    };
    let done = runtime.block_on(run(arguments.command));
    runtime.shutdown_timeout(CLEAN_UP);
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.exit(),
    }
}

async fn run(command: Command) -> Result<(), Failure> {
    match command {
        #[cfg(feature = "servers")]
        Command::Quickstart(args) => serve::quickstart::run(args).await,
        #[cfg(feature = "servers")]
        Command::Init(args) => init::command::run(&args).await,
        #[cfg(feature = "servers")]
        Command::Prepare(args) => init::prepare::run(args).await,
        #[cfg(feature = "servers")]
        Command::Namenode(args) => serve::namenode::run(args).await,
        #[cfg(feature = "servers")]
        Command::Datanode(args) => serve::datanode::run(args).await,
        #[cfg(feature = "servers")]
        Command::Restore(args) => serve::restore::run(args).await,
        #[cfg(feature = "servers")]
        Command::S3(args) => serve::s3::run(args).await,
        #[cfg(feature = "servers")]
        Command::Hdfs(args) => serve::hdfs::run(args).await,
        Command::Mount(args) => mount::run(args).await,
        Command::Nbd(args) => nbd::run(args).await,
        Command::Csi(args) => csi::run(args).await,
        Command::CsiMounts(args) => csi_mounts::run(args).await,
        Command::Completions(args) => manual::completions(&args, Arguments::command()),
        Command::Man(args) => manual::pages(&args, Arguments::command()),
        Command::Fs(args) => {
            log_for_clients()?;
            fs::run(args).await
        }
        Command::Object(args) => {
            log_for_clients()?;
            object::run(args).await
        }
        Command::Mirror(args) => {
            log_for_clients()?;
            mirror::run(args).await
        }
        Command::Admin(args) => {
            log_for_clients()?;
            admin::run(args).await
        }
        #[cfg(feature = "servers")]
        Command::Bench(args) => {
            log_for_clients()?;
            let named = args.cluster.named()?;
            // It ends by itself on Ctrl-C, to clean up what it made.
            Ok(bench::run(args.bench, named, args.json).await?)
        }
    }
}

/// A command that people wait for says what matters itself: its log is for those who ask for it.
fn log_for_clients() -> Result<(), Failure> {
    logging::to_stderr(logging::filter(None, None, "off")?, logging::LogFormat::Auto);
    Ok(())
}
