//! Counts the durable copies of synced bytes by searching the disks for them, without asking the cluster.
//!
//! Only streams are counted, because nothing replaces their bytes.

use std::collections::BTreeSet;
use std::ops::Range;

use nonpoison::Mutex;
use tracing::debug;
use virtual_os::{Disk, Host};

use crate::history::payload;
use crate::outcome::{Failure, Oracle};
use crate::plan::{FileName, Plan, Procedure};

/// The default of `min_replicas`.
const SYNCED_COPIES: usize = 2;
const WANTED_COPIES: usize = 3;
/// The number of bytes that identify a write.
const SAMPLE: u64 = 8;

#[derive(Debug)]
pub(crate) struct Copies {
    plan: &'static Plan,
    /// No thread waits or wakes another while it holds this lock, so none is killed or paused there.
    state: Mutex<CopyState>,
}

#[derive(Debug, Default)]
struct CopyState {
    /// The disks of the datanodes. There are none if copies cannot be counted.
    disks: Vec<(Host, Disk)>,
    marks: Vec<Mark>,
    has_loss: bool,
}

/// The end of a synced write.
#[derive(Debug)]
struct Mark {
    file: FileName,
    end: u64,
    /// Two samples, of which at most one spans the end of a block.
    samples: [Vec<u8>; 2],
    /// The hosts that have had a replica with these bytes since the sync.
    holders: BTreeSet<Host>,
}

impl Mark {
    /// Returns the name of each file that has the bytes, with its host.
    fn find(&self, disks: &[(Host, Disk)]) -> Vec<(String, Host)> {
        let find = |sample: &Vec<u8>| -> Vec<_> {
            let files = disks
                .iter()
                .flat_map(|&(host, disk)| disk.find_durable(sample).into_iter().map(move |path| (path, host)));
            files.filter_map(|(path, host)| Some((path.file_name()?.to_str()?.to_owned(), host))).collect()
        };
        self.samples.iter().map(find).max_by_key(|files| hosts_of(files).len()).unwrap_or_default()
    }

    fn failure(&self, hosts: &BTreeSet<Host>, cause: &str) -> Failure {
        let (Self { file, end, .. }, names) = (self, hosts.iter().map(|host| host.name()).collect::<Vec<_>>());
        let now = virtual_os::now();
        Oracle::Copies
            .failure(format!("at {now:.6?}, {cause}, the bytes of {file} before {end} are durable on {names:?}"))
    }
}

fn hosts_of(files: &[(String, Host)]) -> BTreeSet<Host> {
    files.iter().map(|&(_, host)| host).collect()
}

impl Copies {
    pub(crate) fn new(plan: &'static Plan) -> Self {
        Self { plan, state: Mutex::default() }
    }

    /// Begins to count, unless the disks do not hold the bytes as they were written.
    pub(crate) fn watch(&self, disks: Vec<(Host, Disk)>) {
        if !self.plan.cluster.encrypted && !self.plan.follows(Procedure::ErasureCode) {
            self.state.lock().disks = disks;
        }
    }

    /// Records that a fault is about to destroy data, which excuses missing copies until the cluster reports health.
    pub(crate) fn note_loss(&self) {
        self.state.lock().has_loss = true;
    }

    /// Checks that the write `id`, which has just been synced, is on enough disks.
    pub(crate) fn add(&self, file: FileName, id: u32, Range { start, end }: Range<u64>) -> Result<(), Failure> {
        let mut state = self.state.lock();
        if state.disks.is_empty() || end - start < 2 * SAMPLE || end <= self.plan.cluster.inline_kib << 10 {
            return Ok(());
        }
        let samples = [end - 2 * SAMPLE, end - SAMPLE].map(|start| payload::bytes(id, start..start + SAMPLE));
        let mut mark = Mark { file, end, samples, holders: BTreeSet::new() };
        let mut files = mark.find(&state.disks);
        if hosts_of(&files).len() < SYNCED_COPIES && !state.has_loss {
            return Err(mark.failure(&hosts_of(&files), "after a sync"));
        }
        debug!("copies are counted");
        // A replica's name consists of its block and its generation. An earlier block or generation can have the same bytes,
        // from a pipeline that failed before they were acknowledged. The name of a container has neither.
        let newest = files.iter().map(|(name, _)| name.clone()).filter(|name| name.contains('-')).max();
        files.retain(|(name, _)| Some(name) == newest.as_ref());
        mark.holders = hosts_of(&files);
        state.marks.push(mark);
        Ok(())
    }

    /// Checks that no replica has disappeared before its replacement exists.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        // Below the highest level, the replica that a pipeline leaves out is deleted at once, even if only one other remains.
        let wanted = if self.plan.cluster.is_highest_level() { WANTED_COPIES } else { 1 };
        let CopyState { disks, marks, has_loss: false } = &mut *self.state.lock() else { return Ok(()) };
        for mark in marks {
            let hosts = hosts_of(&mark.find(disks));
            if let Some(former) = mark.holders.difference(&hosts).next().filter(|_| hosts.len() < wanted) {
                return Err(mark.failure(&hosts, &format!("after {} has lost its replica", former.name())));
            }
            mark.holders.retain(|host| hosts.contains(host));
        }
        Ok(())
    }

    /// Checks the claim of `status` that the cluster is healthy.
    pub(crate) fn check_healthy(&self) -> Result<(), Failure> {
        let state = self.state.lock();
        state.marks.iter().try_for_each(|mark| match hosts_of(&mark.find(&state.disks)) {
            hosts if hosts.len() < WANTED_COPIES => Err(mark.failure(&hosts, "in a healthy cluster")),
            _ => Ok(()),
        })
    }
}
