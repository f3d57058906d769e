//! `ashlar init`: creates the files of a new cluster, or of a node that joins one.

use std::fs::File;
use std::io::{BufRead as _, IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};

use access_keys::SealingKey;
use clap::builder::TypedValueParser as _;
use client::{Credentials, Invitation, ParseInvitationError};
use tls::NodeAddress;

use super::hosts::{self, HostSpec};
use super::join::{self, NewNamenode};
use super::join_datanode::{self, NewDatanode};
use super::keys::{CLUSTER_KEY, ClusterKeys};
use super::layout::{self, ClusterLayout};
use super::ports::PortChoice;
use super::{add_keys, hdfs_files, s3_files};
use crate::base::exit::{self, CliError};
use crate::base::output::CommandOutput;
use crate::config;

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("hosts").args(["namenode_at", "join"]))]
pub(crate) struct InitArgs {
    /// Directory for the configuration files and the data of the nodes
    dir: PathBuf,
    /// Number of namenodes: 1, 3 or 5
    #[arg(long, default_value = "3", value_parser = layout::namenode_count())]
    namenodes: usize,
    /// Number of datanodes
    #[arg(long, default_value_t = 3, value_parser = layout::datanode_count)]
    datanodes: usize,
    /// First of the consecutive ports for namenodes and then datanodes [default: free ones]
    #[arg(long, value_name = "BASE")]
    ports: Option<u16>,
    /// Create one additional namenode for the running cluster that has a namenode at this address
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["namenodes", "datanodes", "ports"])]
    join: Option<String>,
    /// With --join: a configuration file with the cluster key, if the cluster has keys
    #[arg(short, long, value_name = "FILE", env = "ASHLAR_CONFIG", hide_env_values = true,
        value_parser = clap::builder::OsStringValueParser::new().map(PathBuf::from))]
    config: Option<PathBuf>,
    /// Address on which the new namenode or datanode listens [default: a free port of this machine]
    #[arg(long, value_name = "HOST:PORT", requires = "join")]
    listen: Option<NodeAddress>,
    /// With --join: create one additional datanode with this host name instead
    #[arg(long, value_name = "NAME", requires = "join")]
    datanode: Option<String>,
    /// With --join: the cluster's secrets.key, from the directory of any namenode; the web page of the new namenode needs it [default: beside
    /// the configuration file, or in DIR]
    #[arg(long, value_name = "FILE", requires = "join", conflicts_with = "datanode")]
    secrets_key: Option<PathBuf>,
    /// File with the output of `ashlar admin invite NAME`, or - for standard input; required for clusters with keys
    #[arg(long, value_name = "FILE|-", requires = "datanode")]
    invitation: Option<PathBuf>,
    /// Rack of the new datanode, such as /room1/rack7
    #[arg(long, requires = "datanode")]
    rack: Option<String>,
    /// Directory for replicas, once for each disk [default: one beside its configuration]
    #[arg(long = "volume", value_name = "DIR", requires = "datanode")]
    volumes: Vec<PathBuf>,
    /// Host of a namenode in a multi-host cluster; give it 1, 3 or 5 times
    #[arg(long, value_name = "[NAME=]HOST[:PORT]", conflicts_with_all = ["namenodes", "datanodes", "ports", "join"])]
    namenode_at: Vec<HostSpec>,
    /// Port for metrics, health and the web page, on each host or with --join [default: the namenode's port + 10, or the datanode's port - 100]
    #[arg(long, value_name = "PORT", requires = "hosts")]
    http_port: Option<u16>,
    /// Encrypt all connections and require a key from every client [default: if a host is not this machine]
    #[arg(long, conflicts_with = "join")]
    keys: bool,
    /// Host of a datanode, once for each datanode; others can join later
    #[arg(long, value_name = "[NAME=]HOST[:PORT][,RACK]", requires = "namenode_at")]
    datanode_at: Vec<HostSpec>,
    /// Add keys to the existing cluster in DIR; all its nodes must be restarted afterwards
    #[arg(long, conflicts_with_all = ["namenodes", "datanodes", "ports", "hosts", "keys"])]
    add_keys: bool,
    /// With --add-keys: the address or name of this machine, on which its nodes will listen
    #[arg(long, value_name = "HOST", requires = "add_keys", value_parser = host_without_port)]
    host: Option<NodeAddress>,
}

fn host_without_port(text: &str) -> Result<NodeAddress, &'static str> {
    let host = NodeAddress::parse_with_default_port(text, 0).ok();
    host.filter(|host| host.port() == 0 && !host.is_unspecified())
        .ok_or("write the IP address or the name of one host, without a port")
}

impl InitArgs {
    /// Loads the keys of the cluster to join from the client configuration, if it has any.
    fn credentials(&self) -> Result<Option<Credentials>, CliError> {
        // `ASHLAR_CONFIG` may refer to a cluster that does not exist yet.
        match self.config.as_deref().filter(|path| path.is_file()) {
            Some(path) => Ok(config::load(path, &[])?.use_credentials(path)?),
            None => Ok(None),
        }
    }
}

/// Reads an invitation from a file or from the standard input, which may be a terminal.
fn read_invitation(path: &Path) -> Result<Invitation, CliError> {
    /// An upper bound on the length of an invitation.
    const MAX_INVITATION_BYTES: u64 = 1024;
    if path.to_str().is_some_and(|text| text.parse::<Invitation>().is_ok()) {
        let text = "other users of this machine can read an invitation on the command line; write --invitation - and give it on \
                    the standard input";
        return Err(CliError::Usage(text.to_owned()));
    }
    let mut bytes = Vec::new();
    let is_stdin = path == Path::new("-");
    let read = if is_stdin {
        if std::io::stdin().is_terminal() {
            exit::print_error("paste the invitation that ashlar admin invite printed, and press Enter:");
        }
        std::io::stdin().lock().take(MAX_INVITATION_BYTES).read_until(b'\n', &mut bytes)
    } else {
        File::open(path).and_then(|file| file.take(MAX_INVITATION_BYTES).read_to_end(&mut bytes))
    };
    let source = if is_stdin { Path::new("standard input") } else { path };
    read.map_err(|error| CliError::local(source, &error))?;
    // Only the first line counts, so the others may be in any encoding.
    let text = types::text::decode(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into_owned());
    let line = text.lines().next().unwrap_or_default();
    line.parse().map_err(|error: ParseInvitationError| CliError::Usage(format!("{}: {error}", source.display())))
}

pub(crate) async fn run(args: &InitArgs) -> Result<(), CliError> {
    if args.add_keys {
        return add_keys::run(&args.dir, args.host.as_ref()).await;
    }
    if let (Some(seed), Some(name)) = (&args.join, &args.datanode) {
        let invitation = args.invitation.as_deref().map(read_invitation).transpose()?;
        let credentials = if invitation.is_none() { args.credentials()? } else { None };
        let listen = args.listen.as_ref();
        let http_port = args.http_port;
        let rack = args.rack.as_deref();
        let volumes = &args.volumes[..];
        let request = NewDatanode { seed, name, listen, http_port, rack, volumes, invitation, credentials };
        return join_datanode::run(&args.dir, &request).await;
    }
    if let Some(seed) = &args.join {
        let default_secrets_key = args
            .config
            .as_deref()
            .and_then(Path::parent)
            .map(s3_files::secrets_file)
            .filter(|path| SealingKey::load(path).is_ok());
        let listen = args.listen.as_ref();
        let http_port = args.http_port;
        let secrets_key = args.secrets_key.as_deref().or(default_secrets_key.as_deref());
        let credentials = args.credentials()?;
        let request = NewNamenode { seed, listen, http_port, secrets_key, credentials: credentials.as_ref() };
        return join::run(&args.dir, &request).await;
    }
    if !args.namenode_at.is_empty() {
        return hosts::run(&args.dir, &args.namenode_at, &args.datanode_at, args.http_port, args.keys);
    }
    let dir = layout::create_dir(&args.dir)?;
    let _lock = layout::lock(&dir)?;
    if ClusterLayout::exists(&dir)? {
        return Err(CliError::Failed(format!(
            "{}: already contains a cluster; choose another directory, or remove this one with all its data",
            dir.display()
        )));
    }
    let ports = args.ports.map_or(PortChoice::Free, PortChoice::From);
    let names = (1..=args.datanodes).map(|number| format!("dn{number}"));
    let keys = args.keys.then(|| ClusterKeys::generate(names));
    let layout = ClusterLayout::generate(ports.choose(args.namenodes, args.datanodes)?, keys.as_ref())?;
    layout.create(&dir, keys.as_ref())?;
    s3_files::prepare(&dir, &layout.preamble(s3_files::FILE_HEADING, CLUSTER_KEY))?;
    hdfs_files::prepare(&dir, &layout.preamble(hdfs_files::FILE_HEADING, CLUSTER_KEY))?;

    let mut out = CommandOutput::stdout();
    out.line(format!("created a cluster in {}; start each of its nodes:", dir.display()))?;
    for name in layout.namenode_names() {
        out.line(format!("  ashlar namenode -c {}", layout::node_file(&dir, &name).display()))?;
    }
    for name in layout.datanode_names() {
        out.line(format!("  ashlar datanode -c {}", layout::node_file(&dir, &name).display()))?;
    }
    out.line(format!("  ashlar s3 -c {}", s3_files::node_file(&dir).display()))?;
    out.line(format!("  ashlar hdfs -c {}", hdfs_files::node_file(&dir).display()))?;
    if let Some(page) = layout.http.first().copied().flatten() {
        out.line(format!(
            "web page of a namenode: http://{page}/ ; the [http] section of each file has the address of the \
                 metrics"
        ))?;
    }
    out.line("then use it:")?;
    out.line(format!("  export ASHLAR_CONFIG={}", layout::client_file(&dir).display()))?;
    out.line("  ashlar admin status")?;
    out.flush()
}
