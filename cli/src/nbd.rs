//! `ashlar nbd`: serves files as block devices.

use std::path::PathBuf;
use std::time::Duration;

use client::Client;
use nbd_gateway::{ExportError, ListenAddress, NbdServer, ServerError, ServerSettings, TlsSettings};
use types::Code;

use crate::base::exit::{self, CliError};
use crate::base::logging::{self, LogFormat};
use crate::base::readiness;
use crate::base::stop::ShutdownSignal;
use crate::cluster::args::ClusterArgs;
use crate::cluster::remote::{self, RemotePath};
use crate::cluster::session;

const EXAMPLES: &str = "\
Examples:
  ashlar fs truncate --size 20GiB /disks/vm1     create a disk
  ashlar nbd /disks/vm1                          one disk, at nbd://127.0.0.1
  ashlar nbd /disks --listen ./disks.sock        every file of a directory, at nbd+unix:///vm1?socket=disks.sock";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct NbdArgs {
    /// File to serve, or directory whose files are served under their names
    #[arg(value_parser = remote::argument())]
    path: RemotePath,
    /// IP address and port, or path of a Unix socket; an address other than loopback needs --tls-client-ca
    #[arg(long, value_name = "ADDR|SOCKET", default_value = "127.0.0.1:10809")]
    listen: ListenAddress,
    /// Refuse writes; several read-only servers can serve one file
    #[arg(long)]
    read_only: bool,
    /// If another server has the file, wait until it stops or its session ends
    #[arg(long)]
    wait: bool,
    /// Fail a request that has not completed after this time
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = humantime::parse_duration)]
    timeout: Duration,
    /// Require TLS, with this certificate chain (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// Private key of the certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Require client certificates that one of these authorities has issued (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_client_ca: Option<PathBuf>,
    /// Log level: error, warn, info, debug, trace, or levels by module [default: RUST_LOG, or info]
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(crate) async fn run(args: NbdArgs) -> Result<(), CliError> {
    logging::to_stderr(logging::filter(args.log_level.as_deref(), None, "info")?, LogFormat::Auto);
    let identity = args.tls_cert.zip(args.tls_key).map(|(certificate, key)| TlsSettings { certificate, key });
    let tls = identity.map(|identity| identity.server_config(args.tls_client_ca.as_deref())).transpose();
    let settings = ServerSettings {
        path: args.path.path,
        listen: args.listen,
        read_only: args.read_only,
        wait: args.wait,
        timeout: args.timeout,
        tls: tls.map_err(|error| CliError::Usage(error.to_string()))?,
        authenticates_clients: args.tls_client_ca.is_some(),
    };
    let mut stop = ShutdownSignal::listen()?;
    let client = stop.run_startup(args.cluster.connect()).await?;
    let served = serve(&client, settings, &mut stop).await;
    session::close(&client).await;
    served
}

async fn serve(client: &Client, settings: ServerSettings, stop: &mut ShutdownSignal) -> Result<(), CliError> {
    let path = settings.path.to_string();
    let server = stop.run_startup(async { NbdServer::start(client, settings).await.map_err(to_cli_error) }).await?;
    readiness::announce("nbd", &path, server.address())?;
    let shutdown = async {
        let reason = stop.recv().await;
        tracing::info!(reason, "stopping");
    };
    server.run(shutdown).await.map_err(to_cli_error)
}

fn to_cli_error(error: ServerError) -> CliError {
    match error {
        ServerError::Unauthenticated(_) => {
            CliError::Usage(format!("{error}; add --tls-cert, --tls-key and --tls-client-ca"))
        }
        ServerError::Export(ExportError::Cluster(error)) => {
            exit::with_advice(&error, &[(Code::NotFound, "create a disk with `ashlar fs truncate --size SIZE PATH`")])
        }
        error => CliError::Failed(error.to_string()),
    }
}
