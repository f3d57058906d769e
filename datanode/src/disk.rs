//! The thread pool of one disk. A slow disk blocks only its own threads.
//!
//! Besides regular jobs there are idle jobs, such as the scrubber's. They run one at a time, when no regular job is
//! queued or when their maximum delay has expired.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use nonpoison::{Condvar, Mutex, MutexGuard, RwLock};
use telemetry::QueuedGuard as QueueTicket;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::throttle::LongestWait;

type Job = Box<dyn FnOnce() + Send>;

/// The error returned if the disk's threads have stopped or the job has panicked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the disk threads have stopped")]
pub(crate) struct DiskStopped;

/// The threads that do the blocking IO of one volume.
#[derive(Debug)]
pub(crate) struct DiskPool {
    queue: Arc<JobQueue>,
    /// Bounds the queue. Each regular job holds one permit.
    capacity: Arc<Semaphore>,
    /// Limits idle jobs to one at a time.
    idle_capacity: Arc<Semaphore>,
    /// Tracks the queued regular jobs for metrics.
    waiting: Arc<telemetry::QueueGauge>,
    /// The longest time that a regular job has spent in the queue.
    pub(crate) longest_wait: Arc<LongestWait>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    /// Read-locked by each job that runs on the thread of its caller.
    blocking_jobs: RwLock<()>,
}

#[derive(Default)]
struct JobQueue {
    jobs: Mutex<PendingJobs>,
    changed: Condvar,
}

#[derive(Default)]
struct PendingJobs {
    waiting: VecDeque<QueuedJob>,
    /// The idle job, and the time from which it takes precedence over regular jobs.
    idle: Option<(Instant, QueuedJob)>,
    closed: bool,
}

struct QueuedJob {
    job: Job,
    /// Counts the job as queued until it starts. `None` for an idle job.
    ticket: Option<QueueTicket>,
    /// The job's permit, which is held until the job has finished.
    capacity: OwnedSemaphorePermit,
}

impl std::fmt::Debug for JobQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Queue")
    }
}

impl DiskPool {
    /// Starts `threads` threads, at least one, with a queue for `capacity` jobs.
    pub(crate) fn new(name: &str, threads: usize, capacity: usize) -> std::io::Result<Self> {
        let queue = Arc::new(JobQueue::default());
        let spawn_thread = |_| {
            let queue = Arc::clone(&queue);
            std::thread::Builder::new().name(format!("disk-{name}")).spawn(move || queue.run_worker())
        };
        let threads = (0..threads.max(1)).map(spawn_thread).collect::<Result<_, _>>()?;
        let capacity = Arc::new(Semaphore::new(capacity));
        let idle_capacity = Arc::new(Semaphore::new(1));
        let waiting = Arc::default();
        let longest_wait = Arc::default();
        Ok(Self {
            queue,
            capacity,
            idle_capacity,
            waiting,
            longest_wait,
            threads: Mutex::new(threads),
            blocking_jobs: RwLock::new(()),
        })
    }

    /// Returns the metrics of the queue: its depth and waiting time.
    pub(crate) fn queue(&self) -> &Arc<telemetry::QueueGauge> {
        &self.waiting
    }

    /// Runs a job on one of the threads. Dropping the future does not cancel a job that is queued or running.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, DiskStopped> {
        let longest_wait = Arc::clone(&self.longest_wait);
        let submitted_at = Instant::now();
        let job = move || {
            longest_wait.record(submitted_at.elapsed());
            job()
        };
        let ticket = Some(self.waiting.enter());
        self.submit(&self.capacity, ticket, job, |jobs, queued_job| jobs.waiting.push_back(queued_job)).await
    }

    /// Runs a job on the calling thread, which must not serve anything else.
    pub(crate) fn run_blocking<T>(&self, job: impl FnOnce() -> T) -> Result<T, DiskStopped> {
        let _running = self.blocking_jobs.read();
        if self.capacity.is_closed() {
            return Err(DiskStopped);
        }
        catch_unwind(AssertUnwindSafe(job)).map_err(|_| DiskStopped)
    }

    /// Runs a job when no regular job is queued, or ahead of them once `max_delay` has passed.
    pub(crate) async fn run_idle<T: Send + 'static>(
        &self,
        max_delay: Duration,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, DiskStopped> {
        let deadline = Instant::now() + max_delay;
        self.submit(&self.idle_capacity, None, job, |jobs, queued_job| jobs.idle = Some((deadline, queued_job))).await
    }

    async fn submit<T: Send + 'static>(
        &self,
        capacity: &Arc<Semaphore>,
        ticket: Option<QueueTicket>,
        job: impl FnOnce() -> T + Send + 'static,
        insert: impl FnOnce(&mut PendingJobs, QueuedJob),
    ) -> Result<T, DiskStopped> {
        let capacity = Arc::clone(capacity).acquire_owned().await.map_err(|_| DiskStopped)?;
        let (result_sender, result) = oneshot::channel();
        let job: Job = Box::new(move || {
            let _ = result_sender.send(job());
        });
        {
            let mut jobs = self.queue.jobs();
            if jobs.closed {
                return Err(DiskStopped);
            }
            insert(&mut jobs, QueuedJob { job, ticket, capacity });
        }
        self.queue.changed.notify_one();
        result.await.map_err(|_| DiskStopped)
    }

    /// Rejects new jobs, drops a queued idle job, and waits until the threads have finished the rest.
    pub(crate) fn stop(&self) {
        self.close();
        drop(self.blocking_jobs.write());
        let threads = std::mem::take(&mut *self.threads.lock());
        for thread in threads {
            thread.join().expect("a disk thread catches the panics of its jobs");
        }
    }

    fn close(&self) {
        let mut jobs = self.queue.jobs();
        jobs.closed = true;
        jobs.idle = None;
        drop(jobs);
        self.capacity.close();
        self.idle_capacity.close();
        self.queue.changed.notify_all();
    }
}

impl Drop for DiskPool {
    fn drop(&mut self) {
        self.close();
    }
}

impl PendingJobs {
    fn next(&mut self) -> Option<QueuedJob> {
        let is_urgent = self.idle.as_ref().is_some_and(|(due, _)| *due <= Instant::now());
        let regular_job = if is_urgent { None } else { self.waiting.pop_front() };
        regular_job.or_else(|| self.idle.take().map(|(_, idle)| idle))
    }
}

impl JobQueue {
    fn jobs(&self) -> MutexGuard<'_, PendingJobs> {
        self.jobs.lock()
    }

    fn run_worker(&self) {
        loop {
            let mut jobs = self.jobs();
            let QueuedJob { job, ticket, capacity } = loop {
                match jobs.next() {
                    Some(job) => break job,
                    None if jobs.closed => return,
                    None => jobs = self.changed.wait(jobs),
                }
            };
            drop(jobs);
            drop(ticket);
            if catch_unwind(AssertUnwindSafe(job)).is_err() {
                tracing::error!("disk thread job panicked; an error was returned to its caller");
            }
            drop(capacity);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn panicking_job_fails_only_its_caller() {
        let disk = DiskPool::new("test", 1, 2).expect("the disk thread starts");
        let caller_thread = std::thread::current().id();
        assert_ne!(disk.run(|| std::thread::current().id()).await, Ok(caller_thread));
        assert_eq!(disk.run(|| panic!("broken")).await, Err::<(), _>(DiskStopped));
        assert_eq!(disk.run(|| 7).await, Ok(7));
        assert_eq!(disk.run_blocking(|| panic!("broken")), Err::<(), _>(DiskStopped));
        assert_eq!(disk.run_blocking(|| 7), Ok(7));
        disk.stop();
        assert_eq!(disk.run_blocking(|| 7), Err(DiskStopped));
        assert_eq!(disk.run(|| 7).await, Err(DiskStopped));
        assert_eq!(disk.queue().depth(), 0);
    }

    /// Returns the order in which a single thread runs an idle job with `max_delay` and two regular jobs that were
    /// submitted after it.
    async fn execution_order(max_delay: Duration) -> String {
        let disk = DiskPool::new("test", 1, 9).expect("the disk thread starts");
        let (sender, order) = std::sync::mpsc::channel();
        let (start_sender, start_receiver) = oneshot::channel();
        let (resume_sender, resume_receiver) = std::sync::mpsc::channel::<()>();
        let record = |text: &'static str| {
            let sender = sender.clone();
            move || sender.send(text).expect("the receiver is open")
        };
        let blocker = disk.run(move || {
            start_sender.send(()).expect("the receiver is open");
            resume_receiver.recv().expect("the test resumes the job");
        });
        let idle = disk.run_idle(max_delay, record("idle "));
        let first = disk.run(record("a "));
        let second = disk.run(record("b "));
        let release = async {
            start_receiver.await.expect("the blocking job starts");
            // The other jobs were polled before this future, so they are queued.
            resume_sender.send(()).expect("the blocking job is waiting");
        };
        let (blocker, idle, first, second, ()) = tokio::join!(biased; blocker, idle, first, second, release);
        assert_eq!([blocker, idle, first, second], [Ok(()); 4]);
        drop(sender);
        disk.stop();
        order.try_iter().collect()
    }

    #[tokio::test]
    async fn idle_job_yields_until_its_maximum_delay() {
        assert_eq!(execution_order(Duration::from_secs(3600)).await, "a b idle ");
        assert_eq!(execution_order(Duration::ZERO).await, "idle a b ");
    }

    #[tokio::test]
    async fn stop_drops_queued_idle_job() {
        let disk = Arc::new(DiskPool::new("test", 1, 9).expect("the disk thread starts"));
        let (start_sender, start_receiver) = oneshot::channel();
        let (resume_sender, resume_receiver) = std::sync::mpsc::channel::<()>();
        let blocker = disk.run(move || {
            start_sender.send(()).expect("the receiver is open");
            resume_receiver.recv().expect("the test resumes the job");
        });
        let idle = disk.run_idle(Duration::from_secs(3600), || 7);
        let stop = async {
            start_receiver.await.expect("the blocking job starts");
            let shared_disk = Arc::clone(&disk);
            let stop_task = tokio::task::spawn_blocking(move || shared_disk.stop());
            // The first job holds one of the nine permits, so this returns only when the disk is closed.
            disk.capacity.acquire_many(9).await.expect_err("the disk is closed");
            resume_sender.send(()).expect("the blocking job is waiting");
            stop_task.await.expect("no panic");
        };
        let (blocker, idle, ()) = tokio::join!(biased; blocker, idle, stop);
        assert_eq!((blocker, idle), (Ok(()), Err(DiskStopped)));
    }
}
