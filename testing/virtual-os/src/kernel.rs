//! The state of all simulated machines. Only the running thread touches it.

use std::collections::BTreeMap;
use std::ffi::{CStr, c_int};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::descriptors::{Descriptors, FIRST_VIRTUAL, Object};
use crate::device::Device;
use crate::disk::DiskState;
use crate::network::{Network, NetworkSettings};
use crate::random::{Random, mix};
use crate::scheduler::{ProcessId, Scheduler, SchedulerSettings, ThreadId, WaitKey};
use crate::unscheduled::UnscheduledThreads;

/// The process that runs the function of the simulation. It takes precedence, so that it can inject a fault at the very
/// point where another thread wakes it.
pub(crate) const DIRECTOR: ProcessId = ProcessId(0);

/// How a process has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExitStatus {
    Returned,
    Aborted,
    Killed,
}

#[derive(Debug)]
pub(crate) struct HostState {
    pub(crate) name: String,
    pub(crate) address: Ipv4Addr,
    pub(crate) boots: u32,
    /// The error of the wall clock, in seconds.
    pub(crate) clock_error: i64,
    /// The time that the monotonic clock has not counted.
    pub(crate) suspended: Duration,
}

#[derive(Debug)]
pub(crate) struct ProcessState {
    pub(crate) host: usize,
    pub(crate) random: Random,
    pub(crate) exit: Option<ExitStatus>,
}

#[derive(Debug)]
pub(crate) struct Kernel {
    pub(crate) seed: u64,
    pub(crate) scheduler: Scheduler,
    pub(crate) network: Network,
    pub(crate) descriptors: Descriptors,
    pub(crate) hosts: Vec<HostState>,
    pub(crate) processes: Vec<ProcessState>,
    pub(crate) disks: Vec<DiskState>,
    pub(crate) devices: Vec<Arc<dyn Device>>,
    /// The handles of the threads that have not returned.
    pub(crate) handles: BTreeMap<libc::pthread_t, ThreadId>,
    pub(crate) unscheduled: UnscheduledThreads,
    pub(crate) running: ThreadId,
    pub(crate) switches: u64,
    /// The number of times that the running thread has read a clock in its turn.
    pub(crate) clock_reads: u32,
    pub(crate) digest: u64,
}

impl Kernel {
    /// Creates a kernel whose only thread, that of the director, is running.
    pub(crate) fn new(seed: u64, scheduler: SchedulerSettings, network: NetworkSettings) -> Self {
        let mut kernel = Self {
            seed,
            scheduler: Scheduler::new(scheduler, Random::new(seed, "scheduler")),
            network: Network::new(network, seed),
            descriptors: Descriptors::default(),
            hosts: Vec::new(),
            processes: Vec::new(),
            disks: Vec::new(),
            devices: Vec::new(),
            handles: BTreeMap::new(),
            unscheduled: UnscheduledThreads::default(),
            running: ThreadId(0),
            switches: 0,
            clock_reads: 0,
            digest: 0,
        };
        let host = kernel.add_host("director");
        let process = kernel.add_process(host);
        kernel.scheduler.add_thread(process);
        kernel.scheduler.take_runnable(process);
        kernel
    }

    pub(crate) fn add_host(&mut self, name: &str) -> usize {
        let address = Ipv4Addr::from_bits(Ipv4Addr::new(10, 0, 0, 1).to_bits() + self.hosts.len() as u32);
        self.hosts.push(HostState {
            name: name.to_owned(),
            address,
            boots: 0,
            clock_error: 0,
            suspended: Duration::ZERO,
        });
        self.hosts.len() - 1
    }

    pub(crate) fn add_process(&mut self, host: usize) -> ProcessId {
        let number = self.processes_of(host).len();
        let random = Random::new(self.seed, &format!("process {number} of {}", self.hosts[host].name));
        self.processes.push(ProcessState { host, random, exit: None });
        ProcessId(self.processes.len() - 1)
    }

    pub(crate) fn processes_of(&self, host: usize) -> Vec<ProcessId> {
        (0..self.processes.len()).filter(|&index| self.processes[index].host == host).map(ProcessId).collect()
    }

    pub(crate) fn process(&self) -> ProcessId {
        self.scheduler.process_of(self.running)
    }

    /// Returns the index of the host of the running thread.
    pub(crate) fn host_index(&self) -> usize {
        self.processes[self.process().0].host
    }

    pub(crate) fn host(&self) -> &HostState {
        &self.hosts[self.host_index()]
    }

    pub(crate) fn running_thread_name(&self) -> String {
        let mut name = [0u8; 16];
        if let Some((&handle, _)) = self.handles.iter().find(|(_, thread)| **thread == self.running) {
            // SAFETY: the thread has not returned, and the length is that of the buffer.
            unsafe { libc::pthread_getname_np(handle, name.as_mut_ptr().cast(), name.len()) };
        }
        CStr::from_bytes_until_nul(&name).unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Returns the index of the disk that holds `path`.
    pub(crate) fn disk_of(&self, path: &Path) -> Option<usize> {
        self.disks.iter().position(|disk| path.starts_with(disk.tree.root()))
    }

    pub(crate) fn record(&mut self, value: u64) {
        self.digest = mix(self.digest, value);
    }

    /// Chooses the next thread, and jumps to the time at which it can run. Returns `None` if all wait for ever.
    pub(crate) fn next_thread(&mut self) -> Option<ThreadId> {
        self.clock_reads = 0;
        self.scheduler.step();
        loop {
            self.network.advance_to(self.scheduler.now());
            self.signal_sockets();
            if let Some(thread) = self.scheduler.take_runnable(DIRECTOR) {
                self.running = thread;
                self.switches += 1;
                self.record(thread.0 as u64);
                self.record(self.scheduler.now().as_nanos() as u64);
                return Some(thread);
            }
            let deadline = self.scheduler.next_deadline().into_iter().chain(self.network.next_deadline()).min()?;
            self.scheduler.advance_to(deadline);
        }
    }

    pub(crate) fn deadline_after(&self, timeout: Duration) -> Duration {
        self.scheduler.now().saturating_add(timeout)
    }

    fn signal_sockets(&mut self) {
        for socket in std::mem::take(&mut self.network.changed) {
            self.signal(Object::Socket(socket));
        }
    }

    pub(crate) fn signal(&mut self, object: Object) {
        for epoll in self.descriptors.signal(object) {
            self.scheduler.wake(WaitKey::Epoll(epoll), 1);
        }
    }

    /// Forgets a descriptor. The caller closes a real one.
    pub(crate) fn close(&mut self, descriptor: c_int) {
        if let Some(Object::Socket(socket)) = self.descriptors.remove(descriptor) {
            self.network.close(socket);
        }
    }

    /// Ends all threads of a process, and closes its descriptors, which also releases its locks on files.
    pub(crate) fn end_process(&mut self, process: ProcessId, status: ExitStatus) {
        self.processes[process.0].exit.get_or_insert(status);
        self.scheduler.end_process(process);
        for descriptor in self.descriptors.of_process(process) {
            self.close(descriptor);
            if descriptor < FIRST_VIRTUAL {
                // SAFETY: the threads that own the descriptor never run again.
                unsafe { libc::close(descriptor) };
            }
        }
    }
}
