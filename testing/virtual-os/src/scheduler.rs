//! Decides which thread runs next, and keeps the virtual time.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::random::Random;

/// The mean time that passes at each point where threads can switch. It lets a loop that never waits reach its deadline.
const STEP: Duration = Duration::from_micros(2);
/// The mean time for which a descheduled thread is held back: enough for several round trips of the others.
const STALL: Duration = Duration::from_millis(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ThreadId(pub(crate) usize);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProcessId(pub(crate) usize);

/// How eagerly threads are interleaved. Zero turns a setting off.
#[derive(Debug, Clone, Copy)]
pub struct SchedulerSettings {
    /// A thread that could continue yields to another at one in this many wake-ups and IO calls.
    pub preempt_one_in: usize,
    /// A thread is held back for some milliseconds at one in this many of them, as on a busy machine.
    pub stall_one_in: usize,
}

/// What a thread waits for, besides its deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WaitKey {
    Futex(usize),
    Epoll(usize),
    ThreadExit(ThreadId),
    Disk(usize),
    Time,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// The thread runs, is in `runnable`, or belongs to a paused process.
    Ready,
    Waiting {
        key: WaitKey,
        deadline: Option<Duration>,
    },
    Ended,
}

#[derive(Debug)]
struct Thread {
    process: ProcessId,
    state: State,
    timed_out: bool,
}

#[derive(Debug)]
pub(crate) struct Scheduler {
    settings: SchedulerSettings,
    random: Random,
    now: Duration,
    threads: Vec<Thread>,
    runnable: Vec<ThreadId>,
    /// The waiters of each key, in the order of their arrival.
    waiters: BTreeMap<WaitKey, Vec<ThreadId>>,
    deadlines: BTreeSet<(Duration, ThreadId)>,
    paused: BTreeMap<ProcessId, Pause>,
}

#[derive(Debug, Default)]
struct Pause {
    /// The number of calls to `pause` that no `resume` has answered.
    count: u32,
    /// The threads that will be runnable when the process resumes.
    threads: Vec<ThreadId>,
}

impl Scheduler {
    pub(crate) fn new(settings: SchedulerSettings, random: Random) -> Self {
        Self {
            settings,
            random,
            now: Duration::ZERO,
            threads: Vec::new(),
            runnable: Vec::new(),
            waiters: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            paused: BTreeMap::new(),
        }
    }

    pub(crate) fn now(&self) -> Duration {
        self.now
    }

    pub(crate) fn process_of(&self, thread: ThreadId) -> ProcessId {
        self.threads[thread.0].process
    }

    pub(crate) fn add_thread(&mut self, process: ProcessId) -> ThreadId {
        let thread = ThreadId(self.threads.len());
        self.threads.push(Thread { process, state: State::Ready, timed_out: false });
        self.enqueue(thread);
        thread
    }

    fn enqueue(&mut self, thread: ThreadId) {
        let pause = self.paused.get_mut(&self.threads[thread.0].process);
        pause.map_or(&mut self.runnable, |pause| &mut pause.threads).push(thread);
    }

    /// Lets the running thread wait. The caller must then switch threads.
    pub(crate) fn wait(&mut self, thread: ThreadId, key: WaitKey, deadline: Option<Duration>) {
        self.threads[thread.0].state = State::Waiting { key, deadline };
        self.waiters.entry(key).or_default().push(thread);
        self.deadlines.extend(deadline.map(|deadline| (deadline, thread)));
    }

    /// Returns whether the last wait of the thread ended at its deadline.
    pub(crate) fn timed_out(&self, thread: ThreadId) -> bool {
        self.threads[thread.0].timed_out
    }

    /// Wakes at most `limit` waiters of `key`, and returns their number.
    pub(crate) fn wake(&mut self, key: WaitKey, limit: usize) -> usize {
        let woken: Vec<_> = self.waiters.get(&key).into_iter().flatten().take(limit).copied().collect();
        for &thread in &woken {
            self.end_wait(thread, false);
        }
        woken.len()
    }

    fn end_wait(&mut self, thread: ThreadId, timed_out: bool) {
        self.set_state(thread, State::Ready);
        self.threads[thread.0].timed_out = timed_out;
        self.enqueue(thread);
    }

    fn set_state(&mut self, thread: ThreadId, state: State) {
        let State::Waiting { key, deadline } = std::mem::replace(&mut self.threads[thread.0].state, state) else {
            return;
        };
        let waiters = self.waiters.get_mut(&key).expect("a waiting thread is listed");
        waiters.retain(|&waiter| waiter != thread);
        if waiters.is_empty() {
            self.waiters.remove(&key);
        }
        if let Some(deadline) = deadline {
            self.deadlines.remove(&(deadline, thread));
        }
    }

    /// Offers the processor to others. Returns whether the caller must switch threads.
    pub(crate) fn preempt(&mut self, thread: ThreadId) -> bool {
        if self.random.one_in(self.settings.stall_one_in) {
            let deadline = self.now + self.random.around(STALL);
            self.wait(thread, WaitKey::Time, Some(deadline));
        } else if self.random.one_in(self.settings.preempt_one_in) {
            self.enqueue(thread);
        } else {
            return false;
        }
        true
    }

    pub(crate) fn end_thread(&mut self, thread: ThreadId) {
        self.set_state(thread, State::Ended);
        self.wake(WaitKey::ThreadExit(thread), usize::MAX);
    }

    pub(crate) fn end_process(&mut self, process: ProcessId) {
        for index in 0..self.threads.len() {
            if self.threads[index].process == process {
                self.set_state(ThreadId(index), State::Ended);
            }
        }
        self.runnable.retain(|thread| self.threads[thread.0].process != process);
        self.paused.remove(&process);
    }

    pub(crate) fn pause(&mut self, process: ProcessId) {
        let held = self.runnable.extract_if(.., |thread| self.threads[thread.0].process == process);
        let pause = self.paused.entry(process).or_default();
        pause.count += 1;
        pause.threads.extend(held);
    }

    /// Moves the deadlines of all threads of a process.
    pub(crate) fn postpone(&mut self, process: ProcessId, delay: Duration) {
        for (index, thread) in self.threads.iter_mut().enumerate().filter(|(_, thread)| thread.process == process) {
            if let State::Waiting { deadline: Some(deadline), .. } = &mut thread.state {
                self.deadlines.remove(&(*deadline, ThreadId(index)));
                *deadline = deadline.saturating_add(delay);
                self.deadlines.insert((*deadline, ThreadId(index)));
            }
        }
    }

    pub(crate) fn resume(&mut self, process: ProcessId) {
        // A process that has ended meanwhile is not listed.
        let Entry::Occupied(mut pause) = self.paused.entry(process) else { return };
        pause.get_mut().count -= 1;
        if pause.get().count == 0 {
            self.runnable.extend(pause.remove().threads);
        }
    }

    pub(crate) fn step(&mut self) {
        let time = self.now + self.random.around(STEP);
        self.advance_to(time);
    }

    /// Moves the time forward, and wakes the threads whose deadlines have passed.
    pub(crate) fn advance_to(&mut self, time: Duration) {
        self.now = self.now.max(time);
        while let Some(&(_, thread)) = self.deadlines.first().filter(|(deadline, _)| *deadline <= self.now) {
            self.end_wait(thread, true);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Duration> {
        self.deadlines.first().map(|&(deadline, _)| deadline)
    }

    /// Removes a runnable thread from the queue: one of `preferred` if it has any, and otherwise a random one.
    pub(crate) fn take_runnable(&mut self, preferred: ProcessId) -> Option<ThreadId> {
        if self.runnable.is_empty() {
            return None;
        }
        let index = self.runnable.iter().position(|thread| self.threads[thread.0].process == preferred);
        let index = index.unwrap_or_else(|| self.random.below(self.runnable.len()));
        Some(self.runnable.swap_remove(index))
    }

    /// Yields if `process` has a runnable thread, and `thread` belongs to another. Returns whether the caller must switch.
    pub(crate) fn yield_to(&mut self, thread: ThreadId, process: ProcessId) -> bool {
        let is_waiting = self.runnable.iter().any(|other| self.threads[other.0].process == process);
        let yields = is_waiting && self.process_of(thread) != process;
        if yields {
            self.enqueue(thread);
        }
        yields
    }
}
