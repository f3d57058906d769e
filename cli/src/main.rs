//! The `ashlar` binary: all server roles and all client commands.
//!
//! Command names, files, JSON keys and exit codes are a stable interface for scripts (see `docs/operations/cli.md`).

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
mod import;
#[cfg(feature = "servers")]
mod init;
mod login;
mod manual;
mod mirror;
mod mount;
mod nbd;
mod object;
mod provision;
#[cfg(feature = "servers")]
mod serve;

use std::process::ExitCode;
use std::time::Duration;

use clap::{CommandFactory as _, Parser as _};

use args::{CliArgs, CliCommand};
use base::exit::{self, CliError};
use base::logging;

/// How long blocking file I/O may take to finish when the process exits.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

fn main() -> ExitCode {
    let argv = mount::helper_arguments(std::env::args_os().collect());
    #[cfg(feature = "servers")]
    let argv = serve::server::without_program_name(argv);
    let arguments = CliArgs::parse_from(argv);
    // `login` starts a browser, which would inherit the limit.
    if !matches!(arguments.command, CliCommand::Login(_)) {
        descriptors::claim_all();
    }
    #[cfg(feature = "servers")]
    if matches!(arguments.command, CliCommand::S3(_) | CliCommand::Hdfs(_)) {
        allocator::release_memory_early();
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return CliError::Failed(format!("cannot start: {}", exit::reason(&error))).exit(),
    };
    let result = runtime.block_on(run(arguments.command));
    runtime.block_on(config::logins::finish());
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.exit(),
    }
}

async fn run(command: CliCommand) -> Result<(), CliError> {
    match command {
        #[cfg(feature = "servers")]
        CliCommand::Quickstart(args) => serve::quickstart::run(args).await,
        #[cfg(feature = "servers")]
        CliCommand::Server(args) => serve::server::run(args).await,
        #[cfg(feature = "servers")]
        CliCommand::Init(args) => init::command::run(&args).await,
        #[cfg(feature = "servers")]
        CliCommand::Prepare(args) => init::prepare::run(args).await,
        #[cfg(feature = "servers")]
        CliCommand::Namenode(args) => serve::namenode::run(args).await,
        #[cfg(feature = "servers")]
        CliCommand::Datanode(args) => serve::datanode::run(args).await,
        #[cfg(feature = "servers")]
        CliCommand::Restore(args) => serve::restore::run(args).await,
        #[cfg(feature = "servers")]
        CliCommand::S3(args) => serve::s3::run(args).await,
        #[cfg(feature = "servers")]
        CliCommand::Hdfs(args) => serve::hdfs::run(args).await,
        CliCommand::Mount(args) => mount::run(args).await,
        CliCommand::Nbd(args) => nbd::run(args).await,
        CliCommand::Csi(args) => csi::run(args).await,
        CliCommand::CsiMounts(args) => csi_mounts::run(args).await,
        CliCommand::Completions(args) => manual::completions(&args, CliArgs::command()),
        CliCommand::Man(args) => manual::pages(&args, CliArgs::command()),
        CliCommand::Login(args) => {
            init_client_logging()?;
            login::log_in(args).await
        }
        CliCommand::Logout(args) => {
            init_client_logging()?;
            login::log_out(args).await
        }
        CliCommand::Whoami(args) => {
            init_client_logging()?;
            login::whoami(args).await
        }
        CliCommand::Credentials(args) => {
            init_client_logging()?;
            login::credentials(args).await
        }
        CliCommand::Fs(args) => {
            init_client_logging()?;
            fs::run(args).await
        }
        CliCommand::Object(args) => {
            init_client_logging()?;
            object::run(args).await
        }
        CliCommand::Mirror(args) => {
            init_client_logging()?;
            mirror::run(args).await
        }
        CliCommand::Import(args) => {
            init_client_logging()?;
            import::run(args).await
        }
        CliCommand::Admin(args) => {
            init_client_logging()?;
            admin::run(args).await
        }
        #[cfg(feature = "servers")]
        CliCommand::Bench(args) => {
            init_client_logging()?;
            let cluster_config = args.cluster.explicit_config()?;
            // Benchmarks handle Ctrl-C themselves, so that they can clean up.
            Ok(bench::run(args.bench, cluster_config, args.json).await?)
        }
    }
}

/// Sets up logging for client commands. They print their own messages, so the log is off unless `RUST_LOG` is set.
fn init_client_logging() -> Result<(), CliError> {
    logging::to_stderr(logging::filter(None, None, "off")?, logging::LogFormat::Auto);
    Ok(())
}
