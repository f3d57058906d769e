//! `ashlar hdfs`: runs an HDFS gateway. Also sets one up for `quickstart` and for a namenode.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use hdfs_gateway::{EmbeddedGateway, HdfsGateway, HdfsSettings, HdfsStartError};
use namenode::Namenode;

use super::ServerArgs;
use crate::base::exit::CliError;
use crate::base::readiness;
use crate::base::stop::ShutdownSignal;
use crate::config;
use crate::init::hdfs_files;

pub(crate) async fn run(args: ServerArgs) -> Result<(), CliError> {
    let (file, path) = args.load("hdfs")?;
    let namenodes = file.required_namenodes(&path)?;
    let Some(settings) = file.hdfs else { return Err(file.wrong_role_error(&path, "hdfs").into()) };
    if settings.in_namenode {
        let path = path.display();
        return Err(CliError::Usage(format!("{path} sets hdfs.in_namenode, so `ashlar namenode` runs this gateway")));
    }
    let mut stop = ShutdownSignal::listen()?;
    let gateway = stop.run_startup(start(settings, client::Config { namenodes, ..file.client })).await?;
    readiness::announce("hdfs", "gateway", gateway.address())?;
    let reason = stop.recv().await;
    tracing::info!(reason, "stopping");
    gateway.shutdown().await;
    Ok(())
}

async fn start(settings: HdfsSettings, config: client::Config) -> Result<HdfsGateway, CliError> {
    HdfsGateway::start(settings, config).await.map_err(start_error)
}

fn start_error(error: HdfsStartError) -> CliError {
    CliError::Failed(format!("hdfs gateway: {error}"))
}

/// Starts the gateway of a namenode, if configured.
pub(super) async fn embed(
    settings: Option<HdfsSettings>,
    server: &Namenode,
    config: client::Config,
) -> Result<Option<EmbeddedGateway>, CliError> {
    let Some(settings) = settings.filter(|settings| settings.in_namenode) else { return Ok(None) };
    EmbeddedGateway::start(settings, config, server.local()).await.map(Some).map_err(start_error)
}

/// Returns the directory for `HADOOP_CONF_DIR`.
pub(crate) fn hadoop_directory(dir: &Path) -> PathBuf {
    dir.join("hadoop")
}

/// Starts the gateway of a quickstart cluster, and writes the configuration for Hadoop clients.
pub(crate) async fn quickstart(
    dir: &Path,
    listen: SocketAddr,
    client: client::Config,
) -> Result<HdfsGateway, CliError> {
    let path = hdfs_files::node_file(dir);
    let file = config::load(&path, &[])?;
    let Some(settings) = file.hdfs else { return Err(file.wrong_role_error(&path, "hdfs").into()) };
    let gateway =
        start(HdfsSettings { listen, ..settings }, client::Config { user: file.client.user, ..client.clone() }).await?;
    let written = write_hadoop_files(&hadoop_directory(dir), gateway.address(), client).await;
    match written {
        Ok(()) => Ok(gateway),
        Err(failure) => {
            gateway.shutdown().await;
            Err(failure)
        }
    }
}

async fn write_hadoop_files(directory: &Path, mut address: SocketAddr, config: client::Config) -> Result<(), CliError> {
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    // Hadoop clients send their own default replication with each file, so configure them with the cluster's.
    let client = client::Client::connect(config).await?;
    let replication = client.defaults().replication;
    client.close().await?;
    fs::create_dir_all(directory).map_err(|error| CliError::local(directory, &error))?;
    let core = [("fs.defaultFS", format!("hdfs://{address}"))];
    // `hdfs fsck` uses the HTTP address.
    let hdfs = [("dfs.replication", replication.to_string()), ("dfs.namenode.http-address", address.to_string())];
    for (file, properties) in [("core-site.xml", &core[..]), ("hdfs-site.xml", &hdfs)] {
        let property = |(name, value): &(&str, String)| {
            format!("  <property><name>{name}</name><value>{value}</value></property>\n")
        };
        let properties: String = properties.iter().map(property).collect();
        let text = format!(
            "<?xml version=\"1.0\"?>\n<!-- Written at each start of ashlar quickstart. -->\n<configuration>\n{properties}</configuration>\n"
        );
        fs::write(directory.join(file), text).map_err(|error| CliError::local(directory, &error))?;
    }
    Ok(())
}
