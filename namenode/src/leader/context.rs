//! The shared context through which background tasks read the state and propose commands.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_channel::bounded;
use encryption::Cipher;
use namespace::background_task::{self, BackgroundTask};
use namespace::command::{Command, CommandOrigin, Reply, Request, RequestEncryption};
use namespace::repair::Urgency;
use namespace::stripes::StripeFacts;
use namespace::view::ViewError;
use namespace::{StripeError, margin, query};
use tracing::{debug, info, warn};
use types::{ClusterLevel, Timestamp};

use super::status::LeaderStatus;
use crate::active_settings::ActiveSettings;
use crate::clients::sessions::SessionActivity;
use crate::clients::turns::TurnScheduler;
use crate::datanodes::DatanodeRegistry;
use crate::metrics::NamenodeMetrics;
use crate::settings::NamenodeSettings;
use crate::state::raft::{ENTRY_REQUESTS, EntryRequests, RaftHandle};
use crate::state::store::StateStore;

/// How long a proposal may take before its task tries again later.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The parts of the namenode that tasks use, and the conditions of the round.
#[derive(Debug, Clone)]
pub(crate) struct LeaderContext {
    pub(super) raft: RaftHandle,
    pub(super) store: Arc<StateStore>,
    pub(super) datanodes: Arc<DatanodeRegistry>,
    pub(super) sessions: Arc<SessionActivity>,
    pub(super) turns: Arc<TurnScheduler>,
    pub(super) metrics: Arc<NamenodeMetrics>,
    /// This member's configuration.
    pub(super) settings: NamenodeSettings,
    /// The configuration with the cluster policies applied.
    pub(super) effective: Arc<ActiveSettings>,
    pub(super) status: Arc<LeaderStatus>,
    pub(super) safe_mode: bool,
    pub(super) level: ClusterLevel,
    /// Tasks that operators have paused.
    paused: BTreeSet<BackgroundTask>,
}

impl LeaderContext {
    pub(crate) fn new(
        raft: RaftHandle,
        store: Arc<StateStore>,
        datanodes: Arc<DatanodeRegistry>,
        (sessions, turns): (Arc<SessionActivity>, Arc<TurnScheduler>),
        metrics: Arc<NamenodeMetrics>,
        effective: Arc<ActiveSettings>,
        status: Arc<LeaderStatus>,
    ) -> Self {
        let settings = effective.local().clone();
        Self {
            raft,
            store,
            datanodes,
            sessions,
            turns,
            metrics,
            settings,
            effective,
            status,
            safe_mode: false,
            level: ClusterLevel::FIRST,
            paused: BTreeSet::new(),
        }
    }

    pub(super) fn begin_term(&self) {
        self.status.begin(Instant::now() + self.settings.removal.delete_holdoff);
        self.sessions.reset_timeouts();
    }

    pub(super) fn begin_round(&mut self) -> Result<(), ViewError> {
        self.safe_mode = self.effective.is_safe_mode();
        self.level = query::level(&self.store.state().snapshot())?;
        let paused = background_task::paused(&self.store.state().snapshot())?;
        self.paused = paused.into_iter().map(|paused| paused.task).collect();
        Ok(())
    }

    pub(super) fn now(&self) -> Timestamp {
        self.datanodes.wall_clock.now()
    }

    /// Returns whether a task must make no changes, because of safe mode or because it is paused.
    pub(super) fn is_suspended(&self, task: Option<BackgroundTask>) -> bool {
        self.safe_mode || task.is_some_and(|task| self.is_paused(task))
    }

    /// Returns whether an operator has paused a task.
    pub(super) fn is_paused(&self, task: BackgroundTask) -> bool {
        self.paused.contains(&task)
    }

    /// Returns whether replicas may be deleted or unlisted. They may not in safe mode, at the start of a term
    /// (invariant 3), or while a restored state lists replicas that may not exist.
    pub(super) fn may_delete(&self) -> bool {
        !self.safe_mode
            && !self.status.restore.is_reconciling()
            && self.status.grace.remaining_holdoff(Instant::now()).is_zero()
    }

    /// Returns whether another copy of this urgency may be ordered.
    pub(super) fn may_copy(&self, urgency: Urgency) -> bool {
        !self.safe_mode && self.status.orders.copy_capacity(urgency) > 0
    }

    pub(super) fn stripe_facts(&self) -> StripeFacts {
        self.status.stripe_facts(&self.datanodes, &self.settings, self.level)
    }

    /// Returns the grace period of removed data, in nanoseconds.
    pub(super) fn delete_grace(&self) -> u64 {
        u64::try_from(self.effective.current().removal.delete_grace.as_nanos()).unwrap_or(u64::MAX)
    }

    /// Proposes any number of commands, one log entry at a time, and waits for their results. Stops at the first entry
    /// that is refused or times out, and returns the results so far.
    pub(super) fn propose(&self, commands: Vec<Command>) -> Vec<Result<Reply, namespace::Error>> {
        self.propose_as(None, None, commands)
    }

    /// Like [`Self::propose`], but as an operation of a session. A cipher must be given for only one command.
    pub(super) fn propose_as(
        &self,
        origin: Option<CommandOrigin>,
        cipher: Option<Cipher>,
        commands: Vec<Command>,
    ) -> Vec<Result<Reply, namespace::Error>> {
        let mut commands = commands.into_iter().peekable();
        // A long list becomes requests piece by piece, so that they carry the current time and outages.
        let pieces = std::iter::from_fn(|| {
            commands.peek()?;
            Some(self.make_requests(origin, cipher, commands.by_ref().take(ENTRY_REQUESTS)))
        });
        pieces.flatten().map_while(|requests| self.commit(requests)).flatten().collect()
    }

    /// Builds the requests of all tasks, so that none can give up redundancy without the check of the margins (invariant 6).
    fn make_requests(
        &self,
        origin: Option<CommandOrigin>,
        cipher: Option<Cipher>,
        commands: impl Iterator<Item = Command>,
    ) -> Vec<EntryRequests> {
        let time = self.now();
        let topology = LazyCell::new(|| self.datanodes.topology());
        let with_margin_check = |command: Command| match self.level >= margin::SINCE {
            true => command.keeping_margin(self.datanodes.spread_rule(), || topology.outages.clone()),
            false => command,
        };
        EntryRequests::split(commands.map(with_margin_check).map(|command| Request {
            time,
            origin,
            command,
            principal: None,
            relay: None,
            encryption: cipher.map(RequestEncryption::Cipher),
            precondition: None,
        }))
    }

    /// Proposes one entry and waits for its results. Returns `None` if it was refused or timed out.
    fn commit(&self, requests: EntryRequests) -> Option<Vec<Result<Reply, namespace::Error>>> {
        let (sender, receiver) = bounded(1);
        self.raft.propose(requests, Box::new(move |result| drop(sender.send(result))));
        match receiver.recv_timeout(PROPOSAL_TIMEOUT) {
            Ok(Ok(results)) => {
                for outcome in &results.outcomes {
                    if let Err(namespace::Error::Stripe(refusal @ StripeError::LowersMargin(_))) = outcome {
                        self.metrics.task_failed("margin");
                        info!(%refusal, "background step refused");
                    }
                }
                Some(results.outcomes)
            }
            Ok(Err(refusal)) => {
                self.metrics.losses.refused_proposals.inc();
                debug!(?refusal, "background task proposal refused");
                None
            }
            Err(error) => {
                self.metrics.losses.refused_proposals.inc();
                warn!(%error, "background task proposal got no reply");
                None
            }
        }
    }
}
