//! The shared state of all simulated processes: the plan, the addresses and keys, and the records for the oracles.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::{Client, ClusterId, Config, Credentials, KeyPair, Path, ReadFrom, User};
use tokio::runtime::{Builder, Runtime};
use virtual_os::Host;

use crate::copies::Copies;
use crate::events::Events;
use crate::history::History;
use crate::outcome::{Failure, Outcome};
use crate::plan::Plan;

pub(crate) const NAMENODE_PORT: u16 = 8020;
pub(crate) const DATANODE_PORT: u16 = 9866;
pub(crate) const CLUSTER: ClusterId = ClusterId::from_bytes([7; 16]);
/// The directory of all files. The root would do, except that it is never delegated.
const DIRECTORY: &str = "/work";
/// The bucket that the directory is, if programs upload objects.
pub(crate) const BUCKET: &str = "work";

#[derive(Debug)]
pub(crate) struct World {
    pub(crate) plan: &'static Plan,
    pub(crate) history: History,
    pub(crate) copies: Copies,
    pub(crate) events: Arc<Events>,
    pub(crate) namenodes: Vec<Host>,
    pub(crate) cluster_key: KeyPair,
    pub(crate) datanode_keys: Vec<KeyPair>,
    pub(crate) master_key_file: PathBuf,
    /// Set when programs must finish their rounds.
    pub(crate) is_ending: AtomicBool,
    /// Set from the first fault on that calls are allowed to notice.
    pub(crate) is_rough: AtomicBool,
}

impl World {
    /// Creates the world. It lives as long as the process, because threads that are killed never release it.
    pub(crate) fn new(plan: Plan, events: Arc<Events>, master_key_file: PathBuf) -> &'static Self {
        let plan = &*Box::leak(Box::new(plan));
        Box::leak(Box::new(Self {
            history: History::new(plan),
            copies: Copies::new(plan),
            events,
            namenodes: (1..=plan.cluster.namenodes).map(|number| Host::new(&format!("nn{number}"))).collect(),
            cluster_key: KeyPair::generate(),
            datanode_keys: (0..plan.cluster.datanodes).map(|_| KeyPair::generate()).collect(),
            master_key_file,
            is_ending: AtomicBool::new(false),
            is_rough: AtomicBool::new(false),
            plan,
        }))
    }

    pub(crate) fn is_ending(&self) -> bool {
        self.is_ending.load(Ordering::Relaxed)
    }

    /// Ends the simulation at once.
    pub(crate) fn fail(&self, failure: Failure) -> ! {
        Outcome { reached: self.events.reached(), ..failure.into() }.exit()
    }

    pub(crate) fn runtime(&self) -> Runtime {
        let runtime = Builder::new_multi_thread().worker_threads(self.plan.machines.workers).enable_all().build();
        runtime.expect("a runtime can be built")
    }

    pub(crate) fn namenode_addresses(&self) -> Vec<String> {
        self.namenodes.iter().map(|host| format!("{}:{NAMENODE_PORT}", host.address())).collect()
    }

    pub(crate) fn credentials(&self, key_pair: &KeyPair) -> Credentials {
        Credentials { cluster_key: self.cluster_key.public(), key_pair: key_pair.clone() }
    }

    pub(crate) fn client_config(&self, op_timeout: Duration) -> Config {
        Config {
            namenodes: self.namenode_addresses(),
            user: User { uid: 0, gid: 0, groups: Vec::new() },
            read_from: if self.plan.schedule.is_multiple_of(4) { ReadFrom::Any } else { ReadFrom::Leader },
            op_timeout,
            local_reads: false,
            ..Config::default()
        }
    }

    /// Connects, however long the cluster is unavailable.
    pub(crate) async fn connect(&self, op_timeout: Duration) -> Client {
        loop {
            match Client::connect(self.client_config(op_timeout)).await {
                Ok(client) => return client,
                Err(error) => tracing::trace!(%error, "cannot connect"),
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
}

pub(crate) fn directory() -> Path {
    Path::parse(DIRECTORY.as_bytes()).expect("it is a valid path")
}

pub(crate) fn path_of(name: impl std::fmt::Display) -> Path {
    Path::parse(format!("{DIRECTORY}/{name}").as_bytes()).expect("it is a valid path")
}
