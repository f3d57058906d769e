//! A host with its processes, and the service manager that starts them again.

use std::path::Path;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use nonpoison::Mutex;
use tokio::sync::oneshot;
use tracing::trace;
use virtual_os::{Disk, ExitStatus, Host, Process};

use crate::outcome::Oracle;
use crate::servers;
use crate::workloads::ClientHost;
use crate::world::{CLUSTER, World};

/// The time after which the service manager kills a server that does not stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const STOP_POLL: Duration = Duration::from_millis(20);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Namenode(usize),
    Datanode(usize),
    Client(usize),
}

/// The way in which the process of a machine ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    Stop,
    Kill,
    PowerCut,
}

#[derive(Debug)]
pub(crate) struct Machine {
    world: &'static World,
    pub(crate) role: Role,
    pub(crate) host: Host,
    pub(crate) disk: Option<Disk>,
    /// Only threads of the director use it, and they are never preempted.
    state: Mutex<MachineState>,
}

#[derive(Debug, Default)]
struct MachineState {
    /// The server, or the client's daemon. The programs of a library client are its threads.
    process: Option<Process>,
    stop: Option<oneshot::Sender<()>>,
    /// The programs on a mount.
    programs: Option<Process>,
    client: Option<Arc<ClientHost>>,
    starts: u32,
    /// The number of faults that keep the process from being started.
    holds: u32,
    is_suspended: bool,
    has_had_disk_fault: bool,
}

/// Formats the volume of a datanode. Its time must be virtual, because it determines when replicas are scrubbed.
pub(crate) fn format_volume(volume: &Path, now: SystemTime) -> io::Result<()> {
    datanode::format(volume, CLUSTER).map_err(io::Error::other)?;
    fs::read_dir(volume)?.try_for_each(|entry| fs::File::open(entry?.path())?.set_modified(now))
}

impl Machine {
    pub(crate) fn new(world: &'static World, role: Role, host: Host, disk: Option<Disk>) -> Self {
        Self { world, role, host, disk, state: Mutex::default() }
    }

    pub(crate) fn process(&self) -> Option<Process> {
        self.state.lock().process
    }

    pub(crate) fn client(&self) -> Option<Arc<ClientHost>> {
        self.state.lock().client.clone()
    }

    /// Records that a server may end by itself from now on.
    pub(crate) fn note_disk_fault(&self) {
        self.state.lock().has_had_disk_fault = true;
    }

    /// Ends the process, and keeps it from being started until [`Self::release`].
    pub(crate) fn hold(&self, ending: Ending) {
        let (process, stop) = {
            let mut state = self.state.lock();
            state.holds += 1;
            (state.process, state.stop.take())
        };
        if let (Ending::Stop, Some(process), Some(stop)) = (ending, process, stop) {
            drop(stop);
            let deadline = virtual_os::now() + STOP_TIMEOUT;
            while process.exit_status().is_none() && virtual_os::now() < deadline {
                sleep(STOP_POLL);
            }
        }
        if ending == Ending::PowerCut {
            self.host.power_off().expect("the disk can be rebuilt");
        }
        self.kill(ending != Ending::PowerCut);
    }

    fn kill(&self, has_power: bool) {
        let mut state = self.state.lock();
        state.process.take().into_iter().for_each(Process::kill);
        let Some(client) = state.client.clone() else { return };
        if !(has_power && client.has_keeper()) {
            state.programs.take().into_iter().for_each(Process::kill);
            state.client = None;
        }
        drop(state);
        client.process_ended();
    }

    /// Suspends the host, unless it is suspended already. No process starts meanwhile, because its clock would run.
    pub(crate) fn suspend(&self, time: Duration) {
        if std::mem::replace(&mut self.state.lock().is_suspended, true) {
            return;
        }
        self.host.suspend(time);
        self.state.lock().is_suspended = false;
    }

    pub(crate) fn release(&self) {
        self.state.lock().holds -= 1;
        self.supervise();
    }

    /// Starts the process unless it runs or is held. Fails the simulation if a server has ended without a cause.
    pub(crate) fn supervise(&self) {
        let state = self.state.lock();
        let status = state.process.map(Process::exit_status);
        if state.holds > 0 || state.is_suspended || status == Some(None) {
            return;
        }
        let has_cause =
            state.has_had_disk_fault || state.client.is_some() && status == Some(Some(ExitStatus::Returned));
        drop(state);
        if let Some(Some(status)) = status {
            if !has_cause {
                self.world
                    .fail(Oracle::Crash.failure(format!("{} has ended without a fault: {status:?}", self.host.name())));
            }
            self.kill(true);
        }
        self.host.power_on();
        self.start();
    }

    fn start(&self) {
        let (world, mut state) = (self.world, self.state.lock());
        state.starts += 1;
        let (stop, stopped) = oneshot::channel();
        let report = |result: anyhow::Result<()>| trace!(?result, "process ends");
        state.process = Some(match (self.role, self.disk) {
            (Role::Namenode(index), Some(disk)) => {
                let dir = disk.path().with_file_name(format!("start{:03}", state.starts));
                disk.move_to(&dir).expect("the directory can be renamed");
                self.spawn(async move { report(servers::run_namenode(world, index, dir, stopped).await) })
            }
            (Role::Datanode(index), Some(disk)) => {
                self.spawn(async move { report(servers::run_datanode(world, index, disk.path(), stopped).await) })
            }
            (Role::Client(index), _) => {
                let client = Arc::clone(state.client.get_or_insert_with(|| ClientHost::new(world, index)));
                if client.has_mount() && state.programs.is_none() {
                    let client = Arc::clone(&client);
                    state.programs = Some(self.host.spawn(move || client.run_mount_programs()));
                }
                client.process_starts();
                self.spawn(async move { report(client.run_process().await) })
            }
            (_, None) => unreachable!("a server has a disk"),
        });
        state.stop = self.disk.map(|_| stop);
    }

    fn spawn(&self, main: impl Future<Output = ()> + Send + 'static) -> Process {
        let world = self.world;
        self.host.spawn(move || {
            let runtime = world.runtime();
            runtime.block_on(main);
            // A process does not wait for its blocked threads.
            std::mem::forget(runtime);
        })
    }
}
