//! Lists and ends client sessions.

use std::sync::Arc;

use namespace::command::{ExpireSession, Reply};
use namespace::query::{self, SessionSummary};
use namespace::view::ViewError;
use proto::v1;
use tonic::Status;
use tracing::info;
use types::SessionId;

use super::{ServiceContext, jobs};

/// The maximum numbers of sessions per reply and of locked files per session. A reply fits in a message even with the
/// longest paths.
const PAGE: usize = 32;
const LOCKED_FILES: usize = 20;
/// The maximum number of resources that one command releases.
const STEP: u32 = 1000;

pub(super) async fn list(service: &Arc<ServiceContext>, after: u64) -> Result<v1::ListSessionsReply, Status> {
    service.require_leader()?;
    let sessions = service.read(move |service| page(service, SessionId::new(after))).await?;
    Ok(v1::ListSessionsReply { sessions })
}

fn page(service: &ServiceContext, after: SessionId) -> Result<Vec<v1::SessionSummary>, ViewError> {
    let guard = service.state.store.state();
    let state = guard.snapshot();
    let mut summaries = Vec::new();
    for session in query::sessions(&state, Some(after), PAGE)? {
        let Some(summary) = query::session_summary(&state, session, LOCKED_FILES)? else { continue };
        let SessionSummary { client, opened, open_files, locks, locked } = summary;
        let path =
            |inode| Ok(query::path(&state, inode)?.unwrap_or_else(|| format!("(removed, {inode})").into_bytes()));
        summaries.push(v1::SessionSummary {
            session: session.get(),
            client,
            opened: opened.nanos(),
            silent_ms: u64::try_from(service.clients.sessions.idle_time(session).as_millis()).unwrap_or(u64::MAX),
            open_files,
            locks,
            locked: locked.into_iter().map(path).collect::<Result<_, ViewError>>()?,
        });
    }
    Ok(summaries)
}

/// Ends a session. Succeeds if it has ended already, so that the request can be repeated.
pub(super) async fn end(service: &ServiceContext, session: SessionId) -> Result<(), Status> {
    while jobs::submit(service, ExpireSession { session, limit: STEP }.into()).await? == (Reply::Step { more: true }) {}
    info!(%session, "session ended by an operator");
    Ok(())
}
