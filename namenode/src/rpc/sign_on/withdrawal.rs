//! Ends the groups and logins whose provider or setting is gone. Only the leader does this.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use namespace::command::{SignOut, WithdrawGroups};
use namespace::identity::PublicKey;
use namespace::sign_on::{AccountSource, GroupSettings, LIFECYCLE_SINCE, LoginRow};
use namespace::user::UserRow;
use namespace::view::{View, ViewError};
use namespace::{MAX_IMPORTED, query};
use proto::v1;
use proto::v1::admin_client::AdminClient;
use tonic::Status;
use tonic::transport::Endpoint;
use tracing::info;
use types::count;

use super::examples::examples;
use super::rights_log::{self, RightsChange};
use super::token_groups;
use crate::rpc::ServiceContext;
use crate::rpc::jobs::submit;
use crate::settings::SignOnSettings;

/// The interval at which a member checks whether it leads, and repeats a round that could not finish.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between rounds. Settings change only with a restart, so the first round of a leader is the important one.
const ROUND_INTERVAL: Duration = Duration::from_secs(600);
/// The time after which a round that has found work is repeated, while the members disagree.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of rows that are read at a time.
const PAGE: usize = 1000;

/// The rights that the settings of this member do not grant.
#[derive(Debug, Default)]
struct OutdatedRights {
    users: Vec<String>,
    logins: Vec<(PublicKey, LoginRow)>,
    /// The superusers whose right has an unknown origin, so that only an operator can decide.
    unexplained_superusers: Vec<String>,
}

/// Runs the rounds whenever this member leads. Never returns.
pub(super) async fn run(service: &Arc<ServiceContext>) {
    let mut next_round = None;
    let mut has_failed = false;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let leadership = service.state.raft.leadership();
        let is_waiting = next_round.is_some_and(|(term, time)| term == leadership.term && Instant::now() < time);
        if !leadership.serving || is_waiting || service.state.progress.level.get() < LIFECYCLE_SINCE {
            continue;
        }
        let result = Box::pin(run_round(service)).await;
        if let Err(status) = &result
            && !has_failed
        {
            info!(reason = status.message(), "outdated rights are kept for now");
        }
        has_failed = result.is_err();
        next_round =
            Some((leadership.term, Instant::now() + if result.is_ok() { ROUND_INTERVAL } else { RETRY_INTERVAL }));
    }
}

async fn run_round(service: &Arc<ServiceContext>) -> Result<(), Status> {
    let find = |service: &ServiceContext| find(&*service.state.store, &service.member.config.settings.sign_on);
    let OutdatedRights { users, logins, unexplained_superusers } = service.read(find).await?;
    *service.sign_on.unexplained_superusers.lock() = unexplained_superusers;
    if users.is_empty() && logins.is_empty() {
        return Ok(());
    }
    // A restored cluster starts in safe mode, perhaps before its configuration is complete.
    if service.member.settings.is_safe_mode() || !do_members_agree(service).await {
        return Err(Status::failed_precondition(
            "the cluster is in safe mode, or its namenodes have different providers",
        ));
    }
    let providers = granting_providers(&service.member.config.settings.sign_on);
    for users in users.chunks(MAX_IMPORTED) {
        submit(service, WithdrawGroups { users: users.to_vec(), providers: providers.clone() }.into()).await?;
        let users: Vec<_> = users.iter().map(|name| (name, None)).collect();
        rights_log::record(service, RightsChange::WithdrawGroups, users).await;
    }
    for (key, login) in logins {
        submit(service, SignOut { key }.into()).await?;
        rights_log::record(service, RightsChange::EndLogin, vec![(&login.user, None)]).await;
    }
    Ok(())
}

fn granting_providers(settings: &SignOnSettings) -> Vec<(String, GroupSettings)> {
    let providers = settings.providers().iter();
    providers.filter_map(|provider| Some((provider.name.clone(), token_groups::settings_of(provider)?))).collect()
}

fn find(view: &dyn View, settings: &SignOnSettings) -> Result<OutdatedRights, ViewError> {
    let mut found = OutdatedRights::default();
    let supergroup = query::supergroup(view)?;
    let providers = granting_providers(settings);
    let mut users = query::users(view, "", PAGE)?;
    while let Some(last) = users.last().map(|(name, _)| name.clone()) {
        for (name, row) in users {
            if is_unexplained_superuser(&row, settings, supergroup) {
                found.unexplained_superusers.push(name);
            } else if let Some(AccountSource::Provider { name: provider }) = &row.source {
                let current = providers.iter().find(|(name, _)| name == provider).map(|(_, settings)| settings);
                let mut changed = row.clone();
                namespace::withdraw_outdated_groups(&mut changed, current, supergroup);
                found.users.extend((changed.principal != row.principal).then_some(name));
            }
        }
        users = query::users(view, &last, PAGE)?;
    }
    let is_configured = |name: &str| settings.providers().iter().any(|provider| provider.name == name);
    let mut logins = query::logins(view, None, PAGE)?;
    while let Some(last) = logins.last().map(|(key, _)| *key) {
        found.logins.extend(logins.into_iter().filter(|(_, login)| !is_configured(&login.subject.provider)));
        logins = query::logins(view, Some(&last), PAGE)?;
    }
    Ok(found)
}

/// Returns whether an enabled user has the supergroup without a statement, although its source has no `admin_group`.
fn is_unexplained_superuser(row: &UserRow, settings: &SignOnSettings, supergroup: Option<u32>) -> bool {
    let has_admin_group = match &row.source {
        None => return false,
        Some(AccountSource::Directory) => {
            settings.directory.as_ref().is_some_and(|directory| directory.admin_group.is_some())
        }
        Some(AccountSource::Provider { name }) => {
            settings.providers().iter().any(|provider| provider.name == *name && provider.admin_group.is_some())
        }
    };
    let is_superuser = supergroup.is_some_and(|gid| row.principal.groups.contains(&gid));
    is_superuser && !has_admin_group && row.statement.is_none() && !row.is_disabled()
}

/// Describes the superusers that the last round could not explain, unless they have changed since.
pub(super) fn unexplained_superusers(service: &ServiceContext) -> Result<Option<v1::RightsProblem>, ViewError> {
    let view = &*service.state.store;
    let supergroup = query::supergroup(view)?;
    let candidates = service.sign_on.unexplained_superusers.lock().clone();
    let mut names = Vec::new();
    for name in candidates {
        let is_unexplained =
            |row: UserRow| is_unexplained_superuser(&row, &service.member.config.settings.sign_on, supergroup);
        names.extend(query::user_with_name(view, &name)?.is_some_and(is_unexplained).then_some(name));
    }
    Ok((!names.is_empty()).then(|| v1::RightsProblem {
        what: format!("no admin_group explains the rights of {} ({})", count(names.len() as u64, "superuser", "superusers"), examples(&names)),
        remedy: "set the groups of each with ashlar admin user set NAME --groups; with the supergroup, that confirms the right".to_owned(),
    }))
}

/// Returns whether every other member has the same providers as this one, or is down.
async fn do_members_agree(service: &ServiceContext) -> bool {
    let own = &service.member.config.settings;
    let providers = own.shared().remove("oidc");
    let roster = &service.member.roster;
    let down = roster.unresponsive(Instant::now());
    let members: Vec<_> = roster.group().members.iter().map(|member| member.node).collect();
    let others = members.into_iter().filter(|node| *node != own.member.node && !down.contains(node));
    let replies = join_all(others.map(|node| describe(service, node))).await;
    replies.iter().all(|reply| reply.as_ref().is_some_and(|reply| reply.settings.get("oidc") == providers.as_ref()))
}

async fn describe(service: &ServiceContext, node: u64) -> Option<v1::DescribeReply> {
    let endpoint = Endpoint::from_shared(format!("http://{}", service.member.roster.address(node)?)).ok()?;
    let endpoint = endpoint.connect_timeout(ANSWER_TIMEOUT).timeout(ANSWER_TIMEOUT);
    let channel = service.member.connect(&endpoint).await.ok()?;
    Some(AdminClient::new(channel).describe(v1::DescribeRequest {}).await.ok()?.into_inner())
}
