//! Collects the diagnostics for `admin doctor`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use namespace::view::ViewError;
use namespace::{lock, notification, query};
use proto::v1;
use tonic::Status;
use types::{NodeId, SessionId};

use super::ServiceContext;
use crate::clock::system_time;
use crate::wire;

/// A writer is reported as silent after the session timeout divided by this number, by which time it has missed a
/// keep-alive.
const IDLE_DIVISOR: u32 = 2;
/// The limits on the sessions examined and on the files reported.
const MAX_SESSIONS: usize = 100_000;
const MAX_FILES: usize = 100;
/// The limit on the directories with a time to live whose paths are read. Every check of the health reads them.
const MAX_TTL_DIRECTORIES: usize = 1000;

pub(super) async fn run(service: &Arc<ServiceContext>) -> Result<v1::ExamineReply, Status> {
    let diagnostics = service.datanodes.diagnostics.read(Instant::now());
    let broken_links = diagnostics.iter().flat_map(|(node, entry)| {
        let link = |(address, reason): &(SocketAddr, String)| {
            let address = address.to_string();
            let reason = reason.clone();
            v1::BrokenLink { node: node.get(), address, reason }
        };
        entry.unreachable.iter().map(link)
    });
    let broken_links = broken_links.collect();
    let datanodes = diagnostics.into_iter().map(|(node, entry)| v1::DatanodeSigns {
        node: node.get(),
        skew_nanos: entry.skew,
        version: entry.version,
        pause_ms: millis(entry.pause),
        returns: u32::try_from(entry.returns).unwrap_or(u32::MAX),
    });
    let datanodes = datanodes.collect();
    let is_leader = service.state.raft.leadership().serving;
    let stuck = if is_leader { service.read(find_stuck).await? } else { Vec::new() };
    let stuck_locks = if is_leader { service.read(find_stuck_locks).await? } else { Vec::new() };
    let open_files = if is_leader { service.read(super::open_files::overdue).await? } else { Vec::new() };
    let subscriptions = if is_leader { service.read(list_subscriptions).await? } else { Vec::new() };
    let expiring_trash = if is_leader { service.read(find_expiring_trash).await? } else { Vec::new() };
    let saturating_users = service.read(super::usage::saturating_users).await?;
    let incidents = service.read(super::incidents::list).await?;
    Ok(v1::ExamineReply {
        clock: system_time().nanos(),
        version: crate::VERSION.to_owned(),
        datanodes,
        stuck,
        stuck_locks,
        open_files,
        broken_links,
        incidents,
        subscriptions,
        expiring_trash,
        saturating_users,
        refused: service.clients.access.refused.repeated(Instant::now()),
    })
}

pub(super) async fn network(service: &ServiceContext, passive: bool) -> v1::ExamineNetworkReply {
    let roster = &service.member.roster;
    let peer_addresses = roster
        .member_addresses()
        .into_iter()
        .filter(|address| !passive && *address != roster.local().address)
        .map(String::from);
    let attempts =
        peer_addresses.map(|address| async { tls::reachability::check(&address).await.is_err().then_some(address) });
    let unreachable_members = join_all(attempts).await.into_iter().flatten().collect();
    let [heard_datanodes, silent_datanodes] =
        service.datanodes.reachable_and_silent().map(|nodes| nodes.into_iter().map(NodeId::get).collect());
    let certificates = service.clients.certificates.current(Instant::now());
    let config = &service.member.config;
    v1::ExamineNetworkReply {
        unreachable_members,
        heard_datanodes,
        silent_datanodes,
        certificates,
        gateways: service.clients.gateways.current(Instant::now()),
        kept_writes: service.clients.kept_writes.problems(Instant::now()),
        cluster_key: config
            .credentials
            .as_ref()
            .map(|credentials| credentials.cluster_key.to_string())
            .unwrap_or_default(),
        old_cluster_key: config.old_key.as_ref().map(|key_pair| key_pair.public().to_string()).unwrap_or_default(),
        old_key_peers: service.clients.access.old_key_peers(),
    }
}

/// Returns the paths of directories with a time to live in the trash of Hadoop, as the manual of 0.3.0 advised.
fn find_expiring_trash(service: &ServiceContext) -> Result<Vec<Vec<u8>>, ViewError> {
    let guard = service.state.store.state();
    let state = guard.snapshot();
    let mut paths = Vec::new();
    for directory in namespace::ttl::directories(&state, MAX_TTL_DIRECTORIES)? {
        let is_trash = |path: &Vec<u8>| path.split(|byte| *byte == b'/').any(|name| name == b".Trash");
        paths.extend(query::path(&state, directory)?.filter(is_trash));
    }
    paths.truncate(MAX_FILES);
    Ok(paths)
}

fn list_subscriptions(service: &ServiceContext) -> Result<Vec<v1::Subscription>, ViewError> {
    let summaries = notification::summaries(&service.state.store.state().snapshot(), service.now())?;
    Ok(summaries.into_iter().map(wire::notifications::subscription).collect())
}

/// Returns the files whose recovery is stalled or whose writer is silent.
fn find_stuck(service: &ServiceContext) -> Result<Vec<v1::StuckFile>, ViewError> {
    let guard = service.state.store.state();
    let state = guard.snapshot();
    let mut stuck_files = service.leader.stalled.read();
    for (inode, file) in &mut stuck_files {
        file.path = query::path(&state, *inode)?.unwrap_or_default();
    }
    let sessions = query::sessions(&state, None, MAX_SESSIONS)?;
    let idle_sessions: Vec<SessionId> = service
        .clients
        .sessions
        .timed_out(&sessions, service.member.config.settings.sessions.session_timeout / IDLE_DIVISOR);
    for session in idle_sessions {
        let limit = MAX_FILES.saturating_sub(stuck_files.len());
        for inode in query::open_files(&state, session, None, limit)? {
            let file = v1::StuckFile {
                inode: inode.get(),
                path: query::path(&state, inode)?.unwrap_or_default(),
                writer: query::client_of(&state, session)?.unwrap_or_default(),
                silent_ms: millis(service.clients.sessions.idle_time(session)),
                recovering: false,
                nodes: Vec::new(),
                journal: false,
            };
            stuck_files.push((inode, file));
        }
    }
    Ok(stuck_files.into_iter().map(|(_, file)| file).collect())
}

/// Returns the lock delegations whose return is overdue.
fn find_stuck_locks(service: &ServiceContext) -> Result<Vec<v1::StuckLocks>, ViewError> {
    let guard = service.state.store.state();
    let state = guard.snapshot();
    let sessions = &service.clients.sessions;
    let mut stuck_locks = Vec::new();
    for (inode, holder, age) in service.leader.unanswered_recalls.overdue(sessions.clock.now()) {
        if lock::delegate_of(&state, inode)? == Some(holder)
            && let Some(client) = query::client_of(&state, holder)?
        {
            stuck_locks.push(v1::StuckLocks {
                inode: inode.get(),
                path: query::path(&state, inode)?.unwrap_or_default(),
                session: holder.get(),
                client,
                recalled_ms: millis(age),
                silent_ms: millis(sessions.idle_time(holder)),
            });
        }
    }
    Ok(stuck_locks)
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
