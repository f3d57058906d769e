//! All machines of a simulation.

use std::fs;
use std::path::Path;
use std::time::SystemTime;

use anyhow::Result;
use virtual_os::Host;

use crate::machine::{Machine, Role, format_volume};
use crate::plan::Target;
use crate::world::{CLUSTER, World};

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
        let server = |role, host: Host| Ok(Machine::new(world, role, host, Some(host.attach(&disk_path(&host), 1 << 40)?)));
        let datanodes: Vec<_> =
            (1..=world.plan.cluster.datanodes).map(|number| Host::new(&format!("dn{number}"))).collect();
        world.namenodes.iter().chain(&datanodes).try_for_each(|host| fs::create_dir_all(disk_path(host)))?;
        namenode::found(&world.namenodes.iter().map(disk_path).collect::<Vec<_>>(), CLUSTER)?;
        datanodes.iter().try_for_each(|host| format_volume(&disk_path(host), SystemTime::now()))?;
        let client = |index| Machine::new(world, Role::Client(index), Host::new(&format!("client{index}")), None);
        Ok(Self {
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
        })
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
