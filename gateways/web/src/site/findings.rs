//! The health findings, filtered by the permissions of the user.

use client::health::{Assessment, DetailedOverview, HealthFinding, Severity};

use super::page::{printable, tone};
use super::session::WebSession;
use crate::redaction::remove_paths;

/// A finding and its remedy, as `ashlar admin doctor` reports them.
pub(super) struct FindingCard {
    pub(super) cause: &'static str,
    pub(super) severity: &'static str,
    pub(super) tone: &'static str,
    pub(super) evidence: String,
    pub(super) consequences: Vec<String>,
    pub(super) remedy: String,
    pub(super) commands: Vec<String>,
}

impl From<&HealthFinding> for FindingCard {
    fn from(finding: &HealthFinding) -> Self {
        let health = finding.severity.into();
        let is_notice = finding.severity == Severity::Notice;
        let text = |text: &String| printable(text.as_bytes());
        Self {
            cause: finding.cause.name(),
            tone: if is_notice { "" } else { tone(health) },
            severity: if is_notice { "notice" } else { health.word() },
            evidence: text(&finding.what),
            consequences: finding.explains.iter().map(text).collect(),
            remedy: text(&finding.way_out),
            // The commands are already shell-quoted. Escaping them would break copy and paste.
            commands: finding.commands.clone(),
        }
    }
}

/// Returns the overview for a session. The assessment was made as the superuser, so other users get it without paths.
pub(super) fn visible_overview(assessment: &Assessment, session: &WebSession) -> DetailedOverview {
    let mut overview = assessment.detailed_overview();
    if !session.superuser || session.check_confirmed().is_err() {
        remove_paths(&mut overview);
    }
    overview
}
