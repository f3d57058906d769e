//! The log thread of a member. It may crash before and after each write and each sync.

use consensus::LogStore as _;

use super::{ProcessStep, Simulation};
use crate::device::LogDeviceRecord;
use crate::member::SimLogTask;

impl Simulation {
    pub(super) fn submit_to_log(&mut self, member: u64, task: SimLogTask) {
        self.member(member).running().log_queue.push_back(task);
        self.begin_log_job(member);
    }

    fn begin_log_job(&mut self, member: u64) {
        let running = self.member(member).running();
        if running.log_job.is_some() {
            return;
        }
        running.log_job = running.next_job();
        let Some(job) = &running.log_job else { return };
        let sync = job.merged.sync;
        let number = job.merged.number;
        if sync {
            let delay = self.disk_time(member) / 4;
            self.schedule_step(member, delay, ProcessStep::LogWritten);
        } else if number > 0 {
            let delay = self.rng.micros(5, 50);
            self.schedule_step(member, delay, ProcessStep::LogSynced);
        } else {
            self.truncate_or_finish(member);
        }
    }

    pub(super) fn log_written(&mut self, member: u64) {
        if self.maybe_crash(member) {
            return;
        }
        let node = &mut self.members[member as usize - 1];
        let running = node.running.as_mut().expect("the member is running");
        let append = &running.log_job.as_ref().expect("a log job is in progress").merged.append;
        if let Some(first) = append.entries.first() {
            self.oracle.check_written(&append.entries, node.device.term(first.index - 1));
        }
        let record = LogDeviceRecord::Append { entries: append.entries.clone(), hard_state: append.hard_state.clone() };
        node.device.write(record);
        if !self.maybe_crash(member) {
            let delay = self.disk_time(member);
            self.schedule_step(member, delay, ProcessStep::LogSynced);
        }
    }

    pub(super) fn log_synced(&mut self, member: u64) {
        if self.maybe_crash(member) {
            return;
        }
        self.member(member).device.sync();
        if self.maybe_crash(member) {
            return;
        }
        let running = self.member(member).running();
        let merged = &mut running.log_job.as_mut().expect("a log job is in progress").merged;
        let messages = std::mem::take(&mut merged.messages);
        running.progress.written = running.progress.written.max(merged.number);
        self.send_messages(member, messages);
        self.wake(member);
        self.truncate_or_finish(member);
    }

    fn truncate_or_finish(&mut self, member: u64) {
        let node = self.member(member);
        let truncate = node.running().log_job.as_mut().expect("a log job is in progress").truncate.take();
        if let Some((index, term)) = truncate {
            node.device.write(LogDeviceRecord::Truncate { index, term });
            let delay = self.disk_time(member);
            self.schedule_step(member, delay, ProcessStep::LogTruncated);
        } else {
            self.end_log_job(member);
        }
    }

    pub(super) fn log_truncated(&mut self, member: u64) {
        if self.maybe_crash(member) {
            return;
        }
        self.member(member).device.sync();
        let truncated = self.member(member).device.contents().expect("readable").truncated.0;
        self.trace(|_| format!("member {member} truncated its log at {truncated}"));
        if !self.maybe_crash(member) {
            self.end_log_job(member);
        }
    }

    fn end_log_job(&mut self, member: u64) {
        let running = self.member(member).running();
        let job = running.log_job.take().expect("a log job is in progress");
        if job.barrier
            && let Some(installation) = &mut running.installation
        {
            installation.log_idle = true;
            self.begin_installation(member);
        }
        self.begin_log_job(member);
    }
}
