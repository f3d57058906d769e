//! Configures and runs the servers, as `ashlar namenode` and `ashlar datanode` do.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use client::{ByteSize, ClusterLevel};
use datanode::{Datanode, DatanodeConfig, DatanodeSettings};
use master_keys::EncryptionSettings;
use namenode::{DefaultDurability, Namenode, NamenodeConfig, NamenodeSettings};
use prometheus_client::registry::Registry;
use tls::NodeAddress;
use tokio::sync::oneshot;
use virtual_os::Host;

use crate::world::{CLUSTER, DATANODE_PORT, World};

pub(crate) const SCAN_INTERVAL: Duration = Duration::from_secs(3);
pub(crate) const DEAD_AFTER: Duration = Duration::from_secs(10);

fn namenode_addresses(world: &World) -> Vec<NodeAddress> {
    world.namenode_addresses().iter().map(|address| address.parse().expect("it is an address")).collect()
}

/// Returns the settings of the plan. Intervals of minutes and hours are shortened, so that their work happens in a run.
fn namenode_settings(world: &World) -> NamenodeSettings {
    let (setup, seconds) = (world.plan.cluster, Duration::from_secs);
    let keys = world.datanode_keys.iter().zip(1..).map(|(key, number)| (format!("dn{number}"), key.public()));
    NamenodeSettings::default().but(|settings| {
        settings.access.node_keys = Some(keys.collect());
        settings.files.block_size = ByteSize::kib(setup.block_kib);
        settings.files.inline_max = ByteSize::kib(setup.inline_kib);
        if !world.plan.uses_default_durability() {
            settings.files.durability = DefaultDurability::Memory;
        }
        settings.sessions.session_timeout = setup.session_timeout();
        settings.sessions.lease_soft_limit = setup.session_timeout();
        settings.sessions.lease_hard_limit = 3 * setup.session_timeout();
        settings.datanodes.dead_after = DEAD_AFTER;
        settings.datanodes.hold_down = seconds(2);
        settings.repair.repair_after = seconds(setup.repair_s);
        settings.repair.scan_interval = SCAN_INTERVAL;
        settings.repair.digest_interval = seconds(20);
        settings.repair.copy_timeout = seconds(30);
        settings.removal.delete_grace = seconds(20);
        settings.removal.delete_holdoff = seconds(10);
        settings.compaction.compaction_interval = seconds(5);
        settings.coding.coding_interval = seconds(3);
        settings.coding.rebuild_delay = seconds(20);
        settings.log.flush_interval = seconds(10);
        let master_key_file = Some(world.master_key_file.clone());
        settings.keys.encryption =
            setup.encrypted.then(|| EncryptionSettings { master_key_file, ..EncryptionSettings::default() });
        if setup.short_log {
            settings.log.log_keep = ByteSize::kib(1);
        }
    })
}

pub(crate) async fn run_namenode(world: &World, index: usize, dir: PathBuf, stop: oneshot::Receiver<()>) -> Result<()> {
    let settings = namenode_settings(world).but(|settings| {
        settings.member.node = index as u64 + 1;
        settings.member.dir = dir;
    });
    let (namenodes, credentials) = (namenode_addresses(world), Some(world.credentials(&world.cluster_key)));
    let config = NamenodeConfig { cluster: CLUSTER, namenodes, credentials, old_key: None, settings };
    let server =
        Namenode::start_with_first_level(config, ClusterLevel::new(world.plan.cluster.level), &mut Registry::default())
            .await?;
    tokio::select! {
        failure = server.failed() => bail!(failure),
        _ = stop => server.shutdown().await,
    }
    Ok(())
}

pub(crate) async fn run_datanode(
    world: &World,
    index: usize,
    volume: PathBuf,
    stop: oneshot::Receiver<()>,
) -> Result<()> {
    let settings = DatanodeSettings {
        listen: SocketAddr::from((Host::current().address(), DATANODE_PORT)).into(),
        rack: format!("/rack{}", index % world.plan.cluster.racks),
        volumes: vec![volume.into()],
        containers: world.plan.cluster.containers,
        // Direct writes bypass the C library, and only some file systems allow them.
        direct_writes: false,
        max_connections: world.plan.cluster.connections,
        threads_per_volume: 2,
        reserve: ByteSize::mib(1),
        inventory_interval: Duration::from_secs(30),
        ..DatanodeSettings::default()
    };
    let (namenodes, credentials) = (namenode_addresses(world), Some(world.credentials(&world.datanode_keys[index])));
    let server = Datanode::start(
        DatanodeConfig { cluster: CLUSTER, namenodes, credentials, settings },
        &mut Registry::default(),
    )
    .await?;
    tokio::select! {
        failure = server.failed() => bail!(failure),
        _ = stop => server.shutdown().await,
    }
    Ok(())
}
