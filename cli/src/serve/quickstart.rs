//! `ashlar quickstart`: every role in one process, over real sockets and disks.
//!
//! Invariants:
//! 1. `ashlar is ready` is printed only after a write has gone through a whole pipeline.
//! 2. Whatever was started is stopped in order before the process ends, also when a later part does not start.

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
use s3_gateway::Gateway;
use web::HttpServer;

use super::{LOG_DEFAULT, hdfs, http, ready, s3, superuser};
use crate::base::exit::Failure;
use crate::base::logging;
use crate::base::output::{Align, Output, Table};
use crate::base::stop::Stop;
use crate::config::{self, Setting};
use crate::init::keys::CLUSTER_KEY;
use crate::init::layout::{self, Layout};
use crate::init::ports::{Ports, is_free};
use crate::init::{hdfs_files, s3_files};
use crate::mount::Mounted;

/// A log that has grown beyond this is set aside at the next start.
const LOG_LIMIT: u64 = 64 << 20;
/// A server that does not stop by then is left to the end of the process.
const STOP_PATIENCE: Duration = Duration::from_secs(30);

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
    /// Log level for DIR/logs: error, warn, info, debug, trace, or levels by module [default: RUST_LOG, or info]
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
}

pub(crate) async fn run(args: QuickstartArgs) -> Result<(), Failure> {
    let dir = layout::make(&args.dir)?;
    let lock = layout::lock(&dir)?;
    log_to(&dir, args.log_level.as_deref())?;
    let ports = args.ports.map_or(Ports::WellKnown, Ports::From);
    let QuickstartArgs { namenodes, datanodes, s3, hdfs, mount: point, .. } = args;
    let options = Options { dir: dir.clone(), namenodes, datanodes, s3, hdfs, ports, settings: Vec::new() };
    let mut stop = Stop::listen()?;
    let mut cluster = stop.or(Cluster::start_locked(options, lock)).await?;
    let mut mounted = match point.as_deref() {
        Some(point) => match mount(&cluster, point).await {
            Ok(mounted) => Some(mounted),
            Err(failure) => {
                cluster.stop().await;
                return Err(failure);
            }
        },
        None => None,
    };
    let supergroup = superuser::appoint(cluster.client_config()).await.unwrap_or_else(|failure| {
        // The cluster serves all the same.
        crate::base::exit::complain(&format!("you are not superuser of this cluster: {failure}"));
        None
    });
    match announce(&cluster, &dir, point.as_deref(), supergroup.as_deref()) {
        Ok(()) | Err(Failure::OutputClosed) => {}
        Err(failure) => return Err(failure),
    }
    let ended = tokio::select! {
        (name, reason) = cluster.failed() => Err(Failure::Failed(format!("{name} failed: {reason}; see {}", dir.join("logs").display()))),
        reason = stop.wanted() => {
            tracing::info!(reason, "stopping");
            Ok(())
        }
        failure = unmounted(&mut mounted) => Err(failure),
    };
    // It is a client: the servers must hear of what it has left to write.
    let written = match mounted {
        Some(mounted) => mounted.unmount().await,
        None => Ok(()),
    };
    cluster.stop().await;
    ended.and(written)
}

async fn mount(cluster: &Cluster, point: &Path) -> Result<Mounted, Failure> {
    // A mount whose daemon was killed is there, and answers to nothing.
    if std::fs::symlink_metadata(point).is_err_and(|error| error.kind() == ErrorKind::NotFound) {
        std::fs::create_dir_all(point).map_err(|error| Failure::local(point, &error))?;
    }
    let config = cluster.client_config();
    let options = fuse_mount::Options { source: config.namenodes.join(","), ..fuse_mount::Options::default() };
    Mounted::new(Client::connect(config).await?, point, options).await
}

/// Waits for somebody to unmount it, which the cluster goes on without. Resolves only if something was lost by then.
async fn unmounted(mounted: &mut Option<Mounted>) -> Failure {
    let ended = match mounted {
        Some(mount) => mount.ended().await,
        None => std::future::pending().await,
    };
    *mounted = None;
    match ended {
        Ok(()) => std::future::pending().await,
        Err(failure) => failure,
    }
}

fn log_to(dir: &Path, level: Option<&str>) -> Result<(), Failure> {
    let logs = layout::make_logs(dir).map_err(|error| Failure::local(dir, &error))?;
    let path = logs.join("ashlar.log");
    let open = || {
        if std::fs::metadata(&path).is_ok_and(|log| log.len() > LOG_LIMIT) {
            std::fs::rename(&path, logs.join("ashlar.log.1"))?;
        }
        File::options().create(true).append(true).open(&path)
    };
    let file = open().map_err(|error| Failure::local(&path, &error))?;
    logging::to_file(file, logging::filter(level, None, LOG_DEFAULT)?);
    Ok(())
}

fn announce(cluster: &Cluster, dir: &Path, point: Option<&Path>, supergroup: Option<&str>) -> Result<(), Failure> {
    let mut out = Output::stdout();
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
    if let Some(point) = point {
        out.line(format!("its files are in {}", point.display()))?;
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

/// What a cluster in one process is made of. Counts that are not given are those of what is there, or three.
#[derive(Debug)]
pub(crate) struct Options {
    dir: PathBuf,
    namenodes: Option<usize>,
    datanodes: Option<usize>,
    /// Where S3 is served, if it is.
    s3: Option<SocketAddr>,
    hdfs: Option<SocketAddr>,
    ports: Ports,
    /// Put over the files of the namenodes.
    settings: Vec<Setting>,
}

impl Options {
    /// What is in the directory, or, if there is nothing, a cluster of that size.
    pub(crate) fn found_or(dir: PathBuf, namenodes: usize, datanodes: usize) -> Result<Self, Failure> {
        let counts = if Layout::exists(&dir)? { None } else { Some((namenodes, datanodes)) };
        let (namenodes, datanodes) = counts.unzip();
        Ok(Self { dir, namenodes, datanodes, s3: None, hdfs: None, ports: Ports::Free, settings: Vec::new() })
    }

    /// A cluster that serves a benchmark or a test: on free ports, and what is deleted leaves the disks at once.
    pub(crate) fn unattended(dir: PathBuf, namenodes: usize, datanodes: usize) -> Self {
        let settings = ["namenode.delete_grace=0s", "namenode.delete_holdoff=0s"]
            .map(|text| text.parse().expect("these are settings"))
            .into();
        Self {
            dir,
            namenodes: Some(namenodes),
            datanodes: Some(datanodes),
            s3: None,
            hdfs: None,
            ports: Ports::Free,
            settings,
        }
    }
}

/// A running cluster.
pub(crate) struct Cluster {
    namenodes: Vec<(String, Namenode)>,
    datanodes: Vec<(String, Datanode)>,
    gateway: Option<Gateway>,
    hdfs_gateway: Option<hdfs_gateway::Gateway>,
    http_servers: Vec<HttpServer>,
    addresses: Vec<(String, SocketAddr)>,
    client: client::Config,
    _lock: File,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}

impl Cluster {
    /// Makes or finds the cluster, starts it and waits until it takes writes.
    pub(crate) async fn start(options: Options) -> Result<Self, Failure> {
        let options = Options { dir: layout::make(&options.dir)?, ..options };
        let lock = layout::lock(&options.dir)?;
        Self::start_locked(options, lock).await
    }

    async fn start_locked(options: Options, lock: File) -> Result<Self, Failure> {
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
        let started = match cluster.start_servers(&options, &layout).await {
            Ok(()) => ready::wait(cluster.client_config(), layout.replication()).await,
            Err(failure) => Err(failure),
        };
        let started = match started {
            Ok(()) => cluster.start_gateways(&options, &layout).await,
            Err(failure) => Err(failure),
        };
        // Invariant 2.
        if let Err(failure) = started {
            cluster.stop().await;
            return Err(failure);
        }
        Ok(cluster)
    }

    async fn start_servers(&mut self, options: &Options, layout: &Layout) -> Result<(), Failure> {
        let dir = &options.dir;
        for name in layout.namenode_names() {
            let path = layout::node_file(dir, &name);
            let file = config::load(&path, &options.settings)?;
            let (cluster, texts) = file.membership(&path)?;
            let namenodes = config::addresses(&path, &texts)?;
            let Some(settings) = file.namenode.clone() else { return Err(file.other_role(&path, "namenode").into()) };
            let mut registry = Registry::default();
            let credentials = file.credentials(&path)?;
            let old_key = file.old_key()?;
            let config = namenode::Config { cluster, namenodes, credentials, old_key, settings };
            let started = Namenode::start(config, &mut registry).await;
            let server = started.map_err(|error| Failure::Failed(format!("namenode {name}: {error}")))?;
            self.addresses.push((name.clone(), server.address()));
            let web = http::namenode(&file.http, registry, &server, self.client_config()).await;
            self.namenodes.push((name, server));
            self.http_servers.extend(web?);
        }
        for name in layout.datanode_names() {
            let path = layout::node_file(dir, &name);
            let file = config::load(&path, &[])?;
            let (cluster, texts) = file.membership(&path)?;
            let namenodes = config::addresses(&path, &texts)?;
            let Some(settings) = file.datanode.clone() else { return Err(file.other_role(&path, "datanode").into()) };
            let mut registry = Registry::default();
            let config = datanode::Config { cluster, namenodes, credentials: file.credentials(&path)?, settings };
            let started = Datanode::start(config, &mut registry).await;
            let server = started.map_err(|error| Failure::Failed(format!("datanode {name}: {error}")))?;
            self.addresses.push((name.clone(), server.address()));
            let web = http::datanode(&file.http, registry, &server, &self.client).await;
            self.datanodes.push((name, server));
            self.http_servers.extend(web?);
        }
        Ok(())
    }

    async fn start_gateways(&mut self, options: &Options, layout: &Layout) -> Result<(), Failure> {
        if let Some(address) = options.hdfs {
            hdfs_files::prepare(&options.dir, &layout.head(hdfs_files::FILE_HEADING, CLUSTER_KEY))?;
            self.hdfs_gateway = Some(hdfs::quickstart(&options.dir, address, self.client_config()).await?);
        }
        let Some(address) = options.s3 else { return Ok(()) };
        s3_files::prepare(&options.dir, &layout.head(s3_files::FILE_HEADING, CLUSTER_KEY))?;
        self.gateway = Some(s3::quickstart(&options.dir, address, self.client_config()).await?);
        Ok(())
    }

    /// How a client reaches it.
    pub(crate) fn client_config(&self) -> client::Config {
        self.client.clone()
    }

    /// Resolves when one of the servers had to stop: its name, and why.
    async fn failed(&mut self) -> (String, String) {
        let namenodes = self.namenodes.iter().map(|(name, server)| {
            let name = name.clone();
            let failed = server.failed();
            async move { (name, failed.await.to_string()) }.boxed()
        });
        let datanodes = self.datanodes.iter().map(|(name, server)| {
            let name = name.clone();
            let failed = server.failed();
            async move { (name, failed.await.to_string()) }.boxed()
        });
        let (failed, _, _) = select_all(namenodes.chain(datanodes).collect::<Vec<_>>()).await;
        failed
    }

    /// Stops everything in order.
    pub(crate) async fn shutdown(mut self) -> Result<(), Failure> {
        self.stop().await;
        Ok(())
    }

    /// The gateway and the HTTP servers first, which are clients; then the datanodes: they say good-bye to namenodes that still listen.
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
    if tokio::time::timeout(STOP_PATIENCE, shutdown).await.is_err() {
        tracing::error!(name, "did not stop in time");
    }
}

/// Makes the cluster, or finds it, for servers that run as processes of their own; takes the directory for this process,
/// as long as the file lives.
pub(crate) fn claim(options: &Options) -> Result<(Layout, File), Failure> {
    let lock = layout::lock(&options.dir)?;
    Ok((prepare(options)?, lock))
}

/// Makes the cluster, or finds it and sees to its ports.
fn prepare(options: &Options) -> Result<Layout, Failure> {
    let Options { dir, namenodes, datanodes, ports, .. } = options;
    if !Layout::exists(dir)? {
        let layout = Layout::draw(ports.choose(namenodes.unwrap_or(3), datanodes.unwrap_or(3))?, None)?;
        layout.create(dir, None)?;
        return Ok(layout);
    }
    let mut layout = Layout::load(dir)?;
    let have_namenodes = layout.namenodes.len();
    let have_datanodes = layout.datanodes.len();
    if namenodes.is_some_and(|wanted| wanted != have_namenodes)
        || datanodes.is_some_and(|wanted| wanted != have_datanodes)
    {
        return Err(Failure::Usage(format!(
            "{}: holds a cluster of {have_namenodes} namenodes and {have_datanodes} datanodes, which stay as they are; \
             leave out --namenodes and --datanodes, or choose another --dir",
            dir.display()
        )));
    }
    let as_wanted = match ports {
        Ports::From(base) => layout.namenodes.first().is_some_and(|first| first.port() == *base),
        Ports::WellKnown | Ports::Free => true,
    };
    let free = || {
        let nodes = layout.namenodes.iter().chain(&layout.datanodes).filter_map(tls::NodeAddress::socket);
        nodes.chain(layout.http.iter().flatten().copied()).all(is_free)
    };
    // Other hosts know the addresses of a cluster on a network.
    if layout.namenodes.iter().all(tls::NodeAddress::is_loopback) && (!as_wanted || !free()) {
        let addresses = ports.choose(have_namenodes, have_datanodes)?;
        tracing::info!(?addresses, "the cluster moves to other ports");
        layout.move_to(dir, addresses)?;
    }
    Ok(layout)
}
