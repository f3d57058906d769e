//! `ashlar quickstart`: every role in one process, over real sockets and disks.
//!
//! Invariants:
//! 1. `ashlar is ready` is printed only after a write has gone through a whole pipeline.
//! 2. Every server that was started is stopped gracefully before the process exits, even if a later one fails to start.

use std::fs::File;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use client::Client;
use datanode::Datanode;
use futures::FutureExt as _;
use futures::future::{join_all, select_all};
use namenode::Namenode;
use prometheus_client::registry::Registry;
use s3_gateway::S3Gateway;
use web::HttpServer;

use super::{LOG_DEFAULT, hdfs, http, ready, s3, superuser};
use crate::base::exit::CliError;
use crate::base::logging;
use crate::base::output::{Align, CommandOutput, Table};
use crate::base::stop::ShutdownSignal;
use crate::config::{self, SettingOverride};
use crate::init::keys::CLUSTER_KEY;
use crate::init::layout::{self, ClusterLayout};
use crate::init::ports::{PortChoice, is_free};
use crate::init::{hdfs_files, s3_files};
use crate::mount::ActiveMount;

/// The size in bytes above which the log is rotated at startup.
const LOG_LIMIT: u64 = 64 << 20;
/// How long to wait for a server to stop before abandoning it.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, clap::Args)]
pub(crate) struct QuickstartArgs {
    /// Directory of the cluster: created at the first start, and reused afterwards
    #[arg(long, value_name = "DIR", default_value = "ashlar-data")]
    dir: PathBuf,
    /// Number of namenodes: 1, 3 or 5 [default: 3, or as in DIR]
    #[arg(long, value_name = "COUNT", value_parser = layout::namenode_count())]
    namenodes: Option<usize>,
    /// Number of datanodes [default: 3, or as in DIR]
    #[arg(long, value_name = "COUNT", value_parser = layout::datanode_count)]
    datanodes: Option<usize>,
    /// First of the consecutive ports for namenodes and then datanodes [default: those of the last start, or 8020.. and 9866.., or free ones]
    #[arg(long, value_name = "BASE")]
    ports: Option<u16>,
    /// Also serve S3 at this address, such as 127.0.0.1:9000; DIR/s3.env has the settings for S3 clients
    #[arg(long, value_name = "ADDR")]
    s3: Option<SocketAddr>,
    /// Also serve hdfs:// and WebHDFS at this address, such as 127.0.0.1:9820; DIR/hadoop has the settings for Hadoop
    #[arg(long, value_name = "ADDR")]
    hdfs: Option<SocketAddr>,
    /// Also mount the cluster on this directory, which is created if missing
    #[arg(long, value_name = "MOUNTPOINT")]
    mount: Option<PathBuf>,
    /// File with the master key for encryption at rest, as `openssl rand -hex 32` prints it; needed at every start
    #[arg(long, value_name = "PATH")]
    master_key_file: Option<PathBuf>,
    /// Log level for DIR/logs: error, warn, info, debug, trace, or levels by module [default: RUST_LOG, or info]
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
}

pub(crate) async fn run(args: QuickstartArgs) -> Result<(), CliError> {
    let dir = layout::create_dir(&args.dir)?;
    let lock = layout::lock(&dir)?;
    init_logging(&dir, args.log_level.as_deref())?;
    let ports = args.ports.map_or(PortChoice::WellKnown, PortChoice::From);
    let QuickstartArgs { namenodes, datanodes, s3, hdfs, mount: mountpoint, master_key_file, .. } = args;
    let options = QuickstartOptions {
        dir: dir.clone(),
        namenodes,
        datanodes,
        s3,
        hdfs,
        ports,
        settings: Vec::new(),
        master_key_file,
    };
    let mut stop = ShutdownSignal::listen()?;
    let mut cluster = stop.run_startup(QuickstartCluster::start_locked(options, lock)).await?;
    let mut active_mount = match mountpoint.as_deref() {
        Some(mountpoint) => match mount(&cluster, mountpoint).await {
            Ok(active_mount) => Some(active_mount),
            Err(failure) => {
                cluster.stop().await;
                return Err(failure);
            }
        },
        None => None,
    };
    let supergroup = superuser::grant_to_current_user(cluster.client_config()).await.unwrap_or_else(|failure| {
        // This is not fatal: the cluster still works.
        crate::base::exit::print_error(&format!("you are not a superuser of this cluster: {failure}"));
        None
    });
    match announce(&cluster, &dir, mountpoint.as_deref(), supergroup.as_deref()) {
        Ok(()) | Err(CliError::OutputClosed) => {}
        Err(failure) => return Err(failure),
    }
    let result = tokio::select! {
        (name, reason) = cluster.failed() => Err(CliError::Failed(format!("{name} failed: {reason}; see {}", dir.join("logs").display()))),
        reason = stop.recv() => {
            tracing::info!(reason, "stopping");
            Ok(())
        }
        failure = wait_for_mount_failure(&mut active_mount) => Err(failure),
    };
    // Unmount first, because flushing pending writes needs the servers.
    let unmount_result = match active_mount {
        Some(active_mount) => active_mount.unmount().await,
        None => Ok(()),
    };
    cluster.stop().await;
    result.and(unmount_result)
}

async fn mount(cluster: &QuickstartCluster, mountpoint: &Path) -> Result<ActiveMount, CliError> {
    // Check for `NotFound` only: a mount whose daemon was killed exists, but fails every call.
    if std::fs::symlink_metadata(mountpoint).is_err_and(|error| error.kind() == ErrorKind::NotFound) {
        std::fs::create_dir_all(mountpoint).map_err(|error| CliError::local(mountpoint, &error))?;
    }
    let config = cluster.client_config();
    let options = fuse_mount::FuseOptions { source: config.namenodes.join(","), ..fuse_mount::FuseOptions::default() };
    ActiveMount::new(Client::connect(config).await?, mountpoint, options).await
}

/// Waits for an external unmount, after which the cluster keeps running. Resolves only if the mount lost data.
async fn wait_for_mount_failure(active_mount: &mut Option<ActiveMount>) -> CliError {
    let result = match active_mount {
        Some(mount) => mount.ended().await,
        None => std::future::pending().await,
    };
    *active_mount = None;
    match result {
        Ok(()) => std::future::pending().await,
        Err(failure) => failure,
    }
}

fn init_logging(dir: &Path, level: Option<&str>) -> Result<(), CliError> {
    let logs = layout::create_log_dir(dir).map_err(|error| CliError::local(dir, &error))?;
    let path = logs.join("ashlar.log");
    let open = || {
        if std::fs::metadata(&path).is_ok_and(|log| log.len() > LOG_LIMIT) {
            std::fs::rename(&path, logs.join("ashlar.log.1"))?;
        }
        File::options().create(true).append(true).open(&path)
    };
    let file = open().map_err(|error| CliError::local(&path, &error))?;
    logging::to_file(file, logging::filter(level, None, LOG_DEFAULT)?);
    Ok(())
}

fn announce(
    cluster: &QuickstartCluster,
    dir: &Path,
    mountpoint: Option<&Path>,
    supergroup: Option<&str>,
) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    let mut table = Table::new(&[Align::Left, Align::Left, Align::Left]);
    for (name, address) in &cluster.addresses {
        table.row([name.split_at(2).1.parse::<u32>().map_or("", |_| role(name)), name, &address.to_string()]);
    }
    table.print(&mut out)?;
    out.line(format!("data and logs are in {}", dir.display()))?;
    out.line("use it from another terminal; Ctrl-C stops it:")?;
    out.line(format!("  export ASHLAR_CONFIG={}", layout::client_file(dir).display()))?;
    out.line("  ashlar fs ls /")?;
    if let Some(group) = supergroup {
        out.line(format!("you are its superuser, like all members of the group {group}"))?;
    }
    if let Some(mountpoint) = mountpoint {
        out.line(format!("its files are in {}", mountpoint.display()))?;
    }
    if let Some(gateway) = &cluster.gateway {
        out.line(format!("S3 clients find {} with", gateway.address()))?;
        out.line(format!("  . {}", dir.join("s3.env").display()))?;
    } else if let Some(address) = s3::last_address(dir) {
        out.line(format!("S3 is disabled in this run; enable it again with --s3 {address}"))?;
    }
    if let Some(gateway) = &cluster.hdfs_gateway {
        out.line(format!("Hadoop and Spark find hdfs://{} with", gateway.address()))?;
        out.line(format!("  export HADOOP_CONF_DIR={}", hdfs::hadoop_directory(dir).display()))?;
    }
    if let Some(server) = cluster.http_servers.first().filter(|server| server.has_pages()) {
        out.line(format!("the web page is at http://{}/ ; sign in with a key:", server.address()))?;
        out.line("  ashlar admin key create --user \"$(id -un)\"")?;
    }
    out.line("ashlar is ready")?;
    out.flush()
}

fn role(name: &str) -> &'static str {
    if name.starts_with("nn") { "namenode" } else { "datanode" }
}

/// The options of a single-process cluster. Unset node counts default to the counts of the existing cluster, or to
/// three.
#[derive(Debug)]
pub(crate) struct QuickstartOptions {
    dir: PathBuf,
    namenodes: Option<usize>,
    datanodes: Option<usize>,
    /// The address of the S3 gateway, if one is to run.
    s3: Option<SocketAddr>,
    hdfs: Option<SocketAddr>,
    ports: PortChoice,
    /// Overrides for the configuration of the namenodes.
    settings: Vec<SettingOverride>,
    master_key_file: Option<PathBuf>,
}

impl QuickstartOptions {
    /// Returns options that reuse the cluster in `dir`, or create one of the given size if there is none.
    pub(crate) fn existing_or_new(dir: PathBuf, namenodes: usize, datanodes: usize) -> Result<Self, CliError> {
        let counts = if ClusterLayout::exists(&dir)? { None } else { Some((namenodes, datanodes)) };
        let (namenodes, datanodes) = counts.unzip();
        Ok(Self {
            dir,
            namenodes,
            datanodes,
            s3: None,
            hdfs: None,
            ports: PortChoice::Free,
            settings: Vec::new(),
            master_key_file: None,
        })
    }

    /// Returns the options of `ashlar server`: one node of each kind, unless the directory has a larger cluster.
    pub(super) fn single_node(dir: PathBuf, master_key_file: Option<PathBuf>) -> Self {
        let counts = if layout::client_file(&dir).exists() { None } else { Some((1, 1)) };
        let (namenodes, datanodes) = counts.unzip();
        let ports = PortChoice::WellKnown;
        Self { dir, namenodes, datanodes, s3: None, hdfs: None, ports, settings: Vec::new(), master_key_file }
    }

    /// Returns options for a benchmark or test: free ports, and no grace period for deleted data.
    pub(crate) fn for_benchmark(dir: PathBuf, namenodes: usize, datanodes: usize) -> Self {
        let settings = ["namenode.delete_grace=0s", "namenode.delete_holdoff=0s"]
            .map(|text| text.parse().expect("valid overrides"))
            .into();
        Self {
            dir,
            namenodes: Some(namenodes),
            datanodes: Some(datanodes),
            s3: None,
            hdfs: None,
            ports: PortChoice::Free,
            settings,
            master_key_file: None,
        }
    }
}

/// A running cluster.
pub(crate) struct QuickstartCluster {
    namenodes: Vec<(String, Namenode)>,
    datanodes: Vec<(String, Datanode)>,
    gateway: Option<S3Gateway>,
    hdfs_gateway: Option<hdfs_gateway::HdfsGateway>,
    http_servers: Vec<HttpServer>,
    addresses: Vec<(String, SocketAddr)>,
    client: client::Config,
    _lock: File,
}

impl std::fmt::Debug for QuickstartCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QuickstartCluster").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}

impl QuickstartCluster {
    /// Creates or loads the cluster, starts it, and waits until it accepts writes.
    pub(crate) async fn start(options: QuickstartOptions) -> Result<Self, CliError> {
        let options = QuickstartOptions { dir: layout::create_dir(&options.dir)?, ..options };
        let lock = layout::lock(&options.dir)?;
        Self::start_locked(options, lock).await
    }

    async fn start_locked(options: QuickstartOptions, lock: File) -> Result<Self, CliError> {
        let layout = prepare(&options)?;
        let client_file = layout::client_file(&options.dir);
        let client = config::load(&client_file, &[])?;
        client.use_credentials(&client_file)?;
        let client = client::Config { namenodes: client.namenodes, ..client.client };
        let namenodes = Vec::new();
        let datanodes = Vec::new();
        let addresses = Vec::new();
        let mut cluster = Self {
            namenodes,
            datanodes,
            gateway: None,
            hdfs_gateway: None,
            http_servers: Vec::new(),
            addresses,
            client,
            _lock: lock,
        };
        let start_result = match cluster.start_servers(&options, &layout).await {
            Ok(()) => ready::wait(cluster.client_config(), layout.replication()).await,
            Err(failure) => Err(failure),
        };
        let start_result = match start_result {
            Ok(()) => cluster.start_gateways(&options, &layout).await,
            Err(failure) => Err(failure),
        };
        // Stop the servers that did start (invariant 2).
        if let Err(failure) = start_result {
            cluster.stop().await;
            return Err(failure);
        }
        Ok(cluster)
    }

    async fn start_servers(&mut self, options: &QuickstartOptions, layout: &ClusterLayout) -> Result<(), CliError> {
        let dir = &options.dir;
        for name in layout.namenode_names() {
            let path = layout::node_file(dir, &name);
            let file = config::load(&path, &options.settings)?;
            let (cluster, address_list) = file.membership(&path)?;
            let namenodes = config::addresses(&path, &address_list)?;
            let Some(mut settings) = file.namenode.clone() else {
                return Err(file.wrong_role_error(&path, "namenode").into());
            };
            if let Some(key_file) = &options.master_key_file {
                settings.keys.encryption.get_or_insert_default().master_key_file = Some(key_file.clone());
            }
            let mut registry = Registry::default();
            let credentials = file.credentials(&path)?;
            let old_key = file.old_key()?;
            let config = namenode::NamenodeConfig { cluster, namenodes, credentials, old_key, settings };
            let start_result = Namenode::start(config, &mut registry).await;
            let server = start_result.map_err(|error| CliError::Failed(format!("namenode {name}: {error}")))?;
            let (overrides, master_key_file) = (options.settings.clone(), options.master_key_file.clone());
            server.reload_master_keys_from(super::namenode::NamenodeConfigFile { path, overrides, master_key_file });
            self.addresses.push((name.clone(), server.address()));
            let web = http::namenode(&file.http, registry, &server, self.client_config()).await;
            self.namenodes.push((name, server));
            self.http_servers.extend(web?);
        }
        for name in layout.datanode_names() {
            let path = layout::node_file(dir, &name);
            let file = config::load(&path, &[])?;
            let (cluster, address_list) = file.membership(&path)?;
            let namenodes = config::addresses(&path, &address_list)?;
            let Some(settings) = file.datanode.clone() else {
                return Err(file.wrong_role_error(&path, "datanode").into());
            };
            let mut registry = Registry::default();
            let config =
                datanode::DatanodeConfig { cluster, namenodes, credentials: file.credentials(&path)?, settings };
            let start_result = Datanode::start(config, &mut registry).await;
            let server = start_result.map_err(|error| CliError::Failed(format!("datanode {name}: {error}")))?;
            self.addresses.push((name.clone(), server.address()));
            let web = http::datanode(&file.http, registry, &server, &self.client).await;
            self.datanodes.push((name, server));
            self.http_servers.extend(web?);
        }
        Ok(())
    }

    async fn start_gateways(&mut self, options: &QuickstartOptions, layout: &ClusterLayout) -> Result<(), CliError> {
        if let Some(address) = options.hdfs {
            hdfs_files::prepare(&options.dir, &layout.preamble(hdfs_files::FILE_HEADING, CLUSTER_KEY))?;
            self.hdfs_gateway = Some(hdfs::quickstart(&options.dir, address, self.client_config()).await?);
        }
        let Some(address) = options.s3 else { return Ok(()) };
        s3_files::prepare(&options.dir, &layout.preamble(s3_files::FILE_HEADING, CLUSTER_KEY))?;
        self.gateway = Some(s3::quickstart(&options.dir, address, self.client_config()).await?);
        Ok(())
    }

    /// Returns the client configuration for this cluster.
    pub(crate) fn client_config(&self) -> client::Config {
        self.client.clone()
    }

    /// Waits until a namenode or datanode fails, and returns its name and the reason.
    pub(super) async fn failed(&mut self) -> (String, String) {
        let namenodes = self.namenodes.iter().map(|(name, server)| {
            let name = name.clone();
            let failure = server.failed();
            async move { (name, failure.await.to_string()) }.boxed()
        });
        let datanodes = self.datanodes.iter().map(|(name, server)| {
            let name = name.clone();
            let failure = server.failed();
            async move { (name, failure.await.to_string()) }.boxed()
        });
        let (failure, _, _) = select_all(namenodes.chain(datanodes).collect::<Vec<_>>()).await;
        failure
    }

    /// Stops all servers gracefully.
    pub(crate) async fn shutdown(mut self) -> Result<(), CliError> {
        self.stop().await;
        Ok(())
    }

    /// Stops the gateways and HTTP servers, which are clients, then the datanodes, which notify the namenodes, and then
    /// the namenodes.
    async fn stop(&mut self) {
        if let Some(gateway) = self.gateway.take() {
            stop("s3".to_owned(), gateway.shutdown()).await;
        }
        if let Some(gateway) = self.hdfs_gateway.take() {
            stop("hdfs".to_owned(), gateway.shutdown()).await;
        }
        join_all(self.http_servers.drain(..).map(|server| stop("http".to_owned(), server.close()))).await;
        let datanodes = self.datanodes.drain(..).map(|(name, server)| stop(name, server.shutdown()));
        join_all(datanodes).await;
        let namenodes = self.namenodes.drain(..).map(|(name, server)| stop(name, server.shutdown()));
        join_all(namenodes).await;
    }
}

async fn stop(name: String, shutdown: impl Future) {
    if tokio::time::timeout(STOP_TIMEOUT, shutdown).await.is_err() {
        tracing::error!(name, "did not stop in time");
    }
}

/// Creates or loads a cluster whose servers run as separate processes. The directory stays locked until the returned
/// file is dropped.
pub(crate) fn claim(options: &QuickstartOptions) -> Result<(ClusterLayout, File), CliError> {
    let lock = layout::lock(&options.dir)?;
    Ok((prepare(options)?, lock))
}

/// Creates the cluster, or loads it and moves it to other ports if necessary.
fn prepare(options: &QuickstartOptions) -> Result<ClusterLayout, CliError> {
    let QuickstartOptions { dir, namenodes, datanodes, ports, .. } = options;
    if !ClusterLayout::exists(dir)? {
        let layout = ClusterLayout::generate(ports.choose(namenodes.unwrap_or(3), datanodes.unwrap_or(3))?, None)?;
        layout.create(dir, None)?;
        return Ok(layout);
    }
    let mut layout = ClusterLayout::load(dir)?;
    let namenode_total = layout.namenodes.len();
    let datanode_total = layout.datanodes.len();
    if namenodes.is_some_and(|requested| requested != namenode_total)
        || datanodes.is_some_and(|requested| requested != datanode_total)
    {
        return Err(CliError::Usage(format!(
            "{}: holds a cluster of {namenode_total} namenodes and {datanode_total} datanodes, which cannot be changed; \
             leave out --namenodes and --datanodes, or choose another --dir",
            dir.display()
        )));
    }
    let ports_match = match ports {
        PortChoice::From(base) => layout.namenodes.first().is_some_and(|first| first.port() == *base),
        PortChoice::WellKnown | PortChoice::Free => true,
    };
    let are_ports_free = || {
        let nodes = layout.namenodes.iter().chain(&layout.datanodes).filter_map(tls::NodeAddress::socket);
        nodes.chain(layout.http.iter().flatten().copied()).all(is_free)
    };
    // Move only a loopback cluster: other hosts depend on the addresses of a networked one.
    if layout.namenodes.iter().all(tls::NodeAddress::is_loopback) && (!ports_match || !are_ports_free()) {
        let addresses = ports.choose(namenode_total, datanode_total)?;
        tracing::info!(?addresses, "moving the cluster to other ports");
        layout.move_to(dir, addresses)?;
    }
    Ok(layout)
}
