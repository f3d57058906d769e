//! The health findings, filtered by the permissions of the user.

use client::health::{Assessment, Cause, DetailedOverview, HealthFinding, Severity};

use super::page::{printable, tone};
use super::session::WebSession;

/// The causes whose findings name files, directories or buckets.
const CAUSES_WITH_PATHS: [Cause; 9] = [
    Cause::StuckFile,
    Cause::StuckLocks,
    Cause::LostWrites,
    Cause::KeptWrites,
    Cause::LateSnapshot,
    Cause::LateMirror,
    Cause::FailedNotifications,
    Cause::LateNotifications,
    Cause::LostNotifications,
];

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

fn remove_paths(DetailedOverview { overview, subscriptions, findings, .. }: &mut DetailedOverview) {
    *subscriptions = None;
    for finding in findings.iter_mut().filter(|finding| CAUSES_WITH_PATHS.contains(&finding.cause)) {
        let summary = format!("{}; ashlar admin doctor has the details", finding.cause.name());
        for reason in overview.reasons.iter_mut().filter(|reason| **reason == finding.what) {
            reason.clone_from(&summary);
        }
        finding.what = summary;
        "run ashlar admin doctor as a superuser".clone_into(&mut finding.way_out);
        finding.commands.clear();
    }
}

#[cfg(test)]
mod tests {
    use client::health::sample::coded;

    use super::*;

    #[test]
    fn paths_are_removed_from_reasons_and_remedies() {
        for cause in CAUSES_WITH_PATHS {
            let mut overview = coded(&[(0, 1)]).detailed_overview();
            let finding = &mut overview.findings[0];
            finding.cause = cause;
            finding.what = "/private is stuck".to_owned();
            finding.way_out = "recover /private".to_owned();
            finding.commands = vec!["ashlar fs recover /private".to_owned()];
            overview.overview.reasons = vec![finding.what.clone()];
            remove_paths(&mut overview);
            let json = serde_json::to_string(&overview).expect("the overview is serializable");
            assert!(!json.contains("/private") && json.contains(cause.name()), "{json}");
        }
    }
}
