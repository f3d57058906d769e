//! Imports users and groups from the directory at their first use, and keeps them current. Only the leader does this.
//!
//! Invariants, cited by tests:
//! 1. A failed lookup changes nothing. A refresh in which many users vanish removes no account.
//! 2. No id below `min_id` is imported, and only `admin_group` grants the supergroup.
//! 3. The id of an account never changes.

mod plan;
mod progress;
mod state;

use std::sync::Arc;
use std::time::{Duration, Instant};

use nonpoison::Mutex;
use proto::v1;
use rate_limit::{Rate, RateLimiter};
use tokio::sync::Semaphore;
use tonic::Status;
use tracing::{debug, info, warn};
use user_directory::{Directory, DirectoryError, DirectorySettings, ListedEntry, Listing};

use self::plan::{AccountName, ImportRules, KnownAccounts};
use self::progress::SyncProgress;
use crate::rpc::ServiceContext;

/// The rate at which unknown names are looked up, for all clients together and for each purpose.
const LOOKUP_RATE: Rate = Rate { per_second: 50, burst: 500 };
/// The maximum number of such lookups at a time.
const MAX_LOOKUPS: usize = 16;
/// The timeout of such a lookup over all servers. It is shorter than the time for which a client waits.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);
/// The interval at which a member checks whether it leads, and whether a refresh or a probe is due.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The reason for a lookup. Each has its own rate limit, so that users who resolve names cannot block first sign-ins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum LookupPurpose {
    Resolution,
    SignIn,
}

/// The connection of the cluster's accounts to their directory.
#[derive(Debug)]
pub(crate) struct DirectorySync {
    directory: Directory,
    settings: DirectorySettings,
    lookup_rate: RateLimiter<LookupPurpose>,
    lookups: Semaphore,
    progress: Mutex<SyncProgress>,
}

impl DirectorySync {
    pub(crate) fn new(settings: &DirectorySettings) -> Result<Self, String> {
        Ok(Self {
            directory: Directory::new(settings).map_err(|error| format!("[namenode.directory]: {error}"))?,
            settings: settings.clone(),
            lookup_rate: RateLimiter::new(LOOKUP_RATE),
            lookups: Semaphore::new(MAX_LOOKUPS),
            progress: Mutex::new(SyncProgress::new(settings.refresh_interval)),
        })
    }

    pub(crate) const fn min_id(&self) -> u32 {
        self.settings.min_id
    }

    pub(crate) fn status(&self) -> v1::DirectoryStatus {
        self.progress.lock().status(self.settings.description())
    }

    /// Imports a user with its groups, unless the cluster has it. Also succeeds if the name is absent or conflicts.
    pub(crate) async fn import_user(
        &self,
        service: &Arc<ServiceContext>,
        name: &str,
        purpose: LookupPurpose,
    ) -> Result<(), Status> {
        Box::pin(self.import(service, AccountName::User(name.to_owned()), purpose)).await
    }

    /// Returns whether the first sign-in at a provider may claim a user of the directory.
    pub(crate) fn admits_provider(&self, provider: &str) -> bool {
        self.settings.providers.as_ref().is_none_or(|names| names.iter().any(|name| name == provider))
    }

    /// Returns the uid that the directory has for a name at this moment, or `None` if it has no usable entry.
    pub(crate) async fn current_uid(&self, name: &str) -> Result<Option<u32>, Status> {
        self.admit_lookup(LookupPurpose::SignIn)?;
        let listing = Box::pin(self.look_up_one(&AccountName::User(name.to_owned()))).await?;
        Ok(match listing.users.get(name) {
            Some(ListedEntry::Usable(user)) => Some(user.uid),
            Some(ListedEntry::Unusable(_)) | None => None,
        })
    }

    fn admit_lookup(&self, purpose: LookupPurpose) -> Result<(), Status> {
        let refusal = || Status::resource_exhausted("too many unknown names are looked up in the directory; try again");
        self.lookup_rate.admit(purpose, Instant::now()).then_some(()).ok_or_else(refusal)
    }

    /// Imports a group, unless the cluster has it. Also succeeds if the name is absent or conflicts.
    pub(crate) async fn import_group(&self, service: &Arc<ServiceContext>, name: &str) -> Result<(), Status> {
        Box::pin(self.import(service, AccountName::Group(name.to_owned()), LookupPurpose::Resolution)).await
    }

    async fn import(
        &self,
        service: &Arc<ServiceContext>,
        name: AccountName,
        purpose: LookupPurpose,
    ) -> Result<(), Status> {
        if !name.is_plausible() || !state::needs_import(service, name.clone()).await? {
            return Ok(());
        }
        if self.progress.lock().is_recent_miss(&name, Instant::now()) {
            return Ok(());
        }
        self.admit_lookup(purpose)?;
        let listing = self.look_up_one(&name).await?;
        let known = state::read_listed(service, &listing).await?;
        let mut plan = plan::plan(&known, &listing, &self.rules());
        // Only a refresh can distinguish a departure from an outage.
        plan.changes.departed_users.clear();
        plan.changes.dropped_groups.clear();
        let refused = state::apply(service, plan.changes).await?;
        if state::needs_import(service, name.clone()).await? {
            let conflict = plan.conflicts.into_iter().chain(refused).find(|(other, _)| *other == name);
            self.progress.lock().record_miss(name, conflict.map(|(_, reason)| reason), Instant::now());
        }
        Ok(())
    }

    async fn look_up_one(&self, name: &AccountName) -> Result<Listing, Status> {
        let lookup = async {
            let _permit = self.lookups.acquire().await.expect("the semaphore is never closed");
            self.look_up(vec![name.clone()]).await
        };
        let result = tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await;
        let result = result.unwrap_or(Err(DirectoryError::Timeout(LOOKUP_TIMEOUT)));
        self.record_contact(result.as_ref().err());
        // The details name internal servers, and the caller need not be an operator.
        result.map_err(|_| Status::failed_precondition("the directory cannot be reached; see ashlar admin doctor"))
    }

    async fn look_up(&self, names: Vec<AccountName>) -> Result<Listing, DirectoryError> {
        let mut users = Vec::new();
        let mut groups = Vec::from_iter(self.settings.admin_group.clone());
        for name in names {
            match name {
                AccountName::User(name) => users.push(name),
                AccountName::Group(name) => groups.push(name),
            }
        }
        self.directory.look_up(&users, &groups).await
    }

    /// Refreshes the accounts and probes the directory whenever this member leads. Never returns.
    pub(crate) async fn run(&self, service: &Arc<ServiceContext>) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if !service.state.raft.leadership().serving {
                *self.progress.lock() = SyncProgress::new(self.settings.refresh_interval);
                continue;
            }
            let is_refresh_due = self.progress.lock().is_refresh_due(Instant::now());
            if is_refresh_due && let Err(status) = Box::pin(self.refresh(service)).await {
                debug!(reason = status.message(), "the accounts were not refreshed from the directory");
                self.progress.lock().postpone_refresh(Instant::now());
            }
            let is_probe_due = self.progress.lock().is_probe_due(Instant::now());
            if is_probe_due {
                self.record_contact(self.directory.probe().await.as_ref().err());
            }
        }
    }

    /// Runs one round. It fails if the cluster cannot take changes, and records a failure of the directory.
    async fn refresh(&self, service: &Arc<ServiceContext>) -> Result<(), Status> {
        let known = state::read_all(service).await?;
        let mut names = known.directory_names();
        names.extend(self.progress.lock().conflicting_requests(Instant::now()));
        if names.is_empty() && self.settings.admin_group.is_none() {
            self.progress.lock().record_refresh(Vec::new(), None, Instant::now());
            return Ok(());
        }
        let result = self.look_up(names).await;
        self.record_contact(result.as_ref().err());
        match result {
            Ok(listing) => self.apply_round(service, known, listing).await,
            Err(error) => {
                self.progress.lock().record_failed_refresh(error.to_string(), Instant::now());
                Ok(())
            }
        }
    }

    async fn apply_round(
        &self,
        service: &Arc<ServiceContext>,
        known: KnownAccounts,
        listing: Listing,
    ) -> Result<(), Status> {
        let rules = self.rules();
        let plan = tokio::task::spawn_blocking(move || plan::plan_round(&known, &listing, &rules)).await;
        let mut plan = plan.map_err(|error| Status::internal(error.to_string()))?;
        let departed_users = plan.changes.departed_users.clone();
        plan.conflicts.extend(state::apply(service, plan.changes).await?);
        for user in departed_users {
            info!(user, "a user has left the directory, and is disabled");
        }
        let held_back = plan.vanished.as_ref().map(ToString::to_string);
        let is_new = self.progress.lock().record_refresh(plan.conflicts, held_back, Instant::now());
        if let Some(vanished) = plan.vanished.filter(|_| is_new) {
            warn!(users = vanished.names.join(" "), "many users are missing from the directory, and stay enabled");
        }
        Ok(())
    }

    fn record_contact(&self, error: Option<&DirectoryError>) {
        let has_changed = self.progress.lock().record_contact(error.map(ToString::to_string), Instant::now());
        match error {
            Some(error) if has_changed => {
                warn!(%error, "the directory cannot be reached; known users keep their rights")
            }
            None if has_changed => info!("the directory answers again"),
            _ => {}
        }
    }

    fn rules(&self) -> ImportRules {
        ImportRules { min_id: self.settings.min_id, admin_group: self.settings.admin_group.clone() }
    }
}
