//! Brings a group of files under their keys. Each round examines the files, sets their keys, and rewrites their blocks.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use encryption::KeyId;
use namespace::compaction::ExtentRun;
use namespace::named_key::NamedKeyRow;
use namespace::query::{self, FileCiphers, VersionedKey, WalkedFile};
use namespace::request_encryption::set_file_key;
use namespace::view::ViewError;
use namespace::{Error, QueryError};
use proto::v1;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tonic::Status;
use types::{ByteSize, CLOSE_GRACE};

use super::key_rule::KeyRule;
use super::report::ProgressReporter;
use crate::rpc::ServiceContext;
use crate::rpc::streaming::{POLL_INTERVAL, query_status};
use crate::salt::random_salt;

/// The number of rounds after which a file is skipped.
const MAX_ROUNDS: u32 = 5;
/// How long rounds that wait for a delegation are not counted.
const RECALL_TIMEOUT: Duration = Duration::from_secs(120);
/// The maximum number of commands in one proposal. Each may contain an inline file and a list of parts.
const PROPOSAL_SIZE: usize = 16;
/// The maximum number of runs that the compaction task has been given.
const MAX_REQUESTED_RUNS: usize = 256;

pub(super) struct FileGroup<'a> {
    service: &'a ServiceContext,
    rule: KeyRule,
    files: Vec<UnfinishedFile>,
    started: Instant,
}

struct UnfinishedFile {
    file: WalkedFile,
    rounds: u32,
    first_recall: Option<Instant>,
    /// The reason why the current round has failed.
    failure: Option<String>,
    /// Whether a round has found the file under another key than its target.
    had_other_key: bool,
}

/// The key that a file must get.
#[derive(Clone, Copy)]
struct RewriteTarget {
    key: VersionedKey,
    is_chosen: bool,
    replaces_key: bool,
    block_size: ByteSize,
}

/// A file that needs another round.
struct FileRound {
    state: UnfinishedFile,
    target: RewriteTarget,
}

enum FileVerdict {
    Removed,
    Keyless,
    /// The file is entirely under this key.
    Encrypted(KeyId),
    /// The file is open for writing, but a program may have closed it already.
    Closing,
    Skipped(String),
    Outdated(RewriteTarget),
}

struct RequestedRun {
    /// The index of the file in its round.
    file: usize,
    run: ExtentRun,
    result: oneshot::Receiver<Result<(), String>>,
}

impl<'a> FileGroup<'a> {
    pub(super) fn new(service: &'a ServiceContext, rule: KeyRule, mut files: Vec<WalkedFile>) -> Self {
        files.sort_by_key(|file| file.inode);
        files.dedup_by_key(|file| file.inode);
        let files = files.into_iter().map(|file| UnfinishedFile {
            file,
            rounds: 0,
            first_recall: None,
            failure: None,
            had_other_key: false,
        });
        Self { service, rule, files: files.collect(), started: Instant::now() }
    }

    pub(super) fn encrypt(mut self, reporter: &mut ProgressReporter<'_>) -> Result<(), Status> {
        while !self.files.is_empty() {
            let mut round = self.begin_round(reporter)?;
            for files in round.chunks_mut(PROPOSAL_SIZE) {
                self.set_keys(files)?;
                reporter.poll()?;
            }
            self.rewrite_blocks(&mut round, reporter)?;
            let awaits_close = !self.files.is_empty();
            self.files.extend(round.into_iter().map(|file| file.state));
            if awaits_close || self.files.iter().any(|file| file.failure.is_some()) {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        Ok(())
    }

    /// Reports the files that are done or skipped, keeps those that may be closing, and returns the others.
    fn begin_round(&mut self, reporter: &mut ProgressReporter<'_>) -> Result<Vec<FileRound>, Status> {
        let mut round = Vec::new();
        for state in std::mem::take(&mut self.files) {
            let progress = &mut reporter.unsent;
            match self.examine(&state).map_err(query_status)? {
                FileVerdict::Removed => {}
                FileVerdict::Keyless => progress.keyless_files += 1,
                FileVerdict::Encrypted(key) => {
                    *if state.rounds == 0 { &mut progress.current_files } else { &mut progress.changed_files } += 1;
                    progress.rekeyed_files += u64::from(state.had_other_key);
                    progress.skipped.extend(self.report_kept_key(state.file, key));
                }
                FileVerdict::Closing => self.files.push(state),
                FileVerdict::Skipped(reason) => {
                    progress.skipped.push(v1::SkippedFile { path: state.file.path, reason })
                }
                FileVerdict::Outdated(target) => {
                    let had_other_key = state.had_other_key || target.replaces_key;
                    let state = UnfinishedFile { rounds: state.rounds + 1, failure: None, had_other_key, ..state };
                    round.push(FileRound { state, target });
                }
            }
            reporter.poll()?;
        }
        Ok(round)
    }

    /// Reports a file that has kept its chosen key, so that a script does not go on to destroy that key.
    fn report_kept_key(&self, file: WalkedFile, key: KeyId) -> Option<v1::SkippedFile> {
        let of_directory = file.directory_key.filter(|other| self.rule == KeyRule::KeepChosen && *other != key)?;
        let [own, of_directory] = [key, of_directory].map(|key| self.service.keyring.name(key).unwrap_or_default());
        let reason = format!(
            "it stays under the key {own}, which was chosen for it; --keep-keys accepts that, and --replace-keys moves it to {of_directory}"
        );
        Some(v1::SkippedFile { path: file.path, reason })
    }

    fn examine(&self, UnfinishedFile { file, rounds, failure, .. }: &UnfinishedFile) -> Result<FileVerdict, ViewError> {
        let guard = self.service.state.store.state();
        let state = guard.snapshot();
        let secrets = &*self.service.keyring;
        let Some(ciphers) = FileCiphers::load(&state, file.inode)? else { return Ok(FileVerdict::Removed) };
        let own = ciphers.key.map(|key| (key, ciphers.is_key_chosen));
        let Some((key, is_chosen)) = self.rule.select(own, file.directory_key) else { return Ok(FileVerdict::Keyless) };
        if let Some(required) = file.required_key.filter(|required| *required != key && ciphers.key != Some(key)) {
            let name = NamedKeyRow::load(&state, required)?.name;
            return Ok(FileVerdict::Skipped(format!("a directory above it requires the encryption key {name}")));
        }
        // A file under a disabled key must not get another one, which would make it accessible.
        let target = match (VersionedKey::usable(&state, secrets, key, None)?, ciphers.unusable_key(&state, secrets)?) {
            (Ok(target), None) => target,
            (Err(unusable), _) | (_, Some(unusable)) => return Ok(FileVerdict::Skipped(unusable.to_string())),
        };
        Ok(if ciphers.is_entirely_under(target) {
            FileVerdict::Encrypted(key)
        } else if ciphers.is_open_for_writing && self.started.elapsed() < CLOSE_GRACE {
            FileVerdict::Closing
        } else if ciphers.is_open_for_writing {
            FileVerdict::Skipped("it is open for writing".to_owned())
        } else if *rounds == MAX_ROUNDS {
            FileVerdict::Skipped(failure.clone().unwrap_or_else(|| "it keeps changing".to_owned()))
        } else {
            let replaces_key = ciphers.key.is_some_and(|own| own != key);
            FileVerdict::Outdated(RewriteTarget {
                key: target,
                is_chosen,
                replaces_key,
                block_size: ciphers.block_size,
            })
        })
    }

    /// Changes the keys of files, and encrypts their inline content and properties.
    fn set_keys(&self, files: &mut [FileRound]) -> Result<(), Status> {
        let service = self.service;
        let mut commands = Vec::new();
        let mut changing = Vec::new();
        for FileRound { state, target } in files {
            let guard = service.state.store.state();
            let secrets = &*service.keyring;
            match set_file_key(
                &guard.snapshot(),
                secrets,
                state.file.inode,
                (target.key.key, target.is_chosen),
                random_salt(),
            ) {
                Ok(None) => {}
                Ok(Some(command)) => {
                    commands.push(command);
                    changing.push(state);
                }
                Err(QueryError::Refused(error)) => state.failure = Some(error.to_string()),
                Err(error) => return Err(query_status(error)),
            }
        }
        if commands.is_empty() {
            return Ok(());
        }
        let Ok(results) = Handle::current().block_on(service.propose(commands)) else {
            changing.into_iter().for_each(|state| state.failure = Some("the cluster is busy".to_owned()));
            return Ok(());
        };
        for (state, outcome) in changing.into_iter().zip(results.outcomes) {
            if let Err(Error::Delegated { delegations }) = &outcome {
                service.leader.recalls.recall(delegations, service.clients.sessions.clock.now());
                if state.first_recall.get_or_insert_with(Instant::now).elapsed() < RECALL_TIMEOUT {
                    state.rounds -= 1;
                }
            }
            state.failure = outcome.err().map(|error| error.to_string());
        }
        Ok(())
    }

    fn rewrite_blocks(&self, files: &mut [FileRound], reporter: &mut ProgressReporter<'_>) -> Result<(), Status> {
        let mut requested = VecDeque::new();
        for file in 0..files.len() {
            let FileRound { ref state, target: RewriteTarget { key, block_size, .. } } = files[file];
            let inode = state.file.inode;
            let mut position = state.failure.is_none().then_some(0);
            while let Some(from) = position {
                let store = &self.service.state.store;
                let outdated = query::outdated_extents(&store.state().snapshot(), (inode, from), key, block_size);
                let (pieces, next) = outdated.map_err(query_status)?;
                position = next;
                if !pieces.is_empty() {
                    let run = ExtentRun { inode, pieces };
                    let result = self.service.leader.rewrites.request(run.clone());
                    requested.push_back(RequestedRun { file, run, result });
                }
                if requested.len() == MAX_REQUESTED_RUNS
                    && let Some(oldest) = requested.pop_front()
                {
                    oldest.wait(files, reporter)?;
                }
                reporter.poll()?;
            }
        }
        requested.into_iter().try_for_each(|run| run.wait(files, reporter))
    }
}

impl RequestedRun {
    fn wait(mut self, files: &mut [FileRound], reporter: &mut ProgressReporter<'_>) -> Result<(), Status> {
        let result = loop {
            reporter.poll()?;
            if let Ok(result) = Handle::current().block_on(tokio::time::timeout(POLL_INTERVAL, &mut self.result)) {
                break result.unwrap_or_else(|_| Err("compaction was interrupted".to_owned()));
            }
        };
        match result {
            Ok(()) => reporter.record_rewrite(&self.run)?,
            Err(reason) => files[self.file].state.failure = Some(reason),
        }
        Ok(())
    }
}
