//! `/audit`: the most recent entries of the audit log.

use std::sync::Arc;

use askama::Template;
use axum::extract::State;
use axum::response::Response;
use client::AuditEntry;

use super::Site;
use super::failure::PageError;
use super::page::{PageFrame, format_time, ok, printable};
use super::session::WebSession;

/// The maximum number of entries on the page.
const MAX_ENTRIES: usize = 200;

#[derive(Template)]
#[template(path = "audit.html")]
struct AuditPage {
    frame: PageFrame,
    lines: Vec<AuditRow>,
}

struct AuditRow {
    time: String,
    user: String,
    from: String,
    operation: String,
    path: String,
    to: String,
    result: String,
    tone: &'static str,
}

impl From<&AuditEntry> for AuditRow {
    fn from(entry: &AuditEntry) -> Self {
        let is_denied = entry.refused.is_some_and(|code| code.kind() == types::ErrorKind::Denied);
        Self {
            time: format_time(entry.time),
            user: match entry.uid {
                Some(uid) => format!("uid {uid}"),
                None if entry.by.is_empty() => "operator".to_owned(),
                None => entry.by.clone(),
            },
            from: entry.from.clone(),
            operation: entry.operation.clone(),
            path: printable(&entry.path),
            to: printable(&entry.to),
            result: entry.refused.map_or_else(|| "ok".to_owned(), |code| code.to_string()),
            tone: match (is_denied, entry.refused) {
                (true, _) => "bad",
                (false, Some(_)) => "warn",
                (false, None) => "good",
            },
        }
    }
}

impl Site {
    /// Returns the recent entries of all reachable namenodes, newest first.
    pub(super) async fn recent_audit(&self, session: &WebSession) -> Result<Vec<AuditEntry>, PageError> {
        session.check_confirmed()?;
        Ok(self.superuser().await?.admin().recent_audit(MAX_ENTRIES).await?)
    }
}

pub(super) async fn page(State(site): State<Arc<Site>>, session: WebSession) -> Response {
    if !session.superuser {
        return PageError::superusers_only().page(&session);
    }
    match site.recent_audit(&session).await {
        Ok(entries) => {
            let rows = entries.iter().map(AuditRow::from).collect();
            ok(&AuditPage { frame: PageFrame::new("Audit", "audit", &session), lines: rows })
        }
        Err(error) => error.page(&session),
    }
}
