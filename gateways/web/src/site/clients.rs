//! `/clients`: gateways, mirrors, notifications and sessions. Only superusers see it, because it names the hosts and files of all users.

use std::cmp::Reverse;
use std::sync::Arc;

use askama::Template;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::Response;
use client::health::{Assessment, GatewayStatus, MirrorStatus};
use client::objects::SubscriptionStatus;
use client::objects::notification::DeliveryHold;
use client::{Admin, ClientSession, Config, SessionId};
use serde::Deserialize;
use types::{Path, thousands};

use super::Site;
use super::failure::PageError;
use super::page::{PageFrame, age, format_time, interval, ok, printable};
use super::path::encode;
use super::session::WebSession;

/// The maximum number of rows in each table.
const MAX_ROWS: usize = 100;
/// The maximum number of locked files that are named for one session.
const MAX_LOCKED_FILES: usize = 3;

#[derive(Template)]
#[template(path = "clients.html")]
struct ClientsPage {
    frame: PageFrame,
    gateways: Result<TruncatedRows<GatewayRow>, String>,
    mirrors: Result<TruncatedRows<MirrorRow>, String>,
    subscriptions: Option<TruncatedRows<SubscriptionLine>>,
    sessions: Result<SessionListing, String>,
    session_count: Option<String>,
    is_first_page: bool,
}

/// The first rows of a table.
struct TruncatedRows<T> {
    rows: Vec<T>,
    omitted: usize,
}

impl<T> TruncatedRows<T> {
    fn new<I>(items: &[I], row: impl Fn(&I) -> T) -> Self {
        Self { rows: items.iter().take(MAX_ROWS).map(row).collect(), omitted: items.len().saturating_sub(MAX_ROWS) }
    }
}

struct GatewayRow {
    name: String,
    /// The problem that the gateway's self-check reported, with its remedy.
    problem: Option<String>,
}

/// Returns the rows of the gateways, broken ones first.
fn gateway_rows(mut gateways: Vec<GatewayStatus>) -> TruncatedRows<GatewayRow> {
    gateways.sort_by_key(|gateway| gateway.problem.is_none());
    TruncatedRows::new(&gateways, |GatewayStatus { name, problem, .. }| GatewayRow {
        name: printable(name.as_bytes()),
        problem: problem.as_ref().map(|(problem, remedy)| printable(format!("{problem}; {remedy}").as_bytes())),
    })
}

struct MirrorRow {
    path: String,
    encoded_path: String,
    source: String,
    lag: String,
    interval: String,
    state: &'static str,
    tone: &'static str,
}

/// Returns the rows of the mirrors, late ones first and then by decreasing lag.
fn mirror_rows(mut mirrors: Vec<MirrorStatus>) -> TruncatedRows<MirrorRow> {
    mirrors.sort_by_key(|mirror| Reverse((mirror.is_late(), mirror.lag)));
    TruncatedRows::new(&mirrors, |mirror| {
        let (state, tone) = match mirror.interval() {
            _ if mirror.is_late() => ("late", "warn"),
            _ if mirror.is_receiving => ("round unfinished", "lead"),
            Some(_) => ("on schedule", "good"),
            None => ("not scheduled", ""),
        };
        MirrorRow {
            path: printable(&mirror.path),
            encoded_path: Path::parse(&mirror.path).map(|path| encode(&path)).unwrap_or_default(),
            source: mirror.origin.map(|origin| origin.cluster.to_string()).unwrap_or_default(),
            lag: mirror.lag.map_or_else(|| "no recovery point yet".to_owned(), age),
            interval: mirror.interval().map_or_else(|| "none".to_owned(), interval),
            state,
            tone,
        }
    })
}

struct SubscriptionLine {
    bucket: String,
    target: String,
    state: &'static str,
    tone: &'static str,
    backlog: String,
    last_error: String,
}

impl SubscriptionLine {
    fn new(status: &SubscriptionStatus) -> Self {
        let (state, tone) = match (status.is_failing, status.is_late()) {
            (true, _) => ("failing", "bad"),
            (false, _) if status.hold == Some(DeliveryHold::Owner) => ("owner not allowed", "bad"),
            (false, _) if status.hold == Some(DeliveryHold::Standby) => ("standby", "good"),
            (false, true) => ("late", "warn"),
            (false, false) if status.refused > 0 => ("has refused records", "warn"),
            (false, false) => ("working", "good"),
        };
        let last_error = match status.last_error.as_ref().zip(status.last_error_time) {
            Some((error, time)) => format!("{}: {}", format_time(time), printable(error.as_bytes())),
            None => "none".to_owned(),
        };
        Self {
            bucket: status.bucket.clone(),
            target: status.target.clone(),
            state,
            tone,
            backlog: status.backlog(),
            last_error,
        }
    }
}

struct SessionListing {
    rows: Vec<ClientSessionRow>,
    /// The id after which the next page begins, if there is one.
    next: Option<u64>,
}

struct ClientSessionRow {
    id: u64,
    client: String,
    opened: String,
    silent: String,
    open_files: String,
    locks: String,
}

impl ClientSessionRow {
    fn new(session: &ClientSession) -> Self {
        let files: Vec<_> = session.locked.iter().take(MAX_LOCKED_FILES).map(|path| printable(path)).collect();
        let suffix = if session.locked.len() > files.len() { " and other files" } else { "" };
        let locks = thousands(session.locks.into());
        Self {
            id: session.id.get(),
            client: printable(session.client.as_bytes()),
            opened: format_time(session.opened),
            silent: age(session.silent),
            open_files: thousands(session.open_files.into()),
            locks: if files.is_empty() { locks } else { format!("{locks} in {}{suffix}", files.join(", ")) },
        }
    }
}

async fn list_sessions(
    site: &Site,
    assessment: &Assessment,
    viewer: &WebSession,
    after: Option<u64>,
) -> Result<SessionListing, PageError> {
    viewer.check_confirmed()?;
    let no_leader = || PageError::new(StatusCode::SERVICE_UNAVAILABLE, "no leader has reported them");
    // The list takes several requests, and each first waits for all configured namenodes, even a hung one.
    let namenodes = vec![assessment.facts.leader_address().ok_or_else(no_leader)?];
    let admin = Admin::unconnected(&Config { namenodes, ..site.config.clone() });
    // Fetch one extra row to detect a next page.
    let request = admin.sessions_after(after.map(SessionId::new), MAX_ROWS + 1);
    let sessions = tokio::time::timeout(site.config.op_timeout, request).await.map_err(|_| no_leader())??;
    let TruncatedRows { rows, omitted } = TruncatedRows::new(&sessions, ClientSessionRow::new);
    let next = rows.last().filter(|_| omitted > 0).map(|last| last.id);
    Ok(SessionListing { rows, next })
}

#[derive(Deserialize)]
pub(super) struct ClientsQuery {
    /// The id of the last session on the previous page.
    after: Option<u64>,
}

pub(super) async fn page(
    State(site): State<Arc<Site>>,
    session: WebSession,
    Query(ClientsQuery { after }): Query<ClientsQuery>,
) -> Response {
    if !session.superuser {
        return PageError::superusers_only().page(&session);
    }
    let Some(assessment) = site.cluster.assess().await else { return PageError::stopping().page(&session) };
    let sessions = list_sessions(&site, &assessment, &session, after).await;
    // Mirrors and subscriptions name directories, which requires confirmed rights (invariant 6).
    let mirrors = assessment.mirrors().filter(|_| session.check_confirmed().is_ok());
    let subscriptions = assessment.subscriptions.as_deref().filter(|_| session.check_confirmed().is_ok());
    ok(&ClientsPage {
        frame: PageFrame::new("Clients", "clients", &session),
        gateways: assessment.gateways().map(gateway_rows).ok_or_else(|| "no namenode has reported them".to_owned()),
        mirrors: mirrors.map(mirror_rows).ok_or_else(|| "no leader has reported them".to_owned()),
        subscriptions: subscriptions.map(|statuses| TruncatedRows::new(statuses, SubscriptionLine::new)),
        sessions: sessions.map_err(|error| error.message),
        session_count: assessment.facts.leader().map(|_| thousands(assessment.overview().sessions)),
        is_first_page: after.is_none(),
    })
}
