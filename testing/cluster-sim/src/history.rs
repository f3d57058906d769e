//! The record of what programs have changed and read.
//!
//! Reads are judged at the end, because a later call can show that a change had not been lost.

mod explain;
mod model;
pub(crate) mod payload;

use std::collections::BTreeMap;
use std::time::Duration;

use nonpoison::Mutex;
use tracing::trace;

use model::Change;
pub(crate) use model::{Content, Effect, Grant, Incarnation, Moment, Read};

use crate::outcome::{Failure, Oracle};
use crate::plan::{FileName, Plan, Workload};

/// The time that a request may still need after its session has expired: a few retransmissions.
const NETWORK_SLACK: Duration = Duration::from_secs(5);

/// Identifies a change in a [`History`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct ChangeHandle {
    file: FileName,
    index: usize,
    pub(crate) id: u32,
}

#[derive(Debug)]
pub(crate) struct History {
    session_timeout: Duration,
    /// No thread waits or wakes another while it holds this lock, so none is killed or paused there.
    state: Mutex<Records>,
}

#[derive(Debug, Default)]
struct Records {
    changes: BTreeMap<FileName, Vec<Change>>,
    reads: Vec<(FileName, Read)>,
    last_moment: Moment,
    last_id: u32,
    incarnations: usize,
}

impl History {
    /// Creates the history of files that are empty, or absent if they are published.
    pub(crate) fn new(plan: &Plan) -> Self {
        let history = Self { session_timeout: plan.cluster.session_timeout(), state: Mutex::default() };
        let creator = history.new_incarnation();
        for file in plan.files() {
            let effect =
                if file.workload == Workload::Publish { Effect::Replace(None) } else { Effect::Zero(0..u64::MAX) };
            history.confirm(&[history.begin(history.new_id(), file, effect, creator, None)]);
        }
        history
    }

    pub(crate) fn now(&self) -> Moment {
        let (now, mut state) = (virtual_os::now(), self.state.lock());
        state.last_moment = now.max(state.last_moment + Duration::from_nanos(1));
        state.last_moment
    }

    pub(crate) fn new_incarnation(&self) -> Incarnation {
        let mut state = self.state.lock();
        state.incarnations += 1;
        Incarnation(state.incarnations)
    }

    /// Returns an id that no change has, for a payload that is needed before its change begins.
    pub(crate) fn new_id(&self) -> u32 {
        let mut state = self.state.lock();
        state.last_id += 1;
        state.last_id
    }

    pub(crate) fn begin(
        &self,
        id: u32,
        file: FileName,
        effect: Effect,
        incarnation: Incarnation,
        grant: Option<Grant>,
    ) -> ChangeHandle {
        trace!(%file, id, ?effect, "change begins");
        let (began, mut state) = (self.now(), self.state.lock());
        let changes = state.changes.entry(file).or_default();
        changes.push(Change { id, effect, incarnation, grant, began, accepted: None, confirmed: None, settled: None });
        ChangeHandle { file, index: changes.len() - 1, id }
    }

    fn update(&self, handles: &[ChangeHandle], update: impl Fn(&mut Change, Moment)) {
        let (now, mut state) = (self.now(), self.state.lock());
        for handle in handles {
            update(&mut state.changes.get_mut(&handle.file).expect("the change has begun")[handle.index], now);
        }
    }

    /// Records that the call has succeeded, which promises only the order among the changes of `incarnation`. A call
    /// that has waited for a successor is promised nothing.
    pub(crate) fn accept(&self, handle: ChangeHandle, incarnation: Incarnation) {
        self.update(&[handle], |change, now| match change.incarnation == incarnation {
            true => change.accepted = Some(now),
            false => change.settled = None,
        });
    }

    /// Records that the changes are stored, and visible to every client.
    pub(crate) fn confirm(&self, handles: &[ChangeHandle]) {
        if !handles.is_empty() {
            trace!(ids = ?handles.iter().map(|handle| handle.id).collect::<Vec<_>>(), "changes are confirmed");
        }
        self.update(handles, |change, now| (change.confirmed, change.settled) = (Some(now), Some(now)));
    }

    /// Records that a call has reported the changes as not stored. A request that was sent before can still arrive
    /// until its session expires, and a call that has timed out may go on for `timeout`.
    pub(crate) fn abandon(&self, handles: &[ChangeHandle], timeout: Duration) {
        let delay = self.session_timeout + NETWORK_SLACK + timeout;
        self.update(handles, |change, now| change.settled = Some(now + delay));
    }

    /// Records that a call has reported that the change has no effect.
    pub(crate) fn refuse(&self, handle: ChangeHandle) {
        self.update(&[handle], |change, _| change.began = Moment::MAX);
    }

    /// Abandons all that a process has begun and not confirmed, because it has ended.
    pub(crate) fn end_incarnation(&self, incarnation: Incarnation) {
        let settled = self.now() + self.session_timeout + NETWORK_SLACK;
        for change in
            self.state.lock().changes.values_mut().flatten().filter(|change| change.incarnation == incarnation)
        {
            change.settled.get_or_insert(settled);
        }
    }

    /// Returns the grant of a call for a lock or a lease that has just succeeded.
    pub(crate) fn grant(&self, began: Moment) -> Grant {
        let returned = self.now();
        Grant { returned, follows: if returned - began < self.session_timeout / 2 { returned } else { began } }
    }

    pub(crate) fn add_read(&self, file: FileName, read: Read) {
        let length = if let Content::Bytes { bytes, .. } = &read.content { Some(bytes.len()) } else { None };
        trace!(%file, ?length, "read has ended");
        virtual_os::record(&format!("{file} {length:?}"));
        self.state.lock().reads.push((file, read));
    }

    /// Judges the reads since the last call. No program may be running.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        let mut state = self.state.lock();
        std::mem::take(&mut state.reads).iter().try_for_each(|(file, read)| {
            explain::explain(file.workload, &state.changes[file], read).map_err(|problem| {
                let Read { reader, began, ended, .. } = read;
                Oracle::Content.failure(format!("{reader} read {file} from {began:.6?} to {ended:.6?}: {problem}"))
            })
        })
    }
}
