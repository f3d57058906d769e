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
        let process = self.member(member).running();
        if process.log_job.is_some() {
            return;
        }
        process.log_job = process.next_job();
        let Some(job) = &process.log_job else { return };
        let must_sync = job.batch.sync;
        let ready_number = job.batch.number;
        if must_sync {
            let delay = self.disk_time(member) / 4;
            self.schedule_step(member, delay, ProcessStep::LogWritten);
        } else if ready_number > 0 {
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
        let process = node.running.as_mut().expect("the member is running");
        let append = &process.log_job.as_ref().expect("a log job is in progress").batch.append;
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
        let process = self.member(member).running();
        let batch = &mut process.log_job.as_mut().expect("a log job is in progress").batch;
        let messages = std::mem::take(&mut batch.messages);
        process.progress.written = process.progress.written.max(batch.number);
        self.send_messages(member, messages);
        self.wake(member);
        self.truncate_or_finish(member);
    }

    fn truncate_or_finish(&mut self, member: u64) {
        let node = self.member(member);
        let truncation = node.running().log_job.as_mut().expect("a log job is in progress").truncate.take();
        if let Some((index, term)) = truncation {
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
        let truncation_index = self.member(member).device.contents().expect("the log is readable").truncated.0;
        self.trace(|_| format!("member {member} truncated its log at {truncation_index}"));
        if !self.maybe_crash(member) {
            self.end_log_job(member);
        }
    }

    fn end_log_job(&mut self, member: u64) {
        let process = self.member(member).running();
        let job = process.log_job.take().expect("a log job is in progress");
        if job.barrier
            && let Some(installation) = &mut process.installation
        {
            installation.log_idle = true;
            self.begin_installation(member);
        }
        self.begin_log_job(member);
    }
}
