//! The cluster under test, and the facts that the test knows about it independently.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use integration_tests::thrasher::{FeatureCoverage, ThrasherRng, fast_coding, name_on_disk, set_default_stage};
use integration_tests::{ClusterOptions, Pattern, TestCluster, TestMount, TestProvider, host_address};
use serde_json::Value;

use crate::backups::{self, Backup};
use crate::encryption;
use crate::feed::RootFollower;
use crate::logins::{self, Pod};
use crate::master_keys::{self, MasterKeyFiles};

const DATANODES: [&str; 5] = ["dn1", "dn2", "dn3", "dn4", "dn5"];
const DISK_MIB: [u64; 4] = [40, 48, 64, 96];
/// The rack of each datanode. With two replicas the code is 2+1, which needs three racks if there are several.
const RACKS: [[u8; 5]; 3] = [[1; 5], [1, 2, 3, 1, 2], [1, 2, 3, 4, 5]];
/// The path of dn1's second volume, relative to the cluster directory.
pub(crate) const SECOND_VOLUME: &str = "dn1/second";
/// The number of files that exist from the start.
const FILES: u64 = 4;
const LENGTH: usize = 2_500_000;

pub(crate) struct OperatorState {
    /// The mounts with `durability=close` and `durability=fsync`. They are dropped before the cluster.
    pub(crate) mounts: [TestMount; 2],
    /// A client that has signed in, if the cluster has keys.
    pub(crate) pod: Option<Pod>,
    pub(crate) cluster: TestCluster,
    pub(crate) provider: TestProvider,
    pub(crate) master_keys: MasterKeyFiles,
    pub(crate) rng: ThrasherRng,
    /// The name of each datanode, and the size of its disk in MiB.
    pub(crate) datanodes: Vec<(&'static str, u64)>,
    pub(crate) racks: BTreeMap<&'static str, u8>,
    has_keys: bool,
    pub(crate) replication: u64,
    /// Set if the default class requests an erasure code.
    pub(crate) is_coded: bool,
    /// The content of files that was acknowledged, by path.
    pub(crate) stored: BTreeMap<String, Vec<u8>>,
    /// Nodes that are stopped, or may stop at any time.
    pub(crate) offline: BTreeSet<&'static str>,
    pub(crate) backups: Vec<Backup>,
    pub(crate) feed: RootFollower,
    pub(crate) coverage: FeatureCoverage,
    names: u64,
}

impl OperatorState {
    pub(crate) async fn start(seed: u64) -> Result<Self> {
        let mut rng = ThrasherRng::new(seed);
        let count = rng.between(4, 5) as usize;
        let replication = rng.between(2, 3);
        let datanodes: Vec<_> = DATANODES[..count].iter().map(|name| (*name, DISK_MIB[rng.roll(4) as usize])).collect();
        // Any six consecutive seeds have all combinations.
        let racks: BTreeMap<_, _> = DATANODES.into_iter().zip(RACKS[(seed % 3) as usize]).take(count).collect();
        let has_keys = seed % 2 == 1;
        let init = if has_keys { vec!["--keys"] } else { Vec::new() };
        let options = fast_coding(ClusterOptions { datanodes: count, init, ..ClusterOptions::default() })
            .fast_repair()
            .with("ASHLAR_NAMENODE__AUDIT", "all")
            .with("ASHLAR_NAMENODE__REPLICATION", replication.to_string())
            .with("ASHLAR_NAMENODE__BLOCK_SIZE", "1MiB")
            .with("ASHLAR_NAMENODE__HOLD_DOWN", "0s")
            .with("ASHLAR_DATANODE__HEARTBEAT", "300ms")
            .with("ASHLAR_DATANODE__RESERVE", "2MiB");
        let provider = TestProvider::new()?;
        let options =
            logins::with_provider(options, &provider).set("s3", format!("s3.listen={}:9000", host_address(1)));
        let mut options =
            racks.iter().fold(options, |options, (name, rack)| options.set(name, format!("datanode.rack=/r{rack}")));
        let master_keys = MasterKeyFiles::new()?;
        options.namenode_sections += &master_keys::section(std::slice::from_ref(&master_keys.current));
        let mut cluster =
            TestCluster::start(datanodes.iter().fold(options, |options, (name, mib)| options.on_disk(name, *mib)))
                .await?;
        cluster.add_volume("dn1", &cluster.root().join(SECOND_VOLUME)).await?;
        cluster.until_healthy().await?;
        cluster.ashlar(&["admin", "key", "create", "--user", "0"])?;
        let mounts = [TestMount::start(&cluster, &[])?, TestMount::start(&cluster, &["-o", "durability=fsync"])?];
        let pod = if has_keys { Some(Pod::start(&cluster, &provider).await?) } else { None };
        let mut world = Self {
            coverage: FeatureCoverage::new(&cluster)?,
            feed: RootFollower::start(&cluster).await?,
            mounts,
            pod,
            cluster,
            provider,
            master_keys,
            rng,
            datanodes,
            racks,
            has_keys,
            replication,
            is_coded: false,
            stored: BTreeMap::new(),
            offline: BTreeSet::new(),
            backups: Vec::new(),
            names: 0,
        };
        encryption::create_keys(&world.cluster)?;
        for turn in 0..FILES {
            encryption::switch_root_key(&world.cluster, turn)?;
            world.put_permanent()?;
        }
        // The oldest backup precedes all stripes.
        backups::take(&mut world)?;
        world.request_code()?;
        Ok(world)
    }

    /// Gives the default class a code that survives as many losses as the replicas do.
    pub(crate) fn request_code(&mut self) -> Result<()> {
        self.is_coded = set_default_stage(&self.cluster, &format!("any:2+{}", self.replication - 1))?;
        Ok(())
    }

    /// Stores a file that outlasts the episode.
    pub(crate) fn put_permanent(&mut self) -> Result<()> {
        let path = self.new_path();
        let content = Pattern(self.rng.next()).bytes(0, LENGTH).to_vec();
        self.put(&path, &content)?;
        self.stored.insert(path, content);
        Ok(())
    }

    pub(crate) async fn finish(self) -> Result<()> {
        drop((self.mounts, self.pod));
        self.cluster.finish(&["the gateway does not work"]).await
    }

    /// Returns a path below the root that was never used.
    pub(crate) fn new_path(&mut self) -> String {
        self.names += 1;
        format!("/{}", self.names)
    }

    pub(crate) fn any_datanode(&mut self) -> &'static str {
        self.rng.pick(&self.datanodes).expect("the cluster has datanodes").0
    }

    /// Kills the leader or a random datanode, and returns its name.
    pub(crate) async fn kill_leader_or_datanode(&mut self) -> Result<String> {
        let victim = if self.rng.roll(2) == 0 { self.cluster.leader().await? } else { self.any_datanode().to_owned() };
        self.coverage.sample().await;
        self.cluster.kill(&victim)?;
        Ok(victim)
    }

    /// Returns all datanodes in a random order.
    pub(crate) fn shuffled_datanodes(&mut self) -> Vec<&'static str> {
        let mut names: Vec<_> = self.datanodes.iter().map(|(name, _)| *name).collect();
        names.sort_by_cached_key(|_| self.rng.next());
        names
    }

    /// Returns where a path of the namespace is on a mount.
    pub(crate) fn on_mount(&self, mount: usize, path: &str) -> PathBuf {
        self.mounts[mount].path().join(path.trim_start_matches('/'))
    }

    pub(crate) fn put(&self, path: &str, content: &[u8]) -> Result<()> {
        let local = self.cluster.root().join("upload");
        fs::write(&local, content)?;
        self.cluster.ashlar(&["fs", "put", "-f", local.to_str().context("path is not UTF-8")?, path]).map(drop)
    }

    /// Removes files and directories without the trash.
    pub(crate) fn remove(&mut self, path: &str) -> Result<()> {
        self.stored.retain(|stored, _| stored != path && !stored.starts_with(&format!("{path}/")));
        self.cluster.ashlar(&["fs", "rm", "-r", "--skip-trash", path]).map(drop)
    }

    /// Returns the JSON output of an `admin` command, whatever its exit code.
    pub(crate) fn admin(&self, arguments: &[&str]) -> Result<Value> {
        let output = self.cluster.ashlar_raw(&[&["admin"], arguments, &["--json"]].concat());
        serde_json::from_slice(&output.stdout).with_context(|| format!("admin {arguments:?}: {output:?}"))
    }

    pub(crate) fn try_write(&self) -> Result<()> {
        self.put("/probe", &[7; 300_000])
    }

    pub(crate) fn try_read_all(&self) -> Result<()> {
        for (path, content) in &self.stored {
            let output = self.cluster.ashlar_raw(&["fs", "cat", path]);
            let actual = output.stdout.len();
            let error = String::from_utf8_lossy(&output.stderr);
            ensure!(
                output.status.success() && output.stdout == *content,
                "{path} differs: {actual} of {} bytes; {error}",
                content.len()
            );
        }
        Ok(())
    }

    /// Stores a file, and changes a byte in each of its replicas on one datanode. Returns its path, and that datanode.
    pub(crate) fn put_damaged(&mut self) -> Result<(String, &'static str)> {
        let path = self.new_path();
        let content = Pattern(self.rng.next()).bytes(0, 3 << 20).to_vec();
        self.put(&path, &content)?;
        let lines = self.admin(&["fsck", "--blocks", &path])?;
        let blocks = lines.as_array().into_iter().flatten().map(|line| &line["block"]).filter(|block| !block.is_null());
        let names = blocks.map(name_on_disk).collect::<Result<Vec<_>>>()?;
        for datanode in self.shuffled_datanodes() {
            let mut is_damaged = false;
            for replica in self.cluster.replicas(datanode)? {
                if names.iter().any(|name| replica.to_string_lossy().contains(name)) {
                    let mut bytes = fs::read(&replica)?;
                    *bytes.last_mut().context("the replica is empty")? ^= 1;
                    fs::write(&replica, bytes)?;
                    is_damaged = true;
                }
            }
            if is_damaged {
                self.stored.insert(path.clone(), content.clone());
                return Ok((path, datanode));
            }
        }
        anyhow::bail!("no datanode has a replica of {path}")
    }
}

impl fmt::Display for OperatorState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { replication, datanodes, racks, has_keys, .. } = self;
        write!(f, "replication {replication}, disks in MiB {datanodes:?}, racks {:?}, keys {has_keys}", racks.values())
    }
}
