//! The handles by which a simulation controls hosts, processes and disks. All methods must be called inside [`run`](crate::run).

use std::net::Ipv4Addr;
use std::os::fd::{FromRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use crate::calls;
use crate::context::SystemCall;
use crate::descriptors::Object;
use crate::device::Device;
use crate::disk::{DiskFaults, DiskState};
use crate::durable_tree::DurableTree;
use crate::kernel::ExitStatus;
use crate::random::Random;
use crate::scheduler::{ProcessId, WaitKey};

/// A machine with an address, a wall clock, processes and disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host(usize);

/// A group of threads and descriptors that end together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process(ProcessId);

/// A real directory, with a record of what is durable in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Disk(usize);

impl Host {
    pub fn new(name: &str) -> Self {
        Self(SystemCall::require().add_host(name))
    }

    /// Returns the host of the calling thread.
    pub fn current() -> Self {
        Self(SystemCall::require().host_index())
    }

    pub fn name(self) -> String {
        SystemCall::require().hosts[self.0].name.clone()
    }

    pub fn address(self) -> Ipv4Addr {
        SystemCall::require().hosts[self.0].address
    }

    /// Starts a process. It ends, with all of its threads, when `main` returns.
    pub fn spawn(self, main: impl FnOnce() + Send + 'static) -> Process {
        let process = SystemCall::require().add_process(self.0);
        calls::spawn_in(process, || {
            main();
            SystemCall::require().exit(ExitStatus::Returned)
        });
        Process(process)
    }

    /// Adds a disk that reports `capacity` free bytes until it is full. Whatever the directory holds is durable.
    pub fn attach(self, directory: &Path, capacity: u64) -> io::Result<Disk> {
        let mut call = SystemCall::require();
        let random = Random::new(call.seed, &format!("disk {}", call.disks.len()));
        let tree = DurableTree::new(directory)?;
        call.disks.push(DiskState {
            host: self.0,
            capacity,
            tree,
            faults: DiskFaults::default(),
            random,
            failed_files: Default::default(),
        });
        Ok(Disk(call.disks.len() - 1))
    }

    /// Cuts the power: processes end, peers are not notified, and disks lose a random part of what was not synced.
    pub fn power_off(self) -> io::Result<()> {
        let mut call = SystemCall::require();
        let address = call.hosts[self.0].address;
        call.hosts[self.0].boots += 1;
        call.network.power_off(address);
        for process in call.processes_of(self.0) {
            call.end_process(process, ExitStatus::Killed);
        }
        let mut disks = call.disks.iter_mut().filter(|disk| disk.host == self.0);
        disks.try_for_each(|disk| disk.tree.cut_power(&mut disk.random.fork()))
    }

    /// Stops the present processes for `time`, and returns afterwards. Their monotonic clock and their timeouts stand
    /// still, unlike the boot clock and the wall clock. It does not cut the host's links.
    pub fn suspend(self, time: Duration) {
        let mut call = SystemCall::require();
        let processes = call.processes_of(self.0);
        for &process in &processes {
            call.scheduler.pause(process);
            call.scheduler.postpone(process, time);
        }
        call.sleep(time);
        call.hosts[self.0].suspended += time;
        processes.into_iter().for_each(|process| call.scheduler.resume(process));
    }

    pub fn power_on(self) {
        let address = self.address();
        SystemCall::require().network.power_on(address);
    }

    /// Holds back the traffic to `other`, but not that from it, until [`Host::mend_link`] has been called as often.
    pub fn cut_link(self, other: Self) {
        let (from, to) = (self.address(), other.address());
        SystemCall::require().network.cut(from, to);
    }

    pub fn mend_link(self, other: Self) {
        let (from, to) = (self.address(), other.address());
        SystemCall::require().network.mend(from, to);
    }

    /// Sets the mean time that is added to each segment from or to this host.
    pub fn set_network_delay(self, delay: Duration) {
        let address = self.address();
        SystemCall::require().network.set_delay(address, delay);
    }

    pub fn reset_connections(self) {
        let address = self.address();
        SystemCall::require().network.reset_connections(address);
    }

    /// Sets the number of seconds by which the wall clock is ahead.
    pub fn set_clock_error(self, seconds: i64) {
        SystemCall::require().hosts[self.0].clock_error = seconds;
    }
}

impl Process {
    /// Ends the process like `SIGKILL`. The caller must belong to another one.
    pub fn kill(self) {
        SystemCall::require().end_process(self.0, ExitStatus::Killed);
    }

    /// Stops the process like `SIGSTOP`: its host still accepts connections and data for it.
    pub fn pause(self) {
        SystemCall::require().scheduler.pause(self.0);
    }

    /// Continues the process, once it has been called as often as [`Process::pause`].
    pub fn resume(self) {
        SystemCall::require().scheduler.resume(self.0);
    }

    /// Returns how the process has ended, if it has.
    pub fn exit_status(self) -> Option<ExitStatus> {
        SystemCall::require().processes[self.0.0].exit
    }
}

impl Disk {
    pub fn path(self) -> PathBuf {
        SystemCall::require().disks[self.0].tree.root().to_owned()
    }

    /// Renames the directory. RocksDB opens no path twice in one real process, not even after a simulated kill.
    pub fn move_to(self, directory: &Path) -> io::Result<()> {
        SystemCall::require().disks[self.0].tree.rename_root(directory)
    }

    /// Changes files without switching threads, and regardless of the disk's faults. The changes are not synced.
    pub fn alter<T>(self, change: impl FnOnce(&Path) -> T) -> T {
        change(SystemCall::require().disks[self.0].tree.root())
    }

    /// Replaces the disk by a healthy one, on which all that `format` writes is durable. No process may be using it.
    pub fn replace(self, format: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        let mut call = SystemCall::require();
        let disk = &mut call.disks[self.0];
        fs::remove_dir_all(disk.tree.root())?;
        fs::create_dir(disk.tree.root())?;
        format(disk.tree.root())?;
        (disk.tree, disk.faults) = (DurableTree::new(disk.tree.root())?, DiskFaults::default());
        Ok(())
    }

    /// Returns the files that have `bytes` at present, and would keep them through a power cut.
    pub fn find_durable(self, bytes: &[u8]) -> Vec<PathBuf> {
        SystemCall::require().disks[self.0].tree.find(bytes)
    }

    /// Waits until the next sync begins, or until the faults change, but at most for `timeout`.
    pub fn await_sync(self, timeout: Duration) {
        let mut call = SystemCall::require();
        let deadline = call.deadline_after(timeout);
        call.wait(WaitKey::Disk(self.0), Some(deadline));
    }

    pub fn change_faults(self, change: impl FnOnce(&mut DiskFaults)) {
        let mut call = SystemCall::require();
        change(&mut call.disks[self.0].faults);
        call.scheduler.wake(WaitKey::Disk(self.0), usize::MAX);
    }
}

/// Opens a device in the calling process.
pub fn open_device(device: Arc<dyn Device>) -> OwnedFd {
    let mut call = SystemCall::require();
    let (process, object) = (call.process(), Object::Device(call.devices.len()));
    call.devices.push(device);
    // SAFETY: the descriptor is new, and the replacement of `close` accepts it.
    unsafe { OwnedFd::from_raw_fd(call.descriptors.add_virtual(process, object)) }
}
