//! The archived cluster of each release, unpacked and started. `released/README.md` describes their content.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, Release, TestCluster, binary, host_address, until};
use serde_json::Value;
use tokio::sync::OnceCell;
use walkdir::WalkDir;

use crate::object_gateway::S3Client;
use crate::peers::ArchivePeers;
use crate::web_routes::Servers;

pub(crate) const NAMENODES: [&str; 3] = ["nn1", "nn2", "nn3"];
const DATANODES: [&str; 5] = ["dn1", "dn2", "dn3", "dn4", "dn5"];
/// The nodes that run the second program where two are mixed.
const SECOND: [&str; 3] = ["nn2", "dn2", "dn4"];

const ACCESS_KEY: &str = "GOLDENROOTKEY";
const SECRET_KEY: &str = "golden-secret-of-root-for-tests-only";
/// The ports of the gateways, as offsets from the first namenode's port.
const S3_OFFSET: u16 = 20;
const HDFS_OFFSET: u16 = 21;

/// Returns the generated content with this label, which most files have in the archives from 0.3.0 on.
pub(crate) fn archived_content(label: &str, length: usize) -> Vec<u8> {
    (0..).flat_map(|number| format!("{number:06} of {label}\n").repeat(100).into_bytes()).take(length).collect()
}

/// The data directories and configuration files of a released cluster.
#[derive(Debug)]
pub(crate) struct Archive {
    pub(crate) release: Release,
    /// The datanodes that are part of the cluster.
    pub(crate) datanodes: &'static [&'static str],
    /// A bucket that takes new objects.
    pub(crate) bucket: &'static str,
    /// The loopback address that replaces 127.0.0.1 in its files.
    address: String,
    /// The port of the first namenode.
    first_port: u16,
    /// The servers that the nodes of 0.4.0 contact, which is why that archive must outlive its cluster.
    peers: OnceCell<ArchivePeers>,
}

impl Archive {
    /// Describes the archive of a release. `host` must be unique among the tests of this binary.
    pub(crate) fn new(release: Release, host: usize) -> Self {
        let (first_port, datanodes, bucket) = match release {
            Release::V0_1 => (22000, 4, "golden"),
            Release::V0_2 => (23000, 4, "golden"),
            Release::V0_3 => (24000, 5, "versions"),
            Release::V0_4 => (25000, 5, "versions"),
            _ => panic!("the archive of {release:?} is not described"),
        };
        Self {
            release,
            datanodes: &DATANODES[..datanodes],
            bucket,
            address: host_address(host),
            first_port,
            peers: OnceCell::new(),
        }
    }

    /// Unpacks the archive without starting any node.
    pub(crate) fn unpack(&self, program: &Path) -> Result<TestCluster> {
        let options = ClusterOptions {
            datanodes: self.datanodes.len(),
            program: Some(program.to_owned()),
            ..ClusterOptions::default()
        };
        TestCluster::prepared(options, |root| self.extract(root))
    }

    /// Unpacks the archive, and starts the servers that its nodes will contact.
    pub(crate) async fn unpack_with_peers(&self, program: &Path) -> Result<TestCluster> {
        let cluster = self.unpack(program)?;
        if self.release == Release::V0_4 {
            ensure!(!self.peers.initialized(), "the archive is already in use");
            self.peers.set(ArchivePeers::start(&cluster.root()).await?)?;
        }
        Ok(cluster)
    }

    pub(crate) fn peers(&self) -> Result<&ArchivePeers> {
        self.peers.get().context("the archive has no running peers")
    }

    fn extract(&self, root: &Path) -> Result<()> {
        std::fs::create_dir(root)?;
        let mut tar = Command::new("tar");
        tar.args(["--extract", "--no-same-owner", "--use-compress-program", "zstd --long=27", "--directory"]).arg(root);
        let unpacked = tar.arg("--file").arg(self.release.file("data.tar.zst")).output().context("tar")?;
        ensure!(unpacked.status.success(), "tar: {}", String::from_utf8_lossy(&unpacked.stderr));
        // Datanodes keep the addresses of the namenodes in their volumes.
        for entry in WalkDir::new(root).max_depth(2) {
            let path = entry?.into_path();
            if path.extension().is_some_and(|extension| extension == "toml") {
                let text = std::fs::read_to_string(&path)?;
                std::fs::write(&path, text.replace("127.0.0.1:", &format!("{}:", self.address)))?;
            }
        }
        Ok(())
    }

    /// Unpacks the archive, and starts its nodes and gateway with a mix of two binaries.
    pub(crate) async fn open(&self, first: &Path, second: &Path) -> Result<TestCluster> {
        let mut cluster = self.unpack_with_peers(first).await?;
        for name in SECOND {
            cluster.install(name, second);
        }
        for name in NAMENODES.iter().chain(self.datanodes).chain(&["s3"]) {
            cluster.spawn(name)?;
        }
        self.until_settled(&cluster).await?;
        if self.release.level >= 3 {
            // The first request for this file makes the leader replay the write journal of a dead mount.
            cluster.ashlar(&["fs", "stat", "/journal/file"])?;
            self.until_settled(&cluster).await?;
        }
        Ok(cluster)
    }

    /// Opens the archive with this version, and finalizes the upgrade.
    pub(crate) async fn open_finalized(&self) -> Result<TestCluster> {
        let cluster = self.open(binary(), binary()).await?;
        // The leader refuses until every node has reported to it.
        until("the upgrade is finalized", async || Ok(cluster.ashlar(&["admin", "upgrade", "finalize"]).is_ok()))
            .await?;
        Ok(cluster)
    }

    /// Waits until all datanodes are alive and all blocks are scanned. An archive is never healthy: each has faults on purpose.
    pub(crate) async fn until_settled(&self, cluster: &TestCluster) -> Result<()> {
        until("every datanode is alive and every block is scanned", async || {
            let output = cluster.ashlar_raw(&["admin", "status", "--json"]);
            let status: Value = serde_json::from_slice(&output.stdout)?;
            let is_scanned = status["redundancy"]["scanned_blocks"] == status["blocks"];
            let has_counted_stripes = self.release.level < 3 || status["erasure_coding"]["stripes"][0].is_object();
            Ok(status["datanodes"]["alive"] == self.datanodes.len() && is_scanned && has_counted_stripes)
        })
        .await
    }

    /// Returns the RPC address of a namenode, counted from 0.
    pub(crate) fn namenode(&self, index: u16) -> String {
        format!("{}:{}", self.address, self.first_port + index)
    }

    fn gateway(&self) -> Result<SocketAddr> {
        Ok(format!("{}:{}", self.address, self.first_port + S3_OFFSET).parse()?)
    }

    /// Returns the address of the process `hdfs`, which archives have from 0.3.0 on.
    pub(crate) fn hdfs_gateway(&self) -> Result<SocketAddr> {
        Ok(format!("{}:{}", self.address, self.first_port + HDFS_OFFSET).parse()?)
    }

    pub(crate) fn s3_client(&self) -> Result<S3Client> {
        Ok(S3Client { gateway: self.gateway()?, access_key: ACCESS_KEY.to_owned(), secret_key: SECRET_KEY.to_owned() })
    }

    pub(crate) fn http_servers(&self, cluster: &TestCluster) -> Result<Servers> {
        let namenode = cluster.web_address("nn1")?;
        let datanode = cluster.web_address("dn1")?;
        Ok(Servers { namenode, datanode, gateway: self.gateway()? })
    }
}
