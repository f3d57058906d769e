//! The workers. A writer runs one operation at a time on its own files, and a reader verifies the files of all writers.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use bytes::Bytes;
use client::{Client, Config, ContentOptions, CreateOptions, Durability, Error};
use integration_tests::thrasher::{ExpectedContent, LedgerTicket, PathState, ThrasherRng, WorkerTask, choose};
use types::{ByteSize, Code, Path};

use crate::world::ThrasherState;

/// The time after which an operation is considered hung. It exceeds all timeouts of the client.
const HANG_TIMEOUT: Duration = Duration::from_secs(200);
/// Bounds the search for a kind of task, which the files of a worker may not allow.
const MAX_DRAWS: usize = 200;

pub(crate) struct FileWorker {
    pub(crate) number: u64,
    /// Whether the worker has the default timeout, so that a failed change is a violation.
    must_succeed: bool,
    pub(crate) client: Client,
    pub(crate) config: Config,
    pub(crate) run_state: Arc<ThrasherState>,
    pub(crate) rng: ThrasherRng,
    /// The worker's files whose state is known.
    files: Vec<String>,
    name_counter: u64,
}

/// Parses the path of a generated file name.
pub(crate) fn path(name: &str) -> Path {
    Path::parse(name.as_bytes()).expect("a valid path")
}

/// Returns the content of a file, or `None` if it does not exist.
pub(crate) async fn read_whole(client: &Client, name: &str) -> Result<Option<Vec<u8>>, Error> {
    let mut reader = match client.open(&path(name)).await {
        Err(error) if error.code() == Code::NotFound => return Ok(None),
        reader => reader?,
    };
    let mut bytes = Vec::with_capacity(reader.attributes().length.get() as usize);
    while let Some(chunk) = reader.next_chunk().await? {
        bytes.extend_from_slice(&chunk);
    }
    Ok(Some(bytes))
}

impl FileWorker {
    pub(crate) fn new(
        number: u64,
        must_succeed: bool,
        client: Client,
        config: Config,
        run_state: Arc<ThrasherState>,
        rng: ThrasherRng,
    ) -> Self {
        Self { number, must_succeed, client, config, run_state, rng, files: Vec::new(), name_counter: 0 }
    }

    /// Executes random tasks until the run ends.
    pub(crate) async fn work(mut self) -> Result<()> {
        while !self.run_state.is_over() {
            let task = self.next_task();
            let Ok(result) = tokio::time::timeout(HANG_TIMEOUT, self.execute(task)).await else {
                bail!("worker {}: {task:?} timed out", self.number);
            };
            self.run_state.count(task.name(), &result);
            if let Err(error) = result {
                self.record_failure(task, &error);
            }
        }
        match self.client.close().await {
            // The election after the last fault can outlast the short timeout. The session then expires.
            Err(error) if !self.must_succeed && error.code() == Code::TimedOut => Ok(()),
            result => Ok(result?),
        }
    }

    /// Draws a task, and prefers the kinds that lag. By chance alone, a short run can have too few of a rare kind.
    fn next_task(&mut self) -> WorkerTask {
        let lengths: Vec<u64> = self.files.iter().map(|name| self.content(name).length()).collect();
        let lagging_kinds = self.run_state.lagging_tasks();
        let first_draw = choose(&mut self.rng, &lengths);
        if lagging_kinds.is_empty() {
            return first_draw;
        }
        let mut draws = (0..MAX_DRAWS).map(|_| choose(&mut self.rng, &lengths));
        draws.find(|task| lagging_kinds.contains(&task.name())).unwrap_or(first_draw)
    }

    /// Reads and verifies random files until the run ends.
    pub(crate) async fn read(mut self) -> Result<()> {
        while !self.run_state.is_over() {
            let paths = self.run_state.ledger().paths();
            let Some(name) = self.rng.pick(&paths).cloned() else {
                tokio::task::yield_now().await;
                continue;
            };
            let Ok(result) = tokio::time::timeout(HANG_TIMEOUT, self.read_and_check(&name)).await else {
                bail!("reader {}: reading {name} timed out", self.number);
            };
            self.run_state.count_and_log("read by others", &result);
        }
        Ok(self.client.close().await?)
    }

    #[expect(clippy::print_stdout, reason = "the log of a run that fails")]
    fn record_failure(&self, task: WorkerTask, error: &Error) {
        println!("{:.1}s: worker {}: {task:?}: {error}", self.run_state.elapsed().as_secs_f64(), self.number);
        // A read may fail, because all replicas of a block can be temporarily unavailable.
        if self.must_succeed && !matches!(task, WorkerTask::Read { .. }) {
            self.run_state.record_violation(format_args!("worker {} got an error: {task:?}: {error}", self.number));
        }
    }

    /// Executes a task. Its file leaves `files` first and returns only on success, so that a path in an unknown state
    /// is never modified again.
    async fn execute(&mut self, task: WorkerTask) -> Result<(), Error> {
        match task {
            WorkerTask::Put { length } => {
                let name = self.new_name();
                self.put(name.clone(), length, false).await?;
                self.files.push(name);
            }
            WorkerTask::Replace { file, length } => {
                let name = self.files.swap_remove(file);
                self.put(name.clone(), length, true).await?;
                self.files.push(name);
            }
            WorkerTask::Stream { pieces, piece } => {
                let name = self.new_name();
                self.stream(&name, pieces, piece).await?;
                self.files.push(name);
            }
            WorkerTask::Append { file, pieces, piece } => {
                let name = self.files.swap_remove(file);
                self.append(&name, pieces, piece).await?;
                self.files.push(name);
            }
            WorkerTask::Vanish { file, pieces, piece } => {
                let name = self.files.swap_remove(file);
                self.vanish(&name, pieces, piece).await?;
                self.files.push(name);
            }
            WorkerTask::WriteAt { file, offset, length } => {
                let name = self.files.swap_remove(file);
                let mut content = self.content(&name);
                let seed = self.run_state.ledger().seed();
                content.write_at(offset, seed, length);
                let data = Bytes::from(content.bytes(offset, length as usize));
                let ticket = self.begin(vec![(name.clone(), PathState::complete(content))]);
                let options = ContentOptions { durability: self.durability(), ..ContentOptions::default() };
                let result = self.client.write_at(&path(&name), offset, data, options).await;
                self.record_outcome(ticket, result)?;
                self.files.push(name);
            }
            WorkerTask::Truncate { file, length } => {
                let name = self.files.swap_remove(file);
                let mut content = self.content(&name);
                content.truncate(length);
                let ticket = self.begin(vec![(name.clone(), PathState::complete(content))]);
                let result = self.client.truncate(&path(&name), length, ContentOptions::default()).await;
                self.record_outcome(ticket, result)?;
                self.files.push(name);
            }
            WorkerTask::Rename { file, over } => self.rename(file, over).await?,
            WorkerTask::Delete { file } => {
                let name = self.files.swap_remove(file);
                let ticket = self.begin(vec![(name.clone(), PathState::Absent)]);
                let result = self.client.delete(&path(&name), false).await;
                self.record_outcome(ticket, result)?;
            }
            WorkerTask::Read { file } => {
                let name = self.files[file].clone();
                self.read_and_check(&name).await?;
            }
        }
        Ok(())
    }

    async fn put(&mut self, name: String, length: u64, overwrite: bool) -> Result<(), Error> {
        let mut content = ExpectedContent::default();
        content.append(self.run_state.ledger().seed(), length);
        let data = Bytes::from(content.bytes(0, length as usize));
        let ticket = self.begin(vec![(name.clone(), PathState::complete(content))]);
        let options = CreateOptions { overwrite, ..self.create_options() };
        let result = self.client.put(&path(&name), data, options).await;
        self.record_outcome(ticket, result)
    }

    async fn rename(&mut self, file: usize, over: Option<usize>) -> Result<(), Error> {
        let over = over.map(|over| self.files[over].clone());
        let from = self.files.swap_remove(file);
        self.files.retain(|name| Some(name) != over.as_ref());
        let to = over.unwrap_or_else(|| self.new_name());
        let target_state = PathState::complete(self.content(&from));
        let ticket = self.begin(vec![(from.clone(), PathState::Absent), (to.clone(), target_state)]);
        let result = self.client.rename(&path(&from), &path(&to), true).await;
        self.record_outcome(ticket, result)?;
        self.files.push(to);
        Ok(())
    }

    /// Reads a file, and checks the result against the ledger.
    async fn read_and_check(&mut self, name: &str) -> Result<(), Error> {
        let since = self.run_state.ledger().clock();
        let content = read_whole(&self.client, name).await?;
        let result = self.run_state.ledger().check_read(name, since, content.as_deref());
        if let Err(mismatch) = result {
            self.run_state.record_violation(format_args!("reader {}: {mismatch}", self.number));
        }
        Ok(())
    }

    fn begin(&self, after: Vec<(String, PathState)>) -> LedgerTicket {
        self.run_state.ledger().begin(after)
    }

    fn record_outcome<T>(&self, ticket: LedgerTicket, result: Result<T, Error>) -> Result<(), Error> {
        let mut ledger = self.run_state.ledger();
        match result {
            Ok(_) => ledger.done(ticket),
            Err(_) => ledger.unknown(ticket),
        }
        result.map(drop)
    }

    /// Returns the expected content of one of the worker's closed files.
    pub(crate) fn content(&self, name: &str) -> ExpectedContent {
        match self.run_state.ledger().state(name) {
            PathState::File { content, .. } => content,
            PathState::Absent => unreachable!("{name} is in the list of files"),
        }
    }

    fn new_name(&mut self) -> String {
        self.name_counter += 1;
        format!("/w{}-{}", self.number, self.name_counter)
    }

    pub(crate) fn create_options(&mut self) -> CreateOptions {
        let block_size = self.rng.pick(&[256, 512, 1024]).map(|kib| ByteSize::kib(*kib));
        CreateOptions { block_size, durability: self.durability(), ..CreateOptions::default() }
    }

    pub(crate) fn durability(&mut self) -> Option<Durability> {
        self.rng.pick(&[Durability::Memory, Durability::Close, Durability::Close, Durability::Always]).copied()
    }
}
