//! The programs of a client host, and the process through which they reach the cluster.

mod library;
mod mount;
mod program;
mod stream;

use std::collections::BTreeMap;
use std::ffi::c_int;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Result;
use fuse_mount::{DurabilityMode, FuseOptions, Mount};
use nonpoison::Mutex;
use virtual_os::Device;

pub(crate) use library::{BURST_READS, WEAK_COPY, read_whole};
pub(crate) use mount::lock_file;
use program::Context;

use crate::history::Incarnation;
use crate::kernel::FuseKernel;
use crate::plan::{ClientSetup, FileName, MountSetup};
use crate::world::{World, directory};

/// The shared state of the programs of a client. With a keeper, it outlives the process that serves them.
#[derive(Debug)]
pub(crate) struct ClientHost {
    world: &'static World,
    index: usize,
    setup: ClientSetup,
    kernel: Arc<FuseKernel>,
    ledger: File,
    incarnation: Mutex<Incarnation>,
    syncs: Mutex<SyncCounts>,
    /// The files whose lease a program holds or may hold, once for each such program.
    leases: Mutex<Vec<FileName>>,
    /// The name under which each published file was written, by its node.
    temporary_names: Mutex<BTreeMap<u64, String>>,
    unfinished: AtomicUsize,
}

/// The calls to `fsync` on a mount. Some losses are reported only to the first program that syncs.
#[derive(Debug, Default)]
struct SyncCounts {
    running: u32,
    failed: u32,
}

/// The daemon's connection to a kernel that is slow to invalidate, so that programs can overtake a notification.
#[derive(Debug)]
struct FuseDevice {
    kernel: Arc<FuseKernel>,
    delay: Duration,
}

impl Device for FuseDevice {
    fn read(&self) -> Vec<u8> {
        self.kernel.read()
    }

    fn write(&self, message: &[u8]) -> Result<(), c_int> {
        if FuseKernel::is_notification(message) {
            std::thread::sleep(self.delay);
        }
        self.kernel.write(message)
    }
}

impl ClientHost {
    pub(crate) fn new(world: &'static World, index: usize) -> Arc<Self> {
        Arc::new(Self {
            world,
            index,
            setup: world.plan.clients[index],
            kernel: Arc::default(),
            ledger: tempfile::tempfile().expect("a temporary file can be created"),
            incarnation: Mutex::new(world.history.new_incarnation()),
            syncs: Mutex::default(),
            temporary_names: Mutex::default(),
            leases: Mutex::default(),
            unfinished: AtomicUsize::new(world.plan.programs.iter().filter(|program| program.client == index).count()),
        })
    }

    pub(crate) const fn has_mount(&self) -> bool {
        self.setup.mount.is_some()
    }

    pub(crate) fn has_keeper(&self) -> bool {
        self.setup.mount.is_some_and(|mount| mount.keeper)
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.unfinished.load(Ordering::Relaxed) == 0
    }

    pub(crate) fn may_hold_lease(&self, file: FileName) -> bool {
        self.leases.lock().contains(&file)
    }

    const fn timeout(&self) -> Duration {
        Duration::from_secs(self.setup.timeout_s)
    }

    pub(crate) fn note_pause(&self, time: Duration) {
        self.kernel.add_delay(virtual_os::now()..virtual_os::now() + time);
    }

    pub(crate) fn process_starts(&self) {
        if self.has_mount() {
            self.kernel.expect_daemon();
        }
    }

    pub(crate) fn process_ended(&self) {
        let next = self.world.history.new_incarnation();
        let ended = std::mem::replace(&mut *self.incarnation.lock(), next);
        self.world.history.end_incarnation(ended);
        // A successor does not know what the kernel has cached. Open files keep their pages until they are closed.
        self.kernel.add_delay(virtual_os::now()..Duration::from_secs(u32::MAX.into()));
        self.kernel.daemon_ended();
    }

    fn contexts(self: &Arc<Self>) -> impl Iterator<Item = Context> {
        let programs = self.world.plan.programs.iter().filter(|program| program.client == self.index);
        programs.map(|program| Context::new(Arc::clone(self), program))
    }

    /// Runs the daemon of a mount, or the programs of a library client. It returns only if a mount cannot start.
    pub(crate) async fn run_process(self: Arc<Self>) -> Result<()> {
        let client = self.world.connect(self.timeout()).await;
        let Some(setup) = self.setup.mount else {
            self.contexts().for_each(|context| drop(tokio::spawn(library::run(context, client.clone()))));
            return std::future::pending().await;
        };
        let device = FuseDevice { kernel: self.kernel.clone(), delay: Duration::from_millis(setup.notification_ms) };
        let connection = virtual_os::open_device(Arc::new(device));
        let _mount =
            Mount::serve(client, Path::new("/mnt"), self.options(setup), connection, self.ledger.try_clone()?).await?;
        std::future::pending().await
    }

    fn options(&self, setup: MountSetup) -> FuseOptions {
        FuseOptions {
            subdir: directory(),
            durability: if setup.deferred { DurabilityMode::Fsync } else { DurabilityMode::Close },
            attr_timeout: Duration::from_secs(setup.attr_timeout_s),
            timeout: self.timeout(),
            allow_other: true,
            threads: 2,
            ..FuseOptions::default()
        }
    }

    pub(crate) fn run_mount_programs(self: Arc<Self>) {
        self.contexts().for_each(|context| drop(std::thread::spawn(move || mount::run(context))));
        loop {
            std::thread::park();
        }
    }
}
