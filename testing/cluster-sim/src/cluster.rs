//! All machines of a simulation.

use std::fs;
use std::path::Path;
use std::time::SystemTime;

use anyhow::Result;
use virtual_os::Host;

use crate::machine::{Machine, Role, format_volume};
use crate::plan::{Procedure, Target};
use crate::world::{CLUSTER, World};

const LARGE_DISK: u64 = 1 << 40;
/// A capacity with room for a journal, of which the files of a run fill enough for the balancer to move them.
const SMALL_DISK: u64 = 100 << 20;

#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) world: &'static World,
    pub(crate) namenodes: Vec<Machine>,
    pub(crate) datanodes: Vec<Machine>,
    pub(crate) clients: Vec<Machine>,
}

impl Cluster {
    /// Formats the disks below `root`. It starts no process.
    pub(crate) fn format(world: &'static World, root: &Path) -> Result<Self> {
        let disk_path = |host: &Host| root.join(host.name()).join("disk");
        let server = |role, host: Host| {
            let is_small =
                world.plan.follows(Procedure::Balance) && matches!(role, Role::Datanode(index) if index % 2 == 0);
            let disk = host.attach(&disk_path(&host), if is_small { SMALL_DISK } else { LARGE_DISK })?;
            Ok(Machine::new(world, role, host, Some(disk)))
        };
        let datanodes: Vec<_> =
            (1..=world.plan.cluster.datanodes).map(|number| Host::new(&format!("dn{number}"))).collect();
        world.namenodes.iter().chain(&datanodes).try_for_each(|host| fs::create_dir_all(disk_path(host)))?;
        namenode::found(&world.namenodes.iter().map(disk_path).collect::<Vec<_>>(), CLUSTER)?;
        datanodes.iter().try_for_each(|host| format_volume(&disk_path(host), SystemTime::now()))?;
        let client = |index| Machine::new(world, Role::Client(index), Host::new(&format!("client{index}")), None);
        let cluster = Self {
            world,
            namenodes: (0..)
                .zip(&world.namenodes)
                .map(|(index, &host)| server(Role::Namenode(index), host))
                .collect::<Result<_>>()?,
            datanodes: (0..)
                .zip(datanodes)
                .map(|(index, host)| server(Role::Datanode(index), host))
                .collect::<Result<_>>()?,
            clients: (0..world.plan.clients.len()).map(client).collect(),
        };
        world
            .copies
            .watch(cluster.datanodes.iter().filter_map(|machine| Some((machine.host, machine.disk?))).collect());
        Ok(cluster)
    }

    pub(crate) fn servers(&self) -> impl Iterator<Item = &Machine> {
        self.namenodes.iter().chain(&self.datanodes)
    }

    pub(crate) fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.servers().chain(&self.clients)
    }

    /// Returns the machine that a target means at present. `source` has logged the event that a fault waited for.
    pub(crate) fn resolve(&self, target: Target, source: Option<Host>) -> Option<&Machine> {
        let on_host = |host: Option<Host>| self.machines().find(|machine| Some(machine.host) == host);
        match target {
            Target::Namenode(index) => self.namenodes.get(index),
            Target::Datanode(index) => self.datanodes.get(index),
            Target::Client(index) => self.clients.get(index),
            Target::Leader => on_host(self.world.events.last_leader()),
            Target::Source => on_host(source),
        }
    }
}
