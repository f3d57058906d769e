//! `ashlar server`: an S3 store on one machine, with the command line and the variables of a container of MinIO.
//!
//! The gateway starts last, so that a health check succeeds only once the keys and buckets exist.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};

use access_keys::SealingKey;
use client::{Client, User};
use s3_gateway::{Compatibility, S3Gateway, S3Settings};
use types::Code;

use super::quickstart::{QuickstartCluster, QuickstartOptions};
use super::server_environment::ServerEnvironment;
use super::{LOG_DEFAULT, s3, superuser};
use crate::base::exit::{CliError, print_error};
use crate::base::logging::{self, LogFormat};
use crate::base::new_file::create_atomically;
use crate::base::output::CommandOutput;
use crate::base::stop::ShutdownSignal;
use crate::config;
use crate::init::keys::CLUSTER_KEY;
use crate::init::layout::{self, ClusterLayout};
use crate::init::s3_files;
use crate::provision::{Declaration, Provisioner};

/// The file with the id of the root key of the last start.
const ROOT_KEY_FILE: &str = "root-key-id";

#[derive(Debug, clap::Args)]
#[command(
    after_help = "ASHLAR_ROOT_KEY and ASHLAR_ROOT_SECRET are the key of the superuser, and ASHLAR_BUCKETS lists buckets to create. They \
                        fall back to MINIO_ROOT_USER, MINIO_ROOT_PASSWORD and MINIO_DEFAULT_BUCKETS."
)]
pub(crate) struct SingleServerArgs {
    /// Directory of the data: created at the first start, and reused afterwards
    #[arg(value_parser = parse_directory)]
    dir: PathBuf,
    /// Address of S3; without a host, all addresses of this machine
    #[arg(long, value_name = "[HOST]:PORT", default_value = ":9000", value_parser = parse_address)]
    address: SocketAddr,
    /// Accepted for the sake of MinIO's command lines, and not used
    #[arg(long, value_name = "ADDR")]
    console_address: Option<String>,
    /// Also apply this file at each start, as `admin apply` does
    #[arg(long, value_name = "FILE")]
    apply: Option<PathBuf>,
    /// File with the master key for encryption at rest, as `openssl rand -hex 32` prints it; needed at every start
    #[arg(long, value_name = "PATH")]
    master_key_file: Option<PathBuf>,
    /// Log level: error, warn, info, debug, trace, or levels by module [default: RUST_LOG, or warn]
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
}

/// Removes the name of the program from `minio server ...`, which the entry point of MinIO's image accepts too.
pub(crate) fn without_program_name(mut argv: Vec<OsString>) -> Vec<OsString> {
    if matches!(&argv[..], [_, program, command, ..] if program == "minio" && command == "server") {
        argv.remove(1);
    }
    argv
}

fn parse_directory(text: &str) -> Result<PathBuf, String> {
    if text.contains("://") || (text.contains('{') && text.contains("...")) {
        return Err("give one local directory; for several disks or machines, see `ashlar init`".to_owned());
    }
    Ok(text.into())
}

fn parse_address(text: &str) -> Result<SocketAddr, String> {
    let address = match text.strip_prefix(':') {
        Some(port) => port.parse().ok().map(|port: u16| (Ipv4Addr::UNSPECIFIED, port).into()),
        None => text.to_socket_addrs().ok().and_then(|mut addresses| addresses.next()),
    };
    address.ok_or_else(|| "write :PORT or HOST:PORT".to_owned())
}

pub(crate) async fn run(args: SingleServerArgs) -> Result<(), CliError> {
    if args.dir.join(".minio.sys").exists() {
        return Err(CliError::Usage(format!(
            "{}: holds the data of MinIO, whose format Ashlar does not read; start on a new volume, and copy the data from the running \
             MinIO with `ashlar import s3`",
            args.dir.display()
        )));
    }
    let variables =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let environment = ServerEnvironment::parse(&variables.collect())?;
    let declared = args.apply.as_deref().map(Declaration::load).transpose()?;
    let default_level = LOG_DEFAULT.replacen("info", "warn", 1);
    logging::to_stderr(logging::filter(args.log_level.as_deref(), None, &default_level)?, LogFormat::Auto);
    let unused =
        environment.unused.iter().map(String::as_str).chain(args.console_address.as_ref().map(|_| "--console-address"));
    unused.for_each(|name| print_error(&format!("warning: {name} has no effect")));
    let dir = layout::create_dir(&args.dir)?;
    let mut stop = ShutdownSignal::listen()?;
    let options = QuickstartOptions::single_node(dir.clone(), args.master_key_file);
    let mut cluster = stop.run_startup(QuickstartCluster::start(options)).await?;
    let startup = Box::pin(start_gateway(&dir, cluster.client_config(), args.address, &environment, declared.as_ref()));
    let result = match stop.run_startup(startup).await {
        Ok(gateway) => {
            // A closed output must not stop the store.
            drop(announce(&dir, &gateway));
            let result = tokio::select! {
                (name, reason) = cluster.failed() => Err(CliError::Failed(format!("{name} failed: {reason}"))),
                _ = stop.recv() => Ok(()),
            };
            gateway.shutdown().await;
            result
        }
        Err(failure) => Err(failure),
    };
    cluster.shutdown().await.and(result)
}

async fn start_gateway(
    dir: &Path,
    config: client::Config,
    address: SocketAddr,
    environment: &ServerEnvironment,
    declared: Option<&Declaration>,
) -> Result<S3Gateway, CliError> {
    let settings = gateway_settings(dir, address, environment)?;
    let sealing_key = SealingKey::load(&settings.secrets_key).map_err(|error| CliError::Failed(error.to_string()))?;
    superuser::grant_to_current_user(config.clone()).await?;
    let client =
        Client::connect(client::Config { user: User { uid: 0, gid: 0, groups: Vec::new() }, ..config.clone() }).await?;
    let provisioner = Provisioner::new(&client, client.admin(), Some(sealing_key), &settings.root)?;
    // The file comes first, because it may give an owner to a bucket that the variables name too.
    for declaration in declared.into_iter().chain([&environment.declaration]) {
        let changes = provisioner.plan(declaration).await?;
        if declaration.keys.contains_key(&environment.root_key) {
            retire_previous_key(&client, dir, &environment.root_key).await?;
        }
        for change in changes {
            provisioner.execute(&change).await?;
            drop(CommandOutput::stdout().line(change.to_string()));
        }
    }
    client.close().await?;
    s3::start(settings, config).await
}

/// Returns the settings of `node-s3.toml`, whose defaults are those of MinIO here.
fn gateway_settings(dir: &Path, listen: SocketAddr, environment: &ServerEnvironment) -> Result<S3Settings, CliError> {
    s3_files::prepare(dir, &ClusterLayout::load(dir)?.preamble(s3_files::FILE_HEADING, CLUSTER_KEY))?;
    let path = s3_files::node_file(dir);
    let is_set = |name: &str| {
        std::env::var_os(format!("ASHLAR_S3__{}", name.to_ascii_uppercase())).is_some()
            || std::fs::read_to_string(&path)
                .ok()
                .and_then(|text| text.parse::<toml::Table>().ok())
                .is_some_and(|file| file.get("s3").is_some_and(|s3| s3.get(name).is_some()))
    };
    let mut flags = Vec::new();
    if !is_set("plain_from") && !is_set("tls") {
        flags.push("s3.plain_from=0.0.0.0/0,::/0".parse().expect("the override is valid"));
    }
    let file = config::load(&path, &flags)?;
    let Some(mut settings) = file.s3 else { return Err(file.wrong_role_error(&path, "s3").into()) };
    if !is_set("compatibility") {
        settings.compatibility = Compatibility::Minio;
    }
    settings.listen = listen;
    settings.region = environment.region.clone().unwrap_or(settings.region);
    settings.domains.extend_from_slice(&environment.domains);
    Ok(settings)
}

/// Removes the root key of the last start if the variables name another one, and then records the new id.
async fn retire_previous_key(client: &Client, dir: &Path, id: &str) -> Result<(), CliError> {
    let path = dir.join(ROOT_KEY_FILE);
    match std::fs::read_to_string(&path) {
        Ok(previous) if previous == id => return Ok(()),
        Ok(previous) => match client.objects().remove_access_key(&previous).await {
            Err(error) if error.code() != Code::NotFound => return Err(error.into()),
            Ok(()) | Err(_) => {}
        },
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(CliError::local(&path, &error)),
    }
    // The id must be durable before its key exists, or a later change would leave that key valid.
    let write = |path: &Path| {
        let mut file = std::fs::File::create_new(path)?;
        std::io::Write::write_all(&mut file, id.as_bytes()).and_then(|()| file.sync_all())
    };
    let written = create_atomically(&path, true, write).and_then(|()| std::fs::File::open(dir)?.sync_all());
    written.map_err(|error| CliError::local(&path, &error))
}

fn announce(dir: &Path, gateway: &S3Gateway) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    let scheme = if gateway.certificate().is_some() { "https" } else { "http" };
    out.line(format!("S3 is at {scheme}://{}", gateway.address()))?;
    out.line(format!("all data is in {}, so it is lost if that disk fails", dir.display()))?;
    out.line(format!(
        "administer it with: ashlar admin status --config {}",
        types::shell_word(&layout::client_file(dir).display().to_string())
    ))?;
    out.line("ashlar is ready")?;
    out.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_of_minio_are_understood_or_explained() {
        assert_eq!(parse_address(":9000"), Ok(([0, 0, 0, 0], 9000).into()));
        assert_eq!(parse_address("127.0.0.1:1"), Ok(([127, 0, 0, 1], 1).into()));
        assert!(["9000", ":", ":x", ":70000"].into_iter().all(|text| parse_address(text).is_err()));
        assert!(["/data{1...4}", "http://minio1/data"].into_iter().all(|text| parse_directory(text).is_err()));
        let argv = ["ashlar", "minio", "server", "/data"].map(OsString::from).to_vec();
        assert_eq!(without_program_name(argv), ["ashlar", "server", "/data"]);
    }
}
